//! Whether the stored files and the database belong together.

use std::time::Duration;

use tokio::time::timeout;

use super::{Check, Finding, Severity};
use crate::storage::store::Store;

/// For each of the two searches, which take long in a large store.
const TIMEOUT: Duration = Duration::from_secs(10);
const NAMED: usize = 5;
const LIST_ALL: &str = "`fairpost-gateway files` searches all files; see docs/gateway/outages.md";

pub(super) async fn look(store: &Store) -> Vec<Finding> {
    let (mut unreadable, mut orphans) = (Vec::new(), Vec::new());
    let (read, listed) = tokio::join!(
        timeout(TIMEOUT, store.find_unreadable_files(&mut unreadable)),
        timeout(TIMEOUT, async {
            orphans.extend(store.orphans().await?.iter().map(ToString::to_string));
            anyhow::Ok(())
        })
    );
    let searches = [
        (read, unreadable, "files are missing or damaged"),
        (listed, orphans, "mails have files but no row in the database"),
    ];
    let check = Check { name: "files", subject: "" };
    let findings = searches.map(|(searched, found, what)| match searched {
        _ if !found.is_empty() => {
            let names = found.get(..NAMED).unwrap_or(&found).join(", ");
            check.is(Severity::Warning, format!("at least {} {what}: {names}", found.len()), LIST_ALL)
        }
        Ok(Ok(())) => check.ok(format!("no {what}")),
        Ok(Err(error)) => {
            check.is(Severity::Warning, format!("cannot tell whether {what}: {error:#}"), LIST_ALL)
        }
        Err(_) => check.is(Severity::Note, format!("there was no time to tell whether {what}"), LIST_ALL),
    });
    findings.into()
}
