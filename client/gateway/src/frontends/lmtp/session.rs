//! One connection from Postfix: LMTP (RFC 2033), with pipelining, SIZE, 8BITMIME, enhanced status codes, and Postfix's
//! XFORWARD.
//!
//! # Guarantees
//!
//! - A large mail is streamed to disk.
//! - A line, a mail, a number of recipients or of errors past its limit is refused with an explanation, and the next
//!   mail is accepted as usual.
//! - Nothing but a line with one dot, between two CR LF, ends a mail: this prevents SMTP smuggling.

use std::borrow::Cow;
use std::io::{self, Write as _};
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use smtp_proto::request::receiver::DataReceiver;
use smtp_proto::{Error as Fault, MAIL_SMTPUTF8, MailFrom, Request};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::reply::Reply;
use super::{Settings, bounce, connector, inbound, submission};
use crate::common::metrics;
use crate::delivery::certify_mail::SubmissionRejection;
use crate::delivery::gateway::Gateway;
use crate::storage::files::SpooledBuffer;

/// The longest command, in bytes: all extensions together allow about 2000.
const MAX_LINE: usize = 4096;
/// How many bytes are read at a time.
const CHUNK: usize = 64 << 10;
/// The connection is closed after this many invalid commands.
const MAX_FAULTS: u32 = 20;
/// A bounce may return the sealed mail, which is longer than what was sealed, and is no mail that is certified.
const BOUNCE_BYTES: u64 = 100_000_000;

/// Which of the LMTP ports a connection came in on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ListenerKind {
    /// Mails by customers, and bounces.
    Submission,
    /// Mails for customers.
    Inbound,
    /// Mails from customers' hosted mail services.
    Connector,
}

/// A mail's LMTP envelope.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Envelope {
    /// Empty for the null sender.
    pub(super) from: String,
    pub(super) to: Vec<String>,
    /// Whether its addresses or header contain non-ASCII characters (RFC 6531).
    pub(super) is_utf8: bool,
}

/// Why a connection ends.
enum End {
    Idle,
    Stopping,
    Faults,
    Gone(io::Error),
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Gone(error)
    }
}

pub(super) struct Session<S> {
    gateway: Arc<Gateway>,
    door: ListenerKind,
    settings: Settings,
    stream: S,
    stopping: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// What was read, and not looked at yet.
    input: Vec<u8>,
    /// What is still to be sent: answers to commands that came together go together.
    output: Vec<u8>,
    envelope: Option<Envelope>,
    /// By what name Postfix has the mail in its queue.
    queue: String,
    faults: u32,
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Session<S> {
    pub(super) fn new(gateway: Arc<Gateway>, door: ListenerKind, settings: Settings, stream: S) -> Self {
        let stopping = Box::pin(gateway.stopping());
        Self {
            gateway,
            door,
            settings,
            stream,
            stopping,
            input: Vec::new(),
            output: Vec::new(),
            envelope: None,
            queue: String::new(),
            faults: 0,
        }
    }

    /// Runs the session until either side ends it.
    pub(super) async fn run(mut self) -> io::Result<()> {
        let greeting = format!("{} LMTP Fairpost", self.gateway.config.domain);
        self.say(&Reply::new(220, "", greeting));
        let farewell = match self.talk().await {
            Ok(()) => Reply::new(221, "2.0.0", "bye"),
            Err(End::Idle) => Reply::new(
                421,
                "4.4.2",
                format!("timeout: no input for {} seconds", self.settings.idle_seconds),
            ),
            Err(End::Stopping) => Reply::new(421, "4.3.2", "the gateway is shutting down: try again"),
            Err(End::Faults) => Reply::new(421, "4.7.0", "too many invalid commands"),
            Err(End::Gone(error)) => return Err(error),
        };
        self.say(&farewell);
        self.flush().await?;
        self.stream.shutdown().await
    }

    async fn talk(&mut self) -> Result<(), End> {
        loop {
            let Some(line) = self.line().await? else {
                self.fault(
                    500,
                    "5.5.2",
                    format!("line too long: a command may have at most {MAX_LINE} bytes"),
                )?;
                continue;
            };
            self.gateway = self.gateway.current();
            match Request::parse(&mut line.iter()) {
                Ok(Request::Quit) => return Ok(()),
                Ok(Request::Data) => self.data().await?,
                Ok(request) => self.command(request).await?,
                Err(Fault::UnknownCommand) if is_xforward(&line) => self.forwarded(&line),
                Err(Fault::UnknownCommand) => self.fault(500, "5.5.1", "unknown command")?,
                // A bounce would return the connector's secret.
                Err(Fault::InvalidRecipientAddress) if self.door == ListenerKind::Connector => {
                    let line = String::from_utf8_lossy(&line);
                    let added = self.add(line.split_once(':').unwrap_or_default().1.trim()).await;
                    self.say(&added.err().unwrap_or_else(|| Reply::new(250, "2.1.5", "ok")));
                }
                Err(Fault::InvalidRecipientAddress) => {
                    let text =
                        "certified mail requires a recipient address in ASCII, such as ben@example.org";
                    self.conclude(&Reply::new(553, "5.1.3", text));
                }
                Err(error) => self.fault(501, "5.5.4", error.to_string())?,
            }
        }
    }

    async fn command(&mut self, request: Request<Cow<'_, str>>) -> Result<(), End> {
        match request {
            Request::Lhlo { .. } => {
                self.envelope = None;
                let utf8 = if self.door == ListenerKind::Inbound { "250-SMTPUTF8\r\n" } else { "" };
                let features = format!(
                    "250-{}\r\n250-PIPELINING\r\n250-8BITMIME\r\n250-ENHANCEDSTATUSCODES\r\n250-SIZE\r\n{utf8}\
                     250 XFORWARD NAME ADDR PORT PROTO HELO IDENT SOURCE\r\n",
                    self.gateway.config.domain
                );
                self.output.extend(features.as_bytes());
            }
            Request::Ehlo { .. } | Request::Helo { .. } => {
                let text = "this port speaks LMTP: the transport in Postfix's master.cf must end with lmtp, not smtp";
                self.fault(500, "5.5.1", text)?;
            }
            Request::Mail { from } => match self.begin(&from) {
                Ok(answer) | Err(answer) => self.say(&answer),
            },
            Request::Rcpt { to } => match self.add(&to.address).await {
                Ok(()) => self.say(&Reply::new(250, "2.1.5", "ok")),
                Err(answer) => self.conclude(&answer),
            },
            Request::Rset => {
                self.envelope = None;
                self.say(&Reply::new(250, "2.0.0", "ok"));
            }
            Request::Noop { .. } => self.say(&Reply::new(250, "2.0.0", "ok")),
            Request::Vrfy { .. } => {
                self.say(&Reply::new(252, "2.1.5", "cannot verify the address, but will accept the mail"))
            }
            other => self.fault(502, "5.5.1", format!("{} is not supported", other.name()))?,
        }
        Ok(())
    }

    fn begin(&mut self, from: &MailFrom<Cow<'_, str>>) -> Result<Reply, Reply> {
        if self.envelope.is_some() {
            return Err(Reply::new(503, "5.5.1", "nested MAIL command"));
        }
        let limit = self.limit(&from.address);
        if from.size as u64 > limit {
            let answer = too_large(from.size as u64, limit);
            metrics::submission_answered(answer.code);
            return Err(answer);
        }
        let is_utf8 = from.flags & MAIL_SMTPUTF8 != 0;
        self.envelope = Some(Envelope { from: from.address.to_string(), to: Vec::new(), is_utf8 });
        Ok(Reply::new(250, "2.1.0", "ok"))
    }

    /// The longest mail from this sender, with some room for what Postfix has put on it.
    fn limit(&self, from: &str) -> u64 {
        const ROOM: u64 = 64 << 10;
        match self.door {
            ListenerKind::Submission if from.is_empty() => BOUNCE_BYTES,
            ListenerKind::Submission => self.settings.max_bytes.saturating_add(ROOM),
            // The size is checked later, where a refusal causes no bounce.
            ListenerKind::Connector => self.settings.max_bytes.saturating_add(BOUNCE_BYTES),
            ListenerKind::Inbound => self.settings.inbound_max_bytes,
        }
    }

    async fn add(&mut self, to: &str) -> Result<(), Reply> {
        let Some(envelope) = &mut self.envelope else {
            return Err(Reply::new(503, "5.5.1", "send MAIL FROM first"));
        };
        if envelope.to.len() >= self.settings.recipients {
            let text = format!(
                "too many recipients, the limit is {}: send the others again",
                self.settings.recipients
            );
            return Err(Reply::new(452, "4.5.3", text));
        }
        if self.door == ListenerKind::Submission {
            if bounce::is_for_gateway(&self.gateway.config, to) {
                bounce::check(&self.gateway.config, &envelope.from, to)?;
            } else if !Box::pin(bounce::is_former_path(&self.gateway, to)).await? {
                submission::check_envelope(&self.gateway.config, &envelope.from, to)?;
            }
        }
        envelope.to.push(to.to_owned());
        Ok(())
    }

    /// Receives a mail, and replies for each of its recipients.
    async fn data(&mut self) -> Result<(), End> {
        let Some(envelope) = self.envelope.take().filter(|envelope| !envelope.to.is_empty()) else {
            // Postfix sends the command before it has heard that all recipients were refused.
            self.say(&Reply::new(503, "5.5.1", "no valid recipients"));
            return Ok(());
        };
        self.say(&Reply::new(354, "", "end data with <CR><LF>.<CR><LF>"));
        let limit = self.limit(&envelope.from);
        let mut mail = match self.receive(limit).await? {
            Ok(mail) => mail,
            Err(answer) => {
                envelope.to.iter().for_each(|_| self.conclude(&answer));
                return Ok(());
            }
        };
        for (index, to) in envelope.to.iter().enumerate() {
            // The last one gets the mail itself.
            let copy = if index + 1 < envelope.to.len() { mail.copy() } else { Ok(mem::take(&mut mail)) };
            let answer = match copy {
                Ok(copy) => Box::pin(take(&self.gateway, self.door, &envelope, to, copy)).await,
                Err(error) => no_room(&error),
            };
            tracing::info!(
                queue = self.queue,
                code = answer.code,
                status = answer.status,
                answer = answer.text,
                "sent the LMTP reply for a submitted mail"
            );
            self.conclude(&answer);
            // The next one may take a while, and this one is decided.
            self.flush().await?;
        }
        Ok(())
    }

    /// Reads a mail to its end, even if it is too large or can't be spooled. Otherwise Postfix would see a broken
    /// connection instead of the reply, and retry.
    async fn receive(&mut self, limit: u64) -> Result<Result<SpooledBuffer, Reply>, End> {
        let (mut receiver, mut text) = (DataReceiver::new(), Vec::new());
        // The end may be the first line: then the line end before it is the command's.
        receiver.ingest(&mut b"\r\n".iter(), &mut text);
        text.clear();
        let (mut content, mut length) = (Ok(SpooledBuffer::new()), 0_u64);
        loop {
            let mut bytes = self.input.iter();
            let is_over = receiver.ingest(&mut bytes, &mut text);
            let rest = bytes.len();
            self.input.drain(..self.input.len() - rest);
            // The last byte may be the CR after the dot, which the receiver then takes back.
            let ready = if is_over { text.len() } else { text.len().saturating_sub(1) };
            length += ready as u64;
            if length <= limit
                && let Ok(open) = &mut content
                && let Err(error) = open.write_all(text.get(..ready).unwrap_or_default())
            {
                content = Err(error);
            }
            text.drain(..ready);
            if is_over {
                break;
            }
            self.fill().await?;
        }
        if length > limit {
            return Ok(Err(too_large(length, limit)));
        }
        Ok(content.map_err(|error| no_room(&error)))
    }

    /// The next command with its line end; none if it was too long.
    async fn line(&mut self) -> Result<Option<Vec<u8>>, End> {
        let mut is_long = false;
        loop {
            if let Some(end) = self.input.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.input.drain(..=end).collect();
                return Ok((!is_long && line.len() <= MAX_LINE).then_some(line));
            }
            if self.input.len() > MAX_LINE {
                is_long = true;
                self.input.clear();
            }
            self.fill().await?;
        }
    }

    /// Sends what is to be said, and waits for more.
    async fn fill(&mut self) -> Result<(), End> {
        self.flush().await?;
        self.input.reserve(CHUNK);
        let idle = Duration::from_secs(self.settings.idle_seconds);
        tokio::select! {
            read = tokio::time::timeout(idle, self.stream.read_buf(&mut self.input)) => match read {
                Err(_) => Err(End::Idle),
                Ok(Ok(0)) => Err(End::Gone(io::ErrorKind::UnexpectedEof.into())),
                Ok(read) => Ok(read.map(|_| ())?),
            },
            () = &mut self.stopping => Err(End::Stopping),
        }
    }

    async fn flush(&mut self) -> io::Result<()> {
        let idle = Duration::from_secs(self.settings.idle_seconds);
        tokio::time::timeout(idle, self.stream.write_all(&self.output)).await??;
        self.output.clear();
        self.stream.flush().await
    }

    fn say(&mut self, answer: &Reply) {
        self.output.extend(answer.to_bytes());
    }

    /// Says what became of a mail for one recipient.
    fn conclude(&mut self, answer: &Reply) {
        metrics::submission_answered(answer.code);
        self.say(answer);
    }

    fn fault(&mut self, code: u16, status: &str, text: impl Into<String>) -> Result<(), End> {
        self.say(&Reply::new(code, status, text));
        self.faults += 1;
        if self.faults < MAX_FAULTS { Ok(()) } else { Err(End::Faults) }
    }

    /// Keeps by what name Postfix has the mail, for the log. Postfix says it before each mail that it has another name
    /// for.
    fn forwarded(&mut self, line: &[u8]) {
        let line = String::from_utf8_lossy(line);
        let queue = line.split_ascii_whitespace().find_map(|word| word.strip_prefix("IDENT="));
        if let Some(queue) = queue {
            self.queue = queue.chars().take(64).collect();
        }
        self.say(&Reply::new(250, "2.0.0", "ok"));
    }
}

async fn take(
    gateway: &Gateway,
    door: ListenerKind,
    envelope: &Envelope,
    to: &str,
    mail: SpooledBuffer,
) -> Reply {
    match door {
        ListenerKind::Connector => connector::take(gateway, &envelope.from, to, mail).await,
        ListenerKind::Inbound => inbound::take(gateway, envelope, to, mail).await,
        ListenerKind::Submission => match Box::pin(bounce::is_former_path(gateway, to)).await {
            Ok(false) if !bounce::is_for_gateway(&gateway.config, to) => {
                submission::take(gateway, &envelope.from, to, mail).await
            }
            Ok(_) => bounce::take(gateway, to, mail).await,
            Err(deferral) => deferral,
        },
    }
}

fn is_xforward(line: &[u8]) -> bool {
    line.get(..9).is_some_and(|name| name.eq_ignore_ascii_case(b"XFORWARD "))
}

fn too_large(size: u64, limit: u64) -> Reply {
    SubmissionRejection::TooLarge { size, limit }.into()
}

fn no_room(error: &io::Error) -> Reply {
    tracing::error!(%error, "cannot spool an incoming mail");
    Reply::new(452, "4.3.1", "the gateway has insufficient storage for this mail just now")
}
