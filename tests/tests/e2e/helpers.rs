//! Helpers that tests of several subjects share: they act as an operator, or with a member's key.

mod stage;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use ed25519_dalek::SigningKey;
use ed25519_dalek::pkcs8::DecodePrivateKey as _;
use fairpost::SealedMail;
use fairpost_api::v1::consensus_client::ConsensusClient;
pub(crate) use fairpost_fixtures::files::copy;
use fairpost_node::config::Config;
use fairpost_ops::reconfiguration;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::cose::Signed;
use fairpost_proto::election_vote::VoteGrant;
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::rogue::Rogue;
use fairpost_tests::{
    Cluster, CommandOutput, Ctl, Parties, Settings, certified_identity, ctl, eventually, member_channel,
    open, test_mail,
};
use serde_json::Value;
use tonic::transport::Channel;

pub(crate) use self::stage::{RogueSetup, run_scenario};

/// Proposes a reconfiguration by running `fairpostctl` with these arguments, approves it as the operator, and leaves it
/// in `cluster.change`.
pub(crate) async fn approved_change(cluster: &Cluster, args: &[&str]) -> ApprovedChange {
    let (dir, file) = (cluster.path().display().to_string(), cluster.path().join("cluster.change"));
    let output = ctl(args).args(["--dir", &dir]).output().await.unwrap();
    std::fs::write(&file, output.out).unwrap();
    ctl(["change", "approve", "--dir", &dir, &file.display().to_string()]).expect(0).await;
    reconfiguration::read(&file).unwrap()
}

/// Runs an operator's `fairpostctl` command lines, with a temporary directory for their files.
pub(crate) struct OperatorShell {
    pub(crate) work_dir: tempfile::TempDir,
    pub(crate) cluster_dir: PathBuf,
}

impl OperatorShell {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        Self { work_dir: tempfile::tempdir().unwrap(), cluster_dir: cluster.path() }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.work_dir.path().join(name)
    }

    /// An argument `@file` is a path in the working directory, and `%file` a path in the cluster's directory.
    pub(crate) fn ctl(&self, line: &str) -> Ctl {
        ctl(self.split_arguments(line))
    }

    pub(crate) fn split_arguments(&self, line: &str) -> Vec<OsString> {
        split_arguments(self.work_dir.path(), &self.cluster_dir, line)
    }

    /// Runs [`Self::ctl`]. Commands that contact members get a longer timeout than the default, because on a busy
    /// machine a healthy member may be silent for several seconds.
    pub(crate) async fn run(&self, line: &str) -> CommandOutput {
        let contacts_members =
            (line.contains("--dir %") || line.contains("--operator")) && !line.starts_with("change approve");
        let timeout_flag = if contacts_members && !line.contains("--timeout") { " --timeout 10" } else { "" };
        self.ctl(&format!("{line}{timeout_flag}")).output().await.unwrap()
    }

    /// Like [`Self::run`], but asserts the exit code and returns standard output.
    pub(crate) async fn expect(&self, code: i32, line: &str) -> String {
        let output = self.run(line).await;
        let out = String::from_utf8(output.out).unwrap();
        assert_eq!(output.code, Some(code), "fairpostctl {line}: {}{out}", output.err);
        out
    }

    pub(crate) async fn json(&self, code: i32, line: &str) -> Value {
        let out = self.expect(code, &format!("{line} -o json")).await;
        let value: Value = serde_json::from_str(&out).unwrap();
        assert_eq!(value["version"], 1, "{line}");
        value
    }

    /// Runs a command that must fail with this exit code, and returns standard error.
    pub(crate) async fn expect_failure(&self, code: i32, line: &str) -> String {
        let output = self.run(line).await;
        assert_eq!(output.code, Some(code), "fairpostctl {line}: {}", output.err);
        assert!(output.err.starts_with("fairpostctl: ") || code == 64, "{}", output.err);
        output.err
    }
}

/// Waits until each of these nodes has at least `size` leaves, has voted on all entries, and has a quorum certificate
/// for every leaf.
pub(crate) async fn wait_for_certified_logs(cluster: &Cluster, nodes: &[usize], size: u64) {
    let probe = async || {
        for node in nodes {
            let status = cluster.status(*node).await.ok()?;
            let voted = status.voted_sequence == status.sequence;
            if status.evidence_log_size < size || status.uncertified > 0 || !voted {
                return None;
            }
        }
        Some(())
    };
    eventually("votes and quorum certificates for the whole log on these nodes", probe).await.unwrap();
}

/// Creates this many sender-recipient pairs. Load tests need many, because each party may have only a few requests in
/// flight.
pub(crate) fn create_parties(cluster: &Cluster, pairs: usize) -> Vec<Parties> {
    let person =
        |name: String| certified_identity(&cluster.ca_directory(), &name, 365, fairpost::now()).unwrap();
    let pair = |n| Parties {
        sender: person(format!("s{n}@example.org")),
        recipient: person(format!("r{n}@example.org")),
    };
    (0..pairs).map(pair).collect()
}

pub(crate) fn identity(cluster: &Cluster, node: usize) -> SigningKey {
    let config = Config::load(&cluster.nodes[node].config).unwrap();
    SigningKey::from_pkcs8_pem(&std::fs::read_to_string(config.identity).unwrap()).unwrap()
}

/// Connects to node `to`, authenticated as member `member`.
pub(crate) fn connect(cluster: &Cluster, member: usize, to: usize) -> Channel {
    member_channel(cluster, &identity(cluster, member), to).unwrap()
}

/// Connects to the Raft service of node `to`, authenticated as member `member`.
pub(crate) fn consensus_client_as(cluster: &Cluster, member: usize, to: usize) -> ConsensusClient<Channel> {
    ConsensusClient::new(connect(cluster, member, to))
}

/// Returns the length-prefixed encoding of the vote grants that `voters` sign for `candidate` in `term`.
pub(crate) fn signed_vote_grants(
    cluster: &Cluster,
    voters: &[usize],
    candidate: usize,
    term: u64,
) -> Vec<u8> {
    let view = cluster.trust.view();
    let candidate = key_id(&view.members()[candidate].identity);
    let grant = |voter: &usize| {
        let key = identity(cluster, *voter);
        let grant = VoteGrant { cluster: view.cluster(), epoch: view.epoch(), term, candidate };
        let signed = Signed::sign(grant, key_id(&key.verifying_key()), &key).bytes().to_vec();
        let length = (signed.len() as u32).to_be_bytes();
        [&(*voter as u64).to_be_bytes()[..], &length, &signed].concat()
    };
    let grants: Vec<Vec<u8>> = voters.iter().map(grant).collect();
    let grants = [&[voters.len() as u8][..], &grants.concat()].concat();
    [&(grants.len() as u32).to_be_bytes()[..], &grants].concat()
}

pub(crate) async fn seal_and_open(cluster: &Cluster, people: &Parties, node: usize) -> SealedMail {
    let mut sealed = people.seal(cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
    assert_eq!(open(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap(), test_mail());
    sealed
}

pub(crate) fn path_string(path: &Path) -> String {
    path.display().to_string()
}

/// Mails expire and are erased within seconds. Receipts come within twice the skew of their deadline, so the witness
/// store keeps them as well.
pub(crate) const SHORT_RETENTION: Settings = Settings {
    faults: None,
    nodes: 4,
    skew_millis: 20_000,
    grace_millis: 1000,
    longest_lifetime_seconds: 15,
    retention_seconds: 16,
    is_log_only: false,
    slow_elections: false,
};

pub(crate) const ROGUE: usize = 3;

/// Starts a cluster whose member [`ROGUE`] is Byzantine from the start.
pub(crate) async fn start_with_rogue() -> (Cluster, Rogue) {
    let mut cluster = Cluster::create(Settings::default()).unwrap();
    cluster.launch_each(0..ROGUE).unwrap();
    let rogue = Rogue::start(&cluster, ROGUE).await.unwrap();
    cluster.wait_each_ready(0..ROGUE).await.unwrap();
    (cluster, rogue)
}

/// Splits a command line. A word with a leading @ is a file in `folder`, one with a leading % in `cluster`.
pub(crate) fn split_arguments(folder: &Path, cluster: &Path, line: &str) -> Vec<OsString> {
    let word = |word: &str| match word.split_at(1) {
        ("@", file) => folder.join(file).into_os_string(),
        ("%", file) => cluster.join(file).into_os_string(),
        _ => OsString::from(word),
    };
    line.split_whitespace().map(word).collect()
}
