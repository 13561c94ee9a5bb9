//! The portal without a browser. `tests/portal` has the tests in Chromium, and those with an OpenID provider.

mod access;
mod files;
mod fuzzing;
mod listing;
mod notices;
mod sending;
mod signing_in;
mod site;
