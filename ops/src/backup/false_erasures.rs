//! Finds records that mark a mail's evidence as erased before its retention period can have ended.
//!
//! Without a quorum certificate nobody has signed a record's time, so by itself a backdated record looks like an old
//! one. The mail's NRO in any other file refutes it: the exchange's ID is a digest of terms that include the time of
//! creation. So no file can make a true erasure look false.
//!
//! Memory grows only with the erasures that no quorum has signed. Without any, the other files are not read.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use fairpost_proto::cose::unverified_payload;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::trust::Trust;

use super::contents::Contents;
use super::verdict_scan::each_verdict;

#[derive(Default)]
pub(crate) struct FalseErasures {
    /// The latest refuted time of erasure for each exchange.
    refuted: HashMap<ExchangeId, Timestamp>,
    /// The first one in each file.
    pub(crate) problems: BTreeMap<PathBuf, String>,
}

impl FalseErasures {
    /// Checks the `suspects` against `all` files. Each suspect comes with the size of its log that a quorum has signed.
    pub(crate) fn find(trust: &Trust, suspects: &[(&Path, u64)], all: &[&Path]) -> Self {
        let (mut claims, mut found) = (HashMap::<ExchangeId, Vec<_>>::new(), Self::default());
        for &(path, signed) in suspects {
            each_verdict(path, |verdict| {
                let is_signed = verdict.has_certificate || verdict.index.is_some_and(|index| index < signed);
                if let Some(dropped) = verdict.dropped.filter(|_| !is_signed) {
                    claims.entry(verdict.leaf.exchange).or_default().push((path, dropped));
                }
            });
        }
        for path in all {
            if claims.is_empty() {
                break;
            }
            each_verdict(path, |verdict| {
                let nro = verdict.nro.filter(|_| claims.contains_key(&verdict.leaf.exchange));
                let Some(terms) = nro.and_then(|nro| Some(unverified_payload::<Nro>(&nro).ok()?.terms))
                else {
                    return;
                };
                for (path, dropped) in claims.remove(&terms.exchange()).unwrap_or_default() {
                    if is_premature(trust, terms.created, dropped) {
                        found.add(path, terms.exchange(), terms.created, dropped);
                    }
                }
            });
        }
        found
    }

    /// Checks the intact files of records in a backup, or only one that is about to be added.
    pub(super) fn in_backup(backup: &Contents<'_>, new: Option<&Path>) -> Self {
        let records = || backup.records.iter().map(|file| file.path.as_path());
        let suspects = records().filter(|_| new.is_none()).chain(new).map(|path| (path, 0));
        let all = backup.parts.iter().map(|part| part.path.as_path()).chain(records()).chain(new);
        Self::find(backup.trust, &Vec::from_iter(suspects), &Vec::from_iter(all))
    }

    fn add(&mut self, path: &Path, exchange: ExchangeId, created: Timestamp, dropped: Timestamp) {
        self.refuted.entry(exchange).and_modify(|latest| *latest = dropped.max(*latest)).or_insert(dropped);
        self.problems.entry(path.to_owned()).or_insert_with(|| {
            format!(
                "a forged record without a quorum certificate marks the evidence of mail {exchange} as erased at \
                 {dropped}. That conflicts with the evidence itself, which shows that the mail was created only at \
                 {created}"
            )
        });
    }

    pub(super) fn contains(&self, record: &VerdictRecord) -> bool {
        let times = record.dropped.zip(self.refuted.get(&record.leaf.exchange));
        record.certificate.is_none() && times.is_some_and(|(dropped, refuted)| dropped <= *refuted)
    }

    /// How many mails they concern.
    pub(super) fn mails(&self) -> u64 {
        self.refuted.len() as u64
    }
}

/// The record's epoch is not signed either, so the rules of every epoch must forbid it.
fn is_premature(trust: &Trust, created: Timestamp, dropped: Timestamp) -> bool {
    let mut rules = (0..=trust.view().epoch()).filter_map(|epoch| Some(trust.view_of(epoch)?.parameters()));
    rules.all(|rules| dropped.plus(rules.skew) < created.plus(rules.retention))
}
