//! Work that runs in the background, and how Python learns that it is done.

use std::io::{self, Read, Write as _};
use std::mem;
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use tokio::sync::watch;

use crate::error::{Error, Result};
use crate::fork_safe_runtime::{self, ProcessLocal, WorkInProgressGuard, lock};

/// A result that is converted once Python asks for it.
type Output = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;
type Work =
    Box<dyn FnOnce(CancellationSignal) -> Pin<Box<dyn Future<Output = Result<Output>> + Send>> + Send>;

/// Tells running work that its job was cancelled.
#[derive(Clone)]
pub(crate) struct CancellationSignal {
    job: watch::Receiver<()>,
    _busy: WorkInProgressGuard,
}

impl CancellationSignal {
    pub(crate) fn check(&self) -> io::Result<()> {
        self.job.has_changed().map(drop).map_err(|_| io::Error::other("cancelled"))
    }

    /// Runs `work` until it is done or cancelled.
    pub(crate) async fn during<T>(mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            _ = self.job.changed() => Err(io::Error::other("cancelled").into()),
            result = work => result,
        }
    }
}

/// One operation. It does nothing before it is started.
#[pyclass(module = "fairpost._native", frozen)]
pub(crate) struct Job {
    work: Mutex<Option<Work>>,
    /// Dropping the sender cancels the work.
    running: Mutex<ProcessLocal<watch::Sender<()>>>,
    result: Arc<Mutex<Option<Result<Output>>>>,
}

impl Job {
    /// A job that waits for the network.
    pub(crate) fn waiting<T>(work: impl Future<Output = Result<T>> + Send + 'static) -> Self
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        let work = Box::pin(work);
        Self::new(Box::new(|_| Box::pin(async { work.await.map(output) })))
    }

    /// A job that computes or reads files, on a thread of its own.
    pub(crate) fn blocking<T>(work: impl FnOnce(&CancellationSignal) -> Result<T> + Send + 'static) -> Self
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        Self::new(Box::new(|cancel| {
            Box::pin(async {
                let thread = tokio::task::spawn_blocking(move || work(&cancel));
                thread.await.map_err(|error| Error::Internal(error.to_string()))?.map(output)
            })
        }))
    }

    fn new(work: Work) -> Self {
        Self {
            work: Mutex::new(Some(work)),
            running: Mutex::new(ProcessLocal::new(None)),
            result: Arc::default(),
        }
    }
}

fn output<T: for<'py> IntoPyObject<'py> + Send + 'static>(value: T) -> Output {
    Box::new(|py| value.into_py_any(py))
}

#[pymethods]
impl Job {
    /// `notifier` reports `key` when the job has ended.
    fn start(&self, py: Python<'_>, notifier: &Notifier, key: u64) -> Result<()> {
        let (runtime, (sender, job)) = (fork_safe_runtime::runtime(py)?, watch::channel(()));
        let cancel = CancellationSignal { job, _busy: fork_safe_runtime::busy(py)? };
        let work =
            lock(&self.work).take().ok_or_else(|| Error::Internal("the job was started twice".into()))?;
        *lock(&self.running) = ProcessLocal::new(Some(sender));
        let (result, queue) = (Arc::clone(&self.result), Arc::clone(&notifier.0));
        // In two tasks, so that a panic is reported too, and the process is no longer busy when Python wakes up.
        let task = runtime.spawn(cancel.clone().during(work(cancel)));
        runtime.spawn(async move {
            let ended = task.await.unwrap_or_else(|error| Err(Error::Internal(error.to_string())));
            *lock(&result) = Some(ended);
            lock(&queue.keys).push(key);
            // If the socket is full, it is readable already.
            let _ = (&queue.writer).write(&[0]);
        });
        Ok(())
    }

    fn cancel(&self) {
        *lock(&self.running) = ProcessLocal::new(None);
    }

    fn result(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let result = lock(&self.result).take();
        result.ok_or_else(|| Error::Internal("the job has no result".into()))??(py)
    }
}

/// A file descriptor that becomes readable when a job ends. One serves any number of jobs.
#[pyclass(module = "fairpost._native", frozen)]
pub(crate) struct Notifier(Arc<Queue>);

struct Queue {
    keys: Mutex<Vec<u64>>,
    reader: UnixStream,
    writer: UnixStream,
}

#[pymethods]
impl Notifier {
    #[new]
    fn new() -> Result<Self> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        writer.set_nonblocking(true)?;
        Ok(Self(Arc::new(Queue { keys: Mutex::default(), reader, writer })))
    }

    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    /// The keys of the jobs that have ended since the last call.
    fn drain(&self) -> Vec<u64> {
        // Ends with WouldBlock.
        let _ = (&self.0.reader).read_to_end(&mut Vec::new());
        mem::take(&mut lock(&self.0.keys))
    }
}
