//! Draws an accident, its victims and a procedure from a seed.

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Accident {
    /// The files with `kind` in their names are missing or garbled, in the databases with `database` in their paths.
    Files {
        kind: &'static str,
        database: &'static str,
        is_missing: bool,
        lasts: Lasts,
    },
    /// Each victim misses a mail.
    Lag,
    OperatorsClock {
        ahead_seconds: i64,
    },
    /// Each command is killed after this time, and run again.
    Interrupted {
        after_millis: u64,
    },
    /// Each command is run twice.
    Repeated,
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lasts {
    UntilProcedure,
    ThroughProcedure,
    Forever,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Running,
    Stopped,
    Killed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Procedure {
    Backup,
    Refresh,
    /// Replaces the first victim.
    Replacement,
    Recovery,
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) accident: Accident,
    pub(super) victims: Vec<usize>,
    /// The victims' state when the accident strikes.
    pub(super) state: State,
    /// Whether running victims are stopped or killed right afterwards.
    pub(super) restart: State,
    pub(super) procedure: Procedure,
    pub(super) has_history: bool,
}

pub(super) fn pick<T: Copy>(random: &mut ChaCha8Rng, all: &[T]) -> T {
    *all.choose(random).unwrap()
}

impl Plan {
    pub(super) fn draw(seed: u64) -> Self {
        use Procedure::{Backup, Recovery, Refresh, Replacement};
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let procedure = pick(random, &[Backup, Refresh, Replacement, Recovery]);
        // After a recovery, no server runs on the old files.
        let long_lasting = if procedure == Recovery { Lasts::Forever } else { Lasts::ThroughProcedure };
        let database = pick(random, &["", "", "witness", "witness", "ledger", "log", "history"]);
        let accident = match random.random_range(0..12) {
            0 => Accident::Lag,
            1 => Accident::OperatorsClock { ahead_seconds: pick(random, &[-86_400, -600, 600, 86_400]) },
            2 => Accident::Interrupted { after_millis: random.random_range(20..1500) },
            3 => Accident::Repeated,
            _ => Accident::Files {
                kind: pick(
                    random,
                    &[".log", ".log", ".log", ".sst", ".sst", ".sst", "MANIFEST", "CURRENT", ".json"],
                ),
                database,
                is_missing: random.random_ratio(2, 3),
                lasts: pick(random, &[Lasts::UntilProcedure, long_lasting, Lasts::Forever]),
            },
        };
        let count = pick(random, &[1, 2, 4, 4]);
        let victims = [0, 1, 2, 3].sample(random, count).copied().collect();
        let [state, restart] =
            [(); 2].map(|()| pick(random, &[State::Running, State::Stopped, State::Killed]));
        let has_history = database == "history" || random.random_ratio(1, 4);
        Self { accident, victims, state, restart, procedure, has_history }
    }

    pub(super) const fn lasts(&self) -> Lasts {
        if let Accident::Files { lasts, .. } = self.accident { lasts } else { Lasts::UntilProcedure }
    }
}

/// What runs if neither a seed nor a duration is given: all members crash, and lack their write-ahead logs for a while.
pub(super) fn default_seed() -> u64 {
    let accident =
        Accident::Files { kind: ".log", database: "", is_missing: true, lasts: Lasts::UntilProcedure };
    let wanted = (accident, 4, State::Killed, Procedure::Backup, false);
    let fits = |it: Plan| (it.accident, it.victims.len(), it.state, it.procedure, it.has_history) == wanted;
    (0..u64::MAX).find(|seed| fits(Plan::draw(*seed))).unwrap()
}
