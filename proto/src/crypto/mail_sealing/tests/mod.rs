use age_core::format::FileKey;
use proptest::prelude::*;
use rand::SeedableRng;
use rand_chacha::ChaCha20Rng;

use super::header::{self, Header};
use super::seal::seal_plaintext;
use super::*;
use crate::crypto::key_encryption::EncryptedFileKey;
use crate::crypto::threshold_signing::{Message, PublicKey, Token, combine, deal};
use crate::encoding::ids::{ClusterId, Protocol, Verdict};
use crate::test_vectors;

mod hostile;
mod streams;

const CLUSTER: ClusterId = ClusterId::new([1; 32]);
const EXCHANGE: ExchangeId = ExchangeId::new([2; 32]);
const OTHER: ExchangeId = ExchangeId::new([3; 32]);

/// Returns the cluster's public key, and its token for `message`.
fn cluster(message: &Message) -> (PublicKey, Token) {
    let (commitment, shares) = deal(1, 1, &mut ChaCha20Rng::seed_from_u64(7)).unwrap();
    (commitment.public_key(), combine(1, &[(0, shares[0].sign(message))]).unwrap())
}

fn token() -> Token {
    cluster(&Message::released(CLUSTER, EXCHANGE)).1
}

fn recipient() -> SealingKey {
    SealingKey::from_bytes(&[0x11; 32])
}

fn sender() -> SealingKey {
    SealingKey::from_bytes(&[0x22; 32])
}

fn parameters(protocol: Protocol, exchange: ExchangeId) -> SealParameters {
    let access = match protocol {
        Protocol::Cmp1 => DecryptionPolicy::Cmp1,
        Protocol::Cmp2 => {
            DecryptionPolicy::Cmp2 { recipient: recipient().public(), sender: sender().public() }
        }
    };
    SealParameters {
        cluster: CLUSTER,
        key: cluster(&Message::released(CLUSTER, exchange)).0,
        exchange,
        access,
    }
}

fn salt() -> Salt {
    Salt::from_bytes([9; 32])
}

/// Seals `mail`, and returns the body and the commitment to its content.
fn seal_body(protocol: Protocol, mail: &[u8]) -> (Vec<u8>, Digest) {
    let mut body = Vec::new();
    let sealed = seal(&parameters(protocol, EXCHANGE), &salt(), mail, &mut body).unwrap();
    assert_eq!(sealed.digest, Digest::of(&body));
    assert_eq!(sealed.length, body.len() as u64);
    assert_eq!(sealed.content, content_commitment(&salt(), mail).unwrap());
    assert_eq!(sealed.digest, body_digest(&body[..]).unwrap());
    (body, sealed.content)
}

/// Performs all of a recipient's steps, and returns the decrypted mail.
fn receive(body: &[u8], protocol: Protocol, token: &Token, content: Digest) -> Result<Vec<u8>, Error> {
    let lock = inspect(body, protocol, EXCHANGE)?.lock_for(&recipient())?;
    let mut mail = Vec::new();
    let opened = open(body, &lock, token, content, &mut mail)?;
    assert_eq!(opened.bytes, mail.len() as u64);
    Ok(mail)
}

fn header_of(body: &[u8]) -> (Header, Vec<u8>) {
    let bytes = header::read(&mut &body[..]).unwrap();
    (Header::parse(&bytes).unwrap(), bytes)
}

/// Returns `body` with its header replaced by `text`.
fn with_header(body: &[u8], text: &[u8]) -> Vec<u8> {
    let (_, old) = header_of(body);
    [text, &body[old.len()..]].concat()
}

/// Returns `body` with `change` applied to its stanza, and the header's MAC recomputed.
fn with_stanza(body: &[u8], protocol: Protocol, change: impl FnOnce(&mut Header)) -> Vec<u8> {
    let lock = inspect(body, protocol, EXCHANGE).unwrap().lock_for(&recipient()).unwrap();
    let key = *lock.unlock(&token()).unwrap();
    let (mut header, _) = header_of(body);
    change(&mut header);
    with_header(body, &header.to_bytes(&FileKey::new(Box::new(key))))
}

#[test]
fn a_sealed_mail_opens_byte_for_byte() {
    // The payload comes in chunks of 64 KiB, and the salt is the first 32 bytes of the first.
    for length in [0, 1, 65_503, 65_504, 65_505, 131_040, 3_000_000] {
        let mail: Vec<u8> = (0..length).map(|offset: u32| (offset % 251) as u8).collect();
        for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
            let (body, content) = seal_body(protocol, &mail);
            let found = receive(&body, protocol, &token(), content).unwrap();
            assert!(found == mail, "{protocol}, {length} bytes");
        }
    }
}

#[test]
fn sender_and_recipient_find_the_same_lock_and_nobody_else_any() {
    let (body, _) = seal_body(Protocol::Cmp2, b"mail");
    let stanza = inspect(&body[..], Protocol::Cmp2, EXCHANGE).unwrap();
    let lock = stanza.lock_for(&recipient()).unwrap();
    assert_eq!(stanza.lock_for(&sender()).unwrap(), lock);
    assert_eq!(lock.digest(), stanza.lock_digest());
    assert!(matches!(stanza.lock_in_the_open(), Err(Error::NotInTheOpen)));
    let third = SealingKey::from_bytes(&[0x33; 32]);
    assert!(matches!(stanza.lock_for(&third), Err(Error::NoCopy { key, .. }) if key == third.public()));
}

#[test]
fn in_cmp1_anybody_finds_the_lock() {
    let (body, _) = seal_body(Protocol::Cmp1, b"mail");
    let stanza = inspect(&body[..], Protocol::Cmp1, EXCHANGE).unwrap();
    let lock = stanza.lock_in_the_open().unwrap();
    assert_eq!(stanza.lock_for(&recipient()).unwrap(), lock);
    assert_eq!((stanza.protocol(), stanza.exchange()), (Protocol::Cmp1, EXCHANGE));
    assert_eq!(stanza.lock_digest(), lock.digest());
}

#[test]
fn two_seals_of_one_mail_share_nothing() {
    let (first, second) = (seal_body(Protocol::Cmp2, b"mail").0, seal_body(Protocol::Cmp2, b"mail").0);
    let digest = |body: &[u8]| inspect(body, Protocol::Cmp2, EXCHANGE).unwrap().lock_digest();
    assert_ne!(digest(&first), digest(&second));
    assert_ne!(first[first.len() - 40..], second[second.len() - 40..]);
}

#[test]
fn every_other_token_leaves_the_mail_closed() {
    let (body, content) = seal_body(Protocol::Cmp1, b"mail");
    let others = Verdict::ALL
        .into_iter()
        .filter(|verdict| *verdict != Verdict::Released)
        .map(|verdict| Message::Verdict { cluster: CLUSTER, verdict, exchange: EXCHANGE })
        .chain([Message::released(CLUSTER, OTHER), Message::released(ClusterId::new([8; 32]), EXCHANGE)]);
    for message in others {
        let outcome = receive(&body, Protocol::Cmp1, &cluster(&message).1, content);
        assert!(matches!(outcome, Err(Error::Garbage(MalformedContent::Lock(_)))), "{message}: {outcome:?}");
    }
}

#[test]
fn generated_keys_differ_and_round_trip() {
    let mut rng = ChaCha20Rng::seed_from_u64(1);
    let (first, second) = (SealingKey::generate(&mut rng), SealingKey::generate(&mut rng));
    assert_ne!(first.public(), second.public());
    let parsed = SealingKey::from_bytes(&first.to_bytes());
    assert_eq!(parsed.public(), first.public());
    assert_eq!(SealingPublicKey::from_bytes(first.public().to_bytes()).unwrap(), first.public());
}

#[test]
fn every_vector_is_accepted_or_fails_with_its_error() {
    for vector in test_vectors::load("sealed/container.json") {
        let container = vector.bytes("container");
        let mut reader = &container[..];
        let Some(header) = vector.check(read_header(&mut reader)) else { continue };
        assert_eq!(header, vector.bytes("header"), "{}", vector.name);
        assert_eq!(reader, vector.bytes("body"), "{}", vector.name);
    }
    for vector in test_vectors::load("sealed/keys.json") {
        vector.check(SealingPublicKey::from_bytes(vector.array("key")));
    }
    for vector in test_vectors::load("sealed/mails.json") {
        if let Some(mail) = vector.check(open_vector(&vector)) {
            assert_eq!(mail, vector.bytes("mail"), "{}", vector.name);
        }
    }
}

fn open_vector(vector: &test_vectors::Vector) -> Result<Vec<u8>, Error> {
    let protocol = match vector.text("protocol") {
        "CMP1" => Protocol::Cmp1,
        "CMP2" => Protocol::Cmp2,
        other => panic!("no such protocol: {other}"),
    };
    let body = vector.bytes("body");
    let stanza = inspect(&body[..], protocol, ExchangeId::new(vector.array("exchange")))?;
    let lock = match protocol {
        Protocol::Cmp1 => stanza.lock_in_the_open()?,
        Protocol::Cmp2 => stanza.lock_for(&SealingKey::from_bytes(&vector.array("sealing_key")))?,
    };
    let token = Token::parse(&vector.bytes("token")).unwrap();
    let mut mail = Vec::new();
    open(&body[..], &lock, &token, Digest::new(vector.array("content")), &mut mail)?;
    Ok(mail)
}

proptest! {
    #[test]
    fn only_a_canonical_header_parses(
        offset in any::<prop::sample::Index>(),
        inserted in prop_oneof![Just(Vec::new()), prop::collection::vec(any::<u8>(), 1..3), "[ \n=AB>-]{1,3}".prop_map(String::into_bytes)],
        removed_len in 0_usize..3,
        cmp2 in any::<bool>(),
    ) {
        let protocol = if cmp2 { Protocol::Cmp2 } else { Protocol::Cmp1 };
        let (_, bytes) = header_of(&seal_body(protocol, b"").0);
        let offset = offset.index(bytes.len());
        let rest = bytes.get(offset + removed_len..).unwrap_or_default();
        let changed = [&bytes[..offset], &inserted, rest].concat();
        let parsed = header::read(&mut &changed[..]).and_then(|bytes| Ok((Header::parse(&bytes)?, bytes)));
        if let Ok((header, read)) = parsed {
            let encoded = header.to_bytes(&FileKey::new(Box::new([0; 16])));
            // Compare all but the MAC, which was computed with another key.
            prop_assert_eq!(encoded.len(), read.len());
            prop_assert_eq!(&encoded[..encoded.len() - 44], &read[..read.len() - 44]);
        }
    }
}

#[test]
fn a_public_sealing_key_debugs_as_its_text() {
    let key = recipient().public();
    assert_eq!(format!("{key:?}"), format!("SealingPublicKey({key})"));
}
