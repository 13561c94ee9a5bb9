//! Certifies a mailing's rows, one after the other, so that it works on one letter at a time.
//!
//! A row's task queues the next row whatever comes of its own, so a failing row holds up no other. The task may run any
//! number of times, also at once: the store takes only one mail for a row.
//!
//! Rows stay only a few ahead of the relay, so that their deadlines don't run while they wait. Deferred invitations
//! don't count. A stop keeps back all that are not being offered (`portal::tests::mailing::brake`).

use fairpost::{Address, Span, Timestamp};
use tokio::task::spawn_blocking;

use crate::delivery::certify_mail::{
    Letter, LetterFile, Mailbox, RequestedOptions, SubmissionRejection, SubmittedMail, certify,
};
use crate::delivery::gateway::Gateway;
use crate::model::mailing::{CommonLetter, IN_FLIGHT, Mailing, Row, Unsent, held_until};
use crate::model::reference::SENT_BY;
use crate::model::{Mail, MailingPlace, SecondFactor, Task, TaskOutcome, is_same};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::doubts::Doubt;
use crate::storage::store::millis;
use crate::storage::store::portal_drafts::draft_file_name;

/// A row that has failed for so long is left unsent, so that its sender hears of it within the hour.
const PATIENCE: Span = Span::from_seconds(20 * 60);
/// A held invitation looks at its mailing so often, in case it has missed the new start.
const HOLD_POLL: Span = Span::from_seconds(300);

pub(crate) async fn send_row(
    gateway: &Gateway,
    id: &str,
    start: u64,
    number: u32,
) -> anyhow::Result<TaskOutcome> {
    let store = &gateway.store;
    let Some(mailing) = store.mailing(id).await?.filter(|mailing| mailing.started.millis() == start) else {
        return Ok(TaskOutcome::Done);
    };
    let result = match store.waiting_row(id, number).await?.filter(|row| row.number == number) {
        Some(row) => {
            let (ahead, now) =
                (store.rows_ahead(id, number, gateway.relay.is_closed()).await?, fairpost::now());
            if let Some(newest) = ahead.iter().max().filter(|_| ahead.len() >= IN_FLIGHT) {
                let pause = (now.distance(*newest).millis() / 20).clamp(50, 5000);
                return Ok(TaskOutcome::Again(now.plus(Span::from_millis(pause))));
            }
            Box::pin(settle(gateway, &mailing, &row)).await
        }
        None => Ok(()),
    };
    match store.waiting_row(id, number.saturating_add(1)).await? {
        Some(Row { number, .. }) => {
            store.add_task_at(Task::SendRow { mailing: mailing.id, start, number }, fairpost::now()).await?
        }
        None => store.release_mailing_letter(id).await?,
    }
    result.map(|()| TaskOutcome::Done)
}

/// Offers a mail's invitation. That of a row waits while [`IN_FLIGHT`] others are being offered.
pub(crate) async fn in_turn(
    gateway: &Gateway,
    place: Option<MailingPlace>,
    offer: impl Future<Output = anyhow::Result<TaskOutcome>>,
) -> anyhow::Result<TaskOutcome> {
    let Some(place) = place else { return offer.await };
    if !gateway.store.begin_offer(&place).await? {
        // Spread out, since a whole mailing may be waiting.
        let pause = Span::from_millis(500 + rand::random::<u64>() % 10_000);
        return Ok(TaskOutcome::Again(fairpost::now().plus(pause)));
    }
    let outcome = offer.await;
    // An error here must not have the invitation sent again.
    drop(gateway.store.end_offer(&place).await);
    outcome
}

/// What becomes of an invitation that a stop keeps back.
pub(crate) async fn hold(gateway: &Gateway, mail: &Mail) -> anyhow::Result<TaskOutcome> {
    let (now, until) = (fairpost::now(), held_until(mail));
    // After a restore the invitation may have left, so its recipient keeps all his time.
    if until <= now && gateway.store.invitation_doubt(mail).await? != Some(Doubt::Restored) {
        gateway.store.hurry(&Task::Withdraw { mail: mail.id.clone() }).await?;
    }
    Ok(TaskOutcome::Again(now.plus(HOLD_POLL).min(if now < until { until } else { mail.expires })))
}

/// Sends the row, or records why not. After an error it may still be waiting.
async fn settle(gateway: &Gateway, mailing: &Mailing, row: &Row) -> anyhow::Result<()> {
    let store = &gateway.store;
    let (reason, detail) = match Box::pin(certify_row(gateway, mailing, row)).await {
        Ok(None) => {
            for file in &row.content.files {
                store.remove_mailing_file(&file.id).await?;
            }
            return Ok(());
        }
        Ok(Some(reason)) => (reason, String::new()),
        Err(SubmissionRejection::Later(error)) => {
            let now = fairpost::now();
            match store.note_row_failure(&mailing.id, row.number, now).await? {
                // It was stopped, or sent by another gateway.
                None => return Ok(()),
                Some(since) if now < since.plus(PATIENCE) => return Err(error),
                Some(_) => (Unsent::Unavailable, String::new()),
            }
        }
        Err(SubmissionRejection::Malware { finding }) => (Unsent::Malware, finding),
        Err(rejection) => (reason(&rejection), rejection.to_string()),
    };
    tracing::warn!(mailing = mailing.id, row = row.number, ?reason, "a row of a mailing stays unsent");
    Ok(store.leave_unsent(&mailing.id, &[row.number], reason, &detail).await?)
}

fn reason(rejection: &SubmissionRejection) -> Unsent {
    match rejection {
        SubmissionRejection::NoCustomer { .. }
        | SubmissionRejection::NotPermitted { .. }
        | SubmissionRejection::From { .. } => Unsent::NotPermitted,
        SubmissionRejection::Quota { .. } => Unsent::Quota,
        SubmissionRejection::TooLargeToScan => Unsent::TooLargeToScan,
        SubmissionRejection::DailyLimit { .. } => Unsent::DailyLimit,
        SubmissionRejection::Option { name, .. } if matches!(name.field, "last_day" | "reminders") => {
            Unsent::Deadline
        }
        _ => Unsent::Refused,
    }
}

/// `None` if the row has become a mail.
async fn certify_row(
    gateway: &Gateway,
    mailing: &Mailing,
    row: &Row,
) -> Result<Option<Unsent>, SubmissionRejection> {
    let store = &gateway.store;
    let Some(author) = &mailing.author else { return Ok(Some(Unsent::NotPermitted)) };
    let Some(letter) = store.mailing_letter(&mailing.id).await.map_err(anyhow::Error::from)? else {
        return Ok(Some(Unsent::FileLost));
    };
    let mut files = Vec::new();
    for file in row.content.files.iter().chain(&letter.files) {
        let Some(content) = store.files().read_usable(&draft_file_name(&file.id)).await? else {
            // The share may only be unmounted.
            store.expect_own_files().await?;
            return Ok(Some(Unsent::FileLost));
        };
        files.push((file.name.clone(), content));
    }
    let submission = submission(gateway, mailing, author, &letter, row, files).await?;
    Box::pin(certify(gateway, submission)).await.map(|_| None)
}

/// A row's mail with these files, each a name and its content.
pub(crate) async fn submission(
    gateway: &Gateway,
    mailing: &Mailing,
    author: &Address,
    letter: &CommonLetter,
    row: &Row,
    files: Vec<(String, SpooledBuffer)>,
) -> anyhow::Result<SubmittedMail> {
    let now = fairpost::now();
    let filled = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let mail = Letter {
        from: Mailbox { name: filled(&letter.sender_name), address: mailing.sender.clone() },
        to: Mailbox { name: None, address: row.recipient.clone() },
        reply_to: None,
        subject: mailing.about.subject.clone(),
        text: Some(letter.text.clone()),
        html: None,
        // So no two attempts have one fingerprint, and the row alone decides which of them counts.
        seed: rand::random(),
        time: now,
    };
    let file = |(name, content): (String, SpooledBuffer)| {
        let media_type = mime_guess::from_path(&name).first_or_octet_stream().to_string();
        LetterFile { name, media_type, content }
    };
    let mut files: Vec<_> = files.into_iter().map(file).collect();
    let mail = spawn_blocking(move || mail.write(&mut files)).await??;
    let is_summarized = mailing.about.is_summarized;
    let sent_by = (!is_same(&mailing.sender, author)).then(|| (SENT_BY.to_owned(), author.to_string()));
    let requested = RequestedOptions {
        last_day: letter.last_day.clone().or_else(|| day_after(gateway, &mailing.sender, now, letter.days?)),
        reminders: letter.reminders.clone(),
        factor: letter.factor.clone().map(|factor| match factor {
            SecondFactor::Passphrase { .. } => SecondFactor::generated_passphrase(),
            SecondFactor::Sms { .. } => SecondFactor::Sms { number: row.content.phone.clone() },
            login @ SecondFactor::Oidc { .. } => login,
        }),
        confirmer: letter.confirmer.clone(),
        waive: letter.waive,
        notify: is_summarized.then_some(false),
        reference: filled(&row.content.reference),
        recipient_name: filled(&row.content.name),
        sender_language: Some(mailing.about.language.clone()),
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

fn day_after(gateway: &Gateway, sender: &Address, now: Timestamp, days: u64) -> Option<String> {
    let then = jiff::Timestamp::from_millisecond(millis(now.plus(Span::from_seconds(days * 86_400)))).ok()?;
    Some(then.to_zoned_datetime(gateway.brands.of(Some(sender)).zone.clone()).date().to_string())
}
