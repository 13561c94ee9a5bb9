//! Giving a server what earlier epochs have decided.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use fairpost_node::config::Config;
use fairpost_node::epochs::joining::{self, Due};
use fairpost_node::ledger::Exchange;
use fairpost_node::store::{Archive, Archived, Folder, Identity, Memory, VerifiedToken};
use fairpost_proto::evidence_log::{Entry, Kept, Record};
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::leaf::Leaf;
use fairpost_proto::trust::Trust;

use super::parts::{Part, TRUST, parts};
use super::{Error, verify};
use crate::evidence::Progress;
use crate::{lineage, settings};

/// How many exchanges are written at once.
const STEP: usize = 256;

/// What was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// How many exchanges the server answers for now.
    pub exchanges: u64,
    /// How many had no token yet, and stay undecided here.
    pub open: u64,
    /// How many bytes were read.
    pub bytes: u64,
}

/// Has the server with this configuration answer for what earlier epochs have decided, by the backup in this folder. The server must be off.
///
/// # Errors
///
/// If the backup does not hold, has nothing from before the server's epoch, or the server's data can't be written.
pub fn restore(folder: &Path, config: &Path, progress: Progress<'_>) -> Result<Restored, Error> {
    let oldest = lineage::running(config)?.into_iter().next().unwrap_or_else(|| config.to_owned());
    let config = Config::load_from_outside(&oldest).map_err(settings::Error::from)?;
    let (trust, epoch) = own_epoch(&config)?;
    let usable = Usable::check(folder, &trust, epoch, progress)?;
    let _folder = take_folder(&config, &trust)?;
    usable.restore(&Archive::create(&config.data, &Memory::default())?)
}

/// The server's data folder, which nobody else has until this is dropped.
pub(crate) fn take_folder(config: &Config, trust: &Trust) -> Result<Folder, Error> {
    let owner = config.data.ancestors().find_map(|folder| fs::metadata(folder).ok()).map(|found| found.uid());
    // What root writes there, the server could not open.
    if owner.is_some_and(|owner| owner != 0) && rustix::process::geteuid().is_root() {
        return Err(Error::OtherUser { path: config.data.clone() });
    }
    Ok(Folder::open(&config.data, &Identity { node: config.name.clone(), cluster: trust.cluster() })?)
}

/// What a backup that holds has from before a server's epoch.
pub(crate) struct Usable {
    trust: Trust,
    parts: Vec<Part>,
}

impl Usable {
    pub(crate) fn check(
        folder: &Path,
        trust: &Trust,
        epoch: u32,
        progress: Progress<'_>,
    ) -> Result<Self, Error> {
        // It may have epochs that this server has not heard of.
        let newest = settings::read_trust(&folder.join(TRUST)).ok();
        let newest = newest.filter(|newest| {
            newest.cluster() == trust.cluster() && newest.view().epoch() > trust.view().epoch()
        });
        let report = verify(folder, newest.as_ref().unwrap_or(trust), progress)?;
        let mut all = report.epochs.iter().flat_map(|epoch| &epoch.parts);
        if let Some(problem) = all.find_map(|part| Some(format!("{}: {}", part.file, part.problem.as_ref()?)))
        {
            return Err(Error::Invalid(problem));
        }
        let parts: Vec<Part> = parts(folder)?.into_iter().filter(|part| part.header.epoch < epoch).collect();
        if parts.is_empty() {
            return Err(Error::Nothing { epoch });
        }
        Ok(Self { trust: trust.clone(), parts })
    }

    /// How many leaves of this epoch's log it has; none if it has nothing of that epoch.
    pub(crate) fn size(&self, epoch: u32) -> Option<u64> {
        self.parts.iter().rfind(|part| part.header.epoch == epoch).map(|part| part.header.size)
    }

    /// The verdicts in this epoch's log of which it has no token.
    pub(crate) fn without_token(&self, epoch: u32) -> Result<HashSet<(ExchangeId, Verdict)>, Error> {
        let mut lacking = HashSet::new();
        for part in self.parts.iter().filter(|part| part.header.epoch == epoch) {
            each_leaf(part, |_, _, leaf, kept| {
                let verdict = (leaf.exchange, leaf.verdict);
                if kept.token.is_some() {
                    lacking.remove(&verdict)
                } else {
                    lacking.insert(verdict)
                };
                Ok(())
            })?;
        }
        Ok(lacking)
    }

    pub(crate) fn restore(&self, archive: &Archive) -> Result<Restored, Error> {
        let mut restored = Restored { exchanges: 0, open: 0, bytes: 0 };
        for part in &self.parts {
            take(archive, part, &self.trust, &mut restored)?;
            archive.cover(part.header.epoch, part.header.size)?;
        }
        Ok(restored)
    }
}

/// The server's epoch, also if that has not begun yet, and the newest trust that it has.
fn own_epoch(config: &Config) -> Result<(Trust, u32), Error> {
    match joining::due(config).map_err(|error| Error::Server(error.to_string()))? {
        Due::Epoch(trust, change) => Ok((trust, change.change().epoch())),
        Due::Change(trust) => {
            let epoch = trust.view().epoch().saturating_add(1);
            Ok((trust, epoch))
        }
        Due::Nothing => {
            let trust = settings::own_trust(config)?;
            let epoch = trust.view().epoch();
            Ok((trust, epoch))
        }
    }
}

/// Gives `take` each leaf of a part: its entry, its place there, itself, and what is kept of it.
fn each_leaf(
    part: &Part,
    mut take: impl FnMut(&Entry, usize, Leaf, Kept) -> Result<(), Error>,
) -> Result<(), Error> {
    let (mut reader, mut entry) = (part.open()?, None);
    while let Some(record) = reader.next().map_err(|source| part.failed(source))? {
        match (record, &entry) {
            (Record::Entry(next), _) => entry = Some(next),
            (Record::Kept(kept), Some(entry)) => {
                let place =
                    kept.index.checked_sub(entry.first()).and_then(|place| usize::try_from(place).ok());
                if let Some((place, leaf)) = place.and_then(|place| Some((place, *entry.leaves.get(place)?)))
                {
                    take(entry, place, leaf, kept)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn take(archive: &Archive, part: &Part, trust: &Trust, restored: &mut Restored) -> Result<(), Error> {
    let Some(view) = trust.view_of(part.header.epoch) else { return Ok(()) };
    let mut ready = Vec::new();
    each_leaf(part, |entry, place, leaf, kept| {
        let Some((token, certificate)) = kept.token.zip(entry.certificate(place, view.quorum().q())) else {
            restored.open += 1;
            return Ok(());
        };
        let exchange = Exchange {
            leaf,
            sequence: entry.sequence,
            place: place as u32,
            nro: kept.nro.unwrap_or_default(),
            evidence: kept.evidence,
            dropped: kept.dropped,
        };
        let (certificate, token) = (certificate.to_bytes(), VerifiedToken::stored(token.to_bytes()));
        ready.push(Archived { epoch: part.header.epoch, exchange, certificate, token });
        restored.exchanges += 1;
        if ready.len() >= STEP {
            archive.put(&std::mem::take(&mut ready))?;
        }
        Ok(())
    })?;
    restored.bytes += part.bytes;
    Ok(archive.put(&ready)?)
}
