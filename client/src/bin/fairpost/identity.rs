//! `fairpost identity …`

mod check;

use std::env;
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Subcommand;
use fairpost::certificates::{self, CertificateBundle};
use fairpost::identity::{CertifyError, Identity, InstallResult};
use fairpost::{address, ca};
use fairpost_proto::delivery_terms::Address;
use fairpost_proto::ids::Timestamp;

use crate::exit::{Exit, UsageError};
use crate::files::{named, open, shown, write};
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
                        let certificate = ca::issue_for_key(&folder, identity.address(), &key, days, now)?;
                        let mut bundle = CertificateBundle::read(certificate.as_bytes())?;
                        bundle.extend(read_certificates(&folder.join(ca::CERTIFICATE))?);
                        certify(&mut identity, &bundle, cluster.as_deref(), now)?;
                        None
                    }
                    None => Some(identity.request_csr()?),
                };
                identity.create(&out)?;
                if let Some(request) = request {
                    let written = write(None, &mut request.as_bytes());
                    if written.is_err() {
                        // Nobody can certify it then, and it would be in the way of the next try.
                        fs::remove_file(&out).with_context(|| out.display().to_string())?;
                    }
                    written?;
                }
                say!("Wrote {}: it is secret, keep it safe.", out.display());
            }
            Self::Card { identity } => {
                let held = Identity::load(&identity).with_context(|| identity.display().to_string())?;
                print(&held.card(now).with_context(|| identity.display().to_string())?)?;
                // Else its reader would be the first to learn it.
                if let Some(problem) = held.standing(None, now).problem {
                    say!(
                        "Others will not trust this public key file: {}. {}.",
                        problem.found,
                        problem.advice
                    );
                } else if let Some(Err(why)) =
                    exported_cluster().map(|cluster| check::believed(&held, &cluster, now))
                {
                    say!("{why}");
                }
            }
            Self::Request { identity } => {
                let request = Identity::load(&identity).and_then(|identity| identity.request_csr());
                print(&request.with_context(|| identity.display().to_string())?)?;
            }
            Self::Install { cluster, identity, certificates } => {
                let mut held = Identity::load(&identity).with_context(|| identity.display().to_string())?;
                let mut bundle = CertificateBundle::default();
                for path in &certificates {
                    bundle.extend(read_certificates(path)?);
                }
                let names = || certificates.iter().map(|path| shown(path)).collect::<Vec<_>>().join(", ");
                let certified = certify(&mut held, &bundle, cluster.as_deref(), now).with_context(names)?;
                held.save(&identity)?;
                say!(
                    "Installed the certificate in identity file {} for address {}.",
                    identity.display(),
                    held.address()
                );
                if let Some(why) = held.standing(None, now).refused_at_level_1 {
                    say!("Note: {}.", check::level_1(&why));
                }
                if let Some(before) = certified.address_before {
                    say!(
                        "The new certificate changes the capitalization of your address, which was {before}: \
                         create a new public key file with `fairpost identity card`."
                    );
                }
                if let Some(issuer) = certified.unproven_issuer {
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
        Ok(Exit::Yes)
    }
}

/// The address that somebody typed. Says so if it is written otherwise from now on.
fn read_address(typed: &str) -> Result<Address, UsageError> {
    let address = address::read(typed).map_err(|error| UsageError(error.to_string()))?;
    if address.as_str() != typed {
        say!(
            "The address you entered was normalized to {address}. Certificates and mails will use that form."
        );
    }
    if address.as_str().bytes().any(|byte| byte.is_ascii_uppercase()) {
        say!(
            "Your CA must certify {address} with exactly this letter case: clusters at feature level 1 compare \
             addresses case-sensitively."
        );
    }
    Ok(address)
}

/// All certificates in a file, or from standard input.
fn read_certificates(path: &Path) -> anyhow::Result<CertificateBundle> {
    let mut file = Vec::new();
    let most = certificates::MAX_BYTES as u64 + 1;
    open(path)?.take(most).read_to_end(&mut file).with_context(|| shown(path))?;
    CertificateBundle::read(&file).with_context(|| shown(path))
}

/// Installs the certificate. A cluster given with `--cluster` must trust it. The one in the environment only causes a
/// warning, since it is set for other subcommands.
fn certify(
    identity: &mut Identity,
    bundle: &CertificateBundle,
    cluster: Option<&Path>,
    now: Timestamp,
) -> anyhow::Result<InstallResult> {
    if let Some(cluster) = cluster {
        return Ok(identity.certify(bundle, Some(&trust_cache::load(cluster)?), now)?);
    }
    let Some(cluster) = exported_cluster() else { return Ok(identity.certify(bundle, None, now)?) };
    let why = match trust_cache::load(&cluster) {
        Ok(trust) => match identity.certify(bundle, Some(&trust), now) {
            Err(error @ CertifyError::NotBelieved { .. }) => error.to_string(),
            certified => return Ok(certified?),
        },
        Err(error) => {
            format!("the certificate was not checked against the cluster: {}", crate::exit::text(&error))
        }
    };
    let certified = identity.certify(bundle, None, now)?;
    say!(
        "Warning about the cluster in trust file {}, which FAIRPOST_CLUSTER selects: {why}.",
        cluster.display()
    );
    Ok(certified)
}

/// The trust file that the environment names.
fn exported_cluster() -> Option<PathBuf> {
    env::var_os("FAIRPOST_CLUSTER").filter(|path| !path.is_empty()).map(PathBuf::from)
}
