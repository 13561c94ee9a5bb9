//! Mails to the gateway's own domain: bounces, other delivery status notifications, and automatic replies.
//!
//! | report about an invitation | what is done |
//! |---|---|
//! | a permanent failure | the mail is withdrawn as undeliverable; if it is already final, the sender is notified |
//! | a failure behind an alias, a delay | the sender is notified, and the mail stays open |
//! | an automatic reply, an unknown report | the sender gets it, attached to a notification |
//! | a report of success | nothing |

use std::io::{Read as _, Seek as _};

use tokio::task::spawn_blocking;

use super::reply::Reply;
use crate::config::Config;
use crate::files::SpooledBuffer;
use crate::model::{DeliveryReport, Stage, TimelineEventKind};
use crate::smtp::ReturnPath;
use crate::{Gateway, dsn, metrics};

/// How much of a mail is parsed. A report comes before the mail that it returns.
const LOOKED_AT: u64 = 1 << 20;

/// Whether an address is of the gateway's own domain, where nobody has a mailbox.
pub(super) fn is_for_gateway(config: &Config, to: &str) -> bool {
    to.rsplit_once('@').is_some_and(|(_, domain)| domain.eq_ignore_ascii_case(&config.domain))
}

/// Checks whether a mail to the gateway's own domain is accepted.
pub(super) fn check(config: &Config, from: &str, to: &str) -> Result<(), Reply> {
    // What nobody has sent must not come back: it is dropped.
    if from.is_empty() || ReturnPath::parse(config, to).is_some() {
        return Ok(());
    }
    let text = format!(
        "nobody reads mail to {to}: write to the sender or the recipient of the certified mail instead"
    );
    Err(Reply::new(550, "5.1.1", text))
}

/// Handles a mail to the gateway's own domain.
pub(super) async fn take(gateway: &Gateway, to: &str, report: SpooledBuffer) -> Reply {
    let noted = match ReturnPath::parse(&gateway.config, to) {
        Some(ReturnPath::Invitation(id)) => about_invitation(gateway, &id, report).await,
        Some(ReturnPath::Code(id)) => about_code(gateway, &id, report).await,
        Some(ReturnPath::Ignored) | None => Ok(false),
    };
    match noted {
        Ok(true) => Reply::new(250, "2.0.0", "noted"),
        Ok(false) => Reply::new(250, "2.0.0", "accepted, no action needed"),
        Err(error) => {
            tracing::error!("cannot store a bounce or DSN now: {error:#}");
            Reply::new(451, "4.3.0", "cannot store the delivery report now: try again later")
        }
    }
}

/// Returns whether the report changed anything.
async fn about_invitation(gateway: &Gateway, id: &str, report: SpooledBuffer) -> anyhow::Result<bool> {
    let store = &gateway.store;
    let Some(mail) = store.mail(id).await? else { return Ok(false) };
    let (class, text) = classify(report, mail.recipient.to_string()).await?;
    // Whoever has answered had the invitation, and a withdrawn mail needs none.
    let is_moot = |stage: Stage| stage.is_end() && stage != Stage::Expired;
    let (report, original) = match class {
        dsn::Classification::Failed(reason) => {
            if store.mark_undeliverable(id, &reason).await? {
                tracing::info!(mail = id, reason, "a mail could not be delivered");
                return Ok(true);
            }
            if !mail.detail.is_empty() {
                return Ok(false);
            }
            (DeliveryReport::FailedLate(reason), None)
        }
        dsn::Classification::BranchFailed { address, reason } => {
            (DeliveryReport::BranchFailed { address, reason }, None)
        }
        dsn::Classification::Delayed(_) if is_moot(mail.stage) => return Ok(false),
        dsn::Classification::Delayed(reason) => (DeliveryReport::Delayed(reason), None),
        dsn::Classification::Success => return Ok(false),
        dsn::Classification::AutoReply => (DeliveryReport::AutoReply, Some(text)),
        dsn::Classification::Unknown => (DeliveryReport::Unknown, Some(text)),
    };
    let is_new = store.add_report(id, &report, original.as_deref()).await?;
    if let (true, DeliveryReport::Delayed(reason)) = (is_new, &report) {
        store.record(&mail.exchange, TimelineEventKind::Delayed, reason).await?;
    }
    Ok(is_new)
}

async fn about_code(gateway: &Gateway, id: &str, report: SpooledBuffer) -> anyhow::Result<bool> {
    let (class, _) = classify(report, String::new()).await?;
    let is_failure =
        matches!(class, dsn::Classification::Failed(_) | dsn::Classification::BranchFailed { .. });
    let is_noted = is_failure && gateway.store.mark_code_bounced(id).await?;
    if is_noted {
        metrics::code_bounced();
    }
    Ok(is_noted)
}

/// Also returns the part of the report that was read.
async fn classify(
    mut report: SpooledBuffer,
    recipient: String,
) -> anyhow::Result<(dsn::Classification, Vec<u8>)> {
    let work = move || {
        let mut text = Vec::new();
        report.rewind()?;
        report.take(LOOKED_AT).read_to_end(&mut text)?;
        Ok((dsn::classify(&text, &recipient), text))
    };
    spawn_blocking(work).await?
}
