//! Collects the signatures on the next epoch's view (its configuration) and start time.

use std::time::Duration;

use fairpost_api::v1::{EndEpochRequest, EndEpochResponse};
use fairpost_node::reconfiguration::next_config_signatures::{self, ConfigSignature};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::key_ceremony::NewShares;
use fairpost_proto::threshold_signing::{SignatureShare, combine};
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use futures::future::join_all;
use tonic::Status;

use super::apply::{ApplyOptions, Error};
use super::server_connections::{ServerConnection, failure_text, request_with_timeout};
use super::signing_request::{self, adopt_signed_request};

/// How much later than the others a slow server may get its new share.
const MAX_START_SPREAD_MILLIS: u64 = 30_000;

/// Asks the current servers to end their epoch. Returns the next configuration, as signed by a quorum.
pub(super) async fn end_epoch(
    options: &ApplyOptions<'_>,
    servers: &[ServerConnection],
    request: EndEpochRequest,
) -> Result<ClusterSignedConfig, Error> {
    let quorum_size = options.trust.view().quorum().q();
    let mut indexed_servers: Vec<(u16, &ServerConnection)> = (0..).zip(servers).collect();
    let mut responses = request_signatures(options, &mut indexed_servers, request.clone()).await;
    if let Some(signed_config) = next_config_signatures::agreed(options.trust, &responses.signatures)? {
        return Ok(signed_config);
    }
    // One server may have signed a start long ago, and the others have decided mails since. So propose a fresh start.
    let request =
        EndEpochRequest { from_millis: signing_request::proposed_start(options).millis(), ..request };
    responses = request_signatures(options, &mut indexed_servers, request).await;
    if let Some(signed_config) = next_config_signatures::agreed(options.trust, &responses.signatures)? {
        return Ok(signed_config);
    }
    let requirement = format!("{quorum_size} current servers must sign the new configuration");
    Err(Error::Blocked([vec![requirement], responses.problems].concat().join("; ")))
}

/// The servers' responses to a request to end their epoch.
#[derive(Default)]
struct SigningResponses {
    signatures: Vec<ConfigSignature>,
    problems: Vec<String>,
}

/// Sends the request to end the epoch to these servers. A response has the request that its server has signed
/// (`asked`). The remaining servers get the first one that [`adopt_signed_request`] accepts, so that they converge even
/// if two operators do this concurrently.
async fn request_signatures<'s>(
    options: &ApplyOptions<'_>,
    servers: &mut [(u16, &'s ServerConnection)],
    request: EndEpochRequest,
) -> SigningResponses {
    let mut responses = SigningResponses::default();
    let proposed_start = request.from_millis;
    let record_response = |(member, server): (u16, &'s ServerConnection),
                           response: Result<EndEpochResponse, Status>| {
        let response = match response {
            Ok(response) => response,
            Err(status) => {
                responses.problems.push(format!("{} {}", server.name, failure_text(&status)));
                return None;
            }
        };
        match ConfigSignature::read(options.trust.view(), member, &response) {
            Ok(signature) => responses.signatures.push(signature),
            Err(error) => {
                responses.problems.push(format!("{} says {error}", server.name));
                return None;
            }
        }
        response.asked
    };
    let adopt_request =
        |signed_request| adopt_signed_request(options.trust, options.change, signed_request, proposed_start);
    let call = |(_, server): (u16, &'s ServerConnection), request| {
        let mut client = server.epochs_client.clone();
        async move { client.end_epoch(request_with_timeout(request)).await.map(tonic::Response::into_inner) }
    };
    one_then_all(servers, request, call, record_response, adopt_request).await;
    responses
}

/// Calls the servers in turn until `adopt_request` accepts the request that one has signed, and then sends that to the
/// rest at once. Moves that server to the front, so that a retry's proposed start time does not pass while a hanging
/// server is awaited.
async fn one_then_all<S: Copy, R: Clone, F: Future>(
    servers: &mut [S],
    request: R,
    call: impl Fn(S, R) -> F,
    mut record_response: impl FnMut(S, F::Output) -> Option<R>,
    adopt_request: impl Fn(R) -> Option<R>,
) {
    for index in 0..servers.len() {
        let Some((first, rest)) = servers.get(index..).and_then(<[S]>::split_first) else { return };
        let response = call(*first, request.clone()).await;
        if let Some(request) = record_response(*first, response).and_then(&adopt_request) {
            let calls: Vec<F> = rest.iter().map(|server| call(*server, request.clone())).collect();
            for (response, server) in join_all(calls).await.into_iter().zip(rest) {
                record_response(*server, response);
            }
            return servers.rotate_left(index);
        }
    }
}

/// After a loss of quorum: has the next epoch's servers sign their own view, and agree on its start time. Returns once
/// that has passed, because a mail that is sealed earlier never gets a verdict.
pub(super) async fn recover(
    options: &ApplyOptions<'_>,
    servers: &[ServerConnection],
    shares: &NewShares,
    report_progress: &mut impl FnMut(&str),
) -> Result<ClusterSignedConfig, Error> {
    let (trust, start_times) = sign_recovery_view(options, servers, shares, 0).await?;
    let start_times = start_times.into_iter().flatten().collect();
    let faults = trust.view().quorum().f();
    let skew = options.trust.view().parameters().skew.millis();
    let mut signed_config = ClusterSignedConfig::new(trust, options.change.to_bytes())?;
    let (common_start_millis, max_excess_over_honest_start) =
        common_start(start_times, faults, skew).unwrap_or((signed_config.starts_at.millis(), 0));
    signed_config.starts_at = Timestamp::from_millis(common_start_millis).unwrap_or(signed_config.starts_at);
    // Sleep for a duration, not until the start, because this machine's clock may be wrong. The extra second covers the
    // rounding of creation times.
    tokio::time::sleep(Duration::from_millis(3 * skew + max_excess_over_honest_start + 1000)).await;
    // Send the common start only now, because a server accepts none that is far ahead of its clock.
    let (_, start_times) = sign_recovery_view(options, servers, shares, common_start_millis).await?;
    for (server, start) in servers.iter().zip(&start_times) {
        if let Some(warning) = start_mismatch_warning(&server.name, *start, common_start_millis) {
            report_progress(&warning);
        }
    }
    Ok(signed_config)
}

/// A warning about a server whose `start` time for the recovered epoch is not the common one.
fn start_mismatch_warning(name: &str, start: Option<u64>, common_start_millis: u64) -> Option<String> {
    // A key refresh does not help here, because it would keep the later start as the server's boundary.
    if let Some(later) = start.filter(|start| *start > common_start_millis).and_then(Timestamp::from_millis) {
        return Some(format!(
            "warning: {name} did not confirm the start, and votes only on mails sealed after {later}: correct its \
             clock, and wait until then or replace it with `fairpostctl member replace`"
        ));
    }
    (start != Some(common_start_millis)).then(|| {
        format!(
            "warning: {name} did not confirm the start, so a mail sealed around that time may stay without a verdict \
             or a proof: run `fairpostctl key refresh` once all servers are up"
        )
    })
}

/// The latest of the reported epoch start times that can be an honest server's, and by how much it may exceed all
/// honest ones. All times are in milliseconds.
fn common_start(mut start_times: Vec<u64>, faults: usize, skew: u64) -> Option<(u64, u64)> {
    start_times.sort_unstable();
    let honest_start = *start_times.iter().nth_back(faults)?;
    let latest = start_times
        .into_iter()
        .rfind(|start| start.saturating_sub(honest_start) <= skew + MAX_START_SPREAD_MILLIS)?;
    Some((latest, latest - honest_start))
}

/// Asks the next epoch's servers for their signatures, and to start no earlier than `from_millis`. Returns the extended
/// trust file, and each server's start.
async fn sign_recovery_view(
    options: &ApplyOptions<'_>,
    servers: &[ServerConnection],
    shares: &NewShares,
    from_millis: u64,
) -> Result<(Trust, Vec<Option<u64>>), Error> {
    let change = options.change.change();
    let commitment = shares.commitment();
    let view = change.view_after_loss(options.trust, commitment.clone())?;
    let request =
        EndEpochRequest { new_shares: shares.to_bytes(), from_millis, ..EndEpochRequest::default() };
    let calls = (0..).zip(servers).map(|(member, server): (u16, _)| {
        let (mut client, request, view) =
            (server.epochs_client.clone(), request_with_timeout(request.clone()), &view);
        async move {
            let response = client.end_epoch(request).await;
            let response =
                response.map_err(|status| format!("{} {}", server.name, failure_text(&status)))?.into_inner();
            let share = SignatureShare::parse(&response.share).map_err(|error| error.to_string());
            let share = share.and_then(|share| {
                let verified = commitment.share_key(member).verify(&view.message(), &share);
                verified.map(|()| (member, share)).map_err(|error| error.to_string())
            });
            let start = response.asked.map(|signed_request| signed_request.from_millis);
            share.map(|share| (share, start)).map_err(|problem| format!("{} says {problem}", server.name))
        }
    });
    let mut signature_shares = Vec::new();
    let mut start_times = Vec::new();
    let mut problems = Vec::new();
    for response in join_all(calls).await {
        start_times.push(response.as_ref().ok().and_then(|(_, start)| *start));
        match response {
            Ok((share, _)) => signature_shares.push(share),
            Err(problem) => problems.push(problem),
        }
    }
    let quorum_size = change.next().quorum().q();
    if signature_shares.len() < quorum_size {
        problems.insert(
            0,
            format!("{quorum_size} servers of the next epoch are required to sign the new configuration"),
        );
        return Err(Error::Blocked(problems.join("; ")));
    }
    let mut trust = options.trust.clone();
    trust.extend(view.clone(), combine(quorum_size, &signature_shares)?)?;
    Ok((trust, start_times))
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
        assert!(start_mismatch_warning("n1", Some(8), 7).unwrap().contains("member replace"));
        for start in [Some(6), None] {
            let warning = start_mismatch_warning("n1", start, 7).unwrap();
            assert!(warning.starts_with("warning: n1 did not") && warning.contains("key refresh"));
        }
        assert_eq!(start_mismatch_warning("n1", Some(7), 7), None);
    }

    #[test]
    fn one_false_start_delays_no_recovery() {
        for false_start in [0, u64::MAX] {
            assert_eq!(common_start(vec![7000, false_start, 5000, 6000], 1, 1000).unwrap().0, 7000);
        }
    }
}
