//! Tells operators what is damaged: as conditions, in the storage status, and in metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use fairpost_api::v1::StorageStatus;
use fairpost_common::atomic_file;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use tokio::task::spawn_blocking;
use tracing::warn;

use super::{Options, Scrubber};
use crate::host::clock;
use crate::host::conditions::ConditionKind;
use crate::store::{DatabaseKind, Error, damage};

pub(super) const SCRUBS_TOTAL: &str = "fairpost_scrubs_total";
pub(super) const READ_BYTES_TOTAL: &str = "fairpost_scrub_read_bytes_total";
const LAST_DAMAGE: &str = "fairpost_last_damage_timestamp_seconds";
/// In the first data directory. A repair can be over before anybody looks, but the disk still needs attention.
const LAST_DAMAGE_FILE: &str = "last-damage.json";

pub(crate) fn describe() {
    describe_counter!(SCRUBS_TOTAL, "Completed scrubs, each of which reads all of the server's databases.");
    describe_counter!(READ_BYTES_TOTAL, "Bytes of keys and values that scrubs have read.");
    describe_gauge!(
        LAST_DAMAGE,
        "When this server last found a damaged database, even if it is repaired; 0 if never."
    );
    [SCRUBS_TOTAL, READ_BYTES_TOTAL].into_iter().for_each(|name| counter!(name).increment(0));
    gauge!(LAST_DAMAGE).increment(0);
}

pub(super) fn stored_status(data: &Path) -> StorageStatus {
    let bytes = fs::read(data.join(LAST_DAMAGE_FILE)).unwrap_or_default();
    let (last_damage_millis, last_damage) = serde_json::from_slice(&bytes).unwrap_or_default();
    StorageStatus { last_damage_millis, last_damage, ..StorageStatus::default() }
}

impl Scrubber {
    /// Brings signing, conditions, status and metrics up to date.
    pub(crate) async fn report(&self) {
        let scrubber = self.clone();
        if let Ok(Err(error)) = spawn_blocking(move || scrubber.report_blocking()).await {
            warn!(%error, "failed to list the damaged databases");
        }
    }

    fn report_blocking(&self) -> Result<(), Error> {
        let (Options { conditions, history, .. }, mut reported_problems) =
            (&self.0.options, self.0.reported_problems.lock());
        self.record_latest_damage();
        let problems = self.problems()?;
        for subject in reported_problems.keys().filter(|subject| !problems.contains_key(*subject)) {
            conditions.clear(ConditionKind::Damage, subject);
        }
        for (subject, text) in &problems {
            conditions.set(ConditionKind::Damage, subject, text.clone());
        }
        let (engines, mut rebuilding) = (history.engines(), Vec::new());
        for engine in &engines {
            engine.witness.follow_damage();
            let has_damaged_copy = damage::copies_in(engine.directory())?
                .iter()
                .any(|(name, _)| name == DatabaseKind::Ledger.name() || name == DatabaseKind::Log.name());
            let is_rebuilding =
                has_damaged_copy || engine.log.is_stand_in() || engine.raft.recovering().is_some();
            rebuilding.extend(is_rebuilding.then(|| engine.view.epoch()));
        }
        let is_all_read = self.0.read_errors.lock().is_empty();
        let mut status = self.0.status.lock();
        let intact = engines.iter().filter(|engine| {
            is_all_read
                && status.scrubbed_millis > 0
                && !rebuilding.contains(&engine.view.epoch())
                && !engine.witness.has_lost_store()
                && engine.database_paths().iter().all(|path| damage::reason(path).is_none())
        });
        status.intact_epochs = intact.map(|engine| engine.view.epoch()).collect();
        (status.rebuilding_epochs, status.problems) = (rebuilding, problems.values().cloned().collect());
        gauge!(LAST_DAMAGE).set(status.last_damage_millis as f64 / 1000.0);
        *reported_problems = problems;
        Ok(())
    }

    fn record_latest_damage(&self) {
        let Some(description) = damage::take_latest() else { return };
        let (latest, path) =
            ((clock::now().millis(), description), self.0.options.data.join(LAST_DAMAGE_FILE));
        if let Err(error) = atomic_file::write_with(&path, |file| Ok(serde_json::to_writer(file, &latest)?)) {
            warn!(%error, "failed to record when damage was found");
        }
        let mut status = self.0.status.lock();
        (status.last_damage_millis, status.last_damage) = latest;
    }

    /// Describes each damaged, set-aside or unreadable database. The keys are the subjects of the conditions.
    fn problems(&self) -> Result<BTreeMap<String, String>, Error> {
        let (Options { data, history, .. }, mut problems) = (&self.0.options, BTreeMap::new());
        let mut add = |path: &Path, text: String| {
            problems.insert(path.display().to_string(), format!("{} {text}", path.display()));
        };
        let engines = history.engines();
        let damage_in_engines =
            engines.iter().flat_map(|engine| engine.database_paths()).flat_map(|path| damage::below(&path));
        for (path, reason) in
            damage_in_engines.chain(history.store().map(|store| store.damage()).unwrap_or_default())
        {
            add(&path, format!("is damaged: {reason}"));
        }
        let directories: BTreeSet<&Path> =
            engines.iter().map(|engine| engine.directory()).chain([&**data]).collect();
        for directory in directories {
            for (name, path) in damage::copies_in(directory)? {
                let until = if name == DatabaseKind::Witness.name() || name == DatabaseKind::Log.name() {
                    ", and is kept until the next reconfiguration"
                } else if name == DatabaseKind::Ledger.name() {
                    ", and is kept until it is rebuilt from the other members"
                } else {
                    ", and is kept until its records are back from another member or from `fairpostctl backup restore`"
                };
                add(&path, format!("was set aside as damaged{until}"));
            }
        }
        let read_errors = self.0.read_errors.lock();
        problems.extend(
            read_errors.iter().map(|error| (error.to_string(), format!("a database is unreadable: {error}"))),
        );
        Ok(problems)
    }
}
