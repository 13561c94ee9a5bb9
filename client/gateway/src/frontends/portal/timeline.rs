//! A mail's timeline as its firm sees it: what happened on its way, and who did what.

use maud::{Html, html};

use super::visit::User;
use crate::common::idn::display_address;
use crate::model::mail_status::State;
use crate::model::{Mail, Outage, Stage, TimelineEntry, TimelineEventKind, own_reasons, reference};
use crate::storage::store::staff_actions::{SUPPORT_ACTOR, StaffAction, StaffEntry};

pub(super) fn render(user: &User, mail: &Mail, entries: &[TimelineEntry], actions: &[StaffEntry]) -> Html {
    // An archived mail may have lost its `sent_by`, so the sender need not be its author.
    let author = sent_by(mail).or_else(|| (!mail.is_archived).then(|| display_address(mail.sender.as_str())));
    let mut events = vec![(mail.created, None, user.translate("portal-submitted"), author, false)];
    // A withdrawal by the provider is among the staff actions already.
    events.extend(entries.iter().filter(|entry| entry.step != TimelineEventKind::ProviderWithdrew).map(
        |entry| {
            let (until, detail) = match Outage::of_entry(entry) {
                Some(outage) => (Some(outage.ended), Some(outage.reason).filter(|reason| !reason.is_empty())),
                None => (None, entry.public_detail().map(str::to_owned)),
            };
            let detail = detail.map(|detail| own_reasons::translate(&user.texts, &detail).unwrap_or(detail));
            (entry.at, until, user.translate(&entry.step.text_id()), detail, entry.step.is_problem())
        },
    ));
    events.extend(actions.iter().map(|entry| (entry.at, None, describe(user, entry), None, false)));
    events.sort_by_key(|(at, ..)| *at);
    if let Some(decided) = mail.decided {
        // The verdict's time is by the cluster's clock, so it is ordered only by the displayed minute. It still
        // precedes a user's later dismissal of the attention mark.
        let dismissals = actions.iter().filter(|entry| entry.action == StaffAction::Dismiss);
        let dismissed_at = dismissals.map(|entry| entry.at).filter(|at| decided < *at).min();
        let index = events.partition_point(|(at, ..)| {
            at.seconds() / 60 <= decided.seconds() / 60
                && dismissed_at.is_none_or(|dismissed_at| *at < dismissed_at)
        });
        let has_failed = !matches!(mail.stage, Stage::Accepted | Stage::Withdrawn);
        events.insert(
            index,
            (decided, None, user.translate(State::of_stage(mail.stage).text_id()), None, has_failed),
        );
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
    if actor.contains('@') { display_address(actor) } else { format!("API ({actor})") }
}

fn describe(user: &User, entry: &StaffEntry) -> String {
    let actor = match entry.actor.as_str() {
        "" => user.translate("portal-erased-user"),
        SUPPORT_ACTOR => user.brand.provider.name.clone(),
        actor => user_or_key(actor),
    };
    let id = match entry.action {
        StaffAction::Remind => "portal-reminded-by",
        StaffAction::Resend => "portal-resent-by",
        StaffAction::Withdraw => "portal-withdrawn-by",
        StaffAction::Dismiss => "portal-dismissed-by",
    };
    user.translate_with(id, "user", actor)
}
