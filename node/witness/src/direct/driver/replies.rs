//! What the driver takes from a reply. It passes on nothing unverified, since members reject an invalid call whole.

use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::merkle::InclusionProof;
use fairpost_proto::threshold_signing::{self, Message, Token};
use fairpost_proto::vote::QuorumCertificate;

use super::{DELIVERY_PERIOD, Driver, POLL_INTERVAL};
use crate::direct::call::{self, InvalidMessage, Proposal};
use crate::direct::rules::{self, READY_DELAY};
use crate::direct::storage::DirectStorage;
use crate::messages::advance::{AdvanceReply, MailProgress, MemberStatus};
use crate::messages::signer::signed_by;
use crate::records::find_leaf_evidence;
use crate::signing::engine::{ClockReading, SignedMessageRebuilder};

/// Limits the calls to a member that claims ever shorter timers.
const MIN_CALL_INTERVAL: Duration = Duration::from_millis(100);

impl Driver {
    /// Handles the reply of the member with this index. An invalid one counts as a failed call.
    pub fn on_reply<F: DirectStorage>(
        &mut self,
        stored_state: &SignedMessageRebuilder<F>,
        index: u16,
        reply: AdvanceReply,
        now: ClockReading,
    ) -> Result<(), InvalidMessage> {
        let (view, progress) = (&stored_state.member.view, &reply.progress);
        let result =
            self.take_signatures(view, index, progress).and_then(|()| self.take_certificate(view, progress));
        result.inspect_err(|_| self.on_failure(index, now.instant))?;
        self.take_evidence(stored_state, index, progress, now.clock);
        // Before the first statement only the member's timer can change anything. This server's own member is cheap to
        // ask, and learns of a token from the log, or of a Byzantine driver's rounds.
        let is_waiting = self.statements().next().is_none() && index != self.own_index;
        let max_interval = if is_waiting { READY_DELAY } else { POLL_INTERVAL };
        let interval = reply.remaining_time.unwrap_or(POLL_INTERVAL).clamp(MIN_CALL_INTERVAL, max_interval);
        if let Some(member) = self.members.get_mut(usize::from(index)) {
            (member.status, member.receipt) = (reply.status, reply.receipt);
            member.share = reply.share.or(member.share).filter(|_| !member.has_sent_invalid_share);
            member.evidence = reply.progress.evidence;
            member.next_call_at = Some(now.instant + interval);
        }
        let ready_members = self.members.iter().filter(|member| member.status == MemberStatus::Ready);
        self.is_quorum_ready |= ready_members.count() >= self.quorum.q();
        self.token = self.token.or_else(|| self.combine_shares(view));
        if self.outcome().is_some() {
            self.ends_at = self.ends_at.min(now.instant + DELIVERY_PERIOD);
        }
        Ok(())
    }

    /// Takes the member's statement and vote, and its opening if it is the proposer.
    fn take_signatures(
        &mut self,
        view: &View,
        index: u16,
        progress: &MailProgress,
    ) -> Result<(), InvalidMessage> {
        let foreign_signature = InvalidMessage::Content("another member's signature");
        let Some(member) = self.members.get_mut(usize::from(index)) else { return Err(foreign_signature) };
        let stated_round = member.statement.as_ref().map(|statement| statement.payload().round);
        if let Some(statement) =
            progress.statements.first().filter(|new| Some(new.payload().round) > stated_round)
        {
            call::check_statement(view, &self.exchange, statement)?;
            if view.member_by_key(*statement.signer()).is_none_or(|(signer, _)| signer != index) {
                return Err(foreign_signature);
            }
            member.statement = Some(statement.clone());
        }
        let Some(vote) = progress.votes.first() else { return Ok(()) };
        if signed_by(view, vote)? != index {
            return Err(foreign_signature);
        }
        let proposed_round = self.proposal.as_ref().map(|proposal| proposal.leaf.round);
        if let Some(opening) =
            progress.opening.as_ref().filter(|opening| call::round_of(opening) > proposed_round)
        {
            let proposal = Proposal::derive(view, &self.exchange, opening)?;
            if rules::proposer(&self.exchange, proposal.leaf.round, self.quorum.n()) != index
                || !rules::is_vote_for(view, vote.payload(), proposal.leaf.hash())
            {
                return Err(InvalidMessage::Content("an opening without its proposer's vote"));
            }
            self.proposal = Some(proposal);
        }
        // A vote for the proposal stays, even if its author has moved on.
        let leaf_hash = self.proposal.as_ref().map(|proposal| proposal.leaf.hash());
        let stored_vote = member.vote.as_ref().zip(leaf_hash);
        if !stored_vote.is_some_and(|(vote, hash)| rules::is_vote_for(view, vote.payload(), hash)) {
            member.vote = Some(vote.clone());
        }
        Ok(())
    }

    /// Takes the token, the best certificate among the reply's and that of the collected votes, and acknowledgements.
    fn take_certificate(&mut self, view: &View, progress: &MailProgress) -> Result<(), InvalidMessage> {
        if let (None, Some(token)) = (self.token, progress.token) {
            self.token = Some(call::check_token(view, &self.exchange, token)?);
        }
        let shown_certificate = progress.certificate.as_ref().filter(|certificate| {
            // An honest member can lack the evidence, after a crash or an erasure.
            self.is_better(certificate)
                && find_leaf_evidence(certificate.leaf(), &progress.evidence).is_some()
        });
        if let Some(certificate) = shown_certificate {
            self.certificate =
                Some(call::check_certificate(view, &self.exchange, certificate, &progress.evidence)?);
        }
        if let Some(certified) = self.certify(view).filter(|(certificate, _)| self.is_better(certificate)) {
            self.certificate = Some(certified);
        }
        let Some((certificate, _)) = &self.certificate else { return Ok(()) };
        let leaf = certificate.leaf();
        self.acknowledgements.retain(|_, stored| call::acknowledges(stored.payload(), leaf));
        for acknowledgement in &progress.acknowledgements {
            let is_new =
                self.acknowledgements.values().all(|stored| stored.signer() != acknowledgement.signer());
            if is_new && call::acknowledges(acknowledgement.payload(), leaf) {
                self.acknowledgements.insert(signed_by(view, acknowledgement)?, acknowledgement.clone());
            }
        }
        Ok(())
    }

    /// A certificate for the token's verdict outranks all others, and then the round decides.
    fn is_better(&self, certificate: &QuorumCertificate) -> bool {
        let rank = |certificate: &QuorumCertificate| {
            let leaf = certificate.leaf();
            (self.token.is_some_and(|(verdict, _)| verdict == leaf.verdict), leaf.round)
        };
        self.certificate.as_ref().is_none_or(|(current, _)| rank(certificate) > rank(current))
    }

    fn certify(&self, view: &View) -> Option<(QuorumCertificate, ClientCommand)> {
        let proposal = self.proposal.as_ref()?;
        let (leaf_hash, votes) =
            (proposal.leaf.hash(), self.members.iter().filter_map(|member| member.vote.as_ref()));
        let votes = votes.filter(|vote| rules::is_vote_for(view, vote.payload(), leaf_hash));
        let proof = InclusionProof { tree_size: 1, leaf_index: 0, path: Vec::new() };
        let votes: Vec<_> = votes.map(|vote| (vote.clone(), proof.clone())).collect();
        (votes.len() >= self.quorum.q())
            .then(|| (QuorumCertificate::new(proposal.leaf, votes), proposal.command()))
    }

    /// Fills the gaps in `requests`, and replaces those that a revocation or the time has made invalid.
    fn take_evidence<F: DirectStorage>(
        &mut self,
        stored_state: &SignedMessageRebuilder<F>,
        index: u16,
        progress: &MailProgress,
        clock: Timestamp,
    ) {
        let (view, revocations) = (&stored_state.member.view, stored_state.storage().revocations());
        let is_usable = |command: &ClientCommand| {
            revocations.find_revoked(command.verdict, &command.nro, command.evidence.as_deref()).is_none()
                && call::check_evidence(view, &self.exchange, command, clock).is_some()
        };
        for command in &progress.evidence {
            let current = self.requests.get(&command.verdict);
            if current != Some(command) && !current.is_some_and(is_usable) && is_usable(command) {
                self.requests.insert(command.verdict, command.clone());
            }
        }
        if let Some(revocation) = &progress.revocation
            && self.new_revocations.iter().all(|(source, _)| *source != index)
            && call::check_revocation(view, revocation)
                .is_some_and(|name| revocations.synced_revocation(&name).is_none())
        {
            self.new_revocations.push_back((index, revocation.clone()));
        }
    }

    /// Combines a quorum's shares. They are verified one by one only if the token is invalid.
    fn combine_shares(&mut self, view: &View) -> Option<(Verdict, Token)> {
        let shares_for = |driver: &Self, verdict: Verdict| -> Vec<_> {
            let shares =
                (0..).zip(&driver.members).filter_map(|(index, member)| Some((index, member.share?)));
            shares.filter(|(_, share)| share.0 == verdict).map(|(index, share)| (index, share.1)).collect()
        };
        let q = self.quorum.q();
        let verdict = Verdict::ALL.into_iter().find(|verdict| shares_for(self, *verdict).len() >= q)?;
        let message = Message::Verdict { cluster: view.cluster(), verdict, exchange: self.exchange };
        let combine = |driver: &Self| {
            let token = threshold_signing::combine(q, shares_for(driver, verdict).get(..q)?).ok()?;
            view.public_key().verify(&message, &token).is_ok().then_some((verdict, token))
        };
        combine(self).or_else(|| {
            for (member, key) in self.members.iter_mut().zip(view.share_keys()) {
                let is_invalid =
                    |share: &mut (Verdict, _)| share.0 == verdict && key.verify(&message, &share.1).is_err();
                member.has_sent_invalid_share |= member.share.take_if(is_invalid).is_some();
            }
            combine(self)
        })
    }
}
