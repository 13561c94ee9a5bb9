//! The files in the data directory that describe the previous and the next epoch.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use fairpost_api::v1::EndEpochRequest;
use fairpost_common::atomic_file;
use fairpost_common::directories::{directory_of, sync_directory};
use fairpost_proto::cbor::{Reader, Writer};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::threshold_signing::SignatureShare;
use fairpost_proto::trust::{self, Trust};
use fairpost_witness::epoch::next_view::{ClusterSignedConfig, SignedNextConfig};
use prost::Message as _;

/// Why an epoch file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path} is damaged: {problem}")]
    Damaged { path: PathBuf, problem: String },
}

/// Truncates `trust` to the epoch of the data directory `data`. A server keeps running that epoch even if it was given
/// a newer trust file. If `trust` has a conflicting chain of views, as after a disaster recovery, the server's stored
/// trust file is returned instead.
///
/// # Errors
///
/// If the epoch's files can't be read.
pub fn at_own_epoch(data: &Path, trust: Trust) -> Result<Trust, Error> {
    Ok(match EpochFilePaths::new(data).signed_config(&trust)? {
        Some(signed_config) if signed_config.trust.conflicts_with(&trust) => signed_config.trust,
        signed_config => trust
            .at(signed_config.map_or(0, |signed_config| signed_config.trust.view().epoch()))
            .unwrap_or(trust),
    })
}

/// Reads and writes the files that record an epoch's reconfiguration state.
#[derive(Clone, Debug)]
pub struct EpochFilePaths {
    cancelled_changes: PathBuf,
    reinstated_changes: PathBuf,
    signed_request: PathBuf,
    locally_signed_view: PathBuf,
    next_config: PathBuf,
    own_config: PathBuf,
    recovery_start: PathBuf,
    manually_retired_marker: PathBuf,
    signature_share: PathBuf,
    unmigrated_claims: PathBuf,
    frozen_marker: PathBuf,
    shares_unneeded_marker: PathBuf,
    ledger_copied_marker: PathBuf,
    auto_retired_marker: PathBuf,
    previous_retired_marker: PathBuf,
    awaits_revocations_marker: PathBuf,
    rejoined_marker: PathBuf,
    old_share_forgone_marker: PathBuf,
}

/// Whether a marker exists or cannot be looked up. An I/O error must not lift a marker that forbids signing.
fn may_exist(marker: &Path) -> bool {
    marker.try_exists().unwrap_or(true)
}

impl EpochFilePaths {
    pub fn new(data: &Path) -> Self {
        let file = |name| data.join(name);
        Self {
            cancelled_changes: file("changes-cancelled"),
            reinstated_changes: file("changes-reinstated"),
            signed_request: file("epoch-asked"),
            locally_signed_view: file("epoch-ends"),
            next_config: file("epoch-next"),
            own_config: file("epoch-begins"),
            recovery_start: file("epoch-recovered"),
            manually_retired_marker: file("epoch-retired"),
            signature_share: file("epoch-signature"),
            unmigrated_claims: file("claims"),
            frozen_marker: file("epoch-frozen"),
            shares_unneeded_marker: file("epoch-settled"),
            ledger_copied_marker: file("epoch-copied"),
            auto_retired_marker: file("epoch-archived"),
            previous_retired_marker: file("epoch-before-retired"),
            awaits_revocations_marker: file("revocations-awaited"),
            rejoined_marker: file("epoch-rejoined"),
            old_share_forgone_marker: file("old-share-forgone"),
        }
    }

    /// Fails if a marker that restricts voting cannot be read, so that an I/O error is not taken for its absence.
    ///
    /// Claims are such a promise too, in a directory that the migration could not read at the start.
    pub(crate) fn check_markers(&self) -> Result<(), Error> {
        if may_exist(&self.unmigrated_claims) {
            let source = io::Error::other("the file is not migrated yet: restart the server");
            return Err(Error::Io { path: self.unmigrated_claims.clone(), source });
        }
        [&self.frozen_marker, &self.rejoined_marker, &self.awaits_revocations_marker]
            .into_iter()
            .try_for_each(|path| read_if_exists(path).map(drop))
    }

    /// Whether this reconfiguration was cancelled on this server.
    pub(crate) fn is_cancelled(&self, change: Digest) -> Result<bool, Error> {
        Ok(read_digests(&self.cancelled_changes)?.contains(&change))
    }

    /// Durably records that this reconfiguration was cancelled on this server.
    pub(crate) fn cancel(&self, change: Digest) -> Result<(), Error> {
        add_digest(&self.cancelled_changes, change)
    }

    /// Whether the operators have overridden this reconfiguration's expiry and cancellations.
    pub(crate) fn is_reinstated(&self, change: Digest) -> Result<bool, Error> {
        Ok(read_digests(&self.reinstated_changes)?.contains(&change))
    }

    pub(crate) fn reinstate(&self, change: Digest) -> Result<(), Error> {
        add_digest(&self.reinstated_changes, change)
    }

    /// The request for which this server is signing, or has signed, the next view.
    pub(crate) fn asked(&self) -> Result<Option<EndEpochRequest>, Error> {
        let Some(bytes) = read_if_exists(&self.signed_request)? else { return Ok(None) };
        let corruption_error = |error: prost::DecodeError| Error::Damaged {
            path: self.signed_request.clone(),
            problem: error.to_string(),
        };
        EndEpochRequest::decode(&bytes[..]).map(Some).map_err(corruption_error)
    }

    /// Durably records the request for which this server is about to sign.
    pub(crate) fn put_asked(&self, request: &EndEpochRequest) -> Result<(), Error> {
        write_atomically(&self.signed_request, &request.encode_to_vec())
    }

    /// Which view this server has signed as the next one, if any.
    pub(crate) fn successor(&self, trust: &Trust) -> Result<Option<SignedNextConfig>, Error> {
        let Some((view, start_bytes)) = read_pair(&self.locally_signed_view)? else { return Ok(None) };
        let corruption_error =
            |problem: String| Error::Damaged { path: self.locally_signed_view.clone(), problem };
        let view =
            View::parse_view(&view, trust.cluster()).map_err(|error| corruption_error(error.to_string()))?;
        let start = start_bytes.try_into().ok().map(u64::from_be_bytes).and_then(Timestamp::from_millis);
        let start = start.ok_or_else(|| corruption_error("the file has no timestamp".into()))?;
        Ok(Some(SignedNextConfig { view, starts_at: start }))
    }

    /// Durably records the view that this server is signing, and its start time.
    pub(crate) fn put_successor(&self, successor: &SignedNextConfig) -> Result<(), Error> {
        write_pair(
            &self.locally_signed_view,
            successor.view.bytes(),
            &successor.starts_at.millis().to_be_bytes(),
        )
    }

    /// This server's signature share on the next view. It is stored because it may be requested after the key share is
    /// erased.
    pub(crate) fn signature(&self) -> Result<Option<SignatureShare>, Error> {
        let corruption_error =
            |problem: String| Error::Damaged { path: self.signature_share.clone(), problem };
        read_if_exists(&self.signature_share)?
            .map(|bytes| SignatureShare::parse(&bytes).map_err(|error| corruption_error(error.to_string())))
            .transpose()
    }

    pub(crate) fn put_signature(&self, share: &SignatureShare) -> Result<(), Error> {
        write_atomically(&self.signature_share, &share.to_bytes())
    }

    /// Whether this server has stopped voting and giving signature shares in this epoch.
    pub(crate) fn is_frozen(&self) -> bool {
        self.frozen_marker.exists()
    }

    /// Like [`Self::is_frozen`], but also true if the marker cannot be looked up. That is enough to forbid votes, but
    /// not to permit closings.
    pub(crate) fn may_be_frozen(&self) -> bool {
        may_exist(&self.frozen_marker)
    }

    pub fn put_frozen(&self) -> Result<(), Error> {
        write_atomically(&self.frozen_marker, b"")
    }

    /// Whether nothing needs this epoch's shares any more.
    pub(crate) fn is_settled(&self) -> bool {
        self.shares_unneeded_marker.exists()
    }

    /// Durably records that nothing needs this epoch's key shares any more.
    pub fn put_settled(&self) -> Result<(), Error> {
        write_atomically(&self.shares_unneeded_marker, b"")
    }

    /// The next epoch, once its view is signed. Views that are in `verified_trust` are not verified again.
    pub fn next(&self, verified_trust: &Trust) -> Result<Option<ClusterSignedConfig>, Error> {
        let next = read_signed_config(&self.next_config, |bytes| Trust::parse_after(bytes, verified_trust))?;
        // Versions before 0.7.0 may have stored an abandoned view.
        Ok(next.filter(|next| !next.trust.conflicts_with(verified_trust)))
    }

    /// Durably stores the next epoch's trust file and the proof of its start.
    pub(crate) fn put_next(&self, next: &ClusterSignedConfig) -> Result<(), Error> {
        write_pair(&self.next_config, &next.trust.to_bytes(), &next.start_proof)
    }

    /// This epoch's signed view and start time, or `None` for the first epoch. After a disaster recovery, the
    /// start is the later of the approved one and the one that this server has stored. Views that are in
    /// `verified_trust` are not verified again.
    pub fn signed_config(&self, verified_trust: &Trust) -> Result<Option<ClusterSignedConfig>, Error> {
        let mut signed_config =
            read_signed_config(&self.own_config, |bytes| Trust::parse_after(bytes, verified_trust))?;
        if let Some(signed_config) =
            signed_config.as_mut().filter(|signed_config| signed_config.is_after_loss())
        {
            signed_config.starts_at =
                self.start_after_loss()?.unwrap_or(signed_config.starts_at).max(signed_config.starts_at);
        }
        Ok(signed_config)
    }

    /// The start time that this server has stored for an epoch that follows a disaster recovery. It has none if it got
    /// no key share, or recovered with a version before 0.4.0.
    pub fn start_after_loss(&self) -> Result<Option<Timestamp>, Error> {
        // A file's last two byte strings, from `time_index` on, are the time and its checksum.
        let read_start = |path: &Path, time_index: usize| -> Result<Option<Timestamp>, Error> {
            let parts = read_parts(path)?.unwrap_or_default();
            let Some([time, checksum]) = parts.get(time_index..) else { return Ok(None) };
            let is_intact = Digest::from_slice(checksum) == Some(Digest::of(time));
            let time =
                time.as_slice().try_into().ok().map(u64::from_be_bytes).and_then(Timestamp::from_millis);
            let corruption_error =
                || Error::Damaged { path: path.to_owned(), problem: "the checksum is wrong".into() };
            time.filter(|_| is_intact).map(Some).ok_or_else(corruption_error)
        };
        // The start has a file of its own, and a copy after the trust file and start proof in the epoch's config.
        Ok(read_start(&self.recovery_start, 0)?.max(read_start(&self.own_config, 2)?))
    }

    /// Durably stores the start of an epoch that follows a disaster recovery.
    pub fn put_start_after_loss(&self, start: Timestamp) -> Result<(), Error> {
        let time = start.millis().to_be_bytes();
        write_pair(&self.recovery_start, &time, Digest::of(&time).as_bytes())
    }

    /// This server's own epoch, for a caller that has no verified trust yet.
    pub fn own_epoch(&self) -> Result<u32, Error> {
        Ok(read_signed_config(&self.own_config, Trust::parse)?
            .map_or(0, |signed_config| signed_config.trust.view().epoch()))
    }

    /// Durably stores this epoch's signed view and the proof of its start.
    pub fn put_own(&self, signed_config: &ClusterSignedConfig) -> Result<(), Error> {
        let start = if signed_config.is_after_loss() { self.start_after_loss()? } else { None };
        self.write_own_config(&signed_config.trust.to_bytes(), &signed_config.start_proof, start)
    }

    /// Writes this epoch's trust file and start proof. After a disaster recovery it appends `recovery_start` and a
    /// checksum. Without that copy, a server that lost the start's own file would fall back on the earlier start that
    /// the operators have approved.
    fn write_own_config(
        &self,
        trust: &[u8],
        start_proof: &[u8],
        recovery_start: Option<Timestamp>,
    ) -> Result<(), Error> {
        let Some(recovery_start) = recovery_start else {
            return write_pair(&self.own_config, trust, start_proof);
        };
        let time = recovery_start.millis().to_be_bytes();
        let mut writer = Writer::new();
        writer.array(4).bytes(trust).bytes(start_proof).bytes(&time).bytes(Digest::of(&time).as_bytes());
        write_atomically(&self.own_config, &writer.finish())
    }

    /// Whether this epoch's ledger has ever been copied to the history store.
    pub(crate) fn is_copied(&self) -> bool {
        self.ledger_copied_marker.exists()
    }

    /// Durably records that this epoch's ledger was copied to the history store.
    pub(crate) fn put_copied(&self) -> Result<(), Error> {
        write_atomically(&self.ledger_copied_marker, b"")
    }

    /// Whether this epoch has retired on this server: automatically, or by `node retire` of version 0.1.0-2.
    pub fn is_retired(&self) -> bool {
        self.auto_retired_marker.exists() || self.manually_retired_marker.exists()
    }

    /// Whether this epoch has retired automatically, so that its databases are to be deleted.
    pub(crate) fn is_archived(&self) -> bool {
        self.auto_retired_marker.exists()
    }

    /// Durably records that this epoch's databases are to be deleted.
    pub fn put_archived(&self) -> Result<(), Error> {
        write_atomically(&self.auto_retired_marker, b"")
    }

    /// Whether the server must run an engine for this epoch. Normally it must until the epoch retires. If the owner has
    /// retired it with version 0.1.0-2, it must until the ledger is copied to the history, because that version's
    /// archive lacks the log, and the tokens that have no quorum certificate. That is possible only if the owner has
    /// kept the databases, which that version's manual said to remove.
    pub(crate) fn needs_engine(&self) -> bool {
        let has_databases =
            || self.ledger_copied_marker.with_file_name(crate::store::DatabaseKind::Witness.name()).exists();
        match (self.auto_retired_marker.exists(), self.manually_retired_marker.exists(), self.is_copied()) {
            (true, ..) | (_, true, true) => false,
            (_, false, false) => true,
            _ => has_databases(),
        }
    }

    /// Whether the server's owner has retired the previous epoch manually, so that its handover may never happen.
    pub(crate) fn is_before_retired(&self) -> bool {
        self.previous_retired_marker.exists()
    }

    /// Durably records that the server's owner has retired the previous epoch manually.
    pub fn put_before_retired(&self) -> Result<(), Error> {
        if self.is_before_retired() { Ok(()) } else { write_atomically(&self.previous_retired_marker, b"") }
    }

    /// Whether this server has yet to inherit the revocations. An epoch that began before version 0.3.0 has them in its
    /// log, and no such marker.
    pub(crate) fn awaits_revocations(&self) -> bool {
        may_exist(&self.awaits_revocations_marker)
    }

    pub(crate) fn set_awaits_revocations(&self, awaits: bool) -> Result<(), Error> {
        let path = &self.awaits_revocations_marker;
        if awaits {
            return write_atomically(path, b"");
        }
        let result = super::directory_layout::remove(path).and_then(|()| sync_directory(directory_of(path)));
        result.map_err(|source| Error::Io { path: path.clone(), source })
    }

    /// Whether this server has entered the epoch late, without whatever it may once have stored of it.
    pub(crate) fn is_rejoined(&self) -> bool {
        may_exist(&self.rejoined_marker)
    }

    /// Durably records that this server has entered the epoch late, and may have forgotten its votes in it.
    pub(crate) fn put_rejoined(&self) -> Result<(), Error> {
        write_atomically(&self.rejoined_marker, b"")
    }

    /// Whether this server takes part in this reconfiguration without its locked key share.
    pub(crate) fn is_old_share_forgone(&self, change: Digest) -> bool {
        read_if_exists(&self.old_share_forgone_marker)
            .is_ok_and(|content| content.is_some_and(|content| content == change.as_bytes()))
    }

    /// Durably records that this server takes part in `change` without its locked key share.
    pub(crate) fn put_old_share_forgone(&self, change: Digest) -> Result<(), Error> {
        write_atomically(&self.old_share_forgone_marker, change.as_bytes())
    }
}

fn read_signed_config(
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<Trust, trust::Error>,
) -> Result<Option<ClusterSignedConfig>, Error> {
    let Some((trust, start_proof)) = read_pair(path)? else { return Ok(None) };
    let corruption_error = |problem: String| Error::Damaged { path: path.to_owned(), problem };
    let trust = parse(&trust).map_err(|error| corruption_error(error.to_string()))?;
    ClusterSignedConfig::new(trust, start_proof)
        .map(Some)
        .map_err(|error| corruption_error(error.to_string()))
}

fn read_digests(path: &Path) -> Result<BTreeSet<Digest>, Error> {
    let digests =
        read_if_exists(path)?.unwrap_or_default().chunks(32).map(Digest::from_slice).collect::<Option<_>>();
    digests.ok_or_else(|| Error::Damaged { path: path.to_owned(), problem: "the file is truncated".into() })
}

fn add_digest(path: &Path, digest: Digest) -> Result<(), Error> {
    let mut digests = read_digests(path)?;
    digests.insert(digest);
    write_atomically(path, &digests.iter().flat_map(|digest| *digest.as_bytes()).collect::<Vec<u8>>())
}

fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(|source| Error::Io { path: path.to_owned(), source }),
    }
}

/// The two byte strings of an epoch file.
type Parts = (Vec<u8>, Vec<u8>);

/// The first two parts of a file; none if there is no such file.
fn read_pair(path: &Path) -> Result<Option<Parts>, Error> {
    let mut parts = read_parts(path)?.into_iter().flatten();
    Ok(parts.next().zip(parts.next()))
}

/// Reads a file that is a CBOR array of byte strings. The array has two, except in the signed config of an epoch after
/// a disaster recovery, which has four.
fn read_parts(path: &Path) -> Result<Option<Vec<Vec<u8>>>, Error> {
    let Some(bytes) = read_if_exists(path)? else { return Ok(None) };
    let parse = || {
        let mut reader = Reader::new(&bytes);
        let count = if matches!(Reader::new(&bytes).array("the file", 4), Ok(4)) { 4 } else { 2 };
        reader.array_of("the file", count, "2")?;
        let mut parts = Vec::new();
        for _ in 0..count {
            parts.push(reader.bytes()?.to_vec());
        }
        reader.finish().map(|()| parts)
    };
    let corruption_error = |problem: String| Error::Damaged { path: path.to_owned(), problem };
    parse().map(Some).map_err(|error| corruption_error(error.to_string()))
}

fn write_pair(path: &Path, first: &[u8], second: &[u8]) -> Result<(), Error> {
    write_atomically(path, &Writer::new().array(2).bytes(first).bytes(second).finish())
}

fn write_atomically(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    atomic_file::write(path, bytes).map_err(|source| Error::Io { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::cluster::token_of;
    use fairpost_proto::epoch::{EpochStart, write_starts};

    use super::*;
    use crate::testing::TestSigners;

    #[test]
    fn stored_views_of_another_branch_are_ignored() {
        let (world, data) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let extend_chain = |trust: &Trust, root: &[u8]| {
            let view =
                trust.view().successor(world.view.constitution().clone(), 1, Digest::of(root)).unwrap();
            let starts = [0, 1, 2].map(|member| world.sign(member, EpochStart::new(&view, Timestamp::EPOCH)));
            let (token, mut trust) = (token_of(&world.shares, &view.message()), trust.clone());
            trust.extend(view, token).unwrap();
            ClusterSignedConfig::new(trust, write_starts(&starts)).unwrap()
        };
        let (own, abandoned) =
            (extend_chain(&world.trust(), b"own"), extend_chain(&world.trust(), b"abandoned"));
        let files = EpochFilePaths::new(data.path());
        files.put_own(&own).unwrap();
        for (branch, is_next) in [(&own, true), (&abandoned, false)] {
            let next = extend_chain(&branch.trust, b"next");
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
            files.write_own_config(b"trust", b"change", start).unwrap();
            assert_eq!(files.start_after_loss().unwrap(), start);
            assert_eq!(read_pair(&files.own_config).unwrap(), Some((b"trust".to_vec(), b"change".to_vec())));
        }
    }

    #[test]
    fn a_decision_on_a_change_applies_only_to_that_change() {
        let data = tempfile::tempdir().unwrap();
        let files = EpochFilePaths::new(data.path());
        let changes = [1, 2, 3].map(|byte| Digest::new([byte; 32]));
        files.cancel(changes[0]).unwrap();
        files.cancel(changes[1]).unwrap();
        files.reinstate(changes[1]).unwrap();
        files.put_old_share_forgone(changes[2]).unwrap();
        assert_eq!(changes.map(|change| files.is_cancelled(change).unwrap()), [true, true, false]);
        assert_eq!(changes.map(|change| files.is_reinstated(change).unwrap()), [false, true, false]);
        assert_eq!(changes.map(|change| files.is_old_share_forgone(change)), [false, false, true]);
    }

    #[test]
    fn an_epoch_with_claims_does_not_start() {
        let data = tempfile::tempdir().unwrap();
        let files = EpochFilePaths::new(data.path());
        files.check_markers().unwrap();
        std::fs::write(data.path().join("claims"), "").unwrap();
        assert!(files.check_markers().unwrap_err().to_string().contains("restart the server"));
    }

    #[test]
    fn retiring_the_previous_epoch_does_not_retire_this_one() {
        let data = tempfile::tempdir().unwrap();
        let files = EpochFilePaths::new(data.path());
        assert!(!files.is_before_retired());
        files.put_before_retired().unwrap();
        assert!(files.is_before_retired() && !files.is_retired());
    }
}
