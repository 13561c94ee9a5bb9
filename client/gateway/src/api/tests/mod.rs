//! Tests of the API as a program uses it. Each answer is compared with the description.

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
