//! Chooses the request that the current servers are asked to sign.
//!
//! A change leaves parts of the next view open, and servers that sign different views make no quorum. So a request is
//! stored next to the change file before it is sent, and every later run asks for the same view, or for one that a
//! server has signed at an operator's request.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::{fs, io};

use ed25519_dalek::SigningKey;
use fairpost_api::v1::EndEpochRequest;
use fairpost_common::atomic_file;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::{self, ApprovedChange};
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::key_ceremony::NewShares;
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view::next_start;
use prost::Message as _;

use super::apply::{ApplyOptions, Error};
use super::signers::{Signers, SigningState};

/// The view that `request` leads to, if its new shares belong to this change.
pub(super) fn view_of(trust: &Trust, change: &ApprovedChange, request: &EndEpochRequest) -> Option<View> {
    let shares = NewShares::parse(&request.new_shares).ok()?;
    shares.check(change.change(), trust).ok()?;
    let root = Digest::from_slice(&request.log_root)?;
    change.change().view(trust, shares.commitment().clone(), request.log_size, root).ok()
}

/// The start time to propose for the next epoch.
pub(super) fn proposed_start(options: &ApplyOptions<'_>) -> Timestamp {
    next_start(fairpost::now(), options.trust.view().parameters().skew)
}

/// The request for this change that most servers have signed, with its view. A request is credible if more than `f`
/// servers report it, or an operator has signed its view.
pub(super) fn most_signed_request(
    options: &ApplyOptions<'_>,
    signers: &Signers,
) -> Option<(EndEpochRequest, Digest)> {
    let requests = || signers.members.iter().filter_map(|signer| signer.signed_request.as_ref());
    let credible = requests().filter_map(|request| {
        let view = view_of(options.trust, options.change, request)?.digest();
        if requests().filter(|other| *other == request).count() > options.trust.view().quorum().f() {
            return Some((request.clone(), view));
        }
        Some((
            adopt_signed_request(
                options.trust,
                options.change,
                request.clone(),
                proposed_start(options).millis(),
            )?,
            view,
        ))
    });
    credible.max_by_key(|(_, view)| signers.count(&SigningState::Signed(*view)))
}

/// Turns a request that a single server reports into one for the other servers, if an operator has signed its view.
/// A server can move its start, so the result uses `proposed_start_millis`.
pub fn adopt_signed_request(
    trust: &Trust,
    change: &ApprovedChange,
    request: EndEpochRequest,
    proposed_start_millis: u64,
) -> Option<EndEpochRequest> {
    let view = view_of(trust, change, &request)?;
    let start = Signed::<epoch::EpochStart>::parse(&request.operator_start).ok()?;
    let is_signed = trust.view().constitution().operators.iter().any(|key| start.verify(key).is_ok());
    (is_signed && start.payload().view == view.digest()).then(|| EndEpochRequest {
        change: change.to_bytes(),
        from_millis: proposed_start_millis,
        ..request
    })
}

/// The file of the stored signing request, next to the resharing transcript.
fn path(options: &ApplyOptions<'_>) -> PathBuf {
    options.transcript_path.with_extension("request")
}

/// The request that an earlier run for this change has stored.
pub(super) fn load(options: &ApplyOptions<'_>) -> Result<Option<EndEpochRequest>, Error> {
    let bytes = match fs::read(path(options)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|source| Error::Io { path: path(options), source })?,
    };
    let damaged = || Error::DamagedRequest { path: path(options) };
    let request = EndEpochRequest::decode(&bytes[..]).map_err(|_| damaged())?;
    let change = ApprovedChange::parse(&request.change).map_err(|_| damaged())?;
    // An earlier change may have had the same file name.
    if change.change().digest() != options.change.change().digest() {
        return Ok(None);
    }
    let start = Signed::<epoch::EpochStart>::parse(&request.operator_start).map_err(|_| damaged())?;
    let view =
        view_of(options.trust, options.change, &request).filter(|view| view.digest() == start.payload().view);
    view.map(|_| Some(request)).ok_or_else(damaged)
}

pub(super) fn store(options: &ApplyOptions<'_>, request: &EndEpochRequest) -> Result<(), Error> {
    atomic_file::write(&path(options), &request.encode_to_vec())
        .map_err(|source| Error::Io { path: path(options), source })
}

/// The first request for a change: its view follows a log that is no longer than an honest server's.
pub(super) fn first_request(
    options: &ApplyOptions<'_>,
    signers: &Signers,
    shares: &NewShares,
    key: &SigningKey,
) -> Result<EndEpochRequest, Error> {
    let statuses = signers.members.iter().filter_map(|signer| signer.status.as_ref());
    let logs = statuses.filter_map(|status| {
        Some((status.evidence_log_size, Digest::from_slice(&status.evidence_log_root)?))
    });
    let log_head = honest_log_head(logs.collect(), options.trust.view().quorum().f());
    let log_head = log_head.ok_or_else(missing_root_error)?;
    Ok(end_request((options.trust, options.change), shares, log_head, proposed_start(options), key)?)
}

/// The (f + 1)th longest of these logs, or the shortest if there are fewer. New members await a history of the size
/// that the view names, so an invented size would leave theirs incomplete for ever.
fn honest_log_head(mut logs: Vec<(u64, Digest)>, max_faulty: usize) -> Option<(u64, Digest)> {
    logs.sort_by_key(|(size, _)| Reverse(*size));
    logs.get(max_faulty).or(logs.last()).copied()
}

/// A request for the same view as `earlier_request`, with a start that is still ahead.
pub(super) fn with_fresh_start(
    options: &ApplyOptions<'_>,
    earlier_request: &EndEpochRequest,
    key: &SigningKey,
) -> Result<EndEpochRequest, Error> {
    let log_head = (
        earlier_request.log_size,
        Digest::from_slice(&earlier_request.log_root).ok_or_else(missing_root_error)?,
    );
    Ok(end_request(
        (options.trust, options.change),
        &NewShares::parse(&earlier_request.new_shares)?,
        log_head,
        proposed_start(options),
        key,
    )?)
}

fn missing_root_error() -> Error {
    Error::Blocked("no server reported the root hash of its evidence log".into())
}

/// Builds this operator's signed request for the next view, following a log of this size and root, and starting at
/// `starts_at`.
///
/// # Errors
///
/// If the change and these shares do not form a valid view.
pub fn end_request(
    (trust, change): (&Trust, &ApprovedChange),
    shares: &NewShares,
    (log_size, log_root): (u64, Digest),
    starts_at: Timestamp,
    key: &SigningKey,
) -> Result<EndEpochRequest, config_change::Error> {
    let view = change.change().view(trust, shares.commitment().clone(), log_size, log_root)?;
    let start = Signed::sign(epoch::EpochStart::new(&view, starts_at), key_id(&key.verifying_key()), key);
    Ok(EndEpochRequest {
        change: change.to_bytes(),
        new_shares: shares.to_bytes(),
        log_size,
        log_root: log_root.as_bytes().to_vec(),
        from_millis: starts_at.millis(),
        operator_start: start.bytes().to_vec(),
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use fairpost_fixtures::cluster::dealt;
    use fairpost_proto::config_change::Change;

    use super::*;

    #[test]
    fn one_server_cannot_inflate_the_named_log() {
        let named_size = |sizes: &[u64], max_faulty| {
            let logs = sizes.iter().map(|size| (*size, Digest::of(&size.to_be_bytes()))).collect();
            honest_log_head(logs, max_faulty).map(|(size, _)| size)
        };
        assert_eq!(named_size(&[7, u64::MAX, 9, 8], 1), Some(9));
        assert_eq!(named_size(&[9, 0, 9, 9], 1), Some(9));
        assert_eq!(
            [named_size(&[7, 9], 0), named_size(&[9], 1), named_size(&[], 1)],
            [Some(9), Some(9), None]
        );
    }

    #[test]
    fn a_request_without_a_log_root_gets_no_fresh_start() {
        let key = SigningKey::from_bytes(&[101; 32]);
        let (trust, _) =
            dealt("demo", |config| (config.operators, config.agreeing) = (vec![key.verifying_key()], 1));
        let expires_at = Timestamp::from_seconds(2_000_000_000).unwrap();
        let change = Change::new(&trust, trust.view().constitution().draft(), expires_at).unwrap();
        let options = ApplyOptions {
            trust: &trust,
            change: &ApprovedChange::new(change),
            transcript_path: Path::new("unused"),
            timeout: Duration::ZERO,
            force: false,
            ignores_old_servers: false,
        };
        let error = with_fresh_start(&options, &EndEpochRequest::default(), &key).unwrap_err();
        assert!(matches!(&error, Error::Blocked(reason) if reason.contains("root hash")), "{error}");
    }
}
