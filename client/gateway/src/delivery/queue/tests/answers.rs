//! Tests that a recipient learns the outcome of his answer, with real pages and an in-process cluster.

use tokio::net::TcpListener;

use super::evidence::days_later;
use super::fixture::QueueGateway;
use crate::model::{Mail, MailAction, MailForPickup, Stage, TimelineEventKind};
use crate::testing::stored_file;

pub(super) const PICKUP: &str =
    "[pickup]\nlisten = '127.0.0.1:0'\nurl = 'https://pickup.example.org'\nauthority = 'ca'\n";

impl QueueGateway {
    /// Enables the pickup pages and sends a mail. Discards its invitation and first notification.
    pub(super) async fn with_sent_mail(tables: &str, fields: &str) -> (Self, Mail) {
        let mut queue = Self::new().await;
        let mail = queue.submit(&format!("{PICKUP}{tables}"), fields).await;
        queue.run_due().await;
        queue.mails_for("");
        (queue, mail)
    }

    pub(super) async fn sql(&self, statements: &str) {
        self.gateway.store.execute_sql(statements).await;
    }

    pub(super) async fn timeline(&self, mail: &Mail) -> Vec<&'static str> {
        self.gateway.store.timeline_names(&mail.exchange).await
    }

    pub(super) async fn delivery(&self, mail: &Mail) -> MailForPickup {
        self.gateway.store.expect_delivery(&mail.exchange).await
    }

    /// Requests a code, accepts, and returns the last page.
    pub(super) async fn accept(&mut self, mail: &Mail) -> String {
        Box::pin(self.accept_with_passphrase(mail, "harbour")).await
    }

    pub(super) async fn accept_with_passphrase(&mut self, mail: &Mail, passphrase: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let page = format!(
            "http://{}/m/{}",
            listener.local_addr().unwrap(),
            self.delivery(mail).await.link.expose_secret()
        );
        tokio::spawn(crate::frontends::pickup_pages::serve(self.gateway.clone(), listener));
        let browser = crate::common::network::http_client()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .build()
            .unwrap();
        browser.post(format!("{page}/code")).send().await.unwrap();
        let text = self.mails_for("ben@").pop().unwrap().text;
        let code =
            text.split_whitespace().find(|word| word.len() == 6 && word.parse::<u32>().is_ok()).unwrap();
        let form = [("code", code), ("factor", passphrase)];
        let mut response = browser.post(format!("{page}/accept")).form(&form).send().await.unwrap();
        if let Some(cookie) = response.headers().get("set-cookie").cloned() {
            response = browser.get(format!("{page}/mail")).header("cookie", cookie).send().await.unwrap();
        }
        response.text().await.unwrap()
    }

    /// Brings all tasks forward by so many minutes, and runs those that are then due.
    pub(super) async fn advance_minutes(&self, minutes: u64) {
        self.sql(&format!("UPDATE tasks SET due = due - {minutes} * 60000")).await;
        self.run_due().await;
    }

    async fn require_confirmation(&self, mail: &Mail) {
        let options = self.gateway.vault.encrypt(br#"{"confirmer": "Second Post"}"#).unwrap();
        self.sql(&format!("UPDATE mails SET options = x'{}' WHERE id = '{}'", hex::encode(options), mail.id))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unseen_acceptance_is_noticed_and_mailed() {
    for is_inbound in [false, true] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        queue.sql(&format!("UPDATE tasks SET due = {}", days_later(1).millis())).await;
        if is_inbound {
            queue.sql("DELETE FROM mails").await;
        }
        // The cluster accepts the receipt, but the gateway fails to store the verdict.
        queue.sql(
            "CREATE TRIGGER crash BEFORE UPDATE OF verdict ON deliveries BEGIN SELECT RAISE(ABORT, ''); END",
        )
        .await;
        assert!(queue.accept(&mail).await.contains("technical error"));
        queue.sql("DROP TRIGGER crash").await;
        queue.advance_minutes(1).await;
        queue.advance_minutes(10).await;

        let [notice] = &queue.mails_for("ben@")[..] else { panic!("one notice") };
        let texts = queue.gateway.brand_and_texts(None, "en").1;
        let mut times =
            vec![fairpost::Timestamp::from_seconds((mail.expires.seconds() / 86_400 + 90) * 86_400).unwrap()];
        times.extend(queue.gateway.store.mail(&mail.id).await.unwrap().map(|mail| mail.decided.unwrap()));
        for part in times.into_iter().map(|time| texts.date(time)).chain([queue
            .delivery(&mail)
            .await
            .link
            .expose_secret()
            .to_owned()])
        {
            assert!(notice.text.contains(&part), "{part}: {}", notice.text);
        }
        assert!(
            notice.subject.starts_with("You have accepted")
                && notice.files.is_empty()
                && !notice.text.contains("SUM")
        );
        assert!(queue.accept(&mail).await.contains("The lease ends."));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_to_show_reaches_the_certificate() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.accept(&mail).await;
    queue.advance_minutes(1).await;
    queue.sql("UPDATE deliveries SET shown = NULL").await;
    let first = stored_file(&queue.gateway, &mail.certificate_file()).await.unwrap();
    let sealed = stored_file(&queue.gateway, &mail.sealed_file()).await.unwrap();
    queue.gateway.store.files().remove(&mail.sealed_file()).await.unwrap();
    let mut task_changes = queue.gateway.store.watch_tasks();
    assert!(queue.accept(&mail).await.contains("Your link is correct"));
    while !queue.timeline(&mail).await.contains(&"display_failed") {
        task_changes.changed().await.unwrap();
    }
    queue.run_due().await;
    assert!(queue.mails_for("anna@")[0].text.contains("kept us from showing"));
    let second = stored_file(&queue.gateway, &mail.certificate_file()).await.unwrap();
    assert!(
        second != first && super::evidence::contents(&second).sealed.as_ref() == Some(&sealed),
        "the reissued certificate keeps the last copy of the sealed mail"
    );

    queue.gateway.store.files().put(&mail.sealed_file(), sealed).await.unwrap();
    queue.accept(&mail).await;
    assert_eq!(queue.timeline(&mail).await.last(), Some(&TimelineEventKind::Displayed.name()));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_answer_is_stated_and_not_finished() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "Fairpost-Passphrase: harbour\r\n").await;
    queue.require_confirmation(&mail).await;
    queue.accept(&mail).await;
    queue.advance_minutes(6).await;
    let [notice] = &queue.mails_for("ben@")[..] else { panic!("one notice") };
    assert!(
        notice.subject.starts_with("Please complete")
            && notice.text.contains(queue.delivery(&mail).await.link.expose_secret())
    );
    assert_eq!(queue.reload(&mail).await.stage, Stage::Sent);
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    let text = queue.mails_for("anna@").remove(0).text;
    assert!(text.contains("chose to accept") && text.contains("confirmation by Second Post"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_mails_open_after_a_restore() {
    for fields in ["", "Fairpost-Passphrase: harbour\r\n"] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", fields).await;
        queue.sql("CREATE TABLE dump AS SELECT * FROM deliveries").await;
        queue.accept(&mail).await;
        queue
            .sql("DELETE FROM timeline; DELETE FROM deliveries; INSERT INTO deliveries SELECT * FROM dump")
            .await;
        if !fields.is_empty() {
            queue.require_confirmation(&mail).await;
        }
        queue.advance_minutes(1).await;
        assert!(queue.mails_for("ben@")[0].subject.starts_with("You have accepted"));
        assert!(queue.accept(&mail).await.contains("The lease ends."));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_after_reading_alarms_nobody() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.accept(&mail).await;
    queue.advance_minutes(1).await;
    queue.mails_for("");
    assert!(!queue.timeline(&mail).await.contains(&"displayed"));
    let link = queue.delivery(&mail).await.link;
    queue.gateway.store.add_failed_visit(&link, fairpost::now(), true).await.unwrap();
    queue.run_due().await;
    assert!(queue.timeline(&mail).await.ends_with(&["displayed", "display_failed"]));
    assert!(queue.mails_for("").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_opened_mail_has_time_and_reply_link() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "Reply-To: a?cc=b@example.org\r\n").await;
    let page = queue.accept(&mail).await;
    assert!(page.contains("href=\"mailto:a%3Fcc%3Db@example.org\">Reply by ordinary e-mail"), "{page}");
    queue.advance_minutes(1).await;
    let time = queue.gateway.texts.get("en").date(queue.reload(&mail).await.decided.unwrap());
    assert!(page.contains(&format!("<dt>Accepted</dt><dd>{time}")), "{page}");
}
