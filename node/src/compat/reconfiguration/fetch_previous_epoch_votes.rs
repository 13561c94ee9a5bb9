//! A new member fetches the previous members' claims, to learn which of their exchanges it now decides.
//!
//! # Relies on
//!
//! TLS pinned to each member's identity. Claims are not signed: each server fetches them itself, and votes accordingly.
//!
//! # Guarantees
//!
//! A Byzantine member cannot make this server store much more than an honest one claims (test
//! `one_member_alone_fills_no_disk`).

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
use tonic::transport::Channel;
use tracing::{debug, info, warn};

use super::backoff::Backoff;
use super::driver::timed;
use super::epoch_files::EpochFilePaths;
use crate::keys::secret_file::sync_names;
use crate::ledger::{EpochTimeRange, MailIdFile};
use crate::members::grpc_clients::connect;

/// How many bytes of a member's claims one call returns.
pub const PIECE: u64 = 1 << 20;
/// How long an answer is waited for, whatever becomes of the connection.
const ANSWER: Duration = Duration::from_secs(10);
/// The retry delay after a member's claims were malformed or could not be stored.
const REST: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{0}")]
    NotGiven(#[from] Status),
    #[error(transparent)]
    NotKept(#[from] io::Error),
}

/// The sizes of the members' claims, as far as they have said them.
type Sizes = BTreeMap<u16, u64>;

/// Whether an honest member claims about as much.
fn is_plausible(size: u64, sizes: &Sizes, faults: usize) -> bool {
    sizes.values().filter(|other| size <= other.saturating_mul(2).saturating_add(PIECE)).count() > faults
}

pub(super) struct PreviousEpochVoteFetcher<'a> {
    pub(super) before: &'a View,
    pub(super) own: &'a View,
    pub(super) files: &'a EpochFilePaths,
    pub(super) tenure: &'a EpochTimeRange,
    pub(super) credentials: &'a Credentials,
}

impl PreviousEpochVoteFetcher<'_> {
    /// Fetches the claims of all members, because one more than a quorum outweighs a Byzantine member's claims.
    pub(super) async fn run(&self) {
        let members = || (0..).zip(self.before.members());
        let held = members().filter_map(|(place, _)| Some((place, self.tenure.claims_before(place)?.size())));
        let sizes = &watch::Sender::new(held.collect::<Sizes>());
        let missing = members().filter(|(place, _)| self.tenure.claims_before(*place).is_none());
        let fetched = missing.map(|(place, member)| async move {
            // A member that stays gives them at its next address once the old epoch has retired.
            let stays = self.own.member_by_key(member.key_id()).map(|(_, member)| member);
            let servers = std::iter::once(member).chain(stays);
            let servers: Vec<_> =
                servers.filter_map(|server| connect(server, self.credentials).ok()).collect();
            let pauses = Backoff::new();
            for server in servers.iter().cycle() {
                match self.fetch(place, EpochsClient::new(server.clone()), sizes).await {
                    Ok(claims) => {
                        self.tenure.hear(place, claims);
                        return info!(
                            member = member.name,
                            "reconfiguration: fetched an old member's list of the mails whose outcome the \
                             old configuration still decides"
                        );
                    }
                    Err(Error::NotGiven(status)) => {
                        debug!(member = member.name, %status, "reconfiguration: failed to fetch an old \
                            member's list of the mails whose outcome the old configuration still decides; \
                            retrying")
                    }
                    Err(Error::NotKept(error)) => {
                        warn!(member = member.name, %error, "reconfiguration: failed to store an old \
                            member's list of the mails whose outcome the old configuration still decides; \
                            retrying");
                        sleep(REST).await;
                    }
                }
                pauses.pause().await;
            }
        });
        join_all(fetched).await;
    }

    async fn fetch(
        &self,
        place: u16,
        server: EpochsClient<Channel>,
        sizes: &watch::Sender<Sizes>,
    ) -> Result<MailIdFile, Error> {
        let size = self.ask(&server, u64::MAX).await?.0;
        sizes.send_modify(|sizes| {
            sizes.insert(place, size);
        });
        let faults = self.before.quorum().f();
        let _ = sizes.subscribe().wait_for(|sizes| is_plausible(size, sizes, faults)).await;
        let path = self.files.path_of_claims_before(place);
        let partial = path.with_extension("part");
        if let Err(error) = self.download(&server, size, &partial).await {
            let _ = fs::remove_file(&partial).await;
            return Err(error);
        }
        let kept = spawn_blocking(move || {
            let claims = MailIdFile::open(&partial).inspect_err(|_| drop(std::fs::remove_file(&partial)))?;
            std::fs::rename(&partial, &path)?;
            sync_names(&path).map(|()| claims)
        });
        Ok(kept.await.map_err(io::Error::other)??)
    }

    async fn download(&self, server: &EpochsClient<Channel>, size: u64, to: &Path) -> Result<(), Error> {
        let mut file = File::create(to).await?;
        for offset in (0..size).step_by(PIECE as usize) {
            let (_, piece) = self.ask(server, offset).await?;
            if piece.len() as u64 != PIECE.min(size - offset) {
                return Err(io::Error::new(
                    ErrorKind::InvalidData,
                    "a chunk downloaded from another member has the wrong size",
                )
                .into());
            }
            file.write_all(&piece).await?;
        }
        file.flush().await?;
        Ok(file.sync_all().await?)
    }

    /// The size of all, and the piece from this byte on.
    async fn ask(&self, server: &EpochsClient<Channel>, offset: u64) -> Result<(u64, Vec<u8>), Status> {
        let (mut server, request) =
            (server.clone(), timed(GetClaimsRequest { epoch: self.before.epoch(), offset }));
        let given = timeout(ANSWER, server.get_claims(request)).await;
        let given = given
            .map_err(|_| Status::deadline_exceeded("the other member did not answer in time"))??
            .into_inner();
        Ok((given.size, given.piece))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_member_alone_fills_no_disk() {
        let mut sizes = Sizes::from([(0, 40 * PIECE), (3, u64::MAX)]);
        assert!(is_plausible(40 * PIECE, &sizes, 1) && !is_plausible(u64::MAX, &sizes, 1));
        // One that was away claims little, which keeps nobody out.
        sizes.extend([(1, 64), (2, 41 * PIECE)]);
        assert!([64, 41 * PIECE, 83 * PIECE].iter().all(|size| is_plausible(*size, &sizes, 1)));
        assert!(!is_plausible(84 * PIECE, &sizes, 1));
    }
}
