//! Predicts whether the next epoch's servers can complete a resharing.

use fairpost_api::v1::{CheckChangeRequest, CheckChangeResponse, OldShare};
use fairpost_common::text::printable;
use fairpost_proto::quorum::Quorum;
use futures::future::join_all;

use super::apply::ApplyOptions;
use super::server_connections::{ServerConnection, request_with_timeout};
use crate::status::explain;

/// How one of the next epoch's servers would take part.
pub(super) struct Participant {
    /// Whether it is a member of the epoch that ends, and so is expected to deal.
    pub(super) is_old_member: bool,
    /// Its old share, or why it cannot take part.
    pub(super) old_share: Result<OldShare, String>,
}

/// Asks `servers`, which are the members of the next epoch in their order.
pub(super) async fn query_participants(
    options: &ApplyOptions<'_>,
    servers: &[ServerConnection],
) -> Vec<Participant> {
    let calls = servers.iter().zip(options.change.change().next().members()).map(|(server, member)| {
        let is_old_member = options.trust.view().member_by_key(member.key_id()).is_some();
        let (mut client, change) = (server.handover_client.clone(), options.change.to_bytes());
        async move {
            let response =
                match client.check_change(request_with_timeout(CheckChangeRequest { change })).await {
                    Ok(response) => response.into_inner(),
                    Err(status) => {
                        let obstacle = format!("does not answer: start it ({})", explain(&status));
                        CheckChangeResponse { obstacle, ..Default::default() }
                    }
                };
            let share = if response.obstacle.is_empty() {
                Ok(response.old_share())
            } else {
                Err(printable(&response.obstacle))
            };
            Participant { is_old_member, old_share: share }
        }
    });
    join_all(calls).await
}

/// Why the resharing cannot complete without somebody's help. Locked shares count as lost.
pub(super) fn objection(
    old_quorum: Quorum,
    new_quorum: Quorum,
    participants: &[Participant],
) -> Option<String> {
    let present = || {
        participants.iter().filter(|participant| {
            participant.old_share.as_ref().is_ok_and(|share| *share != OldShare::Encrypted)
        })
    };
    let dealers = || present().filter(|participant| participant.is_old_member);
    let shares = dealers()
        .filter(|participant| matches!(participant.old_share, Ok(OldShare::Usable | OldShare::Unspecified)));
    let staying = participants.iter().filter(|participant| participant.is_old_member).count();
    let counts = [
        (
            present().count(),
            new_quorum.q() + new_quorum.f(),
            "servers of the new configuration can take part",
        ),
        (dealers().count(), staying.min(old_quorum.q() + old_quorum.f()), "remaining members can take part"),
        (shares.count(), old_quorum.q(), "remaining members have a usable key share"),
    ];
    let (available, required, description) =
        counts.into_iter().find(|(available, required, _)| available < required)?;
    Some(format!("only {available} {description}, but the resharing needs {required}"))
}

#[cfg(test)]
mod tests {
    use OldShare::{Encrypted, Locked, Missing, Usable};

    use super::*;

    #[test]
    fn a_resharing_tolerates_a_missing_share_but_no_missing_server() {
        let quorum = Quorum::new(4, 1).unwrap();
        let completes = |third, fourth| {
            let shares = [Ok(Usable), Ok(Usable), Ok(third), fourth];
            objection(
                quorum,
                quorum,
                &shares.map(|share| Participant { is_old_member: true, old_share: share }),
            )
            .is_none()
        };
        assert!([Usable, Missing, Locked].into_iter().all(|share| completes(Usable, Ok(share))));
        assert!(!completes(Usable, Ok(Encrypted)));
        assert!(!completes(Usable, Err("down".into())));
        assert!(!completes(Missing, Ok(Locked)));
    }
}
