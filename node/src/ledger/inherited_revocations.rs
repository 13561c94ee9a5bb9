//! The revocations that this epoch has [inherited](crate::reconfiguration::revocations) from earlier ones.
//!
//! They are no part of the replicated state: they limit what this server submits and votes for, and never what its
//! ledger records.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use tokio::sync::watch;

use super::{MailOutcomeLookup, RecordedMailOutcome, revoked};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatedRevocation {
    /// When the cluster first recorded it; [`Timestamp::EPOCH`] if that is not known.
    pub since: Timestamp,
    /// The encoded [`fairpost_proto::revocation::ApprovedRevocation`].
    pub approved: Bytes,
}

/// Revocations by the SHA-256 of their certificates.
pub type RevocationList = BTreeMap<Digest, DatedRevocation>;

/// Initially empty and complete, as in a cluster's first epoch.
#[derive(Debug, Default)]
pub struct InheritedRevocations {
    list: ArcSwap<RevocationList>,
    is_awaited: watch::Sender<bool>,
}

impl InheritedRevocations {
    pub fn set(&self, list: RevocationList, is_complete: bool) {
        self.list.store(Arc::new(list));
        self.is_awaited.send_replace(!is_complete);
    }

    pub fn list(&self) -> Arc<RevocationList> {
        self.list.load_full()
    }

    /// Read this before the list.
    pub fn is_complete(&self) -> bool {
        !*self.is_awaited.borrow()
    }

    pub async fn completed(&self) {
        let _ = self.is_awaited.subscribe().wait_for(|is_awaited| !is_awaited).await;
    }

    /// The revoked certificate on which this verdict would rely, if any.
    pub fn forbid(&self, verdict: Verdict, nro: &[u8], evidence: Option<&[u8]>) -> Option<Digest> {
        let nro = self.has_revocations().then(|| Signed::parse(nro).ok())??;
        let Ok(certificate) = revoked(self, &[], verdict, &nro, evidence);
        certificate
    }
}

impl MailOutcomeLookup for InheritedRevocations {
    type Error = Infallible;

    fn standing(&self, _: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Infallible> {
        Ok(None)
    }

    fn has_revocations(&self) -> bool {
        !self.list.load().is_empty()
    }

    fn is_revoked(&self, certificate: &Digest) -> Result<bool, Infallible> {
        Ok(self.list.load().contains_key(certificate))
    }
}
