//! The external services that a recipient needs: clusters for verdicts, and Postfix for mail. Tests substitute their
//! own.

use std::sync::Arc;
use std::time::Instant;

use fairpost::client::{self, Outcome};
use fairpost::{Address, Identity, Proof, SealedMail, Spool};
use futures::future::BoxFuture;

use crate::common::metrics;
use crate::delivery::gateway::Gateway;
use crate::services::smtp::{self, ReturnPath};

/// A recipient's request to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecipientRequest {
    /// Sign and submit the receipt.
    Accept,
    /// Sign and submit the refusal.
    Decline,
    /// Query the verdict, without signing a receipt or a refusal.
    QueryVerdict,
}

/// Through which of Postfix's ports a mail goes, and with which return path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReinjectionRoute {
    DkimSigned(ReturnPath),
    /// The port that does not sign, for content that outsiders wrote.
    Unsigned(ReturnPath),
}

/// Why there is no verdict.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClusterRequestError {
    #[error(transparent)]
    Client(#[from] client::Error),
    #[error(transparent)]
    Configuration(anyhow::Error),
}

/// Clusters and Postfix, as the pages need them.
pub(crate) trait ClusterAndSmtpClient: Send + Sync {
    /// Makes the request, and returns the mail's verdict; `None` if it is undecided.
    fn request_verdict<'a>(
        &'a self,
        cluster: &'a str,
        request: RecipientRequest,
        identity: &'a Identity,
        mail: &'a SealedMail,
    ) -> BoxFuture<'a, Result<Option<Outcome>, ClusterRequestError>>;

    /// The proof of this mail's verdict.
    fn prove<'a>(
        &'a self,
        cluster: &'a str,
        identity: &'a Identity,
        mail: &'a SealedMail,
    ) -> BoxFuture<'a, Result<Proof, ClusterRequestError>>;

    /// The proof that the sender of this mail locked something other than what it signed.
    fn prove_fraud<'a>(
        &'a self,
        cluster: &'a str,
        identity: &'a Identity,
        mail: &'a SealedMail,
    ) -> BoxFuture<'a, Result<Proof, ClusterRequestError>>;

    /// Submits a mail to Postfix.
    fn send<'a>(
        &'a self,
        route: ReinjectionRoute,
        to: &'a Address,
        mail: Spool,
    ) -> BoxFuture<'a, Result<(), smtp::Error>>;
}

impl ClusterAndSmtpClient for Arc<Gateway> {
    fn request_verdict<'a>(
        &'a self,
        cluster: &'a str,
        request: RecipientRequest,
        identity: &'a Identity,
        mail: &'a SealedMail,
    ) -> BoxFuture<'a, Result<Option<Outcome>, ClusterRequestError>> {
        Box::pin(async move {
            let client = &self.clusters.get(cluster).map_err(ClusterRequestError::Configuration)?.client;
            let started_at = Instant::now();
            let outcome = match request {
                RecipientRequest::Accept => Some(client.redeem(identity, mail).await?),
                RecipientRequest::Decline => Some(client.refuse(identity, mail).await?),
                RecipientRequest::QueryVerdict => client.status(identity, mail).await?,
            };
            metrics::cluster_answered(started_at.elapsed());
            Ok(outcome)
        })
    }

    fn prove<'a>(
        &'a self,
        cluster: &'a str,
        identity: &'a Identity,
        mail: &'a SealedMail,
    ) -> BoxFuture<'a, Result<Proof, ClusterRequestError>> {
        Box::pin(async move {
            let client = &self.clusters.get(cluster).map_err(ClusterRequestError::Configuration)?.client;
            Ok(Box::pin(client.proof(identity, mail, client::ContentDisclosure::Content)).await?.0)
        })
    }

    fn prove_fraud<'a>(
        &'a self,
        cluster: &'a str,
        identity: &'a Identity,
        mail: &'a SealedMail,
    ) -> BoxFuture<'a, Result<Proof, ClusterRequestError>> {
        Box::pin(async move {
            let client = &self.clusters.get(cluster).map_err(ClusterRequestError::Configuration)?.client;
            Ok(Box::pin(client.fraud_proof(identity, mail)).await?.0)
        })
    }

    fn send<'a>(
        &'a self,
        route: ReinjectionRoute,
        to: &'a Address,
        mail: Spool,
    ) -> BoxFuture<'a, Result<(), smtp::Error>> {
        let (relay, return_path) = match route {
            ReinjectionRoute::DkimSigned(path) => (&self.relay, path),
            ReinjectionRoute::Unsigned(path) => (&self.inbound_relay, path),
        };
        Box::pin(async move { relay.send_interactive(&return_path.address(&self.config), to, mail).await })
    }
}
