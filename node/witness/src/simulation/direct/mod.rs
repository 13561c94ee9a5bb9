//! Direct rounds in a [`Run`]: the production step and driver, with simulated time.
//!
//! The honest [`drivers`] get their replies within a second. The [`adversary`] needs no time for its own calls.
//! [`timing`] checks that mails end in time, and [`super::epochs`] runs all this across reconfigurations.

mod adversary;
mod drivers;
mod fuzzing;
mod member;
mod scenarios;
mod timing;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::threshold_signing::SignatureShare;

use self::adversary::MailKnowledge;
pub(super) use self::adversary::Milestone;
use self::drivers::{Event, RunningDriver};
pub(super) use self::timing::{BOUND_MILLIS, Report};
use crate::messages::advance::{AdvanceRequest, MailProgress};

pub(super) struct DirectState {
    /// By time, and then in the order of their creation.
    events: BTreeMap<(u64, u64), Event>,
    event_count: u64,
    /// By server and mail.
    drivers: BTreeMap<(usize, ExchangeId), RunningDriver>,
    /// How long an honest member takes to answer, in milliseconds.
    pub(super) latency: RangeInclusive<u64>,
    pub(super) crash_probability: f64,
    /// Whether members have a free slot to drive the mails for which they have signed.
    pub(super) has_own_drivers: bool,
    /// Each share is signed once, which saves time.
    shares: BTreeMap<(usize, ExchangeId, Verdict), SignatureShare>,
    /// When each member was first seen to have a mail's proof.
    settled_at: BTreeMap<(ExchangeId, usize), u64>,
    knowledge: BTreeMap<ExchangeId, MailKnowledge>,
    pub(super) report: Report,
}

impl Default for DirectState {
    fn default() -> Self {
        Self {
            events: BTreeMap::new(),
            event_count: 0,
            drivers: BTreeMap::new(),
            latency: 2..=50,
            crash_probability: 0.0,
            has_own_drivers: false,
            shares: BTreeMap::new(),
            settled_at: BTreeMap::new(),
            knowledge: BTreeMap::new(),
            report: Report::default(),
        }
    }
}

fn request(exchange: ExchangeId, evidence: Vec<ClientCommand>) -> AdvanceRequest {
    AdvanceRequest {
        exchange,
        progress: MailProgress { evidence, ..MailProgress::default() },
        is_quorum_ready: true,
    }
}
