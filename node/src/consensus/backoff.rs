//! Exponential backoff of the election timeout. Pure: the time is passed in.
//!
//! The timeout doubles when it has proved too short: the same leader was heard again after a longer silence, or an
//! election of this node brought no leader. It halves after a period without a silence that would then be too long.

use std::time::{Duration, Instant};

use super::types::Vote;

/// The largest backoff factor. A Byzantine leader can force it, so it bounds the time until an election.
pub(super) const MAX_FACTOR: u32 = 8;
/// The period after which the factor halves, in maximum election timeouts.
const HALF_LIFE_IN_TIMEOUTS: u32 = 20;

pub(super) struct Backoff {
    /// The shortest and the longest configured timeout.
    timeout_range: (Duration, Duration),
    /// The factor, and since when it has not been needed.
    factor: Option<(u32, Instant)>,
    /// The leader that was heard last, and when.
    last_contact: Option<(Vote, Instant)>,
}

impl Backoff {
    pub(super) const fn new(election_min: Duration, election_max: Duration) -> Self {
        Self { timeout_range: (election_min, election_max), factor: None, last_contact: None }
    }

    /// The current multiplier of the configured timeouts.
    pub(super) fn factor(&self, now: Instant) -> u32 {
        let Some((factor, since)) = self.factor else { return 1 };
        let halvings = now
            .saturating_duration_since(since)
            .div_duration_f64(self.timeout_range.1 * HALF_LIFE_IN_TIMEOUTS);
        factor.checked_shr(halvings as u32).unwrap_or_default().max(1)
    }

    pub(super) fn last_contact_at(&self) -> Option<Instant> {
        self.last_contact.map(|(_, at)| at)
    }

    /// Records a message from a leader, and adapts the factor to the time since its previous one.
    pub(super) fn record_contact(&mut self, leader_vote: Vote, now: Instant) {
        let Some((_, previous_at)) = self
            .last_contact
            .replace((leader_vote, now))
            .filter(|(previous_vote, _)| *previous_vote == leader_vote)
        else {
            return;
        };
        let (silence, factor) = (now.saturating_duration_since(previous_at), self.factor(now));
        let timeout = self.timeout_range.0 * factor;
        if silence > timeout {
            self.double(now);
        } else if silence > timeout / 2 {
            self.factor = Some((factor, now));
        }
    }

    pub(super) fn double(&mut self, now: Instant) {
        self.factor = Some(((self.factor(now) * 2).min(MAX_FACTOR), now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The factor after each of these silences of one leader, in milliseconds.
    fn factors(backoff: &mut Backoff, now: &mut Instant, silences: &[u64]) -> Vec<u32> {
        let factor_after = |silence: &u64| {
            *now += Duration::from_millis(*silence);
            backoff.record_contact(Vote::new_committed(1, 1), *now);
            backoff.factor(*now)
        };
        silences.iter().map(factor_after).collect()
    }

    #[test]
    fn the_timeout_grows_until_silences_fit_it() {
        let (mut backoff, mut now) = (Backoff::new(SECOND / 2, SECOND), Instant::now());
        assert_eq!(factors(&mut backoff, &mut now, &[0, 150, 1400, 1400, 1400]), [1, 1, 2, 4, 4]);
        assert_eq!(factors(&mut backoff, &mut now, &[1400; 100]), [4; 100], "the factor stays high");
        assert_eq!(factors(&mut backoff, &mut now, &[9000, 9000]), [MAX_FACTOR; 2]);
    }

    #[test]
    fn the_timeout_shrinks_under_a_steady_leader() {
        let (mut backoff, mut now) = (Backoff::new(SECOND / 2, SECOND), Instant::now());
        (0..3).for_each(|_| backoff.double(now));
        let mut steady = factors(&mut backoff, &mut now, &[100; 700]);
        steady.dedup();
        assert_eq!(steady, [8, 4, 2, 1]);
    }

    #[test]
    fn a_dead_leader_causes_no_backoff() {
        let (mut backoff, now) = (Backoff::new(SECOND / 2, SECOND), Instant::now());
        backoff.record_contact(Vote::new_committed(1, 1), now);
        backoff.record_contact(Vote::new_committed(2, 3), now + SECOND * 2);
        assert_eq!(backoff.factor(now + SECOND * 2), 1);
    }
}
