//! Plain HTTP requests to the tests' own servers.

use std::net::SocketAddr;

use reqwest::{Client, Method, RequestBuilder};

/// Starts a request on a connection of its own, so that no idle one counts against a server's limits.
pub fn request(method: Method, address: SocketAddr, path: &str) -> reqwest::Result<RequestBuilder> {
    let tls = fairpost_api::tls::web_pki_client_config(tokio_rustls::rustls::RootCertStore::empty());
    let client =
        Client::builder().no_proxy().tls_backend_preconfigured(tls).pool_max_idle_per_host(0).build()?;
    Ok(client.request(method, format!("http://{address}{path}")))
}

/// Returns the body of a successful response.
pub async fn get(address: SocketAddr, path: &str) -> reqwest::Result<String> {
    request(Method::GET, address, path)?.send().await?.error_for_status()?.text().await
}
