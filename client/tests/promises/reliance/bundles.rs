//! `fairpost verify` on edited pages, and on several files at once.

use fairpost::internal::evidence_bundle::EvidenceBundle;
use serde_json::Value;

use super::*;

const INPUTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/verify-page/test/inputs");

#[test]
fn edited_pages_are_marked_beside_the_verdict() {
    let (code, table) = run_verify(INPUTS.as_ref(), "--cluster court.trust edited.pdf");
    let next_line = table.lines().skip_while(|line| !line.starts_with("Verdict")).nth(1).unwrap();
    assert!(code == 0 && next_line.contains("NOT AUTHENTICATED"), "{table}");
    assert!(table.contains("\nSubject ") && table.contains("\"invoice.pdf\", "), "{table}");
}

#[test]
fn files_about_one_mail_are_verified_together() {
    let (directory, mut bundle) = (tempfile::tempdir().unwrap(), EvidenceBundle::default());
    let path = |name: &str| directory.path().join(name);
    for name in ["court.trust", "both.eml", "sealed.pdf"] {
        fs::copy(Path::new(INPUTS).join(name), path(name)).unwrap();
    }
    bundle.add(fs::File::open(path("both.eml")).unwrap()).unwrap();
    fs::write(path("one"), &bundle.pdfs[0]).unwrap();
    fs::write(path("other"), &bundle.pdfs[1]).unwrap();
    fs::write(path("changed"), [&bundle.pdfs[0][..], b"% changed"].concat()).unwrap();
    let verify =
        |files: &str| run_verify(directory.path(), &format!("-o json --cluster court.trust {files}"));
    for files in ["both.eml", "one other", "other one"] {
        let (code, json) = verify(files);
        let json: Value = serde_json::from_str(&json).unwrap();
        assert!(code == 0 && json["claim"] == "verdict" && json["commitment"]["valid"] == true, "{json}");
        assert!(
            json["mail"]["subject"].is_string() && json["other_seals"][0]["status"] == "intact",
            "{json}"
        );
    }
    for (files, code) in
        [("changed other", 4), ("other changed", 4), ("one court.trust", 4), ("one sealed.pdf", 1)]
    {
        assert_eq!(verify(files).0, code, "{files}");
    }
}
