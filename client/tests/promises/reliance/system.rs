//! What the certificate's first page says, as poppler reads it.

use fairpost::delivery_certificate::{Certificate, Language, Statement};

use super::*;

fn first_page(certificate: Certificate<'_>) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, certificate.write().unwrap()).unwrap();
    let text =
        Command::new("pdftotext").args(["-raw", "-l", "1"]).arg(file.path()).arg("-").output().unwrap();
    String::from_utf8(text.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn certificate_names_anchors_in_every_language() {
    let scene = Scene::new();
    let proof = confirmation::confirmed(&scene, ANNA, (BEN.0, IMPOSTOR), CONFIRMER);
    for language in Language::ALL {
        let page = first_page(Certificate::new(&proof, &scene.world.trust).language(*language));
        for ca in [FIRST, PICKUP, SECOND] {
            assert!(
                page.contains(ca) && page.replace(' ', "").contains(&scene.fingerprint(ca)),
                "{ca}: {page}"
            );
        }
        assert!(!page.contains(EMPLOYER) && !page.contains('…') && !page.contains("certificate-"), "{page}");
    }
    let alone = confirmation::confirmed(&scene, (ANNA.0, PICKUP), BEN, CONFIRMER);
    let page = first_page(Certificate::new(&alone, &scene.world.trust));
    for part in
        ["No second provider", "One CA identified both", "any address", "specifically for example.net"]
    {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains(SECOND) && !page.contains("independent"), "{page}");
}

#[test]
fn only_the_senders_copy_identifies_the_letter() {
    let world = World::new();
    let proof = world.proof(&world.sealed_mail(Protocol::Cmp2), Verdict::Expired, Claim::Verdict);
    let statements =
        [Statement::Reference("claim-1027".into()), Statement::Operators(Some("Four Notaries".into()))];
    let certificate = Certificate::new(&proof, &world.trust).statements(&statements);
    for (copy, is_senders) in [(certificate, true), (certificate.for_recipient(), false)] {
        let page = first_page(copy);
        let (_, stated) = page.split_once("Stated by the provider").unwrap();
        assert_eq!(
            (stated.contains("claim-1027"), stated.contains("Four Notaries")),
            (is_senders, true),
            "{page}"
        );
    }
}
