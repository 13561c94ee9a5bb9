//! Fetches the proofs that other members have outside their logs, since no log tells a member that was down of them.
//!
//! It compares with each member after a start, when the ledger is replaced, and hourly. Tokens are stored in the ledger,
//! so this also restores those of a rebuilt one. What no member can supply is made again from its quorum certificate.
//! Tests: `a_member_that_was_down_fetches_direct_proofs`, `a_bundle_without_its_token_is_driven`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_witness::messages::advance::{AdvanceRequest, MailProgress, MemberStatus};
use futures::future::join_all;
use tokio::time::sleep_until;
use tracing::debug;

use super::{CHECK_INTERVAL, CallError, DirectRounds};
use crate::host::{cores, ticker};
use crate::signing::Error;
use crate::signing::store::MailIndex;
use crate::store::IdPage;

const COMPARISON_INTERVAL: Duration = Duration::from_secs(3600);
/// How many listed proofs a member may fail to supply in one comparison. A Byzantine one can list any number.
const MAX_FAILED_FETCHES: usize = 64;
/// Fetches wait for their syncs, so several run at a time.
const CONCURRENT_FETCHES: usize = 16;

impl DirectRounds {
    /// One page of the mails whose token and evidence this member has outside its log, for member `caller`.
    pub(crate) async fn list_proofs(&self, caller: u16, from: ExchangeId) -> Result<IdPage, CallError> {
        let direct_rounds = self.clone();
        let list = move || {
            let IdPage { ids, next } = direct_rounds.witness().store().mails_with_bundle_evidence(&from)?;
            Ok::<_, Error>(IdPage { ids: direct_rounds.filter_by_token(ids, true)?, next })
        };
        Ok(self.run_for(caller, list).await??)
    }

    /// Never returns.
    pub(super) async fn fetch_missed_proofs(&self) {
        let members = self.member_indexes().map(async |member| {
            let mut backoff = CHECK_INTERVAL;
            loop {
                let edition = self.witness().ledger().edition();
                let result = if member == self.witness().member().index {
                    self.remake_lost_tokens().await.map_err(|error| error.to_string())
                } else {
                    Box::pin(self.fetch_proofs_from(member)).await
                };
                let delay = if result.is_ok() { COMPARISON_INTERVAL } else { backoff };
                backoff = if result.is_ok() { CHECK_INTERVAL } else { COMPARISON_INTERVAL.min(backoff * 2) };
                if let Err(problem) = result {
                    debug!(
                        member,
                        problem, "failed to fetch a member's proofs from direct rounds; will retry"
                    );
                }
                let retry_at = Instant::now() + delay;
                while Instant::now() < retry_at && self.witness().ledger().edition() == edition {
                    sleep_until(ticker::next(CHECK_INTERVAL)).await;
                }
            }
        });
        join_all(members).await;
    }

    pub(crate) async fn fetch_proofs_from(&self, member: u16) -> Result<(), String> {
        let (mut next, mut failures) = (Some(IdPage::FIRST), 0);
        let mut throttle = self.witness().ledger().background_throttle();
        while let Some(from) = next {
            let page = self.0.options.members.unlogged_proofs(member, from).await?;
            // A Byzantine member could otherwise list one settled mail for ever.
            let is_on_page = |id: &ExchangeId| from <= *id && page.next.is_none_or(|next| *id < next);
            if !(page.ids.is_sorted_by(|first, second| first < second) && page.ids.iter().all(is_on_page)) {
                return Err("it lists its proofs out of order".into());
            }
            let missing =
                cores::blocking(|| self.filter_unsettled(&page.ids)).map_err(|error| error.to_string())?;
            for chunk in missing.chunks(CONCURRENT_FETCHES) {
                let results =
                    join_all(chunk.iter().map(|exchange| self.fetch_proof(member, *exchange))).await;
                failures += results.iter().filter(|is_settled| !**is_settled).count();
                if failures > MAX_FAILED_FETCHES {
                    return Err("it does not supply the proofs that it lists".into());
                }
            }
            // A page counts as a failure unless it leads on, or a Byzantine member could keep this loop spinning.
            failures += usize::from(page.next.is_some() && page.ids.len() < IdPage::SIZE / 64);
            next = page.next.filter(|next| *next > from && failures <= MAX_FAILED_FETCHES);
            throttle.pause().await;
        }
        if failures == 0 { Ok(()) } else { Err("it has not supplied all proofs that it lists".into()) }
    }

    /// Shows this server's own member what `member` has for a mail. Returns whether that settles it.
    async fn fetch_proof(&self, member: u16, exchange: ExchangeId) -> bool {
        let request = |progress| AdvanceRequest { exchange, progress, is_quorum_ready: false };
        let Ok(reply) = self.call(member, request(MailProgress::default())).await else { return false };
        let MailProgress { evidence, certificate, token, .. } = reply.progress;
        let proof = MailProgress { evidence, certificate, token, ..MailProgress::default() };
        // The step runs in that member's turn, since it chooses the content.
        let own_reply = self.answer(member, request(proof).to_bytes()).await;
        own_reply.is_ok_and(|reply| matches!(reply.status, MemberStatus::Settled | MemberStatus::Erased))
    }

    /// Drives the mails that have a bundle here but no token.
    async fn remake_lost_tokens(&self) -> Result<(), Error> {
        let mut next = Some(IdPage::FIRST);
        while let Some(from) = next {
            let page = cores::blocking(|| self.witness().exchange_ids(MailIndex::Handed, &from))?;
            for exchange in cores::blocking(|| self.filter_by_token(page.ids, false))? {
                let slot = Arc::clone(&self.0.repair_slots).acquire_owned().await.ok();
                // A fetch may have brought the token meanwhile.
                if !self.has_token(&exchange)? {
                    self.repair(exchange, slot);
                }
            }
            next = page.next;
        }
        Ok(())
    }

    fn filter_unsettled(&self, exchanges: &[ExchangeId]) -> Result<Vec<ExchangeId>, Error> {
        let mut unsettled = Vec::new();
        for exchange in exchanges {
            if self.witness().stored_state().settled_record(exchange)?.is_none() {
                unsettled.push(*exchange);
            }
        }
        Ok(unsettled)
    }

    fn filter_by_token(&self, exchanges: Vec<ExchangeId>, has_token: bool) -> Result<Vec<ExchangeId>, Error> {
        let mut matching = Vec::new();
        for exchange in exchanges {
            if self.has_token(&exchange)? == has_token {
                matching.push(exchange);
            }
        }
        Ok(matching)
    }

    fn has_token(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        for verdict in Verdict::ALL {
            if self.witness().ledger().token(exchange, verdict)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
