//! Which starts of the next epoch a member signs.
//!
//! An epoch takes every mail that was created after its start for a new one. So a start must be later than all that
//! earlier epochs can have voted for: this epoch by the clock and by the stored votes, and those before it by this
//! epoch's own boundary.

use fairpost_proto::ids::{Span, Timestamp};

/// How much later than all that this server can have voted for the next epoch begins, at least.
const LEAD: Span = Span::from_seconds(5);

/// How much later than necessary a start is proposed, so that the others can sign it in time.
const MARGIN: Span = Span::from_seconds(20);

/// Whether the start time `from` is safely later than the creation of every mail that a server can have voted for when
/// its clock reads `now`.
pub fn is_in_time(from: Timestamp, now: Timestamp, skew: Span) -> bool {
    from >= StartWindow::new(now, skew, None).earliest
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
    let voted = now.plus(skew).plus(skew).plus(skew);
    Timestamp::from_seconds(voted.seconds()).unwrap_or(voted)
}

/// The starts that a member signs at one moment, from level 4 on.
#[derive(Clone, Copy, Debug)]
pub(super) struct StartWindow {
    pub(super) earliest: Timestamp,
    /// What it signs in place of a start outside the window.
    pub(super) proposal: Timestamp,
    /// New mails may wait from the earliest start that was signed until the one that counts, so all must be close.
    latest: Timestamp,
}

impl StartWindow {
    pub(super) fn new(now: Timestamp, skew: Span, boundary: Option<Timestamp>) -> Self {
        // What is created in a second belongs to one epoch.
        let whole = |time: Timestamp| Timestamp::from_seconds(time.seconds()).unwrap_or(time);
        let after_boundary = boundary.map_or(Timestamp::EPOCH, |it| whole(it.plus(Span::from_seconds(1))));
        let voted = now.plus(skew).plus(skew);
        let proposal = whole(voted.plus(MARGIN)).max(after_boundary);
        Self {
            earliest: voted.plus(LEAD).max(after_boundary),
            proposal,
            latest: proposal.plus(skew).plus(MARGIN),
        }
    }

    pub(super) fn contains(&self, from: Timestamp) -> bool {
        (self.earliest..=self.latest).contains(&from)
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
