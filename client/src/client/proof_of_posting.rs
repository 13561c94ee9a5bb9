//! Proving by when a signed mail existed.
//!
//! # Specification
//!
//! All members of the newest view are asked at once to confirm that they were shown the sender's statement. Those that
//! fail are retried until a quorum has confirmed it or the deadline passes. This needs no leader, and works even if the
//! servers can't reach each other.
//!
//! The proof is returned at once if a quorum's responses name this view as their newest. Otherwise the client first
//! asks for a newer view.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_proto::cose::Signed;
use fairpost_proto::proof_of_posting::{self, PostingConfirmation, PostingProof};
use fairpost_proto::request::Method;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::error::{Error, FailureKind, Party};
use super::response_quorum::{AgreedResponse, UnverifiableResponse};
use super::retrying_call::{self, INITIAL_BACKOFF, MAX_BACKOFF};
use super::{Client, check_party};
use crate::messages::sealed_mail::SealedMail;
use crate::pki::identity::Identity;

struct CollectedPostings {
    proof: PostingProof,
    /// Whether a quorum has named the proof's view as its newest, in this call.
    is_view_confirmed: bool,
}

impl Client {
    /// Obtains a proof of posting for the sender: the cluster's time stamp on the signed mail.
    ///
    /// It shows that the mail existed by now, which a verdict such as Expired does not show. It does not prove that the
    /// mail was sent. Call this when you send the mail, and store the proof, because the servers keep no record of it.
    ///
    /// **When dropped:** nothing was changed. Call again.
    ///
    /// # Errors
    ///
    /// [`Error::Stranger`] for anybody but the sender; otherwise those of [`Client::status`].
    pub async fn post(&self, identity: &Identity, mail: &SealedMail) -> Result<PostingProof, Error> {
        check_party(identity, mail, Party::Sender)?;
        let deadline = Instant::now() + self.options.deadline;
        let collect_from_view = |client: Self| async move {
            client.collect_posting_confirmations(identity, mail, deadline).await
        };
        let is_final = |result: &Result<CollectedPostings, Error>| {
            result.as_ref().is_ok_and(|confirmations| confirmations.is_view_confirmed)
        };
        // Members of a past view can still sign, so every result waits until the view is confirmed as current.
        self.run_on_latest_view(Duration::ZERO, deadline, collect_from_view, is_final)
            .await
            .map(|confirmations| confirmations.proof)
            .map_err(|error| self.with_view_conflict(error))
    }

    async fn collect_posting_confirmations(
        &self,
        identity: &Identity,
        mail: &SealedMail,
        deadline: Instant,
    ) -> Result<CollectedPostings, Error> {
        let (view, nro) = (self.trust.view(), mail.nro());
        let mut tally = self.new_response_tally();
        let mut confirmations = BTreeMap::new();
        let view_digest = view.digest();
        // The newest view's digest comes in unsigned gRPC metadata, so it counts for the server that was asked, whoever
        // has signed the confirmation.
        let mut view_confirmations = BTreeSet::new();
        let request_confirmation = async |server_index: usize, delay: Duration| {
            sleep(delay).await;
            let attempt_timeout =
                self.options.attempt.min(deadline.saturating_duration_since(Instant::now()));
            let request = self.signed_request(Method::Status, identity, mail, None, Some(attempt_timeout))?;
            let channel = self.node_list.nodes.get(server_index).map(|node| node.channel.clone());
            let Some(channel) = channel else { return Ok((server_index, Err(attempt_timeout))) };
            let response =
                timeout(attempt_timeout, ExchangeClient::new(channel).confirm_posting(request)).await;
            Ok::<_, Error>((server_index, response.map_err(|_elapsed| attempt_timeout)))
        };
        let mut in_flight: FuturesUnordered<_> = (0..self.node_list.nodes.len())
            .map(|server_index| request_confirmation(server_index, Duration::ZERO))
            .collect();
        while let Ok(Some(response)) = timeout_at(deadline, in_flight.next()).await {
            let (server_index, response) = response?;
            let (unverifiable_response, delay) = match response {
                Ok(Ok(response)) => {
                    let newest_view = response
                        .metadata()
                        .get_bin(fairpost_api::NEWEST_VIEW)
                        .and_then(|value| value.to_bytes().ok());
                    if newest_view.as_deref() == Some(view_digest.as_bytes().as_slice()) {
                        view_confirmations.insert(server_index);
                    }
                    let check_result = Signed::<PostingConfirmation>::parse(&response.into_inner().posting)
                        .map_err(proof_of_posting::Error::from)
                        .and_then(|confirmation| {
                            Ok((proof_of_posting::check(view, nro.digest(), &confirmation)?, confirmation))
                        });
                    match check_result {
                        Ok((member, confirmation)) => {
                            confirmations.insert(member, confirmation);
                            if confirmations.len() >= view.quorum().q() {
                                let confirmations = confirmations.into_values().collect();
                                let trust = self.trust.as_ref().clone();
                                return Ok(CollectedPostings {
                                    proof: PostingProof::new(trust, nro.bytes().to_vec(), confirmations),
                                    is_view_confirmed: view_confirmations.len() >= view.quorum().q(),
                                });
                            }
                            continue;
                        }
                        Err(reason) => {
                            self.report_invalid_response(server_index, &reason.to_string());
                            let reason = format!("the server's confirmation does not verify: {reason}");
                            (UnverifiableResponse::Failed(FailureKind::Lied, reason), MAX_BACKOFF)
                        }
                    }
                }
                Ok(Err(status)) => (
                    retrying_call::classify_status(&status),
                    retrying_call::retry_delay(&status).max(INITIAL_BACKOFF),
                ),
                Err(attempt_timeout) => (retrying_call::timeout_failure(attempt_timeout), INITIAL_BACKOFF),
            };
            if let Some(AgreedResponse::Rejected(code, reason)) =
                tally.record_response(server_index, unverifiable_response)
            {
                return Err(Error::rejected(code, reason, identity, mail.terms()));
            }
            in_flight.push(request_confirmation(server_index, delay));
        }
        Err(self.timeout_error(tally).await)
    }
}
