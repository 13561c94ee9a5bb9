//! The sent mails of one mailbox: page by page, or all as CSV.
//!
//! A page is read from an index at a cursor, and nothing is counted, so its cost does not grow with the mailbox. Only
//! the search for a part of an address reads on until it has filled the page.

use axum::Extension;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::IntoResponse as _;
use fairpost::{Address, Timestamp, address};
use futures::{StreamExt as _, stream};
use jiff::civil::Date;
use maud::{Markup, html};

use super::form::{FormView, Problem};
use super::layout;
use super::visit::{Answer, Failure, User, link};
use crate::idn::readable;
use crate::model::{AddressOrDomain, Mail, Stage, spreadsheet_cell};
use crate::store::paginated_queries::{Cursor, MailFilter};
use crate::store::{self, millis};

const PAGE: u32 = 25;
/// How many of the mails that need attention head the first page.
const URGENT: u32 = 5;
const EXPORT_BATCH: u32 = 100;
const FILTERS: [&str; 5] = ["to", "reference", "status", "since", "until"];
const COLUMNS: [&str; 9] = [
    "label-sent",
    "label-from",
    "label-to",
    "portal-subject",
    "portal-reference",
    "portal-status",
    "portal-decided",
    "label-until",
    "label-number",
];

fn filter(user: &User) -> Result<MailFilter, Problem> {
    let start_of_day = |name: &str, is_next: bool| {
        let read = |text: &str| {
            let day = text.parse::<Date>().and_then(|day| if is_next { day.tomorrow() } else { Ok(day) });
            let start = day.ok()?.to_zoned_datetime(user.brand.zone.clone()).ok()?;
            Timestamp::from_millis(u64::try_from(start.timestamp().as_millisecond()).unwrap_or(0))
        };
        let problem = || (name.to_owned(), user.say("portal-bad-date"));
        user.query.filled(name).map(|text| read(text).ok_or_else(problem)).transpose()
    };
    let recipient =
        address::read(user.query.get("to")).ok().filter(|to| crate::model::domain(to).contains('.'));
    Ok(MailFilter {
        stage: Stage::from_name(user.query.get("status")),
        needs_attention: user.query.get("status") == "attention",
        recipient_part: user.query.filled("to").filter(|_| recipient.is_none()).map(str::to_owned),
        recipient,
        reference: user.query.filled("reference").map(str::to_owned),
        created_from: start_of_day("since", false)?,
        created_before: start_of_day("until", true)?,
    })
}

/// Up to `limit` mails, and the cursor of the next page if there is one.
async fn fetch(
    user: &User,
    mailbox: &Address,
    filter: &MailFilter,
    after: Option<Cursor>,
    limit: u32,
) -> store::Result<(Vec<Mail>, Option<Cursor>)> {
    let mut mails =
        user.store().mails_of(&AddressOrDomain::Address(mailbox.clone()), filter, after, limit + 1).await?;
    let has_more = mails.len() > limit as usize;
    mails.truncate(limit as usize);
    let next = mails.last().filter(|_| has_more).map(|last| (millis(last.created), last.id.clone()));
    Ok((mails, next))
}

pub(super) async fn show(Extension(user): Extension<User>) -> Answer {
    let mailbox = user.mailbox(user.query.get("mailbox")).ok_or(Failure::NotFound)?;
    let after = user
        .query
        .get("after")
        .split_once('-')
        .and_then(|(time, id)| Some((time.parse().ok()?, id.to_owned())));
    let (is_first, is_filtered) =
        (after.is_none(), FILTERS.iter().any(|name| user.query.filled(name).is_some()));
    let ((mut mails, next), problems) = match filter(&user) {
        Ok(filter) => (fetch(&user, mailbox, &filter, after, PAGE).await?, Vec::new()),
        Err(problem) => (Default::default(), vec![problem]),
    };
    let (urgent, more_urgent) = if is_first && !is_filtered {
        fetch(&user, mailbox, &MailFilter { needs_attention: true, ..MailFilter::default() }, None, URGENT)
            .await?
    } else {
        Default::default()
    };
    let mut marked = user.store().needing_attention(&mails).await?;
    marked.extend(urgent.iter().map(|mail| mail.id.clone()));
    let is_empty = mails.is_empty();
    mails.retain(|mail| !urgent.contains(mail));
    let (title, new) =
        (user.say("portal-sent-mail"), link("/new", &[("mailbox", user.query.get("mailbox"))]));
    let content = html! {
        .heading {
            h1 { (title) }
            @if !is_empty {
                a.button.second href=(user.link_with("/export.csv", &[("after", "")])) { (user.say("portal-export")) }
            }
            a.button href=(new) { (user.say("portal-new")) }
        }
        @if user.mailboxes.len() > 1 {
            nav.tabs aria-label=(user.say("label-from")) {
                @for other in &user.mailboxes {
                    a href=(link("/", &[("mailbox", other.as_str())]))
                        aria-current=[(other == mailbox).then_some("true")] {
                        (other.as_str())
                    }
                }
            }
        }
        @if !urgent.is_empty() {
            section.card.flush.urgent {
                h2 { (user.say("portal-attention")) }
                (table(&user, &urgent, &marked))
                @if more_urgent.is_some() {
                    p.pages {
                        a href=(user.link_with("/", &[("status", "attention")])) { (user.say("portal-show-all")) }
                    }
                }
            }
        }
        section.card.flush {
            @if is_filtered || !is_empty { (filters(&user, &problems, is_filtered)) }
            @if !mails.is_empty() { (table(&user, &mails, &marked)) }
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

fn filters(user: &User, problems: &[Problem], is_filtered: bool) -> Markup {
    let form = FormView { visit: user, fields: &user.query, problems };
    let mut statuses =
        vec![(String::new(), user.say("portal-all")), ("attention".to_owned(), user.say("portal-attention"))];
    statuses.extend(Stage::ALL.map(|stage| (stage.name().to_owned(), layout::status_name(user, stage))));
    html! {
        form.filters role="search" action="/" {
            (form.hidden("mailbox"))
            (form.input("to", "search", "portal-recipient", None))
            (form.input("reference", "search", "portal-reference", None))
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
pub(super) fn table(user: &User, mails: &[Mail], marked: &[String]) -> Markup {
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
                                bdi { (layout::subject(user, &mail.subject)) }
                            }
                            p.hint { (readable(mail.recipient.as_str())) }
                        }
                        td { (mail.options.reference.as_deref().unwrap_or_default()) }
                        td.soft { (user.texts.date(mail.created)) }
                        td {
                            (layout::badge(user, mail, marked.contains(&mail.id)))
                            @if !mail.stage.is_end() && !remaining.is_empty() {
                                p.hint { (user.say_with("portal-ends", "remaining", remaining)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// A failure breaks the download off, so that no incomplete list passes for the whole.
pub(super) async fn export(Extension(user): Extension<User>) -> Answer {
    let mailbox = user.mailbox(user.query.get("mailbox")).ok_or(Failure::NotFound)?.clone();
    let filter = filter(&user).map_err(|_| Failure::BadForm)?;
    // Excel needs the byte order mark to read UTF-8.
    let head = ["\u{feff}".as_bytes(), &csv_lines([COLUMNS.map(|label| user.say(label))])?].concat();
    let batches = stream::try_unfold(Some(None), move |after: Option<Option<Cursor>>| {
        let (user, mailbox, filter) = (user.clone(), mailbox.clone(), filter.clone());
        async move {
            let Some(after) = after else { return anyhow::Ok(None) };
            let (mails, next) = fetch(&user, &mailbox, &filter, after, EXPORT_BATCH).await?;
            Ok(Some((csv_lines(mails.iter().map(|mail| csv_row(&user, mail)))?, next.map(Some))))
        }
    });
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8"),
        (CONTENT_DISPOSITION, "attachment; filename=\"sent-mail.csv\""),
    ];
    Ok((headers, Body::from_stream(stream::iter([Ok(head)]).chain(batches))).into_response())
}

fn csv_row(user: &User, mail: &Mail) -> [String; COLUMNS.len()] {
    let time = |at| user.local(at).strftime("%Y-%m-%d %H:%M:%S%:z").to_string();
    [
        time(mail.created),
        readable(mail.sender.as_str()).to_string(),
        readable(mail.recipient.as_str()).to_string(),
        mail.subject.clone(),
        mail.options.reference.clone().unwrap_or_default(),
        layout::status_name(user, mail.stage),
        mail.decided.map(time).unwrap_or_default(),
        time(mail.expires),
        mail.exchange.clone(),
    ]
}

fn csv_lines(rows: impl IntoIterator<Item = [String; COLUMNS.len()]>) -> anyhow::Result<Vec<u8>> {
    let mut writer = csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(Vec::new());
    for row in rows {
        writer.write_record(row.map(|cell| spreadsheet_cell(&cell)))?;
    }
    Ok(writer.into_inner()?)
}
