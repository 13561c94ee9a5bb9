//! Shows a draft as its first recipient will see it: the mail, and its invitation.

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use fairpost::Address;
use maud::{Html, html};

use super::draft_state::{self, Version};
use super::letter::Letter;
use super::replacement::Replaceable;
use super::visit::{PageResult, User, redirect};
use super::{compose_page, deadline, doubts, layout, mail, personal_details, repeated_letters};
use crate::delivery::certify_mail::Preview;
use crate::delivery::message::{RecipientInvitationMail, TextBlock};
use crate::model::{Exchange, PickupLink};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::portal_drafts::DraftFile;

pub(super) async fn show(Extension(user): Extension<User>, Path(id): Path<String>) -> PageResult {
    let (draft, path) = (draft_state::find_owned(&user, &id).await?, format!("/drafts/{id}"));
    if !draft_state::is_editable(&user, &draft) {
        return Ok(redirect(&path));
    }
    if draft.fields.is_mailing() {
        return Ok(redirect(&user.link_with_query(&format!("{path}/mailing"), &[])));
    }
    let letter = match Box::pin(Letter::read(&user, &draft)).await? {
        Ok(letter) => letter,
        Err(problems) => {
            return Ok(compose_page::render(
                &user,
                StatusCode::UNPROCESSABLE_ENTITY,
                &draft,
                &Version::of(&draft),
                &problems,
            )
            .await);
        }
    };
    let (sent_mails, title) =
        (draft_state::sent_mails(&user, &draft).await?, user.translate("portal-review"));
    let recipients: Vec<_> = letter
        .recipients
        .iter()
        .map(|(address, _)| crate::common::idn::display_address(address.as_str()))
        .collect();
    let file_names: Vec<_> = letter.files.iter().map(|file| file.name.as_str()).collect();
    let mut facts = vec![
        ("label-from", letter.sender.to_string()),
        ("label-to", recipients.join("\n")),
        ("read-files", file_names.join("\n")),
    ];
    if let Some((_, preview)) = letter.recipients.first() {
        facts.extend(mail::labelled_options(&user, user.now, preview.expires, &preview.options));
    }
    let warnings = Box::pin(doubts::render_warnings(&user, &draft.fields, &letter)).await?;
    let replaceable = Box::pin(Replaceable::of(&user, &draft)).await?;
    let open_original = replaceable.as_ref().and_then(Replaceable::open_exchange);
    let questions = Box::pin(repeated_letters::questions(&user, &draft, open_original)).await?;
    let content = html! {
        .heading { h1 { (title) } }
        @if user.query.non_empty("unsent").is_some() { p.alert role="alert" { (user.translate("portal-not-sent-yet")) } }
        @if user.query.non_empty("changed").is_some() { p.alert role="alert" { (user.translate("portal-changed")) } }
        (draft_state::partly_sent_notice(&user, &sent_mails))
        (personal_details::warning(&user, &draft, &letter))
        (warnings)
        .columns {
            (letter_card(&user, &path, &letter.subject, draft.fields.untrimmed("text"), &letter.files))
            section.card.side {
                h2 { (user.translate("portal-details")) }
                (layout::definition_list(&user, &facts))
                form method="post" action={ (path) "/send" } {
                    input type="hidden" name="revision" value=(draft.changed_at.millis());
                    @if deadline::is_short(&user, &draft.fields) { input type="hidden" name="short" value="1"; }
                    @if let Some(original) = &replaceable { (original.controls(&user)) }
                    .questions { (questions.render_with_checkbox(&user)) }
                    .actions {
                        button { (user.translate("portal-send")) }
                        a.button.second href=(path) { (user.translate("portal-edit")) }
                    }
                }
            }
            @if let Some((recipient, preview)) = letter.recipients.first() {
                section.card { (invitation(&user, &letter.sender, &letter.language, recipient, preview)) }
            }
        }
    };
    Ok(layout::page(&user, StatusCode::OK, &title, &content))
}

/// The files come before the text, which may be long.
pub(super) fn letter_card(
    user: &User,
    draft_path: &str,
    subject: &str,
    text: &str,
    files: &[DraftFile],
) -> Html {
    html! {
        section.card {
            h2 { (user.translate("portal-your-letter")) }
            .sheet {
                h3 dir="auto" { (subject) }
                ul.rows { @for file in files { li { (compose_page::file_link(user, draft_path, file)) } } }
                p.plain { (text) }
            }
        }
    }
}

pub(super) fn invitation(
    user: &User,
    sender: &Address,
    language: &str,
    recipient: &Address,
    preview: &Preview,
) -> Html {
    let (config, (brand, texts)) =
        (&user.gateway().config, user.gateway().brand_and_texts(Some(sender), language));
    let invitation = RecipientInvitationMail {
        config,
        texts: &texts,
        sender,
        recipient,
        options: &preview.options,
        exchange: &Exchange::new("…"),
        created: user.now,
        expires: preview.expires,
        pickup_url: crate::services::smtp::page(config, &PickupLink::new("…"))
            .filter(|_| preview.has_pickup_here),
        id: String::new(),
    };
    let message =
        if preview.is_link_only { invitation.link_only() } else { invitation.message(SpooledBuffer::new()) };
    html! {
        h2 { (user.translate("portal-your-invitation")) }
        p.soft { (user.translate("portal-subject")) ": " span lang=(texts.code()) { (message.subject) } }
        .sheet lang=(texts.code()) {
            p.brand { (layout::logo_and_name(&brand)) }
            h3 { (message.title) }
            @for block in &message.blocks {
                @match block {
                    TextBlock::Paragraph(text) => p { (text) },
                    TextBlock::Note(text) => p.hint { (text) },
                    TextBlock::Facts(facts) => dl { @for (label, value) in facts { dt { (label) } dd { (value) } } },
                    TextBlock::Link { label, .. } => p { span.button { (label) } },
                    TextBlock::Code { label, code } => p { (label) " " code { (code) } },
                }
            }
        }
    }
}
