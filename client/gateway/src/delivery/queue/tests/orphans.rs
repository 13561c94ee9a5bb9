//! Tests that no copy of a letter outlives its erasure or its retention, and that a lost mail's files stay until then.

use std::time::{Duration, SystemTime};

use fairpost::Timestamp;

use super::evidence::days_later;
use super::fixture::QueueGateway;
use crate::delivery::erasure;
use crate::delivery::queue::cleanup;
use crate::model::custody::MailFile;
use crate::model::{Exchange, Mail, MailAction};
use crate::testing::{postgres, submit};

/// A commit that fails after all its statements have succeeded, as when the answer to it is lost.
const FAIL_COMMITS: &str = "CREATE TABLE parent (id TEXT PRIMARY KEY); \
    CREATE TABLE child (id TEXT REFERENCES parent DEFERRABLE INITIALLY DEFERRED); \
    CREATE TRIGGER fail AFTER INSERT ON mails BEGIN INSERT INTO child VALUES ('none'); END";
const LETTER: &str = "The lease ends.";

impl QueueGateway {
    /// Each attempt has another Message-ID, as a program's retry may have.
    async fn try_sending(&self, to: &str, text: &str) -> Option<Mail> {
        let id = crate::model::random_id();
        let letter = format!(
            "From: anna@example.org\r\nSubject: Lease\r\nMessage-ID: <{id}@example.org>\r\n\r\n{text}\r\n"
        );
        submit(&self.gateway, "anna@example.org", to, &letter).await.ok()
    }

    /// Leaves the files of a submission without a row, and returns its exchange.
    async fn interrupt_submission(&self, to: &str, text: &str) -> Exchange {
        let earlier = self.orphaned_exchanges().await;
        self.sql(FAIL_COMMITS).await;
        assert!(self.try_sending(to, text).await.is_none());
        self.sql("DROP TRIGGER fail; DROP TABLE child; DROP TABLE parent").await;
        let mut exchanges = self.orphaned_exchanges().await.into_iter();
        exchanges
            .find(|exchange| !earlier.contains(exchange))
            .expect("a failed commit may have stored the mail")
    }

    async fn orphaned_exchanges(&self) -> Vec<Exchange> {
        self.gateway.store.orphans().await.unwrap().into_iter().map(|orphan| orphan.exchange).collect()
    }

    async fn clean_up_at(&self, now: Timestamp) {
        Box::pin(cleanup::remove_old(&self.gateway, now)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_submission_leaves_no_file() {
    let (queue, _) = QueueGateway::with_sent_mail("[domains.'example.org']\nmails_per_day = 9", "").await;
    queue.sql("CREATE TRIGGER refuse BEFORE INSERT ON tasks BEGIN SELECT RAISE(ABORT, 'full'); END").await;
    assert!(queue.try_sending("ben@example.net", LETTER).await.is_none());
    assert_eq!(queue.orphaned_exchanges().await, []);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_read_only_postgresql_leaves_no_file() {
    let server = postgres::Server::start();
    let (queue, _) = QueueGateway::on_postgresql(&server).await;
    let earlier = queue.orphaned_exchanges().await;
    queue.sql("ALTER DATABASE postgres SET default_transaction_read_only = on").await;
    // The setting applies to new sessions.
    let mut connection = queue.gateway.store.database().pool().acquire().await.unwrap();
    let end_others = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity \
                      WHERE datname = 'postgres' AND pid <> pg_backend_pid()";
    sqlx::Executor::execute(&mut *connection, end_others).await.unwrap();
    sqlx::Connection::close(connection.detach()).await.unwrap();
    for _ in 0..3 {
        assert!(queue.try_sending("ben@example.net", LETTER).await.is_none());
    }
    assert_eq!(queue.orphaned_exchanges().await, earlier);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_deletes_the_copies_of_its_letter_only() {
    let (queue, _) = QueueGateway::with_sent_mail("", "").await;
    queue.interrupt_submission("ben@example.net", LETTER).await;
    let only_opening = queue.interrupt_submission("ben@example.net", LETTER).await;
    queue.gateway.store.files().remove(&MailFile::Sealed.name(&only_opening)).await.unwrap();
    let mut others = vec![
        queue.interrupt_submission("ben@example.net", "The rent rises.").await,
        queue.interrupt_submission("cleo@example.net", LETTER).await,
    ];
    others.sort();
    let mail = queue.try_sending("ben@example.net", LETTER).await.unwrap();
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    let headers = std::path::Path::new(&queue.gateway.config.files()).join(MailFile::Header.directory());
    let aside = headers.with_extension("aside");
    std::fs::create_dir_all(&headers).unwrap();
    std::fs::rename(&headers, &aside).unwrap();
    std::fs::write(&headers, "").unwrap();
    let failed_search = Box::pin(erasure::erase(&queue.gateway, &mail.exchange)).await.unwrap_err();
    assert!(failed_search.to_string().contains("incomplete"), "{failed_search:#}");
    std::fs::remove_file(&headers).unwrap();
    std::fs::rename(&aside, &headers).unwrap();
    Box::pin(erasure::erase(&queue.gateway, &mail.exchange)).await.unwrap();
    assert_eq!(queue.orphaned_exchanges().await, others);
}

#[tokio::test(flavor = "multi_thread")]
async fn files_without_a_row_last_as_long_as_their_mail_could() {
    const FORMER_DAYS: u32 = 300;
    for (tables, days) in [("", 90), ("[domains.'example.org']\nkeep_days = 400", 400), ("", FORMER_DAYS)] {
        let (queue, mail) = QueueGateway::with_sent_mail(tables, "").await;
        let exchange = queue.interrupt_submission("ben@example.net", LETTER).await;
        if days == FORMER_DAYS {
            queue.sql(&format!("UPDATE mails SET kept_until = expires + {days} * 86400000")).await;
        }
        let end = mail.expires.plus(crate::model::retention::days(days));
        queue.clean_up_at(Timestamp::from_millis(end.millis() - 86_400_000).unwrap()).await;
        assert_eq!(queue.orphaned_exchanges().await, [exchange], "kept for {days} days");
        queue.clean_up_at(end.plus(crate::model::retention::days(1))).await;
        assert_eq!(queue.orphaned_exchanges().await, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_opening_without_its_sealed_mail_is_dated_by_its_file() {
    let (queue, _) = QueueGateway::with_sent_mail("", "").await;
    let exchange = queue.interrupt_submission("ben@example.net", LETTER).await;
    queue.gateway.store.files().remove(&MailFile::Sealed.name(&exchange)).await.unwrap();
    queue.clean_up_at(days_later(91)).await;
    assert_eq!(queue.orphaned_exchanges().await.len(), 1, "its deadline may have been late");
    let path = std::path::Path::new(&queue.gateway.config.files()).join(MailFile::Opening.name(&exchange));
    let long_ago = SystemTime::now() - Duration::from_secs(1000 * 86_400);
    std::fs::File::open(path).unwrap().set_modified(long_ago).unwrap();
    queue.clean_up_at(days_later(93)).await;
    assert_eq!(queue.orphaned_exchanges().await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_mail_loses_its_letter_and_keeps_its_evidence() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.accept(&mail).await;
    queue.advance_minutes(1).await;
    let store = &queue.gateway.store;
    queue.sql(&format!("DELETE FROM deliveries; DELETE FROM mails WHERE id = '{}'", mail.id)).await;
    for name in [mail.proof_file(), mail.evidence_file()] {
        store.files().remove(&name).await.unwrap();
    }
    let files = async || store.orphans().await.unwrap().remove(0).files;
    store.hold(&mail.exchange).await.unwrap();
    queue.clean_up_at(days_later(200)).await;
    assert!(files().await.contains(&mail.opening_file()), "a hold keeps it");
    store.lift_hold(&mail.exchange).await.unwrap();

    store.database().prepare_after_restore(None, None, fairpost::now()).await.unwrap();
    queue.clean_up_at(days_later(202)).await;
    assert!(files().await.contains(&mail.opening_file()), "the week after a restore keeps it");
    queue.sql(&format!("INSERT INTO cleanups VALUES (1, {})", days_later(8).millis())).await;
    queue.clean_up_at(days_later(204)).await;
    assert_eq!(files().await, [mail.proof_file()]);
}
