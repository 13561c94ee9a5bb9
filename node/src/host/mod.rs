//! What a node needs of the machine that it runs on: clocks, the service manager, the log.

pub(crate) mod background;
pub mod beat;
pub mod clock;
pub(crate) mod drain;
pub(crate) mod fair;
pub(crate) mod halt;
pub(crate) mod keyed_lock;
pub mod log_output;
pub(crate) mod log_throttle;
pub mod notify;
pub(crate) mod running_time;
pub mod spans;
pub(crate) mod turns;
pub mod usage;
