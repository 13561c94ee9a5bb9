//! The rollback check: after a start, this member asks the others for its latest signature before it signs.

use fairpost_proto::cose::Signed;
use fairpost_proto::ids::KeyId;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::voting_round::RoundChangeStatement;
use tracing::{error, info, warn};

use super::{DurableWrite, OutgoingMessage, SigningDisabledError, SigningEngine, Storage};
use crate::messages::signer::signed_by;
use crate::signing::persistent_state::SigningState;
use crate::signing::rollback_detection::{self, SignedMessageWithCounter};
use crate::signing::{metrics, safety_rules};

/// The signing state before any member has answered the rollback check.
pub(super) fn initial_state(state: SigningState, quorum: Quorum) -> SigningState {
    match state {
        // No member has reported a signature yet, so the value of this member's counter does not matter.
        SigningState::Enabled => safety_rules::check_rollback(0, &[], quorum),
        disabled => disabled,
    }
}

impl<F: Storage> SigningEngine<F> {
    pub const fn state(&self) -> &SigningState {
        &self.state
    }

    pub fn may_sign(&self) -> bool {
        self.state == SigningState::Enabled
    }

    pub const fn is_checking_rollback(&self) -> bool {
        matches!(self.state, SigningState::CheckingRollback { .. })
    }

    /// Fails unless this member may sign.
    pub(crate) fn check_may_sign(&self) -> Result<(), SigningDisabledError> {
        self.state.problem().map_or(Ok(()), |problem| Err(SigningDisabledError(problem)))
    }

    /// Handles the unlocking of the key share: if it was locked, the rollback check runs as it does after a start.
    pub fn on_share_unlocked(&mut self) {
        if self.state == SigningState::Locked {
            self.reported_counters.clear();
            self.state = initial_state(SigningState::Enabled, self.stored_state.member.view.quorum());
            metrics::set_share_usable(self.may_sign());
            info!(
                "the key share was unlocked: checking with the other members for a disk rollback before signing"
            );
        }
    }

    /// Disables signing because the key share is being locked.
    pub fn lock(&mut self) -> Result<(), SigningDisabledError> {
        if !matches!(
            self.state,
            SigningState::Enabled | SigningState::CheckingRollback { .. } | SigningState::Locked
        ) {
            return self.check_may_sign();
        }
        self.state = SigningState::Locked;
        metrics::set_share_usable(false);
        warn!("the key share was locked: this server still answers, but does not sign until it is unlocked");
        Ok(())
    }

    /// Handles a member's reply to the rollback check, which has the latest message that it has seen this server sign.
    /// Returns `true` if this reply enables signing.
    pub fn on_rollback_reply(
        &mut self,
        member: u16,
        latest_message: Option<&[u8]>,
    ) -> Result<bool, F::Error> {
        let reported_counter = latest_message.map_or(0, |bytes| self.verified_counter(member, bytes));
        let own_counter = self.stored_state.storage().signature_counter()?;
        self.reported_counters.insert(member, reported_counter);
        let reported_counters: Vec<u64> = self.reported_counters.values().copied().collect();
        let state = safety_rules::check_rollback(
            own_counter,
            &reported_counters,
            self.stored_state.member.view.quorum(),
        );
        if let SigningState::RolledBack { own_counter, reported_counter: highest_counter } = state {
            self.mark_rolled_back(own_counter, highest_counter);
            return Ok(false);
        }
        if !self.is_checking_rollback() {
            return Ok(false);
        }
        self.state = state;
        if self.may_sign() {
            metrics::set_share_usable(true);
            info!(
                own = own_counter,
                "rollback check passed: this server's data is not an outdated copy, so this server votes and signs"
            );
        }
        Ok(self.may_sign())
    }

    /// The signature counter in the message that `member` has returned; 0 if this server did not sign that message.
    fn verified_counter(&self, member: u16, bytes: &[u8]) -> u64 {
        let (view, own_key) = (&self.stored_state.member.view, self.stored_state.member.key());
        let parsed = SignedMessageWithCounter::parse(bytes).map_err(rollback_detection::Error::from);
        match parsed.and_then(|message| message.check(view, own_key)) {
            Ok(counter) => counter,
            Err(problem) => {
                warn!(member, %problem, "disk rollback check: asked a member for the last message that this \
                    server signed, and got an invalid one; ignoring it");
                0
            }
        }
    }

    /// Records a statement for its author's rollback check, if its signature is valid.
    pub fn record_statement(&mut self, statement: &Signed<RoundChangeStatement>) -> Result<(), F::Error> {
        if signed_by(&self.stored_state.member.view, statement).is_err() {
            return Ok(());
        }
        self.record_signature(*statement.signer(), statement.payload().number, statement.bytes())
    }

    /// Records a verified message for its signer's rollback check. If this server signed it, with a `number` beyond its
    /// stored counter, this server was rolled back.
    pub(crate) fn record_signature(
        &mut self,
        signer: KeyId,
        number: u64,
        bytes: &[u8],
    ) -> Result<(), F::Error> {
        if signer != self.stored_state.member.key() {
            self.messages.push(OutgoingMessage::RecordSignature {
                signer,
                signature_number: number,
                bytes: bytes.to_vec(),
            });
            return Ok(());
        }
        let own_counter = self.stored_state.storage().signature_counter()?;
        if number > own_counter {
            self.mark_rolled_back(own_counter, number);
        }
        Ok(())
    }

    /// Disables signing for good, also across restarts, because this server's data was rolled back. `StateLost` keeps
    /// it out of elections, since its Raft log may have lost votes and entries too.
    fn mark_rolled_back(&mut self, own_counter: u64, reported_counter: u64) {
        if !matches!(
            self.state,
            SigningState::Enabled | SigningState::CheckingRollback { .. } | SigningState::Locked
        ) {
            return;
        }
        self.state = SigningState::RolledBack { own_counter, reported_counter };
        self.writes.push_back(DurableWrite::RolledBack { own_counter, reported_counter });
        self.messages.push(OutgoingMessage::StateLost);
        metrics::set_share_usable(false);
        error!(
            own = own_counter,
            found = reported_counter,
            "this server's data was rolled back: a member has a newer signature from it than its own records; it \
             still answers, but does not sign"
        );
    }
}
