//! In-memory key ceremonies for this module's tests.

use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::key_ceremony::{Action, Ceremony, MemberSecrets, Message, Transcript};
use fairpost_proto::os_rng;
use fairpost_proto::proposal_approval::ApprovedProposal;

use super::state_machine::State;
use crate::testing::TestSigners;

/// Returns the initial state of a ceremony among the world's members, for a proposal called `name`.
pub(crate) fn state(world: &TestSigners, name: &str) -> State {
    let proposal = Proposal::new(name, world.view.constitution().draft()).unwrap();
    let ceremony = Ceremony::new(proposal.clone());
    State { ceremony, transcript: Transcript::new(ApprovedProposal::new(proposal)) }
}

fn apply_if_valid(state: &mut State, message: &[u8]) {
    let message = Message::parse(message).unwrap();
    if state.ceremony.apply(&message).is_ok() {
        state.transcript.push(message);
    }
}

/// Starts a new attempt with all four members. Returns the message that starts it.
pub(crate) fn begin(state: &mut State, world: &TestSigners) -> Vec<u8> {
    let (begin, key) = (state.ceremony.begin(vec![0, 1, 2, 3]), &world.identities[0]);
    let message = Signed::sign(begin, key_id(&key.verifying_key()), key).bytes().to_vec();
    apply_if_valid(state, &message);
    message
}

/// Runs the current attempt to completion. Returns each member's secrets.
pub(super) fn finish(state: &mut State, world: &TestSigners) -> Vec<MemberSecrets> {
    let mut all_secrets: Vec<Option<MemberSecrets>> = vec![None; world.identities.len()];
    while state.ceremony.outcome().is_none_or(|outcome| outcome.token.is_none()) {
        for (key, secrets) in world.identities.iter().zip(&mut all_secrets) {
            for action in state.ceremony.next(key, secrets.as_ref(), &mut os_rng()).unwrap() {
                match action {
                    Action::Keep(new) => *secrets = Some(new),
                    Action::Erase => *secrets = None,
                    Action::Send(message) => apply_if_valid(state, &message),
                }
            }
        }
    }
    all_secrets.into_iter().flatten().collect()
}
