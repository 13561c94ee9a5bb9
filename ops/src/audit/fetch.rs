//! Fetches every member's copy of every epoch.
//!
//! Member n1's log of the newest epoch is saved as `n1.evidence`, and its log of epoch 0, once that has ended, as
//! `n1@0.evidence`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use fairpost::internal::interrupt;
use fairpost_api::v1::Holding;
use fairpost_node::host::resource_usage;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::quorum::Quorum;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::report::MissingLog;
use super::{AuditInput, read_cluster_and_epoch};
use crate::backup::mail_outcomes_file;
use crate::cluster::Cluster;
use crate::evidence::{EpochReplicas, Error, Options, Progress, export_from, is_archived, store_trust};

/// How many names are tried for a temporary directory.
const MAX_NAME_ATTEMPTS: u32 = 100;
/// The factor by which a log may exceed the others in size and download time, so that a member that streams endlessly
/// cannot block the audit.
const MAX_EXCESS_FACTOR: u32 = 5;
/// How many bytes a log may exceed the others by, in addition to that factor.
const MAX_EXCESS_BYTES: u64 = 256 << 20;
/// Assumed throughput of a slow link, in bytes per second.
const SLOW_LINK_BYTES_PER_SECOND: u64 = 64 << 10;
/// Marker file that stays in the directory until the audit has finished.
const UNFINISHED_MARKER: &str = ".unfinished";

/// A directory for fetched logs. They contain personal data, so only the owner has access, and a temporary directory is
/// removed on drop.
pub struct LogDirectory {
    path: PathBuf,
    temporary: bool,
}

impl LogDirectory {
    /// Uses `persistent_path` as a persistent directory, or creates a temporary one.
    ///
    /// # Errors
    ///
    /// If the directory cannot be created.
    pub fn new(persistent_path: Option<&Path>) -> io::Result<Self> {
        let mut builder = fs::DirBuilder::new();
        builder.mode(0o700);
        let Some(path) = persistent_path else {
            let name = |attempt: u32| format!("fairpost-audit-{}-{attempt}", std::process::id());
            for attempt in 0..MAX_NAME_ATTEMPTS {
                let path = std::env::temp_dir().join(name(attempt));
                match builder.create(&path) {
                    Ok(()) => return Ok(Self { path, temporary: true }),
                    // An existing directory may belong to another user.
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                    Err(error) => return Err(error),
                }
            }
            return Err(io::ErrorKind::AlreadyExists.into());
        };
        builder.recursive(true).create(path)?;
        match fs::File::create_new(path.join(UNFINISHED_MARKER)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            // If the marker exists, this audit resumes an interrupted one.
            _ => Ok(Self { path: path.to_owned(), temporary: false }),
        }
    }

    /// Marks the audit as finished, so that the next audit treats the logs here as stale.
    ///
    /// # Errors
    ///
    /// If the marker file cannot be removed.
    pub fn finish(&self) -> io::Result<()> {
        if self.temporary { Ok(()) } else { fs::remove_file(self.path.join(UNFINISHED_MARKER)) }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path, if the directory is temporary.
    pub fn temporary(&self) -> Option<&Path> {
        self.temporary.then_some(self.path.as_path())
    }
}

impl Drop for LogDirectory {
    fn drop(&mut self) {
        if self.temporary {
            // On failure, the system's cleanup of temporary files removes the directory.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// All copies of one epoch that could be fetched.
#[derive(Debug, Default)]
pub struct FetchedLogs {
    pub epoch: u32,
    /// The copies that are now in the directory.
    pub sources: Vec<AuditInput>,
    /// The copies that predate this audit, with the node's name and the file's modification time.
    pub kept: Vec<(String, Timestamp)>,
    /// The copies that could not be fetched.
    pub missing: Vec<MissingLog>,
    /// Current members that say that they have no copy.
    pub not_held_by: Vec<String>,
    /// What the members report about the epoch, if it has ended.
    pub(super) past_epoch: Option<PastEpochLogSize>,
}

#[derive(Debug)]
pub(super) struct PastEpochLogSize {
    pub(super) final_size: Option<u64>,
    /// Whether all copies come from a backup that stops before the end of the epoch.
    pub(super) is_partial: bool,
}

/// One server's copy of an epoch.
#[derive(Clone, Copy)]
struct Replica<'a> {
    member: &'a Member,
    /// What the server's history store holds; `None` if the server is still running the epoch.
    holding: Option<&'a Holding>,
    records_replace_log: bool,
    /// Whether the server has left the cluster. It may not know today's operators, so only its log is fetched.
    is_former: bool,
}

impl<'a> Replica<'a> {
    /// The copy of a member that still runs the epoch, and so has not archived it in its history.
    const fn running(member: &'a Member) -> Self {
        Self { member, holding: None, records_replace_log: false, is_former: false }
    }
}

/// Fetches `epoch`, or all epochs, into the directory. Returns the newest first.
///
/// # Errors
///
/// If it was interrupted, the disk is full, or there is no such epoch.
pub async fn fetch(
    cluster: &Cluster,
    folder: &Path,
    epoch: Option<u32>,
    progress: Progress<'_>,
) -> Result<Vec<FetchedLogs>, Error> {
    let newest = cluster.view().epoch();
    if let Some(epoch) = epoch.filter(|epoch| *epoch > newest) {
        return Err(Error::NoEpoch { epoch });
    }
    let file_error =
        |source| Error::File { path: folder.to_owned(), source, advice: "choose another directory".into() };
    store_trust(&cluster.trust, folder).map_err(file_error)?;
    let is_selected = |number: &u32| epoch.is_none_or(|epoch| epoch == *number);
    let fetching = async {
        let mut epochs = Vec::new();
        if is_selected(&newest) {
            let replicas: Vec<_> = cluster.view().members().iter().map(Replica::running).collect();
            epochs.push(fetch_replicas(cluster, folder, newest, &replicas, progress).await?);
        }
        let past_epochs: Vec<u32> = (0..newest).rev().filter(is_selected).collect();
        if !past_epochs.is_empty() {
            let epoch_replicas = EpochReplicas::query(cluster).await?;
            for epoch in past_epochs {
                epochs.push(fetch_past_epoch(cluster, folder, epoch, &epoch_replicas, progress).await?);
            }
        }
        Ok(epochs)
    };
    tokio::select! {
        // Poll the download first, because an interrupted export has the more specific error.
        biased;
        epochs = Box::pin(fetching) => epochs,
        Ok(()) = interrupt::wait() => Err(Error::Interrupted { advice: "run the same command again".into() }),
    }
}

async fn fetch_past_epoch(
    cluster: &Cluster,
    folder: &Path,
    epoch: u32,
    epoch_replicas: &EpochReplicas<'_>,
    progress: Progress<'_>,
) -> Result<FetchedLogs, Error> {
    let stored = epoch_replicas.stored_copies(epoch);
    let is_archived_without_log = epoch_replicas.is_archived_without_log(epoch);
    let stored = stored.into_iter().map(|(member, holding)| Replica {
        member,
        holding: Some(holding),
        records_replace_log: is_archived_without_log && is_archived(holding),
        is_former: false,
    });
    let mut replicas: Vec<_> =
        stored.chain(epoch_replicas.running_members(epoch).into_iter().map(Replica::running)).collect();
    replicas.sort_by_key(|replica| &replica.member.name);
    let current_holders: Vec<&str> = replicas.iter().map(|replica| replica.member.name.as_str()).collect();
    let is_complete = |replica: &Replica<'_>| replica.holding.is_none_or(is_archived);
    if !replicas.iter().any(is_complete) {
        let former = epoch_replicas
            .former_members(epoch)
            .into_iter()
            .filter(|member| !current_holders.contains(&member.name.as_str()));
        replicas.extend(former.map(|member| Replica { is_former: true, ..Replica::running(member) }));
    }
    let mut fetched = fetch_replicas(cluster, folder, epoch, &replicas, progress).await?;
    let is_fetched = |name: &str| fetched.sources.iter().any(|source| source.name == name);
    let is_partial = !replicas.iter().any(|replica| is_complete(replica) && is_fetched(&replica.member.name));
    // A past epoch's servers may have been shut down, so only current members count as missing.
    fetched.missing.retain(|missing| current_holders.contains(&missing.node.as_str()));
    for member in cluster.view().members() {
        let node = member.name.clone();
        match epoch_replicas.unreachable_members().find(|(name, _)| *name == node) {
            _ if is_fetched(&node) || current_holders.contains(&node.as_str()) => {}
            Some((_, reason)) => fetched
                .missing
                .push(MissingLog { node, reason: format!("the server does not answer: {reason}") }),
            None => fetched.not_held_by.push(node),
        }
    }
    Ok(FetchedLogs {
        past_epoch: Some(PastEpochLogSize { final_size: epoch_replicas.final_size(epoch), is_partial }),
        ..fetched
    })
}

/// Fetches the copies of one epoch into the directory, concurrently. Logs that are already there are reused.
///
/// A member that streams endlessly must not block the other downloads. Each download is limited to a share of the free
/// disk space. Once all but `f` have ended, the rest get five times as long as those took, and at least as long as a
/// slow link needs for a log like the existing ones. A log that is far larger than the others is skipped too, because
/// reading it could exhaust time and memory.
async fn fetch_replicas(
    cluster: &Cluster,
    folder: &Path,
    epoch: u32,
    replicas: &[Replica<'_>],
    progress: Progress<'_>,
) -> Result<FetchedLogs, Error> {
    let progress_by_node: RefCell<BTreeMap<String, (u64, u64)>> = RefCell::default();
    let report_progress = |node: &str, done: u64, total: u64| {
        let mut progress_by_node = progress_by_node.borrow_mut();
        progress_by_node.insert(node.to_owned(), (done, total));
        // Saturate, because each member reports its own total.
        let add = |(done, total): (u64, u64), node_progress: &(u64, u64)| {
            (done.saturating_add(node_progress.0), total.saturating_add(node_progress.1))
        };
        let (done, total) = progress_by_node.values().fold((0, 0), add);
        progress(&format!("epoch {epoch}"), done, total);
    };
    let report_progress: Progress<'_> = &report_progress;
    let audit_started_at = modified_at(&folder.join(UNFINISHED_MARKER));
    let quorum = cluster.view().quorum();
    let is_newest = epoch == cluster.view().epoch();
    let suffix = if is_newest { String::new() } else { format!("@{epoch}") };
    let members = replicas.iter().map(|replica| replica.member).chain(cluster.view().members());
    let names: Vec<&str> = members.map(|member| member.name.as_str()).collect();
    let log_path =
        |member: &Member| folder.join(format!("{}{suffix}.evidence", unique_file_name(&member.name, &names)));
    let existing_sizes: Vec<u64> =
        replicas.iter().filter_map(|replica| file_size(&log_path(replica.member))).collect();
    let max_bytes =
        resource_usage::disk(folder).map(|(free, _)| max_download_size(free, &existing_sizes, quorum));
    let min_download_time = slow_download_time(&existing_sizes, quorum.f());
    let finished_downloads = watch::Sender::new(0);
    let (log_path, finished_downloads) = (&log_path, &finished_downloads);
    let started_at = Instant::now();
    let min_finished_count = replicas.len().saturating_sub(quorum.f()).max(1);
    let fetching = replicas.iter().map(|replica| async move {
        let (node, path) = (replica.member.name.clone(), log_path(replica.member));
        let options = Options {
            node: Some(node.clone()),
            epoch: Some(epoch),
            out: Some(path.clone()),
            from: 0,
            until: 0,
            room: max_bytes,
        };
        let min_duration = cluster.stream_idle_timeout() + min_download_time;
        let fetched = tokio::select! {
            fetched = Box::pin(fetch_replica(cluster, replica, epoch, &path, &options, report_progress)) => fetched,
            peers_time = wait_until_overdue(
                finished_downloads.subscribe(),
                min_finished_count,
                started_at,
                min_duration,
            ) => {
                let (elapsed, peers_time) = (started_at.elapsed().as_secs(), peers_time.as_secs());
                let reason =
                    format!("the download had not finished after {elapsed} s, while {min_finished_count} other servers \
                             finished within {peers_time} s");
                let advice = "with --keep, rerunning the command resumes the download".into();
                Err(Error::Broken { node: node.clone(), reason, advice })
            }
        };
        finished_downloads.send_modify(|finished_downloads| *finished_downloads += 1);
        (node, fetched)
    });
    let mut fetched_logs = FetchedLogs { epoch, ..FetchedLogs::default() };
    let mut oversized_count = 0;
    for (node, fetched) in join_all(fetching).await {
        match fetched {
            Ok(paths) => {
                for path in paths {
                    let file_time = modified_at(&path);
                    fetched_logs
                        .kept
                        .extend((file_time < audit_started_at).then(|| (node.clone(), file_time)));
                    // A member's copy of a past epoch may come from another member's ledger.
                    fetched_logs.sources.push(AuditInput {
                        name: node.clone(),
                        path,
                        node: is_newest.then(|| node.clone()),
                    });
                }
            }
            Err(error @ (Error::Interrupted { .. } | Error::File { .. })) => return Err(error),
            Err(error) => {
                oversized_count += usize::from(matches!(error, Error::Room { .. }));
                if oversized_count > quorum.f() {
                    // At least one of these members is honest, so the disk is too small.
                    return Err(error);
                }
                fetched_logs.missing.push(MissingLog { node, reason: error.to_string() });
            }
        }
    }
    // Files of verdict records are far smaller than logs, so they are left out when the sizes are compared.
    let (record_files, logs) = fetched_logs
        .sources
        .into_iter()
        .partition(|source| mail_outcomes_file::is_verdict_file(&source.path));
    let (logs, oversized) = split_off_oversized(logs, quorum.f());
    fetched_logs.sources = [logs, record_files].concat();
    fetched_logs.missing.extend(oversized);
    Ok(fetched_logs)
}

/// Fetches one server's log to `path`, and its verdict records next to it. Returns the files.
async fn fetch_replica(
    cluster: &Cluster,
    replica: &Replica<'_>,
    epoch: u32,
    path: &Path,
    options: &Options,
    progress: Progress<'_>,
) -> Result<Vec<PathBuf>, Error> {
    let Replica { member, holding, records_replace_log, is_former } = *replica;
    let (mut files, mut is_log_reused) = (Vec::new(), false);
    if holding.is_none_or(|holding| holding.has_log) {
        match export_from(cluster, &[member], options, progress).await {
            Err(Error::Exists { path }) => {
                // A log from an earlier run is reused, unless it is another epoch's.
                if let Some((_, found)) = read_cluster_and_epoch(&path).filter(|(_, found)| *found != epoch) {
                    let (expected, found) =
                        (format!("a log of epoch {epoch}"), format!("a log of epoch {found}"));
                    return Err(Error::Other { path, expected, found });
                }
                is_log_reused = true;
            }
            exported => drop(exported?),
        }
        files.push(path.to_owned());
    }
    let path = path.with_extension(mail_outcomes_file::EXTENSION);
    let header =
        mail_outcomes_file::FileHeader { cluster: cluster.trust.cluster(), epoch, records_replace_log };
    if holding.is_some_and(|holding| holding.records > 0 || !holding.has_log) {
        mail_outcomes_file::fetch(cluster, member, header, &path, options.room).await?;
        files.push(path);
    } else if holding.is_none() && !is_former {
        match fetch_running_records(cluster, member, header, &path, options.room).await {
            // The report says that this server's copy is an old one.
            Err(Error::Unreached { .. }) if is_log_reused => {}
            fetched => fetched?,
        }
        files.extend(path.exists().then_some(path));
    }
    Ok(files)
}

/// Replaces the file at `path` by the proofs that a running epoch has outside its log. Usually there are none, and no
/// file remains.
async fn fetch_running_records(
    cluster: &Cluster,
    member: &Member,
    header: mail_outcomes_file::FileHeader,
    path: &Path,
    max_bytes: Option<u64>,
) -> Result<(), Error> {
    let staging_path = path.with_extension("verdicts-part");
    let fetched = mail_outcomes_file::fetch(cluster, member, header, &staging_path, max_bytes).await;
    let stored = match fetched {
        Ok(1..) => fs::rename(&staging_path, path),
        Ok(0) | Err(Error::Lacks { .. }) => {
            fs::remove_file(&staging_path).and(if path.exists() { fs::remove_file(path) } else { Ok(()) })
        }
        Err(error) => {
            let _ = fs::remove_file(&staging_path);
            return Err(error);
        }
    };
    stored.map_err(|source| Error::File {
        path: path.to_owned(),
        source,
        advice: "run the command again".into(),
    })
}

/// The size limit for each log still to be fetched, given the free bytes and the sizes of the existing logs.
fn max_download_size(free_bytes: u64, existing_sizes: &[u64], quorum: Quorum) -> u64 {
    // Up to `f` members may never answer, so no space is reserved for their logs.
    let expected_logs = quorum.n().saturating_sub(existing_sizes.len()).clamp(1, quorum.n() - quorum.f());
    max_plausible_size(existing_sizes, quorum.f()).min(free_bytes / expected_logs as u64)
}

/// The minimum time allowed for another download, estimated from the sizes of the existing logs, whose download times
/// are unknown.
fn slow_download_time(existing_sizes: &[u64], max_faulty: usize) -> Duration {
    Duration::from_secs(size_reached_by_honest_log(existing_sizes, max_faulty) / SLOW_LINK_BYTES_PER_SECOND)
}

/// The logs that are to be read, and why the others are not.
fn split_off_oversized(sources: Vec<AuditInput>, max_faulty: usize) -> (Vec<AuditInput>, Vec<MissingLog>) {
    let length = |source: &AuditInput| file_size(&source.path).unwrap_or_default();
    let max_size = max_plausible_size(&sources.iter().map(length).collect::<Vec<_>>(), max_faulty);
    let (sources, oversized): (Vec<_>, Vec<_>) =
        sources.into_iter().partition(|source| length(source) <= max_size);
    let oversized = oversized.into_iter().map(|source| {
        let reason = format!(
            "skipped this server's log: at {} bytes it is implausibly larger than the other servers' logs",
            length(&source)
        );
        MissingLog { node: source.name, reason }
    });
    (sources, oversized.collect())
}

/// The largest plausible log size, given the sizes of the logs, of which up to `max_faulty` may be forged.
fn max_plausible_size(lengths: &[u64], max_faulty: usize) -> u64 {
    // Among so few logs, an honest one may be the longest by far.
    if lengths.len() <= 2 * max_faulty {
        return u64::MAX;
    }
    size_reached_by_honest_log(lengths, max_faulty)
        .saturating_mul(MAX_EXCESS_FACTOR.into())
        .saturating_add(MAX_EXCESS_BYTES)
}

/// A size that at least one honest log reaches even if `max_faulty` logs are forged; 0 if all of them may be.
fn size_reached_by_honest_log(lengths: &[u64], max_faulty: usize) -> u64 {
    let mut lengths = lengths.to_vec();
    lengths.sort_unstable_by(|one, other| other.cmp(one));
    lengths.get(max_faulty).copied().unwrap_or_default()
}

/// How many bytes a file has, if it is there.
fn file_size(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().map(|file| file.len())
}

/// Waits until `min_finished_count` downloads have ended, and then until the remaining ones are overdue. Returns how
/// long the former took.
async fn wait_until_overdue(
    mut finished_downloads: watch::Receiver<usize>,
    min_finished_count: usize,
    started_at: Instant,
    min_duration: Duration,
) -> Duration {
    // This cannot fail: the sender outlives all downloads.
    let _ = finished_downloads.wait_for(|finished_downloads| *finished_downloads >= min_finished_count).await;
    let peers_time = started_at.elapsed();
    sleep_until(started_at + peers_time.saturating_mul(MAX_EXCESS_FACTOR).max(min_duration)).await;
    peers_time
}

fn modified_at(path: &Path) -> Timestamp {
    let modified = fs::metadata(path).and_then(|file| file.modified());
    Timestamp::from_system_time(modified.unwrap_or(SystemTime::UNIX_EPOCH))
}

/// Makes a member's name safe for a file name. A view allows any character in it except control characters.
fn file_name(name: &str) -> String {
    let is_safe = |char: char| char.is_ascii_alphanumeric() || "-_.".contains(char);
    let name: String = name.chars().map(|char| if is_safe(char) { char } else { '_' }).collect();
    if name.starts_with('.') { format!("_{name}") } else { name }
}

/// Like [`file_name`], but appends the name in hexadecimal if another of `names` would get the same file.
fn unique_file_name(name: &str, names: &[&str]) -> String {
    let stem = file_name(name);
    let collides = names.iter().any(|other| *other != name && file_name(other) == stem);
    if collides { format!("{stem}+{}", hex::encode(name)) } else { stem }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum() -> Quorum {
        Quorum::new(4, 1).unwrap()
    }

    #[test]
    fn a_log_that_is_far_longer_than_others_is_not_read() {
        let folder = tempfile::tempdir().unwrap();
        let lengths = [("n1", 9), ("n2", 2 * MAX_EXCESS_BYTES), ("n3", 7), ("n4", 9)];
        // Only the sizes count, because even a log without leaves takes time to read.
        let sources = lengths.map(|(name, length)| {
            let path = folder.path().join(name);
            fs::File::create_new(&path).unwrap().set_len(length).unwrap();
            AuditInput { name: name.into(), path, node: None }
        });
        let (accepted, missing) = split_off_oversized(sources.into(), 1);
        assert_eq!(accepted.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["n1", "n3", "n4"]);
        assert_eq!(missing.iter().map(|missing| missing.node.as_str()).collect::<Vec<_>>(), ["n2"]);

        // An empty log does not lower the limit.
        assert_eq!(max_plausible_size(&[9, 0, 9], 1), 45 + MAX_EXCESS_BYTES);
        // Of two logs either may be forged, so there is no limit, unless `f` is 0.
        assert_eq!(max_plausible_size(&[9, 0], 1), u64::MAX);
        assert!(max_plausible_size(&[9, 0], 0) > 9);
    }

    #[test]
    fn silent_members_do_not_reduce_the_download_limit() {
        assert_eq!(max_download_size(300, &[], quorum()), 100);
        assert_eq!(max_download_size(300, &[9], quorum()), 100);
        assert_eq!(max_download_size(300, &[9; 3], quorum()), 300);
        // With three sizes known, the plausible size is the limit even on a large disk.
        assert_eq!(max_download_size(u64::MAX, &[9; 3], quorum()), 45 + MAX_EXCESS_BYTES);
    }

    #[test]
    fn existing_logs_set_the_minimum_download_time() {
        let hour = Duration::from_secs(3600);
        assert_eq!(slow_download_time(&[3600 * SLOW_LINK_BYTES_PER_SECOND; 3], 1), hour);
        // A single size may be forged, so it sets no minimum.
        assert_eq!(slow_download_time(&[u64::MAX], 1), Duration::ZERO);
        assert_eq!(slow_download_time(&[], 1), Duration::ZERO);
    }

    #[test]
    fn members_with_similar_names_get_different_files() {
        let names = ["n1", "n1", "../x", "a b", "a_b"];
        let files = names.map(|name| unique_file_name(name, &names));
        assert_eq!(files, ["n1", "n1", "_.._x", "a_b+612062", "a_b+615f62"]);
    }
}
