//! One connection to the relay: SMTP (RFC 5321), with pipelining, SIZE, 8BITMIME, SMTPUTF8, DSN, STARTTLS and AUTH.

use std::io::{self, Read as _, Seek as _};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost_mime::dsn::Cause;
use smtp_proto::response::parser::ResponseReceiver;
use smtp_proto::{
    AUTH_LOGIN, AUTH_PLAIN, EXT_8BIT_MIME, EXT_DSN, EXT_PIPELINING, EXT_SIZE, EXT_SMTP_UTF8, EXT_START_TLS,
    EhloResponse, Response,
};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::time::timeout;

use super::Error;
use super::server::Stream;
use crate::model::display_line;
use crate::storage::files::SpooledBuffer;

/// How many bytes of a mail are sent at a time.
const CHUNK: usize = 64 << 10;
/// The commands before a mail's content, with the first digit of the reply that accepts each.
const STEPS: [(TransactionStage, u16); 3] =
    [(TransactionStage::Sender, 2), (TransactionStage::Recipient, 2), (TransactionStage::Data, 3)];
/// The longest answer that is read.
const MAX_ANSWER: usize = 64 << 10;
/// How many characters of it go into logs, notifications and certificates.
const MAX_QUOTED: usize = 900;

/// A mail with its SMTP envelope.
#[derive(Debug)]
pub(crate) struct OutgoingMail {
    /// Empty for the null sender.
    pub(crate) from: String,
    pub(crate) to: String,
    /// Whether the addresses or the header contain non-ASCII characters (RFC 6531).
    pub(crate) is_utf8: bool,
    /// Requests a report of success too, which will quote this id (RFC 3461).
    pub(crate) envelope_id: Option<String>,
    pub(crate) mail: SpooledBuffer,
    /// Set once its end has been sent without an answer, so that the server may have it.
    pub(crate) is_unanswered: bool,
}

/// The step of an SMTP transaction that a reply belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TransactionStage {
    Sender,
    Recipient,
    Data,
    Content,
}

/// Why a mail was not accepted.
#[derive(Debug)]
pub(super) enum SmtpFailure {
    /// The server has refused it.
    Refused(TransactionStage, Response<String>),
    /// The connection broke before the mail's end was sent: the server does not have it.
    Early(io::Error),
    /// It broke after that: the server may have it.
    Late(io::Error),
}

/// A connection that has completed the greeting and EHLO.
pub(super) struct Connection<S = Box<dyn Stream>> {
    stream: BufReader<S>,
    features: EhloResponse<String>,
    patience: Duration,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(super) fn new(stream: S, patience: Duration) -> Self {
        Self { stream: BufReader::new(stream), features: EhloResponse::default(), patience }
    }

    pub(super) async fn greet(stream: S, own: &str, patience: Duration) -> io::Result<Self> {
        let mut connection = Self::new(stream, patience);
        connection.require(220).await?;
        connection.hello(own).await
    }

    pub(super) async fn hello(mut self, own: &str) -> io::Result<Self> {
        self.write(format!("EHLO {own}\r\n").as_bytes()).await?;
        let answer = self.read().await?;
        self.features =
            EhloResponse::parse(&mut answer.iter()).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(self)
    }

    /// Returns the stream for the TLS handshake. Plaintext that follows the reply is dropped (RFC 3207 §6).
    pub(super) async fn start_tls(mut self) -> io::Result<S> {
        if !self.features.has_capability(EXT_START_TLS) {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "it does not offer STARTTLS"));
        }
        self.write(b"STARTTLS\r\n").await?;
        self.require(220).await?;
        Ok(self.stream.into_inner())
    }

    pub(super) async fn log_in(&mut self, name: &str, password: &str) -> io::Result<()> {
        let (encode, offered) = (|text: &str| BASE64_STANDARD.encode(text), self.features.auth_mechanisms);
        let steps = if offered & AUTH_PLAIN != 0 {
            vec![(format!("AUTH PLAIN {}", encode(&format!("\0{name}\0{password}"))), 235)]
        } else if offered & AUTH_LOGIN != 0 {
            vec![("AUTH LOGIN".to_owned(), 334), (encode(name), 334), (encode(password), 235)]
        } else {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "it offers neither AUTH PLAIN nor AUTH LOGIN",
            ));
        };
        for (line, code) in steps {
            self.write(format!("{line}\r\n").as_bytes()).await?;
            self.require(code).await?;
        }
        Ok(())
    }

    /// Begins a mail and takes it back. A relay whose milter is dead or whose disk is full still answers NOOP.
    pub(super) async fn rehearse(&mut self, from: &str) -> io::Result<()> {
        self.write(format!("MAIL FROM:<{}>\r\n", path(from)).as_bytes()).await?;
        self.require(250).await?;
        self.write(b"RSET\r\n").await?;
        self.require(250).await
    }

    pub(super) async fn quit(mut self) -> io::Result<()> {
        self.write(b"QUIT\r\n").await?;
        self.read().await.map(drop)
    }

    /// Reads a reply of the handshake.
    async fn require(&mut self, code: u16) -> io::Result<()> {
        match self.answer().await? {
            answer if answer.code == code => Ok(()),
            answer if answer.code / 100 == 5 => {
                Err(io::Error::new(io::ErrorKind::PermissionDenied, shown(&answer)))
            }
            answer => Err(io::Error::other(shown(&answer))),
        }
    }

    /// Submits a mail. After an error the connection must not be reused.
    pub(super) async fn send(&mut self, letter: &mut OutgoingMail) -> Result<(), SmtpFailure> {
        let commands = self.commands(letter).map_err(SmtpFailure::Early)?;
        if self.features.has_capability(EXT_PIPELINING) {
            self.write(commands.concat().as_bytes()).await.map_err(SmtpFailure::Early)?;
            for (step, class) in STEPS {
                self.expect(step, class).await?;
            }
        } else {
            for (command, (step, class)) in commands.iter().zip(STEPS) {
                self.write(command.as_bytes()).await.map_err(SmtpFailure::Early)?;
                self.expect(step, class).await?;
            }
        }
        self.content(&mut letter.mail).await.map_err(SmtpFailure::Early)?;
        let ending = async {
            self.write(b".\r\n").await?;
            self.answer().await
        };
        match ending.await {
            Ok(answer) if answer.code / 100 == 2 => Ok(()),
            Ok(answer) => Err(SmtpFailure::Refused(TransactionStage::Content, answer)),
            Err(error) => {
                letter.is_unanswered = true;
                Err(SmtpFailure::Late(error))
            }
        }
    }

    fn commands(&self, letter: &mut OutgoingMail) -> io::Result<[String; 3]> {
        let mut parameters = String::new();
        if self.features.has_capability(EXT_SIZE) {
            parameters.push_str(&format!(" SIZE={}", letter.mail.size()?));
        }
        if self.features.has_capability(EXT_8BIT_MIME) && has_8bit(&mut letter.mail)? {
            parameters.push_str(" BODY=8BITMIME");
        }
        if letter.is_utf8 && self.features.has_capability(EXT_SMTP_UTF8) {
            parameters.push_str(" SMTPUTF8");
        }
        let mut notify = "";
        if let Some(id) = letter.envelope_id.as_ref().filter(|_| self.features.has_capability(EXT_DSN)) {
            parameters.push_str(&format!(" RET=HDRS ENVID={id}"));
            notify = " NOTIFY=SUCCESS,FAILURE,DELAY";
        }
        let from = format!("MAIL FROM:<{}>{parameters}\r\n", path(&letter.from));
        Ok([from, format!("RCPT TO:<{}>{notify}\r\n", path(&letter.to)), "DATA\r\n".to_owned()])
    }

    /// Sends the mail's lines. The last one has its end.
    async fn content(&mut self, mail: &mut SpooledBuffer) -> io::Result<()> {
        mail.rewind()?;
        let (mut chunk, mut lines) = (vec![0; CHUNK], Lines::default());
        loop {
            let length = mail.read(&mut chunk)?;
            if length == 0 {
                return self.write(lines.end()).await;
            }
            let text = lines.encode(chunk.get(..length).unwrap_or_default());
            self.write(&text).await?;
        }
    }

    /// The answer to a command before the mail.
    async fn expect(&mut self, step: TransactionStage, class: u16) -> Result<(), SmtpFailure> {
        match self.answer().await {
            Ok(answer) if answer.code / 100 == class => Ok(()),
            Ok(answer) if answer.code == 421 => Err(SmtpFailure::Early(io::Error::other(shown(&answer)))),
            Ok(answer) => Err(SmtpFailure::Refused(step, answer)),
            Err(error) => Err(SmtpFailure::Early(error)),
        }
    }

    async fn answer(&mut self) -> io::Result<Response<String>> {
        let answer = self.read().await?;
        let parsed = ResponseReceiver::default().parse(&mut answer.iter());
        parsed.map_err(|error| io::Error::other(error.to_string()))
    }

    /// One answer, with all its lines.
    async fn read(&mut self) -> io::Result<Vec<u8>> {
        let reading = async {
            let mut answer = Vec::new();
            loop {
                let start = answer.len();
                let room = MAX_ANSWER.saturating_sub(start) as u64;
                (&mut self.stream).take(room).read_until(b'\n', &mut answer).await?;
                let line = answer.get(start..).unwrap_or_default();
                if !line.ends_with(b"\n") {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                if line.get(3) != Some(&b'-') {
                    return Ok(answer);
                }
            }
        };
        timeout(self.patience, reading).await?
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        timeout(self.patience, self.stream.write_all(bytes)).await??;
        timeout(self.patience, self.stream.flush()).await?
    }
}

impl SmtpFailure {
    /// For outsiders' mail, which a filter may reject in any words.
    pub(super) fn for_inbound(self) -> Error {
        match self {
            Self::Refused(TransactionStage::Content, answer)
                if answer.code / 10 == 55 && Cause::of(&shown(&answer)) != Cause::Provider =>
            {
                Error::Permanent(shown(&answer))
            }
            other => other.into(),
        }
    }
}

impl From<SmtpFailure> for Error {
    fn from(failure: SmtpFailure) -> Self {
        match failure {
            SmtpFailure::Refused(_, answer) if answer.code / 100 != 5 => Self::Temporary(shown(&answer)),
            SmtpFailure::Refused(step, answer) if is_about_mail(step, &answer) => {
                Self::Permanent(shown(&answer))
            }
            SmtpFailure::Refused(_, answer) => {
                crate::common::metrics::relay_refused();
                Self::Temporary(shown(&answer))
            }
            SmtpFailure::Early(error) | SmtpFailure::Late(error) => Self::Temporary(error.to_string()),
        }
    }
}

/// Whether a 5xx reply is about this mail or its recipient. All others are about the gateway, and end when the
/// operator has fixed Postfix: it reports a refused client, HELO or sender at RCPT (`smtpd_delay_reject`).
fn is_about_mail(step: TransactionStage, answer: &Response<String>) -> bool {
    // RFC 3463 §3: no such mailbox or domain, bad syntax, moved, null MX; mailbox status; non-ASCII address.
    let is_about_recipient = || match answer.esc {
        [5, 1, 1 | 2 | 3 | 4 | 6 | 10] | [5, 2, _] | [5, 6, 7] => true,
        [0, ..] | [5, 0, 0] => {
            let words = answer.message.to_ascii_lowercase();
            answer.code != 554
                && ["user", "mailbox", "recipient", "address"].iter().any(|word| words.contains(word))
                && !["relay", "denied", "authenticat", "sender", "limit"]
                    .iter()
                    .any(|word| words.contains(word))
        }
        _ => false,
    };
    let is_about_size = answer.code == 552 || answer.esc == [5, 3, 4];
    answer.code / 10 == 55
        && match step {
            TransactionStage::Sender | TransactionStage::Data => is_about_size,
            TransactionStage::Recipient => is_about_size || is_about_recipient(),
            TransactionStage::Content => Cause::at_relay(&shown(answer)) != Cause::Provider,
        }
}

/// An answer in one line.
fn shown(answer: &Response<String>) -> String {
    let [class, subject, detail] = answer.esc;
    let status = if class == 0 { String::new() } else { format!("{class}.{subject}.{detail} ") };
    format!("{} {status}{}", answer.code, display_line(&answer.message, MAX_QUOTED))
}

fn has_8bit(mail: &mut SpooledBuffer) -> io::Result<bool> {
    mail.rewind()?;
    let mut chunk = vec![0; CHUNK];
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
fn path(address: &str) -> String {
    let address: String = address.chars().filter(|char| !char.is_control()).collect();
    let Some((local, domain)) = address.rsplit_once('@') else { return String::new() };
    let is_plain = |char: char| {
        !char.is_ascii() || char.is_ascii_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(char)
    };
    let domain: String =
        domain.chars().filter(|char| !char.is_whitespace() && !"<>".contains(*char)).collect();
    if !local.is_empty() && local.chars().all(is_plain) {
        return format!("{local}@{domain}");
    }
    let quoted = local.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{quoted}\"@{domain}")
}

/// Encodes lines for DATA: CR LF line endings, and dot-stuffing (RFC 5321 §4.5.2).
#[derive(Default)]
struct Lines {
    /// The last byte; none at the start.
    last: Option<u8>,
}

impl Lines {
    fn encode(&mut self, text: &[u8]) -> Vec<u8> {
        let mut encoded = Vec::with_capacity(text.len() + text.len() / 32);
        let (mut rest, mut unread) = (text, text);
        // Unlike `split_inclusive`, this searches many bytes at a time.
        while let Ok(length @ 1..) = io::BufRead::skip_until(&mut unread, b'\n') {
            let line = rest.get(..length).unwrap_or_default();
            rest = unread;
            if matches!(self.last, None | Some(b'\n')) && line.starts_with(b".") {
                encoded.push(b'.');
            }
            match line.strip_suffix(b"\n") {
                Some(text) => {
                    encoded.extend(text);
                    let is_whole = text.last().copied().or(self.last) == Some(b'\r');
                    encoded.extend(if is_whole { &b"\n"[..] } else { b"\r\n" });
                }
                None => encoded.extend(line),
            }
            self.last = line.last().copied();
        }
        encoded
    }

    /// What the last line lacks.
    const fn end(&self) -> &'static [u8] {
        match self.last {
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
            assert_eq!(path(address), written);
        }
    }

    #[test]
    fn lines_are_the_same_however_cut() {
        let text = b".a\n..b\r\n\r\r\n.\n\n.c";
        let whole = Lines::default().encode(text);
        assert_eq!(whole, b"..a\r\n...b\r\n\r\r\n..\r\n\r\n..c");
        for cut in 0..text.len() {
            let mut lines = Lines::default();
            let (first, second) = text.split_at(cut);
            assert_eq!([lines.encode(first), lines.encode(second)].concat(), whole);
        }
    }
}
