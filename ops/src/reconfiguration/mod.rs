//! Reconfiguration: creating, approving and applying changes to the members, parameters or key shares.

mod apply;
mod cancellation;
mod clock_check;
mod cost_estimate;
mod dry_run;
mod edit;
mod follow_up;
mod forecast;
mod key_resharing;
mod next_config_signing;
mod recovery_check;
mod remaining_replicas_check;
mod server_connections;
mod signers;
mod signing_request;
mod summary;

use std::fs;
use std::path::{Path, PathBuf};

use ed25519_dalek::SigningKey;
use fairpost_common::atomic_file;
use fairpost_proto::armor;
use fairpost_proto::config_change::{self, ApprovedChange, Change};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::trust::Trust;

pub use self::apply::{ApplyOptions, Error as ApplyError, ReconfigurationResult, apply, make_shares};
pub use self::cancellation::{cancel, reinstate, sign_reinstatement};
pub use self::dry_run::check_readiness;
pub use self::edit::{ConfigEdit, FaultAndApprovalThresholds, edit};
pub use self::follow_up::{acknowledged_losses, follow_up};
pub use self::signing_request::{adopt_signed_request, end_request};
pub use self::summary::ReconfigurationSummary;
use crate::bootstrap_proposal::{self, read_anchors, read_public_key};
use crate::node::read_card;

/// Why a change can't be made, read or approved.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file can't be read or written.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    #[error("{path}: expected a change file (a proposed reconfiguration): {problem}")]
    NotAChangeFile { path: PathBuf, problem: String },
    /// There is no such member.
    #[error("{name} is not a member; the members are {members}")]
    NoMember {
        /// The name that was given.
        name: String,
        /// The members' names.
        members: String,
    },
    /// There is no such operator or auditor.
    #[error("{key} is not an {role} of this cluster; give the public key file, or one of these IDs: [{}]",
        known.join(", "))]
    NoKey { key: String, role: &'static str, known: Vec<String> },
    /// The cluster does not trust this CA.
    #[error("{path} is not the certificate of a CA that this cluster trusts")]
    NoAuthority {
        /// The file that was given.
        path: PathBuf,
    },
    /// The card of a member's next server cannot be fetched.
    #[error(
        "can't get the server card (its public key and address) of {name} for the new cluster configuration: \
         {problem}. Every member that stays must be running. Start {name}, or take it out in the same change: add \
         `--replace-member {name}=NEW.card` or `--remove-member {name}` to this command. Removing can lower the \
         fault tolerance: three members tolerate no compromised server"
    )]
    NoCard { name: String, problem: String },
    /// A card, a key or a certificate is invalid.
    #[error(transparent)]
    InvalidInput(#[from] bootstrap_proposal::Error),
    /// The change is invalid.
    #[error(transparent)]
    Change(#[from] config_change::Error),
}

/// The new configuration. If `operators` or `anchors` is empty, it stays unchanged.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The cards of all servers of the next epoch.
    pub cards: Vec<PathBuf>,
    /// How many of them may be Byzantine; `None` for the maximum that the cluster size allows.
    pub faults: Option<usize>,
    /// The public keys of all operators, PEM.
    pub operators: Vec<PathBuf>,
    pub required_approvals: Option<u64>,
    /// The certificates of all trusted CAs.
    pub anchors: Vec<PathBuf>,
    /// After a permanent loss of quorum: the latest time at which a server of this epoch may have run.
    pub loss: Option<Timestamp>,
}

/// Builds an unapproved change to the newest view, for a cluster at feature level `level`.
///
/// # Errors
///
/// If a file is invalid, or the change is not a valid successor of the view.
pub fn new(
    trust: &Trust,
    level: u16,
    options: &Options,
    expires_at: Timestamp,
) -> Result<ApprovedChange, Error> {
    let mut draft = trust.view().constitution().draft();
    draft.parameters.feature_level = level.max(fairpost_proto::feature_level::FeatureLevel::OLDEST.get());
    let members = options.cards.iter().map(|path| read_card(path)).collect::<Result<Vec<_>, _>>();
    draft.members = members.map_err(bootstrap_proposal::Error::from)?;
    draft.faults = options.faults.unwrap_or_else(|| Quorum::most_faults(draft.members.len()));
    if !options.operators.is_empty() {
        let keys = options.operators.iter().map(|path| read_public_key(path));
        draft.operators = keys.collect::<Result<_, _>>()?;
        // With new operators, a majority of them must approve by default.
        draft.agreeing = draft.operators.len() as u64 / 2 + 1;
    }
    draft.agreeing = options.required_approvals.unwrap_or(draft.agreeing);
    if !options.anchors.is_empty() {
        let anchors = options.anchors.iter().map(|path| read_anchors(path)).collect::<Result<Vec<_>, _>>()?;
        draft.anchors = anchors.concat();
    }
    let change = match options.loss {
        None => Change::new(trust, draft, expires_at),
        Some(loss) => Change::after_loss(trust, draft, expires_at, loss),
    };
    Ok(ApprovedChange::new(change?))
}

/// Reads a change with its approvals.
///
/// # Errors
///
/// If the file cannot be read, or is not a change file.
pub fn read(path: &Path) -> Result<ApprovedChange, Error> {
    let bytes = fs::read(path).map_err(|source| Error::Io { path: path.to_owned(), source })?;
    let invalid_file = |problem: String| Error::NotAChangeFile { path: path.to_owned(), problem };
    let bytes = armor::decode(armor::CHANGE, &armor::text(&bytes))
        .map_err(|error| invalid_file(error.to_string()))?;
    ApprovedChange::parse(&bytes).map_err(|error| invalid_file(error.to_string()))
}

/// Encodes the change as the text of a change file.
pub fn text(approved: &ApprovedChange) -> String {
    armor::encode(armor::CHANGE, &approved.to_bytes())
}

/// Adds an operator's approval to the file.
///
/// # Errors
///
/// If this operator is not entitled to approve the change, or the file can't be written.
pub fn approve(path: &Path, trust: &Trust, operator: &SigningKey) -> Result<ApprovedChange, Error> {
    let mut approved = read(path)?;
    approved.approve(trust, operator)?;
    verify_approvals(&approved, trust)?;
    let io_error = |source| Error::Io { path: path.to_owned(), source };
    atomic_file::write(path, text(&approved).as_bytes()).map_err(io_error)?;
    Ok(approved)
}

/// Fails if an approval is not an operator's valid signature. There may be too few.
fn verify_approvals(approved: &ApprovedChange, trust: &Trust) -> Result<(), Error> {
    match approved.agreed(trust) {
        Ok(_) | Err(config_change::Error::TooFew { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Merges the approvals from several copies of one change.
///
/// # Errors
///
/// If the files are for different changes.
pub fn merge(paths: &[PathBuf]) -> Result<ApprovedChange, Error> {
    let mut copies = paths.iter().map(|path| read(path));
    let no_files = || Error::NotAChangeFile { path: PathBuf::new(), problem: "no file was specified".into() };
    let mut merged = copies.next().ok_or_else(no_files)??;
    for copy in copies {
        merged.merge(copy?)?;
    }
    Ok(merged)
}
