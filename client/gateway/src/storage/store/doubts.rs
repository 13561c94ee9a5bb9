//! Whether an invitation may have left without a record (`queue::tests::restored`).

use fairpost::Timestamp;
use sqlx::Row as _;

use super::{Result, Store, millis, time};
use crate::model::{Mail, Outage, RESTART, TimelineEventKind};

/// Why the records can't show that an invitation has not left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// It was waiting in a backup. Since then the mail may also have got a verdict.
    Restored,
    /// It was offered at this time, and then the gateway died or the connection broke.
    Unanswered(Timestamp),
}

impl Store {
    /// The caller's own offer would count too, so ask before making one.
    pub(crate) async fn invitation_doubt(&self, mail: &Mail) -> Result<Option<Doubt>> {
        let query = "SELECT restored, (SELECT MIN(offered) FROM return_paths WHERE mail = $1 \
                     AND mails.stage = 'sealed') AS offered FROM mails WHERE id = $1";
        let Some(row) = self.database.fetch_optional(sqlx::query(query).bind(&mail.id)).await? else {
            return Ok(None);
        };
        if row.try_get::<i64, _>("restored")? == 1 {
            return Ok(Some(Doubt::Restored));
        }
        Ok(row.try_get::<Option<i64>, _>("offered")?.map(|at| Doubt::Unanswered(time(at))))
    }

    /// Records the unanswered first offer as an invitation, if it had an effect before the invitation was `repeated`.
    /// The timeline has that time once the repetition is on record.
    pub(crate) async fn confirm_first_offer(&self, mail: &Mail, repeated: Option<Timestamp>) -> Result<()> {
        let first = "SELECT MIN(happened) FROM timeline WHERE exchange = $2 AND step";
        let insert = format!(
            "INSERT INTO timeline (exchange, step, happened, detail) SELECT $2, 'invited', offered, '' \
             FROM return_paths WHERE id = $1 AND ({first} IN ('server_accepted', 'relayed', 'code_sent')) \
             BETWEEN offered AND COALESCE(({first} = 'invited'), $3) - 1 ON CONFLICT DO NOTHING"
        );
        let insert = sqlx::query(&insert).bind(&mail.id).bind(&mail.exchange).bind(repeated.map(millis));
        self.database.execute(insert).await.map(drop)
    }

    /// Puts the doubt into the timeline, in place of a statement that it rules out. A restore has done so already.
    pub(crate) async fn state_doubt(&self, mail: &Mail, doubt: Doubt) -> Result<()> {
        let Doubt::Unanswered(began) = doubt else { return Ok(()) };
        let reason = "the mail server's answer to the invitation is not on record".to_owned();
        let period = Outage { began, ended: began.plus(RESTART), reason };
        let insert = "INSERT INTO timeline (exchange, step, happened, detail) VALUES ($1, $2, $3, $4) \
                      ON CONFLICT DO NOTHING";
        let insert = sqlx::query(insert).bind(&mail.exchange).bind(TimelineEventKind::RecordsLost.name());
        self.database.execute(insert.bind(millis(began)).bind(period.detail())).await.map(drop)
    }
}
