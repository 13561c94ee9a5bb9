//! The single place that verifies that a member of this view signed something.

use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::cose::{self, Payload, Signed};
use fairpost_proto::ids::{ClusterId, KeyId};
use fairpost_proto::log_entry::EntryHeader;
use fairpost_proto::vote::Vote;
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};

/// A member's message, which names the cluster and epoch that it belongs to.
pub trait MessageWithClusterId: Payload<Signer = KeyId> {
    fn view(&self) -> (ClusterId, u32);
}

macro_rules! of_view {
    ($($payload:ty),*) => {$(
        impl MessageWithClusterId for $payload {
            fn view(&self) -> (ClusterId, u32) {
                (self.cluster, self.epoch)
            }
        }
    )*};
}

of_view!(Vote, QuorumCertificateAck, RoundChangeStatement, EntryHeader);

/// Why a message is not validly signed by a member of this view.
#[derive(Debug, thiserror::Error)]
pub enum SignerError {
    #[error("the signed message belongs to cluster {found}, expected {expected}")]
    Cluster { expected: ClusterId, found: ClusterId },
    #[error("the signed message belongs to epoch {found}, expected {expected}")]
    Epoch { expected: u32, found: u32 },
    #[error("the message is signed by {0}, which is not a member")]
    NoMember(KeyId),
    #[error(transparent)]
    Signature(#[from] cose::Error),
}

/// The member of this view that claims to have signed the message. Does not verify the signature.
pub(crate) fn author<'v, P: MessageWithClusterId>(
    view: &'v View,
    signed: &Signed<P>,
) -> Result<(u16, &'v Member), SignerError> {
    let (cluster, epoch) = signed.payload().view();
    if cluster != view.cluster() {
        return Err(SignerError::Cluster { expected: view.cluster(), found: cluster });
    }
    if epoch != view.epoch() {
        return Err(SignerError::Epoch { expected: view.epoch(), found: epoch });
    }
    view.member_by_key(*signed.signer()).ok_or_else(|| SignerError::NoMember(*signed.signer()))
}

/// Like `author`, but also verifies the signature. Returns the member's index.
pub fn signed_by<P: MessageWithClusterId>(view: &View, signed: &Signed<P>) -> Result<u16, SignerError> {
    let (index, member) = author(view, signed)?;
    signed.verify(&member.identity)?;
    Ok(index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestSigners;

    #[test]
    fn only_a_members_own_signature_counts() {
        let world = TestSigners::new();
        let signer_of = |vote: &Signed<Vote>| signed_by(&world.view, vote);
        let honest = world.vote(2, 7, |_| {});
        assert_eq!(signer_of(&honest).unwrap(), 2);
        let cluster = signer_of(&world.vote(2, 7, |vote| vote.cluster = ClusterId::new([9; 32])));
        assert!(matches!(cluster, Err(SignerError::Cluster { .. })), "{cluster:?}");
        let epoch = signer_of(&world.vote(2, 7, |vote| vote.epoch = 1));
        assert!(matches!(epoch, Err(SignerError::Epoch { expected: 0, found: 1 })), "{epoch:?}");
        let forged = signer_of(&Signed::sign(*honest.payload(), world.key(2), &world.identities[3]));
        assert!(matches!(forged, Err(SignerError::Signature(_))), "{forged:?}");
        let stranger = signer_of(&Signed::sign(*honest.payload(), KeyId::new([9; 32]), &world.identities[3]));
        assert!(matches!(stranger, Err(SignerError::NoMember(_))), "{stranger:?}");
    }
}
