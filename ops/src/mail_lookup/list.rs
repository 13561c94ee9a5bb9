//! Lists the exchanges in one server's ledger.

use fairpost_api::v1::{ExchangeSummary, ListExchangesRequest};
use fairpost_node::api::audit::UNLISTED_VERDICTS_KEY;
use fairpost_proto::ids::{Timestamp, Verdict};
use serde::Serialize;

use super::show::format_time;
use super::{VERSION, stage_name, verdict_name};
use crate::cluster::Cluster;
use crate::member_timeout::member_timeout;
use crate::status::explain;

const PAGE_SIZE: u32 = 500;

/// What to list.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// The node's name; `None` for the first that answers.
    pub node: Option<String>,
    /// Only exchanges with neither a token nor a quorum certificate.
    pub undecided: bool,
    /// Only those with this verdict.
    pub verdict: Option<Verdict>,
    /// Only exchanges logged at or after this time.
    pub since: Option<Timestamp>,
    /// Only exchanges logged before this time.
    pub until: Option<Timestamp>,
    /// Maximum number of results.
    pub limit: u32,
    /// The cursor from an earlier listing; empty to start at the beginning.
    pub cursor: Vec<u8>,
}

/// Serialised, the JSON form of `fairpostctl exchange list`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MailListPage {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// The node whose ledger was listed.
    pub node: String,
    /// The epoch of that ledger. Past epochs are not listed.
    pub epoch: u32,
    /// The exchanges, in the order of the evidence log.
    pub exchanges: Vec<MailListRow>,
    /// The cursor for the next page; null at the end.
    pub cursor: Option<String>,
    /// How many of the epoch's verdicts are outside the log, and so on no page; null after a cursor.
    pub unlisted: Option<u64>,
}

/// One row of the listing.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MailListRow {
    /// Its id.
    pub exchange: String,
    /// Index of its leaf.
    pub index: u64,
    pub round: u32,
    pub verdict: Option<&'static str>,
    /// The leaf's time.
    pub recorded: Option<String>,
    /// The exchange's stage on this node.
    pub stage: &'static str,
    /// When the signed statements were dropped.
    pub dropped: Option<String>,
}

/// Lists the exchanges that match the filter.
///
/// # Errors
///
/// A message, and whether a retry may help.
pub async fn list(cluster: &Cluster, filter: &ListFilter) -> Result<MailListPage, (String, bool)> {
    let view = cluster.view();
    let timeout = cluster.request_timeout;
    let find_member = |name: &str| match view.member_by_name(name) {
        Some((_, member)) => Ok(vec![member]),
        None => Err((format!("there is no member {name:?}"), false)),
    };
    let members = match &filter.node {
        Some(name) => find_member(name)?,
        None => view.members().iter().collect(),
    };
    let mut failures = Vec::new();
    for member in members {
        let mut client = match cluster.audit_client(member) {
            Ok(client) => client,
            Err(error) => {
                failures.push(format!("{} ({error})", member.name));
                continue;
            }
        };
        let (mut exchanges, mut unlisted) = (Vec::new(), None);
        let mut cursor = filter.cursor.clone();
        loop {
            let remaining = filter.limit.saturating_sub(exchanges.len() as u32);
            let request = ListExchangesRequest {
                cursor: cursor.clone(),
                limit: remaining.min(PAGE_SIZE),
                undecided: filter.undecided,
                verdict: filter.verdict.map_or(0, |verdict| verdict.code().into()),
                since_millis: filter.since.map_or(0, Timestamp::millis),
                until_millis: filter.until.map_or(0, Timestamp::millis),
            };
            let response = match member_timeout(member, timeout, client.list_exchanges(request)).await {
                Ok(Ok(response)) => {
                    let count = response.metadata().get(UNLISTED_VERDICTS_KEY);
                    unlisted = unlisted.or_else(|| count?.to_str().ok()?.parse().ok());
                    response.into_inner()
                }
                Ok(Err(status)) => match status.code() {
                    tonic::Code::PermissionDenied | tonic::Code::InvalidArgument => {
                        return Err((format!("{} refuses: {}", member.name, explain(&status)), false));
                    }
                    _ => {
                        failures.push(format!("{} ({})", member.name, explain(&status)));
                        break;
                    }
                },
                Err(_) => {
                    failures.push(format!("{} (no answer within {timeout:?})", member.name));
                    break;
                }
            };
            exchanges.extend(response.exchanges.iter().map(MailListRow::new));
            // The cursor is a position in the log, so an honest server's always advances.
            if !response.cursor.is_empty() && response.cursor <= cursor {
                return Err((
                    format!(
                        "the listing from {} makes no progress: its pagination cursor does not advance",
                        member.name
                    ),
                    true,
                ));
            }
            cursor = response.cursor;
            if cursor.is_empty() || exchanges.len() >= filter.limit as usize {
                return Ok(MailListPage {
                    version: VERSION,
                    cluster: view.cluster().to_string(),
                    node: member.name.clone(),
                    epoch: view.epoch(),
                    exchanges,
                    cursor: (!cursor.is_empty()).then(|| hex::encode(&cursor)),
                    unlisted,
                });
            }
        }
    }
    Err((format!("no server answers: {}", failures.join(", ")), true))
}

impl MailListRow {
    /// Converts a server's summary. `dropped` is when the mail's evidence was erased.
    fn new(summary: &ExchangeSummary) -> Self {
        Self {
            exchange: hex::encode(&summary.exchange),
            index: summary.index,
            round: summary.round,
            verdict: verdict_name(summary.verdict),
            recorded: format_time(summary.recorded_millis),
            stage: stage_name(summary.stage()),
            dropped: format_time(summary.dropped_millis),
        }
    }
}
