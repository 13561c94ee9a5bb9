//! Links that the provider takes from a recipient who could still answer. The mail says so, but not why
//! (`queue::tests::provider_acts`).

use fairpost::Timestamp;

use super::delivery_reports::NewReport;
use super::purge::{keyed, link_deletions};
use super::staff_actions::{SUPPORT_ACTOR, StaffAction};
use super::{Result, Store, millis};
use crate::model::{DeliveryReport, MAX_REMINDERS, Mail, MailAction, Obstacle, OutageKind, TaskKind};

/// The SQL condition for the rows of `deliveries` whose mails can still be answered.
pub(super) fn is_answerable_sql() -> String {
    format!(
        "verdict IS NULL AND expires > {} AND NOT EXISTS (SELECT 1 FROM mails WHERE mails.exchange = \
         deliveries.exchange AND NOT ({}))",
        millis(fairpost::now()),
        Mail::is_open_sql()
    )
}

impl Store {
    /// Deletes the link, states that in the timeline, and tells the sender, in one transaction.
    pub(super) async fn disable_link(&self, mail: &Mail) -> Result<()> {
        let (now, id) = (fairpost::now(), &mail.id);
        let mut obsolete_tasks = vec![MailAction::Deliver.on(id), MailAction::Resend.on(id)];
        obsolete_tasks.extend((0..MAX_REMINDERS).map(|number| MailAction::Remind { number }.on(id)));
        let mut statements = link_deletions(&mail.exchange);
        statements.push(keyed("UPDATE mails SET link_disabled = 1 WHERE id = $1", &mail.id));
        statements.extend(
            obsolete_tasks.iter().map(|task| keyed("DELETE FROM tasks WHERE name = $1", task.name())),
        );
        statements.push(keyed("DELETE FROM tasks WHERE name LIKE $1", TaskKind::Retry.pattern(&mail.id)));
        let report = NewReport::new(DeliveryReport::Blocked(Obstacle::LinkDisabled, String::new()), &[]);
        // Queue a poll for the verdict (`Follow`): a mail whose invitation has not left has none yet.
        let report = NewReport { at: now, follow_up: Some((MailAction::Follow.on(id), now)), ..report };
        self.store_report_with(&mail.id, report, statements).await.map(drop)
    }

    /// Deletes the records of link disablings and withdrawals that the provider repeated after a restore, when the mail
    /// already had its verdict, since they hindered nobody.
    pub(crate) async fn delete_provider_actions_after(
        &self,
        mail: &Mail,
        verdict_at: Timestamp,
    ) -> Result<()> {
        let step_filter = "step = 'link_disabled' OR step = $3 AND detail = $4";
        let query = |verb: &str| {
            format!("{verb} FROM timeline WHERE exchange = $1 AND happened >= $2 AND ({step_filter})")
        };
        let (select, delete) = (query("SELECT 1 AS number"), query("DELETE"));
        let bind_actions = |text: &str, since| {
            let query = sqlx::query(sqlx::AssertSqlSafe(text)).bind(&mail.exchange).bind(millis(since));
            query.bind(StaffAction::Withdraw.step()).bind(SUPPORT_ACTOR)
        };
        if self.database.fetch_optional(bind_actions(&select, verdict_at)).await?.is_none() {
            return Ok(());
        }
        // The verdict has the cluster's clock, so an action dated later may have caused it, unless a restore lies
        // between.
        let outages = self.outages_of(&mail.exchange).await?;
        let restores = outages.iter().filter(|(kind, _)| *kind == OutageKind::RecordsLost);
        let restore_times = restores.map(|(_, gap)| gap.ended).filter(|ended| verdict_at < *ended);
        let Some(restored_at) = restore_times.min() else { return Ok(()) };
        let delete_reports =
            "DELETE FROM reports WHERE mail = $1 AND kind = 'link_disabled' AND happened >= $2";
        self.database.execute(sqlx::query(delete_reports).bind(&mail.id).bind(millis(restored_at))).await?;
        self.database.execute(bind_actions(&delete, restored_at)).await.map(drop)
    }
}
