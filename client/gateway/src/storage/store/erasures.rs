//! The record that the provider has erased one mail's content (`api::tests::single_letters`).

use fairpost::Timestamp;

use super::purge::{keyed, link_deletions};
use super::records::{Act, MailingRowId};
use super::{Result, Store, evidence, millis, tasks};
use crate::model::{Exchange, ExchangeAction, TimelineEventKind};

impl Store {
    /// Ends the link, states the erasure in the timeline, and queues its repetition, in one transaction. It changes
    /// nothing if the mail is erased already.
    pub(crate) async fn record_erasure(
        &self,
        exchange: &Exchange,
        now: Timestamp,
        repeat_at: Timestamp,
    ) -> Result<()> {
        let exchange = exchange.to_owned();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                let insert = "INSERT INTO erasures (exchange, erased) VALUES ($1, $2) ON CONFLICT DO NOTHING";
                if keyed(insert, &exchange).bind(millis(now)).execute(&mut *connection).await?.rows_affected()
                    == 0
                {
                    return Ok(());
                }
                let update = "UPDATE received_mails SET archived = 1, feed_number = 0 WHERE exchange = $1";
                for statement in link_deletions(&exchange).into_iter().chain([keyed(update, &exchange)]) {
                    statement.execute(&mut *connection).await?;
                }
                evidence::insert_timeline_entry(connection, &exchange, TimelineEventKind::Erased, "", now)
                    .await?;
                tasks::remove(connection, &ExchangeAction::NotifyAcceptance.on(&exchange)).await?;
                tasks::insert(connection, &[ExchangeAction::Erase.on(&exchange)], repeat_at).await
            })
        });
        change.await
    }

    /// Has a restore repeat the erasure. Call it before the mail loses its place in its mailing.
    pub(crate) async fn record_erasure_act(&self, exchange: &Exchange, keeps_reference: bool) -> Result<()> {
        let place = self.mail_by_exchange(exchange).await?.and_then(|mail| mail.options.mailing);
        let row = place.map(|place| MailingRowId { mailing: place.mailing, number: place.number });
        self.record_act(Act::Erase { exchange: exchange.clone(), keeps_reference, row }).await
    }
}
