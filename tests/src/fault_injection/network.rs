//! Injects network faults: a user-space switch connects the nodes' network namespaces.
//!
//! # Specification
//!
//! Each host has a TUN device in a network namespace; the last host is the test process, which runs the clients. All
//! packets pass through this process, which drops or delays them according to the [`Link`] from their sender to their
//! receiver. Links are directed, so one-way partitions are as easy as symmetric ones. The kernel needs no `netem`.
//!
//! # Guarantees
//!
//! The seed and the order of the packets determine which packets a link drops, and how long it delays each
//! ([`Link::draw_delay`]).

use std::collections::HashSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;
use tokio_tun::Tun;

use super::sandbox::command;

/// The conditions on the path from one host to another.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Link {
    /// Whether any packet passes.
    pub open: bool,
    /// The fixed delay of each packet.
    pub delay: Duration,
    /// The maximum random extra delay.
    pub jitter: Duration,
    /// The probability of packet loss, from 0 to 1.
    pub loss: f64,
    /// Larger packets are dropped without a notice to their sender.
    pub max_packet_bytes: usize,
    /// Whether the TCP connections that the sender has opened work. Those that the receiver has opened are unaffected.
    pub allows_connections: bool,
}

impl Link {
    /// A link with no delay and no loss.
    pub const CLEAR: Self = Self {
        open: true,
        delay: Duration::ZERO,
        jitter: Duration::ZERO,
        loss: 0.0,
        max_packet_bytes: MTU,
        allows_connections: true,
    };
    /// A link that drops every packet.
    pub const CUT: Self = Self { open: false, ..Self::CLEAR };
    /// A tunnel that loses large packets.
    pub const WRONG_MTU: Self = Self { max_packet_bytes: 1400, ..Self::CLEAR };

    /// Draws the next packet's delay; `None` if the packet is dropped.
    fn draw_delay(&self, random: &mut ChaCha8Rng) -> Option<Duration> {
        if !self.open || (self.loss > 0.0 && random.random_bool(self.loss.clamp(0.0, 1.0))) {
            return None;
        }
        let jitter = if self.jitter.is_zero() { 0.0 } else { random.random::<f64>() };
        Some(self.delay + self.jitter.mul_f64(jitter))
    }
}

struct State {
    /// From each host to each host.
    links: Vec<Vec<Link>>,
    random: ChaCha8Rng,
    /// The TCP connections whose start the switch has seen: the host and port of the client, and those of the server.
    connections: HashSet<[(usize, u16); 2]>,
}

impl State {
    /// How long this packet is delayed; `None` if it is dropped.
    fn packet_delay(&mut self, from: usize, to: usize, packet: &[u8]) -> Option<Duration> {
        let link = self.links.get(from)?.get(to).filter(|link| packet.len() <= link.max_packet_bytes)?;
        if let Some(header) = TcpHeader::parse(packet) {
            let (sender, receiver) = ((from, header.source_port), (to, header.destination_port));
            if header.opens_connection {
                self.connections.insert([sender, receiver]);
            }
            let is_from_client = link.allows_connections && self.connections.contains(&[sender, receiver]);
            if !is_from_client && !self.connections.contains(&[receiver, sender]) {
                return None;
            }
        }
        link.draw_delay(&mut self.random)
    }
}

struct TcpHeader {
    source_port: u16,
    destination_port: u16,
    opens_connection: bool,
}

impl TcpHeader {
    /// `None` if the IPv4 packet is of another protocol.
    fn parse(packet: &[u8]) -> Option<Self> {
        const TCP_PROTOCOL: u8 = 6;
        const SYN_FLAG: u8 = 0x02;
        const ACK_FLAG: u8 = 0x10;
        packet.get(9).filter(|protocol| **protocol == TCP_PROTOCOL)?;
        let segment = packet.get(usize::from(packet.first()? & 0x0f) * 4..)?;
        Some(Self {
            source_port: u16::from_be_bytes(*segment.first_chunk()?),
            destination_port: u16::from_be_bytes(*segment.get(2..)?.first_chunk()?),
            opens_connection: segment.get(13)? & (SYN_FLAG | ACK_FLAG) == SYN_FLAG,
        })
    }
}

/// The simulated network. The nodes are hosts 0 to `nodes - 1`, and the clients share the last host.
#[derive(Clone)]
pub struct Network {
    nodes: usize,
    state: Arc<Mutex<State>>,
}

/// The largest packet.
const MTU: usize = 1500;

impl Network {
    /// Creates the namespaces and the switch. Call it inside a sandbox.
    pub async fn start(nodes: usize, seed: u64) -> anyhow::Result<Self> {
        let state = State {
            links: vec![vec![Link::CLEAR; nodes + 1]; nodes + 1],
            random: ChaCha8Rng::seed_from_u64(seed),
            connections: HashSet::new(),
        };
        let network = Self { nodes, state: Arc::new(Mutex::new(state)) };
        let (ready, started) = oneshot::channel();
        let switch = network.clone();
        // The switch has its own thread, so that the clients' computations delay no packet.
        std::thread::Builder::new().name("switch".into()).spawn(move || {
            if let Err(error) = raise_thread_priority() {
                eprintln!("the switch keeps its priority, so a busy machine delays packets: {error:#}");
            }
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            match runtime {
                Ok(runtime) => runtime.block_on(switch.run(ready)),
                Err(error) => _ = ready.send(Err(error.into())),
            }
        })?;
        started.await.context("the switch's thread has exited")??;
        for host in 0..=nodes {
            let (device, address) = (device_name(host), format!("{}/16", Self::address(host)));
            if host < nodes {
                let namespace = Self::namespace(host);
                command("ip", ["netns", "add", &namespace])?;
                command("ip", ["link", "set", &device, "netns", &namespace])?;
                command("ip", ["-n", &namespace, "link", "set", "lo", "up"])?;
                command("ip", ["-n", &namespace, "address", "add", &address, "dev", &device])?;
                command("ip", ["-n", &namespace, "link", "set", &device, "up"])?;
            } else {
                command("ip", ["address", "add", &address, "dev", &device])?;
                command("ip", ["link", "set", &device, "up"])?;
            }
        }
        Ok(network)
    }

    /// Returns a host's IP address.
    pub const fn address(host: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, host as u8 + 1)
    }

    /// Returns the name of a node's network namespace.
    pub fn namespace(node: usize) -> String {
        format!("n{}", node + 1)
    }

    /// Returns the index of the clients' host.
    pub const fn client_host(&self) -> usize {
        self.nodes
    }

    /// Sets the link from a host to another.
    pub fn set(&self, from: usize, to: usize, link: Link) {
        let mut state = lock(&self.state);
        if let Some(current) = state.links.get_mut(from).and_then(|row| row.get_mut(to)) {
            *current = link;
        }
    }

    /// Sets the links between two hosts, both ways.
    pub fn set_both(&self, one: usize, other: usize, link: Link) {
        self.set(one, other, link);
        self.set(other, one, link);
    }

    /// Sets the links between a node and all other nodes, both ways. Its links to the clients are unchanged.
    pub fn set_node(&self, node: usize, link: Link) {
        for other in (0..self.nodes).filter(|other| *other != node) {
            self.set_both(node, other, link);
        }
    }

    /// Partitions a node from all other hosts, including the clients.
    pub fn isolate(&self, node: usize) {
        self.set_node(node, Link::CUT);
        self.set_both(node, self.nodes, Link::CUT);
    }

    /// Partitions the nodes in `group` from the other nodes. Clients can still reach all of them.
    pub fn partition(&self, group: &[usize]) {
        for one in 0..self.nodes {
            for other in (0..self.nodes).filter(|other| group.contains(&one) != group.contains(other)) {
                self.set(one, other, Link::CUT);
            }
        }
    }

    /// Drops all further packets of a host's open connections, as a restarted firewall does. New connections work.
    pub fn forget_connections(&self, host: usize) {
        lock(&self.state).connections.retain(|ends| ends.iter().all(|(end, _)| *end != host));
    }

    /// Gives the clients' host a further address. The switch reads only an address's last byte.
    pub(super) fn add_client_address(&self, third_byte: u8) -> anyhow::Result<Ipv4Addr> {
        let [first, second, _, last] = Self::address(self.client_host()).octets();
        let address = Ipv4Addr::new(first, second, third_byte, last);
        command("ip", ["address", "add", &format!("{address}/16"), "dev", &device_name(self.client_host())])?;
        Ok(address)
    }

    /// Sets all links.
    pub fn set_all(&self, link: Link) {
        let mut state = lock(&self.state);
        state.links.iter_mut().flatten().for_each(|current| *current = link);
    }

    async fn run(self, ready: oneshot::Sender<anyhow::Result<()>>) {
        let devices: anyhow::Result<Vec<Arc<Tun>>> = (0..=self.nodes)
            .map(|host| {
                let tuns = Tun::builder().name(&device_name(host)).mtu(MTU as i32).close_on_exec().build()?;
                Ok(Arc::new(tuns.into_iter().next().context("no TUN device was created")?))
            })
            .collect();
        let tuns = match devices {
            Ok(tuns) => tuns,
            Err(error) => {
                let _ = ready.send(Err(error.context("cannot create the TUN devices")));
                return;
            }
        };
        let mut readers = Vec::new();
        for (from, tun) in tuns.iter().enumerate() {
            readers.push(tokio::spawn(self.clone().forward(from, Arc::clone(tun), tuns.clone())));
        }
        let _ = ready.send(Ok(()));
        for reader in readers {
            let _ = reader.await;
        }
    }

    async fn forward(self, from: usize, tun: Arc<Tun>, tuns: Vec<Arc<Tun>>) {
        let mut buffer = vec![0; MTU + 64];
        loop {
            let Ok(length) = tun.recv(&mut buffer).await else { return };
            let packet = buffer.get(..length).unwrap_or_default();
            let Some((to, receiver)) = destination(packet).and_then(|to| Some((to, tuns.get(to)?))) else {
                continue;
            };
            let delay = lock(&self.state).packet_delay(from, to, packet);
            match delay {
                None => {}
                // A device that is down or full drops the packet, as a real one does.
                Some(Duration::ZERO) => _ = receiver.try_send(packet),
                Some(delay) => {
                    let (packet, receiver) = (packet.to_vec(), Arc::clone(receiver));
                    tokio::spawn(async move {
                        tokio::time::sleep(delay).await;
                        let _ = receiver.send(&packet).await;
                    });
                }
            }
        }
    }
}

/// Each packet waits for the switch's one thread, which must therefore not queue behind the servers' many.
fn raise_thread_priority() -> anyhow::Result<()> {
    let path = std::fs::read_link("/proc/thread-self")?;
    let thread_id = path.file_name().and_then(|name| name.to_str()).context("no thread ID")?;
    command("renice", ["-15", "-p", thread_id]).map(drop)
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn device_name(host: usize) -> String {
    format!("fairpost{host}")
}

/// The host that an IPv4 packet is for.
fn destination(packet: &[u8]) -> Option<usize> {
    let (version, last) = (packet.first()? >> 4, *packet.get(19)?);
    (version == 4 && last > 0).then(|| usize::from(last) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_determines_a_links_losses_and_delays() {
        let lossy = Link {
            loss: 0.3,
            delay: Duration::from_millis(10),
            jitter: Duration::from_millis(5),
            ..Link::CLEAR
        };
        let delays = |seed| {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            (0..1000).map(|_| lossy.draw_delay(&mut random)).collect::<Vec<_>>()
        };
        assert_eq!(delays(1), delays(1));
        assert_ne!(delays(1), delays(2));
        let lost = delays(1).iter().filter(|delay| delay.is_none()).count();
        assert!((200..400).contains(&lost), "{lost} of 1000 lost");
        let delivered: Vec<Duration> = delays(1).into_iter().flatten().collect();
        assert!(delivered.iter().all(|delay| (10..=15).contains(&delay.as_millis())));
        let mut random = ChaCha8Rng::seed_from_u64(1);
        assert_eq!(
            (Link::CLEAR.draw_delay(&mut random), Link::CUT.draw_delay(&mut random)),
            (Some(Duration::ZERO), None)
        );
    }

    #[test]
    fn a_packet_goes_to_the_host_of_its_address() {
        let mut packet = vec![0; 40];
        packet[0] = 0x45;
        packet[16..20].copy_from_slice(&Network::address(3).octets());
        assert_eq!(destination(&packet), Some(3));
        packet[0] = 0x60;
        assert_eq!(destination(&packet), None, "not IPv4");
        assert_eq!(destination(&packet[..19]), None);
    }
}
