//! Finds a user's draft, and says how far it has been saved and sent.

use maud::{Html, html};

use super::session;
use super::visit::{Failure, User};
use crate::model::Mail;
use crate::storage::store::portal_drafts::Draft;

pub(super) const MAX_DRAFTS: i64 = 50;

/// The version of a draft's fields from which a form was filled in.
#[derive(Default)]
pub(super) struct Version {
    /// Their digest; empty for a draft that is not stored. Unlike the draft's revision it ignores the files, which no
    /// form replaces.
    pub(super) base_digest: String,
    /// The digest of the fields that were saved since; empty if the draft was deleted.
    pub(super) conflicting_digest: Option<String>,
}

impl Version {
    pub(super) fn of(draft: &Draft) -> Self {
        let fields = draft.fields.0.iter().filter(|(_, value)| !value.is_empty());
        let parts: Vec<&str> = fields.flat_map(|(name, value)| [name.as_str(), value.as_str()]).collect();
        Self { base_digest: session::digest(&parts), conflicting_digest: None }
    }
}

/// The user's draft with this id; `None` if the id is still free.
pub(super) async fn find(user: &User, id: &str) -> Result<Option<Draft>, Failure> {
    if id.len() != 32 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(Failure::NotFound);
    }
    match user.store().draft(id).await? {
        Some(draft) if draft.author != user.address => Err(Failure::NotFound),
        draft => Ok(draft),
    }
}

pub(super) async fn find_owned(user: &User, id: &str) -> Result<Draft, Failure> {
    find(user, id).await?.ok_or(Failure::NotFound)
}

pub(super) fn is_editable(user: &User, draft: &Draft) -> bool {
    !draft.is_sent && draft.lease_expires_at < user.now
}

/// The mails that were made of this draft, as far as the user may still see them.
pub(super) async fn sent_mails(user: &User, draft: &Draft) -> Result<Vec<Mail>, Failure> {
    let ids = Vec::from_iter(&draft.progress.mails);
    let mut mails = user.store().mails_by_id(&ids).await?;
    mails.retain(|mail| user.has_mailbox(&mail.sender));
    mails.sort_by_key(|mail| ids.iter().position(|id| **id == mail.id));
    Ok(mails)
}

pub(super) fn partly_sent_notice(user: &User, sent_mails: &[Mail]) -> Html {
    let recipients = sent_mails.iter().map(|mail| mail.recipient.as_str()).collect::<Vec<_>>().join(", ");
    html! {
        @if !sent_mails.is_empty() { p.note { (user.translate_with("portal-partly-sent", "recipients", recipients)) } }
    }
}
