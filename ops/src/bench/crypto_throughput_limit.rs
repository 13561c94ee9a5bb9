//! The cryptographic bound: the cost of the operations that any implementation of the protocol needs, and the
//! throughput that they alone would allow.
//!
//! # Specification
//!
//! Per exchange, over all `n` servers, with `b` exchanges per log entry (as measured in the run):
//!
//! | operation | how often | why |
//! |---|---|---|
//! | verify NRO and NRR | `n` each | each server validates independently |
//! | verify a request | 1, and 1 for the proof | by the contact |
//! | verify a certificate | `n` × certificates / exchanges | once per server, then cached |
//! | sign an entry | 1 / `b` | by the leader |
//! | verify an entry's signature | (`n` − 1) / `b` | by all followers |
//! | sign a vote | `n` / `b` | by each server |
//! | verify a vote | `n` (`q` − 1) / `b` | a quorum certificate has `q` votes, one of them the server's own |
//! | signature share | `q` | the threshold for a token |
//! | combine shares | 1 | by the contact; the mean over sets of members |
//! | verify a token | 1 | by the contact, against its own share, amortized over a batch of the run's size |
//! | decompress and verify a copy of it | `q` − 1 | by the other signers, against their shares, in full batches |
//! | the same, and hash the message | `n` − `q` | by the members that have not signed |
//!
//! Each operation is measured before and after the load, on inputs of the run's sizes, and on all processors at once,
//! because they may share cores, caches and a power budget. The median is used. The **bound** is the number of
//! processors divided by the sum. It excludes hashing, parsing, networking and disks, so it can only be approached.
//!
//! The **unavoidable time** is the critical path of one exchange in an idle cluster: three fsyncs (entry, ballot,
//! quorum certificate), the signature operations for a receipt (three verifications by the contact, three and a signed
//! vote by another server, `q` − 1 votes), one share, one combination and one unbatched token verification. For this,
//! each operation is measured on one thread with the other processors idle. A recipient also waits for a fourth fsync,
//! the leader's before it replicates the entry. That one is left out, because openraft requires it and Raft does not.

use std::hint::black_box;
use std::panic::resume_unwind;
use std::time::{Duration, Instant};

use ed25519_dalek::SigningKey;
use fairpost_proto::cert_chain;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::evidence::{Nro, Nrr};
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::os_rng;
use fairpost_proto::request::{self, Method};
use fairpost_proto::threshold_signing::{
    self, KeyShare, Message, PublicKey, SharePublicKey, SignatureShare, Token,
};
use fairpost_proto::vote::Vote;

use super::StopCondition;
use super::aggregate::cores;
use super::prepare::{PreparedTestMail, random};
use super::report::{CriticalPathStep, OperationCost};
use super::users::TestUsers;

/// How long each operation is measured, before the load and after it.
const SAMPLING_TIME: Duration = Duration::from_millis(150);
/// The same for a trial run, whose load would cost less than these measurements.
const TRIAL_SAMPLING_TIME: Duration = Duration::from_millis(10);
const MAX_TRIAL_DURATION: Duration = Duration::from_secs(5);
const MAX_TRIAL_EXCHANGES: usize = 100;
const MIN_SAMPLES: usize = 5;

/// Maximum size of a token verification batch.
pub(super) const MAX_TOKEN_BATCH: usize = 128;

/// Why the bound cannot be computed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No exchange was prepared.
    #[error("no test mail was prepared for the benchmark")]
    Nothing,
    /// A signed object is invalid.
    #[error(transparent)]
    Cose(#[from] cose::Error),
    /// An identity can't sign.
    #[error(transparent)]
    Identity(#[from] fairpost::identity::Error),
    /// Valid tokens failed batch verification.
    #[error(
        "the benchmark's own threshold signatures failed batch verification, although they should be valid"
    )]
    Tokens,
    /// A threshold key cannot be generated or used.
    #[error(transparent)]
    Threshold(#[from] threshold_signing::Error),
}

/// The operations in the module's table. An entry's signature costs the same as a vote's, and counts as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    VerifyNro,
    VerifyNrr,
    VerifyRequest,
    VerifyCertificate,
    SignVote,
    VerifyVote,
    SignShare,
    CombineShares,
    VerifyToken,
    VerifyTokenCopyWithOwnShare,
    VerifyTokenCopyWithoutShare,
}

impl Operation {
    const ALL: [Self; 11] = [
        Self::VerifyNro,
        Self::VerifyNrr,
        Self::VerifyRequest,
        Self::VerifyCertificate,
        Self::SignVote,
        Self::VerifyVote,
        Self::SignShare,
        Self::CombineShares,
        Self::VerifyToken,
        Self::VerifyTokenCopyWithOwnShare,
        Self::VerifyTokenCopyWithoutShare,
    ];

    fn count_on_critical_path(self, q: usize) -> f64 {
        match self {
            // Once by the contact, and once by another server after the command has been ordered.
            Self::VerifyNro | Self::VerifyNrr => 2.0,
            Self::VerifyVote => q as f64,
            Self::SignVote => 2.0,
            Self::VerifyCertificate
            | Self::VerifyTokenCopyWithOwnShare
            | Self::VerifyTokenCopyWithoutShare => 0.0,
            Self::VerifyRequest | Self::SignShare | Self::CombineShares | Self::VerifyToken => 1.0,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::VerifyNro => "check an NRO",
            Self::VerifyNrr => "check an NRR",
            Self::VerifyRequest => "check a request",
            Self::VerifyCertificate => "check a certificate",
            Self::SignVote => "sign an entry or a vote",
            Self::VerifyVote => "check an entry or a vote",
            Self::SignShare => "make a share",
            Self::CombineShares => "combine shares",
            Self::VerifyToken => "check a token",
            Self::VerifyTokenCopyWithOwnShare => "check a copy against a share",
            Self::VerifyTokenCopyWithoutShare => "check a copy without a share",
        }
    }
}

/// The properties of a run that the bound depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunParameters {
    /// Servers.
    pub(super) n: usize,
    /// The quorum size, for both votes and shares.
    pub(super) q: usize,
    pub(super) exchanges_per_entry: f64,
    /// Tokens per verification batch on a contact.
    pub(super) token_batch_size: usize,
    /// Certificates that each server sees for the first time, per exchange.
    pub(super) certificates_per_exchange: f64,
    /// Whether clients also request the proof.
    pub(super) with_proof: bool,
}

impl RunParameters {
    fn count_per_exchange(&self, operation: Operation) -> f64 {
        let (n, q) = (self.n as f64, self.q as f64);
        match operation {
            Operation::VerifyNro | Operation::VerifyNrr => n,
            Operation::VerifyRequest => 1.0 + f64::from(u8::from(self.with_proof)),
            Operation::VerifyCertificate => n * self.certificates_per_exchange,
            Operation::SignVote => (1.0 + n) / self.exchanges_per_entry,
            Operation::VerifyVote => (n - 1.0 + n * (q - 1.0)) / self.exchanges_per_entry,
            Operation::SignShare => q,
            Operation::VerifyTokenCopyWithOwnShare => q - 1.0,
            Operation::VerifyTokenCopyWithoutShare => n - q,
            Operation::CombineShares | Operation::VerifyToken => 1.0,
        }
    }
}

/// Measures the operations.
pub(super) struct CryptoBenchmark<'a> {
    inputs: OperationInputs<'a>,
    /// Measured on one thread.
    single_thread_samples: Samples,
    /// Measured by all processors at once.
    all_cores_samples: Samples,
    /// How long a token takes in a batch of the run's size, by all processors at once.
    batched_token_seconds: Vec<f64>,
}

type TokenAndShare = (Message, Token, Option<SignatureShare>);

/// The operations' inputs: signed messages of the run, and a key with the cluster's threshold.
struct OperationInputs<'a> {
    view: &'a View,
    now: Timestamp,
    nro: Signed<Nro>,
    nrr: Signed<Nrr>,
    request: Signed<request::Request>,
    server_key: SigningKey,
    vote: Signed<Vote>,
    share: KeyShare,
    /// Shares of one token by each set of members that are asked together.
    share_sets: Vec<Vec<(u16, SignatureShare)>>,
    /// Tokens of different exchanges, with what `share` has signed.
    tokens: Vec<TokenAndShare>,
    share_key: SharePublicKey,
    key: PublicKey,
    /// How long each operation is sampled.
    sampling_time: Duration,
}

/// The duration of each run of each operation, measured on `threads` concurrent threads.
struct Samples {
    threads: usize,
    seconds: Vec<(Operation, Vec<f64>)>,
}

impl Samples {
    fn new(threads: usize, operations: impl IntoIterator<Item = Operation>) -> Self {
        Self { threads, seconds: operations.into_iter().map(|operation| (operation, Vec::new())).collect() }
    }
}

impl<'a> CryptoBenchmark<'a> {
    pub(super) fn new(
        view: &'a View,
        users: &TestUsers,
        prepared: &PreparedTestMail,
        now: Timestamp,
        until: StopCondition,
    ) -> Result<Self, Error> {
        let (_, recipient) = users.sender_and_recipient(prepared.number).ok_or(Error::Nothing)?;
        let request = recipient.sign(request::Request {
            cluster: view.cluster(),
            method: Method::Redeem,
            exchange: prepared.exchange,
            body: prepared.redeem_body_digest,
            time: now,
            nonce: random(),
        })?;
        let server_key = SigningKey::generate(&mut os_rng());
        let vote = vote(view, &server_key);
        let quorum = view.quorum();
        let (commitment, mut keys) = threshold_signing::deal(quorum.q(), quorum.n(), &mut os_rng())?;
        let share_sets = share_sets(&keys, quorum.q(), &Message::released(view.cluster(), prepared.exchange));
        let tokens = (0..MAX_TOKEN_BATCH).map(|_| -> Result<_, Error> {
            let message = Message::released(view.cluster(), ExchangeId::new(random()));
            let shares: Vec<_> = (0..).zip(&keys).map(|(index, key)| (index, key.sign(&message))).collect();
            Ok((message, threshold_signing::combine(quorum.q(), &shares)?, shares.last().map(|last| last.1)))
        });
        let tokens = tokens.collect::<Result<_, _>>()?;
        let share = keys.pop().ok_or(Error::Nothing)?;
        let inputs = OperationInputs {
            view,
            now,
            nro: Signed::parse(&prepared.nro)?,
            nrr: Signed::parse(&prepared.nrr)?,
            request,
            server_key,
            vote,
            share_key: share.public_share(),
            share,
            share_sets,
            tokens,
            key: commitment.public_key(),
            sampling_time: sampling_time_for(until),
        };
        let critical_path =
            Operation::ALL.into_iter().filter(|operation| operation.count_on_critical_path(quorum.q()) > 0.0);
        let (single_thread, all_cores) =
            (Samples::new(1, critical_path), Samples::new(cores(), Operation::ALL));
        Ok(Self {
            inputs,
            single_thread_samples: single_thread,
            all_cores_samples: all_cores,
            batched_token_seconds: Vec::new(),
        })
    }

    /// Measures every operation, adding to the earlier samples.
    pub(super) fn measure(&mut self) -> Result<(), Error> {
        self.inputs.check()?;
        for samples in [&mut self.single_thread_samples, &mut self.all_cores_samples] {
            for (operation, seconds) in &mut samples.seconds {
                seconds.extend(self.inputs.time_operation(*operation, samples.threads));
            }
        }
        Ok(())
    }

    /// Measures the time per token when verifying batches of `batch_size` tokens.
    pub(super) fn measure_tokens(&mut self, batch_size: usize) -> Result<(), Error> {
        let batch = self.inputs.tokens.get(..batch_size.clamp(1, MAX_TOKEN_BATCH)).ok_or(Error::Nothing)?;
        if !self.inputs.verify(batch) {
            return Err(Error::Tokens);
        }
        let durations = sample_durations(self.all_cores_samples.threads, self.inputs.sampling_time, || {
            self.inputs.verify(batch)
        });
        self.batched_token_seconds = seconds_per_item(batch.len(), durations);
        Ok(())
    }

    /// The cost of each operation per exchange.
    pub(super) fn costs(&self, parameters: &RunParameters) -> Vec<OperationCost> {
        let costs = self.all_cores_samples.seconds.iter().map(|(operation, samples)| {
            let (name, samples) = match operation {
                Operation::VerifyToken => (
                    format!("check a token, {} together", parameters.token_batch_size),
                    &self.batched_token_seconds,
                ),
                other => (other.name().to_owned(), samples),
            };
            let (seconds, per_exchange) = (median(samples), parameters.count_per_exchange(*operation));
            OperationCost {
                operation: name,
                seconds,
                per_exchange,
                seconds_per_exchange: seconds * per_exchange,
            }
        });
        costs.collect()
    }

    /// The critical path of a single exchange. `fsync_seconds` is the duration of a synced write, in seconds.
    pub(super) fn critical_path(
        &self,
        parameters: &RunParameters,
        fsync_seconds: f64,
    ) -> Vec<CriticalPathStep> {
        let steps = self.single_thread_samples.seconds.iter().map(|(operation, samples)| {
            let (seconds, times) = (median(samples), operation.count_on_critical_path(parameters.q));
            CriticalPathStep { part: operation.name(), seconds, times, seconds_together: seconds * times }
        });
        let syncs = CriticalPathStep {
            part: "sync",
            seconds: fsync_seconds,
            times: 3.0,
            seconds_together: 3.0 * fsync_seconds,
        };
        std::iter::once(syncs).chain(steps).collect()
    }
}

impl OperationInputs<'_> {
    /// Runs each fallible operation once, so that the benchmark does not measure a failure path.
    fn check(&self) -> Result<(), Error> {
        self.nro.verify_by_chain()?;
        self.nrr.verify_by_chain()?;
        self.request.verify_by_chain()?;
        self.vote.verify(&self.server_key.verifying_key())?;
        let (message, token, _) = self.tokens.first().ok_or(Error::Nothing)?;
        Ok(self.key.verify(message, token)?)
    }

    /// Samples the duration of an operation on `threads` concurrent threads.
    fn time_operation(&self, operation: Operation, threads: usize) -> Vec<f64> {
        let Some(first @ (message, ..)) = self.tokens.first() else { return Vec::new() };
        match operation {
            Operation::VerifyNro => sample_durations(threads, self.sampling_time, || {
                self.nro.verify_uncached(self.nro.signer().leaf_key().as_dalek()).is_ok()
            }),
            Operation::VerifyNrr => sample_durations(threads, self.sampling_time, || {
                self.nrr.verify_uncached(self.nrr.signer().leaf_key().as_dalek()).is_ok()
            }),
            Operation::VerifyRequest => sample_durations(threads, self.sampling_time, || {
                self.request.verify_uncached(self.request.signer().leaf_key().as_dalek()).is_ok()
            }),
            Operation::VerifyCertificate => {
                sample_durations(threads, self.sampling_time, || self.verify_certificate())
            }
            Operation::SignVote => {
                sample_durations(threads, self.sampling_time, || vote(self.view, &self.server_key))
            }
            Operation::VerifyVote => {
                let key = self.server_key.verifying_key();
                sample_durations(threads, self.sampling_time, || self.vote.verify_uncached(&key).is_ok())
            }
            Operation::SignShare => {
                sample_durations(threads, self.sampling_time, || self.share.sign(message))
            }
            Operation::CombineShares => {
                let combine = |set: &Vec<_>| threshold_signing::combine(set.len(), set).is_ok();
                seconds_per_item(
                    self.share_sets.len(),
                    sample_durations(threads, self.sampling_time, || self.share_sets.iter().all(combine)),
                )
            }
            Operation::VerifyToken => {
                sample_durations(threads, self.sampling_time, || self.verify(&[*first]))
            }
            Operation::VerifyTokenCopyWithOwnShare | Operation::VerifyTokenCopyWithoutShare => {
                let received = |&(message, token, share): &TokenAndShare| {
                    let share = share.filter(|_| operation == Operation::VerifyTokenCopyWithOwnShare);
                    Some((message, Token::parse(&token.to_bytes()).ok()?, share))
                };
                let verify = || self.verify(&Vec::from_iter(self.tokens.iter().filter_map(received)));
                seconds_per_item(self.tokens.len(), sample_durations(threads, self.sampling_time, verify))
            }
        }
    }

    fn verify(&self, tokens: &[TokenAndShare]) -> bool {
        self.key.verify_batch_with_own_shares(&self.share_key, tokens, &mut os_rng())
    }

    fn verify_certificate(&self) -> bool {
        let terms = &self.nro.payload().terms;
        self.nro.signer().verify(self.view.anchors(), terms.sender.address.as_str(), self.now).is_ok()
    }
}

fn vote(view: &View, key: &SigningKey) -> Signed<Vote> {
    let vote = Vote {
        cluster: view.cluster(),
        epoch: view.epoch(),
        sequence: 1 << 20,
        log_size: 1 << 24,
        log_root: Digest::of(b"root"),
        ballot: Digest::of(b"ballot"),
        number: 1 << 20,
    };
    Signed::sign(vote, cert_chain::key_id(&key.verifying_key()), key)
}

/// For each member, the signature shares on `message` of `q` consecutive members from it on, wrapping around.
fn share_sets(keys: &[KeyShare], q: usize, message: &Message) -> Vec<Vec<(u16, SignatureShare)>> {
    let shares: Vec<(u16, SignatureShare)> =
        (0..).zip(keys).map(|(index, key)| (index, key.sign(message))).collect();
    let set = |first: usize| shares.iter().cycle().skip(first).take(q).copied().collect();
    (0..shares.len()).map(set).collect()
}

/// Divides the durations of batches of `count` items.
fn seconds_per_item(count: usize, samples: Vec<f64>) -> Vec<f64> {
    samples.into_iter().map(|seconds| seconds / count.max(1) as f64).collect()
}

fn sampling_time_for(until: StopCondition) -> Duration {
    let is_trial = match until {
        StopCondition::Elapsed(duration) => duration <= MAX_TRIAL_DURATION,
        StopCondition::Answered(exchanges) => exchanges <= MAX_TRIAL_EXCHANGES,
    };
    if is_trial { TRIAL_SAMPLING_TIME } else { SAMPLING_TIME }
}

/// Samples the duration of `work`, in seconds, on `threads` concurrent threads.
fn sample_durations<T>(threads: usize, sampling_time: Duration, work: impl Fn() -> T + Sync) -> Vec<f64> {
    let measure = || {
        let sampling_started_at = Instant::now();
        let mut samples = Vec::new();
        while samples.len() < MIN_SAMPLES || sampling_started_at.elapsed() < sampling_time {
            let started_at = Instant::now();
            black_box(work());
            samples.push(started_at.elapsed().as_secs_f64());
        }
        samples
    };
    std::thread::scope(|scope| {
        let running: Vec<_> = (0..threads).map(|_| scope.spawn(measure)).collect();
        let results =
            running.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
        results.flatten().collect()
    })
}

/// Returns 0 if there are no samples.
pub(super) fn median(samples: &[f64]) -> f64 {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_operations_are_counted_over_all_servers() {
        let parameters = RunParameters {
            n: 4,
            q: 3,
            exchanges_per_entry: 10.0,
            token_batch_size: 3,
            certificates_per_exchange: 0.05,
            with_proof: true,
        };
        let count = |operation| parameters.count_per_exchange(operation);
        assert_eq!((count(Operation::VerifyNro), count(Operation::VerifyNrr)), (4.0, 4.0));
        assert_eq!(count(Operation::VerifyRequest), 2.0);
        assert_eq!(count(Operation::VerifyCertificate), 0.2);
        assert_eq!(count(Operation::SignVote), 0.5, "one entry and four votes for ten exchanges");
        assert_eq!(count(Operation::VerifyVote), 1.1, "three entries and eight votes for ten exchanges");
        assert_eq!(
            (count(Operation::SignShare), count(Operation::CombineShares), count(Operation::VerifyToken)),
            (3.0, 1.0, 1.0)
        );
        assert_eq!(
            (count(Operation::VerifyTokenCopyWithOwnShare), count(Operation::VerifyTokenCopyWithoutShare)),
            (2.0, 1.0)
        );
        assert_eq!(
            RunParameters { with_proof: false, ..parameters }.count_per_exchange(Operation::VerifyRequest),
            1.0
        );
    }

    #[test]
    fn only_a_trial_run_is_sampled_briefly() {
        let durations = [2, 7].map(|seconds| StopCondition::Elapsed(Duration::from_secs(seconds)));
        for conditions in [durations, [60, 1000].map(StopCondition::Answered)] {
            assert_eq!(conditions.map(sampling_time_for), [TRIAL_SAMPLING_TIME, SAMPLING_TIME]);
        }
    }

    #[test]
    fn the_median_is_the_middle_whatever_the_order() {
        assert_eq!(median(&[5.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[]), 0.0);
    }
}
