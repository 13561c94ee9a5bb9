//! A mailing: one letter for the rows of a table, each of which becomes a certified mail with files of its own.

use fairpost::{Address, Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::{DelayAfterSubmission, Mail, MailId, MailingId, SecondFactor, Stage, WaivedAuthFactor};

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
    Sent(Stage),
    /// Sent, but the cluster can no longer decide it.
    Undecidable,
}

/// The statuses by which rows are counted, each with the id of its text.
pub(crate) const STATUSES: [(&str, &str); 9] = [
    ("waiting", "mailing-status-waiting"),
    ("sent", "portal-status-sent"),
    ("accepted", "outcome-accepted"),
    ("refused", "outcome-refused"),
    ("expired", "outcome-expired"),
    ("undeliverable", "outcome-undeliverable"),
    ("undecidable", "outcome-undecidable"),
    ("withdrawn", "outcome-withdrawn"),
    ("unsent", "outcome-not-sent"),
];

impl RowState {
    /// One of [`STATUSES`].
    pub(crate) const fn status(self) -> &'static str {
        match self {
            Self::Waiting | Self::Sent(Stage::Sealed) => "waiting",
            Self::Unsent(_) | Self::InvitationHeld(_) => "unsent",
            Self::Sent(stage) => stage.name(),
            Self::Undecidable => "undecidable",
        }
    }

    pub(crate) fn text_id(self) -> &'static str {
        STATUSES.into_iter().find(|(status, _)| *status == self.status()).unwrap_or_default().1
    }

    /// Whether its invitation is still to leave.
    pub(crate) const fn awaits_invitation(self) -> bool {
        matches!(self, Self::Waiting | Self::Sent(Stage::Sealed))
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
        matches!(self, Self::Sent(Stage::Sealed | Stage::Sent))
    }

    /// Whether it is open, and its invitation has left.
    pub(crate) const fn is_invited(self) -> bool {
        matches!(self, Self::Sent(Stage::Sent))
    }

    /// Whether its letter has to go by post: it was declined, expired or undeliverable.
    pub(crate) const fn needs_paper_letter(self) -> bool {
        matches!(self, Self::Sent(Stage::Refused | Stage::Expired | Stage::Undeliverable))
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
    pub(crate) needs_attention: bool,
    /// Whether it had to go by post, and a user has marked that as done.
    pub(crate) is_handled: bool,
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
    /// one that was accepted, or else the newest open replacement, or else the newest.
    pub(crate) fn follow_replacements(&mut self, replacements: &[Mail], attention_ids: &[MailId]) {
        let open_mails = replacements.iter().filter(|mail| mail.is_open()).map(|mail| mail.id.clone());
        self.other_open_mails = open_mails.collect();
        let current = replacements.iter().max_by_key(|mail| (mail.stage == Stage::Accepted, mail.is_open()));
        let Some(mail) = current.filter(|_| self.state != RowState::Sent(Stage::Accepted)) else { return };
        self.other_open_mails.retain(|id| *id != mail.id);
        self.other_open_mails.extend(self.mail.clone().filter(|_| self.state.is_undecided()));
        self.original = Some(Box::new(self.clone()));
        self.state = mail.undecidable_since().map_or(RowState::Sent(mail.stage), |_| RowState::Undecidable);
        (self.recipient, self.mail, self.expires) =
            (mail.recipient.clone(), Some(mail.id.clone()), Some(mail.expires));
        self.needs_attention = attention_ids.contains(&mail.id);
        self.is_handled = self.state.needs_paper_letter() && !self.needs_attention;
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
        self.state.needs_paper_letter() && !self.is_handled
    }

    /// The number of the row's delivery reports, plus one if the row has failed.
    pub(crate) fn obstacle_count(&self) -> i64 {
        let has_failed = match self.state {
            RowState::Unsent(reason) | RowState::InvitationHeld(reason) => {
                !matches!(reason, UnsentReason::Stopped | UnsentReason::Withdrawn)
            }
            state => matches!(state, RowState::Sent(Stage::Refused | Stage::Undeliverable)),
        };
        self.report_count + i64::from(has_failed)
    }
}

pub(crate) fn count(rows: &[RowProgress], is_counted: impl Fn(RowState) -> bool) -> usize {
    rows.iter().filter(|row| is_counted(row.state)).count()
}

/// Those of the [`STATUSES`] that occur, and how often.
pub(crate) fn counts_by_status(rows: &[RowProgress]) -> Vec<(&'static str, &'static str, usize)> {
    let all = STATUSES.map(|(status, text)| (status, text, count(rows, |state| state.status() == status)));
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
