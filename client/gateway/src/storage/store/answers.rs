//! What a recipient chose on his page, and the failures that he met there.

use fairpost::{Span, Timestamp, Verdict};

use super::delivery_reports::NewReport;
use super::{Result, Store, evidence, millis, tasks};
use crate::model::{
    DeliveryReport, Exchange, ExchangeAction, MailForPickup, Obstacle, PickupLink, Stage, Task,
    TimelineEventKind as Kind,
};

/// How long the page has to get the verdict itself, before the queue asks for it.
const FIRST_POLL_DELAY: Span = Span::from_seconds(10);
/// How long a recipient has to finish his answer before he is mailed his link; less if the deadline is near.
const UNFINISHED_NOTICE_DELAY_MILLIS: u64 = 300_000;

impl Store {
    /// Records the recipient's choice, and queues the follow-up tasks. Call it before anything is signed, so that the
    /// verdict is noticed even if the page fails.
    pub(crate) async fn begin_answer(
        &self,
        delivery: &MailForPickup,
        choice: Kind,
        is_inbound: bool,
    ) -> Result<()> {
        let (exchange, now) = (delivery.exchange.clone(), fairpost::now());
        let last_choice =
            self.timeline_without_outages(&exchange).await?.into_iter().rfind(|entry| entry.step.is_choice());
        let is_new = last_choice.is_none_or(|entry| entry.step != choice);
        let notice_delay = Span::from_millis(
            UNFINISHED_NOTICE_DELAY_MILLIS.min(delivery.expires.distance(now).millis() / 3),
        );
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                if is_new {
                    evidence::insert_timeline_entry(connection, &exchange, choice, "", now).await?;
                }
                let unfinished_notice = ExchangeAction::NotifyUnfinished.on(&exchange);
                tasks::insert(connection, &[unfinished_notice], now.plus(notice_delay)).await?;
                if is_inbound {
                    // Replace the task, so that a second answer does not wait for the first one's backoff.
                    let notice = ExchangeAction::NotifyAcceptance.on(&exchange);
                    tasks::remove(connection, &notice).await?;
                    tasks::insert(connection, &[notice], now.plus(FIRST_POLL_DELAY)).await
                } else {
                    tasks::schedule_poll(connection, &exchange, now.plus(FIRST_POLL_DELAY)).await
                }
            })
        });
        change.await
    }

    /// Records that a request for this link's pickup page failed at this time. `was_reading` says whether it was to
    /// display the mail.
    pub(crate) async fn add_failed_visit(
        &self,
        link: &PickupLink,
        at: Timestamp,
        was_reading: bool,
    ) -> Result<()> {
        // The token is left encrypted, since a missing key may be why the request failed.
        let query = sqlx::query(select!(deliveries, "WHERE link = $1")).bind(link);
        let Some(delivery) = self.fetch_deliveries(query).await?.pop() else { return Ok(()) };
        let mail = self.mail_by_exchange(&delivery.exchange).await?;
        let decided_at = mail.as_ref().and_then(|mail| mail.decided).filter(|decided_at| *decided_at <= at);
        let is_accepted = delivery.verdict == Some(Verdict::Released.code())
            || mail.as_ref().is_some_and(|mail| mail.stage == Stage::Accepted);
        let (obstacle, dedup_key) = match is_accepted {
            true if was_reading && !self.has_display_failed(&delivery.exchange).await? => {
                (Obstacle::Display, at.millis())
            }
            false if decided_at.is_none() && at < delivery.expires => {
                (Obstacle::Page, at.distance(delivery.created).millis() / 3_600_000)
            }
            _ => return Ok(()),
        };
        let (report, dedup_key) = (DeliveryReport::Blocked(obstacle, String::new()), dedup_key.to_be_bytes());
        let was_shown = is_accepted && self.was_shown(&delivery.exchange).await?;
        if was_shown {
            // Record the earlier display, or the failure would suggest that the recipient has never seen the mail.
            let insert_displayed = "INSERT INTO timeline (exchange, step, happened, detail) SELECT exchange, $2, \
                         shown, '' FROM deliveries WHERE exchange = $1 AND NOT EXISTS (SELECT 1 FROM timeline WHERE \
                         exchange = $1 AND step = $2) ON CONFLICT DO NOTHING";
            self.database
                .execute(sqlx::query(insert_displayed).bind(&delivery.exchange).bind(Kind::Displayed.name()))
                .await?;
        }
        let Some(mail) = mail else {
            return self.add_timeline_entry_at(&delivery.exchange, report.timeline_entry().0, "", at).await;
        };
        // The failed request may be a link scanner's, so the sender of an open mail is not notified.
        let skips_notification = was_shown
            || is_accepted && self.was_restored_between(mail.decided, at).await?
            || !is_accepted && !mail.stage.is_end();
        let follow_up = Some((Task::reissue(&mail.id), at));
        self.store_report(
            &mail.id,
            NewReport { at, skips_notification, follow_up, ..NewReport::new(report, &dedup_key) },
        )
        .await
        .map(drop)
    }

    /// Records when an accepted mail was first displayed. The timeline has a display only before or after a failed one.
    pub(crate) async fn mark_shown(&self, exchange: &Exchange) -> Result<()> {
        let update = sqlx::query("UPDATE deliveries SET shown = $2 WHERE exchange = $1 AND shown IS NULL");
        self.database.commit_statement(update.bind(exchange.to_owned()).bind(millis(fairpost::now()))).await
    }

    /// Whether a database restore has lost records (`is_gap`) between a mail's verdict and a later event.
    pub(crate) async fn was_restored_between(
        &self,
        verdict_at: Option<Timestamp>,
        event_at: Timestamp,
    ) -> Result<bool> {
        let query = sqlx::query(
            "SELECT 1 FROM outages WHERE is_gap = 1 AND recorded > $1 AND recorded <= $2 LIMIT 1",
        );
        let query = query.bind(millis(verdict_at.unwrap_or(event_at))).bind(millis(event_at));
        Ok(self.database.fetch_optional(query).await?.is_some())
    }

    async fn was_shown(&self, exchange: &Exchange) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM deliveries WHERE exchange = $1 AND shown IS NOT NULL");
        Ok(self.database.fetch_optional(query.bind(exchange)).await?.is_some())
    }

    /// Whether the last recorded attempt to display this mail has failed.
    pub(crate) async fn has_display_failed(&self, exchange: &Exchange) -> Result<bool> {
        let mut steps = self.timeline_without_outages(exchange).await?.into_iter().map(|entry| entry.step);
        Ok(steps.rfind(|step| matches!(step, Kind::DisplayFailed | Kind::Displayed))
            == Some(Kind::DisplayFailed))
    }
}
