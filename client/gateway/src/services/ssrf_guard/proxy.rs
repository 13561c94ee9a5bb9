//! HTTPS requests through the environment's proxy, for URLs that the [SSRF guard](super) has to check.
//!
//! A proxy that got the host's name would resolve it again, perhaps to an internal address. So the name is resolved and
//! checked here, the proxy gets `CONNECT ADDRESS:PORT`, and TLS inside the tunnel verifies the name (test
//! `the_proxy_gets_only_a_checked_address`). reqwest can't tunnel to another host than the URL's.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use anyhow::anyhow;
use fairpost_api::tls::{HttpProxy, Target, web_pki_client_config};
use futures::future::select_ok;
use hyper::header::{HOST, HeaderValue, USER_AGENT};
use hyper_util::rt::TokioIo;
use reqwest::{Body, Request, RequestBuilder, Response, Url};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::ServerName;
use url::Position;

use super::{AddressFilter, resolve};
use crate::common::network::USER_AGENT_VALUE;

/// How many of a host's addresses are tried.
const MAX_ADDRESSES: usize = 8;

static SYSTEM_ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(roots)
});

/// Sends the request with its own client, unless a proxy applies. Then only addresses that pass `is_allowed` are
/// contacted, and the caller has to set the timeout.
pub(crate) async fn send(request: RequestBuilder, is_allowed: AddressFilter) -> anyhow::Result<Response> {
    let (client, request) = request.build_split();
    let request = request?;
    let proxied =
        https_target(request.url()).and_then(|target| Some((HttpProxy::from_environment(&target)?, target)));
    match proxied {
        Some((proxy, target)) => {
            let stream = Box::pin(connect(&proxy, &target, is_allowed, Arc::clone(&SYSTEM_ROOTS))).await?;
            Box::pin(send_over(stream, request)).await
        }
        None => Ok(client.execute(request).await.map_err(reqwest::Error::without_url)?),
    }
}

fn https_target(url: &Url) -> Option<Target> {
    let host = url.host_str().filter(|_| url.scheme() == "https")?;
    Target::new(host.trim_matches(['[', ']']), url.port_or_known_default()?).ok()
}

async fn connect(
    proxy: &HttpProxy,
    target: &Target,
    is_allowed: AddressFilter,
    roots: Arc<RootCertStore>,
) -> anyhow::Result<TlsStream<TcpStream>> {
    let mut addresses = resolve(target.host(), target.port(), is_allowed).await?;
    addresses.truncate(MAX_ADDRESSES);
    // Many proxies have no route for IPv6.
    addresses.sort_by_key(SocketAddr::is_ipv6);
    let config = web_pki_client_config(roots);
    let (tls, name) = (TlsConnector::from(Arc::new(config)), ServerName::try_from(target.host().to_owned())?);
    let attempts: Vec<_> = addresses.iter().map(|address| Box::pin(TcpStream::connect(*address))).collect();
    let direct = Box::pin(async {
        let socket = select_ok(attempts).await?.0;
        tls.connect(name.clone(), socket).await
    });
    let tunnelled = Box::pin(async { tls.connect(name.clone(), tunnel(proxy, &addresses).await?).await });
    proxy.race(direct, tunnelled).await.map_err(|(direct, tunnelled)| match direct {
        Some(direct) => anyhow!("{direct}; through {proxy}: {tunnelled}"),
        None => anyhow!("through {proxy}: {tunnelled}"),
    })
}

async fn tunnel(proxy: &HttpProxy, addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut result = Err(io::ErrorKind::NotFound.into());
    for address in addresses {
        let target = Target::new(&address.ip().to_string(), address.port()).map_err(io::Error::other)?;
        result = proxy.tunnel(&target).await;
        if result.is_ok() {
            break;
        }
    }
    result
}

async fn send_over(stream: TlsStream<TcpStream>, request: Request) -> anyhow::Result<Response> {
    let url = request.url().clone();
    let mut request = hyper::Request::<Body>::try_from(request)?;
    *request.uri_mut() = url[Position::BeforePath..Position::AfterQuery].parse()?;
    request.headers_mut().insert(HOST, url[Position::BeforeHost..Position::AfterPort].parse()?);
    request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(USER_AGENT_VALUE));
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The connection's task ends when the request or the response is dropped.
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?.map(Body::wrap).into())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;
    use tokio_rustls::TlsAcceptor;
    use tokio_rustls::rustls::ServerConfig;

    use super::*;
    use crate::services::ssrf_guard::{NOT_PUBLIC, is_public};

    async fn read_until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> io::Result<String> {
        let mut text = String::new();
        while !text.ends_with(end) {
            text.push(stream.read_u8().await?.into());
        }
        Ok(text)
    }

    /// A proxy that answers in the endpoint's place, with a certificate for `name`. Its task returns both requests.
    async fn proxy(name: &str) -> (HttpProxy, Target, Arc<RootCertStore>, JoinHandle<io::Result<String>>) {
        let certified = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certified.cert.der().clone()).unwrap();
        let key = certified.signing_key.serialize_der().try_into().unwrap();
        let config = ServerConfig::builder_with_provider(
            web_pki_client_config(RootCertStore::empty()).crypto_provider().clone(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certified.cert.into()], key);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let task = tokio::spawn(async move {
            let mut socket = listener.accept().await?.0;
            let connect = read_until(&mut socket, "\r\n\r\n").await?;
            socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            let mut stream = TlsAcceptor::from(Arc::new(config.unwrap())).accept(socket).await?;
            let request = read_until(&mut stream, "\r\n\r\nevent").await?;
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nthanks").await?;
            stream.flush().await?;
            Ok(connect + &request)
        });
        let target = Target::new("localhost", address.port()).unwrap();
        let variable =
            |name: &str| matches!(name, "HTTPS_PROXY" | "FAIRPOST_PROXY_ONLY").then(|| address.to_string());
        (HttpProxy::from_variables(&target, variable).unwrap(), target, Arc::new(roots), task)
    }

    #[tokio::test]
    async fn the_proxy_gets_only_a_checked_address() {
        let (proxy, target, roots, task) = proxy("localhost").await;
        let refused = connect(&proxy, &target, is_public, Arc::clone(&roots)).await.unwrap_err();
        assert_eq!(refused.to_string(), NOT_PUBLIC);

        let stream = connect(&proxy, &target, |address| address.is_loopback(), roots).await.unwrap();
        let request = crate::common::network::http_client()
            .build()
            .unwrap()
            .post(format!("https://{target}/hook?a=b"))
            .body("event");
        let response = send_over(stream, request.build().unwrap()).await.unwrap();
        assert_eq!(response.text().await.unwrap(), "thanks");
        let requests = task.await.unwrap().unwrap();
        assert!(requests.starts_with(&format!("CONNECT 127.0.0.1:{} ", target.port())), "{requests}");
        assert!(requests.contains(&format!("POST /hook?a=b HTTP/1.1\r\nhost: {target}\r\n")), "{requests}");
    }

    /// Runs itself in a second process, which has the variables.
    #[tokio::test]
    async fn the_environment_selects_the_proxy() {
        if let Ok(url) = std::env::var("WEBHOOK_UNDER_TEST") {
            let client = crate::common::network::http_client().no_proxy().build().unwrap();
            let error = send(client.post(url), |_| true).await.unwrap_err().to_string();
            assert!(error.contains("through the proxy in HTTPS_PROXY: invalid peer certificate"), "{error}");
            return;
        }
        let (_, target, _, _) = proxy("localhost").await;
        let mut test = tokio::process::Command::new(std::env::current_exe().unwrap());
        test.arg("the_environment_selects_the_proxy").env_remove("NO_PROXY").env_remove("no_proxy");
        test.env("HTTPS_PROXY", format!("http://127.0.0.1:{}", target.port()))
            .env("FAIRPOST_PROXY_ONLY", "1");
        let output = test.env("WEBHOOK_UNDER_TEST", format!("https://{target}/")).output().await.unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    }

    #[tokio::test]
    async fn tls_in_the_tunnel_verifies_the_name() {
        let (proxy, target, roots, _) = proxy("127.0.0.1").await;
        let error = connect(&proxy, &target, |_| true, roots).await.unwrap_err().to_string();
        assert!(error.contains("not valid for name"), "{error}");
    }
}
