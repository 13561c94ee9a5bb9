//! A mail's timeline as its firm sees it: what happened on its way, and who did what.

use maud::{Markup, html};

use super::layout;
use super::visit::User;
use crate::common::idn::readable;
use crate::model::{Mail, Outage, Stage, TimelineEntry, TimelineEventKind, reference};
use crate::storage::store::staff_actions::{SUPPORT, StaffAction, StaffEntry};

pub(super) fn render(user: &User, mail: &Mail, entries: &[TimelineEntry], actions: &[StaffEntry]) -> Markup {
    // Archiving may have erased who it was.
    let author = sent_by(mail).or_else(|| (!mail.is_archived).then(|| readable(mail.sender.as_str())));
    let mut events = vec![(mail.created, None, user.say("portal-submitted"), author, false)];
    // The actions name the provider already.
    events.extend(entries.iter().filter(|entry| entry.step != TimelineEventKind::ProviderWithdrew).map(
        |entry| {
            let (until, detail) = match Outage::of_entry(entry) {
                Some(outage) => (Some(outage.ended), Some(outage.reason).filter(|reason| !reason.is_empty())),
                None => (None, entry.public_detail().map(str::to_owned)),
            };
            (entry.at, until, user.say(&entry.step.text_id()), detail, entry.step.is_problem())
        },
    ));
    events.extend(actions.iter().map(|entry| (entry.at, None, describe(user, entry), None, false)));
    events.sort_by_key(|(at, ..)| *at);
    if let Some(decided) = mail.decided {
        // The outcome has the cluster's time, so it goes by the minute that is shown. It is handled only afterwards.
        let dismissals = actions.iter().filter(|entry| entry.action == StaffAction::Dismiss);
        let handled = dismissals.map(|entry| entry.at).filter(|at| decided < *at).min();
        let place = events.partition_point(|(at, ..)| {
            at.seconds() / 60 <= decided.seconds() / 60 && handled.is_none_or(|handled| *at < handled)
        });
        let has_failed = !matches!(mail.stage, Stage::Accepted | Stage::Withdrawn);
        events.insert(place, (decided, None, layout::status_name(user, mail.stage), None, has_failed));
    }
    html! {
        ol.timeline {
            @for (at, until, label, detail, is_problem) in events {
                li.problem[is_problem] {
                    (label)
                    p.hint {
                        (user.texts.date(at))
                        @if let Some(until) = until { " – " (user.texts.date(until)) }
                        @if let Some(detail) = detail { " · " bdi { (detail) } }
                    }
                }
            }
        }
    }
}

/// Who sent the mail, unless its sender did so herself.
pub(super) fn sent_by(mail: &Mail) -> Option<String> {
    reference::sent_by(mail).map(user_or_key)
}

fn user_or_key(actor: &str) -> String {
    if actor.contains('@') { readable(actor) } else { format!("API ({actor})") }
}

fn describe(user: &User, entry: &StaffEntry) -> String {
    let actor = match entry.actor.as_str() {
        "" => user.say("portal-erased-user"),
        SUPPORT => user.brand.provider.name.clone(),
        actor => user_or_key(actor),
    };
    let id = match entry.action {
        StaffAction::Remind => "portal-reminded-by",
        StaffAction::Resend => "portal-resent-by",
        StaffAction::Withdraw => "portal-withdrawn-by",
        StaffAction::Dismiss => "portal-dismissed-by",
    };
    user.say_with(id, "user", actor)
}
