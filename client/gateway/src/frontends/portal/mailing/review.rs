//! The review of a mailing: its columns, all its problems, each row's preview, and the button that starts it.
//!
//! Only the revision and the columns that the page has shown are sent.

use axum::Extension;
use axum::extract::{Path, Request};
use axum::http::StatusCode;
use axum::response::Response;
use fairpost_common::text::sanitized_line;
use maud::{Html, html};

use super::check::{DraftMailing, Findings};
use super::columns::Columns;
use super::confirmation::questions_at_start;
use super::plan::Plan;
use super::table::column_name;
use crate::common::idn::display_address;
use crate::frontends::portal::compose_page::{self, file_link};
use crate::frontends::portal::draft_state::{self, MAX_DRAFTS, Version};
use crate::frontends::portal::form::{self, FormView};
use crate::frontends::portal::questions::Questions;
use crate::frontends::portal::visit::{Failure, PageResult, User, link, redirect};
use crate::frontends::portal::{deadline, layout, mail, preview};
use crate::model::SecondFactor;
use crate::model::mailing::{Row, StoredFile};
use crate::storage::store::portal_drafts::Draft;

const PAGE_SIZE: usize = 50;

/// Loads the draft as a mailing. The inner error is the response if it can't be reviewed.
async fn open(user: &User, id: &str) -> Result<Result<(Draft, DraftMailing), Response>, Failure> {
    let draft = draft_state::find_owned(user, id).await?;
    if !draft_state::is_editable(user, &draft) || !draft.fields.is_mailing() {
        return Ok(Err(redirect(&format!("/drafts/{id}"))));
    }
    Ok(match DraftMailing::read(user, &draft).await? {
        Ok(draft_mailing) => Ok((draft, draft_mailing)),
        Err(problems) => {
            let status = StatusCode::UNPROCESSABLE_ENTITY;
            Err(compose_page::render(user, status, &draft, &Version::of(&draft), &problems).await)
        }
    })
}

pub(in crate::frontends::portal) async fn show(
    Extension(user): Extension<User>,
    Path(id): Path<String>,
) -> PageResult {
    let (draft, draft_mailing) = match Box::pin(open(&user, &id)).await? {
        Ok(opened) => opened,
        Err(page) => return Ok(page),
    };
    let mut findings = Box::pin(draft_mailing.check(&user, &draft.fields)).await?;
    Box::pin(super::doubts::add_warnings(&user, &draft, &draft_mailing, &mut findings)).await?;
    let questions = Box::pin(questions_at_start(&user, &draft_mailing)).await?;
    let path = format!("/drafts/{id}");
    let DraftMailing { mailing, letter, plan } = &draft_mailing;
    let needs_phone = matches!(letter.factor, Some(SecondFactor::Sms { .. }));
    let columns = html! { section.card { (columns(&user, plan, needs_phone)) } };
    // A wrongly assigned column causes long lists of problems, so the choice of columns is then shown above them.
    let are_columns_suspect = plan.row_errors.len().max(plan.unused_files.len()) > plan.table.rows.len() / 2;
    let title = user.translate("portal-review");
    let content = html! {
        .heading { h1 { (title) } }
        @if user.query.non_empty("changed").is_some() { p.alert role="alert" { (user.translate("portal-changed")) } }
        @for warning in &findings.warnings { p.warning { (warning) } }
        (super::table_file::render_notes(&user, &draft.fields))
        form.columns method="post" action={ (path) "/mailing" } autocomplete="off" {
            // The Enter key presses a form's first button.
            button.default formnovalidate tabindex="-1" aria-hidden="true" {}
            input type="hidden" name="revision" value=(draft.changed_at.millis());
            @if deadline::is_short(&user, &draft.fields) { input type="hidden" name="short" value="1"; }
            div {
                @if are_columns_suspect { (columns) }
                (problems(&user, plan, &findings, false))
                (files(&user, &path, "mailing-unusable", &plan.unusable_files))
                (files(&user, &path, "mailing-unused", &plan.unused_files))
                (preview::letter_card(&user, &path, &mailing.metadata.subject, &letter.text, &letter.files))
                @if !are_columns_suspect { (columns) }
            }
            section.card.side { (details(&user, &path, &draft_mailing, &findings, &questions)) }
            @if !plan.rows.is_empty() { section #letters .card.flush { (letters(&user, &path, &plan.rows)) } }
        }
    };
    let status = if findings.problems.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
    Ok(layout::page(&user, status, &title, &content))
}

/// The review's problems, for the form in which they are corrected.
pub(in crate::frontends::portal) async fn problems_for_form(
    user: &User,
    draft: &Draft,
) -> Result<Html, Failure> {
    let Ok(draft_mailing) = DraftMailing::read(user, draft).await? else { return Ok(html! {}) };
    let findings = Box::pin(draft_mailing.check(user, &draft.fields)).await?;
    Ok(problems(user, &draft_mailing.plan, &findings, true))
}

/// In the form, a row's number is a link that selects the row in the table.
fn problems(user: &User, plan: &Plan, findings: &Findings, is_in_form: bool) -> Html {
    let count = findings.problems.values().map(Vec::len).sum();
    html! {
        @if count > 0 {
            section.card.flush.findings.blocking {
                h2 { (user.texts.format_count("mailing-problems", count)) }
                ul.rows {
                    @for problem in findings.problems.get(&0).into_iter().flatten() { li { (problem) } }
                    @for line in &plan.table.rows {
                        @if let Some(problems) = findings.problems.get(&line.number) {
                            @let label = user.translate_with("mailing-row", "number", line.number);
                            li {
                                b {
                                    @if is_in_form { a href="#table" data-line=(line.source) { (label) } }
                                    @else { (label) }
                                }
                                div { @for problem in problems { div { (problem) } } p.hint { (line.excerpt()) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn files(user: &User, path: &str, title: &str, files: &[StoredFile]) -> Html {
    html! {
        @if !files.is_empty() {
            section.card.flush.findings.urgent {
                h2 { (user.translate(title)) }
                ul.rows {
                    @for file in files {
                        li {
                            (file_link(user, path, file))
                            button.link formnovalidate name="remove" value=(file.id) {
                                (user.translate("portal-remove"))
                            }
                        }
                    }
                }
            }
        }
    }
}

fn columns(user: &User, plan: &Plan, needs_phone: bool) -> Html {
    let table = &plan.table;
    let mut choices = vec![(String::new(), user.translate("mailing-no-column"))];
    choices.extend((0..table.width()).map(|column| {
        let heading = table.headings.get(column).map(String::as_str).filter(|heading| !heading.is_empty());
        let sample = heading.or_else(|| table.column(column).next()).unwrap_or_default();
        (column.to_string(), format!("{}: {}", column_name(column), sanitized_line(sample, 40)))
    }));
    let ambiguous_fields: Vec<_> =
        plan.ambiguous_roles.iter().map(|(role, _)| ((*role).to_owned(), String::new())).collect();
    let mut choices_with_prompt = choices.clone();
    choices_with_prompt.splice(..1, [(String::new(), user.translate("portal-choose"))]);
    let form = FormView { context: user, fields: &plan.columns.fields(), problems: &ambiguous_fields };
    html! {
        h2 { (user.translate("mailing-columns")) }
        .roles {
            @for (role, label, _) in plan.columns.roles() {
                @if role != "phone" || needs_phone {
                    (form.select(
                        role,
                        label,
                        None,
                        if form.problem(role).is_some() { &choices_with_prompt } else { &choices },
                    ))
                }
            }
        }
        @if !table.skipped_lines.is_empty() {
            p.skipped.hint {
                (user.translate("mailing-skipped"))
                @for line in &table.skipped_lines {
                    br; b { (user.translate_with("mailing-row", "number", line.number)) } " " (line.excerpt())
                }
            }
        }
        .actions { button.second formnovalidate { (user.translate("mailing-apply")) } }
    }
}

fn details(
    user: &User,
    path: &str,
    draft_mailing: &DraftMailing,
    findings: &Findings,
    questions: &Questions,
) -> Html {
    let DraftMailing { mailing, letter, plan } = draft_mailing;
    let common_file_names: Vec<_> = letter.files.iter().map(|file| file.name.as_str()).collect();
    let mut facts = vec![
        ("label-from", display_address(mailing.sender.as_str())),
        ("portal-subject", mailing.metadata.subject.clone()),
        ("mailing-common-files", common_file_names.join("\n")),
    ];
    if let Some(preview) = &findings.preview {
        for (label, value) in mail::labelled_options(user, user.now, preview.expires, &preview.options) {
            // The preview's reference and mobile number are only the first row's, so leave them out.
            match label {
                "portal-reference" => {}
                "portal-factor" if plan.columns.phone.is_some() => {
                    facts.push((label, user.translate("portal-factor-sms")))
                }
                _ => facts.push((label, value)),
            }
        }
    }
    let is_ready = findings.problems.is_empty();
    let flag = |is_set| if is_set { "1" } else { "" };
    let form_url =
        link(path, &[("waive", flag(findings.needs_card_or_factor_choice)), ("problems", flag(!is_ready))]);
    html! {
        h2 { (user.translate("portal-details")) }
        (layout::definition_list(user, &facts))
        .questions { @if is_ready { (questions.render_with_checkbox(user)) } @else { (questions.render(user)) } }
        .actions {
            @if is_ready { button name="send" value="1" { (user.texts.format_count("mailing-send", plan.rows.len())) } }
            a.button.second[is_ready] href={ (form_url) @if !is_ready { "#problems" } } {
                (user.translate("portal-edit"))
            }
        }
    }
}

fn letters(user: &User, path: &str, rows: &[Row]) -> Html {
    let visible_count = if user.query.non_empty("all").is_some() { rows.len() } else { PAGE_SIZE };
    html! {
        h2.inset { (user.texts.format_count("mailing-letter-count", rows.len())) }
        table.letters {
            thead { tr {
                @for label in ["portal-recipient", "portal-reference", "mailing-files", "mailing-preview"] {
                    th { (user.translate(label)) }
                }
            } }
            tbody {
                @for Row { number, recipient, content } in rows.iter().take(visible_count) {
                    tr {
                        td {
                            b { (display_address(recipient.as_str())) }
                            p.hint { bdi { (content.name) } " " (content.phone) }
                        }
                        td { (content.reference) }
                        td { @for file in &content.files { div { bdi { (file.name) } } } }
                        td data-label=(user.translate("mailing-preview")) {
                            a href={ (path) "/mailing/" (number) } {
                                (user.translate_with("mailing-row", "number", number))
                            }
                        }
                    }
                }
            }
        }
        p.pages { @if visible_count < rows.len() { a href="?all=1#letters" { (user.translate("portal-show-all")) } } }
    }
}

/// Changes the columns, removes a file, or starts the mailing.
pub(in crate::frontends::portal) async fn submit(
    Extension(user): Extension<User>,
    Path(id): Path<String>,
    request: Request,
) -> PageResult {
    let (fields, _) = form::read(request).await?;
    let (mut draft, draft_mailing) = match Box::pin(open(&user, &id)).await? {
        Ok(opened) => opened,
        Err(page) => return Ok(page),
    };
    let DraftMailing { mailing, letter, plan } = &draft_mailing;
    let store = user.store();
    let redirect_to_review =
        |is_changed| redirect(&format!("/drafts/{id}/mailing{}", if is_changed { "?changed=1" } else { "" }));
    if fields.get("revision") != draft.changed_at.millis().to_string() {
        return Ok(redirect_to_review(true));
    }
    if let Some(file) = fields.non_empty("remove") {
        store.remove_draft_file(&draft, file).await?;
        return Ok(redirect_to_review(false));
    }
    let columns = Columns::from_fields(&fields);
    let is_sending = fields.non_empty("send").is_some();
    if fields.0.contains_key("address") && columns != plan.columns {
        draft.fields.0.insert("columns".to_owned(), columns.encode(&plan.table));
        return Ok(redirect_to_review(!store.save_draft(&draft, MAX_DRAFTS).await? || is_sending));
    }
    // A review page from an earlier day has not warned that the deadline is now short.
    let lacks_deadline_warning =
        deadline::is_short(&user, &draft.fields) && fields.non_empty("short").is_none();
    if !is_sending
        || lacks_deadline_warning
        || !Box::pin(draft_mailing.check(&user, &draft.fields)).await?.problems.is_empty()
        || !Box::pin(questions_at_start(&user, &draft_mailing)).await?.are_confirmed(&fields)
    {
        return Ok(redirect_to_review(false));
    }
    if !store.start_mailing(&draft, mailing, letter, &plan.rows).await? {
        return Ok(redirect_to_review(true));
    }
    tracing::info!(user = %user.address, mailing = mailing.id.as_str(), rows = plan.rows.len(), "started a mailing");
    Ok(redirect(&format!("/mailings/{}", mailing.id)))
}

pub(in crate::frontends::portal) async fn row(
    Extension(user): Extension<User>,
    Path((id, number)): Path<(String, String)>,
) -> PageResult {
    let (_, draft_mailing) = match Box::pin(open(&user, &id)).await? {
        Ok(opened) => opened,
        Err(page) => return Ok(page),
    };
    let DraftMailing { mailing, letter, plan } = &draft_mailing;
    let path = format!("/drafts/{id}");
    let row = plan.rows.iter().find(|row| row.number.to_string() == number).ok_or(Failure::NotFound)?;
    let Ok(row_preview) = Box::pin(draft_mailing.preview(&user, row)).await else {
        return Ok(redirect(&format!("{path}/mailing")));
    };
    let mut facts = vec![
        ("label-from", display_address(mailing.sender.as_str())),
        ("label-to", display_address(row.recipient.as_str())),
        ("portal-recipient-name", row.content.name.clone()),
    ];
    facts.extend(mail::labelled_options(&user, user.now, row_preview.expires, &row_preview.options));
    let files = [row.content.files.as_slice(), &letter.files].concat();
    let neighbours = [
        ("mailing-previous", plan.rows.iter().rfind(|other| other.number < row.number)),
        ("mailing-next", plan.rows.iter().find(|other| other.number > row.number)),
    ];
    let title = user.translate_with("mailing-preview-title", "number", row.number);
    let content = html! {
        .heading {
            h1 { (title) }
            @for (label, other) in neighbours {
                @if let Some(other) = other {
                    a.button.second href={ (path) "/mailing/" (other.number) } { (user.translate(label)) }
                }
            }
            a.button href={ (path) "/mailing" } { (user.translate("mailing-back")) }
        }
        .columns {
            section.card.side {
                h2 { (user.translate("portal-details")) }
                (layout::definition_list(&user, &facts))
                dl {
                    @if !row.content.files.is_empty() { dt { (user.translate("mailing-files")) } }
                    @for file in &row.content.files { dd { (file_link(&user, &path, file)) } }
                }
            }
            (preview::letter_card(&user, &path, &mailing.metadata.subject, &letter.text, &files))
            section.card {
                (preview::invitation(&user, &mailing.sender, &letter.language, &row.recipient, &row_preview))
            }
        }
    };
    Ok(layout::page(&user, StatusCode::OK, &title, &content))
}
