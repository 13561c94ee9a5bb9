//! Tests that every part of a mail is displayed or listed, and that its character set is decoded correctly.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::PickupGateway;
use super::opened_mail::{GIF, PDF, base64_part, multipart, page_text, part, sample_mail};

#[tokio::test]
async fn flowed_lines_are_joined() {
    let opened = PickupGateway::new().await.view(sample_mail("flowed")).await;
    opened.assert_text(&[
        "the outstanding rent",
        "href=\"https://pay.example.org/invoice/2026-114\"",
        "by Friday, thank you.\nFrom now on",
    ]);
}

#[tokio::test]
async fn plain_parts_are_kept_apart() {
    let pickup = PickupGateway::new().await;
    let opened = pickup.view(sample_mail("apple-plain-nonl")).await;
    opened.assert_text(&["flat 12</div>", "<img src=\"data:image/png;base64,iVBOR", ">500 EUR are kept."]);
    assert_eq!(opened.names(), ["IMG_1.png"]);
    let opened = pickup.view(sample_mail("inline-txt")).await;
    opened.assert_text(&["attached.</div>", ">LIST CONTENT"]);
    assert_eq!(opened.file("list.txt"), b"LIST CONTENT");
}

#[tokio::test]
async fn legacy_charsets_are_decoded_everywhere() {
    let pickup = PickupGateway::new().await;
    for (charset, text) in [
        ("big5", "合約六月到期"),
        ("gb2312", "合同六月到期"),
        ("iso-2022-jp", "契約は六月に終了します"),
        ("ks_c_5601-1987", "계약은 유월에 끝납니다"),
        ("windows-874", "สัญญาสิ้นสุด"),
    ] {
        let opened = pickup.view(sample_mail(&format!("charset-{charset}"))).await;
        opened.assert_text(&[&format!("{text}</h1>"), &format!("{text}</div>")]);
        assert_eq!(opened.file(&format!("{text}.pdf")), PDF);
    }
    let raw =
        b"From: \xe4\xc1 <a@example.org>\nContent-Type: text/plain; charset=koi8-r; name=\xe4\xc1.txt\n\nx";
    pickup.view(raw).await.assert_text(&["Да &lt;a@example.org&gt;", "Да.txt"]);
}

#[tokio::test]
async fn undeclared_charsets_are_detected() {
    let pickup = PickupGateway::new().await;
    for name in ["charset-meta-only", "charset-undeclared"] {
        pickup.view(sample_mail(name)).await.assert_text(&["Kündigung: ", "900 €"]);
    }
}

#[tokio::test]
async fn split_header_values_are_whole() {
    let pickup = PickupGateway::new().await;
    pickup.view(sample_mail("split-word")).await.assert_text(&["Kündigung</h1>"]);
    let opened = pickup.view(sample_mail("rfc2231")).await;
    assert_eq!(opened.names(), ["Kündigung März.pdf", "Größe.pdf", "Gebühr.pdf", "Rechnung 12_2026.pdf"]);
}

#[tokio::test]
async fn subject_and_plain_text_set_their_direction() {
    let opened = PickupGateway::new().await.view(sample_mail("rtl-plain")).await;
    opened.assert_text(&["<h1 dir=\"auto\">הודעה", "<div class=\"plain\" dir=\"auto\">החוזה"]);
}

#[tokio::test]
async fn no_picture_is_lost() {
    let pickup = PickupGateway::new().await;
    for (mail, names, drawn) in [
        ("cid-background", &["plan.png"][..], 0),
        ("cid-link", &["scan.png"], 0),
        ("cid-prefix", &["damage.png", "Attachment 1.png"], 1),
        ("data-uri", &["Image 1.png"], 1),
    ] {
        let opened = pickup.view(sample_mail(mail)).await;
        assert_eq!(opened.names(), names);
        assert!(opened.files.iter().all(|(_, content)| content.starts_with(b"\x89PNG")));
        assert_eq!(opened.text().matches("data:image/png;base64,iVBOR").count(), drawn, "{mail}");
        assert!(opened.omissions().is_empty());
    }
}

#[tokio::test]
async fn escaped_data_urls_are_decoded() {
    let html = "<img src='DATA:image/gif;base64,R0lG\r\nODlh&#43;&#x2B;%2B/'>\
        <p style='background:url(&quot;data:image/gif;base64,R0lGODlh+++/&quot;)'>";
    let opened = PickupGateway::new().await.view(part("text/html", html)).await;
    opened.assert_text(&["data:image/gif;base64,R0lGODlh+++/"]);
    assert_eq!(opened.file("Image 1.gif"), opened.file("Image 2.gif"));
}

#[tokio::test]
async fn pictures_that_are_not_drawn_are_reported() {
    let html =
        "<img src=cid:svg><img src='CID:a%2Fb'><img src=https://a.example/a><img src=https://a.example/b>";
    let mail = multipart(
        "related",
        &[
            part("image/svg+xml\r\nContent-ID: <svg>", "<svg onload=alert(1)/>"),
            part("text/html", html),
            base64_part("application/octet-stream\r\nContent-ID: <a/b>", GIF),
            base64_part("image/gif; name=a.gif\r\nContent-Location: https://a.example/a", GIF),
            part("text/plain", "unused"),
        ],
    );
    let opened = PickupGateway::new().await.view(mail).await;
    assert_eq!(opened.names(), ["Attachment 1.svg", "Attachment 2.gif", "a.gif", "Other version.txt"]);
    assert_eq!(
        opened.text().matches(&format!("src=\"data:image/gif;base64,{}", STANDARD.encode(GIF))).count(),
        2
    );
    assert_eq!(opened.omissions(), [page_text("remote-pictures"), page_text("pictures")]);
}

#[tokio::test]
async fn nameless_files_get_an_extension() {
    let pickup = PickupGateway::new().await;
    assert_eq!(pickup.view(sample_mail("unnamed-pdf")).await.file("Attachment 1.pdf"), PDF);
    let types = [
        "image/jpeg",
        "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
        "text/csv",
        "text/html\r\nContent-Disposition: attachment",
        "application/x-unknown",
    ];
    let mut parts = types.map(|media_type| part(media_type, "x")).to_vec();
    parts.push(base64_part("application/octet-stream", PDF));
    let opened = pickup.view(multipart("mixed", &parts)).await;
    let extensions: Vec<&str> = opened.names().iter().map(|name| name.split_once('.').unwrap().1).collect();
    assert_eq!(extensions, ["jpg", "docx", "csv", "html", "bin", "pdf"]);
}

#[tokio::test]
async fn invitations_show_time_and_place() {
    let pickup = PickupGateway::new().await;
    let opened = pickup.view(sample_mail("calendar")).await;
    opened.assert_text(&["Flat inspection", "1 March 2027, 09:00 UTC", "Elm Street 4"]);
    assert!(
        !opened.page.contains("<article") && opened.file("Attachment 1.ics").starts_with(b"BEGIN:VCALENDAR")
    );

    let calendar = "BEGIN:VCALENDAR\nMETHOD:CANCEL\nBEGIN:VTIMEZONE\nDTSTART:16010101T030000\nEND:VTIMEZONE\n\
        BEGIN:VEVENT\nDTSTART;TZID=\"(UTC+01:00) Berlin\":20270301T233000\nDURATION:PT1H\nRRULE:FREQ=WEEKLY\n\
        LOCATION:Elm Str\n eet 4\\, <b>\nBEGIN:VALARM\nSUMMARY:Alarm\nEND:VALARM\nEND:VEVENT\n\
        BEGIN:VEVENT\nDTSTART;VALUE=DATE:20270401\nDTEND;VALUE=DATE:20270403\nEND:VEVENT\nEND:VCALENDAR";
    let parts = [part("text/calendar", calendar), part("application/ics; name=invite.ics", calendar)];
    let opened = pickup.view(multipart("mixed", &parts)).await;
    opened.assert_text(&[
        page_text("event-cancelled"),
        "1 March 2027, 23:30 (UTC+01:00) Berlin",
        "2 March 2027, 00:30",
        "Elm Street 4, &lt;b&gt;",
        page_text("event-recurring"),
        "1 April 2027",
        "2 April 2027",
    ]);
    assert!(opened.page.matches("class=\"event\"").count() == 2 && !opened.page.contains("Alarm"));
}

#[tokio::test]
async fn all_alternatives_keep_their_attachments() {
    let pickup = PickupGateway::new().await;
    let plain =
        multipart("mixed", &[part("text/plain", "plain"), base64_part("application/pdf; name=a.pdf", PDF)]);
    let html =
        [part("text/html", "one"), base64_part("application/pdf; name=b.pdf", PDF), part("text/html", "two")];
    let opened = pickup.view(multipart("alternative", &[plain, multipart("mixed", &html)])).await;
    opened.assert_text(&[">one<", ">two<", page_text("sources")]);
    assert!(!opened.text().contains(">plain<"));
    assert_eq!(opened.names(), ["a.pdf", "b.pdf", "Other version.txt"]);

    let parts = [part("text/plain", "only here"), part("text/html", "<html><body> </body></html>")];
    pickup.view(multipart("alternative", &parts)).await.assert_text(&["only here"]);
    pickup.view(part("text/html", "<html><head><p>unclosed head")).await.assert_text(&["unclosed head"]);
}

#[tokio::test]
async fn unusable_structure_is_reported() {
    let pickup = PickupGateway::new().await;
    let opened = pickup.view(part("multipart/mixed; boundary=missing", "The lease ends.")).await;
    opened.assert_text(&["The lease ends."]);
    assert_eq!(opened.omissions(), [page_text("wrapper")]);
    let opened = pickup.view(part("application/pdf\r\nContent-Transfer-Encoding: x-unknown", "abc")).await;
    assert_eq!(
        (opened.omissions(), opened.file("Attachment 1.pdf")),
        (vec![page_text("wrapper")], &b"abc"[..])
    );
}
