//! The demo's private Postfix: the packaged configuration in its own directory, on loopback addresses. Customers
//! need no login.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::Context as _;
use fairpost::internal::local_cluster::Reaper;
use fairpost::internal::sandbox::output;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

use super::GATEWAY_DOMAIN;
use super::application::write_secret;
use crate::common::loopback_and_user;
use crate::frontends::lmtp::login::{LoginSecret, is_sasl_plugin_installed};

/// The packaged settings, which providers add to their Postfix configuration.
const PACKAGED_MAIN_CF: &str = include_str!("../../../../../ops/postfix/main.cf");
const PACKAGED_MASTER_CF: &str = include_str!("../../../../../ops/postfix/master.cf");
/// The prefixes of the options for logins and TLS, which the demo omits.
const LOGIN_OPTION_PREFIXES: [&str; 3] = ["smtpd_tls_", "smtpd_sasl_", "smtpd_sender_"];
/// What every Postfix has in its `master.cf`.
const STANDARD_SERVICES: &str = "
postlog unix-dgram n - n - 1 postlogd
cleanup unix n - n - 0 cleanup
qmgr unix n - n 300 1 qmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
verify unix - - n - 1 verify
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
relay unix - - n - - smtp
error unix - - n - - error
retry unix - - n - - error
anvil unix - - n - 1 anvil
scache unix - - n - 1 scache
tlsmgr unix - - n 1000? 1 tlsmgr
";

/// The addresses on which Postfix listens, and to which it forwards mail.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ports {
    /// The submission port for certified mail.
    pub(super) certified_submission: SocketAddr,
    pub(super) reinjection: SocketAddr,
    pub(super) gateway: SocketAddr,
    /// The SMTP sink with the demo's mailboxes.
    pub(super) mailboxes: SocketAddr,
}

/// A running Postfix. All of its processes are killed when this is dropped.
pub(super) struct Postfix {
    master: Child,
    _process_reaper: Option<Reaper>,
}

impl Drop for Postfix {
    fn drop(&mut self) {
        // A busy or starting smtpd would outlive the master, and keep listening. The master leads their process group.
        if let Some(group) = self.master.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _ = self.master.start_kill();
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Why Postfix can't be run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PostfixUnavailable {
    NotInstalled,
    NoSaslPlugin,
    /// Postfix starts as root only.
    NotRoot,
    /// A parent of the demo's directory, such as `/root`, is closed to Postfix's own user.
    DirectoryInaccessible,
}

/// Checks whether Postfix can be run on this machine, by this user, in the demo's directory.
pub(super) fn check_availability(directory: &Path) -> Result<(), PostfixUnavailable> {
    let paths = ["/usr/sbin/postfix", "/usr/local/sbin/postfix"];
    if !paths.iter().any(|path| Path::new(path).exists()) {
        return Err(PostfixUnavailable::NotInstalled);
    }
    if loopback_and_user::current_uid() != Some(0) {
        return Err(PostfixUnavailable::NotRoot);
    }
    if !is_sasl_plugin_installed() {
        return Err(PostfixUnavailable::NoSaslPlugin);
    }
    let is_traversable =
        |parent: &Path| parent.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o001 != 0);
    if directory.ancestors().skip(1).all(is_traversable) {
        Ok(())
    } else {
        Err(PostfixUnavailable::DirectoryInaccessible)
    }
}

impl Postfix {
    /// Creates `directory` if necessary, and starts a Postfix in it.
    pub(super) async fn start(directory: &Path, ports: Ports, secret: &LoginSecret) -> anyhow::Result<Self> {
        prepare_directory(directory, ports).context("cannot prepare Postfix's directory")?;
        write_secret(&directory.join("fairpost-login.regexp"), &secret.postfix_table())?;
        output(Command::new("/usr/sbin/postfix").arg("-c").arg(directory).arg("check")).await?;
        let daemon_directory = output(
            Command::new("/usr/sbin/postconf").arg("-c").arg(directory).args(["-h", "daemon_directory"]),
        )
        .await?;
        let master = PathBuf::from(daemon_directory.trim()).join("master");
        let mut command = Command::new(&master);
        command.arg("-c").arg(directory).arg("-s");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let master = command.kill_on_drop(true).spawn().with_context(|| master.display().to_string())?;
        Ok(Self { _process_reaper: master.id().map(Reaper::of).transpose()?, master })
    }
}

fn prepare_directory(directory: &Path, ports: Ports) -> anyhow::Result<()> {
    // Modes are set explicitly, so that they don't depend on the umask.
    let set_mode = |path: &Path, mode| std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode));
    std::fs::create_dir_all(directory)?;
    // Postfix's processes run as another user, who must enter these directories. The demo's secrets are elsewhere.
    for directory in directory.ancestors().take(2) {
        set_mode(directory, 0o711)?;
    }
    for (name, mode) in [("queue", 0o755), ("data", 0o700)] {
        std::fs::create_dir_all(directory.join(name))?;
        set_mode(&directory.join(name), mode)?;
    }
    let passwd = std::fs::read_to_string("/etc/passwd")?;
    let line = passwd.lines().find_map(|line| line.strip_prefix("postfix:"));
    let uid =
        line.and_then(|line| line.split(':').nth(1)?.parse().ok()).context("there is no user postfix")?;
    std::os::unix::fs::chown(directory.join("data"), Some(uid), None)?;
    // After a kill, postsuper repairs the queue as that user, and fails unless it can log this.
    let log = std::fs::File::options().create(true).append(true).open(directory.join("postfix.log"))?;
    std::os::unix::fs::fchown(log, Some(uid), None)?;
    for (name, text) in [("main.cf", main_cf(directory, ports)), ("master.cf", master_cf(ports))] {
        std::fs::write(directory.join(name), text)?;
        set_mode(&directory.join(name), 0o644)?;
    }
    Ok(())
}

fn main_cf(directory: &Path, ports: Ports) -> String {
    let directory = directory.display();
    let mailboxes = format!("smtp:[{}]:{}", ports.mailboxes.ip(), ports.mailboxes.port());
    let gateway = format!("[{}]:{}", ports.gateway.ip(), ports.gateway.port());
    let packaged_settings = PACKAGED_MAIN_CF
        .replace("certified.example.org", GATEWAY_DOMAIN)
        .replace("[127.0.0.1]:10025", &gateway);
    let packaged_settings =
        packaged_settings.replace("=fairpost-out", &mailboxes.replace("smtp", "=fairpost-out"));
    format!(
        "compatibility_level = 3.6\nqueue_directory = {directory}/queue\ndata_directory = {directory}/data\nmail_owner = postfix\n\
         setgid_group = postdrop\ninet_interfaces = loopback-only\ninet_protocols = ipv4\nmyhostname = mail.example.org\n\
         mydestination =\nalias_maps =\nalias_database =\nmynetworks = 127.0.0.0/8\nsmtp_tls_security_level = none\n\
         maillog_file = {directory}/postfix.log\nmaillog_file_prefixes = {directory}\ndefault_transport = {mailboxes}\n\
         relay_transport = {mailboxes}\n\n{packaged_settings}"
    )
}

/// The packaged services, on the demo's ports, and open to local clients without a login.
fn master_cf(ports: Ports) -> String {
    let applies_to_demo =
        |line: &&str| !LOGIN_OPTION_PREFIXES.iter().any(|name| line.contains(&format!("-o {name}")));
    let services: Vec<&str> = PACKAGED_MASTER_CF.lines().filter(applies_to_demo).collect();
    let gateway = format!("[{}]:{}", ports.gateway.ip(), ports.gateway.port());
    let services = services
        .join("\n")
        .replace("\n10587 inet n - y", &format!("\n{} inet n - n", ports.certified_submission));
    let services = services
        .replace("127.0.0.1:10026", &ports.reinjection.to_string())
        .replace("[127.0.0.1]:10025", &gateway);
    let services = services.replace("permit_sasl_authenticated", "permit_mynetworks");
    let services = services.replace("certified.example.org", GATEWAY_DOMAIN);
    let services = services.replace("smtpd_milters=inet:127.0.0.1:8891", "smtpd_milters=");
    format!("{}\n{services}\n", STANDARD_SERVICES.trim_start())
}

#[cfg(test)]
mod system {
    use std::time::Duration;

    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpStream;

    use super::super::{bind_free_port, create_login_secret, free_ports};
    use super::Postfix;

    #[tokio::test]
    #[ignore = "system, ci: needs Postfix"]
    async fn postfix_starts_on_a_queue_that_needs_repair() {
        let (directory, mailboxes) = (tempfile::tempdir().unwrap(), bind_free_port().await.unwrap());
        let ports = free_ports(mailboxes.local_addr().unwrap()).await.unwrap().postfix;
        let (secret, path) =
            (create_login_secret(directory.path()).unwrap(), directory.path().join("postfix"));
        drop(Postfix::start(&path, ports, &secret).await.unwrap());
        // A log that postlogd has created belongs to root, and a killed cleanup leaves a file with a temporary name.
        std::fs::File::options().create(true).append(true).open(path.join("postfix.log")).unwrap();
        std::os::unix::fs::chown(path.join("postfix.log"), Some(0), None).unwrap();
        let queue_file = path.join("queue/incoming/123456.789");
        std::fs::write(&queue_file, "").unwrap();
        std::fs::set_permissions(&queue_file, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
        Postfix::start(&path, ports, &secret).await.unwrap();
        assert!(std::fs::read_to_string(path.join("postfix.log")).unwrap().contains("postsuper"));
    }

    #[tokio::test]
    #[ignore = "system, ci: needs Postfix"]
    async fn no_smtpd_outlives_the_demo() {
        let (directory, mailboxes) = (tempfile::tempdir().unwrap(), bind_free_port().await.unwrap());
        let ports = free_ports(mailboxes.local_addr().unwrap()).await.unwrap().postfix;
        let secret = create_login_secret(directory.path()).unwrap();
        let mut postfix = Postfix::start(&directory.path().join("postfix"), ports, &secret).await.unwrap();
        let mut session = loop {
            if let Ok(stream) = TcpStream::connect(ports.reinjection).await {
                break BufReader::new(stream).lines();
            }
            assert_eq!(postfix.master.try_wait().unwrap(), None);
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        assert!(session.next_line().await.unwrap().unwrap().starts_with("220 "));

        drop(postfix);
        let _ = session.get_mut().write_all(b"NOOP\r\n").await;
        assert_eq!(session.next_line().await.ok().flatten(), None);
    }
}
