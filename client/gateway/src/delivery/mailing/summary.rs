//! The summaries that replace the notifications of a mailing's mails: when all have left, after new obstacles, and when
//! all have ended.
//!
//! One task watches a mailing until it has ended. Only a crash repeats a summary, with the same Message-ID.

use std::collections::BTreeSet;

use fairpost::{Address, Span, Timestamp};
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use crate::common::i18n::LocalizedTexts;
use crate::common::idn::display_address;
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Message, TextBlock};
use crate::model::mail_status::{Cause, State};
use crate::model::mailing::{Mailing, Phase, RowProgress, RowState, count, counts_by_status};
use crate::model::{DeliveryReport, Mail, MailingId, MailingPlace, TaskOutcome, TimelineEventKind};
use crate::services::smtp::ReturnPath;
use crate::storage::store::mailings::SummaryState;

/// New obstacles are collected for this long after a summary. With one poll interval, it is well below an hour.
const MIN_SUMMARY_INTERVAL: Span = Span::from_seconds(30 * 60);
const MAX_POLL_INTERVAL: Span = Span::from_seconds(10 * 60);
const MIN_POLL_INTERVAL: Span = Span::from_seconds(1);
const MAX_LISTED: usize = 20;
const MAILS_PER_QUERY: usize = 64;

/// Leaves a report to the next summary, if the mail's notifications are summarized. Returns whether the report is to be
/// mailed all the same, because it came with a message that the sender can read nowhere else.
pub(crate) async fn defer_report(
    gateway: &Gateway,
    mail: &Mail,
    report: &DeliveryReport,
) -> anyhow::Result<bool> {
    if matches!(report, DeliveryReport::AutoReply | DeliveryReport::Unknown) {
        return Ok(summarized_row(mail).is_some()
            && gateway.config.setting(&mail.sender, |profile| profile.notify) != Some(false));
    }
    if report.timeline_entry().0.is_problem() || report.is_about_outage() {
        defer_obstacle(gateway, mail).await?;
    }
    Ok(false)
}

/// Has the next summary name the mail's latest obstacle, if its notifications are summarized.
pub(crate) async fn defer_obstacle(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    if let Some(row) = summarized_row(mail) {
        gateway.store.count_row_report(row, fairpost::now().plus(MAX_POLL_INTERVAL)).await?;
    }
    Ok(())
}

/// The mail's row in its mailing, if the mailing's summaries replace the mail's own notifications.
fn summarized_row(mail: &Mail) -> Option<&MailingPlace> {
    mail.options.mailing.as_ref().filter(|row| row.is_summarized && mail.customer().is_some())
}

/// Sends a mailing's summary if its phase has advanced or it has new obstacles, and schedules the next check.
pub(crate) async fn summarize(
    gateway: &Gateway,
    mailing_id: &MailingId,
    summary_task_id: i64,
    now: Timestamp,
) -> anyhow::Result<TaskOutcome> {
    let store = &gateway.store;
    // Read the state before the rows, so that `end_summary_task` notices any later change.
    let state = store.summary_state(mailing_id, summary_task_id).await?;
    let Some((state, mailing)) = state.zip(store.mailing(mailing_id).await?) else {
        return Ok(TaskOutcome::Done);
    };
    let rows = store.mailing_progress(mailing_id).await?;
    let phase = Phase::of(&rows);
    // A mail that has notifications of its own needs no summary, but an unsent row has none.
    let needs_summary = |row: &&RowProgress| mailing.metadata.is_summarized || row.state.is_unsent();
    let mut unreported_rows: Vec<_> = rows
        .iter()
        .filter(needs_summary)
        .filter(|row| row.obstacle_count() > row.reported_obstacles)
        .collect();
    if phase > state.reported_phase
        || !unreported_rows.is_empty() && state.last_summary_at.plus(MIN_SUMMARY_INTERVAL) <= now
    {
        let to = notification_address(gateway, &mailing, &rows);
        if let Some(to) = to.filter(|_| mailing.metadata.is_summarized || !unreported_rows.is_empty()) {
            let summary = Summary {
                gateway,
                mailing: &mailing,
                state: &state,
                rows: &rows,
                unreported_rows: &unreported_rows,
                phase,
            };
            Box::pin(summary.send(to, now)).await?;
        }
        store.record_summary(&state, phase, &unreported_rows, now).await?;
        unreported_rows.clear();
    }
    if phase == Phase::Ended && unreported_rows.is_empty() && store.end_summary_task(&state).await? {
        return Ok(TaskOutcome::Done);
    }
    let delay_millis = (now.distance(mailing.started_at).millis() / 10)
        .clamp(MIN_POLL_INTERVAL.millis(), MAX_POLL_INTERVAL.millis());
    Ok(TaskOutcome::Again(now.plus(Span::from_millis(delay_millis))))
}

/// The address that gets a mailing's notifications, if any.
pub(crate) fn notification_address<'m>(
    gateway: &Gateway,
    mailing: &'m Mailing,
    rows: &[RowProgress],
) -> Option<&'m Address> {
    let config = &gateway.config;
    let should_notify = config.is_customer(&mailing.sender)
        && config.setting(&mailing.sender, |profile| profile.notify) != Some(false);
    // A recipient who is a customer may read the shared mailbox, and must not learn of her letter there.
    let has_customer_recipient = rows.iter().any(|row| config.is_customer(&row.first_letter().recipient));
    (if has_customer_recipient { mailing.author.as_ref() } else { Some(&mailing.sender) })
        .filter(|_| should_notify)
}

/// Sends a message that has no return path of its own, in the customer's brand.
pub(crate) async fn send_to_customer(
    gateway: &Gateway,
    customer: &Address,
    language: &str,
    message: Message,
) -> anyhow::Result<()> {
    let ((brand, texts), to) = (gateway.brand_and_texts(Some(customer), language), message.to.clone());
    let rendered = spawn_blocking(move || message.write(&brand, &texts)).await??;
    // Mail services refuse the null sender.
    let from = gateway.config.relay.host.as_ref().map(|_| ReturnPath::Ignored.address(&gateway.config));
    Ok(gateway.relay.send_for_customer(customer, from.as_deref(), &to, rendered).await?)
}

/// Says who has stopped or withdrawn the mailing, when, and why.
pub(crate) fn stop_notice(texts: &LocalizedTexts, mailing: &Mailing) -> Option<String> {
    let ((at, user), reason) = (mailing.stop.as_ref()?, mailing.metadata.withdrawal.as_deref());
    let user =
        user.as_ref().map_or_else(|| texts.get("mailing-former-user"), |user| display_address(user.as_str()));
    let id = if reason.is_some() { "mailing-withdrawn-by" } else { "mailing-stopped-by" };
    let mut sentences = vec![texts.format(id, &[("user", &user), ("time", &texts.date(*at))])];
    let reason = reason.filter(|reason| !reason.is_empty());
    sentences.extend(reason.map(|reason| texts.format("mailing-withdrawn-because", &[("reason", reason)])));
    Some(sentences.join(" "))
}

/// Until when all of these rows' mails keep their content. `None` without a mail, or if their openings are not kept.
pub(crate) async fn content_retention_end(
    gateway: &Gateway,
    mailing: &Mailing,
    rows: &[RowProgress],
) -> anyhow::Result<Option<Timestamp>> {
    let first_to_expire =
        rows.iter().map(RowProgress::first_letter).filter_map(|row| row.expires.zip(row.mail.as_ref())).min();
    let Some((_, id)) = first_to_expire.filter(|_| mailing.metadata.is_summarized) else { return Ok(None) };
    Ok(gateway.store.mail(id).await?.map(|mail| gateway.config.content_kept_until(&mail)))
}

struct Summary<'s> {
    gateway: &'s Gateway,
    mailing: &'s Mailing,
    state: &'s SummaryState,
    rows: &'s [RowProgress],
    /// The rows with obstacles that no summary has reported.
    unreported_rows: &'s [&'s RowProgress],
    phase: Phase,
}

impl Summary<'_> {
    async fn send(&self, to: &Address, now: Timestamp) -> anyhow::Result<()> {
        let Self { gateway, mailing, .. } = self;
        let (_, texts) = gateway.brand_and_texts(Some(&mailing.sender), &mailing.metadata.language);
        let (outcome, introduction) = self.text_ids();
        let variables = [("outcome", &*texts.get(outcome)), ("subject", &mailing.metadata.subject)];
        let subject = texts.format("notify-subject", &variables);
        // Mailboxes drop a duplicate Message-ID, so a retry with new content needs another one.
        let unreported_rows: Vec<_> =
            self.unreported_rows.iter().map(|row| (row.number, row.obstacle_count())).collect();
        let digest = Sha256::digest(format!(
            "{} {} {outcome} {unreported_rows:?}",
            mailing.id, self.state.last_summary_at
        ));
        let blocks = self.blocks(&texts, introduction).await?;
        let message =
            Message::to_customer(&gateway.config, &texts, to, subject, &hex::encode(digest), blocks);
        send_to_customer(
            gateway,
            &mailing.sender,
            &mailing.metadata.language,
            Message { date: now, ..message },
        )
        .await
    }

    /// The text ids of the subject's prefix and of the first paragraph.
    fn text_ids(&self) -> (&'static str, &'static str) {
        let unsent = count(self.rows, RowState::is_unsent);
        if self.phase <= self.state.reported_phase {
            ("mailing-outcome-obstacles", "mailing-summary-obstacles")
        } else if self.phase == Phase::Ended && unsent < self.rows.len() {
            ("mailing-outcome-ended", "mailing-summary-ended")
        } else if self.mailing.metadata.withdrawal.is_some() {
            ("mailing-outcome-withdrawn", "mailing-summary-withdrawn")
        } else if unsent > 0 {
            ("mailing-outcome-incomplete", "mailing-summary-incomplete")
        } else {
            ("mailing-outcome-sent", "mailing-summary-sent")
        }
    }

    async fn blocks(&self, texts: &LocalizedTexts, introduction: &str) -> anyhow::Result<Vec<TextBlock>> {
        let Self { gateway, mailing, rows, unreported_rows, phase, .. } = *self;
        let paragraph = |id: &str| TextBlock::Paragraph(texts.get(id));
        let mut facts: Vec<_> = counts_by_status(rows)
            .into_iter()
            .map(|(_, text, number)| (texts.get(text), number.to_string()))
            .collect();
        let deadline = rows.iter().filter(|row| row.state.is_open()).filter_map(|row| row.expires).max();
        facts.extend(deadline.map(|deadline| (texts.get("label-until"), texts.date(deadline))));
        let mut blocks = vec![paragraph(introduction), TextBlock::Facts(facts)];
        blocks.extend(stop_notice(texts, mailing).map(TextBlock::Paragraph));
        if !unreported_rows.is_empty() {
            let mut obstacles = Vec::new();
            for row in unreported_rows.iter().take(MAX_LISTED) {
                let number = texts.format("mailing-row", &[("number", &row.number.to_string())]);
                // A colleague may have sent the replacement, from a mailbox that this summary's reader can't see.
                let label = match row.original {
                    Some(_) => number,
                    None => format!("{number}, {}", display_address(row.recipient.as_str())),
                };
                obstacles.push((label, self.describe_obstacle(texts, row).await?));
            }
            blocks.extend([paragraph("mailing-summary-news"), TextBlock::Facts(obstacles)]);
        }
        if unreported_rows.len() > MAX_LISTED {
            let omitted_count = (unreported_rows.len() - MAX_LISTED).to_string();
            blocks.push(TextBlock::Paragraph(
                texts.format("mailing-summary-more", &[("count", &omitted_count)]),
            ));
        }
        if self.state.reported_phase < phase {
            blocks.extend(self.content_warnings(texts).await?.into_iter().map(TextBlock::Paragraph));
        }
        if mailing.metadata.has_passphrases
            && self.state.reported_phase == Phase::Sending
            && phase != Phase::Ended
        {
            blocks.push(paragraph("mailing-passphrases-hint"));
        }
        if mailing.metadata.is_summarized && rows.iter().any(RowProgress::awaits_paper_letter) {
            blocks.push(paragraph("mailing-summary-paper"));
        }
        if phase == Phase::Ended
            && let Some(end) = content_retention_end(gateway, mailing, rows).await?
        {
            blocks.push(TextBlock::Paragraph(
                texts.format("mailing-file-until", &[("time", &texts.last_whole_day(fairpost::now(), end))]),
            ));
        }
        blocks.extend(gateway.config.portal_url_for(&mailing.sender).map(|portal| TextBlock::Link {
            label: texts.get("notify-portal-button"),
            introduction: texts.get("mailing-summary-link"),
            url: format!("{portal}/mailings/{}", mailing.id),
        }));
        Ok(blocks)
    }

    /// The warnings that the mails' own notifications would have had, each once.
    async fn content_warnings(&self, texts: &LocalizedTexts) -> anyhow::Result<Vec<String>> {
        let mut text_ids = BTreeSet::new();
        let mut invalid_pdfs = BTreeSet::new();
        for rows in self.rows.chunks(MAILS_PER_QUERY) {
            let mails: Vec<_> = rows.iter().filter_map(|row| row.first_letter().mail.as_ref()).collect();
            for Mail { options, .. } in self.gateway.store.mails_by_id(&mails).await? {
                text_ids.extend(options.is_name_dropped.then_some("portal-doubt-name"));
                text_ids.extend(options.warnings.iter().map(|warning| warning.text_id()));
                invalid_pdfs.extend(options.invalid_pdfs);
            }
        }
        let mut warnings: Vec<_> = text_ids.into_iter().map(|id| texts.get(id)).collect();
        let ellipsis = (invalid_pdfs.len() > MAX_LISTED).then(|| "…".to_owned());
        let names: Vec<_> = invalid_pdfs.into_iter().take(MAX_LISTED).chain(ellipsis).collect();
        if !names.is_empty() {
            warnings.push(texts.format("notify-invalid-pdf", &[("files", &names.join(", "))]));
        }
        Ok(warnings)
    }

    /// The row's latest obstacle, in words.
    async fn describe_obstacle(&self, texts: &LocalizedTexts, row: &RowProgress) -> anyhow::Result<String> {
        let store = &self.gateway.store;
        if let Some(reason) = row.state.unsent_reason() {
            let stored = store.mailing_rows(&self.mailing.id, &[row.number]).await?.pop();
            let detail = stored.map(|(_, detail)| detail).unwrap_or_default();
            return Ok(texts.format(&reason.text_id(), &[("reason", &detail)]));
        }
        let name = texts.get(row.state.text_id());
        if let Some(cause @ Cause::Bounce(_)) = row.status.and_then(|status| status.cause) {
            let advice = texts.format(cause.text_id(), &[("domain", &self.gateway.config.domain)]);
            return Ok(format!("{name}. {advice}"));
        }
        let mail = store.mails_by_id(row.mail.as_ref().as_slice()).await?.pop();
        let is_explained_by_state =
            matches!(row.state, RowState::Sent(State::Refused | State::Undeliverable));
        let timeline = match mail.filter(|_| !is_explained_by_state) {
            Some(mail) => store.timeline(&mail.exchange).await?,
            None => Vec::new(),
        };
        // What the provider did matters more than an outage after it.
        let is_provider_action =
            |step| matches!(step, TimelineEventKind::LinkDisabled | TimelineEventKind::ProviderWithdrew);
        let problem = timeline
            .iter()
            .filter(|entry| entry.step.is_problem())
            .max_by_key(|entry| is_provider_action(entry.step));
        Ok(problem.map_or(name, |entry| texts.get(&entry.step.text_id())))
    }
}
