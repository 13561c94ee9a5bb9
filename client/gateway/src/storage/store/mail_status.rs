//! Reads the facts from which a mail's status is derived, in one statement, so that they belong to one moment.

use std::collections::BTreeMap;

use sqlx::any::AnyRow;
use sqlx::{AssertSqlSafe, Row as _};

use super::attention::REPLACED_STEP;
use super::staff_actions::{SUPPORT_ACTOR, StaffAction};
use super::{Result, Store, decode_error, mailings, pad_to_power_of_two, placeholders, withdrawals};
use crate::model::mail_status::{MailFacts, MailStatus, bounce_cause};
use crate::model::{Mail, MailId, Stage};

/// The statuses of some mails.
#[derive(Default)]
pub(crate) struct Statuses(BTreeMap<MailId, MailStatus>);

impl Statuses {
    /// A mail that was deleted since it was read has the status that its own row gave it.
    pub(crate) fn of(&self, mail: &Mail) -> MailStatus {
        self.0.get(&mail.id).copied().unwrap_or_else(|| MailStatus::of(MailFacts::of(mail)))
    }
}

impl Store {
    pub(crate) async fn statuses(&self, mails: &[Mail]) -> Result<Statuses> {
        if mails.is_empty() {
            return Ok(Statuses::default());
        }
        let query = format!(
            "SELECT mails.id, {} FROM mails LEFT JOIN mailing_rows r ON r.mail = mails.id WHERE mails.id IN ({})",
            status_columns(),
            placeholders(pad_to_power_of_two(mails).count())
        );
        let query = pad_to_power_of_two(mails)
            .fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, mail| query.bind(&mail.id));
        let rows = self.database.fetch_all(query).await?;
        rows.iter()
            .map(|row| Ok((row.try_get("id")?, read_status(row)?)))
            .collect::<Result<_>>()
            .map(Statuses)
    }

    pub(crate) async fn mail_status(&self, mail: &Mail) -> Result<MailStatus> {
        Ok(self.statuses(std::slice::from_ref(mail)).await?.of(mail))
    }
}

/// The columns for [`read_status`], of a join of `mails` with `mailing_rows r`.
pub(super) fn status_columns() -> String {
    let count_steps = "SELECT COUNT(*) FROM timeline WHERE timeline.exchange = mails.exchange AND step";
    format!(
        "mails.stage, mails.bounce, mails.undecidable, mails.link_disabled, mails.restored, mails.attention, \
         r.brake, r.offered, r.handled, ({}) AS withdrawal, ({count_steps} = 'invited') AS invitations, \
         ({count_steps} = '{REPLACED_STEP}') AS replacements, \
         CASE WHEN mails.restored = 1 AND ({count_steps} IN ('invited', 'link_sent', 'reminded', 'code_sent')) = 0 \
         THEN ({count_steps} = 'invitation_unconfirmed') END AS unconfirmed_invitations, \
         ({count_steps} = '{}' AND timeline.detail = '{SUPPORT_ACTOR}') AS provider_withdrawals",
        withdrawals::queued_withdrawal_sql(),
        StaffAction::Withdraw.step()
    )
}

pub(super) fn read_status(row: &AnyRow) -> Result<MailStatus> {
    let number = |column| row.try_get::<Option<i64>, _>(column);
    let is_set = |column| number(column).map(|value| value > Some(0));
    let bounce: Option<&str> = row.try_get("bounce")?;
    Ok(MailStatus::of(MailFacts {
        stage: Stage::from_name(row.try_get("stage")?).ok_or_else(|| decode_error("stage"))?,
        bounce: bounce.filter(|reason| !reason.is_empty()).map(bounce_cause),
        is_undecidable: number("undecidable")?.is_some(),
        is_link_disabled: is_set("link_disabled")?,
        hold: number("brake")?.and_then(mailings::hold),
        is_at_relay: number("offered")?.is_some_and(mailings::is_at_relay),
        is_restored: is_set("restored")?,
        is_invited: is_set("invitations")?,
        is_invitation_unconfirmed: is_set("unconfirmed_invitations")?,
        is_withdrawal_queued: number("withdrawal")?.is_some(),
        has_provider_withdrawal: is_set("provider_withdrawals")?,
        needs_attention: is_set("attention")?,
        is_replaced: is_set("replacements")?,
        is_row_handled: number("handled")?.map(|handled| handled == 1),
    }))
}
