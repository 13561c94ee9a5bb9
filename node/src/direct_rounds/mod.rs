//! Runs the witness's [direct rounds](fairpost_witness::direct), which decide a mail when the log does not.
//!
//! # Specification
//!
//! | module | job |
//! |---|---|
//! | `member` | answers a driver's call, in the caller's fair queue |
//! | `requests` | gives clients' requests their drivers, fairly |
//! | `drivers` | runs a driver, at most one for each mail |
//! | `evidence_budget` | bounds what all drivers keep of one member's replies |
//! | `log_stall` | notices that the log produces no token at all |
//! | `marked_mails` | drives the mails for which this member has signed something |
//! | `missed_proofs` | fetches the proofs that this member has missed or lost |
//!
//! The signing task takes and syncs the steps for these calls (`signing::direct_steps`). None of this runs in a cluster
//! that tolerates no Byzantine member.
//!
//! # Guarantees
//!
//! Tested in `signing/tests/direct_rounds`:
//!
//! - A mail is decided without any log (`three_members_decide_a_mail_without_a_log`).
//! - No member or client can use unbounded memory, or take the others' turn
//!   (`a_flooding_member_leaves_others_their_turn`, `a_flooding_source_leaves_others_their_drivers`).

mod drivers;
mod evidence_budget;
mod log_stall;
mod marked_mails;
mod member;
mod missed_proofs;
mod requests;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use fairpost_api::tls::ConcurrencyLimit;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::ExchangeId;
use fairpost_witness::ledger::DecidedMailRecord;
use fairpost_witness::messages::advance::{AdvanceRequest, MailProgress};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

pub(crate) use self::drivers::{LogResult, Submission};
pub(crate) use self::log_stall::Arrival;
pub(crate) use self::member::CallError;
pub(crate) use self::requests::{DriverRequest, RequestEnd};
#[cfg(test)]
pub(crate) use self::{member::MAX_CALLS_PER_MEMBER, requests::DRIVER_LIMITS};
use crate::host::cores;
use crate::host::shutdown::wait_for_shutdown;
use crate::members::PeerRpcClient;
use crate::signing::signature_replication::ReplicationHandle;
use crate::signing::voting_rounds::NewRoundTrigger;
use crate::signing::{Error, SigningHandle};
use crate::store::VerifiedThresholdSignature;

/// Interval between the background tasks' checks for work.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const DRIVER_TURNS_PER_CORE: usize = 2;
/// How many revocations are sent to one member at a time.
const MAX_REVOCATION_CALLS: usize = 128;

pub(crate) struct Options {
    pub(crate) witness: SigningHandle,
    pub(crate) token_replication: ReplicationHandle,
    pub(crate) members: Arc<dyn PeerRpcClient>,
    pub(crate) round_trigger: NewRoundTrigger,
    pub(crate) is_clock_wrong: Box<dyn Fn() -> bool + Send + Sync>,
    pub(crate) stop: watch::Receiver<bool>,
}

struct Inner {
    options: Options,
    call_limits: member::CallLimits,
    request_limits: requests::RequestQueue,
    running_drivers: Mutex<HashMap<ExchangeId, drivers::DriverHandle>>,
    driver_turns: Semaphore,
    evidence_budgets: evidence_budget::EvidenceBudgets,
    repair_slots: Arc<Semaphore>,
    revocation_calls: Arc<ConcurrencyLimit<u16>>,
    log_stall: log_stall::LogStall,
}

/// One epoch's direct rounds. Clones share their state.
#[derive(Clone)]
pub(crate) struct DirectRounds(Arc<Inner>);

impl DirectRounds {
    pub(crate) fn new(options: Options) -> Self {
        Self(Arc::new(Inner {
            call_limits: member::CallLimits::new(options.witness.member().view.quorum().n()),
            evidence_budgets: evidence_budget::EvidenceBudgets::new(
                options.witness.member().view.quorum().n(),
            ),
            options,
            request_limits: requests::RequestQueue::default(),
            running_drivers: Mutex::default(),
            driver_turns: Semaphore::new(DRIVER_TURNS_PER_CORE * cores::count().clamp(2, 16)),
            repair_slots: Arc::new(Semaphore::new(marked_mails::MAX_UNDECIDED_MAILS)),
            revocation_calls: ConcurrencyLimit::new(MAX_REVOCATION_CALLS, usize::MAX),
            log_stall: log_stall::LogStall::default(),
        }))
    }

    pub(crate) fn is_enabled(&self) -> bool {
        // A direct round would overtake the log in the tests of its recovery.
        static IS_LOG_ONLY: LazyLock<bool> =
            LazyLock::new(|| cfg!(test_switches) && std::env::var_os("FAIRPOST_TEST_LOG_ONLY").is_some());
        self.witness().member().view.quorum().has_direct_rounds() && !*IS_LOG_ONLY
    }

    /// Runs the background tasks until the epoch's end.
    pub(crate) async fn run(self) {
        if !self.is_enabled() {
            return;
        }
        let tasks = async {
            tokio::join!(Box::pin(self.drive_marked_mails()), Box::pin(self.fetch_missed_proofs()));
        };
        tokio::select! {
            () = tasks => {}
            () = self.wait_for_end() => {}
        }
    }

    /// How many mails this server has helped to decide in direct rounds, since its start. `None` if it takes no part.
    pub(crate) fn verdict_count(&self) -> Option<u64> {
        self.is_enabled().then(|| self.witness().direct_steps().verdict_count.load(Ordering::Relaxed))
    }

    /// Waits until the mail is settled here. Only direct rounds wake this, so the caller waits for the log too.
    pub(crate) async fn wait_for_proof(
        &self,
        exchange: &ExchangeId,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Error> {
        let waiter = self.witness().direct_steps().proof_waiters.register(*exchange);
        loop {
            let mut notified = pin!(waiter.notified());
            notified.as_mut().enable();
            if let Some(proof) = self.settled_verdict(exchange)? {
                return Ok(proof);
            }
            notified.await;
        }
    }

    fn settled_verdict(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, VerifiedThresholdSignature)>, Error> {
        let record = self.witness().stored_state().settled_record(exchange)?;
        let Some(VerdictRecord { leaf, nro, evidence, dropped, .. }) = record else { return Ok(None) };
        let record = DecidedMailRecord {
            leaf,
            sequence: 0,
            leaf_index: 0,
            nro: nro.unwrap_or_default(),
            evidence,
            dropped,
        };
        Ok(self.witness().ledger().token(exchange, leaf.verdict)?.map(|token| (record, token)))
    }

    /// Sends a valid revocation to all members, which sync it. Returns whether this member has taken the call. The
    /// others are called once, in the background.
    pub(crate) async fn spread_revocation(&self, revocation: Vec<u8>) -> bool {
        // The call is about no mail, and none has this ID.
        let (exchange, revocation) = (ExchangeId::new([0; 32]), Some(revocation));
        let progress = MailProgress { revocation, ..MailProgress::default() };
        let request = AdvanceRequest { exchange, progress, is_quorum_ready: false };
        let own_index = self.witness().member().index;
        for member in self.member_indexes().filter(|member| *member != own_index) {
            // A silent member must not make these calls pile up.
            if let Some(permit) = self.0.revocation_calls.take(member) {
                let call = self.call(member, request.clone());
                self.spawn(async move {
                    let (_permit, _) = (permit, call.await);
                });
            }
        }
        self.call(own_index, request).await.is_ok()
    }

    fn witness(&self) -> &SigningHandle {
        &self.0.options.witness
    }

    fn member_indexes(&self) -> std::ops::Range<u16> {
        0..self.witness().member().view.quorum().n() as u16
    }

    /// Spawns work that ends with the epoch or the engine, whose databases it would otherwise keep open.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let (direct_rounds, work) = (self.clone(), Box::pin(work));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = direct_rounds.wait_for_end() => {}
                () = work => {}
            }
        });
    }

    /// Waits until the server stops, or the next epoch takes over the pending mails.
    async fn wait_for_end(&self) {
        let (mut stop, tenure) = (self.0.options.stop.clone(), self.witness().ledger().tenure());
        tokio::select! {
            () = wait_for_shutdown(&mut stop) => {}
            () = tenure.frozen() => {}
        }
    }
}
