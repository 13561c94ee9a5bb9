//! Tests the authorization of signed requests: who may call which method, and when.

use fairpost_fixtures::vectors::{Person, after, now, vector_cluster};
use fairpost_proto::cert_chain;
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{ClusterId, Digest, Protocol, Timestamp, Verdict};
use fairpost_proto::request::{Error, Method, Request, body_digest, check, is_certified};

/// A valid request by `signer`, with `change` applied.
fn sign_request(
    method: Method,
    nro: &Signed<Nro>,
    signer: &Person,
    change: impl FnOnce(&mut Request),
) -> Signed<Request> {
    let mut request = Request {
        cluster: vector_cluster().cluster(),
        method,
        exchange: nro.payload().terms.exchange(),
        body: body_digest(nro.bytes(), None),
        time: now(),
        nonce: [1; 16],
    };
    change(&mut request);
    signer.sign(request)
}

fn authorize(method: Method, nro: &Signed<Nro>, signer: &Person, server: Timestamp) -> Result<(), Error> {
    let request = sign_request(method, nro, signer, |_| {});
    check(&vector_cluster().genesis, method, request.bytes(), nro, None, server).map(|_| ())
}

fn status_error(change: impl FnOnce(&mut Request)) -> Error {
    let (world, nro) = (vector_cluster(), vector_cluster().nro(|_| {}));
    let request = sign_request(Method::Status, &nro, &world.sender, change);
    check(&world.genesis, Method::Status, request.bytes(), &nro, None, now()).unwrap_err()
}

#[test]
fn each_method_is_for_its_party() {
    let (world, nro) = (vector_cluster(), vector_cluster().nro(|_| {}));
    for method in Method::ALL {
        let (sender, recipient, party) = match method {
            Method::Redeem | Method::Refuse => (false, true, "recipient"),
            Method::Withdraw => (true, false, "sender"),
            Method::Status | Method::Proof => (true, true, "sender or recipient"),
        };
        for (person, is_allowed) in [
            (&world.sender, sender),
            (&world.recipient, recipient),
            (&world.impostor, false),
            // The terms name a key, so a valid certificate for the address is not enough.
            (&world.renewed, false),
        ] {
            match authorize(method, &nro, person, now()) {
                Ok(()) => assert!(is_allowed, "{method} by {}", person.address),
                Err(Error::Stranger { method: called, party: expected_party, found }) => {
                    assert!(!is_allowed, "{method} by {}", person.address);
                    assert_eq!((called, expected_party, found), (method, party, person.key_id()));
                }
                Err(other) => panic!("{other}"),
            }
        }
    }
}

#[test]
fn a_request_is_for_one_cluster_one_exchange_and_one_body() {
    let other = ClusterId::new([9; 32]);
    let error = status_error(|request| request.cluster = other);
    assert!(
        matches!(error, Error::Cluster { expected, found } if (expected, found) == (vector_cluster().cluster(), other)),
        "{error}"
    );
    let (nro, id) = (vector_cluster().nro(|_| {}), vector_cluster().cmp1.id());
    let error = status_error(|request| request.exchange = id);
    assert!(
        matches!(error, Error::Exchange { expected, found } if (expected, found) == (nro.payload().terms.exchange(), id)),
        "{error}"
    );
    let error = status_error(|request| request.body = Digest::of(b"other"));
    assert!(
        matches!(error, Error::Body { expected, found } if (expected, found) == (Digest::of(b"other"), body_digest(nro.bytes(), None))),
        "{error}"
    );
}

#[test]
fn a_request_counts_for_the_call_that_carries_it_only() {
    let (world, nro) = (vector_cluster(), vector_cluster().nro(|_| {}));
    for signed in Method::ALL {
        for called in Method::ALL.into_iter().filter(|called| *called != signed) {
            let request = sign_request(signed, &nro, &world.recipient, |_| {});
            let error = check(&world.genesis, called, request.bytes(), &nro, None, now()).unwrap_err();
            assert!(
                matches!(error, Error::Method { expected, found } if (expected, found) == (called, signed)),
                "{error}"
            );
        }
    }
}

#[test]
fn a_requests_evidence_cannot_be_changed_added_or_removed() {
    let (world, nro) = (vector_cluster(), vector_cluster().nro(|_| {}));
    let receipt = world.answer(Verdict::Released, &nro).unwrap();
    let request = sign_request(Method::Redeem, &nro, &world.recipient, |request| {
        request.body = body_digest(nro.bytes(), Some(&receipt));
    });
    let authorize = |nro: &Signed<Nro>, evidence: Option<&[u8]>| {
        check(&world.genesis, Method::Redeem, request.bytes(), nro, evidence, now())
    };
    assert!(authorize(&nro, Some(&receipt)).is_ok());
    let refusal = world.answer(Verdict::Refused, &nro).unwrap();
    let other = Nro { sealed: Digest::of(b"other"), ..nro.payload().clone() };
    for outcome in [
        authorize(&nro, None),
        authorize(&nro, Some(&[])),
        authorize(&nro, Some(&refusal)),
        authorize(&world.sender.sign(other), Some(&receipt)),
    ] {
        assert!(matches!(outcome, Err(Error::Body { .. })), "{outcome:?}");
    }
    // Empty evidence has another digest than no evidence.
    assert_ne!(body_digest(nro.bytes(), None), body_digest(nro.bytes(), Some(&[])));
}

#[test]
fn a_requests_time_may_be_off_by_at_most_five_minutes() {
    let (world, nro) = (vector_cluster(), vector_cluster().nro(|_| {}));
    let server =
        |offset: i64| Timestamp::from_millis(now().millis().checked_add_signed(offset).unwrap()).unwrap();
    for offset in [-300_000, -1, 0, 1, 300_000] {
        assert!(authorize(Method::Status, &nro, &world.sender, server(offset)).is_ok(), "{offset}");
    }
    for offset in [-300_001, 300_001] {
        let error = authorize(Method::Status, &nro, &world.sender, server(offset)).unwrap_err();
        assert!(
            matches!(error, Error::Time { signed, server: clock } if (signed, clock) == (now(), server(offset))),
            "{error}"
        );
    }
}

#[test]
fn a_forged_request_is_found() {
    let (world, nro) = (vector_cluster(), vector_cluster().nro(|_| {}));
    let good = sign_request(Method::Status, &nro, &world.sender, |_| {});
    let forged = Signed::sign(good.payload().clone(), world.sender.chain.clone(), &world.impostor.key);
    let error = check(&world.genesis, Method::Status, forged.bytes(), &nro, None, now()).unwrap_err();
    assert!(
        matches!(&error, Error::Cose(cose::Error::Signature { key, .. }) if *key == world.sender.key_id()),
        "{error}"
    );
    let error = check(&world.genesis, Method::Status, nro.bytes(), &nro, None, now()).unwrap_err();
    assert!(matches!(error, Error::Cose(cose::Error::Typ { .. })), "{error}");
}

#[test]
fn the_key_in_the_terms_may_ask_whatever_became_of_its_certificate() {
    let (world, nro) = (vector_cluster(), vector_cluster().nro(|_| {}));
    for person in [&world.expired, &world.early, &world.foreign] {
        assert_eq!(person.key_id(), world.recipient.key_id());
        for method in [Method::Redeem, Method::Refuse, Method::Status, Method::Proof] {
            assert!(authorize(method, &nro, person, now()).is_ok(), "{method}");
        }
    }
}

#[test]
fn a_key_that_only_the_sender_vouches_for_is_not_certified() {
    let (world, nro) = (vector_cluster(), vector_cluster().nro(|_| {}));
    let certified = |person, server| {
        let request = sign_request(Method::Status, &nro, person, |_| {});
        is_certified(&world.genesis, &request, &nro, server)
    };
    // A key stays certified after its certificate has expired.
    for server in [now(), after(3 * 365 * 86_400)] {
        assert!(certified(&world.sender, server) && certified(&world.recipient, server));
        assert!(!certified(&world.foreign, server));
    }
    assert!(!certified(&world.early, now()));
}

#[test]
fn where_the_terms_name_no_key_a_valid_certificate_for_the_address_may_ask() {
    let world = vector_cluster();
    let nro = world.nro(|terms| (terms.protocol, terms.recipient.key) = (Protocol::Cmp1, None));
    for method in [Method::Redeem, Method::Refuse, Method::Status, Method::Proof] {
        assert!(authorize(method, &nro, &world.recipient, now()).is_ok());
        assert!(authorize(method, &nro, &world.renewed, now()).is_ok());
        let certificate_error = |person| match authorize(method, &nro, person, now()) {
            Err(Error::Certificate(source)) => source,
            other => panic!("{method}: {other:?}"),
        };
        assert!(matches!(certificate_error(&world.impostor), cert_chain::Error::Address { .. }));
        assert!(matches!(certificate_error(&world.foreign), cert_chain::Error::Path { .. }));
        assert!(matches!(certificate_error(&world.expired), cert_chain::Error::Expired { .. }));
        assert!(matches!(certificate_error(&world.early), cert_chain::Error::NotYetValid { .. }));
    }
    // Only the sender's key may withdraw, even here.
    assert!(authorize(Method::Withdraw, &nro, &world.sender, now()).is_ok());
    let error = authorize(Method::Withdraw, &nro, &world.recipient, now()).unwrap_err();
    assert!(matches!(error, Error::Stranger { party: "sender", .. }), "{error}");
    // The certificate must be valid at the server's time.
    let later = after(3 * 365 * 86_400);
    let request = sign_request(Method::Status, &nro, &world.recipient, |request| request.time = later);
    let error = check(&world.genesis, Method::Status, request.bytes(), &nro, None, later).unwrap_err();
    assert!(
        matches!(error, Error::Certificate(cert_chain::Error::Expired { at, .. }) if at == later),
        "{error}"
    );
}
