//! Combines the servers' signature shares into a verified token. No I/O.
//!
//! # Specification
//!
//! A server's response counts if it is consistent: a quorum certificate for a leaf of this exchange, and the NRO and
//! the evidence that the leaf names. Shares with the same verdict, NRO and evidence (rounds may differ) are grouped,
//! and `q` of them are combined without checking each. If the token is wrong, each is checked against its member's
//! public share in the view; the wrong ones are discarded, and their senders reported.
//!
//! Shares are those of the epoch that voted, which may be an earlier one than that of the members who are asked.
//!
//! # Guarantees
//!
//! - A returned token is the cluster's for this exchange and verdict, whatever the servers sent (test
//!   `a_wrong_share_is_done_without_and_its_giver_asked_last_from_then_on`).
//! - A server is reported only if it sent something invalid (same test).

use std::sync::Arc;

use fairpost_api::v1::{self, ProofParts, ShareParts};
use fairpost_proto::ids::{Digest, ExchangeId, Verdict};
use fairpost_proto::threshold_signing::{self, Message, SignatureShare, Token};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::QuorumCertificate;

use super::response;

/// A response type that can also be built locally from a combined token and its supporting data.
pub(super) trait FromCombinedSignature {
    /// Builds the response.
    fn of(parts: ShareParts, token: &Token) -> Self;
}

impl FromCombinedSignature for v1::Outcome {
    fn of(parts: ShareParts, token: &Token) -> Self {
        Self {
            state: parts.state,
            token: token.to_bytes().to_vec(),
            evidence: parts.evidence,
            ..Self::default()
        }
    }
}

impl FromCombinedSignature for ProofParts {
    fn of(ShareParts { state, nro, evidence, certificate, .. }: ShareParts, token: &Token) -> Self {
        Self { state, nro, evidence, certificate, token: token.to_bytes().to_vec() }
    }
}

/// The signature shares received so far for one exchange's token.
pub(super) struct ReceivedSignatureShares {
    trust: Arc<Trust>,
    exchange: ExchangeId,
    sets: Vec<Set>,
}

/// A token with its supporting data: the state, NRO, evidence and quorum certificate.
pub(super) type CombinedSignature = (ShareParts, Token);

/// What shares must agree on to be combined.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Ground {
    verdict: Verdict,
    nro: Digest,
    evidence: Option<Digest>,
    epoch: u32,
    /// How many shares of that epoch make a token.
    needed: usize,
}

/// Shares with the same `Ground`.
struct Set {
    ground: Ground,
    parts: ShareParts,
    /// For each share, its sender's index among the servers that are asked, and its index in the view that voted.
    shares: Vec<(usize, (u16, SignatureShare))>,
}

impl ReceivedSignatureShares {
    /// Creates an empty collection.
    pub(super) const fn new(trust: Arc<Trust>, exchange: ExchangeId) -> Self {
        Self { trust, exchange, sets: Vec::new() }
    }

    /// Checks and stores the share from the server at `place`, ignoring duplicates. The error says why it is invalid.
    pub(super) fn take(&mut self, place: usize, given: ShareParts) -> Result<(), String> {
        let (ground, share) = self.check(&given)?;
        let index = self.index(ground, place, &share)?;
        match self.sets.iter_mut().find(|set| set.ground == ground) {
            Some(set) if set.shares.iter().any(|(_, (held, _))| *held == index) => {}
            Some(set) => set.shares.push((place, (index, share))),
            None => self.sets.push(Set { ground, parts: given, shares: vec![(place, (index, share))] }),
        }
        Ok(())
    }

    /// Returns the token and its supporting data if there are enough valid shares, and the indexes of the servers whose
    /// shares are invalid, each with the reason.
    pub(super) fn combine(&mut self) -> (Option<CombinedSignature>, Vec<(usize, String)>) {
        let mut liars = Vec::new();
        let mut sets = std::mem::take(&mut self.sets);
        let mut made = None;
        for set in &mut sets {
            while set.shares.len() >= set.ground.needed && made.is_none() {
                let ground = set.ground;
                made = self.token(set).map(|token| (set.parts.clone(), token));
                let before = set.shares.len();
                if made.is_none() {
                    set.shares.retain(|(place, (index, share))| match self.verify(ground, *index, share) {
                        Ok(()) => true,
                        Err(lie) => {
                            liars.push((*place, lie));
                            false
                        }
                    });
                }
                if set.shares.len() == before {
                    break;
                }
            }
        }
        self.sets = sets;
        (made, liars)
    }

    /// How many shares make a token.
    pub(super) fn needed(&self) -> usize {
        let fullest = self.sets.iter().max_by_key(|set| set.shares.len());
        fullest.map_or(self.trust.view().quorum().q(), |set| set.ground.needed)
    }

    /// The size of the largest set of matching shares.
    pub(super) fn found(&self) -> usize {
        self.sets.iter().map(|set| set.shares.len()).max().unwrap_or_default()
    }

    fn check(&self, given: &ShareParts) -> Result<(Ground, SignatureShare), String> {
        let verdict = response::verdict(given.state())?;
        let certificate = QuorumCertificate::parse(&given.certificate).map_err(|error| error.to_string())?;
        let leaf = *certificate.leaf();
        if leaf.exchange != self.exchange {
            return Err(format!(
                "the server's quorum certificate is about the mail with exchange ID {}, not {}",
                leaf.exchange, self.exchange
            ));
        }
        if leaf.verdict != verdict {
            return Err(format!(
                "the server reports the mail's outcome as {verdict}, but the quorum's signed votes are for the \
                 outcome {}",
                leaf.verdict
            ));
        }
        let evidence = Some(&given.evidence).filter(|bytes| !bytes.is_empty()).map(|bytes| Digest::of(bytes));
        let found = (Digest::of(&given.nro), evidence);
        if found != (leaf.nro, leaf.evidence) {
            return Err(format!(
                "the evidence that the server sent is not what the quorum voted on: the votes are for the digests \
                 {:?}, but the evidence has {found:?}",
                (leaf.nro, leaf.evidence)
            ));
        }
        let epoch = certificate.epoch().unwrap_or_default();
        let view = self.trust.view_of(epoch).ok_or_else(|| {
            format!("the votes that the server sent are from a cluster configuration (epoch {epoch}) that is not in \
                the trust file")
        })?;
        certificate.check(view).map_err(|error| error.to_string())?;
        let share = SignatureShare::parse(&given.share).map_err(|error| error.to_string())?;
        Ok((
            Ground { verdict, nro: leaf.nro, evidence: leaf.evidence, epoch, needed: view.quorum().q() },
            share,
        ))
    }

    /// Whose share this is in the view that voted. Members have other indexes in an earlier view, so there the share
    /// itself has to tell.
    fn index(&self, ground: Ground, place: usize, share: &SignatureShare) -> Result<u16, String> {
        if ground.epoch == self.trust.view().epoch() {
            return u16::try_from(place).map_err(|error| error.to_string());
        }
        let members = self.trust.view_of(ground.epoch).map_or(0, |view| view.members().len());
        let index = (0..).take(members).find(|index| self.verify(ground, *index, share).is_ok());
        index.ok_or_else(|| format!("the signature share is not from a member of epoch {}", ground.epoch))
    }

    fn message(&self, verdict: Verdict) -> Message {
        Message::Verdict { cluster: self.trust.cluster(), verdict, exchange: self.exchange }
    }

    fn token(&self, Set { ground, shares, .. }: &Set) -> Option<Token> {
        let shares: Vec<_> = shares.iter().map(|(_, share)| *share).collect();
        let token = threshold_signing::combine(ground.needed, &shares).ok()?;
        self.trust.public_key().verify(&self.message(ground.verdict), &token).is_ok().then_some(token)
    }

    fn verify(&self, ground: Ground, index: u16, share: &SignatureShare) -> Result<(), String> {
        let key = self.trust.view_of(ground.epoch).and_then(|view| view.share_keys().get(usize::from(index)));
        let key = key.ok_or("the signature share is from an unknown member")?;
        key.verify(&self.message(ground.verdict), share).map_err(|error| error.to_string())
    }
}
