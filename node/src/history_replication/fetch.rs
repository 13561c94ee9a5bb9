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
use fairpost_proto::trust::Trust;
use fairpost_witness::records::TokenVerifier;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rand::rngs::OsRng;
use tonic::Streaming;
use tonic::transport::Channel;

use super::fetch_plan::{self, DownloadSource};
use super::{Error, HistoryReplicator, Peer};
use crate::host::{background_work, clock};
use crate::members::grpc_clients::within;
use crate::store::{self, AppendPolicy, ArchivedLogEntry, EpochImportStatus};

/// How long a source may take to answer, and how many bytes a second it must send beyond that.
const TIMEOUT: Duration = Duration::from_secs(30);
const SLOWEST: u64 = 32 << 10;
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
        let (epoch, own) = (self.view.epoch(), self.store.state(self.view.epoch()));
        let mut earlier = fetch_plan::starting_points(&own).peekable();
        let mut fetched_after = 0;
        if self.offer.has_log {
            let resumes = self.source.may_append && own.completeness != EpochImportStatus::Complete;
            let after = earlier.peek().copied().filter(|_| !resumes).unwrap_or(own.sequence);
            fetched_after = self.log_from(after).await?;
        }
        // Before the earlier parts of the log, which can be far larger.
        if self.offer.records > 0 && !self.has_all() {
            self.records().await?;
        }
        for after in earlier {
            if after < fetched_after && !self.has_all() {
                fetched_after = self.log_from(after).await?;
            }
        }
        if !self.has_all() {
            return Err(invalid("the other member sent fewer delivery records or proofs than it announced"));
        }
        Ok(self.store.finish(epoch, self.source.completeness.max(own.completeness))?)
    }

    fn has_all(&self) -> bool {
        let own = self.store.state(self.view.epoch());
        own.verdicts >= self.offer.verdicts && own.proofs >= self.offer.proofs
    }

    fn client(&self) -> HistoryClient<Channel> {
        HistoryClient::new(self.peer.streams.clone()).max_decoding_message_size(limits::RECORDS)
    }

    /// Fetches the entries after `after`, or all if the logs differ. Returns the sequence after which it has fetched.
    async fn log_from(&self, after: u64) -> Result<u64, Error> {
        if self.log(after.min(self.offer.sequence)).await? {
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
        self.log(0).await.map(|_| 0)
    }

    /// Imports the entries behind this one. Returns whether they are of the same log as the stored ones.
    async fn log(&self, after: u64) -> Result<bool, Error> {
        let epoch = self.view.epoch();
        let request = ExportLogRequest { epoch, after_sequence: after };
        let stream = within(TIMEOUT, self.client().export_log(request)).await?.into_inner();
        let mut records = Records { stream, piece: Vec::new(), offset: 0, allowance: TIMEOUT };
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
        // Also for a log without entries.
        self.put(origin.clone(), Vec::new()).await?;
        let batches = Batches { records, header, until: self.offer.sequence };
        let verified = stream::try_unfold(batches, Batches::next).map_ok(|batch| {
            let trust = Arc::clone(&self.trust);
            let verified = background_work::spawn_for(self.offer.verdicts, move || batch.verify(&trust));
            async { verified.await? }
        });
        let mut verified = verified.try_buffered(threads()).boxed();
        let mut is_same = true;
        while let Some(entries) = verified.try_next().await? {
            is_same &= self.put(origin.clone(), entries).await?;
        }
        Ok(is_same)
    }

    /// Tells whether to ignore a verdict that comes without a quorum certificate, because this member can prove it from
    /// another epoch. Storing it would hide nothing, but would spread one member's word. It is stored all the same if
    /// this member would otherwise lag behind the others for ever.
    fn refuter(&self) -> impl Fn(&ExchangeId) -> bool + Send + use<> {
        let (history, epoch) = (self.history.clone(), self.view.epoch());
        let has_all =
            history.holding(epoch).state() == HoldingState::Archived && !history.expects_more(epoch);
        move |exchange| has_all && history.is_certified_elsewhere(exchange, epoch).unwrap_or(false)
    }

    async fn put(&self, origin: Option<String>, mut entries: Vec<ArchivedLogEntry>) -> Result<bool, Error> {
        self.history.check_room()?;
        let (store, view, is_refuted) = (self.store.clone(), self.view.clone(), self.refuter());
        let put = move || {
            for ArchivedLogEntry { entry, kept } in &mut entries {
                for (place, (leaf, kept)) in entry.leaves.iter().zip(kept).enumerate() {
                    let votes = entry
                        .votes
                        .iter()
                        .filter(|it| it.has(place) && it.vote.payload().epoch == view.epoch());
                    kept.token.take_if(|_| votes.count() < view.quorum().q() && is_refuted(&leaf.exchange));
                }
            }
            store.put_entries(&view, origin.as_deref().map_or(AppendPolicy::No, AppendPolicy::From), entries)
        };
        Ok(background_work::spawn_for(self.offer.verdicts, put).await??)
    }

    async fn records(&self) -> Result<(), Error> {
        let epoch = self.view.epoch();
        let pages = stream::try_unfold(Some(Vec::new()), move |cursor: Option<Vec<u8>>| async move {
            let Some(cursor) = cursor else { return Ok(None) };
            let request = ListVerdictRecordsRequest { epoch, cursor };
            let page = within(TIMEOUT, self.client().list_verdict_records(request)).await?.into_inner();
            let next = Some(page.cursor).filter(|next| !next.is_empty() && !page.records.is_empty());
            Ok::<_, Error>(Some((page.records, next)))
        });
        let verified = pages.map_ok(|page| {
            let view = self.view.clone();
            let verified =
                background_work::spawn_for(self.offer.verdicts, move || verify_records(&view, &page));
            async { verified.await? }
        });
        let (mut verified, mut last) = (verified.try_buffered(threads()).boxed(), None);
        while let Some(mut records) = verified.try_next().await? {
            for record in &records {
                let place = Some((record.leaf.time, record.leaf.exchange));
                if std::mem::replace(&mut last, place) >= place {
                    return Err(invalid("the delivery records that the other member sent are not in order"));
                }
            }
            self.history.check_room()?;
            let (store, view, is_refuted) = (self.store.clone(), self.view.clone(), self.refuter());
            let put = move || {
                records.retain(|record| record.certificate.is_some() || !is_refuted(&record.leaf.exchange));
                store.put_records(&view, records)
            };
            background_work::spawn_for(self.offer.verdicts, put).await??;
        }
        Ok(())
    }
}

/// One more than there are cores, since a batch is being stored meanwhile.
fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get).min(16) + 1
}

fn verify_records(view: &View, page: &[Vec<u8>]) -> Result<Vec<VerdictRecord>, Error> {
    fairpost_witness::records::verify(view, page, &TokenVerifier::default(), clock::now()).map_err(invalid)
}

/// The records of a stream, one by one.
struct Records {
    stream: Streaming<ExportEvidenceResponse>,
    piece: Vec<u8>,
    offset: usize,
    /// How much longer the source may keep this member waiting.
    allowance: Duration,
}

impl Records {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        if self.offset == self.piece.len() {
            let asked = Instant::now();
            let Some(piece) = within(self.allowance, self.stream.message()).await? else { return Ok(None) };
            let earned = Duration::from_millis(piece.records.len() as u64 * 1000 / SLOWEST);
            self.allowance = (self.allowance.saturating_sub(asked.elapsed()) + earned).min(TIMEOUT);
            (self.piece, self.offset) = (piece.records, 0);
        }
        let (record, rest) = split(self.piece.get(self.offset..).unwrap_or_default()).map_err(invalid)?;
        self.offset = self.piece.len() - rest.len();
        Ok(Some(record.to_vec()))
    }
}

/// Cuts a log into batches of whole entries, each with a header of its own.
struct Batches {
    records: Records,
    header: Header,
    until: u64,
}

/// What is kept of the leaves is still encoded: parsing a token costs about as much as verifying it.
struct Batch {
    header: Header,
    entries: Vec<(Entry, Vec<Vec<u8>>)>,
}

impl Batches {
    /// Reads the next record, and adds its size to the batch's `bytes`.
    async fn record(&mut self, bytes: &mut usize) -> Result<Vec<u8>, Error> {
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
        while bytes < BATCH_BYTES && self.header.sequence < self.until {
            let Record::Entry(entry) = Record::parse(&self.record(&mut bytes).await?).map_err(invalid)?
            else {
                return Err(invalid(
                    "the log fetched from another member is malformed: expected an entry, found a \
                     different kind of record",
                ));
            };
            let mut kept = Vec::new();
            for leaf in &entry.leaves {
                kept.push(self.record(&mut bytes).await?);
                self.header.log.push(leaf.hash());
            }
            self.header.sequence += 1;
            batch.entries.push((entry, kept));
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
            let mut kept = Vec::new();
            for bytes in encoded {
                let Record::Kept(leaf) = Record::parse(&bytes).map_err(invalid)? else {
                    return Err(invalid(
                        "the log fetched from another member is malformed: expected a mail's signed evidence, found \
                         a different kind of record",
                    ));
                };
                verifier.take(Record::Kept(leaf.clone()), &mut tokens);
                kept.push(leaf.into());
            }
            entries.push(ArchivedLogEntry { entry, kept });
        }
        for refused in tokens.verify(&mut OsRng) {
            verifier.refuse(&refused);
        }
        match verifier.finish(clock::now()).findings.first.first() {
            Some(finding) => Err(invalid(&finding.problem)),
            None => Ok(entries),
        }
    }
}
