//! Whether a host receives mail for a domain, according to the DNS.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::ensure;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use tokio::net::UdpSocket;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Whether `host` is a mail exchanger of `domain` (RFC 5321 §5.1). `false` if that can't be established.
pub(crate) async fn is_exchanger(resolver: Option<SocketAddr>, host: &str, domain: &str) -> bool {
    if !host.contains('.') || host.parse::<IpAddr>().is_ok() {
        return false;
    }
    for resolver in resolver.map_or_else(system_resolvers, |resolver| vec![resolver]) {
        match timeout(TIMEOUT, ask(resolver, domain)).await.map_err(anyhow::Error::from).flatten() {
            Ok(names) if names.is_empty() => return host.eq_ignore_ascii_case(domain),
            Ok(names) => return names.iter().any(|name| name.eq_ignore_ascii_case(host)),
            Err(error) => tracing::warn!(%resolver, domain, %error, "cannot look up MX records"),
        }
    }
    false
}

fn system_resolvers() -> Vec<SocketAddr> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let addresses = text
        .lines()
        .filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok());
    addresses.map(|address| SocketAddr::new(address, 53)).collect()
}

async fn ask(resolver: SocketAddr, domain: &str) -> anyhow::Result<Vec<String>> {
    let mut query = Packet::new_query(rand::random());
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(Name::new(domain)?, TYPE::MX.into(), CLASS::IN.into(), false));
    let any: IpAddr =
        if resolver.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(resolver).await?;
    socket.send(&query.build_bytes_vec()?).await?;
    let mut reply = Vec::with_capacity(4096);
    socket.recv_buf(&mut reply).await?;
    exchangers(&reply, query.id())
}

pub(super) fn exchangers(reply: &[u8], id: u16) -> anyhow::Result<Vec<String>> {
    let reply = Packet::parse(reply)?;
    ensure!(
        reply.id() == id && !reply.has_flags(PacketFlag::TRUNCATION),
        "the reply is truncated or misdirected"
    );
    ensure!(reply.rcode() == RCODE::NoError, "the resolver answered {:?}", reply.rcode());
    let names = reply.answers.iter().filter_map(|record| match &record.rdata {
        RData::MX(record) => Some(record.exchange.to_string()),
        _ => None,
    });
    Ok(names.collect())
}
