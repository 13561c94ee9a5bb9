//! What stops a start, and has no check of its own. It calls the code that the start calls.

use anyhow::Context as _;

use super::{Check, Finding, Severity};
use crate::config::Config;
use crate::frontends::pickup_pages;
use crate::services::clusters::ClusterPool;
use crate::services::customers::Customers;
use crate::services::recipient_keys;
use crate::services::webhooks::Webhooks;
use crate::storage::encryption_at_rest::StorageCipher;

pub(super) fn check_start(config: &Config, earlier_findings: &[Finding]) -> Vec<Finding> {
    let open_customers = || {
        let clusters = ClusterPool::open(&config.clusters, &config.data).context("clusters")?;
        Customers::check_settings(config, StorageCipher::open(&config.keys, &config.recovery)?, &clusters)
    };
    // A missing key or CA would be reported a second time.
    let lacks_keys = earlier_findings
        .iter()
        .any(|finding| finding.level == Severity::Failure && ["keys", "authority"].contains(&finding.check));
    let results = [
        config.api.as_ref().map_or(Ok(()), Webhooks::check_settings),
        recipient_keys::configured_urls(&config.cards).map(drop),
        config.pickup.as_ref().map(pickup_pages::base_path).transpose().map(drop),
        if lacks_keys { Ok(()) } else { open_customers() },
    ];
    let check = Check { name: "start", subject: "" };
    let advice = "fix this setting: the gateway does not start with it";
    results
        .into_iter()
        .filter_map(Result::err)
        .map(|error| check.failure(format!("{error:#}"), advice))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Provider;

    #[tokio::test]
    async fn settings_that_stop_the_start_fail() {
        let provider = Provider::new();
        for (settings, valid, invalid, message) in [
            (
                "api = { listen = '127.0.0.1:1', internal_webhooks = ['X'] }",
                "http://crm.internal:80",
                "crm.internal:80",
                "internal_webhooks",
            ),
            (
                "cards.directories = { 'example.net' = 'X' }",
                "https://cards.example.net",
                "cards.example.net",
                "cards.directories",
            ),
            (
                "pickup = { listen = '127.0.0.1:1', authority = 'ca', url = 'https://example.org/X' }",
                "post",
                "a;b",
                "pickup.url",
            ),
        ] {
            assert_eq!(check_start(&provider.config(&settings.replace('X', valid)), &[]), []);
            let findings = check_start(&provider.config(&settings.replace('X', invalid)), &[]);
            assert!(matches!(&*findings, [only] if only.found.contains(message)), "{findings:?}");
        }
    }
}
