//! Tests of the HTTP API from a client's side. Every response is validated against the OpenAPI document.

mod conformance;
mod evidence;
mod example;
mod features;
mod idempotency;
mod listing;
mod postgresql;
mod site;
mod submit;
mod webhooks;

use site::{ApiResponse, Site};
