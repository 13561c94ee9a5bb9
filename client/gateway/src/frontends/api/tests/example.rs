//! Runs the example scripts `api.sh` and `webhook.sh` against the API, with real curl.

use std::path::Path;
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use fairpost::Spool;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::ApiGateway;
use super::webhooks::Receiver;
use crate::delivery::gateway::Gateway;
use crate::model::{MailAction, Stage, Task, TaskOutcome};
use crate::testing::serve_http;

const CERTIFICATE: &[u8] = b"%PDF-1.7 certificate";

/// Stands in for Postfix and the cluster: Ben accepts each mail, and each withdrawal succeeds.
async fn fake_queue(gateway: Arc<Gateway>) {
    loop {
        let now = fairpost::now();
        for leased in gateway.store.take_tasks(now, 10).await.unwrap() {
            let Some(id) = leased.task.mail() else {
                gateway.store.complete(&leased.task, &TaskOutcome::Done).await.unwrap();
                continue;
            };
            let mail = gateway.store.expect_mail(id).await;
            let reached = |stage| TaskOutcome::Reached { stage, at: Some(now) };
            let outcome = match &leased.task {
                Task::Mail(_, MailAction::Deliver) => TaskOutcome::Reached { stage: Stage::Sent, at: None },
                Task::Mail(_, MailAction::Follow) if mail.recipient.as_str() == "ben@example.net" => {
                    let certificate = Spool::of(CERTIFICATE).unwrap();
                    gateway.store.files().put(&mail.certificate_file(), certificate).await.unwrap();
                    reached(Stage::Accepted)
                }
                Task::Mail(_, MailAction::Withdraw) => reached(Stage::Withdrawn),
                Task::Mail(_, MailAction::Call { stage }) => {
                    // As the pickup pages do. The first poll would take a minute.
                    gateway.store.poll_exchange_now(&mail.exchange).await.unwrap();
                    gateway.webhooks.deliver_event(&mail, *stage, fairpost::now()).await.unwrap()
                }
                _ => TaskOutcome::Done,
            };
            match outcome {
                TaskOutcome::Again(at) => gateway.store.put_back(&leased, at, false).await.unwrap(),
                outcome => gateway.store.complete(&leased.task, &outcome).await.unwrap(),
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn run_script(
    directory: &Path,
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
        .current_dir(directory);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().unwrap();
    // The script rejects an old timestamp without reading its input.
    let _ = child.stdin.take().unwrap().write_all(input).await;
    child.wait_with_output().await.unwrap()
}

#[tokio::test]
#[ignore = "system, ci: needs curl and jq"]
async fn the_manuals_examples_work() {
    let receiver = Receiver::new().await;
    let api = ApiGateway::open(&format!("internal_webhooks = ['{}']", receiver.url)).await;
    let api_url = serve_http(api.router.clone()).await;
    tokio::spawn(fake_queue(Arc::clone(&api.gateway)));

    let directory = tempfile::tempdir().unwrap();
    let hook = format!("{}/hook", receiver.url);
    let variables = [("API", api_url.as_str()), ("KEY", api.key.as_str()), ("HOOK", hook.as_str())];
    let output = run_script(directory.path(), "api.sh", &[], &variables, b"").await;
    let stdout = String::from_utf8(output.stdout.clone()).unwrap();
    assert!(
        output.status.success() && stdout.contains("accepted\tben@example.net\tNotice of termination"),
        "{output:?}"
    );
    assert_eq!(std::fs::read(directory.path().join("certificate.pdf")).unwrap(), CERTIFICATE);

    let (headers, body) = receiver.next_call().await;
    let secret = std::fs::read_to_string(directory.path().join("webhook.secret")).unwrap();
    let header = |name: &str| headers[name].to_str().unwrap().to_owned();
    let [id, time, signature] = ["webhook-id", "webhook-timestamp", "webhook-signature"].map(header);
    let verify = async |time: &str, body: &[u8]| {
        let arguments = [secret.trim(), id.as_str(), time, signature.as_str()];
        run_script(directory.path(), "webhook.sh", &arguments, &[], body).await.status.success()
    };
    assert!(verify(&time, &body).await);
    assert!(!verify(&time, b"{}").await);
    assert!(!verify("1700000000", &body).await);
}
