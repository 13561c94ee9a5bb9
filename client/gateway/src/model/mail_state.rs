//! The questions about a mail's state, each with its SQL condition on `mails` (`store::tests::mail_state`).
//!
//! Whatever asks a recipient for an answer depends on [`Mail::may_invite`]. Notices of an outcome don't, and only a
//! disabled link stops them. A stopped mailing or a queued withdrawal only postpones an invitation: see
//! `queue::deliver::submit`.

use fairpost::Timestamp;

use super::Mail;

/// [`Stage::is_end`](super::Stage::is_end), and its opposite.
pub(crate) const HAS_VERDICT: &str = "stage NOT IN ('sealed', 'sent')";
pub(crate) const LACKS_VERDICT: &str = "stage IN ('sealed', 'sent')";
/// Whether [`Mail::undecidable_since`] has a time. An index has the same condition.
pub(crate) const IS_UNDECIDABLE: &str = "undecidable IS NOT NULL AND decided IS NULL";

impl Mail {
    /// Since when the cluster can no longer decide the mail. `None` if it is open, or has a verdict after all.
    pub(crate) fn undecidable_since(&self) -> Option<Timestamp> {
        self.undecidable.filter(|_| !self.stage.is_end())
    }

    /// Whether a verdict is still to be expected.
    pub(crate) const fn is_open(&self) -> bool {
        !self.stage.is_end() && self.undecidable.is_none()
    }

    pub(crate) fn is_open_sql() -> String {
        format!("{LACKS_VERDICT} AND undecidable IS NULL")
    }

    /// Whether the cluster would still take an answer or a withdrawal.
    pub(crate) fn is_answerable(&self, now: Timestamp) -> bool {
        self.is_open() && now < self.expires
    }

    pub(crate) fn is_answerable_sql(now: &str) -> String {
        format!("{} AND expires > {now}", Self::is_open_sql())
    }

    /// [`Mail::may_invite`] without the deadline. A further reason to stop writing to a recipient belongs here.
    pub(crate) const fn awaits_recipient(&self) -> bool {
        self.is_open() && self.bounce.is_none() && !self.is_link_disabled
    }

    /// [`Mail::awaits_recipient`] in SQL.
    pub(crate) fn awaits_recipient_sql() -> String {
        format!("{} AND bounce IS NULL AND link_disabled = 0", Self::is_open_sql())
    }

    /// Whether the recipient may get an invitation, a reminder, or a request to finish his answer.
    pub(crate) fn may_invite(&self, now: Timestamp) -> bool {
        self.awaits_recipient() && now < self.expires
    }

    pub(crate) fn may_invite_sql(now: &str) -> String {
        format!("{} AND expires > {now}", Self::awaits_recipient_sql())
    }
}
