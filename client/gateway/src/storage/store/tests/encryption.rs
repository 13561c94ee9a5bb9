//! Tests that no part of a mail is readable without the gateway's key, whichever version stored it.

use std::io::{Read as _, Seek as _, SeekFrom};

use sqlx::Row as _;

use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::model::{MailId, PickupLink};
use crate::storage::files::{EncryptedFiles, Files};
use crate::storage::store::{Database, schema, snapshot};
use crate::testing::{
    Provider, files_containing, new_storage_cipher, postgres, released_gateway, stored_file,
};

#[tokio::test]
async fn new_mails_are_unreadable_on_disk() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let mail = gateway.send_to_ben("Termination").await;
    let link = gateway.store.expect_delivery(&mail.exchange).await.link;
    gateway.store.keep_verdict(&link, 1, b"the cluster's token").await.unwrap();
    gateway.store.files().put(&mail.certificate_file(), b"%PDF-1.7".to_vec()).await.unwrap();

    let sealed = stored_file(&gateway, &mail.sealed_file()).await.unwrap();
    for secret in [&b"Termination"[..], b"the cluster's token", b"%PDF-1.7", &sealed[sealed.len() - 20..]] {
        assert_eq!(files_containing(&gateway.config.data, secret), [""; 0].map(std::path::PathBuf::from));
    }
    assert_eq!(gateway.store.expect_mail(&mail.id).await.subject, "Termination");
}

#[tokio::test]
async fn long_files_can_be_read_anywhere() {
    let directory = tempfile::tempdir().unwrap();
    let plain = Files::open(directory.path().to_str().unwrap()).await.unwrap();
    let files = EncryptedFiles::new(plain.clone(), new_storage_cipher());
    for length in [0, 65_536, 131_072, 1_000_001] {
        let bytes: Vec<u8> = (0..length).map(|index| (index % 251) as u8).collect();
        files.put("long", bytes.clone()).await.unwrap();
        let mut file = files.read("long").await.unwrap().unwrap();
        assert_eq!(file.size().unwrap(), length as u64);
        for start in [length / 2, 0] {
            let mut rest = Vec::new();
            file.seek(SeekFrom::Start(start as u64)).unwrap();
            file.read_to_end(&mut rest).unwrap();
            assert!(rest == bytes[start..], "{length} bytes from {start}");
        }
    }
    let error = EncryptedFiles::new(plain, new_storage_cipher()).read("long").await.unwrap_err();
    assert!(format!("{error:#}").contains("no key"), "{error:#}");
}

#[tokio::test]
async fn released_sqlite_data_is_migrated_whole() {
    let (_directory, config) = released_gateway();
    migrate_and_compare(config).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn released_postgresql_data_is_migrated_whole() {
    let ((_directory, config), server) = (released_gateway(), postgres::Server::start());
    let address = server.database("released").await;
    let sqlite = Database::inspect(&config.database()).await.unwrap().unwrap();
    let database = Database::connect(&address, true, std::time::Duration::from_secs(60)).await.unwrap();
    schema::migrate(&database, 1).await.unwrap();
    database.execute(sqlx::query("DROP TABLE schema_versions")).await.unwrap();
    snapshot::copy(&sqlite, &database, &sqlite).await.unwrap();
    sqlite.close().await;
    for name in ["gateway.db", "gateway.db-wal"] {
        let _ = std::fs::remove_file(config.data.join(name));
    }
    migrate_and_compare(Config { database: Some(address), ..config }).await;
}

async fn migrate_and_compare(config: Config) {
    let old = Database::connect(&config.database(), true, std::time::Duration::from_secs(60)).await.unwrap();
    // The released subjects also occur in Message-IDs, which stay readable.
    old.execute(sqlx::query("UPDATE mails SET subject = 'Subject of ' || subject")).await.unwrap();
    assert_eq!((old.schema_version().await.unwrap(), old.unencrypted_mails().await.unwrap()), (1, 10));
    let rows = old.fetch_all(sqlx::query("SELECT id, subject FROM mails")).await.unwrap();
    let subjects: Vec<(String, String)> = rows.iter().map(|row| (row.get(0), row.get(1))).collect();
    let rows = old
        .fetch_all(sqlx::query("SELECT link, token FROM deliveries WHERE token IS NOT NULL"))
        .await
        .unwrap();
    let tokens: Vec<(String, Vec<u8>)> = rows.iter().map(|row| (row.get(0), row.get(1))).collect();
    let names = old.newest_mails(None, 99).await.unwrap().into_iter().flat_map(|mail| mail.files());
    let read = |name: String| Some((std::fs::read(config.data.join("files").join(&name)).ok()?, name));
    let files: Vec<(Vec<u8>, String)> = names.filter_map(read).collect();
    assert_eq!((subjects.len(), files.len(), tokens.is_empty()), (10, 20, false));
    old.close().await;

    let gateway = Gateway::open(config).await.unwrap();
    for is_encrypted in [false, true] {
        let on_disk = |secret: &[u8]| !files_containing(&gateway.config.data, secret).is_empty();
        for (id, subject) in &subjects {
            assert_eq!(&gateway.store.expect_mail(&MailId::new(id)).await.subject, subject);
            assert!(!(is_encrypted && on_disk(subject.as_bytes())), "{subject}");
        }
        for (link, token) in &tokens {
            assert_eq!(
                gateway.store.delivery(&PickupLink::new(link)).await.unwrap().unwrap().token.as_ref(),
                Some(token)
            );
            assert!(!(is_encrypted && on_disk(token)), "the token of {link}");
        }
        for (content, name) in &files {
            assert!(stored_file(&gateway, name).await.as_ref() == Some(content), "{name}");
            assert_eq!(on_disk(&content[content.len() - 200..]), !is_encrypted, "{name}");
        }
        assert_eq!(gateway.store.encrypt_old().await.unwrap() == 0, is_encrypted);
    }
    let database = gateway.store.database();
    assert_eq!(database.unencrypted_mails().await.unwrap(), 0);
    assert!(
        database
            .fetch_all(sqlx::query("SELECT 1 FROM mails WHERE plain_subject <> ''"))
            .await
            .unwrap()
            .is_empty()
    );
}
