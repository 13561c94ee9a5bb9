//! Begins a new mailing with the text and the settings of an earlier one. Nothing that was one recipient's comes along.

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use maud::html;
use tokio::task::spawn_blocking;

use super::access::View;
use super::downloads::BATCH;
use crate::frontends::portal::draft_state::MAX_DRAFTS;
use crate::frontends::portal::stored_letter::StoredLetter;
use crate::frontends::portal::visit::{Answer, Failure, User, redirect};
use crate::frontends::portal::{deadline, layout, letter, send_again};
use crate::model::mailing::CommonLetter;
use crate::model::{SecondFactor, WaivedAuthFactor, is_same, random_id};
use crate::storage::store::portal_drafts::{Draft, Fields};

/// The fields that are copied.
const COMMON: [&str; 10] = [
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
    Path(id): Path<String>,
) -> Answer {
    let view = View::open(&user, &id).await?;
    user.require_sender()?;
    let found = match user.store().mailing_letter(&id).await? {
        Some(letter) => Some(of_unsent(&user, &view, &letter)),
        None => Box::pin(of_sent(&user, &view)).await?,
    };
    let refusal = match found {
        Some(mut fields) => {
            fields.0.retain(|name, _| COMMON.contains(&name.as_str()));
            fields.0.insert("mailing".to_owned(), "1".to_owned());
            let draft = Draft { fields, ..letter::blank(&user, random_id()) };
            if user.store().save_draft(&draft, MAX_DRAFTS).await? {
                return Ok(redirect(&format!("/drafts/{}", draft.id)));
            }
            user.say_with("portal-too-many-drafts", "limit", MAX_DRAFTS)
        }
        None => user.say("mailing-copy-gone"),
    };
    let content = html! {
        p role="alert" { (refusal) }
        .actions { a.button.second href=(view.path()) { (user.say("mailing-open")) } }
    };
    Ok(layout::dialog(&user, StatusCode::UNPROCESSABLE_ENTITY, "portal-error-title", &content))
}

/// From the first of its mails that can still be read.
async fn of_sent(user: &User, view: &View) -> Result<Option<Fields>, Failure> {
    for rows in view.rows.chunks(BATCH) {
        for mail in view.entries(user, rows).await?.into_iter().filter_map(|entry| entry.mail) {
            if let Some(mut letter) = Box::pin(StoredLetter::open(user.gateway(), &mail)).await? {
                let outline = spawn_blocking(move || letter.outline()).await??;
                return Ok(Some(send_again::fields(user, &mail, &outline)));
            }
        }
    }
    Ok(None)
}

fn of_unsent(user: &User, view: &View, letter: &CommonLetter) -> Fields {
    let (mailing, config) = (&view.mailing, &user.gateway().config);
    let sender = user.mailbox(mailing.sender.as_str()).unwrap_or(&user.address);
    let is_author = mailing.author.as_ref().is_some_and(|author| is_same(author, &user.address));
    let factor = letter.factor.as_ref().map(|factor| match factor {
        SecondFactor::Passphrase { .. } => ("passphrase".to_owned(), true),
        SecondFactor::Sms { .. } => ("sms".to_owned(), config.sms.is_some()),
        SecondFactor::Oidc { provider, .. } => {
            (format!("oidc:{provider}"), config.oidc.contains_key(provider))
        }
    });
    let has_checks = factor.as_ref().is_none_or(|(_, is_offered)| *is_offered)
        && letter
            .confirmer
            .as_ref()
            .is_none_or(|name| name == "none" || config.confirmers.contains_key(name));
    let waive = letter.waive.map(|waive| if waive == WaivedAuthFactor::Card { "card" } else { "factor" });
    let own = [
        ("sender_name", is_author.then(|| letter.sender_name.clone())),
        ("subject", Some(mailing.about.subject.clone())),
        ("text", Some(letter.text.clone())),
        ("language", Some(letter.language.clone())),
        (
            "reminders",
            letter.reminders.as_ref().map(|delays| deadline::reminders_field(user, sender, delays)),
        ),
        ("factor", factor.map(|(name, _)| name)),
        ("confirmer", letter.confirmer.clone()),
        ("waive", waive.map(str::to_owned)),
        ("lost_check", (!has_checks).then(|| "1".to_owned())),
    ];
    let mut fields = letter::defaults(user, sender);
    fields.0.extend(own.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
    fields
}
