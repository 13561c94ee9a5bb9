//! A cluster with a Byzantine member, and the scenarios that run on it.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::Client;
use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::Command;
use fairpost_tests::Settings;
use fairpost_tests::rogue::{BranchEntry, Leadership, run_attack_scenario};
use fairpost_tests::rogue_cluster::{RogueCluster, RogueRole};

const SCENARIO_TIMEOUT: Duration = Duration::from_secs(900);

/// A wrapper around the shared [`RogueCluster`] whose methods panic on errors.
pub(crate) struct RogueSetup(pub(crate) RogueCluster);

impl Deref for RogueSetup {
    type Target = RogueCluster;

    fn deref(&self) -> &RogueCluster {
        &self.0
    }
}

impl DerefMut for RogueSetup {
    fn deref_mut(&mut self) -> &mut RogueCluster {
        &mut self.0
    }
}

/// Runs a test scenario with an overall timeout. [`run_attack_scenario`] restarts it if the Byzantine member loses its
/// leadership by accident.
pub(crate) async fn run_scenario(scenario: impl AsyncFnMut()) {
    tokio::time::timeout(SCENARIO_TIMEOUT, run_attack_scenario(scenario))
        .await
        .expect("the scenario ends within its timeout");
}

impl RogueSetup {
    /// Starts a cluster and, once all nodes have the same log, replaces the leader with the Byzantine member.
    pub(crate) async fn with_rogue_leader(settings: Settings) -> Self {
        Self(RogueCluster::start(settings, RogueRole::Leader).await.unwrap())
    }

    pub(crate) async fn with_rogue_follower(settings: Settings) -> Self {
        Self(RogueCluster::start(settings, RogueRole::Follower(1)).await.unwrap())
    }

    /// Like [`Self::with_rogue_leader`], but leaves the cluster without a leader.
    pub(crate) async fn without_leader(settings: Settings) -> Self {
        Self(RogueCluster::start(settings, RogueRole::FailedCandidate).await.unwrap())
    }

    pub(crate) fn seal(&self) -> SealedMail {
        self.0.seal().unwrap()
    }

    pub(crate) fn client(&self, first: usize) -> Client {
        self.0.client(first).unwrap()
    }

    pub(crate) fn receipt(&self, sealed: &SealedMail) -> Command {
        self.0.receipt(sealed).unwrap()
    }

    pub(crate) fn withdrawal(&self, sealed: &SealedMail) -> Command {
        self.0.withdrawal(sealed).unwrap()
    }

    pub(crate) fn refusal(&self, sealed: &SealedMail) -> Command {
        self.0.refusal(sealed).unwrap()
    }

    /// Builds the entry that this leader would append to the common log for `command`.
    pub(crate) fn next_entry(&self, leadership: &Leadership, command: Command) -> BranchEntry {
        self.0.next_entry(leadership, command).unwrap()
    }

    /// Sends these nodes the Byzantine member's vote for all leaves of this entry.
    pub(crate) async fn send_rogue_vote(&self, entry: &BranchEntry, nodes: &[usize]) {
        self.0.send_rogue_vote(entry, nodes).await.unwrap();
    }

    /// Waits until these nodes have applied the entry with this sequence number.
    pub(crate) async fn wait_applied(&self, nodes: &[usize], sequence: u64) {
        self.0.wait_applied(nodes, sequence).await.unwrap();
    }

    /// Returns the verdicts for which a token can be assembled if the Byzantine member adds its signature share.
    pub(crate) async fn obtainable_tokens(&self, sealed: &SealedMail) -> BTreeSet<Verdict> {
        self.0.obtainable_tokens(sealed).await.unwrap()
    }

    /// Waits until the honest nodes have the same evidence log.
    pub(crate) async fn wait_for_equal_logs(&self) {
        self.0.wait_for_equal_logs().await.unwrap();
    }

    /// Asserts the invariants for this exchange, which must hold whatever the Byzantine member has done.
    pub(crate) async fn assert_invariants(&self, sealed: &mut SealedMail) {
        Box::pin(self.0.check_invariants(&mut [sealed], &[])).await.unwrap();
    }

    /// Asserts that the cluster decides a new exchange through each honest node while the Byzantine member is silent.
    pub(crate) async fn assert_available(&self) {
        let errors = self.0.availability_errors().await;
        let logs: String = self.honest.iter().map(|node| self.cluster.log(*node)).collect();
        assert!(errors.is_empty(), "{errors:#?}\n{logs}");
    }
}
