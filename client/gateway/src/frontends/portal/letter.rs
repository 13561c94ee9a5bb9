//! Reads a draft's fields as submissions for [`certify_mail`], and words its rejections for a clerk.

use std::collections::BTreeMap;

use fairpost::{Address, Timestamp};
use fairpost_common::text::sanitized_line;
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use super::form::Problem;
use super::visit::{Failure, User};
use super::{deadline, draft_state};
use crate::delivery::certify_mail::{
    self, LetterFile, Mailbox, Preview, RequestedOptions, SubmissionRejection, SubmittedMail,
};
use crate::model::address_list::{self, AddressListError};
use crate::model::reference::SENT_BY;
use crate::model::{
    DelayAfterSubmission, SecondFactor, WaivedAuthFactor, domain, is_same, read_address_list,
};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::portal_drafts::{Draft, DraftFile, Fields, Progress};

pub(super) const MAX_RECIPIENTS: usize = 100;
/// Enough for the longest permitted list and its heading.
const MAX_QUOTED_ROWS: usize = MAX_RECIPIENTS + 1;
const MAX_COPY_RECIPIENTS: usize = 10;
const MAX_CHARS_BY_FIELD: [(&str, usize); 3] = [("sender_name", 80), ("subject", 300), ("reference", 200)];

/// A draft that the gateway would accept.
pub(super) struct Letter {
    pub(super) sender: Address,
    /// The recipients to whom the mail has not been sent yet.
    pub(super) recipients: Vec<(Address, Preview)>,
    pub(super) subject: String,
    pub(super) language: String,
    pub(super) files: Vec<DraftFile>,
    /// The recipients' names, by their addresses in lower case.
    pub(super) recipient_names: BTreeMap<String, String>,
}

pub(super) fn required_factor<'u>(user: &'u User, sender: &Address) -> Option<&'u str> {
    user.gateway()
        .config
        .setting(sender, |profile| profile.factor.as_deref())
        .filter(|factor| *factor != "none")
}

/// The company name that is configured for the sender's domain. It does not fall back to the provider's name.
pub(super) fn firm_name(user: &User, sender: &Address) -> Option<String> {
    user.gateway().brands.of(Some(sender)).customer.as_ref().map(|firm| firm.name.clone())
}

pub(super) fn sender_name(user: &User, fields: &Fields, sender: &Address) -> Option<String> {
    Some(single_line(fields, "sender_name"))
        .filter(|name| !name.is_empty())
        .or_else(|| firm_name(user, sender))
}

/// The fields of a new draft, from the settings of the sender's domain.
pub(super) fn default_fields(user: &User, sender: &Address) -> Fields {
    let config = &user.gateway().config;
    let reminders = config.setting(sender, |profile| profile.reminders.as_deref()).unwrap_or_default();
    let fields = [
        ("from", Some(sender.to_string())),
        ("sender_name", user.session.as_ref().map(|session| session.name.clone())),
        ("reminders", Some(deadline::reminders_field(deadline::default_days(user, sender), reminders))),
        ("factor", required_factor(user, sender).map(str::to_owned)),
        ("confirmer", config.setting(sender, |profile| profile.confirmer.clone())),
        ("language", Some(user.texts.code().to_owned())),
    ];
    Fields(fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect())
}

impl Letter {
    /// Checks the draft for every recipient, so that none is sent if one would be refused.
    pub(super) async fn read(user: &User, draft: &Draft) -> Result<Result<Self, Vec<Problem>>, Failure> {
        let (fields, files) = (&draft.fields, user.store().draft_files(&draft.id).await?);
        let (sender, mut recipients) = match check_fields(user, fields, &files) {
            Ok(parties) => parties,
            Err(problems) => return Ok(Err(problems)),
        };
        let sent_mails = draft_state::sent_mails(user, draft).await?;
        recipients.retain(|recipient| !sent_mails.iter().any(|mail| is_same(&mail.recipient, recipient)));
        let (subject, language) = (
            single_line(fields, "subject"),
            user.gateway().texts.get(fields.get("language")).code().to_owned(),
        );
        // Base64 encodes 57 bytes as a line of 78.
        let file_bytes = files.iter().map(|file| file.size / 57 * 78).sum::<u64>();
        let recipient_names = address_list::names(fields.get("to"));
        let mut letter = Self { sender, recipients: Vec::new(), subject, language, files, recipient_names };
        let quota = certify_mail::check_quota(
            user.gateway(),
            domain(&letter.sender),
            file_bytes,
            recipients.len() as u64,
        );
        if let Err(rejection) = quota.await {
            return Ok(Err(vec![explain_rejection(user, &letter.subject, &letter.sender, &rejection)]));
        }
        Box::pin(certify_mail::prefetch_cards(user.gateway(), &recipients)).await;
        for recipient in recipients {
            // The preview gets empty files: `doubts::invalid_pdf_warning` reads the contents, once for all recipients.
            let files =
                letter.files.iter().map(|file| letter_file(&file.name, SpooledBuffer::new())).collect();
            let submission = letter.submission(user, draft, &recipient, files).await?;
            match Box::pin(certify_mail::preview(user.gateway(), submission, file_bytes)).await {
                Ok(preview) => letter.recipients.push((recipient, preview)),
                Err(rejection) => {
                    return Ok(Err(vec![explain_rejection(user, &letter.subject, &recipient, &rejection)]));
                }
            }
        }
        Ok(Ok(letter))
    }

    /// Opens the attachments. `None` if one is missing, as after a restore.
    pub(super) async fn open_files(&self, user: &User) -> anyhow::Result<Option<Vec<LetterFile>>> {
        let mut opened = Vec::new();
        for DraftFile { id, name, .. } in &self.files {
            let Some(content) = user.store().read_draft_file(id).await? else {
                return Ok(None);
            };
            opened.push(letter_file(name, content));
        }
        Ok(Some(opened))
    }

    /// Composes the mail for one recipient. The same draft gives the same bytes and the same idempotency key.
    pub(super) async fn submission(
        &self,
        user: &User,
        draft: &Draft,
        recipient: &Address,
        mut files: Vec<LetterFile>,
    ) -> anyhow::Result<SubmittedMail> {
        let (fields, key) = (&draft.fields, format!("portal {} {recipient}", draft.id));
        let name = sender_name(user, fields, &self.sender);
        let letter = certify_mail::Letter {
            from: Mailbox { name, address: self.sender.clone() },
            to: Mailbox { name: None, address: recipient.clone() },
            reply_to: None,
            subject: self.subject.clone(),
            text: Some(fields.untrimmed("text").to_owned()),
            html: None,
            seed: Sha256::digest(&key).first_chunk().copied().unwrap_or_default(),
            time: Timestamp::from_millis(draft.progress.date).unwrap_or(user.now),
        };
        let mail = spawn_blocking(move || letter.write(&mut files)).await??;
        let mut requested = requested_options(user, fields, &self.sender);
        requested.last_day = requested.last_day.or_else(|| deadline::default_last_day(user, &self.sender));
        // The name stays out of the mail's header: text pasted beside an address may not be meant for the recipient.
        requested.recipient_name =
            self.recipient_names.get(&recipient.as_str().to_ascii_lowercase()).cloned();
        requested.sender_language = Some(user.texts.code().to_owned());
        if !is_same(&self.sender, &user.address) {
            requested.metadata.insert(SENT_BY.to_owned(), user.address.to_string());
        }
        Ok(SubmittedMail {
            language: Some(self.language.clone()),
            requested,
            key: Some(key),
            // The files and the form have met their own limits.
            max_bytes: Some(u64::MAX),
            ..SubmittedMail::new(user.address.clone(), recipient.clone(), mail)
        })
    }
}

fn letter_file(name: &str, content: SpooledBuffer) -> LetterFile {
    let media_type = mime_guess::from_path(name).first_or_octet_stream().to_string();
    LetterFile { name: name.to_owned(), media_type, content }
}

fn single_line(fields: &Fields, name: &str) -> String {
    sanitized_line(fields.get(name), usize::MAX)
}

/// Returns the sender and the recipients, or all that is wrong.
pub(super) fn check_fields(
    user: &User,
    fields: &Fields,
    files: &[DraftFile],
) -> Result<(Address, Vec<Address>), Vec<Problem>> {
    let mut problems = Vec::new();
    let [recipients, copy_recipients] =
        [("to", MAX_RECIPIENTS), ("copy_to", MAX_COPY_RECIPIENTS)].map(|(name, limit)| {
            let problem = match read_address_list(fields.get(name), limit) {
                Ok(list) if list.is_empty() && name == "to" && !fields.is_mailing() => {
                    user.translate("portal-no-recipient")
                }
                Ok(list) => return list,
                Err(AddressListError::Invalid(entry)) => explain_invalid_list(user, fields.get(name), &entry),
                Err(AddressListError::TooMany(limit)) => {
                    user.translate_with("portal-too-many-addresses", "limit", limit)
                }
            };
            problems.push((name.to_owned(), problem));
            Vec::new()
        });
    let sender = user.mailbox(fields.get("from")).filter(|_| user.may_send());
    let is_recipient = |copy| recipients.iter().any(|recipient| is_same(recipient, copy));
    for (is_wrong, name, id) in [
        (sender.is_none(), "from", "portal-bad-sender"),
        (single_line(fields, "subject").is_empty(), "subject", "portal-no-subject"),
        (
            fields.get("text").is_empty() && files.is_empty() && !fields.is_mailing(),
            "text",
            "portal-no-content",
        ),
        (reminders(fields).is_none(), "reminders", "portal-bad-reminders"),
        (fields.get("factor") == "sms" && recipients.len() > 1, "to", "portal-sms-one-recipient"),
        (copy_recipients.iter().any(is_recipient), "copy_to", "portal-copy-is-recipient"),
    ] {
        problems.extend(is_wrong.then(|| (name.to_owned(), user.translate(id))));
    }
    for (name, limit) in
        MAX_CHARS_BY_FIELD.into_iter().filter(|(name, limit)| fields.get(name).chars().count() > *limit)
    {
        problems.push((name.to_owned(), user.translate_with("portal-too-long", "limit", limit)));
    }
    if files.iter().map(|file| file.size).sum::<u64>() > user.portal.settings.max_bytes {
        problems.push((
            "files".to_owned(),
            super::upload::UploadAllowance::by_mail_size_limit(user, files).over_limit_message,
        ));
    }
    sender.filter(|_| problems.is_empty()).map(|sender| (sender.clone(), recipients)).ok_or(problems)
}

/// Lists all rows without an address, so that the user can correct them at once. `entry` is the first invalid one.
fn explain_invalid_list(user: &User, list: &str, entry: &str) -> String {
    let bad_entry = user.translate_with("portal-bad-address", "entry", entry);
    let mut rows: Vec<_> = address_list::rows_without_address(list).take(MAX_QUOTED_ROWS + 1).collect();
    if rows.is_empty() || !list.contains(['\n', '\r']) {
        return bad_entry;
    }
    if let Some((_, first_omitted)) = rows.get_mut(MAX_QUOTED_ROWS) {
        "…".clone_into(first_omitted);
    }
    let quoted: Vec<_> =
        rows.iter().map(|(_, row)| user.translate_with("portal-quoted", "text", row)).collect();
    let mut sentences = vec![user.translate_with("portal-rows-without-address", "rows", quoted.join(", "))];
    sentences.extend(matches!(rows.first(), Some((0, _))).then(|| user.translate("portal-possible-heading")));
    sentences.extend(rows.iter().all(|(_, row)| !row.contains(entry)).then_some(bad_entry));
    sentences.join(" ")
}

/// Parses the field `reminders`; `None` if it is invalid. A number without a unit counts days.
fn reminders(fields: &Fields) -> Option<Vec<DelayAfterSubmission>> {
    let words = fields.get("reminders").split([',', ';', ' ']).filter(|word| !word.is_empty());
    words.map(|word| word.parse().or_else(|_| format!("{word}d").parse()).ok()).collect()
}

pub(super) fn requested_options(user: &User, fields: &Fields, sender: &Address) -> RequestedOptions {
    // A default reminder after the last day is dropped, whereas an explicit one would be refused.
    let has_default_reminders =
        default_fields(user, sender).non_empty("reminders") == Some(fields.get("reminders"));
    let text = |name| fields.non_empty(name).map(str::to_owned);
    let factor = fields.non_empty("factor").map(|factor| match factor {
        // The mail's page shows a generated passphrase, so here it needs no notification.
        "passphrase" => match SecondFactor::requested_passphrase(fields.get("passphrase")) {
            SecondFactor::Passphrase { passphrase, .. } if passphrase.is_empty() => {
                SecondFactor::generated_passphrase()
            }
            own_passphrase => own_passphrase,
        },
        "sms" => SecondFactor::Sms { number: single_line(fields, "phone") },
        other => SecondFactor::Oidc {
            provider: other.trim_start_matches("oidc:").to_owned(),
            claims: BTreeMap::new(),
        },
    });
    RequestedOptions {
        last_day: text("last_day"),
        reminders: reminders(fields).filter(|_| !has_default_reminders),
        factor,
        confirmer: text("confirmer"),
        waive: match fields.get("waive") {
            "card" => Some(WaivedAuthFactor::Card),
            "factor" => Some(WaivedAuthFactor::Factor),
            _ => None,
        },
        copy_to: Vec::from_iter(text("copy_to")),
        reference: Some(single_line(fields, "reference")).filter(|reference| !reference.is_empty()),
        ..RequestedOptions::default()
    }
}

/// The form field and the message for a rejection. `Later` is a temporary internal failure, and the field `waive`
/// chooses between the recipient's card and a second factor.
pub(super) fn explain_rejection(
    user: &User,
    subject: &str,
    recipient: &Address,
    rejection: &SubmissionRejection,
) -> Problem {
    if matches!(rejection, SubmissionRejection::Option { name, .. } if name.field == "factor.sms")
        && let Some(tag) = certify_mail::SmsTag::find(subject)
    {
        return ("subject".to_owned(), user.translate_with("portal-bad-sms-tag", "tag", tag.text));
    }
    if let SubmissionRejection::Malware { finding } = rejection {
        return ("files".to_owned(), user.translate_with("portal-malware", "reason", finding));
    }
    let mut size = 0;
    let (field, id) = match rejection {
        SubmissionRejection::Option { name, .. } => match name.field {
            "last_day" | "days" => ("last_day", "portal-bad-last-day"),
            "reminders" => ("reminders", "portal-bad-reminders"),
            "factor.passphrase" => ("passphrase", "portal-bad-passphrase"),
            "factor.sms" => ("phone", "portal-bad-phone"),
            "confirmer" => ("confirmer", "portal-bad-confirmer"),
            "waive" => ("waive", "portal-has-account"),
            _ => ("", "portal-refused"),
        },
        SubmissionRejection::NotPermitted { .. } => ("from", "portal-bad-sender"),
        SubmissionRejection::DailyLimit { .. } => ("", "portal-daily-limit"),
        SubmissionRejection::Quota { .. } => ("files", "portal-quota"),
        SubmissionRejection::TooLargeToScan => ("files", "portal-too-large-to-scan"),
        SubmissionRejection::TooLargeToMail { can_waive: true, .. } => {
            ("waive", "portal-too-large-for-account")
        }
        SubmissionRejection::TooLargeToMail { limit, .. } | SubmissionRejection::TooLarge { limit, .. } => {
            size = certify_mail::max_attachment_bytes(*limit);
            ("files", "portal-files-too-large")
        }
        SubmissionRejection::Later(error) => {
            tracing::error!("temporarily failed to process a submitted certified mail: {error:#}");
            ("", "portal-unavailable")
        }
        _ => ("", "portal-refused"),
    };
    let (days, size, reason) = (
        user.gateway().clusters.max_days().saturating_sub(1).to_string(),
        user.format_size(size),
        rejection.to_string(),
    );
    let variables =
        [("recipient", recipient.as_str()), ("limit", &days), ("size", &size), ("reason", &reason)];
    (field.to_owned(), user.texts.format(id, &variables))
}

pub(super) fn blank_draft(user: &User, id: String) -> Draft {
    Draft {
        id,
        author: user.address.clone(),
        changed_at: Timestamp::EPOCH,
        lease_expires_at: Timestamp::EPOCH,
        is_sent: false,
        fields: default_fields(user, user.mailbox(user.query.get("mailbox")).unwrap_or(&user.address)),
        progress: Progress::default(),
    }
}
