//! Verifying a log, record by record.
//!
//! # Specification
//!
//! - **order**: sequences are consecutive, times never decrease, and a leaf of round 1 has its entry's time.
//! - **tree**: the leaves yield the size and root that each entry declares (RFC 9162).
//! - **votes**: each is signed by a member of its epoch's view, for this entry and for exactly the leaves listed with
//!   it.
//! - **statements**: NRO and evidence are those that the leaf names, and are valid at its time, as in a proof. Released
//!   was recorded before the deadline, Expired not before the deadline plus the grace period. Statements are missing
//!   only if the view's retention period allowed their deletion, at a time that is not in the future.
//! - **acknowledgements**: each is signed by a member, for this leaf.
//! - **token**: it is the cluster's, for this exchange and verdict.
//! - **once**: an exchange has one leaf in each round, its rounds are consecutive, and it has tokens for at most one
//!   verdict.
//!
//! A leaf may lack a quorum certificate, a token or both: a server that installed a snapshot has no earlier votes, and
//! a token is created on request. Such leaves are counted, as are those that no signature supports at all. A vote from
//! a member whose log has another root is not an error in this log, and is reported as a note.
//!
//! # Guarantees
//!
//! Any change to any field of any record is detected, unless the changed record is also true
//! (`tests/promises/evidence_log.rs`: `no_changed_field_passes`). Memory use is 48 bytes for each leaf, to detect
//! exchanges that are decided twice, unless the caller takes that data ([`Verifier::take_seen`]), plus a bounded number
//! of findings.

use std::collections::HashMap;

use super::duplicate_outcome_check::MailOutcomeSummary;
use super::{
    CheckKind, EncodedToken, Entry, FileTrailer, Findings, Header, InvalidThresholdSignature,
    PendingSignatures, PositionInLog, Record, RecordCounts, SignedRoot, VerdictEvidence, VerificationResult,
};
use crate::cluster::cluster_config::View;
use crate::cluster::trust::Trust;
use crate::consensus::evidence_log_leaf::{Leaf, VotingRound};
use crate::consensus::voting_round::QuorumCertificateAck;
use crate::crypto::cose::{Payload, Signed};
use crate::crypto::merkle;
use crate::encoding::ids::{ClusterId, Digest, KeyId, Timestamp};
use crate::mail::evidence;
use crate::proofs::verify;

/// The entry whose evidence records are being read.
struct CurrentEntry {
    entry: Entry,
    leaf_hashes: Vec<Digest>,
    next_leaf: usize,
}

/// Verifies one log.
pub struct Verifier<'t> {
    view: &'t View,
    trust: &'t Trust,
    /// Identifies this log in a [`PendingSignatures`] batch that several logs share.
    log_number: usize,
    pub(super) result: VerificationResult,
    current_entry: Option<CurrentEntry>,
    pub(super) leaf_summaries: Vec<MailOutcomeSummary>,
    /// The latest claimed time of a deletion of evidence, and the leaf that it concerns.
    latest_evidence_deletion: Option<(Timestamp, PositionInLog)>,
}

impl<'t> Verifier<'t> {
    /// Creates a verifier for the log with this header; `log_number` says which of several logs it is. The result
    /// begins without a checkpoint (`vouched`), errors (`findings`) or other anomalies (`notes`).
    ///
    /// # Errors
    ///
    /// A message, if the log is not from the trusted cluster, or is from a view that the trust file does not have.
    pub fn new(header: Header, trust: &'t Trust, log_number: usize) -> Result<Self, String> {
        let (expected, found) = (trust.cluster(), header.cluster);
        if expected != found {
            return Err(format!("this is the log of cluster {found}, but the trust file is for {expected}"));
        }
        let view = trust.view_of(header.epoch).ok_or_else(|| {
            let newest = trust.view().epoch();
            format!(
                "the log is from epoch {}, but the trust file only covers epochs up to {newest}: get the newest trust \
                 file with `fairpostctl change fetch`, or from an operator",
                header.epoch
            )
        })?;
        let (expected, found) = (view.digest(), header.view);
        if expected != found {
            return Err(format!(
                "the log is from cluster configuration {found}, but the trust file has configuration {expected} with \
                 the same epoch number"
            ));
        }
        if view.member_by_name(&header.node).is_none() {
            return Err(format!(
                "the log is from server {:?}, which is not a member in that epoch",
                header.node
            ));
        }
        let result = VerificationResult {
            log: header.log.clone(),
            sequence: header.sequence,
            time: Timestamp::EPOCH,
            counts: RecordCounts::default(),
            vouched: None,
            findings: Findings::default(),
            notes: Findings::default(),
            header,
        };
        Ok(Self {
            view,
            trust,
            log_number,
            result,
            current_entry: None,
            leaf_summaries: Vec::new(),
            latest_evidence_deletion: None,
        })
    }

    /// Sets the time of the preceding entry, for verifying a section of a log. The header says where the section
    /// begins.
    #[must_use]
    pub const fn after(mut self, time: Timestamp) -> Self {
        self.result.time = time;
        self
    }

    /// Merges the results of the log's next section, as if this verifier had processed its records. The section's
    /// tokens must have been verified.
    /// `notes` are the anomalies that are not errors.
    pub fn append(&mut self, section: Self) {
        let (
            result,
            VerificationResult { log, sequence, time, counts, vouched: checkpoint, findings, notes, .. },
        ) = (&mut self.result, section.result);
        (result.log, result.sequence, result.time, result.vouched) =
            (log, sequence, time, checkpoint.or(result.vouched));
        result.counts.add(&counts);
        result.findings.append(findings);
        result.notes.append(notes);
        self.leaf_summaries.extend(section.leaf_summaries);
        if section.latest_evidence_deletion.map(|(deleted_at, _)| deleted_at)
            > self.latest_evidence_deletion.map(|(deleted_at, _)| deleted_at)
        {
            self.latest_evidence_deletion = section.latest_evidence_deletion;
        }
    }

    /// How much has been checked so far.
    pub const fn counts(&self) -> &RecordCounts {
        &self.result.counts
    }

    /// Processes the next record after the header, and adds its token to `tokens`.
    pub fn take(&mut self, record: Record, tokens: &mut PendingSignatures) {
        match record {
            // `Reader` rejects a second header.
            Record::Header(_) => {}
            Record::Entry(entry) => self.check_entry(entry),
            Record::Kept(leaf_evidence) => {
                if let Some((index, leaf)) = self.check_leaf_evidence(&leaf_evidence, false)
                    && let Some(token) = leaf_evidence.token
                {
                    tokens.add(self.log_number, index, leaf.exchange, leaf.verdict, token);
                }
            }
            Record::End(end) => self.check_trailer(&end),
        }
    }

    /// Like `take`, but verifies neither the token nor the parties' signatures. The caller must have seen the same
    /// leaf, with the same token and with its statements, in a valid log of this epoch.
    pub fn take_verified(&mut self, leaf_evidence: &VerdictEvidence<EncodedToken>) {
        self.check_leaf_evidence(leaf_evidence, true);
    }

    /// Records that a token failed verification.
    pub fn refuse(&mut self, invalid_token: &InvalidThresholdSignature) {
        let InvalidThresholdSignature { index, exchange, verdict, .. } = *invalid_token;
        if let Some(summary) = self.summary_at(index) {
            summary.has_token = false;
        }
        let position = PositionInLog { sequence: None, index: Some(index), exchange: Some(exchange) };
        let problem = format!("the cluster's threshold signature on the verdict {verdict} does not verify");
        self.result.findings.add(CheckKind::Token, position, problem);
    }

    fn summary_at(&mut self, index: u64) -> Option<&mut MailOutcomeSummary> {
        let offset = index.checked_sub(self.leaf_summaries.first()?.leaf_index)?;
        self.leaf_summaries.get_mut(usize::try_from(offset).ok()?)
    }

    pub(super) fn add_finding(&mut self, check: CheckKind, position: PositionInLog, problem: String) {
        self.result.findings.add(check, position, problem);
    }

    fn check_entry(&mut self, entry: Entry) {
        let position = PositionInLog { sequence: Some(entry.sequence), ..PositionInLog::default() };
        let (expected, found) = (self.result.sequence.saturating_add(1), entry.sequence);
        if expected != found {
            self.add_finding(
                CheckKind::Order,
                position,
                format!("expected entry {expected}, found entry {found}"),
            );
        }
        let (previous_time, time) = (self.result.time, entry.time);
        if time < previous_time {
            let problem = format!(
                "the log entry's time, {time}, is earlier than the previous entry's, {previous_time}"
            );
            self.add_finding(CheckKind::Order, position, problem);
        }
        let mut leaf_hashes = Vec::with_capacity(entry.leaves.len());
        for (leaf, index) in entry.leaves.iter().zip(self.result.log.size()..) {
            let position = PositionInLog { index: Some(index), exchange: Some(leaf.exchange), ..position };
            if leaf.round == VotingRound::FIRST && leaf.time != time {
                let problem = format!(
                    "the record of a mail's outcome should have its log entry's time, {time}, but has {}",
                    leaf.time
                );
                self.add_finding(CheckKind::Order, position, problem);
            }
            let hash = leaf.hash();
            self.result.log.push(hash);
            leaf_hashes.push(hash);
        }
        let (size, root) = (self.result.log.size(), self.result.log.root());
        if (entry.log_size, entry.log_root) != (size, root) {
            let problem = format!(
                "the log's records give size {size} and Merkle root {root}, but the entry declares size {} and root {}",
                entry.log_size, entry.log_root
            );
            self.add_finding(CheckKind::Tree, position, problem);
        }
        (self.result.sequence, self.result.time) = (entry.sequence, time);
        self.result.counts.entries += 1;
        self.result.counts.leaves += entry.leaves.len() as u64;
        let has_quorum = self.check_votes(&entry, &leaf_hashes, position);
        let first_index = size.saturating_sub(entry.leaves.len() as u64);
        let summaries = entry.leaves.iter().enumerate().map(|(offset, leaf)| MailOutcomeSummary {
            exchange: leaf.exchange,
            leaf_index: first_index.saturating_add(offset as u64),
            round: leaf.round,
            verdict: leaf.verdict,
            has_token: false,
            evidence_deleted: false,
            has_quorum_votes: has_quorum.get(offset).copied().unwrap_or_default(),
        });
        self.leaf_summaries.extend(summaries);
        self.current_entry = Some(CurrentEntry { entry, leaf_hashes, next_leaf: 0 });
    }

    /// Verifies the votes on an entry, and records it as the latest checkpoint (`vouched`) if a quorum signed this
    /// log's root. A vote for another root is only noted as an anomaly. Returns for each leaf whether a quorum voted
    /// for it.
    fn check_votes(&mut self, entry: &Entry, leaf_hashes: &[Digest], position: PositionInLog) -> Vec<bool> {
        let size_and_root = (self.result.log.size(), self.result.log.root());
        let mut votes_per_leaf = vec![0_usize; leaf_hashes.len()];
        let mut votes_for_root = 0;
        // Cached by bitmap, because most members vote for the same leaves.
        let mut ballot_roots: HashMap<&[u8], Digest> = HashMap::new();
        for ballot in &entry.votes {
            self.result.counts.votes += 1;
            let (vote, signer) = (ballot.vote.payload(), *ballot.vote.signer());
            let name = match self.verify_signer(signer, vote.epoch, vote.cluster, &ballot.vote) {
                Ok(name) => name,
                Err(problem) => {
                    self.add_finding(
                        CheckKind::Votes,
                        position,
                        format!("the vote of {signer} is invalid: {problem}"),
                    );
                    continue;
                }
            };
            if vote.sequence != entry.sequence {
                let problem = format!(
                    "{name}'s vote is stored with this log entry, but is for entry {}",
                    vote.sequence
                );
                self.add_finding(CheckKind::Votes, position, problem);
                continue;
            }
            let ballot_root = || merkle::root(&ballot.chosen(leaf_hashes));
            let found = *ballot_roots.entry(&ballot.leaves).or_insert_with(ballot_root);
            if found != vote.ballot {
                let problem = format!(
                    "{name}'s vote is signed for the Merkle root {}, but the mail outcomes that it lists \
                     hash to {found}",
                    vote.ballot
                );
                self.add_finding(CheckKind::Votes, position, problem);
                continue;
            }
            if (vote.log_size, vote.log_root) == size_and_root {
                votes_for_root += 1;
            } else {
                let problem = format!(
                    "{name} signed another log, of size {} and Merkle root {}; this log has size {} and root {}",
                    vote.log_size, vote.log_root, size_and_root.0, size_and_root.1
                );
                self.result.notes.add(CheckKind::Votes, position, problem);
            }
            for (offset, count) in votes_per_leaf.iter_mut().enumerate() {
                *count += usize::from(ballot.has(offset));
            }
        }
        let q = self.view.quorum().q();
        if votes_for_root >= q {
            let (sequence, (size, root)) = (entry.sequence, size_and_root);
            self.result.vouched = Some(SignedRoot { sequence, size, root, members: votes_for_root });
        }
        let has_quorum: Vec<bool> = votes_per_leaf.into_iter().map(|count| count >= q).collect();
        self.result.counts.certified += has_quorum.iter().filter(|has_quorum| **has_quorum).count() as u64;
        has_quorum
    }

    /// Verifies a member's signature, and returns the member's name.
    fn verify_signer<P: Payload<Signer = KeyId>>(
        &self,
        signer: KeyId,
        epoch: u32,
        cluster: ClusterId,
        signed: &Signed<P>,
    ) -> Result<String, String> {
        if cluster != self.trust.cluster() {
            return Err(format!(
                "expected a message signed for cluster {}, but it is for cluster {cluster}",
                self.trust.cluster()
            ));
        }
        let view = self
            .trust
            .view_of(epoch)
            .ok_or_else(|| format!("the trust file has no cluster configuration for epoch {epoch}"))?;
        let (_, member) = view
            .member_by_key(signer)
            .ok_or_else(|| format!("the signer is not a member in epoch {epoch}"))?;
        signed.verify(&member.identity).map_err(|error| error.to_string())?;
        Ok(member.name.clone())
    }

    /// Checks the parties' signed messages (`Statements`) and the acknowledgements of the entry's next leaf. Returns
    /// that leaf and its index.
    fn check_leaf_evidence<T>(
        &mut self,
        leaf_evidence: &VerdictEvidence<T>,
        is_verified: bool,
    ) -> Option<(u64, Leaf)> {
        // `Reader` returns evidence records only after their entry.
        let current = self.current_entry.as_mut()?;
        let (sequence, offset) = (current.entry.sequence, current.next_leaf);
        let (leaf, hash) = (*current.entry.leaves.get(offset)?, *current.leaf_hashes.get(offset)?);
        current.next_leaf += 1;
        let first_index = self.result.log.size().saturating_sub(current.leaf_hashes.len() as u64);
        let index = first_index.saturating_add(offset as u64);
        let position =
            PositionInLog { sequence: Some(sequence), index: Some(index), exchange: Some(leaf.exchange) };
        if leaf_evidence.index != index {
            let problem = format!(
                "expected the evidence for log record {index}, found that for record {}",
                leaf_evidence.index
            );
            self.add_finding(CheckKind::Order, position, problem);
        }
        if leaf.round > VotingRound::FIRST {
            self.result.counts.later_rounds += 1;
        }
        if let Err(problem) = self.check_party_messages(&leaf, leaf_evidence, is_verified) {
            self.add_finding(CheckKind::Statements, position, problem);
        }
        if let Some(deleted_at) = leaf_evidence.dropped
            && self.latest_evidence_deletion.is_none_or(|(last, _)| deleted_at > last)
        {
            self.latest_evidence_deletion = Some((deleted_at, position));
        }
        for signed in &leaf_evidence.acknowledgements {
            self.result.counts.acknowledgements += 1;
            if let Err(problem) = self.check_acknowledgement(&leaf, hash, signed) {
                let problem =
                    format!("the signed acknowledgement of member {} is invalid: {problem}", signed.signer());
                self.add_finding(CheckKind::Acknowledgements, position, problem);
            }
        }
        if let Some(summary) = self.summary_at(index) {
            (summary.has_token, summary.evidence_deleted) =
                (leaf_evidence.token.is_some(), leaf_evidence.nro.is_none());
        }
        self.result.counts.tokens += u64::from(leaf_evidence.token.is_some());
        Some((index, leaf))
    }

    /// Checks that the parties' signed messages justify the leaf, or were deleted (`dropped`) only after the retention
    /// period.
    fn check_party_messages<T>(
        &mut self,
        leaf: &Leaf,
        leaf_evidence: &VerdictEvidence<T>,
        is_verified: bool,
    ) -> Result<(), String> {
        let Some(nro) = &leaf_evidence.nro else {
            self.result.counts.dropped += 1;
            let retain_until = leaf.time.plus(self.view.parameters().retention);
            return match leaf_evidence.dropped {
                Some(deleted_at) if deleted_at >= retain_until => Ok(()),
                found => Err(format!(
                    "a mail's evidence was deleted too early: it must be kept until {retain_until}, but was deleted at \
                     {found:?}"
                )),
            };
        };
        self.result.counts.nros += 1;
        self.result.counts.evidence += u64::from(leaf_evidence.evidence.is_some());
        let evidence = leaf_evidence.evidence.as_deref();
        let (expected, found) = ((leaf.nro, leaf.evidence), (Digest::of(nro), evidence.map(Digest::of)));
        if expected != found {
            let describe = |(nro, evidence): (Digest, Option<Digest>)| {
                format!(
                    "NRO {nro} and evidence {}",
                    evidence.map_or("none".into(), |digest| digest.to_string())
                )
            };
            return Err(format!(
                "a mail's evidence does not match its recorded outcome, which has the digests of {}, but the log \
                 contains {}",
                describe(expected),
                describe(found)
            ));
        }
        // The leaf's digests have just tied these bytes to those that were verified.
        if is_verified {
            return Ok(());
        }
        let verified_evidence = evidence::check(self.view, leaf.verdict, nro, evidence, leaf.time)
            .map_err(|error| error.to_string())?;
        verify::check_leaf(self.view, leaf, &verified_evidence).map_err(|error| error.to_string())
    }

    fn check_acknowledgement(
        &self,
        leaf: &Leaf,
        hash: Digest,
        signed: &Signed<QuorumCertificateAck>,
    ) -> Result<(), String> {
        let ack = signed.payload();
        self.verify_signer(*signed.signer(), ack.epoch, ack.cluster, signed)?;
        let (expected, found) = ((leaf.exchange, leaf.round, hash), (ack.exchange, ack.round, ack.leaf));
        if expected != found {
            return Err(format!(
                "a member acknowledged the wrong mail, voting round or outcome: found {found:?}, expected {expected:?}"
            ));
        }
        Ok(())
    }

    /// Checks that the log ends where the trailer says, and at the last entry that the header announces (`until`).
    fn check_trailer(&mut self, trailer: &FileTrailer) {
        let (sequence, size, root) = (self.result.sequence, self.result.log.size(), self.result.log.root());
        if (trailer.sequence, trailer.log_size, trailer.log_root) != (sequence, size, root) {
            let problem = format!(
                "the log ends at entry {sequence}, size {size} and Merkle root {root}, but its end record says entry \
                 {}, size {} and root {}",
                trailer.sequence, trailer.log_size, trailer.log_root
            );
            self.add_finding(CheckKind::End, PositionInLog::default(), problem);
        }
        let header = &self.result.header;
        if (header.until, header.size) != (sequence, size) {
            let problem = format!(
                "the header says that the log extends to entry {} and size {}, but it ends at entry {sequence} and \
                 size {size}",
                header.until, header.size
            );
            self.add_finding(CheckKind::End, PositionInLog::default(), problem);
        }
    }

    /// Finishes the verification, by checking in the leaves seen so far that each exchange is decided only once. All
    /// tokens must have been verified. `now` must come from the verifier's own clock: the log's author could choose a
    /// time that justifies deleting the parties' signed messages.
    pub fn finish(mut self, now: Timestamp) -> VerificationResult {
        let summaries = self.take_seen();
        self.check_once(summaries);
        if let Some((deleted_at, position)) = self.latest_evidence_deletion
            && deleted_at > now.plus(self.view.parameters().skew)
        {
            let problem = format!(
                "the signed statements are marked as deleted at {deleted_at}, which is in the future: this machine's \
                 clock says {now}"
            );
            self.add_finding(CheckKind::Statements, position, problem);
        }
        self.result
    }
}
