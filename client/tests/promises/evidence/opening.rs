//! Tests openings, with which a sender proves a mail's content even if the recipient never accepted it.

use std::io::Cursor;

use fairpost::delivery_certificate::{self, Certificate};
use fairpost::seal::{self, Addressee};
use fairpost::{Identity, Protocol, SealedMail, Verdict, content_proof};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::ids::Digest;

use super::{Case, LETTER, assert_has, attached, replaced};

#[tokio::test(flavor = "multi_thread")]
async fn opening_has_the_documented_format() {
    let case = Case::new().await;
    let mail = SealedMail::read(case.sealed.as_slice()).unwrap();
    assert_eq!(case.opening[..40], [b"FPOPEN1\n", &mail.exchange().as_bytes()[..]].concat());
    assert_eq!((Digest::of(&case.opening[40..]), &case.opening[72..]), (mail.terms().content, LETTER));
    for length in 0..case.opening.len() {
        assert!(
            content_proof::check(mail.terms(), &case.opening[..length], std::io::sink()).is_err(),
            "{length}"
        );
    }
}

#[test]
fn openings_match_their_vectors() {
    let vectors: Vec<serde_json::Value> =
        serde_json::from_str(include_str!("../../vectors/opening.json")).unwrap();
    for vector in vectors {
        let (bytes, mut mail) =
            (|field: &str| hex::decode(vector[field].as_str().unwrap()).unwrap(), Vec::new());
        match content_proof::check(
            &DeliveryTerms::parse(&bytes("terms")).unwrap(),
            bytes("opening").as_slice(),
            &mut mail,
        ) {
            Ok(_) => assert!(vector["valid"] == true && mail == bytes("mail"), "{vector}"),
            Err(error) => assert_has(&error.to_string(), &[vector["error"].as_str().unwrap()]),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn opening_verifies_against_every_proof() {
    let case = Case::new().await;
    let of_posting =
        Certificate::of_posting(&case.posting, &case.world.trust).opening(&case.opening).write().unwrap();
    let verdicts = [Verdict::Expired, Verdict::Refused, Verdict::Withdrawn]
        .map(|verdict| (case.proof(verdict).to_bytes(), 0));
    let others = [(case.posting.to_bytes(), 0), (case.proof(Verdict::Released).to_bytes(), 5)];
    let saved = [
        case.opening.clone(),
        attached(&case.opening),
        of_posting.clone(),
        attached(&of_posting),
        case.opening.clone(),
    ];
    for ((proof, expected), opening) in verdicts.into_iter().chain(others).zip(saved) {
        case.write("opening", opening);
        case.write("mail.eml", "");
        let (code, found) = case.verify(&proof, "--opening opening --output mail.eml");
        assert_eq!((code, &found["commitment"]["bytes"]), (expected, &LETTER.len().into()), "{found}");
        assert!(case.read("mail.eml") == LETTER);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_openings_are_rejected() {
    let case = Case::new().await;
    let (other, proof) = (case.another().await, case.proof(Verdict::Expired));
    let changed = replaced(&case.opening, b"lease ends", b"lease goes");
    for (opening, cause) in [(&changed, "does not match the hash"), (&other.opening, "belongs to exchange")] {
        case.write("opening", opening);
        let (code, found) = case.verify(&proof.to_bytes(), "--opening opening --output mail.eml");
        assert_eq!((code, &found["valid"], &found["commitment"]["valid"]), (4, &true.into(), &false.into()));
        assert_has(found["commitment"]["problem"].as_str().unwrap(), &[cause]);
        assert!(!case.folder.join("mail.eml").exists());
        let refused = case.certificate(&proof).opening(opening).write();
        assert!(matches!(refused, Err(delivery_certificate::Error::Opening(_))));
    }
    let edited = replaced(&case.certificate(&proof).write().unwrap(), b"lease ends", b"lease goes");
    assert_eq!(case.verify(&edited, "").0, 4);
    case.write("sealed", &case.sealed);
    assert_has(&case.fairpost("verify --opening sealed given").expect(1), &["this is not an opening"]);
    assert_has(&case.fairpost("verify --mail opening given").expect(1), &["give it with --opening"]);
    assert_has(&case.fairpost("verify opening").expect(4), &["give it with --opening"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Poppler"]
async fn commands_prove_an_unanswered_mail() {
    let case = Case::new().await;
    case.write("letter.eml", LETTER);
    let seal = "seal --to recipient.card letter.eml";
    case.fairpost(&format!("{seal} --opening opening --post posting --output sealed.eml")).expect(0);
    assert_has(&case.fairpost(&format!("{seal} --opening opening")).expect(1), &["can't be recreated"]);
    case.fairpost(&format!("{seal} --opening same --output ./same")).expect(64);

    case.fairpost("post --pdf --opening opening --output posted.pdf sealed.eml").expect(0);
    assert_has(
        &case.words(&case.read("posted.pdf")),
        &["Existed no later than", "that the mail was sent", "Kündigung", "Do not give it to the recipient"],
    );
    assert_has(&case.fairpost("verify posted.pdf").expect(0), &["Commitment", "only a summary"]);

    case.fairpost("withdraw sealed.eml").expect(0);
    let evidence = "--posting posting --opening posted.pdf";
    case.fairpost(&format!("proof --pdf {evidence} --time-zone Asia/Tokyo --output final.pdf sealed.eml"))
        .expect(0);
    let words = case.words(&case.read("final.pdf"));
    assert_has(&words, &["JST (UTC+09:00)", "notice.pdf", "The verification page shows and prints"]);
    assert!(!words.contains("lease ends"), "{words}");
    let said = case.fairpost("verify --output proved.eml final.pdf").expect(0);
    assert_has(
        &said,
        &[
            "withdrawn",
            "Existed",
            "that the mail was sent",
            "does not prove that the sealed mail would have decrypted",
        ],
    );
    assert!(case.read("proved.eml") == LETTER);

    std::fs::create_dir(case.folder.join("out")).unwrap();
    case.fairpost(&format!("{seal} --to-address bob@example.net --output out --opening out")).expect(0);
    for name in ["recipient@example.org", "bob@example.net"] {
        let mail = SealedMail::read(case.read(&format!("out/{name}.eml")).as_slice()).unwrap();
        content_proof::check(
            mail.terms(),
            case.read(&format!("out/{name}.opening")).as_slice(),
            std::io::sink(),
        )
        .unwrap();
    }
}

#[test]
fn terms_can_name_a_one_time_key() {
    let world = fairpost_fixtures::mock_cluster::World::new();
    let key = Identity::generate(world.recipient.address().clone());
    let options = seal::Options { protocol: Protocol::Cmp1, ..seal::Options::default() };
    let (to, sink) = (Addressee::Key(key.address(), key.key_id()), std::io::sink());
    let sealed =
        seal::seal_with_opening(&world.sender, to, &world.trust, options, Cursor::new(LETTER), sink, sink)
            .unwrap();
    // The mailbox's owner has a valid certificate for the address, but another key.
    let receipt = world.evidence(&sealed.nro, Verdict::Released);
    let checked = fairpost_proto::evidence::check(
        world.trust.view(),
        Verdict::Released,
        sealed.nro.bytes(),
        receipt.as_deref(),
        fairpost::now(),
    );
    assert_eq!(sealed.terms.recipient.key, Some(key.key_id()));
    assert!(checked.is_err());
}
