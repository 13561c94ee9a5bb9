//! Tests of acceptances that the gateway has no record of: after a restore, or because a thief has signed.

use std::path::Path;

use fairpost::SealedMail;
use fairpost::ca::Ca;
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::{MockCluster, certified};

use super::answers::PICKUP;
use super::fixture::QueueGateway;
use crate::delivery::evidence;
use crate::model::{Mail, Stage};
use crate::services::user_certificate_ca::{create, read_operator_id};
use crate::testing::{send, stored_file};

const CAVEAT: &str = "no record of this answer";

impl QueueGateway {
    async fn certificate_text(&self, mail: &Mail) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, stored_file(&self.gateway, &mail.certificate_file()).await.unwrap()).unwrap();
        let output = std::process::Command::new("pdftotext").arg(file.path()).arg("-").output().unwrap();
        String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
    }

    async fn accept_elsewhere(&self, mail: &Mail, ca: &Path) {
        let identity = certified(ca, mail.recipient.as_str(), 30, fairpost::now());
        let sealed = stored_file(&self.gateway, &mail.sealed_file()).await.unwrap();
        let sealed = SealedMail::read(sealed.as_slice()).unwrap();
        self.gateway.clusters.get("one").unwrap().client.redeem(&identity, &sealed).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proof_opens_without_cluster_and_ca() {
    for (fields, is_customer, opens) in [
        ("", false, true),
        ("", true, true),
        ("Fairpost-Passphrase: harbour\r\n", false, true),
        ("Fairpost-Passphrase: harbour\r\n", false, false),
    ] {
        let (mut queue, mut mail) = QueueGateway::with_sent_mail("", fields).await;
        if is_customer {
            send(&queue.gateway, "ben@example.org", "carl@example.net", "His first").await;
            mail = send(&queue.gateway, "anna@example.org", "ben@example.org", "The lease ends.").await;
            queue.run_due().await;
        }
        queue.restore_after(async |queue| _ = queue.accept(&mail).await).await;
        queue.run_due().await;
        if !opens {
            // Unreadable options make the second factor impossible to pass.
            queue.sql("UPDATE mails SET options = x'00'").await;
        }
        *queue.cluster.without_epoch.lock().unwrap() = 4;
        std::fs::remove_dir_all(&queue.gateway.config.authority).unwrap();
        let page = queue.accept(&mail).await;
        assert_eq!(page.contains("The lease ends."), opens, "{fields} {is_customer}: {page}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_proof_ends_a_restored_mail() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    let mut proof = None;
    queue
        .restore_after(async |queue| {
            queue.accept(&mail).await;
            queue.advance_minutes(1).await;
            proof = stored_file(&queue.gateway, &mail.proof_file()).await;
        })
        .await;
    queue.gateway.store.files().put(&mail.proof_file(), proof.unwrap()).await.unwrap();
    *queue.cluster.without_epoch.lock().unwrap() = 4;
    queue.run_due().await;
    assert_eq!(queue.reload(&mail).await.stage, Stage::Accepted);
    assert!(queue.accept(&mail).await.contains("The lease ends."));
}

#[tokio::test(flavor = "multi_thread")]
async fn both_parties_learn_of_a_missing_record() {
    for case in ["page", "present CA", "former CA", "visit with another key"] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        let directory = queue.gateway.config.authority.clone();
        if case != "page" {
            queue.accept_elsewhere(&mail, &directory).await;
        }
        match case {
            "present CA" => {}
            "former CA" => {
                queue.gateway.customers.replace(&mail.sender).await.unwrap();
                std::fs::remove_dir_all(&directory).unwrap();
                Ca::new(&directory).init("Next CA", &[], fairpost::now()).unwrap();
            }
            _ => _ = queue.accept(&mail).await,
        }
        queue.advance_minutes(2).await;
        let mails = queue.mails_for("");
        for words in [CAVEAT, "no record of your visit"] {
            assert_eq!(mails.iter().any(|mail| mail.text.contains(words)), case != "page", "{case}: {words}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_visit_never_becomes_the_record() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "Fairpost-Copy: lawyer@example.com\r\n").await;
    queue.restore_after(async |queue| _ = queue.accept(&mail).await).await;
    queue.accept(&mail).await;
    queue.advance_minutes(1).await;
    assert!(queue.mails_for("lawyer@")[0].text.contains(CAVEAT));
    queue.gateway.store.erase(&mail.recipient).await.unwrap();
    assert!(evidence::is_answer_unrecorded(&queue.gateway, &queue.reload(&mail).await).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn former_cas_are_distinguished_from_other_providers() {
    let directory = tempfile::tempdir().unwrap();
    let create = |path: &Path, operator: &str| {
        create(Some(&read_operator_id(operator).unwrap()), path, "Pickup", &[], None).unwrap()
    };
    for (operator, is_own) in [("post.example", true), ("other.example", false)] {
        let answering_ca = directory.path().join(operator);
        create(&answering_ca, operator);
        let cluster = MockCluster::trusting(vec![Ca::new(&answering_ca).anchor().unwrap()]);
        let mut queue = QueueGateway::with_cluster(cluster, [Honest; 4], 86_400, usize::MAX).await;
        create(&queue.gateway.config.authority.with_file_name("pickup-ca"), "post.example");
        let mail = queue.submit(&PICKUP.replace("'ca'", "'pickup-ca'"), "").await;
        queue.run_due().await;
        queue.mails_for("");
        queue.accept_elsewhere(&mail, &answering_ca).await;
        queue.advance_minutes(2).await;
        let mails = queue.mails_for("");
        assert_eq!(mails.len(), 1 + usize::from(is_own), "another provider's user gets no notice");
        assert_eq!(mails.iter().any(|mail| mail.text.contains(CAVEAT)), is_own);

        // The next epoch has neither that CA nor the sender's.
        let mail = queue.reload(&mail).await;
        let mut proof = evidence::parsed_proof(&queue.gateway, &mail).await.unwrap().unwrap();
        proof.trust = queue.cluster.successor().trust.clone();
        queue.gateway.store.files().put(&mail.proof_file(), proof.to_bytes()).await.unwrap();
        assert!(evidence::is_answer_unrecorded(&queue.gateway, &mail).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn certificates_state_only_what_is_recorded() {
    for is_lost in [false, true] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        queue
            .restore_after(async |queue| {
                if is_lost {
                    queue.accept(&mail).await;
                }
            })
            .await;
        if !is_lost {
            queue.accept(&mail).await;
            queue.sql("UPDATE deliveries SET shown = NULL").await;
        }
        queue.advance_minutes(1).await;
        queue.mails_for("");
        let link = queue.delivery(&mail).await.link;
        queue.gateway.store.add_failed_visit(&link, fairpost::now(), true).await.unwrap();
        queue.run_due().await;
        assert_eq!(queue.mails_for("anna@").is_empty(), is_lost);
        let text = queue.certificate_text(&mail).await;
        for (words, expected) in [
            (CAVEAT, is_lost),
            ("What this CA states", is_lost),
            ("Recipient authenticated", !is_lost),
            ("kept it from showing", !is_lost),
            ("could not be shown", true),
        ] {
            assert_eq!(text.contains(words), expected, "{words}: {text}");
        }
        assert_eq!(text.matches("held by the provider").count(), 2, "{text}");
    }
}
