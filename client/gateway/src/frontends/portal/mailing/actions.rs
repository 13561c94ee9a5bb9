//! Stops or resumes a mailing, and acts on all its open or failed mails. Each request can be repeated.

use axum::Extension;
use axum::extract::{Path, Request};
use axum::http::StatusCode;
use axum::response::Response;
use fairpost_common::text::sanitized_line;
use futures::future::try_join_all;
use maud::html;

use super::access::VisibleMailing;
use super::confirmation::{questions_about_repeated_rows, repeated_rows};
use crate::delivery::queue::requests::{self, MAX_REASON_CHARS, Reminder};
use crate::frontends::portal::form::{self, FormView, Problem};
use crate::frontends::portal::questions::Questions;
use crate::frontends::portal::visit::{Failure, PageResult, User, redirect};
use crate::frontends::portal::{layout, mail};
use crate::model::mailing::{RowProgress, RowState};
use crate::model::{Mail, MailingId};
use crate::storage::store::portal_drafts::Fields;
use crate::storage::store::staff_actions::StaffAction;

/// Enough mails to share a database commit, and few enough to leave connections to other requests.
const CONCURRENT_MAILS: usize = 8;

async fn stop_rows(
    user: &User,
    visible_mailing: &VisibleMailing,
    withdrawal_reason: Option<&str>,
) -> Result<(), Failure> {
    tracing::info!(user = %user.address, mailing = visible_mailing.mailing.id.as_str(), "a user of the portal stops a mailing");
    let numbers: Vec<_> = visible_mailing.rows.iter().map(|row| row.number).collect();
    Ok(Box::pin(user.store().stop_rows(&visible_mailing.mailing, &numbers, &user.address, withdrawal_reason))
        .await?)
}

async fn mails(user: &User, rows: &[RowProgress]) -> Result<Vec<Mail>, Failure> {
    let ids: Vec<_> = rows.iter().filter_map(|row| row.mail.as_ref()).collect();
    Ok(user.store().mails_by_id(&ids).await?)
}

pub(in crate::frontends::portal) async fn stop(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    let visible_mailing = VisibleMailing::open(&user, &id).await?;
    if visible_mailing.count_rows(RowState::awaits_invitation) > 0 {
        stop_rows(&user, &visible_mailing, None).await?;
    }
    Ok(redirect(&visible_mailing.path()))
}

/// Continues sending. If other letters have gone to the same people meanwhile, it asks first.
pub(in crate::frontends::portal) async fn resume(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
    request: Request,
) -> PageResult {
    let (fields, _) = form::read(request).await?;
    let visible_mailing = VisibleMailing::open(&user, &id).await?;
    let started_at = visible_mailing.mailing.started_at;
    if visible_mailing.resumable_count(&user) == 0
        || user.query.get("seen") != started_at.millis().to_string()
    {
        return Ok(redirect(&visible_mailing.path()));
    }
    let numbers: Vec<_> = visible_mailing.resumable_rows().map(|row| row.number).collect();
    let rows: Vec<_> =
        user.store().mailing_rows(&id, &numbers).await?.into_iter().map(|(row, _)| row).collect();
    let mut skipped_rows = Box::pin(repeated_rows(&user, &visible_mailing.mailing, &rows)).await?;
    let questions = questions_about_repeated_rows(&user, &skipped_rows);
    if fields.non_empty("others").is_none() {
        if !questions.are_confirmed(&fields) {
            return Ok(resumption_page(&user, &visible_mailing, &questions, rows.len() - skipped_rows.len()));
        }
        skipped_rows.clear();
    }
    // A held letter that has been replaced stays held.
    skipped_rows
        .extend(visible_mailing.rows.iter().filter(|row| row.original.is_some()).map(|row| row.number));
    user.store().resume_mailing(&id, started_at, skipped_rows).await?;
    Ok(redirect(&visible_mailing.path()))
}

fn resumption_page(
    user: &User,
    visible_mailing: &VisibleMailing,
    questions: &Questions,
    other_count: usize,
) -> Response {
    let content = html! {
        form method="post" {
            (questions.render_with_checkbox(user))
            .actions {
                @if other_count > 0 {
                    button formnovalidate name="others" value="1" {
                        (user.translate_with("mailing-send-others", "count", other_count))
                    }
                }
                button.second { (user.texts.format_count("mailing-send", visible_mailing.resumable_count(user))) }
                a.button.second href=(visible_mailing.path()) { (user.translate("portal-cancel")) }
            }
        }
    };
    layout::dialog(user, StatusCode::OK, "mailing-resume-title", &content)
}

pub(in crate::frontends::portal) async fn remind(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    let visible_mailing = VisibleMailing::open(&user, &id).await?;
    let open_rows = visible_mailing.rows_where(RowState::is_invited);
    let mut reminded_count = 0;
    for rows in open_rows.chunks(CONCURRENT_MAILS) {
        let reminders = mails(&user, rows).await?.into_iter().map(|mail| remind_one(&user, mail));
        reminded_count += try_join_all(reminders).await?.into_iter().filter(|is_queued| *is_queued).count();
    }
    Ok(redirect(&format!(
        "{}?reminded={reminded_count}&spared={}",
        visible_mailing.path(),
        open_rows.len() - reminded_count
    )))
}

/// Marks those failed rows as handled whose letters were downloaded for printing. An outdated page marks none.
pub(in crate::frontends::portal) async fn dismiss(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    let visible_mailing = VisibleMailing::open(&user, &id).await?;
    // `open` is the page's count of unhandled rows, which a page of 0.5.0 lacks. It keeps a second click from
    // dismissing rows that the first has left. `seen` is the page's count of failed rows.
    let is_repeated = user
        .query
        .get("open")
        .parse()
        .is_ok_and(|open: usize| open != visible_mailing.unhandled_rows().len());
    if is_repeated
        || user.query.get("seen") != visible_mailing.count_rows(RowState::needs_paper_letter).to_string()
    {
        return Ok(redirect(&format!("{}?done=outdated", visible_mailing.path())));
    }
    let (downloaded, others): (Vec<_>, Vec<_>) =
        visible_mailing.unhandled_rows().into_iter().partition(|row| row.is_downloaded);
    let query = match (downloaded.is_empty(), others.is_empty()) {
        (_, true) => "",
        (true, false) => "?done=undownloaded",
        (false, false) => "?done=partly",
    };
    for rows in downloaded.chunks(CONCURRENT_MAILS) {
        for mail in mails(&user, rows).await? {
            mail::record_action(&user, &mail, StaffAction::Dismiss).await?;
            user.store().dismiss(&mail.id).await?;
        }
    }
    Ok(redirect(&format!("{}{query}", visible_mailing.path())))
}

async fn remind_one(user: &User, mail: Mail) -> Result<bool, Failure> {
    let is_queued = matches!(requests::remind(user.store(), &mail, user.now).await?, Reminder::Queued);
    if is_queued {
        mail::record_action(user, &mail, StaffAction::Remind).await?;
    }
    Ok(is_queued)
}

pub(in crate::frontends::portal) async fn confirm_withdrawal(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    Ok(withdrawal_page(&user, &VisibleMailing::open(&user, &id).await?, &Fields::default(), &[]))
}

fn withdrawal_page(
    user: &User,
    visible_mailing: &VisibleMailing,
    fields: &Fields,
    problems: &[Problem],
) -> Response {
    let letters = |count| {
        if count > 0 { user.texts.format_count("mailing-letter-count", count) } else { String::new() }
    };
    let facts = [
        ("portal-subject", visible_mailing.mailing.metadata.subject.clone()),
        (
            "portal-status-sent",
            letters(visible_mailing.count_rows(|state| state.is_open() && !state.awaits_invitation())),
        ),
        (
            "outcome-not-sent",
            letters(
                visible_mailing
                    .count_rows(|state| state.awaits_invitation() || visible_mailing.can_resume(state)),
            ),
        ),
    ];
    let form = FormView { context: user, fields, problems };
    let content = html! {
        p { (user.translate("mailing-withdraw-meaning")) }
        (layout::definition_list(user, &facts))
        @if visible_mailing.rows.iter().any(|row| row.mail.is_none()) {
            p.warning { (user.translate("mailing-withdraw-unsigned")) }
        }
        form method="post" {
            label.check { input type="checkbox" name="notify" checked; (user.translate("mailing-withdraw-notify")) }
            (form.textarea("reason", 3, "portal-reason", Some("portal-reason-hint")))
            .actions {
                button.danger { (user.translate("mailing-withdraw")) }
                a.button.second href=(visible_mailing.path()) { (user.translate("portal-cancel")) }
            }
        }
    };
    let status = if problems.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
    layout::dialog(user, status, "mailing-withdraw-title", &content)
}

pub(in crate::frontends::portal) async fn withdraw(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
    request: Request,
) -> PageResult {
    let (fields, _) = form::read(request).await?;
    let visible_mailing = VisibleMailing::open(&user, &id).await?;
    let reason = sanitized_line(fields.get("reason"), usize::MAX);
    let notice = fields.non_empty("notify").map(|_| reason.as_str());
    if reason.chars().count() > MAX_REASON_CHARS {
        let problem =
            ("reason".to_owned(), user.translate_with("portal-too-long", "limit", MAX_REASON_CHARS));
        return Ok(withdrawal_page(&user, &visible_mailing, &fields, &[problem]));
    }
    if visible_mailing.can_be_withdrawn() {
        stop_rows(&user, &visible_mailing, Some(&reason)).await?;
    }
    // Reload: only once the mailing is stopped are all its mails known.
    let visible_mailing = VisibleMailing::open(&user, &id).await?;
    for ids in visible_mailing.undecided_mails().chunks(CONCURRENT_MAILS) {
        let mails = user.store().mails_by_id(ids).await?;
        try_join_all(mails.into_iter().map(|mail| withdraw_one(&user, mail, notice))).await?;
    }
    Ok(redirect(&format!("{}?done=withdrawal", visible_mailing.path())))
}

async fn withdraw_one(user: &User, mail: Mail, notice: Option<&str>) -> Result<(), Failure> {
    if !mail.stage.is_end() {
        mail::record_action(user, &mail, StaffAction::Withdraw).await?;
        requests::withdraw(user.store(), &mail, notice).await?;
    }
    Ok(())
}
