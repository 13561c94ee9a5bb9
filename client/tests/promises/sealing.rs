//! Tests sealing a mail and reading it back, without a running cluster.

use std::time::Duration;

use fairpost::{Address, Identity, SealedMail, seal};
use fairpost_fixtures::mock_cluster::{MAIL, MockCluster, with_certificate};
use fairpost_proto::evidence;
use fairpost_proto::ids::{Protocol, Span, Timestamp, Verdict};

#[test]
fn a_sealed_mail_is_read_back_and_opens_only_with_the_release_token() {
    let world = MockCluster::new();
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        let (sealed, bytes) = world.seal(protocol);
        let mut mail = SealedMail::read(bytes.as_slice()).unwrap();
        mail.check(&world.trust, fairpost::now()).unwrap();
        assert_eq!(mail.terms(), &sealed.terms);
        assert_eq!(mail.terms().protocol, protocol);
        assert_eq!(mail.exchange(), sealed.exchange);
        for party in [&world.recipient, &world.sender] {
            let lock = mail.lock_for(party.sealing_key()).unwrap();
            let mut out = Vec::new();
            let length =
                mail.unlock(&lock, &world.token(Verdict::Released, sealed.exchange), &mut out).unwrap();
            assert_eq!((out.as_slice(), length), (MAIL, MAIL.len() as u64));
            for verdict in [Verdict::Withdrawn, Verdict::Refused, Verdict::Expired] {
                let mut output = Vec::new();
                assert!(mail.unlock(&lock, &world.token(verdict, sealed.exchange), &mut output).is_err());
                assert_eq!(output, b"");
            }
        }
    }
}

#[test]
fn an_address_alone_opens_for_any_valid_certificate() {
    let world = MockCluster::new();
    let options = seal::Options { protocol: Protocol::Cmp1, ..seal::Options::default() };
    let mut bytes = Vec::new();
    let (recipient, mail) = (world.recipient.address(), std::io::Cursor::new(MAIL));
    let sealed = seal::seal_with_opening(
        &world.sender,
        seal::Addressee::Address(recipient),
        &world.trust,
        options,
        mail,
        &mut bytes,
        std::io::sink(),
    )
    .unwrap();
    assert_eq!((&sealed.terms.recipient.address, sealed.terms.recipient.key), (recipient, None));

    let mut mail = SealedMail::read(bytes.as_slice()).unwrap();
    mail.check(&world.trust, fairpost::now()).unwrap();
    let view = world.trust.view();
    // A recipient whose keys and certificate were created after the mail.
    let newcomer = new_certified_identity(&world, recipient);
    assert_ne!(newcomer.key_id(), world.recipient.key_id());
    for (signer, is_valid) in [(&newcomer, true), (&world.recipient, true), (&world.sender, false)] {
        let receipt = signer.sign(evidence::Nrr(evidence::MailReference::to(&sealed.nro))).unwrap();
        let (released, receipt) = (Verdict::Released, Some(receipt.bytes()));
        let checked = evidence::check_evidence(view, released, &sealed.nro, receipt, fairpost::now());
        assert_eq!(checked.is_ok(), is_valid, "{checked:?}");
    }

    let lock = mail.lock_for(newcomer.sealing_key()).unwrap();
    let mut out = Vec::new();
    mail.unlock(&lock, &world.token(Verdict::Released, sealed.exchange), &mut out).unwrap();
    assert_eq!(out, MAIL);
}

fn new_certified_identity(world: &MockCluster, address: &Address) -> Identity {
    with_certificate(
        Identity::generate(address.clone()),
        &world.folder.path().join("ca"),
        30,
        fairpost::now(),
    )
}

#[test]
fn an_address_alone_has_no_cmp2() {
    let world = MockCluster::new();
    let (mail, mut out) = (std::io::Cursor::new(MAIL), Vec::new());
    let (recipient, options) = (world.recipient.address(), seal::Options::default());
    let refused = seal::seal_with_opening(
        &world.sender,
        seal::Addressee::Address(recipient),
        &world.trust,
        options,
        mail,
        &mut out,
        std::io::sink(),
    );
    let message = refused.unwrap_err().to_string();
    assert!(message.contains("card") && message.contains("CMP1"), "{message}");
    assert_eq!(out, b"", "nothing may be written");
}

#[test]
fn in_cmp2_a_stranger_finds_no_lock_to_open() {
    let world = MockCluster::new();
    let mail = world.sealed_mail(Protocol::Cmp2);
    assert!(mail.lock_for(MockCluster::new().recipient.sealing_key()).is_err());
    assert!(world.sealed_mail(Protocol::Cmp1).lock_for(MockCluster::new().recipient.sealing_key()).is_ok());
}

#[test]
fn any_changed_byte_is_rejected() {
    let world = MockCluster::new();
    let (_, bytes) = world.seal(Protocol::Cmp2);
    for offset in (0..bytes.len()).step_by(7).chain([bytes.len() - 1]) {
        let mut changed = bytes.clone();
        changed[offset] ^= 1;
        assert!(SealedMail::read(changed.as_slice()).is_err(), "byte {offset}");
    }
    let cut = &bytes[..bytes.len() - 1];
    assert!(matches!(SealedMail::read(cut), Err(fairpost::SealedMailError::Body { .. })));
}

#[test]
fn a_mail_for_another_cluster_is_refused() {
    let (world, other) = (MockCluster::new(), MockCluster::new());
    let checked = world.sealed_mail(Protocol::Cmp1).check(&other.trust, fairpost::now());
    assert!(matches!(checked, Err(evidence::Error::ForeignCluster { .. })));
}

#[test]
fn a_valid_mail_passes_the_check_on_a_clock_five_minutes_slow() {
    let world = MockCluster::new();
    let mail = world.sealed_mail(Protocol::Cmp1);
    let check = |seconds_slow: u64| {
        let now = mail.terms().created.seconds() - seconds_slow;
        mail.check(&world.trust, Timestamp::from_seconds(now).unwrap())
    };
    for seconds_slow in [0, 60, 300] {
        check(seconds_slow).unwrap();
    }
    assert!(matches!(check(301), Err(evidence::Error::CreatedLater { .. })));
}

#[test]
fn a_mail_that_the_cluster_would_reject_is_not_sealed() {
    let world = MockCluster::new();
    let error_for = |options: seal::Options| {
        let mut out = Vec::new();
        let mail = std::io::Cursor::new(MAIL);
        let error =
            seal::seal(&world.sender, &world.card(), &world.trust, options, mail, &mut out).unwrap_err();
        assert_eq!(out, b"", "nothing may be written");
        error
    };
    let days =
        |days: u64| seal::Options { lifetime: Span::from_seconds(days * 86_400), ..seal::Options::default() };
    // The certificate lasts 30 days, the cluster allows 90.
    assert!(matches!(error_for(days(31)), seal::Error::Refused(evidence::Error::CertificateTooShort { .. })));
    assert!(matches!(error_for(days(91)), seal::Error::Refused(evidence::Error::Lifetime { .. })));
    assert!(matches!(error_for(days(0)), seal::Error::Terms(_)));
}

#[test]
fn a_card_from_an_untrusted_ca_is_refused() {
    let (world, other) = (MockCluster::new(), MockCluster::new());
    let mail = std::io::Cursor::new(MAIL);
    let sealed =
        seal::seal(&world.sender, &other.card(), &world.trust, seal::Options::default(), mail, Vec::new());
    assert!(matches!(sealed, Err(seal::Error::Card(_))));
}

#[test]
fn reused_options_date_each_mail_when_it_is_sealed() {
    let world = MockCluster::new();
    let options = seal::Options::default();
    let started_at = fairpost::now().seconds();
    // Terms have whole seconds.
    while fairpost::now().seconds() == started_at {
        std::thread::sleep(Duration::from_millis(10));
    }
    let (sealed, _) = world.seal_with(options);
    assert!(
        sealed.terms.created.seconds() > started_at,
        "{} is when the options were made",
        sealed.terms.created
    );
}
