//! Runs Debian's OpenDKIM with the shipped configuration, as the milter that signs Postfix's outgoing mail.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, ensure};
use tokio::net::TcpStream;

use super::config_files::read_shipped;
use crate::eventually;

const NOT_INSTALLED: &str = "opendkim is missing: run `tools/setup test`";

/// A running OpenDKIM with a newly generated key.
pub(super) struct Signer {
    folder: PathBuf,
    process: Child,
}

impl Signer {
    /// Starts OpenDKIM for these domains, with its files in `folder`.
    pub(super) async fn start(
        folder: &Path,
        address: SocketAddr,
        domains: &str,
        selector: &str,
    ) -> anyhow::Result<Self> {
        fs::create_dir(folder)?;
        let output = Command::new("opendkim-genkey").arg("-D").arg(folder).args(["-s", "fairpost"]).output();
        let output = output.context(NOT_INSTALLED)?;
        ensure!(output.status.success(), "opendkim-genkey: {}", String::from_utf8_lossy(&output.stderr));
        let record = txt_record(&fs::read_to_string(folder.join("fairpost.txt"))?);
        let keys = domains.split(", ").map(|domain| format!("{selector}._domainkey.{domain} {record}\n"));
        fs::write(folder.join("keys"), keys.collect::<String>())?;
        // OpenDKIM would otherwise refuse a key below a world-writable directory.
        let test_settings =
            format!("RequireSafeKeys no\nPidFile {0}/pid\nTestPublicKeys {0}/keys\n", folder.display());
        let shipped = read_shipped("opendkim.conf")?
            .replace("inet:8891@127.0.0.1", &format!("inet:{}@{}", address.port(), address.ip()))
            .replace("%:fairpost:", &format!("%:{selector}:"))
            .replace("/etc/dkimkeys", &folder.display().to_string());
        fs::write(folder.join("sign.conf"), test_settings + &shipped)?;
        fs::write(
            folder.join("verify.conf"),
            format!("Mode v\nTestPublicKeys {}\n", folder.join("keys").display()),
        )?;
        let mut command = Command::new("opendkim");
        command.args(["-f", "-x"]).arg(folder.join("sign.conf")).stdin(Stdio::null());
        let signer = Self { folder: folder.to_owned(), process: command.spawn().context(NOT_INSTALLED)? };
        eventually("OpenDKIM's milter port", async || TcpStream::connect(address).await.ok().map(|_| ()))
            .await?;
        Ok(signer)
    }

    pub(super) fn stop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Replaces `from` by `to` in OpenDKIM's configuration, and restarts it.
    pub(super) async fn reconfigure(
        &mut self,
        address: SocketAddr,
        from: &str,
        to: &str,
    ) -> anyhow::Result<()> {
        let file = self.folder.join("sign.conf");
        fs::write(&file, fs::read_to_string(&file)?.replace(from, to))?;
        self.stop();
        self.process = Command::new("opendkim").args(["-f", "-x"]).arg(file).stdin(Stdio::null()).spawn()?;
        eventually("OpenDKIM's milter port", async || TcpStream::connect(address).await.ok().map(drop)).await
    }

    /// Verifies a mail's signature against these domains' public keys, and returns OpenDKIM's output.
    pub(super) fn verify(&self, mail: &str) -> anyhow::Result<String> {
        let file = self.folder.join("mail");
        fs::write(&file, mail)?;
        let output = Command::new("opendkim")
            .arg("-x")
            .arg(self.folder.join("verify.conf"))
            .arg("-t")
            .arg(&file)
            .arg("-v")
            .output()?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl Drop for Signer {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Extracts the TXT record from a BIND zone file, by joining the quoted strings.
fn txt_record(zone: &str) -> String {
    zone.split('"').skip(1).step_by(2).collect()
}
