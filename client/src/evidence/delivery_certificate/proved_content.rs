//! Verifies the evidence for a certificate, and decides which parts are shown and embedded.

use std::io::{self, Cursor};

use fairpost_mime::mime::Summary;
use fairpost_proto::cose::Signed;
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::proof_of_posting::PostingProof;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::{self, ContentCheck};

use super::{Certificate, Error, MAX_SEALED, MainProof, SELF_DESCRIBED};
use crate::evidence::content_proof;
use crate::files::proof_head::ProofHead;
use crate::messages::mail;
use crate::pki::authentication::Authentication;
use crate::pki::identification::Parties;

/// The verified data for a certificate, independent of its language.
pub(super) struct VerifiedFacts {
    /// The verdict and when it was recorded; `None` in a certificate of posting.
    pub(super) verdict: Option<(Verdict, Timestamp)>,
    pub(super) posted_at: Option<Timestamp>,
    pub(super) from: String,
    pub(super) to: String,
    /// The subject as the caller states it.
    pub(super) unproved_subject: Option<String>,
    pub(super) mail_summary: Option<Summary>,
    pub(super) created_at: Timestamp,
    pub(super) expires_at: Timestamp,
    pub(super) parties: Parties,
    pub(super) authentication: Option<Authentication>,
    /// The servers that voted for the verdict, or confirmed the posting.
    pub(super) signing_servers: Vec<String>,
    /// How many servers the cluster has.
    pub(super) member_count: usize,
    pub(super) cluster_name: String,
    pub(super) cluster: String,
    pub(super) exchange: String,
    pub(super) embedded_mail_kind: EmbeddedMailKind,
    pub(super) embedded_files: Vec<EmbeddedFile>,
}

/// The form in which the PDF contains the mail.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EmbeddedMailKind {
    /// The mail is not embedded.
    Absent,
    /// The sealed mail, which the embedded proof can't decrypt.
    Locked,
    /// The sealed mail, and everything that is needed to decrypt it.
    Decryptable,
    /// The opening of its commitment.
    Opening,
}

/// A file to embed.
pub(super) struct EmbeddedFile {
    pub(super) name: &'static str,
    pub(super) media_type: &'static str,
    /// The id of its description.
    pub(super) text_id: &'static str,
    pub(super) bytes: Vec<u8>,
}

/// The media type of proofs.
pub(super) const CBOR_MEDIA_TYPE: &str = "application/cbor";

impl VerifiedFacts {
    pub(super) fn gather(options: &Certificate<'_>, sealed_part: Option<Vec<u8>>) -> Result<Self, Error> {
        let (mut facts, terms) = match options.main_proof {
            MainProof::Verdict(proof) => Self::of_verdict(options, proof)?,
            MainProof::Posting(posting) => Self::of_posting(options, posting)?,
        };
        if options.is_for_recipient && !matches!(facts.verdict, Some((Verdict::Released, _))) {
            return Ok(facts);
        }
        facts.unproved_subject = options.subject.map(str::to_owned);
        let mut remaining_bytes = MAX_SEALED;
        if let Some(sealed_part) = sealed_part {
            remaining_bytes = remaining_bytes.checked_sub(sealed_part.len()).ok_or(Error::TooLong)?;
            facts.embed_sealed_part(options, sealed_part)?;
        }
        if let Some(opening) =
            options.opening.filter(|_| facts.embedded_mail_kind != EmbeddedMailKind::Decryptable)
        {
            remaining_bytes.checked_sub(opening.len()).ok_or(Error::TooLong)?;
            content_proof::check(&terms, opening, io::sink())?;
            facts.embedded_mail_kind = EmbeddedMailKind::Opening;
            if let Some(mail) =
                opening.get(content_proof::HEADER_BYTES..).filter(|_| options.shows_mail_summary)
            {
                facts.mail_summary = Summary::read(&mut Cursor::new(mail))?;
            }
            let (name, media_type) = (content_proof::FILE_NAME, content_proof::MEDIA_TYPE);
            facts.embedded_files.push(EmbeddedFile {
                name,
                media_type,
                text_id: "file-opening",
                bytes: opening.to_vec(),
            });
        }
        Ok(facts)
    }

    fn of_verdict(options: &Certificate<'_>, proof: &Proof) -> Result<(Self, DeliveryTerms), Error> {
        if proof.claim == Claim::Fraud {
            return Err(Error::Fraud);
        }
        let report = verify::verify(proof, options.trust)?;
        let parties = Parties::of_proof(proof).ok_or_else(missing_ca_error)?;
        let mut facts = Self::new(&report.terms, parties, &proof.trust, report.epoch, report.voters);
        facts.verdict = Some((report.verdict, report.time));
        if matches!(report.verdict, Verdict::Released | Verdict::Refused) {
            facts.authentication =
                Authentication::of_proof(proof).or(options.authentication.map(Authentication::new));
        }
        facts.embedded_files.push(EmbeddedFile {
            name: "proof.cbor",
            media_type: CBOR_MEDIA_TYPE,
            text_id: "file-proof",
            bytes: proof.to_bytes(),
        });
        if let Some(posting) = options.posting_proof {
            let verified_posting = posting.verify(options.trust)?;
            if verified_posting.exchange != report.exchange {
                return Err(Error::OtherPosting {
                    expected: report.exchange,
                    found: verified_posting.exchange,
                });
            }
            facts.posted_at = Some(verified_posting.time);
            let bytes = [SELF_DESCRIBED, &posting.to_bytes()].concat();
            facts.embedded_files.push(EmbeddedFile {
                name: "posting.cbor",
                media_type: CBOR_MEDIA_TYPE,
                text_id: "file-posting",
                bytes,
            });
        }
        Ok((facts, report.terms))
    }

    /// Verifies a proof of posting. Its `witnesses` are the servers that time-stamped the mail.
    fn of_posting(options: &Certificate<'_>, posting: &PostingProof) -> Result<(Self, DeliveryTerms), Error> {
        let verified_posting = posting.verify(options.trust)?;
        let bytes = posting.to_bytes();
        let read_parties_and_trust = || {
            let head = ProofHead::of(&bytes)?;
            let trust = Trust::parse_update(head.trust, options.trust).ok()?;
            Some((
                Parties::of_nro(&Signed::parse(head.nro).ok()?, trust.view_of(verified_posting.epoch)?)?,
                trust,
            ))
        };
        let (parties, trust) = read_parties_and_trust().ok_or_else(missing_ca_error)?;
        let mut facts = Self::new(
            &verified_posting.terms,
            parties,
            &trust,
            verified_posting.epoch,
            verified_posting.witnesses,
        );
        facts.posted_at = Some(verified_posting.time);
        facts.embedded_files.push(EmbeddedFile {
            name: "proof.cbor",
            media_type: CBOR_MEDIA_TYPE,
            text_id: "file-posting",
            bytes,
        });
        Ok((facts, verified_posting.terms))
    }

    fn new(
        terms: &DeliveryTerms,
        parties: Parties,
        trust: &Trust,
        epoch: u32,
        mut signing_servers: Vec<String>,
    ) -> Self {
        signing_servers.sort();
        Self {
            verdict: None,
            posted_at: None,
            from: terms.sender.address.to_string(),
            to: terms.recipient.address.to_string(),
            unproved_subject: None,
            mail_summary: None,
            created_at: terms.created,
            expires_at: terms.expires,
            parties,
            authentication: None,
            signing_servers,
            member_count: trust.view_of(epoch).map_or(0, |view| view.members().len()),
            cluster_name: trust.view_of(0).and_then(|genesis| genesis.cluster_name()).unwrap_or_default(),
            cluster: trust.cluster().to_string(),
            exchange: terms.exchange().to_string(),
            embedded_mail_kind: EmbeddedMailKind::Absent,
            embedded_files: Vec::new(),
        }
    }

    fn embed_sealed_part(&mut self, options: &Certificate<'_>, sealed_part: Vec<u8>) -> Result<(), Error> {
        let (reader, mut plaintext) = (Cursor::new(sealed_part.as_slice()), Vec::new());
        self.embedded_mail_kind = EmbeddedMailKind::Locked;
        match options.main_proof {
            MainProof::Posting(posting) => posting.check_mail(reader)?,
            MainProof::Verdict(proof) => {
                let out: &mut dyn io::Write =
                    if options.shows_mail_summary { &mut plaintext } else { &mut io::sink() };
                if let ContentCheck::Shown { .. } =
                    verify::verify_with_mail(proof, options.trust, reader, out)?.opening
                {
                    self.embedded_mail_kind = EmbeddedMailKind::Decryptable;
                    if options.shows_mail_summary {
                        self.mail_summary = Summary::read(&mut Cursor::new(&plaintext))?;
                    }
                }
            }
        }
        let (name, media_type) = ("message.fairpost", mail::MEDIA_TYPE);
        self.embedded_files.push(EmbeddedFile { name, media_type, text_id: "file-mail", bytes: sealed_part });
        Ok(())
    }
}

fn missing_ca_error() -> Error {
    Error::Document("cannot find the CAs of a valid proof".to_owned())
}
