//! `fairpost-gateway customer`: the identities that the gateway keeps for customers.

mod close;
mod remove;
mod reopen;
mod replace;
mod sign_out;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::{Args, Subcommand};
use fairpost::internal::address;
use fairpost::{Address, Identity};
use fairpost_gateway::delivery::gateway::Gateway;
use fairpost_gateway::services::journal::Action;
use fairpost_gateway::storage::store::customers::Customer;
use serde::Serialize;

use super::output::OutputFormat;
use super::{ConfigArgs, Exit, block_on, create_secret_file};

const JSON_VERSION: u32 = 1;

/// Manage customers' identities (keys and certificates), which are created with their first mail and renewed
/// automatically.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    List(List),
    Export(Export),
    Replace(replace::ReplaceKeys),
    Close(close::Close),
    Reopen(reopen::Reopen),
    Remove(remove::Remove),
    SignOut(sign_out::SignOut),
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        match self {
            Self::List(command) => command.run(),
            Self::Export(command) => command.run(),
            Self::Replace(command) => command.run(),
            Self::Close(command) => command.run(),
            Self::Reopen(command) => command.run(),
            Self::Remove(command) => command.run(),
            Self::SignOut(command) => command.run(),
        }
    }
}

/// List the customers who have an identity, and when its certificate expires.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer list")]
pub(super) struct List {
    #[command(flatten)]
    config: ConfigArgs,
    #[command(flatten)]
    form: OutputFormat,
}

#[derive(Debug, Serialize)]
struct Report {
    version: u32,
    customers: Vec<CustomerRow>,
}

#[derive(Debug, Serialize)]
struct CustomerRow {
    address: String,
    created: String,
    renewed: String,
    /// When the certificate expires.
    ends: String,
    /// None if a cluster did not answer.
    revoked: Option<bool>,
    ca_removed: bool,
}

impl CustomerRow {
    fn new(customer: Customer, revoked: Option<bool>, ca_removed: bool) -> Self {
        let Customer { address, created, renewed, ends: expires_at, .. } = customer;
        let [created, renewed, expires_at] = [created, renewed, expires_at].map(|time| time.to_string());
        Self { address: address.to_string(), created, renewed, ends: expires_at, revoked, ca_removed }
    }
}

impl List {
    fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read()?;
        let customers = block_on(Box::pin(async {
            let gateway = Gateway::open_existing(config).await?;
            let rows = gateway.customers.list().await?.into_iter().map(|(customer, revoked)| {
                let ca_removed = gateway.customers.has_removed_ca(&customer);
                CustomerRow::new(customer, revoked, ca_removed)
            });
            Ok(rows.collect())
        }))?;
        self.form.print(&Report { version: JSON_VERSION, customers }, |report| {
            let render_row =
                |CustomerRow { address, ends: expires_at, revoked, ca_removed, .. }: &CustomerRow| {
                    match revoked {
                        _ if *ca_removed => {
                            format!(
                                "{address}  a cluster has removed its CA; a new CA will certify new keys\n"
                            )
                        }
                        Some(true) => {
                            format!("{address}  revoked; the next mail gets a new key and certificate\n")
                        }
                        Some(false) => format!("{address}  certified until {expires_at}\n"),
                        None => {
                            format!("{address}  certified until {expires_at}; not checked for revocation\n")
                        }
                    }
                };
            report.customers.iter().map(render_row).collect()
        })?;
        Ok(Exit::Done)
    }
}

/// Export a customer's identity to a file for the `fairpost` command, for example when the customer leaves or a court
/// asks for proofs.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer export anna@example.org --out anna.id\n\n\
                        Whoever has the file can write and accept certified mail in the customer's name.")]
pub(super) struct Export {
    #[command(flatten)]
    config: ConfigArgs,
    /// The customer.
    address: String,
    /// The file; it must not exist. Only its owner may read it.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

impl Export {
    fn run(self) -> anyhow::Result<Exit> {
        let (config, address) = (self.config.read()?, address::read(&self.address)?);
        let identity = block_on(Box::pin(async {
            let gateway = Gateway::open_existing(config).await?;
            Action::new("customer export", &address).record(gateway.store.database()).await?;
            gateway.customers.stored(&address).await
        }))?;
        let identity = identity.with_context(|| no_identity_message(&address))?;
        create_secret_file(&self.out, identity.to_secret_text()?.as_bytes())?;
        let _ = writeln!(std::io::stderr(), "{}: the identity of {address}", self.out.display());
        Ok(Exit::Done)
    }
}

fn no_identity_message(address: &Address) -> String {
    format!("{address} has no identity (key and certificate) here: one is created with the first mail")
}

/// An identity's certificate chain in PEM.
fn chain_pem(identity: &Identity) -> anyhow::Result<String> {
    /// The input bytes for a line of 64 characters (RFC 7468 §2).
    const BYTES_PER_LINE: usize = 48;
    let pem = |der: &[u8]| {
        let lines: String =
            der.chunks(BYTES_PER_LINE).map(|line| BASE64_STANDARD.encode(line) + "\n").collect();
        format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
    };
    Ok(identity.chain()?.certificates().iter().map(|der| pem(der)).collect())
}
