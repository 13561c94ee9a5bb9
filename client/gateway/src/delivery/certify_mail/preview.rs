//! What would become of a mail, for a sender who has not sent it yet.

use fairpost::Timestamp;

use super::{Deadline, SubmissionRejection, SubmittedMail, examine, plan};
use crate::config::MAX_ATTACHED_BYTES;
use crate::delivery::gateway::Gateway;
use crate::model::MailOptions;

pub(crate) struct Preview {
    pub(crate) expires: Timestamp,
    pub(crate) options: MailOptions,
    pub(crate) opens_here: bool,
    pub(crate) is_link_only: bool,
}

/// Plans a mail as if it had `file_bytes` more, which spares reading its files.
pub(crate) async fn preview(
    gateway: &Gateway,
    original: SubmittedMail,
    file_bytes: u64,
) -> Result<Preview, SubmissionRejection> {
    let mut examined = examine(gateway, original).await?;
    examined.size += file_bytes;
    let (plan, now) = (Box::pin(plan(gateway, &mut examined)).await?, fairpost::now());
    let opens_here = plan.card.is_none() || gateway.config.is_customer(&examined.recipient);
    let is_link_only = opens_here && examined.size > MAX_ATTACHED_BYTES;
    Ok(Preview {
        expires: match plan.deadline {
            Deadline::At(end) => end,
            relative => now.plus(relative.lifetime(now)),
        },
        options: plan.options,
        opens_here,
        is_link_only,
    })
}
