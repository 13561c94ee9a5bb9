//! Derives a later epoch's settings from the member's configuration, which is the only one that its owner edits.

use std::net::SocketAddr;
use std::path::Path;

use fairpost_proto::cluster_config::Member;

use super::{ClusterJoinFiles, Config};

impl Config {
    /// The settings of the epoch whose own files are in `directory`. `old_share` is the previous epoch's key share.
    pub fn for_epoch(&self, directory: &Path, listen: SocketAddr, old_share: &Path) -> Self {
        // The server stores a copy in the epoch's directory, where a relative path would lead to another file. This
        // fails only without a working directory, and then the path is reported when it is used.
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        Self {
            listen,
            data: directory.join("data"),
            share: directory.join("share.toml"),
            trust: directory.join("cluster.trust"),
            proposal: absolute(&self.proposal),
            identity: absolute(&self.identity),
            tls: absolute(&self.tls),
            passphrase: self.passphrase.as_deref().map(absolute),
            joins: Some(ClusterJoinFiles {
                change: directory.join("cluster.change"),
                trust: directory.join("before.trust"),
                share: Some(absolute(old_share)),
            }),
            ..self.clone()
        }
    }

    /// Where to listen for the address that `member` advertises. Behind port forwarding the two ports differ, by the
    /// same offset as for `original_member`, the server's entry in its first epoch. `None` if an address has no port.
    pub fn listen_address_for(&self, original_member: &Member, member: &Member) -> Option<SocketAddr> {
        let port = |member: &Member| member.address.rsplit_once(':')?.1.parse::<u16>().ok();
        let offset = port(member)?.wrapping_sub(port(original_member)?);
        Some(SocketAddr::new(self.listen.ip(), self.listen.port().wrapping_add(offset)))
    }
}
