//! Proofs of posting, sealed headers and timelines.

use fairpost::Timestamp;
use sqlx::{AnyConnection, Row as _};

use super::staff_actions::{SUPPORT_ACTOR, StaffAction};
use super::{Result, Store, millis, tasks, time};
use crate::model::{Exchange, Mail, TimelineEntry, TimelineEventKind};

/// Anyone with a link can request any number of codes, so only this many of the newest entries of a kind are kept.
const MAX_ENTRIES_PER_KIND: i64 = 20;

impl Store {
    /// Stores a mail's proof of posting, unless it has one, and starts the notification that waits for it.
    pub(crate) async fn add_posting_proof(
        &self,
        mail: &Mail,
        posted_at: Timestamp,
        proof: &[u8],
    ) -> Result<()> {
        let (id, exchange, proof) = (mail.id.clone(), mail.exchange.clone(), self.encrypt(proof)?);
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                // The row lock orders this against the change of stage that schedules the notification.
                let update = sqlx::query("UPDATE mails SET posted = $2 WHERE id = $1 AND posted IS NULL");
                if update.bind(&id).bind(millis(posted_at)).execute(&mut *connection).await?.rows_affected()
                    > 0
                {
                    let insert = sqlx::query("INSERT INTO postings (exchange, proof) VALUES ($1, $2)");
                    insert.bind(exchange).bind(proof).execute(&mut *connection).await?;
                    tasks::release_notifications(connection, &id).await?;
                }
                Ok(())
            })
        });
        change.await?;
        self.wake_task_runner();
        Ok(())
    }

    /// The proof of posting of this exchange.
    pub(crate) async fn posting_proof(&self, exchange: &Exchange) -> Result<Option<Vec<u8>>> {
        let query = sqlx::query("SELECT proof FROM postings WHERE exchange = $1").bind(exchange);
        let row = self.database.fetch_optional(query).await?;
        row.map(|row| self.decrypt(&row.try_get::<Vec<u8>, _>("proof")?)).transpose()
    }

    pub(crate) async fn sealed_header(&self, exchange: &Exchange) -> Result<Option<Vec<u8>>> {
        let query = sqlx::query("SELECT header FROM sealed_headers WHERE exchange = $1").bind(exchange);
        let row = self.database.fetch_optional(query).await?;
        row.map(|row| self.decrypt(&row.try_get::<Vec<u8>, _>("header")?)).transpose()
    }

    pub(crate) async fn store_sealed_header(&self, exchange: &Exchange, header: &[u8]) -> Result<()> {
        self.database.execute(self.insert_sealed_header(exchange, header)?).await.map(drop)
    }

    pub(super) fn insert_sealed_header(
        &self,
        exchange: &Exchange,
        header: &[u8],
    ) -> Result<super::database::Query<'static>> {
        let insert = "INSERT INTO sealed_headers (exchange, header) SELECT $1, $2 \
                      WHERE EXISTS (SELECT 1 FROM mails WHERE exchange = $1) \
                      OR EXISTS (SELECT 1 FROM deliveries WHERE exchange = $1) ON CONFLICT DO NOTHING";
        Ok(sqlx::query(insert).bind(exchange.to_owned()).bind(self.encrypt(header)?))
    }

    /// Adds an entry with the current time to an exchange's timeline.
    pub(crate) async fn add_timeline_entry(
        &self,
        exchange: &Exchange,
        step: TimelineEventKind,
        detail: &str,
    ) -> Result<()> {
        self.add_timeline_entry_at(exchange, step, detail, fairpost::now()).await
    }

    /// Adds a timeline entry. Date a message by its submission, since its effects can precede the server's response.
    pub(crate) async fn add_timeline_entry_at(
        &self,
        exchange: &Exchange,
        step: TimelineEventKind,
        detail: &str,
        at: Timestamp,
    ) -> Result<()> {
        let insert = "INSERT INTO timeline (exchange, step, happened, detail) VALUES ($1, $2, $3, $4) \
                      ON CONFLICT DO NOTHING \
                      RETURNING (SELECT COUNT(*) FROM timeline WHERE exchange = $1 AND step = $2) AS number";
        let query = |text| sqlx::query(text).bind(exchange.to_owned()).bind(step.name());
        let insert = query(insert).bind(millis(at)).bind(detail.to_owned());
        if let Some(row) = self.database.commit_returning(insert).await?
            && row.try_get::<i64, _>("number")? >= MAX_ENTRIES_PER_KIND
        {
            let prune = "DELETE FROM timeline WHERE exchange = $1 AND step = $2 AND happened < (SELECT happened \
                         FROM timeline WHERE exchange = $1 AND step = $2 ORDER BY happened DESC LIMIT 1 OFFSET $3)";
            self.database.commit_statement(query(prune).bind(MAX_ENTRIES_PER_KIND - 1)).await?;
        }
        Ok(())
    }

    /// An exchange's timeline with the outages, the oldest entry first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn timeline(&self, exchange: &Exchange) -> Result<Vec<TimelineEntry>> {
        let mut entries = self.timeline_without_outages(exchange).await?;
        for (kind, outage) in self.outages_of(exchange).await? {
            entries.push(TimelineEntry { at: outage.began, step: kind.step(), detail: outage.detail() });
        }
        entries.sort_by_key(|entry| entry.at);
        Ok(entries)
    }

    pub(crate) async fn timeline_without_outages(&self, exchange: &Exchange) -> Result<Vec<TimelineEntry>> {
        let query = sqlx::query(select!(timeline, "WHERE exchange = $1 ORDER BY happened")).bind(exchange);
        let mut entries = Vec::new();
        for row in self.database.fetch_all(query).await? {
            let (name, detail): (&str, &str) = (row.try_get("step")?, row.try_get("detail")?);
            let step = match TimelineEventKind::ALL.into_iter().find(|step| step.name() == name) {
                Some(step) => Some((step, detail)),
                None => (name == StaffAction::Withdraw.step() && detail == SUPPORT_ACTOR)
                    .then_some((TimelineEventKind::ProviderWithdrew, "")),
            };
            let at = time(row.try_get("happened")?);
            entries.extend(step.map(|(step, detail)| TimelineEntry { at, step, detail: detail.to_owned() }));
        }
        Ok(entries)
    }
}

pub(super) async fn insert_timeline_entry(
    connection: &mut AnyConnection,
    exchange: &Exchange,
    step: TimelineEventKind,
    detail: &str,
    at: Timestamp,
) -> Result<()> {
    let insert = "INSERT INTO timeline (exchange, step, happened, detail) VALUES ($1, $2, $3, $4) ON CONFLICT DO \
                  NOTHING";
    let insert = sqlx::query(insert).bind(exchange).bind(step.name()).bind(millis(at)).bind(detail);
    insert.execute(connection).await.map(drop)
}
