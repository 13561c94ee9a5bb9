//! Resharing: how the members after a change get shares of the existing key, so that nobody ever holds it.
//!
//! # Specification
//!
//! A [key ceremony](super) about an approved [change](crate::config_change), with the same messages, rules and
//! guarantees. What is different:
//!
//! - Members are those after the change; `n`, `f` and `q` are theirs, but for the dealings. Operators of the old view
//!   start an attempt, or where it has none, its members. At least `q` participants (the old `q`) were members before.
//! - Those deal their old shares: each draws a polynomial whose constant is its share. Whoever deals anything else is
//!   convicted by the dealing alone, since the old commitment has its public key.
//! - A member that has lost its share deals the number 1. All see that this is no share: it convicts nobody, and does
//!   not count.
//! - `q + f` dealings are awaited (the old numbers), or all if there can't be so many: so enough are left if `f` are
//!   wrong.
//! - Of the dealings of which all reporters have their rows, the first `q` make the new shares:
//!   [`crate::threshold_signing`] says how.
//! - A new share signs [`threshold_signing::Message::Ready`] and nothing else. `q + f` such proofs (the new numbers)
//!   and the commitment are what comes out of it: [`NewShares`].
//!
//! # Relies on
//!
//! - Whoever finds what an old member keeps here, with the log, has its old share and its new one. So both are
//!   destroyed together, once the new view is in force.
//! - What a member keeps of a change for which it has given its proof stays on its disk until a view of that epoch is
//!   in force, also if another change was begun meanwhile: each may still become the view.
//!
//! # Guarantees
//!
//! - The new shares are of the old key, and any `q` of them make its tokens; old and new ones together make none (tests
//!   `changes_give_new_shares_of_the_old_key`, `old_and_new_shares_never_combine`).
//! - No new share is available before the view for which it was made has its token ([`MemberSecrets::new_share`]; test
//!   `a_new_share_stays_locked_until_its_view_begins`).
//! - One lost share in a cluster that tolerates a fault stops nothing (test `who_lost_its_share_gets_a_new_one`).

use ed25519_dalek::SigningKey;
use rand::{CryptoRng, RngCore};

use super::attempt::LoggedKeyContribution;
use super::plan::{ContributionValidity, KeyGenerationMode, KeyGenerationPlan, ready};
use super::transcript::{self, Error};
use super::{
    Action, BeginAttempt, Ceremony, KeyGenerationProgress, MemberError, MemberSecrets, Message,
    MessageRejection,
};
use crate::cbor::{self, Reader, Writer};
use crate::config_change::{self, ApprovedChange, Change};
use crate::quorum::Quorum;
use crate::threshold_signing::{self, KeyShare, PolynomialCommitment, PublicKey, SignatureShare};
use crate::trust::Trust;

const TRANSCRIPT: &str = "fairpost/resharing-transcript/v1";
const NEW_SHARES: &str = "fairpost/new-shares/v1";
const MOST: u64 = Quorum::MAX_SERVERS as u64;

/// A resharing, as far as its log goes.
#[derive(Clone)]
pub struct Resharing(pub(super) Ceremony);

impl Resharing {
    /// The resharing for this change, before its first message. The change is one that the operators
    /// [agreed](ApprovedChange::agreed) to.
    ///
    /// # Errors
    ///
    /// Those of [`Change::check`].
    pub fn new(change: &Change, trust: &Trust) -> Result<Self, config_change::Error> {
        Ok(Self(Ceremony::of(KeyGenerationPlan::shares(change, trust)?)))
    }

    /// The begin of the next attempt with these participants, by their indices after the change, to be signed by an
    /// operator.
    pub fn begin(&self, participants: Vec<u16>) -> BeginAttempt {
        self.0.begin(participants)
    }

    /// Takes the next message of the log, as [`Ceremony::apply`] does.
    ///
    /// # Errors
    ///
    /// [`MessageRejection`]: the message changes nothing.
    pub fn apply(&mut self, message: &Message) -> Result<(), MessageRejection> {
        self.0.apply(message)
    }

    /// The next action of the member with this identity, as in [`Ceremony::next`]. `share` is its share of the key in
    /// the outgoing view; `None` if it is a new member or has lost it.
    ///
    /// # Errors
    ///
    /// [`MemberError`]: the member can't continue in this attempt, and sends no more messages in it.
    pub fn next<R: RngCore + CryptoRng>(
        &self,
        identity: &SigningKey,
        share: Option<&KeyShare>,
        kept: Option<&MemberSecrets>,
        rng: &mut R,
    ) -> Result<Vec<Action>, MemberError> {
        self.0.turn(identity, share, kept, rng)
    }

    /// The indices of those that take part in the running attempt.
    pub fn participants(&self) -> &[u16] {
        self.0.participants()
    }

    /// How far it is, for people.
    pub fn progress(&self) -> KeyGenerationProgress {
        self.0.progress()
    }

    /// The indices of those that have said in this attempt that their old share is lost: where too few are left that
    /// deal theirs, that is why.
    pub fn without_share(&self) -> Vec<u16> {
        let dealings = self.0.attempt().map_or(&[][..], |attempt| &attempt.dealings);
        let lost = |dealt: &&LoggedKeyContribution| {
            self.0.plan.constant(dealt.dealer, &dealt.signed.payload().commitment)
                == ContributionValidity::Lost
        };
        dealings.iter().filter(lost).map(|dealt| dealt.dealer).collect()
    }

    /// The new shares, once `q + f` members have shown that theirs work.
    pub fn outcome(&self) -> Option<NewShares> {
        let attempt = self.0.attempt().filter(|attempt| attempt.token.is_some())?;
        let Ok(KeyGenerationMode::Shares(commitment, _)) = attempt.made.as_ref()? else { return None };
        Some(NewShares { commitment: commitment.clone(), proofs: attempt.working().collect() })
    }
}

/// Why bytes are no new shares for a change.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NewSharesError {
    /// It is not the canonical CBOR that the format requires.
    #[error("the new shares from resharing the cluster's signing key are invalid: {0}")]
    Cbor(#[from] cbor::Error),
    /// The commitment or a proof is malformed.
    #[error("the new shares from resharing the cluster's signing key are invalid: {0}")]
    Threshold(#[from] threshold_signing::Error),
    /// The change is not one of this cluster.
    #[error("the new shares from resharing the cluster's signing key are invalid: {0}")]
    Change(#[from] config_change::Error),
    /// They are of another key.
    #[error("the new shares belong to the public key {found}, but the cluster's key is {expected}")]
    Key {
        /// The cluster's key.
        expected: PublicKey,
        /// The other one.
        found: PublicKey,
    },
    /// They are for another number of members.
    #[error("the new shares of the key have a signing threshold of {found}, expected {expected}")]
    Quorum {
        /// `q` after the change.
        expected: usize,
        /// What the commitment says.
        found: usize,
    },
    /// A proof is of nobody who gets a share.
    #[error(
        "the key resharing result contains a proof from member number {found}, but the cluster has only {members} \
         members after the change"
    )]
    NoMember {
        /// How many there are.
        members: usize,
        /// The index.
        found: u16,
    },
    /// Too few have shown that their shares work.
    #[error(
        "the key resharing is incomplete: only {found} members have proved that their new shares can sign, but \
         {expected} are required"
    )]
    TooFew {
        /// q + f.
        expected: usize,
        /// How many there are.
        found: usize,
    },
}

/// What a resharing makes: the commitment to the new shares, and the proofs of members that theirs work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewShares {
    commitment: PolynomialCommitment,
    /// By ascending index.
    proofs: Vec<(u16, SignatureShare)>,
}

impl NewShares {
    /// The commitment, for [`Change::view`].
    pub const fn commitment(&self) -> &PolynomialCommitment {
        &self.commitment
    }

    /// Its one encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(3).uint(0).text(NEW_SHARES).uint(1).array(self.commitment.threshold());
        for point in self.commitment.to_bytes().chunks(PublicKey::SIZE) {
            writer.bytes(point);
        }
        writer.uint(2).array(self.proofs.len());
        for (member, share) in &self.proofs {
            writer.array(2).uint(u64::from(*member)).bytes(&share.to_bytes());
        }
        writer.finish()
    }

    /// Parses the canonical encoding. [`NewShares::check`] verifies the result against a change.
    pub fn parse(bytes: &[u8]) -> Result<Self, NewSharesError> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, NEW_SHARES)?;
        map.key(&mut reader, 1)?;
        let points = reader.array_from_one("the commitment", MOST)?;
        let mut commitment = Vec::new();
        for _ in 0..points {
            commitment.extend(reader.fixed::<{ PublicKey::SIZE }>("a point of the commitment", "48 bytes")?);
        }
        let commitment = PolynomialCommitment::parse(&commitment, points as usize)?;
        map.key(&mut reader, 2)?;
        let mut proofs: Vec<(u16, SignatureShare)> = Vec::new();
        for _ in 0..reader.array("the proofs", MOST)? {
            reader.array_of("a proof", 2, "2")?;
            let member = super::message::read_index(&mut reader, "a proof's member")?;
            if let Some((last, _)) = proofs.last().filter(|(last, _)| *last >= member) {
                let (what, expected) = ("the proofs", "by ascending member");
                return Err(
                    cbor::Error::Value { what, expected, found: format!("{member} after {last}") }.into()
                );
            }
            proofs.push((member, SignatureShare::parse(reader.bytes()?)?));
        }
        map.finish(&reader)?;
        reader.finish()?;
        Ok(Self { commitment, proofs })
    }

    /// Checks that these are new shares of this cluster's key for this change, and that `q + f` members have theirs.
    ///
    /// # Errors
    ///
    /// If the key is another one, or a proof does not verify.
    pub fn check(&self, change: &Change, trust: &Trust) -> Result<(), NewSharesError> {
        let view = change.check(trust)?;
        let (expected, found) = (trust.public_key(), self.commitment.public_key());
        if expected != found {
            return Err(NewSharesError::Key { expected, found });
        }
        let quorum = change.next().quorum();
        let (expected, found) = (quorum.q(), self.commitment.threshold());
        if expected != found {
            return Err(NewSharesError::Quorum { expected, found });
        }
        let message = ready(view, change.digest(), &self.commitment);
        for (found, share) in &self.proofs {
            if usize::from(*found) >= quorum.n() {
                return Err(NewSharesError::NoMember { members: quorum.n(), found: *found });
            }
            self.commitment.share_key(*found).verify(&message, share)?;
        }
        let (expected, found) = (quorum.q() + quorum.f(), self.proofs.len());
        if found < expected { Err(NewSharesError::TooFew { expected, found }) } else { Ok(()) }
    }
}

/// A resharing's messages, well-formed; [`ResharingTranscript::check`] says whether they made new shares. As with
/// [`Transcript`](super::Transcript), it is for members that missed the end, and for auditors.
#[derive(Clone, Debug)]
pub struct ResharingTranscript {
    change: ApprovedChange,
    messages: Vec<Message>,
}

impl ResharingTranscript {
    /// Before the first message.
    pub const fn new(change: ApprovedChange) -> Self {
        Self { change, messages: Vec::new() }
    }

    /// Adds a message that [`Resharing::apply`] took. A begin makes void what was said in the attempt before.
    pub fn push(&mut self, message: Message) {
        transcript::push(&mut self.messages, message);
    }

    /// The change and its approvals.
    pub const fn change(&self) -> &ApprovedChange {
        &self.change
    }

    /// The messages, in the log's order.
    pub fn messages(&self) -> &[Message] {
        &self.messages
    }

    /// Its one encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        transcript::write(TRANSCRIPT, &self.change.to_bytes(), &self.messages)
    }

    /// Parses it.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let (change, messages) =
            transcript::read(bytes, TRANSCRIPT, |bytes| Ok(ApprovedChange::parse(bytes)?))?;
        Ok(Self { change, messages })
    }

    /// The resharing that these messages are, as far as they go.
    pub fn replay(&self, trust: &Trust) -> Result<Resharing, Error> {
        let Resharing(start) = Resharing::new(self.change.agreed(trust)?, trust)?;
        transcript::replay(start, &self.messages, 0).map(Resharing)
    }

    /// Like [`Self::replay`], given an `earlier` transcript and the result of its replay with the same trust. If this
    /// transcript extends that one, only the new messages are verified.
    pub fn replay_after(
        &self,
        trust: &Trust,
        earlier: &Self,
        replayed: Resharing,
    ) -> Result<Resharing, Error> {
        let applied = earlier.messages.len();
        let extends = self.change.to_bytes() == earlier.change.to_bytes()
            && self
                .messages
                .iter()
                .take(applied)
                .map(Message::bytes)
                .eq(earlier.messages.iter().map(Message::bytes));
        if !extends {
            return self.replay(trust);
        }
        transcript::replay(replayed.0, &self.messages, applied).map(Resharing)
    }

    /// The finished resharing, and the new shares that it made.
    pub fn check(&self, trust: &Trust) -> Result<(Resharing, NewShares), Error> {
        let resharing = self.replay(trust)?;
        let made = resharing.outcome().ok_or(Error::Unshared)?;
        Ok((resharing, made))
    }
}
