//! Tests a customer's arrival and departure on a running gateway.

use fairpost_tests::{Cluster, Settings, eventually, run};

use super::browser::Browser;
use super::site::Site;

const ANNA: &str = "anna@example.org";
const BEN: &str = "ben@example.net";

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_customers_mail_still_ends() {
    let (directory, cluster) =
        (tempfile::tempdir().unwrap(), Cluster::start(Settings::default()).await.unwrap());
    let site = Site::with(cluster, &format!("customer_directory = {:?}", directory.path()), vec![]).await;
    let (file, pid) = (directory.path().join("example.org.toml"), site.gateway.pid().to_string());
    let reload = async || run("fairpost-gateway", ["reload", &pid], b"").await.unwrap();
    eventually("the gateway", async || (reload().await.code == Some(0)).then_some(())).await.unwrap();
    let mail = format!("From: {ANNA}\r\nSubject: Lease\r\n\r\nIt ends.\r\n");
    let told = async |words: &str| {
        eventually(words, async || site.mails.mailbox(ANNA).into_iter().find(|mail| mail.contains(words)))
            .await
            .unwrap()
    };

    site.edit("customers = ['example.org', ", "keep_days = 91\ncustomers = [");
    std::fs::write(&file, "name = 'Landlord'\ndays = 0").unwrap();
    let refused = reload().await;
    assert!(refused.code == Some(1) && refused.err.contains("example.org.toml: line 2"), "{refused:?}");
    let reports = async |value: u8| {
        for name in ["reload_failed", "config_invalid"] {
            site.gateway.says(&format!("fairpost_gateway_{name} {value}")).await;
        }
    };
    reports(1).await;
    std::fs::write(&file, "dayz = 4").unwrap();
    let backup = directory.path().join("backup").display().to_string();
    for (words, code) in [(&["backup", "--out", &backup][..], 0), (&["api-key", "list"], 0), (&["run"], 1)] {
        assert_eq!(site.command(words).await.code, Some(code), "{words:?}");
    }
    assert!(site.command(&["api-key", "remove", "key_0"]).await.err.contains("there is no key"));
    std::fs::write(&file, "name = 'Landlord'").unwrap();
    assert!(String::from_utf8(reload().await.out).unwrap().ends_with("need a restart: keep_days\n"));
    reports(0).await;
    site.mails.submit(ANNA, &[BEN], &mail).await.unwrap();
    let browser = Browser::visit(&site, BEN).await;
    assert!(browser.read("").await.contains("Landlord"));

    std::fs::remove_file(&file).unwrap();
    assert!(
        std::process::Command::new("sh")
            .args(["-c", &format!("kill -HUP {pid}")])
            .status()
            .unwrap()
            .success()
    );
    eventually("the reload", async || (!browser.read("").await.contains("Landlord")).then_some(()))
        .await
        .unwrap();
    site.mails.submit(ANNA, &["carl@example.net"], &mail).await.unwrap();
    told("Status: 5.7.1").await;
    assert!(browser.accept(&site, BEN).await.contains("It ends."));
    told("certificate.pdf").await;
    let out = directory.path().join("evidence");
    let exported = site.command(&["export", "--out", out.to_str().unwrap(), "example.org"]).await;
    assert_eq!(exported.code, Some(0), "{exported:?}");
    assert!(std::fs::read_to_string(out.join("index.csv")).unwrap().contains(BEN));
}
