//! Checks for revoked certificates ([`fairpost_proto::revocation`]).

use fairpost_proto::cert_chain::Chain;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{Nro, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{Digest, Verdict};

use super::MailOutcomeLookup;

/// The first revoked certificate among those that the request for this verdict relies on. An expiry depends only on the
/// clock and is exempt, so that an exchange still ends if a party has lost its key.
///
/// `also` lists certificates that are revoked in addition to those in the ledger.
pub fn revoked<E: MailOutcomeLookup + ?Sized>(
    exchanges: &E,
    also: &[Digest],
    verdict: Verdict,
    nro: &Signed<Nro>,
    evidence: Option<&[u8]>,
) -> Result<Option<Digest>, E::Error> {
    if verdict == Verdict::Expired || (also.is_empty() && !exchanges.has_revocations()) {
        return Ok(None);
    }
    for chain in chains(verdict, nro, evidence) {
        for certificate in chain.certificates() {
            let certificate = Digest::of(certificate);
            if also.contains(&certificate) || exchanges.is_revoked(&certificate)? {
                return Ok(Some(certificate));
            }
        }
    }
    Ok(None)
}

/// The chains of those who have signed a request.
pub(crate) fn chains(verdict: Verdict, nro: &Signed<Nro>, evidence: Option<&[u8]>) -> Vec<Chain> {
    let answers = evidence.and_then(|evidence| signer(verdict, evidence));
    [nro.signer().clone()].into_iter().chain(answers).collect()
}

fn signer(verdict: Verdict, evidence: &[u8]) -> Option<Chain> {
    match verdict {
        Verdict::Released => Signed::<Nrr>::parse(evidence).ok().map(|signed| signed.signer().clone()),
        Verdict::Withdrawn => {
            Signed::<Withdrawal>::parse(evidence).ok().map(|signed| signed.signer().clone())
        }
        Verdict::Refused => Signed::<Refusal>::parse(evidence).ok().map(|signed| signed.signer().clone()),
        Verdict::Expired => None,
    }
}
