//! Tests clients behind an HTTP proxy, and servers behind a load balancer.

use std::net::{Ipv4Addr, SocketAddr};

use fairpost_api::tls::{HttpProxy, TrustedProxies};
use tokio::io::copy_bidirectional;
use tokio::net::TcpSocket;

use super::*;

const ESTABLISHED: &str = "HTTP/1.1 200 OK\r\n\r\n";

async fn listen() -> (TcpListener, Target) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = listener.local_addr().unwrap().to_string().parse().unwrap();
    (listener, target)
}

/// A port that refuses connections for as long as the socket lives.
fn closed_port() -> (TcpSocket, Target) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let target = socket.local_addr().unwrap().to_string().parse().unwrap();
    (socket, target)
}

/// Starts a proxy that passes one connection to `server`, whatever its target. Returns its address and the request.
async fn http_proxy(server: &Server, answer: &'static str) -> (Target, mpsc::UnboundedReceiver<String>) {
    let ((listener, address), server) = (listen().await, server.target.to_string());
    let (sender, requests) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let (mut client, mut request) = (listener.accept().await?.0, String::new());
        while !request.ends_with("\r\n\r\n") {
            request.push(client.read_u8().await?.into());
        }
        drop(sender.send(request));
        client.write_all(answer.as_bytes()).await?;
        copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await
    });
    (address, requests)
}

fn select_proxy(target: &Target, variables: &[(&str, &str)]) -> Option<HttpProxy> {
    HttpProxy::from_variables(target, |name| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned()))
}

async fn call(target: &Target, variables: &[(&str, &str)]) -> Result<(), String> {
    let options =
        ChannelOptions { connect_timeout: HANG_TIMEOUT, request_timeout: None, ..ChannelOptions::default() };
    let config = client_config(pin(MEMBER), None).unwrap();
    let channel = tls::channel_through(select_proxy(target, variables), target, config, options);
    let answer = ClusterClient::new(channel).get_node(GetNodeRequest {}).await;
    answer.map(drop).map_err(|status| status.message().to_owned())
}

#[tokio::test]
async fn a_blocked_client_uses_the_proxy() {
    let server = Server::with_identity(MEMBER).await;
    let ((_closed, refusing), (_open, silent)) = (closed_port(), listen().await);
    for target in [refusing, silent] {
        let (proxy, mut requests) = http_proxy(&server, ESTABLISHED).await;
        call(&target, &[("https_proxy", &format!("http://ada:p%40ss@{proxy}"))]).await.unwrap();
        let request = requests.recv().await.unwrap();
        assert!(request.starts_with(&format!("CONNECT {target} HTTP/1.1\r\n")), "{request}");
        assert!(request.contains("Proxy-Authorization: Basic YWRhOnBAc3M=\r\n"), "{request}");
    }
}

#[tokio::test]
async fn a_useless_proxy_breaks_no_direct_connection() {
    let server = Server::with_identity(MEMBER).await;
    let ((_closed, refusing), (_open, silent)) = (closed_port(), listen().await);
    for proxy in [refusing.to_string(), silent.to_string(), format!("socks5://{silent}"), "no URL".into()] {
        call(&server.target, &[("ALL_PROXY", &proxy)]).await.unwrap();
    }
}

#[tokio::test]
async fn proxy_errors_name_the_cause_without_password() {
    let (server, impostor) = (Server::with_identity(MEMBER).await, Server::with_identity(OTHER).await);
    for (answer, cause) in [
        ("HTTP/1.1 407 Login\r\n\r\n", "authorization required"),
        ("HTTP/1.1 403 Forbidden\r\n\r\n", "must allow CONNECT to port"),
        (ESTABLISHED, "belongs to identity key"),
    ] {
        let proxy = format!("http://ada:secret@{}", http_proxy(&impostor, answer).await.0);
        let error =
            call(&server.target, &[("HTTPS_PROXY", &proxy), ("FAIRPOST_PROXY_ONLY", "1")]).await.unwrap_err();
        assert!(
            error.contains("HTTPS_PROXY") && error.contains(cause) && !error.contains("secret"),
            "{error}"
        );
    }
}

#[test]
fn no_proxy_lists_names_networks_or_everything() {
    for (target, exceptions, is_proxied) in [
        ("n1.example.org:7400", "localhost, .example.org", false),
        ("n1.example.org:7400", "example.net", true),
        ("192.0.2.1:7400", "192.0.2.0/24", false),
        ("[2001:db8::1]:7400", "*", false),
    ] {
        let variables =
            [("HTTPS_PROXY", ""), ("https_proxy", "proxy.example:3128"), ("no_proxy", exceptions)];
        assert_eq!(select_proxy(&target.parse().unwrap(), &variables).is_some(), is_proxied, "{exceptions}");
    }
}

/// A server that allows one connection from each source.
async fn server_behind(proxies: &str) -> Server {
    let (listener, target) = listen().await;
    let config = Arc::new(ArcSwap::new(server_config(&credentials(MEMBER)).unwrap()));
    let options = IncomingOptions {
        max_connections_per_source: 1,
        max_handshakes_per_source: 1,
        handshake_timeout: HANG_TIMEOUT,
        first_request: HANG_TIMEOUT,
        ..IncomingOptions::default()
    };
    let (listeners, proxies) =
        (futures::stream::iter([listener]), TrustedProxies::parse(&[proxies.into()]).unwrap());
    let incoming =
        Incoming::behind_proxies(listeners, Arc::clone(&config), options, Arc::new(|_| false), proxies);
    let callers = serve(incoming);
    Server { target, config, callers }
}

/// Sends `header` and then a call over `upstream`, which stays open.
async fn call_with_header(header: Vec<u8>, mut upstream: TcpStream) -> Result<(), String> {
    let (listener, target) = listen().await;
    tokio::spawn(async move {
        let mut client = listener.accept().await?.0;
        let first = [header, vec![client.read_u8().await?]].concat();
        upstream.set_nodelay(true)?;
        for chunk in first.chunks(5) {
            upstream.write_all(chunk).await?;
            tokio::task::yield_now().await;
        }
        copy_bidirectional(&mut client, &mut upstream).await
    });
    let options = ChannelOptions { connect_timeout: HANG_TIMEOUT, ..ChannelOptions::default() };
    let channel = tls::channel_through(None, &target, client_config(pin(MEMBER), None).unwrap(), options);
    let client = Box::leak(Box::new(ClusterClient::new(channel)));
    client.get_node(GetNodeRequest {}).await.map(drop).map_err(|status| status.to_string())
}

fn proxy_v2_header(host: u8) -> Vec<u8> {
    [&b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c"[..], &[192, 0, 2, host, 127, 0, 0, 1, 0, 9, 0, 1]].concat()
}

#[tokio::test]
async fn limits_apply_to_the_load_balancers_clients() {
    let mut server = server_behind("127.0.0.0/8").await;
    let mut waiting = Vec::new();
    for (header, client) in [
        (proxy_v2_header(1), "192.0.2.1:9"),
        (proxy_v2_header(2), "192.0.2.2:9"),
        (b"PROXY TCP6 2001:db8::1 ::1 9 1\r\n".to_vec(), "[2001:db8::1]:9"),
    ] {
        waiting.push((header, client, server.silent_connection().await));
    }
    for (header, client, upstream) in waiting {
        call_with_header(header, upstream).await.unwrap();
        assert_eq!(server.caller().await.remote_addr, client.parse::<SocketAddr>().unwrap());
    }
    for refused in [proxy_v2_header(1), b"PROXY TCP4 no address 9 1\r\n".to_vec()] {
        call_with_header(refused, server.silent_connection().await).await.unwrap_err();
    }
    call(&server.target, &[]).await.unwrap();
    assert_eq!(server.caller().await.remote_addr.ip(), Ipv4Addr::LOCALHOST);
}

#[tokio::test]
async fn an_unlisted_address_cannot_name_a_client() {
    let server = server_behind("127.0.0.2").await;
    call_with_header(proxy_v2_header(1), server.silent_connection().await).await.unwrap_err();
    call_with_header(Vec::new(), server.silent_connection().await).await.unwrap();
}

#[tokio::test]
async fn a_proxy_without_an_http_url_opens_no_tunnel() {
    let (_closed, target) = closed_port();
    let proxy = select_proxy(&target, &[("ALL_PROXY", &format!("socks5://{target}"))]).unwrap();
    let error = proxy.tunnel(&target).await.unwrap_err().to_string();
    assert!(error.starts_with("expected a URL such as http://"), "{error}");
}
