//! What a mailing adds to the form of a draft.
//!
//! No ordinary draft becomes a mailing, since its files and its reference were chosen for one person.

use maud::{Markup, html};

use super::personal_files::{MAX_MAILING_BYTES, PersonalFiles};
use super::table::MAX_ROWS;
use crate::frontends::portal::form::FormView;
use crate::frontends::portal::visit::User;

pub(in crate::frontends::portal) fn recipients(
    user: &User,
    form: &FormView<'_>,
    path: &str,
    files: &PersonalFiles,
) -> Markup {
    let limits = [("limit", &*MAX_ROWS.to_string()), ("size", &user.size(MAX_MAILING_BYTES))];
    let limits = user.texts.format("mailing-limits", &limits);
    html! {
        h2 { (user.say("mailing-recipients")) }
        (form.hidden("mailing"))
        (form.hidden("columns"))
        .beside {
            (form.textarea("table", 9, "mailing-table", Some("mailing-table-hint")))
            div {
                label for="personal" { (user.say("mailing-files")) }
                input #personal type="file" name="personal" multiple data-prefix="personal-"
                    aria-describedby="personal-refusal personal-hint";
                div #personal-upload hidden {
                    progress aria-label=(user.say("mailing-files")) {}
                    output {}
                    button.link type="button" { (user.say("portal-cancel")) }
                }
                ul #personal-attached .rows data-room=(MAX_MAILING_BYTES) data-refusal=(limits) {
                    @if files.count() > 0 {
                        li {
                            span {
                                b { (user.texts.counted("mailing-file-count", files.count())) } " "
                                span.hint { (user.size(files.bytes())) }
                            }
                            button.link formaction={ (path) "?remove=personal" } { (user.say("mailing-remove-all")) }
                        }
                    }
                }
                p #personal-refusal .error aria-live="assertive" { (form.problem("personal").unwrap_or_default()) }
                p #personal-hint .hint { (user.say("mailing-files-hint")) }
            }
        }
        p.hint { (limits) }
    }
}
