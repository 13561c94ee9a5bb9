//! A reader that yields to the runtime regularly, so that one busy connection can't monopolize a thread.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream whose task yields once to all other ready tasks whenever it has read its budget of bytes.
///
/// HTTP/2 reads as long as data is available, and starts every request that it finds. With a full socket buffer, that
/// is thousands in a row.
#[derive(Debug)]
pub(super) struct TaskYieldingReader<S> {
    stream: S,
    budget: usize,
    remaining: usize,
}

impl<S> TaskYieldingReader<S> {
    /// Yields after every `budget` bytes, at least 1.
    pub(super) fn new(stream: S, budget: usize) -> Self {
        let budget = budget.max(1);
        Self { stream, budget, remaining: budget }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TaskYieldingReader<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, budget, remaining } = &mut *self;
        if *remaining == 0 {
            *remaining = *budget;
            // A task that wakes itself goes to the end of the queue.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let capacity = buffer.remaining().min(*remaining);
        let mut limited_buffer = ReadBuf::new(buffer.initialize_unfilled_to(capacity));
        let result = Pin::new(stream).poll_read(context, &mut limited_buffer);
        let bytes_read = limited_buffer.filled().len();
        buffer.advance(bytes_read);
        // A pending read yields anyway, so the budget is renewed.
        *remaining = if result.is_pending() { *budget } else { *remaining - bytes_read };
        result
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TaskYieldingReader<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Wake, Waker};

    use super::*;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn read(stream: &mut (impl AsyncRead + Unpin), wakes: &Arc<WakeCounter>) -> Option<usize> {
        let waker = Waker::from(Arc::clone(wakes));
        let mut bytes = [0; 100];
        let mut buffer = ReadBuf::new(&mut bytes);
        match Pin::new(stream).poll_read(&mut Context::from_waker(&waker), &mut buffer) {
            Poll::Ready(read) => {
                read.unwrap();
                Some(buffer.filled().len())
            }
            Poll::Pending => None,
        }
    }

    #[test]
    fn the_reader_yields_after_its_budget_and_resumes() {
        let wakes = Arc::new(WakeCounter::default());
        let bytes = [7; 250];
        let mut stream = TaskYieldingReader::new(bytes.as_slice(), 120);
        let reads: Vec<_> = (0..7).map(|_| read(&mut stream, &wakes)).collect();
        assert_eq!(reads, [Some(100), Some(20), None, Some(100), Some(20), None, Some(10)]);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 2, "each yield wakes the task");
    }

    #[tokio::test]
    async fn a_pending_read_renews_the_budget() {
        let wakes = Arc::new(WakeCounter::default());
        let (mut writer, reader) = tokio::io::duplex(1000);
        let mut stream = TaskYieldingReader::new(reader, 120);
        for _ in 0..3 {
            tokio::io::AsyncWriteExt::write_all(&mut writer, &[7; 100]).await.unwrap();
            assert_eq!(read(&mut stream, &wakes), Some(100));
            assert_eq!(read(&mut stream, &wakes), None, "no input is left");
        }
    }
}
