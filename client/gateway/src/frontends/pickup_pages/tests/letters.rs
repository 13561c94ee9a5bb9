//! Tests that the page has the letter that a court is shown, once. `client/verify-page/test/letters` lays it out.

use std::path::Path;

use fairpost_mime::mail_viewer::render::LETTER_STYLE;

use super::PickupGateway;
use super::opened_mail::{GIF, OpenedMail, PDF, base64_part, multipart, page_text, part};

fn html(source: &str) -> String {
    part("text/html; charset=utf-8", source)
}

fn versions(plain: &str, source: &str) -> String {
    multipart("alternative", &[part("text/plain; charset=utf-8", plain), html(source)])
}

fn letter(opened: &OpenedMail) -> &str {
    opened.page.split_once("<article").unwrap().1.rsplit_once("</article>").unwrap().0
}

/// The letters imitate what these programs write.
#[tokio::test]
async fn ordinary_letters_flow_and_appear_once_without_a_notice() {
    let pickup = PickupGateway::new().await;
    for name in ["apple", "billing", "gmail", "outlook", "thunderbird"] {
        let path = format!("src/frontends/pickup_pages/tests/inputs/letters/{name}.eml");
        let opened =
            pickup.view(std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()).await;
        assert!(opened.page.contains("<article class=\"letter flowing\""), "{name}");
        // The sheet's shadow root, which follows the ruler's.
        let text = letter(&opened).rsplit_once("<template").unwrap().1.split_once("</template>").unwrap().0;
        assert!(text.matches(" Roth,").count() == 1 && !text.contains("MIME"), "{name}: {text}");
        assert!(opened.omissions().is_empty(), "{name}");
    }
}

/// The browser test puts the same markup and style sheets into a page of this shape.
#[tokio::test]
async fn the_page_has_the_exhibits_markup() {
    let pickup = PickupGateway::new().await;
    let vectors: Vec<serde_json::Value> = serde_json::from_str(
        &std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../mime/letter/vectors.json"))
            .unwrap(),
    )
    .unwrap();
    let vector = vectors.iter().find(|vector| vector["name"] == "hidden words").unwrap();
    let opened = pickup.view(vector["mail"].as_str().unwrap()).await;
    // The vectors leave out the filter's own style sheet.
    let markup = format!("</dl>{}", vector["letters"][0].as_str().unwrap());
    opened.assert_text(&markup.split("<style></style>").collect::<Vec<_>>());
    assert!(opened.page.contains(&format!("{LETTER_STYLE}</style></head>")));
    assert!(opened.page.contains("content=\"width=device-width, initial-scale=1\""));
}

#[tokio::test]
async fn another_version_is_only_a_file() {
    let opened = PickupGateway::new().await.view(versions("The lease ends.", "Best wishes")).await;
    opened.assert_text(&["Best wishes", page_text("sources")]);
    assert!(!opened.page.contains("The lease ends."));
    assert_eq!(opened.file("Other version.txt"), b"The lease ends.");
}

#[tokio::test]
async fn texts_that_mail_programs_skip_are_shown() {
    let pickup = PickupGateway::new().await;
    let (greeting, notice) = (html("Hello"), "The lease ends.");
    let around = |preamble, epilogue| {
        part(
            "multipart/mixed; boundary=b",
            &format!("{preamble}\r\n--b\r\n{greeting}\r\n--b--\r\n{epilogue}"),
        )
    };
    for mail in [
        around(notice, ""),
        around("", notice),
        multipart("related", &[greeting.clone(), part("text/plain", notice)]),
        multipart("mixed", &[greeting.clone(), part("text/plain; name=a.txt", notice)]),
        html(&format!("{}{notice}", "<table><td>a<td>".repeat(120))),
        html(&format!("{}{notice}", "<b>".repeat(500))),
    ] {
        assert!(letter(&pickup.view(&mail).await).contains(notice), "{mail}");
    }
    let usual_preamble = around("Dies ist eine mehrteilige Nachricht im MIME-Format.", "");
    assert!(!letter(&pickup.view(usual_preamble).await).contains("MIME"));
}

#[tokio::test]
async fn no_plain_word_is_pushed_out_of_sight() {
    let pickup = PickupGateway::new().await;
    let opened =
        pickup.view(part("text/plain; charset=utf-8", &format!("Pay{}\u{202e}009", "\n".repeat(500)))).await;
    opened.assert_text(&[&format!("Pay{}009", "\n".repeat(9))]);
}

#[tokio::test]
async fn files_have_the_exhibits_numbers() {
    let picture = "<img src='data:image/gif;base64,R0lGODlh'>";
    let forwarded = part("message/rfc822", &base64_part("application/pdf", PDF));
    let parts = [versions("", picture), forwarded, base64_part("image/gif", GIF)];
    let opened = PickupGateway::new().await.view(multipart("mixed", &parts)).await;
    assert_eq!(opened.names(), ["Forwarded mail.eml", "Attachment 3.pdf", "Attachment 2.gif", "Image 1.gif"]);
}
