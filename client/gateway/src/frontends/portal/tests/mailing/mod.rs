//! Mailings. A test that does not start the queue runs their tasks itself, and so chooses their order and their time.

mod access;
mod brake;
mod confirmations;
mod copies;
mod doubts;
mod malware;
mod outcomes;
mod random;
mod rebuilt;
mod replacements;
mod review;
mod slow_services;
mod statuses;
mod storage;
mod table_file;
mod workbook;

use fairpost::Span;
use mail_parser::MessageParser;

use super::fixture::{Browser, MULTIPART, Page, PortalGateway, multipart};
use crate::delivery::gateway::Gateway;
use crate::delivery::mailing::{send_row, summarize};
use crate::model::{Mail, MailingId, TaskOutcome};
use crate::testing::stored_file;

type Pairs<'p> = &'p [(&'p str, &'p str)];

/// Submits a draft's form. Files whose names begin with `all` are for everybody.
async fn submit(browser: &Browser, draft: &str, fields: Pairs<'_>, files: Pairs<'_>) -> Page {
    let form = browser.get(draft).await;
    let defaults =
        [("mailing", "1"), ("subject", "New rent"), ("text", "The rent rises."), form.revision()[0]];
    let body = multipart(&[&defaults, fields].concat(), files)
        .replace("\"files\";", "\"personal\";")
        .replace("\"personal\"; filename=\"all", "\"files\"; filename=\"all");
    browser.request("POST", draft, &[MULTIPART], body.into()).await
}

/// Returns the review of a mailing whose row N has the reference `Flat N`, and a PDF that says `Rent N`.
async fn prepare(browser: &Browser, recipients: &[&str], fields: Pairs<'_>) -> Page {
    let rows = recipients.iter().zip(1..).map(|(to, row)| format!("{to}\tIda Berg\tFlat {row}\t{row}.pdf\n"));
    let table: String = rows.collect();
    let own: Vec<_> =
        (1..=recipients.len()).map(|row| (format!("{row}.pdf"), format!("%PDF-Rent {row}"))).collect();
    let mut files: Vec<_> = own.iter().map(|(name, content)| (name.as_str(), content.as_str())).collect();
    files.extend([("spare.pdf", "Spare"), ("all.pdf", "%PDF-Rules")]);
    submit(browser, &browser.get("/new").await.path, &[&[("table", &*table)], fields].concat(), &files).await
}

async fn press_send(browser: &Browser, review: &Page) -> Page {
    browser.post(&review.path, &[review.revision()[0], ("send", "1"), review.confirmation()]).await
}

/// Starts a mailing, and returns the path of its page.
async fn start(browser: &Browser, recipients: &[&str], fields: Pairs<'_>) -> String {
    let page = press_send(browser, &prepare(browser, recipients, fields).await).await;
    assert!(page.path.starts_with("/mailings/"), "{page:?}");
    page.path
}

fn id(path: &str) -> MailingId {
    MailingId::new(path.strip_prefix("/mailings/").unwrap())
}

async fn run_row(gateway: &Gateway, path: &str, number: u32) -> anyhow::Result<TaskOutcome> {
    run_rows(gateway, path, number, 1).await
}

async fn run_rows(
    gateway: &Gateway,
    path: &str,
    number: u32,
    max_rows: usize,
) -> anyhow::Result<TaskOutcome> {
    let start = gateway.store.mailing(&id(path)).await?.unwrap().started_at.millis();
    Box::pin(send_row(gateway, &id(path), start, number, max_rows)).await
}

/// Sends these rows as if the relay deferred each invitation, and returns all mails of the mailing in their order.
async fn send(gateway: &Gateway, path: &str, numbers: impl IntoIterator<Item = u32>) -> Vec<Mail> {
    for number in numbers {
        run_row(gateway, path, number).await.unwrap();
        gateway.store.execute_sql("UPDATE tasks SET failing_since = 0 WHERE name LIKE 'deliver:%'").await;
    }
    let mut mails = Vec::new();
    for row in gateway.store.mailing_progress(&id(path)).await.unwrap() {
        mails.extend(gateway.store.mail(&row.mail.unwrap_or_default()).await.unwrap());
    }
    mails
}

async fn resume(browser: &Browser, path: &str) {
    if let Some((_, rest)) = browser.get(path).await.text.split_once("/resume") {
        let action = format!("{path}/resume{}", rest.split('"').next().unwrap());
        let page = browser.post(&action, &[]).await;
        if page.path == action {
            browser.post(&action, &[page.confirmation()]).await;
        }
    }
}

/// Runs the mailing's watcher so many minutes from now, and returns what it has mailed to this address.
async fn run_watcher(portal: &PortalGateway, path: &str, to: &str, minutes: u64) -> String {
    let query = sqlx::query_scalar("SELECT watcher FROM mailings WHERE id = $1").bind(id(path));
    let watcher: i64 = query.fetch_one(&*portal.gateway.store.database().pool()).await.unwrap();
    let then = fairpost::now().plus(Span::from_seconds(minutes * 60));
    let before = portal.mailboxes.mails_to(to).len();
    if watcher > 0
        && let TaskOutcome::Again(next) = summarize(&portal.gateway, &id(path), watcher, then).await.unwrap()
    {
        assert!(next <= then.plus(Span::from_seconds(15 * 60)));
    }
    let text = |bytes: &[u8]| {
        let mail = MessageParser::new().parse(bytes).unwrap();
        format!("{}\n{}", mail.subject().unwrap(), mail.body_text(0).unwrap())
    };
    portal.mailboxes.mails_to(to)[before..].iter().map(|(_, stored)| text(&stored.mail)).collect()
}

/// The contents of a certified mail's attachments, without `%PDF-`.
async fn attachments(gateway: &Gateway, mail: &Mail) -> Vec<String> {
    let opening = stored_file(gateway, &mail.opening_file()).await.unwrap();
    let letter = MessageParser::new().parse(&opening[fairpost::content_proof::HEADER_BYTES..]).unwrap();
    letter.attachments().map(|file| String::from_utf8_lossy(&file.decoded()).replace("%PDF-", "")).collect()
}
