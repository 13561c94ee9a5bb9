//! Links that the provider takes from a recipient who could still answer. The mail says so, but not why
//! (`queue::tests::provider_acts`).

use fairpost::Timestamp;

use super::delivery_reports::{Consequences, NewReport};
use super::retention::delivery_deletions;
use super::staff_actions::{SUPPORT, StaffAction};
use super::{Result, Store, millis};
use crate::model::task::family;
use crate::model::{DeliveryReport, MAX_REMINDERS, Mail, Obstacle, Outage, OutageKind, Task};

/// The SQL condition for the rows of `deliveries` whose mails can still be answered.
pub(super) fn is_answerable() -> String {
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
        let (now, id) = (fairpost::now(), || mail.id.clone());
        let mut moot = vec![Task::Deliver { mail: id() }, Task::Resend { mail: id() }];
        moot.extend((0..MAX_REMINDERS).map(|number| Task::Remind { mail: id(), number }));
        let mut statements = delivery_deletions(&mail.exchange);
        statements.push(("UPDATE mails SET link_disabled = 1 WHERE id = $1", id()));
        statements.extend(moot.iter().map(|task| ("DELETE FROM tasks WHERE name = $1", task.name())));
        // A gateway of 0.5.0 would perform these.
        statements.push(("DELETE FROM tasks WHERE name LIKE $1", family::RETRY.pattern(&mail.id)));
        // Of all that 0.5.0 can state, only this is true of a recipient who has not tried to answer.
        let reason = "the provider disabled the recipient's link".to_owned();
        let outage = Outage { began: now, ended: mail.expires, reason };
        let consequences = Consequences {
            stand_in: Some(DeliveryReport::Blocked(Obstacle::Outage, outage.detail())),
            statements: statements.into_iter().map(|(text, key)| sqlx::query(text).bind(key)).collect(),
        };
        let report = NewReport::new(DeliveryReport::Blocked(Obstacle::LinkDisabled, String::new()), &[]);
        // A mail whose invitation has not left has no poll yet.
        let report = NewReport { at: now, remedy: Some((Task::Follow { mail: id() }, now)), ..report };
        self.file_report_with(&mail.id, report, consequences).await.map(drop)
    }

    /// Takes back the provider's acts on a mail that had its verdict already, since they hindered nobody. That happens
    /// when he repeats them after a restore.
    pub(crate) async fn void_acts_after(&self, mail: &Mail, verdict: Timestamp) -> Result<()> {
        let steps = "step IN ('link_disabled', 'outage') OR step = $3 AND detail = $4";
        let query = |start: &str| {
            format!("{start} FROM timeline WHERE exchange = $1 AND happened >= $2 AND ({steps})")
        };
        let (select, delete) = (query("SELECT 1 AS number"), query("DELETE"));
        let acts = |text, since| {
            let query = sqlx::query(text).bind(&mail.exchange).bind(millis(since));
            query.bind(StaffAction::Withdraw.step()).bind(SUPPORT)
        };
        if self.database.fetch_optional(acts(&select, verdict)).await?.is_none() {
            return Ok(());
        }
        // The verdict's time is the cluster's, so an act that is merely dated later may still have caused it.
        let outages = self.outages_of(&mail.exchange).await?;
        let restores = outages.iter().filter(|(kind, _)| *kind == OutageKind::RecordsLost);
        let ends = restores.map(|(_, lost)| lost.ended).filter(|ended| verdict < *ended);
        let Some(since) = ends.min() else { return Ok(()) };
        let report = "DELETE FROM reports WHERE mail = $1 AND kind = 'link_disabled' AND happened >= $2";
        self.database.execute(sqlx::query(report).bind(&mail.id).bind(millis(since))).await?;
        self.database.execute(acts(&delete, since)).await.map(drop)
    }
}
