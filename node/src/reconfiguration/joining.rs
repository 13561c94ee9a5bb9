//! A server of the next epoch, before that begins: it obtains its new key share by resharing.
//!
//! # Specification
//!
//! An operator maintains the resharing's log, and repeatedly sends it to all members ([`JoiningServer::reshare`]). The
//! operator need not be trusted: a member's messages depend only on the log and its own state
//! ([`fairpost_proto::key_ceremony::Resharing`]). Once the next view is signed, the server writes the start of its
//! epoch, its share and the trust file, in this order, and destroys the resharing's state ([`JoiningServer::begin`]).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use fairpost_api::v1::PendingChange;
use fairpost_common::atomic_file;
use fairpost_proto::armor;
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::{self, ApprovedChange, Change};
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::key_ceremony::{
    Action, MemberSecrets, NewShares, Resharing, ResharingTranscript, TranscriptError,
};
use fairpost_proto::threshold_signing::SignatureShare;
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view::{ClusterSignedConfig, start_after_loss};
use fairpost_witness::keys::IdentityKey;
use parking_lot::Mutex;
use tracing::{info, warn};

use super::epoch_files::{self, EpochFilePaths};
use super::key_resharing_state_files;
use crate::config::{ClusterJoinFiles, Config};
use crate::host::clock;
use crate::key_ceremony::{self, state_file};
use crate::keys::{
    self, KeyShareAvailability, KeyShareFile, KeyShareProvider as _, Passphrase, read_passphrase,
};

/// The advice for a recovery that would continue an epoch that has a successor.
pub const STALE_SHARES_ADVICE: &str = "A recovery needs key shares of the newest epoch that has begun. If too few are \
    left, create a new cluster, and keep the backup for its proofs: \
    docs/operating/recovery.md#only-stale-share-backups-are-left";

/// Why a server can't join.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "{path}: {problem}; expected the approved reconfiguration file (change file) that adds this server"
    )]
    Change { path: PathBuf, problem: String },
    #[error("{path}: {problem}; expected the cluster's trust file from before the reconfiguration")]
    Trust { path: PathBuf, problem: String },
    #[error(
        "the key resharing is for a different reconfiguration file (change file) than this server's: give all servers \
         the same file"
    )]
    OtherChange,
    #[error(
        "this recovery continues epoch {epoch}, but the trust file has a later one. {STALE_SHARES_ADVICE}"
    )]
    StaleRecovery { epoch: u32 },
    #[error(transparent)]
    NotAgreed(#[from] config_change::Error),
    #[error("{name} is not a member after this reconfiguration")]
    NotMember { name: String },
    #[error(transparent)]
    Transcript(#[from] TranscriptError),
    /// The resharing's secret state cannot be read or written.
    #[error(transparent)]
    Kept(#[from] key_ceremony::Error),
    #[error(transparent)]
    Share(#[from] keys::Error),
    #[error(
        "refusing to sign the new cluster configuration: a joining server may sign it only in a disaster \
         recovery, and this is an ordinary reconfiguration"
    )]
    NoLoss,
    #[error(
        "this server's previous key share is encrypted: its owner must unlock it with `fairpostctl share open`, or \
         the member must be replaced"
    )]
    Locked,
    #[error("this server's key share is locked, and its owner has configured a new passphrase")]
    NewPassphrase,
    /// This server has none of the new key shares.
    #[error("this server received no key share when the cluster key was redistributed (resharing)")]
    NotOfThese,
    /// The next epoch's view is invalid, or not the expected one.
    #[error("cannot switch to the new cluster configuration: {0}")]
    Begun(String),
    #[error(transparent)]
    Files(#[from] epoch_files::Error),
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
}

/// What a server must still wait for before it is a member.
#[expect(clippy::large_enum_variant, reason = "there is one, at the start")]
pub enum JoinStage {
    /// The server is already a member.
    Nothing,
    /// An operator has yet to deliver a reconfiguration of the cluster with this trust file.
    Change(Trust),
    /// The epoch that this reconfiguration leads to has yet to begin.
    Epoch(Trust, ApprovedChange),
}

impl JoinStage {
    /// Whether the server is a member already.
    pub const fn is_nothing(&self) -> bool {
        matches!(self, Self::Nothing)
    }
}

/// Determines from a server's files how far it has got in joining the cluster: it waits for an approved change, or for
/// that change's epoch, or for nothing because it is a member.
///
/// # Errors
///
/// If its reconfiguration is not approved, or a file is missing.
pub fn due(config: &Config) -> Result<JoinStage, Error> {
    let Some(ClusterJoinFiles { change: configured_change, trust: trust_path, .. }) = &config.joins else {
        return Ok(JoinStage::Nothing);
    };
    // A change file that the server's owner has configured takes precedence over one that an operator has delivered.
    let delivered_trust = delivered_change_path(config).with_file_name(DELIVERED_TRUST_FILE);
    let trust_path =
        if !configured_change.exists() && delivered_trust.exists() { &delivered_trust } else { trust_path };
    let path =
        [configured_change.clone(), delivered_change_path(config)].into_iter().find(|path| path.exists());
    let Some(path) = path else {
        return if config.trust.exists() {
            Ok(JoinStage::Nothing)
        } else {
            read_trust(trust_path).map(JoinStage::Change)
        };
    };
    let change_error = |problem: String| Error::Change { path: path.clone(), problem };
    let bytes = std::fs::read(&path).map_err(|error| change_error(error.to_string()))?;
    let bytes = armor::decode(armor::CHANGE, &armor::text(&bytes))
        .map_err(|error| change_error(error.to_string()))?;
    let approved_change = ApprovedChange::parse(&bytes).map_err(|error| change_error(error.to_string()))?;
    let own_epoch = EpochFilePaths::new(&config.data).own_epoch()?;
    if own_epoch >= approved_change.change().epoch() && config.trust.exists() {
        return Ok(JoinStage::Nothing);
    }
    let trust = read_trust(trust_path)?;
    approved_change.agreed(&trust).map_err(|error| change_error(error.to_string()))?;
    check_not_stale(approved_change.change(), &trust)?;
    Ok(JoinStage::Epoch(trust, approved_change))
}

/// Fails if `change` is a recovery of an epoch that has another successor in `trust`.
pub fn check_not_stale(change: &Change, trust: &Trust) -> Result<(), Error> {
    let has_other_successor = trust.at(change.epoch()).is_some_and(|next| !change.leads_to(&next));
    if change.loss().is_some() && has_other_successor {
        return Err(Error::StaleRecovery { epoch: change.epoch() - 1 });
    }
    Ok(())
}

/// The digest of the reconfiguration that starts, or started, the epoch with this configuration.
pub(crate) fn change_of(config: &Config) -> Option<Digest> {
    let mut files = [config.joins.as_ref()?.change.clone(), delivered_change_path(config)].into_iter();
    let text = armor::text(&files.find_map(|path| std::fs::read(path).ok())?);
    Some(ApprovedChange::parse(&armor::decode(armor::CHANGE, &text).ok()?).ok()?.change().digest())
}

/// The trust file from before a reconfiguration that an operator has delivered, stored in the same directory. It may be
/// newer than the one that the member was created with.
const DELIVERED_TRUST_FILE: &str = "before.trust";

/// The path at which a reconfiguration delivered by an operator is stored.
fn delivered_change_path(config: &Config) -> PathBuf {
    config.data.join("cluster.change")
}

/// Verifies and stores a reconfiguration that an operator has delivered to a new server, together with the trust file
/// from before it.
///
/// # Errors
///
/// If the operators have not approved it, it does not include this server, or the disk fails.
pub(crate) fn take_change(
    config: &Config,
    identity: &IdentityKey,
    trust: &Trust,
    approved_change: &ApprovedChange,
) -> Result<(), Error> {
    let change = approved_change.agreed(trust)?;
    check_not_stale(change, trust)?;
    let key = fairpost_proto::cert_chain::key_id(&identity.verifying_key());
    if !change.next().members().iter().any(|member| member.key_id() == key) {
        return Err(Error::NotMember { name: config.name.clone() });
    }
    let path = delivered_change_path(config);
    let text = armor::encode(armor::CHANGE, &approved_change.to_bytes());
    // Truncate the trust file: if it included the change's epoch, a server that joins late would wait for the next one.
    let previous_trust = trust.at(change.epoch() - 1).unwrap_or_else(|| trust.clone());
    let write = || {
        std::fs::create_dir_all(&config.data)?;
        let trust_text = armor::encode(armor::TRUST, &previous_trust.to_bytes());
        atomic_file::write(&path.with_file_name(DELIVERED_TRUST_FILE), trust_text.as_bytes())?;
        atomic_file::write(&path, text.as_bytes())
    };
    write().map_err(|source| Error::Io { path: path.clone(), source })
}

fn read_trust(path: &Path) -> Result<Trust, Error> {
    let trust_error = |problem: String| Error::Trust { path: path.to_owned(), problem };
    let bytes = std::fs::read(path).map_err(|error| trust_error(error.to_string()))?;
    let bytes =
        armor::decode(armor::TRUST, &armor::text(&bytes)).map_err(|error| trust_error(error.to_string()))?;
    Trust::parse(&bytes).map_err(|error| trust_error(error.to_string()))
}

/// A server that is joining the next epoch. Clones share the same state.
#[derive(Clone)]
pub(crate) struct JoiningServer(Arc<Inner>);

struct Inner {
    config: Config,
    trust: Trust,
    change: ApprovedChange,
    identity: Arc<IdentityKey>,
    /// This server's key share in the epoch that ends.
    old_share: Option<KeyShareFile>,
    passphrase: Mutex<Option<Passphrase>>,
    secrets_file: state_file::StateFile,
    secrets: Mutex<Option<MemberSecrets>>,
    /// The transcript of the last step, and its replay.
    last_replay: Mutex<Option<(ResharingTranscript, Resharing)>>,
    /// When an operator last advanced the reconfiguration on this server.
    last_step_at: Mutex<Timestamp>,
}

/// A member's next resharing messages, or why it cannot continue.
pub(crate) struct KeyResharingReply {
    pub messages: Vec<Vec<u8>>,
    /// Why this member cannot continue the resharing, if so.
    pub lost: Option<String>,
}

impl JoiningServer {
    /// Prepares the server to join through the reconfiguration `change`. Loads its previous key share, if the
    /// configuration's `joins` section names one, and unlocks (`open`) that with the configured passphrase.
    ///
    /// # Errors
    ///
    /// If the previous key share or the saved resharing state can't be read.
    pub(crate) fn new(
        config: &Config,
        trust: Trust,
        change: ApprovedChange,
        identity: Arc<IdentityKey>,
    ) -> Result<Self, Error> {
        let old_share_path = config.joins.as_ref().and_then(|joins| joins.share.as_ref());
        let old_share = old_share_path.map(|path| open_old_share(path, &trust, &identity));
        let old_share = old_share.transpose()?.flatten();
        if old_share.is_none() {
            warn!(
                "this server has no key share from the previous cluster configuration: it will get a new one when \
                 the key is redistributed"
            );
        }
        std::fs::create_dir_all(&config.data)
            .map_err(|source| Error::Io { path: config.data.clone(), source })?;
        let secrets_file = key_resharing_state_files::for_change(&config.data, change.change().digest());
        let secrets = Mutex::new(if secrets_file.is_encrypted() { None } else { secrets_file.get()? });
        let config = config.clone();
        let passphrase = config.passphrase.as_deref().map(read_passphrase).transpose()?;
        let inner = Inner {
            config,
            trust,
            change,
            identity,
            old_share,
            passphrase: Mutex::default(),
            secrets_file,
            secrets,
            last_replay: Mutex::default(),
            last_step_at: Mutex::new(clock::now()),
        };
        let joining = Self(Arc::new(inner));
        if let Some(Err(error)) = passphrase.map(|passphrase| joining.open(passphrase)) {
            warn!(%error, "the configured passphrase file does not unlock the previous key share");
        }
        Ok(joining)
    }

    /// Unlocks the previous epoch's key share, if it is encrypted, and loads the saved resharing state. The new share
    /// and the saved resharing state are encrypted with the same passphrase.
    ///
    /// # Errors
    ///
    /// If the passphrase is wrong.
    pub(crate) fn open(&self, passphrase: Passphrase) -> Result<(), Error> {
        if let Some(share) = self.old_share() {
            share.unlock(Some(&passphrase))?;
        } else if self.0.old_share.is_some() && self.0.passphrase.lock().is_some() {
            // This server has given up its locked old share, so nothing can verify `passphrase`. Keep the one from the
            // configuration.
            return Ok(());
        }
        let mut secrets = self.0.secrets.lock();
        *secrets = self.0.secrets_file.get_with(Some(&passphrase))?;
        *self.0.passphrase.lock() = Some(passphrase);
        Ok(())
    }

    /// The previous epoch's key share, unless this server has decided to do without it because it is locked.
    fn old_share(&self) -> Option<&KeyShareFile> {
        let files = EpochFilePaths::new(&self.0.config.data);
        let is_forgone = files.is_old_share_forgone(self.0.change.change().digest());
        self.0.old_share.as_ref().filter(|_| !is_forgone || self.0.config.passphrase.is_none())
    }

    pub(crate) fn has_old_share(&self) -> bool {
        self.old_share().is_some()
    }

    /// Whether this server may give up its locked old share: the owner has configured a new passphrase, and no
    /// resharing state is encrypted yet.
    pub(crate) fn may_forgo_old_share(&self) -> bool {
        self.is_locked() && !self.0.secrets_file.is_encrypted() && self.0.config.passphrase.is_some()
    }

    /// Gives up the locked old key share, and continues the resharing like a member that has lost its share. Always
    /// returns `true`, which means that the new share will be encrypted, with the configured passphrase.
    ///
    /// # Errors
    ///
    /// If no passphrase file is configured, or the disk fails.
    pub(crate) fn forgo_old_share(&self) -> Result<bool, Error> {
        let config = &self.0.config;
        let configured_passphrase = read_passphrase(config.passphrase.as_deref().ok_or(Error::Locked)?)?;
        let mut passphrase = self.0.passphrase.lock();
        // If a passphrase is set, the owner may have just unlocked the old share, which is then used after all.
        if passphrase.is_none() {
            EpochFilePaths::new(&config.data).put_old_share_forgone(self.0.change.change().digest())?;
            *passphrase = Some(configured_passphrase);
            warn!("the key share stays locked: getting a new one without it");
        }
        Ok(true)
    }

    /// Whether the resharing must wait for a passphrase, because the old share or the saved secrets are encrypted.
    pub(crate) fn is_locked(&self) -> bool {
        let is_locked = self.old_share().is_some_and(|share| share.held() == KeyShareAvailability::Locked);
        self.0.passphrase.lock().is_none() && (is_locked || self.0.secrets_file.is_encrypted())
    }

    /// Removes and returns the passphrase of the new key share's file, if there is one.
    pub(crate) fn take_passphrase(&self) -> Option<Passphrase> {
        self.0.passphrase.lock().take()
    }

    /// The reconfiguration as reported to operators, or `None` once it has expired.
    pub(crate) fn pending(&self) -> Option<PendingChange> {
        let change = self.0.change.change();
        (clock::now().seconds() <= change.until().seconds()).then(|| PendingChange {
            change: change.digest().as_bytes().to_vec(),
            last_step_millis: self.0.last_step_at.lock().millis(),
        })
    }

    pub(crate) fn change(&self) -> &ApprovedChange {
        &self.0.change
    }

    /// Whether this server joins through this reconfiguration.
    pub(crate) fn is_of(&self, change: &ApprovedChange) -> bool {
        self.0.change.change().digest() == change.change().digest()
    }

    /// Replaces the reconfiguration through which this server joins, with effect from its next start. Returns `false`,
    /// and does nothing, if the server's configuration names an existing change file.
    ///
    /// # Errors
    ///
    /// As [`take_change`].
    pub(crate) fn take_other(&self, trust: &Trust, change: &ApprovedChange) -> Result<bool, Error> {
        let Inner { config, identity, .. } = &*self.0;
        let has_configured_change = config.joins.as_ref().is_some_and(|joins| joins.change.exists());
        if !has_configured_change {
            take_change(config, identity, trust, change)?;
        }
        Ok(!has_configured_change)
    }

    /// Returns this member's next messages for the resharing's transcript, or why it cannot continue (`lost`). State
    /// that must survive a crash is written to disk first.
    ///
    /// # Errors
    ///
    /// If the transcript is invalid, or the disk fails.
    pub(crate) fn reshare(&self, transcript: &[u8]) -> Result<KeyResharingReply, Error> {
        let transcript = ResharingTranscript::parse(transcript)?;
        if transcript.change().change().digest() != self.0.change.change().digest() {
            return Err(Error::OtherChange);
        }
        *self.0.last_step_at.lock() = clock::now();
        let resharing = self.replay(transcript)?;
        // Do not take part while the old share is locked: this member would wrongly declare that share as lost.
        if self.is_locked() {
            let reason = if self.may_forgo_old_share() { Error::NewPassphrase } else { Error::Locked };
            return Ok(KeyResharingReply { messages: Vec::new(), lost: Some(reason.to_string()) });
        }
        let mut secrets = self.0.secrets.lock();
        let share = self.old_share().and_then(|share_file| share_file.share());
        let result = self.0.identity.reshare(&resharing, share.as_deref(), secrets.as_ref());
        let actions = match result {
            Ok(actions) => actions,
            Err(reason) => {
                return Ok(KeyResharingReply { messages: Vec::new(), lost: Some(reason.to_string()) });
            }
        };
        let mut messages = Vec::new();
        for action in actions {
            match action {
                Action::Keep(new_secrets) => {
                    // In a disaster recovery, store the epoch's start first, so that no new share exists without it.
                    self.store_recovery_start()?;
                    self.0.secrets_file.put_with(&new_secrets, self.0.passphrase.lock().as_ref())?;
                    *secrets = Some(new_secrets);
                }
                Action::Erase => {
                    self.0.secrets_file.erase()?;
                    *secrets = None;
                }
                Action::Send(message) => messages.push(message),
            }
        }
        Ok(KeyResharingReply { messages, lost: None })
    }

    /// For a disaster recovery: stores the epoch's start, which is the latest of the one derived from the clock, the
    /// approved one, and any stored one.
    fn store_recovery_start(&self) -> Result<(), Error> {
        let Some(approved_start) = self.0.change.change().frozen_until(&self.0.trust)? else { return Ok(()) };
        let files = EpochFilePaths::new(&self.0.config.data);
        let start = start_after_loss(clock::now(), self.0.trust.view().parameters().skew).max(approved_start);
        Ok(files.put_start_after_loss(files.start_after_loss()?.unwrap_or(start).max(start))?)
    }

    fn replay(&self, transcript: ResharingTranscript) -> Result<Resharing, TranscriptError> {
        let mut last_replay = self.0.last_replay.lock();
        let resharing = match last_replay.take() {
            Some((earlier_transcript, earlier_state)) => {
                transcript.replay_after(&self.0.trust, &earlier_transcript, earlier_state)?
            }
            None => transcript.replay(&self.0.trust)?,
        };
        *last_replay = Some((transcript, resharing.clone()));
        Ok(resharing)
    }

    /// For a disaster recovery: signs the next view with this server's new key share, since no old member can sign it.
    ///
    /// # Errors
    ///
    /// If the reconfiguration is not a disaster recovery (`NoLoss`), or this server has none of these new shares
    /// (`NotOfThese`).
    pub(crate) fn sign_after_loss(&self, shares: &NewShares) -> Result<(View, SignatureShare), Error> {
        let (trust, change) = (&self.0.trust, self.0.change.change());
        if change.loss().is_none() {
            return Err(Error::NoLoss);
        }
        let view = change.view_after_loss(trust, shares.commitment().clone());
        let view = view.map_err(|error| Error::Begun(error.to_string()))?;
        let secrets = self.0.secrets.lock();
        let share = secrets.as_ref().and_then(|secrets| secrets.sign_after_loss(change, trust, shares));
        share.map(|share| (view, share)).ok_or(Error::NotOfThese)
    }

    /// For a disaster recovery: postpones the epoch's start on this server to `requested_start`, so that all members
    /// use the same. Ignores a time that is later than an honest server could have derived from its clock. Returns the
    /// start that is stored afterwards.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub(crate) fn align_start(&self, requested_start: Option<Timestamp>) -> Result<Option<Timestamp>, Error> {
        let files = EpochFilePaths::new(&self.0.config.data);
        let secrets = self.0.secrets.lock();
        let stored_start = files.start_after_loss()?;
        let skew = self.0.trust.view().parameters().skew;
        let max_start = start_after_loss(clock::now().plus(skew), skew);
        // Once the resharing's secrets are erased, the epoch may have begun, so its start must not move.
        let accepted_start = requested_start.filter(|start| {
            secrets.is_some()
                && stored_start.is_some_and(|stored_start| stored_start < *start)
                && *start <= max_start
        });
        accepted_start.map(|start| files.put_start_after_loss(start)).transpose()?;
        Ok(accepted_start.or(stored_start))
    }

    /// Makes this server a member of the new epoch: stores the signed view, the new key share and the trust file, and
    /// then erases the resharing's secrets.
    ///
    /// # Errors
    ///
    /// If this is not the epoch that the reconfiguration leads to, or the disk fails.
    pub(crate) fn begin(&self, signed_config: &ClusterSignedConfig) -> Result<(), Error> {
        let (config, view) = (&self.0.config, signed_config.trust.view());
        let expected = self.0.change.change().epoch();
        if signed_config.trust.cluster() != self.0.trust.cluster() || view.epoch() != expected {
            return Err(Error::Begun(format!(
                "the new cluster configuration is for epoch {}, but this server is waiting for epoch {expected}",
                view.epoch()
            )));
        }
        let change = self.0.change.change();
        if !change.leads_to(&signed_config.trust) || change.loss().is_some() && !signed_config.is_after_loss()
        {
            return Err(Error::Begun(
                "the cluster has applied a different reconfiguration than this server's".into(),
            ));
        }
        let mut secrets = self.0.secrets.lock();
        let files = EpochFilePaths::new(&config.data);
        if config.trust.exists()
            && files
                .signed_config(&signed_config.trust)?
                .is_some_and(|stored_config| stored_config.trust.view().epoch() == expected)
        {
            // The epoch has begun already. Repeats are normal: every old member and the operator announce it.
            return Ok(());
        }
        if self.is_locked() {
            return Err(Error::Locked);
        }
        files.set_awaits_revocations(true)?;
        // The file with the recovery's start may have been lost since the resharing. A new, later start is safe too.
        if signed_config.is_after_loss() && secrets.is_some() && files.start_after_loss()?.is_none() {
            self.store_recovery_start()?;
        }
        files.put_own(signed_config)?;
        let passphrase = self.0.passphrase.lock();
        // A rival change to the same members may have been reshared meanwhile, so try every state file.
        let mut share = secrets.as_ref().and_then(|secrets| secrets.new_share(&signed_config.trust));
        for file in key_resharing_state_files::list(&config.data)? {
            if share.is_none() {
                share = file
                    .get_with(passphrase.as_ref())?
                    .and_then(|secrets| secrets.new_share(&signed_config.trust));
            }
        }
        match (share, passphrase.as_ref()) {
            (Some(share), Some(passphrase)) => {
                KeyShareFile::create_encrypted(&config.share, view, &config.name, &share, passphrase)?;
            }
            (Some(share), None) => KeyShareFile::create(&config.share, view, &config.name, &share)?,
            (None, _) => {
                // A server restored from an old disk image has no share either, but may have voted in this epoch. So
                // mark this one as having possibly forgotten its votes.
                files.put_rejoined()?;
                warn!("the key resharing finished without this server: it has no key share and cannot sign")
            }
        }
        let text = armor::encode(armor::TRUST, &signed_config.trust.to_bytes());
        atomic_file::write(&config.trust, text.as_bytes())
            .map_err(|source| Error::Io { path: config.trust.clone(), source })?;
        key_resharing_state_files::erase(&config.data)?;
        *secrets = None;
        info!(epoch = view.epoch(), from = %signed_config.starts_at, "reconfiguration complete: starting this \
            server with the new cluster configuration");
        Ok(())
    }
}

/// Opens this member's key share of the previous epoch. `None` if it was no member then, or the file is missing or
/// damaged.
pub(crate) fn open_old_share(
    path: &Path,
    trust: &Trust,
    identity: &IdentityKey,
) -> Result<Option<KeyShareFile>, Error> {
    let key = fairpost_proto::cert_chain::key_id(&identity.verifying_key());
    let Some((_, member)) = trust.view().member_by_key(key) else { return Ok(None) };
    match KeyShareFile::open(path, trust.view(), &member.name) {
        Err(keys::Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(problem) if problem.is_damage() => Ok(None),
        result => Ok(Some(result?)),
    }
}
