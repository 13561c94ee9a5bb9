//! Reads the report in which the provider's own Postfix says what the next server did with a mail.
//!
//! Reports are unsigned, and both parties know the return path. So an acceptance counts only if
//!
//! - it quotes the secret ENVID, which the sender never sees, and
//! - Postfix did not receive it from anybody. A server that announces DSN may be told the ENVID, but its mail gets a
//!   `Received` field with a `from` clause, as does that of a local user.
//!
//! The report quotes the other server, so it is parsed strictly: no reply can pass for a field or a part.

use mail_parser::{HeaderName, MessageParser};

use super::sanitize_to_line;

/// Postfix's report that the next server, or its own mail store, has accepted a mail.
#[derive(Debug, PartialEq, Eq)]
pub struct Acceptance {
    pub host: String,
    pub reply: String,
    /// Whether Postfix itself has delivered the mail to the mailbox.
    pub is_delivered: bool,
    /// When Postfix wrote the report, in Unix seconds.
    pub time: Option<u64>,
}

/// The status fields and the time of a report that Postfix wrote itself.
fn parse_local_report(mail: &[u8]) -> Option<(String, Option<u64>)> {
    let header = MessageParser::new().parse_headers(mail)?;
    let has_received_from = header.headers().iter().any(|field| {
        field.name() == HeaderName::Received
            && field.raw_value().split(u8::is_ascii_whitespace).any(|word| word.eq_ignore_ascii_case(b"from"))
    });
    if has_received_from {
        return None;
    }
    let delimiter = format!("\n--{}", header.content_type()?.attribute("boundary")?);
    let text = String::from_utf8_lossy(mail).replace('\r', "");
    // The header, the text for people, and then the status fields (RFC 6522 §3).
    let fields = text.split(&delimiter).nth(2)?.replace("\n ", " ").replace("\n\t", " ");
    let date = header.date().filter(|date| date.is_valid());
    Some((fields, date.and_then(|date| date.to_timestamp().try_into().ok())))
}

fn field<'f>(fields: &'f str, field_name: &str) -> Option<&'f str> {
    let mut fields = fields.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = fields.find(|(name, _)| name.eq_ignore_ascii_case(field_name))?;
    Some(value.split_once(';').map_or(value, |(_, value)| value).trim())
}

/// The server that refused a mail from Postfix, unless it refused the recipient or is Postfix's own mail store.
pub fn refusing_next_hop(mail: &[u8]) -> Option<String> {
    let (fields, _) = parse_local_report(mail)?;
    let host = field(&fields, "Remote-MTA").filter(|host| Some(*host) != field(&fields, "Reporting-MTA"))?;
    // Only the human-readable part names the SMTP command, and Postfix may wrap it anywhere.
    let text: String = String::from_utf8_lossy(mail).split_whitespace().collect();
    (!text.contains("(inreplytoRCPTTOcommand)")).then(|| sanitize_to_line(host.trim_end_matches('.')))
}

/// The acceptance that `mail` reports, if the local Postfix wrote it and it quotes this ENVID.
pub fn acceptance(mail: &[u8], envelope_id: &str) -> Option<Acceptance> {
    let (fields, time) = parse_local_report(mail)?;
    let field = |field_name| field(&fields, field_name);
    let (action, status) = (field("Action")?, field("Status")?);
    if field("Original-Envelope-Id")? != envelope_id || !status.starts_with("2.") {
        return None;
    }
    let host = match action {
        "relayed" => field("Remote-MTA")?,
        "delivered" => field("Reporting-MTA")?,
        _ => return None,
    };
    Some(Acceptance {
        host: sanitize_to_line(host.trim_end_matches('.')),
        reply: sanitize_to_line(field("Diagnostic-Code").unwrap_or(status)),
        is_delivered: action == "delivered",
        time,
    })
}
