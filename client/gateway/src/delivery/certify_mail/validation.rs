//! Validates a mail before it is sealed, and extracts what is stored about it.

use std::io::{self, Read as _, Seek as _};

use fairpost::Address;
use fairpost::internal::address;
use fairpost::internal::draft::Draft as AnyDraft;
use mail_parser::Message;
use sha2::{Digest as _, Sha256};

use super::mail_header::{self, MailHeader, one_line};
use super::sender_options::{RequestedOptions, display_name};
use super::sms_tag::SmsTag;
use super::{SubmissionRejection, SubmittedMail};
use crate::common::i18n::Catalog;
use crate::config::{Config, MAX_BYTES};
use crate::model::{OptionDigests, domain, random_id};
use crate::services::smtp::SEALED_MARKER_FIELD;
use crate::storage::files::SpooledBuffer;

/// A mail without the header fields that its recipient must not see.
pub(super) type Draft = AnyDraft<SpooledBuffer>;

/// A submitted mail that has passed validation.
pub(super) struct ValidatedMail {
    pub(super) sender: Address,
    /// The id of the API key that submitted it, or the user of a shared mailbox.
    pub(super) sent_by: Option<String>,
    /// Set only for a request to the API.
    pub(super) idempotency_key: Option<String>,
    pub(super) recipient: Address,
    pub(super) draft: Draft,
    pub(super) size: u64,
    pub(super) language: String,
    pub(super) requested: RequestedOptions,
    pub(super) sms_tag: Option<SmsTag>,
    pub(super) option_digests: OptionDigests,
    /// The display name; `None` if it imitates an address.
    pub(super) sender_name: Option<String>,
    pub(super) reply_to: Option<Address>,
    pub(super) content_findings: super::content_warnings::Findings,
    /// In one line.
    pub(super) subject: String,
    /// With angle brackets; empty if there is none.
    pub(super) message_id: String,
    pub(super) fingerprint: String,
}

/// Validates a submitted mail. Reads all of it twice.
pub(super) fn validate(
    config: &Config,
    texts: &Catalog,
    submission: SubmittedMail<SpooledBuffer>,
) -> Result<ValidatedMail, SubmissionRejection> {
    let SubmittedMail { sender, recipient, mut mail, language, key, max_bytes, requested } = submission;
    if !config.is_customer(&sender) {
        return Err(SubmissionRejection::NoCustomer { sender });
    }
    if !config.may_send(&sender) {
        return Err(SubmissionRejection::NotPermitted { sender });
    }
    let header = MailHeader::read(&mut mail)?.ok_or(SubmissionRejection::Header)?;
    if header.values(SEALED_MARKER_FIELD).any(|mark| mark.eq_ignore_ascii_case(&config.domain)) {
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
    let login_domain = domain(&sender).to_owned();
    let sender = config.mailboxes_of(&sender).into_iter().find(is_author).unwrap_or(sender);
    // A domain's `senders` can't list a user from another domain, so it has to list her mailbox.
    if domain(&sender) != login_domain && !config.may_send(&sender) {
        return Err(SubmissionRejection::NotPermitted { sender });
    }
    check_from(&header, &parsed, &sender)?;
    let mut requested = requested.with_header(&header)?;
    requested.recipient_name = requested.recipient_name.or_else(|| addressee_name(&parsed, &recipient));
    let sms_tag = SmsTag::find(&fairpost_mime::mime::subject(&bytes));
    if let Some(tag) = &sms_tag {
        // A phone number can't serve several recipients. An empty number has the mail rejected, with advice.
        let number = if is_only_addressee(&parsed, &recipient) { tag.number.clone() } else { String::new() };
        requested
            .add_sms_number(number, config.setting(&sender, |profile| profile.factor.as_deref()))
            .map_err(|rejection| tag.quote_in(rejection))?;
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
        fairpost::seal::email::DraftError::Empty => SubmissionRejection::Empty,
        other => SubmissionRejection::Later(other.into()),
    })?;

    let content_findings = super::content_warnings::find(&mut draft)?;
    let message_id = message_id(&parsed);
    let idempotency_key = key.clone().filter(|_| requested.api_key.is_some());
    let discriminator = match key {
        Some(key) => format!("key {key}"),
        None if !message_id.is_empty() => String::new(),
        None if header.count("received") > 0 => format!("received {}", header.last_value("received")),
        None => format!("random {}", random_id()),
    };
    // The fingerprint skips a Date that the gateway has added, so that a retry matches. An added Message-ID counts.
    if requested.has_added_fields && bytes.starts_with(b"Date: ") {
        let date_field_length = bytes.iter().take_while(|byte| **byte != b'\n').count();
        io::copy(&mut (&mut draft).take(date_field_length as u64), &mut io::sink())?;
    }
    let fingerprint = fingerprint([sender.as_str(), recipient.as_str(), &discriminator], &mut draft)?;
    let language_fields = ["content-language", "accept-language", "x-accept-language"];
    let header_language =
        language_fields.into_iter().find_map(|name| texts.accepted(&header.last_value(name)));
    let name = parsed.from().and_then(|from| from.first()?.name()).unwrap_or_default();
    let reply_to = parsed.reply_to().and_then(|reply_to| address::read(reply_to.first()?.address()?).ok());
    Ok(ValidatedMail {
        option_digests: super::repetition::digests(&requested, language.as_deref()),
        language: language
            .unwrap_or_else(|| header_language.unwrap_or(texts.get(&config.language)).code().to_owned()),
        requested,
        sms_tag,
        sender_name: display_name(name, &sender),
        reply_to,
        content_findings,
        subject: one_line(&fairpost_mime::mime::subject(&bytes)),
        sender,
        sent_by,
        idempotency_key,
        recipient,
        draft,
        size,
        message_id,
        fingerprint,
    })
}

fn addressee_name(parsed: &Message<'_>, recipient: &Address) -> Option<String> {
    [parsed.to(), parsed.cc()].into_iter().flatten().flat_map(|list| list.mailboxes()).find_map(|addressee| {
        let address = address::read(addressee.address()?).ok()?;
        addressee.name().filter(|_| crate::model::is_same(&address, recipient)).map(str::to_owned)
    })
}

fn is_only_addressee(parsed: &Message<'_>, recipient: &Address) -> bool {
    let mut addressees = [parsed.to(), parsed.cc()].into_iter().flatten().flat_map(|list| list.mailboxes());
    let first = addressees.next().and_then(|first| address::read(first.address()?).ok());
    first.is_some_and(|first| crate::model::is_same(&first, recipient)) && addressees.next().is_none()
}

/// Checks that the From field names the authenticated sender, and nobody else.
fn check_from(header: &MailHeader, parsed: &Message<'_>, login: &Address) -> Result<(), SubmissionRejection> {
    let from = mail_header::authors(parsed);
    let is_login = |mailbox: &&str| {
        address::read(mailbox).is_ok_and(|mailbox| mailbox.as_str().eq_ignore_ascii_case(login.as_str()))
    };
    match from.as_slice() {
        [mailbox] if header.count("from") == 1 && is_login(mailbox) => Ok(()),
        _ => {
            // Several fields are several senders, of which a mail program may show any.
            let found = if header.count("from") > 1 {
                header.values("from").collect::<Vec<_>>().join(", ")
            } else {
                from.join(", ")
            };
            Err(SubmissionRejection::From { found: one_line(&found), login: login.clone() })
        }
    }
}

/// The Message-ID with its brackets; empty if it has none that can be written into another mail.
fn message_id(parsed: &Message<'_>) -> String {
    const MAX_ID_BYTES: usize = 900;
    let id = parsed.message_id().unwrap_or_default();
    let is_plain = id.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(&byte));
    if is_plain && (1..=MAX_ID_BYTES).contains(&id.len()) { format!("<{id}>") } else { String::new() }
}

/// The hash by which a resubmitted mail is recognized. It reads the rest of the draft, and rewinds it.
fn fingerprint(fields: [&str; 3], draft: &mut Draft) -> io::Result<String> {
    const CHUNK_BYTES: usize = 64 << 10;
    let mut hash = Sha256::new();
    for field in fields {
        hash.update((field.len() as u64).to_be_bytes());
        hash.update(field);
    }
    let mut chunk = vec![0; CHUNK_BYTES];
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
