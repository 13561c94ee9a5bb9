//! Test fixtures: builders for a gateway and a stored mail, and a cluster with a known key but no running servers.
#![allow(dead_code, reason = "each part's tests use what they need")]

pub(crate) mod mime;
pub(crate) mod slow_service;
pub(crate) mod smtp;

use std::collections::BTreeMap;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fairpost::{Address, Identity, Protocol, Span, Timestamp, Trust, ca, trust};
use fairpost_fixtures::cluster::{offline, token_of};
use fairpost_fixtures::mock_cluster::{Behaviour, MockCluster, certified};
pub(crate) use fairpost_fixtures::postgres;
use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::cluster_config::Parameters;
use fairpost_proto::threshold_signing::{KeyShare, Message, Token};

use crate::common::concurrently;
use crate::config::Config;
use crate::delivery::certify_mail::{SubmissionRejection, SubmittedMail, certify};
use crate::delivery::gateway::Gateway;
use crate::model::custody::{MailFile, Period, Periods};
use crate::model::{Exchange, Mail, MailForPickup, MailId, MailOptions, Stage, Task, TaskOutcome};
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::store::Store;
use crate::storage::store::custody::Candidates;
use crate::storage::store::purge::Occasion;

pub(crate) const PNG: &[u8] = include_bytes!("admin/demo/logo.png");

pub(crate) const LOGIN_SECRET: &str = "0123456789abcdef0123456789abcdef";

pub(crate) fn address(text: &str) -> Address {
    Address::parse(text).unwrap()
}

/// Writes a file that only its owner may read.
pub(crate) fn write_secret(path: &Path, content: impl AsRef<[u8]>) {
    std::fs::write(path, content).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).unwrap();
}

/// Writes a seal's key and certificate into this directory, and returns the table `[seal]` for them.
pub(crate) fn write_seal(directory: &Path, timestamp_url: &str) -> String {
    let seal = fairpost::pades::generate("Test Provider").unwrap();
    std::fs::write(directory.join("seal.crt"), &seal.chain_pem).unwrap();
    write_secret(&directory.join("seal.key"), &seal.key_pem);
    format!("[seal]\ncertificate = 'seal.crt'\nkey = 'seal.key'\ntimestamp_url = '{timestamp_url}'\n")
}

/// Configures and opens a gateway in a directory that has a `ca` and a `cluster.trust`. The cluster's name is `one`.
pub(crate) struct GatewayBuilder<'a> {
    directory: &'a Path,
    customers: &'a [&'a str],
}

impl<'a> GatewayBuilder<'a> {
    /// The customers are `example.org` and `example.com`.
    pub(crate) fn new(directory: &'a Path) -> Self {
        Self { directory, customers: &["example.org", "example.com"] }
    }

    pub(crate) fn customers(self, customers: &'a [&'a str]) -> Self {
        Self { customers, ..self }
    }

    /// Writes and loads `gateway.toml`, which ends with `settings`. The first call also creates the secrets.
    pub(crate) fn config(&self, settings: &str) -> Config {
        let [path, key] = ["gateway.toml", "gateway.key"].map(|name| self.directory.join(name));
        if !key.exists() {
            write_secret(&key, crate::storage::encryption_at_rest::generate_key().0.as_str());
            write_secret(&self.directory.join("submission.secret"), LOGIN_SECRET);
        }
        let text = format!(
            "domain = 'certified.example.org'\ncustomers = ['{}']\n\
             clusters = [{{ name = 'one', trust = 'cluster.trust' }}]\n{settings}\n",
            self.customers.join("', '")
        );
        std::fs::write(&path, text).unwrap();
        let mut config = Config::read(&path).unwrap();
        // No test may depend on the Internet. Directories that the configuration names are still asked.
        config.cards.ask_providers = false;
        config
    }

    /// Gateways in one directory share their database and files, unless `settings` say otherwise.
    pub(crate) async fn open(self, settings: &str) -> Arc<Gateway> {
        Box::pin(Gateway::open(self.config(settings))).await.unwrap()
    }
}

/// A temporary directory for a [`GatewayBuilder`], and the key shares of its cluster, which has no running servers.
pub(crate) struct Provider {
    pub(crate) folder: tempfile::TempDir,
    /// The trust file of the cluster, which trusts the provider's CA.
    pub(crate) trust: Trust,
    shares: Vec<KeyShare>,
}

impl Provider {
    pub(crate) fn new() -> Self {
        Self::constrained_to(&[])
    }

    /// Creates a provider whose CA is name-constrained to `domains`.
    pub(crate) fn constrained_to(domains: &[&str]) -> Self {
        Self::with_cas(&[("ca", "Test CA")], domains, Parameters::default())
    }

    /// Creates CAs with these directories and names, and a cluster that trusts all of them.
    pub(crate) fn with_cas(cas: &[(&str, &str)], domains: &[&str], parameters: Parameters) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let domains: Vec<_> = domains.iter().map(ToString::to_string).collect();
        let anchors = cas.iter().map(|(directory, name)| {
            let certificate =
                ca::Ca::new(&folder.path().join(directory)).init(name, &domains, fairpost::now());
            Anchor::parse(certificate.unwrap()).unwrap()
        });
        let (trust, shares) = offline(anchors.collect(), parameters);
        let provider = Self { folder, trust, shares };
        trust::save(&provider.trust_file(), &provider.trust).unwrap();
        provider
    }

    /// Creates a provider, and opens its gateway with the default settings.
    pub(crate) async fn with_gateway() -> (Self, Arc<Gateway>) {
        let provider = Self::new();
        let gateway = provider.gateway().await;
        (provider, gateway)
    }

    pub(crate) fn trust_file(&self) -> PathBuf {
        self.folder.path().join("cluster.trust")
    }

    pub(crate) fn config(&self, settings: &str) -> Config {
        GatewayBuilder::new(self.folder.path()).config(settings)
    }

    pub(crate) async fn gateway(&self) -> Arc<Gateway> {
        self.gateway_with("").await
    }

    pub(crate) async fn gateway_with(&self, settings: &str) -> Arc<Gateway> {
        GatewayBuilder::new(self.folder.path()).open(settings).await
    }

    /// Creates an identity for `address`, with a certificate from the provider's CA.
    pub(crate) fn certified_identity(&self, address: &str) -> Identity {
        certified(&self.folder.path().join("ca"), address, 365, fairpost::now())
    }

    /// Returns the cluster's threshold signature on `message`.
    pub(crate) fn token(&self, message: &Message) -> Token {
        token_of(&self.shares, message)
    }
}

/// Opens a gateway whose cluster answers for as long as the first value lives.
pub(crate) async fn gateway_with_cluster(settings: &str) -> (tokio::task::JoinSet<()>, Arc<Gateway>) {
    let cluster = MockCluster::new();
    let servers = cluster.serve([Behaviour::Honest; 4]);
    (servers, GatewayBuilder::new(&cluster.write_files()).open(settings).await)
}

impl Gateway {
    /// Like [`send`], from Anna to Ben.
    pub(crate) async fn send_to_ben(&self, subject: &str) -> Mail {
        send(self, "anna@example.org", "ben@example.net", subject).await
    }
}

impl Mail {
    pub(crate) fn sealed_file(&self) -> String {
        MailFile::Sealed.name(&self.exchange)
    }

    pub(crate) fn opening_file(&self) -> String {
        MailFile::Opening.name(&self.exchange)
    }

    pub(crate) fn proof_file(&self) -> String {
        MailFile::Proof.name(&self.exchange)
    }

    pub(crate) fn certificate_file(&self) -> String {
        MailFile::Certificate.name(&self.exchange)
    }

    pub(crate) fn evidence_file(&self) -> String {
        MailFile::Evidence.name(&self.exchange)
    }

    /// The names of all files that it can have.
    pub(crate) fn files(&self) -> Vec<String> {
        MailFile::ALL.iter().map(|file| file.name(&self.exchange)).collect()
    }
}

/// The occasion of a cleanup at `now`, with these periods for content and evidence.
pub(crate) fn retention_at(now: Timestamp, content_days: u32, evidence_days: u32) -> Occasion {
    let [content, evidence] =
        [content_days, evidence_days].map(|days| Some(Period { days, reduction: None }));
    Occasion::Retention {
        periods: Periods { content, evidence, opening_days: None },
        now,
        keeps_reference: false,
    }
}

impl Store {
    /// Removes the mails whose deadline was before `cutoff`, with their evidence, and returns their number.
    pub(crate) async fn remove_old(&self, cutoff: Timestamp) -> anyhow::Result<usize> {
        let occasion @ Occasion::Retention { periods, .. } = retention_at(cutoff, 0, 0) else {
            unreachable!()
        };
        let mut count = 0;
        for mut candidates in Candidates::past_retention(periods, cutoff) {
            while let Some(exchanges) = self.database().next_batch(&mut candidates).await? {
                let counts =
                    concurrently::try_map(&exchanges, |exchange| self.purge(exchange, occasion)).await?;
                count += counts.iter().sum::<usize>();
            }
        }
        Ok(count)
    }

    /// Deletes both parties' content, as the cleanup would in a year.
    pub(crate) async fn archive(&self, exchange: &Exchange) {
        let next_year = fairpost::now().plus(Span::from_seconds(365 * 86_400));
        self.purge(exchange, retention_at(next_year, 0, 3650)).await.unwrap();
    }

    pub(crate) async fn is_erased(&self, exchange: &Exchange) -> sqlx::Result<bool> {
        Ok(self.database().custody(exchange).await?.is_erased)
    }

    pub(crate) async fn execute_sql(&self, statements: &str) {
        sqlx::Executor::execute(&*self.database().pool(), sqlx::AssertSqlSafe(statements)).await.unwrap();
    }

    /// Completes `task` as if it had moved its mail to `stage`.
    pub(crate) async fn set_stage(&self, task: Task, stage: Stage) {
        self.complete(&task, &TaskOutcome::Reached { stage, at: None }).await.unwrap();
    }

    pub(crate) async fn is_queued(&self, task: &Task) -> bool {
        self.has_task(task).await.unwrap()
    }

    pub(crate) async fn timeline_names(&self, exchange: &Exchange) -> Vec<&'static str> {
        self.timeline(exchange).await.unwrap().iter().map(|entry| entry.step.name()).collect()
    }

    pub(crate) async fn expect_mail(&self, id: &MailId) -> Mail {
        self.mail(id).await.unwrap().expect("the mail is stored")
    }

    pub(crate) async fn expect_delivery(&self, exchange: &Exchange) -> MailForPickup {
        self.delivery_by_exchange(exchange).await.unwrap().expect("the delivery is stored")
    }
}

/// Serves `router` on a free port, and returns its URL.
pub(crate) async fn serve_http(router: axum::Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router).into_future());
    url
}

/// Returns a storage cipher with a new key.
pub(crate) fn new_storage_cipher() -> StorageCipher {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), crate::storage::encryption_at_rest::generate_key().0.as_str()).unwrap();
    StorageCipher::open(file.path(), &[]).unwrap()
}

/// A mail from Anna to Ben for `Store::add_mail`, without files. A test overrides the fields that matter to it.
pub(crate) fn stored_mail(id: &str) -> Mail {
    let created = Timestamp::from_seconds(1_772_443_800).unwrap();
    Mail {
        id: MailId::new(id),
        fingerprint: format!("fingerprint of {id}"),
        sender: address("anna@example.org"),
        recipient: address("ben@example.net"),
        subject: "Notice".to_owned(),
        message_id: String::new(),
        language: "en".to_owned(),
        cluster: "one".to_owned(),
        exchange: Exchange::new(id.repeat(2)),
        protocol: Protocol::Cmp1,
        created,
        expires: created.plus(Span::from_seconds(86_400)),
        stage: Stage::Sealed,
        decided: None,
        bounce: None,
        posted: None,
        is_archived: false,
        undecidable: None,
        is_link_disabled: false,
        is_account_closed: false,
        options: MailOptions::default(),
    }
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
    let original = SubmittedMail::new(address(from), address(to), mail.as_bytes().to_vec());
    Box::pin(certify(gateway, original)).await
}

/// The files at or below `path` that contain these bytes.
pub(crate) fn files_containing(path: &Path, needle: impl AsRef<[u8]> + Copy) -> Vec<PathBuf> {
    if path.is_dir() {
        let entries = std::fs::read_dir(path).unwrap();
        return entries.flat_map(|entry| files_containing(&entry.unwrap().path(), needle)).collect();
    }
    let has_needle =
        std::fs::read(path).unwrap().windows(needle.as_ref().len()).any(|part| part == needle.as_ref());
    has_needle.then(|| path.to_owned()).into_iter().collect()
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

/// Has Python read an archive that begins at this offset of a sparse file.
pub(crate) fn unpack_zip(zip: &[u8], offset: u64) -> BTreeMap<String, Vec<u8>> {
    let (file, directory) = (tempfile::NamedTempFile::new().unwrap(), tempfile::tempdir().unwrap());
    file.as_file().write_all_at(zip, offset).unwrap();
    let mut python = std::process::Command::new("python3");
    python.args(["-m", "zipfile", "-e"]).args([file.path(), directory.path()]);
    assert!(python.status().unwrap().success());
    let mut files = BTreeMap::new();
    let mut pending = vec![directory.path().to_owned()];
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else {
            let name = path.strip_prefix(&directory).unwrap().to_str().unwrap().to_owned();
            files.insert(name, std::fs::read(path).unwrap());
        }
    }
    files
}

/// A generator whose seed is printed, and can be set with `FAIRPOST_TEST_SEED`.
pub(crate) fn seeded_rng() -> rand::rngs::StdRng {
    let seed =
        std::env::var("FAIRPOST_TEST_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    eprintln!("FAIRPOST_TEST_SEED={seed}");
    rand::SeedableRng::seed_from_u64(seed)
}
