//! The seal's private key: in memory, or behind PKCS#11.

use std::fmt;
#[cfg(feature = "pkcs11")]
use std::path::Path;
use std::sync::{Arc, OnceLock};

use fairpost_proto::armor;
use openssl::error::ErrorStack;
use openssl::pkcs12::Pkcs12;
use openssl::pkey::{PKey, Private};
use openssl::provider::Provider;
#[cfg(feature = "pkcs11")]
use tokio::{sync::Semaphore, task::spawn_blocking};

use super::algorithm::{self, Algorithm, UNSUPPORTED_KEY};
#[cfg(feature = "pkcs11")]
use super::http::REQUEST_TIMEOUT;
use super::{Error, x509};
use crate::files::pem;
#[cfg(feature = "pkcs11")]
use crate::pki::pkcs11::{HsmKey, MAX_SESSIONS};

/// A private key for PAdES seals.
#[derive(Clone)]
pub struct PdfSigningKey(KeyStorage);

#[derive(Clone)]
enum KeyStorage {
    /// With the certificates that were in its file.
    Memory(PKey<Private>, Arc<[Vec<u8>]>),
    /// With a permit for each of its sessions.
    #[cfg(feature = "pkcs11")]
    Pkcs11(Arc<HsmKey>, Arc<Semaphore>),
}

impl fmt::Debug for PdfSigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            KeyStorage::Memory(..) => "Key(in memory)",
            #[cfg(feature = "pkcs11")]
            KeyStorage::Pkcs11(..) => "Key(PKCS#11)",
        })
    }
}

fn key_error(cause: &str) -> Error {
    Error::Configuration(format!("cannot sign PDFs: the seal key {cause}"))
}

fn password_error() -> Error {
    key_error("is encrypted, and its password is missing or wrong")
}

impl PdfSigningKey {
    /// An unencrypted key in PEM, as PKCS #8, PKCS #1 or SEC 1: RSA or RSA-PSS of 2048 to 8192 bits, or ECDSA on a NIST
    /// or Brainpool curve of 256, 384, 512 or 521 bits.
    ///
    /// # Errors
    ///
    /// [`Error::Configuration`] for anything else.
    pub fn from_pem(text: &str) -> Result<Self, Error> {
        Self::from_file(text.as_bytes(), "")
    }

    /// Like [`PdfSigningKey::from_pem`], for a file in PEM, DER or PKCS #12 (`.p12`, `.pfx`) that may be encrypted with
    /// `password`. A signer also uses the certificates in the file.
    ///
    /// # Errors
    ///
    /// [`Error::Configuration`] if the key is unusable, or the password is wrong.
    pub fn from_file(file: &[u8], password: &str) -> Result<Self, Error> {
        // The `openssl` crate panics on a password with a NUL.
        if password.contains('\0') {
            return Err(password_error());
        }
        let (key, certificates) = if let Ok(archive) = Pkcs12::from_der(file) {
            read_pkcs12(&archive, password)?
        } else if let Ok(key) = PKey::private_key_from_der(file)
            .or_else(|_| PKey::private_key_from_pkcs8_passphrase(file, password.as_bytes()))
        {
            (key, Vec::new())
        } else {
            let text = armor::secret_text(file);
            (read_pem(&text, password)?, x509::read_pem(&text).unwrap_or_default())
        };
        Algorithm::of(&key).ok_or_else(|| key_error(&format!("is {UNSUPPORTED_KEY}")))?;
        Ok(Self(KeyStorage::Memory(key, certificates.into())))
    }

    /// The private key with the label `key_label` on the token `token_label` of a PKCS#11 module. Of several, the one
    /// that belongs to the seal certificate is used.
    ///
    /// Connects on first use, and again after a failure. A PIN that the token rejects is not tried a second time,
    /// because that would lock the token.
    #[cfg(feature = "pkcs11")]
    pub fn pkcs11(module: &Path, token_label: &str, key_label: &str, pin: &str) -> Self {
        let key = HsmKey::new(module, token_label, key_label, pin);
        Self(KeyStorage::Pkcs11(Arc::new(key), Arc::new(Semaphore::new(MAX_SESSIONS))))
    }

    /// The certificates that were in the key's file, in DER.
    #[doc(hidden)]
    pub fn certificates(&self) -> &[Vec<u8>] {
        match &self.0 {
            KeyStorage::Memory(_, certificates) => certificates,
            #[cfg(feature = "pkcs11")]
            KeyStorage::Pkcs11(..) => &[],
        }
    }

    /// Whether this key may match `certificate`. Always true for a key in an HSM, where only a signature can tell.
    pub(super) fn may_belong_to(&self, certificate: &[u8]) -> bool {
        match &self.0 {
            #[cfg(feature = "pkcs11")]
            KeyStorage::Pkcs11(..) => true,
            KeyStorage::Memory(key, _) => {
                x509::public_key(certificate).is_some_and(|public| match (public.rsa(), key.rsa()) {
                    // A CA may certify a plain RSA key for RSA-PSS only.
                    (Ok(public), Ok(key)) => public.n() == key.n(),
                    _ => public.public_eq(key),
                })
            }
        }
    }

    /// Returns a signature of `message` that verifies under `certificate`.
    pub(super) async fn sign(
        &self,
        algorithm: Algorithm,
        certificate: &[u8],
        message: Vec<u8>,
    ) -> Result<Vec<u8>, Error> {
        let (certificate, message_copy) = (certificate.to_vec(), message.clone());
        let verifies = move |signature: &[u8]| {
            algorithm::verify(&certificate, &algorithm.identifier(), None, &message_copy, signature).is_ok()
        };
        match &self.0 {
            KeyStorage::Memory(key, _) => {
                let signature = algorithm.sign(key, &message).ok().filter(|signature| verifies(signature));
                signature.ok_or_else(|| key_error("can't make the signatures that its certificate requires"))
            }
            #[cfg(feature = "pkcs11")]
            KeyStorage::Pkcs11(hsm_key, permits) => {
                let (hsm_key, permits) = (Arc::clone(hsm_key), Arc::clone(permits));
                // The permit is taken first, so that an HSM that hangs blocks only a few threads.
                let signing = async {
                    let permit = permits.acquire_owned().await;
                    spawn_blocking(move || {
                        let _permit = permit;
                        hsm_key.sign(algorithm.scheme, algorithm.hash, &message, Some(&verifies))
                    })
                    .await
                };
                match tokio::time::timeout(REQUEST_TIMEOUT, signing).await {
                    Ok(Ok(result)) => Ok(result?),
                    Ok(Err(error)) => {
                        Err(Error::Unavailable(format!("signing with the HSM failed: {error}")))
                    }
                    Err(_) => Err(Error::Unavailable(format!(
                        "the HSM did not answer within {} s",
                        REQUEST_TIMEOUT.as_secs()
                    ))),
                }
            }
        }
    }
}

fn read_pem(text: &str, password: &str) -> Result<PKey<Private>, Error> {
    if text.contains("ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") {
        return PKey::private_key_from_pem_passphrase(text.as_bytes(), password.as_bytes())
            .map_err(|_| password_error());
    }
    let (_, blocks) = pem::parse(text).map_err(|error| key_error(&format!("is damaged: {error}")))?;
    let block = blocks.iter().find(|block| block.label.ends_with(pem::PRIVATE_KEY));
    let block = block.ok_or_else(|| key_error("file has no PRIVATE KEY in PEM, DER or PKCS #12"))?;
    PKey::private_key_from_der(&block.bytes)
        .map_err(|_| key_error(&format!("is damaged, or {UNSUPPORTED_KEY}")))
}

fn read_pkcs12(archive: &Pkcs12, password: &str) -> Result<(PKey<Private>, Vec<Vec<u8>>), Error> {
    static LEGACY_PROVIDER: OnceLock<Option<Provider>> = OnceLock::new();
    let lacks_cipher =
        |errors: &ErrorStack| errors.errors().iter().any(|error| error.reason() == Some("unsupported"));
    let mut parsed = archive.parse2(password);
    // Many CAs, and older versions of Windows and Java, encrypt the certificates with RC2.
    if parsed.as_ref().is_err_and(lacks_cipher) {
        LEGACY_PROVIDER.get_or_init(|| Provider::try_load(None, "legacy", true).ok());
        parsed = archive.parse2(password);
    }
    let parsed = parsed.map_err(|errors| match lacks_cipher(&errors) {
        true => key_error("is encrypted with a cipher that this OpenSSL lacks: install its legacy provider"),
        false => password_error(),
    })?;
    let certificates = parsed.cert.into_iter().chain(parsed.ca.into_iter().flatten());
    let key = parsed.pkey.ok_or_else(|| key_error("is missing from the PKCS #12 file"))?;
    Ok((key, certificates.flat_map(|certificate| certificate.to_der()).collect()))
}
