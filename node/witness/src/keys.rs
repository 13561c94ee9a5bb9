//! A member's two secret keys, as the running server holds them. Neither gives its secret away.
//!
//! A vote, statement, acknowledgement, epoch start or signature share takes a [`Permit`]:
//!
//! ```
//! # use {fairpost_proto::{log_entry::EntryHeader, threshold_signing::Message, vote::Vote}, fairpost_witness::keys::*};
//! fn vote(key: &IdentityKey, vote: Permit<Vote>) { key.sign_permitted(vote); }
//! fn share(key: &GuardedShare, message: Permit<Message>) { key.sign(message); }
//! fn lead(key: &IdentityKey, header: EntryHeader) { key.sign(header); }
//! ```
//!
//! None of these compiles:
//!
//! ```compile_fail,E0277
//! # use {fairpost_proto::vote::Vote, fairpost_witness::keys::*};
//! fn vote(key: &IdentityKey, vote: Vote) { key.sign(vote); }
//! ```
//! ```compile_fail,E0308
//! # use {fairpost_proto::threshold_signing::Message, fairpost_witness::keys::*};
//! fn share(key: &GuardedShare, message: Message) { key.sign(message); }
//! ```
//! ```compile_fail,E0624
//! fairpost_witness::keys::Permit::new(());
//! ```

use ed25519_dalek::{SigningKey, VerifyingKey};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::ids::KeyId;
use fairpost_proto::key_ceremony::{Action, Ceremony, MemberError, MemberSecrets, Resharing};
use fairpost_proto::key_share_escrow::{self, Escrow};
use fairpost_proto::os_rng;
use fairpost_proto::threshold_signing::{KeyShare, Message, SharePublicKey, SignatureShare};
use zeroize::Zeroizing;

/// The witness's decision that `T` may be signed. All writes that justify it are synced.
#[derive(Debug)]
pub struct Permit<T>(T);

impl<T> Permit<T> {
    pub(crate) const fn new(subject: T) -> Self {
        Self(subject)
    }

    pub const fn subject(&self) -> &T {
        &self.0
    }
}

mod sealed {
    /// A message that binds its signer to no verdict, and so needs no permit.
    pub trait Unrestricted {}
}

impl sealed::Unrestricted for fairpost_proto::election_vote::VoteGrant {}
impl sealed::Unrestricted for fairpost_proto::leader_suspicion::Suspicion {}
impl sealed::Unrestricted for fairpost_proto::leader_transfer::Transfer {}
impl sealed::Unrestricted for fairpost_proto::log_entry::EntryHeader {}
impl sealed::Unrestricted for fairpost_proto::proof_of_posting::PostingConfirmation {}
impl sealed::Unrestricted for fairpost_proto::server_identity_file::NodeCard {}

/// A member's identity key.
#[derive(Debug)]
pub struct IdentityKey(SigningKey);

impl From<SigningKey> for IdentityKey {
    fn from(key: SigningKey) -> Self {
        Self(key)
    }
}

impl IdentityKey {
    pub fn verifying_key(&self) -> VerifyingKey {
        self.0.verifying_key()
    }

    pub(crate) fn key_id(&self) -> KeyId {
        key_id(&self.verifying_key())
    }

    pub fn sign<P: Payload<Signer = KeyId> + sealed::Unrestricted>(&self, payload: P) -> Signed<P> {
        self.sign_permitted(Permit(payload))
    }

    pub fn sign_permitted<P: Payload<Signer = KeyId>>(&self, permit: Permit<P>) -> Signed<P> {
        Signed::sign(permit.0, self.key_id(), &self.0)
    }

    /// This member's next steps in the first key generation.
    pub fn generate(
        &self,
        ceremony: &Ceremony,
        stored_secrets: Option<&MemberSecrets>,
    ) -> Result<Vec<Action>, MemberError> {
        ceremony.next(&self.0, stored_secrets, &mut os_rng())
    }

    /// This member's next steps in a resharing.
    pub fn reshare(
        &self,
        resharing: &Resharing,
        share: Option<&GuardedShare>,
        stored_secrets: Option<&MemberSecrets>,
    ) -> Result<Vec<Action>, MemberError> {
        resharing.next(&self.0, share.map(|share| &share.0), stored_secrets, &mut os_rng())
    }

    /// Encrypts both keys to the operators of `view`. `None` unless this is one of its members.
    pub fn escrow(
        &self,
        view: &View,
        share: &GuardedShare,
    ) -> Option<Result<Escrow, key_share_escrow::Error>> {
        let (member, _) = view.member_by_key(self.key_id())?;
        Some(Escrow::seal(view, member, &backup_content(&self.0, &share.0), &mut os_rng()))
    }
}

/// The plaintext of a share backup.
pub fn backup_content(identity: &SigningKey, share: &KeyShare) -> Zeroizing<Vec<u8>> {
    Zeroizing::new([identity.as_bytes().as_slice(), share.to_bytes().as_slice()].concat())
}

/// A member's share of the cluster's key.
pub struct GuardedShare(KeyShare);

impl From<KeyShare> for GuardedShare {
    fn from(share: KeyShare) -> Self {
        Self(share)
    }
}

impl GuardedShare {
    pub fn public_share(&self) -> SharePublicKey {
        self.0.public_share()
    }

    pub fn sign(&self, permit: Permit<Message>) -> SignatureShare {
        self.0.sign(&permit.0)
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::cluster_config::ClusterConfig;

    use super::*;
    use crate::testing::{TestSigners, signing_key};

    #[test]
    fn only_a_member_escrows_its_keys_for_the_operators() {
        let (mut world, operator) = (TestSigners::new(), signing_key(41));
        let config = ClusterConfig {
            operators: vec![operator.verifying_key()],
            agreeing: 1,
            ..world.view.constitution().clone()
        };
        let view = View::genesis("world", config).unwrap();
        let expected = backup_content(&world.identities[1], &world.shares[1]);
        let share = GuardedShare::from(world.shares.remove(1));

        let escrow = IdentityKey::from(world.identities.remove(1)).escrow(&view, &share).unwrap().unwrap();
        assert_eq!(escrow.member(), 1);
        let part = escrow.part(&view, &operator).unwrap();
        assert_eq!(*escrow.open(&view, &[part]).unwrap(), *expected);
        assert!(IdentityKey::from(operator).escrow(&view, &share).is_none());
    }
}
