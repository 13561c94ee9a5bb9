//! Receives mails from Postfix over LMTP: customers' mails to be certified, bounces, and sealed mails for customers.
//!
//! # Specification
//!
//! LMTP (RFC 2033) replies for each recipient separately, so that one whose card directory is down waits in Postfix's
//! queue while the others' mails go out once.
//!
//! | recipient, at `listen` | what is done |
//! |---|---|
//! | a [return path](crate::services::smtp::ReturnPath) | `bounce`: the report is recorded, and its remedy applied |
//! | any other address of the gateway's own domain | refused, unless it has the null sender |
//! | anybody else | `submission`: sealed, and sent from there on by the gateway's tasks |
//!
//! At `inbound_listen`, `inbound` receives customers' incoming mail: sealed mails get a link, and all are forwarded.
//! At `connector.listen`, `connector` authenticates and seals mail from customers' hosted mail services.
//!
//! # Guarantees
//!
//! - A mail is certified only for a client that has logged in as Postfix (`login`), which the gateway trusts to check
//!   the sender. Bounces and incoming mail need no login, since anybody can send them through port 25.
//! - 250 is sent once the mail is stored and synced. A retry after a lost reply gets the same reply, and creates no
//!   second mail.
//! - Memory does not grow with a mail (`session`).

mod bounce;
mod connector;
#[cfg(test)]
mod fuzzing;
pub(crate) mod login;
mod raw_path;
mod reply;

mod inbound;
mod session;
mod submission;
#[cfg(test)]
pub(super) mod tests;

use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::config::Submission as Settings;
use crate::delivery::gateway::Gateway;
pub(crate) use connector::dkim_tag;
use login::LoginSecret;
use reply::Reply;
use session::{ListenerKind, Session};

/// Accepts customers' mails and bounces until the gateway shuts down.
///
/// # Errors
///
/// When the port can't be served any more.
pub(crate) async fn serve(gateway: Arc<Gateway>, listener: TcpListener) -> anyhow::Result<()> {
    if let Err(error) = LoginSecret::read(&gateway.config.login_secret_file()) {
        let advice = login::repair_advice(&gateway.config);
        tracing::error!("Postfix can't log in, so all submissions will be deferred: {error:#}: {advice}");
    }
    accept_connections(gateway, listener, ListenerKind::Submission).await
}

/// Accepts incoming mail for customers until the gateway shuts down.
///
/// # Errors
///
/// When the port can't be served any more.
pub(crate) async fn serve_inbound(gateway: Arc<Gateway>, listener: TcpListener) -> anyhow::Result<()> {
    accept_connections(gateway, listener, ListenerKind::Inbound).await
}

/// Accepts mail from customers' hosted mail services until the gateway shuts down.
///
/// # Errors
///
/// When the port can't be served any more.
pub(crate) async fn serve_connector(gateway: Arc<Gateway>, listener: TcpListener) -> anyhow::Result<()> {
    accept_connections(gateway, listener, ListenerKind::Connector).await
}

/// The pause after `accept` fails, usually because there are too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

async fn accept_connections(
    gateway: Arc<Gateway>,
    listener: TcpListener,
    listener_kind: ListenerKind,
) -> anyhow::Result<()> {
    let Some(settings) = gateway.config.submission.clone() else { return Ok(()) };
    let connection_slots = Arc::new(Semaphore::new(settings.connections));
    let mut sessions = JoinSet::new();
    let mut stopping = std::pin::pin!(gateway.stopping());
    loop {
        let accepted = tokio::select! {
            () = &mut stopping => break,
            Some(_) = sessions.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let mut stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let Ok(permit) = Arc::clone(&connection_slots).try_acquire_owned() else {
            let text = format!("too many connections ({} are open): try again later", settings.connections);
            // A failed write is harmless: the connection is closed either way.
            let _ = stream.write_all(&Reply::new(421, "4.3.2", text).to_bytes()).await;
            continue;
        };
        let session = Session::new(Arc::clone(&gateway), listener_kind, settings.clone(), stream);
        sessions.spawn(async move {
            let _permit = permit;
            if let Err(error) = session.run().await {
                tracing::debug!(%error, "a connection from Postfix closed unexpectedly");
            }
        });
    }
    drop(listener);
    while sessions.join_next().await.is_some() {}
    Ok(())
}
