//! Model check: from every state that a Byzantine member can produce, three honest members converge. It runs the
//! production rules in simulated time.

use super::*;
use crate::testing::{World, after};

/// The liar's place.
const LIAR: u16 = 3;
/// How many eras it may take: the liar begins one of four.
const ERAS: usize = 4;

/// A member's log as far as a quorum has signed it: what stands in its places.
type Log = Vec<u8>;

/// What the liar does while the others heal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Liar {
    IsSilent,
    /// It calls, with a log that nobody has.
    Invents,
    /// The same; and when it is its turn it shows the first member alone an era that begins there.
    Parts,
}

/// All that led to the end of this log.
fn history(log: &[u8]) -> Digest {
    Digest::of(log)
}

fn landmarks(log: &[u8]) -> Vec<LedgerEntryId> {
    let ends = (1..=log.len()).rev();
    ends.map(|end| LedgerEntryId { sequence: end as u64, history: history(&log[..end]) }).collect()
}

fn has(log: &[u8], landmark: &LedgerEntryId) -> bool {
    let end = usize::try_from(landmark.sequence).unwrap();
    log.get(..end).is_some_and(|log| history(log) == landmark.history)
}

struct Honest {
    log: Log,
    calls: VotesToDiscardRaftLog,
}

struct Cluster<'w> {
    world: &'w World,
    view: Arc<View>,
    members: Vec<Honest>,
    now: Instant,
}

impl Cluster<'_> {
    fn sign(&self, member: u16, number: u32, landmarks: Vec<LedgerEntryId>) -> Signed<ResetVote> {
        let call = ResetVote { era: EraId::new(&self.view, number), clock: after(0), landmarks };
        let member = usize::from(member);
        Signed::sign(call, self.world.key(member), &self.world.identities[member])
    }

    fn begun(&self, starter: u16, start: LogResetAnnouncement) -> ResetStartingPoint {
        let starter = usize::from(starter);
        let signed = Signed::sign(start, self.world.key(starter), &self.world.identities[starter]);
        raft_log_reset::check(&self.view, &signed).unwrap()
    }

    /// A member goes back to what it has of where this era begins.
    fn begin(&mut self, member: u16, beginning: &ResetStartingPoint) {
        let honest = &mut self.members[usize::from(member)];
        let common = beginning.landmarks.iter().find(|landmark| has(&honest.log, landmark));
        honest.log.truncate(common.map_or(0, |landmark| usize::try_from(landmark.sequence).unwrap()));
        honest.calls = VotesToDiscardRaftLog::new(Arc::clone(&self.view), member, beginning.era);
    }

    /// They call until an era begins; gives how.
    fn era(&mut self, liar: Liar) -> Option<ResetStartingPoint> {
        for _ in 0..60 {
            self.now += Duration::from_secs(1);
            let own: Vec<_> = (0..LIAR)
                .map(|member| {
                    let honest = &mut self.members[usize::from(member)];
                    let (number, marks) = (honest.calls.want(self.now), landmarks(&honest.log));
                    self.sign(member, number, marks)
                })
                .collect();
            let mut all: Vec<_> = (0..LIAR).zip(own.clone()).collect();
            if liar != Liar::IsSilent {
                let number = own.iter().map(|call| call.payload().era.number).max().unwrap();
                all.push((LIAR, self.sign(LIAR, number, landmarks(b"xyzxyz"))));
            }
            let now = self.now;
            for honest in &mut self.members {
                for (from, call) in &all {
                    honest.calls.hear(*from, call.clone(), after(0), now);
                }
            }
            for member in 0..LIAR {
                let Honest { log, calls } = &self.members[usize::from(member)];
                let start = calls.start(&own[usize::from(member)], |landmark| has(log, landmark), now);
                if let Some(start) = start {
                    return Some(self.begun(member, start));
                }
            }
            let number = own[0].payload().era.number;
            let agree = all.iter().all(|(_, call)| call.payload().era.number == number);
            if liar == Liar::Parts && agree && raft_log_reset::starter(&self.view, number) == LIAR {
                let calls = all.iter().map(|(_, call)| call.bytes().to_vec()).collect();
                let start = LogResetAnnouncement {
                    era: EraId::new(&self.view, number),
                    chosen: u64::from(LIAR),
                    calls,
                };
                let beginning = self.begun(LIAR, start);
                if self.members[0].calls.begins(LIAR, &beginning, 0, after(0)) {
                    self.begin(0, &beginning);
                }
            }
        }
        None
    }

    /// Whether all go on from one log, at the latest after so many eras.
    fn heals(&mut self, liar: Liar) -> bool {
        (0..ERAS).any(|_| {
            let Some(beginning) = self.era(liar) else { return false };
            for member in 0..LIAR {
                self.begin(member, &beginning);
            }
            let first = beginning.landmarks.first();
            let whole = |honest: &Honest| first.is_none_or(|first| has(&honest.log, first));
            // Those who have the entry at which it begins lead, and send it to the others.
            self.members.iter().any(whole)
        })
    }
}

#[test]
fn from_every_state_all_find_together() {
    let logs: Vec<Log> = ["", "a", "b", "aa", "ab", "ba", "bb"].map(|log| log.as_bytes().to_vec()).into();
    let mut tried = 0;
    let world = World::new();
    let view = Arc::new(world.view.clone());
    for liar in [Liar::IsSilent, Liar::Invents, Liar::Parts] {
        for (one, two, three) in threes(&logs) {
            let member = |(log, member): (&Log, u16)| Honest {
                log: log.clone(),
                calls: VotesToDiscardRaftLog::new(Arc::clone(&view), member, 0),
            };
            let members = [one, two, three].into_iter().zip(0..).map(member).collect();
            let (view, now) = (Arc::clone(&view), Instant::now());
            let mut cluster = Cluster { world: &world, view, members, now };
            assert!(cluster.heals(liar), "{one:?} {two:?} {three:?}, and the liar: {liar:?}");
            tried += 1;
        }
    }
    assert_eq!(tried, 3 * 84);
}

/// Each three logs once: it does not matter who has which.
fn threes(logs: &[Log]) -> impl Iterator<Item = (&Log, &Log, &Log)> {
    logs.iter().enumerate().flat_map(move |(first, one)| {
        logs[first..]
            .iter()
            .enumerate()
            .flat_map(move |(second, two)| logs[first + second..].iter().map(move |three| (one, two, three)))
    })
}
