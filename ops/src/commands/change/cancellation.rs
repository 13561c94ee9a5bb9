//! `fairpostctl change cancel` and `change reinstate`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fairpost_ops::operator::{self, OperatorCredentials};
use fairpost_ops::reconfiguration;
use fairpost_proto::{config_change, reinstatement};

use crate::cli::{ClusterFileArgs, ERROR, ExitError, TEMPORARY_FAILURE, block_on, print, warn};

pub(super) fn cancel(files: &ClusterFileArgs, file: &Path) -> anyhow::Result<ExitCode> {
    let files = files.or_exported();
    let (trust, operator) = (files.newest_trust()?, OperatorCredentials::open(&files.operator()?)?);
    let change = reconfiguration::read(file)?;
    let said = block_on(Box::pin(reconfiguration::cancel(&trust, change.change(), &operator)))??;
    let (quorum, mut done, mut signed) = (trust.view().quorum(), 0, false);
    for (name, said) in &said {
        let line = match said {
            Ok(false) => "cancelled",
            Ok(true) => {
                "too late: this server has already signed the new configuration, or the change is reinstated"
            }
            Err(problem) => problem,
        };
        (done, signed) = (done + usize::from(*said == Ok(false)), signed || *said == Ok(true));
        print(&format!("{name}: {line}\n"))?;
    }
    // The others are too few to sign the next view, also with those that may lie.
    if done > quorum.n() - quorum.q() + quorum.f() {
        if signed {
            warn(
                "a server that has signed votes on no new mail until a change, such as `key refresh`, is applied",
            );
        }
        return Ok(ExitCode::SUCCESS);
    }
    let advice = if signed {
        "finish the reconfiguration with `fairpostctl change apply`"
    } else {
        "run this again when more servers answer"
    };
    Err(ExitError::new(
        if signed { ERROR } else { TEMPORARY_FAILURE },
        format!("the reconfiguration is not cancelled on enough servers to rule it out: {advice}"),
    )
    .into())
}

pub(super) fn reinstate(files: &ClusterFileArgs, copies: &[PathBuf]) -> anyhow::Result<ExitCode> {
    let files = files.or_exported();
    let (change, log) = super::read_copies(copies)?;
    if change.change().loss().is_some() {
        anyhow::bail!("a disaster recovery needs no reinstatement: propose it again");
    }
    let path = log.with_extension("reinstatement");
    let trust = super::trust_for(&files, &change)?;
    let key = operator::read_key(&files.operator()?)?;
    let statements = reconfiguration::sign_reinstatement(&path, &trust, &change, &key)?;
    print(&reconfiguration::ReconfigurationSummary::new(&change, &trust)?.table())?;
    if let Err(config_change::Error::TooFew { expected, found }) =
        reinstatement::verify(&statements, change.change(), &trust)
    {
        print(&format!(
            "The reinstatement has {found} of {expected} signatures. Pass {} on to the next operator, with the change \
             file.\n",
            path.display()
        ))?;
        return Ok(ExitCode::SUCCESS);
    }
    let trust = files.newest_trust()?;
    let operator = OperatorCredentials::open(&files.operator()?)?;
    let said = block_on(Box::pin(reconfiguration::reinstate(&trust, &change, &statements, &operator)))??;
    for (name, said) in &said {
        print(&format!("{name}: {}\n", said.as_ref().err().map_or("reinstated", String::as_str)))?;
    }
    if said.iter().filter(|(_, said)| said.is_ok()).count() < trust.view().quorum().q() {
        let problem = "too few servers have recorded the reinstatement: run this again when more answer";
        return Err(ExitError::new(TEMPORARY_FAILURE, problem).into());
    }
    print("Finish the reconfiguration with `fairpostctl change apply`.\n")?;
    Ok(ExitCode::SUCCESS)
}
