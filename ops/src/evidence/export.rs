//! Exports a server's evidence log to a file.

use std::io;
use std::path::PathBuf;

use fairpost::internal::interrupt;
use fairpost_api::v1::{ExportEvidenceRequest, ExportEvidenceResponse};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::evidence_log::split;
use tonic::Streaming;

use super::export_file::ExportFile;
use super::find_archive_replicas::{EpochReplicas, is_archived};
use crate::cluster::{Cluster, OperatorKeyRejected, request_for_epoch};
use crate::member::{UnknownMember, find};
use crate::member_timeout::member_timeout;
use crate::status::explain;

/// What to export, and where to.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's name; `None` for the first that answers.
    pub node: Option<String>,
    /// The epoch; `None` for the newest.
    pub epoch: Option<u32>,
    /// The output file; `None` for standard output.
    pub out: Option<PathBuf>,
    /// Index of the first leaf to export.
    pub from: u64,
    /// Sequence of the last entry to export; 0 for the end of the log.
    pub until: u64,
    /// Maximum number of bytes to download; `None` for no limit.
    pub room: Option<u64>,
}

/// Progress callback: the node's name, the number of leaves received, and the total.
pub type Progress<'p> = &'p dyn Fn(&str, u64, u64);

/// What was exported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportSummary {
    pub node: String,
    /// Sequence of the last entry.
    pub sequence: u64,
    /// Size of the log.
    pub size: u64,
    /// The size of the file.
    pub bytes: u64,
    /// The log size at which a partial export was resumed, if there was one.
    pub resumed: Option<u64>,
}

/// Why a log was not exported.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The view has no such member.
    #[error(transparent)]
    NoMember(#[from] UnknownMember),
    /// The members refuse the operator's key.
    #[error(transparent)]
    Stranger(#[from] OperatorKeyRejected),
    /// The cluster has not reached this epoch yet.
    #[error("there is no epoch {epoch} yet: the epoch number grows by one with each reconfiguration")]
    NoEpoch { epoch: u32 },
    /// All current members answer, and no server has the log.
    #[error("no server has the whole log of epoch {epoch}: {advice}")]
    NoLog {
        epoch: u32,
        /// What to try instead.
        advice: &'static str,
    },
    /// The output file already exists.
    #[error("{path} already exists, and was not changed; choose another file")]
    Exists { path: PathBuf },
    /// The node is unreachable.
    #[error("{node} does not answer: {reason}")]
    Unreached {
        /// The node's name, or "every node".
        node: String,
        reason: String,
    },
    /// The node answers, but does not have the requested log.
    #[error("{node} does not have the requested evidence log: {reason}")]
    Lacks {
        node: String,
        /// What it has instead.
        reason: String,
    },
    /// The stream ended prematurely.
    #[error("the export from {node} was interrupted: {reason}; {advice}")]
    Broken {
        node: String,
        reason: String,
        /// What to do.
        advice: String,
    },
    /// The command was interrupted by a signal.
    #[error("interrupted; {advice}")]
    Interrupted {
        /// What to do.
        advice: String,
    },
    /// The node refuses the export.
    #[error("{node} refuses: {reason}")]
    Refused { node: String, reason: String },
    /// The file can't be written or read.
    #[error("cannot read or write the export file {path}: {source}; {advice}")]
    File {
        path: PathBuf,
        source: io::Error,
        /// What to do.
        advice: String,
    },
    /// The download exceeds its size limit.
    #[error(
        "the download of the log of {node} was stopped because it exceeds {bytes} bytes: either the disk is full, or \
         the other servers' logs are far smaller. Free up space, or investigate {node}"
    )]
    Room {
        node: String,
        /// The size limit.
        bytes: u64,
    },
    /// Another export writes the same file.
    #[error("another export is writing to {path}: wait for it, or choose another file")]
    Busy { path: PathBuf },
    /// The existing partial export is of a different log.
    #[error(
        "{path} is a partial export of {found}, but {expected} was requested; remove it, or choose another file"
    )]
    Other {
        path: PathBuf,
        /// What was asked for.
        expected: String,
        /// What the partial export contains.
        found: String,
    },
    /// The node sent something other than an evidence log.
    #[error("{node} sent something other than its evidence log: {reason}")]
    Log { node: String, reason: String },
}

impl Error {
    /// 64 for wrong usage. 75 if a retry may help: the server is unreachable or lacks the log, the download broke off
    /// or was interrupted, or another export has locked the file.
    pub const fn exit_code(&self) -> u8 {
        match self {
            Self::NoMember(_) | Self::NoEpoch { .. } => 64,
            Self::Unreached { .. }
            | Self::Lacks { .. }
            | Self::Broken { .. }
            | Self::Interrupted { .. }
            | Self::Busy { .. } => 75,
            _ => 1,
        }
    }
}

/// Exports the log that `options` select. An interrupted export leaves a partial file, from which the next one resumes.
///
/// # Errors
///
/// See [`Error`].
pub async fn export(
    cluster: &Cluster,
    options: &Options,
    progress: Progress<'_>,
) -> Result<ExportSummary, Error> {
    let view = cluster.view();
    let epoch = options.epoch.unwrap_or(cluster.view().epoch());
    let epoch_view = cluster.trust.view_of(epoch).ok_or(Error::NoEpoch { epoch })?;
    if let Some(name) = &options.node {
        let views = [view, epoch_view];
        let mut named_members: Vec<&Member> =
            views.iter().filter_map(|view| Some(view.member_by_name(name)?.1)).collect();
        named_members.dedup_by_key(|member| member.address.clone());
        if named_members.is_empty() {
            find(view, name)?;
        }
        return export_from(cluster, &named_members, options, progress).await;
    }
    if epoch == view.epoch() {
        return export_from(cluster, &view.members().iter().collect::<Vec<_>>(), options, progress).await;
    }
    let replicas = EpochReplicas::query(cluster).await?;
    let stored = replicas.stored_copies(epoch);
    let archived = stored
        .iter()
        .filter(|(_, holding)| is_archived(holding) && holding.has_log)
        .map(|(member, _)| *member);
    let holders: Vec<&Member> = archived.chain(replicas.running_members(epoch)).collect();
    let is_lost = holders.is_empty() && replicas.unreachable_members().next().is_none();
    match export_from(cluster, &[holders, replicas.former_members(epoch)].concat(), options, progress).await {
        Err(Error::Unreached { .. } | Error::Lacks { .. }) if is_lost => {
            let advice = match (replicas.is_archived_without_log(epoch), stored.is_empty()) {
                (true, _) => {
                    "version 0.1.0-2 archived only each mail's outcome, not the log itself: save those records with \
                     `fairpostctl backup save`"
                }
                (_, false) => "use --node to export the part of the log that one member has",
                (_, true) => "look for it in a backup",
            };
            Err(Error::NoLog { epoch, advice })
        }
        exported => exported,
    }
}

/// Exports from the first of these members that has the log, regardless of the node named in `options`.
pub(crate) async fn export_from(
    cluster: &Cluster,
    members: &[&Member],
    options: &Options,
    progress: Progress<'_>,
) -> Result<ExportSummary, Error> {
    let mut target = ExportFile::open(&cluster.trust, options)?;
    let resuming_node = target.resuming_node();
    let is_candidate =
        |member: &&Member| resuming_node.as_ref().is_none_or(|resuming_node| member.name == *resuming_node);
    let candidates: Vec<&Member> = members.iter().copied().filter(is_candidate).collect();
    let downloaded = tokio::select! {
        downloaded = download(cluster, &candidates, &mut target, options, progress) => downloaded,
        Ok(()) = interrupt::wait() => Err(Error::Interrupted { advice: String::new() }),
    };
    match downloaded {
        Ok(node) => target.finish(node),
        Err(error) => Err(target.abandon(error)),
    }
}

/// Downloads into `target` from the first of these nodes that answers. Returns its name.
async fn download(
    cluster: &Cluster,
    candidates: &[&Member],
    target: &mut ExportFile,
    options: &Options,
    progress: Progress<'_>,
) -> Result<String, Error> {
    let mut failures = Vec::new();
    for member in candidates {
        let copied = match open_stream(cluster, member, target.request(options)).await {
            Ok(stream) => copy_stream(cluster, &member.name, stream, target, progress).await,
            Err(error) => Err(error),
        };
        match copied {
            Ok(()) => return Ok(member.name.clone()),
            Err(error @ Error::Lacks { .. }) if candidates.len() == 1 => return Err(error),
            Err(Error::Unreached { node, reason } | Error::Lacks { node, reason }) => {
                failures.push((node, reason))
            }
            Err(other) => return Err(other),
        }
    }
    Err(match failures.as_slice() {
        [] => Error::Unreached {
            node: "every node".into(),
            reason: "no server that has this log is reachable".into(),
        },
        [(node, reason)] => Error::Unreached { node: node.clone(), reason: reason.clone() },
        reasons => {
            let reasons: Vec<String> =
                reasons.iter().map(|(node, reason)| format!("{node} ({reason})")).collect();
            Error::Unreached { node: "every node".into(), reason: reasons.join(", ") }
        }
    })
}

/// Starts the export of `member`'s log. Fails with `Lacks` if the member does not have that log.
async fn open_stream(
    cluster: &Cluster,
    member: &Member,
    (epoch, request): (u32, ExportEvidenceRequest),
) -> Result<Streaming<ExportEvidenceResponse>, Error> {
    let node = || member.name.clone();
    let timeout = cluster.request_timeout;
    let call = async {
        let client = cluster.audit_client(member);
        let mut client = client.map_err(|reason| Error::Unreached { node: node(), reason })?;
        let response =
            client.export_evidence(request_for_epoch(Some(epoch), request)).await.map_err(|status| {
                let reason = explain(&status);
                match status.code() {
                    tonic::Code::PermissionDenied
                    | tonic::Code::Unauthenticated
                    | tonic::Code::InvalidArgument => Error::Refused { node: node(), reason },
                    tonic::Code::FailedPrecondition => Error::Lacks { node: node(), reason },
                    _ => Error::Unreached { node: node(), reason },
                }
            })?;
        Ok(response.into_inner())
    };
    let timed_out =
        |_| Err(Error::Unreached { node: node(), reason: format!("no answer within {timeout:?}") });
    member_timeout(member, timeout, call).await.unwrap_or_else(timed_out)
}

async fn copy_stream(
    cluster: &Cluster,
    node: &str,
    mut stream: Streaming<ExportEvidenceResponse>,
    target: &mut ExportFile,
    progress: Progress<'_>,
) -> Result<(), Error> {
    let invalid_log = |reason: String| Error::Log { node: node.to_owned(), reason };
    let timeout = cluster.stream_idle_timeout();
    let mut is_header = true;
    loop {
        let stream_error = |reason| Error::Broken { node: node.to_owned(), reason, advice: String::new() };
        let chunk = tokio::time::timeout(timeout, stream.message())
            .await
            .map_err(|_| stream_error(format!("no data received for {timeout:?}")))?
            .map_err(|status| stream_error(explain(&status)))?;
        let Some(ExportEvidenceResponse { records }) = chunk else { break };
        if records.is_empty() {
            return Err(invalid_log("the server sent an empty chunk".into()));
        }
        let mut remaining = records.as_slice();
        while !remaining.is_empty() {
            let (body, after) = split(remaining).map_err(|error| invalid_log(error.to_string()))?;
            if is_header {
                target.accept_header(node, body, &cluster.trust)?;
            } else {
                target.write_record(node, body)?;
            }
            (is_header, remaining) = (false, after);
        }
        target.flush()?;
        let (done, total) = target.progress();
        progress(node, done, total);
    }
    target.check_complete(node)
}
