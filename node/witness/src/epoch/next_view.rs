//! Ends this server's epoch: it signs the next view and the time at which that begins.
//!
//! # Specification
//!
//! - The start time is later than everything that the signer has voted for, and than its own epoch's boundary. It also
//!   lies shortly ahead of the signer's clock: asked for another, the member signs its own proposal.
//! - Each member signs only one next view, and then asks the other members to sign it too. It must show them the
//!   operator's own `epoch-start`, because a Byzantine member could otherwise have each member sign a different view.
//! - If the start time has already passed, the members agree on a later one. Each member observes the earliest start
//!   that it has signed.
//! - A member signs no change that was cancelled there or has expired, unless the operators have reinstated it.

use std::sync::OnceLock;

use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch::EpochStart;
use fairpost_proto::ids::{Digest, Span, Timestamp};
use fairpost_proto::key_ceremony::{NewShares, NewSharesError};
use fairpost_proto::threshold_signing::Message;
use fairpost_proto::trust::Trust;
use fairpost_proto::{config_change, epoch};

use super::start::StartWindow;
pub use super::start::{is_in_time, next_start, start_after_loss};
use crate::epoch::tenure::EpochEndTime;
use crate::keys::Permit;
use crate::signing::engine::{SignedMessageRebuilder, SigningEngine, Storage};

/// A request for a start that is further ahead is refused.
const MAX_START_DELAY: Span = Span::from_seconds(3600);

/// Why this server does not sign the next view.
#[derive(Debug, thiserror::Error)]
pub enum Error<D, W> {
    #[error("{problem}")]
    Malformed { field: &'static str, problem: String },
    #[error("this server has not signed a new cluster configuration")]
    NoStoredChoice,
    #[error(transparent)]
    Change(#[from] config_change::Error),
    #[error("no operator has requested this new cluster configuration")]
    Unrequested,
    #[error(
        "a reconfiguration cannot lengthen the grace period: mails that are just expiring would never get a proof"
    )]
    LongerGrace,
    #[error("an operator has cancelled this reconfiguration")]
    Cancelled,
    #[error(transparent)]
    Shares(#[from] NewSharesError),
    #[error(
        "the new cluster configuration would take effect at {found}, but by this server's clock that time must be \
         between {earliest} and {latest}"
    )]
    Start { found: Timestamp, earliest: Timestamp, latest: Timestamp },
    #[error(
        "this server may have voted on a mail that is dated {0}, so the next epoch cannot start before then"
    )]
    LaterMail(Timestamp),
    #[error(transparent)]
    Store(D),
    #[error(transparent)]
    Witness(W),
}

/// The next view as signed by this server, and its start time.
#[derive(Clone)]
pub struct SignedNextConfig {
    pub view: View,
    pub starts_at: Timestamp,
}

/// A view with the cluster's threshold signature, and its start time.
#[derive(Clone)]
pub struct ClusterSignedConfig {
    pub trust: Trust,
    /// A quorum's signatures, or, after a disaster recovery, the approved reconfiguration.
    pub start_proof: Vec<u8>,
    /// After a disaster recovery, a member postpones this to its own [`start_after_loss`].
    pub starts_at: Timestamp,
}

impl ClusterSignedConfig {
    /// Pairs the newest view of `trust` with the start time that `start_proof` proves.
    ///
    /// # Errors
    ///
    /// If the view has no predecessor, or `start_proof` does not verify.
    pub fn new(trust: Trust, start_proof: Vec<u8>) -> Result<Self, epoch::Error> {
        let starts_at = epoch::begins(&trust, &start_proof)?;
        Ok(Self { trust, start_proof, starts_at })
    }

    /// Whether this view ends the newest epoch of `own_trust`, whose members then freeze and erase their key shares.
    pub fn follows(&self, own_trust: &Trust) -> bool {
        self.trust.continues(own_trust) && self.trust.view().epoch() == own_trust.view().epoch() + 1
    }

    /// The latest time at which an exchange of the previous epoch can expire.
    pub fn previous_epoch_last_deadline(&self) -> Timestamp {
        epoch::last_deadline(self.trust.view(), self.starts_at)
    }

    /// Whether the previous epoch hands over by state transfer (closings), which it does unless its servers are lost.
    pub fn has_closings(&self) -> bool {
        !self.is_after_loss()
    }

    /// Whether this epoch results from a disaster recovery, in which the previous epoch's servers were lost.
    pub fn is_after_loss(&self) -> bool {
        epoch::is_after_loss(&self.start_proof)
    }
}

/// An unverified request for a next view.
pub struct ProposedView {
    change: ApprovedChange,
    shares: NewShares,
    /// The size and root of the ending epoch's log.
    log_size_and_root: (u64, Digest),
    /// Set once the shares are verified, which takes a pairing for each member.
    view: OnceLock<View>,
}

impl ProposedView {
    pub const fn new(change: ApprovedChange, shares: NewShares, log: (u64, Digest)) -> Self {
        Self { change, shares, log_size_and_root: log, view: OnceLock::new() }
    }
}

/// Who asks a member to sign the next view.
#[derive(Clone, Copy)]
pub enum Requester<'a> {
    Operator,
    Member { operator_start: &'a [u8] },
}

/// Where a member keeps its choice of the next view.
pub trait NextViewStore {
    type Error;

    fn is_cancelled(&self, change: Digest) -> Result<bool, Self::Error>;
    /// Whether a [verified](fairpost_proto::reinstatement::verify) reinstatement of this change is stored.
    fn is_reinstated(&self, change: Digest) -> Result<bool, Self::Error>;
    /// The next view that this member has chosen, if any.
    fn successor(&self) -> Result<Option<SignedNextConfig>, Self::Error>;
    /// Returns once the choice is synced.
    fn put_successor(&self, successor: &SignedNextConfig) -> Result<(), Self::Error>;
}

type Failure<D, F> = Error<<D as NextViewStore>::Error, <F as Storage>::Error>;

/// Decides which next view this member signs, and with which start.
pub struct NextViewRules<'a, D, F> {
    pub trust: &'a Trust,
    pub store: &'a D,
    pub stored_state: &'a SignedMessageRebuilder<F>,
    pub clock: &'a dyn Fn() -> Timestamp,
}

impl<D: NextViewStore, F: Storage> NextViewRules<'_, D, F> {
    /// The permit to sign the next view that this server has already chosen, if any. Its start time is `start` if the
    /// server may sign that, and otherwise the stored one.
    pub fn permit_stored_choice(
        &self,
        start: Option<Timestamp>,
    ) -> Result<Option<Permit<SignedNextConfig>>, Failure<D, F>> {
        let _guard = self.stored_state.storage().tenure().next_view_lock.lock();
        let stored_choice = self.store.successor().map_err(Error::Store)?;
        stored_choice.map(|stored_choice| self.move_start(stored_choice, start).map(Permit::new)).transpose()
    }

    /// Chooses the next view, irrevocably. If this server has already chosen one, returns that view whatever is
    /// requested.
    ///
    /// From then on this server votes for no mail that is created after the next epoch has begun. Everything that it
    /// has voted for so far was created earlier.
    ///
    /// # Errors
    ///
    /// If the reconfiguration is not approved, its timing is out of range, or the disk fails. No signature is
    /// released then, but after a disk failure the server may already be committed to this view.
    pub fn choose(
        &self,
        proposal: &ProposedView,
        start: Timestamp,
        requester: Requester<'_>,
    ) -> Result<Permit<SignedNextConfig>, Failure<D, F>> {
        let (trust, tenure) = (self.trust, self.stored_state.storage().tenure());
        let _guard = tenure.next_view_lock.lock();
        if let Some(stored_choice) = self.store.successor().map_err(Error::Store)? {
            return self.move_start(stored_choice, Some(start)).map(Permit::new);
        }
        let change = proposal.change.agreed(trust)?;
        let is_reinstated = self.store.is_reinstated(change.digest()).map_err(Error::Store)?;
        if !is_reinstated && self.store.is_cancelled(change.digest()).map_err(Error::Store)? {
            return Err(Error::Cancelled);
        }
        // A reinstated change never expires, so check it as of its last valid second.
        let check_time = if is_reinstated { change.until() } else { (self.clock)() };
        change.check_now(trust, check_time)?;
        let view = match proposal.view.get() {
            Some(view) => view,
            None => {
                proposal.shares.check(change, trust)?;
                let view = change.view(
                    trust,
                    proposal.shares.commitment().clone(),
                    proposal.log_size_and_root.0,
                    proposal.log_size_and_root.1,
                )?;
                proposal.view.get_or_init(|| view)
            }
        };
        // One change can result in several views, and members that sign different ones never make a quorum. So a
        // member's request must carry an operator's signature on this view: see `is_requested`.
        if let Requester::Member { operator_start } = requester
            && !self.is_requested(view, operator_start)
        {
            return Err(Error::Unrequested);
        }
        // The next epoch must repeat a certified expiry with its original time. With a longer grace period, verifiers
        // would reject that time as too early. Levels below 4 allowed that, and their half-signed changes must end.
        if view.level().get() >= 4 && view.parameters().grace > trust.view().parameters().grace {
            return Err(Error::LongerGrace);
        }
        let window = self.start_window();
        let latest_start = (self.clock)().plus(MAX_START_DELAY);
        let start_out_of_range =
            Error::Start { found: start, earliest: window.earliest, latest: latest_start };
        if start > latest_start {
            return Err(start_out_of_range);
        }
        let start = if window.contains(start) { start } else { window.proposal };
        if !self.is_after_boundary(start) || !self.stop_voting(start).map_err(Error::Witness)? {
            return Err(self
                .latest_mail_after(window.earliest)
                .map_err(Error::Witness)?
                .map_or(start_out_of_range, Error::LaterMail));
        }
        let next_config = SignedNextConfig { view: view.clone(), starts_at: start };
        if let Err(error) = self.store.put_successor(&next_config) {
            // A failed write may still have created the file, which then binds this server. So lift the epoch's end
            // only if the file is certainly absent.
            if let Ok(None) = self.store.successor() {
                tenure.cancel_end();
            }
            return Err(Error::Store(error));
        }
        Ok(Permit::new(next_config))
    }

    /// The date of a stored mail or boundary that lies so far ahead that the next epoch cannot start soon. Only a wrong
    /// clock causes one.
    pub fn blocking_future_date(&self) -> Result<Option<Timestamp>, Failure<D, F>> {
        let boundary = self
            .stored_state
            .storage()
            .tenure()
            .boundary()
            .filter(|boundary| *boundary > (self.clock)().plus(MAX_START_DELAY));
        Ok(self.latest_mail_after(self.start_window().earliest).map_err(Error::Witness)?.max(boundary))
    }

    /// Returns the stored choice of the next view, with its start time moved to `start` if this server may sign that
    /// too.
    ///
    /// With a fixed start, a reconfiguration would hang if the quorum needed a member that had voted on a later mail.
    fn move_start(
        &self,
        stored_choice: SignedNextConfig,
        start: Option<Timestamp>,
    ) -> Result<SignedNextConfig, Failure<D, F>> {
        let window = self.start_window();
        // Versions before 0.4.0 may have stored a start at or before the boundary, which must not be signed again.
        let replacement_start = (!self.is_after_boundary(stored_choice.starts_at)).then_some(window.proposal);
        let Some(start) = start.filter(|start| window.contains(*start)).or(replacement_start) else {
            return Ok(stored_choice);
        };
        let moved_choice = SignedNextConfig { view: stored_choice.view, starts_at: start };
        // The stored promise to vote on no mail after the start also covers any later start. An earlier start is a new
        // promise: make it the tenure's end, check it against this server's votes, and store it.
        if start < stored_choice.starts_at {
            if self.stored_state.storage().tenure().end_time().is_some_and(|end| end.is_agreed) {
                return Ok(SignedNextConfig { starts_at: stored_choice.starts_at, ..moved_choice });
            }
            self.stored_state
                .storage()
                .tenure()
                .set_end(EpochEndTime { last_creation_time: start, is_agreed: false });
            if self.has_voted_since(start).map_err(Error::Witness)? {
                self.stored_state
                    .storage()
                    .tenure()
                    .set_end(EpochEndTime { last_creation_time: stored_choice.starts_at, is_agreed: false });
                return Ok(SignedNextConfig { starts_at: stored_choice.starts_at, ..moved_choice });
            }
            self.store.put_successor(&moved_choice).map_err(Error::Store)?;
        }
        Ok(moved_choice)
    }

    /// Whether `signed_request` proves that an operator has requested this view.
    fn is_requested(&self, view: &View, signed_request: &[u8]) -> bool {
        let operators = &self.trust.view().constitution().operators;
        Signed::<EpochStart>::parse(signed_request).is_ok_and(|request| {
            request.payload().view == view.digest() && operators.iter().any(|key| request.verify(key).is_ok())
        })
    }

    fn start_window(&self) -> StartWindow {
        StartWindow::new(
            (self.clock)(),
            self.trust.view().parameters().skew,
            self.stored_state.storage().tenure().boundary(),
        )
    }

    fn is_after_boundary(&self, start: Timestamp) -> bool {
        self.stored_state.storage().tenure().boundary().is_none_or(|boundary| start > boundary)
    }

    fn latest_mail_after(&self, start: Timestamp) -> Result<Option<Timestamp>, F::Error> {
        self.stored_state.latest_creation(start, self.trust.view().parameters().skew)
    }

    /// Whether this server may have voted on a mail that was created after `start`.
    ///
    /// Always reads the store, since the clock may have been set back. A ledger that has shrunk counts as such a vote,
    /// unless `start` is safely ahead of the clock: a Byzantine leader could otherwise block its own replacement.
    fn has_voted_since(&self, start: Timestamp) -> Result<bool, F::Error> {
        let skew = self.trust.view().parameters().skew;
        if is_in_time(start, (self.clock)(), skew) {
            return Ok(self.latest_mail_after(start)?.is_some());
        }
        self.stored_state.may_have_voted_since(start, skew)
    }

    /// Stops this server from voting for mails created after `start`, by making that its tenure's end. Returns
    /// `false` if it may already have voted for such a mail.
    fn stop_voting(&self, start: Timestamp) -> Result<bool, F::Error> {
        let tenure = self.stored_state.storage().tenure();
        if self.has_voted_since(start)? {
            return Ok(false);
        }
        tenure.set_end(EpochEndTime { last_creation_time: start, is_agreed: false });
        // Check again: a vote may have raced with setting the end, and its mail is in the ledger by now.
        let has_voted = self.has_voted_since(start)?;
        if has_voted {
            tenure.cancel_end();
        }
        Ok(!has_voted)
    }
}

impl Permit<SignedNextConfig> {
    /// The permit for the promise to decide nothing that is created after the start.
    pub fn start(&self) -> Permit<EpochStart> {
        Permit::new(EpochStart::new(&self.subject().view, self.subject().starts_at))
    }
}

impl<F: Storage> SigningEngine<F> {
    /// The permit for this member's share of the next view's token.
    pub fn release_view_share(&self, next: &Permit<SignedNextConfig>) -> Result<Permit<Message>, F::Error> {
        self.check_may_sign()?;
        Ok(Permit::new(next.subject().view.message()))
    }
}
