//! Creates everything that a cluster on one machine needs before its key ceremony: the servers' keys and
//! configurations, a development CA, an operator key, and an approved proposal.
//!
//! # Specification
//!
//! | file | content |
//! |---|---|
//! | `cluster.proposal` | the proposal with the operator's approval; public |
//! | `ca/ca.crt`, `ca/ca.key` | the only trust anchor: a development CA |
//! | `operator/operator.key` | the key of the only operator |
//! | `n1/fairpostd.toml`, … | each server's configuration |
//! | `n1/identity.key`, `n1/tls.pem`, `n1/node.card`, … | see [`crate::node`] |
//!
//! The servers generate the cluster's key themselves, in a key ceremony ([`crate::key_ceremony`]), which adds
//! `cluster.trust` and each server's `share.toml`.
//!
//! # Guarantees
//!
//! - Existing files are never touched: if the directory is not empty, nothing is created
//!   (`CreatedFiles::in_empty_directory`; test `a_second_init_is_refused_and_changes_nothing`).
//! - A failure removes the files created so far ([`CreatedCluster`] exists only for a complete cluster; test
//!   `a_failed_init_leaves_nothing_behind`).
//! - The proposal is read back and validated as a server would.

mod files;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use ed25519_dalek::SigningKey;
use fairpost::ca;
use fairpost_api::tls::{CredentialsError, TargetError};
use fairpost_node::config::{self, Config};
use fairpost_node::keys;
use fairpost_proto::armor;
use fairpost_proto::bootstrap_proposal::{self, Proposal, ProposedClusterConfig};
use fairpost_proto::cert_chain::{self, Anchor};
use fairpost_proto::cluster_config::Parameters;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::os_rng;
use fairpost_proto::proposal_approval::{self, ApprovedProposal};
use fairpost_proto::quorum::{self, Quorum};
use fairpost_proto::server_identity_file;

pub(crate) use self::files::CreatedFiles;
use crate::node::{self, CONFIG};
use crate::operator;

/// The name of the approved proposal.
pub const PROPOSAL: &str = "cluster.proposal";

/// How far a node's metrics port lies above its gRPC port.
pub(crate) const METRICS_OFFSET: u16 = 100;

/// Why the cluster was not created.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This number of nodes cannot tolerate this number of faults.
    #[error(transparent)]
    Quorum(#[from] quorum::Error),
    /// The ports do not fit below 65536.
    #[error("{nodes} servers from base port {base} need ports up to {last}, but the highest port is 65535")]
    Ports {
        /// How many nodes.
        nodes: usize,
        /// The base port.
        base: u16,
        /// The highest port that would be needed.
        last: usize,
    },
    /// The address is unspecified or multicast, so clients cannot connect to it.
    #[error("clients can't connect to {host}; specify an address of this machine, such as 127.0.0.1")]
    Host {
        /// The address.
        host: IpAddr,
    },
    /// The number of addresses differs from the number of nodes.
    #[error("{found} addresses for {expected} servers; give one for each, or one host for all")]
    Hosts {
        /// How many nodes.
        expected: usize,
        /// How many addresses.
        found: usize,
    },
    /// The directory is not empty.
    #[error(
        "{folder} is not empty (it contains {found}); nothing was changed: choose another directory, or remove this \
         one first"
    )]
    NotEmpty {
        folder: PathBuf,
        /// One of its entries.
        found: String,
    },
    /// A file or directory cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        source: std::io::Error,
    },
    /// The proposal would not be valid.
    #[error(transparent)]
    Proposal(#[from] bootstrap_proposal::Error),
    /// The proposal can't be approved, or read back.
    #[error(transparent)]
    Approval(#[from] proposal_approval::Error),
    /// A file is not a valid armored block.
    #[error("{path}: {source}")]
    Armor { path: PathBuf, source: armor::Error },
    /// A node's address is invalid.
    #[error("{address:?} is not a valid address: {source}; expected host:port, such as n1.example.org:7400")]
    Address {
        /// The address as it was specified.
        address: String,
        source: TargetError,
    },
    /// The name or address is not valid in a card.
    #[error(transparent)]
    Card(#[from] server_identity_file::Error),
    /// A file is not a valid node card.
    #[error("{path}: {source}")]
    CardFile { path: PathBuf, source: server_identity_file::Error },
    /// The development CA can't be made.
    #[error("can't create the development CA: {0}")]
    Ca(#[from] ca::Error),
    /// The development CA cannot be used as a trust anchor.
    #[error("can't use the development CA as a trust anchor: {0}")]
    Anchor(#[from] cert_chain::Error),
    /// A node's TLS key can't be made.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// A key can't be written.
    #[error(transparent)]
    Key(#[from] operator::Error),
    /// A secret file can't be written.
    #[error(transparent)]
    Secret(#[from] keys::Error),
    /// A member's configuration can't be read.
    #[error(transparent)]
    Member(#[from] config::Error),
    /// The share backup of a lost member cannot be used.
    #[error(transparent)]
    Copy(#[from] Box<crate::key_share::Error>),
    /// The trust file of the cluster to join can't be read.
    #[error(transparent)]
    Trust(#[from] fairpost::trust::Error),
    /// A configuration cannot be serialized or read back.
    #[error("can't write the configuration of {name}: {problem}")]
    Config { name: String, problem: String },
}

/// The settings of a new cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// The output directory; it must be empty or not exist.
    pub folder: PathBuf,
    /// The cluster's name.
    pub name: String,
    /// How many nodes.
    pub nodes: usize,
    /// How many nodes may be Byzantine; `None` for the maximum that the cluster size allows.
    pub faults: Option<usize>,
    /// The address at which all nodes listen.
    pub host: IpAddr,
    /// One address per node, in order, for separate machines or network namespaces. If empty, all nodes use `host`.
    pub hosts: Vec<IpAddr>,
    /// Node `i` (from 1) serves gRPC at this port + i, and metrics [`METRICS_OFFSET`] above.
    pub base_port: u16,
    pub parameters: Parameters,
}

impl Options {
    /// The default cluster in `folder`: four nodes on the loopback address, one of which may be compromised.
    pub fn new(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            name: "demo".into(),
            nodes: 4,
            faults: None,
            host: IpAddr::from([127, 0, 0, 1]),
            hosts: vec![],
            base_port: 7400,
            parameters: Parameters::default(),
        }
    }
}

#[derive(Clone, Debug)]
pub struct CreatedCluster {
    pub folder: PathBuf,
    /// The digest of its proposal.
    pub proposal: Digest,
    /// The number of nodes, and the quorum size.
    pub quorum: Quorum,
    /// Its nodes, by name.
    pub nodes: Vec<CreatedNode>,
}

#[derive(Clone, Debug)]
pub struct CreatedNode {
    pub name: String,
    /// Where it serves gRPC.
    pub listen: SocketAddr,
    /// Where it serves metrics and probes.
    pub metrics: SocketAddr,
    /// Its configuration.
    pub config: PathBuf,
}

/// Creates the whole cluster, except for its threshold key.
pub fn run(options: &Options, now: Timestamp) -> Result<CreatedCluster, Error> {
    let faults = options.faults.unwrap_or(Quorum::most_faults(options.nodes));
    let quorum = Quorum::new(options.nodes, faults)?;
    let (expected, found) = (options.nodes, options.hosts.len());
    if found != 0 && found != expected {
        return Err(Error::Hosts { expected, found });
    }
    let mut hosts = options.hosts.iter().chain([&options.host]);
    if let Some(host) = hosts.find(|host| host.is_unspecified() || host.is_multicast()) {
        return Err(Error::Host { host: *host });
    }
    let nodes = plan_nodes(options)?;
    let mut files = files::CreatedFiles::in_empty_directory(&options.folder)?;
    let created = create_files(options, quorum, nodes, now, &mut files)?;
    files.persist();
    Ok(created)
}

/// Assigns the nodes' names and addresses. Names are padded with zeros, so that they sort in the nodes' order.
fn plan_nodes(options: &Options) -> Result<Vec<CreatedNode>, Error> {
    let (nodes, base) = (options.nodes, options.base_port);
    let last_port = usize::from(base) + usize::from(METRICS_OFFSET) + nodes;
    let width = nodes.to_string().len();
    (1..=nodes)
        .map(|number| {
            let port = |offset: u16| {
                let port = usize::from(base) + usize::from(offset) + number;
                u16::try_from(port).map_err(|_| Error::Ports { nodes, base, last: last_port })
            };
            let name = format!("n{number:0width$}");
            let host = options.hosts.get(number - 1).copied().unwrap_or(options.host);
            Ok(CreatedNode {
                listen: SocketAddr::new(host, port(0)?),
                // Metrics have no TLS, and never leave the machine.
                metrics: SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port(METRICS_OFFSET)?),
                config: options.folder.join(&name).join(CONFIG),
                name,
            })
        })
        .collect()
}

fn create_files(
    options: &Options,
    quorum: Quorum,
    nodes: Vec<CreatedNode>,
    now: Timestamp,
    files: &mut CreatedFiles,
) -> Result<CreatedCluster, Error> {
    let root = &options.folder;
    let ca = files.create_directory(root.join("ca"))?;
    let anchor =
        Anchor::parse(ca::Ca::new(&ca).init(&format!("{} development CA", options.name), &[], now)?)?;
    let key = SigningKey::generate(&mut os_rng());
    operator::write_key(&files.create_directory(root.join("operator"))?.join("operator.key"), &key)?;
    let mut members = Vec::new();
    for CreatedNode { name, listen, metrics, .. } in &nodes {
        let folder = files.create_directory(root.join(name))?;
        let (address, tls_names) = (listen.to_string(), [listen.ip().to_string()]);
        let settings = node::NewServerSettings {
            name,
            address: &address,
            listen: *listen,
            metrics: Some(*metrics),
            tls_names: &tls_names,
            paths: None,
            join_files: None,
            evidence_readers: &[],
        };
        members.push(node::write(files, &folder, &settings, now)?);
    }
    let draft = ProposedClusterConfig {
        members,
        faults: quorum.f(),
        operators: vec![key.verifying_key()],
        agreeing: 1,
        anchors: vec![anchor],
        auditors: vec![],
        parameters: options.parameters,
    };
    let mut approved = ApprovedProposal::new(Proposal::new(&options.name, draft)?);
    approved.approve(&key)?;
    // Write the proposal last, so that a directory which has it is complete.
    let path = files.register_file(root, PROPOSAL);
    CreatedFiles::write_public(&path, &armor::encode(armor::PROPOSAL, &approved.to_bytes()))?;
    let problem = |problem: String| Error::Config { name: options.name.clone(), problem };
    fairpost_node::key_ceremony::read_proposal(&path).map_err(problem)?.agreed()?;
    for node in &nodes {
        Config::load(&node.config)
            .map_err(|error| Error::Config { name: node.name.clone(), problem: error.to_string() })?;
    }
    Ok(CreatedCluster { folder: root.clone(), proposal: approved.proposal().digest(), quorum, nodes })
}

impl Error {
    /// The exit code, which distinguishes usage errors from other failures.
    pub const fn exit_code(&self) -> u8 {
        match self {
            Self::Quorum(_)
            | Self::Ports { .. }
            | Self::Host { .. }
            | Self::Hosts { .. }
            | Self::Address { .. }
            | Self::Proposal(_)
            | Self::Card(_) => 64,
            _ => 1,
        }
    }
}
