//! Locates and runs the binaries of a released version or of the current build, for upgrade tests.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use crate::{Cluster, CommandOutput, Settings, binary, ctl, eventually, run};

/// The commit of the latest release.
pub const LATEST: &str = "a48bc92";

/// The directory with one version's binaries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release(PathBuf);

impl Release {
    /// Returns the current build.
    pub fn current_build() -> Self {
        Self(binary("fairpostd").with_file_name(""))
    }

    /// Returns the binaries of a released commit, and builds them on first use. Fails if they can't be built.
    pub fn from_commit(commit: &str) -> anyhow::Result<Self> {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tools/released");
        let built = Command::new(script).arg(commit).output()?;
        ensure!(
            built.status.success(),
            "release {commit} can't be built, so nothing was tested with it:\n{}",
            String::from_utf8_lossy(&built.stderr)
        );
        Ok(Self(String::from_utf8(built.stdout)?.trim_end().into()))
    }

    /// Returns the path of one of the binaries.
    pub fn program(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Runs one of the binaries to completion.
    pub async fn run<A: AsRef<OsStr>>(
        &self,
        name: &str,
        arguments: impl IntoIterator<Item = A>,
    ) -> anyhow::Result<CommandOutput> {
        run(&self.program(name).display().to_string(), arguments, b"").await
    }

    /// Starts servers of this version, and runs their key ceremony.
    pub async fn start_cluster(&self, settings: Settings) -> anyhow::Result<Cluster> {
        let mut cluster = Cluster::prepare_with(self, settings, &[])?;
        cluster.nodes.iter_mut().for_each(|node| node.set_program(self.program("fairpostd")));
        cluster.launch_each(0..cluster.nodes.len())?;
        let ceremony = ctl(["key", "ceremony"]).cluster(&cluster).release(self);
        let run_ceremony = async || ceremony.stdout().await.ok();
        eventually("the key ceremony", run_ceremony).await?;
        cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust"))?;
        cluster.wait_each_ready(0..cluster.nodes.len()).await?;
        Ok(cluster)
    }
}
