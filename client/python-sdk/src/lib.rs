//! `fairpost._native`: the Rust SDK for the Python package in `python/fairpost`, which has the public API.
//!
//! Whatever may take long is a job. It runs on Rust threads that never call Python, and Python waits for it on a file
//! descriptor. So signals, cancellation and interpreter exit need no support here. The tests are in `tests/consumers`.

// `cargo test --lib` links a test program even with `test = false`, and that has no interpreter.
#![cfg(not(test))]

mod client;
mod error;
mod evidence;
mod fork_safe_runtime;
mod identification;
mod identity;
mod job;
mod mail;
mod membership;
mod stream;

use pyo3::prelude::*;

#[pymodule(gil_used = true)]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("VERSION", env!("CARGO_PKG_VERSION"))?;
    module.add("MAX_SAVED", fairpost::internal::file_import::MAX_MAIL)?;
    module.add_class::<client::Client>()?;
    module.add_class::<identity::Identity>()?;
    module.add_class::<job::Job>()?;
    module.add_class::<job::Notifier>()?;
    module.add_class::<stream::Spool>()?;
    module.add_function(wrap_pyfunction!(identity::read_card, module)?)
}
