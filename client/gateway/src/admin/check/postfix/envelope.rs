//! Whether the running Postfix accepts an envelope from this machine. No mail is sent.
//!
//! This needs no access to Postfix's configuration, so it also works on the machine of a second gateway.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use fairpost_common::text::printable;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::login::RESTRICT_ADVICE;
use crate::admin::check::{Check, Finding, Severity};
use crate::config::Config;
use crate::services::smtp::is_xforward_offer;

/// The limit for all replies of a session together.
const MAX_REPLY_BYTES: u64 = 16 * 1024;

pub(in crate::admin::check) async fn check_envelope(config: &Config, time_limit: Duration) -> Vec<Finding> {
    let inbound =
        config.has_unsigned_relay().then_some(("relay.inbound_address", config.relay.inbound_address));
    let mut findings = Vec::new();
    let is_anonymous = config.relay.host.is_none() && config.relay.postfix_login.is_none();
    let outbound = is_anonymous.then_some(("relay.address", config.relay.address));
    for (subject, relay) in outbound.into_iter().chain(inbound) {
        let check = Check { name: "Postfix", subject };
        findings.push(match timeout(time_limit, try_envelope(relay, &config.domain)).await {
            Ok(Ok(Trial { client, refusal: None, offers_xforward: false })) if Some((subject, relay)) == inbound => {
                check.failure(
                    format!("{relay} offers {client} no XFORWARD, so incoming mail seems to come from the gateway"),
                    "give this port `-o smtpd_authorized_xforward_hosts=$mynetworks` in master.cf, and reload Postfix",
                )
            }
            Ok(Ok(Trial { client, refusal: None, .. })) => {
                check.ok(format!("{relay} accepts MAIL FROM and RCPT TO from {client}"))
            }
            Ok(Ok(Trial { refusal: Some(reply), .. })) if reply.starts_with('4') => {
                let advice = "see Postfix's log; usually a milter such as OpenDKIM is down";
                check.finding(Severity::Warning, format!("{relay} defers mail: {reply}"), advice)
            }
            Ok(Ok(Trial { client, refusal: Some(reply), .. })) => {
                let advice = if Some((subject, relay)) == outbound {
                    RESTRICT_ADVICE.to_owned()
                } else {
                    format!("add {client} to `-o mynetworks=` of this port in master.cf")
                };
                check.failure(format!("{relay} refuses mail from {client}: {reply}"), &advice)
            }
            // `check_ports` already reports that the main relay does not answer.
            _ if relay == config.relay.address => continue,
            _ => check
                .failure(format!("no SMTP server answers at {relay}"), "add master-inbound.cf to master.cf"),
        });
    }
    findings
}

/// The result of an SMTP session up to RCPT.
struct Trial {
    /// This machine's address.
    client: IpAddr,
    /// The first negative reply.
    refusal: Option<String>,
    offers_xforward: bool,
}

async fn try_envelope(relay: SocketAddr, domain: &str) -> io::Result<Trial> {
    let mut stream = TcpStream::connect(relay).await?;
    let client = stream.local_addr()?.ip();
    let (reader, mut writer) = stream.split();
    let mut lines = BufReader::new(reader.take(MAX_REPLY_BYTES)).lines();
    let commands = [
        // The greeting answers no command.
        String::new(),
        format!("EHLO {domain}\r\n"),
        format!("MAIL FROM:<bounce@{domain}>\r\n"),
        format!("RCPT TO:<bounce@{domain}>\r\n"),
    ];
    let (mut refusal, mut offers_xforward) = (None, false);
    for command in commands {
        writer.write_all(command.as_bytes()).await?;
        let reply = loop {
            let line = lines.next_line().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
            offers_xforward |= is_xforward_offer(&line);
            if line.as_bytes().get(3) != Some(&b'-') {
                break line;
            }
        };
        match reply.as_bytes().first() {
            Some(b'2') => {}
            Some(b'4' | b'5') => {
                refusal = Some(printable(&reply));
                break;
            }
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
    // The server may have closed the connection after a refusal.
    let _ = writer.write_all(b"QUIT\r\n").await;
    Ok(Trial { client, refusal, offers_xforward })
}
