//! Observability tests: metrics, alerts and dashboards (with a real Prometheus), logs and traces.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod dashboards;
mod expression;
mod first_row;
mod live;
mod metrics;
mod prometheus;
mod rules;
mod traces;

#[allow(dead_code, reason = "the gateway's suite uses the rest")]
#[path = "../gateway/gateway.rs"]
mod gateway;
#[allow(dead_code, reason = "the gateway's suite uses the rest")]
#[path = "../gateway/site.rs"]
mod site;
