//! The interface between Raft and the network: request and response as bytes.

use std::future::Future;

use bytes::Bytes;
use futures::stream::BoxStream;

use super::types::Member;

/// Why a member gave no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the other member is unreachable: {0}")]
    Unreachable(String),
    #[error("the Raft request was refused: {0}")]
    Refused(String),
    /// It does not know the question: its version is an earlier one.
    #[error("the other member's software version does not support this call")]
    Unsupported,
}

/// Who carries Raft's messages.
///
/// # Relies on
///
/// The connection proves to each side who the other is: what comes back is the member's own answer, and the
/// other side's [`RaftHandle`](super::RaftHandle) is given the id of the member that really sent.
///
/// Answers are awaited for a limited time: Raft drops the future when it has waited long enough.
pub trait Transport: Clone + Send + Sync + 'static {
    /// Carries entries, or a heartbeat, to [`RaftHandle::append_entries`](super::RaftHandle::append_entries).
    fn append_entries(
        &self,
        to: u64,
        member: &Member,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send;

    /// Carries a candidate's call to [`RaftHandle::vote`](super::RaftHandle::vote).
    fn vote(
        &self,
        to: u64,
        member: &Member,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send;

    /// Carries the question whether the member would vote so to [`RaftHandle::pre_vote`](super::RaftHandle::pre_vote).
    /// Where nothing else is said it runs an earlier version.
    fn pre_vote(
        &self,
        to: u64,
        member: &Member,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send {
        let _ = (to, member, request);
        std::future::ready(Err(Error::Unsupported))
    }

    /// Carries an offer of the lead to [`RaftHandle::take_lead`](super::RaftHandle::take_lead). Where nothing else is
    /// said it runs an earlier version.
    fn take_lead(
        &self,
        to: u64,
        member: &Member,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send {
        let _ = (to, member, request);
        std::future::ready(Err(Error::Unsupported))
    }

    /// Asks how much of a snapshot the member has already: [`RaftHandle::held`](super::RaftHandle::held). Where nothing
    /// else is said it runs an earlier version.
    fn held(&self, to: u64, member: &Member) -> impl Future<Output = Result<Bytes, Error>> + Send {
        let _ = (to, member);
        std::future::ready(Err(Error::Unsupported))
    }

    /// Carries a snapshot, in chunks of at most [`CHUNK_BYTES`](super::CHUNK_BYTES), to
    /// [`RaftHandle::install_snapshot`](super::RaftHandle::install_snapshot).
    fn install_snapshot(
        &self,
        to: u64,
        member: &Member,
        chunks: BoxStream<'static, Bytes>,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send;
}
