//! A cluster that has worked, and a rogue in the place of one of its members.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use fairpost::client::{Client, Options};
use fairpost::sealed_mail::SealedMail;
use fairpost_api::v1::State;
use fairpost_proto::evidence::{self, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::request::Method;

use crate::rogue::{Branch, LEASE, Page, Reign, Rogue};
use crate::{Cluster, DEADLINE, People, Settings, call, envelope, eventually, mail, open, request};

/// How long mails may be accepted.
const HOUR: Span = Span::from_seconds(3600);
/// How long a node has to say how an exchange stands.
const SOON: Duration = Duration::from_secs(5);

/// A cluster that has worked, a member of which is a rogue by now.
pub struct Stage {
    /// The cluster.
    pub cluster: Cluster,
    /// A sender and a recipient.
    pub people: People,
    /// An exchange that was decided before.
    pub before: SealedMail,
    /// The member that lies.
    pub rogue: Rogue,
    /// Those that are honest.
    pub honest: Vec<usize>,
    /// What the node had whose place the rogue has taken.
    pub branch: Branch,
    /// The grant by which the first of the honest has voted for the rogue, where the place is vacant.
    pub grant: Option<Bytes>,
}

/// Whose place the rogue takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// The leader's: it leads on, in a term of its own.
    Leader,
    /// The leader's, and nobody leads; it has one vote.
    Vacant,
    /// That of the follower which so many members after the leader stand for, 1 to 3.
    Follower(usize),
    /// This member's.
    Member(usize),
}

impl Stage {
    /// Takes the place of the leader, or of another node, while all have the same log. Where the rogue is to lead, the
    /// story has to be [scripted](crate::rogue::scripted).
    pub async fn set(settings: Settings, place: Place) -> anyhow::Result<Self> {
        Self::take(Cluster::make(settings)?, place).await
    }

    /// The same, in a cluster that was made and does not run yet.
    pub async fn take(cluster: Cluster, place: Place) -> anyhow::Result<Self> {
        Ok(Box::pin(Self::take_after(cluster, place, async |_| ())).await?.0)
    }

    /// The same after a `prelude` in which all members are honest, with what that gives.
    pub async fn take_after<T>(
        mut cluster: Cluster,
        place: Place,
        prelude: impl AsyncFnOnce(&Cluster) -> T,
    ) -> anyhow::Result<(Self, T)> {
        // After the leader's end there is time for the rogue to stand for election before anybody else does.
        cluster.adjust(|config| {
            config.raft.election_min_millis = LEASE.as_millis() as u64;
            config.raft.election_max_millis = config.raft.election_min_millis + 500;
        })?;
        let all: Vec<usize> = (0..cluster.nodes.len()).collect();
        for node in &all {
            cluster.launch(*node)?;
        }
        for node in &all {
            cluster.ready(*node).await?;
        }
        let people = People::new(&cluster)?;
        let client = Client::new(cluster.trust.clone(), patient(0))?;
        let mut before = people.seal(&cluster, Protocol::Cmp2, HOUR)?;
        ensure!(open(&client, &people, &mut before).await? == mail(), "the mail comes back changed");
        let given = prelude(&cluster).await;
        level(&cluster, &all).await?;
        let leads = cluster.leader().await?;
        let liar = match place {
            Place::Leader | Place::Vacant => leads,
            Place::Follower(after) => (leads + after) % all.len(),
            Place::Member(member) => member,
        };
        let (term, end) = cluster.status(liar).await.map(|status| (status.term, status.last_log_index))?;
        cluster.kill(liar)?;
        let rogue = Rogue::start(&cluster, liar).await?;
        // At once: while a slow disk gives what the node had, the others would elect one of themselves, whose log is
        // longer.
        let last = crate::rogue::place(term, rogue.id(), end);
        let stands = Box::pin(async {
            match place {
                Place::Leader => rogue.usurp(last).await.map(|()| None),
                Place::Vacant => rogue.courted(last).await.map(Some),
                Place::Follower(_) | Place::Member(_) => Ok(None),
            }
        });
        let grant = stands.await?;
        let branch = Branch::left_by(&cluster, liar).await?;
        let honest = all.into_iter().filter(|node| *node != liar).collect();
        Ok((Self { cluster, people, before, rogue, honest, branch, grant }, given))
    }

    /// The rogue's name.
    pub fn liar(&self) -> String {
        let index = self.rogue.id() as usize;
        self.cluster.nodes.get(index).map_or_else(String::new, |node| node.name.clone())
    }

    /// A mail that may be accepted for an hour.
    pub fn seal(&self) -> anyhow::Result<SealedMail> {
        self.people.seal(&self.cluster, Protocol::Cmp2, HOUR)
    }

    /// A client that asks this node first, and is patient.
    pub fn client(&self, first: usize) -> anyhow::Result<Client> {
        Ok(Client::new(self.cluster.trust.clone(), patient(first))?)
    }

    /// The recipient's receipt, for the leader.
    pub fn receipt(&self, sealed: &SealedMail) -> anyhow::Result<Command> {
        let signed = self.people.recipient.sign(Nrr(evidence::MailReference::to(sealed.nro())))?;
        Ok(demand(Verdict::Released, sealed, Some(signed.bytes())))
    }

    /// The sender's withdrawal, for the leader.
    pub fn withdrawal(&self, sealed: &SealedMail) -> anyhow::Result<Command> {
        let signed = self.people.sender.sign(Withdrawal(evidence::MailReference::to(sealed.nro())))?;
        Ok(demand(Verdict::Withdrawn, sealed, Some(signed.bytes())))
    }

    /// The recipient's refusal, for the leader.
    pub fn refusal(&self, sealed: &SealedMail) -> anyhow::Result<Command> {
        let signed = self.people.recipient.sign(Refusal(evidence::MailReference::to(sealed.nro())))?;
        Ok(demand(Verdict::Refused, sealed, Some(signed.bytes())))
    }

    /// What comes next after the log that all had, by this leader.
    pub fn next(&self, reign: &Reign, command: Command) -> anyhow::Result<Page> {
        let (identity, leader) = (&self.rogue.identity, reign.leader());
        self.branch.clone().add(identity, leader, fairpost::now(), &[command])
    }

    /// The rogue's vote for all of this entry, to these nodes.
    pub async fn lend(&self, page: &Page, nodes: &[usize]) -> anyhow::Result<()> {
        let vote = self.rogue.vote_for(page);
        for node in nodes {
            self.rogue.cast(&self.cluster, *node, std::slice::from_ref(&vote)).await?;
        }
        Ok(())
    }

    /// Waits until these nodes have decided the entry of this sequence.
    pub async fn decided(&self, nodes: &[usize], sequence: u64) -> anyhow::Result<()> {
        for node in nodes {
            let there = eventually("an entry's being decided", async || {
                (self.cluster.status(*node).await.ok()?.sequence >= sequence).then_some(())
            });
            there.await.with_context(|| self.cluster.log(*node))?;
        }
        Ok(())
    }

    /// The verdicts of which there is a token, if the rogue gives its share as well.
    pub async fn tokens(&self, sealed: &SealedMail) -> anyhow::Result<BTreeSet<Verdict>> {
        self.rogue.tokens(&self.cluster, &self.honest, sealed.exchange()).await
    }

    /// The verdicts of which there is a token, once there is one.
    pub async fn token(&self, sealed: &SealedMail) -> anyhow::Result<BTreeSet<Verdict>> {
        let made = eventually("a token", async || match self.tokens(sealed).await {
            Ok(tokens) => (!tokens.is_empty()).then_some(Ok(tokens)),
            Err(error) => Some(Err(error)),
        });
        made.await?
    }

    /// What an honest node answers to the sender: a verdict, or that there is none, or nothing.
    pub async fn says(&self, node: usize, sealed: &SealedMail) -> Option<State> {
        let (cluster, sender) = (self.cluster.trust.cluster(), &self.people.sender);
        let asked = request(cluster, Method::Status, sealed.nro(), None);
        let message = envelope(sender, asked, sealed.nro().bytes(), None).ok()?;
        let channel = self.cluster.channel(node).ok()?;
        let answer = tokio::time::timeout(SOON, call(&channel, Method::Status, message));
        answer.await.ok()?.ok().map(|outcome| outcome.state())
    }

    /// Waits until the honest nodes have one evidence log.
    pub async fn agree(&self) -> anyhow::Result<()> {
        let agreed = eventually("one evidence log", async || {
            let mut logs = BTreeSet::new();
            for node in &self.honest {
                let status = self.cluster.status(*node).await.ok()?;
                logs.insert((status.evidence_log_size, status.evidence_log_root));
            }
            (logs.len() == 1).then_some(())
        });
        agreed
            .await
            .with_context(|| self.honest.iter().map(|node| self.cluster.log(*node)).collect::<String>())
    }
}

/// Options of a client that asks this node first.
pub fn patient(first: usize) -> Options {
    Options { first: Some(first), deadline: DEADLINE, ..Options::default() }
}

/// A party's command for the leader.
pub fn demand(verdict: Verdict, sealed: &SealedMail, evidence: Option<&[u8]>) -> Command {
    let nro = sealed.nro().bytes().to_vec();
    Command::Party(ClientCommand { verdict, nro, evidence: evidence.map(<[u8]>::to_vec) })
}

/// Waits until these nodes have the same log, and have applied all of it.
pub async fn level(cluster: &Cluster, nodes: &[usize]) -> anyhow::Result<()> {
    let probe = async || {
        let mut ends = BTreeSet::new();
        for node in nodes {
            let status = cluster.status(*node).await.ok()?;
            ends.insert((status.last_log_index, status.sequence));
            ends.insert((status.applied_index, status.sequence));
        }
        (ends.len() == 1).then_some(())
    };
    eventually("level logs", probe).await
}
