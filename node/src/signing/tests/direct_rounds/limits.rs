//! Floods of calls and of requests.

use futures::stream::{FuturesUnordered, StreamExt as _};

use super::*;
use crate::direct_rounds::{DRIVER_LIMITS, MAX_CALLS_PER_MEMBER};

fn unknown_exchange(number: usize) -> ExchangeId {
    ExchangeId::new(*Digest::of(&number.to_be_bytes()).as_bytes())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flooding_member_leaves_others_their_turn() {
    const EXCESS: usize = 10;
    let cluster = Cluster::start().await;
    let Member { witness, direct_rounds, .. } = &cluster.members[0];
    let call = async |caller, number| {
        let (exchange, progress) = (unknown_exchange(number), MailProgress::default());
        let request = AdvanceRequest { exchange, progress, is_quorum_ready: false };
        (caller, direct_rounds.answer(caller, request.to_bytes()).await)
    };
    let pause = witness.pause_voting().await;
    let mut calls: FuturesUnordered<_> =
        (0..MAX_CALLS_PER_MEMBER + EXCESS).map(|number| call(3, number)).collect();
    for _ in 0..EXCESS {
        assert!(matches!(calls.next().await, Some((3, Err(CallError::Overloaded)))));
    }
    calls.push(call(1, 0));
    drop(pause);
    let replies: Vec<_> = calls.collect().await;
    assert!(replies.iter().all(|(_, reply)| reply.is_ok()));
    let turn = replies.iter().position(|(caller, _)| *caller == 1).unwrap();
    assert!(turn < MAX_CALLS_PER_MEMBER / 2, "the honest call has waited for {turn} others");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_alone_makes_others_store_nothing() {
    let cluster = Cluster::start().await;
    let (exchange, member) = (cluster.world.exchange(1), &cluster.members[0]);
    let stores_receipt = async |receipt| {
        let progress = MailProgress { evidence: vec![receipt], ..MailProgress::default() };
        // The call may fail as a whole, or only lose its evidence.
        let _ = member.advance(exchange, progress).await;
        member.witness.inspect(&exchange).unwrap().receipt.is_some()
    };
    let receipt = cluster.world.command(1, Verdict::Released);
    let (mut forged_terms, mut forged_receipt) = (receipt.clone(), receipt.clone());
    *forged_terms.nro.last_mut().unwrap() ^= 1;
    *forged_receipt.evidence.as_mut().unwrap().last_mut().unwrap() ^= 1;
    for command in [forged_terms, forged_receipt, cluster.world.command(2, Verdict::Released)] {
        assert!(!stores_receipt(command).await);
    }
    assert_eq!(member.witness.evidence(&exchange).unwrap(), []);
    assert!(stores_receipt(receipt).await, "the parties' own signatures are stored");
}

#[tokio::test(flavor = "multi_thread")]
async fn large_calls_use_up_their_callers_budget() {
    let cluster = Cluster::start().await;
    let direct_rounds = &cluster.members[0].direct_rounds;
    let mut calls = Vec::from_iter((0..4).map(|_| Box::pin(direct_rounds.answer(3, vec![0; 8 << 20]))));
    // A call keeps its part of the budget until it is polled to its end.
    let first_polls = Vec::from_iter(calls.iter_mut().map(|call| call.now_or_never()));
    let is_overloaded = |poll: &Option<_>| matches!(poll, Some(Err(CallError::Overloaded)));
    let is_running = |poll: &&Option<_>| poll.is_none();
    assert!(first_polls.iter().filter(is_running).count() <= 3 && !is_overloaded(&first_polls[0]));
    assert!(matches!(direct_rounds.answer(1, vec![0; 8 << 20]).await, Err(CallError::Malformed(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flooding_source_leaves_others_their_drivers() {
    let cluster = Cluster::start().await;
    cluster.set_fault(Fault::Isolated, &[1, 2, 3]);
    let direct_rounds = &cluster.members[0].direct_rounds;
    let request = |number, source, party| DriverRequest {
        exchange: unknown_exchange(number),
        source: IpAddr::V4(Ipv4Addr::new(192, 0, 2, source)).into(),
        party: cluster.world.key(party),
        submission: None,
    };
    let driver_count =
        || (0..2000).filter(|number| direct_rounds.has_driver(&unknown_exchange(*number))).count();
    let flood = async |first: usize, source, party, expected_drivers| {
        let numbers = first..=first + DRIVER_LIMITS.lane.capacity;
        let mut ends: FuturesUnordered<_> =
            numbers.map(|number| direct_rounds.drive(request(number, source, party), false)).collect();
        assert!(matches!(ends.next().await, Some(Ok(RequestEnd::Shed))));
        until("the flood's drivers", || driver_count() == expected_drivers).await;
    };
    flood(0, 1, 0, DRIVER_LIMITS.lane.max_active).await;
    flood(500, 1, 1, DRIVER_LIMITS.group.max_active).await;
    flood(1000, 2, 2, DRIVER_LIMITS.total.max_active).await;
}
