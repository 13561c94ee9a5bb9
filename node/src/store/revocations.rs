//! The revoked certificates, and the revocation of each.

use std::collections::HashSet;

use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::revocation::ApprovedRevocation;
use parking_lot::RwLock;

use super::ledger::records::META;
use super::{Database, Error, ScanOrder, WriteOps};

/// Key prefix, followed by a certificate's SHA-256, of its revocation.
const REVOKED: &[u8] = b"revoked ";
/// Key prefix, followed by a certificate's SHA-256, of the time of the entry that revoked it.
const RECORDED: &[u8] = b"revocation time ";

/// The revoked certificates, cached in memory because every command checks them.
pub(super) struct RevokedCertificates(RwLock<HashSet<Digest>>);

impl RevokedCertificates {
    pub(super) fn read(database: &Database) -> Result<Self, Error> {
        Ok(Self(RwLock::new(certificates(database)?)))
    }

    /// Reloads the set after the ledger's database was replaced.
    pub(super) fn replace(&self, database: &Database) {
        // What can't be read now could not be read later either: then the node stops by that.
        *self.0.write() = certificates(database).unwrap_or_default();
    }

    /// Reloads the set after entries were undone.
    pub(super) fn undo(&self, database: &Database) {
        if let Ok(left) = certificates(database) {
            *self.0.write() = left;
        }
    }

    pub(super) fn add(&self, revocations: &[Vec<u8>]) {
        self.0.write().extend(revocations.iter().filter_map(|revocation| certificate(revocation)));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.read().is_empty()
    }

    pub(super) fn contains(&self, certificate: &Digest) -> bool {
        self.0.read().contains(certificate)
    }
}

fn certificates(database: &Database) -> Result<HashSet<Digest>, Error> {
    let all = database.prefix(META, REVOKED, ScanOrder::Ascending)?;
    let of = |key: &[u8]| Digest::from_slice(key.get(REVOKED.len()..)?);
    all.filter_map(|revocation| revocation.map(|(key, _)| of(&key)).transpose()).collect()
}

/// All revocations, in their original encoding.
pub(super) fn all(database: &Database) -> Result<Vec<Vec<u8>>, Error> {
    let all = database.prefix(META, REVOKED, ScanOrder::Ascending)?;
    all.map(|revocation| Ok(revocation?.1.into_vec())).collect()
}

/// When a certificate's revocation was recorded; `None` if a version before 0.2.0 recorded it.
pub(super) fn recorded(database: &Database, certificate: &Digest) -> Result<Option<Timestamp>, Error> {
    let millis = database.get(META, [RECORDED, certificate.as_bytes()].concat())?;
    Ok(millis.and_then(|millis| Timestamp::from_millis(u64::from_be_bytes(millis.try_into().ok()?))))
}

pub(super) fn put(ops: &mut WriteOps, revocations: &[Vec<u8>], time: Timestamp) {
    for revocation in revocations {
        if let Some(certificate) = certificate(revocation) {
            ops.put(META, [REVOKED, certificate.as_bytes()].concat(), revocation.clone());
            ops.put(META, [RECORDED, certificate.as_bytes()].concat(), time.millis().to_be_bytes().to_vec());
        }
    }
}

/// The key under which this revocation is stored.
pub(super) fn key(revocation: &[u8]) -> Option<Vec<u8>> {
    certificate(revocation).map(|certificate| [REVOKED, certificate.as_bytes()].concat())
}

/// The digest of the certificate that this revokes. The revocation was verified before it was stored.
fn certificate(revocation: &[u8]) -> Option<Digest> {
    Some(ApprovedRevocation::parse(revocation).ok()?.revocation().certificate)
}
