//! Convicting the leader that made the log fork: what was cut off here is compared with what the others have.
//!
//! # Specification
//!
//! Where each honest member was shown something else, none of them sees two entries for one term and sequence: all go back, and
//! what comes next is another leader's. So a member that has left a branch shows the heads of what was cut off from its log to
//! each of the others, until it has answered once. That one answers with what it has, or had, in the same places. Now both have
//! both signatures.
//!
//! # Guarantees
//!
//! - Whoever made a fork, in one term, among members that can talk is convicted at all of them
//!   (`three_who_were_shown_three_things_find_together_again`). Two entries of two terms contradict nothing: Raft replaces what was not
//!   committed, and nobody signs that it was.
//! - Nobody is convicted by what others made up: both signatures are checked, and then all that a judge checks
//!   (`heads_that_contradict_each_other_convict_and_others_do_not`).
//! - For one call no entry is read twice, and none for what its signer has not signed: an entry may have megabytes, and whoever names it
//!   needs a few bytes ([`EntryHeaders::compare`]).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cose::Signed;
use fairpost_proto::entry::Head;
use fairpost_proto::view::View;
use futures::future::join_all;
use tracing::{debug, warn};

use super::Error;
use crate::consensus::LogStore;
use crate::members::{Members, wire};
use crate::messages::signer::signed_by;
use crate::store::Ledger;
use crate::witness::blame;

/// How long after a member gave no answer it is asked again; that doubles each time, up to the longest.
const AGAIN: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(60);

/// The heads of the entries that this node has, and of those that were cut off from its log.
#[derive(Clone)]
pub struct EntryHeaders {
    pub view: Arc<View>,
    /// Where in the log an entry stands.
    pub ledger: Ledger,
    pub log: LogStore,
    pub blame: blame::Handle,
}

impl EntryHeaders {
    /// Convicts whoever signed one of these heads and, for the same term and sequence, another that is or was here. Gives those
    /// from here.
    pub fn compare(&self, heads: &[Signed<Head>]) -> Result<Vec<Signed<Head>>, Error> {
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
    fn held(&self, sequence: u64) -> Result<Option<Signed<Head>>, Error> {
        let Some(block) = self.ledger.block(sequence)? else { return Ok(None) };
        Ok(self.log.head(block.index)?)
    }

    /// Compares what was cut off here with what each of the others has.
    pub async fn show(self, own: u16, others: Arc<dyn Members>) {
        let cut = self.log.cut_off();
        if cut.is_empty() {
            return;
        }
        let members = (0_u16..).zip(self.view.members()).filter(|(member, _)| *member != own);
        join_all(members.map(|(member, _)| self.show_to(member, &cut, &*others))).await;
    }

    async fn show_to(&self, member: u16, cut: &[Signed<Head>], others: &dyn Members) {
        for heads in cut.chunks(wire::HEADS) {
            let mut pause = AGAIN;
            let answer = loop {
                match others.compare(member, heads.to_vec()).await {
                    Ok(answer) => break answer,
                    Err(problem) => debug!(member, problem, "failed to compare the truncated entries with a member's log"),
                }
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(LONGEST);
            };
            if let Err(error) = self.compare(&answer) {
                warn!(%error, "failed to compare a member's entries with those truncated here");
            }
        }
    }
}
