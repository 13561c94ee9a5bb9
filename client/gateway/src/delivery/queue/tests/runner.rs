//! Tests of the task runner's leases and backoff.

use crate::delivery::queue::*;
use crate::model::{MailAction, MailId};
use crate::testing::Provider;

#[test]
fn backoff_grows_up_to_an_hour() {
    let backoff = |tries| next_retry_at(Timestamp::EPOCH, tries).seconds();
    assert_eq!([1, 2, 3, 10].map(backoff), [5, 10, 20, 2560]);
    assert_eq!([11, 64, 65, u32::MAX].map(backoff), [3600; 4]);
}

#[tokio::test]
async fn a_running_task_keeps_its_lease() {
    let provider = Provider::new();
    let store = provider.gateway().await.store.clone();
    store.make_due_now(&MailAction::Follow.on(&MailId::new("1"))).await.unwrap();
    let later = fairpost::now().plus(LEASE);
    let leased = store.take_tasks(fairpost::now(), 9).await.unwrap();
    store.renew(&leased[0], later).await.unwrap();
    assert_eq!(store.take_tasks(later.plus(Span::from_seconds(1)), 9).await.unwrap(), []);
    // The lease expires, as if its gateway had crashed.
    assert_eq!(store.take_tasks(later.plus(LEASE), 9).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_clock_step_repeats_no_running_task() {
    let (provider, task) = (Provider::new(), MailAction::Follow.on(&MailId::new("1")));
    let store = provider.gateway().await.store.clone();
    let (mut attempts, mut running) = (RunningTasks::default(), JoinSet::<()>::new());
    for (is_hurried, days, expected) in [(true, 0, 1), (false, 1, 1), (true, 2, 2)] {
        if is_hurried {
            store.make_due_now(&task).await.unwrap();
        }
        let now = fairpost::now().plus(Span::from_seconds(days * 86_400));
        let leased = store.take_tasks(now, 9).await.unwrap();
        attempts.forget_finished();
        attempts.start(&leased[0], || running.spawn(std::future::pending()));
        assert_eq!(running.len(), expected);
    }
    running.shutdown().await;
    attempts.forget_finished();
    attempts.start(&LeasedTask { task, tries: 2 }, || running.spawn(std::future::pending()));
    assert_eq!(running.len(), 1, "a finished try does not hold up the next");
}

#[tokio::test]
async fn a_task_hurried_while_running_runs_again() {
    let (provider, now) = (Provider::new(), fairpost::now());
    let store = provider.gateway().await.store.clone();
    let task = MailAction::Follow.on(&MailId::new("1"));
    store.make_due_now(&task).await.unwrap();
    let later = now.plus(MAX_BACKOFF);
    for (is_hurried, expected_count) in [(true, 1), (false, 0)] {
        let leased = store.take_tasks(fairpost::now(), 9).await.unwrap();
        if is_hurried {
            store.make_due_now(&task).await.unwrap();
        }
        store.put_back(&leased[0], later, false).await.unwrap();
        let again = store.take_tasks(fairpost::now(), 9).await.unwrap();
        assert_eq!(again.len(), expected_count);
        store.make_due_now(&task).await.unwrap();
    }
    // Only consecutive failures increase the backoff.
    for (is_failed, tries) in [(true, 1), (true, 2), (false, 3), (true, 1)] {
        let leased = store.take_tasks(fairpost::now(), 9).await.unwrap();
        assert_eq!(leased[0].tries, tries);
        store.put_back(&leased[0], now, is_failed).await.unwrap();
    }
}

#[tokio::test]
async fn busy_workers_leave_room_for_awaited_tasks() {
    let (mut attempts, mut running) = (RunningTasks::default(), JoinSet::<()>::new());
    let invitation = LeasedTask { task: MailAction::Deliver.on(&MailId::new("1")), tries: 1 };
    attempts.start(&invitation, || running.spawn(std::future::pending()));
    for (running, spare, expected) in [(1, 0, [16, 2, 16]), (40, 3, [5, 0, 0]), (32, 8, [8, 2, 8])] {
        let Capacity { total, bulk_mails, background } = attempts.capacity(running, spare, 3);
        assert_eq!([total, bulk_mails, background], expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_relays_rate_delays_only_bulk_mails() {
    let (mut queue, first) = super::fixture::QueueGateway::with_sent_mail("", "").await;
    let mut config = crate::config::Config::clone(&queue.gateway.config);
    config.relay.mails_per_minute = Some(std::num::NonZeroU32::MIN);
    queue.gateway = Gateway::open(config).await.unwrap();
    for number in 0..12 {
        crate::testing::send(&queue.gateway, "anna@example.org", "ida@example.net", &number.to_string())
            .await;
    }
    queue.accept(&first).await;
    let worker = tokio::spawn(work(Arc::clone(&queue.gateway), || {}));
    while !queue.inbox.recv().await.unwrap().to.contains("ben@") {}
    queue.gateway.stop();
    worker.await.unwrap();
    assert!(queue.query_i64("SELECT COUNT(*) FROM mails WHERE stage = 'sealed'").await > 0);
}
