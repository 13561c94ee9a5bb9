//! Each member's latest signature seen by this server, so that a member can detect that its disk or machine was rolled
//! back.
//!
//! # Specification
//!
//! A member numbers its votes, statements and acknowledgements with one counter, which its witness store syncs before
//! signing. A signature with a number beyond its counter therefore proves that it has lost state, for example to a
//! restored disk image. New signatures could then contradict forgotten ones.
//!
//! Every server keeps each member's highest-numbered signed message. After a start, a member asks the others for its
//! own before it signs ([`super::safety_rules::check_rollback`]).
//!
//! # Relies on
//!
//! - Changes are written along with other writes. A crash may lose the latest ones, which weakens detection but breaks
//!   no promise of this server.
//!
//! # Guarantees
//!
//! - Only the highest-numbered message of each member is kept ([`LatestSignatures::record`];
//!   `the_highest_numbered_message_is_kept`).
//! - A member accepts as evidence only its own signature from this epoch ([`SignedMessageWithCounter::check`];
//!   `only_a_members_own_signature_proves_its_rollback`).

use std::collections::{BTreeMap, BTreeSet};

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::{self, Payload, Signed};
use fairpost_proto::ids::KeyId;
use fairpost_proto::vote::Vote;
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};

use crate::messages::signer::{SignerError, signed_by};

/// Why a message is not evidence of a rollback.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Malformed(#[from] cose::Error),
    #[error(transparent)]
    Signed(#[from] SignerError),
    #[error("the message is signed by {found}, expected {expected}")]
    Signer { expected: KeyId, found: KeyId },
}

/// A signed message that carries its signer's counter. Parsed, but not yet verified.
#[derive(Debug)]
pub enum SignedMessageWithCounter {
    Vote(Signed<Vote>),
    Statement(Box<Signed<RoundChangeStatement>>),
    Acknowledgement(Signed<QuorumCertificateAck>),
}

impl SignedMessageWithCounter {
    pub fn parse(bytes: &[u8]) -> Result<Self, cose::Error> {
        // Try the longest type first: parsing checks the size before the type, so a shorter type would reject a
        // statement as too long.
        if let Some(statement) = ignore_other_type(Signed::parse(bytes))? {
            return Ok(Self::Statement(Box::new(statement)));
        }
        if let Some(vote) = ignore_other_type(Signed::parse(bytes))? {
            return Ok(Self::Vote(vote));
        }
        Ok(Self::Acknowledgement(Signed::parse(bytes)?))
    }

    /// The signature counter: the message's position among all that its signer has signed in this epoch.
    pub fn signature_number(&self) -> u64 {
        match self {
            Self::Vote(signed) => signed.payload().number,
            Self::Statement(signed) => signed.payload().number,
            Self::Acknowledgement(signed) => signed.payload().number,
        }
    }

    /// The claimed signer.
    pub(crate) fn signer(&self) -> KeyId {
        match self {
            Self::Vote(signed) => *signed.signer(),
            Self::Statement(signed) => *signed.signer(),
            Self::Acknowledgement(signed) => *signed.signer(),
        }
    }

    /// Verifies that `member` signed the message in this view's epoch, and returns its signature counter.
    pub(crate) fn check(&self, view: &View, member: KeyId) -> Result<u64, Error> {
        let found = self.signer();
        if found != member {
            return Err(Error::Signer { expected: member, found });
        }
        match self {
            Self::Vote(signed) => signed_by(view, signed)?,
            Self::Statement(signed) => signed_by(view, signed)?,
            Self::Acknowledgement(signed) => signed_by(view, signed)?,
        };
        Ok(self.signature_number())
    }
}

/// Turns the error for a message of another type into `None`.
fn ignore_other_type<P: Payload>(
    parsed: Result<Signed<P>, cose::Error>,
) -> Result<Option<Signed<P>>, cose::Error> {
    match parsed {
        Ok(signed) => Ok(Some(signed)),
        Err(cose::Error::Typ { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Each member's highest-numbered signed message.
#[derive(Debug, Default)]
pub struct LatestSignatures {
    by_member: BTreeMap<KeyId, (u64, Vec<u8>)>,
    /// The members whose latest message is not on disk yet.
    unwritten_members: BTreeSet<KeyId>,
}

impl LatestSignatures {
    /// Restores a message from disk.
    pub fn restore(&mut self, member: KeyId, number: u64, bytes: Vec<u8>) {
        self.by_member.insert(member, (number, bytes));
    }

    /// Keeps a verified message if its number is higher than that of the member's previous one.
    pub fn record(&mut self, member: KeyId, number: u64, bytes: &[u8]) {
        if self.by_member.get(&member).is_none_or(|(latest_number, _)| *latest_number < number) {
            self.by_member.insert(member, (number, bytes.to_vec()));
            self.unwritten_members.insert(member);
        }
    }

    /// The member's latest signed message.
    pub fn get(&self, member: &KeyId) -> Option<&[u8]> {
        self.by_member.get(member).map(|(_, bytes)| bytes.as_slice())
    }

    pub fn numbers(&self) -> impl ExactSizeIterator<Item = (&KeyId, u64)> {
        self.by_member.iter().map(|(member, (number, _))| (member, *number))
    }

    /// Takes the messages that have changed since the last call.
    pub fn take_changed(&mut self) -> Vec<(KeyId, Vec<u8>)> {
        let changed = std::mem::take(&mut self.unwritten_members);
        changed
            .into_iter()
            .filter_map(|member| Some((member, self.by_member.get(&member)?.1.clone())))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Verdict;

    use super::*;
    use crate::testing::{TestSigners, after};

    /// A vote in the name of one member, signed with the key of another.
    fn vote(world: &TestSigners, (name, signer): (usize, usize), epoch: u32) -> Signed<Vote> {
        let vote = *world.vote(name, 7, |vote| vote.epoch = epoch).payload();
        Signed::sign(vote, world.key(name), &world.identities[signer])
    }

    #[test]
    fn only_a_members_own_signature_proves_its_rollback() {
        let world = TestSigners::new();
        let check =
            |bytes: &[u8]| SignedMessageWithCounter::parse(bytes).unwrap().check(&world.view, world.key(0));
        let leaf = world.leaf(2, Verdict::Released, after(4));
        let acknowledgement = world.acknowledgement(0, &leaf, |ack| ack.number = 8);
        let statement = world.statement(0, (1, 2), after(4), |statement| statement.number = 9);
        assert_eq!(check(vote(&world, (0, 0), 0).bytes()).unwrap(), 7);
        assert_eq!(check(acknowledgement.bytes()).unwrap(), 8);
        assert_eq!(check(statement.bytes()).unwrap(), 9);

        let forged = check(vote(&world, (0, 1), 0).bytes());
        assert!(matches!(forged, Err(Error::Signed(SignerError::Signature(_)))), "{forged:?}");
        let other = check(vote(&world, (1, 1), 0).bytes());
        assert!(matches!(other, Err(Error::Signer { .. })), "{other:?}");
        let error = check(vote(&world, (0, 0), 1).bytes());
        assert!(matches!(error, Err(Error::Signed(SignerError::Epoch { found: 1, .. }))), "{error:?}");
        assert!(SignedMessageWithCounter::parse(b"nothing").is_err());
        assert!(
            SignedMessageWithCounter::parse(world.nro(1).bytes()).is_err(),
            "another kind of signed object"
        );
    }

    #[test]
    fn the_highest_numbered_message_is_kept() {
        let (member, other) = (KeyId::new([1; 32]), KeyId::new([2; 32]));
        let mut signatures = LatestSignatures::default();
        signatures.restore(member, 4, b"four".to_vec());
        assert_eq!(signatures.take_changed(), [], "a restored signature needs no write");
        signatures.record(member, 3, b"three");
        signatures.record(member, 4, b"another four");
        assert_eq!(signatures.take_changed(), []);
        assert_eq!(signatures.get(&member), Some(&b"four"[..]));
        signatures.record(other, 1, b"one");
        signatures.record(member, 5, b"five");
        assert_eq!(signatures.take_changed(), [(member, b"five".to_vec()), (other, b"one".to_vec())]);
        assert_eq!(signatures.take_changed(), []);
        assert_eq!(signatures.get(&member), Some(&b"five"[..]));
    }
}
