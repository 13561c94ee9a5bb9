//! Tests that a gateway refuses a database that is missing or older than its files, and no other.

use std::path::PathBuf;

use fairpost::Span;
use tokio::sync::oneshot;

use super::*;
use crate::admin::backup;
use crate::storage::files::probe_name;
use crate::storage::store::millis;
use crate::testing::{Provider, postgres};

/// A provider whose files stay in one place, while its databases come and go.
struct TestSite {
    provider: Provider,
    postgres: Option<postgres::Server>,
}

impl TestSite {
    fn new(postgres: Option<postgres::Server>) -> Self {
        Self { provider: Provider::new(), postgres }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.provider.folder.path().join(name)
    }

    /// A configuration whose database has no tables yet.
    async fn config(&self, name: &str) -> Config {
        let mut settings = format!("data = '{name}'\nfiles = '{}'\n", self.path("files").display());
        if let Some(server) = &self.postgres {
            settings += &format!("database = '{}'", server.database(name).await);
        }
        self.provider.config(&settings)
    }

    /// Copies a database as another tool would, which tells the gateway nothing.
    async fn copy(&self, gateway: &Gateway, name: &str) -> Config {
        let (config, file) = (self.config(name).await, self.path(&format!("{name}.db")));
        let snapshot = gateway.store.database().snapshot(&file).await.unwrap();
        let target = Database::open(&config.database()).await.unwrap();
        crate::storage::store::snapshot::copy(&snapshot, &target, &snapshot).await.unwrap();
        config
    }

    /// Opens a gateway that has sent a mail, and has probed its store.
    async fn used_gateway(&self) -> Arc<Gateway> {
        let gateway = Gateway::open(self.config("first").await).await.unwrap();
        store_mail(&gateway, "Lease").await;
        gateway.store.probe().await.unwrap();
        gateway
    }

    /// Replaces the probes' traces by those of a gateway of 0.8.0, whose last probes were so many hours from now.
    async fn imitate_old_probes(&self, gateway: &Gateway, recorded_hours: i64, file_hours: &[i64]) {
        drop(fs::remove_dir_all(self.path("files/generations")));
        for name in gateway.store.files().list("sealed").await.unwrap() {
            if name.starts_with("store-probe") {
                fs::remove_file(self.path("files/sealed").join(name)).unwrap();
            }
        }
        let now = millis(fairpost::now());
        let at = |hours| now + hours * 3_600_000;
        let update = format!("DELETE FROM generation; UPDATE file_store SET probed = {}", at(recorded_hours));
        gateway.store.execute_sql(&update).await;
        for hours in file_hours {
            let time = fairpost::Timestamp::from_millis(at(*hours).try_into().unwrap()).unwrap();
            gateway.store.files().put(&probe_name("sealed/store-probe", time), Vec::new()).await.unwrap();
        }
    }
}

/// Stores a mail without its tasks, for which a stopping gateway would wait.
async fn store_mail(gateway: &Gateway, subject: &str) {
    gateway.send_to_ben(subject).await;
    gateway.store.execute_sql("DELETE FROM tasks").await;
}

/// Starts a gateway and stops it. Returns its refusal.
async fn start(config: &Config) -> Result<(), String> {
    let (ready, is_ready) = oneshot::channel();
    let running = run(config.clone(), || ready.send(()).unwrap(), async { drop(is_ready.await) });
    Box::pin(running).await.map_err(|error| format!("{error:#}"))
}

async fn assert_needs_after_restore(config: &Config) {
    // The first refusal must not remove its own cause.
    for _ in 0..2 {
        assert!(start(config).await.unwrap_err().contains("`fairpost-gateway after-restore`"));
    }
    assert!(Box::pin(backup::after_restore(config, None)).await.unwrap().lost_period.is_some());
    start(config).await.unwrap();
}

async fn check_missing_database(site: TestSite) {
    let config = site.config("missing").await;
    for _ in 0..2 {
        let refusal = start(&config).await.unwrap_err();
        assert!(
            ["init`", "migrate`", "restore`"].iter().all(|command| refusal.contains(command)),
            "{refusal}"
        );
        assert!(Gateway::open_existing(config.clone()).await.is_err(), "no other command creates it");
    }
    let gateway = Gateway::open(config.clone()).await.unwrap();
    start(&config).await.unwrap();
    store_mail(&gateway, "Lease").await;

    let empty = site.config("empty").await;
    Database::open(&empty.database()).await.unwrap();
    assert_needs_after_restore(&empty).await;
}

async fn check_older_database(site: TestSite) {
    let gateway = site.used_gateway().await;
    let copy = site.copy(&gateway, "copy").await;
    start(&gateway.config).await.unwrap();
    assert_needs_after_restore(&copy).await;
    assert!(start(&gateway.config).await.is_err(), "the replaced database is the older one now");
}

async fn check_old_release(site: TestSite) {
    let gateway = site.used_gateway().await;
    // An ordinary stop, a crash before the probe's file, and clocks that were fast or slow.
    for (recorded, files) in
        [(-5, &[-5][..]), (-5, &[-6]), (-5, &[-5, -1]), (-5, &[9000]), (9000, &[9000, -1])]
    {
        site.imitate_old_probes(&gateway, recorded, files).await;
        assert_eq!(start(&gateway.config).await, Ok(()), "{recorded} {files:?}");
    }
    site.imitate_old_probes(&gateway, -5, &[-1]).await;
    assert_needs_after_restore(&gateway.config).await;
}

async fn check_ordinary_events(site: TestSite) {
    let gateway = site.used_gateway().await;
    let second = Gateway::open_existing(Config::clone(&gateway.config)).await.unwrap();
    for _ in 0..10 {
        let (first, second) = (&gateway.store, &second.store);
        tokio::try_join!(first.probe(), second.probe(), first.expect_current_database()).unwrap();
    }
    // A crash or a power cut before the file is written, and a probe with a fast clock.
    let year = millis(fairpost::Timestamp::EPOCH.plus(Span::from_seconds(365 * 86_400)));
    for statement in [
        "UPDATE generation SET number = number + 1".to_owned(),
        format!("UPDATE file_store SET probed = probed + {year}"),
    ] {
        gateway.store.execute_sql(&statement).await;
        assert_eq!(start(&gateway.config).await, Ok(()), "{statement}");
    }
    assert_eq!(gateway.store.files().list("generations").await.unwrap().len(), 1);
}

async fn check_restore(site: TestSite) {
    let gateway = site.used_gateway().await;
    Box::pin(backup::save(&gateway.config, &site.path("backup"))).await.unwrap();
    store_mail(&gateway, "Lost").await;
    start(&gateway.config).await.unwrap();
    fs::rename(site.path("files"), site.path("old")).unwrap();

    let (config, backup) = (site.config("restored").await, site.path("backup"));
    Box::pin(backup::restore_after_failure(&config, &backup, Some(fairpost::Timestamp::MAX)))
        .await
        .unwrap_err();
    assert!(
        start(&config).await.unwrap_err().contains("restore"),
        "a failed restore leaves an empty database"
    );
    Box::pin(backup::restore(&config, &backup)).await.unwrap();
    for _ in 0..2 {
        let mut copy = std::process::Command::new("cp");
        copy.arg("-an").args([site.path("old/."), site.path("files")]).status().unwrap();
        start(&config).await.unwrap();
    }
}

async fn check_running_gateway(site: TestSite) {
    let gateway = site.used_gateway().await;
    let (config, (ready, is_ready)) = (Config::clone(&gateway.config), oneshot::channel());
    let running = Box::pin(run(config.clone(), || ready.send(()).unwrap(), std::future::pending()));
    let (result, ()) = tokio::join!(running, async {
        is_ready.await.unwrap();
        let refusal = backup::expect_unused_files(&config).await.unwrap_err();
        assert!(refusal.to_string().contains("a gateway is running"), "{refusal:#}");
        gateway.store.execute_sql("UPDATE generation SET number = 0").await;
    });
    assert!(result.unwrap_err().is::<OlderDatabase>());
    backup::expect_unused_files(&config).await.unwrap();
    assert_needs_after_restore(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_or_empty_database_is_refused() {
    Box::pin(check_missing_database(TestSite::new(None))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_database_needs_after_restore() {
    Box::pin(check_older_database(TestSite::new(None))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_probes_of_0_8_show_only_a_real_restore() {
    Box::pin(check_old_release(TestSite::new(None))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crashes_and_second_gateways_are_not_refused() {
    Box::pin(check_ordinary_events(TestSite::new(None))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_complete_restore_starts() {
    Box::pin(check_restore(TestSite::new(None))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_gateway_stops_when_its_database_goes_back() {
    Box::pin(check_running_gateway(TestSite::new(None))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn postgresql_is_refused_like_sqlite() {
    let site = || TestSite::new(Some(postgres::Server::start()));
    Box::pin(check_missing_database(site())).await;
    Box::pin(check_older_database(site())).await;
    Box::pin(check_old_release(site())).await;
    Box::pin(check_ordinary_events(site())).await;
    Box::pin(check_restore(site())).await;
    Box::pin(check_running_gateway(site())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn init_creates_a_private_database_and_replaces_none() {
    use std::os::unix::fs::PermissionsExt as _;
    let site = TestSite::new(None);
    let config = site.config("data").await;
    crate::admin::init::create_database(&config.data).await.unwrap();
    assert_eq!(site.path("data").metadata().unwrap().permissions().mode() & 0o777, 0o700);
    for _ in 0..2 {
        start(&config).await.unwrap();
        crate::admin::init::create_database(&config.data).await.unwrap();
    }
}
