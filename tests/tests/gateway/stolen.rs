//! Tests what follows when a cluster removes the gateway's CA. The manual's test runs the whole runbook.

use fairpost::{Identity, SealedMail};
use fairpost_tests::{Cluster, Settings, eventually, wait_for_epoch_start};

use super::browser::Browser;
use super::customers::json;
use super::site::TestProvider;

const ANNA: &str = "anna@example.org";
const IDLE_SENDER: &str = "ida@example.org";
const BEN: &str = "ben@example.net";

async fn send(provider: &TestProvider, from: &str, to: &str) -> SealedMail {
    provider
        .postfix
        .submit(from, &[to], &format!("From: {from}\r\nSubject: Lease\r\n\r\nIt ends.\r\n"))
        .await
        .unwrap();
    SealedMail::read(provider.postfix.wait_for_mails(to, 1).await.unwrap()[0].as_bytes()).unwrap()
}

async fn export_identity(provider: &TestProvider, address: &str) -> Identity {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("id");
    provider.gateway.succeed(&format!("customer export {address} --out {}", file.display())).await;
    Identity::load(&file).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_ca_certifies_no_stolen_key() {
    let cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let mut provider = TestProvider::start_with(cluster, "", vec![]).await;
    send(&provider, ANNA, BEN).await;
    let ben = Browser::visit(&provider, BEN).await;
    assert!(ben.accept(&provider, BEN).await.contains("It ends."));
    provider.gateway.wait_for_stage("accepted", 1).await;
    send(&provider, IDLE_SENDER, "carl@example.net").await;
    let stolen = [export_identity(&provider, ANNA).await, export_identity(&provider, IDLE_SENDER).await];

    provider.gateway.kill();
    let (old_ca, new_ca) = (provider.cluster.ca_directory(), provider.cluster.path().join("next-ca"));
    fairpost::ca::Ca::new(&new_ca).init("Next CA", &[], fairpost::now()).unwrap();
    let [old, new] = [&old_ca, &new_ca].map(|ca| ca.join("ca.crt").display().to_string());
    wait_for_epoch_start(
        &provider.cluster.reconfigure(&["authority", "remove", &old, "--with", &new]).await.unwrap(),
    )
    .await;
    provider.edit(&format!("'{}'", old_ca.display()), &format!("'{}'", new_ca.display()));
    provider.gateway.launch();

    // The gateway polls the open mail in its sender's name, which must not renew her certificate.
    let find_notification = async || {
        provider.postfix.mailbox(IDLE_SENDER).into_iter().find(|mail| mail.contains("Must be sent again"))
    };
    eventually("the notification that the mail must be sent again", find_notification).await.unwrap();
    assert_eq!(
        export_identity(&provider, IDLE_SENDER).await.chain().unwrap().certificates(),
        stolen[1].chain().unwrap().certificates()
    );
    assert_eq!(json(&provider, &["customer", "list"]).await["customers"][1]["ca_removed"], true);

    assert_ne!(send(&provider, ANNA, "dora@example.net").await.terms().sender.key, stolen[0].key_id());
    assert!(
        export_identity(&provider, ANNA).await.sealing_key().public() != stolen[0].sealing_key().public()
    );
    assert_eq!(json(&provider, &["customer", "list"]).await["customers"][0]["ca_removed"], false);
    let dora = Browser::visit(&provider, "dora@example.net").await;
    assert!(dora.accept(&provider, "dora@example.net").await.contains("It ends."));

    assert!(ben.read("/mail").await.contains("It ends."));
    assert!(ben.download("/certificate").await.starts_with(b"%PDF"));
    let directory = tempfile::tempdir().unwrap();
    provider
        .gateway
        .succeed(&format!("export example.org --with-content --out {}", directory.path().display()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn signing_all_out_voids_sessions_and_codes() {
    let provider = TestProvider::start().await;
    send(&provider, ANNA, BEN).await;
    send(&provider, ANNA, "carl@example.net").await;
    let (ben, carl) =
        (Browser::visit(&provider, BEN).await, Browser::visit(&provider, "carl@example.net").await);
    assert!(ben.accept(&provider, BEN).await.contains("It ends."));
    let form = format!("code={}", carl.request_code(&provider, "carl@example.net").await);

    assert_eq!(provider.gateway.succeed("customer sign-out --all").await, "Sessions ended: 1\n");
    assert!(!carl.submit_failing_form("/accept", &form).await.contains("It ends."));
}
