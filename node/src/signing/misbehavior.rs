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
//!   (`a_flood_of_misdeeds_leaves_one_record_of_a_kind`).
//! - A first offence and a clearing are synced immediately. Changed counts are written once a second
//!   ([`MisbehaviorRecorder::run`]; `what_a_member_is_blamed_for_survives_a_restart_and_a_clearing_too`).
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

pub use record::{AccusationClearedRecord, MisbehaviorKind, MisbehaviorRecord};

use super::metrics;
use super::store::misbehavior::MisbehaviorRecordUpdate;
use super::store::{self, Store};
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::host::shutdown::halted;
use crate::host::ticker;

/// How many contradictions are remembered, so that none counts twice.
pub const PLACES: usize = 1024;
/// Interval at which changed counts are written.
const EVERY: Duration = Duration::from_secs(1);
const SUBJECT: usize = 200;
/// Maximum number of bytes kept of a malformed share.
const MALFORMED: usize = 1024;

/// The node is shutting down, so the latest changes may not be on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the server is shutting down")]
pub struct ShuttingDownError;

#[derive(Clone)]
pub struct Options {
    pub trust: Arc<Trust>,
    pub clock: fn() -> Timestamp,
}

/// What is known, and what of it is not on disk yet.
#[derive(Default)]
struct State {
    records: BTreeMap<(KeyId, MisbehaviorKind), MisbehaviorRecord>,
    cleared: BTreeMap<KeyId, AccusationClearedRecord>,
    places: Places,
    changed: BTreeSet<(KeyId, MisbehaviorKind)>,
    newly_cleared: BTreeSet<KeyId>,
    waiting: Vec<oneshot::Sender<()>>,
    stopped: bool,
}

#[derive(Default)]
struct Places {
    order: VecDeque<Digest>,
    all: HashSet<Digest>,
}

impl Places {
    fn add(&mut self, place: Digest) {
        if !self.all.insert(place) {
            return;
        }
        self.order.push_back(place);
        if self.order.len() > PLACES
            && let Some(oldest) = self.order.pop_front()
        {
            self.all.remove(&oldest);
        }
    }
}

struct Inner {
    options: Options,
    view: View,
    store: Store,
    state: Mutex<State>,
    urgent: Notify,
    convicted: watch::Sender<BTreeSet<u16>>,
    /// Throttles log lines by member and kind. The kind is `None` for invalid proofs.
    reported: LogThrottle<(KeyId, Option<MisbehaviorKind>)>,
}

#[derive(Clone)]
pub struct MisbehaviorReporter(Arc<Inner>);

pub struct MisbehaviorRecorder(Arc<Inner>);

impl MisbehaviorRecorder {
    /// Loads the stored records on the members of the newest view.
    pub fn open(options: Options, store: Store) -> Result<(Self, MisbehaviorReporter), store::Error> {
        let (records, cleared) = store.blamed()?;
        let records = records.into_iter().map(|record| ((record.member, record.kind), record));
        let state =
            State { records: records.collect(), cleared: cleared.into_iter().collect(), ..State::default() };
        let view = options.trust.view().clone();
        let (state, urgent, convicted) = (Mutex::new(state), Notify::new(), watch::Sender::default());
        let reported = LogThrottle::default();
        let inner = Arc::new(Inner { options, view, store, state, urgent, convicted, reported });
        inner.tell();
        for (member, index) in inner.view.members().iter().zip(0_u16..) {
            let blamed = inner.is_blamed(index);
            metrics::blamed(&member.name, blamed);
            if blamed {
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
    pub async fn run(self, mut stop: watch::Receiver<bool>) -> Result<(), store::Error> {
        let result = loop {
            let last = tokio::select! {
                () = halted(&mut stop) => true,
                () = self.0.urgent.notified() => false,
                () = sleep_until(ticker::next(EVERY)) => false,
            };
            match self.write().await {
                Ok(()) if !last => {}
                result => break result,
            }
        };
        let mut state = self.0.state.lock();
        state.stopped = true;
        state.waiting.clear();
        result
    }

    /// Syncs all changes atomically.
    async fn write(&self) -> Result<(), store::Error> {
        let (records, gone, cleared, waiting) = {
            let mut state = self.0.state.lock();
            let changed = std::mem::take(&mut state.changed);
            let (mut records, mut gone) = (Vec::new(), Vec::new());
            for key in changed {
                match state.records.get(&key) {
                    Some(record) => records.push(record.clone()),
                    None => gone.push(key),
                }
            }
            let newly = std::mem::take(&mut state.newly_cleared);
            let cleared: Vec<(KeyId, AccusationClearedRecord)> =
                newly.iter().filter_map(|member| Some((*member, *state.cleared.get(member)?))).collect();
            (records, gone, cleared, std::mem::take(&mut state.waiting))
        };
        let mut changes: Vec<MisbehaviorRecordUpdate<'_>> =
            records.iter().map(MisbehaviorRecordUpdate::Put).collect();
        changes.extend(gone.iter().map(|(member, kind)| MisbehaviorRecordUpdate::Remove(*member, *kind)));
        changes.extend(
            cleared.iter().map(|(member, cleared)| MisbehaviorRecordUpdate::Cleared(*member, cleared)),
        );
        if !changes.is_empty() {
            self.0.store.blame(&changes).await?;
        }
        for waiting in waiting {
            // Whoever waited may have given up.
            let _ = waiting.send(());
        }
        Ok(())
    }
}

impl MisbehaviorReporter {
    pub fn is_blamed(&self, member: u16) -> bool {
        self.0.is_blamed(member)
    }

    /// Watches the indexes of the members that are convicted by their own signatures, and not cleared.
    pub fn watch_convicted(&self) -> watch::Receiver<BTreeSet<u16>> {
        self.0.convicted.subscribe()
    }

    pub fn records(&self) -> Vec<MisbehaviorRecord> {
        self.0.state.lock().records.values().cloned().collect()
    }

    /// The most recent clearing of each member that has been cleared.
    pub fn cleared(&self) -> Vec<(KeyId, AccusationClearedRecord)> {
        self.0.state.lock().cleared.iter().map(|(member, cleared)| (*member, *cleared)).collect()
    }

    pub fn names(&self) -> Vec<String> {
        let members = self.0.view.members().iter().zip(0_u16..);
        members.filter(|(_, index)| self.is_blamed(*index)).map(|(member, _)| member.name.clone()).collect()
    }

    /// Waits until everything reported so far is on disk.
    pub async fn flush(&self) -> Result<(), ShuttingDownError> {
        let written = {
            let mut state = self.0.state.lock();
            if state.stopped {
                return Err(ShuttingDownError);
            }
            let (sender, written) = oneshot::channel();
            state.waiting.push(sender);
            written
        };
        self.0.urgent.notify_one();
        written.await.map_err(|_| ShuttingDownError)
    }

    /// Clears all blame against `member` on behalf of operator `by`. Returns the number of records removed, once the
    /// change is on disk.
    pub async fn clear(&self, member: KeyId, by: KeyId) -> Result<u64, ShuttingDownError> {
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
                state.changed.extend(keys);
                state
                    .cleared
                    .insert(member, AccusationClearedRecord { time: (self.0.options.clock)(), by, records });
                state.newly_cleared.insert(member);
            }
            records
        };
        let name = self.0.name(&member);
        warn!(member = name, %by, records, "an operator cleared a member's record of misbehaviour (blame): the member \
            is treated normally again");
        metrics::blamed(&name, false);
        self.0.tell();
        self.flush().await?;
        Ok(records)
    }

    pub fn share(&self, member: u16, exchange: &ExchangeId, verdict: Verdict, share: &[u8]) {
        self.sent(member, MisbehaviorKind::Share, format!("exchange {exchange}, {verdict}"), share);
    }

    pub fn malformed_share(&self, member: u16, exchange: &ExchangeId, problem: &str, bytes: &[u8]) {
        let bytes = bytes.get(..MALFORMED).unwrap_or(bytes);
        self.sent(member, MisbehaviorKind::Share, format!("exchange {exchange}: {problem}"), bytes);
    }

    /// Blames `sender` for a message with an invalid signature. The message may name another signer: the sender either
    /// forged it or forwarded it unverified.
    pub fn signature(&self, sender: u16, what: String, bytes: &[u8]) {
        self.sent(sender, MisbehaviorKind::Vote, what, bytes);
    }

    /// Blames `sender` for answering a statement request with an invalid statement.
    pub fn statement(&self, sender: u16, exchange: &ExchangeId, problem: &impl Display, bytes: &[u8]) {
        self.sent(sender, MisbehaviorKind::Statement, format!("exchange {exchange}: {problem}"), bytes);
    }

    /// Blames the signer of an entry that opens a round with invalid statements. The header's signature must already be
    /// verified, and its batch must contain `command`.
    pub fn opening(&self, head: &Signed<EntryHeader>, problem: &impl Display, command: &Command) {
        let (signer, place) = (*head.signer(), head.payload());
        let subject = format!("entry {} of term {}: {problem}", place.sequence, place.term);
        if !self.0.is_new(MisbehaviorKind::Opening, &signer, &subject) {
            return;
        }
        let member = self.0.name(&signer);
        throttled!(
            self.0.reported, (signer, Some(MisbehaviorKind::Opening)) => warn,
            member, subject, "a leader committed an invalid command: it is marked as faulty (blamed), and \
                asked last for signature shares"
        );
        let evidence = Writer::new().array(2).bytes(head.bytes()).bytes(&command.to_bytes()).finish();
        self.0.keep(signer, MisbehaviorKind::Opening, subject, evidence);
    }

    fn sent(&self, member: u16, kind: MisbehaviorKind, subject: String, bytes: &[u8]) {
        let blamed = self.is_blamed(member);
        let Some(member) = self.0.view.members().get(usize::from(member)) else { return };
        match kind {
            MisbehaviorKind::Share => metrics::invalid_share(&member.name),
            _ => metrics::invalid_vote(&member.name),
        }
        if blamed {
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
        self.0.keep(member.key_id(), kind, subject, bytes.to_vec());
    }

    /// Blames a member for two conflicting votes, on the same log size or the same entry. Both signatures must already
    /// be verified.
    pub fn votes(&self, both: [Signed<Vote>; 2]) {
        let [first, second] = both.each_ref().map(Signed::payload);
        if first.log_size == second.log_size && first.log_root != second.log_root {
            self.convict(Equivocation::Roots(Box::new(both)));
            return;
        }
        let signer = *both[0].signer();
        let subject = format!("entry {}", first.sequence);
        if !self.0.is_new(MisbehaviorKind::Ballots, &signer, &subject) {
            return;
        }
        let member = self.0.name(&signer);
        throttled!(
            self.0.reported, (signer, Some(MisbehaviorKind::Ballots)) => error,
            member, subject, first = %first.ballot, second = %second.ballot,
            "a member signed two conflicting votes for one log entry"
        );
        metrics::equivocated(&member);
        let [one, other] = both.each_ref().map(Signed::bytes);
        self.0.keep(
            signer,
            MisbehaviorKind::Ballots,
            subject,
            Writer::new().array(2).bytes(one).bytes(other).finish(),
        );
    }

    pub fn entries(&self, both: [Signed<EntryHeader>; 2]) {
        self.convict(Equivocation::Entries(Box::new(both)));
    }

    /// Verifies and stores a proof of equivocation, and blames the culprit. Returns whether it was valid and new.
    pub fn convict(&self, act: Equivocation) -> bool {
        let (kind, signer, place) = match &act {
            Equivocation::Leaves(both) => {
                let [first, _] = &**both;
                let leaf = &first.leaf;
                (MisbehaviorKind::Leaves, *first.vote.signer(), format!("{} {}", leaf.exchange, leaf.round))
            }
            Equivocation::Roots(both) => {
                let [first, _] = &**both;
                (MisbehaviorKind::Roots, *first.signer(), first.payload().log_size.to_string())
            }
            Equivocation::Entries(both) => {
                let [first, _] = &**both;
                let head = first.payload();
                (MisbehaviorKind::Entries, *first.signer(), format!("{} {}", head.term, head.sequence))
            }
            // That a quorum lies names nobody.
            Equivocation::Tokens(_) => return false,
        };
        if self.0.state.lock().places.all.contains(&place_of(kind, &signer, &place)) {
            return false;
        }
        // Read again from its bytes: that is all that a judge will have.
        let proof = Misconduct::new((*self.0.options.trust).clone(), act).to_bytes();
        let judged =
            Misconduct::parse(&proof).and_then(|proof| misconduct::verify(&proof, &self.0.options.trust));
        let conviction = match judged {
            Ok(conviction) => conviction,
            Err(problem) => {
                throttled!(
                    self.0.reported, (signer, None) => info,
                    kind = kind.word(), %signer, %problem, "ignoring an invalid proof of a member's misbehaviour"
                );
                return false;
            }
        };
        let Culprit::Member { name, identity, .. } = conviction.culprit else { return false };
        if !self.0.is_new(kind, &signer, &place) {
            return false;
        }
        let (subject, first, second) = (conviction.subject, conviction.first, conviction.second);
        throttled!(
            self.0.reported, (signer, Some(kind)) => error,
            member = name, subject, first, second,
            "a member's own signatures prove that it is Byzantine; the proof is stored"
        );
        metrics::equivocated(&name);
        self.0.keep(identity, kind, subject, proof);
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
            .is_some_and(|((held, _), _)| *held == key)
    }

    fn name(&self, member: &KeyId) -> String {
        self.view.member_by_key(*member).map_or_else(|| member.to_string(), |(_, member)| member.name.clone())
    }

    /// Whether a contradiction was not seen lately; from now on it was.
    fn is_new(&self, kind: MisbehaviorKind, signer: &KeyId, place: &str) -> bool {
        let place = place_of(kind, signer, place);
        let mut state = self.state.lock();
        let new = !state.places.all.contains(&place);
        state.places.add(place);
        new
    }

    fn keep(&self, member: KeyId, kind: MisbehaviorKind, subject: String, evidence: Vec<u8>) {
        let now = (self.options.clock)();
        let first = {
            let mut state = self.state.lock();
            let mut first = false;
            let record = state.records.entry((member, kind)).or_insert_with(|| {
                first = true;
                let subject = short(subject);
                MisbehaviorRecord { member, kind, first: now, last: now, count: 0, subject, evidence }
            });
            (record.last, record.count) = (now, record.count.saturating_add(1));
            state.changed.insert((member, kind));
            first
        };
        if first {
            metrics::blamed(&self.name(&member), true);
            self.tell();
            self.urgent.notify_one();
        }
    }

    fn tell(&self) {
        let convicted = {
            let state = self.state.lock();
            let proven = state.records.keys().filter(|(_, kind)| kind.is_transferable());
            proven.filter_map(|(member, _)| Some(self.view.member_by_key(*member)?.0)).collect()
        };
        self.convicted.send_if_modified(|last| std::mem::replace(last, convicted) != *last);
    }
}

fn place_of(kind: MisbehaviorKind, signer: &KeyId, place: &str) -> Digest {
    Digest::of(format!("{} {signer} {place}", kind.word()).as_bytes())
}

fn short(mut text: String) -> String {
    let mut end = text.len().min(SUBJECT);
    while !text.is_char_boundary(end) {
        end = end.saturating_sub(1);
    }
    text.truncate(end);
    text
}

#[cfg(test)]
mod tests;
