use std::fs;

use super::*;
use crate::config::Config;
use crate::testing::{Provider, gateway_with_cluster, postgres, submit};

async fn is_healthy(gateway: &Gateway) -> bool {
    Box::pin(probe(gateway, false)).await;
    !gateway.health.is_unhealthy.load(Relaxed)
}

async fn open_with_mail(provider: &Provider, settings: &str) -> (Arc<Gateway>, crate::model::Mail) {
    let gateway = provider.gateway_with(settings).await;
    let mail = gateway.send_to_ben("Lease").await;
    assert!(is_healthy(&gateway).await);
    (gateway, mail)
}

#[tokio::test]
async fn an_unmounted_share_is_unhealthy_until_mounted() {
    let provider = Provider::new();
    let (gateway, mail) = open_with_mail(&provider, "").await;
    let (files, moved) = (gateway.config.files(), provider.folder.path().join("away"));
    let heartbeat = gateway.store.last_heartbeat().await.unwrap().unwrap();
    fs::rename(&files, &moved).unwrap();
    assert!(!is_healthy(&gateway).await && gateway.health.leaves_tasks_to_others.load(Relaxed));
    assert_eq!(gateway.store.last_heartbeat().await.unwrap(), Some(heartbeat));
    let text = "From: anna@example.org\r\n\r\nIt would be lost.\r\n";
    assert!(submit(&gateway, "anna@example.org", "ben@example.net", text).await.unwrap_err().is_temporary());

    fs::rename(&moved, &files).unwrap();
    assert!(is_healthy(&gateway).await && !gateway.health.leaves_tasks_to_others.load(Relaxed));
    fs::write(format!("{files}/{}", mail.sealed_file()), crate::storage::encryption_at_rest::MAGIC).unwrap();
    assert!(is_healthy(&*provider.gateway().await).await, "one damaged file");
    gateway.store.files().remove(&mail.sealed_file()).await.unwrap();
    assert!(is_healthy(&gateway).await, "one missing file");
}

#[tokio::test]
async fn the_marker_accepts_files_as_lost() {
    let provider = Provider::new();
    let (gateway, _) = open_with_mail(&provider, "").await;
    fs::remove_dir_all(gateway.config.files()).unwrap();
    let advice = gateway.store.identify_file_store().await.unwrap_err().to_string();
    let marker = advice.split(' ').find(|word| word.starts_with("sealed/")).unwrap();
    gateway.store.files().put(marker, Vec::new()).await.unwrap();
    assert!(is_healthy(&gateway).await);
}

#[tokio::test]
async fn a_missing_key_is_unhealthy() {
    let (provider, other) = (Provider::new(), Provider::new());
    let pickup = "pickup = { listen = '127.0.0.1:0', url = 'http://localhost', authority = 'ca' }";
    let (gateway, _) = open_with_mail(&provider, pickup).await;
    let (key, moved) = (provider.folder.path().join("ca/ca.key"), provider.folder.path().join("away"));
    fs::rename(&key, &moved).unwrap();
    assert!(!is_healthy(&gateway).await);
    fs::rename(&moved, &key).unwrap();
    assert!(is_healthy(&gateway).await);

    let keys = other.config("").keys;
    let both = [&keys, &gateway.config.keys].map(|path| fs::read_to_string(path).unwrap()).join("\n");
    fs::write(&keys, both).unwrap();
    let rotated = Gateway::open(Config { keys, ..provider.config(pickup) }).await.unwrap();
    rotated.send_to_ben("New").await;
    assert!(is_healthy(&rotated).await && !is_healthy(&gateway).await);
}

#[tokio::test]
async fn relay_and_cluster_fail_without_harming_health() {
    let provider = Provider::new();
    let (relay, _events) = crate::testing::smtp::serve(|_| None).await;
    let (gateway, mail) = open_with_mail(&provider, &format!("relay.address = '{relay}'")).await;
    Box::pin(probe_relay(&gateway, &mut Instant::now())).await;
    Box::pin(probe_clusters(&gateway)).await;
    assert!(is_healthy(&gateway).await);
    for service in [Service::Relay, Service::Cluster("one")] {
        gateway
            .store
            .record_service_up(service, fairpost::now().plus(Span::from_seconds(600)))
            .await
            .unwrap();
    }
    assert_eq!(gateway.store.outages_of(&mail.exchange).await.unwrap().len(), 2);
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_postgresql_standby_is_unhealthy() {
    let (provider, server) = (Provider::new(), postgres::Server::start());
    let address = server.database("standby").await;
    let (gateway, mail) = open_with_mail(&provider, &format!("database = '{address}'")).await;
    let read_only = format!("database = '{address}?options=-c%20default_transaction_read_only%3Don'");
    let standby = provider.gateway_with(&read_only).await;
    assert!(!is_healthy(&standby).await && standby.store.database().expect_primary().await.is_err());

    let link = gateway.store.expect_delivery(&mail.exchange).await.link;
    standby.health.record_failed_visit(&standby.store, (link, false), fairpost::now()).await;
    standby.health.flush_failed_visits(&gateway.store).await.unwrap();
    gateway.store.record_service_up(Service::Gateway, mail.expires).await.unwrap();
    assert_eq!(gateway.store.timeline_names(&mail.exchange).await, ["outage", "page_failed"]);
}

#[tokio::test]
async fn a_crash_loop_is_one_outage() {
    let (_servers, gateway) = gateway_with_cluster("").await;
    let (store, now) = (&gateway.store, fairpost::now());
    let ago = |seconds: u64| fairpost::Timestamp::from_seconds(now.seconds() - seconds).unwrap();
    for seconds in [600, 300] {
        store.record_service_up(Service::Gateway, ago(seconds)).await.unwrap();
    }
    Box::pin(probe(&gateway, true)).await;
    let outages = store.outages().await.unwrap();
    assert!(outages.len() == 1 && outages[0].began == ago(600) && outages[0].ended >= now, "{outages:?}");

    store.record_service_up(Service::Gateway, ago(1)).await.unwrap();
    for is_new in [true, false] {
        Box::pin(probe(&gateway, is_new)).await;
        assert_eq!(store.last_heartbeat().await.unwrap() == Some(ago(1)), is_new);
    }
}

#[tokio::test]
async fn an_unusable_customer_ca_is_no_outage() {
    let provider = Provider::new();
    let (gateway, _) = open_with_mail(&provider, "api.listen = '127.0.0.1:0'").await;
    let heartbeat = gateway.store.last_heartbeat().await.unwrap().unwrap();
    fs::remove_file(provider.folder.path().join("ca/ca.key")).unwrap();
    // Other tests' gateways set the same gauge in the global recorder.
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _recording = ::metrics::set_default_local_recorder(&recorder);
    probe_customer_ca(&gateway).await;
    assert!(
        is_healthy(&gateway).await
            && recorder.handle().render().contains("\nfairpost_gateway_customer_ca_failing 1")
    );
    assert!(gateway.store.last_heartbeat().await.unwrap() > Some(heartbeat));
}

#[tokio::test]
async fn an_empty_mount_point_is_never_adopted() {
    let archive = "UPDATE mails SET archived = 1; DELETE FROM deliveries";
    for (statements, new_mails) in [("SELECT 1", 8), ("DELETE FROM mails", 0), (archive, 0)] {
        let provider = Provider::new();
        let (gateway, _) = open_with_mail(&provider, "").await;
        gateway.store.execute_sql(statements).await;
        let (files, moved) = (gateway.config.files(), provider.folder.path().join("away"));
        fs::rename(&files, &moved).unwrap();
        fs::create_dir(&files).unwrap();
        for number in 0..new_mails {
            gateway.send_to_ben(&format!("Batch {number}")).await;
        }
        assert!(!is_healthy(&gateway).await, "{statements}");
        fs::remove_dir_all(&files).unwrap();
        fs::rename(&moved, &files).unwrap();
        assert!(is_healthy(&gateway).await, "{statements}");
    }
}

#[tokio::test]
async fn a_gateway_that_reads_nothing_is_unhealthy() {
    let provider = Provider::new();
    let (gateway, first) = open_with_mail(&provider, "").await;
    let second = gateway.send_to_ben("Two").await;
    for (mail, expected) in [(second, true), (first, false)] {
        // A symlink loop makes the file unreadable even for root.
        let path = format!("{}/{}", gateway.config.files(), mail.sealed_file());
        fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&path, &path).unwrap();
        assert_eq!(is_healthy(&gateway).await, expected);
    }
}

#[tokio::test]
async fn the_probe_rewrites_no_file_for_ever() {
    let (_provider, gateway) = Provider::with_gateway().await;
    assert!(is_healthy(&gateway).await);
    let [marker, old] =
        ["store", "store-probe-0"].map(|name| format!("{}/sealed/{name}", gateway.config.files()));
    fs::write(&marker, "first").and(fs::write(&old, "")).unwrap();
    gateway.store.execute_sql("UPDATE file_store SET probed = 0").await;
    assert!(is_healthy(&gateway).await && !fs::exists(old).unwrap());
    assert_eq!(fs::read(marker).unwrap(), b"first");
    assert!(gateway.store.orphans().await.unwrap().is_empty());
}
