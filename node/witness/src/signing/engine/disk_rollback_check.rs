//! The rollback check: after a start, this member asks the others for its latest signature before it signs.

use fairpost_proto::cose::Signed;
use fairpost_proto::ids::KeyId;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::voting_round::RoundChangeStatement;
use tracing::{error, info, warn};

use super::{DurableWrite, LOG, OutgoingMessage, SigningDisabledError, SigningEngine, Storage};
use crate::messages::signer::signed_by;
use crate::signing::persistent_state::SigningState;
use crate::signing::rollback_detection::{self, SignedMessageWithCounter};
use crate::signing::{metrics, safety_rules};

/// The signing state before any member has answered the rollback check.
pub(super) fn begin(state: SigningState, quorum: Quorum) -> SigningState {
    match state {
        // Nothing told is nothing newer.
        SigningState::Open => safety_rules::start(0, &[], quorum),
        closed => closed,
    }
}

impl<F: Storage> SigningEngine<F> {
    pub const fn state(&self) -> &SigningState {
        &self.state
    }

    pub fn may_sign(&self) -> bool {
        self.state == SigningState::Open
    }

    /// Whether the rollback check is still in progress.
    pub const fn is_waiting(&self) -> bool {
        matches!(self.state, SigningState::Waits { .. })
    }

    /// Fails unless this member may sign.
    pub fn check_open(&self) -> Result<(), SigningDisabledError> {
        self.state.problem().map_or(Ok(()), |problem| Err(SigningDisabledError(problem)))
    }

    /// Handles the unlocking of the key share: if it was locked, the rollback check runs as it does after a start.
    pub fn unlocked(&mut self) {
        if self.state == SigningState::Locked {
            self.told.clear();
            self.state = begin(SigningState::Open, self.past.member.view.quorum());
            metrics::share_usable(self.may_sign());
            info!(
                target: LOG,
                "the key share was unlocked: checking with the other members for a disk rollback before signing"
            );
        }
    }

    /// Disables signing because the key share is being locked.
    pub fn lock(&mut self) -> Result<(), SigningDisabledError> {
        if !matches!(self.state, SigningState::Open | SigningState::Waits { .. } | SigningState::Locked) {
            return self.check_open();
        }
        self.state = SigningState::Locked;
        metrics::share_usable(false);
        warn!(target: LOG, "the key share was locked: this server still answers, but does not sign until it is unlocked");
        Ok(())
    }

    /// Handles a member's reply to the rollback check. Returns `true` if this reply enables signing.
    pub fn hear(&mut self, member: u16, newest: Option<&[u8]>) -> Result<bool, F::Error> {
        let number = newest.map_or(0, |bytes| self.number_of(member, bytes));
        let own = self.past.facts.number()?;
        self.told.insert(member, number);
        let told: Vec<u64> = self.told.values().copied().collect();
        let state = safety_rules::start(own, &told, self.past.member.view.quorum());
        if let SigningState::RolledBack { own, found } = state {
            self.close(own, found);
            return Ok(false);
        }
        if !self.is_waiting() {
            return Ok(false);
        }
        self.state = state;
        if self.may_sign() {
            metrics::share_usable(true);
            info!(
                target: LOG,
                own,
                "rollback check passed: this server's data is not an outdated copy, so this server votes and signs"
            );
        }
        Ok(self.may_sign())
    }

    /// The counter value in the message that a member returned; 0 if this member did not sign it.
    fn number_of(&self, member: u16, bytes: &[u8]) -> u64 {
        let (view, own) = (&self.past.member.view, self.past.member.key());
        let checked = SignedMessageWithCounter::parse(bytes).map_err(rollback_detection::Error::from);
        match checked.and_then(|object| object.check(view, own)) {
            Ok(number) => number,
            Err(problem) => {
                warn!(target: LOG, member, %problem, "disk rollback check: asked a member for the last message that this \
                    server signed, and got an invalid one; ignoring it");
                0
            }
        }
    }

    /// Records a statement for its author's rollback check, if its signature is valid.
    pub fn note_statement(&mut self, statement: &Signed<RoundChangeStatement>) -> Result<(), F::Error> {
        if signed_by(&self.past.member.view, statement).is_err() {
            return Ok(());
        }
        self.note(*statement.signer(), statement.payload().number, statement.bytes())
    }

    /// Records a verified message that a member has signed. If it is this member's own, and numbered beyond its
    /// counter, this member was rolled back.
    pub(super) fn note(&mut self, signer: KeyId, number: u64, bytes: &[u8]) -> Result<(), F::Error> {
        if signer != self.past.member.key() {
            self.messages.push(OutgoingMessage::Note { signer, number, bytes: bytes.to_vec() });
            return Ok(());
        }
        let own = self.past.facts.number()?;
        if number > own {
            self.close(own, number);
        }
        Ok(())
    }

    /// This member was rolled back: it signs nothing from now on, also after a restart.
    fn close(&mut self, own: u64, found: u64) {
        if !matches!(self.state, SigningState::Open | SigningState::Waits { .. } | SigningState::Locked) {
            return;
        }
        self.state = SigningState::RolledBack { own, found };
        self.writes.push_back(DurableWrite::RolledBack { own, found });
        self.messages.push(OutgoingMessage::SetBack);
        metrics::share_usable(false);
        error!(
            target: LOG,
            own,
            found,
            "this server's data was rolled back: a member has a newer signature from it than its own records; it \
             still answers, but does not sign"
        );
    }
}
