//! `fairpost identity …`

mod check;

use std::env;
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Subcommand;
use fairpost::ca;
use fairpost::identity::{CertifyError, Identity, InstallResult};
use fairpost::internal::address;
use fairpost::internal::certificates::{self, CertificateBundle};
use fairpost_proto::delivery_terms::Address;
use fairpost_proto::ids::Timestamp;

use crate::exit::{Exit, UsageError};
use crate::files::{display_name, named, open, write};
use crate::output::print;
use crate::trust_cache;

#[derive(Debug, Subcommand)]
pub(crate) enum Subcommands {
    /// Create new keys for an address. A certificate request goes to standard output; with --ca, a certificate is
    /// issued and installed at once.
    #[command(after_help = "Example:\n  fairpost identity new anna@example.org --out anna.id > anna.csr")]
    New {
        /// Your mail address.
        address: String,
        /// The file for the identity; it must not exist.
        #[arg(long, value_name = "FILE", value_parser = named())]
        out: PathBuf,
        /// A development CA, made by `fairpostctl ca init`, that certifies the keys at once.
        #[arg(long, value_name = "DIR", value_parser = named())]
        ca: Option<PathBuf>,
        /// With --ca: for how many days the certificate is valid.
        #[arg(long, default_value_t = 365, requires = "ca", value_parser = clap::value_parser!(u32).range(1..))]
        days: u32,
        /// With --ca: the trust file of a cluster that must trust the certificate. A cluster in FAIRPOST_CLUSTER is
        /// checked too, but only reported on.
        #[arg(long, value_name = "FILE", requires = "ca", value_parser = named())]
        cluster: Option<PathBuf>,
    },
    /// Print your card: your public keys and certificate, which others need to write to you.
    #[command(after_help = "Example:\n  fairpost identity card anna.id > anna.card")]
    Card {
        /// Your identity file.
        #[arg(env = "FAIRPOST_IDENTITY", value_parser = named())]
        identity: PathBuf,
    },
    /// Print a certificate request (CSR) for your existing keys, to renew your certificate before it expires.
    #[command(after_help = "Example:\n  fairpost identity request anna.id > anna.csr")]
    Request {
        /// Your identity file.
        #[arg(env = "FAIRPOST_IDENTITY", value_parser = named())]
        identity: PathBuf,
    },
    /// Install the certificate that a CA has issued in your identity file.
    #[command(
        after_help = "Examples:\n  fairpost identity install anna.id anna.crt\n  fairpost identity install \
                      --cluster cluster.trust anna.id anna.cer issuer.cer\n\n\
                      If the certificate is rejected, the identity keeps its current one."
    )]
    Install {
        /// The trust file of a cluster that must trust the certificate. A cluster in FAIRPOST_CLUSTER is checked too,
        /// but only reported on.
        #[arg(long, value_name = "FILE", value_parser = named())]
        cluster: Option<PathBuf>,
        /// Your identity file.
        #[arg(value_parser = named())]
        identity: PathBuf,
        /// The files from the CA, in PEM, DER or PKCS #7 and in any order: the certificate and its issuers' up to the
        /// trust anchor; - for standard input.
        #[arg(required = true, value_name = "CERTIFICATE")]
        certificates: Vec<PathBuf>,
    },
    Check(check::CheckArgs),
}

impl Subcommands {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let now = fairpost::now();
        match self {
            Self::New { address, out, ca, days, cluster } => {
                let mut identity = Identity::generate(read_address(&address)?);
                let request = match ca {
                    Some(folder) => {
                        let key = identity.verifying_key();
                        let certificate = ca::Ca::new(&folder).issue(
                            identity.address(),
                            &key,
                            ca::Role::User,
                            days,
                            now,
                        )?;
                        let mut bundle = CertificateBundle::read(certificate.as_bytes())?;
                        bundle.extend(read_certificates(&folder.join(ca::CERTIFICATE))?);
                        install_certificate(&mut identity, &bundle, cluster.as_deref(), now)?;
                        None
                    }
                    None => Some(identity.request_csr()?),
                };
                identity.create(&out)?;
                if let Some(request) = request {
                    let write_result = write(None, &mut request.as_bytes());
                    if write_result.is_err() {
                        // Without its CSR the identity can't be certified, and its file would block a retry.
                        fs::remove_file(&out).with_context(|| out.display().to_string())?;
                    }
                    write_result?;
                }
                say!("Wrote {}: it is secret, keep it safe.", out.display());
            }
            Self::Card { identity } => {
                let loaded_identity =
                    Identity::load(&identity).with_context(|| identity.display().to_string())?;
                print(&loaded_identity.card(now).with_context(|| identity.display().to_string())?)?;
                // Check the certificate's validity now, or the card's reader would be the first to notice a problem.
                if let Some(problem) = loaded_identity.standing(None, now).problem {
                    say!(
                        "Others will not trust this public key file: {}. {}.",
                        problem.found,
                        problem.advice
                    );
                } else if let Some(Err(reason)) =
                    trust_file_from_env().map(|cluster| check::check_trusted(&loaded_identity, &cluster, now))
                {
                    say!("{reason}");
                }
            }
            Self::Request { identity } => {
                let request = Identity::load(&identity).and_then(|identity| identity.request_csr());
                print(&request.with_context(|| identity.display().to_string())?)?;
            }
            Self::Install { cluster, identity, certificates } => {
                let mut loaded_identity =
                    Identity::load(&identity).with_context(|| identity.display().to_string())?;
                let mut bundle = CertificateBundle::default();
                for path in &certificates {
                    bundle.extend(read_certificates(path)?);
                }
                let file_names =
                    || certificates.iter().map(|path| display_name(path)).collect::<Vec<_>>().join(", ");
                let install_result =
                    install_certificate(&mut loaded_identity, &bundle, cluster.as_deref(), now)
                        .with_context(file_names)?;
                loaded_identity.save(&identity)?;
                say!(
                    "Installed the certificate in identity file {} for address {}.",
                    identity.display(),
                    loaded_identity.address()
                );
                if let Some(old_address) = install_result.address_before {
                    say!(
                        "The new certificate changes the capitalization of your address, which was {old_address}: \
                         create a new public key file with `fairpost identity card`."
                    );
                }
                if let Some(issuer) = install_result.unproven_issuer {
                    say!(
                        "The certificate's signature was not verified, because the certificate of its \
                         issuer, {issuer:?}, is missing. Run `fairpost identity check --cluster FILE {}` to \
                         see whether your cluster trusts this issuer directly. If it does not, ask your CA \
                         for the issuer's certificate, and install that as well.",
                        identity.display()
                    );
                }
            }
            Self::Check(check) => return check.run(now),
        }
        Ok(Exit::Success)
    }
}

/// Parses an address that the user typed, and prints a note if it was normalized or has capital letters.
fn read_address(input: &str) -> Result<Address, UsageError> {
    let address = address::read(input).map_err(|error| UsageError(error.to_string()))?;
    if address.as_str() != input {
        say!(
            "The address you entered was normalized to {address}. Certificates and mails will use that form."
        );
    }
    Ok(address)
}

/// All certificates in a file, or from standard input.
fn read_certificates(path: &Path) -> anyhow::Result<CertificateBundle> {
    let mut file = Vec::new();
    let read_limit = certificates::MAX_BYTES as u64 + 1;
    open(path)?.take(read_limit).read_to_end(&mut file).with_context(|| display_name(path))?;
    CertificateBundle::read(&file).with_context(|| display_name(path))
}

/// Installs the certificate. A cluster given with `--cluster` must trust it. The one in the environment only causes a
/// warning, since it is set for other subcommands.
fn install_certificate(
    identity: &mut Identity,
    bundle: &CertificateBundle,
    cluster: Option<&Path>,
    now: Timestamp,
) -> anyhow::Result<InstallResult> {
    if let Some(cluster) = cluster {
        return Ok(identity.certify(bundle, Some(&trust_cache::load(cluster)?), now)?);
    }
    let Some(cluster) = trust_file_from_env() else { return Ok(identity.certify(bundle, None, now)?) };
    let reason = match trust_cache::load(&cluster) {
        Ok(trust) => match identity.certify(bundle, Some(&trust), now) {
            Err(error @ CertifyError::NotBelieved { .. }) => error.to_string(),
            result => return Ok(result?),
        },
        Err(error) => {
            format!(
                "the certificate was not checked against the cluster: {}",
                crate::exit::error_message(&error)
            )
        }
    };
    let install_result = identity.certify(bundle, None, now)?;
    say!(
        "Warning about the cluster in trust file {}, which FAIRPOST_CLUSTER selects: {reason}.",
        cluster.display()
    );
    Ok(install_result)
}

/// The trust file that the environment names.
fn trust_file_from_env() -> Option<PathBuf> {
    env::var_os("FAIRPOST_CLUSTER").filter(|path| !path.is_empty()).map(PathBuf::from)
}
