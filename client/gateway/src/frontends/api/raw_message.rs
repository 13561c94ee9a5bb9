//! A complete message (RFC 5322) that a program submits.

use std::io::{Read as _, Seek as _, Write as _};

use fairpost::Address;

use mail_builder::headers::Header as _;
use mail_builder::headers::date::Date;
use mail_parser::MessageParser;

use super::error_response::{Code, Problem};
use super::idempotency::StoredRandomSeedAndTime;
use crate::delivery::certify_mail::mail_header;
use crate::model::domain;
use crate::storage::files::SpooledBuffer;

const MAX_HEADER_BYTES: usize = 256 << 10;
/// The parser needs about a hundred bytes for each field, address, group, comment or parameter, however short it is.
const MAX_HEADER_ITEMS: usize = 40_000;

/// Returns the mail's sender, and the mail with `Date` and `Message-ID` added if they are missing, as a submission
/// server would.
pub(super) fn read(
    mut mail: SpooledBuffer,
    seed_and_time: &StoredRandomSeedAndTime,
) -> Result<(Address, SpooledBuffer), Problem> {
    let header_bytes = read_start(&mut mail)?;
    let advice = "Send a complete mail as message/rfc822: lines such as `From: anna@example.org`, an empty line, \
                  and the content.";
    let unreadable = || Problem::new(Code::InvalidRequest, format!("This is not a mail. {advice}"));
    let message = MessageParser::new().parse_headers(&header_bytes).ok_or_else(unreadable)?;
    let senders = mail_header::authors(&message);
    let [sender] = senders.as_slice() else {
        let detail = format!(
            "The mail's header names {} senders in From, and must name exactly one. {advice}",
            senders.len()
        );
        return Err(Problem::invalid_field("From", detail));
    };
    let sender = fairpost::internal::address::read(sender)
        .map_err(|error| Problem::invalid_field("From", format!("{error}.")))?;
    let mut added_fields = Vec::new();
    if message.date().is_none() {
        added_fields.extend(b"Date: ");
        Date::from(seed_and_time.time.seconds()).write_header(&mut added_fields, 0);
    }
    if message.message_id().is_none() {
        added_fields
            .extend(format!("Message-ID: {}\r\n", seed_and_time.message_id(domain(&sender))).into_bytes());
    }
    if added_fields.is_empty() {
        return Ok((sender, mail));
    }
    let mut completed_mail = SpooledBuffer::new();
    let copy_result =
        completed_mail.write_all(&added_fields).and_then(|()| std::io::copy(&mut mail, &mut completed_mail));
    copy_result.and_then(|_| completed_mail.rewind()).map_err(Problem::internal)?;
    Ok((sender, completed_mail))
}

/// The mail's own Message-ID, in angle brackets.
pub(super) fn message_id(mail: &mut SpooledBuffer) -> Result<Option<String>, Problem> {
    let header_bytes = read_start(mail)?;
    let message = MessageParser::new().parse_headers(&header_bytes);
    // PostgreSQL fails on a NUL, and no stored Message-ID has one.
    Ok(message
        .and_then(|message| Some(format!("<{}>", message.message_id().filter(|id| !id.contains('\0'))?))))
}

/// Reads as much of the mail as its header may take, and rewinds it.
fn read_start(mail: &mut SpooledBuffer) -> Result<Vec<u8>, Problem> {
    let mut start = Vec::new();
    (&mut *mail).take(MAX_HEADER_BYTES as u64 + 1).read_to_end(&mut start).map_err(Problem::internal)?;
    mail.rewind().map_err(Problem::internal)?;
    let header_lines = start.split(|byte| *byte == b'\n').take_while(|line| !matches!(line, [] | [b'\r']));
    let (mut bytes, mut items) = (0, 0);
    for line in header_lines {
        bytes += line.len() + 1;
        items += 1 + line.iter().filter(|byte| b",;<:(".contains(byte)).count();
    }
    if bytes > MAX_HEADER_BYTES || items > MAX_HEADER_ITEMS {
        let detail = format!(
            "The mail's header has more than {MAX_HEADER_BYTES} bytes, or {MAX_HEADER_ITEMS} lines and list items: \
             shorten it, and end it with an empty line."
        );
        return Err(Problem::new(Code::MailRefused, detail));
    }
    Ok(start)
}

#[cfg(test)]
mod tests {
    use fairpost::Timestamp;

    use super::*;

    fn text(mut mail: SpooledBuffer) -> String {
        let mut text = String::new();
        mail.read_to_string(&mut text).unwrap();
        text
    }

    fn read_text(mail: &str) -> Result<(Address, SpooledBuffer), Problem> {
        let seed_and_time =
            StoredRandomSeedAndTime { seed: [7; 16], time: Timestamp::from_seconds(1_700_000_000).unwrap() };
        read(SpooledBuffer::of(mail.as_bytes()).unwrap(), &seed_and_time)
    }

    #[test]
    fn missing_date_and_message_id_are_added() {
        let (sender, mail) = read_text("From: Anna <anna@Example.org>\r\nSubject: a\r\n\r\nb\r\n").unwrap();
        assert_eq!(sender.as_str(), "anna@example.org");
        let start = format!(
            "Date: Tue, 14 Nov 2023 22:13:20 +0000\r\nMessage-ID: <{}@example.org>\r\nFrom: Anna",
            "07".repeat(16)
        );
        assert!(text(mail).starts_with(&start));
        let whole = "Message-ID: <a@b>\nDate: Tue, 14 Nov 2023 22:13:20 +0100\nFrom: anna@example.org\n\nb\n";
        assert_eq!(text(read_text(whole).unwrap().1), whole);
    }

    #[test]
    fn a_mail_has_one_sender() {
        for mail in ["", "hello", "Subject: a\n\nb", "From: a@example.org, b@example.org\n\nc"] {
            assert!(read_text(mail).is_err(), "{mail}");
        }
    }
}
