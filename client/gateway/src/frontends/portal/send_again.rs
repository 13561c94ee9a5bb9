//! Makes a new draft of a sent mail, with a fresh period of the same length.
//!
//! The draft is from one of the user's own mailboxes. It has all files or does not come about, and it says what else
//! it could not take over (`tests::letters`).

use std::io::{self, Read as _};

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use maud::{Html, html};
use tokio::task::spawn_blocking;

use super::draft_state::{self, MAX_DRAFTS};
use super::stored_letter::{self, Part, StoredLetter, TextAndFiles};
use super::upload::{MAX_FILES, UploadAllowance};
use super::visit::{Failure, PageResult, User, redirect};
use super::{deadline, layout, letter, replacement, search};
use crate::common::idn::display_address;
use crate::model::{Exchange, Mail, SecondFactor, random_id, reference};
use crate::storage::store::portal_drafts::{Draft, Fields, Original};

/// The hidden fields that say what a copy lacks, each with its text.
pub(super) const OMISSION_FIELDS: [(&str, &str); 3] = [
    ("lost_format", "portal-again-simplified"),
    ("lost_check", "portal-again-check"),
    ("lost_options", "portal-again-options"),
];
/// The hidden field with the recipient for whom the copied files were meant. Version 0.6.0 records nothing else.
pub(super) const ORIGINAL_RECIPIENT_FIELD: &str = "copied_for";

pub(super) fn button(user: &User, mail: &Mail) -> Html {
    html! {
        @if user.may_send() {
            form method="post" action={ "/mails/" (mail.exchange) "/again" } {
                button.second { (user.translate("portal-again")) }
            }
        }
    }
}

pub(super) fn warnings(user: &User, fields: &Fields) -> Vec<String> {
    OMISSION_FIELDS
        .into_iter()
        .filter(|(name, _)| fields.non_empty(name).is_some())
        .map(|(_, id)| user.translate(id))
        .collect()
}

pub(super) async fn create(Extension(user): Extension<User>, Path(id): Path<Exchange>) -> PageResult {
    let mail = search::find_visible_mail(&user, &id).await?;
    user.require_sender()?;
    let (letter, text_and_files) = stored_letter::read(&user, &mail).await?;
    let (draft, fields) = (
        letter::blank_draft(&user, random_id()),
        copied_fields(&user, &mail, &text_and_files, deadline::days_of(&user, &mail)),
    );
    let outcome = Box::pin(fill_draft(&user, &mail, &draft, fields, letter, text_and_files.files)).await;
    if outcome != Ok(None) {
        user.store().discard_draft(&draft).await?;
    }
    let Some(refusal) = outcome? else { return Ok(redirect(&format!("/drafts/{}", draft.id))) };
    let content = html! {
        p role="alert" { (refusal) }
        .actions { a.button.second href={ "/mails/" (id) "/letter" } { (user.translate("portal-letter")) } }
    };
    Ok(layout::dialog(&user, StatusCode::UNPROCESSABLE_ENTITY, "portal-error-title", &content))
}

/// Copies a sent mail's files and fields into the draft. Returns the message if a limit is exceeded. The fields are
/// saved last, so that a crash leaves no text without its files.
async fn fill_draft(
    user: &User,
    mail: &Mail,
    draft: &Draft,
    fields: Fields,
    mut letter: StoredLetter,
    parts: Vec<Part>,
) -> Result<Option<String>, Failure> {
    let store = user.store();
    if parts.len() > MAX_FILES {
        return Ok(Some(user.translate_with("portal-files-too-many", "limit", MAX_FILES)));
    }
    if !store.save_draft(draft, MAX_DRAFTS).await? {
        return Ok(Some(user.translate_with("portal-too-many-drafts", "limit", MAX_DRAFTS)));
    }
    for part in parts {
        let UploadAllowance { bytes: max_bytes, over_limit_message: refusal } =
            UploadAllowance::of(user, &store.draft_files(&draft.id).await?).await?;
        let mut content = store.file_writer(letter.content.size()?)?;
        let copy = move || {
            let size = io::copy(&mut letter.decode(&part)?.take(max_bytes.saturating_add(1)), &mut content)?;
            io::Result::Ok((letter, part.name, size, content))
        };
        let (returned_letter, name, size, content) = spawn_blocking(copy).await??;
        letter = returned_letter;
        if size > max_bytes {
            return Ok(Some(refusal));
        }
        if !Box::pin(store.add_draft_file(draft, &name, size, content)).await? {
            return Err(Failure::NotFound);
        }
    }
    let mut filled_draft = Draft { fields, ..draft_state::find_owned(user, &draft.id).await? };
    filled_draft.progress.original = Some(Original {
        exchange: mail.exchange.clone(),
        recipient: mail.recipient.to_string(),
        recipient_name: mail.options.recipient_name.clone(),
        reference: mail.options.reference.clone(),
        factor: mail.options.factor.clone(),
        copy_to: mail.options.copy_to.clone(),
        text_digest: replacement::text_digest(&filled_draft.fields),
        files: store.draft_files(&draft.id).await?.into_iter().map(|file| file.id).collect(),
    });
    store.save_draft_progress(&filled_draft).await?;
    store.save_draft(&filled_draft, MAX_DRAFTS).await?.then_some(None).ok_or(Failure::NotFound)
}

/// The fields of a draft that copies this mail, with a period of `days`. The `lost_…` fields mark what could not be
/// copied: options, the recipient's authentication (`lost_check`), or formatting.
pub(super) fn copied_fields(user: &User, mail: &Mail, text_and_files: &TextAndFiles, days: u64) -> Fields {
    let (options, config) = (&mail.options, &user.gateway().config);
    let sender = user.mailbox(mail.sender.as_str()).unwrap_or(&user.address);
    let mut fields = letter::default_fields(user, sender);
    let mut set = |name: &str, value: &str| _ = fields.0.insert(name.to_owned(), value.to_owned());
    let author = reference::sent_by(mail).unwrap_or(mail.sender.as_str());
    if user.has_mailbox(&mail.sender) && author.eq_ignore_ascii_case(user.address.as_str()) {
        set("sender_name", &options.sender_name);
    }
    let recipient = display_address(mail.recipient.as_str());
    match options.recipient_name.replace(['"', '<', '>'], "").as_str() {
        "" => set("to", &recipient),
        name => set("to", &format!("\"{name}\" <{recipient}>")),
    }
    set(ORIGINAL_RECIPIENT_FIELD, if text_and_files.files.is_empty() { "" } else { &recipient });
    set("subject", &mail.subject);
    set("text", &text_and_files.text);
    set("language", &mail.language);
    set("reference", options.reference.as_deref().unwrap_or_default());
    set("copy_to", &options.copy_to.join("; "));
    set("last_day", &deadline::last_day_field(user, sender, days));
    let reminders = deadline::reminders_field(days, &options.reminders);
    set("reminders", &reminders);
    let are_options_copied = reminders.split_terminator(',').count() == options.reminders.len()
        && options.reply_to.is_none()
        && options.metadata.keys().all(|key| key == reference::SENT_BY)
        && (options.is_summarized()
            || options.is_silent == (config.setting(sender, |profile| profile.notify) == Some(false)));
    set("lost_options", if are_options_copied { "" } else { "1" });
    let mut is_authentication_copied = match &options.factor {
        None => !options.is_check_waived,
        Some(SecondFactor::Passphrase { passphrase, is_generated }) => {
            set("factor", "passphrase");
            set("passphrase", if *is_generated { "" } else { passphrase });
            true
        }
        Some(SecondFactor::Sms { number }) => {
            set("factor", "sms");
            set("phone", number);
            config.sms.is_some()
        }
        Some(SecondFactor::Oidc { provider, claims }) => {
            set("factor", &format!("oidc:{provider}"));
            // The form can only require the recipient's address.
            let is_default = |(name, value): (&String, &String)| {
                name == "email_verified"
                    || name == "email" && value.eq_ignore_ascii_case(mail.recipient.as_str())
            };
            config.oidc.contains_key(provider) && claims.iter().all(is_default)
        }
    };
    if let Some(name) = &options.confirmer {
        set("confirmer", name);
        is_authentication_copied &= config.confirmers.contains_key(name);
    }
    set("lost_check", if is_authentication_copied { "" } else { "1" });
    set("lost_format", if text_and_files.is_simplified { "1" } else { "" });
    fields
}
