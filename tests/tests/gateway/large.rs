//! Tests mails that are too large for Postfix and for a certificate, from the upload to the verified evidence.

use std::path::Path;

use fairpost_proto::ids::Digest;
use fairpost_tests::{Cluster, Settings, binary, eventually};
use serde_json::Value;
use tokio::process::Command;

use super::browser::Browser;
use super::site::TestProvider;

async fn shell(directory: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output().await.unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_name_files_of_any_size() {
    let limit = vec![("FAIRPOST_GATEWAY_API__MAX_BYTES".into(), "1400000000".into())];
    let provider =
        TestProvider::start_with(Cluster::start(Settings::default()).await.unwrap(), "", limit).await;
    let directory = tempfile::tempdir().unwrap();
    let shell = async |script: &str| shell(directory.path(), script).await;
    let command =
        async |arguments: &[&str]| String::from_utf8(provider.command(arguments).await.out).unwrap();
    provider.gateway.wait_ready().await;
    let key_output = command(&["api-key", "new", "--name", "plans", "example.org"]).await;
    let key = key_output.split_whitespace().find(|word| word.starts_with("fp_")).unwrap();
    let curl = format!(
        "curl -sS --fail-with-body -H 'Authorization: Bearer {key}' http://{}/v1/mails",
        provider.postfix.ports.spare[3]
    );
    let send = async |to: &str, bytes: u32| {
        let hash = shell(&format!("head -c {bytes} /dev/urandom | tee plans.zip | sha256sum")).await;
        let fields = format!(r#"{{"from": "anna@example.org", "to": "{to}", "subject": "Blueprints"}}"#);
        let response: Value =
            shell(&format!("{curl} -F 'mail={fields}' -F file=@plans.zip")).await.parse().unwrap();
        (response["id"].as_str().unwrap().to_owned(), hash[..64].to_owned())
    };
    let certificate_contains = async |hash: &str| {
        let text = shell("pdftotext -layout certificate.pdf - | tr -d ' \n'").await;
        ["Blueprints", "plans.zip", hash].map(|part| text.contains(part))
    };

    let bytes = std::env::var("FAIRPOST_FILE_BYTES").map_or(50_000_000, |bytes| bytes.parse().unwrap());
    let (id, hash) = send("ben@example.net", bytes).await;
    let ben = Browser::visit(&provider, "ben@example.net").await;
    ben.accept_and_wait(&provider, "ben@example.net").await;
    assert_eq!(Digest::of(&ben.download("/mail/files/1").await).to_string(), hash);
    let find_notification = async || {
        provider
            .postfix
            .mailbox("anna@example.org")
            .into_iter()
            .find(|mail| mail.contains("Subject: Accepted"))
    };
    let notification = eventually("the final notification", find_notification)
        .await
        .unwrap()
        .replace('\r', "")
        .replace("=\n", "");
    assert!(
        notification.contains("message.fairpost") && !notification.contains("contains your mail"),
        "{notification}"
    );
    for file in ["posting-certificate", "certificate"] {
        shell(&format!("{curl}/{id}/{file} -o certificate.pdf")).await;
        assert_eq!(certificate_contains(&hash).await, [true; 3], "{file}");
    }
    shell(&format!("{curl}/{id}/sealed -r 0-999999 -o sealed; {curl}/{id}/sealed -C - -o sealed")).await;
    let (fairpost, trust) = (binary("fairpost"), provider.cluster.path().join("cluster.trust"));
    shell(&format!(
        "{fairpost:?} verify --cluster {trust:?} --mail sealed --output eml certificate.pdf; grep -q plans \
        eml"
    ))
    .await;

    eprintln!("the gateway's peak memory: {} kB", provider.gateway.peak_memory_kilobytes());

    // If a mail was not accepted, only the sender's certificate names its subject and files.
    let (id, hash) = send("carl@example.net", 1000).await;
    let carl = Browser::visit(&provider, "carl@example.net").await;
    provider.gateway.wait_for_stage("sent", 1).await;
    assert!(command(&["mail", "find", "Carl@example.net"]).await.contains("invited"));
    command(&["mail", "resend", &id]).await;
    provider.postfix.wait_for_mails("carl@example.net", 2).await.unwrap();
    command(&["mail", "withdraw", &id]).await;
    provider.gateway.wait_for_stage("withdrawn", 1).await;
    shell(&format!("{curl}/{id}/certificate -o certificate.pdf")).await;
    assert_eq!(certificate_contains(&hash).await, [true; 3]);
    std::fs::write(directory.path().join("certificate.pdf"), carl.download("/certificate").await).unwrap();
    assert_eq!(certificate_contains(&hash).await, [false; 3]);
}
