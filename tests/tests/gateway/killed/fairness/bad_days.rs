//! Draws several things that befall a provider while invitations wait for its relay, and keeps a [`Record`] of them.

mod batches;
mod mailings;
mod restores;
mod services;

use std::time::Duration;

use fairpost::{Span, Timestamp};
use fairpost_fixtures::clamd::Clamd;
use fairpost_tests::postfix::reserve_ports;
use fairpost_tests::{Cluster, eventually};
use rand::seq::{IteratorRandom as _, SliceRandom as _};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use super::record::{Letter, Party, Record};
use super::{CONTENT, Run, SECONDS, SENDER, authorize, number, seeds};
use crate::killed::faults::curl;

/// The actions' names, separated by commas, in place of the draw.
const CHOSEN: &str = "FAIRPOST_FAIRNESS_ACTIONS";
const PER_SEED: usize = 5;
const REPLACE_ALL: &str = "customer replace --all";
/// The sender whose account is closed.
pub(super) const LEAVER: &str = "carl@example.com";
const LEAVERS_PORTAL: &str = "domains.'example.com'.code = true";
const CLOCK_OFFSET_SECONDS: u64 = 150;
pub(super) const LOWER_DAYS: u64 = 5;
/// Longer than some letters' deadlines, and shorter than others'.
const OVERNIGHT: u64 = 25 * 3600;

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
/// Without a duration, the seed only orders these.
const QUICK: &[Action] = &[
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
async fn statements_agree_with_what_happened() {
    for seed in seeds() {
        let actions = draw(seed);
        println!("{actions:?}");
        let mut day = Box::pin(Day::begin(seed, actions.contains(&Action::LostHsm))).await;
        for (place, action) in actions.iter().enumerate() {
            // The next restore undoes some of the actions before it.
            let next = actions[place..].iter().position(|later| later.is_restore());
            if let Some(distance) = next.filter(|_| day.backup.is_none())
                && day.run.random.gen_range(0..=distance) == 0
            {
                Box::pin(day.back_up(actions[place + distance] != Action::RestoreWithOtherTools)).await;
            }
            println!("{} {action:?}", day.now());
            Box::pin(day.act(*action)).await;
            day.expect_one_mail_for_each_recipient();
            day.try_invitations(&day.record.stopped).await;
            Box::pin(day.go_on()).await;
        }
        Box::pin(day.end()).await;
        let findings = Box::pin(super::judge::findings(&day.run.provider, &day.record)).await;
        assert!(findings.is_empty(), "seed {seed}, {actions:?}:\n{}", findings.join("\n"));
    }
}

fn draw(seed: u64) -> Vec<Action> {
    if let Ok(names) = std::env::var(CHOSEN) {
        let find = |name| *ACTIONS.iter().find(|action| format!("{action:?}") == name).expect(name);
        return names.split(',').map(find).collect();
    }
    let mut actions = if number(SECONDS).is_some() { ACTIONS } else { QUICK }.to_vec();
    actions.shuffle(&mut ChaCha8Rng::seed_from_u64(!seed));
    // `replace_ca` knows only the first cluster, and no HSM.
    if actions.iter().take(PER_SEED).any(|action| *action == Action::Theft) {
        actions.retain(|action| !matches!(action, Action::RecoveryWithGap | Action::LostHsm));
    }
    actions.truncate(if number(SECONDS).is_some() { PER_SEED } else { QUICK.len() });
    // The operators' commands run on the real clock, and so before it is advanced.
    actions.sort_by_key(|action| !matches!(action, Action::RecoveryWithGap | Action::Theft));
    actions
}

impl Action {
    const fn is_restore(self) -> bool {
        matches!(self, Self::Restore | Self::RestoreWithOtherTools | Self::Theft)
    }
}

struct Day {
    run: Run,
    record: Record,
    portal: String,
    leavers_authorization: String,
    /// When the next restore's backup was taken, and how many letters it has.
    backup: Option<(Timestamp, usize)>,
    /// Its directory has the trust file and the CA that the gateway is configured with.
    lost_cluster: Option<Cluster>,
    clamd: Option<Clamd>,
    /// The URL and the recipients of the mailing that no clerk has stopped.
    mailing: Option<(String, Vec<String>)>,
    _port: std::net::TcpListener,
}

impl Day {
    async fn begin(seed: u64, has_hsm: bool) -> Self {
        let run = Box::pin(Run::start(seed, has_hsm)).await;
        let (base, reserved) = reserve_ports(1).unwrap();
        let (portal, site) = (format!("127.0.0.1:{}", base + 1), &run.provider.site);
        let table = format!(
            "[portal]\nlisten = '{portal}'\nurl = 'http://{portal}'\ndomains.'example.org'.code = true"
        );
        site.edit("[api]", &format!("{table}\n{LEAVERS_PORTAL}\n[api]"));
        let leavers_authorization = authorize(&run.provider, "example.com").await;
        let portal = format!("http://{portal}");
        let mut day = Self {
            run,
            record: Record::default(),
            portal,
            leavers_authorization,
            backup: None,
            lost_cluster: None,
            clamd: None,
            mailing: None,
            _port: reserved,
        };
        day.restart(0).await;
        for (from, days, is_waiting) in
            [(SENDER, 1, false), (SENDER, 1, true), (SENDER, 3, true), (LEAVER, 3, false), (LEAVER, 1, true)]
        {
            day.submit(from, days, is_waiting).await;
        }
        day
    }

    async fn act(&mut self, action: Action) {
        match action {
            Action::Restore => Box::pin(self.restore(true)).await,
            Action::RestoreWithOtherTools => Box::pin(self.restore(false)).await,
            Action::EraseRecipient => {
                for is_waiting in [false, true] {
                    let letter = self.choose(is_waiting, None).await;
                    self.erase(letter).await;
                    self.record.letters[letter].erased = Some(self.now());
                }
            }
            Action::ProviderWithdraws => self.withdraw(Party::Provider).await,
            Action::CloseCustomer => {
                Box::pin(self.abandon_mailing(LEAVER, async |_| {})).await;
                self.run.provider.site.edit(LEAVERS_PORTAL, "");
                self.run.provider.reload("['example.org', 'example.com']", "['example.org']", 0).await;
                self.command("customer close example.com").await;
                self.record.closed = Some(self.now());
            }
            Action::LowerRetention => {
                self.run.provider.site.edit("\ndomain =", &format!("\nkeep_days = {LOWER_DAYS}\ndomain ="));
                self.restart(0).await;
                self.record.lowered = Some(self.now());
                self.accept().await;
            }
            Action::SlowRelay => self.run.provider.relay.state().delay = Duration::from_millis(700),
            Action::ThrottlingRelay => self.run.provider.relay.state().throttled = 3,
            Action::LostHsm => Box::pin(self.lose_hsm()).await,
            Action::RecoveryWithGap => Box::pin(self.recover()).await,
            Action::ReplaceAllKeys => Box::pin(self.replace_all_keys()).await,
            Action::Theft => Box::pin(self.end_theft()).await,
            Action::ClockAhead => {
                let letter = self.choose(false, None).await;
                self.run.provider.advance_gateway(CLOCK_OFFSET_SECONDS);
                self.withdraw_letter(letter, Party::Provider).await;
                // The journal has the database's time, which on SQLite is the gateway's.
                if !self.run.provider.has_postgres() {
                    let (at, _) = self.record.commands.last_mut().unwrap();
                    *at = at.plus(Span::from_seconds(CLOCK_OFFSET_SECONDS));
                }
                self.skip(CLOCK_OFFSET_SECONDS).await;
            }
            Action::Killed => {
                // At the worst moment: the relay has an invitation, and has not said so.
                let letter = self.choose(true, None).await;
                self.run.provider.relay.state().unconfirmed = Some(self.record.letters[letter].to.clone());
                self.release(letter).await;
                let seconds = self.draw_downtime();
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

    /// One thing that happens on any day.
    async fn go_on(&mut self) {
        match self.run.random.gen_range(0..4) {
            0 => self.accept().await,
            1 => self.withdraw(Party::Sender).await,
            _ => {
                let letter = self.choose(true, None).await;
                self.release(letter).await;
            }
        }
    }

    /// The relay takes the waiting invitations, except the first, and all deadlines pass.
    async fn end(&mut self) {
        for letter in self.candidates(true, None).into_iter().skip(1) {
            self.release(letter).await;
        }
        self.skip(4 * 86_400).await;
        self.run.provider.relay.state().greylisted.clear();
        self.run.provider.next_heartbeat().await;
        self.drain("name NOT LIKE 'summary:%'").await;
        // A mailing's summary waits for further outcomes.
        self.skip(3600).await;
        self.drain("1 = 1").await;
        self.read_again().await;
    }

    async fn read_again(&mut self) {
        for Letter { id, to, .. } in self.record.letters.iter().filter(|letter| letter.erased.is_none()) {
            if self.run.provider.sql(&format!("SELECT stage FROM mails WHERE id = '{id}' AND archived = 0"))
                == "accepted"
            {
                let link = self.run.link(to).await;
                let form = format!("code={}", self.run.code(to, &link).await.unwrap());
                let [accept, certificate] = ["accept", "certificate"].map(|page| format!("{link}/{page}"));
                let (status, pages) =
                    curl(&["--data", &form, &accept, "--next", "-sb", "", &certificate]).await;
                let has_read =
                    [CONTENT, "%PDF"].iter().all(|part| String::from_utf8_lossy(&pages).contains(part));
                self.record.locked_out.extend((!has_read).then(|| (to.clone(), status)));
            }
        }
    }

    /// Waits for the end of every mail, and of these tasks. Only standing still fails, however slow the machine is.
    async fn drain(&self, tasks: &str) {
        let open = "SELECT COUNT(*) FROM mails WHERE decided IS NULL AND undecidable IS NULL";
        // The gateway keeps asking for an undecidable mail, also with a withdrawal that was queued.
        let polls = "SELECT 'follow:' || id FROM mails WHERE undecidable IS NOT NULL \
                     UNION SELECT 'withdraw:' || id FROM mails WHERE undecidable IS NOT NULL";
        let count = format!(
            "SELECT (SELECT COUNT(*) FROM tasks WHERE {tasks} AND name NOT IN ({polls})) + 10 * ({open})"
        );
        let mut left = usize::MAX;
        while left > 0 {
            let fewer = async || self.run.provider.sql(&count).parse().ok().filter(|now| *now < left);
            let fewer = eventually("the end of every mail and task", fewer).await;
            left =
                fewer.unwrap_or_else(|_| panic!("{} stays", self.run.provider.sql("SELECT name FROM tasks")));
        }
    }

    /// A mail under the old keys can still be accepted, and so can one under the new keys.
    async fn replace_all_keys(&mut self) {
        let (old, kept) = (self.choose(false, None).await, "SELECT COUNT(*) FROM retired_identities");
        let before: usize = self.run.provider.sql(kept).parse().unwrap();
        self.command(REPLACE_ALL).await;
        let customers: usize = self.run.provider.sql("SELECT COUNT(*) FROM customers").parse().unwrap();
        assert_eq!(self.run.provider.sql(kept), (before + customers).to_string());
        let new = self.submit(SENDER, 3, false).await;
        for letter in [old, new] {
            assert!(self.try_to_accept(letter).await, "{:?}", self.record.letters[letter]);
        }
    }

    /// The cluster is lost, and recovered from a backup that lacks half of its log.
    async fn recover(&mut self) {
        let began = self.now();
        self.lost_cluster = Some(Box::pin(self.run.provider.recover_cluster()).await);
        for letter in &mut self.record.letters {
            letter.is_undecidable = true;
        }
        self.run.provider.relay.state().greylisted.clear();
        self.restart(0).await;
        self.record.down.push(began..self.now());
    }

    async fn lose_hsm(&mut self) {
        let letter = self.choose(false, None).await;
        self.run.provider.connect_hsm(false);
        let began = self.now();
        assert!(!self.try_to_accept(letter).await);
        self.run.provider.wait_for_hsm_state(false).await;
        for _ in 0..3 {
            self.run.provider.advance(70).await;
            // Part of the fault: a gateway that wrongly went on renewing its heartbeat would do so now.
            tokio::time::sleep(Duration::from_secs(3)).await;
        }
        self.run.provider.connect_hsm(true);
        self.record.down.push(began..self.now());
        self.run.provider.wait_for_hsm_state(true).await;
    }

    fn now(&self) -> Timestamp {
        self.run.provider.now()
    }

    fn draw_downtime(&mut self) -> u64 {
        *[OVERNIGHT, OVERNIGHT, 300].choose(&mut self.run.random).unwrap()
    }

    async fn command(&mut self, line: &str) {
        self.record.commands.push((self.now(), line.to_owned()));
        self.run.provider.site.gateway.succeed(line).await;
    }

    async fn skip(&mut self, seconds: u64) {
        let began = self.now();
        self.run.provider.advance(seconds).await;
        self.record.down.push(began..began.plus(Span::from_seconds(seconds)));
        // The servers notice a jump at different moments, which can cost them their leader.
        for node in 0..4 {
            self.run.provider.site.cluster.wait_ready(node).await.unwrap();
        }
    }

    fn kill(&mut self) -> Timestamp {
        self.run.provider.site.gateway.kill();
        self.record.kills.push(self.now());
        self.now()
    }

    async fn launch(&mut self, killed: Timestamp) {
        self.run.provider.site.gateway.launch();
        self.run.provider.wait_for_recovery().await;
        self.record.down.push(killed..self.now());
    }

    async fn restart(&mut self, seconds: u64) {
        let killed = self.kill();
        if seconds > 0 {
            self.skip(seconds).await;
        }
        self.launch(killed).await;
    }

    fn new_recipient(&mut self, is_waiting: bool) -> String {
        self.run.submitted += 1;
        let address = format!("r{:02}@example.net", self.run.submitted);
        self.run.provider.relay.state().greylisted.extend(is_waiting.then(|| address.clone()));
        address
    }

    async fn submit(&mut self, from: &str, days: u32, is_waiting: bool) -> usize {
        let to = self.new_recipient(is_waiting);
        let mail = json!({
            "from": from, "to": to, "subject": "Lease", "text": CONTENT, "days": days, "reminders": ["20h"],
        });
        let authorization =
            if from == SENDER { &self.run.authorization } else { &self.leavers_authorization };
        let options =
            ["-H", authorization, "-H", "Content-Type: application/json", "--data", &mail.to_string()];
        self.record
            .letters
            .push(Letter::new(&serde_json::from_slice(&self.run.call(&options, "").await).unwrap(), false));
        self.record.letters.len() - 1
    }

    /// The open letters that nobody has acted on, and whose invitations the relay defers or does not.
    fn candidates(&self, is_waiting: bool, from: Option<&str>) -> Vec<usize> {
        let (soon, state) = (self.now().plus(Span::from_seconds(3600)), self.run.provider.relay.state());
        let fits = |letter: &Letter| {
            let is_touched = letter.withdrawn.is_some() || letter.erased.is_some() || letter.tried.is_some();
            !letter.is_lost
                && !letter.is_undecidable
                && !is_touched
                && soon < letter.life.end
                && state.greylisted.contains(&letter.to) == is_waiting
                && from.is_none_or(|from| letter.from == from)
        };
        (0..self.record.letters.len()).filter(|letter| fits(&self.record.letters[*letter])).collect()
    }

    /// One of those, or else a new one.
    async fn choose(&mut self, is_waiting: bool, from: Option<&str>) -> usize {
        let letter = match self.candidates(is_waiting, from).into_iter().choose(&mut self.run.random) {
            Some(letter) => letter,
            None => {
                let days = *[1, 3].choose(&mut self.run.random).unwrap();
                self.submit(SENDER, days, is_waiting).await
            }
        };
        if !is_waiting {
            self.run.link(&self.record.letters[letter].to).await;
        }
        letter
    }

    /// An open letter must get its invitation once the relay takes it, whatever has happened.
    async fn release(&self, letter: usize) {
        let Letter { id, to, .. } = &self.record.letters[letter];
        self.run.provider.relay.state().greylisted.remove(to);
        // It skips a backoff, but no lease.
        let later = self.now().plus(Span::from_seconds(32)).millis();
        self.run.provider.sql(&format!(
            "UPDATE tasks SET due = 0 WHERE name LIKE '%:{id}%' AND failing_since IS NOT NULL AND due > {later}"
        ));
        self.run.link(to).await;
    }

    async fn accept(&mut self) {
        let letter = self.choose(false, None).await;
        assert!(self.try_to_accept(letter).await, "{:?}", self.record.letters[letter]);
    }

    async fn try_to_accept(&mut self, letter: usize) -> bool {
        let to = self.record.letters[letter].to.clone();
        let (status, page) = self.run.answer(&to, &self.run.link(&to).await, None, "accept").await;
        println!("{} {to} accepts: {status}", self.now());
        let has_read = String::from_utf8_lossy(&page).contains(CONTENT);
        self.record.letters[letter].tried = Some((self.now(), has_read));
        has_read
    }

    async fn withdraw(&mut self, party: Party) {
        let is_waiting = self.run.random.gen_bool(0.7);
        let letter = self.choose(is_waiting, (party == Party::Sender).then_some(SENDER)).await;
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
        eventually("a withdrawal", async || (self.run.provider.sql(&stage) == "withdrawn").then_some(()))
            .await
            .unwrap();
        self.record.letters[letter].withdrawn = Some((self.now(), party));
        self.run.provider.relay.state().greylisted.remove(&to);
    }

    async fn erase(&mut self, letter: usize) {
        let to = &self.record.letters[letter].to.clone();
        println!("{} {to} is erased", self.now());
        self.command(&format!("customer remove --force {to}")).await;
        self.run.provider.relay.state().greylisted.remove(to);
    }
}
