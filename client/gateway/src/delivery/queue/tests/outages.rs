//! Tests that outages and late invitations reach the timeline, the sender and the certificate.

use fairpost::{Span, Timestamp};

use super::fixture::QueueGateway;
use crate::admin::backup;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::perform;
use crate::model::{Mail, MailAction, Outage, OutageKind};
use crate::storage::store::heartbeats::Service;
use crate::testing::smtp::{accept_all, serve as serve_relay};
use crate::testing::{Provider, stored_file};

fn minutes_ago(minutes: u64) -> Timestamp {
    Timestamp::from_seconds(fairpost::now().seconds() - minutes * 60).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_is_stated_once_the_mail_ends() {
    for is_recorded_first in [true, false] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        let store = queue.gateway.store.clone();
        store.record_service_up(Service::Gateway, minutes_ago(60)).await.unwrap();
        if is_recorded_first {
            let tasks = store.database().backlog(fairpost::now()).await.unwrap().all;
            store.record_service_up(Service::Gateway, fairpost::now()).await.unwrap();
            assert_eq!(store.database().backlog(fairpost::now()).await.unwrap().all, tasks);
        }
        assert_eq!(queue.timeline(&mail).await, ["outage", "invited"]);
        queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
        store.record_service_up(Service::Gateway, fairpost::now()).await.unwrap();
        queue.run_due().await;
        let [notice] = &queue.mails_for("")[..] else { panic!("one notification") };
        assert!(
            notice.subject.starts_with("Withdrawn") && notice.text.contains("had an outage"),
            "{}",
            notice.text
        );
    }
}

#[tokio::test]
async fn restarts_and_unrelated_outages_are_not_stated() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let (mail, store) = (gateway.send_to_ben("Lease").await, &gateway.store);
    for (service, began, seconds) in [
        (Service::Gateway, mail.created, 120),
        (Service::Relay, minutes_ago(60), 600),
        (Service::Relay, mail.expires, 600),
        (Service::Cluster("other"), mail.created, 600),
    ] {
        store.record_service_down(service, began).await.unwrap();
        store.record_service_up(service, began.plus(Span::from_seconds(seconds))).await.unwrap();
    }
    assert_eq!(
        (store.outages().await.unwrap().len(), store.timeline(&mail.exchange).await.unwrap()),
        (3, vec![])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declared_outage_reissues_certificates() {
    for is_accepted in [false, true] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        if is_accepted {
            queue.accept(&mail).await;
        }
        queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
        queue.mails_for("");
        let before = stored_file(&queue.gateway, &mail.certificate_file()).await;
        let outage = Outage { began: minutes_ago(60), ended: fairpost::now(), reason: "DNS".to_owned() };
        for ended in [minutes_ago(61), mail.expires] {
            queue.gateway.store.declare_outage(&Outage { ended, ..outage.clone() }).await.unwrap_err();
        }
        for reissued in [1, 0] {
            assert_eq!(queue.gateway.store.declare_outage(&outage).await.unwrap(), reissued);
        }
        queue.run_due().await;
        assert!(stored_file(&queue.gateway, &mail.certificate_file()).await != before);
        let notices = queue.mails_for("");
        assert_eq!(notices.len(), usize::from(!is_accepted));
        assert!(
            notices.iter().all(|notice| notice.text.contains("DNS")
                && notice.files[0].0 == "discloses-letter_certificate.pdf")
        );
    }
}

#[tokio::test]
async fn a_late_invitation_is_reported() {
    for (is_deferred, minutes, expected) in [
        (true, 5, None),
        (true, 61, Some("delayed")),
        (false, 61, None),
        (false, 2879, Some("invitation_late")),
    ] {
        let script = move |command: &str| {
            if is_deferred && command == "." { Some("451 later\r\n") } else { accept_all(command) }
        };
        let (provider, (relay, _events)) = (Provider::new(), serve_relay(script).await);
        let gateway = provider.gateway_with(&format!("relay.address = '{relay}'")).await;
        let mail = gateway.send_to_ben("Lease").await;
        let (task, old) =
            (MailAction::Deliver.on(&mail.id), Mail { created: minutes_ago(minutes), ..mail.clone() });
        assert_eq!(perform(&gateway, &task, Some(old)).await.is_err(), is_deferred);
        assert_eq!(
            gateway.store.reports(&mail.id).await.unwrap().first().map(|report| report.kind()),
            expected
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_correction_is_visible_and_removes_nothing() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    let store = queue.gateway.store.clone();
    let outage = Outage { began: minutes_ago(6000), ended: fairpost::now(), reason: "DNS".to_owned() };
    assert_eq!(store.preview_outage(&outage).await.unwrap(), store.declare_outage(&outage).await.unwrap());
    queue.run_due().await;
    queue.mails_for("");
    let id = store.outage_records().await.unwrap()[0].id().unwrap();
    let real = Some((outage.began, minutes_ago(5990)));
    for (id, why) in [("0", "wrong day"), (&id, " ")] {
        store.correct_outage(id, real, why, false).await.unwrap_err();
    }
    for is_dry_run in [true, false] {
        assert_eq!(store.correct_outage(&id, real, "wrong day", is_dry_run).await.unwrap(), 1);
    }
    store.correct_outage(&id, None, "again", false).await.unwrap_err();
    let kinds: Vec<_> = store.outage_records().await.unwrap().iter().map(|record| record.kind).collect();
    assert_eq!(kinds, [OutageKind::Outage, OutageKind::Corrected]);
    assert_eq!(queue.timeline(&mail).await, ["outage_corrected", "invited"]);
    queue.run_due().await;
    let [notice] = &queue.mails_for("")[..] else { panic!("one notification") };
    assert!(
        notice.text.contains("We have corrected")
            && notice.text.contains("wrong day")
            && notice.files.len() == 1
    );

    store.declare_outage(&outage).await.unwrap_err();
    for minutes in [30, 20] {
        store.declare_outage(&Outage { began: minutes_ago(minutes), ..outage.clone() }).await.unwrap();
    }
    assert_eq!(queue.timeline(&mail).await, ["outage_corrected", "outage", "invited"], "overlaps are merged");
}

#[tokio::test]
async fn a_restore_invents_no_outage() {
    use OutageKind::{Outage, RecordsLost};
    let (provider, gateway) = Provider::with_gateway().await;
    let (last_heartbeat, failed) = (minutes_ago(600), minutes_ago(30));
    let [stopped, backup_time] = [4, 60].map(|seconds| last_heartbeat.plus(Span::from_seconds(seconds)));
    gateway.store.record_service_up(Service::Gateway, last_heartbeat).await.unwrap();
    gateway.store.record_service_down(Service::Relay, last_heartbeat).await.unwrap();
    let directory = provider.folder.path().join("backup");
    Box::pin(backup::save(&gateway.config, &directory)).await.unwrap();
    let config = provider.config("data = 'restored'");
    let restore = |failed| Box::pin(backup::restore_after_failure(&config, &directory, failed));
    for impossible in [minutes_ago(700), super::evidence::days_later(1)] {
        restore(Some(impossible)).await.unwrap_err();
    }
    for (time, failed_at, expected) in [
        (backup_time.to_string(), None, vec![(RecordsLost, backup_time)]),
        (backup_time.to_string(), Some(failed), vec![(RecordsLost, backup_time), (Outage, failed)]),
        // A planned move loses nothing, but only the backup's time shows that.
        (backup_time.to_string(), Some(stopped), vec![(Outage, stopped)]),
        (String::new(), Some(stopped), vec![(RecordsLost, last_heartbeat), (Outage, stopped)]),
    ] {
        std::fs::write(directory.join("taken"), time).unwrap();
        restore(failed_at).await.unwrap();
        let records = Gateway::open(config.clone()).await.unwrap().store.outage_records().await.unwrap();
        assert_eq!(
            records.iter().map(|record| (record.kind, record.outage.began)).collect::<Vec<_>>(),
            expected
        );
    }
}

#[tokio::test]
async fn no_correction_retracts_lost_records() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let store = &gateway.store;
    let (began, failed) = (minutes_ago(600), minutes_ago(30));
    store.record_service_up(Service::Gateway, began).await.unwrap();
    store.database().prepare_after_restore(Some(began), None, fairpost::now()).await.unwrap();
    let lost = store.outage_records().await.unwrap().remove(0);
    assert_eq!(lost.kind, OutageKind::RecordsLost);
    for period in [None, Some((began, failed))] {
        let refusal = store.correct_outage(&lost.id().unwrap(), period, "typo", false).await.unwrap_err();
        assert!(refusal.to_string().contains("outage add"), "{refusal}");
    }
    store.declare_outage(&Outage { began: failed, ..lost.outage.clone() }).await.unwrap();
    let kinds = store.outage_records().await.unwrap().into_iter().map(|record| record.kind);
    assert_eq!(kinds.collect::<Vec<_>>(), [OutageKind::RecordsLost, OutageKind::Outage]);
}
