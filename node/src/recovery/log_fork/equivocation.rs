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
//!   (`three_who_were_shown_three_things_find_together_again`). Entries of different terms prove nothing: Raft replaces
//!   uncommitted entries, and commits are not signed.
//! - Forged evidence convicts nobody: both signatures and the complete proof are verified
//!   (`heads_that_contradict_each_other_convict_and_others_do_not`).
//! - One call reads no entry twice, and none for a header with an invalid signature, because an entry may be megabytes
//!   and naming it takes a few bytes ([`LogHeaderLookup::compare`]).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::log_entry::EntryHeader;
use futures::future::join_all;
use tracing::{debug, warn};

use super::Error;
use crate::consensus::LogStore;
use crate::members::{PeerRpcClient, wire_format};
use crate::messages::signer::signed_by;
use crate::signing::misbehavior;
use crate::store::Ledger;

/// Initial delay before retrying a member that did not answer. It doubles each time, up to `LONGEST`.
const AGAIN: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(60);

/// Looks up the headers of this node's entries, including those truncated from its log.
#[derive(Clone)]
pub struct LogHeaderLookup {
    pub view: Arc<View>,
    /// Maps a sequence to its index in the Raft log.
    pub ledger: Ledger,
    pub log: LogStore,
    pub blame: misbehavior::MisbehaviorReporter,
}

impl LogHeaderLookup {
    /// Convicts any member that signed one of these headers and a different one, for the same term and sequence, that
    /// is or was in the local log. Returns those conflicting local headers.
    pub fn compare(&self, heads: &[Signed<EntryHeader>]) -> Result<Vec<Signed<EntryHeader>>, Error> {
        let (mut others, mut read) = (Vec::new(), HashMap::new());
        for head in heads {
            if signed_by(&self.view, head).is_err() {
                continue;
            }
            let sequence = head.payload().sequence;
            let held = match read.entry(sequence) {
                Entry::Occupied(held) => held.into_mut(),
                Entry::Vacant(place) => place.insert(self.held(sequence)?),
            };
            if let Some(other) = self.log.contradicting(head, held.as_ref()) {
                self.blame.entries([other.clone(), head.clone()]);
                others.push(other);
            }
        }
        Ok(others)
    }

    /// The head of the entry with this sequence, if that is in the log.
    fn held(&self, sequence: u64) -> Result<Option<Signed<EntryHeader>>, Error> {
        let Some(block) = self.ledger.block(sequence)? else { return Ok(None) };
        Ok(self.log.head(block.index)?)
    }

    /// Compares the headers that this node truncated with each other member's log.
    pub async fn show(self, own: u16, others: Arc<dyn PeerRpcClient>) {
        let cut = self.log.cut_off();
        if cut.is_empty() {
            return;
        }
        let members = (0_u16..).zip(self.view.members()).filter(|(member, _)| *member != own);
        join_all(members.map(|(member, _)| self.show_to(member, &cut, &*others))).await;
    }

    async fn show_to(&self, member: u16, cut: &[Signed<EntryHeader>], others: &dyn PeerRpcClient) {
        for heads in cut.chunks(wire_format::HEADS) {
            let mut pause = AGAIN;
            let answer = loop {
                match others.compare(member, heads.to_vec()).await {
                    Ok(answer) => break answer,
                    Err(problem) => {
                        debug!(
                            member,
                            problem,
                            "failed to ask a member for its log entries, to check whether a \
                             leader caused the log to fork; retrying"
                        )
                    }
                }
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(LONGEST);
            };
            if let Err(error) = self.compare(&answer) {
                warn!(%error, "failed to check a member's log entries for proof that a leader caused the log to fork");
            }
        }
    }
}
