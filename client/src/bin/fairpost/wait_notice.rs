//! Tells a user at a terminal why a command is silent (test `only_a_terminal_gets_a_wait_notice`).

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use tokio::time::timeout;

const NOTICE_DELAY: Duration = Duration::from_secs(5);

/// Awaits a request to the cluster. If it is slow and standard error is a terminal, prints one line meanwhile.
pub(crate) fn with_wait_notice<T>(request: impl Future<Output = T>) -> impl Future<Output = T> {
    // Boxed outside the async block, whose state would otherwise contain the large request.
    let mut request = Box::pin(request);
    async move {
        if let Ok(response) = timeout(NOTICE_DELAY, &mut request).await {
            return response;
        }
        if io::stderr().is_terminal() {
            say!("Still waiting for the cluster: its servers may be busy, down or unreachable.");
        }
        request.await
    }
}
