//! Estimates the cost of a reconfiguration, for `change apply --dry-run`.

use fairpost_api::v1::NodeStatus;
use fairpost_proto::cluster_view::View;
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
    members: u64,
    newcomers: Vec<String>,
    has_closings: bool,
}

/// Lines for an operator, from the statuses of the members that answer.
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
    let joining =
        change.next().members().iter().filter(|member| view.member_by_key(member.key_id()).is_none());
    lines(&Size {
        current,
        earlier,
        members: view.members().len() as u64,
        newcomers: joining.map(|member| member.name.clone()).collect(),
        has_closings: change.next().draft().parameters.feature_level >= FeatureLevel::FOURTH.get(),
    })
}

/// No single member decides the figure.
fn median(numbers: impl Iterator<Item = u64>) -> Option<u64> {
    let mut numbers: Vec<u64> = numbers.collect();
    numbers.sort_unstable();
    numbers.get(numbers.len() / 2).copied()
}

fn lines(Size { current, earlier, members, newcomers, has_closings }: &Size) -> Vec<String> {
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
        "cost: in the background, each member archives this epoch's {current} verdicts, which takes about {} MB of \
         disk until the epoch retires",
        megabytes(*current, VERDICT_BYTES)
    ));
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
            Size { current: 400_000, earlier: 600_000, members: 4, newcomers, has_closings }
        };
        let [claims, closings] = [false, true].map(|has_closings| lines(&size(has_closings)).join("\n"));
        assert!(claims.contains("IDs of 1000000 exchanges, 160 MB") && claims.contains("upgrade finish"));
        assert!(closings.contains("regardless of how many are stored") && !closings.contains("the state of"));
        assert!(closings.contains("400000 verdicts, which takes about 640 MB"), "{closings}");
        assert!(closings.contains("n5 fetches all 1000000 verdicts, about 1600 MB"), "{closings}");
    }
}
