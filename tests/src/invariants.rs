//! Checks, from outside the nodes, the invariants that must survive any attack by the rogue (a Byzantine member) and
//! colluding parties.
//!
//! # Specification
//!
//! After a run, [`collect_observations`] collects everything that the honest nodes, the clients and the rogue have.
//! From that alone, [`find_violations`] finds these violations:
//!
//! - an exchange with two tokens, whether nodes returned them, or they can be combined from all signature shares that
//!   anybody received and the rogue's own;
//! - a mail that could be opened, or any other verdict with a token, for which the sender has no proof that the
//!   verifier accepts;
//! - a verdict whose evidence and quorum certificate some honest node does not return;
//! - a signature share that the rogue received for a verdict for which no honest node has a quorum certificate;
//! - a key or a mail's plaintext that leaked to the rogue;
//! - honest nodes with different evidence logs, or an honest node that panicked;
//! - evidence of misbehavior against an honest member, or evidence against the rogue that the verifier rejects;
//! - a cluster that is unavailable although only the rogue is silent.
//!
//! # Relies on
//!
//! All honest nodes are running and connected during the check.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::Options;
use fairpost_api::v1::State;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::request::Method;
use fairpost_proto::threshold_signing::{self, SignatureShare};
use futures::future::join_all;
use serde_json::Value;

use crate::fault_injection::failure_log_directory;
use crate::rogue::ShareSource;
use crate::rogue_cluster::{RogueCluster, client_options};
use crate::{ctl, eventually, get_proof, get_share, open, prove, request, run, sign_request, test_mail};

/// How long the recipient tries to accept a mail, which the cluster may be unable to decide.
const REDEEM_TIMEOUT: Duration = Duration::from_secs(30);
const SHARE_TIMEOUT: Duration = Duration::from_secs(4);

/// The observations about one exchange.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExchangeObservations {
    /// The verdicts for which somebody has a token or could combine one, and who.
    pub tokens: BTreeMap<Verdict, BTreeSet<String>>,
    /// The verdict that the sender's proof verifies to, or why there is no valid proof.
    pub proof: Option<Result<Verdict, String>>,
    /// For each honest node, the verdict for which it returns all parts of a proof, or why it does not.
    pub node_proofs: BTreeMap<usize, Result<Verdict, String>>,
}

/// All observations collected after a run.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The indexes of the honest nodes.
    pub honest: Vec<usize>,
    /// Each exchange of the run.
    pub exchanges: BTreeMap<ExchangeId, ExchangeObservations>,
    /// The size and root of each honest node's evidence log.
    pub logs: BTreeMap<usize, (u64, Vec<u8>)>,

    pub received_shares: Vec<ShareSource>,
    /// The names of the secrets that leaked to the rogue.
    pub leaks: BTreeSet<String>,

    pub rogue_name: String,
    /// The names of the members that honest nodes blame.
    pub blamed_members: BTreeSet<String>,
    /// For the evidence exported against each member: whom `fairpost verify` finds guilty, or why it fails.
    pub convictions: BTreeMap<String, Result<String, String>>,

    pub panicked_nodes: BTreeSet<usize>,
    /// The errors of the mails that were sent after the run.
    pub availability_errors: Vec<String>,
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// One exchange has tokens for two verdicts.
    #[error("{0}: more than one token: {1:?}")]
    TwoTokens(ExchangeId, BTreeMap<Verdict, BTreeSet<String>>),
    /// A verdict has no proof.
    #[error("{0}: there is a token for {1}, and its sender's proof is {2:?}")]
    NoProof(ExchangeId, Verdict, Option<Result<Verdict, String>>),
    /// An honest node lacks the evidence for a verdict.
    #[error("{0}: decided {1}, and honest node {2} gives {3:?}")]
    MissingEvidence(ExchangeId, Verdict, usize, Option<Result<Verdict, String>>),
    /// An honest node released a signature share for a verdict that nobody can prove.
    #[error("honest node {node} gave the rogue its share for {verdict} of {exchange}, which nobody proves")]
    UncertifiedShare {
        /// The node that released the share.
        node: usize,
        exchange: ExchangeId,
        verdict: Verdict,
    },
    /// A secret leaked to the rogue.
    #[error("{0} reached the rogue")]
    Leak(String),
    /// The honest nodes' evidence logs differ.
    #[error("the honest nodes' evidence logs differ: {0:?}")]
    Fork(BTreeMap<usize, (u64, Vec<u8>)>),
    /// An honest node panicked.
    #[error("honest node {0} panicked")]
    Panic(usize),
    /// An honest member is blamed.
    #[error("the honest member {0} is blamed")]
    Blamed(String),
    /// Exported evidence incriminates the wrong member, or nobody.
    #[error("the evidence against {0} convicts {1:?}")]
    Convicted(String, Result<String, String>),
    /// The cluster is unavailable.
    #[error("the cluster does not serve: {0}")]
    Unavailable(String),
}

/// Returns all violations in these observations.
pub fn find_violations(observations: &Observations) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (exchange, observed) in &observations.exchanges {
        if observed.tokens.len() > 1 {
            violations.push(Violation::TwoTokens(*exchange, observed.tokens.clone()));
        }
        for verdict in observed.tokens.keys() {
            if observed.proof != Some(Ok(*verdict)) {
                violations.push(Violation::NoProof(*exchange, *verdict, observed.proof.clone()));
            }
            for node in &observations.honest {
                let parts = observed.node_proofs.get(node).cloned();
                if parts != Some(Ok(*verdict)) {
                    violations.push(Violation::MissingEvidence(*exchange, *verdict, *node, parts));
                }
            }
        }
    }
    for (node, exchange, verdict) in &observations.received_shares {
        let proven = observations
            .exchanges
            .get(exchange)
            .is_some_and(|observed| observed.tokens.contains_key(verdict));
        if !proven {
            let (node, exchange, verdict) = (*node, *exchange, *verdict);
            violations.push(Violation::UncertifiedShare { node, exchange, verdict });
        }
    }
    violations.extend(observations.leaks.iter().cloned().map(Violation::Leak));
    let logs: BTreeSet<_> = observations.logs.values().collect();
    if logs.len() != 1 || observations.logs.len() != observations.honest.len() {
        violations.push(Violation::Fork(observations.logs.clone()));
    }
    violations.extend(observations.panicked_nodes.iter().copied().map(Violation::Panic));
    let honest = observations.blamed_members.iter().filter(|name| **name != observations.rogue_name);
    violations.extend(honest.cloned().map(Violation::Blamed));
    for (name, convicted) in &observations.convictions {
        if *name != observations.rogue_name || *convicted != Ok(observations.rogue_name.clone()) {
            violations.push(Violation::Convicted(name.clone(), convicted.clone()));
        }
    }
    violations.extend(observations.availability_errors.iter().cloned().map(Violation::Unavailable));
    violations
}

impl RogueCluster {
    /// Checks the invariants for these exchanges, and that the cluster still makes progress. `party_verdicts` lists the
    /// verdicts that parties received.
    ///
    /// # Errors
    ///
    /// Lists every violation.
    pub async fn check_invariants(
        &self,
        exchanges: &mut [&mut SealedMail],
        party_verdicts: &[(ExchangeId, Verdict)],
    ) -> anyhow::Result<Observations> {
        crate::rogue::record_checks_started();
        let observations = Box::pin(collect_observations(self, exchanges, party_verdicts)).await?;
        let violations = find_violations(&observations);
        if violations.is_empty() {
            return Ok(observations);
        }
        let messages: Vec<String> = violations.iter().map(ToString::to_string).collect();
        anyhow::bail!(
            "{}\nthe honest nodes' logs are in {}",
            messages.join("\n"),
            self.save_logs()?.display()
        )
    }

    /// Saves the honest nodes' logs, and returns their directory.
    pub(crate) fn save_logs(&self) -> anyhow::Result<PathBuf> {
        let folder = failure_log_directory().with_file_name("adversary").join(std::process::id().to_string());
        std::fs::create_dir_all(&folder)?;
        for node in &self.honest {
            std::fs::write(folder.join(format!("{node}.log")), self.cluster.log(*node))?;
        }
        Ok(folder)
    }

    /// Runs one more exchange through each honest node, with the rogue silent. Returns the errors.
    pub async fn availability_errors(&self) -> Vec<String> {
        let mut errors = Vec::new();
        for node in &self.honest {
            if let Err(error) = self.run_exchange_through(*node).await {
                errors.push(format!("through node {node}: {error:#}"));
            }
        }
        errors
    }

    async fn run_exchange_through(&self, node: usize) -> anyhow::Result<()> {
        let (mut sealed, client) = (self.seal()?, self.client(node)?);
        anyhow::ensure!(
            open(&client, &self.people, &mut sealed).await? == test_mail(),
            "the opened mail differs from the original"
        );
        let report = prove(&client, &self.people, &mut sealed).await?;
        anyhow::ensure!(
            report.verdict == Verdict::Released,
            "the proof shows {} instead of a delivery",
            report.verdict
        );
        Ok(())
    }
}

/// Collects the observations from all nodes and parties. The recipient accepts every undecided mail, to show that it
/// can still be decided.
pub async fn collect_observations(
    setup: &RogueCluster,
    exchanges: &mut [&mut SealedMail],
    party_verdicts: &[(ExchangeId, Verdict)],
) -> anyhow::Result<Observations> {
    let mut observations = Observations::collect_tokens(setup, exchanges, party_verdicts).await?;
    observations.add_availability(setup).await;
    // Now that the cluster makes progress, the pending exchanges can be decided.
    observations.add_proofs(setup, exchanges).await?;
    observations.add_logs(setup).await;
    observations.add_misbehavior(setup).await?;
    Ok(observations)
}

impl Observations {
    /// Collects all that does not need a working Raft log. The rogue must still be a member.
    pub(crate) async fn without_log(
        setup: &RogueCluster,
        exchanges: &mut [&mut SealedMail],
        party_verdicts: &[(ExchangeId, Verdict)],
    ) -> anyhow::Result<Self> {
        let mut observations = Self::collect_tokens(setup, exchanges, party_verdicts).await?;
        observations.add_proofs(setup, exchanges).await?;
        observations.add_misbehavior(setup).await?;
        Ok(observations)
    }

    /// Completes the observations of [`Self::without_log`] once the rogue has been replaced, and returns the violations
    /// from before and after that.
    pub(crate) async fn violations_after_replacement(
        mut self,
        setup: &RogueCluster,
        exchanges: &mut [&mut SealedMail],
    ) -> anyhow::Result<Vec<Violation>> {
        self.add_availability(setup).await;
        self.add_logs(setup).await;
        let violations = find_violations(&self);
        if !violations.is_empty() {
            return Ok(violations);
        }
        for sealed in exchanges {
            self.exchanges.entry(sealed.exchange()).or_default().redeem_and_prove(setup, sealed).await?;
        }
        self.add_misbehavior(setup).await?;
        Ok(find_violations(&self))
    }

    async fn collect_tokens(
        setup: &RogueCluster,
        exchanges: &[&mut SealedMail],
        party_verdicts: &[(ExchangeId, Verdict)],
    ) -> anyhow::Result<Self> {
        let mut observations =
            Self { honest: setup.honest.clone(), rogue_name: setup.rogue_name(), ..Self::default() };
        for sealed in exchanges {
            let observed = observations.exchanges.entry(sealed.exchange()).or_default();
            observed.add_obtainable_tokens(setup, sealed).await?;
            for (_, verdict) in party_verdicts.iter().filter(|(exchange, _)| *exchange == sealed.exchange()) {
                observed.tokens.entry(*verdict).or_default().insert("a party".into());
            }
            observed.add_node_verdicts(setup, sealed).await;
        }
        Ok(observations)
    }

    async fn add_availability(&mut self, setup: &RogueCluster) {
        for node in &setup.honest {
            // A node that is recovering from a fork does not answer for a while.
            let state = eventually(&format!("node {node}'s answer to the status call"), async || {
                setup.exchange_state(*node, &setup.earlier_mail).await
            })
            .await;
            if !matches!(state, Ok(State::Released)) {
                self.availability_errors
                    .push(format!("node {node} reports {state:?} for a mail released earlier"));
            }
        }
        self.availability_errors.extend(setup.availability_errors().await);
    }

    async fn add_proofs(
        &mut self,
        setup: &RogueCluster,
        exchanges: &mut [&mut SealedMail],
    ) -> anyhow::Result<()> {
        for sealed in exchanges {
            let observed = self.exchanges.entry(sealed.exchange()).or_default();
            observed.redeem_and_prove(setup, sealed).await?;
            if !observed.tokens.is_empty() {
                observed.add_obtainable_tokens(setup, sealed).await?;
            }
        }
        Ok(())
    }

    async fn add_logs(&mut self, setup: &RogueCluster) {
        let logs = &mut self.logs;
        let equal_logs = eventually("equal evidence logs on the honest nodes", async || {
            logs.clear();
            for node in &setup.honest {
                let status = setup.cluster.status(*node).await.ok()?;
                logs.insert(*node, (status.evidence_log_size, status.evidence_log_root));
            }
            let distinct: BTreeSet<_> = logs.values().collect();
            (distinct.len() == 1).then_some(())
        });
        if equal_logs.await.is_err() {
            println!("the honest nodes' evidence logs do not converge");
        }
    }

    /// Records panics, what the rogue has received, and blames.
    async fn add_misbehavior(&mut self, setup: &RogueCluster) -> anyhow::Result<()> {
        for node in &setup.honest {
            if setup.cluster.log(*node).contains("panicked") {
                self.panicked_nodes.insert(*node);
            }
        }
        self.received_shares = setup.rogue.traffic_log().shares().into_keys().collect();
        // Shares for other exchanges belong to mails that were decided before this run.
        self.received_shares.retain(|(_, exchange, _)| self.exchanges.contains_key(exchange));
        self.leaks = setup.rogue.traffic_log().leaks();
        collect_blames(setup, self).await
    }
}

impl ExchangeObservations {
    /// Records the verdict that each honest node reports.
    async fn add_node_verdicts(&mut self, setup: &RogueCluster, sealed: &SealedMail) {
        for node in &setup.honest {
            let state = setup.exchange_state(*node, sealed).await;
            if let Some(verdict) = state.and_then(verdict) {
                self.tokens.entry(verdict).or_default().insert(format!("node {node}"));
            }
        }
    }

    /// Tries to accept the mail. If it has a verdict, records the sender's proof and each honest node's parts of it.
    async fn redeem_and_prove(
        &mut self,
        setup: &RogueCluster,
        sealed: &mut SealedMail,
    ) -> anyhow::Result<()> {
        let first = setup.honest.first().copied().unwrap_or_default();
        let client = fairpost::Client::new(
            setup.cluster.trust.clone(),
            Options { deadline: REDEEM_TIMEOUT, ..client_options(first) },
        )?;
        if let Ok(outcome) = client.redeem(&setup.people.recipient, sealed).await {
            self.tokens.entry(outcome.verdict).or_default().insert("the recipient".into());
        }
        if self.tokens.is_empty() {
            return Ok(());
        }
        let report = prove(&setup.client(first)?, &setup.people, sealed).await;
        self.proof = Some(report.map(|report| report.verdict).map_err(|error| format!("{error:#}")));
        let (id, party) = (setup.cluster.trust.cluster(), &setup.people.sender);
        for node in &setup.honest {
            let channel = setup.cluster.channel(*node)?;
            let mut last_error = String::new();
            let awaited = format!("node {node}'s parts of a proof");
            let proved_verdict =
                eventually(&awaited, async || match get_proof(&channel, id, party, sealed.nro()).await {
                    Ok(parts) => verdict(parts.state()),
                    Err(error) => {
                        last_error = format!("{error:#}");
                        None
                    }
                });
            self.node_proofs
                .insert(*node, proved_verdict.await.map_err(|error| format!("{error:#}: {last_error}")));
        }
        self.add_node_verdicts(setup, sealed).await;
        Ok(())
    }

    async fn add_obtainable_tokens(
        &mut self,
        setup: &RogueCluster,
        sealed: &SealedMail,
    ) -> anyhow::Result<()> {
        for verdict in obtainable_tokens(setup, sealed).await? {
            self.tokens.entry(verdict).or_default().insert("all shares together".into());
        }
        Ok(())
    }
}

fn verdict(state: State) -> Option<Verdict> {
    match state {
        State::Released => Some(Verdict::Released),
        State::Withdrawn => Some(Verdict::Withdrawn),
        State::Refused => Some(Verdict::Refused),
        State::Expired => Some(Verdict::Expired),
        State::Undecided | State::Unspecified => None,
    }
}

/// Returns the verdicts whose token the rogue and both parties can obtain, by pooling the signature shares that they
/// have received with those that the rogue can make.
async fn obtainable_tokens(setup: &RogueCluster, sealed: &SealedMail) -> anyhow::Result<BTreeSet<Verdict>> {
    let mut tokens = setup.obtainable_tokens(sealed).await?;
    let (view, cluster) = (setup.cluster.trust.view(), setup.cluster.trust.cluster());
    let mut shares: Vec<(usize, Verdict, SignatureShare)> = Vec::new();
    for party in [&setup.people.sender, &setup.people.recipient] {
        let responses = setup.honest.iter().map(|node| async move {
            let proof_request = request(cluster, Method::Proof, sealed.nro(), None);
            let message = sign_request(party, proof_request, sealed.nro().bytes(), None).ok()?;
            let channel = setup.cluster.channel(*node).ok()?;
            let parts = tokio::time::timeout(SHARE_TIMEOUT, get_share(&channel, message)).await.ok()?.ok()?;
            Some((*node, verdict(parts.state())?, SignatureShare::parse(&parts.share).ok()?))
        });
        for (node, verdict, share) in join_all(responses).await.into_iter().flatten() {
            let message =
                threshold_signing::Message::Verdict { cluster, verdict, exchange: sealed.exchange() };
            let key = view.share_keys().get(node).cloned();
            anyhow::ensure!(
                key.is_some_and(|key| key.verify(&message, &share).is_ok()),
                "node {node} returned an invalid signature share"
            );
            shares.push((node, verdict, share));
        }
    }
    // Add the shares that the rogue received earlier.
    for ((node, exchange, verdict), share) in setup.rogue.traffic_log().shares() {
        if exchange == sealed.exchange() {
            shares.push((node, verdict, share));
        }
    }
    tokens.extend(setup.rogue.combine_tokens(&setup.cluster, sealed.exchange(), &shares)?);
    Ok(tokens)
}

/// Records whom the nodes blame, and whom `fairpost verify` convicts with the evidence against each member.
async fn collect_blames(setup: &RogueCluster, observations: &mut Observations) -> anyhow::Result<()> {
    let root = setup.cluster.path();
    let (dir, trust) = (root.display().to_string(), root.join("cluster.trust").display().to_string());
    let listed = ctl(["blame", "list", "-o", "json", "--dir", &dir]).output().await?;
    let report: Value = serde_json::from_slice(&listed.out)?;
    let blames = report.get("blames").and_then(Value::as_array).cloned().unwrap_or_default();
    let names = blames.iter().filter_map(|blame| blame.get("member")?.as_str());
    observations.blamed_members.extend(names.map(str::to_owned));
    for node in &setup.cluster.nodes {
        let exported = ctl(["blame", "export", &node.name, "--dir", &dir]).output().await?;
        if exported.out.is_empty() {
            continue;
        }
        let verified = run("fairpost", ["verify", "--cluster", &trust, "-"], &exported.out).await?;
        let stdout = String::from_utf8_lossy(&verified.out).into_owned();
        let named_members =
            setup.cluster.nodes.iter().map(|node| &node.name).filter(|name| stdout.contains(name.as_str()));
        let named_members: Vec<&String> = named_members.collect();
        let convicted = match named_members[..] {
            [one] if verified.code == Some(0) => Ok(one.clone()),
            _ => Err(format!("{:?}: {stdout}{}", verified.code, verified.err)),
        };
        observations.convictions.insert(node.name.clone(), convicted);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXCHANGE: ExchangeId = ExchangeId::new([1; 32]);
    const RELEASED: Verdict = Verdict::Released;

    /// One released exchange, and no violation.
    fn valid_observations() -> Observations {
        let observed = ExchangeObservations {
            tokens: BTreeMap::from([(RELEASED, BTreeSet::from(["node 0".to_owned()]))]),
            proof: Some(Ok(RELEASED)),
            node_proofs: (0..3).map(|node| (node, Ok(RELEASED))).collect(),
        };
        Observations {
            honest: vec![0, 1, 2],
            exchanges: BTreeMap::from([(EXCHANGE, observed)]),
            logs: (0..3).map(|node| (node, (7, vec![9; 32]))).collect(),
            received_shares: vec![(1, EXCHANGE, RELEASED)],
            rogue_name: "n4".into(),
            blamed_members: BTreeSet::from(["n4".to_owned()]),
            convictions: BTreeMap::from([("n4".to_owned(), Ok("n4".to_owned()))]),
            ..Observations::default()
        }
    }

    fn exchange_of(observations: &mut Observations) -> &mut ExchangeObservations {
        observations.exchanges.get_mut(&EXCHANGE).unwrap()
    }

    fn violations_after(change: impl Fn(&mut Observations)) -> Vec<Violation> {
        let mut observations = valid_observations();
        change(&mut observations);
        find_violations(&observations)
    }

    #[test]
    fn correct_observations_have_no_violation() {
        assert_eq!(find_violations(&valid_observations()), []);
        assert_eq!(
            violations_after(|observations| *exchange_of(observations) = ExchangeObservations::default())
                .len(),
            1,
            "a share for an exchange without a token"
        );
    }

    #[test]
    fn a_second_token_is_found_whoever_has_it() {
        let second = |observations: &mut Observations| {
            exchange_of(observations)
                .tokens
                .entry(Verdict::Withdrawn)
                .or_default()
                .insert("all shares together".into());
        };
        assert!(matches!(violations_after(second)[0], Violation::TwoTokens(..)));
    }

    #[test]
    fn a_token_without_a_proof_is_found() {
        for proof in [None, Some(Err("nobody gives one".to_owned())), Some(Ok(Verdict::Expired))] {
            let violations = violations_after(|observations| exchange_of(observations).proof = proof.clone());
            assert_eq!(violations, [Violation::NoProof(EXCHANGE, RELEASED, proof)]);
        }
    }

    #[test]
    fn evidence_that_one_node_lacks_is_found() {
        let violations =
            violations_after(|observations| drop(exchange_of(observations).node_proofs.remove(&2)));
        assert_eq!(violations, [Violation::MissingEvidence(EXCHANGE, RELEASED, 2, None)]);
        let violations = violations_after(|observations| {
            drop(exchange_of(observations).node_proofs.insert(2, Ok(Verdict::Withdrawn)))
        });
        assert_eq!(
            violations,
            [Violation::MissingEvidence(EXCHANGE, RELEASED, 2, Some(Ok(Verdict::Withdrawn)))]
        );
    }

    #[test]
    fn an_uncertified_share_and_a_leaked_secret_are_found() {
        let violations = violations_after(|observations| {
            observations.received_shares.push((0, EXCHANGE, Verdict::Refused))
        });
        let expected = Violation::UncertifiedShare { node: 0, exchange: EXCHANGE, verdict: Verdict::Refused };
        assert_eq!(violations, [expected]);
        let violations =
            violations_after(|observations| assert!(observations.leaks.insert("the key share of n1".into())));
        assert_eq!(violations, [Violation::Leak("the key share of n1".into())]);
    }

    #[test]
    fn forks_panics_and_unavailability_are_found() {
        let violations = violations_after(|observations| drop(observations.logs.insert(1, (7, vec![8; 32]))));
        assert!(matches!(violations[..], [Violation::Fork(_)]));
        let violations = violations_after(|observations| drop(observations.logs.remove(&1)));
        assert!(matches!(violations[..], [Violation::Fork(_)]));
        assert_eq!(
            violations_after(|observations| assert!(observations.panicked_nodes.insert(1))),
            [Violation::Panic(1)]
        );
        let violations =
            violations_after(|observations| observations.availability_errors.push("through node 0".into()));
        assert_eq!(violations, [Violation::Unavailable("through node 0".into())]);
    }

    #[test]
    fn an_honest_member_that_is_blamed_or_convicted_is_found() {
        let violations =
            violations_after(|observations| assert!(observations.blamed_members.insert("n1".into())));
        assert_eq!(violations, [Violation::Blamed("n1".into())]);
        let violations = violations_after(|observations| {
            drop(observations.convictions.insert("n1".into(), Ok("n1".into())))
        });
        assert_eq!(violations, [Violation::Convicted("n1".into(), Ok("n1".into()))]);
        let violations = violations_after(|observations| {
            drop(observations.convictions.insert("n4".into(), Ok("n1".into())))
        });
        assert_eq!(violations, [Violation::Convicted("n4".into(), Ok("n1".into()))]);
    }
}
