//! What a ceremony produces: a fresh key, or new shares of the existing key. All that differs between the two is here.

use ed25519_dalek::VerifyingKey;

use super::attempt::LoggedDealing;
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
    old_key: Option<OldKey>,
}

/// The existing key that a resharing distributes anew.
#[derive(Clone)]
struct OldKey {
    change_digest: Digest,
    view: View,
    /// For each new member its index in the old view, if it was there.
    old_member_indices: Vec<Option<u16>>,
}

/// Whether a member dealt the secret that it must deal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DealtSecret {
    /// It dealt its old share, or any secret if the key is new.
    Valid,
    /// It dealt [`lost_share_marker`], because it has lost its old share.
    Lost,
    /// It dealt another value.
    Wrong,
}

/// The value that a member deals if it has lost its old share: the number 1, which all can recognize, so that nobody
/// waits for that member.
fn lost_share_marker() -> Option<KeyShare> {
    let mut one = [0; 32];
    one[31] = 1;
    KeyShare::from_bytes(&one).ok()
}

/// The result of the qualified dealings.
#[derive(Clone)]
pub(super) enum GeneratedKey {
    /// A genesis with a fresh key.
    Genesis(Box<View>),
    /// New shares of an existing key: the commitment to them, and the message that they sign as proof.
    Shares(PolynomialCommitment, Message),
}

impl KeyGenerationPlan {
    /// The key of a new cluster.
    pub(super) const fn for_new_key(proposal: Proposal) -> Self {
        Self { proposal, old_key: None }
    }

    /// New shares for the members after this change.
    pub(super) fn for_resharing(change: &Change, trust: &Trust) -> Result<Self, config_change::Error> {
        let view = change.check(trust)?.clone();
        let old_member_indices = change.old_member_indices(&view).collect();
        Ok(Self {
            proposal: change.next().clone(),
            old_key: Some(OldKey { change_digest: change.digest(), view, old_member_indices }),
        })
    }

    /// The digest of the proposal or change, to which every message is bound.
    pub(super) fn digest(&self) -> Digest {
        self.old_key.as_ref().map_or_else(|| self.proposal.digest(), |old| old.change_digest)
    }

    /// Checks that a message is bound to this proposal or change.
    pub(super) fn check_digest(&self, found: Digest) -> Result<(), MessageRejection> {
        let expected = self.digest();
        match self.old_key {
            _ if found == expected => Ok(()),
            None => Err(MessageRejection::Proposal { expected, found }),
            Some(_) => Err(MessageRejection::Change { expected, found }),
        }
    }

    /// Returns the key of `signer_id` if it may start an attempt: an operator's, or a member's if there are no
    /// operators. In a resharing, those of the old view apply, and any other signer is rejected as `UnauthorizedStarter`.
    pub(super) fn initiator_key(&self, signer_id: KeyId) -> Result<VerifyingKey, MessageRejection> {
        if let Some(old) = &self.old_key {
            let (signers, _) = upgrade::signers(&old.view);
            let signer = signers.into_iter().find(|key| crate::crypto::cert_chain::key_id(key) == signer_id);
            return signer.ok_or(MessageRejection::UnauthorizedStarter { found: signer_id });
        }
        let operators = self.proposal.draft().operators.len();
        let key = match operators {
            0 => self.member_key(signer_id),
            _ => self.proposal.operator(signer_id).copied(),
        };
        key.ok_or(MessageRejection::NoOperator { operators, found: signer_id })
    }

    /// The identity key with this digest, if it is a member's.
    fn member_key(&self, key_id: KeyId) -> Option<VerifyingKey> {
        let (member, _) = self.proposal.member(self.proposal.index_of(key_id)?)?;
        Some(member.identity)
    }

    /// The error for a begin message that arrives after the qualified set is signed, or after the ceremony is `done`.
    pub(super) const fn refuse_begin(&self, attempt: u32, done: bool) -> MessageRejection {
        match (&self.old_key, done) {
            (None, false) => MessageRejection::Fixed { attempt },
            (None, true) => MessageRejection::Finished { attempt },
            (Some(_), false) => MessageRejection::SharesFixed { attempt },
            (Some(_), true) => MessageRejection::SharesMade { attempt },
        }
    }

    /// How many members have to take part to the end: then `q` of them are honest, and have working shares.
    pub(super) const fn min_participants(&self) -> usize {
        self.proposal.quorum().q() + self.proposal.quorum().f()
    }

    /// The minimum number of dealings. A new key requires `f + 1`, so that one is from an honest member; with `f = 0`
    /// it requires two (unless there is only one member), so that nobody holds the whole key. A resharing requires the
    /// old threshold.
    pub(super) fn min_dealings(&self) -> usize {
        let quorum = self.proposal.quorum();
        match &self.old_key {
            None => (quorum.f() + 1).max(quorum.n().min(2)),
            Some(old) => old.view.quorum().q(),
        }
    }

    /// How many dealings to wait for, if `dealers` participants may deal. For a new key, all but `f`. For a resharing,
    /// enough to tolerate `f` old members that deal incorrectly or have lost their share, but at most `dealers`.
    pub(super) fn expected_dealings(&self, dealers: usize) -> usize {
        match &self.old_key {
            None => dealers - self.proposal.quorum().f(),
            Some(old) => dealers.min(old.view.quorum().q() + old.view.quorum().f()),
        }
    }

    /// Selects the qualified dealings from the eligible ones, in log order. A resharing uses only as many as the old
    /// threshold.
    pub(super) fn select_qualified<T>(&self, mut eligible: Vec<T>) -> Vec<T> {
        if self.old_key.is_some() {
            eligible.truncate(self.min_dealings());
        }
        eligible
    }

    /// Whether `member` may deal: every member for a new key, and in a resharing those that should have an old share.
    pub(super) fn may_deal(&self, member: u16) -> bool {
        self.old_key.as_ref().is_none_or(|old| old.old_index_of(member).is_some())
    }

    /// The secret that `member` deals: `None` for a fresh one, else its old share, or [`lost_share_marker`] without
    /// one.
    pub(super) fn secret_to_deal(&self, member: u16, share: Option<&KeyShare>) -> Option<KeyShare> {
        let key = self.old_share_key(member)?;
        let share = share.filter(|share| share.public_share() == key);
        share.and_then(|share| KeyShare::from_bytes(&share.to_bytes()).ok()).or_else(lost_share_marker)
    }

    /// The public key of the old share of `member`; `None` if it had none, or the key is new.
    fn old_share_key(&self, member: u16) -> Option<SharePublicKey> {
        let old = self.old_key.as_ref()?;
        old.view.share_keys().get(usize::from(old.old_index_of(member)?)).copied()
    }

    /// Checks the secret that `member` dealt, using the constant term of its commitment.
    pub(super) fn check_dealt_secret(&self, member: u16, commitment: &BivariateCommitment) -> DealtSecret {
        match (self.old_share_key(member), commitment.constant()) {
            (None, _) => DealtSecret::Valid,
            (Some(expected), found) if expected == found => DealtSecret::Valid,
            (_, found) if lost_share_marker().is_some_and(|marker| marker.public_share() == found) => {
                DealtSecret::Lost
            }
            _ => DealtSecret::Wrong,
        }
    }

    /// Combines these dealings into a genesis, or into the commitment to new shares.
    pub(super) fn combine_dealings<'a>(
        &self,
        dealings: impl Iterator<Item = &'a LoggedDealing>,
    ) -> Result<GeneratedKey, String> {
        let dealings = dealings.map(|dealing| (dealing.dealer, &dealing.signed.payload().commitment));
        let Some(old) = &self.old_key else {
            let commitments: Vec<&BivariateCommitment> = dealings.map(|(_, commitment)| commitment).collect();
            let commitment = sum_of_commitments(&commitments).map_err(|error| error.to_string())?;
            let genesis = self.proposal.genesis(commitment).map_err(|error| error.to_string())?;
            return Ok(GeneratedKey::Genesis(Box::new(genesis)));
        };
        let dealings: Vec<_> = dealings
            .filter_map(|(dealer, commitment)| Some((old.old_index_of(dealer)?, commitment)))
            .collect();
        let old_commitment = &old.view.constitution().commitment;
        let commitment = reshared_commitment(old_commitment, &dealings).map_err(|error| error.to_string())?;
        let message = new_share_proof_message(&old.view, old.change_digest, &commitment);
        Ok(GeneratedKey::Shares(commitment, message))
    }

    /// Computes a member's key share from its rows, each paired with its dealer.
    pub(super) fn compute_share(
        &self,
        rows: Vec<(u16, PolynomialRow)>,
    ) -> Result<KeyShare, threshold_signing::Error> {
        match &self.old_key {
            None => sum_of_rows(&rows.into_iter().map(|(_, row)| row).collect::<Vec<_>>()),
            Some(old) => {
                let rows: Vec<_> = rows
                    .into_iter()
                    .filter_map(|(dealer, row)| Some((old.old_index_of(dealer)?, row)))
                    .collect();
                reshared_share(&rows)
            }
        }
    }

    /// Whether members get new shares of an existing key.
    pub(super) const fn is_resharing(&self) -> bool {
        self.old_key.is_some()
    }

    /// The kind under which a [`KeyShareProof`](super::KeyShareProof) is reported: `Ready` is its name in a resharing.
    pub(super) const fn proof_kind(&self) -> Kind {
        if self.is_resharing() { Kind::Ready } else { Kind::Proof }
    }
}

impl OldKey {
    /// The old index of a new member.
    fn old_index_of(&self, member: u16) -> Option<u16> {
        self.old_member_indices.get(usize::from(member)).copied().flatten()
    }
}

/// The message that the new shares with this commitment sign, to prove that they work.
pub(super) fn new_share_proof_message(
    view: &View,
    change: Digest,
    commitment: &PolynomialCommitment,
) -> Message {
    Message::Ready { cluster: view.cluster(), change, commitment: Digest::of(&commitment.to_bytes()) }
}

impl GeneratedKey {
    /// The message that each share signs to prove that it works.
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

    /// The public key of the share of `member`.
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
    pub(super) fn wrong_share_evidence(&self, proof: Vec<u8>) -> MisbehaviorKind {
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
