//! Tests openings, with which a sender proves a mail's content even if the recipient never accepted it.

use std::io::Cursor;

use fairpost::delivery_certificate;
use fairpost::seal::{self, Addressee};
use fairpost::{Identity, Protocol, SealedMail, Verdict, content_proof};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::ids::Digest;

use super::{LETTER, PostedMail, assert_has, mail_with_attachment, replaced};

#[tokio::test(flavor = "multi_thread")]
async fn opening_has_the_documented_format() {
    let posted = PostedMail::new().await;
    let mail = posted.mail();
    assert_eq!(posted.opening[..40], [b"FPOPEN1\n", &mail.exchange().as_bytes()[..]].concat());
    assert_eq!((Digest::of(&posted.opening[40..]), &posted.opening[72..]), (mail.terms().content, LETTER));
    for length in 0..posted.opening.len() {
        assert!(
            content_proof::check(mail.terms(), &posted.opening[..length], std::io::sink()).is_err(),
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
    let posted = PostedMail::new().await;
    let posting_pdf = posted.posting_certificate().write().unwrap();
    let verdicts = [Verdict::Expired, Verdict::Refused, Verdict::Withdrawn]
        .map(|verdict| (posted.proof(verdict).to_bytes(), 0));
    let others = [(posted.posting.to_bytes(), 0), (posted.proof(Verdict::Released).to_bytes(), 5)];
    let saved = [
        posted.opening.clone(),
        mail_with_attachment(&posted.opening),
        posting_pdf.clone(),
        mail_with_attachment(&posting_pdf),
        posted.opening.clone(),
    ];
    for ((proof, expected), opening) in verdicts.into_iter().chain(others).zip(saved) {
        posted.write("opening", opening);
        posted.write("mail.eml", "");
        let (code, report) = posted.verify(&proof, "--opening opening --output mail.eml");
        assert_eq!((code, &report["commitment"]["bytes"]), (expected, &LETTER.len().into()), "{report}");
        assert!(posted.read("mail.eml") == LETTER);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_summary_says_that_the_opening_proves_the_content() {
    let posted = PostedMail::new().await;
    posted.write("proof", posted.proof(Verdict::Expired).to_bytes());
    posted.write("opening", &posted.opening);
    let proved = posted.fairpost("verify --opening opening proof").expect(0);
    assert_has(&proved, &["passed: the sender's opening has", "shown by the sender's opening"]);
    assert_has(&posted.fairpost("verify proof").expect(0), &["nothing to open"]);
    assert!(!proved.contains("nothing to open"), "{proved}");
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_openings_are_rejected() {
    let posted = PostedMail::new().await;
    let (other, proof) = (posted.another().await, posted.proof(Verdict::Expired));
    let changed = replaced(&posted.opening, b"lease ends", b"lease goes");
    for (opening, cause) in [(&changed, "does not match the hash"), (&other.opening, "belongs to exchange")] {
        posted.write("opening", opening);
        let (code, report) = posted.verify(&proof.to_bytes(), "--opening opening --output mail.eml");
        assert_eq!(
            (code, &report["valid"], &report["commitment"]["valid"]),
            (4, &true.into(), &false.into())
        );
        assert_has(report["commitment"]["problem"].as_str().unwrap(), &[cause]);
        assert!(!posted.folder.join("mail.eml").exists());
        let refused = posted.certificate(&proof).opening(opening).write();
        assert!(matches!(refused, Err(delivery_certificate::Error::Opening(_))));
    }
    let edited = replaced(&posted.certificate(&proof).write().unwrap(), b"lease ends", b"lease goes");
    assert_eq!(posted.verify(&edited, "").0, 4);
    posted.write("sealed", &posted.sealed);
    assert_has(&posted.fairpost("verify --opening sealed given").expect(1), &["this is not an opening"]);
    assert_has(&posted.fairpost("verify --mail opening given").expect(1), &["give it with --opening"]);
    assert_has(&posted.fairpost("verify opening").expect(4), &["give it with --opening"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn commands_prove_an_unanswered_mail() {
    let posted = PostedMail::new().await;
    posted.write("letter.eml", LETTER);
    let seal = "seal --to recipient.card letter.eml";
    posted.fairpost(&format!("{seal} --opening opening --post posting --output sealed.eml")).expect(0);
    assert_has(&posted.fairpost(&format!("{seal} --opening opening")).expect(1), &["can't be recreated"]);
    posted.fairpost(&format!("{seal} --opening same --output ./same")).expect(64);

    posted.fairpost("post --pdf --opening opening --output posted.pdf sealed.eml").expect(0);
    assert_has(
        &posted.pdf_text(&posted.read("posted.pdf")),
        &["Existed no later than", "that the mail was sent", "Kündigung", "This file discloses the letter"],
    );
    assert_has(&posted.fairpost("verify posted.pdf").expect(0), &["Commitment", "only a summary"]);

    posted.fairpost("withdraw sealed.eml").expect(0);
    let evidence = "--posting posting --opening posted.pdf";
    posted
        .fairpost(&format!("proof --pdf {evidence} --time-zone Asia/Tokyo --output final.pdf sealed.eml"))
        .expect(0);
    let text = posted.pdf_text(&posted.read("final.pdf"));
    assert_has(&text, &["JST (UTC+09:00)", "notice.pdf", "The verification page shows and prints"]);
    assert!(!text.contains("lease ends"), "{text}");
    let output = posted.fairpost("verify --output proved.eml final.pdf").expect(0);
    assert_has(
        &output,
        &[
            "withdrawn",
            "Existed",
            "that the mail was sent",
            "does not prove that the sealed mail would have decrypted",
        ],
    );
    assert!(posted.read("proved.eml") == LETTER);

    std::fs::create_dir(posted.folder.join("out")).unwrap();
    posted.fairpost(&format!("{seal} --to-address bob@example.net --output out --opening out")).expect(0);
    for name in ["recipient@example.org", "bob@example.net"] {
        let mail = SealedMail::read(posted.read(&format!("out/{name}.eml")).as_slice()).unwrap();
        content_proof::check(
            mail.terms(),
            posted.read(&format!("out/{name}.opening")).as_slice(),
            std::io::sink(),
        )
        .unwrap();
    }
}

#[test]
fn terms_can_name_a_one_time_key() {
    let world = fairpost_fixtures::mock_cluster::MockCluster::new();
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn the_certificate_says_why_attachments_are_unlisted() {
    let level = |depth| format!("Content-Type: multipart/mixed; boundary={depth}\r\n\r\n--{depth}\r\n");
    let letter = "Subject: Deep\r\n".to_owned() + &(0..50).map(level).collect::<String>();
    let posted = PostedMail::with_letter(letter.as_bytes()).await;
    let pdf = posted.posting_certificate().describe_mail().write_with_mail(Cursor::new(&posted.sealed));
    assert_has(&posted.pdf_text(&pdf.unwrap()), &["Deep", "not listed, because the mail has too many parts"]);
}
