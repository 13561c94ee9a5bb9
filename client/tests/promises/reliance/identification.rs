//! The trust anchor of each party, and the addresses that it may certify.

use fairpost::internal::identification::TrustedCa;
use fairpost_proto::cert_chain::Anchor;
use rcgen::GeneralSubtree::{self, DnsName, Rfc822Name};
use serde_json::{Value, json};

use super::*;

#[test]
fn verify_names_the_anchor_of_each_party() {
    let cluster = MultiCaCluster::new();
    for (sender, issuer, anchor) in [
        (FIRST, EMPLOYER, EMPLOYER),
        (FIRST, PICKUP, PICKUP),
        (FIRST, IMPOSTOR, PICKUP),
        (PICKUP, IMPOSTOR, PICKUP),
    ] {
        let (proof, is_domain_ca) =
            (cluster.unconfirmed_proof((ANNA.0, sender), (BEN.0, issuer)), anchor == EMPLOYER);
        let json: Value = serde_json::from_str(&cluster.verify(&proof, "-o json").1).unwrap();
        let (found, domains) = (&json["identification"], is_domain_ca.then_some(["example.net"]));
        let ca = json!({"name": anchor, "fingerprint": cluster.fingerprint(anchor), "domains": domains});
        assert_eq!(found["recipient"], json!({"ca": ca, "bypasses_domain_ca": !is_domain_ca}));
        assert_eq!(found["sender"]["ca"]["name"], sender);
        assert_eq!(found["same_ca"], sender == PICKUP);
        for (party, chain) in [
            ("sender", Signed::<Nro>::parse(&proof.nro).unwrap().signer()),
            ("recipient", Signed::<Nrr>::parse(proof.evidence.as_ref().unwrap()).unwrap().signer()),
        ] {
            let certificate = &json["certificates"][party];
            assert_eq!(certificate["fingerprint"], Digest::of(&chain.certificates()[0]).to_string());
            assert_eq!(certificate["not_after"], chain.not_after().to_string());
        }

        let (code, table) = cluster.verify(&proof, "");
        assert!(code == 5 && table.contains("could have signed as ben@example.net"), "{table}");
        assert_eq!(table.contains(EMPLOYER), is_domain_ca, "{table}");
        assert_eq!(table.contains("specifically for example.net"), !is_domain_ca, "{table}");
        assert_eq!(table.contains("one CA identified both"), sender == PICKUP, "{table}");
    }
}

#[test]
fn unanswered_mail_identifies_no_recipient() {
    let cluster = MultiCaCluster::new();
    for verdict in [Verdict::Expired, Verdict::Withdrawn] {
        let proof = cluster.world.proof(&cluster.world.sealed_mail(Protocol::Cmp2), verdict, Claim::Verdict);
        let parties = cluster.parties(&proof);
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
    let mail_subtree = |name: &str| Rfc822Name(name.to_owned());
    let narrow = anchor(&[mail_subtree(".Example.org"), mail_subtree("ben@example.net")], &[]);
    let ca = TrustedCa::new(&narrow, &[]);
    assert_eq!(ca.scope(), "may certify only *.example.org, ben@example.net");
    let addresses = ["a@x.example.org", "Ben@example.net", "a@example.org", "a@example.net"];
    assert_eq!(
        addresses.map(|address| ca.covers(&Address::parse(address).unwrap())),
        [true, true, false, false]
    );
    for wide in [
        anchor(&[mail_subtree("example.org"), mail_subtree("")], &[]),
        anchor(&[], &[mail_subtree("example.org")]),
        anchor(&[DnsName("example.org".to_owned())], &[]),
    ] {
        assert_eq!(TrustedCa::new(&wide, &[]).domains, None);
        assert_eq!(TrustedCa::new(&narrow, &[wide]).domains, None, "the same key has a wider certificate");
    }
}
