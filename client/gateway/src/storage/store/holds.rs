//! Holds, which keep all of a mail beyond every retention period (`api::tests::single_letters`).

use fairpost::Timestamp;
use sqlx::Row as _;

use super::records::Act;
use super::{Result, Store, millis, time};
use crate::model::Exchange;

impl Store {
    /// Places a hold, unless the mail has one.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn hold(&self, exchange: &Exchange) -> Result<()> {
        self.hold_since(exchange, fairpost::now()).await?;
        self.record_act(Act::Hold { exchange: exchange.clone() }).await
    }

    pub(super) async fn hold_since(&self, exchange: &Exchange, placed_at: Timestamp) -> Result<()> {
        let insert =
            sqlx::query("INSERT INTO holds (exchange, placed) VALUES ($1, $2) ON CONFLICT DO NOTHING");
        self.database.execute(insert.bind(exchange).bind(millis(placed_at))).await.map(drop)
    }

    /// Lifts a hold, if the mail has one.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn lift_hold(&self, exchange: &Exchange) -> Result<()> {
        let delete = sqlx::query("DELETE FROM holds WHERE exchange = $1");
        self.database.execute(delete.bind(exchange)).await?;
        self.record_act(Act::LiftHold { exchange: exchange.clone() }).await
    }

    pub(crate) async fn held_since(&self, exchange: &Exchange) -> Result<Option<Timestamp>> {
        let query = sqlx::query("SELECT placed FROM holds WHERE exchange = $1").bind(exchange);
        self.database.fetch_optional(query).await?.map(|row| row.try_get("placed").map(time)).transpose()
    }
}
