//! This node's clock.

use std::time::SystemTime;

use fairpost_proto::ids::Timestamp;

/// The system time, clamped to the years 1970 to 9999.
pub fn now() -> Timestamp {
    Timestamp::from_system_time(SystemTime::now())
}
