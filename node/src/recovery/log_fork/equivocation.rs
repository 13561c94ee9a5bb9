//! Proves equivocation by the leader that caused a fork, by comparing truncated entries with the other members' logs.
//!
//! # Specification
//!
//! If each honest member received a different entry, none sees two for one term and sequence number: all truncate, and
//! the next entries come from another leader. So after truncating, a member sends the removed headers to every other
//! member until it has answered once. The answer contains the headers that the other has, or had, at the same
//! positions. Both then have both signatures.
//!
//! # Guarantees
//!
//! - A leader that forked the log within one term is convicted by all connected members
//!   (`three_forked_followers_converge`). Entries of different terms prove nothing: Raft replaces
//!   uncommitted entries, and commits are not signed.
//! - Forged evidence convicts nobody: both signatures and the complete proof are verified
//!   (`only_conflicting_headers_prove_equivocation`).
//! - One call reads no entry twice, and none for a header with an invalid signature, because an entry may be megabytes
//!   and naming it takes a few bytes ([`LogHeaderLookup::compare`]).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::log_entry::EntryHeader;
use fairpost_witness::messages::signer::signed_by;
use futures::future::join_all;
use tracing::{debug, warn};

use super::Error;
use crate::consensus::LogStore;
use crate::members::{PeerRpcClient, wire_format};
use crate::signing::misbehavior;
use crate::store::Ledger;

/// Initial delay before retrying a member that did not answer. It doubles each time, up to `MAX_RETRY_DELAY`.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Looks up the headers of this node's entries, including those truncated from its log.
#[derive(Clone)]
pub(crate) struct LogHeaderLookup {
    pub view: Arc<View>,
    /// Maps a sequence to its index in the Raft log.
    pub ledger: Ledger,
    pub log: LogStore,
    pub blame: misbehavior::MisbehaviorReporter,
}

impl LogHeaderLookup {
    /// Compares another member's entry headers with those that are or were in the local log. Convicts a leader that has
    /// signed two different ones for the same term and sequence. Returns the conflicting local headers.
    pub(crate) fn compare(&self, headers: &[Signed<EntryHeader>]) -> Result<Vec<Signed<EntryHeader>>, Error> {
        let (mut conflicting_headers, mut header_cache) = (Vec::new(), HashMap::new());
        for header in headers {
            if signed_by(&self.view, header).is_err() {
                continue;
            }
            let sequence = header.payload().sequence;
            let local_header = match header_cache.entry(sequence) {
                Entry::Occupied(cached) => cached.into_mut(),
                Entry::Vacant(vacant) => vacant.insert(self.header_at(sequence)?),
            };
            if let Some(conflicting_header) = self.log.contradicting(header, local_header.as_ref()) {
                self.blame.entries([conflicting_header.clone(), header.clone()]);
                conflicting_headers.push(conflicting_header);
            }
        }
        Ok(conflicting_headers)
    }

    /// The header of the entry with this sequence, if that is in the log.
    fn header_at(&self, sequence: u64) -> Result<Option<Signed<EntryHeader>>, Error> {
        let Some(block) = self.ledger.block(sequence)? else { return Ok(None) };
        Ok(self.log.head(block.index)?)
    }

    /// Compares the headers that this node truncated with each other member's log.
    pub(crate) async fn compare_with_members(self, own_index: u16, peers: Arc<dyn PeerRpcClient>) {
        let truncated_headers = self.log.cut_off();
        if truncated_headers.is_empty() {
            return;
        }
        let members = (0_u16..).zip(self.view.members()).filter(|(member, _)| *member != own_index);
        join_all(members.map(|(member, _)| self.compare_with_member(member, &truncated_headers, &*peers)))
            .await;
    }

    /// Sends a member the truncated headers, until it answers, and checks the headers that it returns.
    async fn compare_with_member(
        &self,
        member: u16,
        truncated_headers: &[Signed<EntryHeader>],
        peers: &dyn PeerRpcClient,
    ) {
        for headers in truncated_headers.chunks(wire_format::MAX_HEADERS_PER_CALL) {
            let mut delay = MIN_RETRY_DELAY;
            let response = loop {
                match peers.compare(member, headers.to_vec()).await {
                    Ok(response) => break response,
                    Err(problem) => {
                        debug!(
                            member,
                            problem,
                            "failed to ask a member for its log entries, to check whether a \
                             leader caused the log to fork; retrying"
                        )
                    }
                }
                tokio::time::sleep(delay).await;
                delay = (delay * 2).min(MAX_RETRY_DELAY);
            };
            if let Err(error) = self.compare(&response) {
                warn!(%error, "failed to check a member's log entries for proof that a leader caused the log to fork");
            }
        }
    }
}
