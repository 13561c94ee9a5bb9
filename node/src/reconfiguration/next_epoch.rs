//! Prepares the next epoch's directory for a continuing member, so that a reconfiguration needs no action from its
//! owner.
//!
//! # Specification
//!
//! 1. An operator requests the member's card for the next epoch ([`NextEpochPreparer::card`]). It has the member's
//!    original address.
//! 2. An approved change with that card creates the epoch's [directory](super::directory_layout)
//!    ([`NextEpochPreparer::prepare`]).
//! 3. The host is notified, and starts an engine there ([`StateKeptAcrossEpochs::changed`]).
//!
//! # Guarantees
//!
//! - Nothing is created for a change that the operators have not approved, or that lacks this card (test
//!   `an_approved_change_creates_the_next_directory`).
//! - Once the next epoch has begun, its directory is never replaced ([`Error::Begun`]).

mod rejoin;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use fairpost_api::v1::PendingChange;
use fairpost_common::atomic_file;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::config_change::{self, ApprovedChange};
use fairpost_proto::ids::Digest;
use fairpost_proto::server_identity_file::{self, NodeCard};
use fairpost_proto::trust::Trust;
use fairpost_proto::{armor, cluster_config};
use fairpost_witness::keys::IdentityKey;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::{info, warn};

use super::directory_layout::{self, CONFIG, EPOCHS_DIRECTORY};
use super::epoch_files::{self, EpochFilePaths};
use super::joining::JoiningServer;
use crate::config::Config;

const CARD_FILE: &str = "node.card";
const CHANGE_FILE: &str = "cluster.change";
const TRUST_FILE: &str = "cluster.trust";
const DERIVED_CONFIG_NOTICE: &str = "# Derived at each start from the member's configuration: edit that one.";

/// Why the next epoch cannot be prepared.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("this server is not listed as a member in the cluster configuration that it runs")]
    NoMember,
    #[error(transparent)]
    Change(#[from] config_change::Error),
    #[error(transparent)]
    Files(#[from] epoch_files::Error),
    #[error(transparent)]
    Secrets(#[from] crate::key_ceremony::Error),
    #[error("epoch {epoch} has already begun on this server, through a different reconfiguration")]
    Begun { epoch: u32 },
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path} is damaged: {problem}")]
    Damaged { path: PathBuf, problem: String },
}

/// What a member's epochs have in common.
pub(crate) struct StateKeptAcrossEpochs {
    /// The member's configuration, which is that of its first epoch.
    pub config: Config,
    pub identity: Arc<IdentityKey>,
    /// Notified when a directory of an epoch is created, replaced or cancelled.
    pub changed: Notify,
    /// The ports at which this process listens.
    pub ports: Mutex<BTreeSet<u16>>,
    /// The pending epoch that is waiting for its key share, if there is one.
    pub joining: Mutex<Option<JoiningServer>>,
    write_lock: Mutex<()>,
}

impl StateKeptAcrossEpochs {
    pub(crate) fn new(config: Config, identity: Arc<IdentityKey>) -> Self {
        let (changed, ports, joining, write_lock) = Default::default();
        Self { config, identity, changed, ports, joining, write_lock }
    }

    /// The reconfiguration that is pending on this server.
    pub(crate) fn pending_change(&self) -> Option<PendingChange> {
        self.joining.lock().as_ref().and_then(JoiningServer::pending)
    }

    /// Whether this member has a directory for this epoch, or has none of its own yet.
    pub(crate) fn is_prepared(&self, epoch: u32) -> bool {
        let mut later_epochs = directory_layout::later_epochs(&self.config.data).into_iter();
        !self.config.trust.exists() || later_epochs.any(|(prepared_epoch, _)| prepared_epoch == epoch)
    }

    /// This server's entry in the view of its first epoch.
    fn original_member<'t>(&self, trust: &'t Trust) -> Result<&'t cluster_config::Member, Error> {
        let epoch = EpochFilePaths::new(&self.config.data)
            .signed_config(trust)?
            .map_or(0, |signed_config| signed_config.trust.view().epoch());
        let member =
            trust.view_of(epoch).and_then(|view| view.member_by_key(key_id(&self.identity.verifying_key())));
        member.map(|(_, member)| member).ok_or(Error::NoMember)
    }

    /// The local socket address for the public address that `member` advertises.
    fn listen_address(&self, trust: &Trust, member: &cluster_config::Member) -> Result<SocketAddr, Error> {
        self.config.listen_address_for(self.original_member(trust)?, member).ok_or(Error::NoMember)
    }

    /// Derives the configuration of the epoch in `directory` from the member's main one. Also updates the copy in that
    /// directory, which older command-line tools read.
    pub(crate) fn config_of(
        &self,
        directory: &Path,
        trust: &Trust,
        old_share_path: &Path,
    ) -> Result<Config, Error> {
        let _guard = self.write_lock.lock();
        let (_, member) = read_card(directory)?
            .ok_or_else(|| corruption_error(&directory.join(CARD_FILE), "the file is missing"))?;
        let config = self.derive_config(trust, &member, old_share_path)?;
        let path = directory.join(CONFIG);
        let text = config_text(directory, &config)?;
        if fs::read_to_string(&path).is_ok_and(|stored_text| stored_text != text)
            && let Err(error) = write_file(directory, CONFIG, &text)
        {
            warn!(%error, "failed to update the server's configuration file for this epoch: command-line tools will \
                read outdated settings");
        }
        Ok(self.config.for_epoch(directory, config.listen, old_share_path))
    }

    /// Derives an epoch's configuration from the member's. The epoch's own files are relative to its directory.
    fn derive_config(
        &self,
        trust: &Trust,
        member: &cluster_config::Member,
        old_share_path: &Path,
    ) -> Result<Config, Error> {
        Ok(self.config.for_epoch(Path::new(""), self.listen_address(trust, member)?, old_share_path))
    }
}

/// Prepares the epoch that follows one engine's.
#[derive(Clone)]
pub(crate) struct NextEpochPreparer {
    /// The state that all of this member's epochs share.
    pub succession: Arc<StateKeptAcrossEpochs>,
    /// The engine's configuration and trust.
    pub config: Config,
    pub trust: Arc<Trust>,
}

impl NextEpochPreparer {
    /// The next epoch's directory, inside the data directory that all epochs share.
    fn directory(&self) -> PathBuf {
        let name = Path::new(EPOCHS_DIRECTORY).join(self.trust.view().epoch().saturating_add(1).to_string());
        // A change that an earlier release has prepared may have a nested directory.
        let nested = self.config.data.join(&name);
        let has_files = nested.join("data").exists() || nested.join(CARD_FILE).exists();
        if has_files && !self.succession.config.data.join(&name).exists() || nested.join(CONFIG).exists() {
            nested
        } else {
            self.succession.config.data.join(name)
        }
    }

    /// This member's signed card (name, address and public key) for the next epoch.
    ///
    /// # Errors
    ///
    /// If the epoch's files can't be read.
    pub(crate) fn card(&self) -> Result<Vec<u8>, Error> {
        self.sign_card(self.succession.original_member(&self.trust)?.address.clone())
    }

    fn sign_card(&self, address: String) -> Result<Vec<u8>, Error> {
        let own_member = self.own_member()?;
        let card = NodeCard(cluster_config::Member { address, ..own_member.clone() });
        Ok(self.succession.identity.sign(card).bytes().to_vec())
    }

    fn own_member(&self) -> Result<&cluster_config::Member, Error> {
        let key = key_id(&self.succession.identity.verifying_key());
        self.trust.view().member_by_key(key).map(|(_, member)| member).ok_or(Error::NoMember)
    }

    /// Creates the next epoch's directory if the reconfiguration includes this member's card. Returns whether it does.
    ///
    /// # Errors
    ///
    /// If the reconfiguration is not approved, another one has already led to the next epoch here, or the disk fails.
    pub(crate) fn prepare(&self, approved_change: &ApprovedChange) -> Result<bool, Error> {
        let change = approved_change.agreed(&self.trust)?;
        let _guard = self.succession.write_lock.lock();
        let directory = self.directory();
        let original_member = self.succession.original_member(&self.trust)?.clone();
        let member_on_card = read_card(&directory)?.map(|(_, member)| member);
        // The change must list this member with the stored card, which may name another port, or its original address.
        let mut candidates = member_on_card.into_iter().chain([original_member]);
        let Some(member) = candidates.find(|member| change.next().members().contains(member)) else {
            return Ok(false);
        };
        if is_prepared_for(&directory, change.digest())? {
            return Ok(true);
        }
        let agreed_config = EpochFilePaths::new(&self.config.data).next(&self.trust)?;
        if directory.join(TRUST_FILE).exists()
            || agreed_config.is_some_and(|agreed| !change.leads_to(&agreed.trust))
        {
            return Err(Error::Begun { epoch: change.epoch() });
        }
        let config = self.succession.derive_config(&self.trust, &member, &self.config.share)?;
        write_file(
            &directory,
            CARD_FILE,
            &armor::encode(armor::NODE_CARD, &self.sign_card(member.address.clone())?),
        )?;
        write_file(&directory, "before.trust", &armor::encode(armor::TRUST, &self.trust.to_bytes()))?;
        write_file(&directory, CHANGE_FILE, &armor::encode(armor::CHANGE, &approved_change.to_bytes()))?;
        // Write the configuration last, since it marks the directory as in use.
        write_file(&directory, CONFIG, &config_text(&directory, &config)?)?;
        info!(
            epoch = change.epoch(),
            address = member.address,
            "prepared the directory for the next cluster configuration (epoch)"
        );
        self.succession.changed.notify_one();
        Ok(true)
    }

    /// The reconfiguration that was prepared last, even if it was cancelled since.
    pub(crate) fn last_prepared(&self) -> Result<Option<ApprovedChange>, Error> {
        read_change(&self.directory())
    }

    /// Deactivates the directory that was prepared for `change` by removing its configuration file, unless its epoch
    /// has begun (it has a trust file). The change and the new key share stay, because the other members may still
    /// complete the reconfiguration.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub(crate) fn cancel(&self, change: Digest) -> Result<(), Error> {
        let _guard = self.succession.write_lock.lock();
        let directory = self.directory();
        if is_prepared_for(&directory, change)? && !directory.join(TRUST_FILE).exists() {
            let path = directory.join(CONFIG);
            fs::remove_file(&path).map_err(|source| Error::Io { path, source })?;
            self.succession.changed.notify_one();
        }
        Ok(())
    }
}

fn corruption_error(path: &Path, problem: impl ToString) -> Error {
    Error::Damaged { path: path.to_owned(), problem: problem.to_string() }
}

fn config_text(directory: &Path, config: &Config) -> Result<String, Error> {
    Ok(format!(
        "{DERIVED_CONFIG_NOTICE}\n{}",
        config.to_toml().map_err(|error| corruption_error(&directory.join(CONFIG), error))?
    ))
}

fn write_file(directory: &Path, name: &str, text: &str) -> Result<(), Error> {
    let path = directory.join(name);
    let result = fs::create_dir_all(directory).and_then(|()| atomic_file::write(&path, text.as_bytes()));
    result.map_err(|source| Error::Io { path, source })
}

fn read_armored(path: &Path, label: &'static str) -> Result<Option<Vec<u8>>, Error> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(Error::Io { path: path.to_owned(), source }),
        Ok(bytes) => armor::decode(label, &armor::text(&bytes))
            .map(Some)
            .map_err(|error| corruption_error(path, error)),
    }
}

fn read_card(directory: &Path) -> Result<Option<(Vec<u8>, cluster_config::Member)>, Error> {
    let path = directory.join(CARD_FILE);
    let Some(card) = read_armored(&path, armor::NODE_CARD)? else { return Ok(None) };
    let member = server_identity_file::check(&card).map_err(|error| corruption_error(&path, error))?;
    Ok(Some((card, member)))
}

fn read_change(directory: &Path) -> Result<Option<ApprovedChange>, Error> {
    Ok(read_armored(&directory.join(CHANGE_FILE), armor::CHANGE)?
        .and_then(|bytes| ApprovedChange::parse(&bytes).ok()))
}

/// Whether the directory is prepared for this reconfiguration.
fn is_prepared_for(directory: &Path, change: Digest) -> Result<bool, Error> {
    let stored_change = read_change(directory)?;
    Ok(directory.join(CONFIG).exists()
        && stored_change.is_some_and(|stored_change| stored_change.change().digest() == change))
}

#[cfg(test)]
mod tests {
    use fairpost_proto::config_change::Change;
    use fairpost_proto::epoch::{EpochStart, write_starts};
    use fairpost_proto::ids::Timestamp;
    use fairpost_witness::epoch::next_view::ClusterSignedConfig;

    use super::*;
    use crate::testing::TestSigners;

    fn new_preparer(world: &TestSigners, config: Config) -> NextEpochPreparer {
        let succession = Arc::new(StateKeptAcrossEpochs::new(
            config.clone(),
            Arc::new(world.identities[0].clone().into()),
        ));
        NextEpochPreparer { succession, config, trust: Arc::new(world.trust()) }
    }

    fn config(directory: &Path) -> Config {
        let path = directory.join(CONFIG);
        fs::write(&path, "name = 'n1'\nlisten = '127.0.0.1:7401'\nmetrics_listen = '127.0.0.1:7501'")
            .unwrap();
        Config::load(&path).unwrap()
    }

    #[test]
    fn the_next_epoch_keeps_the_address() {
        let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let card = new_preparer(&world, config(directory.path())).card().unwrap();
        assert_eq!(server_identity_file::check(&card).unwrap(), world.view.members()[0]);
    }

    #[test]
    fn an_approved_change_creates_the_next_directory() {
        let (world, root) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let (preparer, trust) = (new_preparer(&world, config(root.path())), world.trust());
        let directory = preparer.directory();

        let valid_until = Timestamp::from_seconds(4_000_000_000).unwrap();
        let change = |uses_card: bool| {
            let mut draft = trust.view().constitution().draft();
            if !uses_card {
                draft.members[0].address = "127.0.0.1:8".into();
            }
            ApprovedChange::new(Change::new(&trust, draft, valid_until).unwrap())
        };
        assert!(
            matches!(preparer.prepare(&change(true)), Err(Error::Change(_))),
            "an unapproved change is refused"
        );
        let approve = |mut approved: ApprovedChange| {
            world.identities.iter().for_each(|key| approved.approve(&trust, key).unwrap());
            approved
        };
        assert!(!preparer.prepare(&approve(change(false))).unwrap(), "the change lacks the card");
        assert!(!directory.join(CONFIG).exists());
        let approved = approve(change(true));
        assert!(preparer.prepare(&approved).unwrap() && preparer.prepare(&approved).unwrap());
        let prepared = Config::load(&directory.join(CONFIG)).unwrap();
        assert_eq!((prepared.name.as_str(), prepared.identity), ("n1", root.path().join("identity.key")));
        assert_eq!(prepared.joins.unwrap().share, Some(root.path().join("share.toml")));

        // Edits of the main configuration reach the epoch's, where relative paths still name the same files.
        let mut edited = Config { identity: "n1/identity.key".into(), ..preparer.config.clone() };
        edited.limits.batch = 7;
        let derived = new_preparer(&world, edited)
            .succession
            .config_of(&directory, &trust, &preparer.config.share)
            .unwrap();
        assert_eq!(derived, Config::load(&directory.join(CONFIG)).unwrap());
        let identity = std::env::current_dir().unwrap().join("n1/identity.key");
        assert_eq!(
            (derived.limits.batch, derived.identity, derived.data),
            (7, identity, directory.join("data"))
        );

        // Once the epoch has begun, its directory is not replaced for another change.
        fs::write(directory.join(TRUST_FILE), "").unwrap();
        let mut draft = approved.change().next().draft().clone();
        draft.members[1].address = "127.0.0.1:9".into();
        let rival_change = approve(ApprovedChange::new(Change::new(&trust, draft, valid_until).unwrap()));
        assert!(matches!(preparer.prepare(&rival_change), Err(Error::Begun { epoch: 1 })));
    }

    /// Prepares epoch 1 for a change that keeps all members, and returns the change's digest.
    fn prepare_refresh(world: &TestSigners, preparer: &NextEpochPreparer) -> Digest {
        let (trust, valid_until) = (world.trust(), Timestamp::from_seconds(4_000_000_000).unwrap());
        let change = Change::new(&trust, trust.view().constitution().draft(), valid_until).unwrap();
        let mut approved = ApprovedChange::new(change);
        world.identities.iter().for_each(|key| approved.approve(&trust, key).unwrap());
        assert!(preparer.prepare(&approved).unwrap());
        approved.change().digest()
    }

    #[test]
    fn a_cancellation_deactivates_only_its_own_epoch_before_it_begins() {
        let (world, root) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let preparer = new_preparer(&world, config(root.path()));
        let (change, directory) = (prepare_refresh(&world, &preparer), preparer.directory());
        let is_active_after_cancelling = |change| {
            preparer.cancel(change).unwrap();
            directory.join(CONFIG).exists()
        };
        assert!(is_active_after_cancelling(Digest::of(b"another change")));
        assert!(!is_active_after_cancelling(change));
        assert!(preparer.last_prepared().unwrap().is_some(), "the others may still complete the change");

        prepare_refresh(&world, &preparer);
        fs::write(directory.join(TRUST_FILE), "").unwrap();
        assert!(is_active_after_cancelling(change));
    }

    #[test]
    fn a_rejoining_member_abandons_its_resharing_and_is_marked() {
        let (world, root) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let preparer = new_preparer(&world, config(root.path()));
        let (member_state, directory) = (&preparer.succession, preparer.directory());
        prepare_refresh(&world, &preparer);
        let secrets = directory.join("data/resharing-00");
        fs::create_dir_all(directory.join("data")).unwrap();
        fs::write(&secrets, "secrets").unwrap();
        member_state.abandon_prepared(0).unwrap();
        assert!(secrets.exists(), "a later epoch stays prepared");
        member_state.abandon_prepared(1).unwrap();
        assert!(!secrets.exists() && !directory.join(CONFIG).exists());

        let trust = world.trust_after_a_change();
        let starts =
            [0, 1, 2].map(|member| world.sign(member, EpochStart::new(trust.view(), Timestamp::EPOCH)));
        member_state.rejoin(&ClusterSignedConfig::new(trust, write_starts(&starts)).unwrap()).unwrap();
        let files = EpochFilePaths::new(&directory.join("data"));
        assert!(files.is_rejoined() && files.awaits_revocations());
        assert_eq!(files.own_epoch().unwrap(), 1);
        member_state.abandon_prepared(1).unwrap();
        assert!(member_state.has_begun(1), "an epoch that has begun is not abandoned");
    }

    #[test]
    fn a_damaged_card_is_reported_with_its_path() {
        let directory = tempfile::tempdir().unwrap();
        let card_path = directory.path().join(CARD_FILE);
        fs::write(&card_path, "damaged").unwrap();
        assert!(matches!(read_card(directory.path()), Err(Error::Damaged { path, .. }) if path == card_path));
    }
}
