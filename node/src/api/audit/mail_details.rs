//! The details of one exchange, as stored on this server.

use fairpost_api::v1::{ExchangeDetails, ExchangeRound, ExchangeStage};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use tonic::Status;

use super::{AuditDataSources, code, replaced};
use crate::api::error::internal;
use crate::host::clock;
use crate::ledger::DecidedMailRecord;

pub(super) fn details(
    source: &AuditDataSources,
    id: &ExchangeId,
    addresses: bool,
) -> Result<ExchangeDetails, Status> {
    let inspected = source.witness.inspect(id).map_err(internal)?;
    let mut details = ExchangeDetails {
        first_seen_millis: inspected.receipt.map_or(0, Timestamp::millis),
        promised_round: inspected.promised.map_or(0, |round| round.get()),
        server_time_millis: clock::now().millis(),
        ..ExchangeDetails::default()
    };
    let seen = inspected.receipt.is_some() || inspected.promised.is_some();
    let mut stage = if seen { ExchangeStage::Seen } else { ExchangeStage::Unknown };
    for exchange in source.ledger.rounds(id).map_err(internal)? {
        let (round, ripe) = round(source, &exchange)?;
        stage = if ripe { ExchangeStage::Certified } else { ExchangeStage::Recorded };
        details.rounds.push(round);
        details.epoch = Some(source.view.epoch());
        describe(&mut details, &exchange.nro, exchange.evidence.as_deref(), exchange.dropped, addresses);
    }
    if let Some((verdict, _)) = source.witness.token(id).map_err(internal)? {
        stage = ExchangeStage::Decided;
        details.token_verdict = code(verdict);
    }
    details.set_stage(stage);
    Ok(details)
}

/// Fills in `details` from the parties' signed statements, unless those have been deleted.
pub(super) fn describe(
    details: &mut ExchangeDetails,
    nro: &[u8],
    evidence: Option<&[u8]>,
    dropped: Option<Timestamp>,
    addresses: bool,
) {
    details.kept_bytes = nro.len().saturating_add(evidence.map_or(0, <[u8]>::len)) as u64;
    details.dropped_millis = dropped.map_or(0, Timestamp::millis);
    // It was checked before it was stored; a disk that has spoiled it is found by an audit.
    let Ok(nro) = Signed::<Nro>::parse(nro) else { return };
    let terms = &nro.payload().terms;
    details.protocol = terms.protocol.to_string();
    details.created_millis = terms.created.millis();
    details.expires_millis = terms.expires.millis();
    if addresses {
        details.sender = terms.sender.address.as_str().to_owned();
        details.recipient = terms.recipient.address.as_str().to_owned();
    }
}

/// Describes one round, and returns whether all conditions for releasing a signature share are met.
fn round(source: &AuditDataSources, exchange: &DecidedMailRecord) -> Result<(ExchangeRound, bool), Status> {
    let block = source.ledger.block(exchange.sequence).map_err(internal)?.ok_or_else(replaced)?;
    let (leaf, place) = (exchange.leaf, exchange.place as usize);
    let tally = source.witness.tally(&block).map_err(internal)?;
    let first = block.log_size.saturating_sub(block.leaves.len() as u64);
    let mut round = ExchangeRound {
        round: leaf.round.get(),
        verdict: code(leaf.verdict),
        index: first.saturating_add(place as u64),
        leaf: leaf.hash().as_bytes().to_vec(),
        sequence: exchange.sequence,
        recorded_millis: leaf.time.millis(),
        ordered_millis: block.time.millis(),
        ..ExchangeRound::default()
    };
    for (member, index) in source.view.members().iter().zip(0..) {
        let names = match tally.vote_of(index) {
            Some(counted) if counted.leaves.contains(place) => &mut round.voters,
            Some(_) => &mut round.abstained,
            None => &mut round.missing,
        };
        names.push(member.name.clone());
        if tally.has_acknowledged(place, index) {
            round.acknowledged.push(member.name.clone());
        }
    }
    round.certified = round.voters.len() >= source.view.quorum().q();
    Ok((round, tally.releasable(place).is_some()))
}
