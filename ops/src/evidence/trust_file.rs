//! The trust file stored with saved logs, which lets them be verified with any older trust file.

use std::io;
use std::path::Path;

use fairpost_node::keys::atomic_file;
use fairpost_proto::armor;
use fairpost_proto::trust::Trust;

use crate::settings;

/// The file's name.
pub(crate) const TRUST: &str = "cluster.trust";

/// Returns the trust file in this directory if it extends `trust`, and otherwise `trust`. Every view is signed by the
/// cluster's key and names its predecessor, so the directory need not be trusted.
pub fn newer_trust(trust: &Trust, directory: &Path) -> Trust {
    let known = trust.view();
    let extends =
        |found: &Trust| found.view_of(known.epoch()).is_some_and(|view| view.digest() == known.digest());
    settings::read_trust(&directory.join(TRUST)).ok().filter(extends).unwrap_or_else(|| trust.clone())
}

/// Writes `trust` into this directory, unless the trust file there is at least as new.
pub(crate) fn keep(trust: &Trust, directory: &Path) -> io::Result<()> {
    let path = directory.join(TRUST);
    if settings::read_trust(&path).is_ok_and(|found| found.view().epoch() >= trust.view().epoch()) {
        return Ok(());
    }
    atomic_file::write(&path, armor::encode(armor::TRUST, &trust.to_bytes()).as_bytes())
}
