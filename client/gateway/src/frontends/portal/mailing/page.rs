//! A mailing's page: its progress, its rows by status, and all that can be done with them.

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use fairpost::Timestamp;
use maud::{Html, html};

use super::access::{RowDetails, VisibleMailing};
use super::list;
use crate::common::idn::display_address;
use crate::delivery::mailing::{content_retention_end, stop_notice};
use crate::frontends::portal::visit::{PageResult, User, link};
use crate::frontends::portal::{layout, replacement, status};
use crate::model::MailingId;
use crate::model::mail_status::{MailStatus, State};
use crate::model::mailing::{RowProgress, RowState, UNSENT_RETENTION, UnsentReason, counts_by_status};

const PAGE_SIZE: usize = 50;

fn has_problem(row: &RowProgress) -> bool {
    row.status.is_some_and(MailStatus::has_delivery_problem)
}

pub(in crate::frontends::portal) async fn show(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    let visible_mailing = VisibleMailing::open(&user, &id).await?;
    let path = visible_mailing.path();
    let status = user.query.get("status");
    let is_listed = |row: &&RowProgress| {
        status.is_empty() || status == row.state.status() || status == "problem" && has_problem(row)
    };
    let offset: usize = user.query.get("skip").parse().unwrap_or(0);
    let mut listed_rows = visible_mailing.rows.iter().filter(is_listed).skip(offset).cloned();
    let page_rows: Vec<_> = listed_rows.by_ref().take(PAGE_SIZE).collect();
    let pages = [
        ("mailing-previous", (offset > 0).then(|| offset.saturating_sub(PAGE_SIZE))),
        ("mailing-next", listed_rows.next().map(|_| offset + PAGE_SIZE)),
    ];
    let entries = visible_mailing.row_details(&user, &page_rows).await?;
    let content_kept_until =
        content_retention_end(user.gateway(), &visible_mailing.mailing, &visible_mailing.rows).await?;
    let undecided_count = visible_mailing.undecided_mails().len();
    let title = &visible_mailing.mailing.metadata.subject;
    let is_withdrawing = visible_mailing.count_rows(|state| state == RowState::Sent(State::Withdrawing)) > 0
        || undecided_count > 0 && user.query.get("done") == "withdrawal";
    let is_changing = is_withdrawing || visible_mailing.count_rows(RowState::awaits_invitation) > 0;
    let content = html! {
        (result_of_action(&user, is_withdrawing))
        .heading {
            div { h1 { bdi { (title) } } p.soft { (list::summary_line(&user, &visible_mailing)) } }
            @if user.may_send() {
                form method="post" action={ (path) "/copy" } { button.second { (user.translate("mailing-copy")) } }
            }
            @if visible_mailing.count_rows(RowState::is_invited) > 0 {
                form method="post" action={ (path) "/remind" } { button.second { (user.translate("mailing-remind")) } }
            }
            @if visible_mailing.can_be_withdrawn() {
                a.button.second href={ (path) "/withdraw" } { (user.translate("mailing-withdraw")) }
            }
        }
        @if let Some(notice) = stop_notice(&user.texts, &visible_mailing.mailing) { p.note { bdi { (notice) } } }
        (progress(&user, &visible_mailing))
        (unsent_banner(&user, &visible_mailing))
        (unhandled_banner(&user, &visible_mailing))
        @if is_changing {
            p { a #refresh href=(user.link_with_query(&path, &[])) { (user.translate("mailing-refresh")) } }
            script type="module" { (Html::from_already_escaped_const(layout::PROGRESS_SCRIPT)) }
        }
        (status_tiles(&user, &visible_mailing, status))
        .columns {
            section.card.side { (downloads(&user, &visible_mailing, content_kept_until)) }
            section #letters .card.flush {
                @if entries.is_empty() {
                    .empty { h2 { (user.translate("portal-no-match")) } }
                } @else {
                    (table(&user, &entries))
                }
                p.pages {
                    @for (label, skip) in pages {
                        @if let Some(skip) = skip {
                            a href=(link(&path, &[("status", status), ("skip", &skip.to_string())])) {
                                (user.translate(label))
                            }
                        }
                    }
                }
            }
        }
    };
    Ok(layout::page(&user, StatusCode::OK, title, &content))
}

fn result_of_action(user: &User, is_withdrawing: bool) -> Html {
    let number = |name| user.query.get(name).parse().ok().filter(|count| *count > 0);
    html! {
        @if let Some(count) = number("reminded") {
            p.success role="status" { (user.texts.format_count("mailing-reminded", count)) }
        }
        @if let Some(count) = number("spared") {
            p.note role="status" { (user.texts.format_count("mailing-not-reminded", count)) }
        }
        @if user.query.get("done") == "partly" {
            p.note role="status" {
                (user.translate("mailing-partly-handled")) " " (user.translate("mailing-mark-missing"))
            }
        }
        @if user.query.get("done") == "undownloaded" {
            p.alert role="alert" {
                (user.translate("mailing-not-downloaded")) " " (user.translate("mailing-mark-missing"))
            }
        }
        @if user.query.get("done") == "outdated" { p.alert role="alert" { (user.translate("portal-outdated")) } }
        @if is_withdrawing {
            p.note role="status" { (user.translate("portal-withdrawing")) }
        }
    }
}

fn progress(user: &User, visible_mailing: &VisibleMailing) -> Html {
    let total = visible_mailing.count_rows(|state| !state.is_unsent());
    let sent = total - visible_mailing.count_rows(RowState::awaits_invitation);
    let numbers = [("count", &*sent.to_string()), ("total", &total.to_string())];
    let is_stopped = visible_mailing.mailing.stop.is_some()
        && visible_mailing.count_rows(|state| state == RowState::Waiting) == 0;
    html! {
        @if sent < total && is_stopped {
            p #progress .note { (user.translate_with("mailing-still-leaving", "count", total - sent)) }
        } @else if sent < total {
            form.card.sending method="post" action={ (visible_mailing.path()) "/stop" } {
                div {
                    label for="progress" { (user.texts.format("mailing-progress", &numbers)) }
                    progress #progress max=(total) value=(sent) {}
                    p.hint { (user.translate("mailing-progress-hint")) }
                }
                button.second { (user.translate("mailing-stop")) }
            }
        }
    }
}

fn unsent_banner(user: &User, visible_mailing: &VisibleMailing) -> Html {
    let (unsent_count, resumable_count) =
        (visible_mailing.count_rows(RowState::is_unsent), visible_mailing.resumable_count(user));
    let started_at = visible_mailing.mailing.started_at;
    let until = user.texts.last_whole_day(user.now, started_at.plus(UNSENT_RETENTION));
    let [maybe_sent_count, infected_count] = [UnsentReason::RestoredFromBackup, UnsentReason::Malware]
        .map(|reason| visible_mailing.count_rows(|state| state.unsent_reason() == Some(reason)));
    let held_count = visible_mailing.count_rows(|state| matches!(state, RowState::InvitationHeld(_)));
    let stopped_count =
        visible_mailing.count_rows(|state| state == RowState::InvitationHeld(UnsentReason::Stopped));
    html! {
        @if unsent_count > 0 {
            form.warning method="post" action={ (visible_mailing.path()) "/resume?seen=" (started_at.millis()) } {
                span {
                    (user.texts.format_count("mailing-unsent", unsent_count))
                    @if maybe_sent_count > 0 { " " (user.translate(&UnsentReason::RestoredFromBackup.text_id())) }
                    @if infected_count > 0 { " " (user.translate_with("mailing-infected", "count", infected_count)) }
                    @if resumable_count > held_count {
                        " " (user.translate_with("mailing-resume-until", "time", until))
                    }
                    @if stopped_count > 0 { " " (user.translate("mailing-held-some")) }
                }
                @if resumable_count > 0 { button.second { (user.texts.format_count("mailing-send", resumable_count)) } }
            }
        }
    }
}

/// Offers to print the failed letters that nobody has marked as handled.
fn unhandled_banner(user: &User, visible_mailing: &VisibleMailing) -> Html {
    let (count, failed_count) =
        (visible_mailing.unhandled_rows().len(), visible_mailing.count_rows(RowState::needs_paper_letter));
    html! {
        @if count > 0 {
            form.warning method="post"
                action={ (visible_mailing.path()) "/dismiss?seen=" (failed_count) "&open=" (count) } {
                span { (user.texts.format_count("mailing-failed", count)) }
                .actions {
                    a.button href={ (visible_mailing.path()) "/paper.zip" } { (user.translate("mailing-paper")) }
                    button.second { (user.translate("portal-dismiss")) }
                }
            }
        }
    }
}

fn status_tiles(user: &User, visible_mailing: &VisibleMailing, selected_status: &str) -> Html {
    let mut tiles = vec![("", "portal-all", visible_mailing.rows.len())];
    tiles.extend(counts_by_status(&visible_mailing.rows));
    let problems = visible_mailing.rows.iter().filter(|row| has_problem(row)).count();
    tiles.extend((problems > 0).then_some(("problem", "portal-status-problem", problems)));
    html! {
        nav.tiles aria-label=(user.translate("portal-status")) {
            @for (status, text, count) in tiles {
                a class=(status) href=(link(&visible_mailing.path(), &[("status", status)]))
                    aria-current=[(status == selected_status).then_some("true")] {
                    b { (count) } " " (user.translate(text))
                }
            }
        }
    }
}

fn downloads(user: &User, visible_mailing: &VisibleMailing, content_kept_until: Option<Timestamp>) -> Html {
    let has_mails = visible_mailing.rows.iter().any(|row| row.mail.is_some());
    let downloads = [
        (
            "passphrases.csv",
            "mailing-passphrases",
            has_mails && visible_mailing.mailing.metadata.has_passphrases,
        ),
        ("paper.zip", "mailing-paper", visible_mailing.count_rows(RowState::needs_paper_letter) > 0),
        ("certificates.zip", "mailing-zip", has_mails),
        ("list.csv", "mailing-csv", true),
    ];
    let deadline =
        visible_mailing.rows.iter().filter(|row| row.state.is_open()).filter_map(|row| row.expires).max();
    let author =
        visible_mailing.mailing.author.as_ref().filter(|author| **author != visible_mailing.mailing.sender);
    let facts = [
        ("portal-sent-by", author.map(|author| display_address(author.as_str()))),
        ("label-until", deadline.map(|at| user.texts.date(at))),
        ("portal-content-until", content_kept_until.map(|end| user.texts.last_whole_day(user.now, end))),
    ];
    html! {
        h2 { (user.translate("mailing-downloads")) }
        ul.rows {
            @for (file, label, is_offered) in downloads {
                @if is_offered {
                    li { div {
                        b { a href={ (visible_mailing.path()) "/" (file) } { (user.translate(label)) } }
                        p.hint { (user.translate(&format!("{label}-hint"))) }
                    } }
                }
            }
        }
        (layout::definition_list(user, &facts.map(|(label, value)| (label, value.unwrap_or_default()))))
    }
}

fn table(user: &User, entries: &[RowDetails]) -> Html {
    html! {
        table.outcomes {
            thead { tr {
                @for label in ["portal-recipient", "portal-reference", "portal-status"] {
                    th { (user.translate(label)) }
                }
            } }
            tbody {
                @for entry in entries {
                    @let RowDetails { row, content, mail, replacements, .. } = entry;
                    @let recipient = display_address(row.recipient.as_str());
                    tr {
                        td {
                            @match mail {
                                Some(mail) => a.strong href={ "/mails/" (mail.exchange) } { (recipient) },
                                None => b { (recipient) },
                            }
                            p.hint {
                                (user.translate_with("mailing-row", "number", row.number))
                                @if !content.name.is_empty() { " · " bdi { (content.name) } }
                            }
                        }
                        td { (content.reference) }
                        td {
                            @match row.status {
                                Some(status) => (status::badge(user, status)),
                                None => span.badge.(row.state.status()) { (user.translate(row.state.text_id())) },
                            }
                            (replacement::links(user, "hint", replacements))
                            @for note in entry.notes(user) { p.hint { (note) } }
                        }
                    }
                }
            }
        }
    }
}
