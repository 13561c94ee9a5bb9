//! The question before a recipient gets a second single mail with the same subject.

use super::fixture::{ANNA, MANAGER, PortalGateway};
use crate::model::Stage;

#[tokio::test]
async fn the_preview_links_to_the_same_letter() {
    let portal = PortalGateway::new().await;
    let path = portal.log_in(ANNA).await.send(&[("reference", "Flat 1")], &[]).await.mail_path();
    let asks = async |user: &str, fields: &[(&str, &str)]| {
        portal.log_in(user).await.preview(fields, &[]).await.expect(200, "").text.contains(&path)
    };
    assert!(asks(ANNA, &[("reference", "Flat 1")]).await && asks(MANAGER, &[]).await);
    assert!(asks(ANNA, &[("subject", "TERMINATION")]).await);
    assert!(!asks("carla@example.org", &[]).await);
    for field in ["to", "subject", "reference"] {
        assert!(!asks(ANNA, &[(field, "other@example.net")]).await, "{field}");
    }
    portal.set_stage(&portal.mail_at(&path).await, Stage::Expired).await;
    assert!(!asks(ANNA, &[]).await);
}

#[tokio::test]
async fn a_second_letter_leaves_only_after_a_confirmation() {
    let (portal, anna) = PortalGateway::with_anna().await;
    // This preview is older than the first letter, as in a second tab.
    let (draft, preview) = anna.compose(&[], &[]).await;
    let first = portal.mail_at(&anna.send(&[], &[]).await.mail_path()).await;
    portal.set_stage(&first, Stage::Accepted).await;
    let send = format!("{draft}/send");
    let question = anna.post(&send, &preview.confirmed()).await;
    question.expect(200, "or was accepted");
    assert_eq!(portal.mails_of(ANNA).await.len(), 1);
    anna.post(&send, &question.confirmed()).await.mail_path();
    assert_eq!(portal.mails_of(ANNA).await.len(), 2);
}
