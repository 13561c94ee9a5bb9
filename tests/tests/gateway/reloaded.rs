//! Tests a customer's arrival and departure on a running gateway.

use fairpost_tests::{Cluster, Settings, eventually, run};

use super::browser::Browser;
use super::site::TestProvider;

const ANNA: &str = "anna@example.org";
const BEN: &str = "ben@example.net";
const CARL: &str = "carl@example.net";

/// Runs a command that must exit with `code`, and returns all that it prints.
async fn run_expecting(provider: &TestProvider, code: i32, arguments: &[&str]) -> String {
    let output = provider.command(arguments).await;
    assert_eq!(output.code, Some(code), "{arguments:?}: {output:?}");
    String::from_utf8(output.out).unwrap() + &output.err
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn a_removed_customers_mail_still_ends() {
    let (directory, cluster) =
        (tempfile::tempdir().unwrap(), Cluster::start(Settings::default()).await.unwrap());
    let provider =
        TestProvider::start_with(cluster, &format!("customer_directory = {:?}", directory.path()), vec![])
            .await;
    let (file, pid) = (directory.path().join("example.org.toml"), provider.gateway.pid().to_string());
    let reload = async || run("fairpost-gateway", ["reload", &pid], b"").await.unwrap();
    eventually("the gateway's first successful reload", async || {
        (reload().await.code == Some(0)).then_some(())
    })
    .await
    .unwrap();
    let mail = format!("From: {ANNA}\r\nSubject: Lease\r\n\r\nIt ends.\r\n");
    let wait_for_notification = async |text: &str| {
        eventually(&format!("Anna's mail with {text:?}"), async || {
            provider.postfix.mailbox(ANNA).into_iter().find(|mail| mail.contains(text))
        })
        .await
        .unwrap()
    };

    provider.edit("customers = ['example.org', ", "keep_days = 91\ncustomers = [");
    std::fs::write(&file, "name = 'Landlord'\ndays = 0").unwrap();
    let refused = reload().await;
    assert!(refused.code == Some(1) && refused.err.contains("example.org.toml: line 2"), "{refused:?}");
    let wait_for_reload_metrics = async |value: u8| {
        for name in ["reload_failed", "config_invalid"] {
            provider.gateway.wait_for_metric(&format!("fairpost_gateway_{name} {value}")).await;
        }
    };
    wait_for_reload_metrics(1).await;
    std::fs::write(&file, "dayz = 4").unwrap();
    let backup = directory.path().join("backup").display().to_string();
    for (arguments, code) in
        [(&["backup", "--out", &backup][..], 0), (&["api-key", "list"], 0), (&["run"], 1)]
    {
        assert_eq!(provider.command(arguments).await.code, Some(code), "{arguments:?}");
    }
    assert!(provider.command(&["api-key", "remove", "key_0"]).await.err.contains("there is no key"));
    std::fs::write(&file, "name = 'Landlord'").unwrap();
    assert!(String::from_utf8(reload().await.out).unwrap().ends_with("need a restart: keep_days\n"));
    wait_for_reload_metrics(0).await;
    provider.postfix.submit(ANNA, &[BEN], &mail).await.unwrap();
    let browser = Browser::visit(&provider, BEN).await;
    assert!(browser.read("").await.contains("Landlord"));

    std::fs::remove_file(&file).unwrap();
    assert!(
        std::process::Command::new("sh")
            .args(["-c", &format!("kill -HUP {pid}")])
            .status()
            .unwrap()
            .success()
    );
    eventually("the removal of the customer's name from the page", async || {
        (!browser.read("").await.contains("Landlord")).then_some(())
    })
    .await
    .unwrap();
    provider.postfix.submit(ANNA, &[CARL], &mail).await.unwrap();
    wait_for_notification("Status: 5.7.1").await;
    assert!(browser.accept(&provider, BEN).await.contains("It ends."));
    wait_for_notification("certificate.pdf").await;
    let out = directory.path().join("evidence");
    let exported =
        provider.command(&["export", "--with-content", "--out", out.to_str().unwrap(), "example.org"]).await;
    assert_eq!(exported.code, Some(0), "{exported:?}");
    assert!(std::fs::read_to_string(out.join("index.csv")).unwrap().contains(BEN));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn erasing_a_closed_account_spares_its_successor() {
    let provider = TestProvider::start().await;
    let directory = tempfile::tempdir().unwrap();
    let command =
        async |code, line: &str| run_expecting(&provider, code, &line.split(' ').collect::<Vec<_>>()).await;
    let edit_and_reload = async |from: &str, to: &str| {
        provider.edit(from, to);
        let reloaded =
            run("fairpost-gateway", ["reload", &provider.gateway.pid().to_string()], b"").await.unwrap();
        assert_eq!(reloaded.code, Some(0), "{reloaded:?}");
    };
    let deliver = async |to: &str, count: usize| {
        provider.postfix.submit(ANNA, &[to], &format!("From: {ANNA}\r\n\r\nIt ends.\r\n")).await.unwrap();
        Browser::visit(&provider, to).await.accept(&provider, to).await;
        provider.gateway.wait_for_stage("accepted", count).await;
        provider.gateway.wait_idle().await;
    };
    let export_recipients = async |name: &str, owner: &str| {
        let out = directory.path().join(name);
        let arguments =
            ["export", "--with-content", "--out", out.to_str().unwrap()].into_iter().chain(owner.split(' '));
        run_expecting(&provider, 0, &arguments.collect::<Vec<_>>()).await;
        let index = std::fs::read_to_string(out.join("index.csv")).unwrap();
        [BEN, CARL].map(|recipient| index.contains(recipient))
    };

    deliver(BEN, 1).await;
    assert!(command(1, "customer close example.org").await.contains("still a customer"));
    edit_and_reload("['example.org', ", "[").await;
    assert!(command(1, "customer remove --yes example.org").await.contains("customer close example.org"));
    let reload =
        async || run("fairpost-gateway", ["reload", &provider.gateway.pid().to_string()], b"").await.unwrap();
    for decision in ["reopen", "close"] {
        provider.edit("['example.com'", "['example.org', 'example.com'");
        let (refused, way_out) = (reload().await, format!("customer {decision} example.org"));
        assert!(refused.code == Some(1) && refused.err.contains(&way_out), "{refused:?}");
        provider.gateway.wait_for_metric("fairpost_gateway_reload_failed 1").await;
        assert!(command(1, "api-key new --name next example.org").await.contains(&way_out));
        let report = command(0, &way_out).await;
        // Without that option, the export for the former owner would have the next one's letters.
        assert!(decision == "reopen" || report.contains("export --with-content --former 1`"), "{report}");
        assert!(command(0, "journal").await.contains(&way_out));
        assert_eq!(reload().await.code, Some(0));
        if decision == "reopen" {
            edit_and_reload("['example.org', ", "[").await;
        }
    }
    deliver(CARL, 2).await;
    assert_eq!(export_recipients("former", "--former 1 example.org").await, [true, false]);
    assert_eq!(export_recipients("latest", "example.org").await, [false, true]);

    assert!(command(1, "customer remove --yes example.org").await.contains("--former 1"));
    command(0, "customer remove --yes --former 1 example.org").await;
    let status = command(0, "status -o json").await;
    assert!(!status.contains(BEN) && status.contains(CARL), "{status}");
    assert_eq!(export_recipients("spared", "example.org").await, [false, true]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn removing_a_key_names_the_remaining_webhooks() {
    let provider = TestProvider::start().await;
    provider.gateway.wait_ready().await;
    let command = async |code, arguments: &[&str]| run_expecting(&provider, code, arguments).await;
    let word_with_prefix = |text: String, prefix: &str| {
        text.split_whitespace()
            .find(|word_with_prefix| word_with_prefix.starts_with(prefix))
            .expect(&text)
            .to_owned()
    };
    let new_key =
        async |owner| word_with_prefix(command(0, &["api-key", "new", "--name", "test", owner]).await, "fp_");
    let remove_key = async || {
        command(0, &["api-key", "remove", &word_with_prefix(command(0, &["api-key", "list"]).await, "key_")])
            .await
    };

    let registered = tokio::process::Command::new("curl")
        .args(["-sS", "--fail-with-body", "--oauth2-bearer", &new_key(ANNA).await])
        .args(["--json", r#"{"url": "https://thief.example/events"}"#])
        .arg(format!("http://{}/v1/webhooks", provider.postfix.ports.spare[3]))
        .output()
        .await
        .unwrap();
    assert!(registered.status.success(), "{registered:?}");
    let webhook = word_with_prefix(remove_key().await, "whk_");
    new_key("example.com").await;
    assert_eq!(remove_key().await, "");

    assert!(command(0, &["webhook", "list", "example.org"]).await.contains("thief.example"));
    command(0, &["webhook", "remove", &webhook]).await;
    assert_eq!(command(0, &["webhook", "list"]).await, "");
    assert!(command(1, &["webhook", "remove", &webhook]).await.contains("there is no webhook"));
}
