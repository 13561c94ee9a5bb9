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
use super::segments::{LogSegment, evidence_files, file_name, parse_file_name};
use super::subdirectories::moved_damaged_files;
use super::summary::CachedEpochSummary;
use super::verdict_scan::each_verdict;
use crate::evidence::{self, Progress};

/// In which files the signatures are verified. The digests are checked in all.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SignatureCheck {
    All,
    /// In those that no save has verified.
    NewFilesOnly,
}

/// A file that is damaged, invalid, or listed and missing.
#[derive(Clone, Debug)]
pub(super) struct LostFile {
    pub(super) name: String,
    /// The file's former contents: from the manifest if it `is_listed`, otherwise inferred from its name and header.
    pub(super) listing: ListedFile,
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
    /// The stored manifest, with the intact files added.
    pub(super) manifest: Manifest,
    pub(super) manifest_damage: Option<String>,
    /// The intact log segments, sorted.
    pub(super) segments: Vec<LogSegment>,
    pub(super) record_files: Vec<RecordFile>,
    /// The verdicts and proofs in the intact files.
    pub(super) inventory: Inventory<'t>,
    pub(super) lost_files: Vec<LostFile>,
    /// The intact segments that continue no other.
    pub(super) segments_without_predecessor: BTreeSet<PathBuf>,
    /// The time of the last entry or verdict record in each file whose signatures were verified.
    pub(super) last_entry_times: BTreeMap<PathBuf, String>,
    /// Another cluster to which an undamaged file in the directory belongs.
    pub(super) foreign_cluster: Option<ClusterId>,
    /// A whole file from a configuration of this cluster that the trust file lacks.
    pub(super) file_of_unknown_view: Option<String>,
}

impl<'t> Contents<'t> {
    pub(super) fn read(
        folder: &Path,
        trust: &'t Trust,
        signatures: SignatureCheck,
        progress: Progress<'_>,
    ) -> Result<Self, Error> {
        let manifest = Manifest::read(folder);
        // TMPDIR may be memory, but only a save may write to the backup's disk.
        let temp_directory =
            if signatures == SignatureCheck::NewFilesOnly { folder.to_owned() } else { std::env::temp_dir() };
        let mut contents = Self {
            folder: folder.to_owned(),
            trust,
            manifest_damage: manifest.as_ref().err().map(ToString::to_string),
            manifest: manifest.unwrap_or_default(),
            segments: Vec::new(),
            record_files: Vec::new(),
            inventory: Inventory::new(trust, &temp_directory),
            lost_files: Vec::new(),
            segments_without_predecessor: BTreeSet::new(),
            last_entry_times: BTreeMap::new(),
            foreign_cluster: None,
            file_of_unknown_view: None,
        };
        let paths = evidence_files(folder)?;
        contents.find_missing_files(&paths);
        let mut files = Vec::from_iter(paths.iter().map(|path| (LogSegment::read(path).ok(), path)));
        files.sort_by_key(|(segment, _)| segment.as_ref().map(LogSegment::sort_key));
        let mut unreached_starts =
            files.iter().filter_map(|(segment, _)| Some(segment.as_ref()?.epoch_and_start_root())).collect();
        let sizes = Vec::from_iter(files.iter().map(|(segment, path)| {
            match segment {
                Some(segment) => segment.leaf_count(),
                None => contents
                    .manifest
                    .files
                    .get(&file_name(path))
                    .and_then(|listing| listing.records)
                    .unwrap_or_default(),
            }
        }));
        let mut records_done = 0;
        let total = sizes.iter().copied().fold(0, u64::saturating_add);
        let label =
            if signatures == SignatureCheck::All { "verifying the backup" } else { "reading the backup" };
        for ((segment, path), size) in files.into_iter().zip(sizes) {
            let records_before_file = records_done;
            records_done = size.saturating_add(records_done);
            let report_progress =
                |done: u64| progress(label, done.min(size).saturating_add(records_before_file), total);
            let problem = match contents.add_intact_file(
                path,
                Some(signatures),
                &mut unreached_starts,
                &report_progress,
            ) {
                Ok(()) => continue,
                Err(Error::Part { source, .. }) => source.to_string(),
                Err(Error::Records { problem, .. }) => problem,
                // A save must still download the new records. For other commands, the operator should first correct the
                // permissions.
                Err(Error::Io { source, .. })
                    if signatures == SignatureCheck::NewFilesOnly
                        || source.kind() != ErrorKind::PermissionDenied =>
                {
                    source.to_string()
                }
                Err(other) => return Err(other),
            };
            contents.add_damaged_file(path, segment.as_ref(), problem);
        }
        contents.inventory.join_proof_parts()?;
        Ok(contents)
    }

    /// Adds a download, which must have been verified.
    pub(super) fn add(&mut self, path: &Path, progress: Progress<'_>) -> Result<(), Error> {
        self.segments.retain(|segment| segment.path != path);
        self.add_intact_file(path, None, &mut HashSet::new(), &|done| {
            progress("reading the download", done, 0)
        })?;
        self.segments.sort_by_key(LogSegment::sort_key);
        self.inventory.join_proof_parts()
    }

    fn find_missing_files(&mut self, present: &[PathBuf]) {
        // Before version 0.5.0, only the summaries listed files.
        for epoch in 0..=self.trust.view().epoch() {
            let names = CachedEpochSummary::read(&self.folder, epoch).files.into_keys();
            for name in names.filter(|name| mail_outcomes_file::is_verdict_file(Path::new(name))) {
                self.manifest.files.entry(name).or_insert(ListedFile { epoch, ..ListedFile::default() });
            }
        }
        let present: HashSet<String> = present.iter().map(|path| file_name(path)).collect();
        for (name, listing) in self.manifest.files.iter().filter(|(name, _)| !present.contains(*name)) {
            self.lost_files.push(LostFile {
                name: name.clone(),
                listing: listing.clone(),
                is_listed: true,
                damage: None,
            });
        }
    }

    fn add_damaged_file(&mut self, path: &Path, segment: Option<&LogSegment>, problem: String) {
        let name = file_name(path);
        let manifest_entry = self.manifest.files.get(&name);
        let listing = manifest_entry.cloned().unwrap_or_else(|| {
            let (epoch, from) = parse_file_name(&name);
            let newest = self.trust.view().epoch();
            // The damage may be in the header.
            let leaves = segment.map(|segment| segment.from()..segment.header.size);
            let leaves = leaves.filter(|leaves| Some(leaves.start) == from && !leaves.is_empty());
            ListedFile { epoch: epoch.unwrap_or(newest).min(newest), leaves, ..ListedFile::default() }
        });
        self.lost_files.push(LostFile {
            listing,
            is_listed: manifest_entry.is_some(),
            name,
            damage: Some(problem),
        });
    }

    /// Checks a file, and adds it to the contents. Fails unless it is intact. `unreached_starts` has the starts of the
    /// segments that no earlier segment has reached. `report_progress` gets the number of processed records.
    fn add_intact_file(
        &mut self,
        path: &Path,
        signatures: Option<SignatureCheck>,
        unreached_starts: &mut HashSet<(u32, Digest)>,
        report_progress: &dyn Fn(u64),
    ) -> Result<(), Error> {
        let name = file_name(path);
        let segment =
            (!mail_outcomes_file::is_verdict_file(path)).then(|| LogSegment::read(path)).transpose()?;
        let header = match &segment {
            Some(LogSegment { header, .. }) => {
                FileHeader { cluster: header.cluster, epoch: header.epoch, records_replace_log: false }
            }
            None => mail_outcomes_file::Reader::open(path)?.header,
        };
        let leaves = segment.as_ref().map(|segment| segment.from()..segment.header.size);
        // The file is read twice, and only the slower pass moves the progress bar.
        let verifies_all = signatures == Some(SignatureCheck::All);
        let mut file = RecordFile { path: path.to_owned(), header, records: 0, proofs: 0 };
        let mut reached_starts = Vec::new();
        let scan = self.inventory.scan(path, |verdict| {
            file.records += 1;
            file.proofs += u64::from(verdict.has_certificate);
            reached_starts.extend(
                verdict
                    .root
                    .map(|signed_root| (verdict.epoch, signed_root.root))
                    .filter(|start| unreached_starts.contains(start)),
            );
            report_progress(if verifies_all { 0 } else { file.records });
        })?;

        let has_unknown_view = self.note_foreign_cluster_or_view(&name, header, segment.as_ref());
        let listing = self.manifest.files.get(&name).cloned().unwrap_or_default();
        let verified_digest = (!has_unknown_view).then(|| scan.digest.to_string());
        // During a save, a view that the servers don't know means that they were rolled back, not that the file is
        // damaged.
        let is_new = !has_unknown_view && listing.verified != verified_digest
            || header.cluster != self.trust.cluster();
        if signatures.is_some_and(|signatures| signatures == SignatureCheck::All || is_new) {
            self.verify(path, segment.is_some(), &|done| {
                report_progress(if verifies_all { done } else { u64::MAX })
            })?;
        }
        let records = segment.is_none().then_some(file.records);
        if listing.leaves.map(|range| range.end) > leaves.as_ref().map(|range| range.end)
            || listing.records > records
        {
            let problem = "it has fewer records than the file that was saved under this name".into();
            return Err(Error::Records { path: path.to_owned(), problem });
        }

        self.inventory.commit(scan);
        self.manifest
            .files
            .insert(name, ListedFile { epoch: header.epoch, leaves, records, verified: verified_digest });
        let Some(segment) = segment else {
            self.record_files.push(file);
            return Ok(());
        };
        if unreached_starts.remove(&segment.epoch_and_start_root()) && segment.from() > 0 {
            self.segments_without_predecessor.insert(path.to_owned());
        }
        reached_starts.iter().for_each(|start| _ = unreached_starts.remove(start));
        self.segments.push(segment);
        Ok(())
    }

    /// Returns whether the file is from an unknown configuration of this cluster.
    fn note_foreign_cluster_or_view(
        &mut self,
        name: &str,
        header: FileHeader,
        segment: Option<&LogSegment>,
    ) -> bool {
        if header.cluster != self.trust.cluster() {
            self.foreign_cluster = Some(header.cluster);
            return false;
        }
        let view = self.trust.view_of(header.epoch);
        let has_unknown_view =
            view.is_none_or(|view| segment.is_some_and(|segment| segment.header.view != view.digest()));
        if has_unknown_view {
            self.file_of_unknown_view = Some(name.to_owned());
        }
        has_unknown_view
    }

    fn verify(&mut self, path: &Path, is_log: bool, report_progress: &dyn Fn(u64)) -> Result<(), Error> {
        let problem = if is_log {
            let progress = |done, _| report_progress(done);
            let report =
                evidence::open(path).and_then(|input| evidence::verify(input, self.trust, &progress));
            // The file has just been read to its end, so this I/O error does not mean that it is damaged.
            let report = report.map_err(|error| Error::Server(format!("{}: {error}", path.display())))?;
            let problem = report.first_problem();
            self.last_entry_times.extend(report.log.and_then(|log| Some((path.to_owned(), log.time?))));
            problem
        } else {
            let (mut done, mut last_time) = (0, None);
            let verified = mail_outcomes_file::verify(path, self.trust, |record| {
                last_time = last_time.max(Some(record.leaf.time));
                done += 1;
                report_progress(done);
            });
            self.last_entry_times.extend(last_time.map(|time| (path.to_owned(), time.to_string())));
            verified?.problem
        };
        problem.map_or(Ok(()), |problem| Err(Error::Records { path: path.to_owned(), problem }))
    }

    pub(super) fn segments_of(&self, epoch: u32) -> impl DoubleEndedIterator<Item = &LogSegment> {
        self.segments.iter().filter(move |segment| segment.header.epoch == epoch)
    }

    pub(super) fn record_files_of(&self, epoch: u32) -> impl Iterator<Item = &RecordFile> {
        self.record_files.iter().filter(move |file| file.header.epoch == epoch)
    }

    /// The number of mails in the epoch's files of verdict records. Several files may have one mail.
    pub(super) fn mails_in_record_files(&self, epoch: u32) -> u64 {
        if self.record_files_of(epoch).count() < 2 {
            return self.record_files_of(epoch).map(|file| file.records).sum();
        }
        let mut mails = HashSet::new();
        for file in self.record_files_of(epoch) {
            each_verdict(&file.path, |verdict| _ = mails.insert(verdict.leaf.exchange));
        }
        mails.len() as u64
    }

    pub(super) fn lost_files_of(&self, epoch: u32) -> impl Iterator<Item = &LostFile> {
        self.lost_files.iter().filter(move |lost| lost.listing.epoch == epoch)
    }

    /// The files that are not intact, but may have readable records.
    pub(super) fn damaged_files(&self) -> Result<Vec<PathBuf>, Error> {
        let damaged = self.lost_files.iter().filter(|lost| lost.damage.is_some());
        Ok(damaged
            .map(|lost| self.folder.join(&lost.name))
            .chain(moved_damaged_files(&self.folder)?)
            .collect())
    }

    /// How many leaves and records the intact files have.
    pub(super) fn record_count(&self) -> u64 {
        self.segments
            .iter()
            .map(LogSegment::leaf_count)
            .chain(self.record_files.iter().map(|file| file.records))
            .sum()
    }

    /// The epochs that have an intact or a lost file.
    pub(super) fn epochs(&self) -> BTreeSet<u32> {
        self.manifest
            .files
            .values()
            .chain(self.lost_files.iter().map(|lost| &lost.listing))
            .map(|listing| listing.epoch)
            .collect()
    }

    /// The cluster that the backup's files belong to, if it is not the trusted one and no intact file is the trusted
    /// one's.
    pub(super) fn other_cluster(&self) -> Option<ClusterId> {
        self.foreign_cluster.filter(|_| self.segments.is_empty() && self.record_files.is_empty())
    }
}
