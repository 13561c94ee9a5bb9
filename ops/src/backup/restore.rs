//! Restores a backup into a member's history store, from which the other members replicate it.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use fairpost_node::config::Config;
use fairpost_node::history_replication::completeness;
use fairpost_node::reconfiguration::joining::{self, JoinStage};
use fairpost_node::store::{
    AppendPolicy, ArchivedLogEntry, DataDir, EpochImportStatus, MemberAndClusterId, MemoryBudget,
    PastEpochStore,
};
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{Entry, Record};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;

use super::false_erasures::FalseErasures;
use super::segments::{LogSegment, TRUST, parts};
use super::{Error, OldData, mail_outcomes_file, revocations, verify};
use crate::evidence::Progress;
use crate::{local_servers, settings};

/// Approximate number of entries, leaves or records per write.
const BATCH: usize = 1024;
/// Maximum number of leafless entries to fill in between two parts.
const MAX_SKIPPED: usize = 100_000;

/// What was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreSummary {
    /// How many exchanges of the restored epochs the member now has a verdict for.
    pub exchanges: u64,
    /// How many leaves had no token when they were saved.
    pub open: u64,
    /// For how many mails a forged record of erasure was skipped.
    pub forged: u64,
    /// How many bytes were read.
    pub bytes: u64,
    /// How many certificates the backup revokes; `None` if it is from before version 0.3.0.
    pub revocations: Option<usize>,
}

/// Merges the past epochs of the backup in this directory into the history of the member with this configuration. The
/// member must be stopped. Damaged parts of its history are set aside first.
///
/// # Errors
///
/// If the backup is not valid, has nothing from before the member's epoch, or the member's data can't be written.
pub fn restore(folder: &Path, config: &Path, progress: Progress<'_>) -> Result<RestoreSummary, Error> {
    Ok(restore_with(folder, None, config, progress)?.0)
}

/// Like [`restore`], but also takes the proofs that only a server's old `data` directory has.
///
/// # Errors
///
/// As [`restore`], or if `data` has no databases.
pub fn restore_with(
    folder: &Path,
    data: Option<&Path>,
    config: &Path,
    progress: Progress<'_>,
) -> Result<(RestoreSummary, Option<OldData>), Error> {
    let load = |path: &Path| Config::load_from_outside(path).map_err(settings::Error::from);
    let (first, newest) = (load(config)?, load(&local_servers::newest(config)?)?);
    let (trust, epoch) = own_epoch(&newest)?;
    // It may have epochs that this member has not heard of.
    let saved = settings::read_trust(&folder.join(TRUST)).ok();
    let saved = saved
        .filter(|saved| saved.cluster() == trust.cluster() && saved.view().epoch() > trust.view().epoch());
    let trust = saved.unwrap_or(trust);
    check(folder, &trust, progress)?;
    let past = |of: u32| trust.view_of(of).filter(|_| of < epoch);
    let parts: Vec<_> =
        parts(folder)?.into_iter().filter_map(|part| Some((past(part.header.epoch)?, part))).collect();
    let files: Vec<_> = mail_outcomes_file::files(folder)?
        .into_iter()
        .filter_map(|(of, path)| Some((past(of)?, path)))
        .collect();
    if parts.is_empty() && files.is_empty() {
        return Err(Error::Nothing { epoch });
    }
    let _stopped = take_folder(&newest, &trust)?;
    let history = PastEpochStore::open_scrubbed(&first.data, &MemoryBudget::default(), &first.name, &trust)?;
    let forged = FalseErasures::in_backup(&trust, folder, None)?;
    let revocations = revocations::restore(folder, &newest.data)?;
    let (mut restored, mut epochs) = (
        RestoreSummary { exchanges: 0, open: 0, forged: forged.mails(), bytes: 0, revocations },
        BTreeMap::new(),
    );
    for (view, part) in &parts {
        restored.open += put_part(&history, view, part)?;
        restored.bytes += part.bytes;
        // Parts overlap, and the longest need not be the last.
        let known = epochs.entry(view.epoch()).or_default();
        *known = completeness(&trust, view.epoch(), part.header.size).max(*known);
    }
    for (view, path) in &files {
        put_records(&history, view, path, &forged)?;
        if mail_outcomes_file::Reader::open(path)?.header.replaces_log {
            epochs.insert(view.epoch(), EpochImportStatus::Complete);
        }
    }
    let old = data.map(|data| OldData::restore(data, &trust, epoch, &history)).transpose()?;
    for (epoch, completeness) in epochs {
        history.finish(epoch, completeness)?;
        restored.exchanges += history.state(epoch).verdicts;
    }
    history.database().flush_logs()?;
    Ok((restored, old))
}

fn check(folder: &Path, trust: &Trust, progress: Progress<'_>) -> Result<(), Error> {
    let report = verify::verify_files(folder, trust, progress)?;
    let mut all = report.epochs.iter().flat_map(|epoch| &epoch.parts);
    match all.find_map(|part| Some(format!("{}: {}", part.file, part.problem.as_ref()?))) {
        None if report.valid => Ok(()),
        problem => Err(Error::Invalid(problem.unwrap_or_else(|| "see `fairpostctl backup verify`".into()))),
    }
}

/// Opens the server's data directory, and holds its lock until the result is dropped.
pub(crate) fn take_folder(config: &Config, trust: &Trust) -> Result<DataDir, Error> {
    let owner = config.data.ancestors().find_map(|folder| fs::metadata(folder).ok()).map(|found| found.uid());
    // What root writes there, the server could not open.
    if owner.is_some_and(|owner| owner != 0) && rustix::process::geteuid().is_root() {
        return Err(Error::OtherUser { path: config.data.clone() });
    }
    Ok(DataDir::open(
        &config.data,
        &MemberAndClusterId { node: config.name.clone(), cluster: trust.cluster() },
    )?)
}

/// The server's epoch, also if that has not begun yet, and the newest trust that it has.
fn own_epoch(config: &Config) -> Result<(Trust, u32), Error> {
    match joining::due(config).map_err(|error| Error::Server(error.to_string()))? {
        JoinStage::Epoch(trust, change) => Ok((trust, change.change().epoch())),
        JoinStage::Change(trust) => {
            let epoch = trust.view().epoch().saturating_add(1);
            Ok((trust, epoch))
        }
        JoinStage::Nothing => {
            let trust = settings::own_trust(config)?;
            let epoch = trust.view().epoch();
            Ok((trust, epoch))
        }
    }
}

/// Returns how many of its leaves have no token.
fn put_part(history: &PastEpochStore, view: &View, part: &LogSegment) -> Result<u64, Error> {
    let (mut reader, append) = (part.open()?, AppendPolicy::From(&part.header.node));
    put_skipped(history, view, part)?;
    let (mut entries, mut size, mut open) = (Vec::<ArchivedLogEntry>::new(), 0, 0);
    while let Some(record) = reader.next().map_err(|source| part.failed(source))? {
        match (record, entries.last_mut()) {
            (Record::Entry(entry), _) => entries.push(ArchivedLogEntry { entry, kept: Vec::new() }),
            (Record::Kept(kept), Some(last)) => {
                open += u64::from(kept.token.is_none());
                last.kept.push(kept.into());
            }
            _ => {}
        }
        size += 1;
        if size >= BATCH && reader.position().is_whole() {
            history.put_entries(view, append, std::mem::take(&mut entries))?;
            size = 0;
        }
    }
    history.put_entries(view, append, entries)?;
    Ok(open)
}

/// A part begins with the entry of its first leaf, so entries that decided nothing may be missing before it. Without
/// them it would not continue the stored log.
fn put_skipped(history: &PastEpochStore, view: &View, part: &LogSegment) -> Result<(), Error> {
    let (epoch, state) = (view.epoch(), history.state(view.epoch()));
    let (log_size, log_root) = (part.from(), part.header.log.root());
    if (state.log_size, state.log_root()) != (log_size, log_root) {
        return Ok(());
    }
    let time = history.entry(epoch, state.sequence)?.map_or(Timestamp::EPOCH, |entry| entry.time);
    // The number is not signed, so it must not make the restore write without end.
    let skipped =
        (state.sequence + 1..=part.header.sequence).take(MAX_SKIPPED).map(|sequence| ArchivedLogEntry {
            entry: Entry { sequence, time, log_size, log_root, leaves: Vec::new(), votes: Vec::new() },
            kept: Vec::new(),
        });
    history.put_entries(view, AppendPolicy::From(&part.header.node), skipped.collect())?;
    Ok(())
}

fn put_records(
    history: &PastEpochStore,
    view: &View,
    path: &Path,
    forged: &FalseErasures,
) -> Result<(), Error> {
    let mut batch = Vec::new();
    mail_outcomes_file::read(path, |record| {
        batch.extend(Some(record).filter(|record| !forged.contains(record)));
        if batch.len() >= BATCH {
            history.put_records(view, std::mem::take(&mut batch))?;
        }
        Ok(())
    })?;
    Ok(history.put_records(view, batch)?)
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::vectors::{bytes, vectors};
    use fairpost_proto::evidence_log::{Header, Reader, Writer};

    use super::*;

    #[test]
    fn parts_continue_across_entries_without_leaves() {
        let ((logs, trust), folder) = (vectors("evidence_log.json"), tempfile::tempdir().unwrap());
        // Its second entry has no leaf.
        let log = bytes(&logs[0]["log"]);
        let mut reader = Reader::new(log.as_slice());
        let whole = reader.header().unwrap();
        let history = PastEpochStore::open(folder.path(), &MemoryBudget::default()).unwrap();
        for (until, size) in [(1, 4), (2, 4), (3, 6)] {
            let (sequence, log) = (reader.position().sequence, reader.position().log.clone());
            let mut writer = Writer::new(Vec::new());
            writer.put(&Header { sequence, log, until, size, ..whole.clone() }.to_bytes()).unwrap();
            while reader.whole().sequence < until {
                writer.put(&reader.next().unwrap().unwrap().to_bytes()).unwrap();
            }
            if until != 2 {
                let path = folder.path().join("part");
                fs::write(&path, writer.finish().unwrap()).unwrap();
                put_part(&history, trust.view(), &LogSegment::read(&path).unwrap()).unwrap();
            }
        }
        assert_eq!((history.state(0).log_size, history.state(0).records), (6, 0));
    }
}
