//! The epochs of a backup that will not run again, because the cluster is recovered from an earlier one's key shares.

use std::collections::HashSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use fairpost_proto::trust::Trust;

use super::contents::Contents;
use super::mail_outcomes_file::is_named_so;
use super::salvage::{Selection, salvage};
use super::segments::{evidence_files, file_name, numbers_in};
use super::verdict_scan::each_verdict;
use super::{Error, revocations};
use crate::reconfiguration::changes_between;

/// What a restore leaves out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbandonedEpochs {
    pub epochs: RangeInclusive<u32>,
    /// How many mails have a readable verdict in them.
    pub verdicts: usize,
    /// How many revocations were authorized only in them.
    pub revocations: usize,
    /// A line for each change that has led to one of them.
    pub changes: Vec<String>,
    /// Whether no trust file has them all, so that they may have more.
    pub is_unverified: bool,
    /// Whether a file of theirs is damaged or missing.
    pub has_lost_files: bool,
}

impl AbandonedEpochs {
    /// `None` unless the backups reach the epoch `first`. `own` is the server's trust file.
    pub(super) fn find(own: &Trust, first: u32, backups: &[Contents<'_>]) -> Result<Option<Self>, Error> {
        let Some(trust) = backups.first().map(|backup| backup.trust) else { return Ok(None) };
        let (mut last, mut mails) = (trust.view().epoch(), HashSet::new());
        let (mut revocations, mut has_lost_files) = (0, false);
        for backup in backups {
            // The names tell the epoch even if the trust file and the manifest are lost.
            let named = evidence_files(&backup.folder)?.into_iter().filter_map(epoch_of);
            last = named.chain([backup.manifest.epoch]).fold(last, u32::max);
            let parts = backup.parts.iter().map(|part| (part.header.epoch, &part.path));
            let records = backup.records.iter().map(|file| (file.header.epoch, &file.path));
            for (_, path) in parts.chain(records).filter(|(epoch, _)| *epoch >= first) {
                each_verdict(path, |found| mails.extend(found.token.map(|_| found.leaf.exchange)));
            }
            let mut damaged = backup.damaged_files()?;
            damaged.retain(|path| numbers_in(&file_name(path)).0.is_none_or(|epoch| epoch >= first));
            for path in damaged {
                let failure = salvage(&path, trust, Selection::default(), |records| {
                    mails.extend(records.iter().filter(|it| it.epoch >= first).map(|it| it.leaf.exchange));
                    Ok(())
                })?;
                has_lost_files |= failure.is_some();
            }
            has_lost_files |= backup.lost.iter().any(|lost| lost.had.epoch >= first);
            revocations = revocations.max(revocations::count_unknown_to(backup, own)?);
        }
        let change = |epoch: u32| {
            let lines = changes_between(trust.view_of(epoch.checked_sub(1)?)?, trust.view_of(epoch)?);
            let lines = if lines.is_empty() { vec!["new key shares".to_owned()] } else { lines };
            Some(lines.into_iter().map(move |line| format!("epoch {epoch}: {line}")))
        };
        Ok((last >= first).then(|| Self {
            epochs: first..=last,
            verdicts: mails.len(),
            revocations,
            changes: (first..=trust.view().epoch()).filter_map(change).flatten().collect(),
            is_unverified: last > trust.view().epoch(),
            has_lost_files,
        }))
    }

    /// Whether records are left out that can be read, or perhaps could with the right trust file.
    pub const fn has_records(&self) -> bool {
        self.verdicts > 0 || self.revocations > 0 || self.is_unverified
    }
}

/// The epoch in a name that `backup save` has given.
fn epoch_of(path: PathBuf) -> Option<u32> {
    let (epoch, from) = numbers_in(&file_name(&path));
    epoch.filter(|_| from.is_some() || is_named_so(&path))
}

impl fmt::Display for AbandonedEpochs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.epochs.start(), self.epochs.end()) {
            (first, last) if first == last => write!(f, "epoch {first} of the backup will not run again")?,
            (first, last) => write!(f, "epochs {first} to {last} of the backup will not run again")?,
        }
        let mails = match (self.is_unverified, self.verdicts) {
            (true, 0) => "an unknown number of".to_owned(),
            (true, verdicts) => format!("at least {verdicts}"),
            (false, verdicts) => verdicts.to_string(),
        };
        writeln!(f, ": that leaves out the verdicts of {mails} mails")?;
        if self.revocations > 0 {
            writeln!(
                f,
                "{} revocations lose their effect: revoke those certificates again",
                self.revocations
            )?;
        }
        writeln!(f, "these changes are undone, and anybody whom they removed is trusted again:")?;
        self.changes.iter().try_for_each(|change| writeln!(f, "  {change}"))?;
        if self.is_unverified {
            writeln!(
                f,
                "  unknown ones, because the backup's cluster.trust is lost or older than its files: to see them, copy \
                 the newest one of any operator or client there"
            )?;
        }
        Ok(())
    }
}
