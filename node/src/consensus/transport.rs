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
}

/// The transport for Raft's messages.
///
/// # Relies on
///
/// Connections are mutually authenticated: a response is the member's own, and the other side's
/// [`RaftHandle`](super::RaftHandle) is given the ID of the real sender.
///
/// Raft enforces timeouts by dropping the future.
pub trait Transport: Clone + Send + Sync + 'static {
    /// Sends entries, or a heartbeat, to [`RaftHandle::append_entries`](super::RaftHandle::append_entries).
    fn append_entries(
        &self,
        to: u64,
        member: &Member,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send;

    /// Sends a vote request to [`RaftHandle::vote`](super::RaftHandle::vote).
    fn vote(
        &self,
        to: u64,
        member: &Member,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send;

    /// Sends a pre-vote request to [`RaftHandle::pre_vote`](super::RaftHandle::pre_vote).
    fn pre_vote(
        &self,
        to: u64,
        member: &Member,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send;

    /// Sends a leadership transfer request to [`RaftHandle::take_lead`](super::RaftHandle::take_lead).
    fn take_lead(
        &self,
        to: u64,
        member: &Member,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send;

    /// Asks how much of a snapshot the member has already: [`RaftHandle::held`](super::RaftHandle::held).
    fn held(&self, to: u64, member: &Member) -> impl Future<Output = Result<Bytes, Error>> + Send;

    /// Sends a snapshot, in chunks of at most [`CHUNK_BYTES`](super::network::CHUNK_BYTES), to
    /// [`RaftHandle::install_snapshot`](super::RaftHandle::install_snapshot).
    fn install_snapshot(
        &self,
        to: u64,
        member: &Member,
        chunks: BoxStream<'static, Bytes>,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send;
}
