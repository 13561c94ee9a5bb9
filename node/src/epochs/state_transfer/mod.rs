//! The hand-over by closings, from level 4 on: the next epoch continues what the old one had in flight.
//!
//! # Specification
//!
//! 1. **Freeze.** When the next epoch begins, an old member syncs a marker, gives no vote and no share any more, and
//!    erases its share ([`super::handover`]).
//! 2. **Answer.** From then on it tells the next members its *closing* of any exchange: the token, or else the highest
//!    quorum certificate, the evidence, and when it first saw a receipt (`export`).
//! 3. **Inherit.** A new member signs nothing about an older exchange before it has the closings of `q` old members,
//!    any `q` ([`combine`], `import`). With a token it never votes. With a certificate it abstains in round 1, and
//!    states that certificate for the next round ([`crate::ledger::round`]).
//! 4. **Complete.** In the background it archives the old epoch's log, and inherits every exchange that has no token
//!    there, or that one of `q` old members knows beyond it. Then it needs the old members no longer (`backfill`).
//!
//! A token takes `q` shares, and an honest member gives one only with the certificate on disk, before it freezes. So
//! any `q` closings show that certificate, or a higher one for the same leaf, and every honest new member inherits it.
//! Tokens name no epoch, so the new shares make the same token.
//!
//! # Guarantees
//!
//! - No exchange gets two verdicts, no token is lost with the erased shares, and a receipt that all honest members saw
//!   in time counts (the model `state_transfer`; e2e tests in `epochs::closings`).
//! - Open exchanges wait for step 1 alone, however much was decided before.

mod export;
pub mod combine;
mod backfill;
mod import;

pub use export::StateExporter;
pub use import::StateImporter;

use tonic::Status;

use crate::{history, store, witness};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{found} members of the previous epoch have answered, but {needed} are required")]
    TooFew { found: usize, needed: usize },
    #[error("{}", .0.message())]
    Call(#[from] Status),
    #[error("{0}")]
    Invalid(&'static str),
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error(transparent)]
    WitnessStore(#[from] witness::store::Error),
    #[error(transparent)]
    Witness(#[from] witness::Error),
    #[error(transparent)]
    History(#[from] history::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Stopped(#[from] tokio::task::JoinError),
}
