//! Reads a draft as a mailing, and words all that keeps it from being sent.

use std::collections::{BTreeMap, BTreeSet};

use fairpost_common::text::sanitized_line;
use futures::{StreamExt as _, stream};

use super::personal_files::MAX_MAILING_BYTES;
use super::plan::{MAX_REFERENCE_CHARS, Plan, RowError};
use super::table::{MAX_COLUMNS, MAX_ROWS, column_name};
use super::table_file::extension;
use crate::delivery::certify_mail::{self, Preview, SmsTag, SubmissionRejection};
use crate::delivery::mailing::submission;
use crate::frontends::portal::form::Problem;
use crate::frontends::portal::repeated_letters::CONCURRENT_LOOKUPS;
use crate::frontends::portal::upload::MAX_FILES;
use crate::frontends::portal::visit::{Failure, User};
use crate::frontends::portal::{deadline, letter, send_again};
use crate::model::mailing::{About, CommonLetter, Mailing, Row};
use crate::model::{MailingId, domain, random_id};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::portal_drafts::{Draft, Fields};

/// A mailing that has not been started.
pub(super) struct DraftMailing {
    pub(super) mailing: Mailing,
    pub(super) letter: CommonLetter,
    pub(super) plan: Plan,
}

#[derive(Default)]
pub(super) struct Findings {
    /// By the number of their row, which is 0 for the whole mailing.
    pub(super) problems: BTreeMap<u32, Vec<String>>,
    pub(super) warnings: Vec<String>,
    /// Whether the form has to ask how recipients with an account get their mail.
    pub(super) needs_card_or_factor_choice: bool,
    /// The preview of the first row that can be sent.
    pub(super) preview: Option<Preview>,
}

impl Findings {
    fn add_problem(&mut self, row: u32, problem: String) {
        let problems = self.problems.entry(row).or_default();
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    }
}

impl DraftMailing {
    /// Reads a draft as a mailing. The inner error has the problems to show in the draft's form.
    pub(super) async fn read(user: &User, draft: &Draft) -> Result<Result<Self, Vec<Problem>>, Failure> {
        let mut fields = draft.fields.clone();
        // The form may have been made for another sender, or before the domain required a second factor.
        let required_factor =
            user.mailbox(fields.get("from")).and_then(|sender| letter::required_factor(user, sender));
        if let Some(factor) = required_factor.filter(|_| fields.non_empty("factor").is_none()) {
            fields.0.insert("factor".to_owned(), factor.to_owned());
        }
        let fields = &fields;
        let files = user.store().draft_files(&draft.id).await?;
        let per_recipient_files = user.store().per_recipient_files(&draft.id).await?;
        let subject = sanitized_line(fields.get("subject"), usize::MAX);
        let check_result = letter::check_fields(user, fields, &files);
        let mut problems = check_result.as_ref().err().cloned().unwrap_or_default();
        if let Some(tag) = SmsTag::find(&subject) {
            problems.push(("subject".to_owned(), user.translate_with("portal-bad-sms-tag", "tag", tag.text)));
        }
        let digests = user.store().content_digests(&draft.id).await?;
        let plan = Plan::new(fields, &per_recipient_files, &digests, &files, user.portal.settings.max_bytes);
        let limits = [("limit", &*MAX_ROWS.to_string()), ("columns", &MAX_COLUMNS.to_string())];
        match &plan {
            Ok(plan) if !plan.table.rows.is_empty() => {}
            Ok(_) => problems.push(("table".to_owned(), user.translate("mailing-no-rows"))),
            Err(_) => {
                problems.push(("table".to_owned(), user.texts.format("mailing-too-many-rows", &limits)))
            }
        }
        let (Ok((sender, _)), Ok(plan), true) = (check_result, plan, problems.is_empty()) else {
            return Ok(Err(problems));
        };
        let requested = letter::requested_options(user, fields, &sender);
        let letter = CommonLetter {
            sender_name: letter::sender_name(user, fields, &sender).unwrap_or_default(),
            text: fields.untrimmed("text").to_owned(),
            files,
            language: user.gateway().texts.get(fields.get("language")).code().to_owned(),
            last_day: requested.last_day,
            days: deadline::default_last_day(user, &sender).map(|_| deadline::default_days(user, &sender)),
            reminders: requested.reminders,
            factor: requested.factor,
            confirmer: requested.confirmer,
            waive: requested.waive,
        };
        let metadata = About {
            subject,
            language: user.texts.code().to_owned(),
            is_summarized: user.gateway().config.evidence.opening_days != Some(0),
            has_passphrases: fields.get("factor") == "passphrase",
            withdrawal: None,
        };
        let mailing = Mailing {
            // The prefix avoids collisions with draft ids, which users can choose: files belong to a draft or a mailing
            // by id.
            id: MailingId::new(format!("m{}", random_id())),
            sender,
            author: Some(user.address.clone()),
            created: user.now,
            started_at: user.now,
            metadata,
            has_common_letter: true,
            stop: None,
        };
        Ok(Ok(Self { mailing, letter, plan }))
    }

    fn file_bytes(&self, row: &Row) -> u64 {
        row.content.files.iter().chain(&self.letter.files).map(|file| file.size).sum()
    }

    /// About the size of the row's mail, in base64.
    fn mail_bytes(&self, row: &Row) -> u64 {
        (self.file_bytes(row) + self.letter.text.len() as u64) / 57 * 78
    }

    pub(super) async fn preview(&self, user: &User, row: &Row) -> Result<Preview, SubmissionRejection> {
        // The preview gets empty files: `doubts::invalid_pdf_warning` reads the contents, once for all rows.
        let files = row.content.files.iter().chain(&self.letter.files);
        let files = files.map(|file| (file.name.clone(), SpooledBuffer::new())).collect();
        let mail = submission(user.gateway(), &self.mailing, &user.address, &self.letter, row, files).await?;
        Box::pin(certify_mail::preview(user.gateway(), mail, self.file_bytes(row) / 57 * 78)).await
    }

    /// Collects the problems and warnings. Row number 0 stands for the whole mailing.
    pub(super) async fn check(&self, user: &User, fields: &Fields) -> Result<Findings, Failure> {
        let Self { mailing, letter, plan } = self;
        let mut findings = Findings { warnings: send_again::warnings(user, fields), ..Findings::default() };
        for (role, columns) in &plan.ambiguous_roles {
            let names: Vec<_> = columns.iter().copied().map(column_name).collect();
            let id = if *role == "phone" { "mailing-choose-phone" } else { "mailing-choose-address" };
            findings.add_problem(0, user.translate_with(id, "columns", names.join(", ")));
        }
        for (row, row_errors) in &plan.row_errors {
            row_errors.iter().for_each(|row_error| findings.add_problem(*row, describe(user, row_error)));
        }
        if plan.columns.file.or(plan.columns.second_file).is_none() {
            if !plan.unused_files.is_empty() {
                findings.add_problem(0, user.translate("mailing-no-file-column"));
            } else if letter.text.trim().is_empty() && letter.files.is_empty() {
                findings.add_problem(0, user.translate("portal-no-content"));
            } else if letter.files.len() > 1 {
                findings.warnings.push(user.texts.format_count("mailing-doubt-common", letter.files.len()));
            }
        }
        let sizes: Vec<_> = plan.rows.iter().map(|row| self.mail_bytes(row)).collect();
        match certify_mail::check_quota_for_all(user.gateway(), domain(&mailing.sender), &sizes).await {
            Err(SubmissionRejection::Quota { .. }) => findings.add_problem(0, user.translate("portal-quota")),
            result => result?,
        }
        let bytes: u64 = plan.rows.iter().map(|row| self.file_bytes(row) + letter.text.len() as u64).sum();
        if bytes > MAX_MAILING_BYTES {
            findings.add_problem(
                0,
                user.translate_with("mailing-too-large", "size", user.format_size(MAX_MAILING_BYTES)),
            );
        } else {
            Box::pin(self.preview_rows(user, &mut findings)).await;
        }
        Ok(findings)
    }

    /// Previews the first row's mail, and each other one whose rejection could depend on its recipient, or that has a
    /// new type of file.
    async fn preview_rows(&self, user: &User, findings: &mut Findings) {
        let Self { mailing, letter, plan } = self;
        let has_factor_or_confirmer =
            letter.factor.is_some() || letter.confirmer.as_ref().is_some_and(|name| name != "none");
        // With a margin, since the size is an estimate.
        let large_mail_bytes = user.gateway().config.max_smtp_bytes() / 2;
        let mut previews = Vec::new();
        let mut file_types = BTreeSet::new();
        for row in &plan.rows {
            let extensions: Vec<_> = row.content.files.iter().map(|file| extension(&file.name)).collect();
            if file_types.insert(extensions)
                || has_factor_or_confirmer
                || self.mail_bytes(row) > large_mail_bytes
            {
                previews.push(async move { (row, Box::pin(self.preview(user, row)).await) });
            }
        }
        let mut results = stream::iter(previews).buffered(CONCURRENT_LOOKUPS);
        while let Some((row, result)) = results.next().await {
            match result {
                Ok(preview) => {
                    let waiver_warning =
                        || user.translate_with("portal-doubt-unchecked", "recipient", &row.recipient);
                    findings.warnings.extend(preview.options.is_check_waived.then(waiver_warning));
                    findings.warnings.extend(
                        preview.options.warnings.iter().map(|warning| user.translate(warning.text_id())),
                    );
                    findings.preview.get_or_insert(preview);
                }
                Err(rejection) => {
                    let (field, problem) = letter::explain_rejection(
                        user,
                        &mailing.metadata.subject,
                        &row.recipient,
                        &rejection,
                    );
                    findings.needs_card_or_factor_choice |= field == "waive";
                    let affects_all_rows = ["from", "last_day", "reminders"].contains(&field.as_str());
                    findings.add_problem(if affects_all_rows { 0 } else { row.number }, problem);
                }
            }
        }
    }
}

fn describe(user: &User, row_error: &RowError) -> String {
    match row_error {
        RowError::StrayQuote => user.translate("mailing-stray-quote"),
        RowError::UnreadCell(column) => {
            user.translate_with("mailing-unread-cell", "column", column_name(*column))
        }
        RowError::NoAddress => user.translate("mailing-no-address"),
        RowError::BadAddress(cell) => user.translate_with("mailing-bad-address", "entry", cell),
        RowError::BadPhone => {
            format!("{} {}", user.translate("portal-bad-phone"), user.translate("mailing-lost-plus"))
        }
        RowError::LongReference => {
            user.translate_with("mailing-long-reference", "limit", MAX_REFERENCE_CHARS)
        }
        RowError::NoFile => user.translate("mailing-no-file"),
        RowError::MissingFile(name) => user.translate_with("mailing-missing-file", "name", name),
        RowError::AmbiguousFile(name) => user.translate_with("mailing-ambiguous-file", "name", name),
        RowError::SharedFile(name, other) => {
            user.texts.format("mailing-shared-file", &[("name", name), ("number", &other.to_string())])
        }
        RowError::CommonFile(name) => user.translate_with("mailing-common-file", "name", name),
        RowError::EmptyFile(name) => user.translate_with("mailing-empty-file", "name", name),
        RowError::TooLarge => user.translate_with(
            "portal-files-too-large",
            "size",
            user.format_size(user.portal.settings.max_bytes),
        ),
        RowError::TooManyFiles => user.translate_with("portal-files-too-many", "limit", MAX_FILES),
        RowError::DuplicateOfRow(other) => user.translate_with("mailing-same-row", "number", other),
    }
}
