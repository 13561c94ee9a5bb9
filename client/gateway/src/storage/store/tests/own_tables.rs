//! Tests of the migration to schema 23, which moves facts into tables of their own, and excludes older gateways.

use std::time::Duration;

use fairpost::{Span, Timestamp};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};

use crate::model::{AddressOrDomain, Exchange, ExchangeAction, KeyPurpose, MailId, PickupLink};
use crate::storage::store::rate_limits::RateLimit;
use crate::storage::store::{Database, Store, fence, read_count, schema, sqlite_address, time};
use crate::testing::{new_storage_cipher, postgres};

/// What 0.9.0 has stored in other facts' tables. `{blob}` is any binary value.
const ROWS_OF_SCHEMA_22: &str = "
    INSERT INTO deliveries (link, exchange, sender, recipient, verdict, cluster, language, protocol, created, expires)
        VALUES ('tombstone', 'erased', 'erased@erased.invalid', 'erased@erased.invalid', 2, '', '', 2, 0, 0),
        ('real', 'open', 'anna@example.org', 'erased@erased.invalid', NULL, 'one', 'en', 1, 5, 9);
    INSERT INTO timeline VALUES ('erased', 'erased', 700, ''), ('bounced', 'link_disabled', 1, ''),
        ('bounced', 'outage', 1, 'for 0.5.0');
    INSERT INTO event_feed VALUES (1, 11), (2, 22);
    INSERT INTO pickup_codes (link, code, made, counted_from, sent, wrong, closed_until) VALUES
        ('links:ben', {blob}, 0, 0, 0, 0, 5000), ('confirm-to:second:ben', {blob}, 0, 1000, 2, 0, 0),
        ('real', {blob}, 1, 1, 1, 3, 0);
    INSERT INTO pickup_logins VALUES ('mailed', 'portal:anna', 9, {blob}), ('redeemed', '', 9, {blob}),
        ('login', 'real', 9, {blob});
    INSERT INTO api_keys VALUES ('key_1', 'sends', 'example.org', '', 0, 0), ('key_2', 'receive:gets', 'example.org', '', 0, 0);
    INSERT INTO usage_counts VALUES ('example.org', '2026-03', 'anna@example.org', 3, 1, 0),
        ('example.org', '2026-03', 'anna@example.org', 3 + 8 * 1772443800000, 10, 0);
    INSERT INTO file_store VALUES (1, 'sealed/store', 0);
    INSERT INTO mails (id, fingerprint, sender, domain, recipient, plain_subject, message_id, language, cluster,
        exchange, protocol, created, expires, stage, detail, held_until)
        VALUES ('1', '1', 'anna@example.org', 'example.org', 'ben@example.net', '', '', 'en', 'one', 'bounced', 1, 5, 9,
            'sent', '550 unknown', 400),
        ('2', '2', 'anna@example.org', 'example.org', 'ben@example.net', '', '', 'en', 'one', 'open', 1, 5, 9,
            'sent', '', 0),
        ('3', '3', 'anna@example.org', 'example.org', 'ben@example.net', '', '', 'en', 'one', 'erased', 1, 5, 9,
            'refused', '', 0);
    INSERT INTO mailing_rows (mailing, number, recipient, content, state, mail, held)
        VALUES ('mailing', 0, 'ben@example.net', {blob}, 'sent', '2', 1);";

async fn database_of_schema_22(address: &str) -> Database {
    let database = Database::connect(address, true, Duration::from_secs(60)).await.unwrap();
    schema::migrate(&database, 22).await.unwrap();
    let rows = ROWS_OF_SCHEMA_22.replace("{blob}", if database.is_sqlite() { "x'00'" } else { "'\\x00'" });
    database.pool().execute(AssertSqlSafe(rows)).await.unwrap();
    database
}

async fn count(database: &Database, rows: &str) -> u64 {
    let query = sqlx::query(AssertSqlSafe(format!("SELECT COUNT(*) AS number FROM {rows}")));
    read_count(&database.fetch_all(query).await.unwrap()).unwrap()
}

/// Interrupts the migration after each of its statements, then completes it, and looks for each fact.
async fn check_migration(address: &str) {
    let old_database = database_of_schema_22(address).await;
    let keys = old_database.api_keys().await.unwrap();
    old_database.close().await;
    assert_eq!(Vec::from_iter(keys.iter().map(|key| key.purpose)), [KeyPurpose::Send, KeyPurpose::Receive]);
    let migration = include_str!("../migrations/23_own_tables.sql");
    for (end, _) in migration.match_indices(";\n") {
        let interrupted = format!("{}; SELECT 1 FROM interrupted", &migration[..end]);
        let error = schema::apply_instead_of_last(address, &interrupted).await.unwrap_err();
        assert!(format!("{error:#}").contains("interrupted"), "{error:#}");
    }
    let files = tempfile::tempdir().unwrap();
    let store = Store::open(address, files.path().to_str().unwrap(), new_storage_cipher()).await.unwrap();
    let database = store.database();

    assert!(
        store.is_erased(&Exchange::new("erased")).await.unwrap()
            && !store.is_erased(&Exchange::new("open")).await.unwrap()
    );
    assert!(
        store.delivery(&PickupLink::new("tombstone")).await.unwrap().is_none()
            && store.delivery(&PickupLink::new("real")).await.unwrap().is_some()
    );
    assert!(
        store.is_queued(&ExchangeAction::Erase.on(&Exchange::new("erased"))).await,
        "the erasure is repeated for its copies"
    );
    assert_eq!(store.timeline_names(&Exchange::new("bounced")).await, ["link_disabled"]);

    let passes = async |name, limit, at| store.pass_rate_limit(name, limit, time(at)).await.unwrap();
    let hour = Span::from_seconds(3600);
    assert!(!passes("links:ben", RateLimit::OncePer(hour), 4999).await);
    assert!(passes("links:ben", RateLimit::OncePer(hour), 5000).await);
    assert!(passes("confirm-to:second:ben", RateLimit::TimesPer(3, hour), 2000).await);
    assert!(!passes("confirm-to:second:ben", RateLimit::TimesPer(3, hour), 2000).await);
    for (day, is_searched) in [(6, false), (8, true)] {
        let at = super::super::millis(fairpost::now()) + day * 86_400_000;
        assert_eq!(passes("orphan search", RateLimit::OncePer(hour), at).await, is_searched);
    }
    assert_eq!(store.code_record("real").await.unwrap().unwrap().failed_attempts, 3);

    for (hash, purpose) in [("sends", KeyPurpose::Send), ("gets", KeyPurpose::Receive)] {
        assert_eq!(database.api_key(hash).await.unwrap().unwrap().purpose, purpose);
    }
    let owner = AddressOrDomain::Domain("example.org".to_owned());
    assert_eq!(store.usage(Some(&owner), None).await.unwrap()[0].mails, 11);
    assert_eq!(store.current_owner_usage(&owner, None).await.unwrap()[0].mails, 1);
    assert_eq!(store.expect_mail(&MailId::new("1")).await.bounce.as_deref(), Some("550 unknown"));
    assert_eq!(store.expect_mail(&MailId::new("2")).await.bounce, None);
    let domain_end = database.custody(&Exchange::new("bounced")).await.unwrap().sent.unwrap().term.domain_end;
    assert_eq!(Some(domain_end), Timestamp::from_millis(400));
    for rows in [
        "erasures WHERE erased = 700",
        "generation WHERE number = 22",
        "event_feed",
        "one_time_codes",
        "pickup_logins",
        "portal_codes WHERE digest = 'mailed' AND address_hash = 'anna' AND is_redeemed = 0",
        "portal_codes WHERE digest = 'redeemed' AND is_redeemed = 1",
        "usage_counts WHERE account_closed = 1772443800000 AND shard = 3",
        "mailing_rows WHERE brake = 1",
    ] {
        assert_eq!(count(database, rows).await, 1, "{rows}");
    }
}

#[tokio::test]
async fn each_fact_moves_also_after_an_interruption() {
    let directory = tempfile::tempdir().unwrap();
    Box::pin(check_migration(&sqlite_address(&directory.path().join("gateway.db")))).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn each_fact_moves_in_postgresql() {
    let server = postgres::Server::start();
    Box::pin(check_migration(&server.database("moved").await)).await;
}

#[tokio::test]
async fn sqlite_is_not_migrated_under_an_idle_gateway() {
    let directory = tempfile::tempdir().unwrap();
    let address = sqlite_address(&directory.path().join("gateway.db"));
    let old_gateway = database_of_schema_22(&address).await;
    let refusal = Database::open(&address).await.err().unwrap();
    assert!(refusal.to_string().contains("Stop all gateways"), "{refusal:#}");
    assert_eq!(old_gateway.schema_version().await.unwrap(), 22);
    old_gateway.close().await;
    assert_eq!(Database::open(&address).await.unwrap().schema_version().await.unwrap(), schema::CURRENT);
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn postgresql_rejects_each_write_of_a_paused_gateway() {
    let server = postgres::Server::start();
    let address = server.database("fenced").await;
    database_of_schema_22(&address).await.close().await;
    let connect = async || sqlx::AnyConnection::connect(&address).await.unwrap();
    let (mut old_gateway, mut administrator) = (connect().await, connect().await);
    old_gateway.execute("SELECT pg_advisory_lock_shared(1, 0)").await.unwrap();
    let refusal = Database::open(&address).await.err().unwrap();
    assert!(refusal.to_string().contains("Stop all gateways"), "{refusal:#}");
    // The old gateway is gone during the migration, and then returns.
    old_gateway.execute("SELECT pg_advisory_unlock_all()").await.unwrap();
    let database = Database::open(&address).await.unwrap();
    old_gateway.execute("SELECT pg_advisory_lock_shared(1, 0)").await.unwrap();
    let tables: Vec<_> = fence::table_names().collect();
    assert_eq!(count(&database, "pg_tables WHERE schemaname = 'public'").await, tables.len() as u64);
    for table in tables {
        let write = || AssertSqlSafe(format!("DELETE FROM {table} WHERE false"));
        let refusal = old_gateway.execute(write()).await.unwrap_err();
        assert!(refusal.to_string().contains("upgrade this one"), "{table}: {refusal}");
        administrator.execute(write()).await.unwrap();
        database.pool().execute(write()).await.unwrap();
    }
}
