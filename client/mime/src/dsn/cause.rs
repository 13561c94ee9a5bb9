//! What a permanent refusal is about, which decides its remedy.

use super::bounce_phrases::{any, fold};

#[rustfmt::skip]
const PROVIDER: &[&str] = &[
    "authenticat", "starttls", "relay access", "relaying", "relay not", "relay denied", "to relay", "blocklist",
    "blacklist", "block list", "spamhaus", "dnsbl", "blocked using", "reputation", "client host", "reverse dns",
    "reverse hostname", "ptr record", "helo ", "spf", "dkim", "dmarc", "sender address rejected", "sender verif",
    "not verified", "verified sender", "sendas", "send as", "sending limit", "sending quota", "sending ip", "your ip",
];
#[rustfmt::skip]
const SIZE: &[&str] = &[
    "too large", "too big", "message size", "size limit", "size exceed", "maximum size", "message length", "zu groß",
    "trop volumineux", "troppo grande", "demasiado grande",
];
const FULL: &[&str] = &["quota", "mailbox full", "is full", "out of storage", "postfach voll"];
#[rustfmt::skip]
const FILTER: &[&str] = &[
    "attach", "file type", "filetype", "file name", "extension", "content", "virus", "malware", "banned", "spam",
    "encrypted", "anhang", "pièce jointe", "allegato", "adjunto",
];
#[rustfmt::skip]
pub(super) const UNKNOWN_USER: &[&str] = &[
    "unknown user", "user unknown", "no such user", "no such mailbox", "unknown mailbox", "unknown recipient",
    "recipient not found", "address not found", "invalid recipient",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The provider's login, address, reputation or signature.
    Provider,
    Size,
    /// The attachment, or a policy that may be about it.
    Filter,
    MailboxFull,
    /// The recipient's address, or nothing that is recognised.
    Address,
}

impl Cause {
    /// Reads the reply of a server that may be the recipient's.
    pub fn of(reply: &str) -> Self {
        Self::read(reply, false).unwrap_or(Self::Address)
    }

    /// Reads the reply of the provider's relay to a mail's end. It has not spoken to the recipient's server yet, so a
    /// quota or a policy is that of the provider's account.
    pub fn at_relay(reply: &str) -> Self {
        Self::read(reply, true).filter(|cause| *cause != Self::MailboxFull).unwrap_or(Self::Provider)
    }

    /// A relay that refuses the size or the content of a bare link refuses all of the provider's mail.
    pub const fn for_link_at_relay(self) -> Self {
        if matches!(self, Self::Address) { self } else { Self::Provider }
    }

    /// A specific status code (RFC 3463, RFC 7372, Exchange Online) outranks the words.
    fn read(reply: &str, is_relay: bool) -> Option<Self> {
        let reply = fold(reply);
        // Addresses and host names may contain any keyword.
        let is_name = |word: &&str| word.contains('@') || word.trim_end_matches('.').contains('.');
        let words = reply.split(' ').filter(|word| !is_name(word)).collect::<Vec<_>>().join(" ");
        let statuses: Vec<_> =
            reply.split(|c: char| !c.is_ascii_digit() && c != '.').filter_map(status).collect();
        let has_code = |codes: &[&str]| words.split([' ', '-']).any(|word| codes.contains(&word));
        let specific = statuses.iter().find_map(|status| match status {
            (1, 1 | 2 | 3 | 6 | 10) => Some(Self::Address),
            (2, 2) => Some(Self::MailboxFull),
            (2, 3) | (3, 4) => Some(Self::Size),
            (1, 7 | 8) | (7, 8..=11 | 20..=27 | 57 | 60 | 64 | 139 | 500..=799) => Some(Self::Provider),
            // The mailbox takes mail only from its own organisation, which Exchange words as "not authenticated".
            (7, 124 | 133..=136) => Some(Self::Filter),
            _ => None,
        });
        let has_subject = |wanted| statuses.iter().any(|(subject, _)| *subject == wanted);
        let signs = [
            (has_code(&["530", "534", "535", "538"]) || any(&words, PROVIDER), Self::Provider),
            (!is_relay && any(&words, UNKNOWN_USER), Self::Address),
            (any(&words, FULL), Self::MailboxFull),
            (any(&words, SIZE), Self::Size),
            (any(&words, FILTER) || has_subject(6), Self::Filter),
            (!is_relay && (words.contains("policy") || has_subject(7)), Self::Filter),
            (has_code(&["552"]) && (!is_relay || statuses.is_empty()), Self::Size),
        ];
        specific.or(signs.into_iter().find_map(|(is_it, cause)| is_it.then_some(cause)))
    }
}

/// Subject and detail of an enhanced status code.
fn status(word: &str) -> Option<(u16, u16)> {
    let (subject, detail) =
        word.strip_prefix(['4', '5'])?.strip_prefix('.')?.trim_end_matches('.').split_once('.')?;
    subject.parse().ok().zip(detail.parse().ok())
}
