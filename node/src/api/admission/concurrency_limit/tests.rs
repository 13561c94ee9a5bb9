//! Tests of the concurrency limit in front of a simulated server, in virtual time.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

use futures::FutureExt as _;
use tonic::Code;
use tonic_types::StatusExt as _;

use super::*;

const VERDICT_INTERVAL: Duration = Duration::from_millis(100);
const RUN_TIME: Duration = Duration::from_secs(600);

/// What clients in a closed loop saw in the second half of a run.
#[derive(Debug, Default)]
struct ClientStats {
    verdicts: u32,
    shed: u32,
    /// The longest time from admission to the verdict.
    max_service_latency: Duration,
    /// The longest time from the first attempt to the verdict, or to the end of the run.
    max_total_latency: Duration,
}

/// Simulates clients of one source, which honour retry delays and start a new exchange after each verdict.
fn simulate(clients: u64) -> ClientStats {
    let start = Instant::now();
    let (mut queue, mut stats) = (AdmissionQueue::new(1024, start), ClientStats::default());
    // Maps the arrival time and key of each request to the time of its first attempt.
    let mut arrivals: BTreeMap<(Instant, u64), Instant> =
        (0..clients).map(|key| ((start, key), start)).collect();
    let (mut queued, mut in_service, mut next_key) = (HashMap::new(), VecDeque::new(), clients);
    for now in (0..RUN_TIME.as_millis() as u64).map(|millis| start + Duration::from_millis(millis)) {
        if now == start + RUN_TIME / 2 {
            stats = ClientStats::default();
        }
        if (now - start).as_millis().is_multiple_of(VERDICT_INTERVAL.as_millis())
            && let Some((number, admitted_at, first_try)) = in_service.pop_front()
        {
            queue.release_slot(number, true, now);
            stats.verdicts += 1;
            stats.max_service_latency = stats.max_service_latency.max(now - admitted_at);
            stats.max_total_latency = stats.max_total_latency.max(now - first_try);
            arrivals.insert((now, next_key), now);
            next_key += 1;
        }
        while let Some((ticket, number)) = queue.pop(now) {
            let (_, first_try) = queued.remove(&ticket).unwrap();
            in_service.push_back((number, now, first_try));
        }
        while let Some(arrival) = arrivals.first_entry().filter(|arrival| arrival.key().0 <= now) {
            let ((_, key), first_try) = arrival.remove_entry();
            if let Some(number) = queue.try_admit((), now) {
                in_service.push_back((number, now, first_try));
                continue;
            }
            let (ticket, excess) = queue.push(AdmissionRequest { source: (), key, is_urgent: false }, now);
            queued.insert(ticket, (key, first_try));
            if let Some(excess) = excess {
                let retry = queue.shed(excess, 0.75 + (excess % 11) as f64 / 22.0, now).unwrap();
                let (key, first_try) = queued.remove(&excess).unwrap();
                arrivals.insert((now + retry, key), first_try);
                stats.shed += 1;
            }
        }
    }
    let unserved = arrivals.values().map(|first_try| start + RUN_TIME - *first_try).max().unwrap_or_default();
    ClientStats { max_total_latency: stats.max_total_latency.max(unserved), ..stats }
}

#[test]
fn goodput_and_latency_are_flat_under_overload() {
    for clients in [8, 80, 240] {
        let stats = simulate(clients);
        assert_eq!(VERDICT_INTERVAL * stats.verdicts, RUN_TIME / 2, "{clients} clients left the server idle");
        assert!(stats.max_service_latency <= Duration::from_secs(2), "{clients} clients: {stats:?}");
        assert!(stats.shed <= stats.verdicts * 5 / 2, "retries don't grow with {clients} clients: {stats:?}");
        assert_eq!(stats.shed > 0, clients > 8, "{clients} clients: {stats:?}");
    }
}

#[test]
fn a_client_that_waits_is_not_starved() {
    let (stats, in_order) = (simulate(240), VERDICT_INTERVAL * 240);
    assert!(stats.max_total_latency < in_order * 2, "{stats:?}; strict order would take {in_order:?}");
}

/// Fills the window and the queue from source 0. Also returns the number of waiting requests.
fn full_queue(now: Instant) -> (AdmissionQueue<u8>, u64) {
    let mut queue = AdmissionQueue::new(8, now);
    while queue.try_admit(0, now).is_some() {}
    for key in 0.. {
        if let (_, Some(excess)) = queue.push(AdmissionRequest { source: 0, key, is_urgent: false }, now) {
            queue.shed(excess, 1.0, now);
            return (queue, key);
        }
    }
    unreachable!()
}

#[test]
fn every_burst_schedules_four_retries_per_verdict() {
    let start = Instant::now();
    let (mut queue, waiting_count) = full_queue(start);
    let interval = queue.window_size.verdict_interval();
    for now in [start, start + RUN_TIME] {
        let shed = |key| queue.shed_if_last(AdmissionRequest { source: 0, key, is_urgent: false }, 1.0, now);
        let keys = (waiting_count + 1..).skip((now - start).as_secs() as usize).take(400);
        let longest = keys.filter_map(shed).max().unwrap();
        assert!((interval * 99..=interval * 101).contains(&longest), "{longest:?} at {interval:?} each");
    }
}

#[test]
fn urgent_receipts_and_other_sources_go_first() {
    let now = Instant::now();
    for (source, is_urgent) in [(0, true), (1, false)] {
        let (mut queue, _) = full_queue(now);
        let (ticket, excess) = queue.push(AdmissionRequest { source, key: u64::MAX, is_urgent }, now);
        assert!(excess.is_some_and(|excess| excess != ticket), "another request is evicted");
        if !is_urgent {
            assert_eq!(queue.pop(now), None);
            queue.release_slot(1, true, now);
        }
        assert_eq!(queue.pop(now).unwrap().0, ticket);
    }
}

#[test]
fn an_early_retry_has_no_seniority() {
    let start = Instant::now();
    for (waited, is_shed) in [(queue::MIN_RETRY_DELAY / 2, true), (queue::MIN_RETRY_DELAY, false)] {
        let (mut queue, key) = full_queue(start);
        // Replace a waiting request by one that is newer than the retry's first attempt.
        queue.shed(9, 1.0, start).unwrap();
        queue.push(AdmissionRequest { source: 0, key: u64::MAX, is_urgent: false }, start + waited / 2);
        let (ticket, excess) =
            queue.push(AdmissionRequest { source: 0, key, is_urgent: false }, start + waited);
        assert_eq!(excess == Some(ticket), is_shed, "after {waited:?}");
    }
}

#[tokio::test]
async fn requests_beyond_the_queue_are_rejected_at_once() {
    let (window, source) = (ConcurrencyWindow::new(1), ClientIpPrefix::from(IpAddr::from([192, 0, 2, 1])));
    let permit = window.try_acquire(source).unwrap();
    let mut waiting = Vec::new();
    let rejection = loop {
        let mut acquire = Box::pin(window.acquire(source, waiting.len(), false));
        match acquire.as_mut().now_or_never() {
            Some(result) => break result.err().unwrap(),
            None => waiting.push(acquire),
        }
    };
    assert_eq!(rejection.code(), Code::ResourceExhausted);
    assert!(rejection.get_details_retry_info().unwrap().retry_delay.unwrap() > Duration::ZERO);
    // The first waiter is admitted, but is cancelled before it is polled again.
    drop(permit);
    drop(waiting);
    assert_eq!(window.depth(), (0, 0));
}

proptest::proptest! {
    #[test]
    fn early_shedding_matches_the_queues_decision(
        arrivals in proptest::collection::vec((0..3_u8, 0..600_u64, proptest::bool::weighted(0.05), 0..40_u64), 900),
    ) {
        let mut now = Instant::now();
        let (mut reference, mut shedding_early) = (AdmissionQueue::new(4, now), AdmissionQueue::new(4, now));
        let mut early_sheds = 0;
        for (source, key, is_urgent, millis) in arrivals {
            now += Duration::from_millis(millis);
            let request = AdmissionRequest { source, key, is_urgent };
            // The retry delay of this request, if it is the one to be shed.
            let push = |queue: &mut AdmissionQueue<u8>| {
                let (ticket, excess) = queue.push(request, now);
                excess.and_then(|excess| queue.shed(excess, 1.0, now).filter(|_| excess == ticket))
            };
            let early_delay = shedding_early.shed_if_last(request, 1.0, now);
            proptest::prop_assert_eq!(early_delay, push(&mut reference));
            match early_delay {
                Some(_) => early_sheds += 1,
                None => proptest::prop_assert_eq!(push(&mut shedding_early), None),
            }
            proptest::prop_assert_eq!(shedding_early.depth(), reference.depth());
        }
        proptest::prop_assert!(early_sheds > 0);
    }
}
