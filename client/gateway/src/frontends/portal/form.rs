//! Reads forms, and renders their fields with labels, hints and errors.

use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use maud::{Html, html};
use url::form_urlencoded;

use super::upload::{MAX_FIELDS, MAX_TEXT_BYTES, Upload};
use super::visit::{Failure, RequestContext};
use crate::storage::store::portal_drafts::Fields;

const MAX_TEXTAREA_ROWS: usize = 12;

/// A field's name, which is empty for the whole form, and what is wrong with it.
pub(super) type Problem = (String, String);

pub(super) fn decode(encoded: &[u8]) -> Fields {
    // PostgreSQL's text has no NUL.
    let pairs =
        form_urlencoded::parse(encoded).map(|(name, value)| (name.into_owned(), value.replace('\0', "")));
    Fields(pairs.take(MAX_FIELDS).collect())
}

/// Reads a form of either encoding up to its first file.
pub(super) async fn read(request: Request) -> Result<(Fields, Upload), Failure> {
    let media_type = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let Ok(boundary) = multer::parse_boundary(media_type.unwrap_or_default()) else {
        let body = to_bytes(request.into_body(), MAX_TEXT_BYTES).await.map_err(|_| Failure::TooLarge)?;
        return Ok((decode(&body), Upload::default()));
    };
    let (mut fields, mut upload) = (Fields::default(), Upload::new(request, boundary));
    upload.read_fields(&mut fields).await?;
    Ok((fields, upload))
}

pub(super) struct FormView<'f> {
    pub(super) context: &'f RequestContext,
    pub(super) fields: &'f Fields,
    pub(super) problems: &'f [Problem],
}

impl FormView<'_> {
    pub(super) fn problem(&self, name: &str) -> Option<&str> {
        self.problems.iter().find(|(field, _)| field == name).map(|(_, problem)| problem.as_str())
    }

    /// All problems, each linked to its field.
    pub(super) fn problem_summary(&self) -> Html {
        html! {
            @if !self.problems.is_empty() {
                .alert role="alert" {
                    @for (field, problem) in self.problems {
                        p { @if field.is_empty() { (problem) } @else { a href={ "#" (field) } { (problem) } } }
                    }
                }
            }
        }
    }

    pub(super) fn hidden(&self, name: &str) -> Html {
        html! { input type="hidden" name=(name) value=(self.fields.get(name)); }
    }

    pub(super) fn input(&self, name: &str, kind: &str, label: &str, hint: Option<&str>) -> Html {
        self.input_with_hint_text(name, kind, label, self.translate(hint))
    }

    /// `hint` is the text itself, and not its id.
    pub(super) fn input_with_hint_text(
        &self,
        name: &str,
        kind: &str,
        label: &str,
        hint: Option<String>,
    ) -> Html {
        let autocomplete = match name {
            "address" => "username",
            "code" => "one-time-code",
            _ => "off",
        };
        let control = html! {
            input id=(name) name=(name) type=(kind) value=(self.fields.untrimmed(name)) autocomplete=(autocomplete)
                autofocus[autocomplete != "off"] inputmode=[(name == "code").then_some("numeric")]
                aria-describedby={ (name) "-help" } aria-invalid=[self.problem(name).map(|_| "true")];
        };
        self.field(name, label, hint, &control)
    }

    pub(super) fn textarea(&self, name: &str, rows: u8, label: &str, hint: Option<&str>) -> Html {
        // The area grows with its text, so that a pasted list can be seen and corrected.
        let rows = self.fields.untrimmed(name).lines().take(MAX_TEXTAREA_ROWS).count().max(rows.into());
        // Browsers drop the first line break.
        let control = html! {
            textarea id=(name) name=(name) rows=(rows) dir="auto" aria-describedby={ (name) "-help" }
                aria-invalid=[self.problem(name).map(|_| "true")] { "\n" (self.fields.untrimmed(name)) }
        };
        self.field(name, label, self.translate(hint), &control)
    }

    /// `choices` are values and their labels.
    pub(super) fn select(
        &self,
        name: &str,
        label: &str,
        hint: Option<&str>,
        choices: &[(String, String)],
    ) -> Html {
        let control = html! {
            select id=(name) name=(name) aria-describedby={ (name) "-help" }
                aria-invalid=[self.problem(name).map(|_| "true")] {
                @for (value, label) in choices {
                    option value=(value) selected[value.eq_ignore_ascii_case(self.fields.get(name))] { (label) }
                }
            }
        };
        self.field(name, label, self.translate(hint), &control)
    }

    fn translate(&self, id: Option<&str>) -> Option<String> {
        id.map(|id| self.context.translate(id))
    }

    fn field(&self, name: &str, label: &str, hint: Option<String>, control: &Html) -> Html {
        html! {
            .field data-field=(name) {
                label for=(name) { (self.context.translate(label)) }
                (control)
                div id={ (name) "-help" } {
                    @if let Some(problem) = self.problem(name) { p.error { (problem) } }
                    @if let Some(hint) = hint { p.hint { (hint) } }
                }
            }
        }
    }
}
