//! What a mailing adds to the form of a draft.
//!
//! No ordinary draft becomes a mailing, since its files and its reference were chosen for one person.

use maud::{Html, html};

use super::personal_files::{MAX_MAILING_BYTES, PerRecipientFiles};
use super::table::MAX_ROWS;
use super::table_file;
use crate::frontends::portal::form::FormView;
use crate::frontends::portal::visit::User;

pub(in crate::frontends::portal) fn recipients_section(
    user: &User,
    form: &FormView<'_>,
    path: &str,
    files: &PerRecipientFiles,
) -> Html {
    let limits = [("limit", &*MAX_ROWS.to_string()), ("size", &user.format_size(MAX_MAILING_BYTES))];
    let limits = user.texts.format("mailing-limits", &limits);
    html! {
        h2 #recipients { (user.translate("mailing-recipients")) }
        (form.hidden("mailing"))
        (form.hidden("columns"))
        @for (name, _) in table_file::LOAD_NOTE_FIELDS { (form.hidden(name)) }
        (form.hidden(table_file::DIGEST_FIELD))
        (table_file::render_notes(user, form.fields))
        .beside {
            div {
                (form.textarea("table", 9, "mailing-table", Some("mailing-table-hint")))
                label for="table_file" { (user.translate("mailing-table-upload")) }
                input #table_file type="file" name="table_file" data-prefix="table-" aria-describedby="table-refusal"
                    data-several=(user.translate("mailing-table-several"));
                button #table-load .second formaction={ (path) "?stay=1#recipients" } {
                    (user.translate("mailing-table-load"))
                }
                p #table-refusal .error aria-live="assertive" { (form.problem("table_file").unwrap_or_default()) }
            }
            div {
                label for="personal" { (user.translate("mailing-files")) }
                input #personal type="file" name="personal" multiple data-prefix="personal-"
                    aria-describedby="personal-refusal personal-hint";
                div #personal-upload hidden {
                    progress aria-label=(user.translate("mailing-files")) {}
                    output {}
                    button.link type="button" { (user.translate("portal-cancel")) }
                }
                ul #personal-attached .rows data-room=(MAX_MAILING_BYTES) data-refusal=(limits) {
                    @if files.count() > 0 {
                        li {
                            span {
                                b { (user.texts.format_count("mailing-file-count", files.count())) } " "
                                span.hint { (user.format_size(files.bytes())) }
                            }
                            button.link formaction={ (path) "?remove=personal" } {
                                (user.translate("mailing-remove-all"))
                            }
                        }
                    }
                }
                p #personal-refusal .error aria-live="assertive" { (form.problem("personal").unwrap_or_default()) }
                button #personal-omit .link type="button" hidden { (user.translate("portal-upload-omit")) }
                p #personal-hint .hint { (user.translate("mailing-files-hint")) }
            }
        }
        p.hint { (limits) }
    }
}
