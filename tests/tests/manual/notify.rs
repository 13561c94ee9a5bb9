//! Tests fairpostd's systemd integration: the `sd_notify` messages that it sends, and the credentials that it loads.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use fairpost_tests::{Cluster, Settings, ctl, eventually};
use tempfile::TempDir;

/// The timeout for the next message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// A fake systemd that receives `sd_notify` messages.
struct FakeSystemd {
    messages: mpsc::Receiver<String>,
    directory: TempDir,
}

impl FakeSystemd {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let socket = UnixDatagram::bind(directory.path().join("notify")).unwrap();
        let (sender, messages) = mpsc::channel();
        // Read continuously: the socket holds ten messages, which the watchdog sends in a second. Any more would
        // have to wait.
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length) = socket.recv(&mut buffer)
                && sender.send(String::from_utf8_lossy(&buffer[..length]).trim_end().to_owned()).is_ok()
            {
            }
        });
        Self { messages, directory }
    }

    fn environment(&self) -> Vec<(OsString, OsString)> {
        let variable = |name: &str, value: OsString| (name.into(), value);
        vec![
            variable("NOTIFY_SOCKET", self.directory.path().join("notify").into()),
            variable("WATCHDOG_USEC", "300000".into()),
        ]
    }

    /// Returns the messages up to the first that satisfies `is_expected`. `what` describes that message.
    fn wait_for(&self, what: &str, is_expected: impl Fn(&str) -> bool) -> Vec<String> {
        let mut messages = Vec::<String>::new();
        loop {
            match self.messages.recv_timeout(MESSAGE_TIMEOUT) {
                Ok(message) => messages.push(message),
                Err(error) => panic!("no notification of {what} ({error}); received {messages:#?}"),
            }
            // The watchdog pings ten times a second, so 2000 pings are over three minutes without another message.
            let ping_count = messages.iter().rev().take_while(|message| *message == "WATCHDOG=1").count();
            assert!(ping_count < 2000, "no notification of {what} during {ping_count} watchdog pings");
            if messages.last().is_some_and(|message| is_expected(message)) {
                return messages;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn systemd_is_notified_of_each_node_state() {
    let mut cluster = Cluster::prepare(Settings::default(), &[]).unwrap();
    let systemd = FakeSystemd::new();
    cluster.nodes[0].set_wrapper::<&str>([], systemd.environment());
    cluster.launch_each(0..4).unwrap();
    // The node reports READY before the key ceremony, although it serves little yet.
    let messages = systemd.wait_for("the wait for the key ceremony", |message| {
        message.starts_with("STATUS=waiting for the key ceremony")
    });
    assert!(messages.contains(&"READY=1".to_owned()), "{messages:?}");

    let directory = cluster.path().display().to_string();
    ctl(["key", "ceremony", "--dir", &directory]).expect(0).await;
    let messages = systemd.wait_for("readiness", |message| message.starts_with("STATUS=ready; leader n"));
    assert!(messages.iter().any(|message| message == "WATCHDOG=1"), "{messages:?}");

    // Alone, the node has no leader, and says why it is not ready. For systemd it stays READY: it serves evidence.
    for node in 1..4 {
        cluster.kill(node).unwrap();
    }
    systemd.wait_for("the loss of readiness", |message| message.starts_with("STATUS=not ready: "));
    cluster.launch_each(1..4).unwrap();
    systemd.wait_for("the return of readiness", |message| message.starts_with("STATUS=ready; leader n"));

    cluster.signal(0, "TERM").unwrap();
    systemd.wait_for("the shutdown", |message| message == "STOPPING=1\nSTATUS=stopping");
    assert_eq!(cluster.wait_for_exit(0).await.unwrap().code(), Some(0), "{}", cluster.log(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn systemd_is_told_why_a_node_fails_to_start() {
    let mut cluster = Cluster::create(Settings::default()).unwrap();
    let systemd = FakeSystemd::new();
    cluster.nodes[0].set_wrapper::<&str>([], systemd.environment());
    cluster.append_config(0, "\nheartbeat = 1\n").unwrap();
    cluster.launch(0).unwrap();
    let messages = systemd.wait_for("the failed start", |message| message.starts_with("STATUS=failed: "));
    assert!(messages.last().unwrap().contains("heartbeat"), "{messages:?}");
    assert_eq!(cluster.wait_for_exit(0).await.unwrap().code(), Some(1));
}

/// Copies a secret file of n1 into the credentials directory, with this mode.
fn install_credential(credentials: &Path, cluster: &Cluster, name: &str, mode: u32) {
    let from = cluster.path().join("n1").join(name);
    let to = credentials.join(name);
    fs::copy(&from, &to).unwrap();
    fs::set_permissions(&to, fs::Permissions::from_mode(mode)).unwrap();
}

/// Starts n1, asserts that it exits with code 1, and returns its last log line.
async fn startup_error(cluster: &mut Cluster) -> String {
    cluster.launch(0).unwrap();
    assert_eq!(cluster.wait_for_exit(0).await.unwrap().code(), Some(1));
    cluster.log(0).lines().last().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_can_be_credentials_of_the_service_manager() {
    let mut cluster = Cluster::create(Settings::default()).unwrap();
    let credentials = tempfile::tempdir().unwrap();
    let config = cluster.path().join("n1/fairpostd.toml");
    let base_config = fs::read_to_string(&config).unwrap();
    let configure = |lines: &str| fs::write(&config, format!("{base_config}{lines}")).unwrap();
    let identity_and_tls = "identity = 'credential:identity.key'\ntls = 'credential:tls.pem'\n";

    configure(identity_and_tls);
    assert!(
        startup_error(&mut cluster).await.contains("CREDENTIALS_DIRECTORY is not set"),
        "{}",
        cluster.log(0)
    );
    let environment = vec![("CREDENTIALS_DIRECTORY".into(), credentials.path().into())];
    cluster.nodes[0].set_wrapper::<&str>([], environment);
    let error = startup_error(&mut cluster).await;
    assert!(error.contains("no such credential") && error.contains("LoadCredential=identity.key"), "{error}");

    // systemd grants access either to the user itself, or by an access control list, whose mask shows as the group's
    // bits.
    install_credential(credentials.path(), &cluster, "identity.key", 0o400);
    install_credential(credentials.path(), &cluster, "tls.pem", 0o444);
    let error = startup_error(&mut cluster).await;
    assert!(error.contains("tls.pem has mode 0444"), "{error}");
    install_credential(credentials.path(), &cluster, "tls.pem", 0o440);

    // The node must write to a share file at its first start with it, which a credential does not allow.
    install_credential(credentials.path(), &cluster, "share.toml", 0o400);
    configure(&format!("{identity_and_tls}share = 'credential:share.toml'\n"));
    let error = startup_error(&mut cluster).await;
    assert!(error.contains("is a read-only systemd credential"), "{error}");
    configure("");
    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    assert_eq!(cluster.stop(0).await.unwrap().code(), Some(0));
    install_credential(credentials.path(), &cluster, "share.toml", 0o400);
    for name in ["identity.key", "tls.pem", "share.toml"] {
        fs::remove_file(cluster.path().join("n1").join(name)).unwrap();
    }
    configure(&format!("{identity_and_tls}share = 'credential:share.toml'\n"));
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    let is_ready = async || (cluster.status(0).await.ok()?.ready).then_some(());
    eventually("n1's readiness with its share from a credential", is_ready).await.unwrap();
}
