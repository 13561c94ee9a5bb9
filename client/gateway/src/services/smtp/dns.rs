//! Looks up MX and DKIM records at a recursive resolver.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::ensure;
use simple_dns::rdata::{OPT, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use tokio::net::UdpSocket;
use tokio::time::timeout;

const MAX_REPLY_BYTES: u16 = 4096;
const TIMEOUT: Duration = Duration::from_secs(2);

/// Whether `host` is a mail exchanger of `domain` (RFC 5321 §5.1). `false` if that can't be established.
pub(crate) async fn is_mail_exchanger(resolver: Option<SocketAddr>, host: &str, domain: &str) -> bool {
    if !host.contains('.') || host.parse::<IpAddr>().is_ok() {
        return false;
    }
    match look_up(resolver, domain, TYPE::MX).await {
        Ok(names) if names.is_empty() => host.eq_ignore_ascii_case(domain),
        Ok(names) => names.iter().any(|name| name.eq_ignore_ascii_case(host)),
        Err(error) => {
            tracing::warn!(domain, %error, "cannot look up MX records");
            false
        }
    }
}

pub(crate) async fn has_dkim_key(resolver: Option<SocketAddr>, name: &str) -> anyhow::Result<bool> {
    Ok(look_up(resolver, name, TYPE::TXT).await?.iter().any(|record| record.contains("p=")))
}

async fn look_up(resolver: Option<SocketAddr>, name: &str, kind: TYPE) -> anyhow::Result<Vec<String>> {
    let mut result = Err(anyhow::anyhow!("/etc/resolv.conf names no resolver"));
    for resolver in resolver.map_or_else(system_resolvers, |resolver| vec![resolver]) {
        result = timeout(TIMEOUT, query_resolver(resolver, name, kind))
            .await
            .map_err(anyhow::Error::from)
            .flatten();
        if result.is_ok() {
            break;
        }
    }
    result
}

fn system_resolvers() -> Vec<SocketAddr> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let addresses = text
        .lines()
        .filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok());
    addresses.map(|address| SocketAddr::new(address, 53)).collect()
}

async fn query_resolver(resolver: SocketAddr, name: &str, kind: TYPE) -> anyhow::Result<Vec<String>> {
    let mut query = Packet::new_query(rand::random());
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(Name::new(name)?, kind.into(), CLASS::IN.into(), false));
    *query.opt_mut() =
        Some(OPT { opt_codes: Vec::new(), udp_packet_size: MAX_REPLY_BYTES, version: 0, flags: 0 });
    let bind_address: IpAddr =
        if resolver.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((bind_address, 0)).await?;
    socket.connect(resolver).await?;
    socket.send(&query.build_bytes_vec()?).await?;
    let mut reply = Vec::with_capacity(MAX_REPLY_BYTES.into());
    socket.recv_buf(&mut reply).await?;
    parse_records(&reply, query.id())
}

pub(super) fn parse_records(reply: &[u8], id: u16) -> anyhow::Result<Vec<String>> {
    let reply = Packet::parse(reply)?;
    ensure!(
        reply.id() == id && !reply.has_flags(PacketFlag::TRUNCATION),
        "the reply is truncated or misdirected"
    );
    ensure!(
        matches!(reply.rcode(), RCODE::NoError | RCODE::NameError),
        "the resolver answered {:?}",
        reply.rcode()
    );
    let records = reply.answers.iter().filter_map(|record| match &record.rdata {
        RData::MX(record) => Some(record.exchange.to_string()),
        RData::TXT(record) => String::try_from(record.clone()).ok(),
        _ => None,
    });
    Ok(records.collect())
}
