//! Notices that a quorum of the servers has less than the cluster has signed before. They can't notice that themselves.

use std::time::{Duration, Instant};

use fairpost_api::v1::{ExportEvidenceRequest, GetNodeStatusRequest};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::evidence_log::{Reader, SignedRoot};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::Error;
use super::contents::Contents;
use super::download::proof_times;
use super::inventory::Inventory;
use super::segments::TRUST_FILE;
use crate::cluster::{Cluster, request_for_epoch};
use crate::evidence::is_archived;
use crate::settings::read_trust;

/// How long servers that have just started may take to apply their own logs.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Fails if a quorum stays behind the backup.
pub(super) async fn check(cluster: &Cluster, backup: &Contents<'_>) -> Result<(), Error> {
    let inventory = &backup.inventory;
    let rolled_back = |finding| Err(Error::RolledBack { path: backup.folder.clone(), finding });
    let mut views =
        Vec::from_iter(backup.segments.iter().map(|segment| (segment.header.epoch, segment.header.view)));
    // Check the trust file too: it covers epochs whose files are damaged, and a save would overwrite it.
    if let Ok(trust) = read_trust(&backup.folder.join(TRUST_FILE)) {
        views.extend(
            (0..=trust.view().epoch()).filter_map(|epoch| Some((epoch, trust.view_of(epoch)?.digest()))),
        );
    }
    for (epoch, digest) in views {
        if cluster.trust.view_of(epoch).is_some_and(|view| view.digest() != digest) {
            return rolled_back(format!(
                "it has another configuration for epoch {epoch} (if a recovery has abandoned that epoch, ignore the \
                 rest of this message: keep the backup, and give the job a new directory)"
            ));
        }
    }
    let Some(newest_epoch) = backup.epochs().pop_last() else { return Ok(()) };
    let started_at = Instant::now();
    loop {
        let queries = cluster.view().members().iter().map(|member| async move {
            let forgotten = timeout(
                cluster.stream_idle_timeout(),
                Box::pin(find_forgotten_data(cluster, member, newest_epoch, inventory)),
            )
            .await;
            Some(format!("{} lacks {}", member.name, forgotten.ok()??))
        });
        let behind: Vec<String> = join_all(queries).await.into_iter().flatten().collect();
        if behind.len() < cluster.view().quorum().q() {
            return Ok(());
        }
        if started_at.elapsed() > CATCH_UP_TIMEOUT {
            return rolled_back(behind.join(", "));
        }
        sleep(CATCH_UP_TIMEOUT / 10).await;
    }
}

/// Describes the signed data that `member` has forgotten. Returns `None` if it does not answer, or knows of the loss.
async fn find_forgotten_data(
    cluster: &Cluster,
    member: &Member,
    newest_epoch: u32,
    inventory: &Inventory<'_>,
) -> Option<String> {
    let status =
        cluster.admin_client(member).ok()?.get_node_status(GetNodeStatusRequest {}).await.ok()?.into_inner();
    let history = status.history.unwrap_or_default();
    if status.epoch.max(history.newest_epoch) < newest_epoch {
        return Some(format!("epoch {newest_epoch}"));
    }
    for (&epoch, checkpoint) in inventory.checkpoints.iter().rev() {
        let should_have = match history.epochs.iter().find(|holding| holding.epoch == epoch) {
            // A member with verdict records may have archived a forked log, and store the checkpoint's verdicts as
            // records.
            Some(holding) => is_archived(holding) && holding.has_log && holding.records == 0,
            None => epoch == status.epoch && status.voted_sequence <= status.sequence,
        };
        if should_have && has_checkpoint(cluster, member, epoch, checkpoint).await == Some(false) {
            // An earlier release's log reset may have undone the signed log, but has kept its proofs. After a rollback,
            // a repeated request gets a leaf with another time.
            let leaf = inventory.checkpoint_leaves.get(&epoch)?;
            let times = proof_times(cluster, member, epoch, leaf.exchange).await.unwrap_or_default();
            if times.contains(&leaf.time.millis()) {
                continue;
            }
            return Some(format!("the signed log of {} records of epoch {epoch}", checkpoint.size));
        }
    }
    None
}

/// Whether `member`'s log has the checkpoint's root. An export of no entries is enough, because its header has the
/// root.
async fn has_checkpoint(
    cluster: &Cluster,
    member: &Member,
    epoch: u32,
    checkpoint: &SignedRoot,
) -> Option<bool> {
    let (after_sequence, until_sequence) = (checkpoint.sequence, checkpoint.sequence);
    let request = ExportEvidenceRequest { from_index: 0, after_sequence, until_sequence };
    let mut stream = match cluster
        .audit_client(member)
        .ok()?
        .export_evidence(request_for_epoch(Some(epoch), request))
        .await
    {
        Ok(response) => response.into_inner(),
        Err(status) => return (status.code() == tonic::Code::InvalidArgument).then_some(false),
    };
    let header = Reader::new(stream.message().await.ok()??.records.as_slice()).header().ok()?;
    Some(header.log.root() == checkpoint.root)
}
