//! Certifies a mailing's rows in their order. A row's task takes the next few rows along, so that they wait for outside
//! services together.
//!
//! The task then queues the next waiting row whatever has come of its own, so a failing row holds up no other, and is
//! retried by a task of its own. A task may run any number of times, also at once: the store takes only one mail for a
//! row.
//!
//! Rows stay only a few ahead of the relay, so that their deadlines don't run while they wait. Deferred invitations
//! don't count. A stop holds all that are not yet being submitted (`portal::tests::mailing::brake`).

use anyhow::anyhow;
use fairpost::{Address, Span, Timestamp};
use futures::future::join_all;
use tokio::task::spawn_blocking;

use crate::common::concurrently;
use crate::delivery::certify_mail::{
    CopySlots, Letter, LetterFile, Mailbox, PreparedMails, RequestedOptions, SubmissionRejection,
    SubmittedMail, needs_directory_query, prefetch_cards,
};
use crate::delivery::gateway::Gateway;
use crate::model::mailing::{
    CommonLetter, MAX_IN_FLIGHT, Mailing, Row, StoredFile, UnsentReason, held_until,
};
use crate::model::reference::SENT_BY;
use crate::model::{
    Mail, MailAction, MailingAction, MailingId, MailingPlace, SecondFactor, TaskOutcome, is_same,
};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::doubts::SendUncertainty;
use crate::storage::store::{self, millis};

/// A row that has failed for so long is left unsent, so that its sender hears of it within the hour.
const ROW_RETRY_TIMEOUT: Span = Span::from_seconds(20 * 60);
/// How often a held invitation checks whether its mailing has been resumed, in case it has missed the wake-up.
const HOLD_POLL_INTERVAL: Span = Span::from_seconds(300);

/// Certifies the mail to one recipient (row) of a mailing, and queues the next row. It works on up to `max_rows` rows.
/// Waits while too many invitations are queued, and does nothing if the mailing was restarted since `started_millis`.
pub(crate) async fn send_row(
    gateway: &Gateway,
    mailing_id: &MailingId,
    started_millis: u64,
    row_number: u32,
    max_rows: usize,
) -> anyhow::Result<TaskOutcome> {
    let store = &gateway.store;
    let Some(mailing) =
        store.mailing(mailing_id).await?.filter(|mailing| mailing.started_at.millis() == started_millis)
    else {
        return Ok(TaskOutcome::Done);
    };
    let (rows, mut result) = (store.row_group(mailing_id, row_number, max_rows).await?, Ok(()));
    if !rows.is_empty() {
        let queued_times =
            store.queued_invitation_times(mailing_id, row_number, gateway.relay.is_unavailable()).await?;
        let now = fairpost::now();
        if let Some(newest) = queued_times.iter().max().filter(|_| queued_times.len() >= MAX_IN_FLIGHT) {
            let delay_millis = (now.distance(*newest).millis() / 20).clamp(50, 5000);
            return Ok(TaskOutcome::Again(now.plus(Span::from_millis(delay_millis))));
        }
        result = Box::pin(certify_rows(gateway, &mailing, rows)).await;
    }
    match store.waiting_row(mailing_id, row_number.saturating_add(1)).await? {
        Some(Row { number, .. }) => {
            store
                .add_task_at(
                    MailingAction::SendRow { start: started_millis, number }.on(&mailing.id),
                    fairpost::now(),
                )
                .await?
        }
        None => store.delete_letter_if_unneeded(mailing_id).await?,
    }
    result.map(|()| TaskOutcome::Done)
}

/// Runs `submit_invitation`, or postpones the task if its mailing has [`MAX_IN_FLIGHT`] other invitations in flight.
pub(crate) async fn with_mailing_slot(
    gateway: &Gateway,
    mailing_row: Option<MailingPlace>,
    submit_invitation: impl Future<Output = anyhow::Result<TaskOutcome>>,
) -> anyhow::Result<TaskOutcome> {
    let Some(mailing_row) = mailing_row else { return submit_invitation.await };
    if !gateway.store.acquire_send_slot(&mailing_row).await? {
        // Add jitter, since a whole mailing may be waiting.
        let delay = Span::from_millis(500 + rand::random::<u64>() % 10_000);
        return Ok(TaskOutcome::Again(fairpost::now().plus(delay)));
    }
    let outcome = submit_invitation.await;
    // The error is ignored, since a retry of the task would send the invitation again.
    drop(gateway.store.release_send_slot(&mailing_row).await);
    outcome
}

/// Postpones an invitation whose mailing is stopped, and withdraws its mail once it has been held for too long.
pub(crate) async fn hold_invitation(gateway: &Gateway, mail: &Mail) -> anyhow::Result<TaskOutcome> {
    let (now, hold_deadline) = (fairpost::now(), held_until(mail));
    // After a restore the invitation may have been sent, so the mail stays open until its deadline.
    if hold_deadline <= now
        && gateway.store.send_uncertainty(mail).await? != Some(SendUncertainty::RestoredFromBackup)
    {
        gateway.store.make_due_now(&MailAction::Withdraw.on(&mail.id)).await?;
    }
    Ok(TaskOutcome::Again(now.plus(HOLD_POLL_INTERVAL).min(if now < hold_deadline {
        hold_deadline
    } else {
        mail.expires
    })))
}

/// Certifies the first few of `rows`, and returns the result of the first. A later one that fails goes on waiting.
async fn certify_rows(gateway: &Gateway, mailing: &Mailing, mut rows: Vec<Row>) -> anyhow::Result<()> {
    let letter = gateway.store.mailing_letter(&mailing.id).await;
    // The cards of the rows that are left out stay in the cache for the next task.
    if rows.first().is_some_and(|row| needs_directory_query(gateway, &row.recipient)) {
        let recipients: Vec<_> = rows.iter().map(|row| row.recipient.clone()).collect();
        Box::pin(prefetch_cards(gateway, &recipients)).await;
    }
    let bytes = |files: &[StoredFile]| files.iter().map(|file| file.size).sum::<u64>();
    let own_bytes = rows.iter().map(|row| bytes(&row.content.files)).max().unwrap_or(0);
    let common_bytes = letter.iter().flatten().map(|letter| bytes(&letter.files)).sum::<u64>();
    let slots = CopySlots::take(gateway, rows.len(), own_bytes + common_bytes);
    rows.truncate(slots.count());
    let composed_rows = concurrently::map(&rows, |row| compose_row(gateway, mailing, &letter, row)).await;
    let (mut submissions, mut outcomes) = (Vec::new(), Vec::new());
    for composed in composed_rows {
        outcomes.push(composed.map(|composed| composed.map(|submission| submissions.push(submission)).err()));
    }
    let mut prepared = Box::pin(PreparedMails::new(gateway, submissions)).await;
    for outcome in &mut outcomes {
        if let Ok(None) = outcome {
            *outcome = prepared.commit_next().await.map(|_| None);
        }
    }
    let mut recordings = Vec::new();
    for (row, outcome) in rows.iter().zip(outcomes) {
        recordings.push(Box::pin(record_outcome(gateway, mailing, row, outcome)));
    }
    join_all(recordings).await.into_iter().next().unwrap_or(Ok(()))
}

/// Records why a row stays unsent; `Ok(None)` means that it has become a mail. A temporary failure (`Later`) is
/// returned for a retry, until the row has failed for too long.
async fn record_outcome(
    gateway: &Gateway,
    mailing: &Mailing,
    row: &Row,
    outcome: Result<Option<UnsentReason>, SubmissionRejection>,
) -> anyhow::Result<()> {
    let store = &gateway.store;
    let (reason, detail) = match outcome {
        Ok(None) => {
            for file in &row.content.files {
                store.remove_mailing_file(&file.id).await?;
            }
            return Ok(());
        }
        Ok(Some(reason)) => (reason, String::new()),
        Err(SubmissionRejection::Later(error)) => {
            let now = fairpost::now();
            match store.record_row_failure(&mailing.id, row.number, now).await? {
                // The row was stopped, or sent by another gateway.
                None => return Ok(()),
                Some(failing_since) if now < failing_since.plus(ROW_RETRY_TIMEOUT) => return Err(error),
                Some(_) => (UnsentReason::Unavailable, String::new()),
            }
        }
        Err(SubmissionRejection::Malware { finding }) => (UnsentReason::Malware, finding),
        Err(rejection) => (unsent_reason(&rejection), rejection.to_string()),
    };
    tracing::warn!(
        mailing = mailing.id.as_str(),
        row = row.number,
        ?reason,
        "a row of a mailing stays unsent"
    );
    Ok(store.mark_rows_unsent(&mailing.id, &[row.number], reason, &detail).await?)
}

fn unsent_reason(rejection: &SubmissionRejection) -> UnsentReason {
    match rejection {
        SubmissionRejection::NoCustomer { .. }
        | SubmissionRejection::NotPermitted { .. }
        | SubmissionRejection::From { .. } => UnsentReason::NotPermitted,
        SubmissionRejection::Quota { .. } => UnsentReason::Quota,
        SubmissionRejection::TooLargeToScan => UnsentReason::TooLargeToScan,
        SubmissionRejection::DailyLimit { .. } => UnsentReason::DailyLimit,
        SubmissionRejection::Option { name, .. } if matches!(name.field, "last_day" | "reminders") => {
            UnsentReason::Deadline
        }
        _ => UnsentReason::Refused,
    }
}

/// Returns the row's mail, or why it stays unsent.
async fn compose_row(
    gateway: &Gateway,
    mailing: &Mailing,
    letter: &store::Result<Option<CommonLetter>>,
    row: &Row,
) -> Result<Result<SubmittedMail, UnsentReason>, SubmissionRejection> {
    let store = &gateway.store;
    let Some(author) = &mailing.author else { return Ok(Err(UnsentReason::NotPermitted)) };
    let letter = letter.as_ref().map_err(|error| anyhow!("cannot read the mailing's letter: {error}"))?;
    let Some(letter) = letter else { return Ok(Err(UnsentReason::FileLost)) };
    let mut files = Vec::new();
    for file in row.content.files.iter().chain(&letter.files) {
        let Some(content) = store.read_draft_file(&file.id).await? else {
            // The file is not lost if its volume is only unmounted.
            store.check_files_match_database().await?;
            return Ok(Err(UnsentReason::FileLost));
        };
        files.push((file.name.clone(), content));
    }
    Ok(Ok(submission(gateway, mailing, author, letter, row, files).await?))
}

/// Composes the mail to one recipient (row) of a mailing from the shared `letter` and these files, each a name and its
/// content. `among` numbers the mail if its recipient gets several.
pub(crate) async fn submission(
    gateway: &Gateway,
    mailing: &Mailing,
    author: &Address,
    letter: &CommonLetter,
    row: &Row,
    files: Vec<(String, SpooledBuffer)>,
) -> anyhow::Result<SubmittedMail> {
    let now = fairpost::now();
    let non_empty = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let mail = Letter {
        from: Mailbox { name: non_empty(&letter.sender_name), address: mailing.sender.clone() },
        to: Mailbox { name: None, address: row.recipient.clone() },
        reply_to: None,
        subject: mailing.metadata.subject.clone(),
        text: Some(letter.text.clone()),
        html: None,
        // Each attempt gets another fingerprint, so that only the row's state decides which attempt is stored.
        seed: rand::random(),
        time: now,
    };
    let file = |(name, content): (String, SpooledBuffer)| {
        let media_type = mime_guess::from_path(&name).first_or_octet_stream().to_string();
        LetterFile { name, media_type, content }
    };
    let mut files: Vec<_> = files.into_iter().map(file).collect();
    let mail = spawn_blocking(move || mail.write(&mut files)).await??;
    let is_summarized = mailing.metadata.is_summarized;
    let sent_by = (!is_same(&mailing.sender, author)).then(|| (SENT_BY.to_owned(), author.to_string()));
    let requested = RequestedOptions {
        last_day: letter
            .last_day
            .clone()
            .or_else(|| local_date_after(gateway, &mailing.sender, now, letter.days?)),
        reminders: letter.reminders.clone(),
        factor: letter.factor.clone().map(|factor| match factor {
            SecondFactor::Passphrase { .. } => SecondFactor::generated_passphrase(),
            SecondFactor::Sms { .. } => SecondFactor::Sms { number: row.content.phone.clone() },
            login @ SecondFactor::Oidc { .. } => login,
        }),
        confirmer: letter.confirmer.clone(),
        waive: letter.waive,
        notify: is_summarized.then_some(false),
        reference: non_empty(&row.content.reference),
        recipient_name: non_empty(&row.content.name),
        sender_language: Some(mailing.metadata.language.clone()),
        metadata: sent_by.into_iter().collect(),
        mailing: Some(MailingPlace {
            mailing: mailing.id.clone(),
            number: row.number,
            is_summarized,
            among: row.content.among,
        }),
        ..RequestedOptions::default()
    };
    Ok(SubmittedMail {
        language: Some(letter.language.clone()),
        requested,
        // The portal has applied its own limits.
        max_bytes: Some(u64::MAX),
        ..SubmittedMail::new(author.clone(), row.recipient.clone(), mail)
    })
}

fn local_date_after(gateway: &Gateway, sender: &Address, now: Timestamp, days: u64) -> Option<String> {
    let end = jiff::Timestamp::from_millisecond(millis(now.plus(Span::from_seconds(days * 86_400)))).ok()?;
    Some(end.to_zoned_datetime(gateway.brands.of(Some(sender)).zone.clone()).date().to_string())
}
