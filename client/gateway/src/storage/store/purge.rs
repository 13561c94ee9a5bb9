//! The one function that deletes a mail's files and rows: it deletes whatever the mail's [`Custody`] does not keep.
//!
//! Files are deleted before rows, so that an interrupted deletion is found again (`tests::custody`).

use fairpost::{Timestamp, Verdict};
use sqlx::{Any, Encode, Type};

use super::custody::Candidates;
use super::database::Query;
use super::{Store, mail_sizes, mailings, millis, references};
use crate::common::concurrently;
use crate::model::custody::{Custody, Item, MailFile, MailRows, Periods};
use crate::model::{EventTopic, Exchange, ExchangeAction, Mail, MailOptions, ReceivedTopic, Stage};
use crate::storage::certificates;

/// The rows whose end changes a mail's record. The others end with one of them.
const RECORDED_ROWS: [MailRows; 5] = [
    MailRows::Link,
    MailRows::Details,
    MailRows::SentRecord,
    MailRows::ReceivedLetter,
    MailRows::ReceivedEntry,
];

/// Why a mail is purged. `keeps_reference` preserves the fields by which an archived mail is searched.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Occasion {
    /// The time is `now`, which the caller has confirmed.
    Retention {
        periods: Periods,
        now: Timestamp,
        keeps_reference: bool,
    },
    Erasure {
        keeps_reference: bool,
    },
    /// The rows already show what has changed, such as a closed account.
    RecordedChange,
    SenderRemoved,
    RecipientRemoved,
}

impl Occasion {
    /// The facts afterwards.
    fn apply(self, custody: &Custody) -> Custody {
        match self {
            Self::Retention { .. } | Self::RecordedChange => custody.clone(),
            Self::Erasure { .. } => Custody { is_erased: true, ..custody.clone() },
            Self::SenderRemoved => custody.without_sender(),
            Self::RecipientRemoved => custody.without_recipient(),
        }
    }

    /// Whether the item survives this occasion.
    pub(crate) fn spares(self, custody: &Custody, item: impl Into<Item>) -> bool {
        match self {
            Self::Retention { periods, now, .. } => custody.keeps(item, periods, now),
            // An act trusts no clock, so it deletes nothing for its age.
            _ => self.apply(custody).keeps(item, Periods::UNLIMITED, Timestamp::EPOCH),
        }
    }
}

impl Store {
    /// Returns how many parties have lost their content or their record.
    pub(crate) async fn purge(&self, exchange: &Exchange, occasion: Occasion) -> anyhow::Result<usize> {
        // The facts are read now, since a hold may have been placed after the caller selected the mail.
        let custody = self.database.custody(exchange).await?;
        let deletes = |rows: MailRows| !occasion.spares(&custody, rows);
        let mail = match custody.sent {
            Some(_) if !custody.is_held => self.mail_by_exchange(exchange).await?,
            _ => None,
        };
        // The record goes first and is written again last, so that an interruption leaves none with deleted content.
        let changes_rows = match occasion {
            Occasion::Retention { .. } => {
                RECORDED_ROWS.into_iter().any(|rows| custody.is_stored(rows) && deletes(rows))
            }
            _ => !custody.is_held,
        };
        let rewrites_record = changes_rows && occasion.spares(&custody, MailFile::Record);
        if rewrites_record {
            self.files.remove(&MailFile::Record.name(exchange)).await?;
        }
        let mut statements = Vec::new();
        if self.purge_files(exchange, &custody, occasion).await? && mail.is_some() {
            statements.push(keyed("UPDATE mails SET opening_expires = 0 WHERE exchange = $1", exchange));
        }
        if let Some(mail) = &mail {
            let inherited_term = occasion.apply(&custody).page.and_then(|page| page.inherited_term);
            statements
                .extend(inherited_term.map(|term| self.hand_over_letter(mail, term.domain_end)).transpose()?);
            if deletes(MailRows::Details) && !deletes(MailRows::SentRecord) {
                statements.extend(self.archiving(mail, occasion).await?);
            }
        }
        for rows in MailRows::ALL.iter().copied().filter(|rows| deletes(*rows)) {
            statements.extend(deletions(rows, exchange, &custody, mail.as_ref()));
        }
        self.execute_queries(statements).await?;
        if rewrites_record && Box::pin(self.save_record(exchange)).await.is_err() {
            self.add_task_at(ExchangeAction::Record.on(exchange), fairpost::now()).await?;
        }
        if let (Occasion::Erasure { .. }, Some(place)) =
            (occasion, mail.and_then(|mail| mail.options.mailing))
        {
            self.save_mailing_record(&place.mailing).await;
        }
        let loses = |is_archived: Option<bool>, content, record| {
            usize::from(
                is_archived.is_some_and(|is_archived| deletes(record) || deletes(content) && !is_archived),
            )
        };
        let sender_state = custody.sent.as_ref().map(|sent| sent.is_archived);
        let recipient_state = custody.received.as_ref().map(|entry| entry.is_archived);
        Ok(loses(sender_state, MailRows::Details, MailRows::SentRecord)
            + loses(recipient_state, MailRows::ReceivedLetter, MailRows::ReceivedEntry))
    }

    pub(super) async fn purge_all(
        &self,
        mut candidates: Candidates,
        occasion: Occasion,
    ) -> anyhow::Result<()> {
        while let Some(exchanges) = self.database.next_batch(&mut candidates).await? {
            concurrently::try_map(&exchanges, |exchange| self.purge(exchange, occasion)).await?;
        }
        Ok(())
    }

    /// The statements that leave only the evidence in a mail's own row.
    async fn archiving(&self, mail: &Mail, occasion: Occasion) -> sqlx::Result<Vec<Query<'static>>> {
        match occasion {
            Occasion::Erasure { keeps_reference } => self.archiving_statements(mail, keeps_reference).await,
            Occasion::Retention { keeps_reference, .. } if !mail.is_archived => {
                self.archiving_statements(mail, keeps_reference).await
            }
            // The task of an incomplete erasure knows what to keep.
            _ => Ok(Vec::new()),
        }
    }

    /// Deletes the files that nobody keeps. Returns whether the opening is among them.
    pub(super) async fn purge_files(
        &self,
        exchange: &Exchange,
        custody: &Custody,
        occasion: Occasion,
    ) -> anyhow::Result<bool> {
        let deletes = |file| !occasion.spares(custody, file);
        // The certificate of an unaccepted mail can be another copy of the opening. It is made again without that.
        let deletes_embedded_opening = deletes(MailFile::Opening)
            && !deletes(MailFile::Certificate)
            && custody.sent.as_ref().is_some_and(|sent| sent.stage != Stage::Accepted)
            && Box::pin(self.certificate_embeds_opening(exchange)).await?;
        for file in MailFile::ALL {
            if deletes(*file) || *file == MailFile::Certificate && deletes_embedded_opening {
                self.files.remove(&file.name(exchange)).await?;
            }
        }
        Ok(deletes(MailFile::Opening))
    }

    async fn certificate_embeds_opening(&self, exchange: &Exchange) -> anyhow::Result<bool> {
        let Some(pdf) = self.files.read_intact(&MailFile::Certificate.name(exchange)).await? else {
            return Ok(false);
        };
        Ok(certificates::embeds_opening(pdf).await?.1)
    }

    /// Gives the recipient's page what it needs of the sender's side, which is about to be removed.
    fn hand_over_letter(&self, mail: &Mail, domain_end: Timestamp) -> sqlx::Result<Query<'static>> {
        let (factor, confirmer) = (mail.options.factor.clone(), mail.options.confirmer.clone());
        let options = MailOptions { factor, confirmer, ..MailOptions::default() };
        let options = options.needs_one_time_key().then(|| self.encrypt_json(&options)).transpose()?;
        let update = "UPDATE deliveries SET kept_until = $2, options = $3, verdict = $4, has_mail = 1 WHERE exchange = $1";
        let update = keyed(update, &mail.exchange).bind(millis(domain_end)).bind(options);
        Ok(update.bind(i64::from(Verdict::Released.code())))
    }
}

/// A statement with its first parameter.
pub(super) fn keyed<'k>(statement: &'static str, key: impl Encode<'k, Any> + Type<Any>) -> Query<'static> {
    sqlx::query(statement).bind(key)
}

pub(super) fn all_keyed<'k, const N: usize>(
    statements: [&'static str; N],
    key: impl Encode<'k, Any> + Type<Any> + Copy,
) -> Vec<Query<'static>> {
    statements.map(|statement| keyed(statement, key)).into()
}

/// The queue drops the tasks of a mail that is gone, but nothing else would drop its webhook calls.
const DELETE_CALLS: &str = "DELETE FROM api_calls WHERE event = $1";

/// The statements that delete these rows, if the mail can have them.
fn deletions(
    rows: MailRows,
    exchange: &Exchange,
    custody: &Custody,
    mail: Option<&Mail>,
) -> Vec<Query<'static>> {
    match (rows, mail) {
        (MailRows::Link, _) if custody.page.is_some() => link_deletions(exchange),
        (MailRows::ReceivedLetter, _) if custody.received.is_some() => {
            all_keyed(["UPDATE received_mails SET archived = 1 WHERE exchange = $1"], exchange)
        }
        (MailRows::ReceivedEntry, _) if custody.received.is_some() => {
            let calls = ReceivedTopic::ALL.map(|topic| keyed(DELETE_CALLS, topic.event_id(exchange)));
            calls
                .into_iter()
                .chain([keyed("DELETE FROM received_mails WHERE exchange = $1", exchange)])
                .collect()
        }
        (MailRows::Details, Some(mail)) => vec![
            keyed(mail_sizes::DELETE_SIZE_SQL, exchange),
            keyed("UPDATE reports SET original = NULL WHERE mail = $1", &mail.id),
            keyed("DELETE FROM return_paths WHERE mail = $1", &mail.id),
        ],
        (MailRows::MailingRow, Some(mail)) => all_keyed(mailings::DELETE_ROW, &mail.id),
        (MailRows::Events, Some(mail)) => {
            let stage_calls = [Stage::Sent, mail.stage]
                .map(|stage| keyed(DELETE_CALLS, EventTopic::Stage(stage).event_id(&mail.id)));
            let statements = [
                "DELETE FROM api_calls WHERE event IN \
                 (SELECT 'evt_' || mail || '_' || stage FROM api_events WHERE mail = $1)",
                "DELETE FROM api_events WHERE mail = $1",
            ];
            stage_calls.into_iter().chain(all_keyed(statements, &mail.id)).collect()
        }
        // The report that a mail is undecidable stays: it has no content, and the next poll would send it again.
        (MailRows::Reports, Some(mail)) => {
            all_keyed(["DELETE FROM reports WHERE mail = $1 AND kind <> 'undecidable'"], &mail.id)
        }
        (MailRows::SentRecord, Some(mail)) => all_keyed(
            [
                "DELETE FROM mails WHERE id = $1",
                "DELETE FROM reports WHERE mail = $1",
                references::DELETE_TERMS_SQL,
            ],
            &mail.id,
        ),
        (MailRows::History, _) => all_keyed(
            [
                "DELETE FROM postings WHERE exchange = $1",
                "DELETE FROM sealed_headers WHERE exchange = $1",
                "DELETE FROM timeline WHERE exchange = $1",
                "DELETE FROM erasures WHERE exchange = $1",
            ],
            exchange,
        )
        .into_iter()
        .chain([keyed("DELETE FROM tasks WHERE name = $1", ExchangeAction::Record.on(exchange).name())])
        .collect(),
        // No index leads from a mail to its copies, so an erasure and a removal each search for them once.
        (MailRows::Copies, _) => Vec::new(),
        (MailRows::Link | MailRows::ReceivedLetter | MailRows::ReceivedEntry, _)
        | (MailRows::Details | MailRows::MailingRow | MailRows::SentRecord, None)
        | (MailRows::Events | MailRows::Reports, None) => Vec::new(),
    }
}

pub(super) fn link_deletions(exchange: &Exchange) -> Vec<Query<'static>> {
    let statements = [
        "DELETE FROM one_time_codes WHERE purpose IN (SELECT link FROM deliveries WHERE exchange = $1)",
        "DELETE FROM one_time_codes WHERE purpose IN (SELECT link || ':factor' FROM deliveries WHERE exchange = $1)",
        "DELETE FROM pickup_logins WHERE link IN (SELECT link FROM deliveries WHERE exchange = $1)",
        "DELETE FROM deliveries WHERE exchange = $1",
    ];
    all_keyed(statements, exchange)
}
