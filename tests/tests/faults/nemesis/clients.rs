//! The nemesis test's workload: senders and recipients, and the history in which they record their operations.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use fairpost::client::{Client, ContentDisclosure, Error, Options, Outcome};
use fairpost::identity::Identity;
use fairpost::{Card, SealedMail, seal};
use fairpost_proto::ids::{ExchangeId, Protocol, Span, Verdict};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify;
use fairpost_tests::history::{Answer, Event};
use fairpost_tests::{Cluster, certified_identity};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::progress::{Progress, increment};

/// Records the history of all clients' operations.
pub(super) struct Recorder {
    trust: Trust,
    started_at: Instant,
    events: Mutex<Vec<Event>>,
    /// Every exchange that was started, for the final reads.
    pub(super) started: Mutex<BTreeMap<ExchangeId, Arc<StartedExchange>>>,
    /// The counters for the progress reports.
    pub(super) progress: Arc<Progress>,
}

pub(super) struct StartedExchange {
    pub sealed: Vec<u8>,
    pub sender: Arc<Identity>,
    pub recipient: Arc<Identity>,
    /// The first operation that the client requested.
    pub operation: &'static str,
}

impl Recorder {
    pub(super) fn new(trust: Trust, progress: Arc<Progress>) -> Self {
        Self {
            trust,
            started_at: Instant::now(),
            events: Mutex::default(),
            started: Mutex::default(),
            progress,
        }
    }

    /// Milliseconds since the history began.
    pub(super) fn elapsed_millis(&self) -> u128 {
        self.started_at.elapsed().as_millis()
    }

    pub(super) fn events(&self) -> Vec<Event> {
        self.events.lock().unwrap().clone()
    }

    /// Verifies `token` with the cluster's public key, and returns the result as an answer for the history.
    pub(super) fn verify_token(&self, exchange: ExchangeId, verdict: Verdict, token: &[u8]) -> Answer {
        let valid = Token::parse(token).is_ok_and(|token| {
            let (key, cluster) = (self.trust.public_key(), self.trust.cluster());
            verify::check_token(&key, cluster, verdict, exchange, &token).is_ok()
        });
        Answer::Verdict { verdict, token: token.to_vec(), valid }
    }

    /// Whether any client has received a verdict on this exchange.
    pub(super) fn knows_verdict(&self, exchange: ExchangeId) -> bool {
        self.events.lock().unwrap().iter().any(|event| event.exchange == exchange && has_verdict(event))
    }

    fn record(&self, exchange: ExchangeId, operation: &'static str, start: u128, answer: Answer) {
        increment(&self.progress.operations);
        let end = self.elapsed_millis();
        self.events.lock().unwrap().push(Event { exchange, operation, start, end, answer });
    }

    /// The longest interval before `end` in which no client received a verdict or a proof.
    pub(super) fn longest_gap(&self, end: u128) -> Duration {
        let events = self.events();
        let proven = events.iter().filter(|event| has_verdict(event));
        let mut ends: Vec<u128> =
            proven.map(|event| event.end).filter(|answered| *answered < end).chain([0, end]).collect();
        ends.sort_unstable();
        let gaps = ends.windows(2).map(|pair| pair[1] - pair[0]);
        Duration::from_millis(gaps.max().unwrap_or_default() as u64)
    }
}

pub(super) fn has_verdict(event: &Event) -> bool {
    matches!(event.answer, Answer::Verdict { .. } | Answer::Proof(_))
}

/// One client: a sender and a recipient.
pub(super) struct Parties {
    sender: Arc<Identity>,
    recipient: Arc<Identity>,
    trust: Trust,
    random: ChaCha8Rng,
}

impl Parties {
    pub(super) fn new(cluster: &Cluster, seed: u64) -> anyhow::Result<Self> {
        let ca = cluster.ca_directory();
        let person = |address| certified_identity(&ca, address, 365, fairpost::now()).map(Arc::new);
        Ok(Self {
            sender: person("sender@example.org")?,
            recipient: person("recipient@example.org")?,
            trust: cluster.trust.clone(),
            random: ChaCha8Rng::seed_from_u64(seed),
        })
    }

    /// Runs exchanges until `stop` is set, with a random delay between them that averages `pause`.
    pub(super) async fn run_exchanges(
        mut self,
        recorder: Arc<Recorder>,
        stop: Arc<AtomicBool>,
        pause: Duration,
    ) -> anyhow::Result<()> {
        while !stop.load(Ordering::SeqCst) {
            let kind = self.random.random_range(0..10);
            // Some deadlines pass while the exchange is under way.
            let lifetime = if kind < 3 { self.random.random_range(1..5) } else { 3600 };
            let operation = ["redeem", "withdraw", "refuse"][usize::saturating_sub(kind, 7)];
            let mail = self.begin_exchange(&recorder, operation, Span::from_seconds(lifetime))?;
            let client = self.client()?;
            match kind {
                // The deadline is short, and the sender polls the status until it has passed.
                0..3 => {
                    let polling = self.poll_until_decided(&recorder, &client, &mail);
                    tokio::join!(self.perform(&recorder, &client, &mail, operation), polling);
                }
                // The recipient opens and the sender withdraws at once.
                3 => {
                    let withdrawing = self.perform(&recorder, &client, &mail, "withdraw");
                    tokio::join!(self.perform(&recorder, &client, &mail, operation), withdrawing);
                }
                _ => self.perform(&recorder, &client, &mail, operation).await,
            }
            self.perform(&recorder, &client, &mail, "proof").await;
            tokio::time::sleep((pause * 2).mul_f64(self.random.random())).await;
        }
        Ok(())
    }

    fn client(&mut self) -> anyhow::Result<Client> {
        let first = Some(self.random.random_range(0..self.trust.view().members().len()));
        let options = Options {
            first,
            attempt: Duration::from_secs(2),
            deadline: Duration::from_secs(10),
            ..Options::default()
        };
        Ok(Client::new(self.trust.clone(), options)?)
    }

    pub(super) fn begin_exchange(
        &mut self,
        recorder: &Recorder,
        operation: &'static str,
        lifetime: Span,
    ) -> anyhow::Result<SealedMail> {
        let protocol = if self.random.random() { Protocol::Cmp1 } else { Protocol::Cmp2 };
        let options = seal::Options { protocol, lifetime, now: None };
        let card = Card::parse(&self.recipient.card(fairpost::now())?)?;
        let (content, mut sealed) = (b"Subject: short\r\n\r\nA short mail.\r\n", Vec::new());
        seal::seal(&self.sender, &card, &self.trust, options, std::io::Cursor::new(content), &mut sealed)?;
        let mail = SealedMail::read(&sealed[..])?;
        let (sender, recipient) = (Arc::clone(&self.sender), Arc::clone(&self.recipient));
        let started = Arc::new(StartedExchange { sealed, sender, recipient, operation });
        recorder.started.lock().unwrap().insert(mail.exchange(), started);
        increment(&recorder.progress.exchanges);
        Ok(mail)
    }

    async fn perform(
        &self,
        recorder: &Recorder,
        client: &Client,
        mail: &SealedMail,
        operation: &'static str,
    ) {
        perform_and_record(recorder, client, &self.sender, &self.recipient, mail, operation).await;
    }

    /// Polls the status until there is a verdict, or the mail should have expired.
    async fn poll_until_decided(&self, recorder: &Recorder, client: &Client, mail: &SealedMail) {
        let expires_at = mail.terms().expires.plus(self.trust.view().parameters().grace);
        loop {
            let answer =
                perform_and_record(recorder, client, &self.sender, &self.recipient, mail, "status").await;
            if matches!(answer, Answer::Verdict { .. })
                || fairpost::now() > expires_at.plus(Span::from_seconds(2))
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }
}

/// Performs an operation, and records its result in the history.
pub(super) async fn perform_and_record(
    recorder: &Recorder,
    client: &Client,
    sender: &Identity,
    recipient: &Identity,
    mail: &SealedMail,
    operation: &'static str,
) -> Answer {
    let (exchange, start) = (mail.exchange(), recorder.elapsed_millis());
    let to_answer =
        |outcome: Outcome| recorder.verify_token(exchange, outcome.verdict, &outcome.token.to_bytes());
    let answer = match operation {
        "redeem" => client.redeem(recipient, mail).await.map(to_answer),
        "refuse" => client.refuse(recipient, mail).await.map(to_answer),
        "withdraw" => client.withdraw(sender, mail).await.map(to_answer),
        "status" => {
            client.status(sender, mail).await.map(|outcome| outcome.map_or(Answer::Undecided, to_answer))
        }
        _ => {
            let proof = Box::pin(client.proof(sender, mail, ContentDisclosure::Content)).await;
            proof.map(|(_, report)| Answer::Proof(report.verdict))
        }
    };
    let answer = answer.unwrap_or_else(|error| match error {
        Error::Undecided => Answer::Undecided,
        Error::Rejected(rejection) => Answer::Rejected(rejection.to_string()),
        other => Answer::Failed(other.to_string()),
    });
    recorder.record(exchange, operation, start, answer.clone());
    answer
}
