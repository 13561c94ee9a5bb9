//! The end of an epoch on one member's machine: the next server takes over what was decided, and the old one is no longer started.
//!
//! # Specification
//!
//! While the member's servers are off:
//!
//! 1. The epoch has handed over its open mails, or its last deadline is over; and the member has retired all epochs before it.
//! 2. The backup has every leaf and every token that the old server has.
//! 3. The next server takes in the old one's archive, and the backup.
//! 4. What is left of the old share is overwritten, and the server is marked as retired.
//!
//! A member that joined with the next epoch has no old server, and one that left no next. It can be run again at any time, also with a newer backup.
//!
//! # Guarantees
//!
//! No server retires before the next one can prove all that the old one could (test `an_epoch_retires_and_takes_nothing_along`).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use fairpost_node::config::{Config, credential};
use fairpost_node::epochs::known::{self, Files};
use fairpost_node::epochs::resharings;
use fairpost_node::keys::{self, ShareFile};
use fairpost_node::store::{self, Archive, Folder, Home, Ledger, Memory};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;

use crate::backup::{self, Restored, Usable};
use crate::evidence::Progress;
use crate::lineage::{self, Stage};
use crate::settings;

/// Why the epoch is not retired here.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A configuration, or a file that it names.
    #[error(transparent)]
    Settings(#[from] settings::Error),
    /// What a server knows of other epochs.
    #[error(transparent)]
    Epochs(#[from] known::Error),
    /// The backup.
    #[error(transparent)]
    Backup(#[from] backup::Error),
    /// A server's databases.
    #[error(transparent)]
    Store(#[from] store::Error),
    /// The share's file.
    #[error(transparent)]
    Share(#[from] keys::Error),
    /// What is left of a resharing.
    #[error(transparent)]
    Resharing(#[from] fairpost_node::ceremony::Error),
    /// It is the newest epoch, or none of this member's.
    #[error(
        "no server of this configuration knows of the end of epoch {0}: only an epoch that a change has ended can retire"
    )]
    NotEnded(u32),
    /// An older server is still there.
    #[error("the server of epoch {0} has not retired yet: that one comes first")]
    Earlier(u32),
    /// Its mails may still be accepted.
    #[error(
        "this epoch has not handed over its open mails, which may be accepted until {0}: have its servers run until `fairpostctl status` says that it has. \
         With --even-so mails that have no verdict may never get one"
    )]
    TooEarly(Timestamp),
    /// The next server needs a backup.
    #[error(
        "the next server needs what epoch {0} has decided: name a folder that `fairpostctl backup save` has written"
    )]
    NoBackup(u32),
    /// The backup is older than the server.
    #[error(
        "the backup lacks {lacks} of {node}, and nothing was changed: save again with `fairpostctl backup save --epoch {epoch} --node {node}`"
    )]
    Stale {
        /// What, in words.
        lacks: String,
        /// The server.
        node: String,
        /// Its epoch.
        epoch: u32,
    },
}

/// What is to retire.
pub struct Plan<'a> {
    /// The member's configuration.
    pub config: &'a Path,
    /// The epoch.
    pub epoch: u32,
    /// The backup's folder.
    pub backup: Option<&'a Path>,
    /// Whether mails are given up that may still be accepted.
    pub even_so: bool,
    /// Whether it is only looked, and nothing changed.
    pub dry_run: bool,
}

/// What was done.
#[derive(Debug, Default)]
pub struct Retired {
    /// What the next server has taken over.
    pub restored: Option<Restored>,
    /// The share that is destroyed.
    pub destroyed: Option<PathBuf>,
    /// The share that is a credential, which its owner has to destroy.
    pub credential: Option<PathBuf>,
}

/// A server whose epoch has begun.
struct Server {
    config: Config,
    trust: Trust,
}

impl Server {
    fn epoch(&self) -> u32 {
        self.trust.view().epoch()
    }

    fn files(&self) -> Files {
        Files::new(&self.config.data)
    }

    /// Whether it has the claims of a quorum of the epoch before.
    fn has_taken_over(&self) -> bool {
        let before = self.epoch().checked_sub(1).and_then(|before| self.trust.view_of(before));
        before.is_some_and(|before| {
            let members = (0..).take(before.members().len());
            members.filter(|member| self.files().path_of_claims_before(*member).exists()).count()
                >= before.quorum().q()
        })
    }
}

/// Retires the epoch on this machine.
///
/// # Errors
///
/// Why it can't. The old server is as it was then.
pub async fn retire(plan: &Plan<'_>, now: Timestamp, progress: Progress<'_>) -> Result<Retired, Error> {
    let (old, next) = servers(plan, now)?;
    // Held to the end: the server must not start meanwhile.
    let folder =
        old.as_ref().map(|old| backup::take_folder(&old.config, &old.trust)).transpose()?.map(Arc::new);
    let mut retired = Retired::default();
    if let Some(next) = &next {
        let no_backup = || Error::NoBackup(plan.epoch);
        let usable = Usable::check(plan.backup.ok_or_else(no_backup)?, &next.trust, next.epoch(), progress)?;
        let size = usable.size(plan.epoch).ok_or_else(no_backup)?;
        if let Some((old, folder)) = old.as_ref().zip(folder.clone()) {
            compare(old, folder, size, &usable).await?;
        }
        let _next = backup::take_folder(&next.config, &next.trust)?;
        if !plan.dry_run {
            let (archive, memory) =
                (Archive::create(&next.config.data, &Memory::default())?, Memory::default());
            if let Some(before) =
                old.as_ref().map(|old| Archive::open(&old.config.data, &memory)).transpose()?.flatten()
            {
                archive.take_over(&before)?;
            }
            retired.restored = Some(usable.restore(&archive)?);
        }
    }
    if let Some(old) = old.filter(|_| !plan.dry_run) {
        // A crash at its epoch's beginning can have left the share there as well.
        resharings::erase(&old.config.data)?;
        if credential::is(&old.config.share) {
            retired.credential = Some(old.config.share.clone());
        } else {
            ShareFile::destroy(&old.config.share)?;
            retired.destroyed = Some(old.config.share.clone());
        }
        old.files().put_retired()?;
    }
    Ok(retired)
}

/// The member's server of the epoch, unless that has retired, and the first that runs after it; if the epoch may retire now.
fn servers(plan: &Plan<'_>, now: Timestamp) -> Result<(Option<Server>, Option<Server>), Error> {
    let (mut old, mut next, mut ended, mut is_handed_over) = (None, None, None, None);
    for found in lineage::all(plan.config).into_iter().filter(|found| found.stage != Stage::Joining) {
        let config = Config::load_from_outside(&found.path).map_err(settings::Error::from)?;
        let server = Server { trust: settings::own_trust(&config)?, config };
        if server.epoch() == plan.epoch {
            ended = server.files().next()?;
            is_handed_over = Some(server.files().is_settled());
        } else if server.epoch().checked_sub(1) == Some(plan.epoch) {
            ended = server.files().own()?;
            is_handed_over = is_handed_over.or(Some(server.has_taken_over()));
        }
        match (found.stage, server.epoch()) {
            (Stage::Retired, _) => {}
            (_, epoch) if epoch < plan.epoch => return Err(Error::Earlier(epoch)),
            (_, epoch) if epoch == plan.epoch => old = Some(server),
            _ => next = next.or(Some(server)),
        }
    }
    let ended = ended.ok_or(Error::NotEnded(plan.epoch))?;
    let last = ended.last_deadline_before();
    if now < last && !plan.even_so && is_handed_over != Some(true) && !ended.is_after_loss() {
        return Err(Error::TooEarly(last));
    }
    Ok((old, next))
}

/// That the backup, whose log has this size, has all that the old server has: whoever has opened a mail by a token of it must not outlast the proof.
async fn compare(old: &Server, folder: Arc<Folder>, size: u64, usable: &Usable) -> Result<(), Error> {
    let without_token = usable.without_token(old.epoch())?;
    let ledger = Ledger::open(Home::new(folder, Memory::default(), |_| ()))?;
    let leaves = ledger.state().log.size().saturating_sub(size);
    let mut tokens = 0;
    for (exchange, verdict) in &without_token {
        tokens += usize::from(ledger.token(exchange, *verdict)?.is_some());
    }
    ledger.close().await?;
    let lacks = match (leaves, tokens) {
        (0, 0) => return Ok(()),
        (0, _) => format!("{tokens} of the tokens"),
        _ => format!("{leaves} of the verdicts"),
    };
    Err(Error::Stale { lacks, node: old.config.name.clone(), epoch: old.epoch() })
}
