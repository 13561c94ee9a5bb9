//! Whether the database has gone back in time since it was last used with these files.
//!
//! Each probe increments a counter in the database, its *generation*, and then creates the file `generations/NUMBER`. So
//! no file is ahead of its own database, whatever crashes, and whatever the clocks or other gateways do. A restore
//! raises the counter to the time in milliseconds, which is above that of any files that are copied back later
//! (`run::refusal_tests`).

use anyhow::Context as _;
use fairpost::Timestamp;
use futures::future::ok;
use sqlx::{Executor as _, Row as _};

use super::probe::WRITE_PROBE;
use super::{Database, Result, Store, records, time};
use crate::model::custody::MailFile;
use crate::storage::files::{Files, probe_name, probe_period};

const DIRECTORY: &str = "generations";
const GENERATION_SQL: &str = "SELECT COALESCE(MAX(number), 0) AS number FROM generation";
const ADVANCE_SQL: &str = "INSERT INTO generation (id, number) VALUES (1, $1 + 1) ON CONFLICT (id) DO UPDATE \
    SET number = 1 + CASE WHEN generation.number > $1 THEN generation.number ELSE $1 END RETURNING number";

#[derive(Debug, thiserror::Error)]
#[error(
    "the database is older than the stored files, so it may lack mails that were sent. If a restore was \
     interrupted, repeat it. If the database was restored or replaced with other tools, stop all gateways and run \
     `fairpost-gateway after-restore`. Otherwise correct `database` and `files`, or run `fairpost-gateway restore`: see \
     docs/gateway/restore.md"
)]
pub(crate) struct OlderDatabase;

impl Store {
    /// Fails with [`OlderDatabase`] if the files show that. Call it before a gateway's first probe.
    pub(crate) async fn expect_current_database(&self) -> anyhow::Result<()> {
        self.expect_generation(&self.stored_generations().await?).await?;
        anyhow::ensure!(!self.has_later_probe_file().await?, OlderDatabase);
        Ok(())
    }

    /// Begins the next generation. Fails with [`OlderDatabase`] if the database was replaced under this gateway.
    pub(super) async fn advance_generation(&self) -> anyhow::Result<()> {
        // Neither a failed listing nor a failed deletion affects recipients, so the gateway stays healthy.
        let warn = |error: &anyhow::Error| tracing::warn!("{error:#}");
        let stored_generations = self.stored_generations().await.inspect_err(warn).unwrap_or_default();
        let generation = self.expect_generation(&stored_generations).await?;
        let generation = self.database.advance_generation(generation).await;
        self.files.put(&file_name(generation.context("the database can't be written")?), Vec::new()).await?;
        for old_generation in stored_generations {
            drop(self.files.remove(&file_name(old_generation)).await.inspect_err(warn));
        }
        Ok(())
    }

    async fn stored_generations(&self) -> anyhow::Result<Vec<i64>> {
        self.files.list_where(DIRECTORY, ok).await.map(parse_generations)
    }

    /// Returns the database's generation. The files must be listed first, since another gateway may advance both.
    async fn expect_generation(&self, stored_generations: &[i64]) -> anyhow::Result<i64> {
        let generation = self.database.generation().await?;
        anyhow::ensure!(stored_generations.iter().all(|stored| *stored <= generation), OlderDatabase);
        Ok(generation)
    }

    /// Whether the file of the database's last probe has been replaced by a later one. Gateways up to 0.8.0 count no
    /// generations, and leave only this trace.
    async fn has_later_probe_file(&self) -> anyhow::Result<bool> {
        let is_explained = match self.last_probe_at().await? {
            Some(at) => self.files.try_exists(&probe_name(WRITE_PROBE, at)).await?,
            // A restore forgets the last probe.
            None => self.database.fetch_optional(sqlx::query("SELECT 1 FROM mails LIMIT 1")).await?.is_some(),
        };
        if is_explained {
            return Ok(false);
        }
        let period_of = |name: &str| name.strip_prefix("store-probe-")?.parse::<u64>().ok();
        let select_probes = move |mut names: Vec<String>| {
            names.retain(|name| period_of(name).is_some());
            ok(names)
        };
        let names = self.files.list_where("sealed", select_probes).await?;
        let restored_at = time(self.database.generation().await?);
        let known_until = self.last_probe_at().await?.unwrap_or(Timestamp::EPOCH).max(restored_at);
        // A file from the future was left by a clock that has been corrected.
        let later_periods = probe_period(known_until) + 1..=probe_period(self.database.now().await?);
        Ok(names.iter().filter_map(|name| period_of(name)).any(|period| later_periods.contains(&period)))
    }
}

impl Database {
    async fn generation(&self) -> Result<i64> {
        self.fetch_optional(sqlx::query(GENERATION_SQL))
            .await?
            .ok_or(sqlx::Error::RowNotFound)?
            .try_get("number")
    }

    /// Raises the generation above its value and above `floor`, and returns it once that is synced.
    async fn advance_generation(&self, floor: i64) -> Result<i64> {
        let is_sqlite = self.is_sqlite();
        let change = self.transact(move |connection| {
            Box::pin(async move {
                if !is_sqlite {
                    // With asynchronous commits, a power cut could lose the generation but not its file.
                    connection.execute("SET LOCAL synchronous_commit = on").await?;
                }
                sqlx::query(ADVANCE_SQL).bind(floor).fetch_one(connection).await?.try_get("number")
            })
        });
        change.await
    }

    /// Makes a restored database count as newer than these files, and than any that were written before `now`.
    pub(crate) async fn supersede_files(&self, files: &Files, now: Timestamp) -> anyhow::Result<()> {
        let floor = files.newest_generation().await?.unwrap_or_default().max(super::millis(now));
        self.advance_generation(floor).await?;
        Ok(())
    }

    /// Makes the files count as newer than this database until the returned file is removed, so that no gateway starts
    /// on what a failed restore leaves.
    pub(crate) async fn block_start(&self, files: &Files) -> anyhow::Result<String> {
        let name = file_name(self.generation().await? + 1);
        files.put(&name, Vec::new()).await?;
        Ok(name)
    }
}

impl Files {
    pub(crate) async fn newest_generation(&self) -> anyhow::Result<Option<i64>> {
        Ok(parse_generations(self.list_where(DIRECTORY, ok).await?).into_iter().max())
    }

    /// Whether a gateway has written to these files. What a restore has copied from a backup does not count.
    pub(crate) async fn were_used_by_gateway(&self) -> anyhow::Result<bool> {
        let first = |names: Vec<String>| ok(names.into_iter().take(1).collect());
        for directory in records::DIRECTORIES.into_iter().chain([MailFile::Record.directory()]) {
            if !Box::pin(self.list_where(directory, first)).await?.is_empty() {
                return Ok(true);
            }
        }
        // Releases before 0.10.0 have left only their marker and their probes.
        let markers =
            |names: Vec<String>| ok(names.into_iter().filter(|name| name.starts_with("store")).collect());
        Ok(!Box::pin(self.list_where(MailFile::Sealed.directory(), markers)).await?.is_empty())
    }

    /// When a gateway has last probed these files.
    pub(crate) async fn last_used_at(&self) -> anyhow::Result<Option<Timestamp>> {
        let periods = |names: Vec<String>| {
            ok(names
                .iter()
                .filter_map(|name| name.strip_prefix("store-probe-")?.parse::<i64>().ok())
                .collect())
        };
        let Some(period) =
            Box::pin(self.list_where(MailFile::Sealed.directory(), periods)).await?.into_iter().max()
        else {
            return Ok(None);
        };
        // A copy of the file can have a later time than its name allows.
        let period_end = time(period.saturating_add(1).saturating_mul(600_000));
        Ok(Some(self.written_at(&format!("{WRITE_PROBE}-{period}")).await?.min(period_end)))
    }

    /// Whether a gateway has probed these files in the ten minutes before `now`. It may also say so a little longer.
    pub(crate) async fn has_recent_probe(&self, now: Timestamp) -> anyhow::Result<bool> {
        let previous_period = time(super::millis(now) - 600_000);
        Ok(self.read(&probe_name(WRITE_PROBE, previous_period)).await?.is_some()
            || self.read(&probe_name(WRITE_PROBE, now)).await?.is_some())
    }
}

fn file_name(generation: i64) -> String {
    format!("{DIRECTORY}/{generation}")
}

fn parse_generations(names: Vec<String>) -> Vec<i64> {
    names.into_iter().filter_map(|name| name.parse().ok()).collect()
}
