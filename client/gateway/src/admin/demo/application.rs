//! What an application needs of the demo: the API's URL, its keys, and its webhook's secret. A restart keeps the
//! secrets.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context as _, ensure};
use fairpost::internal::sandbox::{Sandbox, Settings};
use fairpost::internal::secret_file::{self, OutputPath};
use url::{Host, Url};

use super::recipient::http_client;
use crate::delivery::gateway::Gateway;
use crate::frontends::api::keys;
use crate::model::KeyPurpose;

const CUSTOMER_DOMAIN: &str = "example.org";

/// The origin of a webhook, which must be on this machine.
pub(super) fn local_origin(url: &Url) -> anyhow::Result<String> {
    let is_local = url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    });
    ensure!(
        is_local && ["http", "https"].contains(&url.scheme()),
        "--webhook: the demo calls only this machine, so give a URL such as http://127.0.0.1:3000/fairpost"
    );
    Ok(url.origin().ascii_serialization())
}

/// The settings for a developer's program. Creates the API key and registers the webhook if necessary.
pub(super) async fn settings(
    sandbox: &Sandbox,
    gateway: &Gateway,
    pages_address: SocketAddr,
    webhook: Option<&Url>,
) -> anyhow::Result<Settings> {
    let gateway_directory = sandbox.path().join("gateway");
    let api = format!("http://{}", gateway.config.api.as_ref().context("the demo has no [api]")?.listen);
    let key = load_or_create_key(gateway, &gateway_directory.join("api.key"), KeyPurpose::Send).await?;
    let receiving_key =
        load_or_create_key(gateway, &gateway_directory.join("receiving.key"), KeyPurpose::Receive).await?;
    let mut settings = vec![
        ("api", api.clone()),
        ("api_key", key.clone()),
        ("receiving_key", receiving_key),
        ("demo", format!("http://{pages_address}")),
        ("cluster", sandbox.file("cluster/cluster.trust")),
        ("seal_ca", sandbox.file("gateway/seal-ca.crt")),
        ("support_token", secret_file::read(&gateway_directory.join("support.token"))?.to_string()),
    ];
    if let Some(url) = webhook {
        settings.push(("webhook_secret", register_webhook(gateway, &api, &key, url.as_str()).await?));
    }
    Ok(Settings(settings))
}

async fn load_or_create_key(gateway: &Gateway, path: &Path, purpose: KeyPurpose) -> anyhow::Result<String> {
    if !path.try_exists()? {
        let database = gateway.store.database();
        write_secret(
            path,
            &keys::add_for(purpose, database, &gateway.config, CUSTOMER_DOMAIN, "Demo").await?.1,
        )?;
    }
    Ok(secret_file::read(path)?.to_string())
}

/// Registers the endpoint unless it exists, and returns its secret.
async fn register_webhook(gateway: &Gateway, api: &str, key: &str, url: &str) -> anyhow::Result<String> {
    let owner = keys::read_owner(CUSTOMER_DOMAIN)?;
    let endpoints = &gateway.webhooks.endpoints;
    for endpoint in endpoints.list(&owner).await? {
        if endpoint.url == url && endpoint.purpose() == KeyPurpose::Send {
            endpoints.enable(&owner, &endpoint.id).await?;
            return Ok(str::from_utf8(&gateway.vault.decrypt(&endpoint.secret)?)?.to_owned());
        }
        // An endpoint from an earlier run of the demo can't be called any more, but would count towards the limit on
        // webhooks.
        if gateway.webhooks.check_url(&endpoint.url).is_err() {
            endpoints.remove(&owner, &endpoint.id).await?;
        }
    }
    let request = http_client()?.post(format!("{api}/v1/webhooks")).bearer_auth(key);
    let request =
        request.header("content-type", "application/json").body(serde_json::json!({"url": url}).to_string());
    let response: serde_json::Value = serde_json::from_slice(&request.send().await?.bytes().await?)?;
    let secret = response.get("secret").and_then(|secret| secret.as_str());
    Ok(secret.with_context(|| format!("--webhook: {response}"))?.to_owned())
}

pub(super) fn write_secret(path: &Path, text: &str) -> anyhow::Result<()> {
    Ok(OutputPath::find(path)?.write(|file| file.write_all(text.as_bytes()))?)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_loopback_urls_are_local() {
        let origin = |url: &str| super::local_origin(&url.parse().unwrap()).ok();
        for local in ["http://127.0.0.1:3000", "http://localhost:3000", "https://[::1]"] {
            assert_eq!(origin(&format!("{local}/hook?a")).as_deref(), Some(local));
        }
        for other in
            ["https://example.org/", "http://localhost.example.org/", "http://192.0.2.1/", "localhost:3000"]
        {
            assert_eq!(origin(other), None, "{other}");
        }
    }
}
