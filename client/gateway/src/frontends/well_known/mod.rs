//! This provider's card directory: serves its customers' cards (certified public keys) under `/.well-known`.

mod local_recipients_file;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Router, serve as serve_http};
use fairpost::Address;
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;

use crate::delivery::gateway::Gateway;
use crate::model::address_hash;
use crate::services::recipient_keys::PATH;
use local_recipients_file::LocalRecipients;

/// Serves the directory until the gateway shuts down.
///
/// # Errors
///
/// When the port fails.
pub(crate) async fn serve(gateway: Arc<Gateway>, listener: TcpListener) -> anyhow::Result<()> {
    let stopping = gateway.stopping();
    Ok(serve_http(listener, router(gateway)).with_graceful_shutdown(stopping).await?)
}

fn router(gateway: Arc<Gateway>) -> Router {
    let mailboxes = gateway.config.directory.as_ref().and_then(|settings| settings.mailboxes.as_deref());
    let directory =
        Directory { mailboxes: mailboxes.map(|path| Arc::new(LocalRecipients::new(path))), gateway };
    Router::new().route(&format!("{PATH}/{{hash}}"), get(serve_card)).with_state(Arc::new(directory))
}

struct Directory {
    gateway: Arc<Gateway>,
    mailboxes: Option<Arc<LocalRecipients>>,
}

#[derive(Deserialize)]
struct Question {
    /// The part before the @, as it was typed.
    l: Option<String>,
}

/// Serves the card of the address with this hash. The query parameter `l` is the address's local part.
async fn serve_card(
    State(directory): State<Arc<Directory>>,
    Path(hash): Path<String>,
    Query(query): Query<Question>,
) -> Response {
    let directory =
        Directory { gateway: directory.gateway.current(), mailboxes: directory.mailboxes.clone() };
    match directory.find(&hash, query.l.as_deref()).await {
        Ok(Some(card)) => {
            let header =
                [(CONTENT_TYPE, "text/plain; charset=us-ascii"), (CACHE_CONTROL, "public, max-age=3600")];
            (header, card).into_response()
        }
        Ok(None) => {
            let header = [(CACHE_CONTROL, "public, max-age=600")];
            (StatusCode::NOT_FOUND, header, "There is no card for this address.\n").into_response()
        }
        Err(error) => {
            tracing::error!("cannot serve a customer's public key (card): {error:#}");
            (StatusCode::SERVICE_UNAVAILABLE, "Try again later.\n").into_response()
        }
    }
}

impl Directory {
    /// The card of the customer whose address has this hash.
    async fn find(&self, hash: &str, local_part: Option<&str>) -> anyhow::Result<Option<String>> {
        let hash = hash.to_ascii_lowercase();
        let customers = self.gateway.store.customers_by_hash(&hash).await?;
        let has_local_part = |address: &str| address.rsplit_once('@').map(|(local, _)| local) == local_part;
        let exact_match = customers.iter().find(|customer| has_local_part(customer.address.as_str()));
        let found = match exact_match.or(customers.first()) {
            Some(customer) => Some(customer.address.clone()),
            None => self.mailbox(&hash, local_part).await?,
        };
        let Some(address) = found else { return Ok(None) };
        // The provider may have given up the domain.
        if !self.gateway.config.is_customer(&address) {
            return Ok(None);
        }
        let identity = self.gateway.customers.identity(&address).await?;
        Ok(Some(identity.card(fairpost::now())?))
    }

    /// The address with this hash, if it is a local mailbox's. It is in lower case, since its owner's spelling is
    /// unknown.
    async fn mailbox(&self, hash: &str, local_part: Option<&str>) -> anyhow::Result<Option<Address>> {
        let (Some(mailboxes), Some(local_part)) = (&self.mailboxes, local_part) else { return Ok(None) };
        let candidates = self
            .gateway
            .config
            .customers
            .iter()
            .map(|domain| format!("{local_part}@{domain}").to_ascii_lowercase());
        let mut addresses = candidates.filter_map(|address| Address::parse(&address).ok());
        let Some(address) = addresses.find(|address| address_hash(address) == hash) else {
            return Ok(None);
        };
        let mailboxes = Arc::clone(mailboxes);
        spawn_blocking(move || Ok(mailboxes.contains(&address)?.then_some(address))).await?
    }
}
