//! The revoked certificates, and the revocation of each.

use std::collections::{BTreeMap, HashSet};

use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_witness::epoch::revocations::RevocationsInForce;
use parking_lot::RwLock;

use super::ledger::records::META;
use super::{Database, Error, Ledger, ScanOrder, WriteOps};
use crate::ledger::{AppliedEntryRecord, MailOutcomeLookup as _};

/// Key prefix, followed by a certificate's SHA-256, of its revocation.
const REVOKED: &[u8] = b"revoked ";
/// Key prefix, followed by a certificate's SHA-256, of the time of the entry that revoked it.
const RECORDED: &[u8] = b"revocation time ";

/// The revoked certificates, cached in memory because every command checks them. `None` after a failed reload, so that
/// each check reads the database instead.
pub(super) struct RevokedCertificates(RwLock<Option<HashSet<Digest>>>);

impl RevokedCertificates {
    /// Like the next two functions, also puts the revocations into force for the witness.
    pub(super) fn read(database: &Database, in_force: &RevocationsInForce) -> Result<Self, Error> {
        Ok(Self(RwLock::new(Some(load(database, in_force)?))))
    }

    /// Reloads the set after the ledger's database was replaced, or entries were undone.
    pub(super) fn replace(&self, database: &Database, in_force: &RevocationsInForce) {
        in_force.forget_positions();
        *self.0.write() = load(database, in_force).ok();
    }

    pub(super) fn add(&self, block: &AppliedEntryRecord, in_force: &RevocationsInForce) {
        for (certificate, approved) in block.revocations.iter().filter_map(|it| Some((certificate(it)?, it)))
        {
            in_force.record(certificate, approved, block.sequence);
            if let Some(all) = &mut *self.0.write() {
                all.insert(certificate);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.read().as_ref().is_some_and(HashSet::is_empty)
    }

    pub(super) fn with<T>(
        &self,
        database: &Database,
        in_force: &RevocationsInForce,
        read: impl FnOnce(&HashSet<Digest>) -> T,
    ) -> Result<T, Error> {
        match &*self.0.read() {
            Some(all) => Ok(read(all)),
            None => load(database, in_force).map(|all| read(&all)),
        }
    }
}

impl Ledger {
    /// The certificates that this ledger revokes, and since when; [`Timestamp::EPOCH`] if that is not known.
    pub fn revocation_dates(&self) -> Result<BTreeMap<Digest, Timestamp>, Error> {
        let current = self.generation();
        let mut dates: BTreeMap<_, _> =
            self.revoked().with(&current.database, self.tenure().revocations(), |all| {
                all.iter().map(|it| (*it, Timestamp::EPOCH)).collect()
            })?;
        for stored in current.database.prefix(META, RECORDED, ScanOrder::Ascending)? {
            let (key, millis) = stored?;
            let certificate = key.get(RECORDED.len()..).and_then(Digest::from_slice);
            if let Some((date, recorded)) = certificate.and_then(|it| dates.get_mut(&it)).zip(time(&millis)) {
                *date = recorded;
            }
        }
        Ok(dates)
    }

    /// This member's revocation of the certificate, in the ledger or outside it. One that covers the key comes first.
    pub(crate) fn widest_revocation(&self, certificate: &Digest) -> Result<Option<Vec<u8>>, Error> {
        let in_force = self.tenure().revocations();
        let all =
            in_force.durable(certificate).map(Vec::from).into_iter().chain(self.revocation(certificate)?);
        Ok(all.max_by_key(|approved| in_force.covers_key(approved)))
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

fn load(database: &Database, in_force: &RevocationsInForce) -> Result<HashSet<Digest>, Error> {
    let mut all = HashSet::new();
    for stored in database.prefix(META, REVOKED, ScanOrder::Ascending)? {
        let (key, approved) = stored?;
        if let Some(certificate) = key.get(REVOKED.len()..).and_then(Digest::from_slice) {
            in_force.record(certificate, &approved, 0);
            all.insert(certificate);
        }
    }
    Ok(all)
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
