//! One sent mail: its timeline and evidence, reminders, and its withdrawal.

use axum::Extension;
use axum::extract::{Path, Request};
use axum::http::header::REFRESH;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use fairpost::Timestamp;
use maud::{Markup, html};

use super::form::{self, FormView, Problem};
use super::layout;
use super::letter::SENT_BY;
use super::visit::{Answer, Failure, User, link, redirect};
use crate::idn::readable;
use crate::model::{Mail, MailOptions, SecondFactor, Stage, Task, TimelineEntry, display_line};
use crate::queue::requests::{self, MAX_REASON_CHARS, Reminder};
use crate::store::portal_drafts::Fields;
use crate::{evidence, http_transfer};

const PDF: &str = "application/pdf";
const BINARY: &str = "application/octet-stream";

/// The mail of this exchange, if it is from one of the user's mailboxes.
async fn own(user: &User, exchange: &str) -> Result<Mail, Failure> {
    if !exchange.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(Failure::NotFound);
    }
    user.store()
        .mail_by_exchange(exchange)
        .await?
        .filter(|mail| user.owns(&mail.sender))
        .ok_or(Failure::NotFound)
}

/// Whether the proof of posting is still to come.
async fn is_posting(user: &User, mail: &Mail) -> Result<bool, Failure> {
    Ok(mail.posted.is_none() && user.store().has_task(&Task::Post { mail: mail.id.clone() }).await?)
}

fn back_to(mail: &Mail, done: &str) -> Response {
    redirect(&link(&format!("/mails/{}", mail.exchange), &[("done", done)]))
}

pub(super) async fn show(Extension(user): Extension<User>, Path(id): Path<String>) -> Answer {
    let (mail, store, path) = (own(&user, &id).await?, user.store(), format!("/mails/{id}"));
    let needs_attention = !store.needing_attention(std::slice::from_ref(&mail)).await?.is_empty();
    let is_open = !mail.stage.is_end();
    let is_withdrawing = is_open && store.has_task(&Task::Withdraw { mail: mail.id.clone() }).await?;
    let (entries, title) = (store.timeline(&mail.exchange).await?, layout::subject(&user, &mail.subject));
    // In this order: the task ends after it has stored the proof.
    let has_posting = is_posting(&user, &mail).await? || store.posting(&mail.exchange).await?.is_some();
    let sealed = match mail.stage {
        Stage::Accepted => store.files().read(&mail.sealed_file()).await.unwrap_or_default(),
        _ => None,
    };
    let mut facts = vec![
        ("label-from", readable(mail.sender.as_str()).to_string()),
        ("portal-sent-by", mail.options.metadata.get(SENT_BY).cloned().unwrap_or_default()),
        ("label-to", readable(mail.recipient.as_str()).to_string()),
    ];
    facts.extend(option_facts(&user, mail.created, mail.expires, &mail.options));
    let files: Vec<_> =
        mail.options.attachments.files.iter().filter_map(|file| file.name.as_deref()).collect();
    facts.push(("read-files", files.join("\n")));
    facts.push(("inform-withdrawn-reason", mail.options.withdrawal_notice.clone().unwrap_or_default()));
    facts.push(("label-number", mail.exchange.clone()));
    let content = html! {
        (result_of_action(&user, &mail))
        .heading {
            div { h1 { bdi { (title) } } p { (layout::badge(&user, &mail, needs_attention)) } }
            @if is_open && !is_withdrawing && user.now < mail.expires {
                form method="post" action={ (path) "/remind" } { button.second { (user.say("portal-remind")) } }
                a.button.second href={ (path) "/withdraw" } { (user.say("portal-withdraw")) }
            }
        }
        @if is_withdrawing { p.note role="status" { (user.say("portal-withdrawing")) } }
        @if needs_attention {
            form.warning method="post" action={ (path) "/dismiss" } {
                @let has_failed = !is_open && mail.stage != Stage::Accepted;
                span { (user.say(if has_failed { "portal-attention-ended" } else { "portal-attention-open" })) }
                button.second { (user.say("portal-dismiss")) }
            }
        }
        @for warning in &mail.options.warnings { p.warning { (user.say(warning.text_id())) } }
        @if let Some(SecondFactor::Passphrase { passphrase, is_generated: true }) = &mail.options.factor {
            p.note { (user.say_with("notify-passphrase", "recipient", &mail.recipient)) " " code { (passphrase) } }
        }
        @if sealed.is_some_and(|sealed| !evidence::can_embed(&sealed)) {
            p.note {
                (user.say("portal-keep-sealed")) " "
                a href={ (path) "/evidence/sealed" } { (user.say("portal-evidence-sealed")) }
            }
        }
        .columns {
            section.card { h2 { (user.say("portal-timeline")) } (timeline(&user, &mail, &entries)) }
            section.card { h2 { (user.say("portal-evidence")) } (evidence_links(&user, &mail, has_posting)) }
            section.card.side { h2 { (user.say("portal-details")) } (layout::facts(&user, &facts)) }
        }
    };
    let mut page = layout::page(&user, StatusCode::OK, &title, &content);
    page.headers_mut().extend(is_withdrawing.then(|| (REFRESH, HeaderValue::from_static("3"))));
    Ok(page)
}

fn result_of_action(user: &User, mail: &Mail) -> Markup {
    let (class, id) = match (user.query.get("done"), mail.stage.is_end()) {
        ("sent", false) => ("success", "portal-done-sent"),
        ("reminded", false) => ("success", "portal-done-reminded"),
        ("limit", false) => ("alert", "portal-reminder-limit"),
        ("withdrawal", true) if mail.stage != Stage::Withdrawn => ("alert", "portal-too-late"),
        ("late", _) => ("alert", "portal-too-late"),
        _ => return html! {},
    };
    html! { p class=(class) role="status" { (user.say(id)) } }
}

pub(super) fn option_facts(
    user: &User,
    created: Timestamp,
    expires: Timestamp,
    options: &MailOptions,
) -> [(&'static str, String); 6] {
    let config = &user.gateway().config;
    let reminders: Vec<_> =
        options.reminders.iter().map(|delay| user.texts.date(created.plus(delay.span()))).collect();
    let factor = options.factor.as_ref().map(|factor| match factor {
        SecondFactor::Passphrase { .. } => user.say("factor-passphrase-label"),
        SecondFactor::Sms { number } => format!("{} ({number})", user.say("portal-factor-sms")),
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

fn timeline(user: &User, mail: &Mail, entries: &[TimelineEntry]) -> Markup {
    let mut events = vec![(mail.created, user.say("portal-submitted"), None, false)];
    events.extend(entries.iter().map(|entry| {
        (entry.at, user.say(&entry.step.text_id()), entry.public_detail(), entry.step.is_problem())
    }));
    let has_failed = !matches!(mail.stage, Stage::Accepted | Stage::Withdrawn);
    events.extend(mail.decided.map(|at| (at, layout::status_name(user, mail.stage), None, has_failed)));
    // By the minute that is shown, since the outcome has the cluster's time.
    events.sort_by_key(|(at, ..)| at.seconds() / 60);
    html! {
        ol.timeline {
            @for (at, label, detail, is_problem) in events {
                li.problem[is_problem] {
                    (label)
                    p.hint { (user.texts.date(at)) @if let Some(detail) = detail { " · " bdi { (detail) } } }
                }
            }
        }
    }
}

fn evidence_links(user: &User, mail: &Mail, has_posting: bool) -> Markup {
    let has_ended = mail.stage.is_end();
    let kept_until = user.gateway().config.opening_kept_until(mail);
    let has_opening = !mail.is_archived && kept_until.is_none_or(|until| user.now < until);
    let links = |kinds: [(&'static str, bool); 3]| {
        kinds.into_iter().filter(|(_, exists)| *exists).map(|(kind, _)| {
            let label = user.say(&format!("portal-evidence-{kind}"));
            (kind, html! { a href={ "/mails/" (mail.exchange) "/evidence/" (kind) } { (label) } })
        })
    };
    let documents =
        links([("certificate", has_ended), ("posting-certificate", has_posting), ("opening", has_opening)]);
    let technical = links([("proof", has_ended), ("posting", has_posting), ("sealed", !mail.is_archived)]);
    html! {
        @if !has_ended { p.soft { (user.say("portal-evidence-later")) } }
        @if mail.is_archived { p.soft { (user.say("portal-archived")) } }
        ul.rows {
            @for (kind, link) in documents {
                li { div {
                    b { (link) }
                    p.hint {
                        (user.say(&format!("portal-evidence-{kind}-hint")))
                        @if let ("opening", Some(until)) = (kind, kept_until) {
                            " " (user.say_with("portal-kept-until", "time", user.texts.date(until)))
                        }
                    }
                } }
            }
            li { p.hint {
                (user.say("portal-technical"))
                @for (_, link) in technical {
                    " · " (link)
                }
            } }
        }
        @if let Some(url) = user.gateway().config.verification_page() {
            a.button.second href=(url) { (user.say("notify-verify-button")) }
        }
    }
}

pub(super) async fn download(
    Extension(user): Extension<User>,
    Path((id, kind)): Path<(String, String)>,
) -> Answer {
    let (mail, gateway, files) = (own(&user, &id).await?, user.gateway(), user.store().files());
    let delayed = |error: anyhow::Error| {
        tracing::warn!("cannot create a delivery certificate now: {error:#}");
        Failure::NotReady
    };
    let (content, media_type, extension) = match kind.as_str() {
        "posting" | "posting-certificate" if is_posting(&user, &mail).await? => {
            return Err(Failure::NotReady);
        }
        "certificate" => {
            (Box::pin(evidence::certificate(gateway, &mail)).await.map_err(delayed)?, PDF, "pdf")
        }
        "posting-certificate" => {
            let certificate =
                Box::pin(evidence::posting_certificate(gateway, &mail, true)).await.map_err(delayed)?;
            (certificate.map(|certificate| certificate.pdf.into()), PDF, "pdf")
        }
        "posting" => (user.store().posting(&mail.exchange).await?.map(Into::into), BINARY, "posting"),
        "proof" => (evidence::proof(gateway, &mail).await?, BINARY, "proof"),
        "opening" => (files.read(&mail.opening_file()).await?, BINARY, "opening"),
        "sealed" => (files.read(&mail.sealed_file()).await?, BINARY, "fairpost"),
        _ => return Err(Failure::NotFound),
    };
    let name = format!("{kind}-{}-{id:.8}.{extension}", user.local(mail.created).date());
    Ok(http_transfer::download(&user.headers, &name, media_type, content.ok_or(Failure::NotFound)?).await?)
}

pub(super) async fn remind(Extension(user): Extension<User>, Path(id): Path<String>) -> Answer {
    let mail = own(&user, &id).await?;
    let done = match requests::remind(user.store(), &mail, user.now).await? {
        Reminder::Queued => "reminded",
        Reminder::Ended => "late",
        Reminder::TooMany | Reminder::NotBefore(_) => "limit",
    };
    Ok(back_to(&mail, done))
}

pub(super) async fn dismiss(Extension(user): Extension<User>, Path(id): Path<String>) -> Answer {
    let mail = own(&user, &id).await?;
    user.store().dismiss(&mail.id).await?;
    Ok(back_to(&mail, ""))
}

pub(super) async fn confirm_withdrawal(Extension(user): Extension<User>, Path(id): Path<String>) -> Answer {
    let mail = own(&user, &id).await?;
    if mail.stage.is_end() {
        return Ok(back_to(&mail, "withdrawal"));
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
        ("label-to", readable(mail.recipient.as_str()).to_string()),
    ];
    let form = FormView { visit: user, fields, problems };
    let content = html! {
        p { (user.say("portal-withdraw-meaning")) }
        (layout::facts(user, &facts))
        form method="post" {
            label.check { input type="checkbox" name="notify" checked; (user.say("portal-withdraw-notify")) }
            (form.textarea("reason", 3, "portal-reason", Some("portal-reason-hint")))
            .actions {
                button.danger { (user.say("portal-withdraw")) }
                a.button.second href={ "/mails/" (mail.exchange) } { (user.say("portal-cancel")) }
            }
        }
    };
    layout::dialog(user, status, "portal-withdraw-title", &content)
}

pub(super) async fn withdraw(
    Extension(user): Extension<User>,
    Path(id): Path<String>,
    request: Request,
) -> Answer {
    let (fields, _) = form::read(request).await?;
    let mail = own(&user, &id).await?;
    let notice = fields.filled("notify").map(|_| display_line(fields.get("reason"), usize::MAX));
    if notice.as_ref().is_some_and(|reason| reason.chars().count() > MAX_REASON_CHARS) {
        let problem = ("reason".to_owned(), user.say_with("portal-too-long", "limit", MAX_REASON_CHARS));
        return Ok(withdrawal_page(&user, StatusCode::UNPROCESSABLE_ENTITY, &mail, &fields, &[problem]));
    }
    if !mail.stage.is_end() {
        requests::withdraw(user.store(), &mail, notice.as_deref()).await?;
    }
    Ok(back_to(&mail, "withdrawal"))
}
