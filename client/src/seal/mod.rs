//! Sealing a mail: draws up the terms, encrypts the mail, and signs the sender's statement (NRO). No server is
//! contacted.
//!
//! [`email::seal`] turns a letter into an e-mail that is ready to send, and makes its opening. [`seal()`] seals
//! arbitrary bytes as they are. [`clock_skew`] tells whether this machine has the right time, and [`cover_text`]
//! customizes the text of the cover mail.

// May use: `client`, `evidence`, `pki`, `messages`, `files`.

pub mod clock_skew;
pub mod cover_text;
pub mod email;

use std::io::{self, Read, Seek, Write};

use fairpost_proto::cose::Signed;
use fairpost_proto::delivery_terms::{self, Address, DeliveryTerms, Recipient, Sender, UncheckedTerms};
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Protocol, Span, Timestamp};
use fairpost_proto::mail_sealing::{self, DecryptionPolicy, Salt, SealParameters};
use fairpost_proto::os_rng;
use fairpost_proto::trust::Trust;
use fairpost_proto::{cbor, sealed_mail_header};
use rand::Rng as _;
use zeroize::Zeroizing;

use crate::files::spool::{self, Spool};
use crate::pki::identity::{self, Identity};
use crate::pki::public_key_file::{self, Card};

/// Why a mail was not sealed. The sender is not bound by anything yet.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The identity can't sign.
    #[error(transparent)]
    Identity(#[from] identity::Error),
    /// The recipient's card does not verify.
    #[error(transparent)]
    Card(#[from] public_key_file::Error),
    /// The terms are inconsistent.
    #[error(transparent)]
    Terms(#[from] delivery_terms::Error),
    /// The cluster would reject the terms.
    #[error("the cluster would refuse this mail: {0}")]
    Refused(#[from] evidence::Error),
    /// The mail changed between two reads.
    #[error("the mail changed while it was being encrypted: first its digest was {first}, then {second}")]
    Changed {
        /// The content's digest at the first read.
        first: Digest,
        /// Its digest at the second read.
        second: Digest,
    },
    /// The mail can't be sealed.
    #[error(transparent)]
    Sealed(#[from] mail_sealing::Error),
    /// The header can't be written.
    #[error(transparent)]
    Header(#[from] cbor::Error),
    /// Reading, writing or spooling failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// How to seal. One value can be reused for any number of mails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Who can read the mail once it is released. The default is CMP2.
    pub protocol: Protocol,
    /// How long the recipient has to accept, in whole seconds. The default is three days.
    pub lifetime: Span,
    /// The time of sealing, which is the creation time in the terms, and at which certificates must be valid. `None`:
    /// the system time when [`seal`] is called.
    pub now: Option<Timestamp>,
}

impl Default for Options {
    fn default() -> Self {
        Self { protocol: Protocol::Cmp2, lifetime: Span::from_seconds(3 * 86_400), now: None }
    }
}

/// Whom the terms name as the recipient.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Addressee<'t> {
    /// The owner of a card.
    Card(&'t Card),
    /// Anybody with a valid certificate for an address, even one that is issued later. Requires
    /// [`Protocol::Cmp1`].
    Address(&'t Address),
    /// The holder of one signing key, which may be certified for the address later. Requires [`Protocol::Cmp1`].
    #[doc(hidden)]
    Key(&'t Address, KeyId),
    /// An identity whose keys the sealer knows, and which may be certified later. It needs no card for
    /// [`Protocol::Cmp2`].
    #[doc(hidden)]
    Identity(&'t Identity),
}

/// The result of sealing a mail.
#[derive(Clone, Debug)]
pub struct Sealed {
    /// The terms.
    pub terms: DeliveryTerms,
    /// The exchange that the terms define.
    pub exchange: ExchangeId,
    /// The sender's NRO, which is in the sealed mail, too.
    #[doc(hidden)]
    pub nro: Signed<Nro>,
    /// The length of the sealed body in bytes.
    pub length: u64,
}

/// Seals `mail` from `identity` to the owner of `card`: writes the sealed part to `out`.
///
/// Reads the mail twice, and spools the sealed body to disk; memory does not grow with the mail. It makes no
/// [opening](crate::content_proof), and keeps private header fields, so prefer [`email::seal`] for a letter.
///
/// # Errors
///
/// Any [`Error`]. A mail that the cluster would reject is rejected here with the same error, before anything is
/// written.
pub fn seal(
    identity: &Identity,
    card: &Card,
    trust: &Trust,
    options: Options,
    mail: impl Read + Seek,
    out: impl Write,
) -> Result<Sealed, Error> {
    let (sealed, _) = seal_for(identity, Addressee::Card(card), trust, options, mail, out)?;
    Ok(sealed)
}

/// Seals as [`seal`] does, for any addressee, and writes the mail's opening to `opening`.
///
/// The opening can't be made later, and is for the sender alone. Reads the mail a third time.
///
/// # Errors
///
/// Those of [`seal`], and [`Error::Io`] of the kind `InvalidInput` if the addressee does not fit the protocol.
/// Discard both outputs then.
#[doc(hidden)]
pub fn seal_with_opening(
    identity: &Identity,
    to: Addressee<'_>,
    trust: &Trust,
    options: Options,
    mut mail: impl Read + Seek,
    out: impl Write,
    mut opening: impl Write,
) -> Result<Sealed, Error> {
    let start_offset = mail.stream_position()?;
    let (sealed, salt) = seal_for(identity, to, trust, options, &mut mail, out)?;
    mail.seek(io::SeekFrom::Start(start_offset))?;
    crate::evidence::content_proof::write_header(sealed.exchange, &salt, &mut opening)?;
    let (first, (second, _)) =
        (sealed.terms.content, crate::evidence::content_proof::copy_and_hash(&*salt, mail, opening)?);
    if first != second {
        return Err(Error::Changed { first, second });
    }
    Ok(sealed)
}

/// The recipient for the terms, and who can open the lock.
fn resolve_addressee(
    to: Addressee<'_>,
    sender: &Identity,
    trust: &Trust,
    protocol: Protocol,
    now: Timestamp,
) -> Result<(Recipient, DecryptionPolicy), Error> {
    let (address, key) = match to {
        Addressee::Card(card) => {
            card.check(trust, now)?;
            (card.address(), Some(card.key_id()))
        }
        Addressee::Address(address) => (address, None),
        Addressee::Key(address, key) => (address, Some(key)),
        Addressee::Identity(recipient) => (recipient.address(), Some(recipient.key_id())),
    };
    let decryption_policy = match (protocol, to) {
        (Protocol::Cmp1, _) => DecryptionPolicy::Cmp1,
        (Protocol::Cmp2, Addressee::Card(card)) => {
            DecryptionPolicy::Cmp2 { recipient: card.sealing_key(), sender: sender.sealing_key().public() }
        }
        (Protocol::Cmp2, Addressee::Identity(recipient)) => DecryptionPolicy::Cmp2 {
            recipient: recipient.sealing_key().public(),
            sender: sender.sealing_key().public(),
        },
        (Protocol::Cmp2, _) => {
            // Reported as `Io`, because a new variant would break programs that match all of them.
            let message = format!(
                "{protocol} encrypts to the key on the recipient's card (public key file), but only the address \
                 {address} was given: ask for the card, or seal with {}",
                Protocol::Cmp1
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message).into());
        }
    };
    Ok((Recipient { address: address.clone(), key }, decryption_policy))
}

/// Seals, and also returns the salt of the commitment.
fn seal_for(
    identity: &Identity,
    to: Addressee<'_>,
    trust: &Trust,
    options: Options,
    mut mail: impl Read + Seek,
    mut out: impl Write,
) -> Result<(Sealed, Zeroizing<[u8; Salt::SIZE]>), Error> {
    let Options { protocol, lifetime, now } = options;
    let now = now.unwrap_or_else(crate::now);
    let (recipient, decryption_policy) = resolve_addressee(to, identity, trust, protocol, now)?;
    let mut salt_bytes = Zeroizing::new([0; Salt::SIZE]);
    os_rng().fill_bytes(&mut *salt_bytes);
    let salt = Salt::from_bytes(*salt_bytes);
    let start_offset = mail.stream_position()?;
    let content_commitment = mail_sealing::content_commitment(&salt, &mut mail)?;
    mail.seek(io::SeekFrom::Start(start_offset))?;

    let mut nonce = [0; 16];
    os_rng().fill_bytes(&mut nonce);
    let created = Timestamp::from_seconds(now.seconds()).unwrap_or(now);
    let terms = DeliveryTerms::new(UncheckedTerms {
        protocol,
        cluster: trust.cluster(),
        nonce,
        sender: Sender { address: identity.address().clone(), key: identity.key_id() },
        recipient,
        content: content_commitment,
        created,
        expires: created.plus(lifetime),
    })?;

    let exchange = terms.exchange();
    let parameters = SealParameters {
        cluster: trust.cluster(),
        key: trust.public_key(),
        exchange,
        access: decryption_policy,
    };
    let mut body = Spool::new()?;
    let sealed_body = mail_sealing::seal(&parameters, &salt, mail, io::BufWriter::new(&mut body))?;
    if sealed_body.content != content_commitment {
        return Err(Error::Changed { first: content_commitment, second: sealed_body.content });
    }

    let nro = identity.sign(Nro { terms: terms.clone(), sealed: sealed_body.digest })?;
    evidence::check_nro(trust.view(), nro.bytes(), now)?;
    mail_sealing::write_header(&sealed_mail_header::write_header(&nro), &mut out)?;
    body.rewind()?;
    spool::copy(body, out)?;
    Ok((Sealed { terms, exchange, nro, length: sealed_body.length }, salt_bytes))
}
