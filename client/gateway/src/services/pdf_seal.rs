//! The provider's PAdES seal on delivery certificates.

use anyhow::{Context as _, bail};
use fairpost::Timestamp;
use fairpost::internal::secret_file;
use fairpost::pades::{self, Level, PdfSigner, PdfSigningKey, SealedPdf};
use tokio::sync::Mutex;

use crate::common::metrics;
use crate::config;
use crate::config::SealLevel;
use crate::services::circuit_breaker::CircuitBreaker;

/// Seals PDF files.
pub struct PdfSealer {
    sealer: PdfSigner,
    pub(crate) breaker: CircuitBreaker,
    /// The level of the last seal.
    last_logged_level: Mutex<Option<Level>>,
}

impl PdfSealer {
    /// Reads the files that `[seal]` names. Neither HSM nor time-stamp authority has to be up.
    ///
    /// # Errors
    ///
    /// Names the key that is wrong.
    pub(crate) fn open(settings: &config::PdfSigningConfig) -> anyhow::Result<Self> {
        let key = match (&settings.key, &settings.pkcs11) {
            (Some(path), None) => {
                let file = secret_file::read_bytes(path).context("key")?;
                let password = settings.password_file.as_deref().map(secret_file::read).transpose();
                let password = password.context("password_file")?.unwrap_or_default();
                PdfSigningKey::from_file(&file, password.trim_end_matches(['\r', '\n']))
                    .with_context(|| format!("key: {}", path.display()))?
            }
            (None, Some(hsm)) => {
                let pin = secret_file::read(&hsm.pin_file).context("pkcs11.pin_file")?;
                PdfSigningKey::pkcs11(&hsm.module, &hsm.token, &hsm.key, pin.trim())
            }
            _ => bail!("configure exactly one key for signing PDFs: either `key` or the table [seal.pkcs11]"),
        };
        let path = settings.certificate.as_ref().filter(|path| Some(*path) != settings.key.as_ref());
        let error_context = || {
            path.map_or_else(|| "certificate".to_owned(), |path| format!("certificate: {}", path.display()))
        };
        let chain = path.map(std::fs::read).transpose().with_context(error_context)?;
        let mut sealer = PdfSigner::from_file(key, chain.as_deref()).with_context(error_context)?;
        if let Some(url) = &settings.timestamp_url {
            sealer = sealer.with_timestamps(url).context("timestamp_url")?;
            if settings.is_direct {
                sealer = sealer.without_proxy()?;
            }
        } else if settings.level.is_some() || settings.timestamp_policy.is_some() {
            bail!("`level` and `timestamp_policy` require `timestamp_url`");
        }
        if let Some(policy) = &settings.timestamp_policy {
            sealer = sealer.with_timestamp_policy(policy).context("timestamp_policy")?;
        }
        sealer = match settings.level {
            Some(SealLevel::Timestamped) => sealer.without_revocation_data(),
            Some(SealLevel::LongTerm) => sealer.requiring(Level::LongTerm),
            None => sealer,
        };
        Ok(Self { sealer, breaker: CircuitBreaker::default(), last_logged_level: Mutex::default() })
    }

    pub(crate) async fn seal_pdf(&self, pdf: Vec<u8>) -> anyhow::Result<Vec<u8>> {
        let result =
            self.breaker.call(async { Ok(Box::pin(self.sealer.seal_with_report(pdf)).await?) }).await;
        metrics::sealed(result.is_ok());
        let SealedPdf { pdf, level, gaps: revocation_gaps, .. } =
            result.context("cannot sign (seal) a PDF delivery certificate")?;
        if self.last_logged_level.lock().await.replace(level) != Some(level) {
            // A seal at level B-T has an empty `revocation_gaps` only if that level is configured.
            if level >= Level::Timestamped && revocation_gaps.is_empty() {
                tracing::info!("PDFs are sealed at level {level}");
            } else {
                tracing::warn!(
                    gaps = ?revocation_gaps,
                    "PDFs are sealed at level {level}, without complete revocation data"
                );
            }
        }
        Ok(pdf)
    }

    /// Makes a trial seal, and validates it.
    pub(crate) async fn trial_seal(&self) -> Result<SealedPdf, pades::Error> {
        Box::pin(self.sealer.trial()).await
    }

    pub(crate) fn signer_name(&self) -> &str {
        self.sealer.name()
    }

    pub(crate) fn certificate_expires_at(&self) -> Timestamp {
        self.sealer.expires()
    }
}
