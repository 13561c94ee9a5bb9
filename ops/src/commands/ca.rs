//! `fairpostctl ca`: a certification authority for development.

use std::fmt::Display;
use std::fs::File;
use std::io::Read as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Parser;
use fairpost::internal::{address, certificates};
use fairpost::{Address, ca};
use fairpost_common::output::print;
use fairpost_ops::{operator, revocation, settings};

use crate::RunCommand;

/// Run a certificate authority (CA) for development.
#[derive(Debug, Parser)]
pub(crate) enum Ca {
    /// Create a development CA.
    #[command(after_help = "Example:\n  fairpostctl ca init --dir ca --name \"Example CA\"")]
    Init {
        /// The directory for ca.crt and ca.key.
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// The subject name of the CA's certificate.
        #[arg(long, default_value = "Fairpost development CA")]
        name: String,
        /// Name-constrain the CA to this mail domain, or with a leading dot to its subdomains; it is trusted for no
        /// other address. Repeatable.
        #[arg(long = "domain", value_name = "DOMAIN", value_parser = parse_domain)]
        domains: Vec<String>,
    },
    /// Issue a certificate for an address; the PEM goes to standard output.
    #[command(
        after_help = "Example:\n  fairpostctl ca issue --ca demo/ca --address anna@example.org --csr anna.csr > anna.crt"
    )]
    Issue {
        /// The directory with ca.crt and ca.key.
        #[arg(long, value_name = "DIR")]
        ca: PathBuf,
        /// The mail address to certify.
        #[arg(long)]
        address: String,
        /// The certificate request, in PEM or DER.
        #[arg(long, value_name = "FILE")]
        csr: PathBuf,
        /// Validity period, in days.
        #[arg(long, default_value_t = 365)]
        days: u32,
    },
    /// Approve the revocation of a certificate that this CA issued; an operator submits the approval with `fairpostctl
    /// cert revoke`.
    #[command(
        after_help = "Example:\n  fairpostctl ca revoke --ca demo/ca --cluster cluster.trust anna.crt > anna.revocation"
    )]
    Revoke {
        /// The directory with ca.crt and ca.key.
        #[arg(long, value_name = "DIR")]
        ca: PathBuf,
        /// The cluster's trust file.
        #[arg(long, value_name = "FILE", env = "FAIRPOSTCTL_CLUSTER")]
        cluster: PathBuf,
        /// The certificate.
        certificate: PathBuf,
    },
}

/// Parses a domain, and normalizes it as in a certificate's addresses.
fn parse_domain(text: &str) -> Result<String, String> {
    let (dot, name) = text.strip_prefix('.').map_or(("", text), |name| (".", name));
    let invalid_domain = || {
        "expected a mail domain such as example.org, or .example.org for all its subdomains; write internationalized \
         names in Punycode (xn--)"
            .to_owned()
    };
    let address =
        Address::parse(&format!("nobody@{}", name.to_ascii_lowercase())).map_err(|_| invalid_domain())?;
    address.as_str().strip_prefix("nobody@").map(|name| format!("{dot}{name}")).ok_or_else(invalid_domain)
}

impl RunCommand for Ca {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Init { dir, name, domains } => {
                ca::Ca::new(&dir).init(&name, &domains, fairpost::now())?;
                print(&format!("{}\n", dir.join("ca.crt").display()))?;
            }
            Self::Revoke { ca, cluster, certificate } => {
                let cluster = settings::read_trust(&cluster)?.cluster();
                let mut approved = revocation::read(&certificate, cluster)?;
                approved.approve(&operator::read_key(&ca.join(ca::KEY))?);
                print(&revocation::text(&approved))?;
            }
            Self::Issue { ca, address, csr, days } => {
                let csr_error = |error: &dyn Display| anyhow!("{}: {error}", csr.display());
                let mut file = Vec::new();
                File::open(&csr)
                    .and_then(|csr| csr.take(certificates::MAX_BYTES as u64 + 1).read_to_end(&mut file))
                    .map_err(|error| csr_error(&error))?;
                let request = certificates::read_request(&file).map_err(|error| csr_error(&error))?;
                print(&ca::Ca::new(&ca).issue_for_request(
                    &address::read(&address)?,
                    &request,
                    days,
                    fairpost::now(),
                )?)?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}
