//! `fairpost-gateway ca`.

use std::path::PathBuf;

use clap::Args;
use fairpost_gateway::user_certificate_ca::{self, HsmToken};

use super::Exit;
use super::output::print;

/// Create a CA for customers or recipients, optionally with its key in an HSM.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  fairpost-gateway ca --dir customers-ca --name \"Example Post\" --domain example.org\n\n\
                        The cluster's operators have to add its ca.crt before the gateway can use it."
)]
pub(super) struct NewCa {
    /// The new CA's directory.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Its name, which delivery certificates show.
    #[arg(long)]
    name: String,
    /// Restrict it to this mail domain. Repeat it for each customer domain; leave it out for the recipients' CA.
    #[arg(long = "domain", value_name = "DOMAIN")]
    domains: Vec<String>,
    #[command(flatten)]
    hsm: HsmArgs,
}

#[derive(Debug, Args)]
pub(super) struct HsmArgs {
    /// Have an HSM generate and keep the key of each new CA, through this PKCS#11 library.
    #[arg(long, value_name = "FILE", requires_all = ["pkcs11_token", "pkcs11_pin_file"])]
    pkcs11_module: Option<PathBuf>,
    /// The label of the PKCS#11 token.
    #[arg(long, value_name = "LABEL", requires = "pkcs11_module")]
    pkcs11_token: Option<String>,
    /// A file with the token's PIN, mode 0600. The gateway reads it from the same place.
    #[arg(long, value_name = "FILE", requires = "pkcs11_module")]
    pkcs11_pin_file: Option<PathBuf>,
}

impl HsmArgs {
    pub(super) fn token(self) -> Option<HsmToken> {
        Some(HsmToken {
            module: self.pkcs11_module?,
            label: self.pkcs11_token?,
            pin_file: self.pkcs11_pin_file?,
        })
    }
}

impl NewCa {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        print(&user_certificate_ca::create(
            &self.dir,
            &self.name,
            &self.domains,
            self.hsm.token().as_ref(),
        )?)?;
        Ok(Exit::Done)
    }
}
