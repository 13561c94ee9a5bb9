//! Tests that the evidence is fair to recipients who try once in a browser, while the provider fails at random,
//! and fair to senders while it does not.

mod bad_days;
mod judge;
mod mailing;
mod record;

use std::fs;
use std::time::{Duration, Instant};

use fairpost::Timestamp;
use fairpost_tests::eventually;
use futures::future::join_all;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::faults::{Fault, FaultyProvider, Harmless, curl};
use super::{SEED_VARIABLE, SENDER};
use crate::letters::pdf_text;

/// The environment variable for how long new seeds are started, each with every kind of fault.
const DURATION_VARIABLE: &str = "FAIRPOST_FAIRNESS_SECONDS";
/// The environment variable for the distance between seeds. With 2, all use the same kind of database.
const STEP_VARIABLE: &str = "FAIRPOST_FAIRNESS_STEP";
/// The rounds of the single seed that runs if no duration is set. A fault of the relay or the cluster would take a
/// minute of probes.
const QUICK_ROUNDS: [Round; 3] =
    [Round::Fault(Fault::Unmounted), Round::Fault(Fault::Killed), Round::Harmless(Harmless::SecondGone)];
const RECIPIENTS_PER_FAULT: usize = 5;
/// How long a recipient waits for a page or a code.
const RECIPIENT_TIMEOUT: Duration = Duration::from_secs(8);
const CONTENT: &str = "The lease ends.";

#[derive(Clone, Copy)]
enum Round {
    Fault(Fault),
    Harmless(Harmless),
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long"]
async fn failures_are_charged_to_neither_party() {
    for seed in seeds() {
        let mut run = Box::pin(FairnessRun::start(seed, false)).await;
        let all = Fault::ALL.map(Round::Fault).into_iter().chain(Harmless::ALL.map(Round::Harmless));
        let mut rounds =
            if env_number(DURATION_VARIABLE).is_some() { all.collect() } else { QUICK_ROUNDS.to_vec() };
        rounds.shuffle(&mut run.random);
        for round in rounds {
            match round {
                Round::Fault(fault) => Box::pin(run.fault_round(fault)).await,
                Round::Harmless(condition) => Box::pin(run.harmless_round(condition)).await,
            }
            assert!(run.provider.has_archive(), "the archive was erased");
        }
        Box::pin(run.check_all_mails()).await;
    }
}

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Yields one seed, and further ones until the duration in the environment has passed.
fn seeds() -> impl Iterator<Item = u64> {
    let (started_at, duration) =
        (Instant::now(), Duration::from_secs(env_number(DURATION_VARIABLE).unwrap_or(0)));
    let first = env_number(SEED_VARIABLE).unwrap_or_else(|| rand::random::<u32>().into());
    (first..)
        .step_by(env_number(STEP_VARIABLE).unwrap_or(1) as usize)
        .take_while(move |seed| *seed == first || started_at.elapsed() < duration)
        .inspect(|seed| {
            println!("{SEED_VARIABLE}={seed}, on {}", if seed % 2 == 1 { "PostgreSQL" } else { "SQLite" })
        })
}

/// One seed's provider, and what the test has done to it.
struct FairnessRun {
    provider: FaultyProvider,
    random: ChaCha8Rng,
    authorization: String,
    submitted: usize,
    /// The recipients whose mails were withdrawn before they answered.
    withdrawn: Vec<String>,
    /// The faults that lasted longer than a restart, each with a time in its middle.
    outages: Vec<(Fault, Timestamp)>,
    /// The conditions under which recipients could answer, each with its start and end.
    harmless: Vec<(Harmless, Timestamp, Timestamp)>,
}

impl FairnessRun {
    async fn start(seed: u64, has_hsm: bool) -> Self {
        let provider = FaultyProvider::start(seed % 2 == 1, has_hsm).await;
        let (random, authorization) =
            (ChaCha8Rng::seed_from_u64(seed), authorize(&provider, "example.org").await);
        Self {
            provider,
            random,
            authorization,
            submitted: 0,
            withdrawn: Vec::new(),
            outages: Vec::new(),
            harmless: Vec::new(),
        }
    }

    async fn fault_round(&mut self, fault: Fault) {
        let is_long = self.outages.is_empty() || self.random.random_bool(0.6);
        let mut plans = Vec::new();
        for address in self.submit(RECIPIENTS_PER_FAULT + 1).await {
            let link = self.link(&address).await;
            let code = if self.random.random_bool(0.7) {
                self.request_code(&address, &link).await.ok()
            } else {
                None
            };
            let action = if self.random.random_bool(0.8) { "accept" } else { "refuse" };
            plans.push((
                address,
                link,
                code,
                action,
                Duration::from_millis(self.random.random_range(0..2000)),
            ));
        }
        self.queue_delayed_withdrawal(&plans[0].0);
        self.damage_random_file();
        // This mail is in flight when the fault begins, and nobody answers it.
        self.submit(1).await;
        let pause = Duration::from_millis(self.random.random_range(0..1500));
        let visits = plans.iter().map(async |(address, link, code, action, pause)| {
            sleep(*pause).await;
            timeout(RECIPIENT_TIMEOUT, self.answer(address, link, code.clone(), action))
                .await
                .unwrap_or_default()
                .0
        });
        let inject_fault = async {
            sleep(pause).await;
            self.provider.inject(fault)
        };
        let (statuses, fault_guard) = tokio::join!(join_all(visits), inject_fault);
        println!(
            "{} {fault:?}, long: {is_long}; the recipients from {} on got {statuses:?}",
            self.provider.now(),
            plans[0].0
        );
        if fault == Fault::ClusterAndKilled {
            self.provider.inner.gateway.kill();
        }
        if is_long {
            self.provider.wait_until_noticed(fault).await;
            self.provider.advance(100).await;
            self.outages.push((fault, self.provider.now()));
            // Part of the fault: a gateway that wrongly went on renewing its heartbeat would do so now.
            sleep(Duration::from_secs(4)).await;
            self.provider.advance(100).await;
        }
        self.provider.heal(fault, fault_guard).await;
        for ((address, ..), _) in plans.iter().zip(statuses).filter(|(_, status)| *status >= 500) {
            let is_recorded = async || {
                let mail = self.mails(&format!("&to={address}")).await.remove(0);
                let is_obstacle = |entry: &Value| entry["problem"] == true && entry["type"] != "outage";
                (mail["stage"] != "sent" || self.timeline(&mail).await.iter().any(is_obstacle)).then_some(())
            };
            eventually(&format!("an obstacle for {address}"), is_recorded).await.unwrap();
        }
    }

    async fn harmless_round(&mut self, condition: Harmless) {
        self.provider.wait_for_heartbeat().await;
        let started_at = self.provider.now();
        println!("{started_at} {condition:?}");
        // After this mail the sender has an identity, so that later mails need no CA.
        let silent_recipient = self.submit(1).await.remove(0);
        self.link(&silent_recipient).await;
        let second = self.provider.begin_harmless(condition).await;
        let addresses = self.submit(RECIPIENTS_PER_FAULT).await;
        self.provider.outlast_a_restart(condition).await;
        for address in &addresses {
            let (status, page) = self.answer(address, &self.link(address).await, None, "accept").await;
            assert!(
                String::from_utf8_lossy(&page).contains(CONTENT),
                "{address} can't read the mail: status {status}"
            );
        }
        self.harmless.push((condition, started_at, self.provider.now()));
        drop(second);
        self.provider.end_harmless(condition).await;
        // The next outage begins with the last heartbeat.
        self.provider.wait_for_heartbeat().await;
        self.assert_no_outage_while_harmless(
            &self.timeline(&self.mails(&format!("&to={silent_recipient}")).await[0]).await,
        );
    }

    fn assert_no_outage_while_harmless(&self, timeline: &[Value]) {
        for entry in timeline.iter().filter(|entry| entry["type"] == "outage") {
            let mut times = text(&entry["detail"]).split(['/', ' ']);
            let (from, until) = times.next().zip(times.next()).unwrap();
            for (condition, started_at, ended_at) in &self.harmless {
                let is_disjoint =
                    until[..19] <= started_at.to_string()[..19] || from[..19] >= ended_at.to_string()[..19];
                assert!(
                    is_disjoint,
                    "{entry} is stated for {condition:?}, from {started_at} until {ended_at}"
                );
            }
        }
    }

    fn queue_delayed_withdrawal(&mut self, address: &str) {
        self.provider.sql(&format!(
            "INSERT INTO tasks (name, due, tries, awaited) SELECT 'withdraw:' || id, expires, 0, 1 FROM mails \
             WHERE recipient = '{address}'"
        ));
        self.withdrawn.push(address.to_owned());
    }

    fn damage_random_file(&mut self) {
        let kind =
            *["sealed", "sealed", "openings", "proofs", "certificates"].choose(&mut self.random).unwrap();
        let files = fs::read_dir(self.provider.data_path("files").join(kind)).into_iter().flatten().flatten();
        let files: Vec<_> = files.filter(|file| matches!(file.file_name().len(), 64 | 68)).collect();
        let (choice, is_removed) = (self.random.random_range(0..=usize::MAX), self.random.random::<bool>());
        let Some(path) = files.get(choice % files.len().max(1)).map(fs::DirEntry::path) else { return };
        println!("{} is {}", path.display(), if is_removed { "removed" } else { "cut" });
        let bytes = fs::read(&path).unwrap();
        if is_removed { fs::remove_file(path) } else { fs::write(path, &bytes[..bytes.len() / 2]) }.unwrap();
    }

    async fn check_all_mails(&mut self) {
        let are_all_listed = async || (self.mails("").await.len() == self.submitted).then_some(());
        eventually("all submitted mails in the API's list", are_all_listed).await.unwrap();
        self.provider.advance(4 * 86_400).await;
        // Each decided mail restarts the timeout, so that a slow machine does not fail the test.
        let mut open_count = usize::MAX;
        while open_count > 0 {
            let fewer_open = async || {
                let mails = self.mails("").await;
                Some(mails.iter().filter(|mail| mail["decided"].is_null()).count())
                    .filter(|count| *count < open_count)
            };
            open_count = eventually("the next mail's verdict", fewer_open).await.unwrap();
        }
        let mut stages = std::collections::BTreeMap::<_, usize>::new();
        for mail in self.mails("").await {
            *stages.entry(text(&mail["stage"]).to_owned()).or_default() += 1;
            self.check_outages(&mail).await;
            self.wait_for_mail(SENDER, &[text(&mail["to"]), "certificate.pdf"]).await;
            match text(&mail["stage"]) {
                stage if self.withdrawn.iter().any(|address| mail["to"] == **address) => {
                    assert!(
                        matches!(stage, "withdrawn" | "expired"),
                        "an answer overtook the withdrawal: {mail}"
                    );
                }
                "accepted" => self.check_delivery(&mail).await,
                "expired" | "refused" => {}
                _ => panic!("no fault may withdraw a mail: {mail}"),
            }
        }
        self.provider.inner.gateway.wait_idle().await;
        println!("{stages:?}");
    }

    /// The jump to the deadline is an outage too, so each fault's outage is identified by its time.
    async fn check_outages(&self, mail: &Value) {
        let (timeline, mut expected) = (self.timeline(mail).await, Vec::new());
        self.assert_no_outage_while_harmless(&timeline);
        for (fault, at) in &self.outages {
            let at = at.to_string();
            let cause = match fault {
                Fault::Relay => "mail server",
                Fault::Cluster => "cluster",
                _ => "",
            };
            let covers = |entry: &&Value| {
                let (from, until) = text(&entry["detail"]).split_once('/').unwrap_or_default();
                entry["type"] == "outage" && (from..until).contains(&at.as_str()) && until.contains(cause)
            };
            if (text(&mail["created"])..text(&mail["decided"])).contains(&at.as_str()) {
                let outage_entry = timeline.iter().find(covers);
                let outage_entry = outage_entry
                    .unwrap_or_else(|| panic!("{fault:?} at {at} is not in {timeline:?} of {mail}"));
                expected.push(format!("{} Service outage", &text(&outage_entry["timestamp"])[11..19]));
            }
        }
        if mail["stage"] == "expired" {
            expected.push("The provider states that its service had an outage".to_owned());
            let has_chosen = timeline.iter().any(|entry| text(&entry["type"]).starts_with("chose_to"));
            expected.extend(has_chosen.then(|| "this answer was not completed".to_owned()));
        }
        self.assert_certificate_contains(mail, &expected).await;
    }

    async fn check_delivery(&self, mail: &Value) {
        let address = text(&mail["to"]);
        let link = self.link(address).await;
        self.wait_for_mail(address, &["You have accepted", &link]).await;
        let (status, page) = self.answer(address, &link, None, "accept").await;
        if !String::from_utf8_lossy(&page).contains(CONTENT) {
            println!("{address} can't read his mail: {status}");
            self.assert_certificate_contains(mail, &["The accepted mail could not be shown".to_owned()])
                .await;
            let has_read = self.timeline(mail).await.iter().any(|entry| entry["type"] == "displayed");
            let statement = if has_read {
                "The accepted mail was shown"
            } else {
                "kept it from showing the accepted mail"
            };
            self.assert_certificate_contains(mail, &[statement.to_owned()]).await;
        }
    }

    async fn assert_certificate_contains(&self, mail: &Value, parts: &[String]) {
        let (file, mut certificate_text) = (tempfile::NamedTempFile::new().unwrap(), String::new());
        let has_all_parts = async || {
            fs::write(&file, self.get(&format!("/{}/certificate", text(&mail["id"]))).await).unwrap();
            certificate_text = pdf_text(file.path());
            parts.iter().all(|part| certificate_text.contains(part)).then_some(())
        };
        assert!(
            eventually("the expected statements on the certificate", has_all_parts).await.is_ok(),
            "{parts:?} of {mail}: {certificate_text}"
        );
        if let Ok(directory) = std::env::var("FAIRPOST_KEEP_PDFS") {
            fs::copy(&file, format!("{directory}/{}-{}.pdf", text(&mail["stage"]), text(&mail["to"])))
                .unwrap();
        }
    }

    /// Sends one mail to `count` new recipients, and returns their addresses.
    async fn submit(&mut self, count: usize) -> Vec<String> {
        let first = self.submitted;
        self.submitted += count;
        let recipients: Vec<_> =
            (first..self.submitted).map(|number| format!("r{number}@example.net")).collect();
        let mail = format!(
            "From: {SENDER}\r\nSubject: Lease\r\nMessage-ID: <{first}@example.org>\r\n\r\n{CONTENT}\r\n"
        );
        let to: Vec<_> = recipients.iter().map(String::as_str).collect();
        self.provider.inner.postfix.submit(SENDER, &to, &mail).await.unwrap();
        recipients
    }

    async fn wait_for_mail(&self, address: &str, parts: &[&str]) -> String {
        let find_mail = async || {
            let mails = self.provider.inner.postfix.mailbox(address).into_iter();
            let mut unfolded = mails.map(|mail| mail.replace("=\r\n", "").replace("=\n", ""));
            unfolded.find(|mail| parts.iter().all(|part| mail.contains(part)))
        };
        eventually(&format!("a mail to {address} with {parts:?}"), find_mail).await.unwrap()
    }

    async fn link(&self, address: &str) -> String {
        let mail = self.wait_for_mail(address, &["/m/", "message.fairpost"]).await;
        mail.split_whitespace()
            .find(|word| word.starts_with("http") && word.contains("/m/"))
            .unwrap()
            .to_owned()
    }

    /// Requests a one-time code. Returns it, or the status of the error page.
    async fn request_code(&self, address: &str, link: &str) -> Result<String, u16> {
        let mailbox = || self.provider.inner.postfix.mailbox(address);
        let earlier = mailbox();
        match curl(&["--data", "", &format!("{link}/code")]).await.0 {
            200 => {}
            status => return Err(status),
        }
        let find_new_mail =
            async || mailbox().into_iter().find(|mail| mail.contains("Your code") && !earlier.contains(mail));
        let mail = eventually("the mail with a new one-time code", find_new_mail).await.unwrap();
        let mut words = mail.split_once("Your code:").unwrap().1.split_whitespace();
        Ok(words.next().unwrap().to_owned())
    }

    async fn answer(&self, address: &str, link: &str, code: Option<String>, action: &str) -> (u16, Vec<u8>) {
        let code = if let Some(code) = code { Ok(code) } else { self.request_code(address, link).await };
        match code {
            Ok(code) => {
                curl(&["--data", &format!("code={code}&sure=yes"), &format!("{link}/{action}")]).await
            }
            Err(status) => (status, Vec::new()),
        }
    }

    async fn get(&self, path: &str) -> Vec<u8> {
        self.call(&["-H", &self.authorization], path).await
    }

    async fn call(&self, options: &[&str], path: &str) -> Vec<u8> {
        let url = format!("http://{}/v1/mails{path}", self.provider.inner.postfix.ports.spare[3]);
        // The API limits the rate of requests.
        let unthrottled_response =
            async || Some(curl(&[options, &[&url]].concat()).await).filter(|(status, _)| *status != 429);
        let (status, body) =
            eventually(&format!("a response from {url} that is not 429"), unthrottled_response)
                .await
                .unwrap();
        assert_eq!(status / 100, 2, "{url}: {}", String::from_utf8_lossy(&body));
        body
    }

    async fn list(&self, path: &str, key: &str) -> Vec<Value> {
        serde_json::from_slice::<Value>(&self.get(path).await).unwrap()[key]
            .as_array()
            .cloned()
            .unwrap_or_default()
    }

    async fn mails(&self, filter: &str) -> Vec<Value> {
        self.list(&format!("?limit=100{filter}"), "mails").await
    }

    async fn timeline(&self, mail: &Value) -> Vec<Value> {
        self.list(&format!("/{}", text(&mail["id"])), "timeline").await
    }
}

/// Creates an API key, and returns the `Authorization` header with it.
async fn authorize(provider: &FaultyProvider, domain: &str) -> String {
    let key = provider.inner.gateway.succeed(&format!("api-key new --name test {domain}")).await;
    format!("Authorization: Bearer {}", key.trim())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
