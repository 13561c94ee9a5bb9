//! Compares one exchange across all servers.

use std::collections::BTreeSet;

use fairpost_api::v1::{ExchangeDetails, ExchangeRound, ExchangeStage, GetExchangeRequest};
use fairpost_common::text::printable;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::ids::{ExchangeId, Timestamp};
use serde::Serialize;

use super::{VERSION, stage_name, verdict_name};
use crate::cluster::{Cluster, MemberResponse, OperatorKeyRejected};
use crate::misbehavior::{UnreachableServer, successful_responses, unreachable_servers};

/// Serialised, the JSON form of `fairpostctl exchange show`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MailStatusReport {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// The exchange's id.
    pub exchange: String,
    /// The verdict of all nodes that have one; null if there is none, or they disagree.
    pub verdict: Option<&'static str>,
    /// The epoch that recorded the exchange; null if no node reports one.
    pub epoch: Option<u32>,
    /// Past epochs that none of the responding nodes could search.
    pub missing_epochs: Vec<u32>,
    /// Whether some node has the token.
    pub decided: bool,
    /// Why there is no token; null if there is one, or no node knows the exchange.
    pub why_undecided: Option<String>,
    /// Each node's response.
    pub nodes: Vec<MailStatusOnServer>,
    /// Descriptions of how the nodes differ.
    pub differences: Vec<String>,
    /// Nodes that did not answer.
    pub unreached: Vec<UnreachableServer>,
}

/// One node's record of the exchange.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MailStatusOnServer {
    pub node: String,
    /// The exchange's stage on this node: "unknown", "seen", "recorded", "certified" or "decided".
    pub stage: &'static str,
    pub rounds: Vec<VotingRoundReport>,
    /// "CMP1" or "CMP2"; null if the node does not have the signed statements.
    pub protocol: Option<String>,
    /// When the terms were made.
    pub created: Option<String>,
    /// The deadline.
    pub expires: Option<String>,
    /// The sender's address, if it was asked for.
    pub sender: Option<String>,
    pub recipient: Option<String>,
    /// Bytes of the signed statements.
    pub kept_bytes: u64,
    /// When the signed statements were dropped.
    pub dropped: Option<String>,
    /// When a receipt was first seen, if the node keeps that.
    pub first_seen: Option<String>,
    /// The highest round for which the node has signed a statement (a promise, in Paxos terms).
    pub promised_round: Option<u32>,
    /// The verdict of the token that it has.
    pub token: Option<&'static str>,
}

/// A round of an exchange, as one node has it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct VotingRoundReport {
    /// Its number, from 1.
    pub round: u32,
    pub verdict: Option<&'static str>,
    /// The leaf's index in the evidence log.
    pub index: u64,
    /// The leaf's hash.
    pub leaf: String,
    /// The entry's sequence.
    pub sequence: u64,
    /// The leaf's time.
    pub recorded: Option<String>,
    /// The entry's time.
    pub ordered: Option<String>,
    /// Members that voted for it.
    pub voters: Vec<String>,
    /// Members that voted on the entry, but not for this leaf.
    pub abstained: Vec<String>,
    /// Members whose votes are missing.
    pub missing: Vec<String>,
    /// In rounds after the first, the members that have acknowledged it.
    pub acknowledged: Vec<String>,
    /// Whether a quorum voted for it.
    pub certified: bool,
}

/// The overall result of a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupResult {
    /// All nodes answered, and they agree.
    Found,
    /// Some nodes did not answer, or they disagree.
    Partly,
    /// None of the responding nodes knows the exchange.
    NotFound,
    /// Like `NotFound`, but some epochs could not be searched.
    NotSearched,
    /// No node answered.
    Unreached,
}

impl LookupResult {
    pub const fn exit_code(self) -> u8 {
        match self {
            Self::Found => 0,
            Self::NotFound => 1,
            Self::Partly | Self::NotSearched => 2,
            Self::Unreached => 75,
        }
    }
}

/// Looks up the exchange on all members.
///
/// # Errors
///
/// If they reject the operator's key.
pub async fn show(
    cluster: &Cluster,
    exchange: &ExchangeId,
    with_addresses: bool,
) -> Result<MailStatusReport, OperatorKeyRejected> {
    let responses = query_members(cluster, exchange, with_addresses).await?;
    let newest_epoch = cluster.view().epoch();
    if newest_epoch == 0
        || successful_responses(&responses).any(|(_, details)| details.stage() > ExchangeStage::Unknown)
    {
        return Ok(MailStatusReport::new(cluster.view(), exchange, &responses));
    }
    let mut report = MailStatusReport::new(cluster.view(), exchange, &responses);
    // The servers of an epoch that no member holds may still run.
    for past_cluster in report.missing_epochs.clone().into_iter().rev().filter_map(|epoch| cluster.at(epoch))
    {
        let epoch = past_cluster.view().epoch();
        let responses = query_members(&past_cluster, exchange, with_addresses).await.unwrap_or_default();
        if successful_responses(&responses).any(|(_, details)| !details.rounds.is_empty()) {
            report.missing_epochs.retain(|missing| *missing != epoch);
            let past_report = MailStatusReport::new(past_cluster.view(), exchange, &responses);
            return Ok(MailStatusReport {
                epoch: past_report.epoch.or(Some(epoch)),
                missing_epochs: report.missing_epochs,
                ..past_report
            });
        }
    }
    Ok(report)
}

async fn query_members(
    cluster: &Cluster,
    exchange: &ExchangeId,
    with_addresses: bool,
) -> Result<Vec<MemberResponse<ExchangeDetails>>, OperatorKeyRejected> {
    let connect = |member: &Member| cluster.audit_client(member);
    cluster
        .call_all_with(connect, async |mut client| {
            let request =
                GetExchangeRequest { exchange: exchange.as_bytes().to_vec(), addresses: with_addresses };
            client.get_exchange(request).await.map(tonic::Response::into_inner)
        })
        .await
}

impl MailStatusReport {
    /// Builds the report from the members' responses.
    pub(crate) fn new(
        view: &View,
        exchange: &ExchangeId,
        responses: &[MemberResponse<ExchangeDetails>],
    ) -> Self {
        let answers: Vec<(&str, &ExchangeDetails)> = successful_responses(responses).collect();
        let epoch = answers.iter().filter_map(|(_, details)| details.epoch).max();
        let is_unsearched =
            |epoch: &u32| answers.iter().all(|(_, details)| details.missing_epochs.contains(epoch));
        // A node that does not hold the epoch yet does not contradict those that do.
        let covers_epoch = |details: &ExchangeDetails| {
            !details.rounds.is_empty() || epoch.is_none_or(|epoch| !details.missing_epochs.contains(&epoch))
        };
        let answers_covering_epoch: Vec<_> =
            answers.iter().copied().filter(|(_, details)| covers_epoch(details)).collect();
        let differences = differences(&answers_covering_epoch);
        let reported_missing = answers.first().into_iter().flat_map(|(_, details)| &details.missing_epochs);
        let last_rounds = answers.iter().filter_map(|(_, details)| last_round(details));
        let verdicts: BTreeSet<u32> = last_rounds.map(|round| round.verdict).collect();
        let agreed_verdict = if verdicts.len() == 1 { verdicts.first().copied() } else { None };
        let decided = answers.iter().any(|(_, details)| details.token_verdict > 0);
        Self {
            version: VERSION,
            cluster: view.cluster().to_string(),
            exchange: exchange.to_string(),
            verdict: agreed_verdict.and_then(verdict_name),
            epoch,
            missing_epochs: reported_missing.copied().filter(is_unsearched).collect(),
            decided,
            why_undecided: if decided { None } else { undecided_reason(view, &answers) },
            nodes: answers.iter().map(|(node, details)| MailStatusOnServer::new(node, details)).collect(),
            differences,
            unreached: unreachable_servers(responses),
        }
    }

    pub fn outcome(&self) -> LookupResult {
        if self.nodes.is_empty() {
            return LookupResult::Unreached;
        }
        if self.nodes.iter().all(|node| node.stage == "unknown") {
            return if self.missing_epochs.is_empty() {
                LookupResult::NotFound
            } else {
                LookupResult::NotSearched
            };
        }
        if self.differences.is_empty() && self.unreached.is_empty() {
            LookupResult::Found
        } else {
            LookupResult::Partly
        }
    }
}

fn last_round(details: &ExchangeDetails) -> Option<&ExchangeRound> {
    details.rounds.last()
}

/// How the nodes differ.
fn differences(answers: &[(&str, &ExchangeDetails)]) -> Vec<String> {
    let mut descriptions = Vec::new();
    let with_leaf = answers.iter().filter_map(|(node, details)| Some((*node, last_round(details)?)));
    let with_leaf: Vec<(&str, &ExchangeRound)> = with_leaf.collect();
    let Some((first, reference)) = with_leaf.first() else { return descriptions };
    for (node, round) in with_leaf.iter().skip(1) {
        if round.round != reference.round {
            descriptions.push(format!(
                "the servers are in different voting rounds: {first} has round {}, and {node} round {}",
                reference.round, round.round
            ));
        } else if round.leaf != reference.leaf
            || round.index != reference.index && are_both_in_a_log(round, reference)
        {
            descriptions.push(format!(
                "{first} has the verdict {} as log record {}, but {node} has {} as record {}",
                verdict_label(reference.verdict),
                reference.index,
                verdict_label(round.verdict),
                round.index
            ));
        }
    }
    let without_leaf = answers.iter().filter(|(_, details)| details.rounds.is_empty());
    let without_leaf: Vec<&str> = without_leaf.map(|(node, _)| *node).collect();
    if !without_leaf.is_empty() {
        let with_leaf: Vec<&str> = with_leaf.iter().map(|(node, _)| *node).collect();
        descriptions.push(format!(
            "{} have a verdict for this mail, but there is none on {}",
            with_leaf.join(", "),
            without_leaf.join(", ")
        ));
    }
    let tokens: BTreeSet<u32> =
        answers.iter().map(|(_, details)| details.token_verdict).filter(|verdict| *verdict > 0).collect();
    if tokens.len() > 1 {
        let tokens: Vec<&str> = tokens.into_iter().map(verdict_label).collect();
        descriptions.push(format!(
            "the cluster has signed conflicting outcomes: there are tokens for {}",
            tokens.join(" and ")
        ));
    }
    descriptions
}

/// Whether both are in a log: a verdict record is in no entry, and has no index.
const fn are_both_in_a_log(one: &ExchangeRound, other: &ExchangeRound) -> bool {
    one.sequence > 0 && other.sequence > 0
}

fn verdict_label(code: u32) -> &'static str {
    verdict_name(code).unwrap_or("an unknown verdict")
}

/// Why there is no token.
fn undecided_reason(view: &View, answers: &[(&str, &ExchangeDetails)]) -> Option<String> {
    let newest = answers.iter().filter_map(|(_, details)| last_round(details)).map(|round| round.round).max();
    let Some(newest) = newest else {
        let nodes_with_receipt: Vec<&str> = answers
            .iter()
            .filter(|(_, details)| details.stage() == ExchangeStage::Seen)
            .map(|(node, _)| *node)
            .collect();
        if nodes_with_receipt.is_empty() {
            return None;
        }
        return Some(format!(
            "{} saw the recipient's signed receipt, but no entry of the replicated log records it",
            nodes_with_receipt.join(", ")
        ));
    };
    let rounds: Vec<&ExchangeRound> = answers
        .iter()
        .filter_map(|(_, details)| last_round(details).filter(|round| round.round == newest))
        .collect();
    if rounds.iter().any(|round| round.certified) {
        let acknowledged: BTreeSet<&str> =
            rounds.iter().flat_map(|round| &round.acknowledged).map(String::as_str).collect();
        return Some(match newest {
            1 => "a quorum has voted for the verdict; its threshold signature (token) is created when the sender or \
                recipient requests it".to_owned(),
            _ => format!(
                "a quorum has voted for round {newest}, and {} of {} have acknowledged it; the threshold signature \
                 (token) is created when the sender or recipient requests it",
                acknowledged.len(),
                view.quorum().q()
            ),
        });
    }
    let union_of = |pick: fn(&ExchangeRound) -> &Vec<String>| -> BTreeSet<&str> {
        rounds.iter().flat_map(|round| pick(round)).map(String::as_str).collect()
    };
    let voters = union_of(|round| &round.voters);
    let abstained: Vec<&str> = union_of(|round| &round.abstained).into_iter().collect();
    let names = view.members().iter().map(|member| member.name.as_str());
    let missing: Vec<&str> =
        names.filter(|name| !voters.contains(name) && !abstained.contains(name)).collect();
    let voters: Vec<&str> = voters.into_iter().collect();
    let promises: Vec<String> = answers
        .iter()
        .filter(|(_, details)| details.promised_round > newest)
        .map(|(node, details)| {
            format!(
                "{node} has promised not to vote on this mail in rounds before {}",
                details.promised_round
            )
        })
        .collect();
    let list =
        |names: &[&str]| if names.is_empty() { "nobody".to_owned() } else { printable(&names.join(", ")) };
    let mut text = format!(
        "round {newest} has {} of {} votes: {} voted for it, {} for something else, the votes of {} are missing",
        voters.len(),
        view.quorum().q(),
        list(&voters),
        list(&abstained),
        list(&missing)
    );
    if !promises.is_empty() {
        text.push_str(&format!("; {}", promises.join(", ")));
    }
    Some(text)
}

impl MailStatusOnServer {
    /// Converts a server's response. `kept_bytes` is the size of the mail's stored evidence, `dropped` when that was
    /// erased, and `first_seen` when the server first saw a receipt.
    fn new(node: &str, details: &ExchangeDetails) -> Self {
        let text = |text: &str| (!text.is_empty()).then(|| printable(text));
        Self {
            node: node.to_owned(),
            stage: stage_name(details.stage()),
            rounds: details.rounds.iter().map(VotingRoundReport::new).collect(),
            protocol: text(&details.protocol),
            created: format_time(details.created_millis),
            expires: format_time(details.expires_millis),
            sender: text(&details.sender),
            recipient: text(&details.recipient),
            kept_bytes: details.kept_bytes,
            dropped: format_time(details.dropped_millis),
            first_seen: format_time(details.first_seen_millis),
            promised_round: Some(details.promised_round).filter(|round| *round > 0),
            token: verdict_name(details.token_verdict),
        }
    }
}

impl VotingRoundReport {
    /// Converts a server's record of a round. `recorded` is the leaf's time, and `ordered` that of its log entry.
    fn new(round: &ExchangeRound) -> Self {
        let names = |names: &[String]| names.iter().map(|name| printable(name)).collect();
        Self {
            round: round.round,
            verdict: verdict_name(round.verdict),
            index: round.index,
            leaf: hex::encode(&round.leaf),
            sequence: round.sequence,
            recorded: format_time(round.recorded_millis),
            ordered: format_time(round.ordered_millis),
            voters: names(&round.voters),
            abstained: names(&round.abstained),
            missing: names(&round.missing),
            acknowledged: names(&round.acknowledged),
            certified: round.certified,
        }
    }
}

/// Formats a timestamp from a node; `None` if it is 0 or out of range.
pub(super) fn format_time(millis: u64) -> Option<String> {
    let time = Timestamp::from_millis(millis).filter(|_| millis > 0);
    time.map(|time| time.to_string())
}

#[cfg(test)]
mod tests;
