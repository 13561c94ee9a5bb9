//! The files in the data directory that describe the previous and the next epoch.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use fairpost_api::v1::EndEpochRequest;
use fairpost_proto::cbor::{Reader, Writer};
use fairpost_proto::cluster_view::View;
use fairpost_proto::epoch;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::threshold_signing::SignatureShare;
use fairpost_proto::trust::{self, Trust};
use prost::Message as _;

use crate::keys::atomic_file;
use crate::ledger::VoteIndexFile;
use crate::ledger::voted_mail_index::SortedIds;

/// Why one of its files is not used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path} is damaged: {problem}")]
    Damaged { path: PathBuf, problem: String },
}

/// The next view that a server has signed, and when it begins.
#[derive(Clone)]
pub struct SignedNextConfig {
    pub view: View,
    pub from: Timestamp,
}

/// A view that has its token, and when it begins.
#[derive(Clone)]
pub struct ClusterSignedConfig {
    pub trust: Trust,
    /// What says when: the words of a quorum, or after a loss the approved change.
    pub starts: Vec<u8>,
    pub from: Timestamp,
}

impl ClusterSignedConfig {
    /// The newest view of this trust, if this says when it begins.
    ///
    /// # Errors
    ///
    /// If there is none before, or what says it does not hold.
    pub fn new(trust: Trust, starts: Vec<u8>) -> Result<Self, epoch::Error> {
        let from = epoch::begins(&trust, &starts)?;
        Ok(Self { trust, starts, from })
    }

    /// When the last exchange of the epoch before can expire.
    pub fn last_deadline_before(&self) -> Timestamp {
        epoch::last_deadline(self.trust.view(), self.from)
    }

    /// Whether the epoch before hands over by closings.
    pub fn has_closings(&self) -> bool {
        self.trust.view().level() >= FeatureLevel::FOURTH && !self.is_after_loss()
    }

    /// Whether the servers of the epoch before are lost.
    pub fn is_after_loss(&self) -> bool {
        epoch::is_after_loss(&self.starts)
    }
}

/// The trust as it was in the epoch of the server with this data folder: it goes on by that, also if it was given a newer trust file.
///
/// # Errors
///
/// If its files can't be read.
pub fn at_own_epoch(data: &Path, trust: Trust) -> Result<Trust, Error> {
    let own = EpochFilePaths::new(data).own(&trust)?.map_or(0, |own| own.trust.view().epoch());
    Ok(trust.at(own).unwrap_or(trust))
}

/// The files.
#[derive(Clone, Debug)]
pub struct EpochFilePaths {
    cancelled: PathBuf,
    asked: PathBuf,
    ends: PathBuf,
    next: PathBuf,
    begins: PathBuf,
    retired: PathBuf,
    signature: PathBuf,
    claims: PathBuf,
    frozen: PathBuf,
    settled: PathBuf,
    copied: PathBuf,
    archived: PathBuf,
    before_retired: PathBuf,
    imported: PathBuf,
}

impl EpochFilePaths {
    /// In this data folder.
    pub fn new(data: &Path) -> Self {
        let file = |name| data.join(name);
        Self {
            cancelled: file("changes-cancelled"),
            asked: file("epoch-asked"),
            ends: file("epoch-ends"),
            next: file("epoch-next"),
            begins: file("epoch-begins"),
            retired: file("epoch-retired"),
            signature: file("epoch-signature"),
            claims: file("claims"),
            frozen: file("epoch-frozen"),
            settled: file("epoch-settled"),
            copied: file("epoch-copied"),
            archived: file("epoch-archived"),
            before_retired: file("epoch-before-retired"),
            imported: file("archive-imported"),
        }
    }

    /// Whether this change was cancelled here.
    pub fn is_cancelled(&self, change: Digest) -> Result<bool, Error> {
        Ok(self.cancelled()?.contains(&change))
    }

    /// Keeps, synced, that this change is cancelled here.
    pub fn cancel(&self, change: Digest) -> Result<(), Error> {
        let mut all = self.cancelled()?;
        all.insert(change);
        let bytes: Vec<u8> = all.iter().flat_map(|change| *change.as_bytes()).collect();
        put(&self.cancelled, &bytes)
    }

    fn cancelled(&self) -> Result<BTreeSet<Digest>, Error> {
        let Some(bytes) = bytes(&self.cancelled)? else { return Ok(BTreeSet::new()) };
        let digests = bytes.chunks(32).map(Digest::from_slice).collect::<Option<_>>();
        let damaged =
            || Error::Damaged { path: self.cancelled.clone(), problem: "the file is truncated".into() };
        digests.ok_or_else(damaged)
    }

    /// By which request this server signs, or has signed, the next view.
    pub fn asked(&self) -> Result<Option<EndEpochRequest>, Error> {
        let Some(bytes) = bytes(&self.asked)? else { return Ok(None) };
        let damaged = |error: prost::DecodeError| Error::Damaged {
            path: self.asked.clone(),
            problem: error.to_string(),
        };
        EndEpochRequest::decode(&bytes[..]).map(Some).map_err(damaged)
    }

    /// Keeps, synced, by which request this server is about to sign.
    pub fn put_asked(&self, request: &EndEpochRequest) -> Result<(), Error> {
        put(&self.asked, &request.encode_to_vec())
    }

    /// Which view this server has signed as the next one, if any.
    pub fn successor(&self, trust: &Trust) -> Result<Option<SignedNextConfig>, Error> {
        let Some((view, from)) = read(&self.ends)? else { return Ok(None) };
        let damaged = |problem: String| Error::Damaged { path: self.ends.clone(), problem };
        let view = View::parse_view(&view, trust.cluster()).map_err(|error| damaged(error.to_string()))?;
        let millis = from.try_into().ok().map(u64::from_be_bytes).and_then(Timestamp::from_millis);
        let from = millis.ok_or_else(|| damaged("the file has no timestamp".into()))?;
        Ok(Some(SignedNextConfig { view, from }))
    }

    /// Keeps, synced, which view this server signs.
    pub fn put_successor(&self, successor: &SignedNextConfig) -> Result<(), Error> {
        write(&self.ends, successor.view.bytes(), &successor.from.millis().to_be_bytes())
    }

    /// This server's share of the token over the next view, which it is asked for also after its key share is erased.
    pub fn signature(&self) -> Result<Option<SignatureShare>, Error> {
        let damaged = |problem: String| Error::Damaged { path: self.signature.clone(), problem };
        bytes(&self.signature)?
            .map(|bytes| SignatureShare::parse(&bytes).map_err(|error| damaged(error.to_string())))
            .transpose()
    }

    pub fn put_signature(&self, share: &SignatureShare) -> Result<(), Error> {
        put(&self.signature, &share.to_bytes())
    }

    /// This server's claims, once it has closed.
    pub fn claims(&self) -> Result<Option<VoteIndexFile>, Error> {
        claims(&self.claims)
    }

    /// Keeps, synced, what this server claims.
    pub fn put_claims(&self, since: Timestamp, exchanges: SortedIds<'_>) -> Result<VoteIndexFile, Error> {
        let written =
            atomic_file::write_with(&self.claims, |file| VoteIndexFile::write(file, since, exchanges));
        written
            .and_then(|()| VoteIndexFile::open(&self.claims))
            .map_err(|source| Error::Io { path: self.claims.clone(), source })
    }

    /// Where the claims are kept of the member at this place of the view before.
    pub fn path_of_claims_before(&self, member: u16) -> PathBuf {
        self.claims.with_file_name(format!("claims-before-{member}"))
    }

    /// Those claims, once they are fetched.
    pub fn claims_before(&self, member: u16) -> Result<Option<VoteIndexFile>, Error> {
        claims(&self.path_of_claims_before(member))
    }

    /// Whether this server gives no vote and no share in this epoch any more.
    pub fn is_frozen(&self) -> bool {
        self.frozen.exists()
    }

    pub fn put_frozen(&self) -> Result<(), Error> {
        put(&self.frozen, b"")
    }

    /// Whether nothing needs this epoch's shares any more.
    pub fn is_settled(&self) -> bool {
        self.settled.exists()
    }

    pub fn put_settled(&self) -> Result<(), Error> {
        put(&self.settled, b"")
    }

    /// The epoch after this one, once it has begun. The views that `known` has are not verified again.
    pub fn next(&self, known: &Trust) -> Result<Option<ClusterSignedConfig>, Error> {
        begun(&self.next, |bytes| Trust::parse_after(bytes, known))
    }

    pub fn put_next(&self, next: &ClusterSignedConfig) -> Result<(), Error> {
        write(&self.next, &next.trust.to_bytes(), &next.starts)
    }

    /// How this server's own epoch has begun; none if it is the first. `known` is as for [`Self::next`].
    pub fn own(&self, known: &Trust) -> Result<Option<ClusterSignedConfig>, Error> {
        begun(&self.begins, |bytes| Trust::parse_after(bytes, known))
    }

    /// This server's own epoch, for a caller that has no verified trust yet.
    pub fn own_epoch(&self) -> Result<u32, Error> {
        Ok(begun(&self.begins, Trust::parse)?.map_or(0, |own| own.trust.view().epoch()))
    }

    pub fn put_own(&self, own: &ClusterSignedConfig) -> Result<(), Error> {
        write(&self.begins, &own.trust.to_bytes(), &own.starts)
    }

    /// Whether the history store has had a copy of this epoch's ledger.
    pub fn is_copied(&self) -> bool {
        self.copied.exists()
    }

    pub fn put_copied(&self) -> Result<(), Error> {
        put(&self.copied, b"")
    }

    /// Whether this epoch has retired here: by itself, or by `node retire` of version 0.1.0-2.
    pub fn is_retired(&self) -> bool {
        self.archived.exists() || self.retired.exists()
    }

    pub fn is_archived(&self) -> bool {
        self.archived.exists()
    }

    /// Keeps, synced, that this epoch's databases are to be deleted.
    pub fn put_archived(&self) -> Result<(), Error> {
        put(&self.archived, b"")
    }

    /// Whether this epoch needs an engine. What version 0.1.0-2 has retired does until its ledger is copied, since its
    /// archive lacks the log, and tokens without a quorum certificate. Its manual had owners remove the databases.
    pub fn needs_engine(&self) -> bool {
        let has_databases =
            || self.copied.with_file_name(crate::store::DatabaseKind::Witness.name()).exists();
        match (self.archived.exists(), self.retired.exists(), self.is_copied()) {
            (true, ..) | (_, true, true) => false,
            (_, false, false) => true,
            _ => has_databases(),
        }
    }

    /// Whether an owner has retired the epoch before this one, which then may never hand anything over.
    pub fn is_before_retired(&self) -> bool {
        self.before_retired.exists()
    }

    pub fn put_before_retired(&self) -> Result<(), Error> {
        if self.is_before_retired() { Ok(()) } else { put(&self.before_retired, b"") }
    }

    /// Whether the archive of 0.1.0-2 was imported when it had these epochs and log sizes.
    pub fn has_imported(&self, epochs: &[(u32, u64)]) -> bool {
        bytes(&self.imported).is_ok_and(|noted| noted == Some(format!("{epochs:?}").into_bytes()))
    }

    pub fn put_imported(&self, epochs: &[(u32, u64)]) -> Result<(), Error> {
        put(&self.imported, format!("{epochs:?}").as_bytes())
    }
}

fn claims(path: &Path) -> Result<Option<VoteIndexFile>, Error> {
    match VoteIndexFile::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some).map_err(|source| Error::Io { path: path.to_owned(), source }),
    }
}

fn begun(
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<Trust, trust::Error>,
) -> Result<Option<ClusterSignedConfig>, Error> {
    let Some((trust, starts)) = read(path)? else { return Ok(None) };
    let damaged = |problem: String| Error::Damaged { path: path.to_owned(), problem };
    let trust = parse(&trust).map_err(|error| damaged(error.to_string()))?;
    ClusterSignedConfig::new(trust, starts).map(Some).map_err(|error| damaged(error.to_string()))
}

/// What is in a file; none if there is no such file.
fn bytes(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(|source| Error::Io { path: path.to_owned(), source }),
    }
}

/// What a file consists of.
type Parts = (Vec<u8>, Vec<u8>);

/// Both parts of a file; none if there is no such file.
fn read(path: &Path) -> Result<Option<Parts>, Error> {
    let Some(bytes) = bytes(path)? else { return Ok(None) };
    let parts = || {
        let mut reader = Reader::new(&bytes);
        reader.array_of("the file", 2, "2")?;
        let parts = (reader.bytes()?.to_vec(), reader.bytes()?.to_vec());
        reader.finish().map(|()| parts)
    };
    let damaged = |problem: String| Error::Damaged { path: path.to_owned(), problem };
    parts().map(Some).map_err(|error| damaged(error.to_string()))
}

fn write(path: &Path, one: &[u8], two: &[u8]) -> Result<(), Error> {
    put(path, &Writer::new().array(2).bytes(one).bytes(two).finish())
}

fn put(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    atomic_file::write(path, bytes).map_err(|source| Error::Io { path: path.to_owned(), source })
}
