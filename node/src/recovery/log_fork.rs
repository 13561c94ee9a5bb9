//! Fork recovery: truncates a branch of the log that the other members do not have.
//!
//! # Specification
//!
//! A Byzantine leader can cause a **fork**: it sends different entries for the same Raft position to different members,
//! and tells all that theirs is committed. No wrong result leaves the cluster, but progress stops: an isolated member
//! can follow no leader, and the others may need its vote.
//!
//! 1. **Detect.** Entries that do not follow the local log raise [`LogDivergenceNotifier`]. The witness compares the
//!    others' signatures, queries those that are ahead, and finds that more than `f` have a different log
//!    (`signing::engine::log_fork_detection`).
//! 2. **Plan** ([`plan`]). The server syncs the ledger, and then records the truncation point: its last checkpoint, the
//!    last entry whose log root a quorum has signed. It then restarts. If a snapshot replaces the ledger meanwhile,
//!    there is nothing to truncate; and it never truncates past a checkpoint that arrives meanwhile ([`planned`]).
//! 3. **Truncate** ([`truncate_fork`]), before Raft starts. Later ledger entries are undone, their blocks and evidence
//!    move to the witness store, and the Raft log is truncated there. This proceeds in steps from the end, because the
//!    branch may be larger than memory.
//! 4. **Catch up.** The leader replicates the missing entries as usual. The server signs by the same rules as before,
//!    and only logs longer than any that it has signed.
//! 5. **Resubmit** ([`resubmit`]) the branch's evidence for exchanges that have no verdict in the ledger, and the
//!    statements that opened rounds which the ledger lacks. A member that promised the following round gives no new
//!    statement for such a round, so there might otherwise never be enough again. If the evidence is now rejected, like
//!    a receipt past its deadline, the exchange is expired as soon as possible: without its leaf the log might long
//!    remain too short for this server to sign. Level changes and revocations are resubmitted too. Only the ledger
//!    counts as confirmation, since the leader may lie again.
//!
//! A leader that finds itself on a branch does the same, and another is elected.
//!
//! # Relies on
//!
//! - The log is not purged beyond the last checkpoint (`server::SignerRaftLogReader`).
//! - The cluster's guarantees rest on votes, certificates and the witness stores. Truncation breaks Raft's rule that
//!   acknowledged entries are kept. But anything lost was either never certified, or is certified, with its evidence,
//!   on other honest members. `raft_log_reset` handles the cases that truncation does not repair.
//!
//! # Guarantees
//!
//! - Each step is idempotent and synced before the next, so crashes are harmless
//!   (`a_node_goes_back_whenever_it_is_killed`).
//! - Memory is bounded, however long the branch is ([`truncate_fork`]; `what_a_node_leaves_at_a_time_is_bounded`).
//! - No certificate, receipt, arrival time, vote, promise or token is lost, and truncated entries still prove
//!   equivocation (`what_was_in_a_branch_that_was_left_is_still_there`, `what_was_cut_off_still_convicts`).
//! - Each exchange of the branch re-enters the log, as expired if its evidence is now rejected
//!   (`what_came_too_late_after_a_branch_expires`), whatever a leader claims
//!   (`what_a_leader_only_says_it_ordered_is_handed_in_again`).
//! - Revocations and level changes from the branch are applied again
//!   (`what_operators_ordered_in_a_branch_comes_again`).
//! - A round that was opened in the branch is reopened (`a_round_that_was_opened_in_a_branch_alone_is_opened_again`),
//!   even if the ledger is lost before the truncation (`what_opened_a_round_is_kept_by_who_promises_the_next`).

pub mod equivocation;
mod operator_commands;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command, Entry};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use metrics::{counter, describe_counter, describe_gauge, gauge};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{debug, info, warn};

use crate::consensus::LogStore;
use crate::host::clock;
use crate::ledger::{MailOutcomeLookup as _, voting_round};
use crate::signing::store::{ForkedLogEntry, Store};
use crate::store::Ledger;

pub use crate::signing::LogDivergenceNotifier;

/// Approximate number of bytes of a fork that are truncated in one step.
pub(super) const STEP: usize = 8 << 20;
/// Maximum number of a fork's exchanges that are resubmitted concurrently.
const TOGETHER: usize = 16;
/// How long one resubmission may take before it yields its slot.
const PLACE: Duration = Duration::from_secs(30);
/// Delay before retrying a failed round opening, and how long the ledger may take to apply a command that the leader
/// reports as committed.
const AGAIN: Duration = Duration::from_secs(1);

/// Why a node cannot truncate a fork.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Log(#[from] crate::consensus::LogError),
    #[error(transparent)]
    Ledger(#[from] crate::store::Error),
    #[error(transparent)]
    Witness(#[from] crate::signing::store::Error),
    #[error(
        "this server cannot roll its ledger back to entry {to}, where its log may have forked from the other \
         members' logs, because {missing} is missing: remove the directory `ledger` (and those whose names \
         begin with `ledger-`) from its data directory; it will fetch the ledger from the other members"
    )]
    Purged { to: u64, missing: &'static str },
}

/// One step of a truncation: a fork's last entries, and the node's position once they are removed.
pub(crate) struct DivergentLogTruncation {
    /// The ledger's last entry after this step.
    pub(crate) to: u64,
    /// The removed entries, newest first.
    pub(crate) left: Vec<ForkedLogEntry>,
    /// The position in Raft's log, as the ledger stores it.
    pub(crate) position: Bytes,
}

/// Prepares the next step of a truncation to the ledger's entry `to`: about `most` bytes, or a single entry.
pub(crate) fn step(
    to: u64,
    most: usize,
    view: &View,
    ledger: &Ledger,
    log: &LogStore,
) -> Result<DivergentLogTruncation, Error> {
    let purged = || Error::Purged { to, missing: "a Raft log entry of the forked branch" };
    let held = |sequence| {
        let (left, is_whole) = held(to, sequence, view, ledger, log)?;
        if is_whole { Ok(left) } else { Err(purged()) }
    };
    let (last, left) = newest(to, most, ledger, held)?;
    let (_, position) = end(last, ledger, log)?;
    Ok(DivergentLogTruncation { to: last, left, position })
}

/// Reads the last entries after `to`, newest first: about `most` bytes, or a single entry. Also returns the sequence of
/// the last entry that remains.
pub(crate) fn newest(
    to: u64,
    most: usize,
    ledger: &Ledger,
    held: impl Fn(u64) -> Result<ForkedLogEntry, Error>,
) -> Result<(u64, Vec<ForkedLogEntry>), Error> {
    let (mut left, mut bytes, mut last) = (Vec::new(), 0_usize, ledger.state().sequence);
    while last > to {
        let entry = held(last)?;
        bytes = bytes.saturating_add(entry.size());
        if bytes > most && !left.is_empty() {
            break;
        }
        left.push(entry);
        last -= 1;
    }
    Ok((last, left))
}

/// The Raft index of the ledger's entry `to` (`None` if `to` is 0), and the position at which the log then ends.
fn end(to: u64, ledger: &Ledger, log: &LogStore) -> Result<(Option<u64>, Bytes), Error> {
    let purged = |missing| Error::Purged { to, missing };
    let kept = match to {
        0 => None,
        to => Some(ledger.block(to)?.ok_or_else(|| purged("its block in the ledger"))?.index),
    };
    let position = log.position(kept)?.ok_or_else(|| purged("its position in the Raft log"))?;
    Ok((kept, position))
}

/// Reads one entry of the fork after entry `to`, and returns whether its data is complete. The commands that opened its
/// later rounds are only in the Raft log.
pub(crate) fn held(
    to: u64,
    sequence: u64,
    view: &View,
    ledger: &Ledger,
    log: &LogStore,
) -> Result<(ForkedLogEntry, bool), Error> {
    let purged = |missing| Error::Purged { to, missing };
    let block = ledger.block(sequence)?.ok_or_else(|| purged("a block of the forked branch"))?;
    let seen = log.first_seen(block.index)?.unwrap_or(block.time);
    let mut exchanges = Vec::new();
    for leaf in &block.leaves {
        let rounds = ledger.rounds(&leaf.exchange)?;
        exchanges.extend(rounds.into_iter().filter(|exchange| exchange.leaf == *leaf));
    }
    let entry = log.proposal(block.index)?.and_then(|bytes| Entry::parse(&bytes).ok());
    let is_whole = entry.is_some() || block.leaves.iter().all(|leaf| leaf.round == VotingRound::FIRST);
    let open = |entry: &Entry| {
        let later = block.leaves.iter().filter(|leaf| leaf.round > VotingRound::FIRST);
        later.filter_map(|leaf| voting_round::opening(view, leaf, entry)).collect()
    };
    let openings = entry.as_ref().map(open).unwrap_or_default();
    let commands = entry.map(|entry| operator_commands::of(view, entry)).unwrap_or_default();
    Ok((ForkedLogEntry { block, seen, exchanges, openings, commands }, is_whole))
}

/// Syncs the ledger, and durably schedules a truncation to its entry `to` for the next start.
pub async fn plan(to: u64, ledger: &Ledger, log: &LogStore) -> Result<(), Error> {
    ledger.probe().await?;
    Ok(log.plan(to).await?)
}

/// The ledger entry to which this node must truncate at this start, if any.
///
/// The plan is dropped if the ledger has since been removed or replaced by a snapshot, because it then has the other
/// members' data. It is also dropped if the log was purged for a snapshot that was never installed, because another
/// will follow. Finally, it is dropped if a later entry has become a checkpoint: the data needed to truncate may have
/// been purged, and a remaining fork will be detected again.
pub async fn planned(ledger: &Ledger, log: &LogStore, witness: &Store) -> Result<Option<u64>, Error> {
    let Some(to) = log.planned()? else { return Ok(None) };
    let stands = match ledger.position()? {
        Some(position) => ledger.taken().max(witness.checkpoint()) <= to && !log.is_purged_after(position)?,
        None => false,
    };
    if !stands {
        log.drop_plan().await?;
    }
    Ok(stands.then_some(to))
}

/// Truncates to the ledger's entry `to`, as planned, and returns the number of entries removed from the Raft log. If
/// the required data has been purged, nothing is changed. After a disk failure, the next start resumes the work.
pub async fn truncate_fork(
    to: u64,
    view: &View,
    ledger: &Ledger,
    log: &LogStore,
    witness: &Store,
) -> Result<usize, Error> {
    truncate_fork_in_steps(STEP, to, view, ledger, log, witness).await
}

/// Like `truncate_fork`, in steps of about `most` bytes.
pub(crate) async fn truncate_fork_in_steps(
    most: usize,
    to: u64,
    view: &View,
    ledger: &Ledger,
    log: &LogStore,
    witness: &Store,
) -> Result<usize, Error> {
    let (kept, _) = end(to, ledger, log)?;
    // Where the log begins behind the first entry of the branch, it does not go on from the one to which this node goes
    // back.
    if let Some(first) = ledger.block(to.saturating_add(1))?
        && log.first_seen(first.index)?.is_none()
    {
        return Err(Error::Purged { to, missing: "a Raft log entry of the forked branch" });
    }
    warn!(
        entries = ledger.state().sequence.saturating_sub(to),
        to,
        "this server's log has forked from the other members' logs: truncating it to the last checkpoint; \
         the client requests in the removed entries will be resubmitted"
    );
    loop {
        let DivergentLogTruncation { to: last, left, position } = step(to, most, view, ledger, log)?;
        witness.leave(&left).await?;
        ledger.undo(last, position).await?;
        if last == to {
            break;
        }
    }
    witness.count_left().await?;
    Ok(log.cut(kept).await?)
}

/// Resubmits the commands of a truncated fork to the cluster.
pub trait CommandResubmitter: Clone + Send + Sync + 'static {
    /// Retries a command until the leader reports it as committed, with no timeout. The error says why it never will
    /// be.
    fn bring_in(&self, demand: ClientCommand) -> BoxFuture<'static, Result<(), String>>;
    /// Waits until an exchange with this deadline can expire, whichever member is the leader.
    fn due(&self, deadline: Timestamp) -> BoxFuture<'static, ()>;
    /// Submits a command once, and returns the result that the leader reports. The error is a message for logging.
    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>>;
}

/// Resubmits the evidence from truncated forks, and inherited evidence, until each exchange has a verdict. If the
/// evidence is rejected, it submits the expiry instead. It also resubmits those forks' operator commands, and the
/// commands that opened later rounds in them until the ledger has these rounds.
pub async fn resubmit(
    view: Arc<View>,
    ledger: Ledger,
    witness: Store,
    orders: impl CommandResubmitter,
) -> Result<(), Error> {
    counter!("fairpost_branches_left_total").absolute(witness.times_left()?);
    tokio::try_join!(
        operator_commands::resubmit(&view, &ledger, &witness, &orders),
        demands(&ledger, &witness, &orders),
        openings(&ledger, &witness, &orders),
    )?;
    Ok(())
}

/// An exchange that needs a verdict. The least one's turn is next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    /// From when on it is due: what can expire first comes first, as the others may have to wait for months.
    from: Timestamp,
    exchange: ExchangeId,
    /// Its deadline, if its evidence is refused.
    expires: Option<Timestamp>,
}

async fn demands(ledger: &Ledger, witness: &Store, orders: &impl CommandResubmitter) -> Result<(), Error> {
    let mut due = BTreeSet::new();
    for exchange in witness.all_left()? {
        if ledger.standing(&exchange)?.is_none() {
            due.insert(Turn { from: Timestamp::EPOCH, exchange, expires: None });
        }
    }
    let mut left = due.len();
    let waiting = gauge!("fairpost_branch_exchanges");
    waiting.set(left as f64);
    let mut handed = FuturesUnordered::new();
    loop {
        while handed.len() < TOGETHER
            && let Some(turn) = due.pop_first()
        {
            handed.push(take(turn, ledger.clone(), witness.clone(), orders.clone()));
        }
        let done = tokio::select! {
            Some(done) = handed.next() => done,
            inherited = witness.newly_inherited(), if ledger.tenure().has_closings() => {
                for exchange in inherited {
                    left += usize::from(due.insert(Turn { from: Timestamp::EPOCH, exchange, expires: None }));
                }
                waiting.set(left as f64);
                continue;
            }
            else => return Ok(()),
        };
        let (turn, next) = done?;
        if turn.expires.is_none() && next.is_none_or(|next| next.expires.is_some()) {
            left -= 1;
            waiting.set(left as f64);
        }
        due.extend(next);
    }
}

/// Runs one turn. Returns it together with the exchange's next turn, if it needs another.
async fn take(
    turn: Turn,
    ledger: Ledger,
    witness: Store,
    orders: impl CommandResubmitter,
) -> Result<(Turn, Option<Turn>), Error> {
    let Turn { exchange, expires, .. } = turn;
    if let Some(deadline) = expires {
        orders.due(deadline).await;
    }
    if ledger.standing(&exchange)?.is_some() {
        return Ok((turn, None));
    }
    // Read only now: all of it may be more than memory holds. None if it was dropped meanwhile.
    let Some(demand) = witness.left(&exchange)?.into_iter().next() else { return Ok((turn, None)) };
    let next = match expires {
        None => bring_in(exchange, demand, &ledger, &orders).await?,
        Some(deadline) => expire(deadline, exchange, demand.nro, &ledger, &orders).await?,
    };
    Ok((turn, next))
}

/// Resubmits the first stored evidence for an exchange.
async fn bring_in(
    exchange: ExchangeId,
    demand: ClientCommand,
    ledger: &Ledger,
    orders: &impl CommandResubmitter,
) -> Result<Option<Turn>, Error> {
    let deadline = Signed::<Nro>::parse(&demand.nro).ok().map(|nro| nro.payload().terms.expires);
    match order(&exchange, demand, ledger, orders).await? {
        Handed::Decided => {
            info!(%exchange, "a client request lost in a log truncation was resubmitted, and is in the log again");
            Ok(None)
        }
        Handed::Missing => Ok(Some(Turn { from: clock::now(), exchange, expires: None })),
        Handed::Refused(problem) => {
            warn!(%exchange, ?deadline, "a client's request about a mail was lost in a log truncation, and \
                was rejected when resubmitted; this server will ask the cluster to record that mail as \
                expired after its deadline");
            // What is wrong with a certificate may name its person.
            debug!(%exchange, problem, "reason why the resubmitted client request was rejected");
            Ok(deadline.map(|deadline| Turn { from: deadline, exchange, expires: Some(deadline) }))
        }
    }
}

/// Has an exchange expire that can.
async fn expire(
    deadline: Timestamp,
    exchange: ExchangeId,
    nro: Vec<u8>,
    ledger: &Ledger,
    orders: &impl CommandResubmitter,
) -> Result<Option<Turn>, Error> {
    let demand = ClientCommand { verdict: Verdict::Expired, nro, evidence: None };
    match order(&exchange, demand, ledger, orders).await? {
        Handed::Decided => {
            info!(%exchange, "finished recovering a mail whose client request was lost in a log truncation: \
                the log now has an outcome for the mail")
        }
        Handed::Missing => {
            return Ok(Some(Turn { from: clock::now(), exchange, expires: Some(deadline) }));
        }
        Handed::Refused(problem) => {
            warn!(%exchange, "failed to record a mail as expired: its request was lost in a log truncation and could \
                not be resubmitted, so the mail remains undecided");
            debug!(%exchange, problem, "reason why the mail could not be recorded as expired");
        }
    }
    Ok(None)
}

enum Handed {
    /// The ledger has a verdict on its exchange.
    Decided,
    /// It will never be ordered, and why.
    Refused(String),
    /// The ledger still has no verdict, whatever the leader says.
    Missing,
}

/// Submits a command once. Returns even if the leader is Byzantine or silent, because others wait for this slot.
async fn order(
    exchange: &ExchangeId,
    demand: ClientCommand,
    ledger: &Ledger,
    orders: &impl CommandResubmitter,
) -> Result<Handed, Error> {
    if let Ok(Err(problem)) = timeout(PLACE, orders.bring_in(demand)).await {
        return Ok(Handed::Refused(problem));
    }
    let (mut changed, until) = (ledger.watch(), Instant::now() + AGAIN);
    while ledger.standing(exchange)?.is_none() {
        if !matches!(timeout_at(until, changed.changed()).await, Ok(Ok(()))) {
            debug!(%exchange, "a resubmitted request is not in the log yet; retrying");
            return Ok(Handed::Missing);
        }
    }
    Ok(Handed::Decided)
}

/// Each opening waits for the round before it. Who else has it, or opens that round by other statements, may be faster.
async fn openings(ledger: &Ledger, witness: &Store, orders: &impl CommandResubmitter) -> Result<(), Error> {
    let mut due = witness.left_openings()?;
    let mut changed = ledger.watch();
    while !due.is_empty() {
        changed.mark_unchanged();
        let (mut waiting, mut tried) = (Vec::new(), false);
        for (exchange, round) in due {
            let last = ledger.standing(&exchange)?.map(|last| last.round);
            if last.is_some_and(|last| last >= round) {
                continue;
            }
            if last.and_then(VotingRound::next) == Some(round) {
                // None if it was dropped meanwhile.
                let Some(opening) = witness.left_opening(&exchange, round)? else { continue };
                // Whether that is so the ledger says, the next time.
                match orders.order(Command::Round(opening)).await {
                    Ok(()) => {
                        debug!(%exchange, %round, "the leader reports that it has reopened a mail's voting \
                            round that was lost in a log truncation")
                    }
                    Err(problem) => {
                        debug!(%exchange, %round, problem, "failed to reopen a mail's voting round that was lost in \
                            a log truncation; retrying")
                    }
                }
                tried = true;
            }
            waiting.push((exchange, round));
        }
        due = waiting;
        if tried {
            // No event tells when it would be ordered, or that a leader has lied.
            tokio::time::sleep(AGAIN).await;
        } else if !due.is_empty() && changed.changed().await.is_err() {
            break;
        }
    }
    Ok(())
}

pub fn describe() {
    describe_counter!(
        "fairpost_branches_left_total",
        "Times that this server truncated its evidence log to recover from a fork."
    );
    describe_gauge!(
        "fairpost_branch_exchanges",
        "Exchanges from truncated forks that this server has yet to resubmit."
    );
    gauge!("fairpost_branch_exchanges").set(0.0);
}
