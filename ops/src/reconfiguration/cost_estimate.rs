//! Estimates the cost of a reconfiguration, for `change apply --dry-run`.

use fairpost_api::v1::NodeStatus;
use fairpost_node::store::MAX_LINKED_LEDGERS;
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::Change;

/// Bytes of a verdict in the history.
const VERDICT_BYTES: u64 = 1600;

/// How much a cluster has decided, and who is affected.
struct CostInputs {
    /// The number of leaves in the epoch that ends.
    current_leaves: u64,
    /// The number of verdicts in the epochs before it.
    earlier_verdicts: u64,
    /// An upper bound on the verdicts that a member copies into its history, because it has too many linked ledgers.
    merged_verdicts: u64,
    newcomers: Vec<String>,
}

/// Describes the expected cost, based on the statuses of the responding members.
pub(super) fn describe(view: &View, change: &Change, statuses: &[NodeStatus]) -> Vec<String> {
    if change.loss().is_some() {
        return Vec::new();
    }
    let earlier_verdicts = |status: &NodeStatus| {
        let epochs = status.history.iter().flat_map(|history| &history.epochs);
        epochs.map(|epoch| epoch.verdicts).fold(0, u64::saturating_add)
    };
    let sizes = (
        median(statuses.iter().map(|status| status.evidence_log_size)),
        median(statuses.iter().map(earlier_verdicts)),
    );
    let (Some(current_leaves), Some(earlier_verdicts)) = sizes else {
        return vec!["cost: unknown, since no server answers".into()];
    };
    let merged_verdicts = median(statuses.iter().map(|status| {
        let epochs = status.history.iter().flat_map(|history| &history.epochs);
        surplus_ledger_size(epochs.map(|epoch| epoch.verdicts).chain([current_leaves]).collect())
    }));
    let joining =
        change.next().members().iter().filter(|member| view.member_by_key(member.key_id()).is_none());
    lines(&CostInputs {
        current_leaves,
        earlier_verdicts,
        merged_verdicts: merged_verdicts.unwrap_or_default(),
        newcomers: joining.map(|member| member.name.clone()).collect(),
    })
}

/// An upper bound on the size of the ledger that a member must copy into its history: it keeps only the largest
/// `MAX_LINKED_LEDGERS` as linked ledgers.
fn surplus_ledger_size(mut sizes: Vec<u64>) -> u64 {
    sizes.sort_unstable();
    sizes.into_iter().nth_back(MAX_LINKED_LEDGERS).unwrap_or_default()
}

/// The median, so that no single member can distort the estimate.
fn median(numbers: impl Iterator<Item = u64>) -> Option<u64> {
    let mut numbers: Vec<u64> = numbers.collect();
    numbers.sort_unstable();
    numbers.get(numbers.len() / 2).copied()
}

fn lines(
    CostInputs { current_leaves, earlier_verdicts, merged_verdicts, newcomers }: &CostInputs,
) -> Vec<String> {
    let total = current_leaves.saturating_add(*earlier_verdicts);
    let megabytes = |count: u64, bytes_each: u64| count.saturating_mul(bytes_each).div_ceil(1_000_000);
    let mut lines = vec![
        "cost: new mails are not delayed; pending mails are delayed by up to about a second, regardless of how many \
         are stored"
            .to_owned(),
    ];
    lines.push(format!(
        "cost: each member archives this epoch's {current_leaves} verdicts in place, without copying them"
    ));
    if *merged_verdicts > 0 {
        lines.push(format!(
            "cost: in the background, a member with more than {MAX_LINKED_LEDGERS} archived ledgers merges the \
             smallest into its history database, which temporarily takes up to {} MB of disk",
            megabytes(*merged_verdicts, VERDICT_BYTES)
        ));
    }
    lines.extend(newcomers.iter().map(|name| {
        format!(
            "cost: in the background, {name} fetches all {total} verdicts, about {} MB",
            megabytes(total, VERDICT_BYTES)
        )
    }));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newcomer_fetches_all_verdicts() {
        let newcomers = vec!["n5".to_owned()];
        let inputs =
            CostInputs { current_leaves: 400_000, earlier_verdicts: 600_000, merged_verdicts: 0, newcomers };
        let text = lines(&inputs).join("\n");
        assert!(text.contains("400000 verdicts in place") && !text.contains("merges"), "{text}");
        assert!(text.contains("n5 fetches all 1000000 verdicts, about 1600 MB"), "{text}");
    }

    #[test]
    fn the_seventeenth_ledger_costs_a_merge() {
        let merged =
            |epochs: u64| surplus_ledger_size((1..=epochs).rev().map(|epoch| epoch * 10_000).collect());
        assert_eq!([16, 17, 20].map(merged), [0, 10_000, 40_000]);
        let inputs = CostInputs {
            current_leaves: 1,
            earlier_verdicts: 1,
            merged_verdicts: 10_000,
            newcomers: Vec::new(),
        };
        assert!(lines(&inputs).join("\n").contains("temporarily takes up to 16 MB"));
    }
}
