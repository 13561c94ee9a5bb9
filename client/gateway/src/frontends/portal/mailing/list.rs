//! The mailings that a user may see, the newest first.

use std::cmp::Reverse;

use axum::Extension;
use axum::http::StatusCode;
use maud::{Html, html};

use super::access::VisibleMailing;
use crate::common::idn::display_address;
use crate::frontends::portal::layout;
use crate::frontends::portal::visit::{PageResult, User};
use crate::model::mailing::counts_by_status;
use crate::storage::store::millis;

const PAGE_SIZE: u32 = 15;

pub(in crate::frontends::portal) async fn show(Extension(user): Extension<User>) -> PageResult {
    let after = user.query.get("after").split_once('-').and_then(|(time, id)| Some((time.parse().ok()?, id)));
    let mut mailings = Vec::new();
    for scope in user.visible_scopes() {
        mailings
            .extend(user.store().mailings_of(&scope, after.unwrap_or((i64::MAX, "")), PAGE_SIZE + 1).await?);
    }
    mailings.sort_by_key(|mailing| Reverse((mailing.created, mailing.id.clone())));
    mailings.dedup_by(|one, other| one.id == other.id);
    let has_more = mailings.len() > PAGE_SIZE as usize;
    mailings.truncate(PAGE_SIZE as usize);
    let next =
        mailings.last().filter(|_| has_more).map(|last| format!("{}-{}", millis(last.created), last.id));
    let mut items = Vec::new();
    for mailing in mailings {
        items.extend(
            VisibleMailing::of(&user, mailing).await?.map(|visible_mailing| item(&user, &visible_mailing)),
        );
    }
    let title = user.translate("mailing-list");
    let content = html! {
        .heading {
            h1 { (title) }
            @if user.may_send() { a.button href="/new?mailing=1" { (user.translate("mailing-new")) } }
        }
        .card.flush {
            @if items.is_empty() {
                .empty { h2 { (user.translate("mailing-none")) } p.soft { (user.translate("mailing-none-hint")) } }
            }
            ul.rows.mailings { @for item in &items { (item) } }
            p.pages {
                @if after.is_some() { a href="/mailings" { (user.translate("portal-newest")) } }
                @if let Some(next) = next {
                    a rel="next" href={ "?after=" (next) } { (user.translate("portal-older")) }
                }
            }
        }
    };
    Ok(layout::page(&user, StatusCode::OK, &title, &content))
}

fn item(user: &User, visible_mailing: &VisibleMailing) -> Html {
    html! {
        li {
            div {
                a.strong href=(visible_mailing.path()) { bdi { (visible_mailing.mailing.metadata.subject) } }
                p.hint { (summary_line(user, visible_mailing)) }
            }
            .badges {
                @for (status, text, count) in counts_by_status(&visible_mailing.rows) {
                    span.badge.(status) { (user.translate(text)) " · " (count) }
                }
            }
        }
    }
}

pub(super) fn summary_line(user: &User, visible_mailing: &VisibleMailing) -> String {
    let letters = user.texts.format_count("mailing-letter-count", visible_mailing.rows.len());
    [
        letters,
        display_address(visible_mailing.mailing.sender.as_str()),
        user.texts.date(visible_mailing.mailing.created),
    ]
    .join(" · ")
}
