//! The portal without a browser. `tests/portal` has the tests in Chromium, and those with an OpenID provider.

mod access;
mod copies;
mod doubts;
mod every_outcome;
mod files;
mod filing;
mod finding;
mod firm;
mod fixture;
mod fuzzing;
mod letters;
mod listing;
mod mailing;
mod notices;
mod passing_on;
mod repeated_letters;
mod sending;
mod signing_in;
mod stale_pages;
mod statements;
mod statuses;
mod unanswered;
