//! Resharing: how the members of a new configuration get shares of the existing key, without anybody holding the key.
//!
//! # Specification
//!
//! A [key ceremony](super) for an approved [change](crate::config_change), with the same messages, rules and
//! guarantees. The differences are:
//!
//! - The members are those after the change, and `n`, `f` and `q` are theirs, except when counting dealings. An
//!   operator of the old view starts an attempt, or a member if it has no operators. At least `q` participants (the old
//!   `q`) were members before.
//! - These deal their old shares: each draws a polynomial whose constant term is its share. A dealing of any other
//!   value by itself proves its dealer faulty, since the old commitment determines the share's public key.
//! - A member that has lost its share deals the number 1. Everybody can recognize that, so the dealing is ignored
//!   without blaming its dealer.
//! - The ceremony waits for `q + f` dealings (the old numbers), or for all if there are fewer dealers, so that enough
//!   remain if `f` are wrong.
//! - Among the dealings for which all reporters have their rows, the first `q` make up the new shares, as described in
//!   [`crate::threshold_signing`].
//! - A new share signs [`threshold_signing::Message::Ready`] and nothing else. The result is the commitment with
//!   `q + f` such proofs (the new numbers): [`NewShares`].
//!
//! # Relies on
//!
//! - An old member's stored resharing secrets, together with the log, reveal both its old and its new share. So both
//!   are destroyed together, once the new view is in force.
//! - Once a member has sent its proof for a change, it keeps that change's secrets on disk until a view of that epoch
//!   is in force, even if another change was started meanwhile, because either may still become the view.
//!
//! # Guarantees
//!
//! - The new shares belong to the existing key, and any `q` of them can create its tokens; a mix of old and new shares
//!   cannot (tests `changes_give_new_shares_of_the_old_key`, `old_and_new_shares_never_combine`).
//! - No new share is available before the view for which it was made has its token ([`MemberSecrets::new_share`]; test
//!   `a_new_share_stays_locked_until_its_view_begins`).
//! - In a cluster that tolerates a fault, one lost share does not prevent a resharing (test
//!   `a_member_that_lost_its_share_gets_a_new_one`).

use ed25519_dalek::SigningKey;
use rand::CryptoRng;

use super::attempt::LoggedDealing;
use super::plan::{DealtSecret, GeneratedKey, KeyGenerationPlan, new_share_proof_message};
use super::transcript::{self, Error};
use super::{
    Action, BeginAttempt, Ceremony, KeyGenerationProgress, MemberError, MemberSecrets, Message,
    MessageRejection,
};
use crate::cluster::config_change::{self, ApprovedChange, Change};
use crate::cluster::trust::Trust;
use crate::crypto::threshold_signing::{self, KeyShare, PolynomialCommitment, PublicKey, SignatureShare};
use crate::encoding::cbor::{self, Reader, Writer};
use crate::encoding::quorum::Quorum;

const TRANSCRIPT_TAG: &str = "fairpost/resharing-transcript/v1";
const NEW_SHARES_TAG: &str = "fairpost/new-shares/v1";
const MAX_MEMBERS: u64 = Quorum::MAX_SERVERS as u64;

/// The state of a resharing after the log messages applied so far.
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
        Ok(Self(Ceremony::with_plan(KeyGenerationPlan::for_resharing(change, trust)?)))
    }

    /// Creates the begin message of the next attempt, for an operator to sign. `participants` are member indices after
    /// the change.
    pub fn begin(&self, participants: Vec<u16>) -> BeginAttempt {
        self.0.begin(participants)
    }

    /// Applies the next message of the log, as [`Ceremony::apply`] does.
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
    pub fn next<R: CryptoRng>(
        &self,
        identity: &SigningKey,
        share: Option<&KeyShare>,
        secrets: Option<&MemberSecrets>,
        rng: &mut R,
    ) -> Result<Vec<Action>, MemberError> {
        self.0.next_actions(identity, share, secrets, rng)
    }

    /// The resharing's progress, for display to operators.
    pub fn progress(&self) -> KeyGenerationProgress {
        self.0.progress()
    }

    /// The indices of the members that have declared their old share lost in this attempt. This explains why too few
    /// dealings may be left.
    pub fn without_share(&self) -> Vec<u16> {
        let dealings = self.0.attempt().map_or(&[][..], |attempt| &attempt.dealings);
        let is_lost = |dealing: &&LoggedDealing| {
            self.0.plan.check_dealt_secret(dealing.dealer, &dealing.signed.payload().commitment)
                == DealtSecret::Lost
        };
        dealings.iter().filter(is_lost).map(|dealing| dealing.dealer).collect()
    }

    /// The new shares, once `q + f` members have shown that theirs work.
    pub fn outcome(&self) -> Option<NewShares> {
        let attempt = self.0.attempt().filter(|attempt| attempt.token.is_some())?;
        let Ok(GeneratedKey::Shares(commitment, _)) = attempt.generated_key.as_ref()? else { return None };
        Some(NewShares {
            commitment: commitment.clone(),
            key_share_proofs: attempt.verified_signature_shares().collect(),
        })
    }
}

/// Why the result of a resharing is rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NewSharesError {
    /// It is not the canonical CBOR that the format requires.
    #[error("the new shares from resharing the cluster's signing key are invalid: {0}")]
    Cbor(#[from] cbor::Error),
    /// The commitment or a proof is malformed.
    #[error("the new shares from resharing the cluster's signing key are invalid: {0}")]
    Threshold(#[from] threshold_signing::Error),
    /// The change is not valid for this cluster.
    #[error("the new shares from resharing the cluster's signing key are invalid: {0}")]
    Change(#[from] config_change::Error),
    /// The shares belong to another key.
    #[error("the new shares belong to the public key {found}, but the cluster's key is {expected}")]
    Key {
        /// The cluster's key.
        expected: PublicKey,
        /// The other one.
        found: PublicKey,
    },
    /// The shares have the wrong threshold.
    #[error("the new shares of the key have a signing threshold of {found}, expected {expected}")]
    Quorum {
        /// `q` after the change.
        expected: usize,
        /// The commitment's threshold.
        found: usize,
    },
    /// A proof names an index that is not a member after the change.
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

/// The result of a resharing: the commitment to the new shares, and the members' proofs that their shares work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewShares {
    commitment: PolynomialCommitment,
    /// By ascending index.
    key_share_proofs: Vec<(u16, SignatureShare)>,
}

impl NewShares {
    /// The commitment, for [`Change::view`].
    pub const fn commitment(&self) -> &PolynomialCommitment {
        &self.commitment
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(3).uint(0).text(NEW_SHARES_TAG).uint(1).array(self.commitment.threshold());
        for point in self.commitment.to_bytes().chunks(PublicKey::SIZE) {
            writer.bytes(point);
        }
        writer.uint(2).array(self.key_share_proofs.len());
        for (member, share) in &self.key_share_proofs {
            writer.array(2).uint(u64::from(*member)).bytes(&share.to_bytes());
        }
        writer.finish()
    }

    /// Parses the canonical encoding. [`NewShares::check`] verifies the result against a change.
    pub fn parse(bytes: &[u8]) -> Result<Self, NewSharesError> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, NEW_SHARES_TAG)?;
        map.key(&mut reader, 1)?;
        let points = reader.array_from_one("the commitment", MAX_MEMBERS)?;
        let mut commitment = Vec::new();
        for _ in 0..points {
            commitment.extend(reader.fixed::<{ PublicKey::SIZE }>("a point of the commitment", "48 bytes")?);
        }
        let commitment = PolynomialCommitment::parse(&commitment, points as usize)?;
        map.key(&mut reader, 2)?;
        let mut key_share_proofs: Vec<(u16, SignatureShare)> = Vec::new();
        for _ in 0..reader.array("the proofs", MAX_MEMBERS)? {
            reader.array_of("a proof", 2, "2")?;
            let member = super::message::read_index(&mut reader, "a proof's member")?;
            if let Some((last, _)) = key_share_proofs.last().filter(|(last, _)| *last >= member) {
                let (what, expected) = ("the proofs", "by ascending member");
                return Err(
                    cbor::Error::Value { what, expected, found: format!("{member} after {last}") }.into()
                );
            }
            key_share_proofs.push((member, SignatureShare::parse(reader.bytes()?)?));
        }
        map.finish(&reader)?;
        reader.finish()?;
        Ok(Self { commitment, key_share_proofs })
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
        let message = new_share_proof_message(view, change.digest(), &self.commitment);
        for (member, share) in &self.key_share_proofs {
            if usize::from(*member) >= quorum.n() {
                return Err(NewSharesError::NoMember { members: quorum.n(), found: *member });
            }
            self.commitment.share_key(*member).verify(&message, share)?;
        }
        let (expected, found) = (quorum.q() + quorum.f(), self.key_share_proofs.len());
        if found < expected { Err(NewSharesError::TooFew { expected, found }) } else { Ok(()) }
    }
}

/// The well-formed messages of a resharing. [`ResharingTranscript::check`] verifies that they produced new shares. Like
/// [`Transcript`](super::Transcript), it is for members that missed the end, and for auditors.
#[derive(Clone, Debug)]
pub struct ResharingTranscript {
    change: ApprovedChange,
    pub(super) messages: Vec<Message>,
}

impl ResharingTranscript {
    /// Creates an empty transcript.
    pub const fn new(change: ApprovedChange) -> Self {
        Self { change, messages: Vec::new() }
    }

    /// Adds a message that [`Resharing::apply`] accepted. A begin message discards the previous attempt's other
    /// messages.
    pub fn push(&mut self, message: Message) {
        transcript::push(&mut self.messages, message);
    }

    /// The change and its approvals.
    pub const fn change(&self) -> &ApprovedChange {
        &self.change
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        transcript::write(TRANSCRIPT_TAG, &self.change.to_bytes(), &self.messages)
    }

    /// Parses the canonical encoding.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let (change, messages) =
            transcript::read(bytes, TRANSCRIPT_TAG, |bytes| Ok(ApprovedChange::parse(bytes)?))?;
        Ok(Self { change, messages })
    }

    /// Replays the messages, and returns the resharing, which may be unfinished.
    pub fn replay(&self, trust: &Trust) -> Result<Resharing, Error> {
        let Resharing(ceremony) = Resharing::new(self.change.agreed(trust)?, trust)?;
        transcript::replay(ceremony, &self.messages, 0).map(Resharing)
    }

    /// Like [`Self::replay`], given an `earlier` transcript and the result of its replay with the same trust. If this
    /// transcript extends that one, only the new messages are verified.
    pub fn replay_after(
        &self,
        trust: &Trust,
        earlier: &Self,
        replayed: Resharing,
    ) -> Result<Resharing, Error> {
        let applied_count = earlier.messages.len();
        let extends_earlier = self.change.to_bytes() == earlier.change.to_bytes()
            && self
                .messages
                .iter()
                .take(applied_count)
                .map(Message::bytes)
                .eq(earlier.messages.iter().map(Message::bytes));
        if !extends_earlier {
            return self.replay(trust);
        }
        transcript::replay(replayed.0, &self.messages, applied_count).map(Resharing)
    }

    /// Replays the messages, and returns the resharing with its new shares; `Unshared` if it is unfinished.
    pub fn check(&self, trust: &Trust) -> Result<(Resharing, NewShares), Error> {
        let resharing = self.replay(trust)?;
        let new_shares = resharing.outcome().ok_or(Error::Unshared)?;
        Ok((resharing, new_shares))
    }
}
