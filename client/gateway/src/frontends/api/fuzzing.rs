//! Fuzzes the readers of uploads, and the list of a mail's files.

use std::io::Cursor;

use fairpost_hostile::{Target, run};
use fairpost_mime::mime::FileList;
use serde_json::Value;

use super::{large_json, upload};

const JSON: &str =
    r#"{"text": "\"content\": \\", "attachments": [{"content": "QUJD\/\u002BJD\r\nQQ==", "name": "a"}]}"#;
const FORM: &str = "--b\r\nContent-Disposition: form-data; name=mail\r\n\r\n{}\r\n--b\r\n\
                    Content-Disposition: form-data; name=file; filename=a.pdf\r\n\r\n%PDF\r\n--b--\r\n";

#[test]
fn uploads() {
    let json = Target::new("upload-json", |input| {
        let (rest, contents) = large_json::split(input, 12).map_err(|problem| problem.detail)?;
        let is_json = |bytes| serde_json::from_slice::<Value>(bytes).is_ok();
        assert!(is_json(input) == is_json(&rest) && (rest == input || !contents.is_empty()));
        Ok::<_, String>(())
    });
    let form = Target::new("upload-form", |input| {
        FileList::read(&mut Cursor::new(
            [b"Content-Type: multipart/mixed; boundary=b\r\n\r\n", input].concat(),
        ))
        .unwrap();
        upload::read_form(b"multipart/form-data; boundary=b", "/", Cursor::new(input))
            .map(drop)
            .map_err(|problem| problem.detail)
    });
    run(vec![
        json.seed(JSON)
            .dictionary(b"\\|\"|\\u|=|{|],")
            .places(&["JSON", "base64", "attachment"])
            .memory(128, 1 << 20)
            .slow(),
        form.seed(FORM)
            .dictionary(b"\r\n--b\r\n|name=mail")
            .places(&["form", "attachments"])
            .memory(128, 1 << 20)
            .slow(),
    ]);
}
