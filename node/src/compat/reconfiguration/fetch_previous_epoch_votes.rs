//! A new member fetches the previous members' claims, to learn which of their exchanges it now decides.
//!
//! # Relies on
//!
//! TLS pinned to each member's identity. Claims are not signed: each server fetches them itself, and votes accordingly.
//!
//! # Guarantees
//!
//! A Byzantine member cannot make this server store much more than an honest one claims (test
//! `one_member_cannot_announce_oversized_claims`).

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use fairpost_api::tls::Credentials;
use fairpost_api::v1::GetClaimsRequest;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_proto::cluster_config::View;
use futures::future::join_all;
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tracing::{debug, info, warn};

use super::backoff::Backoff;
use super::driver::request_with_timeout;
use super::epoch_files::EpochFilePaths;
use crate::keys::secret_file::sync_directory;
use crate::ledger::{EpochTimeRange, MailIdFile};
use crate::members::MemberChannel;
use crate::members::grpc_clients::connect;

/// How many bytes of a member's claims one call returns.
pub const PIECE: u64 = 1 << 20;
/// Bounds each request, whatever becomes of the connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The retry delay after a member's claims were malformed or could not be stored.
const STORE_RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{0}")]
    Request(#[from] Status),
    #[error(transparent)]
    Storage(#[from] io::Error),
}

/// The size that each member has announced for its claims, by member index.
type AnnouncedSizes = BTreeMap<u16, u64>;

/// Whether more than `faults` members, and so an honest one, have announced at least about half of `size`.
fn is_plausible(size: u64, sizes: &AnnouncedSizes, faults: usize) -> bool {
    sizes.values().filter(|other| size <= other.saturating_mul(2).saturating_add(PIECE)).count() > faults
}

pub(super) struct PreviousEpochVoteFetcher<'a> {
    pub(super) previous_view: &'a View,
    pub(super) current_view: &'a View,
    pub(super) files: &'a EpochFilePaths,
    pub(super) tenure: &'a EpochTimeRange,
    pub(super) credentials: &'a Credentials,
}

impl PreviousEpochVoteFetcher<'_> {
    /// Fetches the claims of all members, because one more than a quorum outweighs a Byzantine member's claims.
    pub(super) async fn run(&self) {
        let members = || (0..).zip(self.previous_view.members());
        let stored_sizes =
            members().filter_map(|(index, _)| Some((index, self.tenure.claims_before(index)?.size())));
        let sizes = &watch::Sender::new(stored_sizes.collect::<AnnouncedSizes>());
        let unfetched_members = members().filter(|(index, _)| self.tenure.claims_before(*index).is_none());
        let fetches = unfetched_members.map(|(index, member)| async move {
            // A member of both views serves its claims at its new address once the old epoch has retired.
            let at_new_address = self.current_view.member_by_key(member.key_id()).map(|(_, member)| member);
            let servers = std::iter::once(member).chain(at_new_address);
            let servers: Vec<_> =
                servers.filter_map(|server| connect(server, self.credentials).ok()).collect();
            let backoff = Backoff::new();
            for server in servers.iter().cycle() {
                match self.fetch(index, EpochsClient::new(server.clone()), sizes).await {
                    Ok(claims) => {
                        // `hear` records the member's claims in the tenure.
                        self.tenure.hear(index, claims);
                        return info!(
                            member = member.name,
                            "reconfiguration: fetched an old member's list of the mails whose outcome the \
                             old configuration still decides"
                        );
                    }
                    Err(Error::Request(status)) => {
                        debug!(member = member.name, %status, "reconfiguration: failed to fetch an old \
                            member's list of the mails whose outcome the old configuration still decides; \
                            retrying")
                    }
                    Err(Error::Storage(error)) => {
                        warn!(member = member.name, %error, "reconfiguration: failed to store an old \
                            member's list of the mails whose outcome the old configuration still decides; \
                            retrying");
                        sleep(STORE_RETRY_DELAY).await;
                    }
                }
                backoff.pause().await;
            }
        });
        join_all(fetches).await;
    }

    async fn fetch(
        &self,
        index: u16,
        server: EpochsClient<MemberChannel>,
        sizes: &watch::Sender<AnnouncedSizes>,
    ) -> Result<MailIdFile, Error> {
        let size = self.request_chunk(&server, u64::MAX).await?.0;
        sizes.send_modify(|sizes| {
            sizes.insert(index, size);
        });
        let faults = self.previous_view.quorum().f();
        let _ = sizes.subscribe().wait_for(|sizes| is_plausible(size, sizes, faults)).await;
        let path = self.files.path_of_claims_before(index);
        let partial = path.with_extension("part");
        if let Err(error) = self.download(&server, size, &partial).await {
            let _ = fs::remove_file(&partial).await;
            return Err(error);
        }
        let store_task = spawn_blocking(move || {
            let claims = MailIdFile::open(&partial).inspect_err(|_| drop(std::fs::remove_file(&partial)))?;
            std::fs::rename(&partial, &path)?;
            sync_directory(&path).map(|()| claims)
        });
        Ok(store_task.await.map_err(io::Error::other)??)
    }

    async fn download(
        &self,
        server: &EpochsClient<MemberChannel>,
        size: u64,
        path: &Path,
    ) -> Result<(), Error> {
        let mut file = File::create(path).await?;
        for offset in (0..size).step_by(PIECE as usize) {
            let (_, chunk) = self.request_chunk(server, offset).await?;
            if chunk.len() as u64 != PIECE.min(size - offset) {
                return Err(io::Error::new(
                    ErrorKind::InvalidData,
                    "a chunk downloaded from another member has the wrong size",
                )
                .into());
            }
            file.write_all(&chunk).await?;
        }
        file.flush().await?;
        Ok(file.sync_all().await?)
    }

    /// Returns the total size of the member's claims, and the chunk at `offset`.
    async fn request_chunk(
        &self,
        server: &EpochsClient<MemberChannel>,
        offset: u64,
    ) -> Result<(u64, Vec<u8>), Status> {
        let (mut server, request) = (
            server.clone(),
            request_with_timeout(GetClaimsRequest { epoch: self.previous_view.epoch(), offset }),
        );
        let response = timeout(REQUEST_TIMEOUT, server.get_claims(request)).await;
        let response = response
            .map_err(|_| Status::deadline_exceeded("the other member did not answer in time"))??
            .into_inner();
        Ok((response.size, response.piece))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_member_cannot_announce_oversized_claims() {
        let mut sizes = AnnouncedSizes::from([(0, 40 * PIECE), (3, u64::MAX)]);
        assert!(is_plausible(40 * PIECE, &sizes, 1) && !is_plausible(u64::MAX, &sizes, 1));
        // A member that was offline announces a small size, which must not disqualify the others.
        sizes.extend([(1, 64), (2, 41 * PIECE)]);
        assert!([64, 41 * PIECE, 83 * PIECE].iter().all(|size| is_plausible(*size, &sizes, 1)));
        assert!(!is_plausible(84 * PIECE, &sizes, 1));
    }
}
