//! Downloads new files into one epoch of a backup. A non-empty file is never replaced.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use fairpost_api::v1::GetExchangeRequest;
use fairpost_node::host::resource_usage;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::ids::ExchangeId;

use super::contents::Contents;
use super::false_erasures::FalseErasures;
use super::segments::{LogSegment, file_name, name, unused};
use super::summary::{CachedEpochSummary, RecordCounts};
use super::{Error, mail_outcomes_file};
use crate::cluster::{Cluster, in_epoch};
use crate::evidence::Error::{Lacks, Other, Refused, Room, Unreached};
use crate::evidence::{self, Options, Progress, StoredEpochSize, export_from};
use crate::member_timeout::member_timeout;

/// So many leaves at the end of a log are fetched again if one lacks its proof. About earlier ones a member is asked
/// first, since some never get one.
const TAIL: u64 = 4096;
/// The most leaves that a member is asked about.
const QUESTIONS: usize = 1000;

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
pub(super) struct EpochFiles<'a, 't> {
    cluster: &'a Cluster,
    folder: &'a Path,
    progress: Progress<'a>,
    pub(super) epoch: u32,
    /// Of the whole backup.
    pub(super) contents: &'a mut Contents<'t>,
    is_apart: bool,
    pub(super) new: Vec<DownloadedFile>,
}

fn io(path: &Path) -> impl Fn(io::Error) -> Error + use<> {
    let path = path.to_owned();
    move |source| Error::Io { path: path.clone(), source }
}

impl<'a, 't> EpochFiles<'a, 't> {
    pub(super) fn open(
        cluster: &'a Cluster,
        folder: &'a Path,
        epoch: u32,
        progress: Progress<'a>,
        contents: &'a mut Contents<'t>,
        is_apart: bool,
    ) -> Result<Self, Error> {
        cluster.trust.view_of(epoch).ok_or(evidence::Error::NoEpoch { epoch })?;
        Ok(Self { cluster, folder, progress, epoch, contents, is_apart, new: Vec::new() })
    }

    /// The size of the log; `None` if there are no parts.
    pub(super) fn size(&self) -> Option<u64> {
        self.contents.size(self.epoch)
    }

    pub(super) fn extent(&self, final_size: Option<u64>) -> StoredEpochSize {
        self.contents.extent(self.epoch, final_size)
    }

    /// The intact files, with their sizes.
    pub(super) fn names(&self) -> Result<BTreeMap<String, u64>, Error> {
        let records = self.contents.records_of(self.epoch).map(|file| &file.path);
        let paths = self.contents.parts_of(self.epoch).map(|part| &part.path).chain(records);
        paths.map(|path| Ok((file_name(path), fs::metadata(path).map_err(io(path))?.len()))).collect()
    }

    pub(super) fn count(&self) -> RecordCounts {
        let mut amount = RecordCounts { log_size: self.size(), ..RecordCounts::default() };
        for file in self.contents.records_of(self.epoch) {
            amount.records = amount.records.max(file.records);
            amount.record_proofs = amount.record_proofs.max(file.proofs);
        }
        amount
    }

    /// Counts the verdict records if this run has added any, or has given up a lost file.
    pub(super) fn note_records(&self, summary: &mut CachedEpochSummary) -> Result<(), Error> {
        let is_outdated = summary.files.keys().any(|name| !self.contents.manifest.files.contains_key(name));
        if is_outdated || self.new.iter().any(|file| file.leaves.is_none()) {
            (summary.saved, summary.files) = (self.count(), self.names()?);
        }
        Ok(())
    }

    /// Adds what this member's log has beyond the backup. `size` is the size that it reports, if it does.
    pub(super) async fn continue_log(&mut self, member: &Member, size: Option<u64>) -> Result<(), Error> {
        // The new leaves come first, because they are in no older copy of the backup either.
        let extended = Box::pin(self.extend_log(member, size)).await;
        if matches!(extended, Err(Error::RolledBack { .. } | Error::Export(Unreached { .. }))) {
            return extended;
        }
        Box::pin(self.fill_holes(member, size.unwrap_or(u64::MAX))).await.and(extended)
    }

    async fn fill_holes(&mut self, member: &Member, size: u64) -> Result<(), Error> {
        for hole in self.contents.holes(self.epoch).iter().filter(|hole| hole.leaves.start < size) {
            let until = if size > hole.leaves.end { hole.until } else { 0 };
            let (part, _) = self.download(member, hole.leaves.start, until).await?;
            self.add_if_new(member.name.clone(), part)?;
        }
        Ok(())
    }

    async fn extend_log(&mut self, member: &Member, size: Option<u64>) -> Result<(), Error> {
        // A resumed download ends where the log ended then.
        loop {
            let from = Box::pin(self.first_wanted(member)).await.min(size.unwrap_or(u64::MAX));
            let (part, is_resumed) = match self.download(member, from, 0).await {
                // Its log is another one, or shorter. Neither keeps it from having proofs.
                Err(Error::OtherLog { .. } | Error::Export(Refused { .. })) if from > 0 => {
                    self.download(member, 0, 0).await?
                }
                downloaded => downloaded?,
            };
            self.add_if_new(member.name.clone(), part)?;
            if !is_resumed {
                return Ok(());
            }
        }
    }

    /// What follows the last checkpoint may have been replaced since.
    async fn first_wanted(&self, member: &Member) -> u64 {
        let signed =
            self.contents.inventory.checkpoints.get(&self.epoch).map_or(0, |checkpoint| checkpoint.size);
        for (asked, (index, exchange)) in self.contents.inventory.lacking(self.epoch).enumerate() {
            if index + TAIL >= signed
                || asked >= QUESTIONS
                || self.proves(member, exchange).await != Some(false)
            {
                return index.min(signed);
            }
        }
        signed
    }

    async fn proves(&self, member: &Member, exchange: ExchangeId) -> Option<bool> {
        let request = GetExchangeRequest { exchange: exchange.as_bytes().to_vec(), addresses: false };
        let mut client = self.cluster.audit(member).ok()?;
        let said = member_timeout(
            member,
            self.cluster.patience,
            client.get_exchange(in_epoch(Some(self.epoch), request)),
        );
        let said = said.await.ok()?.ok()?.into_inner();
        Some(said.token_verdict != 0 && said.rounds.iter().any(|round| round.certified))
    }

    fn add_if_new(&mut self, node: String, part: LogSegment) -> Result<(), Error> {
        let difference = self.contents.inventory.compare(&part.path)?;
        let holes = self.contents.holes(self.epoch);
        let fills = holes.iter().any(|hole| (part.from()..part.header.size).contains(&hole.leaves.start));
        if !difference.adds && !fills && Some(part.header.size) <= self.size() {
            return remove(&part.path);
        }
        let progress = |done, all| (self.progress)(&format!("verifying epoch {}", self.epoch), done, all);
        let report = evidence::open(&part.path)
            .and_then(|input| evidence::verify(input, &self.cluster.trust, &progress));
        if let Some(reason) = report.map_err(io(&part.path))?.first_problem() {
            remove(&part.path)?;
            return Err(evidence::Error::Log { node, reason }.into());
        }
        self.refuse_contradiction(&node, &part.path, difference.contradicts)?;
        self.add_part(node, part)
    }

    /// The file must have been verified.
    fn refuse_contradiction(&self, node: &str, file: &Path, mail: Option<ExchangeId>) -> Result<(), Error> {
        let Some(mail) = mail.filter(|_| !self.is_apart) else { return Ok(()) };
        remove(file)?;
        let finding = format!("{node} has another verdict on mail {mail}");
        Err(Error::RolledBack { path: self.folder.to_owned(), finding })
    }

    /// A member that sends without end leaves room for the others.
    fn room(&self) -> Option<u64> {
        resource_usage::disk(self.folder).map(|(free, _)| free - free / 10)
    }

    /// Downloads and verifies this member's verdict records.
    pub(super) async fn add_records(&mut self, member: &Member, replaces_log: bool) -> Result<(), Error> {
        let (trust, node, next) = (&self.cluster.trust, member.name.clone(), self.next()?);
        let header =
            mail_outcomes_file::FileHeader { cluster: trust.cluster(), epoch: self.epoch, replaces_log };
        if let Err(error) = mail_outcomes_file::fetch(self.cluster, member, header, &next, self.room()).await
        {
            remove(&next)?;
            return Err(error.into());
        }
        let difference = self.contents.inventory.compare(&next)?;
        if !difference.adds && (!replaces_log || self.extent(None).replaces_log) {
            return remove(&next);
        }
        if let Some(reason) = mail_outcomes_file::verify(&next, trust, |_| ())?.problem {
            remove(&next)?;
            return Err(evidence::Error::Log { node, reason }.into());
        }
        self.refuse_contradiction(&node, &next, difference.contradicts)?;
        let path = self.unused(&mail_outcomes_file::name(self.epoch));
        fs::rename(&next, &path).map_err(io(&path))?;
        let forged = FalseErasures::in_backup(self.contents, Some(&path));
        if forged.mails() > 0 {
            mail_outcomes_file::copy_without(&path, &next, |record| forged.contains(record))?;
            fs::rename(&next, &path).map_err(io(&path))?;
        }
        self.added(&path, node)
    }

    /// Where a download is until it has been checked. Whatever is there was not.
    fn next(&self) -> Result<PathBuf, Error> {
        let next = self.folder.join(format!("{:04}-next", self.epoch));
        remove(&next).map(|()| next)
    }

    /// Downloads the log starting at the entry that contains leaf `from`, up to the entry `until` unless that is 0,
    /// or resumes that download. Returns the new part, and whether it was resumed.
    async fn download(&self, member: &Member, from: u64, until: u64) -> Result<(LogSegment, bool), Error> {
        let next = self.next()?;
        let options = Options {
            node: None,
            epoch: Some(self.epoch),
            out: Some(next.clone()),
            from,
            until,
            room: self.room(),
        };
        let interrupted = next.with_extension("part");
        let export = async || Box::pin(export_from(self.cluster, &[member], &options, self.progress)).await;
        let exported = match export().await {
            // What was interrupted last time is from a server that does not answer now, or begins elsewhere.
            Err(Other { .. } | Unreached { .. } | Lacks { .. } | Refused { .. }) if interrupted.exists() => {
                remove(&interrupted)?;
                export().await
            }
            exported => exported,
        };
        if matches!(exported, Err(Room { .. })) {
            remove(&interrupted)?;
        }
        let exported = exported?;
        let part = LogSegment::read(&next)?;
        if part.from() > from || !self.leads_to(&part)? {
            remove(&next)?;
            let path = self
                .contents
                .parts_of(self.epoch)
                .next_back()
                .map_or(self.folder, |last| &last.path)
                .to_owned();
            return Err(Error::OtherLog { node: exported.node, path });
        }
        Ok((part, exported.resumed.is_some()))
    }

    /// Whether some part has the log from which `new` continues.
    fn leads_to(&self, new: &LogSegment) -> Result<bool, Error> {
        let from = new.from();
        let checkpoint = self.contents.inventory.checkpoints.get(&self.epoch);
        if checkpoint.is_some_and(|it| (it.size, it.root) == (from, new.header.log.root())) {
            return Ok(true);
        }
        for part in self
            .contents
            .parts_of(self.epoch)
            .rev()
            .filter(|part| (part.from()..=part.header.size).contains(&from))
        {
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
        let is_empty = |known: &&LogSegment| (known.from(), known.header.size) == (part.from(), part.from());
        let empty = self.contents.parts_of(self.epoch).find(is_empty).map(|empty| empty.path.clone());
        let path = empty.unwrap_or_else(|| self.unused(&name(self.epoch, part.from())));
        fs::rename(&part.path, &path).map_err(io(&path))?;
        self.added(&path, node)
    }

    fn added(&mut self, path: &Path, node: String) -> Result<(), Error> {
        File::open(self.folder).and_then(|folder| folder.sync_all()).map_err(io(self.folder))?;
        let bytes = fs::metadata(path).map_err(io(path))?.len();
        let before = self.contents.leaves(self.epoch);
        self.contents.add(path, self.progress)?;
        let leaves = self.contents.leaves(self.epoch).saturating_sub(before);
        let leaves = (!mail_outcomes_file::is_named_so(path)).then_some(leaves);
        self.new.push(DownloadedFile { path: path.to_owned(), bytes, node, leaves });
        Ok(())
    }

    /// A missing file keeps its name, because it may be put back.
    fn unused(&self, name: &str) -> PathBuf {
        unused(self.folder, name, |name| self.contents.manifest.files.contains_key(name))
    }
}

fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io(path)(error)),
        _ => Ok(()),
    }
}
