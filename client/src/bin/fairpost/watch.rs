//! `fairpost watch`.

use std::future::pending;
use std::io;
use std::mem;
use std::os::fd::AsFd as _;

use clap::Args;
use fairpost::client::{Error, Event};
use serde::Serialize;
use tokio::io::Interest;
use tokio::net::unix::pipe;

use crate::exit::Exit;
use crate::files::{SealedMailArgs, block_on};
use crate::mail_status_commands::load_header;
use crate::output::{OutputFormat, VERSION, meaning, word};
use crate::wait_notice::with_wait_notice;

/// Wait for the verdict on a mail that you sent or received, and show it as soon as there is one.
///
/// It keeps waiting when servers fail or restart. It exits without a verdict when none can be reached for as long as
/// --timeout says, or when nobody reads its output any more.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost watch --identity anna.id --cluster cluster.trust sealed.eml")]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    exchange: SealedMailArgs,
    #[command(flatten)]
    form: OutputFormat,
}

/// The JSON form of an event.
#[derive(Serialize)]
struct Seen<'s> {
    version: u32,
    time: String,
    exchange: &'s str,
    verdict: String,
    meaning: &'static str,
    expires: &'s str,
}

impl WatchArgs {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        block_on(async {
            tokio::select! {
                told = self.tell() => told,
                () = unread() => Ok(Exit::Yes),
            }
        })
    }

    async fn tell(&self) -> anyhow::Result<Exit> {
        let (identity, client, mail) = load_header(&self.exchange)?;
        let (exchange, expires) = (mail.exchange().to_string(), mail.terms().expires.to_string());
        let mut watch = client.watch(&identity, &mail)?;
        let (mut told, mut rejected) = (false, false);
        loop {
            // After the cluster's first answer, silence only means that there is no verdict yet.
            let next =
                if told || rejected { watch.next().await } else { with_wait_notice(watch.next()).await };
            let event = match next {
                // As where this machine's clock is fast. The watch goes on.
                Err(error @ Error::Rejected(_)) if error.is_retryable() => {
                    if !mem::replace(&mut rejected, true) {
                        say!("{error}. Still watching.");
                    }
                    continue;
                }
                event => event?,
            };
            let verdict = match event {
                Some(Event::Undecided) => None,
                Some(Event::Decided(outcome)) => Some(outcome.verdict),
                None => return Ok(Exit::Yes),
            };
            let seen = Seen {
                version: VERSION,
                time: fairpost::now().to_string(),
                exchange: &exchange,
                verdict: word(verdict),
                meaning: verdict.map_or("no verdict yet", meaning),
                expires: &expires,
            };
            // People are told once that there is nothing yet; programs get every sign of life.
            let again = told && verdict.is_none();
            self.form.print_line(&seen, |seen| match verdict {
                None if again => String::new(),
                None => format!("{}: {} (the deadline is {expires})\n", seen.verdict, seen.meaning),
                Some(_) => format!("{}: {}\n", seen.verdict, seen.meaning),
            })?;
            told = true;
        }
    }
}

/// Waits until the reader of standard output closes it, as `head` does. Never completes unless it is a pipe or socket.
async fn unread() {
    let output = io::stdout().as_fd().try_clone_to_owned();
    let Ok(output) = output.and_then(pipe::Sender::from_owned_fd_unchecked) else {
        return pending().await;
    };
    while let Ok(ready) = output.ready(Interest::WRITABLE).await {
        if ready.is_write_closed() {
            return;
        }
        // It can be written, which is no news: this waits for the next change.
        let _ = output.try_io(|| Err::<(), _>(io::ErrorKind::WouldBlock.into()));
    }
}
