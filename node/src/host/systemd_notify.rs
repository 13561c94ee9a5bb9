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
//!   received them (test `what_was_not_taken_is_told_again`).
//! - A status is one line, and is sent only when it changes (test `a_status_is_told_once`).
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

/// The maximum length of a status, in characters.
const SHOWN: usize = 500;
/// How many keep-alives are sent per watchdog interval.
const SIGNS: u32 = 3;
/// The retry interval for undelivered notifications, if there is no watchdog.
const AGAIN: Duration = Duration::from_secs(1);

/// Sends notifications to the service manager, if there is one.
#[derive(Clone, Default)]
pub struct SystemdNotifier(Option<Arc<NotifySocket>>);

struct NotifySocket {
    socket: UnixDatagram,
    manager: SocketAddr,
    watchdog: Option<Duration>,
    told: Mutex<PendingNotifications>,
}

/// The notifications that the service manager has not received yet.
#[derive(Default)]
struct PendingNotifications {
    owes_ready: bool,
    owes_status: bool,
    status: String,
    stopping: bool,
}

impl SystemdNotifier {
    /// Uses the socket and the watchdog interval from the environment.
    pub fn from_environment() -> Self {
        let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
            return Self::default();
        };
        let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
        let ours = number("WATCHDOG_PID").is_none_or(|id| id == u64::from(std::process::id()));
        let watchdog = number("WATCHDOG_USEC").filter(|micros| ours && *micros > 0);
        match Self::at(&socket, watchdog.map(Duration::from_micros)) {
            Ok(manager) => manager,
            Err(error) => {
                let socket = socket.display();
                warn!(%socket, %error, "cannot notify systemd: NOTIFY_SOCKET is not a valid socket address");
                Self::default()
            }
        }
    }

    /// Uses this socket and watchdog interval.
    fn at(socket: &OsStr, watchdog: Option<Duration>) -> std::io::Result<Self> {
        let manager = address(socket)?;
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        Ok(Self(Some(Arc::new(NotifySocket { socket, manager, watchdog, told: Mutex::default() }))))
    }

    /// Reports that the node is serving, even if only the key ceremony or evidence.
    pub fn ready(&self) {
        let Some(line) = &self.0 else { return };
        line.told.lock().owes_ready = true;
        line.settle();
    }

    pub fn status(&self, status: &str) {
        let Some(line) = &self.0 else { return };
        let status = one_line(status);
        let mut told = line.told.lock();
        if told.status != status {
            (told.status, told.owes_status) = (status, true);
        }
        drop(told);
        line.settle();
    }

    pub fn stopping(&self) {
        let Some(line) = &self.0 else { return };
        line.told.lock().stopping = true;
        line.tell("STOPPING=1\nSTATUS=stopping");
    }

    pub fn failed(&self, error: &str) {
        if let Some(line) = &self.0 {
            line.tell(&format!("STATUS=failed: {}", one_line(error)));
        }
    }

    /// While polled, feeds the watchdog if there is one, and retries undelivered notifications.
    pub async fn keep_alive(self) {
        let Some(line) = self.0 else { return };
        let every = line.watchdog.map_or(AGAIN, |every| (every / SIGNS).max(Duration::from_millis(1)));
        let mut turns = tokio::time::interval(every);
        loop {
            turns.tick().await;
            line.settle();
            if line.watchdog.is_some() {
                line.tell("WATCHDOG=1");
            }
        }
    }
}

impl NotifySocket {
    /// Sends the pending notifications.
    fn settle(&self) {
        let mut told = self.told.lock();
        if told.stopping {
            return;
        }
        if told.owes_ready {
            told.owes_ready = !self.tell("READY=1");
        }
        if told.owes_status {
            told.owes_status = !self.tell(&format!("STATUS={}", told.status));
        }
    }

    /// Sends a message, and returns whether that succeeded.
    fn tell(&self, message: &str) -> bool {
        self.socket.send_to_addr(message.as_bytes(), &self.manager).is_ok()
    }
}

fn address(socket: &OsStr) -> std::io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(Path::new(socket))
}

fn one_line(text: &str) -> String {
    text.chars().take(SHOWN).map(|char| if char.is_control() { ' ' } else { char }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A service manager, and what it is told next.
    fn manager(watchdog: Option<Duration>) -> (UnixDatagram, SystemdNotifier) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let listening = UnixDatagram::bind(&path).unwrap();
        listening.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let manager = SystemdNotifier::at(path.as_os_str(), watchdog).unwrap();
        // Without its folder nobody could tell anything.
        std::mem::forget(folder);
        (listening, manager)
    }

    fn told(listening: &UnixDatagram) -> String {
        let mut buffer = [0; 2048];
        let length = listening.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..length].to_vec()).unwrap()
    }

    #[test]
    fn a_status_is_told_once() {
        let (listening, manager) = manager(None);
        manager.status("ready; leader n1");
        manager.status("ready; leader n1");
        manager.status("not ready: a\nb");
        manager.stopping();
        manager.status("ready; leader n1");
        manager.failed("the disk is full");
        let all: Vec<String> = (0..4).map(|_| told(&listening)).collect();
        assert_eq!(
            all,
            [
                "STATUS=ready; leader n1",
                "STATUS=not ready: a b",
                "STOPPING=1\nSTATUS=stopping",
                "STATUS=failed: the disk is full"
            ]
        );
    }

    #[test]
    fn what_was_not_taken_is_told_again() {
        let (listening, manager) = manager(None);
        let line = Arc::clone(manager.0.as_ref().unwrap());
        let taken = (0..100_000).take_while(|_| line.tell("WATCHDOG=1")).count();
        manager.ready();
        manager.status("ready; leader n1");
        for _ in 0..taken {
            assert_eq!(told(&listening), "WATCHDOG=1");
        }
        line.settle();
        line.settle();
        line.tell("END");
        let all = [(); 3].map(|()| told(&listening));
        assert_eq!(all, ["READY=1", "STATUS=ready; leader n1", "END"]);
    }

    #[tokio::test]
    async fn signs_of_life_are_given_where_they_are_wanted() {
        let (listening, wanted) = manager(Some(Duration::from_millis(30)));
        let alive = tokio::spawn(wanted.keep_alive());
        let asked = tokio::task::spawn_blocking(move || [told(&listening), told(&listening)]);
        assert_eq!(asked.await.unwrap(), ["WATCHDOG=1", "WATCHDOG=1"]);
        alive.abort();
        SystemdNotifier::default().keep_alive().await;
    }

    #[test]
    fn nobody_that_listens_is_no_trouble() {
        let manager = SystemdNotifier::at(OsStr::new("/nowhere/at/all"), None).unwrap();
        manager.ready();
        manager.status("ready");
        assert!(SystemdNotifier::at(OsStr::new(&"x".repeat(200)), None).is_err());
    }
}
