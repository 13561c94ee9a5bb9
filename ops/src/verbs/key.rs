//! `fairpostctl key`: the cluster's key, made in a ceremony.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::{Args, Parser};
use fairpost_node::keys::public_file;
use fairpost_ops::ceremony::{self, Error, Line, Made, Options};
use fairpost_ops::change::Edit;
use fairpost_ops::operator::{Operator, read_key};
use fairpost_ops::{proposal, settings};
use fairpost_proto::armor;

use crate::Verb;
use crate::shared::{AGAIN, ERROR, Failure, Files, INVALID, Output, USAGE, block_on, print};
use crate::verbs::change::{PROPOSES, Proposing};

/// How long one node may take for an answer.
const PATIENCE: Duration = Duration::from_secs(3);

/// The cluster's key, which nobody ever holds.
#[derive(Debug, Parser)]
pub(crate) enum Key {
    /// Have the nodes of an approved proposal make the cluster's key, and write the trust file.
    #[command(
        after_help = "Example:\n  fairpostctl key ceremony --dir demo\n  \
        fairpostctl key ceremony --proposal cluster.proposal --operator ada.key --out cluster.trust\n\n\
        All nodes must run. It can be run again at any time, and goes on where it was. Exit codes: 0 the key is made, \
        1 it can't be made in this way, 64 wrong usage, 75 it waits for somebody.",
        mut_arg("format", |format| format.help("How to show what was made. The JSON form is stable, and has a version"))
    )]
    Ceremony {
        #[command(flatten)]
        about: About,
        /// Where the trust file goes [default: cluster.trust in --dir].
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        /// Leave this member out of the attempt: it will have no share, and sign nothing.
        #[arg(long, value_name = "MEMBER")]
        without: Vec<String>,
        /// Let another attempt begin, whatever the running one waits for, unless its key is fixed: then it takes another proposal.
        #[arg(long)]
        again: bool,
        /// How long to wait for the key, in seconds.
        #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        timeout: u64,
        #[command(flatten)]
        output: Output,
    },
    /// Check the transcript of a key ceremony, offline, and say who made the key.
    #[command(
        after_help = "Example:\n  fairpostctl key verify --cluster cluster.trust n1/data/ceremony/transcript\n\n\
        Exit codes: 0 it holds, 1 error, 4 it does not hold, 64 wrong usage."
    )]
    Verify {
        /// The trust file that the ceremony is said to have made.
        #[arg(long, value_name = "FILE")]
        cluster: Option<PathBuf>,
        /// The transcript, as every node keeps it in its data folder.
        file: PathBuf,
    },
    /// Propose that the members get new shares of the same key. The old ones are erased, and one that leaked before is worth nothing.
    #[command(after_help = format!("Example:\n  fairpostctl key refresh --cluster cluster.trust --operator ada.key > cluster.change\n\n{PROPOSES}"))]
    Refresh {
        #[command(flatten)]
        proposing: Proposing,
    },
}

/// Which proposal, and as whom.
#[derive(Debug, Args)]
pub(crate) struct About {
    /// The folder that `fairpostctl init` made: all files are taken from there [env: FAIRPOSTCTL_DIR].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The approved proposal.
    #[arg(long, value_name = "FILE")]
    proposal: Option<PathBuf>,
    /// The operator's private key [env: FAIRPOSTCTL_OPERATOR].
    #[arg(long, value_name = "FILE")]
    operator: Option<PathBuf>,
}

impl Verb for Key {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Ceremony {
                about: About { dir, proposal, operator },
                out,
                without,
                again,
                timeout,
                output,
            } => {
                let files = Files { dir, cluster: None, operator }.or_exported();
                let proposal = files.file("--proposal", proposal.as_ref(), "cluster.proposal")?;
                let key = files.operator()?;
                let out = files.file("--out", out.as_ref(), "cluster.trust")?;
                let approved = proposal::read(&proposal)?;
                let agreed = approved.agreed()?;
                let (key, operator) = (read_key(&key)?, Operator::open(&key)?);
                let timeout = Duration::from_secs(timeout);
                let options = Options { without, again, patience: PATIENCE, timeout };
                let running = Box::pin(ceremony::run(agreed, &operator, &key, &options, tell));
                let made = block_on(running)?.map_err(|error| {
                    let code = match error {
                        Error::Waiting { .. } => AGAIN,
                        Error::NoMember { .. } => USAGE,
                        _ => ERROR,
                    };
                    Failure::new(code, error)
                })?;
                write_trust(&out, &made)?;
                output.show(&made, |made| words(made, &out))?;
            }
            Self::Refresh { proposing } => return proposing.propose(&Edit::Refresh),
            Self::Verify { cluster, file } => print(&verify(cluster.as_deref(), &file)?)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Shows on standard error how far the ceremony is.
fn tell(line: &Line) {
    const WIDTH: usize = 6;
    let done = usize::from(line.done).min(WIDTH);
    let bar = if io::stderr().is_terminal() {
        format!("[{}{}] ", "#".repeat(done), ".".repeat(WIDTH - done))
    } else {
        format!("{done}/{WIDTH} ")
    };
    // If nobody reads it, there is nobody to tell.
    let _ = writeln!(io::stderr(), "{bar}{}", line.text);
}

/// Writes the trust file, unless the one that is there is the same already.
fn write_trust(path: &Path, made: &Made) -> anyhow::Result<()> {
    if path.exists() {
        let found = settings::read_trust(path)?.cluster();
        if found != made.trust.cluster() {
            bail!(
                "{} is of cluster {found}, and was not touched; the new one is {}: choose another file with --out",
                path.display(),
                made.cluster
            );
        }
        return Ok(());
    }
    let text = armor::encode(armor::TRUST, &made.trust.to_bytes());
    public_file::write(path, text.as_bytes()).map_err(|error| anyhow!("{}: {error}", path.display()))
}

fn words(made: &Made, trust: &Path) -> String {
    let mut text = format!("The key is made, and nobody holds it.\n\n  cluster id  {}\n", made.cluster);
    for member in &made.members {
        let state = match (member.participated, member.finished, member.share) {
            (_, _, true) => "has its share",
            (true, true, false) => "took part, and has no share",
            (true, false, _) => "has yet to finish: it does so when it runs",
            (false, ..) => "took no part, and has no share",
        };
        text.push_str(&format!("  {:<10}  {state}\n", member.name));
    }
    for misdeed in &made.misdeeds {
        let proof = if misdeed.proven { "proven by its signatures" } else { "not proven" };
        text.push_str(&format!(
            "  {:<10}  {} in attempt {} ({proof})\n",
            misdeed.member, misdeed.what, misdeed.attempt
        ));
    }
    text.push_str(&format!(
        "\nThe trust file is {}. Give it to everybody who is to believe this cluster.\n",
        trust.display()
    ));
    text
}

/// Who made the key, if the transcript holds and is of this cluster.
fn verify(cluster: Option<&Path>, file: &Path) -> anyhow::Result<String> {
    let bytes = std::fs::read(file).map_err(|error| anyhow!("{}: {error}", file.display()))?;
    let trust = cluster.map(settings::read_trust).transpose()?;
    let from = file.display().to_string();
    let (ceremony, made) =
        ceremony::verify(&bytes, None, &from).map_err(|error| Failure::new(INVALID, error))?;
    if trust.is_some_and(|trust| trust.cluster() != made.cluster()) {
        let problem = format!("{from} made cluster {}, and not this one", made.cluster());
        return Err(Failure::new(INVALID, problem).into());
    }
    let names = ceremony.participants().iter().filter_map(|index| ceremony.proposal().member(*index));
    let names: Vec<&str> = names.map(|(member, _)| member.name.as_str()).collect();
    Ok(format!(
        "It holds: in attempt {}, {} made the key of cluster {}.\n",
        ceremony.progress().attempt,
        names.join(", "),
        made.cluster()
    ))
}
