//! Tests of the HTTP API from a client's side. Every response is validated against the OpenAPI document.

mod abuse;
mod conformance;
mod evidence;
mod example;
mod features;
mod firms;
mod fixture;
mod idempotency;
mod large_files;
mod leaving;
mod listing;
mod oversized;
mod partial_batches;
mod polling;
mod postgresql;
mod rebuilt;
mod receiving;
mod register;
mod repetition;
mod retries;
mod returning;
mod sides;
mod single_letters;
mod slips;
mod slow_services;
mod spreadsheets;
mod submit;
mod support;
mod two_owners;
mod webhooks;

use fixture::{ApiGateway, ApiResponse};
