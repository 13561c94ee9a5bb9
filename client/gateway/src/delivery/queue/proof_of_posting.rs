//! Fetches a mail's proof of posting. It is a task, so that submission needs no quorum.

use super::poll_mail_outcome::MailOutcomeQuery;
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::model::{Mail, TaskOutcome};

pub(super) async fn post(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    // A mail that has ended had its last try just before its certificate was written.
    if mail.posted.is_none() && mail.is_open() {
        let MailOutcomeQuery { cluster, identity, header } = MailOutcomeQuery::open(gateway, &mail).await?;
        evidence::take_posting(gateway, &mail, cluster, &identity, &header).await?;
    }
    Ok(TaskOutcome::Done)
}
