//! The certificate revocations in a backup. Saving and restoring only ever add to them.

use std::io::{self, ErrorKind};
use std::path::Path;

use fairpost_node::ledger::RevocationList;
use fairpost_node::reconfiguration::revocations::collector::authorized_in;
use fairpost_node::reconfiguration::revocations::list_file;
use fairpost_proto::trust::Trust;
use serde::Serialize;

use super::Error;
use super::contents::Contents;
use super::repair::move_aside;
use crate::cluster::Cluster;
use crate::{evidence, revocation};

pub(super) const REVOCATIONS: &str = "revocations";

/// The result of verifying a backup's revocations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct VerifiedRevocations {
    pub count: usize,
    /// The first problem found; null if there is none.
    pub problem: Option<String>,
}

fn failed(directory: &Path) -> impl Fn(io::Error) -> Error {
    move |source| Error::Io { path: list_file::path(directory), source }
}

/// The list to which more is added. A damaged one is replaced.
fn read_to_extend(directory: &Path) -> Result<Option<RevocationList>, Error> {
    match list_file::read(directory) {
        Err(error) if error.kind() == ErrorKind::InvalidData => Ok(None),
        read => read.map_err(failed(directory)),
    }
}

/// Adds the cluster's revocations to the backup. Returns a line for the operator, unless there is nothing to say.
///
/// # Errors
///
/// If no member answers, or the file cannot be written.
pub async fn save_revocations(cluster: &Cluster, folder: &Path) -> Result<String, Error> {
    Ok(save(cluster, folder, &mut None).await?.0)
}

/// Updates `listed`, the number that the backup should have. Also returns whether none has been lost.
pub(super) async fn save(
    cluster: &Cluster,
    folder: &Path,
    listed: &mut Option<usize>,
) -> Result<(String, bool), Error> {
    let saved = read_to_extend(folder)?;
    let found = revocation::fetch(cluster, saved.clone().unwrap_or_default()).await;
    let found = found.map_err(|error| evidence::Error::Unreached {
        node: "every node".into(),
        reason: error.to_string(),
    })?;
    let (path, count) = (list_file::path(folder), found.list.len());
    let mut lines = String::new();
    if saved.is_none() && path.exists() {
        lines = move_aside(folder, REVOCATIONS)? + "\n";
    }
    if saved.as_ref() != Some(&found.list) {
        list_file::write(folder, &found.list).map_err(failed(folder))?;
    }
    if count > 0 || !found.is_complete {
        let doubt = if found.is_complete { "" } else { "; too few members have answered to rule out more" };
        lines += &format!("{}: {count} certificate revocations{doubt}\n", path.display());
    }
    let lost = listed.unwrap_or_default().saturating_sub(count);
    if lost > 0 {
        lines += &format!(
            "{lost} revocations that the backup once had are LOST: revoke those certificates again\n"
        );
    }
    // Once the members have ruled out more, no later save could find them.
    if lost == 0 || found.is_complete {
        *listed = Some(count);
    }
    Ok((lines, lost == 0))
}

/// `None` for a backup from before version 0.3.0.
pub(super) fn verify(backup: &Contents<'_>) -> Result<Option<VerifiedRevocations>, Error> {
    let listed = backup.manifest.revocations.unwrap_or_default();
    Ok(verify_file(&backup.folder, backup.trust)?.map(|VerifiedRevocations { count, problem }| {
        let fewer =
            (count < listed).then(|| format!("the file has only {count} of the {listed} that were saved"));
        VerifiedRevocations { count, problem: problem.or(fewer) }
    }))
}

/// Whether the backup should have the file.
pub(super) const fn are_expected(backup: &Contents<'_>) -> bool {
    backup.manifest.revocations.is_some() || backup.manifest_damage.is_some()
}

/// Whether the file is damaged, or missing although it is expected.
pub(super) fn are_lost(backup: &Contents<'_>) -> bool {
    list_file::read(&backup.folder).map_or(true, |list| list.is_none() && are_expected(backup))
}

fn verify_file(folder: &Path, trust: &Trust) -> Result<Option<VerifiedRevocations>, Error> {
    let list = match list_file::read(folder) {
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            return Ok(Some(VerifiedRevocations { count: 0, problem: Some(error.to_string()) }));
        }
        read => read.map_err(failed(folder))?,
    };
    Ok(list.map(|list| {
        let forged =
            list.iter().find(|(certificate, it)| authorized_in(trust, certificate, &it.approved).is_none());
        let problem =
            forged.map(|(certificate, _)| format!("the revocation of certificate {certificate} is invalid"));
        VerifiedRevocations { count: list.len(), problem }
    }))
}

/// How many of the backup's valid revocations no view in `trust` authorizes.
pub(super) fn count_unknown_to(backup: &Contents<'_>, trust: &Trust) -> Result<usize, Error> {
    let mut list = read_to_extend(&backup.folder)?.unwrap_or_default();
    list.retain(|certificate, it| {
        let is_valid = |trust| authorized_in(trust, certificate, &it.approved).is_some();
        !is_valid(trust) && is_valid(backup.trust)
    });
    Ok(list.len())
}

/// Adds the backup's revocations to those that the epoch with the directory `data` inherits, and returns how many. They
/// must be valid by the server's `trust`, or other members would reject its whole list.
pub(super) fn restore(backup: &Contents<'_>, trust: &Trust, data: &Path) -> Result<Option<usize>, Error> {
    let Some(mut list) = read_to_extend(&backup.folder)? else { return Ok(None) };
    list.retain(|certificate, it| authorized_in(trust, certificate, &it.approved).is_some());
    let count = list.len();
    list.extend(read_to_extend(data)?.unwrap_or_default());
    list_file::write(data, &list).map_err(failed(data))?;
    Ok(Some(count))
}

/// Whether `folder` revokes a certificate that `other` does not.
pub(super) fn has_more(folder: &Path, other: &Path) -> Result<bool, Error> {
    let mut list = read_to_extend(other)?.unwrap_or_default();
    let before = list.len();
    list.extend(list_file::read(folder).map_err(failed(folder))?.unwrap_or_default());
    Ok(list.len() > before)
}
