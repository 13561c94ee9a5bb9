//! Resubmits operators' commands from a truncated fork or a direct round: the operators were told that they succeeded.

use fairpost_proto::cluster_config::View;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::Digest;
use fairpost_proto::log_entry::{Command, Entry};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::upgrade::ApprovedUpgrade;
use fairpost_witness::ledger::MailOutcomeLookup as _;
use tracing::{debug, info};

use super::{CommandResubmitter, Error, RETRY_INTERVAL};
use crate::signing::store::Store;
use crate::store::Ledger;

/// What the ledger shows once an operators' command is applied.
enum CommandEffect {
    Level(FeatureLevel),
    /// The revocation of this certificate.
    Revoked(Digest),
}

/// The effect of an upgrade or a revocation, if its approvals verify (`agreed`). `None` for other commands.
fn approved_effect(view: &View, command: &Command) -> Option<CommandEffect> {
    match command {
        Command::Upgrade(approved) => {
            let level = ApprovedUpgrade::parse(approved).and_then(|approved| approved.agreed(view));
            level.ok().map(CommandEffect::Level)
        }
        Command::Revoke(approved) => {
            let revocation = ApprovedRevocation::parse(approved).and_then(|approved| approved.agreed(view));
            revocation.ok().map(|revocation| CommandEffect::Revoked(revocation.certificate))
        }
        Command::Party(_) | Command::Round(_) => None,
    }
}

/// Those commands of an entry that enough operators have signed.
pub(super) fn approved_in(view: &View, entry: Entry) -> Vec<Command> {
    entry.commands.into_iter().filter(|command| approved_effect(view, command).is_some()).collect()
}

/// Resubmits the upgrades and revocations that the witness database has saved (`left_commands`), until the ledger has
/// applied each of them.
pub(super) async fn resubmit(
    view: &View,
    ledger: &Ledger,
    witness: &Store,
    resubmitter: &impl CommandResubmitter,
) -> Result<(), Error> {
    let saved_commands = witness.left_commands()?.into_iter();
    let mut pending: Vec<(CommandEffect, Command)> =
        saved_commands.filter_map(|command| Some((approved_effect(view, &command)?, command))).collect();
    loop {
        let (level, mut still_pending) = (ledger.recorded_level(view), Vec::new());
        for (effect, command) in pending {
            let is_applied = match &effect {
                CommandEffect::Level(target_level) => level >= *target_level,
                CommandEffect::Revoked(certificate) => ledger.is_revoked(certificate)?,
            };
            if !is_applied {
                still_pending.push((effect, command));
            }
        }
        if still_pending.is_empty() {
            return Ok(());
        }
        for (_, command) in &still_pending {
            match resubmitter.order(command.clone()).await {
                Ok(()) => info!(
                    "resubmitted an operator command that the log lacked, and the leader reports it as committed"
                ),
                Err(problem) => {
                    debug!(problem, "failed to resubmit an operator command that the log lacks; retrying")
                }
            }
        }
        // Poll, because no event signals that a retry would succeed, or that the leader has lied.
        tokio::time::sleep(RETRY_INTERVAL).await;
        pending = still_pending;
    }
}
