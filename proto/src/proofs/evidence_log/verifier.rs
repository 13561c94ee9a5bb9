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
    CheckKind, Entry, FileTrailer, Findings, Header, InvalidThresholdSignature, PendingSignatures,
    PositionInLog, Record, RecordCounts, SignedRoot, VerdictEvidence, VerificationResult,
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

/// The entry whose leaves' records come.
struct Open {
    entry: Entry,
    hashes: Vec<Digest>,
    place: usize,
}

/// Verifies one log.
pub struct Verifier<'t> {
    view: &'t View,
    trust: &'t Trust,
    /// Which of several logs this is, for the tokens.
    log: usize,
    pub(super) verified: VerificationResult,
    entry: Option<Open>,
    pub(super) seen: Vec<MailOutcomeSummary>,
    /// The last time at which statements are said to have been dropped, and whose.
    dropped: Option<(Timestamp, PositionInLog)>,
}

impl<'t> Verifier<'t> {
    /// Creates a verifier for the log with this header; `log` says which of several it is.
    ///
    /// # Errors
    ///
    /// A message, if the log is not from the trusted cluster, or is from a view that the trust file does not have.
    pub fn new(header: Header, trust: &'t Trust, log: usize) -> Result<Self, String> {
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
        let verified = VerificationResult {
            log: header.log.clone(),
            sequence: header.sequence,
            time: Timestamp::EPOCH,
            counts: RecordCounts::default(),
            vouched: None,
            findings: Findings::default(),
            notes: Findings::default(),
            header,
        };
        Ok(Self { view, trust, log, verified, entry: None, seen: Vec::new(), dropped: None })
    }

    /// Sets the time of the preceding entry, for verifying a section of a log. The header says where the section
    /// begins.
    #[must_use]
    pub const fn after(mut self, time: Timestamp) -> Self {
        self.verified.time = time;
        self
    }

    /// Continues as if it had processed the records of the next section itself. Its tokens must have been verified.
    pub fn append(&mut self, section: Self) {
        let (own, VerificationResult { log, sequence, time, counts, vouched, findings, notes, .. }) =
            (&mut self.verified, section.verified);
        (own.log, own.sequence, own.time, own.vouched) = (log, sequence, time, vouched.or(own.vouched));
        own.counts.add(&counts);
        own.findings.append(findings);
        own.notes.append(notes);
        self.seen.extend(section.seen);
        if section.dropped.map(|(when, _)| when) > self.dropped.map(|(when, _)| when) {
            self.dropped = section.dropped;
        }
    }

    /// How much has been checked so far.
    pub const fn counts(&self) -> &RecordCounts {
        &self.verified.counts
    }

    /// Processes the next record after the header, and adds its token to `tokens`.
    pub fn take(&mut self, record: Record, tokens: &mut PendingSignatures) {
        match record {
            // A reader lets no second one through.
            Record::Header(_) => {}
            Record::Entry(entry) => self.entry(entry),
            Record::Kept(kept) => self.kept(&kept, tokens),
            Record::End(end) => self.end(&end),
        }
    }

    /// Records that a token failed verification.
    pub fn refuse(&mut self, refused: &InvalidThresholdSignature) {
        let InvalidThresholdSignature { index, exchange, verdict, .. } = *refused;
        if let Some(seen) = self.seen_at(index) {
            seen.token = false;
        }
        let mark = PositionInLog { sequence: None, index: Some(index), exchange: Some(exchange) };
        let problem = format!("the cluster's threshold signature on the verdict {verdict} does not verify");
        self.verified.findings.add(CheckKind::Token, mark, problem);
    }

    fn seen_at(&mut self, index: u64) -> Option<&mut MailOutcomeSummary> {
        let place = index.checked_sub(self.seen.first()?.index)?;
        self.seen.get_mut(usize::try_from(place).ok()?)
    }

    pub(super) fn wrong(&mut self, check: CheckKind, mark: PositionInLog, problem: String) {
        self.verified.findings.add(check, mark, problem);
    }

    fn entry(&mut self, entry: Entry) {
        let mark = PositionInLog { sequence: Some(entry.sequence), ..PositionInLog::default() };
        let (expected, found) = (self.verified.sequence.saturating_add(1), entry.sequence);
        if expected != found {
            self.wrong(CheckKind::Order, mark, format!("expected entry {expected}, found entry {found}"));
        }
        let (last, time) = (self.verified.time, entry.time);
        if time < last {
            let problem =
                format!("the log entry's time, {time}, is earlier than the previous entry's, {last}");
            self.wrong(CheckKind::Order, mark, problem);
        }
        let mut hashes = Vec::with_capacity(entry.leaves.len());
        for (leaf, index) in entry.leaves.iter().zip(self.verified.log.size()..) {
            let mark = PositionInLog { index: Some(index), exchange: Some(leaf.exchange), ..mark };
            if leaf.round == VotingRound::FIRST && leaf.time != time {
                let problem = format!(
                    "the record of a mail's outcome should have its log entry's time, {time}, but has {}",
                    leaf.time
                );
                self.wrong(CheckKind::Order, mark, problem);
            }
            let hash = leaf.hash();
            self.verified.log.push(hash);
            hashes.push(hash);
        }
        let (size, root) = (self.verified.log.size(), self.verified.log.root());
        if (entry.log_size, entry.log_root) != (size, root) {
            let problem = format!(
                "the log's records give size {size} and Merkle root {root}, but the entry declares size {} and root {}",
                entry.log_size, entry.log_root
            );
            self.wrong(CheckKind::Tree, mark, problem);
        }
        (self.verified.sequence, self.verified.time) = (entry.sequence, time);
        self.verified.counts.entries += 1;
        self.verified.counts.leaves += entry.leaves.len() as u64;
        let certified = self.votes(&entry, &hashes, mark);
        let first = size.saturating_sub(entry.leaves.len() as u64);
        let seen = entry.leaves.iter().enumerate().map(|(place, leaf)| MailOutcomeSummary {
            exchange: leaf.exchange,
            index: first.saturating_add(place as u64),
            round: leaf.round,
            verdict: leaf.verdict,
            token: false,
            dropped: false,
            certified: certified.get(place).copied().unwrap_or_default(),
        });
        self.seen.extend(seen);
        self.entry = Some(Open { entry, hashes, place: 0 });
    }

    /// Counts the votes on an entry; says which of its leaves a quorum voted for.
    fn votes(&mut self, entry: &Entry, hashes: &[Digest], mark: PositionInLog) -> Vec<bool> {
        let log = (self.verified.log.size(), self.verified.log.root());
        let (mut for_each, mut same) = (vec![0_usize; hashes.len()], 0);
        // Most members vote for the same leaves.
        let mut roots: HashMap<&[u8], Digest> = HashMap::new();
        for ballot in &entry.votes {
            self.verified.counts.votes += 1;
            let (vote, signer) = (ballot.vote.payload(), *ballot.vote.signer());
            let name = match self.member(signer, vote.epoch, vote.cluster, &ballot.vote) {
                Ok(name) => name,
                Err(problem) => {
                    self.wrong(CheckKind::Votes, mark, format!("the vote of {signer} is invalid: {problem}"));
                    continue;
                }
            };
            if vote.sequence != entry.sequence {
                let problem = format!(
                    "{name}'s vote is stored with this log entry, but is for entry {}",
                    vote.sequence
                );
                self.wrong(CheckKind::Votes, mark, problem);
                continue;
            }
            let chosen = || merkle::root(&ballot.chosen(hashes));
            let found = *roots.entry(&ballot.leaves).or_insert_with(chosen);
            if found != vote.ballot {
                let problem = format!(
                    "{name}'s vote is signed for the Merkle root {}, but the mail outcomes that it lists \
                     hash to {found}",
                    vote.ballot
                );
                self.wrong(CheckKind::Votes, mark, problem);
                continue;
            }
            if (vote.log_size, vote.log_root) == log {
                same += 1;
            } else {
                let problem = format!(
                    "{name} signed another log, of size {} and Merkle root {}; this log has size {} and root {}",
                    vote.log_size, vote.log_root, log.0, log.1
                );
                self.verified.notes.add(CheckKind::Votes, mark, problem);
            }
            for (place, count) in for_each.iter_mut().enumerate() {
                *count += usize::from(ballot.has(place));
            }
        }
        let q = self.view.quorum().q();
        if same >= q {
            let (sequence, (size, root)) = (entry.sequence, log);
            self.verified.vouched = Some(SignedRoot { sequence, size, root, members: same });
        }
        let certified: Vec<bool> = for_each.into_iter().map(|count| count >= q).collect();
        self.verified.counts.certified += certified.iter().filter(|certified| **certified).count() as u64;
        certified
    }

    /// The name of the member that signed this, if one did.
    fn member<P: Payload<Signer = KeyId>>(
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

    fn kept(&mut self, kept: &VerdictEvidence, tokens: &mut PendingSignatures) {
        // A reader lets none through without its entry.
        let Some(open) = &mut self.entry else { return };
        let (sequence, place) = (open.entry.sequence, open.place);
        let Some((leaf, hash)) = open.entry.leaves.get(place).copied().zip(open.hashes.get(place).copied())
        else {
            return;
        };
        open.place += 1;
        let first = self.verified.log.size().saturating_sub(open.hashes.len() as u64);
        let index = first.saturating_add(place as u64);
        let mark =
            PositionInLog { sequence: Some(sequence), index: Some(index), exchange: Some(leaf.exchange) };
        if kept.index != index {
            let problem =
                format!("expected the evidence for log record {index}, found that for record {}", kept.index);
            self.wrong(CheckKind::Order, mark, problem);
        }
        if leaf.round > VotingRound::FIRST {
            self.verified.counts.later_rounds += 1;
        }
        if let Err(problem) = self.statements(&leaf, kept) {
            self.wrong(CheckKind::Statements, mark, problem);
        }
        if let Some(when) = kept.dropped
            && self.dropped.is_none_or(|(last, _)| when > last)
        {
            self.dropped = Some((when, mark));
        }
        for signed in &kept.acknowledgements {
            self.verified.counts.acknowledgements += 1;
            if let Err(problem) = self.acknowledgement(&leaf, hash, signed) {
                let problem =
                    format!("the signed acknowledgement of member {} is invalid: {problem}", signed.signer());
                self.wrong(CheckKind::Acknowledgements, mark, problem);
            }
        }
        if let Some(seen) = self.seen_at(index) {
            (seen.token, seen.dropped) = (kept.token.is_some(), kept.nro.is_none());
        }
        if let Some(token) = kept.token {
            self.verified.counts.tokens += 1;
            tokens.add(self.log, index, leaf.exchange, leaf.verdict, token);
        }
    }

    /// Whether what persons signed is what the leaf rests on.
    fn statements(&mut self, leaf: &Leaf, kept: &VerdictEvidence) -> Result<(), String> {
        let Some(nro) = &kept.nro else {
            self.verified.counts.dropped += 1;
            let due = leaf.time.plus(self.view.parameters().retention);
            return match kept.dropped {
                Some(when) if when >= due => Ok(()),
                found => Err(format!(
                    "a mail's evidence was deleted too early: it must be kept until {due}, but was deleted at {found:?}"
                )),
            };
        };
        self.verified.counts.nros += 1;
        self.verified.counts.evidence += u64::from(kept.evidence.is_some());
        let evidence = kept.evidence.as_deref();
        let (expected, found) = ((leaf.nro, leaf.evidence), (Digest::of(nro), evidence.map(Digest::of)));
        if expected != found {
            let shown = |(nro, evidence): (Digest, Option<Digest>)| {
                format!("NRO {nro} and evidence {}", evidence.map_or("none".into(), |it| it.to_string()))
            };
            return Err(format!(
                "a mail's evidence does not match its recorded outcome, which has the digests of {}, but the log \
                 contains {}",
                shown(expected),
                shown(found)
            ));
        }
        let checked = evidence::check(self.view, leaf.verdict, nro, evidence, leaf.time)
            .map_err(|error| error.to_string())?;
        verify::check_leaf(self.view, leaf, &checked).map_err(|error| error.to_string())
    }

    fn acknowledgement(
        &self,
        leaf: &Leaf,
        hash: Digest,
        signed: &Signed<QuorumCertificateAck>,
    ) -> Result<(), String> {
        let said = signed.payload();
        self.member(*signed.signer(), said.epoch, said.cluster, signed)?;
        let (expected, found) = ((leaf.exchange, leaf.round, hash), (said.exchange, said.round, said.leaf));
        if expected != found {
            return Err(format!(
                "a member acknowledged the wrong mail, voting round or outcome: found {found:?}, expected {expected:?}"
            ));
        }
        Ok(())
    }

    fn end(&mut self, end: &FileTrailer) {
        let (sequence, size, root) =
            (self.verified.sequence, self.verified.log.size(), self.verified.log.root());
        if (end.sequence, end.log_size, end.log_root) != (sequence, size, root) {
            let problem = format!(
                "the log ends at entry {sequence}, size {size} and Merkle root {root}, but its end record says entry \
                 {}, size {} and root {}",
                end.sequence, end.log_size, end.log_root
            );
            self.wrong(CheckKind::End, PositionInLog::default(), problem);
        }
        let header = &self.verified.header;
        if (header.until, header.size) != (sequence, size) {
            let problem = format!(
                "the header says that the log extends to entry {} and size {}, but it ends at entry {sequence} and \
                 size {size}",
                header.until, header.size
            );
            self.wrong(CheckKind::End, PositionInLog::default(), problem);
        }
    }

    /// Finishes the verification. All tokens must have been verified. `now` must come from the verifier's own clock:
    /// the log's author could choose a time that justifies deleted statements.
    pub fn finish(mut self, now: Timestamp) -> VerificationResult {
        let seen = self.take_seen();
        self.check_once(seen);
        if let Some((when, mark)) = self.dropped
            && when > now.plus(self.view.parameters().skew)
        {
            let problem = format!(
                "the signed statements are marked as deleted at {when}, which is in the future: this machine's clock \
                 says {now}"
            );
            self.wrong(CheckKind::Statements, mark, problem);
        }
        self.verified
    }
}
