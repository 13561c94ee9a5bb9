//! A member gathers the revocations of earlier epochs, and stores them before it votes.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::Credentials;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::ids::KeyId;
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use fairpost_witness::epoch::revocations::{RevocationList, Source};
use futures::future::join_all;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, error, info};

use super::collector::Collector;
use super::list_file;
use crate::host::clock;
use crate::host::conditions::{ConditionKind, Conditions};
use crate::ledger::InheritedRevocations;
use crate::members::grpc_clients::connect;
use crate::reconfiguration::backoff::{Backoff, retry_blocking};
use crate::reconfiguration::epoch_files::{self, EpochFilePaths};
use crate::store::Ledger;

/// The interval between requests to a member whose list is complete.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// An incomplete list is an alarm after this time.
const ALARM_DELAY: Duration = Duration::from_secs(10);

/// Loads the inherited revocations that are stored in `data`. If their file is damaged, marks the list as incomplete,
/// so that the server fetches it again before it votes.
pub(crate) fn load(data: &Path, in_force: &InheritedRevocations) -> Result<(), epoch_files::Error> {
    let (files, path) = (EpochFilePaths::new(data), list_file::path(data));
    let list = match list_file::read(data) {
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            error!(path = %path.display(), %error, "fetching the certificate revocations again from the other members");
            files.set_awaits_revocations(true)?;
            None
        }
        result => result.map_err(|source| epoch_files::Error::Io { path, source })?,
    };
    in_force.set(list.unwrap_or_default(), !files.awaits_revocations());
    Ok(())
}

pub(crate) struct RevocationImporter {
    pub(crate) signed_config: ClusterSignedConfig,
    pub(crate) own_key: KeyId,
    pub(crate) credentials: Credentials,
    pub(crate) data_directory: PathBuf,
    pub(crate) ledger: Ledger,
    pub(crate) conditions: Conditions,
}

impl RevocationImporter {
    /// Polls the members of this epoch and the previous one, and merges their lists. Continues after the list is
    /// complete, so that late and restored revocations reach every member.
    pub(crate) async fn run(self) {
        let trust = &self.signed_config.trust;
        let listing_changed = Notify::new();
        let view = trust.view();
        let Some(previous_view) = view.epoch().checked_sub(1).and_then(|epoch| trust.view_of(epoch)) else {
            return;
        };
        let own_source = previous_view
            .member_by_key(self.own_key)
            .map(|(member, _)| Source { epoch: previous_view.epoch(), member });
        let collector =
            Collector::new(Arc::new(trust.clone()), own_source, &self.inherited_revocations().list());
        let mut polls = Vec::new();
        // After a disaster recovery, the previous epoch's members are gone.
        for view in
            [Some(view), (!self.signed_config.is_after_loss()).then_some(previous_view)].into_iter().flatten()
        {
            for (member, server) in (0..).zip(view.members()) {
                polls.push(self.poll_list(
                    &collector,
                    Source { epoch: view.epoch(), member },
                    server,
                    &listing_changed,
                ));
            }
        }
        tokio::join!(join_all(polls), self.merge_listings(&collector, previous_view, &listing_changed));
    }

    fn inherited_revocations(&self) -> &InheritedRevocations {
        self.ledger.tenure().revocations()
    }

    /// Whether the previous epoch's members and operators can no longer add revocations.
    fn is_overlap_over(&self) -> bool {
        self.inherited_revocations().is_overlap_over(&self.signed_config, clock::now())
    }

    /// Keeps fetching one member's list of revocations, and notifies `listing_changed`. Polling of a previous epoch's
    /// member ends once that epoch can add no more revocations (`is_overlap_over`).
    async fn poll_list(
        &self,
        collector: &Collector,
        source: Source,
        server: &Member,
        listing_changed: &Notify,
    ) {
        let Ok(channel) = connect(server, &self.credentials) else { return };
        let is_current_epoch = source.epoch == self.signed_config.trust.view().epoch();
        let backoff = Backoff::new();
        // Never stop polling this server's own engine of the previous epoch, which retires only once all its
        // revocations are inherited.
        while is_current_epoch || server.key_id() == self.own_key || !self.is_overlap_over() {
            let has_changed = match Box::pin(collector.fetch(source, channel.clone(), is_current_epoch)).await
            {
                Ok(has_changed) => has_changed,
                Err(status) => {
                    debug!(member = server.name, %status, "failed to fetch a member's certificate revocations");
                    false
                }
            };
            if has_changed {
                listing_changed.notify_one();
            }
            let is_listing_final = collector
                .listing(source)
                .is_some_and(|listing| listing.is_complete && (is_current_epoch || listing.has_ended));
            if is_listing_final || self.inherited_revocations().is_complete() {
                sleep(POLL_INTERVAL).await;
            } else {
                let _ = timeout(POLL_INTERVAL, backoff.pause()).await;
            }
        }
    }

    /// Stores the merged list whenever the members' lists yield a new one, and raises an alarm while it is incomplete.
    async fn merge_listings(&self, collector: &Collector, previous_view: &View, listing_changed: &Notify) {
        let view = self.signed_config.trust.view();
        let started_at = Instant::now();
        let is_previous_epoch_gone = self.signed_config.is_after_loss()
            || EpochFilePaths::new(&self.data_directory).is_before_retired();
        loop {
            let was_complete = self.inherited_revocations().is_complete();
            if timeout(POLL_INTERVAL, listing_changed.notified()).await.is_err() && was_complete {
                continue;
            }
            let time_without_old_members = is_previous_epoch_gone.then(|| started_at.elapsed());
            if let Some(list) = collector.inherited_list(
                &self.signed_config,
                self.inherited_revocations(),
                time_without_old_members,
                clock::now(),
            ) {
                self.store_list(list).await;
            } else if !was_complete && started_at.elapsed() > ALARM_DELAY {
                let epoch = if is_previous_epoch_gone { view.epoch() } else { previous_view.epoch() };
                let text = format!(
                    "it does not vote until it has the earlier certificate revocations: start the members of \
                     epoch {epoch}"
                );
                self.conditions.set(ConditionKind::Epoch, &self.alarm_subject(), text);
            }
        }
    }

    /// Durably stores the complete list of inherited revocations, puts it into force, and clears the alarm.
    async fn store_list(&self, list: RevocationList) {
        let (data, ledger, revocation_count) = (self.data_directory.clone(), self.ledger.clone(), list.len());
        retry_blocking("storing certificate revocations", move || {
            list_file::write(&data, &list)?;
            EpochFilePaths::new(&data).set_awaits_revocations(false).map_err(io::Error::other)?;
            ledger.tenure().revocations().set(list, true);
            io::Result::Ok(())
        })
        .await;
        self.conditions.clear(ConditionKind::Epoch, &self.alarm_subject());
        info!(revocations = revocation_count, "the certificate revocations of earlier epochs are in force");
    }

    fn alarm_subject(&self) -> String {
        format!("revocations for epoch {}", self.signed_config.trust.view().epoch())
    }
}

impl Drop for RevocationImporter {
    fn drop(&mut self) {
        self.conditions.clear(ConditionKind::Epoch, &self.alarm_subject());
    }
}
