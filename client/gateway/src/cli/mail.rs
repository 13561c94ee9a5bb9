//! `fairpost-gateway mail`.

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use fairpost::Timestamp;
use fairpost::internal::address;
use fairpost_common::text::printable;
use fairpost_gateway::delivery::erasure;
use fairpost_gateway::delivery::gateway::Gateway;
use fairpost_gateway::delivery::support::{self, SupportEvent, SupportMail};
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::model::parse_time;
use fairpost_gateway::services::journal::Action;
use fairpost_gateway::storage::encryption_at_rest::StorageCipher;
use fairpost_gateway::storage::store::Store;

use super::output::{OutputFormat, print};
use super::{ConfigArgs, Exit, OwnerArgs, block_on};

const JSON_VERSION: u32 = 1;
const MAX_LISTED: u32 = 100;

/// Help a recipient or a sender with a mail, or hold or erase one.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    /// Show the newest hundred mails from or to an address, each with its history.
    #[command(after_help = "Example:\n  fairpost-gateway mail find ben@example.net")]
    Find {
        #[command(flatten)]
        config: ConfigArgs,
        /// The sender's or the recipient's address, in any letter case.
        address: String,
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
        config: ConfigArgs,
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
        account: OwnerArgs,
        /// Only count them.
        #[arg(long)]
        dry_run: bool,
    },
    /// Keep all that is stored of one mail beyond every retention period, and refuse its erasure.
    #[command(after_help = "Example:\n  fairpost-gateway mail hold 9f2b7c0d5e8a41f6")]
    Hold {
        #[command(flatten)]
        mail: OneMail,
        /// End the hold. The next cleanup deletes whatever is past its retention period.
        #[arg(long)]
        lift: bool,
    },
    /// Erase one mail's content for both parties, and keep your customers' evidence. This cannot be undone.
    #[command(after_help = "Example:\n  fairpost-gateway mail erase --yes 9f2b7c0d5e8a41f6\n\n\
        Without --yes, it shows the mail, and exits with 1. A mail that is open or on hold is refused.")]
    Erase {
        #[command(flatten)]
        mail: OneMail,
        /// Confirm the erasure.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct OneMail {
    #[command(flatten)]
    config: ConfigArgs,
    /// The mail's id, its exchange, or the number that its pages show.
    id: String,
}

impl OneMail {
    async fn find(&self, store: &Store) -> anyhow::Result<SupportMail> {
        support::show(store, &self.id).await?.with_context(|| {
            format!(
                "no mail has the id, exchange or number {:?}: `fairpost-gateway mail find ADDRESS` lists them",
                self.id
            )
        })
    }

    async fn hold(&self, is_lifted: bool) -> anyhow::Result<()> {
        let store = open_store(&self.config).await?;
        let mail = self.find(&store).await?;
        ensure!(!is_lifted || mail.held_since.is_some(), "the mail is not on hold, so nothing was changed");
        support::action("mail hold", &self.id, Some(&mail))
            .flag("--lift", is_lifted)
            .record(store.database())
            .await?;
        let SupportMail { exchange, from, to, .. } = &mail;
        if is_lifted {
            store.lift_hold(exchange).await?;
            return print(&format!("The hold on the mail from {from} to {to} is lifted.\n"));
        }
        store.hold(exchange).await?;
        let kept = match support::has_content(&store, exchange).await? {
            true => "its content and its evidence",
            false => "only its evidence: the gateway does not have its content",
        };
        print(&format!("The mail from {from} to {to} is on hold. That keeps {kept}.\n"))
    }

    async fn erase(&self, is_confirmed: bool) -> anyhow::Result<()> {
        let gateway = Box::pin(Gateway::open_existing(self.config.read()?)).await?;
        let mail = self.find(&gateway.store).await?;
        let SupportMail { exchange, from, to, stage, created, .. } = &mail;
        Box::pin(erasure::expect_erasable(&gateway, exchange)).await?;
        let description = format!("the content of the {stage} mail from {from} to {to}, sent at {created}");
        ensure!(is_confirmed, "nothing was erased: to erase {description}, add --yes");
        let action = support::action("mail erase", &self.id, Some(&mail)).flag("--yes", true);
        action.record(gateway.store.database()).await?;
        Box::pin(erasure::erase(&gateway, exchange)).await?;
        print(&format!(
            "Erased {description}.\nStill kept: your customers' evidence of its outcome, earlier backups and \
             exports, old versions in a versioned bucket, and what the parties have saved or got by mail.\n"
        ))
    }
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        block_on(Box::pin(async {
            match self {
                Self::Find { config, address, all, form: output_format } => {
                    let (store, address) = (open_store(&config).await?, address::read(&address)?);
                    Action::new("mail find", &address).flag("--all", all).record(store.database()).await?;
                    let (limit, mut mails) = (if all { u32::MAX } else { MAX_LISTED }, Vec::new());
                    for exchange in store.exchanges_from_or_to(&address, limit).await? {
                        mails.extend(support::show(&store, &exchange.to_string()).await?);
                    }
                    print_mails(output_format, &mails)
                }
                Self::Show { mail: OneMail { config, id }, form: output_format } => {
                    let (_, mail) = find_mail_and_journal(&config, "mail show", &id).await?;
                    print_mails(
                        output_format,
                        &[mail.with_context(|| format!("no mail has the id, exchange or number {id:?}"))?],
                    )
                }
                Self::Hold { mail, lift } => Box::pin(mail.hold(lift)).await,
                Self::Erase { mail, yes } => Box::pin(mail.erase(yes)).await,
                Self::Resend(OneMail { config, id }) => {
                    let (store, _) = find_mail_and_journal(&config, "mail resend", &id).await?;
                    support::resend(&store, &id).await?;
                    print("The invitation is queued.\n")
                }
                Self::Withdraw {
                    config, sender: Some(sender), since: Some(since), account, dry_run, ..
                } => {
                    let senders = read_owner(&sender)?;
                    let (store, domain) =
                        (open_store_with_dry_run(&config, dry_run).await?, senders.domain());
                    // If the configuration does not load, assume that the domain is a customer: it may have a new
                    // owner.
                    let is_customer = config.read().map_or(true, |config| config.customers.has(domain));
                    let ownership_period =
                        Box::pin(store.choose_tenure(domain, is_customer, account.former)).await?;
                    if !dry_run {
                        let action = Action::new("mail withdraw", &senders)
                            .option("--since", Some(since))
                            .option("--former", account.former)
                            .flag("--sender", true);
                        action.record(store.database()).await?;
                    }
                    let count = store.withdraw_all_in(&senders, ownership_period, since, dry_run).await?;
                    let verb = if dry_run { "Would withdraw" } else { "Queued the withdrawal of" };
                    print(&format!("{verb} {count} open mails of {senders} since {since}.\n"))
                }
                Self::Withdraw { config, id, .. } => {
                    let id = id.unwrap_or_default();
                    let (store, _) = find_mail_and_journal(&config, "mail withdraw", &id).await?;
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
async fn find_mail_and_journal(
    config: &ConfigArgs,
    command: &str,
    id: &str,
) -> anyhow::Result<(Store, Option<SupportMail>)> {
    let store = open_store(config).await?;
    let mail = support::show(&store, id).await?;
    support::action(command, id, mail.as_ref()).record(store.database()).await?;
    Ok((store, mail))
}

pub(super) async fn open_store(config: &ConfigArgs) -> anyhow::Result<Store> {
    open_store_with_dry_run(config, false).await
}

pub(super) async fn open_store_with_dry_run(config: &ConfigArgs, is_dry_run: bool) -> anyhow::Result<Store> {
    let config = config.read_without_customer_files()?;
    let cipher = StorageCipher::open(&config.keys, &config.recovery)?;
    Box::pin(Store::open_for(&config.database(), &config.files(), cipher, is_dry_run)).await
}

fn print_mails(output_format: OutputFormat, mails: &[SupportMail]) -> anyhow::Result<()> {
    output_format.print(&serde_json::json!({"version": JSON_VERSION, "mails": mails}), |_| match mails {
        [] => "No mail from or to this address was found.\n".to_owned(),
        _ => mails.iter().map(render_mail).collect::<Vec<_>>().join("\n"),
    })
}

fn render_mail(mail: &SupportMail) -> String {
    let SupportMail { exchange, from, to, stage, created, expires, factor, held_since, history } = mail;
    let mut text = format!(
        "{exchange}\n  {from} -> {to}: {stage}\n  deadline {expires}, second factor: {}\n  {created:<24}  submitted\n",
        factor.unwrap_or("none")
    );
    for SupportEvent { time, event, detail } in history {
        // The detail may come from another mail server, which must not inject terminal escapes.
        let detail = detail.as_ref().map(|detail| format!(": {}", printable(detail)));
        text.push_str(&format!("  {time:<24}  {event}{}\n", detail.unwrap_or_default()));
    }
    text.extend(held_since.iter().map(|since| format!("  {since:<24}  on hold\n")));
    text
}
