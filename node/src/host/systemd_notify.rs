//! Notifies systemd of readiness, status and shutdown, and feeds its watchdog.
//!
//! The crate `sd-notify` is not used here: its send blocks while systemd's queue is full, and it does not support
//! abstract socket names.
//!
//! # Specification
//!
//! The protocol of `sd_notify(3)`: each message is one datagram of `NAME=value` lines, sent to `NOTIFY_SOCKET`; a
//! leading `@` denotes a Linux abstract name. `WATCHDOG_USEC` gives the watchdog's interval, and `WATCHDOG_PID` the
//! process that it watches. Without these variables nothing is sent.
//!
//! # Guarantees
//!
//! - Notifying never blocks or fails. READY and the status are retried until systemd, which is busy during boot, has
//!   received them (test `undelivered_notifications_are_retried`).
//! - A status is one line, and is sent only when it changes (test `an_unchanged_status_is_sent_once`).
//! - After [`SystemdNotifier::stopping`], only [`SystemdNotifier::failed`] changes the status, so a late health check
//!   cannot overwrite it.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::warn;

const MAX_STATUS_CHARS: usize = 500;
/// How many keep-alives are sent per watchdog interval.
const KEEPALIVES_PER_INTERVAL: u32 = 3;
/// The retry interval for undelivered notifications, if there is no watchdog.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Sends notifications to the service manager, if there is one.
#[derive(Clone, Default)]
pub struct SystemdNotifier(Option<Arc<NotifySocket>>);

struct NotifySocket {
    socket: UnixDatagram,
    systemd_address: SocketAddr,
    watchdog_interval: Option<Duration>,
    pending: Mutex<PendingNotifications>,
}

/// The notifications that the service manager has not received yet.
#[derive(Default)]
struct PendingNotifications {
    is_ready_unsent: bool,
    is_status_unsent: bool,
    status: String,
    is_stopping: bool,
}

impl SystemdNotifier {
    /// Uses the socket and the watchdog interval from the environment.
    pub fn from_environment() -> Self {
        let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
            return Self::default();
        };
        let read_number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
        let is_for_this_process =
            read_number("WATCHDOG_PID").is_none_or(|id| id == u64::from(std::process::id()));
        let watchdog_micros =
            read_number("WATCHDOG_USEC").filter(|micros| is_for_this_process && *micros > 0);
        match Self::with_socket(&socket, watchdog_micros.map(Duration::from_micros)) {
            Ok(notifier) => notifier,
            Err(error) => {
                let socket = socket.display();
                warn!(%socket, %error, "cannot notify systemd: NOTIFY_SOCKET is not a valid socket address");
                Self::default()
            }
        }
    }

    fn with_socket(socket: &OsStr, watchdog_interval: Option<Duration>) -> std::io::Result<Self> {
        let systemd_address = parse_address(socket)?;
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        Ok(Self(Some(Arc::new(NotifySocket {
            socket,
            systemd_address,
            watchdog_interval,
            pending: Mutex::default(),
        }))))
    }

    /// Reports that the node is ready, even if it serves only the key ceremony or stored evidence.
    pub fn ready(&self) {
        let Some(socket) = &self.0 else { return };
        socket.pending.lock().is_ready_unsent = true;
        socket.send_pending();
    }

    pub fn status(&self, status: &str) {
        let Some(socket) = &self.0 else { return };
        let status = one_line(status);
        let mut pending = socket.pending.lock();
        if pending.status != status {
            (pending.status, pending.is_status_unsent) = (status, true);
        }
        drop(pending);
        socket.send_pending();
    }

    pub fn stopping(&self) {
        let Some(socket) = &self.0 else { return };
        socket.pending.lock().is_stopping = true;
        socket.send("STOPPING=1\nSTATUS=stopping");
    }

    pub fn failed(&self, error: &str) {
        if let Some(socket) = &self.0 {
            socket.send(&format!("STATUS=failed: {}", one_line(error)));
        }
    }

    /// While polled, feeds the watchdog if there is one, and retries undelivered notifications.
    pub async fn keep_alive(self) {
        let Some(socket) = self.0 else { return };
        let interval = socket.watchdog_interval.map_or(RETRY_INTERVAL, |watchdog_interval| {
            (watchdog_interval / KEEPALIVES_PER_INTERVAL).max(Duration::from_millis(1))
        });
        let mut ticker = tokio::time::interval(interval);
        loop {
            ticker.tick().await;
            socket.send_pending();
            if socket.watchdog_interval.is_some() {
                socket.send("WATCHDOG=1");
            }
        }
    }
}

impl NotifySocket {
    fn send_pending(&self) {
        let mut pending = self.pending.lock();
        if pending.is_stopping {
            return;
        }
        if pending.is_ready_unsent {
            pending.is_ready_unsent = !self.send("READY=1");
        }
        if pending.is_status_unsent {
            pending.is_status_unsent = !self.send(&format!("STATUS={}", pending.status));
        }
    }

    /// Sends a message, and returns whether that succeeded.
    fn send(&self, message: &str) -> bool {
        self.socket.send_to_addr(message.as_bytes(), &self.systemd_address).is_ok()
    }
}

fn parse_address(socket: &OsStr) -> std::io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(Path::new(socket))
}

fn one_line(text: &str) -> String {
    text.chars().take(MAX_STATUS_CHARS).map(|char| if char.is_control() { ' ' } else { char }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A socket in place of systemd's, and a notifier that sends to it.
    fn mock_systemd(watchdog: Option<Duration>) -> (UnixDatagram, SystemdNotifier) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let notifier = SystemdNotifier::with_socket(path.as_os_str(), watchdog).unwrap();
        // The socket's path must outlive this function.
        std::mem::forget(folder);
        (socket, notifier)
    }

    fn receive(socket: &UnixDatagram) -> String {
        let mut buffer = [0; 2048];
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..length].to_vec()).unwrap()
    }

    #[test]
    fn an_unchanged_status_is_sent_once() {
        let (socket, notifier) = mock_systemd(None);
        notifier.status("ready; leader n1");
        notifier.status("ready; leader n1");
        notifier.status("not ready: a\nb");
        notifier.stopping();
        notifier.status("ready; leader n1");
        notifier.failed("the disk is full");
        let messages: Vec<String> = (0..4).map(|_| receive(&socket)).collect();
        assert_eq!(
            messages,
            [
                "STATUS=ready; leader n1",
                "STATUS=not ready: a b",
                "STOPPING=1\nSTATUS=stopping",
                "STATUS=failed: the disk is full"
            ]
        );
    }

    #[test]
    fn undelivered_notifications_are_retried() {
        let (socket, notifier) = mock_systemd(None);
        let sender = Arc::clone(notifier.0.as_ref().unwrap());
        let queued = (0..100_000).take_while(|_| sender.send("WATCHDOG=1")).count();
        notifier.ready();
        notifier.status("ready; leader n1");
        for _ in 0..queued {
            assert_eq!(receive(&socket), "WATCHDOG=1");
        }
        sender.send_pending();
        sender.send_pending();
        sender.send("END");
        let messages = [(); 3].map(|()| receive(&socket));
        assert_eq!(messages, ["READY=1", "STATUS=ready; leader n1", "END"]);
    }

    #[tokio::test]
    async fn a_configured_watchdog_gets_keepalives() {
        let (socket, notifier) = mock_systemd(Some(Duration::from_millis(30)));
        let keepalive = tokio::spawn(notifier.keep_alive());
        let messages = tokio::task::spawn_blocking(move || [receive(&socket), receive(&socket)]);
        assert_eq!(messages.await.unwrap(), ["WATCHDOG=1", "WATCHDOG=1"]);
        keepalive.abort();
        SystemdNotifier::default().keep_alive().await;
    }

    #[test]
    fn notifying_without_a_listener_is_harmless() {
        let notifier = SystemdNotifier::with_socket(OsStr::new("/nowhere/at/all"), None).unwrap();
        notifier.ready();
        notifier.status("ready");
        assert!(SystemdNotifier::with_socket(OsStr::new(&"x".repeat(200)), None).is_err());
    }
}
