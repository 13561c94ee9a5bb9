//! The seal's private key: in memory, or behind PKCS#11.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair,
};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use x509_parser::prelude::SubjectPublicKeyInfo;
use zeroize::Zeroizing;

use super::Error;
use super::der::{self, elements, oid};
use super::http::TIMEOUT;
use super::pkcs11::{HsmKey, KeyType};
use crate::pem;

/// The key types that are supported for seals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Algorithm {
    Rsa,
    P256,
}

impl Algorithm {
    pub(super) fn of(key: &SubjectPublicKeyInfo<'_>) -> Option<Self> {
        let mut identifier = elements(key.raw).next()?.elements().next()?.elements().map(|field| field.whole);
        match (identifier.next()?, identifier.next()) {
            (oid::RSA, _) => Some(Self::Rsa),
            (oid::EC, Some(oid::P256)) => Some(Self::P256),
            _ => None,
        }
    }
}

/// A private key for PAdES seals.
#[derive(Clone)]
pub struct PdfSigningKey(Place);

#[derive(Clone)]
enum Place {
    Rsa(Arc<RsaKeyPair>),
    P256(Arc<EcdsaKeyPair>),
    Pkcs11(Arc<Mutex<HsmKey>>),
}

impl fmt::Debug for PdfSigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            Place::Rsa(_) => "Key(RSA)",
            Place::P256(_) => "Key(P-256)",
            Place::Pkcs11(_) => "Key(PKCS#11)",
        })
    }
}

impl PdfSigningKey {
    /// An unencrypted key in PEM: RSA of 2048 to 4096 bits or P-256, as PKCS #8, PKCS #1 or SEC 1.
    ///
    /// # Errors
    ///
    /// [`Error::Configuration`] for anything else.
    pub fn from_pem(text: &str) -> Result<Self, Error> {
        let unusable = |cause: &str| Error::Configuration(format!("cannot sign PDFs: {cause}"));
        if text.contains("ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") {
            return Err(unusable(
                "the seal key (for signing PDFs) is encrypted: decrypt it with `openssl pkey`, or keep it in an HSM",
            ));
        }
        let (_, blocks) = pem::parse(text)
            .map_err(|error| unusable(&format!("the seal key (for signing PDFs) is damaged: {error}")))?;
        let block = blocks.iter().find(|block| block.label.ends_with(pem::PRIVATE_KEY));
        let block = block.ok_or_else(|| {
            unusable("the seal key file has no PRIVATE KEY in PEM; convert DER or PKCS #12 with openssl")
        })?;
        let rsa = |key| Place::Rsa(Arc::new(key));
        let p256 = |pkcs8: &[u8]| {
            let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8, &SystemRandom::new());
            key.map(|key| Place::P256(Arc::new(key)))
        };
        let place = match block.label.as_str() {
            "RSA PRIVATE KEY" => RsaKeyPair::from_der(&block.bytes).map(rsa),
            "EC PRIVATE KEY" => {
                let (curve, key) =
                    (der::sequence(&[oid::EC, oid::P256]), Zeroizing::new(der::octets(&block.bytes)));
                p256(&Zeroizing::new(der::sequence(&[&der::integer(&[0]), &curve, &key])))
            }
            _ => RsaKeyPair::from_pkcs8(&block.bytes).map(rsa).or_else(|_| p256(&block.bytes)),
        };
        place.map(Self).map_err(|_| {
            unusable("the seal key (for signing PDFs) is neither RSA of 2048 to 4096 bits nor P-256")
        })
    }

    /// The private key with the label `key_label` on the token `token_label` of a PKCS#11 module.
    ///
    /// Connects on first use, and again after a failure. A PIN that the token rejects is not tried a second time,
    /// because that would lock the token.
    pub fn pkcs11(module: &Path, token_label: &str, key_label: &str, pin: &str) -> Self {
        Self(Place::Pkcs11(Arc::new(Mutex::new(HsmKey::new(module, token_label, key_label, pin)))))
    }

    /// The subjectPublicKey of its certificate; unknown for a key in an HSM.
    pub(super) fn public_key(&self) -> Option<&[u8]> {
        match &self.0 {
            Place::Rsa(key) => Some(key.public_key().as_ref()),
            Place::P256(key) => Some(key.public_key().as_ref()),
            Place::Pkcs11(_) => None,
        }
    }

    /// Signs the SHA-256 of `message`.
    pub(super) async fn sign(&self, algorithm: Algorithm, message: Vec<u8>) -> Result<Vec<u8>, Error> {
        let failed = |_| Error::Unavailable("signing the PDF with the seal key failed".to_owned());
        match &self.0 {
            Place::Rsa(key) => {
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), &message, &mut signature)
                    .map_err(failed)?;
                Ok(signature)
            }
            Place::P256(key) => {
                Ok(key.sign(&SystemRandom::new(), &message).map_err(failed)?.as_ref().to_vec())
            }
            Place::Pkcs11(token) => {
                // The lock is taken first, so that an HSM that hangs blocks one thread only.
                let signing = async {
                    let key_type = match algorithm {
                        Algorithm::Rsa => KeyType::Rsa,
                        Algorithm::P256 => KeyType::P256,
                    };
                    let token = Arc::clone(token).lock_owned().await;
                    spawn_blocking(move || token.sign(key_type, &message)).await
                };
                match tokio::time::timeout(TIMEOUT, signing).await {
                    Ok(Ok(signed)) => signed,
                    Ok(Err(error)) => {
                        Err(Error::Unavailable(format!("signing with the HSM failed: {error}")))
                    }
                    Err(_) => Err(Error::Unavailable(format!(
                        "the HSM did not answer within {} s",
                        TIMEOUT.as_secs()
                    ))),
                }
            }
        }
    }
}
