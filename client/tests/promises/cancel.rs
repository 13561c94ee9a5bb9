//! Tests cancellation safety: a call that is dropped at any moment can be retried, and leaks no task.

use std::io::Read as _;
use std::time::{Duration, Instant};

use fairpost::client::{Client, ContentDisclosure, Event, OpenOutcome, Options};
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::{MAIL, MockCluster};
use fairpost_proto::ids::{Protocol, Verdict};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::runtime::{Builder, Handle};
use tokio::time::timeout;

use crate::HANG_TIMEOUT;

/// Set this variable to repeat a failed run.
const SEED_ENV: &str = "FAIRPOST_TEST_SEED";
const ROUNDS: usize = 25;

fn alive_tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

/// Waits until at most `max_tasks` are alive: a dropped call's tasks in the connections end a little after it. Fewer
/// are fine: on a busy machine a server may close a connection on which many calls were dropped before it saw them.
async fn wait_for_tasks(max_tasks: impl Fn() -> usize) {
    let started = Instant::now();
    while alive_tasks() > max_tasks() {
        assert!(
            started.elapsed() < HANG_TIMEOUT,
            "{} tasks are alive, expected at most {}",
            alive_tasks(),
            max_tasks()
        );
        tokio::task::yield_now().await;
    }
}

/// Watches until each node has accepted both connections, for calls and for watches. Their tasks stay alive.
async fn open_all_connections(client: &Client, world: &MockCluster) {
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watch = client.watch(&world.sender, &mail).unwrap();
    let all_connected = async {
        loop {
            let _undecided = timeout(Duration::from_millis(10), watch.next()).await;
            if world.connections.lock().unwrap().iter().all(|count| *count >= 2) {
                return;
            }
        }
    };
    timeout(HANG_TIMEOUT, all_connected).await.expect("each node accepts two connections");
}

#[test]
fn a_cancelled_call_can_be_retried_and_leaks_no_task() {
    let seed =
        std::env::var(SEED_ENV).ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(rand::random::<u64>);
    println!("{SEED_ENV}={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let world = MockCluster::new();
    // The nodes get their own runtime, so that only the client's tasks are counted.
    let node_runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let nodes = {
        let _context = node_runtime.enter();
        world.serve([Honest; 4])
    };
    let client_runtime = Builder::new_current_thread().enable_all().build().unwrap();
    client_runtime.block_on(async {
        let second_opinion = Duration::from_millis(20);
        let hedge = Some(Duration::from_millis(2));
        // The watch soon fails over to the next node.
        let silence = Duration::from_millis(20);
        let deadline = HANG_TIMEOUT;
        let options =
            Options { first: Some(0), deadline, second_opinion, hedge, silence, ..Options::default() };
        let client = Client::new(world.trust.clone(), options).unwrap();
        open_all_connections(&client, &world).await;
        // Each of the eight connections has its channel's task and those of HTTP/2. Their number must not grow with the
        // calls, so the first round sets the baseline.
        let mut baseline = None;
        for round in 0..ROUNDS {
            let mut mail = world.sealed_mail(Protocol::Cmp2);
            let mut delay = || Duration::from_micros(random.random_range(0..15_000));
            for _ in 0..3 {
                let _dropped = timeout(delay(), client.redeem(&world.recipient, &mail)).await;
                let mut watch = client.watch(&world.sender, &mail).unwrap();
                let _dropped = timeout(delay(), watch.next()).await;
                drop(watch);
                let _dropped =
                    timeout(delay(), client.proof(&world.sender, &mail, ContentDisclosure::Content)).await;
                let _dropped = timeout(delay(), client.open(&world.recipient, &mut mail)).await;
                let _dropped = timeout(delay(), client.status(&world.sender, &mail)).await;
            }
            let opening = client.open(&world.recipient, &mut mail).await.unwrap();
            let OpenOutcome::Opened { mail: mut content, outcome, .. } = opening else {
                panic!("{opening:?}")
            };
            let mut bytes = Vec::new();
            content.read_to_end(&mut bytes).unwrap();
            assert_eq!(bytes, MAIL, "round {round}");
            let retried = client.redeem(&world.recipient, &mail).await.unwrap();
            assert_eq!(
                (retried.verdict, retried.token.to_bytes()),
                (Verdict::Released, outcome.token.to_bytes())
            );
            let (_, report) = client.proof(&world.sender, &mail, ContentDisclosure::Content).await.unwrap();
            assert_eq!(report.verdict, Verdict::Released, "round {round}");
            let mut watch = client.watch(&world.sender, &mail).unwrap();
            let Some(Event::Decided(event)) = watch.next().await.unwrap() else { panic!("round {round}") };
            assert_eq!(
                (event.verdict, event.token.to_bytes()),
                (Verdict::Released, outcome.token.to_bytes())
            );
            drop(watch);
            let connections = || world.connections.lock().unwrap().iter().sum::<usize>();
            match baseline {
                None => {
                    let count = connections();
                    baseline = Some((stable_task_count().await, count));
                }
                // A connection that was closed at the baseline may have been reopened, which adds an eighth of the
                // tasks. The server may count it a little later.
                Some((tasks, old_count)) => {
                    wait_for_tasks(|| tasks + (connections() - old_count) * tasks.div_ceil(8)).await
                }
            }
        }
    });
    drop(nodes);
    node_runtime.shutdown_background();
}

async fn stable_task_count() -> usize {
    let (mut last, mut changed_at) = (alive_tasks(), Instant::now());
    while changed_at.elapsed() < Duration::from_millis(300) {
        tokio::time::sleep(Duration::from_millis(10)).await;
        if alive_tasks() != last {
            (last, changed_at) = (alive_tasks(), Instant::now());
        }
    }
    last
}
