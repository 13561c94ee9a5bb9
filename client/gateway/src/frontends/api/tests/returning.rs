//! Tests of a domain that is removed, and added again while its account is open.

use std::sync::Arc;

use super::ApiGateway;
use super::idempotency::{new_mail, send};
use crate::admin::backup;
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::frontends::api::keys;
use crate::testing::postgres::Server;
use crate::testing::{Provider, address, send as certify, submit};

const DOMAIN: &str = "firm.example";
const CLERK: &str = "clerk@firm.example";
const FILE: &str = "connector_secrets = []\n[portal]\ncode = true";

/// One of several gateways on a database, with a configuration file and a customer directory of its own.
struct Machine {
    config: std::path::PathBuf,
    customer_file: std::path::PathBuf,
}

impl Machine {
    fn new(provider: &Provider, name: &str, database: &str) -> Self {
        let directory = provider.folder.path();
        std::fs::create_dir(directory.join(name)).unwrap();
        let portal = "portal.url = 'https://send.example.org'";
        provider.config(&format!(
            "{database}\ncustomer_directory = '{name}'\ncards.ask_providers = false\n{portal}"
        ));
        let config = directory.join(format!("{name}.toml"));
        std::fs::rename(directory.join("gateway.toml"), &config).unwrap();
        Self { config, customer_file: directory.join(name).join("Firm.example.toml") }
    }

    fn set_file(&self, is_present: bool) {
        if is_present {
            std::fs::write(&self.customer_file, FILE).unwrap();
        } else {
            drop(std::fs::remove_file(&self.customer_file));
        }
    }

    /// Opens the gateway as a command or an earlier release does, which records no domains.
    async fn open(&self, has_file: bool) -> Arc<Gateway> {
        self.set_file(has_file);
        Box::pin(Gateway::open(Config::read(&self.config).unwrap())).await.unwrap()
    }

    async fn start(&self, has_file: bool) -> Arc<Gateway> {
        self.open(has_file).await.admit_customers().await.unwrap()
    }

    /// Returns whether the gateway then serves the domain.
    async fn reload(&self, gateway: &Arc<Gateway>, has_file: bool) -> bool {
        self.set_file(has_file);
        gateway.reload().await.unwrap();
        serves(gateway)
    }
}

fn serves(gateway: &Arc<Gateway>) -> bool {
    gateway.current().config.is_customer(&address(CLERK))
}

async fn use_account(gateway: &Arc<Gateway>) {
    certify(&gateway.current(), CLERK, "ben@example.net", "Notice").await;
}

async fn let_days_pass(gateway: &Gateway, days: u64) {
    gateway
        .store
        .execute_sql(&format!("UPDATE gateway_domains SET recorded = recorded - {}", days * 86_400_000))
        .await;
}

async fn a_returning_domain_waits_for_a_decision(database: &str) {
    let provider = Provider::new();
    let machine = Machine::new(&provider, "one", database);
    let gateway = machine.start(true).await;
    assert!(!machine.reload(&gateway, false).await);
    assert!(machine.reload(&gateway, true).await, "an unused account needs no decision");
    use_account(&gateway).await;

    machine.reload(&gateway, false).await;
    assert!(!machine.reload(&gateway, true).await && !serves(&machine.start(true).await));
    let (current, database) = (gateway.current(), gateway.store.database());
    let advice = current.inactive_customers_advice().unwrap();
    assert!(
        advice.contains("customer close firm.example") && advice.contains("customer reopen firm.example")
    );
    assert!(current.config.portal_access(&address(CLERK)).is_none());
    submit(&current, CLERK, "ben@example.net", &format!("From: {CLERK}\r\n\r\nText")).await.unwrap_err();
    let refusal = keys::grant(
        database,
        &machine.open(true).await.config,
        CLERK,
        "Next owner",
        crate::model::KeyPurpose::Send,
    )
    .await;
    assert_eq!(refusal.unwrap_err().to_string(), advice);
    current.send_to_ben("Other customers keep working").await;

    database.admit_domain(DOMAIN).await.unwrap();
    assert!(machine.reload(&gateway, true).await);
    // Neither that decision nor a new key covers the next removal, here by a restart.
    keys::grant(database, &gateway.current().config, DOMAIN, "Same owner", crate::model::KeyPurpose::Send)
        .await
        .unwrap();
    machine.start(false).await;
    let_days_pass(&gateway, 30).await;
    let gateway = machine.start(true).await;
    assert!(!serves(&gateway));
    gateway.store.close_account(DOMAIN).await.unwrap();
    keys::grant(
        database,
        &machine.open(true).await.config,
        DOMAIN,
        "Before the reload",
        crate::model::KeyPurpose::Send,
    )
    .await
    .unwrap();
    assert!(machine.reload(&gateway, true).await);
    assert_eq!(gateway.current().inactive_customers_advice(), None);
}

async fn a_file_missing_on_one_gateway_locks_nobody_out(database: &str) {
    let provider = Provider::new();
    let [first, second, third] = ["one", "two", "three"].map(|name| Machine::new(&provider, name, database));
    let (lacking, serving) = (first.start(true).await, second.start(true).await);
    use_account(&serving).await;
    first.reload(&lacking, false).await;
    assert!(second.reload(&serving, true).await && serves(&second.start(true).await));
    let_days_pass(&serving, 30).await;
    serving.current().record_domains().await;
    lacking.current().record_domains().await;
    assert!(first.reload(&lacking, true).await);

    // After a long stop of all gateways, or a move to other machines, nothing has been removed.
    let_days_pass(&serving, 30).await;
    let moved = third.start(true).await;
    assert!(serves(&moved) && serves(&first.start(true).await));

    // A gateway that was stopped before the removal keeps no domain alive for ever.
    third.reload(&moved, false).await;
    let_days_pass(&serving, 2).await;
    moved.current().record_domains().await;
    assert!(!serves(&first.start(true).await) && !third.reload(&moved, true).await);
}

async fn a_removal_under_an_earlier_release_counts(database: &str) {
    let provider = Provider::new();
    let [first, second] = ["one", "two"].map(|name| Machine::new(&provider, name, database));
    use_account(&first.open(true).await).await;
    let upgraded = first.start(false).await;
    assert!(upgraded.store.database().is_inactive_domain(DOMAIN).await.unwrap());
    assert!(!first.reload(&upgraded, true).await);
    assert!(
        serves(&second.start(true).await),
        "the gateway that is upgraded next has had the file all along"
    );
}

#[tokio::test]
async fn removed_domains_stay_inactive() {
    Box::pin(a_returning_domain_waits_for_a_decision("")).await;
    Box::pin(a_file_missing_on_one_gateway_locks_nobody_out("")).await;
    Box::pin(a_removal_under_an_earlier_release_counts("")).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn removed_domains_stay_inactive_on_postgresql() {
    let server = Server::start();
    let database = async |name| format!("database = '{}'", server.database(name).await);
    Box::pin(a_returning_domain_waits_for_a_decision(&database("one").await)).await;
    Box::pin(a_file_missing_on_one_gateway_locks_nobody_out(&database("two").await)).await;
    Box::pin(a_removal_under_an_earlier_release_counts(&database("three").await)).await;
}

#[tokio::test]
async fn a_deleted_file_counts_without_a_reload() {
    let provider = Provider::new();
    let machine = Machine::new(&provider, "one", "");
    let gateway = machine.start(true).await;
    use_account(&gateway).await;
    for has_file in [false, true] {
        machine.set_file(has_file);
        gateway.check_startup_files().unwrap();
        gateway.record_domains().await;
    }
    assert!(!machine.reload(&gateway, true).await);
}

#[tokio::test]
async fn a_removal_outlasts_a_restore() {
    let provider = Provider::new();
    let machine = Machine::new(&provider, "one", "");
    let (gateway, directory) = (machine.start(true).await, provider.folder.path().join("backup"));
    use_account(&gateway).await;
    machine.reload(&gateway, false).await;
    Box::pin(backup::save(&gateway.config, &directory)).await.unwrap();
    let moved = Machine::new(&provider, "two", "data = 'moved'");
    Box::pin(backup::restore(&Config::read(&moved.config).unwrap(), &directory)).await.unwrap();
    assert!(!serves(&moved.start(true).await));
}

#[tokio::test]
async fn a_former_owners_key_cannot_send_for_the_next() {
    let api = ApiGateway::new().await;
    api.gateway.record_domains().await;
    let path = api.gateway.config.path();
    let text = std::fs::read_to_string(path).unwrap();
    for text in [&text.replace("'example.org', ", ""), &text] {
        std::fs::write(path, text).unwrap();
        api.gateway.reload().await.unwrap();
    }
    let response = send(&api, "1", &new_mail()).await;
    assert!((400..500).contains(&response.status), "{response:?}");
}
