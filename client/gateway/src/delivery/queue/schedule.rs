//! The backoff between polls for a mail's verdict.

use fairpost::{Span, Timestamp};

/// How often a cluster is polled.
#[derive(Clone, Copy, Debug)]
pub(super) struct PollSchedule {
    /// The pause is the time that a mail has waited, divided by this.
    part: u64,
    /// The shortest pause, in milliseconds.
    shortest: u64,
    longest: u64,
}

impl PollSchedule {
    /// For a mail whose recipient answers through another gateway or with their own software.
    pub(super) const ELSEWHERE: Self = Self { part: 10, shortest: 10_000, longest: 3_600_000 };
    /// For a mail whose recipient has a pickup page here and has signed nothing yet. An answer on that page is noticed
    /// at once, and hardly anybody answers in another way.
    pub(super) const HERE: Self = Self { part: 1, shortest: 60_000, longest: 6 * 3_600_000 };
    /// For a mail whose proof only a restored backup of the cluster can bring back.
    pub(super) const UNDECIDABLE: Self = Self { part: 1, shortest: 60_000, longest: 24 * 3_600_000 };

    pub(super) fn after(self, now: Timestamp, since: Timestamp) -> Timestamp {
        now.plus(Span::from_millis(
            (now.distance(since).millis() / self.part).clamp(self.shortest, self.longest),
        ))
    }
}

/// When to poll next for a mail that is undecided at `now`. Nobody can accept it from `expires` on, and the cluster can
/// declare it expired once `grace` has passed as well.
pub(super) fn next(
    pace: PollSchedule,
    now: Timestamp,
    created: Timestamp,
    expires: Timestamp,
    grace: Span,
) -> Timestamp {
    let end = expires.plus(grace);
    // From the end on each moment may bring the verdict: the cluster's clock may be another, or its servers be busy.
    let (pace, since) = if now < end { (pace, created) } else { (PollSchedule::ELSEWHERE, end) };
    let next = pace.after(now, since);
    [expires, end].into_iter().find(|edge| now < *edge && *edge < next).unwrap_or(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_grow_rare_and_meet_the_deadline() {
        let created = Timestamp::from_seconds(1_800_000_000).unwrap();
        let (expires, grace) = (created.plus(Span::from_seconds(3 * 86_400)), Span::from_seconds(60));
        let end = expires.plus(grace);
        for (pace, most) in [(PollSchedule::ELSEWHERE, 150), (PollSchedule::HERE, 25)] {
            let next = |now| next(pace, now, created, expires, grace);
            let mut asked = vec![created];
            while *asked.last().unwrap() < end {
                asked.push(next(*asked.last().unwrap()));
            }
            assert!(asked.contains(&expires) && asked.last() == Some(&end), "{asked:?}");
            assert!(asked.len() < most, "{}", asked.len());
            assert_eq!(next(end), end.plus(Span::from_seconds(10)));
        }
        // Who accepts elsewhere after an hour is not kept waiting for more than a few minutes.
        let hour = created.plus(Span::from_seconds(3600));
        let later = next(PollSchedule::ELSEWHERE, hour, created, expires, grace);
        assert!(later <= hour.plus(Span::from_seconds(360)));
    }
}
