//! Everything that listens on a port: for senders, recipients, Postfix, programs, other providers and Prometheus.
//!
//! May use: `delivery`, `services`, `storage`, `config`, `model`, `common`.

pub mod api;
mod http_transfer;
pub mod lmtp;
pub mod monitor;
mod pages;
pub mod pickup_pages;
pub mod portal;
pub mod well_known;
