//! A mail's timeline as its certificate shows it.

use fairpost::delivery_certificate::{Event, EventKind};

use crate::model::{Outage, TimelineEntry, TimelineEventKind};

/// `None` for an entry that does not concern the delivery.
pub(super) fn event(entry: &TimelineEntry) -> Option<Event> {
    let kind = match entry.step {
        TimelineEventKind::Invited => EventKind::InvitationSent,
        TimelineEventKind::Bounced => EventKind::InvitationBounced,
        TimelineEventKind::Delayed => EventKind::InvitationDelayed,
        TimelineEventKind::Reminded => EventKind::ReminderSent,
        TimelineEventKind::CodeSent => EventKind::CodeSent,
        TimelineEventKind::SmsSent => EventKind::SmsCodeSent,
        TimelineEventKind::Authenticated => EventKind::Authenticated,
        TimelineEventKind::LinkSent => EventKind::LinkSent,
        TimelineEventKind::ServerAccepted => EventKind::ServerAccepted,
        TimelineEventKind::Relayed => EventKind::InvitationRelayed,
        TimelineEventKind::Held => EventKind::InvitationHeld,
        TimelineEventKind::Filtered => EventKind::InvitationFiltered,
        TimelineEventKind::ProviderRefused => EventKind::ProviderRefused,
        TimelineEventKind::ForwardingFailed => EventKind::ForwardingFailed,
        TimelineEventKind::Replied => EventKind::ReplyReceived,
        TimelineEventKind::UnknownReport => EventKind::ReportReceived,
        TimelineEventKind::ReminderBounced => EventKind::ReminderBounced,
        TimelineEventKind::NotificationBounced | TimelineEventKind::WithdrawalNoticeFailed => return None,
        TimelineEventKind::CodeFailed => EventKind::CodeFailed,
        TimelineEventKind::SmsFailed => EventKind::SmsFailed,
        TimelineEventKind::LoginFailed => EventKind::LoginFailed,
        TimelineEventKind::Outage => EventKind::Outage,
        TimelineEventKind::OutageCorrected => EventKind::OutageCorrected,
        TimelineEventKind::RecordsLost => EventKind::RecordsLost,
        TimelineEventKind::Undecidable => EventKind::Undecidable,
        TimelineEventKind::LinkDisabled => EventKind::LinkDisabled,
        TimelineEventKind::ProviderWithdrew => EventKind::ProviderWithdrew,
        TimelineEventKind::Erased => EventKind::ContentErased,
        TimelineEventKind::InvitationLate => EventKind::InvitationLate,
        TimelineEventKind::InvitationUnsent => EventKind::InvitationUnsent,
        TimelineEventKind::InvitationUnconfirmed => EventKind::InvitationUnconfirmed,
        TimelineEventKind::PageFailed => EventKind::PageFailed,
        TimelineEventKind::MailUnavailable => EventKind::MailUnavailable,
        TimelineEventKind::ChoseToAccept => EventKind::ChoseToAccept,
        TimelineEventKind::ChoseToDecline => EventKind::ChoseToDecline,
        TimelineEventKind::ConfirmationAwaited => EventKind::ConfirmationAwaited,
        TimelineEventKind::DisplayFailed => EventKind::DisplayFailed,
        TimelineEventKind::Displayed => EventKind::Displayed,
        TimelineEventKind::NoticeFailed => EventKind::NoticeFailed,
        TimelineEventKind::ConfirmerFailed => EventKind::ConfirmerFailed,
        TimelineEventKind::AnswerFailed => EventKind::AnswerFailed,
    };
    if let Some(Outage { began, ended, reason }) = Outage::of_entry(entry) {
        let event = Event::new(began, kind).until(ended);
        return Some(if reason.is_empty() { event } else { event.with_detail(reason) });
    }
    Some(entry.public_detail().into_iter().fold(Event::new(entry.at, kind), Event::with_detail))
}
