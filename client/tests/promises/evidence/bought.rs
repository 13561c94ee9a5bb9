//! Tests seals with the keys, certificates and services that providers buy, and the levels that are reported for them.

use std::fs;

use fairpost::pades::{self, Level, PdfSigner, PdfSigningKey, TrustedCas};
use tempfile::tempdir;

use super::pki::{P256, Pki, RSA, curve};
use super::seal::{pdf_signer, pyhanko_levels, tsa_signer};
use super::{PostedMail, assert_has};

/// The PKI, and each sealed file's name with whether pyHanko must find level B-LT in it.
struct SealedPdfs<'s>(&'s Pki, Vec<(String, bool)>);

impl SealedPdfs<'_> {
    /// Expects B-LT without a `gap`, and otherwise B-T with it.
    async fn add(&mut self, name: &str, signer: &PdfSigner, gap: Option<&str>) {
        let sealed = signer.trial().await.map_err(|error| format!("{name}: {error}")).unwrap();
        assert_eq!(sealed.level, gap.map_or(Level::LongTerm, |_| Level::Timestamped), "{name}: {sealed:?}");
        assert_has(&sealed.gaps.join("\n"), gap.as_slice());
        let report = pades::verify(&sealed.pdf, &TrustedCas::from_pem(&self.0.read("ca.pem")).unwrap());
        assert_eq!(report.level == Some(Level::LongTerm), gap.is_none(), "{name}: {report:?}");
        self.0.write(&format!("{name}.pdf"), sealed.pdf);
        self.1.push((format!("{name}.pdf"), gap.is_none()));
    }

    fn check_with_pyhanko(self) {
        let files: Vec<_> = self.1.iter().map(|(name, _)| name.as_str()).collect();
        let found = pyhanko_levels(&self.0.folder, "ca.pem", &files);
        for ((name, is_long_term), level) in self.1.iter().zip(found) {
            assert!((level == "B-LT") == *is_long_term && level != "broken", "{name}: {level}");
        }
    }
}

async fn check_fails(signer: &PdfSigner, is_temporary: bool, cause: &str) {
    let error = signer.check().await.unwrap_err();
    assert!(error.is_temporary() == is_temporary && error.to_string().contains(cause), "{cause}: {error:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs the openssl command"]
async fn listed_algorithms_reach_the_long_term_level() {
    let folder = tempdir().unwrap();
    let pki = Pki::start(folder.path()).await;
    let mut seals = SealedPdfs(&pki, Vec::new());
    let restricted = "rsa-pss -pkeyopt rsa_pss_keygen_md:sha384 -pkeyopt rsa_pss_keygen_mgf1_md:sha384";
    let pss = "sha256 -keyopt rsa_padding_mode:pss -keyopt rsa_pss_saltlen:20";
    for (name, key, digest) in [
        ("p256", curve("P-256"), "sha512"),
        ("p384", curve("P-384"), "sha512"),
        ("p521", curve("P-521"), "sha256"),
        ("bp256", curve("brainpoolP256r1"), "sha224"),
        ("bp384", curve("brainpoolP384r1"), "sha384"),
        ("bp512", curve("brainpoolP512r1"), "sha512"),
        ("rsa", RSA.to_owned(), pss),
        ("pss", "rsa-pss".to_owned(), pss),
        ("restricted", restricted.to_owned(), &pss.replace("256", "384")),
    ] {
        // The CA, its OCSP responses, the seal and the time stamp all have this kind of key.
        pki.add_ca(&format!("{name}-ca"), &key);
        let issuer = format!("-cert {name}-ca.pem -keyfile {name}-ca.key -md {}", &digest[..6]);
        pki.issue(name, &key, &format!("{issuer} -extensions qualified"));
        pki.issue("unit", &key, &format!("{issuer} -extensions leaf_stamps"));
        pki.add_timestamp_unit("unit", digest);
        seals.add(name, &tsa_signer(&pki, name, "unit"), None).await;
        pki.openssl(&format!("ca -config openssl.cnf -revoke {name}.pem"));
        check_fails(&tsa_signer(&pki, name, "unit"), false, &format!("CN={name} is revoked")).await;
    }
    seals.check_with_pyhanko();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs the openssl command"]
async fn unverifiable_certificates_are_refused() {
    let folder = tempdir().unwrap();
    let pki = Pki::start(folder.path()).await;
    pki.issue("odd", P256, "-extensions odd");
    check_fails(&pdf_signer(&pki, "odd"), false, "unknown critical extension 1.2.3.4").await;
    pki.issue("weak", P256, "-extensions ocsp -md sha1");
    check_fails(&pdf_signer(&pki, "weak"), false, "too weak").await;
    pki.issue("old", P256, "-extensions authority -startdate 20200101000000Z -enddate 20210101000000Z");
    for (issuer, cause) in [("old", "CN=old is not valid at"), ("tsa", "validators would reject")] {
        pki.issue("below", P256, &format!("-extensions ocsp -cert {issuer}.pem -keyfile {issuer}.key"));
        pki.write("below.chain", pki.read("below.pem") + &pki.read(&format!("{issuer}.chain")));
        check_fails(&pdf_signer(&pki, "below"), false, cause).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs the openssl command"]
async fn replies_of_real_services_are_understood() {
    let folder = tempdir().unwrap();
    let pki = Pki::start(folder.path()).await;
    pki.issue("seal", P256, "-extensions ocsp");
    for (reply, is_temporary, cause) in [
        (&include_bytes!("inputs/p384-sha512.tsr")[..], true, "is for other data"),
        (include_bytes!("inputs/constructed.tsr"), true, "is for other data"),
        (include_bytes!("inputs/policy.tsr"), false, "\"policy 1.2.3.4 is required\" (policy not accepted"),
        (b"\x30\x0A\x30\x08\x02\x01\x02\x03\x03\x01\x00\x02", true, "time source not available"),
    ] {
        pki.write("reply", reply);
        check_fails(&tsa_signer(&pki, "seal", "reply"), is_temporary, cause).await;
    }
    let with_policy = |policy| tsa_signer(&pki, "seal", "tsa").with_timestamp_policy(policy).unwrap();
    with_policy("1.2.3.5").check().await.unwrap();
    check_fails(&with_policy("1.2.3.6"), false, "policy not accepted").await;
    pki.write("openssl.cnf", pki.read("openssl.cnf").replace("digests = sha256", "digests = sha512"));
    tsa_signer(&pki, "seal", "tsa").check().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs the openssl command"]
async fn incomplete_seals_are_completed_or_reported() {
    let folder = tempdir().unwrap();
    let pki = Pki::start(folder.path()).await;
    let (mut seals, issuer) = (SealedPdfs(&pki, Vec::new()), "-cert sub.pem -keyfile sub.key");
    pki.add_ca("sub", P256);
    pki.issue("seal", P256, &format!("{issuer} -extensions qualified"));
    pki.write("seal.chain", pki.read("seal.pem"));
    for unit in ["one", "two"] {
        pki.issue(unit, P256, &format!("{issuer} -extensions leaf_stamps"));
        pki.add_timestamp_unit(unit, "sha256");
    }
    // Two time-stamp units respond in turn. Neither they nor the seal include their CA's certificate.
    pki.write("both.route", pki.read("one.route") + "\n\n" + &pki.read("two.route"));
    let signer = tsa_signer(&pki, "seal", "both");
    seals.add("first-unit", &signer, None).await;
    seals.add("second-unit", &signer, None).await;
    assert_eq!(pki.request_count("both"), 4, "each unit costs one time stamp, once");

    let past = "-startdate 20200101000000Z -enddate 20210101000000Z";
    let ca_route = pki.read("sub-ocsp.route");
    for (name, options, gap) in [
        ("delegated", "responder", None),
        ("checked", "responder_with_crl", None),
        ("unchecked", "bare_responder", Some("neither ocsp-nocheck")),
        ("expired", &format!("responder {past}"), Some("its own certificate has expired")),
    ] {
        pki.issue(name, P256, &format!("{issuer} -extensions {options}"));
        pki.write(
            "sub-ocsp.route",
            ca_route.replace("sub.pem -rkey sub", &format!("{name}.pem -rkey {name}")),
        );
        seals.add(name, &tsa_signer(&pki, "seal", "tsa"), gap).await;
    }
    let stale = format!("faketime -f -400d {}", ca_route.replace("-ndays 7", ""));
    pki.write("sub-ocsp.route", &stale);
    seals.add("stale", &tsa_signer(&pki, "seal", "tsa"), Some("its answer is not current")).await;
    check_fails(&tsa_signer(&pki, "seal", "tsa").requiring(Level::LongTerm), false, "would reach only B-T")
        .await;
    pki.write("sub-ocsp.route", ca_route);

    fs::remove_file(folder.path().join("sub.p7c")).unwrap();
    seals.add("no-ca", &tsa_signer(&pki, "seal", "tsa"), Some("the CA CN=sub, which issued")).await;
    pki.issue("direct", P256, "-extensions ocsp");
    seals.add("no-unit-ca", &tsa_signer(&pki, "direct", "one"), Some("CN=one, is missing")).await;
    pki.write("direct.chain", pki.read("sub.pem") + &pki.read("direct.chain"));
    seals.add("given-unit-ca", &tsa_signer(&pki, "direct", "one"), None).await;
    seals.check_with_pyhanko();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs the openssl command"]
async fn failing_revocation_services_cost_no_time_stamps() {
    let folder = tempdir().unwrap();
    let pki = Pki::start(folder.path()).await;
    pki.issue("down", P256, "-extensions down");
    check_fails(&tsa_signer(&pki, "down", "tsa"), true, "HTTP 503").await;
    pki.issue("large", P256, "-extensions large");
    pki.write("large.crl", vec![0; (4 << 20) + 1]);
    check_fails(
        &tsa_signer(&pki, "large", "tsa"),
        false,
        "4 MiB. To seal without revocation data, choose level B-T",
    )
    .await;
    assert_eq!(pki.request_count("tsa"), 0);
    let sealed = tsa_signer(&pki, "large", "tsa").without_revocation_data().trial().await.unwrap();
    assert_eq!((sealed.level, pki.request_count("tsa")), (Level::Timestamped, 1));

    // Now the OCSP responder for the time-stamp service's certificate fails.
    pki.issue("seal", P256, "-extensions crl");
    pki.write("ocsp", b"\x30\x03\x0A\x01\x03");
    let signer = tsa_signer(&pki, "seal", "tsa");
    for _ in 0..3 {
        check_fails(&signer, true, "try later").await;
    }
    assert_eq!(pki.request_count("tsa"), 2);
    fs::remove_file(folder.path().join("ocsp")).unwrap();
    assert_eq!(signer.trial().await.unwrap().level, Level::LongTerm);

    pki.openssl("ca -config openssl.cnf -revoke seal.pem");
    let signer = tsa_signer(&pki, "seal", "tsa");
    check_fails(&signer, false, "is revoked").await;
    check_fails(&signer.without_revocation_data(), false, "is revoked").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs the openssl command"]
async fn keys_are_read_as_cas_deliver_them() {
    let posted = PostedMail::new().await;
    let pki = Pki::start(&posted.folder).await;
    pki.issue("seal", &curve("P-384"), "-extensions ocsp");
    pki.openssl("x509 -in seal.pem -outform DER -out seal.cer");
    posted.write("password", "\u{FEFF}größe\r\n");
    posted.write("sealed", &posted.sealed);
    posted.fairpost("withdraw sealed").expect(0);
    let archive = "pkcs12 -export -inkey seal.key -in seal.chain";
    for (export, flags, expected) in [
        (archive, "", "level PAdES B-LT"),
        (&format!("{archive} -legacy"), "--seal-cert key --no-revocation-data", "level PAdES B-T"),
        ("pkey -in seal.key -aes128", "--seal-cert seal.cer", "warning: the certificate of the CA CN=Root"),
    ] {
        pki.openssl(&format!("{export} -passout pass:größe -out key"));
        let seal = format!("--seal-key key --seal-password-file password --timestamp-url {}/tsa", pki.url);
        assert_has(
            &posted.fairpost(&format!("proof --pdf {seal} {flags} --output out.pdf sealed")).expect(0),
            &[expected],
        );
        assert_eq!(posted.verify(&posted.read("out.pdf"), "--seal-ca ca.pem").0, 0);
        let wrong = PdfSigningKey::from_file(&posted.read("key"), "other").unwrap_err();
        assert_has(&wrong.to_string(), &["password is missing or wrong"]);
    }
}
