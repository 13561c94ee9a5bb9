//! One connection from Postfix: LMTP (RFC 2033), with pipelining, SIZE, 8BITMIME, enhanced status codes, AUTH, and
//! Postfix's XFORWARD.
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

use futures::future::join_all;
use smtp_proto::request::receiver::DataReceiver;
use smtp_proto::{AUTH_CRAM_MD5, Error as Fault, MAIL_SMTPUTF8, Request};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::login::{self, LoginSecret};
use super::raw_path::RawPath;
use super::reply::Reply;
use super::{Settings, bounce, connector, inbound, submission};
use crate::common::metrics;
use crate::delivery::certify_mail::{CopySlots, SubmissionRejection};
use crate::delivery::gateway::Gateway;
use crate::services::smtp::OriginalClient;
use crate::storage::files::SpooledBuffer;

/// The longest command, in bytes: all extensions together allow about 2000.
const MAX_COMMAND_BYTES: usize = 4096;
const READ_CHUNK_BYTES: usize = 64 << 10;
/// The connection is closed after this many invalid commands.
const MAX_INVALID_COMMANDS: u32 = 20;
/// A bounce may return the sealed mail, which is larger than the original, so the submission limit does not apply.
const MAX_BOUNCE_BYTES: u64 = 100_000_000;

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
    /// Empty for the null sender. On the inbound port, both are as Postfix wrote them: quoted, and in any encoding.
    pub(super) from: Vec<u8>,
    pub(super) to: Vec<Vec<u8>>,
    /// Whether its addresses or header contain non-ASCII characters (RFC 6531).
    pub(super) is_utf8: bool,
    /// From whom Postfix has received the mail.
    pub(super) client: OriginalClient,
}

impl Envelope {
    pub(super) fn sender(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.from)
    }
}

enum CloseReason {
    Idle,
    Stopping,
    TooManyInvalidCommands,
    Disconnected(io::Error),
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> Self {
        Self::Disconnected(error)
    }
}

pub(super) struct Session<S> {
    gateway: Arc<Gateway>,
    listener_kind: ListenerKind,
    settings: Settings,
    stream: S,
    stopping: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// Bytes received and not parsed yet.
    input: Vec<u8>,
    /// Replies not sent yet: those to pipelined commands are sent together.
    output: Vec<u8>,
    envelope: Option<Envelope>,
    /// What XFORWARD has said about the next mail.
    next_client: OriginalClient,
    is_logged_in: bool,
    invalid_commands: u32,
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Session<S> {
    pub(super) fn new(
        gateway: Arc<Gateway>,
        listener_kind: ListenerKind,
        settings: Settings,
        stream: S,
    ) -> Self {
        let stopping = Box::pin(gateway.stopping());
        Self {
            gateway,
            listener_kind,
            settings,
            stream,
            stopping,
            input: Vec::new(),
            output: Vec::new(),
            envelope: None,
            next_client: OriginalClient::default(),
            is_logged_in: false,
            invalid_commands: 0,
        }
    }

    #[cfg(test)]
    pub(super) fn logged_in(self) -> Self {
        Self { is_logged_in: true, ..self }
    }

    /// Runs the session until either side ends it.
    pub(super) async fn run(mut self) -> io::Result<()> {
        let greeting = format!("{} LMTP Fairpost", self.gateway.config.domain);
        self.queue_reply(&Reply::new(220, "", greeting));
        let final_reply = match self.serve_commands().await {
            Ok(()) => Reply::new(221, "2.0.0", "bye"),
            Err(CloseReason::Idle) => Reply::new(
                421,
                "4.4.2",
                format!("timeout: no input for {} seconds", self.settings.idle_seconds),
            ),
            Err(CloseReason::Stopping) => Reply::new(421, "4.3.2", "the gateway is shutting down: try again"),
            Err(CloseReason::TooManyInvalidCommands) => Reply::new(421, "4.7.0", "too many invalid commands"),
            Err(CloseReason::Disconnected(error)) => return Err(error),
        };
        self.queue_reply(&final_reply);
        self.flush().await?;
        self.stream.shutdown().await
    }

    async fn serve_commands(&mut self) -> Result<(), CloseReason> {
        loop {
            let Some(line) = self.read_line().await? else {
                self.reject_command(
                    500,
                    "5.5.2",
                    format!("line too long: a command may have at most {MAX_COMMAND_BYTES} bytes"),
                )?;
                continue;
            };
            self.gateway = self.gateway.current();
            if self.listener_kind == ListenerKind::Inbound && self.handle_raw_path(&line).await {
                continue;
            }
            match Request::parse(&mut line.iter()) {
                Ok(Request::Quit) => return Ok(()),
                Ok(Request::Data) => self.handle_data().await?,
                Ok(request) => self.handle_command(request).await?,
                Err(Fault::UnknownCommand) if is_xforward(&line) => self.handle_xforward(&line),
                Err(Fault::UnknownCommand) => self.reject_command(500, "5.5.1", "unknown command")?,
                // Accept the invalid address for now: a bounce would disclose the connector's secret in the mail's
                // header.
                Err(Fault::InvalidRecipientAddress) if self.listener_kind == ListenerKind::Connector => {
                    let line = String::from_utf8_lossy(&line);
                    let result = self
                        .add_recipient(line.split_once(':').unwrap_or_default().1.trim().as_bytes())
                        .await;
                    self.queue_reply(&result.err().unwrap_or_else(|| Reply::new(250, "2.1.5", "ok")));
                }
                Err(Fault::InvalidRecipientAddress) => {
                    let text =
                        "certified mail requires a recipient address in ASCII, such as ben@example.org";
                    self.queue_final_reply(&Reply::new(553, "5.1.3", text));
                }
                Err(error) => self.reject_command(501, "5.5.4", error.to_string())?,
            }
        }
    }

    /// Returns `false` if the line is neither MAIL nor RCPT.
    async fn handle_raw_path(&mut self, line: &[u8]) -> bool {
        if let Some(path) = RawPath::parse(line, "MAIL FROM:") {
            let reply = self.begin_transaction(path.address, path.size(), path.is_utf8());
            self.queue_reply(&reply);
        } else if let Some(path) = RawPath::parse(line, "RCPT TO:") {
            self.handle_recipient(path.address).await;
        } else {
            return false;
        }
        true
    }

    async fn handle_recipient(&mut self, to: &[u8]) {
        match self.add_recipient(to).await {
            Ok(()) => self.queue_reply(&Reply::new(250, "2.1.5", "ok")),
            Err(reply) => self.queue_final_reply(&reply),
        }
    }

    async fn handle_command(&mut self, request: Request<Cow<'_, str>>) -> Result<(), CloseReason> {
        match request {
            Request::Lhlo { .. } => {
                self.reset_transaction();
                // Postfix logs in wherever it can, and a failed login must not hold up incoming mail.
                let extension = match self.listener_kind {
                    ListenerKind::Inbound => "250-SMTPUTF8\r\n",
                    _ if self.read_secret().is_ok() => "250-AUTH CRAM-MD5\r\n",
                    _ => "",
                };
                let features = format!(
                    "250-{}\r\n250-PIPELINING\r\n250-8BITMIME\r\n250-ENHANCEDSTATUSCODES\r\n250-SIZE\r\n{extension}\
                     250 XFORWARD NAME ADDR PORT PROTO HELO IDENT SOURCE\r\n",
                    self.gateway.config.domain
                );
                self.output.extend(features.as_bytes());
            }
            Request::Ehlo { .. } | Request::Helo { .. } => {
                let text = "this port speaks LMTP: the transport in Postfix's master.cf must end with lmtp, not smtp";
                self.reject_command(500, "5.5.1", text)?;
            }
            Request::Auth { mechanism, .. } if self.listener_kind != ListenerKind::Inbound => {
                self.handle_auth(mechanism).await?;
            }
            Request::Mail { from } => {
                let is_utf8 = from.flags & MAIL_SMTPUTF8 != 0;
                let reply = self.begin_transaction(from.address.as_bytes(), from.size as u64, is_utf8);
                self.queue_reply(&reply);
            }
            Request::Rcpt { to } => self.handle_recipient(to.address.as_bytes()).await,
            Request::Rset => {
                self.reset_transaction();
                self.queue_reply(&Reply::new(250, "2.0.0", "ok"));
            }
            Request::Noop { .. } => self.queue_reply(&Reply::new(250, "2.0.0", "ok")),
            Request::Vrfy { .. } => self.queue_reply(&Reply::new(
                252,
                "2.1.5",
                "cannot verify the address, but will accept the mail",
            )),
            other => self.reject_command(502, "5.5.1", format!("{} is not supported", other.name()))?,
        }
        Ok(())
    }

    fn read_secret(&self) -> anyhow::Result<LoginSecret> {
        LoginSecret::read(&self.gateway.config.login_secret_file())
    }

    async fn handle_auth(&mut self, mechanism: u64) -> Result<(), CloseReason> {
        if self.is_logged_in || self.envelope.is_some() {
            return self.reject_command(503, "5.5.1", "AUTH is allowed only once, and before MAIL");
        }
        if mechanism != AUTH_CRAM_MD5 {
            return self.reject_command(504, "5.5.4", "the only mechanism is CRAM-MD5");
        }
        if let Ok(secret) = self.read_secret() {
            let challenge = login::new_challenge(&self.gateway.config);
            self.queue_reply(&Reply::new(334, "", &challenge));
            let response = self.read_line().await?.unwrap_or_default();
            self.is_logged_in = secret.is_valid_response(&challenge, &response);
        }
        if self.is_logged_in {
            self.queue_reply(&Reply::new(235, "2.7.0", "logged in"));
            return Ok(());
        }
        let Reply { code, status, text } =
            login::deferral(&self.gateway.config, 454, "the client's secret is not the gateway's");
        metrics::submission_answered(code);
        self.reject_command(code, &status, text)
    }

    fn reset_transaction(&mut self) {
        (self.envelope, self.next_client) = Default::default();
    }

    fn begin_transaction(&mut self, from: &[u8], size: u64, is_utf8: bool) -> Reply {
        if self.envelope.is_some() {
            return Reply::new(503, "5.5.1", "nested MAIL command");
        }
        let (client, limit) = (mem::take(&mut self.next_client), self.max_mail_bytes(from));
        if size > limit {
            let reply = too_large(size, limit);
            metrics::submission_answered(reply.code);
            return reply;
        }
        self.envelope = Some(Envelope { from: from.to_vec(), to: Vec::new(), is_utf8, client });
        Reply::new(250, "2.1.0", "ok")
    }

    /// The size limit for a mail from this sender, including the header fields that Postfix has added.
    fn max_mail_bytes(&self, from: &[u8]) -> u64 {
        const ADDED_HEADER_BYTES: u64 = 64 << 10;
        match self.listener_kind {
            ListenerKind::Submission if from.is_empty() => MAX_BOUNCE_BYTES,
            ListenerKind::Submission => self.settings.max_bytes.saturating_add(ADDED_HEADER_BYTES),
            // The size is checked later, where a refusal causes no bounce.
            ListenerKind::Connector => self.settings.max_bytes.saturating_add(MAX_BOUNCE_BYTES),
            ListenerKind::Inbound => self.settings.inbound_max_bytes,
        }
    }

    async fn add_recipient(&mut self, to: &[u8]) -> Result<(), Reply> {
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
        if self.listener_kind == ListenerKind::Connector {
            require_login(&self.gateway, self.is_logged_in)?;
        } else if self.listener_kind == ListenerKind::Submission {
            let to = &*String::from_utf8_lossy(to);
            if bounce::is_for_gateway(&self.gateway.config, to) {
                bounce::check_envelope(&self.gateway.config, &envelope.sender(), to)?;
            } else if !Box::pin(bounce::is_former_return_path(&self.gateway, to)).await? {
                require_login(&self.gateway, self.is_logged_in)?;
                submission::check_envelope(&self.gateway.config, &envelope.sender(), to)?;
            }
        }
        envelope.to.push(to.to_owned());
        Ok(())
    }

    /// Receives a mail, and replies for each of its recipients.
    async fn handle_data(&mut self) -> Result<(), CloseReason> {
        let Some(envelope) = self.envelope.take().filter(|envelope| !envelope.to.is_empty()) else {
            // With pipelining, Postfix sends DATA before it learns that all recipients were refused.
            self.queue_reply(&Reply::new(503, "5.5.1", "no valid recipients"));
            return Ok(());
        };
        self.queue_reply(&Reply::new(354, "", "end data with <CR><LF>.<CR><LF>"));
        let limit = self.max_mail_bytes(&envelope.from);
        let mut mail = match self.receive(limit).await? {
            Ok(mail) => mail,
            Err(reply) => {
                envelope.to.iter().for_each(|_| self.queue_final_reply(&reply));
                return Ok(());
            }
        };
        let copies = if matches!(self.listener_kind, ListenerKind::Inbound) { 1 } else { envelope.to.len() };
        let slots = CopySlots::take(&self.gateway, copies, mail.size().unwrap_or(u64::MAX));
        let (gateway, envelope) = (&Arc::clone(&self.gateway), &envelope);
        let (listener_kind, is_logged_in) = (self.listener_kind, self.is_logged_in);
        let mut remaining_count = envelope.to.len();
        for group in envelope.to.chunks(slots.count()) {
            let mut deliveries = Vec::new();
            for to in group {
                remaining_count -= 1;
                // The last recipient needs no copy.
                let copy = if remaining_count > 0 { mail.copy() } else { Ok(mem::take(&mut mail)) };
                deliveries.push(async move {
                    match copy {
                        Ok(copy) => {
                            Box::pin(dispatch_mail(gateway, listener_kind, is_logged_in, envelope, to, copy))
                                .await
                        }
                        Err(error) => insufficient_storage(&error),
                    }
                });
            }
            for reply in join_all(deliveries).await {
                tracing::info!(
                    queue = envelope.client.queue_id(),
                    code = reply.code,
                    status = reply.status,
                    answer = reply.text,
                    "sent the LMTP reply for a submitted mail"
                );
                self.queue_final_reply(&reply);
            }
            // Send these replies now, since the next recipients may take a while.
            self.flush().await?;
        }
        Ok(())
    }

    /// Reads a mail to its end, even if it is too large or can't be spooled. Otherwise Postfix would see a broken
    /// connection instead of the reply, and retry.
    async fn receive(&mut self, limit: u64) -> Result<Result<SpooledBuffer, Reply>, CloseReason> {
        let (mut receiver, mut text) = (DataReceiver::new(), Vec::new());
        // The terminating dot may be the first line: then the CR LF before it belongs to the DATA command.
        receiver.ingest(&mut b"\r\n".iter(), &mut text);
        text.clear();
        let (mut content, mut length) = (Ok(SpooledBuffer::new()), 0_u64);
        loop {
            let mut bytes = self.input.iter();
            let is_complete = receiver.ingest(&mut bytes, &mut text);
            let unread_bytes = bytes.len();
            self.input.drain(..self.input.len() - unread_bytes);
            // Hold back the last byte: it may be the CR after the final dot, which `receiver` then removes from `text`.
            let ready_bytes = if is_complete { text.len() } else { text.len().saturating_sub(1) };
            length += ready_bytes as u64;
            if length <= limit
                && let Ok(buffer) = &mut content
                && let Err(error) = buffer.write_all(text.get(..ready_bytes).unwrap_or_default())
            {
                content = Err(error);
            }
            text.drain(..ready_bytes);
            if is_complete {
                break;
            }
            self.fill_input().await?;
        }
        if length > limit {
            return Ok(Err(too_large(length, limit)));
        }
        Ok(content.map_err(|error| insufficient_storage(&error)))
    }

    /// The next command with its line end; none if it was too long.
    async fn read_line(&mut self) -> Result<Option<Vec<u8>>, CloseReason> {
        let mut is_too_long = false;
        loop {
            if let Some(end) = self.input.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.input.drain(..=end).collect();
                return Ok((!is_too_long && line.len() <= MAX_COMMAND_BYTES).then_some(line));
            }
            if self.input.len() > MAX_COMMAND_BYTES {
                is_too_long = true;
                self.input.clear();
            }
            self.fill_input().await?;
        }
    }

    /// Sends the queued replies, and waits for more input.
    async fn fill_input(&mut self) -> Result<(), CloseReason> {
        self.flush().await?;
        self.input.reserve(READ_CHUNK_BYTES);
        let idle_timeout = Duration::from_secs(self.settings.idle_seconds);
        tokio::select! {
            read = tokio::time::timeout(idle_timeout, self.stream.read_buf(&mut self.input)) => match read {
                Err(_) => Err(CloseReason::Idle),
                Ok(Ok(0)) => Err(CloseReason::Disconnected(io::ErrorKind::UnexpectedEof.into())),
                Ok(read) => Ok(read.map(|_| ())?),
            },
            () = &mut self.stopping => Err(CloseReason::Stopping),
        }
    }

    async fn flush(&mut self) -> io::Result<()> {
        let idle_timeout = Duration::from_secs(self.settings.idle_seconds);
        tokio::time::timeout(idle_timeout, self.stream.write_all(&self.output)).await??;
        self.output.clear();
        self.stream.flush().await
    }

    fn queue_reply(&mut self, reply: &Reply) {
        self.output.extend(reply.to_bytes());
    }

    /// Queues the final reply for one recipient, and counts it in the metrics.
    fn queue_final_reply(&mut self, reply: &Reply) {
        metrics::submission_answered(reply.code);
        self.queue_reply(reply);
    }

    fn reject_command(
        &mut self,
        code: u16,
        status: &str,
        text: impl Into<String>,
    ) -> Result<(), CloseReason> {
        self.queue_reply(&Reply::new(code, status, text));
        self.invalid_commands += 1;
        if self.invalid_commands < MAX_INVALID_COMMANDS {
            Ok(())
        } else {
            Err(CloseReason::TooManyInvalidCommands)
        }
    }

    fn handle_xforward(&mut self, line: &[u8]) {
        self.next_client.read_command(&String::from_utf8_lossy(line));
        self.queue_reply(&Reply::new(250, "2.0.0", "ok"));
    }
}

fn require_login(gateway: &Gateway, is_logged_in: bool) -> Result<(), Reply> {
    if is_logged_in {
        return Ok(());
    }
    Err(login::deferral(&gateway.config, 451, "the client has not logged in as the gateway's Postfix"))
}

async fn dispatch_mail(
    gateway: &Gateway,
    listener_kind: ListenerKind,
    is_logged_in: bool,
    envelope: &Envelope,
    raw_to: &[u8],
    mail: SpooledBuffer,
) -> Reply {
    let (from, to) = (&*envelope.sender(), &*String::from_utf8_lossy(raw_to));
    match listener_kind {
        ListenerKind::Connector => connector::handle_mail(gateway, from, to, mail).await,
        ListenerKind::Inbound => inbound::handle_mail(gateway, envelope, raw_to, mail).await,
        ListenerKind::Submission => match Box::pin(bounce::is_former_return_path(gateway, to)).await {
            // The recipient may have been a return path at RCPT, which needed no login, and have been erased since.
            Ok(false) if !bounce::is_for_gateway(&gateway.config, to) => {
                match require_login(gateway, is_logged_in) {
                    Ok(()) => submission::handle_mail(gateway, from, to, mail).await,
                    Err(deferral) => deferral,
                }
            }
            Ok(_) => bounce::handle_mail(gateway, to, mail).await,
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

fn insufficient_storage(error: &io::Error) -> Reply {
    tracing::error!(%error, "cannot spool an incoming mail");
    Reply::new(452, "4.3.1", "the gateway has insufficient storage for this mail just now")
}
