//! Tests that sealed mails are rejected if a cheating sender crafted them or a relay tampered with them.

use std::io::{self, Read};

use super::*;

#[test]
fn a_copy_spliced_from_another_exchange_is_refused() {
    let mut other = Vec::new();
    seal(&parameters(Protocol::Cmp2, OTHER), &salt(), &b"mail"[..], &mut other).unwrap();
    let (theirs, _) = header_of(&other);
    // Copy all of the other exchange's stanza except its exchange ID.
    let spliced = with_stanza(&seal_body(Protocol::Cmp2, b"mail").0, Protocol::Cmp2, |header| {
        header.args[1].clone_from(&theirs.args[1]);
        header.body.clone_from(&theirs.body);
    });
    let stanza = inspect(&spliced[..], Protocol::Cmp2, EXCHANGE).unwrap();
    for key in [recipient(), sender()] {
        assert!(matches!(stanza.lock_for(&key), Err(Error::NoCopy { exchange: EXCHANGE, .. })));
    }
}

#[test]
fn a_copy_of_another_lock_is_refused() {
    let (ours, theirs) = (seal_body(Protocol::Cmp2, b"mail").0, seal_body(Protocol::Cmp2, b"mail").0);
    let (theirs, _) = header_of(&theirs);
    let mixed = with_stanza(&ours, Protocol::Cmp2, |header| header.body.clone_from(&theirs.body));
    let stanza = inspect(&mixed[..], Protocol::Cmp2, EXCHANGE).unwrap();
    assert!(matches!(stanza.lock_for(&recipient()), Err(Error::OtherLock { .. })));
}

#[test]
fn a_copy_of_an_invalid_lock_is_refused() {
    let mut identity = [0; EncryptedFileKey::SIZE];
    identity[0] = 0xc0;
    let body = with_stanza(&seal_body(Protocol::Cmp2, b"mail").0, Protocol::Cmp2, |header| {
        let public = <hpke::kem::X25519HkdfSha256 as hpke::Kem>::PublicKey::from_bytes(
            &recipient().public().to_bytes(),
        )
        .unwrap();
        use hpke::{Deserializable as _, Serializable as _};
        let (key, ciphertext) = hpke::single_shot_seal_with_rng::<
            hpke::aead::ChaCha20Poly1305,
            hpke::kdf::HkdfSha256,
            hpke::kem::X25519HkdfSha256,
        >(
            &hpke::OpModeS::Base,
            &public,
            &[&b"fairpost/cmp2/v1"[..], EXCHANGE.as_bytes()].concat(),
            &identity,
            &[],
            &mut ChaCha20Rng::seed_from_u64(1),
        )
        .unwrap();
        let copy = [key.to_bytes().as_slice(), &ciphertext].concat();
        *header =
            super::age_stanza::cmp2_header(EXCHANGE, Digest::of(&identity), [&copy[..], &copy].concat());
    });
    let stanza = inspect(&body[..], Protocol::Cmp2, EXCHANGE).unwrap();
    let error = stanza.lock_for(&recipient()).unwrap_err();
    assert!(matches!(error, Error::Lock(_)) && error.to_string().contains("identity"), "{error}");
}

#[test]
fn a_stanza_of_any_other_length_is_refused() {
    for (protocol, expected) in [(Protocol::Cmp1, 80), (Protocol::Cmp2, 256)] {
        let good = seal_body(protocol, b"mail").0;
        for length in [0, expected - 1, expected + 1, expected * 2].into_iter().chain([128, 384]) {
            let other = with_stanza(&good, protocol, |header| header.body.resize(length, 0));
            let error = inspect(&other[..], protocol, EXCHANGE).unwrap_err();
            assert!(
                matches!(error, Error::StanzaBody { expected: e, found } if (e, found) == (expected, length)),
                "{protocol}, {length} bytes: {error}"
            );
        }
    }
}

#[test]
fn another_lock_is_refused_and_accuses_nobody() {
    let (ours, content) = seal_body(Protocol::Cmp2, b"mail");
    let theirs = seal_body(Protocol::Cmp2, b"mail").0;
    let lock = inspect(&theirs[..], Protocol::Cmp2, EXCHANGE).unwrap().lock_for(&recipient()).unwrap();
    let outcome = open(&ours[..], &lock, &token(), content, io::sink());
    assert!(matches!(outcome, Err(Error::OtherLock { .. })), "{outcome:?}");
}

#[test]
fn no_mail_with_a_changed_bit_opens() {
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        let (body, content) = seal_body(protocol, b"a mail");
        let (_, header) = header_of(&body);
        for offset in 0..body.len() {
            let mut changed = body.clone();
            changed[offset] ^= 1;
            let error = receive(&changed, protocol, &token(), content).unwrap_err();
            let in_payload = offset >= header.len();
            let is_payload_error = matches!(error, Error::Garbage(MalformedContent::Payload { after: 0 }));
            assert_eq!(in_payload, is_payload_error, "{protocol}, byte {offset}: {error}");
        }
    }
}

#[test]
fn no_truncated_or_extended_mail_opens() {
    let (body, content) = seal_body(Protocol::Cmp1, &[5; 70_000]);
    let (_, header) = header_of(&body);
    for length in (0..header.len() + 40).chain([body.len() - 1, header.len() + 16 + 65_536 + 16]) {
        let error = receive(&body[..length], Protocol::Cmp1, &token(), content).unwrap_err();
        let is_payload_error = matches!(error, Error::Garbage(MalformedContent::Payload { .. }));
        assert_eq!(length >= header.len(), is_payload_error, "{length} bytes: {error}");
    }
    let longer = [&body[..], &[0]].concat();
    let error = receive(&longer, Protocol::Cmp1, &token(), content).unwrap_err();
    assert!(matches!(error, Error::Garbage(MalformedContent::Payload { after: 65_536 })), "{error}");
}

#[test]
fn malformed_content_is_reported_by_kind() {
    let protocol = Protocol::Cmp2;
    let (good, content) = seal_body(protocol, b"mail");

    let (_, header) = header_of(&good);
    let mac = header.len() - 10;
    let mut other_mac = good.clone();
    other_mac[mac] = if good[mac] == b'A' { b'B' } else { b'A' };
    assert!(matches!(
        receive(&other_mac, protocol, &token(), content),
        Err(Error::Garbage(MalformedContent::HeaderMac))
    ));

    // A well-formed stanza with the lock of another file key.
    let (other, _) = header_of(&seal_body(protocol, b"mail").0);
    let other_key = with_stanza(&good, protocol, |header| *header = other);
    assert!(matches!(
        receive(&other_key, protocol, &token(), content),
        Err(Error::Garbage(MalformedContent::HeaderMac))
    ));

    let committed = Digest::of(b"something else");
    assert!(matches!(
        receive(&good, protocol, &token(), committed),
        Err(Error::Garbage(MalformedContent::Content { committed: c, found })) if (c, found) == (committed, content)
    ));

    let mut elsewhere = parameters(protocol, EXCHANGE);
    elsewhere.cluster = ClusterId::new([8; 32]);
    let mut locked_elsewhere = Vec::new();
    seal(&elsewhere, &salt(), &b"mail"[..], &mut locked_elsewhere).unwrap();
    assert!(matches!(
        receive(&locked_elsewhere, protocol, &token(), content),
        Err(Error::Garbage(MalformedContent::Lock(key_encryption::Error::WrongU { .. })))
    ));

    let mut short = Vec::new();
    seal_plaintext(&parameters(protocol, EXCHANGE), &[9; 31][..], &mut short).unwrap();
    assert!(matches!(
        receive(&short, protocol, &token(), Digest::of(&[9; 31])),
        Err(Error::Garbage(MalformedContent::NoSalt { expected: 32, found: 31 }))
    ));
}

#[test]
fn a_header_with_ages_grease_stanza_is_refused() {
    struct FixedStanza(Header);
    impl age::Recipient for FixedStanza {
        fn wrap_file_key(
            &self,
            _: &FileKey,
        ) -> Result<(Vec<age_core::format::Stanza>, std::collections::HashSet<String>), age::EncryptError>
        {
            let Header { tag, args, body } = &self.0;
            let (tag, args, body) = (tag.clone(), args.clone(), body.clone());
            Ok((vec![age_core::format::Stanza { tag, args, body }], Default::default()))
        }
    }
    let ours = FixedStanza(header_of(&seal_body(Protocol::Cmp1, b"mail").0).0);
    let mut body = Vec::new();
    let age = age::Encryptor::with_recipients(std::iter::once(&ours as &dyn age::Recipient)).unwrap();
    age.wrap_output(&mut body).unwrap().finish().unwrap();
    let error = inspect(&body[..], Protocol::Cmp1, EXCHANGE).unwrap_err();
    assert!(matches!(&error, Error::SecondStanza { found } if found.contains("-grease")), "{error}");
}

#[test]
fn a_header_beyond_64_kib_is_refused_however_it_gets_there() {
    let start = b"age-encryption.org/v1\n-> fairpost-cmp1 x\n";
    let full_line = [&[b'A'; 64][..], b"\n"].concat();
    let endless: [Box<dyn Read>; 3] = [
        Box::new(start.chain(io::repeat(b'A'))),
        Box::new(start.chain(io::Cursor::new(full_line.repeat(2000)))),
        Box::new(start.chain(io::Cursor::new(b"-> x\n\n".repeat(20_000)))),
    ];
    for body in endless {
        let error = inspect(body, Protocol::Cmp1, EXCHANGE).unwrap_err();
        assert!(matches!(error, Error::AgeHeaderTooLong { limit: MAX_AGE_HEADER }), "{error}");
    }
    assert!(matches!(
        inspect(io::repeat(b'A'), Protocol::Cmp1, EXCHANGE),
        Err(Error::NotAge { found, .. }) if found.len() == 22
    ));
}
