use axum::body::Body;

use super::super::fixture::{ANNA, BEN, MAX_BYTES, MULTIPART, PortalGateway, multipart};
use super::{attachments, prepare, press_send, resume, send, start, submit};
use crate::model::SecondFactor;

#[tokio::test]
async fn one_page_lists_every_problem() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let table = "Tenants <img src=x>\nE-mail;File\na@example.net;a.pdf\n;b.pdf\nc@example;c.pdf\nd@example.net;d.pdf\n\
                 e@example.net;e.pdf\nf@example.net;E.pdf\ng@example.net;g.pdf\nh@example.net;all.pdf\n\
                 i@example.net;\nj@example.net;j.pdf\nk@example.net;k.pdf";
    let large = "x".repeat(MAX_BYTES);
    let mut files =
        Vec::from(["a.pdf", "b.pdf", "c.pdf", "e.pdf", "g.pdf", "G.pdf", "z.pdf"].map(|name| (name, name)));
    files.extend([("j.pdf", ""), ("k.pdf", &large), ("all.pdf", "Rules")]);
    let draft = anna.get("/new").await.path;
    let review = submit(&anna, &draft, &[("table", table)], &files).await;
    review.expect_all(422, &["10 problems", "<b>Row 1</b> Tenants &lt;img"]);
    let problems = [
        "address is missing",
        "not a valid",
        "No file is named",
        "Row 8 also",
        "Row 7 also",
        "Several files",
        "for everybody",
        "name is missing",
        "is empty",
        "may not exceed",
    ];
    for (problem, row) in problems.into_iter().zip(4..) {
        assert!(review.between(&format!("<b>Row {row}</b>"), "</li>").contains(problem), "{row}: {review:?}");
    }
    assert!(
        review.between("nobody will get", "</ul>").contains("z.pdf") && !review.text.contains("\"send\"")
    );
    press_send(&anna, &review).await.expect(422, "10 problems");
    anna.post(&format!("{draft}/send"), &review.revision()).await.expect(422, "10 problems");

    // The same files again change nothing, and one of two with a name can be removed.
    let review =
        submit(&anna, &draft, &[("table", "a@example.net;a.pdf\ng@example.net;g.pdf")], &files[..7]).await;
    let duplicate = review.expect(422, "1 problem ").between("name=\"remove\" value=\"", "\"");
    anna.post(&review.path, &[review.revision()[0], ("remove", duplicate)])
        .await
        .expect(200, "Send 2 letters");
    let preview = anna.get(&format!("{}/1", review.path)).await;
    assert_eq!(anna.get(&format!("{draft}/files/{}", preview.between("/files/", "\""))).await.text, "a.pdf");
    submit(&anna, &format!("{draft}?remove=personal"), &[], &[]).await;
    assert_eq!(portal.stored_draft_files(), 1);
    submit(&anna, &draft, &[], &[("x.pdf", &format!("{large}x"))]).await.expect(422, "x.pdf exceeds");
}

#[tokio::test]
async fn only_what_the_review_showed_is_sent() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let old = prepare(&anna, &["owner@example.net\tben@example.net"], &[]).await;
    let old = anna.post(&old.path, &[old.revision()[0], ("address", "0"), ("file", "4")]).await;
    old.expect_all(200, &["Column B also has", "<b>owner@example.net"]);
    let new =
        anna.post(&old.path, &[old.revision()[0], ("address", "1"), ("file", "4"), ("send", "1")]).await;
    new.expect_all(200, &["so it was not sent", "<b>ben@example.net"]);
    press_send(&anna, &old).await.expect(200, "so it was not sent");
    let mails = send(&portal.gateway, &press_send(&anna, &new).await.path, [1]).await;
    assert_eq!(mails[0].recipient.as_str(), BEN);
    assert_eq!(attachments(&portal.gateway, &mails[0]).await, ["Rent 1", "Rules"]);
    prepare(&anna, &[BEN], &[]).await.expect(200, "already started a mailing");
}

#[tokio::test]
async fn files_without_a_column_are_reported() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let draft = anna.get("/new").await.path;
    let table = [("table", "a@example.net\nb@example.net")];
    submit(&anna, &draft, &table, &[("all-a", "A"), ("all-b", "B")])
        .await
        .expect(200, "gets all 2 attachments");
    submit(&anna, &draft, &table, &[("a.pdf", "A")]).await.expect(422, "Select the column");
}

#[tokio::test]
#[ignore = "system, ci: slow"]
async fn limits_apply_to_the_whole_mailing() {
    let portal = PortalGateway::open("provider.quota_bytes = 3_000_000").await;
    let anna = portal.log_in(ANNA).await;
    let draft = anna.get("/new").await.path;
    let text = "x".repeat(1_900_000);
    let table = |rows| (0..rows).map(|row| format!("t{row}@example.net")).collect::<Vec<_>>().join("\n");
    submit(&anna, &draft, &[], &[("all.pdf", &text[..MAX_BYTES])]).await.expect(422, "Paste a table");
    for (rows, bytes, status, words) in [
        (1000, 9, 200, "Send 1000 letters"),
        (1001, 9, 422, "at most 1000 rows"),
        (1000, text.len(), 422, "Together the letters exceed"),
        (3, 500_000, 422, "enough storage"),
        (2, 500_000, 200, "Send 2 letters"),
    ] {
        submit(&anna, &draft, &[("table", &table(rows)), ("text", &text[..bytes])], &[])
            .await
            .expect(status, words);
    }
}

#[tokio::test]
async fn no_two_rows_share_a_second_factor() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN, BEN], &[("factor", "passphrase"), ("passphrase", "one for all")]).await;
    let mails = send(&portal.gateway, &path, 1..=2).await;
    assert_ne!(mails[0].options.factor, mails[1].options.factor);
    let list = anna.get(&format!("{path}/passphrases.csv")).await.text;
    assert_eq!(list.lines().count(), 3);
    for (mail, line) in mails.iter().zip(list.lines().skip(1)) {
        let Some(SecondFactor::Passphrase { passphrase, .. }) = &mail.options.factor else { panic!() };
        assert!(line.ends_with(&format!("{:.16},{passphrase}", mail.exchange)));
        for file in ["certificates.zip", "paper.zip", "list.csv"] {
            assert!(
                !anna.get(&format!("{path}/{file}")).await.expect(200, "Flat 2").text.contains(passphrase)
            );
        }
    }

    let sms = [("factor", "sms"), ("phone", "+41790000000")];
    let rows = ["a@example.net\t+41 79 111 11 11", "b@example.net\t0041792222222", "c@example.net\t"];
    prepare(&anna, &rows, &sms).await.expect(422, "<b>Row 3</b><div><div>Enter the recipient's mobile");
    let mails = send(&portal.gateway, &start(&anna, &rows[..2], &sms).await, 1..=2).await;
    let numbers =
        ["+41791111111", "+41792222222"].map(|number| Some(SecondFactor::Sms { number: number.into() }));
    assert_eq!(Vec::from_iter(mails.into_iter().map(|mail| mail.options.factor)), numbers);

    // She has a key by now, with which she could accept without a passphrase.
    let review = prepare(&anna, &[BEN, ANNA], &[("factor", "passphrase")]).await;
    review.expect_all(422, &["<b>Row 2</b>", "?waive=1"]);
    anna.get(&review.path.replace("/mailing", "?waive=1")).await.expect(200, "Deliver on our web page");
    prepare(&anna, &[BEN, ANNA], &[("factor", "passphrase"), ("waive", "card")]).await.expect(200, "Send 2");
}

#[tokio::test]
async fn rows_beyond_the_daily_limit_stay_unsent() {
    let portal = PortalGateway::open("provider.mails_per_day = 1").await;
    let anna = portal.log_in(ANNA).await;
    assert!(!prepare(&anna, &[BEN], &[]).await.text.contains("daily limit"));
    let path =
        press_send(&anna, prepare(&anna, &[BEN; 3], &[]).await.expect(200, "daily limit of 1")).await.path;
    send(&portal.gateway, &path, 1..=3).await;
    anna.get(&path).await.expect(200, "has reached its daily limit");
    resume(&anna, &path).await;
    let raised = portal.open_second(|config| config.provider.mails_per_day = Some(3)).await;
    assert_eq!(send(&raised, &path, 1..=3).await.len(), 3);
}

#[tokio::test]
async fn uploads_are_read_no_faster_than_stored() {
    let portal = std::sync::Arc::new(PortalGateway::new().await);
    let anna = portal.log_in(ANNA).await;
    let names: Vec<_> = (0..60).map(|number| format!("{number:02}.pdf")).collect();
    let files: Vec<_> = names.iter().map(|name| (name.as_str(), "Rent")).collect();
    let form = multipart(&[("mailing", "1")], &files).replace("\"files\"", "\"personal\"");
    let chunks: Vec<_> = form.as_bytes().chunks(form.len().div_ceil(6)).map(<[u8]>::to_vec).collect();
    let observed = std::sync::Arc::clone(&portal);
    let chunks = chunks.into_iter().enumerate().map(move |(index, chunk)| {
        assert!(observed.stored_draft_files() + 25 >= index * 10, "chunk {index} was read too early");
        std::io::Result::Ok(chunk)
    });
    let draft = format!("{}?script=1", anna.get("/new").await.path);
    let body = Body::from_stream(futures::stream::iter(chunks));
    anna.request("POST", &draft, &[MULTIPART], body).await.expect(200, "60 files");
}
