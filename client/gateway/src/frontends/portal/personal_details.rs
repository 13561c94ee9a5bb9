//! Names what a copy for somebody else still has of the original's recipient (`tests::copies`).

use std::collections::BTreeSet;

use maud::{Html, html};

use super::letter::Letter;
use super::send_again::ORIGINAL_RECIPIENT_FIELD;
use super::visit::User;
use crate::common::idn::display_address;
use crate::model::{MailOptions, SecondFactor};
use crate::storage::store::portal_drafts::{Draft, Original};

/// Shorter words of a name, such as initials, occur in any text.
const MIN_NAME_CHARS: usize = 3;

/// The id of a field's label, and the personal value in that field.
type Detail = (&'static str, String);

/// Warns if a draft that was copied from a sent mail goes to somebody else, but still has details of the original's
/// recipient.
pub(super) fn warning(user: &User, draft: &Draft, letter: &Letter) -> Html {
    let original = draft.progress.original.as_ref();
    let original_recipient = original
        .map(|original| original.recipient.as_str())
        .or(draft.fields.non_empty(ORIGINAL_RECIPIENT_FIELD));
    let Some(original_recipient) = original_recipient.map(display_address) else { return html! {} };
    let other_recipients: Vec<_> = letter
        .recipients
        .iter()
        .filter(|(recipient, _)| {
            !display_address(recipient.as_str()).eq_ignore_ascii_case(&original_recipient)
        })
        .collect();
    // A copy by version 0.6.0 does not say which of its files are the original's.
    let files =
        letter.files.iter().filter(|file| original.is_none_or(|original| original.files.contains(&file.id)));
    let files: Vec<_> = files.map(|file| file.name.as_str()).collect();
    let mut details = vec![("read-files", files.join(", "))];
    if let Some(original) = original {
        let options =
            other_recipients.iter().flat_map(|(_, preview)| details_in_options(original, &preview.options));
        details.extend(options.collect::<BTreeSet<_>>());
        details.push(("portal-subject", mentions(original, &letter.subject)));
        details.push(("portal-text", mentions(original, draft.fields.get("text"))));
    }
    details.retain(|(_, value)| !value.is_empty());
    let id = if original.is_some() { "portal-doubt-personal" } else { "portal-doubt-copied" };
    html! {
        @if !other_recipients.is_empty() && !details.is_empty() {
            .warning { div {
                (user.translate_with(id, "recipient", &original_recipient))
                ul { @for (label, value) in &details { li { (user.translate(label)) ": " b { bdi { (value) } } } } }
            } }
        }
    }
}

fn details_in_options(original: &Original, options: &MailOptions) -> Vec<Detail> {
    let is_copied = |address: &&String| original.copy_to.iter().any(|old| old.eq_ignore_ascii_case(address));
    let copy_to: Vec<_> =
        options.copy_to.iter().filter(is_copied).map(|address| display_address(address)).collect();
    let mut details = vec![("portal-copy", copy_to.join(", "))];
    if options.recipient_name == original.recipient_name {
        details.push(("portal-recipient-name", options.recipient_name.clone()));
    }
    if options.reference == original.reference {
        details.push(("portal-reference", options.reference.clone().unwrap_or_default()));
    }
    match options.factor.clone().filter(|_| options.factor == original.factor) {
        Some(SecondFactor::Sms { number }) => details.push(("portal-phone", number)),
        Some(SecondFactor::Passphrase { passphrase, .. }) => {
            details.push(("factor-passphrase-label", passphrase))
        }
        Some(SecondFactor::Oidc { .. }) | None => {}
    }
    details
}

/// The original's reference, and the words of its recipient's name and mailbox, as far as the text has them.
fn mentions(original: &Original, text: &str) -> String {
    let mailbox = original.recipient.split('@').next().unwrap_or_default();
    let mut names: BTreeSet<_> =
        words(&original.recipient_name).chain(words(mailbox)).map(str::to_lowercase).collect();
    let reference = original.reference.as_deref().filter(|reference| text.contains(reference));
    words(text)
        .filter(|word| names.remove(&word.to_lowercase()))
        .chain(reference)
        .collect::<Vec<_>>()
        .join(", ")
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphabetic()).filter(|word| word.chars().count() >= MIN_NAME_CHARS)
}
