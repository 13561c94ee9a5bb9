//! Takes damaged parts out of the history store, without deleting anything.
//!
//! | damaged | moves to | what stays in the store |
//! |---|---|---|
//! | the linked ledger of epoch N | `history-epoch-N.damaged` | other epochs, and what its columns have of epoch N |
//! | the store's own database | `history.damaged`, before it is opened | the intact linked ledgers |
//!
//! What is still readable returns through [`Salvage`](super::Salvage).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fairpost_common::directories::sync_directory;
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::trust::Trust;

use super::hard_linked_ledgers::{directory_name, epoch_of};
use super::{
    ArchivedEpochMetadata, COLUMNS, ENTRIES, FRONTIERS, INDEX, LEAF_RECORDS, LinkedLedger, Location,
    PastEpochStore, RECORDS, key, record_key,
};
use crate::store::data_dir::{read_file, write_file};
use crate::store::database::is_table;
use crate::store::{Database, DatabaseKind, DatabaseScrub, Error, MemoryBudget, damage};

const DIRECTORY_NAME: &str = "history";
/// In a linked ledger that was set aside: what the store had of its epoch.
const CONTENTS_FILE: &str = "contents.json";
/// How many exchanges of the index are examined for one write.
const BATCH_SIZE: usize = 4096;

/// A part of the history that was set aside.
#[derive(Clone, Debug)]
pub(crate) struct DamagedHistory {
    pub path: PathBuf,
    /// The epoch of a linked ledger; none for a whole store.
    pub epoch: Option<u32>,
    /// What it had, by epoch; nothing if that is unreadable.
    pub contents: BTreeMap<u32, ArchivedEpochMetadata>,
}

/// Maps corruption to `None`. Any other error may be transient, so it must not be taken for a loss.
pub(super) fn none_if_corrupt<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Corrupt { .. }) => Ok(None),
        result => result.map(Some),
    }
}

impl DamagedHistory {
    /// Lists the set-aside parts of the history in this data directory.
    pub(crate) fn all(data: &Path, memory: &MemoryBudget) -> Result<Vec<Self>, Error> {
        let mut copies = Vec::new();
        for (name, path) in damage::copies_in(data)? {
            let Some(suffix) = name.strip_prefix(DIRECTORY_NAME) else { continue };
            let epoch = suffix.strip_prefix('-').and_then(|directory| epoch_of(Path::new(directory)));
            let mut copy = Self { path, epoch, contents: BTreeMap::new() };
            if let Some(store) = copy.open_store(memory)? {
                copy.contents = store.0.epochs.read().clone();
            } else if let Some(bytes) = read_file(&copy.path.join(CONTENTS_FILE))? {
                copy.contents = serde_json::from_slice(&bytes).unwrap_or_default();
            }
            copies.push(copy);
        }
        Ok(copies)
    }

    /// Whether this copy may have data of the epoch.
    pub(crate) fn concerns(&self, epoch: u32) -> bool {
        self.contents.contains_key(&epoch)
            || self.contents.is_empty() && self.epoch.is_none_or(|ledger_epoch| ledger_epoch == epoch)
    }

    /// Reads the records in the index of the closed store at `path`.
    pub(in crate::store) fn read_proofs(
        path: &Path,
        memory: &MemoryBudget,
        trust: &Trust,
        on_record: &mut dyn FnMut(Result<VerdictRecord, Error>),
    ) -> Result<(), Error> {
        let store = PastEpochStore::load(Database::open_read_only(path, &COLUMNS, memory)?, memory)?;
        for epoch in store.linked_epochs() {
            let ledger = LinkedLedger::open_as(&store.ledger_path(epoch), memory, true)?;
            store.0.open_ledgers.lock().insert(epoch, Arc::new(ledger));
        }
        for row in store.0.database.scan(INDEX, &[])? {
            let best = ExchangeId::from_slice(&row?.0).and_then(|id| store.find(trust, &id).transpose());
            best.into_iter().for_each(&mut *on_record);
        }
        Ok(())
    }

    pub(super) fn open_store(&self, memory: &MemoryBudget) -> Result<Option<PastEpochStore>, Error> {
        if self.epoch.is_some() {
            return Ok(None);
        }
        let database = Database::open_read_only(&self.path, &COLUMNS, &memory.for_salvage());
        none_if_corrupt(database.and_then(|database| PastEpochStore::load(database, memory)))
    }
}

impl PastEpochStore {
    /// Opens or creates the store, after setting it aside if it is damaged. `member` is this server's name.
    pub(crate) fn open_or_replace(data: &Path, memory: &MemoryBudget, member: &str) -> Result<Self, Error> {
        let path = Self::path(data);
        let intact_store = if damage::recall(&path)? {
            None
        } else {
            none_if_corrupt(Self::open(data, memory).inspect_err(damage::note))?
        };
        let store = match intact_store {
            Some(store) => store,
            None => damage::set_aside(&path, data, DIRECTORY_NAME).and_then(|_| Self::open(data, memory))?,
        };
        for copy in DamagedHistory::all(data, memory)? {
            // Restore the known sizes before any import, which could take a shorter log for complete.
            for (&epoch, metadata) in &copy.contents {
                let known_size = metadata.known_size_for_repair();
                if known_size > store.state(epoch).known_size {
                    store.expect_log_size(epoch, known_size)?;
                }
            }
            for directory in damage::children(&copy.path)? {
                let Some(epoch) = epoch_of(&directory) else { continue };
                let origin = copy.contents.get(&epoch).and_then(|state| state.origin.as_deref());
                none_if_corrupt(store.relink_ledger(&directory, epoch, origin.unwrap_or(member)))?;
            }
        }
        for epoch in store.linked_epochs() {
            load_ledger_damage(&store.ledger_path(epoch))?;
        }
        Ok(store)
    }

    /// For a stopped server: reads the whole store, and returns it without its damaged parts.
    pub fn open_scrubbed(
        data: &Path,
        memory: &MemoryBudget,
        member: &str,
        trust: &Trust,
    ) -> Result<Self, Error> {
        let mut store = Self::open_or_replace(data, memory, member)?;
        if none_if_corrupt(store.scrub().finish())?.is_none() {
            drop(store);
            store = Self::open_or_replace(data, memory, member)?;
        }
        for view in store.linked_epochs().into_iter().filter_map(|epoch| trust.view_of(epoch)) {
            for scrub in none_if_corrupt(store.scrub_linked_ledger(view.epoch()))?.unwrap_or_default() {
                none_if_corrupt(scrub.finish())?;
            }
            if store.has_damaged_ledger(view.epoch()) {
                store.set_ledger_aside(view)?;
            }
        }
        Ok(store)
    }

    /// Sets a closed store aside with its linked ledgers, for files that the disk cannot read at all.
    pub fn set_all_aside(data: &Path) -> Result<PathBuf, Error> {
        for path in damage::children(&Self::path(data))?.into_iter().filter(|path| epoch_of(path).is_some()) {
            damage::note(&Error::Corrupt { path, reason: "an operator has asked for a rebuild".into() });
        }
        damage::set_aside(&Self::path(data), data, DIRECTORY_NAME)
    }

    /// Links a ledger of a store that was set aside.
    fn relink_ledger(&self, directory: &Path, epoch: u32, origin: &str) -> Result<(), Error> {
        if !self.may_link(epoch) || load_ledger_damage(directory)? {
            return Ok(());
        }
        let path = self.ledger_path(epoch);
        link_tree(directory, &path).map_err(|error| Error::io(&path, &error))?;
        self.attach(epoch, origin, Arc::new(LinkedLedger::open(&path, &self.0.memory)?))
    }

    /// A scrub of the store's own database, without the linked ledgers.
    pub(crate) fn scrub(&self) -> DatabaseScrub {
        self.0.database.scrub()
    }

    pub(crate) fn scrub_linked_ledger(&self, epoch: u32) -> Result<Vec<DatabaseScrub>, Error> {
        let linked_ledger = self.linked_ledger(epoch)?;
        Ok(linked_ledger.iter().flat_map(|linked| [linked.ledger.scrub(), linked.votes.scrub()]).collect())
    }

    /// Whether the store's own database is damaged.
    pub(crate) fn is_damaged(&self) -> bool {
        damage::reason(self.0.database.path()).is_some()
    }

    pub(crate) fn has_damaged_ledger(&self, epoch: u32) -> bool {
        self.0.epochs.read().get(&epoch).is_some_and(|state| state.linked_until > 0)
            && !damage::below(&self.ledger_path(epoch)).is_empty()
    }

    pub(super) fn check_undamaged(&self, epoch: u32) -> Result<(), Error> {
        if self.has_damaged_ledger(epoch) {
            let reason = "the archived ledger is damaged, and is not set aside yet".into();
            return Err(Error::Failed { path: self.ledger_path(epoch), reason });
        }
        Ok(())
    }

    /// The damage in the databases that it uses, with the reasons.
    pub(crate) fn damage(&self) -> Vec<(PathBuf, String)> {
        let store_path = self.0.database.path();
        let ledger_damage =
            self.linked_epochs().into_iter().flat_map(|epoch| damage::below(&self.ledger_path(epoch)));
        ledger_damage
            .chain(damage::reason(store_path).map(|reason| (store_path.to_owned(), reason)))
            .collect()
    }

    /// Removes the log of an epoch whose linked ledger is damaged. It blocks, and can be repeated after a crash.
    pub(crate) fn set_ledger_aside(&self, view: &View) -> Result<DamagedHistory, Error> {
        let (epoch, data) = (view.epoch(), self.0.database.path().parent().unwrap_or(Path::new(".")));
        let (path, contents) = (self.ledger_path(epoch), BTreeMap::from([(epoch, self.state(epoch))]));
        fs::create_dir_all(&path).map_err(|error| Error::io(&path, &error))?;
        write_file(&path, CONTENTS_FILE, &contents)?;
        // No import changes a damaged epoch, so the counts stay valid between the writes.
        let (mut remaining_state, mut next_key) = (ArchivedEpochMetadata::default(), Some(Vec::new()));
        while let Some(from) = next_key {
            next_key = self.convert_to_records(view, &from, &mut remaining_state)?;
        }
        let path = self.update(epoch, |state, ops| {
            for column in [ENTRIES, LEAF_RECORDS, FRONTIERS] {
                ops.delete_range(column, key(epoch, 0), key(epoch, u64::MAX));
            }
            let known_size = state.known_size_for_repair();
            *state = ArchivedEpochMetadata {
                erased: std::mem::take(&mut state.erased),
                known_size,
                ..remaining_state
            };
            damage::set_aside(&path, data, &format!("{DIRECTORY_NAME}-{}", directory_name(epoch)))
        })?;
        self.0.open_ledgers.lock().remove(&epoch);
        Ok(DamagedHistory { path, epoch: Some(epoch), contents })
    }

    /// Turns the epoch's verdicts in a part of the index into records, and counts them. Returns where to continue.
    fn convert_to_records(
        &self,
        view: &View,
        from: &[u8],
        remaining_state: &mut ArchivedEpochMetadata,
    ) -> Result<Option<Vec<u8>>, Error> {
        let epoch = view.epoch();
        self.update(epoch, |_, ops| {
            let mut index = self.0.database.scan(INDEX, from)?;
            for row in index.by_ref().take(BATCH_SIZE) {
                let (id, bytes) = row?;
                let (in_epoch, mut locations): (Vec<_>, Vec<_>) =
                    Location::parse_all(&bytes).into_iter().partition(|location| location.epoch == epoch);
                let Some((old_location, exchange)) = in_epoch.first().zip(ExchangeId::from_slice(&id)) else {
                    continue;
                };
                if let Some(record) =
                    none_if_corrupt(self.record_at(*old_location, &exchange, view.quorum().q()))?.flatten()
                {
                    let (position, has_certificate) =
                        (record.leaf.time.millis(), record.certificate.is_some());
                    ops.put(RECORDS, record_key(epoch, position, &exchange), record.to_bytes());
                    locations.push(Location { epoch, has_certificate, leaf_index: None, position });
                    remaining_state.verdicts += 1;
                    remaining_state.records += 1;
                    remaining_state.proofs += u64::from(has_certificate);
                }
                ops.put(INDEX, id, Location::encode_all(locations));
            }
            Ok(index.next().transpose()?.map(|(id, _)| id.into_vec()))
        })
    }
}

/// Loads a linked ledger's damage markers, and returns whether it is known to be damaged.
fn load_ledger_damage(directory: &Path) -> Result<bool, Error> {
    let [ledger, votes] =
        [DatabaseKind::Ledger, DatabaseKind::Witness].map(|kind| directory.join(kind.name()));
    Ok(damage::recall(directory)? || damage::recall(&ledger)? || damage::recall(&votes)?)
}

/// Durably copies closed databases. Table files never change, so they are shared.
fn link_tree(from: &Path, to: &Path) -> io::Result<()> {
    if to.try_exists()? {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            link_tree(&from, &to)?;
        } else if !is_table(&from) || fs::hard_link(&from, &to).is_err() {
            fs::copy(&from, &to)?;
            File::open(&to)?.sync_all()?;
        }
    }
    to.ancestors().take(2).try_for_each(sync_directory)
}
