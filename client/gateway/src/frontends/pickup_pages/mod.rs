//! The pickup pages, on which a recipient accepts or declines a mail, and reads it.
//!
//! # Specification
//!
//! | route | purpose |
//! |---|---|
//! | `GET /`, `POST /` | mails a recipient his links again |
//! | `GET /m/LINK/sealed` | the sealed mail; needs no code while the mail is open |
//! | `GET /m/LINK` | shows the sender, the deadline, and what accepting means; changes nothing |
//! | `POST /m/LINK/code` | mails a code to the recipient |
//! | `POST /m/LINK/accept`, `/refuse` | with the code, and the mail's second factor: signs for the recipient |
//! | `GET /oidc/callback` | completes a login with OpenID Connect; signs nothing |
//! | `GET /m/LINK/certificate` | the recipient's copy of the delivery certificate |
//! | `GET /m/LINK/mail` | the opened mail, for an hour after a code; subpaths: text, attachments, `.eml` file |
//! | `POST /m/LINK/deliver`, `/leave` | sends the mail to the recipient's mailbox; ends its sessions and codes |
//! | `GET /m/LINK/clear-cache` | has the browser drop its cached pages after that |
//! | `POST /confirmations`; `/c/LINK` | confirms recipients' answers for other providers |
//! | `GET /verify` | the verification page, which checks certificates in the browser |
//!
//! # Guarantees
//!
//! - Nothing is signed without a code that was mailed to the recipient, whichever links and buttons are used
//!   (`tests::accepting`).
//! - Nothing of the mail is shown before it was accepted, nor to anybody without a code (`tests::accepting`).
//! - The pages of a mail need no script, and allow none. Senders' content is escaped or sanitized
//!   (`fairpost_mime::mail_viewer`).

mod accept_or_decline;
mod confirmation;
mod delivery_certificate;
mod forms;
mod fraud_evidence;
mod landing;
mod language_and_branding;
mod layout;
mod login;
mod lost_link;
mod mail_access;
mod middleware;
mod one_time_code_mail;
mod opened_mails;
mod parts;
mod read_mail;
mod request_context;
mod second_factor;
mod sessions;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use axum::Router;
use axum::routing::{get, post};
use fairpost_proto::ids::Digest;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::config::PickupPagesConfig as Settings;
use crate::delivery::answer::RecipientAgent;
use crate::delivery::answer::cluster_and_smtp_calls::ClusterAndSmtpClient;
use crate::delivery::gateway::Gateway;
use crate::frontends::pages::{browser_security, idle_timeout};
use crate::services::confirmers;

/// Serves the pages until the gateway shuts down.
///
/// # Errors
///
/// When `[pickup]` is missing, or its `url` is malformed.
pub(crate) async fn serve(gateway: Arc<Gateway>, listener: TcpListener) -> anyhow::Result<()> {
    let pickup = Pickup::new(gateway.clone(), Box::new(gateway.clone())).await?;
    tokio::spawn(opened_mails::close_idle(Arc::downgrade(&pickup)));
    let server = axum::serve(idle_timeout::IdleTimeoutListener(listener), router(pickup));
    server.with_graceful_shutdown(gateway.stopping()).await?;
    Ok(())
}

/// The state that all pages share.
#[derive(Clone)]
struct Pickup {
    gateway: Arc<Gateway>,
    settings: Settings,
    /// The path of the public URL, without a trailing slash: the prefix of all pages behind a proxy.
    base_path: String,
    backend: Arc<dyn ClusterAndSmtpClient>,
    providers_by_token_digest: BTreeMap<Digest, String>,
    opened_mails: Arc<opened_mails::OpenedMails>,
    lost_link_permits: Arc<Semaphore>,
}

impl Pickup {
    async fn new(gateway: Arc<Gateway>, backend: Box<dyn ClusterAndSmtpClient>) -> anyhow::Result<Arc<Self>> {
        let settings = gateway.config.pickup.clone().context("the configuration has no table [pickup]")?;
        let base_path = base_path(&settings)?;
        let providers_by_token_digest = confirmers::served_providers(&gateway.config)?;
        Ok(Arc::new(Self {
            gateway,
            settings,
            base_path,
            backend: backend.into(),
            providers_by_token_digest,
            opened_mails: Arc::new(opened_mails::OpenedMails::new()),
            lost_link_permits: Arc::new(Semaphore::new(lost_link::MAX_CONCURRENT_REQUESTS)),
        }))
    }

    fn agent(&self) -> RecipientAgent {
        RecipientAgent { gateway: Arc::clone(&self.gateway), backend: Arc::clone(&self.backend) }
    }

    fn is_https(&self) -> bool {
        self.settings.url.starts_with("https:")
    }
}

/// The path of `pickup.url`, without a trailing slash.
pub(crate) fn base_path(settings: &Settings) -> anyhow::Result<String> {
    let (_, host_and_path) =
        settings.url.split_once("://").context("pickup.url must begin with https:// or http://")?;
    let path = host_and_path.find('/').and_then(|path| host_and_path.get(path..)).unwrap_or_default();
    ensure!(
        !path.contains(['{', '}', '*', '?', '#', '"', ';']) && !path.contains("/:"),
        "pickup.url has unsupported characters in its path"
    );
    Ok(path.trim_end_matches('/').to_owned())
}

fn router(pickup: Arc<Pickup>) -> Router {
    Arc::clone(&pickup.gateway)
        .router(move |gateway| routes(Arc::new(Pickup { gateway, ..Pickup::clone(&pickup) })))
}

fn routes(pickup: Arc<Pickup>) -> Router {
    let start_page = get(lost_link::show).post(lost_link::request);
    let pages = Router::new()
        .route("/", start_page.clone())
        .route("/m/{link}/sealed", get(read_mail::download_sealed_mail))
        .route("/m/{link}", get(landing::show))
        .route("/m/{link}/code", get(landing::redirect_to_landing).post(accept_or_decline::send_code))
        .route("/m/{link}/accept", get(landing::redirect_to_landing).post(accept_or_decline::accept))
        .route("/m/{link}/refuse", get(landing::redirect_to_landing).post(accept_or_decline::refuse))
        .route("/m/{link}/mail", get(read_mail::show))
        .route("/m/{link}/mail/whole", get(read_mail::download_eml))
        .route("/m/{link}/mail/files/{number}", get(read_mail::file))
        .route("/m/{link}/mail/proof", get(fraud_evidence::proof))
        .route("/m/{link}/mail/sealed", get(fraud_evidence::sealed_mail))
        .route("/m/{link}/deliver", get(landing::redirect_to_landing).post(read_mail::deliver))
        .route("/m/{link}/leave", get(landing::redirect_to_landing).post(read_mail::end_session))
        .route("/m/{link}/clear-cache", get(async || browser_security::clear_cache()))
        .route("/m/{link}/certificate", get(delivery_certificate::show))
        .route(login::CALLBACK_PATH, get(login::callback))
        .route(confirmers::PATH, post(confirmation::request::handle))
        .route("/c/{link}", get(confirmation::page::serve).post(confirmation::page::serve))
        .route("/verify", get(verify::show));
    // A reverse proxy may forward the public URL's path prefix or strip it, so both forms are served.
    let router = if pickup.base_path.is_empty() {
        pages
    } else {
        pages.clone().nest(&pickup.base_path, pages).route(&format!("{}/", pickup.base_path), start_page)
    };
    middleware::wrap(router.fallback(request_context::not_found), pickup.clone()).with_state(pickup)
}
