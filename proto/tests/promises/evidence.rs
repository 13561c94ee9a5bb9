//! Tests the validation of the parties' signed evidence: every defect is detected, and the error states the expected
//! and the actual value.

use fairpost_fixtures::vectors::{
    CREATED, RECIPIENT, SENDER, after, expires, genesis_with_an_anchor_until, now, vector_cluster,
};
use fairpost_proto::cert_chain;
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::delivery_terms::Address;
use fairpost_proto::evidence::{
    Error, EvidenceKind, MailReference, Nro, Nrr, Refusal, VerifiedEvidence, Withdrawal, check,
};
use fairpost_proto::ids::{ClusterId, Digest, ExchangeId, Protocol, Span, Timestamp, Verdict};
use rcgen::CustomExtension;

fn check_receipt(nro: &Signed<Nro>, receipt: &Signed<Nrr>) -> Result<VerifiedEvidence, Error> {
    check(&vector_cluster().genesis, Verdict::Released, nro.bytes(), Some(receipt.bytes()), now())
}

fn check_expiry(nro: &Signed<Nro>, at: Timestamp) -> Result<VerifiedEvidence, Error> {
    check(&vector_cluster().genesis, Verdict::Expired, nro.bytes(), None, at)
}

fn millis(millis: u64) -> Timestamp {
    Timestamp::from_millis(millis).unwrap()
}

#[test]
fn each_verdict_rests_on_its_evidence() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    for verdict in Verdict::ALL {
        let evidence = world.answer(verdict, &nro);
        let checked = check(&world.genesis, verdict, nro.bytes(), evidence.as_deref(), now()).unwrap();
        assert_eq!(checked.verdict, verdict);
        assert_eq!(checked.exchange, nro.payload().terms.exchange());
        assert_eq!(checked.evidence, evidence.as_deref().map(Digest::of));
        assert_eq!(checked.terms(), &nro.payload().terms);
    }
}

#[test]
fn a_view_of_level_1_accepts_ordinary_certificates() {
    let (world, nro) = (vector_cluster(), vector_cluster().nro(|_| {}));
    assert_eq!(world.genesis.level().get(), 1);
    let bare = world.ca.person(RECIPIENT, 0x12, |certificate| certificate.key_usages.clear());
    let extension = CustomExtension::from_oid_content(&[&[1, 2][..], &[1; 60]].concat(), vec![5, 0]);
    let long =
        world.ca.person(RECIPIENT, 0x12, |certificate| certificate.custom_extensions = vec![extension]);
    for recipient in [&bare, &long] {
        let receipt = recipient.sign(Nrr(MailReference::to(&nro)));
        check(&world.genesis, Verdict::Released, nro.bytes(), Some(receipt.bytes()), now()).unwrap();
    }
}

#[test]
fn no_kind_passes_for_another() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let answers: Vec<_> =
        Verdict::ALL.iter().filter_map(|verdict| Some((verdict, world.answer(*verdict, &nro)?))).collect();
    for requested in Verdict::ALL {
        for (kind, bytes) in &answers {
            let outcome = check(&world.genesis, requested, nro.bytes(), Some(bytes), now());
            match outcome {
                Ok(checked) => assert!(requested == **kind && checked.verdict == requested),
                Err(Error::Presence { what: EvidenceKind::Expiry, found: "with" }) => {
                    assert_eq!(requested, Verdict::Expired)
                }
                Err(Error::Cose { what, source: cose::Error::Typ { expected, found } }) => {
                    assert_eq!(what, EvidenceKind::of(requested));
                    assert_ne!(expected, found);
                }
                Err(other) => panic!("{kind} as {requested}: {other}"),
            }
        }
        let outcome = check(&world.genesis, requested, nro.bytes(), None, now());
        match requested {
            Verdict::Expired => assert!(outcome.is_ok()),
            _ => assert!(
                matches!(outcome, Err(Error::Presence { what, found: "without" }) if what == EvidenceKind::of(requested))
            ),
        }
        let outcome = check(&world.genesis, requested, nro.bytes(), Some(nro.bytes()), now());
        assert!(outcome.is_err(), "the NRO as {requested}");
    }
}

#[test]
fn a_forged_signature_is_found() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let answer = MailReference::to(&nro);
    // The recipient's certificate, but another key's signature.
    let forged = Signed::sign(Nrr(answer), world.recipient.chain.clone(), &world.impostor.key);
    let error = check_receipt(&nro, &forged).unwrap_err();
    assert!(
        matches!(&error, Error::Cose { what: EvidenceKind::Receipt, source: cose::Error::Signature { key, .. } } if *key == world.recipient.key_id()),
        "{error}"
    );
    let forged = Signed::sign(nro.payload().clone(), world.sender.chain.clone(), &world.impostor.key);
    let error = check_expiry(&forged, now()).unwrap_err();
    assert!(
        matches!(&error, Error::Cose { what: EvidenceKind::Nro, source: cose::Error::Signature { key, .. } } if *key == world.sender.key_id()),
        "{error}"
    );
}

#[test]
fn an_answer_to_another_exchange_or_nro_is_found() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let elsewhere = world.nro(|terms| terms.nonce = [8; 16]);
    let receipt = world.recipient.sign(Nrr(MailReference::to(&elsewhere)));
    let error = check_receipt(&nro, &receipt).unwrap_err();
    let (ours, theirs) = (nro.payload().terms.exchange(), elsewhere.payload().terms.exchange());
    assert!(
        matches!(error, Error::ForeignExchange { what: EvidenceKind::Receipt, expected, found } if (expected, found) == (ours, theirs)),
        "{error}"
    );

    // The same terms around another sealed mail: another NRO of the same exchange.
    let other = Nro { terms: nro.payload().terms.clone(), sealed: Digest::of(b"other") };
    let other = world.sender.sign(other);
    let receipt = world.recipient.sign(Nrr(MailReference::to(&other)));
    let error = check_receipt(&nro, &receipt).unwrap_err();
    assert!(
        matches!(error, Error::ForeignNro { what: EvidenceKind::Receipt, expected, found } if (expected, found) == (nro.digest(), other.digest())),
        "{error}"
    );
    for verdict in [Verdict::Withdrawn, Verdict::Refused] {
        let evidence = world.answer(verdict, &other);
        let error = check(&world.genesis, verdict, nro.bytes(), evidence.as_deref(), now()).unwrap_err();
        assert!(
            matches!(error, Error::ForeignNro { what, .. } if what == EvidenceKind::of(verdict)),
            "{error}"
        );
    }
}

#[test]
fn only_the_key_in_the_terms_signs() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let answer = MailReference::to(&nro);
    let assert_key_error = |error: Error, kind, named, signer| {
        assert!(
            matches!(&error, Error::ForeignKey { what, expected, found } if (*what, *expected, *found) == (kind, named, signer)),
            "{error}"
        );
    };
    let (sender, recipient) = (world.sender.key_id(), world.recipient.key_id());
    // A valid certificate for the same address, but with another key.
    let outcome = check_receipt(&nro, &world.renewed.sign(Nrr(answer)));
    assert_key_error(outcome.unwrap_err(), EvidenceKind::Receipt, recipient, world.renewed.key_id());
    let signed = world.sender.sign(Nrr(answer));
    assert_key_error(check_receipt(&nro, &signed).unwrap_err(), EvidenceKind::Receipt, recipient, sender);
    let signed = world.recipient.sign(Withdrawal(answer));
    let outcome = check(&world.genesis, Verdict::Withdrawn, nro.bytes(), Some(signed.bytes()), now());
    assert_key_error(outcome.unwrap_err(), EvidenceKind::Withdrawal, sender, recipient);
    let signed = world.sender.sign(Refusal(answer));
    let outcome = check(&world.genesis, Verdict::Refused, nro.bytes(), Some(signed.bytes()), now());
    assert_key_error(outcome.unwrap_err(), EvidenceKind::Refusal, recipient, sender);
    let signed = world.impostor.sign(nro.payload().clone());
    assert_key_error(
        check_expiry(&signed, now()).unwrap_err(),
        EvidenceKind::Nro,
        sender,
        world.impostor.key_id(),
    );
}

#[test]
fn terms_for_another_cluster_are_refused() {
    let world = vector_cluster();
    let other = ClusterId::new([9; 32]);
    let nro = world.nro(|terms| terms.cluster = other);
    let error = check_expiry(&nro, now()).unwrap_err();
    assert!(
        matches!(error, Error::ForeignCluster { expected, found } if (expected, found) == (world.cluster(), other)),
        "{error}"
    );
}

#[test]
fn the_lifetime_lies_within_the_views_bounds() {
    let world = vector_cluster();
    let check_lifetime =
        |seconds: u64| check_expiry(&world.nro(|terms| terms.expires = after(seconds)), now());
    let longest = 90 * 86_400;
    for seconds in [300, 301, longest - 1, longest] {
        assert!(check_lifetime(seconds).is_ok(), "{seconds}");
    }
    for seconds in [1, 299, longest + 1] {
        let error = check_lifetime(seconds).unwrap_err();
        let expected = (Span::from_seconds(300), Span::from_seconds(longest), Span::from_seconds(seconds));
        assert!(
            matches!(error, Error::Lifetime { least, most, found } if (least, most, found) == expected),
            "{error}"
        );
    }
}

#[test]
fn terms_of_the_future_are_refused_beyond_the_skew() {
    let nro = vector_cluster().nro(|_| {});
    let skew = 10_000;
    assert!(check_expiry(&nro, millis(CREATED * 1000 - skew)).is_ok());
    let at = millis(CREATED * 1000 - skew - 1);
    let error = check_expiry(&nro, at).unwrap_err();
    assert!(
        matches!(error, Error::CreatedLater { created, at: found, skew: allowed } if (created, found, allowed) == (after(0), at, Span::from_millis(skew))),
        "{error}"
    );
}

#[test]
fn the_senders_certificate_outlives_the_exchange() {
    let world = vector_cluster();
    let payload = world.nro(|_| {}).payload().clone();
    let short = world.short.sign(payload);
    let error = check_expiry(&short, now()).unwrap_err();
    let end_date = world.short.chain.not_after();
    assert!(
        matches!(error, Error::CertificateTooShort { not_after, expires: until } if (not_after, until) == (end_date, expires())),
        "{error}"
    );
    // A certificate that expires exactly at the deadline is enough.
    let terms = world.nro(|terms| terms.expires = end_date).payload().clone();
    assert!(check_expiry(&world.short.sign(terms), now()).is_ok());
}

#[test]
fn a_nro_counts_for_an_expiry_years_later() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let at = after(40 * 365 * 86_400);
    assert!(at > world.sender.chain.not_after());
    assert!(check_expiry(&nro, at).is_ok());
    // But a refusal is rejected if its signer's certificate has expired by then.
    let refusal = world.answer(Verdict::Refused, &nro);
    let outcome = check(&world.genesis, Verdict::Refused, nro.bytes(), refusal.as_deref(), at);
    assert!(matches!(
        outcome,
        Err(Error::Certificate {
            what: EvidenceKind::Refusal,
            source: cert_chain::Error::Expired { .. },
            ..
        })
    ));
}

#[test]
fn certificates_must_be_valid_when_it_is_recorded_and_issued_by_an_anchor() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let receipt = Nrr(MailReference::to(&nro));
    let certificate_error = |error: Error| match error {
        Error::Certificate { what: EvidenceKind::Receipt, address, source } => {
            assert_eq!(address, world.recipient.address);
            source
        }
        other => panic!("{other}"),
    };
    let source = certificate_error(check_receipt(&nro, &world.expired.sign(receipt)).unwrap_err());
    assert!(matches!(source, cert_chain::Error::Expired { place: 0, at, .. } if at == now()), "{source}");
    let source = certificate_error(check_receipt(&nro, &world.early.sign(receipt)).unwrap_err());
    assert!(matches!(source, cert_chain::Error::NotYetValid { place: 0, at, .. } if at == now()), "{source}");
    let source = certificate_error(check_receipt(&nro, &world.foreign.sign(receipt)).unwrap_err());
    assert!(matches!(source, cert_chain::Error::Path { .. }), "{source}");
}

#[test]
fn an_anchor_that_expires_before_the_deadline_is_refused() {
    // The first anchor has expired. The second expires before the deadline, so no expiry could be proved. The sender's
    // certificate stays valid for more than a year.
    for end_date in [(2026, 4, 1), (2026, 6, 5)] {
        let view = genesis_with_an_anchor_until(end_date);
        let nro = vector_cluster().nro(|terms| terms.cluster = view.cluster());
        let error = check(&view, Verdict::Expired, nro.bytes(), None, now()).unwrap_err();
        assert!(
            matches!(&error, Error::Certificate { what: EvidenceKind::Nro, source: cert_chain::Error::AnchorExpired { at, .. }, .. } if *at == expires()),
            "{error}"
        );
    }
    let view = genesis_with_an_anchor_until((2026, 6, 9));
    let nro = vector_cluster().nro(|terms| terms.cluster = view.cluster());
    assert!(check(&view, Verdict::Expired, nro.bytes(), None, now()).is_ok());
}

#[test]
fn the_senders_certificate_is_valid_when_it_is_recorded_and_at_the_deadline() {
    // This certificate is valid from 2026-06-04, so the NRO counts only if it is recorded from then on.
    let world = vector_cluster();
    let late = world.late.sign(world.nro(|_| {}).payload().clone());
    let error = check_expiry(&late, now()).unwrap_err();
    assert!(
        matches!(&error, Error::Certificate { what: EvidenceKind::Nro, source: cert_chain::Error::NotYetValid { at, .. }, .. } if *at == now()),
        "{error}"
    );
    for at in [after(3 * 86_400), expires(), after(40 * 365 * 86_400)] {
        assert!(check_expiry(&late, at).is_ok(), "{at}");
    }
}

#[test]
fn the_certificate_is_for_the_address_in_the_terms() {
    let world = vector_cluster();
    let address = Address::parse("other@example.org").unwrap();
    let nro = world.nro(|terms| terms.sender.address = address.clone());
    let error = check_expiry(&nro, now()).unwrap_err();
    assert!(
        matches!(&error, Error::Certificate { what: EvidenceKind::Nro, address: requested, source: cert_chain::Error::Address { expected, found } }
        if *requested == address && expected == "other@example.org" && *found == [SENDER]),
        "{error}"
    );
}

#[test]
fn cmp1_without_a_key_id_takes_any_certificate_for_the_address_and_no_other() {
    let world = vector_cluster();
    let nro = world.nro(|terms| (terms.protocol, terms.recipient.key) = (Protocol::Cmp1, None));
    let answer = MailReference::to(&nro);
    for person in [&world.recipient, &world.renewed] {
        assert!(check_receipt(&nro, &person.sign(Nrr(answer))).is_ok());
        let refusal = person.sign(Refusal(answer));
        assert!(check(&world.genesis, Verdict::Refused, nro.bytes(), Some(refusal.bytes()), now()).is_ok());
    }
    for person in [&world.impostor, &world.sender] {
        let error = check_receipt(&nro, &person.sign(Nrr(answer))).unwrap_err();
        assert!(
            matches!(&error, Error::Certificate { source: cert_chain::Error::Address { .. }, .. }),
            "{error}"
        );
    }
    let error = check_receipt(&nro, &world.foreign.sign(Nrr(answer))).unwrap_err();
    assert!(matches!(&error, Error::Certificate { source: cert_chain::Error::Path { .. }, .. }), "{error}");
    // The terms still name the sender's key.
    let signed = world.recipient.sign(Withdrawal(answer));
    let outcome = check(&world.genesis, Verdict::Withdrawn, nro.bytes(), Some(signed.bytes()), now());
    assert!(matches!(outcome, Err(Error::ForeignKey { what: EvidenceKind::Withdrawal, .. })));
}

#[test]
fn any_change_of_the_terms_makes_another_exchange() {
    let world = vector_cluster();
    let plain = world.nro(|_| {}).payload().terms.exchange();
    let mut seen: Vec<ExchangeId> = vec![plain];
    let mut assert_new_id = |change: &dyn Fn(&mut fairpost_proto::delivery_terms::UncheckedTerms)| {
        let id = world.nro(|terms| change(terms)).payload().terms.exchange();
        assert!(!seen.contains(&id));
        seen.push(id);
    };
    assert_new_id(&|terms| terms.protocol = Protocol::Cmp1);
    assert_new_id(&|terms| terms.cluster = ClusterId::new([9; 32]));
    assert_new_id(&|terms| terms.nonce[15] ^= 1);
    assert_new_id(&|terms| terms.sender.address = world.impostor.address.clone());
    assert_new_id(&|terms| terms.recipient.address = world.impostor.address.clone());
    assert_new_id(&|terms| terms.recipient.key = Some(world.renewed.key_id()));
    assert_new_id(&|terms| terms.content = Digest::of(b"other"));
    assert_new_id(&|terms| terms.created = after(1));
    assert_new_id(&|terms| terms.expires = after(86_400));
}
