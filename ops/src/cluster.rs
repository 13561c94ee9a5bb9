//! An operator's client for a cluster: calls one member, or all concurrently.

use std::path::Path;
use std::time::Duration;

use fairpost::trust::ViewConflict;
use fairpost_api::tls::{self, ChannelOptions, ExpectedPeer};
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::audit_client::AuditClient;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::history_client::HistoryClient;
use fairpost_api::v1::{GetNodeRequest, GetRefusalsRequest, GetTrustRequest};
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::trust::{self, Trust};
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tonic::Code;
use tonic::transport::Channel;

use crate::member_timeout::member_timeout;
use crate::operator::OperatorCredentials;
use crate::settings;
use crate::status::explain;

/// Maximum size of a response from the admin service. Proofs contain a trust file, so they can be large.
const MAX_ADMIN_RESPONSE_SIZE: usize = 64 << 20;
/// Maximum size of a response from the audit and history services. An export chunk is 256 KiB plus one record.
const MAX_RECORDS_RESPONSE_SIZE: usize = 8 << 20;

/// A cluster's trust file, and the operator who calls its members.
pub struct Cluster {
    pub trust: Trust,
    /// The credentials with which calls are made.
    pub operator: OperatorCredentials,
    /// The timeout for a call to one member.
    pub request_timeout: Duration,
}

/// A member's name, with its response or the reason why there is none.
pub type MemberResponse<T> = (String, Result<T, String>);

/// Every member that answered rejected the operator's key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this key is not an operator key of this cluster: {reason} ({})", by.join(", "))]
pub struct OperatorKeyRejected {
    /// The members that refuse it.
    pub by: Vec<String>,
    /// The reason that the first of them reports.
    pub reason: String,
}

/// A failed call to a member.
struct Failure {
    problem: String,
    /// Whether the member answered, and refuses the operator's key.
    is_key_rejected: bool,
}

impl Cluster {
    /// Reads the trust file and the operator's key.
    ///
    /// # Errors
    ///
    /// If one of the files can't be used.
    pub fn open(trust: &Path, operator: &Path, timeout: Duration) -> Result<Self, settings::Error> {
        Ok(Self {
            trust: settings::read_trust(trust)?,
            operator: OperatorCredentials::open(operator)?,
            request_timeout: timeout,
        })
    }

    /// The newest view in the trust file.
    pub fn view(&self) -> &View {
        self.trust.view()
    }

    /// The cluster as it was in `epoch`; `None` if there is no such epoch.
    pub(crate) fn at(&self, epoch: u32) -> Option<Self> {
        Some(Self {
            trust: self.trust.at(epoch)?,
            operator: self.operator.clone(),
            request_timeout: self.request_timeout,
        })
    }

    /// A client for a member's admin service. It connects on first use.
    pub(crate) fn admin_client(&self, member: &Member) -> Result<AdminClient<Channel>, String> {
        self.admin_with_timeout(member, self.request_timeout)
    }

    /// Like `admin_client`, but with a custom timeout for slow calls.
    pub(crate) fn admin_with_timeout(
        &self,
        member: &Member,
        timeout: Duration,
    ) -> Result<AdminClient<Channel>, String> {
        admin_client(&self.operator, member, timeout)
    }

    /// A client for a member's audit service. It has no request timeout, so that streams can run for any length of
    /// time; the caller must bound other calls.
    pub(crate) fn audit_client(&self, member: &Member) -> Result<AuditClient<Channel>, String> {
        Ok(AuditClient::new(self.channel_without_timeout(member)?)
            .max_decoding_message_size(MAX_RECORDS_RESPONSE_SIZE))
    }

    /// Like `audit_client`, but for a member's history service.
    pub(crate) fn history_client(&self, member: &Member) -> Result<HistoryClient<Channel>, String> {
        Ok(HistoryClient::new(self.channel_without_timeout(member)?)
            .max_decoding_message_size(MAX_RECORDS_RESPONSE_SIZE))
    }

    /// A channel to `member` whose requests never time out. The cluster's timeout applies only to connecting.
    pub(crate) fn channel_without_timeout(&self, member: &Member) -> Result<Channel, String> {
        let options = ChannelOptions {
            connect_timeout: self.request_timeout,
            request_timeout: None,
            ..ChannelOptions::default()
        };
        self.operator.channel(member, options).map_err(|error| error.to_string())
    }

    /// How long an open stream may be idle: three times the call timeout, and at least 30 s. That allows for a chunk
    /// being read while the previous one is written.
    pub(crate) fn stream_idle_timeout(&self) -> Duration {
        self.request_timeout.max(Duration::from_secs(10)).saturating_mul(3)
    }

    /// Fails if the members refuse personal data to this key, which must not look like an outage.
    pub async fn check_evidence_access(&self) -> Result<(), OperatorKeyRejected> {
        self.call_all(async |mut admin| admin.get_refusals(GetRefusalsRequest {}).await).await.map(drop)
    }

    /// Makes one call to the admin service of every member, concurrently.
    pub(crate) async fn call_all<T>(
        &self,
        call: impl AsyncFn(AdminClient<Channel>) -> Result<T, tonic::Status>,
    ) -> Result<Vec<MemberResponse<T>>, OperatorKeyRejected> {
        self.call_all_with(|member| self.admin_client(member), call).await
    }

    /// Like `call_all`, but for any service: `connect` creates the client for a member. Each call times out after
    /// `request_timeout`.
    pub(crate) async fn call_all_with<C, T>(
        &self,
        connect: impl Fn(&Member) -> Result<C, String>,
        call: impl AsyncFn(C) -> Result<T, tonic::Status>,
    ) -> Result<Vec<MemberResponse<T>>, OperatorKeyRejected> {
        let (connect, call) = (&connect, &call);
        let unreachable = |problem: String| Failure { problem, is_key_rejected: false };
        let calls = self.view().members().iter().map(|member| async move {
            let request = async {
                let client = connect(member).map_err(unreachable)?;
                call(client).await.map_err(|status| Failure {
                    problem: explain(&status),
                    is_key_rejected: status.code() == Code::PermissionDenied,
                })
            };
            let timed_out = |_| Err(unreachable(format!("no answer within {:?}", self.request_timeout)));
            (
                member.name.clone(),
                member_timeout(member, self.request_timeout, request).await.unwrap_or_else(timed_out),
            )
        });
        let responses = join_all(calls).await;
        match key_rejection(&responses, self.view().quorum().f()) {
            Some(rejection) => Err(rejection),
            None => Ok(responses
                .into_iter()
                .map(|(name, response)| (name, response.map_err(|failure| failure.problem)))
                .collect()),
        }
    }
}

/// The newest trust file that the members have, or `trust` itself if none answers. Each call times out after `timeout`,
/// and the slowest `f` members are not awaited.
pub async fn newest_trust(trust: Trust, timeout: Duration) -> Trust {
    newest_trust_from(None, trust, timeout).await.0
}

/// Like [`newest_trust`], but asks these `servers`, if given, in place of the members. Also returns a server that has
/// answered with another branch of views.
pub async fn newest_trust_from(
    servers: Option<&[Member]>,
    mut trust: Trust,
    timeout: Duration,
) -> (Trust, Option<ViewConflict>) {
    loop {
        let known_trust = &trust;
        let quorum = trust.view().quorum();
        let calls = servers.unwrap_or(known_trust.view().members()).iter().map(|member| async move {
            let mut client = public_client(member, timeout)?.max_decoding_message_size(trust::MAX_BYTES);
            let response =
                member_timeout(member, timeout, client.get_trust(GetTrustRequest {})).await.ok()?.ok()?;
            Some((member, Trust::parse_update(&response.get_ref().trust, known_trust).ok()?))
        });
        let mut calls = calls.collect::<FuturesUnordered<_>>();
        let mut confirmations = 0;
        let mut newer = None;
        let mut conflict = None;
        while newer.is_none() && confirmations < quorum.n() - quorum.f() {
            match calls.next().await {
                Some(Some((_, reported))) if known_trust.continues(&reported) => confirmations += 1,
                Some(Some((_, reported))) if reported.continues(known_trust) => newer = Some(reported),
                Some(Some((member, reported))) if reported.conflicts_with(known_trust) => {
                    conflict = Some(ViewConflict::new(member))
                }
                Some(_) => {}
                None => break,
            }
        }
        drop(calls);
        match newer {
            Some(newer) => trust = newer,
            None => return (trust, conflict),
        }
    }
}

/// The cluster's feature level: that of the view, unless more than `f` members report a higher one.
pub async fn level(view: &View, timeout: Duration) -> u16 {
    let calls = view.members().iter().map(|member| async move {
        let node =
            member_timeout(member, timeout, public_client(member, timeout)?.get_node(GetNodeRequest {}))
                .await
                .ok()?
                .ok()?;
        u16::try_from(node.into_inner().level).ok()
    });
    confirmed_level(view, join_all(calls).await.into_iter().flatten().collect())
}

/// The highest level that `f + 1` members have reached, and at least that of the view.
pub(crate) fn confirmed_level(view: &View, mut reported_levels: Vec<u16>) -> u16 {
    reported_levels.sort_unstable_by(|one, other| other.cmp(one));
    reported_levels.get(view.quorum().f()).copied().unwrap_or_default().max(view.parameters().feature_level)
}

/// A client for a member's public service, which needs no key.
fn public_client(member: &Member, timeout: Duration) -> Option<ClusterClient<Channel>> {
    let options = ChannelOptions { connect_timeout: timeout, ..ChannelOptions::default() };
    let config = tls::client_config(ExpectedPeer::Identity(member.identity), None).ok()?;
    Some(ClusterClient::new(tls::channel(&member.address.parse().ok()?, config, options)))
}

/// Builds a request addressed to `epoch`, since several epochs may run at one member's address.
pub(crate) fn request_for_epoch<T>(epoch: Option<u32>, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    if let Some(epoch) = epoch {
        request.metadata_mut().insert(fairpost_api::FOR_EPOCH, epoch.into());
    }
    request
}

/// Concludes that the operator's key is rejected if no call succeeded and more than `faults` members refused it.
/// Otherwise a single Byzantine member could make an outage look like a rejected key.
fn key_rejection<T>(
    responses: &[(String, Result<T, Failure>)],
    faults: usize,
) -> Option<OperatorKeyRejected> {
    let refusals = responses.iter().filter_map(|(name, response)| {
        let failure = response.as_ref().err().filter(|failure| failure.is_key_rejected)?;
        Some((name, &failure.problem))
    });
    let refusals: Vec<(&String, &String)> = refusals.collect();
    let (_, reason) = refusals.first()?;
    let any_succeeded = responses.iter().any(|(_, response)| response.is_ok());
    (!any_succeeded && refusals.len() > faults).then(|| OperatorKeyRejected {
        by: refusals.iter().map(|(name, _)| (*name).clone()).collect(),
        reason: (*reason).clone(),
    })
}

/// A client for a member's admin service. It connects on first use.
pub(crate) fn admin_client(
    operator: &OperatorCredentials,
    member: &Member,
    timeout: Duration,
) -> Result<AdminClient<Channel>, String> {
    let options = ChannelOptions {
        connect_timeout: timeout,
        request_timeout: Some(timeout),
        ..ChannelOptions::default()
    };
    let channel = operator.channel(member, options).map_err(|error| error.to_string())?;
    Ok(AdminClient::new(channel).max_decoding_message_size(MAX_ADMIN_RESPONSE_SIZE))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Who rejects the key, if it counts as rejected. `+` accepts it, `-` rejects it, and a space is another failure.
    fn refused_by(answers: &str) -> Option<Vec<String>> {
        let responses = (1..).zip(answers.chars()).map(|(number, answer)| {
            let failure =
                |is_key_rejected| Err(Failure { problem: "you are nobody".into(), is_key_rejected });
            (format!("n{number}"), if answer == '+' { Ok(()) } else { failure(answer == '-') })
        });
        key_rejection(&responses.collect::<Vec<_>>(), 1).map(|rejection| rejection.by)
    }

    #[test]
    fn a_key_counts_as_rejected_if_more_than_f_refuse_it_and_none_accepts_it() {
        assert_eq!(refused_by("----").unwrap(), ["n1", "n2", "n3", "n4"]);
        assert_eq!(refused_by(" -- ").unwrap(), ["n2", "n3"]);
        // A single rejection may be Byzantine.
        assert_eq!(refused_by("  - "), None);
        assert_eq!(refused_by("--+-"), None);
        assert_eq!(refused_by("    "), None);
    }
}
