//! The steps of a run, and how a seed chooses them.
//!
//! Three recoveries are known to be unsafe, and are never drawn: beside an old quorum that is unreachable or ignored,
//! after future-dated verdicts that are in no backup, and with every clock slow, including the operator's.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::super::plan::pick;

/// Indices into the list of members.
pub(super) type Servers = &'static [usize];

pub(super) const ALL: Servers = &[0, 1, 2, 3];
#[rustfmt::skip]
const SUBSETS: [Servers; 16] = [
    &[], &[0], &[1], &[2], &[3], &[0, 1], &[0, 2], &[0, 3], &[1, 2], &[1, 3], &[2, 3],
    &[0, 1, 2], &[0, 1, 3], &[0, 2, 3], &[1, 2, 3], ALL,
];

pub(super) const HOUR: i64 = 3600;
pub(super) const DAY: i64 = 24 * HOUR;
/// Longer than the retention period.
pub(super) const YEARS: i64 = 3 * 365 * DAY;

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// A mail is sealed, and its recipient tries to open it.
    TryDeliver,
    /// Like `TryDeliver`, but the mail must open.
    Deliver,
    /// The recipient tries to open a mail that was sealed before the first step.
    OpenPending,
    /// The sender asks for that mail's status.
    QueryPending,
    /// The recipient opens that mail, or learns that it has expired, however long that takes.
    DecidePending,
    /// The sender tries to withdraw every mail that has a verdict.
    WithdrawDecided,
    Propose(Change),
    /// The operator turns to the file of another change.
    TakeOtherChange,
    Apply {
        reach: Servers,
        mishap: Option<(Moment, Mishap)>,
    },
    Cancel {
        reach: Servers,
    },
    Reinstate {
        reach: Servers,
    },
    /// A change is proposed, and applied as its messages advise.
    Complete(Change),
    Kill(Servers),
    /// All servers that are down start.
    Launch,
    /// All clocks, also the operator's and the users', are this many seconds ahead from now on.
    Jump(i64),
    JumpOn(Servers, i64),
    /// This many seconds pass.
    Wait(i64),
    Recover(Recovery),
    /// The faults end, the operator follows the advice until `health` is fine, and a new mail must open.
    Repair,
    /// `health`, `status` and `doctor` fail with these words.
    ExpectAlarm(&'static str),
    /// `health` begins to fail with these words. A running server checks its clock against its log only once a second,
    /// and another alarm may come and go before that.
    AwaitAlarm(&'static str),
    /// The operator has followed exactly this advice so far, in alphabetical order.
    ExpectAdvice(&'static [&'static str]),
    /// The cluster serves its oldest proof, and a new backup has every proof that a stopped server has.
    ExpectProofs,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Refresh,
    Replace(usize),
}

/// A point in the course of `change apply`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Moment {
    AfterMillis(u64),
    SharesMade,
    FirstSignature,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Mishap {
    Interrupt,
    /// The command dies together with the servers that have signed.
    PowerCut,
    /// Another operator's cancellation overtakes the command at these servers.
    Cancel(Servers),
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Recovery {
    pub(super) still_running: Servers,
    /// The new machines with a wrong clock, and how many seconds it is ahead.
    pub(super) wrong_clocks: (Servers, i64),
    /// Whether the operator reads what `change apply` says only when it has ended.
    pub(super) is_unattended: bool,
}

pub(super) fn draw(seed: u64) -> Vec<Step> {
    let random = &mut ChaCha8Rng::seed_from_u64(seed);
    let mut steps = Vec::new();
    // Independent steps would seldom add up to a dangerous state, so episodes come first and are then disturbed.
    for _ in 0..random.random_range(1..=2) {
        steps.extend(if random.random() { disputed_change(random) } else { clock_jump(random) });
    }
    for _ in 0..random.random_range(0..4) {
        steps.insert(random.random_range(0..=steps.len()), disturbance(random));
    }
    if random.random_ratio(1, 4) {
        let still_running = pick(random, &SUBSETS);
        let wrong_clocks = (subset_or_all(random), pick(random, &[0, -600, -8 * HOUR, 300, 8 * HOUR]));
        steps.push(Step::Recover(Recovery { still_running, wrong_clocks, is_unattended: random.random() }));
    }
    steps
}

fn disputed_change(random: &mut ChaCha8Rng) -> Vec<Step> {
    let mut steps = vec![proposal(random)];
    if random.random() {
        steps.push(Step::Apply { reach: ALL, mishap: Some(mishap(random)) });
    }
    steps.extend([Step::Cancel { reach: pick(random, &SUBSETS) }, apply(random)]);
    for _ in 0..random.random_range(0..3) {
        steps.push(command(random));
    }
    steps
}

fn clock_jump(random: &mut ChaCha8Rng) -> Vec<Step> {
    let mut steps = vec![Step::Jump(offset(random))];
    for _ in 0..random.random_range(1..=2) {
        steps
            .push(pick(random, &[Step::TryDeliver, Step::TryDeliver, Step::OpenPending, Step::QueryPending]));
    }
    if random.random_ratio(1, 5) {
        steps.extend([proposal(random), apply(random)]);
    }
    steps.push(Step::Jump(0));
    if random.random() {
        steps.extend([Step::Kill(ALL), Step::Launch]);
    }
    if random.random_ratio(2, 3) {
        steps.extend([proposal(random), apply(random)]);
    }
    steps
}

fn disturbance(random: &mut ChaCha8Rng) -> Step {
    match random.random_range(0..8) {
        0 => Step::Kill(pick(random, &SUBSETS)),
        1 => Step::JumpOn(subset_or_all(random), offset(random)),
        // A change expires after a week.
        2 => Step::Wait(pick(random, &[60, 8 * DAY])),
        3 => command(random),
        _ => pick(random, &[Step::Launch, Step::TryDeliver, Step::WithdrawDecided]),
    }
}

fn command(random: &mut ChaCha8Rng) -> Step {
    match random.random_range(0..7) {
        0 => proposal(random),
        1 => Step::TakeOtherChange,
        2 => Step::Reinstate { reach: subset_or_all(random) },
        3 => Step::Cancel { reach: subset_or_all(random) },
        _ => apply(random),
    }
}

fn proposal(random: &mut ChaCha8Rng) -> Step {
    Step::Propose(if random.random_ratio(1, 4) {
        Change::Replace(pick(random, ALL))
    } else {
        Change::Refresh
    })
}

fn apply(random: &mut ChaCha8Rng) -> Step {
    Step::Apply { reach: subset_or_all(random), mishap: random.random_ratio(1, 3).then(|| mishap(random)) }
}

fn mishap(random: &mut ChaCha8Rng) -> (Moment, Mishap) {
    let early = Moment::AfterMillis(random.random_range(20..1500));
    let moment = pick(random, &[early, Moment::SharesMade, Moment::FirstSignature, Moment::FirstSignature]);
    let cancel = Mishap::Cancel(pick(random, &SUBSETS));
    (moment, pick(random, &[Mishap::Interrupt, Mishap::PowerCut, cancel]))
}

fn subset_or_all(random: &mut ChaCha8Rng) -> Servers {
    if random.random_ratio(2, 5) { pick(random, &SUBSETS) } else { ALL }
}

fn offset(random: &mut ChaCha8Rng) -> i64 {
    pick(random, &[-600, 210, 300, 8 * HOUR, 2 * DAY, YEARS])
}
