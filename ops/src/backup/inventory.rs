//! What a set of files proves, by mail. It takes about 100 bytes for each, and verifies nothing.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use fairpost_proto::evidence_log::SignedRoot;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::trust::Trust;

use super::verdict_scan::{ScannedVerdict, each_verdict, try_each_verdict};
use super::{Error, mail_outcomes_file, parts};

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

pub(crate) struct Inventory<'t> {
    trust: &'t Trust,
    /// With the epoch and the time of the verdict.
    mails: HashMap<ExchangeId, (Parts, u32, Timestamp)>,
    /// The leaves that had no proof when they were read, by epoch and index.
    unproved: BTreeMap<(u32, u64), ExchangeId>,
    /// For each epoch, the longest log that a quorum has signed and whose last entry has a token.
    pub(super) checkpoints: BTreeMap<u32, SignedRoot>,
    /// The time of the latest certified verdict that is not in the future. Retention goes by it, so that neither this
    /// machine's clock nor the servers' alone can hide a loss.
    latest: Timestamp,
    /// The first file that did not read whole, and why.
    pub(super) damage: Option<String>,
}

impl<'t> Inventory<'t> {
    pub(crate) fn of(trust: &'t Trust, files: impl IntoIterator<Item = impl AsRef<Path>>) -> Self {
        let (mails, unproved, checkpoints) = Default::default();
        let mut inventory =
            Self { trust, mails, unproved, checkpoints, latest: Timestamp::EPOCH, damage: None };
        files.into_iter().for_each(|path| inventory.add(path.as_ref()));
        inventory
    }

    pub(super) fn of_backup(trust: &'t Trust, folder: &Path) -> Result<Self, Error> {
        let records = mail_outcomes_file::files(folder)?.into_iter().map(|(_, path)| path);
        Ok(Self::of(trust, parts(folder)?.into_iter().map(|part| part.path).chain(records)))
    }

    fn quorum(&self, epoch: u32) -> usize {
        self.trust.view_of(epoch).unwrap_or(self.trust.view()).quorum().q()
    }

    fn parts_in(&self, found: &ScannedVerdict) -> Parts {
        let set = |is_there: bool| if is_there { bit(&found.leaf) } else { 0 };
        Parts {
            token: set(found.token.is_some()),
            certificate: set(found.has_certificate || found.votes >= self.quorum(found.epoch)),
            statements: set(found.nro.is_some()),
        }
    }

    fn known(&self, exchange: &ExchangeId) -> Parts {
        self.mails.get(exchange).map(|(parts, ..)| *parts).unwrap_or_default()
    }

    pub(super) fn add(&mut self, path: &Path) {
        let read = try_each_verdict(path, |found| {
            let (new, epoch, Leaf { exchange, time, .. }) = (self.parts_in(&found), found.epoch, found.leaf);
            let mail = self.mails.entry(exchange).or_insert((new, epoch, time));
            mail.0 = mail.0.with(new);
            if let Some(index) = found.index.filter(|_| mail.0.proved() == 0 && found.dropped.is_none()) {
                self.unproved.insert((epoch, index), exchange);
            }
            if new.certificate != 0
                && time <= crate::operator::now().plus(self.trust.view().parameters().skew)
            {
                self.latest = self.latest.max(time);
            }
            if let Some(root) = found.root.filter(|root| new.token != 0 && root.members >= self.quorum(epoch))
                && self.checkpoints.get(&epoch).is_none_or(|known| known.size < root.size)
            {
                self.checkpoints.insert(epoch, root);
            }
        });
        if let Err(error) = read {
            self.damage.get_or_insert_with(|| error.to_string());
        }
    }

    pub(super) fn compare(&self, path: &Path) -> Difference {
        let mut difference = Difference::default();
        each_verdict(path, |found| {
            let (known, new) = (self.known(&found.leaf.exchange), self.parts_in(&found));
            difference.adds |= known.with(new) != known;
            if known.token != 0 && new.token & !known.token != 0 {
                difference.contradicts = Some(found.leaf.exchange);
            }
        });
        difference
    }

    /// Whether it may prove more than `other`. What `is_apart` is known to contradict, and that is never merged.
    pub(super) fn exceeds(&self, other: &Inventory<'_>, is_apart: bool) -> bool {
        let is_new = |own: Parts, known: Parts| {
            if own.token & !known.token == 0 {
                own.proved() & !known.proved() != 0
            } else {
                !is_apart || known.token == 0
            }
        };
        self.damage.is_some() || self.mails.iter().any(|(id, (own, ..))| is_new(*own, other.known(id)))
    }

    /// The leaves of this epoch whose mails have no proof, in order.
    pub(super) fn lacking(&self, epoch: u32) -> impl Iterator<Item = (u64, ExchangeId)> {
        let all = self.unproved.range((epoch, 0)..=(epoch, u64::MAX)).map(|((_, index), id)| (*index, *id));
        all.filter(|(_, exchange)| self.known(exchange).proved() == 0)
    }

    /// How many leaves at the beginning of this epoch's log need not be fetched again.
    pub(super) fn proved_size(&self, epoch: u32) -> u64 {
        let signed = self.checkpoints.get(&epoch).map_or(0, |checkpoint| checkpoint.size);
        self.lacking(epoch).next().map_or(signed, |(index, _)| index.min(signed))
    }

    /// Whether a leaf of this epoch lacks a proof that can't be under way any more.
    pub(super) fn has_overdue(&self, epoch: u32, now: Timestamp) -> bool {
        let mut mails = self.lacking(epoch).filter_map(|(_, exchange)| self.mails.get(&exchange));
        mails.any(|(.., time)| {
            time.millis() + UNDER_WAY_MILLIS < now.millis() && self.is_retained(epoch, *time)
        })
    }

    fn is_retained(&self, epoch: u32, time: Timestamp) -> bool {
        self.trust.view_of(epoch).is_none_or(|view| time.plus(view.parameters().retention) > self.latest)
    }

    /// Whether this verdict is within the retention period, and one of these parts of its proof is not here. A quorum
    /// certificate alone proves nothing once another verdict has its token.
    pub(super) fn misses(&self, epoch: u32, leaf: &Leaf, token: bool, certificate: bool) -> bool {
        let (known, verdict) = (self.known(&leaf.exchange), bit(leaf));
        let needs_certificate = known.certificate & verdict == 0 && known.token & !verdict == 0;
        (token && known.token & verdict == 0 || certificate && needs_certificate)
            && self.is_retained(epoch, leaf.time)
    }

    /// The times of the verdicts within the retention period that have a token or a quorum certificate, but no proof.
    pub(crate) fn unprovable(&self, now: Timestamp) -> Vec<Timestamp> {
        let lost = self.mails.values().filter(|(parts, epoch, time)| {
            let is_recent = time.millis().abs_diff(now.millis()) < UNDER_WAY_MILLIS;
            let is_running = *epoch == self.trust.view().epoch();
            // A backup or an epoch may end between a certificate and its token.
            let needs_token = is_running && time.millis() + UNDER_WAY_MILLIS < self.latest.millis();
            let decided = if needs_token { parts.token | parts.certificate } else { parts.token };
            decided & parts.statements != 0
                && parts.proved() == 0
                && self.is_retained(*epoch, *time)
                && !(is_recent && is_running)
        });
        lost.map(|(.., time)| *time).collect()
    }
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::vectors::{bytes, vectors};
    use fairpost_proto::evidence_log::{Reader, Record, Writer};
    use fairpost_proto::ids::{Span, Verdict};
    use tempfile::NamedTempFile;

    use super::*;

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
            let difference = Inventory::of(&trust, [other]).compare(whole.path());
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
        let (mut inventory, epoch) = (Inventory::of(&trust, [bare]), trust.view().epoch());
        assert_eq!(inventory.proved_size(epoch), 0);
        assert!(
            inventory.has_overdue(epoch, Timestamp::MAX) && !inventory.has_overdue(epoch, Timestamp::EPOCH)
        );
        inventory.latest = inventory.latest.plus(Span::from_seconds(300));
        assert!(!inventory.unprovable(Timestamp::MAX).is_empty());
    }

    #[test]
    fn either_half_of_a_proof_is_missed() {
        let (trust, whole) = (vectors("evidence_log.json").1, log(|_| ()));
        let (full, empty) = (Inventory::of(&trust, [&whole]), Inventory::of(&trust, None::<&Path>));
        let mut leaves = Vec::new();
        each_verdict(whole.path(), |found| leaves.push(found.leaf));
        let leaf = leaves.iter().find(|leaf| full.known(&leaf.exchange).proved() == bit(leaf)).unwrap();
        assert!(empty.misses(0, leaf, true, false) && empty.misses(0, leaf, false, true));
        assert!(!full.misses(0, leaf, true, true));
    }

    #[test]
    fn recent_and_erased_verdicts_are_not_lost() {
        let (trust, whole) = (vectors("evidence_log.json").1, log(|_| ()));
        let then = Inventory::of(&trust, [&whole]).latest;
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
        let lost = |file, seconds| {
            Inventory::of(&trust, [file]).unprovable(then.plus(Span::from_seconds(seconds))).len()
        };
        assert_eq!((lost(&bare, 60), lost(&bare, 300) > 0, lost(&erased, 300)), (0, true, 0));
        let difference = Inventory::of(&trust, [&whole]).compare(erased.path());
        assert!(!difference.adds && difference.contradicts.is_none());
    }
}
