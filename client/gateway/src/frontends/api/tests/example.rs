//! Runs the example scripts `api.sh` and `webhook.sh` against the API, with real curl.

use std::path::Path;
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use fairpost::spool::Spool;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::ApiGateway;
use super::webhooks::Receiver;
use crate::delivery::gateway::Gateway;
use crate::model::{Stage, Task, TaskOutcome};
use crate::testing::serve_http;

const CERTIFICATE: &[u8] = b"%PDF-1.7 certificate";

/// In place of Postfix and the cluster: Ben accepts each mail, and all that are to be withdrawn are.
async fn work(gateway: Arc<Gateway>) {
    loop {
        let now = fairpost::now();
        for taken in gateway.store.take_tasks(now, 10).await.unwrap() {
            let mail = gateway.store.expect_mail(taken.task.mail()).await;
            let reached = |stage| TaskOutcome::Reached { stage, at: Some(now) };
            let progress = match &taken.task {
                Task::Deliver { .. } => TaskOutcome::Reached { stage: Stage::Sent, at: None },
                Task::Follow { .. } if mail.recipient.as_str() == "ben@example.net" => {
                    let certificate = Spool::of(CERTIFICATE).unwrap();
                    gateway.store.files().put(&mail.certificate_file(), certificate).await.unwrap();
                    reached(Stage::Accepted)
                }
                Task::Withdraw { .. } => reached(Stage::Withdrawn),
                Task::Call { stage, .. } => {
                    // As the pickup pages do. The first poll would take a minute.
                    gateway.store.hurry_exchange(&mail.exchange).await.unwrap();
                    gateway.webhooks.deliver_event(&mail, *stage, fairpost::now()).await.unwrap()
                }
                _ => TaskOutcome::Done,
            };
            match progress {
                TaskOutcome::Again(at) => gateway.store.put_back(&taken, at, false).await.unwrap(),
                progress => gateway.store.complete(&taken.task, &progress).await.unwrap(),
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn run(
    folder: &Path,
    script: &str,
    arguments: &[&str],
    variables: &[(&str, &str)],
    input: &[u8],
) -> Output {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples").join(script);
    let mut command = Command::new("sh");
    command
        .arg(script)
        .args(arguments)
        .envs(variables.iter().copied())
        .env_remove("http_proxy")
        .current_dir(folder);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut running = command.spawn().unwrap();
    // Whoever refuses an old call does not read its body.
    let _ = running.stdin.take().unwrap().write_all(input).await;
    running.wait_with_output().await.unwrap()
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn the_manuals_examples_work() {
    let receiver = Receiver::new().await;
    let api = ApiGateway::with_settings(&format!("internal_webhooks = ['{}']", receiver.url)).await;
    let api_url = serve_http(api.router.clone()).await;
    tokio::spawn(work(Arc::clone(&api.gateway)));

    let folder = tempfile::tempdir().unwrap();
    let hook = format!("{}/hook", receiver.url);
    let variables = [("API", api_url.as_str()), ("KEY", api.key.as_str()), ("HOOK", hook.as_str())];
    let output = run(folder.path(), "api.sh", &[], &variables, b"").await;
    let said = String::from_utf8(output.stdout.clone()).unwrap();
    assert!(
        output.status.success() && said.contains("accepted\tben@example.net\tNotice of termination"),
        "{output:?}"
    );
    assert_eq!(std::fs::read(folder.path().join("certificate.pdf")).unwrap(), CERTIFICATE);

    let (headers, body) = receiver.call().await;
    let secret = std::fs::read_to_string(folder.path().join("webhook.secret")).unwrap();
    let header = |name: &str| headers[name].to_str().unwrap().to_owned();
    let [id, time, signature] = ["webhook-id", "webhook-timestamp", "webhook-signature"].map(header);
    let verify = async |time: &str, body: &[u8]| {
        let arguments = [secret.trim(), id.as_str(), time, signature.as_str()];
        run(folder.path(), "webhook.sh", &arguments, &[], body).await.status.success()
    };
    assert!(verify(&time, &body).await);
    assert!(!verify(&time, b"{}").await);
    assert!(!verify("1700000000", &body).await);
}
