//! Where a node listens: at its own address, and at those of its member's retired servers.

use std::net::SocketAddr;

use tokio::net::TcpListener;
use tracing::warn;

use super::Error;
use crate::config::Config;

pub(super) struct Listeners {
    pub(super) own: TcpListener,
    pub(super) former: Vec<TcpListener>,
}

impl From<TcpListener> for Listeners {
    fn from(own: TcpListener) -> Self {
        Self { own, former: Vec::new() }
    }
}

/// At the node's own address alone.
pub(super) async fn listen(config: &Config) -> Result<TcpListener, Error> {
    bind(config.listen).await
}

/// At all addresses. A former one that is taken is no reason for a member to stay away.
pub(super) async fn listen_everywhere(config: &Config) -> Result<Listeners, Error> {
    let mut listeners = Listeners::from(listen(config).await?);
    for address in &config.former_listen {
        match bind(*address).await {
            Ok(listener) => listeners.former.push(listener),
            Err(error) => warn!(%error, "clients with an old trust file will not find this server"),
        }
    }
    Ok(listeners)
}

async fn bind(address: SocketAddr) -> Result<TcpListener, Error> {
    TcpListener::bind(address).await.map_err(|source| Error::Listen { address, source })
}
