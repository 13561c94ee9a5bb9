use super::*;
use crate::delivery::gateway::Gateway;
use crate::testing::{Provider, files_containing, postgres, released_gateway, stored_file};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_backup_under_load_is_consistent() {
    let (provider, server) = (Provider::new(), postgres::Server::start());
    let postgresql = async |name| format!("database = '{}'", server.database(name).await);
    for (name, from, to) in
        [("a", String::new(), postgresql("target").await), ("b", postgresql("source").await, String::new())]
    {
        let gateway = provider.gateway_with(&format!("{from}\ndata = '{name}'")).await;
        let first = gateway.send_to_ben("Termination").await;
        let directory = provider.folder.path().join(format!("backup-{name}"));
        let load = async {
            for number in 0.. {
                gateway.send_to_ben(&format!("Mail {number}")).await;
            }
        };
        let saved = tokio::select! {
            saved = Box::pin(save(&gateway.config, &directory)) => saved.unwrap(),
            () = load => unreachable!("the load has no end"),
        };
        assert_eq!(
            (saved.files, saved.missing_files.len()),
            (2 * saved.mails, 0),
            "each mail has its sealed part and its opening"
        );
        assert!(files_containing(&directory, "Termination").is_empty());
        assert!(!directory.join("gateway.db.partial-wal").exists());

        let config = provider.config(&format!("{to}\ndata = 'restored-{name}'"));
        assert_eq!(Box::pin(restore(&config, &directory)).await.unwrap(), saved);
        let restored = Gateway::open(config).await.unwrap();
        assert_eq!(restored.store.mail(&first.id).await.unwrap().as_ref(), Some(&first));
        let key = async |gateway: &Gateway| gateway.customers.identity(&first.sender).await.unwrap().key_id();
        assert_eq!(key(&restored).await, key(&gateway).await);
        // A mail, its link, its files and its two tasks were written together. The restore has added a poll.
        assert_eq!(restored.store.database().backlog(fairpost::now()).await.unwrap().all, 3 * saved.mails);
        for mail in restored.store.database().newest_mails(None, 10_000).await.unwrap() {
            assert!(restored.store.delivery_by_exchange(&mail.exchange).await.unwrap().is_some());
            let file = stored_file(&restored, &mail.sealed_file()).await;
            assert!(file.is_some() && file == stored_file(&gateway, &mail.sealed_file()).await);
        }
    }
}

#[tokio::test]
async fn released_data_is_saved_without_being_migrated() {
    let (directory, config) = released_gateway();
    let backup = directory.path().join("backup");
    let saved = Box::pin(save(&config, &backup)).await.unwrap();
    assert_eq!(saved, BackupSummary { mails: 10, files: 20, unencrypted_mails: 10, missing_files: vec![] });
    let source = Database::inspect(&config.database()).await.unwrap().unwrap();
    assert_eq!(source.schema_version().await.unwrap(), 1);

    let config = Config { data: directory.path().join("restored"), ..config };
    assert_eq!(Box::pin(restore(&config, &backup)).await.unwrap(), saved);
    assert_eq!(
        fs::read_dir(&config.data).unwrap().filter(|entry| is_trust_file(entry.as_ref().unwrap())).count(),
        1
    );
    let restored = Gateway::open(config).await.unwrap();
    let database = restored.store.database();
    assert_eq!(database.newest_mails(None, 99).await.unwrap(), source.newest_mails(None, 99).await.unwrap());
    assert_eq!(database.api_keys().await.unwrap(), source.api_keys().await.unwrap());
}

#[tokio::test]
async fn a_damaged_database_is_reported_as_damaged() {
    let (directory, config) = released_gateway();
    let backup = directory.path().join("backup");
    Box::pin(save(&config, &backup)).await.unwrap();
    let intact = fs::read(backup.join(DATABASE_FILE)).unwrap();
    let empty = Config { data: directory.path().join("restored"), ..config.clone() };
    let overwritten = [&[7; 100], &intact[100..]].concat();
    for damaged in [&intact[..200], &intact[..intact.len() / 2], &overwritten] {
        fs::write(backup.join(DATABASE_FILE), damaged).unwrap();
        let error = Box::pin(restore(&empty, &backup)).await.unwrap_err();
        assert!(format!("{error:#}").contains("database is damaged"), "{error:#}");

        // If it counted as an outage, a starting gateway would wait for its end.
        let own = Config { data: backup.clone(), ..config.clone() };
        let error = Database::open(&own.database()).await.err().unwrap();
        assert!(
            error.to_string().contains("database is damaged") && !Database::is_outage(&error),
            "{error:#}"
        );
    }
    fs::write(backup.join(DATABASE_FILE), "").unwrap();
    assert!(Box::pin(restore(&empty, &backup)).await.unwrap_err().to_string().contains("is empty"));
    fs::write(backup.join(DATABASE_FILE), intact).unwrap();
    assert_eq!(Box::pin(restore(&empty, &backup)).await.unwrap().mails, 10);
}

#[tokio::test]
async fn missing_files_are_reported_and_overwrites_refused() {
    let provider = Provider::new();
    let (config, backup) = (provider.config(""), provider.folder.path().join("backup"));
    let error = |result: anyhow::Result<BackupSummary>| result.unwrap_err().to_string();
    assert!(error(Box::pin(save(&config, &backup)).await).contains("no database"));
    let gateway = Gateway::open(config.clone()).await.unwrap();
    let mail = gateway.send_to_ben("Lost").await;
    gateway.store.files().remove(&mail.sealed_file()).await.unwrap();

    assert_eq!(Box::pin(save(&config, &backup)).await.unwrap().missing_files, [mail.sealed_file()]);
    assert!(error(Box::pin(save(&config, &backup)).await).contains("is not empty"));
    assert!(error(Box::pin(restore(&config, &backup)).await).contains("the database is not empty"));
    fs::remove_file(backup.join(DATABASE_FILE)).unwrap();
    assert!(error(Box::pin(restore(&config, &backup)).await).contains("interrupted"));
}

#[tokio::test]
async fn a_restore_by_another_tool_needs_a_database_and_loses_a_period() {
    let (directory, config) = released_gateway();
    let empty = Config { data: directory.path().join("empty"), ..config.clone() };
    let error = Box::pin(after_restore(&empty, None)).await.unwrap_err();
    assert!(error.to_string().contains("restore it first"), "{error:#}");
    let error = Box::pin(after_restore(&config, Some(fairpost::Timestamp::MAX))).await.unwrap_err();
    assert!(error.to_string().contains("is in the future"), "{error:#}");
    let restored_at = fairpost::now();
    let lost_period = Box::pin(after_restore(&config, None)).await.unwrap().unwrap();
    // The database's clock may have only whole seconds.
    assert!(lost_period.ended.plus(fairpost::Span::from_millis(1000)) > restored_at, "{lost_period:?}");
}
