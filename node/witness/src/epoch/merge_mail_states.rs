//! Combines a quorum's reports (closings) on an exchange for which none has a token. Pure.

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::Timestamp;

/// One member's closing, verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedMailState {
    /// The epoch and round of its quorum certificate.
    pub certified: Option<(u32, VotingRound)>,
    /// When it first saw a receipt.
    pub receipt: Option<Timestamp>,
    /// Whether the exchange stays with an earlier epoch, so that no later one may decide it.
    pub stays_with_earlier_epoch: bool,
    /// The member does not know the past of exchanges that were created up to this time.
    pub records_complete_after: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergedMailState {
    /// The index of the closing with the highest quorum certificate.
    pub highest_certificate_index: Option<usize>,
    /// This and the following fields are those of [`ReportedMailState`].
    pub receipt: Option<Timestamp>,
    pub stays_with_earlier_epoch: bool,
    pub records_complete_after: Timestamp,
}

/// Removes the quorum certificates that former members' keys may have forged: those from before `previous_epoch`,
/// unless more than `max_faults` reports have their leaf. `leaves` has each report's leaf, without its round.
///
/// If a token can exist, every honest member that knows the exchange's past has inherited its leaf. So only such
/// members count, and a certificate may be removed only if more than `max_faults` of them lack that leaf. `None` means
/// that more members must be asked.
pub fn corroborate<L: PartialEq>(
    reports: &[ReportedMailState],
    leaves: &[Option<L>],
    previous_epoch: u32,
    max_faults: usize,
) -> Option<Vec<ReportedMailState>> {
    let merged = combine(reports, max_faults);
    // A member knows the exchange's past unless it reports a later `records_complete_after` than the merged state and
    // no certificate, or `stays_with_earlier_epoch` when the merged state does not.
    let knows_past = |report: &ReportedMailState| {
        (report.records_complete_after <= merged.records_complete_after || report.certified.is_some())
            && (merged.stays_with_earlier_epoch || !report.stays_with_earlier_epoch)
    };
    // One honest member may forbid a verdict by `stays_with_earlier_epoch` and another by `records_complete_after`,
    // while `merged` shows neither.
    if reports.iter().filter(|report| knows_past(report)).count() <= max_faults {
        return None;
    }
    // A certificate of the previous epoch outranks all older ones, and has the leaf of any token.
    let has_recent_certificate =
        reports.iter().any(|report| report.certified.is_some_and(|(epoch, _)| epoch >= previous_epoch));
    let corroborate_report = |(report, leaf): (&ReportedMailState, &Option<L>)| {
        let is_old = report.certified.is_some_and(|(epoch, _)| epoch < previous_epoch);
        let informed = reports.iter().zip(leaves).filter(|(other, _)| knows_past(other));
        let (with_leaf, without_leaf): (Vec<_>, Vec<_>) = informed.partition(|(_, other)| *other == leaf);
        if !is_old || with_leaf.len() > max_faults {
            return Some(*report);
        }
        (has_recent_certificate || without_leaf.len() > max_faults)
            .then_some(ReportedMailState { certified: None, ..*report })
    };
    reports.iter().zip(leaves).map(corroborate_report).collect()
}

/// Merges the members' closings, after [`corroborate`]. The highest quorum certificate counts even if only one
/// member reports it. The other fields are unproven, and count only if more than `max_faults` members report them.
pub fn combine(closings: &[ReportedMailState], max_faults: usize) -> MergedMailState {
    let certificate_ranks =
        closings.iter().zip(0..).filter_map(|(closing, index)| Some((closing.certified?, index)));
    let mut receipt_times: Vec<Timestamp> = closings.iter().filter_map(|closing| closing.receipt).collect();
    receipt_times.sort_unstable();
    MergedMailState {
        highest_certificate_index: certificate_ranks.max().map(|(_, index)| index),
        receipt: receipt_times.get(max_faults).copied(),
        stays_with_earlier_epoch: closings.iter().filter(|closing| closing.stays_with_earlier_epoch).count()
            > max_faults,
        records_complete_after: records_complete_after(
            closings.iter().map(|closing| closing.records_complete_after).collect(),
            max_faults,
        ),
    }
}

/// Combines what other members of the new epoch have imported, once more than `max_faults` of them agree on all that is
/// unproven. One of those is honest, and has the quorum certificate of any token.
pub fn combine_imported(imported: &[ReportedMailState], max_faults: usize) -> Option<MergedMailState> {
    let unproven_fields = imported
        .iter()
        .map(|state| (state.stays_with_earlier_epoch, state.records_complete_after, state.receipt.is_some()));
    agreed(&unproven_fields.collect::<Vec<_>>(), max_faults)?;
    // Another group may agree on a stricter state, and `corroborate` may have dropped a certificate because of that.
    Some(combine(imported, max_faults))
}

/// A value that more than `max_faults` members report.
pub(crate) fn agreed<T: Copy + PartialEq>(reports: &[T], max_faults: usize) -> Option<T> {
    reports.iter().copied().find(|value| reports.iter().filter(|other| *other == value).count() > max_faults)
}

/// Merges the members' `records_complete_after`: the latest creation time up to which more than `max_faults` of them do
/// not know what earlier epochs have decided.
pub(crate) fn records_complete_after(mut times: Vec<Timestamp>, max_faults: usize) -> Timestamp {
    times.sort_unstable();
    times.iter().rev().nth(max_faults).copied().unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::after;

    const EMPTY: ReportedMailState = ReportedMailState {
        certified: None,
        receipt: None,
        stays_with_earlier_epoch: false,
        records_complete_after: Timestamp::EPOCH,
    };

    #[test]
    fn one_member_blocks_and_backdates_nothing() {
        let byzantine = ReportedMailState {
            receipt: Some(after(1)),
            stays_with_earlier_epoch: true,
            records_complete_after: after(99),
            ..EMPTY
        };
        let merged = combine(&[EMPTY, byzantine, EMPTY], 1);
        assert_eq!(
            merged,
            MergedMailState {
                highest_certificate_index: None,
                receipt: None,
                stays_with_earlier_epoch: false,
                records_complete_after: Timestamp::EPOCH
            }
        );
        let honest = ReportedMailState {
            receipt: Some(after(5)),
            stays_with_earlier_epoch: true,
            records_complete_after: after(7),
            ..EMPTY
        };
        let merged = combine(&[honest, byzantine, EMPTY], 1);
        assert_eq!(
            (merged.receipt, merged.stays_with_earlier_epoch, merged.records_complete_after),
            (Some(after(5)), true, after(7))
        );
    }

    #[test]
    fn an_import_needs_an_honest_member_that_knows_the_past() {
        let (blocked, unaware) = (
            ReportedMailState { stays_with_earlier_epoch: true, ..EMPTY },
            ReportedMailState { records_complete_after: after(7), ..EMPTY },
        );
        let suffice = |reports: &[_]| corroborate(reports, &[None::<()>; 4], 1, 1).is_some();
        assert!(!suffice(&[blocked, unaware, EMPTY]));
        assert!(suffice(&[blocked, EMPTY, EMPTY]) && suffice(&[unaware, EMPTY, EMPTY]));
        for fourth in [blocked, unaware, EMPTY] {
            assert!(suffice(&[blocked, unaware, EMPTY, fourth]));
        }
    }

    #[test]
    fn imported_states_count_only_when_they_agree() {
        for other in [
            ReportedMailState { receipt: Some(after(1)), ..EMPTY },
            ReportedMailState { stays_with_earlier_epoch: true, ..EMPTY },
            ReportedMailState { records_complete_after: after(1), ..EMPTY },
        ] {
            assert_eq!(combine_imported(&[EMPTY, other], 1), None);
            for honest in [EMPTY, other] {
                assert_eq!(combine_imported(&[EMPTY, other, honest], 1), Some(combine(&[honest; 3], 1)));
            }
        }
    }

    #[test]
    fn of_two_agreeing_groups_the_stricter_one_counts() {
        for strict in [
            ReportedMailState { stays_with_earlier_epoch: true, ..EMPTY },
            ReportedMailState { records_complete_after: after(1), ..EMPTY },
        ] {
            assert_eq!(combine_imported(&[EMPTY, EMPTY, strict, strict], 1), Some(combine(&[strict; 3], 1)));
        }
    }

    #[test]
    fn old_certificates_need_agreement_either_way() {
        let old = ReportedMailState { certified: Some((0, VotingRound::FIRST)), ..EMPTY };
        let keeps_certificate = |reports: &[ReportedMailState], previous_epoch| {
            let leaves: Vec<_> = reports.iter().map(|report| report.certified).collect();
            corroborate(reports, &leaves, previous_epoch, 1)
                .map(|corroborated| combine(&corroborated, 1).highest_certificate_index.is_some())
        };
        assert_eq!(keeps_certificate(&[old, EMPTY, EMPTY], 0), Some(true));
        assert_eq!(keeps_certificate(&[old, EMPTY, EMPTY], 1), Some(false));
        assert_eq!(keeps_certificate(&[old, old, EMPTY], 1), Some(true));
        assert_eq!(keeps_certificate(&[old, EMPTY], 1), None);
        for unaware in [
            ReportedMailState { records_complete_after: after(1), ..EMPTY },
            ReportedMailState { stays_with_earlier_epoch: true, ..EMPTY },
        ] {
            assert_eq!(keeps_certificate(&[old, unaware, EMPTY], 1), None);
            let holder = ReportedMailState { certified: old.certified, ..unaware };
            assert_eq!(
                keeps_certificate(&[old, holder, EMPTY, EMPTY], 1),
                Some(!holder.stays_with_earlier_epoch)
            );
            assert_eq!(
                keeps_certificate(&[old, unaware, unaware], 1),
                Some(false),
                "a forgery stalls no import"
            );
        }
    }

    #[test]
    fn a_later_epoch_outranks_a_higher_round() {
        let certified = |epoch, round| ReportedMailState {
            certified: Some((epoch, VotingRound::new(round).unwrap())),
            ..EMPTY
        };
        assert_eq!(combine(&[certified(0, 5), certified(1, 1), EMPTY], 1).highest_certificate_index, Some(1));
        assert_eq!(combine(&[certified(1, 2), certified(1, 1), EMPTY], 1).highest_certificate_index, Some(0));
    }
}
