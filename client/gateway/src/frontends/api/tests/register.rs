//! Tests that received evidence is kept like sent evidence, whatever becomes of the other party's.

use fairpost::Verdict;

use super::firms::{ANNA, BEA, Firms, TEXT};
use crate::admin::backup;
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::model::custody::MailFile;
use crate::model::retention::{Setting, days};
use crate::testing::{address, stored_file};

const EVIDENCE: [&str; 2] = ["evidence", "proofs"];

#[tokio::test(flavor = "multi_thread")]
async fn received_evidence_outlasts_the_content_and_is_exported() {
    let firms = Firms::new().await;
    let ((sent, inbound), gateway) = (firms.accepted_mails().await, &firms.api.gateway);
    let (full, without_content) = (firms.export(true).await, firms.export(false).await);
    for id in [&sent.exchange, &inbound] {
        assert!(String::from_utf8_lossy(&full[id.as_str()]["letter.eml"]).contains(TEXT));
        assert_eq!(firms.verify(&full[id.as_str()]["certificate.pdf"]), (Verdict::Released, true));
        assert!(!without_content[id.as_str()].contains_key("letter.eml"));
        assert_eq!(
            firms.verify(&without_content[id.as_str()]["certificate.pdf"]),
            (Verdict::Released, false)
        );
    }
    // A lower period has to wait, and counts each mail once.
    let in_a_year = fairpost::now().plus(days(365));
    assert_eq!(
        gateway.store.database().mails_affected(Setting::EvidenceDays, 100, in_a_year).await.unwrap(),
        2
    );

    firms.clean_up_after(80).await;
    assert!(firms.can_read(&inbound).await);
    firms.clean_up_after(3600).await;
    let export = firms.export(true).await;
    for id in [&sent.exchange, &inbound] {
        assert!(!firms.can_read(id).await);
        assert_eq!(firms.stored_files(id).await, EVIDENCE);
        assert_eq!(firms.certificate(id).await, (Verdict::Released, false));
        assert_eq!(firms.verify(&export[id.as_str()]["certificate.pdf"]), (Verdict::Released, false));
    }

    assert!(gateway.store.orphans().await.unwrap().is_empty());
    let directory = firms.cluster.folder.path().join("backup");
    assert_eq!(Box::pin(backup::save(&gateway.config, &directory)).await.unwrap().missing_files, [""; 0]);
    let config = Config { data: directory.with_file_name("restored"), ..Config::clone(&gateway.config) };
    Box::pin(backup::restore(&config, &directory)).await.unwrap();
    let restored = Gateway::open_existing(config).await.unwrap();
    assert!(restored.store.received(&inbound).await.unwrap().is_some());
    assert!(stored_file(&restored, &MailFile::Evidence.name(&inbound)).await.is_some());

    firms.clean_up_after(3700).await;
    assert_eq!(firms.listed_ids().await, []);
    for id in [&sent.exchange, &inbound] {
        assert!(firms.stored_files(id).await.is_empty() && gateway.store.timeline_names(id).await.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_party_keeps_an_accepted_letter_for_its_own_period() {
    for (domain, sender_keeps_it) in [("example.com", false), ("example.org", true)] {
        let firms = Firms::with_settings(&format!("[domains.'{domain}']\nkeep_days = 400"), "").await;
        let ((sent, inbound), declined) = (firms.accepted_mails().await, firms.send().await);
        firms.answer(&declined.exchange, "decline").await;
        firms.run_tasks().await;
        firms.clean_up_after(300).await;
        assert_eq!(firms.api.gateway.store.expect_mail(&sent.id).await.is_archived, !sender_keeps_it);
        assert!(firms.can_read(&sent.exchange).await);
        assert_eq!(firms.certificate(&sent.exchange).await, (Verdict::Released, true));
        assert_eq!(firms.can_read(&inbound).await, !sender_keeps_it);
        assert_eq!(firms.stored_files(&declined.exchange).await == EVIDENCE, !sender_keeps_it);
        firms.clean_up_after(500).await;
        for id in [&sent.exchange, &inbound, &declined.exchange] {
            assert_eq!(firms.stored_files(id).await, EVIDENCE);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_partys_erasure_removes_the_others_evidence() {
    for erased_first in [ANNA, BEA] {
        let firms = Firms::new().await;
        let ((accepted, inbound), declined) = (firms.accepted_mails().await, firms.send().await);
        firms.answer(&declined.exchange, "decline").await;
        firms.run_tasks().await;
        let store = &firms.api.gateway.store;
        store.erase(&address(erased_first)).await.unwrap();
        if erased_first == ANNA {
            assert!(firms.can_read(&accepted.exchange).await);
            assert_eq!(firms.certificate(&accepted.exchange).await, (Verdict::Released, true));
            assert_eq!(firms.certificate(&declined.exchange).await, (Verdict::Refused, false));
            assert_eq!(firms.stored_files(&declined.exchange).await, EVIDENCE);
        } else {
            assert_eq!(firms.listed_ids().await, []);
            assert!(firms.stored_files(&inbound).await.is_empty());
            for (mail, verdict) in [(&accepted, Verdict::Released), (&declined, Verdict::Refused)] {
                let certificate = firms.api.get(&format!("/v1/mails/{}/certificate", mail.id)).await;
                assert_eq!(firms.verify(&certificate.body), (verdict, true));
            }
        }
        assert!(store.timeline_names(&accepted.exchange).await.contains(&"authenticated"));
        store.erase(&address(if erased_first == ANNA { BEA } else { ANNA })).await.unwrap();
        for id in [&accepted.exchange, &declined.exchange, &inbound] {
            assert!(firms.stored_files(id).await.is_empty() && store.timeline_names(id).await.is_empty());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cleanup_enters_the_mails_of_earlier_releases() {
    let firms = Firms::new().await;
    let ((sent, inbound), store) = (firms.accepted_mails().await, &firms.api.gateway.store);
    let to_stranger = firms.submit("ben@example.net", serde_json::json!({})).await;
    // Those stored only the certificate that the recipient had downloaded.
    firms.certificate(&inbound).await;
    for name in [MailFile::Proof.name(&inbound), MailFile::Evidence.name(&inbound)] {
        store.files().remove(&name).await.unwrap();
    }
    store.execute_sql("DELETE FROM received_mails; UPDATE deliveries SET cluster = 'gone'").await;
    firms.clean_up_after(100).await;
    firms.run_tasks().await;
    for id in [&sent.exchange, &inbound] {
        assert_eq!(firms.certificate(id).await, (Verdict::Released, false));
        assert_eq!(firms.stored_files(id).await, EVIDENCE);
    }
    assert_eq!(store.received(&to_stranger.exchange).await.unwrap(), None);
}
