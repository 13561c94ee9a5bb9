//! Sends a draft.
//!
//! # Guarantees
//!
//! - Only the revision that was previewed is sent, and only one request gets the lease to send it.
//! - A retry skips the recipients who have their mail. After a crash it composes the same bytes with the same key,
//!   which [`PreparedMails`] recognizes (`tests::sending`).

use std::convert::Infallible;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, Request};
use axum::http::header::REFRESH;
use axum::http::{HeaderValue, StatusCode};
use fairpost::{Address, Span};
use maud::html;
use tokio::time::{sleep, timeout};

use super::draft_state::{self, sent_mails};
use super::form::{self, Problem};
use super::letter::Letter;
use super::replacement::{Choice, Replaceable, Replacements};
use super::visit::{Failure, PageResult, User, redirect};
use super::{deadline, layout, list, repeated_letters, replacement};
use crate::common::concurrently;
use crate::delivery::certify_mail::{CopySlots, PreparedMails, Preview, SubmittedMail};
use crate::storage::store::portal_drafts::Draft;

const LEASE_DURATION: Span = Span::from_seconds(60);
const RETRY_WINDOW: Span = Span::from_seconds(3600);
const LEASE_RENEWAL_INTERVAL: Duration = Duration::from_secs(15);
/// How long the request waits before it shows that sending continues.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn send(
    Extension(user): Extension<User>,
    Path(id): Path<String>,
    request: Request,
) -> PageResult {
    let (fields, _) = form::read(request).await?;
    let (draft, lease_expires_at) =
        (draft_state::find_owned(&user, &id).await?, fairpost::now().plus(LEASE_DURATION));
    if fields.get("revision") != draft.changed_at.millis().to_string() || draft.fields.is_mailing() {
        return Ok(redirect(&format!("/drafts/{id}/preview?changed=1")));
    }
    // A preview from an earlier day has not warned that the deadline is now short.
    if deadline::is_short(&user, &draft.fields) && fields.non_empty("short").is_none() {
        return Ok(redirect(&format!("/drafts/{id}/preview")));
    }
    if !draft_state::is_editable(&user, &draft) {
        return Ok(redirect(&format!("/drafts/{id}")));
    }
    let original = Box::pin(Replaceable::of(&user, &draft)).await?;
    let open_original = original.as_ref().and_then(Replaceable::open_exchange);
    let questions = Box::pin(repeated_letters::questions(&user, &draft, open_original)).await?;
    let choice = original.map_or(Some(Choice::Separate), |original| original.read_choice(&fields));
    let Some(choice) = choice.filter(|_| questions.are_confirmed(&fields)) else {
        return Ok(redirect(&format!("/drafts/{id}/preview?unsent=1")));
    };
    if user.store().lease_draft(&draft, lease_expires_at).await? {
        // The outcome is stored with the draft.
        let _ = timeout(
            RESPONSE_TIMEOUT,
            tokio::spawn(send_under_lease(user, Draft { lease_expires_at, ..draft }, choice)),
        )
        .await;
    }
    Ok(redirect(&format!("/drafts/{id}")))
}

async fn send_under_lease(user: User, mut draft: Draft, choice: Choice) -> Result<(), Failure> {
    let renewing = Box::pin(renew_lease(&user, draft.clone()));
    let outcome = tokio::select! {
        outcome = Box::pin(certify_all(&user, &mut draft, choice)) => outcome,
        never = renewing => match never {},
    };
    match outcome {
        Ok(problems) if problems.is_empty() => return Ok(user.store().close_draft(&draft.id).await?),
        Ok(problems) => draft.progress.problems = problems,
        Err(_) => {}
    }
    user.store().save_draft_progress(&draft).await?;
    Ok(user.store().release_draft(&draft.id).await?)
}

async fn renew_lease(user: &User, mut draft: Draft) -> Infallible {
    loop {
        sleep(LEASE_RENEWAL_INTERVAL).await;
        let until = fairpost::now().plus(LEASE_DURATION);
        if let Ok(true) = user.store().lease_draft(&draft, until).await {
            draft.lease_expires_at = until;
        }
    }
}

async fn certify_all(user: &User, draft: &mut Draft, choice: Choice) -> Result<Vec<Problem>, Failure> {
    // An edit long after a failed attempt makes a new letter, with a new date.
    if draft.changed_at.millis() > draft.progress.date + RETRY_WINDOW.millis() {
        draft.progress.date = 0;
    }
    draft.progress.revision = draft.changed_at.millis();
    // Stored in advance, so that the author sees this message if the process dies.
    draft.progress.problems = vec![(String::new(), user.translate("portal-interrupted"))];
    let letter = match Letter::read(user, draft).await? {
        Ok(letter) => letter,
        Err(problems) => return Ok(problems),
    };
    if draft.progress.date == 0 {
        draft.progress.date = user.now.millis();
    }
    user.store().save_draft_progress(draft).await?;
    // The first mail goes alone: if the scanner refuses the content, that stops the letter after one scan.
    let (first, others) = letter.recipients.split_at(letter.recipients.len().min(1));
    let slots =
        CopySlots::take(user.gateway(), others.len(), letter.files.iter().map(|file| file.size).sum());
    for group in first.chunks(1).chain(others.chunks(slots.count())) {
        let composing =
            concurrently::try_map(group, |(recipient, _)| compose(user, draft, &letter, recipient));
        let Some(submissions) = Box::pin(composing).await?.into_iter().collect::<Option<Vec<_>>>() else {
            return Ok(vec![("files".to_owned(), user.translate("portal-file-lost"))]);
        };
        let mut prepared = Box::pin(PreparedMails::new(user.gateway(), submissions)).await;
        let problem = Box::pin(commit_group(user, draft, &letter, group, &mut prepared, choice)).await;
        Box::pin(prepared.discard_rest()).await;
        if let Some(problem) = problem? {
            return Ok(vec![problem]);
        }
    }
    if draft.progress.original.is_some() {
        Box::pin(replacement::record(user, draft, choice)).await?;
        // Erase the original's personal details: the progress is kept after the draft's content is deleted.
        draft.progress.original = None;
        user.store().save_draft_progress(draft).await?;
    }
    Ok(Vec::new())
}

/// Sends the mails to these recipients up to the first that is rejected, and returns its problem.
async fn commit_group(
    user: &User,
    draft: &mut Draft,
    letter: &Letter,
    recipients: &[(Address, Preview)],
    prepared: &mut PreparedMails<'_>,
    choice: Choice,
) -> Result<Option<Problem>, Failure> {
    for (recipient, _) in recipients {
        match prepared.commit_next().await {
            Ok((mail, _)) => draft.progress.mails.push(mail.id),
            Err(rejection) => {
                if !rejection.is_temporary() {
                    // Nothing of this mail or a later one was sent, so another attempt can have its own date.
                    draft.progress.date = 0;
                }
                return Ok(Some(super::letter::explain_rejection(
                    user,
                    &letter.subject,
                    recipient,
                    &rejection,
                )));
            }
        }
        user.store().save_draft_progress(draft).await?;
        // Record the replacement now, since a later mail may fail. Mails to other addresses count as replacements only
        // once all are sent, since any of them may have the corrected address.
        let original = draft.progress.original.as_ref();
        if original.is_some_and(|original| original.recipient.eq_ignore_ascii_case(recipient.as_str())) {
            Box::pin(replacement::record(user, draft, choice)).await?;
        }
    }
    Ok(None)
}

/// `None` if an attachment is lost.
async fn compose(
    user: &User,
    draft: &Draft,
    letter: &Letter,
    recipient: &Address,
) -> anyhow::Result<Option<SubmittedMail>> {
    let Some(files) = letter.open_files(user).await? else { return Ok(None) };
    letter.submission(user, draft, recipient, files).await.map(Some)
}

/// The page of a draft that is being sent, or was.
pub(super) async fn result_page(user: &User, draft: &Draft) -> PageResult {
    if let Some(mailing) = &draft.progress.mailing {
        return Ok(redirect(&format!("/mailings/{mailing}")));
    }
    if !draft.is_sent {
        let mut page = layout::notice(user, StatusCode::ACCEPTED, "portal-status-sealed", "portal-sending");
        page.headers_mut().insert(REFRESH, HeaderValue::from_static("2"));
        return Ok(page);
    }
    let (mails, title) = (sent_mails(user, draft).await?, user.translate("portal-sent-mail"));
    if let [mail] = mails.as_slice() {
        return Ok(redirect(&format!("/mails/{}?done=sent", mail.exchange)));
    }
    let statuses = user.store().statuses(&mails).await?;
    let content = html! {
        .heading { h1 { (title) } a.button href="/new" { (user.translate("portal-new")) } }
        p.success role="status" { (user.translate("portal-done-sent")) }
        .card.flush { (list::table(user, &mails, &statuses, &Replacements::default())) }
    };
    Ok(layout::page(user, StatusCode::OK, &title, &content))
}
