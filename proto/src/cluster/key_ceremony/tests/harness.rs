//! An in-memory simulation of a key ceremony: the members, their disks, and a log that all read in the same order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ed25519_dalek::SigningKey;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha20Rng;

use super::super::attempt::Attempt;
use super::super::*;
use super::resharing::OldKey;
use super::rogues::Rogue;
use crate::cluster::bootstrap_proposal::{Proposal, ProposedClusterConfig};
use crate::cluster::cluster_config::{Member, Parameters};
use crate::cluster::trust::Trust;
use crate::crypto::cert_chain::key_id;
use crate::crypto::cose::{Payload, Signed};
use crate::crypto::threshold_signing::{KeyShare, combine};

pub(super) fn identity(member: u16) -> SigningKey {
    SigningKey::from_bytes(&[member as u8 + 1; 32])
}

pub(super) fn operator() -> SigningKey {
    SigningKey::from_bytes(&[0xaa; 32])
}

pub(super) fn draft(n: u16, f: usize) -> ProposedClusterConfig {
    draft_of(0..n, f)
}

pub(super) fn draft_of(members: Range<u16>, f: usize) -> ProposedClusterConfig {
    let member = |index| Member {
        name: format!("server-{index:02}"),
        address: format!("server-{index:02}.example.net:7443"),
        identity: identity(index).verifying_key(),
    };
    ProposedClusterConfig {
        members: members.map(member).collect(),
        faults: f,
        operators: vec![operator().verifying_key()],
        agreeing: 1,
        anchors: vec![],
        auditors: vec![],
        parameters: Parameters::default(),
    }
}

pub(super) fn proposal(n: u16, f: usize) -> Proposal {
    Proposal::new("test", draft(n, f)).unwrap()
}

pub(super) fn sign<P: Payload<Signer = crate::encoding::ids::KeyId>>(
    payload: P,
    key: &SigningKey,
) -> Vec<u8> {
    Signed::sign(payload, key_id(&key.verifying_key()), key).bytes().to_vec()
}

pub(super) fn parse(bytes: &[u8]) -> Message {
    Message::parse(bytes).unwrap()
}

/// Returns the ceremony's state after applying `log`.
pub(super) fn replay(proposal: &Proposal, log: &[Vec<u8>]) -> Ceremony {
    replay_from(&Ceremony::new(proposal.clone()), log)
}

/// Ignores rejections, which leave the state unchanged.
fn replay_from(start: &Ceremony, log: &[Vec<u8>]) -> Ceremony {
    let mut ceremony = start.clone();
    for message in log {
        let _ = ceremony.apply(&parse(message));
    }
    ceremony
}

/// Fault injection rates, in percent: member crashes, lost messages and duplicated messages.
#[derive(Clone, Copy)]
pub(super) struct FaultRates {
    pub(super) crash: u32,
    pub(super) loss: u32,
    pub(super) duplication: u32,
}

pub(super) const NO_FAULTS: FaultRates = FaultRates { crash: 0, loss: 0, duplication: 0 };
pub(super) const FAULTY: FaultRates = FaultRates { crash: 20, loss: 20, duplication: 20 };

pub(super) struct Harness {
    pub(super) proposal: Proposal,
    /// The state before the first message.
    start: Ceremony,
    /// The existing key, if the ceremony is a resharing.
    pub(super) old: Option<OldKey>,
    pub(super) ceremony: Ceremony,
    pub(super) rogues: BTreeMap<u16, Rogue>,
    pub(super) disks: BTreeMap<u16, Vec<u8>>,
    pub(super) log: Vec<Vec<u8>>,
    /// The messages of `log` that the ceremony accepted.
    accepted: BTreeSet<Vec<u8>>,
    pub(super) pending: Vec<Vec<u8>>,
    /// Each honest member's first message, by member, attempt, kind, and an opening's dealing index and reader.
    first_sent: BTreeMap<(u16, u32, Kind, u16, u16), Vec<u8>>,
    fault_rates: FaultRates,
    pub(super) rng: ChaCha20Rng,
}

impl Harness {
    pub(super) fn new(n: u16, f: usize, seed: u64, fault_rates: FaultRates) -> Self {
        Self::from_state(Ceremony::new(proposal(n, f)), None, seed, fault_rates)
    }

    pub(super) fn from_state(
        start: Ceremony,
        old: Option<OldKey>,
        seed: u64,
        fault_rates: FaultRates,
    ) -> Self {
        Self {
            ceremony: start.clone(),
            proposal: start.proposal().clone(),
            start,
            old,
            rogues: BTreeMap::new(),
            disks: BTreeMap::new(),
            log: Vec::new(),
            accepted: BTreeSet::new(),
            pending: Vec::new(),
            first_sent: BTreeMap::new(),
            fault_rates,
            rng: ChaCha20Rng::seed_from_u64(seed),
        }
    }

    /// Makes `f` randomly chosen members Byzantine, with the behaviour `rogue`.
    pub(super) fn with_rogues(mut self, rogue: &Rogue) -> Self {
        let mut members: Vec<u16> = self.members().collect();
        members.shuffle(&mut self.rng);
        self.rogues = members.into_iter().take(self.f()).map(|member| (member, rogue.clone())).collect();
        self
    }

    pub(super) fn f(&self) -> usize {
        self.proposal.quorum().f()
    }

    pub(super) fn q(&self) -> usize {
        self.proposal.quorum().q()
    }

    pub(super) fn members(&self) -> impl Iterator<Item = u16> + use<> {
        0..self.proposal.members().len() as u16
    }

    pub(super) fn honest(&self) -> Vec<u16> {
        self.members().filter(|member| !self.rogues.contains_key(member)).collect()
    }

    pub(super) fn secrets(&self, member: u16) -> Option<MemberSecrets> {
        self.disks.get(&member).map(|bytes| MemberSecrets::parse(bytes).unwrap())
    }

    pub(super) fn share(&self, member: u16) -> Option<KeyShare> {
        self.secrets(member)?.share()
    }

    pub(super) fn attempt(&self) -> &Attempt {
        self.ceremony.attempt().unwrap()
    }

    pub(super) fn begin(&mut self, participants: Vec<u16>) {
        let begin = sign(self.ceremony.begin(participants), &operator());
        self.deliver(begin).unwrap();
    }

    pub(super) fn run_with_all_members(&mut self) {
        self.begin(self.members().collect());
        self.run();
    }

    /// Delivers `member`'s report, with complaints about the dealings at these indices.
    pub(super) fn deliver_report(&mut self, member: u16, complaints: Vec<u16>) {
        let (context, dealings) = (self.attempt().context, self.attempt().dealings_digest.unwrap());
        self.deliver(sign(ShareCheckReport { context, dealings, complaints }, &identity(member))).unwrap();
    }

    /// Delivers the log of `finished` up to the step `stop`, and rolls the members' disks back to that step.
    pub(super) fn replay_until(mut self, finished: Self, stop: Step) -> Self {
        self.disks = finished.disks;
        for message in finished.log {
            // The dealings of the last `f` members are rejected as late.
            let _ = self.deliver(message);
            if self.ceremony.progress().step == stop {
                for disk in self.disks.values_mut() {
                    *disk = MemberSecrets::parse(disk).unwrap().rolled_back_to(stop).to_bytes().to_vec();
                }
                return self;
            }
        }
        panic!("the ceremony never reaches {stop:?}");
    }

    /// Appends `message` to the log and applies it to the ceremony.
    pub(super) fn deliver(&mut self, message: Vec<u8>) -> Result<(), MessageRejection> {
        let outcome = self.ceremony.apply(&parse(&message));
        if outcome.is_ok() {
            self.accepted.insert(message.clone());
        }
        self.log.push(message);
        outcome
    }

    /// Performs a member's next actions. Returns whether it queued a new message, or crashed and needs another turn.
    fn step_member(&mut self, member: u16) -> bool {
        let chance = |rng: &mut ChaCha20Rng, percent| rng.random_range(0..100) < percent;
        let mut seeds = ChaCha20Rng::seed_from_u64(self.rng.random());
        if chance(&mut self.rng, self.fault_rates.crash / 4) {
            // Restart from the disk and the log.
            self.ceremony = replay_from(&self.start, &self.log);
        }
        let secrets = self.secrets(member);
        let share = self.old.as_ref().and_then(|old| old.shares.get(&member));
        let actions = match self.ceremony.next_actions(&identity(member), share, secrets.as_ref(), &mut seeds)
        {
            Ok(actions) => actions,
            // A rogue's messages in the log may differ from its stored secrets.
            Err(_) if self.rogues.contains_key(&member) => return false,
            Err(error) => panic!("member {member}: {error}"),
        };
        let mut has_new_message = false;
        for action in actions {
            if chance(&mut self.rng, self.fault_rates.crash) {
                return true;
            }
            match action {
                Action::Keep(secrets) => drop(self.disks.insert(member, secrets.to_bytes().to_vec())),
                Action::Erase => drop(self.disks.remove(&member)),
                Action::Send(message) => has_new_message |= self.send(member, message),
            }
        }
        has_new_message
    }

    fn send(&mut self, member: u16, message: Vec<u8>) -> bool {
        let Some(rogue) = self.rogues.get(&member).cloned() else {
            self.check_honest_message(member, &message);
            return self.enqueue(message);
        };
        let messages = rogue.tamper(self, member, &message);
        messages.into_iter().filter(|message| self.enqueue(message.clone())).count() > 0
    }

    /// Asserts that an honest member never equivocates, resends an accepted message, or exceeds the size limit.
    fn check_honest_message(&mut self, member: u16, message: &[u8]) {
        assert!(message.len() <= Message::most_bytes(self.proposal.quorum().n(), self.q()));
        assert!(!self.accepted.contains(message), "member {member} resends an accepted message");
        if self.first_sent.values().any(|sent| sent == message) {
            return;
        }
        let parsed = parse(message);
        let (index, reader) = match &parsed {
            Message::Opening(signed) => {
                let DisputedShareReveal { dealing, reader, .. } = signed.payload();
                let dealings = &self.attempt().dealings;
                (dealings.iter().position(|dealt| dealt.digest == *dealing).unwrap() as u16, *reader)
            }
            _ => (0, 0),
        };
        let attempt = self.attempt().context.attempt;
        let first = self.first_sent.entry((member, attempt, parsed.kind(), index, reader));
        let first = first.or_insert_with(|| message.to_vec());
        assert!(first == message, "member {member} sends a conflicting {}", parsed.kind());
    }

    fn enqueue(&mut self, message: Vec<u8>) -> bool {
        if self.log.contains(&message) || self.pending.contains(&message) {
            return false;
        }
        self.pending.push(message);
        true
    }

    /// Lets the members send messages, and appends these to the log in random order, until no member has a new one.
    pub(super) fn run(&mut self) {
        for _ in 0..20_000 {
            if self.pending.is_empty() || self.rng.random_range(0..3) == 0 {
                let mut members: Vec<u16> = self.members().collect();
                members.shuffle(&mut self.rng);
                let was_idle = self.pending.is_empty();
                let has_progress = members.into_iter().filter(|member| self.step_member(*member)).count() > 0;
                if was_idle && !has_progress && self.pending.is_empty() {
                    return;
                }
                continue;
            }
            let index = self.rng.random_range(0..self.pending.len());
            let message = self.pending.swap_remove(index);
            let [is_lost, is_duplicated] = [self.fault_rates.loss, self.fault_rates.duplication]
                .map(|percent| self.rng.random_range(0..100) < percent);
            if is_lost {
                continue;
            }
            let honest = self.honest();
            let author = self.proposal.index_of(parse(&message).author());
            let outcome = self.deliver(message.clone());
            if let Err(rejection) = &outcome
                && author.is_some_and(|author| honest.contains(&author))
            {
                // An honest member's message can only be late, repeated or unrequested, unless a rogue forged it.
                let is_benign = matches!(
                    rejection,
                    MessageRejection::Late { .. }
                        | MessageRejection::Repeated { .. }
                        | MessageRejection::NotAsked { .. }
                );
                let forged = matches!(rejection, MessageRejection::Signature(_))
                    && self.rogues.values().any(|rogue| *rogue == Rogue::Forges);
                assert!(is_benign || forged, "{rejection}");
            }
            if is_duplicated {
                assert!(self.deliver(message).is_err(), "a duplicate is rejected");
            }
        }
        panic!("the ceremony does not finish: {:?}", self.ceremony.progress());
    }

    /// Asserts the invariants that must hold however a ceremony ends. Returns whether it produced a key.
    pub(super) fn check_outcome(&self) -> bool {
        let (progress, honest) = (self.ceremony.progress(), self.honest());
        for misdeed in &progress.misdeeds {
            assert!(!honest.contains(&misdeed.member), "an honest member is blamed: {misdeed:?}");
        }
        self.check_secrecy();
        let replayed = replay_from(&self.start, &self.log).progress();
        assert_eq!(format!("{replayed:?}"), format!("{progress:?}"), "a replay differs");
        if let Some(old) = &self.old
            && self.attempt().token.is_some()
        {
            old.check_new_shares(self);
            return true;
        }
        match self.ceremony.outcome().filter(|outcome| outcome.token.is_some()) {
            Some(outcome) => {
                self.check_key(&outcome);
                true
            }
            None => {
                self.check_failure_reason(&progress);
                false
            }
        }
    }

    /// Asserts that the rogues and the log together reveal at most `f` rows of each honest dealer's polynomial.
    fn check_secrecy(&self) {
        let Some(attempt) = self.ceremony.attempt() else { return };
        for dealt in attempt.dealings.iter().filter(|dealt| !self.rogues.contains_key(&dealt.dealer)) {
            let published = self.members().filter(|member| Attempt::revealed_row(dealt, *member).is_some());
            let known_rows: BTreeSet<u16> = published.chain(self.rogues.keys().copied()).collect();
            assert!(known_rows.len() <= self.f(), "rows {known_rows:?} of {} are known", dealt.dealer);
        }
        if attempt.qualified_set.is_some() {
            let honest =
                attempt.qualified_dealings().filter(|dealt| !self.rogues.contains_key(&dealt.dealer)).count();
            assert!(honest > 0, "only rogues made the key");
            let min_dealings = match &self.old {
                None => (self.f() + 1).max(self.members().count().min(2)),
                Some(old) => old.trust.view().quorum().q(),
            };
            assert!(attempt.qualified_dealings().count() >= min_dealings);
        }
    }

    fn check_key(&self, outcome: &CeremonyOutput<'_>) {
        let (genesis, token) = (outcome.genesis, outcome.token.unwrap());
        genesis.public_key().verify(&genesis.message(), token).unwrap();
        Trust::new(genesis.clone(), *token).unwrap();
        let mut shares = Vec::new();
        for member in self.honest() {
            let Some(share) = self.share(member) else {
                // Only a non-participant, or a member whose row was never revealed, has no share.
                let is_excluded = self.attempt().participant_index(member).is_none()
                    || self.attempt().dealing_without_row(member).is_some();
                assert!(is_excluded, "member {member} has no share");
                continue;
            };
            assert_eq!(share.public_share(), genesis.share_keys()[usize::from(member)], "member {member}");
            shares.push((member, share));
        }
        assert!(shares.len() >= self.q(), "only {} honest members have shares", shares.len());
        let message = crate::crypto::threshold_signing::Message::released(
            genesis.cluster(),
            crate::encoding::ids::ExchangeId::new([3; 32]),
        );
        let mut rng = self.rng.clone();
        for _ in 0..3 {
            shares.shuffle(&mut rng);
            let signed: Vec<_> =
                shares.iter().take(self.q()).map(|(member, share)| (*member, share.sign(&message))).collect();
            let token = combine(self.q(), &signed).unwrap();
            genesis.public_key().verify(&message, &token).unwrap();
        }
    }

    /// Asserts that a failed ceremony reports why, and awaits no honest member that could continue.
    fn check_failure_reason(&self, progress: &KeyGenerationProgress) {
        assert!(progress.dead.is_some() || !progress.awaited.is_empty(), "{progress:?}");
        let mut rogues = 0;
        for awaited in &progress.awaited {
            if self.rogues.contains_key(&awaited.member) {
                rogues += 1;
                continue;
            }
            let lacks_row = self.attempt().dealing_without_row(awaited.member).is_some();
            assert!(lacks_row, "an honest member is awaited: {awaited:?}");
        }
        let has_misdeed = progress.misdeeds.iter().any(|misdeed| misdeed.attempt == progress.attempt);
        assert!(rogues > 0 || has_misdeed, "{progress:?}");
    }
}
