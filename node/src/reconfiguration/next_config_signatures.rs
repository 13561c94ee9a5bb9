//! The old members' signatures on the next view, and their combination into the signed view and its start time.

use std::collections::BTreeMap;

use fairpost_api::v1::EndEpochResponse;
use fairpost_proto::cluster_config::{self, View};
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::epoch::{self, EpochStart, write_starts};
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::threshold_signing::{self, SignatureShare, combine};
use fairpost_proto::trust::{self, Trust};
use fairpost_witness::epoch::next_view::ClusterSignedConfig;

/// Why a member's signature is invalid, or the signatures cannot be combined.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    View(#[from] cluster_config::Error),
    #[error(transparent)]
    Share(#[from] threshold_signing::Error),
    #[error(transparent)]
    Signature(#[from] cose::Error),
    #[error(transparent)]
    Trust(#[from] trust::Error),
    #[error(transparent)]
    Start(#[from] epoch::Error),
}

/// One old member's signatures on the next view and its start time.
pub struct ConfigSignature {
    pub member: u16,
    view: View,
    share: SignatureShare,
    start: Signed<EpochStart>,
}

impl ConfigSignature {
    /// Parses the response of a member of `previous_view`, and verifies both of its signatures.
    ///
    /// # Errors
    ///
    /// If the response is malformed, or a signature does not verify.
    pub fn read(previous_view: &View, member: u16, response: &EndEpochResponse) -> Result<Self, Error> {
        let view = View::parse_view(&response.view, previous_view.cluster())?;
        let share = SignatureShare::parse(&response.share)?;
        let start = Signed::<EpochStart>::parse(&response.start)?;
        // Verify each member's signed start time here: a single invalid one would invalidate the quorum's proof.
        let (signer, found) = (*start.signer(), *start.payload());
        let signing_member = previous_view.member_by_key(signer).filter(|(index, _)| *index == member);
        start.verify(&signing_member.ok_or(epoch::Error::NoMember { found: signer })?.1.identity)?;
        let expected = EpochStart::new(&view, found.from);
        if found != expected {
            return Err(epoch::Error::Other { expected, found }.into());
        }
        previous_view.constitution().commitment.share_key(member).verify(&view.message(), &share)?;
        Ok(Self { member, view, share, start })
    }

    /// The digest of the signed view.
    pub fn view(&self) -> Digest {
        self.view.digest()
    }
}

/// Combines the signatures of a quorum that agrees on the view and its start time. Returns `None` while too few agree.
///
/// # Errors
///
/// If the result is not a valid successor of the newest view in `trust`.
pub fn agreed(trust: &Trust, signatures: &[ConfigSignature]) -> Result<Option<ClusterSignedConfig>, Error> {
    let quorum = trust.view().quorum().q();
    let mut by_view_and_start: BTreeMap<(Digest, Timestamp), Vec<&ConfigSignature>> = BTreeMap::new();
    for signature in signatures {
        by_view_and_start
            .entry((signature.view.digest(), signature.start.payload().from))
            .or_default()
            .push(signature);
    }
    let Some(agreeing_signatures) =
        by_view_and_start.into_values().find(|signatures| signatures.len() >= quorum)
    else {
        return Ok(None);
    };
    let Some(first) = agreeing_signatures.first() else { return Ok(None) };
    let shares: Vec<(u16, SignatureShare)> =
        agreeing_signatures.iter().map(|signature| (signature.member, signature.share)).collect();
    let mut trust = trust.clone();
    trust.extend(first.view.clone(), combine(quorum, &shares)?)?;
    let signed_starts: Vec<_> = agreeing_signatures.iter().map(|signature| signature.start.clone()).collect();
    Ok(Some(ClusterSignedConfig::new(trust, write_starts(&signed_starts))?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestSigners, after};

    #[test]
    fn a_false_start_spoils_no_quorum() {
        let world = TestSigners::new();
        let view = world.view.successor(world.view.constitution().clone(), 0, Digest::of(b"")).unwrap();
        let start = EpochStart::new(&view, after(1));
        let verified_signature = |member: u16, start: Signed<EpochStart>| {
            let share = world.shares[usize::from(member)].sign(&view.message()).to_bytes().to_vec();
            let response = EndEpochResponse {
                view: view.bytes().to_vec(),
                share,
                start: start.bytes().to_vec(),
                asked: None,
            };
            ConfigSignature::read(&world.view, member, &response).ok()
        };
        for invalid_start in [
            world.sign(3, EpochStart { epoch: 9, ..start }),
            Signed::sign(start, world.key(3), &world.identities[0]),
            Signed::sign(start, world.key(0), &world.identities[3]),
        ] {
            let honest_signatures =
                (0..3).filter_map(|member| verified_signature(member, world.sign(member.into(), start)));
            let signatures: Vec<_> = honest_signatures.chain(verified_signature(3, invalid_start)).collect();
            assert_eq!(signatures[0].view(), view.digest());
            assert_eq!(agreed(&world.trust(), &signatures).unwrap().unwrap().starts_at, after(1));
        }
    }
}
