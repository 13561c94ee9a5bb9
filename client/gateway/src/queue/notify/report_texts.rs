//! The words of notifications about reports, in each language.

use fairpost::certificate;

use super::message::one_line;
use crate::i18n::{Language, fill};
use crate::model::{Mail, Report};

struct Texts {
    delayed: &'static str,
    failed_late: &'static str,
    branch_failed: &'static str,
    auto_reply: &'static str,
    unknown: &'static str,
    certificate_rejected: &'static str,
    reason: &'static str,
    still_open: &'static str,
    /// Beside the news that a mail has expired.
    never_arrived: &'static str,
    may_not_have_arrived: &'static str,
    could_not_answer: &'static str,
}

/// What a report means for the sender.
pub(super) fn paragraphs(report: &Report, mail: &Mail, language: Language) -> Vec<String> {
    let texts = texts(language);
    let (text, address, reason) = match report {
        Report::Delayed(reason) => (texts.delayed, "", Some(reason)),
        Report::FailedLate(reason) => (texts.failed_late, "", Some(reason)),
        Report::BranchFailed { address, reason } => (texts.branch_failed, address.as_str(), Some(reason)),
        Report::AutoReply => (texts.auto_reply, "", None),
        Report::Unknown => (texts.unknown, "", None),
        Report::CertificateRejected => (texts.certificate_rejected, "", None),
    };
    let expires = certificate::Language::from(language).moment(mail.expires);
    let facts = [("to", mail.recipient.as_str()), ("address", &one_line(address)), ("expires", &expires)];
    let mut paragraphs = vec![fill(text, &facts)];
    paragraphs.extend(reason.map(|reason| fill(texts.reason, &[("reason", &one_line(reason))])));
    if !mail.stage.is_end() && *report != Report::CertificateRejected {
        paragraphs.push(fill(texts.still_open, &facts));
    }
    paragraphs
}

/// Why the recipient may not have been able to accept, if this report gives a reason.
pub(super) fn cause_of_expiry(report: &Report, language: Language) -> Option<String> {
    let texts = texts(language);
    let (text, reason) = match report {
        Report::FailedLate(reason) => (texts.never_arrived, reason),
        Report::Delayed(reason) | Report::BranchFailed { reason, .. } => (texts.may_not_have_arrived, reason),
        Report::CertificateRejected => return Some(texts.could_not_answer.to_owned()),
        Report::AutoReply | Report::Unknown => return None,
    };
    Some(format!("{text} {}", fill(texts.reason, &[("reason", &one_line(reason))])))
}

const fn texts(language: Language) -> &'static Texts {
    match language {
        Language::English => &ENGLISH,
        Language::German => &GERMAN,
        Language::Italian => &ITALIAN,
    }
}

const ENGLISH: Texts = Texts {
    delayed: "The invitation to your certified mail to {to} is delayed: it has not arrived yet, and a mail server is \
              still trying. If it is urgent, reach the recipient in another way.",
    failed_late: "The invitation to your certified mail to {to} could not be delivered: a mail server has reported \
                  that it did not arrive. The mail had ended before, and its certificate does not show this.",
    branch_failed: "Your certified mail to {to} was forwarded to {address}, and its invitation could not be delivered \
                    there. If {to} leads to other addresses as well, it may have arrived at those.",
    auto_reply: "A reply came to the invitation to your certified mail to {to}, such as an out-of-office message. It \
                 is attached, and nobody has checked who wrote it.",
    unknown: "A mail server has sent a report about the invitation to your certified mail to {to}, which we could not \
              interpret. The invitation may not have arrived. The report is attached, and nobody has checked who \
              wrote it.",
    certificate_rejected: "{to} tried to answer your certified mail, and could not: a certificate that the mail \
                           depends on was revoked or is no longer valid. This mail will expire. Please send it again.",
    reason: "The mail server said: {reason}",
    still_open: "Your mail stays open, and can be accepted until {expires}.",
    never_arrived: "The invitation did not arrive.",
    may_not_have_arrived: "The invitation may never have arrived.",
    could_not_answer: "The recipient tried to answer, and could not: a certificate was revoked or no longer valid.",
};

const GERMAN: Texts = Texts {
    delayed: "Die Einladung zu Ihrem E-Mail-Einschreiben an {to} verzögert sich: Sie ist noch nicht angekommen, und \
              ein Mailserver versucht es weiter. Wenn es eilt, erreichen Sie den Empfänger auf anderem Weg.",
    failed_late: "Die Einladung zu Ihrem E-Mail-Einschreiben an {to} konnte nicht zugestellt werden: Ein Mailserver \
                  meldet, dass sie nicht angekommen ist. Der Vorgang war schon beendet, und sein Nachweis zeigt das \
                  nicht.",
    branch_failed: "Ihr E-Mail-Einschreiben an {to} wurde an {address} weitergeleitet, und dort konnte die Einladung \
                    nicht zugestellt werden. Führt {to} auch zu anderen Adressen, kann sie dort angekommen sein.",
    auto_reply: "Auf die Einladung zu Ihrem E-Mail-Einschreiben an {to} kam eine Antwort, etwa eine \
                 Abwesenheitsnotiz. Sie ist angehängt, und niemand hat geprüft, wer sie geschrieben hat.",
    unknown: "Ein Mailserver hat zur Einladung zu Ihrem E-Mail-Einschreiben an {to} einen Bericht geschickt, den wir \
              nicht deuten konnten. Vielleicht ist die Einladung nicht angekommen. Der Bericht ist angehängt, und \
              niemand hat geprüft, wer ihn geschrieben hat.",
    certificate_rejected: "{to} wollte auf Ihr E-Mail-Einschreiben antworten und konnte es nicht: Ein Zertifikat, von \
                           dem es abhängt, wurde widerrufen oder gilt nicht mehr. Dieses Einschreiben wird verfallen. \
                           Bitte schicken Sie es noch einmal.",
    reason: "Der Mailserver sagte: {reason}",
    still_open: "Ihr Einschreiben bleibt offen und kann bis {expires} angenommen werden.",
    never_arrived: "Die Einladung ist nicht angekommen.",
    may_not_have_arrived: "Vielleicht ist die Einladung nie angekommen.",
    could_not_answer: "Der Empfänger wollte antworten und konnte es nicht: Ein Zertifikat war widerrufen oder ungültig.",
};

const ITALIAN: Texts = Texts {
    delayed: "L'invito alla Sua e-mail raccomandata a {to} è in ritardo: non è ancora arrivato e un server di posta \
              continua a provare. Se è urgente, contatti il destinatario in altro modo.",
    failed_late: "Non è stato possibile consegnare l'invito alla Sua e-mail raccomandata a {to}: un server di posta \
                  segnala che non è arrivato. La pratica era già conclusa e il suo certificato non lo mostra.",
    branch_failed: "La Sua e-mail raccomandata a {to} è stata inoltrata a {address}, dove non è stato possibile \
                    consegnare l'invito. Se {to} porta anche ad altri indirizzi, può essere arrivato a quelli.",
    auto_reply: "All'invito alla Sua e-mail raccomandata a {to} è arrivata una risposta, per esempio un avviso di \
                 assenza. È allegata e nessuno ha verificato chi l'abbia scritta.",
    unknown: "Un server di posta ha inviato un rapporto sull'invito alla Sua e-mail raccomandata a {to}, che non \
              abbiamo potuto interpretare. L'invito potrebbe non essere arrivato. Il rapporto è allegato e nessuno ha \
              verificato chi l'abbia scritto.",
    certificate_rejected: "{to} ha provato a rispondere alla Sua e-mail raccomandata senza riuscirci: un certificato \
                           da cui dipende è stato revocato o non è più valido. Questa e-mail scadrà. La invii di nuovo.",
    reason: "Il server di posta ha detto: {reason}",
    still_open: "La Sua e-mail resta aperta e può essere accettata fino a {expires}.",
    never_arrived: "L'invito non è arrivato.",
    may_not_have_arrived: "L'invito potrebbe non essere mai arrivato.",
    could_not_answer: "Il destinatario ha provato a rispondere senza riuscirci: un certificato era revocato o non valido.",
};
