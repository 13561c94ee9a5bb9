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
const PROOF_SURVIVES: &str = "any quorum of closings has the certificate and the evidence";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Server {
    record: Option<Record>,
    /// Whether it has the certificate and the evidence outside a record.
    has_loose_proof: bool,
    has_imported: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    /// The epoch of the `old` servers.
    epoch: u32,
    old: [Server; 3],
    new: [Server; 3],
}

/// A mutation: the step, if any, in which any record with a certificate counts as final, even an erased one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TrustsAnyCertificate {
    Nowhere,
    Import,
    Closing,
    Store,
}

impl TrustsAnyCertificate {
    fn ends_search(self, step: Self, server: Server, previous_epoch: u32) -> bool {
        server.record.is_some_and(|record| is_final(record, 0, previous_epoch) || self == step && record.0)
    }

    fn store(self, server: Server, record: Option<Record>) -> Server {
        let rank = |record: Record| stored_rank(record.0, record.1 || self == Self::Store && record.0);
        if record.map(rank) > server.record.map(rank) { Server { record, ..server } } else { server }
    }

    fn import(
        self,
        server: Server,
        sources: [Server; 2],
        forged_record: Option<Record>,
        previous_epoch: u32,
    ) -> Server {
        let server = Server { has_imported: true, ..server };
        if self.ends_search(Self::Import, server, previous_epoch) {
            return server;
        }
        let has_loose_proof = sources
            .iter()
            .any(|old| old.has_loose_proof && !self.ends_search(Self::Closing, *old, previous_epoch));
        match sources
            .iter()
            .filter_map(|old| old.record)
            .chain(forged_record)
            .max_by_key(|record| stored_rank(record.0, record.1))
        {
            Some(best) => self.store(server, Some(if has_loose_proof { PROOF } else { best })),
            None => Server { has_loose_proof, ..server },
        }
    }
}

impl Model for TrustsAnyCertificate {
    type State = State;
    /// The next state.
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        let (blank, holder) = (Server::default(), Server { has_loose_proof: true, ..Server::default() });
        let state =
            |record| State { epoch: 1, old: [blank, holder, Server { record, ..holder }], new: [blank; 3] };
        vec![state(None), state(Some(PROOF))]
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        let [a, b, c] = state.old;
        for (index, server) in state.new.into_iter().enumerate() {
            for forged_record in FORGED.map(Some).into_iter().chain([None]) {
                let quorums = [[a, b], [a, c], [b, c]].into_iter().filter(|_| !server.has_imported);
                let imported =
                    quorums.map(|sources| self.import(server, sources, forged_record, state.epoch));
                for next_server in imported.chain([self.store(server, forged_record)]) {
                    let mut next = state.clone();
                    next.new[index] = next_server;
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
        vec![Property::always(PROOF_SURVIVES, |_, state: &State| {
            state.old.iter().filter(|server| server.has_loose_proof || server.record == Some(PROOF)).count()
                > 1
        })]
    }
}

#[test]
fn forged_erasures_cost_no_proof() {
    TrustsAnyCertificate::Nowhere.checker().spawn_dfs().join().assert_properties();
    for mutation in [TrustsAnyCertificate::Import, TrustsAnyCertificate::Closing, TrustsAnyCertificate::Store]
    {
        assert!(mutation.checker().spawn_dfs().join().discovery(PROOF_SURVIVES).is_some(), "{mutation:?}");
    }
}
