//! Everything that listens on a port: for senders, recipients, Postfix, programs, other providers and Prometheus.
//!
//! May use: `delivery`, `services`, `storage`, `config`, `model`, `common`.

pub mod api;
mod http_transfer;
pub(crate) mod lmtp;
pub(crate) mod monitor;
mod pages;
pub(crate) mod pickup_pages;
pub(crate) mod portal;
pub(crate) mod well_known;
