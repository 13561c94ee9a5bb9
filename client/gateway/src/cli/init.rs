//! `fairpost-gateway init`.

use std::path::PathBuf;

use clap::Args;
use fairpost::internal::identification::OperatorId;
use fairpost_gateway::admin::init::{self, InitOptions};
use fairpost_gateway::services::user_certificate_ca::read_operator_id;

use super::ca::HsmArgs;
use super::output::print;
use super::{Exit, block_on, describe_error};

/// Create keys, a configuration and a database for a domain, and print the Postfix lines and DNS records.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway init --trust cluster.trust example.org\n\n\
                        It overwrites nothing, and leaves Postfix as it is: it writes a script, install.sh, that \
                        configures Postfix.")]
pub(super) struct Init {
    /// Your own mail domain, never a customer's: all mails and evidence show it.
    domain: String,
    /// Serve other firms: the new CA for customers may certify any address, so that it names none of them, and a new
    /// one needs no new CA.
    #[arg(long, conflicts_with = "ca")]
    provider: bool,
    /// Your name, for mails, pages and the new CAs [default: the domain].
    #[arg(long)]
    name: Option<String>,
    /// The operator ID of the new CAs, if you have one already [default: that of --recipient-ca, or the domain].
    #[arg(long, value_name = "DOMAIN", value_parser = read_operator_id, conflicts_with = "ca")]
    operator: Option<OperatorId>,
    /// The cluster's trust file.
    #[arg(long, value_name = "FILE")]
    trust: PathBuf,
    /// The directory of the CA for customers, which the cluster trusts [default: a new CA that the cluster's
    /// operators have to add; without --provider, it is restricted to the domain].
    #[arg(long, value_name = "DIR")]
    ca: Option<PathBuf>,
    /// The directory of the CA for recipients [default: that of --ca, or else a second new CA].
    #[arg(long, value_name = "DIR")]
    recipient_ca: Option<PathBuf>,
    #[command(flatten)]
    hsm: HsmArgs,
    /// Where keys and configuration go.
    #[arg(long, value_name = "DIR", default_value = "/etc/fairpost-gateway")]
    dir: PathBuf,
    /// Where the gateway keeps its database and files.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/fairpost-gateway")]
    data: PathBuf,
    /// Where the recovery key goes.
    #[arg(long, value_name = "FILE", default_value = "recovery.key")]
    recovery_out: PathBuf,
}

impl Init {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let Self { domain, provider, name, operator, trust, ca, recipient_ca, hsm, dir, data, recovery_out } =
            self;
        let options = InitOptions {
            domain,
            is_provider: provider,
            name,
            operator,
            trust,
            ca,
            recipient_ca,
            hsm: hsm.token(),
            directory: dir,
            data,
            recovery_key: recovery_out,
        };
        print(&init::run(&options)?)?;
        // The keys may be for another machine or for Kubernetes, so this is no failure.
        if let Err(error) = block_on(Box::pin(init::create_database(&options.data))) {
            print(&format!(
                "\nNo database was created ({}). Before the first start on this machine, run \
                 `fairpost-gateway migrate` as the gateway's user.\n",
                describe_error(&error)
            ))?;
        }
        Ok(Exit::Done)
    }
}
