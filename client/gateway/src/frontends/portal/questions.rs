//! The likely slips that a user must confirm before letters leave.
//!
//! A confirmation covers only the questions that its page has shown (`tests::mailing::confirmations`).

use maud::{Html, html};

use super::session;
use super::visit::User;
use crate::model::Exchange;
use crate::storage::store::portal_drafts::Fields;

/// Each question, with the mail that it is about.
#[derive(Default)]
pub(super) struct Questions(Vec<(String, Option<Exchange>)>);

impl Questions {
    pub(super) fn add(&mut self, question: String, mail: Option<Exchange>) {
        self.0.push((question, mail));
    }

    /// Adds the text with this id about a mailing's rows, unless there are none.
    pub(super) fn add_rows(&mut self, user: &User, id: &str, numbers: &[u32]) {
        let runs = numbers.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
            [first, _, .., last] => format!("{first}–{last}"),
            _ => run.iter().map(u32::to_string).collect::<Vec<_>>().join(", "),
        });
        if !numbers.is_empty() {
            self.add(user.translate_with(id, "rows", runs.collect::<Vec<_>>().join(", ")), None);
        }
    }

    /// The value of a form's field `confirmed` that answers exactly these questions.
    fn digest(&self) -> String {
        session::digest(&self.0.iter().map(|(question, _)| question.as_str()).collect::<Vec<_>>())
    }

    pub(super) fn are_confirmed(&self, fields: &Fields) -> bool {
        self.0.is_empty() || fields.get("confirmed") == self.digest()
    }

    pub(super) fn render(&self, user: &User) -> Html {
        html! {
            @for (question, mail) in &self.0 {
                p.warning {
                    span { (question) }
                    @if let Some(exchange) = mail {
                        a href={ "/mails/" (exchange) } { (user.translate("portal-doubt-open-link")) }
                    }
                }
            }
        }
    }

    /// The questions, and the box that confirms them.
    pub(super) fn render_with_checkbox(&self, user: &User) -> Html {
        html! {
            @if !self.0.is_empty() {
                (self.render(user))
                label.check {
                    input type="checkbox" name="confirmed" value=(self.digest()) required;
                    (user.translate("mailing-confirm"))
                }
            }
        }
    }
}
