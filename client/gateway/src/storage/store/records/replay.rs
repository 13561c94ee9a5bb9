//! Brings a restored database up to date with the files that have survived.
//!
//! 1. The records update the open mails, since what an act deletes depends on a mail's outcome.
//! 2. The acts are repeated, in their order.
//! 3. The missing identities and mails are added. A removal has deleted or rewritten their records, so it must not be
//!    repeated on them.
//! 4. The acts on single mails are repeated for the mails that have just been added.
//!
//! No step writes or deletes a file, so a wrong one destroys nothing.

use anyhow::Context as _;
use fairpost::{Address, Timestamp};
use serde::Serialize;

use super::acts::{self, Act, MailingRowId};
use super::mails::MailRecord;
use crate::model::custody::MailFile;
use crate::model::{AddressOrDomain, Exchange, MailAction, Outage, domain};
use crate::storage::store::closed_accounts::Tenure;
use crate::storage::store::purge::{Occasion, keyed};
use crate::storage::store::staff_actions::{SUPPORT_ACTOR, StaffAction};
use crate::storage::store::{Store, millis, time};

/// What the surviving files have added to a restored database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Recovery {
    pub rebuilt_mails: u64,
    pub repeated_acts: u64,
    /// Why each of the other acts could not be repeated.
    pub failed_acts: Vec<String>,
    /// Files with a mail's record or a customer's keys, without which mails can't be rebuilt, followed or opened.
    pub damaged_records: Vec<String>,
    pub stale_credentials: Vec<StaleCredential>,
}

/// An API key or a webhook that is gone, or has its earlier secret again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StaleCredential {
    pub owner: String,
    pub id: String,
}

impl Recovery {
    pub fn is_complete(&self) -> bool {
        self.failed_acts.is_empty() && self.damaged_records.is_empty()
    }
}

impl Store {
    /// Applies what the files have recorded at or after `since`. No gateway may be running.
    pub(crate) async fn recover(&self, since: Timestamp) -> anyhow::Result<Recovery> {
        let (store, mut recovery) =
            (Self { files: self.files.frozen(), ..self.clone() }, Recovery::default());
        Box::pin(store.apply_records(since, false)).await?;
        let mut repeated_acts = Vec::new();
        for name in store.undone_acts(since).await? {
            let (file, at) =
                (format!("{}/{name}", acts::DIRECTORY), time(acts::time_of(&name).unwrap_or_default()));
            let Some(act) = store.read_json::<Act>(&file).await? else {
                recovery.failed_acts.push(format!("{at}: the file {file} is damaged"));
                continue;
            };
            match Box::pin(store.repeat(&act, at, since)).await {
                Ok(()) => repeated_acts.push((name, at, act)),
                Err(error) => {
                    recovery.failed_acts.push(format!("{at}: {}: {error:#}", serde_json::to_string(&act)?))
                }
            }
        }
        recovery =
            Recovery { failed_acts: recovery.failed_acts, ..Box::pin(store.rebuild_mails(since)).await? };
        for (name, at, act) in repeated_acts {
            Box::pin(store.repeat_on_rebuilt_mails(&act, at, since)).await?;
            let credentials = &mut recovery.stale_credentials;
            match act {
                Act::IssueSecret { owner, id } => {
                    credentials.retain(|credential| credential.id != id);
                    credentials.push(StaleCredential { owner, id });
                }
                Act::RemoveApiKey { id } | Act::RemoveWebhook { id } => {
                    credentials.retain(|credential| credential.id != id);
                    recovery.repeated_acts += 1;
                }
                Act::RemoveCustomer { users, .. } | Act::CloseAccount { domain: users, .. } => {
                    let names_users = |owner: &str| {
                        [owner, owner.rsplit('@').next().unwrap_or_default()]
                            .iter()
                            .any(|name| name.eq_ignore_ascii_case(&users))
                    };
                    credentials.retain(|credential| !names_users(&credential.owner));
                    recovery.repeated_acts += 1;
                }
                Act::SendDraft { .. } => {}
                _ => recovery.repeated_acts += 1,
            }
            store.database.commit_statement(keyed("INSERT INTO acts (name) VALUES ($1)", name)).await?;
        }
        Ok(recovery)
    }

    /// Adds the identities and the mails that have a record from `since` on. Gateways may be running.
    pub(crate) async fn rebuild_mails(&self, since: Timestamp) -> anyhow::Result<Recovery> {
        let mut damaged_records = self.apply_identity_records(since).await?;
        let mut rebuilt_mails = 0;
        for (exchange, is_applied) in Box::pin(self.apply_records(since, true)).await? {
            let name = MailFile::Record.name(&exchange);
            if is_applied {
                rebuilt_mails += 1;
            } else if self.read_json::<MailRecord>(&name).await?.is_none() {
                damaged_records.push(name);
            }
        }
        Ok(Recovery { rebuilt_mails, damaged_records, ..Recovery::default() })
    }

    /// Repeats an act that was taken at the time `at`.
    async fn repeat(&self, act: &Act, at: Timestamp, since: Timestamp) -> anyhow::Result<()> {
        let database = &self.database;
        match act {
            Act::Hold { exchange } => self.hold_since(exchange, at).await?,
            Act::LiftHold { exchange } => {
                // After an earlier restore, the database can have a later hold.
                let delete = keyed("DELETE FROM holds WHERE exchange = $1 AND placed <= $2", exchange);
                database.execute(delete.bind(millis(at))).await?;
            }
            Act::Erase { .. } | Act::Withdraw { .. } => {
                Box::pin(self.repeat_on_rebuilt_mails(act, at, since)).await?
            }
            Act::WithdrawMailing { mailing, rows } => self.withdraw_rows_again(mailing, rows).await?,
            Act::SendDraft { draft, mailing } => {
                database
                    .execute(keyed("DELETE FROM portal_drafts WHERE id = $1 AND sent = 0", draft))
                    .await?;
                if let Some(mailing) = mailing {
                    self.apply_mailing_record(mailing).await?;
                }
                self.remove_draft_files_by("draft", draft).await?;
            }
            Act::RemoveCustomer { users, from, closed } => {
                let ownership_period = Tenure { from: time(*from), closed: closed.map(time) };
                Box::pin(self.erase_in(&parse_users(users)?, ownership_period)).await?;
            }
            Act::CloseAccount { domain, closed, is_backdated } => {
                if self.ownership_period(domain, 0).await?.from <= time(*closed) {
                    Box::pin(self.close_account_as_of(domain, time(*closed), *is_backdated)).await?;
                }
            }
            Act::ReopenAccount { domain } => database.admit_domain(domain).await?,
            Act::UnlinkAccounts { users } => _ = self.unlink_portal_accounts(&parse_users(users)?).await?,
            Act::EndAllSessions => _ = self.end_all_sessions().await?,
            Act::RemoveApiKey { id } => _ = database.remove_api_key(id).await?,
            Act::RemoveWebhook { id } => _ = database.remove_webhook(id).await?,
            Act::IssueSecret { .. } => {}
            Act::AddOutage { began, ended, reason } => {
                self.add_outage_again((*began, *ended), reason).await?
            }
            Act::CorrectOutage { id, period, outage_reason, reason } => {
                let records = self.outage_records().await?;
                match (records.iter().find(|record| record.id().as_ref() == Some(id)), period) {
                    (Some(record), _) if record.correction.is_some() => {}
                    (Some(_), _) => {
                        let period = period.map(|(began, ended)| (time(began), time(ended)));
                        Box::pin(self.correct_outage(id, period, reason, false)).await?;
                    }
                    // The restore has lost the outage that a gateway had observed.
                    (None, Some(period)) => self.add_outage_again(*period, outage_reason).await?,
                    (None, None) => {}
                }
            }
        }
        Ok(())
    }

    async fn add_outage_again(&self, (began, ended): (i64, i64), reason: &str) -> anyhow::Result<()> {
        let outage = Outage { began: time(began), ended: time(ended), reason: reason.to_owned() };
        if !self.outage_records().await?.iter().any(|record| record.outage == outage) {
            self.declare_outage(&outage).await?;
        }
        Ok(())
    }

    /// The part of an act that a mail's record may be too old to show. It can be repeated.
    async fn repeat_on_rebuilt_mails(
        &self,
        act: &Act,
        at: Timestamp,
        since: Timestamp,
    ) -> anyhow::Result<()> {
        match act {
            Act::Erase { exchange, keeps_reference, row } => {
                Box::pin(self.erase_again(exchange, *keeps_reference, row.as_ref(), at, since)).await?;
            }
            Act::Withdraw { exchanges, is_by_provider, notifies_recipient } => {
                for exchange in exchanges {
                    self.withdraw_again(exchange, *is_by_provider, *notifies_recipient, at).await?;
                }
            }
            Act::WithdrawMailing { mailing, rows } => self.withdraw_rows_again(mailing, rows).await?,
            // A mail's record names the author of its mailing.
            Act::RemoveCustomer { users, .. } => {
                let update =
                    "UPDATE mailings SET author = '' WHERE lower(author) = lower($1) AND created <= $2";
                self.database.execute(keyed(update, users).bind(millis(at))).await?;
            }
            _ => {}
        }
        Ok(())
    }

    async fn erase_again(
        &self,
        exchange: &Exchange,
        keeps_reference: bool,
        row: Option<&MailingRowId>,
        at: Timestamp,
        since: Timestamp,
    ) -> anyhow::Result<()> {
        if let Some(MailingRowId { mailing, number }) = row {
            // Otherwise the row would wait to be sent again.
            self.remove_files_of_row(mailing, *number).await?;
            let delete = keyed("DELETE FROM mailing_rows WHERE mailing = $1 AND number = $2", mailing);
            self.database.execute(delete.bind(i64::from(*number))).await?;
            self.delete_letter_if_unneeded(mailing).await?;
        }
        if self.known_exchanges(std::slice::from_ref(exchange)).await?.is_empty() {
            return Ok(());
        }
        // Only the record has the letter's hashes for its recipient.
        Box::pin(self.apply_record(exchange, since)).await?;
        self.record_erasure(exchange, at, fairpost::now()).await?;
        Box::pin(self.purge(exchange, Occasion::Erasure { keeps_reference })).await?;
        if let Some(mail) = self.mail_by_exchange(exchange).await? {
            self.redact_responses(domain(&mail.sender)).await?;
            self.discard_copies_of(exchange).await?;
        }
        Ok(())
    }

    async fn withdraw_again(
        &self,
        exchange: &Exchange,
        is_by_provider: bool,
        notifies_recipient: bool,
        at: Timestamp,
    ) -> anyhow::Result<()> {
        let Some(mail) = self.mail_by_exchange(exchange).await?.filter(|mail| !mail.stage.is_end()) else {
            return Ok(());
        };
        if is_by_provider {
            let insert = "INSERT INTO timeline (exchange, step, happened, detail) SELECT $1, $2, $3, $4 WHERE NOT EXISTS \
                          (SELECT 1 FROM timeline WHERE exchange = $1 AND step = $2 AND detail = $4)";
            let insert = keyed(insert, exchange).bind(StaffAction::Withdraw.step());
            self.database.execute(insert.bind(millis(at)).bind(SUPPORT_ACTOR)).await?;
        }
        // The sender's reason is content, so the act does not have it.
        if notifies_recipient && mail.options.withdrawal_notice.is_none() {
            self.set_withdrawal_notice(&mail.id, "").await?;
        }
        Ok(self.make_due_now(&MailAction::Withdraw.on(&mail.id)).await?)
    }
}

fn parse_users(users: &str) -> anyhow::Result<AddressOrDomain> {
    Ok(match users.contains('@') {
        true => AddressOrDomain::Address(Address::parse(users).context("the address is invalid")?),
        false => AddressOrDomain::Domain(users.to_owned()),
    })
}
