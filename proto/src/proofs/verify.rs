//! The proof verifier ("judge"): checks a proof file against a cluster's trust file, offline.
//!
//! # Specification
//!
//! 1. **Trust**: the proof's genesis is the trusted one, its views chain to the same key.
//! 2. **NRO**: the sender's chain is valid at the recorded time, and so are the signature and the terms.
//! 3. **Evidence**: the same for the NRR, withdrawal or refusal, which must refer to exactly this NRO.
//! 4. **Quorum certificate**: votes of a quorum of one view for one leaf, which names this NRO and this evidence; its
//!    time is consistent with the verdict.
//! 5. **Token**: the cluster's key signed this exchange and this verdict. Votes without the token prove nothing.
//! 6. **Opening**: the sealed mail decrypts with the token, and its content is what the terms commit to. Without the
//!    mail, or in CMP2 without its lock, the answer is "accepted, content not shown". A mail that was not released
//!    cannot be decrypted, but must still be the one that the NRO names.
//!
//! Verification stops at the first step that fails. The error names that step, what was expected and what was found.
//!
//! # Relies on
//!
//! The [`Trust`] that is passed in belongs to the cluster that the verifier intends to trust. The verifier does not
//! check revocations, because members record nothing under a revoked certificate ([`crate::revocation`]).
//!
//! # Guarantees
//!
//! [`Report`] exists only for a proof that passed steps 1 to 5 ([`verify`]; tests `step_1_…` to `step_6_…` in
//! `tests/promises/judge.rs` and vectors `proof.json` break each in turn). An honest sender can't be accused (tests
//! `an_honest_sender_can_not_be_accused`, `garbage_under_a_valid_lock_is_no_delivery_and_proves_fraud`).

use std::io::{Read, Seek, SeekFrom, Write};

use crate::cluster::cluster_config::View;
use crate::cluster::trust::Trust;
use crate::consensus::evidence_log_leaf::Leaf;
use crate::consensus::vote;
use crate::crypto::key_encryption::EncryptedFileKey;
use crate::crypto::mail_sealing::{self, MalformedContent};
use crate::crypto::threshold_signing::{self, Message, PublicKey, Token};
use crate::encoding::ids::{ClusterId, Digest, ExchangeId, Protocol, Timestamp, Verdict};
use crate::mail::delivery_terms::DeliveryTerms;
use crate::mail::evidence::{self, VerifiedEvidence};
use crate::proofs::proof::{Claim, Proof};

/// The step that failed, and how.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Step 1: the proof is from another cluster.
    #[error("trust check failed: the proof is from cluster {found}, but the trust file is for {expected}")]
    Cluster {
        /// The trusted cluster.
        expected: ClusterId,
        /// The proof's.
        found: ClusterId,
    },
    /// Step 1: the votes are from a view that the proof does not contain.
    #[error(
        "trust check failed: the votes are from cluster configuration number {found}, but the proof has \
         configurations only up to number {newest}"
    )]
    Epoch {
        /// The newest view's epoch.
        newest: u32,
        /// The votes' epoch.
        found: u32,
    },
    /// Step 2: the NRO is invalid.
    #[error("NRO: {0}")]
    Nro(evidence::Error),
    /// Step 3: the evidence is invalid.
    #[error("invalid evidence: {0}")]
    Evidence(evidence::Error),
    /// Step 4: the leaf is about another exchange.
    #[error(
        "invalid quorum certificate: the quorum voted on the mail with exchange ID {found}, but the proof is about \
         mail {expected}"
    )]
    LeafExchange {
        /// The NRO's exchange.
        expected: ExchangeId,
        /// The leaf's.
        found: ExchangeId,
    },
    /// Step 4: the leaf names another NRO.
    #[error(
        "invalid quorum certificate: the quorum voted on the sender's statement with digest {found}, but the one in \
         the proof has {expected}"
    )]
    LeafNro {
        /// Digest of the proof's NRO.
        expected: Digest,
        /// The leaf's.
        found: Digest,
    },
    /// Step 4: the leaf names other evidence.
    #[error(
        "invalid quorum certificate: the quorum voted on the evidence with digest {found:?}, but the proof's evidence \
         has {expected:?}"
    )]
    LeafEvidence {
        /// Digest of the proof's evidence.
        expected: Option<Digest>,
        /// The leaf's.
        found: Option<Digest>,
    },
    /// Step 4: a receipt that was recorded at or after the deadline.
    #[error(
        "invalid quorum certificate: it records the mail as Released (delivered) at {time}, which is not before the \
         deadline {expires}"
    )]
    Late {
        /// The leaf's time.
        time: Timestamp,
        /// The deadline.
        expires: Timestamp,
    },
    /// Step 4: an expiry that was recorded before deadline and grace had passed.
    #[error(
        "invalid quorum certificate: it records the mail as Expired at {time}, but the mail cannot expire before \
         {due} (deadline plus grace period)"
    )]
    Early {
        /// The leaf's time.
        time: Timestamp,
        /// The deadline plus the grace period.
        due: Timestamp,
    },
    /// Step 4: there is no quorum.
    #[error("invalid quorum certificate: {0}")]
    Certificate(#[from] vote::Error),
    /// Step 5: the token is not the cluster's for this exchange and verdict.
    #[error(
        "the cluster's threshold signature (token) on the outcome {verdict} of mail {exchange} is invalid: {source}"
    )]
    Token {
        /// The leaf's verdict.
        verdict: Verdict,
        /// The exchange.
        exchange: ExchangeId,
        /// What is wrong.
        source: threshold_signing::Error,
    },
    /// Step 6: the supplied mail is not the one that the NRO names.
    #[error(
        "mail content check failed: the sealed mail has digest {found}, but the sender signed {expected}"
    )]
    OtherMail {
        /// The digest in the NRO.
        expected: Digest,
        /// The mail's.
        found: Digest,
    },
    /// Step 6: fraud is claimed for a mail that was not released, which nobody can have opened.
    #[error(
        "mail content check failed: the mail's outcome is {0}, and only a Released (delivered) mail can be decrypted"
    )]
    NotReleased(Verdict),
    /// Step 6: the disclosed lock is missing, or not the one in the mail.
    #[error(
        "mail content check failed: the encrypted key in the proof is not this mail's: its digest is \
         {found:?}, expected {expected}"
    )]
    Disclosure {
        /// Digest of the lock in the mail.
        expected: Digest,
        /// Digest of the lock in the proof, if there is one.
        found: Option<Digest>,
    },
    /// Step 6: the mail can't be read, or its container or header is malformed.
    #[error("mail content check failed: {0}")]
    Sealed(#[from] mail_sealing::Error),
    /// Step 6: the mail does not open to what the sender signed. Against the sender, that is a proof of fraud.
    #[error("mail content check failed: {0}; the sender encrypted something other than what it signed")]
    Garbage(MalformedContent),
    /// Step 6: fraud is claimed, and the mail opens to what the sender signed.
    #[error(
        "mail content check failed: the proof wrongly accuses the sender of fraud: the mail decrypts to the \
         content that the sender signed, with digest {found}"
    )]
    NoFraud {
        /// The content's digest.
        found: Digest,
    },
    /// Step 6: the fraud claim cannot be verified without the sealed mail. Callers of [`verify`] return this
    /// themselves, because it can't know whether they have the mail.
    #[error(
        "mail content check failed: the proof accuses the sender of fraud, which cannot be verified without the \
         sealed mail: supply that mail"
    )]
    FraudUnseen,
}

/// The result of checking the mail's content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContentCheck {
    /// The sealed mail opens under the token, and is what the terms commit to.
    Shown {
        /// The mail's length in bytes.
        bytes: u64,
    },
    /// No mail was shown, or it can't be opened: it was not released, or the proof does not disclose its lock.
    NotShown,
    /// The sealed mail does not open to what the terms commit to: the claim of fraud is true.
    Fraud(MalformedContent),
}

/// What a proof proves.
#[derive(Clone, Debug)]
pub struct Report {
    /// The cluster.
    pub cluster: ClusterId,
    /// The exchange.
    pub exchange: ExchangeId,
    /// Its terms.
    pub terms: DeliveryTerms,
    /// Its verdict.
    pub verdict: Verdict,
    /// When it was recorded.
    pub time: Timestamp,
    /// The epoch of the view that decided.
    pub epoch: u32,
    /// The names of the members that voted.
    pub voters: Vec<String>,
    /// The result of checking the content.
    pub opening: ContentCheck,
}

/// Verifies everything but the mail's content: the cluster, NRO, evidence, quorum certificate and token.
///
/// `Ok` does not confirm a claim of fraud, which is about the content. A caller that has no mail for
/// [`verify_with_mail`] must answer such a claim with [`Error::FraudUnseen`].
pub fn verify(proof: &Proof, trusted: &Trust) -> Result<Report, Error> {
    let view = check_trust(proof, trusted)?;
    let leaf = proof.certificate.leaf();

    evidence::check_nro(view, &proof.nro, leaf.time).map_err(Error::Nro)?;
    let verified_evidence =
        evidence::check(view, leaf.verdict, &proof.nro, proof.evidence.as_deref(), leaf.time)
            .map_err(Error::Evidence)?;
    check_quorum_certificate(proof, view, &verified_evidence)?;
    check_token(&trusted.public_key(), view.cluster(), leaf.verdict, leaf.exchange, &proof.token)?;

    let voters = proof.certificate.votes().filter_map(|vote| view.member_by_key(*vote.signer()));
    Ok(Report {
        cluster: view.cluster(),
        exchange: leaf.exchange,
        terms: verified_evidence.terms().clone(),
        verdict: leaf.verdict,
        time: leaf.time,
        epoch: view.epoch(),
        voters: voters.map(|(_, member)| member.name.clone()).collect(),
        opening: ContentCheck::NotShown,
    })
}

/// Like [`verify`], and also checks the content. `container` is the sealed part of the mail, starting with its magic
/// bytes. The decrypted mail goes to `out`, and must be discarded unless the result is `Ok` and
/// [`ContentCheck::Shown`].
pub fn verify_with_mail<R: Read + Seek, W: Write>(
    proof: &Proof,
    trusted: &Trust,
    mut container: R,
    out: W,
) -> Result<Report, Error> {
    let mut report = verify(proof, trusted)?;
    if report.verdict != Verdict::Released && proof.claim == Claim::Fraud {
        return Err(Error::NotReleased(report.verdict));
    }
    let nro = evidence::check_nro(deciding_view(proof)?, &proof.nro, report.time).map_err(Error::Nro)?;
    if report.verdict != Verdict::Released {
        verified_body_offset(&mut container, nro.payload().sealed)?;
        return Ok(report);
    }
    let open_result = open(
        container,
        &nro.payload().terms,
        nro.payload().sealed,
        proof.disclosure.as_ref(),
        &proof.token,
        out,
    );
    report.opening = match (proof.claim, open_result) {
        (Claim::Verdict, Ok(bytes)) => ContentCheck::Shown { bytes },
        // A proof that does not disclose the lock shows only the acceptance. `open` has already matched the mail's
        // digest.
        (Claim::Verdict, Err(Error::Disclosure { found: None, .. })) => ContentCheck::NotShown,
        (Claim::Fraud, Ok(_)) => return Err(Error::NoFraud { found: report.terms.content }),
        (Claim::Fraud, Err(Error::Garbage(malformed))) => ContentCheck::Fraud(malformed),
        (_, Err(error)) => return Err(error),
    };
    Ok(report)
}

/// Opens the sealed mail in `container` with the release token, which the caller has checked, and compares its content
/// with what the terms commit to. In CMP2 `lock` is decrypted from a party's own copy. Returns the mail's length.
/// Fails with `Disclosure` if that lock is missing or wrong, and with `Garbage` if the content is not what was signed.
#[doc(hidden)]
pub(crate) fn open<R: Read + Seek, W: Write>(
    mut container: R,
    terms: &DeliveryTerms,
    sealed_digest: Digest,
    lock: Option<&EncryptedFileKey>,
    token: &Token,
    out: W,
) -> Result<u64, Error> {
    let body_offset = verified_body_offset(&mut container, sealed_digest)?;
    container.seek(SeekFrom::Start(body_offset)).map_err(mail_sealing::Error::from)?;
    let stanza = mail_sealing::inspect(&mut container, terms.protocol, terms.exchange())?;
    let encrypted_key = match terms.protocol {
        Protocol::Cmp1 => stanza.lock_in_the_open()?,
        Protocol::Cmp2 => {
            let expected = stanza.lock_digest();
            match lock {
                Some(lock) if lock.digest() == expected => lock.clone(),
                other => {
                    return Err(Error::Disclosure { expected, found: other.map(EncryptedFileKey::digest) });
                }
            }
        }
    };
    container.seek(SeekFrom::Start(body_offset)).map_err(mail_sealing::Error::from)?;
    match mail_sealing::open(container, &encrypted_key, token, terms.content, out) {
        Ok(mail) => Ok(mail.bytes),
        Err(mail_sealing::Error::Garbage(malformed)) => Err(Error::Garbage(malformed)),
        Err(other) => Err(other.into()),
    }
}

/// Returns the offset of the container's body, after checking that the body has the NRO's digest.
pub(crate) fn verified_body_offset<R: Read + Seek>(
    container: &mut R,
    expected: Digest,
) -> Result<u64, Error> {
    mail_sealing::read_header(&mut *container)?;
    let body_offset = container.stream_position().map_err(mail_sealing::Error::from)?;
    let found = mail_sealing::body_digest(container)?;
    if found != expected {
        return Err(Error::OtherMail { expected, found });
    }
    Ok(body_offset)
}

/// Checks that `token` is the cluster's signature for this verdict on this exchange.
#[doc(hidden)]
pub fn check_token(
    key: &PublicKey,
    cluster: ClusterId,
    verdict: Verdict,
    exchange: ExchangeId,
    token: &Token,
) -> Result<(), Error> {
    let message = Message::Verdict { cluster, verdict, exchange };
    key.verify(&message, token).map_err(|source| Error::Token { verdict, exchange, source })
}

fn check_trust<'p>(proof: &'p Proof, trusted: &Trust) -> Result<&'p View, Error> {
    let (expected, found) = (trusted.cluster(), proof.trust.cluster());
    if expected != found {
        return Err(Error::Cluster { expected, found });
    }
    // The cluster's id is the digest of its genesis, which holds the key: equal ids are equal keys.
    deciding_view(proof)
}

fn deciding_view(proof: &Proof) -> Result<&View, Error> {
    let found = proof.certificate.epoch().unwrap_or_default();
    proof.trust.view_of(found).ok_or(Error::Epoch { newest: proof.trust.view().epoch(), found })
}

fn check_quorum_certificate(
    proof: &Proof,
    view: &View,
    verified_evidence: &VerifiedEvidence,
) -> Result<(), Error> {
    check_leaf(view, proof.certificate.leaf(), verified_evidence)?;
    Ok(proof.certificate.check(view)?)
}

/// Checks that the leaf matches the verified evidence, and that its time is consistent with its verdict.
pub(crate) fn check_leaf(
    view: &View,
    leaf: &Leaf,
    verified_evidence: &VerifiedEvidence,
) -> Result<(), Error> {
    let (expected, found) = (verified_evidence.exchange, leaf.exchange);
    if expected != found {
        return Err(Error::LeafExchange { expected, found });
    }
    let (expected, found) = (verified_evidence.nro.digest(), leaf.nro);
    if expected != found {
        return Err(Error::LeafNro { expected, found });
    }
    let (expected, found) = (verified_evidence.evidence, leaf.evidence);
    if expected != found {
        return Err(Error::LeafEvidence { expected, found });
    }
    let (time, expires) = (leaf.time, verified_evidence.terms().expires);
    let earliest_expiry = expires.plus(view.parameters().grace);
    match leaf.verdict {
        Verdict::Released if time >= expires => Err(Error::Late { time, expires }),
        Verdict::Expired if time < earliest_expiry => Err(Error::Early { time, due: earliest_expiry }),
        _ => Ok(()),
    }
}
