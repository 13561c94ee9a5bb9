//! `fairpost-gateway customer`: the identities that the gateway keeps for customers.

mod close;
mod remove;
mod sign_out;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::{Args, Subcommand};
use fairpost::{Identity, address};
use fairpost_gateway::Gateway;
use fairpost_gateway::store::customers::Customer;
use serde::Serialize;

use super::output::{OutputFormat, print};
use super::{Configured, Exit, block_on, create_secret};

/// The version of the JSON form.
const VERSION: u32 = 1;

/// Manage customers' identities (keys and certificates), which are created with their first mail and renewed
/// automatically.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    List(List),
    Export(Export),
    Replace(ReplaceKeys),
    Close(close::Close),
    Remove(remove::Remove),
    SignOut(sign_out::SignOut),
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        match self {
            Self::List(verb) => verb.run(),
            Self::Export(verb) => verb.run(),
            Self::Replace(verb) => verb.run(),
            Self::Close(verb) => verb.run(),
            Self::Remove(verb) => verb.run(),
            Self::SignOut(verb) => verb.run(),
        }
    }
}

/// List the customers who have an identity, and when its certificate expires.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer list")]
pub(super) struct List {
    #[command(flatten)]
    config: Configured,
    #[command(flatten)]
    form: OutputFormat,
}

#[derive(Debug, Serialize)]
struct Report {
    version: u32,
    customers: Vec<Shown>,
}

#[derive(Debug, Serialize)]
struct Shown {
    address: String,
    created: String,
    renewed: String,
    ends: String,
    /// None if a cluster did not answer.
    revoked: Option<bool>,
}

impl From<(Customer, Option<bool>)> for Shown {
    fn from((customer, revoked): (Customer, Option<bool>)) -> Self {
        let Customer { address, created, renewed, ends, .. } = customer;
        let [created, renewed, ends] = [created, renewed, ends].map(|time| time.to_string());
        Self { address: address.to_string(), created, renewed, ends, revoked }
    }
}

impl List {
    fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read()?;
        let customers = block_on(async { Gateway::open(config).await?.customers.list().await })?;
        let report = Report { version: VERSION, customers: customers.into_iter().map(Shown::from).collect() };
        self.form.print(&report, |report| {
            let line = |Shown { address, ends, revoked, .. }: &Shown| match revoked {
                Some(true) => format!("{address}  revoked; the next mail gets a new key and certificate\n"),
                Some(false) => format!("{address}  certified until {ends}\n"),
                None => format!("{address}  certified until {ends}; not checked for revocation\n"),
            };
            report.customers.iter().map(line).collect()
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
    config: Configured,
    /// The customer.
    address: String,
    /// The file; it must not exist. Only its owner may read it.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

impl Export {
    fn run(self) -> anyhow::Result<Exit> {
        let (config, address) = (self.config.read()?, address::read(&self.address)?);
        let identity = block_on(async { Gateway::open(config).await?.customers.stored(&address).await })?;
        let identity = identity.with_context(|| {
            format!(
                "{address} has no identity (key and certificate) here: one is created with the first mail"
            )
        })?;
        create_secret(&self.out, identity.to_secret_text()?.as_bytes())?;
        let _ = writeln!(std::io::stderr(), "{}: the identity of {address}", self.out.display());
        Ok(Exit::Done)
    }
}

/// Give a customer new keys, and print the old certificate, with which the cluster can revoke them.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer replace anna@example.org > anna.crt\n\n\
    Running gateways use the new identity from the next mail on, and keep the old one for the mails that were sealed \
    with it. If the old keys were stolen, revoke them too: `fairpostctl cert revoke`.")]
pub(super) struct ReplaceKeys {
    #[command(flatten)]
    config: Configured,
    /// The customer.
    address: String,
}

impl ReplaceKeys {
    fn run(self) -> anyhow::Result<Exit> {
        let (config, address) = (self.config.read()?, address::read(&self.address)?);
        let old = block_on(async { Gateway::open(config).await?.customers.replace(&address).await })?;
        let old = old.with_context(|| {
            format!(
                "{address} has no identity (key and certificate) here: one is created with the first mail"
            )
        })?;
        print(&certificates(&old)?)?;
        let (address, ends) = (old.address(), old.chain()?.not_after());
        let _ = writeln!(
            std::io::stderr(),
            "{address} has a new identity (key and certificate). The old certificate is valid until {ends}, unless it \
             is revoked."
        );
        Ok(Exit::Done)
    }
}

/// An identity's certificate chain in PEM.
fn certificates(identity: &Identity) -> anyhow::Result<String> {
    /// The input bytes for a line of 64 characters (RFC 7468 §2).
    const LINE: usize = 48;
    let pem = |der: &[u8]| {
        let lines: String = der.chunks(LINE).map(|line| BASE64_STANDARD.encode(line) + "\n").collect();
        format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
    };
    Ok(identity.chain()?.certificates().iter().map(|der| pem(der)).collect())
}
