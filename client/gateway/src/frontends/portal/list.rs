//! The sent mails of a mailbox or a domain, page by page, headed by those that need attention.

use std::cmp::Reverse;

use axum::Extension;
use axum::http::StatusCode;
use maud::{Markup, html};

use super::form::{FormView, Problem};
use super::layout;
use super::replacement::{self, Replacements};
use super::search::{self, FILTERS, Found, Search};
use super::visit::{Answer, Failure, User, link};
use crate::common::idn::readable;
use crate::model::{AddressOrDomain, Mail, Stage, is_same};
use crate::storage::store::paginated_queries::MailFilter;

const PAGE: u32 = 25;
/// How many of each mailbox's mails that need attention head the first page.
const URGENT: u32 = 5;

/// A mailbox or domain of the user's.
struct Tab {
    scope: AddressOrDomain,
    urgent: Found,
}

impl Tab {
    async fn all(user: &User) -> Result<Vec<Self>, Failure> {
        let mut tabs = Vec::new();
        for owner in user.scopes() {
            let search =
                Search { owner, filter: MailFilter { needs_attention: true, ..MailFilter::default() } };
            tabs.push(Self { urgent: search.page(user, None, URGENT).await?, scope: search.owner });
        }
        Ok(tabs)
    }

    fn label(&self, user: &User) -> String {
        match &self.scope {
            AddressOrDomain::Address(mailbox) => readable(mailbox.as_str()),
            AddressOrDomain::Domain(_) => user.say("portal-whole-firm"),
        }
    }

    fn link(&self, status: &str) -> String {
        link("/", &[("mailbox", &self.scope.to_string()), ("status", status)])
    }
}

pub(super) async fn show(Extension(user): Extension<User>) -> Answer {
    let (scope, tabs) = (search::scope(&user)?, Tab::all(&user).await?);
    let after = user
        .query
        .get("after")
        .split_once('-')
        .and_then(|(time, id)| Some((time.parse().ok()?, id.to_owned())));
    let (is_first, is_filtered) =
        (after.is_none(), FILTERS.iter().any(|name| user.query.filled(name).is_some()));
    let (Found { mut mails, mut marked, next }, problems) = match Search::read(&user, &scope) {
        Ok(search) => (search.page(&user, after, PAGE).await?, Vec::new()),
        Err(problem) => (Found::default(), vec![problem]),
    };
    let is_start = user.query.filled("mailbox").is_none();
    let covered: Vec<_> =
        tabs.iter().filter(|tab| is_first && !is_filtered && (is_start || tab.scope == scope)).collect();
    let mut urgent: Vec<_> = covered.iter().flat_map(|tab| tab.urgent.mails.clone()).collect();
    urgent.sort_by_key(|mail| Reverse((mail.created, mail.id.clone())));
    urgent.dedup();
    marked.extend(urgent.iter().map(|mail| mail.id.clone()));
    let is_empty = mails.is_empty();
    mails.retain(|mail| !urgent.contains(mail));
    let replacements = Replacements::read(&user, &[urgent.as_slice(), &mails].concat()).await?;
    let (title, new) =
        (user.say("portal-sent-mail"), link("/new", &[("mailbox", user.query.get("mailbox"))]));
    let content = html! {
        .heading {
            h1 { (title) }
            @if !is_empty {
                a.button.second href=(user.link_with("/export.csv", &[("after", "")])) { (user.say("portal-export")) }
                a.button.second href=(user.link_with("/certificates.zip", &[("after", "")])) {
                    (user.say("portal-zip"))
                }
            }
            @if user.may_send() { a.button href=(new) { (user.say("portal-new")) } }
        }
        @if tabs.len() > 1 {
            nav.tabs aria-label=(user.say("label-from")) {
                @for tab in &tabs {
                    a href=(tab.link("")) aria-current=[(tab.scope == scope).then_some("true")] {
                        (tab.label(&user))
                        @if !tab.urgent.mails.is_empty() {
                            span.mark role="img" aria-label=(user.say("portal-attention")) { "!" }
                        }
                    }
                }
            }
        }
        @if !urgent.is_empty() {
            section.card.flush.urgent {
                h2 { (user.say("portal-attention")) }
                (table(&user, &urgent, &marked, &replacements))
                p.pages {
                    @for tab in covered.iter().filter(|tab| tab.urgent.next.is_some()) {
                        a href=(tab.link("attention")) {
                            (user.say("portal-show-all")) @if covered.len() > 1 { " (" (tab.label(&user)) ")" }
                        }
                    }
                }
            }
        }
        section.card.flush {
            @if is_filtered || !is_empty { (filters(&user, &scope, &problems, is_filtered)) }
            @if !mails.is_empty() { (table(&user, &mails, &marked, &replacements)) }
            @if is_empty && is_filtered {
                .empty {
                    h2 { (user.say("portal-no-match")) }
                    @if user.query.filled("reference").is_some() { p.soft { (user.say("portal-no-match-hint")) } }
                }
            } @else if is_empty {
                .empty { h2 { (user.say("portal-no-mails")) } p.soft { (user.say("portal-no-mails-hint")) } }
            }
            p.pages {
                @if !is_first { a href=(user.link_with("/", &[("after", "")])) { (user.say("portal-newest")) } }
                @if let Some((time, id)) = next {
                    a rel="next" href=(user.link_with("/", &[("after", &format!("{time}-{id}"))])) {
                        (user.say("portal-older"))
                    }
                }
            }
        }
    };
    let status = if problems.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
    Ok(layout::page(&user, status, &title, &content))
}

fn filters(user: &User, scope: &AddressOrDomain, problems: &[Problem], is_filtered: bool) -> Markup {
    let form = FormView { visit: user, fields: &user.query, problems };
    let mut statuses =
        vec![(String::new(), user.say("portal-all")), ("attention".to_owned(), user.say("portal-attention"))];
    statuses.extend(Stage::ALL.map(|stage| (stage.name().to_owned(), layout::status_name(user, stage))));
    let is_firm = matches!(scope, AddressOrDomain::Domain(_));
    html! {
        form.filters.firm[is_firm] role="search" action="/" {
            (form.hidden("mailbox"))
            @if is_firm { (form.input("from", "search", "portal-sender", None)) }
            (form.input("to", "search", "portal-recipient", None))
            (form.input("reference", "search", "portal-reference-or-number", None))
            (form.input("since", "date", "portal-since", None))
            (form.input("until", "date", "portal-until", None))
            (form.select("status", "portal-status", None, &statuses))
            .actions {
                button.second { (user.say("portal-search")) }
                @if is_filtered {
                    a href=(link("/", &[("mailbox", user.query.get("mailbox"))])) { (user.say("portal-reset")) }
                }
            }
        }
    }
}

/// `marked` has the ids of the mails that need attention.
pub(super) fn table(user: &User, mails: &[Mail], marked: &[String], replacements: &Replacements) -> Markup {
    html! {
        table {
            thead { tr {
                @for label in ["portal-subject", "portal-reference", "label-sent", "portal-status"] {
                    th { (user.say(label)) }
                }
            } }
            tbody {
                @for mail in mails {
                    @let remaining = user.texts.remaining(user.now, mail.expires);
                    tr {
                        td {
                            a.strong href={ "/mails/" (mail.exchange) } {
                                bdi { (layout::title(user, mail)) }
                            }
                            p.hint {
                                @let name = &mail.options.recipient_name;
                                @if !name.is_empty() { bdi { (name) } " · " }
                                (readable(mail.recipient.as_str()))
                            }
                            (replacement::links(user, "hint", &replacements.of(mail)))
                        }
                        td { (mail.options.reference.as_deref().unwrap_or_default()) }
                        td.soft {
                            (user.texts.date(mail.created))
                            @if !is_same(&mail.sender, &user.address) {
                                p.hint { (user.say("label-from")) " " (readable(mail.sender.as_str())) }
                            }
                        }
                        td {
                            (layout::badge(user, mail, marked.contains(&mail.id)))
                            @if mail.is_open() && !remaining.is_empty() {
                                p.hint { (user.say_with("portal-ends", "remaining", remaining)) }
                            }
                        }
                    }
                }
            }
        }
    }
}
