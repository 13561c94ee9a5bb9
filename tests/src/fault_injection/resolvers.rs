//! Two DNS servers that know the nodes' names, and that can ignore a host's queries. The processes in the sandbox reach
//! them through the system's resolver, with its usual timeouts.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Network, command};

const DNS_HEADER_BYTES: usize = 12;

/// Clones share the same state.
#[derive(Clone, Default)]
pub struct Resolvers {
    /// How many of the resolvers ignore each host.
    silent_counts: Arc<Mutex<HashMap<IpAddr, u8>>>,
}

impl Resolvers {
    /// Starts the servers on the clients' host, and mounts a `resolv.conf` that names them. Call it inside a sandbox.
    pub(super) fn start(&self, network: &Network) -> anyhow::Result<()> {
        let mut configuration = String::new();
        for rank in 0..2 {
            let address = network.add_client_address(rank + 1)?;
            configuration.push_str(&format!("nameserver {address}\n"));
            let socket = UdpSocket::bind((address, 53))?;
            let resolvers = self.clone();
            std::thread::Builder::new()
                .name("resolver".into())
                .spawn(move || resolvers.serve(&socket, rank))?;
        }
        for (name, text) in [("resolv.conf", configuration.as_str()), ("nsswitch.conf", "hosts: files dns\n")]
        {
            let file = std::env::temp_dir().join(name);
            std::fs::write(&file, text)?;
            command("mount", ["--bind", &file.to_string_lossy(), &format!("/etc/{name}")])?;
        }
        Ok(())
    }

    /// Makes the first `count` resolvers ignore `host`. With one, its lookups take five seconds; with two, they fail.
    pub fn silence(&self, host: usize, count: u8) {
        self.silent_counts().insert(Network::address(host).into(), count);
    }

    pub fn heal(&self) {
        self.silent_counts().clear();
    }

    fn silent_counts(&self) -> MutexGuard<'_, HashMap<IpAddr, u8>> {
        self.silent_counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, socket: &UdpSocket, rank: u8) {
        let mut buffer = [0; 512];
        while let Ok((length, sender)) = socket.recv_from(&mut buffer) {
            if self.silent_counts().get(&sender.ip()).is_none_or(|count| rank >= *count)
                && let Some(response) = buffer.get(..length).and_then(respond)
            {
                let _ = socket.send_to(&response, sender);
            }
        }
    }
}

/// The response to a query with one question (RFC 1035, section 4.1). Only `n1.test` to `n9.test` have a record.
fn respond(query: &[u8]) -> Option<Vec<u8>> {
    let question = query.get(DNS_HEADER_BYTES..)?;
    let address: Option<Ipv4Addr> = match question {
        [2, b'n', digit @ b'1'..=b'9', rest @ ..] if rest == b"\x04test\0\0\x01\0\x01" => {
            Some(Network::address(usize::from(digit - b'1')))
        }
        _ => None,
    };
    let flags_and_counts = [0x85, 0x80, 0, 1, 0, u8::from(address.is_some()), 0, 0, 0, 0];
    let mut response = [query.get(..2)?, &flags_and_counts, question].concat();
    if let Some(address) = address {
        // A pointer to the question's name, type A, class IN, a TTL of 0, and the address's length.
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        response.extend(address.octets());
    }
    Some(response)
}
