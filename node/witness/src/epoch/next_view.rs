//! Ends this server's epoch: it signs the next view and the time at which that begins.
//!
//! # Specification
//!
//! - The start time is later than everything that the signer has voted for, and than its own epoch's boundary. From
//!   level 4 on it also lies shortly ahead of the signer's clock: asked for another, the member signs its own proposal.
//! - Each member signs only one next view, and then asks the other members to sign it too. It must show them the
//!   operator's own `epoch-start`, because a Byzantine member could otherwise have each member sign a different view,
//!   or below level 4 a different start.
//! - If the start time has already passed, the members agree on a later one. Each member observes the earliest start
//!   that it has signed.
//! - A member signs no change that was cancelled there or has expired, unless the operators have reinstated it.

use std::sync::OnceLock;

use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch::EpochStart;
use fairpost_proto::feature_level::FeatureLevel;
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
const LATEST: Span = Span::from_seconds(3600);

/// Why this server does not sign the next view.
#[derive(Debug, thiserror::Error)]
pub enum Error<D, W> {
    #[error("{problem}")]
    Malformed { field: &'static str, problem: String },
    #[error("this server has not signed a new cluster configuration")]
    Nothing,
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
         between {from} and {until}"
    )]
    Start { found: Timestamp, from: Timestamp, until: Timestamp },
    #[error(
        "this server may have voted on a mail that is dated {0}, so the next epoch cannot start before then"
    )]
    LaterMail(Timestamp),
    #[error(transparent)]
    Files(D),
    #[error(transparent)]
    Witness(W),
}

/// The next view as signed by this server, and its start time.
#[derive(Clone)]
pub struct SignedNextConfig {
    pub view: View,
    pub from: Timestamp,
}

/// A view with the cluster's threshold signature, and its start time.
#[derive(Clone)]
pub struct ClusterSignedConfig {
    pub trust: Trust,
    /// The proof of the start time: a quorum's signatures, or, after a disaster recovery, the approved reconfiguration.
    pub starts: Vec<u8>,
    /// After a disaster recovery, a member postpones this to its own [`start_after_loss`].
    pub from: Timestamp,
}

impl ClusterSignedConfig {
    /// Pairs the newest view of `trust` with the start time that `starts` proves.
    ///
    /// # Errors
    ///
    /// If the view has no predecessor, or `starts` does not verify.
    pub fn new(trust: Trust, starts: Vec<u8>) -> Result<Self, epoch::Error> {
        let from = epoch::begins(&trust, &starts)?;
        Ok(Self { trust, starts, from })
    }

    /// Whether this view ends the newest epoch of `own`, whose members then freeze and erase their key shares.
    pub fn follows(&self, own: &Trust) -> bool {
        self.trust.continues(own) && self.trust.view().epoch() == own.view().epoch() + 1
    }

    /// The latest time at which an exchange of the previous epoch can expire.
    pub fn last_deadline_before(&self) -> Timestamp {
        epoch::last_deadline(self.trust.view(), self.from)
    }

    /// Whether the previous epoch hands over by state transfer (closings) instead of claims.
    pub fn has_closings(&self) -> bool {
        self.trust.view().level() >= FeatureLevel::FOURTH && !self.is_after_loss()
    }

    /// Whether this epoch results from a disaster recovery, in which the previous epoch's servers were lost.
    pub fn is_after_loss(&self) -> bool {
        epoch::is_after_loss(&self.starts)
    }
}

/// An unverified request for a next view.
pub struct ProposedView {
    change: ApprovedChange,
    shares: NewShares,
    /// The size and root of the ending epoch's log.
    log: (u64, Digest),
    /// Set once the shares are verified, which takes a pairing for each member.
    view: OnceLock<View>,
}

impl ProposedView {
    pub const fn new(change: ApprovedChange, shares: NewShares, log: (u64, Digest)) -> Self {
        Self { change, shares, log, view: OnceLock::new() }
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
    fn successor(&self) -> Result<Option<SignedNextConfig>, Self::Error>;
    /// Returns once the choice is synced.
    fn put_successor(&self, successor: &SignedNextConfig) -> Result<(), Self::Error>;
}

type Failure<D, F> = Error<<D as NextViewStore>::Error, <F as Storage>::Error>;

pub struct NextViewRules<'a, D, F> {
    pub trust: &'a Trust,
    pub files: &'a D,
    pub past: &'a SignedMessageRebuilder<F>,
    pub clock: &'a dyn Fn() -> Timestamp,
}

impl<D: NextViewStore, F: Storage> NextViewRules<'_, D, F> {
    /// The view that this server has chosen, if any, starting at `from` if it may sign that.
    pub fn chosen(&self, from: Option<Timestamp>) -> Result<Option<Permit<SignedNextConfig>>, Failure<D, F>> {
        let _choosing = self.past.facts.tenure().choosing.lock();
        let signed = self.files.successor().map_err(Error::Files)?;
        signed.map(|signed| self.move_start(signed, from).map(Permit::new)).transpose()
    }

    /// Chooses the next view, irrevocably. If this server has already chosen one, returns that view whatever is
    /// requested.
    ///
    /// From then on this server votes for no mail that is created after the next epoch has begun. Everything that it
    /// has voted for so far was created earlier. Below level 4 the others cannot move a start that has passed, so a
    /// late server signs it unless it has voted for anything later.
    ///
    /// # Errors
    ///
    /// If the reconfiguration is not approved, its timing is out of range, or the disk fails. No signature is
    /// released then, but after a disk failure the server may already be committed to this view.
    pub fn choose(
        &self,
        asked: &ProposedView,
        from: Timestamp,
        requester: Requester<'_>,
    ) -> Result<Permit<SignedNextConfig>, Failure<D, F>> {
        let (trust, tenure) = (self.trust, self.past.facts.tenure());
        let _choosing = tenure.choosing.lock();
        if let Some(signed) = self.files.successor().map_err(Error::Files)? {
            return self.move_start(signed, Some(from)).map(Permit::new);
        }
        let change = asked.change.agreed(trust)?;
        let is_reinstated = self.files.is_reinstated(change.digest()).map_err(Error::Files)?;
        if !is_reinstated && self.files.is_cancelled(change.digest()).map_err(Error::Files)? {
            return Err(Error::Cancelled);
        }
        let at = if is_reinstated { change.until() } else { (self.clock)() };
        change.check_now(trust, self.past.facts.level(trust.view()), at)?;
        let view = match asked.view.get() {
            Some(view) => view,
            None => {
                asked.shares.check(change, trust)?;
                let view = change.view(trust, asked.shares.commitment().clone(), asked.log.0, asked.log.1)?;
                asked.view.get_or_init(|| view)
            }
        };
        // A change leaves parts of the view open, and members that sign different views never make a quorum.
        if let Requester::Member { operator_start } = requester
            && !self.is_requested(view, from, operator_start)
        {
            return Err(Error::Unrequested);
        }
        // The next epoch must repeat a certified expiry with its time, which a verifier would then find too early.
        if view.level() >= FeatureLevel::FOURTH && view.parameters().grace > trust.view().parameters().grace {
            return Err(Error::LongerGrace);
        }
        let (window, until) = (self.window(), (self.clock)().plus(LATEST));
        let refusal = Error::Start { found: from, from: window.earliest, until };
        if from > until {
            return Err(refusal);
        }
        let is_replaced = view.level() >= FeatureLevel::FOURTH && !window.contains(from);
        let from = if is_replaced { window.proposal } else { from };
        if !self.is_after_boundary(from) || !self.stop_voting(from).map_err(Error::Witness)? {
            return Err(self
                .later_mail(window.earliest)
                .map_err(Error::Witness)?
                .map_or(refusal, Error::LaterMail));
        }
        let successor = SignedNextConfig { view: view.clone(), from };
        if let Err(error) = self.files.put_successor(&successor) {
            // What fails can have left the file all the same: then this server has given its word, and keeps it.
            if let Ok(None) = self.files.successor() {
                tenure.cancel_end();
            }
            return Err(Error::Files(error));
        }
        Ok(Permit::new(successor))
    }

    /// The date of a stored mail or start that keeps the next epoch from starting soon. Only a wrong clock leaves one.
    pub fn not_before(&self) -> Result<Option<Timestamp>, Failure<D, F>> {
        let boundary = self.past.facts.tenure().boundary().filter(|it| *it > (self.clock)().plus(LATEST));
        Ok(self.later_mail(self.window().earliest).map_err(Error::Witness)?.max(boundary))
    }

    /// The view that this server has signed, with the requested start time if it may sign that too.
    ///
    /// Otherwise a reconfiguration would hang if the quorum needed a member that had voted since the first start time.
    /// Claims need a single boundary between epochs, so this requires level 4.
    fn move_start(
        &self,
        signed: SignedNextConfig,
        from: Option<Timestamp>,
    ) -> Result<SignedNextConfig, Failure<D, F>> {
        let window = self.window();
        // Versions before 0.4.0 may have stored a start that must not be signed again.
        let replacement = (!self.is_after_boundary(signed.from)).then_some(window.proposal);
        let from = from.filter(|from| window.contains(*from)).or(replacement);
        let Some(from) = from.filter(|_| signed.view.level() >= FeatureLevel::FOURTH) else {
            return Ok(signed);
        };
        let moved = SignedNextConfig { view: signed.view, from };
        // "Nothing after this time" implies the same of a later one. An earlier one is a new promise.
        if from < signed.from {
            if self.past.facts.tenure().ends().is_some_and(|end| end.is_agreed) {
                return Ok(SignedNextConfig { from: signed.from, ..moved });
            }
            self.past.facts.tenure().end(EpochEndTime { with: from, is_agreed: false });
            if self.has_voted_since(from).map_err(Error::Witness)? {
                self.past.facts.tenure().end(EpochEndTime { with: signed.from, is_agreed: false });
                return Ok(SignedNextConfig { from: signed.from, ..moved });
            }
            self.files.put_successor(&moved).map_err(Error::Files)?;
        }
        Ok(moved)
    }

    /// Whether this shows that an operator wants this view, and this start if it cannot be moved afterwards.
    fn is_requested(&self, view: &View, from: Timestamp, operator_start: &[u8]) -> bool {
        let operators = &self.trust.view().constitution().operators;
        let can_move = view.level() >= FeatureLevel::FOURTH;
        let is_shown = Signed::<EpochStart>::parse(operator_start).is_ok_and(|start| {
            start.payload().view == view.digest()
                && (can_move || start.payload().from == from)
                && operators.iter().any(|key| start.verify(key).is_ok())
        });
        is_shown || !can_move && operators.is_empty()
    }

    fn window(&self) -> StartWindow {
        StartWindow::new(
            (self.clock)(),
            self.trust.view().parameters().skew,
            self.past.facts.tenure().boundary(),
        )
    }

    fn is_after_boundary(&self, from: Timestamp) -> bool {
        self.past.facts.tenure().boundary().is_none_or(|boundary| from > boundary)
    }

    fn later_mail(&self, from: Timestamp) -> Result<Option<Timestamp>, F::Error> {
        self.past.latest_creation(from, self.trust.view().parameters().skew)
    }

    /// Reads the store whatever the clock says, since that may have been set back. A start ahead of the clock only
    /// excuses a ledger that has shrunk, with which a Byzantine leader could otherwise block its own replacement.
    fn has_voted_since(&self, from: Timestamp) -> Result<bool, F::Error> {
        let skew = self.trust.view().parameters().skew;
        if is_in_time(from, (self.clock)(), skew) {
            return Ok(self.later_mail(from)?.is_some());
        }
        self.past.has_any_since(from, skew)
    }

    /// Stops this server from voting for mails created after `from`. Returns `false` if it may already have done so.
    fn stop_voting(&self, from: Timestamp) -> Result<bool, F::Error> {
        let tenure = self.past.facts.tenure();
        if self.has_voted_since(from)? {
            return Ok(false);
        }
        tenure.end(EpochEndTime { with: from, is_agreed: false });
        // What was voted for just before is in the ledger by now.
        let has_voted = self.has_voted_since(from)?;
        if has_voted {
            tenure.cancel_end();
        }
        Ok(!has_voted)
    }
}

impl Permit<SignedNextConfig> {
    /// The permit for the promise to decide nothing that is created after the start.
    pub fn start(&self) -> Permit<EpochStart> {
        Permit::new(EpochStart::new(&self.subject().view, self.subject().from))
    }
}

impl<F: Storage> SigningEngine<F> {
    /// The permit for this member's share of the next view's token.
    pub fn release_view(&self, next: &Permit<SignedNextConfig>) -> Result<Permit<Message>, F::Error> {
        self.check_open()?;
        Ok(Permit::new(next.subject().view.message()))
    }
}
