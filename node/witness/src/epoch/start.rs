//! Which starts of the next epoch a member signs.
//!
//! An epoch takes every mail that was created after its start for a new one. So a start must be later than all that
//! earlier epochs can have voted for: this epoch by the clock and by the stored votes, and those before it by this
//! epoch's own boundary.

use fairpost_proto::ids::{Span, Timestamp};

/// The minimum time between the latest mail that this server can have voted for and the next epoch's start.
const MIN_START_MARGIN: Span = Span::from_seconds(5);

/// How much later than necessary a start is proposed, so that the others can sign it in time.
const PROPOSAL_MARGIN: Span = Span::from_seconds(20);

/// Whether the start time `start` is safely later than the creation of every mail that a server can have voted for when
/// its clock reads `now`.
pub fn is_in_time(start: Timestamp, now: Timestamp, skew: Span) -> bool {
    start >= StartWindow::new(now, skew, None).earliest
}

/// The start to propose now.
pub fn next_start(now: Timestamp, skew: Span) -> Timestamp {
    StartWindow::new(now, skew, None).proposal
}

/// The start of a recovered epoch, for a member that gets its new share when its clock reads `now`.
///
/// The lost servers have stopped by then, whatever time the operators have named. Their clocks were at most one `skew`
/// ahead of this one, their entries one more, and their mails a third.
pub fn start_after_loss(now: Timestamp, skew: Span) -> Timestamp {
    let latest_creation = now.plus(skew).plus(skew).plus(skew);
    Timestamp::from_seconds(latest_creation.seconds()).unwrap_or(latest_creation)
}

/// The starts that a member signs at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct StartWindow {
    pub(super) earliest: Timestamp,
    /// The start that the member signs in place of one outside the window.
    pub(super) proposal: Timestamp,
    /// New mails may wait from the earliest start that was signed until the one that counts, so all must be close.
    latest: Timestamp,
}

impl StartWindow {
    /// The window when the clock reads `now`: after the boundary, and after any mail that the member can have voted on.
    pub(super) fn new(now: Timestamp, skew: Span, boundary: Option<Timestamp>) -> Self {
        // Propose a start on a whole second, so that all mails that are created in one second belong to one epoch.
        let floor_to_second = |time: Timestamp| Timestamp::from_seconds(time.seconds()).unwrap_or(time);
        let after_boundary =
            boundary.map_or(Timestamp::EPOCH, |time| floor_to_second(time.plus(Span::from_seconds(1))));
        // An entry may be one skew ahead of this clock, and a mail one skew ahead of its entry.
        let latest_creation = now.plus(skew).plus(skew);
        let proposal = floor_to_second(latest_creation.plus(PROPOSAL_MARGIN)).max(after_boundary);
        Self {
            earliest: latest_creation.plus(MIN_START_MARGIN).max(after_boundary),
            proposal,
            latest: proposal.plus(skew).plus(PROPOSAL_MARGIN),
        }
    }

    pub(super) fn contains(&self, start: Timestamp) -> bool {
        (self.earliest..=self.latest).contains(&start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::after;

    #[test]
    fn every_window_lies_after_the_boundary() {
        let skew = Span::from_seconds(10);
        for boundary in (0..4000).map(after) {
            let [slow, fast] = [100, 110].map(|now| StartWindow::new(after(now), skew, Some(boundary)));
            assert!(slow.earliest > boundary && slow.earliest > after(120));
            assert!(slow.contains(fast.proposal) && fast.contains(slow.proposal), "honest members agree");
        }
    }
}
