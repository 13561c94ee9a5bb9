//! Streams the key ceremony's transcript to authorized callers.
//!
//! # Guarantees
//!
//! A caller that sends many requests and reads nothing uses little memory: each caller has a concurrency limit, and a
//! chunk is read only when the previous one was consumed
//! (`a_part_is_read_when_it_is_taken_and_who_takes_none_has_few_calls`). While the ceremony runs there is no file, and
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
const PART: usize = 1 << 20;
/// How many calls of one operator or member may be under way.
const EACH: usize = 2;
/// How many of all together, where each has a transcript in memory.
const IN_MEMORY: usize = 4;
/// The retry delay when the concurrency limit is reached.
const RETRY: Duration = Duration::from_secs(1);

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
    places: Arc<ConcurrencyLimit<KeyId>>,
}

impl TranscriptDownloadService {
    pub(super) fn new(source: TranscriptSource) -> Self {
        let all = match source {
            TranscriptSource::Log(_) => IN_MEMORY,
            TranscriptSource::File(_) => usize::MAX,
        };
        Self { source, places: ConcurrencyLimit::new(EACH, all) }
    }

    /// Streams the transcript in chunks, within the caller's concurrency limit.
    pub(super) async fn give(
        &self,
        caller: KeyId,
    ) -> Result<BoxStream<'static, Result<TranscriptPart, Status>>, Status> {
        let full =
            || error::overloaded("too many concurrent requests for the key ceremony transcript", RETRY);
        let place = self.places.take(caller).ok_or_else(full)?;
        let source = self.source.clone();
        // The place is kept as long as the thread works, also when nobody waits any more.
        let opening = spawn_blocking(move || source.open().map(|source| Reading { source, _place: place }));
        let opened = opening.await.map_err(error::internal)?;
        let reading = opened.map_err(|error| {
            Status::not_found(format!("this server has no key ceremony transcript: {error}"))
        })?;
        Ok(reading.stream())
    }
}

struct Reading {
    source: Box<dyn Read + Send>,
    _place: ConcurrencyPermit<KeyId>,
}

impl Reading {
    /// The next part; empty at the end.
    fn part(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.source.by_ref().take(PART as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn stream(self) -> BoxStream<'static, Result<TranscriptPart, Status>> {
        stream::unfold(Some(self), |reading| async {
            let mut reading = reading?;
            let read = spawn_blocking(move || {
                let part = reading.part();
                (reading, part)
            });
            match read.await {
                Ok((_, Ok(bytes))) if bytes.is_empty() => None,
                Ok((reading, Ok(bytes))) => Some((Ok(TranscriptPart { bytes }), Some(reading))),
                Ok((_, Err(fault))) => Some((Err(error::internal(&fault)), None)),
                Err(fault) => Some((Err(error::internal(&fault)), None)),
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
    use crate::testing::World;

    /// What comes of a hundred calls of which nobody takes a part.
    async fn given(
        transcripts: &TranscriptDownloadService,
        caller: impl Fn(u8) -> KeyId,
    ) -> Vec<BoxStream<'static, Result<TranscriptPart, Status>>> {
        let mut given = Vec::new();
        for call in 0..100 {
            match transcripts.give(caller(call)).await {
                Ok(parts) => given.push(parts),
                Err(refused) => assert_eq!(refused.code(), Code::ResourceExhausted),
            }
        }
        given
    }

    #[tokio::test]
    async fn a_part_is_read_when_it_is_taken_and_who_takes_none_has_few_calls() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("transcript");
        std::fs::write(&path, vec![1; 3 * PART]).unwrap();
        let transcripts = TranscriptDownloadService::new(TranscriptSource::File(path.clone()));
        let [rogue, other] = [1, 2].map(|key| KeyId::new([key; 32]));
        let mut held = given(&transcripts, |_| rogue).await;
        assert_eq!(held.len(), EACH);
        // Nobody else waits for that.
        let mut parts = transcripts.give(other).await.unwrap();
        assert!(parts.next().await.unwrap().unwrap().bytes == vec![1; PART]);
        // What is in the file by now comes next: it was not read before.
        std::fs::write(&path, vec![2; 2 * PART + 1]).unwrap();
        assert!(parts.next().await.unwrap().unwrap().bytes == vec![2; PART]);
        assert!(parts.next().await.unwrap().unwrap().bytes == [2]);
        assert!(parts.next().await.is_none());
        held.pop();
        assert!(transcripts.give(rogue).await.is_ok(), "its place is free again");
    }

    #[tokio::test]
    async fn while_the_ceremony_goes_on_few_have_its_transcript_in_memory() {
        let state = state(&World::new(), "ours");
        let proposal = state.ceremony.proposal();
        let log = KeyCeremonyStateMachine::new(proposal, ApprovedProposal::new(proposal.clone()));
        let transcripts = TranscriptDownloadService::new(TranscriptSource::Log(log));
        let mut held = given(&transcripts, |call| KeyId::new([call; 32])).await;
        assert_eq!(held.len(), IN_MEMORY);
        let mut parts = held.remove(0);
        assert_eq!(parts.next().await.unwrap().unwrap().bytes, state.transcript.to_bytes());
        assert!(parts.next().await.is_none());
        drop(parts);
        assert!(transcripts.give(KeyId::new([200; 32])).await.is_ok(), "a place is free again");
    }
}
