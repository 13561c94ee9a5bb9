//! Process-level utilities: clocks, logging, queues, and systemd integration.

pub(crate) mod background_work;
pub mod clock;
pub(crate) mod conditions;
pub mod cores;
pub(crate) mod drain;
pub(crate) mod fair_queue;
pub(crate) mod fair_semaphore;
pub(crate) mod json;
pub(crate) mod keyed_lock;
pub mod log_output;
pub(crate) mod log_throttle;
pub(crate) mod pause_aware_timers;
pub mod proof_loss;
pub mod resource_usage;
pub(crate) mod shutdown;
pub(crate) mod stages;
pub(crate) mod staggered_start;
pub mod systemd_notify;
pub(crate) mod ticker;
pub mod trace_spans;
