//! Tests that PDFs crafted to exhaust the parser's CPU time are rejected.

use fairpost::delivery_certificate::{self, ReadError};

use super::{mail_with_attachment, save_for_inspection};

/// An object stream whose 90,000 objects are all the same array of a megabyte.
fn repeated_object() -> Vec<u8> {
    let index: String = (10..90_010).map(|number| format!("{number} 0 ")).collect();
    let content = format!("{index}[{}", "0 ".repeat(500_000));
    let (first, length) = (index.len(), content.len());
    let stream = format!(
        "2 0 obj<</Type/ObjStm/N 90000/First {first}/Length {length}>>stream\n{content}\nendstream endobj\n"
    );
    let table = format!("0000000000 65535 f \n0000000009 00000 n \n{:010} 00000 n \n", PDF_HEAD.len());
    let start = PDF_HEAD.len() + stream.len();
    format!("{PDF_HEAD}{stream}xref\n0 3\n{table}trailer<</Size 3/Root 1 0 R>>\nstartxref\n{start}\n%%EOF\n")
        .into_bytes()
}

/// No cross-reference table, and 200,000 objects that begin a string which never ends.
fn unterminated_strings() -> Vec<u8> {
    let objects: String = (2..200_002).map(|number| format!("{number} 0 obj<</A(\n")).collect();
    format!("{PDF_HEAD}{objects}trailer<</Root 1 0 R>>\n%%EOF\n").into_bytes()
}

const PDF_HEAD: &str = "%PDF-1.7\n1 0 obj<</Type/Catalog>>endobj\n";

#[test]
fn slow_pdfs_are_refused() {
    for (name, pdf) in
        [("slow.pdf", unterminated_strings()), ("slow.eml", mail_with_attachment(&repeated_object()))]
    {
        save_for_inspection(name, &pdf);
        let read = delivery_certificate::read(pdf.as_slice());
        assert!(matches!(read, Err(ReadError::TooSlow)), "{name}: {read:?}");
    }
}
