//! Tests that the error of a call that ends without a verdict says whether its signed message may have reached a node.

use std::time::Duration;

use fairpost::client::{Client, Error, Options};
use fairpost_fixtures::mock_cluster::Behaviour::{Dead, Hanging};
use fairpost_fixtures::mock_cluster::{MockCluster, client};
use fairpost_proto::ids::Protocol;
use tokio::runtime::Builder;

fn client_with_timeout(world: &MockCluster, seconds: u64) -> Client {
    client(world, Options { deadline: Duration::from_secs(seconds), ..Options::default() })
}

#[tokio::test]
async fn without_a_connection_the_error_says_that_nothing_arrived() {
    let world = MockCluster::new();
    let _nodes = world.serve([Dead; 4]);
    let client = client_with_timeout(&world, 3);
    let error = client.redeem(&world.recipient, &world.sealed_mail(Protocol::Cmp2)).await.unwrap_err();
    assert!(matches!(error, Error::NotReached { .. }) && !error.may_have_arrived(), "{error}");
}

#[tokio::test]
async fn the_error_says_that_a_sent_receipt_may_have_arrived() {
    let world = MockCluster::new();
    // Shutting this runtime down closes the nodes' connections, like a crash.
    let node_runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let nodes = {
        let _context = node_runtime.enter();
        world.serve([Hanging, Dead, Dead, Dead])
    };
    // Long enough for the receipt to arrive, even on a busy machine.
    let client = client_with_timeout(&world, 15);
    let mail = world.sealed_mail(Protocol::Cmp2);
    let crash_after_receipt = async {
        while world.requests_for(&mail).is_empty() {
            tokio::task::yield_now().await;
        }
        drop(nodes);
        node_runtime.shutdown_background();
    };
    let (result, ()) = tokio::join!(client.redeem(&world.recipient, &mail), crash_after_receipt);
    let error = result.unwrap_err();
    assert!(matches!(error, Error::NotReached { .. }) && error.may_have_arrived(), "{error}");
}
