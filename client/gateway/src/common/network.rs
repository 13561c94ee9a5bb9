//! What all outgoing connections have in common.

use std::io;

use tokio::net::{TcpStream, lookup_host};

pub(crate) const USER_AGENT_VALUE: &str = concat!("fairpost-gateway/", env!("CARGO_PKG_VERSION"));

/// The start of every HTTP client. Web application firewalls block requests without a User-Agent.
pub(crate) fn http_client() -> reqwest::ClientBuilder {
    fairpost::internal::http::client_builder().user_agent(USER_AGENT_VALUE)
}

/// Connects to `HOST:PORT`. `TcpStream::connect` would wait minutes for a silent address before it tries the next.
pub(crate) async fn connect(host_and_port: &str) -> io::Result<TcpStream> {
    fairpost_api::tls::connect_to_any(lookup_host(host_and_port).await?.collect()).await
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderMap;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn http_clients_send_a_user_agent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let echo = async |headers: HeaderMap| headers["user-agent"].as_bytes().to_vec();
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(echo)).into_future());
        let response = http_client().no_proxy().build().unwrap().get(url).send().await.unwrap();
        assert_eq!(response.bytes().await.unwrap(), USER_AGENT_VALUE);
    }
}
