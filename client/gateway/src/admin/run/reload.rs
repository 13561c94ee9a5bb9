//! Takes requests to reload: SIGHUP, or a connection from `fairpost-gateway reload`, which waits for the result.
//!
//! The socket is abstract and named after the process, so that it needs no setting, and a wrong file can't hide it.
//!
//! Every five minutes, the gateway also reads its settings, keys, trust files, texts and logos on trial, so that a file
//! that would stop the next start raises an alert. It then renews its record of the customer domains.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ::metrics::gauge;
use anyhow::{Context as _, ensure};
use fairpost_common::text::printable;
use sd_notify::NotifyState;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;

use crate::delivery::gateway::Gateway;

/// How often the files are checked for what would stop the next start.
const CONFIG_CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// A reload's report or error message for the operator.
type ReloadOutcome = Result<String, String>;

fn socket_name(pid: u32) -> String {
    format!("\0fairpost-gateway/{pid}")
}

/// Has the gateway with this process ID reload, and returns its report.
///
/// # Errors
///
/// When it does not answer, has changed nothing because a file is wrong, or keeps a customer inactive.
pub async fn request_reload(pid: u32) -> anyhow::Result<String> {
    let not_running_message = || format!("process {pid} is no running gateway");
    let mut stream = UnixStream::connect(socket_name(pid)).await.with_context(not_running_message)?;
    let mut response = Vec::new();
    // Any local user can bind an abstract name.
    ensure!(stream.peer_cred()?.pid() == i32::try_from(pid).ok(), not_running_message());
    stream.read_to_end(&mut response).await?;
    let outcome: ReloadOutcome =
        serde_json::from_slice(&response).context("the gateway stopped before it answered")?;
    outcome.map_err(anyhow::Error::msg)
}

/// Starts listening for reload requests at once. The returned future serves them one at a time.
pub(super) fn listen(gateway: Arc<Gateway>) -> io::Result<impl Future<Output = Infallible>> {
    // In the demo, SIGHUP means a closed terminal, and a handler would undo nohup for the developer's command.
    let mut hangup = (!gateway.config.is_demo).then(|| signal(SignalKind::hangup())).transpose()?;
    let listener = UnixListener::bind(socket_name(std::process::id()));
    let listener =
        listener.inspect_err(|error| tracing::warn!(%error, "only SIGHUP can reload this gateway")).ok();
    if let Some(advice) = gateway.inactive_customers_advice() {
        gauge!("fairpost_gateway_reload_failed").set(1);
        tracing::error!("{advice}");
    }
    Ok(async move {
        let mut config_checks = tokio::time::interval(CONFIG_CHECK_INTERVAL);
        config_checks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = config_checks.tick() => check_config_on_disk(&gateway).await,
                Some(()) = async { hangup.as_mut()?.recv().await } => drop(reload(&gateway).await),
                Some(accepted) = async { Some(listener.as_ref()?.accept().await) } => match accepted {
                    Ok((stream, _)) => drop(serve_request(&gateway, stream).await),
                    // Usually there are too many open files.
                    Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                },
            }
        }
    })
}

/// Publishes which customers are loaded, and whether the files on disk would let the gateway start again.
async fn check_config_on_disk(gateway: &Arc<Gateway>) {
    let current = gateway.current();
    let result = spawn_blocking(move || {
        gauge!("fairpost_gateway_customers_digest").set(current.config.customers_digest());
        current.check_startup_files()
    });
    let result = result.await.map_err(anyhow::Error::from).flatten();
    gauge!("fairpost_gateway_config_invalid").set(u8::from(result.is_err()));
    if let Err(error) = result {
        tracing::error!("the next start would fail: {error:#}");
    }
    Box::pin(gateway.current().record_domains()).await;
}

async fn serve_request(gateway: &Arc<Gateway>, mut stream: UnixStream) -> io::Result<()> {
    let outcome = if [0, rustix::process::geteuid().as_raw()].contains(&stream.peer_cred()?.uid()) {
        reload(gateway).await
    } else {
        Err("only root and the gateway's own user may reload it".to_owned())
    };
    stream.write_all(&serde_json::to_vec(&outcome)?).await
}

async fn reload(gateway: &Arc<Gateway>) -> ReloadOutcome {
    let keys_needing_restart = Box::pin(gateway.reload()).await;
    check_config_on_disk(gateway).await;
    let current = gateway.current();
    let summary = format!("reloaded, customer domains: {}", current.config.customers.len());
    let outcome = match &keys_needing_restart {
        Ok(keys) if keys.is_empty() => Ok(summary),
        Ok(keys) => Ok(format!("{summary}; these changed settings need a restart: {}", keys.join(", "))),
        Err(error) => Err(format!("nothing was reloaded: {error:#}")),
    };
    // An inactive customer is an error, because `systemctl reload` shows nothing else.
    let outcome = outcome.and_then(|summary| match current.inactive_customers_advice() {
        Some(advice) => Err(format!("{summary}; but {advice}")),
        None => Ok(summary),
    });
    gauge!("fairpost_gateway_reload_failed").set(u8::from(outcome.is_err()));
    let (Ok(report) | Err(report)) = &outcome;
    match keys_needing_restart {
        _ if outcome.is_err() => tracing::error!("{report}"),
        Ok(keys) if keys.is_empty() => tracing::info!("{report}"),
        _ => tracing::warn!("{report}"),
    }
    // For `systemctl status`; the log has it too.
    let _ = sd_notify::notify(&[NotifyState::Status(&printable(report))]);
    outcome
}
