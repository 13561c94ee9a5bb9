//! The certificate revocations in a backup. Saving and restoring only ever add to them.

use std::io::{self, ErrorKind};
use std::path::Path;

use fairpost_node::ledger::RevocationList;
use fairpost_node::reconfiguration::revocations::collector::authorized_in;
use fairpost_node::reconfiguration::revocations::list_file;
use fairpost_proto::trust::Trust;
use serde::Serialize;

use super::Error;
use crate::cluster::Cluster;
use crate::{evidence, revocation};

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
    let saved = read_to_extend(folder)?;
    let found = revocation::fetch(cluster, saved.clone().unwrap_or_default()).await;
    let found = found.map_err(|error| evidence::Error::Unreached {
        node: "every node".into(),
        reason: error.to_string(),
    })?;
    if saved.as_ref() != Some(&found.list) {
        list_file::write(folder, &found.list).map_err(failed(folder))?;
    }
    if found.list.is_empty() && found.is_complete {
        return Ok(String::new());
    }
    let doubt = if found.is_complete { "" } else { "; too few members have answered to rule out more" };
    Ok(format!(
        "{}: {} certificate revocations{doubt}\n",
        list_file::path(folder).display(),
        found.list.len()
    ))
}

/// `None` for a backup from before version 0.3.0.
pub(super) fn verify(folder: &Path, trust: &Trust) -> Result<Option<VerifiedRevocations>, Error> {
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

/// Adds the verified backup's revocations to those that the epoch with the directory `data` inherits. Returns how many
/// the backup has.
pub(super) fn restore(folder: &Path, data: &Path) -> Result<Option<usize>, Error> {
    let Some(mut list) = list_file::read(folder).map_err(failed(folder))? else { return Ok(None) };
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
