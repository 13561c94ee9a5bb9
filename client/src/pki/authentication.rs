//! How a provider authenticated a recipient, recorded in the recipient's X.509 certificate and so in the proof.
//!
//! # Specification
//!
//! Two attributes of the certificate's subject, which servers and verifiers of all versions ignore:
//!
//! | attribute | value |
//! |---|---|
//! | `description` (2.5.4.13) | `fairpost-authentication:` and a [`Method::code`] |
//! | `name` (2.5.4.41), optional | the name that an identity provider verified |
//!
//! Both are the statement of the CA that issued the certificate. The cluster checks neither.

use fairpost_proto::cert_chain::Chain;
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::evidence::{Nrr, Refusal};
use fairpost_proto::ids::Verdict;
use fairpost_proto::proof::Proof;
use x509_parser::prelude::{FromDer as _, X509Certificate};

const DESCRIPTION_OID: &[u64] = &[2, 5, 4, 13];
const NAME_OID: &[u64] = &[2, 5, 4, 41];
const METHOD_PREFIX: &str = "fairpost-authentication:";
/// Longer names are cut, so that the certificate stays within the cluster's size limit.
const MAX_NAME_CHARS: usize = 128;

/// What the recipient presented. A person also needs the link from the invitation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Method {
    /// A one-time code sent to the same mailbox.
    EmailCode,
    /// A passphrase from the sender.
    Passphrase,
    /// A one-time code sent by SMS.
    SmsCode,
    /// A login with OpenID Connect.
    OpenIdConnect,
    /// An API key that the provider has issued to the recipient's program.
    Program,
}

impl Method {
    const ALL: [Self; 5] =
        [Self::EmailCode, Self::Passphrase, Self::SmsCode, Self::OpenIdConnect, Self::Program];

    /// Its name in certificates and JSON: `email-code`, `passphrase`, `sms-code`, `openid-connect`, `program`.
    pub const fn code(self) -> &'static str {
        match self {
            Self::EmailCode => "email-code",
            Self::Passphrase => "passphrase",
            Self::SmsCode => "sms-code",
            Self::OpenIdConnect => "openid-connect",
            Self::Program => "program",
        }
    }
}

/// A CA's statement on how it authenticated a recipient.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Authentication {
    /// The method.
    pub method: Method,
    /// The verified name, without control characters.
    pub name: Option<String>,
}

impl Authentication {
    /// Creates a statement without a verified name.
    pub const fn new(method: Method) -> Self {
        Self { method, name: None }
    }

    /// Adds the name that an identity provider verified; at most 128 characters of it.
    #[must_use]
    pub fn with_name(self, name: &str) -> Self {
        let name: String =
            fairpost_common::text::printable(name.trim()).chars().take(MAX_NAME_CHARS).collect();
        Self { name: (!name.is_empty()).then_some(name), ..self }
    }

    /// OID and value of each attribute, for a CA other than [`Ca`](crate::ca::Ca).
    pub fn subject_attributes(&self) -> Vec<(&'static [u64], String)> {
        let method = (DESCRIPTION_OID, format!("{METHOD_PREFIX}{}", self.method.code()));
        std::iter::once(method).chain(self.name.clone().map(|name| (NAME_OID, name))).collect()
    }

    /// Reads the statement from the certificate that signed the recipient's receipt or refusal. Verify the proof first.
    pub fn of_proof(proof: &Proof) -> Option<Self> {
        let evidence = proof.evidence.as_deref()?;
        match proof.certificate.leaf().verdict {
            Verdict::Released => Self::of_signer::<Nrr>(evidence),
            Verdict::Refused => Self::of_signer::<Refusal>(evidence),
            Verdict::Expired | Verdict::Withdrawn => None,
        }
    }

    fn of_signer<P: Payload<Signer = Chain>>(envelope: &[u8]) -> Option<Self> {
        let signed = Signed::<P>::parse(envelope).ok()?;
        let (_, certificate) = X509Certificate::from_der(signed.signer().certificates().first()?).ok()?;
        let value = |oid: &[u64]| {
            let mut attributes = certificate.subject().iter_attributes();
            let matches_oid =
                |found: &asn1_rs::Oid<'_>| found.iter().is_some_and(|arcs| arcs.eq(oid.iter().copied()));
            attributes.find(|attribute| matches_oid(attribute.attr_type()))?.as_str().ok()
        };
        let code = value(DESCRIPTION_OID)?.strip_prefix(METHOD_PREFIX)?;
        let method = Method::ALL.into_iter().find(|method| method.code() == code)?;
        Some(Self::new(method).with_name(value(NAME_OID).unwrap_or_default()))
    }
}
