//! Reconfiguration: from one epoch to the next, with different members or with fresh key shares for the same ones.
//!
//! # Specification
//!
//! Each epoch has its own Raft group ([`fairpost_proto::epoch`]), and each member runs one engine for it.
//!
//! 1. A continuing member prepares a directory for the next epoch ([`next_epoch`], [`directory_layout`]).
//! 2. The next epoch's members get their key shares ([`joining`]).
//! 3. `q` members of this epoch sign the next view and its start time ([`sign_next_config`]). An operator's command
//!    initiates this; once a member has signed, the members complete it themselves ([`driver`]).
//! 4. The old epoch passes its undecided exchanges to the new one, and erases its key shares ([`handover`]). It uses
//!    [state transfer](state_transfer).
//! 5. Its verdicts are copied to every member's [history](crate::history_replication), and its engine retires.
//!
//! Certificates stay revoked throughout ([`revocations`]).
//!
//! # Guarantees
//!
//! - A member signs only one next view, and honours the earliest start time that it has signed
//!   ([`sign_next_config::NextConfigSigner::sign_next_view`]; test `members_change_repeatedly_and_mails_still_open`).
//! - It never votes on an exchange that belongs to another epoch ([`crate::ledger::mail_to_epoch_assignment`]).

mod backoff;
pub(crate) mod boundary;
pub mod directory_layout;
pub(crate) mod driver;
pub mod epoch_files;
pub(crate) mod gradual_file_deletion;
pub(crate) mod handover;
pub mod joining;
pub(crate) mod key_resharing_state_files;
pub mod next_config_signatures;
pub(crate) mod next_epoch;
pub mod revocations;
pub(crate) mod sign_next_config;
pub(crate) mod state_transfer;
