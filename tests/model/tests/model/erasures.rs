//! Model-checks that forged records cost no proof: one mail, whose token the attacker has, goes through handovers.
//!
//! Each handover replaces all servers, and the old ones are then switched off. At first two honest servers have the
//! quorum certificate and the evidence, with or without the token. The attacker has the identity keys of epoch 0, and
//! may give any server an erased record before or after its import. The production code ranks the records
//! ([`stored_rank`]), and says which of them end a search ([`is_final`]).

use fairpost_witness::records::{is_final, stored_rank};
use stateright::{Checker as _, Model, Property};

/// Whether a record has a quorum certificate, and the evidence. All are of epoch 0, so a server keeps only one.
type Record = (bool, bool);

const PROOF: Record = (true, true);
const FORGED: [Record; 3] = [(false, false), (false, true), (true, false)];
const LAST_EPOCH: u32 = 4;
const KEPT: &str = "any quorum of closings has the certificate and the evidence";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Server {
    record: Option<Record>,
    /// Whether it has the certificate and the evidence outside a record.
    has_parts: bool,
    has_imported: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    /// That of the `old` servers.
    epoch: u32,
    old: [Server; 3],
    new: [Server; 3],
}

/// Where any certified record counts as the last word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Credulous {
    Nowhere,
    Import,
    Closing,
    Store,
}

impl Credulous {
    fn ends_search(self, place: Self, server: Server, previous: u32) -> bool {
        server.record.is_some_and(|record| is_final(record, 0, previous) || self == place && record.0)
    }

    fn store(self, server: Server, record: Option<Record>) -> Server {
        let rank = |it: Record| stored_rank(it.0, it.1 || self == Self::Store && it.0);
        if record.map(rank) > server.record.map(rank) { Server { record, ..server } } else { server }
    }

    fn import(self, server: Server, asked: [Server; 2], lie: Option<Record>, previous: u32) -> Server {
        let server = Server { has_imported: true, ..server };
        if self.ends_search(Self::Import, server, previous) {
            return server;
        }
        let has_parts =
            asked.iter().any(|old| old.has_parts && !self.ends_search(Self::Closing, *old, previous));
        match asked.iter().filter_map(|old| old.record).chain(lie).max_by_key(|it| stored_rank(it.0, it.1)) {
            Some(best) => self.store(server, Some(if has_parts { PROOF } else { best })),
            None => Server { has_parts, ..server },
        }
    }
}

impl Model for Credulous {
    type State = State;
    /// The state that it leads to.
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        let (blank, giver) = (Server::default(), Server { has_parts: true, ..Server::default() });
        let state =
            |record| State { epoch: 1, old: [blank, giver, Server { record, ..giver }], new: [blank; 3] };
        vec![state(None), state(Some(PROOF))]
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        let [a, b, c] = state.old;
        for (place, server) in state.new.into_iter().enumerate() {
            for lie in FORGED.map(Some).into_iter().chain([None]) {
                let quorums = [[a, b], [a, c], [b, c]].into_iter().filter(|_| !server.has_imported);
                let imported = quorums.map(|asked| self.import(server, asked, lie, state.epoch));
                for after in imported.chain([self.store(server, lie)]) {
                    let mut next = state.clone();
                    next.new[place] = after;
                    next.new.sort_unstable();
                    actions.push(next);
                }
            }
        }
        if state.epoch < LAST_EPOCH && state.new.iter().all(|server| server.has_imported) {
            actions.push(State { epoch: state.epoch + 1, old: state.new, new: Default::default() });
        }
    }

    fn next_state(&self, _: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(KEPT, |_, state: &State| {
            state.old.iter().filter(|server| server.has_parts || server.record == Some(PROOF)).count() > 1
        })]
    }
}

#[test]
fn forged_erasures_cost_no_proof() {
    Credulous::Nowhere.checker().spawn_dfs().join().assert_properties();
    for place in [Credulous::Import, Credulous::Closing, Credulous::Store] {
        assert!(place.checker().spawn_dfs().join().discovery(KEPT).is_some(), "{place:?}");
    }
}
