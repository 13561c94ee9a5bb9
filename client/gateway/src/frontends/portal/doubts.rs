//! What the preview warns of: all that is allowed, but known to be doubtful.

use std::collections::BTreeSet;

use super::letter::Letter;
use super::visit::{Failure, User};
use super::{deadline, send_again};
use crate::common::idn::readable;
use crate::model::address_list::ambiguous_words;
use crate::model::{AddressOrDomain, Stage, display_line, domain};
use crate::storage::store::paginated_queries::MailFilter;
use crate::storage::store::portal_drafts::Fields;

const MAX_QUOTED_CHARS: usize = 500;

pub(super) async fn find(user: &User, fields: &Fields, letter: &Letter) -> Result<Vec<String>, Failure> {
    let mut doubts = send_again::warnings(user, fields);
    let words = ["to", "copy_to"].map(|name| ambiguous_words(fields.get(name))).concat().join("; ");
    if !words.is_empty() {
        doubts.push(user.say_with("portal-doubt-words", "words", display_line(&words, MAX_QUOTED_CHARS)));
    }
    if let Some((_, preview)) = letter.recipients.first() {
        if deadline::is_short(user, fields) {
            doubts.push(user.say_with("portal-doubt-deadline", "time", user.texts.date(preview.expires)));
        }
        doubts.extend(preview.options.warnings.iter().map(|warning| user.say(warning.text_id())));
        doubts.extend(preview.options.is_name_dropped.then(|| user.say("portal-doubt-name")));
    }
    let mut names = BTreeSet::new();
    for file in &letter.files {
        if !names.insert(file.name.to_lowercase()) {
            doubts.push(user.say_with("portal-doubt-file", "name", &file.name));
        }
    }
    let owner = match user.is_manager && domain(&letter.sender) == domain(&user.address) {
        true => AddressOrDomain::Domain(domain(&user.address).to_owned()),
        false => AddressOrDomain::Address(letter.sender.clone()),
    };
    for (recipient, preview) in &letter.recipients {
        let filter = MailFilter { recipient: Some(recipient.clone()), ..MailFilter::default() };
        let last = user.store().mails_of(&owner, &filter, None, 1).await?.pop();
        for (applies, id) in [
            (last.is_some_and(|mail| mail.stage == Stage::Undeliverable), "portal-doubt-bounced"),
            (preview.options.is_check_waived, "portal-doubt-unchecked"),
        ] {
            doubts.extend(applies.then(|| user.say_with(id, "recipient", readable(recipient.as_str()))));
        }
    }
    Ok(doubts)
}
