//! The database, read without changing it: its schema, its backlog, and whether the gateway's key decrypts it.

mod stored_files;

use std::io::Write as _;
use std::time::Duration;

use anyhow::Context as _;
use tokio::time::timeout;

use super::{Check, Finding, Severity};
use crate::config::Config;
use crate::delivery::retention::{Difference, difference};
use crate::model::retention::Setting;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::files::Files;
use crate::storage::store::gateway_domains::inactive_domain_advice;
use crate::storage::store::postgres_url::PostgresUrl;
use crate::storage::store::{Database, MISSING_DATABASE, Store, schema};

/// How long database and files may take to answer.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn check_database(config: &Config) -> Vec<Finding> {
    let check =
        Check { name: "database", subject: if config.database.is_some() { "PostgreSQL" } else { "SQLite" } };
    let advice = "check that the database is running and that `database` and `files` are right; the gateway accepts no \
         mail without them";
    let url_warnings = PostgresUrl::parse(&config.database()).map(|url| url.warnings()).unwrap_or_default();
    let url_warnings =
        url_warnings.into_iter().map(|(message, advice)| check.finding(Severity::Warning, message, advice));
    let findings = match timeout(TIMEOUT, Box::pin(check_database_state(config, check))).await {
        Ok(Ok((mut findings, store))) => {
            if let Some(store) = store {
                findings.extend(Box::pin(stored_files::check_stored_files(&store)).await);
            }
            findings
        }
        Ok(Err(error)) => vec![check.failure(format!("{error:#}"), advice)],
        Err(_) => vec![check.failure("the database does not answer", advice)],
    };
    findings.into_iter().chain(url_warnings).collect()
}

/// Reports retention settings whose configured value differs from the one in force.
async fn check_retention(database: &Database, config: &Config) -> anyhow::Result<Vec<Finding>> {
    let now = database.earliest_now().await?;
    let mut findings = Vec::new();
    for setting in Setting::ALL {
        let Some(mismatch) = difference(database, config, setting, now).await? else { continue };
        let (level, advice) = match mismatch {
            Difference::UnknownPeriod => (Severity::Warning, "set it on all gateways; `init` writes 3653"),
            Difference::NotConfigured { .. } => (Severity::Note, "write the value into the configuration"),
            Difference::ReductionScheduled { .. } => {
                (Severity::Warning, "if that is a mistake, correct the value and restart before then")
            }
        };
        findings.push(Check { name: "retention", subject: "" }.finding(level, mismatch, advice));
    }
    Ok(findings)
}

/// Checks the database's schema, backlog and keys. Also returns the store, if its files can be audited.
async fn check_database_state(
    config: &Config,
    check: Check<'_>,
) -> anyhow::Result<(Vec<Finding>, Option<Store>)> {
    let Some(database) = Database::inspect(&config.database()).await? else {
        if config.files().starts_with("s3:") {
            Files::open(&config.files()).await?;
        }
        return Ok((vec![check.failure("the gateway does not start", MISSING_DATABASE)], None));
    };
    let files = Files::open(&config.files()).await?;
    database.expect_primary().await.context("the database can't be written")?;
    for directory in [config.data.clone(), config.files().into()].into_iter().filter(|path| path.is_dir()) {
        let write_result =
            tempfile::tempfile_in(&directory).and_then(|mut file| file.write_all(&vec![0; 1 << 16]));
        write_result.with_context(|| format!("{} can't be written", directory.display()))?;
    }
    let backlog = database.backlog(fairpost::now()).await?;
    let mut findings = vec![match backlog.overdue {
        0 => check.ok(format!("the database answers; {} tasks are queued, none is overdue", backlog.all)),
        overdue => {
            let advice =
                "no gateway is processing the queue: start a gateway that uses this database, or see its log";
            check.finding(
                Severity::Warning,
                format!("{overdue} of {} tasks are overdue", backlog.all),
                advice,
            )
        }
    }];
    let version = database.schema_version().await?;
    if version < schema::CURRENT {
        let message = format!(
            "the database has schema {version}, and this program uses {}, so the stored files were not checked",
            schema::CURRENT
        );
        findings.push(check.finding(
            Severity::Note,
            message,
            "the gateway migrates the database at its next start: see docs/operating/upgrade.md first",
        ));
    } else {
        findings.extend(check_retention(&database, config).await?);
        for domain in database.inactive_domains(None, &config.customers).await? {
            let check = Check { name: "customer", subject: &domain };
            findings.push(check.failure("its users can't send or sign in", &inactive_domain_advice(&domain)));
        }
    }
    if version > schema::CURRENT {
        let message = format!("the database has the newer schema {version}, which this program may use");
        let advice = "upgrade this gateway: only newer ones clean up, back up, restore and erase";
        findings.push(check.finding(Severity::Note, message, advice));
    }
    let unencrypted_count = database.unencrypted_mails().await?;
    if unencrypted_count > 0 {
        let advice = "a running gateway encrypts these mails in the background; if the number does not fall, \
            see its log";
        findings.push(check.finding(
            Severity::Note,
            format!("{unencrypted_count} stored mails are not encrypted yet"),
            advice,
        ));
    }
    findings.extend(check_decryption(config, &database.sample_secrets().await?));
    let cipher = StorageCipher::open(&config.keys, &config.recovery).ok();
    let store =
        cipher.filter(|_| version >= schema::CURRENT).map(|cipher| Store::new(database, files, cipher));
    if let Some(store) = &store
        && let Err(error) = store.identify_file_store().await
    {
        let advice = "the gateway is unhealthy until this is fixed: see docs/gateway/outages.md";
        findings.push(Check { name: "files", subject: "" }.failure(format!("{error:#}"), advice));
        return Ok((findings, None));
    }
    if let Some(store) = &store
        && let Err(error) = Box::pin(store.expect_current_database()).await
    {
        findings.push(check.failure(format!("{error:#}"), "see docs/gateway/restore.md"));
    }
    Ok((findings, store))
}

/// Checks that the gateway's keys decrypt `secrets`. `None` if there are no secrets, or if the keys don't load, which
/// another check reports.
fn check_decryption(config: &Config, secrets: &[Vec<u8>]) -> Option<Finding> {
    let cipher = StorageCipher::open(&config.keys, &config.recovery).ok().filter(|_| !secrets.is_empty())?;
    let check = Check { name: "database", subject: "keys" };
    Some(if secrets.iter().all(|secret| cipher.decrypt(secret).is_ok()) {
        check.ok("the gateway's keys decrypt the oldest and the newest customer identity in the database")
    } else {
        let advice = "add the earlier key, or the recovery key, to the file that `keys` names";
        check.failure(
            "none of the gateway's keys decrypts the oldest or the newest customer identity in the \
            database",
            advice,
        )
    })
}
