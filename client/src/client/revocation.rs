//! Asking whether a person's certificate was revoked.
//!
//! Answers are not signed. A revocation is trusted when more servers report it than may be compromised, and its absence
//! when enough report none that an honest one among them would know of it.

use core::fmt;

use fairpost_api::v1::GetRevokedRequest;
use fairpost_api::v1::revocations_client::RevocationsClient;
use fairpost_proto::cert_chain::{Chain, key_digests};
use fairpost_proto::ids::{Digest, Timestamp};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, timeout};

use super::{Client, Error, MAX_VIEW_AGE, Reason, Rejection, retrying_call};
use crate::messages::sealed_mail::SealedMail;
use crate::pki::identity::Identity;

/// The number of digests that fit into the largest request that a server accepts.
const MAX_DIGESTS: usize = 120;

/// The revocation of a user's certificate, or of a CA certificate in its chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateRevocation {
    /// When the current members recorded it; `None` if too few of them know.
    pub recorded: Option<Timestamp>,
}

impl fmt::Display for CertificateRevocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("was revoked")?;
        self.recorded.map_or(Ok(()), |time| write!(f, " (on record since {time})"))
    }
}

impl Client {
    /// Asks each member once whether this identity's certificate or key was revoked.
    ///
    /// **When dropped:** nothing has changed.
    ///
    /// # Errors
    ///
    /// [`Error::Identity`] if it has no certificate; a [retryable](Error::is_retryable) one if too few members answer.
    pub async fn revocation(&self, identity: &Identity) -> Result<Option<CertificateRevocation>, Error> {
        self.revocation_of(identity.chain()?).await
    }

    /// How many servers of the [known view](Self::known_trust) respond, for monitoring. It does not show that they
    /// can reach each other.
    #[doc(hidden)]
    pub async fn reachable_servers(&self) -> usize {
        let is_reachable = |channel| async move {
            // The only call that needs neither an identity nor a mail.
            let mut server = RevocationsClient::new(channel);
            let empty_request = GetRevokedRequest::default();
            matches!(timeout(self.options.attempt, server.get_revoked(empty_request)).await, Ok(Ok(_)))
        };
        let channels: Vec<_> =
            self.pinned_to_latest_view().node_list.nodes.iter().map(|node| node.channel.clone()).collect();
        futures::future::join_all(channels.into_iter().map(is_reachable))
            .await
            .into_iter()
            .map(usize::from)
            .sum()
    }

    /// Explains a rejection by the revocation of either party's certificate, if there is one.
    pub(super) async fn explain_revocation(
        &self,
        rejection: Rejection,
        identity: &Identity,
        mail: &SealedMail,
    ) -> Rejection {
        if !matches!(rejection.reason, Reason::Certificate | Reason::Invalid) {
            return rejection;
        }
        let (caller_revocation, sender_revocation) =
            tokio::join!(self.revocation(identity), self.revocation_of(mail.nro().signer()));
        let message = match (caller_revocation, sender_revocation) {
            (Ok(Some(revocation)), _) => {
                format!(
                    "the certificate of {} {revocation}. Ask your CA for a new one, with new keys",
                    identity.address()
                )
            }
            (_, Ok(Some(revocation))) => format!(
                "the certificate of the sender, {}, {revocation}, so this mail can only expire. The sender \
                 must create new keys, have them certified, and seal it again",
                mail.terms().sender.address
            ),
            _ => return rejection,
        };
        Rejection { message, ..rejection }
    }

    async fn revocation_of(&self, chain: &Chain) -> Result<Option<CertificateRevocation>, Error> {
        // Also ask for the digest of each TBSCertificate, which is the same in every encoding of the CA's signature.
        let tbs_digests = chain.certificates().iter().filter_map(|der| {
            Some(Digest::of(x509_parser::parse_x509_certificate(der).ok()?.1.tbs_certificate.as_ref()))
        });
        let digests = chain.certificates().iter().map(|der| Digest::of(der)).chain(tbs_digests);
        // The CAs' keys come first: the leaf has a key digest for each of its addresses, which may exceed
        // `MAX_DIGESTS`.
        let keys = chain.certificates().iter().rev().flat_map(|der| key_digests(der));
        let digests = digests.chain(keys).take(MAX_DIGESTS).map(|digest| digest.as_bytes().to_vec());
        let request = &GetRevokedRequest { certificates: digests.collect() };
        let query_view = |client: Self| async move { client.ask_for_revocation(request).await };
        self.run_on_latest_view(MAX_VIEW_AGE, Instant::now() + self.options.deadline, query_view, |_| false)
            .await
            .map_err(|error| self.with_view_conflict(error))
    }

    async fn ask_for_revocation(
        &self,
        request: &GetRevokedRequest,
    ) -> Result<Option<CertificateRevocation>, Error> {
        let attempt_timeout = self.options.attempt.min(self.options.deadline);
        let mut in_flight = FuturesUnordered::new();
        for (server_index, node) in self.node_list.nodes.iter().enumerate() {
            in_flight.push(async move {
                let mut server = RevocationsClient::new(node.channel.clone());
                let attempt = node
                    .target
                    .timeout_after_lookup(attempt_timeout, Box::pin(server.get_revoked(request.clone())));
                (server_index, timeout(self.options.deadline, attempt).await.flatten())
            });
        }
        let mut tally = self.new_response_tally();
        let mut revocation_times = Vec::new();
        let mut not_revoked_count = 0;
        while let Some((server_index, result)) = in_flight.next().await {
            match result {
                Ok(Ok(response)) => match response.get_ref().revoked.first() {
                    Some(revoked) => revocation_times.push(revoked.recorded_millis),
                    None => not_revoked_count += 1,
                },
                Ok(Err(status)) => {
                    _ = tally.record_response(server_index, retrying_call::classify_status(&status))
                }
                Err(_elapsed) => {
                    _ = tally.record_response(server_index, retrying_call::timeout_failure(attempt_timeout))
                }
            }
            let is_agreed = |time: &&u64| {
                revocation_times.iter().filter(|other| other == time).count() > self.max_faulty()
            };
            if let Some(millis) = revocation_times.iter().find(is_agreed) {
                return Ok(Some(CertificateRevocation {
                    recorded: Timestamp::from_millis(*millis).filter(|_| *millis > 0),
                }));
            }
            if not_revoked_count >= self.trust.view().quorum().denials() {
                return Ok(None);
            }
        }
        if revocation_times.len() > self.max_faulty() {
            return Ok(Some(CertificateRevocation { recorded: None }));
        }
        let names: Vec<&str> = self.node_list.nodes.iter().map(|node| node.name.as_str()).collect();
        Err(tally.into_error(&names))
    }
}
