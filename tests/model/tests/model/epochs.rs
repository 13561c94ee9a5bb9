//! Model-checks the transition from one epoch to the next: which servers sign the end of their epoch, and which
//! exchanges they vote on.
//!
//! # Specification
//!
//! There are four servers, one of which is Byzantine: it signs and votes for whatever helps an attack. Any server may
//! be asked at any time to end its epoch with any next view and start time, as happens with two concurrent operators or
//! with an interrupted command. Time advances in steps of ten seconds, and one exchange is created in each step. All
//! clocks can be set back together. The server's production code determines whether a start is ahead of the clock
//! ([`next_view::is_in_time`]), and which epoch owns an exchange ([`Tenure`]).

use fairpost_proto::ids::{Span, Timestamp};
use fairpost_witness::epoch::next_view;
use fairpost_witness::epoch::tenure::{EpochEndTime, EpochResponsibleForMail, Tenure};
use stateright::{Checker as _, HasDiscoveries, Model, Property};

const HONEST: usize = 3;
const LIAR: usize = 1;
const QUORUM: usize = 3;
/// The last step of time.
const LAST: u8 = 3;

/// What a server is asked to sign: one of two next views, and when it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Next {
    view: u8,
    from: u8,
}

const ALL: [Next; 4] = [
    Next { view: 0, from: 1 },
    Next { view: 0, from: 2 },
    Next { view: 1, from: 1 },
    Next { view: 1, from: 2 },
];

/// An honest server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Server {
    signed: Option<Next>,
    /// What a quorum has signed, once the server has heard of it.
    heard: Option<Next>,
    /// For the exchanges of which steps it has voted.
    voted: [bool; LAST as usize + 1],
}

impl Server {
    fn has_voted_since(&self, from: u8) -> bool {
        (from + 1..=LAST).any(|created| self.voted[usize::from(created)])
    }

    /// Whether it votes for an exchange that was created then.
    fn votes_for(&self, created: u8, keeps_earliest: bool) -> bool {
        let tenure = Tenure::<std::convert::Infallible>::default();
        if let Some((signed, heard)) = self.signed.zip(self.heard)
            && keeps_earliest
            && signed.view == heard.view
        {
            tenure.keep_promised_end(time(signed.from));
        }
        let ends = |next: Option<Next>, is_agreed| {
            next.map(|next| EpochEndTime { with: time(next.from), is_agreed })
        };
        ends(self.signed, false).into_iter().chain(ends(self.heard, true)).for_each(|end| tenure.end(end));
        tenure.owner(time(created)) == EpochResponsibleForMail::This
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    now: u8,
    /// In a canonical order: which is which matters to no rule.
    servers: [Server; HONEST],
}

fn time(step: u8) -> Timestamp {
    Timestamp::from_seconds(1_800_000_000 + 10 * u64::from(step)).unwrap()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Wait,
    SetClocksBack,
    Sign(usize, Next),
    Hear(usize, Next),
    Vote(usize, u8),
}

/// A rule that is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Without {
    Nothing,
    /// A server signs late, whatever it has voted for since.
    LookingBack,
    /// A server takes its clock's word that it has voted for nothing later.
    StoredVotes,
    /// A server that has signed votes on.
    Stopping,
    /// A server signs whatever it is asked for last.
    OneWord,
    /// Fewer than a quorum make the next epoch begin.
    Quorum,
    /// A server that was away signs nothing any more.
    Joining,
    /// From level 4 on: a server signs its view with other starts too, and keeps to the earliest.
    OneStart,
    /// The same, but the agreed start takes the place of the earliest.
    EarliestStart,
}

const ONE: &str = "one epoch follows";
const OWNED: &str = "no exchange is decided by two epochs";
const ENDS: &str = "whoever was away can join the others";

struct Machine(Without);

impl Machine {
    fn may_sign(&self, state: &State, server: &Server, next: Next) -> bool {
        let is_free = server.signed.is_none() || self.0 == Without::OneWord && server.signed != Some(next);
        let in_time = next_view::is_in_time(time(next.from), time(state.now), Span::from_seconds(0));
        let is_safe = match self.0 {
            Without::LookingBack => true,
            Without::StoredVotes if in_time => true,
            Without::Joining if !in_time => false,
            _ => !server.has_voted_since(next.from),
        };
        let is_earlier =
            server.signed.is_some_and(|signed| signed.view == next.view && next.from < signed.from);
        is_safe && (is_free || self.moves_starts() && is_earlier && in_time && server.heard.is_none())
    }

    fn moves_starts(&self) -> bool {
        matches!(self.0, Without::OneStart | Without::EarliestStart)
    }

    fn has_signed(&self, server: &Server, next: Next) -> bool {
        let implies =
            |signed: Next| self.moves_starts() && signed.view == next.view && signed.from < next.from;
        server.signed.is_some_and(|signed| signed == next || implies(signed))
    }

    fn has_one_successor(&self, state: &State) -> bool {
        let agreed = self.agreed(state);
        agreed.iter().all(|next| agreed[0] == *next || self.moves_starts() && agreed[0].view == next.view)
    }

    /// What enough have signed for the next epoch to begin.
    fn agreed(&self, state: &State) -> Vec<Next> {
        let needed = if self.0 == Without::Quorum { QUORUM - 1 } else { QUORUM };
        let words =
            |next: &Next| state.servers.iter().filter(|server| self.has_signed(server, *next)).count();
        ALL.into_iter().filter(|next| words(next) + LIAR >= needed).collect()
    }

    fn has_one_owner(&self, state: &State) -> bool {
        let votes = |created: u8| {
            state.servers.iter().filter(|server| server.voted[usize::from(created)]).count() + LIAR
        };
        self.agreed(state).iter().all(|next| (next.from + 1..=LAST).all(|created| votes(created) < QUORUM))
    }

    /// Where all that have signed have signed the same, and the others have voted for nothing since.
    fn can_end(&self, state: &State) -> bool {
        let Some(next) = state.servers.iter().find_map(|server| server.signed) else { return true };
        state.servers.iter().all(|server| match server.signed {
            Some(signed) => signed == next || self.0 == Without::OneWord,
            None => server.has_voted_since(next.from) || self.may_sign(state, server, next),
        }) || state.servers.iter().any(|server| server.signed.is_some_and(|signed| signed != next))
    }
}

impl Model for Machine {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.now < LAST {
            steps.push(Step::Wait);
        } else {
            steps.push(Step::SetClocksBack);
        }
        for (place, server) in state.servers.iter().enumerate() {
            steps.extend(
                ALL.into_iter()
                    .filter(|next| self.may_sign(state, server, *next))
                    .map(|next| Step::Sign(place, next)),
            );
            if server.heard.is_none() {
                steps.extend(self.agreed(state).into_iter().map(|next| Step::Hear(place, next)));
            }
            let votes = (1..=state.now).filter(|created| {
                !server.voted[usize::from(*created)]
                    && (self.0 == Without::Stopping
                        || server.votes_for(*created, self.0 == Without::OneStart))
            });
            steps.extend(votes.map(|created| Step::Vote(place, created)));
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut state = state.clone();
        match step {
            Step::Wait => state.now += 1,
            Step::SetClocksBack => state.now = 0,
            Step::Sign(place, next) => state.servers[place].signed = Some(next),
            Step::Hear(place, next) => state.servers[place].heard = Some(next),
            Step::Vote(place, created) => state.servers[place].voted[usize::from(created)] = true,
        }
        state.servers.sort_unstable();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE, |machine: &Self, state| machine.has_one_successor(state)),
            Property::always(OWNED, |machine: &Self, state| machine.has_one_owner(state)),
            Property::always(ENDS, |machine: &Self, state| machine.can_end(state)),
        ]
    }
}

/// What breaks first without this rule.
fn broken(without: Without) -> Vec<&'static str> {
    let checker = Machine(without).checker().finish_when(HasDiscoveries::Any).spawn_bfs().join();
    checker.discoveries().into_keys().collect()
}

#[test]
fn each_exchange_belongs_to_one_epoch() {
    assert!(broken(Without::Nothing).is_empty() && broken(Without::OneStart).is_empty());
    for (without, breaks) in [
        (Without::LookingBack, OWNED),
        (Without::StoredVotes, OWNED),
        (Without::Stopping, OWNED),
        (Without::OneWord, OWNED),
        (Without::EarliestStart, OWNED),
        (Without::Quorum, ONE),
        (Without::Joining, ENDS),
    ] {
        assert!(broken(without).contains(&breaks), "{without:?}");
    }
}
