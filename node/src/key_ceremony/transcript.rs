//! Streams the key ceremony's transcript to authorized callers.
//!
//! # Guarantees
//!
//! A caller that sends many requests and reads nothing uses little memory: each caller has a concurrency limit, and a
//! chunk is read only when the previous one was consumed
//! (`chunks_are_read_on_demand_and_calls_are_limited_per_caller`). While the ceremony runs there is no file, and
//! each call holds the whole transcript in memory, so a total limit applies as well. No member needs the transcript
//! then.

use std::fs::File;
use std::io::{self, Cursor, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::{ConcurrencyLimit, ConcurrencyPermit};
use fairpost_api::v1::TranscriptPart;
use fairpost_proto::ids::KeyId;
use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::task::spawn_blocking;
use tonic::Status;

use super::state_machine::KeyCeremonyStateMachine;
use crate::members::error;

/// The size of one chunk of a transcript, in bytes.
const CHUNK_BYTES: usize = 1 << 20;
/// How many calls of one operator or member may be under way.
const MAX_CALLS_PER_CALLER: usize = 2;
/// The total limit on calls while each of them holds a transcript in memory.
const MAX_IN_MEMORY_CALLS: usize = 4;
/// The retry delay when the concurrency limit is reached.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) enum TranscriptSource {
    /// The ceremony is still running.
    Log(KeyCeremonyStateMachine),
    /// The ceremony is over.
    File(PathBuf),
}

impl TranscriptSource {
    fn open(self) -> io::Result<Box<dyn Read + Send>> {
        match self {
            Self::Log(log) => Ok(Box::new(Cursor::new(log.transcript()))),
            Self::File(path) => Ok(Box::new(File::open(path)?)),
        }
    }
}

pub(super) struct TranscriptDownloadService {
    source: TranscriptSource,
    call_limit: Arc<ConcurrencyLimit<KeyId>>,
}

impl TranscriptDownloadService {
    pub(super) fn new(source: TranscriptSource) -> Self {
        let max_calls = match source {
            TranscriptSource::Log(_) => MAX_IN_MEMORY_CALLS,
            TranscriptSource::File(_) => usize::MAX,
        };
        Self { source, call_limit: ConcurrencyLimit::new(MAX_CALLS_PER_CALLER, max_calls) }
    }

    /// Streams the transcript in chunks, within the caller's concurrency limit.
    pub(super) async fn stream_to(
        &self,
        caller: KeyId,
    ) -> Result<BoxStream<'static, Result<TranscriptPart, Status>>, Status> {
        let overloaded =
            || error::overloaded("too many concurrent requests for the key ceremony transcript", RETRY_AFTER);
        let permit = self.call_limit.take(caller).ok_or_else(overloaded)?;
        let source = self.source.clone();
        // The blocking task owns the permit, so that it counts even after the caller has cancelled.
        let open_task =
            spawn_blocking(move || source.open().map(|source| ChunkReader { source, _permit: permit }));
        let opened = open_task.await.map_err(error::internal)?;
        let reader = opened.map_err(|error| {
            Status::not_found(format!("this server has no key ceremony transcript: {error}"))
        })?;
        Ok(reader.stream())
    }
}

struct ChunkReader {
    source: Box<dyn Read + Send>,
    _permit: ConcurrencyPermit<KeyId>,
}

impl ChunkReader {
    /// The next chunk; empty at the end.
    fn next_chunk(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.source.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn stream(self) -> BoxStream<'static, Result<TranscriptPart, Status>> {
        stream::unfold(Some(self), |reader| async {
            let mut reader = reader?;
            let read = spawn_blocking(move || {
                let chunk = reader.next_chunk();
                (reader, chunk)
            });
            match read.await {
                Ok((_, Ok(bytes))) if bytes.is_empty() => None,
                Ok((reader, Ok(bytes))) => Some((Ok(TranscriptPart { bytes }), Some(reader))),
                Ok((_, Err(cause))) => Some((Err(error::internal(&cause)), None)),
                Err(cause) => Some((Err(error::internal(&cause)), None)),
            }
        })
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::proposal_approval::ApprovedProposal;
    use tonic::Code;

    use super::super::testing::state;
    use super::*;
    use crate::testing::TestSigners;

    /// Makes 100 calls, and returns the streams of those that are admitted.
    async fn open_unread_streams(
        transcripts: &TranscriptDownloadService,
        caller: impl Fn(u8) -> KeyId,
    ) -> Vec<BoxStream<'static, Result<TranscriptPart, Status>>> {
        let mut streams = Vec::new();
        for call in 0..100 {
            match transcripts.stream_to(caller(call)).await {
                Ok(parts) => streams.push(parts),
                Err(status) => assert_eq!(status.code(), Code::ResourceExhausted),
            }
        }
        streams
    }

    #[tokio::test]
    async fn chunks_are_read_on_demand_and_calls_are_limited_per_caller() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("transcript");
        std::fs::write(&path, vec![1; 3 * CHUNK_BYTES]).unwrap();
        let transcripts = TranscriptDownloadService::new(TranscriptSource::File(path.clone()));
        let [rogue, other] = [1, 2].map(|key| KeyId::new([key; 32]));
        let mut unread = open_unread_streams(&transcripts, |_| rogue).await;
        assert_eq!(unread.len(), MAX_CALLS_PER_CALLER);
        // The unread streams block no other caller.
        let mut parts = transcripts.stream_to(other).await.unwrap();
        assert!(parts.next().await.unwrap().unwrap().bytes == vec![1; CHUNK_BYTES]);
        // The next chunks have the file's new content, so they were not read ahead.
        std::fs::write(&path, vec![2; 2 * CHUNK_BYTES + 1]).unwrap();
        assert!(parts.next().await.unwrap().unwrap().bytes == vec![2; CHUNK_BYTES]);
        assert!(parts.next().await.unwrap().unwrap().bytes == [2]);
        assert!(parts.next().await.is_none());
        unread.pop();
        assert!(transcripts.stream_to(rogue).await.is_ok(), "a dropped stream frees its caller's slot");
    }

    #[tokio::test]
    async fn in_memory_transcripts_are_limited_during_the_ceremony() {
        let state = state(&TestSigners::new(), "ours");
        let proposal = state.ceremony.proposal();
        let log = KeyCeremonyStateMachine::new(proposal, ApprovedProposal::new(proposal.clone()));
        let transcripts = TranscriptDownloadService::new(TranscriptSource::Log(log));
        let mut unread = open_unread_streams(&transcripts, |call| KeyId::new([call; 32])).await;
        assert_eq!(unread.len(), MAX_IN_MEMORY_CALLS);
        let mut parts = unread.remove(0);
        assert_eq!(parts.next().await.unwrap().unwrap().bytes, state.transcript.to_bytes());
        assert!(parts.next().await.is_none());
        drop(parts);
        assert!(transcripts.stream_to(KeyId::new([200; 32])).await.is_ok(), "the slot is free again");
    }
}
