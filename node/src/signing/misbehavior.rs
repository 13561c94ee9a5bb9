//! Blame: records of members' Byzantine behaviour, with the evidence.
//!
//! # Specification
//!
//! Two contradictory signatures of one member form a proof of misconduct ([`fairpost_proto::misconduct`]) that anybody
//! can verify. An invalid share or signature is stored as received; only this server knows its sender, from the
//! authenticated connection. Nobody is blamed on hearsay. An invalid round opening is stored with its entry's signed
//! header (`voting_round_validation`), which identifies the leader, whoever relayed it.
//!
//! A blamed member is asked last for signature shares ([`super::collect_signature_shares`]) until an operator clears
//! it. A convicted member is also not followed as leader, and its suspicions are ignored
//! ([`MisbehaviorReporter::watch_convicted`]). Nothing else changes: its signatures still count, because honest servers
//! learn of misbehaviour at different times, or never, and must still agree.
//!
//! # Relies on
//!
//! A caller that blames a member for some data received it from that member over an authenticated connection.
//!
//! # Guarantees
//!
//! - A proof of misconduct is fully verified before it is stored ([`MisbehaviorReporter::convict`];
//!   `votes_that_contradict_each_other_convict_and_others_do_not`).
//! - There is one record per member and [`MisbehaviorKind`]: the first offence with its evidence, and a count
//!   (`repeated_offences_leave_one_record_per_kind`).
//! - A first offence and a clearing are synced immediately. Changed counts are written once a second
//!   ([`MisbehaviorRecorder::run`]; `blame_and_its_clearing_survive_a_restart`).
//! - A contradiction counts once, however often it recurs among the last [`PLACES`].

mod record;

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cbor::Writer;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{Command, EntryHeader};
use fairpost_proto::misconduct::{self, Culprit, Equivocation, Misconduct};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::Vote;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::sleep_until;
use tracing::{debug, warn};

pub(crate) use record::{AccusationClearedRecord, MisbehaviorKind, MisbehaviorRecord};

use super::metrics;
use super::store::misbehavior::MisbehaviorRecordUpdate;
use super::store::{self, Store};
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::host::shutdown::wait_for_shutdown;
use crate::host::ticker;

/// How many contradictions are remembered, so that none counts twice.
pub(crate) const PLACES: usize = 1024;
/// Interval at which changed counts are written.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const MAX_SUBJECT_BYTES: usize = 200;
/// Maximum number of bytes kept of a malformed share.
const MAX_MALFORMED_BYTES: usize = 1024;

/// The node is shutting down, so the latest changes may not be on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the server is shutting down")]
pub(crate) struct ShuttingDownError;

#[derive(Clone)]
pub(crate) struct Options {
    pub trust: Arc<Trust>,
    pub clock: fn() -> Timestamp,
}

/// The blame records, and the changes to them that are not on disk yet.
#[derive(Default)]
struct State {
    records: BTreeMap<(KeyId, MisbehaviorKind), MisbehaviorRecord>,
    cleared: BTreeMap<KeyId, AccusationClearedRecord>,
    recent_offences: RecentOffences,
    dirty_keys: BTreeSet<(KeyId, MisbehaviorKind)>,
    newly_cleared: BTreeSet<KeyId>,
    flush_waiters: Vec<oneshot::Sender<()>>,
    stopped: bool,
}

#[derive(Default)]
struct RecentOffences {
    oldest_first: VecDeque<Digest>,
    ids: HashSet<Digest>,
}

impl RecentOffences {
    /// Remembers an offence, and evicts the oldest if there are more than [`PLACES`].
    fn add(&mut self, id: Digest) {
        if !self.ids.insert(id) {
            return;
        }
        self.oldest_first.push_back(id);
        if self.oldest_first.len() > PLACES
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.ids.remove(&oldest);
        }
    }
}

struct Inner {
    options: Options,
    view: View,
    store: Store,
    state: Mutex<State>,
    write_now: Notify,
    convicted: watch::Sender<BTreeSet<u16>>,
    /// Throttles log lines by member and kind. The kind is `None` for invalid proofs.
    log_throttle: LogThrottle<(KeyId, Option<MisbehaviorKind>)>,
}

#[derive(Clone)]
pub(crate) struct MisbehaviorReporter(Arc<Inner>);

pub(crate) struct MisbehaviorRecorder(Arc<Inner>);

impl MisbehaviorRecorder {
    /// Loads the stored records on the members of the newest view.
    pub(crate) fn open(options: Options, store: Store) -> Result<(Self, MisbehaviorReporter), store::Error> {
        let (records, cleared) = store.blame_records()?;
        let records = records.into_iter().map(|record| ((record.member, record.kind), record));
        let state =
            State { records: records.collect(), cleared: cleared.into_iter().collect(), ..State::default() };
        let view = options.trust.view().clone();
        let (state, write_now, convicted) = (Mutex::new(state), Notify::new(), watch::Sender::default());
        let log_throttle = LogThrottle::default();
        let inner = Arc::new(Inner { options, view, store, state, write_now, convicted, log_throttle });
        inner.publish_convicted();
        for (member, index) in inner.view.members().iter().zip(0_u16..) {
            let is_blamed = inner.is_blamed(index);
            metrics::set_blamed(&member.name, is_blamed);
            if is_blamed {
                warn!(
                    member = member.name,
                    "a member is still marked as faulty (blamed) for earlier misbehaviour, and is asked last for \
                     signature shares"
                );
            }
        }
        Ok((Self(Arc::clone(&inner)), MisbehaviorReporter(inner)))
    }

    /// Runs until `stop` is signalled or the store fails.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) -> Result<(), store::Error> {
        let result = loop {
            let is_stopping = tokio::select! {
                () = wait_for_shutdown(&mut stop) => true,
                () = self.0.write_now.notified() => false,
                () = sleep_until(ticker::next(WRITE_INTERVAL)) => false,
            };
            match self.write().await {
                Ok(()) if !is_stopping => {}
                result => break result,
            }
        };
        let mut state = self.0.state.lock();
        state.stopped = true;
        state.flush_waiters.clear();
        result
    }

    /// Syncs all changes atomically.
    async fn write(&self) -> Result<(), store::Error> {
        let (records, removed_keys, cleared, flush_waiters) = {
            let mut state = self.0.state.lock();
            let dirty_keys = std::mem::take(&mut state.dirty_keys);
            let (mut records, mut removed_keys) = (Vec::new(), Vec::new());
            for key in dirty_keys {
                match state.records.get(&key) {
                    Some(record) => records.push(record.clone()),
                    None => removed_keys.push(key),
                }
            }
            let newly_cleared = std::mem::take(&mut state.newly_cleared);
            let cleared: Vec<(KeyId, AccusationClearedRecord)> = newly_cleared
                .iter()
                .filter_map(|member| Some((*member, *state.cleared.get(member)?)))
                .collect();
            (records, removed_keys, cleared, std::mem::take(&mut state.flush_waiters))
        };
        let mut changes: Vec<MisbehaviorRecordUpdate<'_>> =
            records.iter().map(MisbehaviorRecordUpdate::Put).collect();
        changes.extend(
            removed_keys.iter().map(|(member, kind)| MisbehaviorRecordUpdate::Remove(*member, *kind)),
        );
        changes.extend(
            cleared.iter().map(|(member, cleared)| MisbehaviorRecordUpdate::Cleared(*member, cleared)),
        );
        if !changes.is_empty() {
            self.0.store.update_blame(&changes).await?;
        }
        for waiter in flush_waiters {
            // The caller of `flush` may have stopped waiting.
            let _ = waiter.send(());
        }
        Ok(())
    }
}

impl MisbehaviorReporter {
    pub(crate) fn is_blamed(&self, member: u16) -> bool {
        self.0.is_blamed(member)
    }

    /// Watches the indexes of the members that are convicted by their own signatures, and not cleared.
    pub(crate) fn watch_convicted(&self) -> watch::Receiver<BTreeSet<u16>> {
        self.0.convicted.subscribe()
    }

    pub(crate) fn records(&self) -> Vec<MisbehaviorRecord> {
        self.0.state.lock().records.values().cloned().collect()
    }

    /// The most recent clearing of each member that has been cleared.
    pub(crate) fn cleared(&self) -> Vec<(KeyId, AccusationClearedRecord)> {
        self.0.state.lock().cleared.iter().map(|(member, cleared)| (*member, *cleared)).collect()
    }

    /// The names of the blamed members.
    pub(crate) fn names(&self) -> Vec<String> {
        let members = self.0.view.members().iter().zip(0_u16..);
        members.filter(|(_, index)| self.is_blamed(*index)).map(|(member, _)| member.name.clone()).collect()
    }

    /// Waits until everything reported so far is on disk.
    pub(crate) async fn flush(&self) -> Result<(), ShuttingDownError> {
        let written = {
            let mut state = self.0.state.lock();
            if state.stopped {
                return Err(ShuttingDownError);
            }
            let (sender, written) = oneshot::channel();
            state.flush_waiters.push(sender);
            written
        };
        self.0.write_now.notify_one();
        written.await.map_err(|_| ShuttingDownError)
    }

    /// Clears all blame against `member` on behalf of operator `by`. Returns the number of records removed, once the
    /// change is on disk.
    pub(crate) async fn clear(&self, member: KeyId, by: KeyId) -> Result<u64, ShuttingDownError> {
        let records = {
            let mut state = self.0.state.lock();
            let kinds =
                MisbehaviorKind::ALL.into_iter().filter(|kind| state.records.contains_key(&(member, *kind)));
            let keys: Vec<(KeyId, MisbehaviorKind)> = kinds.map(|kind| (member, kind)).collect();
            for key in &keys {
                state.records.remove(key);
            }
            let records = keys.len() as u64;
            if records > 0 {
                state.dirty_keys.extend(keys);
                state
                    .cleared
                    .insert(member, AccusationClearedRecord { time: (self.0.options.clock)(), by, records });
                state.newly_cleared.insert(member);
            }
            records
        };
        let name = self.0.member_name(&member);
        warn!(member = name, %by, records, "an operator cleared a member's record of misbehaviour (blame): the member \
            is treated normally again");
        metrics::set_blamed(&name, false);
        self.0.publish_convicted();
        self.flush().await?;
        Ok(records)
    }

    /// Blames `member` for a signature share or token that does not verify.
    pub(crate) fn share(&self, member: u16, exchange: &ExchangeId, verdict: Verdict, share: &[u8]) {
        self.blame_sender(member, MisbehaviorKind::Share, format!("exchange {exchange}, {verdict}"), share);
    }

    /// Blames `member` for a signature share that does not parse.
    pub(crate) fn malformed_share(&self, member: u16, exchange: &ExchangeId, problem: &str, bytes: &[u8]) {
        let bytes = bytes.get(..MAX_MALFORMED_BYTES).unwrap_or(bytes);
        self.blame_sender(member, MisbehaviorKind::Share, format!("exchange {exchange}: {problem}"), bytes);
    }

    /// Blames `sender` for a message with an invalid signature. The message may name another signer: the sender either
    /// forged it or forwarded it unverified.
    pub(crate) fn signature(&self, sender: u16, description: String, bytes: &[u8]) {
        self.blame_sender(sender, MisbehaviorKind::Vote, description, bytes);
    }

    /// Blames `sender` for answering a statement request with an invalid statement.
    pub(crate) fn statement(&self, sender: u16, exchange: &ExchangeId, problem: &impl Display, bytes: &[u8]) {
        self.blame_sender(
            sender,
            MisbehaviorKind::Statement,
            format!("exchange {exchange}: {problem}"),
            bytes,
        );
    }

    /// Blames the signer of an entry that opens a round with invalid statements. The header's signature must already be
    /// verified, and its batch must contain `command`.
    pub(crate) fn opening(&self, head: &Signed<EntryHeader>, problem: &impl Display, command: &Command) {
        let (signer, header) = (*head.signer(), head.payload());
        let subject = format!("entry {} of term {}: {problem}", header.sequence, header.term);
        if !self.0.remember_offence(MisbehaviorKind::Opening, &signer, &subject) {
            return;
        }
        let member = self.0.member_name(&signer);
        throttled!(
            self.0.log_throttle, (signer, Some(MisbehaviorKind::Opening)) => warn,
            member, subject, "a leader committed an invalid command: it is marked as faulty (blamed), and \
                asked last for signature shares"
        );
        let evidence = Writer::new().array(2).bytes(head.bytes()).bytes(&command.to_bytes()).finish();
        self.0.record_offence(signer, MisbehaviorKind::Opening, subject, evidence);
    }

    fn blame_sender(&self, member: u16, kind: MisbehaviorKind, subject: String, bytes: &[u8]) {
        let was_blamed = self.is_blamed(member);
        let Some(member) = self.0.view.members().get(usize::from(member)) else { return };
        match kind {
            MisbehaviorKind::Share => metrics::count_invalid_share(&member.name),
            _ => metrics::count_invalid_vote(&member.name),
        }
        if was_blamed {
            debug!(
                member = member.name,
                kind = kind.word(),
                subject,
                "a member already marked as faulty sent more invalid data"
            );
        } else {
            warn!(
                member = member.name,
                kind = kind.word(),
                subject,
                "a member sent invalid data: it is marked as faulty (blamed), and asked last for signature shares"
            );
        }
        self.0.record_offence(member.key_id(), kind, subject, bytes.to_vec());
    }

    /// Blames a member for two conflicting votes, on the same log size or the same entry. Both signatures must already
    /// be verified.
    pub(crate) fn votes(&self, votes: [Signed<Vote>; 2]) {
        let [first, second] = votes.each_ref().map(Signed::payload);
        if first.log_size == second.log_size && first.log_root != second.log_root {
            self.convict(Equivocation::Roots(Box::new(votes)));
            return;
        }
        let signer = *votes[0].signer();
        let subject = format!("entry {}", first.sequence);
        if !self.0.remember_offence(MisbehaviorKind::Ballots, &signer, &subject) {
            return;
        }
        let member = self.0.member_name(&signer);
        throttled!(
            self.0.log_throttle, (signer, Some(MisbehaviorKind::Ballots)) => error,
            member, subject, first = %first.ballot, second = %second.ballot,
            "a member signed two conflicting votes for one log entry"
        );
        metrics::count_equivocation(&member);
        let [first_bytes, second_bytes] = votes.each_ref().map(Signed::bytes);
        self.0.record_offence(
            signer,
            MisbehaviorKind::Ballots,
            subject,
            Writer::new().array(2).bytes(first_bytes).bytes(second_bytes).finish(),
        );
    }

    /// Convicts a leader that has signed two different entries for one term and sequence.
    pub(crate) fn entries(&self, headers: [Signed<EntryHeader>; 2]) {
        self.convict(Equivocation::Entries(Box::new(headers)));
    }

    /// Verifies and stores a proof of equivocation, and blames the culprit. Returns whether it was valid and new.
    pub(crate) fn convict(&self, equivocation: Equivocation) -> bool {
        let (kind, signer, position) = match &equivocation {
            Equivocation::Leaves(votes) => {
                let [first, _] = &**votes;
                let leaf = &first.leaf;
                (MisbehaviorKind::Leaves, *first.vote.signer(), format!("{} {}", leaf.exchange, leaf.round))
            }
            Equivocation::Roots(votes) => {
                let [first, _] = &**votes;
                (MisbehaviorKind::Roots, *first.signer(), first.payload().log_size.to_string())
            }
            Equivocation::Entries(headers) => {
                let [first, _] = &**headers;
                let head = first.payload();
                (MisbehaviorKind::Entries, *first.signer(), format!("{} {}", head.term, head.sequence))
            }
            // Conflicting tokens prove that a quorum has misbehaved, but identify no member.
            Equivocation::Tokens(_) => return false,
        };
        if self.0.state.lock().recent_offences.ids.contains(&offence_id(kind, &signer, &position)) {
            return false;
        }
        // Verify the proof from its encoding, which is all that a third party will have.
        let proof = Misconduct::new((*self.0.options.trust).clone(), equivocation).to_bytes();
        let verification =
            Misconduct::parse(&proof).and_then(|proof| misconduct::verify(&proof, &self.0.options.trust));
        let conviction = match verification {
            Ok(conviction) => conviction,
            Err(problem) => {
                throttled!(
                    self.0.log_throttle, (signer, None) => info,
                    kind = kind.word(), %signer, %problem, "ignoring an invalid proof of a member's misbehaviour"
                );
                return false;
            }
        };
        let Culprit::Member { name, identity, .. } = conviction.culprit else { return false };
        if !self.0.remember_offence(kind, &signer, &position) {
            return false;
        }
        let (subject, first, second) = (conviction.subject, conviction.first, conviction.second);
        throttled!(
            self.0.log_throttle, (signer, Some(kind)) => error,
            member = name, subject, first, second,
            "a member's own signatures prove that it is Byzantine; the proof is stored"
        );
        metrics::count_equivocation(&name);
        self.0.record_offence(identity, kind, subject, proof);
        true
    }
}

impl Inner {
    fn is_blamed(&self, member: u16) -> bool {
        let Some(member) = self.view.members().get(usize::from(member)) else { return false };
        let key = member.key_id();
        let state = self.state.lock();
        state
            .records
            .range((key, MisbehaviorKind::Leaves)..)
            .next()
            .is_some_and(|((blamed_key, _), _)| *blamed_key == key)
    }

    fn member_name(&self, member: &KeyId) -> String {
        self.view.member_by_key(*member).map_or_else(|| member.to_string(), |(_, member)| member.name.clone())
    }

    /// Remembers an offence at this position in the log. Returns whether it was not among the recent ones.
    fn remember_offence(&self, kind: MisbehaviorKind, signer: &KeyId, position: &str) -> bool {
        let id = offence_id(kind, signer, position);
        let mut state = self.state.lock();
        let is_new = !state.recent_offences.ids.contains(&id);
        state.recent_offences.add(id);
        is_new
    }

    /// Counts an offence. A member's first of each kind is kept with its evidence, and written at once.
    fn record_offence(&self, member: KeyId, kind: MisbehaviorKind, subject: String, evidence: Vec<u8>) {
        let now = (self.options.clock)();
        let is_first = {
            let mut state = self.state.lock();
            let mut is_first = false;
            let record = state.records.entry((member, kind)).or_insert_with(|| {
                is_first = true;
                let subject = truncate_subject(subject);
                MisbehaviorRecord { member, kind, first: now, last: now, count: 0, subject, evidence }
            });
            (record.last, record.count) = (now, record.count.saturating_add(1));
            state.dirty_keys.insert((member, kind));
            is_first
        };
        if is_first {
            metrics::set_blamed(&self.member_name(&member), true);
            self.publish_convicted();
            self.write_now.notify_one();
        }
    }

    /// Publishes the set of members whose own signatures prove their misbehaviour.
    fn publish_convicted(&self) {
        let convicted = {
            let state = self.state.lock();
            let proven = state.records.keys().filter(|(_, kind)| kind.is_transferable());
            proven.filter_map(|(member, _)| Some(self.view.member_by_key(*member)?.0)).collect()
        };
        self.convicted.send_if_modified(|last| std::mem::replace(last, convicted) != *last);
    }
}

fn offence_id(kind: MisbehaviorKind, signer: &KeyId, position: &str) -> Digest {
    Digest::of(format!("{} {signer} {position}", kind.word()).as_bytes())
}

fn truncate_subject(mut text: String) -> String {
    let mut end = text.len().min(MAX_SUBJECT_BYTES);
    while !text.is_char_boundary(end) {
        end = end.saturating_sub(1);
    }
    text.truncate(end);
    text
}

#[cfg(test)]
mod tests;
