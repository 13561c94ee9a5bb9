use axum::body::Body;

use super::fixture::{ANNA, BEN, CLERK, LETTER, MANAGER, PARTNER, PortalGateway, address};
use crate::frontends::portal::private_routes;
use crate::model::{MailAction, MailId, Stage};

const EVIDENCE: [&str; 7] = [
    "certificate",
    "posting-certificate",
    "posting-certificate-with-letter",
    "opening",
    "proof",
    "posting",
    "sealed",
];

#[tokio::test(flavor = "multi_thread")]
async fn routes_serve_only_the_sender_and_her_managers() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    portal.start_queue();
    anna.send(&[("reference", "114")], &[("a.txt", "Termination")]).await;
    let (cookie, _) = portal.accept(BEN).await;
    portal.await_mail(ANNA, "Accepted:").await;
    anna.send(&[("to", "desk@bank.example")], &[]).await;
    let mails = portal.mails_of(ANNA).await;
    let (draft, preview) = anna.compose(&[], &[("a.txt", "Termination")]).await;

    let mut paths = Vec::new();
    for (route, _) in private_routes() {
        let route = route.replace("/drafts/{id}", &draft).replace("{file}", preview.between("/files/", "\""));
        let route = route.replace("{number}", "0");
        for mail in &mails {
            paths.extend(
                EVIDENCE.map(|kind| route.replace("{id}", mail.exchange.as_str()).replace("{kind}", kind)),
            );
        }
    }
    paths.dedup();
    let is_annas =
        |path: &str| path.starts_with("/drafts/") || path.starts_with("/mails/") || path.contains("?mailbox");
    for query in ["mailbox=anna@example.org", "mailbox=example.org", "from=anna@example.org", "reference=114"]
    {
        paths.extend(["/", "/export.csv", "/certificates.zip"].map(|path| format!("{path}?{query}")));
    }

    let recipient = portal.browser();
    recipient.set_cookie(&cookie);
    recipient.set_cookie(&cookie.replace("fairpost-mail", "__Host-fairpost-session"));
    let mut others = vec![(portal.browser(), false), (recipient, false)];
    // A colleague, a namesake at another customer, a recipient who is a customer, and that one's manager.
    for user in ["carla@example.org", "anna@law.example", "desk@bank.example", "manager@bank.example"] {
        others.push((portal.log_in(user).await, true));
    }
    for (other, is_signed_in) in &others {
        for path in &paths {
            for page in [other.get(path).await, other.post(path, &preview.revision()).await] {
                assert!(!page.text.contains("Termination") && !page.text.contains(BEN), "{path}: {page:?}");
                let is_refused = match is_signed_in {
                    true => page.status == 404 || !is_annas(path),
                    false => [403, 404].contains(&page.status) || page.path.starts_with("/sign-in"),
                };
                assert!(is_refused, "{path}: {page:?}");
            }
        }
    }
    let manager = portal.log_in(MANAGER).await;
    for path in paths.iter().filter(|path| path.starts_with("/drafts/")) {
        assert_eq!(
            [manager.get(path).await.status, manager.post(path, &preview.revision()).await.status],
            [404; 2]
        );
    }
    for path in paths.iter().filter(|path| path.contains(mails[1].exchange.as_str())) {
        assert!(
            manager.get(path).await.status == 200 || manager.post(path, &[]).await.status == 200,
            "{path}"
        );
    }
    for path in &paths {
        let page = anna.request("POST", path, &[("sec-fetch-site", "same-site")], Body::empty()).await;
        page.expect(403, "another website");
    }

    assert_eq!(anna.get(&preview.path).await.revision(), preview.revision());
    assert_eq!(portal.mails_of(ANNA).await.len(), 2);
    anna.get(&format!("/mails/{}", mails[0].exchange)).await.expect(200, "/withdraw");
    anna.get(paths.iter().find(|path| path.contains("/files/")).unwrap()).await.expect(200, "Termination");
    let accepted = anna.get(&format!("/mails/{}", mails[1].exchange)).await;
    for path in EVIDENCE.map(|kind| format!("{}/evidence/{kind}", accepted.path)) {
        accepted.expect(200, &path);
        assert!(anna.get(&path).await.headers["content-disposition"].as_bytes().starts_with(b"attachment"));
    }
}

#[tokio::test]
async fn no_route_serves_a_recipient_before_acceptance() {
    let portal = PortalGateway::new().await;
    let [desk, board] = ["desk@example.org", "board@example.org"];
    let [carla, other_manager] = ["carla@example.org", "owner@example.org"];
    let gateway = portal.open_second(|config| {
        let firm = config.portal.as_mut().unwrap().domains.get_mut("example.org").unwrap();
        firm.managers = vec![MANAGER.to_owned(), other_manager.to_owned()].try_into().unwrap();
        firm.mailboxes.insert(desk.to_owned(), vec![ANNA.to_owned(), carla.to_owned()]);
        firm.mailboxes.insert(board.to_owned(), vec![MANAGER.to_owned()]);
        // Without the index of the first gateway's mailboxes.
        config.portal = serde_json::from_value(serde_json::to_value(&config.portal).unwrap()).unwrap();
    });
    let gateway = gateway.await;
    let anna = portal.log_in(ANNA).await.via(&gateway);
    for (from, to, reader) in [
        (ANNA, "Manager@example.org", MANAGER),
        (ANNA, board, MANAGER),
        (desk, carla, carla),
        (desk, desk, carla),
    ] {
        let fields = [("from", from), ("to", to), ("reference", "114")];
        let path =
            anna.send(&fields, &[("a.txt", "Termination")]).await.expect(200, "Termination").mail_path();
        let mail = portal.mail_at(&path).await;
        let mailbox = if reader == MANAGER { "example.org" } else { desk };
        let reader = portal.log_in(reader).await.via(&gateway);
        for (route, _) in private_routes().into_iter().filter(|(route, _)| route.starts_with("/mails/")) {
            for kind in EVIDENCE {
                let route = route
                    .replace("{id}", mail.exchange.as_str())
                    .replace("{kind}", kind)
                    .replace("{number}", "0");
                assert_eq!(
                    [reader.get(&route).await.status, reader.post(&route, &[]).await.status],
                    [404; 2]
                );
            }
        }
        assert!(!gateway.store.is_queued(&MailAction::Withdraw.on(&mail.id)).await);
        assert!(!reader.preview(&fields[1..], &[]).await.expect(200, "").text.contains(&path));
        portal.log_in(other_manager).await.via(&gateway).get(&path).await.expect(200, "Termination");
        for stage in [Stage::Sent, Stage::Refused, Stage::Accepted] {
            let update = sqlx::query("UPDATE mails SET stage = $1, attention = 1 WHERE id = $2");
            update
                .bind(stage.name())
                .bind(&mail.id)
                .execute(&*gateway.store.database().pool())
                .await
                .unwrap();
            let is_shown = stage == Stage::Accepted;
            assert_eq!(reader.get(&format!("{path}/letter")).await.status == 200, is_shown);
            for list in ["/", "/export.csv", "/certificates.zip"] {
                for reference in ["", "114", &mail.exchange.as_str()[..16]] {
                    let page = reader.get(&format!("{list}?mailbox={mailbox}&reference={reference}")).await;
                    // A page repeats the search, and a file has only the mail's number.
                    let length = if list == "/" { 64 } else { 16 };
                    assert_eq!(
                        page.expect(200, "").text.contains(&mail.exchange.as_str()[..length]),
                        is_shown,
                        "{to}: {page:?}"
                    );
                }
            }
        }
    }
    portal.log_in(MANAGER).await.send(&[("to", MANAGER)], &[]).await.expect(200, "Read the letter");
}

#[tokio::test]
async fn hidden_mails_do_not_end_the_list() {
    let portal = PortalGateway::new().await;
    portal.gateway.send_to_ben("Oldest").await;
    let mut hidden = crate::testing::send(&portal.gateway, ANNA, MANAGER, "Complaint").await;
    hidden.created = hidden.created.plus(fairpost::Span::from_seconds(1));
    for number in 0..60 {
        (hidden.id, hidden.fingerprint) = (MailId::new(number.to_string()), number.to_string());
        portal.gateway.store.add_mail(&hidden, &[]).await.unwrap();
    }
    let page = portal.log_in(MANAGER).await.get("/").await;
    assert!(!page.expect(200, "Oldest").text.contains("after="));
}

#[tokio::test]
async fn own_draft_reaches_no_file_of_another() {
    let portal = PortalGateway::new().await;
    let annas = portal.log_in(ANNA).await.preview(&[], &[("a.txt", "secret")]).await;
    let (carla, file) = (portal.log_in("carla@example.org").await, annas.between("/files/", "\""));
    let (draft, _) = carla.compose(&[], &[]).await;
    assert_eq!(carla.get(&format!("{draft}/files/{file}")).await.status, 404);
    carla.post(&format!("{draft}?remove={file}"), &LETTER).await;
    assert_eq!(portal.stored_draft_files(), 1);
}

#[tokio::test]
async fn only_listed_users_use_a_shared_mailbox() {
    let portal = PortalGateway::new().await;
    let (clerk, other) = (portal.log_in(CLERK).await, portal.log_in("other@law.example").await);
    let sent = clerk.send(&[("from", PARTNER)], &[]).await;
    sent.expect(200, &format!("<dt>Sent by</dt><dd>{CLERK}"));
    portal.log_in(PARTNER).await.get("/").await.expect(200, "Termination");
    assert_eq!(other.get(&sent.path).await.status, 404);
    other.preview(&[("from", PARTNER)], &[]).await.expect(422, "not permitted");

    let (draft, preview) = clerk.compose(&[("from", PARTNER)], &[]).await;
    let unshared = portal.open_second(|config| {
        config.portal.as_mut().unwrap().domains.get_mut("law.example").unwrap().mailboxes.clear()
    });
    let clerk = clerk.via(&unshared.await);
    assert_eq!(clerk.get(&sent.path).await.status, 404);
    clerk.post(&format!("{draft}/send"), &preview.revision()).await.expect(200, "not permitted");
    assert_eq!(portal.mails_of(PARTNER).await.len(), 1);

    let submit =
        |login| crate::testing::submit(&portal.gateway, login, BEN, include_str!("inputs/on-behalf.eml"));
    assert_eq!(submit(CLERK).await.unwrap().sender, address(PARTNER));
    assert!(submit("other@law.example").await.unwrap_err().to_string().contains("From address"));
}

#[tokio::test(flavor = "multi_thread")]
async fn users_text_stays_text() {
    const TEXT: &str = "=1+1\"></textarea><img src=x>\r\nX-Added: yes;@SUM(1)";
    let (mut portal, anna) = PortalGateway::with_anna().await;
    portal.start_queue();
    let fields = ["sender_name", "subject", "text", "reference"].map(|name| (name, TEXT));
    let (draft, preview) = anna.compose(&fields, &[("<img src=x>.html", "<p>")]).await;
    for page in [
        anna.get(&draft).await,
        anna.get("/drafts").await,
        anna.preview(&[("to", TEXT)], &[]).await,
        portal.browser().post(&draft, &fields).await,
        anna.post(&format!("{draft}/send"), &preview.revision()).await,
        anna.get("/").await,
        anna.get("/?to=%22%3E%3Cimg+src=x%3E'").await,
        preview,
    ] {
        assert!(page.text.contains("&lt;img src=x") && !page.text.contains("<img src=x"), "{page:?}");
    }
    let export = anna.get("/export.csv").await.text;
    let row = csv::Reader::from_reader(export.as_bytes()).records().next().unwrap().unwrap();
    assert_eq!([&row[3], &row[4]], ["'=1+1\"></textarea><img src=x> X-Added: yes;'@SUM(1)"; 2]);
    let (invitation, (_, mail)) = (portal.await_mail(BEN, "/m/").await, portal.accept(BEN).await);
    assert!(invitation.headers().get("X-Added").is_none() && mail.headers().get("X-Added").is_none());
    assert_eq!(mail.subject().unwrap(), TEXT.replace("\r\n", " "));
    assert_eq!(
        (mail.body_text(0).unwrap().trim(), mail.attachments().next().unwrap().decoded()),
        (TEXT, b"<p>".into())
    );
}
