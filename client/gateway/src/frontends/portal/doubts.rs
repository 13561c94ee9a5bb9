//! What the preview warns of: all that is allowed, but known to be doubtful.

use std::collections::BTreeSet;
use std::io::Read as _;

use fairpost::Address;
use fairpost::seal::email::FileKind;
use fairpost_common::text::sanitized_line;
use futures::future::try_join_all;
use maud::{Html, html};
use tokio::task::spawn_blocking;

use super::letter::Letter;
use super::search::Search;
use super::visit::{Failure, User};
use super::{compose_page, deadline, send_again};
use crate::common::idn::display_address;
use crate::model::address_list::{ambiguous_words, has_several_address_columns};
use crate::model::{AddressOrDomain, Stage, domain, mistyped_domain};
use crate::storage::store::paginated_queries::MailFilter;
use crate::storage::store::portal_drafts::{DraftFile, Fields};

const MAX_QUOTED_CHARS: usize = 500;
const CONCURRENT_READS: usize = 16;

pub(super) async fn render_warnings(user: &User, fields: &Fields, letter: &Letter) -> Result<Html, Failure> {
    let mut warnings = send_again::warnings(user, fields);
    let words = ["to", "copy_to"].map(|name| ambiguous_words(fields.get(name))).concat().join("; ");
    if !words.is_empty() {
        warnings.push(user.translate_with(
            "portal-doubt-words",
            "words",
            sanitized_line(&words, MAX_QUOTED_CHARS),
        ));
    }
    if has_several_address_columns(fields.untrimmed("to")) {
        warnings.push(user.translate_with("portal-doubt-columns", "count", letter.recipients.len()));
    }
    if let Some((_, preview)) = letter.recipients.first() {
        if deadline::is_short(user, fields) {
            warnings.push(user.translate_with(
                "portal-doubt-deadline",
                "time",
                user.texts.date(preview.expires),
            ));
        }
        warnings.extend(preview.options.warnings.iter().map(|warning| user.translate(warning.text_id())));
        let copy_recipients = preview.options.copy_to.iter().filter_map(|copy| Address::parse(copy).ok());
        warnings.extend(copy_recipients.filter_map(|copy| typo_warning(user, &copy)));
        warnings.extend(preview.options.is_name_dropped.then(|| user.translate("portal-doubt-name")));
    }
    warnings.extend(invalid_pdf_warning(user, &letter.files).await?);
    let mut names = BTreeSet::new();
    for file in &letter.files {
        if !names.insert(file.name.to_lowercase()) {
            warnings.push(user.translate_with("portal-doubt-file", "name", &file.name));
        }
    }
    for (recipient, preview) in &letter.recipients {
        warnings.extend(address_warnings(user, &letter.sender, recipient));
        for (applies, id) in [
            (has_bounced(user, &letter.sender, recipient).await?, "portal-doubt-bounced"),
            (preview.options.is_check_waived, "portal-doubt-unchecked"),
        ] {
            warnings.extend(
                applies.then(|| user.translate_with(id, "recipient", display_address(recipient.as_str()))),
            );
        }
    }
    let mut seen_warnings = BTreeSet::new();
    warnings.retain(|warning| seen_warnings.insert(warning.clone()));
    Ok(html! { @for warning in &warnings { p.warning { (warning) } } })
}

/// The warning that names the files that are PDFs only by their names.
pub(super) async fn invalid_pdf_warning(user: &User, files: &[DraftFile]) -> Result<Option<String>, Failure> {
    let mut names = Vec::new();
    for batch in files.chunks(CONCURRENT_READS) {
        let results = try_join_all(batch.iter().map(|file| is_invalid_pdf(user, file))).await?;
        let invalid = batch.iter().zip(results).filter(|(_, is_invalid)| *is_invalid);
        names.extend(invalid.map(|(file, _)| file.name.as_str()));
    }
    Ok((!names.is_empty()).then(|| user.translate_with("notify-invalid-pdf", "files", names.join(", "))))
}

async fn is_invalid_pdf(user: &User, file: &DraftFile) -> Result<bool, Failure> {
    if !compose_page::is_pdf(file) {
        return Ok(false);
    }
    // A lost file is reported when the draft is sent.
    let Some(content) = user.store().read_draft_file(&file.id).await? else {
        return Ok(false);
    };
    let mut head = Vec::new();
    let read = move || content.take(FileKind::PDF_HEAD_BYTES as u64).read_to_end(&mut head).map(|_| head);
    Ok(FileKind::lacks_pdf_header(&file.name, "application/pdf", &spawn_blocking(read).await??))
}

/// The warnings that follow from the two addresses alone. Several recipients can have the same one.
pub(super) fn address_warnings(user: &User, sender: &Address, recipient: &Address) -> Vec<String> {
    let is_colleague =
        domain(sender) == domain(recipient) || user.gateway().config.may_use_mailbox(recipient, sender);
    typo_warning(user, recipient)
        .into_iter()
        .chain(is_colleague.then(|| user.translate("portal-doubt-colleague")))
        .collect()
}

fn typo_warning(user: &User, address: &Address) -> Option<String> {
    let intended_domain = mistyped_domain::intended_domain(domain(address))?;
    Some(
        user.texts
            .format("portal-doubt-domain", &[("address", address.as_str()), ("domain", intended_domain)]),
    )
}

/// Whether the last mail to this recipient was undeliverable.
pub(super) async fn has_bounced(user: &User, sender: &Address, recipient: &Address) -> Result<bool, Failure> {
    let owner = match user.is_manager && domain(sender) == domain(&user.address) {
        true => AddressOrDomain::Domain(domain(&user.address).to_owned()),
        false => AddressOrDomain::Address(sender.clone()),
    };
    let filter = MailFilter { recipient: Some(recipient.clone()), ..MailFilter::default() };
    let last = Search { owners: vec![owner], filter }.page(user, None, 1).await?.mails.pop();
    Ok(last.is_some_and(|mail| mail.stage == Stage::Undeliverable))
}
