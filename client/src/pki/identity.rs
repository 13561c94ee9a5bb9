//! A user's identity: the keys, the address, and the certificate that ties them together, in one file.
//!
//! # Specification
//!
//! ```text
//! Fairpost identity of sender@example.org
//! Keep this file secret: whoever has it signs in your name, and reads your mail.
//! -----BEGIN PRIVATE KEY-----                 Ed25519, PKCS #8: signs
//! -----BEGIN FAIRPOST SEALING KEY-----        X25519, 32 bytes: opens what is sealed to you (CMP2)
//! -----BEGIN CERTIFICATE-----                 none, or the chain, the identity's own certificate first
//! ```
//!
//! # Guarantees
//!
//! - The file has mode 0600, and is refused if other users can access it ([`Identity::create`], [`Identity::load`];
//!   test `an_identity_that_others_may_read_is_refused`).
//! - A certificate in it is for its key and its address ([`Identity::install`], [`Identity::load`]; test
//!   `a_certificate_for_another_key_or_address_is_rejected`).
//! - A certificate whose signature does not verify under its issuer's never replaces another one
//!   ([`Identity::install`]; tests in `tests/promises/identity.rs`).

mod install_certificate;
mod parse;
mod untrusted_cert_advice;
mod validity;

use std::path::Path;

use ed25519_dalek::{SigningKey, VerifyingKey, pkcs8};
use fairpost_proto::cert_chain::{self, Chain};
use fairpost_proto::cose::{self, Payload, Signed};
use fairpost_proto::delivery_terms::{Address, AddressError};
use fairpost_proto::ids::{KeyId, Timestamp};
use fairpost_proto::mail_sealing::SealingKey;
use fairpost_proto::os_rng;
use fairpost_proto::{armor, public_key_file};
use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyUsagePurpose, SanType,
};
use zeroize::Zeroizing;

pub use crate::pki::x509::Error as ChainError;
#[doc(hidden)]
pub use install_certificate::{CertifyError, InstallResult};
#[doc(hidden)]
pub use validity::{CertificateSummary, Validity, ValidityProblem};

use crate::files::{pem, secret_file};
use crate::messages::file_import::secret::{self, Secret};
use crate::pki::certificates::{self, CertificateBundle};
use crate::pki::x509;

/// The label of the sealing key.
const SEALING_KEY_LABEL: &str = "FAIRPOST SEALING KEY";
/// How the file begins.
const TITLE: &str = "Fairpost identity of ";
const SECRECY_WARNING: &str =
    "Keep this file secret: whoever has it signs in your name, and reads your mail.";

/// Why an identity can't be read, written or used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file can't be read or written, or others may read it.
    #[error(transparent)]
    File(#[from] secret_file::Error),
    /// The file is not PEM.
    #[error("this is not an identity file: {0}")]
    Pem(#[from] pem::Error),
    /// The file does not start with an identity's title line.
    #[error("this is not an identity file: it does not begin with {TITLE:?} and an address")]
    Title,
    /// The address is invalid.
    #[error("this is not an identity file: {0}")]
    Address(#[from] AddressError),
    /// A PEM block is missing, duplicated or unexpected.
    #[error("this is not an identity file: expected one PEM block labelled {expected}, found {found}")]
    Blocks {
        /// The label.
        expected: &'static str,
        /// How many there are.
        found: usize,
    },
    /// The signing key is malformed.
    #[error("the identity file's signing key is malformed: {0}")]
    Key(#[from] pkcs8::Error),
    /// The sealing key has the wrong length.
    #[error("the identity file's decryption key (X25519) has {found} bytes, not 32")]
    SealingKey {
        /// Its length.
        found: usize,
    },
    /// The certificates don't form a chain.
    #[error("the certificate chain is invalid: {0}")]
    Certificates(#[from] x509::Error),
    /// The certificate is for another key.
    #[error("the certificate is for key {found}, and this identity's key is {expected}")]
    ForeignKey {
        /// The identity's key.
        expected: KeyId,
        /// The certificate's key.
        found: KeyId,
    },
    /// The certificate is not for this address, not valid now, or not for signing mail.
    #[error("the certificate is not valid for {address}: {source}")]
    Unsuitable {
        /// The identity's address.
        address: Address,
        /// What is wrong.
        source: cert_chain::Error,
    },
    /// There is no certificate yet.
    #[error(
        "the identity of {0} has no certificate yet: run `fairpost identity request`, have its CA issue one, then run \
         `fairpost identity install`"
    )]
    NoCertificate(Address),
    /// A certificate request can't be created.
    #[error("cannot create the certificate request: {0}")]
    Request(rcgen::Error),
    /// Signing failed.
    #[error("signing failed: {0}")]
    Sign(#[from] cose::Error),
}

/// A user's keys and address, and the certificate once a CA has issued one.
///
/// The keys are wiped from memory when it is dropped.
pub struct Identity {
    address: Address,
    key: SigningKey,
    sealing_key: SealingKey,
    chain: Option<Chain>,
}

impl Identity {
    /// Generates new keys for this address.
    pub fn generate(address: Address) -> Self {
        let (key, sealing_key) = (SigningKey::generate(&mut os_rng()), SealingKey::generate(&mut os_rng()));
        Self { address, key, sealing_key, chain: None }
    }

    /// Reads an identity from its file.
    ///
    /// # Errors
    ///
    /// [`Error::File`] if it can't be read, or other users have access to it; other errors if its content is invalid.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let text = parse::read(path)?;
        Self::parse(&text)
            .map_err(|error| parse::wrong_file_type_error(path, &text).map_or(error, Error::File))
    }

    /// Writes the identity to a file that must not exist yet.
    pub fn create(&self, path: &Path) -> Result<(), Error> {
        Ok(secret_file::create(path, &self.to_text()?)?)
    }

    /// Replaces the identity's file atomically. It replaces no other kind of key, and no opening.
    pub fn save(&self, path: &Path) -> Result<(), Error> {
        secret::check_no_secret(path, Some(Secret::Identity))
            .map_err(|source| secret_file::Error::Io { path: path.to_owned(), source })?;
        Ok(secret_file::replace(path, &self.to_text()?)?)
    }

    /// Parses the output of [`Identity::to_secret_text`].
    ///
    /// # Errors
    ///
    /// If the text is invalid.
    pub fn from_secret_text(text: &str) -> Result<Self, Error> {
        Self::parse(text)
    }

    /// The file's text, for programs that store identities elsewhere. Anybody who reads it can sign in the owner's
    /// name.
    ///
    /// # Errors
    ///
    /// When the key can't be encoded.
    pub fn to_secret_text(&self) -> Result<Zeroizing<String>, Error> {
        self.to_text()
    }

    fn parse(text: &str) -> Result<Self, Error> {
        let (preamble, blocks) = pem::parse(text)?;
        let address = Address::parse(address_in_title(preamble).ok_or(Error::Title)?)?;
        let single_block = |expected: &'static str| {
            let mut matching = blocks.iter().filter(|block| block.label == expected);
            match (matching.next(), matching.count()) {
                (Some(block), 0) => Ok(&block.bytes),
                (first, more) => Err(Error::Blocks { expected, found: more + usize::from(first.is_some()) }),
            }
        };
        let key = x509::parse_key(single_block(pem::PRIVATE_KEY)?)?;
        let sealing_key = single_block(SEALING_KEY_LABEL)?;
        let sealing_key =
            sealing_key.as_slice().try_into().map_err(|_| Error::SealingKey { found: sealing_key.len() })?;
        let mut identity =
            Self { address, key, sealing_key: SealingKey::from_bytes(sealing_key), chain: None };
        if blocks.iter().any(|block| block.label == pem::CERTIFICATE) {
            let chain = x509::parse_chain(text)?;
            // Validate at the start of the period, not now: after the certificate has expired, its owner must still be
            // able to ask for verdicts and proofs.
            let at = chain.not_before();
            identity.set_chain(chain, at)?;
        }
        Ok(identity)
    }

    fn to_text(&self) -> Result<Zeroizing<String>, Error> {
        // Reserve the full capacity, since reallocating would leave copies of the keys in memory.
        let chain = self.chain.as_ref().map(Chain::certificates).unwrap_or_default();
        let size: usize = chain.iter().map(|certificate| certificate.len() * 2).sum();
        let mut text = Zeroizing::new(String::with_capacity(2048 + size));
        text.push_str(&format!("{TITLE}{}\n{SECRECY_WARNING}\n", self.address));
        x509::append_key(&mut text, &self.key)?;
        pem::append(&mut text, SEALING_KEY_LABEL, &*self.sealing_key.to_bytes());
        for certificate in chain {
            pem::append(&mut text, pem::CERTIFICATE, certificate);
        }
        Ok(text)
    }

    /// Installs the certificates in a PEM text, if they are valid for the identity's key and its address now.
    pub fn install(&mut self, certificates: &str, now: Timestamp) -> Result<(), Error> {
        let bundle = CertificateBundle::read(certificates.as_bytes()).map_err(|error| match error {
            certificates::Error::Damaged(problem) => x509::Error::Pem(problem),
            _ => x509::Error::Chain(cert_chain::Error::Empty),
        })?;
        let result = self.find_path(&bundle, None, now);
        let (address, path) = result.map_err(|error| to_install_error(error, self.address.clone()))?;
        if address != self.address {
            // Unlike `certify`, this function can't tell its caller that the address's spelling has changed.
            let (expected, found) = (self.address.to_string(), vec![address.to_string()]);
            let source = cert_chain::Error::Address { expected, found };
            return Err(Error::Unsuitable { address: self.address.clone(), source });
        }
        self.chain = Some(path.chain);
        Ok(())
    }

    /// Stores `chain` if it is for this identity's key and address, and valid at `at`.
    fn set_chain(&mut self, chain: Chain, at: Timestamp) -> Result<(), Error> {
        let (expected, found) = (self.key_id(), chain.leaf_key().key_id());
        if expected != found {
            return Err(Error::ForeignKey { expected, found });
        }
        // Only a cluster has trust anchors. Without any, an otherwise valid chain fails with `NoAnchor`.
        match chain.verify(&[], self.address.as_str(), at) {
            Ok(()) | Err(cert_chain::Error::NoAnchor { .. }) => {}
            Err(source) => return Err(Error::Unsuitable { address: self.address.clone(), source }),
        }
        self.chain = Some(chain);
        Ok(())
    }

    /// A certificate request (PKCS #10) in PEM, for a CA.
    pub fn request_csr(&self) -> Result<String, Error> {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = DistinguishedName::new();
        parameters.distinguished_name.push(DnType::CommonName, self.address.as_str());
        let email = self.address.as_str().try_into().map_err(Error::Request)?;
        parameters.subject_alt_names = vec![SanType::Rfc822Name(email)];
        // Request the usages that clusters require (`fairpost_proto::cert_chain`): many CAs copy them from the CSR.
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::EmailProtection];
        let request = parameters.serialize_request(&x509::Signer::new(&self.key)).map_err(Error::Request)?;
        request.pem().map_err(Error::Request)
    }

    /// Returns the signed card as text: the public keys that others need to send mail to this address.
    pub fn card(&self, now: Timestamp) -> Result<String, Error> {
        let (address, sealing_key) = (self.address.clone(), self.sealing_key.public());
        let card = self.sign(public_key_file::PublicKeyCard { address, sealing_key, created: now })?;
        Ok(armor::encode(armor::CARD, card.bytes()))
    }

    /// The address.
    pub const fn address(&self) -> &Address {
        &self.address
    }

    /// The public key that verifies its signatures.
    pub fn verifying_key(&self) -> VerifyingKey {
        self.key.verifying_key()
    }

    /// The digest of that key, which identifies it in an exchange's terms.
    pub fn key_id(&self) -> KeyId {
        cert_chain::key_id(&self.key.verifying_key())
    }

    /// The key that decrypts this identity's copy of a mail's lock (CMP2).
    #[doc(hidden)]
    pub const fn sealing_key(&self) -> &SealingKey {
        &self.sealing_key
    }

    /// The certificate chain, or `Error::NoCertificate` if none is installed.
    #[doc(hidden)]
    pub fn chain(&self) -> Result<&Chain, Error> {
        self.chain.as_ref().ok_or_else(|| Error::NoCertificate(self.address.clone()))
    }

    /// Signs `payload` with this identity's key.
    #[doc(hidden)]
    pub fn sign<P: Payload<Signer = Chain>>(&self, payload: P) -> Result<Signed<P>, Error> {
        Ok(Signed::sign_as(payload, self.chain()?.clone(), &self.key)?)
    }
}

/// The address after [`TITLE`], in the first line that has one. That line may follow other text, or be quoted by a mail
/// client.
fn address_in_title(preamble: &str) -> Option<&str> {
    preamble.lines().find_map(|line| {
        let mut words = armor::unquoted(line).split_whitespace();
        let mut title = TITLE.split_whitespace();
        let is_title = title.all(|word| words.next().is_some_and(|found| found.eq_ignore_ascii_case(word)));
        words.next().filter(|_| is_title)
    })
}

/// Converts a `CertifyError` to the error type that [`Identity::install`] was released with. `ForeignKey` is a
/// certificate for another key, `NotBelieved` an untrusted one, and the two `Spelling` errors concern the address's
/// letter case.
fn to_install_error(error: CertifyError, address: Address) -> Error {
    let expected = address.to_string();
    let source = match error {
        CertifyError::ForeignKey { expected, found: Some(found) } => {
            return Error::ForeignKey { expected, found };
        }
        CertifyError::ForeignKey { found: None, .. } => {
            return x509::Error::Chain(cert_chain::Error::Empty).into();
        }
        CertifyError::Unsuitable { source, .. }
        | CertifyError::Damaged { source, .. }
        | CertifyError::NotBelieved { source } => source,
        CertifyError::Spelling { found, .. } => cert_chain::Error::Address { expected, found: vec![found] },
        CertifyError::OtherSpelling { found, .. } => {
            cert_chain::Error::Address { expected, found: vec![found.to_string()] }
        }
        CertifyError::Issuer { issuer, source } => {
            source.unwrap_or(cert_chain::Error::NoAnchor { issuer, anchors: vec![] })
        }
    };
    Error::Unsuitable { address, source }
}

impl core::fmt::Debug for Identity {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Identity").field("address", &self.address).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, metadata, set_permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::pki::ca;
    use crate::pki::public_key_file::Card;

    fn identity(address: &str) -> Identity {
        Identity::generate(Address::parse(address).unwrap())
    }

    fn issue_certificate(subject: &Identity) -> String {
        let (folder, now) = (tempfile::tempdir().unwrap(), crate::now());
        ca::Ca::new(folder.path()).init("Test CA", &[], now).unwrap();
        ca::Ca::new(folder.path())
            .issue(subject.address(), &subject.verifying_key(), ca::Role::User, 30, now)
            .unwrap()
    }

    #[test]
    fn an_identity_that_others_may_read_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("alice.id");
        identity("alice@example.org").create(&path).unwrap();
        assert_eq!(metadata(&path).unwrap().permissions().mode() & 0o7777, 0o600);
        Identity::load(&path).unwrap();
        set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        assert!(matches!(
            Identity::load(&path),
            Err(Error::File(secret_file::Error::Mode { mode: 0o644, .. }))
        ));
    }

    #[test]
    fn a_saved_identity_loads_with_its_keys_and_certificate() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("alice.id");
        let mut alice = identity("alice@example.org");
        alice.create(&path).unwrap();
        assert!(Identity::load(&path).unwrap().chain().is_err());
        alice.install(&issue_certificate(&alice), crate::now()).unwrap();
        alice.save(&path).unwrap();
        let loaded = Identity::load(&path).unwrap();
        assert_eq!((loaded.address(), loaded.key_id()), (alice.address(), alice.key_id()));
        assert!(loaded.sealing_key().to_bytes() == alice.sealing_key().to_bytes());
        assert_eq!(loaded.chain().unwrap().certificates(), alice.chain().unwrap().certificates());
    }

    #[test]
    fn a_certificate_for_another_key_or_address_is_rejected() {
        let (mut alice, bob) = (identity("alice@example.org"), identity("bob@example.org"));
        let (expected, found) = (alice.key_id(), bob.key_id());
        let refused = alice.install(&issue_certificate(&bob), crate::now());
        assert!(
            matches!(refused, Err(Error::ForeignKey { expected: e, found: f }) if (e, f) == (expected, found))
        );
        let (folder, now) = (tempfile::tempdir().unwrap(), crate::now());
        ca::Ca::new(folder.path()).init("Test CA", &[], now).unwrap();
        let for_bob = ca::Ca::new(folder.path())
            .issue(bob.address(), &alice.verifying_key(), ca::Role::User, 30, now)
            .unwrap();
        assert!(matches!(alice.install(&for_bob, now), Err(Error::Unsuitable { .. })));
        assert!(matches!(alice.card(now), Err(Error::NoCertificate(_))));
    }

    #[test]
    fn a_card_is_signed_and_read_back() {
        let mut alice = identity("alice@example.org");
        alice.install(&issue_certificate(&alice), crate::now()).unwrap();
        let card = Card::parse(&alice.card(crate::now()).unwrap()).unwrap();
        assert_eq!((card.address(), card.key_id()), (alice.address(), alice.key_id()));
        assert_eq!(card.sealing_key(), alice.sealing_key().public());
    }

    #[test]
    fn the_error_for_an_invalid_identity_says_what_is_missing() {
        let text = identity("alice@example.org").to_text().unwrap();
        assert!(matches!(Identity::parse(""), Err(Error::Title)));
        assert!(matches!(Identity::parse(&text.replace("alice", "al ice")), Err(Error::Address(_))));
        let keyless = text.replace("FAIRPOST SEALING", "FAIRPOST CEILING");
        assert!(matches!(
            Identity::parse(&keyless),
            Err(Error::Blocks { expected: SEALING_KEY_LABEL, found: 0 })
        ));
        let (title, blocks) = text.split_at(text.find("-----BEGIN").unwrap());
        let twice = [title, blocks, blocks].concat();
        assert!(matches!(
            Identity::parse(&twice),
            Err(Error::Blocks { expected: pem::PRIVATE_KEY, found: 2 })
        ));
    }
}
