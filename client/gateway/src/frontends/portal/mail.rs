//! One sent mail: its page, reminders, and its withdrawal.

use axum::Extension;
use axum::extract::{Path, Request};
use axum::http::header::REFRESH;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use fairpost::Timestamp;
use fairpost_common::text::sanitized_line;
use maud::{Html, html};

use super::documents::Documents;
use super::form::{self, FormView, Problem};
use super::replacement::{self, Replacements};
use super::search::find_visible_mail;
use super::visit::{Failure, PageResult, User, link, redirect};
use super::{layout, send_again, status, timeline};
use crate::common::idn::display_address;
use crate::delivery::queue::requests::{self, MAX_REASON_CHARS, Reminder};
use crate::model::mail_status::State;
use crate::model::{
    Exchange, Mail, MailOptions, SecondFactor, Stage, TimelineEntry, TimelineEventKind, reference,
};
use crate::storage::store::portal_drafts::Fields;
use crate::storage::store::staff_actions::StaffAction;

fn redirect_to_mail(mail: &Mail, action_result: &str) -> Response {
    redirect(&link(&format!("/mails/{}", mail.exchange), &[("done", action_result)]))
}

pub(super) async fn show(Extension(user): Extension<User>, Path(id): Path<Exchange>) -> PageResult {
    let (mail, store, path) = (find_visible_mail(&user, &id).await?, user.store(), format!("/mails/{id}"));
    let status = store.mail_status(&mail).await?;
    let (is_open, is_withdrawing) = (mail.is_open(), status.state == State::Withdrawing);
    let (entries, title) = (store.timeline(&mail.exchange).await?, layout::title(&user, &mail));
    let documents = Box::pin(Documents::of(&user, &mail)).await?;
    let timeline = timeline::render(&user, &mail, &entries, &store.staff_actions(&mail).await?);
    let replacements = Replacements::read(&user, std::slice::from_ref(&mail)).await?;
    let original = Box::pin(replacement::original_of(&user, &mail)).await?;
    let advice = status::advice(&user, &mail, status, documents.has_readable_content);
    // The mail may also have ended between the two readings.
    let is_changing = is_withdrawing
        || is_open != status.state.is_open()
        || original.as_ref().is_some_and(|(_, status)| status.state == State::Withdrawing);
    let mut facts = vec![
        ("label-from", display_address(mail.sender.as_str()).to_string()),
        ("portal-sent-by", timeline::sent_by(&mail).unwrap_or_default()),
        ("label-to", display_address(mail.recipient.as_str()).to_string()),
        ("portal-recipient-name", mail.options.recipient_name.clone()),
    ];
    let can_be_accepted = mail.is_answerable(user.now);
    facts.extend(labelled_options(&user, mail.created, mail.expires, &mail.options).map(|fact| match fact {
        ("label-until", time) if !can_be_accepted => ("portal-deadline", time),
        // The timeline lists the reminders that were sent.
        (label @ "portal-reminders", _) if !mail.may_invite(user.now) => (label, String::new()),
        fact => fact,
    }));
    let files: Vec<_> =
        mail.options.attachments.files.iter().filter_map(|file| file.name.as_deref()).collect();
    facts.push(("read-files", files.join("\n")));
    let reason =
        mail.options.withdrawal_notice.clone().filter(|_| is_withdrawing || mail.stage == Stage::Withdrawn);
    facts.push(("inform-withdrawn-reason", reason.unwrap_or_default()));
    facts.extend(documents.retention(&user, &mail));
    facts.push(("label-number", reference::mail_number(&mail.exchange).to_owned()));
    // The recipient also needs the second factor to read an accepted mail again.
    let factor = mail.options.factor.as_ref().filter(|_| is_open || mail.stage == Stage::Accepted);
    let content = html! {
        (result_of_action(&user, &mail, &entries))
        .heading {
            div { h1 { bdi { (title) } } p { (status::badge(&user, status)) } }
            @if let Some(mailing_row) = &mail.options.mailing {
                a.button.second href={ "/mailings/" (mailing_row.mailing) } { (user.translate("mailing-open")) }
            }
            @if documents.has_readable_content {
                a.button.second href={ (path) "/letter" } { (user.translate("portal-letter")) }
                (send_again::button(&user, &mail))
            }
            @if can_be_accepted && !is_withdrawing {
                @if mail.may_invite(user.now) && status.state == State::AwaitingAcceptance {
                    form method="post" action={ (path) "/remind" } {
                        button.second { (user.translate("portal-remind")) }
                    }
                }
                a.button.second href={ (path) "/withdraw" } { (user.translate("portal-withdraw")) }
            }
        }
        @if is_withdrawing { p.note role="status" { (user.translate("portal-withdrawing")) } }
        @if status.can_be_dismissed() {
            form.warning method="post" action={ (path) "/dismiss?seen=" (attention_version(&mail, &entries)) } {
                span { (if advice.is_empty() { user.translate("portal-attention-open") } else { advice }) }
                button.second { (user.translate("portal-dismiss")) }
            }
        } @else if !advice.is_empty() {
            p class=(if status.is_handled { "note" } else { "warning" }) { (advice) }
        }
        @if entries.iter().any(|entry| entry.step == TimelineEventKind::WithdrawalNoticeFailed) {
            p.warning { (user.translate("portal-notice-failed")) }
        }
        (replacements.links(&user, "note", &mail))
        @if let Some((original, status)) = &original { (replacement::original_notice(&user, original, *status)) }
        @for warning in content_warnings(&user, &mail.options) { p.warning { (warning) } }
        @if let Some(SecondFactor::Passphrase { passphrase, is_generated: true }) = factor {
            p.note {
                (user.translate_with("notify-passphrase", "recipient", &mail.recipient)) " " code { (passphrase) }
            }
        }
        (documents.download_prompt(&user, &mail))
        .columns {
            section.card { h2 { (user.translate("portal-timeline")) } (timeline) }
            section.card { h2 { (user.translate("portal-evidence")) } (documents.list(&user, &mail)) }
            section.card.side { h2 { (user.translate("portal-details")) } (layout::definition_list(&user, &facts)) }
        }
    };
    let mut page = layout::page(&user, StatusCode::OK, &title, &content);
    page.headers_mut().extend(is_changing.then(|| (REFRESH, HeaderValue::from_static("3"))));
    Ok(page)
}

pub(super) fn content_warnings(user: &User, options: &MailOptions) -> Vec<String> {
    let files = Some(options.invalid_pdfs.join(", ")).filter(|files| !files.is_empty());
    let invalid_pdfs = files.map(|files| user.translate_with("notify-invalid-pdf", "files", files));
    options.warnings.iter().map(|warning| user.translate(warning.text_id())).chain(invalid_pdfs).collect()
}

/// A value that changes with each new problem or stage, so that an outdated page can't dismiss a problem that it has
/// not shown.
fn attention_version(mail: &Mail, entries: &[TimelineEntry]) -> String {
    let problem = entries.iter().rfind(|entry| entry.step.is_problem());
    format!("{}-{}", mail.stage.name(), problem.map_or(0, |entry| entry.at.millis()))
}

fn result_of_action(user: &User, mail: &Mail, entries: &[TimelineEntry]) -> Html {
    let reminder = entries.iter().rfind(|entry| entry.step == TimelineEventKind::Reminded);
    let reminded_at = reminder.map(|entry| user.texts.date(entry.at)).unwrap_or_default();
    let (class, id) = match (user.query.get("done"), mail.stage.is_end()) {
        ("sent", false) => ("success", "portal-done-sent"),
        ("reminded", false) => ("success", "portal-done-reminded"),
        ("limit", false) if reminder.is_some() => ("note", "portal-reminder-limit"),
        ("outdated", _) => ("alert", "portal-outdated"),
        ("withdrawal", true) if mail.stage != Stage::Withdrawn => ("alert", "portal-too-late"),
        ("late", _) => ("alert", "portal-too-late"),
        _ => return html! {},
    };
    html! { p class=(class) role="status" { (user.translate_with(id, "time", reminded_at)) } }
}

pub(super) fn labelled_options(
    user: &User,
    created: Timestamp,
    expires: Timestamp,
    options: &MailOptions,
) -> [(&'static str, String); 6] {
    let config = &user.gateway().config;
    let reminders: Vec<_> =
        options.reminders.iter().map(|delay| user.texts.date(created.plus(delay.span()))).collect();
    let factor = options.factor.as_ref().map(|factor| match factor {
        SecondFactor::Passphrase { .. } => user.translate("factor-passphrase-label"),
        SecondFactor::Sms { number } => format!("{} ({number})", user.translate("portal-factor-sms")),
        SecondFactor::Oidc { provider, .. } => {
            config.oidc.get(provider).map_or(provider, |oidc| &oidc.label).clone()
        }
    });
    [
        ("portal-reference", options.reference.clone().unwrap_or_default()),
        ("label-until", user.texts.date(expires)),
        ("portal-reminders", reminders.join("\n")),
        ("portal-factor", factor.unwrap_or_default()),
        (
            "portal-confirmer",
            options.confirmer.as_ref().map_or("", |name| config.confirmer_label(name)).to_owned(),
        ),
        ("portal-copy", options.copy_to.join("\n")),
    ]
}

pub(super) async fn record_action(user: &User, mail: &Mail, action: StaffAction) -> Result<(), Failure> {
    tracing::info!(user = %user.address, mail = mail.id.as_str(), ?action, "a user of the portal acts on a mail");
    Ok(user.store().record_action(mail, action, user.address.as_str()).await?)
}

pub(super) async fn remind(Extension(user): Extension<User>, Path(id): Path<Exchange>) -> PageResult {
    let mail = find_visible_mail(&user, &id).await?;
    let action_result = match requests::remind(user.store(), &mail, user.now).await? {
        Reminder::Queued => record_action(&user, &mail, StaffAction::Remind).await.map(|()| "reminded")?,
        Reminder::Ended => "late",
        Reminder::TooMany | Reminder::NotBefore(_) => "limit",
    };
    Ok(redirect_to_mail(&mail, action_result))
}

/// Clears the mail's attention mark, unless something has happened since the page was rendered.
pub(super) async fn dismiss(Extension(user): Extension<User>, Path(id): Path<Exchange>) -> PageResult {
    let mail = find_visible_mail(&user, &id).await?;
    let current_version = attention_version(&mail, &user.store().timeline(&mail.exchange).await?);
    if user.query.non_empty("seen").is_some_and(|page_version| page_version != current_version) {
        return Ok(redirect_to_mail(&mail, "outdated"));
    }
    if user.store().mail_status(&mail).await?.can_be_dismissed() {
        record_action(&user, &mail, StaffAction::Dismiss).await?;
        user.store().dismiss(&mail.id).await?;
    }
    Ok(redirect_to_mail(&mail, ""))
}

pub(super) async fn confirm_withdrawal(
    Extension(user): Extension<User>,
    Path(id): Path<Exchange>,
) -> PageResult {
    let mail = find_visible_mail(&user, &id).await?;
    if mail.stage.is_end() {
        return Ok(redirect_to_mail(&mail, "withdrawal"));
    }
    Ok(withdrawal_page(&user, StatusCode::OK, &mail, &Fields::default(), &[]))
}

fn withdrawal_page(
    user: &User,
    status: StatusCode,
    mail: &Mail,
    fields: &Fields,
    problems: &[Problem],
) -> Response {
    let facts = [
        ("portal-subject", mail.subject.clone()),
        ("label-to", display_address(mail.recipient.as_str()).to_string()),
    ];
    let form = FormView { context: user, fields, problems };
    let content = html! {
        p { (user.translate("portal-withdraw-meaning")) }
        (layout::definition_list(user, &facts))
        form method="post" {
            label.check { input type="checkbox" name="notify" checked; (user.translate("portal-withdraw-notify")) }
            (form.textarea("reason", 3, "portal-reason", Some("portal-reason-hint")))
            .actions {
                button.danger { (user.translate("portal-withdraw")) }
                a.button.second href={ "/mails/" (mail.exchange) } { (user.translate("portal-cancel")) }
            }
        }
    };
    layout::dialog(user, status, "portal-withdraw-title", &content)
}

pub(super) async fn withdraw(
    Extension(user): Extension<User>,
    Path(id): Path<Exchange>,
    request: Request,
) -> PageResult {
    let (fields, _) = form::read(request).await?;
    let mail = find_visible_mail(&user, &id).await?;
    let notice = fields.non_empty("notify").map(|_| sanitized_line(fields.get("reason"), usize::MAX));
    if notice.as_ref().is_some_and(|reason| reason.chars().count() > MAX_REASON_CHARS) {
        let problem =
            ("reason".to_owned(), user.translate_with("portal-too-long", "limit", MAX_REASON_CHARS));
        return Ok(withdrawal_page(&user, StatusCode::UNPROCESSABLE_ENTITY, &mail, &fields, &[problem]));
    }
    if !mail.stage.is_end() {
        record_action(&user, &mail, StaffAction::Withdraw).await?;
        requests::withdraw(user.store(), &mail, notice.as_deref()).await?;
    }
    Ok(redirect_to_mail(&mail, "withdrawal"))
}
