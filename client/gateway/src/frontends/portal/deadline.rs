//! A draft's last day. Unless the sender has chosen one, it is counted from the sending.

use std::time::Duration;

use fairpost::{Address, Span, Timestamp, seal};

use super::visit::User;
use crate::model::{DelayAfterSubmission, Mail, spelling};
use crate::storage::store::portal_drafts::Fields;

const DAY_MILLIS: u64 = 86_400_000;

pub(super) fn default_days(user: &User, sender: &Address) -> u64 {
    let days = user.gateway().config.setting(sender, |profile| profile.days);
    days.map_or(seal::Options::default().lifetime.millis() / DAY_MILLIS, u64::from)
}

/// The default last day for accepting. `None` if its end could exceed the cluster's longest deadline: the deadline is
/// then not rounded to the end of a day.
pub(super) fn default_last_day(user: &User, sender: &Address) -> Option<String> {
    let days = default_days(user, sender);
    let day = user.local_time(user.now.plus(Span::from_millis(days * DAY_MILLIS))).date();
    (days < u64::from(user.gateway().clusters.max_days())).then(|| day.to_string())
}

/// Whether the chosen last day leaves the recipient less than a day.
pub(super) fn is_short(user: &User, fields: &Fields) -> bool {
    spelling::date(fields.get("last_day")).is_some_and(|day| day <= user.local_time(user.now).date())
}

/// How many days after the day of its sending a mail's last day was, at most as many as a new mail can have.
pub(super) fn days_of(user: &User, mail: &Mail) -> u64 {
    // A deadline at midnight ends the day before.
    let last_moment = Timestamp::from_millis(mail.expires.millis().saturating_sub(1)).unwrap_or(mail.expires);
    let [first_day, last_day] = [mail.created, last_moment].map(|at| user.local_time(at).date());
    let days = last_day.duration_since(first_day).as_hours().max(0).unsigned_abs() / 24;
    days.min(u64::from(user.gateway().clusters.max_days()))
}

/// The form's field `last_day` for a period of so many days from today. It is empty for the default period.
pub(super) fn last_day_field(user: &User, sender: &Address, days: u64) -> String {
    if days == default_days(user, sender) {
        return String::new();
    }
    // The end of a later day could exceed the cluster's longest deadline.
    let days = days.min(u64::from(user.gateway().clusters.max_days()).saturating_sub(1));
    user.local_time(user.now).date().saturating_add(Duration::from_millis(days * DAY_MILLIS)).to_string()
}

/// The text of the form's field `reminders`, with only those that come within so many days.
pub(super) fn reminders_field(days: u64, reminders: &[DelayAfterSubmission]) -> String {
    let lifetime = days * DAY_MILLIS;
    let before_deadline = reminders.iter().filter(|delay| delay.span().millis() < lifetime);
    before_deadline.map(|delay| String::from(*delay).replace('d', "")).collect::<Vec<_>>().join(", ")
}
