//! The part of the story in which a dead server is replaced.

use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::nodes::Nodes;
use super::scene::Scene;
use super::story::WORKS;

/// How long the hand-over and the newcomer's catch-up may take.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Replaces the member `dead` by n5 at this port, which then proves the first mail alone.
pub(super) async fn tell(scene: &Scene, nodes: &mut Nodes, dead: &str, port: u16) -> anyhow::Result<()> {
    scene.part("9. The dead server is replaced, and the first mail keeps its proof")?;
    scene.say(
        "A new machine makes its keys and starts. An operator proposes, approves and applies the change:",
    )?;
    let address = format!("127.0.0.1:{port}");
    let init = format!(
        "fairpostctl node init --dir cluster/n5 --name n5 --address {address} --listen {address} \
         --joins cluster/cluster.trust > n5.card"
    );
    scene.run(0, &init).await?;
    let id = nodes.add(&scene.path("cluster"), "n5")?;
    scene
        .list(&format!("    $ fairpostd run --config cluster/n5/fairpostd.toml &\n      process {id}\n\n"))?;
    scene
        .run(0, &format!("fairpostctl member replace --dir cluster {dead} --with n5.card > cluster.change"))
        .await?;
    scene.run(0, "fairpostctl change approve --dir cluster cluster.change").await?;
    scene.run(0, "fairpostctl change apply --dir cluster cluster.change").await?;
    scene.say(
        "That is all. n5 fetches and verifies the history by itself. (The demo waits for that, about 40 s.)",
    )?;
    let end = Instant::now() + TIMEOUT;
    while !Box::pin(newcomer_holds_history(scene)).await? {
        ensure!(Instant::now() < end, "expected n5 to hold the history within {TIMEOUT:?}");
        sleep(Duration::from_millis(500)).await;
    }
    scene.run_any(WORKS, "fairpostctl status --dir cluster").await?;
    scene.say("Now all servers that saw the first mail are killed. n5 alone gives Anna her proof:")?;
    for (name, _) in nodes.list().into_iter().filter(|(name, _)| name != "n5") {
        scene.list(&format!("    $ kill -9 {}\n\n", nodes.kill(&name)?))?;
    }
    scene
        .run(0, "fairpost proof --identity anna.id --cluster cluster/cluster.trust first.eml > again.proof")
        .await?;
    scene.run(0, "fairpost verify --cluster cluster/cluster.trust again.proof --mail first.eml").await?;
    Ok(())
}

async fn newcomer_holds_history(scene: &Scene) -> anyhow::Result<bool> {
    let Some(report) = scene.try_quietly(WORKS, "fairpostctl status --dir cluster -o json").await? else {
        return Ok(false);
    };
    let report: Value = serde_json::from_str(&report)?;
    let holders = report.pointer("/history/0/holders").and_then(Value::as_array);
    Ok(holders.is_some_and(|holders| holders.iter().any(|name| name == "n5")))
}
