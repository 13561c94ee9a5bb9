//! A test mail server: Debian's Postfix, OpenDKIM and Dovecot on free local ports, with configuration, queue and
//! mailboxes in a temporary directory. No mail leaves the machine.
//!
//! The configuration that the manual tells providers to add is read from `ops/postfix`, so the tests cover the shipped
//! files.

mod config_files;
mod dkim;

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, UnixStream};

pub use crate::cluster::reserve_ports;
use crate::{eventually, with_timeout};
use dkim::Signer;

/// The password of every account.
pub const PASSWORD: &str = "secret";
/// The secret with which Postfix logs in to the gateway.
const LOGIN_SECRET: &str = "0123456789abcdef0123456789abcdef";
/// An address whose mailbox is over quota.
pub const OVER_QUOTA: &str = "full@example.net";
/// An alias that keeps its mail, and forwards a copy to [`ALIAS_TARGET`].
pub const ALIAS: &str = "forwards@example.com";
/// Gets a copy of the mail to [`ALIAS`].
pub const ALIAS_TARGET: &str = "copy@example.com";

/// The domains whose mail OpenDKIM signs: the customers' and the gateway's.
const SIGNED_DOMAINS: &str = "example.org, example.com, certified.example.org";

/// How many lines of each log a failed test shows.
const LOG_TAIL_LINES: usize = 80;

/// The listening addresses, all on the loopback interface.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    /// Postfix's SMTP port for mail from other providers.
    pub public_smtp: SocketAddr,
    /// Postfix's submission port for customers' certified mail.
    pub customer_submission: SocketAddr,
    /// Postfix's port for mail that the gateway sends.
    pub outbound_relay: SocketAddr,
    /// The gateway's port for certified mail and bounces.
    pub gateway_submission: SocketAddr,
    /// The gateway's port for mail from other providers.
    pub gateway_inbound: SocketAddr,
    /// Postfix's re-injection port for mail from other providers that has passed through the gateway.
    pub reinjection: SocketAddr,
    /// OpenDKIM.
    dkim: SocketAddr,
    /// Dovecot.
    mailboxes: SocketAddr,
    /// Spare ports for a test's other servers.
    pub spare: [SocketAddr; 4],
}

/// A running Postfix, with OpenDKIM and Dovecot.
pub struct MailServer {
    /// The addresses of these servers and of the gateway.
    pub ports: Ports,
    folder: TempDir,
    dovecot: Option<Child>,
    signer: Signer,
    _reserved: TcpListener,
}

impl MailServer {
    /// Starts all three servers. Mail to any address at example.org, example.com or example.net is delivered to a local
    /// mailbox.
    pub async fn start() -> anyhow::Result<Self> {
        Self::start_with("fairpost", |_| Ok(())).await
    }

    /// Like `start`, with this DKIM selector. `configure` runs before Postfix starts.
    pub async fn start_with(
        selector: &str,
        configure: impl FnOnce(&Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let (base, reserved) = reserve_ports(12)?;
        let port = |number: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, base + number));
        let ports = Ports {
            public_smtp: port(1),
            customer_submission: port(2),
            outbound_relay: port(3),
            gateway_submission: port(4),
            gateway_inbound: port(5),
            mailboxes: port(6),
            reinjection: port(7),
            dkim: port(8),
            spare: [port(9), port(10), port(11), port(12)],
        };
        let folder = tempfile::tempdir()?;
        let path = folder.path();
        // Postfix and Dovecot run as other users, who must be able to enter the directory.
        fs::set_permissions(path, Permissions::from_mode(0o755))?;
        for (name, owner) in
            [("postfix", None), ("queue", None), ("data", Some("postfix")), ("mail", Some("mail"))]
        {
            fs::create_dir(path.join(name))?;
            if let Some(owner) = owner {
                let (user, group) = uid_and_gid(owner)?;
                chown(path.join(name), Some(user), Some(group))?;
            }
        }
        create_tls_certificate(path)?;
        fs::write(path.join("senders.regexp"), "/^(.*)$/ $1\n")?;
        fs::write(path.join("postfix/fairpost-login.regexp"), format!("/^/ postfix:{LOGIN_SECRET}\n"))?;
        fs::write(path.join("postfix/main.cf"), config_files::main_cf(path, &ports)?)?;
        fs::write(path.join("postfix/master.cf"), config_files::master_cf(path, &ports)?)?;
        fs::write(
            path.join("users"),
            format!("{OVER_QUOTA}:{{PLAIN}}{PASSWORD}::::::userdb_quota_rule=*:bytes=1\n"),
        )?;
        fs::write(path.join("dovecot.conf"), config_files::dovecot_conf(path, &ports))?;
        let signer = Signer::start(&path.join("dkim"), ports.dkim, SIGNED_DOMAINS, selector).await?;
        // Postfix starts first, because it creates the directory for Dovecot's authentication socket.
        let mut server = Self { ports, folder, dovecot: None, signer, _reserved: reserved };
        configure(&server)?;
        server.postfix("start")?;
        server.dovecot = Some(
            Command::new("dovecot")
                .args(["-F", "-c"])
                .arg(server.folder.path().join("dovecot.conf"))
                .stdin(Stdio::null())
                .spawn()
                .context("dovecot is missing: run `tools/setup test`")?,
        );
        let auth_socket = server.folder.path().join("queue/private/auth");
        let is_listening = async || {
            let mailboxes = TcpStream::connect(ports.mailboxes).await;
            (mailboxes.is_ok() && UnixStream::connect(&auth_socket).await.is_ok()).then_some(())
        };
        eventually("Dovecot's LMTP and authentication sockets", is_listening).await?;
        Ok(server)
    }

    /// Writes the file with which a gateway recognises this server.
    pub fn write_login_secret(&self, path: &Path) -> anyhow::Result<()> {
        fs::write(path, LOGIN_SECRET)?;
        Ok(fs::set_permissions(path, Permissions::from_mode(0o600))?)
    }

    /// Submits a mail on the port for certified mail, as a customer's mail client does. Returns once Postfix has queued
    /// it.
    pub async fn submit(&self, from: &str, to: &[&str], mail: &str) -> anyhow::Result<()> {
        let login = ["--tls", "--auth", "PLAIN", "--auth-user", from, "--auth-password", PASSWORD];
        self.swaks(self.ports.customer_submission, from, to, mail, &login).await
    }

    /// Delivers a mail over SMTP, as another provider does. Returns once Postfix has queued it.
    pub async fn deliver_inbound(&self, from: &str, to: &[&str], mail: &str) -> anyhow::Result<()> {
        self.swaks(self.ports.public_smtp, from, to, mail, &[]).await
    }

    /// Sends a mail to any port, with further arguments for swaks.
    pub async fn swaks(
        &self,
        port: SocketAddr,
        from: &str,
        to: &[&str],
        mail: &str,
        extra_args: &[&str],
    ) -> anyhow::Result<()> {
        let mut process = tokio::process::Command::new("swaks")
            .args(["--server", &port.to_string(), "--from", from, "--to", &to.join(","), "--data", "-"])
            .args(extra_args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("swaks is missing: run `tools/setup test`")?;
        let mut stdin = process.stdin.take().context("no standard input")?;
        let sending = async {
            stdin.write_all(mail.as_bytes()).await?;
            drop(stdin);
            process.wait_with_output().await
        };
        let output = with_timeout("the exit of swaks", sending).await??;
        ensure!(output.status.success(), "swaks: {}", String::from_utf8_lossy(&output.stdout));
        Ok(())
    }

    /// Returns all mails in a mailbox, oldest first.
    pub fn mailbox(&self, address: &str) -> Vec<String> {
        let (user, domain) = address.split_once('@').unwrap_or((address, ""));
        let folder = self.folder.path().join("mail").join(domain).join(user).join("new");
        let files = fs::read_dir(folder).into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path()));
        let mut files: Vec<PathBuf> = files.collect();
        files.sort();
        files
            .iter()
            .filter_map(|file| Some(String::from_utf8_lossy(&fs::read(file).ok()?).into_owned()))
            .collect()
    }

    /// Waits until a mailbox has at least `count` mails, and returns them.
    pub async fn wait_for_mails(&self, address: &str, count: usize) -> anyhow::Result<Vec<String>> {
        let probe = async || Some(self.mailbox(address)).filter(|mails| mails.len() >= count);
        eventually(&format!("{count} mails for {address}"), probe).await
    }

    /// Waits until Postfix's queues are empty.
    pub async fn wait_for_empty_queues(&self) -> anyhow::Result<()> {
        let queues = ["incoming", "active", "deferred", "maildrop"]
            .map(|name| self.folder.path().join("queue").join(name));
        eventually("empty Postfix queues", async || {
            queues.iter().all(|queue| is_queue_empty(queue)).then_some(())
        })
        .await
    }

    /// Makes Postfix retry its queued mail immediately.
    pub fn flush(&self) -> anyhow::Result<()> {
        self.postfix("flush")
    }

    /// Runs `postfix reload`.
    pub fn reload(&self) -> anyhow::Result<()> {
        self.postfix("reload")
    }

    /// Kills one of Postfix's processes with SIGKILL, or kills all of them and restarts Postfix, as after a power
    /// failure. `choice` selects the victim, whose name is returned.
    pub async fn kill_process(&self, choice: usize) -> anyhow::Result<String> {
        let master = fs::read_to_string(self.folder.path().join("queue/pid/master.pid"))?.trim().to_owned();
        let children = Command::new("pgrep").args(["-l", "-P", &master]).output()?;
        let children = String::from_utf8(children.stdout)?;
        let children: Vec<(&str, &str)> = children.lines().filter_map(|line| line.split_once(' ')).collect();
        // Errors are ignored, since a process may have exited in the meantime.
        let kill = |ids: &[&str]| Command::new("kill").arg("-KILL").args(ids).stderr(Stdio::null()).status();
        if let Some((id, name)) = children.get(choice % (children.len() + 1)) {
            kill(&[id])?;
            return Ok((*name).to_owned());
        }
        let all: Vec<&str> =
            [master.as_str()].into_iter().chain(children.iter().map(|(id, _)| *id)).collect();
        kill(&all)?;
        eventually("Postfix's restart", async || self.postfix("start").ok()).await?;
        Ok("all of it".to_owned())
    }

    /// Makes Postfix deliver the gateway's mail to whichever of these hosts answers on the gateway's submission port.
    pub fn route_to_gateways(&self, gateways: &[IpAddr]) -> anyhow::Result<()> {
        let port = self.ports.gateway_submission.port();
        let destinations: Vec<String> =
            gateways.iter().map(|address| format!("[{address}]:{port}")).collect();
        for name in ["main.cf", "master.cf"] {
            let file = self.folder.path().join("postfix").join(name);
            let text = fs::read_to_string(&file)?;
            fs::write(&file, text.replace(&format!("[127.0.0.1]:{port}"), &destinations.join(",")))?;
        }
        self.postfix("reload")
    }

    /// Verifies a mail's DKIM signature as a receiving server would, and returns OpenDKIM's output.
    pub fn verify_dkim(&self, mail: &str) -> anyhow::Result<String> {
        self.signer.verify(mail)
    }

    /// A path in this server's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Changes one of its files, which is created if it is missing.
    pub fn edit(&self, name: &str, change: impl FnOnce(String) -> String) -> anyhow::Result<()> {
        let path = self.path(name);
        fs::create_dir_all(path.parent().context("no directory")?)?;
        fs::write(&path, change(fs::read_to_string(&path).unwrap_or_default()))?;
        // Postfix's tools wait for a file that has just been modified.
        Ok(fs::File::open(path)?.set_modified(std::time::UNIX_EPOCH)?)
    }

    /// A file from `ops/postfix`, with this server's ports.
    pub fn shipped_config(&self, name: &str) -> anyhow::Result<String> {
        config_files::shipped_config(name, self.folder.path(), &self.ports)
    }

    /// Kills OpenDKIM.
    pub fn stop_opendkim(&mut self) {
        self.signer.stop();
    }

    /// Restarts OpenDKIM with this change to its configuration.
    pub async fn reconfigure_opendkim(&mut self, from: &str, to: &str) -> anyhow::Result<()> {
        self.signer.reconfigure(self.ports.dkim, from, to).await
    }

    /// Returns Postfix's log so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("postfix.log")).unwrap_or_default()
    }

    fn postfix(&self, verb: &str) -> anyhow::Result<()> {
        let output =
            Command::new("postfix").arg("-c").arg(self.folder.path().join("postfix")).arg(verb).output();
        let output = output.context("postfix is missing: run `tools/setup test`")?;
        ensure!(
            output.status.success(),
            "postfix {verb}: {}\n{}",
            String::from_utf8_lossy(&output.stderr),
            self.log()
        );
        Ok(())
    }
}

impl Drop for MailServer {
    fn drop(&mut self) {
        if let Err(error) = self.postfix("stop") {
            eprintln!("{error:#}");
        }
        if let Some(dovecot) = &mut self.dovecot {
            // On SIGTERM, Dovecot also stops its child processes.
            let _ = Command::new("kill").arg(dovecot.id().to_string()).status();
            let _ = dovecot.wait();
        }
        if std::thread::panicking() {
            for name in ["postfix.log", "dovecot.log"] {
                let log = fs::read_to_string(self.folder.path().join(name)).unwrap_or_default();
                let skipped = log.lines().count().saturating_sub(LOG_TAIL_LINES);
                eprintln!("the end of {name}:");
                log.lines().skip(skipped).for_each(|line| eprintln!("{line}"));
            }
        }
    }
}

/// Returns whether no complete mail is below this queue directory. Postfix marks a complete file as executable by its
/// owner. Other files were never acknowledged, and killed processes leave them behind.
fn is_queue_empty(folder: &Path) -> bool {
    let is_complete = |path: &Path| path.metadata().is_ok_and(|file| file.mode() & 0o100 != 0);
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .all(|path| if path.is_dir() { is_queue_empty(&path) } else { !is_complete(&path) })
}

/// Looks `user` up in `/etc/passwd`.
fn uid_and_gid(user: &str) -> anyhow::Result<(u32, u32)> {
    let users = fs::read_to_string("/etc/passwd")?;
    let line = users.lines().find(|line| line.split(':').next() == Some(user));
    let fields: Vec<&str> = line.with_context(|| format!("there is no user {user}"))?.split(':').collect();
    match fields.as_slice() {
        [_, _, user, group, ..] => Ok((user.parse()?, group.parse()?)),
        _ => bail!("/etc/passwd: {fields:?}"),
    }
}

fn create_tls_certificate(folder: &Path) -> anyhow::Result<()> {
    let (key, certificate) = (folder.join("tls.pem"), folder.join("tls.crt"));
    let output = Command::new("openssl")
        .args([
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:prime256v1",
            "-nodes",
            "-subj",
            "/CN=localhost",
            "-addext",
            "subjectAltName=DNS:localhost",
            "-addext",
            "basicConstraints=CA:FALSE",
            "-keyout",
        ])
        .args([key.as_os_str(), "-out".as_ref(), certificate.as_os_str()])
        .output()?;
    ensure!(output.status.success(), "openssl: {}", String::from_utf8_lossy(&output.stderr));
    let mut chain = fs::File::options().append(true).open(&key)?;
    Ok(chain.write_all(&fs::read(certificate)?)?)
}
