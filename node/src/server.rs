//! The node as a whole: opens what it owns, starts its parts in order, and stops them in the reverse order.
//!
//! Options, services and handles are wired here and nowhere else: a reader who knows this file knows who talks to whom.

mod ceremony;
mod disks;
mod epochs;
mod error;
mod files;
mod joining;
mod listeners;
mod options;
mod seen;

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ed25519_dalek::VerifyingKey;
use fairpost_api::limits;
use fairpost_api::v1::admin_server::AdminServer;
use fairpost_api::v1::audit_server::AuditServer;
use fairpost_api::v1::ceremony_server::CeremonyServer;
use fairpost_api::v1::cluster_server::ClusterServer;
use fairpost_api::v1::consensus_server::ConsensusServer;
use fairpost_api::v1::epochs_server::EpochsServer;
use fairpost_api::v1::exchange_server::ExchangeServer;
use fairpost_api::v1::peer_server::PeerServer;
use fairpost_api::v1::revocations_server::RevocationsServer;
use fairpost_api::v1::tokens_server::TokensServer;
use fairpost_proto::chain;
use fairpost_proto::ids::ClusterId;
use fairpost_proto::level::Level;
use fairpost_proto::view::View;
use futures::future::{BoxFuture, LocalBoxFuture};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tonic::service::interceptor::InterceptedService;
use tracing::{error, info, warn};

use crate::api::admin::AdminService;
use crate::api::admission::Admission;
use crate::api::admission::layer::Arrivals;
use crate::api::audit::{self, AuditService};
use crate::api::auth::Gate;
use crate::api::calls::Calls;
use crate::api::cluster::ClusterService;
use crate::api::contact::Contact;
use crate::api::epochs::{EpochService, Part};
use crate::api::exchange::ExchangeService;
use crate::api::peer::PeerService;

use crate::api::leader_probes::{self, Trials};
use crate::api::raft::{RaftService, RaftTransport, connections};
use crate::api::revoked::RevocationsService;
use crate::api::tokens::TokensService;
use crate::api::watch::Watchers;
use crate::ceremony::Paths;
use crate::ceremony::finish::complete;
use crate::ceremony::service::{CeremonyService, Stage};
use crate::config::Config;
use crate::consensus::{self, Electorate, purge, sequencer};
use crate::epochs::archives::Archives;
use crate::epochs::beside::{self, Beside};
use crate::epochs::ending::Ending;
use crate::epochs::hand_over::{self, HandOver};
use crate::epochs::known::{Files, at_own_epoch};
use crate::epochs::member::Member;
use crate::host::clock;
use crate::host::drain::Drain;
use crate::host::notify::Manager;
use crate::keys::{self, Held, TlsFile, load_credentials};
use crate::machine::{self, LedgerMachine};
use crate::members::{MemberClients, Members};
use crate::recovery::fork::heads::Heads;
use crate::recovery::healing::Waiting;
use crate::recovery::{era, fork, healing, retention};
use crate::telemetry::health::{self, Health};
use crate::telemetry::{self, CountVerdicts, Life, Own, Running, vitals};
use crate::witness::collect::Collector;
use crate::witness::records::SigningState;
use crate::witness::{self, Signs, blame, combine, copies, rounds};
use crate::{space, store};
use disks::Disks;
pub use error::Error;
use files::{load_identity, load_share, load_trust};
use listeners::{listen, listen_everywhere};
use options::{incoming, raft_options, server};
use seen::Unvoted;

/// How long requests under way may take after the node was told to stop.
const DRAIN: Duration = Duration::from_secs(5);
/// How long the last answers may take to go out after that. There are calls that never end by themselves: whoever watches the node's health
/// has one.
const CLOSE: Duration = Duration::from_secs(1);

/// How many entries without a certificate the witness keeps in memory: a few kilobytes each.
const INCOMPLETE: usize = 4096;
/// Why a node ends whose Raft broke down.
const RAFT_STOPPED: &str = "consensus has stopped on this node, and the log says why";

/// Why a node has stopped, if nothing failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stopped {
    Asked,
    /// It must go back to an earlier entry, which it does when it starts again: at once, [unless](Stopped::unless) it was asked to stop.
    ToGoBack,
    /// Its disk was full. It starts again at once, in the room that it had in reserve, or that there is now.
    ToUseRoom,
}

impl Stopped {
    /// The same, or that it was asked to stop if `stop` is done by now: that may come to be while the node ends for another reason.
    pub async fn unless(self, stop: impl Future<Output = ()>) -> Self {
        tokio::select! {
            biased;
            () = stop => Self::Asked,
            () = std::future::ready(()) => self,
        }
    }
}

/// Runs a node until `stop` is done, it must start again, or a part of it fails.
///
/// Boxed, so that all of it is compiled here, and not once more in each program that calls it.
pub fn run(
    config: Config,
    manager: Manager,
    stop: BoxFuture<'static, ()>,
) -> LocalBoxFuture<'static, Result<Stopped, Error>> {
    Box::pin(serve(config, manager, stop))
}

async fn serve(config: Config, manager: Manager, mut stop: BoxFuture<'static, ()>) -> Result<Stopped, Error> {
    let files = Files::new(&config.data);
    if files.is_retired() {
        return epochs::retired(&config, &manager, stop).await;
    }
    let started = Instant::now();
    let made = Paths::new(&config);
    // Ports before data: a second process fails before it touches anything.
    let (shown, _serving) = show(&config, started).await?;
    let (mut has_joined, mut passphrase) = (false, None);
    loop {
        let due = crate::epochs::joining::due(&config)?;
        if due.is_nothing() {
            break;
        }
        let listener = listen(&config).await?;
        shown.is(Life::Ceremony);
        match Box::pin(joining::run(&config, due, listener, &manager, stop.as_mut())).await? {
            joining::Ended::Asked => return Ok(Stopped::Asked),
            joining::Ended::Done(opens) => (has_joined, passphrase) = (true, opens),
        }
        shown.is(Life::Starting);
    }
    if !has_joined && made.is_due(&config) {
        let listener = listen(&config).await?;
        shown.is(Life::Ceremony);
        if !Box::pin(ceremony::run(&config, &made, listener, &manager, stop.as_mut())).await? {
            return Ok(Stopped::Asked);
        }
        shown.is(Life::Starting);
    }
    complete(&config, &made)?;
    let trust = Arc::new(at_own_epoch(&config.data, load_trust(&config)?)?);
    let view = Arc::new(trust.view().clone());
    let found = view.parameters().feature_level;
    Level::new(found).ok_or(Error::Level { found })?;
    let (index, identity) = load_identity(&config, view.members(), &config.trust)?;
    let identity_key = identity.verifying_key();
    let credentials = load_credentials(&config.tls, &config.name, &identity.verifying_key())?;
    let mut share = load_share(&config, &view, &made)?;
    if let Some(passphrase) = passphrase.filter(|_| share.held() == Held::Locked) {
        share.unlock(Some(&passphrase))?;
    }
    let has_share = share.held() != Held::Nothing;
    keys::expect_data(&config, share.as_ref())?;

    let listeners = listen_everywhere(&config).await?;
    let (halt, halted) = watch::channel(false);
    let (fatal, mut failed) = watch::channel(None::<String>);
    let disks = Disks::open(&config, &view, &fatal)?;

    let ledger = disks.ledger.clone();
    let archives = Archives { trust: Arc::clone(&trust), archive: disks.archive.clone() };
    let (elsewhere, newest) = epochs::neighbours(&files, &archives, &ledger, &credentials)?;
    let log = consensus::LogStore::open(
        disks.log.clone(),
        disks.log_writer.clone(),
        Arc::new(clock::now),
        config.log.keep().within(view.parameters().retention),
    )?;
    let (witness_store, standing) =
        witness::store::Store::open(disks.witness.clone(), disks.witness_writer.clone(), share.as_mut())
            .await?;

    // Where this node alone elects, nobody else can have had a vote that it has forgotten.
    let alone = view.quorum().majority() == 1;
    if !alone && log.is_new()? && has_worked(&standing, witness_store.number()?, &made, &identity_key) {
        log.forget().await?;
    }
    // Whatever has become of its share since.
    if witness_store.rolled_back()?.is_some() {
        log.set_back();
    }
    let electorate = Electorate::new(&view, Arc::clone(&identity));
    let voters = electorate.members();
    let parts = era::Parts {
        view: &view,
        ledger: &ledger,
        log: &log,
        witness: &witness_store,
        voters: voters.clone(),
    };
    let beginning = era::resume(&parts).await?;
    if let Some(to) = fork::planned(&ledger, &log, &witness_store).await? {
        let entries = fork::go_back(to, &view, &ledger, &log, &witness_store).await?;
        warn!(to, entries, "has gone back: the others' entries take the place of those that were cut off");
    }
    let (blaming, blame) = blame::Service::open(
        blame::Options { trust: Arc::clone(&trust), clock: clock::now },
        witness_store.clone(),
    )?;
    let peers = MemberClients::start(&view, index, &credentials)?;
    let members = Arc::clone(&peers) as Arc<dyn Members>;
    let machine = LedgerMachine::new(Arc::clone(&view), ledger.clone(), Arc::clone(&members));
    let machine = machine.ending(machine::Ends::new(witness_store.clone(), log.clone()));
    let agreed = beginning.as_ref().map(era::agreed).transpose().map_err(era::Error::from)?;
    let machine = Arc::new(machine.agreeing(agreed));
    let strange = machine.strange();
    let raft = consensus::start(
        raft_options(index, &config, view.quorum(), view.parameters().skew),
        electorate,
        log.clone(),
        machine,
        RaftTransport::new(raft_group(&view), peers.consensus())
            .with_snapshots_over(connections(view.members(), &credentials)?),
    )
    .await?;
    if raft.recovering().is_none() && !log.is_set_back() {
        raft.initialize(voters).await?;
    }

    let (back, mut must_go_back) = watch::channel(None::<u64>);
    let (witnessing, witness) = witness::actor::Actor::new(
        witness::actor::Options {
            view: Arc::clone(&view),
            index,
            identity: Arc::clone(&identity),
            share,
            ledger: ledger.clone(),
            log: Arc::new(log.clone()),
            members: Arc::clone(&members),
            blame,
            signs: Signs::new(raft.watch_contradicted(), strange),
            back,
            clock: clock::now,
            incomplete: INCOMPLETE,
        },
        witness_store.clone(),
        standing,
    );
    let entries = witness.blame().clone();
    raft.tell_of_two(Arc::new(move |both| entries.entries(both)));
    let convicted = watch_convicted(witness.blame().watch_convicted(), raft.clone(), halted.clone());
    peers.answer_to(witness.clone());
    witness::actor::announce(&witness);
    let (sequencing, sequencer) = sequencer::Service::new(sequencer::Options {
        view: Arc::clone(&view),
        identity: Arc::clone(&identity),
        ledger: ledger.clone(),
        raft: raft.clone(),
        batch: config.limits.batch,
        certified: witness.watch_certified(),
    });
    let (combining, combiner) = combine::Service::new(Arc::clone(&view));
    let (copying, copies) = copies::Service::new(
        Arc::clone(&view),
        index,
        ledger.clone(),
        witness.blame().clone(),
        Arc::clone(&members),
    );
    let collector = Collector::new(witness.clone(), combiner, copies.clone(), Arc::clone(&members));
    let (stuck, reports) = rounds::reports();
    let space = disks.space.clone();
    let contact = Contact {
        view: Arc::clone(&view),
        ledger: ledger.clone(),
        consensus: raft.clone(),
        sequencer,
        peers: Arc::clone(&peers),
        witness: witness.clone(),
        collector: collector.clone(),
        rounds: stuck,
        trials: Trials::default(),
        drain: Drain::default(),
        space: disks.space.clone(),
        waiting: Waiting::default(),
    };
    let rounds = rounds::Service::new(
        rounds::Options {
            witness: witness.clone(),
            collector: collector.clone(),
            members: Arc::clone(&members),
            lead: Arc::new(contact.clone()),
        },
        reports,
    );

    let (reporter, health_service) = health::reporter().await;
    let witness_task = watch_over("the witness failed", fatal.clone(), witnessing.run(halted.clone()));
    let blame_task = watch_over("what is blamed can't be kept", fatal.clone(), blaming.run(halted.clone()));
    let purging = purge::Service::new(purge::Options {
        consensus: raft.clone(),
        needed: Arc::new(Unvoted { witness: witness.clone(), ledger: ledger.clone() }),
    });
    let retaining =
        retention::Service::new(ledger.clone(), witness_store.clone(), view.parameters().retention);
    let (counting, verdicts) = CountVerdicts::new(ledger.clone());
    let hand_over = HandOver::new(hand_over::Options {
        index,
        trust: Arc::clone(&trust),
        files: files.clone(),
        ledger: ledger.clone(),
        witness: witness.clone(),
        consensus: raft.clone(),
        sequencer: contact.sequencer.clone(),
        peers: Arc::clone(&peers),
        credentials: credentials.clone(),
        elsewhere: elsewhere.clone(),
        newest: newest.subscribe(),
    });
    let tls_file = TlsFile::new(&config, identity_key, credentials.clone());
    let own = Own {
        name: config.name.clone(),
        contact: contact.clone(),
        health: Health::default(),
        started,
        tls: tls_file.clone(),
        data: config.data.clone(),
        epoch_before_until: elsewhere.before_until(),
        hand_over: hand_over.clone(),
        acknowledgements: telemetry::Acknowledgements::open(&config.data, &view),
    };
    let looking = health::Service { own: own.clone(), reporter, manager: manager.clone() };
    let vital = vitals::Service { index, own: own.clone() };
    let (fails, mut has_failed) = watch::channel(false);
    let spacing = space::Service {
        space: disks.space.clone(),
        consensus: raft.clone(),
        drain: contact.drain.clone(),
        ledger: ledger.clone(),
        databases: vec![disks.log.clone(), disks.witness.clone()],
        started,
        fails,
    };
    let handing_in = fork::hand_in(Arc::clone(&view), ledger.clone(), witness_store, contact.clone());
    let heads = Heads {
        view: Arc::clone(&view),
        ledger: ledger.clone(),
        log: log.clone(),
        blame: witness.blame().clone(),
    };
    let (begins, mut must_begin) = watch::channel(false);
    let healing = healing::Handle::new(healing::Options {
        view: Arc::clone(&view),
        index,
        identity: Arc::clone(&identity),
        ledger: ledger.clone(),
        log: log.clone(),
        witness: witness.clone(),
        consensus: raft.clone(),
        members: Arc::clone(&members),
        waiting: contact.waiting.clone(),
        beginning,
        begins,
    });
    let comparing = heads.clone().show(index, members);
    let beside = Beside::new(&config, Arc::clone(&trust), Arc::clone(&identity));
    let tasks = [
        watch_over("what was left can't be handed in", fatal.clone(), handing_in),
        tokio::spawn(looking.run(halted.clone())),
        tokio::spawn(vital.run(halted.clone())),
        tokio::spawn(spacing.run(halted.clone())),
        tokio::spawn(sequencing.run()),
        tokio::spawn(combining.run()),
        tokio::spawn(purging.run(halted.clone())),
        tokio::spawn(retaining.run(halted.clone())),
        tokio::spawn(archives.clone().run(halted.clone())),
        tokio::spawn(hand_over.run(halted.clone())),
        tokio::spawn(rounds.run(halted.clone())),
        tokio::spawn(copying.run(collector.clone(), witness.clone(), halted.clone())),
        tokio::spawn(counting.run()),
        tokio::spawn(comparing),
        tokio::spawn(healing.clone().run(halted.clone())),
        tokio::spawn(leader_probes::pass_on(raft.clone(), peers)),
        witness_task,
        blame_task,
        tokio::spawn(convicted),
    ];

    shown.is(Life::Running(Box::new(Running::new(index, own.clone(), verdicts))));

    let drain = contact.drain.clone();
    let gate = Gate::new(&view);
    let reloading = tokio::spawn(tls_file.clone().reload_on_hangup());
    let incoming = incoming(listeners, &credentials, &config.limits, &gate)?;
    let admission = Admission::new(&config.limits);
    let arrivals = Arrivals::new(Arc::clone(&admission), gate.clone(), &config.limits);
    let sampling =
        crate::api::metrics::sample(incoming.connections(), arrivals.clone(), Arc::clone(&admission));
    let sampling = tokio::spawn(sampling);
    let hosting = tokio::spawn(beside.clone().run(halted.clone()));
    // Python's client, among others, knows reflection only by its older name, v1alpha.
    let described = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(fairpost_api::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let not_set_up = |error| Error::Fatal(format!("reflection can't be set up: {error}"));
    let reflection = described().build_v1().map_err(not_set_up)?;
    let older_reflection = described().build_v1alpha().map_err(not_set_up)?;
    let limit = Duration::from_millis(config.limits.request_millis);
    let member = Arc::new(Member {
        index,
        beside,
        ending: Ending {
            trust: Arc::clone(&trust),
            identity: Arc::clone(&identity),
            witness: witness.clone(),
            ledger: ledger.clone(),
            files,
            writing: parking_lot::Mutex::default(),
        },
        elsewhere: elsewhere.clone(),
        credentials: credentials.clone(),
        newest: newest.clone(),
        halted: halted.clone(),
    });
    member.resume().map_err(|error| Error::Fatal(error.to_string()))?;
    let router = server(&config.limits)
        .layer(Calls::new(&[fairpost_api::FILE_DESCRIPTOR_SET, tonic_health::pb::FILE_DESCRIPTOR_SET]))
        .layer(arrivals)
        .add_service(health_service.max_decoding_message_size(limits::QUESTION))
        .add_service(reflection.max_decoding_message_size(limits::QUESTION))
        .add_service(older_reflection.max_decoding_message_size(limits::QUESTION))
        .add_service(
            ExchangeServer::new(ExchangeService::new(
                contact.clone(),
                Arc::clone(&admission),
                Watchers::new(contact.clone(), &config.limits, halted.clone()),
                Arc::clone(&identity),
                limit,
                elsewhere.clone(),
                archives.clone(),
            ))
            .max_decoding_message_size(limits::PARTY_REQUEST),
        )
        .add_service(
            EpochsServer::new(EpochService { gate: gate.clone(), part: Part::Member(member) })
                .max_decoding_message_size(limits::CONSENSUS)
                .max_encoding_message_size(limits::CONSENSUS),
        )
        .add_service(AuditServer::new(AuditService::new(
            gate.clone(),
            audit::Source {
                name: config.name.clone(),
                view: Arc::clone(&view),
                ledger: ledger.clone(),
                witness: witness.clone(),
                copies: copies.clone(),
            },
            halted.clone(),
        )))
        .add_service(CeremonyServer::new(CeremonyService::new(
            gate.clone(),
            config.name.clone(),
            Stage::Finished { trust: trust.to_bytes(), transcript: made.transcript, has_share },
        )))
        .add_service(
            ClusterServer::new(ClusterService { name: config.name.clone(), trust: newest.subscribe() })
                .max_decoding_message_size(limits::QUESTION),
        )
        .add_service(
            RevocationsServer::new(RevocationsService { ledger: ledger.clone() })
                .max_decoding_message_size(limits::QUESTION),
        )
        .add_service(
            PeerServer::new(PeerService {
                gate: gate.clone(),
                admission: Arc::clone(&admission),
                contact,
                heads,
                healing,
                calls: PeerService::places(),
                halted: halted.clone(),
            })
            .max_decoding_message_size(limits::PEER)
            .max_encoding_message_size(limits::PEER),
        )
        .add_service(
            TokensServer::new(TokensService {
                gate: gate.clone(),
                admission: Arc::clone(&admission),
                view: Arc::clone(&view),
                copies,
                calls: TokensService::places(),
            })
            .max_decoding_message_size(limits::PARTY_REQUEST),
        )
        .add_service(InterceptedService::new(
            ConsensusServer::new(RaftService::new(
                gate.clone(),
                raft_group(&view),
                raft.clone(),
                halted.clone(),
            ))
            .max_decoding_message_size(limits::CONSENSUS)
            .max_encoding_message_size(limits::CONSENSUS),
            move |request| space.check_any().map(|()| request),
        ))
        .add_service(AdminServer::new(AdminService {
            gate,
            own,
            metrics: shown.metrics(),
            index,
            admission: Arc::clone(&admission),
            opening: Arc::default(),
        }));
    info!(name = config.name, address = %config.listen, cluster = %view.cluster(), "serving");
    manager.ready();

    let (mut reason, mut planned, mut again) = (None, false, false);
    let asked = async {
        let leaving = async {
            stop.as_mut().await;
            info!("asked to stop");
            // What is under way takes all that runs here, and a leader. That is another one from now on: nobody else waits for this node's end.
            let retiring = async {
                if !alone {
                    raft.retire().await
                }
            };
            drain.stop();
            let finished = async { tokio::join!(retiring, admission.finish()) };
            if tokio::time::timeout(DRAIN, finished).await.is_err() {
                info!("requests still under way are dropped");
            }
        };
        tokio::select! {
            () = leaving => {}
            _ = failed.wait_for(Option::is_some) => {}
            () = raft.stopped() => fatal.send_modify(|problem| {
                // A disk that failed is the better reason.
                problem.get_or_insert_with(|| RAFT_STOPPED.into());
            }),
            Ok(_) = has_failed.wait_for(|fails| *fails) => again = true,
            Ok(_) = must_begin.wait_for(|begins| *begins) => planned = true,
            to = must_go_back.wait_for(Option::is_some) => {
                if let Some(to) = to.ok().and_then(|to| *to) {
                    planned = plan(to, &ledger, &log, &fatal).await;
                }
            }
        }
        // From here on votes are no longer counted, and nothing new is taken.
        shown.is(Life::Stopping);
        halt.send_replace(true);
    };
    let (stopping, stopped) = tokio::sync::oneshot::channel();
    let serving = router.serve_with_incoming_shutdown(incoming, async {
        asked.await;
        let _ = stopping.send(());
    });
    tokio::select! {
        served = serving => served?,
        () = async { let _ = stopped.await; tokio::time::sleep(CLOSE).await } => info!("calls still open are cut off"),
    }
    if let Some(problem) = failed.borrow().clone() {
        error!(problem, "stopping");
        reason = Some(problem);
    }
    // The server of the next epoch ends with this one, in good order.
    let _ = hosting.await;
    sampling.abort();
    reloading.abort();
    raft.shutdown().await;
    for task in tasks {
        task.abort();
        let _ = task.await;
    }
    let (space, full) = (disks.space.clone(), disks.full.load(Ordering::SeqCst));
    let closed = disks.close().await;
    if full && space.has_reserve() {
        warn!("the disk is full: this node starts again in the room that it had in reserve");
        return Ok(Stopped::ToUseRoom);
    }
    closed?;
    info!("stopped");
    match reason {
        Some(problem) => Err(Error::Fatal(problem)),
        None if planned => Ok(Stopped::ToGoBack),
        None if again => Ok(Stopped::ToUseRoom),
        None => Ok(Stopped::Asked),
    }
}

/// The id of this view's Raft: no message of one epoch is taken for one of another.
fn raft_group(view: &View) -> ClusterId {
    if view.epoch() == 0 { view.cluster() } else { ClusterId::new(*view.digest().as_bytes()) }
}

/// Whether this node has taken part in the cluster before, so that it had a log: it has signed something, or had a share that it could.
fn has_worked(standing: &SigningState, signed: u64, made: &Paths, identity: &VerifyingKey) -> bool {
    signed > 0
        || match standing {
            SigningState::Lost { .. } | SigningState::Damaged { .. } => true,
            // One whose whole state is lost took the transcript from the others, and has no share any more.
            SigningState::NoShare => made.had_share(chain::key_id(identity)),
            _ => false,
        }
}

/// Has it on disk to which entry this node goes back; whether that was done.
async fn plan(
    to: u64,
    ledger: &store::Ledger,
    log: &consensus::LogStore,
    fatal: &watch::Sender<Option<String>>,
) -> bool {
    match fork::plan(to, ledger, log).await {
        Ok(()) => true,
        Err(error) => {
            fatal.send_replace(Some(format!("to which entry this node goes back can't be written: {error}")));
            false
        }
    }
}

async fn watch_convicted(
    mut convicted: watch::Receiver<BTreeSet<u16>>,
    raft: consensus::Handle,
    mut halted: watch::Receiver<bool>,
) {
    loop {
        raft.convict(convicted.borrow_and_update().iter().map(|member| u64::from(*member)).collect());
        tokio::select! {
            () = crate::host::halt::halted(&mut halted) => return,
            changed = convicted.changed() => if changed.is_err() { return },
        }
    }
}

fn watch_over<E: std::fmt::Display + Send + 'static>(
    what: &'static str,
    fatal: watch::Sender<Option<String>>,
    work: impl Future<Output = Result<(), E>> + Send + 'static,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        if let Err(error) = work.await {
            fatal.send_replace(Some(format!("{what}: {error}")));
        }
    })
}

/// Shows how the node is, as long as what comes back is there.
async fn show(config: &Config, started: Instant) -> Result<(telemetry::Handle, JoinSet<()>), Error> {
    let (service, shown) = telemetry::Service::open(telemetry::Options {
        name: config.name.clone(),
        address: config.listen,
        listen: config.metrics_listen,
        started,
    })
    .await?;
    store::metrics::describe();
    consensus::metrics::describe();
    machine::describe();
    retention::describe();
    fork::describe();
    healing::describe();
    beside::describe();
    crate::ledger::metrics::describe();
    witness::metrics::describe();
    copies::metrics::describe();
    crate::api::metrics::describe();
    crate::telemetry::health::describe();
    crate::telemetry::vitals::describe();
    space::metrics::describe();
    let mut serving = JoinSet::new();
    serving.spawn(service.run());
    Ok((shown, serving))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn who_is_asked_to_stop_while_it_ends_to_go_back_does_not_start_again() {
        let (ask, asked) = oneshot::channel::<()>();
        let stop = asked.map(drop).shared();
        let stopped = Stopped::ToGoBack.unless(stop.clone()).await;
        assert_eq!(stopped, Stopped::ToGoBack);
        ask.send(()).unwrap();
        assert_eq!(stopped.unless(stop.clone()).await, Stopped::Asked);
        // So it is where the node has heard of it itself.
        assert_eq!(stopped.unless(stop).await, Stopped::Asked);
    }
}
