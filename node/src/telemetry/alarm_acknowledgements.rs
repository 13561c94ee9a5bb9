//! The alarms that operators have acknowledged on this server. They are stored in its data directory, and reported with
//! its status.
//!
//! An acknowledgement takes effect only when several members report it ([`super::cluster_health::Acknowledgement`]).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use fairpost_api::v1;
use fairpost_common::atomic_file;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use metrics::{Unit, describe_gauge, gauge};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use super::cluster_health::{AlarmKind, HistoryLoss, MOST_ACKNOWLEDGED};
use crate::host::json::parse_json;
use crate::host::proof_loss::ProofLoss;

const FILE_NAME: &str = "acknowledged.json";
const FORMAT_VERSION: u32 = 1;
const ACKNOWLEDGED_UNTIL: &str = "fairpost_alarm_acknowledged_until_timestamp_seconds";

/// The acknowledgements that operators have sent to this node. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Acknowledgements(Arc<Inner>);

struct Inner {
    path: PathBuf,
    acknowledgements: Mutex<Vec<Acknowledgement>>,
}

/// An operator's acknowledgement of an alarm, as stored in the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Acknowledgement {
    /// The member that it is about; empty if it is about the whole cluster.
    pub(crate) member: String,
    pub(crate) alarm: String,
    pub(crate) until_millis: u64,
    /// The operator's key, hexadecimal.
    pub(crate) by: String,
    pub(crate) comment: String,
}

#[derive(Serialize, Deserialize)]
struct FileContent {
    version: u32,
    acknowledged: Vec<Acknowledgement>,
}

impl Acknowledgements {
    /// Loads the acknowledgements from `data`. An unreadable file is logged and ignored, which unsilences the alarms.
    pub(crate) fn open(data: &Path, view: &View) -> Self {
        describe_gauge!(
            ACKNOWLEDGED_UNTIL,
            Unit::Seconds,
            "Unix time until which operators have acknowledged this alarm of this member; 0 if it is not \
             acknowledged."
        );
        for member in view.members() {
            for kind in AlarmKind::ALL.into_iter().filter(|kind| kind.is_members()) {
                set_gauge(&member.name, kind.name(), 0);
            }
        }
        let path = data.join(FILE_NAME);
        let acknowledgements = read(&path).unwrap_or_else(|problem| {
            warn!(path = %path.display(), problem, "failed to read the alarm acknowledgements: acknowledge the \
                alarms again");
            vec![]
        });
        for Acknowledgement { member, alarm, until_millis, .. } in &acknowledgements {
            set_gauge(member, alarm, *until_millis);
        }
        Self(Arc::new(Inner { path, acknowledgements: Mutex::new(acknowledgements) }))
    }

    /// Copies the previous epoch's acknowledgements to a new epoch's data directory, unless that has its own.
    pub(crate) fn inherit(previous_data: &Path, data: &Path) {
        if !data.join(FILE_NAME).exists()
            && let Ok(text) = std::fs::read(previous_data.join(FILE_NAME))
            && let Err(error) = atomic_file::write(&data.join(FILE_NAME), &text)
        {
            warn!(%error, "failed to store the alarm acknowledgements: acknowledge the alarms again");
        }
    }

    /// Stores `new`, replacing any acknowledgement of the same kind and member. If `new` has already expired, only
    /// removes the old one.
    pub(crate) fn set(&self, new: Acknowledgement, now: Timestamp) -> std::io::Result<()> {
        let mut acknowledgements = self.0.acknowledgements.lock();
        let others =
            acknowledgements.iter().filter(|old| (&old.member, &old.alarm) != (&new.member, &new.alarm));
        let mut updated: Vec<_> = others.filter(|old| old.until_millis > now.millis()).cloned().collect();
        let until = if new.until_millis > now.millis() { new.until_millis } else { 0 };
        let Acknowledgement { member, alarm, by, .. } = new.clone();
        if until > 0 {
            updated.push(new);
        }
        let content = FileContent { version: FORMAT_VERSION, acknowledged: updated };
        atomic_file::write(&self.0.path, &serde_json::to_vec_pretty(&content)?)?;
        *acknowledgements = content.acknowledged;
        set_gauge(&member, &alarm, until);
        if until > 0 {
            info!(member, alarm, until, by, "an operator acknowledged an alarm");
        } else {
            info!(member, alarm, until, by, "an operator withdrew the acknowledgement of an alarm");
        }
        Ok(())
    }

    fn comment(&self, kind: AlarmKind, now: Timestamp) -> Option<String> {
        self.all(now).into_iter().find(|ack| ack.alarm == kind.name()).map(|ack| ack.comment)
    }

    /// The loss of proofs that the operators have accepted.
    pub(crate) fn lost_proofs(&self, now: Timestamp) -> ProofLoss {
        ProofLoss::parse(&self.comment(AlarmKind::ProofsLost, now).unwrap_or_default())
    }

    /// Returns a predicate: whether the operators have accepted that no more than a given copy is left of its epoch.
    pub(crate) fn lost_history(&self, now: Timestamp) -> impl Fn(&v1::Holding) -> bool + use<> {
        let accepted_loss =
            self.comment(AlarmKind::HistoryLost, now).map(|comment| HistoryLoss::parse(&comment));
        move |copy| {
            let covers = |loss: &HistoryLoss| loss.covers_copy(copy.epoch, copy.verdicts);
            accepted_loss.as_ref().is_some_and(|loss| loss.as_ref().is_none_or(covers))
        }
    }

    /// The acknowledgements that have not expired.
    pub(crate) fn all(&self, now: Timestamp) -> Vec<v1::Acknowledgement> {
        let acknowledgements = self.0.acknowledgements.lock();
        let unexpired =
            acknowledgements.iter().filter(|ack| ack.until_millis > now.millis()).take(MOST_ACKNOWLEDGED);
        unexpired
            .map(|ack| v1::Acknowledgement {
                member: ack.member.clone(),
                alarm: ack.alarm.clone(),
                until_millis: ack.until_millis,
                by: hex::decode(&ack.by).unwrap_or_default(),
                comment: ack.comment.clone(),
            })
            .collect()
    }
}

fn read(path: &Path) -> Result<Vec<Acknowledgement>, String> {
    let text = match std::fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(vec![]),
        read => read.map_err(|error| error.to_string())?,
    };
    let FileContent { version, acknowledged } = parse_json(&text)?;
    if version != FORMAT_VERSION {
        return Err(format!("file format version {version}, expected {FORMAT_VERSION}"));
    }
    Ok(acknowledged)
}

/// Exports an acknowledgement's end. Of the alarms about the whole cluster, only the one whose alert reads this metric
/// has a series.
fn set_gauge(member: &str, alarm: &str, until_millis: u64) {
    if !member.is_empty() || alarm == AlarmKind::OldServers.name() {
        let labels = [("member", member.to_owned()), ("alarm", alarm.to_owned())];
        gauge!(ACKNOWLEDGED_UNTIL, &labels).set(until_millis as f64 / 1000.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestSigners, after};

    fn acknowledgement(alarm: &str, until: u64) -> Acknowledgement {
        let (member, by) = ("n4".into(), "07".repeat(32));
        let until_millis = after(until).millis();
        Acknowledgement { member, alarm: alarm.into(), until_millis, by, comment: "gone".into() }
    }

    #[test]
    fn acknowledging_old_servers_reaches_their_alert() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
        let alarm = Acknowledgement { member: String::new(), ..acknowledgement("old-servers", 10) };
        metrics::with_local_recorder(&recorder, || {
            Acknowledgements::open(folder.path(), &world.view).set(alarm, after(0)).unwrap();
        });
        assert!(
            recorder.handle().render().contains(&format!("alarm=\"old-servers\"}} {}", after(10).seconds()))
        );
    }

    #[test]
    fn an_acknowledgement_outlives_restarts_until_its_time() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let open = || Acknowledgements::open(folder.path(), &world.view);
        let names = |all: Vec<v1::Acknowledgement>| all.into_iter().map(|one| one.alarm).collect::<Vec<_>>();
        let stored = open();
        for alarm in ["no-answer", "disk", "behind"] {
            stored.set(acknowledgement(alarm, 10), after(0)).unwrap();
        }
        stored.set(acknowledgement("disk", 20), after(0)).unwrap();
        stored.set(acknowledgement("behind", 0), after(0)).unwrap();
        drop(stored);
        assert_eq!(names(open().all(after(5))), ["no-answer", "disk"]);
        assert_eq!(names(open().all(after(10))), ["disk"]);
        std::fs::write(folder.path().join(FILE_NAME), "{").unwrap();
        assert_eq!(names(open().all(after(5))), Vec::<String>::new());
    }
}
