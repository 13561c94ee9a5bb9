//! Writes a mail's record.

use std::sync::LazyLock;

use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, Row as _};

use super::mailings::{MAILING_ROWS, MAILINGS};
use super::rows::{RecordedRow, Table};
use crate::model::custody::MailFile;
use crate::model::{Exchange, MailOptions, TaskKind};
use crate::storage::store::orphans::Orphan;
use crate::storage::store::staff_actions::SUPPORT_ACTOR;
use crate::storage::store::{Result, Store, millis, placeholders, time};

pub(super) const MAILS: Table = Table {
    name: "mails",
    columns: "id fingerprint sender domain recipient plain_subject message_id language cluster exchange protocol \
              created expires stage decided encrypted_subject posted archived options reference_hash attention \
              opening_expires opening_days opening_unmailed kept_until undecidable restored link_disabled bounce",
};
pub(super) const DELIVERIES: Table = Table {
    name: "deliveries",
    columns: "link exchange cluster sender recipient language protocol created expires identity verdict token \
              encrypted shown has_mail kept_until options",
};
pub(super) const RECEIVED_MAILS: Table = Table {
    name: "received_mails",
    columns: "exchange cluster sender recipient domain language protocol created expires is_guarded stage \
              kept_until archived feed_number hashes",
};
pub(super) const SEALED_HEADERS: Table = Table { name: "sealed_headers", columns: "exchange header" };
pub(super) const POSTINGS: Table = Table { name: "postings", columns: "exchange proof" };
pub(super) const ERASURES: Table = Table { name: "erasures", columns: "exchange erased" };
pub(super) const MAIL_SIZES: Table = Table { name: "mail_sizes", columns: "exchange domain bytes created" };
pub(super) const TIMELINE: Table = Table { name: "timeline", columns: "exchange step happened detail" };
pub(super) const REPORTS: Table = Table { name: "reports", columns: "mail id kind content happened" };
/// Without its response, so that a retry finds the request's mails as they are now.
pub(super) const API_REQUESTS: Table = Table { name: "api_requests", columns: "name request created lease" };

/// The tables that have at most one row for an exchange.
const JOINED_TABLES: [Table; 7] =
    [MAILS, DELIVERIES, RECEIVED_MAILS, SEALED_HEADERS, POSTINGS, ERASURES, MAIL_SIZES];

/// One statement reads all that the record of a new mail has.
static SELECT_SQL: LazyLock<String> = LazyLock::new(|| {
    let columns: Vec<_> =
        JOINED_TABLES.iter().chain([&MAILING_ROWS, &MAILINGS]).map(Table::columns_sql).collect();
    let joins = JOINED_TABLES
        .map(|Table { name, .. }| format!("LEFT JOIN {name} ON {name}.exchange = wanted.exchange"));
    format!(
        "SELECT {}, (SELECT COUNT(*) FROM tasks WHERE name = {}) AS posting_tasks, \
         (SELECT COUNT(*) FROM timeline WHERE exchange = wanted.exchange) AS timeline_entries, \
         (SELECT COUNT(*) FROM reports WHERE mail = mails.id) AS report_count \
         FROM (SELECT CAST($1 AS TEXT) AS exchange) AS wanted {} \
         LEFT JOIN mailing_rows ON mailing_rows.mail = mails.id LEFT JOIN mailings ON mailings.id = mailing_rows.mailing",
        columns.join(", "),
        TaskKind::Post.name_sql(&["mails.id"]),
        joins.join(" ")
    )
});

/// An exchange's rows at one time.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct MailRecord {
    /// In milliseconds.
    pub(super) time: i64,
    pub(super) mail: Option<RecordedRow>,
    pub(super) delivery: Option<RecordedRow>,
    pub(super) register_entry: Option<RecordedRow>,
    pub(super) header: Option<RecordedRow>,
    pub(super) posting: Option<RecordedRow>,
    pub(super) erasure: Option<RecordedRow>,
    pub(super) size: Option<RecordedRow>,
    pub(super) mailing_row: Option<RecordedRow>,
    /// Without the common letter.
    pub(super) mailing: Option<RecordedRow>,
    pub(super) request: Option<RecordedRow>,
    pub(super) timeline: Vec<RecordedRow>,
    pub(super) reports: Vec<RecordedRow>,
    pub(super) awaits_posting: bool,
}

/// Adds the parties and the times that a record has to the files without a row.
pub(in crate::storage::store) fn identify_by_record(orphan: Orphan, bytes: &[u8]) -> Option<Orphan> {
    let record: MailRecord = serde_json::from_slice(bytes).ok()?;
    let row = record.mail.or(record.delivery).or(record.register_entry)?;
    let [from, to] = ["sender", "recipient"].map(|column| row.text(column).ok().map(str::to_owned));
    let [created, expires] = ["created", "expires"].map(|column| row.number(column).map(time));
    Some(Orphan { from, to, created, expires, ..orphan })
}

impl Store {
    /// Replaces the record of this exchange by its present rows, or deletes it if there are none.
    pub(crate) async fn save_record(&self, exchange: &Exchange) -> anyhow::Result<()> {
        self.write_record(exchange, &Box::pin(self.read_rows(exchange)).await?).await
    }

    /// Like `save_record`, and then checks that the rows have not changed. Otherwise a slow write could undo a later
    /// one, or a deletion.
    pub(crate) async fn update_record(&self, exchange: &Exchange) -> anyhow::Result<()> {
        let mut record = Box::pin(self.read_rows(exchange)).await?;
        loop {
            self.write_record(exchange, &record).await?;
            let current = Box::pin(self.read_rows(exchange)).await?;
            if current == (MailRecord { time: current.time, ..record }) {
                return Ok(());
            }
            record = current;
        }
    }

    async fn write_record(&self, exchange: &Exchange, record: &MailRecord) -> anyhow::Result<()> {
        let name = MailFile::Record.name(exchange);
        match (&record.mail, &record.delivery, &record.register_entry) {
            (None, None, None) => self.files.remove(&name).await,
            _ => self.put_json(&name, record).await,
        }
    }

    async fn read_rows(&self, exchange: &Exchange) -> Result<MailRecord> {
        let (database, now) = (&self.database, millis(fairpost::now()));
        let row = database.fetch_optional(sqlx::query(SELECT_SQL.as_str()).bind(exchange)).await?;
        let (row, next) = (row.ok_or(sqlx::Error::RowNotFound)?, &mut 0);
        let count = |column| row.try_get::<i64, _>(column);
        let mut record = MailRecord {
            time: now,
            mail: MAILS.read(&row, next)?,
            delivery: DELIVERIES.read(&row, next)?,
            register_entry: RECEIVED_MAILS.read(&row, next)?,
            header: SEALED_HEADERS.read(&row, next)?,
            posting: POSTINGS.read(&row, next)?,
            erasure: ERASURES.read(&row, next)?,
            size: MAIL_SIZES.read(&row, next)?,
            mailing_row: MAILING_ROWS.read(&row, next)?,
            mailing: MAILINGS.read(&row, next)?,
            request: None,
            timeline: Vec::new(),
            reports: Vec::new(),
            awaits_posting: count("posting_tasks")? > 0,
        };
        if count("timeline_entries")? > 0 {
            // A user's name stays out, since erasing her would not reach it here.
            let condition = format!(
                "exchange = $1 AND (substr(step, 1, 6) <> 'staff_' OR detail = '{SUPPORT_ACTOR}') ORDER BY happened, step"
            );
            record.timeline = TIMELINE.select(database, &condition, exchange.as_str()).await?;
        }
        let Some(mail) = &record.mail else { return Ok(record) };
        if count("report_count")? > 0 {
            record.reports = REPORTS.select(database, "mail = $1 ORDER BY id", mail.text("id")?).await?;
        }
        let options =
            mail.bytes("options").and_then(|options| self.decrypt_json::<MailOptions>(&options).ok());
        if let Some(key) = options.and_then(|options| options.idempotency_key) {
            let request = API_REQUESTS.select(database, "name = $1", &key).await?.pop();
            record.request = request.map(|request| request.with("lease", 0));
        }
        Ok(record)
    }

    /// Whether the exchange has no rows, or has yet to learn its outcome. Only then can its record say more than they do.
    pub(super) async fn unsettled_among(&self, exchanges: Vec<Exchange>) -> Result<Vec<Exchange>> {
        if exchanges.is_empty() {
            return Ok(exchanges);
        }
        let list = placeholders(exchanges.len());
        let query = format!(
            "SELECT exchange FROM mails WHERE exchange IN ({list}) AND decided IS NOT NULL \
             UNION SELECT exchange FROM received_mails WHERE exchange IN ({list}) AND stage <> 'open' \
             UNION SELECT exchange FROM deliveries WHERE exchange IN ({list}) AND kept_until IS NOT NULL"
        );
        let query =
            exchanges.iter().fold(sqlx::query(AssertSqlSafe(query)), |query, exchange| query.bind(exchange));
        let rows = self.database.fetch_all(query).await?;
        let settled = rows.iter().map(|row| row.try_get("exchange")).collect::<Result<Vec<Exchange>>>()?;
        Ok(exchanges.into_iter().filter(|exchange| !settled.contains(exchange)).collect())
    }
}
