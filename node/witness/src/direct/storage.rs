//! What a member stores for direct rounds, and reads back.

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;

use super::rules::is_direct;
use crate::messages::advance::MAX_BYTES;
use crate::signing::engine::{SignedMessageRebuilder, Storage};
use crate::signing::persistent_state::{ReceiptArrivalRecord, StoredPaxosPromise};

/// What direct rounds read besides [`Storage`].
pub trait DirectStorage: Storage {
    /// The signature number of this member's vote in a direct round.
    fn direct_vote_number(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<u64>, Self::Error>;
    /// The encoded revocation of the certificate with this SHA-256, if the ledger has it.
    fn logged_revocation(&self, certificate: &Digest) -> Result<Option<Vec<u8>>, Self::Error>;
}

#[derive(Clone, Copy, Debug)]
pub struct DirectVote {
    pub leaf: Leaf,
    pub signature_number: u64,
    /// The mail's creation time, which raises [`Storage::latest_direct_creation`].
    pub created: Timestamp,
}

/// What one step stores for one mail. Each field names the method that must return it afterwards.
#[derive(Clone, Debug)]
pub struct DirectWrite {
    pub exchange: ExchangeId,
    /// With its certificate's SHA-256. It is stored like a confirmed revocation, and put into force at each start.
    pub revocation: Option<(Digest, Vec<u8>)>,
    /// [`Storage::receipt`]. It replaces any stored receipt.
    pub receipt: Option<ReceiptArrivalRecord>,
    /// [`Storage::bundle_evidence`], in addition to what that has.
    pub evidence: Vec<ClientCommand>,
    /// [`Storage::received_bundle`].
    pub certificate: Option<QuorumCertificate>,
    /// [`Storage::acknowledgements`]: a quorum's, for this round.
    pub acknowledgements: Option<(VotingRound, Vec<Signed<QuorumCertificateAck>>)>,
    /// [`Storage::acknowledged_leaf`]: this member's own, with its signature number.
    pub acknowledged: Option<(Leaf, u64)>,
    /// [`Storage::prior_signatures`], [`Storage::voted_round`] and [`DirectStorage::direct_vote_number`].
    pub vote: Option<DirectVote>,
    /// [`Storage::stored_promise`], and the promise in [`Storage::prior_signatures`].
    pub statement: Option<(VotingRound, StoredPaxosPromise)>,
    /// [`Storage::token`]. It is verified, and need not be synced.
    pub token: Option<(Verdict, Token)>,
}

impl DirectWrite {
    pub(super) const fn new(exchange: ExchangeId) -> Self {
        Self {
            exchange,
            revocation: None,
            receipt: None,
            evidence: Vec::new(),
            certificate: None,
            acknowledgements: None,
            acknowledged: None,
            vote: None,
            statement: None,
            token: None,
        }
    }

    /// Whether the server must from now on drive this mail, until one of its drivers has had an outcome. A Byzantine
    /// member could otherwise collect signatures now, and use them after a revocation.
    pub const fn needs_driver(&self) -> bool {
        let has_signature = self.vote.is_some() || self.statement.is_some() || self.acknowledged.is_some();
        has_signature || self.certificate.is_some() && self.token.is_none()
    }

    /// Whether the next epoch must be told of this mail.
    pub const fn must_be_handed_over(&self) -> bool {
        self.needs_driver() || self.certificate.is_some() || self.receipt.is_some()
    }

    pub(super) const fn is_empty(&self) -> bool {
        !self.must_be_handed_over()
            && self.revocation.is_none()
            && self.evidence.is_empty()
            && self.acknowledgements.is_none()
            && self.token.is_none()
    }
}

impl<F: Storage> SignedMessageRebuilder<F> {
    /// The mail's record if it is **settled**: this member has its token and a quorum certificate for that verdict.
    pub fn settled_record(&self, exchange: &ExchangeId) -> Result<Option<VerdictRecord>, F::Error> {
        Ok(self.verdict_record(exchange)?.filter(|record| record.certificate.is_some()))
    }

    /// Whether this member has promised a direct round of the mail, or has the quorum certificate of one. It then gives
    /// no statement for the log, and the leader owes nothing for the mail.
    pub fn has_left_log(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        let storage = self.storage();
        Ok(storage.prior_signatures(exchange, VotingRound::FIRST)?.promised.is_some_and(is_direct)
            || storage
                .received_bundle(exchange)?
                .is_some_and(|certificate| is_direct(certificate.leaf().round)))
    }
}

impl<F: DirectStorage> SignedMessageRebuilder<F> {
    /// The encoded revocation that forbids the first of these commands that has one.
    pub(super) fn revocation_against<'c>(
        &self,
        commands: impl IntoIterator<Item = &'c ClientCommand>,
    ) -> Result<Option<Vec<u8>>, F::Error> {
        let revocations = self.storage().revocations();
        let find_revoked = |command: &ClientCommand| {
            revocations.find_revoked(command.verdict, &command.nro, command.evidence.as_deref())
        };
        let Some(certificate) = commands.into_iter().find_map(find_revoked) else { return Ok(None) };
        let revocation = match revocations.synced_revocation(&certificate) {
            Some(revocation) => Some(revocation.to_vec()),
            None => self.storage().logged_revocation(&certificate)?,
        };
        // A huge CRL must not push the whole message over its limit.
        Ok(revocation.filter(|revocation| revocation.len() <= MAX_BYTES / 2))
    }
}
