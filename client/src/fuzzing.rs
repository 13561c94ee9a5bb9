//! Fuzzes the readers of drafts and of files as people save them. `tests/promises/fuzzing.rs` has the other targets.

use std::io::{self, Cursor};

use fairpost_hostile::{Target, run};
use fairpost_proto::ids::ExchangeId;

use crate::evidence::content_proof;
use crate::messages::draft::Draft;
use crate::messages::{address, file_import};
use crate::pki::certificates;

const SMIME: &[u8] = include_bytes!("../../tests/corpus/smime/valid-der");

#[test]
fn drafts() {
    let ben = address::read("ben@example.net").unwrap();
    let draft = Target::lenient("draft", move |mail| {
        let Ok(mut draft) = Draft::read(Cursor::new(mail)) else { return };
        draft.warnings(&ben);
        assert!(io::copy(&mut draft, &mut io::sink()).unwrap() <= mail.len() as u64);
    });
    run(vec![
        draft
            .seed("From: anna@example.org\r\nTo: \"B\" <ben@example.net>, g: (c) d@example.net;\r\nBcc: e@example.net")
            .seed("From a\nBcc: a,\n b\nContent-Type: multipart/mixed; boundary=b\n\n--b\n\ntext\n--b--\n")
            .dictionary(b"\nBcc: a@b|\nTo: a@b|, a@b|\n--b\n|\nContent-Type: message/rfc822\n\n")
            // The parsed fields of a header, of which at most 1 MiB is kept.
            .memory(128, 1 << 20)
            .slow(),
        Target::lenient("typed-address", |typed| address::read(&String::from_utf8_lossy(typed)))
            .seed("Ben <ben@bücher.example>")
            .dictionary(b"xn--|mailto:|@|.")
            .memory(32, 1 << 20)
            .slow(),
    ]);
}

#[test]
fn saved_files() {
    let attached =
        |content: &[u8]| [b"From: a@b\nContent-Type: application/octet-stream\n\n", content].concat();
    let read = |file: &[u8]| {
        (file_import::text(file).is_ok(), content_proof::find(file, ExchangeId::new([7; 32])).is_ok())
    };
    let certificates = |file: &[u8]| {
        drop(certificates::read_request(file));
        drop(certificates::read_revocation_list(file));
        certificates::CertificateBundle::read(file)
    };
    run(vec![
        Target::lenient("saved-file", read)
            .seed(attached(include_bytes!("../../tests/corpus/tnef/valid-files")))
            .seed(attached(include_bytes!("../../tests/corpus/smime/valid-streamed")))
            .seed(attached(SMIME))
            .seed(attached(&[content_proof::MAGIC, &[7; 80]].concat()))
            .seed(*b"\xff\xfea\0\r\0\n\0")
            .memory(16, 2 << 20)
            .slow(),
        Target::new("certificate-file", certificates).seed(SMIME).places(&[""]).memory(32, 2 << 20).slow(),
    ]);
}
