//! Tests that a customer's program receives certified mail, and gets no more than its recipient would.

use axum::http::Method;
use fairpost::{Card, SealedMail, Verdict};
use serde_json::{Value, json};

use super::conformance::expect_conforms;
use super::firms::{BEA, Firms, SUBJECT, TEXT, ids, pdf_text};
use super::webhooks::{Receiver, add_webhook};
use crate::admin::backup;
use crate::delivery::answer::RecipientAgent;
use crate::delivery::answer::cluster_and_smtp_calls::RecipientRequest;
use crate::delivery::answer::sign_receipt_or_refusal::{Credentials, submit_answer};
use crate::delivery::queue::cleanup::run_cleanup;
use crate::delivery::received::enter_sent_mail;
use crate::frontends::api::{openapi, routes};
use crate::model::custody::MailFile;
use crate::model::{Exchange, Mail, ReceivedMail, Stage, TimelineEventKind};
use crate::testing::{address, postgres, stored_file};

const CALLS: [(Method, &str); 5] = [
    (Method::GET, ""),
    (Method::POST, "/accept"),
    (Method::POST, "/decline"),
    (Method::GET, "/letter"),
    (Method::GET, "/certificate"),
];

fn problem(status: u16, code: &str) -> (u16, String) {
    (status, code.to_owned())
}

impl Firms {
    /// A mail from Eve that is encrypted to Bea's key.
    async fn arrive_for_key(&self) -> Exchange {
        let bea = self.api.gateway.customers.identity(&address(BEA)).await.unwrap();
        let card = Card::parse(&bea.card(fairpost::now()).unwrap()).unwrap();
        self.pass_inbound(&self.seal_outside(BEA, Some(&card)), "").await
    }
}

async fn receive_and_file(firms: &Firms) {
    let sent = firms.send().await;
    let mails = [sent.exchange.clone(), firms.arrive().await, firms.arrive_for_key().await];
    let mut position = "0".to_owned();
    let mut poll = async || {
        let mut found = Vec::new();
        loop {
            let page = firms.get(&format!("?limit=2&after={position}")).await;
            assert!(!page.json().to_string().contains(SUBJECT));
            position = page.text("next");
            if ids(&page).is_empty() {
                found.sort();
                return found;
            }
            found.extend(ids(&page));
        }
    };
    let mut sorted = mails.each_ref().map(Exchange::as_str);
    sorted.sort();
    assert_eq!(poll().await, sorted);
    firms.run_tasks().await;
    assert_eq!(poll().await, [""; 0]);
    for id in &mails {
        assert_eq!(firms.get(&format!("/{id}")).await.text("stage"), "open");
        assert_eq!(firms.get(&format!("/{id}/letter")).await.problem(), problem(409, "not_accepted"));
        assert_eq!(firms.get(&format!("/{id}/certificate")).await.problem(), problem(404, "not_ready"));
        for _ in 0..2 {
            assert_eq!(firms.answer(id, "accept").await.text("stage"), "accepted");
        }
        assert!(firms.can_read(id).await);
        assert_eq!(firms.answer(id, "decline").await.problem(), problem(409, "already_decided"));
    }
    firms.run_tasks().await;
    assert_eq!(poll().await, sorted);
    let store = &firms.api.gateway.store;
    for id in &mails {
        assert!(firms.get(&format!("/{id}")).await.json()["decided"].is_string());
        assert_eq!(firms.certificate(id).await, (Verdict::Released, true));
        let mut logins = store.timeline(id).await.unwrap();
        logins.retain(|entry| entry.step == TimelineEventKind::Authenticated);
        assert_eq!(logins.iter().map(|entry| entry.detail.as_str()).collect::<Vec<_>>(), ["program"]);
    }
    assert_eq!(store.expect_mail(&sent.id).await.stage, Stage::Accepted);
    assert_eq!(store.database().backlog(fairpost::now()).await.unwrap().all, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_accepts_and_files_mails_from_here_and_outside() {
    Box::pin(receive_and_file(&Firms::new().await)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_program_receives_on_postgresql() {
    let server = postgres::Server::start();
    let firms =
        Firms::with_settings(&format!("database = '{}'", server.database("received").await), "").await;
    Box::pin(receive_and_file(&firms)).await;
    Box::pin(super::single_letters::hold_and_erase(&firms)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn certificates_say_that_a_program_answered() {
    let firms = Firms::new().await;
    let (sent, declined) = (firms.send().await, firms.arrive().await);
    // A person has tried before, in vain.
    let store = &firms.api.gateway.store;
    let earlier = fairpost::Timestamp::from_seconds(sent.created.seconds() - 1).unwrap();
    store.add_timeline_entry_at(&sent.exchange, TimelineEventKind::Authenticated, "", earlier).await.unwrap();
    let mails = [sent.exchange.clone(), firms.arrive().await, firms.arrive_for_key().await, declined.clone()];
    for id in &mails {
        assert_eq!(firms.answer(id, if *id == declined { "decline" } else { "accept" }).await.status, 200);
    }
    firms.run_tasks().await;
    let mut certificates = vec![firms.api.get(&format!("/v1/mails/{}/certificate", sent.id)).await];
    for id in &mails {
        certificates.push(firms.get(&format!("/{id}/certificate")).await);
    }
    for text in certificates.iter().map(|response| pdf_text(&response.body)) {
        assert!(text.contains("a program answered, not a person") && !text.contains("no record"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_of_an_unaccepted_letter_is_served_or_exported() {
    let firms = Firms::new().await;
    let (declined, withdrawn) = (firms.send().await, firms.send().await);
    let (declined_inbound, part) = (firms.arrive_for_key().await, firms.seal_outside(BEA, None));
    let withdrawn_inbound = firms.pass_inbound(&part, "").await;
    for id in [&declined.exchange, &declined_inbound] {
        assert_eq!(firms.answer(id, "decline").await.text("stage"), "refused");
    }
    firms.api.post(&format!("/v1/mails/{}/withdraw", withdrawn.id), &json!({})).await;
    assert_eq!(firms.answer(&withdrawn.exchange, "accept").await.problem(), problem(409, "already_decided"));
    let client = &firms.api.gateway.clusters.get("one").unwrap().client;
    client.withdraw(&firms.eve, &SealedMail::read(part.as_slice()).unwrap()).await.unwrap();
    firms.run_tasks().await;
    let export = firms.export(true).await;
    for (id, verdict) in [
        (&declined.exchange, Verdict::Refused),
        (&declined_inbound, Verdict::Refused),
        (&withdrawn.exchange, Verdict::Withdrawn),
        (&withdrawn_inbound, Verdict::Withdrawn),
    ] {
        assert_eq!(firms.get(&format!("/{id}/letter")).await.problem(), problem(409, "not_accepted"));
        assert_eq!(firms.certificate(id).await, (verdict, false));
        assert_eq!(
            export[id.as_str()].keys().collect::<Vec<_>>(),
            ["certificate.pdf", "mail.json", "proof.cbor"]
        );
        assert_eq!(firms.verify(&export[id.as_str()]["certificate.pdf"]), (verdict, false));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_factor_holds_against_keys_and_exports() {
    let firms = Firms::new().await;
    let mail = firms.submit(BEA, json!({"factor": {"passphrase": "blue harbour"}})).await;
    firms.run_tasks().await;
    let (id, gateway) = (&mail.exchange, &firms.api.gateway);
    assert_eq!(firms.get(&format!("/{id}")).await.json()["needs_recipient"], true);
    for action in ["accept", "decline"] {
        assert_eq!(firms.answer(id, action).await.problem(), problem(403, "needs_recipient"));
    }

    // The recipient passes the second factor on his page.
    let delivery = gateway.store.expect_delivery(id).await;
    let authentication = fairpost::internal::authentication::Authentication::new(
        fairpost::internal::authentication::Method::Passphrase,
    );
    let credentials = Credentials { authentication, confirmation: None, needs_confirmation: false };
    submit_answer(RecipientAgent::new(gateway), delivery, RecipientRequest::Accept, credentials)
        .await
        .unwrap();
    firms.run_tasks().await;
    assert_eq!(firms.get(&format!("/{id}")).await.text("stage"), "accepted");
    assert_eq!(firms.get(&format!("/{id}/letter")).await.problem(), problem(403, "needs_recipient"));
    assert_eq!(firms.certificate(id).await, (Verdict::Released, false));
    let export = firms.export(true).await;
    assert!(
        !export[id.as_str()].contains_key("letter.eml")
            && !firms.verify(&export[id.as_str()]["certificate.pdf"]).1
    );

    // Up to 0.8.0, such a mail had CMP1, under which the certificate's token decrypts the invitation's attachment.
    gateway.store.execute_sql("UPDATE received_mails SET protocol = 1").await;
    assert_eq!(firms.get(&format!("/{id}/certificate")).await.problem(), problem(403, "needs_recipient"));
    assert_eq!(firms.export(true).await[id.as_str()].keys().collect::<Vec<_>>(), ["mail.json"]);

    // The letter outlives its sender, and so does its second factor.
    gateway.store.erase(&mail.sender).await.unwrap();
    assert_eq!(firms.get(&format!("/{id}/letter")).await.problem(), problem(403, "needs_recipient"));
    assert!(gateway.store.inherited_options(id).await.unwrap().factor.is_some());
    firms.clean_up_after(200).await;
    assert_eq!(gateway.store.delivery_by_exchange(id).await.unwrap(), None);
    assert_eq!(firms.stored_files(id).await, ["evidence", "proofs"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmation_holds_against_keys() {
    let firms = Firms::new().await;
    let mut mail = Mail { stage: Stage::Sent, ..firms.send().await };
    // The fixture has no confirming provider, so the mail is entered again as if it had named one.
    mail.options.confirmer = Some("second".to_owned());
    firms.api.gateway.store.execute_sql("DELETE FROM received_mails").await;
    enter_sent_mail(&firms.api.gateway, &mail).await.unwrap();
    for action in ["accept", "decline"] {
        assert_eq!(firms.answer(&mail.exchange, action).await.problem(), problem(403, "needs_recipient"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mail_for_a_key_that_is_not_here_is_only_listed() {
    let firms = Firms::new().await;
    let own_key = fairpost_fixtures::mock_cluster::certified(
        &firms.cluster.folder.path().join("ca"),
        BEA,
        30,
        fairpost::now(),
    );
    let card = Card::parse(&own_key.card(fairpost::now()).unwrap()).unwrap();
    for fields in ["Fairpost-Pickup: sender\r\n", ""] {
        let id = firms.pass_inbound(&firms.seal_outside(BEA, Some(&card)), fields).await;
        firms.run_tasks().await;
        assert_eq!(firms.stored_files(&id).await.is_empty(), !fields.is_empty());
        let mail = firms.get(&format!("/{id}")).await.json();
        assert_eq!((&mail["stage"], &mail["needs_recipient"]), (&json!("open"), &json!(true)));
        assert_eq!(firms.answer(&id, "accept").await.problem(), problem(403, "needs_recipient"));
        firms
            .api
            .gateway
            .store
            .execute_sql("UPDATE received_mails SET expires = 1; UPDATE tasks SET due = 0")
            .await;
        firms.run_tasks().await;
        assert_eq!(firms.get(&format!("/{id}")).await.text("stage"), "unknown");
        assert_eq!(firms.get(&format!("/{id}/certificate")).await.problem(), problem(404, "not_found"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_key_answers_its_own_customers_mail() {
    let firms = Firms::new().await;
    let mail = firms.submit("carl@example.org", json!({})).await;
    firms.run_tasks().await;
    for owner in ["example.org", "carl@example.org"] {
        let key = firms.create_receiving_key(owner).await;
        for action in ["accept", "decline"] {
            let path = format!("/v1/received/{}/{action}", mail.exchange);
            assert_eq!(
                firms.call_with(&key, Method::POST, &path, "").await.problem(),
                problem(403, "needs_recipient")
            );
        }
    }
    let entry = firms.api.gateway.store.received(&mail.exchange).await.unwrap().unwrap();
    for (sender, is_own) in [("a@hr.example.org", true), ("a@myexample.org", false), ("a@example.com", false)]
    {
        let (one, other) = (address(sender), entry.recipient.clone());
        for (sender, recipient) in [(one.clone(), other.clone()), (other, one)] {
            assert_eq!(ReceivedMail { sender, recipient, ..entry.clone() }.needs_recipient(), is_own);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_reaches_only_its_owners_mail_and_serves_one_purpose() {
    let firms = Firms::new().await;
    let (sent, inbound) = firms.accepted_mails().await;
    let sending_key = firms.api.create_key("example.com").await;
    let bea_key = firms.create_receiving_key("BEA@example.com").await;
    assert_eq!(ids(&firms.call_with(&bea_key, Method::GET, "/v1/received", "").await).len(), 2);
    let strangers = [
        firms.create_receiving_key("example.org").await,
        firms.create_receiving_key("cleo@example.com").await,
    ];
    let expect_hidden = async |key: &str| {
        assert_eq!(ids(&firms.call_with(key, Method::GET, "/v1/received", "").await), [""; 0]);
        for (id, (method, call)) in
            [&sent.exchange, &inbound].into_iter().flat_map(|id| CALLS.map(|call| (id, call)))
        {
            let response = firms.call_with(key, method, &format!("/v1/received/{id}{call}"), "").await;
            assert_eq!(response.problem(), problem(404, "not_found"));
        }
    };
    for key in &strangers {
        expect_hidden(key).await;
    }
    for route in routes().into_iter().filter(|route| !route.purposes.is_empty()) {
        let is_for_both = route.path.starts_with("/v1/webhooks") && !route.path.ends_with("/resend");
        let wrong_key =
            if route.path.starts_with("/v1/received") { &sending_key } else { &firms.receiving_key };
        let response =
            firms.call_with(wrong_key, route.method, &route.path.replace(['{', '}'], ""), "").await;
        assert_eq!(response.status != 401, is_for_both, "{}", route.path);
    }

    firms.api.gateway.store.close_account("example.com").await.unwrap();
    assert_eq!(firms.get("").await.status, 401);
    expect_hidden(&firms.create_receiving_key("example.com").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_domain_that_only_received_is_inactive_when_it_returns() {
    let firms = Firms::new().await;
    let (store, served) = (&firms.api.gateway.store, ["example.org".to_owned()].into());
    store.database().record_domains("one", &served).await.unwrap();
    store.execute_sql("DELETE FROM api_keys").await;
    assert!(!store.database().is_inactive_domain("example.com").await.unwrap());
    firms.arrive().await;
    assert!(store.database().is_inactive_domain("example.com").await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_replays_only_the_requests_of_its_purpose() {
    let firms = Firms::new().await;
    let sending_key = firms.api.create_key("example.com").await;
    let mut webhook_ids = Vec::new();
    for key in [&firms.receiving_key, &sending_key, &firms.receiving_key] {
        let authorization = format!("Bearer {key}");
        let headers = [
            ("authorization", authorization.as_str()),
            ("content-type", "application/json"),
            ("idempotency-key", "webhook"),
        ];
        let body = json!({"url": "https://example.com/hook"}).to_string();
        webhook_ids.push(firms.api.request(Method::POST, "/v1/webhooks", &headers, body).await.text("id"));
    }
    assert_ne!(webhook_ids[0], webhook_ids[1]);
    assert_eq!(webhook_ids[0], webhook_ids[2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_receiving_keys_webhook_gets_received_mail() {
    let (old_receiver, receiver) = (Receiver::new().await, Receiver::new().await);
    let mut firms =
        Firms::with_settings("", &format!("internal_webhooks = {:?}", [&old_receiver.url, &receiver.url]))
            .await;
    firms.api.key = firms.api.create_key("example.com").await;
    let (old_id, _) = add_webhook(&firms.api, &old_receiver, json!([])).await;
    let url = format!("{}/hook", receiver.url);
    assert_eq!(
        firms.api.post("/v1/webhooks", &json!({"url": url, "events": ["received.arrived"]})).await.status,
        422
    );
    let add = async |body: Value| {
        firms.call_with(&firms.receiving_key, Method::POST, "/v1/webhooks", &body.to_string()).await
    };
    assert_eq!(add(json!({"url": url, "events": ["mail.sent"]})).await.status, 422);
    let new_id = add(json!({"url": url, "events": []})).await.text("id");
    for (key, own_id, other_id) in
        [(&firms.api.key, &old_id, &new_id), (&firms.receiving_key, &new_id, &old_id)]
    {
        let list = firms.call_with(key, Method::GET, "/v1/webhooks", "").await.json().to_string();
        assert!(list.contains(own_id) && !list.contains(other_id));
        for (method, call) in
            [(Method::DELETE, ""), (Method::POST, "/enable"), (Method::POST, "/roll-secret")]
        {
            assert_eq!(
                firms.call_with(key, method, &format!("/v1/webhooks/{other_id}{call}"), "").await.status,
                404
            );
        }
    }
    let id = firms.arrive().await;
    for (kind, stage) in [("received.arrived", "open"), ("received.ended", "accepted")] {
        firms.run_tasks().await;
        let event: Value = serde_json::from_slice(&receiver.next_call().await.1).unwrap();
        expect_conforms(
            &openapi::document(),
            &json!({"$ref": "#/components/schemas/ReceivedEvent"}),
            &event,
            "event",
        );
        assert_eq!(
            [&event["type"], &event["data"]["id"], &event["data"]["stage"]],
            [kind, id.as_str(), stage]
        );
        assert!(!event.to_string().contains(TEXT));
        firms.answer(&id, "accept").await;
    }
    assert_eq!(firms.api.get("/v1/events?after=0").await.json()["events"], json!([]));
    // The sending key does not keep the other webhook alive.
    firms.api.gateway.store.execute_sql("DELETE FROM api_keys WHERE purpose = 'receive'").await;
    firms.arrive().await;
    firms.run_tasks().await;
    assert!(old_receiver.is_quiet().await && receiver.is_quiet().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mail_is_listed_only_once_its_invitation_has_left() {
    let firms = Firms::new().await;
    let (withdrawn, store) = (firms.submit(BEA, json!({})).await, &firms.api.gateway.store);
    store.execute_sql("DELETE FROM tasks WHERE name LIKE 'deliver:%'").await;
    firms.run_tasks().await;
    firms.clean_up_after(0).await;
    assert_eq!(firms.answer(&withdrawn.exchange, "accept").await.problem(), problem(404, "not_found"));
    firms.api.post(&format!("/v1/mails/{}/withdraw", withdrawn.id), &json!({})).await;
    let sent = firms.send().await;
    assert_eq!(store.expect_mail(&withdrawn.id).await.stage, Stage::Withdrawn);
    assert_eq!(firms.listed_ids().await, [sent.exchange]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_hides_no_mail_from_a_program() {
    let firms = Firms::new().await;
    let (gateway, answered) = (&firms.api.gateway, firms.arrive().await);
    firms.run_tasks().await;
    firms.answer(&answered, "accept").await;
    let (with_file, without_file) = (firms.arrive().await, firms.arrive().await);
    let invitation = firms.mailboxes.mails_to(BEA).pop().unwrap().1.mail;
    let position = firms.get("").await.text("next");

    // Without pickup pages there is no heartbeat, so a restore takes the newest mail for the last sign of life.
    gateway.send_to_ben("Before the backup").await;

    // The database goes back to before the answer, and one file is lost too.
    let lose = |table: &str| format!("DELETE FROM {table} WHERE exchange <> '{answered}';");
    let statements = "UPDATE deliveries SET identity = NULL, verdict = NULL, token = NULL; DELETE FROM timeline; \
                      DELETE FROM tasks WHERE name LIKE 'accepted:%'; UPDATE tasks SET due = due + 3600000";
    gateway.store.execute_sql(&format!("{}{}{statements}", lose("deliveries"), lose("received_mails"))).await;
    gateway.store.files().remove(&MailFile::Sealed.name(&without_file)).await.unwrap();
    // Mails that an earlier release has stored have no record.
    std::fs::remove_dir_all(gateway.config.data.join("files/records")).unwrap();
    Box::pin(backup::after_restore(&gateway.config, None)).await.unwrap();
    Box::pin(run_cleanup(gateway)).await.unwrap();
    firms.run_tasks().await;
    let changed = ids(&firms.get(&format!("?after={position}")).await);
    assert!(
        changed.len() == 2
            && changed.contains(&answered.to_string())
            && changed.contains(&with_file.to_string()),
        "{changed:?}"
    );
    assert!(firms.can_read(&answered).await);

    // The invitation from the mailbox brings the other one back, and changes nothing the second time.
    for _ in 0..2 {
        firms.pass_message(BEA, std::str::from_utf8(&invitation).unwrap()).await;
    }
    assert_eq!(firms.listed_ids().await.len(), 3);
    for id in [&with_file, &without_file] {
        firms.answer(id, "accept").await;
        assert!(firms.can_read(id).await && stored_file(gateway, &MailFile::Sealed.name(id)).await.is_some());
    }
}
