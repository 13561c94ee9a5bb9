use std::io;

use axum::body::Body;
use fairpost::Span;
use futures::{StreamExt as _, stream};

use super::fixture::{ANNA, CLERK, LETTER, MAX_BYTES, MULTIPART, PortalGateway, address, multipart};
use crate::admin::backup;
use crate::model::AddressOrDomain;
use crate::storage::files::SpooledBuffer;
use crate::storage::store::personal_data_erasure::PersonalData;
use crate::testing::{files_containing, postgres};

/// The start of a form, up to this many bytes of its file.
fn truncated_form(bytes: usize) -> io::Result<String> {
    Ok(multipart(&LETTER, &[("big.bin", &"x".repeat(bytes))]).replace("\r\n--next--\r\n", ""))
}

#[tokio::test]
async fn too_large_files_are_refused_before_their_end() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let draft = anna.get("/new").await.path;
    for (headers, sent) in
        [(&[MULTIPART, ("content-length", "2000000000")][..], 100), (&[MULTIPART], MAX_BYTES + 100)]
    {
        let endless = Body::from_stream(stream::iter([truncated_form(sent)]).chain(stream::pending()));
        anna.request("POST", &draft, headers, endless)
            .await
            .expect_all(422, &["exceed 300 kB", "The lease ends."]);
    }
    assert_eq!(portal.stored_draft_files(), 0);
    anna.preview(&[], &[("all.bin", &"x".repeat(MAX_BYTES)), ("more.bin", "x")]).await.expect(422, "all.bin");
    assert_eq!(portal.stored_draft_files(), 1);
}

#[tokio::test]
async fn drafts_count_towards_the_quota() {
    let portal = PortalGateway::open("provider.quota_bytes = 3_000_000").await;
    let gateway = portal.open_second(|config| config.portal.as_mut().unwrap().max_bytes = 10_000_000).await;
    let (anna, content) = (portal.log_in(ANNA).await.via(&gateway), "x".repeat(1_200_000));
    anna.preview(&[], &[("a.bin", &content)]).await.expect(200, "a.bin");
    anna.preview(&[], &[("a.bin", &content)]).await.expect(422, "enough storage");
    assert_eq!(portal.stored_draft_files(), 1);
    portal.log_in(CLERK).await.via(&gateway).preview(&[], &[("a.bin", &content)]).await.expect(200, "a.bin");
}

#[tokio::test]
async fn a_broken_upload_leaves_only_the_text() {
    let (portal, anna) = PortalGateway::with_anna().await;
    for end in [Err(io::ErrorKind::ConnectionReset.into()), Ok(String::new())] {
        let (draft, body) = (
            anna.get("/new").await.path,
            Body::from_stream(stream::iter([truncated_form(SpooledBuffer::ON_DISK), end])),
        );
        anna.request("POST", &draft, &[MULTIPART], body).await.expect(400, "not completed");
        assert!(!anna.get(&draft).await.expect(200, "The lease ends.").text.contains("big.bin"));
    }
    assert_eq!(
        (portal.stored_draft_files(), portal.gateway.store.draft_bytes(&address(ANNA)).await.unwrap()),
        (0, 0)
    );
}

async fn check_life_cycle(portal: PortalGateway) {
    let (anna, store, file) =
        (portal.log_in(ANNA).await, &portal.gateway.store, [("diagnosis.txt", "confidential")]);
    let (draft, preview) = anna.compose(&[], &file).await;
    for secret in ["diagnosis", "confidential", "The lease ends.", "Termination"] {
        assert!(files_containing(&portal.directory.join("data"), secret).is_empty(), "{secret}");
    }
    let (saved, mut config) = (portal.directory.join("backup"), portal.gateway.config.as_ref().clone());
    backup::save(&config, &saved).await.unwrap();
    (config.data, config.database) = (portal.directory.join("restored"), None);
    backup::restore(&config, &saved).await.unwrap();
    let gateway = portal.open_second(|own| *own = config).await;
    let restored = anna.via(&gateway);
    assert_eq!(restored.get("/").await.path, "/sign-in", "a restore must not revive a session");
    let settings = gateway.config.portal.as_ref().unwrap();
    restored.set_cookie(
        &crate::frontends::portal::open_for_demo(&gateway.store, settings, address(ANNA)).await.unwrap(),
    );
    let id = preview.between("/files/", "\"");
    restored.get(&format!("{draft}/files/{id}")).await.expect(200, "confidential");

    anna.post(&format!("{draft}?remove={id}"), &LETTER).await;
    anna.post(&format!("{}/discard", anna.compose(&[], &file).await.0), &[]).await;
    assert_eq!(portal.stored_draft_files(), 0);
    anna.send(&[], &file).await;
    anna.get("/?to=BEN").await.expect(200, "Termination");
    anna.get("/").await.expect(200, "Termination");

    anna.compose(&[], &file).await;
    portal.log_in(CLERK).await.compose(&[], &file).await;
    let link = async |account| store.link_portal_account(account, &address(ANNA), "issuer").await.unwrap();
    assert!(link("first").await && !link("second").await);
    store.unlink_portal_accounts(&AddressOrDomain::Domain("example.org".to_owned())).await.unwrap();
    assert!(link("second").await);
    assert_eq!(store.personal_data(&address(CLERK)).await.unwrap().portal_records, 3);
    store.erase(&address(ANNA)).await.unwrap();
    assert_eq!(store.personal_data(&address(ANNA)).await.unwrap(), PersonalData::default());
    assert_eq!(anna.get("/").await.path, "/sign-in");

    for (days, files) in [(29, 1), (31, 0)] {
        let later = fairpost::now().plus(Span::from_seconds(days * 86_400));
        Box::pin(crate::delivery::queue::cleanup::remove_old(&portal.gateway, later)).await.unwrap();
        assert_eq!(portal.stored_draft_files(), files);
    }
    assert_eq!(store.personal_data(&address(CLERK)).await.unwrap().portal_records, 0);
}

#[tokio::test]
async fn drafts_are_encrypted_saved_erased_and_expired() {
    Box::pin(check_life_cycle(PortalGateway::new().await)).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn drafts_are_kept_alike_in_postgresql() {
    let server = postgres::Server::start();
    let portal = PortalGateway::on_postgresql(&server, "portal").await;
    Box::pin(check_life_cycle(portal)).await;
}
