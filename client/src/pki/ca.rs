//! A certificate authority for development: two files in a directory, which issue certificates that meet Fairpost's
//! requirements.
//!
//! | file | what it is |
//! |---|---|
//! | `ca.crt` | its own certificate: the trust anchor |
//! | `ca.key` | its Ed25519 key, PKCS #8 in PEM, mode 0600; absent if the key is [in an HSM](Ca) |
//!
//! Anybody who can read its key can issue any certificate. A real cluster names the CA of a provider, who checks that
//! an address belongs to the applicant.

#[cfg(feature = "pkcs11")]
mod hsm;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use ed25519_dalek::{SigningKey, VerifyingKey, pkcs8};
use fairpost_proto::cert_chain::{self, Anchor, Ed25519PublicKey};
use fairpost_proto::delivery_terms::Address;
use fairpost_proto::ids::{Span, Timestamp};
use fairpost_proto::os_rng;
use rand::Rng as _;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, CustomExtension, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyUsagePurpose, NameConstraints,
    PKCS_ED25519, PublicKeyData as _, SanType, SerialNumber,
};
use zeroize::Zeroizing;

use crate::files::der;
use crate::files::{pem, secret_file};
use crate::pki::authentication::Authentication;
use crate::pki::identification::OperatorId;
use crate::pki::{confirmation, x509};

#[cfg(feature = "pkcs11")]
pub use hsm::Pkcs11Key;

/// The file name of the CA's certificate.
pub const CERTIFICATE: &str = "ca.crt";
/// The file name of the CA's key.
pub const KEY: &str = "ca.key";

/// How long the CA's own certificate lasts, in days: ten years.
const CA_VALIDITY_DAYS: u32 = 3652;
/// How many seconds certificates are backdated, to tolerate slow clocks.
const BACKDATE_SECONDS: u64 = 3600;

/// Why a CA can't be created, or can't issue a certificate.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The key can't be read or written.
    #[error(transparent)]
    File(#[from] secret_file::Error),
    /// The directory or the certificate can't be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The path.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The directory already contains a CA, or part of one.
    #[error("{path} already exists, and was not changed; choose another directory")]
    Exists {
        /// The existing file.
        path: PathBuf,
    },
    /// The key's file is not PEM.
    #[error("{path}: {source}")]
    Pem {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: pem::Error,
    },
    /// The key file contains no key.
    #[error("{path} contains no Ed25519 key in PKCS #8")]
    NoKey {
        /// The file.
        path: PathBuf,
    },
    /// The key can't be encoded.
    #[error("cannot encode the CA's key: {0}")]
    Key(#[from] pkcs8::Error),
    /// The CA's certificate is malformed, or a certificate can't be created.
    #[error("cannot parse or create a certificate: {0}")]
    Certificate(rcgen::Error),
    /// The request is malformed, or its signature does not verify.
    #[error("the certificate request is invalid: {0}")]
    Request(rcgen::Error),
    /// The request is for a key that Fairpost does not use.
    #[error("the certificate request is not for an Ed25519 key")]
    Algorithm,
    /// The key is weak: anybody could forge its signatures.
    #[error("the certificate request has a weak key: {0}")]
    WeakKey(cert_chain::Error),
    /// The request is for another address.
    #[error("the certificate request is for {}, not for {expected}", found.join(" and "))]
    Address {
        /// The address that was to be certified.
        expected: Address,
        /// The addresses in the request.
        found: Vec<String>,
    },
    /// The certificate would outlive the CA's.
    #[error("the CA's own certificate expires at {not_after}, in less than {days} days")]
    Days {
        /// The requested validity, in days.
        days: u32,
        /// When the CA's certificate expires.
        not_after: Timestamp,
    },
    /// The CA's certificate can't be used as a trust anchor.
    #[error("the CA's certificate can't be used as a trust anchor: {0}")]
    Anchor(cert_chain::Error),
}

/// Whom a certificate is for.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Role<'r> {
    /// A sender or a recipient.
    User,
    /// A recipient who was authenticated in this way, with a second provider's signed [`confirmation`] if there is one.
    #[doc(hidden)]
    Recipient(&'r Authentication, Option<&'r [u8]>),
    /// The provider itself, to sign confirmations. No customer may get such a certificate.
    #[doc(hidden)]
    Confirmer,
}

/// A CA whose key is in its directory or in an HSM.
#[derive(Clone, Copy)]
pub struct Ca<'c> {
    folder: &'c Path,
    #[cfg(feature = "pkcs11")]
    hsm: Option<&'c Pkcs11Key>,
}

impl<'c> Ca<'c> {
    /// The CA in the directory `folder`.
    pub const fn new(folder: &'c Path) -> Self {
        Self {
            folder,
            #[cfg(feature = "pkcs11")]
            hsm: None,
        }
    }

    /// Uses this key instead of the file [`KEY`]. [`Ca::init`] then has the HSM generate a P-256 key that can't be
    /// extracted. Failures of the HSM are reported as [`Error::Io`].
    #[cfg(feature = "pkcs11")]
    pub const fn with_hsm(self, hsm: Option<&'c Pkcs11Key>) -> Self {
        Self { hsm, ..self }
    }

    /// Creates the CA, and its directory if necessary. Returns the CA's certificate in DER. An existing CA is left
    /// unchanged and causes an error, even if its key is stored elsewhere.
    ///
    /// `domains` become name constraints (RFC 5280 §4.2.1.10): servers and verifiers trust its certificates only for
    /// addresses at these domains. A leading dot matches all subdomains. An empty list means no constraints.
    pub fn init(&self, name: &str, domains: &[String], now: Timestamp) -> Result<Vec<u8>, Error> {
        self.init_for_operator(None, name, domains, now)
    }

    /// Like [`Ca::init`], and states in the certificate who runs the CA.
    #[doc(hidden)]
    pub fn init_for_operator(
        &self,
        operator: Option<&OperatorId>,
        name: &str,
        domains: &[String],
        now: Timestamp,
    ) -> Result<Vec<u8>, Error> {
        let folder = self.folder;
        fs::create_dir_all(folder).map_err(|source| Error::Io { path: folder.to_owned(), source })?;
        let files = [CERTIFICATE, KEY].map(|name| folder.join(name));
        if let Some(path) = files.iter().find(|path| path.symlink_metadata().is_ok()) {
            return Err(Error::Exists { path: path.clone() });
        }
        let mut parameters = base_parameters(name, now, CA_VALIDITY_DAYS);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let permitted_subtrees: Vec<_> = domains.iter().cloned().map(GeneralSubtree::Rfc822Name).collect();
        parameters.name_constraints = (!domains.is_empty())
            .then(|| NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
        let extension =
            |id: &OperatorId| CustomExtension::from_oid_content(OperatorId::EXTENSION, id.to_der());
        parameters.custom_extensions.extend(operator.map(extension));
        let certificate = self.generate_key_and_self_sign(&parameters)?;
        let path = folder.join(CERTIFICATE);
        let write_result =
            File::create_new(&path).and_then(|mut file| file.write_all(certificate.pem().as_bytes()));
        write_result.map_err(|source| {
            // Remove both files: neither existed before, and an incomplete CA would block a retry.
            for file in &files {
                let _ = fs::remove_file(file);
            }
            Error::Io { path, source }
        })?;
        Ok(certificate.der().to_vec())
    }

    /// Issues a certificate for `address` and `key`, whose owner the caller has authenticated. Returns it in PEM.
    /// With an HSM, this blocks for up to ten seconds.
    pub fn issue(
        &self,
        address: &Address,
        key: &VerifyingKey,
        role: Role<'_>,
        days: u32,
        now: Timestamp,
    ) -> Result<String, Error> {
        let (key, parameters) = (x509::PublicKey::new(key), user_parameters(address, role, now, days)?);
        // The new certificate must not outlive the CA's.
        let checked_anchor = || match self.anchor()? {
            anchor if now.plus(days_span(days)) <= anchor.not_after() => Ok(anchor),
            anchor => Err(Error::Days { days, not_after: anchor.not_after() }),
        };
        #[cfg(feature = "pkcs11")]
        if let Some(hsm) = self.hsm {
            let issued = hsm.issue(&parameters, &key, &checked_anchor()?);
            let certificate = issued.map_err(|source| Error::Io { path: self.folder.to_owned(), source })?;
            return Ok(certificate.pem());
        }
        let ca_key = read_key(&self.folder.join(KEY))?;
        let signed = sign(&parameters, &key, &checked_anchor()?, x509::Signer::new(&ca_key));
        Ok(signed.map_err(Error::Certificate)?.pem())
    }

    /// Issues a user's certificate for `address` from a certificate request in PEM. Returns it in PEM.
    ///
    /// The request must be signed, for an Ed25519 key, and name no other address; everything else in it is ignored.
    pub fn issue_for_request(
        &self,
        address: &Address,
        request: &str,
        days: u32,
        now: Timestamp,
    ) -> Result<String, Error> {
        let request = CertificateSigningRequestParams::from_pem(request).map_err(Error::Request)?;
        if request.public_key.algorithm() != &PKCS_ED25519 {
            return Err(Error::Algorithm);
        }
        let found: Vec<String> = request.params.subject_alt_names.iter().map(format_alt_name).collect();
        if found.iter().any(|name| name != address.as_str()) {
            return Err(Error::Address { expected: address.clone(), found });
        }
        let bytes = request.public_key.der_bytes().try_into().map_err(|_| Error::Algorithm)?;
        let key = Ed25519PublicKey::from_bytes(bytes).map_err(Error::WeakKey)?;
        self.issue(address, key.as_dalek(), Role::User, days, now)
    }

    /// Reads the CA's own certificate.
    #[doc(hidden)]
    pub fn anchor(&self) -> Result<Anchor, Error> {
        let path = self.folder.join(CERTIFICATE);
        let bytes = fs::read(&path).map_err(|source| Error::Io { path: path.clone(), source })?;
        let text = fairpost_proto::armor::text(&bytes);
        let (_, blocks) = pem::parse(&text).map_err(|source| Error::Pem { path, source })?;
        Anchor::parse(blocks.first().map(|block| block.bytes.to_vec()).unwrap_or_default())
            .map_err(Error::Anchor)
    }

    fn generate_key_and_self_sign(
        &self,
        parameters: &CertificateParams,
    ) -> Result<rcgen::Certificate, Error> {
        #[cfg(feature = "pkcs11")]
        if let Some(hsm) = self.hsm {
            let signed = hsm.generate_and_self_sign(parameters);
            return signed.map_err(|source| Error::Io { path: self.folder.to_owned(), source });
        }
        let key = SigningKey::generate(&mut os_rng());
        let certificate = parameters.self_signed(&x509::Signer::new(&key)).map_err(Error::Certificate)?;
        let mut text = Zeroizing::new(String::with_capacity(512));
        x509::append_key(&mut text, &key)?;
        secret_file::create(&self.folder.join(KEY), &text)?;
        Ok(certificate)
    }
}

fn sign(
    parameters: &CertificateParams,
    key: &x509::PublicKey,
    anchor: &Anchor,
    signer: impl rcgen::SigningKey,
) -> Result<rcgen::Certificate, rcgen::Error> {
    parameters.signed_by(key, &Issuer::from_ca_cert_der(&anchor.der().into(), signer)?)
}

/// The parameters of an end-entity certificate. A `Confirmer` is a second provider, who confirms recipients' answers.
fn user_parameters(
    address: &Address,
    role: Role<'_>,
    now: Timestamp,
    days: u32,
) -> Result<CertificateParams, Error> {
    let mut parameters = base_parameters(address.as_str(), now, days);
    let email = address.as_str().try_into().map_err(Error::Certificate)?;
    parameters.subject_alt_names = vec![SanType::Rfc822Name(email)];
    parameters.is_ca = IsCa::ExplicitNoCa;
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::ContentCommitment];
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::EmailProtection];
    parameters.use_authority_key_identifier_extension = true;
    match role {
        Role::User => {}
        Role::Recipient(authentication, signed_confirmation) => {
            for (oid, value) in authentication.subject_attributes() {
                parameters.distinguished_name.push(DnType::CustomDnType(oid.to_vec()), value);
            }
            let extension =
                |bytes| CustomExtension::from_oid_content(confirmation::EXTENSION, der::octets(bytes));
            parameters.custom_extensions.extend(signed_confirmation.map(extension));
        }
        Role::Confirmer => {
            parameters
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::Other(confirmation::PURPOSE.to_vec()));
        }
    }
    Ok(parameters)
}

fn base_parameters(name: &str, now: Timestamp, days: u32) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    let not_before = Timestamp::from_seconds(now.seconds().saturating_sub(BACKDATE_SECONDS)).unwrap_or(now);
    parameters.not_before = x509::date(not_before);
    parameters.not_after = x509::date(now.plus(days_span(days)));
    parameters.serial_number = Some(serial());
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters
}

/// A serial number with 126 random bits (RFC 5280 §4.1.2.2: positive, at most 20 bytes).
fn serial() -> SerialNumber {
    let mut bytes = [0; 16];
    os_rng().fill_bytes(&mut bytes);
    let [first, ..] = &mut bytes;
    *first = *first & 0x7f | 0x40;
    SerialNumber::from_slice(&bytes)
}

fn days_span(days: u32) -> Span {
    Span::from_seconds(u64::from(days) * 86_400)
}

fn format_alt_name(name: &SanType) -> String {
    match name {
        SanType::Rfc822Name(address) => address.to_string(),
        other => format!("{other:?}"),
    }
}

fn read_key(path: &Path) -> Result<SigningKey, Error> {
    let text = secret_file::read(path)?;
    let (_, blocks) = pem::parse(&text).map_err(|source| Error::Pem { path: path.to_owned(), source })?;
    let block = blocks.iter().find(|block| block.label == pem::PRIVATE_KEY);
    block
        .and_then(|block| x509::parse_key(&block.bytes).ok())
        .ok_or_else(|| Error::NoKey { path: path.to_owned() })
}

#[cfg(test)]
mod tests {
    use fairpost_proto::cert_chain::Anchor;

    use super::*;
    use crate::pki::identity::Identity;
    use crate::pki::x509::parse_chain;

    fn address(text: &str) -> Address {
        Address::parse(text).unwrap()
    }

    fn init_ca() -> (tempfile::TempDir, Anchor, Timestamp) {
        let (folder, now) = (tempfile::tempdir().unwrap(), crate::now());
        let anchor = Anchor::parse(Ca::new(folder.path()).init("Test CA", &[], now).unwrap()).unwrap();
        (folder, anchor, now)
    }

    #[test]
    fn an_issued_certificate_verifies_only_for_its_address_and_period() {
        let (folder, anchor, now) = init_ca();
        let alice = Identity::generate(address("alice@example.org"));
        let request = alice.request_csr().unwrap();
        let certificate =
            Ca::new(folder.path()).issue_for_request(alice.address(), &request, 30, now).unwrap();
        let chain = parse_chain(&certificate).unwrap();
        assert_eq!(chain.leaf_key().key_id(), alice.key_id());
        let anchors = [anchor];
        let verify = |address, at| chain.verify(&anchors, address, at);
        verify("alice@example.org", now).unwrap();
        verify("alice@example.org", now.plus(days_span(30))).unwrap();
        assert!(verify("alice@example.org", now.plus(Span::from_seconds(30 * 86_400 + 1))).is_err());
        assert!(verify("bob@example.org", now).is_err());
        let (_other, anchor, _) = init_ca();
        assert!(chain.verify(&[anchor], "alice@example.org", now).is_err());
    }

    #[test]
    fn a_name_constrained_ca_certifies_only_its_domains() {
        let (folder, now) = (tempfile::tempdir().unwrap(), crate::now());
        let domains = ["example.org", ".example.net"].map(str::to_owned);
        let anchors =
            [Anchor::parse(Ca::new(folder.path()).init("Bound CA", &domains, now).unwrap()).unwrap()];
        let key = SigningKey::generate(&mut os_rng()).verifying_key();
        for (text, is_valid) in [
            ("anna@example.org", true),
            ("anna@post.example.net", true),
            ("anna@example.net", false),
            ("anna@post.example.org", false),
            ("anna@example.com", false),
        ] {
            let chain =
                parse_chain(&Ca::new(folder.path()).issue(&address(text), &key, Role::User, 1, now).unwrap())
                    .unwrap();
            assert_eq!(chain.verify(&anchors, text, now).is_ok(), is_valid, "{text}");
        }
    }

    #[test]
    fn a_request_for_another_address_is_refused() {
        let (folder, _, now) = init_ca();
        let request = Identity::generate(address("alice@example.org")).request_csr().unwrap();
        let refused =
            Ca::new(folder.path()).issue_for_request(&address("bob@example.org"), &request, 30, now);
        assert!(matches!(refused, Err(Error::Address { found, .. }) if found == ["alice@example.org"]));
    }

    #[test]
    fn a_request_that_was_changed_is_refused() {
        let (folder, _, now) = init_ca();
        let alice = address("alice@example.org");
        let request = Identity::generate(alice.clone()).request_csr().unwrap();
        let (_, blocks) = pem::parse(&request).unwrap();
        let mut der = blocks[0].bytes.to_vec();
        *der.last_mut().unwrap() ^= 1;
        let forged = fairpost_proto::armor::encode(&blocks[0].label, &der);
        assert!(matches!(
            Ca::new(folder.path()).issue_for_request(&alice, &forged, 30, now),
            Err(Error::Request(_))
        ));
    }

    #[test]
    fn a_key_of_another_kind_is_refused() {
        let (folder, _, now) = init_ca();
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let request = CertificateParams::default().serialize_request(&key).unwrap().pem().unwrap();
        let refused =
            Ca::new(folder.path()).issue_for_request(&address("alice@example.org"), &request, 30, now);
        assert!(matches!(refused, Err(Error::Algorithm)));
    }

    #[test]
    fn nothing_outlives_the_ca_and_a_second_ca_does_not_replace_the_first() {
        let (folder, anchor, now) = init_ca();
        let key = SigningKey::generate(&mut os_rng()).verifying_key();
        let result = Ca::new(folder.path()).issue(
            &address("alice@example.org"),
            &key,
            Role::User,
            CA_VALIDITY_DAYS + 1,
            now,
        );
        assert!(matches!(result, Err(Error::Days { not_after, .. }) if not_after == anchor.not_after()));
        assert!(matches!(Ca::new(folder.path()).init("Test CA", &[], now), Err(Error::Exists { .. })));
        assert!(
            Ca::new(folder.path()).issue(&address("alice@example.org"), &key, Role::User, 1, now).is_ok()
        );
    }

    #[test]
    fn a_ca_whose_key_is_kept_elsewhere_keeps_its_certificate() {
        let (folder, _, now) = init_ca();
        let (certificate, key) = (folder.path().join(CERTIFICATE), folder.path().join(KEY));
        let before = fs::read(&certificate).unwrap();
        fs::remove_file(&key).unwrap();
        let refused = Ca::new(folder.path()).init("Another CA", &[], now);
        assert!(matches!(refused, Err(Error::Exists { path }) if path == certificate));
        assert_eq!((fs::read(&certificate).unwrap(), key.exists()), (before, false));
    }
}
