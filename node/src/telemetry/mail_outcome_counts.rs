//! Counts recent verdicts by kind, as they enter this server's evidence log.
//!
//! A mail has a leaf for each voting round, but counts once: at the time of its first round, with its latest verdict.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_witness::ledger::AppliedEntryRecord;
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::warn;

use crate::store::{self, Ledger};

/// The kinds, in the order in which they are counted and shown.
pub(super) const VERDICT_KINDS: [(Verdict, &str); 4] = [
    (Verdict::Released, "released"),
    (Verdict::Refused, "refused"),
    (Verdict::Withdrawn, "withdrawn"),
    (Verdict::Expired, "expired"),
];
const MINUTE_MILLIS: u64 = 60_000;
pub(super) const MINUTES_PER_HOUR: u64 = 60;
/// The most entries that are read back at a start, or at once after a snapshot. Older ones are not counted.
const MAX_BACKFILL_ENTRIES: u64 = 20_000;
/// A later round corrects the verdict of only this many of the newest mails. An older one keeps its first verdict.
const MAX_CORRECTABLE_MAILS: usize = 20_000;
/// How many entries are read in one batch, before other work can run.
const READ_BATCH_SIZE: u64 = 256;
/// Entries that come within this time are read together.
const BATCH_DELAY: Duration = Duration::from_millis(500);

pub(super) type Counts = [u64; 4];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RecentMailOutcomes {
    pub(super) last_hour: Counts,
    pub(super) since_start: Counts,
    /// All kinds together in each minute of the last hour, the oldest first.
    pub(super) minutes: Vec<u64>,
}

/// Where a mail is counted.
#[derive(Clone, Copy)]
struct CountedMail {
    exchange: ExchangeId,
    verdict: Verdict,
    minute: u64,
    is_since_start: bool,
}

#[derive(Default)]
struct Counters {
    /// By the minute of the entry's time.
    minutes: BTreeMap<u64, Counts>,
    since_start: Counts,
    /// The oldest first.
    newest_mails: VecDeque<CountedMail>,
}

impl Counters {
    fn add(&mut self, block: &AppliedEntryRecord, is_since_start: bool) {
        let minute = block.time.millis() / MINUTE_MILLIS;
        for leaf in &block.leaves {
            if leaf.round == VotingRound::FIRST {
                let mail =
                    CountedMail { exchange: leaf.exchange, verdict: leaf.verdict, minute, is_since_start };
                if self.newest_mails.len() == MAX_CORRECTABLE_MAILS {
                    self.newest_mails.pop_front();
                }
                self.newest_mails.push_back(mail);
                self.adjust(mail, 1);
            } else if let Some(mail) =
                self.newest_mails.iter_mut().rfind(|mail| mail.exchange == leaf.exchange)
            {
                let earlier = *mail;
                mail.verdict = leaf.verdict;
                self.adjust(earlier, -1);
                self.adjust(CountedMail { verdict: leaf.verdict, ..earlier }, 1);
            }
        }
        while self.minutes.len() as u64 > 2 * MINUTES_PER_HOUR {
            self.minutes.pop_first();
        }
    }

    fn adjust(&mut self, mail: CountedMail, change: i64) {
        let kind = VERDICT_KINDS.iter().position(|(verdict, _)| *verdict == mail.verdict);
        let minute = self.minutes.entry(mail.minute).or_default();
        for counts in
            [Some(minute), mail.is_since_start.then_some(&mut self.since_start)].into_iter().flatten()
        {
            if let Some(count) = kind.and_then(|kind| counts.get_mut(kind)) {
                *count = count.saturating_add_signed(change);
            }
        }
    }

    fn recent(&self, now: Timestamp) -> RecentMailOutcomes {
        let current_minute = now.millis() / MINUTE_MILLIS;
        let first_minute = (current_minute + 1).saturating_sub(MINUTES_PER_HOUR);
        let mut last_hour = Counts::default();
        let minutes = (first_minute..=current_minute).map(|minute| {
            let counts = self.minutes.get(&minute).copied().unwrap_or_default();
            last_hour.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
            counts.iter().sum()
        });
        let minutes = minutes.collect();
        RecentMailOutcomes { last_hour, since_start: self.since_start, minutes }
    }
}

pub(crate) struct OutcomeCountingTask {
    ledger: Ledger,
    counters: Arc<Mutex<Counters>>,
}

#[derive(Clone)]
pub(crate) struct OutcomeCounts(Arc<Mutex<Counters>>);

impl OutcomeCounts {
    pub(super) fn recent(&self, now: Timestamp) -> RecentMailOutcomes {
        self.0.lock().recent(now)
    }
}

impl OutcomeCountingTask {
    pub(crate) fn new(ledger: Ledger) -> (Self, OutcomeCounts) {
        let counters = Arc::<Mutex<Counters>>::default();
        (Self { ledger, counters: Arc::clone(&counters) }, OutcomeCounts(counters))
    }

    pub(crate) async fn run(self) {
        let mut sequence = self.ledger.watch();
        if let Err(error) = self.count(&mut sequence).await {
            warn!(%error, "stopped counting mail outcomes: the totals on the status page will be too low");
        }
    }

    async fn count(&self, sequence: &mut watch::Receiver<u64>) -> Result<(), store::Error> {
        let start_sequence = *sequence.borrow_and_update();
        let ledger = self.ledger.clone();
        let time_of = move |sequence| Ok(ledger.block_once(sequence)?.map(|block| block.time));
        let search = tokio::task::spawn_blocking(move || before_last_hour(start_sequence, time_of));
        // Barring a panic, joining fails only at shutdown.
        let Ok(last_counted) = search.await else { return Ok(()) };
        let mut last_counted = last_counted?;
        self.count_entries(&mut last_counted, start_sequence, false).await?;
        while sequence.changed().await.is_ok() {
            // Let entries accumulate, so that a busy cluster does not cost a blocking task for each.
            tokio::time::sleep(BATCH_DELAY).await;
            let last = *sequence.borrow_and_update();
            // The ledger may be shorter after a fork's truncation, and far longer after a snapshot.
            last_counted = last_counted.min(last).max(last.saturating_sub(MAX_BACKFILL_ENTRIES));
            self.count_entries(&mut last_counted, last, true).await?;
        }
        Ok(())
    }

    /// Counts the entries after `last_counted`, up to `last`.
    async fn count_entries(
        &self,
        last_counted: &mut u64,
        last: u64,
        is_since_start: bool,
    ) -> Result<(), store::Error> {
        while *last_counted < last {
            let (from, to) = (*last_counted + 1, last.min(last_counted.saturating_add(READ_BATCH_SIZE)));
            let ledger = self.ledger.clone();
            let read_blocks = move || {
                let blocks = (from..=to).filter_map(|sequence| ledger.block_once(sequence).transpose());
                blocks.collect::<Result<Vec<AppliedEntryRecord>, store::Error>>()
            };
            // Barring a panic, joining fails only at shutdown.
            let Ok(blocks) = tokio::task::spawn_blocking(read_blocks).await else { return Ok(()) };
            let blocks = blocks?;
            let mut counters = self.counters.lock();
            blocks.iter().for_each(|block| counters.add(block, is_since_start));
            *last_counted = to;
        }
        Ok(())
    }
}

/// The entry after which a start begins to count: the newest that is over an hour older than the `last` one. Found by
/// bisection, since entries' times never decrease.
fn before_last_hour(
    last: u64,
    time_of: impl Fn(u64) -> Result<Option<Timestamp>, store::Error>,
) -> Result<u64, store::Error> {
    let since =
        time_of(last)?.map_or(0, |time| time.millis().saturating_sub(MINUTES_PER_HOUR * MINUTE_MILLIS));
    let (mut old, mut recent) = (last.saturating_sub(MAX_BACKFILL_ENTRIES), last);
    while old + 1 < recent {
        let middle = old.midpoint(recent);
        if time_of(middle)?.is_some_and(|time| time.millis() < since) {
            old = middle;
        } else {
            recent = middle;
        }
    }
    Ok(old)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::MemoryLedger;
    use crate::testing::{TestSigners, after};

    /// The block of an entry with these verdicts, which can be moved to any minute.
    fn block(verdicts: &[Verdict]) -> impl Fn(u64) -> AppliedEntryRecord {
        let (world, mut ledger) = (TestSigners::new(), MemoryLedger::new());
        ledger.order(&world, after(10), &[world.command(1, Verdict::Released)]);
        let leaves = verdicts.iter().map(|verdict| world.leaf(1, *verdict, after(10))).collect();
        let block = AppliedEntryRecord { leaves, ..ledger.blocks.remove(0) };
        move |minute| AppliedEntryRecord {
            time: Timestamp::from_millis(minute * MINUTE_MILLIS + 1).unwrap(),
            ..block.clone()
        }
    }

    #[test]
    fn counts_cover_sixty_minutes_and_separate_entries_before_the_start() {
        let mut counters = Counters::default();
        counters.add(&block(&[Verdict::Released, Verdict::Refused])(100), false);
        counters.add(&block(&[Verdict::Released])(101), false);
        counters.add(&block(&[Verdict::Expired, Verdict::Withdrawn, Verdict::Released])(160), true);
        let recent = counters.recent(Timestamp::from_millis(160 * MINUTE_MILLIS).unwrap());
        assert_eq!(recent.last_hour, [2, 0, 1, 1], "minute 100 is an hour ago");
        assert_eq!(recent.since_start, [1, 0, 1, 1]);
        assert_eq!((recent.minutes.len(), recent.minutes[0], recent.minutes[59]), (60, 1, 3));
    }

    #[test]
    fn a_mail_counts_once_with_its_latest_verdict() {
        let (mut counters, first) = (Counters::default(), block(&[Verdict::Released])(100));
        counters.add(&first, true);
        for round in [2, 3] {
            let leaves = vec![TestSigners::new().leaf(round, Verdict::Withdrawn, after(10))];
            counters.add(&AppliedEntryRecord { leaves, ..first.clone() }, true);
        }
        let recent = counters.recent(first.time);
        assert_eq!([recent.last_hour, recent.since_start], [[0, 0, 1, 0]; 2]);
    }

    #[test]
    fn a_start_reads_only_the_last_hour() {
        let every = |millis: u64| move |sequence: u64| Ok(Timestamp::from_millis(sequence * millis));
        assert_eq!(before_last_hour(1_000_000, every(MINUTE_MILLIS)).unwrap(), 1_000_000 - 61);
        assert_eq!(before_last_hour(1_000_000, every(1)).unwrap(), 1_000_000 - MAX_BACKFILL_ENTRIES);
        assert_eq!([0, 1, 30].map(|last| before_last_hour(last, every(MINUTE_MILLIS)).unwrap()), [0; 3]);
    }

    #[test]
    fn entries_of_any_time_take_no_more_memory_than_two_hours() {
        let (mut counters, released) = (Counters::default(), block(&[Verdict::Released]));
        for minute in 0..1000 {
            counters.add(&released(minute * 7), true);
        }
        assert_eq!(counters.minutes.len() as u64, 2 * MINUTES_PER_HOUR);
        assert_eq!(counters.since_start[0], 1000);
    }
}
