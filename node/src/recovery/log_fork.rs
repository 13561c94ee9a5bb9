//! Fork recovery: truncates a branch of the log that the other members do not have.
//!
//! # Specification
//!
//! A Byzantine leader can cause a **fork**: it sends different entries for the same Raft position to different members,
//! and tells all that theirs is committed. No wrong result leaves the cluster, but progress stops: an isolated member
//! can follow no leader, and the others may need its vote.
//!
//! 1. **Detect.** Entries that do not follow the local log raise `LogDivergenceNotifier`. The witness compares the
//!    others' signatures, queries those that are ahead, and finds that more than `f` have a different log
//!    (the witness's `log_fork_detection`).
//! 2. **Plan** ([`plan`]). The server syncs the ledger, and then records the truncation point: its last checkpoint, the
//!    last entry whose log root a quorum has signed. It then restarts, within limits (`restart_limit`).
//!    If a snapshot replaces the ledger meanwhile, there is nothing to truncate; and it never truncates past a
//!    checkpoint that arrives meanwhile ([`planned`]).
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
//!   on other honest members. `log_stall` reports the cases that truncation does not repair.
//!
//! # Guarantees
//!
//! - Each step is idempotent and synced before the next, so crashes are harmless
//!   (`a_truncation_completes_after_a_kill_at_any_step`).
//! - Memory is bounded, however long the branch is ([`truncate_fork`]; `each_truncation_step_is_bounded_in_size`).
//! - No certificate, receipt, arrival time, vote, promise or token is lost, and truncated entries still prove
//!   equivocation (`the_data_of_a_truncated_fork_is_kept`, `a_truncated_entry_still_proves_equivocation`).
//! - Each exchange of the branch re-enters the log, as expired if its evidence is now rejected
//!   (`a_mail_expires_if_its_receipt_is_resubmitted_too_late`), whatever a leader claims
//!   (`a_falsely_acknowledged_command_is_resubmitted`).
//! - Revocations and level changes from the branch are resubmitted if the Raft log still has their entries
//!   (`truncated_operator_commands_are_resubmitted`). That holds after the last checkpoint.
//! - A round that was opened in the branch is reopened (`a_truncated_round_is_opened_again`),
//!   even if the ledger is lost before the truncation (`a_promise_stores_the_previous_rounds_opening`).

pub(crate) mod equivocation;
mod operator_commands;
pub(crate) mod restart_limit;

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
use fairpost_witness::ledger::{MailOutcomeLookup as _, voting_round};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use metrics::{counter, describe_counter, describe_gauge, gauge};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{debug, info, warn};

use crate::consensus::LogStore;
use crate::host::clock;
use crate::signing::store::{ForkedLogEntry, Store};
use crate::store::Ledger;

/// Approximate number of bytes of a fork that are truncated in one step.
pub(super) const TRUNCATION_STEP_BYTES: usize = 8 << 20;
/// Maximum number of a fork's exchanges that are resubmitted concurrently.
const MAX_CONCURRENT_RESUBMISSIONS: usize = 16;
/// How long one resubmission may take before it yields its slot.
const RESUBMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay before retrying a failed round opening, and how long the ledger may take to apply a command that the leader
/// reports as committed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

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
    pub(crate) last_retained_sequence: u64,
    /// The removed entries, newest first.
    pub(crate) removed_entries: Vec<ForkedLogEntry>,
    /// The position in Raft's log, as the ledger stores it.
    pub(crate) position: Bytes,
}

/// Reads the entries that the next step of a truncation removes: about `max_bytes` bytes, or a single entry.
/// `truncate_to` is the sequence of the ledger's last entry after all steps.
pub(crate) fn next_truncation_step(
    truncate_to: u64,
    max_bytes: usize,
    view: &View,
    ledger: &Ledger,
    log: &LogStore,
) -> Result<DivergentLogTruncation, Error> {
    let purged_error = || Error::Purged { to: truncate_to, missing: "a Raft log entry of the forked branch" };
    let read_entry = |sequence| {
        let (entry, is_complete) = read_forked_entry(truncate_to, sequence, view, ledger, log)?;
        if is_complete { Ok(entry) } else { Err(purged_error()) }
    };
    let (last_retained_sequence, removed_entries) =
        read_last_entries(truncate_to, max_bytes, ledger, read_entry)?;
    let (_, raft_position) = raft_position_of(last_retained_sequence, ledger, log)?;
    Ok(DivergentLogTruncation { last_retained_sequence, removed_entries, position: raft_position })
}

/// Reads the ledger's last entries after `truncate_to`, newest first: about `max_bytes` bytes, or a single entry. Also
/// returns the sequence of the last entry that remains.
pub(crate) fn read_last_entries(
    truncate_to: u64,
    max_bytes: usize,
    ledger: &Ledger,
    read_entry: impl Fn(u64) -> Result<ForkedLogEntry, Error>,
) -> Result<(u64, Vec<ForkedLogEntry>), Error> {
    let (mut removed_entries, mut bytes, mut last_retained) = (Vec::new(), 0_usize, ledger.state().sequence);
    while last_retained > truncate_to {
        let entry = read_entry(last_retained)?;
        bytes = bytes.saturating_add(entry.size());
        if bytes > max_bytes && !removed_entries.is_empty() {
            break;
        }
        removed_entries.push(entry);
        last_retained -= 1;
    }
    Ok((last_retained, removed_entries))
}

/// The Raft index of the ledger's entry `to` (`None` if `to` is 0), and the position at which the log then ends.
fn raft_position_of(to: u64, ledger: &Ledger, log: &LogStore) -> Result<(Option<u64>, Bytes), Error> {
    let purged = |missing| Error::Purged { to, missing };
    let raft_index = match to {
        0 => None,
        to => Some(ledger.block(to)?.ok_or_else(|| purged("its block in the ledger"))?.index),
    };
    let position = log.position(raft_index)?.ok_or_else(|| purged("its position in the Raft log"))?;
    Ok((raft_index, position))
}

/// Reads the forked entry with this `sequence`, and returns whether its data is complete. It is not if the entry opened
/// later voting rounds and is purged from the Raft log, which alone has those commands (`openings`).
pub(crate) fn read_forked_entry(
    truncate_to: u64,
    sequence: u64,
    view: &View,
    ledger: &Ledger,
    log: &LogStore,
) -> Result<(ForkedLogEntry, bool), Error> {
    let purged_error = |missing| Error::Purged { to: truncate_to, missing };
    let block = ledger.block(sequence)?.ok_or_else(|| purged_error("a block of the forked branch"))?;
    let first_seen_at = log.first_seen(block.index)?.unwrap_or(block.time);
    let mut exchanges = Vec::new();
    for leaf in &block.leaves {
        let rounds = ledger.rounds(&leaf.exchange)?;
        exchanges.extend(rounds.into_iter().filter(|exchange| exchange.leaf == *leaf));
    }
    let entry = log.proposal(block.index)?.and_then(|bytes| Entry::parse(&bytes).ok());
    let is_complete = entry.is_some() || block.leaves.iter().all(|leaf| leaf.round == VotingRound::FIRST);
    let openings_of = |entry: &Entry| {
        let later_rounds = block.leaves.iter().filter(|leaf| leaf.round > VotingRound::FIRST);
        later_rounds.filter_map(|leaf| voting_round::opening(view, leaf, entry)).collect()
    };
    let openings = entry.as_ref().map(openings_of).unwrap_or_default();
    let commands = entry.map(|entry| operator_commands::approved_in(view, entry)).unwrap_or_default();
    Ok((ForkedLogEntry { block, seen: first_seen_at, exchanges, openings, commands }, is_complete))
}

/// The last entry whose log root a quorum has signed, or that arrived in a snapshot.
pub(crate) fn checkpoint(ledger: &Ledger, witness: &Store) -> u64 {
    ledger.last_snapshot_sequence().max(witness.checkpoint())
}

/// The Raft index that follows the ledger's entry `sequence`; 0 if it has no such entry.
pub(crate) fn first_index_after(sequence: u64, ledger: &Ledger) -> Result<u64, Error> {
    Ok(ledger.block(sequence)?.map_or(0, |block| block.index.saturating_add(1)))
}

/// Syncs the ledger, and durably schedules a truncation to its entry `truncate_to` for the next start.
pub(crate) async fn plan(truncate_to: u64, ledger: &Ledger, log: &LogStore) -> Result<(), Error> {
    ledger.probe().await?;
    Ok(log.plan(truncate_to).await?)
}

/// The ledger entry to which this node must truncate at this start, if any.
///
/// The stored truncation plan is dropped in three cases:
///
/// - The ledger has since been removed or replaced by a snapshot, and so gets the other members' data.
/// - The Raft log was purged for a snapshot that was never installed, so the leader will send another.
/// - A later entry has become a checkpoint. The data needed to truncate may then be purged, and a remaining fork will
///   be detected again.
pub(crate) async fn planned(ledger: &Ledger, log: &LogStore, witness: &Store) -> Result<Option<u64>, Error> {
    let Some(truncate_to) = log.planned()? else { return Ok(None) };
    let is_plan_valid = match ledger.position()? {
        Some(position) => checkpoint(ledger, witness) <= truncate_to && !log.is_purged_after(position)?,
        None => false,
    };
    if !is_plan_valid {
        log.drop_plan().await?;
    }
    Ok(is_plan_valid.then_some(truncate_to))
}

/// Truncates to the ledger's entry `truncate_to`, as planned, and returns the number of entries removed from the Raft
/// log. If the required data has been purged, nothing is changed. After a disk failure, the next start resumes the
/// work.
pub(crate) async fn truncate_fork(
    truncate_to: u64,
    view: &View,
    ledger: &Ledger,
    log: &LogStore,
    witness: &Store,
) -> Result<usize, Error> {
    truncate_fork_in_steps(TRUNCATION_STEP_BYTES, truncate_to, view, ledger, log, witness).await
}

/// Like `truncate_fork`, in steps of about `max_bytes`. Each step saves its entries in the witness database
/// before it undoes them. At the end it counts the truncation (`count_left`), and truncates the Raft log.
pub(crate) async fn truncate_fork_in_steps(
    max_bytes: usize,
    truncate_to: u64,
    view: &View,
    ledger: &Ledger,
    log: &LogStore,
    witness: &Store,
) -> Result<usize, Error> {
    let (raft_index, _) = raft_position_of(truncate_to, ledger, log)?;
    // If the fork's first entry has been purged from the Raft log, that log cannot continue from `truncate_to`.
    if let Some(first_forked_block) = ledger.block(truncate_to.saturating_add(1))?
        && log.first_seen(first_forked_block.index)?.is_none()
    {
        return Err(Error::Purged { to: truncate_to, missing: "a Raft log entry of the forked branch" });
    }
    warn!(
        entries = ledger.state().sequence.saturating_sub(truncate_to),
        to = truncate_to,
        "this server's log has forked from the other members' logs: truncating it to the last checkpoint; \
         the client requests in the removed entries will be resubmitted"
    );
    loop {
        let DivergentLogTruncation { last_retained_sequence, removed_entries, position } =
            next_truncation_step(truncate_to, max_bytes, view, ledger, log)?;
        witness.save_forked_entries(&removed_entries).await?;
        ledger.undo(last_retained_sequence, position).await?;
        if last_retained_sequence == truncate_to {
            break;
        }
    }
    witness.count_left().await?;
    Ok(log.cut(raft_index).await?)
}

/// Resubmits the commands of a truncated fork to the cluster.
pub(crate) trait CommandResubmitter: Clone + Send + Sync + 'static {
    /// Retries a command until the leader reports it as committed, with no timeout. The error says why it never will
    /// be.
    fn bring_in(&self, command: ClientCommand) -> BoxFuture<'static, Result<(), String>>;
    /// Waits until an exchange with this deadline can expire, whichever member is the leader.
    fn due(&self, deadline: Timestamp) -> BoxFuture<'static, ()>;
    /// Submits a command once, and returns the result that the leader reports. The error is a message for logging.
    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>>;
    /// Whether direct rounds have taken the exchange over, so that the log can no longer decide it.
    fn is_decided_directly(&self, exchange: &ExchangeId) -> bool {
        let _ = exchange;
        false
    }
}

/// Submits to the log each revocation that has arrived outside it, in a direct round, until the ledger has it. Returns
/// only on an error.
pub(crate) async fn submit_direct_revocations(
    view: Arc<View>,
    ledger: Ledger,
    witness: Store,
    resubmitter: impl CommandResubmitter,
) -> Result<(), Error> {
    loop {
        witness.wait_for_direct_revocation().await;
        operator_commands::resubmit(&view, &ledger, &witness, &resubmitter).await?;
    }
}

/// Resubmits the evidence from truncated forks and from the previous epoch, until each exchange has a verdict. If the
/// evidence is rejected, it submits the expiry instead. It also resubmits those forks' operator commands, and the
/// commands that opened later rounds in them until the ledger has these rounds.
pub(crate) async fn resubmit(
    view: Arc<View>,
    ledger: Ledger,
    witness: Store,
    resubmitter: impl CommandResubmitter,
) -> Result<(), Error> {
    // `times_left` is the number of forks that this server has truncated.
    counter!("fairpost_branches_left_total").absolute(witness.times_left()?);
    tokio::try_join!(
        operator_commands::resubmit(&view, &ledger, &witness, &resubmitter),
        resubmit_exchanges(&ledger, &witness, &resubmitter),
        resubmit_openings(&ledger, &witness, &resubmitter),
    )?;
    Ok(())
}

/// An exchange that needs a verdict. The smallest in sort order runs next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Resubmission {
    /// When it can run. This orders the queue, because an expiry may have to wait for months.
    not_before: Timestamp,
    exchange: ExchangeId,
    /// Its deadline, if its evidence was rejected, so that it must expire instead.
    expire_at: Option<Timestamp>,
}

/// Resubmits the exchanges from truncated forks and from the previous epoch, until each has a verdict.
async fn resubmit_exchanges(
    ledger: &Ledger,
    witness: &Store,
    resubmitter: &impl CommandResubmitter,
) -> Result<(), Error> {
    let mut queue = BTreeSet::new();
    for exchange in witness.exchanges_with_saved_evidence()? {
        if ledger.standing(&exchange)?.is_none() {
            queue.insert(Resubmission { not_before: Timestamp::EPOCH, exchange, expire_at: None });
        }
    }
    let mut pending_count = queue.len();
    let pending_gauge = gauge!("fairpost_branch_exchanges");
    pending_gauge.set(pending_count as f64);
    let mut in_flight = FuturesUnordered::new();
    loop {
        while in_flight.len() < MAX_CONCURRENT_RESUBMISSIONS
            && let Some(resubmission) = queue.pop_first()
        {
            in_flight.push(attempt_resubmission(
                resubmission,
                ledger.clone(),
                witness.clone(),
                resubmitter.clone(),
            ));
        }
        let result = tokio::select! {
            Some(result) = in_flight.next() => result,
            inherited = witness.newly_inherited(), if ledger.tenure().has_closings() => {
                for exchange in inherited {
                    pending_count += usize::from(
                        queue.insert(Resubmission { not_before: Timestamp::EPOCH, exchange, expire_at: None }),
                    );
                }
                pending_gauge.set(pending_count as f64);
                continue;
            }
            else => return Ok(()),
        };
        let (resubmission, follow_up) = result?;
        // The gauge counts only exchanges whose evidence is still to be resubmitted, not those that await expiry.
        if resubmission.expire_at.is_none() && follow_up.is_none_or(|follow_up| follow_up.expire_at.is_some())
        {
            pending_count -= 1;
            pending_gauge.set(pending_count as f64);
        }
        queue.extend(follow_up);
    }
}

/// Submits an exchange's saved evidence once. With `expire_at`, waits until the exchange can expire (`due`),
/// and submits the expiry instead. Returns `resubmission`, and the follow-up attempt if one is needed.
async fn attempt_resubmission(
    resubmission: Resubmission,
    ledger: Ledger,
    witness: Store,
    resubmitter: impl CommandResubmitter,
) -> Result<(Resubmission, Option<Resubmission>), Error> {
    let Resubmission { exchange, expire_at, .. } = resubmission;
    if let Some(deadline) = expire_at {
        resubmitter.due(deadline).await;
    }
    if ledger.standing(&exchange)?.is_some() || resubmitter.is_decided_directly(&exchange) {
        return Ok((resubmission, None));
    }
    // The evidence is read only now, because that of all exchanges may not fit in memory. Retention may have dropped it
    // meanwhile.
    let Some(command) = witness.saved_evidence(&exchange)?.into_iter().next() else {
        return Ok((resubmission, None));
    };
    let follow_up = match expire_at {
        None => resubmit_evidence(exchange, command, &ledger, &resubmitter).await?,
        Some(deadline) => submit_expiry(deadline, exchange, command.nro, &ledger, &resubmitter).await?,
    };
    Ok((resubmission, follow_up))
}

/// Resubmits a party's command. Returns the follow-up attempt, if any: a retry, or the expiry if it was rejected.
async fn resubmit_evidence(
    exchange: ExchangeId,
    command: ClientCommand,
    ledger: &Ledger,
    resubmitter: &impl CommandResubmitter,
) -> Result<Option<Resubmission>, Error> {
    let deadline = Signed::<Nro>::parse(&command.nro).ok().map(|nro| nro.payload().terms.expires);
    match submit_and_confirm(&exchange, command, ledger, resubmitter).await? {
        SubmitOutcome::Decided => {
            info!(%exchange, "a client request lost in a log truncation was resubmitted, and is in the log again");
            Ok(None)
        }
        SubmitOutcome::Undecided => {
            Ok(Some(Resubmission { not_before: clock::now(), exchange, expire_at: None }))
        }
        SubmitOutcome::Rejected(problem) => {
            warn!(%exchange, ?deadline, "a client's request about a mail was lost in a log truncation, and \
                was rejected when resubmitted; this server will ask the cluster to record that mail as \
                expired after its deadline");
            // The reason is logged only at debug level, because a certificate error may name a person.
            debug!(%exchange, problem, "reason why the resubmitted client request was rejected");
            Ok(deadline.map(|deadline| Resubmission {
                not_before: deadline,
                exchange,
                expire_at: Some(deadline),
            }))
        }
    }
}

/// Submits the expiry of an exchange whose deadline has passed. Returns the retry, if one is needed.
async fn submit_expiry(
    deadline: Timestamp,
    exchange: ExchangeId,
    nro: Vec<u8>,
    ledger: &Ledger,
    resubmitter: &impl CommandResubmitter,
) -> Result<Option<Resubmission>, Error> {
    let command = ClientCommand { verdict: Verdict::Expired, nro, evidence: None };
    match submit_and_confirm(&exchange, command, ledger, resubmitter).await? {
        SubmitOutcome::Decided => {
            info!(%exchange, "finished recovering a mail whose client request was lost in a log truncation: \
                the log now has an outcome for the mail")
        }
        SubmitOutcome::Undecided => {
            return Ok(Some(Resubmission { not_before: clock::now(), exchange, expire_at: Some(deadline) }));
        }
        SubmitOutcome::Rejected(problem) => {
            warn!(%exchange, "failed to record a mail as expired: its request was lost in a log truncation and could \
                not be resubmitted, so the mail remains undecided");
            debug!(%exchange, problem, "reason why the mail could not be recorded as expired");
        }
    }
    Ok(None)
}

enum SubmitOutcome {
    /// The ledger has a verdict on its exchange.
    Decided,
    /// The command will never be ordered, for this reason.
    Rejected(String),
    /// The ledger still has no verdict, whatever the leader says.
    Undecided,
}

/// Submits a command once (`bring_in`), and waits briefly for the ledger's verdict. Returns even if the leader is
/// Byzantine or silent, because other resubmissions wait for this slot.
async fn submit_and_confirm(
    exchange: &ExchangeId,
    command: ClientCommand,
    ledger: &Ledger,
    resubmitter: &impl CommandResubmitter,
) -> Result<SubmitOutcome, Error> {
    if let Ok(Err(problem)) = timeout(RESUBMIT_TIMEOUT, resubmitter.bring_in(command)).await {
        return Ok(SubmitOutcome::Rejected(problem));
    }
    let (mut ledger_updates, deadline) = (ledger.watch(), Instant::now() + RETRY_INTERVAL);
    while ledger.standing(exchange)?.is_none() {
        if !matches!(timeout_at(deadline, ledger_updates.changed()).await, Ok(Ok(()))) {
            debug!(%exchange, "a resubmitted request is not in the log yet; retrying");
            return Ok(SubmitOutcome::Undecided);
        }
    }
    Ok(SubmitOutcome::Decided)
}

/// Resubmits the commands that opened later voting rounds in truncated forks (`left_openings`), each once the ledger
/// has the round before it. Skips a round that another member has reopened first.
async fn resubmit_openings(
    ledger: &Ledger,
    witness: &Store,
    resubmitter: &impl CommandResubmitter,
) -> Result<(), Error> {
    let mut pending = witness.left_openings()?;
    let mut ledger_updates = ledger.watch();
    while !pending.is_empty() {
        ledger_updates.mark_unchanged();
        let (mut still_pending, mut has_submitted) = (Vec::new(), false);
        for (exchange, round) in pending {
            let last_round = ledger.standing(&exchange)?.map(|outcome| outcome.round);
            if last_round.is_some_and(|last| last >= round) || resubmitter.is_decided_directly(&exchange) {
                continue;
            }
            if last_round.and_then(VotingRound::next) == Some(round) {
                // Retention may have dropped the opening meanwhile.
                let Some(opening) = witness.left_opening(&exchange, round)? else { continue };
                // The leader's response is only logged: the next pass checks the ledger.
                match resubmitter.order(Command::Round(opening)).await {
                    Ok(()) => {
                        debug!(%exchange, %round, "the leader reports that it has reopened a mail's voting \
                            round that was lost in a log truncation")
                    }
                    Err(problem) => {
                        debug!(%exchange, %round, problem, "failed to reopen a mail's voting round that was lost in \
                            a log truncation; retrying")
                    }
                }
                has_submitted = true;
            }
            still_pending.push((exchange, round));
        }
        pending = still_pending;
        if has_submitted {
            // Poll, because no event signals that a retry would succeed, or that the leader has lied.
            tokio::time::sleep(RETRY_INTERVAL).await;
        } else if !pending.is_empty() && ledger_updates.changed().await.is_err() {
            break;
        }
    }
    Ok(())
}

pub(crate) fn describe() {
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
