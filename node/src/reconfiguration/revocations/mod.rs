//! Keeps certificates revoked from one epoch to the next.
//!
//! # Specification
//!
//! 1. A revocation is **acknowledged** once `q` members have synced it outside their ledgers, and know of no later
//!    epoch (`acknowledge`).
//! 2. A member votes on nothing in a new epoch until it has the lists of `q` old members that know of that epoch. One
//!    of those is honest, and had each acknowledged revocation. The lists of `f + 1` members of its own epoch that have
//!    done so serve as well ([`collector`], `inherit`).
//! 3. A revocation counts if the operators or CAs of either epoch have authorized it, or if `f + 1` members list it. So
//!    it outlives its signers, whose keys revoke nothing after their removal.
//! 4. A member submits and votes for nothing that relies on an inherited revocation
//!    ([`crate::ledger::InheritedRevocations`]).
//!
//! After a disaster recovery there are no old members. The new ones pool what was restored from backups
//! ([`list_file`]), and the signers of every epoch count.
//!
//! # Guarantees
//!
//! No verdict of a later epoch relies on a certificate whose revocation was acknowledged, unless it repeats an earlier
//! quorum certificate (e2e tests in `epochs::revocations`; `inherited_revocations_get_no_vote`; the witness's
//! simulation).

mod acknowledge;
pub mod collector;
mod inherit;
pub mod list_file;
#[cfg(test)]
mod tests;

use fairpost_proto::ids::Timestamp;
use fairpost_witness::epoch::revocations::RevocationDates;

use crate::store::{self, Ledger};
pub(super) use acknowledge::acknowledge;
pub(crate) use inherit::{RevocationImporter, load};

/// The certificates that are revoked in this ledger's epoch, each with the earliest known time. A revocation of this
/// epoch that is synced only outside the ledger has no recorded time, and gets [`Timestamp::EPOCH`].
pub(crate) fn revocation_dates(
    ledger: &Ledger,
    only_inherited: bool,
) -> Result<RevocationDates, store::Error> {
    let mut dates = if only_inherited { RevocationDates::new() } else { ledger.revocation_dates()? };
    for (certificate, inherited) in ledger.tenure().revocations().list().iter() {
        let revoked_at = dates.entry(*certificate).or_insert(inherited.revoked_at);
        *revoked_at = inherited.revoked_at.min(*revoked_at);
    }
    for certificate in
        ledger.tenure().revocations().synced_certificates().into_iter().filter(|_| !only_inherited)
    {
        dates.entry(certificate).or_insert(Timestamp::EPOCH);
    }
    Ok(dates)
}

/// Whether everything that is revoked in one ledger's epoch is revoked in the next one's.
pub(crate) fn are_inherited(previous_ledger: &Ledger, next_ledger: &Ledger) -> Result<bool, store::Error> {
    let next_dates = revocation_dates(next_ledger, false)?;
    Ok(revocation_dates(previous_ledger, false)?
        .keys()
        .all(|certificate| next_dates.contains_key(certificate)))
}
