//! Model-checks the handover by closings (state transfer between epochs): one exchange of the first epoch goes through
//! two handovers.
//!
//! # Specification
//!
//! There are three epochs, each with three honest servers and its own Byzantine one. The Byzantine server is the
//! leader, so it may propose either verdict to any server at any time, or never. Its votes and signature shares count
//! wherever they help an attack, and its statements and closings report anything that it can make plausible. Servers
//! freeze at any time. The verdicts are Released and Expired.
//!
//! A new server inherits from the closings of a quorum, or from what other new servers say that they have inherited.
//! The Byzantine servers have all identity keys from before the previous epoch.
//!
//! After a [migration](fairpost_witness::epoch::claims), each server of the second epoch may instead have converted a
//! quorum's claims. A blocked exchange gets no verdict, so those runs check only that none gets two.
//!
//! Three state-space reductions lose no execution:
//!
//! - No step depends on a later epoch, so the epochs run sequentially.
//! - A server that freezes early is equivalent to one that takes no more steps, so all servers freeze at the epoch's
//!   end.
//! - A server gives its signature share as soon as it may.
//!
//! All voting rounds after the first are a single step here; [`super::machine`] checks what happens within them. The
//! server's production code determines what a server inherits and what a round decides ([`corroborate`],
//! [`combine`], [`combine_imported`], [`choose`], [`may_vote_on_inherited`]).

use std::cell::RefCell;
use std::collections::HashMap;

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_witness::epoch::merge_mail_states::{ReportedMailState, combine, combine_imported, corroborate};
use fairpost_witness::ledger::voting_round::{PaxosPromise, ValueToPropose, choose};
use fairpost_witness::signing::safety_rules::may_vote_on_inherited;
use stateright::{Checker as _, HasDiscoveries, Model, Property};

const EPOCHS: u32 = 3;
const HONEST: usize = 3;
const FAULTS: usize = 1;
const QUORUM: usize = 3;
const VERDICTS: [Verdict; 2] = [Verdict::Released, Verdict::Expired];
/// The honest servers that make a quorum together with the Byzantine one.
const PAIRS: [[usize; 2]; 3] = [[0, 1], [0, 2], [1, 2]];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Certificate {
    epoch: u32,
    is_later_round: bool,
    verdict: Verdict,
}

/// What a server knows: its closing, its statement, or what it has inherited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Knowledge {
    certificate: Option<Certificate>,
    has_receipt: bool,
    stays_with_earlier_epoch: bool,
}

/// An honest server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Server {
    knowledge: Knowledge,
    first_vote: Option<Verdict>,
    statement: Option<Knowledge>,
    /// For each verdict, whether it has given its signature share.
    has_shared: [bool; 2],
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    epoch: u32,
    /// Sorted, because no rule distinguishes the servers.
    servers: [Server; HONEST],
    later_round: Option<Verdict>,
    /// The certificates of earlier epochs, which a Byzantine server may present.
    earlier_certificates: Vec<Certificate>,
    /// By verdict: whether anybody can have the token.
    tokens: [bool; 2],
    /// Whether all honest servers of the first epoch saw a receipt in time.
    is_receipt_seen: bool,
}

/// A rule that is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Without {
    Nothing,
    /// A server sends its closing, and still gives shares afterwards.
    Freezing,
    /// A server erases its share, and its closing has no certificate.
    Certificates,
    /// A server inherits from fewer closings than a quorum.
    Quorum,
    /// An exchange that the old servers' lists omit counts as unknown to them, although the lists leave out the common
    /// log.
    Scanning,
    /// A server's closing omits the certificate that it has inherited.
    InheritedInClosing,
    /// Certificates are ranked by their rounds alone.
    EpochOrder,
    /// A server with an inherited certificate votes in round 1.
    Abstaining,
    /// Statements leave inherited certificates out.
    InheritedInStatement,
    /// An inherited certificate counts on a single statement, although past members' keys are compromised.
    Agreement,
    /// Closings omit receipts.
    Receipts,
    /// A single closing can block an exchange.
    Corroboration,
    /// A server waits for the closings of all old servers.
    QuorumSuffices,
    /// A single new server's report of what it has inherited counts.
    SecondRelay,
    /// Two new servers' reports count although they disagree.
    RelayAgreement,
    /// Only old servers are asked.
    Relays,
    /// One closing's certificate counts, however old its epoch.
    OldKeys,
    /// An old certificate that too few report is dropped, instead of waiting for more closings.
    AwaitingMoreClosings,
    /// A server votes after it has written its claims.
    MigrationFreeze,
}

const ONE_TOKEN: &str = "no exchange has two tokens";
const RECEIPT_COUNTS: &str = "a receipt that all honest servers saw in time counts";
const REACHES_VERDICT: &str = "the honest servers alone reach a verdict, which agrees with any token";
const CATCHES_UP: &str = "two new servers that have inherited the same are enough for a third";

/// How the first epoch hands over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FirstHandOver {
    Closings,
    Migrated,
}

struct Machine(Without, FirstHandOver);

/// The arguments of [`Machine::inheritances`].
type HandOver = (Without, u32, [Knowledge; HONEST], Vec<Certificate>, Vec<Knowledge>);

thread_local! {
    /// Many states end in the same hand-over.
    static INHERITANCES: RefCell<HashMap<HandOver, Vec<Knowledge>>> = RefCell::default();
}

fn time() -> Timestamp {
    Timestamp::from_seconds(1_800_000_000).unwrap()
}

fn round(is_later: bool) -> VotingRound {
    VotingRound::new(1 + u32::from(is_later)).unwrap()
}

fn index(verdict: Verdict) -> usize {
    usize::from(verdict == Verdict::Expired)
}

impl State {
    /// The certificates of this epoch, with the Byzantine server's vote.
    fn certificates(&self) -> impl Iterator<Item = Certificate> {
        let votes = |verdict| self.servers.iter().filter(|server| server.first_vote == Some(verdict)).count();
        let first = VERDICTS.into_iter().filter(move |verdict| votes(*verdict) + FAULTS >= QUORUM);
        let all =
            first.map(|verdict| (false, verdict)).chain(self.later_round.map(|verdict| (true, verdict)));
        all.map(|(is_later_round, verdict)| Certificate { epoch: self.epoch, is_later_round, verdict })
    }

    fn with_server(&self, server_index: usize, server: Server) -> Self {
        let mut next = self.clone();
        next.servers[server_index] = server;
        next.servers.sort_unstable();
        for verdict in 0..2 {
            let shares = next.servers.iter().filter(|server| server.has_shared[verdict]).count();
            next.tokens[verdict] |= shares + FAULTS >= QUORUM;
        }
        next
    }
}

/// Every report that a Byzantine server can make from these certificates.
fn false_reports(certificates: impl Iterator<Item = Certificate>) -> Vec<Knowledge> {
    let certificates = certificates.map(Some).chain([None]);
    let flags = [(false, false), (true, false), (false, true)];
    let reports = certificates.flat_map(|certificate| {
        flags.map(|(has_receipt, stays_with_earlier_epoch)| Knowledge {
            certificate,
            has_receipt,
            stays_with_earlier_epoch,
        })
    });
    reports.collect()
}

impl Machine {
    /// Summarizes the closings of `epoch`, without uncorroborated certificates. Returns `None` if more closings are
    /// needed.
    fn summaries(&self, epoch: u32, closings: &[Knowledge]) -> Option<Vec<ReportedMailState>> {
        let summary = |closing: &Knowledge| ReportedMailState {
            certified: closing.certificate.map(|it| (it.epoch, round(it.is_later_round))),
            receipt: (closing.has_receipt && self.0 != Without::Receipts).then(time),
            stays_with_earlier_epoch: closing.stays_with_earlier_epoch,
            records_complete_after: Timestamp::EPOCH,
        };
        let reports: Vec<_> = closings.iter().map(summary).collect();
        let leaves: Vec<_> =
            closings.iter().map(|closing| closing.certificate.map(|it| it.verdict)).collect();
        let mut counted = match (self.0, corroborate(&reports, &leaves, epoch, FAULTS)) {
            (Without::OldKeys, _) => reports,
            (Without::SecondRelay, None) if reports.len() == 1 => reports,
            (Without::AwaitingMoreClosings, None) => {
                reports.iter().map(|it| ReportedMailState { certified: None, ..*it }).collect()
            }
            (_, counted) => counted?,
        };
        if self.0 == Without::EpochOrder {
            counted.iter_mut().filter_map(|it| it.certified.as_mut()).for_each(|(epoch, _)| *epoch = 0);
        }
        Some(counted)
    }

    /// What a server inherits from other new servers' reports, if they suffice.
    fn relay(&self, epoch: u32, reports: &[Knowledge]) -> Option<Knowledge> {
        let summaries = self.summaries(epoch, reports)?;
        let combined = match self.0 {
            Without::Relays => None,
            Without::SecondRelay => combine_imported(&summaries, 0),
            Without::RelayAgreement => (reports.len() > FAULTS).then(|| combine(&summaries, FAULTS)),
            _ => combine_imported(&summaries, FAULTS),
        }?;
        let certificate =
            combined.highest_certificate_index.and_then(|position| reports[position].certificate);
        Some(Knowledge {
            certificate,
            has_receipt: combined.receipt.is_some(),
            stays_with_earlier_epoch: combined.stays_with_earlier_epoch,
        })
    }

    fn inherit(&self, epoch: u32, closings: &[Knowledge]) -> Option<Knowledge> {
        let combined = combine(&self.summaries(epoch, closings)?, FAULTS);
        Some(Knowledge {
            certificate: combined
                .highest_certificate_index
                .and_then(|position| closings[position].certificate),
            has_receipt: combined.receipt.is_some(),
            stays_with_earlier_epoch: combined.stays_with_earlier_epoch
                || self.0 == Without::Corroboration
                    && closings.iter().any(|closing| closing.stays_with_earlier_epoch),
        })
    }

    /// Everything that a server may inherit, depending on which closings reach it first.
    fn inheritances(
        &self,
        epoch: u32,
        honest: [Knowledge; HONEST],
        presentable: &[Certificate],
        conversions: &[Knowledge],
    ) -> Vec<Knowledge> {
        let mut outcomes = Vec::from_iter(self.inherit(epoch, &honest));
        for false_report in false_reports(presentable.iter().copied()) {
            let from_all_closings = self.inherit(epoch, &[honest[0], honest[1], honest[2], false_report]);
            outcomes.push(
                from_all_closings
                    .expect("the Byzantine server cannot stall an import once all closings have arrived"),
            );
            outcomes.extend(PAIRS.into_iter().filter_map(|[one, other]| match self.0 {
                Without::Quorum => self.inherit(epoch, &[honest[one], false_report]),
                _ => self.inherit(epoch, &[honest[one], honest[other], false_report]),
            }));
        }
        outcomes.extend((self.0 == Without::Scanning).then(Knowledge::default));
        outcomes.extend(conversions);
        // What was relayed may be relayed again.
        let mut previous_outcomes = Vec::new();
        loop {
            outcomes.sort_unstable();
            outcomes.dedup();
            if outcomes == previous_outcomes {
                return outcomes;
            }
            previous_outcomes.clone_from(&outcomes);
            for false_report in false_reports(presentable.iter().copied()) {
                for (position, one) in previous_outcomes.iter().enumerate() {
                    for other in &previous_outcomes[position..] {
                        let reports = [false_report, *one, *other];
                        outcomes.extend(
                            [0..1, 0..2, 1..3, 0..3]
                                .into_iter()
                                .filter_map(|received| self.relay(epoch, &reports[received])),
                        );
                    }
                }
            }
        }
    }

    /// The states that a server may have converted. Any quorum's claims can block the exchange.
    fn conversions(&self, state: &State) -> Vec<Knowledge> {
        if self.1 == FirstHandOver::Closings || state.epoch > 0 {
            return Vec::new();
        }
        let has_not_voted = |server: &&Server| server.first_vote.is_none() && state.later_round.is_none();
        let is_left_out = state.servers.iter().filter(has_not_voted).count() + FAULTS >= QUORUM
            || self.0 == Without::MigrationFreeze;
        let blocked = Knowledge { stays_with_earlier_epoch: true, ..Knowledge::default() };
        [blocked].into_iter().chain(is_left_out.then(Knowledge::default)).collect()
    }

    fn closings(&self, state: &State) -> [Knowledge; HONEST] {
        let is_reported = |certificate: &Certificate| match self.0 {
            Without::Certificates => false,
            Without::Freezing => certificate.epoch < state.epoch,
            Without::InheritedInClosing => certificate.epoch == state.epoch,
            _ => true,
        };
        state.servers.map(|Server { knowledge, .. }| Knowledge {
            certificate: knowledge.certificate.filter(is_reported),
            ..knowledge
        })
    }

    /// What the statements of a quorum decide in this epoch.
    fn decide(&self, epoch: u32, statements: &[Knowledge]) -> Verdict {
        let leaf = |it: Certificate| Leaf {
            exchange: ExchangeId::new([0; 32]),
            round: round(it.is_later_round),
            verdict: it.verdict,
            time: time(),
            nro: Digest::new([0; 32]),
            evidence: None,
        };
        let promise = |statement: &Knowledge| {
            let own = statement.certificate.filter(|it| it.epoch == epoch || self.0 == Without::Agreement);
            let inherited =
                statement.certificate.filter(|_| own.is_none() && self.0 != Without::InheritedInStatement);
            let receipt = statement.has_receipt.then(time);
            PaxosPromise { certified: own.map(leaf), inherited: inherited.map(leaf), receipt, clock: time() }
        };
        match choose(&statements.iter().map(promise).collect::<Vec<_>>(), Timestamp::MAX, FAULTS) {
            ValueToPropose::Certified(leaf) => leaf.verdict,
            ValueToPropose::Released(_) => Verdict::Released,
            ValueToPropose::Unreleased(_) => Verdict::Expired,
        }
    }

    /// The states that `server` can reach in one step.
    fn steps(&self, state: &State, server: Server) -> Vec<Server> {
        let (knowledge, mut steps) = (server.knowledge, Vec::new());
        let is_inherited = knowledge.certificate.is_some_and(|it| it.epoch < state.epoch);
        let abstains = self.0 != Without::Abstaining
            && may_vote_on_inherited(is_inherited, None, VotingRound::FIRST).is_err();
        if !knowledge.stays_with_earlier_epoch && server.statement.is_none() && state.later_round.is_none() {
            steps.push(Server { statement: Some(knowledge), ..server });
        }
        if !knowledge.stays_with_earlier_epoch
            && server.statement.is_none()
            && server.first_vote.is_none()
            && !abstains
        {
            let verdicts =
                VERDICTS.into_iter().filter(|it| *it == Verdict::Released || !knowledge.has_receipt);
            steps.extend(verdicts.map(|verdict| Server { first_vote: Some(verdict), ..server }));
        }
        for certificate in state.certificates().filter(|it| Some(*it) > knowledge.certificate) {
            let mut next_server =
                Server { knowledge: Knowledge { certificate: Some(certificate), ..knowledge }, ..server };
            next_server.has_shared[index(certificate.verdict)] |=
                certificate.is_later_round || server.statement.is_none();
            steps.push(next_server);
        }
        steps
    }

    fn later_rounds(&self, state: &State) -> Vec<Verdict> {
        let forged = VERDICTS.map(|verdict| Certificate { epoch: 0, is_later_round: true, verdict });
        let byzantine_reports =
            false_reports(state.certificates().chain(forged.into_iter().filter(|_| state.epoch > 0)));
        let mut verdicts = Vec::new();
        for [one, other] in PAIRS {
            if let Some((one, other)) = state.servers[one].statement.zip(state.servers[other].statement) {
                verdicts.extend(
                    byzantine_reports
                        .iter()
                        .map(|false_report| self.decide(state.epoch, &[one, other, *false_report])),
                );
            }
        }
        verdicts.sort_unstable();
        verdicts.dedup();
        verdicts
    }

    /// The possible initial states of the next epoch.
    fn hand_overs(&self, state: &State) -> Vec<State> {
        let earlier_certificates: Vec<_> =
            state.earlier_certificates.iter().copied().chain(state.certificates()).collect();
        let forged = (0..state.epoch)
            .flat_map(|epoch| VERDICTS.map(|verdict| Certificate { epoch, is_later_round: true, verdict }));
        let presentable = earlier_certificates.iter().copied().chain(forged).collect();
        let inheritances = INHERITANCES.with_borrow_mut(|cache| {
            let entry = cache.entry((
                self.0,
                state.epoch,
                self.closings(state),
                presentable,
                self.conversions(state),
            ));
            entry
                .or_insert_with_key(|(_, epoch, closings, presentable, conversions)| {
                    self.inheritances(*epoch, *closings, presentable, conversions)
                })
                .clone()
        });
        // After the last hand-over, no step uses these certificates.
        let earlier_certificates = if state.epoch + 2 < EPOCHS { earlier_certificates } else { Vec::new() };
        let State { tokens, is_receipt_seen, .. } = *state;
        let next = State {
            epoch: state.epoch + 1,
            earlier_certificates,
            tokens,
            is_receipt_seen,
            ..State::default()
        };
        let mut next_states = Vec::new();
        for (first, one) in inheritances.iter().enumerate() {
            for (second, other) in inheritances.iter().enumerate().skip(first) {
                next_states.extend(inheritances[second..].iter().map(|third| {
                    State {
                        servers: [one, other, third]
                            .map(|knowledge| Server { knowledge: *knowledge, ..Server::default() }),
                        ..next.clone()
                    }
                }));
            }
        }
        next_states
    }

    /// The verdicts of two fair runs in which the Byzantine server is silent from now on: one in this epoch, and one
    /// after a hand-over. `None` means that the run reaches no verdict.
    fn fair_verdicts(&self, state: &State) -> [Option<Verdict>; 2] {
        let decide = |epoch, statements: [Knowledge; HONEST]| {
            statements
                .iter()
                .all(|knowledge| !knowledge.stays_with_earlier_epoch)
                .then(|| self.decide(epoch, &statements))
        };
        let inherited =
            self.inherit(state.epoch, &self.closings(state)).filter(|_| self.0 != Without::QuorumSuffices);
        [
            decide(state.epoch, state.servers.map(|server| server.knowledge)),
            inherited.and_then(|knowledge| decide(state.epoch + 1, [knowledge; HONEST])),
        ]
    }
}

impl Model for Machine {
    type State = State;
    /// The next state.
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        let seen_by = |count: usize| {
            let servers = std::array::from_fn(|server_index| Server {
                knowledge: Knowledge { has_receipt: server_index + count >= HONEST, ..Knowledge::default() },
                ..Server::default()
            });
            State { servers, is_receipt_seen: count == HONEST, ..State::default() }
        };
        (0..=HONEST).map(seen_by).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        for (server_index, server) in state.servers.iter().enumerate() {
            actions.extend(
                self.steps(state, *server).into_iter().map(|after| state.with_server(server_index, after)),
            );
        }
        if state.later_round.is_none() {
            let opened = self.later_rounds(state).into_iter();
            actions.extend(opened.map(|verdict| State { later_round: Some(verdict), ..state.clone() }));
        }
        if state.epoch + 1 < EPOCHS {
            actions.extend(self.hand_overs(state));
        }
    }

    fn next_state(&self, _: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let one_token = Property::always(ONE_TOKEN, |_, state: &State| state.tokens != [true; 2]);
        if self.1 == FirstHandOver::Migrated {
            return vec![one_token];
        }
        vec![
            one_token,
            Property::always(RECEIPT_COUNTS, |_, state: &State| {
                !(state.is_receipt_seen && state.tokens[index(Verdict::Expired)])
            }),
            Property::always(CATCHES_UP, |machine: &Self, state: &State| {
                let inherited = machine.inherit(state.epoch, &machine.closings(state));
                inherited.and_then(|it| machine.relay(state.epoch, &[it; FAULTS + 1])).is_some()
            }),
            Property::always(REACHES_VERDICT, |machine: &Self, state| {
                machine
                    .fair_verdicts(state)
                    .iter()
                    .all(|it| it.is_some_and(|verdict| !state.tokens[1 - index(verdict)]))
            }),
        ]
    }
}

#[test]
fn closings_give_each_exchange_one_verdict() {
    let checker = Machine(Without::Nothing, FirstHandOver::Closings).checker().spawn_dfs().join();
    checker.assert_properties();
    println!("{} states", checker.unique_state_count());
}

#[test]
fn a_migration_gives_no_second_verdict_if_it_freezes() {
    let check = |without| Machine(without, FirstHandOver::Migrated).checker().spawn_dfs().join();
    check(Without::Nothing).assert_properties();
    check(Without::MigrationFreeze).assert_any_discovery(ONE_TOKEN);
}

#[test]
#[ignore = "system, ci: slow"]
fn each_rule_of_closings_is_needed() {
    for (without, property) in [
        (Without::Freezing, ONE_TOKEN),
        (Without::Certificates, REACHES_VERDICT),
        (Without::Quorum, ONE_TOKEN),
        (Without::Scanning, ONE_TOKEN),
        (Without::InheritedInClosing, ONE_TOKEN),
        (Without::EpochOrder, ONE_TOKEN),
        (Without::Abstaining, ONE_TOKEN),
        (Without::InheritedInStatement, ONE_TOKEN),
        (Without::Agreement, ONE_TOKEN),
        (Without::Receipts, RECEIPT_COUNTS),
        (Without::Corroboration, REACHES_VERDICT),
        (Without::QuorumSuffices, REACHES_VERDICT),
        (Without::SecondRelay, ONE_TOKEN),
        (Without::RelayAgreement, RECEIPT_COUNTS),
        (Without::Relays, CATCHES_UP),
        (Without::OldKeys, RECEIPT_COUNTS),
        (Without::AwaitingMoreClosings, ONE_TOKEN),
    ] {
        let stop_condition = HasDiscoveries::AnyOf([property].into());
        let checker = Machine(without, FirstHandOver::Closings)
            .checker()
            .finish_when(stop_condition)
            .spawn_dfs()
            .join();
        println!("{without:?}: {} states", checker.unique_state_count());
        assert!(checker.discovery(property).is_some(), "{without:?} does not violate {property:?}");
    }
}
