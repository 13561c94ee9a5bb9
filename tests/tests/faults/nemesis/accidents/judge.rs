//! Compares the cluster's alarms with the answers that its clients get.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use fairpost::SealedMail;
use fairpost_node::store::{NO_TOKEN, read_stored_proofs};
use fairpost_proto::ids::ExchangeId;
use fairpost_tests::history::{FinalState, History, Violation, check};
use fairpost_tests::{DEADLINE, eventually};
use futures::future::join_all;

use super::super::last::query_node;
use super::AccidentRun;

impl AccidentRun {
    /// Returns "fine", or the cluster's state and alarms. If it `was_fine` just now, alarms are due to a busy machine,
    /// and excuse no violation.
    pub(super) async fn check_invariants(&mut self, was_fine: bool) -> anyhow::Result<String> {
        let mut history =
            History { events: self.recorder.events(), nodes: 4, quorum: 3, ..History::default() };
        let mut alarms = self.alarm_summary().await?.filter(|_| !was_fine);
        if alarms.is_none() {
            Box::pin(self.run_final_reads(&mut history)).await?;
            // A server may notice a loss only when it is asked.
            alarms = self.alarm_summary().await?.filter(|_| !was_fine);
        }
        let mut violations = check(&history).violations;
        violations.retain(|violation| match violation {
            Violation::TwoVerdicts { .. } | Violation::BadToken { .. } => true,
            // A recovery leaves pending mails undecided.
            Violation::Stuck { .. } => false,
            _ => alarms.is_none(),
        });
        ensure!(violations.is_empty(), "{:#?}", Vec::from_iter(violations.iter().map(ToString::to_string)));
        for node in 0..self.cluster.nodes.len() {
            if self.cluster.poll_exit(node)?.is_some() || self.cluster.process_id(node).is_none() {
                let log = self.cluster.log(node);
                ensure!(
                    log.lines().rev().take(20).any(|line| line.contains("damaged")),
                    "node {node} has exited without logging the damage"
                );
            }
        }
        Ok(alarms.unwrap_or_else(|| "fine".into()))
    }

    /// The state and the kinds of alarms, unless the cluster is fine. This machine's disk does not count.
    async fn alarm_summary(&self) -> anyhow::Result<Option<String>> {
        let report = self.cluster.status_report().await.context("`status` prints no report")?;
        let alarms = report["alarm_details"].as_array().context("the report lacks alarm_details")?;
        let kinds = BTreeSet::from_iter(
            alarms.iter().filter_map(|it| it["alarm"].as_str()).filter(|it| *it != "disk"),
        );
        Ok((!kinds.is_empty()).then(|| format!("{} {kinds:?}", report["state"])))
    }

    /// Asks each member about each mail that was opened, and whose proof still exists.
    async fn run_final_reads(&self, history: &mut History) -> anyhow::Result<()> {
        let (trust, recorder) = (&self.cluster.trust, &self.recorder);
        let mut provable: BTreeSet<ExchangeId> = self.provable_mails.iter().copied().collect();
        if let Some(old_cluster) = &self.old_cluster {
            read_stored_proofs(&old_cluster.path(), trust, &mut |stored| {
                provable.extend(
                    stored
                        .ok()
                        .filter(|it| it.certificate.is_some() && it.token != NO_TOKEN)
                        .map(|it| it.leaf.exchange),
                );
            });
        }
        let mut opened = recorder.started.lock().unwrap().clone();
        // Without a recovery, a cluster that has lost a verdict is never fine.
        opened.retain(|id, _| {
            recorder.knows_verdict(*id) && (self.old_cluster.is_none() || provable.contains(id))
        });
        let channels = (0..4).map(|node| self.cluster.channel(node)).collect::<anyhow::Result<Vec<_>>>()?;
        for (id, started) in opened {
            let (mail, mut final_state) = (SealedMail::read(&started.sealed[..])?, FinalState::default());
            let queries = channels
                .iter()
                .map(|channel| query_node(trust, recorder, id, &started, mail.nro(), channel, DEADLINE / 2));
            for (node, (answer, proof)) in join_all(queries).await.into_iter().enumerate() {
                final_state.nodes.insert(node, answer);
                final_state.proofs.extend(proof.map(|proof| (node, proof)));
            }
            history.final_states.insert(id, final_state);
        }
        let equal_logs = async || {
            let mut logs = BTreeMap::new();
            for node in 0..4 {
                let status = self.cluster.status(node).await.ok()?;
                logs.insert(node, (status.evidence_log_size, status.evidence_log_root));
            }
            logs.values().all(|log| log.0 == logs[&0].0).then_some(logs)
        };
        history.logs = eventually("evidence logs of equal size", equal_logs).await.unwrap_or_default();
        Ok(())
    }
}
