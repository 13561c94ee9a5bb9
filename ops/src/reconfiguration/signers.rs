//! Asks the current servers whether they have signed a next view, or would sign one for this change.
//!
//! A server that signs votes on no later mail, and cannot take that back. So nobody is asked unless a quorum is willing.

use std::collections::BTreeMap;

use fairpost_api::v1::{
    CheckChangeRequest, CheckChangeResponse, CheckStartResponse, EndEpochRequest, NodeStatus, ShareState,
};
use fairpost_node::reconfiguration::next_config_signatures::ConfigSignature;
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::quorum::Quorum;
use fairpost_proto::trust::Trust;
use futures::future::join_all;

use super::apply::Error;
use super::server_connections::{ServerConnection, or_default, timed, why};
use super::signing_request::view_of;

pub(super) const CLOCKS_WERE_AHEAD: &str =
    "wait until then, or, if that is too long, follow the runbook \"The clocks were ahead\"";

/// Where one server stands on the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stance {
    /// It has shown its signature on the view with this digest, of this change or another.
    Signed(Digest),
    Willing,
    Cancelled,
    Expired,
    NotBefore(Timestamp),
    /// It does not answer, or cannot sign at present.
    Unavailable(String),
}

impl Stance {
    /// To follow the server's name.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Signed(_) => "has signed a new configuration".into(),
            Self::Willing => "is available".into(),
            Self::Cancelled => "says that the change was cancelled".into(),
            Self::Expired => "says that the change has expired".into(),
            Self::NotBefore(time) => format!("stores a mail or an epoch that is dated {time}"),
            Self::Unavailable(problem) => problem.clone(),
        }
    }
}

pub(super) struct Signer {
    pub(super) name: String,
    pub(super) stance: Stance,
    pub(super) status: Option<NodeStatus>,
    /// The request that it claims to have signed.
    pub(super) asked: Option<EndEpochRequest>,
}

/// The answers of all current servers.
pub(super) struct Signers {
    pub(super) all: Vec<Signer>,
    quorum: Quorum,
}

impl Signers {
    /// `servers` are the members of the newest view in their order.
    pub(super) async fn ask(trust: &Trust, change: &ApprovedChange, servers: &[ServerConnection]) -> Self {
        let asked =
            (0..).zip(servers).map(|(member, server)| Box::pin(ask(trust.view(), change, member, server)));
        Self { all: join_all(asked).await, quorum: trust.view().quorum() }
    }

    pub(super) fn count(&self, stance: &Stance) -> usize {
        self.all.iter().filter(|signer| signer.stance == *stance).count()
    }

    pub(super) fn names(&self, which: impl Fn(&Stance) -> bool) -> Vec<&str> {
        self.all.iter().filter(|signer| which(&signer.stance)).map(|signer| signer.name.as_str()).collect()
    }

    pub(super) fn signed(&self) -> Vec<&str> {
        self.names(|stance| matches!(stance, Stance::Signed(_)))
    }

    pub(super) fn unavailable(&self) -> Vec<&str> {
        self.names(|stance| matches!(stance, Stance::Unavailable(_)))
    }

    /// How many servers would give their signature on `view`, or on one that nobody has signed yet.
    pub(super) fn ready(&self, view: Option<Digest>) -> usize {
        self.count(&Stance::Willing) + view.map_or(0, |view| self.count(&Stance::Signed(view)))
    }

    /// Fails unless a quorum would sign `view`, together with `expected` servers that are still to come.
    pub(super) fn require_quorum(&self, view: Option<Digest>, expected: usize) -> Result<(), Error> {
        if self.ready(view) + expected >= self.quorum.q() {
            return Ok(());
        }
        let mut camps = BTreeMap::<Digest, Vec<&str>>::new();
        for signer in &self.all {
            if let Stance::Signed(view) = signer.stance {
                camps.entry(view).or_default().push(&signer.name);
            }
        }
        let largest = camps.values().map(Vec::len).max().unwrap_or_default();
        if self.all.len() - self.signed().len() + largest < self.quorum.q() {
            let camps: Vec<String> = camps.values().map(|names| names.join(" and ")).collect();
            return Err(Error::Split(camps.join(" against ")));
        }
        let mut parts =
            vec![format!("{} current servers must sign, but only {} can", self.quorum.q(), self.ready(view))];
        let others = self.all.iter().filter(|signer| signer.stance != Stance::Willing);
        parts.extend(others.map(|signer| format!("{} {}", signer.name, signer.stance.describe())));
        parts.extend(self.advice(view));
        Err(Error::Waiting(parts.join("; ")))
    }

    fn advice(&self, view: Option<Digest>) -> Option<String> {
        let missing = self.quorum.q() - self.ready(view);
        let mut dates = Vec::new();
        for signer in &self.all {
            if let Stance::NotBefore(time) = signer.stance {
                dates.push(time);
            }
        }
        dates.sort_unstable();
        // The earliest date that completes a quorum, so that one server's false date does not count.
        if let Some(time) = dates.get(missing - 1) {
            return Some(format!("the next epoch cannot start before {time}: {CLOCKS_WERE_AHEAD}"));
        }
        (self.count(&Stance::Cancelled) + self.count(&Stance::Expired) > 0).then(|| {
            let first = if self.signed().is_empty() { "propose a new change, or " } else { "" };
            format!("{first}have the operators sign this change again with `fairpostctl change reinstate`")
        })
    }

    /// Another change, if so many have signed it that this one cannot get a quorum, and that one still can.
    pub(super) fn rival(&self, trust: &Trust, change: &ApprovedChange) -> Option<ApprovedChange> {
        let spare = self.quorum.n() - self.quorum.q();
        self.all.iter().find_map(|signer| {
            let asked = signer.asked.as_ref()?;
            let other = ApprovedChange::parse(&asked.change).ok()?;
            let is_other = other.agreed(trust).ok()?.digest() != change.change().digest();
            let count = self.count(&Stance::Signed(view_of(trust, &other, asked)?.digest()));
            (is_other && count > spare && self.signed().len() - count <= spare).then_some(other)
        })
    }
}

async fn ask(view: &View, change: &ApprovedChange, member: u16, server: &ServerConnection) -> Signer {
    let mut epochs = server.epochs.clone();
    let mut handover = server.handover.clone();
    let (status, signed, checked, start) = tokio::join!(
        server.status(),
        epochs.end_epoch(timed(EndEpochRequest::default())),
        handover.check_change(timed(CheckChangeRequest { change: change.to_bytes() })),
        server.check_start(change),
    );
    let signed = signed.map(tonic::Response::into_inner).ok();
    let signature = signed.as_ref().and_then(|said| ConfigSignature::read(view, member, said).ok());
    let stance = match (&signature, &status, &or_default(checked), &start) {
        (Some(signature), ..) => Stance::Signed(signature.view()),
        (_, Ok(status), Ok(checked), Ok(start)) => unsigned(change.change().until(), status, checked, start),
        (_, Err(error), ..) | (_, _, Err(error), _) | (.., Err(error)) => Stance::Unavailable(why(error)),
    };
    let asked = signature.and(signed).and_then(|said| said.asked);
    Signer { name: server.name.clone(), stance, status: status.ok(), asked }
}

fn unsigned(
    until: Timestamp,
    status: &NodeStatus,
    checked: &CheckChangeResponse,
    start: &CheckStartResponse,
) -> Stance {
    if checked.is_cancelled {
        Stance::Cancelled
    } else if !start.is_reinstated && status.server_time_millis / 1000 > until.seconds() {
        Stance::Expired
    } else if let Some(time) = start.not_before_millis.and_then(Timestamp::from_millis) {
        Stance::NotBefore(time)
    } else if status.share() == ShareState::Working {
        Stance::Willing
    } else {
        Stance::Unavailable("says that its key share is unavailable".into())
    }
}

#[cfg(test)]
mod tests {
    use Stance::{Cancelled, Expired, NotBefore, Signed, Willing};

    use super::*;

    fn refusal(stances: [Stance; 4]) -> Option<String> {
        let signer =
            |(number, stance)| Signer { name: format!("n{number}"), stance, status: None, asked: None };
        let signers =
            Signers { all: (1..).zip(stances).map(signer).collect(), quorum: Quorum::new(4, 1).unwrap() };
        signers.require_quorum(Some(Digest::of(b"own")), 0).err().map(|error| error.to_string())
    }

    #[test]
    fn one_unwilling_server_blocks_no_change() {
        let down = Stance::Unavailable("is down".into());
        for stance in [Cancelled, Expired, NotBefore(Timestamp::MAX), Signed(Digest::of(b"other")), down] {
            assert_eq!(refusal([stance.clone(), Willing, Willing, Signed(Digest::of(b"own"))]), None);
            assert!(refusal([stance.clone(), stance, Willing, Willing]).is_some());
        }
    }

    #[test]
    fn each_refusal_names_its_way_out() {
        let signed = |view: &str| Signed(Digest::of(view.as_bytes()));
        let half = refusal([Cancelled, Expired, signed("own"), signed("own")]).unwrap();
        assert!(half.contains("change reinstate") && !half.contains("new change"), "{half}");
        assert!(refusal([Cancelled, Cancelled, Willing, Willing]).unwrap().contains("propose a new change"));
        let split = refusal(["own", "own", "other", "other"].map(signed)).unwrap();
        assert!(split.contains("disaster recovery") && split.contains("n3 and n4"), "{split}");
        let soon = Timestamp::from_seconds(1000).unwrap();
        let ahead = refusal([Timestamp::MAX, soon, soon, soon].map(NotBefore)).unwrap();
        assert!(ahead.contains(&format!("cannot start before {soon}")), "{ahead}");
    }

    #[test]
    fn a_change_expires_unless_it_is_reinstated() {
        let stance = |server_time_millis, is_reinstated| {
            let mut status = NodeStatus { server_time_millis, ..NodeStatus::default() };
            status.set_share(ShareState::Working);
            let start = CheckStartResponse { is_reinstated, not_before_millis: None };
            unsigned(Timestamp::from_seconds(7).unwrap(), &status, &CheckChangeResponse::default(), &start)
        };
        assert_eq!(
            [stance(7999, false), stance(8000, false), stance(8000, true)],
            [Willing, Expired, Willing]
        );
    }
}
