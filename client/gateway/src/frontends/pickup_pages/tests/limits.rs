//! Tests that pages stay small however large a mail is, and that they report what they omit.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::PickupGateway;
use super::opened_mail::{GIF, base64_part, multipart, page_text, part};
use crate::testing::mime::cms;

fn picture(size: usize) -> Vec<u8> {
    [GIF, &vec![0; size]].concat()
}

#[tokio::test]
async fn many_long_texts_are_cut() {
    let text = part("text/html", &format!("<p>{}</p>\r\n", "word ".repeat(100)).repeat(1200));
    let opened = PickupGateway::new().await.view(multipart("mixed", &vec![text; 6])).await;
    // The page has a text three times: on the sheet, in its ruler, and without tags.
    assert!((3 << 20..8 << 20).contains(&opened.page.len()));
    assert_eq!(opened.omissions(), [page_text("cut")]);
}

/// The exhibit shows the letter with its picture, and only names the parts before it.
#[tokio::test]
async fn enclosed_content_does_not_crowd_out_the_letter() {
    let pickup = PickupGateway::new().await;
    let text = "A line of text.\r\n".repeat(16_000);
    let forwarded = |inner: String| part("message/rfc822", &inner);
    let pictures = part("text/html", &"<a title=data:a/b;base64,AAAA></a>".repeat(200));
    let letter = [
        part("text/html", "The lease ends.<img src=cid:a>"),
        base64_part("image/gif\r\nContent-ID: <a>", GIF),
    ];
    for filler in [
        forwarded(part("text/plain", &text)),
        part("text/calendar", &text),
        forwarded(pictures.clone()),
        pictures,
    ] {
        let parts = [vec![filler; 11], letter.to_vec()].concat();
        let delivery = pickup.deliver(multipart("mixed", &parts)).await;
        let page =
            pickup.accept(&delivery).await.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
        assert!(page.text().contains("ends.</x-t><img src=\"data:image/gif"), "{:.80}", parts[0]);
        assert!(page.text().contains(page_text("cut")));
    }
}

#[tokio::test]
async fn long_plain_text_is_divided_at_its_line_ends() {
    let line = format!("{}\n", "word ".repeat(250));
    let opened = PickupGateway::new().await.view(part("text/plain", &line.repeat(5))).await;
    let [two_lines, one_line] = [2, 1].map(|count| format!("\"auto\">{}</div>", line.repeat(count)));
    opened.assert_text(&[&two_lines, &two_lines, &one_line]);
}

#[tokio::test]
async fn data_urls_do_not_count_as_text() {
    let (picture, pickup) = (picture(1 << 20), PickupGateway::new().await);
    let html =
        format!("<img src='data:image/gif;base64,{}'>\"data:a/b;base64,AAAA\"", STANDARD.encode(&picture));
    let opened = pickup.view(part("text/html", &html)).await;
    opened.assert_text(&["<img src=\"data:image/gif;base64,R0lG", "data:a/b;base64,AAAA"]);
    assert!(opened.omissions().is_empty() && opened.file("Image 1.gif") == picture);
}

#[tokio::test]
async fn a_repeated_picture_does_not_fill_memory() {
    let parts = [
        part("text/html", &"<img src=cid:a>".repeat(10_000)),
        base64_part("image/gif\r\nContent-ID: <a>", &picture(1 << 20)),
    ];
    let opened = PickupGateway::new().await.view(multipart("related", &parts)).await;
    assert!((1 << 20..9 << 20).contains(&opened.page.len()));
    assert_eq!(opened.omissions(), [page_text("pictures")]);
}

#[tokio::test]
async fn files_behind_cut_text_are_found() {
    let text = format!("{}begin 644 a.txt\n#86)C\nend\n", "A line of text.\n".repeat(30_000));
    let opened = PickupGateway::new().await.view(part("text/plain", &text)).await;
    assert_eq!((opened.omissions(), opened.file("a.txt")), (vec![page_text("cut")], &b"abc"[..]));
}

#[tokio::test]
async fn nested_wrappers_end_at_a_limit() {
    let pickup = PickupGateway::new().await;
    let forwarded: fn(String) -> String = |inner| part("message/rfc822", &inner);
    let signed: fn(String) -> String =
        |inner| base64_part("application/pkcs7-mime", &cms(2, inner.as_bytes()));
    for wrap in [forwarded, signed] {
        let opened = pickup.view((0..12).fold(part("text/plain", "innermost"), |inner, _| wrap(inner))).await;
        assert_eq!((opened.omissions(), opened.files.len()), (vec![page_text("wrapper")], 6));
    }
}
