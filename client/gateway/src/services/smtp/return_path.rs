//! The envelope senders of the gateway's mails, as in VERP. A bounce's recipient identifies the mail that it is about,
//! however other servers have mangled its text.

use crate::config::Config;

/// What a bounce to an address of the gateway's domain is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReturnPath {
    /// `bounce+ID@`: an invitation, a reminder or a notification. The store knows which.
    Invitation(String),
    /// `code+ID@`: a mail with a one-time code.
    Code(String),
    /// `bounce@`: an opened mail that its recipient had delivered to his mailbox. Bounces are dropped.
    Ignored,
}

impl ReturnPath {
    /// The envelope sender. `Code` is for mails with a one-time code, and `Ignored` for those whose bounces are
    /// dropped.
    pub(crate) fn address(&self, config: &Config) -> String {
        match self {
            Self::Invitation(id) => format!("bounce+{id}@{}", config.domain),
            Self::Code(id) => format!("code+{id}@{}", config.domain),
            Self::Ignored => format!("bounce@{}", config.domain),
        }
    }

    /// Reads an address, in any letter case.
    pub(crate) fn parse(config: &Config, address: &str) -> Option<Self> {
        let address = address.to_ascii_lowercase();
        let local_part = address.strip_suffix(&config.domain.to_ascii_lowercase())?.strip_suffix('@')?;
        Self::from_local_part(local_part)
    }

    /// The id in an address of this form under any domain, such as one that the gateway had before.
    pub(crate) fn id_in_any_domain(address: &str) -> Option<String> {
        match Self::from_local_part(&address.rsplit_once('@')?.0.to_ascii_lowercase())? {
            Self::Invitation(id) | Self::Code(id) => Some(id),
            Self::Ignored => None,
        }
    }

    /// `Code` is for mails with a one-time code, and `Ignored` for those whose bounces are dropped.
    fn from_local_part(local_part: &str) -> Option<Self> {
        let is_id = |id: &str| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        match local_part.split_once('+') {
            Some(("bounce", id)) if is_id(id) => Some(Self::Invitation(id.to_owned())),
            Some(("code", id)) if is_id(id) => Some(Self::Code(id.to_owned())),
            _ => (local_part == "bounce").then_some(Self::Ignored),
        }
    }
}
