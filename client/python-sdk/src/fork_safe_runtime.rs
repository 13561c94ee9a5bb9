//! The Tokio runtime of this process, and what happens to it in a fork.
//!
//! A child has none of its parent's threads, so it starts its own runtime and leaks what belongs to the old one. If
//! work was in progress at the fork, a lock in the SDK may stay held forever, so the child is refused
//! (`test_process.py`).

use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::{mem, process};

use pyo3::prelude::*;
use tokio::runtime::{Builder, Handle, Runtime};

use crate::error::{Error, Result};

/// Locked only under the GIL, which `os.fork` holds too.
static STATE: LazyLock<Mutex<State>> = LazyLock::new(|| {
    Mutex::new(State { pid: process::id(), runtime: None, busy: WorkInProgressGuard::default() })
});

struct State {
    pid: u32,
    runtime: Option<Runtime>,
    busy: WorkInProgressGuard,
}

/// Work is in progress while a clone of this exists.
#[derive(Clone, Default)]
pub(crate) struct WorkInProgressGuard(Arc<()>);

fn state(_gil: Python<'_>) -> Result<MutexGuard<'static, State>> {
    let mut state = lock(&STATE);
    if state.pid != process::id() {
        if Arc::strong_count(&state.busy.0) > 1 {
            return Err(Error::Forked);
        }
        mem::forget(state.runtime.take());
        state.pid = process::id();
    }
    Ok(state)
}

pub(crate) fn busy(py: Python<'_>) -> Result<WorkInProgressGuard> {
    Ok(state(py)?.busy.clone())
}

/// Starts the runtime on first use, so that a server can load its keys and then fork without threads.
pub(crate) fn runtime(py: Python<'_>) -> Result<Handle> {
    let mut state = state(py)?;
    if let Some(runtime) = &state.runtime {
        return Ok(runtime.handle().clone());
    }
    let runtime = Builder::new_multi_thread().thread_name("fairpost").enable_all().build()?;
    Ok(state.runtime.insert(runtime).handle().clone())
}

/// Runs short work on the calling thread, without the GIL.
pub(crate) fn inline<T: Send>(py: Python<'_>, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let _busy = busy(py)?;
    py.detach(work)
}

/// Ignores poisoning: no value here is left half changed by a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A value that is tied to the runtime. A forked child neither sees nor drops it.
pub(crate) struct ProcessLocal<T> {
    pid: u32,
    value: Option<T>,
}

impl<T> ProcessLocal<T> {
    pub(crate) fn new(value: Option<T>) -> Self {
        Self { pid: process::id(), value }
    }

    pub(crate) fn get(&self) -> Option<&T> {
        self.value.as_ref().filter(|_| self.pid == process::id())
    }
}

impl<T> Drop for ProcessLocal<T> {
    fn drop(&mut self) {
        if self.pid != process::id() {
            mem::forget(self.value.take());
        }
    }
}
