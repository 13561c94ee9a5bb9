//! Fairpost's mail parsers: MIME, and for the gateway also bounces and the viewer with its TNEF, HTML and CSS.
//!
//! They read what strangers send, and use no SQL, PDF or network. This crate is not a stable API.

#![cfg_attr(
    not(feature = "gateway"),
    allow(dead_code, reason = "the viewer uses more of `mime` than the SDK")
)]

#[cfg(feature = "gateway")]
pub mod dsn;
#[cfg(feature = "gateway")]
pub mod mail_viewer;
pub mod mime;
