//! What the certificate says, as poppler reads it.

use fairpost::delivery_certificate::{Certificate, Language, Statement};
use fairpost_fixtures::mock_cluster::certified;

use super::*;

fn pdf_text(certificate: Certificate<'_>) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, certificate.write().unwrap()).unwrap();
    let text = Command::new("pdftotext").arg("-raw").arg(file.path()).arg("-").output().unwrap();
    String::from_utf8(text.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "system: needs Poppler"]
fn certificate_names_anchors_in_every_language() {
    let cluster = MultiCaCluster::new();
    let proof = confirmation::confirmed_proof(&cluster, ANNA, (BEN.0, IMPOSTOR), CONFIRMER);
    for language in Language::ALL {
        let page = pdf_text(Certificate::new(&proof, &cluster.world.trust).language(*language));
        for ca in [FIRST, PICKUP, SECOND] {
            assert!(
                page.contains(ca) && page.replace(' ', "").contains(&cluster.fingerprint(ca)),
                "{ca}: {page}"
            );
        }
        assert!(!page.contains(EMPLOYER) && !page.contains('…') && !page.contains("certificate-"), "{page}");
    }
    let one_ca_proof = confirmation::confirmed_proof(&cluster, (ANNA.0, PICKUP), BEN, CONFIRMER);
    let page = pdf_text(Certificate::new(&one_ca_proof, &cluster.world.trust));
    for part in [
        "No second provider",
        "One identity service identified both",
        "any address",
        "specifically for example.net",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains(SECOND) && !page.contains("independent"), "{page}");
}

#[test]
#[ignore = "system: needs Poppler"]
fn only_the_senders_copy_identifies_the_letter() {
    let world = MockCluster::new();
    let proof = world.proof(&world.sealed_mail(Protocol::Cmp2), Verdict::Expired, Claim::Verdict);
    let statements =
        [Statement::Reference("claim-1027".into()), Statement::Operators(Some("Four Notaries".into()))];
    let certificate = Certificate::new(&proof, &world.trust).statements(&statements);
    for (copy, is_senders) in [(certificate, true), (certificate.for_recipient(), false)] {
        let page = pdf_text(copy);
        let (_, stated) = page.split_once("Stated by the provider").unwrap();
        assert_eq!(
            (stated.contains("claim-1027"), stated.contains("Four Notaries")),
            (is_senders, true),
            "{page}"
        );
    }
}

#[test]
#[ignore = "system: needs Poppler"]
fn certificate_names_no_other_customer() {
    let (cas, now) = (tempfile::tempdir().unwrap(), fairpost::now());
    let (folder, domains) =
        (cas.path().join("ca"), ["clinic.example", "debts.example", "example.org"].map(String::from));
    Ca::new(&folder).init(FIRST, &domains, now).unwrap();
    let world = MockCluster::trusting(vec![Ca::new(&folder).anchor().unwrap()]);
    let (sender, mut sealed) = (certified(&folder, "a@debts.example", 300, now), Vec::new());
    seal::seal(
        &sender,
        &world.card(),
        &world.trust,
        seal::Options::default(),
        Cursor::new(MAIL),
        &mut sealed,
    )
    .unwrap();
    let proof = world.proof(&SealedMail::read(sealed.as_slice()).unwrap(), Verdict::Expired, Claim::Verdict);
    let page = pdf_text(Certificate::new(&proof, &world.trust));
    assert!(page.contains("debts.example and 2 more") && !page.contains("clinic"), "{page}");
}
