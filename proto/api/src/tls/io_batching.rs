//! Batches the reads of a connection whose requests are being shed.
//!
//! A rejection on its own costs a wake-up with cold caches, a read and a write. In batches it costs about half as much.
//! Batching delays a request by one tick at most, and does not limit the throughput.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::connection::Connection;

/// The lengths of a tick in milliseconds. Each is a multiple of the one before, so that ticks of different lengths
/// coincide. The longest is shorter than the time for which the admission queue holds work.
const TICKS: [u64; 3] = [100, 200, 400];

/// A slow host needs longer ticks for batches of the same size, and its clients notice them less.
pub(super) fn tick_millis(latency: Duration) -> u64 {
    TICKS.into_iter().rfind(|&tick| Duration::from_millis(tick) <= latency / 3).unwrap_or(TICKS[0])
}

pub(super) struct BatchingStream<S> {
    stream: S,
    connection: Arc<Connection>,
    /// Set once all that had arrived is read.
    next_read: Option<Pin<Box<Sleep>>>,
}

impl<S> BatchingStream<S> {
    pub(super) const fn new(stream: S, connection: Arc<Connection>) -> Self {
        Self { stream, connection, next_read: None }
    }

    fn poll_next_read(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(next_read) = &mut self.next_read {
            ready!(next_read.as_mut().poll(context));
            self.next_read = None;
        }
        Poll::Ready(())
    }
}

/// All connections share the ticks, so that one wake-up serves them all.
fn until_next_tick(tick_millis: u64) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Duration::from_millis(tick_millis - now.as_millis() as u64 % tick_millis)
}

impl<S: AsyncRead + Unpin> AsyncRead for BatchingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_next_read(context));
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_pending()
            && let Some(tick_millis) = self.connection.take_batched_tick()
        {
            self.next_read = Some(Box::pin(sleep(until_next_tick(tick_millis))));
            // Registers the timer. If it has expired already, the stream wakes this task.
            let _ = self.poll_next_read(context);
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BatchingStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;
    use crate::tls::connection::BATCHED_TICKS;

    fn connected() -> (DuplexStream, BatchingStream<DuplexStream>) {
        let (client, server) = duplex(1 << 20);
        (client, BatchingStream::new(server, Connection::new()))
    }

    /// Whether a byte that arrives while the server waits for one is read at once.
    async fn is_read_at_once(client: &mut DuplexStream, server: &mut BatchingStream<DuplexStream>) -> bool {
        assert!(server.read_u8().now_or_never().is_none());
        client.write_u8(7).await.unwrap();
        server.read_u8().now_or_never().is_some()
    }

    #[tokio::test]
    async fn reads_are_batched_only_while_shedding() {
        let (mut client, mut server) = connected();
        assert!(is_read_at_once(&mut client, &mut server).await);

        server.connection.batch_io(Duration::ZERO);
        for _ in 0..BATCHED_TICKS {
            assert!(!is_read_at_once(&mut client, &mut server).await);
            client.write_all(&vec![7; 500_000]).await.unwrap();
            server.read_u8().await.unwrap();
            for part in vec![0; 500_000].chunks_mut(50_000) {
                let read = server.read_exact(part).now_or_never();
                assert!(read.is_some(), "all that has arrived is read in one tick");
            }
        }
        assert!(is_read_at_once(&mut client, &mut server).await);
    }

    #[test]
    fn ticks_grow_with_the_latency() {
        let ticks = [0, 750, 1200, 60_000].map(|millis| tick_millis(Duration::from_millis(millis)));
        assert_eq!(ticks, [100, 200, 400, 400]);
    }
}
