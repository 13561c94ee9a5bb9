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
use fairpost_witness::quorums::{ImportedLists, ListSource};
use futures::stream::{self, FuturesUnordered, StreamExt as _, TryStreamExt as _};
use tokio::time::sleep;
use tonic::Code;
use tracing::{debug, info};

use super::export::lists_history;
use super::import::{call_with_timeout, is_transient, old_member_client};
use super::relay::{CURSOR_TAG_DECIDED, peer_client};
use super::{Error, StateImporter};
use crate::host::background_work;
use crate::reconfiguration::backoff::{self, Backoff};
use crate::store::{IdPage, PastEpochStore};

/// How many exchanges of one list are imported at a time.
const MAX_CONCURRENT_IMPORTS: usize = 8;
/// Importing pauses while more than this many verdicts await their quorum certificate: every inherited certificate
/// requires a later round, and an epoch may leave many if it was still producing their tokens.
const MAX_UNCERTIFIED_VERDICTS: usize = 64;
const MAX_BACKLOG_WAIT: Duration = Duration::from_secs(5);
/// Less than the time after which a server closes an idle connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// The old members' lists are shorter than those of this epoch's members, so they get this much time first.
const OLD_MEMBERS_HEAD_START: Duration = Duration::from_secs(5);

impl StateImporter {
    /// Waits for the epoch's start, and then imports all mails of earlier epochs that this member lacks. Returns once
    /// the old members are no longer needed.
    pub(crate) async fn complete(self: &Arc<Self>) {
        tokio::select! {
            () = backoff::sleep_until_wall_time(self.epoch_start) => {}
            () = self.keep_connected() => {}
        }
        let backoff = Backoff::new();
        while self.completion.get().is_none() {
            backoff.pause().await;
            // Wait for the history's bulk replication, or the import would request the same mails one by one.
            if !self.history.is_catching_up(self.epoch())
                && let Err(error) = Box::pin(self.try_import_all()).await
            {
                debug!(%error, "the import of mail records from the previous cluster configuration is not complete \
                    yet");
            }
        }
    }

    /// Opens the connections to the old members ahead of time, so that no request waits for TLS handshakes.
    async fn keep_connected(&self) {
        loop {
            for member in &self.old_member_channels {
                let _ =
                    call_with_timeout(ClusterClient::new(member.clone()).get_node(GetNodeRequest {})).await;
            }
            sleep(KEEP_ALIVE_INTERVAL).await;
        }
    }

    /// Imports the mails that have no token in the archived log, and those that the members list. Once enough lists are
    /// read to their end, durably records that the import is complete.
    async fn try_import_all(self: &Arc<Self>) -> Result<(), Error> {
        let epoch = self.previous_view.epoch();
        let store = self.history.store().ok_or(Error::Invalid("the history database is not available"))?;
        let log_prefixes = archived_prefixes(&store, epoch)?;
        self.import_logged_without_token(&store, &log_prefixes).await?;
        let mut request = ListExchangeIdsRequest { epoch, held: log_prefixes, ..Default::default() };
        // Only this server's own list from the previous epoch is sure to have every mail that it has voted on or
        // inherited.
        let mut has_own_list = false;
        if let Some(own_index) = self.own_old_index {
            match self.import_list(ListSource::OldMember(own_index), &mut request.clone()).await {
                Ok(_) => has_own_list = true,
                Err(Error::Call(status)) if !is_transient(&status) => {}
                Err(error) => return Err(error),
            }
        }
        // Skip the epochs before the previous one if this server, as an old member, has imported them completely.
        request.with_earlier_epochs =
            epoch > 0 && !(has_own_list && self.history.has_complete_closings(epoch));
        let complete_since = self
            .import_lists(&request)
            .await
            .ok_or(Error::Invalid("too few members have listed their mails"))?;
        let verdict_count = self
            .history
            .verdicts_before(self.epoch())
            .ok_or(Error::Invalid("the history database is damaged"))?;
        let completion = (complete_since, verdict_count);
        self.store.put_completion(completion).await?;
        let _ = self.completion.set(completion);
        info!(
            epoch,
            "imported all mail records from the previous cluster configuration: its servers are no longer needed"
        );
        Ok(())
    }

    /// Imports the exchanges of the archived log that have no token, since the members' lists leave that log out.
    async fn import_logged_without_token(
        self: &Arc<Self>,
        store: &PastEpochStore,
        log_prefixes: &[LogPrefix],
    ) -> Result<(), Error> {
        let epoch = self.previous_view.epoch();
        let last_sequence = log_prefixes.first().map_or(0, |longest| longest.sequence);
        // Skip the entries that are known to have all their tokens and votes: those up to `proved_until`, and the
        // "regular" ones after it.
        let mut next_sequence = store.skip_regular_entries(epoch, store.state(epoch).proved_until + 1)?;
        while next_sequence <= last_sequence {
            let store = store.clone();
            let read_task = background_work::spawn_for(last_sequence - next_sequence, move || {
                let (mut exchanges, mut sequence) = (Vec::new(), next_sequence);
                while sequence <= last_sequence && exchanges.len() < IdPage::SIZE {
                    let entry = store.entry(epoch, sequence)?.ok_or(Error::Invalid(
                        "the archived log of the previous cluster configuration was replaced while it was being read",
                    ))?;
                    exchanges.extend(entry.leaves.iter().map(|leaf| leaf.exchange));
                    sequence = store.skip_regular_entries(epoch, sequence + 1)?;
                }
                Ok::<_, Error>((exchanges, sequence))
            });
            let (exchanges, sequence) = read_task.await??;
            self.import_missing(exchanges, false).await?;
            next_sequence = sequence;
        }
        if archived_prefix(store, epoch, last_sequence)?.as_ref() == log_prefixes.first() {
            Ok(())
        } else {
            Err(Error::Invalid(
                "the archived log of the previous cluster configuration was replaced while it was being read",
            ))
        }
    }

    /// Imports the mails that the old members and this epoch's other members list, until enough lists are read to their
    /// end. Returns a time: the import has every mail that was created after it.
    async fn import_lists(self: &Arc<Self>, request: &ListExchangeIdsRequest) -> Option<Timestamp> {
        let old_members = (0..self.old_member_channels.len()).map(ListSource::OldMember);
        let mut lists = FuturesUnordered::new();
        let mut imported_lists = ImportedLists::new(&self.previous_view, self.trust.view());
        for lister in old_members.chain((0..self.peer_channels.len()).map(ListSource::Peer)) {
            let mut request = request.clone();
            lists.push(async move {
                if matches!(lister, ListSource::Peer(_)) {
                    sleep(OLD_MEMBERS_HEAD_START).await;
                    request = ListExchangeIdsRequest { epoch: request.epoch, ..Default::default() };
                }
                (lister, self.import_list_with_retries(lister, request).await)
            });
        }
        loop {
            let (lister, complete_since) = lists.next().await?;
            if let Some(complete_since) =
                imported_lists.add(lister, complete_since, *self.latest_blank_since.lock())
            {
                return Some(complete_since);
            }
        }
    }

    /// Retries [`Self::import_list`] until it succeeds. Restarts the list if the member rejects the cursor.
    async fn import_list_with_retries(
        self: &Arc<Self>,
        lister: ListSource,
        mut request: ListExchangeIdsRequest,
    ) -> Timestamp {
        let backoff = Backoff::new();
        loop {
            match self.import_list(lister, &mut request).await {
                Ok(complete_since) => return complete_since,
                Err(Error::Call(status)) if status.code() == Code::InvalidArgument => request.cursor.clear(),
                Err(error) => {
                    debug!(?lister, %error, "a member sent an incomplete list of the mails of earlier epochs")
                }
            }
            backoff.pause().await;
        }
    }

    /// Imports the mails that a member lists from the request's cursor on, and advances that cursor. Returns a time:
    /// according to the member, the list is complete for the mails created after it.
    async fn import_list(
        self: &Arc<Self>,
        lister: ListSource,
        request: &mut ListExchangeIdsRequest,
    ) -> Result<Timestamp, Error> {
        let channel = match lister {
            ListSource::OldMember(index) => self.old_member_channels.get(index),
            ListSource::Peer(index) => self.peer_channels.get(index),
        };
        let channel = channel.ok_or(Error::Invalid("there is no such member"))?;
        loop {
            let page = match lister {
                ListSource::OldMember(_) => {
                    call_with_timeout(old_member_client(channel).list_exchange_ids(request.clone())).await?
                }
                ListSource::Peer(_) => {
                    call_with_timeout(peer_client(channel).list_imported_ids(request.clone())).await?
                }
            };
            let is_history_page = match lister {
                ListSource::OldMember(_) => lists_history(&request.cursor),
                ListSource::Peer(_) => request.cursor.first() == Some(&CURSOR_TAG_DECIDED),
            };
            let exchanges = page.exchanges.as_chunks().0.iter().copied().map(ExchangeId::new).collect();
            self.import_missing(exchanges, is_history_page).await?;
            if page.cursor.is_empty() {
                return Ok(Timestamp::from_millis(page.since_millis).unwrap_or(Timestamp::MAX));
            }
            request.cursor = page.cursor;
        }
    }

    /// Imports those of `exchanges` for which the local history has no final record: one with a quorum certificate, and
    /// with evidence if it predates the previous epoch. Another member's history may list millions of erased mails, so
    /// for such a page (`is_history_page`) a certified leaf in a local archived log is enough.
    async fn import_missing(
        self: &Arc<Self>,
        exchanges: Vec<ExchangeId>,
        is_history_page: bool,
    ) -> Result<(), Error> {
        let (history, previous_epoch) = (self.history.clone(), self.previous_view.epoch());
        let missing_ids = background_work::spawn_for(exchanges.len() as u64 + 1, move || {
            let missing_ids = exchanges.into_iter().filter_map(|id| {
                match history.has_final_record(&id, previous_epoch, is_history_page) {
                    Ok(has_record) => (!has_record).then_some(Ok(id)),
                    Err(error) => Some(Err(error)),
                }
            });
            missing_ids.collect::<Result<Vec<_>, _>>()
        });
        let missing_ids = stream::iter(missing_ids.await??).map(Ok);
        missing_ids
            .try_for_each_concurrent(MAX_CONCURRENT_IMPORTS, |exchange| Box::pin(self.import_paced(exchange)))
            .await
    }

    /// Imports one exchange, after a bounded wait if many verdicts still await their quorum certificate.
    async fn import_paced(self: &Arc<Self>, exchange: ExchangeId) -> Result<(), Error> {
        let backoff = Backoff::new();
        while self.witness.uncertified_leaf_count() > MAX_UNCERTIFIED_VERDICTS
            && backoff.elapsed() < MAX_BACKLOG_WAIT
        {
            backoff.pause().await;
        }
        self.import_exchange(exchange).await
    }
}

/// The archived log, and exponentially shorter prefixes of it: an old member's ledger may end earlier, or in a fork.
fn archived_prefixes(store: &PastEpochStore, epoch: u32) -> Result<Vec<LogPrefix>, Error> {
    let last = store.state(epoch).sequence;
    let sequences = (0..u64::BITS).map_while(|doublings| last.checked_sub((1 << doublings) - 1));
    sequences.filter_map(|sequence| archived_prefix(store, epoch, sequence).transpose()).collect()
}

fn archived_prefix(store: &PastEpochStore, epoch: u32, sequence: u64) -> Result<Option<LogPrefix>, Error> {
    let entry = store.entry(epoch, sequence)?;
    Ok(entry.map(|entry| LogPrefix { sequence, log_root: entry.log_root.as_bytes().to_vec() }))
}
