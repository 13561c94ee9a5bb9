//! Tests the upgrade from a gateway of the previous release, which can't run beside this one.

use fairpost_fixtures::postgres;
use fairpost_tests::fault_injection::command;
use fairpost_tests::postfix::MailServer;
use fairpost_tests::release::{LATEST, Release};
use fairpost_tests::{Cluster, Settings, eventually};

use crate::browser::Browser;
use crate::site::TestProvider;

const ANNA: &str = "anna@example.org";
const OPEN: &str = "open@example.net";
const ERASED: &str = "erased@example.net";

async fn send(provider: &TestProvider, to: &str) {
    provider
        .postfix
        .submit(ANNA, &[to], &format!("From: {ANNA}\r\nSubject: Lease\r\n\r\nIt ends.\r\n"))
        .await
        .unwrap();
    provider.postfix.wait_for_mails(to, 1).await.unwrap();
}

/// Starts a gateway of the previous release, and sends one mail that stays open and one that is accepted and erased.
async fn provider_with_old_gateway(settings: &str) -> TestProvider {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let mut provider =
        TestProvider::without_gateway(cluster, MailServer::start().await.unwrap(), settings, vec![]).await;
    provider.gateway.release = Release::from_commit(LATEST).unwrap();
    provider.gateway.launch();
    for to in [OPEN, ERASED] {
        send(&provider, to).await;
    }
    assert!(Browser::visit(&provider, ERASED).await.accept(&provider, ERASED).await.contains("It ends."));
    provider.gateway.wait_for_stage("accepted", 1).await;
    let found = provider.gateway.succeed(&format!("mail find -o json {ERASED}")).await;
    let found: serde_json::Value = serde_json::from_str(&found).unwrap();
    provider
        .gateway
        .succeed(&format!("mail erase --yes {}", found["mails"][0]["exchange"].as_str().unwrap()))
        .await;
    provider
}

/// Runs this build's `migrate` with the old gateway's configuration, and returns its error output if it fails.
async fn migrate(provider: &mut TestProvider) -> Result<(), String> {
    let old_release = std::mem::replace(&mut provider.gateway.release, Release::current_build());
    let output = provider.gateway.command(&["migrate"]).await;
    provider.gateway.release = old_release;
    if output.code == Some(0) { Ok(()) } else { Err(output.err) }
}

async fn finish_upgrade(provider: &mut TestProvider) {
    provider.gateway.release = Release::current_build();
    provider.gateway.launch();
    provider.gateway.wait_ready().await;
    assert!(Browser::visit(provider, OPEN).await.accept(provider, OPEN).await.contains("It ends."));
    provider.gateway.wait_for_stage("accepted", 2).await;
    assert!(provider.gateway.succeed(&format!("mail find {ERASED}")).await.contains("erased"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_release_must_stop_before_sqlite_is_migrated() {
    let mut provider = provider_with_old_gateway("").await;
    assert!(migrate(&mut provider).await.unwrap_err().contains("Stop all gateways"));
    provider.gateway.kill();
    migrate(&mut provider).await.unwrap();
    assert!(provider.gateway.command(&["run"]).await.err.contains("upgrade this program"));
    finish_upgrade(&mut provider).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_release_writes_nothing_to_a_migrated_postgresql() {
    let database = postgres::Server::start();
    let address = database.address("postgres");
    let sql = |query: &str| command("psql", [address.as_str(), "-Atc", query]).unwrap();
    let mut provider = provider_with_old_gateway(&format!("database = '{address}'")).await;
    assert!(migrate(&mut provider).await.unwrap_err().contains("Stop all gateways"));

    // The old gateway is cut off from the database during the migration, and then returns.
    command("kill", ["-STOP", &provider.gateway.pid().to_string()]).unwrap();
    sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = current_user \
         AND backend_type = 'client backend' AND pid <> pg_backend_pid()");
    migrate(&mut provider).await.unwrap();
    let dump_rows = || {
        let query = "SELECT query_to_xml('SELECT * FROM ' || tablename, false, false, '') FROM pg_tables \
                     WHERE schemaname = 'public' ORDER BY tablename";
        sql(query)
    };
    let migrated_rows = dump_rows();
    command("kill", ["-CONT", &provider.gateway.pid().to_string()]).unwrap();
    let is_rejected = async || provider.gateway.log().contains("upgrade this one").then_some(());
    eventually("the rejection of the old gateway's writes", is_rejected).await.unwrap();
    provider.gateway.kill();
    assert_eq!(dump_rows(), migrated_rows);
    finish_upgrade(&mut provider).await;
}
