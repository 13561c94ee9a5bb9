//! The main story, which fits on two screens.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use fairpost::local_cluster::{self, Servers};
use fairpost::trust;
use mail_parser::MessageParser;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::extra_scenarios;
use super::mail_steps::DemoMail;
use super::narrated_commands::{DemoRun, EVERYTHING, LAST_LINE, NOTHING, TRUST_FILE, first};

/// The exit codes of `fairpostctl status` for a working cluster: fine, or degraded (by a nearly full disk, say).
pub(super) const WORKING: &[i32] = &[0, 2];
pub(super) const STATUS: &str = "fairpostctl status --dir cluster";

/// Runs the demo. Fails at the first unexpected result.
pub(super) async fn tell(scene: &DemoRun) -> anyhow::Result<()> {
    scene.say(
        "Fairpost is a trusted third party for certified e-mail: Ben can read Anna's mail if and only if Anna can \
         prove that he accepted it. This demo runs real commands against a cluster on this machine.",
    )?;
    // One more server joins in the last chapters.
    let port = local_cluster::free_base_port(local_cluster::COUNT + 1)?;
    let mut nodes = Box::pin(create_cluster(scene, port)).await?;
    let notice = Box::pin(deliver(scene)).await?;
    Box::pin(prove(&notice)).await?;
    Box::pin(withdraw(scene)).await?;
    let killed = Box::pin(kill_leader(scene, &mut nodes)).await?;
    if scene.all {
        Box::pin(extra_scenarios::tell(&notice, nodes, &killed, port + local_cluster::COUNT + 1)).await?;
        return scene.say("\nEvery step had the expected result. The servers have been stopped.");
    }
    drop(nodes);
    scene.say(
        "\nEvery step had the expected result, and the servers have been stopped. `fairpost demo --all` shows the \
         complete output and adds refusal, expiry, the replacement of a server and the mail gateway.",
    )
}

async fn create_cluster(scene: &DemoRun, port: u16) -> anyhow::Result<Servers> {
    scene.chapter(
        "Four servers create a key that none of them knows",
        "Distributed key generation (DKG) gives each server one share of the cluster's signing key. A signature needs \
         three of the four shares, so one server may be offline or compromised.",
    )?;
    let rules = if scene.all { extra_scenarios::SHORT_DEADLINES } else { "" };
    let init = format!("fairpostctl init --dir cluster --nodes 4 --base-port {port} {rules}");
    scene.run(0, NOTHING, init.trim_end()).await?;
    let mut nodes = Servers::default();
    for number in 1..=local_cluster::COUNT {
        start_server(scene, &mut nodes, &format!("n{number}"))?;
    }
    scene.run(0, first(1), "fairpostctl key ceremony --dir cluster").await?;
    scene.echo(&format!("export FAIRPOST_CLUSTER={TRUST_FILE}"))?;
    nodes.ready(&trust::load(&scene.path(TRUST_FILE))?).await?;
    Ok(nodes)
}

pub(super) fn start_server(scene: &DemoRun, nodes: &mut Servers, name: &str) -> anyhow::Result<()> {
    let cluster = scene.path("cluster");
    let id = nodes.start(&cluster, name, &cluster)?;
    scene.echo(&format!("fairpostd run --config cluster/{name}/fairpostd.toml &    # pid {id}"))
}

async fn deliver(scene: &DemoRun) -> anyhow::Result<DemoMail<'_>> {
    scene.chapter(
        "Anna seals a mail for Ben",
        "Decrypting it requires Ben's key and a signature that does not exist yet: the cluster's, on \"Ben has \
         accepted this mail\". The sealed mail travels as ordinary e-mail, and the servers never see its content.",
    )?;
    scene.run(0, NOTHING, "fairpost identity new anna@example.org --out anna.id --ca cluster/ca").await?;
    scene.run(0, NOTHING, "fairpost identity new ben@example.net --out ben.id --ca cluster/ca").await?;
    scene.run(0, NOTHING, "fairpost identity card ben.id > ben.card").await?;
    let notice = DemoMail::seal(scene, "notice", "", first(1)).await?;

    scene.chapter(
        "Ben can't read it yet, and Anna has no proof yet",
        "Ben can see who sent it, but not its subject or text.",
    )?;
    notice.inspect().await?;
    notice.request_proof(1, LAST_LINE).await?;

    scene.chapter(
        "Ben accepts the mail and reads it",
        "He signs a receipt. Once three servers have stored it, they release the signature that unlocks the mail.",
    )?;
    let opened = notice.accept().await?;
    let message = MessageParser::default().parse(&opened).context("the opened mail cannot be parsed")?;
    let text = message.body_text(0).context("the opened mail has no text")?;
    let words: Vec<&str> = text.split_whitespace().collect();
    scene.say(&format!("It is Anna's mail, byte for byte: \"{}\"", words.join(" ")))?;
    Ok(notice)
}

async fn prove(notice: &DemoMail<'_>) -> anyhow::Result<()> {
    let scene = notice.scene;
    scene.chapter(
        "Anna proves the delivery",
        "The same signature is part of her proof. Anybody can verify it offline with the cluster's trust file.",
    )?;
    notice.request_proof(0, NOTHING).await?;
    notice.verify("released", first(7)).await?;

    scene.chapter("A forged proof is rejected", "In this copy, one bit of Ben's signature is flipped.")?;
    notice.forge().await
}

async fn withdraw(scene: &DemoRun) -> anyhow::Result<()> {
    scene.chapter(
        "Anna withdraws a mail",
        "She can do so until Ben accepts it. Each mail gets exactly one verdict, so he is too late.",
    )?;
    let offer = DemoMail::seal(scene, "offer", "", NOTHING).await?;
    scene.run(0, first(1), "fairpost withdraw --identity anna.id offer.sealed").await?;
    offer.fail_to_accept().await?;
    if scene.all {
        offer.request_proof(0, EVERYTHING).await?;
        offer.verify("withdrawn", EVERYTHING).await?;
    }
    Ok(())
}

/// Returns the name of the server that was killed.
async fn kill_leader(scene: &DemoRun, nodes: &mut Servers) -> anyhow::Result<String> {
    let has_leader = |status: &Value| Some(status.get("leader")?.as_str()?.to_owned());
    let leader = poll(scene, WORKING, STATUS, "a leader", has_leader).await?;
    scene.chapter(
        "One server crashes, and the cluster keeps working",
        &format!(
            "The Raft leader, {leader}, is killed. The other three elect a new one and deliver the next mail."
        ),
    )?;
    if scene.all {
        scene.run_any(WORKING, EVERYTHING, STATUS).await?;
    }
    scene.echo(&format!("kill -9 {}", nodes.kill(&leader)?))?;
    let reminder = DemoMail::seal(scene, "reminder", "", NOTHING).await?;
    reminder.accept().await?;
    reminder.request_proof(0, first(1)).await?;
    reminder.verify("released", NOTHING).await?;
    scene.say("The proof is valid, with the votes of the three remaining servers.")?;
    Ok(leader)
}

/// Runs a command silently until `find` finds what is `expected` in its JSON output.
pub(super) async fn poll<T>(
    scene: &DemoRun,
    codes: &[i32],
    line: &str,
    expected: &str,
    find: impl Fn(&Value) -> Option<T>,
) -> anyhow::Result<T> {
    const TIMEOUT: Duration = Duration::from_secs(300);
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = find(&scene.json(codes, line).await?) {
            return Ok(found);
        }
        ensure!(
            Instant::now() < deadline,
            "demo step timed out after {TIMEOUT:?}: the output of the command `{line}` did not show {expected}"
        );
        sleep(Duration::from_millis(500)).await;
    }
}
