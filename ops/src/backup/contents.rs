//! Reads a backup's directory, and sorts its files into the intact and the lost ones. It changes nothing.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use fairpost_proto::ids::{ClusterId, Digest};
use fairpost_proto::trust::Trust;

use super::Error;
use super::inventory::Inventory;
use super::mail_outcomes_file::{self, FileHeader};
use super::manifest::{ListedFile, Manifest};
use super::segments::{LogSegment, evidence_files, file_name, numbers_in};
use super::subdirectories::set_aside;
use super::summary::CachedEpochSummary;
use crate::evidence::{self, Progress};

/// In which files the signatures are verified. The digests are checked in all.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Signatures {
    All,
    /// In those that no save has verified.
    New,
}

/// A file that is damaged, invalid, or listed and missing.
#[derive(Clone, Debug)]
pub(super) struct LostFile {
    pub(super) name: String,
    /// What it had: by the manifest if it `is_listed`, otherwise as far as its name and header tell.
    pub(super) had: ListedFile,
    pub(super) is_listed: bool,
    /// `None` if it is missing.
    pub(super) damage: Option<String>,
}

impl std::fmt::Display for LostFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.damage {
            Some(problem) => write!(f, "{} is damaged ({problem})", self.name),
            None => write!(f, "{} is missing", self.name),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct RecordFile {
    pub(super) path: PathBuf,
    pub(super) header: FileHeader,
    pub(super) records: u64,
    /// How many of them have a quorum certificate.
    pub(super) proofs: u64,
}

pub(super) struct Contents<'t> {
    pub(super) folder: PathBuf,
    pub(super) trust: &'t Trust,
    /// With the intact files added.
    pub(super) manifest: Manifest,
    pub(super) manifest_damage: Option<String>,
    /// The intact parts, sorted.
    pub(super) parts: Vec<LogSegment>,
    pub(super) records: Vec<RecordFile>,
    /// Of the intact files.
    pub(super) inventory: Inventory<'t>,
    pub(super) lost: Vec<LostFile>,
    /// The intact parts that continue no other.
    pub(super) detached: BTreeSet<PathBuf>,
    /// The time of the last entry in each part whose signatures were verified.
    pub(super) times: BTreeMap<PathBuf, String>,
    /// Another cluster from which it has a whole file.
    pub(super) stranger: Option<ClusterId>,
    /// A whole file from a configuration of this cluster that the trust file lacks.
    pub(super) unknown_view: Option<String>,
}

impl<'t> Contents<'t> {
    pub(super) fn read(
        folder: &Path,
        trust: &'t Trust,
        signatures: Signatures,
        progress: Progress<'_>,
    ) -> Result<Self, Error> {
        let manifest = Manifest::read(folder);
        // TMPDIR may be memory, but only a save may write to the backup's disk.
        let scratch = if signatures == Signatures::New { folder.to_owned() } else { std::env::temp_dir() };
        let mut contents = Self {
            folder: folder.to_owned(),
            trust,
            manifest_damage: manifest.as_ref().err().map(ToString::to_string),
            manifest: manifest.unwrap_or_default(),
            parts: Vec::new(),
            records: Vec::new(),
            inventory: Inventory::new(trust, &scratch),
            lost: Vec::new(),
            detached: BTreeSet::new(),
            times: BTreeMap::new(),
            stranger: None,
            unknown_view: None,
        };
        let paths = evidence_files(folder)?;
        contents.find_missing(&paths);
        let mut files = Vec::from_iter(paths.iter().map(|path| (LogSegment::read(path).ok(), path)));
        files.sort_by_key(|(part, _)| part.as_ref().map(LogSegment::order));
        let mut awaited = files.iter().filter_map(|(part, _)| Some(part.as_ref()?.start())).collect();
        let sizes = Vec::from_iter(files.iter().map(|(part, path)| match part {
            Some(part) => part.leaves(),
            None => {
                contents.manifest.files.get(&file_name(path)).and_then(|it| it.records).unwrap_or_default()
            }
        }));
        let (mut before, all) = (0, sizes.iter().copied().fold(0, u64::saturating_add));
        let label = if signatures == Signatures::All { "verifying the backup" } else { "reading the backup" };
        for ((part, path), size) in files.into_iter().zip(sizes) {
            let start = before;
            before = size.saturating_add(before);
            let advance = |done: u64| progress(label, done.min(size).saturating_add(start), all);
            let problem = match contents.take(path, Some(signatures), &mut awaited, &advance) {
                Ok(()) => continue,
                Err(Error::Part { source, .. }) => source.to_string(),
                Err(Error::Records { problem, .. }) => problem,
                // A save must still get the night's records. Anybody else should first correct the permissions.
                Err(Error::Io { source, .. })
                    if signatures == Signatures::New || source.kind() != ErrorKind::PermissionDenied =>
                {
                    source.to_string()
                }
                Err(other) => return Err(other),
            };
            contents.note_damage(path, part.as_ref(), problem);
        }
        contents.inventory.settle()?;
        Ok(contents)
    }

    /// Adds a download, which must have been verified.
    pub(super) fn add(&mut self, path: &Path, progress: Progress<'_>) -> Result<(), Error> {
        self.parts.retain(|part| part.path != path);
        self.take(path, None, &mut HashSet::new(), &|done| progress("reading the download", done, 0))?;
        self.parts.sort_by_key(LogSegment::order);
        self.inventory.settle()
    }

    fn find_missing(&mut self, present: &[PathBuf]) {
        // Before version 0.5.0, only the summaries listed files.
        for epoch in 0..=self.trust.view().epoch() {
            let names = CachedEpochSummary::read(&self.folder, epoch).files.into_keys();
            for name in names.filter(|name| mail_outcomes_file::is_named_so(Path::new(name))) {
                self.manifest.files.entry(name).or_insert(ListedFile { epoch, ..ListedFile::default() });
            }
        }
        let present: HashSet<String> = present.iter().map(|path| file_name(path)).collect();
        for (name, had) in self.manifest.files.iter().filter(|(name, _)| !present.contains(*name)) {
            self.lost.push(LostFile { name: name.clone(), had: had.clone(), is_listed: true, damage: None });
        }
    }

    fn note_damage(&mut self, path: &Path, part: Option<&LogSegment>, problem: String) {
        let name = file_name(path);
        let listed = self.manifest.files.get(&name);
        let had = listed.cloned().unwrap_or_else(|| {
            let (epoch, from) = numbers_in(&name);
            let newest = self.trust.view().epoch();
            // The damage may be in the header.
            let leaves = part.map(|part| part.from()..part.header.size);
            let leaves = leaves.filter(|leaves| Some(leaves.start) == from && !leaves.is_empty());
            ListedFile { epoch: epoch.unwrap_or(newest).min(newest), leaves, ..ListedFile::default() }
        });
        self.lost.push(LostFile { had, is_listed: listed.is_some(), name, damage: Some(problem) });
    }

    /// Fails unless the file is intact. `awaited` has the beginnings of the parts that no earlier part has reached.
    /// `advance` gets the number of records that are done.
    fn take(
        &mut self,
        path: &Path,
        signatures: Option<Signatures>,
        awaited: &mut HashSet<(u32, Digest)>,
        advance: &dyn Fn(u64),
    ) -> Result<(), Error> {
        let name = file_name(path);
        let part = (!mail_outcomes_file::is_named_so(path)).then(|| LogSegment::read(path)).transpose()?;
        let header = match &part {
            Some(LogSegment { header, .. }) => {
                FileHeader { cluster: header.cluster, epoch: header.epoch, replaces_log: false }
            }
            None => mail_outcomes_file::Reader::open(path)?.header,
        };
        let leaves = part.as_ref().map(|part| part.from()..part.header.size);
        // The file is read twice, and only the slower pass moves the bar.
        let verifies_all = signatures == Some(Signatures::All);
        let mut file = RecordFile { path: path.to_owned(), header, records: 0, proofs: 0 };
        let mut reached = Vec::new();
        let scan = self.inventory.scan(path, |found| {
            file.records += 1;
            file.proofs += u64::from(found.has_certificate);
            reached.extend(found.root.map(|it| (found.epoch, it.root)).filter(|it| awaited.contains(it)));
            advance(if verifies_all { 0 } else { file.records });
        })?;

        let is_unknown = self.note_origin(&name, header, part.as_ref());
        let listed = self.manifest.files.get(&name).cloned().unwrap_or_default();
        let verified = (!is_unknown).then(|| scan.digest.to_string());
        // To a save, a configuration that the servers don't know shows their rollback, and is no damage.
        let is_new = !is_unknown && listed.verified != verified || header.cluster != self.trust.cluster();
        if signatures.is_some_and(|signatures| signatures == Signatures::All || is_new) {
            self.verify(path, part.is_some(), &|done| advance(if verifies_all { done } else { u64::MAX }))?;
        }
        let records = part.is_none().then_some(file.records);
        if listed.leaves.map(|it| it.end) > leaves.as_ref().map(|it| it.end) || listed.records > records {
            let problem = "it has fewer records than the file that was saved under this name".into();
            return Err(Error::Records { path: path.to_owned(), problem });
        }

        self.inventory.commit(scan);
        self.manifest.files.insert(name, ListedFile { epoch: header.epoch, leaves, records, verified });
        let Some(part) = part else {
            self.records.push(file);
            return Ok(());
        };
        if awaited.remove(&part.start()) && part.from() > 0 {
            self.detached.insert(path.to_owned());
        }
        reached.iter().for_each(|start| _ = awaited.remove(start));
        self.parts.push(part);
        Ok(())
    }

    /// Returns whether the file is from an unknown configuration of this cluster.
    fn note_origin(&mut self, name: &str, header: FileHeader, part: Option<&LogSegment>) -> bool {
        if header.cluster != self.trust.cluster() {
            self.stranger = Some(header.cluster);
            return false;
        }
        let view = self.trust.view_of(header.epoch);
        let is_unknown = view.is_none_or(|view| part.is_some_and(|part| part.header.view != view.digest()));
        if is_unknown {
            self.unknown_view = Some(name.to_owned());
        }
        is_unknown
    }

    fn verify(&mut self, path: &Path, is_log: bool, advance: &dyn Fn(u64)) -> Result<(), Error> {
        let problem = if is_log {
            let progress = |done, _| advance(done);
            let report =
                evidence::open(path).and_then(|input| evidence::verify(input, self.trust, &progress));
            // The file has just been read whole, so this is no damage.
            let report = report.map_err(|error| Error::Server(format!("{}: {error}", path.display())))?;
            let problem = report.first_problem();
            self.times.extend(report.log.and_then(|log| Some((path.to_owned(), log.time?))));
            problem
        } else {
            let mut done = 0;
            let verified = mail_outcomes_file::verify(path, self.trust, |_| {
                done += 1;
                advance(done);
            });
            verified?.problem
        };
        problem.map_or(Ok(()), |problem| Err(Error::Records { path: path.to_owned(), problem }))
    }

    pub(super) fn parts_of(&self, epoch: u32) -> impl DoubleEndedIterator<Item = &LogSegment> {
        self.parts.iter().filter(move |part| part.header.epoch == epoch)
    }

    pub(super) fn records_of(&self, epoch: u32) -> impl Iterator<Item = &RecordFile> {
        self.records.iter().filter(move |file| file.header.epoch == epoch)
    }

    pub(super) fn lost_of(&self, epoch: u32) -> impl Iterator<Item = &LostFile> {
        self.lost.iter().filter(move |lost| lost.had.epoch == epoch)
    }

    /// The files that are not intact, but may have readable records.
    pub(super) fn damaged_files(&self) -> Result<Vec<PathBuf>, Error> {
        let damaged = self.lost.iter().filter(|lost| lost.damage.is_some());
        Ok(damaged.map(|lost| self.folder.join(&lost.name)).chain(set_aside(&self.folder)?).collect())
    }

    /// How many leaves and records the intact files have.
    pub(super) fn volume(&self) -> u64 {
        self.parts.iter().map(LogSegment::leaves).chain(self.records.iter().map(|file| file.records)).sum()
    }

    /// The epochs that have an intact or a lost file.
    pub(super) fn epochs(&self) -> BTreeSet<u32> {
        self.manifest
            .files
            .values()
            .chain(self.lost.iter().map(|lost| &lost.had))
            .map(|it| it.epoch)
            .collect()
    }

    /// The other cluster, if no file is from this one.
    pub(super) fn other_cluster(&self) -> Option<ClusterId> {
        self.stranger.filter(|_| self.parts.is_empty() && self.records.is_empty())
    }
}
