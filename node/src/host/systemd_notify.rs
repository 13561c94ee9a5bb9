//! Notifies systemd of readiness, status and shutdown, and feeds its watchdog (`sd_notify(3)`).
//!
//! Sending blocks while systemd's queue is full, as it may be during boot, so a thread of its own does that.

use std::sync::mpsc;
use std::time::Duration;

use fairpost_common::text::excerpt;
use sd_notify::NotifyState;
use tracing::warn;

const MAX_STATUS_CHARS: usize = 500;
/// How many keep-alives are sent per watchdog interval.
const KEEPALIVES_PER_INTERVAL: u32 = 3;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends notifications to the service manager, if there is one.
#[derive(Clone, Default)]
pub struct SystemdNotifier(Option<mpsc::Sender<Notification>>);

enum Notification {
    Ready,
    Status(String),
    Stopping,
    Failed(String),
    KeepAlive,
    /// The sender is dropped once all earlier notifications are sent.
    Flush(mpsc::Sender<()>),
}

impl SystemdNotifier {
    pub fn from_environment() -> std::io::Result<Self> {
        if std::env::var_os("NOTIFY_SOCKET").is_none_or(|socket| socket.is_empty()) {
            return Ok(Self::default());
        }
        let (sender, queue) = mpsc::channel();
        std::thread::Builder::new().name("sd-notify".into()).spawn(|| send_all(queue, sd_notify::notify))?;
        Ok(Self(Some(sender)))
    }

    /// Reports that the node is ready, even if it serves only the key ceremony or stored evidence.
    pub(crate) fn ready(&self) {
        self.enqueue(Notification::Ready);
    }

    /// Does nothing after [`Self::stopping`], so that a late health check cannot overwrite that status.
    pub fn status(&self, status: &str) {
        self.enqueue(Notification::Status(excerpt(status, MAX_STATUS_CHARS)));
    }

    pub fn stopping(&self) {
        self.enqueue(Notification::Stopping);
    }

    pub fn failed(&self, error: &str) {
        self.enqueue(Notification::Failed(format!("failed: {}", excerpt(error, MAX_STATUS_CHARS))));
    }

    /// Blocks briefly until everything is sent. An exit or restart would discard the queue.
    pub fn flush(&self) {
        let (sender, flushed) = mpsc::channel();
        self.enqueue(Notification::Flush(sender));
        let _ = flushed.recv_timeout(FLUSH_TIMEOUT);
    }

    /// Feeds the watchdog, if there is one. This runs as a task, so that systemd notices a stuck runtime.
    pub async fn keep_alive(self) {
        let Some(timeout) = sd_notify::watchdog_enabled().filter(|timeout| !timeout.is_zero()) else {
            return;
        };
        let mut ticker = tokio::time::interval(timeout / KEEPALIVES_PER_INTERVAL);
        loop {
            ticker.tick().await;
            self.enqueue(Notification::KeepAlive);
        }
    }

    fn enqueue(&self, notification: Notification) {
        if let Some(queue) = &self.0 {
            // The thread outlives all senders.
            let _ = queue.send(notification);
        }
    }
}

fn send_all(
    queue: mpsc::Receiver<Notification>,
    mut send: impl FnMut(&[NotifyState<'_>]) -> std::io::Result<()>,
) {
    let (mut last_status, mut is_stopping) = (String::new(), false);
    for notification in queue {
        let result = match notification {
            Notification::Ready | Notification::Status(_) if is_stopping => continue,
            Notification::Ready => send(&[NotifyState::Ready]),
            Notification::Status(status) if status == last_status => continue,
            Notification::Status(status) => {
                let result = send(&[NotifyState::Status(&status)]);
                if result.is_ok() {
                    last_status = status;
                }
                result
            }
            Notification::Stopping => {
                is_stopping = true;
                send(&[NotifyState::Stopping, NotifyState::Status("stopping")])
            }
            Notification::Failed(status) => send(&[NotifyState::Status(&status)]),
            Notification::KeepAlive => send(&[NotifyState::Watchdog]),
            Notification::Flush(_sender) => continue,
        };
        if let Err(error) = result {
            warn!(%error, "cannot notify systemd: NOTIFY_SOCKET must be the path of its socket");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_sent_again_until_that_succeeds() {
        let (sender, queue) = mpsc::channel();
        let notifier = SystemdNotifier(Some(sender));
        for _ in 0..3 {
            notifier.status("ready; leader n1");
        }
        drop(notifier);
        let mut attempts = 0;
        send_all(queue, |_| {
            attempts += 1;
            if attempts == 1 { Err(std::io::Error::other("no socket")) } else { Ok(()) }
        });
        assert_eq!(attempts, 2);
    }

    #[test]
    fn a_status_is_sent_if_it_has_changed_until_the_server_stops() {
        let (sender, queue) = mpsc::channel();
        let notifier = SystemdNotifier(Some(sender));
        notifier.ready();
        notifier.status("ready; leader n1");
        notifier.status("ready; leader n1");
        notifier.status("not ready: a\nb");
        notifier.stopping();
        notifier.ready();
        notifier.status("ready; leader n1");
        notifier.failed("the disk is full");
        drop(notifier);
        let mut lines = Vec::new();
        send_all(queue, |states| {
            lines.extend(states.iter().map(ToString::to_string));
            Ok(())
        });
        assert_eq!(
            lines,
            [
                "READY=1",
                "STATUS=ready; leader n1",
                "STATUS=not ready: a b",
                "STOPPING=1",
                "STATUS=stopping",
                "STATUS=failed: the disk is full"
            ]
        );
    }
}
