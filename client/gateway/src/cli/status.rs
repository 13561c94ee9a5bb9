//! `fairpost-gateway status`.

use clap::Args;
use fairpost::internal::address;
use fairpost_common::text::printable;
use fairpost_gateway::config::Config;
use fairpost_gateway::model::Mail;
use fairpost_gateway::storage::store::Database;
use serde::Serialize;

use super::output::OutputFormat;
use super::{ConfigArgs, Exit, block_on};

const JSON_VERSION: u32 = 1;
/// How many undecidable mails are listed, unless `--mails` asks for more.
const MAX_LISTED_UNDECIDABLE: u32 = 1000;

/// Show the number of mails in each stage, the task queue, mails that no cluster can decide, and the newest mails.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  fairpost-gateway status --config gateway.toml --sender anna@example.org\n\n\
                  Exits with 2 if tasks are overdue: no gateway is processing the queue then."
)]
pub(super) struct Status {
    #[command(flatten)]
    config: ConfigArgs,
    /// Only this customer's mails.
    #[arg(long, value_name = "ADDRESS")]
    sender: Option<String>,
    /// How many mails to show.
    #[arg(long, value_name = "NUMBER", default_value_t = 10, value_parser = clap::value_parser!(u32).range(0..=10_000))]
    mails: u32,
    #[command(flatten)]
    form: OutputFormat,
}

#[derive(Debug, Serialize)]
struct Report {
    version: u32,
    stages: Vec<Stage>,
    tasks: u64,
    tasks_overdue: u64,
    tasks_failing: u64,
    stuck: Vec<StuckTask>,
    undecidable_mails: u64,
    undecidable: Vec<MailRow>,
    unencrypted_mails: u64,
    clusters: Vec<Cluster>,
    mails: Vec<MailRow>,
}

#[derive(Debug, Serialize)]
struct Stage {
    stage: &'static str,
    mails: u64,
}

/// A task that has been failing for a day.
#[derive(Debug, Serialize)]
struct StuckTask {
    task: &'static str,
    mail: String,
    since: String,
}

/// A cluster that is yet to decide about mails.
#[derive(Debug, Serialize)]
struct Cluster {
    cluster: String,
    open_mails: u64,
}

#[derive(Debug, Serialize)]
struct MailRow {
    id: String,
    exchange: String,
    cluster: String,
    from: String,
    to: String,
    created: String,
    expires: String,
    stage: &'static str,
    decided: Option<String>,
    detail: Option<String>,
}

impl Status {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read_without_customer_files()?;
        let sender = self.sender.as_deref().map(address::read).transpose()?;
        let report = block_on(async {
            let database = Database::inspect_existing(&config.database()).await?;
            let stages = database.stages().await?.into_iter();
            let backlog = database.backlog(fairpost::now()).await?;
            let clusters = database.open_mails_by_cluster().await?.into_iter();
            let mails = database.newest_mails(sender.as_ref(), self.mails).await?;
            let schema_version = database.schema_version().await?;
            let (undecidable_mails, undecidable) = match schema_version {
                ..13 => (0, Vec::new()),
                _ => (
                    database.count_undecidable().await?,
                    database
                        .undecidable_mails(sender.as_ref(), self.mails.max(MAX_LISTED_UNDECIDABLE))
                        .await?,
                ),
            };
            let stuck_tasks = match schema_version {
                ..11 => Vec::new(),
                _ => database.stuck_tasks(fairpost::now()).await?,
            };
            let stuck_tasks = stuck_tasks.iter().map(|(task, since)| StuckTask {
                task: task.label(),
                mail: task.subject().to_owned(),
                since: since.to_string(),
            });
            Ok(Report {
                version: JSON_VERSION,
                stages: stages.map(|(stage, mails)| Stage { stage: stage.name(), mails }).collect(),
                tasks: backlog.all,
                tasks_overdue: backlog.overdue,
                tasks_failing: backlog.failing,
                stuck: stuck_tasks.collect(),
                undecidable_mails,
                undecidable: undecidable.into_iter().map(MailRow::from).collect(),
                unencrypted_mails: database.unencrypted_mails().await?,
                clusters: clusters.map(|(cluster, open_mails)| Cluster { cluster, open_mails }).collect(),
                mails: mails.into_iter().map(MailRow::from).collect(),
            })
        })?;
        self.form.print(&report, |report| render_report(report, &config))?;
        Ok(if report.tasks_overdue > 0 { Exit::Degraded } else { Exit::Done })
    }
}

impl From<Mail> for MailRow {
    fn from(mail: Mail) -> Self {
        Self {
            from: mail.sender.to_string(),
            to: mail.recipient.to_string(),
            created: mail.created.to_string(),
            expires: mail.expires.to_string(),
            stage: mail.stage.name(),
            decided: mail.decided.map(|time| time.to_string()),
            detail: mail.bounce,
            id: mail.id.to_string(),
            exchange: mail.exchange.to_string(),
            cluster: mail.cluster,
        }
    }
}

fn render_report(report: &Report, config: &Config) -> String {
    let stages = report.stages.iter().map(|Stage { stage, mails }| format!("{stage:<14} {mails:>9}\n"));
    let mut text: String = stages.collect();
    text.push_str(&format!(
        "\n{} tasks are queued, {} of them overdue\n",
        report.tasks, report.tasks_overdue
    ));
    if report.tasks_failing > 0 {
        text.push_str(&format!(
            "{} tasks have failed and are being retried: the log says why\n",
            report.tasks_failing
        ));
    }
    for StuckTask { task, mail, since } in &report.stuck {
        text.push_str(&format!("the task `{task}` of mail {mail} has been failing since {since}\n"));
    }
    if report.unencrypted_mails > 0 {
        text.push_str(&format!(
            "{} mails stored by an earlier gateway version are not encrypted yet\n",
            report.unencrypted_mails
        ));
    }
    for Cluster { cluster, open_mails } in &report.clusters {
        text.push_str(&format!("{open_mails} mails await a verdict at cluster {cluster}\n"));
        if config.clusters.iter().all(|configured| configured.name != *cluster) {
            text.push_str("    that cluster is not in the configuration: add it again, with weight = 0\n");
        }
    }
    if report.undecidable_mails > 0 {
        text.push_str(&format!(
            "{} of these mails can no longer be decided, and must be sent again; {} are listed:\n",
            report.undecidable_mails,
            report.undecidable.len()
        ));
    }
    for MailRow { id, created, from, to, .. } in &report.undecidable {
        text.push_str(&format!("    {id}  {created}  {from} -> {to}\n"));
    }
    for mail in &report.mails {
        let MailRow { created, from, to, stage, .. } = mail;
        text.push_str(&format!("\n{created}  {stage:<14} {from} -> {to}"));
        if let Some(detail) = &mail.detail {
            // The detail may come from another mail server, which must not inject terminal escapes.
            text.push_str(&format!("\n    {}", printable(detail)));
        }
    }
    if !report.mails.is_empty() {
        text.push('\n');
    }
    text
}
