//! Looks after the copies of key shares that no engine owns: it erases the share that this server brought to a
//! recovery, and renews the owner's escrow file. A failure is retried, and reported as a condition meanwhile.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use fairpost_proto::armor;
use fairpost_proto::cert_chain::key_id;
use tokio::task::spawn_blocking;
use tracing::info;

use crate::host::conditions::ConditionKind;
use crate::keys::key_share_backup::{LABEL, RESTORED_SHARE};
use crate::keys::{
    self, EncryptedKeyShareBackup, KeyShareFile, KeyShareProvider as _, atomic_file, backup_record,
    write_private,
};
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::telemetry::LocalStatus;

const RETRY: Duration = Duration::from_secs(2);

type Chore = fn(&LocalStatus) -> Result<(), String>;

/// Runs when an epoch has begun on this server, until all is done or a later epoch has begun.
pub(super) async fn run(own: LocalStatus) {
    tokio::join!(
        until_done(&own, ConditionKind::OldShare, erase_brought_share),
        until_done(&own, ConditionKind::Escrow, renew_escrow),
    );
}

async fn until_done(own: &LocalStatus, kind: ConditionKind, chore: Chore) {
    while own.history.trust().view().epoch() <= own.contact.view.epoch() {
        let moved = own.clone();
        match spawn_blocking(move || chore(&moved)).await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(()) => return own.conditions.clear(kind, ""),
            Err(problem) => own.conditions.set(kind, "", problem),
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Erases `joins.share` if it is a copy, or if its server is lost. Otherwise that server runs, and erases it itself.
fn erase_brought_share(own: &LocalStatus) -> Result<(), String> {
    let (config, trust) = (&own.succession.config, own.history.trust());
    let Some((joins, path)) = config.joins.as_ref().and_then(|joins| Some((joins, joins.share.as_ref()?)))
    else {
        return Ok(());
    };
    let failed = |problem: String| {
        format!(
            "an old key share is left, because the server can't erase it ({problem}): destroy it with `shred -u`"
        )
    };
    let first = EpochFilePaths::new(&config.data).own(&trust).map_err(|error| error.to_string())?;
    let Some(first) = first else { return Ok(()) };
    let is_copy = path.ends_with(RESTORED_SHARE) || path.parent() == joins.trust.parent();
    let before = first.trust.view().epoch().checked_sub(1).and_then(|epoch| trust.view_of(epoch));
    let Some(before) = before.filter(|_| is_copy || first.is_after_loss()) else { return Ok(()) };
    let member = before.member_by_key(key_id(&own.succession.identity.verifying_key()));
    match KeyShareFile::open(path, before, member.map_or(&config.name, |(_, member)| &member.name)) {
        Ok(share) if share.is_erased() => Ok(()),
        Err(keys::Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(()),
        // The path has been reused for a share that may be needed.
        Err(keys::Error::Cluster { .. } | keys::Error::Member { .. }) => Ok(()),
        // Whose share it is can't be told.
        Err(error) if !is_copy => Err(failed(error.to_string())),
        _ => KeyShareFile::destroy(path).map_err(|error| failed(error.to_string())),
    }
}

fn renew_escrow(own: &LocalStatus) -> Result<(), String> {
    let Some(path) = &own.succession.config.share_escrow else { return Ok(()) };
    replace_escrow(own, path)
        .map_err(|problem| format!("the escrow file {} is not renewed: {problem}", path.display()))
}

/// The existing file is the owner's consent: it shows to which operators he has entrusted the share.
fn replace_escrow(own: &LocalStatus, path: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let (view, identity) = (&own.contact.view, &own.succession.identity);
    let found = EncryptedKeyShareBackup::parse(&armor::decode(LABEL, &armor::text(&std::fs::read(path)?))?)?;
    let trust = own.history.trust();
    let made_in = trust.view_of(found.epoch()).ok_or("it is from an unknown epoch")?;
    let member = found.escrowed_member(made_in)?.ok_or("it was not made with --for-operators")?;
    if member.identity != identity.verifying_key() {
        return Err(format!("it belongs to {}", member.name).into());
    }
    if found.epoch() < view.epoch() {
        let (then, now) = (made_in.constitution(), view.constitution());
        let are_same = then.agreeing == now.agreeing
            && then.operators.len() == now.operators.len()
            && now.operators.iter().all(|operator| then.operators.contains(operator));
        if !are_same {
            return Err("the operators or their threshold have changed, so the owner must replace it".into());
        }
        let renewed =
            own.contact.witness.escrow_share(identity).ok_or("the key share is locked or missing")??;
        let text = armor::encode(LABEL, &renewed.to_bytes());
        // A file that root has made can be replaced, but not overwritten.
        write_private(path, &text).or_else(|_| atomic_file::write(path, text.as_bytes()))?;
        info!(path = %path.display(), epoch = view.epoch(), "renewed the escrow file of the key share");
    }
    Ok(backup_record::add(&own.succession.config.data, view.epoch())?)
}
