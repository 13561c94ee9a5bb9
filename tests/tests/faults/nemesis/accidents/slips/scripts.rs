//! Fixed sequences that have stopped version 0.4.0, or made it decide a mail twice. Each ends with the same repair and
//! checks as a drawn one.

use super::steps::Change::{Refresh, Replace};
use super::steps::Step::{
    Apply, AwaitAlarm, Cancel, Complete, DecidePending, Deliver, ExpectAdvice, ExpectAlarm, ExpectProofs,
    Jump, Kill, Launch, Propose, Recover, Repair,
};
use super::steps::{ALL, DAY, HOUR, Mishap, Moment, Recovery, Servers, Step, YEARS};
use crate::scenario;

async fn script(steps: &[Step]) -> anyhow::Result<()> {
    super::machines::enable_firewall()?;
    // In the sandbox, the test's name follows `--exact`.
    let test = std::env::args().nth(2).unwrap();
    Box::pin(super::play(test.rsplit(':').next().unwrap(), steps)).await.map(|end| eprintln!("{end}"))
}

const APPLY: Step = Apply { reach: ALL, mishap: None };
const LOG_IS_AHEAD: Step = ExpectAlarm("log is dated");

const fn recover_with_clocks(servers: Servers, ahead: i64) -> Step {
    Recover(Recovery { still_running: &[], wrong_clocks: (servers, ahead), is_unattended: false })
}

scenario!(a_half_cancelled_change_stops_nothing, async {
    script(&[Propose(Refresh), Apply { reach: &[0, 1], mishap: None }, Cancel { reach: &[0, 1] }, APPLY])
        .await
});

scenario!(a_cancellation_after_a_signature_stops_nothing, async {
    script(&[
        Propose(Refresh),
        Apply { reach: ALL, mishap: Some((Moment::FirstSignature, Mishap::PowerCut)) },
        Cancel { reach: &[2, 3] },
    ])
    .await
});

scenario!(a_recovery_waits_until_old_servers_stop, async {
    script(&[
        Recover(Recovery { still_running: ALL, ..Recovery::default() }),
        ExpectAdvice(&["stop old servers"]),
    ])
    .await
});

scenario!(a_recovery_names_four_slow_clocks, async {
    script(&[recover_with_clocks(ALL, -600), Repair, ExpectAdvice(&["correct clocks"])]).await
});

scenario!(a_recovery_names_one_fast_clock, async {
    script(&[recover_with_clocks(&[1], 8 * HOUR), Repair, ExpectAdvice(&["correct clocks"])]).await
});

scenario!(a_recovery_names_two_fast_clocks, async {
    script(&[recover_with_clocks(&[1, 2], 8 * HOUR), Repair, ExpectAdvice(&["correct clocks"])]).await
});

scenario!(one_fast_clock_blocks_no_recovery, async {
    script(&[Recover(Recovery { still_running: &[], wrong_clocks: (&[1], 8 * HOUR), is_unattended: true })])
        .await
});

scenario!(a_refresh_waits_for_future_mails, async {
    script(&[Jump(300), Deliver, Jump(0), Complete(Refresh)]).await
});

scenario!(restarted_servers_remember_future_mails, async {
    script(&[Jump(210), Deliver, Kill(ALL), Jump(0), Launch, Propose(Refresh), APPLY]).await
});

scenario!(a_recovery_waits_for_future_mails, async {
    script(&[Jump(HOUR), Deliver, Recover(Recovery::default()), ExpectAdvice(&["wait"])]).await
});

scenario!(a_refresh_ends_a_stall_of_days, async {
    script(&[
        Jump(2 * DAY),
        DecidePending,
        Kill(ALL),
        Jump(0),
        Launch,
        LOG_IS_AHEAD,
        Repair,
        ExpectAdvice(&["refresh"]),
    ])
    .await
});

scenario!(every_procedure_works_after_a_long_jump, super::LIMIT + super::AROUND, async {
    script(&[
        Jump(YEARS),
        DecidePending,
        Jump(0),
        AwaitAlarm("log is dated"),
        LOG_IS_AHEAD,
        Repair,
        Kill(ALL),
        Repair,
        Complete(Replace(3)),
        Repair,
        Recover(Recovery::default()),
        Repair,
        ExpectAdvice(&["refresh"]),
    ])
    .await
});

// Operators who can't wait for years move to a new cluster, and keep this backup.
scenario!(a_cluster_stalled_for_years_keeps_proofs, async {
    script(&[
        Jump(YEARS),
        Deliver,
        Jump(0),
        Propose(Refresh),
        APPLY,
        Kill(ALL),
        Launch,
        LOG_IS_AHEAD,
        ExpectProofs,
    ])
    .await
});
