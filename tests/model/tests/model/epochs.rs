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
const BYZANTINE: usize = 1;
const QUORUM: usize = 3;
/// The last time step.
const LAST_STEP: u8 = 3;

/// What a server is asked to sign: one of two next views, and when it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct NextView {
    view: u8,
    start: u8,
}

const NEXT_VIEWS: [NextView; 4] = [
    NextView { view: 0, start: 1 },
    NextView { view: 0, start: 2 },
    NextView { view: 1, start: 1 },
    NextView { view: 1, start: 2 },
];

/// An honest server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Server {
    signed: Option<NextView>,
    /// The next view that a quorum has signed, once the server has learned of it.
    agreed_view: Option<NextView>,
    /// For each time step, whether it has voted for that step's exchange.
    voted: [bool; LAST_STEP as usize + 1],
}

impl Server {
    fn has_voted_since(&self, start: u8) -> bool {
        (start + 1..=LAST_STEP).any(|created| self.voted[usize::from(created)])
    }

    /// Whether it may vote for the exchange of the time step `created`.
    fn votes_for(&self, created: u8, keeps_earliest: bool) -> bool {
        let tenure = Tenure::default();
        if let Some((signed, agreed_view)) = self.signed.zip(self.agreed_view)
            && keeps_earliest
            && signed.view == agreed_view.view
        {
            tenure.set_promised_end(time(signed.start));
        }
        let end_time = |next: Option<NextView>, is_agreed| {
            next.map(|next| EpochEndTime { last_creation_time: time(next.start), is_agreed })
        };
        end_time(self.signed, false)
            .into_iter()
            .chain(end_time(self.agreed_view, true))
            .for_each(|end| tenure.set_end(end));
        tenure.epoch_at(time(created)) == EpochResponsibleForMail::This
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    now: u8,
    /// Sorted, because no rule distinguishes the servers.
    servers: [Server; HONEST],
}

fn time(step: u8) -> Timestamp {
    Timestamp::from_seconds(1_800_000_000 + 10 * u64::from(step)).unwrap()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Wait,
    SetClocksBack,
    Sign(usize, NextView),
    Learn(usize, NextView),
    Vote(usize, u8),
}

/// A rule that is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Without {
    Nothing,
    /// A server signs a start even if it has voted for a later exchange.
    VoteCheck,
    /// A server skips that check if the start is ahead of its clock, which may have been set back.
    StoredVotes,
    /// A server keeps voting after the start that it has signed.
    EndOfVoting,
    /// A server signs any further view or start, and honours only the last.
    SingleSignature,
    /// Fewer signatures than a quorum start the next epoch.
    Quorum,
    /// A server signs no start that has passed, as after an absence.
    LateSigning,
    /// The protocol: a server also signs its view with other starts, and honours the earliest.
    OneStart,
    /// Like `OneStart`, but the agreed start replaces the earliest.
    EarliestStart,
}

const ONE_SUCCESSOR: &str = "one epoch follows";
const ONE_OWNER: &str = "no exchange is decided by two epochs";
const CAN_END: &str = "a server that was down can still sign the others' next view";

struct Machine(Without);

impl Machine {
    fn may_sign(&self, state: &State, server: &Server, next: NextView) -> bool {
        let is_free =
            server.signed.is_none() || self.0 == Without::SingleSignature && server.signed != Some(next);
        let in_time = next_view::is_in_time(time(next.start), time(state.now), Span::from_seconds(0));
        let is_safe = match self.0 {
            Without::VoteCheck => true,
            Without::StoredVotes if in_time => true,
            Without::LateSigning if !in_time => false,
            _ => !server.has_voted_since(next.start),
        };
        let is_earlier =
            server.signed.is_some_and(|signed| signed.view == next.view && next.start < signed.start);
        is_safe && (is_free || self.moves_starts() && is_earlier && in_time && server.agreed_view.is_none())
    }

    fn moves_starts(&self) -> bool {
        matches!(self.0, Without::OneStart | Without::EarliestStart)
    }

    fn has_signed(&self, server: &Server, next: NextView) -> bool {
        let implies =
            |signed: NextView| self.moves_starts() && signed.view == next.view && signed.start < next.start;
        server.signed.is_some_and(|signed| signed == next || implies(signed))
    }

    fn has_one_successor(&self, state: &State) -> bool {
        let agreed = self.agreed(state);
        agreed.iter().all(|next| agreed[0] == *next || self.moves_starts() && agreed[0].view == next.view)
    }

    /// The next views that have enough signatures to start the next epoch.
    fn agreed(&self, state: &State) -> Vec<NextView> {
        let needed = if self.0 == Without::Quorum { QUORUM - 1 } else { QUORUM };
        let signer_count =
            |next: &NextView| state.servers.iter().filter(|server| self.has_signed(server, *next)).count();
        NEXT_VIEWS.into_iter().filter(|next| signer_count(next) + BYZANTINE >= needed).collect()
    }

    fn has_one_owner(&self, state: &State) -> bool {
        let votes = |created: u8| {
            state.servers.iter().filter(|server| server.voted[usize::from(created)]).count() + BYZANTINE
        };
        self.agreed(state)
            .iter()
            .all(|next| (next.start + 1..=LAST_STEP).all(|created| votes(created) < QUORUM))
    }

    /// Whether every server that has not signed yet may sign the others' next view. This is required only if the
    /// signers agree, and the server has voted for no later exchange.
    fn can_end(&self, state: &State) -> bool {
        let Some(next) = state.servers.iter().find_map(|server| server.signed) else { return true };
        state.servers.iter().all(|server| match server.signed {
            Some(signed) => signed == next || self.0 == Without::SingleSignature,
            None => server.has_voted_since(next.start) || self.may_sign(state, server, next),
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
        if state.now < LAST_STEP {
            steps.push(Step::Wait);
        } else {
            steps.push(Step::SetClocksBack);
        }
        for (index, server) in state.servers.iter().enumerate() {
            steps.extend(
                NEXT_VIEWS
                    .into_iter()
                    .filter(|next| self.may_sign(state, server, *next))
                    .map(|next| Step::Sign(index, next)),
            );
            if server.agreed_view.is_none() {
                steps.extend(self.agreed(state).into_iter().map(|next| Step::Learn(index, next)));
            }
            let votes = (1..=state.now).filter(|created| {
                !server.voted[usize::from(*created)]
                    && (self.0 == Without::EndOfVoting
                        || server.votes_for(*created, self.0 == Without::OneStart))
            });
            steps.extend(votes.map(|created| Step::Vote(index, created)));
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut state = state.clone();
        match step {
            Step::Wait => state.now += 1,
            Step::SetClocksBack => state.now = 0,
            Step::Sign(index, next) => state.servers[index].signed = Some(next),
            Step::Learn(index, next) => state.servers[index].agreed_view = Some(next),
            Step::Vote(index, created) => state.servers[index].voted[usize::from(created)] = true,
        }
        state.servers.sort_unstable();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_SUCCESSOR, |machine: &Self, state| machine.has_one_successor(state)),
            Property::always(ONE_OWNER, |machine: &Self, state| machine.has_one_owner(state)),
            Property::always(CAN_END, |machine: &Self, state| machine.can_end(state)),
        ]
    }
}

/// The first properties that the checker finds violated without this rule.
fn violated_properties(without: Without) -> Vec<&'static str> {
    let checker = Machine(without).checker().finish_when(HasDiscoveries::Any).spawn_bfs().join();
    checker.discoveries().into_keys().collect()
}

#[test]
fn each_exchange_belongs_to_one_epoch() {
    assert!(
        violated_properties(Without::Nothing).is_empty() && violated_properties(Without::OneStart).is_empty()
    );
    for (without, property) in [
        (Without::VoteCheck, ONE_OWNER),
        (Without::StoredVotes, ONE_OWNER),
        (Without::EndOfVoting, ONE_OWNER),
        (Without::SingleSignature, ONE_OWNER),
        (Without::EarliestStart, ONE_OWNER),
        (Without::Quorum, ONE_SUCCESSOR),
        (Without::LateSigning, CAN_END),
    ] {
        assert!(
            violated_properties(without).contains(&property),
            "{without:?} does not violate {property:?}"
        );
    }
}
