//! Helpers that wait until a node stores enough evidence to serve proofs by itself.

use fairpost_api::v1::audit_client::AuditClient;
use fairpost_api::v1::{ExchangeStage, HoldingState, ListExchangesRequest};

use crate::{Cluster, eventually};

/// Waits until this node has the tokens and quorum certificates of this many exchanges (at most 1000), so that it can
/// prove them alone.
pub async fn wait_for_proofs(cluster: &Cluster, node: usize, exchanges: usize) -> anyhow::Result<()> {
    let has_all = async || {
        let mut audit = AuditClient::new(cluster.operator_channel(node).ok()?);
        let request = ListExchangesRequest { limit: 1000, ..ListExchangesRequest::default() };
        let listed = audit.list_exchanges(request).await.ok()?.into_inner().exchanges;
        let decided = listed.iter().filter(|exchange| exchange.stage() == ExchangeStage::Decided).count();
        (decided == exchanges && cluster.status(node).await.ok()?.uncertified == 0).then_some(())
    };
    eventually(&format!("{exchanges} proofs on node {node}"), has_all).await
}

/// Waits until this member of the newest view has all past epochs in its history store.
pub async fn wait_for_archived_epochs(cluster: &Cluster, member: usize) -> anyhow::Result<()> {
    let has_all = async || {
        let epochs = cluster.status(member).await.ok()?.history?.epochs;
        let archived = epochs.iter().filter(|holding| holding.state() == HoldingState::Archived);
        (archived.count() == cluster.trust.view().epoch() as usize).then_some(())
    };
    eventually(&format!("all past epochs on member {member}"), has_all).await
}
