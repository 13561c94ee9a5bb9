//! Checks what a disaster recovery assumes, before any new share is made: that the old servers have stopped, and that
//! the new ones' clocks are right. Otherwise a mail can get two verdicts, or new mails none.
//!
//! A quorum of old servers, or more than `f` new ones, stop the recovery. Fewer are only named, because they may lie. A
//! later epoch is signed by the cluster, so one server that runs it is enough.

use std::time::{Duration, Instant};

use fairpost_api::v1::GetNodeRequest;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::quorum::Quorum;
use futures::future::join_all;
use tonic::Code;

use super::apply::{ApplyOptions, Error};
use super::clock_check::{self, TOLERANCE};
use super::server_connections::{
    CONNECT_TIMEOUT, RETRY_INTERVAL, ServerConnection, connect, statuses, timed,
};
use super::signers::CLOCKS_WERE_AHEAD;
use crate::cluster::newest_trust;
use crate::operator::{self, OperatorCredentials};

/// How long the owners get to correct up to `f` clocks, before the recovery goes on with them.
const CORRECTION: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Findings {
    pub(super) notes: Vec<String>,
    pub(super) objection: Option<String>,
}

impl Findings {
    /// Reports the notes, and fails if there is an objection.
    fn conclude(self, tell: &mut impl FnMut(&str)) -> Result<(), Error> {
        self.notes.iter().for_each(|note| tell(note));
        self.objection.map_or(Ok(()), |objection| Err(Error::Waiting(objection)))
    }
}

/// Returns once the recovery may go on.
pub(super) async fn wait(
    plan: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    new: &[ServerConnection],
    tell: &mut impl FnMut(&str),
) -> Result<(), Error> {
    old_servers(plan, operator).await?.conclude(tell)?;
    let quorum = plan.change.change().next().quorum();
    let begun = Instant::now();
    let mut told = (new.len(), 0);
    loop {
        let clocks = read_clocks(plan, new).await;
        let silent = clocks.iter().filter(|(_, clock)| *clock == Clock::Unread).count();
        let right = clocks.iter().filter(|(_, clock)| *clock == Clock::Right).count();
        let wrong = clocks.len() - right - silent;
        // The resharing would wait for a silent server too, and then trust its clock.
        let is_complete = wrong == 0 && right >= quorum.q() + quorum.f();
        let limit = if silent > 0 { plan.timeout } else { plan.timeout.min(CORRECTION) };
        let findings = judge(&clocks, quorum);
        if is_complete || wrong > quorum.f() || begun.elapsed() > limit {
            return findings.conclude(tell);
        }
        if std::mem::replace(&mut told, (right, silent)) != (right, silent) {
            findings.notes.iter().for_each(|note| tell(note));
            tell(&format!(
                "waiting up to {} s for that to be fixed; it is safe to interrupt this",
                limit.as_secs()
            ));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Asks the old addresses. A new server at one of them runs no engine for the old epoch, so it does not count.
pub(super) async fn old_servers(
    plan: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
) -> Result<Findings, Error> {
    let view = plan.trust.view();
    let epoch = view.epoch();
    let (running, silent) = Box::pin(ask(view, operator)).await?;
    let mut findings = Findings::default();
    if !silent.is_empty() {
        findings
            .notes
            .push(format!("no answer for epoch {epoch} from the old addresses of {}", silent.join(", ")));
    }
    let alive = format!("old servers still run epoch {epoch}: {}", running.join(", "));
    if running.len() >= view.quorum().q() && !plan.ignores_old_servers {
        findings.objection = Some(format!(
            "{alive}. They are a quorum, so a mail could get one verdict from them and another from the new servers. \
             Stop them, or pass --ignore-old-servers if they are out of your control"
        ));
    } else if !running.is_empty() {
        findings
            .notes
            .push(format!("warning: {alive}. Stop them: a quorum of them can contradict the new servers"));
    }
    if let Some(alive) = Box::pin(later_epochs(plan, operator)).await? {
        if plan.ignores_old_servers {
            findings.notes.push(format!("warning: {alive}. Stop them: they can contradict the new servers"));
        } else {
            findings.objection = Some(format!(
                "{alive}. This recovery would abandon that epoch, and a mail could get two verdicts. Recover with \
                 their trust file instead, or save their records and stop them, or pass --ignore-old-servers if they \
                 are out of your control"
            ));
        }
    }
    if let Some(loss) = plan.change.change().loss().filter(|loss| *loss > operator::now().plus(TOLERANCE)) {
        findings.objection.get_or_insert(format!(
            "the approved time of loss, {loss}, is ahead of this machine's clock: correct the clock, or propose the \
             recovery again"
        ));
    }
    Ok(findings)
}

/// The members that run this view's epoch, and the others.
async fn ask(view: &View, operator: &OperatorCredentials) -> Result<(Vec<String>, Vec<String>), Error> {
    let epoch = view.epoch();
    let servers = connect(view.members(), epoch, operator)?;
    let (mut running, mut silent) = (Vec::new(), Vec::new());
    for (server, said) in servers.iter().zip(statuses(&servers).await) {
        // Only a running engine checks the caller's key.
        let runs = said.map_or_else(|status| status.code() == Code::PermissionDenied, |it| it.epoch == epoch);
        if runs { &mut running } else { &mut silent }.push(server.name.clone());
    }
    Ok((running, silent))
}

/// Names the servers that run an epoch after the one that this recovery continues.
async fn later_epochs(
    plan: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
) -> Result<Option<String>, Error> {
    let (change, newest) = (plan.change.change(), newest_trust(plan.trust.clone(), CONNECT_TIMEOUT).await);
    if newest.at(change.epoch()).is_some_and(|trust| change.leads_to(&trust)) {
        return Ok(None);
    }
    for view in (change.epoch()..=newest.view().epoch()).rev().filter_map(|epoch| newest.view_of(epoch)) {
        let (running, _) = Box::pin(ask(view, operator)).await?;
        if !running.is_empty() {
            return Ok(Some(format!("old servers still run epoch {}: {}", view.epoch(), running.join(", "))));
        }
    }
    Ok(None)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Clock {
    Right,
    Wrong {
        reads: Timestamp,
        own: Timestamp,
    },
    /// The server has restored a mail, or stored a start, with this date in the future.
    WasAhead(Timestamp),
    Unread,
}

pub(super) async fn read_clocks<'s>(
    plan: &ApplyOptions<'_>,
    new: &'s [ServerConnection],
) -> Vec<(&'s str, Clock)> {
    let read = async |server: &ServerConnection| {
        let asked = operator::now();
        let clock = server
            .cluster
            .clone()
            .get_node(timed(GetNodeRequest {}))
            .await
            .ok()?
            .get_ref()
            .server_time_millis;
        let own = operator::now();
        if !clock_check::agrees((asked, own), clock, plan.trust.view().parameters().skew) {
            return Some(Clock::Wrong {
                reads: Timestamp::from_millis(clock).unwrap_or(Timestamp::MAX),
                own,
            });
        }
        let date = server.check_start(plan.change).await.ok()?.not_before_millis;
        Some(date.and_then(Timestamp::from_millis).map_or(Clock::Right, Clock::WasAhead))
    };
    let clocks = join_all(new.iter().map(&read)).await;
    new.iter()
        .zip(clocks)
        .map(|(server, clock)| (server.name.as_str(), clock.unwrap_or(Clock::Unread)))
        .collect()
}

pub(super) fn judge(clocks: &[(&str, Clock)], quorum: Quorum) -> Findings {
    let (mut notes, mut dates) = (Vec::new(), Vec::new());
    for (name, clock) in clocks {
        notes.push(match clock {
            Clock::Right => continue,
            Clock::Wrong { reads, own } => {
                format!("warning: the clock of {name} reads {reads}, but this machine's reads {own}")
            }
            Clock::WasAhead(date) => {
                dates.push(*date);
                format!("warning: {name} stores a mail or a start that is dated {date}")
            }
            Clock::Unread => {
                format!("warning: the new server {name} does not answer, so its clock is not checked")
            }
        });
    }
    dates.sort_unstable();
    let objection = match dates.iter().nth_back(quorum.f()) {
        Some(date) => Some(format!("the recovered epoch cannot start before {date}: {CLOCKS_WERE_AHEAD}")),
        None => (notes.len() > quorum.f()).then(|| {
            let found = clocks.len() - notes.len();
            let needed = clocks.len() - quorum.f();
            format!("only {found} new servers agree with this machine's clock, but {needed} must")
        }),
    };
    Findings { notes, objection }
}

#[cfg(test)]
mod tests {
    use super::Clock::Right;
    use super::*;

    #[test]
    fn one_wrong_clock_warns_and_two_refuse() {
        let judged = |one, two| {
            judge(&[("n1", one), ("n2", two), ("n3", Right), ("n4", Right)], Quorum::new(4, 1).unwrap())
        };
        assert!(judged(Right, Right).notes.is_empty());
        let wrong = Clock::Wrong { reads: Timestamp::MAX, own: Timestamp::EPOCH };
        for clock in [wrong, Clock::WasAhead(Timestamp::MAX), Clock::Unread] {
            let one = judged(Right, clock);
            assert!(one.objection.is_none() && one.notes.len() == 1 && one.notes[0].contains("n2"));
            assert!(judged(clock, clock).objection.is_some());
        }
    }
}
