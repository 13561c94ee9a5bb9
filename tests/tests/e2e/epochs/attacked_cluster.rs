//! A cluster in its second epoch, with mails and revocations from both, whose member n2 attacks the Raft log.

use std::time::Duration;

use fairpost::SealedMail;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_proto::evidence::{MailReference, Withdrawal};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::request::Method;
use fairpost_tests::rogue::{LogAttack, LogAttacker, LogBranch, Rogue, restart_scenario};
use fairpost_tests::rogue_cluster::{RogueCluster, RogueRole, party_command, wait_for_equal_raft_logs};
use fairpost_tests::{
    Cluster, Parties, Settings, eventually, get_proof, prove, request, sign_request, wait_for_epoch_start,
    wait_for_proofs,
};
use futures::future::join_all;
use tokio::sync::watch;

use super::HOUR;
use super::revocations::{assert_rejected, revoke_sender_in};

pub(super) const ATTACKER: usize = 1;
pub(super) const HONEST: [usize; 3] = [0, 2, 3];
const LONG_BRANCH_LENGTH: usize = 40;
/// The lifetime of the released mails whose deadlines have passed when the attack begins.
const SHORT_LIFETIME: Span = Span::from_seconds(10);

/// What the cluster has decided before the attack.
pub(super) struct EarlierWork {
    pub(super) people: Parties,
    pub(super) decided_mails: Vec<(SealedMail, Verdict)>,
    expiries: Vec<Command>,
    /// The parties whose sender was revoked.
    revoked_people: Vec<Parties>,
}

impl EarlierWork {
    /// Decides mails and a revocation, changes the epoch, and does so again.
    async fn create(cluster: &mut Cluster, expired_mail_count: usize) -> Self {
        let people = Parties::new(cluster).unwrap();
        let mut work =
            Self { people, decided_mails: Vec::new(), expiries: Vec::new(), revoked_people: Vec::new() };
        let seal = |_| work.people.seal(cluster, Protocol::Cmp2, Span::from_seconds(1)).unwrap();
        let expiring_mails: Vec<_> = (0..expired_mail_count).map(seal).collect();
        work.add_mails_and_revocation(cluster).await;
        let client = cluster.client(0).unwrap();
        for mail in expiring_mails {
            let status = async || client.status(&work.people.sender, &mail).await.unwrap();
            assert_eq!(eventually("a mail's expiry", status).await.unwrap().verdict, Verdict::Expired);
            work.expiries.push(party_command(Verdict::Expired, &mail, None));
        }
        wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
        cluster.wait_for_history().await.unwrap();
        let mail_count = work.add_mails_and_revocation(cluster).await;
        for node in 0..cluster.nodes.len() {
            wait_for_proofs(cluster, node, mail_count).await.unwrap();
        }
        let deadlines = work.decided_mails.iter().map(|(mail, _)| mail.nro().payload().terms.expires);
        let last_short_deadline =
            deadlines.filter(|deadline| *deadline < fairpost::now().plus(SHORT_LIFETIME)).max();
        let time_left = last_short_deadline.unwrap().millis().saturating_sub(fairpost::now().millis());
        tokio::time::sleep(Duration::from_millis(time_left)).await;
        work
    }

    /// Returns the number of new mails.
    async fn add_mails_and_revocation(&mut self, cluster: &Cluster) -> usize {
        let (client, Parties { sender, recipient }) = (cluster.client(0).unwrap(), &self.people);
        let mails = [
            (HOUR, Verdict::Withdrawn),
            (SHORT_LIFETIME, Verdict::Released),
            (HOUR, Verdict::Released),
            (HOUR, Verdict::Refused),
        ];
        for (lifetime, verdict) in mails {
            let mail = self.people.seal(cluster, Protocol::Cmp2, lifetime).unwrap();
            let outcome = match verdict {
                Verdict::Released => client.redeem(recipient, &mail).await,
                Verdict::Refused => client.refuse(recipient, &mail).await,
                _ => client.withdraw(sender, &mail).await,
            };
            assert_eq!(outcome.unwrap().verdict, verdict);
            self.decided_mails.push((mail, verdict));
        }
        self.add_revocation(cluster).await;
        mails.len()
    }

    pub(super) async fn add_revocation(&mut self, cluster: &Cluster) {
        let revoked_people = Parties::new(cluster).unwrap();
        revoke_sender_in(cluster, cluster.trust.view().epoch(), &revoked_people).await;
        self.revoked_people.push(revoked_people);
    }

    /// Asserts that the sender gets a valid proof of each mail, and that each of these members serves it, and tells
    /// a watcher the verdict.
    pub(super) async fn assert_proofs_are_served(&mut self, cluster: &Cluster, members: &[usize]) {
        for (mail, verdict) in &mut self.decided_mails {
            let checks = members.iter().map(async |member| {
                let (channel, id) = (cluster.channel(*member).unwrap(), cluster.trust.cluster());
                let proof = async || get_proof(&channel, id, &self.people.sender, mail.nro()).await.ok();
                eventually(&format!("a proof of {verdict} from member {member}"), proof).await.unwrap();
                let watch = async || {
                    let status_request = request(id, Method::Status, mail.nro(), None);
                    let message = sign_request(&self.people.sender, status_request, mail.nro().bytes(), None);
                    let outcomes = ExchangeClient::new(channel.clone()).watch(message.unwrap()).await.ok()?;
                    outcomes.into_inner().message().await.ok()?.filter(|outcome| !outcome.token.is_empty())
                };
                eventually(&format!("a watch of {verdict} on member {member}"), watch).await.unwrap();
            });
            join_all(checks).await;
            let report = prove(&cluster.client(members[0]).unwrap(), &self.people, mail).await.unwrap();
            assert_eq!(report.verdict, *verdict);
        }
    }

    pub(super) async fn assert_revocations_hold(&self, cluster: &Cluster, members: &[usize]) {
        for people in &self.revoked_people {
            join_all(members.iter().map(|member| assert_rejected(cluster, *member, people))).await;
        }
    }

    /// The newer half of the mails, which are all of the second epoch.
    pub(super) fn recent_mails(&self) -> &[(SealedMail, Verdict)] {
        &self.decided_mails[self.decided_mails.len() / 2..]
    }
}

/// The Byzantine member. Dropping it disconnects it.
pub(super) struct Attacker {
    pub(super) rogue: Rogue,
    attack: LogAttack,
    branch: LogBranch,
    /// The undecided mails whose withdrawals the attacker may put into ledgers.
    pub(super) planted_mails: [SealedMail; 2],
    new_commands: [Command; 2],
    old_commands: Vec<Command>,
    completed: watch::Sender<Vec<LogAttack>>,
}

impl Attacker {
    /// Keeps attacking until `work` is done.
    pub(super) async fn attack_during<T>(&self, work: impl Future<Output = T>) -> T {
        let attacker = LogAttacker {
            rogue: &self.rogue,
            branch: self.branch.clone(),
            new_commands: self.new_commands.clone(),
            old_commands: self.old_commands.clone(),
            completed: &self.completed,
        };
        tokio::select! {
            output = Box::pin(work) => output,
            never = Box::pin(attacker.run(self.attack)) => match never {},
        }
    }

    /// Waits until the attack has succeeded. Restarts the scenario if an honest leader has come in between, so that the
    /// rogue has fallen back on another attack.
    pub(super) async fn wait_for_attack(&self) {
        let attack =
            eventually("the attack", async || self.completed.borrow().first().copied()).await.unwrap();
        if attack != self.attack {
            restart_scenario("an honest leader has extended the log during the attack").await;
        }
    }
}

/// Starts a cluster, and puts the attacker in its member's place. Nothing is attacked yet.
pub(super) async fn start(attack: LogAttack) -> (Cluster, EarlierWork, Attacker) {
    let settings = Settings { skew_millis: 4000, ..Settings::default() };
    let (cluster, role) = (Cluster::create(settings).unwrap(), RogueRole::Member(ATTACKER));
    let expired_mail_count = if attack == LogAttack::LongBranch { LONG_BRANCH_LENGTH } else { 1 };
    let prelude = async |cluster: &mut Cluster| {
        let work = EarlierWork::create(cluster, expired_mail_count).await;
        // The rogue takes its ledger from the killed server, which would lose the entries that it has not flushed.
        wait_for_equal_raft_logs(cluster, &[0, 1, 2, 3]).await.unwrap();
        cluster.stop(ATTACKER).await.unwrap();
        cluster.launch(ATTACKER).unwrap();
        cluster.wait_ready(ATTACKER).await.unwrap();
        work
    };
    let (setup, work) = Box::pin(RogueCluster::start_with_prelude(cluster, role, prelude)).await.unwrap();
    let planted_mails = [(); 2].map(|()| work.people.seal(&setup.cluster, Protocol::Cmp2, HOUR).unwrap());
    let new_commands = planted_mails.each_ref().map(|mail| {
        let withdrawal = work.people.sender.sign(Withdrawal(MailReference::to(mail.nro()))).unwrap();
        party_command(Verdict::Withdrawn, mail, Some(withdrawal.bytes()))
    });
    let RogueCluster { cluster, rogue, branch, .. } = setup;
    let old_commands = if attack == LogAttack::LongBranch {
        work.expiries.clone()
    } else {
        let (mail, verdict) = &work.recent_mails()[0];
        let outcome = cluster.client(0).unwrap().status(&work.people.sender, mail).await.unwrap().unwrap();
        vec![party_command(*verdict, mail, outcome.evidence.as_deref())]
    };
    let completed = watch::Sender::default();
    (cluster, work, Attacker { rogue, attack, branch, planted_mails, new_commands, old_commands, completed })
}
