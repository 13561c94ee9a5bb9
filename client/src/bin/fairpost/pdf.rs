//! `--pdf` of `fairpost proof` and `fairpost post`: the certificate, and its seal.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{ArgGroup, Args};
use fairpost::delivery_certificate::{self, Certificate, FallbackFont, Language, MAX_SEALED, TimeZone};
use fairpost::internal::certificates;
use fairpost::pades::{PdfSigner, PdfSigningKey};
use fairpost::{SealedMail, content_proof};
use fairpost_proto::armor;
use fairpost_proto::ids::ExchangeId;
use zeroize::Zeroizing;

use crate::exit::UsageError;
use crate::files::{display_name, named, open};

/// The longest key or PIN file that is read.
const MAX_SECRET_FILE_BYTES: u64 = 64 << 10;
/// The variable with the PIN, if no file is given. There is no flag, since other users can read command lines.
const PIN_VARIABLE: &str = "FAIRPOST_PKCS11_PIN";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("key").args(["seal_key", "pkcs11_module"]).requires("pdf"))]
pub(crate) struct PdfArgs {
    /// The certificate's language.
    #[arg(long, value_name = "LANGUAGE", requires = "pdf", value_parser = languages())]
    language: Option<Language>,
    /// Print times in this zone, such as Europe/Rome, instead of UTC.
    #[arg(long, value_name = "ZONE", requires = "pdf", value_parser = TimeZone::new)]
    time_zone: Option<TimeZone>,
    /// Print this subject on the certificate, marked as not proved.
    #[arg(long, value_name = "TEXT", requires = "pdf")]
    subject: Option<String>,
    /// Embed this opening (the plaintext with its salt) from `fairpost seal`: the certificate then proves what you
    /// wrote, and whoever has it can read that. May be a PDF or a saved mail that contains it.
    #[arg(long, value_name = "FILE", requires = "pdf", value_parser = named())]
    pub(crate) opening: Option<PathBuf>,
    /// Print the URL of a verification page, also as a QR code.
    #[arg(long, value_name = "URL", requires = "pdf")]
    verification_page: Option<String>,
    /// A TrueType or OpenType font for characters other than Latin, Greek and Cyrillic letters, which are otherwise
    /// printed as code points. Repeat it for several, in the order of preference.
    #[arg(long, value_name = "FILE", requires = "pdf", value_parser = named())]
    font: Vec<PathBuf>,
    /// Seal the PDF (PAdES) with this X.509 certificate and those of its CAs, in PEM, DER or PKCS #7. Prints the level
    /// that was reached. Exits with 75 and writes no PDF if the HSM, the time-stamp service or the revocation service
    /// is down, and with 1 for a permanent fault, such as a wrong PIN, a rejected request or a revoked certificate.
    #[arg(long, value_name = "FILE", requires_all = ["pdf", "key"], value_parser = named())]
    seal_cert: Option<PathBuf>,
    /// The seal's RSA or ECDSA key, in PEM, DER or PKCS #12. A file with the certificate in it needs no --seal-cert.
    #[arg(long, value_name = "FILE", value_parser = named())]
    seal_key: Option<PathBuf>,
    /// A file with the password of --seal-key.
    #[arg(long, value_name = "FILE", requires = "seal_key", value_parser = named())]
    seal_password_file: Option<PathBuf>,
    /// Use a key in an HSM instead, through this PKCS#11 library.
    #[arg(long, value_name = "FILE", requires_all = ["seal_cert", "pkcs11_token", "pkcs11_key"])]
    pkcs11_module: Option<PathBuf>,
    /// The label of the PKCS#11 token.
    #[arg(long, value_name = "LABEL", requires = "pkcs11_module")]
    pkcs11_token: Option<String>,
    /// The label of the private key.
    #[arg(long, value_name = "LABEL", requires = "pkcs11_module")]
    pkcs11_key: Option<String>,
    /// A file with the token's PIN. Without it the PIN is taken from FAIRPOST_PKCS11_PIN.
    #[arg(long, value_name = "FILE", requires = "pkcs11_module", value_parser = named())]
    pkcs11_pin_file: Option<PathBuf>,
    /// Time-stamp the seal at this RFC 3161 service, and embed the revocation data that the certificates name. For
    /// HTTP Basic authentication, put `user:password@` before the host. The service's clock must be within five minutes
    /// of this machine's.
    #[arg(long, value_name = "URL", requires = "key")]
    timestamp_url: Option<String>,
    /// The policy to request from the time-stamp service, if it requires one.
    #[arg(long, value_name = "OID", requires = "timestamp_url")]
    timestamp_policy: Option<String>,
    /// Neither fetch nor embed revocation data: level B-T.
    #[arg(long, requires = "timestamp_url")]
    no_revocation_data: bool,
}

fn languages() -> impl clap::builder::TypedValueParser<Value = Language> {
    PossibleValuesParser::new(Language::ALL.iter().map(|language| language.code()))
        .map(|code| Language::from_code(&code).unwrap_or_default())
}

impl PdfArgs {
    /// The files that the flags name.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Path> {
        [&self.opening, &self.seal_cert, &self.seal_key, &self.seal_password_file, &self.pkcs11_pin_file]
            .into_iter()
            .filter_map(Option::as_deref)
            .chain(self.font.iter().map(PathBuf::as_path))
    }

    /// Writes the certificate, with the sealed part of `mail` embedded if it fits, and likewise `stored_opening` unless
    /// `--opening` names one. Seals the PDF if a key is given.
    pub(crate) async fn write(
        &self,
        certificate: Certificate<'_>,
        exchange: ExchangeId,
        mail: Option<&mut SealedMail>,
        stored_opening: Option<&Path>,
    ) -> anyhow::Result<Vec<u8>> {
        let signer = self.pdf_signer()?;
        let opening = match stored_opening.filter(|_| self.opening.is_none()) {
            Some(path) => read_stored_opening(path)?,
            None => self.read_opening(exchange)?,
        };
        let fonts =
            self.font.iter().map(|path| FallbackFont::read(open(path)?).with_context(|| display_name(path)));
        let fonts = fonts.collect::<anyhow::Result<Vec<_>>>()?;
        let mut certificate =
            certificate.fallback_fonts(&fonts).language(self.language.unwrap_or_default()).describe_mail();
        if let Some(zone) = &self.time_zone {
            certificate = certificate.time_zone(zone);
        }
        if let Some(subject) = &self.subject {
            certificate = certificate.subject(subject);
        }
        if let Some(opening) = &opening {
            certificate = certificate.opening(opening);
        }
        if let Some(url) = &self.verification_page {
            certificate = certificate.verification_page(url);
        }
        if signer.is_some() {
            certificate = certificate.to_be_sealed();
        }
        let pdf = match mail.map(|mail| certificate.write_with_mail(mail.part()?)) {
            Some(Err(delivery_certificate::Error::TooLong)) => {
                say!(
                    "The sealed mail is too large to embed in the certificate: forward it separately, for \
                     `fairpost verify --mail`."
                );
                certificate.write()?
            }
            Some(written) => written?,
            None => certificate.write()?,
        };
        let Some(signer) = signer else { return Ok(pdf) };
        let sealed = signer.seal_with_report(pdf).await?;
        say!("The PDF is sealed at level PAdES {}.", sealed.level);
        if let Some(lifetime) = sealed.lifetime() {
            say!("Unless it is renewed, the seal can be validated until {}.", lifetime.until());
        }
        for missing_validation_data in &sealed.gaps {
            say!("fairpost: warning: {missing_validation_data}");
        }
        if self.no_revocation_data {
            say!("fairpost: warning: revocation was not checked, and validators will have to ask the CAs");
        }
        Ok(sealed.pdf)
    }

    fn read_opening(&self, exchange: ExchangeId) -> anyhow::Result<Option<Vec<u8>>> {
        let Some(path) = &self.opening else { return Ok(None) };
        let mut opening = content_proof::find(open(path)?, exchange).with_context(|| display_name(path))?;
        if opening.size()? > MAX_SEALED as u64 {
            let message = "the --opening file is too large to embed in a PDF certificate: leave out --opening here, \
                           and give the file to `fairpost verify`";
            return Err(UsageError(message.to_owned()).into());
        }
        let mut bytes = Vec::new();
        opening.read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    fn pdf_signer(&self) -> anyhow::Result<Option<PdfSigner>> {
        let Some(path) = self.seal_cert.as_ref().or(self.seal_key.as_ref()) else { return Ok(None) };
        let key = self.key()?;
        if self.seal_cert.is_none() && key.certificates().is_empty() {
            return Err(
                UsageError(format!("{} has no certificate: give --seal-cert", display_name(path))).into()
            );
        }
        let has_separate_chain_file = self.seal_key.as_ref() != Some(path);
        let chain =
            has_separate_chain_file.then(|| read(path, certificates::MAX_BYTES as u64 + 1)).transpose()?;
        let mut signer = PdfSigner::from_file(key, chain.as_deref().map(Vec::as_slice))
            .with_context(|| display_name(path))?;
        if let Some(policy) = &self.timestamp_policy {
            signer = signer.with_timestamp_policy(policy)?;
        }
        if let Some(url) = &self.timestamp_url {
            signer = signer.with_timestamps(url)?;
        }
        Ok(Some(if self.no_revocation_data { signer.without_revocation_data() } else { signer }))
    }

    fn key(&self) -> anyhow::Result<PdfSigningKey> {
        if let Some(path) = &self.seal_key {
            let password =
                self.seal_password_file.as_deref().map(read_secret).transpose()?.unwrap_or_default();
            return PdfSigningKey::from_file(
                &read(path, MAX_SECRET_FILE_BYTES)?,
                password.trim_end_matches(['\r', '\n']),
            )
            .with_context(|| display_name(path));
        }
        let (Some(module), Some(token), Some(key)) =
            (&self.pkcs11_module, &self.pkcs11_token, &self.pkcs11_key)
        else {
            return Err(UsageError("--seal-cert requires --seal-key or --pkcs11-module".to_owned()).into());
        };
        let pin = match &self.pkcs11_pin_file {
            Some(path) => read_secret(path)?,
            None => std::env::var(PIN_VARIABLE).map(Zeroizing::new).map_err(|_| {
                UsageError(format!(
                    "the PKCS #11 token's PIN is missing: give --pkcs11-pin-file, or set {PIN_VARIABLE}"
                ))
            })?,
        };
        Ok(PdfSigningKey::pkcs11(module, token, key, pin.trim_end_matches(['\r', '\n'])))
    }
}

/// Reads an opening from the state directory, unless it is too large for a certificate. Tells the sender either way,
/// since she has not asked for it.
fn read_stored_opening(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    if path.metadata().with_context(|| display_name(path))?.len() > MAX_SEALED as u64 {
        say!(
            "The opening is too large to embed in the certificate. To prove what you wrote, pass it on too, for \
             `fairpost verify --opening`. It is in {}",
            path.display()
        );
        return Ok(None);
    }
    say!(
        "Whoever has this certificate can read the mail, unless you give --without-content: it embeds the opening {}",
        path.display()
    );
    Ok(Some(std::fs::read(path).with_context(|| display_name(path))?))
}

/// Reads a password or PIN, in whichever encoding an editor saved it.
fn read_secret(path: &Path) -> anyhow::Result<Zeroizing<String>> {
    Ok(armor::secret_text(&read(path, MAX_SECRET_FILE_BYTES)?))
}

fn read(path: &Path, limit: u64) -> anyhow::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::new());
    open(path)?.take(limit).read_to_end(&mut bytes).with_context(|| display_name(path))?;
    Ok(bytes)
}
