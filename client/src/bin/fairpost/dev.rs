//! `fairpost dev`: a cluster to develop against.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;
use fairpost::sandbox::{Sandbox, Settings, output, sibling};
use fairpost::{Identity, interrupt, trust};

use crate::exit::Exit;
use crate::files::{block_on, named};
use crate::output::OutputFormat;

/// Run a cluster to develop against: four servers on loopback, a trust file and two identities.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  fairpost dev --dir dev\n  fairpost dev -- cargo test\n\n\
                        When the cluster is ready, it prints variables with the files' paths, and writes them to \
                        DIR/env for a shell. With -o json it prints one line. Ctrl-C or SIGTERM stops the servers.\n\n\
                        A deadline may be as short as one second, and a mail expires three seconds after it. All \
                        keys lie in one directory, so the proofs are good only for tests. Requires fairpostd and \
                        fairpostctl in the same directory as this program.")]
pub(crate) struct Dev {
    /// Keep all files in this directory, and continue with them at the next start [default: a temporary directory,
    /// removed at the end].
    #[arg(long, value_name = "DIR", value_parser = named())]
    dir: Option<PathBuf>,
    #[command(flatten)]
    form: OutputFormat,
    /// Run this command with the variables instead of printing them. Then stop, and exit with its code.
    #[arg(last = true)]
    command: Vec<OsString>,
}

impl Dev {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let code = block_on(async {
            tokio::select! {
                biased;
                ended = interrupt::wait() => {
                    ended?;
                    ensure!(self.command.is_empty(), "interrupted before the command had ended");
                    Ok(0)
                }
                code = Box::pin(self.serve()) => code,
            }
        })?;
        std::process::exit(code)
    }

    async fn serve(&self) -> anyhow::Result<i32> {
        let sandbox = Sandbox::open(self.dir.as_deref(), "fairpost-dev")?;
        say!("Starting a development cluster in {}.", sandbox.path().display());
        let _servers = sandbox.start_cluster().await?;
        add_user(&sandbox, "anna", "anna@example.org").await?;
        add_user(&sandbox, "ben", "ben@example.net").await?;
        let trust_file = sandbox.file("cluster/cluster.trust");
        let trust = trust::load(Path::new(&trust_file))?;
        let server = trust.view().members().first().map(|member| member.address.to_string());
        let settings = Settings(vec![
            ("cluster", trust_file),
            ("sender", sandbox.file("anna.id")),
            ("recipient", sandbox.file("ben.id")),
            ("recipient_card", sandbox.file("ben.card")),
            ("ca", sandbox.file("cluster/ca")),
            ("server", server.unwrap_or_default()),
        ]);
        sandbox.publish(&settings)?;
        if self.command.is_empty() {
            self.form.print_line(&settings.json(), |_| settings.exports())?;
            say!("The cluster is ready. Ctrl-C stops it.");
        }
        settings.run(&self.command).await
    }
}

async fn add_user(sandbox: &Sandbox, name: &str, address: &str) -> anyhow::Result<()> {
    let path = sandbox.path().join(format!("{name}.id"));
    if !path.try_exists()? {
        let arguments = ["identity", "new", address, "--ca", "cluster/ca", "--out"];
        output(sibling("fairpost")?.args(arguments).arg(&path).current_dir(sandbox.path())).await?;
    }
    Ok(std::fs::write(path.with_extension("card"), Identity::load(&path)?.card(fairpost::now())?)?)
}
