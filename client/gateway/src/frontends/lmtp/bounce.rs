//! Mails to the gateway's own domain: bounces, other delivery status notifications, and automatic replies.
//!
//! | report about an invitation | what is done |
//! |---|---|
//! | a permanent failure | see [`deliver`]; if the mail is already final, it is reported |
//! | a failure behind an alias, a delay, a hold | it is reported, and the mail stays open |
//! | an automatic reply, an unknown report | it is reported, and attached to the notification |
//! | a spam complaint | it is dropped, since the invitation has arrived |
//! | a success | it is reported if it comes from the provider's Postfix, and else dropped |
//!
//! The bounce of a reminder, a code or a notification is reported, and ends nothing. A report goes to the timeline, the
//! API, the webhooks and the sender.
//!
//! A server that is not known as the recipient's MX, such as Postfix's `relayhost`, may refuse a mail before the
//! recipient's server has seen it. If it does so after the mail's data, it has refused the provider, unless the reply
//! is clearly about size, content, an address, or a full mailbox that it names.
//!
//! A success counts only if it quotes the secret envelope ID, which the sender never sees, and has no `Received` field
//! that names a client.

use std::io::{Read as _, Seek as _};

use fairpost::{Span, Timestamp};
use fairpost_mime::dsn;
use fairpost_mime::dsn::{Acceptance, Cause, Classification};
use tokio::task::spawn_blocking;

use super::reply::Reply;
use crate::common::metrics;
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::deliver;
use crate::model::{
    DeliveryReport, Mail, Obstacle, Purpose, Stage, TimelineEventKind, domain, without_secrets,
};
use crate::services::smtp::{ReturnPath, dns};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::delivery_reports::NewReport;
use crate::storage::store::return_paths::SentMail;

/// A report that took longer has waited in Postfix's queue, so its own, coarser time is the better one.
const MAX_DIRECT_REPORT_DELAY: Span = Span::from_seconds(5);
/// How much of a mail is parsed. A report comes before the mail that it returns.
const MAX_PARSED_BYTES: u64 = 1 << 20;

/// Whether an address is of the gateway's own domain, where nobody has a mailbox.
pub(super) fn is_for_gateway(config: &Config, to: &str) -> bool {
    to.rsplit_once('@').is_some_and(|(_, domain)| domain.eq_ignore_ascii_case(&config.domain))
}

/// Whether this is one of the gateway's return paths under another domain, which it may have had before.
pub(super) async fn is_former_return_path(gateway: &Gateway, to: &str) -> Result<bool, Reply> {
    let Some(id) = ReturnPath::id_in_any_domain(to).filter(|_| !is_for_gateway(&gateway.config, to)) else {
        return Ok(false);
    };
    gateway.store.knows_return_path(&id).await.map_err(|error| deferral(&error.into()))
}

/// Checks whether a mail to the gateway's own domain is accepted.
pub(super) fn check_envelope(config: &Config, from: &str, to: &str) -> Result<(), Reply> {
    // A mail with the null sender must not bounce, so it is accepted and dropped.
    if from.is_empty() || ReturnPath::parse(config, to).is_some() {
        return Ok(());
    }
    let text = format!(
        "nobody reads mail to {to}: write to the sender or the recipient of the certified mail instead"
    );
    Err(Reply::new(550, "5.1.1", text))
}

/// Handles a mail to the gateway's own domain, or to a former return path.
pub(super) async fn handle_mail(gateway: &Gateway, to: &str, report: SpooledBuffer) -> Reply {
    let result = match ReturnPath::id_in_any_domain(to) {
        Some(id) => record_report(gateway, &id, report).await,
        None => Ok(false),
    };
    match result {
        Ok(true) => Reply::new(250, "2.0.0", "noted"),
        Ok(false) => Reply::new(250, "2.0.0", "accepted, no action needed"),
        Err(error) => deferral(&error),
    }
}

fn deferral(error: &anyhow::Error) -> Reply {
    tracing::error!("cannot store a bounce or DSN now: {error:#}");
    Reply::new(451, "4.3.0", "cannot store the delivery report now: try again later")
}

/// Returns whether the report changed anything.
async fn record_report(gateway: &Gateway, return_id: &str, report: SpooledBuffer) -> anyhow::Result<bool> {
    let store = &gateway.store;
    let sent_mail = store.mail_by_return_path(return_id).await?;
    let ParsedReport { text, class, mut cause, acceptance, rejecting_next_hop } =
        parse_report(report, sent_mail.as_ref()).await?;
    let is_bounced_code = cause.is_some() && store.mark_code_bounced(return_id).await?;
    if is_bounced_code {
        metrics::code_bounced();
    }
    let Some(SentMail { mail, purpose, offered_at, .. }) = sent_mail else { return Ok(is_bounced_code) };
    if let Some(acceptance) = acceptance {
        return record_acceptance(gateway, &mail, return_id, offered_at, acceptance).await;
    }
    // A rejecting server that is not known as the recipient's MX counts as Postfix's `relayhost`: blaming the
    // recipient's address would withdraw the mail, which can't be undone.
    if let (Purpose::Invitation(attempt), Some((host, cause_at_relay))) = (purpose, rejecting_next_hop)
        && !dns::is_mail_exchanger(gateway.config.relay.resolver, &host, domain(&mail.recipient)).await
        && !(cause == Some(Cause::Filter)
            && deliver::can_retry(gateway, &mail, attempt, Cause::Filter).await?)
    {
        cause = Some(if attempt.is_link_only { cause_at_relay.for_link_at_relay() } else { cause_at_relay });
    }
    match (purpose, &class, cause) {
        (Purpose::Invitation(attempt), Classification::Failed(reason), Some(cause)) => {
            return deliver::handle_bounce(gateway, &mail, attempt, cause, reason.clone()).await;
        }
        // An alias often has only one target, so retry as if the whole delivery had failed.
        (
            Purpose::Invitation(attempt),
            Classification::BranchFailed { address, reason },
            Some(cause @ (Cause::Size | Cause::Filter)),
        ) if deliver::can_retry(gateway, &mail, attempt, cause).await? => {
            return deliver::handle_bounce(gateway, &mail, attempt, cause, format!("{address}: {reason}"))
                .await;
        }
        (Purpose::WithdrawalNotice, Classification::Failed(reason) | Classification::Held(reason), _) => {
            store
                .add_timeline_entry(&mail.exchange, TimelineEventKind::WithdrawalNoticeFailed, reason)
                .await?;
            return Ok(true);
        }
        (_, Classification::Failed(_), Some(Cause::Provider)) => metrics::relay_refused(),
        _ => {}
    }
    // A recipient who has answered had the invitation and the code, and a withdrawn mail needs neither.
    let is_irrelevant =
        mail.stage.is_end() && mail.stage != Stage::Expired && purpose != Purpose::AcceptanceNotice;
    // A failure must not count as a duplicate of the delay warning before it.
    let deduplication_key = format!("{return_id} {}", cause.is_some());
    Ok(match to_report(purpose, class) {
        Some(DeliveryReport::Delayed(_) | DeliveryReport::Blocked(..)) if is_irrelevant => is_bounced_code,
        Some(report @ (DeliveryReport::AutoReply | DeliveryReport::Unknown)) => {
            store.add_report(&mail.id, &report, Some(&text)).await?
        }
        Some(report) => {
            store.store_report(&mail.id, NewReport::new(report, deduplication_key.as_bytes())).await?
        }
        None => false,
    })
}

/// Converts a classified DSN to a report for the sender. `BranchFailed` is a failure behind an alias, and `Held` means
/// held by a filter.
fn to_report(purpose: Purpose, class: Classification) -> Option<DeliveryReport> {
    use Classification::{AutoReply, BranchFailed, Delayed, Failed, Held, Unknown};
    Some(match (purpose, class) {
        (Purpose::Invitation(_), BranchFailed { address, reason }) => {
            DeliveryReport::BranchFailed { address, reason }
        }
        (Purpose::Invitation(_), Delayed(reason)) => DeliveryReport::Delayed(reason),
        (Purpose::Invitation(_), Held(reason)) => DeliveryReport::Held(reason),
        (Purpose::Invitation(_), AutoReply) => DeliveryReport::AutoReply,
        (Purpose::Invitation(_), Unknown) => DeliveryReport::Unknown,
        // Pass on only the reason: the bounce itself quotes the one-time code.
        (
            Purpose::OneTimeCode,
            Failed(reason) | Held(reason) | Delayed(reason) | BranchFailed { reason, .. },
        ) => DeliveryReport::Blocked(Obstacle::Code, without_secrets(&reason)),
        (Purpose::AcceptanceNotice, Failed(reason) | Held(reason)) => {
            DeliveryReport::Blocked(Obstacle::Notice, without_secrets(&reason))
        }
        (Purpose::Reminder, Failed(reason) | Held(reason) | BranchFailed { reason, .. }) => {
            DeliveryReport::ReminderFailed(reason)
        }
        (Purpose::SenderNotification, Failed(reason) | Held(reason) | BranchFailed { reason, .. }) => {
            DeliveryReport::NotificationFailed(reason)
        }
        _ => return None,
    })
}

/// Records a success DSN for a mail that was submitted to Postfix at `offered_at`. Returns whether it is new.
async fn record_acceptance(
    gateway: &Gateway,
    mail: &Mail,
    return_id: &str,
    offered_at: Option<Timestamp>,
    acceptance: Acceptance,
) -> anyhow::Result<bool> {
    let (Acceptance { host, reply, is_delivered, time }, now) = (acceptance, fairpost::now());
    let delayed_report_time =
        time.and_then(Timestamp::from_seconds).filter(|time| time.plus(MAX_DIRECT_REPORT_DELAY) < now);
    // The report's time is truncated to whole seconds. Use the end of that second, so that it does not precede the
    // invitation's time.
    let delayed_report_time = delayed_report_time.map(|time| time.plus(Span::from_millis(999)));
    let is_recipients_server = is_delivered
        || dns::is_mail_exchanger(gateway.config.relay.resolver, &host, domain(&mail.recipient)).await;
    let report = NewReport::new(
        DeliveryReport::Accepted { host, reply, is_recipients: is_recipients_server },
        return_id.as_bytes(),
    );
    // The mail server's clock may be behind.
    let at = delayed_report_time
        .unwrap_or(now)
        .max(offered_at.map_or(mail.created, |at| at.plus(Span::from_millis(1))));
    let is_new = gateway.store.store_report(&mail.id, NewReport { at, ..report }).await?;
    if delayed_report_time.is_some() {
        gateway.store.confirm_first_submission(mail, None).await?;
    }
    Ok(is_new)
}

struct ParsedReport {
    /// The part of the report that was read, without the ENVID, since the sender may get it.
    text: Vec<u8>,
    class: Classification,
    /// What a failure is about.
    cause: Option<Cause>,
    acceptance: Option<Acceptance>,
    /// The server that refused the mail from Postfix, and the cause if that is its relay.
    rejecting_next_hop: Option<(String, Cause)>,
}

async fn parse_report(
    mut report: SpooledBuffer,
    sent_mail: Option<&SentMail>,
) -> anyhow::Result<ParsedReport> {
    let envelope_id = sent_mail.and_then(|sent_mail| sent_mail.envelope_id.clone());
    let addressee = sent_mail.map_or(String::new(), |sent_mail| match sent_mail.purpose {
        Purpose::SenderNotification => sent_mail.mail.sender.to_string(),
        _ => sent_mail.mail.recipient.to_string(),
    });
    let work = move || {
        let (mut text, mut acceptance) = (Vec::new(), None);
        report.rewind()?;
        report.take(MAX_PARSED_BYTES).read_to_end(&mut text)?;
        if let Some(id) = envelope_id {
            acceptance = dsn::acceptance(&text, &id);
            for start in 0..text.len() {
                if let Some(found) =
                    text.get_mut(start..start + id.len()).filter(|found| **found == *id.as_bytes())
                {
                    found.fill(b'x');
                }
            }
        }
        let class = dsn::classify(&text, &addressee);
        let cause = match &class {
            Classification::Failed(reason) | Classification::BranchFailed { reason, .. } => {
                Some(dsn::cause(&text, reason))
            }
            _ => None,
        };
        let rejecting_next_hop = match &class {
            // A mail store behind LMTP replies to the end of DATA for each recipient, and names the mailbox.
            Classification::Failed(reason)
                if cause == Some(Cause::MailboxFull)
                    && reason.to_lowercase().contains(&addressee.to_lowercase()) =>
            {
                None
            }
            Classification::Failed(reason) => {
                dsn::refusing_next_hop(&text).map(|host| (host, dsn::cause_at_relay(&text, reason)))
            }
            _ => None,
        };
        Ok(ParsedReport { text, class, cause, acceptance, rejecting_next_hop })
    };
    spawn_blocking(work).await?
}
