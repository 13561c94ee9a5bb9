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
const PATIENCE: Duration = Duration::from_secs(5);

/// The acknowledgements of lost records that new members will need. Those that stay keep their own.
pub async fn acknowledged_losses(
    plan: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
) -> Vec<Acknowledgement> {
    let change = plan.change.change();
    let mut next = change.next().members().iter();
    if change.loss().is_some()
        || next.all(|member| plan.trust.view().member_by_key(member.key_id()).is_some())
    {
        return Vec::new();
    }
    let cluster =
        Cluster { trust: plan.trust.clone(), operator: operator.clone(), patience: CONNECT_TIMEOUT };
    let mut known =
        Box::pin(status::report(&cluster)).await.map(|report| report.acknowledged).unwrap_or_default();
    known.retain(|known| status::is_loss(known.alarm));
    known
}

/// Returns warnings for the operator. `cluster` has the new epoch.
pub async fn follow_up(cluster: &Cluster, acknowledged: &[Acknowledgement]) -> Vec<String> {
    let mut warnings = Vec::new();
    for known in acknowledged {
        if !pass_on(cluster, known).await {
            warnings.push(format!(
                "a member has not stored that {} is acknowledged: acknowledge it again",
                known.alarm
            ));
        }
    }
    let begun = Instant::now();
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
        let may_renew = report.nodes.iter().filter(|node| node.share_backup != Some(ShareBackup::Missing));
        if warning.is_none() || may_renew.count() < report.quorum.quorum || begun.elapsed() > PATIENCE {
            warnings.extend(warning);
            return warnings;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns whether all members have stored it. It keeps its end and its extent.
async fn pass_on(cluster: &Cluster, Acknowledgement { alarm, end, comment, .. }: &Acknowledgement) -> bool {
    let Some(kind) = AlarmKind::parse(alarm) else { return false };
    let (request, begun) = (AcknowledgeRequest { member: None, kinds: vec![kind] }, Instant::now());
    // A quorum has begun the epoch, and the others are about to.
    while let Ok(said) = Box::pin(request.acknowledge(cluster, *end, comment)).await {
        let is_stored = said.iter().all(|(_, answer)| answer.is_ok());
        if is_stored || begun.elapsed() > PATIENCE {
            return is_stored;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    false
}
