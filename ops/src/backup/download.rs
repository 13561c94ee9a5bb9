//! Downloads new files into one epoch of a backup. A non-empty file is never replaced.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use fairpost_proto::cluster_config::Member;

use super::completeness::ProvedMailFlags;
use super::false_erasures::FalseErasures;
use super::segments::{LogSegment, file_name, name, parts};
use super::summary::RecordCounts;
use super::{Error, mail_outcomes_file};
use crate::cluster::Cluster;
use crate::evidence::Error::{Broken, Lacks, Log, Other, Unreached};
use crate::evidence::{self, Options, Progress, StoredEpochSize, export_from};
use crate::operator::now;

/// A file that was added to the backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DownloadedFile {
    pub path: PathBuf,
    /// Its size in bytes.
    pub bytes: u64,
    /// The server that it came from.
    pub node: String,
    /// How many leaves it adds; none for a file of verdict records.
    pub leaves: Option<u64>,
}

/// The files of one epoch.
pub(super) struct EpochFiles<'a> {
    cluster: &'a Cluster,
    folder: &'a Path,
    progress: Progress<'a>,
    pub(super) epoch: u32,
    quorum: usize,
    parts: Vec<LogSegment>,
    records: Vec<PathBuf>,
    /// Of all parts, once they have been read.
    coverage: Option<ProvedMailFlags>,
    pub(super) new: Vec<DownloadedFile>,
}

fn io(path: &Path) -> impl Fn(io::Error) -> Error + use<> {
    let path = path.to_owned();
    move |source| Error::Io { path: path.clone(), source }
}

impl<'a> EpochFiles<'a> {
    pub(super) fn open(
        cluster: &'a Cluster,
        folder: &'a Path,
        epoch: u32,
        progress: Progress<'a>,
    ) -> Result<Self, Error> {
        let quorum = cluster.trust.view_of(epoch).ok_or(evidence::Error::NoEpoch { epoch })?.quorum().q();
        let records = mail_outcomes_file::files(folder)?.into_iter().filter(|(found, _)| *found == epoch);
        let records = records.map(|(_, path)| path).collect();
        let parts = parts(folder)?.into_iter().filter(|part| part.header.epoch == epoch).collect();
        Ok(Self { cluster, folder, progress, epoch, quorum, parts, records, coverage: None, new: Vec::new() })
    }

    /// The size of the log; `None` if there are no parts.
    pub(super) fn size(&self) -> Option<u64> {
        self.parts.iter().map(|part| part.header.size).max()
    }

    pub(super) fn extent(&self, final_size: Option<u64>) -> Result<StoredEpochSize, Error> {
        let mut replaces_log = false;
        for path in &self.records {
            replaces_log |= mail_outcomes_file::Reader::open(path)?.header.replaces_log;
        }
        Ok(StoredEpochSize { size: self.size(), replaces_log, final_size })
    }

    /// The files, with their sizes.
    pub(super) fn names(&self) -> Result<BTreeMap<String, u64>, Error> {
        let paths = self.parts.iter().map(|part| &part.path).chain(&self.records);
        paths.map(|path| Ok((file_name(path), fs::metadata(path).map_err(io(path))?.len()))).collect()
    }

    /// Reads the files and counts their contents.
    pub(super) fn count(&mut self) -> Result<RecordCounts, Error> {
        let has_log = !self.parts.is_empty();
        let coverage = self.coverage()?;
        let (log_size, (verdicts, proofs)) =
            (has_log.then_some(coverage.size()), coverage.verdicts_and_proofs());
        let mut amount = RecordCounts { log_size, verdicts, proofs, ..RecordCounts::default() };
        for path in &self.records {
            let (records, proofs) = count_records(path)?;
            (amount.records, amount.record_proofs) =
                (amount.records.max(records), amount.record_proofs.max(proofs));
        }
        Ok(amount)
    }

    fn coverage(&mut self) -> Result<&ProvedMailFlags, Error> {
        let coverage = match self.coverage.take() {
            Some(coverage) => coverage,
            None => {
                let mut coverage = ProvedMailFlags::new(0, self.quorum, now());
                self.parts.iter().try_for_each(|part| coverage.add(part).map(drop))?;
                coverage
            }
        };
        Ok(self.coverage.insert(coverage))
    }

    /// For a running epoch: downloads the log after the last part, starting earlier if recent leaves of that part lack
    /// tokens or votes. Uses the first of `members` that sends all of it.
    pub(super) async fn continue_log(&mut self, members: &[&Member]) -> Result<(), Error> {
        let last = self.parts.iter().max_by_key(|part| part.header.size);
        let mut coverage = ProvedMailFlags::new(last.map_or(0, LogSegment::from), self.quorum, now());
        last.map(|last| coverage.add(last)).transpose()?;
        let mut members = members.to_vec();
        let (node, part) = loop {
            let downloaded = self.download(&members, coverage.first_recent_lacking()).await;
            let failed = match &downloaded {
                Err(Error::Export(Broken { node, .. } | Log { node, .. })) if members.len() > 1 => {
                    members.iter().position(|member| member.name == *node)
                }
                _ => None,
            };
            let Some(failed) = failed else { break downloaded? };
            members.remove(failed);
        };
        if coverage.add(&part)? || self.parts.is_empty() {
            self.coverage = None;
            self.add_part(node, part)
        } else {
            remove(&part.path)
        }
    }

    /// For an epoch that has ended: downloads this member's log from the first leaf that lacks anything. The member
    /// was chosen for what it claims to have, so its log is verified before it counts.
    pub(super) async fn complete_log(&mut self, member: &Member) -> Result<(), Error> {
        let mut coverage = self.coverage()?.clone();
        let (node, part) = self.download(&[member], coverage.first_lacking()).await?;
        if !coverage.add(&part)? && !self.parts.is_empty() {
            return remove(&part.path);
        }
        let progress = |done, all| (self.progress)(&format!("verifying epoch {}", self.epoch), done, all);
        let report = evidence::open(&part.path)
            .and_then(|input| evidence::verify(input, &self.cluster.trust, &progress));
        if let Some(reason) = report.map_err(io(&part.path))?.first_problem() {
            remove(&part.path)?;
            return Err(evidence::Error::Log { node, reason }.into());
        }
        self.coverage = Some(coverage);
        self.add_part(node, part)
    }

    /// Downloads and verifies this member's verdict records.
    pub(super) async fn add_records(&mut self, member: &Member, replaces_log: bool) -> Result<(), Error> {
        let (trust, node, next) = (&self.cluster.trust, member.name.clone(), self.next()?);
        let header =
            mail_outcomes_file::FileHeader { cluster: trust.cluster(), epoch: self.epoch, replaces_log };
        if let Err(error) = mail_outcomes_file::fetch(self.cluster, member, header, &next, None).await {
            remove(&next)?;
            return Err(error.into());
        }
        if let Some(reason) = mail_outcomes_file::verify(&next, trust, |_| ())?.problem {
            remove(&next)?;
            return Err(evidence::Error::Log { node, reason }.into());
        }
        let path = self.unused(&mail_outcomes_file::name(self.epoch));
        fs::rename(&next, &path).map_err(io(&path))?;
        let forged = FalseErasures::in_backup(trust, self.folder, Some(&path))?;
        if forged.mails() > 0 {
            mail_outcomes_file::copy_without(&path, &next, |record| forged.contains(record))?;
            fs::rename(&next, &path).map_err(io(&path))?;
        }
        self.added(&path, node, None)?;
        self.records.push(path);
        Ok(())
    }

    /// Where a download is until it has been checked. Whatever is there was not.
    fn next(&self) -> Result<PathBuf, Error> {
        let next = self.folder.join(format!("{:04}-next", self.epoch));
        remove(&next).map(|()| next)
    }

    /// Downloads the log starting at the entry that contains leaf `from`, or resumes that download. Returns the
    /// server's name and the new part.
    async fn download(&self, members: &[&Member], from: u64) -> Result<(String, LogSegment), Error> {
        let next = self.next()?;
        let options =
            Options { node: None, epoch: Some(self.epoch), out: Some(next.clone()), from, room: None };
        let interrupted = next.with_extension("part");
        let export = async || Box::pin(export_from(self.cluster, members, &options, self.progress)).await;
        let exported = match export().await {
            // What was interrupted last time is from a server that does not answer now, or begins elsewhere.
            Err(Other { .. } | Unreached { .. } | Lacks { .. }) if interrupted.exists() => {
                remove(&interrupted)?;
                export().await?
            }
            exported => exported?,
        };
        let part = LogSegment::read(&next)?;
        if part.from() > from || !self.leads_to(&part)? {
            remove(&next)?;
            let path = self.parts.last().map_or(self.folder, |last| &last.path).to_owned();
            return Err(Error::OtherLog { node: exported.node, path });
        }
        Ok((exported.node, part))
    }

    /// Whether some part has the log from which `new` continues.
    fn leads_to(&self, new: &LogSegment) -> Result<bool, Error> {
        let from = new.from();
        for part in self.parts.iter().rev().filter(|part| (part.from()..=part.header.size).contains(&from)) {
            let mut reader = part.open()?;
            reader.header().map_err(|source| part.failed(source))?;
            while reader.position().log.size() < from
                && reader.next_encoded().map_err(|source| part.failed(source))?.is_some()
            {}
            if reader.position().log == new.header.log {
                return Ok(true);
            }
        }
        Ok(from == 0)
    }

    fn add_part(&mut self, node: String, part: LogSegment) -> Result<(), Error> {
        let leaves = part.header.size.saturating_sub(self.size().unwrap_or_default());
        let is_empty = |known: &LogSegment| (known.from(), known.header.size) == (part.from(), part.from());
        let path = match self.parts.iter().position(is_empty) {
            Some(empty) => self.parts.remove(empty).path,
            None => self.unused(&name(self.epoch, part.from())),
        };
        fs::rename(&part.path, &path).map_err(io(&path))?;
        self.added(&path, node, Some(leaves))?;
        self.parts.push(LogSegment { path, ..part });
        self.parts.sort_by_key(LogSegment::order);
        Ok(())
    }

    fn added(&mut self, path: &Path, node: String, leaves: Option<u64>) -> Result<(), Error> {
        File::open(self.folder).and_then(|folder| folder.sync_all()).map_err(io(self.folder))?;
        let bytes = fs::metadata(path).map_err(io(path))?.len();
        self.new.push(DownloadedFile { path: path.to_owned(), bytes, node, leaves });
        Ok(())
    }

    /// The file of this name, or if that exists, one with a number behind its stem.
    fn unused(&self, name: &str) -> PathBuf {
        let (mut path, mut number) = (self.folder.join(name), 1);
        while path.exists() {
            number += 1;
            path = self.folder.join(name.replacen('.', &format!("-{number}."), 1));
        }
        path
    }
}

/// How many records a file has, and how many of them have a quorum certificate.
fn count_records(path: &Path) -> Result<(u64, u64), Error> {
    let (mut records, mut proofs) = (0, 0);
    mail_outcomes_file::read(path, |record| {
        (records, proofs) = (records + 1, proofs + u64::from(record.certificate.is_some()));
        Ok(())
    })?;
    Ok((records, proofs))
}

fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io(path)(error)),
        _ => Ok(()),
    }
}
