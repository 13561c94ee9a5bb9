//! Builds a change from edits to the current configuration.

use std::error::Error as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use ed25519_dalek::VerifyingKey;
use fairpost_api::tls::ChannelOptions;
use fairpost_api::v1::GetNextCardRequest;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_proto::bootstrap_proposal::ProposedClusterConfig;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::config_change::{ApprovedChange, Change};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::server_identity_file;
use fairpost_proto::trust::Trust;
use futures::future::join_all;
use tonic::{Code, Request, Status};

use super::Error;
use super::server_connections::{CONNECT_TIMEOUT, RETRY_INTERVAL};
use crate::bootstrap_proposal::{self, read_anchors, read_key_id, read_public_key};
use crate::node::read_card;
use crate::operator::OperatorCredentials;
use crate::status::explain;

const CARD_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// One edit to the cluster's configuration.
#[derive(Clone, Debug)]
pub enum ConfigEdit {
    /// Gives the same members new key shares.
    Refresh,
    /// Replaces the named member with the server that has this card.
    Replace(String, PathBuf),
    /// Adds the servers with these cards.
    Add(Vec<PathBuf>),
    /// Removes the named members.
    Remove(Vec<String>),
    /// Adds the operator with this public key (PEM).
    AddOperator(PathBuf),
    /// Removes the operator with this key ID, or public key file.
    RemoveOperator(String),
    /// Adds the auditor with this public key (PEM).
    AddAuditor(PathBuf),
    /// Removes the auditor with this key ID, or public key file.
    RemoveAuditor(String),
    /// Trusts the CA with this certificate to issue user certificates.
    AddAuthority(PathBuf),
    /// Stops trusting the CA with this certificate.
    RemoveAuthority(PathBuf),
}

/// Optional overrides of the thresholds in a change.
#[derive(Clone, Copy, Debug, Default)]
pub struct FaultAndApprovalThresholds {
    /// How many servers may be Byzantine. `None` keeps the value, or selects the maximum if members are added or
    /// removed.
    pub faults: Option<usize>,
    /// `None` keeps the value, capped at the number of operators.
    pub required_approvals: Option<u64>,
}

/// Builds an unapproved change that applies `edits` to the cluster's newest view. Each member that stays is asked for
/// the card of its next server.
///
/// # Errors
///
/// If one of them does not answer, a file is invalid, or the change is not a valid successor of the view.
pub async fn edit(
    trust: &Trust,
    operator: &OperatorCredentials,
    edits: &[ConfigEdit],
    thresholds: FaultAndApprovalThresholds,
    expires_at: Timestamp,
) -> Result<ApprovedChange, Error> {
    let mut draft = trust.view().constitution().draft();
    for edit in edits {
        edit.apply(&mut draft)?;
    }
    let old_members = trust.view().members();
    let next_members = draft.members.into_iter().map(|member| async move {
        if old_members.contains(&member) { next_card(operator, &member).await } else { Ok(member) }
    });
    draft.members = join_all(next_members).await.into_iter().collect::<Result<_, _>>()?;
    // No change may lower the level, which can have been raised since the view was signed. Asking after the
    // cards includes the members that were restarting.
    draft.parameters.feature_level =
        crate::cluster::level(trust.view(), CONNECT_TIMEOUT).await.max(FeatureLevel::OLDEST.get());
    if draft.members.len() != old_members.len() {
        draft.faults = Quorum::most_faults(draft.members.len());
    }
    draft.faults = thresholds.faults.unwrap_or(draft.faults);
    // The number of required approvals must not exceed that of the remaining operators.
    draft.agreeing =
        thresholds.required_approvals.unwrap_or(draft.agreeing.min(draft.operators.len() as u64));
    Ok(ApprovedChange::new(Change::new(trust, draft, expires_at)?))
}

impl ConfigEdit {
    fn apply(&self, draft: &mut ProposedClusterConfig) -> Result<(), Error> {
        let card = |path: &PathBuf| read_card(path).map_err(bootstrap_proposal::Error::from);
        match self {
            Self::Refresh => {}
            Self::Replace(name, path) => {
                let member = find(&mut draft.members, name)?;
                *member = card(path)?;
            }
            Self::Add(paths) => {
                for path in paths {
                    draft.members.push(card(path)?);
                }
            }
            Self::Remove(names) => {
                for name in names {
                    find(&mut draft.members, name)?;
                }
                draft.members.retain(|member| !names.contains(&member.name));
            }
            Self::AddOperator(path) => draft.operators.push(read_public_key(path)?),
            Self::RemoveOperator(key) => remove_key(&mut draft.operators, key, "operator")?,
            Self::AddAuditor(path) => draft.auditors.push(read_public_key(path)?),
            Self::RemoveAuditor(key) => remove_key(&mut draft.auditors, key, "auditor")?,
            Self::AddAuthority(path) => draft.anchors.extend(read_anchors(path)?),
            Self::RemoveAuthority(path) => {
                let removed = read_anchors(path)?;
                let previous_count = draft.anchors.len();
                draft.anchors.retain(|anchor| !removed.iter().any(|removed| removed.der() == anchor.der()));
                if draft.anchors.len() == previous_count {
                    return Err(Error::NoAuthority { path: path.clone() });
                }
            }
        }
        Ok(())
    }
}

fn find<'a>(members: &'a mut [Member], name: &str) -> Result<&'a mut Member, Error> {
    let names = members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ");
    let found = members.iter_mut().find(|member| member.name == name);
    found.ok_or_else(|| Error::NoMember { name: name.to_owned(), members: names })
}

fn remove_key(keys: &mut Vec<VerifyingKey>, id_or_path: &str, role: &'static str) -> Result<(), Error> {
    let id = read_key_id(id_or_path).ok();
    let previous_count = keys.len();
    keys.retain(|key| Some(key_id(key)) != id);
    if keys.len() < previous_count {
        return Ok(());
    }
    let known_ids = keys.iter().map(|key| key_id(key).to_string()).collect();
    Err(Error::NoKey { key: id_or_path.to_owned(), role, known: known_ids })
}

/// Fetches the card that a remaining member will have in the next epoch.
async fn next_card(operator: &OperatorCredentials, member: &Member) -> Result<Member, Error> {
    let card_error = |problem: String| Error::NoCard { name: member.name.clone(), problem };
    let options = ChannelOptions { connect_timeout: CARD_REQUEST_TIMEOUT, ..ChannelOptions::default() };
    let channel = operator.channel(member, options).map_err(|error| card_error(error.to_string()))?;
    let card = retry_while_unavailable(CARD_REQUEST_TIMEOUT, || {
        let mut client = EpochsClient::new(channel.clone());
        let mut request = Request::new(GetNextCardRequest {});
        request.set_timeout(CARD_REQUEST_TIMEOUT);
        async move { client.get_next_card(request).await }
    })
    .await;
    let card = card.map_err(|status| card_error(explain(&status)))?.into_inner().card;
    let next = server_identity_file::check(&card).map_err(|error| card_error(error.to_string()))?;
    // A member may only supply a card for its own identity key.
    if next.identity == member.identity {
        Ok(next)
    } else {
        Err(card_error("the server returned the public key and address of a different server".into()))
    }
}

/// Retries a call until `timeout` has passed. A compromised member can make the others restart to truncate or reset
/// their logs, and that must not prevent its replacement.
async fn retry_while_unavailable<T, F: Future<Output = Result<T, Status>>>(
    timeout: Duration,
    mut call: impl FnMut() -> F,
) -> Result<T, Status> {
    let deadline = Instant::now() + timeout;
    // A broken connection has one of several codes. A status with a source comes from the transport, not the server.
    let is_unavailable = |status: &Status| status.code() == Code::Unavailable || status.source().is_some();
    loop {
        match call().await {
            Err(status) if is_unavailable(&status) && Instant::now() < deadline => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::io;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// The result of a call that fails once, and then succeeds.
    async fn after_one_failure(failure: Status, timeout: Duration) -> Result<(), Code> {
        let mut failure = Some(failure);
        let result = retry_while_unavailable(timeout, || ready(failure.take().map_or(Ok(()), Err))).await;
        result.map_err(|status| status.code())
    }

    #[tokio::test]
    async fn an_unavailable_server_is_retried_until_the_timeout() {
        assert_eq!(after_one_failure(Status::unavailable(""), HOUR).await, Ok(()));
        assert_eq!(after_one_failure(Status::unavailable(""), Duration::ZERO).await, Err(Code::Unavailable));
    }

    #[tokio::test]
    async fn a_broken_connection_is_retried() {
        let reset = Status::from_error(io::Error::from(io::ErrorKind::ConnectionReset).into());
        assert_eq!(after_one_failure(reset, HOUR).await, Ok(()));
    }

    #[tokio::test]
    async fn a_refusal_is_not_retried() {
        assert_eq!(after_one_failure(Status::permission_denied(""), HOUR).await, Err(Code::PermissionDenied));
    }
}
