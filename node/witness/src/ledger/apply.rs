//! Applies an entry to the ledger.

use std::collections::HashMap;

use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence::{self, VerifiedEvidence};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command, Entry, NewRoundJustification};
use fairpost_proto::revocation::{self, ApprovedRevocation};
use fairpost_proto::upgrade::{self, ApprovedUpgrade};

use super::revocation_check::revoked;
use super::{AppliedEntryRecord, CommandDecision, DecidedMailRecord, LedgerState, decide, voting_round};
use crate::messages::signer::{SignerError, signed_by};

/// Read access to the outcomes and revocations that the ledger has recorded so far.
pub trait MailOutcomeLookup {
    type Error;

    /// The recorded outcome of an exchange, if it has one.
    fn standing(&self, exchange: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Self::Error>;

    /// Whether any certificate was revoked.
    fn has_revocations(&self) -> bool {
        false
    }

    /// Whether the certificate with this SHA-256 was revoked.
    fn is_revoked(&self, _certificate: &Digest) -> Result<bool, Self::Error> {
        Ok(false)
    }
}

/// The outcome of an exchange's latest round, without the evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordedMailOutcome {
    pub exchange: ExchangeId,
    /// The verdict, provisional until it has a token.
    pub verdict: Verdict,
    /// The entry that decided it.
    pub sequence: u64,
    pub leaf_index: u32,
    pub round: VotingRound,
}

impl From<&DecidedMailRecord> for RecordedMailOutcome {
    fn from(decided: &DecidedMailRecord) -> Self {
        let Leaf { exchange, verdict, round, .. } = decided.leaf;
        Self { exchange, verdict, sequence: decided.sequence, leaf_index: decided.leaf_index, round }
    }
}

/// The result of applying one command.
#[derive(Debug)]
pub enum CommandOutcome {
    /// The exchange has this verdict, by this entry or an earlier one.
    Decided {
        verdict: Verdict,
        sequence: u64,
    },
    /// A receipt at or after the deadline.
    TooLate {
        time: Timestamp,
    },
    /// An expiry before the end of the grace period.
    TooEarly {
        time: Timestamp,
    },
    Invalid(evidence::Error),
    RoundRejected(voting_round::Error),
    /// From the next entry on the cluster has at least this level.
    Upgraded(FeatureLevel),
    /// The upgrade was rejected.
    NotUpgraded(upgrade::Error),
    /// The certificate with this SHA-256 is revoked.
    Revoked(Digest),
    /// The revocation was rejected.
    NotRevoked(revocation::Error),
    /// Nothing was recorded, because the command relies on the revoked certificate with this SHA-256.
    ReliesOnRevoked(Digest),
}

/// Why a whole entry is ignored.
#[derive(Debug, thiserror::Error)]
pub enum InvalidEntry {
    #[error("the log entry's header is invalid: {0}")]
    Header(#[from] SignerError),
    #[error("the log entry has sequence number {found}, expected {expected}")]
    Sequence { expected: u64, found: u64 },
    #[error(
        "the log entry names {found} as its predecessor's hash, but the last entry's header has the hash {expected}"
    )]
    Previous { expected: Digest, found: Digest },
    #[error("the entry's timestamp {found} is before the previous entry's, {last}")]
    Time { last: Timestamp, found: Timestamp },
}

/// The effects of applying an entry.
#[derive(Debug)]
pub struct AppliedEntry {
    pub state: LedgerState,
    /// The result of each command, in order.
    pub outcomes: Vec<CommandOutcome>,
    pub block: AppliedEntryRecord,
    /// The exchanges that it decided, in the order of the leaves.
    pub exchanges: Vec<DecidedMailRecord>,
    /// The evidence log's nodes that it completed: level, index, hash.
    pub nodes: Vec<(u8, u64, Digest)>,
}

/// Applies `entry`, at `raft_index` of the Raft log, to the ledger at `state`. [`InvalidEntry`] means that the entry
/// changes nothing. The outer error means that a lookup failed, so the result is unknown.
pub fn apply<E: MailOutcomeLookup>(
    view: &View,
    state: &LedgerState,
    entry: &Entry,
    raft_index: u64,
    ledger: &E,
) -> Result<Result<AppliedEntry, InvalidEntry>, E::Error> {
    apply_in_parts(view, state, entry, raft_index, ledger, |commands, check| check(commands))
}

/// A command, with the result of those checks that do not depend on earlier commands. Only this module makes one.
pub struct CheckedCommand<'e>(Checked<'e>);

enum Checked<'e> {
    Party(&'e ClientCommand, Box<Result<VerifiedEvidence, evidence::Error>>),
    Round(&'e NewRoundJustification),
    Upgrade(&'e [u8]),
    Revoke(&'e [u8]),
}

/// Like [`apply()`], for a caller with several threads. `parallelize` gets the commands and the function that verifies
/// their signatures. It may call that for parts of them, and must return all results in order.
pub fn apply_in_parts<'e, E: MailOutcomeLookup>(
    view: &View,
    state: &LedgerState,
    entry: &'e Entry,
    raft_index: u64,
    ledger: &E,
    parallelize: impl FnOnce(
        &'e [Command],
        &(dyn Fn(&'e [Command]) -> Vec<CheckedCommand<'e>> + Sync),
    ) -> Vec<CheckedCommand<'e>>,
) -> Result<Result<AppliedEntry, InvalidEntry>, E::Error> {
    if let Err(error) = check_header(view, state, entry) {
        return Ok(Err(error));
    }
    let header = entry.head.payload();
    let next_state = LedgerState {
        sequence: header.sequence,
        header_digest: entry.head.digest(),
        time: header.time,
        ..state.clone()
    };
    let mut batch = Batch {
        view,
        ledger,
        state: next_state,
        new_outcomes: HashMap::new(),
        records: Vec::new(),
        merkle_nodes: Vec::new(),
        revoked_certificates: Vec::new(),
        revocations: Vec::new(),
    };
    let mut outcomes = Vec::with_capacity(entry.commands.len());
    let check = |command: &'e Command| match command {
        Command::Party(client_command @ ClientCommand { verdict, nro, evidence }) => {
            let checked = evidence::check(view, *verdict, nro, evidence.as_deref(), header.time);
            Checked::Party(client_command, Box::new(checked))
        }
        Command::Round(opening) => Checked::Round(opening),
        Command::Upgrade(approved) => Checked::Upgrade(approved),
        Command::Revoke(approved) => Checked::Revoke(approved),
    };
    for command in parallelize(&entry.commands, &|part| part.iter().map(check).map(CheckedCommand).collect())
    {
        outcomes.push(match command.0 {
            Checked::Party(client_command, checked) => match *checked {
                Ok(checked) => batch.decide(client_command, &checked)?,
                Err(error) => CommandOutcome::Invalid(error),
            },
            Checked::Round(opening) => batch.open_round(opening)?,
            Checked::Upgrade(approved) => batch.upgrade(approved),
            Checked::Revoke(approved) => batch.revoke(approved)?,
        });
    }
    let Batch { mut state, records, merkle_nodes, revocations, .. } = batch;
    let leaves = records.iter().map(|record| record.leaf).collect();
    let block = state.finish_block_with_revocations(raft_index, leaves, revocations);
    Ok(Ok(AppliedEntry { state, outcomes, block, exchanges: records, nodes: merkle_nodes }))
}

/// An entry that is being applied.
struct Batch<'a, E> {
    view: &'a View,
    ledger: &'a E,
    state: LedgerState,
    /// The outcomes that the entry has recorded so far.
    new_outcomes: HashMap<ExchangeId, RecordedMailOutcome>,
    records: Vec<DecidedMailRecord>,
    merkle_nodes: Vec<(u8, u64, Digest)>,
    /// The certificates that the entry has revoked so far.
    revoked_certificates: Vec<Digest>,
    revocations: Vec<Vec<u8>>,
}

impl<E: MailOutcomeLookup> Batch<'_, E> {
    fn decide(
        &mut self,
        command: &ClientCommand,
        verified_evidence: &VerifiedEvidence,
    ) -> Result<CommandOutcome, E::Error> {
        let (time, evidence) = (self.state.time, command.evidence.as_deref());
        let recorded_outcome = match self.new_outcomes.get(&verified_evidence.exchange) {
            Some(recorded_outcome) => Some(*recorded_outcome),
            None => self.ledger.standing(&verified_evidence.exchange)?,
        };
        let recorded_verdict = recorded_outcome.map(|recorded_outcome| recorded_outcome.verdict);
        if recorded_verdict.is_none()
            && let Some(certificate) = revoked(
                self.ledger,
                &self.revoked_certificates,
                command.verdict,
                &verified_evidence.nro,
                evidence,
            )?
        {
            return Ok(CommandOutcome::ReliesOnRevoked(certificate));
        }
        Ok(match decide(self.view.parameters(), recorded_verdict, verified_evidence, time) {
            CommandDecision::Decided(leaf) => {
                self.append_leaf(leaf, &command.nro, command.evidence.as_deref())
            }
            CommandDecision::AlreadyDecided(verdict) => {
                let sequence = recorded_outcome
                    .map_or(self.state.sequence, |recorded_outcome| recorded_outcome.sequence);
                CommandOutcome::Decided { verdict, sequence }
            }
            CommandDecision::TooLate { .. } => CommandOutcome::TooLate { time },
            CommandDecision::TooEarly { .. } => CommandOutcome::TooEarly { time },
        })
    }

    fn open_round(&mut self, opening: &NewRoundJustification) -> Result<CommandOutcome, E::Error> {
        let nro = match voting_round::nro(opening) {
            Ok(nro) => nro,
            Err(error) => return Ok(CommandOutcome::RoundRejected(error)),
        };
        let exchange = nro.payload().terms.exchange();
        if self.new_outcomes.contains_key(&exchange) {
            return Ok(CommandOutcome::RoundRejected(voting_round::Error::SameEntry(exchange)));
        }
        let Some(recorded_outcome) = self.ledger.standing(&exchange)? else {
            return Ok(CommandOutcome::RoundRejected(voting_round::Error::NoEarlierRound(exchange)));
        };
        Ok(match voting_round::open(self.view, &nro, recorded_outcome.round, opening, self.state.time) {
            Ok(leaf) => self.append_leaf(leaf, &opening.nro, opening.evidence(leaf.verdict)),
            Err(error) => CommandOutcome::RoundRejected(error),
        })
    }

    fn upgrade(&mut self, approved_upgrade: &[u8]) -> CommandOutcome {
        match ApprovedUpgrade::parse(approved_upgrade)
            .and_then(|approved_upgrade| approved_upgrade.agreed(self.view))
        {
            Ok(level) => {
                let current_level = self.state.level(self.view);
                if level > current_level {
                    self.state.raised_level = Some(level);
                }
                CommandOutcome::Upgraded(level.max(current_level))
            }
            Err(error) => CommandOutcome::NotUpgraded(error),
        }
    }

    fn revoke(&mut self, approved_revocation: &[u8]) -> Result<CommandOutcome, E::Error> {
        let verified_revocation = ApprovedRevocation::parse(approved_revocation)
            .and_then(|approved_revocation| approved_revocation.agreed(self.view));
        let certificate = match verified_revocation {
            Ok(revocation) => revocation.certificate,
            Err(error) => return Ok(CommandOutcome::NotRevoked(error)),
        };
        if !self.revoked_certificates.contains(&certificate) && !self.ledger.is_revoked(&certificate)? {
            self.revoked_certificates.push(certificate);
            self.revocations.push(approved_revocation.to_vec());
        }
        Ok(CommandOutcome::Revoked(certificate))
    }

    fn append_leaf(&mut self, leaf: Leaf, nro: &[u8], evidence: Option<&[u8]>) -> CommandOutcome {
        let (verdict, sequence) = (leaf.verdict, self.state.sequence);
        self.merkle_nodes.extend(self.state.log.push(leaf.hash()));
        let record = DecidedMailRecord {
            leaf,
            sequence,
            leaf_index: self.records.len() as u32,
            nro: nro.to_vec(),
            evidence: evidence.map(<[u8]>::to_vec),
            dropped: None,
        };
        self.new_outcomes.insert(leaf.exchange, RecordedMailOutcome::from(&record));
        self.records.push(record);
        CommandOutcome::Decided { verdict, sequence }
    }
}

fn check_header(view: &View, state: &LedgerState, entry: &Entry) -> Result<(), InvalidEntry> {
    signed_by(view, &entry.head)?;
    let header = entry.head.payload();
    let (expected, found) = (state.sequence + 1, header.sequence);
    if expected != found {
        return Err(InvalidEntry::Sequence { expected, found });
    }
    let (expected, found) = (state.header_digest, header.previous);
    if expected != found {
        return Err(InvalidEntry::Previous { expected, found });
    }
    let (last, found) = (state.time, header.time);
    if found < last {
        return Err(InvalidEntry::Time { last, found });
    }
    Ok(())
}
