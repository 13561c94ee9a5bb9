//! What a set of files proves, by mail. It verifies nothing.
//!
//! Only the mails without a proof stay in memory (`proved_mails_take_no_memory`). Each verdict takes 35 bytes in a
//! temporary file, which is read once for each comparison.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use fairpost_proto::evidence_log::SignedRoot;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::trust::Trust;

use super::Error;
use super::spool::Spool;
use super::verdict_scan::{ScannedVerdict, each_verdict, try_each_verdict};

/// How long after a verdict of the running epoch its quorum certificate may still be under way.
const UNDER_WAY_MILLIS: u64 = 120_000;

/// The three parts of a proof, each as a set of verdicts.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Parts {
    token: u8,
    certificate: u8,
    statements: u8,
}

impl Parts {
    const fn with(self, other: Self) -> Self {
        Self {
            token: self.token | other.token,
            certificate: self.certificate | other.certificate,
            statements: self.statements | other.statements,
        }
    }

    /// Erased statements do not count as missing.
    const fn proved(self) -> u8 {
        self.token & self.certificate
    }
}

type Mails = HashMap<ExchangeId, Parts>;

fn merge(mails: &mut Mails, exchange: ExchangeId, parts: Parts) {
    mails.entry(exchange).and_modify(|known| *known = known.with(parts)).or_insert(parts);
}

fn parts_in(trust: &Trust, found: &ScannedVerdict) -> Parts {
    let set = |is_there: bool| if is_there { bit(&found.leaf) } else { 0 };
    Parts {
        token: set(found.token.is_some()),
        certificate: set(found.has_certificate || found.votes >= quorum(trust, found.epoch)),
        statements: set(found.nro.is_some()),
    }
}

fn quorum(trust: &Trust, epoch: u32) -> usize {
    trust.view_of(epoch).unwrap_or(trust.view()).quorum().q()
}

fn encode(exchange: ExchangeId, parts: Parts) -> [u8; 35] {
    let mut bytes = [0; 35];
    let [id @ .., token, certificate, statements] = &mut bytes;
    (*id, *token, *certificate, *statements) =
        (*exchange.as_bytes(), parts.token, parts.certificate, parts.statements);
    bytes
}

fn decode(&[id @ .., token, certificate, statements]: &[u8; 35]) -> (ExchangeId, Parts) {
    (ExchangeId::new(id), Parts { token, certificate, statements })
}

const fn bit(leaf: &Leaf) -> u8 {
    1 << leaf.verdict.code()
}

/// What a file has beyond an inventory.
#[derive(Default)]
pub(super) struct Difference {
    pub(super) adds: bool,
    /// A mail for which it has the token of another verdict.
    pub(super) contradicts: Option<ExchangeId>,
}

/// A file that has read whole, but does not count until it is committed.
pub(super) struct Scan {
    pub(super) digest: Digest,
    /// The verdicts without a proof, each with its epoch and index.
    open: Vec<(Leaf, u32, Option<u64>)>,
    checkpoint: Option<(u32, SignedRoot)>,
    latest: Timestamp,
}

pub(crate) struct Inventory<'t> {
    trust: &'t Trust,
    verdicts: Spool<35>,
    /// The mails that have no proof and are not erased, with the epoch and the time of the verdict.
    open: HashMap<ExchangeId, (Parts, u32, Timestamp)>,
    /// Their leaves, by epoch and index.
    unproved: BTreeMap<(u32, u64), ExchangeId>,
    /// For each epoch, the longest log that a quorum has signed and whose last entry has a token.
    pub(super) checkpoints: BTreeMap<u32, SignedRoot>,
    /// The time of the latest certified verdict that is not in the future. Retention goes by it, so that neither this
    /// machine's clock nor the servers' alone can hide a loss.
    latest: Timestamp,
}

impl<'t> Inventory<'t> {
    /// Its temporary file goes into `scratch`.
    pub(super) fn new(trust: &'t Trust, scratch: &Path) -> Self {
        let (open, unproved, checkpoints) = Default::default();
        Self { trust, verdicts: Spool::new(scratch), open, unproved, checkpoints, latest: Timestamp::EPOCH }
    }

    /// Of those files that read whole. Also returns whether all did.
    pub(crate) fn of(
        trust: &'t Trust,
        files: impl IntoIterator<Item = impl AsRef<Path>>,
    ) -> Result<(Self, bool), Error> {
        let mut inventory = Self::new(trust, &std::env::temp_dir());
        let mut is_whole = true;
        for path in files {
            is_whole &= inventory.scan(path.as_ref(), |_| ()).map(|scan| inventory.commit(scan)).is_ok();
        }
        inventory.settle().map(|()| (inventory, is_whole))
    }

    pub(super) fn scan(&mut self, path: &Path, mut each: impl FnMut(&ScannedVerdict)) -> Result<Scan, Error> {
        let present = crate::operator::now().plus(self.trust.view().parameters().skew);
        let (mut open, mut checkpoint, mut latest) = (Vec::new(), None, self.latest);
        self.verdicts.roll_back();
        let digest = try_each_verdict(path, |found| {
            each(&found);
            let parts = parts_in(self.trust, &found);
            self.verdicts.push(encode(found.leaf.exchange, parts));
            if parts.proved() == 0 && found.dropped.is_none() {
                open.push((found.leaf, found.epoch, found.index));
            }
            if parts.certificate != 0 && found.leaf.time <= present {
                latest = latest.max(found.leaf.time);
            }
            let root =
                found.root.filter(|it| parts.token != 0 && it.members >= quorum(self.trust, found.epoch));
            checkpoint = root.map(|root| (found.epoch, root)).or(checkpoint);
        })?;
        Ok(Scan { digest, open, checkpoint, latest })
    }

    /// Adds the file that was scanned last. [`Self::settle`] must follow the last commit.
    pub(super) fn commit(&mut self, scan: Scan) {
        self.verdicts.commit();
        self.latest = scan.latest;
        for (leaf, epoch, index) in scan.open {
            self.open.entry(leaf.exchange).or_insert((Parts::default(), epoch, leaf.time));
            self.unproved.extend(index.map(|index| ((epoch, index), leaf.exchange)));
        }
        if let Some((epoch, root)) = scan.checkpoint
            && self.checkpoints.get(&epoch).is_none_or(|known| known.size < root.size)
        {
            self.checkpoints.insert(epoch, root);
        }
    }

    /// Joins the parts of proofs that are in different files.
    pub(super) fn settle(&mut self) -> Result<(), Error> {
        self.verdicts.read(|bytes| {
            let (exchange, parts) = decode(bytes);
            if let Some((known, ..)) = self.open.get_mut(&exchange) {
                *known = known.with(parts);
            }
        })?;
        self.open.retain(|_, (parts, ..)| parts.proved() == 0);
        self.unproved.retain(|_, exchange| self.open.contains_key(exchange));
        Ok(())
    }

    fn load(&self, is_wanted: impl Fn(&ExchangeId) -> bool) -> Result<Mails, Error> {
        let mut mails = Mails::new();
        self.verdicts.read(|bytes| {
            let (exchange, parts) = decode(bytes);
            if is_wanted(&exchange) {
                merge(&mut mails, exchange, parts);
            }
        })?;
        Ok(mails)
    }

    pub(super) fn compare(&self, path: &Path) -> Result<Difference, Error> {
        let mut mails = Mails::new();
        each_verdict(path, |found| merge(&mut mails, found.leaf.exchange, parts_in(self.trust, &found)));
        let saved = if mails.is_empty() { Mails::new() } else { self.load(|id| mails.contains_key(id))? };
        let mut difference = Difference::default();
        for (exchange, new) in mails {
            let known = saved.get(&exchange).copied().unwrap_or_default();
            difference.adds |= known.with(new) != known;
            if known.token != 0 && new.token & !known.token != 0 {
                difference.contradicts = Some(exchange);
            }
        }
        Ok(difference)
    }

    /// Whether these files may prove more than `other`. With `is_apart`, verdicts that contradict `other` do not
    /// count, since they are never merged into it.
    pub(super) fn exceeds(&self, other: &Inventory<'_>, is_apart: bool) -> Result<bool, Error> {
        let is_new = |own: Parts, known: Parts| {
            if own.token & !known.token == 0 {
                own.proved() & !known.proved() != 0
            } else {
                !is_apart || known.token == 0
            }
        };
        let own = self.load(|_| true)?;
        let known = other.load(|id| own.contains_key(id))?;
        Ok(own.iter().any(|(id, own)| is_new(*own, known.get(id).copied().unwrap_or_default())))
    }

    /// The leaves of this epoch whose mails have no proof, in order.
    pub(super) fn lacking(&self, epoch: u32) -> impl Iterator<Item = (u64, ExchangeId)> {
        self.unproved.range((epoch, 0)..=(epoch, u64::MAX)).map(|((_, index), id)| (*index, *id))
    }

    /// How many leaves at the beginning of this epoch's log need not be fetched again.
    pub(super) fn proved_size(&self, epoch: u32) -> u64 {
        let signed = self.checkpoints.get(&epoch).map_or(0, |checkpoint| checkpoint.size);
        self.lacking(epoch).next().map_or(signed, |(index, _)| index.min(signed))
    }

    /// Whether a leaf of this epoch lacks a proof that can't be under way any more.
    pub(super) fn has_overdue(&self, epoch: u32, now: Timestamp) -> bool {
        let mut mails = self.lacking(epoch).filter_map(|(_, exchange)| self.open.get(&exchange));
        mails.any(|(.., time)| {
            time.millis() + UNDER_WAY_MILLIS < now.millis() && self.is_retained(epoch, *time)
        })
    }

    fn is_retained(&self, epoch: u32, time: Timestamp) -> bool {
        self.trust.view_of(epoch).is_none_or(|view| time.plus(view.parameters().retention) > self.latest)
    }

    /// Loads all mails. The result tells whether a verdict of an epoch is within the retention period, and its token or
    /// its quorum certificate is not here. A certificate alone proves nothing once another verdict has its token.
    pub(super) fn misses(&self) -> Result<impl Fn(u32, &Leaf, bool, bool) -> bool, Error> {
        let mails = self.load(|_| true)?;
        Ok(move |epoch: u32, leaf: &Leaf, token: bool, certificate: bool| {
            let (known, verdict) = (mails.get(&leaf.exchange).copied().unwrap_or_default(), bit(leaf));
            let needs_certificate = known.certificate & verdict == 0 && known.token & !verdict == 0;
            (token && known.token & verdict == 0 || certificate && needs_certificate)
                && self.is_retained(epoch, leaf.time)
        })
    }

    /// The mails without a proof that are within the retention period, and can't be under way any more.
    fn overdue(&self, now: Timestamp) -> impl Iterator<Item = &(Parts, u32, Timestamp)> {
        self.open.values().filter(move |(_, epoch, time)| {
            let is_recent = time.millis().abs_diff(now.millis()) < UNDER_WAY_MILLIS;
            self.is_retained(*epoch, *time) && !(is_recent && *epoch == self.trust.view().epoch())
        })
    }

    /// The times of the verdicts that have a token, but no quorum certificate.
    pub(super) fn unprovable(&self, now: Timestamp) -> Vec<Timestamp> {
        let lost = self.overdue(now).filter(|(parts, ..)| parts.token & parts.statements != 0);
        lost.map(|(.., time)| *time).collect()
    }

    /// How many verdicts of the running epoch have their quorum certificate, from which it can still make the token.
    pub(super) fn awaiting_token(&self, now: Timestamp) -> u64 {
        let running = self.overdue(now).filter(|(_, epoch, _)| *epoch == self.trust.view().epoch());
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

    fn of(trust: &Trust, files: impl IntoIterator<Item = impl AsRef<Path>>) -> Inventory<'_> {
        Inventory::of(trust, files).unwrap().0
    }

    fn log(change: impl Fn(&mut Record)) -> NamedTempFile {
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
        let (trust, whole) = (vectors("evidence_log.json").1, log(|_| ()));
        for has_tokens in [false, true] {
            let other = log(|record| match record {
                Record::Entry(entry) => {
                    let released = entry.leaves.iter_mut().filter(|leaf| leaf.verdict == Verdict::Released);
                    released.for_each(|leaf| leaf.verdict = Verdict::Withdrawn);
                }
                Record::Kept(kept) => kept.token = kept.token.filter(|_| has_tokens),
                _ => {}
            });
            let difference = of(&trust, [other]).compare(whole.path()).unwrap();
            assert_eq!((difference.adds, difference.contradicts.is_some()), (true, has_tokens));
        }
    }

    #[test]
    fn a_log_without_tokens_is_wanted_again() {
        let trust = vectors("evidence_log.json").1;
        let bare = log(|record| {
            if let Record::Kept(kept) = record {
                kept.token = None;
            }
        });
        let (inventory, epoch) = (of(&trust, [bare]), trust.view().epoch());
        assert_eq!(inventory.proved_size(epoch), 0);
        assert!(
            inventory.has_overdue(epoch, Timestamp::MAX) && !inventory.has_overdue(epoch, Timestamp::EPOCH)
        );
        assert!(
            inventory.unprovable(Timestamp::MAX).is_empty() && inventory.awaiting_token(Timestamp::MAX) > 0
        );
    }

    #[test]
    fn either_half_of_a_proof_is_missed() {
        let (trust, whole) = (vectors("evidence_log.json").1, log(|_| ()));
        let (full, empty) = (of(&trust, [&whole]), of(&trust, None::<&Path>));
        let mut leaves = Vec::new();
        each_verdict(whole.path(), |found| leaves.push(found.leaf));
        let leaf = leaves
            .iter()
            .find(|leaf| full.load(|_| true).unwrap()[&leaf.exchange].proved() == bit(leaf))
            .unwrap();
        let (full, empty) = (full.misses().unwrap(), empty.misses().unwrap());
        assert!(empty(0, leaf, true, false) && empty(0, leaf, false, true));
        assert!(!full(0, leaf, true, true));
    }

    #[test]
    fn proved_mails_take_no_memory() {
        let trust = vectors("evidence_log.json").1;
        let without = |tokens: bool| {
            log(|record| match record {
                Record::Kept(kept) if tokens => kept.token = None,
                Record::Entry(entry) if !tokens => entry.votes.clear(),
                _ => {}
            })
        };
        let (halves, whole) = (of(&trust, [without(true), without(false)]), of(&trust, [log(|_| ())]));
        let all = whole.load(|_| true).unwrap();
        assert!(whole.open.len() < all.len() && whole.open.keys().all(|id| all[id].proved() == 0));
        assert_eq!((halves.open.len(), halves.unproved), (whole.open.len(), whole.unproved));
    }

    #[test]
    fn recent_and_erased_verdicts_are_not_lost() {
        let (trust, whole) = (vectors("evidence_log.json").1, log(|_| ()));
        let then = of(&trust, [&whole]).latest;
        let [bare, erased] = [false, true].map(|is_erased| {
            log(|record| match record {
                Record::Entry(entry) => {
                    entry.votes.clear();
                    entry.leaves.iter_mut().for_each(|leaf| leaf.time = then);
                }
                Record::Kept(kept) if is_erased => {
                    (kept.nro, kept.evidence, kept.dropped) = (None, None, Some(then))
                }
                _ => {}
            })
        });
        let lost =
            |file, seconds| of(&trust, [file]).unprovable(then.plus(Span::from_seconds(seconds))).len();
        assert_eq!((lost(&bare, 60), lost(&bare, 300) > 0, lost(&erased, 300)), (0, true, 0));
        let difference = of(&trust, [&whole]).compare(erased.path()).unwrap();
        assert!(!difference.adds && difference.contradicts.is_none());
    }
}
