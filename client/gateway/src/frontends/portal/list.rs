//! The sent mails of a mailbox or a domain, page by page, headed by those that need attention.

use std::cmp::Reverse;

use axum::Extension;
use axum::http::StatusCode;
use maud::{Html, html};

use super::form::{FormView, Problem};
use super::replacement::Replacements;
use super::search::{self, FILTERS, Search, SearchPage};
use super::visit::{Failure, PageResult, User, link};
use super::{layout, status};
use crate::common::idn::display_address;
use crate::model::mail_status::State;
use crate::model::{AddressOrDomain, Mail, Stage, is_same};
use crate::storage::store::mail_status::Statuses;
use crate::storage::store::paginated_queries::MailFilter;

const PAGE_SIZE: u32 = 25;
/// How many of each mailbox's mails that need attention head the first page.
const MAX_ATTENTION_MAILS: u32 = 5;

/// A mailbox or domain of the user's.
struct Tab {
    scope: AddressOrDomain,
    needing_attention: SearchPage,
}

impl Tab {
    async fn all(user: &User) -> Result<Vec<Self>, Failure> {
        let mut tabs = Vec::new();
        for owner in user.visible_scopes() {
            let search = Search {
                owners: vec![owner.clone()],
                filter: MailFilter { needs_attention: true, ..MailFilter::default() },
            };
            tabs.push(Self {
                needing_attention: search.page(user, None, MAX_ATTENTION_MAILS).await?,
                scope: owner,
            });
        }
        Ok(tabs)
    }

    fn label(&self, user: &User) -> String {
        match &self.scope {
            AddressOrDomain::Address(mailbox) => display_address(mailbox.as_str()),
            AddressOrDomain::Domain(_) => user.translate("portal-whole-firm"),
        }
    }

    fn link(&self, status: &str) -> String {
        link("/", &[("mailbox", &self.scope.to_string()), ("status", status)])
    }
}

pub(super) async fn show(Extension(user): Extension<User>) -> PageResult {
    let (scopes, tabs) = (search::scopes(&user)?, Tab::all(&user).await?);
    let after = user
        .query
        .get("after")
        .split_once('-')
        .and_then(|(time, id)| Some((time.parse().ok()?, id.to_owned())));
    let (is_first_page, is_filtered) =
        (after.is_none(), FILTERS.iter().any(|name| user.query.non_empty(name).is_some()));
    let (SearchPage { mut mails, next, .. }, problems) = match Search::read(&user, &scopes) {
        Ok(search) => (search.page(&user, after, PAGE_SIZE).await?, Vec::new()),
        Err(problem) => (SearchPage::default(), vec![problem]),
    };
    let is_start_page = user.query.non_empty("mailbox").is_none();
    let attention_tabs: Vec<_> =
        tabs.iter().filter(|tab| !is_filtered && (is_start_page || scopes.contains(&tab.scope))).collect();
    let mut attention_mails: Vec<_> =
        attention_tabs.iter().flat_map(|tab| tab.needing_attention.mails.clone()).collect();
    attention_mails.sort_by_key(|mail| Reverse((mail.created, mail.id.clone())));
    attention_mails.dedup();
    let is_empty = mails.is_empty();
    mails.retain(|mail| !attention_mails.contains(mail));
    if !is_first_page {
        attention_mails.clear();
    }
    let shown_mails = [attention_mails.as_slice(), &mails].concat();
    let statuses = user.store().statuses(&shown_mails).await?;
    let replacements = Replacements::read(&user, &shown_mails).await?;
    let (title, new_mail_url) =
        (user.translate("portal-sent-mail"), link("/new", &[("mailbox", user.query.get("mailbox"))]));
    let content = html! {
        .heading {
            h1 { (title) }
            @if !is_empty {
                a.button.second href=(user.link_with_query("/export.csv", &[("after", "")])) {
                    (user.translate("portal-export"))
                }
                a.button.second href=(user.link_with_query("/certificates.zip", &[("after", "")])) {
                    (user.translate("portal-zip"))
                }
            }
            @if user.may_send() { a.button href=(new_mail_url) { (user.translate("portal-new")) } }
        }
        @if tabs.len() > 1 {
            nav.tabs aria-label=(user.translate("label-from")) {
                @if search::all_scopes(&user).len() > 1 {
                    a href="/" aria-current=[is_start_page.then_some("true")] { (user.translate("portal-all")) }
                }
                @for tab in &tabs {
                    a href=(tab.link("")) aria-current=[(scopes == [tab.scope.clone()]).then_some("true")] {
                        (tab.label(&user))
                        @if !tab.needing_attention.mails.is_empty() {
                            span.mark role="img" aria-label=(user.translate("portal-attention")) { "!" }
                        }
                    }
                }
            }
        }
        @if !attention_mails.is_empty() {
            section.card.flush.urgent {
                h2 { (user.translate("portal-attention")) }
                (table(&user, &attention_mails, &statuses, &replacements))
                p.pages {
                    @for tab in attention_tabs.iter().filter(|tab| tab.needing_attention.next.is_some()) {
                        a href=(tab.link("attention")) {
                            (user.translate("portal-show-all"))
                            @if attention_tabs.len() > 1 { " (" (tab.label(&user)) ")" }
                        }
                    }
                }
            }
        }
        section.card.flush {
            @if is_filtered || !is_empty { (filter_form(&user, &scopes, &problems, is_filtered)) }
            @if !mails.is_empty() { (table(&user, &mails, &statuses, &replacements)) }
            @if is_empty && is_filtered {
                .empty {
                    h2 { (user.translate("portal-no-match")) }
                    @if user.query.non_empty("to").is_some() {
                        p.soft { (user.translate("portal-no-match-recipient")) }
                    }
                    @if user.query.non_empty("reference").is_some() {
                        p.soft { (user.translate("portal-no-match-hint")) }
                    }
                    p.soft { (user.translate("portal-no-match-subject")) }
                }
            } @else if is_empty {
                .empty {
                    h2 { (user.translate("portal-no-mails")) } p.soft { (user.translate("portal-no-mails-hint")) }
                }
            }
            p.pages {
                @if !is_first_page {
                    a href=(user.link_with_query("/", &[("after", "")])) { (user.translate("portal-newest")) }
                }
                @if let Some((time, id)) = next {
                    a rel="next" href=(user.link_with_query("/", &[("after", &format!("{time}-{id}"))])) {
                        (user.translate("portal-older"))
                    }
                }
            }
        }
    };
    let status = if problems.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
    Ok(layout::page(&user, status, &title, &content))
}

fn filter_form(user: &User, scopes: &[AddressOrDomain], problems: &[Problem], is_filtered: bool) -> Html {
    let form = FormView { context: user, fields: &user.query, problems };
    let mut statuses = vec![
        (String::new(), user.translate("portal-all")),
        ("attention".to_owned(), user.translate("portal-attention")),
    ];
    statuses.extend(
        Stage::ALL.map(|stage| (stage.name().to_owned(), user.translate(State::of_stage(stage).text_id()))),
    );
    let is_whole_domain = matches!(scopes, [AddressOrDomain::Domain(_), ..]);
    html! {
        form.filters.firm[is_whole_domain] role="search" action="/" {
            (form.hidden("mailbox"))
            @if is_whole_domain { (form.input("from", "search", "portal-sender", None)) }
            (form.input("to", "search", "portal-recipient", None))
            (form.input("reference", "search", "portal-reference-or-number", None))
            (form.input("since", "date", "portal-since", None))
            (form.input("until", "date", "portal-until", None))
            (form.select("status", "portal-status", None, &statuses))
            .actions {
                button.second { (user.translate("portal-search")) }
                @if is_filtered {
                    a href=(link("/", &[("mailbox", user.query.get("mailbox"))])) { (user.translate("portal-reset")) }
                }
            }
        }
    }
}

pub(super) fn table(user: &User, mails: &[Mail], statuses: &Statuses, replacements: &Replacements) -> Html {
    html! {
        table {
            thead { tr {
                @for label in ["portal-subject", "portal-reference", "label-sent", "portal-status"] {
                    th { (user.translate(label)) }
                }
            } }
            tbody {
                @for mail in mails {
                    @let remaining = user.texts.remaining_time(user.now, mail.expires);
                    tr {
                        td {
                            a.strong href={ "/mails/" (mail.exchange) } {
                                bdi { (layout::title(user, mail)) }
                            }
                            p.hint {
                                @let name = &mail.options.recipient_name;
                                @if !name.is_empty() { bdi { (name) } " · " }
                                (display_address(mail.recipient.as_str()))
                            }
                            (replacements.links(user, "hint", mail))
                        }
                        td { (mail.options.reference.as_deref().unwrap_or_default()) }
                        td.soft {
                            (user.texts.date(mail.created))
                            @if !is_same(&mail.sender, &user.address) {
                                p.hint { (user.translate("label-from")) " " (display_address(mail.sender.as_str())) }
                            }
                        }
                        td {
                            (status::badge(user, statuses.of(mail)))
                            @if statuses.of(mail).is_on_its_way() && !remaining.is_empty() {
                                p.hint { (user.translate_with("portal-ends", "remaining", remaining)) }
                            }
                        }
                    }
                }
            }
        }
    }
}
