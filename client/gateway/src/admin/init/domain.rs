//! The instructions for a customer domain: its DNS record, and the rule in its hosted mail service.

use anyhow::{Context as _, ensure};
use fairpost::internal::address;
use sha2::{Digest as _, Sha256};

use crate::config::Config;
use crate::delivery::certify_mail::mail_header::CONNECTOR_SECRET;
use crate::model::{domain, random_id};

/// What the provider and the customer's administrator must enter. `with_connector` generates a new secret.
///
/// # Errors
///
/// When the configuration lacks the domain or the connector.
pub fn instructions(config: &Config, name: &str, with_connector: bool) -> anyhow::Result<String> {
    let postmaster = address::read(&format!("postmaster@{}", name.trim().trim_end_matches('.')));
    let postmaster = postmaster.with_context(|| format!("{name:?} is not a valid mail domain"))?;
    let (domain, gateway_domain) = (domain(&postmaster), &config.domain);
    ensure!(config.is_customer(&postmaster), "add {domain} to `customers` or `customer_directory` first");
    let mut text = format!(
        "For the administrator of {domain}\n\n\
         Add this DNS record, unless the name exists already, so that invitations in your name pass DMARC:\n\n    \
         fairpost._domainkey.{domain}. CNAME fairpost._domainkey.{gateway_domain}.\n\n\
         The domain also needs a DMARC record at _dmarc.{domain}: Gmail and Outlook require one from 5,000 mails \
         a day.\n"
    );
    if with_connector {
        let connector = config.connector.as_ref().context("the configuration has no table [connector]")?;
        let (host, port) = connector.host.split_once(':').unwrap_or((&connector.host, "25"));
        let secret = random_id();
        let microsoft_instructions = if port == "25" {
            format!(
                include_str!("connector-microsoft.txt"),
                domain = domain,
                host = host,
                field = CONNECTOR_SECRET,
                secret = secret
            )
        } else {
            format!(
                "Microsoft 365 connects only to port 25, and so cannot use this connector on port {port}.\n"
            )
        };
        text += &format!(
            include_str!("connector.txt"),
            domain = domain,
            pattern = domain.replace('.', "\\."),
            microsoft = microsoft_instructions,
            own = gateway_domain,
            host = host,
            port = port,
            field = CONNECTOR_SECRET,
            secret = secret,
            digest = hex::encode(Sha256::digest(&secret)),
        );
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    #[test]
    fn printed_rules_suit_the_vendors_forms() {
        let [usual, other] = ["in.example.org", "in.example.org:10588"].map(|host| {
            let tables = format!(
                "submission.listen = '127.0.0.1:0'\n[connector]\nlisten = '127.0.0.1:0'\nhost = '{host}'"
            );
            super::instructions(&crate::testing::Provider::new().config(&tables), "example.org", true)
                .unwrap()
        });
        for words in [
            "-SetHeaderName X-Fairpost-Connector",
            "-RuleErrorAction Defer",
            " Fairpost-Connector: ",
            r"@example\.org$",
        ] {
            assert!(usual.contains(words), "{words}: {usual}");
        }
        assert!(other.contains("port 10588, and") && !other.contains("New-"), "{other}");
    }
}
