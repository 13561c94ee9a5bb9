//! A simulated member that wraps the production engine, and the messages in flight between members.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::Vote;
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};

use super::disabled_rules::DisabledSafetyRule;
use super::disk::Disk;
use super::logs::{ForkedLogs, ballot_leaves};
use super::member_storage::MemberStorage;
use crate::messages::ReceivedVote;
use crate::signing::engine::{
    AddVoteResult, ClockReading, DurableWrite, MemberIdentity, OutgoingMessage, SignedMessageRebuilder,
    SigningEngine, Storage as _,
};
use crate::signing::persistent_state::{ReceiptArrivalRecord, SigningState};
use crate::testing::{TestSigners, after};

pub(super) const MAX_INCOMPLETE_TALLIES: usize = 16;

#[derive(Clone)]
pub(super) struct InFlightMessage {
    pub(super) to: usize,
    from: usize,
    content: Content,
}

#[derive(Clone)]
enum Content {
    Vote(ReceivedVote),
    Acknowledgement(Signed<QuorumCertificateAck>),
}

impl InFlightMessage {
    pub(super) const fn vote(vote: ReceivedVote) -> Self {
        Self { to: 0, from: 0, content: Content::Vote(vote) }
    }

    pub(super) const fn acknowledgement(acknowledgement: Signed<QuorumCertificateAck>) -> Self {
        Self { to: 0, from: 0, content: Content::Acknowledgement(acknowledgement) }
    }
}

/// The messages in flight, and a record of every vote that was ever sent.
pub(super) struct Network {
    logs: ForkedLogs,
    member_count: usize,
    in_flight: Vec<InFlightMessage>,
    recorded_votes: HashSet<Digest>,
    /// By author: the vote, and its leaves.
    votes: Vec<(usize, ReceivedVote, Vec<Leaf>)>,
    /// By author: all statements that somebody was given.
    statements: Vec<(usize, Signed<RoundChangeStatement>)>,
    /// By signer: the highest number of a vote that has reached any member, even if it is not processed yet.
    max_delivered: HashMap<KeyId, u64>,
}

impl Network {
    pub(super) fn new(logs: &ForkedLogs, member_count: usize) -> Self {
        let (in_flight, recorded_votes, votes, statements, max_delivered) = Default::default();
        Self { logs: logs.clone(), member_count, in_flight, recorded_votes, votes, statements, max_delivered }
    }

    pub(super) const fn len(&self) -> usize {
        self.in_flight.len()
    }

    pub(super) fn take(&mut self, index: usize) -> InFlightMessage {
        self.in_flight.swap_remove(index)
    }

    pub(super) fn copy(&self, index: usize) -> InFlightMessage {
        self.in_flight[index].clone()
    }

    /// Records a vote, whether or not it will ever be sent.
    fn record(&mut self, received: &ReceivedVote) {
        if self.recorded_votes.insert(Digest::of(received.vote.bytes())) {
            let (author, leaves) = self.logs.read_vote(received);
            self.votes.push((author, received.clone(), leaves));
        }
    }

    pub(super) fn record_direct_vote(&mut self, author: usize, vote: &Signed<Vote>, leaf: Leaf) {
        if self.recorded_votes.insert(Digest::of(vote.bytes())) {
            self.votes.push((author, ReceivedVote { vote: vote.clone(), leaves: Vec::new() }, vec![leaf]));
        }
    }

    pub(super) fn send(&mut self, from: usize, to: usize, message: &InFlightMessage) {
        if let Content::Vote(received) = &message.content {
            self.record(received);
        }
        self.in_flight.push(InFlightMessage { from, to, ..message.clone() });
    }

    pub(super) fn send_all(&mut self, from: usize, message: &InFlightMessage) {
        for to in (0..self.member_count).filter(|to| *to != from) {
            self.send(from, to, message);
        }
    }

    pub(super) fn record_statement(&mut self, author: usize, statement: &Signed<RoundChangeStatement>) {
        self.statements.push((author, statement.clone()));
    }

    /// Drops `member`'s messages in flight, and erases from the record what it signed after signature number
    /// `last_known_number`, the newest that other members know.
    pub(super) fn forget(&mut self, member: usize, last_known_number: u64) {
        self.in_flight.retain(|message| message.from != member);
        self.votes
            .retain(|(author, vote, _)| *author != member || vote.vote.payload().number <= last_known_number);
        // The member may sign an erased vote again, with the same bytes, and then it counts.
        self.recorded_votes = self.votes.iter().map(|(_, vote, _)| Digest::of(vote.vote.bytes())).collect();
        self.statements.retain(|(author, statement)| {
            *author != member || statement.payload().number <= last_known_number
        });
    }

    pub(super) fn votes_on(&self, sequence: u64) -> impl Iterator<Item = (usize, &ReceivedVote)> {
        let all = self.votes.iter().map(|(author, received, _)| (*author, received));
        all.filter(move |(_, received)| received.vote.payload().sequence == sequence)
    }

    /// Returns the votes on `exchange`, as pairs of voter and leaf.
    pub(super) fn votes_for(&self, exchange: &ExchangeId) -> impl Iterator<Item = (usize, Leaf)> {
        self.votes.iter().flat_map(|(author, _, leaves)| {
            leaves.iter().filter(|leaf| leaf.exchange == *exchange).map(|leaf| (*author, *leaf))
        })
    }

    /// Asserts that no honest member has signed two logs of the same size, voted twice in a round, or made two
    /// different statements for a round.
    pub(super) fn check_signatures(&self, is_honest: impl Fn(usize) -> bool) {
        let (mut roots, mut leaves, mut numbers) = (HashMap::new(), HashMap::new(), HashMap::new());
        for (author, received, voted) in self.votes.iter().filter(|(author, ..)| is_honest(*author)) {
            let vote = received.vote.payload();
            // All direct votes have sequence 0.
            let subject = (vote.sequence, (vote.sequence == 0).then_some(vote.ballot));
            let first_subject = numbers.entry((author, vote.number)).or_insert(subject);
            assert_eq!(*first_subject, subject, "an honest member used a number twice");
            let root = roots.entry((author, vote.log_size)).or_insert(vote.log_root);
            assert_eq!(*root, vote.log_root, "an honest member signed two logs of one size");
            for leaf in voted {
                let first = leaves.entry((author, leaf.exchange, leaf.round)).or_insert(leaf.hash());
                assert_eq!(*first, leaf.hash(), "an honest member voted twice");
            }
        }
        let mut first_statements = HashMap::new();
        for (author, statement) in self.statements.iter().filter(|(author, _)| is_honest(*author)) {
            let payload = statement.payload();
            let key = (author, payload.exchange, payload.round);
            let first = first_statements.entry(key).or_insert(statement.bytes());
            assert_eq!(*first, statement.bytes(), "an honest member stated two things for one round");
        }
    }
}

pub(super) struct HonestMember {
    world: Arc<TestSigners>,
    index: usize,
    pub(super) storage: MemberStorage,
    pub(super) rebuilder: SignedMessageRebuilder<MemberStorage>,
    pub(super) engine: SigningEngine<MemberStorage>,
    start: Instant,
    /// In milliseconds.
    pub(super) clock_offset: i64,
    /// The next entry to vote on.
    next_sequence: u64,
    steps_until_crash: Option<u32>,
    /// The disk at the previous restart, to which a rollback returns.
    old_disk: Disk,
    vote_requests: Vec<u64>,
}

impl HonestMember {
    pub(super) fn new(
        world: &Arc<TestSigners>,
        logs: &ForkedLogs,
        index: usize,
        branch: usize,
        clock_offset: i64,
        start: Instant,
        disabled_rule: Option<DisabledSafetyRule>,
    ) -> Self {
        let storage = MemberStorage::new(logs, branch, disabled_rule);
        let member = MemberIdentity {
            view: Arc::new(world.view.clone()),
            index: index as u16,
            identity: Arc::new(world.identities[index].clone().into()),
        };
        let rebuilder =
            SignedMessageRebuilder { member, storage: storage.clone(), recent_trees: Default::default() };
        let now = ClockReading { instant: start, clock: after(0) };
        let mut engine =
            SigningEngine::new(rebuilder.clone(), SigningState::Enabled, MAX_INCOMPLETE_TALLIES, now);
        for other in (0..world.identities.len() as u16).filter(|other| usize::from(*other) != index) {
            engine.on_rollback_reply(other, None).unwrap();
        }
        let (world, old_disk, vote_requests) = (Arc::clone(world), Disk::default(), Vec::new());
        Self {
            world,
            index,
            storage,
            rebuilder,
            engine,
            start,
            clock_offset,
            next_sequence: 1,
            steps_until_crash: None,
            old_disk,
            vote_requests,
        }
    }

    pub(super) fn now(&self, clock: u64) -> ClockReading {
        let time = after(0).millis().saturating_add(clock).saturating_add_signed(self.clock_offset);
        let instant = self.start + Duration::from_millis(clock);
        ClockReading { instant, clock: Timestamp::from_millis(time).unwrap() }
    }

    /// Applies up to `max_entries` entries and votes on all applied entries. `crash` is the number of steps until it
    /// crashes.
    pub(super) fn work(&mut self, clock: u64, max_entries: usize, crash: Option<u32>, network: &mut Network) {
        let now = self.now(clock);
        self.engine.set_time(now);
        self.storage.apply(max_entries, now.clock);
        self.steps_until_crash = crash;
        let last = self.storage.last_applied();
        if self.engine.is_checking_rollback() && !self.count_early_votes(last, 0..0, network) {
            return self.restart(clock, false, network);
        }
        while !self.engine.is_checking_rollback() && self.next_sequence <= last {
            let next = self.engine.skip_entries(self.next_sequence, last);
            let end = self.engine.vote(next, last).unwrap();
            if !self.sync(network) {
                return self.restart(clock, false, network);
            }
            self.next_sequence = end;
            if !self.count_early_votes(end - 1, next..end, network) {
                return self.restart(clock, false, network);
            }
            self.engine.evict_tallies();
        }
        self.steps_until_crash = None;
    }

    fn count_early_votes(&mut self, last: u64, voted: Range<u64>, network: &mut Network) -> bool {
        let mut sequences: Vec<u64> = voted.collect();
        for (from, received) in self.engine.take_early_votes(last) {
            sequences.push(received.vote.payload().sequence);
            self.engine.count_vote(from, received).unwrap();
        }
        self.engine.certify(sequences);
        self.sync(network)
    }

    /// Syncs each write and then sends its messages, as the server does. Returns `false` if the member crashes.
    pub(super) fn sync(&mut self, network: &mut Network) -> bool {
        while let Some(write) = self.engine.take_write() {
            let skew = self.world.view.parameters().skew;
            let branch = self.storage.branch();
            self.storage.disk(|disk| disk.check_arrival_times(branch, write.content(), skew));
            self.check_leaf_dates(write.content());
            if self.storage.is_disabled(DisabledSafetyRule::Sync) {
                let disk = self.storage.disk(|disk| disk.clone());
                self.storage.disk(|disk| disk.write(write.content()));
                self.engine.on_synced(write).unwrap();
                self.send(network);
                if self.crashes_now() {
                    self.storage.disk(|current| *current = disk);
                    return false;
                }
                continue;
            }
            if self.crashes_now() {
                return false;
            }
            self.storage.disk(|disk| disk.write(write.content()));
            self.record_own_votes(write.content(), network);
            if self.crashes_now() {
                return false;
            }
            self.engine.on_synced(write).unwrap();
            self.send(network);
        }
        self.send(network);
        true
    }

    fn check_leaf_dates(&self, write: &DurableWrite) {
        let DurableWrite::Ballots { ballots: choices, .. } = write else { return };
        let latest_time = self.engine.now.clock.plus(self.world.view.parameters().skew);
        for (block, leaves) in
            choices.iter().filter(|_| !self.storage.is_disabled(DisabledSafetyRule::LeafTime))
        {
            for leaf in ballot_leaves(block, leaves).filter(|leaf| leaf.round > VotingRound::FIRST) {
                let is_valid =
                    leaf.time <= latest_time || self.rebuilder.repeats_certificate(leaf, block.index);
                assert!(is_valid, "a vote for a postdated leaf");
            }
        }
    }

    fn record_own_votes(&self, write: &DurableWrite, network: &mut Network) {
        if let DurableWrite::Ballots { ballots: choices, .. } = write {
            for (block, _) in choices {
                let own = self.rebuilder.own_vote(block).unwrap();
                own.iter().for_each(|own| network.record(&own.into()));
            }
        }
    }

    fn crashes_now(&mut self) -> bool {
        match &mut self.steps_until_crash {
            Some(0) => true,
            Some(steps) => {
                *steps -= 1;
                false
            }
            None => false,
        }
    }

    fn send(&mut self, network: &mut Network) {
        for message in self.engine.take_messages() {
            match message {
                OutgoingMessage::Votes(votes) => {
                    for vote in votes {
                        network.send_all(self.index, &InFlightMessage::vote(vote));
                    }
                }
                OutgoingMessage::Acknowledgements(all) => {
                    all.into_iter().for_each(|acknowledgement| {
                        network.send_all(self.index, &InFlightMessage::acknowledgement(acknowledgement))
                    });
                }
                OutgoingMessage::RequestVotes(sequence) => self.vote_requests.push(sequence),
                OutgoingMessage::RecordSignature { signer, signature_number: number, bytes } => {
                    self.storage.disk(|disk| disk.record_signature(signer, number, bytes));
                }
                _ => {}
            }
        }
    }

    /// Restarts the member, which loses its volatile state. With `roll_back`, its disk is also rolled back to the copy
    /// from the previous restart.
    pub(super) fn restart(&mut self, clock: u64, roll_back: bool, network: &mut Network) {
        if roll_back {
            self.storage.disk(|disk| *disk = self.old_disk.clone());
        }
        // The clock serves as a random number that the seed determines.
        self.storage.crash([0, 0, 1, 3][clock as usize % 4]);
        self.rebuilder.storage = self.storage.clone();
        self.old_disk = self.storage.disk(|disk| disk.clone());
        let now = self.now(clock);
        let state = match self.storage.disk(|disk| disk.rolled_back()) {
            Some((own, found)) => SigningState::RolledBack { own_counter: own, reported_counter: found },
            None => SigningState::Enabled,
        };
        self.engine = SigningEngine::new(self.rebuilder.clone(), state, MAX_INCOMPLETE_TALLIES, now);
        self.steps_until_crash = None;
        let resumed = self.engine.resume().unwrap();
        self.next_sequence = resumed.end;
        self.sync(network);
        self.engine.acknowledge(resumed).unwrap();
        self.sync(network);
    }

    pub(super) fn switch_branch(&mut self, clock: u64, network: &mut Network) {
        self.storage.switch_branch();
        if !self.storage.is_disabled(DisabledSafetyRule::Edition) {
            self.restart(clock, false, network);
        }
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.engine.is_checking_rollback()
    }

    /// Handles `other`'s reply to the rollback check: the newest message that it has from this member.
    pub(super) fn on_rollback_reply(
        &mut self,
        clock: u64,
        other: usize,
        latest: Option<&[u8]>,
        network: &mut Network,
    ) {
        self.engine.set_time(self.now(clock));
        let latest = latest.filter(|_| !self.storage.is_disabled(DisabledSafetyRule::RollbackCheck));
        if self.engine.on_rollback_reply(other as u16, latest).unwrap() {
            let sequences = self.engine.add_own_votes().unwrap();
            self.engine.certify(sequences);
        }
        self.sync(network);
    }

    pub(super) fn latest_signature_of(&self, member: usize) -> Option<Vec<u8>> {
        let key = self.world.key(member);
        self.storage.disk(|disk| disk.latest_signature(&key))
    }

    /// Returns the member's last signature number at the time when its disk was copied.
    pub(super) const fn old_disk_number(&self) -> u64 {
        self.old_disk.number()
    }

    /// Returns whether another member has received a vote of this one with a signature number above `number`.
    pub(super) fn has_delivered_vote_above(&self, number: u64, network: &Network) -> bool {
        network.max_delivered.get(&self.world.key(self.index)).is_some_and(|max| *max > number)
    }

    /// Returns the signature number of the newest message that this member has from `member`, or 0 if it has none.
    pub(super) fn latest_number_of(&self, member: usize) -> u64 {
        let key = self.world.key(member);
        self.storage.disk(|disk| disk.latest_number_of(&key))
    }

    /// Records a statement that this member has collected from `member`.
    pub(super) fn record_statement(&self, member: usize, statement: &Signed<RoundChangeStatement>) {
        let (key, number) = (self.world.key(member), statement.payload().number);
        self.storage.disk(|disk| disk.record_signature(key, number, statement.bytes().to_vec()));
    }

    pub(super) fn receive(&mut self, clock: u64, message: InFlightMessage, network: &mut Network) {
        self.engine.set_time(self.now(clock));
        let from = message.from as u16;
        match message.content {
            Content::Vote(received) => {
                let latest = network.max_delivered.entry(*received.vote.signer()).or_default();
                *latest = received.vote.payload().number.max(*latest);
                let sequence = received.vote.payload().sequence;
                if self.engine.count_vote(from, received).unwrap() == AddVoteResult::New {
                    self.engine.certify([sequence]);
                }
            }
            Content::Acknowledgement(acknowledgement) => {
                let quorum = self.engine.count_acknowledgement(from, acknowledgement).unwrap().ok().flatten();
                self.engine.store_acknowledgement_quorums(quorum.into_iter().collect());
            }
        }
        self.sync(network);
    }

    /// Returns the verdict for which the member releases its signature share, if any.
    pub(super) fn share(
        &mut self,
        clock: u64,
        exchange: &ExchangeId,
        network: &mut Network,
    ) -> Option<Verdict> {
        self.engine.set_time(self.now(clock));
        let released = self.engine.release_share(exchange).ok().map(|(verdict, _)| verdict);
        self.sync(network);
        released
    }

    /// Describes why the member gives no share and no statement, for a failure message.
    pub(super) fn describe_refusals(
        &mut self,
        clock: u64,
        exchange: &ExchangeId,
        last: VotingRound,
    ) -> String {
        self.engine.set_time(self.now(clock));
        let (share, state) = (self.engine.release_share(exchange), self.engine.state().clone());
        let statement = self.engine.promise_round(exchange, last.next().unwrap());
        format!("member {} is {state:?}; share: {share:?}; statement: {statement:?}", self.index)
    }

    pub(super) fn store_token(&self, exchange: &ExchangeId, verdict: Verdict) {
        self.storage.disk(|disk| disk.store_token(exchange, verdict, [0; Token::SIZE]));
    }

    pub(super) fn see_receipt(&self, clock: u64, exchange: &ExchangeId, command: &ClientCommand) {
        let signed = command.evidence.clone().map(|nrr| (command.nro.clone(), nrr));
        let receipt = ReceiptArrivalRecord { seen_at: self.now(clock).clock, nro_and_nrr: signed };
        self.storage.disk(|disk| disk.see_receipt(exchange, receipt));
    }

    /// Returns the member's statement for `round`, unless it refuses or crashes first.
    pub(super) fn give_statement(
        &mut self,
        clock: u64,
        exchange: &ExchangeId,
        round: VotingRound,
        crash: Option<u32>,
        network: &mut Network,
    ) -> Option<Signed<RoundChangeStatement>> {
        self.engine.set_time(self.now(clock));
        if self.storage.is_disabled(DisabledSafetyRule::Statements) {
            self.storage.disk(|disk| disk.forget_statement(exchange, round));
        }
        self.steps_until_crash = crash;
        let result = self.engine.promise_round(exchange, round);
        if !self.sync(network) {
            self.restart(clock, false, network);
            return None;
        }
        self.steps_until_crash = None;
        result.ok()?;
        self.engine.statement(exchange, round).ok().flatten()
    }

    pub(super) fn evidence(&self, exchange: &ExchangeId) -> Vec<ClientCommand> {
        self.rebuilder.evidence(exchange).unwrap()
    }

    /// Runs the member's periodic maintenance. Returns the entries for which it requests votes.
    pub(super) fn run_maintenance(&mut self, clock: u64, network: &mut Network) -> Vec<u64> {
        self.engine.set_time(self.now(clock));
        self.engine.drop_leaves_decided_elsewhere().unwrap();
        let unacknowledged = self.engine.unacknowledged_entries();
        self.engine.acknowledge(unacknowledged).unwrap();
        self.sync(network);
        self.engine.request_missing_votes();
        self.send(network);
        std::mem::take(&mut self.vote_requests)
    }

    /// Sends member `to` the votes and acknowledgements that this member has for entry `sequence`.
    pub(super) fn answer_vote_request(
        &mut self,
        clock: u64,
        to: usize,
        sequence: u64,
        network: &mut Network,
    ) {
        self.engine.set_time(self.now(clock));
        let Some(block) = self.rebuilder.storage.block(sequence).unwrap() else { return };
        let tally = self.engine.loaded_tally(&block);
        let mut tally =
            tally.unwrap_or_else(|| self.rebuilder.tally(block.clone(), self.engine.may_sign()).unwrap());
        if self.engine.may_sign()
            && let Some(own) = self.rebuilder.own_vote(&block).unwrap()
        {
            tally.add_own(&self.world.view, own);
        }
        for vote in tally.votes_with_replaced() {
            network.send(self.index, to, &InFlightMessage::vote(vote.into()));
        }
        for acknowledgement in tally.all_acknowledgements() {
            network.send(self.index, to, &InFlightMessage::acknowledgement(acknowledgement.clone()));
        }
    }
}
