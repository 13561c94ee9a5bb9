//! All calls from this server to the other members.
//!
//! Callers depend on the trait [`PeerRpcClient`], of which tests implement only what they need. A new call needs a
//! method here, a client in `grpc_clients`, and a handler in [`crate::api::peer`] or
//! [`crate::api::signature_replication`]. Both sides convert messages with `wire_format`.

pub mod auth;
pub(crate) mod error;
pub(crate) mod grpc_clients;
mod links;
mod reply_budget;
mod send_queues;
pub(crate) mod wire_format;

use std::future::ready;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::EntryHeader;
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::ledger::UnverifiedSnapshotMetadata;
use fairpost_witness::messages::advance::AdvanceReply;
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;
use fairpost_witness::messages::{NewVotingRoundReply, ReceivedVote};
use futures::future::BoxFuture;

pub(crate) use self::grpc_clients::Error;
pub(crate) use self::grpc_clients::MemberClients;
pub use self::grpc_clients::{EpochChannel, for_epoch};
pub use self::reply_budget::MemberChannel;
use crate::messages::{ReplicatedThresholdSignature, SignatureShareReply, SignatureShareRequestError};
use crate::store::IdPage;

/// Receives the votes and acknowledgements that other members return.
pub(crate) trait VoteReceiver: Send + Sync + 'static {
    fn hear_votes(&self, member: u16, votes: Vec<ReceivedVote>);
    fn hear_acknowledgements(&self, member: u16, acknowledgements: Vec<Signed<QuorumCertificateAck>>);
}

/// The result of a call to a member. The error is a message for logging.
pub(crate) type CallFuture<T> = BoxFuture<'static, Result<T, String>>;

const UNREACHABLE_MESSAGE: &str = "the member is unreachable";

/// Calls to the other members, addressed by index. The default implementations behave as if none were reachable.
pub(crate) trait PeerRpcClient: Send + Sync + 'static {
    /// Broadcasts votes to the other members. Best effort: a member that misses votes requests them.
    fn cast(&self, votes: Vec<ReceivedVote>) {
        drop(votes);
    }

    /// Broadcasts acknowledgements to the other members. Also best effort.
    fn acknowledge(&self, acknowledgements: Vec<Signed<QuorumCertificateAck>>) {
        drop(acknowledgements);
    }

    /// Requests the votes on an entry, and the acknowledgements of its leaves, from `members`. The responses go to the
    /// [`VoteReceiver`].
    fn ask(&self, members: Vec<u16>, sequence: u64) {
        let _ = (members, sequence);
    }

    /// Fetches the highest-numbered message signed by this server that `member` has, if any.
    fn newest(&self, member: u16) -> CallFuture<Option<Vec<u8>>> {
        let _ = member;
        unreachable_error()
    }

    /// Whether `member` has an entry that this server can no longer get, having reached `position` in the Raft log
    /// without it. Returns `false` if the member does not respond.
    fn parted(&self, member: u16, sequence: u64, position: Vec<u8>) -> BoxFuture<'static, bool> {
        let _ = (member, sequence, position);
        Box::pin(ready(false))
    }

    /// A member's statement for a round of an exchange, with the evidence that it has.
    fn statement(
        &self,
        member: u16,
        exchange: ExchangeId,
        round: VotingRound,
    ) -> CallFuture<NewVotingRoundReply> {
        let _ = (member, exchange, round);
        unreachable_error()
    }

    /// Requests a member's signature share for an exchange.
    fn share(&self, member: u16, exchange: ExchangeId) -> BoxFuture<'static, SignatureShareReply> {
        let _ = (member, exchange);
        Box::pin(ready(Err(SignatureShareRequestError::None(UNREACHABLE_MESSAGE.to_owned()))))
    }

    /// Sends a member the quorum certificate that it lacks, and returns its signature share.
    fn hand_over(
        &self,
        member: u16,
        bundle: QuorumCertificateBundle,
    ) -> BoxFuture<'static, SignatureShareReply> {
        let _ = (member, bundle);
        Box::pin(ready(Err(SignatureShareRequestError::None(UNREACHABLE_MESSAGE.to_owned()))))
    }

    fn send_tokens(&self, member: u16, tokens: Vec<ReplicatedThresholdSignature>) -> CallFuture<()> {
        let _ = (member, tokens);
        unreachable_error()
    }

    /// Fetches the tokens that a member has for these exchanges, unverified.
    fn tokens(
        &self,
        member: u16,
        exchanges: Vec<ExchangeId>,
    ) -> CallFuture<Vec<ReplicatedThresholdSignature>> {
        let _ = (member, exchanges);
        unreachable_error()
    }

    /// Fetches the other members' votes on an entry, unverified.
    fn votes(&self, sequence: u64) -> BoxFuture<'static, Vec<ReceivedVote>> {
        let _ = sequence;
        Box::pin(ready(Vec::new()))
    }

    /// How many other members confirm `claim` from their own log and ledger.
    fn committed(&self, claim: UnverifiedSnapshotMetadata) -> BoxFuture<'static, usize> {
        drop(claim);
        Box::pin(ready(0))
    }

    /// Succeeds if the member has recently found itself healthy.
    fn probe_health(&self, member: u16) -> CallFuture<()> {
        let _ = member;
        unreachable_error()
    }

    /// Returns the differing entry headers that a member has, or had, at the same positions as `heads`.
    fn compare(&self, member: u16, heads: Vec<Signed<EntryHeader>>) -> CallFuture<Vec<Signed<EntryHeader>>> {
        let _ = (member, heads);
        unreachable_error()
    }

    /// Sends a member the encoded call of a direct round, and returns its reply, unverified.
    fn advance(&self, member: u16, request: Vec<u8>) -> CallFuture<AdvanceReply> {
        let _ = (member, request);
        unreachable_error()
    }

    /// One page of the exchanges whose proofs a member claims to have outside its log.
    fn unlogged_proofs(&self, member: u16, from: ExchangeId) -> CallFuture<IdPage> {
        let _ = (member, from);
        unreachable_error()
    }
}

fn unreachable_error<T: Send + 'static>() -> CallFuture<T> {
    Box::pin(ready(Err(UNREACHABLE_MESSAGE.to_owned())))
}

#[cfg(test)]
pub(crate) struct StubPeerRpcClient;

#[cfg(test)]
impl PeerRpcClient for StubPeerRpcClient {}
