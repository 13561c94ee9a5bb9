//! Serves past epochs to auditors, from the history store.

use fairpost_api::v1::{ExchangeDetails, ExchangeRound, ExchangeStage, ExportEvidenceRequest};
use fairpost_proto::evidence_log::{Entry, Header, frame};
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::vote::QuorumCertificate;
use tonic::Status;

use super::export::{LogChunkReader, PIECE, span};
use super::mail_details::describe;
use super::{code, replaced};
use crate::api::error::{self, internal};
use crate::history_replication;
use crate::host::clock;
use crate::store::{self, EpochImportStatus, PastEpochStore};

pub(in crate::api) struct PastEpochLogExport {
    history: history_replication::HistoryReplicator,
    store: PastEpochStore,
    epoch: u32,
    /// The header, until it was sent.
    header: Option<Header>,
    /// The next entry, and the last one.
    next: u64,
    until: u64,
    /// The entry that was sent last, and the index of its next leaf.
    current: Option<(Entry, usize)>,
}

impl PastEpochLogExport {
    /// Whether the history has an exportable log of this epoch.
    pub(super) fn is_available(history: &history_replication::HistoryReplicator, epoch: u32) -> bool {
        let state = history.state(epoch);
        state.origin.is_some() && state.completeness != EpochImportStatus::Unfinished
    }

    pub(in crate::api) fn begin(
        history: history_replication::HistoryReplicator,
        epoch: u32,
        asked: &ExportEvidenceRequest,
    ) -> Result<Self, Status> {
        let (trust, state) = (history.trust(), history.state(epoch));
        let found = history.store().filter(|_| Self::is_available(&history, epoch));
        let (Some(store), Some(view), Some(node)) = (found, trust.view_of(epoch), state.origin) else {
            return Err(error::precondition(
                "other_epoch",
                format!("this server has no log of epoch {epoch} (cluster configuration)"),
                &[],
            ));
        };
        let failed = |error| failure(&history, error);
        let size_at = |sequence| match sequence {
            0 => Ok(0),
            sequence => Ok(store.entry(epoch, sequence).map_err(failed)?.ok_or_else(replaced)?.log_size),
        };
        let (next, until) = span(asked, state.sequence, &size_at)?;
        let log = store.frontier(epoch, next - 1).map_err(failed)?.ok_or_else(replaced)?;
        let (cluster, view, size) = (view.cluster(), view.digest(), size_at(until)?);
        let header = Header { cluster, epoch, view, node, sequence: next - 1, log, until, size };
        Ok(Self { history, store, epoch, header: Some(header), next, until, current: None })
    }
}

impl LogChunkReader for PastEpochLogExport {
    fn piece(&mut self) -> Result<Vec<u8>, Status> {
        let mut records = self.header.take().map(|header| frame(&header.to_bytes())).unwrap_or_default();
        let failed = |error| failure(&self.history, error);
        while records.len() < PIECE {
            if let Some((entry, place)) =
                self.current.as_mut().filter(|(entry, place)| *place < entry.leaves.len())
            {
                let kept =
                    self.store.kept(self.epoch, entry, *place).map_err(failed)?.ok_or_else(replaced)?;
                records.extend(frame(&kept.to_bytes(entry.first() + *place as u64)));
                *place += 1;
            } else if self.next <= self.until {
                let entry: Entry =
                    self.store.entry(self.epoch, self.next).map_err(failed)?.ok_or_else(replaced)?;
                records.extend(frame(&entry.to_bytes()));
                (self.next, self.current) = (self.next + 1, Some((entry, 0)));
            } else {
                break;
            }
        }
        Ok(records)
    }
}

fn failure(history: &history_replication::HistoryReplicator, error: store::Error) -> Status {
    history.note_failure(&error);
    internal(error)
}

/// The details of an exchange, if this server has a verdict on it from a past epoch.
pub(super) fn details(
    history: &history_replication::HistoryReplicator,
    id: &ExchangeId,
    addresses: bool,
) -> Result<Option<ExchangeDetails>, Status> {
    let Some(record) = history.find_best(id).map_err(internal)? else { return Ok(None) };
    let (leaf, trust) = (record.leaf, history.trust());
    let certificate = record.certificate.as_deref().and_then(|bytes| QuorumCertificate::parse(bytes).ok());
    let mut round = ExchangeRound {
        round: leaf.round.get(),
        verdict: code(leaf.verdict),
        leaf: leaf.hash().as_bytes().to_vec(),
        recorded_millis: leaf.time.millis(),
        ordered_millis: leaf.time.millis(),
        certified: certificate.is_some(),
        ..ExchangeRound::default()
    };
    let logged = history
        .store()
        .map(|store| store.entry_with(id, record.epoch))
        .transpose()
        .map_err(internal)?
        .flatten();
    if let Some((entry, place)) = &logged {
        (round.index, round.sequence) = (entry.first() + *place as u64, entry.sequence);
        round.ordered_millis = entry.time.millis();
    }
    for member in trust.view_of(record.epoch).into_iter().flat_map(|view| view.members()) {
        let is_certifying = certificate
            .iter()
            .flat_map(QuorumCertificate::votes)
            .any(|vote| *vote.signer() == member.key_id());
        let is_for_it = logged.as_ref().and_then(|(entry, place)| {
            Some(entry.votes.iter().find(|ballot| *ballot.vote.signer() == member.key_id())?.has(*place))
        });
        let names = match is_for_it.or(is_certifying.then_some(true)) {
            Some(true) => &mut round.voters,
            Some(false) => &mut round.abstained,
            None => &mut round.missing,
        };
        names.push(member.name.clone());
    }
    let mut details = ExchangeDetails {
        stage: ExchangeStage::Decided.into(),
        rounds: vec![round],
        token_verdict: code(leaf.verdict),
        server_time_millis: clock::now().millis(),
        epoch: Some(record.epoch),
        ..ExchangeDetails::default()
    };
    let (nro, evidence) = (record.nro.unwrap_or_default(), record.evidence);
    describe(&mut details, &nro, evidence.as_deref(), record.dropped, addresses);
    Ok(Some(details))
}
