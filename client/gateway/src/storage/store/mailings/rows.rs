//! A mailing's rows, and the changes of their states.

use fairpost::Timestamp;
use sqlx::AssertSqlSafe;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use crate::model::mailing::{Row, RowProgress, RowState, UnsentReason};
use crate::model::{Mail, MailingId};
use crate::storage::store::mail_status::{read_status, status_columns};
use crate::storage::store::{Result, Store, address, decode_error, millis, time};

impl Store {
    /// The progress of each of a mailing's rows (recipients), in their order.
    pub(crate) async fn mailing_progress(&self, id: &MailingId) -> Result<Vec<RowProgress>> {
        self.mailing_progress_with(id, |_| true).await
    }

    /// Like `mailing_progress`, but follows only the replacements that are visible.
    pub(crate) async fn mailing_progress_with(
        &self,
        id: &MailingId,
        is_visible: impl Fn(&Mail) -> bool,
    ) -> Result<Vec<RowProgress>> {
        // `told` counts the obstacles that summaries have reported.
        let query = format!(
            "SELECT r.number, r.recipient, r.state, r.mail, r.reports, r.told, r.downloaded, mails.expires, \
             mails.exchange, {} FROM mailing_rows r LEFT JOIN mails ON mails.id = r.mail WHERE r.mailing = $1 \
             ORDER BY r.number",
            status_columns()
        );
        let mut rows = Vec::new();
        for stored_row in self.database.fetch_all(sqlx::query(AssertSqlSafe(query.as_str())).bind(id)).await?
        {
            let mut row = read_progress(&stored_row)?;
            let is_replaced = row.status.is_some_and(|status| status.is_replaced);
            let mut pending = if is_replaced { vec![stored_row.try_get("exchange")?] } else { Vec::new() };
            let mut replacements = Vec::new();
            while !pending.is_empty() {
                let copies = self.replacements(&pending).await?.into_iter().map(|(_, copy)| copy);
                let copies: Vec<_> = copies.filter(&is_visible).collect();
                pending = copies.iter().map(|copy| copy.exchange.clone()).collect();
                replacements.extend(copies);
            }
            if !replacements.is_empty() {
                replacements.sort_by_key(|mail| mail.created);
                let statuses = self.statuses(&replacements).await?;
                row.follow_replacements(&replacements, |mail| statuses.of(mail));
            }
            rows.push(row);
        }
        Ok(rows)
    }

    /// The rows with these numbers, each with the message of its rejection, which may be empty.
    pub(crate) async fn mailing_rows(&self, id: &MailingId, numbers: &[u32]) -> Result<Vec<(Row, String)>> {
        let query = format!(
            "SELECT number, recipient, content, detail FROM mailing_rows WHERE mailing = $1 AND number IN ({}) \
             ORDER BY number",
            sql_list(numbers)
        );
        let read = |row: &AnyRow| {
            let detail: Option<Vec<u8>> = row.try_get("detail")?;
            let detail = detail.map(|detail| self.decrypt_json(&detail)).transpose()?;
            Ok((self.read_row(row)?, detail.unwrap_or_default()))
        };
        self.database
            .fetch_all(sqlx::query(AssertSqlSafe(query.as_str())).bind(id))
            .await?
            .iter()
            .map(read)
            .collect()
    }

    /// The first row from this number on that waits to be sent.
    pub(crate) async fn waiting_row(&self, id: &MailingId, from: u32) -> Result<Option<Row>> {
        let query = "SELECT number, recipient, content FROM mailing_rows \
                     WHERE mailing = $1 AND number >= $2 AND state = 'waiting' ORDER BY number LIMIT 1";
        let row = self.database.fetch_optional(sqlx::query(query).bind(id).bind(i64::from(from))).await?;
        row.map(|row| self.read_row(&row)).transpose()
    }

    /// The row with this number, if it waits to be sent, and those that it takes along: the next waiting ones, up to
    /// the first that has failed. A row that has failed stays alone.
    pub(crate) async fn row_group(&self, id: &MailingId, number: u32, max_rows: usize) -> Result<Vec<Row>> {
        let query = format!(
            "SELECT number, recipient, content, failing_since FROM mailing_rows \
             WHERE mailing = $1 AND number >= $2 AND state = 'waiting' ORDER BY number LIMIT {max_rows}"
        );
        let mut group = Vec::new();
        for row in self
            .database
            .fetch_all(sqlx::query(AssertSqlSafe(query.as_str())).bind(id).bind(i64::from(number)))
            .await?
        {
            let has_failed = row.try_get::<Option<i64>, _>("failing_since")?.is_some();
            let is_member = if group.is_empty() { read_row_number(&row)? == number } else { !has_failed };
            if is_member {
                group.push(self.read_row(&row)?);
            }
            if has_failed || !is_member {
                break;
            }
        }
        Ok(group)
    }

    /// Marks those of these rows that are still waiting as unsent.
    pub(crate) async fn mark_rows_unsent(
        &self,
        id: &MailingId,
        numbers: &[u32],
        reason: UnsentReason,
        detail: &str,
    ) -> Result<()> {
        let update = format!(
            "UPDATE mailing_rows SET state = $2, detail = $3 WHERE mailing = $1 AND state = 'waiting' \
             AND number IN ({})",
            sql_list(numbers)
        );
        let update = sqlx::query(AssertSqlSafe(update.as_str()))
            .bind(id)
            .bind(reason.name())
            .bind(self.encrypt_json(&detail)?);
        self.database.execute(update).await.map(drop)
    }

    /// Records that these rows' letters have been downloaded, to be sent on paper.
    pub(crate) async fn mark_downloaded(&self, id: &MailingId, numbers: &[u32]) -> Result<()> {
        let update = format!(
            "UPDATE mailing_rows SET downloaded = 1 WHERE mailing = $1 AND number IN ({})",
            sql_list(numbers)
        );
        self.database.execute(sqlx::query(AssertSqlSafe(update.as_str())).bind(id)).await.map(drop)
    }

    /// Returns the time of the row's first failure; `None` if it no longer waits.
    pub(crate) async fn record_row_failure(
        &self,
        id: &MailingId,
        number: u32,
        now: Timestamp,
    ) -> Result<Option<Timestamp>> {
        let update = "UPDATE mailing_rows SET failing_since = COALESCE(failing_since, $3) \
                      WHERE mailing = $1 AND number = $2 AND state = 'waiting' RETURNING failing_since";
        let update = sqlx::query(update).bind(id.to_owned()).bind(i64::from(number)).bind(millis(now));
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                update.fetch_optional(connection).await?.map(|row| row.try_get(0).map(time)).transpose()
            })
        });
        change.await
    }

    fn read_row(&self, row: &AnyRow) -> Result<Row> {
        Ok(Row {
            number: read_row_number(row)?,
            recipient: address(row, "recipient")?,
            content: self.decrypt_json(&row.try_get::<Vec<u8>, _>("content")?)?,
        })
    }
}

/// Row numbers for `IN (…)`. The list begins with 0, which no row has, since SQL allows no empty list.
pub(super) fn sql_list(numbers: &[u32]) -> String {
    numbers.iter().fold("0".to_owned(), |list, number| list + "," + &number.to_string())
}

fn read_row_number(row: &AnyRow) -> Result<u32> {
    row.try_get::<i64, _>("number")?.try_into().map_err(|_| decode_error("number"))
}

fn read_progress(row: &AnyRow) -> Result<RowProgress> {
    let name: &str = row.try_get("state")?;
    let status = (name == "sent").then(|| read_status(row)).transpose()?;
    let state = match status {
        Some(status) => RowState::of(status),
        None if name == "waiting" => RowState::Waiting,
        // A later version may know more reasons.
        None => RowState::Unsent(
            UnsentReason::ALL
                .into_iter()
                .find(|reason| reason.name() == name)
                .unwrap_or(UnsentReason::Refused),
        ),
    };
    Ok(RowProgress {
        number: read_row_number(row)?,
        recipient: address(row, "recipient")?,
        state,
        mail: row.try_get("mail")?,
        expires: row.try_get::<Option<i64>, _>("expires")?.map(time),
        status,
        is_downloaded: row.try_get::<i64, _>("downloaded")? == 1,
        report_count: row.try_get("reports")?,
        reported_obstacles: row.try_get("told")?,
        original: None,
        other_open_mails: Vec::new(),
    })
}

/// Each row is its number, its recipient and its encrypted content.
pub(super) async fn insert(
    connection: &mut AnyConnection,
    id: &MailingId,
    rows: &[(i64, String, Vec<u8>)],
) -> Result<()> {
    let values: Vec<_> = (0..rows.len())
        .map(|index| format!("($1, ${}, ${}, ${}, 'waiting')", 3 * index + 2, 3 * index + 3, 3 * index + 4))
        .collect();
    let insert = format!(
        "INSERT INTO mailing_rows (mailing, number, recipient, content, state) VALUES {}",
        values.join(", ")
    );
    let mut insert = sqlx::query(AssertSqlSafe(insert.as_str())).bind(id);
    for (number, recipient, content) in rows {
        insert = insert.bind(*number).bind(recipient.as_str()).bind(content.as_slice());
    }
    insert.execute(connection).await.map(drop)
}

/// Marks the mail's row as sent, if it has one. After `false` the mail must not be stored.
pub(in crate::storage::store) async fn claim_row(
    connection: &mut AnyConnection,
    mail: &Mail,
) -> Result<bool> {
    let Some(row) = &mail.options.mailing else { return Ok(true) };
    let update = "UPDATE mailing_rows SET state = 'sent', mail = $3 \
                  WHERE mailing = $1 AND number = $2 AND state = 'waiting'";
    let update = sqlx::query(update).bind(&row.mailing).bind(i64::from(row.number)).bind(&mail.id);
    Ok(update.execute(connection).await?.rows_affected() > 0)
}
