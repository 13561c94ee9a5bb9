//! Caches the latest trust file of each cluster, so that a trust file from years ago still leads to today's servers.
//!
//! It is cached in the user's state directory under the cluster's id. The trust file itself is never changed. The cache
//! can only add later views: it must continue the trust file.

use std::ops::Deref;
use std::path::Path;
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use std::{env, fs};

use fairpost::client::{Client, Options};
use fairpost::internal::state_directory;
use fairpost::seal::clock_skew::ClockSkew;
use fairpost::trust::{self, Trust, ViewConflict};

use crate::files::{block_on, load_trust};

/// How long a command that also works offline waits for a server, after the name lookup.
pub(crate) const OPTIONAL_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Silent servers alone end a refresh sooner than this.
const SLOW_LOOKUP_THRESHOLD: Duration = OPTIONAL_REQUEST_TIMEOUT.saturating_add(Duration::from_millis(500));

/// The first conflict that a client of this command has seen.
static VIEW_CONFLICT: OnceLock<ViewConflict> = OnceLock::new();

/// Advice about a server whose trust file conflicts with ours, unless `message` has it already. Any failure gets it,
/// since a trust file with the wrong view also fails offline checks, such as that of a certificate's CA.
pub(crate) fn conflict_advice(message: &str) -> Option<String> {
    VIEW_CONFLICT.get().map(ToString::to_string).filter(|advice| !message.contains(advice))
}

/// Returns `trust`, or the same cluster's cached trust file if that is newer.
pub(crate) fn or_cached(trust: Trust) -> Trust {
    match state_directory::path() {
        Some(directory) => trust::newest(&directory, trust),
        None => trust,
    }
}

/// Whether `FAIRPOST_OFFLINE` is set, read as clap reads it for `seal --offline`.
pub(crate) fn is_offline() -> bool {
    let value = env::var("FAIRPOST_OFFLINE").unwrap_or_default().to_lowercase();
    !["", "0", "f", "false", "n", "no", "off"].contains(&value.as_str())
}

/// Loads a trust file, and updates it from the cache and, unless offline, from the cluster if that answers in time.
pub(crate) fn load(path: &Path) -> anyhow::Result<Trust> {
    let trust = or_cached(load_trust(path)?);
    if is_offline() { Ok(trust) } else { block_on(async { Ok(fetch(&trust).await) }) }
}

/// Returns the newest trust file that the cluster provides in time, or else `trust`.
async fn fetch(trust: &Trust) -> Trust {
    let options = Options { attempt: OPTIONAL_REQUEST_TIMEOUT, ..Options::default() };
    let Ok(client) = Client::new(trust.clone(), options).map(CachingClient) else {
        return trust.clone();
    };
    client.latest_trust().await
}

/// Like [`fetch`], and compares this machine's clock with the cluster's meanwhile.
pub(crate) async fn fetch_with_clock(trust: &Trust) -> (Trust, ClockSkew) {
    let started_at = Instant::now();
    let (trust, mut clock) = tokio::join!(fetch(trust), ClockSkew::compare(trust, OPTIONAL_REQUEST_TIMEOUT));
    // Slow name lookups may have used up the comparison's timeout. `fetch` has finished them by now, so try again.
    if clock == ClockSkew::Unknown && started_at.elapsed() > SLOW_LOOKUP_THRESHOLD {
        clock = ClockSkew::compare(&trust, OPTIONAL_REQUEST_TIMEOUT).await;
    }
    (trust, clock)
}

/// A client that caches the views it has learned when it is dropped, however its command ends.
pub(crate) struct CachingClient(pub(crate) Client);

impl Deref for CachingClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.0
    }
}

impl Drop for CachingClient {
    fn drop(&mut self) {
        if let Some(conflict) = self.view_conflict() {
            VIEW_CONFLICT.get_or_init(|| conflict);
        }
        let latest_trust = self.known_trust();
        if latest_trust.view().epoch() > self.trust().view().epoch()
            && let Some(directory) = state_directory::path()
            && fs::create_dir_all(&directory).is_ok()
        {
            // Write the new views to the cache. A failure is harmless: the next command fetches them again.
            let _ = trust::keep(&directory, &latest_trust);
        }
    }
}
