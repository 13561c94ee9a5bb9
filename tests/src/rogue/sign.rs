//! Signs and sends the rogue's votes, statements and commands, and requests votes and signature shares from other
//! nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, bail};
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::{
    BallotVote, CastVotesRequest, CommandResult, ForwardRequest, GetSharesRequest, GetStatementRequest,
    GetVotesRequest, ShareResult,
};
use fairpost_proto::cert_chain;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{Command, EntryHeader};
use fairpost_proto::merkle;
use fairpost_proto::threshold_signing::{self, SignatureShare, Token};
use fairpost_proto::verify;
use fairpost_proto::vote::Vote;
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use fairpost_witness::ledger::AppliedEntryRecord;
use futures::future::try_join_all;
use futures::stream;
use tonic::{Code, Request};

use super::Rogue;
use super::log_branch::BranchEntry;
use crate::{Cluster, eventually, with_timeout};

/// How long the rogue waits for a node's share of an exchange that the node may not have certified.
const SHARE_TIMEOUT: Duration = Duration::from_millis(1500);

/// A node's response to a request for its signature share.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareOrToken {
    /// The node's signature share.
    Share(SignatureShare),
    /// The complete token.
    Token(Token),
}

impl Rogue {
    pub(super) fn key_id(&self) -> KeyId {
        cert_chain::key_id(&self.identity.verifying_key())
    }

    fn next_signature_number(&self) -> u64 {
        self.signature_number.fetch_add(1, Ordering::Relaxed) as u64
    }

    /// Signs a vote as this member.
    pub fn sign_vote(&self, vote: Vote) -> Signed<Vote> {
        self.forge_vote(vote, self.key_id())
    }

    /// Signs a vote with this member's key, but names another member as the signer.
    pub fn forge_vote(&self, vote: Vote, name: KeyId) -> Signed<Vote> {
        Signed::sign(vote, name, &self.identity)
    }

    /// Signs an entry header as this member.
    pub fn sign_header(&self, head: EntryHeader) -> Signed<EntryHeader> {
        Signed::sign(head, self.key_id(), &self.identity)
    }

    /// Signs a vote for all leaves of an entry. Returns it with the bitmap of those leaves.
    pub fn vote_for_entry(&self, entry: &BranchEntry) -> (Signed<Vote>, Vec<u8>) {
        let AppliedEntryRecord { sequence, log_size, log_root, leaves, .. } = &entry.block;
        self.vote_for_leaves(*sequence, (*log_size, *log_root), leaves)
    }

    /// Signs a vote for `leaves` as the whole entry at `sequence`, where `log` is the evidence log's size and root
    /// after that entry. Returns it with a bitmap that selects all the leaves.
    pub fn vote_for_leaves(
        &self,
        sequence: u64,
        log: (u64, Digest),
        leaves: &[Leaf],
    ) -> (Signed<Vote>, Vec<u8>) {
        let hashes: Vec<_> = leaves.iter().map(Leaf::hash).collect();
        let mut bitmap = vec![0; hashes.len().div_ceil(8)];
        for index in 0..hashes.len() {
            bitmap.iter_mut().skip(index / 8).take(1).for_each(|byte| *byte |= 1 << (index % 8));
        }
        let vote = Vote {
            cluster: self.view.cluster(),
            epoch: self.view.epoch(),
            sequence,
            log_size: log.0,
            log_root: log.1,
            ballot: merkle::root(&hashes),
            number: self.next_signature_number(),
        };
        (self.sign_vote(vote), bitmap)
    }

    /// Signs a round-change statement that reports no quorum certificate.
    pub fn sign_statement(
        &self,
        exchange: ExchangeId,
        round: VotingRound,
        receipt: Option<Timestamp>,
    ) -> Signed<RoundChangeStatement> {
        let statement = RoundChangeStatement {
            cluster: self.view.cluster(),
            epoch: self.view.epoch(),
            exchange,
            round,
            certificate: None,
            receipt,
            clock: fairpost::now(),
            number: self.next_signature_number(),
        };
        Signed::sign(statement, self.key_id(), &self.identity)
    }

    /// Fetches any member's vote on an entry from a node, with the bitmap of the leaves that it covers.
    pub async fn fetch_vote(
        &self,
        cluster: &Cluster,
        node: usize,
        sequence: u64,
    ) -> anyhow::Result<(Signed<Vote>, Vec<u8>)> {
        let mut peer = PeerClient::new(self.channel(cluster, node)?);
        let call =
            peer.get_votes(GetVotesRequest { sequences: vec![sequence], ..GetVotesRequest::default() });
        let response =
            self.traffic_log.scan_message(with_timeout("a node's votes", call).await??.into_inner());
        let vote = response.votes.into_iter().next().context("the node has no vote")?;
        Ok((Signed::parse(&vote.vote)?, vote.leaves))
    }

    /// Signs the evidence log that node `source` has after its last entry, and sends that vote to the `targets`.
    /// Returns the log's size.
    pub async fn endorse_log(
        &self,
        cluster: &Cluster,
        source: usize,
        targets: &[usize],
    ) -> anyhow::Result<u64> {
        let sequence = cluster.status(source).await?.sequence;
        let (vote, leaves) = self.fetch_vote(cluster, source, sequence).await?;
        let vote = Vote { number: self.next_signature_number(), ..*vote.payload() };
        for node in targets {
            self.cast_votes(cluster, *node, &[(self.sign_vote(vote), leaves.clone())]).await?;
        }
        Ok(vote.log_size)
    }

    /// Sends votes to a node, and waits until it has processed them.
    pub async fn cast_votes(
        &self,
        cluster: &Cluster,
        node: usize,
        votes: &[(Signed<Vote>, Vec<u8>)],
    ) -> anyhow::Result<()> {
        let votes = votes
            .iter()
            .map(|(vote, leaves)| BallotVote { vote: vote.bytes().to_vec(), leaves: leaves.clone() });
        let request = CastVotesRequest { votes: votes.collect(), acknowledgements: vec![] };
        self.send_votes_request(cluster, node, request).await
    }

    /// Sends a node the rogue's acknowledgement of this leaf's quorum certificate, and waits until it has processed it.
    pub async fn acknowledge(&self, cluster: &Cluster, node: usize, leaf: &Leaf) -> anyhow::Result<()> {
        let acknowledgement = QuorumCertificateAck {
            cluster: self.view.cluster(),
            epoch: self.view.epoch(),
            exchange: leaf.exchange,
            round: leaf.round,
            leaf: leaf.hash(),
            number: self.next_signature_number(),
        };
        let signed = Signed::sign(acknowledgement, self.key_id(), &self.identity);
        let request = CastVotesRequest { votes: vec![], acknowledgements: vec![signed.bytes().to_vec()] };
        self.send_votes_request(cluster, node, request).await
    }

    async fn send_votes_request(
        &self,
        cluster: &Cluster,
        node: usize,
        request: CastVotesRequest,
    ) -> anyhow::Result<()> {
        let mut peer = PeerClient::new(self.channel(cluster, node)?);
        with_timeout("the response to the rogue's votes", peer.cast_votes(stream::iter([request]))).await??;
        Ok(())
    }

    /// Forwards commands to the leader, as a contact does. Returns each command's result, or the error if the node
    /// rejects the call.
    pub async fn forward(
        &self,
        cluster: &Cluster,
        node: usize,
        commands: &[Command],
    ) -> anyhow::Result<Vec<CommandResult>> {
        let mut peer = PeerClient::new(self.channel(cluster, node)?);
        let request = ForwardRequest { commands: commands.iter().map(Command::to_bytes).collect() };
        let answer =
            with_timeout("the results of the forwarded commands", peer.forward(request)).await??.into_inner();
        Ok(self.traffic_log.scan_message(answer).results)
    }

    /// Requests a node's round-change statement for an exchange.
    pub async fn fetch_statement(
        &self,
        cluster: &Cluster,
        node: usize,
        exchange: ExchangeId,
        round: VotingRound,
    ) -> anyhow::Result<Signed<RoundChangeStatement>> {
        let mut peer = PeerClient::new(self.channel(cluster, node)?);
        let request = GetStatementRequest { exchange: exchange.as_bytes().to_vec(), round: round.get() };
        let answer = self.traffic_log.scan_message(
            with_timeout("a round-change statement", peer.get_statement(request)).await??.into_inner(),
        );
        Ok(Signed::parse(&answer.statement)?)
    }

    /// Requests a node's signature share for an exchange. Returns it with its verdict, or `None` if the node returns no
    /// share.
    pub async fn fetch_share(
        &self,
        cluster: &Cluster,
        node: usize,
        exchange: ExchangeId,
    ) -> anyhow::Result<Option<(Verdict, SignatureShare)>> {
        Ok(match self.fetch_share_or_token(cluster, node, exchange).await? {
            Some((verdict, ShareOrToken::Share(share))) => Some((verdict, share)),
            _ => None,
        })
    }

    /// Like [`Self::fetch_share`], but also returns the complete token if the node has it.
    pub async fn fetch_share_or_token(
        &self,
        cluster: &Cluster,
        node: usize,
        exchange: ExchangeId,
    ) -> anyhow::Result<Option<(Verdict, ShareOrToken)>> {
        let peer = PeerClient::new(self.channel(cluster, node)?);
        let ask = async || {
            let mut request =
                Request::new(GetSharesRequest { exchanges: vec![exchange.as_bytes().to_vec()] });
            request.set_timeout(SHARE_TIMEOUT);
            let mut answers = peer.clone().get_shares(request).await?.into_inner();
            Ok::<_, tonic::Status>(
                answers.message().await?.map(|answer| self.traffic_log.scan_message(answer).shares),
            )
        };
        // A node that is recovering from a fork is briefly unavailable.
        let is_unavailable = |status: &tonic::Status| {
            [Code::Unavailable, Code::Unknown, Code::Cancelled].contains(&status.code())
        };
        let response = eventually("the response to a request for a share", async || {
            let answer = ask().await;
            (!answer.as_ref().is_err_and(is_unavailable)).then_some(answer)
        });
        let shares = response.await?.context("asking for a share")?;
        let has_share_or_token = |result: &ShareResult| !result.share.is_empty() || !result.token.is_empty();
        let Some(result) = shares.unwrap_or_default().into_iter().find(has_share_or_token) else {
            return Ok(None);
        };
        let verdict = u8::try_from(result.verdict).ok().and_then(Verdict::from_code).context("no verdict")?;
        if !result.token.is_empty() {
            return Ok(Some((verdict, ShareOrToken::Token(Token::parse(&result.token)?))));
        }
        let share = SignatureShare::parse(&result.share)?;
        self.traffic_log.record_share((node, exchange, verdict), share);
        Ok(Some((verdict, ShareOrToken::Share(share))))
    }

    /// Tries to obtain tokens from what these nodes return and the rogue's own share. Returns the verdicts for which
    /// that succeeds.
    pub async fn obtainable_tokens(
        &self,
        cluster: &Cluster,
        nodes: &[usize],
        exchange: ExchangeId,
    ) -> anyhow::Result<BTreeSet<Verdict>> {
        let requests = nodes.iter().map(|node| async move {
            anyhow::Ok(
                self.fetch_share_or_token(cluster, *node, exchange)
                    .await?
                    .map(|share_or_token| (*node, share_or_token)),
            )
        });
        let responses: Vec<_> = try_join_all(requests).await?.into_iter().flatten().collect();
        let (mut shares, mut tokens) = (Vec::new(), BTreeSet::new());
        for (node, (verdict, share_or_token)) in responses {
            match share_or_token {
                ShareOrToken::Share(share) => shares.push((node, verdict, share)),
                ShareOrToken::Token(token) => {
                    let trust = &cluster.trust;
                    verify::check_token(&trust.public_key(), trust.cluster(), verdict, exchange, &token)
                        .with_context(|| format!("node {node} returned an invalid token"))?;
                    tokens.insert(verdict);
                }
            }
        }
        // The rogue also keeps every share that it received earlier.
        for ((node, share_exchange, verdict), share) in self.traffic_log.shares() {
            if share_exchange == exchange
                && nodes.contains(&node)
                && !shares.contains(&(node, verdict, share))
            {
                shares.push((node, verdict, share));
            }
        }
        tokens.extend(self.combine_tokens(cluster, exchange, &shares)?);
        Ok(tokens)
    }

    /// Tries to combine the given signature shares with the rogue's own. Returns the verdicts that yield a token.
    pub fn combine_tokens(
        &self,
        cluster: &Cluster,
        exchange: ExchangeId,
        received: &[(usize, Verdict, SignatureShare)],
    ) -> anyhow::Result<BTreeSet<Verdict>> {
        let (q, trust) = (self.view.quorum().q(), &cluster.trust);
        let mut tokens = BTreeSet::new();
        for verdict in Verdict::ALL {
            let others = received.iter().filter(|(_, share_verdict, _)| *share_verdict == verdict);
            let mut shares: BTreeMap<u16, SignatureShare> =
                others.map(|(node, _, share)| (*node as u16, *share)).collect();
            shares.insert(self.index as u16, self.key_share.share(verdict, exchange));
            if shares.len() < q {
                continue;
            }
            let shares: Vec<(u16, SignatureShare)> = shares.into_iter().collect();
            let token = threshold_signing::combine(q, &shares)?;
            if verify::check_token(&trust.public_key(), trust.cluster(), verdict, exchange, &token).is_err() {
                bail!("a node returned an invalid signature share for {verdict}");
            }
            tokens.insert(verdict);
        }
        Ok(tokens)
    }
}
