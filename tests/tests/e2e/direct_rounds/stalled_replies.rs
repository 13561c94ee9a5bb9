//! A member that stalls large replies while the others decide mails without a log.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_api::v1::peer_server::SERVICE_NAME;
use fairpost_tests::peak_memory;
use futures::future::join_all;
use http_body::Frame;
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::transport::Server;

use super::*;
use crate::helpers::create_parties;

const MAILS: usize = 48;
const REPLY_BYTES: usize = 4 << 20;

/// Answers each `Advance` call with all but the last byte of a large message, and counts those calls.
#[derive(Clone)]
struct StallingMember {
    partial_reply: Bytes,
    call_count: Arc<AtomicUsize>,
}

struct StalledBody(Option<Bytes>);

impl http_body::Body for StalledBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.take().map_or(Poll::Pending, |data| Poll::Ready(Some(Ok(Frame::data(data)))))
    }
}

impl NamedService for StallingMember {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<http::Request<Body>> for StallingMember {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if !request.uri().path().ends_with("/Advance") {
            return ready(Ok(tonic::Status::unavailable("this member answers only drivers").into_http()));
        }
        self.call_count.fetch_add(1, Ordering::Relaxed);
        let response = http::Response::builder().header("content-type", "application/grpc");
        ready(Ok(response.body(Body::new(StalledBody(Some(self.partial_reply.clone())))).unwrap()))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn stalled_replies_exhaust_no_memory_and_stop_no_mail() {
    let (mut cluster, _) = start_without_leader(Settings::default()).await;
    cluster.wait_each_ready(0..4).await.unwrap();
    cluster.kill(3).unwrap();
    let config = cluster.epoch_config(3).unwrap();
    let credentials = Credentials::from_pem(&fs::read_to_string(&config.tls).unwrap()).unwrap();
    let tls = Arc::new(server_config(&credentials).unwrap().into());
    let incoming =
        Incoming::new(TcpListener::bind(config.listen).await.unwrap(), tls, IncomingOptions::default());
    let partial_reply = [&[0][..], &(REPLY_BYTES as u32).to_be_bytes(), &vec![1; REPLY_BYTES - 1]].concat();
    let member = StallingMember { partial_reply: partial_reply.into(), call_count: Arc::default() };
    let server = tokio::spawn(Server::builder().add_service(member.clone()).serve_with_incoming(incoming));

    let (all_parties, client) = (create_parties(&cluster, MAILS), cluster.client(0).unwrap());
    let memory = || peak_memory(cluster.process_id(0).unwrap()).unwrap() as usize;
    let memory_before = memory();
    let opened = join_all(all_parties.iter().map(async |people| {
        open(&client, people, &mut people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap()).await.unwrap()
    }));
    assert!(opened.await.iter().all(|mail| *mail == test_mail()));
    assert!(member.call_count.load(Ordering::Relaxed) >= MAILS);
    let growth = memory() - memory_before;
    println!("the server's memory has grown by {} MiB", growth >> 20);
    assert!(growth < MAILS * REPLY_BYTES / 2, "the server's memory has grown by {} MiB", growth >> 20);
    server.abort();
}
