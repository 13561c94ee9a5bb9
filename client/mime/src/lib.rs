//! The gateway's mail parsers: MIME, bounces, and the viewer with its TNEF, HTML and CSS.
//!
//! They read what strangers send, and use no SQL, PDF or network. This crate is internal to `fairpost-gateway`, and not
//! a stable API.

pub mod dsn;
pub mod mail_viewer;
pub mod mime;
