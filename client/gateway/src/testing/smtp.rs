//! A scripted SMTP server, and an empty directory for the recipients behind it.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// An event that the scripted server recorded.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SmtpEvent {
    Connection,
    Command(String),
    /// A mail, as it was sent, with its last dot.
    Mail(String),
}

/// Returns the reply to a command or to a mail's final dot; `None` closes the connection.
type Script = dyn Fn(&str) -> Option<&'static str> + Send + Sync;

/// Starts an SMTP server that replies according to `script` and handles one connection at a time.
pub(crate) async fn serve(
    script: impl Fn(&str) -> Option<&'static str> + Send + Sync + 'static,
) -> (SocketAddr, UnboundedReceiver<SmtpEvent>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (event_sender, events) = unbounded_channel();
    let script: Arc<Script> = Arc::new(script);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let _ = event_sender.send(SmtpEvent::Connection);
            let mut next_reply = script("").map(str::to_owned);
            while let Some(reply) = next_reply {
                let mut line = String::new();
                if stream.write_all(reply.as_bytes()).await.is_err()
                    || stream.read_line(&mut line).await.unwrap_or(0) == 0
                {
                    break;
                }
                next_reply = script(line.trim_end()).map(str::to_owned);
                if line != "DATA\r\n"
                    || !next_reply.as_ref().is_some_and(|next_reply| next_reply.starts_with("354"))
                {
                    let _ = event_sender.send(SmtpEvent::Command(line.trim_end().to_owned()));
                    continue;
                }
                let _ = stream.write_all(next_reply.unwrap().as_bytes()).await;
                // `read_line` would validate the whole mail again for each line.
                let mut mail = Vec::new();
                while !mail.ends_with(b"\r\n.\r\n")
                    && mail != b".\r\n"
                    && stream.read_until(b'\n', &mut mail).await.unwrap_or(0) > 0
                {}
                let _ = event_sender.send(SmtpEvent::Mail(String::from_utf8(mail).unwrap()));
                next_reply = script(".").map(str::to_owned);
            }
        }
    });
    (address, events)
}

const EHLO: &str = "250-mx.example.org\r\n250-PIPELINING\r\n250-SIZE 25000000\r\n250 8BITMIME\r\n";

/// The script of a server that accepts everything.
pub(crate) fn accept_all(command: &str) -> Option<&'static str> {
    Some(match command {
        "" => "220-mx.example.org ESMTP\r\n220 welcome\r\n",
        "DATA" => "354 go on\r\n",
        "." => "250 2.0.0 Ok: queued as 4abc\r\n",
        command if command.starts_with("EHLO") => EHLO,
        _ => "250 2.1.0 Ok\r\n",
    })
}

/// Starts an empty card directory and returns the `[cards]` table for it, so that no other directory is queried.
pub(crate) async fn no_cards() -> String {
    let url = super::serve_http(axum::Router::new()).await;
    format!("[cards]\ndirectories = {{ 'example.net' = '{url}' }}\n")
}
