//! A copy that replaces the mail that it was made of, which then needs neither attention nor paper.
//!
//! A corrected address looks like a neighbour's, for whom the mail was only a template. So the preview proposes an
//! answer, and the user decides. If the original can still be accepted, it proposes none: a withdrawal cannot be
//! undone, and neither can an acceptance by the wrong person (`tests::mailing::replacements`).

use std::collections::BTreeMap;

use maud::{Html, html};

use super::visit::{Failure, User};
use super::{draft_state, session};
use crate::delivery::queue::requests;
use crate::model::mail_status::{MailStatus, State};
use crate::model::{Exchange, Mail, Stage, is_same, read_address_list, reference};
use crate::storage::store;
use crate::storage::store::portal_drafts::{Draft, Fields};
use crate::storage::store::staff_actions::StaffAction;

/// What the user has decided about the mail that a draft was copied from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    Separate,
    Replace,
    ReplaceAndWithdraw,
}

/// The values of the field `replaces` for an open original, each with its choice and its text.
const CHOICES: [(&str, Choice, &str); 3] = [
    ("withdraw", Choice::ReplaceAndWithdraw, "portal-replace-withdraw"),
    ("keep", Choice::Replace, "portal-replace-keep"),
    ("no", Choice::Separate, "portal-replace-separate"),
];

/// The mail that a draft can replace.
pub(super) struct Replaceable {
    mail: Mail,
    /// Whether it can still be accepted, its mailing does not keep it back, and nobody has asked for its withdrawal.
    is_open: bool,
    /// Whether the draft looks like another attempt to reach the same person.
    is_preselected: bool,
    /// Whether the draft goes only to other addresses.
    is_readdressed: bool,
}

impl Replaceable {
    pub(super) async fn of(user: &User, draft: &Draft) -> Result<Option<Self>, Failure> {
        let store = user.store();
        let Some(original) = &draft.progress.original else { return Ok(None) };
        let Some(mail) = store.mail_by_exchange(&original.exchange).await?.filter(|mail| user.may_see(mail))
        else {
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
        let status = store.mail_status(&mail).await?;
        let is_kept_back = status.state == State::Held && !status.is_on_its_way();
        let is_open = mail.is_answerable(user.now) && status.state != State::Withdrawing && !is_kept_back;
        // If the original was answered or has expired, nothing suggests that another address is the same person's. An
        // equal reference does not, since every copy inherits it.
        let may_be_same_person = !matches!(mail.stage, Stage::Accepted | Stage::Refused | Stage::Expired);
        let is_correction = is_unchanged && may_be_same_person && recipients.len() == 1;
        // The reference tells apart different letters to the same recipient.
        let is_preselected = has_same_reference && (has_same_recipient || is_correction);
        Ok(Some(Self { mail, is_open, is_preselected, is_readdressed: !has_same_recipient }))
    }

    pub(super) fn open_exchange(&self) -> Option<&Exchange> {
        self.is_open.then_some(&self.mail.exchange)
    }

    /// An accepted letter is replaced only if it went to the wrong person.
    fn can_be_replaced(&self) -> bool {
        self.mail.stage != Stage::Accepted || self.is_readdressed
    }

    /// Reads the preview's form. `None` if the user has to see the preview again: she has not decided about an open
    /// original, or it has been accepted since she did.
    pub(super) fn read_choice(&self, fields: &Fields) -> Option<Choice> {
        let value = fields.get("replaces");
        match CHOICES.into_iter().find(|(name, ..)| *name == value) {
            Some((_, Choice::Separate, _)) => Some(Choice::Separate),
            Some((_, choice, _)) => (self.mail.stage != Stage::Accepted).then_some(choice),
            None if self.is_open => None,
            None if value == "yes" => self.can_be_replaced().then_some(Choice::Replace),
            None => Some(Choice::Separate),
        }
    }

    pub(super) fn controls(&self, user: &User) -> Html {
        let text = |id| user.translate_with(id, "recipient", &self.mail.recipient);
        html! {
            @if self.mail.stage == Stage::Accepted { p.warning { (text("portal-copied-accepted")) } }
            @if self.is_open {
                fieldset {
                    legend { p.warning { (text("portal-replace-question")) } }
                    @for (value, _, label) in CHOICES {
                        label.check { input type="radio" name="replaces" value=(value) required; (text(label)) }
                    }
                }
            } @else if self.can_be_replaced() {
                label.check {
                    input type="checkbox" name="replaces" value="yes" checked[self.is_preselected]
                        aria-describedby="replaces-help";
                    (text("portal-replaces"))
                }
                p #replaces-help .hint { (user.translate("portal-replaces-hint")) }
            }
        }
    }
}

/// Ignores white space, since a browser changes line ends.
pub(super) fn text_digest(fields: &Fields) -> String {
    session::digest(&[&fields.get("text").split_whitespace().collect::<String>()])
}

/// Links a draft's sent mails to the original that they replace. It can be repeated.
pub(super) async fn record(user: &User, draft: &Draft, choice: Choice) -> Result<(), Failure> {
    if choice == Choice::Separate {
        return Ok(());
    }
    let Some(Replaceable { mail, .. }) = Replaceable::of(user, draft).await? else { return Ok(()) };
    // The withdrawal comes first, since a repetition stops once the link is stored.
    if choice == Choice::ReplaceAndWithdraw && mail.is_open() {
        user.store().record_action(&mail, StaffAction::Withdraw, user.address.as_str()).await?;
        requests::withdraw(user.store(), &mail, None).await?;
    }
    let (to_same_recipient, to_other_recipients): (Vec<_>, Vec<_>) = draft_state::sent_mails(user, draft)
        .await?
        .into_iter()
        .partition(|copy| is_same(&copy.recipient, &mail.recipient));
    for copy in if to_same_recipient.is_empty() { to_other_recipients } else { to_same_recipient } {
        user.store().record_replacement(&mail, &copy).await?;
    }
    if !mail.is_open() && mail.stage != Stage::Accepted {
        user.store().record_action(&mail, StaffAction::Dismiss, user.address.as_str()).await?;
    }
    Ok(())
}

/// The mail that this one has replaced, if the user may see it.
pub(super) async fn original_of(user: &User, mail: &Mail) -> store::Result<Option<(Mail, MailStatus)>> {
    let Some(first) = user.store().first_replaced_mail(mail).await? else { return Ok(None) };
    let mut chain = user.store().mails_by_id(&[&first]).await?;
    let replacements = Replacements::read(user, &chain).await?;
    let later_mails: Vec<_> = chain.iter().flat_map(|first| replacements.of(first)).collect();
    chain.extend(later_mails.into_iter().map(|(copy, _)| copy));
    let is_original = |other: &Mail| replacements.copies(other).any(|(copy, _)| copy.id == mail.id);
    let Some(original) = chain.into_iter().find(|other| is_original(other) && user.may_see(other)) else {
        return Ok(None);
    };
    let status = user.store().mail_status(&original).await?;
    Ok(Some((original, status)))
}

/// Says on a replacement's page what has become of its original.
pub(super) fn original_notice(user: &User, original: &Mail, status: MailStatus) -> Html {
    let is_accepted = status.state == State::Accepted;
    html! {
        p class=(if is_accepted { "alert" } else { "note" }) {
            a href={ "/mails/" (original.exchange) } { (describe(user, "portal-replacement-of", original, status)) }
            @if is_accepted { ". " (user.translate_with("portal-replaced-accepted", "recipient", &original.recipient)) }
        }
    }
}

/// The replacements that a user may see, by the exchange of their original.
#[derive(Default)]
pub(super) struct Replacements(BTreeMap<Exchange, Vec<(Mail, MailStatus)>>);

impl Replacements {
    pub(super) async fn read(user: &User, mails: &[Mail]) -> store::Result<Self> {
        let mut replacements = BTreeMap::<_, Vec<_>>::new();
        let mut pending: Vec<_> = mails.iter().map(|mail| mail.exchange.clone()).collect();
        while !pending.is_empty() {
            let (originals, copies): (Vec<_>, Vec<_>) =
                user.store().replacements(&std::mem::take(&mut pending)).await?.into_iter().unzip();
            let statuses = user.store().statuses(&copies).await?;
            for (original, copy) in originals.into_iter().zip(copies) {
                if user.may_see(&copy) {
                    let is_requested = mails.iter().any(|mail| mail.id == copy.id);
                    pending.extend((!is_requested).then(|| copy.exchange.clone()));
                    let status = statuses.of(&copy);
                    replacements.entry(original).or_default().push((copy, status));
                }
            }
        }
        Ok(Self(replacements))
    }

    /// The mails that were sent in place of this one itself, the newest first.
    fn copies(&self, mail: &Mail) -> impl Iterator<Item = &(Mail, MailStatus)> + use<'_> {
        self.0.get(&mail.exchange).into_iter().flatten().rev()
    }

    /// The mails that were sent in place of this one, and recursively in place of those, depth first.
    pub(super) fn of(&self, mail: &Mail) -> Vec<(Mail, MailStatus)> {
        let mut pending: Vec<_> = self.copies(mail).collect();
        let mut chain = Vec::new();
        while let Some((copy, status)) = pending.pop() {
            pending.extend(self.copies(copy));
            chain.push((copy.clone(), *status));
        }
        chain
    }

    pub(super) fn remarks(&self, user: &User, mail: &Mail) -> Vec<String> {
        self.of(mail).iter().map(|(copy, status)| remark(user, copy, *status)).collect()
    }

    pub(super) fn links(&self, user: &User, class: &str, mail: &Mail) -> Html {
        links(user, class, &self.of(mail))
    }
}

fn describe(user: &User, text_id: &str, mail: &Mail, status: MailStatus) -> String {
    let (number, status) = (reference::mail_number(&mail.exchange), user.translate(status.text_id()));
    user.texts
        .format(text_id, &[("recipient", mail.recipient.as_str()), ("number", number), ("status", &status)])
}

pub(super) fn remark(user: &User, copy: &Mail, status: MailStatus) -> String {
    describe(user, "portal-sent-again", copy, status)
}

pub(super) fn links(user: &User, class: &str, copies: &[(Mail, MailStatus)]) -> Html {
    html! {
        @for (copy, status) in copies {
            p class=(class) { a href={ "/mails/" (copy.exchange) } { (remark(user, copy, *status)) } }
        }
    }
}
