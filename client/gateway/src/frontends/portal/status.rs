//! A mail's status in words: its badge, and what its page says of the cause and of the next step.

use maud::{Html, html};

use super::visit::User;
use crate::common::idn::display_address;
use crate::model::Mail;
use crate::model::mail_status::{Cause, MailStatus, State};
use crate::model::mailing::held_until;

pub(super) fn badge(user: &User, status: MailStatus) -> Html {
    let class = if status.has_delivery_problem() { "problem" } else { status.state.name() };
    html! { span.badge.(class) { (user.translate(status.text_id())) } }
}

pub(super) fn describe_cause(user: &User, mail: &Mail, cause: Cause) -> String {
    let (recipient, time) = (display_address(mail.recipient.as_str()), user.texts.date(held_until(mail)));
    let domain = &user.gateway().config.domain;
    user.texts.format(cause.text_id(), &[("recipient", &recipient), ("domain", domain), ("time", &time)])
}

/// What has happened to the mail, and what to do. Empty if all is well. Without `has_letter` there is no "Send again".
pub(super) fn advice(user: &User, mail: &Mail, status: MailStatus, has_letter: bool) -> String {
    let MailStatus { state, cause, is_replaced, .. } = status;
    let text = |id| user.translate_with(id, "recipient", display_address(mail.recipient.as_str()));
    let is_undelivered = matches!(cause, Some(Cause::Bounce(_)));
    let mut sentences = Vec::from_iter(is_undelivered.then(|| text("portal-undelivered")));
    sentences.extend(match cause {
        _ if is_replaced && state == State::Accepted => Some(text("portal-replaced-accepted")),
        _ if is_replaced && state.has_failed() => Some(text("portal-attention-replaced")),
        _ if is_replaced && status.is_on_its_way() => Some(text("portal-replaced-open")),
        Some(cause) => Some(describe_cause(user, mail, cause)),
        None if status.has_delivery_problem() => Some(text("portal-attention-open")),
        None => {
            (state.has_failed() && !status.is_handled && has_letter).then(|| text("portal-attention-ended"))
        }
    });
    let may_be_sent_again =
        state == State::Undecidable || state.has_failed() && (cause.is_some() || status.can_be_dismissed());
    sentences.extend((may_be_sent_again && !has_letter && !is_replaced).then(|| text("portal-letter-gone")));
    sentences.join(" ")
}
