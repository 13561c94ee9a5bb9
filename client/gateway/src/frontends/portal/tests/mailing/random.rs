//! Two gateways run a mailing's tasks in any order, at once, and cut off at any point, while its sender clicks.

use std::sync::Arc;
use std::task::Poll;

use rand::RngExt as _;

use super::super::fixture::{ANNA, BEN, PortalGateway};
use super::{attachments, id, prepare, press_send, resume, run_row};
use crate::delivery::queue;
use crate::model::mailing::{RowState, count};
use crate::testing::{postgres, seeded_rng};

const ROWS: u32 = 12;

/// Drops the future after so many polls, as a crash would.
async fn cancel_after(mut polls: u32, work: impl Future) {
    let mut work = Box::pin(work);
    std::future::poll_fn(|context| {
        polls -= 1;
        if polls == 0 { Poll::Ready(()) } else { work.as_mut().poll(context).map(drop) }
    })
    .await;
}

async fn check_exactly_once(mut portal: PortalGateway) {
    let mut random = seeded_rng();
    let second = portal.open_second(|_| ()).await;
    let anna = portal.log_in(ANNA).await;
    let other_tab = anna.via(&second);
    let review = prepare(&anna, &[BEN; ROWS as usize], &[]).await;
    let (one, other) = tokio::join!(press_send(&anna, &review), press_send(&other_tab, &review));
    assert_eq!(one.path, other.path);
    let path = one.path;
    let stop = format!("{path}/stop");
    for _ in 0..ROWS {
        // As if the relay had deferred them, so that the next row need not wait.
        second.store.execute_sql("UPDATE tasks SET failing_since = 0 WHERE name LIKE 'deliver:%'").await;
        let row = random.random_range(1..=ROWS);
        let [first_polls, second_polls, delay] = [150, 150, 12].map(|max| random.random_range(1..max));
        let stops = random.random_bool(0.4);
        let click = async {
            stops.then_some(())?;
            for _ in 0..delay {
                second.store.database().ping().await.unwrap();
            }
            anna.post(&stop, &[]).await.expect(200, "");
            Some(portal.mails_of(ANNA).await.len())
        };
        let (at_stop, (), ()) = tokio::join!(
            click,
            cancel_after(first_polls, run_row(&portal.gateway, &path, row)),
            cancel_after(second_polls, run_row(&second, &path, row)),
        );
        if let Some(mails) = at_stop {
            assert_eq!(portal.mails_of(ANNA).await.len(), mails, "no mail is sent after the stop");
            tokio::join!(resume(&anna, &path), resume(&other_tab, &path));
        }
    }
    assert_eq!(press_send(&anna, &review).await.path, path);
    portal.start_queue();
    let worker = tokio::spawn(queue::work(Arc::clone(&second), || ()));
    portal.await_mail(ANNA, "Mailing sent").await;
    worker.abort();
    let mails = portal.mails_of(ANNA).await;
    let rows = second.store.mailing_progress(&id(&path)).await.unwrap();
    assert_eq!(
        [mails.len(), count(&rows, RowState::is_open), portal.mailboxes.mails_to(BEN).len()],
        [ROWS as usize; 3]
    );
    for row in rows {
        let mail = mails.iter().find(|mail| row.mail.as_ref() == Some(&mail.id)).unwrap();
        assert_eq!(mail.options.reference, Some(format!("Flat {}", row.number)));
        assert_eq!(attachments(&second, mail).await, [&format!("Rent {}", row.number), "Rules"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_row_is_sent_exactly_once() {
    Box::pin(check_exactly_once(PortalGateway::new().await)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn each_row_is_sent_once_on_postgresql() {
    let server = postgres::Server::start();
    Box::pin(check_exactly_once(PortalGateway::on_postgresql(&server, "rows").await)).await;
}
