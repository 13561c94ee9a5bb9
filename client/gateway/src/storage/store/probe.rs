//! Whether this gateway has the files and the keys that belong to its database.
//!
//! An unmounted share looks like an empty one, and a single lost file must not take a gateway out of service. So the
//! right file store is recognized by a marker file, whose name is in the database. A store without it is adopted if it
//! has both the newest and the oldest mails (`health::tests`).

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use fairpost::Timestamp;
use sqlx::Row as _;

use super::{Store, millis, time};
use crate::model::custody::MailFile;
use crate::model::mail_state::IS_UNDECIDABLE;
use crate::model::random_id;
use crate::storage::files::probe_name;

/// How many mails of each kind are tried.
const SAMPLE_SIZE: i64 = 8;
/// With this file an administrator vouches for a store that no gateway has marked yet.
const INITIAL_MARKER: &str = "sealed/store";
pub(super) const WRITE_PROBE: &str = "sealed/store-probe";

#[derive(Debug, thiserror::Error)]
#[error(
    "`files` lacks the marker {0} and stored mails: mount the share, or correct `files`. If they are lost for good, \
     create the marker as an empty file"
)]
pub(crate) struct WrongFileStore(String);

impl Store {
    /// Checks the keys, and writes to the files and the database.
    pub(crate) async fn probe(&self) -> anyhow::Result<()> {
        let (marker, is_new) = self.identify_file_store().await?;
        self.advance_generation().await?;
        if is_new {
            self.files.put(&marker, Vec::new()).await?;
            // Check again: a marker that was written to an empty mount point must not be recorded in the database.
            self.check_files_match_database().await?;
        }
        let last_probe_at = self.last_probe_at().await?;
        let now = self.database.now().await?;
        let upsert = "INSERT INTO file_store (id, marker, probed) VALUES (1, $1, $2) \
                     ON CONFLICT (id) DO UPDATE SET marker = $1, probed = $2";
        let upsert = sqlx::query(upsert).bind(marker).bind(millis(now));
        self.database.execute(upsert).await.context("the database can't be written")?;
        let name = probe_name(WRITE_PROBE, now);
        if let Some(old_name) =
            last_probe_at.map(|at| probe_name(WRITE_PROBE, at)).filter(|old_name| *old_name != name)
            && let Err(error) = self.files.remove(&old_name).await
        {
            // A failed deletion does not affect recipients, so the gateway stays healthy.
            tracing::warn!("{error:#}");
        }
        self.files.put(&name, Vec::new()).await
    }

    pub(super) async fn last_probe_at(&self) -> sqlx::Result<Option<Timestamp>> {
        let row = self.database.fetch_optional(sqlx::query("SELECT probed FROM file_store")).await?;
        row.map(|row| row.try_get("probed").map(time)).transpose()
    }

    /// The name of the file store's marker file, and whether it is new. Fails if files or keys are not the database's.
    pub(crate) async fn identify_file_store(&self) -> anyhow::Result<(String, bool)> {
        let newest =
            "SELECT exchange, encrypted_subject FROM mails WHERE archived = 0 ORDER BY created DESC LIMIT $1";
        let newest = self.database.fetch_all(sqlx::query(newest).bind(SAMPLE_SIZE)).await;
        let mut errors = Vec::new();
        // Only local files can have a wrong owner or mode, so remote ones (`are_far`) are not tested.
        let mut is_readable = self.files.are_far();
        for row in newest.context("the database can't be read")? {
            let name = MailFile::Sealed.name(&row.try_get("exchange")?);
            let subject: Option<Vec<u8>> = row.try_get("encrypted_subject")?;
            // If neither the row nor the file can be decrypted, the cause is a wrong key and not damage.
            if subject.is_some_and(|subject| self.decrypt(&subject).is_err())
                && self.files.read(&name).await.is_err()
            {
                bail!(
                    "no key in `keys` decrypts {name}: give all gateways the same keys, and restart this one"
                );
            }
            if !is_readable {
                match self.files.try_exists(&name).await {
                    Ok(is_found) => is_readable = is_found,
                    Err(error) => errors.push(error),
                }
            }
        }
        if let Some(error) = errors.into_iter().nth(1).filter(|_| !is_readable) {
            return Err(error.context("no recent mail can be read: check the owner and mode of `files`"));
        }
        self.resolve_marker().await
    }

    /// Checks that the file store belongs to this database. Call it before work that an empty mount point would lose.
    ///
    /// # Errors
    ///
    /// When the files are not those of the database, or either can't be read.
    pub async fn check_files_match_database(&self) -> anyhow::Result<()> {
        Box::pin(self.resolve_marker()).await.map(drop)
    }

    /// The name of the file that marks this store as the database's, and whether it has yet to be written.
    async fn resolve_marker(&self) -> anyhow::Result<(String, bool)> {
        let recorded_marker =
            self.database.fetch_optional(sqlx::query("SELECT marker FROM file_store")).await?;
        let recorded_marker: Option<String> = recorded_marker.map(|row| row.try_get("marker")).transpose()?;
        let marker = recorded_marker.as_deref().unwrap_or(INITIAL_MARKER);
        let is_marked = self.files.try_exists(marker).await?;
        if is_marked && marker != INITIAL_MARKER {
            return Ok((marker.to_owned(), false));
        }
        // Any store gets the initial marker while there are no mails, so also look for the mails' files.
        let names = self.sample_files().await?;
        if names.is_empty() {
            return Ok((INITIAL_MARKER.to_owned(), !is_marked));
        }
        let mut found_count = 0;
        for name in &names {
            found_count += usize::from(self.files.exists(name).await?);
        }
        // After an upgrade or a restore no marker is known.
        if found_count == names.len() || found_count > 0 && (is_marked || recorded_marker.is_none()) {
            return Ok((format!("{INITIAL_MARKER}-{}", random_id()), true));
        }
        ensure!(is_marked, WrongFileStore(marker.to_owned()));
        Ok((marker.to_owned(), false))
    }

    /// Files that the store should have. The newest alone may have been written to an empty mount point.
    async fn sample_files(&self) -> sqlx::Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for query in [
            "SELECT exchange, archived FROM mails WHERE archived = 0 ORDER BY created DESC LIMIT $1",
            "SELECT exchange, archived FROM mails WHERE archived = 0 ORDER BY created LIMIT $1",
            // An archived mail without a verdict has no file.
            &format!(
                "SELECT exchange, archived FROM mails WHERE archived = 0 OR NOT ({IS_UNDECIDABLE}) \
                 ORDER BY expires LIMIT $1"
            ),
            "SELECT exchange FROM deliveries ORDER BY expires LIMIT $1",
        ] {
            for row in
                self.database.fetch_all(sqlx::query(sqlx::AssertSqlSafe(query)).bind(SAMPLE_SIZE)).await?
            {
                let exchange = &row.try_get("exchange")?;
                let is_archived = matches!(row.try_get::<i64, _>("archived"), Ok(1));
                names.insert(if is_archived { MailFile::Proof } else { MailFile::Sealed }.name(exchange));
            }
        }
        Ok(names)
    }
}
