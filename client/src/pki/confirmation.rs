//! A second provider's confirmation of what a recipient chose.
//!
//! # Specification
//!
//! The second provider checks the recipient's mailbox itself, and signs a [`Confirmation`], whose format is in
//! `fairpost.cddl`. The sender's provider puts it into the non-critical extension [`EXTENSION`] of the certificate
//! under which the receipt or refusal is then signed. So the confirmation is older than the receipt, every copy of the
//! proof has it, and servers need not know about it.
//!
//! It counts if its signer has the extended key usage [`PURPOSE`] from a CA of the cluster, the terms name the
//! recipient's key, and the three CAs pass [`check_roles`]. The revocation of the signer's certificate is not checked.
//!
//! # Guarantees
//!
//! - Nobody can make a confirmed proof with the keys of two CAs alone (test `two_cas_cannot_play_all_roles`).
//! - Nor with any number of CAs that have one operator ID (test `one_providers_cas_never_confirm`).
//! - A bad confirmation does not invalidate its proof. Otherwise a recipient's CA could spoil the sender's evidence.

use fairpost_proto::cbor::{Map, Reader, Writer};
use fairpost_proto::cert_chain::{Anchor, Chain};
use fairpost_proto::cose::{self, Payload, Signed};
use fairpost_proto::evidence::{MailReference, Nro};
use fairpost_proto::ids::{ClusterId, Digest, ExchangeId};

use crate::pki::certificates::fields;
use crate::pki::identification::TrustedCa;
use crate::{Address, Timestamp, Verdict};

/// The extended key usage of a confirming provider.
pub const PURPOSE: &[u64] = &oid(1);
/// The extension of a recipient's certificate whose value is a signed confirmation, as an OCTET STRING.
pub const EXTENSION: &[u64] = &oid(2);

/// A random UUID below Microsoft's arc for self-assigned OIDs. Below 2.25 it would be one number of 128 bits, which
/// many X.509 libraries reject.
pub(crate) const fn oid(last: u64) -> [u64; 15] {
    [1, 2, 840, 113_556, 1, 8000, 2554, 3_318, 42_183, 23_417, 18_167, 35_397, 13_352_162, 4_094_877, last]
}

/// Why a confirmation is rejected. Its proof remains valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It can't be parsed, its signature is wrong, or its CA has the operator ID of a party's CA.
    #[error("the confirmation is invalid: {0}")]
    Invalid(String),
    /// It names another cluster, mail or recipient.
    #[error("the confirmation is for another cluster, mail or recipient")]
    OtherMail,
    /// It confirms an acceptance of a mail that was refused, or the reverse.
    #[error("the recipient gave the confirming provider a different answer")]
    OtherChoice,
    /// Its signer lacks [`PURPOSE`], as all customers do.
    #[error("the signer's certificate is not for confirmations")]
    NotAConfirmer,
    /// No anchor certifies its signer.
    #[error("no CA of the cluster certifies the confirming provider")]
    Untrusted,
    /// Any CA for the recipient's address can answer this mail, and the confirming provider may have one.
    #[error("the sender did not name the key that has to answer the mail")]
    UnnamedKey,
    /// The sender's CA has no name constraints.
    #[error("the sender's CA may certify any address")]
    SenderCaUnconstrained,
    /// One CA identified both parties.
    #[error("the sender and the recipient have the same CA")]
    SameCa,
    /// The confirmer's CA could have acted as a party.
    #[error(
        "the confirming provider's CA may also certify the sender or the recipient, or a domain of the sender's CA"
    )]
    CoversParty,
}

/// What a confirming provider signs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Confirmation {
    /// The mail's cluster.
    pub cluster: ClusterId,
    /// The mail.
    pub mail: MailReference,
    /// The mailbox that was checked.
    pub recipient: Address,
    /// [`Verdict::Released`] if the recipient accepted, [`Verdict::Refused`] if the recipient declined.
    pub choice: Verdict,
    /// When, by the confirming provider's clock.
    pub time: Timestamp,
}

impl Confirmation {
    /// The statement that the recipient of this mail made this choice.
    pub fn new(nro: &Signed<Nro>, choice: Verdict, time: Timestamp) -> Self {
        let terms = &nro.payload().terms;
        let (cluster, recipient) = (terms.cluster, terms.recipient.address.clone());
        Self { cluster, mail: MailReference::to(nro), recipient, choice, time }
    }
}

impl Payload for Confirmation {
    const TYP: &'static str = "application/vnd.fairpost.confirmation+cose";
    const TAG: &'static str = "fairpost/confirmation/v1";
    const KEYS: usize = 7;
    /// Half of a certificate, into which it has to fit.
    const MAX_BYTES: usize = Chain::MAX_BYTES / 2;
    type Signer = Chain;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let invalid = |field: &str| cose::Error::Payload(format!("its {field} is not valid"));
        map.key(reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(reader, 2)?;
        let exchange = ExchangeId::new(reader.bytes32("the exchange id")?);
        map.key(reader, 3)?;
        let mail = MailReference { exchange, nro: Digest::new(reader.bytes32("the NRO's digest")?) };
        map.key(reader, 4)?;
        let recipient =
            Address::parse(reader.text("the recipient", 254)?).map_err(|_| invalid("recipient"))?;
        map.key(reader, 5)?;
        let code = reader.uint()?;
        let choice = [Verdict::Released, Verdict::Refused]
            .into_iter()
            .find(|verdict| u64::from(verdict.code()) == code);
        map.key(reader, 6)?;
        let time = Timestamp::from_millis(reader.uint()?).ok_or_else(|| invalid("time"))?;
        Ok(Self { cluster, mail, recipient, choice: choice.ok_or_else(|| invalid("choice"))?, time })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.cluster.as_bytes()).uint(2).bytes(self.mail.exchange.as_bytes());
        writer.uint(3).bytes(self.mail.nro.as_bytes()).uint(4).text(self.recipient.as_str());
        writer.uint(5).uint(self.choice.code().into()).uint(6).uint(self.time.millis());
    }
}

/// A second provider's verified confirmation of the recipient's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Confirmed {
    /// The confirming provider's CA. One owner can have several, so compare the fingerprint with one that you trust.
    pub ca: TrustedCa,
    /// What the recipient chose there.
    pub choice: Verdict,
    /// When, by that provider's clock.
    pub time: Timestamp,
}

/// The unverified confirmation in a recipient's certificate.
pub fn embedded_in(chain: &Chain) -> Option<&[u8]> {
    let value = fields::extension(chain.certificates().first()?, EXTENSION)?;
    Some(if value.encoded.starts_with(&[0x04]) { value.content } else { &[] })
}

/// Verifies a confirmation for a verified NRO at the time `at`. For the one in a proof, use
/// [`Parties::of_proof`](super::identification::Parties::of_proof), which also compares the choice with the verdict.
///
/// # Errors
///
/// If it is invalid, or its CA may not confirm this mail.
pub fn verify(
    bytes: &[u8],
    nro: &Signed<Nro>,
    recipient_ca: &TrustedCa,
    anchors: &[Anchor],
    at: Timestamp,
) -> Result<Confirmed, Error> {
    let invalid = |error: cose::Error| Error::Invalid(fairpost_common::text::printable(&error.to_string()));
    let signed = Signed::<Confirmation>::parse(bytes).map_err(invalid)?;
    signed.verify_by_chain().map_err(invalid)?;
    let Confirmation { choice, time, .. } = *signed.payload();
    if *signed.payload() != Confirmation::new(nro, choice, time) {
        return Err(Error::OtherMail);
    }
    let certificate = signed.signer().certificates().first().filter(|der| fields::has_purpose(der, PURPOSE));
    let address = certificate.and_then(|der| fields::first_address(der)).ok_or(Error::NotAConfirmer)?;
    let ca = TrustedCa::of_chain(signed.signer(), anchors, &address, at).ok_or(Error::Untrusted)?;
    let (terms, sender_ca) =
        (&nro.payload().terms, TrustedCa::of_sender(nro, anchors).ok_or(Error::OtherMail)?);
    terms.recipient.key.ok_or(Error::UnnamedKey)?;
    check_roles((&terms.sender.address, &sender_ca), (&terms.recipient.address, recipient_ca), &ca)?;
    Ok(Confirmed { ca, choice, time })
}

/// Checks that a confirmation under the CA `confirmer` can count for this sender and recipient, each with their CA.
///
/// # Errors
///
/// Unless there are three different CAs, the confirmer's has neither party's operator ID, and one of these holds:
///
/// - All three have an [operator ID](TrustedCa::operator).
/// - The sender's has name constraints, and the confirmer's covers neither party and has no domain of the sender's CA.
pub fn check_roles(
    (sender, sender_ca): (&Address, &TrustedCa),
    (recipient, recipient_ca): (&Address, &TrustedCa),
    confirmer: &TrustedCa,
) -> Result<(), Error> {
    if confirmer.shares_operator(sender_ca) || confirmer.shares_operator(recipient_ca) {
        return Err(Error::Invalid("its CA has the same operator ID as a party's CA".to_owned()));
    }
    if [sender_ca, recipient_ca, confirmer].iter().all(|ca| ca.operator().is_some())
        && !confirmer.is_same(sender_ca)
        && !confirmer.is_same(recipient_ca)
    {
        return if sender_ca.is_same(recipient_ca) { Err(Error::SameCa) } else { Ok(()) };
    }
    // Two CAs for one domain may be one provider's, which has replaced the first to add a domain.
    let is_sender_domain = |name| sender_ca.domains.iter().flatten().any(|domain| domain == name);
    let shares_domain = confirmer.domains.iter().flatten().any(is_sender_domain);
    // A party's own CA covers that party, and an unconstrained one covers both.
    if shares_domain || confirmer.covers(sender) || confirmer.covers(recipient) {
        Err(Error::CoversParty)
    } else if sender_ca.domains.is_none() {
        Err(Error::SenderCaUnconstrained)
    } else if sender_ca.is_same(recipient_ca) {
        Err(Error::SameCa)
    } else {
        Ok(())
    }
}

/// Checks that the CA `confirmer` may confirm answers to this sender's mail, like [`check_roles`], but before the
/// recipient's CA is known. That is assumed to be another CA of the sender's operator.
///
/// # Errors
///
/// Those of [`check_roles`].
pub fn check_sender(
    sender: (&Address, &TrustedCa),
    recipient: &Address,
    confirmer: &TrustedCa,
) -> Result<(), Error> {
    check_roles(sender, (recipient, &sender.1.other_ca_of_same_operator()), confirmer)
}

/// Parses a CA's SHA-256 fingerprint: 64 hexadecimal digits, with or without colons and spaces.
///
/// # Errors
///
/// A message for the user.
pub fn parse_fingerprint(text: &str) -> Result<Digest, String> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(text.trim().replace([':', ' '], ""), &mut bytes)
        .map_err(|_| "expected the SHA-256 fingerprint of a CA's certificate: 64 hexadecimal digits")?;
    Ok(Digest::new(bytes))
}
