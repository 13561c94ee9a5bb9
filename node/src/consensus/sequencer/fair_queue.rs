//! The fair queue of calls that wait for an entry, with a quota per member.
//!
//! # Guarantees
//!
//! - A member that floods the leader fills only its own quota and is then rejected; it delays the others no more than a
//!   single call would (test `a_flooding_member_fills_only_its_own_quota`).
//! - Members that always have calls waiting get equal shares, by weight.
//! - A cancelled call releases its quota and its position at the next entry (test
//!   `a_cancelled_call_releases_its_quota_and_position`).

use std::collections::BTreeMap;
use std::sync::Arc;

use fairpost_api::v1::CommandResult;
use fairpost_proto::log_entry::Command;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tracing::Span;

use super::Error;

/// Each member's quota, by weight: more than the requests that a node holds at once.
const MEMBER_QUOTA: usize = 16 << 20;
/// A command's weight in addition to its size: however short it is, each node verifies its signatures.
const COMMAND_BASE_WEIGHT: usize = 4 << 10;
/// The maximum size of the commands in an entry, unless they come from a single call.
const MAX_BATCH_BYTES: usize = 2 << 20;

/// The quota reserved for a call's commands. Dropping it releases the quota.
pub(crate) struct QueuePermit {
    /// The member that submitted them.
    member: u16,
    bytes: usize,
    weight: u32,
    _permit: OwnedSemaphorePermit,
}

/// Commands that were submitted together.
pub(super) struct QueuedCommandBatch {
    /// Held until they are answered.
    pub(super) permit: QueuePermit,
    pub(super) commands: Vec<Command>,
    /// The caller's tracing span.
    pub(super) span: Span,
    pub(super) reply: oneshot::Sender<Result<Vec<CommandResult>, Error>>,
}

#[derive(Clone)]
pub(super) struct MemberQuotas(Arc<[Arc<Semaphore>]>);

impl MemberQuotas {
    pub(super) fn new(members: usize) -> Self {
        Self((0..members).map(|_| Arc::new(Semaphore::new(MEMBER_QUOTA))).collect())
    }

    /// Reserves quota for a member's commands, or fails if too little is left.
    pub(super) fn reserve(&self, member: u16, commands: &[Command]) -> Result<QueuePermit, Error> {
        let bytes: usize = commands.iter().map(Command::size).sum();
        let weight = u32::try_from(bytes + commands.len() * COMMAND_BASE_WEIGHT).map_err(|_| Error::Full)?;
        let quota = self.0.get(usize::from(member)).cloned().ok_or(Error::Full)?;
        let permit = quota.try_acquire_many_owned(weight).map_err(|_| Error::Full)?;
        Ok(QueuePermit { member, bytes, weight, _permit: permit })
    }
}

/// Start-time fair queuing. In virtual time, a call starts when its member's previous call ends, but not in the past,
/// and lasts as long as its weight.
#[derive(Default)]
pub(super) struct FairQueue {
    /// Keyed by virtual start time, then by order of arrival.
    calls: BTreeMap<(u64, u64), QueuedCommandBatch>,
    /// When each member's last call ends.
    finish_times: BTreeMap<u16, u64>,
    /// Virtual time: the start of the last dequeued call.
    virtual_time: u64,
    arrival_count: u64,
}

impl FairQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) fn add(&mut self, call: QueuedCommandBatch) {
        let finish_time = self.finish_times.entry(call.permit.member).or_default();
        let start_time = self.virtual_time.max(*finish_time);
        *finish_time = start_time + u64::from(call.permit.weight);
        self.arrival_count += 1;
        self.calls.insert((start_time, self.arrival_count), call);
    }

    /// Dequeues the next call, and as many following ones as fit in an entry of `max_commands` commands. Empty if all
    /// calls were cancelled.
    pub(super) fn dequeue_batch(&mut self, max_commands: usize) -> Vec<QueuedCommandBatch> {
        self.drop_cancelled();
        let mut batch = Vec::new();
        let (mut commands, mut bytes) = (0, 0);
        while let Some(next) = self.calls.first_entry() {
            commands += next.get().commands.len();
            bytes += next.get().permit.bytes;
            if !batch.is_empty() && (commands > max_commands || bytes > MAX_BATCH_BYTES) {
                break;
            }
            self.virtual_time = next.key().0;
            batch.push(next.remove());
        }
        batch
    }

    /// Drops cancelled calls, and reschedules the rest as if those had never been queued.
    fn drop_cancelled(&mut self) {
        if !self.calls.values().any(|call| call.reply.is_closed()) {
            return;
        }
        let calls = std::mem::take(&mut self.calls);
        // Rewind each member's finish time to the start of its first queued call.
        for ((start_time, _), call) in calls.iter().rev() {
            self.finish_times.insert(call.permit.member, *start_time);
        }
        calls.into_values().filter(|call| !call.reply.is_closed()).for_each(|call| self.add(call));
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Verdict;
    use fairpost_proto::log_entry::ClientCommand;

    use super::*;

    type Callers = Vec<oneshot::Receiver<Result<Vec<CommandResult>, Error>>>;

    /// A call with `count` commands. The receiver of its reply is added to `callers`.
    fn call(
        quotas: &MemberQuotas,
        callers: &mut Callers,
        member: u16,
        count: usize,
    ) -> Result<QueuedCommandBatch, Error> {
        let command = ClientCommand { verdict: Verdict::Expired, nro: vec![7; 1000], evidence: None };
        let commands = vec![Command::Party(command); count];
        let permit = quotas.reserve(member, &commands)?;
        let (reply, caller) = oneshot::channel();
        callers.push(caller);
        Ok(QueuedCommandBatch { permit, commands, span: Span::none(), reply })
    }

    fn senders(calls: &[QueuedCommandBatch]) -> Vec<u16> {
        calls.iter().map(|call| call.permit.member).collect()
    }

    #[test]
    fn an_entry_takes_a_round_trips_commands() {
        // 12,000 commands a second arrive during a round trip of this many milliseconds.
        for round_trip in [1, 10, 80] {
            let (quotas, mut callers, mut queue) = (MemberQuotas::new(4), Vec::new(), FairQueue::default());
            (0..round_trip).for_each(|time| queue.add(call(&quotas, &mut callers, time % 4, 12).unwrap()));
            assert_eq!(
                queue.dequeue_batch(crate::config::Limits::default().batch).len(),
                usize::from(round_trip)
            );
        }
    }

    #[test]
    fn a_flooding_member_fills_only_its_own_quota() {
        let (quotas, mut queue, mut callers) = (MemberQuotas::new(3), FairQueue::default(), Vec::new());
        let mut call = |member, count| call(&quotas, &mut callers, member, count);
        let mut flood = 0;
        while let Ok(call) = call(0, 100) {
            queue.add(call);
            flood += 1;
        }
        assert_eq!(flood, MEMBER_QUOTA / (100 * (COMMAND_BASE_WEIGHT + 1000)));
        assert!(matches!(call(3, 1), Err(Error::Full)), "there is no such member");
        (0..3).for_each(|_| queue.add(call(1, 1).unwrap()));
        let first = queue.dequeue_batch(256);
        assert_eq!(senders(&first), [0, 1, 1, 1, 0], "all calls of the others, and the flood's that fit");
        assert!(call(0, 100).is_err(), "unanswered calls still use the quota");
        drop(first);
        (0..2).for_each(|_| queue.add(call(0, 100).unwrap()));

        assert_eq!(senders(&queue.dequeue_batch(256)), [0, 0]);
        queue.add(call(2, 1000).unwrap());
        queue.add(call(1, 1).unwrap());
        assert_eq!(senders(&queue.dequeue_batch(256)), [2], "a newly arrived member goes first");
        assert_eq!(senders(&queue.dequeue_batch(256)), [1, 0, 0]);
        (0..5).for_each(|_| queue.add(call(1, 100).unwrap()));
        assert_eq!(senders(&queue.dequeue_batch(400)), [1, 0, 1, 0], "members alternate");
    }

    #[test]
    fn a_cancelled_call_releases_its_quota_and_position() {
        let (quotas, mut queue) = (MemberQuotas::new(2), FairQueue::default());
        let (mut cancelled, mut waiting) = (Vec::new(), Vec::new());
        while let Ok(call) = call(&quotas, &mut cancelled, 0, 100) {
            queue.add(call);
        }
        queue.add(call(&quotas, &mut waiting, 1, 100).unwrap());
        drop(cancelled);
        assert_eq!(senders(&queue.dequeue_batch(256)), [1]);
        for member in [1, 1, 0, 0] {
            queue.add(call(&quotas, &mut waiting, member, 100).expect("the quota is free again"));
        }
        assert_eq!(senders(&queue.dequeue_batch(256)), [0, 1]);
        drop(waiting);
        assert!(queue.dequeue_batch(256).is_empty() && queue.is_empty());
    }
}
