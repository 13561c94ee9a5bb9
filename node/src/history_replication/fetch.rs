//! Fetching an epoch from another member. Batches are verified on all cores, at low priority, and stored in order.

use std::num::NonZero;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_api::limits;
use fairpost_api::v1::history_client::HistoryClient;
use fairpost_api::v1::{
    ExportEvidenceResponse, ExportLogRequest, Holding, HoldingState, ListVerdictRecordsRequest,
};
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{
    Entry, Header, PendingSignatures, Record, VerdictRecord, Verifier, split,
};
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::os_rng;
use fairpost_proto::trust::Trust;
use fairpost_witness::records::TokenVerifier;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tonic::Streaming;

use super::fetch_plan::{self, DownloadSource};
use super::{Error, HistoryReplicator, Peer};
use crate::host::{background_work, clock};
use crate::members::MemberChannel;
use crate::members::grpc_clients::with_timeout;
use crate::store::{self, AppendPolicy, ArchivedLogEntry, EpochImportStatus};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// A source that streams more slowly than this eventually times out.
const MIN_BYTES_PER_SECOND: u64 = 32 << 10;
/// A batch ends with the entry that takes it past this size. One entry has less than the largest message of Raft.
const BATCH_BYTES: usize = 2 << 20;
const MAX_BATCH_BYTES: usize = BATCH_BYTES + 2 * limits::CONSENSUS;

fn invalid(problem: impl ToString) -> Error {
    Error::Invalid(problem.to_string())
}

/// The download of one epoch from one member.
pub(super) struct PastEpochDownload<'a> {
    pub(super) history: &'a HistoryReplicator,
    pub(super) store: store::PastEpochStore,
    pub(super) trust: Arc<Trust>,
    pub(super) view: &'a View,
    pub(super) peer: &'a Peer,
    pub(super) offer: &'a Holding,
    pub(super) source: DownloadSource,
}

impl PastEpochDownload<'_> {
    /// Succeeds only if this member then has all that the source has offered.
    pub(super) async fn run(&self) -> Result<(), Error> {
        let (epoch, stored_state) = (self.view.epoch(), self.store.state(self.view.epoch()));
        let mut starting_points = fetch_plan::starting_points(&stored_state).peekable();
        let mut fetched_after = 0;
        if self.offer.has_log {
            let resumes_import =
                self.source.may_append && stored_state.completeness != EpochImportStatus::Complete;
            let after =
                starting_points.peek().copied().filter(|_| !resumes_import).unwrap_or(stored_state.sequence);
            fetched_after = self.fetch_log_after(after).await?;
        }
        // Fetch the records outside the log first: the log's earlier parts can be far larger.
        if self.offer.records > 0 && !self.has_all_offered() {
            self.fetch_records().await?;
        }
        for after in starting_points {
            if after < fetched_after && !self.has_all_offered() {
                fetched_after = self.fetch_log_after(after).await?;
            }
        }
        if !self.has_all_offered() {
            return Err(invalid("the other member sent fewer delivery records or proofs than it announced"));
        }
        Ok(self.store.finish(epoch, self.source.completeness.max(stored_state.completeness))?)
    }

    /// Fetches the source's records, and its log if that has forked from the stored one, whatever the counts say.
    pub(super) async fn merge_fork(&self) -> Result<(), Error> {
        self.fetch_log_after(self.store.state(self.view.epoch()).sequence).await?;
        if self.offer.records > 0 { self.fetch_records().await } else { Ok(()) }
    }

    fn has_all_offered(&self) -> bool {
        let stored_state = self.store.state(self.view.epoch());
        stored_state.verdicts >= self.offer.verdicts && stored_state.proofs >= self.offer.proofs
    }

    fn client(&self) -> HistoryClient<MemberChannel> {
        HistoryClient::new(self.peer.streams.clone()).max_decoding_message_size(limits::RECORDS)
    }

    /// Fetches the entries after `after`, or all if the logs differ. Returns the sequence after which it has fetched.
    async fn fetch_log_after(&self, after: u64) -> Result<u64, Error> {
        if self.import_entries(after.min(self.offer.sequence)).await? {
            return Ok(after);
        }
        if self.source.may_replace {
            let shorten = || {
                let (store, view) = (self.store.clone(), self.view.clone());
                background_work::spawn_for(self.offer.verdicts, move || store.shorten_log(&view))
            };
            while shorten().await?? {}
        } else if after == 0 {
            return Ok(0);
        }
        self.import_entries(0).await.map(|_| 0)
    }

    /// Imports the entries after sequence `after`. Returns whether they are of the same log as the stored ones.
    async fn import_entries(&self, after: u64) -> Result<bool, Error> {
        let epoch = self.view.epoch();
        let request = ExportLogRequest { epoch, after_sequence: after };
        let stream = with_timeout(RESPONSE_TIMEOUT, self.client().export_log(request)).await?.into_inner();
        let mut records =
            RecordReader { stream, chunk: Vec::new(), offset: 0, wait_budget: RESPONSE_TIMEOUT };
        let Some(Ok(Record::Header(header))) = records.next().await?.as_deref().map(Record::parse) else {
            return Err(invalid("the log that the other member sent has no header"));
        };
        if (header.epoch, header.sequence) != (epoch, after) {
            return Err(invalid("the other member sent a different log than the one requested"));
        }
        Verifier::new(header.clone(), &self.trust, 0).map_err(invalid)?;
        if self.store.frontier(epoch, after)?.as_ref() != Some(&header.log) {
            return Ok(false);
        }
        let origin = self.source.may_append.then(|| header.node.clone());
        // An empty write records the log's origin, even if the log has no entries.
        self.store_entries(origin.clone(), Vec::new()).await?;
        let batches = BatchReader { records, header, last_sequence: self.offer.sequence };
        let verified_batches = stream::try_unfold(batches, BatchReader::next).map_ok(|batch| {
            let trust = Arc::clone(&self.trust);
            let verify_task = background_work::spawn_for(self.offer.verdicts, move || batch.verify(&trust));
            async { verify_task.await? }
        });
        let mut verified_batches = verified_batches.try_buffered(max_concurrent_batches()).boxed();
        let mut is_same_log = true;
        while let Some(entries) = verified_batches.try_next().await? {
            is_same_log &= self.store_entries(origin.clone(), entries).await?;
        }
        Ok(is_same_log)
    }

    /// Returns a predicate for the verdicts to ignore if they come without a quorum certificate: those that this member
    /// can prove from another epoch. Storing one would hide nothing, but would spread one member's unproved claim. None
    /// is ignored while the epoch is incomplete here, or this member would lag behind the others for ever.
    fn proved_in_other_epoch_filter(&self) -> impl Fn(&ExchangeId) -> bool + Send + use<> {
        let (history, epoch) = (self.history.clone(), self.view.epoch());
        let is_epoch_complete =
            history.holding(epoch).state() == HoldingState::Archived && !history.expects_more(epoch);
        move |exchange| is_epoch_complete && history.is_certified_elsewhere(exchange, epoch).unwrap_or(false)
    }

    /// Stores verified entries. Returns whether they are of the same log as the stored ones.
    async fn store_entries(
        &self,
        origin: Option<String>,
        mut entries: Vec<ArchivedLogEntry>,
    ) -> Result<bool, Error> {
        self.history.check_disk_space()?;
        let (store, view, is_proved_in_other_epoch) =
            (self.store.clone(), self.view.clone(), self.proved_in_other_epoch_filter());
        let write_entries = move || {
            for ArchivedLogEntry { entry, kept: records } in &mut entries {
                for (index, (leaf, record)) in entry.leaves.iter().zip(records).enumerate() {
                    let votes = entry
                        .votes
                        .iter()
                        .filter(|ballot| ballot.has(index) && ballot.vote.payload().epoch == view.epoch());
                    record.token.take_if(|_| {
                        votes.count() < view.quorum().q() && is_proved_in_other_epoch(&leaf.exchange)
                    });
                }
            }
            store.put_entries(
                &view,
                origin.as_deref().map_or(AppendPolicy::KeepVerdictsOnly, AppendPolicy::ExtendFrom),
                entries,
            )
        };
        Ok(background_work::spawn_for(self.offer.verdicts, write_entries).await??)
    }

    /// Fetches the verdict records that the source has outside its log.
    async fn fetch_records(&self) -> Result<(), Error> {
        let epoch = self.view.epoch();
        let pages = stream::try_unfold(Some(Vec::new()), move |cursor: Option<Vec<u8>>| async move {
            let Some(cursor) = cursor else { return Ok(None) };
            let request = ListVerdictRecordsRequest { epoch, cursor };
            let page = with_timeout(RESPONSE_TIMEOUT, self.client().list_verdict_records(request))
                .await?
                .into_inner();
            let next = Some(page.cursor).filter(|next| !next.is_empty() && !page.records.is_empty());
            Ok::<_, Error>(Some((page.records, next)))
        });
        let verified_pages = pages.map_ok(|page| {
            let view = self.view.clone();
            let verify_task =
                background_work::spawn_for(self.offer.verdicts, move || verify_records(&view, &page));
            async { verify_task.await? }
        });
        let (mut verified_pages, mut last_sort_key) =
            (verified_pages.try_buffered(max_concurrent_batches()).boxed(), None);
        while let Some(mut records) = verified_pages.try_next().await? {
            for record in &records {
                let sort_key = Some((record.leaf.time, record.leaf.exchange));
                if std::mem::replace(&mut last_sort_key, sort_key) >= sort_key {
                    return Err(invalid("the delivery records that the other member sent are not in order"));
                }
            }
            self.history.check_disk_space()?;
            let (store, view, is_proved_in_other_epoch) =
                (self.store.clone(), self.view.clone(), self.proved_in_other_epoch_filter());
            let write_records = move || {
                records.retain(|record| {
                    record.certificate.is_some() || !is_proved_in_other_epoch(&record.leaf.exchange)
                });
                store.put_records(&view, records)
            };
            background_work::spawn_for(self.offer.verdicts, write_records).await??;
        }
        Ok(())
    }
}

/// One more than there are cores, since a batch is being stored meanwhile.
fn max_concurrent_batches() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get).min(16) + 1
}

fn verify_records(view: &View, page: &[Vec<u8>]) -> Result<Vec<VerdictRecord>, Error> {
    fairpost_witness::records::verify(view, page, &TokenVerifier::default(), clock::now()).map_err(invalid)
}

/// The records of a stream, one by one.
struct RecordReader {
    stream: Streaming<ExportEvidenceResponse>,
    chunk: Vec<u8>,
    offset: usize,
    /// How much longer the source may keep this member waiting.
    wait_budget: Duration,
}

impl RecordReader {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        if self.offset == self.chunk.len() {
            let waiting_since = Instant::now();
            let Some(chunk) = with_timeout(self.wait_budget, self.stream.message()).await? else {
                return Ok(None);
            };
            let earned_time = Duration::from_millis(chunk.records.len() as u64 * 1000 / MIN_BYTES_PER_SECOND);
            self.wait_budget = (self.wait_budget.saturating_sub(waiting_since.elapsed()) + earned_time)
                .min(RESPONSE_TIMEOUT);
            (self.chunk, self.offset) = (chunk.records, 0);
        }
        let (record, rest) = split(self.chunk.get(self.offset..).unwrap_or_default()).map_err(invalid)?;
        self.offset = self.chunk.len() - rest.len();
        Ok(Some(record.to_vec()))
    }
}

/// Cuts a log into batches of whole entries, each with a header of its own.
struct BatchReader {
    records: RecordReader,
    header: Header,
    last_sequence: u64,
}

/// Entries with their leaves' records, which are still encoded: parsing a token costs about as much as verifying it.
struct Batch {
    header: Header,
    entries: Vec<(Entry, Vec<Vec<u8>>)>,
}

impl BatchReader {
    /// Reads the next record, and adds its size to the batch's `bytes`.
    async fn read_record(&mut self, bytes: &mut usize) -> Result<Vec<u8>, Error> {
        let record = self
            .records
            .next()
            .await?
            .ok_or_else(|| invalid("the log fetched from another member ends early"))?;
        *bytes += record.len();
        if *bytes > MAX_BATCH_BYTES {
            Err(invalid("a log entry that the other member sent is too large"))
        } else {
            Ok(record)
        }
    }

    async fn next(mut self) -> Result<Option<(Batch, Self)>, Error> {
        let (mut batch, mut bytes) = (Batch { header: self.header.clone(), entries: Vec::new() }, 0);
        while bytes < BATCH_BYTES && self.header.sequence < self.last_sequence {
            let Record::Entry(entry) =
                Record::parse(&self.read_record(&mut bytes).await?).map_err(invalid)?
            else {
                return Err(invalid(
                    "the log fetched from another member is malformed: expected an entry, found a \
                     different kind of record",
                ));
            };
            let mut leaf_records = Vec::new();
            for leaf in &entry.leaves {
                leaf_records.push(self.read_record(&mut bytes).await?);
                self.header.log.push(leaf.hash());
            }
            self.header.sequence += 1;
            batch.entries.push((entry, leaf_records));
        }
        Ok((!batch.entries.is_empty()).then_some((batch, self)))
    }
}

impl Batch {
    fn verify(self, trust: &Trust) -> Result<Vec<ArchivedLogEntry>, Error> {
        let mut verifier = Verifier::new(self.header, trust, 0).map_err(invalid)?;
        let (mut tokens, mut entries) =
            (PendingSignatures::new(trust.cluster(), trust.public_key()), Vec::new());
        for (entry, encoded) in self.entries {
            verifier.take(Record::Entry(entry.clone()), &mut tokens);
            let mut leaf_records = Vec::new();
            for bytes in encoded {
                let Record::Kept(leaf_record) = Record::parse(&bytes).map_err(invalid)? else {
                    return Err(invalid(
                        "the log fetched from another member is malformed: expected a mail's signed evidence, found \
                         a different kind of record",
                    ));
                };
                verifier.take(Record::Kept(leaf_record.clone()), &mut tokens);
                leaf_records.push(leaf_record.into());
            }
            entries.push(ArchivedLogEntry { entry, kept: leaf_records });
        }
        for invalid_token in tokens.verify(&mut os_rng()) {
            verifier.refuse(&invalid_token);
        }
        match verifier.finish(clock::now()).findings.first.first() {
            Some(finding) => Err(invalid(&finding.problem)),
            None => Ok(entries),
        }
    }
}
