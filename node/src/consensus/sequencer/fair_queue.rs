//! The fair queue of calls that wait for an entry, with a quota per member.
//!
//! # Guarantees
//!
//! - A member that floods the leader fills only its own quota and is then rejected; it delays the others no more than a
//!   single call would (test `whoever_floods_fills_its_own_room_and_takes_no_turn_of_others`).
//! - Members that always have calls waiting get equal shares, by weight.
//! - A cancelled call releases its quota and its position at the next entry (test
//!   `who_has_gone_leaves_its_room_and_its_turn`).

use std::collections::BTreeMap;
use std::sync::Arc;

use fairpost_api::v1::CommandResult;
use fairpost_proto::log_entry::Command;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tracing::Span;

use super::Error;

/// Each member's quota, by weight: more than the requests that a node holds at once.
const ROOM: usize = 16 << 20;
/// A command's weight in addition to its size: however short it is, each node verifies its signatures.
const COMMAND: usize = 4 << 10;
/// The maximum size of the commands in an entry, unless they come from a single call.
const BATCH_BYTES: usize = 2 << 20;

/// The quota reserved for a call's commands. Dropping it releases the quota.
pub struct QueuePermit {
    /// The member that submitted them.
    from: u16,
    bytes: usize,
    weight: u32,
    _held: OwnedSemaphorePermit,
}

/// Commands that were submitted together.
pub(super) struct QueuedCommandBatch {
    /// Held until they are answered.
    pub(super) room: QueuePermit,
    pub(super) commands: Vec<Command>,
    /// The caller's tracing span.
    pub(super) span: Span,
    pub(super) answer: oneshot::Sender<Result<Vec<CommandResult>, Error>>,
}

#[derive(Clone)]
pub(super) struct MemberQuotas(Arc<[Arc<Semaphore>]>);

impl MemberQuotas {
    pub(super) fn new(members: usize) -> Self {
        Self((0..members).map(|_| Arc::new(Semaphore::new(ROOM))).collect())
    }

    /// Reserves quota for a member's commands, or fails if too little is left.
    pub(super) fn take(&self, from: u16, commands: &[Command]) -> Result<QueuePermit, Error> {
        let bytes: usize = commands.iter().map(Command::size).sum();
        let weight = u32::try_from(bytes + commands.len() * COMMAND).map_err(|_| Error::Full)?;
        let room = self.0.get(usize::from(from)).cloned().ok_or(Error::Full)?;
        let held = room.try_acquire_many_owned(weight).map_err(|_| Error::Full)?;
        Ok(QueuePermit { from, bytes, weight, _held: held })
    }
}

/// Start-time fair queuing. In virtual time, a call starts when its member's previous call ends, but not in the past,
/// and lasts as long as its weight.
#[derive(Default)]
pub(super) struct FairQueue {
    /// Keyed by virtual start time, then by order of arrival.
    calls: BTreeMap<(u64, u64), QueuedCommandBatch>,
    /// When each member's last call ends.
    ends: BTreeMap<u16, u64>,
    /// Virtual time: the start of the last dequeued call.
    now: u64,
    came: u64,
}

impl FairQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) fn add(&mut self, call: QueuedCommandBatch) {
        let end = self.ends.entry(call.room.from).or_default();
        let begins = self.now.max(*end);
        *end = begins + u64::from(call.room.weight);
        self.came += 1;
        self.calls.insert((begins, self.came), call);
    }

    /// Dequeues the next call, and as many following ones as fit in an entry of `most` commands. Empty if all calls
    /// were cancelled.
    pub(super) fn take(&mut self, most: usize) -> Vec<QueuedCommandBatch> {
        self.forget_gone();
        let (mut taken, mut commands, mut bytes) = (Vec::new(), 0, 0);
        while let Some(next) = self.calls.first_entry() {
            commands += next.get().commands.len();
            bytes += next.get().room.bytes;
            if !taken.is_empty() && (commands > most || bytes > BATCH_BYTES) {
                break;
            }
            self.now = next.key().0;
            taken.push(next.remove());
        }
        taken
    }

    /// Drops cancelled calls, and reschedules the rest as if those had never been queued.
    fn forget_gone(&mut self) {
        if !self.calls.values().any(|call| call.answer.is_closed()) {
            return;
        }
        let calls = std::mem::take(&mut self.calls);
        // Each member's begin anew where its first one did.
        for ((begins, _), call) in calls.iter().rev() {
            self.ends.insert(call.room.from, *begins);
        }
        calls.into_values().filter(|call| !call.answer.is_closed()).for_each(|call| self.add(call));
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Verdict;
    use fairpost_proto::log_entry::ClientCommand;

    use super::*;

    type Callers = Vec<oneshot::Receiver<Result<Vec<CommandResult>, Error>>>;

    /// A call of this member with so many commands; whoever waits for it is added to `callers`.
    fn call(
        rooms: &MemberQuotas,
        callers: &mut Callers,
        from: u16,
        count: usize,
    ) -> Result<QueuedCommandBatch, Error> {
        let demand = ClientCommand { verdict: Verdict::Expired, nro: vec![7; 1000], evidence: None };
        let commands = vec![Command::Party(demand); count];
        let room = rooms.take(from, &commands)?;
        let (answer, caller) = oneshot::channel();
        callers.push(caller);
        Ok(QueuedCommandBatch { room, commands, span: Span::none(), answer })
    }

    fn from(calls: &[QueuedCommandBatch]) -> Vec<u16> {
        calls.iter().map(|call| call.room.from).collect()
    }

    #[test]
    fn an_entry_takes_a_round_trips_commands() {
        // 12,000 commands a second, for so many milliseconds.
        for round_trip in [1, 10, 80] {
            let (rooms, mut callers, mut queue) = (MemberQuotas::new(4), Vec::new(), FairQueue::default());
            (0..round_trip).for_each(|time| queue.add(call(&rooms, &mut callers, time % 4, 12).unwrap()));
            assert_eq!(queue.take(crate::config::Limits::default().batch).len(), usize::from(round_trip));
        }
    }

    #[test]
    fn whoever_floods_fills_its_own_room_and_takes_no_turn_of_others() {
        let (rooms, mut turns, mut callers) = (MemberQuotas::new(3), FairQueue::default(), Vec::new());
        let mut call = |from, count| call(&rooms, &mut callers, from, count);
        let mut flood = 0;
        while let Ok(call) = call(0, 100) {
            turns.add(call);
            flood += 1;
        }
        assert_eq!(flood, ROOM / (100 * (COMMAND + 1000)));
        assert!(matches!(call(3, 1), Err(Error::Full)), "there is no such member");
        (0..3).for_each(|_| turns.add(call(1, 1).unwrap()));
        let first = turns.take(256);
        assert_eq!(from(&first), [0, 1, 1, 1, 0], "what others have, and what there is room for");
        assert!(call(0, 100).is_err(), "they are not answered");
        drop(first);
        (0..2).for_each(|_| turns.add(call(0, 100).unwrap()));

        assert_eq!(from(&turns.take(256)), [0, 0]);
        turns.add(call(2, 1000).unwrap());
        turns.add(call(1, 1).unwrap());
        assert_eq!(from(&turns.take(256)), [2], "whoever comes is next, whatever waits");
        assert_eq!(from(&turns.take(256)), [1, 0, 0]);
        (0..5).for_each(|_| turns.add(call(1, 100).unwrap()));
        assert_eq!(from(&turns.take(400)), [1, 0, 1, 0], "by turns");
    }

    #[test]
    fn who_has_gone_leaves_its_room_and_its_turn() {
        let (rooms, mut turns) = (MemberQuotas::new(2), FairQueue::default());
        let (mut gone, mut there) = (Vec::new(), Vec::new());
        while let Ok(call) = call(&rooms, &mut gone, 0, 100) {
            turns.add(call);
        }
        turns.add(call(&rooms, &mut there, 1, 100).unwrap());
        drop(gone);
        assert_eq!(from(&turns.take(256)), [1]);
        for member in [1, 1, 0, 0] {
            turns.add(call(&rooms, &mut there, member, 100).expect("there is room again"));
        }
        assert_eq!(from(&turns.take(256)), [0, 1]);
        drop(there);
        assert!(turns.take(256).is_empty() && turns.is_empty());
    }
}
