//! The fixture for Byzantine tests: a cluster that has decided one exchange, with one member replaced by the rogue.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use fairpost::SealedMail;
use fairpost::client::{Client, Options};
use fairpost_api::v1::State;
use fairpost_proto::evidence::{self, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::request::Method;

use crate::rogue::{BranchEntry, LEADER_LEASE, Leadership, LogBranch, Rogue};
use crate::{Cluster, DEADLINE, Parties, Settings, call, eventually, open, request, sign_request, test_mail};

const MAIL_LIFETIME: Span = Span::from_seconds(3600);
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// A running cluster in which the rogue has replaced one member.
pub struct RogueCluster {
    pub cluster: Cluster,
    /// A sender and a recipient.
    pub people: Parties,
    /// An exchange that was released before the rogue took over.
    pub earlier_mail: SealedMail,
    /// The Byzantine member.
    pub rogue: Rogue,
    /// The indexes of the honest nodes.
    pub honest: Vec<usize>,
    /// The tip of the replaced node's log.
    pub branch: LogBranch,
    /// With [`RogueRole::FailedCandidate`], the vote grant that the first honest member gave the rogue.
    pub grant: Option<Bytes>,
}

/// The member that the rogue replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RogueRole {
    /// The leader. The rogue continues as leader in a new term.
    Leader,
    /// The leader, but the rogue obtains only one vote, so the cluster has no leader.
    FailedCandidate,
    /// The follower whose index is this many (1 to 3) after the leader's.
    Follower(usize),
    /// The member with this index.
    Member(usize),
}

impl RogueCluster {
    /// Starts a cluster, and replaces a member with the rogue while all nodes have the same log. If the rogue is to be
    /// leader, the scenario must run under [`crate::rogue::run_attack_scenario`].
    pub async fn start(settings: Settings, role: RogueRole) -> anyhow::Result<Self> {
        Self::start_from(Cluster::create(settings)?, role).await
    }

    /// Like [`Self::start`], for a cluster that has been created but not started.
    pub async fn start_from(cluster: Cluster, role: RogueRole) -> anyhow::Result<Self> {
        Ok(Box::pin(Self::start_with_prelude(cluster, role, async |_| ())).await?.0)
    }

    /// Like [`Self::start_from`], but first runs `prelude` while all members are honest, and also returns its result.
    pub async fn start_with_prelude<T>(
        mut cluster: Cluster,
        role: RogueRole,
        prelude: impl AsyncFnOnce(&mut Cluster) -> T,
    ) -> anyhow::Result<(Self, T)> {
        // A long election timeout lets the rogue campaign before any honest member, once the leader is killed.
        cluster.edit_configs(|config| {
            config.raft.election_min_millis = LEADER_LEASE.as_millis() as u64;
            config.raft.election_max_millis = config.raft.election_min_millis + 500;
        })?;
        let all: Vec<usize> = (0..cluster.nodes.len()).collect();
        for node in &all {
            cluster.launch(*node)?;
        }
        for node in &all {
            cluster.wait_ready(*node).await?;
        }
        let people = Parties::new(&cluster)?;
        let client = Client::new(cluster.trust.clone(), client_options(0))?;
        let mut earlier_mail = people.seal(&cluster, Protocol::Cmp2, MAIL_LIFETIME)?;
        ensure!(
            open(&client, &people, &mut earlier_mail).await? == test_mail(),
            "the opened mail differs from the original"
        );
        let prelude_result = prelude(&mut cluster).await;
        wait_for_equal_raft_logs(&cluster, &all).await?;
        let leader = cluster.leader().await?;
        let rogue_index = match role {
            RogueRole::Leader | RogueRole::FailedCandidate => leader,
            RogueRole::Follower(offset) => (leader + offset) % all.len(),
            RogueRole::Member(member) => member,
        };
        let (term, last_index) =
            cluster.status(rogue_index).await.map(|status| (status.term, status.last_log_index))?;
        cluster.kill(rogue_index)?;
        let rogue = Rogue::start(&cluster, rogue_index).await?;
        // Campaign before reading the node's log: on a slow disk that takes so long that the others would elect an
        // honest leader, whose log is then longer.
        let last = crate::rogue::raft_log_id(term, rogue.id(), last_index);
        let campaign = Box::pin(async {
            match role {
                RogueRole::Leader => rogue.seize_leadership(last).await.map(|()| None),
                RogueRole::FailedCandidate => rogue.obtain_one_grant(last).await.map(Some),
                RogueRole::Follower(_) | RogueRole::Member(_) => Ok(None),
            }
        });
        let grant = campaign.await?;
        let branch = LogBranch::from_stopped_node(&cluster, rogue_index).await?;
        let honest = all.into_iter().filter(|node| *node != rogue_index).collect();
        Ok((Self { cluster, people, earlier_mail, rogue, honest, branch, grant }, prelude_result))
    }

    /// Returns the rogue's member name.
    pub fn rogue_name(&self) -> String {
        let index = self.rogue.id() as usize;
        self.cluster.nodes.get(index).map_or_else(String::new, |node| node.name.clone())
    }

    /// Seals a mail that expires in an hour.
    pub fn seal(&self) -> anyhow::Result<SealedMail> {
        self.people.seal(&self.cluster, Protocol::Cmp2, MAIL_LIFETIME)
    }

    /// Creates a client that tries node `first` first, with a long deadline.
    pub fn client(&self, first: usize) -> anyhow::Result<Client> {
        Ok(Client::new(self.cluster.trust.clone(), client_options(first))?)
    }

    /// Builds the log command with the recipient's receipt.
    pub fn receipt(&self, sealed: &SealedMail) -> anyhow::Result<Command> {
        let signed = self.people.recipient.sign(Nrr(evidence::MailReference::to(sealed.nro())))?;
        Ok(party_command(Verdict::Released, sealed, Some(signed.bytes())))
    }

    /// Builds the log command with the sender's withdrawal.
    pub fn withdrawal(&self, sealed: &SealedMail) -> anyhow::Result<Command> {
        let signed = self.people.sender.sign(Withdrawal(evidence::MailReference::to(sealed.nro())))?;
        Ok(party_command(Verdict::Withdrawn, sealed, Some(signed.bytes())))
    }

    /// Builds the log command with the recipient's refusal.
    pub fn refusal(&self, sealed: &SealedMail) -> anyhow::Result<Command> {
        let signed = self.people.recipient.sign(Refusal(evidence::MailReference::to(sealed.nro())))?;
        Ok(party_command(Verdict::Refused, sealed, Some(signed.bytes())))
    }

    /// Builds this leader's entry that directly follows the log that all nodes had when the rogue took over.
    pub fn next_entry(&self, leadership: &Leadership, command: Command) -> anyhow::Result<BranchEntry> {
        let (identity, leader) = (&self.rogue.identity, leadership.leader());
        self.branch.clone().append(identity, leader, fairpost::now(), &[command])
    }

    /// Sends these nodes the rogue's vote for all leaves of this entry.
    pub async fn send_rogue_vote(&self, entry: &BranchEntry, nodes: &[usize]) -> anyhow::Result<()> {
        let vote = self.rogue.vote_for_entry(entry);
        for node in nodes {
            self.rogue.cast_votes(&self.cluster, *node, std::slice::from_ref(&vote)).await?;
        }
        Ok(())
    }

    /// Waits until these nodes have applied the entry at `sequence`.
    pub async fn wait_applied(&self, nodes: &[usize], sequence: u64) -> anyhow::Result<()> {
        for node in nodes {
            let awaited = format!("node {node} to apply entry {sequence}");
            let applied = eventually(&awaited, async || {
                (self.cluster.status(*node).await.ok()?.sequence >= sequence).then_some(())
            });
            applied.await.with_context(|| self.cluster.log(*node))?;
        }
        Ok(())
    }

    /// Returns the verdicts for which a token exists, or can be combined with the help of the rogue's share.
    pub async fn obtainable_tokens(&self, sealed: &SealedMail) -> anyhow::Result<BTreeSet<Verdict>> {
        self.rogue.obtainable_tokens(&self.cluster, &self.honest, sealed.exchange()).await
    }

    /// Like [`Self::obtainable_tokens`], but waits until there is at least one.
    pub async fn wait_for_token(&self, sealed: &SealedMail) -> anyhow::Result<BTreeSet<Verdict>> {
        let tokens_or_error =
            eventually("a mail's token", async || match self.obtainable_tokens(sealed).await {
                Ok(tokens) => (!tokens.is_empty()).then_some(Ok(tokens)),
                Err(error) => Some(Err(error)),
            });
        tokens_or_error.await?
    }

    /// Asks an honest node for an exchange's state, as the sender. Returns `None` on an error or a timeout.
    pub async fn exchange_state(&self, node: usize, sealed: &SealedMail) -> Option<State> {
        let (cluster, sender) = (self.cluster.trust.cluster(), &self.people.sender);
        let status_request = request(cluster, Method::Status, sealed.nro(), None);
        let message = sign_request(sender, status_request, sealed.nro().bytes(), None).ok()?;
        let channel = self.cluster.channel(node).ok()?;
        let response = tokio::time::timeout(STATUS_TIMEOUT, call(&channel, Method::Status, message));
        response.await.ok()?.ok().map(|outcome| outcome.state())
    }

    /// Waits until the honest nodes have the same evidence log.
    pub async fn wait_for_equal_logs(&self) -> anyhow::Result<()> {
        let equal_logs = eventually("equal evidence logs on the honest nodes", async || {
            let mut logs = BTreeSet::new();
            for node in &self.honest {
                let status = self.cluster.status(*node).await.ok()?;
                logs.insert((status.evidence_log_size, status.evidence_log_root));
            }
            (logs.len() == 1).then_some(())
        });
        equal_logs
            .await
            .with_context(|| self.honest.iter().map(|node| self.cluster.log(*node)).collect::<String>())
    }
}

/// Returns options for a client that tries node `first` first, with a long deadline.
pub fn client_options(first: usize) -> Options {
    Options { first: Some(first), deadline: DEADLINE, ..Options::default() }
}

/// Builds the log command for a party's request.
pub fn party_command(verdict: Verdict, sealed: &SealedMail, evidence: Option<&[u8]>) -> Command {
    let nro = sealed.nro().bytes().to_vec();
    Command::Party(ClientCommand { verdict, nro, evidence: evidence.map(<[u8]>::to_vec) })
}

/// Waits until these nodes have the same log, and have applied all of it.
pub async fn wait_for_equal_raft_logs(cluster: &Cluster, nodes: &[usize]) -> anyhow::Result<()> {
    let probe = async || {
        let mut ends = BTreeSet::new();
        for node in nodes {
            let status = cluster.status(*node).await.ok()?;
            ends.insert((status.last_log_index, status.sequence));
            ends.insert((status.applied_index, status.sequence));
        }
        (ends.len() == 1).then_some(())
    };
    eventually("equal Raft logs, fully applied", probe).await
}
