//! The key ceremony: the distributed key generation (DKG) by which the members of a proposal create the cluster's key,
//! so that nobody ever holds it.
//!
//! # Specification
//!
//! Distributed key generation after Pedersen (1991), with the symmetric bivariate polynomials that
//! [`crate::threshold_signing`] describes, over a log that delivers the same messages to everybody in the same order.
//! Each message is a COSE_Sign1 with its own type, and is bound to the [proposal](crate::bootstrap_proposal), to the
//! attempt's number, and to the message that began the attempt.
//!
//! 1. **Begin.** An operator of the proposal (any member, if it names no operators) starts an attempt and names the
//!    participants: at least `q + f` members. It replaces the previous attempt, whose keys and dealings become void.
//!    Its number is higher, but need not be the next, because a member may have missed begin messages.
//! 2. **Join.** Each participant publishes an X25519 key for this attempt only. All participants must join.
//! 3. **Deal.** Participants draw a polynomial of degree `q - 1` and publish the commitment, with each participant's
//!    row encrypted to its one-time key. The step waits for dealings from all but `f` participants, and later dealings
//!    are rejected.
//! 4. **Report.** Each participant decrypts its rows and checks them against the commitments. It complains about the
//!    dealings for which it has no valid row, and confirms the others. A dealer publishes (*opens*) the row of whoever
//!    complains, for at most `f` complaints. A dealing with more complaints is excluded, as is one whose dealer opened
//!    an invalid row or dealt twice.
//! 5. **Close.** As soon as `q + f` participants have reported, and every reporter has its row of at least `f + 1`
//!    common dealings (at least 2, if there are two or more members), these dealings are the **qualified set**.
//! 6. **Sign.** A participant that has its row of each qualified dealing signs their digest. With `q + f` signatures
//!    the key is fixed: the sum of the qualified commitments. The proposal with that commitment is the genesis. No
//!    other attempt begins from then on.
//! 7. **Prove.** Each participant publishes its share of the token over the genesis. With `q + f` valid shares the
//!    ceremony is done.
//!
//! Why `q + f` and not, as in the literature, `2f + 1`: the key has degree `q - 1`, so `q` *honest* members must hold
//! shares, and `f` of those who claim to may be Byzantine. At `n = 3f + 1` and `3f + 2` that requires every member.
//!
//! When a cluster's members change, their shares of the existing key are generated in the same way: [`Resharing`].
//!
//! Each participant may send one message of each kind, and one opening for each row. The first one counts, and a
//! conflicting second one proves that its author is faulty.
//!
//! # Relies on
//!
//! - The log has the same order for all honest members, and is never truncated. Whoever maintains it may delay and drop
//!   messages. Even if two orders existed, honest members would sign at most one set in each attempt ([`MemberSecrets`]
//!   records what they sent), and at most one of two sets can have `q + f` signatures: the result is no key rather than
//!   two.
//! - A member stores its secrets durably before it sends the messages that follow, and destroys them at the end.
//! - The operators agreed to the proposal: that is checked before a [`Ceremony`] exists.
//! - At most `f` members are compromised. Discrete logarithms in G1 are hard, and HPKE and Ed25519 are secure.
//!
//! # Guarantees
//!
//! - The state is a function of the log: whoever applies the same messages has the same state, and a message that is
//!   refused changes nothing ([`Ceremony::apply`]; tests `refused_messages_change_nothing`,
//!   `replaying_the_log_gives_the_same_state`).
//! - If the ceremony completes, each honest participant with all of its rows has a share that matches the genesis, and
//!   any `q` of them can create the token. Compromised members and readers of the log together know fewer than `q`
//!   points of the key's polynomial: at most the `f` of those members (tests in `tests/`).
//! - A proposal gets at most one genesis with a token, even if members see different logs: a token requires the shares
//!   of `q` honest members, and a member that has published its share takes part in no other attempt, whatever its log
//!   says (tests `once_the_key_is_fixed_no_other_attempt_begins`,
//!   `a_member_that_sent_its_proof_joins_no_other_attempt`).
//! - An honest member is never blamed, wherever it crashes, because it resends the same bytes ([`Ceremony::next`]; test
//!   `members_may_crash_at_every_step`).
//! - A member that deals, opens, signs or proves incorrectly is reported with the messages that prove it, and a silent
//!   member is listed as awaited ([`Ceremony::progress`]; tests in `tests/rogues.rs`).
//! - Compromised members can bias the key, as in every protocol of this kind (Gennaro, Jarecki, Krawczyk, Rabin, 2007),
//!   by deciding late which dealings qualify. For BLS signatures that does not help a forger (Bacho and Loss, 2022).

mod attempt;
mod member;
mod message;
mod plan;
mod progress;
mod rejection;
mod resharing;
mod secrets;
#[cfg(test)]
mod tests;
mod transcript;

use attempt::Attempt;
pub use member::{Action, MemberError};
pub use message::{
    AcceptedDealersVote, AttemptContext, BeginAttempt, DisputedShareReveal, JoinAttempt, KeyShareDealing,
    KeyShareProof, Kind, Message, ShareCheckReport,
};
use plan::{GeneratedKey, KeyGenerationPlan};
pub use progress::{
    AttemptFailure, AwaitedMessage, BadShareComplaint, KeyGenerationProgress, Misbehavior, MisbehaviorKind,
    Step,
};
pub use rejection::MessageRejection;
pub use resharing::{NewShares, NewSharesError, Resharing, ResharingTranscript};
pub use secrets::{Error, MemberSecrets};
pub use transcript::{Error as TranscriptError, Transcript};

use crate::cluster::bootstrap_proposal::Proposal;
use crate::cluster::cluster_config::View;
use crate::crypto::cose::{Payload, Signed};
use crate::crypto::threshold_signing::Token;
use crate::encoding::ids::KeyId;

/// By how much an attempt's number may exceed the previous one. A gap is allowed because a member may have missed begin
/// messages, and limited so that no message can exhaust the numbers.
const MAX_ATTEMPT_GAP: u32 = 100;

/// The state of a key ceremony after the log messages applied so far.
#[derive(Clone)]
pub struct Ceremony {
    plan: KeyGenerationPlan,
    attempt: Option<Attempt>,
    misbehaviors: Vec<Misbehavior>,
}

/// The result of a ceremony.
#[derive(Clone, Copy, Debug)]
pub struct CeremonyOutput<'a> {
    /// The proposal with the key. It is final: this log cannot produce another one.
    pub genesis: &'a View,
    /// The token over the genesis, once `q + f` members have shown that their shares work. Before that the genesis is
    /// not to be used: it may never get one.
    pub token: Option<&'a Token>,
}

impl Ceremony {
    /// The ceremony for this proposal, before its first message. The proposal is one that its operators agreed to.
    pub const fn new(proposal: Proposal) -> Self {
        Self::with_plan(KeyGenerationPlan::for_new_key(proposal))
    }

    const fn with_plan(plan: KeyGenerationPlan) -> Self {
        Self { plan, attempt: None, misbehaviors: Vec::new() }
    }

    /// The proposal.
    pub const fn proposal(&self) -> &Proposal {
        &self.plan.proposal
    }

    const fn attempt(&self) -> Option<&Attempt> {
        self.attempt.as_ref()
    }

    /// Creates the begin message of the next attempt with these participants, for an operator to sign.
    pub fn begin(&self, mut participants: Vec<u16>) -> BeginAttempt {
        participants.sort_unstable();
        participants.dedup();
        BeginAttempt {
            proposal: self.plan.digest(),
            attempt: self.attempt_number().saturating_add(1),
            participants,
        }
    }

    fn attempt_number(&self) -> u32 {
        self.attempt.as_ref().map_or(0, |attempt| attempt.context.attempt)
    }

    /// Applies the next message of the log. A message that proves its author faulty is also accepted, and is recorded
    /// in [`KeyGenerationProgress::misdeeds`].
    ///
    /// # Errors
    ///
    /// [`MessageRejection`]: the message changes nothing.
    pub fn apply(&mut self, message: &Message) -> Result<(), MessageRejection> {
        let (author, offence) = match message {
            Message::Begin(signed) => return self.apply_begin(signed),
            Message::Join(signed) => {
                self.verify_and_apply(signed, &signed.payload().context, Attempt::apply_join)?
            }
            Message::Dealing(signed) => {
                self.verify_and_apply(signed, &signed.payload().context, Attempt::apply_dealing)?
            }
            Message::Report(signed) => {
                self.verify_and_apply(signed, &signed.payload().context, Attempt::apply_report)?
            }
            Message::Opening(signed) => {
                self.verify_and_apply(signed, &signed.payload().context, Attempt::apply_reveal)?
            }
            Message::Qualified(signed) => {
                self.verify_and_apply(signed, &signed.payload().context, Attempt::apply_vote)?
            }
            Message::Proof(signed) => {
                self.verify_and_apply(signed, &signed.payload().context, Attempt::apply_proof)?
            }
        };
        let attempt = self.attempt_number();
        self.misbehaviors.extend(offence.map(|offence| Misbehavior { attempt, member: author, offence }));
        Ok(())
    }

    /// Starts a new attempt, if the message is authorized, has a higher attempt number and names enough participants.
    fn apply_begin(&mut self, signed: &Signed<BeginAttempt>) -> Result<(), MessageRejection> {
        let BeginAttempt { proposal, attempt: found, participants } = signed.payload();
        self.plan.check_digest(*proposal)?;
        let last_attempt = self.attempt_number();
        if let Some(attempt) = self.attempt.as_ref().filter(|attempt| attempt.generated_key.is_some()) {
            return Err(self.plan.refuse_begin(last_attempt, attempt.token.is_some()));
        }
        if !(1..=MAX_ATTEMPT_GAP).contains(&found.saturating_sub(last_attempt)) {
            return Err(MessageRejection::Number { expected: last_attempt.saturating_add(1), found: *found });
        }
        let members = self.proposal().members().len();
        if let Some(found) = participants.iter().find(|index| usize::from(**index) >= members) {
            return Err(MessageRejection::NoMember { members, found: *found });
        }
        let (needed, found) = (self.plan.min_participants(), participants.len());
        if found < needed {
            return Err(MessageRejection::TooFew { needed, found });
        }
        let dealers = participants.iter().filter(|member| self.plan.may_deal(**member)).count();
        let (needed, found) = (self.plan.min_dealings(), dealers);
        if found < needed {
            return Err(MessageRejection::TooFewDealers { needed, found });
        }
        signed.verify(&self.plan.initiator_key(*signed.signer())?)?;
        self.attempt = Some(Attempt::new(signed));
        Ok(())
    }

    /// Checks that a message refers to the running attempt's begin message (else `Begun`) and is signed by a
    /// participant (else `Stranger`), and passes it to `apply`.
    fn verify_and_apply<P: Payload<Signer = KeyId>>(
        &mut self,
        signed: &Signed<P>,
        context: &AttemptContext,
        apply: impl FnOnce(&mut Attempt, &KeyGenerationPlan, u16, &Signed<P>) -> attempt::MessageCheckResult,
    ) -> Result<(u16, Option<MisbehaviorKind>), MessageRejection> {
        self.plan.check_digest(context.proposal)?;
        let (expected, found) = (self.attempt_number(), context.attempt);
        let Some(attempt) = self.attempt.as_mut().filter(|_| expected == found) else {
            return Err(MessageRejection::Attempt { expected, found });
        };
        let (expected, found) = (attempt.context.begin, context.begin);
        if expected != found {
            return Err(MessageRejection::Begun { expected, found });
        }
        let found = *signed.signer();
        let author =
            self.plan.proposal.index_of(found).filter(|index| attempt.participant_index(*index).is_some());
        let Some((author, (member, _))) =
            author.and_then(|author| Some((author, self.plan.proposal.member(author)?)))
        else {
            return Err(MessageRejection::Stranger { attempt: context.attempt, found });
        };
        signed.verify(&member.identity)?;
        Ok((author, apply(attempt, &self.plan, author, signed)?))
    }

    /// The indices of the members that take part in the running attempt.
    pub fn participants(&self) -> &[u16] {
        self.attempt.as_ref().map_or(&[], |attempt| &attempt.participants)
    }

    /// The ceremony's progress, for display to operators. `dead` says why the attempt can no longer finish.
    pub fn progress(&self) -> KeyGenerationProgress {
        let misbehaviors = self.misbehaviors.clone();
        let Some(attempt) = &self.attempt else {
            let (step, awaited, complaints) = (Step::NotBegun, Vec::new(), Vec::new());
            return KeyGenerationProgress {
                attempt: 0,
                step,
                missing: 0,
                awaited,
                dead: None,
                misdeeds: misbehaviors,
                complaints,
            };
        };
        let (awaited, missing_message_count) = attempt.awaited_messages(&self.plan);
        KeyGenerationProgress {
            attempt: attempt.context.attempt,
            step: attempt.step(),
            missing: missing_message_count,
            awaited,
            dead: attempt.failure(&self.plan),
            misdeeds: misbehaviors,
            complaints: attempt.complaints(),
        }
    }

    /// The result, once the key is fixed.
    pub fn outcome(&self) -> Option<CeremonyOutput<'_>> {
        let attempt = self.attempt.as_ref()?;
        let Ok(GeneratedKey::Genesis(genesis)) = attempt.generated_key.as_ref()? else { return None };
        Some(CeremonyOutput { genesis, token: attempt.token.as_ref() })
    }
}
