//! A mail's evidence: which files there are, for how long, and their downloads.

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use fairpost::Timestamp;
use maud::{Html, html};

use super::visit::{Failure, PageResult, User};
use super::{layout, search};
use crate::delivery::evidence;
use crate::frontends::http_transfer;
use crate::model::custody::{MailFile, Reader};
use crate::model::{Exchange, Mail, MailAction, Stage, reference};
use crate::storage::files::SpooledBuffer;

const PDF: &str = "application/pdf";
const BINARY: &str = "application/octet-stream";

/// What is stored of a mail.
pub(super) struct Documents {
    has_proof_of_posting: bool,
    has_opening: bool,
    can_embed_letter_in_posting: bool,
    /// The kind of file that has the letter, if that is too large for the certificate.
    separate_letter: Option<&'static str>,
    pub(super) has_readable_content: bool,
}

impl Documents {
    pub(super) async fn of(user: &User, mail: &Mail) -> Result<Self, Failure> {
        let store = user.store();
        // Check the task before the proof: the task ends after it has stored the proof.
        let has_proof_of_posting =
            is_posting_pending(user, mail).await? || store.posting_proof(&mail.exchange).await?.is_some();
        let files = store.mail_files(&mail.exchange, Reader::Sender).await?;
        let sealed = match mail.stage {
            Stage::Accepted => files.read(MailFile::Sealed).await.unwrap_or_default(),
            _ => None,
        };
        // A file that can't be read now has not been deleted.
        let opening = files.read(MailFile::Opening).await;
        let has_opening = !matches!(opening, Ok(None));
        let opening = opening.unwrap_or_default();
        let is_too_large = |file: Option<&SpooledBuffer>| file.is_some_and(|file| !evidence::can_embed(file));
        let separate_letter = match mail.stage {
            Stage::Accepted => is_too_large(sealed.as_ref()).then_some("sealed"),
            _ => is_too_large(opening.as_ref()).then_some("opening"),
        };
        Ok(Self {
            has_proof_of_posting,
            has_opening,
            can_embed_letter_in_posting: has_opening
                && opening.as_ref().is_none_or(evidence::can_embed_in_posting),
            separate_letter,
            has_readable_content: has_opening || sealed.is_some(),
        })
    }

    /// Asks for the second file, without which a certificate does not prove the content.
    pub(super) fn download_prompt(&self, user: &User, mail: &Mail) -> Html {
        html! {
            @if let Some(kind) = self.separate_letter.filter(|_| mail.stage.is_end()) {
                p.note { (user.translate("portal-keep-sealed")) " " (link(user, mail, kind)) }
            }
        }
    }

    pub(super) fn list(&self, user: &User, mail: &Mail) -> Html {
        let (config, has_ended) = (&user.gateway().config, mail.stage.is_end());
        let has_letter_inside = self.has_readable_content && self.separate_letter.is_none();
        let certificate_hint = if has_letter_inside {
            "portal-evidence-letter-hint"
        } else {
            "portal-evidence-certificate-hint"
        };
        let documents = [
            ("certificate", certificate_hint, has_ended),
            ("certificate-without-content", "portal-evidence-certificate-without-content-hint", has_ended),
            ("posting-certificate", "portal-evidence-posting-certificate-hint", self.has_proof_of_posting),
            (
                "posting-certificate-with-letter",
                "portal-evidence-posting-certificate-with-letter-hint",
                self.has_proof_of_posting && self.can_embed_letter_in_posting,
            ),
        ];
        let technical_files = [
            ("proof", has_ended),
            ("posting", self.has_proof_of_posting),
            ("opening", self.has_opening),
            ("sealed", !mail.is_archived),
        ];
        html! {
            @if mail.is_open() { p.soft { (user.translate("portal-evidence-later")) } }
            @if mail.is_archived {
                p.soft { (user.translate("portal-archived")) }
            } @else if !self.has_readable_content {
                p.soft { (user.translate("portal-opening-deleted")) }
            }
            ul.rows {
                @for (kind, hint, exists) in documents {
                    @if exists {
                        li { div {
                            b { (link(user, mail, kind)) }
                            p.hint { (user.translate(hint)) }
                            @if kind != "certificate-without-content" { (translation_link(user, mail, kind)) }
                        } }
                    }
                }
                li { p.hint {
                    (user.translate("portal-technical"))
                    @for (kind, exists) in technical_files { @if exists { " · " (link(user, mail, kind)) } }
                } }
            }
            @if let Some(url) = config.verification_page() {
                a.button.second href=(url) { (user.translate("notify-verify-button")) }
            }
        }
    }

    /// Until when the letter can be read, and until when the evidence is kept.
    pub(super) fn retention(&self, user: &User, mail: &Mail) -> [(&'static str, String); 2] {
        let config = &user.gateway().config;
        let content_until = config.content_kept_until(mail);
        let evidence_until = config.evidence_kept_until(mail);
        // Nothing but its opening reveals a mail that was not accepted.
        let letter_until = if mail.stage == Stage::Accepted {
            future_date(user, content_until)
        } else {
            opening_expiry(user, mail)
        };
        [
            ("portal-content-until", letter_until.filter(|_| self.has_readable_content).unwrap_or_default()),
            (
                "portal-evidence-until",
                evidence_until.and_then(|end| future_date(user, end)).unwrap_or_default(),
            ),
        ]
    }
}

/// Until when the opening is kept.
fn opening_expiry(user: &User, mail: &Mail) -> Option<String> {
    let config = &user.gateway().config;
    let date = future_date(user, config.opening_kept_until(mail))?;
    let depends_on_outcome = mail.is_open() && config.opening_days_of(mail).is_some();
    Some(if depends_on_outcome { user.translate_with("portal-kept-unanswered", "time", date) } else { date })
}

fn link(user: &User, mail: &Mail, kind: &str) -> Html {
    let label = user.translate(&format!("portal-evidence-{kind}"));
    html! { a href={ "/mails/" (mail.exchange) "/evidence/" (kind) } { (label) } }
}

/// Offers a certificate in the portal's language, if the mail has another one.
fn translation_link(user: &User, mail: &Mail, kind: &str) -> Html {
    let code = user.texts.code();
    html! {
        @if user.gateway().texts.get(&mail.language).code() != code {
            p.hint {
                a href={ "/mails/" (mail.exchange) "/evidence/" (kind) "?language=" (code) } {
                    (user.translate_with("portal-evidence-translated", "language", user.translate("language-name")))
                }
            }
        }
    }
}

fn future_date(user: &User, end: Timestamp) -> Option<String> {
    (user.now < end).then(|| user.texts.last_whole_day(user.now, end))
}

/// The name of a file for the sender's own records, which begins with her reference.
pub(super) fn file_name(user: &User, mail: &Mail, kind: &str, extension: &str) -> String {
    reference::file_name(mail, &name_for_passing_on(user, mail, kind, extension))
}

/// A name with nothing that the recipient does not know.
pub(super) fn name_for_passing_on(user: &User, mail: &Mail, kind: &str, extension: &str) -> String {
    let day = user.local_time(mail.created).date();
    format!("{kind}-{day}-{}.{extension}", reference::mail_number(&mail.exchange))
}

/// Whether `MailAction::Post` has yet to fetch the proof of posting from the cluster.
pub(super) async fn is_posting_pending(user: &User, mail: &Mail) -> anyhow::Result<bool> {
    Ok(mail.posted.is_none() && user.store().has_task(&MailAction::Post.on(&mail.id)).await?)
}

pub(super) async fn download(
    Extension(user): Extension<User>,
    Path((id, kind)): Path<(Exchange, String)>,
) -> PageResult {
    let (mail, gateway) = (search::find_visible_mail(&user, &id).await?, user.gateway());
    let files = user.store().mail_files(&mail.exchange, Reader::Sender).await?;
    let language = gateway.texts.find(user.query.get("language")).map(|texts| texts.code().to_owned());
    let mail = Mail { language: language.clone().unwrap_or(mail.language), ..mail };
    let not_ready = |error: anyhow::Error| {
        tracing::warn!("cannot create a delivery certificate now: {error:#}");
        Failure::NotReady
    };
    let mut label = kind.clone();
    let (content, media_type, extension) = match kind.as_str() {
        "posting" | "posting-certificate" | "posting-certificate-with-letter"
            if is_posting_pending(&user, &mail).await? =>
        {
            return Err(Failure::NotReady);
        }
        "certificate" => {
            let is_translated = language.is_some() && mail.stage.is_end();
            let certificate = if is_translated {
                Box::pin(evidence::unstored_certificate(gateway, &mail)).await
            } else {
                Box::pin(evidence::certificate(gateway, &mail, Reader::Sender)).await
            };
            let certificate = certificate.map_err(not_ready)?;
            if is_translated && certificate.is_none() {
                let text = "portal-evidence-untranslatable";
                return Ok(layout::notice(&user, StatusCode::NOT_FOUND, "portal-error-title", text));
            }
            if let Some(certificate) = &certificate {
                label = certificate.file_name(&label);
            }
            (certificate.map(|certificate| certificate.pdf), PDF, "pdf")
        }
        "certificate-without-content" if language.is_none() => {
            let pdf = Box::pin(evidence::certificate_without_content(gateway, &mail, Reader::Sender)).await;
            (pdf.map_err(not_ready)?, PDF, "pdf")
        }
        "posting-certificate" | "posting-certificate-with-letter" => {
            let includes_content = kind.ends_with("-with-letter");
            let certificate =
                Box::pin(evidence::posting_certificate(gateway, &mail, Reader::Sender, includes_content))
                    .await;
            let certificate = certificate.map_err(not_ready)?.ok_or(Failure::NotFound)?;
            label = match includes_content {
                true => certificate.file_name(&mail, "posting-certificate"),
                false => "posting-certificate-without-content".to_owned(),
            };
            (Some(certificate.pdf.into()), PDF, "pdf")
        }
        "posting" => (user.store().posting_proof(&mail.exchange).await?.map(Into::into), BINARY, "posting"),
        "proof" => (evidence::proof(gateway, &mail, Reader::Sender).await?, BINARY, "proof"),
        "opening" => {
            label = evidence::letter_file_name(&mail, &label);
            (files.read(MailFile::Opening).await?, BINARY, "opening")
        }
        "sealed" => (files.read(MailFile::Sealed).await?, BINARY, "fairpost"),
        _ => return Err(Failure::NotFound),
    };
    label.extend(language.map(|code| format!("-{code}")));
    let name = match kind.as_str() {
        "certificate-without-content" | "posting-certificate" => {
            name_for_passing_on(&user, &mail, &label, extension)
        }
        _ => file_name(&user, &mail, &label, extension),
    };
    Ok(http_transfer::download(&user.headers, &name, media_type, content.ok_or(Failure::NotFound)?).await?)
}
