//! Tests PAdES seals against SoftHSM2, OpenSSL's PKI services, pyHanko and pdfsig.

use std::fs;
use std::path::{Path, PathBuf};

use fairpost::Verdict;
use fairpost::pades::testing::TimestampServer;
use fairpost::pades::{self, PdfSigner, PdfSigningKey, Status, TrustedCas};
use lopdf::{Document, IncrementalDocument};

use super::pki::{P256, Pki, RSA, curve};
use super::story::branded_pdf;
use super::{
    CommandOutput, PostedMail, assert_has, mail_with_attachment, replaced, run, save_for_inspection,
};

const SOFTHSM: &str = "/usr/lib/softhsm/libsofthsm2.so";

pub(super) fn python() -> PathBuf {
    fairpost_fixtures::files::in_target("pyhanko/bin/python")
}

fn pyhanko(posted: &PostedMail, line: &str) -> CommandOutput {
    run(&posted.folder, python(), &format!("-m pyhanko {line}"))
}

/// The level up to which pyHanko validates each file, without a network.
pub(super) fn pyhanko_levels(folder: &Path, roots: &str, files: &[&str]) -> Vec<String> {
    fs::write(folder.join("long_term.py"), include_str!("long_term.py")).unwrap();
    let CommandOutput { stdout, stderr, .. } =
        run(folder, python(), &format!("long_term.py {roots} {}", files.join(" ")));
    eprintln!("{stderr}");
    assert_eq!(stdout.lines().count(), files.len());
    stdout.lines().map(|line| line.split_once(' ').unwrap().1.to_owned()).collect()
}

/// Whether pyHanko, pdfsig and `fairpost verify` accept the seal under `ca.pem`.
fn validators_accept(posted: &PostedMail, pdf: &[u8]) -> [bool; 3] {
    let fairpost_accepts = posted.verify(pdf, "--seal-ca ca.pem").0 == 0;
    let pyhanko_text =
        pyhanko(posted, "sign validate --trust ca.pem --trust-replace --no-revocation-check given").stdout;
    let pdfsig_text = run(&posted.folder, "pdfsig", "-nocert given").stdout;
    let pdfsig_accepts =
        pdfsig_text.contains("Signature is Valid") && pdfsig_text.contains("- Total document signed");
    let pyhanko_accepts = pyhanko_text.contains("INTACT:TRUSTED") && pyhanko_text.contains("UNTOUCHED");
    [pyhanko_accepts, pdfsig_accepts, fairpost_accepts]
}

pub(super) fn pdf_signer(pki: &Pki, name: &str) -> PdfSigner {
    let key = PdfSigningKey::from_pem(&pki.read(&format!("{name}.key"))).unwrap();
    PdfSigner::new(key, &pki.read(&format!("{name}.chain"))).unwrap()
}

/// A signer that gets its time stamps from `/ROUTE` of `pki`.
pub(super) fn tsa_signer(pki: &Pki, name: &str, route: &str) -> PdfSigner {
    pdf_signer(pki, name).with_timestamps(&format!("{}/{route}", pki.url)).unwrap()
}

fn unsealed_pdf(posted: &PostedMail) -> Vec<u8> {
    branded_pdf(posted.certificate(&posted.proof(Verdict::Expired)).to_be_sealed(), &posted.sealed)
}

/// Makes the token "provider" in SoftHSM2, with these keys.
fn create_hsm_token(posted: &PostedMail, keys: &[&str]) {
    fs::create_dir(posted.folder.join("tokens")).unwrap();
    posted.write("softhsm2.conf", format!("directories.tokendir = {}/tokens\n", posted.folder.display()));
    run(&posted.folder, "softhsm2-util", "--init-token --free --label provider --pin 1234 --so-pin 5678")
        .expect(0);
    for (id, key) in keys.iter().enumerate() {
        let line = format!("--import {key}.key --token provider --pin 1234 --label {key} --id 0{id}");
        run(&posted.folder, "softhsm2-util", &line).expect(0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs SoftHSM"]
async fn validators_accept_a_seal_from_an_hsm() {
    let posted = PostedMail::new().await;
    let pki = Pki::start(&posted.folder).await;
    pki.issue("rsa", RSA, "-extensions ocsp");
    pki.issue("p256", P256, "-extensions crl");
    create_hsm_token(&posted, &["rsa", "p256"]);
    posted.write("pin", "\u{FEFF}1234\r\n");
    posted.write("sealed", &posted.sealed);
    posted.fairpost("withdraw sealed").expect(0);
    let proof = |certificate: &str, token: &str, key: &str| {
        let hsm = format!(
            "--pkcs11-module {SOFTHSM} --pkcs11-token {token} --pkcs11-key {key} --pkcs11-pin-file pin"
        );
        let output = format!("--timestamp-url {}/tsa --output out.pdf", pki.url);
        posted.fairpost(&format!("proof --pdf --seal-cert {certificate}.chain {hsm} {output} sealed"))
    };
    for key in ["rsa", "p256"] {
        proof(key, "provider", key).expect(0);
        let pdf = posted.read("out.pdf");
        save_for_inspection(&format!("hsm-{key}.pdf"), &pdf);
        assert_eq!(validators_accept(&posted, &pdf), [true; 3], "{key}");
        let seal = &posted.verify(&mail_with_attachment(&pdf), "--seal-ca ca.pem").1["seal"];
        assert_eq!((&seal["status"], &seal["signer"]), (&"trusted".into(), &format!("CN={key}").into()));
        assert_eq!((&seal["timestamp_trusted"], &seal["revocation_data"]), (&true.into(), &true.into()));
        // Without a network, and with revocation data required for the signer and the time-stamp service.
        assert_eq!(pyhanko_levels(&posted.folder, "ca.pem", &["out.pdf"]), ["B-LT"]);
    }
    assert_has(&proof("rsa", "unplugged", "rsa").expect(75), &["has no token"]);
    assert_has(&proof("rsa", "provider", "other").expect(1), &["has 0 private keys"]);
    pki.issue("second", RSA, "-extensions ocsp");
    assert_has(&proof("second", "provider", "rsa").expect(1), &["does not belong to the key"]);
    posted.write("pin", "4321");
    assert_has(&proof("rsa", "provider", "rsa").expect(1), &["rejected the PIN"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs SoftHSM"]
async fn tokens_with_restrictions_seal() {
    let posted = PostedMail::new().await;
    let pki = Pki::start(&posted.folder).await;
    create_hsm_token(&posted, &[]);
    posted.write("pin", "1234");
    posted.write("sealed", &posted.sealed);
    posted.fairpost("withdraw sealed").expect(0);
    for (name, key, options) in [
        ("old", RSA, "--label seal"),
        ("renewed", RSA, "--label seal"),
        ("p384", &curve("P-384"), "--label seal"),
        ("card", RSA, "--label card --always-auth"),
        ("ec-card", P256, "--label ec-card --always-auth"),
    ] {
        pki.issue(name, key, "-extensions ocsp");
        let line =
            format!("--module {SOFTHSM} --pin 1234 --write-object {name}.key --type privkey {options}");
        run(&posted.folder, "pkcs11-tool", &line).expect(0);
    }
    let proof = |name: &str, label: &str| {
        let hsm = format!(
            "--pkcs11-module {SOFTHSM} --pkcs11-token provider --pkcs11-key {label} --pkcs11-pin-file pin"
        );
        let output = format!("--timestamp-url {}/tsa --output {name}.pdf", pki.url);
        posted.fairpost(&format!("proof --pdf --seal-cert {name}.chain {hsm} {output} sealed"))
    };
    // The CA certifies the same key for RSA-PSS only.
    pki.openssl("pkey -in old.key -pubout -outform DER -out public.der");
    let (rsa, pss) = (
        b"\x22\x30\x0D\x06\x09*\x86H\x86\xF7\r\x01\x01\x01\x05\0",
        b"\x20\x30\x0B\x06\x09*\x86H\x86\xF7\r\x01\x01\x0A",
    );
    posted.write("public.der", replaced(&posted.read("public.der"), rsa, pss));
    let serial =
        run(&posted.folder, "openssl", "x509 -in old.pem -noout -serial").stdout.replace("serial=", "0x");
    pki.openssl(&format!(
        "x509 -new -subj /CN=pss -CA ca.pem -CAkey ca.key -force_pubkey public.der -set_serial {serial} \
         -extfile openssl.cnf -extensions ocsp -out pss.pem"
    ));
    posted.write("pss.chain", pki.read("pss.pem") + &pki.read("ca.pem"));
    for (name, label) in [("renewed", "seal"), ("p384", "seal"), ("pss", "seal"), ("card", "card")] {
        proof(name, label).expect(0);
    }
    assert_has(&proof("ec-card", "ec-card").expect(1), &["multi-part signing"]);
    posted.write("softhsm2.conf", pki.read("softhsm2.conf") + "slots.mechanisms = CKM_RSA_PKCS\n");
    proof("old", "seal").expect(0);
    let files = ["renewed.pdf", "p384.pdf", "pss.pdf", "card.pdf", "old.pdf"];
    assert_eq!(pyhanko_levels(&posted.folder, "ca.pem", &files), ["B-LT"; 5]);
}

/// SoftHSM2 reads its configuration from the environment, so the test reruns itself in a child process that has it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs SoftHSM"]
async fn sealer_survives_an_hsm_outage() {
    let Some(configuration) = std::env::var_os("SOFTHSM2_CONF").filter(|_| Path::new("away").exists()) else {
        let (posted, seal_keys) = (PostedMail::new().await, pades::generate("Example Post").unwrap());
        posted.write("seal.key", &seal_keys.key_pem);
        posted.write("seal.chain", &seal_keys.chain_pem);
        create_hsm_token(&posted, &["seal"]);
        fs::rename(posted.folder.join("tokens"), posted.folder.join("away")).unwrap();
        let child = run(
            &posted.folder,
            std::env::current_exe().unwrap(),
            "--ignored --exact evidence::seal::sealer_survives_an_hsm_outage",
        );
        return assert_has(&child.expect(0), &["1 passed"]);
    };
    let (tokens, chain) =
        (Path::new(&configuration).with_file_name("tokens"), fs::read_to_string("seal.chain").unwrap());
    let signer =
        PdfSigner::new(PdfSigningKey::pkcs11(Path::new(SOFTHSM), "provider", "seal", "1234"), &chain)
            .unwrap();
    for _ in 0..2 {
        fs::create_dir(&tokens).unwrap();
        assert!(signer.check().await.unwrap_err().is_temporary());
        fs::rename("away", &tokens).unwrap();
        futures::future::try_join_all([signer.check(), signer.check(), signer.check()]).await.unwrap();
        fs::rename(&tokens, "away").unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs the openssl command"]
async fn one_changed_letter_is_noticed() {
    let posted = PostedMail::new().await;
    let pki = Pki::start(&posted.folder).await;
    pki.issue("seal", P256, "-extensions ocsp");
    let signer = tsa_signer(&pki, "seal", "tsa");
    // With the pages uncompressed, a letter can be changed in place.
    let (mut document, mut plain) = (Document::load_mem(&unsealed_pdf(&posted)).unwrap(), Vec::new());
    document.decompress();
    document.save_to(&mut plain).unwrap();
    let pdf = signer.seal(plain).await.unwrap();
    assert_eq!(validators_accept(&posted, &pdf), [true; 3]);

    let page = document.get_page_contents(document.page_iter().next().unwrap())[0];
    let mut stream = document.get_object(page).unwrap().as_stream().unwrap().clone();
    let content = stream.content.clone();
    stream.set_content(replaced(&content, b"(\\000\\001", b"(\\000\\002"));
    let in_place = replaced(&pdf, &content, &stream.content);
    let (mut update, mut appended) = (IncrementalDocument::load_from(pdf.as_slice()).unwrap(), Vec::new());
    update.new_document.set_object(page, stream);
    update.save_to(&mut appended).unwrap();
    for (changed, status) in [(in_place, "broken"), (appended, "amended")] {
        assert_ne!(posted.pdf_text(&changed), posted.pdf_text(&pdf));
        assert_eq!(validators_accept(&posted, &changed), [false; 3]);
        let (code, report) = posted.verify(&changed, "");
        assert_eq!((code, &report["valid"], &report["seal"]["status"]), (4, &true.into(), &status.into()));
        assert_has(&posted.fairpost("verify given").expect(4), &["after it was sealed"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs pyHanko"]
async fn verify_reports_the_seal_separately() {
    let posted = PostedMail::new().await;
    let (seal_keys, other, tsa) = (
        pades::generate("Example Post").unwrap(),
        pades::generate("Other").unwrap(),
        TimestampServer::start().await,
    );
    posted.write("ca.pem", format!("{}{}", seal_keys.ca_pem, tsa.ca_pem()).replace('\n', "\r\n"));
    posted.write("other.pem", &other.ca_pem);
    let signer = PdfSigner::new(PdfSigningKey::from_pem(&seal_keys.key_pem).unwrap(), &seal_keys.chain_pem)
        .unwrap()
        .with_timestamps(tsa.url())
        .unwrap();
    let plain = unsealed_pdf(&posted);
    let pdf = signer.seal(plain.clone()).await.unwrap();
    save_for_inspection("sealed.pdf", &pdf);
    save_for_inspection("sealed.trust", &posted.read("cluster.trust"));
    assert_eq!(validators_accept(&posted, &pdf), [true; 3]);
    assert!(!signer.seal(pdf.clone()).await.unwrap_err().is_temporary());

    let mut saved_again = Vec::new();
    Document::load_mem(&pdf).unwrap().save_to(&mut saved_again).unwrap();
    let stamp = pades::verify(&pdf, &TrustedCas::default()).timestamp.unwrap().to_string();
    let year = |year: &str| hex::encode([b"\x18\x0F", year.as_bytes()].concat());
    let backdated = replaced(&pdf, year(&stamp[..4]).as_bytes(), year("2001").as_bytes());
    for (pdf, flags, code, status) in [
        (&pdf, "", 0, "intact"),
        (&[b"\r\n", &pdf[..], b"\r\n"].concat(), "--seal-ca ca.pem", 0, "trusted"),
        (&pdf, "--seal-ca other.pem", 4, "untrusted"),
        (&plain, "", 0, "none"),
        (&plain, "--seal-ca ca.pem", 4, "none"),
        (&saved_again, "", 4, "broken"),
        (&pdf[..pdf.len() - 7].to_vec(), "", 4, "broken"),
        (&backdated, "", 4, "broken"),
    ] {
        let (found_code, report) = posted.verify(pdf, flags);
        assert_eq!(
            (found_code, &report["seal"]["status"], &report["valid"]),
            (code, &status.into(), &true.into()),
            "{report}"
        );
    }
    posted.write("given", &plain);
    let text = posted.fairpost("verify given").expect(0);
    assert!(text.contains("\nvotes     passed") && !text.contains("\ncertificate "), "{text}");
    assert_eq!(posted.verify(&plain, "").1["steps"][3]["name"], "certificate");
    posted.write("given", &pdf);
    let verify_years_later = |flags: &str| {
        let line = format!("-f +4000d {} verify {flags} given", env!("CARGO_BIN_EXE_fairpost"));
        run(&posted.folder, "faketime", &line)
    };
    for (flags, code) in [("--seal-ca ca.pem", 4), ("", 0)] {
        let output = verify_years_later(flags);
        assert!(
            output.code == code && output.stdout.contains("the PDF's seal has expired"),
            "{}",
            output.stdout
        );
        assert_eq!(output.stderr.contains("leave out --seal-ca"), code == 4, "{}", output.stderr);
    }
    let report: serde_json::Value =
        serde_json::from_str(&verify_years_later("-o json --seal-ca ca.pem").stdout).unwrap();
    assert!(report["seal"]["status"] == "trusted" && report["seal"]["expired"] == true, "{report}");
    assert_eq!(posted.verify(&pdf[..pdf.len() / 3], "").0, 4);
    assert_eq!(posted.verify(&posted.posting.to_bytes(), "--seal-ca ca.pem").0, 64);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs the openssl command"]
async fn outages_differ_from_misconfiguration() {
    let posted = PostedMail::new().await;
    let (pki, pdf, tsa) =
        (Pki::start(&posted.folder).await, unsealed_pdf(&posted), TimestampServer::start().await);
    for (name, options) in
        [("ocsp", "-extensions ocsp"), ("crl", "-extensions crl"), ("down", "-extensions down")]
    {
        pki.issue(name, P256, options);
    }
    pki.issue("expired", P256, "-extensions ocsp -startdate 20200101000000Z -enddate 20210101000000Z");
    let seal_fails = async |signer: PdfSigner, is_temporary: bool, cause: &str| {
        let error = signer.seal(pdf.clone()).await.unwrap_err();
        assert!(error.is_temporary() == is_temporary && error.to_string().contains(cause), "{error:?}");
    };
    tsa_signer(&pki, "down", "tsa").without_revocation_data().check().await.unwrap();
    seal_fails(
        tsa_signer(&pki, "down", "replay").without_revocation_data(),
        true,
        "the time stamp is for other data",
    )
    .await;
    seal_fails(tsa_signer(&pki, "down", "tsa"), true, "the OCSP responder").await;
    seal_fails(tsa_signer(&pki, "ocsp", "html"), true, "not an RFC 3161 response").await;
    seal_fails(tsa_signer(&pki, "ocsp", "typo"), false, "HTTP 404").await;
    seal_fails(tsa_signer(&pki, "expired", "tsa"), false, "expired at 2021-01-01").await;
    for name in ["ocsp", "crl"] {
        pki.openssl(&format!("ca -config openssl.cnf -revoke {name}.pem"));
        seal_fails(tsa_signer(&pki, name, "tsa"), false, "is revoked").await;
    }

    let signer = pdf_signer(&pki, "down").with_timestamps(tsa.url()).unwrap().without_revocation_data();
    tsa.set_down(true);
    seal_fails(signer.clone(), true, "HTTP 503").await;
    tsa.set_down(false);
    for offset in [-7200, 7200] {
        tsa.set_clock_offset(offset);
        seal_fails(signer.clone(), true, "this machine's clock says").await;
    }
    tsa.set_clock_offset(0);
    assert_eq!(
        pades::verify(&signer.seal(pdf.clone()).await.unwrap(), &TrustedCas::default()).status,
        Status::Intact
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs pyHanko"]
async fn seals_made_by_pyhanko_are_judged() {
    let posted = PostedMail::new().await;
    let (pki, tsa) = (Pki::start(&posted.folder).await, TimestampServer::start().await);
    pki.issue("valid", RSA, "-extensions ocsp");
    pki.issue("expired", P256, "-extensions ocsp -startdate 20200101000000Z -enddate 20210101000000Z");
    posted.write("plain.pdf", unsealed_pdf(&posted));
    for (name, offset, status, cause) in [
        ("valid", 0, Status::Trusted, ""),
        ("valid", 86_400, Status::Broken, "signature's time stamp says"),
        ("expired", 0, Status::Broken, "signer's certificate was expired"),
    ] {
        tsa.set_clock_offset(offset);
        let key = format!("pemder --key {name}.key --cert {name}.pem --no-pass plain.pdf out.pdf");
        pyhanko(
            &posted,
            &format!("sign addsig --field Seal --use-pades --timestamp-url {} {key}", tsa.url()),
        )
        .expect(0);
        let report =
            pades::verify(&posted.read("out.pdf"), &TrustedCas::from_pem(&pki.read("ca.pem")).unwrap());
        assert!(
            report.status == status && report.problem.as_deref().unwrap_or_default().contains(cause),
            "{report:?}"
        );
        assert!(!report.is_timestamp_trusted);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs the openssl command"]
async fn key_files_are_read_as_saved() {
    let folder = tempfile::tempdir().unwrap();
    let pki = Pki::start(folder.path()).await;
    for (name, key) in [("rsa", RSA), ("p256", P256)] {
        pki.issue(name, key, "-extensions ocsp");
        pki.openssl(&format!("pkey -in {name}.key -traditional -out old.key"));
        let key = PdfSigningKey::from_pem(&format!("\u{FEFF}{}", pki.read("old.key").replace('\n', "\r\n")))
            .unwrap();
        let root_first = pki.read("ca.pem") + &pki.read(&format!("{name}.pem"));
        PdfSigner::new(key.clone(), &root_first).unwrap().check().await.unwrap();
        assert_has(
            &PdfSigner::new(key, &pki.read("tsa.chain")).unwrap_err().to_string(),
            &["does not belong to the key"],
        );
    }
    pki.openssl("pkey -in p256.key -aes128 -passout pass:secret -out encrypted.key");
    pki.openssl("genpkey -algorithm ed25519 -out ed25519.key");
    for (file, cause) in
        [("encrypted.key", "is encrypted"), ("ed25519.key", "neither RSA"), ("ca.pem", "no PRIVATE KEY")]
    {
        assert_has(&PdfSigningKey::from_pem(&pki.read(file)).unwrap_err().to_string(), &[cause]);
    }
}
