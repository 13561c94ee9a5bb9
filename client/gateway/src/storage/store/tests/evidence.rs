//! Tests of the SQL statements for evidence, options, logins, events and usage, on SQLite and PostgreSQL.

use fairpost::Span;

use crate::model::{AddressOrDomain, MailAction, PickupLink, Stage, TaskOutcome, TimelineEventKind};
use crate::storage::store::paginated_queries::MailFilter;
use crate::testing::{Provider, postgres, submit};

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn evidence_is_kept_alike_in_both_databases() {
    let (provider, server) = (Provider::new(), postgres::Server::start());
    for database in [String::new(), format!("database = '{}'", server.database("evidence").await)] {
        let gateway = provider.gateway_with(&database).await;
        let text = "From: anna@example.org\r\nFairpost-Reference: r1\r\nSubject: Notice\r\n\r\nJune.\r\n";
        let (mail, store) =
            (submit(&gateway, "anna@example.org", "ben@example.net", text).await.unwrap(), &gateway.store);
        let (owner, now) = (AddressOrDomain::Address(mail.sender.clone()), fairpost::now);
        let reach = async |stage| {
            store.complete(&MailAction::Deliver.on(&mail.id), &TaskOutcome::Reached { stage, at: None }).await
        };
        let is_notified = async || {
            store.take_tasks(now(), 9).await.unwrap().iter().any(|leased| leased.task.label() == "notify")
        };

        reach(Stage::Sent).await.unwrap();
        assert!(!is_notified().await, "the first notification waits for the posting");
        for proof in [b"first", b"later"] {
            store.add_posting_proof(&mail, mail.created, proof).await.unwrap();
        }
        assert!(is_notified().await);
        assert_eq!(store.posting_proof(&mail.exchange).await.unwrap().unwrap(), b"first");

        // Entries of the same millisecond are merged, so add more until the oldest has been dropped.
        store.add_timeline_entry(&mail.exchange, TimelineEventKind::CodeSent, "oldest").await.unwrap();
        while store.timeline(&mail.exchange).await.unwrap().iter().any(|entry| entry.detail == "oldest") {
            store.add_timeline_entry(&mail.exchange, TimelineEventKind::CodeSent, "").await.unwrap();
        }
        assert_eq!(store.timeline(&mail.exchange).await.unwrap().len(), 1 + 20);

        let ends = now().plus(Span::from_seconds(900));
        store.add_login("digest", &PickupLink::new("link"), ends, b"login").await.unwrap();
        assert!(
            store.login("digest", now()).await.unwrap().is_some()
                && store.login("digest", ends).await.unwrap().is_none()
        );
        assert!(store.remove_login("digest").await.unwrap() && !store.remove_login("digest").await.unwrap());

        reach(Stage::Expired).await.unwrap();
        let events = store.events_of(&owner, None, Some(&mail.id), None, 9).await.unwrap();
        assert_eq!(store.events_of(&owner, None, None, Some(events[0].cursor()), 9).await.unwrap().len(), 1);
        let filter = MailFilter {
            reference: Some("r1".to_owned()),
            recipient: Some(mail.recipient.clone()),
            ..MailFilter::default()
        };
        assert_eq!(store.mails_of(&owner, &filter, None, 9).await.unwrap().len(), 1);

        // A notification that has not left would keep the content for another year.
        store.execute_sql("DELETE FROM tasks").await;
        store.archive(&mail.exchange).await;
        assert!(store.expect_mail(&mail.id).await.is_archived);
        assert!(store.mails_of(&owner, &filter, None, 9).await.unwrap().is_empty());
        store.count_sms(&mail.sender).await.unwrap();
        store.erase(&mail.sender).await.unwrap();
        let usage =
            store.usage(Some(&AddressOrDomain::Domain("example.org".to_owned())), None).await.unwrap();
        assert_eq!((usage[0].sender.as_deref(), usage[0].mails, usage[0].sms), (None, 1, 1));
    }
}
