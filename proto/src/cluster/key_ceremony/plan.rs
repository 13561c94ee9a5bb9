//! What a ceremony produces: a fresh key, or new shares of the existing key. All that differs between the two is here.

use ed25519_dalek::VerifyingKey;

use super::attempt::LoggedKeyContribution;
use super::{Kind, MessageRejection, MisbehaviorKind};
use crate::cluster::bootstrap_proposal::Proposal;
use crate::cluster::cluster_config::View;
use crate::cluster::config_change::{self, Change};
use crate::cluster::trust::Trust;
use crate::cluster::upgrade;
use crate::crypto::threshold_signing::{
    self, BivariateCommitment, KeyShare, Message, PolynomialCommitment, PolynomialRow, PublicKey,
    SharePublicKey, reshared_commitment, reshared_share, sum_of_commitments, sum_of_rows,
};
use crate::encoding::ids::{Digest, KeyId};

/// The participants and the goal of a ceremony.
#[derive(Clone)]
pub(super) struct KeyGenerationPlan {
    /// The members that get shares.
    pub(super) proposal: Proposal,
    /// In a resharing, the existing key's configuration.
    old: Option<Old>,
}

/// The shares that are dealt on.
#[derive(Clone)]
struct Old {
    change: Digest,
    view: View,
    /// For each new member its index in the old view, if it was there.
    holders: Vec<Option<u16>>,
}

/// Whether a member dealt the secret that it must deal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ContributionValidity {
    /// It dealt its old share, or any secret if the key is new.
    Right,
    /// It dealt [`nothing`], because it has lost its old share.
    Lost,
    /// It dealt another value.
    Wrong,
}

/// What a member deals that has lost its old share: the number 1, so that all see it, and nobody waits for that member.
fn nothing() -> Option<KeyShare> {
    let mut one = [0; 32];
    one[31] = 1;
    KeyShare::from_bytes(&one).ok()
}

/// The result of the qualified dealings.
#[derive(Clone)]
pub(super) enum KeyGenerationMode {
    /// A genesis with a fresh key.
    Genesis(Box<View>),
    /// New shares of an existing key: the commitment to them, and the message that they sign as proof.
    Shares(PolynomialCommitment, Message),
}

impl KeyGenerationPlan {
    /// The key of a new cluster.
    pub(super) const fn key(proposal: Proposal) -> Self {
        Self { proposal, old: None }
    }

    /// New shares for the members after this change.
    pub(super) fn shares(change: &Change, trust: &Trust) -> Result<Self, config_change::Error> {
        let view = change.check(trust)?.clone();
        let holders = change.staying(&view).collect();
        Ok(Self {
            proposal: change.next().clone(),
            old: Some(Old { change: change.digest(), view, holders }),
        })
    }

    /// What every message is bound to.
    pub(super) fn digest(&self) -> Digest {
        self.old.as_ref().map_or_else(|| self.proposal.digest(), |old| old.change)
    }

    /// Checks that a message is bound to this proposal or change.
    pub(super) fn check(&self, found: Digest) -> Result<(), MessageRejection> {
        let expected = self.digest();
        match self.old {
            _ if found == expected => Ok(()),
            None => Err(MessageRejection::Proposal { expected, found }),
            Some(_) => Err(MessageRejection::Change { expected, found }),
        }
    }

    /// Returns the key `found` if it may start an attempt: an operator's, or a member's if there are no operators. In a
    /// resharing, those of the old view apply.
    pub(super) fn beginner(&self, found: KeyId) -> Result<VerifyingKey, MessageRejection> {
        if let Some(old) = &self.old {
            let (signers, _) = upgrade::signers(&old.view);
            let signer = signers.into_iter().find(|key| crate::crypto::cert_chain::key_id(key) == found);
            return signer.ok_or(MessageRejection::Beginner { found });
        }
        let operators = self.proposal.draft().operators.len();
        let key = match operators {
            0 => self.member_key(found),
            _ => self.proposal.operator(found).copied(),
        };
        key.ok_or(MessageRejection::NoOperator { operators, found })
    }

    /// The identity key with this digest, if it is a member's.
    fn member_key(&self, found: KeyId) -> Option<VerifyingKey> {
        let (member, _) = self.proposal.member(self.proposal.index_of(found)?)?;
        Some(member.identity)
    }

    /// The error for a begin message that arrives after the qualified set is signed, or after the ceremony is `done`.
    pub(super) const fn refuse_begin(&self, attempt: u32, done: bool) -> MessageRejection {
        match (&self.old, done) {
            (None, false) => MessageRejection::Fixed { attempt },
            (None, true) => MessageRejection::Finished { attempt },
            (Some(_), false) => MessageRejection::SharesFixed { attempt },
            (Some(_), true) => MessageRejection::SharesMade { attempt },
        }
    }

    /// How many members have to take part to the end: then `q` of them are honest, and have working shares.
    pub(super) const fn needed_members(&self) -> usize {
        self.proposal.quorum().q() + self.proposal.quorum().f()
    }

    /// The minimum number of dealings. A new key requires `f + 1`, so that one is from an honest member; with `f = 0`
    /// it requires two (unless there is only one member), so that nobody holds the whole key. A resharing requires the
    /// old threshold.
    pub(super) fn least_dealings(&self) -> usize {
        let quorum = self.proposal.quorum();
        match &self.old {
            None => (quorum.f() + 1).max(quorum.n().min(2)),
            Some(old) => old.view.quorum().q(),
        }
    }

    /// How many dealings to wait for, if `dealers` participants may deal. For a new key, all but `f`. For a resharing,
    /// enough to tolerate `f` old members that deal incorrectly or have lost their share, but at most `dealers`.
    pub(super) fn wanted_dealings(&self, dealers: usize) -> usize {
        match &self.old {
            None => dealers - self.proposal.quorum().f(),
            Some(old) => dealers.min(old.view.quorum().q() + old.view.quorum().f()),
        }
    }

    /// Selects the qualified dealings from the eligible ones, in log order. A resharing uses only as many as the old
    /// threshold.
    pub(super) fn choose<T>(&self, mut clean: Vec<T>) -> Vec<T> {
        if self.old.is_some() {
            clean.truncate(self.least_dealings());
        }
        clean
    }

    /// Whether this member may deal: every member for a new key, and in a resharing those that should have an old
    /// share.
    pub(super) fn may_deal(&self, member: u16) -> bool {
        self.old.as_ref().is_none_or(|old| old.index(member).is_some())
    }

    /// The secret that this member deals: `None` for a fresh one, or its old share if it has it, or else [`nothing`].
    pub(super) fn secret(&self, member: u16, share: Option<&KeyShare>) -> Option<KeyShare> {
        let key = self.share_key(member)?;
        let share = share.filter(|share| share.public_share() == key);
        share.and_then(|share| KeyShare::from_bytes(&share.to_bytes()).ok()).or_else(nothing)
    }

    /// The public key of the old share of this member; none where a fresh key is made.
    fn share_key(&self, member: u16) -> Option<SharePublicKey> {
        let old = self.old.as_ref()?;
        old.view.share_keys().get(usize::from(old.index(member)?)).copied()
    }

    /// Checks the secret that this member dealt, using the constant term of its commitment.
    pub(super) fn constant(&self, member: u16, commitment: &BivariateCommitment) -> ContributionValidity {
        match (self.share_key(member), commitment.constant()) {
            (None, _) => ContributionValidity::Right,
            (Some(expected), found) if expected == found => ContributionValidity::Right,
            (_, found) if nothing().is_some_and(|nothing| nothing.public_share() == found) => {
                ContributionValidity::Lost
            }
            _ => ContributionValidity::Wrong,
        }
    }

    /// Combines these dealings into a genesis, or into the commitment to new shares.
    pub(super) fn make<'a>(
        &self,
        dealings: impl Iterator<Item = &'a LoggedKeyContribution>,
    ) -> Result<KeyGenerationMode, String> {
        let dealings = dealings.map(|dealt| (dealt.dealer, &dealt.signed.payload().commitment));
        let Some(old) = &self.old else {
            let commitments: Vec<&BivariateCommitment> = dealings.map(|(_, commitment)| commitment).collect();
            let commitment = sum_of_commitments(&commitments).map_err(|error| error.to_string())?;
            let genesis = self.proposal.genesis(commitment).map_err(|error| error.to_string())?;
            return Ok(KeyGenerationMode::Genesis(Box::new(genesis)));
        };
        let dealings: Vec<_> =
            dealings.filter_map(|(dealer, commitment)| Some((old.index(dealer)?, commitment))).collect();
        let before = &old.view.constitution().commitment;
        let commitment = reshared_commitment(before, &dealings).map_err(|error| error.to_string())?;
        let message = ready(&old.view, old.change, &commitment);
        Ok(KeyGenerationMode::Shares(commitment, message))
    }

    /// Computes a member's key share from its rows, each paired with its dealer.
    pub(super) fn share(
        &self,
        rows: Vec<(u16, PolynomialRow)>,
    ) -> Result<KeyShare, threshold_signing::Error> {
        match &self.old {
            None => sum_of_rows(&rows.into_iter().map(|(_, row)| row).collect::<Vec<_>>()),
            Some(old) => {
                let rows: Vec<_> =
                    rows.into_iter().filter_map(|(dealer, row)| Some((old.index(dealer)?, row))).collect();
                reshared_share(&rows)
            }
        }
    }

    /// Whether members get new shares of an existing key.
    pub(super) const fn is_resharing(&self) -> bool {
        self.old.is_some()
    }

    /// What a [`KeyShareProof`](super::KeyShareProof) is called here.
    pub(super) const fn proof(&self) -> Kind {
        if self.is_resharing() { Kind::Ready } else { Kind::Proof }
    }
}

impl Old {
    /// The old index of a new member.
    fn index(&self, member: u16) -> Option<u16> {
        self.holders.get(usize::from(member)).copied().flatten()
    }
}

/// What the new shares with this commitment sign to show that they work.
pub(super) fn ready(view: &View, change: Digest, commitment: &PolynomialCommitment) -> Message {
    Message::Ready { cluster: view.cluster(), change, commitment: Digest::of(&commitment.to_bytes()) }
}

impl KeyGenerationMode {
    /// What a share signs to show that it works.
    pub(super) fn message(&self) -> Message {
        match self {
            Self::Genesis(genesis) => genesis.message(),
            Self::Shares(_, message) => *message,
        }
    }

    /// The digest by which a [`KeyShareProof`](super::KeyShareProof) names this result: the cluster's id, or the digest
    /// of the commitment.
    pub(super) fn digest(&self) -> Digest {
        match self {
            Self::Genesis(genesis) => Digest::new(*genesis.cluster().as_bytes()),
            Self::Shares(commitment, _) => Digest::of(&commitment.to_bytes()),
        }
    }

    /// The key under which this member's share verifies.
    pub(super) fn share_key(&self, member: u16) -> Option<SharePublicKey> {
        match self {
            Self::Genesis(genesis) => genesis.share_keys().get(usize::from(member)).copied(),
            Self::Shares(commitment, _) => Some(commitment.share_key(member)),
        }
    }

    /// The cluster's key.
    pub(super) fn public_key(&self) -> PublicKey {
        match self {
            Self::Genesis(genesis) => genesis.public_key(),
            Self::Shares(commitment, _) => commitment.public_key(),
        }
    }

    /// The evidence against the author of a proof whose share is invalid.
    pub(super) fn wrong_share(&self, proof: Vec<u8>) -> MisbehaviorKind {
        match self {
            Self::Genesis(genesis) => {
                MisbehaviorKind::WrongShare { genesis: genesis.bytes().to_vec(), proof }
            }
            Self::Shares(commitment, _) => {
                MisbehaviorKind::WrongNewShare { commitment: commitment.to_bytes(), proof }
            }
        }
    }
}
