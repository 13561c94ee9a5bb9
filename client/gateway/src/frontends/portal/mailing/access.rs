//! A mailing as one user may see and handle it. Every page, action and download starts from here.
//!
//! Each row follows the rule for a single mail, also before it is sent: one to the user herself is left out until she
//! has accepted it, unless she wrote it.

use fairpost::Address;

use crate::common::idn::display_address;
use crate::frontends::portal::mail::content_warnings;
use crate::frontends::portal::replacement::{self, Replacements};
use crate::frontends::portal::status;
use crate::frontends::portal::visit::{Failure, User};
use crate::model::mail_status::{MailStatus, State};
use crate::model::mailing::{Mailing, RowContent, RowProgress, RowState, UnsentReason, count};
use crate::model::{Mail, MailId, MailingId, is_same};
use crate::storage::store;

pub(in crate::frontends::portal) struct VisibleMailing {
    pub(in crate::frontends::portal) mailing: Mailing,
    pub(super) rows: Vec<RowProgress>,
}

/// A row with all that is known of it.
pub(super) struct RowDetails {
    pub(super) row: RowProgress,
    pub(super) content: RowContent,
    /// Its current letter.
    pub(super) mail: Option<Mail>,
    /// The mail that the mailing itself made of it.
    pub(super) first_mail: Option<Mail>,
    /// What came of a first letter that was replaced, why it was not sent, or that it was handled.
    reasons: Vec<String>,
    pub(super) replacements: Vec<(Mail, MailStatus)>,
}

impl RowDetails {
    /// The reason for its state, and the warnings about its content.
    pub(super) fn notes(&self, user: &User) -> Vec<String> {
        let warnings = self.mail.iter().flat_map(|mail| content_warnings(user, &mail.options));
        self.reasons.iter().cloned().chain(warnings).collect()
    }

    /// The mails that replace this row's, and the row's notes, as one CSV cell.
    pub(super) fn remarks(&self, user: &User) -> String {
        let replacements =
            self.replacements.iter().map(|(copy, status)| replacement::remark(user, copy, *status));
        replacements.chain(self.notes(user)).collect::<Vec<_>>().join(" | ")
    }
}

impl VisibleMailing {
    pub(super) async fn open(user: &User, id: &MailingId) -> Result<Self, Failure> {
        if !id.as_str().bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(Failure::NotFound);
        }
        let mailing = user.store().mailing(id).await?.ok_or(Failure::NotFound)?;
        Self::of(user, mailing).await?.ok_or(Failure::NotFound)
    }

    /// `None` if the user may see none of the mailing's rows.
    pub(in crate::frontends::portal) async fn of(
        user: &User,
        mailing: Mailing,
    ) -> store::Result<Option<Self>> {
        if !user.visible_scopes().iter().any(|scope| scope.owns(&mailing.sender)) {
            return Ok(None);
        }
        let author = mailing.author.as_ref().map_or("", Address::as_str);
        let mut rows = user.store().mailing_progress_with(&mailing.id, |mail| user.may_see(mail)).await?;
        rows.retain(|row| {
            let row = row.first_letter();
            row.state == RowState::Sent(State::Accepted) || !user.must_accept(&row.recipient, author)
        });
        Ok((!rows.is_empty()).then_some(Self { mailing, rows }))
    }

    pub(super) fn path(&self) -> String {
        format!("/mailings/{}", self.mailing.id)
    }

    pub(super) fn count_rows(&self, is_counted: impl Fn(RowState) -> bool) -> usize {
        count(&self.rows, is_counted)
    }

    pub(in crate::frontends::portal) fn rows_where(
        &self,
        is_selected: impl Fn(RowState) -> bool,
    ) -> Vec<RowProgress> {
        self.rows.iter().filter(|row| is_selected(row.state)).cloned().collect()
    }

    /// The failed letters that nobody has marked as handled.
    pub(super) fn unhandled_rows(&self) -> Vec<RowProgress> {
        self.rows.iter().filter(|row| row.awaits_paper_letter()).cloned().collect()
    }

    /// How many unsent rows the user can resume. They are sent in the author's name, so nobody else can.
    pub(super) fn resumable_count(&self, user: &User) -> usize {
        let Mailing { author, sender, .. } = &self.mailing;
        let is_author = author.as_ref().is_some_and(|author| is_same(author, &user.address));
        if is_author && user.may_send() && user.has_mailbox(sender) {
            self.resumable_rows().count()
        } else {
            0
        }
    }

    pub(super) fn resumable_rows(&self) -> impl Iterator<Item = &RowProgress> {
        self.rows
            .iter()
            .filter(|row| self.can_resume(row.state) && row.state != RowState::Unsent(UnsentReason::Malware))
    }

    pub(super) fn can_be_withdrawn(&self) -> bool {
        !self.undecided_mails().is_empty()
            || self.count_rows(|state| state.awaits_invitation() || self.can_resume(state)) > 0
    }

    /// The ids of the mails without an outcome, with those that were replaced while they were open.
    pub(super) fn undecided_mails(&self) -> Vec<&MailId> {
        self.rows.iter().flat_map(RowProgress::undecided_mails).collect()
    }

    pub(super) const fn can_resume(&self, state: RowState) -> bool {
        state.is_resumable() && (self.mailing.has_common_letter || state.is_undecided())
    }

    /// Loads the content, mail and replacements of each of these rows.
    pub(super) async fn row_details(
        &self,
        user: &User,
        rows: &[RowProgress],
    ) -> store::Result<Vec<RowDetails>> {
        let numbers: Vec<_> = rows.iter().map(|row| row.number).collect();
        let ids: Vec<_> = rows.iter().filter_map(|row| row.first_letter().mail.as_ref()).collect();
        let mails = user.store().mails_by_id(&ids).await?;
        let stored_rows = user.store().mailing_rows(&self.mailing.id, &numbers).await?;
        let replacements = Replacements::read(user, &mails).await?;
        let details = stored_rows.into_iter().filter_map(|(stored_row, detail)| {
            let row = rows.iter().find(|row| row.number == stored_row.number)?.clone();
            let first_mail =
                mails.iter().find(|mail| row.first_letter().mail.as_ref() == Some(&mail.id)).cloned();
            let replacements = first_mail.as_ref().map(|mail| replacements.of(mail)).unwrap_or_default();
            let mail = first_mail
                .iter()
                .chain(replacements.iter().map(|(copy, _)| copy))
                .find(|mail| row.mail.as_ref() == Some(&mail.id))
                .cloned();
            let first_outcome = row.original.as_ref().map(|original| {
                let (recipient, status) =
                    (display_address(original.recipient.as_str()), user.translate(original.text_id()));
                user.texts.format("mailing-first-sent", &[("recipient", &recipient), ("status", &status)])
            });
            let reason = match mail.as_ref().zip(row.status.and_then(|status| status.cause)) {
                _ if row.is_handled() => Some(user.translate("mailing-handled")),
                Some((mail, cause)) => Some(status::describe_cause(user, mail, cause)),
                None => row
                    .state
                    .unsent_reason()
                    .map(|reason| user.translate_with(&reason.text_id(), "reason", detail)),
            };
            let reasons = first_outcome.into_iter().chain(reason).collect();
            Some(RowDetails { row, content: stored_row.content, mail, first_mail, reasons, replacements })
        });
        Ok(details.collect())
    }
}
