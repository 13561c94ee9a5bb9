//! Mails and events as the HTTP API and webhooks show them.

use std::collections::BTreeMap;

use fairpost::{Protocol, Timestamp};
use serde::Serialize;
use utoipa::ToSchema;

use super::mail_status::{Cause, MailStatus};
use super::{
    ContentWarning, Mail, MailId, Repetition, SecondFactor, Stage, TimelineEntry, TimelineEventKind,
};

/// A certified mail: one recipient, one verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Mail)]
pub(crate) struct MailObject {
    /// Its id.
    #[schema(example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")]
    id: String,
    /// The mail's stage. All but `sealed` and `sent` are final: a mail reaches exactly one of those.
    #[schema(example = "accepted")]
    stage: &'static str,
    /// The stage as the portal shows it. In place of `sealed` or `sent`, it can be `held` (by a stopped mailing),
    /// `withdrawing` or `undecidable`. Only `GET /v1/mails/{id}` has it. Later versions may add states.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, example = "accepted")]
    state: Option<&'static str>,
    /// Why the mail is in that state, unless you or the recipient chose it. For a failed invitation: `address`,
    /// `mailbox_full`, `filter`, `size` or `provider`. Otherwise `link_disabled`, `provider_withdrew`, `undecidable`,
    /// `mailing_stopped`, `mailing_withdrawn`, `mailing_restored`, `never_invited` or `invitation_unconfirmed`.
    /// Only `GET /v1/mails/{id}` has it. Later versions may add causes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, example = "mailbox_full")]
    cause: Option<&'static str>,
    /// The sender.
    #[schema(format = Email, example = "anna@example.org")]
    from: String,
    /// The recipient.
    #[schema(format = Email, example = "ben@example.net")]
    to: String,
    /// The subject.
    #[schema(example = "Notice of termination")]
    subject: String,
    /// The Message-ID of the sender's own mail; null if it has none. Notifications refer to it.
    #[schema(required, example = "<5f0c6f3e@example.org>")]
    message_id: Option<String>,
    /// When it was sealed.
    #[schema(format = DateTime, example = "2026-03-02T09:30:00Z")]
    created: String,
    /// Until when it can be accepted.
    #[schema(format = DateTime, example = "2026-03-05T09:30:00Z")]
    expires: String,
    /// When its final stage was recorded; null until then.
    #[schema(required, format = DateTime, example = "2026-03-02T11:02:41Z")]
    decided: Option<String>,
    /// Only present if the cluster can no longer decide the mail, so that you must send it again. Its stage stays, and
    /// changes only if a proof is restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, example = "2026-03-04T08:15:00Z")]
    undecidable_since: Option<String>,
    /// Why it could not be delivered, in the words of a mail server; null if there was no failure.
    #[schema(required, example = "552 5.2.2 mailbox full")]
    detail: Option<String>,
    /// `CMP2`: only the two parties' keys open it. `CMP1`: the recipient had no card (public key), and the
    /// mail needs neither a second factor nor a confirmation.
    #[schema(example = "CMP2")]
    protocol: String,
    /// The id of the exchange that the cluster decides on, as it appears in the proof and the delivery certificate.
    #[schema(example = "9f2b7c0d5e8a41f6b3c2d1e0f9a8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d3e2f1a0")]
    exchange: String,
    /// By when the signed mail existed, according to its proof of posting; null until then.
    #[schema(required, format = DateTime, example = "2026-03-02T09:30:01Z")]
    posted: Option<String>,
    /// When reminders are due, unless the mail has a verdict by then.
    #[schema(example = json!(["2026-03-04T09:30:00Z"]))]
    reminders: Vec<String>,
    /// The second factor: `passphrase`, `sms` or `oidc`; null if the mailbox is enough.
    #[schema(required, example = "sms")]
    factor: Option<&'static str>,
    /// The second provider that has to confirm the recipient's answer; null if there is none.
    #[schema(required, example = "second-post")]
    confirmer: Option<String>,
    /// Where replies go; null: to the sender.
    #[schema(required, format = Email, example = "claims@example.org")]
    reply_to: Option<String>,
    /// Who gets a copy of the outcome.
    #[schema(example = json!(["counsel@example.com"]))]
    copy_to: Vec<String>,
    /// Your own reference; null if it has none.
    #[schema(required, example = "claim-1027")]
    reference: Option<String>,
    /// Your own keys and values.
    #[schema(example = json!({"customer": "4711"}))]
    metadata: BTreeMap<String, String>,
    /// Whether only its evidence is kept. Then subject, Message-ID and metadata are empty, and so is the reference
    /// unless your provider keeps references.
    #[schema(example = false)]
    archived: bool,
    /// Content that the evidence does not cover: `linked_file` (the mail links to a file in a cloud service) or
    /// `encrypted_content` (it was encrypted or rights-protected before it was submitted). Or a likely mistake:
    /// `empty_attachment`, `invalid_pdf`, or `missing_picture` (the HTML has a `cid:` URL that no part matches). The
    /// response to a repeated mail may add `options_ignored`, or `options_not_compared` if the first one is from before
    /// version 0.5.0. Later versions may add warnings.
    #[schema(value_type = Vec<String>, example = json!(["linked_file"]))]
    warnings: Vec<Warning>,
    /// With the warning `empty_attachment`: the names of the files of 0 bytes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(example = json!(["notice.pdf"]))]
    empty_attachments: Vec<String>,
    /// With the warning `invalid_pdf`: the names of the files that are PDFs by name or type, but lack a PDF's header.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(example = json!(["notice.pdf"]))]
    invalid_pdfs: Vec<String>,
    /// With the warning `options_ignored`: the options in which this request differs from the one that sent the mail.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(example = json!(["days"]))]
    ignored_options: Vec<String>,
    /// What happened on the mail's way, the oldest entry first. Only `GET /v1/mails/{id}` has it, unless it is empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    timeline: Vec<TimelineObject>,
    /// The passphrase, if the gateway generated it. Only `GET /v1/mails/{id}` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "k3zp-qx7m-a2fd")]
    generated_passphrase: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Warning {
    EmptyAttachment,
    InvalidPdf,
    MissingPicture,
    OptionsIgnored,
    OptionsNotCompared,
    #[serde(untagged)]
    Content(ContentWarning),
}

impl MailObject {
    /// Like `new`, as the response to a submission.
    pub(crate) fn for_submission(mail: &Mail, repetition: Option<Repetition>) -> Self {
        let mut object = Self::new(mail);
        match repetition {
            Some(Repetition::Differs(options)) => {
                object.warnings.push(Warning::OptionsIgnored);
                object.ignored_options = options;
            }
            Some(Repetition::NotCompared) => object.warnings.push(Warning::OptionsNotCompared),
            Some(Repetition::Exact) | None => {}
        }
        object
    }

    /// Like `new`, with the fields that lists and events omit.
    pub(crate) fn detailed(mail: &Mail, status: MailStatus, timeline: &[TimelineEntry]) -> Self {
        let generated_passphrase = match &mail.options.factor {
            Some(SecondFactor::Passphrase { passphrase, is_generated: true }) => Some(passphrase.clone()),
            _ => None,
        };
        Self {
            state: Some(status.state.name()),
            cause: status.cause.map(Cause::name),
            timeline: timeline.iter().map(TimelineObject::new).collect(),
            generated_passphrase,
            ..Self::new(mail)
        }
    }

    /// Without what reveals the letter, or helps to open it.
    pub(crate) fn without_content(self) -> Self {
        Self {
            subject: String::new(),
            empty_attachments: Vec::new(),
            invalid_pdfs: Vec::new(),
            generated_passphrase: None,
            ..self
        }
    }

    /// Describes the mail's current state.
    pub(crate) fn new(mail: &Mail) -> Self {
        let non_empty = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let empty_attachments = mail.options.empty_attachments();
        let warnings = mail.options.warnings.iter().copied().map(Warning::Content);
        let mistakes = [
            empty_attachments.first().map(|_| Warning::EmptyAttachment),
            mail.options.invalid_pdfs.first().map(|_| Warning::InvalidPdf),
            mail.options.has_missing_picture.then_some(Warning::MissingPicture),
        ];
        Self {
            id: mail.id.to_string(),
            stage: mail.stage.name(),
            state: None,
            cause: None,
            from: mail.sender.to_string(),
            to: mail.recipient.to_string(),
            subject: mail.subject.clone(),
            message_id: non_empty(&mail.message_id),
            created: mail.created.to_string(),
            expires: mail.expires.to_string(),
            decided: mail.decided.as_ref().map(Timestamp::to_string),
            undecidable_since: mail.undecidable_since().as_ref().map(Timestamp::to_string),
            detail: mail.bounce.clone(),
            protocol: match mail.protocol {
                Protocol::Cmp1 => "CMP1".to_owned(),
                Protocol::Cmp2 => "CMP2".to_owned(),
            },
            exchange: mail.exchange.to_string(),
            posted: mail.posted.as_ref().map(Timestamp::to_string),
            reminders: mail
                .options
                .reminders
                .iter()
                .map(|delay| mail.created.plus(delay.span()).to_string())
                .collect(),
            factor: mail.options.factor.as_ref().map(SecondFactor::name),
            confirmer: mail.options.confirmer.clone(),
            reply_to: mail.options.reply_to.clone(),
            copy_to: mail.copy_to().to_vec(),
            reference: mail.options.reference.clone(),
            metadata: mail.options.metadata.clone(),
            archived: mail.is_archived,
            warnings: warnings.chain(mistakes.into_iter().flatten()).collect(),
            empty_attachments,
            invalid_pdfs: mail.options.invalid_pdfs.clone(),
            ignored_options: Vec::new(),
            timeline: Vec::new(),
            generated_passphrase: None,
        }
    }
}

/// Something that happened on a mail's way, as the provider states it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = TimelineEntry)]
pub(crate) struct TimelineObject {
    /// What happened, such as `server_accepted`, `delayed` or `code_failed`. Later versions may add types.
    #[serde(rename = "type")]
    #[schema(example = "server_accepted")]
    kind: &'static str,
    /// When it happened.
    #[schema(format = DateTime, example = "2026-03-02T09:30:02Z")]
    timestamp: String,
    /// Whether the sender may have to act.
    #[schema(example = false)]
    problem: bool,
    /// The mail server that accepted the invitation; null except for `server_accepted` and `relayed`.
    #[schema(required, example = "mx.example.net")]
    host: Option<String>,
    /// The server's reply, or the reason; null if there is none.
    #[schema(required, example = "250 2.6.0 Queued as 7731")]
    detail: Option<String>,
}

impl TimelineObject {
    fn new(entry: &TimelineEntry) -> Self {
        let has_host = matches!(entry.step, TimelineEventKind::ServerAccepted | TimelineEventKind::Relayed);
        let (host, reply) = entry.detail.split_once(": ").filter(|_| has_host).unzip();
        Self {
            kind: entry.step.name(),
            timestamp: entry.at.to_string(),
            problem: entry.step.is_problem(),
            host: host.map(str::to_owned),
            detail: reply.or(entry.public_detail()).map(str::to_owned),
        }
    }
}

/// What an event is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EventTopic {
    Stage(Stage),
    /// The report with this id.
    Report(String),
}

impl EventTopic {
    /// Its name in the database, and the end of the event's id.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Stage(stage) => stage.name().to_owned(),
            Self::Report(id) => format!("report_{id}"),
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        let report = name.strip_prefix("report_").map(|id| Self::Report(id.to_owned()));
        report.or_else(|| Stage::from_name(name).map(Self::Stage))
    }

    /// The event's type.
    pub(crate) fn kind(&self) -> String {
        match self {
            Self::Stage(stage) => format!("mail.{}", stage.name()),
            Self::Report(_) => Event::REPORT.to_owned(),
        }
    }

    pub(crate) fn event_id(&self, mail: &MailId) -> String {
        format!("evt_{mail}_{}", self.name())
    }
}

impl From<Stage> for EventTopic {
    fn from(stage: Stage) -> Self {
        Self::Stage(stage)
    }
}

/// A change of a mail's stage, or a report about its delivery.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct Event {
    /// The event's id, also in the header `webhook-id`. A retry has the same id.
    #[schema(example = "evt_5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f_accepted")]
    id: String,
    /// The event type. Later versions may add types, which only callers get who ask for them by name.
    #[serde(rename = "type")]
    #[schema(example = "mail.accepted")]
    kind: String,
    /// When the event happened.
    #[schema(format = DateTime, example = "2026-03-02T11:02:41Z")]
    timestamp: String,
    /// The state of the mail at that time.
    data: MailObject,
    /// What was reported. Only `mail.report` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    report: Option<TimelineObject>,
}

impl Event {
    pub(crate) const REPORT: &str = "mail.report";

    /// All kinds of events.
    pub(crate) fn kinds() -> Vec<String> {
        let stages = Stage::ALL.into_iter().filter(|stage| *stage != Stage::Sealed);
        stages.map(|stage| EventTopic::Stage(stage).kind()).chain([Self::REPORT.to_owned()]).collect()
    }

    pub(crate) fn of_report(mail: &Mail, topic: &EventTopic, entry: &TimelineEntry) -> Self {
        let stage =
            if mail.decided.is_some_and(|decided| entry.at < decided) { Stage::Sent } else { mail.stage };
        Self {
            id: topic.event_id(&mail.id),
            kind: topic.kind(),
            timestamp: entry.at.to_string(),
            report: Some(TimelineObject::new(entry)),
            ..Self::new(mail, stage, entry.at)
        }
    }

    /// `recorded_at` is when the event was first recorded. It is the event's time unless a final stage has its own.
    pub(crate) fn new(mail: &Mail, stage: Stage, recorded_at: Timestamp) -> Self {
        let mut mail_at_event = mail.clone();
        if !stage.is_end() {
            (mail_at_event.decided, mail_at_event.bounce) = (None, None);
        }
        mail_at_event.stage = stage;
        mail_at_event.undecidable = mail_at_event.undecidable.filter(|since| *since <= recorded_at);
        Self {
            id: EventTopic::Stage(stage).event_id(&mail.id),
            kind: EventTopic::Stage(stage).kind(),
            report: None,
            timestamp: mail_at_event.decided.unwrap_or(recorded_at).to_string(),
            data: MailObject::new(&mail_at_event),
        }
    }
}
