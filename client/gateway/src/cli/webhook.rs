//! `fairpost-gateway webhook`.

use anyhow::Context as _;
use clap::Subcommand;
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::model::AddressOrDomain;
use fairpost_gateway::services::journal::Action;
use fairpost_gateway::storage::store::Database;
use fairpost_gateway::storage::store::records::Act;
use fairpost_gateway::storage::store::webhooks::Webhook;

use super::backup::save_acts;
use super::output::OutputFormat;
use super::{ConfigArgs, Exit, block_on};

const JSON_VERSION: u32 = 1;

/// List and remove the webhooks that customers' programs have registered.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    /// List webhooks, without their secrets.
    #[command(after_help = "Example:\n  fairpost-gateway webhook list example.org")]
    List {
        #[command(flatten)]
        config: ConfigArgs,
        /// An address, or a domain with all its addresses [default: all].
        owner: Option<String>,
        #[command(flatten)]
        form: OutputFormat,
    },
    /// Remove a webhook, and cancel its pending events.
    #[command(after_help = "Example:\n  fairpost-gateway webhook remove whk_1f0e2d3c4b5a")]
    Remove {
        #[command(flatten)]
        config: ConfigArgs,
        /// The webhook's id, as `webhook list` shows it.
        id: String,
    },
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        block_on(Box::pin(async {
            match self {
                Self::List { config, owner, form: output_format } => {
                    let owner = owner.as_deref().map(read_owner).transpose()?;
                    let database =
                        Database::inspect_existing(&config.read_without_customer_files()?.database()).await?;
                    let webhooks = list(&database, owner.as_ref()).await?;
                    output_format
                        .print(&serde_json::json!({"version": JSON_VERSION, "webhooks": webhooks}), |_| {
                            render_list(&webhooks)
                        })
                }
                Self::Remove { config, id } => {
                    let config = config.read_without_customer_files()?;
                    let database = Database::open_existing(&config.database()).await?;
                    let webhook = database.webhooks().await?.into_iter().find(|webhook| webhook.id == id);
                    let webhook = webhook.with_context(|| {
                        format!("there is no webhook {id:?}: `fairpost-gateway webhook list` lists all")
                    })?;
                    Action::new("webhook remove", &id).related(&webhook.owner).record(&database).await?;
                    database.add_act(&Act::RemoveWebhook { id: id.clone() }).await?;
                    database.remove_webhook(&id).await?;
                    save_acts(&config, database).await;
                    Ok(())
                }
            }
        }))?;
        Ok(Exit::Done)
    }
}

pub(super) async fn list(
    database: &Database,
    owner: Option<&AddressOrDomain>,
) -> anyhow::Result<Vec<Webhook>> {
    let mut webhooks = database.webhooks().await?;
    if let Some(owner) = owner.map(ToString::to_string) {
        webhooks.retain(|hook| {
            hook.owner.eq_ignore_ascii_case(&owner) || hook.owner.ends_with(&format!("@{owner}"))
        });
    }
    Ok(webhooks)
}

pub(super) fn render_list(webhooks: &[Webhook]) -> String {
    let render_row = |Webhook { id, owner, url, created, disabled }: &Webhook| {
        format!("{id}  {owner}  {url:?}  created {created}{}\n", if *disabled { ", disabled" } else { "" })
    };
    webhooks.iter().map(render_row).collect()
}
