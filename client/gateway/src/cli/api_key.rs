//! `fairpost-gateway api-key`: manages the keys for the HTTP API.

use std::io::Write as _;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use fairpost_gateway::frontends::api::keys;
use fairpost_gateway::model::{ApiKey, KeyPurpose};
use fairpost_gateway::services::journal::Action;
use fairpost_gateway::storage::store::Database;
use fairpost_gateway::storage::store::records::Act;
use serde::Serialize;

use super::backup::save_acts;
use super::output::{OutputFormat, print};
use super::{ConfigArgs, Exit, block_on, webhook};

const JSON_VERSION: u32 = 1;

/// Manage the API keys with which customers' programs send or receive mails over HTTP.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    New(NewApiKeyArgs),
    List(List),
    Remove(Remove),
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        match self {
            Self::New(command) => command.run(),
            Self::List(command) => command.run(),
            Self::Remove(command) => command.run(),
        }
    }
}

/// Create an API key and print it. It is shown only once.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway api-key new --name billing anna@example.org\n  \
    fairpost-gateway api-key new --receive --name mailroom example.org")]
pub(super) struct NewApiKeyArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// A name that says what the key is for.
    #[arg(long, value_name = "TEXT")]
    name: String,
    /// Create a key that receives instead of sending: it accepts, declines and reads the mails to ADDRESS, in their
    /// recipients' names.
    #[arg(long)]
    receive: bool,
    /// Whom the key may act for: a customer's address, or a whole domain.
    #[arg(value_name = "ADDRESS")]
    owner: String,
}

impl NewApiKeyArgs {
    fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read()?;
        let secret = block_on(Box::pin(async {
            let database = Database::open_existing(&config.database()).await?;
            let purpose = if self.receive { KeyPurpose::Receive } else { KeyPurpose::Send };
            let secret = keys::grant(&database, &config, &self.owner, &self.name, purpose).await?;
            save_acts(&config, database).await;
            Ok(secret)
        }))?;
        print(&format!("{secret}\n"))?;
        Ok(Exit::Done)
    }
}

/// List the keys, without their secrets.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway api-key list")]
pub(super) struct List {
    #[command(flatten)]
    config: ConfigArgs,
    #[command(flatten)]
    form: OutputFormat,
}

#[derive(Debug, Serialize)]
struct Report {
    version: u32,
    keys: Vec<KeyRow>,
}

#[derive(Debug, Serialize)]
struct KeyRow {
    id: String,
    owner: String,
    purpose: &'static str,
    name: String,
    created: String,
    used: Option<String>,
}

impl From<ApiKey> for KeyRow {
    fn from(key: ApiKey) -> Self {
        Self {
            owner: key.owner.to_string(),
            purpose: key.purpose.name(),
            created: key.created.to_string(),
            used: key.used.map(|time| time.to_string()),
            id: key.id,
            name: key.name,
        }
    }
}

impl List {
    fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read_without_customer_files()?;
        let keys = block_on(async {
            let database = Database::inspect_existing(&config.database()).await?;
            database.api_keys().await
        })?;
        let report = Report { version: JSON_VERSION, keys: keys.into_iter().map(KeyRow::from).collect() };
        self.form.print(&report, |report| {
            let render_row = |key: &KeyRow| {
                let KeyRow { id, owner, purpose, name, used, .. } = key;
                format!(
                    "{id}  {owner}  {name:?}  to {purpose}  used {}\n",
                    used.as_deref().unwrap_or("never")
                )
            };
            report.keys.iter().map(render_row).collect()
        })?;
        Ok(Exit::Done)
    }
}

/// Revoke an API key: it is refused from now on. Names the webhooks that its owner keeps.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway api-key remove key_3f6b0c7e91d2")]
pub(super) struct Remove {
    #[command(flatten)]
    config: ConfigArgs,
    /// The key's id, as `api-key list` shows it.
    id: String,
}

impl Remove {
    fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read_without_customer_files()?;
        let webhooks = block_on(Box::pin(async {
            let database = Database::open_existing(&config.database()).await?;
            let key =
                database.api_keys().await?.into_iter().find(|key| key.id == self.id).with_context(|| {
                    format!("there is no key {:?}: `fairpost-gateway api-key list` lists all keys", self.id)
                })?;
            Action::new("api-key remove", &key.id).related(&key.owner).record(&database).await?;
            database.add_act(&Act::RemoveApiKey { id: key.id.clone() }).await?;
            database.remove_api_key(&key.id).await?;
            save_acts(&config, database.clone()).await;
            webhook::list(&database, Some(&key.owner)).await
        }))?;
        if !webhooks.is_empty() {
            let _ = write!(
                std::io::stderr(),
                "These webhooks stay, and are called while their owner has any key. If this one was stolen, remove \
                 those that the customer does not know with `fairpost-gateway webhook remove ID`.\n{}",
                webhook::render_list(&webhooks)
            );
        }
        Ok(Exit::Done)
    }
}
