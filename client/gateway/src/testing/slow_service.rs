//! Stand-ins for outside services, which hold their answers until enough calls wait at once.

use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::http::{StatusCode, Uri};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::serve_http;

/// Ends a hang. A held call then passes, so that the test fails on its count.
const HOLD_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Default)]
pub(crate) struct SlowService(watch::Sender<Calls>);

#[derive(Default)]
struct Calls {
    in_flight: usize,
    peak: usize,
    total: usize,
    /// Calls are held until `peak` has reached this.
    required_peak: usize,
}

/// Ends a call, also one that its client has given up.
struct Call<'s>(&'s SlowService);

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.0.0.send_modify(|calls| calls.in_flight -= 1);
    }
}

impl SlowService {
    /// Begins a new count, and holds all calls until so many are in flight.
    pub(crate) fn hold_until(&self, required_peak: usize) {
        self.0.send_modify(|calls| *calls = Calls { required_peak, peak: 0, total: 0, ..*calls });
    }

    pub(crate) fn release(&self) {
        self.0.send_modify(|calls| calls.required_peak = 0);
    }

    /// The most calls at once, and all calls.
    pub(crate) fn peak_and_total(&self) -> (usize, usize) {
        let calls = self.0.borrow();
        (calls.peak, calls.total)
    }

    pub(crate) async fn await_peak(&self, peak: usize) {
        let mut calls = self.0.subscribe();
        let is_reached =
            tokio::time::timeout(HOLD_TIMEOUT, calls.wait_for(|calls| calls.peak >= peak)).await.is_ok();
        assert!(is_reached, "{peak} calls are in flight at once");
    }

    pub(crate) async fn call(&self) {
        self.0.send_modify(|calls| {
            (calls.in_flight, calls.total) = (calls.in_flight + 1, calls.total + 1);
            calls.peak = calls.peak.max(calls.in_flight);
        });
        let (_call, mut calls) = (Call(self), self.0.subscribe());
        let is_released = calls.wait_for(|calls| calls.peak >= calls.required_peak);
        if tokio::time::timeout(HOLD_TIMEOUT, is_released).await.is_err() {
            self.release();
        }
    }

    /// Serves a key directory without cards, or a bucket without files. Returns its URL.
    pub(crate) async fn serve_not_found(&self) -> String {
        let service = self.clone();
        serve_http(Router::new().fallback(move |uri: Uri| async move {
            if uri.query().is_some_and(|query| query.contains("list-type")) {
                return (StatusCode::OK, "<IsTruncated>false</IsTruncated>");
            }
            service.call().await;
            (StatusCode::NOT_FOUND, "")
        }))
        .await
    }

    /// Answers every request with this status. Returns its URL.
    pub(crate) async fn serve(&self, status: StatusCode) -> String {
        let service = self.clone();
        serve_http(Router::new().fallback(move || async move {
            service.call().await;
            status
        }))
        .await
    }

    /// Serves the time stamps of the service at `url`. Returns its own URL.
    pub(crate) async fn serve_timestamps(&self, url: &str) -> String {
        let (service, url, client) =
            (self.clone(), url.to_owned(), crate::common::network::http_client().build().unwrap());
        serve_http(Router::new().fallback(move |query: Bytes| async move {
            service.call().await;
            let request = client.post(url).header("content-type", "application/timestamp-query").body(query);
            let reply = request.send().await.unwrap().bytes().await.unwrap();
            ([("content-type", "application/timestamp-reply")], reply)
        }))
        .await
    }

    /// Serves a clamd that finds nothing. Only streams with this word count as calls. Returns its address.
    pub(crate) async fn serve_scanner(&self, word: &'static str) -> String {
        let (service, listener) = (self.clone(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let service = service.clone();
                tokio::spawn(async move {
                    let mut request = Vec::new();
                    while !request.ends_with(&[0; 4]) && stream.read_buf(&mut request).await.unwrap() > 0 {}
                    if String::from_utf8_lossy(&request).contains(word) {
                        service.call().await;
                    }
                    stream.write_all(b"stream: OK\0").await.unwrap();
                });
            }
        });
        address
    }
}
