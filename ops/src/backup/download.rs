//! Downloads new files into one epoch of a backup. A non-empty file is never replaced.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use fairpost_api::v1::GetExchangeRequest;
use fairpost_common::directories::sync_directory;
use fairpost_node::host::resource_usage;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::ExchangeId;

use super::contents::Contents;
use super::false_erasures::ForgedErasureRecords;
use super::segments::{LogSegment, file_name, segment_file_name, unused_path};
use super::summary::{CachedEpochSummary, RecordCounts};
use super::{Error, mail_outcomes_file};
use crate::cluster::{Cluster, request_for_epoch};
use crate::evidence::Error::{Lacks, Other, Refused, Room, Unreached};
use crate::evidence::{self, Options, Progress, StoredEpochSize, export_from};
use crate::member_timeout::member_timeout;

/// Within this many leaves of a log's end, a leaf without a proof is always fetched again. For an earlier one, the
/// member is first asked whether it has the proof, since some leaves never get one.
const REFETCHED_TAIL_LEAVES: u64 = 4096;
/// The most leaves that a member is asked about.
const MAX_PROOF_QUERIES: usize = 1000;

/// A file that was added to the backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DownloadedFile {
    pub path: PathBuf,
    /// Its size in bytes.
    pub bytes: u64,
    /// The server that it came from.
    pub node: String,
    /// How many leaves it adds; none for a file of verdict records.
    pub leaves: Option<u64>,
    /// How many verdict records it has.
    pub records: u64,
}

/// The files of one epoch.
pub(super) struct EpochFiles<'a, 't> {
    cluster: &'a Cluster,
    folder: &'a Path,
    progress: Progress<'a>,
    pub(super) epoch: u32,
    /// The contents of the whole backup, not only of this epoch.
    pub(super) contents: &'a mut Contents<'t>,
    /// Whether this is the separate backup of a rolled-back cluster, which accepts conflicting verdicts.
    is_after_rollback: bool,
    pub(super) downloads: Vec<DownloadedFile>,
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> Error + use<> {
    let path = path.to_owned();
    move |source| Error::Io { path: path.clone(), source }
}

impl<'a, 't> EpochFiles<'a, 't> {
    pub(super) fn open(
        cluster: &'a Cluster,
        folder: &'a Path,
        epoch: u32,
        progress: Progress<'a>,
        contents: &'a mut Contents<'t>,
        is_after_rollback: bool,
    ) -> Result<Self, Error> {
        cluster.trust.view_of(epoch).ok_or(evidence::Error::NoEpoch { epoch })?;
        Ok(Self { cluster, folder, progress, epoch, contents, is_after_rollback, downloads: Vec::new() })
    }

    /// The size of the log; `None` if there are no segments.
    pub(super) fn log_size(&self) -> Option<u64> {
        self.contents.log_size(self.epoch)
    }

    pub(super) fn stored_size(&self, final_size: Option<u64>) -> StoredEpochSize {
        self.contents.stored_size(self.epoch, final_size)
    }

    /// The intact files, with their sizes.
    pub(super) fn file_sizes(&self) -> Result<BTreeMap<String, u64>, Error> {
        let records = self.contents.record_files_of(self.epoch).map(|file| &file.path);
        let paths = self.contents.segments_of(self.epoch).map(|segment| &segment.path).chain(records);
        paths.map(|path| Ok((file_name(path), fs::metadata(path).map_err(io_error(path))?.len()))).collect()
    }

    /// The records are those of the largest file, which is what earlier versions compare with the summary.
    pub(super) fn count_records(&self) -> RecordCounts {
        let mut counts = RecordCounts { log_size: self.log_size(), ..RecordCounts::default() };
        for file in self.contents.record_files_of(self.epoch) {
            counts.records = counts.records.max(file.records);
            counts.record_proofs = counts.record_proofs.max(file.proofs);
        }
        counts
    }

    /// Recounts the summary's records if this run has downloaded a file of verdict records, or if the summary names a
    /// file that the manifest no longer lists.
    pub(super) fn update_summary(&self, summary: &mut CachedEpochSummary) -> Result<(), Error> {
        let is_outdated = summary.files.keys().any(|name| !self.contents.manifest.files.contains_key(name));
        if is_outdated || self.downloads.iter().any(|file| file.leaves.is_none()) {
            (summary.saved, summary.files) = (self.count_records(), self.file_sizes()?);
        }
        Ok(())
    }

    /// Adds what this member's log has beyond the backup. `size` is the size that it reports, if it does.
    pub(super) async fn continue_log(&mut self, member: &Member, size: Option<u64>) -> Result<(), Error> {
        // The new leaves come first, because they are in no older copy of the backup either.
        let extended = Box::pin(self.extend_log(member, size)).await;
        if matches!(extended, Err(Error::RolledBack { .. } | Error::Export(Unreached { .. }))) {
            return extended;
        }
        Box::pin(self.fill_holes(member, size.unwrap_or(u64::MAX))).await.and(extended)
    }

    /// Downloads the ranges of leaves that are missing between the backup's segments.
    async fn fill_holes(&mut self, member: &Member, member_log_size: u64) -> Result<(), Error> {
        for hole in self.contents.holes(self.epoch).iter().filter(|hole| hole.leaves.start < member_log_size)
        {
            let last_sequence = if member_log_size > hole.leaves.end { hole.last_sequence } else { 0 };
            let (segment, _) = self.download(member, hole.leaves.start, last_sequence).await?;
            self.add_if_new(member.name.clone(), segment)?;
        }
        Ok(())
    }

    async fn extend_log(&mut self, member: &Member, member_log_size: Option<u64>) -> Result<(), Error> {
        // Repeat after a resumed download, which only reaches the log's size at the time of its first attempt.
        loop {
            let from =
                Box::pin(self.first_leaf_to_fetch(member)).await.min(member_log_size.unwrap_or(u64::MAX));
            let (segment, is_resumed) = match self.download(member, from, 0).await {
                // The member's log has forked or is shorter. It may still have proofs, so fetch all of it.
                Err(Error::OtherLog { .. } | Error::Export(Refused { .. })) if from > 0 => {
                    self.download(member, 0, 0).await?
                }
                downloaded => downloaded?,
            };
            self.add_if_new(member.name.clone(), segment)?;
            if !is_resumed {
                return Ok(());
            }
        }
    }

    /// The first leaf whose missing proof `member` may have. It is never past the last checkpoint, because later
    /// entries may have been replaced.
    async fn first_leaf_to_fetch(&self, member: &Member) -> u64 {
        let checkpoint_size =
            self.contents.inventory.checkpoints.get(&self.epoch).map_or(0, |checkpoint| checkpoint.size);
        for (queries, (index, exchange)) in
            self.contents.inventory.leaves_without_proof(self.epoch).enumerate()
        {
            if index + REFETCHED_TAIL_LEAVES >= checkpoint_size
                || queries >= MAX_PROOF_QUERIES
                || proof_times(self.cluster, member, self.epoch, exchange)
                    .await
                    .is_none_or(|times| !times.is_empty())
            {
                return index.min(checkpoint_size);
            }
        }
        checkpoint_size
    }

    fn add_if_new(&mut self, node: String, segment: LogSegment) -> Result<(), Error> {
        let difference = self.contents.inventory.compare(&segment.path)?;
        let holes = self.contents.holes(self.epoch);
        let fills_hole =
            holes.iter().any(|hole| (segment.from()..segment.header.size).contains(&hole.leaves.start));
        if !difference.adds_proof_parts && !fills_hole && Some(segment.header.size) <= self.log_size() {
            return remove(&segment.path);
        }
        let progress = |done, total| (self.progress)(&format!("verifying epoch {}", self.epoch), done, total);
        let report = evidence::open(&segment.path)
            .and_then(|input| evidence::verify(input, &self.cluster.trust, &progress));
        if let Some(reason) = report.map_err(io_error(&segment.path))?.first_problem() {
            remove(&segment.path)?;
            return Err(evidence::Error::Log { node, reason }.into());
        }
        self.refuse_conflicting_verdict(&node, &segment.path, difference.conflicting_mail)?;
        self.add_segment(node, segment)
    }

    /// Deletes `file` and fails if its verdict on `mail` conflicts with the backup. The file must have been verified.
    fn refuse_conflicting_verdict(
        &self,
        node: &str,
        file: &Path,
        mail: Option<ExchangeId>,
    ) -> Result<(), Error> {
        let Some(mail) = mail.filter(|_| !self.is_after_rollback) else { return Ok(()) };
        remove(file)?;
        let finding = format!("{node} has another verdict on mail {mail}");
        Err(Error::RolledBack { path: self.folder.to_owned(), finding })
    }

    /// Limits a download, so that a member that streams endlessly cannot fill the disk.
    fn max_download_size(&self) -> Option<u64> {
        resource_usage::disk(self.folder).map(|(free, _)| free - free / 10)
    }

    /// Downloads and verifies this member's verdict records, and stores the new ones.
    pub(super) async fn add_records(&mut self, member: &Member, replaces_log: bool) -> Result<(), Error> {
        let trust = &self.cluster.trust;
        let node = member.name.clone();
        let staging_path = self.clear_staging_path()?;
        let header = mail_outcomes_file::FileHeader {
            cluster: trust.cluster(),
            epoch: self.epoch,
            records_replace_log: replaces_log,
        };
        if let Err(error) =
            mail_outcomes_file::fetch(self.cluster, member, header, &staging_path, self.max_download_size())
                .await
        {
            remove(&staging_path)?;
            return Err(error.into());
        }
        let difference = self.contents.inventory.compare(&staging_path)?;
        if !difference.adds_proof_parts && (!replaces_log || self.stored_size(None).records_replace_log) {
            return remove(&staging_path);
        }
        if let Some(reason) = mail_outcomes_file::verify(&staging_path, trust, |_| ())?.problem {
            remove(&staging_path)?;
            return Err(evidence::Error::Log { node, reason }.into());
        }
        self.refuse_conflicting_verdict(&node, &staging_path, difference.conflicting_mail)?;
        let path = self.unused_path(&mail_outcomes_file::file_name(self.epoch));
        fs::rename(&staging_path, &path).map_err(io_error(&path))?;
        let forged = ForgedErasureRecords::in_backup(self.contents, Some(&path));
        // A server lists all its records each time. Only a file that stands in for the log needs them all.
        let new_mails = (!replaces_log).then(|| self.contents.inventory.new_mails(&path)).transpose()?;
        if forged.mail_count() > 0 || new_mails.is_some() {
            let is_saved =
                |exchange| new_mails.as_ref().is_some_and(|new_mails| !new_mails.contains(&exchange));
            let is_excluded =
                |record: &VerdictRecord| forged.contains(record) || is_saved(record.leaf.exchange);
            mail_outcomes_file::copy_without(&path, &staging_path, is_excluded)?;
            fs::rename(&staging_path, &path).map_err(io_error(&path))?;
        }
        self.register_download(&path, node)
    }

    /// Returns the path at which a download stays until it is verified, after deleting any unverified leftover.
    fn clear_staging_path(&self) -> Result<PathBuf, Error> {
        let staging_path = self.folder.join(format!("{:04}-next", self.epoch));
        remove(&staging_path).map(|()| staging_path)
    }

    /// Downloads the log starting at the entry that contains leaf `from`, up to the entry `last_sequence` unless that
    /// is 0, or resumes that download. Returns the new segment, and whether it was resumed.
    async fn download(
        &self,
        member: &Member,
        from: u64,
        last_sequence: u64,
    ) -> Result<(LogSegment, bool), Error> {
        let staging_path = self.clear_staging_path()?;
        let options = Options {
            node: None,
            epoch: Some(self.epoch),
            out: Some(staging_path.clone()),
            from,
            until: last_sequence,
            room: self.max_download_size(),
        };
        let partial_file = staging_path.with_extension("part");
        let export = async || Box::pin(export_from(self.cluster, &[member], &options, self.progress)).await;
        let exported = match export().await {
            // The partial file cannot be resumed: its server does not answer now, or it starts at another leaf.
            Err(Other { .. } | Unreached { .. } | Lacks { .. } | Refused { .. }) if partial_file.exists() => {
                remove(&partial_file)?;
                export().await
            }
            exported => exported,
        };
        if matches!(exported, Err(Room { .. })) {
            remove(&partial_file)?;
        }
        let exported = exported?;
        let segment = LogSegment::read(&staging_path)?;
        if segment.from() > from || !self.has_predecessor(&segment)? {
            remove(&staging_path)?;
            let path = self
                .contents
                .segments_of(self.epoch)
                .next_back()
                .map_or(self.folder, |last| &last.path)
                .to_owned();
            return Err(Error::OtherLog { node: exported.node, path });
        }
        Ok((segment, exported.resumed.is_some()))
    }

    /// Whether some saved segment has the log from which `new_segment` continues.
    fn has_predecessor(&self, new_segment: &LogSegment) -> Result<bool, Error> {
        let from = new_segment.from();
        let checkpoint = self.contents.inventory.checkpoints.get(&self.epoch);
        if checkpoint.is_some_and(|checkpoint| {
            (checkpoint.size, checkpoint.root) == (from, new_segment.header.log.root())
        }) {
            return Ok(true);
        }
        for segment in self
            .contents
            .segments_of(self.epoch)
            .rev()
            .filter(|segment| (segment.from()..=segment.header.size).contains(&from))
        {
            let mut reader = segment.open()?;
            reader.header().map_err(|source| segment.parse_error(source))?;
            while reader.position().log.size() < from
                && reader.next_encoded().map_err(|source| segment.parse_error(source))?.is_some()
            {
            }
            if reader.position().log == new_segment.header.log {
                return Ok(true);
            }
        }
        Ok(from == 0)
    }

    fn add_segment(&mut self, node: String, segment: LogSegment) -> Result<(), Error> {
        let is_empty = |existing: &&LogSegment| {
            (existing.from(), existing.header.size) == (segment.from(), segment.from())
        };
        let empty = self.contents.segments_of(self.epoch).find(is_empty).map(|empty| empty.path.clone());
        let path = empty.unwrap_or_else(|| self.unused_path(&segment_file_name(self.epoch, segment.from())));
        fs::rename(&segment.path, &path).map_err(io_error(&path))?;
        self.register_download(&path, node)
    }

    fn register_download(&mut self, path: &Path, node: String) -> Result<(), Error> {
        sync_directory(self.folder).map_err(io_error(self.folder))?;
        let bytes = fs::metadata(path).map_err(io_error(path))?.len();
        let leaves_before = self.contents.leaf_count(self.epoch);
        self.contents.add(path, self.progress)?;
        let leaves = self.contents.leaf_count(self.epoch).saturating_sub(leaves_before);
        let leaves = (!mail_outcomes_file::is_verdict_file(path)).then_some(leaves);
        let records =
            self.contents.record_files.iter().find(|file| file.path == path).map_or(0, |file| file.records);
        self.downloads.push(DownloadedFile { path: path.to_owned(), bytes, node, leaves, records });
        Ok(())
    }

    /// A free path based on `name`. The name of a missing file is not reused, because that file may be put back.
    fn unused_path(&self, name: &str) -> PathBuf {
        unused_path(self.folder, name, |name| self.contents.manifest.files.contains_key(name))
    }
}

/// The time of each certified leaf with which `member` says that it can prove the mail's verdict, in milliseconds.
/// `None` if it does not answer.
pub(super) async fn proof_times(
    cluster: &Cluster,
    member: &Member,
    epoch: u32,
    exchange: ExchangeId,
) -> Option<Vec<u64>> {
    let request = GetExchangeRequest { exchange: exchange.as_bytes().to_vec(), addresses: false };
    let mut client = cluster.audit_client(member).ok()?;
    let call = client.get_exchange(request_for_epoch(Some(epoch), request));
    let details = member_timeout(member, cluster.request_timeout, call).await.ok()?.ok()?.into_inner();
    let proving_rounds = details.rounds.iter().filter(|round| round.certified && details.token_verdict != 0);
    Some(proving_rounds.map(|round| round.recorded_millis).collect())
}

fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error(path)(error)),
        _ => Ok(()),
    }
}
