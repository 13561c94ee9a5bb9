//! The gateway's own ports, and Postfix's re-injection port.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::{Check, Finding, Severity};
use crate::admin::run::ListeningService;
use crate::config::Config;
use crate::services::smtp::Relay;

pub(super) async fn look(config: &Config, patience: Duration) -> Vec<Finding> {
    let mut checks = Vec::new();
    for part in ListeningService::ALL {
        if let Some(address) = part.address(config) {
            checks.push(own(Check { name: "port", subject: part.key() }, address, patience).await);
        }
    }
    match (Relay::open(&config.relay).map(|relay| relay.greeting_as(&config.domain)), &config.relay.host) {
        (Err(error), _) => checks.push(
            Check { name: "configuration", subject: "[relay]" }
                .fails(format!("{error:#}"), "see docs/gateway/delivery.md"),
        ),
        (Ok(relay), Some(host)) => checks.extend(hosted_relay(config, &relay, host, patience).await),
        (Ok(_), None) => checks.push(relay(config.relay.address, patience).await),
    }
    checks
}

async fn hosted_relay(config: &Config, relay: &Relay, host: &str, patience: Duration) -> Vec<Finding> {
    let check = Check { name: "relay", subject: "relay.host" };
    let connected = match relay.check(patience).await {
        Ok(()) => {
            check.ok(format!("{host} accepts the connection, the login if there is one, and the sender"))
        }
        Err(error) => {
            check.fails(error, "compare host, tls, username and password with the mail service's settings")
        }
    };
    let mut checks =
        vec![connected, super::dkim::unseen(config, &format!("nothing says that {host} signs mail"))];
    if config.submission.is_none() {
        let advice =
            format!("route mail for {} to submission.listen, here or on another gateway", config.domain);
        checks.push(check.is(Severity::Warning, "this gateway receives no bounces", &advice));
    }
    checks
}

/// Whether somebody serves at this address, or could.
async fn own(check: Check<'_>, address: SocketAddr, patience: Duration) -> Finding {
    let taken = match TcpListener::bind(address).await {
        Ok(_free) => {
            let advice = "start the gateway once no other check fails: `systemctl start fairpost-gateway`";
            return check.is(Severity::Note, format!("nothing listens on {address}"), advice);
        }
        Err(error) => error,
    };
    if taken.kind() != ErrorKind::AddrInUse {
        return check.fails(format!("{address} can't be used: {taken}"), "use an address of this machine");
    }
    match timeout(patience, TcpStream::connect(near(address))).await {
        Ok(Ok(_)) => check.ok(format!("{address} is served")),
        _ => check.fails(
            format!("{address} is in use, but the gateway does not answer there"),
            "find the process that uses the port: `ss -ltnp`",
        ),
    }
}

/// Where this machine reaches what listens everywhere.
fn near(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        let here = if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
        address.set_ip(here);
    }
    address
}

/// Whether a mail server greets there.
async fn relay(address: SocketAddr, patience: Duration) -> Finding {
    let check = Check { name: "Postfix", subject: "relay.address" };
    let advice = "start Postfix, and check that its master.cf has this port (`postconf -M`): \
            docs/gateway/setup.md shows it";
    let greeting = async {
        let mut greeting = [0; 4];
        TcpStream::connect(near(address)).await?.read_exact(&mut greeting).await?;
        Ok::<_, std::io::Error>(greeting)
    };
    match timeout(patience, greeting).await {
        Ok(Ok(greeting)) if greeting.starts_with(b"220") => check.ok(format!("{address} accepts mail")),
        Ok(Ok(_)) => check.fails(format!("{address} does not send an SMTP greeting"), advice),
        Ok(Err(error)) => check.fails(format!("{address}: {error}"), advice),
        Err(_) => check.fails(format!("{address} sends no greeting"), advice),
    }
}
