//! A two-level fair queue. Pure: no clock, no tasks.
//!
//! # Specification
//!
//! Tickets wait in *lanes*, one per client. Lanes belong to *groups*, one per source of clients. Groups are served
//! round-robin, as are the lanes of a group; each lane is FIFO. Active and waiting tickets are limited per lane, per
//! group and in total.
//!
//! # Guarantees
//!
//! - A lane waits for at most one turn of every other lane in its group, and its group for one turn of every other
//!   group, however long their queues are (test `a_flood_delays_nobody_else_by_more_than_a_turn`).
//! - When a group or the whole queue is full, the last ticket of the longest queue is evicted for a newcomer with a
//!   shorter one (test `a_full_queue_evicts_from_the_longest_lane`).
//! - Idle clients use no memory (test `idle_clients_use_no_memory`).

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

/// The limits per lane, per group and in total.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueLimits {
    pub(crate) lane: RequestLimits,
    pub(crate) group: RequestLimits,
    pub(crate) total: RequestLimits,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestLimits {
    pub(crate) max_active: usize,
    /// The limit on active and waiting tickets together.
    pub(crate) capacity: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueueFull {
    Lane,
    /// The group (the client's source) is full.
    Group,
    All,
}

#[derive(Debug, Default)]
struct Lane {
    waiting: VecDeque<u64>,
    active: usize,
}

#[derive(Debug)]
struct Group<W> {
    lanes: HashMap<W, Lane>,
    /// The lanes with waiting tickets, in round-robin order.
    round_robin: VecDeque<W>,
    waiting: usize,
    active: usize,
}

#[derive(Debug)]
pub(crate) struct FairQueue<G, W> {
    limits: QueueLimits,
    groups: HashMap<G, Group<W>>,
    /// The groups with waiting tickets, in round-robin order.
    round_robin: VecDeque<G>,
    waiting: usize,
    active: usize,
}

impl<W: Copy + Eq + Hash> Group<W> {
    fn ticket_count(&self) -> usize {
        self.waiting + self.active
    }

    fn waiting_in_lane(&self, lane_id: &W) -> usize {
        self.lanes.get(lane_id).map_or(0, |lane| lane.waiting.len())
    }

    fn longest_lane(&self) -> Option<W> {
        self.round_robin.iter().max_by_key(|lane_id| self.waiting_in_lane(lane_id)).copied()
    }

    /// The position in `round_robin` of the next lane that is below its concurrency limit.
    fn next_lane_index(&self, max_active: usize) -> Option<usize> {
        self.round_robin
            .iter()
            .position(|lane_id| self.lanes.get(lane_id).is_some_and(|lane| lane.active < max_active))
    }
}

impl<G: Copy + Eq + Hash, W: Copy + Eq + Hash> FairQueue<G, W> {
    pub(crate) fn new(limits: QueueLimits) -> Self {
        Self { limits, groups: HashMap::new(), round_robin: VecDeque::new(), waiting: 0, active: 0 }
    }

    pub(crate) const fn waiting(&self) -> usize {
        self.waiting
    }

    pub(crate) const fn active(&self) -> usize {
        self.active
    }

    /// Queues a ticket. Returns the ticket that was evicted for it, if any, and which limit caused that.
    pub(crate) fn enqueue(
        &mut self,
        group_id: G,
        lane_id: W,
        ticket: u64,
    ) -> Result<Option<(u64, QueueFull)>, QueueFull> {
        let group = self.groups.get(&group_id);
        let lane = group.and_then(|group| group.lanes.get(&lane_id));
        if lane.map_or(0, |lane| lane.waiting.len() + lane.active) >= self.limits.lane.capacity {
            return Err(QueueFull::Lane);
        }
        let (lane_waiting, group_waiting) =
            (lane.map_or(0, |lane| lane.waiting.len()), group.map_or(0, |group| group.waiting));
        let evicted = if group.map_or(0, Group::ticket_count) >= self.limits.group.capacity {
            let longest_lane = group.and_then(Group::longest_lane);
            let longest_lane = longest_lane
                .filter(|other| group.map_or(0, |group| group.waiting_in_lane(other)) > lane_waiting + 1);
            Some((
                self.evict_last(group_id, longest_lane.ok_or(QueueFull::Group)?).ok_or(QueueFull::Group)?,
                QueueFull::Group,
            ))
        } else if self.waiting + self.active >= self.limits.total.capacity {
            let waiting_in_group = |group_id: &G| self.groups.get(group_id).map_or(0, |group| group.waiting);
            let longest_group = self.round_robin.iter().copied().max_by_key(waiting_in_group);
            let victim_group = longest_group
                .filter(|group_id| waiting_in_group(group_id) > group_waiting + 1)
                .ok_or(QueueFull::All)?;
            let lane = self.groups.get(&victim_group).and_then(Group::longest_lane).ok_or(QueueFull::All)?;
            Some((self.evict_last(victim_group, lane).ok_or(QueueFull::All)?, QueueFull::All))
        } else {
            None
        };
        let group = self.groups.entry(group_id).or_insert_with(|| Group {
            lanes: HashMap::new(),
            round_robin: VecDeque::new(),
            waiting: 0,
            active: 0,
        });
        let lane = group.lanes.entry(lane_id).or_default();
        if lane.waiting.is_empty() {
            group.round_robin.push_back(lane_id);
        }
        lane.waiting.push_back(ticket);
        if group.waiting == 0 {
            self.round_robin.push_back(group_id);
        }
        group.waiting += 1;
        self.waiting += 1;
        Ok(evicted)
    }

    /// Activates and returns the next ticket, if the limits allow one.
    pub(crate) fn activate_next(&mut self) -> Option<u64> {
        if self.active >= self.limits.total.max_active {
            return None;
        }
        let limits = self.limits;
        let index = self.round_robin.iter().position(|group_id| {
            self.groups.get(group_id).is_some_and(|group| {
                group.active < limits.group.max_active
                    && group.next_lane_index(limits.lane.max_active).is_some()
            })
        })?;
        let group_id = self.round_robin.remove(index)?;
        let group = self.groups.get_mut(&group_id)?;
        let lane_id = group
            .next_lane_index(limits.lane.max_active)
            .and_then(|index| group.round_robin.remove(index))?;
        let lane = group.lanes.get_mut(&lane_id)?;
        let ticket = lane.waiting.pop_front()?;
        lane.active += 1;
        group.active += 1;
        group.waiting -= 1;
        self.active += 1;
        self.waiting -= 1;
        if !lane.waiting.is_empty() {
            group.round_robin.push_back(lane_id);
        }
        if group.waiting > 0 {
            self.round_robin.push_back(group_id);
        }
        Some(ticket)
    }

    /// Releases an active ticket of this lane.
    pub(crate) fn release(&mut self, group_id: G, lane_id: W) {
        let Some(group) = self.groups.get_mut(&group_id) else { return };
        let Some(lane) = group.lanes.get_mut(&lane_id).filter(|lane| lane.active > 0) else { return };
        lane.active -= 1;
        group.active -= 1;
        self.active -= 1;
        self.remove_if_idle(group_id, lane_id);
    }

    /// Cancels a waiting ticket.
    pub(crate) fn cancel(&mut self, group_id: G, lane_id: W, ticket: u64) {
        let lane = self.groups.get(&group_id).and_then(|group| group.lanes.get(&lane_id));
        if let Some(index) = lane.and_then(|lane| lane.waiting.iter().position(|other| *other == ticket)) {
            self.remove_waiting(group_id, lane_id, index);
        }
    }

    fn evict_last(&mut self, group_id: G, lane_id: W) -> Option<u64> {
        let last = self.groups.get(&group_id)?.waiting_in_lane(&lane_id).checked_sub(1)?;
        self.remove_waiting(group_id, lane_id, last)
    }

    fn remove_waiting(&mut self, group_id: G, lane_id: W, index: usize) -> Option<u64> {
        let group = self.groups.get_mut(&group_id)?;
        let lane = group.lanes.get_mut(&lane_id)?;
        let ticket = lane.waiting.remove(index)?;
        if lane.waiting.is_empty() {
            group.round_robin.retain(|other| *other != lane_id);
        }
        group.waiting -= 1;
        self.waiting -= 1;
        if group.waiting == 0 {
            self.round_robin.retain(|other| *other != group_id);
        }
        self.remove_if_idle(group_id, lane_id);
        Some(ticket)
    }

    fn remove_if_idle(&mut self, group_id: G, lane_id: W) {
        let Some(group) = self.groups.get_mut(&group_id) else { return };
        if group.lanes.get(&lane_id).is_some_and(|lane| lane.active == 0 && lane.waiting.is_empty()) {
            group.lanes.remove(&lane_id);
        }
        if group.lanes.is_empty() {
            self.groups.remove(&group_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn limits(max_active: usize, capacity: usize) -> RequestLimits {
        RequestLimits { max_active, capacity }
    }

    fn new_queue(lane: RequestLimits, group: RequestLimits, total: RequestLimits) -> FairQueue<u8, u8> {
        FairQueue::new(QueueLimits { lane, group, total })
    }

    #[test]
    fn a_flood_delays_nobody_else_by_more_than_a_turn() {
        let mut queue = new_queue(limits(9, 100), limits(9, 200), limits(1, 400));
        for ticket in 0..100 {
            queue.enqueue(1, 1, ticket).unwrap();
        }
        assert_eq!(queue.activate_next(), Some(0));
        assert_eq!(queue.activate_next(), None, "only one may be active");
        queue.enqueue(1, 2, 1000).unwrap();
        queue.enqueue(2, 1, 2000).unwrap();
        queue.enqueue(2, 1, 2001).unwrap();
        let mut order = Vec::new();
        let mut active = (1, 1);
        for _ in 0..6 {
            queue.release(active.0, active.1);
            let ticket = queue.activate_next().unwrap();
            active = match ticket {
                1000 => (1, 2),
                2000 | 2001 => (2, 1),
                _ => (1, 1),
            };
            order.push(ticket);
        }
        assert_eq!(order, [1, 2000, 1000, 2001, 2, 3]);
    }

    #[test]
    fn a_client_at_its_limit_is_skipped_and_keeps_its_position() {
        let mut queue = new_queue(limits(1, 10), limits(2, 20), limits(3, 30));
        for ticket in 0..3 {
            queue.enqueue(1, 1, ticket).unwrap();
        }
        queue.enqueue(1, 2, 10).unwrap();
        queue.enqueue(1, 3, 20).unwrap();
        queue.enqueue(2, 1, 30).unwrap();
        let activated: Vec<u64> = std::iter::from_fn(|| queue.activate_next()).collect();
        assert_eq!(activated, [0, 30, 10], "at most one per lane, two per group and three in total");
        queue.release(2, 1);
        assert_eq!(queue.activate_next(), None, "group 1 is at its limit");
        queue.release(1, 2);
        assert_eq!(queue.activate_next(), Some(20), "lane 1 is still at its limit");
        queue.release(1, 1);
        assert_eq!(queue.activate_next(), Some(1));
        queue.release(1, 3);
        assert_eq!(queue.activate_next(), None, "only lane 1 waits, and it is at its limit");
    }

    #[test]
    fn a_full_queue_evicts_from_the_longest_lane() {
        let mut queue = new_queue(limits(1, 4), limits(1, 5), limits(1, 7));
        for ticket in 0..4 {
            assert_eq!(queue.enqueue(1, 1, ticket), Ok(None));
        }
        assert_eq!(queue.enqueue(1, 1, 4), Err(QueueFull::Lane));
        assert_eq!(queue.enqueue(1, 2, 10), Ok(None));
        // The group is full, so the longest lane loses its last ticket to the shorter one.
        assert_eq!(queue.enqueue(1, 3, 20), Ok(Some((3, QueueFull::Group))));
        assert_eq!(queue.enqueue(1, 3, 21), Ok(Some((2, QueueFull::Group))));
        assert_eq!(queue.enqueue(1, 3, 22), Err(QueueFull::Group), "no other lane is longer");
        assert_eq!(queue.enqueue(1, 2, 11), Err(QueueFull::Group), "no lane is longer by two");
        assert_eq!(queue.enqueue(2, 1, 30), Ok(None));
        assert_eq!(queue.enqueue(2, 1, 31), Ok(None));
        assert_eq!(
            queue.enqueue(3, 1, 40),
            Ok(Some((21, QueueFull::All))),
            "the longest lane of the busiest group loses a ticket"
        );
        assert_eq!(queue.enqueue(2, 1, 32), Ok(Some((1, QueueFull::All))));
        assert_eq!(queue.enqueue(3, 1, 41), Ok(Some((32, QueueFull::All))));
        assert_eq!(queue.enqueue(3, 1, 42), Err(QueueFull::All), "no group is longer by two");
        assert_eq!(queue.waiting(), 7);
    }

    #[test]
    fn idle_clients_use_no_memory() {
        let mut queue = new_queue(limits(1, 4), limits(1, 5), limits(1, 6));
        for ticket in 0..3 {
            queue.enqueue(1, 1, ticket).unwrap();
        }
        queue.enqueue(2, 1, 3).unwrap();
        assert_eq!(queue.activate_next(), Some(0));
        queue.cancel(1, 1, 2);
        queue.cancel(1, 1, 2);
        queue.cancel(2, 1, 3);
        queue.release(1, 1);
        assert_eq!(queue.activate_next(), Some(1));
        assert_eq!(queue.activate_next(), None);
        queue.release(1, 1);
        queue.release(1, 1);
        assert_eq!((queue.waiting(), queue.active()), (0, 0));
        assert!(queue.groups.is_empty() && queue.round_robin.is_empty());
    }
}
