//! The mails that a request's query selects, for the list and its exports.
//!
//! A page is read from an index at a cursor, and nothing is counted, so its cost does not grow with the mailbox. Only
//! the search for a name or a part of an address reads on until it has filled the page.

use std::cmp::Reverse;

use fairpost::Timestamp;
use fairpost::internal::address;
use jiff::civil::Date;

use super::form::Problem;
use super::visit::{Failure, User};
use crate::model::{AddressOrDomain, Exchange, Mail, Stage, domain};
use crate::storage::store::mail_status::Statuses;
use crate::storage::store::paginated_queries::{Cursor, MailFilter};
use crate::storage::store::{self, millis};

pub(super) const FILTERS: [&str; 6] = ["from", "to", "reference", "status", "since", "until"];

#[derive(Clone)]
pub(super) struct Search {
    pub(super) owners: Vec<AddressOrDomain>,
    pub(super) filter: MailFilter,
}

#[derive(Default)]
pub(super) struct SearchPage {
    pub(super) mails: Vec<Mail>,
    pub(super) statuses: Statuses,
    /// The cursor of the next page, if there is one.
    pub(super) next: Option<Cursor>,
}

/// The mailbox or domain that the query names, if the user may see it. The default is all that she may see.
pub(super) fn scopes(user: &User) -> Result<Vec<AddressOrDomain>, Failure> {
    let Some(name) = user.query.non_empty("mailbox") else { return Ok(all_scopes(user)) };
    let scope = user.visible_scopes().into_iter().find(|scope| scope.to_string().eq_ignore_ascii_case(name));
    Ok(vec![scope.ok_or(Failure::NotFound)?])
}

/// The user's mailboxes and domain, without the mailboxes that are in that domain.
pub(super) fn all_scopes(user: &User) -> Vec<AddressOrDomain> {
    let mut scopes = user.visible_scopes();
    scopes.retain(|scope| {
        !user.is_manager
            || matches!(scope, AddressOrDomain::Domain(_))
            || scope.domain() != domain(&user.address)
    });
    scopes
}

impl Search {
    pub(super) fn read(user: &User, scopes: &[AddressOrDomain]) -> Result<Self, Problem> {
        let start_of_day = |name: &str, is_next_day: bool| {
            let read = |text: &str| {
                let day =
                    text.parse::<Date>().and_then(|day| if is_next_day { day.tomorrow() } else { Ok(day) });
                let start = day.ok()?.to_zoned_datetime(user.brand.zone.clone()).ok()?;
                Timestamp::from_millis(u64::try_from(start.timestamp().as_millisecond()).unwrap_or(0))
            };
            let problem = || (name.to_owned(), user.translate("portal-bad-date"));
            user.query.non_empty(name).map(|text| read(text).ok_or_else(problem)).transpose()
        };
        let owners = match user.query.non_empty("from") {
            Some(input) => {
                let sender =
                    address::read(input).ok().filter(|sender| scopes.iter().any(|scope| scope.owns(sender)));
                let problem = || ("from".to_owned(), user.translate("portal-bad-colleague"));
                vec![AddressOrDomain::Address(sender.ok_or_else(problem)?)]
            }
            None => scopes.to_vec(),
        };
        let recipient = address::read(user.query.get("to")).ok().filter(|to| domain(to).contains('.'));
        let filter = MailFilter {
            tenure: None,
            stage: Stage::from_name(user.query.get("status")),
            needs_attention: user.query.get("status") == "attention",
            recipient_part: user.query.non_empty("to").filter(|_| recipient.is_none()).map(str::to_owned),
            recipient,
            reference: None,
            reference_words: user.query.non_empty("reference").map(str::to_owned),
            created_from: start_of_day("since", false)?,
            created_before: start_of_day("until", true)?,
        };
        Ok(Self { owners, filter })
    }

    /// One page of results. Neither its length nor its cursor reveals a mail that the user may not see.
    pub(super) async fn page(
        &self,
        user: &User,
        mut after: Option<Cursor>,
        limit: u32,
    ) -> store::Result<SearchPage> {
        let mut mails = Vec::new();
        while mails.len() <= limit as usize {
            let mut batch = Vec::new();
            for owner in &self.owners {
                batch.extend(user.store().mails_of(owner, &self.filter, after.clone(), limit + 1).await?);
            }
            batch.sort_by_key(|mail| Reverse(cursor(mail)));
            batch.dedup_by(|one, other| one.id == other.id);
            batch.truncate(limit as usize + 1);
            after = batch.get(limit as usize).map(cursor);
            mails.extend(batch.into_iter().filter(|mail| user.may_see(mail)));
            if after.is_none() {
                break;
            }
        }
        let has_more = mails.len() > limit as usize;
        mails.truncate(limit as usize);
        let next = mails.last().filter(|_| has_more).map(cursor);
        Ok(SearchPage { statuses: user.store().statuses(&mails).await?, mails, next })
    }
}

fn cursor(mail: &Mail) -> Cursor {
    (millis(mail.created), mail.id.to_string())
}

/// The mail of this exchange, if the user may see and handle it.
pub(super) async fn find_visible_mail(user: &User, exchange: &Exchange) -> Result<Mail, Failure> {
    if !exchange.as_str().bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(Failure::NotFound);
    }
    user.store().mail_by_exchange(exchange).await?.filter(|mail| user.may_see(mail)).ok_or(Failure::NotFound)
}
