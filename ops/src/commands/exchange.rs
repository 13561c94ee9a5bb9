//! `fairpostctl exchange`: list and inspect exchanges.

use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use fairpost_ops::evidence::parse_time;
use fairpost_ops::mail_lookup::{self, ListFilter, list_table, show_table};
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};

use crate::RunCommand;
use crate::cli::{ClusterArgs, ERROR, ExitError, OutputArgs, TEMPORARY_FAILURE, USAGE, block_on};

/// List or inspect exchanges (an exchange is one certified mail).
#[derive(Debug, Parser)]
pub(crate) enum InspectMailsCommand {
    /// Show every member's record of one exchange, from any epoch.
    #[command(after_help = "Example:\n  fairpostctl exchange show --dir demo 3b0c…e1\n\n\
        Exit codes: 0 all that answered agree, 1 error or not found, 2 servers disagree or do not answer, or an \
        epoch could not be searched, 64 wrong usage, 75 no server answered.")]
    Show {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The exchange's id: 64 hexadecimal digits.
        #[arg(value_parser = parse_exchange)]
        exchange: ExchangeId,
        /// Also show the sender's and recipient's addresses, which are personal data.
        #[arg(long)]
        addresses: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// List the current epoch's exchanges on one server, in log order. An exchange appears only after its sender or
    /// recipient has submitted something for it. Those that were decided without the log are only counted.
    #[command(after_help = "Example:\n  fairpostctl exchange list --dir demo --undecided --since 2h\n\n\
        Exit codes: 0 listed, 1 error, 64 wrong usage, 75 the server does not answer, or none does.")]
    List {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The server to query [default: the first that answers].
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
        /// Only exchanges that have neither a threshold signature nor a quorum of votes on this server.
        #[arg(long)]
        undecided: bool,
        /// Only exchanges with this verdict.
        #[arg(long, value_enum)]
        verdict: Option<MailOutcomeArg>,
        /// Only exchanges logged at or after this time: 2026-06-01, 2026-06-01T12:00:00Z, or an age such as 90s, 30m,
        /// 2h, 3d.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        since: Option<Timestamp>,
        /// Only exchanges logged before this time.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        until: Option<Timestamp>,
        /// Maximum number of results.
        #[arg(long, value_name = "NUMBER", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
        limit: u32,
        /// Continue an earlier listing, from the cursor that it printed.
        #[arg(long, value_name = "CURSOR", value_parser = parse_cursor)]
        cursor: Option<PageCursor>,
        #[command(flatten)]
        output: OutputArgs,
    },
}

/// A verdict on the command line.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum MailOutcomeArg {
    /// The receipt was recorded in time.
    Released,
    /// The sender withdrew the mail.
    Withdrawn,
    /// The recipient declined.
    Refused,
    /// The deadline passed without a response.
    Expired,
}

/// The position at which a listing continues.
#[derive(Clone, Debug)]
pub(crate) struct PageCursor(Vec<u8>);

impl RunCommand for InspectMailsCommand {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Show { cluster, exchange, addresses, output } => {
                let cluster = cluster.open()?;
                let report = block_on(mail_lookup::show(&cluster, &exchange, addresses))??;
                output.show(&report, show_table)?;
                Ok(report.outcome().exit_code().into())
            }
            Self::List { cluster, node, undecided, verdict, since, until, limit, cursor, output } => {
                let cluster = cluster.open()?;
                let cursor = cursor.map(|cursor| cursor.0).unwrap_or_default();
                let verdict = verdict.map(Into::into);
                let filter = ListFilter { node, undecided, verdict, since, until, limit, cursor };
                let page =
                    block_on(mail_lookup::list(&cluster, &filter))?.map_err(|(problem, is_transient)| {
                        let is_unknown_member = |name: &String| cluster.view().member_by_name(name).is_none();
                        let code = match (filter.node.as_ref().is_some_and(is_unknown_member), is_transient) {
                            (true, _) => USAGE,
                            (_, true) => TEMPORARY_FAILURE,
                            (..) => ERROR,
                        };
                        ExitError::new(code, problem)
                    })?;
                output.show(&page, list_table)?;
                if page.epoch > 0 && output.is_table() {
                    let epoch = page.epoch;
                    let _ = writeln!(
                        io::stderr(),
                        "this list covers only one cluster configuration (epoch {epoch}); `exchange show` searches \
                         all epochs"
                    );
                }
                if let Some(cursor) = page.cursor.filter(|_| output.is_table()) {
                    let _ =
                        writeln!(io::stderr(), "more results are available: continue with --cursor {cursor}");
                }
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

impl From<MailOutcomeArg> for Verdict {
    fn from(name: MailOutcomeArg) -> Self {
        match name {
            MailOutcomeArg::Released => Self::Released,
            MailOutcomeArg::Withdrawn => Self::Withdrawn,
            MailOutcomeArg::Refused => Self::Refused,
            MailOutcomeArg::Expired => Self::Expired,
        }
    }
}

fn parse_cursor(text: &str) -> Result<PageCursor, String> {
    let bytes = hex::decode(text).ok().filter(|bytes| !bytes.is_empty() && bytes.len() <= 64);
    bytes.map(PageCursor).ok_or_else(|| "expected a cursor printed by an earlier `exchange list`".into())
}

pub(super) fn parse_exchange(text: &str) -> Result<ExchangeId, String> {
    let bytes = hex::decode(text).ok();
    let id = bytes.and_then(|bytes| ExchangeId::from_slice(&bytes));
    id.ok_or_else(|| {
        format!("an exchange id is 64 hexadecimal digits, found {} characters", text.chars().count())
    })
}
