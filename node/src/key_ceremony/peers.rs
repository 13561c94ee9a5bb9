//! This node's calls to the other members of a proposal.

use std::time::Duration;

use fairpost_api::tls::Credentials;
use fairpost_api::v1::ceremony_client::CeremonyClient;
use fairpost_api::v1::{CeremonySuspectRequest, GetProgressRequest, GetTranscriptRequest, SubmitRequest};
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::key_ceremony::Transcript;
use futures::future::{BoxFuture, join_all};
use tonic::Status;
use tracing::debug;

use super::service::PeerTransport;
use crate::members::MemberChannel;
use crate::members::grpc_clients::{
    Error, connect, describe_status, request_with_timeout, response_within, with_timeout,
};

/// Long enough for a submitted message to be synced by a majority.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const TRANSCRIPT_TIMEOUT: Duration = Duration::from_secs(60);

/// The members of a proposal, by index.
pub(crate) struct Peers {
    own_index: u16,
    member_clients: Vec<CeremonyClient<MemberChannel>>,
}

impl Peers {
    /// Prepares a connection to each member. `index` is this node's own.
    pub(crate) fn new(proposal: &Proposal, index: u16, credentials: &Credentials) -> Result<Self, Error> {
        let client = |member| connect(member, credentials).map(CeremonyClient::new);
        Ok(Self {
            own_index: index,
            member_clients: proposal.members().iter().map(client).collect::<Result<_, _>>()?,
        })
    }

    /// Fetches a member's transcript, if it has finished. The transcript is not verified.
    pub(crate) async fn transcript(&self, member: u16) -> Result<Option<Transcript>, String> {
        let mut client = self.client(member)?;
        let progress_call = client.get_progress(request_with_timeout(REQUEST_TIMEOUT, GetProgressRequest {}));
        if response_within(REQUEST_TIMEOUT, progress_call).await?.trust.is_empty() {
            return Ok(None);
        }
        let download = async {
            let mut chunks = client
                .get_transcript(request_with_timeout(TRANSCRIPT_TIMEOUT, GetTranscriptRequest {}))
                .await?
                .into_inner();
            let mut bytes = Vec::new();
            while let Some(chunk) = chunks.message().await? {
                bytes.extend(chunk.bytes);
                if bytes.len() > Transcript::MAX_BYTES {
                    return Err(Status::out_of_range("the key ceremony transcript exceeds the size limit"));
                }
            }
            Ok(bytes)
        };
        let bytes =
            with_timeout(TRANSCRIPT_TIMEOUT, download).await.map_err(|status| describe_status(&status))?;
        // Parsing validates curve points, which is too slow for an async thread.
        let parsed = tokio::task::spawn_blocking(move || Transcript::parse(&bytes)).await;
        parsed.map_err(|error| error.to_string())?.map(Some).map_err(|error| error.to_string())
    }

    pub(crate) const fn count(&self) -> usize {
        self.member_clients.len()
    }

    fn client(&self, member: u16) -> Result<CeremonyClient<MemberChannel>, String> {
        self.member_clients
            .get(usize::from(member))
            .cloned()
            .ok_or_else(|| format!("there is no member {member}"))
    }
}

impl PeerTransport for Peers {
    fn submit(&self, member: u16, message: Vec<u8>) -> BoxFuture<'static, Result<String, String>> {
        let client = self.client(member);
        Box::pin(async move {
            let request = request_with_timeout(REQUEST_TIMEOUT, SubmitRequest { message, passed_on: true });
            Ok(response_within(REQUEST_TIMEOUT, client?.submit(request)).await?.refusal)
        })
    }

    fn suspect(&self, suspicions: Vec<Vec<u8>>, message: Vec<u8>) -> BoxFuture<'static, ()> {
        let others = self.member_clients.iter().zip(0_u16..).filter(|(_, index)| *index != self.own_index);
        let calls = others.map(|(client, index)| {
            let (mut client, suspicions, message) = (client.clone(), suspicions.clone(), message.clone());
            async move {
                let request =
                    request_with_timeout(REQUEST_TIMEOUT, CeremonySuspectRequest { suspicions, message });
                if let Err(status) = with_timeout(REQUEST_TIMEOUT, client.suspect(request)).await {
                    debug!(
                        index,
                        status = describe_status(&status),
                        "failed to tell another member that the leader is suspected of being faulty"
                    );
                }
            }
        });
        let calls = join_all(calls);
        Box::pin(async move { drop(calls.await) })
    }
}
