//! The revoked certificates, and the revocation of each.

use std::collections::{BTreeMap, HashSet};

use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::revocation::ApprovedRevocation;
use parking_lot::RwLock;

use super::ledger::records::META;
use super::{Database, Error, Ledger, ScanOrder, WriteOps};
use crate::ledger::MailOutcomeLookup as _;

/// Key prefix, followed by a certificate's SHA-256, of its revocation.
const REVOKED: &[u8] = b"revoked ";
/// Key prefix, followed by a certificate's SHA-256, of the time of the entry that revoked it.
const RECORDED: &[u8] = b"revocation time ";

/// The revoked certificates, cached in memory because every command checks them. `None` after a failed reload, so that
/// each check reads the database instead.
pub(super) struct RevokedCertificates(RwLock<Option<HashSet<Digest>>>);

impl RevokedCertificates {
    pub(super) fn read(database: &Database) -> Result<Self, Error> {
        Ok(Self(RwLock::new(Some(certificates(database)?))))
    }

    /// Reloads the set after the ledger's database was replaced, or entries were undone.
    pub(super) fn replace(&self, database: &Database) {
        *self.0.write() = certificates(database).ok();
    }

    pub(super) fn add(&self, revocations: &[Vec<u8>]) {
        if let Some(all) = &mut *self.0.write() {
            all.extend(revocations.iter().filter_map(|revocation| certificate(revocation)));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.read().as_ref().is_some_and(HashSet::is_empty)
    }

    pub(super) fn with<T>(
        &self,
        database: &Database,
        read: impl FnOnce(&HashSet<Digest>) -> T,
    ) -> Result<T, Error> {
        match &*self.0.read() {
            Some(all) => Ok(read(all)),
            None => certificates(database).map(|all| read(&all)),
        }
    }
}

impl Ledger {
    /// The certificates that this ledger revokes, and since when; [`Timestamp::EPOCH`] if that is not known.
    pub fn revocation_dates(&self) -> Result<BTreeMap<Digest, Timestamp>, Error> {
        let current = self.generation();
        let mut dates: BTreeMap<_, _> = self
            .revoked()
            .with(&current.database, |all| all.iter().map(|it| (*it, Timestamp::EPOCH)).collect())?;
        for stored in current.database.prefix(META, RECORDED, ScanOrder::Ascending)? {
            let (key, millis) = stored?;
            let certificate = key.get(RECORDED.len()..).and_then(Digest::from_slice);
            if let Some((date, recorded)) = certificate.and_then(|it| dates.get_mut(&it)).zip(time(&millis)) {
                *date = recorded;
            }
        }
        Ok(dates)
    }

    /// The revocation of this certificate, in its original encoding.
    pub fn revocation(&self, certificate: &Digest) -> Result<Option<Vec<u8>>, Error> {
        if !self.is_revoked(certificate)? {
            return Ok(None);
        }
        self.generation().database.get(META, [REVOKED, certificate.as_bytes()].concat())
    }
}

fn time(millis: &[u8]) -> Option<Timestamp> {
    Timestamp::from_millis(u64::from_be_bytes(millis.try_into().ok()?))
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
    Ok(millis.and_then(|millis| time(&millis)))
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
