//! Looks after the copies of key shares that no engine owns: it erases the share that this server brought to a
//! recovery, and renews the owner's escrow file. A failure is retried, and reported as a condition meanwhile.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use fairpost_common::atomic_file;
use fairpost_proto::armor;
use fairpost_proto::cert_chain::key_id;
use tokio::task::spawn_blocking;
use tracing::info;

use crate::host::conditions::ConditionKind;
use crate::keys::key_share_backup::{LABEL, RESTORED_SHARE};
use crate::keys::{
    self, EncryptedKeyShareBackup, KeyShareFile, KeyShareProvider as _, backup_record, write_private,
};
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::telemetry::LocalStatus;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);

type UpkeepJob = fn(&LocalStatus) -> Result<(), String>;

/// Erases the old key share and renews the escrow file, retrying until both succeed or a later epoch has begun.
pub(super) async fn run(local_status: LocalStatus) {
    tokio::join!(
        retry_until_done(&local_status, ConditionKind::OldShare, erase_old_share),
        retry_until_done(&local_status, ConditionKind::Escrow, renew_escrow),
    );
}

async fn retry_until_done(local_status: &LocalStatus, kind: ConditionKind, job: UpkeepJob) {
    while local_status.history.trust().view().epoch() <= local_status.contact.view.epoch() {
        let local_status_clone = local_status.clone();
        match spawn_blocking(move || job(&local_status_clone))
            .await
            .unwrap_or_else(|error| Err(error.to_string()))
        {
            Ok(()) => return local_status.conditions.clear(kind, ""),
            Err(problem) => local_status.conditions.set(kind, "", problem),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Erases the old key share with which this server joined (`joins.share`), if the file is a copy or its old server is
/// lost. Otherwise that server still runs, and erases the share itself.
fn erase_old_share(local_status: &LocalStatus) -> Result<(), String> {
    let (config, trust) = (&local_status.succession.config, local_status.history.trust());
    let Some((join_files, path)) =
        config.joins.as_ref().and_then(|join_files| Some((join_files, join_files.share.as_ref()?)))
    else {
        return Ok(());
    };
    let failure_message = |problem: String| {
        format!(
            "an old key share is left, because the server can't erase it ({problem}): destroy it with `shred -u`"
        )
    };
    let first_epoch =
        EpochFilePaths::new(&config.data).signed_config(&trust).map_err(|error| error.to_string())?;
    let Some(first_epoch) = first_epoch else { return Ok(()) };
    let is_copy = path.ends_with(RESTORED_SHARE) || path.parent() == join_files.trust.parent();
    let previous_view =
        first_epoch.trust.view().epoch().checked_sub(1).and_then(|epoch| trust.view_of(epoch));
    let Some(previous_view) = previous_view.filter(|_| is_copy || first_epoch.is_after_loss()) else {
        return Ok(());
    };
    let member = previous_view.member_by_key(key_id(&local_status.succession.identity.verifying_key()));
    match KeyShareFile::open(path, previous_view, member.map_or(&config.name, |(_, member)| &member.name)) {
        Ok(share) if share.is_erased() => Ok(()),
        Err(keys::Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(()),
        // The path has been reused for a share that may be needed.
        Err(keys::Error::Cluster { .. } | keys::Error::Member { .. }) => Ok(()),
        // An unreadable file that is not a copy may hold another share, so it is not destroyed.
        Err(error) if !is_copy => Err(failure_message(error.to_string())),
        _ => KeyShareFile::destroy(path).map_err(|error| failure_message(error.to_string())),
    }
}

fn renew_escrow(local_status: &LocalStatus) -> Result<(), String> {
    let Some(path) = &local_status.succession.config.share_escrow else { return Ok(()) };
    replace_escrow(local_status, path)
        .map_err(|problem| format!("the escrow file {} is not renewed: {problem}", path.display()))
}

/// Replaces the escrow file with one for this epoch's key share. The existing file shows to which operators the owner
/// has entrusted the share, so they must be unchanged.
fn replace_escrow(local_status: &LocalStatus, path: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let (view, identity) = (&local_status.contact.view, &local_status.succession.identity);
    let old_escrow =
        EncryptedKeyShareBackup::parse(&armor::decode(LABEL, &armor::text(&std::fs::read(path)?))?)?;
    let trust = local_status.history.trust();
    let escrow_view = trust.view_of(old_escrow.epoch()).ok_or("it is from an unknown epoch")?;
    let member = old_escrow.escrowed_member(escrow_view)?.ok_or("it was not made with --for-operators")?;
    if member.identity != identity.verifying_key() {
        return Err(format!("it belongs to {}", member.name).into());
    }
    if old_escrow.epoch() < view.epoch() {
        let (old_constitution, new_constitution) = (escrow_view.constitution(), view.constitution());
        let has_same_operators = old_constitution.agreeing == new_constitution.agreeing
            && old_constitution.operators.len() == new_constitution.operators.len()
            && new_constitution
                .operators
                .iter()
                .all(|operator| old_constitution.operators.contains(operator));
        if !has_same_operators {
            return Err("the operators or their threshold have changed, so the owner must replace it".into());
        }
        let new_escrow = local_status
            .contact
            .witness
            .escrow_share(identity)
            .ok_or("the key share is locked or missing")??;
        let text = armor::encode(LABEL, &new_escrow.to_bytes());
        // A file that root has made can be replaced, but not overwritten.
        write_private(path, &text).or_else(|_| atomic_file::write(path, text.as_bytes()))?;
        info!(path = %path.display(), epoch = view.epoch(), "renewed the escrow file of the key share");
    }
    Ok(backup_record::add(&local_status.succession.config.data, view.epoch())?)
}
