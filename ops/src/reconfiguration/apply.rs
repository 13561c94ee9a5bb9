//! Applies a reconfiguration, which takes the cluster to its next epoch.
//!
//! # Specification
//!
//! 1. The change is sent to all servers of the next epoch, unless too few [would sign it](super::signers), departing
//!    members are still [needed](super::remaining_replicas_check), or a recovery is [unsafe](super::recovery_check).
//! 2. Those servers generate new key shares among themselves ([`super::key_resharing`]).
//! 3. The current servers sign the next view and its start time, and `q` of their signature shares form its token.
//!    After a loss of quorum the new servers sign it, and their clocks set the start time
//!    ([`super::next_config_signing`]).
//! 4. All servers are notified: the new ones start, and the old ones refer exchanges created from then on to them.
//!
//! The command can be rerun until it completes: the transcript and the [request](super::signing_request) are stored
//! next to the change file, and servers repeat their answers. Once one server has signed, the servers complete the
//! change on their own ([`fairpost_node::reconfiguration::driver`]).

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ed25519_dalek::SigningKey;
use fairpost_api::v1::{BeginEpochRequest, ListRevokedRequest, NodeStatus};
use fairpost_node::keys::atomic_file;
use fairpost_node::reconfiguration::epoch_files::ClusterSignedConfig;
use fairpost_node::reconfiguration::next_config_signatures;
use fairpost_proto::config_change::{self, ApprovedChange};
use fairpost_proto::epoch;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::key_ceremony::{NewShares, NewSharesError, TranscriptError};
use fairpost_proto::threshold_signing;
use fairpost_proto::trust::{self, Trust};
use futures::future::join_all;
use tonic::{Code, Status};

use super::key_resharing::reshare;
use super::next_config_signing::{end, recover};
use super::server_connections::{
    CONNECT_TIMEOUT, RETRY_INTERVAL, ServerConnection, connect, prepare, statuses, timed,
};
use super::signers::Signers;
use super::{clock_check, recovery_check, remaining_replicas_check, signing_request};
use crate::cluster;
use crate::operator::{self, OperatorCredentials};

/// Why a reconfiguration failed, or has not completed yet.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The change is not approved, or is not a valid successor of the current view.
    #[error(transparent)]
    Change(#[from] config_change::Error),
    /// A server can't be called.
    #[error(transparent)]
    Operator(#[from] operator::Error),
    /// The resharing transcript is invalid.
    #[error("{path}: {source}; move the file away to restart the key resharing")]
    Log { path: PathBuf, source: Box<TranscriptError> },
    /// A file can't be read or written.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    /// The reconfiguration is blocked, or did not complete within the timeout.
    #[error("the reconfiguration is blocked: {0}; fix that and rerun this command")]
    Waiting(String),
    /// The servers have already signed the result of another change.
    #[error(
        "the current servers have already committed to another reconfiguration, change {found}: apply that one \
         first; it is saved as {path}"
    )]
    Other {
        /// The digest of the other change.
        found: Digest,
        path: PathBuf,
    },
    /// No view can get a quorum any more.
    #[error(
        "the current servers have signed different configurations ({0}), and none can get a quorum: only a disaster \
         recovery lets the cluster decide new mails again"
    )]
    Split(String),
    /// A cancellation could leave too few servers that vote on new mails.
    #[error(
        "too late: the new configuration is already signed by {0}, and too few other servers answer to go on without \
         it. Nothing was cancelled: finish the reconfiguration with `fairpostctl change apply`"
    )]
    TooLate(String),
    /// The stored signing request is invalid.
    #[error("{path} is damaged: make sure that all current servers answer, and move the file away")]
    Request { path: PathBuf },
    /// The epoch that the change leads to has already started.
    #[error(
        "the new cluster configuration (epoch {epoch}) has already started, through this reconfiguration or another: \
         see `fairpostctl status`"
    )]
    Begun { epoch: u32 },
    /// The record of the new shares in a signing request is invalid.
    #[error(transparent)]
    Shares(#[from] NewSharesError),
    /// The servers' signatures do not establish the next epoch.
    #[error(transparent)]
    Words(#[from] next_config_signatures::Error),
    /// The servers' signature shares cannot be combined into a token.
    #[error("can't combine the threshold signature on the new configuration: {0}")]
    Token(#[from] threshold_signing::Error),
    /// The next view is not a valid successor in the trust file.
    #[error(transparent)]
    Trust(#[from] trust::Error),
    /// The servers' confirmations do not establish the next epoch's start time.
    #[error(transparent)]
    Start(#[from] epoch::Error),
}

/// Settings for applying a change.
pub struct ApplyOptions<'a> {
    /// The cluster's trust file before the change.
    pub trust: &'a Trust,
    pub change: &'a ApprovedChange,
    /// The path of the resharing transcript.
    pub log: &'a Path,
    /// How long to wait for servers.
    pub timeout: Duration,
    /// Whether members may leave although too few others hold the history.
    pub force: bool,
    /// Whether a recovery goes on although a quorum of the old servers runs.
    pub ignores_old_servers: bool,
}

/// The cluster after a reconfiguration.
pub struct ReconfigurationResult {
    /// The new trust file's content.
    pub trust: Trust,
    /// The start time of the new epoch, from which its servers decide new mails.
    pub from: Timestamp,
}

/// Applies the change, reporting progress through `tell`.
///
/// # Errors
///
/// If the next epoch cannot start, or has not started yet. The old epoch keeps serving.
pub async fn apply(
    plan: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    key: &SigningKey,
    mut tell: impl FnMut(&str),
) -> Result<ReconfigurationResult, Error> {
    let change = plan.change.agreed(plan.trust)?;
    let (lost, epoch) = (change.loss().is_some(), change.epoch());
    if epoch <= plan.trust.view().epoch() {
        return Err(Error::Begun { epoch });
    }
    let before = if lost { &[][..] } else { plan.trust.view().members() };
    let (old, new) =
        (connect(before, epoch - 1, operator)?, connect(change.next().members(), epoch, operator)?);
    if let Some(applied) = Box::pin(applied_before(plan, &new)).await? {
        return Ok(applied);
    }
    let ClusterSignedConfig { trust, starts, from } = if lost {
        Box::pin(recovery_check::wait(plan, operator, &new, &mut tell)).await?;
        let shares = Box::pin(make_shares(plan, operator, key, &mut tell)).await?;
        tell("the new servers are signing the new configuration");
        Box::pin(recover(plan, &new, &shares, &mut tell)).await?
    } else {
        Box::pin(hand_over(plan, (&old, &new), operator, key, &mut tell)).await?
    };
    tell(&format!("epoch {} begins at {from}", trust.view().epoch()));
    Box::pin(begin(plan, &old, &new, &trust, &starts)).await?;
    Ok(ReconfigurationResult { trust, from })
}

/// Has the `old` servers sign the next view, once its shares exist.
async fn hand_over(
    plan: &ApplyOptions<'_>,
    (old, new): (&[ServerConnection], &[ServerConnection]),
    operator: &OperatorCredentials,
    key: &SigningKey,
    tell: &mut impl FnMut(&str),
) -> Result<ClusterSignedConfig, Error> {
    let ask = || Box::pin(Signers::ask(plan.trust, plan.change, old));
    let (objection, signers) = tokio::join!(Box::pin(clock_check::objection(plan.trust.view(), old)), ask());
    if let Some(objection) = objection {
        return Err(Error::Waiting(objection));
    }
    if let Some(other) = signers.rival(plan.trust, plan.change) {
        // This change may have overwritten the other one's file.
        let found = other.change().digest();
        let path = plan.log.with_file_name(format!("{:.16}.change", found.to_string()));
        atomic_file::write(&path, super::text(&other).as_bytes())
            .map_err(|source| Error::Io { path: path.clone(), source })?;
        return Err(Error::Other { found, path });
    }
    let (shown, view) = signing_request::shown(plan, &signers).unzip();
    signers.require_quorum(view, signers.unavailable().len())?;
    if shown.is_none() {
        Box::pin(remaining_replicas_check::wait(plan, operator, tell)).await?;
    }
    let earlier = if shown.is_some() { shown } else { signing_request::stored(plan)? };
    let mut pending = signers.all.iter().filter_map(|signer| signer.status.as_ref()?.pending_change.as_ref());
    let is_rerun =
        earlier.is_some() || pending.any(|it| it.change == plan.change.change().digest().as_bytes());
    if is_rerun && !signers.unavailable().is_empty() {
        tell(&format!(
            "warning: cannot tell whether {} signed another configuration in an earlier run; servers that are split \
             between two may need a disaster recovery",
            signers.unavailable().join(", ")
        ));
    }
    let shares = match &earlier {
        Some(earlier) => {
            prepare(plan, old, new).await;
            NewShares::parse(&earlier.new_shares)?
        }
        None => Box::pin(make_shares(plan, operator, key, &mut *tell)).await?,
    };
    // A cancellation, or another operator, may have come meanwhile.
    let signers = ask().await;
    let (shown, view) = signing_request::shown(plan, &signers).unzip();
    signers.require_quorum(view, 0)?;
    tell(if shown.is_some() {
        "the current servers have already started signing the new configuration"
    } else {
        "the current servers are signing the new configuration"
    });
    let request = match (shown, earlier) {
        (Some(shown), _) => shown,
        (None, Some(earlier)) => signing_request::renewed(plan, &earlier, key)?,
        (None, None) => signing_request::first(plan, &signers, &shares, key)?,
    };
    signing_request::store(plan, &request)?;
    Box::pin(end(plan, old, request, key)).await
}

/// The result, if the change's epoch runs already: the epoch before may have retired since.
async fn applied_before(
    plan: &ApplyOptions<'_>,
    new: &[ServerConnection],
) -> Result<Option<ReconfigurationResult>, Error> {
    let change = plan.change.change();
    let mut trust = cluster::newest_trust(plan.trust.clone(), CONNECT_TIMEOUT).await;
    // After a loss, the new servers may have other addresses.
    if change.loss().is_some() {
        let is_other = |trust: &Trust| trust.at(change.epoch()).is_some_and(|it| !change.leads_to(&it));
        let have_gone_on = is_other(&trust);
        let known = if have_gone_on { plan.trust.clone() } else { trust };
        trust = cluster::newest_trust_from(Some(change.next().members()), known, CONNECT_TIMEOUT).await.0;
        // Old servers that run a later epoch are a matter for the recovery's checks.
        if have_gone_on && is_other(&trust) {
            return Ok(None);
        }
    }
    if trust.view().epoch() < change.epoch() {
        return Ok(None);
    }
    if trust.view().epoch() > change.epoch() || !change.leads_to(&trust) {
        return Err(Error::Begun { epoch: change.epoch() });
    }
    // Those that have begun sign no more, and no old server tells the others.
    if change.loss().is_some() {
        Box::pin(begin(plan, &[], new, &trust, &plan.change.to_bytes())).await?;
    }
    let ready = statuses(new).await.into_iter().flatten().filter(|status| status.ready);
    let mut times: Vec<_> =
        ready.filter_map(|status| Timestamp::from_millis(status.epoch_from_millis?)).collect();
    times.sort_unstable();
    let from = times.get(times.len() / 2).filter(|_| times.len() >= trust.view().quorum().q());
    Ok(from.copied().map(|from| ReconfigurationResult { trust, from }))
}

/// Starts the next epoch's servers, and has them generate their key shares. This commits to nothing, so the change can
/// still be abandoned.
///
/// # Errors
///
/// As [`apply`].
pub async fn make_shares(
    plan: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    key: &SigningKey,
    mut tell: impl FnMut(&str),
) -> Result<NewShares, Error> {
    let change = plan.change.agreed(plan.trust)?;
    let before = if change.loss().is_some() { &[][..] } else { plan.trust.view().members() };
    let new = connect(change.next().members(), change.epoch(), operator)?;
    prepare(plan, &connect(before, change.epoch() - 1, operator)?, &new).await;
    tell("the new servers are generating their key shares");
    Box::pin(reshare(plan, key, &new, &mut tell)).await
}

/// Tells all servers of the next epoch, and waits until enough of its own have begun.
async fn begin(
    plan: &ApplyOptions<'_>,
    old: &[ServerConnection],
    new: &[ServerConnection],
    trust: &Trust,
    starts: &[u8],
) -> Result<(), Error> {
    let request = BeginEpochRequest { trust: trust.to_bytes(), starts: starts.to_vec() };
    let tell = |server: &ServerConnection| {
        let (mut client, request) = (server.epochs.clone(), request.clone());
        async move { client.begin_epoch(timed(request)).await }
    };
    let (begun, needed) = (Instant::now(), trust.view().quorum().q());
    loop {
        join_all(old.iter().chain(new).map(tell)).await;
        let said = statuses(new).await;
        // An operator whom the change removes is refused as soon as it has begun.
        let is_ready = |said: &Result<NodeStatus, Status>| match said {
            Ok(status) => status.ready,
            Err(status) => status.code() == Code::PermissionDenied,
        };
        let votes = join_all(new.iter().map(|server| has_revocations(server, trust.view().epoch()))).await;
        let ready = said.iter().zip(votes).filter(|(said, votes)| *votes && is_ready(said)).count();
        if ready >= needed {
            return Ok(());
        }
        if begun.elapsed() > plan.timeout {
            return Err(Error::Waiting(format!(
                "only {ready} servers of the new cluster configuration are ready, but {needed} are required"
            )));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Whether this server has inherited the revocations, or will not say. Until then it needs a quorum of the old members.
async fn has_revocations(server: &ServerConnection, epoch: u32) -> bool {
    let request = ListRevokedRequest { epoch, only_inherited: true, known: Vec::new() };
    match server.handover.clone().list_revoked(timed(request)).await {
        Ok(said) => said.get_ref().is_complete,
        Err(status) => matches!(status.code(), Code::Unimplemented | Code::PermissionDenied),
    }
}
