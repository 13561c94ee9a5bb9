//! Begins a new mailing with the text and the settings of an earlier one. Nothing that was one recipient's comes along.

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use maud::html;
use tokio::task::spawn_blocking;

use super::access::VisibleMailing;
use super::downloads::BATCH_SIZE;
use crate::common::concurrently;
use crate::frontends::portal::draft_state::MAX_DRAFTS;
use crate::frontends::portal::stored_letter::StoredLetter;
use crate::frontends::portal::visit::{Failure, PageResult, User, redirect};
use crate::frontends::portal::{deadline, layout, letter, send_again};
use crate::model::mailing::CommonLetter;
use crate::model::{MailingId, SecondFactor, WaivedAuthFactor, is_same, random_id};
use crate::storage::store::portal_drafts::{Draft, Fields};

const COPIED_FIELDS: [&str; 10] = [
    "from",
    "sender_name",
    "subject",
    "text",
    "language",
    "reminders",
    "factor",
    "confirmer",
    "waive",
    "lost_check",
];

pub(in crate::frontends::portal) async fn create(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    let visible_mailing = VisibleMailing::open(&user, &id).await?;
    user.require_sender()?;
    let copied_fields = match user.store().mailing_letter(&id).await? {
        Some(letter) => Some(fields_from_letter(&user, &visible_mailing, &letter)),
        None => Box::pin(fields_from_sent_mail(&user, &visible_mailing)).await?,
    };
    let refusal = match copied_fields {
        Some(mut fields) => {
            fields.0.retain(|name, _| COPIED_FIELDS.contains(&name.as_str()));
            fields.0.insert("mailing".to_owned(), "1".to_owned());
            let draft = Draft { fields, ..letter::blank_draft(&user, random_id()) };
            if user.store().save_draft(&draft, MAX_DRAFTS).await? {
                return Ok(redirect(&format!("/drafts/{}", draft.id)));
            }
            user.translate_with("portal-too-many-drafts", "limit", MAX_DRAFTS)
        }
        None => user.translate("mailing-copy-gone"),
    };
    let content = html! {
        p role="alert" { (refusal) }
        .actions { a.button.second href=(visible_mailing.path()) { (user.translate("mailing-open")) } }
    };
    Ok(layout::dialog(&user, StatusCode::UNPROCESSABLE_ENTITY, "portal-error-title", &content))
}

/// The fields for a new draft, from the first of the mailing's mails that can still be read.
async fn fields_from_sent_mail(
    user: &User,
    visible_mailing: &VisibleMailing,
) -> Result<Option<Fields>, Failure> {
    for rows in visible_mailing.rows.chunks(BATCH_SIZE) {
        let entries = visible_mailing.row_details(user, rows).await?;
        let mails: Vec<_> = entries.into_iter().filter_map(|entry| entry.first_mail).collect();
        // Usually the first one can be read.
        let (first, others) = mails.split_at(mails.len().min(1));
        for group in first.chunks(1).chain(others.chunks(concurrently::MAX_JOBS)) {
            let letters =
                concurrently::try_map(group, |mail| StoredLetter::open(user.gateway(), mail)).await?;
            if let Some((mail, mut letter)) =
                group.iter().zip(letters).find_map(|(mail, letter)| Some((mail, letter?)))
            {
                let text_and_files = spawn_blocking(move || letter.read_text_and_files()).await??;
                let days =
                    deadline::default_days(user, user.mailbox(mail.sender.as_str()).unwrap_or(&user.address));
                return Ok(Some(send_again::copied_fields(user, mail, &text_and_files, days)));
            }
        }
    }
    Ok(None)
}

/// The fields for a new draft. `lost_check` says that the second factor or confirming provider is no longer configured.
fn fields_from_letter(user: &User, visible_mailing: &VisibleMailing, letter: &CommonLetter) -> Fields {
    let (mailing, config) = (&visible_mailing.mailing, &user.gateway().config);
    let sender = user.mailbox(mailing.sender.as_str()).unwrap_or(&user.address);
    let is_author = mailing.author.as_ref().is_some_and(|author| is_same(author, &user.address));
    let factor = letter.factor.as_ref().map(|factor| match factor {
        SecondFactor::Passphrase { .. } => ("passphrase".to_owned(), true),
        SecondFactor::Sms { .. } => ("sms".to_owned(), config.sms.is_some()),
        SecondFactor::Oidc { provider, .. } => {
            (format!("oidc:{provider}"), config.oidc.contains_key(provider))
        }
    });
    let is_authentication_offered = factor.as_ref().is_none_or(|(_, is_offered)| *is_offered)
        && letter
            .confirmer
            .as_ref()
            .is_none_or(|name| name == "none" || config.confirmers.contains_key(name));
    let waive = letter.waive.map(|waive| if waive == WaivedAuthFactor::Card { "card" } else { "factor" });
    let copied_fields = [
        ("sender_name", is_author.then(|| letter.sender_name.clone())),
        ("subject", Some(mailing.metadata.subject.clone())),
        ("text", Some(letter.text.clone())),
        ("language", Some(letter.language.clone())),
        (
            "reminders",
            letter
                .reminders
                .as_ref()
                .map(|delays| deadline::reminders_field(deadline::default_days(user, sender), delays)),
        ),
        ("factor", factor.map(|(name, _)| name)),
        ("confirmer", letter.confirmer.clone()),
        ("waive", waive.map(str::to_owned)),
        ("lost_check", (!is_authentication_offered).then(|| "1".to_owned())),
    ];
    let mut fields = letter::default_fields(user, sender);
    fields.0.extend(copied_fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
    fields
}
