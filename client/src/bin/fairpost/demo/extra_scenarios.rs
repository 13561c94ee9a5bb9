//! The chapters that `--all` adds to the main story.

use anyhow::ensure;
use fairpost::internal::local_cluster::{self, Servers};
use serde_json::Value;

use super::mail_steps::DemoMail;
use super::main_scenario::{STATUS_COMMAND, WORKING_EXIT_CODES, poll, start_server};
use super::narrated_commands::Excerpt::Everything;
use super::narrated_commands::{DemoRun, TRUST_FILE};
use super::thief::Thief;

/// Arguments of `fairpostctl init` that let a mail expire within seconds.
pub(super) const SHORT_DEADLINES: &str = "--grace-ms 3000 --shortest-lifetime-s 1 --skew-ms 10000";

/// Continues after `killed_server` has crashed. `notice` was delivered; `port` is free for a new server.
pub(super) async fn run(
    notice: &DemoMail<'_>,
    mut servers: Servers,
    killed_server: &str,
    port: u16,
) -> anyhow::Result<()> {
    let demo = notice.demo;
    Box::pin(audit(demo)).await?;
    Box::pin(cmp1(demo)).await?;
    Box::pin(refuse(demo)).await?;
    Box::pin(expire(demo)).await?;
    Box::pin(replace_server(notice, &mut servers, killed_server, port)).await?;
    drop(servers);
    Box::pin(run_gateway_demo(demo)).await
}

/// Shows that the thief of the main story fails only because he has too few keys.
pub(super) async fn steal_three_servers(
    withdrawn: &DemoMail<'_>,
    delivered: &DemoMail<'_>,
) -> anyhow::Result<()> {
    let demo = delivered.demo;
    demo.chapter(
        "With three servers' keys, the same thief succeeds",
        "Four servers tolerate only one that is compromised, so each should have a different owner. Two could trick \
         the other two into different verdicts, and three need no help. The thief repeats both attempts \
         with the keys of n1, n2 and n4:",
    )?;
    let thief = Thief::steal(demo, &["n1", "n2", "n4"])?;
    ensure!(thief.unlock(withdrawn)?, "three servers' keys have not unlocked the withdrawn mail");
    thief.forge_expiry(delivered, "forged-by-three.proof")?;
    demo.run(0, Everything, "fairpost verify forged-by-three.proof --mail notice.sealed").await
}

async fn audit(demo: &DemoRun) -> anyhow::Result<()> {
    demo.chapter(
        "What else can be verified offline",
        "Each server keeps the transcript of the DKG, which shows who generated the cluster's key.",
    )?;
    let line = format!("fairpostctl key verify --cluster {TRUST_FILE} cluster/n1/data/ceremony/transcript");
    demo.run(0, Everything, &line).await?;
    demo.say(
        "Without the sealed mail, a proof shows that Ben accepted it, but not what it said. That result has its own \
         exit code.",
    )?;
    demo.run(5, Everything, "fairpost verify notice.proof").await
}

async fn cmp1(demo: &DemoRun) -> anyhow::Result<()> {
    demo.chapter(
        "The other protocol, CMP1",
        "So far the mails have used CMP2, the default. With CMP1, the cluster's signature alone decrypts the mail, so \
         after Ben has accepted it, anybody who has both can read it.",
    )?;
    let invoice = DemoMail::seal(demo, "invoice", "--protocol cmp1", Everything).await?;
    invoice.inspect().await?;
    invoice.accept().await?;
    invoice.request_proof(0, Everything).await?;
    invoice.verify("released", Everything).await
}

async fn refuse(demo: &DemoRun) -> anyhow::Result<()> {
    demo.chapter("Ben refuses a mail", "Anna can prove the refusal, and Ben can no longer accept the mail.")?;
    let letter = DemoMail::seal(demo, "letter", "", Everything).await?;
    demo.run(0, Everything, "fairpost refuse --identity ben.id letter.sealed").await?;
    letter.fail_to_accept().await?;
    letter.request_proof(0, Everything).await?;
    letter.verify("refused", Everything).await
}

async fn expire(demo: &DemoRun) -> anyhow::Result<()> {
    demo.chapter(
        "Ben ignores a mail, and it expires",
        "Each mail has a deadline, here two seconds. After that and a grace period for clock skew, Anna gets a proof \
         that no receipt was recorded in time.",
    )?;
    let question = DemoMail::seal(demo, "question", "--expires 2s", Everything).await?;
    let status = "fairpost status --identity anna.id question.sealed";
    let find_expired_verdict = |report: &Value| (report.get("verdict")? == "expired").then_some(());
    poll(demo, &[0], status, "the verdict \"expired\"", find_expired_verdict).await?;
    demo.run(0, Everything, status).await?;
    question.fail_to_accept().await?;
    question.request_proof(0, Everything).await?;
    question.verify("expired", Everything).await
}

async fn replace_server(
    notice: &DemoMail<'_>,
    servers: &mut Servers,
    killed_server: &str,
    port: u16,
) -> anyhow::Result<()> {
    let demo = notice.demo;
    demo.chapter(
        "The crashed server is replaced",
        "A new server, n5, generates its keys and starts. An operator proposes, approves and applies the reconfiguration.",
    )?;
    let address = format!("127.0.0.1:{port}");
    let init = format!(
        "fairpostctl node init --dir cluster/n5 --name n5 --address {address} --listen {address} --joins {TRUST_FILE} \
         > n5.card"
    );
    demo.run(0, Everything, &init).await?;
    start_server(demo, servers, "n5")?;
    let propose =
        format!("fairpostctl member replace --dir cluster {killed_server} --with n5.card > cluster.change");
    demo.run(0, Everything, &propose).await?;
    demo.run(0, Everything, "fairpostctl change approve --dir cluster cluster.change").await?;
    demo.run(0, Everything, "fairpostctl change apply --dir cluster cluster.change").await?;

    demo.say("Once the change takes effect (a new epoch), in about 40 seconds, n5 fetches and verifies the history.")?;
    let has_history = |status: &Value| {
        status.pointer("/history/0/holders")?.as_array()?.iter().any(|name| name == "n5").then_some(())
    };
    poll(demo, WORKING_EXIT_CODES, STATUS_COMMAND, "n5 with the history", has_history).await?;
    demo.run_any(WORKING_EXIT_CODES, Everything, STATUS_COMMAND).await?;

    demo.say(
        "Now every server that saw the first mail is killed. Anna still gets her proof, from n5 alone.",
    )?;
    for name in servers.names().into_iter().filter(|name| name != "n5") {
        demo.echo(&format!("kill -9 {}", servers.kill(&name)?))?;
    }
    notice.request_proof(0, Everything).await?;
    notice.verify("released", Everything).await
}

/// The gateway's demo starts its own cluster.
async fn run_gateway_demo(demo: &DemoRun) -> anyhow::Result<()> {
    demo.chapter(
        "Certified mail from any mail client",
        "With a provider's mail gateway, nobody types these commands: Anna sends an ordinary mail, Ben clicks a link, \
         and Anna receives a delivery certificate. `fairpost-gateway demo` lets you try that in a browser.",
    )?;
    if local_cluster::sibling_program("fairpost-gateway").is_err() {
        return demo
            .say("Skipped: fairpost-gateway is not in this program's directory. `make build` builds it.");
    }
    demo.run(0, Everything, "fairpost-gateway demo --story").await
}
