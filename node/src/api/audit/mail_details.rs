//! The details of one exchange, as stored on this server.

use fairpost_api::v1::{ExchangeDetails, ExchangeRound, ExchangeStage};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log::{Entry, VerdictRecord};
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::vote::QuorumCertificate;
use fairpost_witness::ledger::DecidedMailRecord;
use tonic::Status;

use super::{AuditDataSources, ledger_replaced_error, verdict_code};
use crate::host::clock;
use crate::members::error::internal;

pub(super) fn details(
    source: &AuditDataSources,
    id: &ExchangeId,
    with_addresses: bool,
) -> Result<ExchangeDetails, Status> {
    let witness_state = source.witness.inspect(id).map_err(internal)?;
    let mut details = ExchangeDetails {
        first_seen_millis: witness_state.receipt.map_or(0, Timestamp::millis),
        promised_round: witness_state.promised.map_or(0, |round| round.get()),
        server_time_millis: clock::now().millis(),
        ..ExchangeDetails::default()
    };
    let is_seen = witness_state.receipt.is_some() || witness_state.promised.is_some();
    let mut stage = if is_seen { ExchangeStage::Seen } else { ExchangeStage::Unknown };
    for record in source.ledger.rounds(id).map_err(internal)? {
        let (round, is_releasable) = describe_round(source, &record)?;
        stage = if is_releasable { ExchangeStage::Certified } else { ExchangeStage::Recorded };
        details.rounds.push(round);
        details.epoch = Some(source.view.epoch());
        fill_from_evidence(
            &mut details,
            &record.nro,
            record.evidence.as_deref(),
            record.dropped,
            with_addresses,
        );
    }
    if let Some((verdict, _)) = source.witness.token(id).map_err(internal)? {
        stage = ExchangeStage::Decided;
        details.token_verdict = verdict_code(verdict);
    }
    details.set_stage(stage);
    // A proof outside the ledger comes last, because the last round is taken for the mail's verdict.
    if !(stage == ExchangeStage::Decided && details.rounds.iter().any(|round| round.certified))
        && details.dropped_millis == 0
        && let Some(record) = source.witness.verdict_record(id).map_err(internal)?
        && record.certificate.is_some()
    {
        add_record(&mut details, record, source.view.members(), None, with_addresses);
    }
    Ok(details)
}

/// Adds a verdict that has its token, as a round. `log_position` is its entry and its index in that, if it has any.
pub(super) fn add_record(
    details: &mut ExchangeDetails,
    record: VerdictRecord,
    members: &[Member],
    log_position: Option<&(Entry, usize)>,
    with_addresses: bool,
) {
    let leaf = record.leaf;
    let certificate = record.certificate.as_deref().and_then(|bytes| QuorumCertificate::parse(bytes).ok());
    let mut round = ExchangeRound {
        round: leaf.round.get(),
        verdict: verdict_code(leaf.verdict),
        leaf: leaf.hash().as_bytes().to_vec(),
        recorded_millis: leaf.time.millis(),
        ordered_millis: leaf.time.millis(),
        certified: certificate.is_some(),
        ..ExchangeRound::default()
    };
    if let Some((entry, leaf_index)) = log_position {
        (round.index, round.sequence) = (entry.first() + *leaf_index as u64, entry.sequence);
        round.ordered_millis = entry.time.millis();
    }
    for member in members {
        let is_in_certificate = certificate
            .iter()
            .flat_map(QuorumCertificate::votes)
            .any(|vote| *vote.signer() == member.key_id());
        let has_voted_for_leaf = log_position.and_then(|(entry, leaf_index)| {
            Some(entry.votes.iter().find(|ballot| *ballot.vote.signer() == member.key_id())?.has(*leaf_index))
        });
        let names = match has_voted_for_leaf.or(is_in_certificate.then_some(true)) {
            Some(true) => &mut round.voters,
            Some(false) => &mut round.abstained,
            None => &mut round.missing,
        };
        names.push(member.name.clone());
    }
    details.rounds.push(round);
    details.set_stage(ExchangeStage::Decided);
    (details.token_verdict, details.epoch) = (verdict_code(leaf.verdict), Some(record.epoch));
    let nro = record.nro.unwrap_or_default();
    fill_from_evidence(details, &nro, record.evidence.as_deref(), record.dropped, with_addresses);
}

/// Fills in `details` from the parties' signed statements, unless those have been deleted.
fn fill_from_evidence(
    details: &mut ExchangeDetails,
    nro: &[u8],
    evidence: Option<&[u8]>,
    evidence_deleted_at: Option<Timestamp>,
    with_addresses: bool,
) {
    details.kept_bytes = nro.len().saturating_add(evidence.map_or(0, <[u8]>::len)) as u64;
    details.dropped_millis = evidence_deleted_at.map_or(0, Timestamp::millis);
    // The NRO was verified before it was stored. Reporting later corruption is left to an audit.
    let Ok(nro) = Signed::<Nro>::parse(nro) else { return };
    let terms = &nro.payload().terms;
    details.protocol = terms.protocol.to_string();
    details.created_millis = terms.created.millis();
    details.expires_millis = terms.expires.millis();
    if with_addresses {
        details.sender = terms.sender.address.as_str().to_owned();
        details.recipient = terms.recipient.address.as_str().to_owned();
    }
}

/// Describes one round, and returns whether all conditions for releasing a signature share are met.
fn describe_round(
    source: &AuditDataSources,
    record: &DecidedMailRecord,
) -> Result<(ExchangeRound, bool), Status> {
    let entry_record =
        source.ledger.block(record.sequence).map_err(internal)?.ok_or_else(ledger_replaced_error)?;
    let (leaf, leaf_index) = (record.leaf, record.leaf_index as usize);
    let tally = source.witness.tally(&entry_record).map_err(internal)?;
    let first_leaf_index = entry_record.log_size.saturating_sub(entry_record.leaves.len() as u64);
    let mut round = ExchangeRound {
        round: leaf.round.get(),
        verdict: verdict_code(leaf.verdict),
        index: first_leaf_index.saturating_add(leaf_index as u64),
        leaf: leaf.hash().as_bytes().to_vec(),
        sequence: record.sequence,
        recorded_millis: leaf.time.millis(),
        ordered_millis: entry_record.time.millis(),
        ..ExchangeRound::default()
    };
    for (member, index) in source.view.members().iter().zip(0..) {
        let names = match tally.vote_of(index) {
            Some(vote) if vote.leaves.contains(leaf_index) => &mut round.voters,
            Some(_) => &mut round.abstained,
            None => &mut round.missing,
        };
        names.push(member.name.clone());
        if tally.has_acknowledged(leaf_index, index) {
            round.acknowledged.push(member.name.clone());
        }
    }
    round.certified = round.voters.len() >= source.view.quorum().q();
    Ok((round, tally.releasable_leaf(leaf_index).is_some()))
}
