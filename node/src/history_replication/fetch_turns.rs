//! Shares the time for fetching among the sources, so that one that stalls, trickles or never ends delays the others
//! only by its own turn. Pure.
//!
//! The source that has used the least time without finishing goes next. Turns grow with that time, so a long fetch that
//! cannot resume completes in the end.

use std::collections::BTreeMap;
use std::time::Duration;

use fairpost_proto::ids::KeyId;

pub(super) const INITIAL_TURN_LENGTH: Duration = Duration::from_secs(15);
/// A turn that brought no verdict or proof counts this many times.
const NO_PROGRESS_PENALTY: u32 = 8;

#[derive(Default)]
pub(super) struct FetchTurns(BTreeMap<KeyId, Duration>);

impl FetchTurns {
    /// How long the next fetch from `source` may last. The source with the shortest turn goes first, and also cuts
    /// short a longer turn that is under way.
    pub(super) fn length(&self, source: KeyId) -> Duration {
        // Round down to whole turns, so that a quick failure does not override the ranking of the offers.
        let used_seconds = self.0.get(&source).map_or(0, Duration::as_secs);
        INITIAL_TURN_LENGTH + Duration::from_secs(used_seconds - used_seconds % INITIAL_TURN_LENGTH.as_secs())
    }

    pub(super) fn record_unfinished(&mut self, source: KeyId, elapsed: Duration, made_progress: bool) {
        *self.0.entry(source).or_default() +=
            if made_progress { elapsed } else { elapsed * NO_PROGRESS_PENALTY };
    }

    pub(super) fn record_finished(&mut self, source: KeyId) {
        self.0.remove(&source);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestSigners;

    #[test]
    fn a_trickling_source_gets_only_its_share() {
        let (world, mut turns) = (TestSigners::new(), FetchTurns::default());
        let mut used = [Duration::ZERO; 2];
        while used[1] < Duration::from_secs(86_400) {
            let next = (0..2).min_by_key(|source| turns.length(world.key(*source))).unwrap();
            let turn = turns.length(world.key(next));
            turns.record_unfinished(world.key(next), turn, true);
            used[next] += turn;
            assert!(used[0] <= 2 * used[1] + INITIAL_TURN_LENGTH, "{used:?}");
        }
    }
}
