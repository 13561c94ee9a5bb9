//! Leads a cluster to its next epoch.
//!
//! # Specification
//!
//! 1. Unless members that leave are still [needed](super::guard), all servers of the next epoch are given the change.
//! 2. The servers of the next epoch make new shares among themselves. This command keeps their log: it shows all of it to each of them, and adds what
//!    they say, until `q + f` have shown that their shares work. Nothing secret comes by here, and who keeps the log can't choose anything.
//! 3. The servers of the epoch that ends sign the next view, and say when it begins. `q` of their shares make its token.
//!    After a loss the servers of the next epoch sign it, and the approved change says when it begins.
//! 4. All are told: the next epoch's servers begin, and the others have them answer for what is created from then on.
//!
//! Until it is done it can be run again, on any machine, and goes on: the log lies beside the change, and servers say the same again. Once one of them has signed,
//! they bring the change to its end themselves ([`fairpost_node::epochs::member`]).

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ed25519_dalek::SigningKey;
use fairpost_api::limits;
use fairpost_api::tls::ChannelOptions;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::{
    BeginEpochRequest, CancelChangeRequest, EndEpochRequest, EndEpochResponse, GetNodeStatusRequest,
    NodeStatus, PrepareEpochRequest, ReshareRequest, ShareState,
};
use fairpost_node::epochs::ending;
use fairpost_node::epochs::known::Begun;
use fairpost_node::epochs::words::{self, Word};
use fairpost_node::keys::public_file;
use fairpost_node::members::{EpochChannel, for_epoch};
use fairpost_proto::ceremony::{
    Message, Misdeed, NewShares, NewSharesError, Resharing, ResharingTranscript, TranscriptError,
};
use fairpost_proto::chain::key_id;
use fairpost_proto::change::{self, ApprovedChange, Change};
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::level::Level;
use fairpost_proto::threshold::{self, Share, combine};
use fairpost_proto::trust::{self, Trust};
use fairpost_proto::view::{Member, View};
use futures::future::join_all;
use tonic::{Code, Request, Status};

use super::{cost, guard};
use crate::cluster;
use crate::operator::{self, Operator};
use crate::revocation;
use crate::status::explain;

/// How long one server may take for its part.
const PATIENCE: Duration = Duration::from_secs(20);
/// How long to wait for a machine that may be gone.
pub(super) const CONNECT: Duration = Duration::from_secs(3);
/// How long to wait before servers are asked again that had nothing to say.
pub(super) const PAUSE: Duration = Duration::from_millis(300);
/// Servers that have just been given the change take a moment: only what lasts longer is reported.
const QUIET: Duration = Duration::from_secs(2);

/// Why there is no next epoch, or none yet.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The change was not agreed to, or can't follow.
    #[error(transparent)]
    Change(#[from] change::Error),
    /// A server can't be called.
    #[error(transparent)]
    Operator(#[from] operator::Error),
    /// The log of the resharing does not hold.
    #[error("{path}: {source}; move it away to begin anew")]
    Log {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: Box<TranscriptError>,
    },
    /// A file can't be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// What the system says.
        source: std::io::Error,
    },
    /// It takes longer than one wanted to wait.
    #[error("the change waits: {0}; run this again when that is mended")]
    Waiting(String),
    /// The servers have signed what comes of another change.
    #[error(
        "the servers of this epoch have signed what comes of change {found}: apply that one, and then this"
    )]
    Other {
        /// The other one.
        found: Digest,
    },
    /// The trust file has the epoch to which the change leads.
    #[error(
        "epoch {epoch} has begun already, by this change or by another: `fairpostctl status` shows how the cluster is"
    )]
    Begun {
        /// The epoch.
        epoch: u32,
    },
    /// What a server was asked with has no new shares.
    #[error(transparent)]
    Shares(#[from] NewSharesError),
    /// What the servers have signed makes no epoch.
    #[error(transparent)]
    Words(#[from] words::Error),
    /// The servers' shares make no token.
    #[error("the next view gets no token: {0}")]
    Token(#[from] threshold::Error),
    /// The next view does not follow.
    #[error(transparent)]
    Trust(#[from] trust::Error),
    /// The servers don't say the same.
    #[error(transparent)]
    Start(#[from] epoch::Error),
}

/// How to go about it.
pub struct Plan<'a> {
    /// The cluster, as it is.
    pub trust: &'a Trust,
    /// The change.
    pub change: &'a ApprovedChange,
    /// Where the log of the resharing lies.
    pub log: &'a Path,
    /// How long to wait for servers.
    pub timeout: Duration,
    /// Whether members may leave although too few others hold the history.
    pub force: bool,
}

/// A cluster in its next epoch.
pub struct Applied {
    /// The new trust file's content.
    pub trust: Trust,
    /// From when on its servers decide.
    pub from: Timestamp,
}

struct Server {
    name: String,
    epochs: EpochsClient<EpochChannel>,
    admin: AdminClient<EpochChannel>,
}

fn connect(members: &[Member], epoch: u32, operator: &Operator) -> Result<Vec<Server>, Error> {
    let options = ChannelOptions { connect_timeout: CONNECT, ..ChannelOptions::default() };
    let server = |member: &Member| {
        let channel = for_epoch(operator.channel(member, options)?, epoch);
        let epochs = EpochsClient::new(channel.clone())
            .max_decoding_message_size(limits::CONSENSUS)
            .max_encoding_message_size(limits::CONSENSUS);
        Ok(Server { name: member.name.clone(), epochs, admin: AdminClient::new(channel) })
    };
    members.iter().map(server).collect()
}

/// The members of the newest view, which know whether this change is past.
fn connect_newest(trust: &Trust, change: &Change, operator: &Operator) -> Result<Vec<Server>, Error> {
    change.check(trust)?;
    connect(trust.view().members(), trust.view().epoch(), operator)
}

fn timed<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(PATIENCE);
    request
}

/// Applies the change. `tell` hears how far it is.
///
/// # Errors
///
/// Why there is no next epoch, or none yet. The old one serves on.
pub async fn apply(
    plan: &Plan<'_>,
    operator: &Operator,
    key: &SigningKey,
    mut tell: impl FnMut(&str),
) -> Result<Applied, Error> {
    let change = plan.change.agreed(plan.trust)?;
    let (lost, epoch) = (change.loss().is_some(), change.epoch());
    if epoch <= plan.trust.view().epoch() {
        return Err(Error::Begun { epoch });
    }
    let before = if lost { &[][..] } else { plan.trust.view().members() };
    let (old, new) =
        (connect(before, epoch - 1, operator)?, connect(change.next().members(), epoch, operator)?);
    if let Some(applied) = Box::pin(applied_before(plan, &new)).await? {
        return Ok(applied);
    }
    // Read now: this operator may have no rights afterwards.
    let revocations =
        if lost { Ok(Vec::new()) } else { Box::pin(revocation::list(plan.trust.view(), operator)).await };
    let known = Box::pin(signed(plan, &old)).await?;
    let Begun { trust, starts, from } = if let Some(request) = known {
        tell("the servers of this epoch have begun to sign the next view");
        prepare(plan, &old, &new).await;
        Box::pin(end(plan, &old, request, key)).await?
    } else {
        Box::pin(guard::wait(plan, operator, &mut tell)).await?;
        let shares = Box::pin(make_shares(plan, operator, key, &mut tell)).await?;
        if lost {
            tell("the servers of the next epoch sign its view");
            Begun::new(Box::pin(found(plan, &new, &shares)).await?, plan.change.to_bytes())?
        } else {
            tell("the servers of this epoch sign the next view");
            let request = Box::pin(propose(plan, &old, &shares, key)).await?;
            Box::pin(end(plan, &old, request, key)).await?
        }
    };
    tell(&format!("epoch {} begins at {from}", trust.view().epoch()));
    Box::pin(begin(plan, &old, &new, &trust, &starts)).await?;
    Box::pin(revocation::carry_over(
        revocations.unwrap_or_default(),
        plan.trust.view(),
        trust.view(),
        operator,
        tell,
    ))
    .await;
    Ok(Applied { trust, from })
}

/// The result, if the change's epoch runs already: the epoch before may have retired since.
async fn applied_before(plan: &Plan<'_>, new: &[Server]) -> Result<Option<Applied>, Error> {
    let (change, trust) = (plan.change.change(), cluster::newest_trust(plan.trust.clone(), CONNECT).await);
    if trust.view().epoch() < change.epoch() {
        return Ok(None);
    }
    if trust.view().epoch() > change.epoch() || !change.leads_to(&trust) {
        return Err(Error::Begun { epoch: change.epoch() });
    }
    let ready = statuses(new).await.into_iter().flatten().filter(|status| status.ready);
    let mut times: Vec<_> =
        ready.filter_map(|status| Timestamp::from_millis(status.epoch_from_millis?)).collect();
    times.sort_unstable();
    let from = times.get(times.len() / 2).filter(|_| times.len() >= trust.view().quorum().q());
    Ok(from.copied().map(|from| Applied { trust, from }))
}

/// Has the servers of the next epoch started, and make their shares. Nothing has begun by that: it can be left so.
///
/// # Errors
///
/// As [`apply`].
pub async fn make_shares(
    plan: &Plan<'_>,
    operator: &Operator,
    key: &SigningKey,
    mut tell: impl FnMut(&str),
) -> Result<NewShares, Error> {
    let change = plan.change.agreed(plan.trust)?;
    let before = if change.loss().is_some() { &[][..] } else { plan.trust.view().members() };
    let new = connect(change.next().members(), change.epoch(), operator)?;
    prepare(plan, &connect(before, change.epoch() - 1, operator)?, &new).await;
    tell("the servers of the next epoch make their shares");
    Box::pin(reshare(plan, key, &new, &mut tell)).await
}

/// Has the servers of the next epoch started. Whoever does not do it now is named as missing later.
async fn prepare(plan: &Plan<'_>, old: &[Server], new: &[Server]) {
    let change = plan.change.to_bytes();
    let told = old.iter().chain(new).map(|server| {
        let (mut client, change) = (server.epochs.clone(), change.clone());
        async move { client.prepare_epoch(timed(PrepareEpochRequest { change })).await }
    });
    join_all(told).await;
}

/// Has the servers of this epoch never sign the next view by this change. Gives for each of them whether that is too late, or why it does not answer.
///
/// # Errors
///
/// If the change is none of this cluster, or a server can't be called.
pub async fn cancel(
    trust: &Trust,
    change: &Change,
    operator: &Operator,
) -> Result<Vec<(String, Result<bool, String>)>, Error> {
    let servers = connect_newest(trust, change, operator)?;
    let told = servers.into_iter().map(|Server { name, mut epochs, .. }| async move {
        let request = CancelChangeRequest { change: change.digest().as_bytes().to_vec() };
        let said = epochs.cancel_change(timed(request)).await;
        (name, said.map(|said| said.into_inner().signed).map_err(|status| explain(&status)))
    });
    Ok(join_all(told).await)
}

/// What an application would meet now: a line for each server, and whether all are there. Nothing is changed.
///
/// # Errors
///
/// If the change was not agreed to, or can't follow.
pub async fn check(plan: &Plan<'_>, operator: &Operator) -> Result<(Vec<String>, bool), Error> {
    let change = plan.change.agreed(plan.trust)?;
    let level = Level::new(cluster::level(plan.trust.view(), CONNECT).await).unwrap_or(Level::NEWEST);
    change.check_now(plan.trust, level, operator::now())?;
    let (view, next) = (plan.trust.view(), change.next());
    let old = connect(if change.loss().is_some() { &[] } else { view.members() }, view.epoch(), operator)?;
    let (mut lines, mut answers, mut there) = (Vec::new(), Vec::new(), 0);
    for (server, said) in old.iter().zip(statuses(&old).await) {
        answers.extend(said.as_ref().ok().cloned());
        let signs = said.as_ref().is_ok_and(|status| status.share() == ShareState::Working);
        there += usize::from(signs);
        let state = match said {
            Ok(_) if signs => "is there".into(),
            Ok(_) => "its share is closed".into(),
            Err(status) => status.message().to_owned(),
        };
        lines.push(format!("{}, epoch {}: {state}", server.name, view.epoch()));
    }
    let needed = if change.loss().is_some() { 0 } else { view.quorum().q() };
    let mut ready = there >= needed;
    lines.push(format!("{there} of them are there, and {needed} have to sign the next view"));
    lines.extend(cost::describe(view, change, &answers));
    if let Some(reason) = Box::pin(guard::objection(plan, operator)).await {
        lines.push(reason);
        ready = false;
    }
    let moves = |next: &&Member| {
        view.member_by_key(next.key_id()).is_some_and(|(_, now)| now.address != next.address)
    };
    for Member { name, address, .. } in next.members().iter().filter(moves) {
        lines.push(format!("{name} moves to {address}; whether that can be reached was not checked"));
    }
    let is_new = |member: &&Member| view.member_by_key(member.key_id()).is_none();
    let joining: Vec<Member> = next.members().iter().filter(is_new).cloned().collect();
    for server in connect(&joining, change.epoch(), operator)? {
        let transcript = ResharingTranscript::new(plan.change.clone()).to_bytes();
        let mut client = server.epochs.clone();
        let said = client.reshare(timed(ReshareRequest { transcript })).await;
        let waits = said.as_ref().map_or_else(|status| status.code() == Code::FailedPrecondition, |_| true);
        ready &= waits;
        let state = if waits { "waits to join" } else { "does not answer: start it" };
        lines.push(format!("{}, new: {state}", server.name));
    }
    Ok((lines, ready))
}

/// How each of these servers is.
async fn statuses(servers: &[Server]) -> Vec<Result<NodeStatus, Status>> {
    let asked = servers.iter().map(|server| {
        let mut admin = server.admin.clone();
        async move {
            let said = admin.get_node_status(timed(GetNodeStatusRequest {})).await;
            said.map(tonic::Response::into_inner)
        }
    });
    join_all(asked).await
}

/// Keeps the log of the resharing until there are new shares.
async fn reshare(
    plan: &Plan<'_>,
    key: &SigningKey,
    servers: &[Server],
    tell: &mut impl FnMut(&str),
) -> Result<NewShares, Error> {
    let broken = |source| Error::Log { path: plan.log.to_owned(), source: Box::new(source) };
    let io = |source| Error::Io { path: plan.log.to_owned(), source };
    let known = fs::read(plan.log).ok().map(|bytes| ResharingTranscript::parse(&bytes));
    // Of a change that had the same file before, nothing counts.
    let digest = plan.change.change().digest();
    let known = known.transpose().map_err(broken)?.filter(|known| known.change().change().digest() == digest);
    let mut transcript = known.unwrap_or_else(|| ResharingTranscript::new(plan.change.clone()));
    let mut resharing = transcript.replay(plan.trust).map_err(broken)?;
    let (begun, mut last, mut told) = (Instant::now(), String::new(), 0);
    let name = |index: u16| servers.get(usize::from(index)).map_or("", |server| &server.name);
    loop {
        let misdeeds = resharing.progress().misdeeds;
        for Misdeed { member, offence, .. } in misdeeds.iter().skip(told) {
            tell(&format!("{} {offence}: replace it in the next change", name(*member)));
        }
        told = misdeeds.len();
        if let Some(shares) = resharing.outcome() {
            // For whoever does this again: the servers may have begun by then.
            public_file::write(plan.log, &transcript.to_bytes()).map_err(io)?;
            return Ok(shares);
        }
        let progress = resharing.progress();
        if progress.attempt == 0 || progress.dead.is_some() {
            let all = (0..).zip(servers).map(|(index, _)| index).collect();
            let begin = Signed::sign(resharing.begin(all), key_id(&key.verifying_key()), key);
            take(&mut resharing, &mut transcript, begin.bytes());
        }
        let bytes = transcript.to_bytes();
        public_file::write(plan.log, &bytes).map_err(io)?;
        let asked = servers.iter().map(|server| {
            let (mut client, transcript) = (server.epochs.clone(), bytes.clone());
            async move {
                let said = client.reshare(timed(ReshareRequest { transcript })).await;
                // A new server that was started late has not been given the change.
                if said.as_ref().is_err_and(|status| status.code() == Code::FailedPrecondition) {
                    prepare(plan, &[], std::slice::from_ref(server)).await;
                }
                said
            }
        });
        let (mut waiting, mut further) = (Vec::new(), false);
        for (server, answer) in servers.iter().zip(join_all(asked).await) {
            match answer.map(tonic::Response::into_inner) {
                Ok(said) => {
                    for message in &said.messages {
                        further |= take(&mut resharing, &mut transcript, message);
                    }
                    if !said.lost.is_empty() {
                        waiting.push(format!("{}: {}", server.name, said.lost));
                    }
                }
                Err(status) => waiting.push(format!("{} {}", server.name, why(&status))),
            }
        }
        if further {
            continue;
        }
        let progress = resharing.progress();
        if waiting.is_empty() {
            let awaited =
                progress.awaited.iter().map(|awaited| format!("{} ({})", name(awaited.member), awaited.kind));
            let awaited: Vec<String> = awaited.collect();
            waiting.push(format!("{}, waiting for {}", progress.step, awaited.join(", ")));
        }
        let now = waiting.join("; ");
        if now != last && begun.elapsed() > QUIET {
            tell(&now);
            last.clone_from(&now);
        }
        if begun.elapsed() > plan.timeout {
            return Err(Error::Waiting(now));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Adds a message to the log, if it counts; whether it does.
fn take(resharing: &mut Resharing, transcript: &mut ResharingTranscript, bytes: &[u8]) -> bool {
    let Ok(message) = Message::parse(bytes) else { return false };
    let counts = resharing.apply(&message).is_ok();
    if counts {
        transcript.push(message);
    }
    counts
}

fn why(status: &Status) -> String {
    format!("does not take part: {}", status.message())
}

/// What the servers of this epoch were asked when they signed, as most of them say; none if none has signed.
async fn signed(plan: &Plan<'_>, servers: &[Server]) -> Result<Option<EndEpochRequest>, Error> {
    let asked = servers.iter().map(|server| {
        let mut client = server.epochs.clone();
        async move { client.end_epoch(timed(EndEpochRequest::default())).await }
    });
    let (mut alike, mut others) = (Vec::<(EndEpochRequest, usize)>::new(), Vec::new());
    for asked in join_all(asked).await.into_iter().filter_map(|said| said.ok()?.into_inner().asked) {
        let (Ok(change), Ok(shares)) =
            (ApprovedChange::parse(&asked.change), NewShares::parse(&asked.new_shares))
        else {
            continue;
        };
        if change.change().digest() != plan.change.change().digest() {
            others.push(change.change().digest());
        } else if shares.check(change.change(), plan.trust).is_ok() {
            match alike.iter_mut().find(|(known, _)| *known == asked) {
                Some((_, count)) => *count += 1,
                None => alike.push((asked, 1)),
            }
        }
    }
    let most = alike.into_iter().max_by_key(|(_, count)| *count).map(|(asked, _)| asked);
    match others.first() {
        // One alone may lie.
        Some(found) if most.is_none() && others.len() > plan.trust.view().quorum().f() => {
            Err(Error::Other { found: *found })
        }
        _ => Ok(most),
    }
}

/// Has the epoch end: gives the next one, as a quorum says.
async fn end(
    plan: &Plan<'_>,
    servers: &[Server],
    request: EndEpochRequest,
    key: &SigningKey,
) -> Result<Begun, Error> {
    let needed = plan.trust.view().quorum().q();
    let all: Vec<(u16, &Server)> = (0..).zip(servers).collect();
    let mut said = ask(plan.trust.view(), &all, request.clone()).await;
    if let Some(begun) = words::agreed(plan.trust, &said.words)? {
        return Ok(begun);
    }
    // Somebody has signed long ago, and the others have decided more since.
    if plan.change.change().next().draft().parameters.feature_level >= Level::FOURTH.get() {
        let from = ending::next_start(operator::now(), plan.trust.view().parameters().skew);
        said = ask(plan.trust.view(), &all, EndEpochRequest { from_millis: from.millis(), ..request }).await;
        if let Some(begun) = words::agreed(plan.trust, &said.words)? {
            return Ok(begun);
        }
    } else if said.refuse.len() >= needed {
        // Below level 4 it signs no other start, so they have to be enough without it.
        let shares = NewShares::parse(&request.new_shares)?;
        let proposed = propose(plan, servers, &shares, key).await?;
        said = ask(plan.trust.view(), &said.refuse, proposed).await;
        if let Some(begun) = words::agreed(plan.trust, &said.words)? {
            return Ok(begun);
        }
    }
    let needed = format!("it takes the word of {needed} servers of this epoch");
    Err(Error::Waiting([vec![needed], said.problems].concat().join("; ")))
}

/// What servers have said.
#[derive(Default)]
struct Said<'s> {
    words: Vec<Word>,
    /// Those that have signed nothing, and don't sign this.
    refuse: Vec<(u16, &'s Server)>,
    problems: Vec<String>,
}

/// Asks these servers to end their epoch so. What the first that answers has signed, the others are asked for: also where two operators do this at a time.
async fn ask<'s>(view: &View, servers: &[(u16, &'s Server)], mut request: EndEpochRequest) -> Said<'s> {
    let (mut said, mut servers) = (Said::default(), servers.iter());
    let mut take = |(member, server): (u16, &'s Server), answer: Result<EndEpochResponse, Status>| {
        let answer = match answer {
            Ok(answer) => answer,
            Err(status) => {
                if status.code() == Code::FailedPrecondition {
                    said.refuse.push((member, server));
                }
                said.problems.push(format!("{} {}", server.name, why(&status)));
                return None;
            }
        };
        match Word::read(view, member, &answer) {
            Ok(word) => said.words.push(word),
            Err(error) => {
                said.problems.push(format!("{} says {error}", server.name));
                return None;
            }
        }
        answer.asked
    };
    let call = async |server: &Server, request: EndEpochRequest| {
        let answer = server.epochs.clone().end_epoch(timed(request)).await;
        answer.map(tonic::Response::into_inner)
    };
    for (member, server) in servers.by_ref() {
        let answer = call(server, request.clone()).await;
        if let Some(signed) = take((*member, *server), answer) {
            request = signed;
            break;
        }
    }
    let others: Vec<_> = servers.collect();
    let answers = join_all(others.iter().map(|(_, server)| call(server, request.clone()))).await;
    for ((member, server), answer) in others.into_iter().zip(answers) {
        take((*member, *server), answer);
    }
    said
}

/// After a loss: has the servers of the next epoch give its view the token.
async fn found(plan: &Plan<'_>, servers: &[Server], shares: &NewShares) -> Result<Trust, Error> {
    let (change, commitment) = (plan.change.change(), shares.commitment());
    let view = change.view_after_loss(plan.trust, commitment.clone())?;
    let request = EndEpochRequest { new_shares: shares.to_bytes(), ..EndEpochRequest::default() };
    let asked = (0..).zip(servers).map(|(member, server): (u16, _)| {
        let (mut client, request, view) = (server.epochs.clone(), timed(request.clone()), &view);
        async move {
            let said = client.end_epoch(request).await;
            let said = said.map_err(|status| format!("{} {}", server.name, why(&status)))?.into_inner();
            let share = Share::parse(&said.share).map_err(|error| error.to_string());
            let share = share.and_then(|share| {
                let held = commitment.share_key(member).verify(&view.message(), &share);
                held.map(|()| (member, share)).map_err(|error| error.to_string())
            });
            share.map_err(|problem| format!("{} says {problem}", server.name))
        }
    });
    let (mut given, mut problems) = (Vec::new(), Vec::new());
    for said in join_all(asked).await {
        match said {
            Ok(share) => given.push(share),
            Err(problem) => problems.push(problem),
        }
    }
    let needed = change.next().quorum().q();
    if given.len() < needed {
        problems.insert(0, format!("it takes {needed} servers of the next epoch"));
        return Err(Error::Waiting(problems.join("; ")));
    }
    let mut trust = plan.trust.clone();
    trust.extend(view.clone(), combine(needed, &given)?)?;
    Ok(trust)
}

/// What to ask the servers for: the next view behind the log as it is now, and the earliest time that all can keep.
///
/// # Errors
///
/// If fewer are there than have to sign: those that did would wait for the others, and decide nothing that is sealed later.
async fn propose(
    plan: &Plan<'_>,
    servers: &[Server],
    shares: &NewShares,
    key: &SigningKey,
) -> Result<EndEpochRequest, Error> {
    let (mut there, mut problems) = (Vec::new(), Vec::new());
    for (server, said) in servers.iter().zip(statuses(servers).await) {
        match said {
            Ok(status) if status.share() == ShareState::Working => there.push(status),
            Ok(_) => problems.push(format!("the share of {} is closed", server.name)),
            Err(status) => problems.push(format!("{} {}", server.name, why(&status))),
        }
    }
    let needed = plan.trust.view().quorum().q();
    if there.len() < needed {
        problems.insert(0, format!("{needed} servers of this epoch have to sign, and {} can", there.len()));
        return Err(Error::Waiting(problems.join("; ")));
    }
    let log = there.into_iter().max_by_key(|status| status.evidence_log_size).unwrap_or_default();
    let from = ending::next_start(operator::now(), plan.trust.view().parameters().skew);
    let root = Digest::from_slice(&log.evidence_log_root);
    let root = root.ok_or_else(|| Error::Waiting("a server names no root of its evidence log".into()))?;
    Ok(end_request((plan.trust, plan.change), shares, (log.evidence_log_size, root), from, key)?)
}

/// This operator's request for the next view after a log of this size and root, and for its start.
///
/// # Errors
///
/// If the change makes no view with these shares.
pub fn end_request(
    (trust, change): (&Trust, &ApprovedChange),
    shares: &NewShares,
    (log_size, log_root): (u64, Digest),
    from: Timestamp,
    key: &SigningKey,
) -> Result<EndEpochRequest, change::Error> {
    let view = change.change().view(trust, shares.commitment().clone(), log_size, log_root)?;
    let start = Signed::sign(epoch::EpochStart::new(&view, from), key_id(&key.verifying_key()), key);
    Ok(EndEpochRequest {
        change: change.to_bytes(),
        new_shares: shares.to_bytes(),
        log_size,
        log_root: log_root.as_bytes().to_vec(),
        from_millis: from.millis(),
        operator_start: start.bytes().to_vec(),
    })
}

/// Tells all servers of the next epoch, and waits until enough of its own have begun.
async fn begin(
    plan: &Plan<'_>,
    old: &[Server],
    new: &[Server],
    trust: &Trust,
    starts: &[u8],
) -> Result<(), Error> {
    let request = BeginEpochRequest { trust: trust.to_bytes(), starts: starts.to_vec() };
    let tell = |server: &Server| {
        let (mut client, request) = (server.epochs.clone(), request.clone());
        async move { client.begin_epoch(timed(request)).await }
    };
    let (begun, needed) = (Instant::now(), trust.view().quorum().q());
    loop {
        join_all(old.iter().chain(new).map(tell)).await;
        let said = statuses(new).await;
        // An operator whom the change removes is refused as soon as it has begun.
        let is_ready = |said: &&Result<NodeStatus, Status>| match said {
            Ok(status) => status.ready,
            Err(status) => status.code() == Code::PermissionDenied,
        };
        let ready = said.iter().filter(is_ready).count();
        if ready >= needed {
            return Ok(());
        }
        if begun.elapsed() > plan.timeout {
            return Err(Error::Waiting(format!(
                "{ready} servers of the next epoch are ready, and it takes {needed}"
            )));
        }
        tokio::time::sleep(PAUSE).await;
    }
}
