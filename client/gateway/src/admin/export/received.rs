//! Exports a mail's recipient's side: what his page would give him without a second factor, and no more.

use anyhow::Context as _;
use fairpost::Verdict;

use super::{CERTIFICATE_FILE, Export, Files, PROOF_FILE, create_index, directory_name};
use crate::common::concurrently;
use crate::delivery::answer::{RecipientAgent, documents};
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::delivery::received::enter_unchecked_among;
use crate::model::custody::{MailFile, Reader};
use crate::model::{
    Exchange, ReceivedMail, ReceivedObject, ReceivedStage, Stage, TimelineEventKind, spreadsheet_cell,
};
use crate::storage::files::SpooledBuffer;

pub(super) const DIRECTORY: &str = "received";
const COLUMNS: [&str; 9] =
    ["id", "from", "to", "stage", "submitted", "deadline", "decided", "directory", "files"];

/// A mail as its recipient has it: a customer's entry in his register, or else what the link leads to. `None` if he has
/// neither, or was never invited.
pub(super) async fn recipient_side(
    gateway: &Gateway,
    exchange: &Exchange,
) -> anyhow::Result<Option<ReceivedMail>> {
    let store = &gateway.store;
    enter_unchecked_among(gateway, std::slice::from_ref(exchange)).await?;
    if let Some(entry) = store.received(exchange).await? {
        return Ok(Some(entry));
    }
    let Some(delivery) = store.delivery_by_exchange(exchange).await? else { return Ok(None) };
    let custody = store.mail_files(exchange, Reader::RecipientExport).await?.custody().clone();
    let side = ReceivedMail {
        pickup_verdict: delivery.token.as_ref().and(delivery.verdict).and_then(Verdict::from_code),
        ..ReceivedMail::of_pickup(&delivery, custody.is_guarded())
    };
    let Some(mail) = store.mail_by_exchange(exchange).await? else {
        return Ok(custody
            .has_removed_sender()
            .then_some(ReceivedMail { recorded_stage: ReceivedStage::ACCEPTED, ..side }));
    };
    if !matches!(mail.stage, Stage::Sent | Stage::Accepted | Stage::Refused) {
        let timeline = store.timeline_without_outages(exchange).await?;
        if !timeline.iter().any(|entry| entry.step == TimelineEventKind::Invited) {
            return Ok(None);
        }
    }
    let recorded_stage = match mail.stage.verdict() {
        Some(verdict) => ReceivedStage::Decided(verdict),
        None if mail.undecidable_since().is_some() => ReceivedStage::Unknown,
        None => ReceivedStage::Open,
    };
    Ok(Some(ReceivedMail { protocol: mail.protocol, recorded_stage, decided: mail.decided, ..side }))
}

impl Export<'_> {
    pub(super) async fn add_received(&mut self, mails: &[ReceivedMail]) -> anyhow::Result<()> {
        let (agent, includes_content) = (&RecipientAgent::new(self.gateway), self.includes_content);
        for group in mails.chunks(concurrently::MAX_JOBS) {
            let prepared = evidence::map_with_seal(self.gateway, group, |mail| async move {
                let mut files = Box::pin(files(agent, mail, includes_content)).await;
                // Large letters are read one at a time, since each takes a temporary file of its size.
                let is_postponed = includes_content
                    && agent.gateway.store.is_large_mail(&mail.exchange).await.unwrap_or(true);
                if includes_content && !is_postponed {
                    files.extend(Box::pin(letter(agent, mail)).await);
                }
                (files, is_postponed)
            })
            .await;
            for (mail, (mut files, is_postponed)) in group.iter().zip(prepared) {
                if is_postponed {
                    files.extend(Box::pin(letter(agent, mail)).await);
                }
                self.write_received(mail, files).await?;
            }
        }
        Ok(())
    }

    async fn write_received(&mut self, mail: &ReceivedMail, files: Files) -> anyhow::Result<()> {
        let name = directory_name(mail.created, &mail.exchange);
        let written_files = self.write_files(&format!("{DIRECTORY}/{name}"), &mail.exchange, files).await?;
        let row = [
            mail.exchange.to_string(),
            mail.sender.to_string(),
            mail.recipient.to_string(),
            mail.stage().name().to_owned(),
            mail.created.to_string(),
            mail.expires.to_string(),
            mail.decided.map(|time| time.to_string()).unwrap_or_default(),
            name,
            written_files.join(" "),
        ];
        let index = match &mut self.received_index {
            Some(index) => index,
            slot => slot.insert(create_index(&self.directory.join(DIRECTORY), &COLUMNS)?),
        };
        self.summary.received_mails += 1;
        Ok(index.write_record(row.iter().map(|cell| spreadsheet_cell(cell)))?)
    }
}

async fn letter(agent: &RecipientAgent, mail: &ReceivedMail) -> Files {
    let read = async {
        let files = agent.gateway.store.mail_files(&mail.exchange, Reader::RecipientExport).await?;
        Ok(Box::pin(documents::received_letter(&agent.gateway, &files)).await?.map(Into::into))
    };
    vec![("letter.eml".into(), read.await)]
}

async fn files(agent: &RecipientAgent, mail: &ReceivedMail, includes_content: bool) -> Files {
    let json = serde_json::to_vec(&ReceivedObject::new(mail)).map(|json| Some(json.into()));
    let mut files: Files = vec![("mail.json".into(), json.map_err(Into::into))];
    let stored_files = match agent.gateway.store.mail_files(&mail.exchange, Reader::RecipientExport).await {
        Ok(stored_files) => stored_files,
        Err(error) => return vec![(CERTIFICATE_FILE.into(), Err(error.into()))],
    };
    if stored_files.may_read(MailFile::Evidence) {
        let is_proved = mail.decided.is_some() || mail.pickup_verdict.is_some();
        let require_file = |file: anyhow::Result<Option<SpooledBuffer>>| match file? {
            None if !is_proved => Ok(None),
            file => file.context("the gateway has no proof of the outcome, or not yet").map(Some),
        };
        let certificate =
            Box::pin(documents::received_certificate(agent, &stored_files, mail, includes_content)).await;
        files.push((CERTIFICATE_FILE.into(), require_file(certificate)));
        let proof = documents::received_proof(&agent.gateway, &stored_files).await;
        files.push((
            PROOF_FILE.into(),
            require_file(proof.map(|proof| proof.map(|proof| proof.to_bytes().into()))),
        ));
    }
    files
}
