//! The server of the next epoch that a member runs beside itself, so that its owner need do nothing for a change.
//!
//! # Specification
//!
//! 1. An operator asks for the next server's card ([`Beside::card`]): the same name, host and identity key, at another port. It is the same one until a change
//!    takes it up.
//! 2. Whoever shows an approved change with that card has the server made, in `epochs/N` of the data folder ([`Beside::prepare`]).
//! 3. It runs as a process of its own, which ends with this one, and is started again if it fails ([`Beside::run`]). It is a server like any other, and runs the one
//!    after it. Its configuration follows this server's at each start.
//! 4. Once this server has retired, the next one listens at its address as well.
//!
//! # Guarantees
//!
//! - Nothing is made for a change that the operators have not approved, or that does not have this card (test `a_change_brings_up_the_offered_server`).
//! - Once the next epoch has begun, its server stays as it is ([`Error::Begun`]).

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use ed25519_dalek::SigningKey;
use fairpost_proto::chain::key_id;
use fairpost_proto::change::{self, ApprovedChange};
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::Digest;
use fairpost_proto::node_card::{self, NodeCard};
use fairpost_proto::trust::Trust;
use fairpost_proto::{armor, view};
use metrics::{counter, describe_counter};
use parking_lot::Mutex;
use tokio::process::{Child, ChildStdin, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

use super::known::{self, Files};
use crate::config::{Config, ENVIRONMENT, Joins};
use crate::host::halt::halted;
use crate::keys::public_file;

/// Ports are chosen among those that end like this server's and differ in the last digit but one: of several servers on one machine each has its own.
const STEP: u16 = 10;
/// Of so many retired servers a member keeps the address beside that of its first one. The other ports are for epochs that run.
const FORMER: usize = 5;
/// Where the next server is, in the data folder and in its own.
const FOLDER: &str = "epochs";
const CONFIG: &str = "fairpostd.toml";
const DERIVED: &str =
    "# Made at each start from the configuration of the server before this one: edit the member's first one.";
/// How long to wait before a server that failed is started again.
const AGAIN: Duration = Duration::from_secs(5);
/// How long it may take to end.
const END: Duration = Duration::from_secs(20);
/// The flag by which it ends with this process.
pub const ENDS_WITH_INPUT: &str = "--ends-with-input";

/// Describes this file's metrics to the exporter.
pub fn describe() {
    describe_counter!(
        "fairpost_next_server_ends_total",
        "How often the server of the next epoch, which this one runs beside itself, has ended without having been asked to."
    );
    counter!("fairpost_next_server_ends_total").absolute(0);
}

/// The configuration of the server that the one with this data folder runs beside itself, if there is one.
pub fn next_config(data: &Path) -> Option<PathBuf> {
    let folders = fs::read_dir(data.join(FOLDER)).ok()?.flatten();
    folders.map(|folder| folder.path().join(CONFIG)).find(|config| config.exists())
}

/// Why there is no next server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "no port is free for the next server: tried those from {first} to {last}; retire the servers of old epochs"
    )]
    NoPort { first: u16, last: u16 },
    #[error("this server is not a member of its own epoch")]
    NoMember,
    #[error(transparent)]
    Change(#[from] change::Error),
    #[error(transparent)]
    Files(#[from] known::Error),
    #[error("epoch {epoch} has begun here, by another change")]
    Begun { epoch: u32 },
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path} is damaged: {problem}")]
    Damaged { path: PathBuf, problem: String },
}

/// The next server. Clones are the same.
#[derive(Clone)]
pub struct Beside(Arc<Inner>);

struct Inner {
    config: Config,
    trust: Arc<Trust>,
    identity: Arc<SigningKey>,
    folder: PathBuf,
    writing: Mutex<()>,
    changed: Notify,
}

impl Beside {
    /// Beside the member with this configuration and identity.
    pub fn new(config: &Config, trust: Arc<Trust>, identity: Arc<SigningKey>) -> Self {
        let next = trust.view().epoch().saturating_add(1);
        let folder = config.data.join(FOLDER).join(next.to_string());
        let config = config.clone();
        let (writing, changed) = (Mutex::default(), Notify::new());
        Self(Arc::new(Inner { config, trust, identity, folder, writing, changed }))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.folder.join(name)
    }

    fn write(&self, name: &str, text: &str) -> Result<(), Error> {
        let path = self.path(name);
        let written =
            fs::create_dir_all(&self.0.folder).and_then(|()| public_file::write(&path, text.as_bytes()));
        written.map_err(|source| Error::Io { path, source })
    }

    fn read(&self, name: &str, label: &'static str) -> Result<Option<Vec<u8>>, Error> {
        let path = self.path(name);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|source| Error::Io { path: path.clone(), source })?,
        };
        let decoded = armor::decode(label, &armor::text(&bytes));
        decoded.map(Some).map_err(|error| Error::Damaged { path, problem: error.to_string() })
    }

    /// The card of the next server.
    ///
    /// # Errors
    ///
    /// If no port is free, or the disk fails.
    pub fn card(&self) -> Result<Vec<u8>, Error> {
        let _writing = self.0.writing.lock();
        if let Some((card, member)) = self.offered()? {
            let is_free = port(&member).is_some_and(|port| self.is_free(port));
            if is_free || self.path(CONFIG).exists() {
                return Ok(card);
            }
        }
        let own = self.member()?;
        let (host, port) = own.address.rsplit_once(':').unwrap_or((&own.address, ""));
        let port: u16 = port.parse().map_err(|_| Error::NoMember)?;
        let first = port - port % 100 + port % STEP;
        let mut ports = (0..STEP).map(|place| first + place * STEP).filter(|other| *other != port);
        let last = first + 9 * STEP;
        let port = ports.find(|port| self.is_free(*port)).ok_or(Error::NoPort { first, last })?;
        let card = NodeCard(view::Member { address: format!("{host}:{port}"), ..own.clone() });
        let card = Signed::sign(card, key_id(&own.identity), &self.0.identity).bytes().to_vec();
        self.write("node.card", &armor::encode(armor::NODE_CARD, &card))?;
        Ok(card)
    }

    /// Whether a server can listen at this port, as clients know it.
    fn is_free(&self, port: u16) -> bool {
        let metrics = self.metrics(port).is_none_or(|metrics| TcpListener::bind(metrics).is_ok());
        metrics && TcpListener::bind(self.listen(port)).is_ok()
    }

    /// Where the next server listens whose port this is. Behind a firewall it may have another one than its clients see, as this one has.
    fn listen(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.0.config.listen.ip(), self.moved(self.0.config.listen.port(), port))
    }

    fn metrics(&self, port: u16) -> Option<SocketAddr> {
        let metrics = self.0.config.metrics_listen?;
        Some(SocketAddr::new(metrics.ip(), self.moved(metrics.port(), port)))
    }

    /// This port of this server, as far from there as the next server's port is from this one's.
    fn moved(&self, own: u16, port: u16) -> u16 {
        let address = self.member().ok().and_then(self::port);
        own.wrapping_add(port).wrapping_sub(address.unwrap_or(own))
    }

    fn member(&self) -> Result<&view::Member, Error> {
        let key = key_id(&self.0.identity.verifying_key());
        self.0.trust.view().member_by_key(key).map(|(_, member)| member).ok_or(Error::NoMember)
    }

    fn offered(&self) -> Result<Option<(Vec<u8>, view::Member)>, Error> {
        let Some(card) = self.read("node.card", armor::NODE_CARD)? else { return Ok(None) };
        let damaged = |error: node_card::Error| Error::Damaged {
            path: self.path("node.card"),
            problem: error.to_string(),
        };
        let member = node_card::check(&card).map_err(damaged)?;
        Ok(Some((card, member)))
    }

    /// Whether the server was made for this change.
    fn is_of(&self, change: Digest) -> Result<bool, Error> {
        let known = self.read("cluster.change", armor::CHANGE)?;
        let known = known.and_then(|known| ApprovedChange::parse(&known).ok());
        Ok(known.is_some_and(|known| known.change().digest() == change))
    }

    /// Makes the server for this change, if it is the one whose card was given; whether it is.
    ///
    /// # Errors
    ///
    /// If the change was not agreed to, another one has led to the next epoch here, or the disk fails.
    pub fn prepare(&self, approved: &ApprovedChange) -> Result<bool, Error> {
        let change = approved.agreed(&self.0.trust)?;
        let _writing = self.0.writing.lock();
        let Some((_, offered)) = self.offered()? else { return Ok(false) };
        if !change.next().members().contains(&offered) {
            return Ok(false);
        }
        if self.is_of(change.digest())? {
            return Ok(true);
        }
        let next = Files::new(&self.0.config.data).next()?;
        if self.path("cluster.trust").exists() || next.is_some_and(|next| !change.leads_to(&next.trust)) {
            return Err(Error::Begun { epoch: change.epoch() });
        }
        let config = self.configuration(&offered)?;
        self.write("before.trust", &armor::encode(armor::TRUST, &self.0.trust.to_bytes()))?;
        self.write("cluster.change", &armor::encode(armor::CHANGE, &approved.to_bytes()))?;
        // Last: with it the server is there.
        self.write(CONFIG, &config)?;
        info!(epoch = change.epoch(), address = offered.address, "the server of the next epoch is made");
        self.0.changed.notify_one();
        Ok(true)
    }

    /// The configuration of the server with this card: this one's, at other ports and in its own folder.
    fn configuration(&self, offered: &view::Member) -> Result<String, Error> {
        let own = &self.0.config;
        let port = port(offered).unwrap_or_default();
        // They are read from another folder.
        let absolute = |path: &PathBuf| {
            std::path::absolute(path).map_err(|source| Error::Io { path: path.clone(), source })
        };
        let config = Config {
            listen: self.listen(port),
            former_listen: if Files::new(&own.data).is_retired() { inherited(own) } else { Vec::new() },
            metrics_listen: self.metrics(port),
            data: "data".into(),
            share: "share.toml".into(),
            trust: "cluster.trust".into(),
            proposal: absolute(&own.proposal)?,
            identity: absolute(&own.identity)?,
            tls: absolute(&own.tls)?,
            passphrase: own.passphrase.as_ref().map(absolute).transpose()?,
            joins: Some(Joins {
                change: "cluster.change".into(),
                trust: "before.trust".into(),
                share: Some(absolute(&own.share)?),
            }),
            ..own.clone()
        };
        let damaged =
            |error: toml::ser::Error| Error::Damaged { path: self.path(CONFIG), problem: error.to_string() };
        Ok(format!("{DERIVED}\n{}", config.to_toml().map_err(damaged)?))
    }

    /// Has the next server's configuration follow this one's, which is the one that its owner edits.
    fn reconfigure(&self) -> Result<(), Error> {
        let _writing = self.0.writing.lock();
        let (Ok(before), Some((_, offered))) = (fs::read_to_string(self.path(CONFIG)), self.offered()?)
        else {
            return Ok(());
        };
        let now = self.configuration(&offered)?;
        if now == before { Ok(()) } else { self.write(CONFIG, &now) }
    }

    /// Takes the server of this change away again, if it has not begun. What it must not forget stays.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn cancel(&self, change: Digest) -> Result<(), Error> {
        let _writing = self.0.writing.lock();
        if self.is_of(change)? && !self.path("cluster.trust").exists() {
            for name in [CONFIG, "cluster.change"] {
                let path = self.path(name);
                fs::remove_file(&path).map_err(|source| Error::Io { path, source })?;
            }
            self.0.changed.notify_one();
        }
        Ok(())
    }

    /// Runs the server as soon as there is one, until `stop`.
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        let Ok(mut hangup) = signal(SignalKind::hangup()) else { return };
        if let Err(error) = self.reconfigure() {
            warn!(%error, "the server of the next epoch keeps the configuration that it had");
        }
        let config = self.path(CONFIG);
        let mut running: Option<Running> = None;
        loop {
            if running.is_none() && config.exists() {
                match self.start() {
                    Ok(started) => running = Some(started),
                    Err(error) => warn!(%error, "the server of the next epoch does not start"),
                }
            }
            let ended = async {
                match running.as_mut() {
                    Some(running) => running.child.wait().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = halted(&mut stop) => break,
                // The next one has another change.
                () = self.0.changed.notified() => end(running.take()).await,
                _ = hangup.recv() => reload(running.as_ref()),
                ended = ended => {
                    warn!(?ended, "the server of the next epoch has ended, and is started again");
                    counter!("fairpost_next_server_ends_total").increment(1);
                    running = None;
                    tokio::select! {
                        () = halted(&mut stop) => break,
                        () = tokio::time::sleep(AGAIN) => {}
                    }
                }
            }
        }
        end(running).await;
    }

    fn start(&self) -> io::Result<Running> {
        // The file of the program may have been replaced since: the two are of one version.
        let mut command = Command::new("/proc/self/exe");
        command.args(["run", ENDS_WITH_INPUT, "--config"]).arg(self.path(CONFIG));
        // Its configuration has all that this server's environment says, but for where it is.
        let own = |name: &str| name.starts_with(ENVIRONMENT) && !name.starts_with("FAIRPOSTD_LOG");
        for (name, _) in std::env::vars_os() {
            if name.to_str().is_some_and(own) {
                command.env_remove(name);
            }
        }
        for manager in ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"] {
            command.env_remove(manager);
        }
        let mut child = command.stdin(Stdio::piped()).spawn()?;
        // Who waits for a child closes its input, unless it is elsewhere.
        let lifeline = child.stdin.take();
        Ok(Running { child, lifeline })
    }
}

fn port(member: &view::Member) -> Option<u16> {
    member.address.rsplit_once(':')?.1.parse().ok()
}

/// The addresses that a retired server leaves to the next one: the member's first, which the oldest trust files name, and the latest.
fn inherited(retired: &Config) -> Vec<SocketAddr> {
    let mut addresses = retired.former_listen.clone();
    addresses.push(retired.listen);
    addresses.drain(1..addresses.len().saturating_sub(FORMER).max(1));
    addresses
}

/// The process, and its input, with whose end it ends.
struct Running {
    child: Child,
    lifeline: Option<ChildStdin>,
}

/// Has the server read its TLS file again.
fn reload(running: Option<&Running>) {
    let id = running
        .and_then(|running| running.child.id())
        .and_then(|id| rustix::process::Pid::from_raw(id.cast_signed()));
    if let Some(id) = id {
        let _ = rustix::process::kill_process(id, rustix::process::Signal::HUP);
    }
}

/// Has the server end in good order.
async fn end(running: Option<Running>) {
    let Some(Running { mut child, lifeline }) = running else { return };
    drop(lifeline);
    if tokio::time::timeout(END, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::change::Change;
    use fairpost_proto::ids::Timestamp;

    use super::*;
    use crate::testing::World;

    #[test]
    fn the_first_and_latest_addresses_are_inherited() {
        let mut config: Config = toml::from_str("name = 'n1'\nlisten = '127.0.0.1:0'").unwrap();
        let mut after = |port| {
            config.listen.set_port(port);
            config.former_listen = inherited(&config);
            config.former_listen.iter().map(SocketAddr::port).collect::<Vec<_>>()
        };
        assert_eq!((after(1), after(2)), (vec![1], vec![1, 2]));
        assert_eq!((3..=9).map(after).last().unwrap(), [1, 5, 6, 7, 8, 9]);
    }

    #[test]
    fn a_change_brings_up_the_offered_server() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let path = folder.path().join("fairpostd.toml");
        fs::write(&path, "name = 'n1'\nlisten = '127.0.0.1:7401'\nmetrics_listen = '127.0.0.1:7501'")
            .unwrap();
        let (trust, identity) = (Arc::new(world.trust()), Arc::new(world.identities[0].clone()));
        let beside = Beside::new(&Config::load(&path).unwrap(), Arc::clone(&trust), identity);
        let card = beside.card().unwrap();
        assert_eq!(beside.card().unwrap(), card, "it stays");
        let member = node_card::check(&card).unwrap();
        let own = &trust.view().members()[0];
        assert_eq!((&member.name, member.identity), (&own.name, own.identity));
        assert_ne!(member.address, own.address);

        let until = Timestamp::from_seconds(4_000_000_000).unwrap();
        let change = |takes_it: bool| {
            let mut next = trust.view().constitution().draft();
            if takes_it {
                next.members[0] = member.clone();
            }
            ApprovedChange::new(Change::new(&trust, next, until).unwrap())
        };
        assert!(matches!(beside.prepare(&change(true)), Err(Error::Change(_))), "nobody has approved it");
        let approve = |mut approved: ApprovedChange| {
            world.identities.iter().for_each(|key| approved.approve(&trust, key).unwrap());
            approved
        };
        assert!(!beside.prepare(&approve(change(false))).unwrap(), "its owner made another one");
        assert!(!beside.path("fairpostd.toml").exists());
        let approved = approve(change(true));
        assert!(beside.prepare(&approved).unwrap() && beside.prepare(&approved).unwrap());
        let made = Config::load(&beside.path("fairpostd.toml")).unwrap();
        assert_eq!((made.name.as_str(), made.identity), ("n1", folder.path().join("identity.key")));
        assert_eq!(made.joins.unwrap().share, Some(folder.path().join("share.toml")));

        // What the owner edits holds for it too, and relative paths lead to the same files.
        let mut edited = Config { identity: "n1/identity.key".into(), ..Config::load(&path).unwrap() };
        edited.limits.batch = 7;
        Beside::new(&edited, Arc::clone(&trust), Arc::clone(&beside.0.identity)).reconfigure().unwrap();
        let made = Config::load(&next_config(&edited.data).unwrap()).unwrap();
        let identity = std::env::current_dir().unwrap().join("n1/identity.key");
        assert_eq!((made.limits.batch, made.identity, made.data), (7, identity, beside.path("data")));

        // Once its epoch has begun, no other change takes its place.
        fs::write(beside.path("cluster.trust"), "").unwrap();
        let mut next = approved.change().next().draft().clone();
        next.members[1].address = "127.0.0.1:9".into();
        let other = approve(ApprovedChange::new(Change::new(&trust, next, until).unwrap()));
        assert!(matches!(beside.prepare(&other), Err(Error::Begun { epoch: 1 })));
    }
}
