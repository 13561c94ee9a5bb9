//! The main story, which fits on two screens.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use fairpost::internal::local_cluster::{self, Servers};
use fairpost::trust;
use mail_parser::MessageParser;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::extra_scenarios;
use super::mail_steps::DemoMail;
use super::narrated_commands::Excerpt::{Everything, FirstLines, LastLine, Nothing, Rows};
use super::narrated_commands::{DemoRun, TRUST_FILE};
use super::thief::Thief;

/// The exit codes of `fairpostctl status` for a working cluster: fine, or degraded (by a nearly full disk, say).
pub(super) const WORKING_EXIT_CODES: &[i32] = &[0, 2];
pub(super) const STATUS_COMMAND: &str = "fairpostctl status --dir cluster";

/// Runs the demo. Fails at the first unexpected result.
pub(super) async fn run(demo: &DemoRun) -> anyhow::Result<()> {
    demo.say(
        "Fairpost is a trusted third party for certified e-mail: Ben can read Anna's mail if and only if Anna can \
         prove that he accepted it. This demo runs real commands against a cluster on this machine.",
    )?;
    // One more server joins in the last chapters.
    let port = local_cluster::free_base_port(local_cluster::COUNT + 1)?;
    let mut servers = Box::pin(create_cluster(demo, port)).await?;
    let delivered_mail = Box::pin(deliver(demo)).await?;
    Box::pin(prove(&delivered_mail)).await?;
    let withdrawn_mail = Box::pin(withdraw(demo)).await?;
    Box::pin(steal_one_server(&withdrawn_mail, &delivered_mail)).await?;
    if demo.is_full_demo {
        Box::pin(extra_scenarios::steal_three_servers(&withdrawn_mail, &delivered_mail)).await?;
    }
    let killed_server = Box::pin(kill_leader(demo, &mut servers)).await?;
    if demo.is_full_demo {
        Box::pin(extra_scenarios::run(
            &delivered_mail,
            servers,
            &killed_server,
            port + local_cluster::COUNT + 1,
        ))
        .await?;
        demo.say("\nEvery step had the expected result, and the servers have been stopped.")?;
    } else {
        drop(servers);
        demo.say(
            "\nEvery step had the expected result, and the servers have been stopped. `fairpost demo --all` shows all \
             output, and adds a theft of three servers, CMP1, refusal, expiry, the replacement of a server and the \
             mail gateway.",
        )?;
    }
    demo.say(
        "A compromised server can also lie. In the source tree, `tools/test leader::` runs the tests with a lying \
         leader.",
    )
}

async fn create_cluster(demo: &DemoRun, port: u16) -> anyhow::Result<Servers> {
    demo.chapter(
        "Four servers create a key that none of them knows",
        "Distributed key generation (DKG) gives each server one share of the cluster's signing key. A signature needs \
         three of the four shares, so one server may be offline or compromised.",
    )?;
    let deadline_args = if demo.is_full_demo { extra_scenarios::SHORT_DEADLINES } else { "" };
    let init = format!("fairpostctl init --dir cluster --nodes 4 --base-port {port} {deadline_args}");
    demo.run(0, Nothing, init.trim_end()).await?;
    let mut servers = Servers::default();
    for number in 1..=local_cluster::COUNT {
        start_server(demo, &mut servers, &format!("n{number}"))?;
    }
    demo.run(0, FirstLines(1), "fairpostctl key ceremony --dir cluster").await?;
    demo.echo(&format!("export FAIRPOST_CLUSTER={TRUST_FILE}"))?;
    servers.ready(&trust::load(&demo.path(TRUST_FILE))?).await?;
    Ok(servers)
}

pub(super) fn start_server(demo: &DemoRun, servers: &mut Servers, name: &str) -> anyhow::Result<()> {
    let cluster = demo.path("cluster");
    let pid = servers.start(&cluster, name, &cluster)?;
    demo.echo(&format!("fairpostd run --config cluster/{name}/fairpostd.toml &    # pid {pid}"))
}

async fn deliver(demo: &DemoRun) -> anyhow::Result<DemoMail<'_>> {
    demo.chapter(
        "Anna seals a mail for Ben: she encrypts and signs it",
        "To decrypt it, Ben needs a signature that does not exist yet: the cluster's, on \"Ben has accepted this \
         mail\". With the protocol CMP1 that signature is enough for anybody who has the mail, whereas CMP2, used \
         here, also needs Ben's or Anna's key. The sealed mail travels as ordinary e-mail, and the servers never see \
         its content.",
    )?;
    demo.run(
        0,
        Nothing,
        "fairpost identity new anna@example.org --out anna.id --ca cluster/ca    # her keys",
    )
    .await?;
    demo.run(0, Nothing, "fairpost identity new ben@example.net --out ben.id --ca cluster/ca").await?;
    demo.run(0, Nothing, "fairpost identity card ben.id > ben.card    # his public keys").await?;
    let notice = DemoMail::seal(demo, "notice", "", FirstLines(1)).await?;

    demo.chapter(
        "Ben can't read it yet, and Anna has no proof yet",
        "Ben can see who sent it, but not its subject or text.",
    )?;
    notice.inspect().await?;
    notice.request_proof(1, LastLine).await?;

    demo.chapter(
        "Ben accepts the mail and reads it",
        "He signs a receipt. Once three servers have stored it, they release the signature that unlocks the mail.",
    )?;
    let opened = notice.accept().await?;
    let message = MessageParser::default().parse(&opened).context("the opened mail cannot be parsed")?;
    let text = message.body_text(0).context("the opened mail has no text")?;
    let words: Vec<&str> = text.split_whitespace().collect();
    demo.say(&format!("It is Anna's mail, byte for byte: \"{}\"", words.join(" ")))?;
    Ok(notice)
}

async fn prove(delivered_mail: &DemoMail<'_>) -> anyhow::Result<()> {
    let demo = delivered_mail.demo;
    demo.chapter(
        "Anna proves the delivery",
        "Anybody can verify her proof offline with the cluster's public keys (trust). It has her signature (NRO, \
         non-repudiation of origin), Ben's receipt (evidence), three servers' votes (quorum certificate), and the \
         cluster's signature that unlocked the mail (token). The last check decrypts the mail with it (opening).",
    )?;
    delivered_mail.request_proof(0, Nothing).await?;
    delivered_mail.verify("released", FirstLines(7)).await
}

async fn withdraw(demo: &DemoRun) -> anyhow::Result<DemoMail<'_>> {
    demo.chapter(
        "Anna withdraws a mail",
        "She can do so until Ben accepts it. Each mail gets exactly one outcome (verdict), so he is too late.",
    )?;
    let offer = DemoMail::seal(demo, "offer", "", Nothing).await?;
    demo.run(0, FirstLines(1), "fairpost withdraw --identity anna.id offer.sealed").await?;
    offer.fail_to_accept().await?;
    if demo.is_full_demo {
        offer.request_proof(0, Everything).await?;
        offer.verify("withdrawn", Everything).await?;
    }
    Ok(offer)
}

async fn steal_one_server(withdrawn: &DemoMail<'_>, delivered: &DemoMail<'_>) -> anyhow::Result<()> {
    let demo = delivered.demo;
    demo.chapter(
        "A thief steals one server's keys, but can't change a verdict",
        "He copies n1's real keys, cluster/n1/share.toml and identity.key, and gets Ben's key too. With n1's share he \
         signs \"Ben has accepted this mail\" for the withdrawn mail, and tries to decrypt it with that signature:",
    )?;
    let thief = Thief::steal(demo, &["n1"])?;
    ensure!(!thief.unlock(withdrawn)?, "one server's keys have unlocked a withdrawn mail");
    demo.say(
        "Next he forges a proof, with n1's vote and signature, that the delivered mail expired because Ben never \
         accepted it. The proof is rejected, since he would need the keys of two more servers:",
    )?;
    thief.forge_expiry(delivered, "forged.proof")?;
    demo.run(4, Rows(&["votes"]), "fairpost verify forged.proof --mail notice.sealed").await
}

/// Returns the name of the server that was killed.
async fn kill_leader(demo: &DemoRun, servers: &mut Servers) -> anyhow::Result<String> {
    let leader_name = |status: &Value| Some(status.get("leader")?.as_str()?.to_owned());
    let leader = poll(demo, WORKING_EXIT_CODES, STATUS_COMMAND, "a leader", leader_name).await?;
    demo.chapter(
        "One server crashes, and the cluster keeps working",
        &format!(
            "The Raft leader, {leader}, orders the requests. It is killed, and the other three elect a new one and \
             carry on."
        ),
    )?;
    if demo.is_full_demo {
        demo.run_any(WORKING_EXIT_CODES, Everything, STATUS_COMMAND).await?;
    }
    demo.echo(&format!("kill -9 {}", servers.kill(&leader)?))?;
    let reminder = DemoMail::seal(demo, "reminder", "", Nothing).await?;
    reminder.accept().await?;
    reminder.request_proof(0, Nothing).await?;
    reminder.verify("released", Rows(&["votes"])).await?;
    Ok(leader)
}

/// Runs a command silently until `find` finds what is `expected` in its JSON output.
pub(super) async fn poll<T>(
    demo: &DemoRun,
    exit_codes: &[i32],
    line: &str,
    expected: &str,
    find: impl Fn(&Value) -> Option<T>,
) -> anyhow::Result<T> {
    const TIMEOUT: Duration = Duration::from_secs(300);
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = find(&demo.json(exit_codes, line).await?) {
            return Ok(found);
        }
        ensure!(
            Instant::now() < deadline,
            "demo step timed out after {TIMEOUT:?}: the output of the command `{line}` did not show {expected}"
        );
        sleep(Duration::from_millis(500)).await;
    }
}
