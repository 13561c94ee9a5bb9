//! The gateway's storage: all SQL, and the files that belong to mails.
//!
//! `schema.sql` shows and explains the current tables.
//!
//! SQLite and PostgreSQL get the same SQL: times are milliseconds since 1970 in a `BIGINT`, and placeholders are `$1`.
//!
//! # Guarantees
//!
//! - A write is synced before the call returns: SQLite with `synchronous = FULL`, PostgreSQL as it is configured, files
//!   by `fsync`.
//! - Files, subjects, options, postings, tokens and reports are encrypted by the [`StorageCipher`].

#[macro_use]
mod columns;

mod answers;
mod api_keys;
mod attention;
mod by_recipient;
mod cleanups;
pub mod closed_accounts;
mod confirmations;
pub(crate) mod custody;
pub mod customers;
mod daily_counts;
mod database;
mod delays;
pub(crate) mod delivery_reports;
mod disabled_links;
pub(crate) mod doubts;
mod encryption;
mod erasures;
mod event_feed;
mod evidence;
mod fence;
pub(crate) mod file_audit;
pub(crate) mod gateway_domains;
pub(crate) mod generation;
mod group_commit;
pub(crate) mod heartbeats;
mod holds;
pub(crate) mod idempotent_requests;
mod ids;
pub mod journal;
mod key_directories;
mod logins;
pub(crate) mod mail_files;
mod mail_sizes;
pub(crate) mod mail_status;
pub(crate) mod mailings;
pub(crate) mod mails;
mod mails_for_pickup;
mod notices;
pub(crate) mod one_time_codes;
pub mod orphans;
mod outages;
pub mod paginated_queries;
pub mod personal_data_erasure;
pub(crate) mod polls;
mod portal_codes;
pub(crate) mod portal_drafts;
pub(crate) mod portal_sessions;
mod postgres_sessions;
pub(crate) mod postgres_url;
pub(crate) mod probe;
pub(crate) mod purge;
pub(crate) mod rate_limits;
mod received;
pub mod records;
mod references;
pub(crate) mod restore;
mod retention;
mod retention_settings;
pub(crate) mod return_paths;
pub(crate) mod schema;
mod sessions;
pub(crate) mod snapshot;
pub(crate) mod staff_actions;
pub mod statistics;
pub(crate) mod task_order;
pub(crate) mod tasks;
#[cfg(test)]
mod tests;
mod undecidable;
pub mod usage;
pub mod webhooks;
mod withdrawals;

use std::sync::Arc;

use fairpost::{Address, Protocol, Timestamp};
use sqlx::Row as _;
use sqlx::any::AnyRow;
pub use sqlx::{Error, Result};
use tokio::sync::watch;

use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::files::{EncryptedFiles, Files};
pub use database::Database;
pub(crate) use database::{MISSING_DATABASE, sqlite_address};

/// How many mails are read or removed per batch, so that others can write in between.
const BATCH_SIZE: i64 = 100;

/// The gateway's database and files, with the key that decrypts them. A clone is cheap.
#[derive(Clone)]
pub struct Store {
    database: Database,
    files: EncryptedFiles,
    cipher: StorageCipher,
    task_added: watch::Sender<()>,
    polls: Arc<polls::PollBatches>,
}

impl Store {
    /// Opens the database and the directory or bucket for files, and creates or migrates what needs it.
    #[cfg(test)]
    pub(crate) async fn open(database: &str, files: &str, cipher: StorageCipher) -> anyhow::Result<Self> {
        let database = Database::open(database).await?;
        Ok(Self::new(database, Files::open(files).await?, cipher))
    }

    /// Opens an existing database, which it migrates, and the directory or bucket for files. For a dry run, nothing is
    /// created, migrated or probed.
    ///
    /// # Errors
    ///
    /// When either can't be reached or written, there is no database, or a dry run finds an older schema.
    pub async fn open_for(
        database: &str,
        files: &str,
        cipher: StorageCipher,
        is_dry_run: bool,
    ) -> anyhow::Result<Self> {
        if !is_dry_run {
            return Ok(Self::new(
                Database::open_existing(database).await?,
                Files::open(files).await?,
                cipher,
            ));
        }
        Ok(Self::new(Database::open_for_dry_run(database).await?, Files::open_without_probe(files)?, cipher))
    }

    pub(crate) fn new(database: Database, files: Files, cipher: StorageCipher) -> Self {
        let files = EncryptedFiles::new(files, cipher.clone());
        Self { database, files, cipher, task_added: watch::Sender::new(()), polls: Arc::default() }
    }

    pub const fn database(&self) -> &Database {
        &self.database
    }

    /// The product reaches a mail's files only through [`Store::mail_files`].
    #[cfg(test)]
    pub(crate) const fn files(&self) -> &EncryptedFiles {
        &self.files
    }

    /// Changes whenever this process has added a task.
    pub(crate) fn watch_tasks(&self) -> watch::Receiver<()> {
        self.task_added.subscribe()
    }

    fn wake_task_runner(&self) {
        self.task_added.send_replace(());
    }

    /// Runs statements in one transaction.
    async fn execute_queries(&self, statements: Vec<database::Query<'static>>) -> Result<()> {
        if statements.is_empty() {
            return Ok(());
        }
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                for statement in statements {
                    statement.execute(&mut *connection).await?;
                }
                Ok(())
            })
        });
        change.await
    }

    fn encrypt(&self, secret: &[u8]) -> Result<Vec<u8>> {
        self.cipher.encrypt(secret).map_err(|error| Error::Encode(error.into()))
    }

    fn encrypt_json(&self, value: &impl serde::Serialize) -> Result<Vec<u8>> {
        self.encrypt(&serde_json::to_vec(value).map_err(|error| Error::Encode(error.into()))?)
    }

    fn decrypt_json<T: serde::de::DeserializeOwned>(&self, encrypted: &[u8]) -> Result<T> {
        serde_json::from_slice(&self.decrypt(encrypted)?).map_err(|error| Error::Decode(error.into()))
    }

    fn decrypt(&self, encrypted: &[u8]) -> Result<Vec<u8>> {
        Ok(self.cipher.decrypt(encrypted).map_err(|error| Error::Decode(error.into()))?.to_vec())
    }
}

/// Converts a time to the database's format.
pub(crate) fn millis(time: Timestamp) -> i64 {
    i64::try_from(time.millis()).unwrap_or(i64::MAX)
}

/// The inverse of `millis`.
fn time(millis: i64) -> Timestamp {
    u64::try_from(millis).ok().and_then(Timestamp::from_millis).unwrap_or(Timestamp::EPOCH)
}

/// `$1, $2`, and so on.
fn placeholders(count: usize) -> String {
    (1..=count).map(|index| format!("${index}")).collect::<Vec<_>>().join(", ")
}

/// Repeats the values up to a power of two, since each length of a list is another statement to prepare.
fn pad_to_power_of_two<T>(values: &[T]) -> impl Iterator<Item = &T> {
    values.iter().cycle().take(values.len().next_power_of_two())
}

/// The column `number` of a statement that counts.
fn read_count(rows: &[AnyRow]) -> Result<u64> {
    let number: i64 = rows.first().ok_or(Error::RowNotFound)?.try_get("number")?;
    Ok(u64::try_from(number).unwrap_or_default())
}

fn address(row: &AnyRow, column: &'static str) -> Result<Address> {
    Address::parse(row.try_get(column)?).map_err(|_| decode_error(column))
}

fn protocol(row: &AnyRow, column: &'static str) -> Result<Protocol> {
    let code: i64 = row.try_get(column)?;
    u8::try_from(code).ok().and_then(Protocol::from_code).ok_or_else(|| decode_error(column))
}

fn decode_error(column: &'static str) -> Error {
    Error::ColumnDecode {
        index: column.to_owned(),
        source: "the value was written by another version of the gateway".into(),
    }
}
