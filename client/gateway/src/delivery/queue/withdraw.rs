//! Withdraws a mail, for its sender or because it could not be delivered.

use fairpost::client::Error;

use super::poll_mail_outcome::{MailOutcomeQuery, poll};
use crate::delivery::gateway::Gateway;
use crate::model::{Mail, TaskOutcome};

/// Withdraws the mail if it is still undecided, and returns the final stage of whichever verdict applies.
pub(super) async fn withdraw(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    if mail.stage.is_end() {
        return Ok(TaskOutcome::Done);
    }
    let question = MailOutcomeQuery::open(gateway, &mail).await?;
    let MailOutcomeQuery { cluster, identity, header } = &question;
    match Box::pin(cluster.client.withdraw(identity, header)).await {
        // If another verdict stands, that is the mail's end.
        Ok(_) => question.settle(gateway, &mail).await,
        // It is too late, or the sender's certificate was revoked: the mail will expire.
        Err(Error::Rejected(_)) => Box::pin(poll(gateway, mail)).await,
        Err(error) => Err(error.into()),
    }
}
