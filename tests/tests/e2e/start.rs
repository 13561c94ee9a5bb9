//! Tests starting and stopping a node, with valid and invalid configurations.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use fairpost_node::config::Config;
use fairpost_node::key_ceremony::read_proposal;
use fairpost_ops::operator;
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::proposal_approval::ApprovedProposal;
use fairpost_tests::{Cluster, Parties, Settings, ctl, dealer, eventually, open, prove, run, test_mail};

const HOUR: Span = Span::from_seconds(3600);

/// A node's valid configuration, and a directory for invalid variants of it.
struct ConfigVariants {
    valid: Config,
    folder: tempfile::TempDir,
}

impl ConfigVariants {
    fn new(valid: &Path) -> Self {
        Self { valid: Config::load(valid).unwrap(), folder: tempfile::tempdir().unwrap() }
    }

    /// Writes a configuration file with this text.
    fn text(&self, text: &str) -> PathBuf {
        self.file("fairpostd.toml", text)
    }

    /// Writes the valid configuration with this change.
    fn config(&self, change: impl FnOnce(&mut Config)) -> PathBuf {
        let mut config = self.valid.clone();
        change(&mut config);
        self.text(&config.to_toml().unwrap())
    }

    /// Writes a file that only its owner may read.
    fn file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.folder.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        path
    }
}

/// Asserts that a node does not start with this configuration, and that its final error contains all of `words`.
async fn assert_start_fails(config: &Path, words: &[&str]) {
    let arguments = ["run".as_ref(), "--config".as_ref(), config.as_os_str()];
    let output = run("fairpostd", arguments, b"").await.unwrap();
    assert_eq!(output.code, Some(1), "{words:?}: {}", output.err);
    let error = output.err.rsplit_once("fairpostd: ").map_or("", |(_, error)| error);
    for word in words {
        assert!(error.contains(word), "{word:?} is not in {error:?}");
    }
}

/// Reads all files below a directory.
fn read_tree(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(read_tree(&path));
        } else {
            files.insert(path.clone(), fs::read(&path).unwrap());
        }
    }
    files
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_node_that_must_not_start_says_why_and_nothing_is_lost() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let mut sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&cluster.client(0).unwrap(), &people, &mut sealed).await.unwrap(), test_mail());
    // Another cluster has a node of the same name, which has already run.
    let mut foreign = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    for stopped in [cluster.stop(0).await, cluster.stop(1).await, foreign.stop(0).await] {
        assert_eq!(stopped.unwrap().code(), Some(0));
    }

    let before = read_tree(&cluster.path());
    let variants = ConfigVariants::new(&cluster.nodes[0].config);
    let other = ConfigVariants::new(&cluster.nodes[1].config).valid;
    check_bad_configurations(&variants, &cluster.nodes[0].config).await;
    check_taken_ports(&variants).await;
    check_wrong_files(&variants, &other, &foreign).await;
    let after = read_tree(&cluster.path());
    for (path, bytes) in &before {
        // Only n1 and n2 are stopped; the others keep writing.
        if path.starts_with(cluster.path().join("n1")) || path.starts_with(cluster.path().join("n2")) {
            assert_eq!(after.get(path), Some(bytes), "{} was changed", path.display());
        }
    }

    cluster.launch_each([0, 1]).unwrap();
    cluster.wait_each_ready([0, 1]).await.unwrap();
    // The data directory is now in use: a second process with other ports is refused, and the first keeps working.
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let second = variants.config(|config| (config.listen, config.metrics_listen) = (any, None));
    assert_start_fails(
        &second,
        &["another fairpostd uses this directory", &variants.valid.data.display().to_string()],
    )
    .await;
    let client = cluster.client(0).unwrap();
    assert_eq!(prove(&client, &people, &mut sealed).await.unwrap().verdict, Verdict::Released);
    let mut another = people.seal(&cluster, Protocol::Cmp1, HOUR).unwrap();
    assert_eq!(open(&client, &people, &mut another).await.unwrap(), test_mail());
}

async fn check_bad_configurations(variants: &ConfigVariants, valid: &Path) {
    let text = fs::read_to_string(valid).unwrap();
    let typo = variants.text(&format!("lisen = '127.0.0.1:1'\n{text}"));
    assert_start_fails(&typo, &["lisen", "one of `name`, `listen`", &typo.display().to_string()]).await;
    let missing = variants.folder.path().join("nowhere.toml");
    assert_start_fails(&missing, &[&missing.display().to_string(), "fairpostctl init"]).await;
    let port = variants.text("name = 'n1'\nlisten = '127.0.0.1:99999'\n");
    assert_start_fails(&port, &["listen", "socket address", &port.display().to_string()]).await;
    let impatient = variants.config(|config| config.raft.heartbeat_millis = 999);
    assert_start_fails(&impatient, &["heartbeat_millis", "999", "600"]).await;
    let stranger = variants.config(|config| config.name = "n9".into());
    assert_start_fails(&stranger, &["\"n9\"", "n1, n2, n3, n4"]).await;
    let empty_config = variants.text("");
    assert_start_fails(&empty_config, &["missing field `name`"]).await;
}

async fn check_taken_ports(variants: &ConfigVariants) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (address_text, question) = (address.to_string(), "is another process using the port?");
    let grpc = variants.config(|config| config.listen = address);
    assert_start_fails(&grpc, &["can't listen on", &address_text, question]).await;
    let metrics = variants.config(|config| config.metrics_listen = Some(address));
    assert_start_fails(&metrics, &["can't serve metrics on", &address_text, question]).await;
}

async fn check_wrong_files(variants: &ConfigVariants, other: &Config, foreign: &Cluster) {
    let foreign_config = ConfigVariants::new(&foreign.nodes[0].config).valid;
    let path = |path: &Path| path.display().to_string();

    let config = variants.config(|config| config.data = other.data.clone());
    assert_start_fails(&config, &["n1", "n2", &path(&other.data)]).await;
    let config = variants.config(|config| config.data = foreign_config.data.clone());
    let (own_id, foreign_id) = (cluster_of(&variants.valid), cluster_of(&foreign_config));
    assert_start_fails(&config, &[&own_id, &foreign_id, &path(&foreign_config.data)]).await;

    let config = variants.config(|config| config.identity = other.identity.clone());
    assert_start_fails(&config, &[&path(&other.identity), "n1", "key"]).await;
    let config = variants.config(|config| config.tls = other.tls.clone());
    assert_start_fails(&config, &[&path(&other.tls), "n1"]).await;

    let config = variants.config(|config| config.share = other.share.clone());
    assert_start_fails(&config, &[&path(&other.share), "for member n2", "this server is n1"]).await;
    let config = variants.config(|config| config.share = foreign_config.share.clone());
    assert_start_fails(&config, &[&path(&foreign_config.share), &own_id, &foreign_id]).await;
    for secret in [&variants.valid.share, &variants.valid.identity, &variants.valid.tls] {
        let readable = variants.file("readable", &fs::read_to_string(secret).unwrap());
        fs::set_permissions(&readable, fs::Permissions::from_mode(0o644)).unwrap();
        let config = variants.config(|config| match secret {
            secret if *secret == config.share => config.share = readable.clone(),
            secret if *secret == config.identity => config.identity = readable.clone(),
            _ => config.tls = readable.clone(),
        });
        assert_start_fails(&config, &[&path(&readable), "0644", "chmod 0600"]).await;
    }

    let trust = fs::read_to_string(&variants.valid.trust).unwrap();
    let middle = trust.len() / 2;
    let flipped = if trust[middle..].starts_with('A') { "B" } else { "A" };
    let damages = [
        format!("{}{flipped}{}", &trust[..middle], &trust[middle + 1..]),
        trust[..middle].to_owned(),
        String::new(),
    ];
    for damaged in damages {
        let file = variants.file("cluster.trust", &damaged);
        let config = variants.config(|config| config.trust = file.clone());
        assert_start_fails(&config, &["trust file", &path(&file)]).await;
    }
    let config = variants.config(|config| config.trust = foreign_config.trust.clone());
    assert_start_fails(&config, &[&path(&variants.valid.identity), &path(&foreign_config.trust), "n1"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs user namespaces"]
async fn a_node_ends_while_a_name_is_still_looked_up() {
    let mut cluster = Cluster::prepare(Settings::default(), &[]).unwrap();
    let folder = cluster.path();
    let (proposal, hosts) = (folder.join("cluster.proposal"), folder.join("hosts"));
    let mut draft = read_proposal(&proposal).unwrap().proposal().draft().clone();
    draft.members[1].address = "n2.example:7400".into();
    let mut approved = ApprovedProposal::new(Proposal::new("named", draft).unwrap());
    approved.approve(&operator::read_key(&folder.join("operator/operator.key")).unwrap()).unwrap();
    fs::write(&proposal, fairpost_ops::bootstrap_proposal::text(&approved)).unwrap();
    cluster.trust = dealer::deal(&folder).unwrap();

    // A name lookup reads the hosts file first. It is a FIFO here, so the lookup blocks.
    assert!(Command::new("mkfifo").arg(&hosts).status().unwrap().success());
    let script = "mount --bind \"$HOSTS\" /etc/hosts && exec \"$0\" \"$@\"";
    let wrapper = ["unshare", "--map-root-user", "--mount", "/bin/sh", "-c", script];
    cluster.nodes[0].set_wrapper(wrapper, vec![("HOSTS".into(), hosts.into())]);
    cluster.launch(0).unwrap();
    // By the time of this line, the node has tried to reach all others.
    let has_no_leader = async || cluster.log(0).contains("no leader has been known").then_some(());
    eventually("the node to log that it knows no leader", has_no_leader).await.unwrap();
    assert!(cluster.stop(0).await.unwrap().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_refuses_to_start_if_its_data_disk_is_not_mounted() {
    let mut cluster = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    assert!(cluster.stop(0).await.unwrap().success());
    let variants = ConfigVariants::new(&cluster.nodes[0].config);
    let validate = async |config: &Path| {
        let output = ctl(["config", "validate", "--config"]).args([config]).output().await.unwrap();
        (output.code, output.err)
    };
    assert_eq!(validate(&cluster.nodes[0].config).await.0, Some(0));
    let mount_point = variants.folder.path().join("away");
    let unmounted = variants.config(|config| config.data = mount_point.clone());
    for has_mount_point in [false, true] {
        if has_mount_point {
            fs::create_dir_all(&mount_point).unwrap();
        }
        let words = ["is empty", "is the disk mounted?", &mount_point.display().to_string()];
        assert_start_fails(&unmounted, &words).await;
        let (code, stderr) = validate(&unmounted).await;
        assert!(code == Some(1) && words.iter().all(|word| stderr.contains(word)), "{stderr}");
        assert!(
            !mount_point.exists() || fs::read_dir(&mount_point).unwrap().count() == 0,
            "nothing is created at the mount point"
        );
    }
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_passphrase_file_does_not_validate() {
    let mut cluster = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    assert!(cluster.stop(0).await.unwrap().success());
    let variants = ConfigVariants::new(&cluster.nodes[0].config);
    let (valid, other) = (variants.file("right", "a passphrase\n"), variants.file("other", "another\n"));
    let close = ctl(["share", "close", "--keep-open", "--config"]).args([&cluster.nodes[0].config]);
    close.args(["--passphrase-file"]).args([&valid]).expect(0).await;
    for (file, code, expected) in [
        (None, 0, ""),
        (Some(valid), 0, ""),
        (Some(other), 1, "does not unlock the key share"),
        (Some("/nowhere".into()), 1, "does not unlock the key share"),
    ] {
        let config = variants.config(|config| config.passphrase = file.clone());
        let output = ctl(["config", "validate", "--config"]).args([config]).output().await.unwrap();
        assert!(output.code == Some(code) && output.err.contains(expected), "{file:?}: {output:?}");
    }
}

fn cluster_of(config: &Config) -> String {
    fairpost::trust::load(&config.trust).unwrap().cluster().to_string()
}
