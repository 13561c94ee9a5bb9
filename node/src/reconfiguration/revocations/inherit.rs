//! A member gathers the revocations of earlier epochs, and stores them before it votes.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::Credentials;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::ids::KeyId;
use futures::future::join_all;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;
use tracing::{debug, error, info};

use super::collector::{Collector, Listing, Source};
use super::list_file;
use crate::host::clock;
use crate::host::conditions::{ConditionKind, Conditions};
use crate::ledger::{InheritedRevocations, RevocationList};
use crate::members::grpc_clients::connect;
use crate::reconfiguration::backoff::{Backoff, persist};
use crate::reconfiguration::epoch_files::{self, ClusterSignedConfig, EpochFilePaths};
use crate::store::Ledger;

/// The pause between two questions to a member that has answered in full.
const REST: Duration = Duration::from_secs(2);
/// An incomplete list is an alarm after this time.
const ALARM: Duration = Duration::from_secs(10);

/// Puts the revocations stored in `data` into force. A damaged file is fetched again.
pub(crate) fn load(data: &Path, inherited: &InheritedRevocations) -> Result<(), epoch_files::Error> {
    let (files, path) = (EpochFilePaths::new(data), list_file::path(data));
    let list = match list_file::read(data) {
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            error!(path = %path.display(), %error, "fetching the certificate revocations again from the other members");
            files.set_awaits_revocations(true)?;
            None
        }
        read => read.map_err(|source| epoch_files::Error::Io { path, source })?,
    };
    inherited.set(list.unwrap_or_default(), !files.awaits_revocations());
    Ok(())
}

pub(crate) struct RevocationImporter {
    pub(crate) begun: ClusterSignedConfig,
    pub(crate) key: KeyId,
    pub(crate) credentials: Credentials,
    pub(crate) data: PathBuf,
    pub(crate) ledger: Ledger,
    pub(crate) conditions: Conditions,
}

impl RevocationImporter {
    /// Goes on after the list is complete, so that late and restored revocations reach every member.
    pub(crate) async fn run(self) {
        let (trust, news) = (&self.begun.trust, Notify::new());
        let view = trust.view();
        let Some(before) = view.epoch().checked_sub(1).and_then(|before| trust.view_of(before)) else {
            return;
        };
        let own = before.member_by_key(self.key).map(|(member, _)| Source { epoch: before.epoch(), member });
        let collector = Collector::new(Arc::new(trust.clone()), own, &self.inherited().list());
        let mut polls = Vec::new();
        for view in [Some(view), (!self.begun.is_after_loss()).then_some(before)].into_iter().flatten() {
            for (member, server) in (0..).zip(view.members()) {
                polls.push(self.poll(&collector, Source { epoch: view.epoch(), member }, server, &news));
            }
        }
        tokio::join!(join_all(polls), self.merge(&collector, before, &news));
    }

    fn inherited(&self) -> &InheritedRevocations {
        self.ledger.tenure().revocations()
    }

    fn is_overlap_over(&self) -> bool {
        self.inherited().is_overlap_over(&self.begun, clock::now())
    }

    async fn poll(&self, collector: &Collector, source: Source, server: &Member, news: &Notify) {
        let Ok(channel) = connect(server, &self.credentials) else { return };
        let (is_current, pauses) = (source.epoch == self.begun.trust.view().epoch(), Backoff::new());
        // Its own old engine retires only once all its revocations are here.
        while is_current || server.key_id() == self.key || !self.is_overlap_over() {
            let has_changed = match Box::pin(collector.fetch(source, channel.clone(), is_current)).await {
                Ok(has_changed) => has_changed,
                // A server before version 0.3.0 submits its revocations to the next epoch's log instead.
                Err(status) if status.code() == Code::Unimplemented => collector
                    .put(source, Listing { is_complete: !is_current, has_ended: true, ..Listing::default() }),
                Err(status) => {
                    debug!(member = server.name, %status, "failed to fetch a member's certificate revocations");
                    false
                }
            };
            if has_changed {
                news.notify_one();
            }
            let is_final =
                collector.listing(source).is_some_and(|it| it.is_complete && (is_current || it.has_ended));
            if is_final || self.inherited().is_complete() {
                sleep(REST).await;
            } else {
                let _ = timeout(REST, pauses.pause()).await;
            }
        }
    }

    async fn merge(&self, collector: &Collector, before: &View, news: &Notify) {
        let (view, started) = (self.begun.trust.view(), Instant::now());
        let is_abandoned = self.begun.is_after_loss() || EpochFilePaths::new(&self.data).is_before_retired();
        loop {
            let was_complete = self.inherited().is_complete();
            if timeout(REST, news.notified()).await.is_err() && was_complete {
                continue;
            }
            let waited = is_abandoned.then(|| started.elapsed());
            if let Some(list) = collector.conclude(&self.begun, self.inherited(), waited, clock::now()) {
                self.store(list).await;
            } else if !was_complete && started.elapsed() > ALARM {
                let epoch = if is_abandoned { view.epoch() } else { before.epoch() };
                let text = format!(
                    "it does not vote until it has the earlier certificate revocations: start the members of \
                     epoch {epoch}"
                );
                self.conditions.set(ConditionKind::Epoch, &self.subject(), text);
            }
        }
    }

    async fn store(&self, list: RevocationList) {
        let (data, ledger, revocations) = (self.data.clone(), self.ledger.clone(), list.len());
        persist("storing certificate revocations", move || {
            list_file::write(&data, &list)?;
            EpochFilePaths::new(&data).set_awaits_revocations(false).map_err(io::Error::other)?;
            ledger.tenure().revocations().set(list, true);
            io::Result::Ok(())
        })
        .await;
        self.conditions.clear(ConditionKind::Epoch, &self.subject());
        info!(revocations, "the certificate revocations of earlier epochs are in force");
    }

    fn subject(&self) -> String {
        format!("revocations for epoch {}", self.begun.trust.view().epoch())
    }
}

impl Drop for RevocationImporter {
    fn drop(&mut self) {
        self.conditions.clear(ConditionKind::Epoch, &self.subject());
    }
}
