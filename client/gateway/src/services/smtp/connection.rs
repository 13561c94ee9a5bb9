//! One connection to the relay: SMTP (RFC 5321), with pipelining, SIZE, 8BITMIME, SMTPUTF8, DSN, STARTTLS, AUTH and
//! Postfix's XFORWARD.
//!
//! The gateway drives the dialogue itself, with a library only for parsing replies, because it must know which command
//! was refused, and whether a connection broke before or after the mail's end was sent ([`SmtpFailure`]).

use std::io::{self, Read as _, Seek as _};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use smtp_proto::response::parser::ResponseReceiver;
use smtp_proto::{
    AUTH_LOGIN, AUTH_PLAIN, EXT_8BIT_MIME, EXT_DSN, EXT_PIPELINING, EXT_SIZE, EXT_SMTP_UTF8, EXT_START_TLS,
    EhloResponse, Response,
};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::time::timeout;

use super::refusal::{RelayFailure, Reply, SmtpStep};
use super::server::Stream;
use super::xforward::OriginalClient;
use crate::storage::files::SpooledBuffer;

/// How many bytes of a mail are sent at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// The commands before a mail's content, with the first digit of the reply that accepts each.
const ENVELOPE_STEPS: [(SmtpStep, u16); 3] =
    [(SmtpStep::MailFrom, 2), (SmtpStep::RcptTo, 2), (SmtpStep::Data, 3)];
const MAX_REPLY_BYTES: usize = 64 << 10;
/// From the tenth error without a mail in between, Postfix delays each reply by a second (`smtpd_soft_error_limit`).
const MAX_ERRORS: usize = 8;

/// A mail with its SMTP envelope.
#[derive(Debug)]
pub(crate) struct OutgoingMail {
    /// Empty for the null sender.
    pub(crate) from: String,
    pub(crate) to: String,
    /// What Postfix has written between the angle brackets of MAIL and RCPT. It is sent in place of `from` and `to`.
    pub(crate) original_paths: Option<[Vec<u8>; 2]>,
    /// The client whose mail this is, if it is not the gateway's own.
    pub(crate) original_client: Option<OriginalClient>,
    /// The domain whose mails slow down if the relay throttles this one.
    pub(crate) customer_domain: Option<String>,
    /// Whether the addresses or the header contain non-ASCII characters (RFC 6531).
    pub(crate) is_utf8: bool,
    /// Requests a report of success too, which will quote this id (RFC 3461).
    pub(crate) envelope_id: Option<String>,
    pub(crate) mail: SpooledBuffer,
    /// Set once its end has been sent without an answer, so that the server may have it.
    pub(crate) is_final_reply_missing: bool,
}

/// Why a mail was not accepted.
#[derive(Debug)]
pub(super) enum SmtpFailure {
    /// The server has refused it.
    Refused(Reply),
    /// The connection broke before the mail's end was sent: the server does not have it.
    BeforeEndOfData(io::Error),
    /// It broke after that: the server may have it.
    AfterEndOfData(io::Error),
}

/// A connection that has completed the greeting and EHLO.
pub(super) struct Connection<S = Box<dyn Stream>> {
    stream: BufReader<S>,
    extensions: EhloResponse<String>,
    offers_xforward: bool,
    time_limit: Duration,
    /// How many pipelined commands still lack their replies.
    pending_replies: usize,
    /// How many commands were refused since the last mail was taken.
    refused_commands: usize,
    /// Set by the pool.
    pub(super) reusable_until: Instant,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(super) fn new(stream: S, time_limit: Duration) -> Self {
        Self {
            stream: BufReader::new(stream),
            extensions: EhloResponse::default(),
            offers_xforward: false,
            time_limit,
            pending_replies: 0,
            refused_commands: 0,
            reusable_until: Instant::now(),
        }
    }

    pub(super) async fn greet(stream: S, ehlo_name: &str, time_limit: Duration) -> io::Result<Self> {
        let mut connection = Self::new(stream, time_limit);
        connection.expect_code(220).await?;
        connection.send_ehlo(ehlo_name).await
    }

    pub(super) async fn send_ehlo(mut self, ehlo_name: &str) -> io::Result<Self> {
        self.write(format!("EHLO {ehlo_name}\r\n").as_bytes()).await?;
        let reply = self.read_raw_reply().await?;
        if !reply.starts_with(b"250") {
            return Err(handshake_error(parse_reply(&reply)?));
        }
        self.extensions =
            EhloResponse::parse(&mut reply.iter()).map_err(|error| io::Error::other(error.to_string()))?;
        self.offers_xforward = String::from_utf8_lossy(&reply).lines().any(is_xforward_offer);
        Ok(self)
    }

    /// Returns the stream for the TLS handshake. Plaintext that follows the reply is dropped (RFC 3207 §6).
    pub(super) async fn start_tls(mut self) -> io::Result<S> {
        if !self.extensions.has_capability(EXT_START_TLS) {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "it does not offer STARTTLS"));
        }
        self.write(b"STARTTLS\r\n").await?;
        self.expect_code(220).await?;
        Ok(self.stream.into_inner())
    }

    pub(super) async fn log_in(&mut self, name: &str, password: &str) -> io::Result<()> {
        let encode = |text: &str| BASE64_STANDARD.encode(text);
        let mechanisms = self.extensions.auth_mechanisms;
        let steps = if mechanisms & AUTH_PLAIN != 0 {
            vec![(format!("AUTH PLAIN {}", encode(&format!("\0{name}\0{password}"))), 235)]
        } else if mechanisms & AUTH_LOGIN != 0 {
            vec![("AUTH LOGIN".to_owned(), 334), (encode(name), 334), (encode(password), 235)]
        } else {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "it offers neither AUTH PLAIN nor AUTH LOGIN",
            ));
        };
        for (line, code) in steps {
            self.write(format!("{line}\r\n").as_bytes()).await?;
            self.expect_code(code).await?;
        }
        Ok(())
    }

    /// Sends MAIL FROM and RSET. NOOP would not do: a relay whose milter is dead or whose disk is full still answers
    /// it.
    pub(super) async fn probe_sender(&mut self, from: &str) -> io::Result<()> {
        self.write(format!("MAIL FROM:<{}>\r\n", smtp_path(from)).as_bytes()).await?;
        self.expect_code(250).await?;
        self.write(b"RSET\r\n").await?;
        self.expect_code(250).await
    }

    /// Whether the server takes a mail from this address to itself. The connection must be closed afterwards.
    pub(super) async fn accepts_envelope(&mut self, address: &str) -> io::Result<bool> {
        for command in ["MAIL FROM", "RCPT TO"] {
            self.write(format!("{command}:<{}>\r\n", smtp_path(address)).as_bytes()).await?;
            match self.read_reply().await? {
                reply if reply.code / 100 == 2 => {}
                reply if reply.code / 100 == 5 => return Ok(false),
                reply => return Err(handshake_error(reply)),
            }
        }
        Ok(true)
    }

    pub(super) async fn quit(mut self) -> io::Result<()> {
        self.write(b"QUIT\r\n").await?;
        for _ in 0..=self.pending_replies {
            self.read_raw_reply().await?;
        }
        Ok(())
    }

    async fn expect_code(&mut self, code: u16) -> io::Result<()> {
        let reply = self.read_reply().await?;
        if reply.code == code { Ok(()) } else { Err(handshake_error(reply)) }
    }

    /// Aborts the transaction of a deferred mail with RSET. Returns the connection if it can take another mail.
    pub(super) async fn reset(mut self) -> Option<Self> {
        self.refused_commands += 1 + self.pending_replies;
        for _ in 0..std::mem::take(&mut self.pending_replies) {
            // After a 354 the server would take RSET for content.
            self.read_reply().await.ok().filter(|reply| !matches!(reply.code, 354 | 421))?;
        }
        if self.refused_commands > MAX_ERRORS {
            drop(self.quit().await);
            return None;
        }
        self.write(b"RSET\r\n").await.ok()?;
        self.expect_code(250).await.ok().map(|()| self)
    }

    /// Submits a mail. After an error the connection must be [reset](Self::reset) or dropped.
    pub(super) async fn send(&mut self, outgoing: &mut OutgoingMail) -> Result<(), SmtpFailure> {
        let commands = self.envelope_commands(outgoing).map_err(SmtpFailure::BeforeEndOfData)?;
        if let Some(client) = outgoing.original_client.as_ref().filter(|_| self.offers_xforward) {
            self.send_xforward(client).await?;
        }
        // Don't pipeline after a refusal: each command behind a refused one would count towards the relay's error
        // limit.
        if self.extensions.has_capability(EXT_PIPELINING) && self.refused_commands == 0 {
            self.write(&commands.concat()).await.map_err(SmtpFailure::BeforeEndOfData)?;
            self.pending_replies = ENVELOPE_STEPS.len();
            for (step, class) in ENVELOPE_STEPS {
                self.pending_replies -= 1;
                self.expect_reply_class(step, class).await?;
            }
        } else {
            for (command, (step, class)) in commands.iter().zip(ENVELOPE_STEPS) {
                self.write(command).await.map_err(SmtpFailure::BeforeEndOfData)?;
                self.expect_reply_class(step, class).await?;
            }
        }
        self.send_content(&mut outgoing.mail).await.map_err(SmtpFailure::BeforeEndOfData)?;
        let end_of_data = async {
            self.write(b".\r\n").await?;
            self.read_reply().await
        };
        match end_of_data.await {
            Ok(reply) if reply.code / 100 == 2 => {
                self.refused_commands = 0;
                Ok(())
            }
            Ok(response) => Err(SmtpFailure::Refused(Reply { step: SmtpStep::Content, response })),
            Err(error) => {
                outgoing.is_final_reply_missing = true;
                Err(SmtpFailure::AfterEndOfData(error))
            }
        }
    }

    async fn send_xforward(&mut self, client: &OriginalClient) -> Result<(), SmtpFailure> {
        let [address_command, greeting_command] = client.commands();
        if let Some(command) = address_command {
            self.write(command.as_bytes()).await.map_err(SmtpFailure::BeforeEndOfData)?;
            self.expect_reply_class(SmtpStep::Handshake, 2).await?;
        }
        // The client chose its HELO name, so a refusal of that must not hold up its mail.
        if let Some(command) = greeting_command {
            self.write(command.as_bytes()).await.map_err(SmtpFailure::BeforeEndOfData)?;
            self.read_reply().await.map_err(SmtpFailure::BeforeEndOfData)?;
        }
        Ok(())
    }

    fn envelope_commands(&self, outgoing: &mut OutgoingMail) -> io::Result<[Vec<u8>; 3]> {
        let mut parameters = String::new();
        if self.extensions.has_capability(EXT_SIZE) {
            parameters.push_str(&format!(" SIZE={}", outgoing.mail.size()?));
        }
        if self.extensions.has_capability(EXT_8BIT_MIME) && has_8bit(&mut outgoing.mail)? {
            parameters.push_str(" BODY=8BITMIME");
        }
        if outgoing.is_utf8 && self.extensions.has_capability(EXT_SMTP_UTF8) {
            parameters.push_str(" SMTPUTF8");
        }
        let mut notify = "";
        if let Some(id) = outgoing.envelope_id.as_ref().filter(|_| self.extensions.has_capability(EXT_DSN)) {
            parameters.push_str(&format!(" RET=HDRS ENVID={id}"));
            notify = " NOTIFY=SUCCESS,FAILURE,DELAY";
        }
        let [from, to] = match outgoing.original_paths.clone() {
            Some(paths) => {
                paths.map(|path| path.into_iter().filter(|byte| !b"\r\n".contains(byte)).collect())
            }
            None => [&outgoing.from, &outgoing.to].map(|address| smtp_path(address).into_bytes()),
        };
        Ok([
            [b"MAIL FROM:<", from.as_slice(), b">", parameters.as_bytes(), b"\r\n"].concat(),
            [b"RCPT TO:<", to.as_slice(), b">", notify.as_bytes(), b"\r\n"].concat(),
            b"DATA\r\n".to_vec(),
        ])
    }

    /// Sends the mail's content, ending with CR LF but without the final dot.
    async fn send_content(&mut self, mail: &mut SpooledBuffer) -> io::Result<()> {
        mail.rewind()?;
        let mut chunk = vec![0; CHUNK_BYTES];
        let mut encoder = DataEncoder::default();
        loop {
            let length = mail.read(&mut chunk)?;
            if length == 0 {
                return self.write(encoder.missing_line_end()).await;
            }
            let text = encoder.encode(chunk.get(..length).unwrap_or_default());
            self.write(&text).await?;
        }
    }

    /// Reads the reply to an envelope command, and checks the first digit of its code.
    async fn expect_reply_class(&mut self, step: SmtpStep, class: u16) -> Result<(), SmtpFailure> {
        match self.read_reply().await {
            Ok(reply) if reply.code / 100 == class => Ok(()),
            Ok(response) => Err(SmtpFailure::Refused(Reply { step, response })),
            Err(error) => Err(SmtpFailure::BeforeEndOfData(error)),
        }
    }

    async fn read_reply(&mut self) -> io::Result<Response<String>> {
        parse_reply(&self.read_raw_reply().await?)
    }

    /// Reads one reply, with all its lines.
    async fn read_raw_reply(&mut self) -> io::Result<Vec<u8>> {
        let reading = async {
            let mut reply = Vec::new();
            loop {
                let start = reply.len();
                let remaining_bytes = MAX_REPLY_BYTES.saturating_sub(start) as u64;
                (&mut self.stream).take(remaining_bytes).read_until(b'\n', &mut reply).await?;
                let line = reply.get(start..).unwrap_or_default();
                if !line.ends_with(b"\n") {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                if line.get(3) != Some(&b'-') {
                    return Ok(reply);
                }
            }
        };
        timeout(self.time_limit, reading).await?
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        timeout(self.time_limit, self.stream.write_all(bytes)).await??;
        timeout(self.time_limit, self.stream.flush()).await?
    }
}

impl SmtpFailure {
    pub(super) fn into_relay_failure(self, is_inbound: bool) -> RelayFailure {
        match self {
            Self::Refused(reply) => RelayFailure::from_reply(reply, is_inbound),
            Self::BeforeEndOfData(error) | Self::AfterEndOfData(error) => {
                RelayFailure::from_broken_connection(&error)
            }
        }
    }
}

/// Whether this line of the reply to EHLO offers XFORWARD, which the library does not know.
pub(crate) fn is_xforward_offer(line: &str) -> bool {
    line.get(4..13).is_some_and(|keyword| keyword.eq_ignore_ascii_case("XFORWARD "))
}

fn parse_reply(reply: &[u8]) -> io::Result<Response<String>> {
    ResponseReceiver::default().parse(&mut reply.iter()).map_err(|error| io::Error::other(error.to_string()))
}

fn handshake_error(response: Response<String>) -> io::Error {
    let kind = if response.code / 100 == 5 { io::ErrorKind::PermissionDenied } else { io::ErrorKind::Other };
    io::Error::new(kind, Reply { step: SmtpStep::Handshake, response })
}

fn has_8bit(mail: &mut SpooledBuffer) -> io::Result<bool> {
    mail.rewind()?;
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let length = mail.read(&mut chunk)?;
        let part = chunk.get(..length).unwrap_or_default();
        if length == 0 || !part.is_ascii() {
            return Ok(length > 0);
        }
    }
}

/// Formats an address for an SMTP command, with quotes where needed (RFC 5321 §4.1.2). Nothing in it can terminate the
/// command.
fn smtp_path(address: &str) -> String {
    let address: String = address.chars().filter(|char| !char.is_control()).collect();
    let Some((local_part, domain)) = address.rsplit_once('@') else { return String::new() };
    let needs_no_quotes = |char: char| {
        !char.is_ascii() || char.is_ascii_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(char)
    };
    let domain: String =
        domain.chars().filter(|char| !char.is_whitespace() && !"<>".contains(*char)).collect();
    if !local_part.is_empty() && local_part.chars().all(needs_no_quotes) {
        return format!("{local_part}@{domain}");
    }
    let quoted = local_part.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{quoted}\"@{domain}")
}

/// Encodes lines for DATA: CR LF line endings, and dot-stuffing (RFC 5321 §4.5.2).
#[derive(Default)]
struct DataEncoder {
    last_byte: Option<u8>,
}

impl DataEncoder {
    fn encode(&mut self, text: &[u8]) -> Vec<u8> {
        let mut encoded = Vec::with_capacity(text.len() + text.len() / 32);
        let (mut rest, mut unread) = (text, text);
        // Unlike `split_inclusive`, this searches many bytes at a time.
        while let Ok(length @ 1..) = io::BufRead::skip_until(&mut unread, b'\n') {
            let line = rest.get(..length).unwrap_or_default();
            rest = unread;
            if matches!(self.last_byte, None | Some(b'\n')) && line.starts_with(b".") {
                encoded.push(b'.');
            }
            match line.strip_suffix(b"\n") {
                Some(text) => {
                    encoded.extend(text);
                    let has_cr = text.last().copied().or(self.last_byte) == Some(b'\r');
                    encoded.extend(if has_cr { &b"\n"[..] } else { b"\r\n" });
                }
                None => encoded.extend(line),
            }
            self.last_byte = line.last().copied();
        }
        encoded
    }

    /// The bytes that complete the last line's CR LF.
    const fn missing_line_end(&self) -> &'static [u8] {
        match self.last_byte {
            Some(b'\n') => b"",
            Some(b'\r') => b"\n",
            _ => b"\r\n",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_address_ends_its_command() {
        for (address, written) in [
            ("ben@example.net", "ben@example.net"),
            ("ben+a/b=c@example.net", "ben+a/b=c@example.net"),
            ("grüße@bücher.example", "grüße@bücher.example"),
            ("john \"doe@example.net", "\"john \\\"doe\"@example.net"),
            ("a>\r\nDATA\r\n@example.net", "\"a>DATA\"@example.net"),
            ("a@example.net> SIZE=1", "a@example.netSIZE=1"),
            ("", ""),
        ] {
            assert_eq!(smtp_path(address), written);
        }
    }

    #[test]
    fn data_encoding_is_independent_of_chunking() {
        let text = b".a\n..b\r\n\r\r\n.\n\n.c";
        let whole = DataEncoder::default().encode(text);
        assert_eq!(whole, b"..a\r\n...b\r\n\r\r\n..\r\n\r\n..c");
        for cut in 0..text.len() {
            let mut lines = DataEncoder::default();
            let (first, second) = text.split_at(cut);
            assert_eq!([lines.encode(first), lines.encode(second)].concat(), whole);
        }
    }
}
