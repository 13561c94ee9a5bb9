//! What knows nothing of a mail's path: translations, domain names, metrics, concurrency and the network.
//!
//! May use: nothing else.

pub(crate) mod concurrently;
pub mod i18n;
pub(crate) mod idn;
pub(crate) mod loopback_and_user;
pub(crate) mod metrics;
pub(crate) mod network;
