//! `fairpostctl evidence`: export and verify an evidence log.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Parser;
use fairpost_ops::evidence::{self, Error, Options};
use fairpost_ops::{backup, settings};

use crate::RunCommand;
use crate::cli::{ClusterArgs, DEGRADED, ExitError, INVALID, OutputArgs, ProgressBar, block_on};

/// Export a server's evidence log, or verify an exported one.
#[derive(Debug, Parser)]
pub(crate) enum EvidenceLogCommand {
    /// Export a server's evidence log to a file. It contains statements signed by users: treat it as personal data.
    #[command(
        after_help = "Example:\n  fairpostctl evidence export --dir demo --node n2 --out n2.evidence\n\n\
            An export that was interrupted leaves n2.evidence.part. Rerun the same command to resume.\n\n\
            Exit codes: 0 complete, 1 error, 64 wrong usage, 75 interrupted, or the server does not answer: run it \
            again."
    )]
    Export {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The server to export from [default: the first that answers].
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
        /// The epoch to export [default: the newest].
        #[arg(long, value_name = "NUMBER")]
        epoch: Option<u32>,
        /// The file to write; - is standard output.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Start at the entry that contains the leaf with this index. For an incremental export, pass the size of the
        /// log that you already have.
        #[arg(long, value_name = "SIZE", default_value_t = 0)]
        from: u64,
    },
    /// Verify an exported evidence log, offline.
    #[command(
        after_help = "Example:\n  fairpostctl evidence verify n2.evidence --cluster demo/cluster.trust\n\n\
            Exit codes: 0 valid, 1 error, 2 not verified: the trust file is older than the log, 4 invalid, 64 wrong \
            usage."
    )]
    Verify {
        /// The file; - is standard input.
        file: PathBuf,
        /// The cluster's trust file, from a source that you trust.
        #[arg(long, value_name = "FILE", env = "FAIRPOSTCTL_CLUSTER")]
        cluster: PathBuf,
        #[command(flatten)]
        output: OutputArgs,
    },
}

impl RunCommand for EvidenceLogCommand {
    fn run(self) -> anyhow::Result<ExitCode> {
        let bar = ProgressBar::default();
        match self {
            Self::Export { cluster, node, epoch, out, from } => {
                let cluster = cluster.open()?;
                let out = Some(out).filter(|path| path != Path::new("-"));
                let options = Options { node, epoch, out, from, until: 0, room: None };
                let draw =
                    |node: &str, done: u64, total: u64| bar.draw(&format!("exporting {node}"), done, total);
                let epoch = epoch.unwrap_or(cluster.view().epoch());
                let exported = block_on(Box::pin(async {
                    let summary = evidence::export(&cluster, &options, &draw).await?;
                    Ok((backup::count_unlogged_verdicts(&cluster, &summary.node, epoch).await, summary))
                }))?;
                bar.clear();
                let (unlogged_count, summary) = match exported {
                    // A closed pipe, as with `head`, is not an error.
                    Err(Error::File { source, .. })
                        if options.out.is_none() && source.kind() == io::ErrorKind::BrokenPipe =>
                    {
                        return Ok(ExitCode::SUCCESS);
                    }
                    exported => exported.map_err(|error| ExitError::new(error.exit_code(), error))?,
                };
                let resumed = summary
                    .resumed
                    .map(|size| format!(", of which {size} were already downloaded"))
                    .unwrap_or_default();
                let node = &summary.node;
                let _ = writeln!(
                    io::stderr(),
                    "{node}: {} log records{resumed}, up to entry {} of epoch {epoch}; {} bytes",
                    summary.size,
                    summary.sequence,
                    summary.bytes
                );
                let note = match unlogged_count {
                    Ok(0) => return Ok(ExitCode::SUCCESS),
                    Ok(count) => {
                        format!("verdicts of {node} that are not in its log, nor in this export: {count}")
                    }
                    Err(error) => format!("{node} may have verdicts that are not in its log ({error})"),
                };
                let _ = writeln!(io::stderr(), "{note}; `fairpostctl backup save` includes them");
                Ok(ExitCode::SUCCESS)
            }
            Self::Verify { file, cluster, output } => {
                let directory = file.parent().unwrap_or(Path::new("."));
                let trust = evidence::newer_trust(&settings::read_trust(&cluster)?, directory);
                let io_error = |error: io::Error| anyhow!("{}: {error}", file.display());
                let input = evidence::open(&file).map_err(io_error)?;
                let report =
                    evidence::verify(input, &trust, &|done, total| bar.draw("verifying", done, total));
                bar.clear();
                let report = report.map_err(io_error)?;
                output.show(&report, evidence::table)?;
                Ok(match (report.valid, report.needs_epoch) {
                    (true, _) => ExitCode::SUCCESS,
                    (false, Some(_)) => DEGRADED.into(),
                    (false, None) => INVALID.into(),
                })
            }
        }
    }
}
