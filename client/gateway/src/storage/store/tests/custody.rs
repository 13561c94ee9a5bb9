//! Tests every reader, item and state against the table in `custody.txt`, on SQLite and PostgreSQL.
//!
//! For each state, the table lists what each reader gets, what a backup has, and on which day after the deadline the
//! cleanup deletes each item. The provider keeps content for 90 days, and evidence for 3,650.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use fairpost::{Protocol, Timestamp};

use crate::model::custody::{Backup, Item, MailFile, MailRows, Period, Periods, Reader};
use crate::model::retention::days;
use crate::model::{
    DeliveryReport, Exchange, Mail, MailAction, MailForPickup, PickupLink, ReceivedMail, ReceivedStage,
    SecondFactor, Stage, random_id,
};
use crate::storage::store::custody::Candidates;
use crate::storage::store::purge::Occasion;
use crate::storage::store::{Store, millis};
use crate::testing::{address, new_storage_cipher, postgres, stored_mail};

/// The days after the deadline on which the cleanup runs. Each follows the end of a period.
const CLEANUP_DAYS: [u32; 7] = [1, 8, 91, 401, 456, 3651, 4016];

/// A mail with all its files and rows. `words` describe it: see `custody.txt`.
struct Case<'t> {
    words: Vec<&'t str>,
    mail: Mail,
}

impl<'t> Case<'t> {
    fn has(&self, word: &str) -> bool {
        self.words.contains(&word)
    }

    async fn store(store: &Store, title: &'t str) -> Self {
        let id = random_id();
        let [sender, recipient] =
            ["anna@from", "bea@to"].map(|party| address(&format!("{party}-{id}.example")));
        let mut case =
            Self { words: title.split(", ").collect(), mail: Mail { sender, recipient, ..stored_mail(&id) } };
        case.mail.protocol = if case.has("CMP1") { Protocol::Cmp1 } else { Protocol::Cmp2 };
        case.mail.options.factor = case.has("second factor").then(SecondFactor::generated_passphrase);
        case.mail.options.keep_days = case.has("sender keeps 400 days").then_some(400);
        case.mail.options.opening_days = case.has("opening kept 7 days").then_some(7);
        case.add_rows(store).await;
        let is_inbound = case.has("from another provider");
        for file in MailFile::ALL
            .iter()
            .filter(|file| !is_inbound || ![MailFile::Opening, MailFile::Header].contains(file))
        {
            store.files().put(&file.name(&case.mail.exchange), b"content".to_vec()).await.unwrap();
        }
        case.apply_acts(store).await;
        case
    }

    async fn add_rows(&self, store: &Store) {
        let Mail { id, exchange, sender, recipient, protocol, created, expires, .. } = self.mail.clone();
        let (cluster, language) = ("one".to_owned(), "en".to_owned());
        let (identity, verdict, token) = (None, None, None);
        let delivery = MailForPickup {
            link: PickupLink::new(random_id()),
            exchange: exchange.clone(),
            cluster,
            sender,
            recipient,
            language,
            protocol,
            created,
            expires,
            identity,
            verdict,
            token,
        };
        let stage = [("accepted", Stage::Accepted), ("refused", Stage::Refused)]
            .into_iter()
            .find(|(word, _)| self.has(word));
        let stage = stage.map(|(_, stage)| stage);
        if self.has("from another provider") {
            store.add_delivery(&delivery).await.unwrap();
        } else {
            store.add_mail_for(&self.mail, Some(&delivery), &[]).await.unwrap();
            for stage in [Stage::Sent].into_iter().chain(stage) {
                store.set_stage(MailAction::Follow.on(&id), stage).await;
            }
            store.add_report(&id, &DeliveryReport::AutoReply, None).await.unwrap();
            let row = "INSERT INTO mailing_rows (mailing, number, recipient, content, state, mail) \
                       SELECT id, 0, recipient, encrypted_subject, 'sent', id FROM mails";
            let decided = stage.map_or("NULL".to_owned(), |_| millis(expires).to_string());
            store
                .execute_sql(&format!(
                    "{row} WHERE id = '{id}'; UPDATE mails SET decided = {decided} WHERE id = '{id}'"
                ))
                .await;
        }
        let verdict = stage.and_then(Stage::verdict);
        if let Some(verdict) = verdict {
            store.keep_verdict(&delivery.link, verdict.code(), b"token").await.unwrap();
        }
        if self.has("to a customer") {
            let entry = ReceivedMail::of_pickup(&delivery, self.has("second factor"));
            store.add_received(&entry, self.has("recipient keeps 400 days").then_some(400)).await.unwrap();
            if let Some(verdict) = verdict {
                store.end_received(&exchange, ReceivedStage::Decided(verdict), Some(expires)).await.unwrap();
            }
        }
        store.store_sealed_header(&exchange, b"header").await.unwrap();
        if !self.has("notification pending") {
            store.execute_sql(&format!("DELETE FROM tasks WHERE name LIKE '%:{id}%'")).await;
        }
    }

    async fn apply_acts(&self, store: &Store) {
        let Mail { exchange, sender, recipient, expires, .. } = &self.mail;
        let close = async |party| store.close_account(crate::model::domain(party)).await.unwrap();
        for word in &self.words {
            match *word {
                "undecidable" => {
                    let update = format!(
                        "UPDATE mails SET undecidable = {} WHERE exchange = '{exchange}'",
                        millis(*expires)
                    );
                    store.execute_sql(&update).await;
                }
                "held" => store.hold(exchange).await.unwrap(),
                "erasure begun" => {
                    store.record_erasure(exchange, fairpost::now(), Timestamp::MAX).await.unwrap()
                }
                "erased" => {
                    store.record_erasure(exchange, fairpost::now(), Timestamp::MAX).await.unwrap();
                    store.purge(exchange, Occasion::Erasure { keeps_reference: false }).await.unwrap();
                }
                "sender removed" => store.erase(sender).await.unwrap(),
                "recipient removed" => store.erase(recipient).await.unwrap(),
                "sender's account closed" => close(sender).await,
                "recipient's account closed" => close(recipient).await,
                "on day 91" => clean_up(store, expires.plus(days(91)), Some(exchange)).await,
                _ => {}
            }
        }
    }

    /// The items that exist. A mail's copies have tests of their own.
    async fn stored_items(&self, store: &Store) -> Vec<Item> {
        let (id, exchange) = (self.mail.id.as_str(), self.mail.exchange.as_str());
        let mut items = Vec::new();
        for file in MailFile::ALL {
            let exists = store.files().try_exists(&file.name(&self.mail.exchange)).await.unwrap();
            items.extend(exists.then_some(Item::File(*file)));
        }
        for rows in MailRows::ALL {
            let (table, key, value) = match rows {
                MailRows::Link => ("deliveries WHERE", "exchange", exchange),
                MailRows::ReceivedLetter => ("received_mails WHERE archived = 0 AND", "exchange", exchange),
                MailRows::ReceivedEntry => ("received_mails WHERE", "exchange", exchange),
                MailRows::Details => ("mails WHERE archived = 0 AND", "id", id),
                MailRows::MailingRow => ("mailing_rows WHERE", "mail", id),
                MailRows::Copies => continue,
                MailRows::Events => ("api_events WHERE", "mail", id),
                MailRows::Reports => ("reports WHERE", "mail", id),
                MailRows::SentRecord => ("mails WHERE", "id", id),
                MailRows::History => ("sealed_headers WHERE", "exchange", exchange),
            };
            let query =
                sqlx::query(sqlx::AssertSqlSafe(format!("SELECT 1 FROM {table} {key} = $1"))).bind(value);
            items.extend(store.database().fetch_optional(query).await.unwrap().map(|_| Item::Rows(*rows)));
        }
        items
    }

    async fn describe_access(&self, store: &Store) -> String {
        let (exchange, stored_items, mut text) =
            (&self.mail.exchange, self.stored_items(store).await, String::new());
        for reader in Reader::ALL {
            let files = store.mail_files(exchange, *reader).await.unwrap();
            let mut readable = Vec::new();
            for item in &stored_items {
                let is_readable = match item {
                    Item::File(file) => files.read(*file).await.unwrap().is_some(),
                    Item::Rows(rows) => files.may_read(*rows),
                };
                readable.extend(is_readable.then_some(*item));
            }
            text += &line(&format!("{reader:?}"), &readable, &stored_items);
        }
        let custody = store.database().custody(exchange).await.unwrap();
        for backup in [Backup::Required, Backup::IfPresent] {
            let is_listed = |item: &Item| matches!(item, Item::File(file) if custody.backup(*file) == backup);
            let files: Vec<_> = stored_items.iter().copied().filter(is_listed).collect();
            text += &line(&format!("backup {backup:?}"), &files, &[]);
        }
        text
    }
}

/// One line of the table; none if there are no items.
fn line(label: &str, items: &[Item], all: &[Item]) -> String {
    let name = |item: &Item| match item {
        Item::File(file) => format!("{file:?}"),
        Item::Rows(rows) => format!("{rows:?}"),
    };
    match items {
        [] => String::new(),
        _ if items == all => format!("    {label}: all\n"),
        _ => format!("    {label}: {}\n", items.iter().map(name).collect::<Vec<_>>().join(" ")),
    }
}

/// Purges the cleanup's candidates, so that a mail which their queries miss keeps its items.
async fn clean_up(store: &Store, now: Timestamp, only_exchange: Option<&Exchange>) {
    let [content, evidence] = [90, 3650].map(|days| Some(Period { days, reduction: None }));
    let periods = Periods { content, evidence, opening_days: Some(7) };
    store.end_domain_retention(now).await.unwrap();
    for mut candidates in Candidates::past_retention(periods, now) {
        while let Some(exchanges) = store.database().next_batch(&mut candidates).await.unwrap() {
            for exchange in
                exchanges.iter().filter(|exchange| only_exchange.is_none_or(|only| only == *exchange))
            {
                store
                    .purge(exchange, Occasion::Retention { periods, now, keeps_reference: false })
                    .await
                    .unwrap();
            }
        }
    }
}

async fn check_table(database: &str, directory: &std::path::Path) {
    let store =
        Store::open(database, directory.join("files").to_str().unwrap(), new_storage_cipher()).await.unwrap();
    let expected = include_str!("custody.txt");
    let titles = expected.lines().filter(|line| line.starts_with(|first: char| first.is_alphabetic()));
    let cases = futures::future::join_all(titles.map(|title| Box::pin(Case::store(&store, title)))).await;
    let (mut sections, mut remaining) = (Vec::new(), BTreeMap::new());
    for case in &cases {
        sections.push(format!("{}\n{}", case.words.join(", "), case.describe_access(&store).await));
        remaining.insert(&case.mail.id, case.stored_items(&store).await);
    }
    for day in CLEANUP_DAYS {
        clean_up(&store, cases[0].mail.expires.plus(days(day)), None).await;
        for (case, section) in cases.iter().zip(&mut sections) {
            let items = case.stored_items(&store).await;
            let mut deleted = remaining.insert(&case.mail.id, items.clone()).unwrap();
            deleted.retain(|item| !items.contains(item));
            *section += &line(&format!("deleted on day {day}"), &deleted, &[]);
        }
    }
    for (case, section) in cases.iter().zip(&mut sections) {
        write!(section, "{}", line("never deleted", &remaining[&case.mail.id], &[])).unwrap();
    }
    for (found, expected) in sections.iter().zip(expected.split("\n\n")) {
        assert!(found.trim() == expected.trim(), "expected:\n{expected}\nfound:\n{found}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn access_retention_and_backup_follow_the_table() {
    let directory = tempfile::tempdir().unwrap();
    let database = crate::storage::store::sqlite_address(&directory.path().join("gateway.db"));
    Box::pin(check_table(&database, directory.path())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn postgresql_follows_the_same_table() {
    let (server, directory) = (postgres::Server::start(), tempfile::tempdir().unwrap());
    Box::pin(check_table(&server.database("custody").await, directory.path())).await;
}
