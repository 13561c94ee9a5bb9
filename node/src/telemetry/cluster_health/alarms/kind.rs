//! An alarm's kind, its member, and its runbook. Alarms are acknowledged by kind and member.

use super::{KeyShareStatus, MemberStatus};

/// The kind of an alarm. Each has a name, which operators type and metrics use as a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum AlarmKind {
    NoAnswer,
    /// A member is not ready to answer requests.
    NotReady,
    /// A member's key share is unavailable, for example locked or erased.
    ShareClosed,
    /// A member's share does not match the cluster's key.
    ShareBad,
    Behind,
    /// A member's disk is almost full.
    Disk,
    /// A member's TLS certificate has expired or will expire soon.
    Certificate,
    Blamed,
    /// A member's view differs from the trust file's, or there is a problem with its previous or next epoch.
    Epoch,
    /// A member's stored data is damaged.
    Damage,
    /// A member can't reach another one that is running.
    Link,
    /// Clocks differ by more than the skew.
    Clock,
    /// Several members claim to be the leader in the same term.
    Leaders,
    /// A CA's certificate has expired or will expire soon.
    Authority,
    /// Evidence logs differ.
    Fork,
    /// A reconfiguration has stalled.
    Change,
    /// A past epoch's handover is incomplete, or too few members have a copy of it.
    History,
    /// No member has a copy of a past epoch.
    HistoryLost,
    /// Verdicts within the retention period have no proof.
    ProofsLost,
    /// A member would not vote on a new mail.
    NotVoting,
    /// Servers that a disaster recovery has replaced are running.
    OldServers,
}

impl AlarmKind {
    /// All kinds, starting with those that are about one member (see [`AlarmKind::is_members`]).
    pub const ALL: [Self; 21] = [
        Self::NoAnswer,
        Self::NotReady,
        Self::ShareClosed,
        Self::ShareBad,
        Self::Behind,
        Self::Disk,
        Self::Certificate,
        Self::Blamed,
        Self::Epoch,
        Self::Damage,
        Self::Link,
        Self::NotVoting,
        Self::Clock,
        Self::Leaders,
        Self::Authority,
        Self::Fork,
        Self::Change,
        Self::History,
        Self::HistoryLost,
        Self::ProofsLost,
        Self::OldServers,
    ];

    /// The kind's name, and the page and heading of its runbook.
    const fn name_and_runbook(self) -> (&'static str, &'static str) {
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
            Self::Damage => ("damage", "docs/incidents.md#fairpostdatadamaged"),
            Self::Link => ("link", "docs/incidents.md#fairpostlinkdown"),
            Self::Clock => ("clock", "docs/incidents.md#a-wrong-clock"),
            Self::Leaders => ("leaders", "docs/incidents.md#a-compromised-server"),
            Self::Authority => ("authority", "docs/incidents.md#ended-certificates"),
            Self::Fork => ("fork", "docs/incidents.md#fairpostforks"),
            Self::Change => ("change", "docs/incidents.md#a-stalled-change"),
            Self::History => ("history", "docs/incidents.md#fairposthistoryatrisk"),
            Self::HistoryLost => ("history-lost", "docs/incidents.md#lost-history"),
            Self::ProofsLost => ("proofs-lost", "docs/incidents.md#fairpostproofslost"),
            Self::NotVoting => ("not-voting", "docs/incidents.md#fairpostnotvoting"),
            Self::OldServers => ("old-servers", "docs/incidents.md#fairpostoldserversrunning"),
        }
    }

    /// The name that operators type, and that metrics use as a label.
    pub const fn name(self) -> &'static str {
        self.name_and_runbook().0
    }

    /// The page and heading of its runbook.
    pub(crate) const fn page(self) -> &'static str {
        self.name_and_runbook().1
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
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
                | Self::ProofsLost
                | Self::OldServers
        )
    }
}

impl std::fmt::Display for AlarmKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// The kind of the alarm that [`super::node_problem`] reports for a node.
pub(super) const fn of_node_problem(node: &MemberStatus) -> AlarmKind {
    match (&node.error, node.share) {
        (Some(_), _) => AlarmKind::NoAnswer,
        (None, Some(KeyShareStatus::Bad)) => AlarmKind::ShareBad,
        (None, Some(KeyShareStatus::Closed)) => AlarmKind::ShareClosed,
        (None, _) => AlarmKind::NotReady,
    }
}
