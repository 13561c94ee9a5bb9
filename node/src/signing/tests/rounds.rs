//! Tests of later voting rounds: when members give statements, and who opens a round.

use fairpost_proto::ids::{Span, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_witness::ledger::LedgerState;
use fairpost_witness::signing::persistent_state::ReceiptArrivalRecord;

use super::cluster::{Cluster, Fault, Member};
use super::*;
use crate::api::peer;
use crate::recovery::evidence_retention;
use crate::signing::misbehavior::MisbehaviorKind;
use crate::signing::voting_rounds::ATTEMPT_TIMEOUT;
use crate::testing::LIFETIME;

/// A time after the deadline and the grace period.
fn expiry_time() -> Timestamp {
    after(LIFETIME + 30)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_whose_certificate_ended_before_any_saw_it_leaves_the_exchange_to_expire() {
    let cluster =
        Cluster::start_with(TestSigners::with_recipient_until(15), |options| options.clock = expiry_time)
            .await;
    cluster.enable_later_rounds();
    // Stamped at 10 seconds, and seen at 21.
    let exchange = cluster.commit_seen_late(1, Verdict::Released, Span::from_seconds(11)).await;
    cluster.assert_decided_in_later_round(&exchange, Verdict::Expired).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_members_are_not_awaited_if_no_quorum_is_possible() {
    let cluster = Cluster::start_with(TestSigners::with_recipient_until(15), |_| {}).await;
    cluster.enable_later_rounds();
    cluster.set_fault(Fault::NoStatement, &[3]);
    // No member has evidence that could decide the exchange.
    cluster.commit_seen_late(1, Verdict::Released, Span::from_seconds(11)).await;
    let is_retried_early = || {
        let requests = cluster.net.statement_requests.lock();
        let requests: Vec<_> =
            requests.iter().filter(|(requester, target, _)| (*requester, *target) == (0, 3)).collect();
        requests.windows(2).any(|pair| pair[1].2 - pair[0].2 < ATTEMPT_TIMEOUT / 2)
    };
    until("a retry before the attempt's timeout", is_retried_early).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_retention_period_a_mail_expires_despite_its_receipt() {
    let cluster = Cluster::start_with(TestSigners::new(), |options| options.clock = expiry_time).await;
    let ClientCommand { nro, evidence, .. } = cluster.world.command(1, Verdict::Released);
    let (nrr, exchange) = (evidence.unwrap(), cluster.world.exchange(1));
    for member in &cluster.members {
        member.witness.saw_receipt(&exchange, after(990), nro.clone(), nrr.clone()).await.unwrap();
    }
    // Later entries are stamped after the grace period.
    let state = cluster.members[0].ledger.state();
    *cluster.net.last_state.lock().await = Some(LedgerState { time: expiry_time(), ..state });
    cluster.commit(2, Verdict::Expired).await;
    for Member { ledger, store, .. } in &cluster.members {
        let retention =
            evidence_retention::RetentionTask::new(ledger.clone(), store.clone(), Span::from_millis(0));
        ledger.advance_retention_time(ledger.state().time);
        retention.drop_undecided(1).await.unwrap();
        let arrival_only = ReceiptArrivalRecord { seen_at: after(990), nro_and_nrr: None };
        assert_eq!(store.receipt(&exchange).unwrap(), Some(arrival_only));
    }
    cluster.commit(1, Verdict::Expired).await;
    cluster.enable_later_rounds();
    cluster.assert_decided_in_later_round(&exchange, Verdict::Expired).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_retention_a_lack_of_shares_takes_no_token_away() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_certificate(&[0, 1, 2, 3], &exchange).await;
    for Member { ledger, store, .. } in &cluster.members {
        let retention =
            evidence_retention::RetentionTask::new(ledger.clone(), store.clone(), Span::from_millis(0));
        ledger.advance_retention_time(ledger.state().time);
        retention.drop_expired(256).await.unwrap();
        assert!(ledger.exchange(&exchange).unwrap().unwrap().dropped.is_some());
    }
    cluster.set_fault(Fault::Isolated, &[2, 3]);
    for member in &cluster.members[..2] {
        let result = request_statement(&member.witness, &exchange, 2).await;
        assert!(matches!(result, Err(Error::Refused(RefusalToSign::NoReasonToRetry))), "{result:?}");
    }
    cluster.set_fault(Fault::Isolated, &[]);
    assert_eq!(cluster.collect_token(0, &exchange).await.unwrap(), Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_opens_only_with_a_quorum() {
    let cluster = Cluster::start().await;
    cluster.enable_later_rounds();
    cluster.set_fault(Fault::SeesEntriesLate, &[2, 3]);
    cluster.set_fault(Fault::Isolated, &[1, 2]);
    let exchange = cluster.commit(1, Verdict::Released).await;
    let certification =
        tokio::time::timeout(Duration::from_secs(4), cluster.members[0].witness.certified(&exchange));
    assert!(certification.await.is_err(), "two members decide nothing");
    assert_eq!(*cluster.net.opened_round_count.lock(), 0);
    cluster.set_fault(Fault::Isolated, &[1]);
    for member in [0, 2, 3] {
        assert_eq!(
            cluster.wait_for_token(member, &exchange).await,
            Verdict::Released,
            "three members decide"
        );
    }
    cluster.set_fault(Fault::Isolated, &[]);
    cluster.assert_decided_in_later_round(&exchange, Verdict::Released).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_statement_is_ignored_and_its_sender_blamed() {
    let cluster = Cluster::start().await;
    cluster.enable_later_rounds();
    cluster.set_fault(Fault::SeesEntriesLate, &[2, 3]);
    cluster.set_fault(Fault::ForgedStatement, &[2]);
    // With member 3 isolated, a quorum needs member 2's statement.
    cluster.set_fault(Fault::Isolated, &[3]);
    let exchange = cluster.commit(1, Verdict::Released).await;
    let blame = cluster.members[0].witness.blame();
    until("the blame for the forged statement", || !blame.records().is_empty()).await;
    let records = blame.records();
    let found: Vec<_> = records.iter().map(|record| (record.member, record.kind)).collect();
    assert_eq!(found, [(cluster.world.key(2), MisbehaviorKind::Statement)]);
    let statement = Signed::<RoundChangeStatement>::parse(&records[0].evidence).unwrap();
    assert_eq!(statement.payload().exchange, exchange);
    cluster.set_fault(Fault::Isolated, &[]);
    cluster.assert_decided_in_later_round(&exchange, Verdict::Released).await;
    for member in [0, 1, 3] {
        assert!(cluster.members[member].witness.blame().names().iter().all(|name| name == "n3"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_that_was_promised_is_opened_although_nobody_asks_for_a_share() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_certificate(&[0, 1, 2, 3], &exchange).await;
    // From here on nobody gives a share in the first round.
    for member in &cluster.members {
        request_statement(&member.witness, &exchange, 2).await.unwrap();
    }
    cluster.enable_later_rounds();
    let round = |member: &Member| member.ledger.exchange(&exchange).unwrap().unwrap().leaf.round;
    until("the second round", || cluster.members.iter().all(|member| round(member) > VotingRound::FIRST))
        .await;
    assert_eq!(cluster.wait_for_token(2, &exchange).await, Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_token_reaches_members_that_promised_a_later_round() {
    let cluster = Cluster::start().await;
    let exchange = cluster.commit(1, Verdict::Released).await;
    cluster.wait_for_certificate(&[0, 1, 2, 3], &exchange).await;
    assert_eq!(cluster.collect_token(2, &exchange).await.unwrap(), Verdict::Released);
    // A Byzantine member can cause this by asking only these two: with one more statement, the exchange would get
    // another round.
    for member in [0, 1] {
        request_statement(&cluster.members[member].witness, &exchange, 2).await.unwrap();
    }
    cluster.set_fault(Fault::Isolated, &[3]);
    cluster.set_fault(Fault::DelayedShares, &[1]);
    cluster.enable_later_rounds();
    let result = cluster.members[2].collector.statement(&exchange, round(2)).await;
    assert!(matches!(result, Err(Error::Refused(RefusalToSign::Decided))), "{result:?}");
    assert_eq!(cluster.collect_token(0, &exchange).await.unwrap(), Verdict::Released);
    // No client asks member 1 for the token. It gets the token through its attempt to open the round, even if its
    // requests for statements are refused first.
    let member = &cluster.members[1];
    until("the token on member 1", || member.witness.token(&exchange).unwrap().is_some()).await;
    assert_eq!(member.ledger.exchange(&exchange).unwrap().unwrap().leaf.round, VotingRound::FIRST);
    // Member 0 has promised round 2 and gives no share for round 1, but its peer API returns the token.
    let response = peer::wait_for_share_or_token(&cluster.members[0].witness, exchange).await;
    assert!(!response.token.is_empty(), "a promise does not withhold the token");
    assert!(member.witness.contested(Duration::ZERO, |_| Duration::ZERO, None, 9, |_| true).is_empty());
}
