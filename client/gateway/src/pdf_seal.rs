//! The provider's PAdES seal on delivery certificates.

use anyhow::{Context as _, bail};
use fairpost::pades::{PdfSigner, PdfSigningKey};
use fairpost::{Timestamp, armor, secret_file};

use crate::circuit_breaker::CircuitBreaker;
use crate::{config, metrics};

/// Seals PDF files.
pub struct PdfSealer {
    sealer: PdfSigner,
    breaker: CircuitBreaker,
}

impl PdfSealer {
    /// Reads the files that `[seal]` names. Neither HSM nor time-stamp authority has to be up.
    ///
    /// # Errors
    ///
    /// Names the key that is wrong.
    pub fn open(settings: &config::PdfSigningConfig) -> anyhow::Result<Self> {
        let key = match (&settings.key, &settings.pkcs11) {
            (Some(path), None) => {
                let text = secret_file::read(path).context("key")?;
                PdfSigningKey::from_pem(&text).with_context(|| format!("key: {}", path.display()))?
            }
            (None, Some(hsm)) => {
                let pin = secret_file::read(&hsm.pin_file).context("pkcs11.pin_file")?;
                PdfSigningKey::pkcs11(&hsm.module, &hsm.token, &hsm.key, pin.trim())
            }
            _ => bail!("configure exactly one key for signing PDFs: either `key` or the table [seal.pkcs11]"),
        };
        let name = || format!("certificate: {}", settings.certificate.display());
        let chain = armor::text(&std::fs::read(&settings.certificate).with_context(name)?);
        let mut sealer = PdfSigner::new(key, &chain).with_context(name)?;
        if let Some(url) = &settings.timestamp_url {
            sealer = sealer.with_timestamps(url).context("timestamp_url")?;
        }
        Ok(Self { sealer, breaker: CircuitBreaker::default() })
    }

    pub(crate) async fn apply(&self, pdf: Vec<u8>) -> anyhow::Result<Vec<u8>> {
        let sealed = self.breaker.call(async { Ok(Box::pin(self.sealer.seal(pdf)).await?) }).await;
        metrics::sealed(sealed.is_ok());
        sealed.context("cannot sign (seal) a PDF delivery certificate")
    }

    /// Makes a trial signature, with its time stamp.
    pub(crate) async fn check(&self) -> anyhow::Result<()> {
        Ok(Box::pin(self.sealer.check()).await?)
    }

    pub(crate) fn name(&self) -> &str {
        self.sealer.name()
    }

    pub(crate) fn expires(&self) -> Timestamp {
        self.sealer.expires()
    }
}
