use std::os::unix::fs::PermissionsExt as _;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use super::*;
use crate::testing::Provider;

async fn get(address: SocketAddr, path: &str, host: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test]
async fn a_taken_port_is_named() {
    let occupied = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = occupied.local_addr().unwrap();
    let config = Provider::new().config(&format!("metrics_listen = '{address}'"));
    let error = run(config, || panic!("the gateway must not report readiness"), std::future::pending())
        .await
        .unwrap_err();
    let message = format!("{error:#}");
    assert!(message.contains("metrics_listen") && message.contains(&address.to_string()), "{message}");
}

#[tokio::test]
async fn health_and_metrics_are_served_until_the_end() {
    let provider = Provider::new();
    let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = free.local_addr().unwrap();
    drop(free);

    let config = provider.config(&format!("metrics_listen = '{address}'"));
    Database::open(&config.database()).await.unwrap().close().await;
    let ((ready, is_ready), (stop, is_stopped)) = (oneshot::channel(), oneshot::channel::<()>());
    let running = tokio::spawn(run(config, || ready.send(()).unwrap(), async { is_stopped.await.unwrap() }));
    is_ready.await.unwrap();
    let wal = provider.folder.path().join("data/gateway.db-wal");
    let gateway = provider.gateway().await;
    crate::frontends::api::keys::add(gateway.store.database(), &gateway.config, "example.org", "billing")
        .await
        .unwrap();
    assert!(std::fs::metadata(&wal).unwrap().len() > 0);
    let data = std::fs::metadata(provider.folder.path().join("data")).unwrap();
    assert_eq!(data.permissions().mode() & 0o777, 0o700, "only the owner may read the data directory");
    assert!(get(address, "/healthz", "localhost").await.starts_with("HTTP/1.1 200"));
    assert!(get(address, "/healthz", "attacker.example").await.starts_with("HTTP/1.1 421"));
    let metrics = get(address, "/metrics", &address.to_string()).await;
    assert!(metrics.contains("fairpost_gateway_codes_total{event=\"wrong\"} "), "{metrics}");
    stop.send(()).unwrap();
    running.await.unwrap().unwrap();
    assert!(TcpStream::connect(address).await.is_err(), "the port is closed after the stop");
    assert_eq!(std::fs::metadata(&wal).unwrap().len(), 0, "the stop checkpoints the write-ahead log");
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_gateway_waits_for_postgresql() {
    let (provider, server) = (Provider::new(), crate::testing::postgres::Server::start());
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let (socket, url) = (provider.folder.path().join("socket"), server.address("postgres"));
    Database::open(&url).await.unwrap();
    let host = url.split(['@', '/']).nth(3).unwrap();
    let socket_url = url.replace(host, &socket.display().to_string().replace('/', "%2F"));
    let config = provider.config(&format!("metrics_listen = '{address}'\ndatabase = '{socket_url}'"));
    let (ready, is_ready) = oneshot::channel();
    let running = tokio::spawn(run(config, || ready.send(()).unwrap(), std::future::pending()));
    let client = crate::common::network::http_client().no_proxy().build().unwrap();
    while !client
        .get(format!("http://{address}/healthz"))
        .send()
        .await
        .is_ok_and(|response| response.status() == 503)
    {
        assert!(!running.is_finished());
    }
    std::os::unix::fs::symlink(host.replace("%2F", "/"), socket).unwrap();
    is_ready.await.unwrap();
    assert!(get(address, "/healthz", "localhost").await.starts_with("HTTP/1.1 200"));
}
