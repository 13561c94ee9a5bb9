//! The host names in links, and the reverse proxy in front of the pages.

use std::time::Duration;

use reqwest::Url;
use reqwest::tls::TlsInfo;
use tokio::time::timeout;
use x509_cert::Certificate;
use x509_cert::der::Decode as _;

use super::{Check, Finding, Severity};
use crate::common::network;
use crate::config::Config;

/// A web server's certificate that expires within this many days should have been renewed.
const TLS_RENEWAL_DAYS: u64 = 14;

pub(super) async fn check_public_urls(config: &Config, time_limit: Duration) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(pickup) = &config.pickup {
        findings.push(check_url("pickup.url", &pickup.url, time_limit).await);
    }
    if let Some(url) = config.portal_url() {
        findings.push(check_url("portal.url", url, time_limit).await);
    }
    if config.directory.is_some() {
        for domain in config.customers.iter() {
            let url = format!("https://fairpost.{domain}/");
            findings.push(check_url("directory", &url, time_limit).await);
        }
    }
    findings
}

/// Checks that this URL leads to a web server with a valid certificate.
async fn check_url(setting: &str, address: &str, time_limit: Duration) -> Finding {
    let check = Check { name: "name", subject: setting };
    let url = match address.parse::<Url>() {
        Ok(url) if url.host_str().is_some() => url,
        _ => {
            return check
                .failure(format!("{address:?} is not a URL"), "write it like https://pickup.example.org");
        }
    };
    let (host, port) = (url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or(443));
    let unbracketed_host = host.trim_start_matches('[').trim_end_matches(']');
    let lookup = timeout(time_limit, tokio::net::lookup_host((unbracketed_host, port))).await;
    if !lookup.is_ok_and(|result| result.is_ok_and(|addresses| addresses.count() > 0)) {
        let advice = "add a DNS record for this name that points to the gateway's reverse proxy";
        return check.failure(format!("the name {host} does not resolve"), advice);
    }
    if url.scheme() != "https" {
        let advice = "put a reverse proxy with a TLS certificate in front of the gateway, and use https://";
        return check.finding(Severity::Warning, format!("{address} is not encrypted"), advice);
    }
    check_https(check, url, time_limit).await
}

async fn check_https(check: Check<'_>, url: Url, time_limit: Duration) -> Finding {
    let client =
        network::http_client().timeout(time_limit).tls_info(true).redirect(reqwest::redirect::Policy::none());
    let result = match client.build() {
        Ok(client) => client.head(url.clone()).send().await,
        Err(error) => Err(error),
    };
    let response = match result {
        Ok(response) => response,
        Err(error) => {
            let reason = std::iter::successors(Some(&error as &(dyn std::error::Error + 'static)), |error| {
                error.source()
            })
            .last();
            let reason = reason.map_or_else(String::new, ToString::to_string);
            let advice = "check that the reverse proxy is running, and that its certificate is for this name, \
                          unexpired and from a trusted CA";
            return check.failure(format!("{url}: {reason}"), advice);
        }
    };
    if response.status().is_server_error() {
        let message = format!("{url} answers {}", response.status());
        return check.failure(
            message,
            "the reverse proxy is running, but cannot reach the gateway: start that, or check the proxy's settings",
        );
    }
    let days = response.extensions().get::<TlsInfo>().and_then(TlsInfo::peer_certificate).and_then(days_left);
    match days {
        Some(days) if days < TLS_RENEWAL_DAYS => {
            let advice = "renew the certificate, and check that automatic renewal is running (`systemctl list-timers`)";
            check.finding(
                Severity::Warning,
                format!("the certificate of {url} expires in {days} days"),
                advice,
            )
        }
        _ => check.ok(format!("{url} is reachable, and its certificate is valid")),
    }
}

fn days_left(certificate: &[u8]) -> Option<u64> {
    let certificate = Certificate::from_der(certificate).ok()?;
    let not_after = certificate.tbs_certificate().validity().not_after.to_unix_duration().as_secs();
    Some(not_after.saturating_sub(fairpost::now().seconds()) / 86_400)
}
