//! Scrubs the members' databases, and has a stopped server rebuild one.

mod copy;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use fairpost_api::v1::storage_client::StorageClient;
use fairpost_api::v1::{GetStorageStatusRequest, StartScrubRequest, StorageStatus};
use fairpost_common::text::printable;
use fairpost_node::config::Config;
use fairpost_node::store::{self, DatabaseKind, PastEpochStore, damage};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::ids::Timestamp;
use futures::future::join_all;
use serde::Serialize;
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::backup::{self, lock_data_directory};
use crate::cluster::{Cluster, OperatorKeyRejected};
use crate::doctor::{Finding, Severity};
use crate::local_servers::as_member;
use crate::member_timeout::member_timeout;
use crate::status::explain;
use crate::{local_servers, settings};

pub use copy::{CopiedDatabases, copy_databases};

const SCRUB_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Serialised, the JSON form of `fairpostctl storage scrub` and `storage status`.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Version of the JSON schema: 1.
    pub version: u32,
    pub members: Vec<MemberStorage>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct MemberStorage {
    pub name: String,
    /// Why there is no result; null if there is one.
    pub error: Option<String>,
    /// When the last complete scrub began; null if none has ended since the server started.
    pub scrubbed_at: Option<String>,
    /// What the running scrub has read, or else the last one.
    pub scrubbed_bytes: u64,
    /// What is damaged, unreadable or set aside.
    pub problems: Vec<String>,
    /// When the server last found damage, and what; null if it never has.
    pub last_damage: Option<String>,
}

impl MemberStorage {
    fn new(name: String, status: Result<StorageStatus, String>) -> Self {
        let time = |millis| Some(Timestamp::from_millis(millis).filter(|_| millis > 0)?.to_string());
        match status {
            Err(error) => Self { name, error: Some(error), ..Self::default() },
            Ok(status) => Self {
                name,
                error: None,
                scrubbed_at: time(status.scrubbed_millis),
                scrubbed_bytes: status.scrubbed_bytes,
                problems: status.problems.iter().map(|problem| printable(problem)).collect(),
                last_damage: time(status.last_damage_millis)
                    .map(|time| format!("{time}: {}", printable(&status.last_damage))),
            },
        }
    }

    pub const fn is_intact(&self) -> bool {
        self.scrubbed_at.is_some() && self.problems.is_empty()
    }

    fn summary(&self) -> String {
        let megabytes = self.scrubbed_bytes as f64 / 1e6;
        match (&self.error, &self.scrubbed_at) {
            (Some(error), _) => format!("not checked: {error}"),
            _ if !self.problems.is_empty() => format!("DAMAGED: {}", self.problems.join("; ")),
            (_, Some(time)) => format!("no damage (scrubbed at {time}, {megabytes:.1} MB)"),
            (_, None) => format!("the first scrub since its start is running ({megabytes:.1} MB so far)"),
        }
    }

    /// The result as a check of `doctor`.
    pub fn finding(&self) -> Finding {
        if self.is_intact() {
            return Finding::ok("scrub", &self.name, self.summary());
        }
        let advice = match self.error {
            Some(_) => "run it again when the server answers",
            None => "check the disk, and see docs/operating/runbooks-storage.md#data-is-damaged",
        };
        Finding::new(Severity::Warning, "scrub", &self.name, self.summary(), advice)
    }
}

pub fn render(report: &Report) -> String {
    let lines = |member: &MemberStorage| {
        let damage_line =
            member.last_damage.as_ref().map(|damage| format!("    last damage found at {damage}\n"));
        format!("{}: {}\n{}", member.name, member.summary(), damage_line.unwrap_or_default())
    };
    report.members.iter().map(lines).collect()
}

fn client(cluster: &Cluster, member: &Member) -> Result<StorageClient<Channel>, String> {
    cluster.channel_without_timeout(member).map(StorageClient::new)
}

/// Awaits a call to `member`'s storage service, for at most the cluster's timeout.
async fn call_with_timeout<T>(
    cluster: &Cluster,
    member: &Member,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, String> {
    match member_timeout(member, cluster.request_timeout, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(explain(&status)),
        Err(_) => Err(format!("no answer within {:?}", cluster.request_timeout)),
    }
}

async fn query_all(
    cluster: &Cluster,
) -> Result<Vec<(String, Result<StorageStatus, String>)>, OperatorKeyRejected> {
    let ask = async |mut client: StorageClient<Channel>| {
        Ok(client.get_storage_status(GetStorageStatusRequest {}).await?.into_inner())
    };
    cluster.call_all_with(|member| client(cluster, member), ask).await
}

/// The members' results of their last scrubs, without starting a new one.
///
/// # Errors
///
/// If the members refuse the operator's key.
pub async fn status(cluster: &Cluster) -> Result<Report, OperatorKeyRejected> {
    let members =
        query_all(cluster).await?.into_iter().map(|(name, status)| MemberStorage::new(name, status));
    Ok(Report { version: 1, members: members.collect() })
}

/// Starts a scrub on these members, and returns at once.
///
/// # Errors
///
/// If they refuse the key, as they do an auditor's.
pub async fn start_scrub(cluster: &Cluster, members: &[Member]) -> Result<(), String> {
    let calls = members.iter().map(|member| async move {
        let response = member_timeout(
            member,
            cluster.request_timeout,
            client(cluster, member).ok()?.start_scrub(StartScrubRequest {}),
        )
        .await;
        match response.ok()? {
            Ok(_) => Some(Ok(())),
            Err(status) => (status.code() == Code::PermissionDenied).then(|| Err(explain(&status))),
        }
    });
    // `Ok` sorts first, so one member that accepts the key is enough.
    join_all(calls).await.into_iter().flatten().min().unwrap_or(Ok(()))
}

/// Starts a scrub on these members, and waits for its end.
pub async fn scrub(cluster: &Cluster, members: &[Member]) -> Report {
    let scrubs = members.iter().map(|member| async move {
        MemberStorage::new(member.name.clone(), scrub_one(cluster, member).await)
    });
    Report { version: 1, members: join_all(scrubs).await }
}

async fn scrub_one(cluster: &Cluster, member: &Member) -> Result<StorageStatus, String> {
    let mut client = client(cluster, member)?;
    let started_millis =
        call_with_timeout(cluster, member, client.start_scrub(StartScrubRequest {})).await?.started_millis;
    let mut last_response_at = Instant::now();
    loop {
        sleep(SCRUB_POLL_INTERVAL).await;
        match call_with_timeout(cluster, member, client.get_storage_status(GetStorageStatusRequest {})).await
        {
            Ok(mut status) if status.scrubbed_millis >= started_millis => {
                if status.problems.is_empty() && status.last_damage_millis >= started_millis {
                    status.problems.push("the server found damage, and has repaired it".into());
                }
                return Ok(status);
            }
            Ok(_) => last_response_at = Instant::now(),
            // A server may restart to repair what it has found, and then scrubs again.
            Err(_) if last_response_at.elapsed() < cluster.stream_idle_timeout() => {}
            Err(error) => return Err(error),
        }
    }
}

/// Scrubs the running server with this configuration, on the authority of its own identity key.
pub async fn scrub_local(config: &Path, timeout: Duration) -> Vec<MemberStorage> {
    match as_member(config, timeout) {
        Ok((config, cluster)) => {
            let local_member = cluster.view().member_by_name(&config.name).map(|(_, member)| member.clone());
            scrub(&cluster, local_member.as_slice()).await.members
        }
        Err(error) => vec![MemberStorage::new(config.display().to_string(), Err(error.to_string()))],
    }
}

/// Where the server with this configuration keeps its files in the current epoch.
///
/// # Errors
///
/// If the configuration can't be read.
pub fn paths(config: &Path) -> Result<[(&'static str, PathBuf); 4], settings::Error> {
    let first_config = Config::load_from_outside(config)?;
    let Config { share, trust, data, .. } = local_servers::newest_paths(config)?;
    Ok([
        ("share", share),
        ("trust", trust),
        ("databases", data),
        ("history", PastEpochStore::path(&first_config.data)),
    ])
}

/// The databases that the other members can supply again. The witness database is not one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Rebuildable {
    /// The state machine of the current epoch.
    Ledger,
    /// The Raft log of the current epoch. The server then cannot vote in elections until the next reconfiguration.
    Log,
    /// The records of past epochs.
    History,
}

#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    #[error(transparent)]
    Settings(#[from] settings::Error),
    #[error(transparent)]
    Folder(#[from] backup::Error),
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error(transparent)]
    Rejected(#[from] OperatorKeyRejected),
    #[error("cannot delete {path}: {source}")]
    Delete { path: PathBuf, source: io::Error },
    #[error("cannot rename {path}: {source}")]
    Rename { path: PathBuf, source: io::Error },
    #[error("{0}; nothing was changed")]
    Unsafe(String),
}

pub struct Rebuild<'a> {
    pub config: &'a Path,
    pub database: Rebuildable,
    /// Whether to delete the ledger instead of keeping it until it is replaced.
    pub delete: bool,
    /// Whether to skip asking the other members.
    pub force: bool,
    pub request_timeout: Duration,
}

/// Sets a database of a stopped server aside. Returns where it is kept.
///
/// # Errors
///
/// If the server is running, or the other members may be unable to supply the data.
pub async fn rebuild(options: &Rebuild<'_>) -> Result<Vec<PathBuf>, RebuildError> {
    let (config, cluster) = as_member(options.config, options.request_timeout)?;
    let folder = lock_data_directory(&config, &cluster.trust)?;
    let kind = match options.database {
        Rebuildable::Ledger => DatabaseKind::Ledger,
        Rebuildable::Log => DatabaseKind::Log,
        // The server merges back all that is readable, so this needs no other member.
        Rebuildable::History => {
            let data = Config::load_from_outside(options.config).map_err(settings::Error::from)?.data;
            let set_aside =
                PastEpochStore::path(&data).exists().then(|| PastEpochStore::set_all_aside(&data));
            return Ok(set_aside.transpose()?.into_iter().collect());
        }
    };
    if !options.force {
        check_other_replicas(&cluster, &config.name).await?;
    }
    let mut set_aside_paths = folder.set_aside(kind)?;
    if options.delete {
        for path in set_aside_paths.drain(..) {
            fs::remove_dir_all(&path).map_err(|source| RebuildError::Delete { path, source })?;
        }
    }
    Ok(set_aside_paths)
}

/// Renames the damaged parts of a stopped server's history, so that it no longer waits for their records. Returns
/// their new paths.
///
/// # Errors
///
/// If the server is running.
pub fn abandon_history(config: &Path) -> Result<Vec<PathBuf>, RebuildError> {
    let (newest, cluster) = as_member(config, Duration::ZERO)?;
    let _lock = lock_data_directory(&newest, &cluster.trust)?;
    let data = Config::load_from_outside(config).map_err(settings::Error::from)?.data;
    let set_aside_paths =
        damage::copies_in(&data)?.into_iter().filter(|(name, _)| name.starts_with("history"));
    let rename = |(_, path): (String, PathBuf)| {
        let mut new_path = path.clone().into_os_string();
        new_path.push(format!(".abandoned-{}", fairpost::now().seconds()));
        fs::rename(&path, &new_path).map_err(|source| RebuildError::Rename { path, source })?;
        Ok(new_path.into())
    };
    set_aside_paths.map(rename).collect()
}

/// Checks that the other members can elect a leader without this one, and that more than `f` of them have an intact
/// copy.
async fn check_other_replicas(cluster: &Cluster, local_name: &str) -> Result<(), RebuildError> {
    let epoch = cluster.view().epoch();
    let quorum = cluster.view().quorum();
    let responses = query_all(cluster).await?;
    let others = || {
        responses.iter().filter(|(name, _)| name != local_name).filter_map(|(_, status)| status.as_ref().ok())
    };
    let running = others().filter(|status| !status.rebuilding_epochs.contains(&epoch)).count();
    let intact = others().filter(|status| status.intact_epochs.contains(&epoch)).count();
    if running < quorum.majority() || intact <= quorum.f() {
        return Err(RebuildError::Unsafe(format!(
            "this copy may be needed: {running} other members answer and are not rebuilding ({} required), and \
             {intact} have passed a scrub ({} required)",
            quorum.majority(),
            quorum.f() + 1
        )));
    }
    Ok(())
}
