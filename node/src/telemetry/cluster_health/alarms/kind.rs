//! An alarm's kind, its member, and its runbook. Alarms are acknowledged by kind and member.

use super::{KeyShareStatus, MemberStatus};

/// What is wrong. Each has a word, which operators type and metrics have as a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum AlarmKind {
    NoAnswer,
    /// A member would answer no request.
    NotReady,
    /// A member's share is closed, or used up.
    ShareClosed,
    /// A member's share does not match the cluster's key.
    ShareBad,
    Behind,
    /// A member's disk is almost full.
    Disk,
    /// A member's TLS certificate ends soon, or has.
    Certificate,
    Blamed,
    /// A member has another view than the trust file, or something is wrong with the epoch before or after it.
    Epoch,
    /// Clocks differ by more than the skew.
    Clock,
    /// Several members say that they lead.
    Leaders,
    /// The certificate of an authority ends soon, or has.
    Authority,
    /// Evidence logs differ.
    Fork,
    /// A change has stalled.
    Change,
    /// A past epoch has not handed over, or too few members hold it.
    History,
    /// No member holds a past epoch.
    HistoryLost,
}

impl AlarmKind {
    /// All of them: first those that are a member's, see [`AlarmKind::is_members`].
    pub const ALL: [Self; 16] = [
        Self::NoAnswer,
        Self::NotReady,
        Self::ShareClosed,
        Self::ShareBad,
        Self::Behind,
        Self::Disk,
        Self::Certificate,
        Self::Blamed,
        Self::Epoch,
        Self::Clock,
        Self::Leaders,
        Self::Authority,
        Self::Fork,
        Self::Change,
        Self::History,
        Self::HistoryLost,
    ];

    /// Its word, and the page and heading that say what to do, in this program's documentation.
    const fn described(self) -> (&'static str, &'static str) {
        match self {
            Self::NoAnswer => ("no-answer", "docs/incidents.md#a-dead-server"),
            Self::NotReady => ("not-ready", "docs/incidents.md#fairpostnotready"),
            Self::ShareClosed => ("share-closed", "docs/incidents.md#a-lost-share"),
            Self::ShareBad => ("share-bad", "docs/incidents.md#a-lost-share"),
            Self::Behind => ("behind", "docs/incidents.md#fairpostnotready"),
            Self::Disk => ("disk", "docs/incidents.md#a-full-disk"),
            Self::Certificate => ("certificate", "docs/incidents.md#ended-certificates"),
            Self::Blamed => ("blamed", "docs/incidents.md#fairpostmemberblamed"),
            Self::Epoch => ("epoch", "docs/incidents.md#another-view"),
            Self::Clock => ("clock", "docs/incidents.md#a-wrong-clock"),
            Self::Leaders => ("leaders", "docs/incidents.md#a-compromised-server"),
            Self::Authority => ("authority", "docs/incidents.md#ended-certificates"),
            Self::Fork => ("fork", "docs/incidents.md#fairpostforks"),
            Self::Change => ("change", "docs/incidents.md#a-stalled-change"),
            Self::History => ("history", "docs/incidents.md#fairposthistoryatrisk"),
            Self::HistoryLost => ("history-lost", "docs/incidents.md#lost-history"),
        }
    }

    pub const fn word(self) -> &'static str {
        self.described().0
    }

    pub const fn page(self) -> &'static str {
        self.described().1
    }

    pub fn parse(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.word() == word)
    }

    /// Whether it is about one member, rather than the whole cluster.
    pub const fn is_members(self) -> bool {
        !matches!(
            self,
            Self::Clock
                | Self::Leaders
                | Self::Authority
                | Self::Fork
                | Self::Change
                | Self::History
                | Self::HistoryLost
        )
    }
}

impl std::fmt::Display for AlarmKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.word())
    }
}

/// The kind of what [`super::node_problem`] says of a node.
pub(super) const fn of_node_problem(node: &MemberStatus) -> AlarmKind {
    match (&node.error, node.share) {
        (Some(_), _) => AlarmKind::NoAnswer,
        (None, Some(KeyShareStatus::Bad)) => AlarmKind::ShareBad,
        (None, Some(KeyShareStatus::Closed)) => AlarmKind::ShareClosed,
        (None, _) => AlarmKind::NotReady,
    }
}
