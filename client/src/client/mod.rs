//! The cluster client: sends requests about an exchange to any server, and trusts none of them.
//!
//! # Specification
//!
//! Servers are tried one after the other, starting with the one that answered last, until an answer verifies: a verdict
//! with the cluster's token, or a proof that passes [`verify`](crate::verify). When a server has not answered within
//! [`Options::hedge`], a hedged request goes to the next, and the first verified answer wins. At most `f + 1` requests
//! are in flight at once, where `f` is the number of servers that may be compromised (`hedging_schedule`). A server
//! that is down, unresponsive, without a quorum or Byzantine costs only that delay; one that gave an invalid answer is
//! tried last from then on. Servers that failed are retried with exponential backoff, or after the delay that they ask
//! for, until [`Options::deadline`]. [`Client::watch`] waits for a verdict (`watch`).
//!
//! When no verified answer arrives within twice the hedge delay, or a server times out, makes no progress or gives an
//! invalid answer, all servers are also asked for their signature shares, and the client combines the token itself
//! (`collect_signature_shares`, `signature_shares`). It then submits the token to the servers
//! (`submit_combined_signature`). From then on, queries for an existing verdict go to all servers at once, since any
//! surviving one may have the answer.
//!
//! A client that servers reject as overloaded neither hedges nor asks for shares, and has a retry budget (`throttle`).
//! Receipts near their deadline are exempt.
//!
//! Answers that can't be verified are trusted by count (`response_quorum`). A rejection is trusted when more than `f`
//! servers give it, and is explained in the SDK's own words (`reason`). "Undecided" is trusted when enough servers
//! report it that at least one of them would be honest and know of a token if there were one
//! (`q` of `3f + 1`). With fewer, the state is unknown,
//! and the call fails.
//!
//! The members are those of the cluster's newest view, whichever of its trust files the client was given
//! (`membership_refresh`).
//!
//! # Relies on
//!
//! The [`Trust`] is the cluster's. This machine's clock is within five minutes of the cluster's.
//!
//! # Guarantees
//!
//! - Every verdict comes with a token of the cluster's key for this exchange and this verdict
//!   (`response::verify_outcome`; test `a_response_with_a_wrong_token_is_rejected`).
//! - A sender gets the proof of a verdict from any one server that has it, whatever others deny (test
//!   `one_honest_node_with_the_evidence_is_enough_for_the_sender_whatever_others_deny`). Either party gets it from `q`
//!   servers that have the quorum certificate, even if they can't reach each other (test
//!   `a_mail_opens_and_its_delivery_is_proved_although_no_node_collects_shares`).
//! - Nothing is signed before the mail has been checked ([`Client::open`]; test
//!   `no_receipt_is_signed_for_an_invalid_mail`).
//! - Every call is cancel-safe and idempotent: an exchange has one verdict, and every later call returns the same one.
//!   A dropped call leaves no task and no timer (`client/tests/promises/cancel.rs`).
//! - There is one connection to each server, whatever the number of calls and clones (test
//!   `calls_and_clones_share_one_connection_to_each_node`), and one more for all watches, so that they never starve the
//!   calls (test `many_watches_do_not_starve_calls`). A silent connection is replaced without cancelling its
//!   calls (test `a_replaced_connection_finishes_its_calls`).

// May use: `pki`, `messages`, `files`.

mod collect_signature_shares;
mod connection;
mod error;
mod hedging_schedule;
mod membership_refresh;
mod nodes;
mod proof_of_posting;
mod rejection_reason;
mod response;
mod response_quorum;
mod retrying_call;
mod revocation;
mod signature_shares;
mod submit_combined_signature;
mod throttle;
mod watch;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::evidence::{MailReference, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_proto::key_encryption::EncryptedFileKey;
use fairpost_proto::mail_sealing;
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::request::Method;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::Report;

pub use error::{Error, Failure, FailureKind, Fraud, Party, Rejection};
pub use fairpost_proto::mail_sealing::MalformedContent;
pub(crate) use membership_refresh::MAX_VIEW_AGE;
pub use rejection_reason::Reason;
#[doc(hidden)]
pub use retrying_call::retry_delay;
pub use revocation::CertificateRevocation;
pub use watch::{Event, Watch};

use crate::files::spool::Spool;
use crate::messages::sealed_mail::SealedMail;
use crate::pki::identity::Identity;
use membership_refresh::LatestClusterConfig;
use nodes::NodeList;
use response::CheckedResponse;
use response_quorum::ResponseTally;

/// The cap on the durations in [`Options`], so that adding them to a time can't overflow.
const MAX_DURATION: Duration = Duration::from_secs(365 * 86_400);

/// A client's timeouts, and the server that it tries first. Durations are capped at a year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The timeout of one attempt at one server. Connecting may take twice as long, and the next attempt reuses that
    /// connection. A connection that is silent for a fifth of this time is probed. The default is 5 s.
    pub attempt: Duration,
    /// The timeout of a whole call, across all servers. The default is 30 s.
    pub deadline: Duration,
    /// The delay before a hedged request goes to the next server. `None`: three times the usual latency of the same
    /// method, at least 50 ms and at most half of `attempt`.
    pub hedge: Option<Duration>,
    /// The server to try first, by its index in the view. `None`: any.
    pub first: Option<usize>,
    /// A watch's idle timeout: how long the watched server may be silent. Servers send a keepalive every 10 s. The
    /// default is 15 s.
    pub silence: Duration,
    /// A watch's polling interval: how often servers other than the watched one are asked for the verdict. The default
    /// is 30 s.
    pub second_opinion: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            attempt: Duration::from_secs(5),
            deadline: Duration::from_secs(30),
            hedge: None,
            first: None,
            silence: Duration::from_secs(15),
            second_opinion: Duration::from_secs(30),
        }
    }
}

impl Options {
    /// Caps each duration, including a watch's idle timeout (`silence`) and polling interval (`second_opinion`).
    fn capped(self) -> Self {
        Self {
            attempt: self.attempt.min(MAX_DURATION),
            deadline: self.deadline.min(MAX_DURATION),
            hedge: self.hedge.map(|hedge| hedge.min(MAX_DURATION)),
            first: self.first,
            silence: self.silence.min(MAX_DURATION),
            second_opinion: self.second_opinion.min(MAX_DURATION),
        }
    }
}

/// The verified verdict on an exchange.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The verdict.
    pub verdict: Verdict,
    /// The cluster's token for it. For [`Verdict::Released`] it opens the mail.
    #[doc(hidden)]
    pub token: Token,
    /// The signed object on which the verdict is based (NRR, withdrawal or refusal), as received. It is `None` for
    /// [`Verdict::Expired`]; after the view's retention period, when the cluster has deleted it; and for a recipient if
    /// it is about another mail with the same terms. Only the proof ([`Client::proof`]) shows others that it was
    /// recorded.
    pub evidence: Option<Vec<u8>>,
}

/// The result of opening a mail.
#[derive(Debug)]
pub enum OpenOutcome {
    /// It was released, and its content is what the sender signed.
    Opened {
        /// The mail, byte for byte, positioned at its start.
        mail: Spool,
        /// Its length in bytes.
        length: u64,
        /// The verdict Released.
        outcome: Outcome,
    },
    /// The mail stays encrypted, because its verdict is Withdrawn, Refused or Expired.
    Shut(Outcome),
}

/// Whether a proof lets its reader open the mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ContentDisclosure {
    /// Anybody with the proof and the sealed mail can open it, and verify that it is what was signed.
    #[default]
    Content,
    /// In CMP2 the proof shows that the mail was accepted, and not what it says. (In CMP1 the token alone opens it.)
    Acceptance,
}

/// A client of one cluster. Each call is made in the name of the identity that it is given.
///
/// It has one connection to each server for calls, and one for watches; each is opened on first use, and reopened when
/// it is lost or silent. Clones are cheap, and share the connections and what is known about the servers: create one
/// client for each cluster, and clone it.
#[derive(Clone)]
pub struct Client {
    trust: Arc<Trust>,
    latest_config: Arc<LatestClusterConfig>,
    options: Options,
    node_list: Arc<NodeList>,
}

impl Client {
    /// Creates a client of the cluster that `trust` describes. It connects when it is first used. Call this within a
    /// Tokio runtime.
    ///
    /// # Errors
    ///
    /// [`Error::Address`] if the view has an invalid address.
    pub fn new(trust: Trust, options: Options) -> Result<Self, Error> {
        let options = options.capped();
        let node_list = Arc::new(NodeList::new(trust.view(), options)?);
        let trust = Arc::new(trust);
        let latest_config = Arc::new(LatestClusterConfig::new(Arc::clone(&trust), Arc::clone(&node_list)));
        Ok(Self { trust, latest_config, options, node_list })
    }

    /// The trust file that this client was created with. [`Client::latest_trust`] adds the views that it has learned
    /// since.
    pub fn trust(&self) -> &Trust {
        &self.trust
    }

    /// Like [`Client::open`], but does not decrypt. For [`Verdict::Released`] the token in the answer opens the mail
    /// ([`SealedMail::unlock`]).
    #[doc(hidden)]
    pub async fn redeem(&self, identity: &Identity, mail: &SealedMail) -> Result<Outcome, Error> {
        self.check_for_receipt(identity, mail).await?;
        let receipt = identity.sign(Nrr(MailReference::to(mail.nro())))?;
        self.submit(Method::Redeem, identity, mail, receipt.bytes().to_vec()).await
    }

    /// Accepts the mail as its recipient: signs the receipt, submits it, and decrypts the mail if it is released. An
    /// existing verdict is a result, not an error.
    ///
    /// Decrypting blocks the calling task. For a large mail, run this call with Tokio's `Handle::block_on` inside
    /// `spawn_blocking`.
    ///
    /// **When dropped:** the receipt may have been submitted, and the mail be released. Nothing of the mail has been
    /// returned; call again to get it.
    ///
    /// # Errors
    ///
    /// Any [`Error`] but [`Error::Undecided`]. Errors about the mail are returned before anything is signed, except
    /// [`Error::Fraud`]: the sender has encrypted something other than what it signed.
    /// [`Error::Io`] may come after the receipt was recorded, and then says so: call again once there is disk space for
    /// the mail.
    pub async fn open(&self, identity: &Identity, mail: &mut SealedMail) -> Result<OpenOutcome, Error> {
        let lock = self.check_for_receipt(identity, mail).await?;
        // Fail before the receipt is signed if the sealed part or the temporary file is unavailable.
        mail.part()?;
        let mut content = Spool::new()?;
        let outcome = self.redeem(identity, mail).await?;
        if outcome.verdict != Verdict::Released {
            return Ok(OpenOutcome::Shut(outcome));
        }
        match mail.unlock(&lock, &outcome.token, io::BufWriter::new(&mut content)) {
            Ok(length) => {
                io::Seek::rewind(&mut content)?;
                Ok(OpenOutcome::Opened { mail: content, length, outcome })
            }
            Err(mail_sealing::Error::Garbage(defect)) => {
                let proof =
                    Box::pin(self.fetch_proof(identity, mail, Claim::Fraud, ContentDisclosure::Content))
                        .await;
                let proof = proof.map(|(proof, _)| proof);
                Err(Error::Fraud(Box::new(Fraud { garbage: defect, proof })))
            }
            Err(mail_sealing::Error::Read(error) | mail_sealing::Error::Write(error)) => {
                let message = format!(
                    "the receipt is recorded, but the mail could not be opened here: {error}. Free some disk \
                     space, and open it again"
                );
                Err(io::Error::new(error.kind(), message).into())
            }
            Err(other) => Err(other.into()),
        }
    }

    /// Declines the mail as its recipient. Returns the final verdict, which differs if the mail was decided earlier.
    ///
    /// **When dropped:** the refusal may have been submitted. Call again to get the verdict.
    ///
    /// # Errors
    ///
    /// Those of [`Client::open`], except [`Error::Fraud`].
    pub async fn refuse(&self, identity: &Identity, mail: &SealedMail) -> Result<Outcome, Error> {
        self.check_mail(mail).await?;
        check_party(identity, mail, Party::Recipient)?;
        let refusal = identity.sign(Refusal(MailReference::to(mail.nro())))?;
        self.submit(Method::Refuse, identity, mail, refusal.bytes().to_vec()).await
    }

    /// Withdraws the mail as its sender. Returns the final verdict, which differs if the mail was decided earlier.
    ///
    /// **When dropped:** the withdrawal may have been submitted. Call again to get the verdict.
    ///
    /// # Errors
    ///
    /// Those of [`Client::open`], except [`Error::Fraud`].
    pub async fn withdraw(&self, identity: &Identity, mail: &SealedMail) -> Result<Outcome, Error> {
        self.check_mail(mail).await?;
        check_party(identity, mail, Party::Sender)?;
        let withdrawal = identity.sign(Withdrawal(MailReference::to(mail.nro())))?;
        self.submit(Method::Withdraw, identity, mail, withdrawal.bytes().to_vec()).await
    }

    /// Returns the verdict, or `None` while the mail is undecided. Either party may call this. Once the deadline and
    /// the grace period have passed, this call makes the cluster record [`Verdict::Expired`].
    ///
    /// **When dropped:** nothing has changed, except that Expired may be on record if it was due.
    ///
    /// # Errors
    ///
    /// Those of [`Client::open`], except [`Error::Fraud`].
    pub async fn status(&self, identity: &Identity, mail: &SealedMail) -> Result<Option<Outcome>, Error> {
        self.check_mail(mail).await?;
        check_party(identity, mail, Party::Either)?;
        let call: retrying_call::Call<_> =
            |mut node, request| Box::pin(async move { node.get_status(request).await });
        let caller_key = identity.key_id();
        let verify = |trust: &Trust, response| {
            response::verify_outcome(trust, caller_key, mail.nro(), crate::now(), response)
        };
        self.call_cluster(Method::Status, identity, mail, None, call, verify).await
    }

    /// Fetches the proof of the verdict, whichever it is. Either party may call this. The proof is verified, except for
    /// decrypting the mail.
    ///
    /// **When dropped:** as [`Client::status`].
    ///
    /// # Errors
    ///
    /// [`Error::Undecided`], [`Error::OtherNro`], or those of [`Client::status`]. [`Error::Sealed`] if the mail was
    /// released, but the lock to be disclosed is invalid; [`ContentDisclosure::Acceptance`] does not need the lock.
    pub async fn proof(
        &self,
        identity: &Identity,
        mail: &SealedMail,
        disclosure: ContentDisclosure,
    ) -> Result<(Proof, Report), Error> {
        Box::pin(self.fetch_proof(identity, mail, Claim::Verdict, disclosure)).await
    }

    /// Fetches the recipient's proof that the sender encrypted something other than what it signed. This call does not
    /// check that claim: pass the proof and the sealed part to `verify::verify_with_mail`.
    ///
    /// **When dropped:** as [`Client::status`].
    ///
    /// # Errors
    ///
    /// Those of [`Client::proof`].
    pub async fn fraud_proof(
        &self,
        identity: &Identity,
        mail: &SealedMail,
    ) -> Result<(Proof, Report), Error> {
        Box::pin(self.fetch_proof(identity, mail, Claim::Fraud, ContentDisclosure::Content)).await
    }

    async fn fetch_proof(
        &self,
        identity: &Identity,
        mail: &SealedMail,
        claim: Claim,
        disclosure: ContentDisclosure,
    ) -> Result<(Proof, Report), Error> {
        self.check_mail(mail).await?;
        check_party(identity, mail, Party::Either)?;
        let lock = match (mail.terms().protocol, disclosure) {
            (Protocol::Cmp2, ContentDisclosure::Content) => mail.lock_for(identity.sealing_key()).map(Some),
            _ => Ok(None),
        };
        let disclosed_lock = lock.as_ref().ok().and_then(Option::as_ref);
        let call: retrying_call::Call<_> =
            |mut node, request| Box::pin(async move { node.get_proof(request).await });
        let verify_proof = |trust: &Trust, response| {
            response::assemble_proof(trust, mail.exchange(), claim, disclosed_lock, response)
        };
        // A proof from an unknown epoch yields `None`, and is requested again once the view has been refreshed.
        let verify = |trust: &Trust, response| {
            let is_unknown_epoch = membership_refresh::is_from_unknown_epoch(trust, &response);
            if is_unknown_epoch { Ok(None) } else { verify_proof(trust, response).map(Some) }
                .map(CheckedResponse::Verified)
        };
        let response = self.call_cluster(Method::Proof, identity, mail, None, call, verify).await?;
        let proof_and_report = match response.ok_or(Error::Undecided)? {
            Some(proof_and_report) => proof_and_report,
            None => {
                self.refresh_view().await;
                let verify =
                    |trust: &Trust, response| verify_proof(trust, response).map(CheckedResponse::Verified);
                let response = self.call_cluster(Method::Proof, identity, mail, None, call, verify).await?;
                response.ok_or(Error::Undecided)?
            }
        };
        let (expected, found) = (mail.nro().digest(), proof_and_report.0.certificate.leaf().nro);
        if expected != found {
            return Err(Error::OtherNro { expected, found });
        }
        match lock {
            // An invalid lock matters only for a released mail: no other proof discloses the lock.
            Err(error) if proof_and_report.1.verdict == Verdict::Released => Err(error.into()),
            _ => Ok(proof_and_report),
        }
    }

    /// How many members may be compromised.
    fn max_faulty(&self) -> usize {
        self.trust.view().quorum().f()
    }

    fn new_response_tally(&self) -> ResponseTally {
        ResponseTally::new(self.trust.view().quorum())
    }

    /// Logs that the server at `server_index` sent a response that failed verification, and marks it as Byzantine.
    fn report_invalid_response(&self, server_index: usize, reason: &str) {
        let node = self.node_list.nodes.get(server_index).map(|node| node.name.as_str());
        tracing::warn!(node, lie = reason, "a server's answer does not verify");
        self.node_list.mark_byzantine(server_index);
    }

    /// Runs all of a recipient's checks before it signs a receipt. Returns the lock.
    async fn check_for_receipt(
        &self,
        identity: &Identity,
        mail: &SealedMail,
    ) -> Result<EncryptedFileKey, Error> {
        if !mail.is_whole() {
            let message =
                "only the header of this mail was read: signing a receipt requires the whole sealed mail";
            return Err(io::Error::other(message).into());
        }
        self.check_mail(mail).await?;
        lock_for_recipient(identity, mail)
    }

    /// Submits a signed receipt, refusal or withdrawal, and returns the verdict.
    async fn submit(
        &self,
        method: Method,
        identity: &Identity,
        mail: &SealedMail,
        evidence: Vec<u8>,
    ) -> Result<Outcome, Error> {
        let call: retrying_call::Call<_> = match method {
            Method::Withdraw => |mut node, request| Box::pin(async move { node.withdraw(request).await }),
            Method::Refuse => |mut node, request| Box::pin(async move { node.refuse(request).await }),
            _ => |mut node, request| Box::pin(async move { node.redeem(request).await }),
        };
        let caller_key = identity.key_id();
        let verify = |trust: &Trust, response| match response::verify_outcome(
            trust,
            caller_key,
            mail.nro(),
            crate::now(),
            response,
        )? {
            CheckedResponse::Undecided => {
                Err("the server reports the mail as undecided, but this request must return a final outcome"
                    .to_owned())
            }
            verified => Ok(verified),
        };
        match self.call_cluster(method, identity, mail, Some(&evidence), call, verify).await {
            Err(Error::Rejected(rejection)) => {
                Err(Error::Rejected(Box::pin(self.explain_revocation(rejection, identity, mail)).await))
            }
            outcome => outcome?.ok_or(Error::Undecided),
        }
    }
}

/// Returns the mail's lock, after checking that `identity` is the recipient and that its copy of the lock is valid. The
/// sender is not verified here: use [`SealedMail::check`].
///
/// # Errors
///
/// [`Error::Stranger`] if `identity` is not the recipient, and [`Error::Sealed`] if the lock is invalid.
#[doc(hidden)]
pub fn lock_for_recipient(identity: &Identity, mail: &SealedMail) -> Result<EncryptedFileKey, Error> {
    check_party(identity, mail, Party::Recipient)?;
    Ok(mail.lock_for(identity.sealing_key())?)
}

/// Checks that `identity` is the given party to the exchange. Anybody else gets [`Error::Stranger`].
fn check_party(identity: &Identity, mail: &SealedMail, party: Party) -> Result<(), Error> {
    let (terms, key) = (mail.terms(), identity.key_id());
    let is_sender = terms.sender.address == *identity.address() && terms.sender.key == key;
    let is_recipient = terms.recipient.address == *identity.address()
        && terms.recipient.key.is_none_or(|required_key| required_key == key);
    let is_authorized = match party {
        Party::Sender => is_sender,
        Party::Recipient => is_recipient,
        Party::Either => is_sender || is_recipient,
    };
    if is_authorized {
        return Ok(());
    }
    Err(Error::Stranger {
        party,
        identity: identity.address().clone(),
        key,
        sender: terms.sender.address.clone(),
        recipient: terms.recipient.address.clone(),
    })
}
