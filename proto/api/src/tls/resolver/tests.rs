//! Tests with scripted answers and no network. The fault tests in `resolver` use the system's resolver.

use std::sync::mpsc;

use futures::FutureExt as _;
use tokio::time::timeout;

use super::*;

/// Machines, each named by the last byte of its address.
const OLD_HOST: u8 = 1;
const NEW_HOST: u8 = 2;
const IMPOSTOR: u8 = 3;
const UNPINNED_HOST: u8 = 4;
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

fn address(host: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, host], 7443))
}

/// A resolver whose lookups block until the test answers them.
struct ScriptedResolver {
    resolver: Arc<Resolver>,
    answers: mpsc::Sender<Option<u8>>,
    target: Target,
}

impl ScriptedResolver {
    fn new() -> Self {
        let (answers, queue) = mpsc::channel::<Option<u8>>();
        let queue = Mutex::new(queue);
        let resolver = Resolver::new(Box::new(move |_| {
            let host = queue.lock().unwrap().recv().ok().flatten();
            Ok(vec![address(host.ok_or_else(|| io::Error::other("no such name"))?)])
        }));
        Self { resolver, answers, target: "n1.test:7443".parse().unwrap() }
    }

    /// Returns the address that was connected. The `silent_host` drops all packets.
    async fn connect(&self, silent_host: Option<u8>) -> Result<SocketAddr, ConnectError> {
        let attempt = move |addresses: Vec<SocketAddr>| -> Attempt<SocketAddr> {
            let first = addresses[0];
            Box::pin(async move {
                if Some(first) == silent_host.map(address) {
                    std::future::pending::<()>().await;
                }
                if first == address(IMPOSTOR) {
                    return Err(ConnectError::Tls {
                        target: String::new(),
                        source: io::Error::other("wrong key"),
                    });
                }
                Ok((first, (first != address(UNPINNED_HOST)).then_some(first)))
            })
        };
        timeout(HANG_TIMEOUT, self.resolver.connect(&self.target, attempt))
            .await
            .expect("the connection attempt ends")
    }

    fn answer(&self, host: Option<u8>) -> &Self {
        self.answers.send(host).unwrap();
        self
    }

    async fn wait_until_verified(&self, host: u8) {
        let started_at = Instant::now();
        while self.resolver.verified_address(&self.target) != Some(address(host)) {
            assert!(started_at.elapsed() < HANG_TIMEOUT, "host {host} was not verified");
            sleep(Duration::from_millis(5)).await;
        }
    }
}

#[tokio::test]
async fn a_late_answer_serves_the_next_caller() {
    let script = ScriptedResolver::new();
    assert!(script.connect(None).now_or_never().is_none());
    script.answer(Some(OLD_HOST)).wait_until_verified(OLD_HOST).await;
    assert_eq!(script.connect(None).await.unwrap(), address(OLD_HOST));
}

#[test]
fn connections_share_one_lookup() {
    let script = ScriptedResolver::new();
    let join = |host| script.resolver.start_or_join_lookup(host).unwrap();
    assert!(!script.resolver.is_awaiting_lookup(&script.target));
    let first = join("n1.test");
    assert!(script.resolver.is_awaiting_lookup(&script.target));
    assert!(first.same_channel(&join("n1.test")) && !first.same_channel(&join("n2.test")));
    script.resolver.state().process_id += 1;
    assert!(!first.same_channel(&join("n1.test")), "a forked child needs its own lookup");
}

#[tokio::test]
async fn a_verified_address_needs_no_resolver() {
    let script = ScriptedResolver::new();
    script.answer(Some(OLD_HOST)).connect(None).await.unwrap();
    assert_eq!(script.answer(None).connect(None).await.unwrap(), address(OLD_HOST), "the lookup fails");
    assert_eq!(script.connect(None).await.unwrap(), address(OLD_HOST), "the lookup hangs");
}

#[tokio::test]
async fn only_a_pinned_handshake_verifies_an_address() {
    let script = ScriptedResolver::new();
    script.answer(Some(IMPOSTOR)).connect(None).await.unwrap_err();
    script.answer(Some(UNPINNED_HOST)).connect(None).await.unwrap();
    let error = script.answer(None).connect(None).await.unwrap_err();
    assert_eq!(error.to_string(), "can't connect to n1.test:7443: name lookup: no such name");

    script.answer(Some(OLD_HOST)).connect(None).await.unwrap();
    script.answer(Some(IMPOSTOR)).connect(Some(OLD_HOST)).await.unwrap_err();
    assert_eq!(script.connect(None).await.unwrap(), address(OLD_HOST), "the verified address stays");
}

#[tokio::test]
async fn a_fresh_answer_wins() {
    let script = ScriptedResolver::new();
    script.answer(Some(OLD_HOST)).connect(None).await.unwrap();
    assert_eq!(script.answer(Some(NEW_HOST)).connect(Some(OLD_HOST)).await.unwrap(), address(NEW_HOST));
    assert_eq!(script.connect(None).await.unwrap(), address(NEW_HOST));
}

#[tokio::test]
async fn a_slow_resolver_finds_a_moved_server() {
    let script = ScriptedResolver::new();
    script.answer(Some(OLD_HOST)).connect(None).await.unwrap();
    assert_eq!(script.connect(None).await.unwrap(), address(OLD_HOST));
    script.answer(Some(NEW_HOST)).wait_until_verified(NEW_HOST).await;
    assert_eq!(script.connect(None).await.unwrap(), address(NEW_HOST));
}
