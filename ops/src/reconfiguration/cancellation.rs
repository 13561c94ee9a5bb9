//! Cancels a change on the current servers, or reinstates it there.

use std::path::Path;
use std::{fs, io};

use ed25519_dalek::SigningKey;
use fairpost_api::v1::{CancelChangeRequest, ReinstateChangeRequest};
use fairpost_common::atomic_file;
use fairpost_proto::armor;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::config_change::{self, ApprovedChange, Change};
use fairpost_proto::cose::Signed;
use fairpost_proto::reinstatement::{self, Reinstatement};
use fairpost_proto::trust::Trust;
use futures::future::join_all;

use super::apply::Error;
use super::server_connections::{ServerConnection, connect, request_with_timeout};
use super::signers::Signers;
use super::signing_request::view_of;
use crate::operator::OperatorCredentials;
use crate::status::explain;

/// Connects to the members of the newest view, which know whether this change has been applied.
fn connect_newest(
    trust: &Trust,
    change: &Change,
    operator: &OperatorCredentials,
) -> Result<Vec<ServerConnection>, Error> {
    change.check(trust)?;
    connect(trust.view().members(), trust.view().epoch(), operator)
}

/// Tells the current servers not to sign the next view for this change. Returns, for each server, whether that is too
/// late, or why the call failed.
///
/// # Errors
///
/// If the change is not for this cluster, a server cannot be called, or the cancellation could stop the cluster.
pub async fn cancel(
    trust: &Trust,
    change: &Change,
    operator: &OperatorCredentials,
) -> Result<Vec<(String, Result<bool, String>)>, Error> {
    let servers = connect_newest(trust, change, operator)?;
    let unapproved = ApprovedChange::new(change.clone());
    let signers = Signers::query(trust, &unapproved, &servers).await;
    let mut requests = signers.members.iter().filter_map(|signer| signer.signed_request.as_ref());
    let unfrozen_members =
        signers.members.iter().filter(|signer| signer.signed_request.is_none() && signer.status.is_some());
    if requests.any(|request| view_of(trust, &unapproved, request).is_some())
        && unfrozen_members.count() < trust.view().quorum().q()
    {
        return Err(Error::TooLateToCancel(signers.signed_names().join(", ")));
    }
    let calls =
        servers.into_iter().map(|ServerConnection { name, epochs_client: mut epochs, .. }| async move {
            let request = CancelChangeRequest { change: change.digest().as_bytes().to_vec() };
            let response = epochs.cancel_change(request_with_timeout(request)).await;
            (name, response.map(|response| response.into_inner().signed).map_err(|status| explain(&status)))
        });
    Ok(join_all(calls).await)
}

/// Adds this operator's reinstatement to the file at `path`. Returns all of its statements for this change.
///
/// # Errors
///
/// If the change is not approved, a statement is not an operator's, or the file can't be read or written.
pub fn sign_reinstatement(
    path: &Path,
    trust: &Trust,
    approved: &ApprovedChange,
    key: &SigningKey,
) -> Result<Vec<Signed<Reinstatement>>, Error> {
    let change = approved.agreed(trust)?;
    let io_error = |source| Error::Io { path: path.to_owned(), source };
    let stored = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => parse(&read.map_err(io_error)?).map_err(|error| {
            io_error(io::Error::other(format!("{error}; move the file away to collect the signatures again")))
        })?,
    };
    let own_statement =
        Signed::sign(Reinstatement { change: change.digest() }, key_id(&key.verifying_key()), key);
    // An earlier change may have had the same file name.
    let mut statements: Vec<_> = stored
        .into_iter()
        .filter(|statement| {
            statement.payload() == own_statement.payload() && statement.signer() != own_statement.signer()
        })
        .collect();
    statements.push(own_statement);
    match reinstatement::verify(&statements, change, trust) {
        Ok(()) | Err(config_change::Error::TooFew { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let text: String =
        statements.iter().map(|statement| armor::encode(armor::REINSTATEMENT, statement.bytes())).collect();
    atomic_file::write(path, text.as_bytes()).map_err(io_error)?;
    Ok(statements)
}

fn parse(bytes: &[u8]) -> anyhow::Result<Vec<Signed<Reinstatement>>> {
    let text = armor::text(bytes);
    // A file of another kind must not be overwritten.
    armor::decode(armor::REINSTATEMENT, &text)?;
    armor::blocks(armor::REINSTATEMENT, &text)?.into_iter().map(|block| Ok(Signed::parse(&block?)?)).collect()
}

/// Sends the operators' statements to the current servers. Returns, for each server, why the call failed, if it did.
///
/// # Errors
///
/// If the change is not for this cluster, its epoch has begun, or a server cannot be called.
pub async fn reinstate(
    trust: &Trust,
    change: &ApprovedChange,
    statements: &[Signed<Reinstatement>],
    operator: &OperatorCredentials,
) -> Result<Vec<(String, Result<(), String>)>, Error> {
    let servers = connect_newest(trust, change.change(), operator)?;
    if change.change().epoch() <= trust.view().epoch() {
        return Err(Error::AlreadyStarted { epoch: change.change().epoch() });
    }
    let calls =
        servers.into_iter().map(|ServerConnection { name, handover_client: mut handover, .. }| async move {
            let statements = statements.iter().map(|statement| statement.bytes().to_vec()).collect();
            let response = handover
                .reinstate_change(request_with_timeout(ReinstateChangeRequest {
                    change: change.to_bytes(),
                    statements,
                }))
                .await;
            let response = response.map(drop).map_err(|status| explain(&status));
            (name, response)
        });
    Ok(join_all(calls).await)
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Digest;

    use super::*;

    #[test]
    fn only_a_file_of_reinstatements_is_parsed() {
        let statements = [1, 2].map(|seed| {
            let key = SigningKey::from_bytes(&[seed; 32]);
            let payload = Reinstatement { change: Digest::of(b"change") };
            Signed::sign(payload, key_id(&key.verifying_key()), &key).bytes().to_vec()
        });
        let encode = |label: &str| -> String {
            statements.iter().map(|statement| armor::encode(label, statement)).collect()
        };
        let parsed = parse(encode(armor::REINSTATEMENT).as_bytes()).unwrap();
        assert_eq!(Vec::from_iter(parsed.iter().map(|statement| statement.bytes().to_vec())), statements);
        assert!(parse(encode(armor::CARD).as_bytes()).is_err());
    }
}
