//! The routes that create, save, list and discard drafts.
//!
//! A draft's id is in the form's URL from the start, so that every repetition of a request means the same draft.

use axum::Extension;
use axum::extract::{Path, Request};
use axum::http::StatusCode;
use axum::response::Response;
use fairpost::Timestamp;
use maud::html;

use super::form::{self, Problem};
use super::upload::Upload;
use super::visit::{Answer, Failure, User, redirect};
use super::{compose_page, layout, letter, send};
use crate::model::{display_line, random_id};
use crate::store::portal_drafts::{Draft, Progress, draft_file_name};

const MAX_DRAFTS: i64 = 50;

pub(super) async fn new(Extension(user): Extension<User>) -> Response {
    redirect(&user.link_with(&format!("/drafts/{}", random_id()), &[]))
}

/// The user's draft with this id; `None` if the id is still free.
async fn find(user: &User, id: &str) -> Result<Option<Draft>, Failure> {
    if id.len() != 32 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(Failure::NotFound);
    }
    match user.store().draft(id).await? {
        Some(draft) if draft.author != user.address => Err(Failure::NotFound),
        draft => Ok(draft),
    }
}

pub(super) async fn own(user: &User, id: &str) -> Result<Draft, Failure> {
    find(user, id).await?.ok_or(Failure::NotFound)
}

pub(super) fn is_editable(user: &User, draft: &Draft) -> bool {
    !draft.is_sent && draft.lease < user.now
}

fn blank(user: &User, id: String) -> Draft {
    Draft {
        id,
        author: user.address.clone(),
        changed: Timestamp::EPOCH,
        lease: Timestamp::EPOCH,
        is_sent: false,
        fields: letter::defaults(user),
        progress: Progress::default(),
    }
}

pub(super) async fn show(Extension(user): Extension<User>, Path(id): Path<String>) -> Answer {
    let draft = find(&user, &id).await?.unwrap_or_else(|| blank(&user, id));
    if !is_editable(&user, &draft) {
        return send::result(&user, &draft).await;
    }
    let is_as_tried = draft.progress.revision == draft.changed.millis();
    let problems = if is_as_tried { draft.progress.problems.as_slice() } else { &[] };
    Ok(compose_page::render(&user, StatusCode::OK, &draft, problems).await)
}

/// Saves the form. Whatever fails, the response has all that was typed.
pub(super) async fn save(
    Extension(user): Extension<User>,
    Path(id): Path<String>,
    request: Request,
) -> Answer {
    let (fields, upload) = form::read(request).await?;
    let mut draft = Draft { fields, ..blank(&user, id) };
    let (status, problem) = match Box::pin(store(&user, &mut draft, upload)).await {
        Ok(None) => {
            let stays = user.query.filled("remove").or(user.query.filled("stay")).is_some();
            return Ok(redirect(&format!(
                "/drafts/{}{}",
                draft.id,
                if stays { "?saved=1" } else { "/preview" }
            )));
        }
        Ok(Some(problem)) => (StatusCode::UNPROCESSABLE_ENTITY, problem),
        Err(Failure::NotFound) => return Err(Failure::NotFound),
        Err(Failure::Internal) => {
            (StatusCode::SERVICE_UNAVAILABLE, (String::new(), user.say("portal-unavailable")))
        }
        Err(_) => (StatusCode::BAD_REQUEST, ("files".to_owned(), user.say("portal-upload-failed"))),
    };
    Ok(compose_page::render(&user, status, &draft, &[problem]).await)
}

async fn store(user: &User, draft: &mut Draft, mut upload: Upload) -> Result<Option<Problem>, Failure> {
    let (store, stored) = (user.store(), find(user, &draft.id).await?);
    let is_unchanged = stored.as_ref().is_some_and(|stored| stored.fields == draft.fields);
    if !is_unchanged && !store.save_draft(draft, MAX_DRAFTS).await? {
        let problem = match stored {
            Some(_) => user.say("portal-already-sent"),
            None => user.say_with("portal-too-many-drafts", "limit", MAX_DRAFTS),
        };
        return Ok(Some((String::new(), problem)));
    }
    draft.progress = stored.map(|stored| stored.progress).unwrap_or_default();
    if let Some(file) = user.query.filled("remove") {
        store.remove_draft_file(draft, file).await?;
    }
    let saved = draft.fields.clone();
    let refusal = upload.attach(user, draft).await?;
    if draft.fields != saved {
        store.save_draft(draft, MAX_DRAFTS).await?;
    }
    Ok(refusal.map(|refusal| ("files".to_owned(), refusal)))
}

pub(super) async fn discard(Extension(user): Extension<User>, Path(id): Path<String>) -> Answer {
    match find(&user, &id).await? {
        Some(draft) if !user.store().discard_draft(&draft).await? => Ok(redirect(&format!("/drafts/{id}"))),
        _ => Ok(redirect("/drafts")),
    }
}

pub(super) async fn download(
    Extension(user): Extension<User>,
    Path((id, file)): Path<(String, String)>,
) -> Answer {
    let files = user.store().draft_files(&own(&user, &id).await?.id).await?;
    let file = files.into_iter().find(|known| known.id == file).ok_or(Failure::NotFound)?;
    let content = user.store().files().read(&draft_file_name(&file.id)).await?.ok_or(Failure::NotFound)?;
    Ok(crate::http_transfer::download(&user.headers, &file.name, "application/octet-stream", content).await?)
}

pub(super) async fn list(Extension(user): Extension<User>) -> Answer {
    let (drafts, title) = (user.store().drafts_of(&user.address).await?, user.say("portal-drafts"));
    let content = html! {
        .heading { h1 { (title) } a.button href="/new" { (user.say("portal-new")) } }
        .card {
            @if drafts.is_empty() { .empty { h2 { (user.say("portal-no-drafts")) } } }
            ul.rows {
                @for draft in &drafts {
                    li {
                        div {
                            a.strong href={ "/drafts/" (draft.id) } {
                                (layout::subject(&user, &display_line(draft.fields.get("subject"), 120)))
                            }
                            p.hint { (display_line(draft.fields.get("to"), 120)) }
                            p.hint { (user.texts.date(draft.changed)) }
                        }
                        form method="post" action={ "/drafts/" (draft.id) "/discard" } {
                            button.second { (user.say("portal-discard")) }
                        }
                    }
                }
            }
        }
        p.hint { (user.say("portal-drafts-kept")) }
    };
    Ok(layout::page(&user, StatusCode::OK, &title, &content))
}
