//! Customers' registers of the mails that they have received.

use fairpost::{Address, Timestamp, Verdict};
use sqlx::AssertSqlSafe;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use super::BATCH_SIZE;
use super::closed_accounts::Tenure;
use super::database::Query;
use super::paginated_queries::{Cursor, MailFilter, owner_column};
use super::purge::keyed;
use super::{Result, Store, address, decode_error, millis, protocol, tasks, time};
use crate::model::retention::days;
use crate::model::{
    AddressOrDomain, Exchange, ExchangeAction, LetterHashes, MailForPickup, ReceivedMail, ReceivedStage,
    ReceivedTopic, domain, reference,
};

impl Store {
    /// Enters a mail with its tasks, unless it is there. `keep_days` is the recipient's domain's own period.
    pub(crate) async fn add_received(&self, mail: &ReceivedMail, keep_days: Option<u32>) -> Result<()> {
        let insert = "INSERT INTO received_mails (exchange, cluster, sender, recipient, domain, language, protocol, \
                      created, expires, is_guarded, kept_until, stage, archived, feed_number) \
                      VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, 'open', 0, 0) ON CONFLICT DO NOTHING";
        let texts = [mail.exchange.as_str(), &mail.cluster, mail.sender.as_str(), mail.recipient.as_str()];
        let texts = texts.into_iter().chain([domain(&mail.recipient), &mail.language]).map(str::to_owned);
        let numbers = [
            i64::from(mail.protocol.code()),
            millis(mail.created),
            millis(mail.expires),
            i64::from(mail.is_guarded),
            keep_days.map_or(0, |count| millis(mail.expires.plus(days(count)))),
        ];
        let insert = numbers.into_iter().fold(texts.fold(sqlx::query(insert), Query::bind), Query::bind);
        let exchange = mail.exchange.clone();
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                if insert.execute(&mut *connection).await?.rows_affected() > 0 {
                    let follow = ExchangeAction::Receive.on(&exchange);
                    tasks::insert(connection, &[follow], fairpost::now()).await?;
                    return queue_call(connection, exchange, ReceivedTopic::Arrived).await;
                }
                // An archived mail that arrives again has content again, which the cleanup has to find.
                let update = sqlx::query("UPDATE received_mails SET archived = 0 WHERE exchange = $1");
                update.bind(exchange).execute(connection).await.map(drop)
            })
        });
        change.await?;
        self.wake_task_runner();
        Ok(())
    }

    /// Records the final stage of an open mail, and announces it.
    pub(crate) async fn end_received(
        &self,
        exchange: &Exchange,
        stage: ReceivedStage,
        decided_at: Option<Timestamp>,
    ) -> Result<()> {
        let update = "UPDATE received_mails SET stage = $2, decided = $3, feed_number = 0 \
                      WHERE exchange = $1 AND stage = 'open'";
        let update =
            sqlx::query(update).bind(exchange.to_owned()).bind(stage.name()).bind(decided_at.map(millis));
        let exchange = exchange.to_owned();
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                if update.execute(&mut *connection).await?.rows_affected() > 0 {
                    tasks::schedule_record(connection, &exchange).await?;
                    queue_call(connection, exchange, ReceivedTopic::Ended).await?;
                }
                Ok(())
            })
        });
        change.await
    }

    pub(crate) async fn received(&self, exchange: &Exchange) -> Result<Option<ReceivedMail>> {
        let query = sqlx::query(select!(received_mails, "WHERE exchange = $1")).bind(exchange);
        Ok(self.fetch_received(query).await?.pop())
    }

    pub(crate) async fn set_letter_hashes(&self, exchange: &Exchange, hashes: &LetterHashes) -> Result<()> {
        let update = sqlx::query("UPDATE received_mails SET hashes = $2 WHERE exchange = $1");
        self.database
            .commit_statement(update.bind(exchange.to_owned()).bind(self.encrypt_json(hashes)?))
            .await
    }

    /// The hashes that were stored before an accepted letter was deleted.
    pub(crate) async fn letter_hashes(&self, exchange: &Exchange) -> Result<Option<LetterHashes>> {
        let query =
            sqlx::query("SELECT hashes FROM received_mails WHERE exchange = $1 AND hashes IS NOT NULL");
        let row = self.database.fetch_optional(query.bind(exchange)).await?;
        row.map(|row| self.decrypt_json(&row.try_get::<Vec<u8>, _>("hashes")?)).transpose()
    }

    /// The received mail with this number or exchange, unless several have that number.
    pub(crate) async fn received_by_number(&self, search_text: &str) -> Result<Option<ReceivedMail>> {
        let Some(digits) = reference::read_number(search_text) else { return Ok(None) };
        let query = sqlx::query(select!(received_mails, "WHERE exchange BETWEEN $1 AND $2"));
        let query = query.bind(format!("{digits:0<64}")).bind(format!("{digits:f<64}"));
        let mut mails = self.fetch_received(query).await?;
        Ok(mails.pop().filter(|_| mails.is_empty()))
    }

    /// The current owner's mails that came or changed after the position `after`, each with its own position.
    pub(crate) async fn received_after(
        &self,
        owner: &AddressOrDomain,
        after: i64,
        limit: u32,
    ) -> Result<Vec<(i64, ReceivedMail)>> {
        self.number_received_mails(owner.domain()).await?;
        let query = format!(
            "SELECT {} FROM received_mails WHERE {} AND feed_number > $2 ORDER BY feed_number LIMIT $3",
            columns!(received_mails),
            is_received_by_sql(owner, self.ownership_period(owner.domain(), 0).await?)
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str()))
            .bind(owner.to_string().to_ascii_lowercase())
            .bind(after);
        let rows = self.database.fetch_all(query.bind(i64::from(limit))).await?;
        rows.iter().map(|row| Ok((row.try_get("feed_number")?, from_row(row)?))).collect()
    }

    /// One page of an owner's mails, the oldest first. Of `filter`, the recipient, the times and the tenure apply.
    pub(crate) async fn received_by(
        &self,
        owner: &AddressOrDomain,
        filter: &MailFilter,
        after: Option<Cursor>,
    ) -> Result<Vec<ReceivedMail>> {
        let tenure = match filter.tenure {
            Some(tenure) => tenure,
            None => self.ownership_period(owner.domain(), 0).await?,
        };
        let query = format!(
            "SELECT {} FROM received_mails WHERE {} AND (created, exchange) > ($2, $3) AND created < $4 \
             AND $5 IN ('', lower(recipient)) ORDER BY created, exchange LIMIT {BATCH_SIZE}",
            columns!(received_mails),
            is_received_by_sql(owner, tenure)
        );
        let (created, exchange) = after.unwrap_or((filter.created_from.map_or(0, millis), String::new()));
        let query = sqlx::query(AssertSqlSafe(query.as_str()))
            .bind(owner.to_string().to_ascii_lowercase())
            .bind(created)
            .bind(exchange);
        let recipient = filter.recipient.as_ref().map_or("", Address::as_str).to_ascii_lowercase();
        self.fetch_received(query.bind(filter.created_before.map_or(i64::MAX, millis)).bind(recipient)).await
    }

    /// One batch of the deliveries that may be missing from the registers, such as those of earlier releases.
    pub(crate) async fn unchecked_deliveries(&self) -> Result<Vec<MailForPickup>> {
        let query = sqlx::query(select!(deliveries, "WHERE has_mail = 0 ORDER BY expires LIMIT $1"));
        self.fetch_deliveries(query.bind(BATCH_SIZE)).await
    }

    pub(crate) async fn unchecked_deliveries_of(&self, exchange: &Exchange) -> Result<Vec<MailForPickup>> {
        let query = sqlx::query(select!(deliveries, "WHERE exchange = $1 AND has_mail = 0"));
        self.fetch_deliveries(query.bind(exchange)).await
    }

    pub(crate) async fn mark_deliveries_checked(&self, deliveries: Vec<MailForPickup>) -> anyhow::Result<()> {
        let update = "UPDATE deliveries SET has_mail = 1 WHERE link = $1";
        Ok(self
            .execute_queries(deliveries.iter().map(|delivery| keyed(update, &delivery.link)).collect())
            .await?)
    }

    pub(super) async fn fetch_received(&self, query: Query<'_>) -> Result<Vec<ReceivedMail>> {
        self.database.fetch_all(query).await?.iter().map(from_row).collect()
    }
}

/// The SQL condition on `received_mails` for the owner `$1`, in lower case.
pub(super) fn is_received_by_sql(owner: &AddressOrDomain, tenure: Tenure) -> String {
    format!("{} = $1 AND {}", owner_column(owner, "lower(recipient)"), tenure.contains_sql("created"))
}

/// Queues the event, if the recipient or his domain has any webhook.
pub(super) async fn queue_call(
    connection: &mut AnyConnection,
    exchange: Exchange,
    topic: ReceivedTopic,
) -> Result<()> {
    let insert = "INSERT INTO tasks (name, due, tries) SELECT $2, $3, 0 FROM received_mails WHERE exchange = $1 \
                  AND EXISTS (SELECT 1 FROM api_webhooks WHERE lower(owner) IN (lower(recipient), domain)) \
                  ON CONFLICT DO NOTHING";
    let insert =
        sqlx::query(insert).bind(&exchange).bind(ExchangeAction::CallReceived { topic }.on(&exchange).name());
    insert.bind(millis(fairpost::now())).execute(connection).await.map(drop)
}

fn from_row(row: &AnyRow) -> Result<ReceivedMail> {
    let (stage, verdict): (&str, Option<i64>) = (row.try_get("stage")?, row.try_get("pickup_verdict")?);
    let recorded_stage = ReceivedStage::from_name(stage);
    Ok(ReceivedMail {
        exchange: row.try_get("exchange")?,
        cluster: row.try_get("cluster")?,
        sender: address(row, "sender")?,
        recipient: address(row, "recipient")?,
        language: row.try_get("language")?,
        protocol: protocol(row, "protocol")?,
        created: time(row.try_get("created")?),
        expires: time(row.try_get("expires")?),
        is_guarded: row.try_get::<i64, _>("is_guarded")? == 1,
        recorded_stage: recorded_stage.ok_or_else(|| decode_error("stage"))?,
        decided: row.try_get::<Option<i64>, _>("decided")?.map(time),
        pickup_verdict: verdict.and_then(|code| Verdict::from_code(u8::try_from(code).ok()?)),
    })
}
