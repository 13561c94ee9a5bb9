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
use fairpost_common::atomic_file;
use fairpost_node::reconfiguration::next_config_signatures;
use fairpost_proto::config_change::{self, ApprovedChange};
use fairpost_proto::epoch;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::key_ceremony::{NewShares, NewSharesError, TranscriptError};
use fairpost_proto::threshold_signing;
use fairpost_proto::trust::{self, Trust};
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use futures::future::join_all;
use tonic::{Code, Status};

use super::key_resharing::reshare;
use super::next_config_signing::{end_epoch, recover};
use super::server_connections::{
    CONNECT_TIMEOUT, RETRY_INTERVAL, ServerConnection, connect, prepare_epoch, request_with_timeout, statuses,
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
    Transcript { path: PathBuf, source: Box<TranscriptError> },
    /// A file can't be read or written.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    /// The reconfiguration is blocked, or did not complete within the timeout.
    #[error("the reconfiguration is blocked: {0}; fix that and rerun this command")]
    Blocked(String),
    /// The servers have already signed the result of another change.
    #[error(
        "the current servers have already committed to another reconfiguration, change {found}: apply that one \
         first; it is saved as {path}"
    )]
    RivalChange {
        /// The digest of the other change.
        found: Digest,
        path: PathBuf,
    },
    /// No view can get a quorum any more.
    #[error(
        "the current servers have signed different configurations ({0}), and none can get a quorum: only a disaster \
         recovery lets the cluster decide new mails again"
    )]
    SplitSignatures(String),
    /// A cancellation could leave too few servers that vote on new mails.
    #[error(
        "too late: the new configuration is already signed by {0}, and too few other servers answer to go on without \
         it. Nothing was cancelled: finish the reconfiguration with `fairpostctl change apply`"
    )]
    TooLateToCancel(String),
    /// The stored signing request is invalid.
    #[error("{path} is damaged: make sure that all current servers answer, and move the file away")]
    DamagedRequest { path: PathBuf },
    /// The epoch that the change leads to has already started.
    #[error(
        "the new cluster configuration (epoch {epoch}) has already started, through this reconfiguration or another: \
         see `fairpostctl status`"
    )]
    AlreadyStarted { epoch: u32 },
    /// The record of the new shares in a signing request is invalid.
    #[error(transparent)]
    Shares(#[from] NewSharesError),
    /// The servers' signatures do not establish the next epoch.
    #[error(transparent)]
    Signatures(#[from] next_config_signatures::Error),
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
    pub transcript_path: &'a Path,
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
    pub starts_at: Timestamp,
}

/// Applies the change, reporting progress through `report_progress`.
///
/// # Errors
///
/// If the next epoch cannot start, or has not started yet. The old epoch keeps serving.
pub async fn apply(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    key: &SigningKey,
    mut report_progress: impl FnMut(&str),
) -> Result<ReconfigurationResult, Error> {
    let change = options.change.agreed(options.trust)?;
    let is_recovery = change.loss().is_some();
    let epoch = change.epoch();
    if epoch <= options.trust.view().epoch() {
        return Err(Error::AlreadyStarted { epoch });
    }
    let old_members = if is_recovery { &[][..] } else { options.trust.view().members() };
    let old_servers = connect(old_members, epoch - 1, operator)?;
    let new_servers = connect(change.next().members(), epoch, operator)?;
    if let Some(applied) = Box::pin(result_if_applied(options, &new_servers)).await? {
        return Ok(applied);
    }
    let ClusterSignedConfig { trust, start_proof: start_evidence, starts_at } = if is_recovery {
        Box::pin(recovery_check::wait_until_safe(options, operator, &new_servers, &mut report_progress))
            .await?;
        let shares = Box::pin(make_shares(options, operator, key, &mut report_progress)).await?;
        report_progress("the new servers are signing the new configuration");
        Box::pin(recover(options, &new_servers, &shares, &mut report_progress)).await?
    } else {
        Box::pin(reshare_and_sign_view(
            options,
            (&old_servers, &new_servers),
            operator,
            key,
            &mut report_progress,
        ))
        .await?
    };
    report_progress(&format!("epoch {} begins at {starts_at}", trust.view().epoch()));
    Box::pin(begin_epoch(options, &old_servers, &new_servers, &trust, &start_evidence)).await?;
    Ok(ReconfigurationResult { trust, starts_at })
}

/// Has the old servers sign the next view, once its shares exist.
async fn reshare_and_sign_view(
    options: &ApplyOptions<'_>,
    (old_servers, new_servers): (&[ServerConnection], &[ServerConnection]),
    operator: &OperatorCredentials,
    key: &SigningKey,
    report_progress: &mut impl FnMut(&str),
) -> Result<ClusterSignedConfig, Error> {
    let query_signers = || Box::pin(Signers::query(options.trust, options.change, old_servers));
    let (objection, signers) =
        tokio::join!(Box::pin(clock_check::objection(options.trust.view(), old_servers)), query_signers());
    if let Some(objection) = objection {
        return Err(Error::Blocked(objection));
    }
    if let Some(rival_change) = signers.rival_change(options.trust, options.change) {
        // This change may have overwritten the other one's file.
        let rival_digest = rival_change.change().digest();
        let path = options.transcript_path.with_file_name(format!("{:.16}.change", rival_digest.to_string()));
        atomic_file::write(&path, super::text(&rival_change).as_bytes())
            .map_err(|source| Error::Io { path: path.clone(), source })?;
        return Err(Error::RivalChange { found: rival_digest, path });
    }
    let (signed_request, signed_view) = signing_request::most_signed_request(options, &signers).unzip();
    signers.require_quorum(signed_view, signers.unavailable_names().len())?;
    if signed_request.is_none() {
        Box::pin(remaining_replicas_check::wait_for_replicas(options, operator, report_progress)).await?;
    }
    let earlier_request =
        if signed_request.is_some() { signed_request } else { signing_request::load(options)? };
    let mut pending =
        signers.members.iter().filter_map(|signer| signer.status.as_ref()?.pending_change.as_ref());
    let is_rerun = earlier_request.is_some()
        || pending.any(|pending| pending.change == options.change.change().digest().as_bytes());
    if is_rerun && !signers.unavailable_names().is_empty() {
        report_progress(&format!(
            "warning: cannot tell whether {} signed another configuration in an earlier run; servers that are split \
             between two may need a disaster recovery",
            signers.unavailable_names().join(", ")
        ));
    }
    let shares = match &earlier_request {
        Some(earlier_request) => {
            prepare_epoch(options, old_servers, new_servers).await;
            NewShares::parse(&earlier_request.new_shares)?
        }
        None => Box::pin(make_shares(options, operator, key, &mut *report_progress)).await?,
    };
    // Ask again: the change may have been cancelled, or another operator may have started the signing.
    let signers = query_signers().await;
    let (signed_request, signed_view) = signing_request::most_signed_request(options, &signers).unzip();
    signers.require_quorum(signed_view, 0)?;
    report_progress(if signed_request.is_some() {
        "the current servers have already started signing the new configuration"
    } else {
        "the current servers are signing the new configuration"
    });
    let request = match (signed_request, earlier_request) {
        (Some(signed_request), _) => signed_request,
        (None, Some(earlier_request)) => signing_request::with_fresh_start(options, &earlier_request, key)?,
        (None, None) => signing_request::first_request(options, &signers, &shares, key)?,
    };
    signing_request::store(options, &request)?;
    Box::pin(end_epoch(options, old_servers, request)).await
}

/// The result, if the change's epoch is running already. The old servers can't be asked to sign then, because their
/// epoch may have retired.
async fn result_if_applied(
    options: &ApplyOptions<'_>,
    new_servers: &[ServerConnection],
) -> Result<Option<ReconfigurationResult>, Error> {
    let change = options.change.change();
    let mut trust = cluster::newest_trust(options.trust.clone(), CONNECT_TIMEOUT).await;
    // After a loss, the new servers may have other addresses.
    if change.loss().is_some() {
        let has_other_view =
            |trust: &Trust| trust.at(change.epoch()).is_some_and(|next_trust| !change.leads_to(&next_trust));
        let has_other_successor = has_other_view(&trust);
        let known_trust = if has_other_successor { options.trust.clone() } else { trust };
        trust =
            cluster::newest_trust_from(Some(change.next().members()), known_trust, CONNECT_TIMEOUT).await.0;
        // Old servers that run a later epoch are a matter for the recovery's checks.
        if has_other_successor && has_other_view(&trust) {
            return Ok(None);
        }
    }
    if trust.view().epoch() < change.epoch() {
        return Ok(None);
    }
    if trust.view().epoch() > change.epoch() || !change.leads_to(&trust) {
        return Err(Error::AlreadyStarted { epoch: change.epoch() });
    }
    // Finish an interrupted recovery: servers that have begun no longer sign the view, and no old server notifies the
    // rest.
    if change.loss().is_some() {
        Box::pin(begin_epoch(options, &[], new_servers, &trust, &options.change.to_bytes())).await?;
    }
    let ready = statuses(new_servers).await.into_iter().flatten().filter(|status| status.ready);
    let mut start_times: Vec<_> =
        ready.filter_map(|status| Timestamp::from_millis(status.epoch_from_millis?)).collect();
    start_times.sort_unstable();
    let starts_at =
        start_times.get(start_times.len() / 2).filter(|_| start_times.len() >= trust.view().quorum().q());
    Ok(starts_at.copied().map(|starts_at| ReconfigurationResult { trust, starts_at }))
}

/// Starts the next epoch's servers, and has them generate their key shares. This commits to nothing, so the change can
/// still be abandoned.
///
/// # Errors
///
/// As [`apply`].
pub async fn make_shares(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    key: &SigningKey,
    mut report_progress: impl FnMut(&str),
) -> Result<NewShares, Error> {
    let change = options.change.agreed(options.trust)?;
    let old_members = if change.loss().is_some() { &[][..] } else { options.trust.view().members() };
    let new_servers = connect(change.next().members(), change.epoch(), operator)?;
    prepare_epoch(options, &connect(old_members, change.epoch() - 1, operator)?, &new_servers).await;
    report_progress("the new servers are generating their key shares");
    Box::pin(reshare(options, key, &new_servers, &mut report_progress)).await
}

/// Announces the next epoch to the old and new servers, and waits until a quorum of the new ones is ready.
async fn begin_epoch(
    options: &ApplyOptions<'_>,
    old_servers: &[ServerConnection],
    new_servers: &[ServerConnection],
    trust: &Trust,
    start_evidence: &[u8],
) -> Result<(), Error> {
    let request = BeginEpochRequest { trust: trust.to_bytes(), starts: start_evidence.to_vec() };
    let notify = |server: &ServerConnection| {
        let (mut client, request) = (server.epochs_client.clone(), request.clone());
        async move { client.begin_epoch(request_with_timeout(request)).await }
    };
    let started_at = Instant::now();
    let quorum_size = trust.view().quorum().q();
    loop {
        join_all(old_servers.iter().chain(new_servers).map(notify)).await;
        let responses = statuses(new_servers).await;
        // An operator whom the change removes is refused as soon as it has begun.
        let is_ready = |response: &Result<NodeStatus, Status>| match response {
            Ok(status) => status.ready && !status.leader.is_empty(),
            Err(status) => status.code() == Code::PermissionDenied,
        };
        let have_inherited_revocations = join_all(
            new_servers.iter().map(|server| has_inherited_revocations(server, trust.view().epoch())),
        )
        .await;
        let ready = responses
            .iter()
            .zip(have_inherited_revocations)
            .filter(|(response, has_inherited)| *has_inherited && is_ready(response))
            .count();
        if ready >= quorum_size {
            return Ok(());
        }
        if started_at.elapsed() > options.timeout {
            return Err(Error::Blocked(format!(
                "only {ready} servers of the new cluster configuration are ready, but {quorum_size} are required"
            )));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Whether this server has inherited the revocations, or will not say. Until then it needs a quorum of the old members.
async fn has_inherited_revocations(server: &ServerConnection, epoch: u32) -> bool {
    let request = ListRevokedRequest { epoch, only_inherited: true, known: Vec::new() };
    match server.handover_client.clone().list_revoked(request_with_timeout(request)).await {
        Ok(response) => response.get_ref().is_complete,
        Err(status) => status.code() == Code::PermissionDenied,
    }
}
