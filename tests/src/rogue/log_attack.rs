//! Attacks that stop the Raft log, and that the rogue repeats for as long as it is connected.
//!
//! The rogue uses only calls that any member may make. Only [`LogAttack::EmptyBallots`] leaves a proof against it.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::{BallotVote, CastVotesRequest, GetNodeStatusRequest, GetVotesRequest, NodeStatus};
use fairpost_node::consensus::message::{AppendResponse, Entry, EntryPayload, LogId};
use fairpost_node::consensus::message_filter::AHEAD;
use fairpost_proto::cose::Signed;
use fairpost_proto::log_entry::Command;
use fairpost_proto::vote::Vote;
use fairpost_witness::ledger::LedgerState;
use futures::future::{join_all, try_join_all};
use futures::stream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{ForwardedBatch, Leadership, LogBranch, Rogue, decided_results};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// An attack that is not complete by then is begun again.
const ATTACK_TIMEOUT: Duration = Duration::from_secs(90);

/// A way to stop the log. An attack that needs a ledger which the rogue no longer knows is replaced by the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogAttack {
    /// Commits blank entries of two terms at one index, so that the only electable member has a log that the others
    /// reject.
    ConflictingTerms,
    /// Commits a long branch to one follower, which cannot vote after its truncation until the log is as long again.
    LongBranch,
    /// Stays leader, and orders only the commands with which members probe it.
    ProbesOnly,
    /// Strands one follower on a variant of an entry, and advances the others' checkpoints by votes for no leaf.
    EmptyBallots,
    /// Raises one member's term so far that the others refuse its messages.
    TermGap,
    /// Leaves each honest member with another ledger, of which no two have votes against the third.
    ThreeLedgers,
}

impl LogAttack {
    pub const ALL: [Self; 6] = [
        Self::ConflictingTerms,
        Self::LongBranch,
        Self::ProbesOnly,
        Self::EmptyBallots,
        Self::TermGap,
        Self::ThreeLedgers,
    ];
}

/// The rogue of a cluster of four, with what it needs for its attacks.
pub struct LogAttacker<'a> {
    pub rogue: &'a Rogue,
    /// The log that all members had when the rogue took over.
    pub branch: LogBranch,
    /// Valid requests for two undecided mails.
    pub new_commands: [Command; 2],
    /// Requests that the cluster has decided before, and for which no honest member votes again.
    pub old_commands: Vec<Command>,
    pub completed: &'a watch::Sender<Vec<LogAttack>>,
}

/// What the rogue does between two attacks.
enum FollowUp {
    Silence,
    OrderProbes(Leadership, Box<LogBranch>),
    SignEmptyBallots,
}

impl LogAttacker<'_> {
    /// Carries out the attack, and repeats it whenever the log works again.
    pub async fn run(&self, attack: LogAttack) -> Infallible {
        self.rogue.set_share_handler(|_, _| None);
        self.rogue.answers_probes.send_replace(true);
        loop {
            if let Err(error) = self.attack_until_recovery(attack).await {
                println!("the rogue's attack has failed: {error:#}");
            }
            self.rogue.set_following(false);
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn attack_until_recovery(&self, attack: LogAttack) -> anyhow::Result<()> {
        let attacking = timeout(ATTACK_TIMEOUT, Box::pin(self.attack(attack)));
        let (attack, follow_up) =
            attacking.await.context("timed out waiting for the attack's last step")??;
        self.completed.send_modify(|completed| completed.push(attack));
        // The members still name their last leader for a moment.
        let attacked_term = self.statuses().await.iter().flatten().map(|status| status.term).max();
        let has_recovered = |statuses: &[NodeStatus]| {
            let is_working = |status: &NodeStatus| {
                Some(status.term) > attacked_term
                    && status.applied_index == status.last_log_index
                    && status.voted_sequence <= status.sequence
            };
            statuses.iter().any(|status| status.role == "leader")
                && statuses.iter().all(is_working)
                && all_equal(statuses, |status| (status.applied_index, status.sequence))
        };
        tokio::select! {
            _ = self.wait_for_statuses(has_recovered) => Ok(()),
            result = self.follow_up(follow_up) => result,
        }
    }

    /// Returns the attack that it has carried out.
    async fn attack(&self, attack: LogAttack) -> anyhow::Result<(LogAttack, FollowUp)> {
        let [first, second, third] = Vec::from_iter(self.rogue.others().map(|node| node as usize))[..] else {
            bail!("the attacks need a cluster of four");
        };
        // Two voters are enough for the rogue, whereas an honest candidate must wait until all three have restarted.
        let (leadership, last) = self.rogue.usurp().await?;
        let statuses = self.wait_for_statuses(|_| true).await;
        let [command, other_command] = &self.new_commands;
        match (attack, self.known_branch(&statuses, last)) {
            (LogAttack::TermGap, _) => self.raise_term(leadership, third).await?,
            (LogAttack::ProbesOnly, Some(branch)) => {
                return Ok((attack, FollowUp::OrderProbes(leadership, Box::new(branch))));
            }
            (LogAttack::LongBranch, Some(mut branch)) => {
                self.commit(&leadership, &mut branch, &self.old_commands, &[third]).await?;
                self.wait_for_vote(third, branch.state.sequence).await?;
                commit_blank(&self.next_term(leadership).await?, last, &[first, second]).await?;
            }
            (LogAttack::EmptyBallots, Some(branch)) => {
                self.strand_follower(&leadership, branch, [first, second, third]).await?;
                return Ok((attack, FollowUp::SignEmptyBallots));
            }
            (LogAttack::ThreeLedgers, Some(branch)) => {
                self.commit(&leadership, &mut branch.clone(), std::slice::from_ref(command), &[first])
                    .await?;
                let leadership = self.next_term(leadership).await?;
                self.commit(&leadership, &mut branch.clone(), std::slice::from_ref(other_command), &[second])
                    .await?;
                commit_blank(&self.next_term(leadership).await?, last, &[third]).await?;
            }
            _ => {
                commit_blank(&leadership, last, &[first, second]).await?;
                commit_blank(&self.next_term(leadership).await?, last, &[third]).await?;
                return Ok((LogAttack::ConflictingTerms, FollowUp::Silence));
            }
        }
        Ok((attack, FollowUp::Silence))
    }

    /// The members' common log, which ends at `last`, if they have the ledger from before the attacks or an empty one.
    fn known_branch(&self, statuses: &[NodeStatus], last: LogId) -> Option<LogBranch> {
        let state = [self.branch.state.clone(), LedgerState::empty()].into_iter().find(|state| {
            let root = state.log.root();
            statuses.iter().all(|status| {
                status.sequence == state.sequence && status.evidence_log_root == root.as_bytes()
            })
        })?;
        let mut branch = self.branch.clone();
        (branch.last, branch.state) = (last, state);
        Some(branch)
    }

    async fn next_term(&self, leadership: Leadership) -> anyhow::Result<Leadership> {
        drop(leadership);
        Ok(self.rogue.usurp().await?.0)
    }

    async fn commit(
        &self,
        leadership: &Leadership,
        branch: &mut LogBranch,
        commands: &[Command],
        followers: &[usize],
    ) -> anyhow::Result<()> {
        let entry = branch.append(&self.rogue.identity, leadership.leader(), fairpost::now(), commands)?;
        try_join_all(followers.iter().map(|node| leadership.send_committed(*node, &entry))).await.map(drop)
    }

    /// Sends the last follower an entry with the same leaves as the others', after which no later entry is valid.
    async fn strand_follower(
        &self,
        leadership: &Leadership,
        mut branch: LogBranch,
        [first, second, third]: [usize; 3],
    ) -> anyhow::Result<()> {
        let [command, other_command] = &self.new_commands;
        let (identity, leader, now) = (&self.rogue.identity, leadership.leader(), fairpost::now());
        let variant = branch.clone().append(identity, leader, now, &[command.clone(), command.clone()])?;
        let entry = branch.append(identity, leader, now, std::slice::from_ref(command))?;
        let entries = [(first, &entry), (second, &entry), (third, &variant)];
        try_join_all(entries.map(|(node, entry)| leadership.send_committed(node, entry))).await?;
        self.commit(leadership, &mut branch, std::slice::from_ref(other_command), &[first, second, third])
            .await
    }

    /// Gets the victim's vote twice, each time in the highest term that it accepts, while the others stay loyal.
    async fn raise_term(&self, mut leadership: Leadership, victim: usize) -> anyhow::Result<()> {
        leadership.abandon(victim);
        let term = leadership.leader().term;
        for raised_term in [term + AHEAD, term + 2 * AHEAD] {
            while !self
                .rogue
                .ask_for_vote(victim as u64, raised_term)
                .await
                .is_some_and(|(vote, _)| vote.vote_granted)
            {
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn follow_up(&self, follow_up: FollowUp) -> anyhow::Result<()> {
        match follow_up {
            FollowUp::Silence => pending().await,
            FollowUp::OrderProbes(leadership, branch) => self.order_probes(&leadership, *branch).await,
            FollowUp::SignEmptyBallots => {
                self.rogue.set_following(true);
                let mut signed_sequence = 0;
                loop {
                    // A member may be restarting.
                    if let Ok(sequence) = self.sign_empty_ballot(signed_sequence).await {
                        signed_sequence = sequence;
                    }
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    /// Returns an error once the rogue is deposed.
    async fn order_probes(&self, leadership: &Leadership, mut branch: LogBranch) -> anyhow::Result<()> {
        let followers = Vec::from_iter(self.rogue.others().map(|node| node as usize));
        let mut batches = self.rogue.accept_forwarded_batches().await;
        let mut ignored_calls = Vec::new();
        while let Some(ForwardedBatch { commands, has_deadline, responder, .. }) = batches.recv().await {
            if has_deadline {
                ignored_calls.push(responder);
                ignored_calls.retain(|call| !call.is_closed());
            } else {
                self.commit(leadership, &mut branch, &commands, &followers).await?;
                let _ = responder.send(decided_results(&commands, branch.state.sequence));
            }
        }
        Ok(())
    }

    /// Signs the log of the first honest member, if it has grown beyond `signed_sequence`. Returns its sequence.
    async fn sign_empty_ballot(&self, signed_sequence: u64) -> anyhow::Result<u64> {
        let node = self.rogue.others().next().context("no honest member")?;
        let sequence = self.status(node).await?.sequence;
        if sequence <= signed_sequence {
            return Ok(signed_sequence);
        }
        let request = GetVotesRequest { sequences: vec![sequence], ..GetVotesRequest::default() };
        let votes = self.rogue.peer_client(node)?.get_votes(self.rogue.epoch_request(request)).await?;
        let ballot = votes.into_inner().votes.pop().context("the member has no vote yet")?;
        let Vote { log_size, log_root, .. } = *Signed::<Vote>::parse(&ballot.vote)?.payload();
        let (vote, _) = self.rogue.vote_for_leaves(sequence, (log_size, log_root), &[]);
        let votes = vec![BallotVote { vote: vote.bytes().to_vec(), leaves: vec![0; ballot.leaves.len()] }];
        let request = CastVotesRequest { votes, acknowledgements: Vec::new() };
        for node in self.rogue.others().take(2) {
            let requests = self.rogue.epoch_request(stream::iter([request.clone()]));
            self.rogue.peer_client(node)?.cast_votes(requests).await?;
        }
        Ok(sequence)
    }

    async fn wait_for_vote(&self, node: usize, sequence: u64) -> anyhow::Result<()> {
        while self.status(node as u64).await?.voted_sequence < sequence {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn wait_for_statuses(&self, is_awaited: impl Fn(&[NodeStatus]) -> bool) -> Vec<NodeStatus> {
        loop {
            if let Some(statuses) = self.statuses().await.filter(|statuses| is_awaited(statuses)) {
                return statuses;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The honest members' statuses, if all of them answer.
    async fn statuses(&self) -> Option<Vec<NodeStatus>> {
        try_join_all(self.rogue.others().map(|node| self.status(node))).await.ok()
    }

    async fn status(&self, node: u64) -> anyhow::Result<NodeStatus> {
        let mut client = AdminClient::new(self.rogue.member_channel(node)?);
        let status = client.get_node_status(GetNodeStatusRequest {}).await?.into_inner();
        ensure!(status.epoch == self.rogue.view.epoch(), "the member is in another epoch");
        Ok(status)
    }
}

/// Commits a blank entry after `last` to these followers.
async fn commit_blank(leadership: &Leadership, last: LogId, followers: &[usize]) -> anyhow::Result<()> {
    let log_id = LogId::new(leadership.leader(), last.index + 1);
    let appends = followers.iter().map(|node| {
        let entry = Entry { log_id, payload: EntryPayload::Blank };
        leadership.append_entries(*node, Some(last), vec![entry], Some(log_id))
    });
    for response in join_all(appends).await {
        let response = response?;
        ensure!(
            matches!(response, Ok(AppendResponse::Success)),
            "a follower rejects the entry: {response:?}"
        );
    }
    Ok(())
}

fn all_equal<T: Ord>(statuses: &[NodeStatus], field: impl Fn(&NodeStatus) -> T) -> bool {
    statuses.iter().map(field).collect::<BTreeSet<_>>().len() == 1
}
