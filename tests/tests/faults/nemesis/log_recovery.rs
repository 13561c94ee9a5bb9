//! The invariant for the log: once the faults have ended, it decides mails again. Direct rounds would otherwise hide
//! that it has stopped.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost_proto::vote::QuorumCertificate;
use fairpost_tests::fault_injection::FaultCluster;
use fairpost_tests::{eventually, get_proof};

use crate::traffic::{open_and_check, seal};

/// Ends the wait for a log that will never return. A mail that is opened before the election may get a direct verdict.
const LOG_TIMEOUT: Duration = Duration::from_secs(60);
const FIRST_DIRECT_ROUND: u32 = 1_000_000_000;

/// Opens new mails until the log decides one. Returns how long that took.
pub(super) async fn check(testbed: &FaultCluster) -> anyhow::Result<Duration> {
    let (cluster, started_at) = (&testbed.cluster, Instant::now());
    let contact = usize::from(testbed.lost_node == Some(0));
    let (client, channel) = (cluster.client(contact)?, cluster.channel(contact)?);
    loop {
        let is_last_mail = started_at.elapsed() > LOG_TIMEOUT;
        let mut sealed = seal(testbed)?;
        open_and_check(testbed, &client, &mut sealed).await.context("no mail opens after the faults")?;
        let proof = async || {
            get_proof(&channel, cluster.trust.cluster(), &testbed.people.sender, sealed.nro()).await.ok()
        };
        let certificate =
            QuorumCertificate::parse(&eventually("the mail's proof", proof).await?.certificate)?;
        if certificate.leaf().round.get() < FIRST_DIRECT_ROUND {
            return Ok(started_at.elapsed());
        }
        ensure!(!is_last_mail, "{LOG_TIMEOUT:?} after the faults, only direct rounds decide mails");
    }
}
