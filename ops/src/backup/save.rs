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

use super::contents::{Contents, Signatures};
use super::download::{DownloadedFile, EpochFiles};
use super::manifest::MANIFEST;
use super::repair::move_aside;
use super::segments::{TRUST, check_cluster};
use super::subdirectories::with_continued;
use super::summary::{CachedEpochSummary, RecordCounts};
use super::{Error, LostProofs, revocations, rollback};
use crate::cluster::Cluster;
use crate::evidence::{self, EpochReplicas, IncompleteEpoch, Progress, is_archived, keep_trust};
use crate::member::find;
use crate::{operator, settings};

/// The time that one member gets for an epoch, plus a second for so many leaves, so that none holds the backup up.
const TURN: Duration = Duration::from_secs(600);
const LEAVES_PER_SECOND: u64 = 20;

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
    node: Option<&'a str>,
    holders: EpochReplicas<'a>,
    contents: Mutex<Contents<'a>>,
    /// A line for each file that was replaced on opening.
    repaired: Vec<String>,
    is_apart: bool,
    is_new: bool,
    lost_files: usize,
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

    /// Like `open`. A directory that `is_apart` takes what servers have after a rollback, even if it contradicts.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub async fn open_as(
        cluster: &'a Cluster,
        folder: &'a Path,
        node: Option<&'a str>,
        is_apart: bool,
    ) -> Result<Self, Error> {
        Self::open_with_progress(cluster, folder, node, is_apart, &|_, _, _| ()).await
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
        is_apart: bool,
        progress: Progress<'_>,
    ) -> Result<Self, Error> {
        let io = |source| Error::Io { path: folder.to_owned(), source };
        check_cluster(&folder.join(TRUST), &cluster.trust)?;
        let holders = EpochReplicas::ask(cluster).await.map_err(evidence::Error::from)?;
        // What persons signed is in it.
        DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(io)?;
        let lock = File::open(folder).map_err(io)?;
        // Some network file systems can't lock a directory. A download still locks its own file.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(evidence::Error::Busy { path: folder.to_owned() }.into());
        }
        let mut contents = Contents::read(folder, &cluster.trust, Signatures::New, progress)?;
        if let Some(found) = contents.other_cluster() {
            return Err(Error::OtherCluster {
                path: folder.to_owned(),
                expected: cluster.trust.cluster(),
                found,
            });
        }
        if !is_apart {
            Box::pin(rollback::check(cluster, &contents)).await?;
        }
        let is_new = contents.epochs().is_empty() && !contents.manifest.exists();
        let lacks_trust = contents.manifest.exists() && settings::read_trust(&folder.join(TRUST)).is_err();
        let others = [lacks_trust, contents.manifest_damage.is_some(), revocations::are_lost(&contents)];
        let lost_files = contents.lost.len() + others.into_iter().filter(|is_lost| *is_lost).count();
        let repaired = Vec::from_iter(save_trust(&mut contents)?);
        Ok(Self {
            cluster,
            folder,
            node,
            holders,
            contents: Mutex::new(contents),
            repaired,
            is_apart,
            is_new,
            lost_files,
            _lock: lock,
        })
    }

    /// Whether the directory had no backup before this run.
    pub const fn is_new(&self) -> bool {
        self.is_new
    }

    /// How many files were damaged, unreadable or missing before this run.
    pub const fn lost_files(&self) -> usize {
        self.lost_files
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

    /// Lists the backup's files, which must be the last step. Returns lines for the operator, and whether no file is
    /// still damaged or missing.
    ///
    /// # Errors
    ///
    /// If the directory cannot be written.
    pub async fn finish(self) -> Result<(String, bool), Error> {
        let mut contents = self.contents.into_inner();
        let mut lines = self.repaired;
        if contents.manifest_damage.is_some() {
            lines.push(move_aside(self.folder, MANIFEST)?);
            // A backup with a manifest has had that file, even if this run could not fetch it.
            contents.manifest.revocations.get_or_insert(0);
        }
        contents.manifest.write(self.folder)?;
        lines.extend(contents.lost.iter().map(|lost| format!("{lost}, and was NOT replaced")));
        Ok((lines.into_iter().map(|line| line + "\n").collect(), contents.lost.is_empty()))
    }

    /// Counts the verdicts that the backup can't prove, and records how many of them are acknowledged.
    ///
    /// # Errors
    ///
    /// If the directory cannot be written.
    pub async fn lost_proofs(&self) -> Result<LostProofs, Error> {
        LostProofs::ask(self.cluster, &self.contents.lock().await.inventory).await.store(self.folder)
    }

    /// Saves the parts of this epoch that the backup does not have yet.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read or written, or no server provides the newest epoch. A past epoch that is
    /// unavailable is reported in the result instead.
    pub async fn save(&self, epoch: u32, progress: Progress<'_>) -> Result<SavedEpoch, Error> {
        let mut contents = self.contents.lock().await;
        let mut files =
            EpochFiles::open(self.cluster, self.folder, epoch, progress, &mut contents, self.is_apart)?;
        if epoch == self.cluster.view().epoch() {
            return Box::pin(self.save_newest(files)).await;
        }
        let mut summary = CachedEpochSummary::read(self.folder, epoch);
        summary.final_size = summary.final_size.max(self.holders.final_size(epoch));
        let mut problems = Vec::new();
        let is_stored = Box::pin(self.save_stored(&mut files, &mut summary, &mut problems)).await?;
        let has_all_stored = problems.is_empty();
        let is_reached = Box::pin(self.save_running(&mut files, &summary, is_stored, &mut problems)).await?;
        let has_all = is_reached && problems.is_empty() && self.asks_all();
        let repaired = files.contents.retire_replaced(epoch, has_all)?;
        let gap = missing_leaves(&files).or(files.extent(summary.final_size).gap(&self.cluster.trust, epoch));
        let mut saved = SavedEpoch { gap, repaired, ..SavedEpoch::default() };
        if is_reached {
            saved.skipped = problems;
            files.contents.manifest.lost_epochs.remove(&epoch);
        } else {
            saved.gap = self.explain(saved.gap, &files, problems)?;
            if has_all_stored && self.holders.is_lost(epoch) {
                let known = evidence::acknowledged_epochs(self.cluster).await;
                let gap =
                    saved.gap.as_ref().map(|_| "no server had a complete copy at the last save".to_owned());
                let covered = files.contents.note_lost_epoch(epoch, gap, known.get(&epoch))?;
                saved.is_acknowledged = covered.is_some();
                saved.repaired.extend(covered.unwrap_or_default());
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
        files.note_records(&mut summary)?;
        summary.write(self.folder, files.epoch)?;
        let size = files.contents.leaves(files.epoch);
        Ok(SavedEpoch { size, records: summary.saved.records, new: files.new, ..saved })
    }

    fn asks_all(&self) -> bool {
        self.node.is_none() && self.holders.silent().next().is_none()
    }

    async fn save_newest(&self, mut files: EpochFiles<'_, '_>) -> Result<SavedEpoch, Error> {
        let view = self.cluster.view();
        self.node.map(|name| find(view, name)).transpose().map_err(evidence::Error::from)?;
        let mut members = self.chosen(self.holders.current(), |(member, _)| member);
        // The first one supplies nearly everything, so it should not lag.
        let usual = self.usual(members.iter().filter_map(|(_, size)| *size));
        members.sort_by_key(|(_, size)| Reverse(size.map(|size| size.min(usual))));
        let (mut skipped, mut claimed, mut is_lasting) = (Vec::new(), None, false);
        for &(member, size) in &members {
            let proved = files.contents.inventory.proved_size(view.epoch());
            let wanted = usual.saturating_sub(proved.min(files.contents.unbroken_size(view.epoch())));
            if let Err(error) =
                self.in_turn(member, wanted, Box::pin(self.take_running(&mut files, member, size))).await
            {
                is_lasting |= !matches!(&error, Error::Export(error) if error.exit_code() == 75);
                claimed = claimed.max(size);
                skipped.push(of_one_server(error)?);
            }
        }
        if skipped.len() == members.len() {
            let (node, reason) = (self.node.unwrap_or("every node").into(), skipped.join("; "));
            return Err(if is_lasting {
                Error::Server(reason)
            } else {
                evidence::Error::Unreached { node, reason }.into()
            });
        }
        let may_have_more = claimed > files.size()
            || claimed.is_some() && files.contents.inventory.has_overdue(view.epoch(), operator::now());
        // Otherwise a quorum has supplied its logs, and one member's word does not count against them.
        let gap = (may_have_more && skipped.len() > view.quorum().f()).then(|| IncompleteEpoch {
            epoch: view.epoch(),
            reason: "a member that was skipped has a longer log, or may have missing proofs".into(),
        });
        let answered = view.quorum().n() - self.holders.silent().count();
        let gap = gap.or_else(|| {
            (self.node.is_none() && answered <= view.quorum().f()).then(|| IncompleteEpoch {
                epoch: view.epoch(),
                reason: format!("only {answered} of the members answered, and the others may have more"),
            })
        });
        let repaired = files.contents.retire_replaced(files.epoch, skipped.is_empty() && self.asks_all())?;
        let saved =
            SavedEpoch { gap: missing_leaves(&files).or(gap), repaired, skipped, ..SavedEpoch::default() };
        let summary = CachedEpochSummary::read(self.folder, files.epoch);
        self.summarize(files, summary, saved)
    }

    /// Downloads the log of a running epoch, and the proofs outside it. A damaged member may supply only one of them.
    async fn take_running(
        &self,
        files: &mut EpochFiles<'_, '_>,
        member: &Member,
        size: Option<u64>,
    ) -> Result<(), Error> {
        let log = Box::pin(files.continue_log(member, size)).await;
        let (holders, name) = (&self.holders, member.name.as_str());
        // Nobody waits twice for a server that is down.
        if holders.predates_history(name) || log.is_err() && !holders.has_history(name) {
            return log;
        }
        match Box::pin(files.add_records(member, false)).await {
            Err(error @ Error::RolledBack { .. }) => Err(error),
            records => log.and(records),
        }
    }

    /// A size that an honest member reaches, if enough have answered; otherwise the smallest.
    fn usual(&self, sizes: impl Iterator<Item = u64>) -> u64 {
        let mut sizes = Vec::from_iter(sizes);
        sizes.sort_unstable();
        sizes.into_iter().rev().take(self.cluster.view().quorum().f() + 1).min().unwrap_or_default()
    }

    /// Limits the time for a download of about so many leaves, unless the member was named.
    async fn in_turn(
        &self,
        member: &Member,
        leaves: u64,
        download: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        let limit = TURN + Duration::from_secs(leaves / LEAVES_PER_SECOND);
        timeout(if self.node.is_some() { Duration::MAX } else { limit }, download).await.map_err(|_| {
            let (reason, advice) = (format!("it took more than {limit:?}"), "--node sets no limit".into());
            evidence::Error::Broken { node: member.name.clone(), reason, advice }
        })?
    }

    /// Only the server that was named, if it is among these.
    fn chosen<T>(&self, mut all: Vec<T>, member: impl Fn(&T) -> &Member) -> Vec<T> {
        let is_named = |one: &T| Some(member(one).name.as_str()) == self.node;
        if all.iter().any(is_named) {
            all.retain(is_named);
        }
        all
    }

    /// Downloads from each member whose history store has changed. Returns whether the directory then has
    /// all that one complete copy has.
    async fn save_stored(
        &self,
        files: &mut EpochFiles<'_, '_>,
        summary: &mut CachedEpochSummary,
        problems: &mut Vec<String>,
    ) -> Result<bool, Error> {
        let stored = self.holders.stored(files.epoch);
        if stored.is_empty() {
            return Ok(false);
        }
        let hole = files.contents.holes(files.epoch).first().map(|hole| hole.leaves.start);
        let can_fill = hole.is_some_and(|start| stored.iter().any(|(_, it)| it.log_size > start));
        if can_fill || summary.files != files.names()? {
            (summary.saved, summary.files) = (files.count(), files.names()?);
            summary.fetched.clear();
        }
        let usual = self.usual(stored.iter().map(|(_, it)| it.log_size.max(it.verdicts)));
        let (archived, partial): (Vec<_>, Vec<_>) = stored.into_iter().partition(|(_, it)| is_archived(it));
        let mut is_complete = false;
        for (member, holding) in self.chosen(archived, |(member, _)| member).into_iter().chain(partial) {
            match self.in_turn(member, usual, Box::pin(self.save_copy(files, summary, member, holding))).await
            {
                Ok(()) => is_complete |= is_archived(holding),
                Err(error) => problems.push(of_one_server(error)?),
            }
            summary.files = files.names()?;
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
        let offer = RecordCounts::of(holding);
        // Equal numbers need not mean equal verdicts, so each member is asked once for each number that it gives.
        let is_new = summary.fetched.get(&member.name) != Some(&offer);
        if is_new && holding.has_log {
            files.continue_log(member, offer.log_size).await?;
        }
        let replaces_log = is_archived(holding) && self.holders.has_only_records(files.epoch);
        if is_new && holding.records > 0 || replaces_log && !files.extent(None).replaces_log {
            files.add_records(member, replaces_log).await?;
        }
        if summary.files != files.names()? {
            summary.saved = files.count();
        }
        summary.fetched.insert(member.name.clone(), offer);
        Ok(())
    }

    /// Continues the log from the servers that still run the epoch. Returns whether any server has provided it by now.
    async fn save_running(
        &self,
        files: &mut EpochFiles<'_, '_>,
        summary: &CachedEpochSummary,
        mut is_reached: bool,
        problems: &mut Vec<String>,
    ) -> Result<bool, Error> {
        let (epoch, trust) = (files.epoch, &self.cluster.trust);
        let mut members = self.holders.running(epoch);
        let has_all = summary.final_size.is_some()
            && files.extent(summary.final_size).gap(trust, epoch).is_none()
            && missing_leaves(files).is_none();
        if !is_reached && !has_all {
            members.extend(self.holders.former(epoch));
        }
        let size = trust.view_of(epoch + 1).and_then(|next| next.previous()).map_or(0, |it| it.log_size);
        for member in self.chosen(members, |member| member) {
            match self.in_turn(member, size, Box::pin(self.take_running(files, member, None))).await {
                Ok(()) => is_reached = true,
                Err(error) => problems.push(of_one_server(error)?),
            }
        }
        Ok(is_reached)
    }

    /// Describes what is missing from an epoch that no server provided completely. Returns `None` if the backup already
    /// had the epoch and no member has more.
    fn explain(
        &self,
        gap: Option<IncompleteEpoch>,
        files: &EpochFiles<'_, '_>,
        mut problems: Vec<String>,
    ) -> Result<Option<IncompleteEpoch>, Error> {
        let epoch = files.epoch;
        problems
            .extend(self.holders.silent().map(|(node, reason)| format!("{node} does not answer: {reason}")));
        let problems = problems.join("; ");
        if self.holders.is_unreached() {
            return Err(evidence::Error::Unreached { node: "every node".into(), reason: problems }.into());
        }
        let stored = self.holders.stored(epoch);
        let has_as_much =
            |(_, it): &(&Member, &Holding)| is_archived(it) || Some(it.log_size) >= files.size();
        let is_held = stored.iter().any(has_as_much) || !self.holders.running(epoch).is_empty();
        let lacks = gap
            .map(|gap| gap.reason)
            .or_else(|| files.contents.gap_on_servers(epoch).map(|_| "the backup has only a part".to_owned()))
            .or_else(|| is_held.then(|| "the backup of this epoch may be incomplete".to_owned()));
        let details = if problems.is_empty() { problems } else { format!(" ({problems})") };
        Ok(lacks.map(|lacks| IncompleteEpoch {
            epoch,
            reason: format!("{lacks}, and no server has supplied a complete copy{details}"),
        }))
    }
}

fn missing_leaves(files: &EpochFiles<'_, '_>) -> Option<IncompleteEpoch> {
    Some(IncompleteEpoch { epoch: files.epoch, reason: files.contents.missing_leaves(files.epoch, 0)? })
}

/// Writes the newest trust file. Returns a line for the operator if it replaces a damaged one.
fn save_trust(contents: &mut Contents<'_>) -> Result<Option<String>, Error> {
    let (folder, path) = (&contents.folder, contents.folder.join(TRUST));
    let newer = |trust, folder: &std::path::PathBuf| evidence::newer_trust(&trust, folder);
    let trust = with_continued(folder).iter().fold(contents.trust.clone(), newer);
    let epoch = contents.epochs().pop_last().unwrap_or_default().max(contents.manifest.epoch);
    let is_readable = settings::read_trust(&path).is_ok();
    // A recovery starts from this file, so an older one must not take its place.
    if !is_readable && trust.view().epoch() < epoch {
        return Err(Error::OldTrust { path, epoch });
    }
    let moved = (!is_readable && path.exists()).then(|| move_aside(folder, TRUST)).transpose()?;
    keep_trust(&trust, folder).map_err(|source| Error::Io { path, source })?;
    contents.manifest.epoch = epoch.max(trust.view().epoch());
    Ok(moved)
}

/// The text of an error after which another server is worth trying; any other error as it is.
fn of_one_server(error: Error) -> Result<String, Error> {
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
