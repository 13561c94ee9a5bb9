//! Deliveries: the recipient's side of a sealed mail, addressed by its pickup link.

use fairpost::Span;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use super::database::Query;
use super::{Store, address, millis, protocol, tasks, time};
use crate::model::{Exchange, ExchangeAction, MailForPickup, MailOptions, PickupLink, reference};
use crate::storage::encryption_at_rest;

/// The head start of the recipient, who is waiting for the opened mail, over the sender's delivery certificate, which
/// is expensive to compute.
const CERTIFICATE_DELAY: Span = Span::from_seconds(1);

impl Store {
    /// Stores a delivery. Returns `false`, and changes nothing, if its exchange has one, or has been erased.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub(crate) async fn add_delivery(&self, delivery: &MailForPickup) -> sqlx::Result<bool> {
        let delivery = delivery.clone();
        self.database
            .transact(|connection| Box::pin(async move { insert(connection, &delivery).await }))
            .await
    }

    /// The delivery behind this link.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn delivery(&self, link: &PickupLink) -> sqlx::Result<Option<MailForPickup>> {
        self.delivery_where(select!(deliveries, "WHERE link = $1"), link.expose_secret()).await
    }

    /// The delivery of this exchange.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn delivery_by_exchange(
        &self,
        exchange: &Exchange,
    ) -> sqlx::Result<Option<MailForPickup>> {
        self.delivery_where(select!(deliveries, "WHERE exchange = $1"), exchange.as_str()).await
    }

    /// The delivery with this number or exchange, unless several have that number. Its token is not decrypted.
    pub(crate) async fn delivery_by_number(&self, search_text: &str) -> sqlx::Result<Option<MailForPickup>> {
        let Some(digits) = reference::read_number(search_text) else { return Ok(None) };
        let query = sqlx::query(select!(deliveries, "WHERE exchange BETWEEN $1 AND $2"));
        let query = query.bind(format!("{digits:0<64}")).bind(format!("{digits:f<64}"));
        let mut deliveries = self.fetch_deliveries(query).await?;
        Ok(deliveries.pop().filter(|_| deliveries.is_empty()))
    }

    async fn delivery_where(&self, query: &'static str, value: &str) -> sqlx::Result<Option<MailForPickup>> {
        let Some(mut delivery) = self.fetch_deliveries(sqlx::query(query).bind(value)).await?.pop() else {
            return Ok(None);
        };
        if let Some(token) = delivery.token.as_mut().filter(|token| encryption_at_rest::is_encrypted(token)) {
            *token = self.decrypt(token)?;
        }
        Ok(Some(delivery))
    }

    /// The second factor and the confirmer that a letter has kept from its removed sender.
    pub(crate) async fn inherited_options(&self, exchange: &Exchange) -> sqlx::Result<MailOptions> {
        let query = sqlx::query("SELECT options FROM deliveries WHERE exchange = $1").bind(exchange);
        self.read_options(&self.database.fetch_optional(query).await?.ok_or(sqlx::Error::RowNotFound)?)
    }

    /// The recipients' records of the mails that the query selects. Their tokens are not decrypted.
    pub(super) async fn fetch_deliveries(&self, query: Query<'_>) -> sqlx::Result<Vec<MailForPickup>> {
        self.database.fetch_all(query).await?.iter().map(from_row).collect()
    }

    /// Stores the identity with which the recipient accepts, in place of `replaced`, unless another request was first.
    /// Returns the identity that is stored afterwards.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub(crate) async fn keep_identity(
        &self,
        link: &PickupLink,
        replaced: Option<&[u8]>,
        identity: &[u8],
    ) -> sqlx::Result<Option<Vec<u8>>> {
        let query = "UPDATE deliveries SET identity = CASE WHEN identity IS NULL OR identity = $3 THEN $2 ELSE \
                     identity END \
                     WHERE link = $1 RETURNING identity";
        let query = sqlx::query(query).bind(link.to_owned()).bind(identity.to_owned());
        let query = query.bind(replaced.unwrap_or_default().to_owned());
        self.database.commit_returning(query).await?.map(|row| row.try_get("identity")).transpose()
    }

    /// Stores the verdict and its token. If the sender is a customer, also schedules a poll of the mail's outcome.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub(crate) async fn keep_verdict(
        &self,
        link: &PickupLink,
        verdict: u8,
        token: &[u8],
    ) -> sqlx::Result<()> {
        let query = "UPDATE deliveries SET verdict = $2, token = $3 WHERE link = $1 RETURNING exchange";
        let query =
            sqlx::query(query).bind(link.to_owned()).bind(i64::from(verdict)).bind(self.encrypt(token)?);
        let now = fairpost::now();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                if let Some(row) = query.fetch_optional(&mut *connection).await? {
                    tasks::schedule_poll(connection, &row.try_get("exchange")?, now.plus(CERTIFICATE_DELAY))
                        .await?;
                    tasks::wake_register(connection, &row.try_get("exchange")?).await?;
                    tasks::remove(
                        connection,
                        &ExchangeAction::NotifyUnfinished.on(&row.try_get("exchange")?),
                    )
                    .await?;
                }
                Ok(())
            })
        });
        change.await
    }

    /// Schedules an immediate poll of this exchange's outcome, if its sender is a customer and the mail is still open.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub(crate) async fn poll_exchange_now(&self, exchange: &Exchange) -> sqlx::Result<()> {
        let exchange = exchange.to_owned();
        let now = fairpost::now();
        let change = self.database.transact(move |connection| {
            Box::pin(async move { tasks::schedule_poll(connection, &exchange, now).await })
        });
        change.await?;
        self.wake_task_runner();
        Ok(())
    }
}

/// Stores a delivery, unless its exchange has one, or has been erased.
pub(super) async fn insert(connection: &mut AnyConnection, delivery: &MailForPickup) -> sqlx::Result<bool> {
    let query = sqlx::query(
        "INSERT INTO deliveries (link, exchange, cluster, sender, recipient, language, protocol, created, expires, \
         identity, encrypted) SELECT $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, 1 \
         WHERE NOT EXISTS (SELECT 1 FROM erasures WHERE exchange = $2) ON CONFLICT DO NOTHING",
    )
    .bind(&delivery.link)
    .bind(&delivery.exchange)
    .bind(&delivery.cluster)
    .bind(delivery.sender.as_str())
    .bind(delivery.recipient.as_str())
    .bind(&delivery.language)
    .bind(i64::from(delivery.protocol.code()))
    .bind(millis(delivery.created))
    .bind(millis(delivery.expires))
    .bind(delivery.identity.clone());
    Ok(query.execute(connection).await?.rows_affected() > 0)
}

fn from_row(row: &AnyRow) -> sqlx::Result<MailForPickup> {
    let verdict: Option<i64> = row.try_get("verdict")?;
    Ok(MailForPickup {
        link: row.try_get("link")?,
        exchange: row.try_get("exchange")?,
        cluster: row.try_get("cluster")?,
        sender: address(row, "sender")?,
        recipient: address(row, "recipient")?,
        language: row.try_get("language")?,
        protocol: protocol(row, "protocol")?,
        created: time(row.try_get("created")?),
        expires: time(row.try_get("expires")?),
        identity: row.try_get("identity")?,
        verdict: verdict.and_then(|code| u8::try_from(code).ok()),
        token: row.try_get("token")?,
    })
}
