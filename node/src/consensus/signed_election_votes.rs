//! Signed election votes (grants): a leader must present those of a majority, or nobody follows it.
//!
//! Grants accompany every message, because after a restart of either side a leader cannot know who has seen them.
//!
//! # Specification
//!
//! A voter signs a [`VoteGrant`] once Raft has its vote on disk. The candidate verifies it before Raft counts the vote,
//! stores it, and as leader attaches all grants of its term to every message. A follower rejects a leader without a
//! majority's grants, and caches successful checks.
//!
//! # Relies on
//!
//! - Raft's vote never decreases, and is on disk before Raft responds.
//! - A synced write also persists earlier writes to the log's database, so a restarted leader has its grants.
//!
//! # Guarantees
//!
//! - A leader that passes [`ElectionVoteTracker::check_elected`] was elected by a majority in this term, and so by an
//!   honest member that had not voted for a later leader (test `a_leader_without_a_majoritys_grants_is_rejected`).
//! - The membership in a log or snapshot is the view's, whatever a leader proposes
//!   ([`ElectionVoteTracker::check_members`]; test `a_leader_does_not_choose_its_members`).
//! - Late grants of an earlier term do not displace those of the current one, and all are on disk (tests
//!   `a_late_grant_of_an_earlier_term_costs_a_leader_nothing`, `concurrent_grants_are_all_persisted`).
//! - Every ledger entry is signed by the leader of its term ([`ElectionVoteTracker::check_entry_signatures`]; test
//!   `a_provably_byzantine_leader_is_suspected_and_replaced`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use ed25519_dalek::VerifyingKey;
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::election_vote::{self, VoteGrant};
use fairpost_proto::ids::ClusterId;
use fairpost_proto::leader_suspicion::{self, Suspicion};
use fairpost_proto::leader_transfer::{self, Transfer};
use fairpost_proto::{cert_chain, log_entry};
use fairpost_witness::keys::IdentityKey;
use openraft::EntryPayload;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::codec::{self, Encode, Reader};
use super::log_store::{self, LogStore};
use super::message::AppendRequest;
use super::message_filter::RaftProtocolViolation;
use super::types::{Entry, Member, Membership, Vote};

/// More grants than any view has members.
const MAX_GRANTS: u64 = 64;
/// Size of a grant's length prefix plus one byte.
const MIN_GRANT_BYTES: u64 = 5;

#[derive(Clone)]
pub(crate) struct VoterSet {
    cluster: ClusterId,
    epoch: u32,
    identity: Arc<IdentityKey>,
    voters: BTreeMap<u64, Voter>,
    max_faulty: usize,
}

#[derive(Clone)]
struct Voter {
    member: Member,
    identity: VerifyingKey,
}

impl VoterSet {
    /// The members of a view, by index. `identity` is this node's identity key.
    pub(crate) fn new(view: &View, identity: Arc<IdentityKey>) -> Self {
        Self {
            cluster: view.cluster(),
            epoch: view.epoch(),
            identity,
            voters: voters(view.members()),
            max_faulty: view.quorum().f(),
        }
    }

    /// The members of a proposal, which replicate the log of its key ceremony. Its digest serves as the cluster ID.
    pub(crate) fn of_proposal(proposal: &Proposal, identity: Arc<IdentityKey>) -> Self {
        Self {
            cluster: ClusterId::new(*proposal.digest().as_bytes()),
            epoch: 0,
            identity,
            voters: voters(proposal.members()),
            max_faulty: proposal.quorum().f(),
        }
    }

    /// The members by Raft node ID.
    pub(crate) fn members(&self) -> BTreeMap<u64, Member> {
        self.voters.iter().map(|(id, voter)| (*id, voter.member.clone())).collect()
    }

    pub(super) const fn max_faulty(&self) -> usize {
        self.max_faulty
    }

    pub(super) fn name(&self, id: u64) -> String {
        self.voters.get(&id).map_or_else(|| id.to_string(), |voter| voter.member.name.clone())
    }

    /// Signs a suspicion of the leader of this term. `None` if `leader` is not a member.
    pub(super) fn sign_suspicion(&self, leader: u64, term: u64) -> Option<Vec<u8>> {
        let suspect = cert_chain::key_id(&self.voters.get(&leader)?.identity);
        let suspicion = Suspicion { cluster: self.cluster, epoch: self.epoch, term, suspect };
        Some(self.identity.sign(suspicion).bytes().to_vec())
    }

    /// Verifies a suspicion, and returns its author, suspect and term.
    pub(super) fn verify_suspicion(
        &self,
        signed: &Signed<Suspicion>,
    ) -> Result<(u64, u64, u64), leader_suspicion::Error> {
        let (ids, keys): (Vec<u64>, Vec<VerifyingKey>) =
            self.voters.iter().map(|(id, voter)| (*id, voter.identity)).unzip();
        let suspicion = leader_suspicion::check(signed, self.cluster, self.epoch, &keys)?;
        // The fallback is unreachable: the check returns indexes into `keys`.
        let id = |index: usize| ids.get(index).copied().unwrap_or(u64::MAX);
        Ok((id(suspicion.by), id(suspicion.suspect), suspicion.term))
    }

    fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}

fn voters(members: &[fairpost_proto::cluster_config::Member]) -> BTreeMap<u64, Voter> {
    let voter = |member: &fairpost_proto::cluster_config::Member| Voter {
        member: Member { name: member.name.clone(), address: member.address.clone() },
        identity: member.identity,
    };
    (0..).zip(members.iter().map(voter)).collect()
}

/// The grants of one term.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ElectionVotes {
    pub(super) term: u64,
    pub(super) grants: BTreeMap<u64, Bytes>,
}

impl Encode for ElectionVotes {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), codec::Error> {
        buffer.put_u64(self.term);
        buffer.put_slice(&write_list(&self.grants)?);
        Ok(())
    }

    fn read(reader: &mut Reader) -> Result<Self, codec::Error> {
        Ok(Self { term: reader.u64()?, grants: read_list(reader)? })
    }
}

/// The encoding of an empty list of grants.
pub(super) const EMPTY_GRANT_LIST: [u8; 1] = [0];

/// Encodes the grants that prove an election: `count 8; that many {node 64, length 32, grant}`, by ascending node.
///
/// # Errors
///
/// If there are more grants than any view has members.
pub fn write_list(grants: &BTreeMap<u64, Bytes>) -> Result<Bytes, codec::Error> {
    let found = grants.len() as u64;
    let too_many = codec::Error::TooMany { expected: MAX_GRANTS, found };
    let mut buffer = BytesMut::new();
    buffer.put_u8(u8::try_from(found).ok().filter(|_| found <= MAX_GRANTS).ok_or(too_many)?);
    for (node, grant) in grants {
        let found = grant.len() as u64;
        let too_long = codec::Error::TooMany { expected: u32::MAX.into(), found };
        buffer.put_u64(*node);
        buffer.put_u32(u32::try_from(found).map_err(|_| too_long)?);
        buffer.put_slice(grant);
    }
    Ok(buffer.freeze())
}

pub(super) fn read_list(reader: &mut Reader) -> Result<BTreeMap<u64, Bytes>, codec::Error> {
    let count = reader.u8()?;
    let count = reader.check_count(count.into(), MAX_GRANTS, 8 + MIN_GRANT_BYTES)?;
    let mut grants = BTreeMap::new();
    let mut previous_voter = None;
    for _ in 0..count {
        let voter = reader.u64()?;
        if let Some(previous_voter) = previous_voter.filter(|previous_voter| *previous_voter >= voter) {
            return Err(codec::Error::Order { last: previous_voter, found: voter });
        }
        previous_voter = Some(voter);
        let length = reader.u32()?;
        grants.insert(voter, reader.take(length.into())?);
    }
    Ok(grants)
}

struct Inner {
    voter_set: VoterSet,
    log: LogStore,
    /// The grants that this node has received.
    received_votes: watch::Sender<ElectionVotes>,
    /// Held while the grants are copied and queued for writing, so that the last write is the most complete.
    write_lock: tokio::sync::Mutex<()>,
    /// The last leader that has presented a majority's grants.
    verified_leader: Mutex<Option<Vote>>,
}

/// Signs, stores and verifies grants. Clones share state.
#[derive(Clone)]
pub(super) struct ElectionVoteTracker(Arc<Inner>);

impl fmt::Debug for ElectionVoteTracker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Grants").field(&*self.0.received_votes.borrow()).finish()
    }
}

impl ElectionVoteTracker {
    /// Loads the stored grants from the log's database.
    pub(super) fn new(voter_set: VoterSet, log: LogStore) -> Result<Self, log_store::Error> {
        let received_votes = watch::Sender::new(log.grants()?.unwrap_or_default());
        let (write_lock, verified_leader) = (tokio::sync::Mutex::new(()), Mutex::default());
        Ok(Self(Arc::new(Inner { voter_set, log, received_votes, write_lock, verified_leader })))
    }

    /// All members except `own_id`, by ID.
    pub(super) fn other_members(&self, own_id: u64) -> BTreeMap<u64, Member> {
        let mut members = self.0.voter_set.members();
        members.remove(&own_id);
        members
    }

    /// A member's name and address, both empty for an unknown ID.
    pub(super) fn member(&self, id: u64) -> Member {
        self.0.voter_set.voters.get(&id).map(|voter| voter.member.clone()).unwrap_or_default()
    }

    pub(super) fn name(&self, id: u64) -> String {
        self.0.voter_set.name(id)
    }

    pub(super) fn max_faulty(&self) -> usize {
        self.0.voter_set.max_faulty
    }

    pub(super) fn majority(&self) -> usize {
        self.0.voter_set.majority()
    }

    /// Signs this node's grant for `candidate` in this term. Call this only after Raft has cast that vote.
    pub(super) fn sign_grant(&self, candidate: u64, term: u64) -> Result<Bytes, RaftProtocolViolation> {
        let grant = self.grant_payload(candidate, term)?;
        let identity = &self.0.voter_set.identity;
        Ok(Bytes::copy_from_slice(identity.sign(grant).bytes()))
    }

    /// Verifies the grant from `voter` for this node, and queues it to be written before anything that this
    /// node writes as leader. Does not wait for the disk. A grant for an earlier term than the stored ones is ignored,
    /// since Raft no longer counts it.
    pub(super) async fn store_grant(
        &self,
        own_id: u64,
        voter: u64,
        term: u64,
        grant: Bytes,
    ) -> Result<(), super::transport::Error> {
        let to_refusal =
            |violation: RaftProtocolViolation| super::transport::Error::Refused(violation.to_string());
        self.verify_grant(own_id, term, voter, &grant).map_err(to_refusal)?;
        let own_grant = self.sign_grant(own_id, term).map_err(to_refusal)?;
        let is_stored = self.0.received_votes.send_if_modified(|votes| {
            if term < votes.term {
                return false;
            }
            if term > votes.term {
                *votes = ElectionVotes { term, grants: BTreeMap::from([(own_id, own_grant)]) };
            }
            votes.grants.insert(voter, grant);
            true
        });
        if !is_stored {
            return Ok(());
        }
        let _guard = self.0.write_lock.lock().await;
        let votes = self.0.received_votes.borrow().clone();
        let result = self.0.log.put_grants(&votes).await;
        result.map_err(|error| super::transport::Error::Unreachable(error.to_string()))
    }

    /// The encoded grants that this node presents as leader of this term.
    pub(super) fn leader_grants(&self, own_id: u64, term: u64) -> Result<Bytes, RaftProtocolViolation> {
        let votes = self.0.received_votes.borrow();
        if votes.term == term {
            return write_list(&votes.grants)
                .map_err(|error| RaftProtocolViolation::Grant(error.to_string()));
        }
        drop(votes);
        // A cluster of one elects itself.
        let own_grant_only = BTreeMap::from([(own_id, self.sign_grant(own_id, term)?)]);
        write_list(&own_grant_only).map_err(|error| RaftProtocolViolation::Grant(error.to_string()))
    }

    /// Waits until this node has more than `f` grants in this term, including its own, so that one is from an honest
    /// member. Returns them encoded. There is no timeout.
    pub(super) async fn corroborated_grants(&self, term: u64) -> Result<Bytes, RaftProtocolViolation> {
        let mut receiver = self.0.received_votes.subscribe();
        let max_faulty = self.0.voter_set.max_faulty;
        let result = receiver.wait_for(|votes| votes.term == term && votes.grants.len() > max_faulty).await;
        let votes = result.map_err(|error| RaftProtocolViolation::Grant(error.to_string()))?;
        write_list(&votes.grants).map_err(|error| RaftProtocolViolation::Grant(error.to_string()))
    }

    /// Whether `encoded_grants` has more than `f` valid grants for this candidate, and so one from an honest member.
    pub(super) fn has_honest_grant(&self, candidate: u64, term: u64, encoded_grants: &Bytes) -> bool {
        self.count_grants(candidate, term, encoded_grants)
            .is_ok_and(|count| count > self.0.voter_set.max_faulty)
    }

    /// Whether the voters behind [`Self::has_honest_grant`] include a member of every majority. Never if `f` is 0,
    /// where a candidate's own grant would suffice.
    pub(super) fn honest_grant_meets_every_majority(&self) -> bool {
        let VoterSet { voters, max_faulty, .. } = &self.0.voter_set;
        *max_faulty > 0 && max_faulty + self.majority() >= voters.len()
    }

    /// Checks that `encoded_grants` has a majority's grants for the leader of this vote.
    pub(super) fn check_elected(
        &self,
        vote: &Vote,
        encoded_grants: &Bytes,
    ) -> Result<(), RaftProtocolViolation> {
        if *self.0.verified_leader.lock() == Some(*vote) {
            return Ok(());
        }
        let (candidate, term) = (vote.leader_id.node_id, vote.leader_id.term);
        let (expected, found) =
            (self.0.voter_set.majority(), self.count_grants(candidate, term, encoded_grants)?);
        if found < expected {
            return Err(RaftProtocolViolation::NotGranted { term, node: candidate, expected, found });
        }
        *self.0.verified_leader.lock() = Some(*vote);
        Ok(())
    }

    /// Counts the grants for this candidate in `encoded_grants`. Fails if any is invalid.
    fn count_grants(
        &self,
        candidate: u64,
        term: u64,
        encoded_grants: &Bytes,
    ) -> Result<usize, RaftProtocolViolation> {
        if encoded_grants.is_empty() {
            return Ok(0);
        }
        let mut reader = Reader::new(encoded_grants.clone());
        let grants = read_list(&mut reader).and_then(|grants| reader.expect_end().map(|()| grants));
        let grants = grants.map_err(|error| RaftProtocolViolation::Grant(error.to_string()))?;
        grants.iter().try_for_each(|(voter, grant)| self.verify_grant(candidate, term, *voter, grant))?;
        Ok(grants.len())
    }

    /// Signs a leadership transfer to `successor`, as leader of this term.
    pub(super) fn sign_transfer(&self, successor: u64, term: u64) -> Result<Bytes, RaftProtocolViolation> {
        let identity = &self.0.voter_set.identity;
        let transfer = self.transfer_payload(successor, term)?;
        Ok(Bytes::copy_from_slice(identity.sign(transfer).bytes()))
    }

    /// Checks that the leader of this term has signed `transfer` for this successor.
    pub(super) fn check_transfer(
        &self,
        leader: u64,
        term: u64,
        successor: u64,
        transfer: &[u8],
    ) -> Result<(), RaftProtocolViolation> {
        let (expected, identity) = (self.transfer_payload(successor, term)?, self.voter(leader)?.identity);
        let result = Signed::<Transfer>::parse(transfer)
            .map_err(leader_transfer::Error::from)
            .and_then(|signed| leader_transfer::check(&signed, expected, &identity));
        result.map_err(|error| RaftProtocolViolation::Transfer(error.to_string()))
    }

    fn transfer_payload(&self, successor: u64, term: u64) -> Result<Transfer, RaftProtocolViolation> {
        let VoterSet { cluster, epoch, .. } = self.0.voter_set;
        let successor = cert_chain::key_id(&self.voter(successor)?.identity);
        Ok(Transfer { cluster, epoch, term, successor })
    }

    /// Checks that the membership is exactly the view's members, all of them voters.
    pub(super) fn check_members(&self, found: &Membership) -> Result<(), RaftProtocolViolation> {
        let expected = self.0.voter_set.members();
        let voter_ids: BTreeSet<u64> = expected.keys().copied().collect();
        let is_equal = found.get_joint_config() == &vec![voter_ids]
            && found.nodes().map(|(id, member)| (*id, member.clone())).eq(expected);
        if is_equal { Ok(()) } else { Err(RaftProtocolViolation::Members { found: format!("{found}") }) }
    }

    /// Checks that each ledger entry is signed by the leader in its log ID.
    pub(super) fn check_entry_signatures(
        &self,
        request: &AppendRequest,
    ) -> Result<(), RaftProtocolViolation> {
        for Entry { log_id, payload } in &request.entries {
            // A payload without a ledger header needs no signature, since the ledger ignores it.
            let EntryPayload::Normal(proposal) = payload else { continue };
            let Some(header) = log_entry::head(&proposal.0) else { continue };
            let leader = log_id.leader_id.node_id;
            let identity = self.voter(leader)?.identity;
            if cert_chain::key_id(&identity) != *header.signer() || header.verify(&identity).is_err() {
                return Err(RaftProtocolViolation::NotSigned { index: log_id.index, leader });
            }
        }
        Ok(())
    }

    fn grant_payload(&self, candidate: u64, term: u64) -> Result<VoteGrant, RaftProtocolViolation> {
        let VoterSet { cluster, epoch, .. } = self.0.voter_set;
        let candidate = cert_chain::key_id(&self.voter(candidate)?.identity);
        Ok(VoteGrant { cluster, epoch, term, candidate })
    }

    fn voter(&self, id: u64) -> Result<&Voter, RaftProtocolViolation> {
        self.0.voter_set.voters.get(&id).ok_or(RaftProtocolViolation::NoMember { found: id })
    }

    fn verify_grant(
        &self,
        candidate: u64,
        term: u64,
        voter: u64,
        bytes: &[u8],
    ) -> Result<(), RaftProtocolViolation> {
        let expected = self.grant_payload(candidate, term)?;
        let identity = self.voter(voter)?.identity;
        let result = Signed::<VoteGrant>::parse(bytes)
            .map_err(election_vote::Error::from)
            .and_then(|signed| election_vote::check(&signed, expected, &identity));
        result.map_err(|error| RaftProtocolViolation::Grant(error.to_string()))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::mpsc;

    use futures::{FutureExt as _, future};
    use tokio::task::coop;

    use super::super::tests::mocks::{fixed_clock, member, open};
    use super::*;
    use crate::consensus::LogRetention;
    use crate::store::{self, Database, DatabaseKind, Durability, WriteBatchSink, WriteOps, Writer};

    /// A node's identity key.
    pub(in crate::consensus) fn key(id: u64) -> ed25519_dalek::SigningKey {
        ed25519_dalek::SigningKey::from_bytes(&[id as u8; 32])
    }

    /// The nodes from 1 to `size`, as `own` sees them.
    pub(in crate::consensus) fn electorate(own: u64, size: u64) -> VoterSet {
        let voter = |id| (id, Voter { member: member(id), identity: key(id).verifying_key() });
        let voters = (1..=size).map(voter).collect();
        let faulty = fairpost_proto::quorum::Quorum::most_faults(size as usize);
        VoterSet {
            cluster: ClusterId::new([1; 32]),
            epoch: 0,
            identity: Arc::new(key(own).into()),
            voters,
            max_faulty: faulty,
        }
    }

    /// The encoded list of these voters' grants for `candidate` in `term`.
    pub(in crate::consensus) fn granted(
        voters: impl IntoIterator<Item = u64>,
        candidate: u64,
        term: u64,
    ) -> Bytes {
        let grant = |voter: u64| {
            let (key, candidate) = (key(voter), cert_chain::key_id(&key(candidate).verifying_key()));
            let grant = VoteGrant { cluster: ClusterId::new([1; 32]), epoch: 0, term, candidate };
            let signed = Signed::sign(grant, cert_chain::key_id(&key.verifying_key()), &key);
            (voter, Bytes::copy_from_slice(signed.bytes()))
        };
        write_list(&voters.into_iter().map(grant).collect()).unwrap()
    }

    async fn open_tracker(folder: &std::path::Path, own: u64) -> (ElectionVoteTracker, store::WriterHandle) {
        let db = open(folder, LogStore::COLUMNS).await;
        let (writer, _) = Writer::start(db.clone(), DatabaseKind::Log, |_| {}).unwrap();
        let log = LogStore::open(db, writer.clone(), fixed_clock(1), LogRetention::default()).unwrap();
        (ElectionVoteTracker::new(electorate(own, 4), log).unwrap(), writer)
    }

    #[tokio::test]
    async fn a_leader_without_a_majoritys_grants_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let (tracker, _) = open_tracker(folder.path(), 1).await;
        let vote = Vote::new_committed(7, 2);
        let check = |grants: Bytes| tracker.check_elected(&vote, &grants);
        let too_few = |found| Err(RaftProtocolViolation::NotGranted { term: 7, node: 2, expected: 3, found });
        assert_eq!(check(granted([2, 3], 2, 7)), too_few(2));
        assert_eq!(check(granted([], 2, 7)), too_few(0));
        for other in [granted([2, 3, 4], 3, 7), granted([2, 3, 4], 2, 6), granted([2, 3, 5], 2, 7)] {
            assert!(matches!(
                check(other),
                Err(RaftProtocolViolation::Grant(_) | RaftProtocolViolation::NoMember { .. })
            ));
        }
        let mut duplicated = BytesMut::from(&granted([2, 3], 2, 7)[..]);
        let again = duplicated.clone();
        duplicated[0] = 3;
        duplicated.put_slice(&again[1..again.len() / 2 + 1]);
        assert!(matches!(check(duplicated.freeze()), Err(RaftProtocolViolation::Grant(_))), "a duplicate");
        // A grant under another member's number.
        let mut renamed = BytesMut::from(&granted([1, 2, 3], 2, 7)[..]);
        renamed[1..9].copy_from_slice(&0_u64.to_be_bytes());
        assert!(check(renamed.freeze()).is_err());
        assert_eq!(check(granted([1, 2, 3], 2, 7)), Ok(()));
        assert_eq!(check(Bytes::new()), Ok(()), "the grants are needed only once per term");
        let next_term = tracker.check_elected(&Vote::new_committed(8, 2), &granted([1, 2, 3], 2, 7));
        assert!(next_term.is_err(), "a new term needs new grants");
        let other_leader = tracker.check_elected(&Vote::new_committed(7, 3), &Bytes::new());
        assert!(other_leader.is_err(), "another leader needs its own grants");
        let mut longer = BytesMut::from(&granted([1, 2, 3], 2, 9)[..]);
        longer.put_u8(0);
        let longer = tracker.check_elected(&Vote::new_committed(9, 2), &longer.freeze());
        assert!(matches!(longer, Err(RaftProtocolViolation::Grant(_))), "{longer:?}");
    }

    #[tokio::test]
    async fn a_candidate_stores_valid_grants_across_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let (candidate, writer) = open_tracker(folder.path(), 1).await;
        let grant_of = |voter| single_grant(voter, 1, 7);
        candidate.store_grant(1, 2, 7, grant_of(2)).await.unwrap();
        candidate.store_grant(1, 3, 7, grant_of(2)).await.unwrap_err();
        candidate.store_grant(1, 3, 7, Bytes::new()).await.unwrap_err();
        candidate.store_grant(1, 3, 7, grant_of(3)).await.unwrap();
        let grants = candidate.leader_grants(1, 7).unwrap();
        assert_eq!(grants, granted([1, 2, 3], 1, 7));
        drop(candidate);
        writer.close().await;
        let (restarted, _) = open_tracker(folder.path(), 1).await;
        assert_eq!(restarted.leader_grants(1, 7).unwrap(), grants);
        // The grants of an earlier term are ignored, and then replaced.
        assert_eq!(restarted.leader_grants(1, 8).unwrap(), granted([1], 1, 8));
        restarted.store_grant(1, 4, 9, single_grant(4, 1, 9)).await.unwrap();
        assert_eq!(restarted.leader_grants(1, 9).unwrap(), granted([1, 4], 1, 9));
    }

    #[tokio::test]
    async fn a_late_grant_of_an_earlier_term_costs_a_leader_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let (leader, writer) = open_tracker(folder.path(), 1).await;
        for (voter, term) in [(2, 8), (3, 8), (4, 7)] {
            leader.store_grant(1, voter, term, single_grant(voter, 1, term)).await.unwrap();
        }
        assert_eq!(leader.leader_grants(1, 8).unwrap(), granted([1, 2, 3], 1, 8));
        drop(leader);
        writer.close().await;
        let (restarted, _) = open_tracker(folder.path(), 1).await;
        assert_eq!(restarted.leader_grants(1, 8).unwrap(), granted([1, 2, 3], 1, 8));
    }

    #[tokio::test]
    async fn concurrent_grants_are_all_persisted() {
        let folder = tempfile::tempdir().unwrap();
        let (candidate, writer) = open_tracker(folder.path(), 1).await;
        let store_grant = |voter| candidate.store_grant(1, voter, 7, single_grant(voter, 1, 7));
        // With tokio's task budget used up, the first call yields when it queues its write, but the second does not.
        while coop::consume_budget().now_or_never().is_some() {}
        let (first, second) = future::join(store_grant(2), coop::unconstrained(store_grant(3))).await;
        first.and(second).unwrap();
        drop(candidate);
        writer.close().await;
        let (restarted, _) = open_tracker(folder.path(), 1).await;
        assert_eq!(restarted.leader_grants(1, 7).unwrap(), granted([1, 2, 3], 1, 7));
    }

    /// A disk that blocks until the sender is dropped.
    struct BlockedDisk(Database, mpsc::Receiver<()>);

    impl WriteBatchSink for BlockedDisk {
        fn write(
            &mut self,
            ops: &mut dyn Iterator<Item = &WriteOps>,
            durability: Durability,
        ) -> Result<(), store::Error> {
            let _ = self.1.recv();
            self.0.write(ops, durability)
        }

        fn flush(&mut self) -> Result<(), store::Error> {
            self.0.flush()
        }
    }

    #[tokio::test]
    async fn a_vote_counts_however_slow_the_candidates_disk_is() {
        let folder = tempfile::tempdir().unwrap();
        let db = open(folder.path(), LogStore::COLUMNS).await;
        let (release, latch) = mpsc::channel();
        let (writer, _) =
            Writer::start_with(BlockedDisk(db.clone(), latch), DatabaseKind::Log, |_| {}).unwrap();
        let log = LogStore::open(db, writer, fixed_clock(1), LogRetention::default()).unwrap();
        let candidate = ElectionVoteTracker::new(electorate(1, 4), log).unwrap();
        let result = candidate.store_grant(1, 2, 7, single_grant(2, 1, 7)).now_or_never();
        // Release the disk before asserting, or a failure would leave the writer blocked.
        drop(release);
        result.expect("storing a grant does not wait for the disk").unwrap();
        assert_eq!(candidate.leader_grants(1, 7).unwrap(), granted([1, 2], 1, 7));
    }

    /// One grant without the list's framing, as in a vote response.
    fn single_grant(voter: u64, candidate: u64, term: u64) -> Bytes {
        let list = granted([voter], candidate, term);
        list.slice(1 + 8 + 4..)
    }

    #[tokio::test]
    async fn a_leader_does_not_choose_its_members() {
        let folder = tempfile::tempdir().unwrap();
        let (tracker, _) = open_tracker(folder.path(), 1).await;
        let members: BTreeMap<u64, Member> = (1..=4).map(|id| (id, member(id))).collect();
        let voters = |ids: &[u64]| vec![ids.iter().copied().collect::<BTreeSet<u64>>()];
        let check = |voters, members| tracker.check_members(&Membership::new(voters, members));
        assert_eq!(check(voters(&[1, 2, 3, 4]), members.clone()), Ok(()));
        let assert_rejected =
            |outcome| assert!(matches!(outcome, Err(RaftProtocolViolation::Members { .. })), "{outcome:?}");
        assert_rejected(check(voters(&[1, 2, 3]), members.clone()));
        assert_rejected(check([voters(&[1, 2, 3, 4]), voters(&[1])].concat(), members.clone()));
        let mut moved = members.clone();
        moved.insert(3, Member { address: "elsewhere.example:1".into(), ..member(3) });
        assert_rejected(check(voters(&[1, 2, 3, 4]), moved));
        let mut more = members;
        more.insert(5, member(5));
        assert_rejected(check(voters(&[1, 2, 3, 4]), more));
    }
}
