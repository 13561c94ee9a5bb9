//! Bounds the unverified evidence that all drivers together keep from one member's replies.

use std::sync::Arc;

use fairpost_proto::log_entry::ClientCommand;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const BUDGET_BYTES: usize = 16 << 20;
/// A mail's usual evidence needs no budget, so a sender of huge certificates cannot crowd it out.
const FREE_BYTES: usize = 16 << 10;

/// By member.
pub(super) struct EvidenceBudgets(Vec<Arc<Semaphore>>);

impl EvidenceBudgets {
    pub(super) fn new(member_count: usize) -> Self {
        Self((0..member_count).map(|_| Arc::new(Semaphore::new(BUDGET_BYTES))).collect())
    }

    /// Charges the evidence to its member, or else discards it. The member sends it again with each reply.
    pub(super) fn charge(
        &self,
        member: u16,
        evidence: &mut Vec<ClientCommand>,
    ) -> Option<OwnedSemaphorePermit> {
        let signed_objects =
            evidence.iter().flat_map(|command| command.evidence.iter().chain([&command.nro]));
        let size = Some(signed_objects.map(Vec::len).sum::<usize>()).filter(|size| *size > FREE_BYTES)?;
        let budget = Arc::clone(self.0.get(usize::from(member))?);
        let permit = budget.try_acquire_many_owned(u32::try_from(size).unwrap_or(u32::MAX)).ok();
        if permit.is_none() {
            evidence.clear();
        }
        permit
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Verdict;

    use super::*;

    #[test]
    fn only_large_evidence_beyond_its_members_budget_is_discarded() {
        let budgets = EvidenceBudgets::new(2);
        let charge = |member, size| {
            let mut evidence =
                vec![ClientCommand { verdict: Verdict::Expired, nro: vec![0; size], evidence: None }];
            let permit = budgets.charge(member, &mut evidence);
            (evidence.len(), permit)
        };
        let whole_budget = charge(0, BUDGET_BYTES);
        assert_eq!([whole_budget.0, charge(0, FREE_BYTES).0, charge(1, FREE_BYTES + 1).0], [1; 3]);
        assert_eq!(charge(0, FREE_BYTES + 1).0, 0);
        drop(whole_budget);
        assert_eq!(charge(0, FREE_BYTES + 1).0, 1);
    }
}
