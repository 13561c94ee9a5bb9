//! Tests of collecting signature shares: who is asked, and how the responses are handled.

use std::time::Instant;

use fairpost_proto::ids::{Span, Verdict};
use fairpost_proto::log_entry::ClientCommand;

use super::cluster::{Cluster, Fault, MEMBERS, Member};
use super::*;
use crate::signing::collect_signature_shares::{self, MIN_HEDGE_DELAY};
use crate::signing::misbehavior::MisbehaviorKind;

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_share_is_detected_and_replaced() {
    let cluster = Cluster::start().await;
    for liar in 0..MEMBERS as u16 {
        cluster.set_fault(Fault::WrongShare, &[liar]);
        let exchange = cluster.commit(10 + liar as u8, Verdict::Released).await;
        let contact = (usize::from(liar) + 1) % MEMBERS;
        assert_eq!(cluster.collect_token(contact, &exchange).await.unwrap(), Verdict::Released);
    }
    // A false token is detected too.
    let blame = cluster.members[0].witness.blame();
    cluster.set_fault(Fault::WrongShare, &[]);
    cluster.set_fault(Fault::WrongToken, &[3]);
    for number in 14.. {
        let exchange = cluster.commit(number, Verdict::Released).await;
        assert_eq!(cluster.collect_token(0, &exchange).await.unwrap(), Verdict::Released);
        if blame.is_blamed(3) {
            break;
        }
    }
    cluster.set_fault(Fault::WrongToken, &[]);
    cluster.set_fault(Fault::WrongShare, &[1, 2]);
    let exchange = cluster.commit(200, Verdict::Released).await;
    let result = cluster.collect_token(0, &exchange).await;
    assert!(
        matches!(result, Err(collect_signature_shares::Error::TooFew { needed: 3, found: 2 })),
        "{result:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_of_invalid_shares_is_asked_last_until_cleared() {
    for fault in [Fault::WrongShare, Fault::MalformedShare] {
        let cluster = Cluster::start().await;
        cluster.set_fault(fault, &[2]);
        let blame = cluster.members[0].witness.blame();
        let mut numbers = 1..60;
        let mut collect_next = async || {
            cluster.net.share_requests.lock().clear();
            let exchange = cluster.commit(numbers.next().unwrap(), Verdict::Released).await;
            cluster.wait_for_votes(0).await;
            assert_eq!(cluster.collect_token(0, &exchange).await.unwrap(), Verdict::Released);
            let requests = cluster.net.share_requests.lock().clone();
            requests
                .into_iter()
                .filter(|(requester, ..)| *requester == 0)
                .map(|(_, member, _)| member)
                .collect::<Vec<_>>()
        };
        let mut targets = collect_next().await;
        while !blame.is_blamed(2) {
            targets = collect_next().await;
        }
        assert!(targets.contains(&2), "{targets:?}");
        for _ in 0..8 {
            let targets = collect_next().await;
            let position = targets.iter().position(|member| *member == 2);
            // On a slow machine the hedge delay may pass. Then all members are asked, and the blamed one last.
            assert!(position.is_none_or(|position| position == 2), "{targets:?}");
        }
        let record = blame.records().remove(0);
        assert_eq!((record.kind, blame.records().len()), (MisbehaviorKind::Share, 1));
        assert!(!record.evidence.is_empty());

        // A blamed member's valid share still counts when it is needed.
        cluster.set_fault(Fault::Isolated, &[1]);
        cluster.set_fault(fault, &[]);
        let targets = collect_next().await;
        assert!(targets.contains(&2), "{targets:?}");
        assert!(blame.is_blamed(2), "a valid share does not clear the blame");
        cluster.set_fault(Fault::Isolated, &[]);

        let liar_key = cluster.world.key(2);
        assert_eq!(blame.clear(liar_key, liar_key).await, Ok(1));
        let mut targets = collect_next().await;
        for _ in 0..8 {
            if targets.iter().take(2).any(|member| *member == 2) {
                break;
            }
            targets = collect_next().await;
        }
        assert!(targets.iter().take(2).any(|member| *member == 2), "{targets:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blamed_members_invalid_share_is_not_combined() {
    let cluster = Cluster::start().await;
    let blame = cluster.members[0].witness.blame();
    blame.share(2, &ExchangeId::new([1; 32]), Verdict::Released, b"before");
    cluster.set_fault(Fault::WrongShare, &[2]);
    let exchange = cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_certificate(&[0, 2], &exchange).await;
    // With two members isolated, the blamed one is asked. Its share is verified on arrival, and does not count.
    cluster.set_fault(Fault::Isolated, &[1, 3]);
    let result = cluster.collect_token(0, &exchange).await;
    assert!(
        matches!(result, Err(collect_signature_shares::Error::TooFew { needed: 3, found: 1 })),
        "{result:?}"
    );
    assert_eq!(blame.records()[0].count, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_asked_before_the_own_certificate_and_once_more_if_they_had_none() {
    let cluster = Arc::new(Cluster::start().await);
    cluster.set_fault(Fault::Isolated, &[1, 2, 3]);
    let exchange = cluster.commit(1, Verdict::Released).await;
    let (contact, id) = (Arc::clone(&cluster), exchange);
    let token = tokio::spawn(async move { contact.collect_token(0, &id).await });
    until("requests for shares before the certificate exists", || {
        cluster.net.share_requests.lock().len() >= 2
    })
    .await;
    let decided = cluster.members[0].ledger.exchange(&exchange).unwrap().unwrap();
    assert!(
        cluster.members[0].witness.certificate(&decided).unwrap().is_none(),
        "no other member's vote has arrived"
    );
    cluster.set_fault(Fault::Isolated, &[]);
    assert_eq!(token.await.unwrap().unwrap(), Verdict::Released);
    let requests = cluster.net.share_requests.lock().clone();
    assert!(requests.len() <= 5, "two early, and then each other member at most once: {requests:?}");

    // If the certificate is already stored, only as many members are asked as are needed, and the others only after the
    // hedge delay.
    cluster.net.share_requests.lock().clear();
    let exchange = cluster.commit(2, Verdict::Released).await;
    cluster.members[0].witness.certified(&exchange).await.unwrap();
    assert_eq!(cluster.collect_token(0, &exchange).await.unwrap(), Verdict::Released);
    let requests: Vec<Instant> = cluster.net.share_requests.lock().iter().map(|(.., at)| *at).collect();
    assert!(requests.len() >= 2, "{requests:?}");
    assert!(
        requests[2..].iter().all(|later| later.duration_since(requests[1]) >= MIN_HEDGE_DELAY),
        "{requests:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_exchange_is_found_at_once_however_many_came_since() {
    let cluster = Cluster::start().await;
    let old = cluster.commit(1, Verdict::Released).await;
    let witness = &cluster.members[0].witness;
    let assert_old_is_certified = async || {
        let found = tokio::time::timeout(EVENT_TIMEOUT, witness.certified(&old)).await;
        found.expect("the old exchange is still found to be certified").unwrap();
    };
    // Many entries decide nothing. Each one that decides something evicts the oldest tallies from memory.
    for number in 2..6 {
        for _ in 0..270 {
            cluster.commit(1, Verdict::Released).await;
        }
        let new = cluster.commit(number, Verdict::Released).await;
        witness.certified(&new).await.unwrap();
        assert_old_is_certified().await;
    }
    // Check again after each entry, for every fill level of the cache up to the next eviction.
    for _ in 0..300 {
        cluster.commit(1, Verdict::Released).await;
        cluster.wait_for_votes(0).await;
        assert_old_is_certified().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_that_decide_nothing_do_not_keep_the_log_for_ever() {
    let cluster = Cluster::start().await;
    let invalid = ClientCommand { nro: b"no NRO".to_vec(), ..cluster.world.command(1, Verdict::Released) };
    for _ in 0..300 {
        cluster.net.commit(&cluster.world, invalid.clone(), Span::from_millis(0)).await;
    }
    for Member { ledger, witness, .. } in &cluster.members {
        assert_eq!(ledger.state().sequence, 300);
        // The last few entries may still be needed.
        until("the release of the entries for log compaction", || witness.done_with().unwrap() > 280).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_tallies_are_evicted_and_completed_on_demand() {
    const INCOMPLETE: usize = 80;
    let cluster = Cluster::start_with(TestSigners::new(), |options| options.incomplete = INCOMPLETE).await;
    cluster.set_fault(Fault::Isolated, &[1, 2, 3]);
    let (oldest, old) =
        (cluster.commit(1, Verdict::Released).await, cluster.commit(2, Verdict::Refused).await);
    let witness = cluster.members[0].witness.clone();
    let waiting = {
        let (witness, oldest) = (witness.clone(), oldest);
        tokio::spawn(async move { witness.certified(&oldest).await.map(|exchange| exchange.verdict) })
    };
    until("the waiter's registration", || witness.awaited_exchange_count() > 0).await;
    // The following entries never get votes, because all members see them too late.
    let delay = Span::from_millis(cluster.world.view.parameters().skew.millis() + 1);
    for number in 3..=3 + 2 * INCOMPLETE as u8 {
        cluster.commit_seen_late(number, Verdict::Released, delay).await;
    }
    let last = cluster.members[0].ledger.state().sequence;
    // Tallies are evicted once all entries are loaded. There is one more while a tally is being examined.
    let is_bounded = || (INCOMPLETE..=INCOMPLETE + 1).contains(&witness.uncertified_leaf_count());
    until("the eviction of tallies down to the limit", || witness.is_tally_loaded(last) && is_bounded())
        .await;

    // Member 3 stays isolated, so every tally lacks its vote. The awaited one must be completed first.
    cluster.set_fault(Fault::Isolated, &[3]);
    let result = tokio::time::timeout(EVENT_TIMEOUT, waiting).await;
    let verdict = result.expect("an awaited tally is not evicted").unwrap().unwrap();
    assert_eq!(verdict, Verdict::Released);
    assert_eq!(
        cluster.collect_token(0, &old).await.unwrap(),
        Verdict::Refused,
        "an evicted tally is loaded again"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_share_one_collection() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_votes(0).await;
    for token in futures::future::join_all((0..20).map(|_| cluster.collect_token(0, &exchange))).await {
        assert_eq!(token.unwrap(), Verdict::Released);
    }
    // A member that had no certificate yet is asked twice.
    let request_count =
        cluster.net.share_requests.lock().iter().filter(|(requester, ..)| *requester == 0).count();
    assert!(request_count <= 2 * (MEMBERS - 1), "{request_count} shares were asked for");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_is_computed_only_once() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_certificate(&[0, 1], &exchange).await;
    let share = |member: usize| cluster.members[member].witness.share_for(&exchange).unwrap().1;
    let (own, marker) = (share(0), share(1));
    // Signing is deterministic, so only a planted value tells a cached share from a new one.
    let released =
        fairpost_proto::threshold_signing::Message::released(cluster.world.view.cluster(), exchange);
    let cached = cluster.members[0].witness.0.own_shares.shares.lock().insert(released, marker);
    assert_eq!((cached, share(0)), (Some(own), marker));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_member_gives_no_share() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_certificate(&[0], &exchange).await;
    let Member { witness, ledger, .. } = &cluster.members[0];
    witness.share_for(&exchange).unwrap();
    // Freeze the member without erasing its share, as happens if the share is a read-only credential.
    ledger.tenure().advance_to(fairpost_witness::epoch::tenure::HandoverStage::Frozen);
    assert!(witness.share_for(&exchange).is_err());
    assert!(
        witness.undecided_state(&exchange).unwrap().certificate.is_some(),
        "its closing has the certificate"
    );
}
