use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures::FutureExt as _;
use futures::future::join_all;
use h2::client::SendRequest;
use prost::bytes::{Bytes, BytesMut};
use tokio::io::{AsyncWriteExt as _, DuplexStream, duplex};
use tonic::codegen::http::{Request, Response};
use tonic::{Code, Status};

use super::filter::MAX_UNSENT;
use super::http2_frames::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, PADDED, PRIORITY, RST_STREAM, WINDOW_UPDATE,
    put_frame,
};
use super::*;
use crate::tls::Connection;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// While overloaded, rejects the messages that begin with `r`.
#[derive(Default)]
struct Shedder {
    is_overloaded: AtomicBool,
    rejected: AtomicUsize,
}

fn status() -> Status {
    Status::with_details(Code::ResourceExhausted, "later", vec![7; 300].into())
}

impl LoadShedder for Shedder {
    fn is_overloaded(&self) -> bool {
        self.is_overloaded.load(Ordering::Relaxed)
    }

    fn reject(&self, _: &ConnectInfo, message: &[u8]) -> Option<EncodedGrpcError> {
        (self.is_overloaded() && message.starts_with(b"r")).then(|| {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            EncodedGrpcError::new(status())
        })
    }
}

/// A connection that buffers so many bytes in each direction.
fn connected(capacity: usize) -> (DuplexStream, SheddingStream<DuplexStream>, Arc<Shedder>) {
    let ((client, server), shedder) = (duplex(capacity), Arc::new(Shedder::default()));
    let info =
        ConnectInfo { remote_addr: ([127, 0, 0, 1], 1).into(), peer: None, connection: Connection::new() };
    let mut server = SheddingStream::new(server);
    server.set_shedder(shedder.clone(), info);
    (client, server, shedder)
}

fn grpc(message: &[u8]) -> Vec<u8> {
    [&[0], u32::try_from(message.len()).unwrap().to_be_bytes().as_slice(), message].concat()
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    put_frame(&mut bytes, kind, flags, stream, payload);
    bytes.into()
}

/// A real client of a real server, which returns each request's body, and its `label` header many times over.
async fn echo_client(capacity: usize) -> (SendRequest<Bytes>, Arc<Shedder>) {
    let (client, server, shedder) = connected(capacity);
    tokio::spawn(async move {
        let mut connection = h2::server::handshake(server).await.unwrap();
        while let Some(Ok((request, mut respond))) = connection.accept().await {
            tokio::spawn(async move {
                let label = request.headers()["label"].to_str().unwrap();
                // Some header blocks need `CONTINUATION` frames.
                let label = label.repeat(if label.ends_with("00") { 10_000 } else { 1 });
                let Ok(body) = whole(request.into_body()).await else { return };
                let response = Response::builder().header("label", label).body(()).unwrap();
                let _ = respond
                    .send_response(response, false)
                    .and_then(|mut sending| sending.send_data(body, true));
            });
        }
    });
    let (client, connection) = h2::client::handshake(client).await.unwrap();
    tokio::spawn(connection);
    (client, shedder)
}

async fn whole(mut body: h2::RecvStream) -> Result<Bytes, h2::Error> {
    let mut bytes = BytesMut::new();
    while let Some(data) = body.data().await.transpose()? {
        body.flow_control().release_capacity(data.len())?;
        bytes.extend_from_slice(&data);
    }
    Ok(bytes.freeze())
}

/// Returns whether the call was rejected, and checks the response in either case.
async fn call(client: &SendRequest<Bytes>, label: usize, message: &[u8]) -> bool {
    let request = Request::post("https://server/Method").header("label", label).body(()).unwrap();
    let (response, mut sending) = client.clone().ready().await.unwrap().send_request(request, false).unwrap();
    sending.send_data(grpc(message).into(), false).unwrap();
    sending.send_data(Bytes::new(), true).unwrap();
    let (response, body) = response.await.unwrap().into_parts();
    let body = whole(body).await.unwrap();
    if let Some(found) = Status::from_header_map(&response.headers) {
        let parts = |status: &Status| (status.code(), status.message().to_owned(), status.details().to_vec());
        assert_eq!((parts(&found), body.len()), (parts(&status()), 0));
        return true;
    }
    assert!(response.headers["label"].to_str().unwrap().starts_with(&label.to_string()));
    assert_eq!(body, grpc(message));
    false
}

/// Makes the server overloaded, and calls it until the client has disabled its header table.
async fn overload(client: &SendRequest<Bytes>, shedder: &Shedder) {
    shedder.is_overloaded.store(true, Ordering::Relaxed);
    for label in 1..=3 {
        assert!(!call(client, label, b"rejectable").await);
    }
}

#[tokio::test]
async fn rejected_and_served_calls_share_a_connection() {
    // With the small buffers, frames arrive in pieces and writes end in the middle of frames.
    for capacity in [1 << 20, 4099, 211] {
        let (client, shedder) = echo_client(capacity).await;
        overload(&client, &shedder).await;
        // The rejected messages add up to many times the flow-control window.
        for round in 0..100 {
            let message =
                |label: usize| vec![if label.is_multiple_of(3) { b's' } else { b'r' }; 1 + label * 37 % 1500];
            let labels = round * 30..(round + 1) * 30;
            let calls = labels.map(async |label| (label, call(&client, label, &message(label)).await));
            for (label, is_rejected) in join_all(calls).await {
                assert!(!is_rejected || label % 3 != 0, "{label}");
            }
            assert!(call(&client, 1, b"r").await, "round {round} with {capacity} bytes");
        }
        let rejected = shedder.rejected.load(Ordering::Relaxed);
        assert!(capacity < 1 << 20 || rejected > 1500, "only {rejected} calls were rejected");

        shedder.is_overloaded.store(false, Ordering::Relaxed);
        assert!(!call(&client, 1, b"r").await, "the overload has ended");
    }
}

/// What the library would read now.
async fn passed(server: &mut SheddingStream<DuplexStream>) -> Vec<u8> {
    let mut bytes = Vec::new();
    // The filter yields now and then, and lets other tasks run after a call that it lets through.
    for _ in 0..1000 {
        let _ = server.read_buf(&mut bytes).now_or_never();
        tokio::task::yield_now().await;
    }
    bytes
}

/// What the client would read now.
async fn inserted(client: &mut DuplexStream, server: &mut SheddingStream<DuplexStream>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 << 20);
    let _ = server.flush().now_or_never();
    let _ = client.read_buf(&mut bytes).now_or_never();
    bytes
}

/// An overloaded server that has answered stream 1, on which the client disabled its header table.
async fn overloaded(capacity: usize) -> (DuplexStream, SheddingStream<DuplexStream>, Arc<Shedder>) {
    let (mut client, mut server, shedder) = connected(capacity);
    client.write_all(&[PREFACE, &frame(HEADERS, END_HEADERS, 1, &[0x20, 0x83])].concat()).await.unwrap();
    passed(&mut server).await;
    server.write_all(&frame(HEADERS, END_HEADERS, 1, &[0x88])).await.unwrap();
    inserted(&mut client, &mut server).await;
    shedder.is_overloaded.store(true, Ordering::Relaxed);
    (client, server, shedder)
}

fn unary(stream: u32, message: &[u8]) -> Vec<u8> {
    [frame(HEADERS, END_HEADERS, stream, &[0x83]), frame(DATA, END_STREAM, stream, &grpc(message))].concat()
}

fn rejection(stream: u32) -> Vec<u8> {
    frame(HEADERS, END_HEADERS | END_STREAM, stream, &EncodedGrpcError::new(status()).0)
}

#[tokio::test]
async fn bytes_pass_unchanged_without_overload() {
    let valid =
        [PREFACE, &frame(HEADERS, END_HEADERS, 1, &[0x20]), &unary(3, b"r"), &frame(77, 1, 9, &[])].concat();
    let oversized = [valid.as_slice(), &[0xff; 100]].concat();
    for bytes in [valid, oversized, b"GET / HTTP/1.1\r\n\r\n".to_vec()] {
        for piece in [1, 10, 1000] {
            let (mut client, mut server, _) = connected(piece);
            let mut read = Vec::new();
            let sending = async {
                client.write_all(&bytes).await.unwrap();
                client.shutdown().await.unwrap();
            };
            futures::join!(sending, server.read_to_end(&mut read)).1.unwrap();
            assert_eq!((read, inserted(&mut client, &mut server).await), (bytes.clone(), Vec::new()));
        }
    }
}

#[tokio::test]
async fn late_frames_of_rejected_calls_are_dropped() {
    let (mut client, mut server, _) = overloaded(1 << 20).await;
    let unended = [frame(HEADERS, END_HEADERS, 5, &[0x83]), frame(DATA, 0, 5, &grpc(b"r"))].concat();
    client.write_all(&[unary(3, b"r"), unended].concat()).await.unwrap();
    assert!(passed(&mut server).await.is_empty());
    let other = frame(RST_STREAM, 0, 1, &[0; 4]);
    let late = [
        frame(WINDOW_UPDATE, 0, 3, &[1; 4]),
        frame(DATA, END_STREAM, 5, b"xy"),
        frame(RST_STREAM, 0, 3, &[0; 4]),
    ];
    client.write_all(&[late.concat(), other.clone()].concat()).await.unwrap();
    assert_eq!(passed(&mut server).await, other);
    let credit = frame(WINDOW_UPDATE, 0, 0, &[0, 0, 0, 6 + 6 + 2]);
    assert_eq!(inserted(&mut client, &mut server).await, [rejection(3), rejection(5), credit].concat());
}

#[tokio::test]
async fn unusual_calls_go_to_the_library() {
    let (headers, message) = (frame(HEADERS, END_HEADERS, 3, &[0x83]), grpc(b"rr"));
    let data = frame(DATA, END_STREAM, 3, &message);
    let with_data = |flags, payload: &[u8]| [headers.clone(), frame(DATA, flags, 3, payload)].concat();
    let with_headers = |flags, block: &[u8]| [frame(HEADERS, flags, 3, block), data.clone()].concat();
    let cases = [
        ("no message yet", headers.clone()),
        ("part of a message", with_data(0, &message[..6])),
        ("two messages", with_data(END_STREAM, &message.repeat(2))),
        ("compressed", with_data(END_STREAM, &[&[1], &message[1..]].concat())),
        ("padded", with_data(END_STREAM | PADDED, &message)),
        (
            "continued",
            [frame(HEADERS, 0, 3, &[0x83]), frame(CONTINUATION, END_HEADERS, 3, &[0x84]), data.clone()]
                .concat(),
        ),
        ("size update", with_headers(END_HEADERS | PRIORITY, &[0, 0, 0, 0, 0, 0x20, 0x83])),
        ("table in use again", [with_headers(END_HEADERS, &[0x20, 0x3f, 1, 0x83]), unary(5, b"r")].concat()),
    ];
    for (name, bytes) in cases {
        let (mut client, mut server, _) = overloaded(1 << 20).await;
        client.write_all(&bytes).await.unwrap();
        assert_eq!(passed(&mut server).await, bytes, "{name}");
    }
}

#[tokio::test]
async fn responses_never_split_a_header_block() {
    let (mut client, mut server, _) = overloaded(1 << 20).await;
    let block = [frame(HEADERS, 0, 1, &[0x88]), frame(CONTINUATION, END_HEADERS, 1, &[0x89])].concat();
    server.write_all(&block[..1]).await.unwrap();
    client.write_all(&unary(3, b"r")).await.unwrap();
    assert!(passed(&mut server).await.is_empty());
    for byte in &block[1..] {
        server.write_u8(*byte).await.unwrap();
    }
    assert!(inserted(&mut client, &mut server).await.starts_with(&[block, rejection(3)].concat()));
}

#[tokio::test]
async fn a_passed_call_precedes_the_next_decision() {
    let (mut client, mut server, shedder) = overloaded(1 << 20).await;
    let (served, rejected) = (unary(3, b"s"), unary(5, b"r"));
    let headers_first = [&served[..10], &rejected[..10], &served[10..], &rejected[10..]].concat();
    client.write_all(&headers_first).await.unwrap();
    let mut read = [0; 100];
    let length = server.read(&mut read).await.unwrap();
    assert_eq!(read[..length], served);
    assert!(server.read(&mut read).now_or_never().is_none());
    assert_eq!(shedder.rejected.load(Ordering::Relaxed), 0);
    assert_eq!((passed(&mut server).await, shedder.rejected.load(Ordering::Relaxed)), (Vec::new(), 1));
}

#[tokio::test]
async fn unread_rejections_are_bounded() {
    let (mut client, mut server, shedder) = overloaded(1000).await;
    // The last call is always passed on, so the loop also ends if all others are rejected.
    let last = unary(2003, b"s");
    let calls: Vec<_> =
        (1..=1000).flat_map(|number| unary(2 * number + 1, b"r")).chain(last.clone()).collect();
    let serving = async {
        let mut read = Vec::new();
        while !read.ends_with(&last) {
            server.read_buf(&mut read).await.unwrap();
            let _ = server.flush().now_or_never();
        }
    };
    futures::join!(client.write_all(&calls), serving).0.unwrap();
    let rejected = shedder.rejected.load(Ordering::Relaxed);
    assert!((1..=(MAX_UNSENT + 2000) / rejection(1).len()).contains(&rejected), "{rejected}");
}

mod fuzzing {
    use fairpost_hostile::{Target, run};

    use super::*;

    /// Returns how many calls an overloaded server rejects among these frames.
    async fn rejected(frames: &[u8]) -> usize {
        let (mut client, mut server, shedder) = overloaded(4 << 20).await;
        client.write_all(frames).await.unwrap();
        client.shutdown().await.unwrap();
        drop(tokio::io::copy(&mut server, &mut tokio::io::sink()).await);
        shedder.rejected.load(Ordering::Relaxed)
    }

    #[test]
    fn http2_frames() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let seed = [
            unary(3, b"rejected"),
            frame(RST_STREAM, 0, 3, &[0; 4]),
            unary(5, b"passed"),
            frame(HEADERS, PADDED | PRIORITY, 7, &[1, 0, 0, 0, 0, 9, 0x83, 0]),
            frame(CONTINUATION, END_HEADERS, 7, &[0x84]),
            frame(WINDOW_UPDATE, 0, 7, &[0, 0, 0, 1]),
        ]
        .concat();
        assert_eq!(runtime.block_on(rejected(&seed)), 1);
        let target = Target::lenient("http2-frames", move |frames| runtime.block_on(rejected(frames)));
        run(vec![target.seed(seed).memory(8, 2 << 20).slow()]);
    }
}
