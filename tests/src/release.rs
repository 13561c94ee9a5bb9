//! Locates and runs the binaries of a released version or of the current build, for upgrade tests.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::ensure;

use crate::{Cluster, CommandOutput, Settings, binary, eventually, run};

/// The commit of the release that tests upgrade from and downgrade to.
pub const RELEASED: &str = "8b220a6";
/// Like [`RELEASED`], for version 0.1.0-2, which runs one process per epoch.
pub const RELEASED_WITH_EPOCHS: &str = "2a01ecd";

/// The directory with one version's binaries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release(PathBuf);

impl Release {
    /// Returns the current build.
    pub fn today() -> Self {
        Self(binary("fairpostd").with_file_name(""))
    }

    /// Returns the binaries of a released commit, and builds them on first use. If this clone lacks the commit, prints
    /// a notice and returns `None`.
    pub fn of(commit: &str) -> anyhow::Result<Option<Self>> {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tools/released");
        let asked = Command::new(script).arg(commit).stderr(Stdio::inherit()).output()?;
        if asked.status.code() == Some(3) {
            println!("NOT TRIED: this clone does not have {commit}");
            return Ok(None);
        }
        ensure!(asked.status.success(), "tools/released {commit}: {}", asked.status);
        Ok(Some(Self(String::from_utf8(asked.stdout)?.trim_end().into())))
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
    pub async fn cluster(&self, settings: Settings) -> anyhow::Result<Cluster> {
        let mut cluster = Cluster::prepare_with(&self.program("fairpostctl"), settings, &[])?;
        cluster.nodes.iter_mut().for_each(|node| node.run_program(self.program("fairpostd")));
        (0..cluster.nodes.len()).try_for_each(|node| cluster.launch(node))?;
        let dir = cluster.path().display().to_string();
        let ceremony = ["key", "ceremony", "--timeout", "20", "--dir", &dir];
        let made = async || (self.run("fairpostctl", ceremony).await.ok()?.code == Some(0)).then_some(());
        eventually("the key ceremony", made).await?;
        cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust"))?;
        for node in 0..cluster.nodes.len() {
            cluster.ready(node).await?;
        }
        Ok(cluster)
    }
}
