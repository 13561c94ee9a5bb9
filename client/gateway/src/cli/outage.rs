//! `fairpost-gateway outage`.

use clap::Subcommand;
use fairpost::Timestamp;
use fairpost_gateway::model::{Outage, parse_time};
use serde_json::json;

use super::mail::open;
use super::output::{OutputFormat, print};
use super::{Configured, Exit, block_on};

/// List or declare the outages that certificates state.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    /// Show all outages, the oldest first. One that still lasts ends at the present time.
    #[command(after_help = "Example:\n  fairpost-gateway outage list")]
    List {
        #[command(flatten)]
        config: Configured,
        #[command(flatten)]
        form: OutputFormat,
    },
    /// Declare an outage that the gateway could not see, such as one of the web server. This cannot be undone.
    #[command(
        after_help = "Example:\n  fairpost-gateway outage add --from 2026-03-02T09:30:00+01:00 --until \
        2026-03-02T17:00:00+01:00 --reason 'expired TLS certificate'\n\n\
        It is stated for every mail that was open then. Those that have ended get a new certificate, which is mailed \
        to the sender if the mail was not answered."
    )]
    Add {
        #[command(flatten)]
        config: Configured,
        /// When it began, in RFC 3339. A date alone is 00:00 UTC.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        from: Timestamp,
        /// When it ended.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        until: Timestamp,
        /// What failed, in up to 150 characters. Senders and recipients see it.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        block_on(async {
            match self {
                Self::List { config, form } => {
                    let outages = open(&config).await?.outages().await?;
                    let shown = outages.iter().map(|Outage { began, ended, reason }| {
                        json!({"from": began.to_string(), "until": ended.to_string(), "reason": reason})
                    });
                    form.print(
                        &json!({"version": 1, "outages": shown.collect::<Vec<_>>()}),
                        |_| match outages.len() {
                            0 => "No outage is on record.\n".to_owned(),
                            _ => outages.iter().map(|outage| outage.detail() + "\n").collect(),
                        },
                    )
                }
                Self::Add { config, from, until, reason } => {
                    let outage = Outage { began: from, ended: until, reason: reason.unwrap_or_default() };
                    let mails = open(&config).await?.declare_outage(&outage).await?;
                    print(&format!("The outage is on record. New certificates queued: {mails}.\n"))
                }
            }
        })?;
        Ok(Exit::Done)
    }
}
