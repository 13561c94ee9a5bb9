//! Opens a mail right after each single fault, and prints the recipient's wait.

use anyhow::Context as _;
use fairpost::client::{Client, Options};
use fairpost_tests::fault_injection::{FaultCluster, Link};
use fairpost_tests::{DEADLINE, Settings};

use crate::scenario;
use crate::traffic::{exchange, exchanges};

#[derive(Clone, Copy, Debug)]
enum SingleFault {
    ClientConnectionsForgotten,
    LeaderKilled,
    LeaderFrozen,
    LeaderCutOff,
    LeaderConnectionsForgotten,
    LeaderDiskHangs,
    LeaderAcceptsNoConnections,
}

impl SingleFault {
    const ALL: [Self; 7] = [
        Self::ClientConnectionsForgotten,
        Self::LeaderKilled,
        Self::LeaderFrozen,
        Self::LeaderCutOff,
        Self::LeaderConnectionsForgotten,
        Self::LeaderDiskHangs,
        Self::LeaderAcceptsNoConnections,
    ];

    fn inject(self, testbed: &mut FaultCluster, leader: usize) -> anyhow::Result<()> {
        match self {
            Self::ClientConnectionsForgotten => {
                testbed.network.forget_connections(testbed.network.client_host())
            }
            Self::LeaderKilled => testbed.kill(leader)?,
            Self::LeaderFrozen => testbed.cluster.signal(leader, "STOP")?,
            Self::LeaderCutOff => testbed.network.isolate(leader),
            Self::LeaderConnectionsForgotten => testbed.network.forget_connections(leader),
            Self::LeaderDiskHangs => testbed.disks[leader].freeze()?,
            Self::LeaderAcceptsNoConnections => {
                let link = Link { allows_connections: false, ..Link::CLEAR };
                (0..=testbed.network.client_host()).for_each(|host| testbed.network.set(host, leader, link));
            }
        }
        Ok(())
    }
}

scenario!(a_mail_opens_after_each_single_fault, async {
    let mut testbed = FaultCluster::start("failover", Settings::default(), 1).await?;
    for fault in SingleFault::ALL {
        let leader = testbed.wait_for_leader().await?;
        let options = Options { first: Some(leader), deadline: DEADLINE, ..Options::default() };
        let client = Client::new(testbed.cluster.trust.clone(), options)?;
        exchanges(&testbed, &client, 3).await?;
        fault.inject(&mut testbed, leader)?;
        let wait = exchange(&testbed, &client).await.with_context(|| format!("{fault:?}"))?;
        println!("{fault:?}: opened after {wait:.1?}");
        // A restart leaves no backoff and no dead connection for the next fault.
        for node in 0..4 {
            if testbed.cluster.process_id(node).is_some() {
                testbed.kill(node)?;
            }
        }
        testbed.heal().await?;
        testbed.wait_for_equal_logs().await?;
    }
    testbed.mark_passed();
    Ok(())
});
