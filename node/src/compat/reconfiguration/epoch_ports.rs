//! Below level 3 each epoch has its own port, because version 0.1.0-2 runs a process for each.

use std::net::TcpListener;
use std::path::PathBuf;

use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::{armor, cluster_config};

use super::{CARD, CONFIG, Error, NextEpochPreparer, STEP, port, read_card, write};
use crate::reconfiguration::directory_layout;
use crate::reconfiguration::epoch_files::EpochFilePaths;

impl NextEpochPreparer {
    pub(super) fn card_with_own_port(&self, level: FeatureLevel) -> Result<Vec<u8>, Error> {
        let directory = self.directory(level);
        if let Some((card, member)) = read_card(&directory)?
            && (directory.join(CONFIG).exists() || self.is_free(&member))
        {
            return Ok(card);
        }
        let own = self.member()?;
        let (host, _) = own.address.rsplit_once(':').ok_or(Error::NoMember)?;
        let first = port(own)? - port(own)? % 100 + port(own)? % STEP;
        let mut others = (0..STEP).map(|place| format!("{host}:{}", first + place * STEP));
        let free = others.find(|address| {
            self.is_free(&cluster_config::Member { address: address.clone(), ..own.clone() })
        });
        let card = self.card_at(free.ok_or(Error::NoPort { first, last: first + 9 * STEP })?)?;
        write(&directory, CARD, &armor::encode(armor::NODE_CARD, &card))?;
        Ok(card)
    }

    /// Whether no epoch of this member that still runs has this address, and nobody else listens there.
    pub(super) fn is_free(&self, member: &cluster_config::Member) -> bool {
        let succession = &self.succession;
        let Ok(listen) = succession.listen(&self.trust, member) else { return false };
        let has_it = |(_, directory): (u32, PathBuf)| {
            let card = read_card(&directory).ok().flatten();
            card.is_some_and(|(_, own)| own == *member)
                && !EpochFilePaths::new(&directory.join("data")).is_retired()
        };
        listen != succession.config.listen
            && !directory_layout::later_epochs(&succession.config.data).into_iter().any(has_it)
            && (succession.ports.lock().contains(&listen.port()) || TcpListener::bind(listen).is_ok())
    }
}
