//! Mails that tests write, and what they look for in them.

use fairpost::mail::CoverMail;
use fairpost_proto::delivery_terms::DeliveryTerms;

/// A mail with this sealed part, as another provider sends it.
pub(crate) fn pack(terms: &DeliveryTerms, part: &[u8]) -> String {
    let cover = CoverMail {
        from: &terms.sender.address,
        to: &terms.recipient.address,
        expires: terms.expires,
        exchange: terms.exchange(),
        protocol: terms.protocol,
        message_id: "lease@certified.example.net",
        date: terms.created,
    };
    let mut mail = Vec::new();
    fairpost::mail::pack(&cover, part, &mut mail).unwrap();
    String::from_utf8(mail).unwrap()
}

/// The value of a field of a mail's header, in one line.
pub(crate) fn header<'m>(mail: &'m str, name: &str) -> Option<&'m str> {
    let header = mail.lines().take_while(|line| !line.is_empty());
    header
        .filter_map(|line| line.split_once(':'))
        .find(|(found, _)| found.eq_ignore_ascii_case(name))
        .map(|(_, value)| value.trim())
}
