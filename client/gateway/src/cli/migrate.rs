//! `fairpost-gateway migrate`.

use clap::Args;
use fairpost_gateway::storage::store::Database;

use super::output::print;
use super::{ConfigArgs, Exit, block_on};

/// Create the database, or bring it to this program's schema. This cannot be undone.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway migrate\n\n\
    Take a backup first. `run` and most other commands migrate too, but none does with --dry-run. Only `init`, \
    `migrate` and `restore` create a database.")]
pub(super) struct Migrate {
    #[command(flatten)]
    config: ConfigArgs,
}

impl Migrate {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read_without_customer_files()?;
        let (old_schema, new_schema) = block_on(Box::pin(async {
            let old_schema = match Database::inspect(&config.database()).await? {
                Some(database) => database.schema_version().await?,
                None => 0,
            };
            Ok((old_schema, Database::open(&config.database()).await?.schema_version().await?))
        }))?;
        print(&match old_schema {
            0 => format!("The database was created with schema {new_schema}.\n"),
            _ if old_schema == new_schema => {
                format!("The database has schema {new_schema}: there is nothing to migrate.\n")
            }
            _ => format!("The database was migrated from schema {old_schema} to {new_schema}.\n"),
        })?;
        Ok(Exit::Done)
    }
}
