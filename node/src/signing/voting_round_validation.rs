//! Scans committed entries for invalid round openings, which no honest leader proposes.
//!
//! # Specification
//!
//! A leader validates an opening before proposing it ([`voting_round::check`]). The check depends only on the opening
//! and the view, so all honest leaders agree. The signer of an entry with an invalid opening is therefore blamed,
//! whoever relayed it: leaders also replicate their predecessors' entries. An opening that fails only because of the
//! ledger's state (its round was opened meanwhile, or there is nothing to decide yet) blames nobody.
//!
//! If entries arrive faster than they are scanned, some are skipped.

use std::sync::Arc;

use bytes::Bytes;
use fairpost_proto::cluster_config::View;
use fairpost_proto::log_entry::{self, Command, Entry, NewRoundJustification};
use fairpost_witness::ledger::voting_round;
use fairpost_witness::messages::signer::signed_by;
use tokio::sync::mpsc;

use super::misbehavior;

/// Blames the signer of each incoming entry that contains an invalid round opening. Never returns.
pub(super) async fn check_entries(
    view: Arc<View>,
    blame: misbehavior::MisbehaviorReporter,
    entries: Option<mpsc::Receiver<Bytes>>,
) {
    if let Some(mut entries) = entries {
        while let Some(bytes) = entries.recv().await {
            if !log_entry::opens_rounds(&bytes) {
                continue;
            }
            let (view, blame) = (Arc::clone(&view), blame.clone());
            // Checking signatures blocks. The task is cancelled only when the server stops.
            let _ = tokio::task::spawn_blocking(move || check_entry(&view, &blame, &bytes)).await;
        }
    }
    std::future::pending().await
}

/// Blames the signer of an encoded entry for each invalid round opening in it.
pub(super) fn check_entry(view: &View, blame: &misbehavior::MisbehaviorReporter, bytes: &[u8]) {
    let Ok(entry) = Entry::parse(bytes) else { return };
    let openings = entry.commands.iter().filter_map(|command| match command {
        Command::Round(opening) => Some(opening),
        _ => None,
    });
    let invalid_openings =
        openings.filter_map(|opening| Some((opening, voting_round::check(view, opening).err()?)));
    let invalid_openings: Vec<(&NewRoundJustification, voting_round::Error)> = invalid_openings.collect();
    // Only an entry that was signed for this view counts: an opening may be valid under another view.
    if invalid_openings.is_empty() || signed_by(view, &entry.head).is_err() {
        return;
    }
    for (opening, problem) in invalid_openings {
        blame.opening(&entry.head, &problem, &Command::Round(opening.clone()));
    }
}
