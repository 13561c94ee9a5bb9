//! Whether the gateway appears under one operator's name, which for a provider must not be a customer's.

use std::collections::BTreeSet;

use fairpost::internal::address;
use reqwest::Url;

use super::{Check, Finding, Severity};
use crate::config::Config;
use crate::services::user_certificate_ca;

pub(super) fn check_operator_id(config: &Config) -> Option<Finding> {
    let check = Check { name: "operator ID", subject: "" };
    let ids = user_certificate_ca::operator_ids(config);
    let (id, last_id) = (ids.first()?, ids.last()?);
    if id != last_id {
        return Some(check.failure(
            format!(
                "this gateway's CAs have both {id} and {last_id}, so they look like those of two providers"
            ),
            "replace a CA, and have the cluster's operators remove it: see `fairpost-gateway ca`",
        ));
    }
    let is_provider =
        user_certificate_ca::read_ca_details(&config.authority).is_ok_and(|ca| ca.domains.is_none());
    let exposed_customers = customers_in_shared_settings(config, id.as_str());
    Some(match exposed_customers.first().filter(|_| is_provider) {
        Some(customer) => check.finding(
            Severity::Note,
            format!("the mails and evidence of all customers show {customer}, which is a customer domain"),
            "unless that domain is yours, take it out of domain, pickup.url, provider.name and provider.help",
        ),
        None => check.ok(format!("this gateway's operator ID is {id}")),
    })
}

/// The customer domains, other than the operator's own, in the settings that all customers share.
fn customers_in_shared_settings(config: &Config, operator_domain: &str) -> BTreeSet<String> {
    let url = config.pickup_url().and_then(|url| Url::parse(url).ok());
    let (name, help) = (config.provider.name.as_deref(), config.provider.help.as_deref());
    let shared_settings = [Some(config.domain.as_str()), url.as_ref().and_then(Url::host_str), name, help];
    let with_parent_domains =
        |text| std::iter::successors(text, |text: &&str| Some(text.split_once(['.', '@'])?.1));
    let is_customer = |name: &&str| {
        address::read(&format!("nobody@{name}")).is_ok_and(|address| config.is_customer(&address))
    };
    shared_settings
        .into_iter()
        .flat_map(with_parent_domains)
        .filter(is_customer)
        .filter(|name| *name != operator_domain)
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Provider;

    #[test]
    fn a_second_operator_id_and_exposed_customers_are_found() {
        let provider = Provider::new();
        for name in ["example.org", "post.example"] {
            let id = user_certificate_ca::read_operator_id(name).unwrap();
            user_certificate_ca::create(Some(&id), &provider.folder.path().join(name), "CA", &[], None)
                .unwrap();
        }
        let level = |more| check_operator_id(&provider.config(more)).map(|finding| finding.level);
        assert_eq!(level(""), None);
        assert_eq!(level("authority = 'example.org'\nconfirming_authorities = ['ca']"), Some(Severity::Ok));
        assert_eq!(level("authority = 'post.example'"), Some(Severity::Note));
        assert_eq!(
            level("authority = 'example.org'\nprovider.help = 'it@example.com'"),
            Some(Severity::Note)
        );
        let both = "authority = 'post.example'\nconfirming_authorities = ['example.org']";
        assert_eq!(level(both), Some(Severity::Failure));
    }
}
