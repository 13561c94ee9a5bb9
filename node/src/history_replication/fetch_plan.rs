//! Determines who has a copy of an epoch, and from whom to fetch it. Pure.

use std::collections::BTreeSet;

use fairpost_api::v1::{Holding, HoldingState};
use fairpost_proto::ids::KeyId;
use fairpost_proto::trust::Trust;

use crate::store::{ArchivedEpochMetadata, EpochImportStatus};

/// For each of these members, whether it holds the epoch. A copy counts as still catching up if more than `faults`
/// others have more verdicts, so no single member can make the others appear to lag.
pub(crate) fn holders(holdings: &[&Holding], faults: usize) -> impl Iterator<Item = bool> {
    let is_archived = |holding: &Holding| holding.state() == HoldingState::Archived;
    holdings.iter().map(move |holding| {
        let larger_holdings =
            holdings.iter().filter(|other| is_archived(other) && other.verdicts > holding.verdicts);
        holding.state() == HoldingState::InLedger || is_archived(holding) && larger_holdings.count() <= faults
    })
}

/// Counts the members that hold the remainder of a partly lost epoch, as accepted by the operators. Returns 0 while any
/// member has the complete epoch.
pub(super) fn count_remainder_holders(
    holdings: &[Holding],
    is_accepted: &impl Fn(&Holding) -> bool,
) -> usize {
    let is_incomplete =
        |holding: &&Holding| matches!(holding.state(), HoldingState::Missing | HoldingState::Partial);
    let is_lost =
        holdings.iter().all(|holding| is_incomplete(&holding) || holding.state() == HoldingState::Fetching);
    holdings.iter().filter(is_incomplete).filter(|holding| is_lost && is_accepted(holding)).count()
}

/// Whether an honest member has more than `local_verdicts` of the epoch, or has not archived it yet. The first member
/// to offer an epoch may lag, so its copy does not settle that. A member may be listed at several addresses.
pub(super) fn expects_more<'a>(
    local_verdicts: u64,
    holdings: impl Iterator<Item = (KeyId, &'a Holding)>,
    faults: usize,
) -> bool {
    let members_ahead = holdings.filter(|(_, holding)| {
        holding.verdicts > local_verdicts
            || matches!(holding.state(), HoldingState::HandingOver | HoldingState::InLedger)
    });
    members_ahead.map(|(member, _)| member).collect::<BTreeSet<_>>().len() > faults
}

/// Whether a log of this size is complete, according to the size that the next view records for the epoch.
pub fn completeness(trust: &Trust, epoch: u32, log_size: u64) -> EpochImportStatus {
    let next = trust.view_of(epoch.saturating_add(1)).and_then(|next| next.previous());
    if next.is_none_or(|next| log_size >= next.log_size) {
        EpochImportStatus::Complete
    } else {
        EpochImportStatus::Partial
    }
}

/// The entries after which to fetch missing tokens and votes, latest first. They are usually missing at the end, and a
/// single leaf that never got any, such as that of a superseded round, must not cause a fetch of all that follows.
pub(super) fn starting_points(stored_state: &ArchivedEpochMetadata) -> impl Iterator<Item = u64> {
    let distances = std::iter::successors(Some(256_u64), |distance| distance.checked_mul(16));
    let sequences = distances.map(|distance| stored_state.sequence.saturating_sub(distance));
    sequences.take_while(|after| *after > stored_state.proved_until).chain([stored_state.proved_until])
}

/// A member to fetch from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DownloadSource {
    pub(super) offer_index: usize,
    /// This member's import status once it has fetched everything from this source.
    pub(super) completeness: EpochImportStatus,
    /// Whether its entries may extend the local log.
    pub(super) may_append: bool,
    /// Whether its log replaces the local one if the two differ.
    pub(super) may_replace: bool,
}

/// The offers that have more of the epoch than `stored_state`, best first. Each offer must come from a different
/// member.
pub(super) fn sources(
    trust: &Trust,
    stored_state: &ArchivedEpochMetadata,
    offers: &[&Holding],
) -> Vec<DownloadSource> {
    let faults = trust.view().quorum().f();
    let archived_offers = || offers.iter().filter(|offer| offer.state() == HoldingState::Archived);
    let log_id = |offer: &Holding| (offer.has_log, offer.sequence, offer.log_root.clone());
    // If more than `faults` members offer the same log, at least one of them is honest.
    let is_agreed =
        |id: &(bool, u64, Vec<u8>)| archived_offers().filter(|other| log_id(other) == *id).count() > faults;
    let has_agreed_log = archived_offers().any(|offer| offer.has_log && is_agreed(&log_id(offer)));
    let is_own_agreed =
        is_agreed(&(true, stored_state.sequence, stored_state.log_root().as_bytes().to_vec()));
    let mut sources = Vec::new();
    for (offer_index, offer) in offers.iter().enumerate() {
        let is_agreed = is_agreed(&log_id(offer));
        let completeness = match offer.state() {
            HoldingState::Archived if is_agreed || !offer.has_log && offer.verdicts > 0 => {
                EpochImportStatus::Complete
            }
            HoldingState::Archived => completeness(trust, offer.epoch, offer.log_size),
            HoldingState::Partial => EpochImportStatus::Partial,
            _ => continue,
        };
        let completeness = completeness.min(stored_state.status_of_log(offer.log_size));
        let may_append = is_agreed || !has_agreed_log;
        let has_more = offer.verdicts > stored_state.verdicts || offer.proofs > stored_state.proofs;
        let brings_log = offer.has_log && stored_state.origin.is_none();
        if has_more || may_append && (completeness > stored_state.completeness || brings_log) {
            let completeness = if may_append { completeness } else { stored_state.completeness };
            let source = DownloadSource {
                offer_index,
                completeness,
                may_append,
                may_replace: is_agreed && !is_own_agreed,
            };
            sources.push(((is_agreed, offer.has_log, completeness, offer.verdicts, offer.proofs), source));
        }
    }
    sources.sort_by_key(|(rank, _)| std::cmp::Reverse(*rank));
    sources.into_iter().map(|(_, source)| source).collect()
}

/// Whether the offer may have verdicts that this member lacks, although it counts no more. After a fork, each honest
/// member can lack other ones.
pub(super) fn may_have_other_verdicts(
    stored_state: &ArchivedEpochMetadata,
    offer: &Holding,
    offers: &[&Holding],
    faults: usize,
) -> bool {
    let own_root = stored_state.log_root();
    let has_own_log = |holding: &Holding| holding.log_root == own_root.as_bytes();
    // Most members hold each mail that has a token, so a log that more than `faults` have leaves only records to fetch.
    let is_own_log_agreed = offers.iter().filter(|other| has_own_log(other)).count() > faults;
    stored_state.completeness != EpochImportStatus::Unfinished
        && offer.state() == HoldingState::Archived
        && offer.has_log
        && (offer.records > 0 || !has_own_log(offer) && !is_own_log_agreed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestSigners;

    fn offer(state: HoldingState, root: u8, verdicts: u64) -> Holding {
        let (log_root, state) = (vec![root; 32], state.into());
        Holding {
            state,
            has_log: true,
            sequence: 9,
            log_root,
            verdicts,
            proofs: verdicts,
            ..Holding::default()
        }
    }

    #[test]
    fn an_agreed_log_outranks_a_larger_offer() {
        let (honest, inflated) = (offer(HoldingState::Archived, 1, 5), offer(HoldingState::Archived, 2, 99));
        let found = sources(
            &TestSigners::new().trust(),
            &ArchivedEpochMetadata::default(),
            &[&inflated, &honest, &honest],
        );
        assert_eq!(found.iter().map(|source| source.offer_index).collect::<Vec<_>>(), [1, 2, 0]);
        let lone = found[2];
        assert!(!lone.may_append && !lone.may_replace && lone.completeness == EpochImportStatus::Unfinished);
    }

    #[test]
    fn forked_copies_are_compared_despite_equal_counts() {
        let mut own = ArchivedEpochMetadata::default();
        own.completeness = EpochImportStatus::Complete;
        let same =
            Holding { log_root: own.log_root().as_bytes().to_vec(), ..offer(HoldingState::Archived, 0, 5) };
        let (forked, with_records) =
            (offer(HoldingState::Archived, 1, 5), Holding { records: 1, ..same.clone() });
        let compared =
            |offers: [&Holding; 3]| offers.map(|offer| may_have_other_verdicts(&own, offer, &offers, 1));
        assert_eq!(compared([&same, &same, &forked]), [false; 3]);
        assert_eq!(compared([&same, &forked, &forked]), [false, true, true]);
        assert_eq!(compared([&same, &same, &with_records]), [false, false, true]);
    }

    #[test]
    fn a_lagging_first_copy_is_not_final() {
        let world = TestSigners::new();
        let [short, long] = [39, 62].map(|verdicts| offer(HoldingState::Archived, 1, verdicts));
        let unarchived = offer(HoldingState::InLedger, 1, 0);
        let expects = |holdings: &[(usize, &Holding)]| {
            expects_more(39, holdings.iter().map(|(member, holding)| (world.key(*member), *holding)), 1)
        };
        assert!(expects(&[(0, &short), (0, &long), (1, &unarchived), (2, &short)]));
        assert!(!expects(&[(0, &long), (0, &unarchived), (1, &short), (2, &short)]), "one member may lie");
    }

    #[test]
    fn missing_proofs_are_sought_from_the_end() {
        let points = |proved_until, sequence| {
            let mut own = ArchivedEpochMetadata::default();
            (own.proved_until, own.sequence) = (proved_until, sequence);
            starting_points(&own).collect::<Vec<_>>()
        };
        assert_eq!(points(7, 100_000), [99_744, 95_904, 34_464, 7]);
        assert_eq!(points(99_990, 100_000), [99_990]);
        assert_eq!(points(0, 0), [0]);
    }

    #[test]
    fn a_single_remaining_copy_is_fetched() {
        let (trust, own) = (TestSigners::new().trust(), ArchivedEpochMetadata::default());
        let (none, ledger) = (offer(HoldingState::Missing, 0, 0), offer(HoldingState::InLedger, 0, 0));
        for (state, completeness) in [
            (HoldingState::Archived, EpochImportStatus::Complete),
            (HoldingState::Partial, EpochImportStatus::Partial),
        ] {
            let found = sources(&trust, &own, &[&none, &ledger, &offer(state, 1, 5)]);
            assert_eq!(
                found,
                [DownloadSource { offer_index: 2, completeness, may_append: true, may_replace: false }]
            );
        }
    }

    #[test]
    fn a_shorter_copy_closes_no_known_gap() {
        let mut own = ArchivedEpochMetadata::default();
        own.known_size = 6;
        let found = [5, 6].map(|log_size| {
            let offer = Holding { log_size, ..offer(HoldingState::Archived, 1, 5) };
            sources(&TestSigners::new().trust(), &own, &[&offer, &offer])[0].completeness
        });
        assert_eq!(found, [EpochImportStatus::Partial, EpochImportStatus::Complete]);
    }

    #[test]
    fn the_rest_of_a_lost_epoch_has_holders() {
        let count = |last| {
            let holdings =
                [offer(HoldingState::Partial, 1, 5), offer(HoldingState::Partial, 1, 4), offer(last, 1, 5)];
            count_remainder_holders(&holdings, &|copy| copy.verdicts >= 5)
        };
        assert_eq!(
            [HoldingState::Partial, HoldingState::Fetching, HoldingState::Archived].map(count),
            [2, 1, 0]
        );
    }

    #[test]
    fn one_member_cannot_discount_the_other_copies() {
        let [short, full, inflated] = [4, 5, 99].map(|verdicts| offer(HoldingState::Archived, 1, verdicts));
        let counted: Vec<bool> = holders(&[&short, &full, &full, &inflated], 1).collect();
        assert_eq!(counted, [false, true, true, true]);
    }
}
