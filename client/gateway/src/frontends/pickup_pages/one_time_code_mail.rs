//! The mail that carries a one-time code.

use fairpost::Spool;

use super::request_context::MailPageContext;
use crate::delivery::message::{Message, TextBlock};
use crate::model::random_id;

/// Composes the mail, in the language of the page that requested the code.
pub(super) fn write(context: &MailPageContext, code: &str) -> anyhow::Result<Spool> {
    let (presentation, domain) = (&context.presentation, &context.pickup.gateway.config.domain);
    let url = format!(
        "{}/m/{}",
        context.pickup.settings.url.trim_end_matches('/'),
        context.delivery.link.expose_secret()
    );
    let message = Message {
        trace_fields: Vec::new(),
        from: (
            format!("{} - {}", context.translate("service-name"), presentation.brand.provider.name),
            format!("no-reply@{domain}"),
        ),
        to: context.delivery.recipient.clone(),
        subject: context.translate("code-mail-subject"),
        date: context.now,
        id: format!("{}@{domain}", random_id()),
        // Out-of-office programs don't answer it (RFC 3834). No Reply-To: the sender must never be quoted the code.
        extra_fields: vec![("Auto-Submitted", "auto-generated".to_owned())],
        title: context.translate("code-mail-subject"),
        blocks: vec![
            TextBlock::Code { label: context.translate("code-mail-code"), code: code.to_owned() },
            TextBlock::Link {
                label: context.translate("code-second"),
                introduction: context.translate("code-mail-where"),
                url,
            },
            TextBlock::Paragraph(context.translate("code-mail-validity")),
            TextBlock::Note(context.translate("code-mail-warning")),
            TextBlock::Note(context.translate("notify-footer")),
        ],
        attachments: Vec::new(),
    };
    let message = message.with_mail_number(&presentation.texts, &context.delivery.exchange);
    Ok(Spool::of(message.write(&presentation.brand, &presentation.texts)?)?)
}
