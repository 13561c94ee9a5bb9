//! Validates a mail before it is sealed, and extracts what is stored about it.

use std::io::{self, Read as _, Seek as _};

use fairpost::draft::{self, Draft as AnyDraft};
use fairpost::{Address, address};
use mail_parser::Message;
use sha2::{Digest as _, Sha256};

use super::mail_header::{self, MailHeader, one_line};
use super::sender_options::{RequestedOptions, display_name};
use super::sms_tag::SmsTag;
use super::{SubmissionRejection, SubmittedMail};
use crate::common::i18n::Catalog;
use crate::config::{Config, MAX_BYTES};
use crate::model::{OptionDigests, domain, random_id};
use crate::services::smtp::MARK;
use crate::storage::files::SpooledBuffer;

/// A mail without the header fields that its recipient must not see.
pub(super) type Draft = AnyDraft<SpooledBuffer>;

/// A submitted mail that has passed validation.
pub(super) struct ValidatedMail {
    pub(super) sender: Address,
    /// The id of the API key that submitted it, or the user of a shared mailbox.
    pub(super) sent_by: Option<String>,
    pub(super) recipient: Address,
    pub(super) draft: Draft,
    pub(super) size: u64,
    pub(super) language: String,
    pub(super) requested: RequestedOptions,
    pub(super) sms_tag: Option<SmsTag>,
    pub(super) digests: OptionDigests,
    /// The display name; `None` if it imitates an address.
    pub(super) sender_name: Option<String>,
    pub(super) reply_to: Option<Address>,
    pub(super) findings: super::content_warnings::Findings,
    /// In one line.
    pub(super) subject: String,
    /// With angle brackets; empty if there is none.
    pub(super) message_id: String,
    pub(super) fingerprint: String,
}

/// Validates a submitted mail. Reads all of it twice.
pub(super) fn examine(
    config: &Config,
    texts: &Catalog,
    original: SubmittedMail<SpooledBuffer>,
) -> Result<ValidatedMail, SubmissionRejection> {
    let SubmittedMail { sender, recipient, mut mail, language, key, max_bytes, requested } = original;
    if !config.is_customer(&sender) {
        return Err(SubmissionRejection::NoCustomer { sender });
    }
    if !config.may_send(&sender) {
        return Err(SubmissionRejection::NotPermitted { sender });
    }
    let header = MailHeader::read(&mut mail)?.ok_or(SubmissionRejection::Header)?;
    if header.all(MARK).any(|mark| mark.eq_ignore_ascii_case(&config.domain)) {
        return Err(SubmissionRejection::Loop);
    }
    let bytes = header.bytes();
    let Some(parsed) = mail_header::parse(&bytes) else {
        return Err(SubmissionRejection::From { found: String::new(), login: sender });
    };
    let author = parsed.from().and_then(|from| address::read(from.first()?.address()?).ok());
    let is_author =
        |mailbox: &Address| author.as_ref().is_some_and(|author| crate::model::is_same(author, mailbox));
    let sent_by = requested.api_key.clone().or_else(|| (!is_author(&sender)).then(|| sender.to_string()));
    let own_domain = domain(&sender).to_owned();
    let sender = config.mailboxes_of(&sender).into_iter().find(is_author).unwrap_or(sender);
    // A domain's `senders` can't list a user from another domain, so it has to list her mailbox.
    if domain(&sender) != own_domain && !config.may_send(&sender) {
        return Err(SubmissionRejection::NotPermitted { sender });
    }
    check_from(&header, &parsed, &sender)?;
    let mut requested = requested.with_header(&header)?;
    requested.recipient_name = requested.recipient_name.or_else(|| addressee_name(&parsed, &recipient));
    let sms_tag = SmsTag::find(&fairpost_mime::mime::subject(&bytes));
    if let Some(tag) = &sms_tag {
        // A number is one person's. Without it the mail is refused, with advice.
        let number = if is_only_addressee(&parsed, &recipient) { tag.number.clone() } else { String::new() };
        requested
            .add_number(number, config.setting(&sender, |profile| profile.factor.as_deref()))
            .map_err(|refusal| tag.explain(refusal))?;
    }
    let has_subject = parsed.subject().is_some_and(|subject| !mail_header::is_empty(subject));
    if !has_subject && header.is_blank(&mut mail)? {
        return Err(SubmissionRejection::Empty);
    }
    let mail = header.without_trace(&mut mail)?;
    let limit =
        max_bytes.or(config.submission.as_ref().map(|settings| settings.max_bytes)).unwrap_or(MAX_BYTES);
    let size = mail.size()?;
    if size > limit {
        return Err(SubmissionRejection::TooLarge { size, limit });
    }
    let mut draft = Draft::read(mail).map_err(|error| match error {
        draft::Error::Empty => SubmissionRejection::Empty,
        other => SubmissionRejection::Later(other.into()),
    })?;

    let findings = super::content_warnings::find(&mut draft)?;
    let message_id = message_id(&parsed);
    let distinct = match key {
        Some(key) => format!("key {key}"),
        None if !message_id.is_empty() => String::new(),
        None if header.count("received") > 0 => format!("received {}", header.last("received")),
        None => format!("random {}", random_id()),
    };
    // An added Date must not make a second mail of a repeated one, whereas an added Message-ID does.
    if requested.has_added_fields && bytes.starts_with(b"Date: ") {
        let date = bytes.iter().take_while(|byte| **byte != b'\n').count();
        io::copy(&mut (&mut draft).take(date as u64), &mut io::sink())?;
    }
    let fingerprint = fingerprint([sender.as_str(), recipient.as_str(), &distinct], &mut draft)?;
    let said = ["content-language", "accept-language", "x-accept-language"];
    let said = said.into_iter().find_map(|name| texts.accepted(&header.last(name)));
    let name = parsed.from().and_then(|from| from.first()?.name()).unwrap_or_default();
    let reply_to = parsed.reply_to().and_then(|reply_to| address::read(reply_to.first()?.address()?).ok());
    Ok(ValidatedMail {
        digests: super::repetition::digests(&requested, language.as_deref()),
        language: language.unwrap_or_else(|| said.unwrap_or(texts.get(&config.language)).code().to_owned()),
        requested,
        sms_tag,
        sender_name: display_name(name, &sender),
        reply_to,
        findings,
        subject: one_line(&fairpost_mime::mime::subject(&bytes)),
        sender,
        sent_by,
        recipient,
        draft,
        size,
        message_id,
        fingerprint,
    })
}

fn addressee_name(parsed: &Message<'_>, recipient: &Address) -> Option<String> {
    [parsed.to(), parsed.cc()].into_iter().flatten().flat_map(|list| list.iter()).find_map(|named| {
        let address = address::read(named.address()?).ok()?;
        named.name().filter(|_| crate::model::is_same(&address, recipient)).map(str::to_owned)
    })
}

fn is_only_addressee(parsed: &Message<'_>, recipient: &Address) -> bool {
    let mut named = [parsed.to(), parsed.cc()].into_iter().flatten().flat_map(|list| list.iter());
    let first = named.next().and_then(|first| address::read(first.address()?).ok());
    first.is_some_and(|first| crate::model::is_same(&first, recipient)) && named.next().is_none()
}

/// That the header names the one who has logged in, and nobody else.
fn check_from(header: &MailHeader, parsed: &Message<'_>, login: &Address) -> Result<(), SubmissionRejection> {
    let from = parsed.from().into_iter().flat_map(|from| from.iter());
    let from: Vec<&str> = from.filter_map(|one| one.address.as_deref()).collect();
    let is_login =
        |one: &&str| address::read(one).is_ok_and(|one| one.as_str().eq_ignore_ascii_case(login.as_str()));
    match from.as_slice() {
        [one] if header.count("from") == 1 && is_login(one) => Ok(()),
        _ => {
            // Several fields are several senders, of which a mail program may show any.
            let found = if header.count("from") > 1 {
                header.all("from").collect::<Vec<_>>().join(", ")
            } else {
                from.join(", ")
            };
            Err(SubmissionRejection::From { found: one_line(&found), login: login.clone() })
        }
    }
}

/// The Message-ID with its brackets; empty if it has none that can be written into another mail.
fn message_id(parsed: &Message<'_>) -> String {
    const LONGEST: usize = 900;
    let id = parsed.message_id().unwrap_or_default();
    let is_plain = id.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(&byte));
    if is_plain && (1..=LONGEST).contains(&id.len()) { format!("<{id}>") } else { String::new() }
}

/// What is the same for the same mail. It reads the rest of the draft, and rewinds it.
fn fingerprint(names: [&str; 3], draft: &mut Draft) -> io::Result<String> {
    const CHUNK: usize = 64 << 10;
    let mut hash = Sha256::new();
    for name in names {
        hash.update((name.len() as u64).to_be_bytes());
        hash.update(name);
    }
    let mut chunk = vec![0; CHUNK];
    loop {
        let length = draft.read(&mut chunk)?;
        if length == 0 {
            break;
        }
        hash.update(chunk.get(..length).unwrap_or_default());
    }
    draft.rewind()?;
    Ok(hex::encode(hash.finalize()))
}
