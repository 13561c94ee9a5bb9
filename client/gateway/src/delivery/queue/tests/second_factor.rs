//! Tests of who can decrypt the invitation of a mail with a second factor.

use std::fs;

use fairpost::{Proof, Protocol, verify};
use fairpost_proto::verify::ContentCheck;

use super::answers::PICKUP;
use super::evidence::contents;
use super::fixture::QueueGateway;
use crate::admin::export::export;
use crate::model::{AddressOrDomain, Stage};
use crate::storage::store::paginated_queries::MailFilter;

#[tokio::test(flavor = "multi_thread")]
async fn an_export_without_content_decrypts_no_invitation() {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit(PICKUP, "Fairpost-Passphrase: harbour\r\nFairpost-Reference: -17\r\n").await;
    assert_eq!(mail.protocol, Protocol::Cmp2);
    queue.run_due().await;
    let (_, attachment) = queue.mails_for("ben@").pop().unwrap().files.pop().unwrap();
    assert!(queue.accept(&mail).await.contains("The lease ends."));
    queue.advance_minutes(1).await;
    assert_eq!(queue.reload(&mail).await.stage, Stage::Accepted);
    let has_identity = queue.gateway.customers.stored(&mail.recipient).await.unwrap().is_some();
    assert!(!has_identity, "the one-time key does not become a customer's");

    for has_content in [true, false] {
        let (directory, owner) =
            (tempfile::tempdir().unwrap(), AddressOrDomain::Address(mail.sender.clone()));
        let filter = MailFilter::default();
        Box::pin(export(&queue.gateway, &owner, &filter, has_content, directory.path())).await.unwrap();
        let mut paths = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path());
        let files = paths.find(|path| path.to_str().unwrap().ends_with(mail.id.as_str())).unwrap();
        let read = |name| fs::read(files.join(name)).unwrap();
        let json: serde_json::Value = serde_json::from_slice(&read("mail.json")).unwrap();
        assert_eq!([&json["reference"], &json["timeline"][0]["type"]], ["-17", "invited"]);
        assert_eq!(json["subject"] == mail.subject, has_content);
        for proof in [read("proof.cbor"), contents(&read("certificate.pdf")).proof] {
            let (proof, trust) = (Proof::parse(&proof).unwrap(), &queue.cluster.trust);
            verify::verify(&proof, trust).unwrap();
            let sealed_part = std::io::Cursor::new(&attachment);
            let report = verify::verify_with_mail(&proof, trust, sealed_part, std::io::sink());
            let is_decrypted =
                report.is_ok_and(|report| matches!(report.opening, ContentCheck::Shown { .. }));
            assert_eq!([is_decrypted, proof.disclosure.is_some()], [has_content; 2]);
        }
    }
}
