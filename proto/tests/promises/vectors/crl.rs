//! Test vectors for certificate revocation lists (CRLs).

use fairpost_fixtures::people::Authority;
use fairpost_fixtures::vectors::vector_cluster;
use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::cluster_config::View;
use fairpost_proto::revocation::ApprovedRevocation;
use rcgen::{
    CertificateParams, CertificateRevocationListParams, CrlDistributionPoint, CrlIssuingDistributionPoint,
    CrlScope, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevocationReason, RevokedCertParams,
    date_time_ymd,
};
use serde_json::json;

use super::{VectorFile, error_text, hex_field};

/// A CRL with these serial numbers and revocation reasons.
fn crl(revoked: &[(u64, Option<RevocationReason>)]) -> CertificateRevocationListParams {
    let entry = |(serial, reason): &(u64, Option<RevocationReason>)| RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: date_time_ymd(2026, 6, 1),
        reason_code: *reason,
        invalidity_date: None,
    };
    CertificateRevocationListParams {
        this_update: date_time_ymd(2026, 6, 2),
        next_update: date_time_ymd(2026, 7, 2),
        crl_number: 1_u64.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    }
}

/// Reissues a CA's certificate for `key`, with these key usages.
fn authority(
    parameters: &CertificateParams,
    key: &KeyPair,
    uses: Vec<KeyUsagePurpose>,
) -> (Vec<u8>, CertificateParams) {
    let mut parameters = parameters.clone();
    parameters.key_usages = uses;
    (parameters.self_signed(key).unwrap().der().to_vec(), parameters)
}

#[test]
fn revocation_lists_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let (certificate, ca) = (world.recipient.certificate(), &world.ca);
    let uses = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let (der, parameters) = authority(&ca.parameters, &ca.key, uses.clone());
    let signed = |crl: &CertificateRevocationListParams, parameters: &CertificateParams, key: &KeyPair| {
        crl.signed_by(&Issuer::from_params(parameters, key)).unwrap().der().to_vec()
    };
    let sign_by_ca = |crl: &CertificateRevocationListParams| signed(crl, &parameters, &ca.key);
    let fields = |authority: &[u8], crl: &[u8]| {
        json!({
            "authority": hex::encode(authority), "certificate": hex::encode(certificate), "crl": hex::encode(crl),
        })
    };
    // The recipient's certificate has its key's seed as its serial number.
    const SERIAL: u64 = 0x12;
    let revoked = crl(&[(5, None), (SERIAL, Some(RevocationReason::KeyCompromise))]);
    let valid = sign_by_ca(&revoked);
    vectors.valid("revoked", "Two certificates are revoked, and this is the second.", fields(&der, &valid));
    let point = |scope| {
        let distribution_point = CrlDistributionPoint { uris: vec!["http://ca.example/1.crl".into()] };
        let point = CrlIssuingDistributionPoint { distribution_point, scope };
        CertificateRevocationListParams { issuing_distribution_point: Some(point), ..revoked.clone() }
    };
    let partial = sign_by_ca(&point(Some(CrlScope::UserCertsOnly)));
    vectors.valid("part", "The list has a part of the authority's certificates.", fields(&der, &partial));

    let other = Authority::new("Other CA", 7);
    let (_, foreign) = authority(&other.parameters, &other.key, uses.clone());
    let mut changed = valid.clone();
    *changed.last_mut().unwrap() ^= 1;
    let hold = crl(&[(SERIAL, Some(RevocationReason::CertificateHold))]);
    for (name, meaning, error, crl) in [
        ("unlisted", "Only others are revoked.", "is not in", sign_by_ca(&crl(&[(5, None)]))),
        ("empty", "Nobody is revoked.", "is not in", sign_by_ca(&crl(&[]))),
        ("hold", "The certificate is on hold.", "marks the certificate as on hold", sign_by_ca(&hold)),
        (
            "other-issuer",
            "Another authority's list.",
            "is from CN=Other CA",
            signed(&revoked, &foreign, &other.key),
        ),
        ("forged", "Signed with another key.", "is not signed by", signed(&revoked, &parameters, &other.key)),
        ("changed", "A bit of the signature is changed.", "is not signed by", changed),
        ("trailing", "A byte after the end.", "trailing bytes follow", [&valid[..], &[0]].concat()),
        ("short", "The last byte is missing.", "is truncated", valid[..valid.len() - 1].to_vec()),
        ("certificate", "A certificate in place of a list.", "malformed", der.clone()),
    ] {
        vectors.invalid(name, meaning, error, fields(&der, &crl));
    }
    let plain = ca.anchor().der().to_vec();
    vectors.invalid(
        "no-crl-sign",
        "The authority's key is not for lists.",
        "cRLSign",
        fields(&plain, &valid),
    );
    vectors.check("crl.json", |vector| {
        let anchor = Anchor::parse(hex_field(vector, "authority")).map_err(error_text)?;
        anchor.check_revoked(&hex_field(vector, "certificate"), &hex_field(vector, "crl")).map_err(error_text)
    });

    let large = ca.anchor().check_revoked(certificate, &[0x30; 65_536]).unwrap_err();
    assert!(large.to_string().contains("has 65536 bytes, but the limit is 65535"), "{large}");

    // In a revocation, a CRL replaces the operators' approvals. The CA may also have an ECDSA key.
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let (der, parameters) = authority(&ca.parameters, &key, uses);
    let mut person = CertificateParams::default();
    person.serial_number = Some(SERIAL.into());
    let person_key = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let issued = person.signed_by(&person_key, &Issuer::from_params(&parameters, &key)).unwrap();
    let mut constitution = world.constitution();
    constitution.anchors.push(Anchor::parse(der).unwrap());
    let view = View::genesis("vectors", constitution).unwrap();
    let revocation = |crl: &[u8]| {
        let revocation = ApprovedRevocation::new(view.cluster(), issued.der().to_vec()).unwrap();
        ApprovedRevocation::parse(&revocation.with_crl(crl.to_vec()).to_bytes()).unwrap()
    };
    let listed = signed(&revoked, &parameters, &key);
    assert_eq!(revocation(&listed).agreed(&view).unwrap(), *revocation(&listed).revocation());
    assert!(revocation(&valid).agreed(&view).unwrap_err().to_string().contains("is not signed by"));
    let stranger = revocation(&listed).agreed(&world.genesis).unwrap_err();
    assert!(stranger.to_string().contains("expected"), "{stranger}");
}
