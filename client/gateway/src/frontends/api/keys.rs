//! The API keys with which customers' programs call the HTTP API.
//!
//! # Guarantees
//!
//! - Only a hash of a key is stored: whoever reads the database can't call the API (`only_a_hash_of_a_key_is_stored`).
//! - A key is for the mails of one address, or of one domain, of this provider's customers ([`AddressOrDomain`]).
//! - A key either sends or receives ([`KeyPurpose`]).
//! - A key that was removed is refused from then on, on all gateways.

use anyhow::{bail, ensure};
use fairpost_proto::os_rng;
use rand::Rng as _;
use sha2::{Digest as _, Sha256};

use crate::config::Config;
use crate::model::{AddressOrDomain, ApiKey, KeyPurpose, domain};
use crate::services::journal::Action;
use crate::storage::store::gateway_domains::inactive_domain_advice;
use crate::storage::store::records::Act;
use crate::storage::store::{self, Database};

/// What the secret of a key begins with, so that scanners for leaked secrets know it.
const SECRET_PREFIX: &str = "fp_";
const MAX_NAME_BYTES: usize = 100;
/// The last use is noted to the hour: each request would write to the database otherwise.
const USE_RECORD_INTERVAL: fairpost::Span = fairpost::Span::from_seconds(3600);

/// Creates a sending key for `owner`, which is an address or a domain. Also returns its secret, which is stored
/// nowhere.
#[cfg(test)]
pub(crate) async fn add(
    database: &Database,
    config: &Config,
    owner: &str,
    name: &str,
) -> anyhow::Result<(ApiKey, String)> {
    add_for(KeyPurpose::Send, database, config, owner, name).await
}

pub(crate) async fn add_for(
    purpose: KeyPurpose,
    database: &Database,
    config: &Config,
    owner: &str,
    name: &str,
) -> anyhow::Result<(ApiKey, String)> {
    let (key, secret) = generate(config, owner, name, purpose)?;
    database.add_api_key(&key, &hash(&secret)).await?;
    Ok((key, secret))
}

/// Records the administrator's action in the journal, and then adds a key. Returns the secret.
///
/// # Errors
///
/// When `owner` is not in a customer domain, or `name` is empty, long or has control characters. Also when the domain
/// is inactive: the key would read its former owner's mails.
pub async fn grant(
    database: &Database,
    config: &Config,
    owner: &str,
    name: &str,
    purpose: KeyPurpose,
) -> anyhow::Result<String> {
    let (key, secret) = generate(config, owner, name, purpose)?;
    let domain = key.owner.domain();
    ensure!(!database.is_inactive_domain(domain).await?, inactive_domain_advice(domain));
    Action::new("api-key new", &key.owner)
        .flag("--receive", purpose == KeyPurpose::Receive)
        .related(&key.id)
        .record(database)
        .await?;
    // Before the reload that adds a new customer, this key would pass for a former owner's.
    database.admit_domain(domain).await?;
    database.add_api_key(&key, &hash(&secret)).await?;
    database.add_act(&Act::IssueSecret { owner: key.owner.to_string(), id: key.id }).await?;
    Ok(secret)
}

fn generate(
    config: &Config,
    owner: &str,
    name: &str,
    purpose: KeyPurpose,
) -> anyhow::Result<(ApiKey, String)> {
    let owner = read_owner(owner)?;
    let owner_domain = match &owner {
        AddressOrDomain::Address(address) => domain(address),
        AddressOrDomain::Domain(name) => name,
    };
    ensure!(
        config.customers.has(owner_domain),
        "{owner_domain} is not a customer domain of this gateway: see `customers` in the configuration"
    );
    let name = name.trim().to_owned();
    if name.is_empty() || name.len() > MAX_NAME_BYTES || name.chars().any(char::is_control) {
        bail!(
            "the name of an API key must be one line of 1 to {MAX_NAME_BYTES} characters: say what the key is for"
        );
    }
    let [mut id, mut secret] = [[0; 24]; 2];
    os_rng().fill_bytes(&mut id);
    os_rng().fill_bytes(&mut secret);
    let secret = format!("{SECRET_PREFIX}{}", hex::encode(secret));
    let id: String = hex::encode(id).chars().take(12).collect();
    let key = ApiKey { id: format!("key_{id}"), owner, purpose, name, created: fairpost::now(), used: None };
    Ok((key, secret))
}

/// Looks up the API key with this secret, and records its use.
pub(super) async fn find(database: &Database, secret: &str) -> store::Result<Option<ApiKey>> {
    if !secret.starts_with(SECRET_PREFIX) {
        return Ok(None);
    }
    let Some(key) = database.api_key(&hash(secret)).await? else { return Ok(None) };
    let now = fairpost::now();
    if key.used.is_none_or(|last_used_at| last_used_at.plus(USE_RECORD_INTERVAL) < now) {
        database.record_api_key_use(&key.id, now).await?;
    }
    Ok(Some(key))
}

/// Parses a key's owner: `anna@example.org` or `example.org`.
///
/// # Errors
///
/// When it is neither an address nor a domain.
pub fn read_owner(input: &str) -> anyhow::Result<AddressOrDomain> {
    let input = input.trim();
    let as_address = if input.contains('@') { input.to_owned() } else { format!("somebody@{input}") };
    let address = fairpost::internal::address::read(&as_address)?;
    Ok(if input.contains('@') {
        AddressOrDomain::Address(address)
    } else {
        AddressOrDomain::Domain(domain(&address).to_owned())
    })
}

/// The secret is random and long: a hash that is slow to compute would protect it no better.
fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}
