//! A cluster for fault injection: each node has its own network namespace, disk and clock.
//!
//! A user-space switch in the test drops and delays packets, because many kernels lack `netem`. Namespaces leave
//! nothing behind, even if a test is killed before it can clean up.

mod clock;
mod disk;
mod network;
mod resolvers;
mod sandbox;
mod schedule;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use fairpost_api::v1::NodeStatus;
use futures::future::join_all;

pub use clock::Clock;
pub use disk::Disk;
pub use network::{Link, Network};
pub use resolvers::Resolvers;
pub use sandbox::{command, failure_log_directory, full_name, sandboxed};
pub use schedule::{Fault, HiddenFault, ScheduledFault, Target, schedule, schedule_without_spare};

use crate::release::Release;
use crate::{Cluster, Parties, Settings, dealer, eventually};

const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Set this to a release's commit to test its servers instead.
const SERVERS_VAR: &str = "FAIRPOST_TEST_SERVERS";
const DEFAULT_DISK_MEBIBYTES: u64 = 256;

/// A cluster with handles for injecting network, disk and clock faults.
pub struct FaultCluster {
    pub cluster: Cluster,
    /// The network between the nodes and to the clients.
    pub network: Network,
    /// The DNS servers, which run only if the nodes have names.
    pub resolvers: Resolvers,
    /// The nodes' disks. Declared after `cluster`, so that the nodes are killed before the disks are dropped.
    pub disks: Vec<Disk>,
    /// The nodes' clocks.
    pub clocks: Vec<Clock>,
    /// A sender and a recipient.
    pub people: Parties,
    /// A node that is down for good, so that the end of another fault must not start it.
    pub lost_node: Option<usize>,
    name: String,
    notes: String,
    has_passed: bool,
}

impl FaultCluster {
    /// Creates the cluster, starts its nodes, and waits until they are ready. `seed` determines which packets lossy
    /// links drop.
    pub async fn start(name: &str, settings: Settings, seed: u64) -> anyhow::Result<Self> {
        Self::start_with_disk_size(name, settings, seed, DEFAULT_DISK_MEBIBYTES).await
    }

    /// Like [`Self::start`], with disks of this size.
    pub async fn start_with_disk_size(
        name: &str,
        settings: Settings,
        seed: u64,
        disk_mebibytes: u64,
    ) -> anyhow::Result<Self> {
        let network = Network::start(settings.nodes, seed).await?;
        let cluster = Cluster::create_on_hosts(settings, &addresses(settings))?;
        Self::launch(name, cluster, network, Resolvers::default(), disk_mebibytes).await
    }

    /// Like [`Self::start`], with DNS names as the nodes' addresses.
    pub async fn start_with_names(name: &str, settings: Settings, seed: u64) -> anyhow::Result<Self> {
        let network = Network::start(settings.nodes, seed).await?;
        let resolvers = Resolvers::default();
        resolvers.start(&network)?;
        let mut cluster = Cluster::prepare(settings, &addresses(settings))?;
        dealer::use_dns_names(&cluster.path())?;
        cluster.trust = dealer::deal(&cluster.path())?;
        Self::launch(name, cluster, network, resolvers, DEFAULT_DISK_MEBIBYTES).await
    }

    async fn launch(
        name: &str,
        mut cluster: Cluster,
        network: Network,
        resolvers: Resolvers,
        disk_mebibytes: u64,
    ) -> anyhow::Result<Self> {
        let (mut disks, mut clocks) = (Vec::new(), Vec::new());
        let root = cluster.path();
        let release =
            std::env::var(SERVERS_VAR).ok().map(|commit| Release::from_commit(&commit)).transpose()?;
        for (index, node) in cluster.nodes.iter_mut().enumerate() {
            release.iter().for_each(|release| node.set_program(release.program("fairpostd")));
            let image = root.join(format!("{}.img", node.name));
            disks.push(Disk::create(&image, &root.join(&node.name).join("data"), disk_mebibytes)?);
            node.has_own_disk = true;
            let clock = Clock::create(&root.join(format!("{}.clock", node.name)))?;
            let namespace = format!("--net=/run/netns/{}", Network::namespace(index));
            node.set_wrapper(["nsenter", &namespace, "--"], clock.environment());
            clocks.push(clock);
        }
        let people = Parties::new(&cluster)?;
        let name = name.to_owned();
        let mut fault_cluster = Self {
            cluster,
            network,
            resolvers,
            disks,
            clocks,
            people,
            lost_node: None,
            name,
            notes: String::new(),
            has_passed: false,
        };
        for index in 0..fault_cluster.cluster.nodes.len() {
            fault_cluster.cluster.launch(index)?;
        }
        fault_cluster.wait_all_ready().await?;
        Ok(fault_cluster)
    }

    /// Returns a node's status; `None` if the node is down or does not answer quickly.
    pub async fn status(&self, node: usize) -> Option<NodeStatus> {
        self.cluster.nodes.get(node)?.process_id()?;
        tokio::time::timeout(STATUS_TIMEOUT, self.cluster.status(node)).await.ok()?.ok()
    }

    /// Returns the leader of the highest term, among the nodes that answer quickly.
    pub async fn leader(&self) -> Option<usize> {
        let statuses = join_all((0..self.cluster.nodes.len()).map(|node| self.status(node))).await;
        let responding = statuses.into_iter().enumerate().filter_map(|(node, status)| Some((node, status?)));
        responding
            .filter(|(_, status)| status.role == "leader")
            .max_by_key(|(_, status)| (status.era, status.term))
            .map(|(node, _)| node)
    }

    pub async fn wait_for_leader(&self) -> anyhow::Result<usize> {
        eventually("a leader", async || self.leader().await).await
    }

    pub async fn wait_for_other_leader(&self, old_leader: usize) -> anyhow::Result<usize> {
        eventually("a new leader", async || self.leader().await.filter(|leader| *leader != old_leader)).await
    }

    /// Waits until all nodes are ready and have the same evidence log. Returns their statuses.
    pub async fn wait_for_equal_logs(&self) -> anyhow::Result<Vec<NodeStatus>> {
        let probe = async || {
            let responses = join_all((0..self.cluster.nodes.len()).map(|node| self.status(node))).await;
            let statuses: Vec<NodeStatus> = responses.into_iter().flatten().collect();
            let first = statuses.first()?;
            let are_equal = statuses.len() == self.cluster.nodes.len()
                && statuses.iter().all(|status| {
                    status.ready
                        && status.sequence == first.sequence
                        && status.voted_sequence == first.sequence
                        && status.evidence_log_root == first.evidence_log_root
                });
            are_equal.then(|| statuses.clone())
        };
        eventually("equal evidence logs on all nodes", probe).await
    }

    /// Kills a node with SIGKILL and waits for it to exit. Thaws the node's disk, because a process that is blocked on
    /// it cannot die.
    pub fn kill(&mut self, node: usize) -> anyhow::Result<()> {
        self.cluster.signal(node, "KILL")?;
        if let Some(disk) = self.disks.get_mut(node) {
            disk.thaw()?;
        }
        self.cluster.kill(node)
    }

    /// Returns whether the node's process has been started and has not exited.
    pub fn is_running(&mut self, node: usize) -> anyhow::Result<bool> {
        Ok(self.cluster.poll_exit(node)?.is_none() && self.cluster.process_id(node).is_some())
    }

    /// Launches a node, and waits until it is ready.
    pub async fn start_node(&mut self, node: usize) -> anyhow::Result<()> {
        self.cluster.launch(node)?;
        self.cluster.wait_ready(node).await
    }

    pub async fn wait_all_ready(&mut self) -> anyhow::Result<()> {
        for node in 0..self.cluster.nodes.len() {
            self.cluster.wait_ready(node).await?;
        }
        Ok(())
    }

    /// Restarts the followers one by one, as an upgrade does.
    pub async fn restart_followers(&mut self) -> anyhow::Result<()> {
        let leader = self.cluster.leader().await?;
        for node in (0..self.cluster.nodes.len()).filter(|node| *node != leader) {
            self.cluster.stop(node).await?;
            self.start_node(node).await?;
        }
        Ok(())
    }

    /// Heals the network and DNS, resets the clocks, thaws the disks, and resumes or restarts the nodes.
    pub async fn heal(&mut self) -> anyhow::Result<()> {
        self.network.set_all(Link::CLEAR);
        self.resolvers.heal();
        for clock in &self.clocks {
            clock.set_offset(0)?;
        }
        for disk in &mut self.disks {
            disk.thaw()?;
        }
        for node in 0..self.cluster.nodes.len() {
            if self.is_running(node)? {
                self.cluster.signal(node, "CONT")?;
            } else {
                self.cluster.launch(node)?;
            }
        }
        Ok(())
    }

    /// Marks the test as passed, so that its logs are not saved.
    pub fn mark_passed(mut self) {
        self.has_passed = true;
    }

    /// Adds a line to the notes that are saved with the nodes' logs if the test fails.
    pub fn add_note(&mut self, line: &str) {
        self.notes.push_str(line);
        self.notes.push('\n');
    }

    /// Saves the nodes' logs and the notes, and returns their directory.
    fn save_logs(&self) -> anyhow::Result<PathBuf> {
        let directory = failure_log_directory().join(&self.name);
        let _ = std::fs::remove_dir_all(&directory);
        std::fs::create_dir_all(&directory)?;
        for (index, node) in self.cluster.nodes.iter().enumerate() {
            std::fs::write(directory.join(format!("{}.log", node.name)), self.cluster.log(index))?;
        }
        std::fs::write(directory.join("notes.txt"), &self.notes)?;
        Ok(directory)
    }
}

fn addresses(settings: Settings) -> Vec<IpAddr> {
    (0..settings.nodes).map(|node| Network::address(node).into()).collect()
}

impl Drop for FaultCluster {
    fn drop(&mut self) {
        for disk in &mut self.disks {
            let _ = disk.thaw();
        }
        if !self.has_passed
            && let Ok(directory) = self.save_logs()
        {
            println!("{}: the nodes' logs are kept in {}", self.name, directory.display());
        }
    }
}
