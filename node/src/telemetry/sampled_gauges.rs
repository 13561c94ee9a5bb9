//! Gauges that are sampled every second, and the leader's monitoring of its followers.
//!
//! Nothing is computed during a scrape, so its cost does not depend on how expensive a value is.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};
use tokio::sync::watch;
use tokio::time::sleep_until;
use tracing::{info, warn};

use super::LocalStatus;
use crate::coordinator::RequestCoordinator;
use crate::host::conditions::ConditionKind;
use crate::host::proof_loss::ProofLoss;
use crate::host::shutdown::wait_for_shutdown;
use crate::host::{clock, resource_usage, ticker};
use crate::ledger;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// After this many samples without a response, a member counts as silent. Right after an election, none has answered
/// yet.
const SILENCE_THRESHOLD: u32 = 2;
/// After this many samples without a leader, a warning is logged. An election takes about one.
const LEADERLESS_THRESHOLD: u32 = 5;

/// For each member, the number of consecutive samples without a response.
#[derive(Default)]
struct SilenceTracker(BTreeMap<u16, u32>);

impl SilenceTracker {
    /// Records one sample. Returns `Some(false)` when a member has been silent for `threshold` samples, and
    /// `Some(true)` when it is back.
    fn record(&mut self, member: u16, has_responded: bool, threshold: u32) -> Option<bool> {
        let silent_samples = self.0.entry(member).or_default();
        if has_responded {
            return (std::mem::take(silent_samples) >= threshold).then_some(true);
        }
        *silent_samples = silent_samples.saturating_add(1);
        (*silent_samples == threshold).then_some(false)
    }
}

pub(crate) struct GaugeSamplingTask {
    pub index: u16,
    /// The sources of this server's status.
    pub own: LocalStatus,
}

impl GaugeSamplingTask {
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        self.init_metrics();
        let mut silence = SilenceTracker::default();
        loop {
            self.sample();
            self.log_silent_members(&mut silence);
            let next_epoch = self.own.hand_over.next_epoch();
            let is_partly_signed = next_epoch.is_some_and(|next| !next.is_agreed);
            gauge!("fairpost_epoch_half_ended").set(f64::from(u8::from(is_partly_signed)));
            self.sample_conditions();
            tokio::select! {
                () = wait_for_shutdown(&mut stop) => break,
                () = sleep_until(ticker::next(SAMPLE_INTERVAL)) => {}
            }
        }
        gauge!("fairpost_ready").set(0.0);
        gauge!("fairpost_signing").set(0.0);
    }

    /// Sets the view's constant gauges, and registers each member's series.
    fn init_metrics(&self) {
        let (RequestCoordinator { view, witness, consensus, .. }, own_index) =
            (&self.own.contact, self.index);
        gauge!("fairpost_view_epoch").set(view.epoch() as f64);
        gauge!("fairpost_members").set(view.quorum().n() as f64);
        gauge!("fairpost_quorum").set(view.quorum().q() as f64);
        witness.expect(names(view).map(|(_, name)| name));
        consensus.expect(names(view).filter(|(index, _)| *index != own_index).map(|(_, name)| name));
    }

    /// Logs once when a member falls silent, and once when it is back. Only the leader hears from all members. Without
    /// a leader, each member logs once which members it can't reach.
    fn log_silent_members(&self, silence: &mut SilenceTracker) {
        let (RequestCoordinator { view, consensus, .. }, own_index) = (&self.own.contact, self.index);
        let others = || (0_u16..).zip(view.members()).filter(move |(index, _)| *index != own_index);
        // This member's own entry in the tracker counts the samples without a leader.
        if silence.record(own_index, consensus.leader().is_some(), LEADERLESS_THRESHOLD) == Some(false) {
            let failures = others().filter_map(|(index, member)| {
                let reason = consensus.failure(index.into())?;
                Some(format!("{}: {reason}", member.name))
            });
            let unreached = failures.collect::<Vec<_>>().join("; ");
            warn!(unreached, "no leader has been known for some seconds");
        }
        for (index, member) in others() {
            let Some(has_responded) = consensus.hears(index.into()) else { return };
            match silence.record(index, has_responded, SILENCE_THRESHOLD) {
                Some(true) => info!(
                    member = member.name,
                    "a member that was unreachable is answering the leader \
                     again"
                ),
                Some(false) => {
                    let reason = consensus.failure(index.into());
                    warn!(member = member.name, because = reason, "a member does not answer the leader");
                }
                None => {}
            }
        }
    }

    fn sample_conditions(&self) {
        let (view, mut reported) = (&self.own.contact.view, self.own.node_conditions());
        let accepted_loss = self.own.acknowledgements.lost_proofs(clock::now());
        let proofs_kind = ConditionKind::Proofs.word();
        reported.conditions.retain(|condition| {
            condition.kind != proofs_kind || !accepted_loss.covers(ProofLoss::parse(&condition.text))
        });
        let count = |kind: ConditionKind| {
            reported.conditions.iter().filter(|condition| condition.kind == kind.word()).count()
        };
        for kind in ConditionKind::ALL {
            gauge!("fairpost_conditions", "kind" => kind.word()).set(count(*kind) as f64);
        }
        let has_old_share = self.own.history.has_share_to_erase() || count(ConditionKind::OldShare) > 0;
        gauge!("fairpost_share_to_erase").set(f64::from(has_old_share));
        gauge!("fairpost_share_backup_stale")
            .set(f64::from(reported.share_backup_epoch < Some(view.epoch())));
        for (index, name) in names(view).filter(|(index, _)| *index != self.index) {
            let is_silent = self.own.contact.peers.is_unreachable(index);
            gauge!("fairpost_peer_unreachable", "member" => name.to_owned()).set(f64::from(is_silent));
        }
    }

    fn sample(&self) {
        let LocalStatus { contact, health, tls, .. } = &self.own;
        let others = names(&contact.view).filter(|(index, _)| *index != self.index);
        contact.consensus.sample(others.map(|(index, name)| (u64::from(index), name)));
        contact.witness.sample(names(&contact.view));
        ledger::metrics::sample(&contact.ledger.state());
        gauge!("fairpost_compaction_backlog_bytes").set(contact.ledger.compaction_backlog() as f64);
        let history = &self.own.history;
        let is_accepted = self.own.acknowledgements.lost_history(clock::now());
        history.sample(&is_accepted);
        let is_awaited =
            |_: &Timestamp| !history.is_loss_accepted(contact.view.epoch().saturating_sub(1), &is_accepted);
        let deadline =
            self.own.previous_epoch_deadline().filter(is_awaited).map_or(0, |deadline| deadline.seconds());
        gauge!("fairpost_epoch_before_until_timestamp_seconds").set(deadline as f64);
        // The TLS certificate is sampled each time, because it may be replaced while the server runs.
        set_expiry_gauge("tls", tls.not_after());
        set_expiry_gauge("anchor", next_expiry(contact.view.anchors(), clock::now()));
        gauge!("fairpost_ready").set(if health.not_ready().is_none() { 1.0 } else { 0.0 });
        // A drained server refuses requests, but still signs.
        let is_signing = health.checks().iter().all(|check| !check.is_blocking() || check.name == "drain")
            && !self.own.conditions.has(ConditionKind::NotVoting);
        gauge!("fairpost_signing").set(if is_signing { 1.0 } else { 0.0 });
        counter!("fairpost_process_cpu_seconds_total").absolute(resource_usage::cpu().as_secs());
        if let Some(bytes) = resource_usage::resident_bytes() {
            gauge!("fairpost_process_resident_memory_bytes").set(bytes as f64);
        }
    }
}

fn names(view: &View) -> impl Iterator<Item = (u16, &str)> {
    (0..).zip(view.members()).map(|(index, member)| (index, member.name.as_str()))
}

/// When the next of these CAs expires, or, once all have, when the last one did. An expired CA can't be removed from
/// the view, and would otherwise hide the others.
fn next_expiry(anchors: &[Anchor], now: Timestamp) -> Option<Timestamp> {
    let expiries = || anchors.iter().map(Anchor::not_after);
    expiries().filter(|end| *end > now).min().or_else(|| expiries().max())
}

fn set_expiry_gauge(kind: &'static str, not_after: Option<Timestamp>) {
    let seconds = not_after.map_or(f64::NAN, |time| time.millis() as f64 / 1000.0);
    gauge!("fairpost_certificate_not_after_timestamp_seconds", "kind" => kind).set(seconds);
}

/// Describes this file's metrics to the exporter, and sets their initial values.
pub(crate) fn describe() {
    describe_gauge!(
        "fairpost_compaction_backlog_bytes",
        "Bytes of the ledger that RocksDB is due to compact."
    );
    describe_gauge!("fairpost_build_info", "Always 1; the label gives the running version.");
    gauge!("fairpost_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    describe_gauge!(
        "fairpost_start_time_seconds",
        Unit::Seconds,
        "Start time of this process, as Unix time."
    );
    static STARTED: LazyLock<SystemTime> = LazyLock::new(SystemTime::now);
    gauge!("fairpost_start_time_seconds")
        .set(STARTED.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64());
    describe_gauge!(
        "fairpost_ready",
        "1 if this server is ready: it knows a leader, its key share works, and its disk accepts writes."
    );
    gauge!("fairpost_ready").set(0.0);
    describe_gauge!(
        "fairpost_signing",
        "1 if this server counts towards the quorum: it votes on new mails, and is ready or only drained."
    );
    gauge!("fairpost_signing").set(0.0);
    describe_gauge!(
        "fairpost_view_epoch",
        "Epoch (number of the cluster configuration) that this server is in."
    );
    describe_gauge!(
        "fairpost_epoch_half_ended",
        "1 if this server has signed a new cluster configuration that too few other members have signed."
    );
    describe_gauge!(
        "fairpost_epoch_before_until_timestamp_seconds",
        "Latest mail deadline of the previous epoch, as Unix time; 0 if there is none, or this server has a copy of \
         that epoch."
    );
    describe_gauge!(
        "fairpost_share_to_erase",
        "1 if this server has not yet erased its key share of a superseded epoch."
    );
    describe_gauge!(
        "fairpost_conditions",
        "Lasting problems that this server reports to `fairpostctl status`, by kind."
    );
    describe_gauge!(
        "fairpost_share_backup_stale",
        "1 if no backup of this server's current key share is on record."
    );
    describe_gauge!("fairpost_peer_unreachable", "1 if the member does not answer this server's probes.");
    describe_gauge!("fairpost_members", "Members in the current cluster configuration.");
    describe_gauge!(
        "fairpost_quorum",
        "Quorum size: how many members' votes and signature shares a verdict requires."
    );
    describe_gauge!(
        "fairpost_certificate_not_after_timestamp_seconds",
        Unit::Seconds,
        "Certificate expiry as Unix time, by kind: tls is this server's own; anchor is the trusted CA that expires \
         first."
    );
    describe_counter!(
        "fairpost_process_cpu_seconds_total",
        Unit::Seconds,
        "CPU time used by this process, in whole seconds."
    );
    counter!("fairpost_process_cpu_seconds_total").absolute(0);
    describe_gauge!(
        "fairpost_process_resident_memory_bytes",
        Unit::Bytes,
        "Resident memory of this process, in bytes; Linux only."
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{after, anchor};

    #[test]
    fn an_expired_ca_does_not_hide_the_next_expiry() {
        let anchors = [anchor("Young", after(30)), anchor("Old", after(10)), anchor("Aging", after(20))];
        let expiries = [0, 10, 20, 40].map(|now| next_expiry(&anchors, after(now)));
        assert_eq!(expiries, [10, 20, 30, 30].map(|end| Some(after(end))));
        assert_eq!(next_expiry(&[], after(0)), None);
    }

    #[test]
    fn a_members_silence_and_return_are_each_reported_once() {
        let mut silence = SilenceTracker::default();
        let answered = [true, false, true, false, false, false, false, true, true];
        let changes = answered.map(|answered| silence.record(3, answered, 2));
        let (silent, back) = (Some(false), Some(true));
        assert_eq!(changes, [None, None, None, None, silent, None, None, back, None]);
    }
}
