//! What the review warns of: all that a single mail's preview does, and the slips that only a table allows.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use fairpost_common::text::sanitized_line;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::access::VisibleMailing;
use super::check::{DraftMailing, Findings};
use super::personal_files::PerRecipientFiles;
use super::swapped_files::words;
use super::table::column_name;
use super::{table, table_file};
use crate::common::idn::display_address;
use crate::delivery::certify_mail::{DailyLimit, SubmissionRejection};
use crate::frontends::portal::repeated_letters::{CONCURRENT_LOOKUPS, lowercase, mailings_with_subject};
use crate::frontends::portal::visit::{Failure, User};
use crate::frontends::portal::{deadline, doubts};
use crate::model::mailing::Row;
use crate::model::{domain, is_same};
use crate::storage::store::portal_drafts::Draft;

/// How many placeholders a warning names.
const MAX_LISTED_ITEMS: usize = 10;
const MAX_PLACEHOLDER_CHARS: usize = 100;
/// German also points guillemets inwards.
const BRACKETS: [(char, char); 6] = [('{', '}'), ('[', ']'), ('<', '>'), ('«', '»'), ('»', '«'), ('‹', '›')];

pub(super) async fn add_warnings(
    user: &User,
    draft: &Draft,
    draft_mailing: &DraftMailing,
    findings: &mut Findings,
) -> Result<(), Failure> {
    let (DraftMailing { mailing, letter, plan }, warnings) = (draft_mailing, &mut findings.warnings);
    for file in letter.files.iter().filter(|file| table_file::is_spreadsheet(&file.name)) {
        warnings.push(user.translate_with("mailing-doubt-spreadsheet", "name", &file.name));
    }
    let merge_fields =
        placeholders(&format!("{}\n{}", mailing.metadata.subject, letter.text), &plan.table.headings);
    if !merge_fields.is_empty() {
        warnings.push(user.translate_with(
            "mailing-doubt-placeholders",
            "fields",
            abridged_list(&merge_fields),
        ));
    }
    let files: Vec<_> =
        plan.rows.iter().flat_map(|row| &row.content.files).chain(&letter.files).cloned().collect();
    warnings.extend(doubts::invalid_pdf_warning(user, &files).await?);
    if let Some(preview) = &findings.preview {
        let limit = DailyLimit::of(user.gateway(), &mailing.sender, &preview.options);
        match limit.check(plan.rows.len() as u64).await {
            Err(SubmissionRejection::DailyLimit { limit, .. }) => {
                warnings.push(user.translate_with("mailing-doubt-limit", "limit", limit));
            }
            result => result?,
        }
        if deadline::is_short(user, &draft.fields) {
            warnings.push(user.translate_with(
                "portal-doubt-deadline",
                "time",
                user.texts.date(preview.expires),
            ));
        }
        warnings.extend(preview.options.is_name_dropped.then(|| user.translate("portal-doubt-name")));
    }
    for column in (0..plan.table.width())
        .filter(|column| plan.columns.address.is_some_and(|address_column| address_column != *column))
    {
        if plan.table.column(column).any(|cell| table::address(cell).is_some()) {
            warnings.push(user.translate_with("mailing-doubt-column", "column", column_name(column)));
        }
    }
    warnings.extend(
        plan.rows.iter().flat_map(|row| doubts::address_warnings(user, &mailing.sender, &row.recipient)),
    );
    let config = &user.gateway().config;
    let managers = config.portal_domain(domain(&mailing.sender)).map(|settings| &settings.managers);
    for Row { recipient, .. } in plan.rows.iter().filter(|row| !is_same(&row.recipient, &user.address)) {
        let can_see_other_rows = managers.is_some_and(|managers| managers.contains(recipient))
            || config.may_use_mailbox(recipient, &mailing.sender);
        if can_see_other_rows && plan.rows.len() > 1 {
            warnings.push(user.translate_with("mailing-doubt-insider", "recipient", recipient));
        }
    }
    if plan.rows.len() > 1 && PerRecipientFiles::of(user, draft).await?.are_all_equal() {
        warnings.push(user.translate("mailing-doubt-equal"));
    }
    Box::pin(warn_of_twins_and_bounces(user, draft_mailing, warnings)).await?;
    let mut seen_warnings = BTreeSet::new();
    warnings.retain(|warning| seen_warnings.insert(warning.clone()));
    Ok(())
}

fn abridged_list(items: &[impl ToString]) -> String {
    let first_items = items.iter().take(MAX_LISTED_ITEMS).map(ToString::to_string);
    first_items.chain((items.len() > MAX_LISTED_ITEMS).then(|| "…".to_owned())).collect::<Vec<_>>().join(", ")
}

/// The parts of a text that look like fields of a mail merge: a heading in brackets, or any word in double braces.
fn placeholders(text: &str, headings: &[String]) -> Vec<String> {
    let headings: HashSet<_> = headings.iter().map(|heading| words(heading).concat()).collect();
    let mut fields = BTreeSet::new();
    for (open, close) in BRACKETS {
        for (inner, rest) in text.split(open).skip(1).filter_map(|part| part.split_once(close)) {
            let name = words(inner).concat();
            let is_double = rest.starts_with(close);
            if !name.is_empty() && (headings.contains(&name) || is_double && open == '{') {
                let field = sanitized_line(&format!("{open}{inner}{close}"), MAX_PLACEHOLDER_CHARS);
                fields.insert(if is_double { format!("{open}{field}{close}") } else { field });
            }
        }
    }
    fields.into_iter().collect()
}

async fn warn_of_twins_and_bounces(
    user: &User,
    draft_mailing: &DraftMailing,
    warnings: &mut Vec<String>,
) -> Result<(), Failure> {
    let DraftMailing { mailing, plan, .. } = draft_mailing;
    let similar_mailings = mailings_with_subject(user, &mailing.sender, &mailing.metadata.subject).await?;
    if let Some(VisibleMailing { mailing: other, .. }) = similar_mailings.first() {
        let id =
            if other.author == mailing.author { "mailing-doubt-twin" } else { "mailing-doubt-colleague" };
        warnings.push(user.translate_with(id, "time", user.texts.date(other.created)));
    }
    let recipients: BTreeMap<_, _> =
        plan.rows.iter().map(|row| (lowercase(&row.recipient), &row.recipient)).collect();
    let mut lookups = Vec::new();
    for recipient in recipients.into_values() {
        lookups.push(async move {
            Ok::<_, Failure>((recipient, doubts::has_bounced(user, &mailing.sender, recipient).await?))
        });
    }
    let mut lookups = stream::iter(lookups).buffered(CONCURRENT_LOOKUPS);
    while let Some((recipient, has_bounced)) = lookups.try_next().await? {
        let warning =
            || user.translate_with("portal-doubt-bounced", "recipient", display_address(recipient.as_str()));
        warnings.extend(has_bounced.then(warning));
    }
    Ok(())
}
