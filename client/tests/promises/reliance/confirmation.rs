//! Which confirmations count.

use fairpost::internal::confirmation::{self, Confirmation, Error};
use fairpost::internal::evidence_bundle::EvidenceBundle;
use fairpost_hostile::{Target, run};
use fairpost_proto::ids::{ClusterId, ExchangeId};

use super::*;

/// Signs a confirmation that the mail was accepted, after `edit` has changed it.
fn sign(signer: &Identity, nro: &Signed<Nro>, edit: impl Fn(&mut Confirmation)) -> Vec<u8> {
    let mut statement = Confirmation::new(nro, Verdict::Released, fairpost::now());
    edit(&mut statement);
    signer.sign(statement).unwrap().bytes().to_vec()
}

pub(super) fn confirmed_proof(
    cluster: &MultiCaCluster,
    sender: Party,
    recipient: Party,
    confirmer: Party,
) -> Proof {
    let signer = cluster.identity(confirmer, Role::Confirmer);
    cluster.decide(cluster.seal(sender, recipient, true), Verdict::Released, |nro| {
        Some(sign(&signer, nro, |_| ()))
    })
}

/// Valid proofs, each with a confirmation and what is wrong with it.
pub(super) fn cases(cluster: &MultiCaCluster) -> Vec<(&'static str, Proof, Option<Error>)> {
    let (provider, pending) =
        (cluster.identity(CONFIRMER, Role::Confirmer), || cluster.seal(ANNA, BEN, true));
    let edited = |verdict, edit: fn(&mut Confirmation)| {
        cluster.decide(pending(), verdict, |nro| Some(sign(&provider, nro, edit)))
    };
    let signed_by = |signer: &Identity, pending| {
        cluster.decide(pending, Verdict::Released, |nro| Some(sign(signer, nro, |_| ())))
    };
    let mismatch = |name, edit| (name, edited(Verdict::Released, edit), Some(Error::OtherMail));
    let forged = cluster.decide(pending(), Verdict::Released, |nro| {
        let mut bytes = sign(&provider, nro, |_| ());
        *bytes.iter_mut().nth_back(20).unwrap() ^= 1;
        Some(bytes)
    });
    vec![
        ("accepted", confirmed_proof(cluster, ANNA, BEN, CONFIRMER), None),
        ("declined", edited(Verdict::Refused, |fields| fields.choice = Verdict::Refused), None),
        ("other-choice", edited(Verdict::Refused, |_| ()), Some(Error::OtherChoice)),
        mismatch("other-cluster", |fields| fields.cluster = ClusterId::new([1; 32])),
        mismatch("other-mail", |fields| fields.mail.exchange = ExchangeId::new([1; 32])),
        mismatch("other-nro", |fields| fields.mail.nro = Digest::of(b"")),
        mismatch("other-recipient", |fields| fields.recipient = Address::parse("eve@example.net").unwrap()),
        ("forged", forged, Some(Error::Invalid(String::new()))),
        (
            "customer",
            signed_by(&cluster.identity(CONFIRMER, Role::User), pending()),
            Some(Error::NotAConfirmer),
        ),
        (
            "foreign-ca",
            signed_by(&MultiCaCluster::new().identity(CONFIRMER, Role::Confirmer), pending()),
            Some(Error::Untrusted),
        ),
        ("any-key", signed_by(&provider, cluster.seal(ANNA, BEN, false)), Some(Error::UnnamedKey)),
        ("senders-ca", confirmed_proof(cluster, ANNA, BEN, ANNA), Some(Error::CoversParty)),
        (
            "recipients-ca",
            confirmed_proof(cluster, ANNA, BEN, (CONFIRMER.0, IMPOSTOR)),
            Some(Error::CoversParty),
        ),
        ("employers-ca", confirmed_proof(cluster, ANNA, BEN, (BEN.0, EMPLOYER)), Some(Error::CoversParty)),
        (
            "any-sender",
            confirmed_proof(cluster, (ANNA.0, PICKUP), (BEN.0, EMPLOYER), CONFIRMER),
            Some(Error::SenderCaUnconstrained),
        ),
        (
            "one-ca",
            confirmed_proof(cluster, ANNA, ("ben@example.org", FIRST), CONFIRMER),
            Some(Error::SameCa),
        ),
    ]
}

#[test]
fn bad_confirmations_neither_count_nor_spoil_proofs() {
    let cluster = MultiCaCluster::new();
    let required = format!("--require-confirmer {}", cluster.fingerprint(SECOND));
    for (name, proof, expected) in cases(&cluster) {
        let found = cluster.parties(&proof).confirmation.unwrap().err();
        let kind = |error: &Option<Error>| error.as_ref().map(std::mem::discriminant);
        assert_eq!(kind(&found), kind(&expected), "{name}: {found:?}");
        let (code, table) = cluster.verify(&proof, "");
        assert!(matches!(code, 0 | 5), "{name}: {table}");
        assert_eq!(table.contains("Confirmed by"), expected.is_none(), "{name}: {table}");
        let (required_code, json) = cluster.verify(&proof, &format!("-o json {required}"));
        assert_eq!(required_code, if expected.is_none() { code } else { 4 }, "{name}");
        let certificates = &serde_json::from_str::<serde_json::Value>(&json).unwrap()["certificates"];
        let is_from = |party: &str, ca: &str| {
            certificates[party]["issuer"].as_str().is_some_and(|name| name.contains(ca))
        };
        assert_eq!(certificates["confirmer"].is_null(), expected.is_some(), "{name}: {certificates}");
        assert!(expected.is_some() || is_from("confirmer", SECOND), "{name}: {certificates}");
    }
    assert_eq!(cluster.verify(&cluster.unconfirmed_proof(ANNA, BEN), &required).0, 4);
    let another = format!("--require-confirmer {}", cluster.fingerprint(FIRST));
    assert_eq!(cluster.verify(&confirmed_proof(&cluster, ANNA, BEN, CONFIRMER), &another).0, 4);
}

#[test]
fn confirmation_cannot_be_added_after_the_receipt() {
    let cluster = MultiCaCluster::new();
    let mut pending = cluster.seal(ANNA, BEN, true);
    let (nro, key) = (pending.mail.nro().clone(), pending.recipient.to_secret_text().unwrap());
    let mut recipient = std::mem::replace(&mut pending.recipient, Identity::from_secret_text(&key).unwrap());
    let mut proof = cluster.decide(pending, Verdict::Released, |_| None);
    let late = sign(&cluster.identity(CONFIRMER, Role::Confirmer), &nro, |_| ());
    cluster.certify(
        &mut recipient,
        PICKUP,
        Role::Recipient(&Authentication::new(Method::EmailCode), Some(&late)),
    );
    proof.evidence = Some(recipient.sign(Nrr(MailReference::to(&nro))).unwrap().bytes().to_vec());
    let (code, table) = cluster.verify(&proof, "");
    assert!(code == 4 && !table.contains("Confirmed"), "{table}");
}

#[test]
fn two_cas_cannot_play_all_roles() {
    let cluster = MultiCaCluster::new();
    let all = [ANNA, BEN, CONFIRMER, ("eve@elsewhere.example", IMPOSTOR)];
    let triples = all.iter().flat_map(|a| all.iter().flat_map(move |b| all.map(|c| [*a, *b, c])));
    for [sender, recipient, confirmer] in triples {
        let parties = cluster.parties(&confirmed_proof(&cluster, sender, recipient, confirmer));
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

mod also_long {
    use super::*;

    #[test]
    fn hostile_confirmations_and_bundles_are_survived() {
        let cluster = MultiCaCluster::new();
        let proof = confirmed_proof(&cluster, ANNA, BEN, CONFIRMER);
        let (nro, ca) = (Signed::parse(&proof.nro).unwrap(), cluster.parties(&proof).recipient.unwrap().ca);
        let (seed, first) =
            (sign(&cluster.identity(CONFIRMER, Role::Confirmer), &nro, |_| ()), proof.to_bytes());
        let verify = move |bytes: &[u8]| {
            confirmation::verify(bytes, &nro, &ca, cluster.world.trust.view().anchors(), fairpost::now())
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
}

#[test]
fn a_replaced_ca_confirms_nothing_for_its_successor() {
    let trusted_ca = |domains: &[&str]| {
        let folder = tempfile::tempdir().unwrap();
        let domains: Vec<String> = domains.iter().map(ToString::to_string).collect();
        Ca::new(folder.path()).init("Post", &domains, fairpost::now()).unwrap();
        let anchors = [Ca::new(folder.path()).anchor().unwrap()];
        fairpost::internal::identification::TrustedCa::new(&anchors[0], &anchors)
    };
    let [sender, recipient] =
        ["anna@example.com", "ben@example.net"].map(|text| Address::parse(text).unwrap());
    let (successor, pickup) = (trusted_ca(&["example.org", "example.com"]), trusted_ca(&["example.net"]));
    let check_confirmer = |domain| {
        confirmation::check_roles((&sender, &successor), (&recipient, &pickup), &trusted_ca(&[domain]))
    };
    assert!(matches!(check_confirmer("example.org"), Err(Error::CoversParty)));
    assert!(check_confirmer("second.example").is_ok());
}
