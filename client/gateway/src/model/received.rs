//! A mail to a customer, as that customer's register has it, and as the HTTP API shows it.

use fairpost::{Address, Protocol, Timestamp, Verdict};
use fairpost_mime::mime::FileList;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Exchange, domain, reference};

/// The detail of the timeline's entry `Authenticated` if a program has answered.
pub(crate) const PROGRAM_LOGIN: &str = "program";

/// The state of a received mail. All but the first are final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReceivedStage {
    Open,
    Decided(Verdict),
    /// It can no longer be answered, and this gateway can't learn its outcome.
    Unknown,
}

impl ReceivedStage {
    pub(crate) const ALL: [Self; 6] = [
        Self::Open,
        Self::Decided(Verdict::Released),
        Self::Decided(Verdict::Refused),
        Self::Decided(Verdict::Expired),
        Self::Decided(Verdict::Withdrawn),
        Self::Unknown,
    ];
    pub(crate) const ACCEPTED: Self = Self::Decided(Verdict::Released);

    /// Its name in the database and in JSON.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Decided(Verdict::Released) => "accepted",
            Self::Decided(Verdict::Refused) => "refused",
            Self::Decided(Verdict::Expired) => "expired",
            Self::Decided(Verdict::Withdrawn) => "withdrawn",
            Self::Unknown => "unknown",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|stage| stage.name() == name)
    }

    pub(crate) const fn verdict(self) -> Option<Verdict> {
        match self {
            Self::Decided(verdict) => Some(verdict),
            Self::Open | Self::Unknown => None,
        }
    }
}

/// What ties the files that a recipient has saved to his evidence, once the letter is deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LetterHashes {
    pub(crate) letter_sha256: [u8; 32],
    /// Without their names.
    pub(crate) attachments: FileList,
}

/// An entry in a customer's register. It outlives the link and the content, and the sender's side of the mail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReceivedMail {
    pub(crate) exchange: Exchange,
    pub(crate) cluster: String,
    pub(crate) sender: Address,
    pub(crate) recipient: Address,
    /// The language of its certificate.
    pub(crate) language: String,
    pub(crate) protocol: Protocol,
    pub(crate) created: Timestamp,
    pub(crate) expires: Timestamp,
    /// Whether it needs a second factor, a confirmation, or a key that this gateway lacks.
    pub(crate) is_guarded: bool,
    /// It changes once the evidence is stored.
    pub(crate) recorded_stage: ReceivedStage,
    pub(crate) decided: Option<Timestamp>,
    /// The verdict that the pickup record has with its token, for as long as the content is kept.
    pub(crate) pickup_verdict: Option<Verdict>,
}

impl ReceivedMail {
    /// A new entry, for a mail with these terms.
    pub(crate) fn of_pickup(delivery: &super::MailForPickup, is_guarded: bool) -> Self {
        Self {
            exchange: delivery.exchange.clone(),
            cluster: delivery.cluster.clone(),
            sender: delivery.sender.clone(),
            recipient: delivery.recipient.clone(),
            language: delivery.language.clone(),
            protocol: delivery.protocol,
            created: delivery.created,
            expires: delivery.expires,
            is_guarded,
            recorded_stage: ReceivedStage::Open,
            decided: None,
            pickup_verdict: None,
        }
    }

    pub(crate) fn stage(&self) -> ReceivedStage {
        self.pickup_verdict.map_or(self.recorded_stage, ReceivedStage::Decided)
    }

    /// Whether the recipient's own organisation has sent it, which could otherwise make its own receipts.
    pub(crate) fn is_from_own_customer(&self) -> bool {
        let [from, to] = [&self.sender, &self.recipient]
            .map(|address| format!(".{}", domain(address).to_ascii_lowercase()));
        from.ends_with(&to) || to.ends_with(&from)
    }

    /// Whether no program may answer it.
    pub(crate) fn needs_recipient(&self) -> bool {
        self.is_guarded || self.is_from_own_customer()
    }

    /// Whether the API offers the letter. [`Custody`](super::custody::Custody) decides whether it is given.
    pub(crate) fn has_letter(&self) -> bool {
        !self.is_guarded && self.pickup_verdict == Some(Verdict::Released)
    }
}

/// What a webhook is told about a received mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReceivedTopic {
    Arrived,
    Ended,
}

impl ReceivedTopic {
    pub(crate) const ALL: [Self; 2] = [Self::Arrived, Self::Ended];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Arrived => "arrived",
            Self::Ended => "ended",
        }
    }

    /// The event's type.
    pub(crate) fn kind(self) -> String {
        format!("received.{}", self.name())
    }

    pub(crate) fn kinds() -> Vec<String> {
        Self::ALL.map(Self::kind).into()
    }

    pub(crate) fn event_id(self, exchange: &Exchange) -> String {
        format!("evt_{exchange}_{}", self.name())
    }
}

/// A certified mail to one of your addresses. It says nothing about the letter.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = ReceivedMail)]
pub(crate) struct ReceivedObject {
    /// Its id, which is that of the exchange in its certificate.
    #[schema(example = "9f2b7c0d5e8a41f6b3c2d1e0f9a8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d3e2f1a0")]
    id: String,
    /// The number by which the invitation and the recipient's page name it.
    #[schema(example = "9f2b7c0d5e8a41f6")]
    number: String,
    /// `open`, or a final stage: `accepted`, `refused`, `expired`, `withdrawn`, or `unknown` if the mail can no longer
    /// be answered and the gateway cannot learn its outcome.
    #[schema(example = "open")]
    stage: &'static str,
    /// The sender, whose signature is verified.
    #[schema(format = Email, example = "ben@example.net")]
    from: String,
    /// The recipient.
    #[schema(format = Email, example = "anna@example.org")]
    to: String,
    /// When it was sealed.
    #[schema(format = DateTime, example = "2026-03-02T09:30:00Z")]
    created: String,
    /// Until when it can be accepted.
    #[schema(format = DateTime, example = "2026-03-05T09:30:00Z")]
    expires: String,
    /// When the cluster recorded the outcome. It is null until the gateway has the proof, usually a few seconds after
    /// your answer.
    #[schema(required, format = DateTime, example = "2026-03-02T11:02:41Z")]
    decided: Option<String>,
    /// Whether only the recipient can answer, with the invitation in the mailbox. That is so if the mail needs a second
    /// factor, a confirmation or the recipient's own key, or comes from your own domain, a subdomain or a parent
    /// domain.
    #[schema(example = false)]
    needs_recipient: bool,
    /// Whether you can fetch the letter: it is accepted, still kept, and needs no second factor or confirmation.
    #[schema(example = false)]
    has_letter: bool,
}

impl ReceivedObject {
    pub(crate) fn new(mail: &ReceivedMail) -> Self {
        Self {
            id: mail.exchange.to_string(),
            number: reference::mail_number(&mail.exchange).to_owned(),
            stage: mail.stage().name(),
            from: mail.sender.to_string(),
            to: mail.recipient.to_string(),
            created: mail.created.to_string(),
            expires: mail.expires.to_string(),
            decided: mail.decided.as_ref().map(Timestamp::to_string),
            needs_recipient: mail.needs_recipient(),
            has_letter: mail.has_letter(),
        }
    }
}

/// The arrival or the end of a received mail.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct ReceivedEvent {
    /// The event's id, also in the header `webhook-id`. A retry has the same id.
    #[schema(example = "evt_9f2b7c0d5e8a41f6b3c2d1e0f9a8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d3e2f1a0_arrived")]
    id: String,
    /// `received.arrived` or `received.ended`.
    #[serde(rename = "type")]
    #[schema(example = "received.arrived")]
    kind: String,
    /// When the event was first sent.
    #[schema(format = DateTime, example = "2026-03-02T09:30:02Z")]
    timestamp: String,
    /// The current state of the mail.
    data: ReceivedObject,
}

impl ReceivedEvent {
    pub(crate) fn new(mail: &ReceivedMail, topic: ReceivedTopic, at: Timestamp) -> Self {
        Self {
            id: topic.event_id(&mail.exchange),
            kind: topic.kind(),
            timestamp: at.to_string(),
            data: ReceivedObject::new(mail),
        }
    }
}
