//! `fairpost-gateway mail`.

use anyhow::Context as _;
use clap::{Args, Subcommand};
use fairpost::{Timestamp, address};
use fairpost_gateway::api::keys::read_owner;
use fairpost_gateway::encryption_at_rest::StorageCipher;
use fairpost_gateway::journal::Action;
use fairpost_gateway::model::parse_time;
use fairpost_gateway::store::Store;
use fairpost_gateway::support::{self, SupportEvent, SupportMail};

use super::output::{OutputFormat, print};
use super::{Configured, Exit, Owner, block_on};

/// The version of the JSON form.
const VERSION: u32 = 1;

/// Help a recipient or a sender with a mail.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    /// Show the newest hundred mails to a recipient, each with its history.
    #[command(after_help = "Example:\n  fairpost-gateway mail find ben@example.net")]
    Find {
        #[command(flatten)]
        config: Configured,
        /// The recipient's address, in any letter case.
        recipient: String,
        /// Show all of them, as for a request for access to personal data.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        form: OutputFormat,
    },
    /// Show one mail with its history.
    #[command(after_help = "Example:\n  fairpost-gateway mail show 5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")]
    Show {
        #[command(flatten)]
        mail: OneMail,
        #[command(flatten)]
        form: OutputFormat,
    },
    /// Send an open mail's invitation again, to the same address.
    #[command(after_help = "Example:\n  fairpost-gateway mail resend 5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")]
    Resend(OneMail),
    /// Withdraw an open mail in its sender's name, or all that an abused account has sent. This cannot be undone.
    #[command(after_help = "Example:\n  fairpost-gateway mail withdraw 5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f\n  \
        fairpost-gateway mail withdraw --sender example.org --since 2026-03-02T09:30:00Z --dry-run")]
    Withdraw {
        #[command(flatten)]
        config: Configured,
        /// The mail's id, its exchange, or the number that its pages show.
        #[arg(required_unless_present = "sender", conflicts_with_all = ["sender", "since", "dry_run", "former"])]
        id: Option<String>,
        /// Withdraw the open mails of this address or domain, and stop its mailings.
        #[arg(long, value_name = "ADDRESS", requires = "since")]
        sender: Option<String>,
        /// Only mails submitted from this day (UTC) or time on.
        #[arg(long, value_name = "DATE", value_parser = parse_time)]
        since: Option<Timestamp>,
        #[command(flatten)]
        account: Owner,
        /// Only count them.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct OneMail {
    #[command(flatten)]
    config: Configured,
    /// The mail's id, its exchange, or the number that its pages show.
    id: String,
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        block_on(Box::pin(async {
            match self {
                Self::Find { config, recipient, all, form } => {
                    let (store, recipient) = (open(&config).await?, address::read(&recipient)?);
                    Action::new("mail find", &recipient).flag("--all", all).record(store.database()).await?;
                    let mails = if all {
                        support::find_newest(&store, &recipient, u32::MAX).await?
                    } else {
                        support::find(&store, &recipient).await?
                    };
                    report(form, &mails)
                }
                Self::Show { mail: OneMail { config, id }, form } => {
                    let (_, mail) = open_and_record(&config, "mail show", &id).await?;
                    report(
                        form,
                        &[mail.with_context(|| format!("no mail has the id, exchange or number {id:?}"))?],
                    )
                }
                Self::Resend(OneMail { config, id }) => {
                    let (store, _) = open_and_record(&config, "mail resend", &id).await?;
                    support::resend(&store, &id).await?;
                    print("The invitation is queued.\n")
                }
                Self::Withdraw {
                    config, sender: Some(sender), since: Some(since), account, dry_run, ..
                } => {
                    let senders = read_owner(&sender)?;
                    let (store, domain) = (open_for(&config, dry_run).await?, senders.domain());
                    // If a customer's file is wrong, the domain may have a new owner.
                    let is_customer = config.read().map_or(true, |config| config.customers.has(domain));
                    let tenure = Box::pin(store.choose_tenure(domain, is_customer, account.former)).await?;
                    if !dry_run {
                        let action = Action::new("mail withdraw", &senders)
                            .option("--since", Some(since))
                            .option("--former", account.former)
                            .flag("--sender", true);
                        action.record(store.database()).await?;
                    }
                    let count = store.withdraw_all_in(&senders, tenure, since, dry_run).await?;
                    let verb = if dry_run { "Would withdraw" } else { "Queued the withdrawal of" };
                    print(&format!("{verb} {count} open mails of {senders} since {since}.\n"))
                }
                Self::Withdraw { config, id, .. } => {
                    let id = id.unwrap_or_default();
                    let (store, _) = open_and_record(&config, "mail withdraw", &id).await?;
                    support::withdraw(&store, &id).await?;
                    print(
                        "The withdrawal is queued. It takes effect unless the cluster has an answer first.\n",
                    )
                }
            }
        }))?;
        Ok(Exit::Done)
    }
}

/// Finds a mail, and records the command for it in the journal.
async fn open_and_record(
    config: &Configured,
    command: &str,
    id: &str,
) -> anyhow::Result<(Store, Option<SupportMail>)> {
    let store = open(config).await?;
    let mail = support::show(&store, id).await?;
    support::action(command, id, mail.as_ref()).record(store.database()).await?;
    Ok((store, mail))
}

pub(super) async fn open(config: &Configured) -> anyhow::Result<Store> {
    open_for(config, false).await
}

pub(super) async fn open_for(config: &Configured, is_dry_run: bool) -> anyhow::Result<Store> {
    let config = config.read_storage()?;
    let vault = StorageCipher::open(&config.keys, &config.recovery)?;
    Box::pin(Store::open_for(&config.database(), &config.files(), vault, is_dry_run)).await
}

fn report(form: OutputFormat, mails: &[SupportMail]) -> anyhow::Result<()> {
    form.print(&serde_json::json!({"version": VERSION, "mails": mails}), |_| match mails {
        [] => "No mail to this address was found.\n".to_owned(),
        _ => mails.iter().map(text).collect::<Vec<_>>().join("\n"),
    })
}

fn text(mail: &SupportMail) -> String {
    let SupportMail { exchange, from, to, stage, created, expires, factor, history } = mail;
    let mut text = format!(
        "{exchange}\n  {from} -> {to}: {stage}\n  deadline {expires}, second factor: {}\n  {created:<24}  submitted\n",
        factor.unwrap_or("none")
    );
    for SupportEvent { time, event, detail } in history {
        // What another mail server said must not steer a terminal.
        let detail = detail.as_ref().map(|detail| format!(": {}", detail.replace(char::is_control, " ")));
        text.push_str(&format!("  {time:<24}  {event}{}\n", detail.unwrap_or_default()));
    }
    text
}
