//! The node among the servers of other epochs: who answers for their exchanges, and what is left of it once it has retired.

use std::sync::Arc;

use fairpost_api::tls::Credentials;
use fairpost_proto::trust::Trust;
use tokio::sync::watch;
use tracing::info;

use super::files::{load_identity, load_trust};
use super::{Error, Stopped};
use crate::config::Config;
use crate::epochs::archives::Archives;
use crate::epochs::beside::Beside;
use crate::epochs::elsewhere::{Elsewhere, Servers};
use crate::epochs::known::{Files, at_own_epoch};
use crate::host::notify::Manager;
use crate::ledger::{End, Stage};
use crate::store::Ledger;

/// Does nothing but run the server of the next epoch.
pub(super) async fn retired(
    config: &Config,
    manager: &Manager,
    stop: impl Future<Output = ()>,
) -> Result<Stopped, Error> {
    let trust = Arc::new(at_own_epoch(&config.data, load_trust(config)?)?);
    let (_, identity) = load_identity(config, trust.view().members(), &config.trust)?;
    let (halt, halted) = watch::channel(false);
    let hosting = tokio::spawn(Beside::new(config, trust, identity).run(halted));
    info!("retired: this server runs that of the next epoch, if there is one, and nothing else");
    manager.ready();
    manager.status("retired: it runs the server of the next epoch, if there is one");
    stop.await;
    halt.send_replace(true);
    let _ = hosting.await;
    Ok(Stopped::Asked)
}

/// What this node knows of the epochs beside its own: who answers for their exchanges, and the newest trust.
pub(super) fn neighbours(
    files: &Files,
    archives: &Archives,
    ledger: &Ledger,
    credentials: &Credentials,
) -> Result<(Elsewhere, watch::Sender<Arc<Trust>>), Error> {
    let trust = &archives.trust;
    let (elsewhere, newest) = (Elsewhere::new(trust.view().epoch()), watch::Sender::new(Arc::clone(trust)));
    if let Some(successor) = files.successor(trust)? {
        ledger.tenure().end(End { with: successor.from, is_agreed: false });
    }
    if let Some(next) = files.next()? {
        ledger.tenure().end(End { with: next.from, is_agreed: true });
        elsewhere.next(Servers::new(next.trust.view(), credentials)?);
        newest.send_replace(Arc::new(next.trust));
    }
    if let Some(claims) = files.claims()? {
        ledger.tenure().reach(Stage::Closed(Arc::new(claims)));
    }
    if let Some(own) = files.own()? {
        let before = trust.view().epoch().checked_sub(1).and_then(|before| trust.view_of(before));
        ledger.tenure().begin(own.from, before.unwrap_or(trust.view()).quorum().q());
        if let Some(before) = before.filter(|_| !own.is_after_loss()) {
            elsewhere.before(Servers::new(before, credentials)?);
            for member in (0..).take(before.members().len()) {
                if let Some(claims) = files.claims_before(member)? {
                    ledger.tenure().hear(member, claims);
                }
            }
        }
        if own.is_after_loss() || archives.has_epoch_before()? {
            elsewhere.before_is_over();
        } else {
            elsewhere.before_lasts(own.last_deadline_before());
        }
    }
    Ok((elsewhere, newest))
}
