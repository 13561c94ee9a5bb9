//! All calls from this server to the other members.
//!
//! Callers depend on the trait [`PeerRpcClient`], of which tests implement only what they need. A new call needs a
//! method here, a client in `grpc_clients`, and a handler in [`crate::api::peer`] or
//! [`crate::api::verdict_signatures`]. Both sides convert messages with `wire`.

pub mod auth;
pub mod error;
pub(crate) mod grpc_clients;
mod send_queues;
pub(crate) mod wire;

use std::future::ready;

use fairpost_proto::cose::Signed;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::EntryHeader;
use fairpost_proto::verdict_leaf::VotingRound;
use fairpost_proto::voting_round::QuorumCertificateAck;
use futures::future::BoxFuture;

pub use self::grpc_clients::{EpochChannel, Error, MemberClients, for_epoch};
use crate::ledger::UnverifiedSnapshotPosition;
use crate::messages::{
    NewVotingRoundReply, QuorumCertificateBundle, ReceivedVote, ReplicatedVerdictSignature,
    SignatureShareReply, SignatureShareRequestError,
};

/// Whoever takes in what members say of entries.
pub trait VoteReceiver: Send + Sync + 'static {
    fn hear_votes(&self, member: u16, votes: Vec<ReceivedVote>);
    fn hear_acknowledgements(&self, member: u16, acknowledgements: Vec<Signed<QuorumCertificateAck>>);
}

/// What a member answers; an error says why there is no answer, for the log.
pub type CallFuture<T> = BoxFuture<'static, Result<T, String>>;

const UNREACHED: &str = "the member is unreachable";

/// What members tell each other of the log's eras ([`crate::recovery::log_reset`]).
#[derive(Clone, Debug, Default)]
pub struct LogResetStatus {
    /// The era that runs at the member.
    pub era: u32,
    /// Its call for another, signed; empty if it does not call.
    pub call: Vec<u8>,
    /// How an era has begun, signed; or empty.
    pub start: Vec<u8>,
}

/// The other members, by their indices. What a method does by itself is what comes about where nobody is reached.
pub trait PeerRpcClient: Send + Sync + 'static {
    /// Sends votes to all others. May drop them: whoever misses them asks.
    fn cast(&self, votes: Vec<ReceivedVote>) {
        drop(votes);
    }

    /// Sends acknowledgements to all others. May drop them, too.
    fn acknowledge(&self, acknowledgements: Vec<Signed<QuorumCertificateAck>>) {
        drop(acknowledgements);
    }

    /// Asks these members for the votes that they have on an entry, and for the acknowledgements of its leaves; answers come
    /// to whoever [`VoteReceiver`] them.
    fn ask(&self, members: Vec<u16>, sequence: u64) {
        let _ = (members, sequence);
    }

    /// The object with the highest number that a member holds of this one's; none if it holds none.
    fn newest(&self, member: u16) -> CallFuture<Option<Vec<u8>>> {
        let _ = member;
        unreached()
    }

    /// Whether a member has an entry that this server, which has come to this position of Raft's log without it, can't get any
    /// more. No answer says no.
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
        unreached()
    }

    fn share(&self, member: u16, exchange: ExchangeId) -> BoxFuture<'static, SignatureShareReply> {
        let _ = (member, exchange);
        Box::pin(ready(Err(SignatureShareRequestError::None(UNREACHED.to_owned()))))
    }

    /// Hands a member what it lacks for its share; gives that.
    fn hand_over(
        &self,
        member: u16,
        bundle: QuorumCertificateBundle,
    ) -> BoxFuture<'static, SignatureShareReply> {
        let _ = (member, bundle);
        Box::pin(ready(Err(SignatureShareRequestError::None(UNREACHED.to_owned()))))
    }

    fn send_tokens(&self, member: u16, copies: Vec<ReplicatedVerdictSignature>) -> CallFuture<()> {
        let _ = (member, copies);
        unreached()
    }

    fn tokens(&self, member: u16, exchanges: Vec<ExchangeId>) -> CallFuture<Vec<ReplicatedVerdictSignature>> {
        let _ = (member, exchanges);
        unreached()
    }

    /// The votes that the others hold on an entry, as they came.
    fn votes(&self, sequence: u64) -> BoxFuture<'static, Vec<ReceivedVote>> {
        let _ = sequence;
        Box::pin(ready(Vec::new()))
    }

    /// How many of the others say that this is so by their own log and ledger.
    fn committed(&self, claim: UnverifiedSnapshotPosition) -> BoxFuture<'static, usize> {
        drop(claim);
        Box::pin(ready(0))
    }

    /// Tells a member of eras, and gives what it tells.
    fn heal(&self, member: u16, news: LogResetStatus) -> CallFuture<LogResetStatus> {
        let _ = (member, news);
        unreached()
    }

    /// What a member has, or had, in the places of these heads, where it is something else.
    fn compare(&self, member: u16, heads: Vec<Signed<EntryHeader>>) -> CallFuture<Vec<Signed<EntryHeader>>> {
        let _ = (member, heads);
        unreached()
    }
}

fn unreached<T: Send + 'static>() -> CallFuture<T> {
    Box::pin(ready(Err(UNREACHED.to_owned())))
}

#[cfg(test)]
pub(crate) struct StubPeerRpcClient;

#[cfg(test)]
impl PeerRpcClient for StubPeerRpcClient {}
