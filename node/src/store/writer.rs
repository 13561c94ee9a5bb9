//! The single thread that writes a database, with group commit.
//!
//! # Specification
//!
//! The thread takes up to [`BATCH_BYTES`] from its queue, writes them as one batch, syncs if any write requires it, and
//! then responds to each write in order. Many writers thus share one sync.
//!
//! A failed write leaves the disk in an unknown state (after a failed `fsync` the kernel may have dropped the pages),
//! so it is not retried. It and all queued and later writes fail with the same error, and `on_fatal` is called, which
//! stops the server.
//!
//! # Guarantees
//!
//! - A response follows the write, and the sync if one was requested (`run`; test
//!   `nothing_is_answered_before_it_is_written_and_synced`).
//! - Responses are in queue order (same test), and each write gets exactly one, unless the thread itself fails, which
//!   calls `on_fatal`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock, mpsc as std_mpsc};
use std::thread::{self, JoinHandle, ThreadId};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::{Database, DatabaseKind, Error, WriteOps, metrics};
use crate::host::stages::Stage;

/// The capacity of the queue. When it is full, callers wait.
const QUEUE_CAPACITY: usize = 1024;
/// A batch is closed once it reaches this size.
const BATCH_BYTES: usize = 8 << 20;

/// How durable a write must be before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Durability {
    /// It survives a crash of this process, but perhaps not of the machine.
    Buffered,
    /// It is on disk: it survives a crash of the machine.
    Synced,
}

/// Where a writer's batches go: a database, or in tests a disk that is slow or broken.
pub(crate) trait WriteBatchSink: Send + 'static {
    /// Applies all changes atomically and in order, and syncs them if `durability` says so.
    fn write(
        &mut self,
        ops: &mut dyn Iterator<Item = &WriteOps>,
        durability: Durability,
    ) -> Result<(), Error>;

    /// Syncs all that was written.
    fn flush(&mut self) -> Result<(), Error>;
}

/// Starts writer threads.
#[derive(Debug)]
pub struct Writer;

impl Writer {
    /// Starts the thread that writes `database`; it runs until [`WriterHandle::close`], until every handle is
    /// dropped, or until a write fails, and its result says which.
    ///
    /// `on_fatal` is called at most once, on the writer's thread, after a write has failed: it must stop the node, and
    /// must not block.
    ///
    /// # Errors
    ///
    /// If the thread cannot be spawned.
    pub fn start(
        database: Database,
        store: DatabaseKind,
        on_fatal: impl FnOnce(&Error) + Send + 'static,
    ) -> Result<(WriterHandle, JoinHandle<Result<(), Error>>), Error> {
        let path = database.path().to_owned();
        Self::start_with(database, store, on_fatal).map_err(|error| Error::io(&path, &error))
    }

    /// As [`Writer::start`], into any sink.
    pub(crate) fn start_with(
        mut sink: impl WriteBatchSink,
        store: DatabaseKind,
        on_fatal: impl FnOnce(&Error) + Send + 'static,
    ) -> std::io::Result<(WriterHandle, JoinHandle<Result<(), Error>>)> {
        let (queue, mut receiver) = mpsc::channel(QUEUE_CAPACITY);
        let fatal_error = Arc::new(OnceLock::new());
        let shared_error = Arc::clone(&fatal_error);
        let (exit_sender, exit_receiver) = std_mpsc::channel::<()>();
        let body = move || {
            // The thread must not vanish silently: a panic in a callback stops the node like a failed disk.
            let run = AssertUnwindSafe(|| run(&mut sink, &mut receiver, store, &fatal_error));
            let result = catch_unwind(run).unwrap_or_else(|_| Err(Error::Panicked { store: store.name() }));
            if let Err(error) = &result {
                tracing::error!(store = store.name(), %error, "a database write failed");
                let _ = fatal_error.set(error.clone());
                on_fatal(error);
            }
            // The database is closed before anybody is told that this thread has ended.
            drop((sink, receiver));
            drop(exit_sender);
            result
        };
        let thread = thread::Builder::new().name(format!("{}-writer", store.name())).spawn(body)?;
        let exit_guard = Arc::new(ExitGuard {
            exit_receiver: Mutex::new(exit_receiver),
            writer_thread: thread.thread().id(),
        });
        Ok((WriterHandle { queue, fatal_error: shared_error, store, _exit_guard: exit_guard }, thread))
    }
}

/// Queues writes for one database. Clones share the queue. Dropping the last one blocks until the queued writes are
/// done and the thread has ended.
#[derive(Clone, Debug)]
pub struct WriterHandle {
    queue: mpsc::Sender<Item>,
    fatal_error: Arc<OnceLock<Error>>,
    store: DatabaseKind,
    // Declared after `queue`, which must be dropped first for the thread to end.
    _exit_guard: Arc<ExitGuard>,
}

/// Waits, when dropped, for the writer's thread: a process that ends while RocksDB is still being closed aborts.
#[derive(Debug)]
struct ExitGuard {
    exit_receiver: Mutex<std_mpsc::Receiver<()>>,
    writer_thread: ThreadId,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        // A callback on the writer's thread may hold the last handle, and the thread cannot wait for itself.
        if thread::current().id() != self.writer_thread {
            // Nothing is ever sent: this returns when the other side is gone.
            let _ = self.exit_receiver.get_mut().recv();
        }
    }
}

impl WriterHandle {
    /// Writes the changes, and returns when they have the requested durability.
    ///
    /// A future that is dropped after its first poll may still have its changes made.
    ///
    /// # Errors
    ///
    /// The error that stopped the writer, or [`Error::Closed`].
    pub(crate) async fn write(&self, ops: WriteOps, durability: Durability) -> Result<(), Error> {
        let (sender, receiver) = oneshot::channel();
        self.write_then(ops, durability, move |result| _ = sender.send(result)).await?;
        receiver.await.unwrap_or_else(|_| Err(self.stop_reason()))
    }

    /// Queues the changes, and waits only for space in the queue. The writer's thread calls `on_done` when they have
    /// the requested durability, or have failed. `on_done` must not block.
    ///
    /// # Errors
    ///
    /// The error that stopped the writer, or [`Error::Closed`]: then nothing is queued, and `on_done` is dropped.
    pub(crate) async fn write_then(
        &self,
        ops: WriteOps,
        durability: Durability,
        on_done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let write = Item::Write(Write { ops, durability, on_done: Box::new(on_done) });
        self.queue.send(write).await.map_err(|_| self.stop_reason())
    }

    /// Rejects further writes. The thread writes and syncs what is queued, and then ends; join it to wait for that.
    pub async fn close(&self) {
        // If nobody receives, the thread has ended already.
        let _ = self.queue.send(Item::Close).await;
    }

    fn stop_reason(&self) -> Error {
        self.fatal_error.get().cloned().unwrap_or(Error::Closed { store: self.store.name() })
    }
}

enum Item {
    Write(Write),
    Close,
}

struct Write {
    ops: WriteOps,
    durability: Durability,
    on_done: Box<dyn FnOnce(Result<(), Error>) + Send>,
}

fn run(
    sink: &mut impl WriteBatchSink,
    queue: &mut mpsc::Receiver<Item>,
    store: DatabaseKind,
    fatal_error: &OnceLock<Error>,
) -> Result<(), Error> {
    while let Some(batch) = next_batch(queue) {
        if batch.is_empty() {
            continue;
        }
        let result = write_batch(sink, &batch, store);
        if let Err(error) = &result {
            // Close the queue before responding, so that a caller who sees the failure finds later writes refused.
            let _ = fatal_error.set(error.clone());
            queue.close();
        }
        for write in batch {
            (write.on_done)(result.clone());
        }
        if let Err(error) = result {
            fail_queued_writes(queue, &error);
            return Err(error);
        }
    }
    sink.flush()
}

/// Writes the batch with the highest durability that any of its writes requires.
fn write_batch(sink: &mut impl WriteBatchSink, batch: &[Write], store: DatabaseKind) -> Result<(), Error> {
    let durability = batch.iter().map(|write| write.durability).max().unwrap_or(Durability::Synced);
    let started = Instant::now();
    let result =
        Stage::Write.run_serial(|| sink.write(&mut batch.iter().map(|write| &write.ops), durability));
    metrics::record_write_latency(store, durability, started.elapsed());
    result
}

fn fail_queued_writes(queue: &mut mpsc::Receiver<Item>, error: &Error) {
    while let Some(item) = queue.blocking_recv() {
        if let Item::Write(write) = item {
            (write.on_done)(Err(error.clone()));
        }
    }
}

/// All that is queued, up to the size of a batch; none if the queue is closed and empty.
fn next_batch(queue: &mut mpsc::Receiver<Item>) -> Option<Vec<Write>> {
    let (mut batch, mut bytes) = (Vec::new(), 0_usize);
    let mut next = Some(queue.blocking_recv()?);
    while let Some(item) = next {
        match item {
            Item::Write(write) => {
                bytes = bytes.saturating_add(write.ops.size());
                batch.push(write);
            }
            // A closed queue still delivers the writes that are already in it.
            Item::Close => queue.close(),
        }
        next = if bytes < BATCH_BYTES { queue.try_recv().ok() } else { None };
    }
    Some(batch)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc as std_mpsc;

    use parking_lot::Mutex;

    use super::*;
    use crate::store::ColumnFamilySpec;

    const A: ColumnFamilySpec = ColumnFamilySpec::new("a");

    #[derive(Clone, Debug, PartialEq)]
    enum Event {
        Wrote(usize, Durability),
        Answered(usize, bool),
        Flushed,
    }

    /// A disk that blocks each write until the test sends its result, and records what it did.
    struct MockDisk {
        results: std_mpsc::Receiver<Result<(), Error>>,
        events: Arc<Mutex<Vec<Event>>>,
    }

    impl WriteBatchSink for MockDisk {
        fn write(
            &mut self,
            ops: &mut dyn Iterator<Item = &WriteOps>,
            durability: Durability,
        ) -> Result<(), Error> {
            self.results.recv().unwrap()?;
            self.events.lock().push(Event::Wrote(ops.count(), durability));
            Ok(())
        }

        fn flush(&mut self) -> Result<(), Error> {
            self.events.lock().push(Event::Flushed);
            Ok(())
        }
    }

    struct TestWriter {
        results: std_mpsc::Sender<Result<(), Error>>,
        events: Arc<Mutex<Vec<Event>>>,
        fatal: Arc<Mutex<Option<Error>>>,
        handle: WriterHandle,
        thread: JoinHandle<Result<(), Error>>,
    }

    fn start_writer() -> TestWriter {
        let (results, receiver) = std_mpsc::channel();
        let (events, fatal) = (Arc::default(), Arc::new(Mutex::new(None)));
        let disk = MockDisk { results: receiver, events: Arc::clone(&events) };
        let hook = Arc::clone(&fatal);
        let on_fatal = move |error: &Error| *hook.lock() = Some(error.clone());
        let (handle, thread) = Writer::start_with(disk, DatabaseKind::Log, on_fatal).unwrap();
        TestWriter { results, events, fatal, handle, thread }
    }

    impl TestWriter {
        async fn queue(&self, number: usize, durability: Durability) {
            let mut ops = WriteOps::new();
            ops.put(A, [0], vec![0]);
            let events = Arc::clone(&self.events);
            let record_answer = move |result: Result<(), Error>| {
                events.lock().push(Event::Answered(number, result.is_ok()));
            };
            self.handle.write_then(ops, durability, record_answer).await.unwrap();
        }
    }

    fn disk_full() -> Error {
        Error::DiskFull { path: "disk".into(), reason: "No space left on device".into() }
    }

    #[tokio::test]
    async fn nothing_is_answered_before_it_is_written_and_synced() {
        let writer = start_writer();
        for number in 0..5 {
            let synced = number == 3;
            writer.queue(number, if synced { Durability::Synced } else { Durability::Buffered }).await;
        }
        writer.handle.close().await;
        assert_eq!(*writer.events.lock(), [], "the disk has written nothing yet");
        // The batching depends on timing, so allow five writes. The thread may exit before it uses them all.
        for _ in 0..5 {
            let _ = writer.results.send(Ok(()));
        }
        writer.thread.join().unwrap().unwrap();

        let (mut written, mut answered, mut synced) = (0, 0, false);
        for event in writer.events.lock().iter() {
            match event {
                Event::Wrote(count, durability) => {
                    written += count;
                    synced |= answered <= 3 && written > 3 && *durability == Durability::Synced;
                }
                Event::Answered(number, ok) => {
                    assert!(*ok && *number == answered && *number < written, "in order, after the write");
                    assert!(*number != 3 || synced, "the synced write was answered before a sync");
                    answered += 1;
                }
                Event::Flushed => assert_eq!((written, answered), (5, 5), "flushed at the end"),
            }
        }
        assert_eq!(writer.events.lock().last(), Some(&Event::Flushed));
    }

    #[tokio::test]
    async fn writes_that_wait_together_share_one_sync() {
        let writer = start_writer();
        writer.queue(0, Durability::Synced).await;
        // The thread either blocks on the first write alone, or takes all in one batch.
        for number in 1..100 {
            writer.queue(number, Durability::Synced).await;
        }
        writer.handle.close().await;
        let _ = writer.results.send(Ok(()));
        let _ = writer.results.send(Ok(()));
        let events = Arc::clone(&writer.events);
        drop(writer.results);
        writer.thread.join().unwrap().unwrap();
        let writes = events.lock().iter().filter(|event| matches!(event, Event::Wrote(..))).count();
        assert!(writes <= 2, "{writes} syncs for 100 writes");
    }

    #[tokio::test]
    async fn after_a_failed_write_nothing_more_is_written() {
        let writer = start_writer();
        writer.queue(0, Durability::Buffered).await;
        writer.results.send(Err(disk_full())).unwrap();
        let waiting = writer.handle.write(WriteOps::new(), Durability::Buffered).await;
        assert_eq!(waiting, Err(disk_full()), "queued behind the failure");
        // The thread exits without attempting another write.
        assert_eq!(writer.thread.join().unwrap(), Err(disk_full()));
        assert_eq!(writer.handle.write(WriteOps::new(), Durability::Synced).await, Err(disk_full()));
        assert_eq!(*writer.events.lock(), [Event::Answered(0, false)]);
        assert_eq!(*writer.fatal.lock(), Some(disk_full()), "the fatal-error callback has run");
    }

    #[tokio::test]
    async fn a_panic_in_a_callback_stops_the_node() {
        let writer = start_writer();
        writer.results.send(Ok(())).unwrap();
        writer
            .handle
            .write_then(WriteOps::new(), Durability::Buffered, |_| panic!("on purpose"))
            .await
            .unwrap();
        let panicked = Error::Panicked { store: "log" };
        assert_eq!(writer.thread.join().unwrap(), Err(panicked.clone()));
        assert_eq!(*writer.fatal.lock(), Some(panicked.clone()));
        assert_eq!(writer.handle.write(WriteOps::new(), Durability::Buffered).await, Err(panicked));
    }

    #[tokio::test]
    async fn a_closed_writer_rejects_writes() {
        let writer = start_writer();
        writer.handle.close().await;
        writer.thread.join().unwrap().unwrap();
        let result = writer.handle.write(WriteOps::new(), Durability::Buffered).await;
        assert_eq!(result, Err(Error::Closed { store: "log" }));
        assert_eq!(*writer.fatal.lock(), None, "closing is no failure");
    }
}
