//! What a set of files proves, by mail. It verifies nothing.
//!
//! Only the mails without a proof stay in memory (`proved_mails_take_no_memory`). Each verdict takes 35 bytes in a
//! temporary file, which is read once for each comparison.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;

use fairpost_proto::evidence_log::SignedRoot;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::trust::Trust;

use super::Error;
use super::spool::Spool;
use super::verdict_scan::{ScannedVerdict, each_verdict, try_each_verdict};

/// How long after a verdict of the running epoch its quorum certificate may still be under way.
const MAX_CERTIFICATE_DELAY_MILLIS: u64 = 120_000;

/// The three parts of a proof, each as a bit set of the verdicts for which it is present.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct ProofParts {
    token: u8,
    certificate: u8,
    evidence: u8,
}

impl ProofParts {
    const fn merged_with(self, other: Self) -> Self {
        Self {
            token: self.token | other.token,
            certificate: self.certificate | other.certificate,
            evidence: self.evidence | other.evidence,
        }
    }

    /// The verdicts that have a token and a quorum certificate. The evidence is not required, because it may be erased.
    const fn proved_verdicts(self) -> u8 {
        self.token & self.certificate
    }
}

type ProofPartsByMail = HashMap<ExchangeId, ProofParts>;

fn merge(mails: &mut ProofPartsByMail, exchange: ExchangeId, parts: ProofParts) {
    mails.entry(exchange).and_modify(|stored| *stored = stored.merged_with(parts)).or_insert(parts);
}

fn proof_parts(trust: &Trust, verdict: &ScannedVerdict) -> ProofParts {
    let bit_if = |is_present: bool| if is_present { verdict_bit(&verdict.leaf) } else { 0 };
    ProofParts {
        token: bit_if(verdict.token.is_some()),
        certificate: bit_if(verdict.has_certificate || verdict.votes >= quorum(trust, verdict.epoch)),
        evidence: bit_if(verdict.nro.is_some()),
    }
}

fn quorum(trust: &Trust, epoch: u32) -> usize {
    trust.view_of(epoch).unwrap_or(trust.view()).quorum().q()
}

fn encode(exchange: ExchangeId, parts: ProofParts) -> [u8; 35] {
    let mut bytes = [0; 35];
    let [id @ .., token, certificate, evidence] = &mut bytes;
    (*id, *token, *certificate, *evidence) =
        (*exchange.as_bytes(), parts.token, parts.certificate, parts.evidence);
    bytes
}

fn decode(&[id @ .., token, certificate, evidence]: &[u8; 35]) -> (ExchangeId, ProofParts) {
    (ExchangeId::new(id), ProofParts { token, certificate, evidence })
}

const fn verdict_bit(leaf: &Leaf) -> u8 {
    1 << leaf.verdict.code()
}

/// What a file has beyond an inventory.
#[derive(Default)]
pub(super) struct Difference {
    pub(super) adds_proof_parts: bool,
    /// A mail for which it has the token of another verdict.
    pub(super) conflicting_mail: Option<ExchangeId>,
}

/// A file that was read to its end, but does not count until it is committed.
pub(super) struct Scan {
    pub(super) digest: Digest,
    /// The verdicts without a proof, each with its epoch and index.
    unproved_verdicts: Vec<(Leaf, u32, Option<u64>)>,
    checkpoint: Option<(u32, SignedRoot, Leaf)>,
    last_certified_at: Timestamp,
}

pub(crate) struct Inventory<'t> {
    trust: &'t Trust,
    proof_parts_spool: Spool<35>,
    /// The mails that have no proof and are not erased, with the epoch and the time of the verdict.
    unproved_mails: HashMap<ExchangeId, (ProofParts, u32, Timestamp)>,
    /// Their leaves, by epoch and index.
    unproved_leaves: BTreeMap<(u32, u64), ExchangeId>,
    /// For each epoch, the longest log that a quorum has signed and whose last entry has a token.
    pub(super) checkpoints: BTreeMap<u32, SignedRoot>,
    /// For each of those, the leaf of that token.
    pub(super) checkpoint_leaves: BTreeMap<u32, Leaf>,
    /// The time of the latest certified verdict that is not in the future. Retention goes by it, so that neither this
    /// machine's clock nor the servers' alone can hide a loss.
    last_certified_at: Timestamp,
}

impl<'t> Inventory<'t> {
    /// Creates an empty inventory, with its temporary file in the directory `scratch`.
    pub(super) fn new(trust: &'t Trust, scratch: &Path) -> Self {
        let (unproved_mails, unproved_leaves, checkpoints, checkpoint_leaves) = Default::default();
        Self {
            trust,
            proof_parts_spool: Spool::new(scratch),
            unproved_mails,
            unproved_leaves,
            checkpoints,
            checkpoint_leaves,
            last_certified_at: Timestamp::EPOCH,
        }
    }

    /// Builds the inventory of those files that can be read to their end. Also returns whether all can.
    pub(crate) fn from_files(
        trust: &'t Trust,
        files: impl IntoIterator<Item = impl AsRef<Path>>,
    ) -> Result<(Self, bool), Error> {
        let mut inventory = Self::new(trust, &std::env::temp_dir());
        let mut all_readable = true;
        for path in files {
            all_readable &= inventory.scan(path.as_ref(), |_| ()).map(|scan| inventory.commit(scan)).is_ok();
        }
        inventory.join_proof_parts().map(|()| (inventory, all_readable))
    }

    pub(super) fn scan(
        &mut self,
        path: &Path,
        mut visit: impl FnMut(&ScannedVerdict),
    ) -> Result<Scan, Error> {
        let max_time = fairpost::now().plus(self.trust.view().parameters().skew);
        let mut unproved_verdicts = Vec::new();
        let mut checkpoint = None;
        let mut last_certified_at = self.last_certified_at;
        self.proof_parts_spool.roll_back();
        let digest = try_each_verdict(path, |verdict| {
            visit(&verdict);
            let parts = proof_parts(self.trust, &verdict);
            self.proof_parts_spool.push(encode(verdict.leaf.exchange, parts));
            if parts.proved_verdicts() == 0 && verdict.erased_at.is_none() {
                unproved_verdicts.push((verdict.leaf, verdict.epoch, verdict.index));
            }
            if parts.certificate != 0 && verdict.leaf.time <= max_time {
                last_certified_at = last_certified_at.max(verdict.leaf.time);
            }
            let root = verdict
                .root
                .filter(|root| parts.token != 0 && root.members >= quorum(self.trust, verdict.epoch));
            checkpoint = root.map(|root| (verdict.epoch, root, verdict.leaf)).or(checkpoint);
        })?;
        Ok(Scan { digest, unproved_verdicts, checkpoint, last_certified_at })
    }

    /// Adds the file that was scanned last. [`Self::join_proof_parts`] must follow the last commit.
    pub(super) fn commit(&mut self, scan: Scan) {
        self.proof_parts_spool.commit();
        self.last_certified_at = scan.last_certified_at;
        for (leaf, epoch, index) in scan.unproved_verdicts {
            self.unproved_mails.entry(leaf.exchange).or_insert((ProofParts::default(), epoch, leaf.time));
            self.unproved_leaves.extend(index.map(|index| ((epoch, index), leaf.exchange)));
        }
        if let Some((epoch, root, leaf)) = scan.checkpoint
            && self.checkpoints.get(&epoch).is_none_or(|stored| stored.size < root.size)
        {
            self.checkpoints.insert(epoch, root);
            self.checkpoint_leaves.insert(epoch, leaf);
        }
    }

    /// Joins the parts of proofs that are in different files.
    pub(super) fn join_proof_parts(&mut self) -> Result<(), Error> {
        self.proof_parts_spool.read(|bytes| {
            let (exchange, parts) = decode(bytes);
            if let Some((stored, ..)) = self.unproved_mails.get_mut(&exchange) {
                *stored = stored.merged_with(parts);
            }
        })?;
        self.unproved_mails.retain(|_, (parts, ..)| parts.proved_verdicts() == 0);
        self.unproved_leaves.retain(|_, exchange| self.unproved_mails.contains_key(exchange));
        Ok(())
    }

    fn load(&self, is_selected: impl Fn(&ExchangeId) -> bool) -> Result<ProofPartsByMail, Error> {
        let mut mails = ProofPartsByMail::new();
        self.proof_parts_spool.read(|bytes| {
            let (exchange, parts) = decode(bytes);
            if is_selected(&exchange) {
                merge(&mut mails, exchange, parts);
            }
        })?;
        Ok(mails)
    }

    pub(super) fn compare(&self, path: &Path) -> Result<Difference, Error> {
        let mut difference = Difference::default();
        for (exchange, stored, new_parts) in self.mails_with_new_parts(path)? {
            difference.adds_proof_parts = true;
            if stored.token != 0 && new_parts.token & !stored.token != 0 {
                difference.conflicting_mail = Some(exchange);
            }
        }
        Ok(difference)
    }

    /// The mails of which the file has a part of a proof that this inventory lacks.
    pub(super) fn new_mails(&self, path: &Path) -> Result<HashSet<ExchangeId>, Error> {
        Ok(self.mails_with_new_parts(path)?.map(|(exchange, ..)| exchange).collect())
    }

    /// Each of [`Self::new_mails`], with the stored parts and those in the file.
    fn mails_with_new_parts(
        &self,
        path: &Path,
    ) -> Result<impl Iterator<Item = (ExchangeId, ProofParts, ProofParts)> + use<>, Error> {
        let mut mails = ProofPartsByMail::new();
        each_verdict(path, |verdict| {
            merge(&mut mails, verdict.leaf.exchange, proof_parts(self.trust, &verdict))
        });
        let saved =
            if mails.is_empty() { ProofPartsByMail::new() } else { self.load(|id| mails.contains_key(id))? };
        Ok(mails.into_iter().filter_map(move |(exchange, new_parts)| {
            let stored = saved.get(&exchange).copied().unwrap_or_default();
            (stored.merged_with(new_parts) != stored).then_some((exchange, stored, new_parts))
        }))
    }

    /// Whether these files may prove more than `other`. With `is_after_rollback`, verdicts that contradict `other` do
    /// not count, since they are never merged into it.
    pub(super) fn may_prove_more_than(
        &self,
        other: &Inventory<'_>,
        is_after_rollback: bool,
    ) -> Result<bool, Error> {
        let is_new = |parts: ProofParts, other_parts: ProofParts| {
            if parts.token & !other_parts.token == 0 {
                parts.proved_verdicts() & !other_parts.proved_verdicts() != 0
            } else {
                !is_after_rollback || other_parts.token == 0
            }
        };
        let mails = self.load(|_| true)?;
        let other_mails = other.load(|id| mails.contains_key(id))?;
        Ok(mails.iter().any(|(id, parts)| is_new(*parts, other_mails.get(id).copied().unwrap_or_default())))
    }

    /// The leaves of this epoch whose mails have no proof, in order.
    pub(super) fn leaves_without_proof(&self, epoch: u32) -> impl Iterator<Item = (u64, ExchangeId)> {
        self.unproved_leaves.range((epoch, 0)..=(epoch, u64::MAX)).map(|((_, index), id)| (*index, *id))
    }

    /// How many leaves at the beginning of this epoch's log need not be fetched again.
    pub(super) fn proved_size(&self, epoch: u32) -> u64 {
        let checkpoint_size = self.checkpoints.get(&epoch).map_or(0, |checkpoint| checkpoint.size);
        self.leaves_without_proof(epoch)
            .next()
            .map_or(checkpoint_size, |(index, _)| index.min(checkpoint_size))
    }

    /// Whether a leaf of this epoch, within its retention period, lacks a proof that should have arrived by now.
    pub(super) fn has_overdue_proof(&self, epoch: u32, now: Timestamp) -> bool {
        let mut mails =
            self.leaves_without_proof(epoch).filter_map(|(_, exchange)| self.unproved_mails.get(&exchange));
        mails.any(|(.., time)| {
            time.millis() + MAX_CERTIFICATE_DELAY_MILLIS < now.millis()
                && self.is_within_retention(epoch, *time)
        })
    }

    fn is_within_retention(&self, epoch: u32, time: Timestamp) -> bool {
        self.trust
            .view_of(epoch)
            .is_none_or(|view| time.plus(view.parameters().retention) > self.last_certified_at)
    }

    /// Loads all mails, and returns a predicate on a record's epoch and leaf, and whether it has a token and a quorum
    /// certificate. It is true if the verdict is within the retention period, and the record has one of the two that
    /// the inventory lacks. A certificate alone proves nothing once another verdict has its token.
    pub(super) fn missing_proof_predicate(&self) -> Result<impl Fn(u32, &Leaf, bool, bool) -> bool, Error> {
        let mails = self.load(|_| true)?;
        Ok(move |epoch: u32, leaf: &Leaf, has_token: bool, has_certificate: bool| {
            let stored = mails.get(&leaf.exchange).copied().unwrap_or_default();
            let verdict = verdict_bit(leaf);
            let needs_certificate = stored.certificate & verdict == 0 && stored.token & !verdict == 0;
            (has_token && stored.token & verdict == 0 || has_certificate && needs_certificate)
                && self.is_within_retention(epoch, leaf.time)
        })
    }

    /// The mails within their retention period whose proof is missing, and should have arrived by now.
    fn overdue_mails(&self, now: Timestamp) -> impl Iterator<Item = &(ProofParts, u32, Timestamp)> {
        self.unproved_mails.values().filter(move |(_, epoch, time)| {
            let is_recent = time.millis().abs_diff(now.millis()) < MAX_CERTIFICATE_DELAY_MILLIS;
            self.is_within_retention(*epoch, *time) && !(is_recent && *epoch == self.trust.view().epoch())
        })
    }

    /// The times of the verdicts that have a token, but no quorum certificate.
    pub(super) fn unprovable_verdict_times(&self, now: Timestamp) -> Vec<Timestamp> {
        let lost = self.overdue_mails(now).filter(|(parts, ..)| parts.token & parts.evidence != 0);
        lost.map(|(.., time)| *time).collect()
    }

    /// How many overdue verdicts of the running epoch lack a token, but have the quorum certificate from which the
    /// cluster can still make it.
    pub(super) fn count_awaiting_token(&self, now: Timestamp) -> u64 {
        let running = self.overdue_mails(now).filter(|(_, epoch, _)| *epoch == self.trust.view().epoch());
        running.filter(|(parts, ..)| parts.token == 0 && parts.certificate != 0).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::vectors::{bytes, vectors};
    use fairpost_proto::evidence_log::{Reader, Record, Writer};
    use fairpost_proto::ids::{Span, Verdict};
    use tempfile::NamedTempFile;

    use super::*;

    fn inventory_of(trust: &Trust, files: impl IntoIterator<Item = impl AsRef<Path>>) -> Inventory<'_> {
        Inventory::from_files(trust, files).unwrap().0
    }

    fn changed_log(change: impl Fn(&mut Record)) -> NamedTempFile {
        let log = bytes(&vectors("evidence_log.json").0[0]["log"]);
        let (mut reader, mut writer) =
            (Reader::new(log.as_slice()), Writer::new(NamedTempFile::new().unwrap()));
        while let Some(mut record) = reader.next().unwrap().filter(|it| !matches!(it, Record::End(_))) {
            change(&mut record);
            writer.put(&record.to_bytes()).unwrap();
        }
        writer.finish().unwrap()
    }

    #[test]
    fn only_tokens_contradict() {
        let (trust, complete) = (vectors("evidence_log.json").1, changed_log(|_| ()));
        for has_tokens in [false, true] {
            let other = changed_log(|record| match record {
                Record::Entry(entry) => {
                    let released = entry.leaves.iter_mut().filter(|leaf| leaf.verdict == Verdict::Released);
                    released.for_each(|leaf| leaf.verdict = Verdict::Withdrawn);
                }
                Record::Kept(evidence) => evidence.token = evidence.token.filter(|_| has_tokens),
                _ => {}
            });
            let difference = inventory_of(&trust, [other]).compare(complete.path()).unwrap();
            assert_eq!(
                (difference.adds_proof_parts, difference.conflicting_mail.is_some()),
                (true, has_tokens)
            );
        }
    }

    #[test]
    fn a_log_without_tokens_is_fetched_again() {
        let trust = vectors("evidence_log.json").1;
        let partial = changed_log(|record| {
            if let Record::Kept(evidence) = record {
                evidence.token = None;
            }
        });
        let (inventory, epoch) = (inventory_of(&trust, [partial]), trust.view().epoch());
        assert_eq!(inventory.proved_size(epoch), 0);
        assert!(inventory.has_overdue_proof(epoch, Timestamp::MAX));
        assert!(!inventory.has_overdue_proof(epoch, Timestamp::EPOCH));
        assert!(inventory.unprovable_verdict_times(Timestamp::MAX).is_empty());
        assert!(inventory.count_awaiting_token(Timestamp::MAX) > 0);
    }

    #[test]
    fn a_missing_token_or_certificate_is_detected() {
        let (trust, complete) = (vectors("evidence_log.json").1, changed_log(|_| ()));
        let (full, empty) = (inventory_of(&trust, [&complete]), inventory_of(&trust, None::<&Path>));
        let mut leaves = Vec::new();
        each_verdict(complete.path(), |found| leaves.push(found.leaf));
        let leaf = leaves
            .iter()
            .find(|leaf| full.load(|_| true).unwrap()[&leaf.exchange].proved_verdicts() == verdict_bit(leaf))
            .unwrap();
        let full_lacks = full.missing_proof_predicate().unwrap();
        let empty_lacks = empty.missing_proof_predicate().unwrap();
        assert!(empty_lacks(0, leaf, true, false) && empty_lacks(0, leaf, false, true));
        assert!(!full_lacks(0, leaf, true, true));
    }

    #[test]
    fn proved_mails_take_no_memory() {
        let trust = vectors("evidence_log.json").1;
        let log_without = |drop_tokens: bool| {
            changed_log(|record| match record {
                Record::Kept(evidence) if drop_tokens => evidence.token = None,
                Record::Entry(entry) if !drop_tokens => entry.votes.clear(),
                _ => {}
            })
        };
        let halves = inventory_of(&trust, [log_without(true), log_without(false)]);
        let complete = inventory_of(&trust, [changed_log(|_| ())]);
        let all = complete.load(|_| true).unwrap();
        assert!(complete.unproved_mails.len() < all.len());
        assert!(complete.unproved_mails.keys().all(|id| all[id].proved_verdicts() == 0));
        assert_eq!(
            (halves.unproved_mails.len(), halves.unproved_leaves),
            (complete.unproved_mails.len(), complete.unproved_leaves)
        );
    }

    #[test]
    fn recent_and_erased_verdicts_are_not_lost() {
        let (trust, complete) = (vectors("evidence_log.json").1, changed_log(|_| ()));
        let certified_at = inventory_of(&trust, [&complete]).last_certified_at;
        let [partial, erased] = [false, true].map(|is_erased| {
            changed_log(|record| match record {
                Record::Entry(entry) => {
                    entry.votes.clear();
                    entry.leaves.iter_mut().for_each(|leaf| leaf.time = certified_at);
                }
                Record::Kept(evidence) if is_erased => {
                    (evidence.nro, evidence.evidence, evidence.dropped) = (None, None, Some(certified_at))
                }
                _ => {}
            })
        });
        let count_lost = |file, seconds| {
            inventory_of(&trust, [file])
                .unprovable_verdict_times(certified_at.plus(Span::from_seconds(seconds)))
                .len()
        };
        assert_eq!(
            (count_lost(&partial, 60), count_lost(&partial, 300) > 0, count_lost(&erased, 300)),
            (0, true, 0)
        );
        let difference = inventory_of(&trust, [&complete]).compare(erased.path()).unwrap();
        assert!(!difference.adds_proof_parts && difference.conflicting_mail.is_none());
    }
}
