//! What a sender is told of a mail: its state and the cause, derived from its facts by [`MailStatus::of`] alone.
//!
//! Pages, notifications, files and the API take both from here (`portal::tests::statuses`). To add a cause, give
//! [`MailFacts`] its field, read that in `store::mail_status`, and add a row to [`MailFacts::cause`].

use fairpost_mime::dsn;

use super::{Mail, Stage};

/// Begins [`Mail::bounce`] if the provider is to blame. It is stored, and the API shows it as `detail`.
pub(crate) const NEVER_SENT_REASON: &str = "the mail could not be sent before its deadline";

/// Refines a mail's [`Stage`] while it has no verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Its invitation is about to leave.
    Sending,
    /// Its mailing keeps its invitation back.
    Held,
    AwaitingAcceptance,
    /// Its withdrawal is queued. An acceptance may still come first.
    Withdrawing,
    /// The cluster can no longer decide it.
    Undecidable,
    Accepted,
    Refused,
    Expired,
    Withdrawn,
    Undeliverable,
}

/// Why a mail is in its state, if that is not the recipient's or the sender's own doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The invitation has failed permanently.
    Bounce(dsn::Cause),
    MailingStopped,
    MailingWithdrawn,
    /// A restore has stopped its mailing, and its invitation may have left since the backup.
    MailingRestored,
    /// Its mailing stayed stopped until the deadline.
    NeverInvited,
    /// A restore has rebuilt it, and its recipient is not known to have got his link.
    InvitationUnconfirmed,
    LinkDisabled,
    ProviderWithdrew,
    /// The cluster has lost what it needs for a verdict.
    Undecidable,
}

/// Why a mailing keeps an invitation back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    Stopped,
    Withdrawn,
}

/// All that a status depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MailFacts {
    pub(crate) stage: Stage,
    pub(crate) bounce: Option<dsn::Cause>,
    pub(crate) is_undecidable: bool,
    pub(crate) is_link_disabled: bool,
    pub(crate) hold: Option<Hold>,
    /// Whether its invitation is being handed to the relay, which no hold can stop.
    pub(crate) is_at_relay: bool,
    /// Whether its invitation was waiting in the backup that the database was restored from.
    pub(crate) is_restored: bool,
    pub(crate) is_invited: bool,
    pub(crate) is_invitation_unconfirmed: bool,
    pub(crate) is_withdrawal_queued: bool,
    pub(crate) has_provider_withdrawal: bool,
    /// The mark that a failure or a report sets, and a user clears.
    pub(crate) needs_attention: bool,
    pub(crate) is_replaced: bool,
    /// `None` outside a mailing. Otherwise, whether a user has marked its row as handled.
    pub(crate) is_row_handled: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MailStatus {
    pub(crate) state: State,
    pub(crate) cause: Option<Cause>,
    pub(crate) needs_attention: bool,
    /// Whether another mail was sent in its place.
    pub(crate) is_replaced: bool,
    /// Whether it has failed, and a user has dealt with that. A withdrawal sets no attention mark, so only a
    /// mailing's row records that it was handled.
    pub(crate) is_handled: bool,
}

impl MailFacts {
    /// The facts in the mail's own row. They decide its final states and the cause of a bounce.
    pub(crate) fn of(mail: &Mail) -> Self {
        Self {
            stage: mail.stage,
            bounce: mail.bounce.as_deref().map(bounce_cause),
            is_undecidable: mail.undecidable.is_some(),
            is_link_disabled: mail.is_link_disabled,
            hold: None,
            is_at_relay: false,
            is_restored: false,
            is_invited: mail.stage != Stage::Sealed,
            is_invitation_unconfirmed: false,
            is_withdrawal_queued: false,
            has_provider_withdrawal: false,
            needs_attention: false,
            is_replaced: false,
            is_row_handled: None,
        }
    }

    const fn state(&self) -> State {
        match self.stage {
            Stage::Sealed | Stage::Sent if self.is_undecidable => State::Undecidable,
            Stage::Sealed | Stage::Sent if self.is_withdrawal_queued || self.bounce.is_some() => {
                State::Withdrawing
            }
            Stage::Sealed if self.hold.is_some() && (self.is_restored || !self.is_at_relay) => State::Held,
            stage => State::of_stage(stage),
        }
    }

    /// The first row that applies wins.
    fn cause(&self, state: State) -> Option<Cause> {
        match state {
            State::Accepted | State::Refused => None,
            State::Undecidable => Some(Cause::Undecidable),
            State::Withdrawing | State::Withdrawn if self.has_provider_withdrawal => {
                Some(Cause::ProviderWithdrew)
            }
            State::Held if self.hold == Some(Hold::Withdrawn) => Some(Cause::MailingWithdrawn),
            State::Held if self.is_restored => Some(Cause::MailingRestored),
            State::Held => Some(Cause::MailingStopped),
            State::Expired if self.hold.is_some() && !self.is_invited => Some(Cause::NeverInvited),
            _ if self.bounce.is_some() => self.bounce.map(Cause::Bounce),
            State::Sending | State::AwaitingAcceptance if self.is_link_disabled => Some(Cause::LinkDisabled),
            State::AwaitingAcceptance | State::Expired if self.is_invitation_unconfirmed => {
                Some(Cause::InvitationUnconfirmed)
            }
            _ => None,
        }
    }
}

impl MailStatus {
    pub(crate) fn of(facts: MailFacts) -> Self {
        let MailFacts { needs_attention, is_replaced, is_row_handled, .. } = facts;
        let state = facts.state();
        let was_never_marked = state == State::Withdrawn && is_row_handled.is_some() && !is_replaced;
        let is_handled = is_row_handled == Some(true) || !needs_attention && !was_never_marked;
        Self {
            state,
            cause: facts.cause(state),
            needs_attention,
            is_replaced,
            is_handled: state.has_failed() && is_handled,
        }
    }

    /// Whether the mail is under way, and a report asks its sender to look at it.
    pub(crate) const fn has_delivery_problem(self) -> bool {
        self.needs_attention && matches!(self.state, State::Sending | State::AwaitingAcceptance)
    }

    /// Whether its recipient has, or is about to get, an invitation that he can answer.
    pub(crate) const fn is_on_its_way(self) -> bool {
        matches!(
            (self.state, self.cause),
            (State::Sending | State::AwaitingAcceptance, None | Some(Cause::InvitationUnconfirmed))
                | (_, Some(Cause::MailingRestored))
        )
    }

    /// Whether "Mark as handled" would change anything.
    pub(crate) const fn can_be_dismissed(self) -> bool {
        self.needs_attention || self.state.has_failed() && !self.is_handled
    }

    /// The id of its name in lists and files.
    pub(crate) const fn text_id(self) -> &'static str {
        match self.cause {
            _ if self.has_delivery_problem() => "portal-status-problem",
            Some(Cause::NeverInvited) => State::Held.text_id(),
            _ => self.state.text_id(),
        }
    }
}

impl State {
    /// The state of a mail to which nothing unusual has happened.
    pub(crate) const fn of_stage(stage: Stage) -> Self {
        match stage {
            Stage::Sealed => Self::Sending,
            Stage::Sent => Self::AwaitingAcceptance,
            Stage::Accepted => Self::Accepted,
            Stage::Refused => Self::Refused,
            Stage::Expired => Self::Expired,
            Stage::Withdrawn => Self::Withdrawn,
            Stage::Undeliverable => Self::Undeliverable,
        }
    }

    /// Its name in the API and in the style sheet, and the id of its text.
    const fn name_and_text_id(self) -> (&'static str, &'static str) {
        match self {
            Self::Sending => ("sealed", "portal-status-sealed"),
            Self::Held => ("held", "outcome-not-sent"),
            Self::AwaitingAcceptance => ("sent", "portal-status-sent"),
            Self::Withdrawing => ("withdrawing", "portal-status-withdrawing"),
            Self::Undecidable => ("undecidable", "outcome-undecidable"),
            Self::Accepted => ("accepted", "outcome-accepted"),
            Self::Refused => ("refused", "outcome-refused"),
            Self::Expired => ("expired", "outcome-expired"),
            Self::Withdrawn => ("withdrawn", "outcome-withdrawn"),
            Self::Undeliverable => ("undeliverable", "outcome-undeliverable"),
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        self.name_and_text_id().0
    }

    pub(crate) const fn text_id(self) -> &'static str {
        self.name_and_text_id().1
    }

    /// Whether a verdict is still to be expected.
    pub(crate) const fn is_open(self) -> bool {
        matches!(self, Self::Sending | Self::Held | Self::AwaitingAcceptance | Self::Withdrawing)
    }

    /// Whether it has a verdict other than an acceptance.
    pub(crate) const fn has_failed(self) -> bool {
        matches!(self, Self::Refused | Self::Expired | Self::Withdrawn | Self::Undeliverable)
    }
}

impl Cause {
    /// Its name in the API, and the id of the text that explains it and says what to do.
    const fn name_and_text_id(self) -> (&'static str, &'static str) {
        match self {
            Self::Bounce(dsn::Cause::Provider) => ("provider", "notify-advice-provider"),
            Self::Bounce(dsn::Cause::Size) => ("size", "notify-advice-size"),
            Self::Bounce(dsn::Cause::Filter) => ("filter", "notify-advice-filter"),
            Self::Bounce(dsn::Cause::MailboxFull) => ("mailbox_full", "notify-advice-full"),
            Self::Bounce(dsn::Cause::Address) => ("address", "notify-check-address"),
            Self::MailingStopped => ("mailing_stopped", "mailing-held"),
            Self::MailingWithdrawn => ("mailing_withdrawn", "mailing-unsent-withdrawn"),
            Self::MailingRestored => ("mailing_restored", "mailing-unsent-restored"),
            Self::NeverInvited => ("never_invited", "mailing-unsent-expired"),
            Self::InvitationUnconfirmed => ("invitation_unconfirmed", "report-invitation-unconfirmed"),
            Self::LinkDisabled => ("link_disabled", "report-link-disabled"),
            Self::ProviderWithdrew => ("provider_withdrew", "report-provider-withdrew"),
            Self::Undecidable => ("undecidable", "report-undecidable"),
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        self.name_and_text_id().0
    }

    /// The text may use the variables `recipient`, `domain`, and `time` for the end of a hold.
    pub(crate) const fn text_id(self) -> &'static str {
        self.name_and_text_id().1
    }
}

/// The relay's reply alone may read like a wrong address or a full mailbox, so the provider's own mark comes first.
pub(crate) fn bounce_cause(bounce: &str) -> dsn::Cause {
    if bounce.starts_with(NEVER_SENT_REASON) { dsn::Cause::Provider } else { dsn::Cause::of(bounce) }
}
