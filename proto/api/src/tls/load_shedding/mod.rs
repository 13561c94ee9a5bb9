//! Rejects unary gRPC calls between TLS and the HTTP/2 library, which never sees them.
//!
//! Under a flood almost all calls are rejected, so the cost of a rejection decides how much time is left for the rest.
//! Most of that cost would be the library's: stream state, header maps and a task for each call.
//!
//! # Specification
//!
//! Until a connection meets an overloaded server, all its bytes pass unchanged. Then the server sets the size of its
//! HPACK table to zero, so that it can drop a header block without decoding it. From then on, a call whose headers and
//! first `DATA` frame have arrived is offered to the [`LoadShedder`]. If that rejects it, its frames are dropped, their
//! flow-control credit is returned, and a trailers-only response is inserted between the library's frames. To the
//! library, the stream's identifier was skipped, which RFC 9113, section 5.1.1, allows.
//!
//! Everything else goes to the library, which remains responsible for validating it.
//!
//! # Guarantees
//!
//! - A rejection affects no other call on the connection (`rejected_and_served_calls_share_a_connection`).
//! - Without overload, nothing changes on the wire (`bytes_pass_unchanged_without_overload`).
//! - Memory is bounded, even if the client reads nothing (`unread_rejections_are_bounded`).

mod filter;
mod http2_frames;
#[cfg(test)]
mod tests;

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use prost::bytes::{Buf as _, BufMut as _, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::task::JoinHandle;

use self::filter::{FilterAction, Http2FrameFilter};
pub use self::http2_frames::EncodedGrpcError;
use super::incoming::ConnectInfo;

/// The most bytes that one read takes from the connection.
const READ_SIZE: usize = 8 * 1024;
/// After this many steps without a frame for the library, the connection's task yields to the others.
const STEPS_PER_POLL: usize = 256;

/// Decides which calls of anonymous clients are rejected before they reach the gRPC server.
pub trait LoadShedder: Send + Sync {
    /// Whether connections should be prepared for rejections, which makes each request about 100 bytes larger.
    fn is_overloaded(&self) -> bool;

    /// The response to the call that carries this protobuf message, or `None` to let the call through.
    fn reject(&self, client: &ConnectInfo, message: &[u8]) -> Option<EncodedGrpcError>;
}

pub(super) struct SheddingStream<S> {
    stream: S,
    filter: Option<Box<Http2FrameFilter>>,
    /// An empty task. Once it has run, the call that was let through last has most likely reached the admission queue.
    pause: Option<JoinHandle<()>>,
}

impl<S> SheddingStream<S> {
    pub(super) const fn new(stream: S) -> Self {
        Self { stream, filter: None, pause: None }
    }

    /// Call this before the first read or write.
    pub(super) fn set_shedder(&mut self, shedder: Arc<dyn LoadShedder>, client: ConnectInfo) {
        self.filter = Some(Box::new(Http2FrameFilter::new(shedder, client)));
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for SheddingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, filter, pause } = &mut *self;
        let Some(filter) = filter else { return Pin::new(stream).poll_read(context, buffer) };
        // Set once everything that has arrived is read: to `Ready` at the end of the stream.
        let mut exhausted = None;
        for _ in 0..STEPS_PER_POLL {
            if filter.read_passed(buffer) {
                return Poll::Ready(Ok(()));
            }
            if let Some(task) = pause {
                let _ = ready!(Pin::new(task).poll(context));
                *pause = None;
            }
            match (filter.step(exhausted.is_none()), exhausted) {
                (FilterAction::Continue, _) => {}
                // Otherwise a whole batch of calls would be let through for one free place in the queue.
                (FilterAction::Pause, _) => *pause = Some(tokio::spawn(async {})),
                (FilterAction::NeedsInput, Some(outcome)) => return Poll::map(outcome, Ok),
                (FilterAction::NeedsInput, None) => {
                    let mut space = filter.received.space(READ_SIZE).limit(READ_SIZE);
                    exhausted = match pin!(stream.read_buf(&mut space)).poll(context)? {
                        Poll::Ready(0) => Some(Poll::Ready(())),
                        Poll::Ready(_) => None,
                        Poll::Pending => Some(Poll::Pending),
                    };
                    filter.received.parse();
                }
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<S: AsyncWrite + Unpin> SheddingStream<S> {
    /// Writes the filter's own frames, unless the library is in the middle of one. The library flushes whenever it
    /// waits for input, so they never wait long.
    fn poll_insert(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(frames) = self.filter.as_mut().and_then(|filter| filter.insertable()) else {
            return Poll::Ready(Ok(()));
        };
        while !frames.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, frames))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => frames.advance(written),
            }
        }
        // Frees the buffer.
        *frames = BytesMut::new();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SheddingStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_insert(context))?;
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, buffers))?;
        if let Some(filter) = &mut self.filter {
            let mut left = written;
            for buffer in buffers {
                let part = buffer.get(..left).unwrap_or(buffer);
                filter.sent.advance(part);
                left -= part.len();
            }
        }
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_insert(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
