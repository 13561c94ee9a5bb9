//! Tests a partial partition: two members can't reach each other, but both reach the rest.

use anyhow::ensure;
use fairpost_tests::fault_injection::{FaultCluster, Link};
use fairpost_tests::{Settings, eventually};

use crate::scenario;
use crate::traffic::exchange;

async fn status_shows(world: &FaultCluster, code: i32, text: &str) -> anyhow::Result<()> {
    let shows = async || {
        let status = world.cluster.ctl("status").await.ok()?;
        (status.code == Some(code) && String::from_utf8_lossy(&status.out).contains(text)).then_some(())
    };
    eventually(text, shows).await
}

scenario!(a_broken_link_is_shown_and_survived, async {
    let mut world = FaultCluster::start("broken-link", Settings::default(), 8).await?;
    let leader = world.other_leader(usize::MAX).await?;
    let [one, between, other] = [1, 2, 3].map(|step| (leader + step) % 4);
    world.network.set_both(one, other, Link::CUT);
    status_shows(&world, 2, &format!("n{} can't reach n{}", one + 1, other + 1)).await?;
    let refused = world.cluster.ctl(&format!("member drain n{}", leader + 1)).await?;
    ensure!(refused.code != Some(0) && refused.err.contains("reach each other"), "{refused:?}");

    // The leadership goes to one end of the link, which reaches no majority once the old leader is gone.
    let transfer = format!("member step-down --to n{}", one + 1);
    let leads = async || {
        world.cluster.ctl(&transfer).await.ok()?;
        world.leader().await.filter(|leader| *leader == one)
    };
    eventually("the transfer", leads).await?;
    world.kill(leader)?;
    for node in [one, between, other] {
        exchange(&world, &world.cluster.client(node)?).await?;
    }
    ensure!(world.leader().await == Some(between), "only one member reaches a quorum");
    status_shows(&world, 2, "no more may fail").await?;

    world.network.set_both(between, other, Link::CUT);
    status_shows(&world, 3, "no quorum").await?;
    world.heal().await?;
    world.cluster.healthy().await?;
    world.finish();
    Ok(())
});
