//! PDFs that are built to keep a reader busy.

use fairpost::certificate::{self, ReadError};

use super::{attached, keep};

/// An object stream whose 90,000 objects are all the same array of a megabyte.
fn repeated_object() -> Vec<u8> {
    let index: String = (10..90_010).map(|number| format!("{number} 0 ")).collect();
    let content = format!("{index}[{}", "0 ".repeat(500_000));
    let (first, length) = (index.len(), content.len());
    let stream = format!(
        "2 0 obj<</Type/ObjStm/N 90000/First {first}/Length {length}>>stream\n{content}\nendstream endobj\n"
    );
    with_table(&stream, 1)
}

/// A table whose 90,000 entries all point at one array of a megabyte.
fn repeated_offset() -> Vec<u8> {
    with_table(&format!("2 0 obj[{}\nendobj\n", "0 ".repeat(500_000)), 90_000)
}

/// No table, and 200,000 objects that begin a string which never ends.
fn unterminated() -> Vec<u8> {
    let objects: String = (2..200_002).map(|number| format!("{number} 0 obj<</A(\n")).collect();
    format!("{HEAD}{objects}trailer<</Root 1 0 R>>\n%%EOF\n").into_bytes()
}

const HEAD: &str = "%PDF-1.7\n1 0 obj<</Type/Catalog>>endobj\n";

fn with_table(object: &str, entries: usize) -> Vec<u8> {
    let table = format!(
        "0000000000 65535 f \n0000000009 00000 n \n{}",
        format!("{:010} 00000 n \n", HEAD.len()).repeat(entries)
    );
    let (size, start) = (entries + 2, HEAD.len() + object.len());
    format!(
        "{HEAD}{object}xref\n0 {size}\n{table}trailer<</Size {size}/Root 1 0 R>>\nstartxref\n{start}\n%%EOF\n"
    )
    .into_bytes()
}

#[test]
fn slow_pdfs_are_refused() {
    let mut stopped = 0;
    for (place, pdf) in [repeated_object(), repeated_offset(), unterminated(), attached(&repeated_offset())]
        .iter()
        .enumerate()
    {
        keep(&format!("slow-{place}"), pdf);
        stopped += usize::from(matches!(certificate::read(pdf.as_slice()).unwrap_err(), ReadError::TooSlow));
    }
    assert!(stopped > 0, "none of these is slow any more: find one that is, or remove the time limit");
}
