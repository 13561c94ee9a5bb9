use super::*;
use crate::delivery::gateway::Gateway;
use crate::storage::store::snapshot::ROWS_PER_INSERT;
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
            for number in 0..=u64::MAX {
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
        // A mail, its link, its files and its three tasks were written together. The restore has added a poll.
        assert_eq!(restored.store.database().backlog(fairpost::now()).await.unwrap().all, 4 * saved.mails);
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
    assert_eq!(
        saved,
        BackupSummary { mails: 10, files: 20, unencrypted_mails: 10, ..BackupSummary::default() }
    );
    let source_address = config.database();
    let source = Database::inspect(&source_address).await.unwrap().unwrap();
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
    source.close().await;
    let migrated_source = Database::open(&source_address).await.unwrap();
    assert_eq!(database.api_keys().await.unwrap(), migrated_source.api_keys().await.unwrap());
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
    let lost_period = Box::pin(after_restore(&config, None)).await.unwrap().lost_period.unwrap();
    // The database's clock may have only whole seconds.
    assert!(lost_period.ended.plus(fairpost::Span::from_millis(1000)) > restored_at, "{lost_period:?}");
}

/// With this variable, the test below is the process that strace watches.
const TRACED_DIRECTORY: &str = "FAIRPOST_TEST_TRACED_DIRECTORY";

#[tokio::test]
#[ignore = "system, ci: needs strace"]
async fn files_are_synced_together_before_the_rows() {
    if let Some(directory) = std::env::var_os(TRACED_DIRECTORY) {
        let directory = Path::new(&directory);
        let config = Config::read(&directory.join("gateway.toml")).unwrap();
        Box::pin(save(&config, &directory.join("backup"))).await.unwrap();
        let config = Config { data: directory.join("restored"), ..config };
        Box::pin(restore(&config, &directory.join("backup"))).await.unwrap();
        return;
    }
    let mut file_sync_counts = Vec::new();
    for mail_count in [1, 10] {
        let (provider, gateway) = Provider::with_gateway().await;
        for number in 0..mail_count {
            gateway.send_to_ben(&format!("Mail {number}")).await;
        }
        let trace = provider.folder.path().join("trace");
        let status = std::process::Command::new("strace")
            .args(["-f", "-y", "-e", "trace=/sync,/^open,/^rename,/^unlink,pwrite64", "-o"])
            .args([&trace, &std::env::current_exe().unwrap()])
            .args(["--ignored", "files_are_synced_together_before_the_rows"])
            .env(TRACED_DIRECTORY, provider.folder.path())
            .status();
        assert!(status.unwrap().success());
        let trace = fs::read_to_string(trace).unwrap();
        let lines = |call: &str, path: &str| -> Vec<usize> {
            let lines =
                trace.lines().enumerate().filter(|(_, line)| line.contains(call) && line.contains(path));
            lines.map(|(number, _)| number).collect()
        };
        let rename = lines("rename", "/backup/gateway.db");
        // The restore's transaction is the last that writes to the log.
        let commit = lines("pwrite64(", "/restored/gateway.db-wal");
        for (files, completion) in [("/backup/files", rename), ("/restored/files", commit)] {
            let (created, synced) = (lines("O_EXCL", &format!("{files}/sealed/")), lines("syncfs(", files));
            assert_eq!(created.len(), mail_count, "{files}");
            assert!(created.last() < synced.first() && synced.last() < completion.last(), "{files}");
        }
        file_sync_counts.push(lines("sync(", "/files").len() + lines("syncfs(", "/files").len());
    }
    assert_eq!(file_sync_counts[0], file_sync_counts[1], "no file has a sync of its own");
}

#[tokio::test]
async fn a_repeated_restore_repairs_what_a_power_cut_has_left() {
    use std::os::unix::fs::MetadataExt as _;

    let (provider, gateway) = Provider::with_gateway().await;
    let mails = [gateway.send_to_ben("One").await, gateway.send_to_ben("Two").await];
    let backup = provider.folder.path().join("backup");
    Box::pin(save(&gateway.config, &backup)).await.unwrap();
    let config = provider.config("data = 'restored'");
    let names =
        [mails[0].sealed_file(), mails[0].opening_file(), mails[1].sealed_file(), mails[1].opening_file()];
    let saved = names.each_ref().map(|name| fs::read(backup.join("files").join(name)).unwrap());
    let paths = names.map(|name| config.data.join("files").join(name));
    let leftovers = [&saved[0][..], &saved[1][..100], &vec![0; saved[2].len()][..]].map(<[u8]>::to_vec);
    for (path, content) in paths.iter().zip(leftovers) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    let intact_inode = paths[0].metadata().unwrap().ino();
    Box::pin(restore(&config, &backup)).await.unwrap();
    assert!(paths.each_ref().map(|path| fs::read(path).unwrap()) == saved);
    assert_eq!(paths[0].metadata().unwrap().ino(), intact_inode, "an intact file is not written again");
    assert_eq!(paths[3].metadata().unwrap().mode() & 0o777, 0o600);
}

/// Backs up and restores two full `INSERT`s and one more row, and four rows that fill half an `INSERT` each. Before the
/// restore it runs `prepare_target`.
async fn copy_many_rows(provider: &Provider, source: &str, target: &str, prepare_target: &str) -> Database {
    let gateway = provider.gateway_with(source).await;
    let rows = (0..=2 * ROWS_PER_INSERT).map(|number| format!("('{number}.example', {number})"));
    let rows = rows.collect::<Vec<_>>().join(", ");
    gateway.store.execute_sql(&format!("INSERT INTO directories (domain, answered) VALUES {rows}")).await;
    let pool = gateway.store.database().pool();
    for number in 0..4_u8 {
        let insert = sqlx::query("INSERT INTO secrets (name, secret) VALUES ($1, $2)");
        insert.bind(format!("large {number}")).bind(vec![number; 600_000]).execute(&*pool).await.unwrap();
    }
    let backup = provider.folder.path().join("backup");
    Box::pin(save(&gateway.config, &backup)).await.unwrap();
    let config = provider.config(&format!("{target}\ndata = 'restored'"));
    let database = Database::open(&config.database()).await.unwrap();
    sqlx::Executor::execute(&*database.pool(), sqlx::AssertSqlSafe(prepare_target)).await.unwrap();
    Box::pin(restore(&config, &backup)).await.unwrap();
    for (rows, expected) in [
        ("directories WHERE domain = answered || '.example'", 2 * ROWS_PER_INSERT as i64 + 1),
        ("secrets WHERE length(secret) = 600000", 4),
    ] {
        assert_eq!(count(&database, rows).await, expected, "{rows}");
    }
    database
}

async fn count(database: &Database, rows: &str) -> i64 {
    sqlx::query_scalar(sqlx::AssertSqlSafe(format!("SELECT COUNT(*) FROM {rows}")))
        .fetch_one(&*database.pool())
        .await
        .unwrap()
}

#[tokio::test]
async fn no_row_is_lost_between_two_inserts() {
    Box::pin(copy_many_rows(&Provider::new(), "", "", "SELECT 1")).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_restore_inserts_hundreds_of_rows_or_a_megabyte_at_once() {
    let (provider, server) = (Provider::new(), postgres::Server::start());
    let postgresql = async |name| format!("database = '{}'", server.database(name).await);
    let triggers = "CREATE TABLE inserts (target TEXT); CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql \
                    AS 'BEGIN INSERT INTO inserts VALUES (TG_TABLE_NAME); RETURN NULL; END'; \
                    CREATE TRIGGER note AFTER INSERT ON directories EXECUTE FUNCTION note(); \
                    CREATE TRIGGER note AFTER INSERT ON secrets EXECUTE FUNCTION note()";
    let (source, target) = (postgresql("source").await, postgresql("target").await);
    let database = Box::pin(copy_many_rows(&provider, &source, &target, triggers)).await;
    assert_eq!(count(&database, "inserts WHERE target = 'directories'").await, 3);
    assert_eq!(count(&database, "inserts WHERE target = 'secrets'").await, 2);
}

#[tokio::test]
async fn a_damaged_file_counts_as_a_missing_one() {
    let (provider, gateway) = Provider::with_gateway().await;
    let text = "The lease ends.\r\n".repeat(40_000);
    let large = format!("From: anna@example.org\r\n\r\n{text}");
    let large =
        crate::testing::submit(&gateway, "anna@example.org", "ben@example.net", &large).await.unwrap();
    let small = gateway.send_to_ben("Lease").await;
    let backup = provider.folder.path().join("backup");
    Box::pin(save(&gateway.config, &backup)).await.unwrap();
    let damages: [fn(&mut Vec<u8>); 4] = [
        |bytes| _ = bytes.pop(),
        |bytes| bytes.truncate(30),
        Vec::clear,
        |bytes| *bytes.iter_mut().rev().nth(70).unwrap() ^= 1,
    ];
    for (number, (name, damage)) in [small.sealed_file(), large.sealed_file(), large.opening_file()]
        .into_iter()
        .flat_map(|name| damages.map(|damage| (name.clone(), damage)))
        .enumerate()
    {
        let path = backup.join("files").join(&name);
        let (intact, mut damaged) = (fs::read(&path).unwrap(), fs::read(&path).unwrap());
        damage(&mut damaged);
        fs::write(&path, &damaged).unwrap();
        let config = provider.config(&format!("data = 'alone-{number}'"));
        assert_eq!(Box::pin(restore(&config, &backup)).await.unwrap().missing_files, [&*name]);
        assert!(!config.data.join("files").join(&name).exists());

        // The next backup of a damaged file names it too.
        fs::write(config.data.join("files").join(&name), &damaged).unwrap();
        let next_backup = provider.folder.path().join(format!("next-{number}"));
        assert_eq!(Box::pin(save(&config, &next_backup)).await.unwrap().damaged_files, [&*name]);
        fs::write(&path, intact).unwrap();
    }
}

#[tokio::test]
async fn backup_and_survivors_repair_each_other() {
    let (provider, gateway) = Provider::with_gateway().await;
    let (mail, backup) = (gateway.send_to_ben("Lease").await, provider.folder.path().join("backup"));
    Box::pin(save(&gateway.config, &backup)).await.unwrap();
    let names = [mail.sealed_file(), mail.opening_file()];
    let mut contents = Vec::new();
    for (directory, name) in [&backup, &gateway.config.data].into_iter().zip(&names) {
        contents.push(stored_file(&gateway, name).await);
        File::options().write(true).open(directory.join("files").join(name)).unwrap().set_len(400).unwrap();
    }
    let (config, survivors) = (provider.config("data = 'restored'"), Survivors::At(gateway.config.files()));
    let (summary, _) = Box::pin(restore_with(&config, &backup, &survivors, None)).await.unwrap();
    assert_eq!(summary, BackupSummary { mails: 1, files: 2, ..BackupSummary::default() });
    let restored = Gateway::open(config).await.unwrap();
    assert_eq!([stored_file(&restored, &names[0]).await, stored_file(&restored, &names[1]).await], *contents);
}

#[tokio::test]
async fn files_without_a_key_are_copied_and_reported() {
    let (provider, gateway) = Provider::with_gateway().await;
    gateway.send_to_ben("Lease").await;
    let backup = provider.folder.path().join("backup");
    fs::write(&gateway.config.keys, crate::storage::encryption_at_rest::generate_key().0.as_str()).unwrap();
    let expected = BackupSummary { mails: 1, files: 2, unchecked_files: 2, ..BackupSummary::default() };
    assert_eq!(Box::pin(save(&gateway.config, &backup)).await.unwrap(), expected);
    let config = provider.config("data = 'restored'");
    fs::remove_file(&config.keys).unwrap();
    assert_eq!(Box::pin(restore(&config, &backup)).await.unwrap(), expected);
    assert_eq!(fs::read_dir(config.data.join("files/openings")).unwrap().count(), 1);
}
