//! A directory with a cluster to develop against, for `fairpost dev` and the gateway's demo. Not part of the SDK.
//!
//! # Guarantees
//!
//! - A directory is used only if it is empty or the same command has made it, and by one process at a time. Its keys
//!   and proofs are kept, unless it is a temporary one, which is removed even after SIGKILL.
//! - The file `env` appears, whole, when everything is ready, and is removed at the end.
//!
//! The tests are in `tests/tests/e2e/demo.rs`.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, bail, ensure};
use tempfile::TempDir;
use tokio::process::Command;

use super::local_cluster::{
    COUNT, Reaper, Servers, clear_settings, free_base_port, hide_from_git, sibling_program,
};
use crate::files::secret_file;
use crate::pki::trust;

const READY_FILE: &str = "env";

/// The directory, locked for this process.
pub struct Sandbox {
    path: PathBuf,
    _lock: File,
    _temporary: Option<(TempDir, Reaper)>,
}

impl Sandbox {
    /// Opens `directory`, or a temporary one, for the command `name`.
    pub fn open(directory: Option<&Path>, name: &str) -> anyhow::Result<Self> {
        let (path, temporary) = match directory {
            Some(directory) => (directory.to_owned(), None),
            None => {
                let temporary = tempfile::Builder::new().prefix(&format!("{name}-")).tempdir()?;
                let reaper = Reaper::of_directory(&temporary)?;
                (temporary.path().to_owned(), Some((temporary, reaper)))
            }
        };
        let lock = lock(&path, name).with_context(|| path.display().to_string())?;
        let sandbox = Self { path: path.canonicalize()?, _lock: lock, _temporary: temporary };
        sandbox.remove_ready_file();
        Ok(sandbox)
    }

    /// Its absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The absolute path of a file in it, as a setting's value.
    pub fn file(&self, name: &str) -> String {
        self.path.join(name).display().to_string()
    }

    /// Starts the `COUNT` servers of the cluster in the subdirectory `cluster`, which it creates if necessary, and
    /// waits until they are ready.
    pub async fn start_cluster(&self) -> anyhow::Result<Servers> {
        let fairpostctl = async |line: &str| {
            output(sibling("fairpostctl")?.args(line.split(' ')).current_dir(&self.path)).await
        };
        let deadline_args = "--shortest-lifetime-s 1 --grace-ms 3000";
        let port = free_base_port(COUNT)?;
        fairpostctl(&format!(
            "init --if-missing --dir cluster --nodes {COUNT} --base-port {port} {deadline_args}"
        ))
        .await?;
        let mut servers = Servers::default();
        for number in 1..=COUNT {
            servers.start(&self.path.join("cluster"), &format!("n{number}"), &self.path)?;
        }
        let trust_file = self.path.join("cluster/cluster.trust");
        if !trust_file.try_exists()? {
            fairpostctl("key ceremony --dir cluster").await?;
        }
        servers.ready(&trust::load(&trust_file)?).await?;
        Ok(servers)
    }

    /// Writes the settings to the ready file, whose existence tells scripts that the cluster can be used.
    pub fn publish(&self, settings: &Settings) -> anyhow::Result<()> {
        Ok(secret_file::replace(&self.path.join(READY_FILE), &settings.exports())?)
    }

    /// Tells scripts that the cluster can't be used any more.
    pub fn remove_ready_file(&self) {
        let _ = fs::remove_file(self.path.join(READY_FILE));
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.remove_ready_file();
    }
}

/// The lock file also marks the directory as this command's.
fn lock(directory: &Path, name: &str) -> anyhow::Result<File> {
    fs::create_dir_all(directory)?;
    let path = directory.join(format!("{name}.lock"));
    let is_new = !path.try_exists()?;
    ensure!(
        !is_new || fairpost_common::container_environment::first_entry(directory)?.is_none(),
        "the directory is not empty, and this command has not made it: choose another one"
    );
    let file = File::create(path)?;
    if is_new {
        hide_from_git(directory)?;
    }
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => {
            bail!("another process runs in this directory: stop it, or choose another one")
        }
        Err(fs::TryLockError::Error(error)) => Err(error.into()),
    }
}

/// The paths and addresses that a program needs to use the cluster. Each name is a JSON key and, in upper case after
/// `FAIRPOST_`, an environment variable.
pub struct Settings(pub Vec<(&'static str, String)>);

impl Settings {
    /// Commands for a POSIX shell.
    pub fn exports(&self) -> String {
        self.variables()
            .map(|(name, value)| format!("export {name}='{}'\n", value.replace('\'', r"'\''")))
            .collect()
    }

    /// The output of `-o json`.
    pub fn json(&self) -> serde_json::Value {
        let values = self.0.iter().map(|(name, value)| (*name, serde_json::Value::from(value.as_str())));
        values.chain([("version", 1.into())]).collect()
    }

    /// Runs a program with the variables, beside servers that are ready: see `wrapped_command::run`.
    pub async fn run(&self, command: &[OsString]) -> anyhow::Result<i32> {
        let running = super::wrapped_command::run(command, |ready| {
            let _ = ready.send(Self(self.0.clone()));
            std::future::pending()
        });
        Box::pin(running).await
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = (String, &String)> {
        self.0.iter().map(|(name, value)| (format!("FAIRPOST_{}", name.to_uppercase()), value))
    }
}

/// A command for a program in this executable's directory, without the user's settings, which would redirect it.
pub fn sibling(name: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(sibling_program(name)?);
    clear_settings(command.as_std_mut());
    Ok(command)
}

/// Runs a command, which must exit with 0, and returns its standard output.
pub async fn output(command: &mut Command) -> anyhow::Result<String> {
    let name = command.as_std().get_program().to_string_lossy().into_owned();
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let child = command.spawn().with_context(|| name.clone())?;
    let _reaper = child.id().map(Reaper::of).transpose()?;
    let output = Box::pin(child.wait_with_output()).await?;
    ensure!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
