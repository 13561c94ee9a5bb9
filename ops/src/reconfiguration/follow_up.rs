//! After a change: passes acknowledged losses on to new members, and checks that the cluster could be recovered.

use std::time::{Duration, Instant};

use fairpost_node::telemetry::cluster_health::{Acknowledgement, AlarmKind};

use super::apply::ApplyOptions;
use super::server_connections::{CONNECT_TIMEOUT, RETRY_INTERVAL};
use crate::alarm::AcknowledgeRequest;
use crate::cluster::Cluster;
use crate::operator::OperatorCredentials;
use crate::status::{self, ShareBackup};

/// How long the last members get to begin the epoch, and then to renew their escrow files.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(5);

/// The acknowledgements of lost records that new members will need. Those that stay keep their own.
pub async fn acknowledged_losses(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
) -> Vec<Acknowledgement> {
    let change = options.change.change();
    let mut next_members = change.next().members().iter();
    if change.loss().is_some()
        || next_members.all(|member| options.trust.view().member_by_key(member.key_id()).is_some())
    {
        return Vec::new();
    }
    let cluster = Cluster {
        trust: options.trust.clone(),
        operator: operator.clone(),
        request_timeout: CONNECT_TIMEOUT,
    };
    let mut acknowledgements =
        Box::pin(status::report(&cluster)).await.map(|report| report.acknowledged).unwrap_or_default();
    acknowledgements.retain(|acknowledgement| status::is_loss_alarm(acknowledgement.alarm));
    acknowledgements
}

/// Stores the `acknowledged` losses on the members of `cluster`'s new epoch, and waits briefly for new backups of their
/// key shares. Returns warnings for the operator.
pub async fn follow_up(cluster: &Cluster, acknowledged: &[Acknowledgement]) -> Vec<String> {
    let mut warnings = Vec::new();
    for acknowledgement in acknowledged {
        if !replicate_acknowledgement(cluster, acknowledgement).await {
            warnings.push(format!(
                "a member has not stored that {} is acknowledged: acknowledge it again",
                acknowledgement.alarm
            ));
        }
    }
    let started_at = Instant::now();
    loop {
        let Ok(report) = Box::pin(status::report(cluster)).await else {
            warnings.push(
                "your key can no longer check the backups of the key shares. Without a quorum of new ones, the loss of \
                 all servers could not be recovered from: have an operator run `fairpostctl health`"
                    .to_owned(),
            );
            return warnings;
        };
        let warning = status::unrecoverable(&report);
        let may_renew_backup =
            report.nodes.iter().filter(|node| node.share_backup != Some(ShareBackup::Missing));
        if warning.is_none()
            || may_renew_backup.count() < report.quorum.quorum
            || started_at.elapsed() > STRAGGLER_TIMEOUT
        {
            warnings.extend(warning);
            return warnings;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Stores the acknowledgement on the new epoch's members, with the same expiry and comment. Returns whether all have
/// it.
async fn replicate_acknowledgement(
    cluster: &Cluster,
    Acknowledgement { alarm, end: expires_at, comment, .. }: &Acknowledgement,
) -> bool {
    let Some(kind) = AlarmKind::parse(alarm) else { return false };
    let request = AcknowledgeRequest { member: None, kinds: vec![kind] };
    let started_at = Instant::now();
    // Retry, because only a quorum is known to have begun the epoch.
    while let Ok(responses) = Box::pin(request.acknowledge(cluster, *expires_at, comment)).await {
        let is_stored = responses.iter().all(|(_, response)| response.is_ok());
        if is_stored || started_at.elapsed() > STRAGGLER_TIMEOUT {
            return is_stored;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    false
}
