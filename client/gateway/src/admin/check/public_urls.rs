//! The host names in links, and the reverse proxy in front of the pages.

use std::time::Duration;

use reqwest::Url;
use reqwest::tls::TlsInfo;
use tokio::time::timeout;
use x509_cert::Certificate;
use x509_cert::der::Decode as _;

use super::{Check, Finding, Severity};
use crate::config::Config;

/// A web server's certificate with fewer days should have been renewed.
const SOON: u64 = 14;

pub(super) async fn look(config: &Config, patience: Duration) -> Vec<Finding> {
    let mut checks = Vec::new();
    if let Some(pickup) = &config.pickup {
        checks.push(page("pickup.url", &pickup.url, patience).await);
    }
    if let Some(url) = config.portal_url() {
        checks.push(page("portal.url", url, patience).await);
    }
    if config.directory.is_some() {
        for domain in config.customers.iter() {
            let url = format!("https://fairpost.{domain}/");
            checks.push(page("directory", &url, patience).await);
        }
    }
    checks
}

/// Checks that this URL leads to a web server with a valid certificate.
async fn page(key: &str, address: &str, patience: Duration) -> Finding {
    let check = Check { name: "name", subject: key };
    let url = match address.parse::<Url>() {
        Ok(url) if url.host_str().is_some() => url,
        _ => {
            return check
                .fails(format!("{address:?} is not a URL"), "write it like https://pickup.example.org");
        }
    };
    let (host, port) = (url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or(443));
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let found = timeout(patience, tokio::net::lookup_host((bare, port))).await;
    if !found.is_ok_and(|found| found.is_ok_and(|found| found.count() > 0)) {
        let advice = "add a DNS record for this name that points to the gateway's reverse proxy";
        return check.fails(format!("the name {host} does not resolve"), advice);
    }
    if url.scheme() != "https" {
        let advice = "put a reverse proxy with a TLS certificate in front of the gateway, and use https://";
        return check.is(Severity::Warning, format!("{address} is not encrypted"), advice);
    }
    certificate(check, url, patience).await
}

async fn certificate(check: Check<'_>, url: Url, patience: Duration) -> Finding {
    let client = reqwest::Client::builder()
        .timeout(patience)
        .tls_info(true)
        .redirect(reqwest::redirect::Policy::none());
    let asked = match client.build() {
        Ok(client) => client.head(url.clone()).send().await,
        Err(error) => Err(error),
    };
    let answer = match asked {
        Ok(answer) => answer,
        Err(error) => {
            let reason = std::iter::successors(Some(&error as &(dyn std::error::Error + 'static)), |error| {
                error.source()
            })
            .last();
            let reason = reason.map_or_else(String::new, ToString::to_string);
            let advice = "check that the reverse proxy is running, and that its certificate is for this name, \
                          unexpired and from a trusted CA";
            return check.fails(format!("{url}: {reason}"), advice);
        }
    };
    if answer.status().is_server_error() {
        let found = format!("{url} answers {}", answer.status());
        return check.fails(
            found,
            "the reverse proxy is running, but cannot reach the gateway: check its configuration",
        );
    }
    let days = answer.extensions().get::<TlsInfo>().and_then(TlsInfo::peer_certificate).and_then(days_left);
    match days {
        Some(days) if days < SOON => {
            let advice = "renew the certificate, and check that automatic renewal is running (`systemctl list-timers`)";
            check.is(Severity::Warning, format!("the certificate of {url} expires in {days} days"), advice)
        }
        _ => check.ok(format!("{url} is reachable, and its certificate is valid")),
    }
}

fn days_left(certificate: &[u8]) -> Option<u64> {
    let certificate = Certificate::from_der(certificate).ok()?;
    let end = certificate.tbs_certificate.validity.not_after.to_unix_duration().as_secs();
    Some(end.saturating_sub(fairpost::now().seconds()) / 86_400)
}
