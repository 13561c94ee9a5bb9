//! An open loop: receipts arrive at a fixed rate, however the cluster answers, and none is retried.

use std::collections::VecDeque;
use std::error::Error as _;
use std::time::{Duration, Instant};

use fairpost_proto::request::Method;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{MissedTickBehavior, interval};
use tonic::Code;

use super::{
    CompletedTestMail, Error, PreparedTestMail, ServerConnections, TestUsers, WorkQueue, explain, is_passing,
};

/// How often arrivals are sent, and how many at most: answers have to be read in between.
const TICK: Duration = Duration::from_millis(1);
const BURST: usize = 64;

enum Attempt<'a> {
    Answered(CompletedTestMail),
    /// The exchange is still unused.
    Shed(usize, &'a PreparedTestMail),
    Failed,
}

impl ServerConnections {
    /// Offers `rate` exchanges per second until the queue is stopped or empty. Returns the completed ones.
    pub(in crate::bench) async fn offer(
        &self,
        people: &TestUsers,
        work: &WorkQueue<'_>,
        rate: u32,
        proof: bool,
    ) -> Result<Vec<CompletedTestMail>, Error> {
        let (began, mut tick) = (Instant::now(), interval(TICK));
        tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let (mut under_way, mut all) = (FuturesUnordered::new(), Vec::new());
        // Most of an overload is shed, and preparing an exchange for each arrival would take minutes.
        let (mut unused, mut sent) = (VecDeque::new(), 0_usize);
        loop {
            tokio::select! {
                biased;
                Some(attempt) = under_way.next() => match attempt? {
                    Attempt::Answered(done) => all.push(done),
                    Attempt::Shed(place, exchange) => {
                        work.lost.borrow_mut().push((Instant::now(), true));
                        unused.push_back((place, exchange));
                    }
                    Attempt::Failed => work.lost.borrow_mut().push((Instant::now(), false)),
                },
                _ = tick.tick(), if !*work.stop.borrow() => {
                    let due = (began.elapsed().as_secs_f64() * f64::from(rate)) as usize;
                    for turn in (sent..due).take(BURST) {
                        let Some(next) = unused.pop_front().or_else(|| work.take()) else { break };
                        let arrived = began + Duration::from_secs_f64((turn + 1) as f64 / f64::from(rate));
                        under_way.push(self.attempt(people, work, next, (turn, arrived), proof));
                        sent += 1;
                    }
                }
                else => return Ok(all),
            }
        }
    }

    /// The latency counts from when the receipt was to arrive, also if this process sends it later.
    async fn attempt<'a>(
        &self,
        people: &TestUsers,
        work: &WorkQueue<'_>,
        (place, exchange): (usize, &'a PreparedTestMail),
        (mut turn, arrived): (usize, Instant),
        proof: bool,
    ) -> Result<Attempt<'a>, Error> {
        let (Some((sender, recipient)), Some(mut client)) =
            (people.pair(exchange.number), self.connection(turn))
        else {
            return Ok(Attempt::Failed);
        };
        let request =
            self.request(recipient, exchange, Method::Redeem, exchange.redeem_body, &exchange.nrr)?;
        let answer = match client.redeem(request).await {
            Ok(answer) => answer.into_inner(),
            Err(status) if status.code() == Code::ResourceExhausted => {
                return Ok(Attempt::Shed(place, exchange));
            }
            // With a source, the connection has failed.
            Err(status) if is_passing(&status) || status.source().is_some() => {
                return Ok(Attempt::Failed);
            }
            Err(status) => return Err(self.fault(turn, Method::Redeem, exchange, explain(&status))),
        };
        work.answered.set(Instant::now());
        let mut done = CompletedTestMail::new(place, arrived, self.token(turn, exchange, answer)?);
        if proof {
            self.prove(work, sender, exchange, &mut done, &mut turn).await?;
        }
        Ok(Attempt::Answered(done))
    }
}
