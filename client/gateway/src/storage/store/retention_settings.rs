//! The retention settings that the database remembers.

use std::collections::BTreeMap;

use fairpost::Timestamp;
use sqlx::Row as _;

use super::custody::{Candidates, days_before};
use super::{Database, Result, decode_error, millis, time};
use crate::model::custody::{Custody, MailRows, Period, Periods};
use crate::model::retention::{Record, Setting};

impl Database {
    pub(crate) async fn retention(&self) -> Result<BTreeMap<Setting, Record>> {
        let value = |value: i64| u32::try_from(value).map_err(|_| decode_error("retention"));
        let mut records = BTreeMap::new();
        for row in self.fetch_all(sqlx::query(select!(retention, ""))).await? {
            let key: &str = row.try_get("setting")?;
            let lowered_value = row.try_get::<Option<i64>, _>("lowered_to")?.map(value).transpose()?;
            let effective_at = row.try_get::<Option<i64>, _>("lowered_from")?.map(time);
            let record = Record {
                in_force: value(row.try_get("in_force")?)?,
                scheduled_reduction: lowered_value.zip(effective_at),
            };
            records.extend(Setting::ALL.into_iter().find(|setting| setting.key() == key).zip(Some(record)));
        }
        Ok(records)
    }

    /// Replaces a retention setting's value in force and its scheduled reduction (`lowered`). Returns `false` if
    /// another gateway has changed them since `old` was read.
    pub(crate) async fn replace_retention(&self, setting: Setting, old: Record, new: Record) -> Result<bool> {
        let upsert = "INSERT INTO retention (setting, in_force, lowered_to, lowered_from) VALUES ($1, $2, $3, $4) \
                     ON CONFLICT (setting) DO UPDATE SET in_force = $2, lowered_to = $3, lowered_from = $4 \
                     WHERE retention.in_force = $5 AND COALESCE(retention.lowered_from, 0) = $6";
        let (lowered_value, effective_at) = new.scheduled_reduction.unzip();
        let upsert = sqlx::query(upsert).bind(setting.key()).bind(i64::from(new.in_force));
        let upsert = upsert
            .bind(lowered_value.map(i64::from))
            .bind(effective_at.map(millis))
            .bind(i64::from(old.in_force));
        Ok(self
            .execute(upsert.bind(old.scheduled_reduction.map_or(0, |(_, effective_at)| millis(effective_at))))
            .await?
            > 0)
    }

    /// How many mails lose their content, evidence or reference if the setting has this value at this time.
    pub(crate) async fn mails_affected(&self, setting: Setting, value: u32, at: Timestamp) -> Result<u64> {
        let period = Some(Period { days: value, reduction: None });
        let periods = Periods { content: period, evidence: period, opening_days: None };
        let is_due = format!("expires < {} AND kept_until < {}", days_before(at, value), millis(at));
        let (condition, sent_rows, received_rows) = match setting {
            Setting::ContentDays => ("archived = 0", MailRows::Details, Some(MailRows::ReceivedLetter)),
            Setting::EvidenceDays => ("true", MailRows::SentRecord, Some(MailRows::ReceivedEntry)),
            Setting::KeepReferences => {
                ("archived = 0 AND reference_hash IS NOT NULL", MailRows::Details, None)
            }
        };
        let loses = |custody: &Custody, rows| custody.is_stored(rows) && !custody.keeps(rows, periods, at);
        let candidates = |table| Candidates::new(table, "expires", format!("{is_due} AND {condition}"));
        let sent_count =
            self.count_custodies(candidates("mails"), |custody| loses(custody, sent_rows)).await?;
        let Some(received_rows) = received_rows else { return Ok(sent_count) };
        // A mail between two customers counts once.
        let loses_only_entry =
            |custody: &Custody| loses(custody, received_rows) && !loses(custody, sent_rows);
        Ok(sent_count + self.count_custodies(candidates("received_mails"), loses_only_entry).await?)
    }
}
