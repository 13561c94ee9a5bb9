//! Tests PDFs that others have added to after they were sealed, and saved PDFs against pyHanko.

use std::fs;

use fairpost::delivery_certificate;
use fairpost::pades::testing::TimestampServer;
use fairpost::pades::{self, Addition, Status, TrustedCas};
use lopdf::{Dictionary, Document, IncrementalDocument, Object, ObjectId, Stream, dictionary};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::seal::{pyhanko_levels, python};
use super::{assert_has, replaced, run};

/// The length of the sealed revision of `ltv.pdf` and `countersigned.pdf`, and some of its objects.
const SEALED_LENGTH: usize = 104_811;
const PAGE: ObjectId = (119, 0);
const CONTENT: ObjectId = (120, 0);
const PROOF: ObjectId = (123, 0);
const INFO: ObjectId = (129, 0);
const CATALOG: ObjectId = (131, 0);
const SEAL_FIELD: ObjectId = (133, 0);

fn copy_sample_pdfs() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for file in
        fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/verify-page/test/inputs/seals")).unwrap().flatten()
    {
        fs::copy(file.path(), folder.path().join(file.file_name())).unwrap();
    }
    folder
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs pyHanko"]
async fn sealed_revisions_are_judged_as_by_pyhanko() {
    let folder = copy_sample_pdfs();
    let verify = |line: String| run(folder.path(), env!("CARGO_BIN_EXE_fairpost"), &format!("verify {line}"));
    let read = |name: &str| fs::read(folder.path().join(name)).unwrap();
    let cases = [
        ("p521-ca.pdf", 0, "trusted", json!([])),
        ("critical-policy.pdf", 0, "trusted", json!([])),
        ("tsa-leaf-only.pdf", 0, "intact", json!([])),
        ("ltv.pdf", 0, "trusted", json!(["validation data"])),
        ("countersigned.pdf", 4, "amended", json!(["signature"])),
    ];
    let levels = pyhanko_levels(folder.path(), "roots.pem", &cases.each_ref().map(|case| case.0));
    for ((name, code, status, additions), level) in cases.into_iter().zip(levels) {
        // Without a trusted time stamp, trust would end when the certificate expires.
        let roots = if status == "intact" { "" } else { "--seal-ca roots.pem" };
        let output = verify(format!("-o json {roots} --save-sealed saved.pdf {name}"));
        let seal = &serde_json::from_str::<Value>(&output.stdout).unwrap()["seal"];
        assert_eq!(
            (output.code, &seal["status"], &seal["additions"]),
            (code, &status.into(), &additions),
            "{name}: {seal}"
        );
        assert_eq!(seal["level"].as_str().unwrap_or("B-B"), level, "{name}");
        let length = if additions == json!([]) { read(name).len() } else { SEALED_LENGTH };
        assert!(read("saved.pdf") == read(name)[..length], "{name}");
    }
    let report = verify("countersigned.pdf".to_owned()).expect(4);
    assert_has(
        &report,
        &["sealed revision is intact", "signature (not covered by the seal)", "NOT AUTHENTICATED"],
    );
    assert!(!report.contains("broken"), "{report}");

    fs::write(folder.path().join("edited.pdf"), replaced(&read("ltv.pdf"), b"Fairpost", b"Fairpast"))
        .unwrap();
    assert_has(&verify("--save-sealed none.pdf edited.pdf".to_owned()).expect(4), &["broken"]);
    assert!(!folder.path().join("none.pdf").exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs pyHanko"]
async fn only_archival_additions_are_accepted() {
    let (folder, tsa) = (copy_sample_pdfs(), TimestampServer::start().await);
    fs::write(folder.path().join("stamp.py"), include_str!("stamp.py")).unwrap();
    run(folder.path(), python(), &format!("stamp.py {} ltv.pdf", tsa.url())).expect(0);
    run(folder.path(), env!("CARGO_BIN_EXE_fairpost"), "verify --seal-ca roots.pem ltv.pdf").expect(0);
    let pdf = fs::read(folder.path().join("ltv.pdf")).unwrap();
    let (document, no_cas) = (Document::load_mem(&pdf).unwrap(), TrustedCas::default());
    let with_object = |id: ObjectId, object: Object| {
        let (mut update, mut bytes) = (IncrementalDocument::load_from(pdf.as_slice()).unwrap(), Vec::new());
        update.new_document.set_object(id, object);
        update.new_document.max_id += 1;
        update.save_to(&mut bytes).unwrap();
        bytes
    };
    let with_entry = |id: ObjectId, key: &str, value: Object| {
        let mut dictionary = document.get_dictionary(id).unwrap().clone();
        dictionary.set(key, value);
        with_object(id, dictionary.into())
    };
    let report = pades::verify(&with_entry(INFO, "Producer", Object::string_literal("Archive")), &no_cas);
    assert_eq!(
        (report.status, report.additions),
        (Status::Intact, vec![Addition::ValidationData, Addition::Timestamp])
    );

    let annotations = document.get_dictionary(PAGE).unwrap().get(b"Annots").unwrap().as_array().unwrap();
    let (stamp, new) = (annotations[2].as_reference().unwrap(), (document.max_id + 1, 0));
    let token = document.get_dictionary(stamp).unwrap().get(b"V").unwrap().as_reference().unwrap();
    let area = || Object::from([0, 0, 500, 500].map(Object::Integer).to_vec());
    let stream = |dictionary: Dictionary| Object::from(Stream::new(dictionary, b"q Q".to_vec()));
    let comment = [dictionary! { "Subtype" => "FreeText", "Rect" => area() }.into()];
    let end = &pdf[pdf.windows(9).rposition(|word| word == b"startxref").unwrap()..];
    let offset_of = |id: ObjectId| {
        let header = format!("\n{} 0 obj", id.0);
        pdf.windows(header.len()).rposition(|bytes| bytes == header.as_bytes()).unwrap() + 1
    };
    let with_revision = |body: &str, table: String| {
        let trailer = format!("<</Size 901/Root 131 0 R/Info 129 0 R/Prev {}>>", document.xref_start);
        let end = format!("trailer\n{trailer}\nstartxref\n{}\n%%EOF\n", pdf.len() + body.len());
        [&pdf[..], format!("{body}xref\n{table}{end}").as_bytes()].concat()
    };
    // The table frees an object, and lists its bytes under another number.
    let with_disguised_object = |id: ObjectId| {
        with_revision("", format!("{} 1\n0000000000 00001 f \n900 1\n{:010} 00000 n \n", id.0, offset_of(id)))
    };
    let listed_twice = with_revision(
        &format!("null {} 0 obj <</Length 3>>\nstream\nq Q\nendstream\nendobj\n", CONTENT.0),
        [pdf.len() + 5, offset_of(CONTENT)]
            .map(|at| format!("{} 1\n{at:010} 00000 n \n", CONTENT.0))
            .concat(),
    );
    let unknown = replaced(&with_entry(PAGE, "CropBox", area()), b"CAdES.detached", b"CAdES.whatever");
    assert_eq!(pades::verify(&unknown, &no_cas).status, Status::Broken);
    for (name, changed) in [
        ("content listed twice", listed_twice),
        ("disguised content", with_disguised_object(CONTENT)),
        ("disguised field", with_disguised_object(SEAL_FIELD)),
        ("unreadable table", [&pdf[..], b"xref\nnone\nstartxref\n7\n%%EOF\n"].concat()),
        ("removed seal", with_object((132, 0), dictionary! {}.into())),
        ("decoy seal", with_object(new, dictionary! { "Type" => "Sig", "ByteRange" => area() }.into())),
        ("page", with_object(CONTENT, stream(dictionary! {}))),
        ("proof", with_object(PROOF, stream(dictionary! {}))),
        ("hidden file", with_object(new, stream(dictionary! { "Type" => "EmbeddedFile" }))),
        ("crop", with_entry(PAGE, "CropBox", area())),
        ("comment", with_entry(PAGE, "Annots", [&annotations[..], &comment].concat().into())),
        ("script", with_entry(CATALOG, "OpenAction", dictionary! { "S" => "JavaScript" }.into())),
        ("title", with_entry(INFO, "Title", Object::string_literal("Refused"))),
        ("visible seal", with_entry(SEAL_FIELD, "Rect", area())),
        ("visible stamp", with_entry(stamp, "Rect", area())),
        ("stamp with an action", with_entry(stamp, "AA", dictionary! {}.into())),
        ("false stamp", with_entry(token, "ByteRange", area())),
        ("unlisted object", [&pdf[..], b"120 0 obj\nnull\nendobj\n", end].concat()),
        ("text", [&pdf[..], b"% a note"].concat()),
    ] {
        let report = pades::verify_sealed_revision(&changed, &no_cas);
        assert!(
            report.status == Status::Intact && report.additions.contains(&Addition::Other),
            "{name}: {report:?}"
        );
        assert_eq!(pades::verify(&changed, &no_cas).status, Status::Broken, "{name}");
        let [found, sealed] =
            [&changed[..], &pdf[..SEALED_LENGTH]].map(|pdf| delivery_certificate::read(pdf).unwrap());
        assert!(found == sealed, "{name}");
    }
}
