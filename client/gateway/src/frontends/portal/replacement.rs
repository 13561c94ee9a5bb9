//! A copy that replaces the mail that it was made of, which then needs neither attention nor paper.
//!
//! A corrected address looks like a neighbour's, for whom the mail was only a template. So the preview proposes an
//! answer, and the user decides (`tests::mailing::replacements`).

use std::collections::BTreeMap;

use maud::{Html, html};

use super::visit::{Failure, User};
use super::{draft_state, layout, session};
use crate::model::{Exchange, Mail, Stage, is_same, read_address_list, reference};
use crate::storage::store;
use crate::storage::store::portal_drafts::{Draft, Fields};
use crate::storage::store::staff_actions::StaffAction;

/// The mail that a draft can replace.
pub(super) struct Replaceable {
    mail: Mail,
    /// Whether the draft looks like another attempt to reach the same person.
    is_preselected: bool,
}

impl Replaceable {
    pub(super) async fn of(user: &User, draft: &Draft) -> Result<Option<Self>, Failure> {
        let store = user.store();
        let Some(original) = &draft.progress.original else { return Ok(None) };
        let is_replaceable = |mail: &Mail| user.may_see(mail) && mail.stage != Stage::Accepted;
        let Some(mail) = store.mail_by_exchange(&original.exchange).await?.filter(is_replaceable) else {
            return Ok(None);
        };
        // A partly sent draft may have replaced it already, which the checkbox could not undo.
        let copies = store.replacements(std::slice::from_ref(&mail.exchange)).await?;
        if copies.iter().any(|(_, copy)| {
            draft.progress.mails.contains(&copy.id) && is_same(&copy.recipient, &mail.recipient)
        }) {
            return Ok(None);
        }
        let recipients =
            read_address_list(draft.fields.get("to"), super::letter::MAX_RECIPIENTS).unwrap_or_default();
        let has_same_recipient = recipients.iter().any(|to| is_same(to, &mail.recipient));
        let has_same_reference =
            original.reference.as_ref().is_none_or(|old| old == draft.fields.get("reference"));
        let files = store.draft_files(&draft.id).await?;
        let is_unchanged = files.iter().map(|file| &file.id).eq(&original.files)
            && text_digest(&draft.fields) == original.text_digest;
        let has_problem = !mail.may_invite(user.now)
            || !store.needing_attention(std::slice::from_ref(&mail)).await?.is_empty();
        // If the original was declined or has expired, nothing suggests that another address is the same person's. An
        // equal reference does not, since every copy inherits it.
        let may_be_same_person = !matches!(mail.stage, Stage::Refused | Stage::Expired);
        let is_correction = is_unchanged && may_be_same_person && recipients.len() == 1;
        // The reference tells apart different letters to the same recipient.
        let is_preselected = has_problem && has_same_reference && (has_same_recipient || is_correction);
        Ok(Some(Self { mail, is_preselected }))
    }

    pub(super) fn checkbox(&self, user: &User) -> Html {
        html! {
            label.check {
                input type="checkbox" name="replaces" value="yes" checked[self.is_preselected]
                    aria-describedby="replaces-help";
                (user.translate_with("portal-replaces", "recipient", &self.mail.recipient))
            }
            p #replaces-help .hint { (user.translate("portal-replaces-hint")) }
        }
    }
}

/// Ignores white space, since a browser changes line ends.
pub(super) fn text_digest(fields: &Fields) -> String {
    session::digest(&[&fields.get("text").split_whitespace().collect::<String>()])
}

/// Links a draft's sent mails to the original that they replace. It can be repeated.
pub(super) async fn record(user: &User, draft: &Draft) -> Result<(), Failure> {
    let Some(Replaceable { mail, .. }) = Replaceable::of(user, draft).await? else { return Ok(()) };
    let (to_same_recipient, to_other_recipients): (Vec<_>, Vec<_>) = draft_state::sent_mails(user, draft)
        .await?
        .into_iter()
        .partition(|copy| is_same(&copy.recipient, &mail.recipient));
    for copy in if to_same_recipient.is_empty() { to_other_recipients } else { to_same_recipient } {
        user.store().record_replacement(&mail, &copy).await?;
    }
    Ok(user.store().record_action(&mail, StaffAction::Dismiss, user.address.as_str()).await?)
}

/// The replacements that a user may see, by the exchange of their original.
#[derive(Default)]
pub(super) struct Replacements(BTreeMap<Exchange, Vec<Mail>>);

impl Replacements {
    pub(super) async fn read(user: &User, mails: &[Mail]) -> store::Result<Self> {
        let mut replacements = BTreeMap::<_, Vec<Mail>>::new();
        let mut pending: Vec<_> = mails.iter().map(|mail| mail.exchange.clone()).collect();
        while !pending.is_empty() {
            for (original, copy) in user.store().replacements(&std::mem::take(&mut pending)).await? {
                if user.may_see(&copy) {
                    let is_requested = mails.iter().any(|mail| mail.id == copy.id);
                    pending.extend((!is_requested).then(|| copy.exchange.clone()));
                    replacements.entry(original).or_default().push(copy);
                }
            }
        }
        Ok(Self(replacements))
    }

    /// The mails that were sent in place of this one, and recursively in place of those, depth first.
    pub(super) fn of(&self, mail: &Mail) -> Vec<Mail> {
        let copies = |mail: &Mail| self.0.get(&mail.exchange).into_iter().flatten().rev();
        let mut pending: Vec<_> = copies(mail).collect();
        let mut chain = Vec::new();
        while let Some(copy) = pending.pop() {
            pending.extend(copies(copy));
            chain.push(copy.clone());
        }
        chain
    }
}

pub(super) fn remark(user: &User, copy: &Mail) -> String {
    let (_, status) = layout::status(user, copy, false);
    let number = reference::mail_number(&copy.exchange);
    let variables = [("recipient", copy.recipient.as_str()), ("number", number), ("status", &status)];
    user.texts.format("portal-sent-again", &variables)
}

pub(super) fn links(user: &User, class: &str, copies: &[Mail]) -> Html {
    html! { @for copy in copies { p class=(class) { a href={ "/mails/" (copy.exchange) } { (remark(user, copy)) } } } }
}
