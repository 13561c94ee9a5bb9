//! Submits Anna's mail: to Postfix's certified port, or directly to the gateway if there is no Postfix.

use std::net::SocketAddr;

use anyhow::ensure;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::config::Config;
use crate::frontends::lmtp::login::LoginSecret;

/// Where Anna's mails are submitted.
#[derive(Clone, Copy, Debug)]
pub(super) enum DemoMailSubmitter {
    /// Postfix, over SMTP.
    Postfix(SocketAddr),
    /// The gateway, over LMTP.
    Gateway(SocketAddr),
    /// The gateway's port for mail from outside, which needs no login.
    Inbound(SocketAddr),
}

impl DemoMailSubmitter {
    /// Submits a mail, as a mail client would.
    pub(super) async fn submit(
        self,
        config: &Config,
        from: &str,
        to: &str,
        mail: &str,
    ) -> anyhow::Result<()> {
        let (address, hello) = match self {
            Self::Postfix(address) => (address, "EHLO"),
            Self::Gateway(address) | Self::Inbound(address) => (address, "LHLO"),
        };
        let mut stream = BufReader::new(TcpStream::connect(address).await?);
        read_reply(&mut stream).await?;
        send_command(&mut stream, &format!("{hello} localhost")).await?;
        if let Self::Gateway(_) = self {
            let secret = LoginSecret::read(&config.login_secret_file())?;
            let reply = send_command(&mut stream, "AUTH CRAM-MD5").await?;
            send_command(&mut stream, &secret.respond(reply.trim_start_matches("334 "))?).await?;
        }
        for command in [&format!("MAIL FROM:<{from}>"), &format!("RCPT TO:<{to}>"), "DATA"] {
            send_command(&mut stream, command).await?;
        }
        for line in mail.lines() {
            // A line that begins with a dot gets another one (RFC 5321 §4.5.2).
            let dot = if line.starts_with('.') { "." } else { "" };
            stream.write_all(format!("{dot}{line}\r\n").as_bytes()).await?;
        }
        send_command(&mut stream, ".").await?;
        stream.write_all(b"QUIT\r\n").await?;
        Ok(())
    }
}

async fn send_command(stream: &mut BufReader<TcpStream>, command: &str) -> anyhow::Result<String> {
    stream.write_all(format!("{command}\r\n").as_bytes()).await?;
    read_reply(stream).await
}

/// Reads an SMTP reply, and fails if it is negative.
async fn read_reply(stream: &mut BufReader<TcpStream>) -> anyhow::Result<String> {
    let mut text = String::new();
    loop {
        let mut line = String::new();
        ensure!(stream.read_line(&mut line).await? > 0, "the mail server hung up");
        text.push_str(line.trim_end());
        // A dash after the code says that more lines follow.
        if line.as_bytes().get(3) != Some(&b'-') {
            break;
        }
        text.push(' ');
    }
    ensure!(text.starts_with(['2', '3']), "the mail was refused: {text}");
    Ok(text)
}
