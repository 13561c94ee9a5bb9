//! The words of notices, in each language.

use fairpost::Timestamp;
use fairpost::certificate;

use super::message::one_line;
use crate::i18n::Language;
use crate::model::{Mail, Stage};

/// The certificate that comes with a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certificate {
    None,
    /// With the mail inside.
    Whole,
    WithoutMail,
}

/// What the notification of a stage tells.
pub(super) struct Facts<'f> {
    stage: Stage,
    language: certificate::Language,
    to: &'f str,
    decided: Timestamp,
    expires: Timestamp,
    /// A mail server's words.
    detail: String,
    /// The gateway's domain.
    domain: &'f str,
    exchange: &'f str,
    certificate: Certificate,
}

impl<'f> Facts<'f> {
    pub(super) fn new(
        mail: &'f Mail,
        stage: Stage,
        language: Language,
        domain: &'f str,
        certificate: Certificate,
        now: Timestamp,
    ) -> Self {
        Self {
            stage,
            language: language.into(),
            to: mail.recipient.as_str(),
            decided: mail.decided.unwrap_or(now),
            expires: mail.expires,
            detail: one_line(&mail.detail),
            domain,
            exchange: &mail.exchange,
            certificate,
        }
    }
}

/// The last paragraph of every notification.
pub(super) const fn footer(language: Language) -> &'static str {
    match language {
        Language::English => "This mail was written by a machine. Nobody reads answers to it.",
        Language::German => "Diese E-Mail hat eine Maschine geschrieben. Antworten darauf liest niemand.",
        Language::Italian => "Questa e-mail è stata scritta da una macchina. Nessuno legge le risposte.",
    }
}

/// Who writes, beside the address.
pub(super) const fn name(language: Language) -> &'static str {
    match language {
        Language::English => "Certified mail",
        Language::German => "E-Mail-Einschreiben",
        Language::Italian => "E-mail raccomandata",
    }
}

/// A notice's text.
pub(super) fn paragraphs(facts: &Facts<'_>) -> Vec<String> {
    match facts.language {
        certificate::Language::German => german(facts),
        certificate::Language::Italian => italian(facts),
        _ => english(facts),
    }
}

fn english(facts: &Facts<'_>) -> Vec<String> {
    let Facts { to, detail, domain, exchange, language, .. } = facts;
    let (decided, expires) = (language.moment(facts.decided), language.moment(facts.expires));
    let mut text = match facts.stage {
        Stage::Sealed | Stage::Sent => vec![
            format!("Your certified mail to {to} is sealed and on its way."),
            format!(
                "It can be accepted until {expires}. You will be told when that happens, or that it did not."
            ),
        ],
        Stage::Accepted => vec![format!("{to} accepted your certified mail: {decided}.")],
        Stage::Refused => {
            vec![format!("{to} declined your certified mail: {decided}. Nobody can open it any more.")]
        }
        Stage::Expired => vec![format!(
            "{to} did not accept your certified mail in time. The deadline was {expires}. Nobody can open the mail any more; you can \
             send it again."
        )],
        Stage::Withdrawn => {
            vec![format!(
                "Your certified mail to {to} was withdrawn: {decided}. Nobody can open it any more."
            )]
        }
        Stage::Undeliverable => vec![
            format!(
                "Your certified mail to {to} could not be delivered, and was withdrawn. Nobody can open it any more."
            ),
            format!("The mail server said: {detail}"),
            "Check the address, and send the mail again.".to_owned(),
        ],
    };
    text.extend(match (facts.certificate, facts.stage) {
        (Certificate::None, _) => None,
        (Certificate::Whole, Stage::Accepted) => Some(
            "The attached certificate.pdf proves it to anybody. Keep it. Your mail is inside: whoever has the file can read the mail."
                .to_owned(),
        ),
        (Certificate::Whole, Stage::Expired | Stage::Undeliverable) => Some(
            "The attached certificate.pdf proves to anybody that the mail was not accepted. It does not prove why."
                .to_owned(),
        ),
        (Certificate::Whole, _) => Some("The attached certificate.pdf proves it to anybody.".to_owned()),
        (Certificate::WithoutMail, _) => Some(format!(
            "The attached certificate.pdf proves it to anybody. Your mail is not inside, since the file would be too large for a mail. \
             You get the whole certificate from {domain}: ask for that of exchange {exchange}."
        )),
    });
    text
}

fn german(facts: &Facts<'_>) -> Vec<String> {
    let Facts { to, detail, domain, exchange, language, .. } = facts;
    let (decided, expires) = (language.moment(facts.decided), language.moment(facts.expires));
    let mut text = match facts.stage {
        Stage::Sealed | Stage::Sent => vec![
            format!("Ihr E-Mail-Einschreiben an {to} ist versiegelt und unterwegs."),
            format!(
                "Es kann bis {expires} angenommen werden. Sie erfahren, wenn das geschieht oder ausbleibt."
            ),
        ],
        Stage::Accepted => vec![format!("{to} hat Ihr E-Mail-Einschreiben angenommen: {decided}.")],
        Stage::Refused => {
            vec![format!(
                "{to} hat Ihr E-Mail-Einschreiben abgelehnt: {decided}. Niemand kann es mehr öffnen."
            )]
        }
        Stage::Expired => vec![format!(
            "{to} hat Ihr E-Mail-Einschreiben nicht rechtzeitig angenommen. Die Frist endete: {expires}. Niemand kann es mehr öffnen; \
             Sie können es noch einmal schicken."
        )],
        Stage::Withdrawn => vec![format!(
            "Ihr E-Mail-Einschreiben an {to} wurde zurückgezogen: {decided}. Niemand kann es mehr öffnen."
        )],
        Stage::Undeliverable => vec![
            format!(
                "Ihr E-Mail-Einschreiben an {to} konnte nicht zugestellt werden und wurde zurückgezogen. Niemand kann es mehr öffnen."
            ),
            format!("Der Mailserver sagte: {detail}"),
            "Prüfen Sie die Adresse, und schicken Sie die E-Mail noch einmal.".to_owned(),
        ],
    };
    text.extend(match (facts.certificate, facts.stage) {
        (Certificate::None, _) => None,
        (Certificate::Whole, Stage::Accepted) => Some(
            "Der Anhang certificate.pdf beweist es jedem. Bewahren Sie ihn auf. Ihre E-Mail steckt darin: Wer die Datei hat, kann sie lesen."
                .to_owned(),
        ),
        (Certificate::Whole, Stage::Expired | Stage::Undeliverable) => Some(
            "Der Anhang certificate.pdf beweist jedem, dass die E-Mail nicht angenommen wurde. Den Grund beweist er nicht."
                .to_owned(),
        ),
        (Certificate::Whole, _) => Some("Der Anhang certificate.pdf beweist es jedem.".to_owned()),
        (Certificate::WithoutMail, _) => Some(format!(
            "Der Anhang certificate.pdf beweist es jedem. Ihre E-Mail steckt nicht darin: Die Datei wäre zu groß für eine E-Mail. Den \
             vollständigen Nachweis bekommen Sie von {domain}: Fragen Sie nach dem zum Vorgang {exchange}."
        )),
    });
    text
}

fn italian(facts: &Facts<'_>) -> Vec<String> {
    let Facts { to, detail, domain, exchange, language, .. } = facts;
    let (decided, expires) = (language.moment(facts.decided), language.moment(facts.expires));
    let mut text = match facts.stage {
        Stage::Sealed | Stage::Sent => vec![
            format!("La Sua e-mail raccomandata a {to} è sigillata e in viaggio."),
            format!(
                "Può essere accettata fino a {expires}. Riceverà un avviso quando accadrà, o se non accadrà."
            ),
        ],
        Stage::Accepted => vec![format!("{to} ha accettato la Sua e-mail raccomandata: {decided}.")],
        Stage::Refused => {
            vec![format!("{to} ha rifiutato la Sua e-mail raccomandata: {decided}. Nessuno può più aprirla.")]
        }
        Stage::Expired => vec![format!(
            "{to} non ha accettato in tempo la Sua e-mail raccomandata. La scadenza era {expires}. Nessuno può più aprirla; può inviarla \
             di nuovo."
        )],
        Stage::Withdrawn => {
            vec![format!(
                "La Sua e-mail raccomandata a {to} è stata ritirata: {decided}. Nessuno può più aprirla."
            )]
        }
        Stage::Undeliverable => vec![
            format!(
                "Non è stato possibile consegnare la Sua e-mail raccomandata a {to}, che è stata ritirata. Nessuno può più aprirla."
            ),
            format!("Il server di posta ha detto: {detail}"),
            "Controlli l'indirizzo e invii di nuovo l'e-mail.".to_owned(),
        ],
    };
    text.extend(match (facts.certificate, facts.stage) {
        (Certificate::None, _) => None,
        (Certificate::Whole, Stage::Accepted) => Some(
            "L'allegato certificate.pdf lo prova a chiunque. Lo conservi. Contiene la Sua e-mail: chi ha il file può leggerla.".to_owned(),
        ),
        (Certificate::Whole, Stage::Expired | Stage::Undeliverable) => Some(
            "L'allegato certificate.pdf prova a chiunque che l'e-mail non è stata accettata. Non ne prova il motivo."
                .to_owned(),
        ),
        (Certificate::Whole, _) => Some("L'allegato certificate.pdf lo prova a chiunque.".to_owned()),
        (Certificate::WithoutMail, _) => Some(format!(
            "L'allegato certificate.pdf lo prova a chiunque. Non contiene la Sua e-mail, perché il file sarebbe troppo grande per una e-mail. \
             Il certificato completo si riceve da {domain}: chieda quello dello scambio {exchange}."
        )),
    });
    text
}
