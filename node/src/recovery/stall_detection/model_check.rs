//! Bounded model check of a log reset: three honest members, with every assignment of logs of up to two entries, face
//! scripted attacks. It runs the production rules for votes and announcements in simulated time, with skewed clocks and
//! without message loss; the truncation of ledgers is modelled.

use super::*;
use crate::testing::{TestSigners, after};

const BYZANTINE_INDEX: u16 = 3;
const MAX_VOTING_ROUNDS: u32 = 60;
/// How far each honest member's clock is ahead, in seconds.
const CLOCK_OFFSETS: [u64; 3] = [0, 10, 5];
/// How many seconds an announcement takes. The Byzantine member can delay it, by answering the starter late.
const ANNOUNCEMENT_DELAY: u64 = 2;

/// A member's log up to its checkpoint, with one byte for each entry.
type Log = Vec<u8>;

/// What the Byzantine member does while the others reset the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attack {
    Silence,
    /// Votes with a log that no honest member has.
    InventedLog,
    /// Votes with an invented log and, as the starter, announces an era with that log to member 0 only.
    PartialAnnouncement,
    /// Votes without a log, and with the earliest clock that the receiver accepts.
    BackdatedVote,
    /// Votes without a log, and with the latest clock that the receiver accepts.
    PostdatedVote,
}

impl Attack {
    const fn misdates_vote(self) -> bool {
        matches!(self, Self::BackdatedVote | Self::PostdatedVote)
    }
}

fn history_digest(log: &[u8]) -> Digest {
    Digest::of(log)
}

/// The IDs of the log's entries, newest first.
fn landmarks(log: &[u8]) -> Vec<LedgerEntryId> {
    let lengths = (1..=log.len()).rev();
    lengths.map(|end| LedgerEntryId { sequence: end as u64, history: history_digest(&log[..end]) }).collect()
}

fn has_landmark(log: &[u8], landmark: &LedgerEntryId) -> bool {
    let end = usize::try_from(landmark.sequence).unwrap();
    log.get(..end).is_some_and(|log| history_digest(log) == landmark.history)
}

struct HonestMember {
    log: Log,
    votes: ResetVoteTracker,
}

struct Cluster<'w> {
    world: &'w TestSigners,
    view: Arc<View>,
    members: Vec<HonestMember>,
    now: Instant,
    /// The true time, in seconds.
    second: u64,
}

impl Cluster<'_> {
    fn clock(&self, member: u16) -> Timestamp {
        after(self.second + CLOCK_OFFSETS[usize::from(member)])
    }

    /// The vote that the Byzantine member sends to `receiver`.
    fn byzantine_vote(&self, attack: Attack, era: u32, receiver: u16) -> Option<Signed<ResetVote>> {
        let receiver_millis = self.clock(receiver).millis();
        let (millis, log): (_, &[u8]) = match attack {
            Attack::Silence => return None,
            Attack::InventedLog | Attack::PartialAnnouncement => (receiver_millis, b"xyzxyz"),
            Attack::BackdatedVote => (receiver_millis - MAX_VOTE_AGE.millis(), b""),
            Attack::PostdatedVote => (receiver_millis + MAX_VOTE_AGE.millis(), b""),
        };
        Some(self.sign_vote(BYZANTINE_INDEX, era, Timestamp::from_millis(millis).unwrap(), log))
    }

    fn sign_vote(&self, member: u16, era: u32, clock: Timestamp, log: &[u8]) -> Signed<ResetVote> {
        let vote = ResetVote { era: EraId::new(&self.view, era), clock, landmarks: landmarks(log) };
        self.world.sign(member.into(), vote)
    }

    fn sign_and_verify(&self, starter: u16, announcement: LogResetAnnouncement) -> ResetStartingPoint {
        raft_log_reset::check(&self.view, &self.world.sign(starter.into(), announcement)).unwrap()
    }

    /// Truncates a member's log to its last common entry with the era's starting point.
    fn begin_era(&mut self, member: u16, starting_point: &ResetStartingPoint) {
        let honest_member = &mut self.members[usize::from(member)];
        let common_landmark =
            starting_point.landmarks.iter().find(|landmark| has_landmark(&honest_member.log, landmark));
        honest_member
            .log
            .truncate(common_landmark.map_or(0, |landmark| usize::try_from(landmark.sequence).unwrap()));
        honest_member.votes = ResetVoteTracker::new(Arc::clone(&self.view), member, starting_point.era);
    }

    /// Lets the members vote until an honest one announces an era, and returns its starting point.
    fn vote_until_announced(&mut self, attack: Attack) -> Option<ResetStartingPoint> {
        for _ in 0..MAX_VOTING_ROUNDS {
            self.now += Duration::from_secs(1);
            self.second += 1;
            let honest_votes: Vec<_> = (0..BYZANTINE_INDEX)
                .map(|member| {
                    let index = usize::from(member);
                    let era = self.members[index].votes.update_target_era(self.now);
                    self.sign_vote(member, era, self.clock(member), &self.members[index].log)
                })
                .collect();
            let era = honest_votes.iter().map(|vote| vote.payload().era.number).max().unwrap();
            let now = self.now;
            for receiver in 0..BYZANTINE_INDEX {
                let (clock, byzantine_vote) =
                    (self.clock(receiver), self.byzantine_vote(attack, era, receiver));
                let tracker = &mut self.members[usize::from(receiver)].votes;
                for (from, vote) in (0..).zip(honest_votes.iter().cloned().chain(byzantine_vote)) {
                    tracker.record_vote(from, vote, clock, now);
                }
            }
            for member in 0..BYZANTINE_INDEX {
                let HonestMember { log, votes } = &self.members[usize::from(member)];
                let announcement = votes.build_announcement(
                    &honest_votes[usize::from(member)],
                    |landmark| has_landmark(log, landmark),
                    now,
                );
                if let Some(announcement) = announcement {
                    if attack.misdates_vote() {
                        // The starter omits only votes whose checkpoint it lacks, and the misdated vote names none.
                        let misdated_vote = self.byzantine_vote(attack, era, member).unwrap();
                        assert!(announcement.calls.iter().any(|vote| vote == misdated_vote.bytes()));
                    }
                    self.second += ANNOUNCEMENT_DELAY;
                    return Some(self.sign_and_verify(member, announcement));
                }
            }
            let is_unanimous = honest_votes.iter().all(|vote| vote.payload().era.number == era);
            if attack == Attack::PartialAnnouncement
                && is_unanimous
                && raft_log_reset::starter(&self.view, era) == BYZANTINE_INDEX
            {
                let all_votes = honest_votes.into_iter().chain(self.byzantine_vote(attack, era, 0));
                let votes = all_votes.map(|vote| vote.bytes().to_vec()).collect();
                let announcement = LogResetAnnouncement {
                    era: EraId::new(&self.view, era),
                    chosen: u64::from(BYZANTINE_INDEX),
                    calls: votes,
                };
                let starting_point = self.sign_and_verify(BYZANTINE_INDEX, announcement);
                let clock = self.clock(0);
                if self.members[0].votes.should_begin_era(BYZANTINE_INDEX, &starting_point, 0, clock) {
                    self.begin_era(0, &starting_point);
                }
            }
        }
        None
    }
}

/// Runs a log reset until an honest member starts an era, and checks which entries survive.
fn check_reset(world: &TestSigners, view: &Arc<View>, mut logs: [&str; 3], attack: Attack) {
    let case = format!("{logs:?}, {attack:?}");
    // `PartialAnnouncement` needs the Byzantine member to be the next era's starter.
    let era = if attack == Attack::PartialAnnouncement { u32::from(BYZANTINE_INDEX) - 1 } else { 0 };
    let new_member = |(log, member): (&str, u16)| HonestMember {
        log: log.as_bytes().to_vec(),
        votes: ResetVoteTracker::new(Arc::clone(view), member, era),
    };
    let members = logs.into_iter().zip(0..).map(new_member).collect();
    let mut cluster = Cluster { world, view: Arc::clone(view), members, now: Instant::now(), second: 100 };
    let starting_point = cluster.vote_until_announced(attack).expect(&case);
    if attack == Attack::PartialAnnouncement {
        assert_eq!(cluster.members[0].votes.current_era(), era + 1, "the attack did not take place: {case}");
        // The Byzantine member's era shares no entry with member 0, which has therefore truncated its whole log.
        logs[0] = "";
    }
    assert_eq!(starting_point.era, era + if attack == Attack::PartialAnnouncement { 2 } else { 1 }, "{case}");
    let chosen_log =
        logs.into_iter().find(|log| landmarks(log.as_bytes()) == starting_point.landmarks).expect(&case);
    // A vote that names no log lets the starter omit an honest vote whose checkpoint it lacks.
    let longer_logs = logs.iter().filter(|log| log.len() > chosen_log.len()).count();
    assert!(longer_logs <= usize::from(attack.misdates_vote()), "{chosen_log:?} is too short: {case}");
    let starter = raft_log_reset::starter(view, starting_point.era);
    for (log, member) in logs.into_iter().zip(0..BYZANTINE_INDEX) {
        let (index, clock) = (usize::from(member), cluster.clock(member));
        let tracker = &mut cluster.members[index].votes;
        let mut accepts_from =
            |from| tracker.should_begin_era(from, &starting_point, log.len() as u64, clock);
        // A member whose longer log was omitted begins the era once both other honest members have.
        let is_omitted = log.len() > chosen_log.len();
        assert!(
            if is_omitted { (0..BYZANTINE_INDEX).any(accepts_from) } else { accepts_from(starter) },
            "{case}"
        );
        cluster.begin_era(member, &starting_point);
        let common_prefix: Log = log
            .bytes()
            .zip(chosen_log.bytes())
            .map_while(|(own, chosen)| (own == chosen).then_some(own))
            .collect();
        assert_eq!(cluster.members[index].log, common_prefix, "{case}");
    }
}

fn check_all_resets(attacks: &[Attack], logs: &[&str]) {
    let world = TestSigners::new();
    let view = Arc::new(world.view.clone());
    for attack in attacks {
        for first in logs {
            for second in logs {
                for third in logs {
                    check_reset(&world, &view, [first, second, third], *attack);
                }
            }
        }
    }
}

#[test]
fn honest_members_keep_a_longest_log_under_three_attacks() {
    let attacks = [Attack::Silence, Attack::InventedLog, Attack::PartialAnnouncement];
    check_all_resets(&attacks, &["", "a", "b", "aa", "ab", "ba", "bb"]);
}

#[test]
fn honest_members_reset_despite_a_misdated_vote() {
    check_all_resets(&[Attack::BackdatedVote, Attack::PostdatedVote], &["", "a", "b", "ab"]);
}
