//! The revoked certificates, and the revocation of each.

use std::collections::{BTreeMap, HashSet};

use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_witness::epoch::revocations::RevocationsInForce;
use fairpost_witness::ledger::{AppliedEntryRecord, MailOutcomeLookup as _};
use parking_lot::RwLock;

use super::ledger::records::META;
use super::{Database, Error, Ledger, ScanOrder, WriteOps};

/// Key prefix, followed by a certificate's SHA-256, of its revocation.
const REVOCATION_PREFIX: &[u8] = b"revoked ";
/// Key prefix, followed by a certificate's SHA-256, of the time of the entry that revoked it.
const REVOKED_AT_PREFIX: &[u8] = b"revocation time ";

/// The revoked certificates, cached in memory because every command checks them. `None` after a failed reload, so that
/// each check reads the database instead.
pub(super) struct RevokedCertificates(RwLock<Option<HashSet<Digest>>>);

impl RevokedCertificates {
    /// Loads the set. Like `reload` and `add`, also puts the revocations into force for the witness.
    pub(super) fn read(database: &Database, in_force: &RevocationsInForce) -> Result<Self, Error> {
        Ok(Self(RwLock::new(Some(load(database, in_force)?))))
    }

    /// Reloads the set after the ledger's database was replaced, or entries were undone.
    pub(super) fn reload(&self, database: &Database, in_force: &RevocationsInForce) {
        in_force.forget_positions();
        *self.0.write() = load(database, in_force).ok();
    }

    pub(super) fn add(&self, block: &AppliedEntryRecord, in_force: &RevocationsInForce) {
        for (certificate, revocation) in
            block.revocations.iter().filter_map(|bytes| Some((revoked_digest(bytes)?, bytes)))
        {
            in_force.record(certificate, revocation, block.sequence);
            if let Some(revoked) = &mut *self.0.write() {
                revoked.insert(certificate);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.read().as_ref().is_some_and(HashSet::is_empty)
    }

    pub(super) fn with_set<T>(
        &self,
        database: &Database,
        in_force: &RevocationsInForce,
        read: impl FnOnce(&HashSet<Digest>) -> T,
    ) -> Result<T, Error> {
        match &*self.0.read() {
            Some(revoked) => Ok(read(revoked)),
            None => load(database, in_force).map(|revoked| read(&revoked)),
        }
    }
}

impl Ledger {
    /// The certificates that this ledger revokes, and since when; [`Timestamp::EPOCH`] if that is not known.
    pub(crate) fn revocation_dates(&self) -> Result<BTreeMap<Digest, Timestamp>, Error> {
        let generation = self.generation();
        let mut dates: BTreeMap<_, _> =
            self.revoked().with_set(&generation.database, self.tenure().revocations(), |revoked| {
                revoked.iter().map(|digest| (*digest, Timestamp::EPOCH)).collect()
            })?;
        for row in generation.database.prefix(META, REVOKED_AT_PREFIX, ScanOrder::Ascending)? {
            let (key, millis) = row?;
            let certificate = key.get(REVOKED_AT_PREFIX.len()..).and_then(Digest::from_slice);
            if let Some((date, revoked_at)) =
                certificate.and_then(|digest| dates.get_mut(&digest)).zip(parse_time(&millis))
            {
                *date = revoked_at;
            }
        }
        Ok(dates)
    }

    /// This member's revocation of the certificate, in the ledger or outside it. One that covers the key comes first.
    pub(crate) fn widest_revocation(&self, certificate: &Digest) -> Result<Option<Vec<u8>>, Error> {
        let in_force = self.tenure().revocations();
        let revocations = in_force
            .synced_revocation(certificate)
            .map(Vec::from)
            .into_iter()
            .chain(self.revocation(certificate)?);
        Ok(revocations.max_by_key(|revocation| in_force.covers_key(revocation)))
    }

    /// The revocation of this certificate, in its original encoding.
    pub(crate) fn revocation(&self, certificate: &Digest) -> Result<Option<Vec<u8>>, Error> {
        if !self.is_revoked(certificate)? {
            return Ok(None);
        }
        self.generation().database.get(META, [REVOCATION_PREFIX, certificate.as_bytes()].concat())
    }
}

fn parse_time(millis: &[u8]) -> Option<Timestamp> {
    Timestamp::from_millis(u64::from_be_bytes(millis.try_into().ok()?))
}

fn load(database: &Database, in_force: &RevocationsInForce) -> Result<HashSet<Digest>, Error> {
    let mut revoked = HashSet::new();
    for row in database.prefix(META, REVOCATION_PREFIX, ScanOrder::Ascending)? {
        let (key, revocation) = row?;
        if let Some(certificate) = key.get(REVOCATION_PREFIX.len()..).and_then(Digest::from_slice) {
            in_force.record(certificate, &revocation, 0);
            revoked.insert(certificate);
        }
    }
    Ok(revoked)
}

/// When a certificate's revocation was recorded; `None` if a version before 0.2.0 recorded it.
pub(super) fn revoked_at(database: &Database, certificate: &Digest) -> Result<Option<Timestamp>, Error> {
    let millis = database.get(META, [REVOKED_AT_PREFIX, certificate.as_bytes()].concat())?;
    Ok(millis.and_then(|millis| parse_time(&millis)))
}

pub(super) fn put(ops: &mut WriteOps, revocations: &[Vec<u8>], time: Timestamp) {
    for revocation in revocations {
        if let Some(certificate) = revoked_digest(revocation) {
            ops.put(META, [REVOCATION_PREFIX, certificate.as_bytes()].concat(), revocation.clone());
            ops.put(
                META,
                [REVOKED_AT_PREFIX, certificate.as_bytes()].concat(),
                time.millis().to_be_bytes().to_vec(),
            );
        }
    }
}

/// The key under which this revocation is stored.
pub(super) fn key(revocation: &[u8]) -> Option<Vec<u8>> {
    revoked_digest(revocation).map(|certificate| [REVOCATION_PREFIX, certificate.as_bytes()].concat())
}

/// The digest of the certificate that this revokes. The revocation was verified before it was stored.
fn revoked_digest(revocation: &[u8]) -> Option<Digest> {
    Some(ApprovedRevocation::parse(revocation).ok()?.revocation().certificate)
}
