//! Links that the provider takes from a recipient who could still answer. The mail says so, but not why
//! (`queue::tests::provider_acts`).

use super::delivery_reports::{Consequences, NewReport};
use super::retention::delivery_deletions;
use super::{Result, Store, millis};
use crate::model::{DeliveryReport, MAX_REMINDERS, Mail, Obstacle, Outage, Task};

/// The SQL condition for the rows of `deliveries` whose mails can still be answered.
pub(super) fn is_answerable() -> String {
    format!(
        "verdict IS NULL AND expires > {} AND NOT EXISTS (SELECT 1 FROM mails WHERE mails.exchange = \
         deliveries.exchange AND (stage NOT IN ('sealed', 'sent') OR undecidable IS NOT NULL))",
        millis(fairpost::now())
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
}
