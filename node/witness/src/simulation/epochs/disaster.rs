//! A disaster recovery, with any time of loss, and a backup of any age on each server. The views that it
//! abandons are announced again in every later epoch.

use std::rc::Rc;

use fairpost_fixtures::cluster::token_of;
use fairpost_proto::config_change::{ApprovedChange, Change};
use fairpost_proto::epoch::{EpochStart, write_starts};
use fairpost_proto::ids::{Digest, Span};
use fairpost_proto::trust::Trust;
use rand::RngExt as _;

use super::events::Event;
use super::fixture::OPERATOR;
use super::storage::History;
use super::{Cluster, HONEST};
use crate::epoch::next_view::{ClusterSignedConfig, start_after_loss};
use crate::epoch::revocations::RevocationList;
use crate::simulation::BYZANTINE;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::testing::{after, signing_key};

/// Views that the lost servers had signed after the epoch whose shares were recovered.
pub(super) struct AbandonedBranch {
    fork_epoch: usize,
    views: Vec<Rc<ClusterSignedConfig>>,
}

impl Cluster<'_> {
    /// Lets each abandoned branch be one view longer than the cluster's, and announces all its views to all members.
    pub(super) fn replay_abandoned_views(&mut self) {
        let (newest, now) = (self.newest(), self.now());
        for AbandonedBranch { fork_epoch, views } in &mut self.abandoned_branches {
            let (fork, world) = (&*self.plan[*fork_epoch].trust, &self.plan[*fork_epoch].inputs.world);
            while *fork_epoch + views.len() <= newest {
                let mut trust = views.last().map_or(fork, |last| &last.trust).clone();
                let config = fork.view().constitution().clone();
                let view = trust.view().successor(config, 1, Digest::of(b"abandoned")).unwrap();
                let starts = HONEST.map(|member| world.sign(member, EpochStart::new(&view, now)));
                let token = token_of(&world.shares, &view.message());
                trust.extend(view, token).unwrap();
                views.push(Rc::new(ClusterSignedConfig::new(trust, write_starts(&starts)).unwrap()));
            }
        }
        for seat in (self.oldest_epoch..=newest).flat_map(|epoch| HONEST.map(|member| (epoch, member))) {
            for view in self.abandoned_branches.iter().flat_map(|branch| &branch.views) {
                self.announce_view(seat, view);
            }
        }
    }

    /// All servers stop, and the next epoch begins at once.
    pub(super) fn recover(&mut self, fork: bool) {
        self.force_some_votes();
        let (old, new) = (self.newest(), self.newest() + 1);
        let (trust, next, loss) = (&self.plan[old].trust, &self.plan[new].trust, self.run(old).any_time());
        let change = Change::after_loss(trust, next.view().constitution().draft(), after(100_000), loss);
        let mut change = ApprovedChange::new(change.unwrap());
        change.approve(trust, &signing_key(OPERATOR)).unwrap();
        let approved = ClusterSignedConfig::new(Trust::clone(next), change.to_bytes()).unwrap();
        let mut starts = HONEST.map(|_| {
            let clock = after(0).plus(Span::from_millis(
                self.clock.saturating_add_signed(self.random.random_range(-4_000..4_000)),
            ));
            let mut from = start_after_loss(clock, trust.view().parameters().skew);
            self.lost_until = self.lost_until.max(from);
            if self.is_disabled(DisabledSafetyRule::StartAfterLoss) {
                from = from.min(approved.starts_at);
            }
            Rc::new(ClusterSignedConfig { starts_at: from, ..approved.clone() })
        });
        // One member gets its share so late that a mail is created between the others' starts and its own.
        let (late_member, latest_creation) =
            (self.random.random_range(0..BYZANTINE), self.lost_until.plus(Span::from_seconds(90)));
        let gap_mail = self
            .fixture
            .mails
            .iter()
            .find(|it| self.lost_until < it.created && it.created <= latest_creation);
        let gap_mail = gap_mail.filter(|_| self.random.random_bool(0.7));
        if let Some(mail) = gap_mail {
            self.lost_until = mail.created;
            starts[late_member] = Rc::new(ClusterSignedConfig { starts_at: mail.created, ..approved });
        }
        // The operators repeat the revocations that their backups lack.
        let seats = (0..new).flat_map(|epoch| HONEST.map(|member| (epoch, member)));
        let revocations: RevocationList = seats.flat_map(|seat| self.revoked_at(seat)).collect();
        self.histories.values_mut().for_each(|history| *history = History::default());
        (self.oldest_epoch, self.recovered_epoch) = (new, new);
        self.abandoned_branches.push(AbandonedBranch { fork_epoch: old, views: Vec::new() });
        self.start_epoch(fork, starts.to_vec());
        for member in HONEST {
            self.member((new, member)).storage.disk(|disk| {
                disk.epoch.revocations = Some(revocations.clone());
                disk.epoch.signed_config = Some(Rc::clone(&starts[member]));
                disk.epoch.completion = Some(starts[member].starts_at);
            });
            self.run(new).restart(member);
            self.apply_event(Event::Restore, (new, member), self.focus_mail);
        }
        // The parties try for a second verdict.
        for mail in &self.fixture.mails {
            if self.verdict(mail).is_some() {
                self.apply_event(Event::ForceVote, (new, (late_member + 1) % BYZANTINE), mail);
            }
        }
        if let Some(mail) = gap_mail {
            // The Byzantine member will mostly join the late one in saying that it does not know the mail's past.
            let [.., unknown_past, _, _] = &mut self.lie_probabilities;
            *unknown_past = 0.9;
            self.clock += mail.created.millis().saturating_sub(self.now().millis());
            self.apply_event(Event::ForceVote, (new, (late_member + 1) % BYZANTINE), mail);
        }
    }
}
