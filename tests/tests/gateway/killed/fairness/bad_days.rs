//! Runs random incidents at a provider while invitations wait for its relay, and keeps a [`Record`] of them.

mod batches;
mod mailings;
mod receiving;
mod restores;
mod services;

use std::time::Duration;

use fairpost::{Span, Timestamp};
use fairpost_fixtures::clamd::Clamd;
use fairpost_tests::postfix::reserve_ports;
use fairpost_tests::{Cluster, eventually};
use rand::seq::{IndexedRandom as _, IteratorRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use super::record::{Letter, Party, Record};
use super::{CONTENT, DURATION_VARIABLE, FairnessRun, SENDER, authorize, env_number, seeds};
use crate::killed::faults::curl;

/// The environment variable that lists the actions to run, separated by commas, in place of random ones.
const ACTIONS_VARIABLE: &str = "FAIRPOST_FAIRNESS_ACTIONS";
const ACTIONS_PER_SEED: usize = 5;
const REPLACE_ALL: &str = "customer replace --all";
/// The sender whose account is closed.
pub(super) const LEAVING_SENDER: &str = "carl@example.com";
const LEAVING_DOMAIN_SETTING: &str = "domains.'example.com'.code = true";
const CLOCK_OFFSET_SECONDS: u64 = 150;
pub(super) const LOWER_KEEP_DAYS: u64 = 5;
/// A downtime that is longer than some letters' deadlines, and shorter than others'.
const OVERNIGHT_SECONDS: u64 = 25 * 3600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Restore,
    RestoreWithOtherTools,
    EraseRecipient,
    ProviderWithdraws,
    CloseCustomer,
    LowerRetention,
    SlowRelay,
    ThrottlingRelay,
    LostHsm,
    Killed,
    Mailing,
    RecoveryWithGap,
    ReplaceAllKeys,
    ResumedMailing,
    WithdrawnMailing,
    LimitedCustomer,
    LimitedPeriod,
    FailingScanner,
    Theft,
    ClockAhead,
    ReloadedPostfix,
    RestartedMilter,
    LimitedBatches,
}

const ACTIONS: &[Action] = &[
    Action::Restore,
    Action::RestoreWithOtherTools,
    Action::EraseRecipient,
    Action::ProviderWithdraws,
    Action::CloseCustomer,
    Action::LowerRetention,
    Action::SlowRelay,
    Action::ThrottlingRelay,
    Action::LostHsm,
    Action::Killed,
    Action::Mailing,
    Action::RecoveryWithGap,
    Action::ReplaceAllKeys,
    Action::ResumedMailing,
    Action::WithdrawnMailing,
    Action::LimitedCustomer,
    Action::LimitedPeriod,
    Action::FailingScanner,
    Action::Theft,
    Action::ClockAhead,
    Action::ReloadedPostfix,
    Action::RestartedMilter,
    Action::LimitedBatches,
];
/// If no duration is set, these run, and the seed only orders them.
const QUICK_ACTIONS: &[Action] = &[
    Action::Restore,
    Action::EraseRecipient,
    Action::ProviderWithdraws,
    Action::LostHsm,
    Action::Mailing,
    Action::ReplaceAllKeys,
    Action::ReloadedPostfix,
    Action::RestartedMilter,
    Action::LimitedBatches,
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long"]
async fn statements_agree_with_what_happened() {
    for seed in seeds() {
        let actions = choose_actions(seed);
        println!("{actions:?}");
        let mut scenario = Box::pin(Scenario::start(seed, actions.contains(&Action::LostHsm))).await;
        let mut mailroom = Box::pin(scenario.open_mailroom()).await;
        for (index, action) in actions.iter().enumerate() {
            // The backup for the next restore is taken at a random earlier step, so that the restore undoes some
            // actions.
            let next = actions[index..].iter().position(|later| later.is_restore());
            if let Some(distance) = next.filter(|_| scenario.backup.is_none())
                && scenario.run.random.random_range(0..=distance) == 0
            {
                Box::pin(scenario.back_up(actions[index + distance] != Action::RestoreWithOtherTools)).await;
            }
            println!("{} {action:?}", scenario.now());
            Box::pin(scenario.perform(*action)).await;
            scenario.expect_one_mail_for_each_recipient();
            scenario.try_invitations(&scenario.record.stopped_recipients).await;
            Box::pin(scenario.routine_event()).await;
            Box::pin(mailroom.accept_one(&mut scenario)).await;
            Box::pin(mailroom.expect_only_own_accepted_letters(&scenario)).await;
        }
        Box::pin(scenario.finish()).await;
        Box::pin(mailroom.expect_only_own_accepted_letters(&scenario)).await;
        mailroom.expect_all_ends_seen(&scenario);
        let findings = Box::pin(super::judge::findings(&scenario.run.provider, &scenario.record)).await;
        assert!(findings.is_empty(), "seed {seed}, {actions:?}:\n{}", findings.join("\n"));
    }
}

fn choose_actions(seed: u64) -> Vec<Action> {
    if let Ok(names) = std::env::var(ACTIONS_VARIABLE) {
        let find = |name| *ACTIONS.iter().find(|action| format!("{action:?}") == name).expect(name);
        return names.split(',').map(find).collect();
    }
    let mut actions = if env_number(DURATION_VARIABLE).is_some() { ACTIONS } else { QUICK_ACTIONS }.to_vec();
    actions.shuffle(&mut ChaCha8Rng::seed_from_u64(!seed));
    // `replace_ca` knows only the first cluster, and no HSM.
    if actions.iter().take(ACTIONS_PER_SEED).any(|action| *action == Action::Theft) {
        actions.retain(|action| !matches!(action, Action::RecoveryWithGap | Action::LostHsm));
    }
    actions.truncate(if env_number(DURATION_VARIABLE).is_some() {
        ACTIONS_PER_SEED
    } else {
        QUICK_ACTIONS.len()
    });
    // The operators' commands run on the real clock, and so before it is advanced.
    actions.sort_by_key(|action| !matches!(action, Action::RecoveryWithGap | Action::Theft));
    actions
}

impl Action {
    const fn is_restore(self) -> bool {
        matches!(self, Self::Restore | Self::RestoreWithOtherTools | Self::Theft)
    }
}

/// One seed's sequence of actions, with the record of what really happened.
struct Scenario {
    run: FairnessRun,
    record: Record,
    portal: String,
    leaving_authorization: String,
    /// When the next restore's backup was taken, and how many letters it has.
    backup: Option<(Timestamp, usize)>,
    /// Kept because its directory has the trust file and the CA that the gateway is configured with.
    lost_cluster: Option<Cluster>,
    clamd: Option<Clamd>,
    /// The URL and the recipients of the mailing that no clerk has stopped.
    mailing: Option<(String, Vec<String>)>,
    _port: std::net::TcpListener,
}

impl Scenario {
    async fn start(seed: u64, has_hsm: bool) -> Self {
        let run = Box::pin(FairnessRun::start(seed, has_hsm)).await;
        let (base, reserved) = reserve_ports(1).unwrap();
        let (portal, provider) = (format!("127.0.0.1:{}", base + 1), &run.provider.inner);
        let table = format!(
            "[portal]\nlisten = '{portal}'\nurl = 'http://{portal}'\ndomains.'example.org'.code = true"
        );
        provider.edit("[api]", &format!("{table}\n{LEAVING_DOMAIN_SETTING}\n[api]"));
        let leaving_authorization = authorize(&run.provider, "example.com").await;
        let portal = format!("http://{portal}");
        let mut scenario = Self {
            run,
            record: Record::default(),
            portal,
            leaving_authorization,
            backup: None,
            lost_cluster: None,
            clamd: None,
            mailing: None,
            _port: reserved,
        };
        scenario.restart(0).await;
        for (from, days, is_deferred) in [
            (SENDER, 1, false),
            (SENDER, 1, true),
            (SENDER, 3, true),
            (LEAVING_SENDER, 3, false),
            (LEAVING_SENDER, 1, true),
        ] {
            scenario.submit(from, days, is_deferred).await;
        }
        scenario
    }

    async fn perform(&mut self, action: Action) {
        match action {
            Action::Restore => Box::pin(self.restore(true)).await,
            Action::RestoreWithOtherTools => Box::pin(self.restore(false)).await,
            Action::EraseRecipient => {
                for is_deferred in [false, true] {
                    let letter = self.choose_letter(is_deferred, None).await;
                    self.erase(letter).await;
                    self.record.letters[letter].erased_at = Some(self.now());
                }
            }
            Action::ProviderWithdraws => self.withdraw(Party::Provider).await,
            Action::CloseCustomer => {
                Box::pin(self.abandon_mailing(LEAVING_SENDER, async |_| {})).await;
                self.run.provider.inner.edit(LEAVING_DOMAIN_SETTING, "");
                self.run.provider.reload("['example.org', 'example.com']", "['example.org']", 0).await;
                self.command("customer close example.com").await;
                self.record.closed_at = Some(self.now());
            }
            Action::LowerRetention => {
                self.run
                    .provider
                    .inner
                    .edit("\ndomain =", &format!("\nkeep_days = {LOWER_KEEP_DAYS}\ndomain ="));
                self.restart(0).await;
                self.record.lowered_at = Some(self.now());
                self.accept().await;
            }
            Action::SlowRelay => self.run.provider.relay.state().delay = Duration::from_millis(700),
            Action::ThrottlingRelay => self.run.provider.relay.state().deferred_senders = 3,
            Action::LostHsm => Box::pin(self.lose_hsm()).await,
            Action::RecoveryWithGap => Box::pin(self.recover()).await,
            Action::ReplaceAllKeys => Box::pin(self.replace_all_keys()).await,
            Action::Theft => Box::pin(self.end_theft()).await,
            Action::ClockAhead => {
                let letter = self.choose_letter(false, None).await;
                self.run.provider.advance_gateway(CLOCK_OFFSET_SECONDS);
                self.withdraw_letter(letter, Party::Provider).await;
                // The journal has the database's time, which on SQLite is the gateway's.
                if !self.run.provider.has_postgres() {
                    let (at, _) = self.record.commands.last_mut().unwrap();
                    *at = at.plus(Span::from_seconds(CLOCK_OFFSET_SECONDS));
                }
                self.skip_time(CLOCK_OFFSET_SECONDS).await;
            }
            Action::Killed => {
                // At the worst moment: the relay has queued an invitation, but not confirmed it.
                let letter = self.choose_letter(true, None).await;
                self.run.provider.relay.state().unconfirmed = Some(self.record.letters[letter].to.clone());
                self.release_invitation(letter).await;
                let seconds = self.random_downtime();
                self.restart(seconds).await;
            }
            Action::Mailing => Box::pin(self.send_mailing()).await,
            Action::ResumedMailing => Box::pin(self.stop_mailing(true)).await,
            Action::WithdrawnMailing => Box::pin(self.stop_mailing(false)).await,
            Action::LimitedCustomer => Box::pin(self.limit_customer()).await,
            Action::LimitedPeriod => Box::pin(self.limit_period()).await,
            Action::FailingScanner => Box::pin(self.fail_scanner()).await,
            Action::ReloadedPostfix => Box::pin(self.reload_postfix()).await,
            Action::RestartedMilter => Box::pin(self.restart_milter()).await,
            Action::LimitedBatches => Box::pin(self.limit_batches()).await,
        }
    }

    /// Runs one ordinary event: an acceptance, a withdrawal, or the release of a deferred invitation.
    async fn routine_event(&mut self) {
        match self.run.random.random_range(0..4) {
            0 => self.accept().await,
            1 => self.withdraw(Party::Sender).await,
            _ => {
                let letter = self.choose_letter(true, None).await;
                self.release_invitation(letter).await;
            }
        }
    }

    /// Releases the deferred invitations, except the first, and lets all deadlines pass.
    async fn finish(&mut self) {
        for letter in self.candidates(true, None).into_iter().skip(1) {
            self.release_invitation(letter).await;
        }
        self.skip_time(4 * 86_400).await;
        self.run.provider.relay.state().greylisted.clear();
        self.run.provider.wait_for_heartbeat().await;
        self.wait_until_drained("name NOT LIKE 'summary:%'").await;
        // A mailing's summary waits for further outcomes.
        self.skip_time(3600).await;
        self.wait_until_drained("1 = 1").await;
        self.reopen_accepted_mails().await;
    }

    async fn reopen_accepted_mails(&mut self) {
        for Letter { id, to, .. } in self.record.letters.iter().filter(|letter| letter.erased_at.is_none()) {
            if self.run.provider.sql(&format!("SELECT stage FROM mails WHERE id = '{id}' AND archived = 0"))
                == "accepted"
            {
                let link = self.run.link(to).await;
                let form = format!("code={}", self.run.request_code(to, &link).await.unwrap());
                let [accept, certificate] = ["accept", "certificate"].map(|page| format!("{link}/{page}"));
                let (status, pages) =
                    curl(&["--data", &form, &accept, "--next", "-sb", "", &certificate]).await;
                let has_read =
                    [CONTENT, "%PDF"].iter().all(|part| String::from_utf8_lossy(&pages).contains(part));
                self.record.locked_out.extend((!has_read).then(|| (to.clone(), status)));
            }
        }
    }

    /// Waits until every mail has ended, and the tasks that match the SQL condition `tasks` are done. Any progress
    /// restarts the timeout, so that a slow machine does not fail the test.
    async fn wait_until_drained(&self, tasks: &str) {
        let open_mails = "SELECT COUNT(*) FROM mails WHERE decided IS NULL AND undecidable IS NULL";
        // The gateway polls an undecidable mail for ever, and also retries its queued withdrawal.
        let endless_tasks = "SELECT 'follow:' || id FROM mails WHERE undecidable IS NOT NULL \
                             UNION SELECT 'withdraw:' || id FROM mails WHERE undecidable IS NOT NULL";
        let count_query = format!(
            "SELECT (SELECT COUNT(*) FROM tasks WHERE {tasks} AND name NOT IN ({endless_tasks})) + 10 * ({open_mails})"
        );
        let mut remaining = usize::MAX;
        while remaining > 0 {
            let poll_progress =
                async || self.run.provider.sql(&count_query).parse().ok().filter(|count| *count < remaining);
            let progress = eventually("the end of another mail or task", poll_progress).await;
            remaining = progress.unwrap_or_else(|_| {
                panic!("a mail or task is stuck; tasks: {}", self.run.provider.sql("SELECT name FROM tasks"))
            });
        }
    }

    /// A mail under the old keys can still be accepted, and so can one under the new keys.
    async fn replace_all_keys(&mut self) {
        let (old, count_retired) =
            (self.choose_letter(false, None).await, "SELECT COUNT(*) FROM retired_identities");
        let before: usize = self.run.provider.sql(count_retired).parse().unwrap();
        self.command(REPLACE_ALL).await;
        let customers: usize = self.run.provider.sql("SELECT COUNT(*) FROM customers").parse().unwrap();
        assert_eq!(self.run.provider.sql(count_retired), (before + customers).to_string());
        let new = self.submit(SENDER, 3, false).await;
        for letter in [old, new] {
            assert!(self.try_to_accept(letter).await, "{:?}", self.record.letters[letter]);
        }
    }

    /// The cluster is lost, and recovered from a backup that lacks half of its log.
    async fn recover(&mut self) {
        let started_at = self.now();
        self.lost_cluster = Some(Box::pin(self.run.provider.recover_cluster()).await);
        for letter in &mut self.record.letters {
            letter.is_undecidable = true;
        }
        self.run.provider.relay.state().greylisted.clear();
        self.restart(0).await;
        self.record.downtimes.push(started_at..self.now());
    }

    async fn lose_hsm(&mut self) {
        let letter = self.choose_letter(false, None).await;
        self.run.provider.connect_hsm(false);
        let started_at = self.now();
        assert!(!self.try_to_accept(letter).await);
        self.run.provider.wait_for_hsm_state(false).await;
        for _ in 0..3 {
            self.run.provider.advance(70).await;
            // Part of the fault: a gateway that wrongly went on renewing its heartbeat would do so now.
            tokio::time::sleep(Duration::from_secs(3)).await;
        }
        self.run.provider.connect_hsm(true);
        self.record.downtimes.push(started_at..self.now());
        self.run.provider.wait_for_hsm_state(true).await;
    }

    fn now(&self) -> Timestamp {
        self.run.provider.now()
    }

    fn random_downtime(&mut self) -> u64 {
        *[OVERNIGHT_SECONDS, OVERNIGHT_SECONDS, 300].choose(&mut self.run.random).unwrap()
    }

    async fn command(&mut self, line: &str) {
        self.record.commands.push((self.now(), line.to_owned()));
        self.run.provider.inner.gateway.succeed(line).await;
    }

    /// Advances all clocks, and records the skipped time as downtime.
    async fn skip_time(&mut self, seconds: u64) {
        let started_at = self.now();
        self.run.provider.advance(seconds).await;
        self.record.downtimes.push(started_at..started_at.plus(Span::from_seconds(seconds)));
        // The servers notice a jump at different moments, which can cost them their leader.
        self.run.provider.inner.cluster.wait_each_ready(0..4).await.unwrap();
    }

    fn kill(&mut self) -> Timestamp {
        self.run.provider.inner.gateway.kill();
        self.record.kills.push(self.now());
        self.now()
    }

    async fn launch(&mut self, killed_at: Timestamp) {
        self.run.provider.inner.gateway.launch();
        self.run.provider.wait_for_recovery().await;
        self.record.downtimes.push(killed_at..self.now());
    }

    async fn restart(&mut self, seconds: u64) {
        let killed_at = self.kill();
        if seconds > 0 {
            self.skip_time(seconds).await;
        }
        self.launch(killed_at).await;
    }

    fn new_recipient(&mut self, is_deferred: bool) -> String {
        self.run.submitted += 1;
        let address = format!("r{:02}@example.net", self.run.submitted);
        self.run.provider.relay.state().greylisted.extend(is_deferred.then(|| address.clone()));
        address
    }

    async fn submit(&mut self, from: &str, days: u32, is_deferred: bool) -> usize {
        let to = self.new_recipient(is_deferred);
        let mail = json!({
            "from": from, "to": to, "subject": "Lease", "text": CONTENT, "days": days, "reminders": ["20h"],
        });
        let authorization =
            if from == SENDER { &self.run.authorization } else { &self.leaving_authorization };
        let options =
            ["-H", authorization, "-H", "Content-Type: application/json", "--data", &mail.to_string()];
        self.record
            .letters
            .push(Letter::new(&serde_json::from_slice(&self.run.call(&options, "").await).unwrap(), false));
        self.record.letters.len() - 1
    }

    /// Returns the open letters that nobody has acted on: those whose invitations the relay defers, or else the others.
    fn candidates(&self, is_deferred: bool, from: Option<&str>) -> Vec<usize> {
        let (soon, state) = (self.now().plus(Span::from_seconds(3600)), self.run.provider.relay.state());
        let is_candidate = |letter: &Letter| {
            let is_touched =
                letter.withdrawn.is_some() || letter.erased_at.is_some() || letter.accept_attempt.is_some();
            !letter.is_lost
                && !letter.is_undecidable
                && !is_touched
                && soon < letter.lifetime.end
                && state.greylisted.contains(&letter.to) == is_deferred
                && from.is_none_or(|from| letter.from == from)
        };
        (0..self.record.letters.len()).filter(|letter| is_candidate(&self.record.letters[*letter])).collect()
    }

    /// Returns a random candidate, or submits a new letter if there is none.
    async fn choose_letter(&mut self, is_deferred: bool, from: Option<&str>) -> usize {
        let letter = match self.candidates(is_deferred, from).into_iter().choose(&mut self.run.random) {
            Some(letter) => letter,
            None => {
                let days = *[1, 3].choose(&mut self.run.random).unwrap();
                self.submit(SENDER, days, is_deferred).await
            }
        };
        if !is_deferred {
            self.run.link(&self.record.letters[letter].to).await;
        }
        letter
    }

    /// Stops deferring a letter's invitation, and waits for it: it must arrive, whatever has happened before.
    async fn release_invitation(&self, letter: usize) {
        let Letter { id, to, .. } = &self.record.letters[letter];
        self.run.provider.relay.state().greylisted.remove(to);
        // Skips a backoff, but leaves a leased task alone.
        let after_leases = self.now().plus(Span::from_seconds(32)).millis();
        self.run.provider.sql(&format!(
            "UPDATE tasks SET due = 0 WHERE name LIKE '%:{id}%' AND failing_since IS NOT NULL AND due > {after_leases}"
        ));
        self.run.link(to).await;
    }

    async fn accept(&mut self) {
        let letter = self.choose_letter(false, None).await;
        assert!(self.try_to_accept(letter).await, "{:?}", self.record.letters[letter]);
    }

    async fn try_to_accept(&mut self, letter: usize) -> bool {
        let to = self.record.letters[letter].to.clone();
        let (status, page) = self.run.answer(&to, &self.run.link(&to).await, None, "accept").await;
        println!("{} {to} accepts: {status}", self.now());
        let has_read = String::from_utf8_lossy(&page).contains(CONTENT);
        self.record.letters[letter].accept_attempt = Some((self.now(), has_read));
        has_read
    }

    async fn withdraw(&mut self, party: Party) {
        let is_deferred = self.run.random.random_bool(0.7);
        let letter = self.choose_letter(is_deferred, (party == Party::Sender).then_some(SENDER)).await;
        self.withdraw_letter(letter, party).await;
    }

    async fn withdraw_letter(&mut self, letter: usize, party: Party) {
        let Letter { id, to, .. } = self.record.letters[letter].clone();
        println!("{} {party:?} withdraws for {to}", self.now());
        match party {
            Party::Sender => {
                _ = self
                    .run
                    .call(&["-H", &self.run.authorization, "--data", ""], &format!("/{id}/withdraw"))
                    .await
            }
            Party::Provider => self.command(&format!("mail withdraw {id}")).await,
        }
        let stage = format!("SELECT stage FROM mails WHERE id = '{id}'");
        eventually("the stage `withdrawn`", async || {
            (self.run.provider.sql(&stage) == "withdrawn").then_some(())
        })
        .await
        .unwrap();
        self.record.letters[letter].withdrawn = Some((self.now(), party));
        self.run.provider.relay.state().greylisted.remove(&to);
    }

    async fn erase(&mut self, letter: usize) {
        let to = &self.record.letters[letter].to.clone();
        println!("{} {to} is erased", self.now());
        self.command(&format!("customer remove --force --yes {to}")).await;
        self.run.provider.relay.state().greylisted.remove(to);
    }
}
