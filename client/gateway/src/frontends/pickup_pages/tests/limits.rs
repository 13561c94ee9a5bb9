//! Tests that pages stay small however large a mail is, and that they report what they omit.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::World;
use super::shown::{GIF, base64_part, multipart, part, read};
use crate::testing::mime::cms;

fn picture(size: usize) -> Vec<u8> {
    [GIF, &vec![0; size]].concat()
}

#[tokio::test]
async fn many_long_texts_are_cut() {
    let text = part("text/html", &format!("<p>{}</p>\r\n", "word ".repeat(100)).repeat(1200));
    let shown = World::new().await.show(multipart("mixed", &vec![text; 6])).await;
    assert!((1 << 20..3 << 20).contains(&shown.frame.bytes.len()));
    assert_eq!(shown.omissions(), [read("cut")]);
}

#[tokio::test]
async fn data_urls_do_not_count_as_text() {
    let (picture, world) = (picture(1 << 20), World::new().await);
    let html =
        format!("<img src='data:image/gif;base64,{}'>\"data:a/b;base64,AAAA\"", STANDARD.encode(&picture));
    let shown = world.show(part("text/html", &html)).await;
    shown.assert_text(&["<img src=\"data:image/gif;base64,R0lG", "data:a/b;base64,AAAA"]);
    assert!(shown.omissions().is_empty() && shown.file("Image 1.gif") == picture);
}

#[tokio::test]
async fn a_repeated_picture_does_not_fill_memory() {
    let parts = [
        part("text/html", &"<img src=cid:a>".repeat(10_000)),
        base64_part("image/gif\r\nContent-ID: <a>", &picture(1 << 20)),
    ];
    let shown = World::new().await.show(multipart("related", &parts)).await;
    assert!([shown.frame.bytes.len(), shown.page.len()].iter().all(|size| (1 << 20..9 << 20).contains(size)));
    assert_eq!(shown.omissions(), [read("pictures")]);
}

#[tokio::test]
async fn files_behind_cut_text_are_found() {
    let text = format!("{}begin 644 a.txt\n#86)C\nend\n", "A line of text.\n".repeat(30_000));
    let shown = World::new().await.show(part("text/plain", &text)).await;
    assert_eq!((shown.omissions(), shown.file("a.txt")), (vec![read("cut")], &b"abc"[..]));
}

#[tokio::test]
async fn nested_wrappers_end_at_a_limit() {
    let world = World::new().await;
    let forwarded: fn(String) -> String = |inner| part("message/rfc822", &inner);
    let signed: fn(String) -> String =
        |inner| base64_part("application/pkcs7-mime", &cms(2, inner.as_bytes()));
    for wrap in [forwarded, signed] {
        let shown = world.show((0..12).fold(part("text/plain", "innermost"), |inner, _| wrap(inner))).await;
        assert_eq!((shown.omissions(), shown.files.len()), (vec![read("wrapper")], 6));
    }
}
