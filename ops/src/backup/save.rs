//! Incremental backup: selects a server for each epoch, and checks that the epoch is complete afterwards.

use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use fairpost_api::v1::Holding;
use fairpost_proto::cluster_config::Member;

use super::Error;
use super::download::{DownloadedFile, EpochFiles};
use super::segments::{TRUST, check_cluster};
use super::summary::{CachedEpochSummary, RecordCounts};
use crate::cluster::Cluster;
use crate::evidence::{self, EpochReplicas, IncompleteEpoch, Progress, is_archived, keep_trust};
use crate::member::find;

/// What was saved of one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedEpoch {
    /// How many leaves of the epoch the backup has.
    pub size: u64,
    /// How many verdict records of the epoch the backup has.
    pub records: u64,
    /// The files that this run has added.
    pub new: Vec<DownloadedFile>,
    /// What is still missing from the epoch.
    pub gap: Option<IncompleteEpoch>,
}

/// One run of `backup save`.
pub struct BackupWriter<'a> {
    cluster: &'a Cluster,
    folder: &'a Path,
    /// The server to use for every epoch that it has.
    node: Option<&'a str>,
    holders: EpochReplicas<'a>,
    _lock: File,
}

impl<'a> BackupWriter<'a> {
    /// Opens or creates the directory, and asks the members what they hold.
    ///
    /// # Errors
    ///
    /// If the directory is not a backup of this cluster or is in use, or the members refuse the operator's key.
    pub async fn open(cluster: &'a Cluster, folder: &'a Path, node: Option<&'a str>) -> Result<Self, Error> {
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
        keep_trust(&cluster.trust, folder).map_err(io)?;
        Ok(Self { cluster, folder, node, holders, _lock: lock })
    }

    /// Saves the parts of this epoch that the backup does not have yet.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read or written, or no server provides the newest epoch. A past epoch that is
    /// unavailable is reported in the result instead.
    pub async fn save(&self, epoch: u32, progress: Progress<'_>) -> Result<SavedEpoch, Error> {
        let mut files = EpochFiles::open(self.cluster, self.folder, epoch, progress)?;
        let view = self.cluster.view();
        if epoch == view.epoch() {
            let members = match self.node {
                Some(name) => vec![find(view, name).map_err(evidence::Error::from)?],
                None => view.members().iter().collect(),
            };
            files.continue_log(&members).await?;
            return Ok(SavedEpoch {
                size: files.size().unwrap_or_default(),
                records: 0,
                new: files.new,
                gap: None,
            });
        }
        let mut summary = CachedEpochSummary::read(self.folder, epoch);
        summary.final_size = summary.final_size.max(self.holders.final_size(epoch));
        let mut problems = Vec::new();
        let is_reached = Box::pin(self.save_stored(&mut files, &mut summary, &mut problems)).await?
            || Box::pin(self.save_running(&mut files, &summary, &mut problems)).await?;
        summary.write(self.folder, epoch)?;
        let mut gap = files.extent(summary.final_size)?.gap(&self.cluster.trust, epoch);
        if !is_reached {
            gap = self.explain(gap, &files, problems)?;
        }
        Ok(SavedEpoch {
            size: files.size().unwrap_or_default(),
            records: summary.saved.records,
            new: files.new,
            gap,
        })
    }

    /// Only the server that was named, if it is among these.
    fn chosen<T>(&self, mut all: Vec<T>, member: impl Fn(&T) -> &Member) -> Vec<T> {
        let is_named = |one: &T| Some(member(one).name.as_str()) == self.node;
        if all.iter().any(is_named) {
            all.retain(is_named);
        }
        all
    }

    /// Downloads from each member whose history store has more than the directory. Returns whether the directory then
    /// has all that one complete copy has.
    async fn save_stored(
        &self,
        files: &mut EpochFiles<'_>,
        summary: &mut CachedEpochSummary,
        problems: &mut Vec<String>,
    ) -> Result<bool, Error> {
        let stored = self.holders.stored(files.epoch);
        if stored.is_empty() {
            return Ok(false);
        }
        if summary.files != files.names()? {
            (summary.saved, summary.files) = (files.count()?, files.names()?);
            summary.fetched.clear();
        }
        let (archived, partial): (Vec<_>, Vec<_>) = stored.into_iter().partition(|(_, it)| is_archived(it));
        let mut is_complete = false;
        for (member, holding) in self.chosen(archived, |(member, _)| member).into_iter().chain(partial) {
            match self.save_copy(files, summary, member, holding).await {
                Ok(()) => is_complete |= is_archived(holding),
                Err(error) => problems.push(of_one_server(error)?),
            }
            summary.files = files.names()?;
        }
        Ok(is_complete)
    }

    async fn save_copy(
        &self,
        files: &mut EpochFiles<'_>,
        summary: &mut CachedEpochSummary,
        member: &Member,
        holding: &Holding,
    ) -> Result<(), Error> {
        let offer = RecordCounts::of(holding);
        // A member may count in another way, or lie: it is asked once for each number that it gives.
        let is_new = summary.fetched.get(&member.name) != Some(&offer);
        let mut has_asked = false;
        if is_new && offer.has_better_log(&summary.saved) {
            files.complete_log(member).await?;
            (summary.saved, has_asked) = (files.count()?, true);
        }
        let replaces_log = is_archived(holding) && self.holders.has_only_records(files.epoch);
        if is_new && offer.has_better_records(&summary.saved)
            || replaces_log && !files.extent(None)?.replaces_log
        {
            files.add_records(member, replaces_log).await?;
            (summary.saved, has_asked) = (files.count()?, true);
        }
        if has_asked {
            summary.fetched.insert(member.name.clone(), offer);
        }
        Ok(())
    }

    /// Continues the log from a server that still runs the epoch. Returns whether any server provided it.
    async fn save_running(
        &self,
        files: &mut EpochFiles<'_>,
        summary: &CachedEpochSummary,
        problems: &mut Vec<String>,
    ) -> Result<bool, Error> {
        let epoch = files.epoch;
        let has_all = |files: &EpochFiles<'_>| {
            Ok::<_, Error>(files.extent(summary.final_size)?.gap(&self.cluster.trust, epoch).is_none())
        };
        let mut members = self.holders.running(epoch);
        if summary.final_size.is_none() || !has_all(files)? {
            members.extend(self.holders.former(epoch));
        }
        let mut is_reached = false;
        for member in self.chosen(members, |member| member) {
            match files.continue_log(&[member]).await {
                Ok(()) if has_all(files)? => return Ok(true),
                // It lags, and the next one may not.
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
        files: &EpochFiles<'_>,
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
            .or_else(|| is_held.then(|| "the backup of this epoch may be incomplete".to_owned()));
        let details = if problems.is_empty() { problems } else { format!(" ({problems})") };
        Ok(lacks.map(|lacks| IncompleteEpoch {
            epoch,
            reason: format!("{lacks}, and no server has a complete copy{details}"),
        }))
    }
}

/// The text of an error after which another server is worth trying; any other error as it is.
fn of_one_server(error: Error) -> Result<String, Error> {
    use evidence::Error::{Broken, Lacks, Log, Other, Refused, Unreached};
    match error {
        Error::Export(
            Unreached { .. } | Lacks { .. } | Broken { .. } | Refused { .. } | Other { .. } | Log { .. },
        )
        | Error::OtherLog { .. } => Ok(error.to_string()),
        other => Err(other),
    }
}
