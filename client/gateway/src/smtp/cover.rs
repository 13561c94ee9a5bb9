//! The mail around a sealed part: what the recipient reads in his mailbox.

use std::io::{BufWriter, Seek as _, Write as _};

use fairpost::mail::Cover;
use fairpost::seal::wording::Wording;

use super::MARK;
use crate::files::Content;
use crate::i18n::Language;

/// Packs a sealed part into a mail, marked as sealed by the gateway of `domain`. `above` has further lines for its header, with their ends.
pub(crate) fn pack(
    wording: &Wording,
    domain: &str,
    cover: &Cover<'_>,
    above: &[u8],
    sealed: Content,
) -> anyhow::Result<Content> {
    let mut packed = Content::new();
    let mut out = BufWriter::new(&mut packed);
    out.write_all(above)?;
    write!(out, "{MARK}: {domain}\r\n")?;
    wording.pack(cover, sealed, &mut out)?;
    out.flush()?;
    drop(out);
    packed.rewind()?;
    Ok(packed)
}

/// What the mail says. `page` is where it opens; none where the recipient's own provider or program opens it.
pub(crate) fn wording(language: Language, page: Option<&str>) -> Wording {
    let texts = Texts::of(language);
    let paragraphs = match page {
        Some(page) => vec![texts.what, texts.page, page, texts.looking, texts.decline, texts.exchange],
        None => vec![texts.what, texts.program, "fairpost show message.fairpost", texts.late, texts.exchange],
    };
    let is_command = |text: &str| page.is_none() && text.starts_with("fairpost ");
    let html = paragraphs.iter().map(|text| match () {
        // The address is shown, so that everybody sees where it leads.
        () if page == Some(*text) => format!("<p><a href=\"{0}\">{0}</a></p>", escaped(text)),
        () if is_command(text) => format!("<pre>{text}</pre>"),
        () => format!("<p>{text}</p>"),
    });
    let html = html.collect::<Vec<_>>().join("\n");
    let code = language.code();
    let html = format!(
        "<!DOCTYPE html>\n<html lang=\"{code}\">\n<head><meta charset=\"utf-8\"><title>{}</title></head>\n<body>\n{html}\n</body>\n</html>\n",
        texts.title
    );
    Wording::new(texts.subject, paragraphs.join("\n\n") + "\n").html(html)
}

fn escaped(address: &str) -> String {
    address.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}

/// The texts in one language. They hold nothing that HTML would read otherwise.
struct Texts {
    subject: &'static str,
    title: &'static str,
    what: &'static str,
    page: &'static str,
    looking: &'static str,
    decline: &'static str,
    program: &'static str,
    late: &'static str,
    exchange: &'static str,
}

impl Texts {
    const fn of(language: Language) -> Self {
        match language {
            Language::English => Self {
                subject: "Certified mail from {from}",
                title: "Certified mail",
                what: "{from} has sent you a certified mail. You can read it once you have confirmed that you received it, until {expires}.",
                page: "It opens on this page:",
                looking: "Looking at the page confirms nothing. It shows who writes, and what it means to confirm; then you decide.",
                decline: "If you don't want the mail, you can decline it there, or do nothing.",
                program: "Your mail provider's service for certified mail opens it. If you use the program fairpost yourself, save the \
                          attachment, and begin with:",
                late: "Looking at it confirms nothing. After that time it stays shut.",
                exchange: "Exchange: {exchange}",
            },
            Language::German => Self {
                subject: "Einschreiben von {from}",
                title: "Einschreiben",
                what: "{from} hat Ihnen ein Einschreiben per E-Mail geschickt. Sie können es lesen, sobald Sie den Empfang bestätigt haben, \
                       und zwar bis {expires}.",
                page: "Es öffnet sich auf dieser Seite:",
                looking: "Wer die Seite nur ansieht, bestätigt nichts. Sie zeigt, wer schreibt und was eine Bestätigung bedeutet; dann \
                          entscheiden Sie.",
                decline: "Wenn Sie das Einschreiben nicht möchten, können Sie es dort ablehnen oder einfach nichts tun.",
                program: "Der Dienst Ihres Mail-Anbieters für Einschreiben öffnet es. Wenn Sie selbst das Programm fairpost benutzen, speichern \
                          Sie den Anhang und beginnen Sie mit:",
                late: "Wer es nur ansieht, bestätigt nichts. Nach dieser Zeit bleibt es verschlossen.",
                exchange: "Vorgang: {exchange}",
            },
            Language::Italian => Self {
                subject: "Raccomandata elettronica da {from}",
                title: "Raccomandata elettronica",
                what: "{from} le ha inviato una raccomandata elettronica. Potrà leggerla dopo averne confermato la ricezione, fino al {expires}.",
                page: "Si apre in questa pagina:",
                looking: "Guardare la pagina non conferma nulla. Mostra chi scrive e che cosa significa confermare; poi decide lei.",
                decline: "Se non desidera la raccomandata, può rifiutarla lì, oppure non fare nulla.",
                program: "La apre il servizio di raccomandate elettroniche del suo fornitore di posta. Se usa lei stesso il programma fairpost, \
                          salvi l'allegato e cominci con:",
                late: "Guardarla non conferma nulla. Dopo quel termine resta chiusa.",
                exchange: "Pratica: {exchange}",
            },
        }
    }
}
