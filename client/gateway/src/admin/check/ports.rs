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

pub(super) async fn check_ports(config: &Config, time_limit: Duration) -> Vec<Finding> {
    let mut findings = Vec::new();
    for service in ListeningService::ALL {
        if let Some(address) = service.address(config) {
            findings.push(
                check_listener(Check { name: "port", subject: service.key() }, address, time_limit).await,
            );
        }
    }
    match (Relay::open(&config.relay).map(|relay| relay.with_ehlo_name(&config.domain)), &config.relay.host) {
        (Err(error), _) => findings.push(
            Check { name: "configuration", subject: "[relay]" }
                .failure(format!("{error:#}"), "see docs/gateway/delivery.md"),
        ),
        (Ok(relay), Some(host)) => {
            findings.extend(check_hosted_relay(config, &relay, host, time_limit).await)
        }
        (Ok(_), None) => findings.push(check_relay_greeting(config.relay.address, time_limit).await),
    }
    findings
}

async fn check_hosted_relay(
    config: &Config,
    relay: &Relay,
    host: &str,
    time_limit: Duration,
) -> Vec<Finding> {
    let check = Check { name: "relay", subject: "relay.host" };
    let connection_finding = match relay.check(time_limit).await {
        Ok(()) => {
            check.ok(format!("{host} accepts the connection, the login if there is one, and the sender"))
        }
        Err(error) => {
            check.failure(error, "compare host, tls, username and password with the mail service's settings")
        }
    };
    let mut findings = vec![
        connection_finding,
        super::dkim::unverified_signing_finding(config, &format!("nothing says that {host} signs mail")),
    ];
    if config.submission.is_none() {
        let advice =
            format!("route mail for {} to submission.listen, here or on another gateway", config.domain);
        findings.push(check.finding(Severity::Warning, "this gateway receives no bounces", &advice));
    }
    findings
}

/// Checks that one of the gateway's addresses accepts connections, or is free to be bound.
async fn check_listener(check: Check<'_>, address: SocketAddr, time_limit: Duration) -> Finding {
    let bind_error = match TcpListener::bind(address).await {
        Ok(_free) => {
            let advice = "repair any failure but the reverse proxy's, which needs a running gateway. Then run \
                          `systemctl start fairpost-gateway`, and check again";
            return check.finding(Severity::Note, format!("nothing listens on {address}"), advice);
        }
        Err(error) => error,
    };
    if bind_error.kind() != ErrorKind::AddrInUse {
        return check
            .failure(format!("{address} can't be used: {bind_error}"), "use an address of this machine");
    }
    match timeout(time_limit, TcpStream::connect(connect_address(address))).await {
        Ok(Ok(_)) => check.ok(format!("{address} is served")),
        _ => check.failure(
            format!("{address} is in use, but the gateway does not answer there"),
            "find the process that uses the port: `ss -ltnp`",
        ),
    }
}

/// Replaces a wildcard address with the loopback address.
fn connect_address(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        let loopback =
            if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
        address.set_ip(loopback);
    }
    address
}

/// Checks that the relay sends an SMTP greeting.
async fn check_relay_greeting(address: SocketAddr, time_limit: Duration) -> Finding {
    let check = Check { name: "Postfix", subject: "relay.address" };
    let advice = "start Postfix, and check that its master.cf has this port (`postconf -M`): \
            docs/gateway/setup.md shows how to add it";
    let greeting = async {
        let mut greeting = [0; 4];
        TcpStream::connect(connect_address(address)).await?.read_exact(&mut greeting).await?;
        Ok::<_, std::io::Error>(greeting)
    };
    match timeout(time_limit, greeting).await {
        Ok(Ok(greeting)) if greeting.starts_with(b"220") => check.ok(format!("{address} accepts mail")),
        Ok(Ok(_)) => check.failure(format!("{address} does not send an SMTP greeting"), advice),
        Ok(Err(error)) => check.failure(format!("{address}: {error}"), advice),
        Err(_) => check.failure(format!("{address} sends no greeting"), advice),
    }
}
