//! Which confirmations count.

use fairpost::confirmation::{self, Confirmation, Error};
use fairpost::evidence_bundle::EvidenceBundle;
use fairpost_hostile::{Target, run};
use fairpost_proto::ids::{ClusterId, ExchangeId};

use super::*;

fn sign(signer: &Identity, nro: &Signed<Nro>, edit: impl Fn(&mut Confirmation)) -> Vec<u8> {
    let mut statement = Confirmation::new(nro, Verdict::Released, fairpost::now());
    edit(&mut statement);
    signer.sign(statement).unwrap().bytes().to_vec()
}

pub(super) fn confirmed(scene: &Scene, sender: Who, recipient: Who, confirmer: Who) -> Proof {
    let signer = scene.person(confirmer, Role::Confirmer);
    scene.answer(scene.seal(sender, recipient, true), Verdict::Released, |nro| {
        Some(sign(&signer, nro, |_| ()))
    })
}

/// Valid proofs, each with a confirmation and what is wrong with it.
pub(super) fn cases(scene: &Scene) -> Vec<(&'static str, Proof, Option<Error>)> {
    let (provider, pending) = (scene.person(CONFIRMER, Role::Confirmer), || scene.seal(ANNA, BEN, true));
    let edited = |verdict, edit: fn(&mut Confirmation)| {
        scene.answer(pending(), verdict, |nro| Some(sign(&provider, nro, edit)))
    };
    let by = |signer: &Identity, pending| {
        scene.answer(pending, Verdict::Released, |nro| Some(sign(signer, nro, |_| ())))
    };
    let other = |name, edit| (name, edited(Verdict::Released, edit), Some(Error::OtherMail));
    let forged = scene.answer(pending(), Verdict::Released, |nro| {
        let mut bytes = sign(&provider, nro, |_| ());
        *bytes.iter_mut().nth_back(20).unwrap() ^= 1;
        Some(bytes)
    });
    vec![
        ("accepted", confirmed(scene, ANNA, BEN, CONFIRMER), None),
        ("declined", edited(Verdict::Refused, |one| one.choice = Verdict::Refused), None),
        ("other-choice", edited(Verdict::Refused, |_| ()), Some(Error::OtherChoice)),
        other("other-cluster", |one| one.cluster = ClusterId::new([1; 32])),
        other("other-mail", |one| one.mail.exchange = ExchangeId::new([1; 32])),
        other("other-nro", |one| one.mail.nro = Digest::of(b"")),
        other("other-recipient", |one| one.recipient = Address::parse("eve@example.net").unwrap()),
        ("forged", forged, Some(Error::Invalid(String::new()))),
        ("customer", by(&scene.person(CONFIRMER, Role::User), pending()), Some(Error::NotAConfirmer)),
        (
            "foreign-ca",
            by(&Scene::new().person(CONFIRMER, Role::Confirmer), pending()),
            Some(Error::Untrusted),
        ),
        ("any-key", by(&provider, scene.seal(ANNA, BEN, false)), Some(Error::UnnamedKey)),
        ("senders-ca", confirmed(scene, ANNA, BEN, ANNA), Some(Error::CoversParty)),
        ("recipients-ca", confirmed(scene, ANNA, BEN, (CONFIRMER.0, IMPOSTOR)), Some(Error::CoversParty)),
        ("employers-ca", confirmed(scene, ANNA, BEN, (BEN.0, EMPLOYER)), Some(Error::CoversParty)),
        (
            "any-sender",
            confirmed(scene, (ANNA.0, PICKUP), (BEN.0, EMPLOYER), CONFIRMER),
            Some(Error::SenderCaUnconstrained),
        ),
        ("one-ca", confirmed(scene, ANNA, ("ben@example.org", FIRST), CONFIRMER), Some(Error::SameCa)),
    ]
}

#[test]
fn bad_confirmations_neither_count_nor_spoil_proofs() {
    let scene = Scene::new();
    let required = format!("--require-confirmer {}", scene.fingerprint(SECOND));
    for (name, proof, expected) in cases(&scene) {
        let found = scene.parties(&proof).confirmation.unwrap().err();
        let kind = |error: &Option<Error>| error.as_ref().map(std::mem::discriminant);
        assert_eq!(kind(&found), kind(&expected), "{name}: {found:?}");
        let (code, table) = scene.verify(&proof, "");
        assert!(matches!(code, 0 | 5), "{name}: {table}");
        assert_eq!(table.contains("Confirmed by"), expected.is_none(), "{name}: {table}");
        let (required_code, json) = scene.verify(&proof, &format!("-o json {required}"));
        assert_eq!(required_code, if expected.is_none() { code } else { 4 }, "{name}");
        let cited = &serde_json::from_str::<serde_json::Value>(&json).unwrap()["certificates"];
        let is_from =
            |party: &str, ca: &str| cited[party]["issuer"].as_str().is_some_and(|name| name.contains(ca));
        assert_eq!(cited["confirmer"].is_null(), expected.is_some(), "{name}: {cited}");
        assert!(expected.is_some() || is_from("confirmer", SECOND), "{name}: {cited}");
    }
    assert_eq!(scene.verify(&scene.unconfirmed(ANNA, BEN), &required).0, 4);
    let another = format!("--require-confirmer {}", scene.fingerprint(FIRST));
    assert_eq!(scene.verify(&confirmed(&scene, ANNA, BEN, CONFIRMER), &another).0, 4);
}

#[test]
fn confirmation_cannot_be_added_after_the_receipt() {
    let scene = Scene::new();
    let mut pending = scene.seal(ANNA, BEN, true);
    let (nro, key) = (pending.mail.nro().clone(), pending.recipient.to_secret_text().unwrap());
    let mut recipient = std::mem::replace(&mut pending.recipient, Identity::from_secret_text(&key).unwrap());
    let mut proof = scene.answer(pending, Verdict::Released, |_| None);
    let late = sign(&scene.person(CONFIRMER, Role::Confirmer), &nro, |_| ());
    scene.certify(
        &mut recipient,
        PICKUP,
        Role::Recipient(&Authentication::new(Method::EmailCode), Some(&late)),
    );
    proof.evidence = Some(recipient.sign(Nrr(MailReference::to(&nro))).unwrap().bytes().to_vec());
    let (code, table) = scene.verify(&proof, "");
    assert!(code == 4 && !table.contains("Confirmed"), "{table}");
}

#[test]
fn two_cas_cannot_play_all_roles() {
    let scene = Scene::new();
    let all = [ANNA, BEN, CONFIRMER, ("eve@elsewhere.example", IMPOSTOR)];
    let triples = all.iter().flat_map(|a| all.iter().flat_map(move |b| all.map(|c| [*a, *b, c])));
    for [sender, recipient, confirmer] in triples {
        let parties = scene.parties(&confirmed(&scene, sender, recipient, confirmer));
        let has_both_providers = matches!(
            (sender.1, recipient.1, confirmer.1),
            (FIRST, PICKUP | IMPOSTOR, SECOND) | (SECOND, PICKUP | IMPOSTOR, FIRST)
        );
        assert_eq!(
            parties.confirmed().is_some(),
            has_both_providers,
            "{sender:?} {recipient:?} {confirmer:?}"
        );
    }
}

#[test]
fn hostile_confirmations_and_bundles_are_survived() {
    let scene = Scene::new();
    let proof = confirmed(&scene, ANNA, BEN, CONFIRMER);
    let (nro, ca) = (Signed::parse(&proof.nro).unwrap(), scene.parties(&proof).recipient.unwrap().ca);
    let (seed, first) = (sign(&scene.person(CONFIRMER, Role::Confirmer), &nro, |_| ()), proof.to_bytes());
    let verify = move |bytes: &[u8]| {
        confirmation::verify(bytes, &nro, &ca, scene.world.trust.view().anchors(), fairpost::now())
    };
    let add = move |bytes: &[u8]| {
        let mut bundle = EvidenceBundle::default();
        bundle.add(first.as_slice()).and_then(|_| bundle.add(bytes))
    };
    run(vec![
        Target::new("confirmation", verify).seed(seed).places(&["confirm"]).memory(24, 512 << 10),
        Target::new("evidence-bundle", add)
            .seed(proof.to_bytes())
            .places(&["file", "mail", "PDF"])
            .memory(24, 2 << 20),
    ]);
}

#[test]
fn a_replaced_ca_confirms_nothing_for_its_successor() {
    let trusted = |domains: &[&str]| {
        let folder = tempfile::tempdir().unwrap();
        let domains: Vec<String> = domains.iter().map(ToString::to_string).collect();
        ca::init_for_domains(folder.path(), "Post", &domains, fairpost::now()).unwrap();
        let anchors = [Ca { folder: folder.path(), hsm: None }.anchor().unwrap()];
        fairpost::identification::TrustedCa::new(&anchors[0], &anchors)
    };
    let [sender, recipient] =
        ["anna@example.com", "ben@example.net"].map(|text| Address::parse(text).unwrap());
    let (successor, pickup) = (trusted(&["example.org", "example.com"]), trusted(&["example.net"]));
    let roles =
        |domain| confirmation::check_roles((&sender, &successor), (&recipient, &pickup), &trusted(&[domain]));
    assert!(matches!(roles("example.org"), Err(Error::CoversParty)));
    assert!(roles("second.example").is_ok());
}
