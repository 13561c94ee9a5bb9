//! Model-checks the handover by claims: one exchange of the first epoch goes through two handovers.
//!
//! # Specification
//!
//! There are three epochs, each with three honest servers and its own Byzantine member. The Byzantine member is the
//! leader, so it may propose the exchange to any server at any time, or never. Its vote, its signature share and its
//! report that it has settled count wherever they help an attack, and it claims no exchange. Servers close (write their
//! claims) at any time and in any order, so epochs may overlap arbitrarily.

use stateright::{Checker as _, Model, Property};

const EPOCHS: usize = 3;
const HONEST: usize = 3;
const BYZANTINE: usize = 1;
const QUORUM: usize = 3;

/// An honest server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Server {
    has_voted: bool,
    /// Once it has closed: whether it claims the exchange.
    claims: Option<bool>,
    has_shared: bool,
    has_token: bool,
    is_settled: bool,
    is_erased: bool,
}

/// Each epoch's servers, sorted because no rule distinguishes them.
type State = [[Server; HONEST]; EPOCHS];

/// A rule that is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Without {
    Nothing,
    /// A server's claims come from its ledger alone, and miss a vote on a truncated branch.
    Votes,
    /// A server keeps voting after it has closed.
    Closing,
    /// The next epoch takes the exchange over although fewer than a quorum have left it unclaimed.
    Quorum,
    /// A server's claims omit what earlier epochs have claimed.
    Inheritance,
    /// A server erases its share as soon as it has settled, without waiting for a quorum.
    SettledQuorum,
    /// A server settles without the token.
    Tokens,
    /// The next epoch waits for the claims of all.
    QuorumSuffices,
}

const ONE_EPOCH: &str = "no exchange is decided by two epochs";
const TOKEN_SURVIVES: &str = "the honest servers can obtain any token that the Byzantine member has";
const NEXT_EPOCH_DECIDES: &str = "the next epoch decides an exchange that no honest server claims";

struct Machine(Without);

fn count(servers: &[Server; HONEST], predicate: impl Fn(&Server) -> bool) -> usize {
    servers.iter().filter(|server| predicate(server)).count()
}

fn is_certified(servers: &[Server; HONEST]) -> bool {
    count(servers, |server| server.has_voted) + BYZANTINE >= QUORUM
}

impl Machine {
    /// Whether `epoch` may decide the exchange, if `byzantine_count` Byzantine members of the previous epoch leave it
    /// unclaimed too.
    fn may_decide(&self, state: &State, epoch: usize, byzantine_count: usize) -> bool {
        let needed = match self.0 {
            Without::Quorum => QUORUM - 1,
            Without::QuorumSuffices => HONEST + BYZANTINE,
            _ => QUORUM,
        };
        epoch == 0
            || count(&state[epoch - 1], |server| server.claims == Some(false)) + byzantine_count >= needed
    }

    /// The states that a server of this epoch can reach in one step.
    fn steps(&self, state: &State, epoch: usize, server: Server) -> Vec<Server> {
        let (servers, is_own) = (&state[epoch], self.may_decide(state, epoch, BYZANTINE));
        let may_vote = is_own && (server.claims != Some(false) || self.0 == Without::Closing);
        let mut steps = vec![(may_vote, Server { has_voted: true, ..server })];
        // Nothing follows the last epoch.
        if epoch + 1 < EPOCHS {
            let is_open = server.claims.is_none();
            let may_leave_unclaimed =
                (!server.has_voted || self.0 == Without::Votes) && (is_own || self.0 == Without::Inheritance);
            let has_quorum_of_shares = count(servers, |server| server.has_shared) + BYZANTINE >= QUORUM;
            let is_done = server.has_token || server.claims == Some(false) || self.0 == Without::Tokens;
            let settled = count(servers, |server| server.is_settled) + BYZANTINE;
            let may_erase =
                if self.0 == Without::SettledQuorum { server.is_settled } else { settled >= QUORUM };
            steps.extend([
                (is_open, Server { claims: Some(true), ..server }),
                (is_open && may_leave_unclaimed, Server { claims: Some(false), ..server }),
                (is_certified(servers) && !server.is_erased, Server { has_shared: true, ..server }),
                (has_quorum_of_shares, Server { has_token: true, ..server }),
                (!is_open && is_done, Server { is_settled: true, ..server }),
                (may_erase, Server { is_erased: true, ..server }),
            ]);
        }
        steps
            .into_iter()
            .filter(|(is_enabled, next_server)| *is_enabled && *next_server != server)
            .map(|(_, next_server)| next_server)
            .collect()
    }

    /// Whether, in each epoch whose Byzantine member can have the token, an honest server has it or can still assemble
    /// it.
    fn keeps_tokens(state: &State) -> bool {
        state.iter().all(|servers| {
            count(servers, |server| server.has_shared) + BYZANTINE < QUORUM
                || count(servers, |server| server.has_token) > 0
                || count(servers, |server| server.is_erased) == 0
        })
    }

    fn next_epoch_decides(&self, state: &State) -> bool {
        let unclaimed_count = |epoch: usize| count(&state[epoch], |server| server.claims == Some(false));
        (1..EPOCHS).all(|epoch| unclaimed_count(epoch - 1) < HONEST || self.may_decide(state, epoch, 0))
    }
}

impl Model for Machine {
    type State = State;
    /// An epoch, a server's index, and that server's next state.
    type Action = (usize, usize, Server);

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        for (epoch, servers) in state.iter().enumerate() {
            for (index, server) in servers.iter().enumerate() {
                actions.extend(
                    self.steps(state, epoch, *server)
                        .into_iter()
                        .map(|next_server| (epoch, index, next_server)),
                );
            }
        }
    }

    fn next_state(&self, state: &State, (epoch, index, next_server): Self::Action) -> Option<State> {
        let mut state = *state;
        state[epoch][index] = next_server;
        state[epoch].sort_unstable();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_EPOCH, |_, state: &State| {
                state.iter().filter(|servers| is_certified(servers)).count() <= 1
            }),
            Property::always(TOKEN_SURVIVES, |_, state| Self::keeps_tokens(state)),
            Property::always(NEXT_EPOCH_DECIDES, |machine: &Self, state| machine.next_epoch_decides(state)),
        ]
    }
}

#[test]
fn hand_overs_decide_nothing_twice() {
    let checker = Machine(Without::Nothing).checker().spawn_bfs().join();
    checker.assert_properties();
    println!("{} states", checker.unique_state_count());
    for (without, property) in [
        (Without::Votes, ONE_EPOCH),
        (Without::Closing, ONE_EPOCH),
        (Without::Quorum, ONE_EPOCH),
        (Without::Inheritance, ONE_EPOCH),
        (Without::SettledQuorum, TOKEN_SURVIVES),
        (Without::Tokens, TOKEN_SURVIVES),
        (Without::QuorumSuffices, NEXT_EPOCH_DECIDES),
    ] {
        let stop_condition = stateright::HasDiscoveries::AnyOf([property].into());
        let checker = Machine(without).checker().finish_when(stop_condition).spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{without:?} does not violate {property:?}");
    }
}
