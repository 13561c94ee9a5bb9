//! Collects the signatures on the next epoch's view (its configuration) and start time.

use std::time::Duration;

use ed25519_dalek::SigningKey;
use fairpost_api::v1::{EndEpochRequest, EndEpochResponse};
use fairpost_node::reconfiguration::epoch_files::ClusterSignedConfig;
use fairpost_node::reconfiguration::next_config_signatures::{self, ConfigSignature};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::key_ceremony::NewShares;
use fairpost_proto::threshold_signing::{SignatureShare, combine};
use fairpost_proto::trust::Trust;
use futures::future::join_all;
use tonic::{Code, Status};

use super::apply::{ApplyOptions, Error};
use super::server_connections::{ServerConnection, timed, why};
use super::signing_request::{self, adopt};

/// How much later than the others a slow server may get its new share.
const SPREAD_MILLIS: u64 = 30_000;

/// Asks the current servers to end their epoch. Returns the next configuration, as signed by a quorum.
pub(super) async fn end(
    plan: &ApplyOptions<'_>,
    servers: &[ServerConnection],
    request: EndEpochRequest,
    key: &SigningKey,
) -> Result<ClusterSignedConfig, Error> {
    let needed = plan.trust.view().quorum().q();
    let mut all: Vec<(u16, &ServerConnection)> = (0..).zip(servers).collect();
    let mut said = ask(plan, &mut all, request.clone()).await;
    if let Some(begun) = next_config_signatures::agreed(plan.trust, &said.words)? {
        return Ok(begun);
    }
    // Somebody has signed long ago, and the others have decided more since.
    if plan.change.change().next().draft().parameters.feature_level >= FeatureLevel::FOURTH.get() {
        let from = signing_request::own_start(plan);
        said = ask(plan, &mut all, EndEpochRequest { from_millis: from.millis(), ..request }).await;
        if let Some(begun) = next_config_signatures::agreed(plan.trust, &said.words)? {
            return Ok(begun);
        }
    } else if said.refuse.len() >= needed {
        // Below level 4 it signs no other start, so they have to be enough without it.
        said = ask(plan, &mut said.refuse, signing_request::renewed(plan, &request, key)?).await;
        if let Some(begun) = next_config_signatures::agreed(plan.trust, &said.words)? {
            return Ok(begun);
        }
    }
    let needed = format!("{needed} current servers must sign the new configuration");
    Err(Error::Waiting([vec![needed], said.problems].concat().join("; ")))
}

/// The servers' responses to a request to end their epoch.
#[derive(Default)]
struct SigningResponses<'s> {
    words: Vec<ConfigSignature>,
    /// Those that have signed nothing, and don't sign this.
    refuse: Vec<(u16, &'s ServerConnection)>,
    problems: Vec<String>,
}

/// Sends the request to end the epoch to these servers. The others are asked for what the first responder has
/// [credibly](adopt) signed, so that they converge even if two operators do this concurrently.
async fn ask<'s>(
    plan: &ApplyOptions<'_>,
    servers: &mut [(u16, &'s ServerConnection)],
    request: EndEpochRequest,
) -> SigningResponses<'s> {
    let (mut said, own_start) = (SigningResponses::default(), request.from_millis);
    let take = |(member, server): (u16, &'s ServerConnection), answer: Result<EndEpochResponse, Status>| {
        let answer = match answer {
            Ok(answer) => answer,
            Err(status) => {
                if status.code() == Code::FailedPrecondition {
                    said.refuse.push((member, server));
                }
                said.problems.push(format!("{} {}", server.name, why(&status)));
                return None;
            }
        };
        match ConfigSignature::read(plan.trust.view(), member, &answer) {
            Ok(word) => said.words.push(word),
            Err(error) => {
                said.problems.push(format!("{} says {error}", server.name));
                return None;
            }
        }
        answer.asked
    };
    let adopted = |asked| adopt(plan.trust, plan.change, asked, own_start);
    let call = |(_, server): (u16, &'s ServerConnection), request| {
        let mut client = server.epochs.clone();
        async move { client.end_epoch(timed(request)).await.map(tonic::Response::into_inner) }
    };
    one_then_all(servers, request, call, take, adopted).await;
    said
}

/// Calls the servers in turn until one's answer is `adopted` as the request, and then the rest at once. That server
/// comes first afterwards: a second start would be stale again after waiting for one that hangs.
async fn one_then_all<S: Copy, R: Clone, F: Future>(
    servers: &mut [S],
    request: R,
    call: impl Fn(S, R) -> F,
    mut take: impl FnMut(S, F::Output) -> Option<R>,
    adopted: impl Fn(R) -> Option<R>,
) {
    for place in 0..servers.len() {
        let Some((first, rest)) = servers.get(place..).and_then(<[S]>::split_first) else { return };
        let answer = call(*first, request.clone()).await;
        if let Some(request) = take(*first, answer).and_then(&adopted) {
            let calls: Vec<F> = rest.iter().map(|server| call(*server, request.clone())).collect();
            for (answer, server) in join_all(calls).await.into_iter().zip(rest) {
                take(*server, answer);
            }
            return servers.rotate_left(place);
        }
    }
}

/// After a loss of quorum: has the next epoch's servers sign their own view, and take the same start. Returns once that
/// has passed, because a mail that is sealed earlier never gets a verdict.
pub(super) async fn recover(
    plan: &ApplyOptions<'_>,
    servers: &[ServerConnection],
    shares: &NewShares,
    tell: &mut impl FnMut(&str),
) -> Result<ClusterSignedConfig, Error> {
    let (trust, starts) = found(plan, servers, shares, 0).await?;
    let starts = starts.into_iter().flatten().collect();
    let (faults, skew) = (trust.view().quorum().f(), plan.trust.view().parameters().skew.millis());
    let mut begun = ClusterSignedConfig::new(trust, plan.change.to_bytes())?;
    // Servers before version 0.4.0 report no start, and go by the change.
    let (from, beyond) = common_start(starts, faults, skew).unwrap_or((begun.from.millis(), 0));
    begun.from = Timestamp::from_millis(from).unwrap_or(begun.from);
    // This machine's clock may be wrong. Creation times are rounded down to a second.
    tokio::time::sleep(Duration::from_millis(3 * skew + beyond + 1000)).await;
    // Only now, because a server takes no start that is far ahead of its clock.
    let (_, starts) = found(plan, servers, shares, from).await?;
    for (server, start) in servers.iter().zip(&starts).filter(|_| starts.iter().any(Option::is_some)) {
        if let Some(warning) = unaligned(&server.name, *start, from) {
            tell(&warning);
        }
    }
    Ok(begun)
}

/// A warning about a server whose `start` is not the common one, `from`.
fn unaligned(name: &str, start: Option<u64>, from: u64) -> Option<String> {
    // A key refresh would keep that start as the server's boundary.
    if let Some(later) = start.filter(|start| *start > from).and_then(Timestamp::from_millis) {
        return Some(format!(
            "warning: {name} did not confirm the start, and votes only on mails sealed after {later}: correct its \
             clock, and wait until then or replace it with `fairpostctl member replace`"
        ));
    }
    (start != Some(from)).then(|| {
        format!(
            "warning: {name} did not confirm the start, so a mail sealed around that time may stay without a verdict \
             or a proof: run `fairpostctl key refresh` once all servers are up"
        )
    })
}

/// The latest of these starts that can be an honest server's, and by how much it may exceed all honest ones.
fn common_start(mut starts: Vec<u64>, faults: usize, skew: u64) -> Option<(u64, u64)> {
    starts.sort_unstable();
    let honest = *starts.iter().nth_back(faults)?;
    let latest = starts.into_iter().rfind(|start| start.saturating_sub(honest) <= skew + SPREAD_MILLIS)?;
    Some((latest, latest - honest))
}

/// Asks the next epoch's servers for their signatures, and to start no earlier than `from_millis`. Returns the extended
/// trust file, and each server's start.
async fn found(
    plan: &ApplyOptions<'_>,
    servers: &[ServerConnection],
    shares: &NewShares,
    from_millis: u64,
) -> Result<(Trust, Vec<Option<u64>>), Error> {
    let (change, commitment) = (plan.change.change(), shares.commitment());
    let view = change.view_after_loss(plan.trust, commitment.clone())?;
    let request =
        EndEpochRequest { new_shares: shares.to_bytes(), from_millis, ..EndEpochRequest::default() };
    let asked = (0..).zip(servers).map(|(member, server): (u16, _)| {
        let (mut client, request, view) = (server.epochs.clone(), timed(request.clone()), &view);
        async move {
            let said = client.end_epoch(request).await;
            let said = said.map_err(|status| format!("{} {}", server.name, why(&status)))?.into_inner();
            let share = SignatureShare::parse(&said.share).map_err(|error| error.to_string());
            let share = share.and_then(|share| {
                let held = commitment.share_key(member).verify(&view.message(), &share);
                held.map(|()| (member, share)).map_err(|error| error.to_string())
            });
            let start = said.asked.map(|asked| asked.from_millis);
            share.map(|share| (share, start)).map_err(|problem| format!("{} says {problem}", server.name))
        }
    });
    let (mut given, mut starts, mut problems) = (Vec::new(), Vec::new(), Vec::new());
    for said in join_all(asked).await {
        starts.push(said.as_ref().ok().and_then(|(_, start)| *start));
        match said {
            Ok((share, _)) => given.push(share),
            Err(problem) => problems.push(problem),
        }
    }
    let needed = change.next().quorum().q();
    if given.len() < needed {
        problems.insert(
            0,
            format!("{needed} servers of the next epoch are required to sign the new configuration"),
        );
        return Err(Error::Waiting(problems.join("; ")));
    }
    let mut trust = plan.trust.clone();
    trust.extend(view.clone(), combine(needed, &given)?)?;
    Ok((trust, starts))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn responsive_servers_are_asked_first_next_time() {
        let (mut servers, calls) = (["hangs", "n2", "n3"], RefCell::new(Vec::new()));
        let call = |server, request: u8| {
            calls.borrow_mut().push((server, request));
            std::future::ready((server != "hangs").then_some(request + 1))
        };
        for request in [10, 20] {
            one_then_all(&mut servers, request, call, |_, answer| answer, Some).now_or_never().unwrap();
        }
        assert_eq!(
            calls.take(),
            [("hangs", 10), ("n2", 10), ("n3", 11), ("n2", 20), ("n3", 21), ("hangs", 21)]
        );
    }

    #[test]
    fn servers_with_another_start_are_named() {
        assert!(unaligned("n1", Some(8), 7).unwrap().contains("member replace"));
        for start in [Some(6), None] {
            let warning = unaligned("n1", start, 7).unwrap();
            assert!(warning.starts_with("warning: n1 did not") && warning.contains("key refresh"));
        }
        assert_eq!(unaligned("n1", Some(7), 7), None);
    }

    #[test]
    fn one_false_start_delays_no_recovery() {
        for lie in [0, u64::MAX] {
            assert_eq!(common_start(vec![7000, lie, 5000, 6000], 1, 1000).unwrap().0, 7000);
        }
    }
}
