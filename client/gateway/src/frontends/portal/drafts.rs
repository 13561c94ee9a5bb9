//! The routes that create, save, list and discard drafts.
//!
//! A draft's id is in the form's URL from the start, so that every repetition of a request means the same draft.
//! A form names the version that it was filled in from, and replaces no other one (`tests::stale_pages`).

use axum::Extension;
use axum::extract::{Path, Request};
use axum::http::StatusCode;
use fairpost::Timestamp;
use fairpost_common::text::sanitized_line;
use maud::html;

use super::draft_state::{MAX_DRAFTS, Version, find, find_owned, is_editable};
use super::form::{self, Problem};
use super::letter::blank_draft;
use super::mailing::review::problems_for_form;
use super::upload::Upload;
use super::visit::{Failure, PageResult, User, redirect};
use super::{compose_page, layout, send};
use crate::frontends::http_transfer;
use crate::model::random_id;
use crate::storage::store::portal_drafts::Draft;

pub(super) async fn new(Extension(user): Extension<User>) -> PageResult {
    user.require_sender()?;
    Ok(redirect(&user.link_with_query(&format!("/drafts/{}", random_id()), &[])))
}

pub(super) async fn show(Extension(user): Extension<User>, Path(id): Path<String>) -> PageResult {
    let stored_draft = find(&user, &id).await?;
    let version = stored_draft.as_ref().map(Version::of).unwrap_or_default();
    let draft = stored_draft.unwrap_or_else(|| {
        let mut draft = blank_draft(&user, id);
        if user.query.is_mailing() {
            draft.fields.0.insert("mailing".to_owned(), "1".to_owned());
        }
        draft
    });
    if !is_editable(&user, &draft) {
        return send::result_page(&user, &draft).await;
    }
    let is_unchanged_since_attempt = draft.progress.revision == draft.changed_at.millis();
    let problems = if is_unchanged_since_attempt { draft.progress.problems.as_slice() } else { &[] };
    let row_problems = match user.query.non_empty("problems").filter(|_| draft.fields.is_mailing()) {
        Some(_) => Some(Box::pin(problems_for_form(&user, &draft)).await?),
        None => None,
    };
    Ok(compose_page::render_with_row_problems(
        &user,
        StatusCode::OK,
        &draft,
        &version,
        problems,
        row_problems,
    )
    .await)
}

/// Saves the form. Whatever fails, the response has all that was typed.
pub(super) async fn save(
    Extension(user): Extension<User>,
    Path(id): Path<String>,
    request: Request,
) -> PageResult {
    let (mut fields, upload) = form::read(request).await?;
    let (base_digest, digest_to_overwrite) = (fields.0.remove("revision"), fields.0.remove("replace"));
    let mut version = Version {
        base_digest: digest_to_overwrite.or(base_digest).unwrap_or_default(),
        conflicting_digest: None,
    };
    let (mut draft, has_files) = (Draft { fields, ..blank_draft(&user, id) }, upload.has_more_files());
    let (status, problem) = match Box::pin(store_form(&user, &mut draft, &mut version, upload)).await {
        // No redirect for the autosave script: it could lead to a newer version, which the page has never shown.
        Ok(None) if user.query.non_empty("script").is_some() => {
            return Ok(compose_page::render(&user, StatusCode::OK, &draft, &version, &[]).await);
        }
        Ok(None) => {
            let stays_on_form = user.query.non_empty("remove").or(user.query.non_empty("stay")).is_some();
            return Ok(redirect(&format!(
                "/drafts/{}{}",
                draft.id,
                if stays_on_form { "?saved=1" } else { "/preview" }
            )));
        }
        Ok(Some((field, problem))) if version.conflicting_digest.is_some() => {
            let files = if has_files { user.translate("portal-attach-again") } else { String::new() };
            (StatusCode::CONFLICT, (field, format!("{problem} {files}")))
        }
        Ok(Some(problem)) => (StatusCode::UNPROCESSABLE_ENTITY, problem),
        Err(Failure::NotFound) => return Err(Failure::NotFound),
        Err(Failure::Internal) => {
            (StatusCode::SERVICE_UNAVAILABLE, (String::new(), user.translate("portal-unavailable")))
        }
        Err(_) => (StatusCode::BAD_REQUEST, ("files".to_owned(), user.translate("portal-upload-failed"))),
    };
    Ok(compose_page::render(&user, status, &draft, &version, &[problem]).await)
}

async fn store_form(
    user: &User,
    draft: &mut Draft,
    version: &mut Version,
    mut upload: Upload,
) -> Result<Option<Problem>, Failure> {
    if let Some(problem) = store_fields(user, draft, version).await? {
        return Ok(Some((String::new(), problem)));
    }
    match user.query.non_empty("remove") {
        Some("personal") => user.store().remove_per_recipient_files(draft).await?,
        Some(file) => user.store().remove_draft_file(draft, file).await?,
        None => {}
    }
    let saved_fields = draft.fields.clone();
    let refusal = upload.attach(user, draft).await?;
    if draft.fields != saved_fields
        && let Some(problem) = store_fields(user, draft, version).await?
    {
        return Ok(Some((String::new(), problem)));
    }
    Ok(refusal.map(|refusal| (upload.last_file_field.to_owned(), refusal)))
}

/// Stores the fields and advances `version`, or says why not.
async fn store_fields(
    user: &User,
    draft: &mut Draft,
    version: &mut Version,
) -> Result<Option<String>, Failure> {
    let form_version = Version::of(draft);
    let mut last_tried_revision = None;
    // The loop repeats if saving fails. If the stored revision is then the same, the cause was no concurrent change.
    loop {
        let stored = find(user, &draft.id).await?;
        if !user.may_send() {
            return Ok(Some(user.translate("portal-bad-sender")));
        }
        draft.changed_at = stored.as_ref().map_or(Timestamp::EPOCH, |stored| stored.changed_at);
        let was_save_refused = last_tried_revision.replace(draft.changed_at) == Some(draft.changed_at);
        if let Some(stored) = stored {
            let stored_digest = Version::of(&stored).base_digest;
            draft.progress = stored.progress.clone();
            if stored_digest == form_version.base_digest {
                break;
            }
            if was_save_refused || !is_editable(user, &stored) {
                return Ok(Some(user.translate("portal-already-sent")));
            }
            if stored_digest != version.base_digest {
                version.conflicting_digest = Some(stored_digest);
                return Ok(Some(user.translate("portal-conflict")));
            }
        } else if !version.base_digest.is_empty() {
            version.conflicting_digest = Some(String::new());
            return Ok(Some(user.translate("portal-draft-deleted")));
        } else if was_save_refused {
            return Ok(Some(user.translate_with("portal-too-many-drafts", "limit", MAX_DRAFTS)));
        }
        if user.store().save_draft(draft, MAX_DRAFTS).await? {
            break;
        }
    }
    *version = form_version;
    Ok(None)
}

pub(super) async fn confirm_discard(Extension(user): Extension<User>, Path(id): Path<String>) -> PageResult {
    let Some(draft) = find(&user, &id).await?.filter(|draft| !draft.is_sent) else {
        return Ok(redirect("/drafts"));
    };
    let facts = [
        ("portal-subject", layout::subject(&user, &sanitized_line(draft.fields.get("subject"), 120))),
        ("label-to", sanitized_line(draft.fields.get("to"), 120)),
    ];
    let content = html! {
        p { (user.translate("portal-discard-meaning")) }
        (layout::definition_list(&user, &facts))
        form.actions method="post" action={ "/drafts/" (id) "/discard?seen=" (draft.changed_at.millis()) } {
            button.danger { (user.translate("portal-discard")) }
            a.button.second href="/drafts" { (user.translate("portal-cancel")) }
        }
    };
    Ok(layout::dialog(&user, StatusCode::OK, "portal-discard-title", &content))
}

pub(super) async fn discard(Extension(user): Extension<User>, Path(id): Path<String>) -> PageResult {
    let is_newer = |draft: &Draft| {
        user.query
            .non_empty("seen")
            .is_some_and(|page_revision| page_revision != draft.changed_at.millis().to_string())
    };
    match find(&user, &id).await? {
        Some(draft) if is_newer(&draft) && !draft.is_sent => Ok(redirect("/drafts?changed=1")),
        Some(draft) if !user.store().discard_draft(&draft).await? => Ok(redirect(&format!("/drafts/{id}"))),
        _ => Ok(redirect("/drafts")),
    }
}

pub(super) async fn download(
    Extension(user): Extension<User>,
    Path((id, file)): Path<(String, String)>,
) -> PageResult {
    let files = user.store().draft_files(&find_owned(&user, &id).await?.id).await?;
    let per_recipient_files = user.store().per_recipient_files(&id).await?;
    let file = files
        .into_iter()
        .chain(per_recipient_files)
        .find(|stored| stored.id == file)
        .ok_or(Failure::NotFound)?;
    let content = user.store().read_draft_file(&file.id).await?.ok_or(Failure::NotFound)?;
    let (name, is_pdf) = (&file.name, compose_page::is_pdf(&file));
    let media_type = if is_pdf { "application/pdf" } else { "application/octet-stream" };
    let mut response = http_transfer::download(&user.headers, name, media_type, content).await?;
    if is_pdf {
        http_transfer::show_in_browser(&mut response);
    }
    Ok(response)
}

pub(super) async fn list(Extension(user): Extension<User>) -> PageResult {
    let (drafts, title) = (user.store().drafts_of(&user.address).await?, user.translate("portal-drafts"));
    let content = html! {
        .heading { h1 { (title) } a.button href="/new" { (user.translate("portal-new")) } }
        @if user.query.non_empty("changed").is_some() { p.alert role="alert" { (user.translate("portal-outdated")) } }
        .card {
            @if drafts.is_empty() { .empty { h2 { (user.translate("portal-no-drafts")) } } }
            ul.rows {
                @for draft in &drafts {
                    li {
                        div {
                            a.strong href={ "/drafts/" (draft.id) } {
                                (layout::subject(&user, &sanitized_line(draft.fields.get("subject"), 120)))
                            }
                            @if draft.fields.is_mailing() { p.hint { (user.translate("mailing-draft")) } }
                            p.hint { (sanitized_line(draft.fields.get("to"), 120)) }
                            p.hint { (user.texts.date(draft.changed_at)) }
                        }
                        a.button.second href={ "/drafts/" (draft.id) "/discard" } { (user.translate("portal-discard")) }
                    }
                }
            }
        }
        p.hint { (user.translate("portal-drafts-kept")) }
    };
    Ok(layout::page(&user, StatusCode::OK, &title, &content))
}
