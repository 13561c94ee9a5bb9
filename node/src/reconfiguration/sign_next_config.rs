//! Ends this server's epoch: stores and signs the next view that the [witness](next_view) chooses.

use std::sync::Arc;

use fairpost_api::v1::EndEpochRequest;
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch::EpochStart;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::key_ceremony::NewShares;
use fairpost_proto::reinstatement::{self, Reinstatement};
use fairpost_proto::threshold_signing::SignatureShare;
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view;
use fairpost_witness::epoch::next_view::{
    NextViewRules, NextViewStore, ProposedView, Requester, SignedNextConfig,
};
use fairpost_witness::keys::IdentityKey;
use parking_lot::Mutex;
use tracing::warn;

use super::epoch_files::{self, EpochFilePaths};
use crate::host::clock;
use crate::signing;
use crate::store::Ledger;

pub(crate) type Error = next_view::Error<epoch_files::Error, signing::Error>;

impl From<epoch_files::Error> for Error {
    fn from(error: epoch_files::Error) -> Self {
        Self::Store(error)
    }
}

/// Who asks a server to end its epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SignatureRequester {
    Operator,
    Member,
}

fn parse_request(request: &EndEpochRequest) -> Result<(ProposedView, Timestamp), Error> {
    let malformed = |field, problem: String| Error::Malformed { field, problem };
    let change = ApprovedChange::parse(&request.change);
    let change = change.map_err(|error| malformed("change", error.to_string()))?;
    let shares = NewShares::parse(&request.new_shares);
    let shares = shares.map_err(|error| malformed("new_shares", error.to_string()))?;
    let root = Digest::from_slice(&request.log_root);
    let root = root.ok_or_else(|| malformed("log_root", "a Merkle root must be 32 bytes long".into()))?;
    let start = Timestamp::from_millis(request.from_millis);
    let start = start.ok_or_else(|| {
        malformed("from_millis", "the new cluster configuration's start time is after the year 9999".into())
    })?;
    Ok((ProposedView::new(change, shares, (request.log_size, root)), start))
}

/// Gives the witness access to the epoch's files while it handles one request to sign the next view.
struct RequestFiles<'a>(&'a NextConfigSigner, &'a EndEpochRequest);

impl NextViewStore for RequestFiles<'_> {
    type Error = epoch_files::Error;

    fn is_cancelled(&self, change: Digest) -> Result<bool, Self::Error> {
        self.0.files.is_cancelled(change)
    }

    fn is_reinstated(&self, change: Digest) -> Result<bool, Self::Error> {
        self.0.files.is_reinstated(change)
    }

    fn successor(&self) -> Result<Option<SignedNextConfig>, Self::Error> {
        self.0.files.successor(&self.0.trust)
    }

    /// Stores the view that this server signs and, the first time, the request for it.
    fn put_successor(&self, successor: &SignedNextConfig) -> Result<(), Self::Error> {
        if self.successor()?.is_none() {
            self.0.files.put_asked(self.1)?;
        }
        self.0.files.put_successor(successor)
    }
}

/// This server's signatures on the next view and its start time.
pub(crate) struct ConfigSignatureShare {
    pub view: View,
    pub share: SignatureShare,
    pub start: Signed<EpochStart>,
    /// The request for which this server first signed, with the start time that it has signed now.
    pub asked: EndEpochRequest,
    /// Whether this server has just signed for the first time.
    pub is_new: bool,
}

pub(crate) struct NextConfigSigner {
    pub trust: Arc<Trust>,
    pub identity: Arc<IdentityKey>,
    pub witness: signing::SigningHandle,
    pub ledger: Ledger,
    pub files: EpochFilePaths,
    /// Held while the choice of the next view is written to disk.
    pub writing: Mutex<()>,
}

impl NextConfigSigner {
    /// Signs the next view and its start, which ends this epoch: the view that this server has signed before, or else
    /// the requested one if [`NextViewRules::choose`] permits it.
    pub(crate) fn sign_next_view(
        &self,
        request: &EndEpochRequest,
        caller: SignatureRequester,
    ) -> Result<ConfigSignatureShare, Error> {
        let _guard = self.writing.lock();
        let files = &RequestFiles(self, request);
        let rules = NextViewRules {
            trust: &self.trust,
            store: files,
            stored_state: self.witness.stored_state(),
            clock: &clock::now,
        };
        let stored_choice = rules.permit_stored_choice(Timestamp::from_millis(request.from_millis))?;
        let (permit, is_new) = match stored_choice {
            Some(permit) => (permit, false),
            // An empty request only asks what this server has signed.
            None if request.change.is_empty() => return Err(Error::NoStoredChoice),
            None => {
                let (proposed_view, start) = parse_request(request)?;
                let requester = match caller {
                    SignatureRequester::Operator => Requester::Operator,
                    SignatureRequester::Member => {
                        Requester::Member { operator_start: &request.operator_start }
                    }
                };
                (rules.choose(&proposed_view, start, requester)?, true)
            }
        };
        let choice = permit.subject().clone();
        if is_new {
            warn!(epoch = choice.view.epoch(), from = %choice.starts_at, "signing the new cluster configuration: its \
                members will handle the mails created after it takes effect");
        }
        let share = match self.files.signature()? {
            Some(share) => share,
            None => {
                let share = self.witness.sign_view(&permit).map_err(Error::Witness)?;
                self.files.put_signature(&share)?;
                share
            }
        };
        let start = self.identity.sign_permitted(permit.start());
        let signed_request = EndEpochRequest {
            from_millis: choice.starts_at.millis(),
            ..self.files.asked()?.unwrap_or_default()
        };
        Ok(ConfigSignatureShare { view: choice.view, share, start, asked: signed_request, is_new })
    }

    /// A future date that keeps the next epoch from starting soon: see [`NextViewRules::blocking_future_date`].
    pub(crate) fn blocking_future_date(&self) -> Result<Option<Timestamp>, Error> {
        let files = &RequestFiles(self, &EndEpochRequest::default());
        NextViewRules {
            trust: &self.trust,
            store: files,
            stored_state: self.witness.stored_state(),
            clock: &clock::now,
        }
        .blocking_future_date()
    }

    /// Verifies and stores the operators' reinstatement of a reconfiguration, which overrides its expiry and any
    /// cancellation.
    ///
    /// # Errors
    ///
    /// If too few operators have signed, or the disk fails.
    pub(crate) fn reinstate(
        &self,
        approved_change: &ApprovedChange,
        reinstatements: &[Signed<Reinstatement>],
    ) -> Result<(), Error> {
        let change = approved_change.agreed(&self.trust)?;
        reinstatement::verify(reinstatements, change, &self.trust)?;
        let _guard = self.writing.lock();
        self.files.reinstate(change.digest())?;
        warn!(change = %change.digest(), "the operators have reinstated a reconfiguration");
        Ok(())
    }

    /// Cancels a reconfiguration, so that this server will not sign its view. Returns `true` if it is too late, because
    /// the server has already signed the next view, or the operators have reinstated the reconfiguration.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub(crate) fn cancel(&self, change: Digest) -> Result<bool, Error> {
        let _guard = self.writing.lock();
        if self.files.successor(&self.trust)?.is_some() || self.files.is_reinstated(change)? {
            return Ok(true);
        }
        self.files.cancel(change)?;
        warn!(%change, "an operator has cancelled a reconfiguration");
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_error_keeps_its_cause() {
        let cause = epoch_files::Error::Damaged { path: "epoch-ends".into(), problem: "too short".into() };
        assert!(matches!(Error::from(cause), Error::Store(epoch_files::Error::Damaged { .. })));
    }
}
