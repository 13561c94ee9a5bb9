//! Resubmits operators' commands from a truncated fork, because the operators were told that they succeeded.

use fairpost_proto::cluster_config::View;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::Digest;
use fairpost_proto::log_entry::{Command, Entry};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::upgrade::ApprovedUpgrade;
use tracing::{debug, info};

use super::{AGAIN, CommandResubmitter, Error};
use crate::ledger::MailOutcomeLookup as _;
use crate::signing::store::Store;
use crate::store::Ledger;

/// The intended effect of a command.
enum Aim {
    Level(FeatureLevel),
    /// The revocation of this certificate.
    Revoked(Digest),
}

/// The aim of a command that enough operators have signed.
fn aim(view: &View, command: &Command) -> Option<Aim> {
    match command {
        Command::Upgrade(approved) => {
            let level = ApprovedUpgrade::parse(approved).and_then(|approved| approved.agreed(view));
            level.ok().map(Aim::Level)
        }
        Command::Revoke(approved) => {
            let revocation = ApprovedRevocation::parse(approved).and_then(|approved| approved.agreed(view));
            revocation.ok().map(|revocation| Aim::Revoked(revocation.certificate))
        }
        Command::Party(_) | Command::Round(_) => None,
    }
}

/// Those commands of an entry that enough operators have signed.
pub(super) fn of(view: &View, entry: Entry) -> Vec<Command> {
    entry.commands.into_iter().filter(|command| aim(view, command).is_some()).collect()
}

/// Resubmits the operators' commands until the ledger shows their effects.
pub(super) async fn resubmit(
    view: &View,
    ledger: &Ledger,
    witness: &Store,
    orders: &impl CommandResubmitter,
) -> Result<(), Error> {
    let all = witness.left_commands()?.into_iter();
    let mut due: Vec<(Aim, Command)> =
        all.filter_map(|command| Some((aim(view, &command)?, command))).collect();
    loop {
        let (level, mut left) = (ledger.level(view), Vec::new());
        for (aim, command) in due {
            let is_done = match &aim {
                Aim::Level(wanted) => level >= *wanted,
                Aim::Revoked(certificate) => ledger.is_revoked(certificate)?,
            };
            if !is_done {
                left.push((aim, command));
            }
        }
        if left.is_empty() {
            return Ok(());
        }
        for (_, command) in &left {
            match orders.order(command.clone()).await {
                Ok(()) => info!(
                    "an operator command lost in a log truncation was resubmitted, and the leader reports it as \
                     committed"
                ),
                Err(problem) => {
                    debug!(
                        problem,
                        "failed to resubmit an operator command that was lost in a log truncation; retrying"
                    )
                }
            }
        }
        // No event tells when it would be ordered, or that a leader has lied.
        tokio::time::sleep(AGAIN).await;
        due = left;
    }
}
