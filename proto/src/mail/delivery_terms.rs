//! The terms of an exchange: what sender and recipient both sign.
//!
//! # Guarantees
//!
//! Every [`DeliveryTerms`] is well-formed: addresses are valid, the deadline is after the creation, and the key ids
//! that the protocol requires are present ([`DeliveryTerms::new`], [`DeliveryTerms::parse`]; vectors `terms.json`).
//! Changing any value yields another exchange ([`DeliveryTerms::exchange`]; test
//! `any_change_of_the_terms_makes_another_exchange`). [`crate::evidence`] checks the lifetime against a cluster's view.

use core::fmt;

use crate::encoding::cbor::{self, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::{ClusterId, Digest, ExchangeId, KeyId, Protocol, Timestamp};

const TAG: &str = "fairpost/terms/v1";

/// What is wrong with terms.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// They are not the canonical CBOR that the format requires.
    #[error("cannot decode the mail's signed metadata: {0}")]
    Cbor(#[from] cbor::Error),
    /// An address is invalid.
    #[error("{0}")]
    Address(#[from] AddressError),
    /// The deadline does not lie after the creation.
    #[error("the mail's deadline, {expires}, is not after its creation at {created}")]
    Lifetime {
        /// When they were made.
        created: Timestamp,
        /// Their deadline.
        expires: Timestamp,
    },
    /// The terms use CMP2, but lack the recipient's signing key, which CMP2 requires.
    #[error(
        "the terms (the mail's signed metadata) lack the recipient's key id, which end-to-end encryption (CMP2) \
         requires"
    )]
    RecipientKey,
}

/// What is wrong with an address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{found:?} is not a valid address: expected local@domain in ASCII, 3 to 254 characters, the domain in lower case"
)]
pub struct AddressError {
    /// What was given.
    pub found: String,
}

/// An e-mail address: ASCII, a dot-atom and a domain in lower case (RFC 5321 §4.1.2, no quoting, no comments).
/// Compared byte by byte.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address(String);

impl Address {
    /// Its longest form in bytes (RFC 5321 §4.5.3.1.3).
    pub const MAX_BYTES: usize = 254;

    /// Parses an address.
    pub fn parse(text: &str) -> Result<Self, AddressError> {
        if is_address(text) {
            Ok(Self(text.to_owned()))
        } else {
            Err(AddressError { found: crate::encoding::escaped_excerpt::text(text) })
        }
    }

    /// The address as it is written.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{}>", self.0)
    }
}

fn is_address(text: &str) -> bool {
    let Some((local, domain)) = text.rsplit_once('@') else { return false };
    let is_atom_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~".contains(&byte);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    (3..=Address::MAX_BYTES).contains(&text.len())
        && (1..=64).contains(&local.len())
        && local.split('.').all(|part| !part.is_empty() && part.bytes().all(is_atom_byte))
        && domain.split('.').all(is_label)
}

/// The sender of a mail: an address and its signing key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sender {
    /// Where the mail comes from.
    pub address: Address,
    /// The key that signs NRO and withdrawal.
    pub key: KeyId,
}

/// The recipient of a mail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipient {
    /// Where the mail goes.
    pub address: Address,
    /// The key that signs receipt and refusal; in CMP1 it may be absent, and any valid certificate for the address
    /// will do.
    pub key: Option<KeyId>,
}

/// The terms of one exchange, with the bytes that they were read from.
///
/// They dereference to their fields, such as `sender.address`, `recipient.address`, `created` and `expires`, which is
/// the deadline.
#[derive(Clone, PartialEq, Eq)]
pub struct DeliveryTerms {
    fields: UncheckedTerms,
    bytes: Vec<u8>,
}

/// The fields of [`DeliveryTerms`], not yet validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UncheckedTerms {
    /// CMP1 or CMP2.
    pub protocol: Protocol,
    /// The cluster that both parties trust to decide.
    pub cluster: ClusterId,
    /// Random: no two exchanges have the same.
    pub nonce: [u8; 16],
    /// The sender.
    pub sender: Sender,
    /// The recipient.
    pub recipient: Recipient,
    /// SHA-256(salt ‖ mail).
    pub content: Digest,
    /// When they were made; whole seconds.
    pub created: Timestamp,
    /// The deadline for the receipt, in whole seconds. A receipt is in time only strictly before it.
    pub expires: Timestamp,
}

impl DeliveryTerms {
    /// Validates the fields and creates the terms. Times are truncated to whole seconds.
    pub fn new(fields: UncheckedTerms) -> Result<Self, Error> {
        let bytes = encode(&fields);
        Self::parse(&bytes)
    }

    /// Parses the canonical encoding of terms.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let fields = read(&mut reader)?;
        reader.finish()?;
        if fields.expires <= fields.created {
            return Err(Error::Lifetime { created: fields.created, expires: fields.expires });
        }
        if fields.protocol == Protocol::Cmp2 && fields.recipient.key.is_none() {
            return Err(Error::RecipientKey);
        }
        Ok(Self { fields, bytes: bytes.to_vec() })
    }

    /// Their bytes, as they are signed.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The exchange's id: SHA-256("fairpost/terms/v1" ‖ Terms).
    pub fn exchange(&self) -> ExchangeId {
        ExchangeId::new(*Digest::of_parts(&[TAG.as_bytes(), &self.bytes]).as_bytes())
    }
}

impl core::ops::Deref for DeliveryTerms {
    type Target = UncheckedTerms;

    fn deref(&self) -> &UncheckedTerms {
        &self.fields
    }
}

impl fmt::Debug for DeliveryTerms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fields.fmt(f)
    }
}

fn encode(fields: &UncheckedTerms) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.map(9).uint(0).text(TAG);
    writer.uint(1).uint(u64::from(fields.protocol.code()));
    writer.uint(2).bytes(fields.cluster.as_bytes());
    writer.uint(3).bytes(&fields.nonce);
    writer.uint(4).array(2).text(fields.sender.address.as_str()).bytes(fields.sender.key.as_bytes());
    writer.uint(5).array(2).text(fields.recipient.address.as_str());
    writer.bytes_or_null(fields.recipient.key.as_ref().map(|key| key.as_bytes().as_slice()));
    writer.uint(6).bytes(fields.content.as_bytes());
    writer.uint(7).uint(fields.created.seconds());
    writer.uint(8).uint(fields.expires.seconds());
    writer.finish()
}

fn read(reader: &mut Reader<'_>) -> Result<UncheckedTerms, Error> {
    let mut map = reader.map()?;
    map.tagged(reader, TAG)?;
    map.key(reader, 1)?;
    let protocol = match reader.uint()? {
        1 => Protocol::Cmp1,
        2 => Protocol::Cmp2,
        found => {
            let (what, expected) = ("the protocol", "1 (CMP1) or 2 (CMP2)");
            return Err(cbor::Error::Value { what, expected, found: found.to_string() }.into());
        }
    };
    map.key(reader, 2)?;
    let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
    map.key(reader, 3)?;
    let nonce = reader.fixed("the nonce", "16 bytes")?;
    map.key(reader, 4)?;
    reader.array_of("the sender", 2, "2")?;
    let sender =
        Sender { address: read_address(reader)?, key: KeyId::new(reader.bytes32("the sender's key id")?) };
    map.key(reader, 5)?;
    reader.array_of("the recipient", 2, "2")?;
    let address = read_address(reader)?;
    let key = if reader.null() { None } else { Some(KeyId::new(reader.bytes32("the recipient's key id")?)) };
    map.key(reader, 6)?;
    let content = Digest::new(reader.bytes32("the content's digest")?);
    map.key(reader, 7)?;
    let created = cbor_fields::read_seconds(reader, "created")?;
    map.key(reader, 8)?;
    let expires = cbor_fields::read_seconds(reader, "expires")?;
    map.finish(reader)?;
    let recipient = Recipient { address, key };
    Ok(UncheckedTerms { protocol, cluster, nonce, sender, recipient, content, created, expires })
}

pub(crate) fn read_address(reader: &mut Reader<'_>) -> Result<Address, Error> {
    Ok(Address::parse(reader.text("an address", Address::MAX_BYTES)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_ascii_with_a_lower_case_domain() {
        for good in ["a@b", "sender@example.org", "O'Neil+tag@mail.example.org", "a.b-c@1.example"] {
            assert_eq!(Address::parse(good).map(|address| address.to_string()).as_deref(), Ok(good));
        }
        for bad in [
            "", "a", "@b", "a@", "a b@c", "a@B.org", "ä@b.org", "a@b..org", ".a@b", "a@-b", "a\r\n@b",
            "a@b@c",
        ] {
            assert!(Address::parse(bad).is_err(), "{bad}");
        }
        assert!(Address::parse(&format!("a@{}", "b".repeat(300))).is_err());
    }
}
