//! The nemesis test's final reads: after all faults have ended, it retries every started exchange, and queries every
//! node about each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::anyhow;
use fairpost::SealedMail;
use fairpost::client::{Client, Options};
use fairpost_api::v1::{Outcome, ProofParts, State};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::request::Method;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_tests::fault_injection::FaultCluster;
use fairpost_tests::history::{Answer, FinalState, History};
use fairpost_tests::{call, get_proof, request, sign_request};
use futures::StreamExt as _;
use futures::future::join_all;
use tokio::time::timeout;
use tonic::transport::Channel;

use super::clients::{Recorder, StartedExchange, perform_and_record};
use super::progress::increment;

const CONCURRENCY: usize = 16;
/// The timeout for a contested exchange, about which a node will not answer.
const CONTESTED_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout if there must be a verdict, which suffices on a busy machine.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Retries every exchange, queries all nodes, and returns the complete history.
pub(super) async fn read_final_history(
    testbed: &FaultCluster,
    recorder: &Recorder,
) -> anyhow::Result<History> {
    let started = recorder.started.lock().unwrap().clone();
    let refused = refusing_nodes(testbed);
    recorder.progress.set_phase(format!("retrying {} exchanges", started.len()));
    // Contested exchanges are retried too, but with a short timeout.
    let retries = started
        .iter()
        .map(|(id, started)| retry_exchange(testbed, recorder, started, refused.get(&id.to_string())));
    let results: Vec<anyhow::Result<()>> =
        futures::stream::iter(retries).buffer_unordered(CONCURRENCY).collect().await;
    results.into_iter().collect::<anyhow::Result<()>>()?;
    recorder.progress.set_phase("waiting for equal logs after the retries");
    let statuses = testbed.wait_for_equal_logs().await?;

    recorder.progress.set_phase("asking each node about each exchange");
    let refused = refusing_nodes(testbed);
    let nodes = 0..testbed.cluster.nodes.len();
    let channels = nodes.map(|node| testbed.cluster.channel(node)).collect::<anyhow::Result<Vec<_>>>()?;
    let reads = started.iter().map(|(id, started)| {
        read_final_state(testbed, recorder, *id, started, &channels, refused.get(&id.to_string()))
    });
    let final_states: Vec<anyhow::Result<(ExchangeId, FinalState)>> =
        futures::stream::iter(reads).buffer_unordered(CONCURRENCY).collect().await;
    let quorum = testbed.cluster.trust.view().quorum();
    Ok(History {
        events: recorder.events(),
        final_states: final_states.into_iter().collect::<anyhow::Result<_>>()?,
        logs: statuses
            .iter()
            .enumerate()
            .map(|(node, status)| (node, (status.evidence_log_size, status.evidence_log_root.clone())))
            .collect(),
        nodes: quorum.n(),
        quorum: quorum.q(),
    })
}

/// Maps each exchange's ID to the nodes that refused to vote because its entry or receipt arrived too late. Reads each
/// log only once, because it may be long.
fn refusing_nodes(testbed: &FaultCluster) -> BTreeMap<String, BTreeSet<usize>> {
    let mut refused: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
    for node in 0..testbed.cluster.nodes.len() {
        let log = testbed.cluster.log(node);
        let lines = log.lines().filter(|line| {
            line.contains("refusing to vote") && (line.contains("arrived") || line.contains("arrival time"))
        });
        for line in lines {
            for exchange in line.split_whitespace().filter_map(|word| word.strip_prefix("exchange=")) {
                refused.entry(exchange.to_owned()).or_default().insert(node);
            }
        }
    }
    refused
}

/// Whether so many nodes have refused to vote that the rest are no quorum.
fn is_contested(testbed: &FaultCluster, refused: Option<&BTreeSet<usize>>) -> bool {
    let refused = refused.map_or(0, BTreeSet::len);
    testbed.cluster.nodes.len() - refused < testbed.cluster.trust.view().quorum().q()
}

/// Repeats the exchange's first operation, which may have failed during the faults.
async fn retry_exchange(
    testbed: &FaultCluster,
    recorder: &Recorder,
    started: &StartedExchange,
    refused: Option<&BTreeSet<usize>>,
) -> anyhow::Result<()> {
    let mail = SealedMail::read(&started.sealed[..])?;
    let contested = is_contested(testbed, refused);
    // A contested exchange may stay undecided, but must not get a false answer.
    let deadline = if contested { CONTESTED_TIMEOUT } else { VERDICT_TIMEOUT };
    let options = Options { deadline, attempt: CONTESTED_TIMEOUT, ..Options::default() };
    let client = Client::new(testbed.cluster.trust.clone(), options)?;
    let (sender, recipient) = (&started.sender, &started.recipient);
    let answer = perform_and_record(recorder, &client, sender, recipient, &mail, started.operation).await;
    if !matches!(answer, Answer::Verdict { .. }) && !contested {
        // The mail's deadline may have passed, in which case it expires.
        perform_and_record(recorder, &client, sender, recipient, &mail, "status").await;
    }
    Ok(())
}

async fn read_final_state(
    testbed: &FaultCluster,
    recorder: &Recorder,
    id: ExchangeId,
    started: &StartedExchange,
    channels: &[Channel],
    refused: Option<&BTreeSet<usize>>,
) -> anyhow::Result<(ExchangeId, FinalState)> {
    let mail = SealedMail::read(&started.sealed[..])?;
    let (trust, nro) = (&testbed.cluster.trust, mail.nro());
    let mut state = FinalState { refused: refused.cloned().unwrap_or_default(), ..FinalState::default() };
    // Query the nodes concurrently, because each runs into the timeout for a contested exchange.
    let query_all = async |limit| {
        let answers =
            channels.iter().map(|channel| query_node(trust, recorder, id, started, nro, channel, limit));
        join_all(answers).await
    };
    let contested = is_contested(testbed, refused);
    let mut answers = query_all(if contested { CONTESTED_TIMEOUT } else { VERDICT_TIMEOUT }).await;
    let decided = answers.iter().filter(|(answer, _)| matches!(answer, Answer::Verdict { .. })).count();
    if contested && decided < answers.len() && (decided > 0 || recorder.knows_verdict(id)) {
        // A later round has decided the exchange, so every node must report the verdict.
        answers = query_all(VERDICT_TIMEOUT).await;
    }
    for (node, (answer, proof)) in answers.into_iter().enumerate() {
        state.nodes.insert(node, answer);
        if let Some(proof) = proof {
            state.proofs.insert(node, proof);
        }
    }
    increment(&recorder.progress.final_reads);
    Ok((id, state))
}

/// What a node answers about an exchange, and its proof if there is a verdict.
pub(super) async fn query_node(
    trust: &Trust,
    recorder: &Recorder,
    id: ExchangeId,
    started: &StartedExchange,
    nro: &Signed<Nro>,
    channel: &Channel,
    limit: Duration,
) -> (Answer, Option<Answer>) {
    let status = async || {
        let unsigned = request(trust.cluster(), Method::Status, nro, None);
        let message = sign_request(&started.sender, unsigned, nro.bytes(), None)?;
        anyhow::Ok(call(channel, Method::Status, message).await?)
    };
    let answer = match retry_for(limit, status).await {
        Ok(outcome) => to_answer(recorder, id, &outcome),
        Err(error) => Answer::Failed(format!("{error:#}")),
    };
    if !matches!(answer, Answer::Verdict { .. }) {
        return (answer, None);
    }
    let parts =
        retry_for(VERDICT_TIMEOUT, async || get_proof(channel, trust.cluster(), &started.sender, nro).await);
    let proof = parts.await.and_then(|parts| verify_proof(trust, id, parts));
    (answer, Some(proof.unwrap_or_else(|error| Answer::Failed(format!("{error:#}")))))
}

/// Retries until `attempt` succeeds. After `limit`, returns its last error.
async fn retry_for<T>(
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut last_error = anyhow!("no answer within {limit:?}");
    let retries = async {
        loop {
            match attempt().await {
                Ok(answer) => return answer,
                Err(error) => last_error = error,
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    };
    let result = timeout(limit, retries).await;
    result.map_err(|_elapsed| last_error)
}

fn to_answer(recorder: &Recorder, id: ExchangeId, outcome: &Outcome) -> Answer {
    match verdict(outcome.state()) {
        Some(verdict) => recorder.verify_token(id, verdict, &outcome.token),
        None => Answer::Undecided,
    }
}

const fn verdict(state: State) -> Option<Verdict> {
    match state {
        State::Released => Some(Verdict::Released),
        State::Withdrawn => Some(Verdict::Withdrawn),
        State::Refused => Some(Verdict::Refused),
        State::Expired => Some(Verdict::Expired),
        _ => None,
    }
}

/// Verifies one node's proof.
fn verify_proof(trust: &Trust, id: ExchangeId, parts: ProofParts) -> anyhow::Result<Answer> {
    let proof = Proof {
        claim: Claim::Verdict,
        trust: trust.clone(),
        nro: parts.nro.clone(),
        evidence: Some(parts.evidence.clone()).filter(|bytes| !bytes.is_empty()),
        certificate: QuorumCertificate::parse(&parts.certificate)?,
        token: Token::parse(&parts.token)?,
        disclosure: None,
    };
    let report = verify::verify(&proof, trust)?;
    anyhow::ensure!(report.exchange == id, "the proof is for {}", report.exchange);
    anyhow::ensure!(verdict(parts.state()) == Some(report.verdict), "the node reports {:?}", parts.state());
    Ok(Answer::Proof(report.verdict))
}
