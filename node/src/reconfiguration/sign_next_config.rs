//! Ends this server's epoch: it signs the next view and the time at which that begins.
//!
//! # Specification
//!
//! - The start time is later than everything that the signer has voted for.
//! - Each member signs only one next view, and then asks the other members to sign it too. From level 4 on it must show
//!   them the operator's own `epoch-start` for that view, because a Byzantine member could otherwise have each member
//!   sign a different view.
//! - If the start time has already passed, the members agree on a later one. Each member observes the earliest start
//!   that it has signed.

use std::sync::Arc;

use ed25519_dalek::SigningKey;
use fairpost_api::v1::EndEpochRequest;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::{self, ApprovedChange};
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch::EpochStart;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, Span, Timestamp};
use fairpost_proto::key_ceremony::{NewShares, NewSharesError};
use fairpost_proto::threshold_signing::SignatureShare;
use fairpost_proto::trust::Trust;
use parking_lot::Mutex;
use tracing::warn;

use super::epoch_files::{self, EpochFilePaths, SignedNextConfig};
use crate::host::clock;
use crate::ledger::EpochEndTime;
use crate::signing;
use crate::store::Ledger;

/// How much later than all that this server can have voted for the next epoch begins, at least.
const LEAD: Span = Span::from_seconds(5);
/// How much later it may begin.
const LATEST: Span = Span::from_seconds(3600);

/// How much later than necessary a start is proposed, so that the others can sign it in time.
const MARGIN: Span = Span::from_seconds(20);

/// Why this server does not sign the next view.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{problem}")]
    Malformed { field: &'static str, problem: String },
    #[error("this server has not signed a new cluster configuration")]
    Nothing,
    #[error(transparent)]
    Change(#[from] config_change::Error),
    #[error("no operator has requested this new cluster configuration")]
    Unrequested,
    #[error("an operator has cancelled this reconfiguration")]
    Cancelled,
    #[error(transparent)]
    Shares(#[from] NewSharesError),
    #[error(
        "the new cluster configuration would take effect at {found}, but by this server's clock that time must be \
         between {from} and {until}"
    )]
    Start { found: Timestamp, from: Timestamp, until: Timestamp },
    #[error(transparent)]
    Files(#[from] epoch_files::Error),
    #[error(transparent)]
    Witness(#[from] signing::Error),
}

/// Whether the start time `from` is safely later than the creation of every mail that a server can have voted for when
/// its clock reads `now`.
pub fn is_in_time(from: Timestamp, now: Timestamp, skew: Span) -> bool {
    from >= earliest(now, skew)
}

/// The start to propose now.
pub fn next_start(now: Timestamp, skew: Span) -> Timestamp {
    let from = now.plus(skew).plus(skew).plus(MARGIN);
    // What is created in a second belongs to one epoch.
    Timestamp::from_seconds(from.seconds()).unwrap_or(from)
}

fn earliest(now: Timestamp, skew: Span) -> Timestamp {
    now.plus(skew).plus(skew).plus(LEAD)
}

/// Who asks a server to end its epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SignatureRequester {
    Operator,
    Member,
}

/// What is to come after this epoch.
struct SigningRequest {
    change: ApprovedChange,
    shares: NewShares,
    log: (u64, Digest),
    from: Timestamp,
}

impl SigningRequest {
    fn read(request: &EndEpochRequest) -> Result<Self, Error> {
        let wrong = |field, problem: String| Error::Malformed { field, problem };
        let change = ApprovedChange::parse(&request.change);
        let change = change.map_err(|error| wrong("change", error.to_string()))?;
        let shares = NewShares::parse(&request.new_shares);
        let shares = shares.map_err(|error| wrong("new_shares", error.to_string()))?;
        let root = Digest::from_slice(&request.log_root);
        let root = root.ok_or_else(|| wrong("log_root", "a Merkle root must be 32 bytes long".into()))?;
        let from = Timestamp::from_millis(request.from_millis);
        let from = from.ok_or_else(|| {
            wrong("from_millis", "the new cluster configuration's start time is after the year 9999".into())
        })?;
        Ok(Self { change, shares, log: (request.log_size, root), from })
    }
}

/// This server's signatures on the next view and its start time.
pub struct ConfigSignatureShare {
    pub view: View,
    pub share: SignatureShare,
    pub start: Signed<EpochStart>,
    /// The request for which it first signed, with the start time that it has signed now.
    pub asked: EndEpochRequest,
    /// Whether it has just signed for the first time.
    pub is_new: bool,
}

pub struct NextConfigSigner {
    pub trust: Arc<Trust>,
    pub identity: Arc<SigningKey>,
    pub witness: signing::SigningHandle,
    pub ledger: Ledger,
    pub files: EpochFilePaths,
    /// Held while the choice of the next view is written to disk.
    pub writing: Mutex<()>,
}

impl NextConfigSigner {
    /// Signs the next view, irrevocably. If this server has already signed one, returns that view whatever is
    /// requested.
    ///
    /// From then on this server votes for no mail that is created after the next epoch has begun. Everything that it
    /// has voted for so far was created earlier: no entry is more than the skew ahead of its clock, and no mail more
    /// than the skew ahead of its entry. A server that was offline while the others signed checks whether it has voted
    /// for anything later.
    ///
    /// # Errors
    ///
    /// If the reconfiguration is not approved, its timing is out of range, or the disk fails. No signature is
    /// released then, but after a disk failure the server may already be committed to this view.
    pub fn end(
        &self,
        request: &EndEpochRequest,
        caller: SignatureRequester,
    ) -> Result<ConfigSignatureShare, Error> {
        let _writing = self.writing.lock();
        let (successor, is_new) = match self.files.successor(&self.trust)? {
            Some(signed) => (self.move_start(signed, request)?, false),
            None if request.change.is_empty() => return Err(Error::Nothing),
            None => (self.choose(request, caller)?, true),
        };
        let share = match self.files.signature()? {
            Some(share) => share,
            None => {
                let share = self.witness.sign_view(&successor.view)?;
                self.files.put_signature(&share)?;
                share
            }
        };
        let start = EpochStart::new(&successor.view, successor.from);
        let start = Signed::sign(start, key_id(&self.identity.verifying_key()), &self.identity);
        let asked = EndEpochRequest {
            from_millis: successor.from.millis(),
            ..self.files.asked()?.unwrap_or_default()
        };
        Ok(ConfigSignatureShare { view: successor.view, share, start, asked, is_new })
    }

    /// The view that this server has signed, with the requested start time if it may sign that too.
    ///
    /// Otherwise a reconfiguration would hang if the quorum needed a member that had voted since the first start time.
    /// Claims need a single boundary between epochs, so this requires level 4.
    fn move_start(
        &self,
        signed: SignedNextConfig,
        request: &EndEpochRequest,
    ) -> Result<SignedNextConfig, Error> {
        let (now, skew) = (clock::now(), self.trust.view().parameters().skew);
        let from = Timestamp::from_millis(request.from_millis).filter(|from| {
            // Nobody decides new exchanges between the earliest start that was signed and the one that counts.
            let is_soon = *from <= next_start(now, skew).plus(skew).plus(MARGIN);
            signed.view.level() >= FeatureLevel::FOURTH && is_in_time(*from, now, skew) && is_soon
        });
        let Some(from) = from else { return Ok(signed) };
        let moved = SignedNextConfig { view: signed.view, from };
        // "Nothing after this time" implies the same of a later one. An earlier one is a new promise.
        if from < signed.from {
            if self.ledger.tenure().ends().is_some_and(|end| end.is_agreed) {
                return Ok(SignedNextConfig { from: signed.from, ..moved });
            }
            self.ledger.tenure().end(EpochEndTime { with: from, is_agreed: false });
            self.files.put_successor(&moved)?;
        }
        Ok(moved)
    }

    /// Ensures that this server never ends its epoch through this reconfiguration. Returns `true` if it is too late,
    /// because the server has already signed the next view.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn cancel(&self, change: Digest) -> Result<bool, Error> {
        let _writing = self.writing.lock();
        if self.files.successor(&self.trust)?.is_some() {
            return Ok(true);
        }
        self.files.cancel(change)?;
        warn!(%change, "an operator has cancelled a reconfiguration");
        Ok(false)
    }

    fn choose(
        &self,
        request: &EndEpochRequest,
        caller: SignatureRequester,
    ) -> Result<SignedNextConfig, Error> {
        let asked = SigningRequest::read(request)?;
        let change = asked.change.agreed(&self.trust)?;
        if self.files.is_cancelled(change.digest())? {
            return Err(Error::Cancelled);
        }
        change.check_now(&self.trust, self.ledger.level(self.trust.view()), clock::now())?;
        asked.shares.check(change, &self.trust)?;
        let (log_size, log_root) = asked.log;
        let view = change.view(&self.trust, asked.shares.commitment().clone(), log_size, log_root)?;
        // A change leaves parts of the view open, and members that sign different views never make a quorum.
        if caller == SignatureRequester::Member
            && view.level() >= FeatureLevel::FOURTH
            && !self.is_requested(&view, request)
        {
            return Err(Error::Unrequested);
        }
        let successor = SignedNextConfig { view, from: asked.from };
        self.stop_voting(asked.from)?;
        let written = self.files.put_asked(request).and_then(|()| self.files.put_successor(&successor));
        if let Err(error) = written {
            // What fails can have left the file all the same: then this server has given its word, and keeps it.
            if let Ok(None) = self.files.successor(&self.trust) {
                self.ledger.tenure().cancel_end();
            }
            return Err(error.into());
        }
        warn!(epoch = successor.view.epoch(), from = %asked.from, "signing the new cluster configuration: its members \
            will handle the mails created after it takes effect");
        Ok(successor)
    }

    /// Whether the request shows that an operator wants this view.
    fn is_requested(&self, view: &View, request: &EndEpochRequest) -> bool {
        let operators = &self.trust.view().constitution().operators;
        Signed::<EpochStart>::parse(&request.operator_start).is_ok_and(|start| {
            start.payload().view == view.digest() && operators.iter().any(|key| start.verify(key).is_ok())
        })
    }

    /// Stops this server from voting for mails created after `found`. Fails if it may already have done so, or if
    /// `found` is too far in the future.
    fn stop_voting(&self, found: Timestamp) -> Result<(), Error> {
        let (tenure, skew, now) = (self.ledger.tenure(), self.trust.view().parameters().skew, clock::now());
        let (from, until) = (earliest(now, skew), now.plus(LATEST));
        // The clock is read each time: on an overloaded host this thread may wait for seconds while the server votes.
        let is_late = || !is_in_time(found, clock::now(), skew);
        let has_voted = || Ok::<_, Error>(is_late() && self.witness.may_have_voted_since(found, skew)?);
        let wrong = Error::Start { found, from, until };
        if found > until || has_voted()? {
            return Err(wrong);
        }
        tenure.end(EpochEndTime { with: found, is_agreed: false });
        // What was voted for just before is in the ledger by now.
        if has_voted()? {
            tenure.cancel_end();
            return Err(wrong);
        }
        Ok(())
    }
}
