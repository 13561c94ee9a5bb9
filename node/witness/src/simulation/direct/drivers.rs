//! Runs the honest servers' drivers, and carries their calls.

use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::ClientCommand;
use rand::RngExt as _;

use super::adversary::Effect;
use crate::direct::Driver;
use crate::messages::advance::{AdvanceReply, AdvanceRequest};
use crate::simulation::Run;

const CALL_TIMEOUT_MILLIS: u64 = 2_000;
const OWN_DRIVER_DELAY_MILLIS: u64 = 5_000;

pub(super) struct RunningDriver {
    driver: Driver,
    /// Distinguishes this driver's calls from those of earlier drivers for the same mail.
    id: u64,
    wakeup_at: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Call {
    driver_id: u64,
    server: usize,
    exchange: ExchangeId,
    member: usize,
}

pub(super) enum Event {
    /// Without a request, the server drives a mail for which it has signed.
    Start {
        server: usize,
        exchange: ExchangeId,
        request: Option<ClientCommand>,
    },
    Wake {
        server: usize,
        exchange: ExchangeId,
    },
    Request {
        call: Call,
        request: Box<AdvanceRequest>,
        reply_at: u64,
    },
    Reply {
        call: Call,
        reply: Option<Box<AdvanceReply>>,
    },
    Attack(ExchangeId),
}

impl Run<'_> {
    pub(super) fn schedule(&mut self, time: u64, event: Event) {
        self.direct.event_count += 1;
        self.direct.events.insert((time, self.direct.event_count), event);
    }

    /// A server admits a client's request, which the log will not answer.
    pub(in crate::simulation) fn admit(
        &mut self,
        server: usize,
        exchange: ExchangeId,
        request: ClientCommand,
    ) {
        let delay = Driver::start_delay(&request, self.members[server].now(self.clock).clock);
        self.schedule(
            self.clock + delay.as_millis() as u64,
            Event::Start { server, exchange, request: Some(request) },
        );
    }

    pub(super) fn schedule_own_driver(&mut self, server: usize, exchange: ExchangeId) {
        if self.direct.has_own_drivers {
            self.schedule(
                self.clock + OWN_DRIVER_DELAY_MILLIS,
                Event::Start { server, exchange, request: None },
            );
        }
    }

    /// A restart ends a server's drivers, and may lose its unsynced tokens.
    pub(in crate::simulation) fn restart_drivers(&mut self, server: usize) {
        self.direct.drivers.retain(|(host, _), _| *host != server);
        self.direct.settled_at.retain(|(_, member), _| *member != server);
        for exchange in self.members[server].storage.disk(|disk| disk.mails_to_drive.clone()) {
            self.schedule_own_driver(server, exchange);
        }
    }

    /// Drops all drivers and calls, and what the run has measured of earlier requests.
    pub(in crate::simulation) fn stop_drivers(&mut self) {
        self.direct.events.clear();
        self.direct.drivers.clear();
        self.direct.settled_at.clear();
    }

    /// Plays the events of the next `millis`.
    pub(in crate::simulation) fn play_direct(&mut self, millis: u64) {
        let end = self.clock + millis;
        while let Some(entry) = self.direct.events.first_entry().filter(|entry| entry.key().0 <= end) {
            let ((time, _), event) = entry.remove_entry();
            self.clock = self.clock.max(time);
            self.handle(event);
        }
        self.clock = end;
    }

    /// When the last honest member got the mail's proof.
    pub(in crate::simulation) fn settled_at(&self, exchange: &ExchangeId) -> Option<u64> {
        let times =
            self.honest().into_iter().map(|member| self.direct.settled_at.get(&(*exchange, member)).copied());
        times.collect::<Option<Vec<u64>>>()?.into_iter().max()
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Start { server, exchange, request } => self.start_driver(server, exchange, request),
            Event::Wake { server, exchange } => self.poll_driver(server, exchange),
            Event::Request { call, request, reply_at } => {
                let reply = if self.is_byzantine(call.member) {
                    self.false_reply(call.member, &request)
                } else {
                    self.serve(call, &request)
                };
                let time = if reply.is_some() { reply_at } else { self.clock + CALL_TIMEOUT_MILLIS };
                self.schedule(time, Event::Reply { call, reply: reply.map(Box::new) });
            }
            Event::Reply { call, reply } => self.return_reply(call, reply.as_deref()),
            Event::Attack(exchange) => {
                if self.settled_at(&exchange).is_none() {
                    let delay = self.attack(exchange);
                    self.schedule(self.clock + delay, Event::Attack(exchange));
                }
            }
        }
    }

    fn start_driver(&mut self, server: usize, exchange: ExchangeId, request: Option<ClientCommand>) {
        let member = &self.members[server];
        if request.is_none() && !member.storage.disk(|disk| disk.mails_to_drive.contains(&exchange)) {
            return;
        }
        let running_driver = self.direct.drivers.entry((server, exchange)).or_insert_with(|| RunningDriver {
            driver: Driver::new(&member.rebuilder.member, exchange, member.now(self.clock).instant),
            id: self.direct.event_count,
            wakeup_at: 0,
        });
        request.into_iter().for_each(|request| running_driver.driver.add_request(request));
        self.poll_driver(server, exchange);
    }

    fn poll_driver(&mut self, server: usize, exchange: ExchangeId) {
        let (member, key) = (&self.members[server], (server, exchange));
        let Some(RunningDriver { driver, id, wakeup_at }) = self.direct.drivers.get_mut(&key) else { return };
        let now = member.now(self.clock);
        if driver.is_finished(now.instant) {
            if driver.outcome().is_some() {
                member.storage.disk(|disk| disk.mails_to_drive.remove(&exchange));
            }
            self.direct.drivers.remove(&key);
            return;
        }
        let (calls, driver_id) = (driver.calls(&member.rebuilder, now).unwrap(), *id);
        let next_wakeup = (driver.next_wakeup() - member.now(0).instant).as_millis() as u64;
        if std::mem::replace(wakeup_at, next_wakeup) != next_wakeup {
            self.schedule(next_wakeup, Event::Wake { server, exchange });
        }
        for (member, request) in calls {
            let call = Call { driver_id, server, exchange, member: member.into() };
            let latency = self.random.random_range(self.direct.latency.clone());
            let arrival = self.clock + self.random.random_range(0..=latency);
            self.schedule(
                arrival,
                Event::Request { call, request: Box::new(request), reply_at: self.clock + latency },
            );
        }
    }

    fn serve(&mut self, call: Call, request: &AdvanceRequest) -> Option<AdvanceReply> {
        let count_revocations =
            |run: &Self| run.members[call.member].storage.disk(|disk| disk.epoch.synced_revocations.len());
        let revocation_count = count_revocations(self);
        let reply = self.call(call.server, call.member, request).expect("an honest driver's call is valid");
        self.direct.report.count(Effect::RevocationSpread, count_revocations(self) > revocation_count);
        reply
    }

    fn return_reply(
        &mut self,
        Call { driver_id, server, exchange, member }: Call,
        reply: Option<&AdvanceReply>,
    ) {
        let (host, is_byzantine) = (&self.members[server], self.is_byzantine(member));
        let running_driver = self.direct.drivers.get_mut(&(server, exchange));
        let Some(RunningDriver { driver, .. }) = running_driver.filter(|running| running.id == driver_id)
        else {
            return;
        };
        let now = host.now(self.clock);
        match reply.map(|reply| AdvanceReply::parse(&reply.to_bytes()).unwrap()) {
            Some(reply) => {
                let result = driver.on_reply(&host.rebuilder, member as u16, reply, now);
                assert!(result.is_ok() || is_byzantine, "an honest member's reply is invalid: {result:?}");
                self.direct.report.count(Effect::ReplyRejected, result.is_err());
            }
            None => driver.on_failure(member as u16, now.instant),
        }
        self.poll_driver(server, exchange);
    }
}
