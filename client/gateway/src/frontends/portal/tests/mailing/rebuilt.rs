//! Mailings after a restore that has the surviving files.

use super::super::fixture::{ANNA, BEN, PortalGateway};
use super::{attachments, id, prepare, press_send, resume, send, start};
use crate::admin::backup::{self, Survivors};
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::model::Mail;

const RECIPIENTS: [&str; 3] = [BEN, "ida@example.net", "ole@example.net"];

async fn back_up(portal: &PortalGateway) {
    Box::pin(backup::save(&portal.gateway.config, &portal.directory.join("backup"))).await.unwrap();
}

async fn restore(portal: &mut PortalGateway) {
    let (old, directory) = (&portal.gateway.config, portal.directory.join("backup"));
    let config = Config { data: portal.directory.join("restored"), ..Config::clone(old) };
    Box::pin(backup::restore_with(&config, &directory, &Survivors::At(old.files()), None)).await.unwrap();
    portal.gateway = Box::pin(Gateway::open(config)).await.unwrap();
}

/// Sends the rows up to this one, and records their mails as their invitations would.
async fn send_up_to(portal: &PortalGateway, path: &str, last: u32) -> Vec<Mail> {
    let mails = send(&portal.gateway, path, 1..=last).await;
    for mail in &mails {
        portal.gateway.store.save_record(&mail.exchange).await.unwrap();
    }
    mails
}

#[tokio::test]
async fn a_rebuilt_mailing_sends_no_row_twice() {
    for (is_started_before_backup, sent_count) in [(true, 2), (false, 2), (false, 3)] {
        let (mut portal, anna) = PortalGateway::with_anna().await;
        let review = prepare(&anna, &RECIPIENTS, &[]).await;
        if !is_started_before_backup {
            back_up(&portal).await;
        }
        let path = press_send(&anna, &review).await.path;
        if is_started_before_backup {
            back_up(&portal).await;
        }
        let sent = send_up_to(&portal, &path, sent_count).await;
        restore(&mut portal).await;

        assert!(portal.gateway.store.drafts_of(&sent[0].sender).await.unwrap().is_empty());
        let anna = portal.log_in(ANNA).await;
        anna.get(&path).await.expect(200, "New rent");
        resume(&anna, &path).await;
        let mails = send(&portal.gateway, &path, 1..=3).await;
        assert!(sent.iter().zip(&mails).all(|(before, after)| before.id == after.id));
        assert_eq!(portal.mails_of(ANNA).await.len(), 3);
        assert_eq!(attachments(&portal.gateway, &mails[2]).await, ["Rent 3", "Rules"]);
    }
}

#[tokio::test]
async fn a_withdrawn_mailing_cannot_be_continued() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &RECIPIENTS, &[]).await;
    back_up(&portal).await;
    send_up_to(&portal, &path, 1).await;
    anna.post(&format!("{path}/withdraw"), &[]).await;
    restore(&mut portal).await;
    resume(&portal.log_in(ANNA).await, &path).await;
    assert_eq!(send(&portal.gateway, &path, 1..=3).await.len(), 1);
    assert!(portal.gateway.store.mailing_letter(&id(&path)).await.unwrap().is_none());
}
