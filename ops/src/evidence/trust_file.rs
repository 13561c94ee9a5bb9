//! The trust file stored with saved logs, which lets them be verified with any older trust file.

use std::io;
use std::path::Path;

use fairpost_common::atomic_file;
use fairpost_proto::armor;
use fairpost_proto::trust::Trust;

use crate::settings;

pub(crate) const TRUST_FILE: &str = "cluster.trust";

/// Returns the trust file in this directory if it extends `trust`, and otherwise `trust`. Every view is signed by the
/// cluster's key and names its predecessor, so the directory need not be trusted.
pub fn newer_trust(trust: &Trust, directory: &Path) -> Trust {
    settings::read_trust(&directory.join(TRUST_FILE))
        .ok()
        .filter(|stored| stored.continues(trust))
        .unwrap_or_else(|| trust.clone())
}

/// Writes `trust` into this directory, unless the trust file there is at least as new, or of another branch: it
/// may be the last one that verifies the abandoned logs.
pub(crate) fn store_trust(trust: &Trust, directory: &Path) -> io::Result<()> {
    let path = directory.join(TRUST_FILE);
    let must_stay =
        |stored: Trust| stored.view().epoch() >= trust.view().epoch() || stored.conflicts_with(trust);
    if settings::read_trust(&path).is_ok_and(must_stay) {
        return Ok(());
    }
    atomic_file::write(&path, armor::encode(armor::TRUST, &trust.to_bytes()).as_bytes())
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::cluster::{dealt, token_of};
    use fairpost_proto::ids::Digest;

    use super::*;

    #[test]
    fn branches_do_not_replace_each_other() {
        let ((genesis, shares), directory) = (dealt("test", |_| {}), tempfile::tempdir().unwrap());
        let branch = |name: &[u8], epochs: u32| {
            let mut trust = genesis.clone();
            for _ in 0..epochs {
                let view =
                    trust.view().successor(trust.view().constitution().clone(), 1, Digest::of(name)).unwrap();
                trust.extend(view.clone(), token_of(&shares, &view.message())).unwrap();
            }
            trust
        };
        let (abandoned, recovered) = (branch(b"abandoned", 2), branch(b"recovered", 1));
        for trust in [&genesis, &abandoned, &branch(b"recovered", 3)] {
            store_trust(trust, directory.path()).unwrap();
        }
        for (trust, expected) in [(&genesis, &abandoned), (&recovered, &recovered)] {
            assert_eq!(newer_trust(trust, directory.path()).to_bytes(), expected.to_bytes());
        }
    }
}
