//! `fairpost-gateway ca`.

use std::path::PathBuf;

use anyhow::ensure;
use clap::Args;
use fairpost::internal::identification::OperatorId;
use fairpost_gateway::services::user_certificate_ca::{self, HsmToken};

use super::output::print;
use super::{ConfigArgs, Exit};

/// Create a CA for customers or recipients, optionally with its key in an HSM.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  fairpost-gateway ca --dir next-ca --name \"Example Post\" --operator post.example\n\n\
                        The cluster's operators have to add its ca.crt before the gateway can use it."
)]
pub(super) struct NewCa {
    /// The new CA's directory.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Its name, which delivery certificates show.
    #[arg(long)]
    name: String,
    /// Your own domain, as the operator ID that all your CAs share [default: that of the CAs in --config].
    #[arg(long, value_name = "DOMAIN", value_parser = user_certificate_ca::read_operator_id)]
    operator: Option<OperatorId>,
    /// Restrict it to this mail domain; repeat it for each domain of a company. Leave it out for a provider's CA,
    /// which then names no customer, and for the recipients' CA.
    #[arg(long = "domain", value_name = "DOMAIN")]
    domains: Vec<String>,
    #[command(flatten)]
    hsm: HsmArgs,
    #[command(flatten)]
    configured: ConfigArgs,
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
        // A CA can be made before its gateway, or on another machine.
        let (file, path) = (&self.configured.config, self.configured.config.display());
        let existing_ids = match self.configured.read() {
            Ok(config) => user_certificate_ca::operator_ids(&config),
            Err(error) => {
                if file.is_file() || file.try_exists().is_err() {
                    print(&format!(
                        "The configured CAs' operator ID is unknown, and so not checked: {error}\n"
                    ))?;
                }
                Default::default()
            }
        };
        ensure!(
            self.operator.is_some() || existing_ids.len() < 2,
            "the CAs in {path} have several operator IDs: give --operator"
        );
        let operator = self.operator.as_ref().or(existing_ids.first());
        if let Some((new, old)) = operator.zip(existing_ids.first()) {
            ensure!(
                existing_ids.contains(new),
                "the CAs in {path} have the operator ID {old}, and with {new} as well you would look like two \
                 providers: leave out --operator, or see \"Operator IDs\" in docs/gateway/authorities.md"
            );
        }
        let hsm = self.hsm.token();
        print(&user_certificate_ca::create(operator, &self.dir, &self.name, &self.domains, hsm.as_ref())?)?;
        if operator.is_none() {
            print(
                "For confirmations by or for a provider with many customers, create it with --operator instead.\n",
            )?;
        }
        Ok(Exit::Done)
    }
}
