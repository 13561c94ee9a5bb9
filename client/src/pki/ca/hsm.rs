//! A CA's key in an HSM.

use std::cell::Cell;
use std::io;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use fairpost_proto::cert_chain::Anchor;
use rcgen::{Certificate, CertificateParams, PublicKeyData, SignatureAlgorithm};

use crate::pki::certificates::fields;
use crate::pki::pkcs11::HsmKey;
use crate::pki::signature_scheme::{Hash, Scheme};
use crate::pki::x509;

const SIGNING_TIMEOUT: Duration = Duration::from_secs(10);
/// A call into a PKCS #11 module can't be cancelled, so an HSM that hangs keeps up to this many threads.
const MAX_PENDING_CALLS: usize = 256;

/// A private key behind PKCS #11: Ed25519, P-256, P-384 or RSA.
///
/// It connects on first use, and again after a failure. A PIN that the token rejects is not tried again.
pub struct Pkcs11Key(Arc<HsmKey>);

impl Pkcs11Key {
    /// The key with the label `key_label` on the token `token_label` of a PKCS #11 module.
    pub fn new(module: &Path, token_label: &str, key_label: &str, pin: &str) -> Self {
        Self(Arc::new(HsmKey::new(module, token_label, key_label, pin)))
    }

    /// Has the HSM generate this key, and sign its own certificate.
    pub(super) fn generate_and_self_sign(&self, parameters: &CertificateParams) -> io::Result<Certificate> {
        let public_key = self.0.generate_p256().map_err(io::Error::other)?;
        self.sign_with(&public_key, |key| parameters.self_signed(key))
    }

    /// Signs a certificate for `key`, as the CA `anchor`.
    pub(super) fn issue(
        &self,
        parameters: &CertificateParams,
        key: &x509::PublicKey,
        anchor: &Anchor,
    ) -> io::Result<Certificate> {
        let public_key = fields::public_key(anchor.der()).unwrap_or_default();
        let certificate =
            self.sign_with(public_key, |signer| super::sign(parameters, key, anchor, signer))?;
        if !anchor.has_issued(certificate.der()) {
            return Err(io::Error::other("the key in the HSM does not match ca.crt"));
        }
        Ok(certificate)
    }

    /// Runs `build` with a signer for this key. `public_key` is its subjectPublicKey.
    fn sign_with<T>(
        &self,
        public_key: &[u8],
        build: impl FnOnce(&Signer<'_>) -> Result<T, rcgen::Error>,
    ) -> io::Result<T> {
        // A trust anchor has one of these four types.
        let (key_type, algorithm) = match public_key.len() {
            32 => ((Scheme::Ed25519, Hash::Sha512), &rcgen::PKCS_ED25519),
            65 => ((Scheme::Ecdsa, Hash::Sha256), &rcgen::PKCS_ECDSA_P256_SHA256),
            97 => ((Scheme::Ecdsa, Hash::Sha384), &rcgen::PKCS_ECDSA_P384_SHA384),
            _ => ((Scheme::Rsa, Hash::Sha256), &rcgen::PKCS_RSA_SHA256),
        };
        let signer = Signer { key: self, public_key, key_type, algorithm, failure: Cell::new(None) };
        build(&signer).map_err(|error| signer.failure.take().unwrap_or_else(|| io::Error::other(error)))
    }

    fn sign(&self, (scheme, hash): (Scheme, Hash), message: Vec<u8>) -> io::Result<Vec<u8>> {
        let timeout_error = || io::Error::new(io::ErrorKind::TimedOut, "the HSM does not answer");
        if Arc::strong_count(&self.0) > MAX_PENDING_CALLS {
            return Err(timeout_error());
        }
        let key = Arc::clone(&self.0);
        let (sender, receiver) = mpsc::channel();
        std::thread::Builder::new().spawn(move || {
            let signature = key.sign(scheme, hash, &message, None);
            // The caller may exit at once, and this thread must not be finalizing the module then.
            drop(key);
            drop(sender.send(signature));
        })?;
        receiver.recv_timeout(SIGNING_TIMEOUT).map_err(|_| timeout_error())?.map_err(io::Error::other)
    }
}

struct Signer<'k> {
    key: &'k Pkcs11Key,
    public_key: &'k [u8],
    key_type: (Scheme, Hash),
    algorithm: &'static SignatureAlgorithm,
    /// rcgen's error has no room for the cause.
    failure: Cell<Option<io::Error>>,
}

impl PublicKeyData for Signer<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.public_key
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl rcgen::SigningKey for Signer<'_> {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.key.sign(self.key_type, message.to_vec()).map_err(|error| {
            self.failure.set(Some(error));
            rcgen::Error::RemoteKeyError
        })
    }
}
