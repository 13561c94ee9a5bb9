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
const LIAR: usize = 1;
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

/// Each epoch's servers in a canonical order: which is which matters to no rule.
type State = [[Server; HONEST]; EPOCHS];

/// A rule that is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Without {
    Nothing,
    /// Claims are those of the ledger alone, and the vote was in another branch.
    Votes,
    /// A server votes on after it has closed.
    Closing,
    /// Fewer than a quorum leave the exchange.
    Quorum,
    /// Claims say nothing of what earlier epochs have claimed.
    Inheritance,
    /// A server erases its share once it has settled itself.
    Others,
    /// A server settles without the token.
    Tokens,
    /// The next epoch waits for the claims of all.
    Patience,
}

const ONCE: &str = "no exchange is decided by two epochs";
const KEPT: &str = "no token is the liar's alone for good";
const GOES_ON: &str = "what all honest servers leave, the next epoch decides";

struct Machine(Without);

fn count(servers: &[Server; HONEST], is: impl Fn(&Server) -> bool) -> usize {
    servers.iter().filter(|server| is(server)).count()
}

fn is_certified(servers: &[Server; HONEST]) -> bool {
    count(servers, |server| server.has_voted) + LIAR >= QUORUM
}

impl Machine {
    /// Whether a server of this epoch can have claims by which the exchange is its own, so many liars giving theirs.
    fn is_left_to(&self, state: &State, epoch: usize, liars: usize) -> bool {
        let needed = match self.0 {
            Without::Quorum => QUORUM - 1,
            Without::Patience => HONEST + LIAR,
            _ => QUORUM,
        };
        epoch == 0 || count(&state[epoch - 1], |server| server.claims == Some(false)) + liars >= needed
    }

    /// What a server of this epoch may become by one step.
    fn steps(&self, state: &State, epoch: usize, server: Server) -> Vec<Server> {
        let (servers, is_own) = (&state[epoch], self.is_left_to(state, epoch, LIAR));
        let votes = is_own && (server.claims != Some(false) || self.0 == Without::Closing);
        let mut steps = vec![(votes, Server { has_voted: true, ..server })];
        // Nothing follows the last epoch.
        if epoch + 1 < EPOCHS {
            let is_open = server.claims.is_none();
            let omits =
                (!server.has_voted || self.0 == Without::Votes) && (is_own || self.0 == Without::Inheritance);
            let is_made = count(servers, |server| server.has_shared) + LIAR >= QUORUM;
            let is_done = server.has_token || server.claims == Some(false) || self.0 == Without::Tokens;
            let settled = count(servers, |server| server.is_settled) + LIAR;
            let erases = if self.0 == Without::Others { server.is_settled } else { settled >= QUORUM };
            steps.extend([
                (is_open, Server { claims: Some(true), ..server }),
                (is_open && omits, Server { claims: Some(false), ..server }),
                (is_certified(servers) && !server.is_erased, Server { has_shared: true, ..server }),
                (is_made, Server { has_token: true, ..server }),
                (!is_open && is_done, Server { is_settled: true, ..server }),
                (erases, Server { is_erased: true, ..server }),
            ]);
        }
        steps.into_iter().filter(|(may, after)| *may && *after != server).map(|(_, after)| after).collect()
    }

    /// Where the Byzantine member can have made the token, an honest server has it, or the honest can make it.
    fn keeps_tokens(state: &State) -> bool {
        state.iter().all(|servers| {
            count(servers, |server| server.has_shared) + LIAR < QUORUM
                || count(servers, |server| server.has_token) > 0
                || count(servers, |server| server.is_erased) == 0
        })
    }

    fn goes_on(&self, state: &State) -> bool {
        let leave = |epoch: usize| count(&state[epoch], |server| server.claims == Some(false));
        (1..EPOCHS).all(|epoch| leave(epoch - 1) < HONEST || self.is_left_to(state, epoch, 0))
    }
}

impl Model for Machine {
    type State = State;
    /// An epoch, a server's place, and what that becomes.
    type Action = (usize, usize, Server);

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        for (epoch, servers) in state.iter().enumerate() {
            for (place, server) in servers.iter().enumerate() {
                actions
                    .extend(self.steps(state, epoch, *server).into_iter().map(|after| (epoch, place, after)));
            }
        }
    }

    fn next_state(&self, state: &State, (epoch, place, after): Self::Action) -> Option<State> {
        let mut state = *state;
        state[epoch][place] = after;
        state[epoch].sort_unstable();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONCE, |_, state: &State| {
                state.iter().filter(|servers| is_certified(servers)).count() <= 1
            }),
            Property::always(KEPT, |_, state| Self::keeps_tokens(state)),
            Property::always(GOES_ON, |machine: &Self, state| machine.goes_on(state)),
        ]
    }
}

#[test]
fn hand_overs_decide_nothing_twice() {
    let whole = Machine(Without::Nothing).checker().spawn_bfs().join();
    whole.assert_properties();
    println!("{} states", whole.unique_state_count());
    for (without, breaks) in [
        (Without::Votes, ONCE),
        (Without::Closing, ONCE),
        (Without::Quorum, ONCE),
        (Without::Inheritance, ONCE),
        (Without::Others, KEPT),
        (Without::Tokens, KEPT),
        (Without::Patience, GOES_ON),
    ] {
        let until = stateright::HasDiscoveries::AnyOf([breaks].into());
        let checker = Machine(without).checker().finish_when(until).spawn_bfs().join();
        assert!(checker.discovery(breaks).is_some(), "{without:?}");
    }
}
