//! State transfer between epochs: the new epoch continues the exchanges that the old one had in flight.
//!
//! # Specification
//!
//! 1. **Freeze.** When the next epoch begins, an old member syncs a marker, stops voting and giving signature shares,
//!    and erases its key share ([`super::handover`]).
//! 2. **Export.** From then on it answers the new members with its *closing* for any exchange: the token, or else the
//!    highest quorum certificate, the evidence, and when it first saw a receipt (`export`).
//! 3. **Import.** A new member signs nothing about an older exchange until it has the closings of any `q` old members
//!    (`merge_mail_states`, `import`). If they include a token, it never votes. If they include a certificate, it
//!    abstains in round 1, and reports that certificate for the next [round](fairpost_witness::ledger::voting_round).
//! 4. **Backfill.** In the background it archives the old epoch's log, and imports every exchange that has no token
//!    there, or that one of `q` old members knows beyond it. It then no longer needs the old members
//!    (`history_backfill`).
//! 5. **Relay.** In steps 3 and 4, `f + 1` new members that have taken the same step and agree can stand in for the `q`
//!    old ones (`relay`). One of them is honest, so the result has all that an honest member has imported.
//!
//! A token requires `q` shares, and an honest member gives one only with the certificate on disk, before it freezes. So
//! any `q` closings include that certificate, or a higher one for the same leaf, and every honest new member imports
//! it. Tokens do not name an epoch, so the new key shares produce the same token.
//!
//! # Guarantees
//!
//! - No exchange gets two verdicts, no token is lost with the erased shares, and a receipt that all honest members saw
//!   in time counts (the model `closing`; e2e tests in `epochs::closings`).
//! - No honest member reports an exchange as undecided if its token may exist (the same e2e tests).
//! - Open exchanges wait only for step 1, however many were decided before.
//! - An old member lists the exchanges beyond its log without scanning its databases
//!   (`signing::store::pending_mail_index`; `an_indexed_store_is_not_scanned`).
//!
//! # Rules for closings
//!
//! - Closings are not signed. Each new member requests them itself over TLS, and passes on what it has imported when
//!   its own epoch ends.
//! - A certificate from before the previous epoch counts if `f + 1` closings have its leaf, and is dropped if `f + 1`
//!   lack it. Until then more members are asked.
//! - A receipt counts as seen in time if `f + 1` closings say so.
//! - A member never votes in the same round of an exchange in two epochs, because verifiers would treat that as
//!   equivocation.

mod export;
mod history_backfill;
mod import;
mod relay;

use fairpost_api::v1::GetClosingResponse;
use fairpost_witness::epoch::closing::Closing;
use tonic::Status;

use crate::{history_replication, signing, store};
pub(crate) use export::StateExporter;
pub(crate) use import::StateImporter;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{found} members of the previous cluster configuration have answered, but {needed} are required")]
    TooFew { found: usize, needed: usize },
    #[error("{}", .0.message())]
    Call(#[from] Status),
    #[error("{0}")]
    Invalid(&'static str),
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error(transparent)]
    WitnessStore(#[from] signing::store::Error),
    #[error(transparent)]
    Witness(#[from] signing::Error),
    #[error(transparent)]
    History(#[from] history_replication::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Stopped(#[from] tokio::task::JoinError),
}

fn to_wire(closing: Closing) -> GetClosingResponse {
    let Closing {
        record,
        certificate,
        evidence,
        receipt_millis,
        voted_round,
        stays_with_earlier_epoch,
        records_complete_after_millis: since_millis,
    } = closing;
    GetClosingResponse {
        record,
        certificate,
        evidence,
        receipt_millis,
        voted_round,
        is_blocked: stays_with_earlier_epoch,
        since_millis,
    }
}

/// Far more commands than an honest member has for one mail. Empty ones would take twelve times their encoded size.
const MAX_CLOSING_EVIDENCE: usize = 1024;

fn from_wire(response: GetClosingResponse) -> Closing {
    let GetClosingResponse {
        record,
        certificate,
        mut evidence,
        receipt_millis,
        voted_round,
        is_blocked: stays_with_earlier_epoch,
        since_millis,
    } = response;
    evidence.truncate(MAX_CLOSING_EVIDENCE);
    evidence.shrink_to_fit();
    Closing {
        record,
        certificate,
        evidence,
        receipt_millis,
        voted_round,
        stays_with_earlier_epoch,
        records_complete_after_millis: since_millis,
    }
}
