//! The programs of one version.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::ensure;

use crate::{Cluster, Ended, Settings, binary, eventually, run};

/// The released version that one can come from, and go back to.
pub const RELEASED: &str = "8b220a6";
/// The same for version 0.1.0-2, which runs a process for each epoch.
pub const RELEASED_WITH_EPOCHS: &str = "2a01ecd";

/// Where the programs of one version are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release(PathBuf);

impl Release {
    /// Those of today.
    pub fn today() -> Self {
        Self(binary("fairpostd").with_file_name(""))
    }

    /// Those of a released commit, compiled now if that was never done here; none, and a line that says why, if this
    /// clone does not have it.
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

    /// Where one of the programs is.
    pub fn program(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// How one of the programs ended.
    pub async fn run<A: AsRef<OsStr>>(
        &self,
        name: &str,
        arguments: impl IntoIterator<Item = A>,
    ) -> anyhow::Result<Ended> {
        run(&self.program(name).display().to_string(), arguments, b"").await
    }

    /// Four servers of this version with a key that they have made together.
    pub async fn cluster(&self, settings: Settings) -> anyhow::Result<Cluster> {
        let mut cluster = Cluster::prepare_with(&self.program("fairpostctl"), settings, &[])?;
        cluster.nodes.iter_mut().for_each(|node| node.run_program(self.program("fairpostd")));
        (0..4).try_for_each(|node| cluster.launch(node))?;
        let dir = cluster.path().display().to_string();
        let ceremony = ["key", "ceremony", "--timeout", "20", "--dir", &dir];
        let made = async || (self.run("fairpostctl", ceremony).await.ok()?.code == Some(0)).then_some(());
        eventually("the key ceremony", made).await?;
        cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust"))?;
        for node in 0..4 {
            cluster.ready(node).await?;
        }
        Ok(cluster)
    }
}
