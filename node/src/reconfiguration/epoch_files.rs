//! The files in the data directory that describe the previous and the next epoch.

#[path = "../compat/reconfiguration/epoch_files.rs"]
mod compat;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use fairpost_api::v1::EndEpochRequest;
use fairpost_proto::cbor::{Reader, Writer};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::threshold_signing::SignatureShare;
use fairpost_proto::trust::{self, Trust};
pub use fairpost_witness::epoch::next_view::{ClusterSignedConfig, SignedNextConfig};
use prost::Message as _;

use crate::keys::atomic_file;
use crate::keys::secret_file::sync_names;

/// Why an epoch file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path} is damaged: {problem}")]
    Damaged { path: PathBuf, problem: String },
}

/// Truncates `trust` to the epoch of the data directory `data`. A server keeps running that epoch even if it was given
/// a newer trust file, or one of another branch.
///
/// # Errors
///
/// If the epoch's files can't be read.
pub fn at_own_epoch(data: &Path, trust: Trust) -> Result<Trust, Error> {
    Ok(match EpochFilePaths::new(data).own(&trust)? {
        Some(own) if own.trust.conflicts_with(&trust) => own.trust,
        own => trust.at(own.map_or(0, |own| own.trust.view().epoch())).unwrap_or(trust),
    })
}

/// Reads and writes the files that record an epoch's reconfiguration state.
#[derive(Clone, Debug)]
pub struct EpochFilePaths {
    cancelled: PathBuf,
    reinstated: PathBuf,
    asked: PathBuf,
    ends: PathBuf,
    next: PathBuf,
    begins: PathBuf,
    recovered: PathBuf,
    retired: PathBuf,
    signature: PathBuf,
    claims: PathBuf,
    frozen: PathBuf,
    settled: PathBuf,
    copied: PathBuf,
    archived: PathBuf,
    before_retired: PathBuf,
    imported: PathBuf,
    awaits_revocations: PathBuf,
    rejoined: PathBuf,
    forgone: PathBuf,
}

/// For a marker that forbids signing, which an I/O error must not lift.
fn may_exist(marker: &Path) -> bool {
    marker.try_exists().unwrap_or(true)
}

impl EpochFilePaths {
    pub fn new(data: &Path) -> Self {
        let file = |name| data.join(name);
        Self {
            cancelled: file("changes-cancelled"),
            reinstated: file("changes-reinstated"),
            asked: file("epoch-asked"),
            ends: file("epoch-ends"),
            next: file("epoch-next"),
            begins: file("epoch-begins"),
            recovered: file("epoch-recovered"),
            retired: file("epoch-retired"),
            signature: file("epoch-signature"),
            claims: file("claims"),
            frozen: file("epoch-frozen"),
            settled: file("epoch-settled"),
            copied: file("epoch-copied"),
            archived: file("epoch-archived"),
            before_retired: file("epoch-before-retired"),
            imported: file("archive-imported"),
            awaits_revocations: file("revocations-awaited"),
            rejoined: file("epoch-rejoined"),
            forgone: file("old-share-forgone"),
        }
    }

    /// Fails if a marker that restricts voting cannot be looked up, which would pass for its absence.
    pub fn check_markers(&self) -> Result<(), Error> {
        [&self.frozen, &self.rejoined, &self.awaits_revocations]
            .into_iter()
            .try_for_each(|path| bytes(path).map(drop))
    }

    /// Whether this reconfiguration was cancelled on this server.
    pub fn is_cancelled(&self, change: Digest) -> Result<bool, Error> {
        Ok(digests(&self.cancelled)?.contains(&change))
    }

    /// Durably records that this reconfiguration was cancelled on this server.
    pub fn cancel(&self, change: Digest) -> Result<(), Error> {
        add_digest(&self.cancelled, change)
    }

    /// Whether the operators have overridden this reconfiguration's expiry and cancellations.
    pub fn is_reinstated(&self, change: Digest) -> Result<bool, Error> {
        Ok(digests(&self.reinstated)?.contains(&change))
    }

    pub fn reinstate(&self, change: Digest) -> Result<(), Error> {
        add_digest(&self.reinstated, change)
    }

    /// The request for which this server is signing, or has signed, the next view.
    pub fn asked(&self) -> Result<Option<EndEpochRequest>, Error> {
        let Some(bytes) = bytes(&self.asked)? else { return Ok(None) };
        let damaged = |error: prost::DecodeError| Error::Damaged {
            path: self.asked.clone(),
            problem: error.to_string(),
        };
        EndEpochRequest::decode(&bytes[..]).map(Some).map_err(damaged)
    }

    /// Durably records the request for which this server is about to sign.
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

    /// Durably records the view that this server is signing.
    pub fn put_successor(&self, successor: &SignedNextConfig) -> Result<(), Error> {
        write(&self.ends, successor.view.bytes(), &successor.from.millis().to_be_bytes())
    }

    /// This server's signature share on the next view. It is stored because it may be requested after the key share is
    /// erased.
    pub fn signature(&self) -> Result<Option<SignatureShare>, Error> {
        let damaged = |problem: String| Error::Damaged { path: self.signature.clone(), problem };
        bytes(&self.signature)?
            .map(|bytes| SignatureShare::parse(&bytes).map_err(|error| damaged(error.to_string())))
            .transpose()
    }

    pub fn put_signature(&self, share: &SignatureShare) -> Result<(), Error> {
        put(&self.signature, &share.to_bytes())
    }

    /// Whether this server has stopped voting and giving signature shares in this epoch.
    pub fn is_frozen(&self) -> bool {
        self.frozen.exists()
    }

    /// Also true if that can't be told, which forbids votes, but permits no closings.
    pub fn may_be_frozen(&self) -> bool {
        may_exist(&self.frozen)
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

    /// The next epoch, once its view is signed. Views that are in `known` are not verified again.
    pub fn next(&self, known: &Trust) -> Result<Option<ClusterSignedConfig>, Error> {
        let next = begun(&self.next, |bytes| Trust::parse_after(bytes, known))?;
        // Versions before 0.7.0 may have stored an abandoned view.
        Ok(next.filter(|next| !next.trust.conflicts_with(known)))
    }

    pub fn put_next(&self, next: &ClusterSignedConfig) -> Result<(), Error> {
        write(&self.next, &next.trust.to_bytes(), &next.starts)
    }

    /// This epoch's signed view and start time, or `None` for the first epoch. `known` is as for [`Self::next`].
    pub fn own(&self, known: &Trust) -> Result<Option<ClusterSignedConfig>, Error> {
        let mut own = begun(&self.begins, |bytes| Trust::parse_after(bytes, known))?;
        if let Some(own) = own.as_mut().filter(|own| own.is_after_loss()) {
            own.from = self.start_after_loss()?.unwrap_or(own.from).max(own.from);
        }
        Ok(own)
    }

    /// The start of a recovered epoch. A server has none if it got no share, or recovered with a version before 0.4.0.
    pub fn start_after_loss(&self) -> Result<Option<Timestamp>, Error> {
        let start_in = |path: &Path, place: usize| -> Result<Option<Timestamp>, Error> {
            let parts = read_parts(path)?.unwrap_or_default();
            let Some([time, digest]) = parts.get(place..) else { return Ok(None) };
            let is_intact = Digest::from_slice(digest) == Some(Digest::of(time));
            let time =
                time.as_slice().try_into().ok().map(u64::from_be_bytes).and_then(Timestamp::from_millis);
            let damaged =
                || Error::Damaged { path: path.to_owned(), problem: "the checksum is wrong".into() };
            time.filter(|_| is_intact).map(Some).ok_or_else(damaged)
        };
        Ok(start_in(&self.recovered, 0)?.max(start_in(&self.begins, 2)?))
    }

    pub fn put_start_after_loss(&self, from: Timestamp) -> Result<(), Error> {
        let time = from.millis().to_be_bytes();
        write(&self.recovered, &time, Digest::of(&time).as_bytes())
    }

    /// This server's own epoch, for a caller that has no verified trust yet.
    pub fn own_epoch(&self) -> Result<u32, Error> {
        Ok(begun(&self.begins, Trust::parse)?.map_or(0, |own| own.trust.view().epoch()))
    }

    pub fn put_own(&self, own: &ClusterSignedConfig) -> Result<(), Error> {
        let start = if own.is_after_loss() { self.start_after_loss()? } else { None };
        self.put_begins(&own.trust.to_bytes(), &own.starts, start)
    }

    /// A recovered epoch's `start` goes into the same file as the time of loss, so that no lost file brings that back.
    fn put_begins(&self, trust: &[u8], starts: &[u8], start: Option<Timestamp>) -> Result<(), Error> {
        let Some(start) = start else { return write(&self.begins, trust, starts) };
        let (time, mut writer) = (start.millis().to_be_bytes(), Writer::new());
        writer.array(4).bytes(trust).bytes(starts).bytes(&time).bytes(Digest::of(&time).as_bytes());
        put(&self.begins, &writer.finish())
    }

    /// Whether this epoch's ledger has ever been copied to the history store.
    pub fn is_copied(&self) -> bool {
        self.copied.exists()
    }

    pub fn put_copied(&self) -> Result<(), Error> {
        put(&self.copied, b"")
    }

    /// Whether this epoch has retired on this server: automatically, or by `node retire` of version 0.1.0-2.
    pub fn is_retired(&self) -> bool {
        self.archived.exists() || self.retired.exists()
    }

    pub fn is_archived(&self) -> bool {
        self.archived.exists()
    }

    /// Durably records that this epoch's databases are to be deleted.
    pub fn put_archived(&self) -> Result<(), Error> {
        put(&self.archived, b"")
    }

    /// Whether this epoch needs an engine. An epoch retired by version 0.1.0-2 does until its ledger is copied, because
    /// that version's archive lacks the log and the tokens without a quorum certificate. The databases may be gone,
    /// however: that version's manual told owners to remove them.
    pub fn needs_engine(&self) -> bool {
        let has_databases =
            || self.copied.with_file_name(crate::store::DatabaseKind::Witness.name()).exists();
        match (self.archived.exists(), self.retired.exists(), self.is_copied()) {
            (true, ..) | (_, true, true) => false,
            (_, false, false) => true,
            _ => has_databases(),
        }
    }

    /// Whether the server's owner has retired the previous epoch manually, so that its handover may never happen.
    pub fn is_before_retired(&self) -> bool {
        self.before_retired.exists()
    }

    pub fn put_before_retired(&self) -> Result<(), Error> {
        if self.is_before_retired() { Ok(()) } else { put(&self.before_retired, b"") }
    }

    /// Whether this server has yet to inherit the revocations. An epoch that began before version 0.3.0 has them in its
    /// log, and no such marker.
    pub fn awaits_revocations(&self) -> bool {
        may_exist(&self.awaits_revocations)
    }

    pub fn set_awaits_revocations(&self, awaits: bool) -> Result<(), Error> {
        let path = &self.awaits_revocations;
        if awaits {
            return put(path, b"");
        }
        let removed = super::directory_layout::remove(path).and_then(|()| sync_names(path));
        removed.map_err(|source| Error::Io { path: path.clone(), source })
    }

    /// Whether this server has entered the epoch late, without whatever it may once have stored of it.
    pub fn is_rejoined(&self) -> bool {
        may_exist(&self.rejoined)
    }

    pub fn put_rejoined(&self) -> Result<(), Error> {
        put(&self.rejoined, b"")
    }

    /// Whether this server takes part in this reconfiguration without its locked key share.
    pub fn is_old_share_forgone(&self, change: Digest) -> bool {
        bytes(&self.forgone).is_ok_and(|noted| noted.is_some_and(|noted| noted == change.as_bytes()))
    }

    pub fn put_old_share_forgone(&self, change: Digest) -> Result<(), Error> {
        put(&self.forgone, change.as_bytes())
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

fn digests(path: &Path) -> Result<BTreeSet<Digest>, Error> {
    let all = bytes(path)?.unwrap_or_default().chunks(32).map(Digest::from_slice).collect::<Option<_>>();
    all.ok_or_else(|| Error::Damaged { path: path.to_owned(), problem: "the file is truncated".into() })
}

fn add_digest(path: &Path, digest: Digest) -> Result<(), Error> {
    let mut all = digests(path)?;
    all.insert(digest);
    put(path, &all.iter().flat_map(|digest| *digest.as_bytes()).collect::<Vec<u8>>())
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

/// The first two parts of a file; none if there is no such file.
fn read(path: &Path) -> Result<Option<Parts>, Error> {
    let mut parts = read_parts(path)?.into_iter().flatten();
    Ok(parts.next().zip(parts.next()))
}

/// Two parts, or four in the file with which a recovered epoch begins.
fn read_parts(path: &Path) -> Result<Option<Vec<Vec<u8>>>, Error> {
    let Some(bytes) = bytes(path)? else { return Ok(None) };
    let parts = || {
        let mut reader = Reader::new(&bytes);
        let count = if matches!(Reader::new(&bytes).array("the file", 4), Ok(4)) { 4 } else { 2 };
        reader.array_of("the file", count, "2")?;
        let mut parts = Vec::new();
        for _ in 0..count {
            parts.push(reader.bytes()?.to_vec());
        }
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

#[cfg(test)]
mod tests {
    use fairpost_fixtures::cluster::token_of;
    use fairpost_proto::epoch::{EpochStart, write_starts};

    use super::*;
    use crate::testing::World;

    #[test]
    fn stored_views_of_another_branch_are_ignored() {
        let (world, data) = (World::new(), tempfile::tempdir().unwrap());
        let followed_by = |trust: &Trust, root: &[u8]| {
            let view =
                trust.view().successor(world.view.constitution().clone(), 1, Digest::of(root)).unwrap();
            let starts = [0, 1, 2].map(|member| world.sign(member, EpochStart::new(&view, Timestamp::EPOCH)));
            let (token, mut trust) = (token_of(&world.shares, &view.message()), trust.clone());
            trust.extend(view, token).unwrap();
            ClusterSignedConfig::new(trust, write_starts(&starts)).unwrap()
        };
        let (own, abandoned) =
            (followed_by(&world.trust(), b"own"), followed_by(&world.trust(), b"abandoned"));
        let files = EpochFilePaths::new(data.path());
        files.put_own(&own).unwrap();
        for (branch, is_next) in [(&own, true), (&abandoned, false)] {
            let next = followed_by(&branch.trust, b"next");
            files.put_next(&next).unwrap();
            assert_eq!(files.next(&own.trust).unwrap().is_some(), is_next);
            assert_eq!(at_own_epoch(data.path(), next.trust).unwrap().to_bytes(), own.trust.to_bytes());
        }
    }

    #[test]
    fn a_recovered_start_outlasts_its_own_file() {
        let data = tempfile::tempdir().unwrap();
        let files = EpochFilePaths::new(data.path());
        for start in [None, Timestamp::from_millis(7000)] {
            files.put_begins(b"trust", b"change", start).unwrap();
            assert_eq!(files.start_after_loss().unwrap(), start);
            assert_eq!(read(&files.begins).unwrap(), Some((b"trust".to_vec(), b"change".to_vec())));
        }
    }
}
