//! Tests that the page has every word that a court is shown, and an ordinary letter only once.

use std::path::Path;

use super::PickupGateway;
use super::opened_mail::{GIF, OpenedMail, PDF, base64_part, multipart, page_text, part};

fn html(source: &str) -> String {
    part("text/html; charset=utf-8", source)
}

fn versions(plain: &str, source: &str) -> String {
    multipart("alternative", &[part("text/plain; charset=utf-8", plain), html(source)])
}

fn letter(opened: &OpenedMail) -> &str {
    opened.page.split_once("<article").unwrap().1.split_once("</article>").unwrap().0
}

/// The letters imitate what these programs write.
#[tokio::test]
async fn ordinary_letters_appear_once_without_a_notice() {
    let pickup = PickupGateway::new().await;
    for name in ["apple", "billing", "gmail", "outlook", "thunderbird"] {
        let path = format!("src/frontends/pickup_pages/tests/inputs/letters/{name}.eml");
        let opened =
            pickup.view(std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()).await;
        let text = letter(&opened);
        assert!(text.matches(" Roth,").count() == 1 && !text.contains("MIME"), "{name}: {text}");
        assert!(opened.omissions().is_empty() && opened.page.contains(page_text("design")), "{name}");
    }
}

#[tokio::test]
async fn styles_hide_no_digit() {
    let pickup = PickupGateway::new().await;
    for attribute in ["style=font-size:0", "style=color:#fff", "class=a", "hidden", "dir=rtl"] {
        let source = format!("<style>.a{{opacity:0}}</style>Please pay <span {attribute}>1</span>4,500 EUR");
        let opened = pickup.view(versions("Please pay 14,500 EUR", &source)).await;
        assert!(letter(&opened).contains(">Please pay 14,500 EUR<"), "{}", letter(&opened));
        assert_eq!(opened.page.matches("4,500").count(), 1);
    }
}

#[tokio::test]
async fn another_version_appears_if_its_words_differ() {
    let pickup = PickupGateway::new().await;
    for (plain, source, differs) in [
        ("The lease ends.", "Best wishes", true),
        ("Pay 14,500", "Pay 4,500", true),
        ("Pay 4.500", "Pay 4,500", true),
        ("Pay -500", "Pay 500", true),
        ("Pay 500 $", "Pay 500 €", true),
        ("We agree", "We never agree", true),
        ("Anna pays Ben", "Ben pays Anna", true),
        ("not able", "notable", true),
        ("30. June", "3. June", true),
        ("14500. Rent", "<li>Rent", true),
        ("Hello [image: the lease ends]", "Hello <img alt=logo>", true),
        ("Do [not] pay", "Do pay <img alt=not>", true),
        ("Hello <the lease ends>", "<a href=https://a.example>Hello</a>", true),
        ("Hello tel:The_lease_ends", "Hello", true),
        ("Hello <The_lease_ends.png>", "Hello", true),
        ("Hello tel:The_lease_ends Anna", "Hello <a href=https://a.example>Anna</a>", true),
        ("Pay to https://a.example/CH11", "Pay to https://a.example/CH99", true),
        ("https://a.example/CH11", "<a href=https://a.example/CH11>https://a.example/CH99</a>", true),
        ("We do not agree", "We do <a href=not></a><a href=not:.></a> agree", true),
        ("Uno\no due", "Uno<br>due", true),
        ("Call 044 555 <+4144555>", "Call <a href=tel:+4144555>044 555</a>", false),
        ("Ask Anna <anna@example.org>.", "Ask <a href=mailto:anna@example.org>Anna</a>.", false),
        (
            "Chat<sip:a@b> Folder<file:///S:/a>",
            "<a href=sip:a@b>Chat</a> <a href=file:///S:/a>Folder</a>",
            false,
        ),
        (
            "See https://a.example<https://a.example/>.",
            "See <a href=https://a.example>https://a.example</a>.",
            false,
        ),
        ("Pay here today: https://a.example/b", "Pay <a href=https://a.example/b>here</a> today", false),
        ("[https://a.example/b.png]<https://c.example>", "<a href=//c.example><img></a>", false),
        ("Flat 12\n500 EUR", "<span style=display:block>Flat 12</span>500 EUR", false),
        ("* one\n   * two", "<p>·&nbsp;&nbsp;one<p>o<span>&nbsp;&nbsp;</span>two", false),
        ("*Pay* 4,500\n> now!", "<b>Pay</b> 4,500<blockquote>NOW</blockquote>", false),
        ("1. Rent\n  b) Heating\n - Water", "<ol type=I><li>Rent<li>Heating<li>Water", false),
        ("See [terms](https://a.example/b) [cid:a@b]", "See <a href=//c.example>terms</a><img>", false),
        ("[image: Our logo] Acme [Acme]", "<img alt='Our logo'><img alt=Acme>Acme<img alt=Acme>", false),
        ("| a | 1 |\n|---|---|\n|2|3|", "<table><tr><td>a<td>1<tr><td>2<td>3", false),
        ("契約は六月に\n終了します", "契約は六月に終了します", false),
    ] {
        let opened = pickup.view(versions(plain, source)).await;
        assert_eq!(letter(&opened).contains(page_text("other-version")), differs, "{plain}");
    }
    let hidden = multipart("alternative", &[html("<p hidden>The lease ends."), html("Best wishes")]);
    pickup.view(hidden).await.assert_text(&["Best wishes", page_text("other-version"), "The lease ends."]);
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
        html(&format!("<!--[if mso]>{notice}<![endif]-->")),
        html(&format!("<frameset><noframes>{notice}")),
        html(&format!("<select><style>{notice}</style></select>")),
        html(&format!("{}{notice}", "<table><td>a<td>".repeat(120))),
        html(&format!("{}{notice}", "<b>".repeat(500))),
    ] {
        assert!(letter(&pickup.view(&mail).await).contains(notice), "{mail}");
    }
    let usual_preamble = around("Dies ist eine mehrteilige Nachricht im MIME-Format.", "");
    assert!(!letter(&pickup.view(usual_preamble).await).contains("MIME"));
}

#[tokio::test]
async fn nested_clauses_keep_their_labels() {
    let source = "<style>ol ol{list-style-type:lower-alpha}</style><ol><li>Rent<ol><li>Flat<li>Garage";
    PickupGateway::new().await.view(html(source)).await.assert_text(&["1. </span>Rent", "b. </span>Garage"]);
}

#[tokio::test]
async fn no_word_is_pushed_out_of_sight() {
    let pickup = PickupGateway::new().await;
    let paddings =
        ["<br>", "<p>&nbsp;</p>", "&nbsp;&zwnj; ", "<hr>", "<li>", "<tr><td>&nbsp;", "<td colspan=999>"];
    for padding in paddings {
        let opened = pickup.view(html(&format!("<table><td>Hello{}end", padding.repeat(500)))).await;
        let text = letter(&opened);
        let count = |marks: &[&str]| marks.iter().map(|mark| text.matches(mark).count()).sum::<usize>();
        assert!(count(&["<br>", "<hr>", "•", "<tr>", "<td"]) < 9 && count(&["\u{a0}"]) < 40, "{text}");
    }
    let opened =
        pickup.view(part("text/plain; charset=utf-8", &format!("Pay{}\u{202e}009", "\n".repeat(500)))).await;
    opened.assert_text(&[&format!("Pay{}009", "\n".repeat(9))]);
}

#[tokio::test]
async fn cells_neither_overlap_nor_leave_the_paper() {
    let pickup = PickupGateway::new().await;
    let overlapping = "<table><tr><td>a<td rowspan=2>b<tr><td colspan=2>c";
    pickup.view(html(overlapping)).await.assert_text(&["<td rowspan=\"2\">b</td></tr><tr><td>c</td></tr>"]);
    let opened = pickup.view(html(&format!("<table>{}<td>last", "<td>cell".repeat(40)))).await;
    assert!(!letter(&opened).contains("<table") && letter(&opened).contains("[41] </small>last"));
}

#[tokio::test]
async fn files_have_the_exhibits_numbers() {
    let picture = "<img src='data:image/gif;base64,R0lGODlh'>";
    let forwarded = part("message/rfc822", &base64_part("application/pdf", PDF));
    let parts = [versions("", picture), forwarded, base64_part("image/gif", GIF)];
    let opened = PickupGateway::new().await.view(multipart("mixed", &parts)).await;
    assert_eq!(opened.names(), ["Forwarded mail.eml", "Attachment 3.pdf", "Attachment 2.gif", "Image 1.gif"]);
}
