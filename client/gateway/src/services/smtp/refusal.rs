//! Why the relay has not taken a mail. Each decision rests on its reply's code, step and words.
//!
//! A 5xx reply ends a mail only if it is clearly about that mail or its recipient. Any other is about the provider, and
//! the mail is retried.
//!
//! A 4xx reply throttles the whole gateway if it answers the connection, the login or the sender, or names the relay's
//! own limit. One about the recipient, such as greylisting or a full mailbox, throttles nothing. Any other may be about
//! one customer.

use std::{fmt, io};

use fairpost_common::text::sanitized_line;
use fairpost_mime::dsn::Cause;
use smtp_proto::Response;

use super::Error;

/// How many characters of a reply go into logs, notifications and certificates.
const MAX_QUOTED_CHARS: usize = 900;

/// What a reply answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SmtpStep {
    /// The connection, EHLO, STARTTLS, AUTH or XFORWARD.
    Handshake,
    MailFrom,
    RcptTo,
    Data,
    Content,
}

/// A reply that is not the expected one.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) struct Reply {
    pub(super) step: SmtpStep,
    pub(super) response: Response<String>,
}

/// Whose mails a relay limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ThrottlingScope {
    /// All mails: the relay deferred before it knew the recipient, or named its own limit.
    Gateway,
    /// Perhaps only one customer's.
    Customer,
}

/// A mail that the relay has not taken.
#[derive(Debug)]
pub(crate) struct RelayFailure {
    pub(crate) error: Error,
    /// `None` if the connection failed.
    pub(super) reply: Option<Reply>,
}

impl RelayFailure {
    pub(super) fn from_connect_error(address: &str, error: &io::Error) -> Self {
        let reply = error.get_ref().and_then(|inner| inner.downcast_ref()).cloned();
        Self { error: Error::Temporary(format!("the relay at {address}: {error}")), reply }
    }

    pub(super) fn from_broken_connection(error: &io::Error) -> Self {
        Self { error: Error::Temporary(error.to_string()), reply: None }
    }

    /// Classifies a negative reply as permanent or temporary. `is_inbound` is set for re-injected incoming mail, where
    /// a filter's rejection is permanent unless its cause is the provider's own set-up.
    pub(super) fn from_reply(reply: Reply, is_inbound: bool) -> Self {
        let (text, code) = (reply.to_string(), reply.response.code);
        let is_filtered = is_inbound
            && reply.step == SmtpStep::Content
            && code / 10 == 55
            && Cause::of(&text) != Cause::Provider;
        let is_permanent = is_filtered || reply.is_about_mail();
        if code / 100 == 5 && !is_permanent {
            crate::common::metrics::relay_refused();
        }
        let error = if is_permanent { Error::Permanent(text) } else { Error::Temporary(text) };
        Self { error, reply: Some(reply) }
    }

    /// The reply's text, if its code begins with the digit `class`. Handshake replies are withheld, since they name the
    /// provider's own hosts.
    pub(crate) fn reply_text(&self, class: u16) -> Option<String> {
        let is_match =
            |reply: &&Reply| reply.step > SmtpStep::Handshake && reply.response.code / 100 == class;
        self.reply.as_ref().filter(is_match).map(Reply::to_string)
    }

    /// Whether the relay refused at RCPT or later, so that a mail to another recipient might succeed.
    pub(super) fn may_depend_on_recipient(&self) -> bool {
        self.reply.as_ref().is_some_and(|reply| reply.step > SmtpStep::MailFrom)
    }

    /// Whose mails the relay throttles. `None` unless this is a 4xx reply that is not evidently about the recipient,
    /// `to`.
    pub(super) fn throttling_scope(&self, to: &str) -> Option<ThrottlingScope> {
        let Reply { step, response } = self.reply.as_ref().filter(|reply| reply.response.code / 100 == 4)?;
        let (text, to) = (response.message.to_ascii_lowercase(), to.to_ascii_lowercase());
        let mentions_any = |parts: &[&str]| parts.iter().any(|part| text.replace(&to, "").contains(part));
        let mentions_rate_limit = mentions_any(&["rate ", "too m", "throttl", "limit"]);
        // `esc` is the enhanced status code (RFC 3463 §3.2, §3.3). Postfix names the recipient also when a policy
        // server limits the sender.
        match response.esc {
            _ if *step <= SmtpStep::MailFrom => Some(ThrottlingScope::Gateway),
            [4, 2, _] if mentions_rate_limit && mentions_any(&["relay"]) => Some(ThrottlingScope::Gateway),
            [4, 2, _] if mentions_rate_limit && mentions_any(&["sending", "sender"]) => {
                Some(ThrottlingScope::Customer)
            }
            [4, 1 | 2, _] => None,
            _ => (!mentions_any(&["greylist"]) && (mentions_rate_limit || !text.contains(&to)))
                .then_some(ThrottlingScope::Customer),
        }
    }
}

impl Reply {
    /// Whether the reply may only mean that the connection was idle for too long. Amazon SES and Gmail use 451 and the
    /// enhanced status code 4.4.2 for that.
    pub(super) fn ends_idle_connection(&self) -> bool {
        self.response.code == 421 && self.step < SmtpStep::Content
            || self.response.esc == [4, 4, 2] && self.step == SmtpStep::MailFrom
    }

    /// Whether a new connection might get another reply. An smtpd process that has lost its milter refuses each sender
    /// until the connection ends. A hosted relay limits connections, so there only Postfix's reply for that counts.
    pub(super) fn may_stem_from_connection(&self, is_hosted: bool) -> bool {
        self.step == SmtpStep::MailFrom
            && (!is_hosted || self.response.code == 451 && self.response.esc == [4, 7, 1])
    }

    /// Whether this is a 5xx reply about the mail or its recipient. All others are about the gateway, and end when the
    /// operator has fixed Postfix: it reports a refused client, HELO or sender at RCPT (`smtpd_delay_reject`).
    fn is_about_mail(&self) -> bool {
        let response = &self.response;
        // RFC 3463 §3: no such mailbox or domain, bad syntax, moved, null MX; mailbox status; non-ASCII address.
        let is_about_recipient = || match response.esc {
            [5, 1, 1 | 2 | 3 | 4 | 6 | 10] | [5, 2, _] | [5, 6, 7] => true,
            [0, ..] | [5, 0, 0] => {
                let text = response.message.to_ascii_lowercase();
                response.code != 554
                    && ["user", "mailbox", "recipient", "address"].iter().any(|word| text.contains(word))
                    && !["relay", "denied", "authenticat", "sender", "limit"]
                        .iter()
                        .any(|word| text.contains(word))
            }
            _ => false,
        };
        let is_about_size = response.code == 552 || response.esc == [5, 3, 4];
        response.code / 10 == 55
            && match self.step {
                SmtpStep::Handshake => false,
                SmtpStep::MailFrom | SmtpStep::Data => is_about_size,
                SmtpStep::RcptTo => is_about_size || is_about_recipient(),
                SmtpStep::Content => Cause::at_relay(&self.to_string()) != Cause::Provider,
            }
    }
}

/// In one line.
impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [class, subject, detail] = self.response.esc;
        let status = if class == 0 { String::new() } else { format!("{class}.{subject}.{detail} ") };
        write!(
            f,
            "{} {status}{}",
            self.response.code,
            sanitized_line(&self.response.message, MAX_QUOTED_CHARS)
        )
    }
}
