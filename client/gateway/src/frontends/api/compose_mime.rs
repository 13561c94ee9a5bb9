//! Composes a MIME message from the fields of a JSON request.
//!
//! # Guarantees
//!
//! - Users' text stays text: a line break in a subject, a name or a media type is refused, so that it adds no line to
//!   the header (`line_breaks_add_no_header_lines`).
//! - The same fields and the same [`StoredRandomSeedAndTime`] make the same bytes
//!   (`the_same_request_makes_the_same_mail`).

use std::collections::BTreeMap;

use fairpost::{Address, Spool};
use serde::Deserialize;
use utoipa::ToSchema;

use super::error_response::Problem;
use super::idempotency::StoredRandomSeedAndTime;
use super::large_json::{Base64Decoder, DecodedAttachments};
use super::mail_options::SecondFactorRequest;
use crate::delivery::certify_mail::{Letter, LetterFile, Mailbox, RequestedOptions, WaivedAuthFactor};
use crate::model::DelayAfterSubmission;

/// The longest subject, name or file name in bytes: mail programs show no more, and some refuse longer lines.
const MAX_LINE_BYTES: usize = 900;
const MAX_ATTACHMENTS: usize = 100;

/// A mail to be sent. It needs `text`, `html` or an attachment.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewMail {
    /// The sender: an address that the API key is for, with an optional display name; up to 900 bytes.
    #[schema(example = "Anna Muster <anna@example.org>")]
    from: String,
    /// The recipient: one address, with an optional display name; up to 900 bytes. `POST /v1/batches` accepts several.
    #[schema(example = "ben@example.net")]
    pub(super) to: String,
    /// The subject, of up to 900 bytes. The recipient sees it only after accepting.
    #[schema(example = "Notice of termination")]
    subject: String,
    /// The content as plain text.
    #[schema(example = "Dear Ben,\nour contract ends in June.")]
    pub(super) text: Option<String>,
    /// The content as HTML. Give `text` too, for mail programs that don't show HTML.
    #[schema(example = "<p>Dear Ben,<br>our contract ends in June.</p>")]
    pub(super) html: Option<String>,
    /// Up to 100 attachments.
    #[schema(example = json!([{"name": "contract.pdf", "type": "application/pdf", "content": "JVBERi0xLjcK"}]))]
    attachments: Option<Vec<Attachment>>,
    /// How many days the recipient has to accept. The default is your provider's, or else three.
    #[schema(example = 7)]
    pub(super) days: Option<u32>,
    /// In place of `days`: the last day on which the recipient can accept. It ends at midnight in your domain's time
    /// zone. Give a date such as 2027-03-29.
    #[schema(format = Date)]
    pub(super) last_day: Option<String>,
    /// The language of the invitation: `en`, `de`, `es`, `fr`, `it`, or one that your provider has added.
    #[schema(example = "de")]
    pub(super) language: Option<String>,
    /// Where replies to the invitation and to the mail go.
    #[schema(example = "claims@example.org")]
    reply_to: Option<String>,
    /// When the recipient is reminded, counted from now: up to five times such as `3d`, `12h` or `30m`.
    #[schema(value_type = Option<Vec<String>>, example = json!(["2d", "5d"]))]
    reminders: Option<Vec<DelayAfterSubmission>>,
    /// A second factor.
    #[schema(value_type = SecondFactorRequest, required = false)]
    factor: Option<SecondFactorRequest>,
    /// The name of a second provider that has to confirm the recipient's answer, or `none`. For `waive`, it counts as
    /// a second factor.
    #[schema(example = "none")]
    confirmer: Option<String>,
    /// What to give up if the mail has a second factor and the recipient has a card (a public key): `card` or `factor`.
    /// Without this, such a mail is refused.
    #[serde(default, deserialize_with = "super::mail_options::waived_factor")]
    #[schema(value_type = Option<String>, example = "card")]
    waive: Option<WaivedAuthFactor>,
    /// Whether the sender gets notifications by mail.
    #[schema(example = false)]
    notify: Option<bool>,
    /// Up to ten addresses that get the outcome by mail, and need not accept. They see the content only if the
    /// recipient has accepted. `cc` is another name for this field.
    #[serde(default, alias = "cc", deserialize_with = "super::mail_options::one_or_many")]
    #[schema(value_type = Option<Vec<String>>, example = json!(["counsel@example.com"]))]
    copy_to: Vec<String>,
    /// Your own reference of up to 200 characters, by which mails can be listed. The recipient does not see it.
    #[schema(example = "claim-1027")]
    reference: Option<String>,
    /// Up to 50 keys and values of your own, which are returned with the mail and its events. A key has up to 40
    /// characters, and a value up to 500.
    #[schema(example = json!({"customer": "4711"}))]
    metadata: Option<BTreeMap<String, String>>,
}

/// An attachment.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Attachment {
    /// Its name, as the recipient sees it, of up to 900 bytes.
    #[schema(example = "contract.pdf")]
    name: String,
    /// Its media type, which may have parameters such as `; charset=windows-1252`. The default is
    /// `application/octet-stream`.
    #[serde(rename = "type")]
    #[schema(example = "application/pdf")]
    media_type: Option<String>,
    /// Its bytes in base64.
    #[schema(format = Byte, example = "JVBERi0xLjcK")]
    content: String,
}

/// A mail that can be certified.
pub(super) struct ComposedMail {
    pub(super) sender: Address,
    pub(super) recipient: Address,
    pub(super) mail: Spool,
}

impl NewMail {
    /// Moves the options out of the request.
    pub(super) fn take_options(&mut self) -> Result<RequestedOptions, Problem> {
        Ok(RequestedOptions {
            has_added_fields: false,
            days: self.days,
            last_day: self.last_day.take(),
            reminders: self.reminders.take(),
            factor: self.factor.take().map(SecondFactorRequest::into_factor).transpose()?,
            confirmer: self.confirmer.take(),
            waive: self.waive,
            notify: self.notify,
            copy_to: std::mem::take(&mut self.copy_to),
            reference: self.reference.take(),
            metadata: self.metadata.take().unwrap_or_default(),
            ..RequestedOptions::default()
        })
    }

    /// Moves the attachments out of the request. `large_contents` were split off before its JSON was parsed.
    pub(super) fn take_files(
        &mut self,
        mut large_contents: DecodedAttachments,
        uploaded_files: Vec<LetterFile>,
    ) -> Result<Vec<LetterFile>, Problem> {
        let attachments = self.attachments.take().unwrap_or_default();
        check_file_count(attachments.len() + uploaded_files.len())?;
        let from_json = attachments
            .into_iter()
            .enumerate()
            .map(|(index, file)| file.into_file(index, &mut large_contents));
        let files = from_json.chain(uploaded_files.into_iter().map(Ok)).collect::<Result<Vec<_>, _>>()?;
        for (index, file) in files.iter().enumerate() {
            let field = format!("attachments[{index}].name");
            check_single_line(&field, &file.name)?;
            if file.name.trim().is_empty() {
                return Err(Problem::invalid_field(field, "The file needs a name, such as contract.pdf."));
            }
        }
        Ok(files)
    }

    /// Composes the MIME message.
    pub(super) fn compose(
        self,
        files: &mut [LetterFile],
        seed_and_time: &StoredRandomSeedAndTime,
    ) -> Result<ComposedMail, Problem> {
        let Self { from, to, subject, text, html, reply_to, .. } = self;
        let (from, to) = (parse_mailbox("from", &from)?, parse_mailbox("to", &to)?);
        check_single_line("subject", &subject)?;
        if files.is_empty() && text.iter().chain(&html).all(|text| text.trim().is_empty()) {
            let detail = "The mail is empty, and its recipient would sign for nothing: give text, html or attachments.";
            return Err(Problem::invalid_field("text", detail));
        }
        let reply_to = reply_to.map(|input| parse_mailbox("reply_to", &input)).transpose()?;
        let (sender, recipient) = (from.address.clone(), to.address.clone());
        let letter = Letter {
            from,
            to,
            reply_to,
            subject,
            text,
            html,
            seed: seed_and_time.seed,
            time: seed_and_time.time,
        };
        Ok(ComposedMail { sender, recipient, mail: letter.write(files).map_err(Problem::internal)? })
    }
}

/// Reads a mailbox as people write it: `Anna Muster <anna@example.org>`.
fn parse_mailbox(field: &str, input: &str) -> Result<Mailbox, Problem> {
    check_single_line(field, input)?;
    let address = fairpost::internal::address::read(input)
        .map_err(|error| Problem::invalid_field(field, format!("{error}.")))?;
    let name = input.rsplit_once('<').map_or("", |(name, _)| name).trim();
    let name = name.strip_prefix('"').and_then(|name| name.strip_suffix('"')).unwrap_or(name);
    let name = name.replace("\\\"", "\"");
    Ok(Mailbox { name: (!name.is_empty()).then_some(name), address })
}

pub(super) fn check_file_count(count: usize) -> Result<(), Problem> {
    let detail = format!("The limit is {MAX_ATTACHMENTS} attachments: pack them into one archive.");
    if count > MAX_ATTACHMENTS { Err(Problem::invalid_field("attachments", detail)) } else { Ok(()) }
}

impl Attachment {
    fn into_file(self, index: usize, large_contents: &mut DecodedAttachments) -> Result<LetterFile, Problem> {
        let mut decoder = Base64Decoder::new(index);
        decoder.push(&self.content)?;
        let content = large_contents.remove(&index).map_or_else(|| decoder.finish(), Ok)?;
        let media_type = self.media_type.unwrap_or_else(|| "application/octet-stream".to_owned());
        check_single_line(&format!("attachments[{index}].type"), &media_type)?;
        let file = LetterFile { name: self.name, media_type, content };
        if !file.has_valid_type() {
            let detail =
                format!("{:?} is not a media type for a file, such as application/pdf.", file.media_type);
            return Err(Problem::invalid_field(format!("attachments[{index}].type"), detail));
        }
        Ok(file)
    }
}

fn check_single_line(field: &str, text: &str) -> Result<(), Problem> {
    if text.len() > MAX_LINE_BYTES {
        return Err(Problem::invalid_field(
            field,
            format!("The text has {} bytes; the limit is {MAX_LINE_BYTES}.", text.len()),
        ));
    }
    if text.chars().any(char::is_control) {
        let detail = "The value must be a single line: remove the line break or other control character.";
        return Err(Problem::invalid_field(field, detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
