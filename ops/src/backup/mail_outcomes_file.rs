//! `EPOCH.verdicts`: the verdicts of an epoch that are not in its evidence log (`verdict-file` in `fairpost.cddl`).
//!
//! Reading checks the framing and the digest only. Signatures and tokens are checked by [`verify()`].

mod fetch;
mod verify;

use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use fairpost_proto::cbor;
use fairpost_proto::evidence_log::{MAX_RECORD, Problem, VerdictRecord, frame};
use fairpost_proto::ids::{ClusterId, Digest};
use sha2::{Digest as _, Sha256};

use super::Error;
pub use fetch::count_unlogged_verdicts;
pub(crate) use fetch::fetch;
pub(crate) use verify::{VerifiedRecords, verify, verify_batch};

const FORMAT_TAG: &str = "fairpost/verdict-file/v1";
pub(crate) const EXTENSION: &str = "verdicts";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileHeader {
    pub(crate) cluster: ClusterId,
    /// The epoch that decided the verdicts.
    pub(crate) epoch: u32,
    /// Whether the records stand in for the epoch's log, which version 0.1.0-2 did not archive.
    pub(crate) records_replace_log: bool,
}

impl FileHeader {
    fn to_bytes(self) -> Vec<u8> {
        let mut writer = cbor::Writer::new();
        writer.map(4).uint(0).text(FORMAT_TAG).uint(1).bytes(self.cluster.as_bytes());
        writer.uint(2).uint(self.epoch.into()).uint(3).uint(self.records_replace_log.into()).finish()
    }

    fn parse(bytes: &[u8]) -> Result<Self, cbor::Error> {
        let invalid_value = |field, expected, found: u64| cbor::Error::Value {
            what: field,
            expected,
            found: found.to_string(),
        };
        let mut reader = cbor::Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, FORMAT_TAG)?;
        map.key(&mut reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(&mut reader, 2)?;
        let epoch = reader.uint()?;
        let epoch = u32::try_from(epoch).map_err(|_| invalid_value("the epoch", "less than 2^32", epoch))?;
        map.key(&mut reader, 3)?;
        let records_replace_log = match reader.uint()? {
            flag @ (0 | 1) => flag == 1,
            other => return Err(invalid_value("the backup header's `replaces_log` flag", "0 or 1", other)),
        };
        map.finish(&reader)?;
        reader.finish()?;
        Ok(Self { cluster, epoch, records_replace_log })
    }
}

/// Encodes the trailer: the number of records, and the digest of everything before it.
fn encode_trailer(records: u64, digest: &Sha256) -> Vec<u8> {
    let digest = Digest::new(digest.clone().finalize().into());
    cbor::Writer::new().array(2).uint(records).bytes(digest.as_bytes()).finish()
}

/// The name of this epoch's file.
pub(crate) fn file_name(epoch: u32) -> String {
    format!("{epoch:04}.{EXTENSION}")
}

/// Whether the path has the extension of a verdict file.
pub(crate) fn is_verdict_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == EXTENSION)
}

/// The files of verdict records in this directory, by ascending epoch.
pub(super) fn files(folder: &Path) -> Result<Vec<(u32, PathBuf)>, Error> {
    let mut files = Vec::new();
    for path in super::segments::evidence_files(folder)? {
        if is_verdict_file(&path) {
            files.push((Reader::open(&path)?.header.epoch, path));
        }
    }
    files.sort();
    Ok(files)
}

/// Calls `visit` for every record of a file. A damaged file fails at its end at the latest.
pub(super) fn read(
    path: &Path,
    mut visit: impl FnMut(VerdictRecord) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut reader = Reader::open(path)?;
    while let Some(record) = reader.next()? {
        visit(record)?;
    }
    Ok(())
}

/// Copies a verdict file, leaving out the excluded records.
pub(super) fn copy_without(
    from: &Path,
    to: &Path,
    is_excluded: impl Fn(&VerdictRecord) -> bool,
) -> Result<(), Error> {
    let io_error = |source| Error::Io { path: to.to_owned(), source };
    let file = File::options().write(true).create_new(true).mode(0o600).open(to).map_err(io_error)?;
    let mut writer = Writer::new(io::BufWriter::new(&file), Reader::open(from)?.header).map_err(io_error)?;
    read(
        from,
        |record| if is_excluded(&record) { Ok(()) } else { writer.write_record(&record).map_err(io_error) },
    )?;
    writer.finish().map_err(io_error)?;
    file.sync_all().map_err(io_error)
}

/// Reads a file, record by record.
pub(crate) struct Reader {
    pub(crate) header: FileHeader,
    path: PathBuf,
    input: BufReader<File>,
    digest: Sha256,
    records: u64,
}

impl Reader {
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let file = File::open(path).map_err(|source| Error::Io { path: path.to_owned(), source })?;
        let mut input = BufReader::new(file);
        let body = read_byte_string(&mut input, path)?;
        let header = FileHeader::parse(&body).map_err(|problem| damaged_file_error(path, problem))?;
        let digest = Sha256::new_with_prefix(frame(&body));
        Ok(Self { header, path: path.to_owned(), input, digest, records: 0 })
    }

    /// The digest of the header and of the records read so far.
    pub(super) fn digest(&self) -> Digest {
        Digest::new(self.digest.clone().finalize().into())
    }

    /// The next record; none at the end, after which it must not be called again.
    pub(crate) fn next(&mut self) -> Result<Option<VerdictRecord>, Error> {
        let body = read_byte_string(&mut self.input, &self.path)?;
        if cbor::Reader::new(&body).at_array() {
            if body != encode_trailer(self.records, &self.digest) {
                return Err(damaged_file_error(
                    &self.path,
                    "its end does not match the count and digest of its records",
                ));
            }
            return match self.input.read(&mut [0]) {
                Ok(0) => Ok(None),
                Ok(_) => Err(damaged_file_error(&self.path, Problem::Trailing)),
                Err(source) => Err(Error::Io { path: self.path.clone(), source }),
            };
        }
        self.digest.update(frame(&body));
        self.records += 1;
        let invalid_record = |problem| {
            damaged_file_error(&self.path, format!("record {} is invalid: {problem}", self.records))
        };
        VerdictRecord::parse(&body).map(Some).map_err(invalid_record)
    }
}

/// The content of the next byte string.
fn read_byte_string(input: &mut impl Read, path: &Path) -> Result<Vec<u8>, Error> {
    let mut read_bytes = |count: u64| {
        let mut bytes = Vec::new();
        match input.by_ref().take(count).read_to_end(&mut bytes) {
            Ok(found) if found as u64 == count => Ok(bytes),
            Ok(_) => Err(damaged_file_error(path, "the file is truncated")),
            Err(source) => Err(Error::Io { path: path.to_owned(), source }),
        }
    };
    let mut head = read_bytes(1)?;
    // These initial bytes announce a CBOR byte string whose length follows in 1, 2, 4 or 8 bytes.
    if let Some(&first @ 0x58..=0x5b) = head.first() {
        head.extend(read_bytes(1 << (first - 0x58))?);
    }
    match cbor::Reader::new(&head).bytes() {
        Ok(_) => Ok(Vec::new()),
        Err(cbor::Error::Truncated { needed, .. }) if needed <= MAX_RECORD as u64 => read_bytes(needed),
        Err(cbor::Error::Truncated { needed, .. }) => {
            Err(damaged_file_error(path, Problem::TooLarge { most: MAX_RECORD, found: needed }))
        }
        Err(other) => Err(damaged_file_error(path, other)),
    }
}

fn damaged_file_error(path: &Path, problem: impl ToString) -> Error {
    Error::Records { path: path.to_owned(), problem: problem.to_string() }
}

/// Writes a file, record by record.
pub(crate) struct Writer<W> {
    output: W,
    digest: Sha256,
    records: u64,
}

impl<W: Write> Writer<W> {
    pub(crate) fn new(mut output: W, header: FileHeader) -> io::Result<Self> {
        let framed = frame(&header.to_bytes());
        output.write_all(&framed)?;
        Ok(Self { output, digest: Sha256::new_with_prefix(framed), records: 0 })
    }

    pub(crate) fn write_record(&mut self, record: &VerdictRecord) -> io::Result<()> {
        let framed = frame(&record.to_bytes());
        self.digest.update(&framed);
        self.records += 1;
        self.output.write_all(&framed)
    }

    pub(crate) fn finish(mut self) -> io::Result<W> {
        self.output.write_all(&frame(&encode_trailer(self.records, &self.digest)))?;
        self.output.flush()?;
        Ok(self.output)
    }
}
