//! Verifies the evidence for a certificate, and decides which parts are shown and embedded.

use std::io::{self, Cursor};

use fairpost_proto::cbor::Reader;
use fairpost_proto::cert_chain::Chain;
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::evidence::{Nro, Nrr, Refusal};
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::proof_of_posting::PostingProof;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::{self, ContentCheck};

use super::summary::Summary;
use super::{Basis, Certificate, Error, MAX_SEALED, SELF_DESCRIBED};
use crate::authentication::Authentication;
use crate::certificates::path;
use crate::{content_proof, mail};

/// The verified data for a certificate, independent of its language.
pub(super) struct VerifiedFacts {
    /// The verdict and when it was recorded; `None` in a certificate of posting.
    pub(super) verdict: Option<(Verdict, Timestamp)>,
    pub(super) posted: Option<Timestamp>,
    pub(super) from: String,
    pub(super) to: String,
    /// The subject as the caller states it.
    pub(super) subject: Option<String>,
    pub(super) summary: Option<Summary>,
    pub(super) created: Timestamp,
    pub(super) expires: Timestamp,
    /// Who certified the sender's address.
    pub(super) sender_authority: String,
    /// Who certified the address of the recipient; none if the recipient signed nothing.
    pub(super) recipient_authority: Option<String>,
    pub(super) authentication: Option<Authentication>,
    /// The servers that voted for the verdict, or confirmed the posting.
    pub(super) servers: Vec<String>,
    /// How many servers the cluster has.
    pub(super) members: usize,
    pub(super) cluster_name: String,
    pub(super) cluster: String,
    pub(super) exchange: String,
    pub(super) mail: EmbeddedMailKind,
    pub(super) files: Vec<EmbeddedFile>,
}

/// The form in which the PDF contains the mail.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EmbeddedMailKind {
    /// The mail is not embedded.
    Absent,
    /// The sealed mail, which the embedded proof can't decrypt.
    Locked,
    /// The sealed mail, and everything that is needed to decrypt it.
    Opened,
    /// The opening of its commitment.
    Committed,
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
pub(super) const CBOR: &str = "application/cbor";

impl VerifiedFacts {
    pub(super) fn gather(options: &Certificate<'_>, sealed: Option<Vec<u8>>) -> Result<Self, Error> {
        let (mut facts, terms) = match options.basis {
            Basis::Verdict(proof) => Self::of_verdict(options, proof)?,
            Basis::Posting(posting) => Self::of_posting(options, posting)?,
        };
        if options.is_for_recipient && !matches!(facts.verdict, Some((Verdict::Released, _))) {
            return Ok(facts);
        }
        facts.subject = options.subject.map(str::to_owned);
        let mut room = MAX_SEALED;
        if let Some(sealed) = sealed {
            room = room.checked_sub(sealed.len()).ok_or(Error::TooLong)?;
            facts.add_sealed(options, sealed)?;
        }
        if let Some(opening) = options.opening.filter(|_| facts.mail != EmbeddedMailKind::Opened) {
            room.checked_sub(opening.len()).ok_or(Error::TooLong)?;
            content_proof::check(&terms, opening, io::sink())?;
            let mail = opening.get(content_proof::HEADER_BYTES..).filter(|_| options.describes_mail);
            (facts.mail, facts.summary) = (EmbeddedMailKind::Committed, mail.and_then(Summary::of));
            let (name, media_type) = (content_proof::FILE_NAME, content_proof::MEDIA_TYPE);
            facts.files.push(EmbeddedFile {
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
        let mut facts = Self::new(&report.terms, &proof.nro, &proof.trust, report.epoch, report.voters);
        facts.verdict = Some((report.verdict, report.time));
        let evidence = proof.evidence.as_deref();
        facts.recipient_authority = match report.verdict {
            Verdict::Released => evidence.and_then(|receipt| authority::<Nrr>(receipt, &facts.to)),
            Verdict::Refused => evidence.and_then(|refusal| authority::<Refusal>(refusal, &facts.to)),
            _ => None,
        };
        if matches!(report.verdict, Verdict::Released | Verdict::Refused) {
            facts.authentication =
                Authentication::of_proof(proof).or(options.authentication.map(Authentication::new));
        }
        facts.files.push(EmbeddedFile {
            name: "proof.cbor",
            media_type: CBOR,
            text_id: "file-proof",
            bytes: proof.to_bytes(),
        });
        if let Some(posting) = options.posting {
            let posted = posting.verify(options.trust)?;
            if posted.exchange != report.exchange {
                return Err(Error::OtherPosting { expected: report.exchange, found: posted.exchange });
            }
            facts.posted = Some(posted.time);
            let bytes = [SELF_DESCRIBED, &posting.to_bytes()].concat();
            facts.files.push(EmbeddedFile {
                name: "posting.cbor",
                media_type: CBOR,
                text_id: "file-posting",
                bytes,
            });
        }
        Ok((facts, report.terms))
    }

    fn of_posting(options: &Certificate<'_>, posting: &PostingProof) -> Result<(Self, DeliveryTerms), Error> {
        let posted = posting.verify(options.trust)?;
        let bytes = posting.to_bytes();
        let (trust, nro) =
            trust_and_nro(&bytes).ok_or_else(|| Error::Document("unknown proof of posting".to_owned()))?;
        let mut facts = Self::new(&posted.terms, nro, &trust, posted.epoch, posted.witnesses);
        facts.posted = Some(posted.time);
        facts.files.push(EmbeddedFile {
            name: "proof.cbor",
            media_type: CBOR,
            text_id: "file-posting",
            bytes,
        });
        Ok((facts, posted.terms))
    }

    fn new(terms: &DeliveryTerms, nro: &[u8], trust: &Trust, epoch: u32, mut servers: Vec<String>) -> Self {
        let from = terms.sender.address.as_str();
        servers.sort();
        Self {
            verdict: None,
            posted: None,
            from: from.to_owned(),
            to: terms.recipient.address.to_string(),
            subject: None,
            summary: None,
            created: terms.created,
            expires: terms.expires,
            sender_authority: authority::<Nro>(nro, from).unwrap_or_default(),
            recipient_authority: None,
            authentication: None,
            servers,
            members: trust.view_of(epoch).map_or(0, |view| view.members().len()),
            cluster_name: trust.view_of(0).and_then(|genesis| genesis.cluster_name()).unwrap_or_default(),
            cluster: trust.cluster().to_string(),
            exchange: terms.exchange().to_string(),
            mail: EmbeddedMailKind::Absent,
            files: Vec::new(),
        }
    }

    fn add_sealed(&mut self, options: &Certificate<'_>, sealed: Vec<u8>) -> Result<(), Error> {
        let (part, mut mail) = (Cursor::new(sealed.as_slice()), Vec::new());
        self.mail = EmbeddedMailKind::Locked;
        match options.basis {
            Basis::Posting(posting) => posting.check_mail(part)?,
            Basis::Verdict(proof) => {
                let out: &mut dyn io::Write =
                    if options.describes_mail { &mut mail } else { &mut io::sink() };
                if let ContentCheck::Shown { .. } =
                    verify::verify_with_mail(proof, options.trust, part, out)?.opening
                {
                    self.mail = EmbeddedMailKind::Opened;
                    self.summary = options.describes_mail.then(|| Summary::of(&mail)).flatten();
                }
            }
        }
        let (name, media_type) = ("message.fairpost", mail::MEDIA_TYPE);
        self.files.push(EmbeddedFile { name, media_type, text_id: "file-mail", bytes: sealed });
        Ok(())
    }
}

/// Keys 1 and 2 of an encoded proof of posting, whose type keeps them private.
fn trust_and_nro(posting: &[u8]) -> Option<(Trust, &[u8])> {
    let mut reader = Reader::new(posting);
    let mut map = reader.map().ok()?;
    map.tagged(&mut reader, "fairpost/posted/v1").ok()?;
    map.key(&mut reader, 1).ok()?;
    let trust = Trust::parse(reader.bytes().ok()?).ok()?;
    map.key(&mut reader, 2).ok()?;
    Some((trust, reader.bytes().ok()?))
}

/// The CA that certified whoever signed `envelope` for `address`.
fn authority<P: Payload<Signer = Chain>>(envelope: &[u8], address: &str) -> Option<String> {
    let signed = Signed::<P>::parse(envelope).ok()?;
    let own = Chain::parse(signed.signer().certificates().iter().take(1).cloned().collect()).ok()?;
    path::issuer(&own, address, own.not_before()).ok().map(|name| plain_name(&name))
}

/// Formats an X.509 name for display, keeping only the attribute values of `CN=Trust Center,O=Example\, Inc.,C=IT`.
fn plain_name(name: &str) -> String {
    let (mut values, mut value, mut is_value, mut is_escaped) = (Vec::new(), String::new(), false, false);
    for character in name.chars() {
        match character {
            _ if is_escaped => {
                value.push(character);
                is_escaped = false;
            }
            '\\' => is_escaped = true,
            ',' | '+' => {
                values.push(std::mem::take(&mut value));
                is_value = false;
            }
            '=' if !is_value => {
                value.clear();
                is_value = true;
            }
            _ => value.push(character),
        }
    }
    values.push(value);
    values.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_authorities_are_for_people() {
        assert_eq!(
            plain_name("CN=Trust Center,O=Example\\, Inc.+L=a=b,C=IT"),
            "Trust Center, Example, Inc., a=b, IT"
        );
        assert_eq!(plain_name("Trust Center"), "Trust Center");
        assert_eq!(plain_name(""), "");
    }
}
