//! Tests how `fairpost identity` handles certificates and identities in the forms in which users receive and save them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fairpost::Address;
use fairpost::identity::{CertifyError, Identity};
use fairpost::internal::certificates::{self, CertificateBundle, UnexpectedContent, read_request};
use fairpost::trust::{self, Trust};
use fairpost_fixtures::cluster::offline;
use fairpost_proto::armor;
use fairpost_proto::cert_chain::{Anchor, Chain};
use fairpost_proto::cluster_config::Parameters;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, CertifiedIssuer, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};

use crate::workdir::fairpost_command;

type Ca = CertifiedIssuer<'static, KeyPair>;

fn new_ca(name: &str, issuer: Option<&Ca>) -> Ca {
    let (parameters, key) = ca_parameters(name);
    match issuer {
        Some(issuer) => Ca::signed_by(parameters, key, issuer).unwrap(),
        None => Ca::self_signed(parameters, key).unwrap(),
    }
}

fn ca_parameters(name: &str) -> (CertificateParams, KeyPair) {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    parameters.use_authority_key_identifier_extension = true;
    (parameters, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
}

fn der(ca: &Ca) -> Vec<u8> {
    ca.as_ref().der().to_vec()
}

/// Issues a certificate with everything that `request` asks for.
fn issue(ca: &Ca, request: &str) -> Vec<u8> {
    let mut request = CertificateSigningRequestParams::from_pem(request).unwrap();
    request.params.use_authority_key_identifier_extension = true;
    request.signed_by(ca).unwrap().der().to_vec()
}

fn identity(address: &str) -> Identity {
    Identity::generate(Address::parse(address).unwrap())
}

fn pem(certificates: &[&[u8]]) -> String {
    certificates.iter().map(|der| armor::encode("CERTIFICATE", der)).collect()
}

fn read_bundle(file: &[u8]) -> CertificateBundle {
    CertificateBundle::read(file).unwrap()
}

/// A root CA, an issuing CA below it, and that CA's certificate for Anna, which she has not installed yet.
struct CertificateChain {
    root: Ca,
    issuing_ca: Ca,
    anna: Identity,
    certificate: Vec<u8>,
}

impl CertificateChain {
    fn new() -> Self {
        let root = new_ca("Office Root", None);
        let issuing_ca = new_ca("People", Some(&root));
        let anna = identity("anna@example.org");
        let certificate = issue(&issuing_ca, &anna.request_csr().unwrap());
        Self { root, issuing_ca, anna, certificate }
    }
}

fn cluster_trusting(anchor: &Ca) -> Trust {
    let parameters = Parameters { feature_level: 2, ..Parameters::default() };
    offline(vec![Anchor::parse(der(anchor)).unwrap()], parameters).0
}

/// A value in DER if `has_length`, and otherwise in BER with an end marker.
fn asn1_value(tag: u8, content: &[u8], has_length: bool) -> Vec<u8> {
    let size = u16::try_from(content.len()).unwrap().to_be_bytes();
    match (has_length, content.len()) {
        (false, _) => [&[tag, 0x80], content, &[0, 0]].concat(),
        (true, 0..=0x7f) => [&[tag, size[1]], content].concat(),
        (true, 0x80..=0xff) => [&[tag, 0x81, size[1]], content].concat(),
        (true, _) => [&[tag, 0x82, size[0], size[1]], content].concat(),
    }
}

/// PKCS #7 with nothing but certificates (RFC 5652), as CAs write it.
fn pkcs7(certificates: &[&[u8]], has_length: bool) -> Vec<u8> {
    let oid = |last| [0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, last];
    let data = [
        &[0x02, 0x01, 0x01, 0x31, 0x00][..],
        &asn1_value(0x30, &oid(1), has_length),
        &asn1_value(0xa0, &certificates.concat(), has_length),
        &[0x31, 0x00],
    ];
    let data = asn1_value(0xa0, &asn1_value(0x30, &data.concat(), has_length), has_length);
    asn1_value(0x30, &[&oid(2)[..], &data].concat(), has_length)
}

/// Runs `fairpost`, asserts that it exits with `code`, and returns its standard error.
fn stderr_of(code: i32, folder: &Path, environment: &[(&str, &str)], line: &str) -> String {
    let output = fairpost_command(folder, line).envs(environment.iter().copied()).output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {stderr}");
    stderr
}

#[test]
fn certificates_are_accepted_in_any_format_and_order() {
    let CertificateChain { root, issuing_ca, mut anna, certificate } = CertificateChain::new();
    let (root, issuing_ca) = (der(&root), der(&issuing_ca));
    let unrelated_cas: Vec<Vec<u8>> =
        (0..20).map(|number| der(&new_ca(&format!("Other {number}"), None))).collect();
    let unrelated_cas: Vec<&[u8]> = unrelated_cas.iter().map(Vec::as_slice).collect();
    let (leaf, intermediate) = (certificate.as_slice(), issuing_ca.as_slice());
    let all = [root.as_slice(), intermediate, leaf];
    let texts = pem(&all).replace("-----BEGIN", "Subject: somebody\n-----BEGIN");
    let files: Vec<(&str, Vec<u8>)> = vec![
        ("root first", pem(&all).into()),
        ("leaf first", pem(&[leaf, intermediate, &root]).into()),
        ("doubled", pem(&[leaf, intermediate, leaf, intermediate, &root, &root]).into()),
        ("without the root", pem(&[intermediate, leaf]).into()),
        ("texts between", texts.clone().into()),
        ("CRLF", texts.replace('\n', "\r\n").into()),
        ("BOM", format!("\u{feff}{}", pem(&all)).into()),
        ("UTF-16", format!("\u{feff}{texts}").encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("a bundle beside", pem(&[&unrelated_cas[..], &all].concat()).into()),
        ("DER, one behind the other", all.concat()),
        ("PKCS #7", pkcs7(&all, true)),
        ("PKCS #7 in BER", pkcs7(&all, false)),
        ("PKCS #7 in PEM", armor::encode("PKCS7", &pkcs7(&all, true)).into()),
        ("CMS in PEM", armor::encode("CMS", &pkcs7(&all, true)).into()),
        ("base64 alone", STANDARD.encode(pkcs7(&all, true)).into()),
        ("certutil -encode", armor::encode("CERTIFICATE", &pkcs7(&all, true)).into()),
    ];
    for (name, file) in files {
        let certified = anna.certify(&read_bundle(&file), None, fairpost::now()).unwrap();
        assert_eq!(anna.chain().unwrap().certificates(), [leaf, intermediate], "{name}");
        assert_eq!(certified.unproven_issuer.is_some(), name == "without the root", "{name}");
    }
    // The older `install` accepts such a bundle too.
    anna.install(&pem(&all), fairpost::now()).unwrap();
    assert_eq!(anna.chain().unwrap().certificates(), [leaf, intermediate]);
}

#[test]
fn a_damaged_certificate_never_replaces_the_good_one() {
    let CertificateChain { issuing_ca, mut anna, certificate, .. } = CertificateChain::new();
    let (issuing_ca, now) = (der(&issuing_ca), fairpost::now());
    let file = |certificate: &[u8]| pem(&[certificate, &issuing_ca]);
    anna.certify(&read_bundle(file(&certificate).as_bytes()), None, now).unwrap();
    let good = anna.chain().unwrap().certificates().to_vec();
    for offset in 0..certificate.len() {
        let mut damaged = certificate.clone();
        damaged[offset] ^= 1;
        let file = file(&damaged);
        let result = anna.certify(&read_bundle(file.as_bytes()), None, now);
        assert!(result.is_err() && anna.install(&file, now).is_err(), "byte {offset}: {result:?}");
        assert_eq!(anna.chain().unwrap().certificates(), good, "byte {offset}");
    }
}

#[test]
fn a_damaged_certificate_is_detected_with_the_trust_file() {
    let CertificateChain { issuing_ca, anna, certificate, .. } = CertificateChain::new();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    anna.create(&path.join("anna.id")).unwrap();
    trust::save(&path.join("cluster.trust"), &cluster_trusting(&issuing_ca)).unwrap();
    let mut damaged = certificate.clone();
    *damaged.last_mut().unwrap() ^= 1;
    fs::write(path.join("damaged.cer"), damaged).unwrap();
    fs::write(path.join("good.cer"), certificate).unwrap();
    let environment = [("FAIRPOST_CLUSTER", "cluster.trust")];
    stderr_of(0, path, &environment, "identity install anna.id good.cer");
    let before = fs::read(path.join("anna.id")).unwrap();
    let message = stderr_of(1, path, &environment, "identity install anna.id damaged.cer");
    assert!(message.contains("is damaged"), "{message}");
    stderr_of(1, path, &[], "identity install --cluster cluster.trust anna.id damaged.cer");
    assert_eq!(fs::read(path.join("anna.id")).unwrap(), before);
}

#[test]
fn a_missing_intermediate_is_named_and_added_later() {
    let CertificateChain { root, issuing_ca, anna, certificate } = CertificateChain::new();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    anna.create(&path.join("anna.id")).unwrap();
    trust::save(&path.join("cluster.trust"), &cluster_trusting(&root)).unwrap();
    fs::write(path.join("anna.crt"), pem(&[&certificate])).unwrap();
    fs::write(path.join("people.cer"), der(&issuing_ca)).unwrap();

    // Without a trust file, the command can't know whether the cluster needs the missing CA.
    let message = stderr_of(0, path, &[], "identity install anna.id anna.crt");
    assert!(message.contains("\"CN=People\"") && message.contains("is missing"), "{message}");
    let message = stderr_of(1, path, &[], "identity install --cluster cluster.trust anna.id anna.crt");
    assert!(message.contains("\"CN=People\"") && message.contains("install it as well"), "{message}");
    let message =
        stderr_of(0, path, &[("FAIRPOST_CLUSTER", "cluster.trust")], "identity install anna.id anna.crt");
    assert!(message.contains("does not trust"), "{message}");
    let message = stderr_of(0, path, &[("FAIRPOST_CLUSTER", "cluster.trust")], "identity card anna.id");
    assert!(message.contains("will not trust"), "{message}");

    stderr_of(4, path, &[], "identity check --cluster cluster.trust anna.id");
    stderr_of(0, path, &[], "identity install --cluster cluster.trust anna.id people.cer");
    let output =
        fairpost_command(path, "identity check --cluster cluster.trust -o json anna.id").output().unwrap();
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        (output.status.code(), &report["believed"], &report["problem"]),
        (Some(0), &true.into(), &().into())
    );
    assert_eq!((&report["address"], &report["issuer"]), (&"anna@example.org".into(), &"CN=People".into()));
    assert_eq!(stderr_of(0, path, &[("FAIRPOST_CLUSTER", "cluster.trust")], "identity card anna.id"), "");
}

#[test]
fn only_what_a_cluster_needs_is_installed() {
    let root = new_ca("Root", None);
    let (middle, now) = (new_ca("Middle", Some(&root)), fairpost::now());
    let issuing_ca = new_ca("People", Some(&middle));
    let mut anna = identity("anna@example.org");
    let certificate = issue(&issuing_ca, &anna.request_csr().unwrap());
    let bundle = read_bundle(&[der(&root), der(&issuing_ca), der(&middle), certificate].concat());
    for (anchor, length) in [(&root, 3), (&middle, 3), (&issuing_ca, 2)] {
        let cluster = cluster_trusting(anchor);
        anna.certify(&bundle, Some(&cluster), now).unwrap();
        assert_eq!(anna.chain().unwrap().certificates().len(), length);
        assert_eq!(anna.standing(Some(&cluster), now).problem, None);
    }
    let other_cluster = cluster_trusting(&new_ca("Somebody else", None));
    assert!(matches!(
        anna.certify(&bundle, Some(&other_cluster), now),
        Err(CertifyError::NotBelieved { .. })
    ));
    assert_eq!(anna.standing(Some(&other_cluster), now).believed, Some(false));
}

#[test]
fn a_certificate_from_an_rsa_ca_is_accepted() {
    let key = KeyPair::from_pem(include_str!("identity/rsa.pem")).unwrap();
    let issuing_ca = Ca::self_signed(ca_parameters("RSA People").0, key).unwrap();
    let (mut anna, now) = (identity("anna@example.org"), fairpost::now());
    let certificate = issue(&issuing_ca, &anna.request_csr().unwrap());
    for file in [certificate.clone(), [certificate, der(&issuing_ca)].concat()] {
        anna.certify(&read_bundle(&file), None, now).unwrap();
        let cluster = cluster_trusting(&issuing_ca);
        for standing in [anna.standing(None, now), anna.standing(Some(&cluster), now)] {
            assert!(standing.problem.is_none(), "{standing:?}");
        }
    }
}

#[test]
fn a_ca_for_other_domains_is_reported() {
    let permitted_subtrees = vec![rcgen::GeneralSubtree::Rfc822Name("sales.example.org".to_owned())];
    let (mut parameters, key) = ca_parameters("Sales");
    parameters.name_constraints =
        Some(rcgen::NameConstraints { permitted_subtrees, excluded_subtrees: vec![] });
    let issuing_ca = Ca::self_signed(parameters, key).unwrap();
    for (address, is_accepted) in [("anna@sales.example.org", true), ("anna@example.org", false)] {
        let (mut anna, now) = (identity(address), fairpost::now());
        let certificate = issue(&issuing_ca, &anna.request_csr().unwrap());
        match anna.certify(&read_bundle(&[certificate, der(&issuing_ca)].concat()), None, now) {
            Ok(_) => assert!(is_accepted),
            Err(refused) => {
                let refused = refused.to_string();
                assert!(
                    !is_accepted
                        && refused.contains("name constraints exclude")
                        && refused.contains("not allowed to certify"),
                    "{refused}"
                );
            }
        }
    }
}

#[test]
fn install_names_the_type_of_a_wrong_file() {
    let chain = CertificateChain::new();
    let request = chain.anna.request_csr().unwrap();
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut card_holder = identity("anna@example.org");
    let certificate = issue(&chain.issuing_ca, &card_holder.request_csr().unwrap());
    card_holder.install(&pem(&[&certificate]), fairpost::now()).unwrap();
    let card = card_holder.card(fairpost::now()).unwrap();
    let request_der = decode_request(&request);
    for (file, content) in [
        (request.clone().into_bytes(), UnexpectedContent::Request),
        (request_der.clone(), UnexpectedContent::Request),
        (key.serialize_pem().into_bytes(), UnexpectedContent::PrivateKey),
        (key.serialize_der(), UnexpectedContent::PrivateKey),
        (include_bytes!("identity/anna.p12").to_vec(), UnexpectedContent::Pkcs12),
        (pkcs7(&[], true), UnexpectedContent::NoCertificates),
        (card.into_bytes(), UnexpectedContent::Card),
        (b"Dear Anna, your certificate comes tomorrow.".to_vec(), UnexpectedContent::Unknown),
        (vec![], UnexpectedContent::Unknown),
    ] {
        let found = CertificateBundle::read(&file).unwrap_err();
        assert_eq!(found, certificates::Error::NoCertificate { found: content });
    }
    // Conversely, a request is found where one is expected, and a certificate is not.
    let in_a_mail = format!("Please certify:\r\n{}\r\nThanks", request.replace('\n', "\r\n"));
    for file in [request_der, in_a_mail.into_bytes()] {
        assert_eq!(decode_request(&read_request(&file).unwrap()), decode_request(&request));
    }
    let refused = read_request(&certificate);
    assert_eq!(refused, Err(certificates::Error::NoRequest { found: UnexpectedContent::Certificate }));
}

fn decode_request(text: &str) -> Vec<u8> {
    armor::decode("CERTIFICATE REQUEST", text).unwrap()
}

#[test]
fn a_different_letter_case_in_a_certificate_is_explained() {
    let (issuing_ca, now) = (new_ca("People", None), fairpost::now());
    let certify = |anna: &Identity, address: &str| {
        let mut request = CertificateSigningRequestParams::from_pem(&anna.request_csr().unwrap()).unwrap();
        request.params.subject_alt_names = vec![rcgen::SanType::Rfc822Name(address.try_into().unwrap())];
        read_bundle(request.signed_by(&issuing_ca).unwrap().der())
    };
    let mut same_local_part = identity("Anna.Muster@example.org");
    same_local_part.certify(&certify(&same_local_part, "Anna.Muster@Example.org"), None, now).unwrap();
    assert_eq!(same_local_part.address().as_str(), "Anna.Muster@example.org");
    assert!(same_local_part.standing(None, now).problem.is_none());

    // The identity adopts the certificate's spelling.
    let mut anna = identity("Anna.Muster@example.org");
    let lower_case = certify(&anna, "anna.muster@example.org");
    assert!(anna.install(&pem(&[&lower_case.certificates()[0]]), now).is_err());
    let certified = anna.certify(&lower_case, None, now).unwrap();
    assert_eq!(anna.address().as_str(), "anna.muster@example.org");
    assert_eq!(certified.address_before.unwrap().as_str(), "Anna.Muster@example.org");
    anna.card(now).unwrap();
    // The spelling can't change while mail may still arrive for the certified one.
    let capitals = certify(&anna, "Anna.Muster@example.org");
    assert!(matches!(anna.certify(&capitals, None, now), Err(CertifyError::OtherSpelling { .. })));
    assert_eq!(anna.address().as_str(), "anna.muster@example.org");
}

#[test]
fn a_typed_address_is_normalized() {
    let folder = tempfile::tempdir().unwrap();
    for (number, (typed, address)) in [
        ("Anna.Muster@Example.org", "Anna.Muster@example.org"),
        ("anna@bücher.example", "anna@xn--bcher-kva.example"),
    ]
    .into_iter()
    .enumerate()
    {
        let message = stderr_of(0, folder.path(), &[], &format!("identity new {typed} --out {number}.id"));
        assert!(message.contains(address), "{message}");
        let identity = Identity::load(&folder.path().join(format!("{number}.id"))).unwrap();
        assert_eq!(identity.address().as_str(), address);
    }
    let message = stderr_of(64, folder.path(), &[], "identity new müller@example.org --out no.id");
    assert!(message.contains("alias"), "{message}");
}

#[test]
fn an_identity_opens_as_editors_save_it() {
    let CertificateChain { issuing_ca, mut anna, certificate, .. } = CertificateChain::new();
    anna.certify(&read_bundle(&[certificate, der(&issuing_ca)].concat()), None, fairpost::now()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("anna.id");
    anna.create(&path).unwrap();
    let text = fs::read_to_string(&path).unwrap();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for file in [
        marked.clone().into_bytes(),
        utf16(&marked),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        utf16(&text),
        format!("\n \n{text}").into_bytes(),
        format!("Anna's, keep it safe:\n\n{text}").into_bytes(),
        format!("> {}", text.replace('\n', "\n> ")).into_bytes(),
    ] {
        fs::write(&path, &file).unwrap();
        let read = Identity::load(&path).unwrap();
        assert_eq!((read.address(), read.key_id()), (anna.address(), anna.key_id()));
        assert_eq!(read.chain().unwrap().certificates(), anna.chain().unwrap().certificates());
    }
    for altered in [text.replace(' ', "\u{a0}"), text.replace("-----", "\u{2014}")] {
        fs::write(&path, altered).unwrap();
        let error = Identity::load(&path).err().unwrap().to_string();
        assert!(error.contains("has altered"), "{error}");
    }
}

#[test]
fn a_file_mistaken_for_an_identity_is_named() {
    let CertificateChain { issuing_ca, mut anna, certificate, .. } = CertificateChain::new();
    anna.install(&pem(&[&certificate]), fairpost::now()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    for (text, name) in [
        (anna.card(fairpost::now()).unwrap(), "this is a card"),
        (anna.request_csr().unwrap(), "this is a certificate request"),
        (pem(&[&certificate]), "this is a certificate"),
        (trust::to_text(&cluster_trusting(&issuing_ca)), "this is a cluster's trust file"),
    ] {
        let path = folder.path().join("file");
        fs::write(&path, text).unwrap();
        // Users save public files with either mode.
        for mode in [0o644, 0o600] {
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            let message = stderr_of(1, folder.path(), &[], "identity card file");
            assert!(message.contains(name), "{message}");
        }
    }
}

#[test]
fn a_csr_has_the_usages_that_clusters_require() {
    let CertificateChain { issuing_ca, anna, certificate, .. } = CertificateChain::new();
    let request = CertificateSigningRequestParams::from_pem(&anna.request_csr().unwrap()).unwrap();
    assert_eq!(request.params.key_usages, [KeyUsagePurpose::DigitalSignature]);
    assert_eq!(request.params.extended_key_usages, [ExtendedKeyUsagePurpose::EmailProtection]);
    // A CA that copies the requested usages issues a certificate that clusters accept.
    let anchor = Anchor::parse(der(&issuing_ca)).unwrap();
    Chain::parse(vec![certificate]).unwrap().verify(&[anchor], "anna@example.org", fairpost::now()).unwrap();
}
