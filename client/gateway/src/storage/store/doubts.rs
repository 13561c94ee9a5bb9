//! Whether an invitation may have left without a record (`queue::tests::restored`).

use fairpost::Timestamp;
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::{Result, Store, millis, time};
use crate::model::{MAX_RESTART_DURATION, Mail, Outage, TimelineEventKind};

/// Why an invitation may have been sent, although the database has no record of that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendUncertainty {
    /// It was waiting in a backup. Since then the mail may also have got a verdict.
    RestoredFromBackup,
    /// It was submitted to the relay at this time, and then the gateway died or the connection broke.
    NoRelayResponse(Timestamp),
}

impl Store {
    /// Why the mail's invitation may have been sent already. Call it before submitting, or that submission counts too.
    pub(crate) async fn send_uncertainty(&self, mail: &Mail) -> Result<Option<SendUncertainty>> {
        let query = "SELECT restored, (SELECT MIN(offered) FROM return_paths WHERE mail = $1 \
                     AND mails.stage = 'sealed') AS offered FROM mails WHERE id = $1";
        let Some(row) = self.database.fetch_optional(sqlx::query(query).bind(&mail.id)).await? else {
            return Ok(None);
        };
        if row.try_get::<i64, _>("restored")? == 1 {
            return Ok(Some(SendUncertainty::RestoredFromBackup));
        }
        Ok(row.try_get::<Option<i64>, _>("offered")?.map(|at| SendUncertainty::NoRelayResponse(time(at))))
    }

    /// Adds the first invitation to the timeline although the relay's response is missing, if an event between its
    /// submission (`offered`) and its resending shows that it left. `resent_at` is needed only until the timeline has
    /// the resent invitation.
    pub(crate) async fn confirm_first_submission(
        &self,
        mail: &Mail,
        resent_at: Option<Timestamp>,
    ) -> Result<()> {
        let first_time_of_step = "SELECT MIN(happened) FROM timeline WHERE exchange = $2 AND step";
        let insert = format!(
            "INSERT INTO timeline (exchange, step, happened, detail) SELECT $2, 'invited', offered, '' \
             FROM return_paths WHERE id = $1 AND ({first_time_of_step} IN ('server_accepted', 'relayed', 'code_sent')) \
             BETWEEN offered AND COALESCE(({first_time_of_step} = 'invited'), $3) - 1 ON CONFLICT DO NOTHING"
        );
        let insert = sqlx::query(AssertSqlSafe(insert.as_str()))
            .bind(&mail.id)
            .bind(&mail.exchange)
            .bind(resent_at.map(millis));
        self.database.execute(insert).await.map(drop)
    }

    /// Records in the timeline that the invitation may have been sent. A restore has recorded that already.
    pub(crate) async fn record_uncertainty(&self, mail: &Mail, uncertainty: SendUncertainty) -> Result<()> {
        let SendUncertainty::NoRelayResponse(began) = uncertainty else { return Ok(()) };
        let reason = "the mail server's answer to the invitation is not on record".to_owned();
        let period = Outage { began, ended: began.plus(MAX_RESTART_DURATION), reason };
        let insert = "INSERT INTO timeline (exchange, step, happened, detail) VALUES ($1, $2, $3, $4) \
                      ON CONFLICT DO NOTHING";
        let insert = sqlx::query(insert).bind(&mail.exchange).bind(TimelineEventKind::RecordsLost.name());
        self.database.execute(insert.bind(millis(began)).bind(period.detail())).await.map(drop)
    }
}
