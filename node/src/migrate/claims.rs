//! Converts the claims that this member has fetched from the previous epoch's members.
//!
//! # Specification
//!
//! A hand-over is **finished** if this server has a quorum's claims, and the previous epoch is settled, retired or not
//! on this disk. Each mail that the claims keep and the history does not prove is then stored as blocked, and the
//! import as complete.
//!
//! Otherwise the importer asks the frozen old members for closings, which also end the mails that they have claimed.
//! The claims stay on disk until it is done, in case the owner gives the old epoch up with `node retire --force`.

use std::path::PathBuf;

use fairpost_common::atomic_file;
use fairpost_proto::ids::ExchangeId;
use fairpost_witness::epoch::claims::KeptMails;
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use fairpost_witness::signing::persistent_state::PreviousEpochMailState;
use tracing::{info, warn};

use super::claims_file::{self, ClaimsFile};
use super::{Epoch, file_error, remove};
use crate::history_replication::HistoryReplicator;
use crate::host::clock;
use crate::reconfiguration::boundary::Boundary;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::revocations::list_file;
use crate::server::Error;
use crate::signing::store::{Store, previous_epoch};
use crate::store::{
    self, Database, DatabaseKind, Durability, MemoryBudget, WriteOps, Writer, WriterHandle, damage,
};

/// Followed by a member's index in the previous view.
const CLAIMS_PREFIX: &str = "claims-before-";
/// Records that the hand-over was unfinished. The old epoch's own marker no longer tells, since it settles once frozen.
const UNFINISHED_MARKER: &str = "claims-before-unfinished";
const BATCH_BYTES: usize = 1 << 20;

pub(super) fn began_by_claims(signed_config: &ClusterSignedConfig) -> bool {
    signed_config.trust.view().level().get() < 4 && !signed_config.is_after_loss()
}

/// Whether the epoch decides nothing any more, and a quorum had the tokens of its mails, or its owner has given it up.
pub(super) fn is_settled(files: &EpochFilePaths) -> bool {
    files.is_settled() || files.is_retired()
}

/// Whether the owner has retired the previous epoch, or all its mails are past their deadlines.
pub(super) fn is_previous_given_up(epoch: &Epoch, signed_config: &ClusterSignedConfig) -> bool {
    epoch.files.is_before_retired() || signed_config.previous_epoch_last_deadline() < clock::now()
}

/// Version 0.1.0-2 kept no list of inherited revocations: the old members submitted them during the hand-over.
pub(super) fn await_revocations(epoch: &Epoch) -> Result<(), Error> {
    let Some(signed_config) = epoch.files.signed_config(&epoch.trust)?.filter(began_by_claims) else {
        return Ok(());
    };
    let is_unfinished = epoch
        .previous_files
        .as_ref()
        .map_or_else(|| claims_paths(epoch).is_empty(), |previous| !is_settled(previous));
    if is_unfinished
        && !is_previous_given_up(epoch, &signed_config)
        && !epoch.files.is_retired()
        && !list_file::path(&epoch.config.data).exists()
    {
        epoch.files.set_awaits_revocations(true)?;
    }
    Ok(())
}

pub(super) async fn convert(
    epoch: &Epoch,
    history: &HistoryReplicator,
    memory: &MemoryBudget,
) -> Result<(), Error> {
    let (paths, marker) = (claims_paths(epoch), epoch.path(UNFINISHED_MARKER));
    let witness_path = epoch.path(DatabaseKind::Witness.name());
    // A lost witness database must not be created here.
    if paths.is_empty() || !damage::exists(&witness_path)? {
        return Ok(());
    }
    let is_finished = epoch.files.is_before_retired()
        || epoch.previous_files.as_ref().is_none_or(is_settled) && !damage::exists(&marker)?;
    if !is_finished {
        atomic_file::write(&marker, b"").map_err(|error| file_error(&marker, &error))?;
    }
    let witness = Database::open_or_stand_in(&witness_path, Store::COLUMNS, memory, true)?;
    if witness.is_stand_in() {
        return Ok(());
    }
    if !previous_epoch::has_completion(&witness)? {
        let kept_mails = if is_finished { kept_mails(epoch, &paths, history)? } else { None };
        let Some(kept_mails) = kept_mails else { return Ok(()) };
        let (writer, thread) = Writer::start(witness.clone(), DatabaseKind::Witness, |_| ())?;
        let result = store(epoch, &kept_mails, (&witness, &writer), history).await;
        writer.close().await;
        let _ = thread.join();
        let blocked = result?;
        info!(epoch = epoch.view().epoch(), blocked, "converted the previous epoch's claims");
    }
    [marker].iter().chain(&paths).try_for_each(|path| remove(path))
}

fn claims_paths(epoch: &Epoch) -> Vec<PathBuf> {
    let member_count = previous_view(epoch).map_or(0, |view| view.members().len());
    let paths = (0..member_count).map(|member| epoch.path(&format!("{CLAIMS_PREFIX}{member}")));
    paths.filter(|path| path.exists()).collect()
}

fn previous_view(epoch: &Epoch) -> Option<&fairpost_proto::cluster_config::View> {
    epoch.trust.view_of(epoch.view().epoch().checked_sub(1)?)
}

/// `None` unless a quorum's claims are intact.
fn kept_mails(
    epoch: &Epoch,
    paths: &[PathBuf],
    history: &HistoryReplicator,
) -> Result<Option<KeptMails<ClaimsFile>>, Error> {
    let signed_config = epoch.files.signed_config(&epoch.trust)?.filter(began_by_claims);
    let Some((signed_config, previous_view)) = signed_config.zip(previous_view(epoch)) else {
        return Ok(None);
    };
    let open = |path: &PathBuf| {
        ClaimsFile::open(path)
            .inspect_err(|error| warn!(path = %path.display(), %error, "ignoring a member's claims"))
            .ok()
    };
    let boundary = Boundary::find(&signed_config, history.data_directory(), history).time;
    let claims =
        paths.iter().filter_map(open).map(|claims| (claims.records_complete_after, claims)).collect();
    Ok(KeptMails::from_claims(claims, previous_view.quorum().q(), boundary))
}

/// Returns how many mails are blocked.
async fn store(
    epoch: &Epoch,
    kept_mails: &KeptMails<ClaimsFile>,
    (witness, writer): (&Database, &WriterHandle),
    history: &HistoryReplicator,
) -> Result<u64, Error> {
    let number = epoch.view().epoch();
    // A mail without a row relies on the history. The count makes the server notice if that ever shrinks.
    let verdict_count = history.verdicts_before(number);
    history.store().map(|store| store.database().flush_logs()).transpose()?;
    let is_proved = |exchange: &ExchangeId| {
        verdict_count.is_some()
            && history.has_final_record(exchange, number.saturating_sub(1), true).unwrap_or(false)
    };
    let records_complete_after = kept_mails.records_complete_after;
    let blocked_state = PreviousEpochMailState {
        stays_with_earlier_epoch: true,
        ..PreviousEpochMailState::blank(records_complete_after)
    };
    let (mut ops, mut blocked) = (WriteOps::new(), 0);
    for exchange in claims_file::merge(&kept_mails.claims, kept_mails.min_claimants) {
        let exchange = exchange.map_err(|error| store::Error::io(&epoch.config.data, &error))?;
        // A state that the importer has stored meanwhile rests on closings, and may have a quorum certificate.
        if !is_proved(&exchange) && !previous_epoch::has_inherited(witness, &exchange)? {
            previous_epoch::put_inherited(&mut ops, &exchange, &blocked_state);
            blocked += 1;
        }
        if ops.size() >= BATCH_BYTES {
            writer.write(std::mem::take(&mut ops), Durability::Synced).await?;
        }
    }
    previous_epoch::put_completion(&mut ops, (records_complete_after, verdict_count.unwrap_or_default()));
    writer.write(ops, Durability::Synced).await?;
    Ok(blocked)
}
