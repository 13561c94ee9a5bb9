//! What a sender or the configuration chose for one mail.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use fairpost::Span;
use fairpost_common::text::sanitized_line;
use fairpost_mime::mime::FileList;
use rand::seq::IndexedRandom as _;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq as _;

use super::spelling::normalize_spelling;

/// The maximum number of scheduled reminders per mail.
pub(crate) const MAX_REMINDERS: usize = 5;

/// A mail's options. They are stored as encrypted JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MailOptions {
    /// The sender's display name, which nobody has verified; may be empty.
    pub sender_name: String,
    /// Whether the display name was left out because it imitates an address.
    pub is_name_dropped: bool,
    /// What the sender calls the recipient; may be empty. Nobody has verified it, so no certificate has it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub recipient_name: String,
    /// The language in which the sender used the portal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sender_language: Option<String>,
    /// What the evidence does not cover. An older gateway fails on a new variant, whereas it ignores a new field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<ContentWarning>,
    /// The names of the attachments that are labelled as PDF, but lack its header.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub invalid_pdfs: Vec<String>,
    /// Whether the HTML has a `cid:` URL that no part of the mail matches.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_missing_picture: bool,
    /// Where replies to the invitation go.
    pub reply_to: Option<String>,
    /// When reminders go out, in ascending order.
    pub reminders: Vec<DelayAfterSubmission>,
    /// The second factor that the recipient needs in addition to mailbox access.
    pub factor: Option<SecondFactor>,
    /// The name of the second provider that has to confirm the recipient's answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmer: Option<String>,
    /// Whether a second factor or a confirmation was dropped because the recipient has a key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_check_waived: bool,
    /// Whether the sender gets no notifications by mail.
    pub is_silent: bool,
    /// For how many days after the outcome the opening is kept; `None` for as long as the other content. It is stored in
    /// a column of its own, which the cleanup searches.
    #[serde(skip)]
    pub opening_days: Option<u32>,
    /// Set if the mail is a row of a mailing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mailing: Option<super::MailingPlace>,
    /// Who gets a copy of the outcome.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copy_to: Vec<String>,
    /// Set if the recipient is to be told of the withdrawal: the sender's reason, which may be empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub withdrawal_notice: Option<String>,
    /// The sender's own reference.
    pub reference: Option<String>,
    /// The id of the API key that sent it, or the user of a shared mailbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent_by: Option<String>,
    /// The name of the API request that sent it, by which its record finds that request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idempotency_key: Option<String>,
    /// The `keep_days` of the sender's domain at submission.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_days: Option<u32>,
    /// The sender's own keys and values.
    pub metadata: BTreeMap<String, String>,
    /// The attachments, for certificates that do not contain the mail. An archived mail keeps them without their names.
    pub attachments: FileList,
    /// The letter's SHA-256, for the same certificates; `None` for a mail from before 0.9.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub letter_sha256: Option<[u8; 32]>,
    /// What the sender asked for, without defaults; `None` for a mail from before 0.5.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested: Option<OptionDigests>,
}

/// A digest of each option's value, by the option's name in the API.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OptionDigests(pub(crate) BTreeMap<String, String>);

/// A passphrase could be guessed from its digest.
impl fmt::Debug for OptionDigests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// How a submission that sent nothing compares with the first one of the same mail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Repetition {
    Exact,
    /// These options differ, and were ignored.
    Differs(Vec<String>),
    /// The first one's options are not on record.
    NotCompared,
}

impl MailOptions {
    /// The names of the attachments of 0 bytes.
    pub(crate) fn empty_attachments(&self) -> Vec<String> {
        self.attachments
            .files
            .iter()
            .filter(|file| file.bytes == 0)
            .filter_map(|file| file.name.clone())
            .collect()
    }

    /// Whether a mailing's summaries replace the mail's notifications.
    pub(crate) fn is_summarized(&self) -> bool {
        self.mailing.as_ref().is_some_and(|row| row.is_summarized)
    }

    /// Whether the mail must be sealed to a key made for it alone, so that it can be answered only on this gateway's
    /// pickup pages, which enforce the second factor and the confirmation.
    pub(crate) const fn needs_one_time_key(&self) -> bool {
        self.factor.is_some() || self.confirmer.is_some()
    }
}

/// Which protection to give up, since a recipient's own key and a second factor exclude each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WaivedAuthFactor {
    /// The mail is sealed to a one-time key, and opens on this gateway's pages.
    Card,
    /// The mail is sealed to the card, without a second factor or a confirmation.
    Factor,
}

/// Content that stays with another service, so that no certificate proves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContentWarning {
    /// The mail links to a file in a cloud service.
    LinkedFile,
    /// The mail was encrypted or rights-protected before it was submitted.
    EncryptedContent,
}

impl ContentWarning {
    /// The id of the text for the sender.
    pub(crate) const fn text_id(self) -> &'static str {
        match self {
            Self::LinkedFile => "notify-linked-file",
            Self::EncryptedContent => "notify-encrypted-content",
        }
    }
}

/// A second factor.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecondFactor {
    /// A passphrase that the sender shares with the recipient out of band.
    Passphrase {
        /// Not normalized.
        passphrase: String,
        /// Whether the gateway generated it, and therefore has to tell the sender.
        is_generated: bool,
    },
    /// A code by SMS.
    Sms {
        /// In E.164 form.
        number: String,
    },
    /// A login with OpenID Connect.
    Oidc {
        /// The name of its table in the configuration.
        provider: String,
        /// The claims that the recipient's login must have.
        claims: BTreeMap<String, String>,
    },
}

impl SecondFactor {
    /// Its name in the API and in the timeline.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Passphrase { .. } => "passphrase",
            Self::Sms { .. } => "sms",
            Self::Oidc { .. } => "oidc",
        }
    }

    /// The passphrase that a sender has typed. The keyword `generate` gives an empty one, which asks for a random one.
    /// So does each spelling that would match the keyword, which anybody could guess.
    pub(crate) fn requested_passphrase(text: &str) -> Self {
        let passphrase = if is_same_passphrase(text, "generate") { "" } else { text };
        Self::Passphrase { passphrase: passphrase.to_owned(), is_generated: false }
    }

    /// A random passphrase of 59 bits, without characters that are mistaken for each other.
    pub(crate) fn generated_passphrase() -> Self {
        let character = |_| {
            b"abcdefghjkmnpqrstuvwxyz23456789"
                .choose(&mut fairpost_proto::os_rng())
                .map(|byte| char::from(*byte))
        };
        let groups = [(); 3].map(|()| (0..4).filter_map(character).collect::<String>());
        Self::Passphrase { passphrase: groups.join("-"), is_generated: true }
    }
}

/// Keeps passphrases, numbers and claims out of logs.
impl fmt::Debug for SecondFactor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A passphrase is passed on by voice or on paper, so its spelling may vary.
pub(crate) fn is_same_passphrase(one: &str, other: &str) -> bool {
    normalize_spelling(one).as_bytes().ct_eq(normalize_spelling(other).as_bytes()).into()
}

/// A time after submission, written as `3d`, `12h` or `30m`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DelayAfterSubmission {
    minutes: u32,
}

impl DelayAfterSubmission {
    const UNITS: [(char, u32); 3] = [('d', 1440), ('h', 60), ('m', 1)];

    pub(crate) const fn span(self) -> Span {
        Span::from_seconds(self.minutes as u64 * 60)
    }
}

impl FromStr for DelayAfterSubmission {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let lower = text.trim().to_ascii_lowercase();
        let read = |(unit, minutes): (char, u32)| {
            lower.strip_suffix(unit)?.trim().parse::<u32>().ok()?.checked_mul(minutes)
        };
        let minutes = Self::UNITS.into_iter().find_map(read).filter(|minutes| *minutes > 0);
        minutes
            .map(|minutes| Self { minutes })
            .ok_or_else(|| format!("{:?} is not a duration such as 3d, 12h or 30m", sanitized_line(text, 40)))
    }
}

impl TryFrom<String> for DelayAfterSubmission {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<DelayAfterSubmission> for String {
    fn from(delay: DelayAfterSubmission) -> Self {
        let largest_unit = DelayAfterSubmission::UNITS
            .into_iter()
            .find(|(_, minutes)| delay.minutes.is_multiple_of(*minutes));
        let (unit, minutes) = largest_unit.unwrap_or(('m', 1));
        format!("{}{unit}", delay.minutes / minutes)
    }
}
