//! Integration tests of the library and of the `fairpost` command. They run against the in-process mock nodes of
//! [`fairpost_fixtures::mock_cluster`], and use files in the forms in which users have them.
//!
//! All tests are in one binary, so that it is linked only once. A test that measures its whole process uses
//! [`own_process`].

#[cfg(test)]
mod cancel;
#[cfg(test)]
mod certificate;
#[cfg(test)]
mod command;
#[cfg(test)]
mod departed;
#[cfg(test)]
mod evidence;
#[cfg(test)]
mod fuzzing;
#[cfg(test)]
mod guide;
#[cfg(test)]
mod header;
#[cfg(test)]
mod huge_mail;
#[cfg(test)]
mod identity;
#[cfg(test)]
mod inherited_environment;
#[cfg(test)]
mod long_draft;
#[cfg(test)]
mod long_mail;
#[cfg(test)]
mod many_mails;
#[cfg(test)]
mod nodes;
#[cfg(test)]
mod old_trust;
#[cfg(test)]
mod own_process;
#[cfg(test)]
mod patience;
#[cfg(test)]
mod posting;
#[cfg(test)]
mod reasons;
#[cfg(test)]
mod released;
#[cfg(test)]
mod reliance;
#[cfg(test)]
mod saved;
#[cfg(test)]
mod seal_clock;
#[cfg(test)]
mod seal_command;
#[cfg(test)]
mod sealing;
#[cfg(test)]
mod shares;
#[cfg(test)]
mod watching;
#[cfg(test)]
mod workdir;

use std::time::Duration;

/// Ends a test that hangs. No step takes so long, however slow the machine is.
const HANG_TIMEOUT: Duration = Duration::from_secs(180);
/// A timeout or delay that does not elapse in a test: whatever waits for it runs into [`HANG_TIMEOUT`].
const NEVER: Duration = Duration::from_secs(3600);
