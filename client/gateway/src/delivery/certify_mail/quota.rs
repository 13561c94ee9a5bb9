//! Each customer domain's quota for stored mails.

use anyhow::Context as _;

use super::SubmissionRejection;
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::model::Exchange;

/// Smaller mails neither count nor are refused, so a full quota stops no ordinary letter.
const MIN_COUNTED_BYTES: u64 = 1_000_000;
/// The default quota applies only to mails above the size limit for SMTP.
const DEFAULT_QUOTA: u64 = 100_000_000_000;

fn configured_quota(config: &Config, domain: &str) -> Option<u64> {
    config
        .domains
        .get(&domain.to_ascii_lowercase())
        .and_then(|profile| profile.quota_bytes)
        .or(config.provider.quota_bytes)
}

/// The quota that a mail of this size has to fit into.
fn quota_for(config: &Config, domain: &str, bytes: u64) -> Option<u64> {
    let default = (bytes > config.max_smtp_bytes()).then_some(DEFAULT_QUOTA);
    configured_quota(config, domain).or(default).filter(|_| bytes >= MIN_COUNTED_BYTES)
}

pub(crate) async fn quota_left(gateway: &Gateway, domain: &str) -> anyhow::Result<u64> {
    let used_bytes = gateway.store.stored_bytes(domain).await.context("cannot read the quota")?;
    Ok(configured_quota(&gateway.config, domain).unwrap_or(DEFAULT_QUOTA).saturating_sub(used_bytes))
}

/// Refuses mails that would not fit, before any work is spent on them.
pub(crate) async fn check_quota(
    gateway: &Gateway,
    domain: &str,
    bytes: u64,
    copies: u64,
) -> Result<(), SubmissionRejection> {
    let Some(quota) = quota_for(&gateway.config, domain, bytes) else { return Ok(()) };
    let left = quota_left(gateway, domain).await?;
    if bytes.saturating_mul(copies) > left { Err(SubmissionRejection::Quota { left, quota }) } else { Ok(()) }
}

/// Like `check_quota`, for mails of these sizes.
pub(crate) async fn check_quota_for_all(
    gateway: &Gateway,
    domain: &str,
    sizes: &[u64],
) -> Result<(), SubmissionRejection> {
    let bytes_under_quota =
        sizes.iter().filter(|bytes| quota_for(&gateway.config, domain, **bytes).is_some()).sum();
    check_quota(gateway, domain, bytes_under_quota, 1).await
}

/// Charges a mail to the quota before its files are stored. After an error the caller must free it again.
pub(super) async fn reserve(
    gateway: &Gateway,
    domain: &str,
    exchange: &Exchange,
    bytes: u64,
) -> Result<(), SubmissionRejection> {
    if bytes < MIN_COUNTED_BYTES {
        return Ok(());
    }
    let quota = quota_for(&gateway.config, domain, bytes);
    // In turn, or the copies of one letter would all be refused although some fit.
    let _turn = match quota {
        Some(_) => Some(gateway.quota_lock.lock().await),
        None => None,
    };
    check_quota(gateway, domain, bytes, 1).await?;
    // Checking again after counting keeps several gateways from exceeding the quota together.
    gateway.store.count_mail_size(exchange, domain, bytes).await.context("cannot update the quota")?;
    let Some(quota) = quota else { return Ok(()) };
    let used_bytes = gateway.store.stored_bytes(domain).await.context("cannot read the quota")?;
    let left = quota.saturating_sub(used_bytes.saturating_sub(bytes));
    if used_bytes > quota { Err(SubmissionRejection::Quota { left, quota }) } else { Ok(()) }
}
