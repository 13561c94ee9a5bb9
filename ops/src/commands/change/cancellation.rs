//! `fairpostctl change cancel` and `change reinstate`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fairpost_common::output::print;
use fairpost_ops::operator::{self, OperatorCredentials};
use fairpost_ops::reconfiguration;
use fairpost_proto::{config_change, reinstatement};

use crate::cli::{ClusterFileArgs, ERROR, ExitError, TEMPORARY_FAILURE, block_on, warn};

pub(super) fn cancel(files: &ClusterFileArgs, file: &Path) -> anyhow::Result<ExitCode> {
    let files = files.with_env_defaults();
    let trust = files.newest_trust()?;
    let operator = OperatorCredentials::open(&files.operator_key_path()?)?;
    let change = reconfiguration::read(file)?;
    let responses = block_on(Box::pin(reconfiguration::cancel(&trust, change.change(), &operator)))??;
    let quorum = trust.view().quorum();
    let mut cancellations = 0;
    let mut any_signed = false;
    for (name, response) in &responses {
        let line = match response {
            Ok(false) => "cancelled",
            Ok(true) => {
                "too late: this server has already signed the new configuration, or the change is reinstated"
            }
            Err(problem) => problem,
        };
        cancellations += usize::from(*response == Ok(false));
        any_signed |= *response == Ok(true);
        print(&format!("{name}: {line}\n"))?;
    }
    // The remaining members are too few to sign the next view, even with `f` Byzantine ones that claim to have
    // cancelled.
    if cancellations > quorum.n() - quorum.q() + quorum.f() {
        if any_signed {
            warn(
                "a server that has signed votes on no new mail until a change, such as `key refresh`, is applied",
            );
        }
        return Ok(ExitCode::SUCCESS);
    }
    let advice = if any_signed {
        "finish the reconfiguration with `fairpostctl change apply`"
    } else {
        "run this again when more servers answer"
    };
    Err(ExitError::new(
        if any_signed { ERROR } else { TEMPORARY_FAILURE },
        format!("the reconfiguration is not cancelled on enough servers to rule it out: {advice}"),
    )
    .into())
}

pub(super) fn reinstate(files: &ClusterFileArgs, copies: &[PathBuf]) -> anyhow::Result<ExitCode> {
    let files = files.with_env_defaults();
    let (change, transcript_path) = super::merge_change_files(copies)?;
    if change.change().loss().is_some() {
        anyhow::bail!("a disaster recovery needs no reinstatement: propose it again");
    }
    let path = transcript_path.with_extension("reinstatement");
    let trust = super::trust_for(&files, &change)?;
    let key = operator::read_key(&files.operator_key_path()?)?;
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
    let operator = OperatorCredentials::open(&files.operator_key_path()?)?;
    let responses = block_on(Box::pin(reconfiguration::reinstate(&trust, &change, &statements, &operator)))??;
    for (name, response) in &responses {
        print(&format!("{name}: {}\n", response.as_ref().err().map_or("reinstated", String::as_str)))?;
    }
    if responses.iter().filter(|(_, response)| response.is_ok()).count() < trust.view().quorum().q() {
        let problem = "too few servers have recorded the reinstatement: run this again when more answer";
        return Err(ExitError::new(TEMPORARY_FAILURE, problem).into());
    }
    print("Finish the reconfiguration with `fairpostctl change apply`.\n")?;
    Ok(ExitCode::SUCCESS)
}
