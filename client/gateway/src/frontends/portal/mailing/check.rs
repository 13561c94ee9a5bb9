//! Reads a draft as a mailing, and words all that keeps it from being sent.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, stream};

use super::columns::column_name;
use super::personal_files::MAX_MAILING_BYTES;
use super::plan::{Fault, MAX_REFERENCE_CHARS, Plan};
use super::table::{MAX_COLUMNS, MAX_ROWS};
use super::table_file::extension;
use crate::delivery::certify_mail::{self, Preview, SmsTag, SubmissionRejection};
use crate::delivery::mailing::submission;
use crate::frontends::portal::form::Problem;
use crate::frontends::portal::upload::MAX_FILES;
use crate::frontends::portal::visit::{Failure, User};
use crate::frontends::portal::{deadline, letter, send_again};
use crate::model::mailing::{About, CommonLetter, Mailing, Row};
use crate::model::{display_line, domain, random_id};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::portal_drafts::{Draft, Fields};

/// How many recipients are looked up at once.
pub(super) const LOOKUPS: usize = 8;

/// A mailing that has not been started.
pub(super) struct Proposal {
    pub(super) mailing: Mailing,
    pub(super) letter: CommonLetter,
    pub(super) plan: Plan,
}

#[derive(Default)]
pub(super) struct Findings {
    /// By the number of their row, which is 0 for the whole mailing.
    pub(super) problems: BTreeMap<u32, Vec<String>>,
    pub(super) doubts: Vec<String>,
    /// Whether the form has to ask how recipients with an account get their mail.
    pub(super) needs_waiver: bool,
    /// Of the first row that can be sent.
    pub(super) preview: Option<Preview>,
}

impl Findings {
    fn add(&mut self, row: u32, problem: String) {
        let problems = self.problems.entry(row).or_default();
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    }
}

impl Proposal {
    /// The inner error is for the draft's form.
    pub(super) async fn read(user: &User, draft: &Draft) -> Result<Result<Self, Vec<Problem>>, Failure> {
        let mut fields = draft.fields.clone();
        // The form was made for another sender, or before the domain required the check.
        let required =
            user.mailbox(fields.get("from")).and_then(|sender| letter::required_factor(user, sender));
        if let Some(factor) = required.filter(|_| fields.filled("factor").is_none()) {
            fields.0.insert("factor".to_owned(), factor.to_owned());
        }
        let fields = &fields;
        let files = user.store().draft_files(&draft.id).await?;
        let personal = user.store().personal_files(&draft.id).await?;
        let subject = display_line(fields.get("subject"), usize::MAX);
        let checked = letter::check_fields(user, fields, &files);
        let mut problems = checked.as_ref().err().cloned().unwrap_or_default();
        if let Some(tag) = SmsTag::find(&subject) {
            problems.push(("subject".to_owned(), user.say_with("portal-bad-sms-tag", "tag", tag.text)));
        }
        let plan = Plan::new(fields, &personal, &files, user.portal.settings.max_bytes);
        let limits = [("limit", &*MAX_ROWS.to_string()), ("columns", &MAX_COLUMNS.to_string())];
        match &plan {
            Ok(plan) if !plan.table.rows.is_empty() => {}
            Ok(_) => problems.push(("table".to_owned(), user.say("mailing-no-rows"))),
            Err(_) => {
                problems.push(("table".to_owned(), user.texts.format("mailing-too-many-rows", &limits)))
            }
        }
        let (Ok((sender, _)), Ok(plan), true) = (checked, plan, problems.is_empty()) else {
            return Ok(Err(problems));
        };
        let requested = letter::requested(user, fields, &sender);
        let letter = CommonLetter {
            sender_name: letter::sender_name(user, fields, &sender).unwrap_or_default(),
            text: fields.typed("text").to_owned(),
            files,
            language: user.gateway().texts.get(fields.get("language")).code().to_owned(),
            last_day: requested.last_day,
            days: deadline::default_last_day(user, &sender).map(|_| deadline::default_days(user, &sender)),
            reminders: requested.reminders,
            factor: requested.factor,
            confirmer: requested.confirmer,
            waive: requested.waive,
        };
        let about = About {
            subject,
            language: user.texts.code().to_owned(),
            is_summarized: user.gateway().config.evidence.opening_days > 0,
            has_passphrases: fields.get("factor") == "passphrase",
            withdrawal: None,
        };
        let mailing = Mailing {
            // Unlike any draft's, since both own files by their ids, and a user can choose a draft's.
            id: format!("m{}", random_id()),
            sender,
            author: Some(user.address.clone()),
            created: user.now,
            started: user.now,
            about,
            has_letter: true,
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
        // `doubts::invalid_pdfs` reads the contents, once for all rows.
        let files = row.content.files.iter().chain(&self.letter.files);
        let files = files.map(|file| (file.name.clone(), SpooledBuffer::new())).collect();
        let mail = submission(user.gateway(), &self.mailing, &user.address, &self.letter, row, files).await?;
        Box::pin(certify_mail::preview(user.gateway(), mail, self.file_bytes(row) / 57 * 78)).await
    }

    pub(super) async fn check(&self, user: &User, fields: &Fields) -> Result<Findings, Failure> {
        let Self { mailing, letter, plan } = self;
        let mut found = Findings { doubts: send_again::warnings(user, fields), ..Findings::default() };
        for (role, columns) in &plan.undecided {
            let names: Vec<_> = columns.iter().copied().map(column_name).collect();
            let id = if *role == "phone" { "mailing-choose-phone" } else { "mailing-choose-address" };
            found.add(0, user.say_with(id, "columns", names.join(", ")));
        }
        for (row, faults) in &plan.faults {
            faults.iter().for_each(|fault| found.add(*row, describe(user, fault)));
        }
        if plan.columns.file.or(plan.columns.second_file).is_none() {
            if !plan.unused.is_empty() {
                found.add(0, user.say("mailing-no-file-column"));
            } else if letter.text.trim().is_empty() && letter.files.is_empty() {
                found.add(0, user.say("portal-no-content"));
            } else if letter.files.len() > 1 {
                found.doubts.push(user.texts.counted("mailing-doubt-common", letter.files.len()));
            }
        }
        let sizes: Vec<_> = plan.rows.iter().map(|row| self.mail_bytes(row)).collect();
        match certify_mail::check_quota_for_all(user.gateway(), domain(&mailing.sender), &sizes).await {
            Err(SubmissionRejection::Quota { .. }) => found.add(0, user.say("portal-quota")),
            checked => checked?,
        }
        let bytes: u64 = plan.rows.iter().map(|row| self.file_bytes(row) + letter.text.len() as u64).sum();
        if bytes > MAX_MAILING_BYTES {
            found.add(0, user.say_with("mailing-too-large", "size", user.size(MAX_MAILING_BYTES)));
        } else {
            Box::pin(self.try_rows(user, &mut found)).await;
        }
        Ok(found)
    }

    /// Plans the first row's mail, and each other one whose refusal could depend on its recipient, or that has a new
    /// type of file.
    async fn try_rows(&self, user: &User, found: &mut Findings) {
        let Self { mailing, letter, plan } = self;
        let has_check =
            letter.factor.is_some() || letter.confirmer.as_ref().is_some_and(|name| name != "none");
        // With a margin, since the size is an estimate.
        let large = user.gateway().config.max_bytes_by_mail() / 2;
        let mut tries = Vec::new();
        let mut file_types = BTreeSet::new();
        for row in &plan.rows {
            let extensions: Vec<_> = row.content.files.iter().map(|file| extension(&file.name)).collect();
            if file_types.insert(extensions) || has_check || self.mail_bytes(row) > large {
                tries.push(async move { (row, Box::pin(self.preview(user, row)).await) });
            }
        }
        let mut results = stream::iter(tries).buffered(LOOKUPS);
        while let Some((row, result)) = results.next().await {
            match result {
                Ok(preview) => {
                    let unchecked = || user.say_with("portal-doubt-unchecked", "recipient", &row.recipient);
                    found.doubts.extend(preview.options.is_check_waived.then(unchecked));
                    found
                        .doubts
                        .extend(preview.options.warnings.iter().map(|warning| user.say(warning.text_id())));
                    found.preview.get_or_insert(preview);
                }
                Err(rejection) => {
                    let (field, problem) =
                        letter::explain(user, &mailing.about.subject, &row.recipient, &rejection);
                    found.needs_waiver |= field == "waive";
                    let is_common = ["from", "last_day", "reminders"].contains(&field.as_str());
                    found.add(if is_common { 0 } else { row.number }, problem);
                }
            }
        }
    }
}

fn describe(user: &User, fault: &Fault) -> String {
    match fault {
        Fault::StrayQuote => user.say("mailing-stray-quote"),
        Fault::NoAddress => user.say("mailing-no-address"),
        Fault::BadAddress(cell) => user.say_with("mailing-bad-address", "entry", cell),
        Fault::BadPhone => format!("{} {}", user.say("portal-bad-phone"), user.say("mailing-lost-plus")),
        Fault::LongReference => user.say_with("mailing-long-reference", "limit", MAX_REFERENCE_CHARS),
        Fault::NoFile => user.say("mailing-no-file"),
        Fault::MissingFile(name) => user.say_with("mailing-missing-file", "name", name),
        Fault::AmbiguousFile(name) => user.say_with("mailing-ambiguous-file", "name", name),
        Fault::SharedFile(name, other) => {
            user.texts.format("mailing-shared-file", &[("name", name), ("number", &other.to_string())])
        }
        Fault::CommonFile(name) => user.say_with("mailing-common-file", "name", name),
        Fault::EmptyFile(name) => user.say_with("mailing-empty-file", "name", name),
        Fault::TooLarge => {
            user.say_with("portal-files-too-large", "size", user.size(user.portal.settings.max_bytes))
        }
        Fault::TooManyFiles => user.say_with("portal-files-too-many", "limit", MAX_FILES),
        Fault::SameAs(other) => user.say_with("mailing-same-row", "number", other),
    }
}
