//! Estimates the cost of a reconfiguration, for `change apply --dry-run`.

use fairpost_api::v1::NodeStatus;
use fairpost_node::store::MAX_LINKED_LEDGERS;
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::Change;
use fairpost_proto::feature_level::FeatureLevel;

/// Bytes of a verdict in the history, and of its id in claims.
const VERDICT_BYTES: u64 = 1600;
const ID_BYTES: u64 = 32;

/// How much a cluster has decided, and who is affected.
struct Size {
    /// Leaves in the epoch that ends, and verdicts of those before it.
    current: u64,
    earlier: u64,
    /// Verdicts of the ledger that a member copies because it would keep too many, at most.
    merged: u64,
    members: u64,
    newcomers: Vec<String>,
    has_closings: bool,
}

/// Describes the expected cost, based on the statuses of the responding members.
pub(super) fn describe(view: &View, change: &Change, statuses: &[NodeStatus]) -> Vec<String> {
    if change.loss().is_some() {
        return Vec::new();
    }
    let earlier = |status: &NodeStatus| {
        let epochs = status.history.iter().flat_map(|history| &history.epochs);
        epochs.map(|epoch| epoch.verdicts).fold(0, u64::saturating_add)
    };
    let sizes =
        (median(statuses.iter().map(|it| it.evidence_log_size)), median(statuses.iter().map(earlier)));
    let (Some(current), Some(earlier)) = sizes else {
        return vec!["cost: unknown, since no server answers".into()];
    };
    let merged = median(statuses.iter().map(|status| {
        let epochs = status.history.iter().flat_map(|history| &history.epochs);
        surplus_ledger(epochs.map(|epoch| epoch.verdicts).chain([current]).collect())
    }));
    let joining =
        change.next().members().iter().filter(|member| view.member_by_key(member.key_id()).is_none());
    lines(&Size {
        current,
        earlier,
        merged: merged.unwrap_or_default(),
        members: view.members().len() as u64,
        newcomers: joining.map(|member| member.name.clone()).collect(),
        has_closings: change.next().draft().parameters.feature_level >= FeatureLevel::FOURTH.get(),
    })
}

/// A member keeps the largest ledgers, so the one that it copies is no larger than the next of these sizes.
fn surplus_ledger(mut sizes: Vec<u64>) -> u64 {
    sizes.sort_unstable();
    sizes.into_iter().nth_back(MAX_LINKED_LEDGERS).unwrap_or_default()
}

/// No single member decides the figure.
fn median(numbers: impl Iterator<Item = u64>) -> Option<u64> {
    let mut numbers: Vec<u64> = numbers.collect();
    numbers.sort_unstable();
    numbers.get(numbers.len() / 2).copied()
}

fn lines(Size { current, earlier, merged, members, newcomers, has_closings }: &Size) -> Vec<String> {
    let all = current.saturating_add(*earlier);
    let megabytes = |count: u64, each: u64| count.saturating_mul(each).div_ceil(1_000_000);
    let mut lines = vec![if *has_closings {
        "cost: new mails are not delayed; pending mails are delayed by up to about a second, regardless of how many \
         are stored"
            .to_owned()
    } else {
        format!(
            "cost: new mails are not delayed; pending mails are delayed while each member writes and downloads the \
             IDs of {all} exchanges, {} MB. To avoid that, run `fairpostctl upgrade finish` first, and propose the \
             change again",
            megabytes(all, ID_BYTES * (members + 1))
        )
    }];
    lines.push(format!(
        "cost: each member archives this epoch's {current} verdicts in place, without copying them"
    ));
    if *merged > 0 {
        lines.push(format!(
            "cost: in the background, a member with more than {MAX_LINKED_LEDGERS} archived ledgers merges the \
             smallest into its history database, which temporarily takes up to {} MB of disk",
            megabytes(*merged, VERDICT_BYTES)
        ));
    }
    lines.extend(newcomers.iter().map(|name| {
        format!(
            "cost: in the background, {name} fetches all {all} verdicts, about {} MB",
            megabytes(all, VERDICT_BYTES)
        )
    }));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_claims_make_open_mails_wait_long() {
        let size = |has_closings| {
            let newcomers = vec!["n5".to_owned()];
            Size { current: 400_000, earlier: 600_000, merged: 0, members: 4, newcomers, has_closings }
        };
        let [claims, closings] = [false, true].map(|has_closings| lines(&size(has_closings)).join("\n"));
        assert!(claims.contains("IDs of 1000000 exchanges, 160 MB") && claims.contains("upgrade finish"));
        assert!(closings.contains("regardless of how many are stored") && !closings.contains("the state of"));
        assert!(closings.contains("400000 verdicts in place") && !closings.contains("merges"), "{closings}");
        assert!(closings.contains("n5 fetches all 1000000 verdicts, about 1600 MB"), "{closings}");
    }

    #[test]
    fn the_seventeenth_ledger_costs_a_merge() {
        let merged = |epochs: u64| surplus_ledger((1..=epochs).rev().map(|epoch| epoch * 10_000).collect());
        assert_eq!([16, 17, 20].map(merged), [0, 10_000, 40_000]);
        let size = Size {
            current: 1,
            earlier: 1,
            merged: 10_000,
            members: 4,
            newcomers: Vec::new(),
            has_closings: true,
        };
        assert!(lines(&size).join("\n").contains("temporarily takes up to 16 MB"));
    }
}
