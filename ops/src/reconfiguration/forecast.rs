//! Predicts whether the next epoch's servers can complete a resharing.

use fairpost_api::v1::{CheckChangeRequest, CheckChangeResponse, OldShare};
use fairpost_proto::quorum::Quorum;
use futures::future::join_all;
use tonic::Code;

use super::apply::ApplyOptions;
use super::server_connections::{ServerConnection, timed};
use crate::status::explain;

/// How one of the next epoch's servers would take part.
pub(super) struct Participant {
    /// Whether it is a member of the epoch that ends, and so is expected to deal.
    pub(super) stays: bool,
    /// Its old share, or why it cannot take part.
    pub(super) share: Result<OldShare, String>,
}

/// Asks `servers`, which are the members of the next epoch in their order.
pub(super) async fn ask(plan: &ApplyOptions<'_>, servers: &[ServerConnection]) -> Vec<Participant> {
    let asked = servers.iter().zip(plan.change.change().next().members()).map(|(server, member)| {
        let stays = plan.trust.view().member_by_key(member.key_id()).is_some();
        let (mut client, change) = (server.handover.clone(), plan.change.to_bytes());
        async move {
            let said = match client.check_change(timed(CheckChangeRequest { change })).await {
                Ok(said) => said.into_inner(),
                Err(status) if status.code() == Code::Unimplemented => CheckChangeResponse::default(),
                Err(status) => {
                    let obstacle = format!("does not answer: start it ({})", explain(&status));
                    CheckChangeResponse { obstacle, ..Default::default() }
                }
            };
            let share = if said.obstacle.is_empty() {
                Ok(said.old_share())
            } else {
                Err(said.obstacle.replace(char::is_control, " "))
            };
            Participant { stays, share }
        }
    });
    join_all(asked).await
}

/// Why the resharing cannot complete without somebody's help. Locked shares count as lost.
pub(super) fn objection(before: Quorum, next: Quorum, all: &[Participant]) -> Option<String> {
    let present =
        || all.iter().filter(|it| it.share.as_ref().is_ok_and(|share| *share != OldShare::Encrypted));
    let dealers = || present().filter(|it| it.stays);
    let shares = dealers().filter(|it| matches!(it.share, Ok(OldShare::Usable | OldShare::Unspecified)));
    let staying = all.iter().filter(|it| it.stays).count();
    let counts = [
        (present().count(), next.q() + next.f(), "servers of the new configuration can take part"),
        (dealers().count(), staying.min(before.q() + before.f()), "remaining members can take part"),
        (shares.count(), before.q(), "remaining members have a usable key share"),
    ];
    let (found, needed, what) = counts.into_iter().find(|(found, needed, _)| found < needed)?;
    Some(format!("only {found} {what}, but the resharing needs {needed}"))
}

#[cfg(test)]
mod tests {
    use OldShare::{Encrypted, Locked, Missing, Usable};

    use super::*;

    #[test]
    fn one_share_may_lack_but_no_server() {
        let quorum = Quorum::new(4, 1).unwrap();
        let completes = |third, fourth| {
            let shares = [Ok(Usable), Ok(Usable), Ok(third), fourth];
            objection(quorum, quorum, &shares.map(|share| Participant { stays: true, share })).is_none()
        };
        assert!([Usable, Missing, Locked].into_iter().all(|share| completes(Usable, Ok(share))));
        assert!(!completes(Usable, Ok(Encrypted)));
        assert!(!completes(Usable, Err("down".into())));
        assert!(!completes(Missing, Ok(Locked)));
    }
}
