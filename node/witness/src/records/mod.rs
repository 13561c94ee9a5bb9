//! Which records from other members and from backups count, and when evidence may be erased.
//!
//! Whoever knows a token can write a record without a quorum certificate, with any epoch and time, and mark its
//! evidence as erased. Such a record establishes the verdict, and nothing else. With former members' keys, it can
//! have a quorum certificate too.

pub mod forwarded;
mod own;

use std::cell::RefCell;
use std::collections::HashMap;

use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, Span, Timestamp};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::os_rng;
use fairpost_proto::request::Method;
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::QuorumCertificate;

/// Verifies each token once, since several members usually send the same one.
#[derive(Default)]
pub struct TokenVerifier(RefCell<HashMap<Message, Token>>);

impl TokenVerifier {
    pub(crate) fn verify(&self, view: &View, mut tokens: Vec<(Message, Token)>) -> bool {
        let mut verified_tokens = self.0.borrow_mut();
        tokens.retain(|(message, token)| verified_tokens.get(message) != Some(token));
        let is_valid = match &tokens[..] {
            [] => true,
            [(message, token)] => view.public_key().verify(message, token).is_ok(),
            batch => view.public_key().verify_batch(batch, &mut os_rng()),
        };
        if is_valid {
            verified_tokens.extend(tokens);
        }
        is_valid
    }
}

/// Parses and verifies records of this view's epoch.
pub fn verify(
    view: &View,
    page: &[Vec<u8>],
    token_verifier: &TokenVerifier,
    now: Timestamp,
) -> Result<Vec<VerdictRecord>, String> {
    let records = page.iter().map(|bytes| VerdictRecord::parse(bytes).map_err(|error| error.to_string()));
    let records: Vec<_> = records.collect::<Result<_, _>>()?;
    let tokens = records.iter().map(|record| record.verify_except_token(view, now));
    let forgery_error =
        "a fetched delivery record has a threshold signature that was not made with the cluster's key";
    if token_verifier.verify(view, tokens.collect::<Result<_, _>>()?) {
        Ok(records)
    } else {
        Err(forgery_error.into())
    }
}

/// Orders the records of one exchange by what they prove. A token covers neither the time nor the epoch, so without a
/// quorum certificate both are one member's word, and so is an erasure that rests on them.
pub const fn evidence_rank(record: &VerdictRecord) -> (bool, bool) {
    stored_rank(record.certificate.is_some(), record.nro.is_some())
}

/// A stored record is replaced only by one of the same epoch with a higher rank.
pub const fn stored_rank(has_certificate: bool, has_evidence: bool) -> (bool, bool) {
    (has_certificate, has_evidence)
}

/// Whether a record of this `epoch` ends the search for a better one, for a member of the epoch after `previous_epoch`.
/// An erasure from before that does not: former members may have backdated a mail whose evidence still exists.
pub const fn is_final(
    (has_certificate, has_evidence): (bool, bool),
    epoch: u32,
    previous_epoch: u32,
) -> bool {
    has_certificate && (has_evidence || epoch >= previous_epoch)
}

/// The record with the higher [`evidence_rank`]; `current` in a tie.
pub(crate) fn better(current: Option<VerdictRecord>, other: Option<VerdictRecord>) -> Option<VerdictRecord> {
    other.into_iter().chain(current).max_by_key(evidence_rank)
}

pub(crate) fn is_proof(record: Option<&VerdictRecord>) -> bool {
    record.is_some_and(|record| record.certificate.is_some() && record.nro.is_some())
}

/// Whether the retention period that began at `time` has ended.
pub fn is_erasable(time: Timestamp, retention: Span, now: Timestamp) -> bool {
    time.plus(retention) <= now
}

/// Whether the retention period of a mail can have ended, judged only by the creation time that its sender signed.
pub(crate) fn may_be_erased(trust: &Trust, created: Timestamp, now: Timestamp) -> bool {
    let mut all_parameters =
        (0..=trust.view().epoch()).filter_map(|epoch| Some(trust.view_of(epoch)?.parameters()));
    all_parameters.any(|parameters| is_erasable(created, parameters.retention, now.plus(parameters.skew)))
}

/// Whether a server may answer from this record instead of looking for a better one. The answer may be that the
/// evidence was erased (`dropped`).
pub fn may_answer(
    record: &VerdictRecord,
    method: Method,
    trust: &Trust,
    created: Timestamp,
    now: Timestamp,
) -> bool {
    match (&record.certificate, record.dropped) {
        (Some(_), None) => true,
        // Judge an erasure by the mail's creation time: the record's own time may be uncertified, or forged with former
        // members' keys.
        (_, Some(_)) => may_be_erased(trust, created, now),
        (None, None) => method != Method::Proof,
    }
}

/// The command whose NRO and evidence have the digests in the leaf.
pub(crate) fn find_leaf_evidence(leaf: &Leaf, commands: &[ClientCommand]) -> Option<ClientCommand> {
    let digests =
        |command: &ClientCommand| (Digest::of(&command.nro), command.evidence.as_deref().map(Digest::of));
    let found = commands.iter().find(|command| digests(command) == (leaf.nro, leaf.evidence))?;
    Some(ClientCommand { verdict: leaf.verdict, ..found.clone() })
}

/// Makes a proof of the token in `token_record`, if the certificate is for its verdict and the evidence is among
/// `commands`.
pub(crate) fn assemble_proof(
    token_record: &VerdictRecord,
    certificate: &QuorumCertificate,
    commands: &[ClientCommand],
) -> Option<VerdictRecord> {
    let leaf = Some(*certificate.leaf()).filter(|leaf| leaf.verdict == token_record.leaf.verdict)?;
    let ClientCommand { nro, evidence, .. } = find_leaf_evidence(&leaf, commands)?;
    let (epoch, certificate, token) =
        (certificate.epoch()?, Some(certificate.to_bytes()), token_record.token);
    Some(VerdictRecord { epoch, leaf, nro: Some(nro), evidence, dropped: None, certificate, token })
}
