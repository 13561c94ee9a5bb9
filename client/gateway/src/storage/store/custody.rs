//! Derives a mail's [`Custody`] from its rows, and selects the mails whose retention may have ended.

use std::sync::LazyLock;

use fairpost::{Timestamp, Verdict};
use sqlx::any::AnyRow;
use sqlx::{AssertSqlSafe, Row as _};

use super::undecidable::UNDECIDABLE_REPORT;
use super::{BATCH_SIZE, Database, Result, decode_error, millis, pad_to_power_of_two, protocol, time};
use crate::model::custody::{Custody, Period, Periods, RecipientPage, RegisterEntry, SenderSide, Term};
use crate::model::retention::days;
use crate::model::{Exchange, ReceivedStage, Stage, TaskKind, TimelineEventKind};

/// The tables whose rows have files, named after their `exchange`.
pub(super) const TABLES_OF_MAILS: [&str; 3] = ["mails", "deliveries", "received_mails"];

/// Selects the facts about the exchanges in the table `wanted`.
static FACTS_SQL: LazyLock<String> = LazyLock::new(|| {
    let count_tasks =
        |names: &[String]| format!("SELECT COUNT(*) FROM tasks WHERE name IN ({})", names.join(", "));
    let notify = |detail: &str| TaskKind::Notify.name_sql(&["m.id", detail]);
    let undecidable_report =
        TaskKind::Report.name_sql(&["m.id", &format!("'{}'", UNDECIDABLE_REPORT.id(None))]);
    let final_notices = count_tasks(&[
        notify("m.stage"),
        TaskKind::NotifyCertificate.name_sql(&["m.id"]),
        undecidable_report,
    ]);
    let first_notices = count_tasks(&[notify("'sent'")]);
    // Releases before 0.9.0 mailed the opening, and promised to keep it if that mail bounced.
    let bounced_openings = format!(
        "SELECT COUNT(*) FROM timeline WHERE m.opening_unmailed = 0 AND exchange = m.exchange AND step = '{}'",
        TimelineEventKind::NotificationBounced.name()
    );
    let closings = |table| {
        format!(
            "SELECT COUNT(*) FROM closed_accounts WHERE closed_domain = {table}.domain AND closed >= {table}.created"
        )
    };
    format!(
        "SELECT wanted.exchange, h.placed, e.erased, \
         m.stage, m.protocol, m.created, m.expires, m.kept_until, m.decided, m.undecidable, m.opening_days, \
         m.archived, ({}) AS closings, ({final_notices}) AS final_notices, \
         ({first_notices}) + ({bounced_openings}) AS unsent_openings, \
         d.expires AS page_expires, d.verdict AS page_verdict, d.kept_until AS page_kept_until, \
         CAST(length(d.options) AS BIGINT) AS page_options, \
         r.stage AS entry_stage, r.protocol AS entry_protocol, r.expires AS entry_expires, \
         r.kept_until AS entry_kept_until, r.is_guarded, r.archived AS entry_archived, ({}) AS entry_closings \
         FROM wanted LEFT JOIN mails m ON m.exchange = wanted.exchange \
         LEFT JOIN deliveries d ON d.exchange = wanted.exchange \
         LEFT JOIN received_mails r ON r.exchange = wanted.exchange \
         LEFT JOIN holds h ON h.exchange = wanted.exchange LEFT JOIN erasures e ON e.exchange = wanted.exchange",
        closings("m"),
        closings("r")
    )
});

/// A query for exchanges, in the order of an indexed time. It may select more than is due, but must miss nothing.
pub(crate) struct Candidates {
    table: &'static str,
    time: &'static str,
    condition: String,
    /// The value of the condition's `$1`.
    key: String,
    /// The time and the exchange of the last one that was returned.
    cursor: (i64, String),
}

impl Candidates {
    pub(super) const fn new(table: &'static str, time: &'static str, condition: String) -> Self {
        Self { table, time, condition, key: String::new(), cursor: (0, String::new()) }
    }

    pub(super) fn with_key(self, key: &str) -> Self {
        Self { key: key.to_owned(), ..self }
    }

    /// All mails of which something may be past retention. `end_domain_retention` must have run.
    pub(crate) fn past_retention(periods: Periods, now: Timestamp) -> Vec<Self> {
        let cutoff = |period: Option<Period>| period.map_or(0, |period| days_before(now, period.days));
        let (content_cutoff, evidence_cutoff) = (cutoff(periods.content), cutoff(periods.evidence));
        let now_millis = millis(now);
        let by_deadline = [
            ("mails", format!("expires < {evidence_cutoff} AND kept_until = 0")),
            ("mails", format!("expires < {content_cutoff} AND kept_until = 0 AND archived = 0")),
            ("received_mails", format!("expires < {evidence_cutoff} AND kept_until < {now_millis}")),
            (
                "received_mails",
                format!("expires < {content_cutoff} AND kept_until < {now_millis} AND archived = 0"),
            ),
            ("deliveries", format!("expires < {content_cutoff} AND kept_until < {now_millis}")),
        ];
        let mut candidates: Vec<_> = by_deadline
            .into_iter()
            .map(|(table, condition)| Self::new(table, "expires", condition))
            .collect();
        let has_events = format!(
            "EXISTS (SELECT 1 FROM mails JOIN api_events ON mail = id WHERE mails.exchange = erasures.exchange \
             AND expires < {content_cutoff} AND kept_until = 0)"
        );
        candidates.push(Self::new("erasures", "erased", has_events));
        candidates.extend(periods.opening_days.map(|count| {
            let condition = format!(
                "opening_expires = 1 AND archived = 0 AND COALESCE(decided, created) < {} \
                 AND (opening_days = 0 OR decided + opening_days * 86400000 < {now_millis})",
                days_before(now, count)
            );
            Self::new("mails", "COALESCE(decided, created)", condition)
        }));
        candidates
    }
}

pub(super) fn days_before(now: Timestamp, count: u32) -> i64 {
    millis(now).saturating_sub_unsigned(days(count).millis())
}

impl Database {
    /// The next batch of candidates; `None` at the end.
    pub(crate) async fn next_batch(&self, candidates: &mut Candidates) -> Result<Option<Vec<Exchange>>> {
        let Candidates { table, time, condition, key, cursor } = candidates;
        let query = format!(
            "SELECT exchange, {time} AS position FROM {table} WHERE {condition} AND {time} >= $2 \
             AND ({time} > $2 OR exchange > $3) ORDER BY {time}, exchange LIMIT {BATCH_SIZE}"
        );
        // The statement has times in its text, so caching it would only displace others.
        let query =
            sqlx::query(AssertSqlSafe(query)).persistent(false).bind(&*key).bind(cursor.0).bind(&cursor.1);
        let rows = self.fetch_with_scan_timeout(query).await?;
        let Some(last) = rows.last() else { return Ok(None) };
        *cursor = (last.try_get("position")?, last.try_get("exchange")?);
        rows.iter().map(|row| row.try_get("exchange")).collect::<Result<_>>().map(Some)
    }

    pub(super) async fn count_custodies(
        &self,
        mut candidates: Candidates,
        is_counted: impl Fn(&Custody) -> bool,
    ) -> Result<u64> {
        let mut count = 0;
        while let Some(exchanges) = self.next_batch(&mut candidates).await? {
            count +=
                self.custodies(&exchanges).await?.iter().filter(|(_, custody)| is_counted(custody)).count()
                    as u64;
        }
        Ok(count)
    }

    /// The facts about an exchange. One that is unknown has none.
    pub(crate) async fn custody(&self, exchange: &Exchange) -> Result<Custody> {
        Ok(self
            .custodies(std::slice::from_ref(exchange))
            .await?
            .pop()
            .map(|(_, custody)| custody)
            .unwrap_or_default())
    }

    /// The facts about these exchanges, in the order of the exchanges' ids.
    pub(super) async fn custodies(&self, exchanges: &[Exchange]) -> Result<Vec<(Exchange, Custody)>> {
        if exchanges.is_empty() {
            return Ok(Vec::new());
        }
        let values: Vec<_> =
            (1..=pad_to_power_of_two(exchanges).count()).map(|index| format!("(${index})")).collect();
        let query = format!("WITH wanted (exchange) AS (VALUES {}) {}", values.join(", "), *FACTS_SQL);
        let query = pad_to_power_of_two(exchanges)
            .fold(sqlx::query(AssertSqlSafe(query)), |query, exchange| query.bind(exchange));
        let rows = self.fetch_all(query).await?;
        let custodies = rows.iter().map(|row| Ok((row.try_get("exchange")?, read_custody(row)?)));
        Ok(custodies.collect::<Result<std::collections::BTreeMap<_, _>>>()?.into_iter().collect())
    }
}

fn read_custody(row: &AnyRow) -> Result<Custody> {
    let number = |column| row.try_get::<Option<i64>, _>(column);
    let instant = |column| Ok::<_, sqlx::Error>(number(column)?.map(time));
    let is_set = |column| Ok::<_, sqlx::Error>(number(column)? > Some(0));
    let term = |deadline, domain_end| {
        let times = instant(deadline)?.zip(instant(domain_end)?);
        Ok::<_, sqlx::Error>(times.map(|(deadline, domain_end)| Term { deadline, domain_end }))
    };
    let sent = match term("expires", "kept_until")? {
        None => None,
        Some(term) => Some(SenderSide {
            term,
            stage: Stage::from_name(row.try_get("stage")?).ok_or_else(|| decode_error("stage"))?,
            protocol: protocol(row, "protocol")?,
            created: time(row.try_get("created")?),
            decided: instant("decided")?,
            undecidable: instant("undecidable")?,
            opening_days: number("opening_days")?.and_then(|count| count.try_into().ok()),
            is_archived: is_set("archived")?,
            is_account_closed: is_set("closings")?,
            awaits_final_notice: is_set("final_notices")?,
            awaits_opening: is_set("unsent_openings")?,
        }),
    };
    let received = match term("entry_expires", "entry_kept_until")? {
        None => None,
        Some(term) => Some(RegisterEntry {
            term,
            protocol: protocol(row, "entry_protocol")?,
            verdict: ReceivedStage::from_name(row.try_get("entry_stage")?).and_then(ReceivedStage::verdict),
            is_guarded: is_set("is_guarded")?,
            is_archived: is_set("entry_archived")?,
            is_account_closed: is_set("entry_closings")?,
        }),
    };
    let page = match instant("page_expires")? {
        None => None,
        Some(deadline) => Some(RecipientPage {
            deadline,
            verdict: number("page_verdict")?.and_then(|code| Verdict::from_code(code.try_into().ok()?)),
            // Without an entry, only the sender's encrypted options tell. `mail_files` reads them where it matters.
            is_guarded: is_set("page_options")? || sent.is_some() && received.is_none(),
            inherited_term: term("page_expires", "page_kept_until")?,
        }),
    };
    let (is_held, is_erased) = (number("placed")?.is_some(), number("erased")?.is_some());
    Ok(Custody { sent, page, received, orphan: None, is_held, is_erased })
}
