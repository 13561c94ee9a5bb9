//! Notices that a quorum of the servers has less than the cluster has signed before. They can't notice that themselves.

use std::time::{Duration, Instant};

use fairpost_api::v1::{ExportEvidenceRequest, GetNodeStatusRequest};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::evidence_log::{Reader, SignedRoot};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::Error;
use super::contents::Contents;
use super::inventory::Inventory;
use super::segments::TRUST;
use crate::cluster::{Cluster, in_epoch};
use crate::evidence::is_archived;
use crate::settings::read_trust;

/// How long servers that have just started may take to apply their own logs.
const CATCH_UP: Duration = Duration::from_secs(10);

/// Fails if a quorum stays behind the backup.
pub(super) async fn check(cluster: &Cluster, backup: &Contents<'_>) -> Result<(), Error> {
    let saved = &backup.inventory;
    let rolled_back = |finding| Err(Error::RolledBack { path: backup.folder.clone(), finding });
    let mut views = Vec::from_iter(backup.parts.iter().map(|part| (part.header.epoch, part.header.view)));
    // The trust file tells of an epoch whose files are damaged, and a save would overwrite it.
    if let Ok(trust) = read_trust(&backup.folder.join(TRUST)) {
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
    let (Some(newest), began) = (backup.epochs().pop_last(), Instant::now()) else { return Ok(()) };
    loop {
        let asked = cluster.view().members().iter().map(|member| async move {
            let lack = timeout(cluster.silence(), Box::pin(lack(cluster, member, newest, saved))).await;
            Some(format!("{} lacks {}", member.name, lack.ok()??))
        });
        let behind: Vec<String> = join_all(asked).await.into_iter().flatten().collect();
        if behind.len() < cluster.view().quorum().q() {
            return Ok(());
        }
        if began.elapsed() > CATCH_UP {
            return rolled_back(behind.join(", "));
        }
        sleep(CATCH_UP / 10).await;
    }
}

/// What this member has forgotten. One that does not answer, or knows that it lacks something, does not count.
async fn lack(cluster: &Cluster, member: &Member, newest: u32, saved: &Inventory<'_>) -> Option<String> {
    let status =
        cluster.admin(member).ok()?.get_node_status(GetNodeStatusRequest {}).await.ok()?.into_inner();
    let history = status.history.unwrap_or_default();
    if status.epoch.max(history.newest_epoch) < newest {
        return Some(format!("epoch {newest}"));
    }
    for (&epoch, checkpoint) in saved.checkpoints.iter().rev() {
        let should_have = match history.epochs.iter().find(|holding| holding.epoch == epoch) {
            // Verdicts of another log are kept as records.
            Some(past) => is_archived(past) && past.has_log && past.records == 0,
            None => epoch == status.epoch && status.voted_sequence <= status.sequence,
        };
        if should_have && has(cluster, member, epoch, checkpoint).await == Some(false) {
            return Some(format!("the signed log of {} records of epoch {epoch}", checkpoint.size));
        }
    }
    None
}

/// Exports no entry: the header has the root.
async fn has(cluster: &Cluster, member: &Member, epoch: u32, checkpoint: &SignedRoot) -> Option<bool> {
    let (after_sequence, until_sequence) = (checkpoint.sequence, checkpoint.sequence);
    let request = ExportEvidenceRequest { from_index: 0, after_sequence, until_sequence };
    let mut stream = match cluster.audit(member).ok()?.export_evidence(in_epoch(Some(epoch), request)).await {
        Ok(answer) => answer.into_inner(),
        Err(status) => return (status.code() == tonic::Code::InvalidArgument).then_some(false),
    };
    let header = Reader::new(stream.message().await.ok()??.records.as_slice()).header().ok()?;
    Some(header.log.root() == checkpoint.root)
}
