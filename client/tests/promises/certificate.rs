//! Tests the PDF delivery certificate: its text, its embedded files, and how `fairpost verify` treats it after it has
//! been mailed, printed or saved again.

use std::fs;
use std::io::{Cursor, Write as _};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fairpost::SealedMail;
use fairpost::delivery_certificate::{self, Certificate, Contents, Language, ReadError};
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::{MAIL, MockCluster};
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_proto::proof::{Claim, Proof};
use lopdf::{
    Document, EncryptionState, EncryptionVersion, IncrementalDocument, Object, Permissions, SaveOptions,
    Stream, dictionary,
};

use crate::workdir::fairpost_command;

const NO_POPPLER: &str = "this needs poppler-utils, which tools/setup installs";

const VERDICTS: [Verdict; 4] = [Verdict::Released, Verdict::Refused, Verdict::Expired, Verdict::Withdrawn];

/// A sealed mail with a proof of its verdict.
struct DecidedMail {
    world: Arc<MockCluster>,
    sealed: Vec<u8>,
    proof: Proof,
}

impl DecidedMail {
    fn new(verdict: Verdict) -> Self {
        Self::with_protocol(Protocol::Cmp2, verdict)
    }

    fn with_protocol(protocol: Protocol, verdict: Verdict) -> Self {
        let world = MockCluster::new();
        let (_, sealed) = world.seal(protocol);
        let parsed = SealedMail::read(sealed.as_slice()).unwrap();
        let proof = world.proof(&parsed, verdict, Claim::Verdict);
        Self { world, sealed, proof }
    }

    fn certificate(&self) -> Certificate<'_> {
        Certificate::new(&self.proof, &self.world.trust)
    }

    fn pdf(&self) -> Vec<u8> {
        self.certificate().write_with_mail(Cursor::new(&self.sealed)).unwrap()
    }

    /// Writes the delivery certificate, the proof and the sealed part, and returns their directory.
    fn write_files(&self, pdf: &[u8]) -> PathBuf {
        let folder = self.world.write_files();
        fs::write(folder.join("certificate.pdf"), pdf).unwrap();
        fs::write(folder.join("proof"), self.proof.to_bytes()).unwrap();
        fs::write(folder.join("sealed"), &self.sealed).unwrap();
        folder
    }

    fn run(&self, line: &str) -> Output {
        fairpost_command(self.world.folder.path(), line).stdin(Stdio::null()).output().unwrap()
    }

    /// Runs `fairpost verify` on `pdf`, and returns the exit code and standard error.
    fn verify(&self, pdf: &[u8]) -> (Option<i32>, String) {
        fs::write(self.world.folder.path().join("certificate.pdf"), pdf).unwrap();
        let output = self.run("verify --cluster cluster.trust certificate.pdf");
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    }

    fn contents(&self) -> Contents {
        delivery_certificate::read(self.pdf().as_slice()).unwrap().unwrap()
    }
}

/// The PDF's text, with whitespace collapsed.
fn page_text(pdf: &[u8]) -> String {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(pdf).unwrap();
    let text = Command::new("pdftotext").arg("-raw").arg(file.path()).arg("-").output().expect(NO_POPPLER);
    let text = String::from_utf8(text.stdout).unwrap();
    assert!(text.matches('\u{C}').count() <= 2, "at most one sheet: {text}");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Removes the embedded files, as printing to a file does.
fn printed_to_file(pdf: &[u8]) -> Vec<u8> {
    let mut document = Document::load_mem(pdf).unwrap();
    let catalog = document.catalog_mut().unwrap();
    for name in ["Names", "AF"] {
        catalog.remove(name.as_bytes());
    }
    document.prune_objects();
    document.into_bytes()
}

#[test]
#[ignore = "system, ci: needs Poppler"]
fn the_page_says_what_was_proved() {
    let headings = [
        (Verdict::Released, ["Delivered", "Zugestellt", "Consegnata"]),
        (Verdict::Refused, ["Refused", "Annahme verweigert", "Rifiutata"]),
        (
            Verdict::Expired,
            ["Not accepted in time", "Nicht rechtzeitig angenommen", "Non accettata in tempo"],
        ),
        (Verdict::Withdrawn, ["Withdrawn", "Zurückgezogen", "Ritirata"]),
    ];
    for (verdict, headings) in headings {
        let mail = DecidedMail::new(verdict);
        for (language, heading) in Language::ALL.iter().zip(headings) {
            let pdf = mail.certificate().language(*language).write().unwrap();
            let page = page_text(&pdf);
            let recipient_has_signed = matches!(verdict, Verdict::Released | Verdict::Refused);
            // The recipient's CA is known only from a message that the recipient has signed.
            assert_eq!(page.matches("Test CA").count(), if recipient_has_signed { 3 } else { 2 }, "{page}");
            for expected in
                [heading, "sender@example.org", "recipient@example.org", "n1, n2, n3", "fairpost verify"]
            {
                assert!(page.contains(expected), "{expected} is missing: {page}");
            }
            let without_spaces = page.replace(' ', "");
            let exchange = mail.proof.certificate.leaf().exchange.to_string();
            assert!(
                without_spaces.contains(&exchange)
                    && without_spaces.contains(&mail.world.trust.cluster().to_string())
            );
            assert!(!page.contains("Grüße"), "{page}");
        }
    }
    let mail = DecidedMail::new(Verdict::Released);
    let page = page_text(&mail.certificate().subject("Kündigung zum 31. März").write().unwrap());
    assert!(page.contains("(as the sender states it; not proved) Kündigung zum 31. März"), "{page}");
}

#[test]
#[ignore = "system, ci: needs Poppler"]
fn any_subject_fits_on_the_page() {
    let mail = DecidedMail::new(Verdict::Expired);
    let all: Vec<char> = (0..=0xFFFF).filter_map(char::from_u32).collect();
    let mut subjects: Vec<String> = all.chunks(400).map(|chunk| chunk.iter().collect()).collect();
    subjects.extend([
        String::new(),
        "x".repeat(100_000),
        "Bcc: a\r\n\r\n<script>".to_owned(),
        "📨 書留 ".repeat(50),
        "e\u{301}\u{302}\u{20DD}".repeat(30),
        "\u{202E}gnp.exe\u{0}\u{FEFF}\u{FFFE}\u{E000}".to_owned(),
    ]);
    for subject in subjects {
        let pdf = mail.certificate().subject(&subject).write();
        assert!(pdf.is_ok(), "{subject:?}: {pdf:?}");
    }
}

#[test]
fn the_same_proof_makes_the_same_file() {
    let mail = DecidedMail::new(Verdict::Released);
    assert!(mail.pdf() == mail.pdf());
}

#[test]
fn invalid_proofs_get_no_certificate() {
    let (mail, other) = (DecidedMail::new(Verdict::Released), DecidedMail::new(Verdict::Released));
    assert!(Certificate::new(&mail.proof, &other.world.trust).write().is_err());
    assert!(mail.certificate().write_with_mail(Cursor::new(&other.sealed)).is_err());
    let fraud = Proof { claim: Claim::Fraud, ..mail.proof.clone() };
    assert!(matches!(
        Certificate::new(&fraud, &mail.world.trust).write(),
        Err(delivery_certificate::Error::Fraud)
    ));
}

#[test]
#[ignore = "system, ci: needs Poppler"]
fn pdfdetach_takes_the_files_out() {
    let mail = DecidedMail::new(Verdict::Released);
    let folder = mail.write_files(&mail.pdf());
    let detached = Command::new("pdfdetach")
        .args(["-saveall", "certificate.pdf"])
        .current_dir(&folder)
        .status()
        .expect(NO_POPPLER);
    assert!(detached.success());
    assert!(fs::read(folder.join("proof.cbor")).unwrap() == mail.proof.to_bytes());
    assert!(fs::read(folder.join("message.fairpost")).unwrap() == mail.sealed);
}

#[test]
fn verify_treats_a_certificate_as_proof_and_mail() {
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        for verdict in VERDICTS {
            let mail = DecidedMail::with_protocol(protocol, verdict);
            mail.write_files(&mail.pdf());
            fs::write(mail.world.folder.path().join("bare.pdf"), mail.certificate().write().unwrap())
                .unwrap();
            for (pdf, plain_files) in [("certificate.pdf", "proof --mail sealed"), ("bare.pdf", "proof")] {
                for format in ["table", "json"] {
                    let verify =
                        |files| mail.run(&format!("verify --cluster cluster.trust -o {format} {files}"));
                    let (found, expected) = (verify(pdf), verify(plain_files));
                    let stderr = String::from_utf8(found.stderr).unwrap();
                    assert_eq!(found.status.code(), expected.status.code(), "{stderr}");
                    let (found, expected) = (
                        String::from_utf8(found.stdout).unwrap(),
                        String::from_utf8(expected.stdout).unwrap(),
                    );
                    // The seal comes last, and only a PDF can have one.
                    let (proof, seal) =
                        found.split_once(if format == "json" { "\"seal\": " } else { "\nSeal " }).unwrap();
                    assert!(seal.contains("none"), "{seal}");
                    let proof: String =
                        proof.split_inclusive('\n').filter(|line| !line.starts_with("Pages ")).collect();
                    assert_eq!(expected.trim_end_matches("\"seal\": null\n}\n"), proof);
                    assert!(stderr.contains("The printed page is ignored"), "{stderr}");
                }
            }
        }
    }
}

#[test]
fn verify_writes_the_mail_inside() {
    let mail = DecidedMail::new(Verdict::Released);
    let folder = mail.write_files(&mail.pdf());
    let verify = "verify --cluster cluster.trust --output shown.eml";
    assert_eq!(mail.run(&format!("{verify} certificate.pdf")).status.code(), Some(0));
    assert!(fs::read(folder.join("shown.eml")).unwrap() == MAIL);
    fs::write(folder.join("bare.pdf"), mail.certificate().write().unwrap()).unwrap();
    for without_mail in ["proof", "bare.pdf"] {
        assert_eq!(mail.run(&format!("{verify} {without_mail}")).status.code(), Some(64));
    }
    let in_place = mail.run("verify --cluster cluster.trust --output certificate.pdf certificate.pdf");
    assert_eq!(in_place.status.code(), Some(64));
}

/// The forms in which viewers and other programs save a PDF.
fn resaved_variants(pdf: &[u8]) -> Vec<(&'static str, Vec<u8>)> {
    let saved = |save: &dyn Fn(&mut Document, &mut Vec<u8>)| {
        let (mut document, mut bytes) = (Document::load_mem(pdf).unwrap(), Vec::new());
        save(&mut document, &mut bytes);
        bytes
    };
    let mut commented = IncrementalDocument::load_from(pdf).unwrap();
    commented
        .new_document
        .add_object(dictionary! { "Type" => "Annot", "Contents" => Object::string_literal("seen") });
    let mut with_comment = Vec::new();
    commented.save_to(&mut with_comment).unwrap();
    let moved = [b"\r\n".as_slice(), pdf].concat();
    let without_table = pdf.rsplitn(2, |byte| *byte == b's').last().unwrap().to_vec();
    vec![
        ("as it was", pdf.to_vec()),
        ("anew", saved(&|document, bytes| document.save_to(bytes).unwrap())),
        (
            "compressed",
            saved(&|document, bytes| {
                document.compress();
                document.save_modern(bytes).unwrap();
            }),
        ),
        (
            "with other numbers",
            saved(&|document, bytes| {
                document.renumber_objects_with(5000);
                let options = SaveOptions::builder().use_object_streams(true).use_xref_streams(true).build();
                document.save_with_options(bytes, options).unwrap();
            }),
        ),
        ("with a comment", with_comment),
        ("behind an empty line", moved),
        ("without its last line", without_table),
        ("protected against changes", encrypted(pdf, "")),
    ]
}

fn encrypted(pdf: &[u8], password: &str) -> Vec<u8> {
    let mut document = Document::load_mem(pdf).unwrap();
    let version = EncryptionVersion::V2 {
        document: &document,
        owner_password: "owner",
        user_password: password,
        key_length: 128,
        permissions: Permissions::PRINTABLE,
    };
    let state = EncryptionState::try_from(version).unwrap();
    document.encrypt(&state).unwrap();
    let mut bytes = Vec::new();
    document.save_to(&mut bytes).unwrap();
    bytes
}

#[test]
fn a_certificate_verifies_after_it_was_saved_again() {
    let mail = DecidedMail::new(Verdict::Released);
    let expected = mail.contents();
    assert!(expected.proof == mail.proof.to_bytes());
    assert!(expected.sealed.as_ref() == Some(&mail.sealed));
    for (variant, pdf) in resaved_variants(&mail.pdf()) {
        let found = delivery_certificate::read(pdf.as_slice());
        assert!(matches!(&found, Ok(Some(found)) if *found == expected), "{variant}: {:?}", found.err());
    }
}

#[test]
fn a_certificate_verifies_inside_a_saved_mail() {
    let mail = DecidedMail::new(Verdict::Released);
    let base64_lines = |bytes: &[u8]| {
        let text = STANDARD.encode(bytes);
        let lines: Vec<&str> =
            text.as_bytes().chunks(76).map(|line| std::str::from_utf8(line).unwrap()).collect();
        lines.join("\r\n")
    };
    let (pdf, other) = (base64_lines(&mail.pdf()), base64_lines(&printed_to_file(&mail.pdf())));
    let part = |name: &str, base64: &str| {
        format!(
            "--b\r\nContent-Type: application/pdf; name=\"{name}\"\r\nContent-Transfer-Encoding: base64\r\n\r\n{base64}\r\n"
        )
    };
    let header = "Subject: Re: x\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n";
    let eml = format!("{header}{}{}--b--\r\n", part("bill.pdf", &other), part("certificate.pdf", &pdf));
    let quoted: String = pdf.lines().map(|line| format!("> {line}\n")).collect();
    mail.write_files(b"");
    for saved in [eml.clone(), pdf.clone(), quoted, format!("\u{FEFF}{eml}")] {
        let (code, stderr) = mail.verify(saved.as_bytes());
        assert_eq!(code, Some(0), "{stderr}");
    }
    let without_certificate = format!("{header}{}--b--\r\n", part("bill.pdf", &other));
    let (code, stderr) = mail.verify(without_certificate.as_bytes());
    assert!(code == Some(4) && stderr.contains("this PDF has no embedded proof"), "{stderr}");
}

#[test]
fn verify_says_what_is_wrong_with_a_pdf() {
    let mail = DecidedMail::new(Verdict::Released);
    mail.write_files(b"");
    let pdf = mail.pdf();
    let mut two_proofs = Document::load_mem(&pdf).unwrap();
    let other = DecidedMail::new(Verdict::Refused).proof.to_bytes();
    let file = two_proofs.add_object(Stream::new(dictionary! {}, other));
    two_proofs.add_object(dictionary! { "Type" => "Filespec", "EF" => dictionary! { "F" => file } });
    let half = pdf.len() / 2;
    for (pdf, code, expected) in [
        (printed_to_file(&pdf), 4, "this PDF has no embedded proof"),
        (encrypted(&pdf, "secret"), 4, "protected with a password"),
        (pdf.get(..half).unwrap().to_vec(), 4, "damaged, or its end is missing"),
        (two_proofs.into_bytes(), 1, "the file contains 2 delivery certificates"),
    ] {
        let (found, stderr) = mail.verify(&pdf);
        assert!(found == Some(code) && stderr.contains(expected), "{found:?}: {stderr}");
    }
    let json = mail.run("verify -o json --cluster cluster.trust certificate.pdf");
    assert_eq!(json.status.code(), Some(1));
}

#[test]
fn a_decompression_bomb_is_refused() {
    let mail = DecidedMail::new(Verdict::Released);
    let mut bomb = Document::load_mem(&mail.pdf()).unwrap();
    for _ in 0..40 {
        let mut stream =
            Stream::new(dictionary! { "Type" => "ObjStx", "N" => 0, "First" => 0 }, vec![b' '; 3 << 20]);
        stream.compress().unwrap();
        bomb.add_object(stream);
    }
    // `lopdf` would not write a stream of type ObjStm, so the type is corrected in the bytes.
    let mut bomb = bomb.into_bytes();
    while let Some(offset) = bomb.windows(6).position(|name| name == b"ObjStx") {
        bomb.splice(offset..offset + 6, *b"ObjStm");
    }
    let many_objects = {
        let mut many_objects = Document::load_mem(&mail.pdf()).unwrap();
        for _ in 0..100_000 {
            many_objects.add_object(Object::Null);
        }
        many_objects.into_bytes()
    };
    for pdf in [bomb, many_objects] {
        let read = delivery_certificate::read(pdf.as_slice());
        assert!(matches!(read, Err(ReadError::TooLarge)), "{:?}", read.err());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn proof_makes_a_certificate() {
    let mail = DecidedMail::new(Verdict::Released);
    let _nodes = mail.world.serve([Honest; 4]);
    let folder = mail.write_files(b"");
    let run = |line: &str, code: i32| {
        let output = tokio::task::block_in_place(|| mail.run(line));
        assert_eq!(output.status.code(), Some(code), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    };
    run("open --identity recipient.id --cluster cluster.trust --output mail.eml sealed", 0);
    let proof = "proof --identity sender.id --cluster cluster.trust";
    let pdf = run(&format!("{proof} --pdf --language it --subject Disdetta sealed"), 0);
    let page = page_text(&pdf);
    assert!(page.contains("Consegnata") && page.contains("Disdetta"), "{page}");
    fs::write(folder.join("certificate.pdf"), pdf).unwrap();
    run("verify --cluster cluster.trust certificate.pdf", 0);
    run(&format!("{proof} --pdf --without-content --output closed.pdf sealed"), 0);
    run("verify --cluster cluster.trust closed.pdf", 5);
    run(&format!("{proof} --subject x sealed"), 64);
    run(&format!("{proof} --pdf --language tlh sealed"), 64);
}

trait IntoBytes {
    fn into_bytes(self) -> Vec<u8>;
}

impl IntoBytes for Document {
    fn into_bytes(mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.save_to(&mut bytes).unwrap();
        bytes
    }
}
