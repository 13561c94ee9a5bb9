//! Generates a fault schedule that is deterministic for a given seed.

use std::fmt;
use std::time::Duration;

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

/// How long a hidden fault lasts, and for how long the other faults go on between two hidden ones.
const HIDDEN_FAULT_DURATION: Duration = Duration::from_secs(30);
/// How long lost logs stay unrepaired. The repair itself takes as long as another hidden fault.
const LOST_LOGS_DURATION: Duration = Duration::from_secs(5);

/// The node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The node at this index.
    Node(usize),
    /// The node that is leader when the fault begins.
    Leader,
}

/// A fault to inject.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The node gets SIGKILL, and is restarted when the fault ends.
    Kill(Target),
    /// The node gets SIGSTOP, and SIGCONT when the fault ends.
    Stop(Target),
    /// All nodes are killed at once, and restarted when the fault ends.
    KillAll,
    /// All packets to and from the node are dropped.
    Isolate(Target),
    /// Packets from the node to other nodes are dropped.
    Mute(Target),
    /// Packets from other nodes to the node are dropped.
    Deaf(Target),
    /// These two nodes are partitioned from the rest.
    Split(usize, usize),
    /// Packets between nodes suffer this delay (in milliseconds) and this loss (in percent).
    DelayAndLoss(u64, u8),
    /// The node's clock is ahead by this many milliseconds.
    Clock(Target, i64),
    /// The node's disk is full.
    FullDisk(Target),
    /// The node's disk becomes read-only.
    BrokenDisk(Target),
    /// The node's disk stalls repeatedly.
    SlowDisk(Target),
    /// The node's disk hangs.
    HungDisk(Target),
    /// A long fault that comes alone. At its end the `victim` is killed, if `health` says that a member may fail.
    Hidden { fault: HiddenFault, victim: Target },
}

/// A fault that a working cluster may not show until it loses a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HiddenFault {
    /// `count` of the two resolvers ignore the nodes.
    DeadResolver { count: u8 },
    /// Large packets are dropped on `paths` of the node's paths to other nodes.
    LargePacketsLost { target: Target, paths: usize },
    /// The open connections of the node and of the clients fall silent.
    ForgottenConnections(Target),
    /// The leader and one follower restart without their Raft logs, so nobody can be elected until a key refresh.
    LostLogs,
}

impl Fault {
    /// Returns whether this is a disk fault. A disk has only one fault at a time, because a read-only disk cannot be
    /// filled or emptied.
    pub const fn is_disk_fault(&self) -> bool {
        matches!(self, Self::FullDisk(_) | Self::BrokenDisk(_) | Self::SlowDisk(_) | Self::HungDisk(_))
    }

    /// Returns a label for statistics.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Kill(_) => "kill",
            Self::Stop(_) => "stop",
            Self::KillAll => "kill-all",
            Self::Isolate(_) => "isolate",
            Self::Mute(_) => "mute",
            Self::Deaf(_) => "deaf",
            Self::Split(..) => "split",
            Self::DelayAndLoss(..) => "delay-and-loss",
            Self::Clock(..) => "clock",
            Self::FullDisk(_) => "disk-full",
            Self::BrokenDisk(_) => "disk-read-only",
            Self::SlowDisk(_) => "disk-slow",
            Self::HungDisk(_) => "disk-hung",
            Self::Hidden { fault: HiddenFault::DeadResolver { .. }, .. } => "dead-resolver",
            Self::Hidden { fault: HiddenFault::LargePacketsLost { .. }, .. } => "large-packets",
            Self::Hidden { fault: HiddenFault::ForgottenConnections(_), .. } => "forgotten-connections",
            Self::Hidden { fault: HiddenFault::LostLogs, .. } => "lost-logs",
        }
    }
}

/// A fault with its timing.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ScheduledFault {
    /// The pause after the previous fault ends. Zero means that both faults begin together.
    pub after: Duration,
    pub fault: Fault,
    /// The fault's duration.
    pub lasts: Duration,
}

impl fmt::Display for ScheduledFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "after {:?}, for {:?}: {:?}", self.after, self.lasts, self.fault)
    }
}

/// Generates the faults for a run of this length and this number of nodes. Each round has one fault, or sometimes two
/// at once. Fault-free pauses separate the rounds, so that a quorum is available from time to time.
pub fn schedule(seed: u64, nodes: usize, length: Duration) -> Vec<ScheduledFault> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut planned = Vec::new();
    let mut elapsed = Duration::ZERO;
    let mut hidden_faults = Vec::new();
    let mut next_hidden_at = HIDDEN_FAULT_DURATION;
    while elapsed < length {
        let pause = Duration::from_millis(random.random_range(500..2500));
        if hidden_faults.is_empty() {
            hidden_faults = draw_hidden_faults(&mut random, nodes);
        }
        if elapsed >= next_hidden_at
            && let Some(fault) = hidden_faults.pop()
        {
            let lasts = match fault {
                Fault::Hidden { fault: HiddenFault::LostLogs, .. } => LOST_LOGS_DURATION,
                _ => HIDDEN_FAULT_DURATION,
            };
            planned.push(ScheduledFault { after: pause, fault, lasts });
            elapsed += pause + lasts;
            next_hidden_at = elapsed + HIDDEN_FAULT_DURATION;
            continue;
        }
        let lasts = Duration::from_millis(random.random_range(500..6000));
        planned.push(ScheduledFault { after: pause, fault: draw_fault(&mut random, nodes), lasts });
        if random.random_bool(0.25) {
            planned.push(ScheduledFault {
                after: Duration::ZERO,
                fault: draw_fault(&mut random, nodes),
                lasts,
            });
        }
        elapsed += pause + lasts;
    }
    planned
}

/// Like [`schedule`], for a cluster in which one node is down, so that every other is needed. Each second round takes
/// the leader away for long enough that the others depose it.
pub fn schedule_without_spare(seed: u64, nodes: usize, length: Duration) -> Vec<ScheduledFault> {
    let mut random = ChaCha8Rng::seed_from_u64(!seed);
    let (mut planned, mut elapsed) = (Vec::new(), Duration::ZERO);
    while elapsed < length {
        let after = Duration::from_millis(random.random_range(500..2500));
        let (fault, lasts) = if planned.len() % 2 == 0 {
            let outages = [Fault::Kill, Fault::Stop, Fault::Isolate, Fault::Deaf, Fault::HungDisk];
            let outage = outages.choose(&mut random).copied().unwrap_or(Fault::Kill);
            (outage(Target::Leader), random.random_range(7000..12_000))
        } else {
            (draw_fault(&mut random, nodes), random.random_range(500..9000))
        };
        let lasts = Duration::from_millis(lasts);
        planned.push(ScheduledFault { after, fault, lasts });
        elapsed += after + lasts;
    }
    planned
}

/// One hidden fault of each kind, in random order: a run has time for only a few.
fn draw_hidden_faults(random: &mut ChaCha8Rng, nodes: usize) -> Vec<Fault> {
    let paths = if random.random_bool(0.7) { nodes - 1 } else { 1 };
    let mut faults = [
        HiddenFault::DeadResolver { count: random.random_range(1..=2) },
        HiddenFault::LargePacketsLost { target: draw_target(random, nodes), paths },
        HiddenFault::ForgottenConnections(draw_target(random, nodes)),
        HiddenFault::LostLogs,
    ];
    faults.shuffle(random);
    faults.map(|fault| Fault::Hidden { fault, victim: draw_target(random, nodes) }).into()
}

fn draw_target(random: &mut ChaCha8Rng, nodes: usize) -> Target {
    if random.random_bool(0.4) { Target::Leader } else { Target::Node(random.random_range(0..nodes)) }
}

fn draw_fault(random: &mut ChaCha8Rng, nodes: usize) -> Fault {
    let target = draw_target(random, nodes);
    match random.random_range(0..16) {
        0 | 1 => Fault::Kill(target),
        2 | 3 => Fault::Stop(target),
        4 => Fault::KillAll,
        5 => Fault::Isolate(target),
        6 => Fault::Mute(target),
        7 => Fault::Deaf(target),
        8 => {
            let one = random.random_range(0..nodes);
            Fault::Split(one, (one + random.random_range(1..nodes)) % nodes)
        }
        9 => Fault::DelayAndLoss(random.random_range(5..150), random.random_range(0..20)),
        10 | 11 => {
            let offsets = [1_000, 2_000, 20_000, 3_600_000];
            let offset = offsets.get(random.random_range(0..offsets.len())).copied().unwrap_or_default();
            Fault::Clock(target, if random.random() { offset } else { -offset })
        }
        12 => Fault::FullDisk(target),
        13 => Fault::BrokenDisk(target),
        14 => Fault::SlowDisk(target),
        _ => Fault::HungDisk(target),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_schedule_follows_from_its_seed_and_has_every_kind() {
        let hour = Duration::from_secs(3600);
        assert_eq!(schedule(7, 4, hour), schedule(7, 4, hour));
        assert_ne!(schedule(7, 4, hour), schedule(8, 4, hour));
        let kinds: BTreeSet<_> = schedule(7, 4, hour).iter().map(|planned| planned.fault.kind()).collect();
        assert_eq!(kinds.len(), 17, "{kinds:?}");
        let length: Duration = schedule(7, 4, hour)
            .iter()
            .filter(|planned| !planned.after.is_zero())
            .map(|planned| planned.after + planned.lasts)
            .sum();
        assert!(length >= hour && length < hour + Duration::from_secs(33), "{length:?}");
    }
}
