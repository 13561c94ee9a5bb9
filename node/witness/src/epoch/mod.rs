//! The rules across epochs.
//!
//! A member signs one [next view](next_view), which ends its [tenure]. It then freezes, and reports a [closing] for
//! each exchange. The next epoch votes only after it has a quorum's closings and [revocations].

pub mod claims;
pub mod closing;
pub mod import;
pub mod merge_mail_states;
pub mod next_view;
mod ownership;
pub mod revocations;
mod revoked_certificates;
mod start;
pub mod tenure;
