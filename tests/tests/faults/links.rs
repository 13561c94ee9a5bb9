//! Tests faults of single links: a partial partition, and paths that lose large packets.

use anyhow::ensure;
use fairpost_tests::fault_injection::{FaultCluster, Link};
use fairpost_tests::{Settings, eventually};

use crate::scenario;
use crate::traffic::exchange;

async fn wait_for_status(testbed: &FaultCluster, code: i32, text: &str) -> anyhow::Result<()> {
    let shows = async || {
        let status = testbed.cluster.ctl("status").await.ok()?;
        (status.code == Some(code) && String::from_utf8_lossy(&status.out).contains(text)).then_some(())
    };
    eventually(&format!("{text:?} with exit code {code} from `status`"), shows).await
}

scenario!(a_broken_link_is_shown_and_survived, async {
    let mut testbed = FaultCluster::start("broken-link", Settings::default(), 8).await?;
    let leader = testbed.wait_for_leader().await?;
    let [one, middle, other] = [1, 2, 3].map(|step| (leader + step) % 4);
    testbed.network.set_both(one, other, Link::CUT);
    wait_for_status(&testbed, 2, &format!("n{} can't reach n{}", one + 1, other + 1)).await?;
    let output = testbed.cluster.ctl(&format!("member drain n{}", leader + 1)).await?;
    ensure!(output.code != Some(0) && output.err.contains("reach each other"), "{output:?}");

    // The leadership goes to one end of the link, which reaches no majority once the old leader is gone.
    let transfer = format!("member step-down --to n{}", one + 1);
    let transfer_leadership = async || {
        testbed.cluster.ctl(&transfer).await.ok()?;
        testbed.leader().await.filter(|leader| *leader == one)
    };
    eventually("the leadership transfer", transfer_leadership).await?;
    testbed.kill(leader)?;
    for node in [one, middle, other] {
        exchange(&testbed, &testbed.cluster.client(node)?).await?;
    }
    ensure!(testbed.leader().await == Some(middle), "only one member reaches a quorum");
    wait_for_status(&testbed, 2, "no more may fail").await?;

    testbed.network.set_both(middle, other, Link::CUT);
    wait_for_status(&testbed, 3, "no quorum").await?;
    testbed.heal().await?;
    testbed.cluster.wait_healthy().await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(
    #[ignore = "system, ci"]
    drain_relies_on_no_stuck_follower,
    async {
        let settings = Settings { skew_millis: 10_000, slow_elections: true, ..Settings::default() };
        let testbed = FaultCluster::start("stuck-follower", settings, 9).await?;
        let leader = testbed.wait_for_leader().await?;
        let [stuck, other] = [1, 2].map(|step| (leader + step) % 4 + 1);
        testbed.network.set_node(stuck - 1, Link::WRONG_MTU);
        exchange(&testbed, &testbed.cluster.client(leader)?).await?;

        // The refusal does not wait for the alarm.
        let output = testbed.cluster.ctl(&format!("member drain n{other}")).await?;
        ensure!(
            output.code == Some(2) && output.err.contains(&format!("behind with the log: n{stuck}")),
            "{output:?}"
        );
        wait_for_status(&testbed, 2, " behind").await?;
        wait_for_status(&testbed, 2, "no more may fail").await?;
        let run_successfully = async |command: String| {
            let output = testbed.cluster.ctl(&command).await?;
            ensure!(output.code == Some(0), "{command}: {output:?}");
            Ok(())
        };
        for (member, flag) in [(other, " --force"), (other, " --undo"), (stuck, ""), (stuck, " --undo")] {
            run_successfully(format!("member drain n{member}{flag}")).await?;
        }
        run_successfully("member step-down".into()).await?;

        testbed.network.set_all(Link::CLEAR);
        testbed.cluster.wait_healthy().await?;
        run_successfully(format!("member drain n{other}")).await?;
        testbed.mark_passed();
        Ok(())
    }
);
