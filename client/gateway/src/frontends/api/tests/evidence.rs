//! Tests of downloading delivery evidence through the API.

use fairpost::Spool;

use super::ApiGateway;
use crate::model::Stage;

#[tokio::test]
async fn files_come_whole_with_their_types() {
    let api = ApiGateway::new().await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    let content: Vec<u8> = (0..200_000_u32).flat_map(u32::to_be_bytes).collect();
    for (part, name, media_type, extension) in [
        ("certificate", mail.certificate_file(), "application/pdf", "pdf"),
        ("proof", mail.proof_file(), "application/cbor", "proof"),
        ("sealed", mail.sealed_file(), "application/vnd.fairpost.sealed+cose", "fairpost"),
    ] {
        let path = format!("/v1/mails/{}/{part}", mail.id);
        assert_eq!(api.get(&path).await.problem(), (404, "not_ready".to_owned()));
        api.gateway.store.files().put(&name, Spool::of(content.as_slice()).unwrap()).await.unwrap();
        let response = api.get(&path).await;
        assert_eq!((response.status, response.header("content-type")), (200, Some(media_type)));
        assert_eq!(response.header("content-length"), Some("800000"));
        assert!(
            response.header("content-disposition").unwrap().ends_with(&format!("{}.{extension}\"", mail.id))
        );
        assert!(response.body == content, "{part}");
    }
}

#[tokio::test]
async fn undecided_mails_have_no_certificate() {
    let api = ApiGateway::new().await;
    let mail = api.add_mail("anna@example.org", Stage::Sent, 0).await;
    let response = api.get(&format!("/v1/mails/{}/certificate", mail.id)).await;
    assert_eq!(response.problem(), (404, "not_ready".to_owned()));
    assert!(response.text("detail").contains("sent"));
}
