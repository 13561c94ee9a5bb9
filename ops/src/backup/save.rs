//! Incremental backup: takes from every server what the backup lacks of an epoch, and checks that it is complete.

use std::cmp::Reverse;
use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::time::Duration;

use fairpost_api::v1::Holding;
use fairpost_proto::cluster_config::Member;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::contents::{Contents, SignatureCheck};
use super::download::{DownloadedFile, EpochFiles};
use super::manifest::MANIFEST_FILE;
use super::repair::move_to_damaged;
use super::segments::{TRUST_FILE, check_cluster};
use super::subdirectories::with_nested_backups;
use super::summary::{CachedEpochSummary, RecordCounts};
use super::{Error, LostProofs, revocations, rollback};
use crate::cluster::Cluster;
use crate::evidence::{self, EpochReplicas, IncompleteEpoch, Progress, is_archived, store_trust};
use crate::member::find;
use crate::settings;

/// The timeout for downloading an epoch from one member, so that no member can stall the backup.
const BASE_DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// The timeout grows by one second for this many expected leaves.
const MIN_LEAVES_PER_SECOND: u64 = 20;

/// What was saved of one epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedEpoch {
    /// How many leaves of the epoch the backup has.
    pub size: u64,
    /// How many verdict records of the epoch the backup has.
    pub records: u64,
    /// The files that this run has added.
    pub new: Vec<DownloadedFile>,
    /// What is still missing from the epoch.
    pub gap: Option<IncompleteEpoch>,
    /// Whether the operators have acknowledged that gap.
    pub is_acknowledged: bool,
    /// A line for each damaged or missing file that no longer counts.
    pub repaired: Vec<String>,
    /// Why members have not contributed.
    pub skipped: Vec<String>,
}

/// One run of `backup save`.
pub struct BackupWriter<'a> {
    cluster: &'a Cluster,
    folder: &'a Path,
    /// The server to use for every epoch that it has.
    preferred_node: Option<&'a str>,
    replicas: EpochReplicas<'a>,
    contents: Mutex<Contents<'a>>,
    /// A line for each file that was replaced on opening.
    repair_messages: Vec<String>,
    is_after_rollback: bool,
    is_new: bool,
    lost_file_count: usize,
    _lock: File,
}

impl<'a> BackupWriter<'a> {
    /// Opens or creates the directory, and asks the members what they hold.
    ///
    /// # Errors
    ///
    /// If the directory is in use or of another cluster, the members refuse the operator's key, or
    /// they were [rolled back](Error::RolledBack).
    pub async fn open(cluster: &'a Cluster, folder: &'a Path, node: Option<&'a str>) -> Result<Self, Error> {
        Self::open_as(cluster, folder, node, false).await
    }

    /// Like `open`. With `is_after_rollback`, the directory accepts the servers' verdicts even if they conflict with
    /// it.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub(crate) async fn open_as(
        cluster: &'a Cluster,
        folder: &'a Path,
        node: Option<&'a str>,
        is_after_rollback: bool,
    ) -> Result<Self, Error> {
        Self::open_with_progress(cluster, folder, node, is_after_rollback, &|_, _, _| ()).await
    }

    /// Like `open_as`, and shows how far it has read the backup.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub async fn open_with_progress(
        cluster: &'a Cluster,
        folder: &'a Path,
        node: Option<&'a str>,
        is_after_rollback: bool,
        progress: Progress<'_>,
    ) -> Result<Self, Error> {
        let io_error = |source| Error::Io { path: folder.to_owned(), source };
        check_cluster(&folder.join(TRUST_FILE), &cluster.trust)?;
        let replicas = EpochReplicas::query(cluster).await.map_err(evidence::Error::from)?;
        // Only the owner gets access, because the evidence is personal data.
        DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(io_error)?;
        let lock = File::open(folder).map_err(io_error)?;
        // Some network file systems can't lock a directory. A download still locks its own file.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(evidence::Error::Busy { path: folder.to_owned() }.into());
        }
        let mut contents = Contents::read(folder, &cluster.trust, SignatureCheck::NewFilesOnly, progress)?;
        if let Some(found) = contents.other_cluster() {
            return Err(Error::OtherCluster {
                path: folder.to_owned(),
                expected: cluster.trust.cluster(),
                found,
            });
        }
        if !is_after_rollback {
            Box::pin(rollback::check(cluster, &contents)).await?;
        }
        let is_new = contents.epochs().is_empty() && !contents.manifest.exists();
        let lacks_trust =
            contents.manifest.exists() && settings::read_trust(&folder.join(TRUST_FILE)).is_err();
        let lost_metadata =
            [lacks_trust, contents.manifest_damage.is_some(), revocations::are_lost(&contents)];
        let lost_files =
            contents.lost_files.len() + lost_metadata.into_iter().filter(|is_lost| *is_lost).count();
        let repaired = Vec::from_iter(save_trust(&mut contents)?);
        Ok(Self {
            cluster,
            folder,
            preferred_node: node,
            replicas,
            contents: Mutex::new(contents),
            repair_messages: repaired,
            is_after_rollback,
            is_new,
            lost_file_count: lost_files,
            _lock: lock,
        })
    }

    /// Whether the directory had no backup before this run.
    pub const fn is_new(&self) -> bool {
        self.is_new
    }

    /// How many files were damaged, unreadable or missing before this run.
    pub const fn lost_files(&self) -> usize {
        self.lost_file_count
    }

    /// Adds the cluster's revocations. Returns lines for the operator, and whether no saved one is lost.
    ///
    /// # Errors
    ///
    /// If no member answers, or the file cannot be written.
    pub async fn save_revocations(&self) -> Result<(String, bool), Error> {
        revocations::save(self.cluster, self.folder, &mut self.contents.lock().await.manifest.revocations)
            .await
    }

    /// Writes the manifest, which must be the last step. Returns lines for the operator, and whether no file is still
    /// damaged or missing.
    ///
    /// # Errors
    ///
    /// If the directory cannot be written.
    pub async fn finish(self) -> Result<(String, bool), Error> {
        let mut contents = self.contents.into_inner();
        let mut lines = self.repair_messages;
        if contents.manifest_damage.is_some() {
            lines.push(move_to_damaged(self.folder, MANIFEST_FILE)?);
            // A backup with a manifest has had a file of revocations, even if this run could not fetch them.
            contents.manifest.revocations.get_or_insert(0);
        }
        contents.manifest.write(self.folder)?;
        lines.extend(contents.lost_files.iter().map(|lost| format!("{lost}, and was NOT replaced")));
        Ok((lines.into_iter().map(|line| line + "\n").collect(), contents.lost_files.is_empty()))
    }

    /// Counts the verdicts that the backup can't prove, and records how many of them are acknowledged.
    ///
    /// # Errors
    ///
    /// If the directory cannot be written.
    pub async fn lost_proofs(&self) -> Result<LostProofs, Error> {
        LostProofs::fetch(self.cluster, &self.contents.lock().await.inventory).await.store(self.folder)
    }

    /// Saves the parts of this epoch that the backup does not have yet.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read or written, or no server provides the newest epoch. A past epoch that is
    /// unavailable is reported in the result instead.
    pub async fn save(&self, epoch: u32, progress: Progress<'_>) -> Result<SavedEpoch, Error> {
        let mut contents = self.contents.lock().await;
        let mut files = EpochFiles::open(
            self.cluster,
            self.folder,
            epoch,
            progress,
            &mut contents,
            self.is_after_rollback,
        )?;
        if epoch == self.cluster.view().epoch() {
            return Box::pin(self.save_newest_epoch(files)).await;
        }
        let mut summary = CachedEpochSummary::read(self.folder, epoch);
        summary.final_size = summary.final_size.max(self.replicas.final_size(epoch));
        let mut problems = Vec::new();
        let has_complete_copy =
            Box::pin(self.save_from_history_stores(&mut files, &mut summary, &mut problems)).await?;
        let has_all_archived_copies = problems.is_empty();
        let has_server_supplied_epoch =
            Box::pin(self.save_from_running_servers(&mut files, &summary, has_complete_copy, &mut problems))
                .await?;
        let is_up_to_date = has_server_supplied_epoch && problems.is_empty() && self.reaches_all_members();
        let repaired = files.contents.forget_replaced_files(epoch, is_up_to_date)?;
        let gap =
            missing_leaves(&files).or(files.stored_size(summary.final_size).gap(&self.cluster.trust, epoch));
        let mut saved = SavedEpoch { gap, repaired, ..SavedEpoch::default() };
        if has_server_supplied_epoch {
            saved.skipped = problems;
            files.contents.manifest.lost_epochs.remove(&epoch);
        } else {
            saved.gap = self.explain_gap(saved.gap, &files, problems)?;
            if has_all_archived_copies && self.replicas.is_lost(epoch) {
                let acknowledged_epochs = evidence::acknowledged_epochs(self.cluster).await;
                let gap =
                    saved.gap.as_ref().map(|_| "no server had a complete copy at the last save".to_owned());
                let acknowledged_lines =
                    files.contents.record_lost_epoch(epoch, gap, acknowledged_epochs.get(&epoch))?;
                saved.is_acknowledged = acknowledged_lines.is_some();
                saved.repaired.extend(acknowledged_lines.unwrap_or_default());
            }
        }
        self.summarize(files, summary, saved)
    }

    fn summarize(
        &self,
        files: EpochFiles<'_, '_>,
        mut summary: CachedEpochSummary,
        saved: SavedEpoch,
    ) -> Result<SavedEpoch, Error> {
        files.update_summary(&mut summary)?;
        summary.write(self.folder, files.epoch)?;
        let size = files.contents.leaf_count(files.epoch);
        let records = files.contents.mails_in_record_files(files.epoch);
        Ok(SavedEpoch { size, records, new: files.downloads, ..saved })
    }

    fn reaches_all_members(&self) -> bool {
        self.preferred_node.is_none() && self.replicas.unreachable_members().next().is_none()
    }

    async fn save_newest_epoch(&self, mut files: EpochFiles<'_, '_>) -> Result<SavedEpoch, Error> {
        let view = self.cluster.view();
        self.preferred_node.map(|name| find(view, name)).transpose().map_err(evidence::Error::from)?;
        let mut members = self.narrow_to_preferred(self.replicas.current_members(), |(member, _)| member);
        // The first member supplies nearly everything, so it should not be one that lags.
        let honest_size = self.size_reached_by_honest_member(members.iter().filter_map(|(_, size)| *size));
        members.sort_by_key(|(_, size)| Reverse(size.map(|size| size.min(honest_size))));
        let mut skipped = Vec::new();
        let mut max_skipped_size = None;
        let mut has_permanent_error = false;
        for &(member, size) in &members {
            let proved_size = files.contents.inventory.proved_size(view.epoch());
            let expected_leaves =
                honest_size.saturating_sub(proved_size.min(files.contents.contiguous_size(view.epoch())));
            if let Err(error) = self
                .with_download_timeout(
                    member,
                    expected_leaves,
                    Box::pin(self.download_running_epoch(&mut files, member, size)),
                )
                .await
            {
                has_permanent_error |= !matches!(&error, Error::Export(error) if error.exit_code() == 75);
                max_skipped_size = max_skipped_size.max(size);
                skipped.push(into_skip_reason(error)?);
            }
        }
        if skipped.len() == members.len() {
            let (node, reason) = (self.preferred_node.unwrap_or("every node").into(), skipped.join("; "));
            return Err(if has_permanent_error {
                Error::Server(reason)
            } else {
                evidence::Error::Unreached { node, reason }.into()
            });
        }
        let may_have_more = max_skipped_size > files.log_size()
            || max_skipped_size.is_some()
                && files.contents.inventory.has_overdue_proof(view.epoch(), fairpost::now());
        // With at most `f` members skipped, a quorum has supplied its logs, which outweighs the skipped members'
        // claims.
        let gap = (may_have_more && skipped.len() > view.quorum().f()).then(|| IncompleteEpoch {
            epoch: view.epoch(),
            reason: "a member that was skipped has a longer log, or may have missing proofs".into(),
        });
        let responders = view.quorum().n() - self.replicas.unreachable_members().count();
        let gap = gap.or_else(|| {
            (self.preferred_node.is_none() && responders <= view.quorum().f()).then(|| IncompleteEpoch {
                epoch: view.epoch(),
                reason: format!("only {responders} of the members answered, and the others may have more"),
            })
        });
        let repaired = files
            .contents
            .forget_replaced_files(files.epoch, skipped.is_empty() && self.reaches_all_members())?;
        let saved =
            SavedEpoch { gap: missing_leaves(&files).or(gap), repaired, skipped, ..SavedEpoch::default() };
        let summary = CachedEpochSummary::read(self.folder, files.epoch);
        self.summarize(files, summary, saved)
    }

    /// Downloads the log of a running epoch, and the proofs outside it. A damaged member may supply only one of them.
    async fn download_running_epoch(
        &self,
        files: &mut EpochFiles<'_, '_>,
        member: &Member,
        size: Option<u64>,
    ) -> Result<(), Error> {
        let log_result = Box::pin(files.continue_log(member, size)).await;
        let replicas = &self.replicas;
        let name = member.name.as_str();
        // Skip the records of a server that is down and would only time out again.
        if log_result.is_err() && !replicas.has_answered(name) {
            return log_result;
        }
        match Box::pin(files.add_records(member, false)).await {
            Err(error @ Error::RolledBack { .. }) => Err(error),
            records_result => log_result.and(records_result),
        }
    }

    /// A size that an honest member reaches, if enough have answered; otherwise the smallest.
    fn size_reached_by_honest_member(&self, sizes: impl Iterator<Item = u64>) -> u64 {
        let mut sizes = Vec::from_iter(sizes);
        sizes.sort_unstable();
        sizes.into_iter().rev().take(self.cluster.view().quorum().f() + 1).min().unwrap_or_default()
    }

    /// Limits the time for a download of about `leaves` leaves, unless the operator has named a server.
    async fn with_download_timeout(
        &self,
        member: &Member,
        leaves: u64,
        download: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        let limit = BASE_DOWNLOAD_TIMEOUT + Duration::from_secs(leaves / MIN_LEAVES_PER_SECOND);
        timeout(if self.preferred_node.is_some() { Duration::MAX } else { limit }, download).await.map_err(
            |_| {
                let (reason, advice) =
                    (format!("it took more than {limit:?}"), "--node sets no limit".into());
                evidence::Error::Broken { node: member.name.clone(), reason, advice }
            },
        )?
    }

    /// Keeps only the preferred server, if it is among the candidates.
    fn narrow_to_preferred<T>(&self, mut candidates: Vec<T>, member: impl Fn(&T) -> &Member) -> Vec<T> {
        let is_named = |candidate: &T| Some(member(candidate).name.as_str()) == self.preferred_node;
        if candidates.iter().any(is_named) {
            candidates.retain(is_named);
        }
        candidates
    }

    /// Downloads from each member whose history store has changed. Returns whether the directory then has
    /// all that one complete copy has.
    async fn save_from_history_stores(
        &self,
        files: &mut EpochFiles<'_, '_>,
        summary: &mut CachedEpochSummary,
        problems: &mut Vec<String>,
    ) -> Result<bool, Error> {
        let stored_copies = self.replicas.stored_copies(files.epoch);
        if stored_copies.is_empty() {
            return Ok(false);
        }
        let hole = files.contents.holes(files.epoch).first().map(|hole| hole.leaves.start);
        let can_fill =
            hole.is_some_and(|start| stored_copies.iter().any(|(_, holding)| holding.log_size > start));
        if can_fill || summary.files != files.file_sizes()? {
            (summary.saved, summary.files) = (files.count_records(), files.file_sizes()?);
            summary.fetched.clear();
        }
        let honest_size = self.size_reached_by_honest_member(
            stored_copies.iter().map(|(_, holding)| holding.log_size.max(holding.verdicts)),
        );
        let (archived, partial): (Vec<_>, Vec<_>) =
            stored_copies.into_iter().partition(|(_, holding)| is_archived(holding));
        let mut is_complete = false;
        for (member, holding) in
            self.narrow_to_preferred(archived, |(member, _)| member).into_iter().chain(partial)
        {
            match self
                .with_download_timeout(
                    member,
                    honest_size,
                    Box::pin(self.save_copy(files, summary, member, holding)),
                )
                .await
            {
                Ok(()) => is_complete |= is_archived(holding),
                Err(error) => problems.push(into_skip_reason(error)?),
            }
            summary.files = files.file_sizes()?;
        }
        Ok(is_complete)
    }

    async fn save_copy(
        &self,
        files: &mut EpochFiles<'_, '_>,
        summary: &mut CachedEpochSummary,
        member: &Member,
        holding: &Holding,
    ) -> Result<(), Error> {
        let reported_counts = RecordCounts::of(holding);
        // Equal counts need not mean equal verdicts, so download from each member, and again whenever its counts
        // change.
        let is_new = summary.fetched.get(&member.name) != Some(&reported_counts);
        if is_new && holding.has_log {
            files.continue_log(member, reported_counts.log_size).await?;
        }
        let replaces_log = is_archived(holding) && self.replicas.is_archived_without_log(files.epoch);
        if is_new && holding.records > 0 || replaces_log && !files.stored_size(None).records_replace_log {
            files.add_records(member, replaces_log).await?;
        }
        if summary.files != files.file_sizes()? {
            summary.saved = files.count_records();
        }
        summary.fetched.insert(member.name.clone(), reported_counts);
        Ok(())
    }

    /// Continues the log from the servers that still run the epoch. Returns whether any server has provided it by now.
    async fn save_from_running_servers(
        &self,
        files: &mut EpochFiles<'_, '_>,
        summary: &CachedEpochSummary,
        mut has_server_supplied_epoch: bool,
        problems: &mut Vec<String>,
    ) -> Result<bool, Error> {
        let epoch = files.epoch;
        let trust = &self.cluster.trust;
        let mut members = self.replicas.running_members(epoch);
        let is_complete = summary.final_size.is_some()
            && files.stored_size(summary.final_size).gap(trust, epoch).is_none()
            && missing_leaves(files).is_none();
        if !has_server_supplied_epoch && !is_complete {
            members.extend(self.replicas.former_members(epoch));
        }
        let size =
            trust.view_of(epoch + 1).and_then(|next| next.previous()).map_or(0, |previous| previous.log_size);
        for member in self.narrow_to_preferred(members, |member| member) {
            match self
                .with_download_timeout(
                    member,
                    size,
                    Box::pin(self.download_running_epoch(files, member, None)),
                )
                .await
            {
                Ok(()) => has_server_supplied_epoch = true,
                Err(error) => problems.push(into_skip_reason(error)?),
            }
        }
        Ok(has_server_supplied_epoch)
    }

    /// Describes what is missing from an epoch that no server provided completely. Returns `None` if the backup already
    /// had the epoch and no member has more.
    fn explain_gap(
        &self,
        gap: Option<IncompleteEpoch>,
        files: &EpochFiles<'_, '_>,
        mut problems: Vec<String>,
    ) -> Result<Option<IncompleteEpoch>, Error> {
        let epoch = files.epoch;
        problems.extend(
            self.replicas
                .unreachable_members()
                .map(|(node, reason)| format!("{node} does not answer: {reason}")),
        );
        let problems = problems.join("; ");
        if self.replicas.is_cluster_unreachable() {
            return Err(evidence::Error::Unreached { node: "every node".into(), reason: problems }.into());
        }
        let stored_copies = self.replicas.stored_copies(epoch);
        let has_as_much = |(_, holding): &(&Member, &Holding)| {
            is_archived(holding) || Some(holding.log_size) >= files.log_size()
        };
        let has_replica =
            stored_copies.iter().any(has_as_much) || !self.replicas.running_members(epoch).is_empty();
        let reason = gap
            .map(|gap| gap.reason)
            .or_else(|| files.contents.gap_on_servers(epoch).map(|_| "the backup has only a part".to_owned()))
            .or_else(|| has_replica.then(|| "the backup of this epoch may be incomplete".to_owned()));
        let details = if problems.is_empty() { problems } else { format!(" ({problems})") };
        Ok(reason.map(|reason| IncompleteEpoch {
            epoch,
            reason: format!("{reason}, and no server has supplied a complete copy{details}"),
        }))
    }
}

fn missing_leaves(files: &EpochFiles<'_, '_>) -> Option<IncompleteEpoch> {
    Some(IncompleteEpoch { epoch: files.epoch, reason: files.contents.missing_leaves(files.epoch, 0)? })
}

/// Writes the newest trust file. Returns a line for the operator if it replaces a damaged one.
fn save_trust(contents: &mut Contents<'_>) -> Result<Option<String>, Error> {
    let folder = &contents.folder;
    let path = contents.folder.join(TRUST_FILE);
    let newer = |trust, folder: &std::path::PathBuf| evidence::newer_trust(&trust, folder);
    let trust = with_nested_backups(folder).iter().fold(contents.trust.clone(), newer);
    let epoch = contents.epochs().pop_last().unwrap_or_default().max(contents.manifest.epoch);
    let is_readable = settings::read_trust(&path).is_ok();
    // A recovery starts from this file, so an older one must not take its place.
    if !is_readable && trust.view().epoch() < epoch {
        return Err(Error::OldTrust { path, epoch });
    }
    let moved = (!is_readable && path.exists()).then(|| move_to_damaged(folder, TRUST_FILE)).transpose()?;
    store_trust(&trust, folder).map_err(|source| Error::Io { path, source })?;
    contents.manifest.epoch = epoch.max(trust.view().epoch());
    Ok(moved)
}

/// Returns an error's text if another server is worth trying, and otherwise the error. That is so if the server is
/// unreachable, lacks the log, breaks off or refuses the download, does not match the partial download (`Other`) or the
/// backup (`OtherLog`), or sends an invalid log (`Log`) or one too large for the disk (`Room`).
fn into_skip_reason(error: Error) -> Result<String, Error> {
    use evidence::Error::{Broken, Lacks, Log, Other, Refused, Room, Unreached};
    match error {
        Error::Export(
            Unreached { .. }
            | Lacks { .. }
            | Broken { .. }
            | Refused { .. }
            | Other { .. }
            | Log { .. }
            | Room { .. },
        )
        | Error::OtherLog { .. } => Ok(error.to_string()),
        other => Err(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_member_is_skipped_but_a_rollback_is_not() {
        let unreached = evidence::Error::Unreached { node: "n2".into(), reason: "it is down".into() };
        assert!(into_skip_reason(unreached.into()).unwrap().contains("it is down"));
        let other_log = Error::OtherLog { node: "n2".into(), path: "backup".into() };
        assert!(into_skip_reason(other_log).unwrap().contains("the log of n2"));
        let rollback = Error::RolledBack { path: "backup".into(), finding: String::new() };
        assert!(matches!(into_skip_reason(rollback), Err(Error::RolledBack { .. })));
    }
}
