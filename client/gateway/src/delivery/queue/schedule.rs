//! The backoff between polls for a mail's verdict.

use fairpost::{Span, Timestamp};

/// How often a cluster is polled.
#[derive(Clone, Copy, Debug)]
pub(super) struct PollSchedule {
    /// The interval is the time that a mail has waited, divided by this.
    age_divisor: u64,
    min_millis: u64,
    max_millis: u64,
}

impl PollSchedule {
    /// For a mail whose recipient answers through another gateway or with their own software.
    pub(super) const FREQUENT: Self = Self { age_divisor: 10, min_millis: 10_000, max_millis: 3_600_000 };
    /// For a mail whose recipient has a pickup page here and has signed nothing yet. An answer on that page is noticed
    /// at once, and hardly anybody answers in another way.
    pub(super) const INFREQUENT: Self =
        Self { age_divisor: 1, min_millis: 60_000, max_millis: 6 * 3_600_000 };
    /// For a mail whose proof only a restored backup of the cluster can bring back.
    pub(super) const UNDECIDABLE: Self =
        Self { age_divisor: 1, min_millis: 60_000, max_millis: 24 * 3_600_000 };

    pub(super) fn next_poll_at(self, now: Timestamp, waiting_since: Timestamp) -> Timestamp {
        now.plus(Span::from_millis(
            (now.distance(waiting_since).millis() / self.age_divisor).clamp(self.min_millis, self.max_millis),
        ))
    }
}

/// When to poll next for a mail that is undecided at `now`. Nobody can accept it from `expires` on, and the cluster can
/// declare it expired once `grace` has passed as well.
pub(super) fn next_poll_at(
    schedule: PollSchedule,
    now: Timestamp,
    last_activity_at: Timestamp,
    expires: Timestamp,
    grace: Span,
) -> Timestamp {
    let grace_end = expires.plus(grace);
    // After the grace period the verdict is overdue only by clock skew or load, so the backoff starts again.
    let (schedule, waiting_since) =
        if now < grace_end { (schedule, last_activity_at) } else { (PollSchedule::FREQUENT, grace_end) };
    let scheduled_at = schedule.next_poll_at(now, waiting_since);
    [expires, grace_end]
        .into_iter()
        .find(|deadline| now < *deadline && *deadline < scheduled_at)
        .unwrap_or(scheduled_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_back_off_but_do_not_skip_the_deadline() {
        let created = Timestamp::from_seconds(1_800_000_000).unwrap();
        let (expires, grace) = (created.plus(Span::from_seconds(3 * 86_400)), Span::from_seconds(60));
        let end = expires.plus(grace);
        for (pace, max_polls) in [(PollSchedule::FREQUENT, 150), (PollSchedule::INFREQUENT, 25)] {
            let next = |now| next_poll_at(pace, now, created, expires, grace);
            let mut polls = vec![created];
            while *polls.last().unwrap() < end {
                polls.push(next(*polls.last().unwrap()));
            }
            assert!(polls.contains(&expires) && polls.last() == Some(&end), "{polls:?}");
            assert!(polls.len() < max_polls, "{}", polls.len());
            assert_eq!(next(end), end.plus(Span::from_seconds(10)));
        }
        // After an hour, an acceptance at another provider is still noticed within minutes.
        let hour = created.plus(Span::from_seconds(3600));
        let later = next_poll_at(PollSchedule::FREQUENT, hour, created, expires, grace);
        assert!(later <= hour.plus(Span::from_seconds(360)));
    }
}
