//! A mailing: one letter for the rows of a table, each of which becomes a certified mail with files of its own.

use fairpost::{Address, Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::mail_status::{Cause, MailStatus, State};
use super::{DelayAfterSubmission, Mail, MailId, MailingId, SecondFactor, WaivedAuthFactor, is_same};

/// For how long after a start the unsent rows can still be sent.
pub(crate) const UNSENT_RETENTION: Span = Span::from_seconds(30 * 86_400);

/// How many invitations of a mailing may be on their way to the relay, and so leave after a stop.
pub(crate) const MAX_IN_FLIGHT: usize = 5;

/// The row that a mail was made of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailingPlace {
    pub mailing: MailingId,
    pub number: u32,
    /// Whether summaries replace the mail's notifications. Its opening is then kept as long as its content.
    pub is_summarized: bool,
    /// `[position, total]` of this row among those to the same recipient, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub among: Option<[u32; 2]>,
}

#[derive(Clone, Debug)]
pub(crate) struct Mailing {
    pub(crate) id: MailingId,
    pub(crate) sender: Address,
    /// The user who wrote it, unless she has been erased.
    pub(crate) author: Option<Address>,
    pub(crate) created: Timestamp,
    /// When sending was last started.
    pub(crate) started_at: Timestamp,
    pub(crate) metadata: About,
    /// Whether its [`CommonLetter`] is still stored.
    pub(crate) has_common_letter: bool,
    /// When a user last stopped or withdrew it, unless it was started again since, and who, unless she has been erased.
    pub(crate) stop: Option<(Timestamp, Option<Address>)>,
}

/// Until when a stopped mailing holds back the invitation of a mail that is already sealed: half of the mail's
/// lifetime. The mail is then withdrawn, since its recipient would have too little time left.
pub(crate) fn held_until(mail: &Mail) -> Timestamp {
    mail.created.plus(Span::from_millis(mail.expires.distance(mail.created).millis() / 2))
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct About {
    pub(crate) subject: String,
    /// The language in which its author used the portal.
    pub(crate) language: String,
    pub(crate) is_summarized: bool,
    pub(crate) has_passphrases: bool,
    /// Set once it has been withdrawn: the reason, which may be empty.
    pub(crate) withdrawal: Option<String>,
}

/// What all rows share, besides the subject.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CommonLetter {
    pub(crate) sender_name: String,
    pub(crate) text: String,
    pub(crate) files: Vec<StoredFile>,
    pub(crate) language: String,
    pub(crate) last_day: Option<String>,
    /// Without `last_day`: how many days after a row is sent its last day is.
    pub(crate) days: Option<u64>,
    pub(crate) reminders: Option<Vec<DelayAfterSubmission>>,
    /// Each row replaces its passphrase or number.
    pub(crate) factor: Option<SecondFactor>,
    pub(crate) confirmer: Option<String>,
    pub(crate) waive: Option<WaivedAuthFactor>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredFile {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) size: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// Its place in the pasted table, counting headings and empty rows as a spreadsheet does.
    pub(crate) number: u32,
    pub(crate) recipient: Address,
    pub(crate) content: RowContent,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RowContent {
    pub(crate) name: String,
    pub(crate) reference: String,
    pub(crate) phone: String,
    /// See [`MailingPlace::among`].
    pub(crate) among: Option<[u32; 2]>,
    pub(crate) files: Vec<StoredFile>,
}

/// Why a row was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnsentReason {
    Stopped,
    /// After this reason and the next, it can't be sent any more.
    Withdrawn,
    /// It was held until its deadline. This reason is never stored.
    Expired,
    StoppedByProvider,
    /// It may have been sent after the backup was taken.
    RestoredFromBackup,
    NotPermitted,
    FileLost,
    Quota,
    DailyLimit,
    Deadline,
    Unavailable,
    Malware,
    TooLargeToScan,
    Refused,
}

impl UnsentReason {
    pub(crate) const ALL: [Self; 14] = [
        Self::Expired,
        Self::Stopped,
        Self::Withdrawn,
        Self::StoppedByProvider,
        Self::RestoredFromBackup,
        Self::NotPermitted,
        Self::FileLost,
        Self::Quota,
        Self::DailyLimit,
        Self::Deadline,
        Self::Unavailable,
        Self::Malware,
        Self::TooLargeToScan,
        Self::Refused,
    ];

    /// Its name in the database.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Stopped => "stopped",
            Self::Withdrawn => "withdrawn",
            Self::Expired => "expired",
            Self::StoppedByProvider => "provider",
            Self::RestoredFromBackup => "restored",
            Self::NotPermitted => "sender",
            Self::FileLost => "file",
            Self::Quota => "quota",
            Self::DailyLimit => "limit",
            Self::Deadline => "deadline",
            Self::Unavailable => "unavailable",
            Self::Malware => "malware",
            Self::TooLargeToScan => "unscanned",
            Self::Refused => "refused",
        }
    }

    /// The text may use the variable `reason`.
    pub(crate) fn text_id(self) -> String {
        format!("mailing-unsent-{}", self.name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowState {
    Waiting,
    Unsent(UnsentReason),
    /// It is a mail already, but its invitation is kept back for this reason.
    InvitationHeld(UnsentReason),
    Sent(State),
}

/// The states by which rows are counted, in the order in which they are shown.
const COUNTED_STATES: [RowState; 10] = [
    RowState::Waiting,
    RowState::Sent(State::AwaitingAcceptance),
    RowState::Sent(State::Withdrawing),
    RowState::Sent(State::Accepted),
    RowState::Sent(State::Refused),
    RowState::Sent(State::Expired),
    RowState::Sent(State::Undeliverable),
    RowState::Sent(State::Undecidable),
    RowState::Sent(State::Withdrawn),
    RowState::Unsent(UnsentReason::Stopped),
];

impl RowState {
    /// The state of a row that has become a mail.
    pub(crate) const fn of(status: MailStatus) -> Self {
        match status.cause {
            Some(Cause::MailingStopped) => Self::InvitationHeld(UnsentReason::Stopped),
            Some(Cause::MailingRestored) => Self::InvitationHeld(UnsentReason::RestoredFromBackup),
            Some(Cause::MailingWithdrawn) => Self::InvitationHeld(UnsentReason::Withdrawn),
            // The mailing was never resumed, so this letter must not be sent on paper either.
            Some(Cause::NeverInvited) => Self::Unsent(UnsentReason::Expired),
            _ => Self::Sent(status.state),
        }
    }

    /// The name under which it is counted.
    pub(crate) const fn status(self) -> &'static str {
        match self {
            Self::Waiting | Self::Sent(State::Sending) => "waiting",
            Self::Unsent(_) | Self::InvitationHeld(_) => "unsent",
            Self::Sent(state) => state.name(),
        }
    }

    pub(crate) const fn text_id(self) -> &'static str {
        match self {
            Self::Waiting | Self::Sent(State::Sending) => "mailing-status-waiting",
            Self::Unsent(_) | Self::InvitationHeld(_) => State::Held.text_id(),
            Self::Sent(state) => state.text_id(),
        }
    }

    /// Whether its invitation is still to leave.
    pub(crate) const fn awaits_invitation(self) -> bool {
        matches!(self, Self::Waiting | Self::Sent(State::Sending))
    }

    pub(crate) const fn is_unsent(self) -> bool {
        self.unsent_reason().is_some()
    }

    pub(crate) const fn unsent_reason(self) -> Option<UnsentReason> {
        if let Self::Unsent(reason) | Self::InvitationHeld(reason) = self { Some(reason) } else { None }
    }

    pub(crate) const fn is_resumable(self) -> bool {
        !matches!(self.unsent_reason(), None | Some(UnsentReason::Withdrawn | UnsentReason::Expired))
    }

    /// Whether its mail has no outcome yet.
    pub(crate) const fn is_undecided(self) -> bool {
        self.is_open() || matches!(self, Self::InvitationHeld(_))
    }

    pub(crate) const fn is_open(self) -> bool {
        matches!(self, Self::Sent(state) if state.is_open())
    }

    /// Whether it is open, and its invitation has left.
    pub(crate) const fn is_invited(self) -> bool {
        matches!(self, Self::Sent(State::AwaitingAcceptance))
    }

    /// Whether its letter has to go by post: it was declined, expired, undeliverable or withdrawn.
    pub(crate) const fn needs_paper_letter(self) -> bool {
        matches!(self, Self::Sent(state) if state.has_failed())
    }
}

/// The state of a row's current letter: see [`RowProgress::follow_replacements`].
#[derive(Clone, Debug)]
pub(crate) struct RowProgress {
    pub(crate) number: u32,
    pub(crate) recipient: Address,
    pub(crate) state: RowState,
    pub(crate) mail: Option<MailId>,
    pub(crate) expires: Option<Timestamp>,
    /// The status of `mail`.
    pub(crate) status: Option<MailStatus>,
    /// Whether it was in a download of the letters that go by post.
    pub(crate) is_downloaded: bool,
    pub(crate) report_count: i64,
    /// How many of its obstacles the sender has been told.
    pub(crate) reported_obstacles: i64,
    /// The row as the mailing sent it, if a replacement is its letter now.
    pub(crate) original: Option<Box<Self>>,
    /// The ids of the row's other mails that have no outcome yet.
    pub(crate) other_open_mails: Vec<MailId>,
}

impl RowProgress {
    /// Decides what the row's letter is now, among its own mail and all that were sent in its place, the oldest first:
    /// one that was accepted, or else the newest that is not replaced itself, an open one first. An acceptance at an
    /// address that was then corrected does not count, since the row's recipient still lacks the letter.
    pub(crate) fn follow_replacements(
        &mut self,
        replacements: &[Mail],
        status_of: impl Fn(&Mail) -> MailStatus,
    ) {
        let open_mails = replacements.iter().filter(|mail| mail.is_open()).map(|mail| mail.id.clone());
        self.other_open_mails = open_mails.collect();
        let has_address = |mail: &&Mail| is_same(&mail.recipient, &self.recipient);
        if self.state == RowState::Sent(State::Accepted) && replacements.last().filter(has_address).is_some()
        {
            return;
        }
        let is_received = |mail: &Mail| {
            let MailStatus { state, is_replaced, .. } = status_of(mail);
            let has_last_address =
                replacements.last().is_some_and(|last| is_same(&last.recipient, &mail.recipient));
            state == State::Accepted && (has_last_address || !is_replaced)
        };
        let rank = |mail: &&Mail| (is_received(mail), !status_of(mail).is_replaced, mail.is_open());
        let Some(mail) = replacements.iter().max_by_key(rank) else { return };
        self.other_open_mails.retain(|id| *id != mail.id);
        self.other_open_mails.extend(self.mail.clone().filter(|_| self.state.is_undecided()));
        self.original = Some(Box::new(self.clone()));
        (self.state, self.status) = (RowState::of(status_of(mail)), Some(status_of(mail)));
        (self.recipient, self.mail, self.expires) =
            (mail.recipient.clone(), Some(mail.id.clone()), Some(mail.expires));
    }

    /// The id of its status's name in lists and files.
    pub(crate) fn text_id(&self) -> &'static str {
        self.status.map_or(self.state.text_id(), MailStatus::text_id)
    }

    /// Whether it had to go by post, and a user has marked that as done.
    pub(crate) const fn is_handled(&self) -> bool {
        self.state.needs_paper_letter() && matches!(self.status, Some(MailStatus { is_handled: true, .. }))
    }

    /// The row as the mailing sent it.
    pub(crate) fn first_letter(&self) -> &Self {
        self.original.as_deref().unwrap_or(self)
    }

    /// The ids of all its mails that have no outcome yet.
    pub(crate) fn undecided_mails(&self) -> impl Iterator<Item = &MailId> {
        let current = self.mail.iter().filter(|_| self.state.is_undecided());
        current.chain(&self.other_open_mails)
    }

    pub(crate) const fn awaits_paper_letter(&self) -> bool {
        self.state.needs_paper_letter() && !self.is_handled()
    }

    /// The number of the row's delivery reports, plus one if the row has failed.
    pub(crate) fn obstacle_count(&self) -> i64 {
        let has_failed = match self.state {
            RowState::Unsent(reason) | RowState::InvitationHeld(reason) => {
                !matches!(reason, UnsentReason::Stopped | UnsentReason::Withdrawn)
            }
            state => matches!(state, RowState::Sent(State::Refused | State::Undeliverable)),
        };
        self.report_count + i64::from(has_failed)
    }
}

pub(crate) fn count(rows: &[RowProgress], is_counted: impl Fn(RowState) -> bool) -> usize {
    rows.iter().filter(|row| is_counted(row.state)).count()
}

/// The name, the text's id and the number of rows of each status that occurs.
pub(crate) fn counts_by_status(rows: &[RowProgress]) -> Vec<(&'static str, &'static str, usize)> {
    let all = COUNTED_STATES.map(|counted| {
        (counted.status(), counted.text_id(), count(rows, |state| state.status() == counted.status()))
    });
    all.into_iter().filter(|(.., number)| *number > 0).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Sending = 0,
    Open = 1,
    Ended = 2,
}

impl Phase {
    pub(crate) fn of(rows: &[RowProgress]) -> Self {
        match (
            count(rows, RowState::awaits_invitation),
            rows.iter().flat_map(RowProgress::undecided_mails).count(),
        ) {
            (0, 0) => Self::Ended,
            (0, _) => Self::Open,
            _ => Self::Sending,
        }
    }
}
