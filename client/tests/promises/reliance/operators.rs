//! Which confirmations count when CAs have operator IDs.

use std::collections::BTreeMap;

use fairpost::internal::identification::OperatorId;
use rcgen::{CustomExtension, GeneralSubtree, NameConstraints};

use super::confirmation::confirmed_proof;
use super::*;

/// A CA's name, its only domain, and the encoded value of its operator ID. The last two may be empty. The CA `X/alias`
/// is a second anchor for the key of `X`, and [`IMPOSTOR`] is an intermediate CA below [`PICKUP`].
type CaSpec<'d> = (&'static str, &'static str, &'d [u8]);

/// Operator IDs, encoded as IA5Strings.
const A: &[u8] = b"\x16\x09a.example";
const B: &[u8] = b"\x16\x09b.example";
const C: &[u8] = b"\x16\x09c.example";
const NONE: &[u8] = b"";

fn cluster_with_cas(all: &[CaSpec<'_>]) -> MultiCaCluster {
    let (cas, mut keys, mut anchors) = (tempfile::tempdir().unwrap(), BTreeMap::new(), Vec::new());
    for &(name, domain, id) in all {
        let (owner, mut parameters) = (name.trim_end_matches("/alias"), ca_parameters(name));
        keys.entry(owner).or_insert_with(|| KeyPair::generate_for(&PKCS_ED25519).unwrap());
        parameters.name_constraints = (!domain.is_empty()).then(|| NameConstraints {
            permitted_subtrees: vec![GeneralSubtree::Rfc822Name(domain.to_owned())],
            excluded_subtrees: Vec::new(),
        });
        let extension = CustomExtension::from_oid_content(OperatorId::EXTENSION, id.to_vec());
        parameters.custom_extensions.extend((!id.is_empty()).then_some(extension));
        let (folder, key) = (cas.path().join(name), &keys[owner]);
        if name == IMPOSTOR {
            let issuer = Issuer::new(ca_parameters(PICKUP), &keys[PICKUP]);
            write_ca(&folder, &parameters.signed_by(key, &issuer).unwrap(), key);
        } else {
            write_ca(&folder, &parameters.self_signed(key).unwrap(), key);
            anchors.push(Ca::new(&folder).anchor().unwrap());
        }
    }
    MultiCaCluster { world: MockCluster::trusting(anchors), cas }
}

/// Valid proofs, each with whether its confirmation counts.
pub(super) fn cases() -> Vec<(&'static str, Proof, bool)> {
    let providers = |[a, b, c]: [&'static [u8]; 3]| vec![(FIRST, "", a), (PICKUP, "", b), (SECOND, "", c)];
    let companies = |[a, b, c]: [&'static [u8]; 3]| {
        vec![(FIRST, "example.org", a), (PICKUP, "", b), (SECOND, "second.example", c)]
    };
    let plus = |cas: Vec<CaSpec<'static>>, more: CaSpec<'static>| [cas, vec![more]].concat();
    let id_of_length = |bytes: u8| {
        let name = (1..=bytes).map(|index| if index % 64 == 0 { b'.' } else { b'b' });
        &*[0x16, 0x81, bytes].into_iter().chain(name).collect::<Vec<u8>>().leak()
    };
    let (alias, two_providers) = ("Second Post/alias", || providers([A, A, B]));
    let by_cas = [
        ("two-providers", two_providers(), true),
        ("three-operators", providers([A, C, B]), true),
        ("senders-id", providers([A, C, A]), false),
        ("recipients-id", providers([A, C, C]), false),
        ("sender-without-id", providers([NONE, A, B]), false),
        ("recipient-without-id", providers([A, NONE, B]), false),
        ("confirmer-without-id", providers([A, A, NONE]), false),
        ("constrained-without-id", companies([A, A, NONE]), true),
        ("constrained-senders-id", companies([A, NONE, A]), false),
        ("constrained-recipients-id", companies([NONE, A, A]), false),
        ("agreeing-alias", plus(two_providers(), (alias, "", B)), true),
        ("conflicting-alias", plus(two_providers(), (alias, "", C)), false),
        ("alias-without-id", plus(two_providers(), (alias, "", NONE)), false),
        ("alias-hides-no-id", plus(companies([A, A, A]), (alias, "second.example", B)), false),
        ("capitals", providers([A, A, b"\x16\x09A.example"]), false),
        ("final-dot", providers([A, A, b"\x16\x0aa.example."]), false),
        ("utf8-string", providers([A, A, b"\x0c\x09b.example"]), false),
        ("long-length", providers([A, A, b"\x16\x81\x09b.example"]), false),
        ("trailing-bytes", providers([A, A, b"\x16\x09b.examples"]), false),
        ("longest-id", providers([A, A, id_of_length(253)]), true),
        ("too-long-id", providers([A, A, id_of_length(254)]), false),
    ];
    let by_roles = [
        ("one-ca-for-both", two_providers(), [FIRST, SECOND], false),
        ("intermediates-id", plus(two_providers(), (IMPOSTOR, "", B)), [PICKUP, IMPOSTOR], false),
    ];
    let all = by_cas.into_iter().map(|(name, cas, counts)| (name, cas, [PICKUP, SECOND], counts));
    all.chain(by_roles)
        .map(|(name, cas, [recipient, confirmer], counts)| {
            (
                name,
                confirmed_proof(&cluster_with_cas(&cas), ANNA, (BEN.0, recipient), (CONFIRMER.0, confirmer)),
                counts,
            )
        })
        .collect()
}

#[test]
fn one_providers_cas_never_confirm() {
    let own_cas = [
        ("Old", "example.org", NONE),
        ("Old pickup", "", NONE),
        ("Company", "example.org", A),
        (FIRST, "", A),
        (PICKUP, "", A),
        (IMPOSTOR, "", B),
    ];
    let cluster = cluster_with_cas(&[own_cas.as_slice(), &[(SECOND, "", B)]].concat());
    // One party for each CA, with `address` unless the CA's name constraint forbids that.
    let parties_for =
        |address| own_cas.map(|(ca, domain, _)| (if domain.is_empty() { address } else { ANNA.0 }, ca));
    let counts =
        |a, b, c| Parties::of_proof(&confirmed_proof(&cluster, a, b, c)).unwrap().confirmed().is_some();
    for sender in parties_for("office@clinic.example") {
        for recipient in parties_for(BEN.0) {
            for confirmer in parties_for(CONFIRMER.0) {
                assert!(!counts(sender, recipient, confirmer), "{sender:?} {recipient:?} {confirmer:?}");
            }
        }
    }
    assert!(counts(ANNA, BEN, CONFIRMER));
}
