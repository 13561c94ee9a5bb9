//! Fixtures for this crate's tests, in addition to those of the witness.

// A feature of the witness instead would compile the server twice: with it for tests, and without it for programs.
#[path = "../witness/src/testing.rs"]
#[allow(dead_code, reason = "some fixtures are for the witness's tests")]
mod shared;

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;
use rcgen::DnType;

use self::shared::authority;
pub(crate) use self::shared::{CREATED, LIFETIME, Memory, Person, World, after};
use crate::store::{DataDir, Ledger, LedgerOpenOptions, MemberAndClusterId, MemoryBudget};

/// The timeout for events that a test expects.
pub(crate) const WAIT: Duration = Duration::from_secs(120);

/// Polls until `holds` returns `true`, for conditions that have no event to wait for.
pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(WAIT, waiting).await.expect(what);
}

/// Returns a CA called `name` whose certificate expires at `until`.
pub(crate) fn anchor(name: &str, until: Timestamp) -> Anchor {
    let (anchor, _) = authority(|params| {
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(until.seconds());
    });
    anchor
}

impl World {
    /// Opens the first member's ledger in `folder`.
    pub(crate) fn ledger(&self, folder: &Path) -> Ledger {
        let owner = MemberAndClusterId { node: "n1".into(), cluster: self.view.cluster() };
        let folder = Arc::new(DataDir::open(folder, &owner).unwrap());
        Ledger::open(LedgerOpenOptions::new(folder, MemoryBudget::new(8 << 20), |error| panic!("{error}")))
            .unwrap()
    }

    /// Like [`Self::trust`], after a reconfiguration to an identical configuration.
    pub(crate) fn trust_after_a_change(&self) -> Trust {
        let root = fairpost_proto::merkle::empty_root();
        let view = self.view.successor(self.view.constitution().clone(), 0, root).unwrap();
        let shares: Vec<_> = (0..)
            .zip(&self.shares)
            .take(3)
            .map(|(index, share)| (index, share.sign(&view.message())))
            .collect();
        let mut trust = self.trust();
        trust.extend(view, fairpost_proto::threshold_signing::combine(3, &shares).unwrap()).unwrap();
        trust
    }
}

/// A message body that never ends.
pub(crate) struct Endless;

impl http_body::Body for Endless {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, tonic::Status>>> {
        Poll::Pending
    }
}
