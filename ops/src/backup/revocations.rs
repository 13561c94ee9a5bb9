//! The certificate revocations in a backup. Saving and restoring only ever add to them.

use std::io::{self, ErrorKind};
use std::path::Path;

use fairpost_node::reconfiguration::revocations::list_file;
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::revocations::{RevocationList, authorized_in};
use serde::Serialize;

use super::Error;
use super::contents::Contents;
use super::repair::move_to_damaged;
use crate::cluster::Cluster;
use crate::{evidence, revocation};

pub(super) const REVOCATIONS_FILE: &str = "revocations";

/// The result of verifying a backup's revocations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct VerifiedRevocations {
    pub count: usize,
    /// The first problem found; null if there is none.
    pub problem: Option<String>,
}

fn io_error(directory: &Path) -> impl Fn(io::Error) -> Error {
    move |source| Error::Io { path: list_file::path(directory), source }
}

/// Reads the list. A damaged one counts as missing, so that the caller replaces it.
fn read_if_intact(directory: &Path) -> Result<Option<RevocationList>, Error> {
    match list_file::read(directory) {
        Err(error) if error.kind() == ErrorKind::InvalidData => Ok(None),
        read => read.map_err(io_error(directory)),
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

/// Adds the cluster's revocations, and updates `expected_count` for the manifest. Returns lines for the operator, and
/// whether no revocation has been lost.
pub(super) async fn save(
    cluster: &Cluster,
    folder: &Path,
    expected_count: &mut Option<usize>,
) -> Result<(String, bool), Error> {
    let saved_list = read_if_intact(folder)?;
    let fetched = revocation::fetch(cluster, saved_list.clone().unwrap_or_default()).await;
    let fetched = fetched.map_err(|error| evidence::Error::Unreached {
        node: "every node".into(),
        reason: error.to_string(),
    })?;
    let path = list_file::path(folder);
    let count = fetched.list.len();
    let mut lines = String::new();
    if saved_list.is_none() && path.exists() {
        lines = move_to_damaged(folder, REVOCATIONS_FILE)? + "\n";
    }
    if saved_list.as_ref() != Some(&fetched.list) {
        list_file::write(folder, &fetched.list).map_err(io_error(folder))?;
    }
    if count > 0 || !fetched.is_complete {
        let caveat =
            if fetched.is_complete { "" } else { "; too few members have answered to rule out more" };
        lines += &format!("{}: {count} certificate revocations{caveat}\n", path.display());
    }
    let lost = expected_count.unwrap_or_default().saturating_sub(count);
    if lost > 0 {
        lines += &format!(
            "{lost} revocations that the backup once had are LOST: revoke those certificates again\n"
        );
    }
    // Lower the count only once the members' list is complete: until then, a later save may find the lost ones.
    if lost == 0 || fetched.is_complete {
        *expected_count = Some(count);
    }
    Ok((lines, lost == 0))
}

/// `None` for a backup from before version 0.3.0.
pub(super) fn verify(backup: &Contents<'_>) -> Result<Option<VerifiedRevocations>, Error> {
    let expected_count = backup.manifest.revocations.unwrap_or_default();
    Ok(verify_file(&backup.folder, backup.trust)?.map(|VerifiedRevocations { count, problem }| {
        let shortfall = (count < expected_count)
            .then(|| format!("the file has only {count} of the {expected_count} that were saved"));
        VerifiedRevocations { count, problem: problem.or(shortfall) }
    }))
}

/// Whether the backup should have a file of revocations.
pub(super) const fn are_expected(backup: &Contents<'_>) -> bool {
    backup.manifest.revocations.is_some() || backup.manifest_damage.is_some()
}

/// Whether the file of revocations is damaged, or missing although it is expected.
pub(super) fn are_lost(backup: &Contents<'_>) -> bool {
    list_file::read(&backup.folder).map_or(true, |list| list.is_none() && are_expected(backup))
}

fn verify_file(folder: &Path, trust: &Trust) -> Result<Option<VerifiedRevocations>, Error> {
    let list = match list_file::read(folder) {
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            return Ok(Some(VerifiedRevocations { count: 0, problem: Some(error.to_string()) }));
        }
        read => read.map_err(io_error(folder))?,
    };
    Ok(list.map(|list| {
        let forged = list.iter().find(|(certificate, revocation)| {
            authorized_in(trust, certificate, &revocation.approved).is_none()
        });
        let problem =
            forged.map(|(certificate, _)| format!("the revocation of certificate {certificate} is invalid"));
        VerifiedRevocations { count: list.len(), problem }
    }))
}

/// Adds the backup's revocations to those that the epoch with the directory `data` inherits, and returns how many. They
/// must be valid by the server's `trust`, or other members would reject its whole list.
pub(super) fn restore(backup: &Contents<'_>, trust: &Trust, data: &Path) -> Result<Option<usize>, Error> {
    let Some(mut list) = read_if_intact(&backup.folder)? else { return Ok(None) };
    list.retain(|certificate, revocation| authorized_in(trust, certificate, &revocation.approved).is_some());
    let count = list.len();
    list.extend(read_if_intact(data)?.unwrap_or_default());
    list_file::write(data, &list).map_err(io_error(data))?;
    Ok(Some(count))
}

/// Whether `folder` revokes a certificate that `other` does not.
pub(super) fn has_entries_missing_from(folder: &Path, other: &Path) -> Result<bool, Error> {
    let mut list = read_if_intact(other)?.unwrap_or_default();
    let before = list.len();
    list.extend(list_file::read(folder).map_err(io_error(folder))?.unwrap_or_default());
    Ok(list.len() > before)
}
