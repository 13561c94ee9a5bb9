//! Accusations of Byzantine behaviour (blame), and the servers' refusals to sign.
//!
//! # Specification
//!
//! Every member of the newest view in the trust file is queried, as for [`crate::status`]. Each answer is shown as that
//! member's claim, since a Byzantine server can accuse anyone. Only a proof of misconduct is verifiable, and it is
//! returned only if it convicts the member under the given trust file ([`proof_against`]; test
//! `only_a_proof_that_convicts_the_member_is_given_out`).

mod render;

use std::collections::BTreeSet;

use fairpost_api::v1::{
    Blames, ClearBlameRequest, GetBlamesRequest, GetRefusalsRequest, Refusal as RefusalMessage,
};
use fairpost_common::text::printable;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp};
use fairpost_proto::misconduct::{self, Culprit, Misconduct};
use fairpost_proto::trust::Trust;
use serde::Serialize;

use crate::cluster::{Cluster, MemberResponse, OperatorKeyRejected};

pub(crate) use render::unreachable_lines;
pub use render::{cleared, refusals_table, table};

/// Version of the JSON schemas.
const VERSION: u32 = 1;
/// Maximum number of accusations, and of clearings, accepted from one node. It is more than an honest node has in a
/// cluster of 64 members.
const MAX_RECORDS_PER_NODE: usize = 1024;

/// Serialised, the JSON form of `fairpostctl blame list`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// Each node's accusations.
    pub blames: Vec<MisbehaviorRecord>,
    /// The last time that an operator cleared each member on each node.
    pub cleared: Vec<AccusationClearedRecord>,
    /// Nodes that did not answer.
    pub unreached: Vec<UnreachableServer>,
}

/// One server's accusation of one kind against a member.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MisbehaviorRecord {
    /// The accusing node.
    pub node: String,
    /// The accused member's name, or its identity key's id if it is no longer a member.
    pub member: String,
    pub kind: &'static str,
    /// When the first occurrence was detected.
    pub first: String,
    /// When the last occurrence was detected.
    pub last: String,
    /// The number of occurrences.
    pub count: u64,
    /// The subject of the first occurrence.
    pub subject: String,
    /// Whether there is a proof that anybody can verify.
    pub proof: bool,
}

/// A record that an operator cleared a member on one server.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct AccusationClearedRecord {
    pub node: String,
    pub member: String,
    pub time: String,
    /// The operator's key.
    pub by: String,
}

/// A node that did not answer.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct UnreachableServer {
    pub node: String,
    pub error: String,
}

/// Serialised, the JSON form of `fairpostctl refusals`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SigningRefusalReport {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// The refusals of all nodes, newest first.
    pub refusals: Vec<SigningRefusal>,
    /// Nodes that did not answer.
    pub unreached: Vec<UnreachableServer>,
}

/// A node's refusal to sign.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SigningRefusal {
    pub node: String,
    /// What was asked for: vote, statement, acknowledgement or share.
    pub asked: String,
    pub exchange: String,
    pub round: u32,
    /// A short name for the rule that caused the refusal.
    pub reason: String,
    /// The reason as a sentence.
    pub message: String,
    /// When it was refused first.
    pub first: String,
    /// When it was refused last.
    pub last: String,
    /// How many times it was refused.
    pub count: u64,
}

/// Fetches every member's accusations. With `member`, fetches only those against it, including the evidence.
///
/// # Errors
///
/// If the members reject the operator's key, as for all calls in this module.
pub async fn ask(
    cluster: &Cluster,
    member: Option<&str>,
) -> Result<Vec<MemberResponse<Blames>>, OperatorKeyRejected> {
    let member = member.unwrap_or_default();
    cluster
        .call_all(async |mut client| {
            client
                .get_blames(GetBlamesRequest { member: member.to_owned() })
                .await
                .map(|response| trim_response(response.into_inner()))
        })
        .await
}

/// Trims a response to one record per member and kind, and one clearing per member, which is all that an honest node
/// has. A Byzantine node could send any number, and verifying a proof is expensive.
fn trim_response(mut response: Blames) -> Blames {
    let mut seen_keys = BTreeSet::new();
    response.blames.retain(|blame| {
        let accused =
            if blame.member.is_empty() { blame.identity.clone() } else { blame.member.clone().into_bytes() };
        seen_keys.insert((accused, i32::from(blame.kind())))
    });
    response.blames.truncate(MAX_RECORDS_PER_NODE);
    let mut seen_keys = BTreeSet::new();
    response.cleared.retain(|cleared| seen_keys.insert((cleared.member.clone(), cleared.identity.clone())));
    response.cleared.truncate(MAX_RECORDS_PER_NODE);
    response
}

/// Clears the blame against `member` on every node. Returns how many kinds each node removed.
pub async fn clear(cluster: &Cluster, member: &str) -> Result<Vec<MemberResponse<u64>>, OperatorKeyRejected> {
    cluster
        .call_all(async |mut client| {
            let request = ClearBlameRequest { member: member.to_owned() };
            client.clear_blame(request).await.map(|response| response.into_inner().records)
        })
        .await
}

/// Fetches every member's recent refusals to sign.
pub async fn refusals(
    cluster: &Cluster,
) -> Result<Vec<MemberResponse<Vec<RefusalMessage>>>, OperatorKeyRejected> {
    cluster
        .call_all(async |mut client| {
            client.get_refusals(GetRefusalsRequest {}).await.map(|response| response.into_inner().refusals)
        })
        .await
}

impl Report {
    /// Builds the report from the members' responses.
    pub fn new(view: &View, responses: &[MemberResponse<Blames>]) -> Self {
        let mut blames = Vec::new();
        let mut clearings = Vec::new();
        for (node, response) in successful_responses(responses) {
            blames.extend(response.blames.iter().map(|blame| MisbehaviorRecord {
                node: node.to_owned(),
                member: display_name(&blame.member, &blame.identity),
                kind: render::kind_name(blame.kind()),
                first: format_time(blame.first_millis),
                last: format_time(blame.last_millis),
                count: blame.count,
                subject: printable(&blame.subject),
                proof: blame.transferable,
            }));
            clearings.extend(response.cleared.iter().map(|cleared| AccusationClearedRecord {
                node: node.to_owned(),
                member: display_name(&cleared.member, &cleared.identity),
                time: format_time(cleared.time_millis),
                by: hex::encode(&cleared.by),
            }));
        }
        let version = VERSION;
        let cluster = view.cluster().to_string();
        Self { version, cluster, blames, cleared: clearings, unreached: unreachable_servers(responses) }
    }
}

impl SigningRefusalReport {
    /// Builds the report from the members' responses. `asked` is the kind of signature that was refused.
    pub fn new(view: &View, responses: &[MemberResponse<Vec<RefusalMessage>>]) -> Self {
        let mut timed_refusals: Vec<(u64, SigningRefusal)> = Vec::new();
        for (node, response) in successful_responses(responses) {
            timed_refusals.extend(response.iter().map(|record| {
                let refusal = SigningRefusal {
                    node: node.to_owned(),
                    asked: printable(&record.asked),
                    exchange: ExchangeId::from_slice(&record.exchange)
                        .map_or_else(|| hex::encode(&record.exchange), |id| id.to_string()),
                    round: record.round,
                    reason: printable(&record.reason),
                    message: printable(&record.message),
                    first: format_time(record.first_millis),
                    last: format_time(record.last_millis),
                    count: record.count,
                };
                (record.last_millis, refusal)
            }));
        }
        timed_refusals.sort_by_key(|(last, _)| std::cmp::Reverse(*last));
        let refusals = timed_refusals.into_iter().map(|(_, refusal)| refusal).collect();
        let version = VERSION;
        let cluster = view.cluster().to_string();
        Self { version, cluster, refusals, unreached: unreachable_servers(responses) }
    }
}

/// The first proof in these responses that convicts `member`, with the misconduct that it proves.
pub fn proof_against(
    trust: &Trust,
    member: &str,
    responses: &[MemberResponse<Blames>],
) -> Option<(Vec<u8>, misconduct::VerifiedMisconduct)> {
    let identity = trust.view().member_by_name(member).map(|(_, member)| member.key_id())?;
    let blames = successful_responses(responses).flat_map(|(_, response)| &response.blames);
    let mut seen_evidence = BTreeSet::new();
    let blames = blames.filter(|blame| blame.transferable && blame.member == member);
    blames.filter(|blame| seen_evidence.insert(blame.evidence.as_slice())).find_map(|blame| {
        let proof = Misconduct::parse_for(&blame.evidence, trust.cluster()).ok()?;
        let conviction = misconduct::verify(&proof, trust).ok()?;
        let convicted =
            matches!(&conviction.culprit, Culprit::Member { identity: found, .. } if *found == identity);
        convicted.then(|| (blame.evidence.clone(), conviction))
    })
}

/// Fetches the proofs of misconduct that nodes store against the members accused in `responses`, each with the name of
/// its node. The proofs are not verified yet.
pub async fn kept_proofs(
    cluster: &Cluster,
    responses: &[MemberResponse<Blames>],
) -> Result<Vec<(String, Misconduct)>, OperatorKeyRejected> {
    let view = cluster.view();
    let blames = successful_responses(responses).flat_map(|(_, response)| &response.blames);
    let blamed: BTreeSet<&str> =
        blames.filter(|blame| blame.transferable).map(|blame| blame.member.as_str()).collect();
    let mut proofs = Vec::new();
    let mut seen_evidence = BTreeSet::new();
    for member in blamed.into_iter().filter(|name| view.member_by_name(name).is_some()) {
        let responses = ask(cluster, Some(member)).await?;
        for (node, response) in successful_responses(&responses) {
            let stored_proofs =
                response.blames.iter().filter(|blame| blame.transferable && blame.member == member);
            let stored_proofs =
                stored_proofs.filter(|blame| seen_evidence.insert(Digest::of(&blame.evidence)));
            let stored_proofs =
                stored_proofs.filter_map(|blame| Misconduct::parse_for(&blame.evidence, view.cluster()).ok());
            proofs.extend(stored_proofs.map(|proof| (node.to_owned(), proof)));
        }
    }
    Ok(proofs)
}

pub(crate) fn successful_responses<T>(responses: &[MemberResponse<T>]) -> impl Iterator<Item = (&str, &T)> {
    responses
        .iter()
        .filter_map(|(node, response)| response.as_ref().ok().map(|response| (node.as_str(), response)))
}

pub(crate) fn unreachable_servers<T>(responses: &[MemberResponse<T>]) -> Vec<UnreachableServer> {
    let failures = responses.iter().filter_map(|(node, response)| Some((node, response.as_ref().err()?)));
    failures.map(|(node, error)| UnreachableServer { node: node.clone(), error: error.clone() }).collect()
}

/// A member's name or, for a former member, its identity key's ID.
fn display_name(name: &str, identity: &[u8]) -> String {
    if !name.is_empty() {
        return printable(name);
    }
    KeyId::from_slice(identity).map_or_else(|| hex::encode(identity), |key| key.to_string())
}

fn format_time(millis: u64) -> String {
    Timestamp::from_millis(millis).map_or_else(|| "?".into(), |time| time.to_string())
}

#[cfg(test)]
mod tests;
