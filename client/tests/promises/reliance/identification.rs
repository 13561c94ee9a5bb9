//! The trust anchor of each party, and the addresses that it may certify.

use fairpost::identification::TrustedCa;
use fairpost_proto::cert_chain::Anchor;
use rcgen::GeneralSubtree::{self, DnsName, Rfc822Name};
use serde_json::{Value, json};

use super::*;

#[test]
fn verify_names_the_anchor_of_each_party() {
    let scene = Scene::new();
    for (sender, issuer, anchor) in [
        (FIRST, EMPLOYER, EMPLOYER),
        (FIRST, PICKUP, PICKUP),
        (FIRST, IMPOSTOR, PICKUP),
        (PICKUP, IMPOSTOR, PICKUP),
    ] {
        let (proof, is_own) = (scene.unconfirmed((ANNA.0, sender), (BEN.0, issuer)), anchor == EMPLOYER);
        let json: Value = serde_json::from_str(&scene.verify(&proof, "-o json").1).unwrap();
        let (found, domains) = (&json["identification"], is_own.then_some(["example.net"]));
        let ca = json!({"name": anchor, "fingerprint": scene.fingerprint(anchor), "domains": domains});
        assert_eq!(found["recipient"], json!({"ca": ca, "bypasses_domain_ca": !is_own}));
        assert_eq!(found["sender"]["ca"]["name"], sender);
        assert_eq!(found["same_ca"], sender == PICKUP);
        for (party, chain) in [
            ("sender", Signed::<Nro>::parse(&proof.nro).unwrap().signer()),
            ("recipient", Signed::<Nrr>::parse(proof.evidence.as_ref().unwrap()).unwrap().signer()),
        ] {
            let cited = &json["certificates"][party];
            assert_eq!(cited["fingerprint"], Digest::of(&chain.certificates()[0]).to_string());
            assert_eq!(cited["not_after"], chain.not_after().to_string());
        }

        let (code, table) = scene.verify(&proof, "");
        assert!(code == 5 && table.contains("could have signed as ben@example.net"), "{table}");
        assert_eq!(table.contains(EMPLOYER), is_own, "{table}");
        assert_eq!(table.contains("specifically for example.net"), !is_own, "{table}");
        assert_eq!(table.contains("one CA identified both"), sender == PICKUP, "{table}");
    }
}

#[test]
fn unanswered_mail_identifies_no_recipient() {
    let scene = Scene::new();
    for verdict in [Verdict::Expired, Verdict::Withdrawn] {
        let proof = scene.world.proof(&scene.world.sealed_mail(Protocol::Cmp2), verdict, Claim::Verdict);
        let parties = scene.parties(&proof);
        assert_eq!((parties.sender.ca.name.as_str(), parties.recipient), ("Test CA", None));
    }
}

#[test]
fn only_real_constraints_restrict_a_ca() {
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let anchor = |permitted: &[GeneralSubtree], excluded: &[GeneralSubtree]| {
        let mut parameters = ca_parameters("CA");
        parameters.name_constraints = Some(rcgen::NameConstraints {
            permitted_subtrees: permitted.to_vec(),
            excluded_subtrees: excluded.to_vec(),
        });
        Anchor::parse(parameters.self_signed(&key).unwrap().der().to_vec()).unwrap()
    };
    let mail = |name: &str| Rfc822Name(name.to_owned());
    let narrow = anchor(&[mail(".Example.org"), mail("ben@example.net")], &[]);
    let ca = TrustedCa::new(&narrow, &[]);
    assert_eq!(ca.scope(), "may certify only *.example.org, ben@example.net");
    let addresses = ["a@x.example.org", "Ben@example.net", "a@example.org", "a@example.net"];
    assert_eq!(addresses.map(|one| ca.covers(&Address::parse(one).unwrap())), [true, true, false, false]);
    for wide in [
        anchor(&[mail("example.org"), mail("")], &[]),
        anchor(&[], &[mail("example.org")]),
        anchor(&[DnsName("example.org".to_owned())], &[]),
    ] {
        assert_eq!(TrustedCa::new(&wide, &[]).domains, None);
        assert_eq!(TrustedCa::new(&narrow, &[wide]).domains, None, "the same key has a wider certificate");
    }
}
