//! Runs `fairpostctl`, of the current build or of a release.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;

use crate::release::Release;
use crate::{Cluster, CommandOutput, binary, run};

/// An invocation of `fairpostctl`.
#[must_use]
#[derive(Debug)]
pub struct Ctl {
    program: PathBuf,
    arguments: Vec<OsString>,
    input: Vec<u8>,
}

/// Prepares to run the current build's `fairpostctl` with exactly these arguments.
pub fn ctl<A: AsRef<OsStr>>(arguments: impl IntoIterator<Item = A>) -> Ctl {
    Ctl { program: binary("fairpostctl"), arguments: Vec::new(), input: Vec::new() }.args(arguments)
}

impl Ctl {
    pub fn args<A: AsRef<OsStr>>(mut self, arguments: impl IntoIterator<Item = A>) -> Self {
        self.arguments.extend(arguments.into_iter().map(|argument| argument.as_ref().to_owned()));
        self
    }

    /// Adds the cluster's directory, and a longer timeout than the default: on a busy machine, a member that is silent
    /// for a few seconds is not down.
    pub fn cluster(self, cluster: &Cluster) -> Self {
        self.args(["--timeout", "20", "--dir"]).args([cluster.path()])
    }

    pub fn release(self, release: &Release) -> Self {
        Self { program: release.program("fairpostctl"), ..self }
    }

    pub fn stdin(self, input: &[u8]) -> Self {
        Self { input: input.to_vec(), ..self }
    }

    /// Fails only if the command does not start, or times out.
    pub async fn output(&self) -> anyhow::Result<CommandOutput> {
        run(&self.program.display().to_string(), &self.arguments, &self.input).await
    }

    /// Returns standard output. Fails unless the command succeeds.
    pub async fn stdout(&self) -> anyhow::Result<Vec<u8>> {
        let output = self.output().await?;
        ensure!(output.code == Some(0), "fairpostctl {:?}: {output:?}", self.arguments);
        Ok(output.out)
    }

    /// Asserts the exit code, and returns standard output followed by standard error.
    #[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    pub async fn expect(&self, code: i32) -> String {
        let output = self.output().await.unwrap();
        assert_eq!(output.code, Some(code), "fairpostctl {:?}: {output:?}", self.arguments);
        String::from_utf8(output.out).unwrap() + &output.err
    }

    /// For a test that connects the standard streams itself, or signals the process.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments);
        command
    }

    /// Like [`Self::command`], as the last arguments of a wrapper such as `env`.
    pub fn wrapped_command(&self, wrapper: &str, wrapper_arguments: &[&str]) -> Command {
        let mut command = Command::new(wrapper);
        command.args(wrapper_arguments).arg(&self.program).args(&self.arguments);
        command
    }
}
