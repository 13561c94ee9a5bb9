//! The form in which a mail is written.

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};

use super::draft_state::{self, Version};
use super::form::{FormView, Problem};
use super::mailing::compose::recipients_section;
use super::mailing::personal_files::PerRecipientFiles;
use super::upload::UploadAllowance;
use super::visit::User;
use super::{deadline, layout, letter, send_again};
use crate::storage::store::portal_drafts::{Draft, DraftFile};

/// Works without the database too, since this page may hold the only copy of the text.
pub(super) async fn render(
    user: &User,
    status: StatusCode,
    draft: &Draft,
    version: &Version,
    problems: &[Problem],
) -> Response {
    render_with_row_problems(user, status, draft, version, problems, None).await
}

/// `row_problems` is what a mailing's review has found, which is shown above the table.
pub(super) async fn render_with_row_problems(
    user: &User,
    status: StatusCode,
    draft: &Draft,
    version: &Version,
    problems: &[Problem],
    row_problems: Option<Html>,
) -> Response {
    let is_mailing = draft.fields.is_mailing();
    let stored_draft = draft_state::find_owned(user, &draft.id).await;
    let files = match &stored_draft {
        Ok(stored_draft) => user.store().draft_files(&stored_draft.id).await.unwrap_or_default(),
        Err(_) => Vec::new(),
    };
    let per_recipient_files = match &stored_draft {
        Ok(stored_draft) if is_mailing => PerRecipientFiles::of(user, stored_draft).await.unwrap_or_default(),
        _ => PerRecipientFiles::default(),
    };
    let allowance = UploadAllowance::of(user, &files)
        .await
        .unwrap_or_else(|_| UploadAllowance::by_mail_size_limit(user, &files));
    let sent_mails = draft_state::sent_mails(user, draft).await.unwrap_or_default();
    let form = FormView { context: user, fields: &draft.fields, problems };
    let title = user.translate(if is_mailing { "mailing-new" } else { "portal-new" });
    let path = format!("/drafts/{}", draft.id);
    let senders: Vec<_> =
        user.mailboxes.iter().map(|mailbox| (mailbox.to_string(), mailbox.to_string())).collect();
    let sender = user.mailbox(draft.fields.get("from")).unwrap_or(&user.address);
    let name_hint =
        letter::firm_name(user, sender).map(|name| user.translate_with("portal-name-hint", "name", name));
    let text_hint = if is_mailing { "mailing-text-hint" } else { "portal-text-hint" };
    let content = html! {
        .heading { h1 { (title) } }
        (form.problem_summary())
        (draft_state::partly_sent_notice(user, &sent_mails))
        @for warning in send_again::warnings(user, &draft.fields) { p.warning { (warning) } }
        // The Enter key presses a form's first button.
        button.default form="compose" tabindex="-1" aria-hidden="true" {}
        @if let Some(newer) = &version.conflicting_digest {
            p #conflict .actions {
                @if !newer.is_empty() {
                    a.button.second href=(path) target="_blank" { (user.translate("portal-conflict-show")) }
                }
                button.second form="compose" formaction={ (path) "?stay=1" } name="replace" value=(newer) {
                    (user.translate(if newer.is_empty() { "portal-draft-restore" } else { "portal-conflict-replace" }))
                }
            }
        }
        // Autocomplete is off: the browser's Back button would put old text into a form that has the current version.
        form #compose .columns method="post" action=(path) enctype="multipart/form-data" autocomplete="off"
            data-saved=(user.translate("portal-saved")) data-offline=(user.translate("portal-offline"))
            data-failed=(user.translate("portal-upload-failed")) data-folder=(user.translate("portal-upload-folder")) {
            input #revision type="hidden" name="revision" value=(version.base_digest);
            @for (name, _) in send_again::OMISSION_FIELDS { (form.hidden(name)) }
            (form.hidden(send_again::ORIGINAL_RECIPIENT_FIELD))
            section.card {
                .pair {
                    (form.select("from", "label-from", None, &senders))
                    (form.input_with_hint_text("sender_name", "text", "portal-name", name_hint))
                }
                @if !is_mailing { (form.textarea("to", 2, "label-to", Some("portal-to-hint"))) }
                (form.input("subject", "text", "portal-subject", None))
                (form.textarea("text", 10, "portal-text", Some(text_hint)))
            }
            section.card.side { (options(user, &form)) }
            // After all other fields, so that those have arrived when a file is refused.
            div {
                @if let Some(row_problems) = &row_problems { div #problems { (row_problems) } }
                @if is_mailing { section.card { (recipients_section(user, &form, &path, &per_recipient_files)) } }
                section.card { (attachments(user, &form, &path, &files, &allowance)) }
            }
            .actions {
                button { (user.translate("portal-review")) }
                button.second formaction={ (path) "?stay=1" } { (user.translate("portal-save")) }
                span #state .hint role="status" {
                    @if user.query.non_empty("saved").is_some() { (user.translate("portal-saved")) }
                }
                a #renew hidden href="/sign-in?next=/signed-in" target="_blank" {
                    (user.translate("portal-sign-in-tab"))
                }
            }
        }
        script type="module" { (Html::from_already_escaped_const(layout::COMPOSE_SCRIPT)) }
    };
    layout::page(user, status, &title, &content)
}

fn options(user: &User, form: &FormView<'_>) -> Html {
    let (config, choice) = (&user.gateway().config, |value: &str, id| (value.to_owned(), user.translate(id)));
    let sender = user.mailbox(form.fields.get("from")).unwrap_or(&user.address);
    let mut factors =
        Vec::from_iter(letter::required_factor(user, sender).is_none().then(|| choice("", "portal-none")));
    factors.push(choice("passphrase", "factor-passphrase-label"));
    factors.extend(config.sms.as_ref().map(|_| choice("sms", "portal-factor-sms")));
    factors.extend(config.oidc.iter().map(|(name, oidc)| (format!("oidc:{name}"), oidc.label.clone())));
    let mut confirmers = vec![choice("none", "portal-none")];
    confirmers
        .extend(config.confirmers.iter().map(|(name, confirmer)| (name.clone(), confirmer.label.clone())));
    let waiver_choices = [
        choice("", "portal-choose"),
        choice("card", "portal-waive-card"),
        choice("factor", "portal-waive-factor"),
    ];
    let languages: Vec<_> = user
        .gateway()
        .texts
        .iter()
        .map(|texts| (texts.code().to_owned(), texts.get("language-name")))
        .collect();
    let is_mailing = form.fields.is_mailing();
    let default_days =
        user.translate_with("portal-last-day-hint", "days", deadline::default_days(user, sender));
    html! {
        h2 { (user.translate("portal-options")) }
        (form.input_with_hint_text("last_day", "date", "portal-last-day", Some(default_days)))
        (form.input("reminders", "text", "portal-reminders", Some("portal-reminders-hint")))
        @if config.pickup_url().is_some() && is_mailing {
            (form.select("factor", "portal-factor", Some("mailing-factor-hint"), &factors))
        } @else if config.pickup_url().is_some() {
            (form.select("factor", "portal-factor", Some("portal-factor-hint"), &factors))
            (form.input("passphrase", "text", "factor-passphrase-label", Some("portal-passphrase-hint")))
            @if config.sms.is_some() { (form.input("phone", "tel", "portal-phone", None)) }
        }
        @if !config.confirmers.is_empty() { (form.select("confirmer", "portal-confirmer", None, &confirmers)) }
        @if form.problem("waive").or(form.fields.non_empty("waive")).or(user.query.non_empty("waive")).is_some() {
            (form.select("waive", "portal-waive", Some("portal-waive-hint"), &waiver_choices))
        }
        (form.select("language", "portal-language", None, &languages))
        @if is_mailing {
            (form.input("reference", "text", "portal-reference", Some("mailing-reference-hint")))
        } @else {
            (form.input("reference", "text", "portal-reference", Some("portal-reference-hint")))
            (form.textarea("copy_to", 1, "portal-copy", Some("portal-copy-hint")))
        }
    }
}

fn attachments(
    user: &User,
    form: &FormView<'_>,
    path: &str,
    files: &[DraftFile],
    allowance: &UploadAllowance,
) -> Html {
    let label = if form.fields.is_mailing() { "mailing-common-files" } else { "read-files" };
    html! {
        h2 { label for="files" { (user.translate(label)) } }
        ul #attached .rows data-room=(allowance.bytes) data-refusal=(allowance.over_limit_message) {
            @for file in files {
                li {
                    (file_link(user, path, file))
                    button.link formaction={ (path) "?remove=" (file.id) } { (user.translate("portal-remove")) }
                }
            }
        }
        input #files type="file" name="files" multiple aria-describedby="refusal limit";
        div #upload hidden {
            progress aria-label=(user.translate("read-files")) {}
            output {}
            button.link type="button" { (user.translate("portal-cancel")) }
        }
        p #refusal .error aria-live="assertive" { (form.problem("files").unwrap_or_default()) }
        button #omit .link type="button" hidden { (user.translate("portal-upload-omit")) }
        p #limit .hint {
            (user.translate_with("portal-files-hint", "size", user.format_size(user.portal.settings.max_bytes)))
        }
    }
}

pub(super) fn file_link(user: &User, draft_path: &str, file: &DraftFile) -> Html {
    html! {
        span {
            a href={ (draft_path) "/files/" (file.id) } download[!is_pdf(file)]
                target=[is_pdf(file).then_some("_blank")] { (file.name) } " "
            span.hint { (user.format_size(file.size)) }
        }
    }
}

pub(super) fn is_pdf(file: &DraftFile) -> bool {
    file.name.to_ascii_lowercase().ends_with(".pdf")
}
