//! The senders' portal: web pages on which a customer's staff write certified mail and follow it.
//!
//! | module | its job |
//! |---|---|
//! | `sign_in`, `openid`, `session` | signs users in by a mailed code or OpenID Connect, and recognizes them |
//! | `drafts`, `draft_state`, `compose_page`, `upload` | saves what is typed and attached |
//! | `letter`, `deadline`, `send` | turns a draft into submissions, and certifies them once |
//! | `preview`, `doubts` | shows them before that, with warnings |
//! | `questions`, `repeated_letters` | has likely slips confirmed, such as a second letter to the same person |
//! | `search`, `list`, `export`, `archive` | the sent mails, also as CSV and as a ZIP file of certificates |
//! | `mail`, `status`, `timeline`, `documents` | one mail with its status and its evidence |
//! | `stored_letter`, `own_letter`, `send_again` | reads its letter; shows it; makes a draft of it |
//! | `personal_details`, `replacement` | warns of what is personal in that draft; links the new mail to the old one |
//! | `mailing` | a draft with a table, whose rows get files of their own |
//!
//! # Guarantees
//!
//! - A user sees the mails of her own address and her shared mailboxes, a manager also those of her domain, and
//!   everybody only her own drafts. Anything else looks as if it did not exist (`tests::access`).
//! - That excludes what somebody else wrote to her or to one of her mailboxes, until it is accepted.
//! - Each request takes the user's rights from the configuration; a session holds none.
//! - All state is in the database and the file store, so any gateway can answer any request.
//! - Every page works without scripts. One script saves drafts and uploads files, the other shows a mailing's progress.

mod archive;
mod compose_page;
mod deadline;
mod documents;
mod doubts;
mod draft_state;
mod drafts;
mod export;
mod form;
mod layout;
mod letter;
mod list;
mod mail;
mod mailing;
mod openid;
mod own_letter;
mod personal_details;
mod preview;
mod questions;
mod repeated_letters;
mod replacement;
mod request_guard;
mod search;
mod send;
mod send_again;
mod session;
mod sign_in;
mod sign_in_page;
mod status;
mod stored_letter;
#[cfg(test)]
mod tests;
mod timeline;
mod upload;
mod visit;

use std::sync::Arc;

use anyhow::Context as _;
use axum::routing::{MethodRouter, get, post};
use axum::{Router, middleware};
use tokio::net::TcpListener;

use crate::config::PortalConfig;
use crate::delivery::gateway::Gateway;
use crate::frontends::pages::idle_timeout::IdleTimeoutListener;
pub(crate) use session::open_for_demo;

/// Serves the portal until the gateway shuts down.
///
/// # Errors
///
/// When `[portal]` is missing.
pub(crate) async fn serve(gateway: Arc<Gateway>, listener: TcpListener) -> anyhow::Result<()> {
    let counter =
        axum::middleware::map_response_with_state("portal", crate::common::metrics::count_server_error);
    let server = axum::serve(IdleTimeoutListener(listener), router(Arc::clone(&gateway))?.layer(counter));
    Ok(server.with_graceful_shutdown(gateway.stopping()).await?)
}

struct Portal {
    gateway: Arc<Gateway>,
    settings: PortalConfig,
}

fn router(gateway: Arc<Gateway>) -> anyhow::Result<Router> {
    let settings = gateway.config.portal.clone().context("the configuration has no table [portal]")?;
    Ok(gateway.router(move |gateway| {
        let settings = gateway.config.portal.as_ref().unwrap_or(&settings).clone();
        routes(Arc::new(Portal { gateway, settings }))
    }))
}

fn routes(portal: Arc<Portal>) -> Router {
    let router =
        private_routes().into_iter().fold(Router::new(), |router, (path, route)| router.route(path, route));
    router
        .route_layer(middleware::from_fn(session::require))
        .route("/sign-in", get(sign_in::show).post(sign_in::begin))
        .route("/sign-in/code", get(sign_in::show_code_page).post(sign_in::check_code))
        .route("/sign-out", post(session::sign_out))
        .route(openid::CALLBACK_PATH, get(openid::callback))
        .route("/oidc/logout/{domain}", post(openid::back_channel_logout))
        .fallback(async || visit::Failure::NotFound)
        .method_not_allowed_fallback(async || visit::Failure::NotFound)
        .layer(middleware::from_fn_with_state(portal, request_guard::guard))
        .layer(middleware::map_request(crate::frontends::http_transfer::drain_unread_body))
}

/// The routes that need a session.
fn private_routes() -> Vec<(&'static str, MethodRouter)> {
    vec![
        ("/", get(list::show)),
        ("/export.csv", get(export::list)),
        ("/certificates.zip", get(archive::certificates)),
        ("/signed-in", get(session::signed_in)),
        ("/new", get(drafts::new)),
        ("/drafts", get(drafts::list)),
        ("/drafts/{id}", get(drafts::show).post(drafts::save)),
        ("/drafts/{id}/files/{file}", get(drafts::download)),
        ("/drafts/{id}/discard", get(drafts::confirm_discard).post(drafts::discard)),
        ("/drafts/{id}/preview", get(preview::show)),
        ("/drafts/{id}/send", post(send::send)),
        ("/drafts/{id}/mailing", get(mailing::review::show).post(mailing::review::submit)),
        ("/drafts/{id}/mailing/{number}", get(mailing::review::row)),
        ("/mailings", get(mailing::list::show)),
        ("/mailings/{mailing}", get(mailing::page::show)),
        ("/mailings/{mailing}/list.csv", get(mailing::downloads::list)),
        ("/mailings/{mailing}/passphrases.csv", get(mailing::downloads::passphrases)),
        ("/mailings/{mailing}/certificates.zip", get(mailing::downloads::certificates)),
        ("/mailings/{mailing}/paper.zip", get(mailing::paper::download)),
        ("/mailings/{mailing}/copy", post(mailing::copy::create)),
        ("/mailings/{mailing}/stop", post(mailing::actions::stop)),
        ("/mailings/{mailing}/resume", post(mailing::actions::resume)),
        ("/mailings/{mailing}/dismiss", post(mailing::actions::dismiss)),
        ("/mailings/{mailing}/remind", post(mailing::actions::remind)),
        (
            "/mailings/{mailing}/withdraw",
            get(mailing::actions::confirm_withdrawal).post(mailing::actions::withdraw),
        ),
        ("/mails/{id}", get(mail::show)),
        ("/mails/{id}/evidence/{kind}", get(documents::download)),
        ("/mails/{id}/letter", get(own_letter::show)),
        ("/mails/{id}/letter.eml", get(own_letter::download_eml)),
        ("/mails/{id}/letter/{number}", get(own_letter::file)),
        ("/mails/{id}/again", post(send_again::create)),
        ("/mails/{id}/remind", post(mail::remind)),
        ("/mails/{id}/withdraw", get(mail::confirm_withdrawal).post(mail::withdraw)),
        ("/mails/{id}/dismiss", post(mail::dismiss)),
    ]
}
