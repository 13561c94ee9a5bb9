//! Test fixtures: a mail provider's files, and a cluster that has a known key but no running servers.
#![allow(dead_code, reason = "each part's tests use what they need")]

pub(crate) mod postgres;

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use age::secrecy::ExposeSecret as _;
use fairpost::{Address, Identity, Trust, ca, trust};
use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::cluster_config::{ClusterConfig, Member, Parameters, View};
use fairpost_proto::threshold_signing::{self, KeyShare, Message, Token};
use sqlx::any::install_default_drivers;
use sqlx::{AnyConnection, Connection as _};

use crate::certify_mail::{SubmissionRejection, SubmittedMail, certify};
use crate::encryption_at_rest::StorageCipher;
use crate::model::Mail;
use crate::{Config, Gateway};

pub(crate) const PNG: &[u8] = include_bytes!("demo/logo.png");

/// Writes a seal's key and certificate into this directory, and returns the table `[seal]` for them.
pub(crate) fn write_seal(directory: &Path, timestamp_url: &str) -> String {
    let seal = fairpost::pades::generate("Test Provider").unwrap();
    std::fs::write(directory.join("seal.crt"), &seal.chain_pem).unwrap();
    std::fs::write(directory.join("seal.key"), &seal.key_pem).unwrap();
    std::fs::set_permissions(directory.join("seal.key"), std::fs::Permissions::from_mode(0o600)).unwrap();
    format!("[seal]\ncertificate = 'seal.crt'\nkey = 'seal.key'\ntimestamp_url = '{timestamp_url}'\n")
}

impl postgres::Server {
    /// Creates an empty database and returns its URL.
    pub(crate) async fn database(&self, name: &str) -> String {
        install_default_drivers();
        let mut connection = AnyConnection::connect(&self.address("postgres")).await.unwrap();
        sqlx::query(&format!("CREATE DATABASE {name}")).execute(&mut connection).await.unwrap();
        connection.close().await.unwrap();
        self.address(name)
    }
}

/// The provider of `example.org` and `example.com`. Its temporary directory contains `gateway.toml`, `gateway.key`,
/// `ca` and `cluster.trust`.
pub(crate) struct Provider {
    pub(crate) folder: tempfile::TempDir,
    /// The trust file of the cluster, which trusts the provider's CA.
    pub(crate) trust: Trust,
    shares: Vec<KeyShare>,
}

impl Provider {
    pub(crate) fn new() -> Self {
        Self::bound_to(&[])
    }

    /// Creates a provider whose CA is name-constrained to `domains`.
    pub(crate) fn bound_to(domains: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let domains: Vec<_> = domains.iter().map(ToString::to_string).collect();
        let authority =
            ca::init_for_domains(&folder.path().join("ca"), "Test CA", &domains, fairpost::now()).unwrap();
        let (trust, shares) = cluster(authority);
        let provider = Self { folder, trust, shares };
        trust::save(&provider.trust_file(), &provider.trust).unwrap();
        let key = provider.folder.path().join("gateway.key");
        std::fs::write(&key, age::x25519::Identity::generate().to_string().expose_secret()).unwrap();
        std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).unwrap();
        provider
    }

    pub(crate) fn trust_file(&self) -> PathBuf {
        self.folder.path().join("cluster.trust")
    }

    /// Writes and loads the configuration, with `more` appended. `more` may start new TOML tables.
    pub(crate) fn config(&self, more: &str) -> Config {
        let path = self.folder.path().join("gateway.toml");
        let text = format!(
            "domain = 'certified.example.org'\ncustomers = ['example.org', 'example.com']\n\
             clusters = [{{ name = 'one', trust = 'cluster.trust' }}]\n{more}\n"
        );
        std::fs::write(&path, text).unwrap();
        let mut config = Config::read(&path).unwrap();
        // No test may depend on the Internet. Directories that the configuration names are still asked.
        config.cards.ask_providers = false;
        config
    }

    /// Opens a gateway. All gateways of one provider share their database and files.
    pub(crate) async fn gateway(&self) -> Arc<Gateway> {
        Gateway::open(self.config("")).await.unwrap()
    }

    /// Creates an identity for `address`, with a certificate from the provider's CA.
    pub(crate) fn certified(&self, address: &str) -> Identity {
        let (mut identity, now) = (Identity::generate(Address::parse(address).unwrap()), fairpost::now());
        let (ca, key) = (self.folder.path().join("ca"), identity.verifying_key());
        let certificate = ca::issue_for_key(&ca, identity.address(), &key, 365, now).unwrap();
        identity.install(&certificate, now).unwrap();
        identity
    }

    /// Returns the cluster's threshold signature on `message`.
    pub(crate) fn token(&self, message: &Message) -> Token {
        combine(&self.shares, message)
    }
}

fn cluster(authority: Vec<u8>) -> (Trust, Vec<KeyShare>) {
    let (commitment, shares) = threshold_signing::deal(3, 4, &mut rand::rngs::OsRng).unwrap();
    let members = (1..=4).map(|number| Member {
        name: format!("n{number}"),
        address: format!("127.0.0.1:{number}"),
        identity: Identity::generate(Address::parse("n@example.org").unwrap()).verifying_key(),
    });
    let constitution = ClusterConfig {
        members: members.collect(),
        faults: 1,
        commitment,
        operators: vec![],
        agreeing: 0,
        anchors: vec![Anchor::parse(authority).unwrap()],
        auditors: vec![],
        parameters: Parameters::default(),
    };
    let genesis = View::genesis("test", constitution).unwrap();
    let token = combine(&shares, &genesis.message());
    (Trust::new(genesis, token).unwrap(), shares)
}

fn combine(shares: &[KeyShare], message: &Message) -> Token {
    let signed: Vec<_> = (0..).zip(shares).map(|(index, share)| (index, share.sign(message))).collect();
    threshold_signing::combine(3, &signed).unwrap()
}

/// Returns a storage cipher with a new key.
pub(crate) fn vault() -> StorageCipher {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), age::x25519::Identity::generate().to_string().expose_secret()).unwrap();
    StorageCipher::open(file.path(), &[]).unwrap()
}

/// Certifies a mail with this subject and a body that starts with `Text of`.
pub(crate) async fn send(gateway: &Gateway, from: &str, to: &str, subject: &str) -> Mail {
    submit(gateway, from, to, &format!("From: {from}\r\nSubject: {subject}\r\n\r\nText of {subject}\r\n"))
        .await
        .unwrap()
}

/// Certifies a raw message, including its header.
pub(crate) async fn submit(
    gateway: &Gateway,
    from: &str,
    to: &str,
    mail: &str,
) -> Result<Mail, SubmissionRejection> {
    let original = SubmittedMail::new(
        Address::parse(from).unwrap(),
        Address::parse(to).unwrap(),
        mail.as_bytes().to_vec(),
    );
    Box::pin(certify(gateway, original)).await
}

/// The files at or below `path` that contain these bytes.
pub(crate) fn files_with(path: &Path, needle: impl AsRef<[u8]> + Copy) -> Vec<PathBuf> {
    if path.is_dir() {
        let entries = std::fs::read_dir(path).unwrap();
        return entries.flat_map(|entry| files_with(&entry.unwrap().path(), needle)).collect();
    }
    let is_there =
        std::fs::read(path).unwrap().windows(needle.as_ref().len()).any(|part| part == needle.as_ref());
    is_there.then(|| path.to_owned()).into_iter().collect()
}

/// The content of a stored file.
pub(crate) async fn stored_file(gateway: &Gateway, name: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    std::io::Read::read_to_end(&mut gateway.store.files().read(name).await.unwrap()?, &mut bytes).unwrap();
    Some(bytes)
}

/// Unpacks a gateway directory written by commit 2a01ecd into `gateway/` in a temporary directory.
pub(crate) fn released_gateway() -> (tempfile::TempDir, Config) {
    let directory = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/2a01ecd/gateway.tar.gz");
    let mut tar = std::process::Command::new("tar");
    assert!(
        tar.args(["--no-same-owner", "-xzf"])
            .arg(archive)
            .current_dir(&directory)
            .status()
            .unwrap()
            .success()
    );
    let config = Config::read(&directory.path().join("gateway/gateway.toml")).unwrap();
    (directory, config)
}
