//! Builds a change from edits to the current configuration.

use std::path::PathBuf;
use std::time::Duration;

use fairpost_api::tls::ChannelOptions;
use fairpost_api::v1::GetNextCardRequest;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::config_change::{ApprovedChange, Change};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::server_identity_file;
use fairpost_proto::trust::Trust;
use futures::future::join_all;
use tonic::Request;

use super::Error;
use crate::bootstrap_proposal::{self, read_anchors, read_public_key};
use crate::node::read_card;
use crate::operator::OperatorCredentials;
use crate::status::explain;

/// The timeout for fetching a server's card.
const PATIENCE: Duration = Duration::from_secs(10);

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
    /// Removes the operator whose key has this id.
    RemoveOperator(String),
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
    /// How many operator approvals are required. `None` keeps the value, capped at the number of operators.
    pub agreeing: Option<u64>,
}

/// Builds an unapproved change that applies `edit` to the cluster's newest view. Each member that stays is asked for
/// the card of its next server.
///
/// # Errors
///
/// If one of them does not answer, a file is invalid, or the change is not a valid successor of the view.
pub async fn edit(
    trust: &Trust,
    operator: &OperatorCredentials,
    edit: &ConfigEdit,
    numbers: FaultAndApprovalThresholds,
    until: Timestamp,
) -> Result<ApprovedChange, Error> {
    let mut draft = trust.view().constitution().draft();
    // No change may lower the level, which can have been raised since the view was signed.
    draft.parameters.feature_level = crate::cluster::level(trust.view(), Duration::from_secs(3)).await;
    let card = |path: &PathBuf| read_card(path).map_err(bootstrap_proposal::Error::from);
    let place = |members: &[Member], name: &String| {
        let names = || members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ");
        let found = members.iter().position(|member| member.name == *name);
        found.ok_or_else(|| Error::NoMember { name: name.clone(), members: names() })
    };
    // Those of the next epoch, and for whom a card was given.
    let mut members: Vec<(Member, bool)> =
        draft.members.iter().map(|member| (member.clone(), false)).collect();
    match edit {
        ConfigEdit::Refresh => {}
        ConfigEdit::Replace(name, path) => {
            let place = place(&draft.members, name)?;
            if let Some(member) = members.get_mut(place) {
                *member = (card(path)?, true);
            }
        }
        ConfigEdit::Add(paths) => {
            for path in paths {
                members.push((card(path)?, true));
            }
        }
        ConfigEdit::Remove(names) => {
            for name in names {
                place(&draft.members, name)?;
            }
            members.retain(|(member, _)| !names.contains(&member.name));
        }
        ConfigEdit::AddOperator(path) => draft.operators.push(read_public_key(path)?),
        ConfigEdit::RemoveOperator(key) => {
            let before = draft.operators.len();
            draft.operators.retain(|operator| key_id(operator).to_string() != key.to_ascii_lowercase());
            if draft.operators.len() == before {
                return Err(Error::NoOperator { key: key.clone() });
            }
            draft.agreeing = draft.agreeing.min(draft.operators.len() as u64);
        }
        ConfigEdit::AddAuthority(path) => draft.anchors.extend(read_anchors(path)?),
        ConfigEdit::RemoveAuthority(path) => {
            let gone = read_anchors(path)?;
            let before = draft.anchors.len();
            draft.anchors.retain(|anchor| !gone.iter().any(|gone| gone.der() == anchor.der()));
            if draft.anchors.len() == before {
                return Err(Error::NoAuthority { path: path.clone() });
            }
        }
    }
    let asked = members.into_iter().map(|(member, is_new)| async move {
        if is_new { Ok(member) } else { next_card(operator, &member).await }
    });
    draft.members = join_all(asked).await.into_iter().collect::<Result<_, _>>()?;
    draft.faults = numbers.faults.unwrap_or_else(|| match edit {
        ConfigEdit::Add(_) | ConfigEdit::Remove(_) => Quorum::most_faults(draft.members.len()),
        _ => draft.faults,
    });
    draft.agreeing = numbers.agreeing.unwrap_or(draft.agreeing);
    Ok(ApprovedChange::new(Change::new(trust, draft, until)?))
}

/// The next server of a member that stays.
async fn next_card(operator: &OperatorCredentials, member: &Member) -> Result<Member, Error> {
    let silent = |problem: String| Error::NoCard { name: member.name.clone(), problem };
    let options = ChannelOptions { connect_timeout: PATIENCE, ..ChannelOptions::default() };
    let channel = operator.channel(member, options).map_err(|error| silent(error.to_string()))?;
    let mut request = Request::new(GetNextCardRequest {});
    request.set_timeout(PATIENCE);
    let card = EpochsClient::new(channel).get_next_card(request).await;
    let card = card.map_err(|status| silent(explain(&status)))?.into_inner().card;
    let next = server_identity_file::check(&card).map_err(|error| silent(error.to_string()))?;
    // It speaks for itself alone.
    if next.identity == member.identity {
        Ok(next)
    } else {
        Err(silent("the server returned the public key and address of a different server".into()))
    }
}
