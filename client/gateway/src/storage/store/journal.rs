//! The rows of the journal, which [`crate::services::journal`] writes. An erasure leaves them, since they are its
//! record.

use fairpost::Timestamp;
use serde::{Serialize, Serializer};
use sqlx::Row as _;
use sqlx::any::AnyRow;

use super::custody::days_before;
use super::{Database, Result, Store, decode_error, millis, time};

pub(super) const TABLE: &str = "journal";
const FIRST_SCHEMA_WITH_JOURNAL: usize = 19;
/// Entries outlast the evidence by this many days, since a mail's retention begins only at its deadline.
const EXTRA_RETENTION_DAYS: u32 = 366;

/// Who did what, and when. No field has content, a secret or a control character.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct JournalEntry {
    #[serde(serialize_with = "as_text")]
    pub time: Timestamp,
    pub user: String,
    pub machine: String,
    pub command: String,
    /// Those options that it takes to repeat the command.
    pub options: String,
    /// An address, a domain, an ID or a directory; empty if the command concerns everybody.
    pub target: String,
    /// What else the entry is found by, such as a key's owner.
    pub related: Vec<String>,
    pub id: String,
}

fn as_text<S: Serializer>(time: &Timestamp, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    serializer.collect_str(time)
}

impl JournalEntry {
    /// Whether it names this target, in any letter case. A domain stands for its addresses too.
    pub fn concerns(&self, target: &str) -> bool {
        self.related.iter().chain([&self.target]).any(|name| {
            name.eq_ignore_ascii_case(target)
                || name.rsplit_once('@').is_some_and(|(_, domain)| domain.eq_ignore_ascii_case(target))
        })
    }

    fn from_row(row: &AnyRow) -> Result<Self> {
        Ok(Self {
            time: time(row.try_get("happened")?),
            user: row.try_get("login")?,
            machine: row.try_get("machine")?,
            command: row.try_get("command")?,
            options: row.try_get("options")?,
            target: row.try_get("target")?,
            related: serde_json::from_str(row.try_get("related")?).map_err(|_| decode_error("related"))?,
            id: row.try_get("id")?,
        })
    }
}

impl Database {
    /// Whether its schema is recent enough to have a journal.
    ///
    /// # Errors
    ///
    /// When the schema's version can't be read.
    pub async fn has_journal(&self) -> anyhow::Result<bool> {
        Ok(self.schema_version().await? >= FIRST_SCHEMA_WITH_JOURNAL)
    }

    /// The entries from `from` on and before `before`, the oldest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn journal(
        &self,
        from: Option<Timestamp>,
        before: Option<Timestamp>,
    ) -> Result<Vec<JournalEntry>> {
        let query = select!(journal, "WHERE happened >= $1 AND happened < $2 ORDER BY happened, id");
        let query = sqlx::query(query).bind(from.map_or(0, millis)).bind(before.map_or(i64::MAX, millis));
        self.fetch_with_scan_timeout(query).await?.iter().map(JournalEntry::from_row).collect()
    }

    pub(crate) async fn add_journal_entry(&self, entry: &JournalEntry) -> Result<()> {
        let insert = "INSERT INTO journal (id, login, machine, command, options, target, related, happened, logged) \
                      VALUES ($1, $2, $3, $4, $5, $6, $7, $8, 0)";
        let JournalEntry { time, user, machine, command, options, target, related, id } = entry;
        let related = serde_json::Value::from(related.as_slice()).to_string();
        let texts = [id, user, machine, command, options, target, &related];
        let insert = texts.into_iter().fold(sqlx::query(insert), |insert, text| insert.bind(text.clone()));
        self.execute(insert.bind(millis(*time))).await.map(drop)
    }

    /// The oldest entries that have not been written to any log yet.
    pub(crate) async fn unlogged_journal_entries(&self) -> Result<Vec<JournalEntry>> {
        let query = sqlx::query(select!(journal, "WHERE logged = 0 ORDER BY happened LIMIT 1000"));
        self.fetch_all(query).await?.iter().map(JournalEntry::from_row).collect()
    }

    pub(crate) async fn mark_logged(&self, entry: &JournalEntry) -> Result<()> {
        let update = sqlx::query("UPDATE journal SET logged = 1 WHERE id = $1").bind(&entry.id);
        self.execute(update).await.map(drop)
    }
}

impl Store {
    /// The journal and the acts are kept for longer than the evidence.
    pub(crate) async fn remove_old_journal_entries(
        &self,
        evidence_days: u32,
        now: Timestamp,
    ) -> anyhow::Result<()> {
        let cutoff = days_before(now, evidence_days.saturating_add(EXTRA_RETENTION_DAYS));
        self.remove_in_batches(TABLE, "id", "happened < $1", cutoff).await?;
        self.remove_acts_before(cutoff).await
    }
}
