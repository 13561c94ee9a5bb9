//! What a node needs of the machine that it runs on: clocks, the service manager, the log.

pub(crate) mod background;
pub mod ticker;
pub mod clock;
pub(crate) mod drain;
pub(crate) mod fair_queue;
pub(crate) mod shutdown;
pub(crate) mod keyed_lock;
pub mod log_output;
pub(crate) mod log_throttle;
pub mod systemd_notify;
pub(crate) mod running_time;
pub mod trace_spans;
pub(crate) mod fair_semaphore;
pub mod usage;
