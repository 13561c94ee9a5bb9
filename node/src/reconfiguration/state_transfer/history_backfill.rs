//! A new member imports everything that the old members know and its history lacks, so that they can be shut down.
//!
//! # Guarantees
//!
//! - Continuing members exchange only the IDs beyond their common log. A member that lacked earlier epochs gets every
//!   ID once.
//! - An endless list from a Byzantine member causes no delay and fills no disk: lists are read concurrently until `q`
//!   have ended, and an ID is stored only if a quorum's closings support it.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::{GetNodeRequest, ListExchangeIdsRequest, LogPrefix};
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_witness::quorums::{ImportedLists, Lister};
use futures::stream::{self, FuturesUnordered, StreamExt as _, TryStreamExt as _};
use tokio::time::sleep;
use tonic::Code;
use tracing::{debug, info};

use super::export::lists_history;
use super::import::{answered, client, is_transient};
use super::relay::{DECIDED, peer_client};
use super::{Error, StateImporter};
use crate::host::background_work;
use crate::reconfiguration::backoff::{self, Backoff};
use crate::store::{IdPage, PastEpochStore};

/// How many exchanges of one list are inherited at a time.
const AT_ONCE: usize = 8;
/// Importing pauses while more than this many verdicts await their quorum certificate, for at most this long each time:
/// every inherited certificate requires a later round, and an epoch may leave many if it was still producing their
/// tokens.
const BACKLOG: (usize, Duration) = (64, Duration::from_secs(5));
/// Less than the time after which a server closes an idle connection.
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// The old members' lists are shorter than those of this epoch's members, so they get this much time first.
const HEAD_START: Duration = Duration::from_secs(5);

impl StateImporter {
    /// Runs the backfill, and returns once the old members are no longer needed.
    pub async fn complete(self: &Arc<Self>) {
        tokio::select! {
            () = backoff::until(self.begins) => {}
            () = self.keep_connected() => {}
        }
        let pauses = Backoff::new();
        while self.completion.get().is_none() {
            pauses.pause().await;
            // What the history fetches in bulk would be asked for one by one.
            if !self.history.is_catching_up(self.epoch())
                && let Err(error) = Box::pin(self.try_to_complete()).await
            {
                debug!(%error, "the import of mail records from the previous cluster configuration is not complete \
                    yet");
            }
        }
    }

    /// Opens the connections to the old members ahead of time, so that no request waits for TLS handshakes.
    async fn keep_connected(&self) {
        loop {
            for member in &self.members {
                let _ = answered(ClusterClient::new(member.clone()).get_node(GetNodeRequest {})).await;
            }
            sleep(KEEP_ALIVE).await;
        }
    }

    async fn try_to_complete(self: &Arc<Self>) -> Result<(), Error> {
        let epoch = self.before.epoch();
        let store = self.history.store().ok_or(Error::Invalid("the history database is not available"))?;
        let held = prefixes(&store, epoch)?;
        self.inherit_unproved(&store, &held).await?;
        let mut request = ListExchangeIdsRequest { epoch, held, ..Default::default() };
        // Only its own list has all that this member has voted on or inherited.
        let mut has_own_list = false;
        if let Some(own) = self.own {
            match self.follow(Lister::Old(own), &mut request.clone()).await {
                Ok(_) => has_own_list = true,
                Err(Error::Call(status)) if !is_transient(&status) => {}
                Err(error) => return Err(error),
            }
        }
        request.with_earlier_epochs =
            epoch > 0 && !(has_own_list && self.history.has_complete_closings(epoch));
        let since = self
            .follow_all(&request)
            .await
            .ok_or(Error::Invalid("too few members have listed their mails"))?;
        let verdicts = self
            .history
            .verdicts_before(self.epoch())
            .ok_or(Error::Invalid("the history database is damaged"))?;
        let completion = (since, verdicts);
        self.store.put_completion(completion).await?;
        let _ = self.completion.set(completion);
        info!(
            epoch,
            "imported all mail records from the previous cluster configuration: its servers are no longer needed"
        );
        Ok(())
    }

    /// Inherits the exchanges of the archived log that have no token: the lists leave that log out.
    async fn inherit_unproved(
        self: &Arc<Self>,
        store: &PastEpochStore,
        held: &[LogPrefix],
    ) -> Result<(), Error> {
        let (epoch, last) = (self.before.epoch(), held.first().map_or(0, |longest| longest.sequence));
        let mut next = store.skip_regular_entries(epoch, store.state(epoch).proved_until + 1)?;
        while next <= last {
            let store = store.clone();
            let read = background_work::spawn_for(last - next, move || {
                let (mut leaves, mut sequence) = (Vec::new(), next);
                while sequence <= last && leaves.len() < IdPage::SIZE {
                    let entry = store.entry(epoch, sequence)?.ok_or(Error::Invalid(
                        "the archived log of the previous cluster configuration was replaced while it was being read",
                    ))?;
                    leaves.extend(entry.leaves.iter().map(|leaf| leaf.exchange));
                    sequence = store.skip_regular_entries(epoch, sequence + 1)?;
                }
                Ok::<_, Error>((leaves, sequence))
            });
            let (leaves, sequence) = read.await??;
            self.inherit_all(leaves, false).await?;
            next = sequence;
        }
        if prefix(store, epoch, last)?.as_ref() == held.first() {
            Ok(())
        } else {
            Err(Error::Invalid(
                "the archived log of the previous cluster configuration was replaced while it was being read",
            ))
        }
    }

    /// Inherits what the old members and this epoch's list, until the lists that have ended are enough.
    async fn follow_all(self: &Arc<Self>, request: &ListExchangeIdsRequest) -> Option<Timestamp> {
        let old = (0..self.members.len()).map(Lister::Old);
        let (mut lists, mut ended) =
            (FuturesUnordered::new(), ImportedLists::new(&self.before, self.trust.view()));
        for lister in old.chain((0..self.peers.len()).map(Lister::Peer)) {
            let mut request = request.clone();
            lists.push(async move {
                if matches!(lister, Lister::Peer(_)) {
                    sleep(HEAD_START).await;
                    request = ListExchangeIdsRequest { epoch: request.epoch, ..Default::default() };
                }
                (lister, self.follow_to_the_end(lister, request).await)
            });
        }
        loop {
            let (lister, since) = lists.next().await?;
            if let Some(since) = ended.add(lister, since) {
                return Some(since);
            }
        }
    }

    async fn follow_to_the_end(
        self: &Arc<Self>,
        lister: Lister,
        mut request: ListExchangeIdsRequest,
    ) -> Timestamp {
        let pauses = Backoff::new();
        loop {
            match self.follow(lister, &mut request).await {
                Ok(since) => return since,
                Err(Error::Call(status)) if status.code() == Code::InvalidArgument => request.cursor.clear(),
                Err(error) => {
                    debug!(?lister, %error, "a member sent an incomplete list of the mails of earlier epochs")
                }
            }
            pauses.pause().await;
        }
    }

    /// Inherits what a member lists, from the request's cursor on, and moves that along. Returns its `since`.
    async fn follow(
        self: &Arc<Self>,
        lister: Lister,
        request: &mut ListExchangeIdsRequest,
    ) -> Result<Timestamp, Error> {
        let member = match lister {
            Lister::Old(place) => self.members.get(place),
            Lister::Peer(place) => self.peers.get(place),
        };
        let member = member.ok_or(Error::Invalid("there is no such member"))?;
        loop {
            let page = match lister {
                Lister::Old(_) => answered(client(member).list_exchange_ids(request.clone())).await?,
                Lister::Peer(_) => answered(peer_client(member).list_imported_ids(request.clone())).await?,
            };
            let is_history = match lister {
                Lister::Old(_) => lists_history(&request.cursor),
                Lister::Peer(_) => request.cursor.first() == Some(&DECIDED),
            };
            let exchanges = page.exchanges.as_chunks().0.iter().copied().map(ExchangeId::new).collect();
            self.inherit_all(exchanges, is_history).await?;
            if page.cursor.is_empty() {
                return Ok(Timestamp::from_millis(page.since_millis).unwrap_or(Timestamp::MAX));
            }
            request.cursor = page.cursor;
        }
    }

    /// A history may list millions of erased mails, so those that are in an archived log here are not asked for.
    async fn inherit_all(
        self: &Arc<Self>,
        exchanges: Vec<ExchangeId>,
        is_history: bool,
    ) -> Result<(), Error> {
        let (history, previous) = (self.history.clone(), self.before.epoch());
        let lacking = background_work::spawn_for(exchanges.len() as u64 + 1, move || {
            let lacking = exchanges.into_iter().filter_map(|id| {
                match history.has_final_record(&id, previous, is_history) {
                    Ok(has) => (!has).then_some(Ok(id)),
                    Err(error) => Some(Err(error)),
                }
            });
            lacking.collect::<Result<Vec<_>, _>>()
        });
        let lacking = stream::iter(lacking.await??).map(Ok);
        lacking.try_for_each_concurrent(AT_ONCE, |exchange| Box::pin(self.inherit_paced(exchange))).await
    }

    async fn inherit_paced(self: &Arc<Self>, exchange: ExchangeId) -> Result<(), Error> {
        let pauses = Backoff::new();
        while self.witness.uncertified() > BACKLOG.0 && pauses.waited() < BACKLOG.1 {
            pauses.pause().await;
        }
        self.inherit(exchange).await
    }
}

/// The archived log, and exponentially shorter prefixes of it: an old member's ledger may end earlier, or in a fork.
fn prefixes(store: &PastEpochStore, epoch: u32) -> Result<Vec<LogPrefix>, Error> {
    let last = store.state(epoch).sequence;
    let sequences = (0..u64::BITS).map_while(|doublings| last.checked_sub((1 << doublings) - 1));
    sequences.filter_map(|sequence| prefix(store, epoch, sequence).transpose()).collect()
}

fn prefix(store: &PastEpochStore, epoch: u32, sequence: u64) -> Result<Option<LogPrefix>, Error> {
    let entry = store.entry(epoch, sequence)?;
    Ok(entry.map(|entry| LogPrefix { sequence, log_root: entry.log_root.as_bytes().to_vec() }))
}
