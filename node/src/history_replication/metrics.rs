//! Metrics of the history. They have no label for the epoch, so their number does not grow with the years.

use fairpost_api::v1::{Holding, HoldingState};
use metrics::{describe_gauge, gauge};

use super::{HistoryReplicator, fetch_plan, holders};
use crate::signing::signature_replication;

const EPOCHS_MISSING: &str = "fairpost_history_epochs_missing";
const FEWEST_HOLDERS: &str = "fairpost_history_fewest_holders";
const VERDICTS_TO_FETCH: &str = "fairpost_history_verdicts_to_fetch";

pub(crate) fn describe() {
    describe_gauge!(EPOCHS_MISSING, "Past epochs of which this member has no complete copy.");
    describe_gauge!(
        FEWEST_HOLDERS,
        "Number of current members with a copy of the least replicated past epoch; all members if there is no past \
         epoch. After an acknowledged loss, a copy of what is left counts."
    );
    describe_gauge!(
        VERDICTS_TO_FETCH,
        "Verdicts left to fetch in the past epoch that this member is replicating."
    );
}

impl HistoryReplicator {
    /// Sets the gauges. `is_accepted` tells whether a copy has what an acknowledged loss has left of its epoch.
    pub(crate) fn sample(&self, is_accepted: &impl Fn(&Holding) -> bool) {
        let (own_holdings, quorum) = (self.holdings().epochs, self.trust().view().quorum());
        let missing_in_running = self.engines().last().map_or(0, |engine| engine.copies.missing().all);
        gauge!(signature_replication::metrics::PROOFS_MISSING)
            .set((missing_in_running + self.lost_in_history().count) as f64);
        let is_held = |state| matches!(state, HoldingState::Archived | HoldingState::InLedger);
        gauge!(EPOCHS_MISSING)
            .set(own_holdings.iter().filter(|holding| !is_held(holding.state())).count() as f64);
        let backlog =
            own_holdings.iter().map(|holding| holding.expected_verdicts.saturating_sub(holding.verdicts));
        gauge!(VERDICTS_TO_FETCH).set(backlog.sum::<u64>() as f64);
        let holder_counts = own_holdings.iter().map(|holding| {
            let holdings = self.current_holdings(holding.epoch);
            let complete_copies =
                holders(&holdings.iter().collect::<Vec<_>>(), quorum.f()).filter(|holds| *holds).count();
            complete_copies.max(fetch_plan::count_remainder_holders(&holdings, is_accepted))
        });
        gauge!(FEWEST_HOLDERS).set(holder_counts.min().unwrap_or(quorum.n()) as f64);
    }
}
