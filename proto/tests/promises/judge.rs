//! Tests the proof verifier by breaking one thing at a time. Its errors must state the expected and the actual value.

use std::io::{self, Cursor};

use fairpost_fixtures::vectors::{Exchange, MAIL, after, expires, now, token_of, vector_cluster};
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence::{self, MailReference, Nro, Nrr};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, Timestamp, Verdict};
use fairpost_proto::mail_sealing::{self, MalformedContent};
use fairpost_proto::misconduct::{self, Misconduct};
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::threshold_signing::Message;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::{ContentCheck, Error, Report, verify, verify_with_mail};
use fairpost_proto::vote::{self, QuorumCertificate};
use fairpost_proto::{cert_chain, cose, threshold_signing};

use crate::item::{Item, bytes};
use crate::vectors::{foreign_trust, second_view, two_votes, with_token};

const RELEASED: Verdict = Verdict::Released;

fn good() -> Proof {
    vector_cluster().proof(&vector_cluster().cmp2, RELEASED)
}

fn verify_file(proof: &Proof) -> Result<Report, Error> {
    // A verifier reads a file, so encode and parse the proof first.
    verify(&Proof::parse(&proof.to_bytes()).unwrap(), &vector_cluster().trust)
}

fn verify_error(proof: &Proof) -> Error {
    verify_file(proof).unwrap_err()
}

fn verify_mail(proof: &Proof, exchange: &Exchange) -> (Result<Report, Error>, Vec<u8>) {
    let mut mail = Vec::new();
    let outcome =
        verify_with_mail(proof, &vector_cluster().trust, Cursor::new(&exchange.container), &mut mail);
    (outcome, mail)
}

fn fraud_proof(exchange: &Exchange) -> Proof {
    Proof { claim: Claim::Fraud, ..vector_cluster().proof(exchange, RELEASED) }
}

/// The valid proof with a changed leaf, for which a quorum has voted.
fn with_leaf(change: impl FnOnce(&mut Leaf)) -> Proof {
    let mut leaf = *good().certificate.leaf();
    change(&mut leaf);
    Proof { certificate: vector_cluster().certificate(leaf, &[0, 1, 2]), ..good() }
}

#[test]
fn a_certificate_of_a_later_round_proves_as_well() {
    for round in [2, u32::MAX] {
        let proof = with_leaf(|leaf| leaf.round = VotingRound::new(round).unwrap());
        assert_eq!(verify_file(&proof).unwrap().verdict, RELEASED);
        // The deadline applies in every round.
        let late = with_leaf(|leaf| (leaf.round, leaf.time) = (VotingRound::new(round).unwrap(), expires()));
        assert!(matches!(verify_error(&late), Error::Late { .. }));
    }
}

#[test]
fn all_four_verdicts_are_proved() {
    let world = vector_cluster();
    for exchange in [&world.cmp1, &world.cmp2] {
        for verdict in Verdict::ALL {
            let proof = world.proof(exchange, verdict);
            let report = verify_file(&proof).unwrap();
            assert_eq!((report.verdict, report.exchange), (verdict, exchange.id()));
            assert_eq!((report.cluster, report.epoch), (world.cluster(), 0));
            assert_eq!(report.terms, exchange.nro.payload().terms);
            assert_eq!(report.time, proof.certificate.leaf().time);
            assert_eq!(report.opening, ContentCheck::NotShown);
            let mut voters = report.voters.clone();
            voters.sort();
            assert_eq!(voters, ["server-1", "server-2", "server-3"]);
        }
    }
}

#[test]
fn with_the_mail_its_content_is_shown() {
    let world = vector_cluster();
    for exchange in [&world.cmp1, &world.cmp2] {
        let (report, mail) = verify_mail(&world.proof(exchange, RELEASED), exchange);
        assert_eq!(report.unwrap().opening, ContentCheck::Shown { bytes: MAIL.len() as u64 });
        assert_eq!(mail, MAIL);
    }
}

#[test]
fn step_1_the_cluster_is_the_trusted_one() {
    let world = vector_cluster();
    let foreign = foreign_trust(world);
    let expected = (world.cluster(), foreign.cluster());
    let error = verify_error(&Proof { trust: foreign.clone(), ..good() });
    assert!(
        matches!(error, Error::Cluster { expected: trusted, found } if (trusted, found) == expected),
        "{error}"
    );
    let error = verify(&good(), &foreign).unwrap_err();
    assert!(
        matches!(error, Error::Cluster { expected: trusted, found } if (found, trusted) == expected),
        "{error}"
    );
    // The same servers and the same key under another name are another cluster.
    let renamed = View::genesis("renamed", world.constitution()).unwrap();
    let token = token_of(&world.shares, &renamed.message());
    let renamed = Trust::new(renamed, token).unwrap();
    assert!(matches!(verify(&good(), &renamed), Err(Error::Cluster { .. })));
}

#[test]
fn step_1_the_votes_are_of_a_view_in_the_proof() {
    let (world, leaf) = (vector_cluster(), *good().certificate.leaf());
    let epoch_1_certificate = |members: [usize; 3]| {
        QuorumCertificate::new(
            leaf,
            members.map(|index| world.vote(index, &leaf, |vote| vote.epoch = 1)).into(),
        )
    };
    let later = Proof { certificate: epoch_1_certificate([1, 2, 3]), ..good() };
    let error = verify_error(&later);
    assert!(matches!(error, Error::Epoch { newest: 0, found: 1 }), "{error}");

    // With that view the proof verifies, even for a verifier that has only the genesis.
    let mut trust = world.trust.clone();
    let (view, token) = with_token(second_view());
    trust.extend(view, token).unwrap();
    let report = verify_file(&Proof { trust: trust.clone(), ..later }).unwrap();
    assert_eq!(report.epoch, 1);
    // Votes of the first view are still checked against the first view.
    assert_eq!(verify_file(&Proof { trust: trust.clone(), ..good() }).unwrap().epoch, 0);
    // Votes from two views do not add up to a quorum.
    let mixed = vec![
        world.vote(1, &leaf, |vote| vote.epoch = 1),
        world.vote(2, &leaf, |_| {}),
        world.vote(3, &leaf, |vote| vote.epoch = 1),
    ];
    let error = verify_error(&Proof { trust, certificate: QuorumCertificate::new(leaf, mixed), ..good() });
    assert!(
        matches!(error, Error::Certificate(vote::Error::Epoch { .. } | vote::Error::NoMember { .. })),
        "{error}"
    );
}

#[test]
fn step_2_the_nro_must_be_valid() {
    let world = vector_cluster();
    let payload = world.cmp2.nro.payload().clone();
    let nro = |signed: cose::Signed<Nro>| verify_error(&Proof { nro: signed.bytes().to_vec(), ..good() });
    let error = nro(cose::Signed::sign(payload.clone(), world.sender.chain.clone(), &world.impostor.key));
    assert!(
        matches!(error, Error::Nro(evidence::Error::Cose { source: cose::Error::Signature { .. }, .. })),
        "{error}"
    );
    let error = nro(world.short.sign(payload.clone()));
    assert!(matches!(error, Error::Nro(evidence::Error::CertificateTooShort { .. })), "{error}");
    let error = nro(world.impostor.sign(payload));
    assert!(matches!(error, Error::Nro(evidence::Error::ForeignKey { .. })), "{error}");
    let error = verify_error(&with_leaf(|leaf| {
        leaf.time = Timestamp::from_seconds(after(0).seconds() - 11).unwrap()
    }));
    assert!(matches!(error, Error::Nro(evidence::Error::CreatedLater { .. })), "{error}");
}

#[test]
fn step_3_the_evidence_must_be_valid() {
    let world = vector_cluster();
    let answer = MailReference::to(&world.cmp2.nro);
    let evidence = |evidence: Option<&[u8]>| match verify_error(&Proof {
        evidence: evidence.map(<[u8]>::to_vec),
        ..good()
    }) {
        Error::Evidence(error) => error,
        other => panic!("{other}"),
    };
    assert!(matches!(evidence(None), evidence::Error::Presence { found: "without", .. }));
    let refusal = world.answer(Verdict::Refused, &world.cmp2.nro);
    let error = evidence(refusal.as_deref());
    assert!(matches!(error, evidence::Error::Cose { source: cose::Error::Typ { .. }, .. }), "{error}");
    let error = evidence(world.answer(RELEASED, &world.cmp1.nro).as_deref());
    assert!(matches!(error, evidence::Error::ForeignExchange { .. }), "{error}");
    // Certificates that were not valid when the receipt was recorded.
    let error = evidence(Some(world.expired.sign(Nrr(answer)).bytes()));
    assert!(
        matches!(error, evidence::Error::Certificate { source: cert_chain::Error::Expired { at, .. }, .. } if at == now()),
        "{error}"
    );
    let error = evidence(Some(world.early.sign(Nrr(answer)).bytes()));
    assert!(
        matches!(error, evidence::Error::Certificate { source: cert_chain::Error::NotYetValid { at, .. }, .. } if at == now()),
        "{error}"
    );
}

#[test]
fn step_4_the_leaf_is_about_this_nro_and_this_evidence() {
    let world = vector_cluster();
    let (ours, theirs) = (world.cmp2.id(), world.cmp1.id());
    let error = verify_error(&with_leaf(|leaf| leaf.exchange = theirs));
    assert!(
        matches!(error, Error::LeafExchange { expected, found } if (expected, found) == (ours, theirs)),
        "{error}"
    );
    let other = Digest::of(b"other");
    let digest = world.cmp2.nro.digest();
    let error = verify_error(&with_leaf(|leaf| leaf.nro = other));
    assert!(
        matches!(error, Error::LeafNro { expected, found } if (expected, found) == (digest, other)),
        "{error}"
    );
    let digest = good().evidence.as_deref().map(Digest::of);
    let error = verify_error(&with_leaf(|leaf| leaf.evidence = Some(other)));
    assert!(
        matches!(error, Error::LeafEvidence { expected, found } if (expected, found) == (digest, Some(other))),
        "{error}"
    );
}

#[test]
fn step_4_released_lies_before_the_deadline() {
    let world = vector_cluster();
    let at = |millis: u64| {
        let time = Timestamp::from_millis(millis).unwrap();
        (time, with_leaf(|leaf| leaf.time = time))
    };
    let deadline = expires().millis();
    assert!(verify_file(&at(deadline - 1).1).is_ok());
    for millis in [deadline, deadline + 1, deadline + 86_400_000] {
        let (time, proof) = at(millis);
        let error = verify_error(&proof);
        assert!(
            matches!(error, Error::Late { time: found, expires: until } if (found, until) == (time, expires())),
            "{error}"
        );
    }
    // Withdrawal and refusal count at any time.
    for verdict in [Verdict::Withdrawn, Verdict::Refused] {
        let evidence = world.answer(verdict, &world.cmp2.nro);
        let late = world.proof_of(&world.cmp2, verdict, evidence, after(30 * 86_400));
        assert_eq!(verify_file(&late).unwrap().verdict, verdict);
    }
}

#[test]
fn step_4_expired_lies_at_or_after_deadline_and_grace() {
    let world = vector_cluster();
    let due = expires().plus(world.genesis.parameters().grace);
    let at = |millis: u64| {
        let time = Timestamp::from_millis(millis).unwrap();
        (time, world.proof_of(&world.cmp2, Verdict::Expired, None, time))
    };
    for millis in [due.millis(), due.millis() + 1, due.millis() + 40 * 365 * 86_400_000] {
        assert!(verify_file(&at(millis).1).is_ok());
    }
    for millis in [due.millis() - 1, expires().millis(), now().millis()] {
        let (time, proof) = at(millis);
        let error = verify_error(&proof);
        assert!(
            matches!(error, Error::Early { time: found, due: when } if (found, when) == (time, due)),
            "{error}"
        );
    }
}

#[test]
fn step_4_a_quorum_voted() {
    let (world, leaf) = (vector_cluster(), *good().certificate.leaf());
    let error = verify_error(&Proof { certificate: world.certificate(leaf, &[0, 3]), ..good() });
    assert!(matches!(error, Error::Certificate(vote::Error::TooFew { needed: 3, found: 2 })), "{error}");
    // The members voted for another leaf of this exchange.
    let other = Leaf { round: VotingRound::new(2).unwrap(), ..leaf };
    let votes = (0..3).map(|index| world.vote(index, &other, |_| {})).collect();
    let error = verify_error(&Proof { certificate: QuorumCertificate::new(leaf, votes), ..good() });
    assert!(matches!(error, Error::Certificate(vote::Error::Ballot { place: 0, .. })), "{error}");
}

#[test]
fn step_5_votes_without_the_token_prove_nothing() {
    let world = vector_cluster();
    let foreign = fairpost_fixtures::vectors::foreign_deal().1;
    let message = Message::released(world.cluster(), world.cmp2.id());
    let tokens = [
        world.token(Verdict::Withdrawn, world.cmp2.id()),
        world.token(Verdict::Refused, world.cmp2.id()),
        world.token(Verdict::Expired, world.cmp2.id()),
        world.token(RELEASED, world.cmp1.id()),
        token_of(&world.shares, &world.genesis.message()),
        token_of(&foreign, &message),
        token_of(&world.shares, &Message::released(foreign_trust(world).cluster(), world.cmp2.id())),
        // One member's share, in the form of a token.
        threshold_signing::combine(1, &[(0, world.shares[0].sign(&message))]).unwrap(),
    ];
    for token in tokens {
        let error = verify_error(&Proof { token, ..good() });
        assert!(
            matches!(&error, Error::Token { verdict: RELEASED, exchange, source: threshold_signing::Error::WrongToken { .. } } if *exchange == world.cmp2.id()),
            "{error}"
        );
    }
    // Nor does the release token prove another verdict.
    for verdict in [Verdict::Withdrawn, Verdict::Refused, Verdict::Expired] {
        let proof = Proof { token: good().token, ..world.proof(&world.cmp2, verdict) };
        assert!(matches!(verify_error(&proof), Error::Token { verdict: found, .. } if found == verdict));
    }
}

#[test]
fn step_6_only_the_very_mail_of_the_nro_is_opened() {
    let world = vector_cluster();
    for (exchange, other) in [(&world.cmp1, &world.cmp2), (&world.cmp2, &world.cmp1)] {
        let (outcome, mail) = verify_mail(&world.proof(exchange, RELEASED), other);
        let expected = (exchange.nro.payload().sealed, other.nro.payload().sealed);
        let error = outcome.unwrap_err();
        assert!(
            matches!(error, Error::OtherMail { expected: named, found } if (named, found) == expected),
            "{error}"
        );
        assert!(mail.is_empty());
    }
    // Any change of the body at all.
    let length = world.cmp2.container.len();
    for index in (length - world.cmp2.body().len()..length).step_by(7) {
        let mut changed = world.cmp2.container.clone();
        changed[index] ^= 0x10;
        let outcome = verify_with_mail(&good(), &world.trust, Cursor::new(changed), io::sink());
        assert!(matches!(outcome, Err(Error::OtherMail { .. })), "byte {index}");
    }
    let outcome = verify_with_mail(&good(), &world.trust, Cursor::new(b"no mail at all"), io::sink());
    assert!(matches!(outcome, Err(Error::Sealed(mail_sealing::Error::Magic { .. }))));
}

#[test]
fn step_6_in_cmp2_the_proof_discloses_the_lock() {
    let world = vector_cluster();
    let expected = world.cmp2.disclosure.as_ref().unwrap().digest();
    let other = world.garbage2.disclosure.clone();
    let found = other.as_ref().map(|lock| lock.digest());
    let error = verify_mail(&Proof { disclosure: other, ..good() }, &world.cmp2).0.unwrap_err();
    assert!(
        matches!(error, Error::Disclosure { expected: named, found: given } if (named, given) == (expected, found)),
        "{error}"
    );
    // Without the lock, the proof shows only acceptance. It still rejects another mail, and proves no fraud.
    let undisclosed = Proof { disclosure: None, ..good() };
    let (report, mail) = verify_mail(&undisclosed, &world.cmp2);
    assert_eq!((report.unwrap().opening, mail), (ContentCheck::NotShown, vec![]));
    assert!(matches!(verify_mail(&undisclosed, &world.garbage2).0, Err(Error::OtherMail { .. })));
    let error = verify_mail(&Proof { claim: Claim::Fraud, ..undisclosed }, &world.cmp2).0.unwrap_err();
    assert!(matches!(error, Error::Disclosure { found: None, .. }), "{error}");
    // In CMP1 the lock is public, so a disclosed one is ignored.
    let proof = Proof { disclosure: world.cmp2.disclosure.clone(), ..world.proof(&world.cmp1, RELEASED) };
    assert!(matches!(verify_mail(&proof, &world.cmp1).0.unwrap().opening, ContentCheck::Shown { .. }));
}

#[test]
fn step_6_an_unreleased_mail_is_not_opened() {
    let world = vector_cluster();
    for verdict in [Verdict::Withdrawn, Verdict::Refused, Verdict::Expired] {
        let proof = world.proof(&world.cmp2, verdict);
        let (report, mail) = verify_mail(&proof, &world.cmp2);
        let report = report.unwrap();
        assert_eq!((report.verdict, report.opening, mail), (verdict, ContentCheck::NotShown, vec![]));
        assert!(matches!(verify_mail(&proof, &world.cmp1).0, Err(Error::OtherMail { .. })));
        let (outcome, mail) = verify_mail(&Proof { claim: Claim::Fraud, ..proof }, &world.cmp2);
        assert!(matches!(outcome, Err(Error::NotReleased(found)) if found == verdict));
        assert!(mail.is_empty());
    }
}

#[test]
fn garbage_under_a_valid_lock_is_no_delivery_and_proves_fraud() {
    let world = vector_cluster();
    for exchange in [&world.garbage1, &world.garbage2] {
        let committed = exchange.nro.payload().terms.content;
        let is_wrong_content = |garbage: &MalformedContent| {
            matches!(garbage, MalformedContent::Content { committed: terms, found }
                if *terms == committed && *found != committed)
        };
        let error = verify_mail(&world.proof(exchange, RELEASED), exchange).0.unwrap_err();
        assert!(matches!(&error, Error::Garbage(garbage) if is_wrong_content(garbage)), "{error}");
        let report = verify_mail(&fraud_proof(exchange), exchange).0.unwrap();
        assert!(
            matches!(&report.opening, ContentCheck::Fraud(garbage) if is_wrong_content(garbage)),
            "{report:?}"
        );
        assert_eq!((report.exchange, report.verdict), (exchange.id(), RELEASED));
    }
    let exchange = &world.unopenable;
    let error = verify_mail(&world.proof(exchange, RELEASED), exchange).0.unwrap_err();
    assert!(matches!(error, Error::Garbage(MalformedContent::Lock(_))), "{error}");
    let report = verify_mail(&fraud_proof(exchange), exchange).0.unwrap();
    assert!(matches!(report.opening, ContentCheck::Fraud(MalformedContent::Lock(_))));
}

#[test]
fn an_honest_sender_can_not_be_accused() {
    let world = vector_cluster();
    for exchange in [&world.cmp1, &world.cmp2] {
        let error = verify_mail(&fraud_proof(exchange), exchange).0.unwrap_err();
        let content = exchange.nro.payload().terms.content;
        assert!(matches!(error, Error::NoFraud { found } if found == content), "{error}");
    }
    // Fraud can't be proved with another mail, lock or token, or with a truncated mail.
    assert!(matches!(
        verify_mail(&fraud_proof(&world.cmp2), &world.garbage2).0,
        Err(Error::OtherMail { .. })
    ));
    let lock = Proof { disclosure: world.garbage2.disclosure.clone(), ..fraud_proof(&world.cmp2) };
    assert!(matches!(verify_mail(&lock, &world.cmp2).0, Err(Error::Disclosure { .. })));
    let token = Proof { token: world.token(RELEASED, world.cmp1.id()), ..fraud_proof(&world.cmp2) };
    assert!(matches!(verify_mail(&token, &world.cmp2).0, Err(Error::Token { .. })));
    let cut = &world.cmp2.container[..40];
    let outcome = verify_with_mail(&fraud_proof(&world.cmp2), &world.trust, Cursor::new(cut), io::sink());
    assert!(matches!(outcome, Err(Error::Sealed(mail_sealing::Error::ContainerCut { .. }))), "{outcome:?}");
}

#[test]
fn a_claim_of_fraud_is_not_proved_without_the_mail() {
    let report = verify_file(&fraud_proof(&vector_cluster().garbage2)).unwrap();
    assert_eq!(report.opening, ContentCheck::NotShown);
}

#[test]
fn a_judge_reads_no_views_of_another_cluster() {
    let (world, foreign) = (vector_cluster(), foreign_trust(vector_cluster()));
    // The foreign trust file has a malformed view after its genesis.
    let trust = Item::decode(&foreign.to_bytes()).with(3, Item::Array(vec![Item::Null])).encode();
    let [proof, misconduct_file] = [good().to_bytes(), two_votes(Verdict::Withdrawn)]
        .map(|file| Item::decode(&file).with(1, bytes(&trust)).encode());
    let read = Proof::parse_for(&proof, world.cluster()).unwrap();
    assert!(matches!(verify(&read, &world.trust), Err(Error::Cluster { .. })));
    let read = Misconduct::parse_for(&misconduct_file, world.cluster()).unwrap();
    let outcome = misconduct::verify(&read, &world.trust);
    assert!(matches!(outcome, Err(misconduct::Error::Cluster { .. })), "{outcome:?}");
    // The trusted cluster's views are parsed, so the defect is found.
    assert!(Proof::parse_for(&proof, foreign.cluster()).is_err());
    assert!(Misconduct::parse_for(&misconduct_file, foreign.cluster()).is_err());
}

#[test]
fn known_views_are_not_verified_again() {
    let (known, file) = (&vector_cluster().trust, good().to_bytes());
    let proof = Proof::parse_with(&file, known).unwrap();
    assert_eq!(proof.to_bytes(), file);
    assert!(
        std::ptr::eq(proof.trust.view().share_keys(), known.view().share_keys()),
        "a copy of the known view"
    );
    let forged = Item::decode(&known.to_bytes()).with(2, bytes(proof.token.to_bytes())).encode();
    assert!(Proof::parse_with(&Item::decode(&file).with(1, bytes(&forged)).encode(), known).is_err());
}

#[test]
fn an_oversized_proof_is_not_read() {
    let found = fairpost_proto::proof::MAX_BYTES + 1;
    let outcome = Proof::parse(&vec![0; found]);
    assert!(matches!(outcome, Err(fairpost_proto::proof::Error::TooLarge { found: size }) if size == found));
}
