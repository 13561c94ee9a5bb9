//! Answers a driver's call. Each caller has its own memory budget, and takes turns at the threads and the signing task.

use std::sync::Arc;
use std::time::Duration;

use fairpost_witness::direct::{InvalidMessage, PermittedReply, VerifiedCall};
use fairpost_witness::messages::advance::{self, AdvanceReply, AdvanceRequest};
use fairpost_witness::signing::engine::MIN_ROUND_TIMEOUT;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use super::DirectRounds;
use crate::host::cores;
use crate::host::fair_queue::{QueueLimits, RequestLimits};
use crate::host::fair_semaphore::{FairSemaphore, spawn_blocking_with};
use crate::members::CallFuture;
use crate::signing::Error;
use crate::signing::direct_steps::StepRequest;
use crate::store::LowDiskWritePolicy;

/// More than an honest member has drivers.
pub(crate) const MAX_CALLS_PER_MEMBER: usize = 512;
/// A call counts once against that limit for each of these, so that the limit bounds the memory too.
const BYTES_PER_CALL: usize = 64 * 1024;
/// The previous epoch gets as long to answer as before a vote in the log.
const CONSULT_TIMEOUT: Duration = MIN_ROUND_TIMEOUT;

#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("this server takes no part in direct rounds: they need at least four members")]
    Disabled,
    #[error("too many concurrent calls from this member")]
    Overloaded,
    #[error("the server is shutting down")]
    Stopped,
    #[error(transparent)]
    Malformed(#[from] advance::Error),
    #[error(transparent)]
    Invalid(#[from] InvalidMessage),
    #[error(transparent)]
    Witness(#[from] Error),
}

pub(super) struct CallLimits {
    /// By caller.
    budgets: Vec<Arc<Semaphore>>,
    threads: FairSemaphore<u16, ()>,
}

impl CallLimits {
    pub(super) fn new(member_count: usize) -> Self {
        // The budgets bound the queue.
        let limits = |max_active| RequestLimits { max_active, capacity: usize::MAX };
        let per_caller = limits((cores::count() / 2).max(1));
        let total = limits(cores::count().max(2));
        Self {
            budgets: (0..member_count).map(|_| Arc::new(Semaphore::new(MAX_CALLS_PER_MEMBER))).collect(),
            threads: FairSemaphore::new(QueueLimits { lane: per_caller, group: per_caller, total }),
        }
    }
}

impl DirectRounds {
    /// Takes this member's step for the encoded request of member `caller`.
    pub(crate) async fn answer(&self, caller: u16, request: Vec<u8>) -> Result<AdvanceReply, CallError> {
        if !self.is_enabled() {
            return Err(CallError::Disabled);
        }
        let ledger = self.witness().ledger();
        // As in the log, a nearly full disk still takes what others decide.
        ledger.check_write_policy(LowDiskWritePolicy::NothingNew).map_err(Error::from)?;
        let cost = u32::try_from(request.len() / BYTES_PER_CALL + 1).unwrap_or(u32::MAX);
        let budget = self.0.call_limits.budgets.get(usize::from(caller)).cloned();
        let permit = budget.and_then(|budget| budget.try_acquire_many_owned(cost).ok());
        let permit = permit.ok_or(CallError::Overloaded)?;
        let witness = self.witness().clone();
        let verify = move || {
            let request = AdvanceRequest::parse(&request)?;
            Ok::<_, CallError>(Box::new(VerifiedCall::new(
                &witness.member().view,
                caller,
                request,
                witness.now(),
            )?))
        };
        let call = self.run_for(caller, verify).await??;
        if let Some(nro) = call.nro().filter(|_| ledger.tenure().lacks_closings()) {
            let _ = timeout(CONSULT_TIMEOUT, ledger.tenure().consult(nro)).await;
        }
        let ((reply_to, reply), is_clock_wrong) = (oneshot::channel(), (self.0.options.is_clock_wrong)());
        // The queued step holds the permit too, or a caller could fill the queue with calls that it cancels.
        let permit = Arc::new(permit);
        let step = StepRequest { call, is_clock_wrong, reply_to, _permit: Arc::clone(&permit) };
        self.witness().direct_steps().inbox.send(caller, step).await;
        let PermittedReply { mut reply, share_permit } = *reply.await.map_err(|_| CallError::Stopped)??;
        if let Some(share_permit) = share_permit {
            let witness = self.witness().clone();
            // The key share may have been locked or erased meanwhile. The rest of the reply still helps.
            reply.share = self.run_for(caller, move || witness.sign(share_permit).ok()).await?;
        }
        Ok(reply)
    }

    /// Calls a member, which may be this one.
    pub(super) fn call(&self, member: u16, request: AdvanceRequest) -> CallFuture<AdvanceReply> {
        let (direct_rounds, request) = (self.clone(), request.to_bytes());
        if member != self.witness().member().index {
            return self.0.options.members.advance(member, request);
        }
        Box::pin(
            async move { direct_rounds.answer(member, request).await.map_err(|error| error.to_string()) },
        )
    }

    /// Runs slow `work` on a blocking thread, in the caller's turn.
    pub(super) async fn run_for<T: Send + 'static>(
        &self,
        caller: u16,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, CallError> {
        let permit =
            self.0.call_limits.threads.acquire(caller, ()).await.map_err(|_| CallError::Overloaded)?;
        spawn_blocking_with(permit, work).await.map_err(|_| CallError::Stopped)
    }
}
