//! `fairpost dev`: a cluster to develop against.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use fairpost::ca::{self, Ca, Role};
use fairpost::internal::sandbox::{Sandbox, Settings};
use fairpost::internal::wrapped_command;
use fairpost::{Address, Identity, trust};
use tokio::sync::oneshot;

use crate::exit::Exit;
use crate::files::{block_on, named};
use crate::output::OutputFormat;

const SECONDS_PER_DAY: u64 = 86_400;

/// Run a cluster to develop against: four servers on loopback, a trust file and two identities.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  fairpost dev --dir dev\n  fairpost dev -- cargo test\n\n\
                        When the cluster is ready, it prints variables with the files' paths, and writes them to \
                        DIR/env for a shell. With -o json it prints one line. Without a command, Ctrl-C or SIGTERM \
                        stops the servers.\n\n\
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
    /// Run this command with the variables instead of printing them. Ctrl-C, SIGTERM and SIGHUP then go to it. When it
    /// has ended, stop, and exit with its code.
    #[arg(last = true)]
    command: Vec<OsString>,
}

impl Dev {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        std::process::exit(block_on(wrapped_command::run(&self.command, |ready| self.serve(ready)))?)
    }

    async fn serve(&self, ready: oneshot::Sender<Settings>) -> anyhow::Result<()> {
        let sandbox = Sandbox::open(self.dir.as_deref(), "fairpost-dev")?;
        say!("Starting a development cluster in {}.", sandbox.path().display());
        let _servers = sandbox.start_cluster().await?;
        add_user(&sandbox, "anna", "anna@example.org")?;
        add_user(&sandbox, "ben", "ben@example.net")?;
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
        let _ = ready.send(settings);
        std::future::pending().await
    }
}

/// Creates the identity if it is missing, and certifies it for as long as the CA lasts.
fn add_user(sandbox: &Sandbox, name: &str, address: &str) -> anyhow::Result<()> {
    let path = sandbox.path().join(format!("{name}.id"));
    let ca_directory = sandbox.path().join("cluster/ca");
    let is_new = !path.try_exists()?;
    let now = fairpost::now();
    let mut identity =
        if is_new { Identity::generate(Address::parse(address)?) } else { Identity::load(&path)? };
    let authority = Ca::new(&ca_directory);
    let ca_expires_at = authority.anchor()?.not_after().seconds();
    // Certificates last whole days, so one that ends within a day of its CA can't be extended.
    if !identity.chain().is_ok_and(|chain| chain.not_after().seconds() + SECONDS_PER_DAY >= ca_expires_at) {
        let days = u32::try_from(ca_expires_at.saturating_sub(now.seconds() + 1) / SECONDS_PER_DAY)?;
        let certificate =
            authority.issue(identity.address(), &identity.verifying_key(), Role::User, days, now);
        let certificate = certificate.context("cannot certify the identities: start in a new directory")?;
        identity
            .install(&(certificate + &std::fs::read_to_string(ca_directory.join(ca::CERTIFICATE))?), now)?;
        if is_new { identity.create(&path) } else { identity.save(&path) }?;
    }
    Ok(std::fs::write(path.with_extension("card"), identity.card(now)?)?)
}
