//! Follows the cluster to its newest view, so that any of its trust files gives the same results.
//!
//! # Specification
//!
//! Each call runs against the newest view that the client knows. Concurrently the client asks that view's members for
//! their trust file, if it has not done so within [`MAX_VIEW_AGE`], and again every [`VIEW_POLL_INTERVAL`] while the
//! call lasts. When a newer view arrives, the call starts over with its members. A self-verifying result is returned at
//! once. Any other result, such as "undecided", depends on the membership, and waits until the view is confirmed.
//!
//! A newer view needs one answer, since it is signed by the cluster's key. A view is confirmed when a quorum of its
//! members knows none newer, or nobody is left to ask. Unless that happens quickly, the addresses in earlier views are
//! asked too: one of them may be the only one that still answers.
//!
//! A view is newer only if it [continues](Trust::continues) the client's. One of another branch is never adopted and
//! confirms nothing, but calls that fail report it (tests in `tests/promises/old_trust.rs`).

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::{GetTrustRequest, ProofParts};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::evidence;
use fairpost_proto::trust::{self, Trust};
use fairpost_proto::vote::QuorumCertificate;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::nodes::{Node, NodeList};
use super::{Client, Error};
use crate::messages::sealed_mail::SealedMail;
use crate::pki::trust::ViewConflict;

/// How long a view is used without asking for a newer one.
pub(crate) const MAX_VIEW_AGE: Duration = Duration::from_secs(60);
/// How often the client asks for a newer view while a call makes no progress.
pub(super) const VIEW_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the members have to confirm their view before earlier addresses are asked too.
const FORMER_MEMBER_DELAY: Duration = Duration::from_millis(250);
/// The maximum number of former members that are asked for a newer view.
const MAX_FORMER_MEMBERS: usize = 128;

/// The newest view that a client and its clones know.
pub(super) struct LatestClusterConfig {
    view: watch::Sender<(Arc<Trust>, Arc<NodeList>)>,
    refresh_state: Mutex<RefreshState>,
}

/// When the view's members were last asked for a newer view, and the last conflicting answer.
#[derive(Default)]
struct RefreshState {
    started_at: Option<Instant>,
    confirmed_at: Option<Instant>,
    conflict: Option<ViewConflict>,
}

/// What a server knows of the cluster's views.
enum ViewResponse {
    Newer(Box<Trust>),
    NoneNewer,
    Failed,
}

impl LatestClusterConfig {
    pub(super) fn new(trust: Arc<Trust>, node_list: Arc<NodeList>) -> Self {
        Self { view: watch::Sender::new((trust, node_list)), refresh_state: Mutex::default() }
    }

    fn refresh_state(&self) -> MutexGuard<'_, RefreshState> {
        self.refresh_state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the caller is to refresh the view: one of many concurrent calls does it for all.
    fn claim_refresh(&self, max_age: Duration) -> bool {
        let mut state = self.refresh_state();
        let is_due = !is_recent(state.started_at, max_age);
        if is_due {
            state.started_at = Some(Instant::now());
        }
        is_due
    }

    /// Switches to `trust`, unless a concurrent call has already adopted that epoch, or a conflicting chain of views.
    fn adopt_view(&self, trust: Trust, node_list: NodeList) {
        self.view.send_if_modified(|current| {
            let is_newer = trust.continues(&current.0) && trust.view().epoch() > current.0.view().epoch();
            if is_newer {
                *current = (Arc::new(trust), Arc::new(node_list));
                *self.refresh_state() = RefreshState::default();
            }
            is_newer
        });
    }
}

fn is_recent(time: Option<Instant>, max_age: Duration) -> bool {
    time.is_some_and(|time| time.elapsed() < max_age)
}

impl Client {
    /// Fetches the cluster's current membership. The result has the same cluster key, and extends this client's trust
    /// file. If nobody answers, it is the newest that the client knows. Each server has one
    /// [attempt](super::Options::attempt), which starts after its name lookup.
    ///
    /// Other calls follow reconfigurations automatically. This is for sealing, and for keeping the trust file current:
    /// the addresses in an old one may stop answering. Pass the result to the functions that work offline:
    /// [`seal`](crate::seal::seal), [`Card::check`](crate::Card::check) and [`SealedMail::check`].
    ///
    /// **When dropped:** the client keeps what it has learned until then.
    pub async fn latest_trust(&self) -> Trust {
        self.refresh_view().await;
        self.known_trust().as_ref().clone()
    }

    /// The newest trust file that this client and its clones have learned of. Sends no request.
    #[doc(hidden)]
    pub fn known_trust(&self) -> Arc<Trust> {
        Arc::clone(&self.latest_config.view.borrow().0)
    }

    /// The last server whose trust file has conflicted with this client's, if any. Sends no request.
    pub fn view_conflict(&self) -> Option<ViewConflict> {
        self.latest_config.refresh_state().conflict.clone()
    }

    /// Appends the advice for a conflict, if there was one, to an error that the servers' answers have caused.
    pub(super) fn with_view_conflict(&self, mut error: Error) -> Error {
        if let Some((message, conflict)) = error.last_message_mut().zip(self.view_conflict()) {
            message.push_str(&format!(". Also, {conflict}"));
        }
        error
    }

    /// Returns a copy of this client, pinned to the newest view that it knows.
    pub(super) fn pinned_to_latest_view(&self) -> Self {
        let (trust, node_list) = self.latest_config.view.borrow().clone();
        Self { trust, node_list, latest_config: Arc::clone(&self.latest_config), options: self.options }
    }

    /// Runs `call` on the newest view, and again on each newer one that arrives meanwhile. A result that is not
    /// self-verifying is returned once the view was confirmed within `max_age`, or at `deadline`.
    pub(crate) async fn run_on_latest_view<T, F: Future<Output = T>>(
        &self,
        max_age: Duration,
        deadline: Instant,
        mut call: impl FnMut(Self) -> F,
        is_self_verifying: fn(&T) -> bool,
    ) -> T {
        loop {
            let client = self.pinned_to_latest_view();
            let pending_call = Box::pin(call(client.clone()));
            let confirmed_result = async {
                let result = pending_call.await;
                if is_self_verifying(&result) {
                    return Some(result);
                }
                if !is_recent(self.latest_config.refresh_state().confirmed_at, max_age)
                    && Instant::now() < deadline
                {
                    let _ = timeout_at(deadline, self.refresh_view()).await;
                }
                (self.known_trust().view().epoch() == client.trust.view().epoch()).then_some(result)
            };
            tokio::select! {
                biased;
                // Polling only serves to end a call to an outdated view early, so it need not follow `max_age`.
                () = client.wait_for_newer_view(MAX_VIEW_AGE, VIEW_POLL_INTERVAL) => {}
                result = confirmed_result => if let Some(result) = result {
                    return result;
                }
            }
        }
    }

    /// Completes when a view newer than this client's is known. Polls for one immediately, unless that was done within
    /// `max_age`, and then after each `poll_interval`.
    pub(super) async fn wait_for_newer_view(&self, mut max_age: Duration, poll_interval: Duration) {
        let epoch = self.trust.view().epoch();
        let mut view = self.latest_config.view.subscribe();
        let newer = async { view.wait_for(|(trust, _)| trust.view().epoch() > epoch).await.is_ok() };
        let polling = async {
            loop {
                if self.latest_config.claim_refresh(max_age) {
                    self.refresh_view().await;
                }
                sleep(poll_interval).await;
                max_age = poll_interval;
            }
        };
        tokio::select! {
            biased;
            _ = newer => {}
            () = polling => {}
        }
    }

    /// Checks the mail's NRO. Before failing for a reason that depends on the view, such as an unknown CA, it asks for
    /// a newer view.
    pub(super) async fn check_mail(&self, mail: &SealedMail) -> Result<(), Error> {
        let mut result = self.check_mail_offline(mail);
        if result.as_ref().is_err_and(depends_on_view) {
            let _ = timeout(self.options.deadline, self.refresh_view()).await;
            result = self.check_mail_offline(mail);
        }
        Ok(result?)
    }

    /// Checks the mail's NRO under the known views. Any of them will do: a mail that was decided keeps its verdict when
    /// its sender's CA is removed, and the cluster rejects one that was not.
    pub(super) fn check_mail_offline(&self, mail: &SealedMail) -> Result<(), evidence::Error> {
        let (trust, now) = (self.known_trust(), crate::now());
        let mut earlier_views = (0..trust.view().epoch()).rev().filter_map(|epoch| trust.view_of(epoch));
        match mail.check(&trust, now) {
            Err(error)
                if depends_on_view(&error)
                    && earlier_views.any(|view| mail.check_against_view(view, now).is_ok()) =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// Fetches newer views until the servers report no more.
    pub(super) async fn refresh_view(&self) {
        while let Some(trust) = Box::pin(self.pinned_to_latest_view().newer_trust()).await {
            let Ok(node_list) = NodeList::new(trust.view(), self.options) else { return };
            self.latest_config.adopt_view(trust, node_list);
        }
    }

    /// The first trust file from any server that is newer than this client's.
    async fn newer_trust(&self) -> Option<Trust> {
        let own_trust_bytes = &self.trust.to_bytes();
        let members = self.trust.view().members().iter().zip(&self.node_list.nodes);
        let mut member_requests: FuturesUnordered<_> =
            members.map(|(member, node)| self.request_trust(member, node, own_trust_bytes)).collect();
        let ask_former_member = |member| async move {
            sleep(FORMER_MEMBER_DELAY).await;
            let Ok(node) = Node::new(member, self.options) else { return ViewResponse::Failed };
            self.request_trust(member, &node, own_trust_bytes).await
        };
        let mut former_member_requests: FuturesUnordered<_> =
            former_members(&self.trust).into_iter().map(ask_former_member).collect();
        let mut confirmations = 0;
        while confirmations < self.trust.view().quorum().q() {
            let (response, is_member) = tokio::select! {
                Some(response) = member_requests.next() => (response, true),
                Some(response) = former_member_requests.next() => (response, false),
                else => break,
            };
            match response {
                ViewResponse::Newer(trust) => return Some(*trust),
                ViewResponse::NoneNewer if is_member => confirmations += 1,
                ViewResponse::NoneNewer | ViewResponse::Failed => {}
            }
        }
        if confirmations > 0 {
            self.latest_config.refresh_state().confirmed_at = Some(Instant::now());
        }
        None
    }

    /// Asks one server. `own_trust_bytes` is the encoding of this client's trust.
    async fn request_trust(&self, member: &Member, node: &Node, own_trust_bytes: &[u8]) -> ViewResponse {
        let mut cluster =
            ClusterClient::new(node.channel.clone()).max_decoding_message_size(trust::MAX_BYTES + 16);
        let call = Box::pin(cluster.get_trust(GetTrustRequest {}));
        let Ok(Ok(response)) = node.target.timeout_after_lookup(self.options.attempt, call).await else {
            return ViewResponse::Failed;
        };
        let trust_bytes = response.into_inner().trust;
        if trust_bytes == own_trust_bytes {
            return ViewResponse::NoneNewer;
        }
        match Trust::parse_update(&trust_bytes, &self.trust) {
            Ok(trust) if self.trust.continues(&trust) => ViewResponse::NoneNewer,
            Ok(trust) if trust.continues(&self.trust) => ViewResponse::Newer(Box::new(trust)),
            Ok(trust) if trust.conflicts_with(&self.trust) => {
                self.latest_config.refresh_state().conflict = Some(ViewConflict::new(member));
                ViewResponse::Failed
            }
            _ => ViewResponse::Failed,
        }
    }
}

/// The servers of earlier views that the newest one does not name at the same address, latest first.
fn former_members(trust: &Trust) -> Vec<&Member> {
    let views = (0..=trust.view().epoch()).rev().filter_map(|epoch| trust.view_of(epoch));
    let mut seen = HashSet::new();
    let distinct = views
        .flat_map(|view| view.members())
        .filter(|member| seen.insert((member.address.as_str(), member.identity.to_bytes())));
    distinct.skip(trust.view().members().len()).take(MAX_FORMER_MEMBERS).collect()
}

/// Whether another view of the same cluster could accept the mail.
pub(super) const fn depends_on_view(error: &evidence::Error) -> bool {
    matches!(error, evidence::Error::Certificate { .. } | evidence::Error::Lifetime { .. })
}

/// Whether the quorum certificate in `parts` is from a later epoch than `trust` knows.
pub(super) fn is_from_unknown_epoch(trust: &Trust, parts: &ProofParts) -> bool {
    let epoch = QuorumCertificate::parse(&parts.certificate).ok().and_then(|certificate| certificate.epoch());
    epoch.is_some_and(|epoch| epoch > trust.view().epoch())
}
