//! What sender and recipient sign, and when it is valid.
//!
//! A sender's certificate that expired after the deadline is still accepted. Otherwise an expiry could not be recorded
//! when somebody requests it months later.
//!
//! # Specification
//!
//! - **NRO** (non-repudiation of origin), by the sender: the terms, and the digest of the sealed mail.
//! - **NRR** (of receipt), **refusal**, by the recipient, and **withdrawal**, by the sender: each names the exchange
//!   and the NRO's digest.
//!
//! [`check`] implements all rules for the parties' signatures. The server that admits a request, every server that
//! decides it, and a verifier years later call it with the same bytes, view and recorded time, and so get the same
//! result.
//!
//! # Relies on
//!
//! The view is the cluster's; `at` is the time that is or will be recorded in the leaf.
//!
//! # Guarantees
//!
//! A [`VerifiedEvidence`] command was signed by the parties that its terms name, for this cluster, with certificates
//! that an anchor of the view certifies, and its kind is the kind of its evidence ([`check`]; each fault has a variant
//! of [`Error`], a vector in `evidence.json`, and a test in `tests/promises/evidence.rs`; test
//! `evidence_with_a_flipped_bit_is_refused`).

use crate::cluster::cluster_config::View;
use crate::crypto::cert_chain::{self, Chain};
use crate::crypto::cose::{self, Payload, Signed};
use crate::encoding::cbor::{Map, Reader, Writer};
use crate::encoding::ids::{ClusterId, Digest, ExchangeId, KeyId, Span, Timestamp, Verdict};
use crate::mail::delivery_terms::{self, Address, DeliveryTerms};

/// Why evidence is rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not a well-formed signed object of its kind, or its signature does not verify.
    #[error("{what}: {source}")]
    Cose {
        /// Which evidence.
        what: EvidenceKind,
        /// What is wrong with it.
        source: cose::Error,
    },
    /// The signer's certificate chain fails validation.
    #[error("{what}: the certificate of {address} is not valid: {source}")]
    Certificate {
        /// Which evidence.
        what: EvidenceKind,
        /// Whose certificate it should be.
        address: Address,
        /// What is wrong with it.
        source: cert_chain::Error,
    },
    /// It is signed by another key than the terms name.
    #[error(
        "invalid {what}: signed by key {found}, but the sender's signed description of the mail requires key \
         {expected}"
    )]
    ForeignKey {
        /// Which evidence.
        what: EvidenceKind,
        /// The key in the terms.
        expected: KeyId,
        /// The key that signed.
        found: KeyId,
    },
    /// It is about another exchange.
    #[error("the {what} was signed for the mail with exchange ID {found}, not for {expected}")]
    ForeignExchange {
        /// Which evidence.
        what: EvidenceKind,
        /// The exchange of the NRO.
        expected: ExchangeId,
        /// The exchange in the evidence.
        found: ExchangeId,
    },
    /// It is about another NRO of the same exchange.
    #[error(
        "the {what} is for another mail: it refers to a sender's statement with digest {found}, but this mail's has \
         {expected}"
    )]
    ForeignNro {
        /// Which evidence.
        what: EvidenceKind,
        /// The NRO's digest.
        expected: Digest,
        /// The digest in the evidence.
        found: Digest,
    },
    /// The terms name another cluster.
    #[error("the mail is for cluster {found}, but this cluster is {expected}")]
    ForeignCluster {
        /// This cluster.
        expected: ClusterId,
        /// The cluster in the terms.
        found: ClusterId,
    },
    /// The exchange's lifetime is outside the range that the view allows.
    #[error("the mail's deadline is {found} after its creation, but the cluster allows {least} to {most}")]
    Lifetime {
        /// The shortest lifetime.
        least: Span,
        /// The longest.
        most: Span,
        /// From `created` to `expires`.
        found: Span,
    },
    /// The terms' creation time is in the future.
    #[error(
        "the mail is dated {created}, which is in the future: the time is {at}, and the allowed clock skew is {skew}"
    )]
    CreatedLater {
        /// `created` in the terms.
        created: Timestamp,
        /// The recorded time.
        at: Timestamp,
        /// The skew that is allowed.
        skew: Span,
    },
    /// The sender's certificate expires before the exchange does.
    #[error("the sender's certificate expires at {not_after}, before the mail's deadline, {expires}")]
    CertificateTooShort {
        /// When the certificate expires.
        not_after: Timestamp,
        /// The mail's deadline.
        expires: Timestamp,
    },
    /// The command has evidence although it must have none, or lacks required evidence.
    #[error("a request to record the {what} of a mail is invalid {found} signed evidence")]
    Presence {
        /// The command's kind.
        what: EvidenceKind,
        /// "with" or "without".
        found: &'static str,
    },
}

/// The type of a piece of evidence, which determines the verdict that a command requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EvidenceKind {
    /// The sender's NRO.
    Nro,
    /// The recipient's receipt, NRR.
    Receipt,
    /// The sender's withdrawal.
    Withdrawal,
    /// The recipient's refusal.
    Refusal,
    /// No signed evidence: the deadline has passed.
    Expiry,
}

impl EvidenceKind {
    /// The evidence that a verdict rests on.
    pub const fn of(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Released => Self::Receipt,
            Verdict::Withdrawn => Self::Withdrawal,
            Verdict::Refused => Self::Refusal,
            Verdict::Expired => Self::Expiry,
        }
    }
}

impl core::fmt::Display for EvidenceKind {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::Nro => "NRO",
            Self::Receipt => "receipt",
            Self::Withdrawal => "withdrawal",
            Self::Refusal => "refusal",
            Self::Expiry => "expiry",
        })
    }
}

/// The sender's non-repudiation of origin: a statement that it sent this mail.
#[derive(Clone, Debug)]
pub struct Nro {
    /// The terms of the exchange.
    pub terms: DeliveryTerms,
    /// SHA-256 of the sealed mail's body, the age file.
    pub sealed: Digest,
}

impl Payload for Nro {
    const TYP: &'static str = "application/vnd.fairpost.nro+cose";
    const TAG: &'static str = "fairpost/nro/v1";
    const KEYS: usize = 3;
    type Signer = Chain;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        let terms = DeliveryTerms::parse(reader.bytes()?).map_err(|error| match error {
            delivery_terms::Error::Cbor(error) => error.into(),
            other => cose::Error::Payload(other.to_string()),
        })?;
        map.key(reader, 2)?;
        Ok(Self { terms, sealed: Digest::new(reader.bytes32("the sealed mail's digest")?) })
    }

    /// Writes the terms and the sealed mail's digest.
    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.terms.bytes()).uint(2).bytes(self.sealed.as_bytes());
    }
}

/// The reference to an exchange and its NRO, which a receipt, a withdrawal and a refusal all contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MailReference {
    /// The exchange.
    pub exchange: ExchangeId,
    /// SHA-256 of the NRO, as received.
    pub nro: Digest,
}

impl MailReference {
    /// Creates the reference to this NRO.
    pub fn to(nro: &Signed<Nro>) -> Self {
        Self { exchange: nro.payload().terms.exchange(), nro: nro.digest() }
    }
}

macro_rules! answer {
    ($(#[$doc:meta])* $name:ident, $word:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct $name(
            /// Exchange and NRO.
            pub MailReference,
        );

        impl Payload for $name {
            const TYP: &'static str = concat!("application/vnd.fairpost.", $word, "+cose");
            const TAG: &'static str = concat!("fairpost/", $word, "/v1");
            const KEYS: usize = 3;
            type Signer = Chain;

            fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
                map.key(reader, 1)?;
                let exchange = ExchangeId::new(reader.bytes32("the exchange id")?);
                map.key(reader, 2)?;
                Ok(Self(MailReference { exchange, nro: Digest::new(reader.bytes32("the NRO's digest")?) }))
            }

            fn write(&self, writer: &mut Writer) {
                writer.uint(1).bytes(self.0.exchange.as_bytes()).uint(2).bytes(self.0.nro.as_bytes());
            }
        }

        impl AsRef<MailReference> for $name {
            fn as_ref(&self) -> &MailReference {
                &self.0
            }
        }
    };
}

answer! {
    /// The recipient's receipt (NRR), which accepts the mail. It is void without the cluster's Released token.
    Nrr, "nrr"
}
answer! {
    /// The sender's withdrawal, which cancels the exchange if it is still undecided.
    Withdrawal, "withdrawal"
}
answer! {
    /// The recipient's refusal of the mail.
    Refusal, "refusal"
}

/// A command whose signatures and certificates are verified: the result of [`check`].
#[derive(Clone, Debug)]
pub struct VerifiedEvidence {
    /// The requested verdict.
    pub verdict: Verdict,
    /// The exchange that it is about.
    pub exchange: ExchangeId,
    /// The sender's NRO.
    pub nro: Signed<Nro>,
    /// SHA-256 of the NRR, withdrawal or refusal; none for an expiry.
    pub evidence: Option<Digest>,
}

impl VerifiedEvidence {
    /// The terms of the exchange.
    pub const fn terms(&self) -> &DeliveryTerms {
        &self.nro.payload().terms
    }
}

/// Verifies everything that the parties signed for one verdict: `nro` and `evidence` as received, at the recorded time
/// `at`.
pub fn check(
    view: &View,
    verdict: Verdict,
    nro: &[u8],
    evidence: Option<&[u8]>,
    at: Timestamp,
) -> Result<VerifiedEvidence, Error> {
    let nro = check_nro(view, nro, at)?;
    let exchange = nro.payload().terms.exchange();
    let evidence = check_evidence(view, verdict, &nro, evidence, at)?;
    Ok(VerifiedEvidence { verdict, exchange, nro, evidence })
}

/// The second half of [`check`]: checks the evidence for one verdict against an NRO that [`check_nro`] has verified for
/// the same time. Returns its digest, or `None` for an expiry. `Presence` means that evidence is
/// missing, or accompanies an expiry.
pub fn check_evidence(
    view: &View,
    verdict: Verdict,
    nro: &Signed<Nro>,
    evidence: Option<&[u8]>,
    at: Timestamp,
) -> Result<Option<Digest>, Error> {
    let kind = EvidenceKind::of(verdict);
    match (verdict, evidence) {
        (Verdict::Released, Some(bytes)) => check_party_evidence::<Nrr>(view, kind, nro, bytes, at).map(Some),
        (Verdict::Withdrawn, Some(bytes)) => {
            check_party_evidence::<Withdrawal>(view, kind, nro, bytes, at).map(Some)
        }
        (Verdict::Refused, Some(bytes)) => {
            check_party_evidence::<Refusal>(view, kind, nro, bytes, at).map(Some)
        }
        (Verdict::Expired, None) => Ok(None),
        (Verdict::Expired, Some(_)) => Err(Error::Presence { what: kind, found: "with" }),
        (_, None) => Err(Error::Presence { what: kind, found: "without" }),
    }
}

/// Checks an NRO by itself.
///
/// The sender's chain must be valid at the deadline, so that an expiry can be proved years later, and at `at` if that
/// is before it. `ForeignKey` means that the signer's key is not the one in the terms.
pub fn check_nro(view: &View, bytes: &[u8], at: Timestamp) -> Result<Signed<Nro>, Error> {
    let kind = EvidenceKind::Nro;
    let nro: Signed<Nro> = parse(kind, bytes)?;
    let terms = &nro.payload().terms;
    if terms.cluster != view.cluster() {
        return Err(Error::ForeignCluster { expected: view.cluster(), found: terms.cluster });
    }
    let parameters = view.parameters();
    let lifetime = terms.created.distance(terms.expires);
    let (shortest, longest) = (parameters.shortest_lifetime, parameters.longest_lifetime);
    if lifetime < shortest || lifetime > longest {
        return Err(Error::Lifetime { least: shortest, most: longest, found: lifetime });
    }
    if terms.created > at.plus(parameters.skew) {
        return Err(Error::CreatedLater { created: terms.created, at, skew: parameters.skew });
    }
    let chain = nro.signer();
    let found = chain.leaf_key().key_id();
    if found != terms.sender.key {
        return Err(Error::ForeignKey { what: kind, expected: terms.sender.key, found });
    }
    if chain.not_after() < terms.expires {
        return Err(Error::CertificateTooShort { not_after: chain.not_after(), expires: terms.expires });
    }
    let address = &terms.sender.address;
    let verify_chain_at = |time| {
        chain
            .verify_cached(view.anchors(), view.verify_cache(), address.as_str(), time)
            .map_err(|source| Error::Certificate { what: kind, address: address.clone(), source })
    };
    // The chain and its anchor must be valid at the deadline too, or an expiry could not be proved.
    verify_chain_at(terms.expires)?;
    if at < terms.expires {
        verify_chain_at(at)?;
    }
    nro.verify_by_chain().map_err(|source| Error::Cose { what: kind, source })?;
    Ok(nro)
}

/// Verifies a receipt, withdrawal or refusal that refers to `nro`, and returns its digest. The `Foreign…` errors mean
/// that it is for another exchange or NRO, or is signed by another key than the terms name.
fn check_party_evidence<P: Payload<Signer = Chain> + AsRef<MailReference>>(
    view: &View,
    kind: EvidenceKind,
    nro: &Signed<Nro>,
    bytes: &[u8],
    at: Timestamp,
) -> Result<Digest, Error> {
    let evidence: Signed<P> = parse(kind, bytes)?;
    let (expected, found) = (MailReference::to(nro), *evidence.payload().as_ref());
    if found.exchange != expected.exchange {
        return Err(Error::ForeignExchange {
            what: kind,
            expected: expected.exchange,
            found: found.exchange,
        });
    }
    if found.nro != expected.nro {
        return Err(Error::ForeignNro { what: kind, expected: expected.nro, found: found.nro });
    }
    let terms = &nro.payload().terms;
    let (address, key) = match kind {
        EvidenceKind::Withdrawal => (&terms.sender.address, Some(terms.sender.key)),
        _ => (&terms.recipient.address, terms.recipient.key),
    };
    let found = evidence.signer().leaf_key().key_id();
    if let Some(expected) = key.filter(|key| *key != found) {
        return Err(Error::ForeignKey { what: kind, expected, found });
    }
    let chain = evidence.signer();
    chain
        .verify_cached(view.anchors(), view.verify_cache(), address.as_str(), at)
        .map_err(|source| Error::Certificate { what: kind, address: address.clone(), source })?;
    evidence.verify_by_chain().map_err(|source| Error::Cose { what: kind, source })?;
    Ok(evidence.digest())
}

fn parse<P: Payload<Signer = Chain>>(kind: EvidenceKind, bytes: &[u8]) -> Result<Signed<P>, Error> {
    Signed::parse(bytes).map_err(|source| Error::Cose { what: kind, source })
}
