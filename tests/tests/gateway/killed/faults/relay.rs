//! An SMTP proxy in front of Postfix. It records what Postfix queues, and misbehaves as relays do.

use std::collections::HashSet;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use fairpost::{Span, Timestamp};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// A mail that Postfix has queued.
#[derive(Clone)]
pub(crate) struct QueuedMail {
    pub(crate) at: Timestamp,
    pub(crate) to: String,
    /// Without its line breaks.
    pub(crate) text: String,
}

pub(crate) struct State {
    pub(crate) queued: Vec<QueuedMail>,
    /// The recipients that are deferred.
    pub(crate) greylisted: HashSet<String>,
    /// The recipient whose next mail is queued, but not confirmed.
    pub(crate) unconfirmed: Option<String>,
    /// How long each confirmation takes.
    pub(crate) delay: Duration,
    /// How many of the next `MAIL FROM` commands are deferred.
    pub(crate) deferred_senders: u32,
    /// The domain whose invitations are deferred after their content, as by a milter.
    pub(crate) limited: Option<&'static str>,
    /// How many mails may begin in each `RATE_LIMIT_PERIOD`.
    pub(crate) per_period: Option<u32>,
    /// How often Postfix has refused a command because its milter was gone.
    pub(crate) milter_refusals: usize,
    /// Each open connection holds a copy of the value that this had when it was opened.
    pub(crate) generation: Arc<()>,
    /// When the period began, and how many mails have begun in it.
    period: (Instant, u32),
    pub(super) clock_offset: Span,
}

const RATE_LIMIT_PERIOD: Duration = Duration::from_secs(6);

pub(crate) struct Relay {
    pub(super) address: SocketAddr,
    state: Arc<Mutex<State>>,
    connections: watch::Sender<usize>,
}

impl Relay {
    pub(super) async fn start(postfix: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let state = Arc::new(Mutex::new(State {
            queued: Vec::new(),
            greylisted: HashSet::new(),
            unconfirmed: None,
            delay: Duration::ZERO,
            deferred_senders: 0,
            limited: None,
            per_period: None,
            milter_refusals: 0,
            generation: Arc::default(),
            period: (Instant::now(), 0),
            clock_offset: Span::from_seconds(0),
        }));
        let (address, (connections, limit)) = (listener.local_addr().unwrap(), watch::channel(usize::MAX));
        tokio::spawn(serve(listener, postfix, Arc::clone(&state), limit));
        Self { address, state, connections }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// With 0, the open connections are cut too.
    pub(super) fn limit_connections(&self, limit: usize) {
        self.connections.send_replace(limit);
    }
}

async fn serve(
    listener: TcpListener,
    postfix: SocketAddr,
    state: Arc<Mutex<State>>,
    limit: watch::Receiver<usize>,
) {
    let open_connections = Arc::new(());
    while let Ok((client, _)) = listener.accept().await {
        if Arc::strong_count(&open_connections) > *limit.borrow() {
            continue;
        }
        let (mut limit, connection_slot, state) =
            (limit.clone(), Arc::clone(&open_connections), Arc::clone(&state));
        tokio::spawn(async move {
            let _generation = Arc::clone(&state.lock().unwrap().generation);
            tokio::select! {
                biased;
                _ = limit.wait_for(|limit| *limit == 0) => {}
                _ = forward(client, postfix, &state, connection_slot) => {}
            }
        });
    }
}

async fn connect(postfix: SocketAddr) -> io::Result<(BufReader<TcpStream>, String)> {
    let postfix = TcpStream::connect(postfix).await?;
    postfix.set_nodelay(true)?;
    let mut postfix = BufReader::new(postfix);
    let greeting = smtp_exchange(&mut postfix, b"").await?;
    Ok((postfix, greeting))
}

async fn forward(
    client: TcpStream,
    address: SocketAddr,
    state: &Mutex<State>,
    connection_slot: Arc<()>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let (mut client, mut to) = (BufReader::new(client), String::new());
    let (mut postfix, mut reply) = connect(address).await?;
    loop {
        client.write_all(reply.as_bytes()).await?;
        let is_content = reply.starts_with("354");
        let request = read_until(&mut client, if is_content { b"\r\n.\r\n" } else { b"\r\n" }).await?;
        let text = String::from_utf8_lossy(&request).into_owned();
        if text == "QUIT\r\n" {
            let reply = smtp_exchange(&mut postfix, &request).await?;
            // The client may connect again as soon as it has the reply.
            drop(connection_slot);
            return client.write_all(reply.as_bytes()).await;
        }
        if let Some(path) = text.strip_prefix("RCPT TO:<") {
            to = path.split('>').next().unwrap().to_owned();
        }
        let deferral = state.lock().unwrap().deferral(&text, &to);
        reply = match deferral {
            Some(deferral) if is_content => {
                // Only a new connection keeps Postfix from waiting for that content.
                postfix = connect(address).await?.0;
                smtp_exchange(&mut postfix, b"EHLO relay.example.org\r\n")
                    .await
                    .map(|_| deferral.to_owned())?
            }
            Some(deferral) => deferral.to_owned(),
            None => smtp_exchange(&mut postfix, &request).await?,
        };
        state.lock().unwrap().milter_refusals +=
            usize::from(reply.starts_with("451 4.7.1 Service unavailable"));
        if is_content && reply.starts_with("250") {
            let delay = state.lock().unwrap().record_mail(&to, &text);
            match delay {
                Some(delay) => tokio::time::sleep(delay).await,
                None => return read_until(&mut client, b"never").await.map(drop),
            }
        }
    }
}

impl State {
    fn deferral(&mut self, command: &str, to: &str) -> Option<&'static str> {
        if command.starts_with("MAIL FROM") && self.deferred_senders > 0 {
            self.deferred_senders -= 1;
            return Some("450 4.7.1 Error: too much mail\r\n");
        }
        if let Some(limit) = self.per_period.filter(|_| command.starts_with("MAIL FROM")) {
            let (started_at, count) = self.period;
            self.period = if started_at.elapsed() < RATE_LIMIT_PERIOD {
                (started_at, count + 1)
            } else {
                (Instant::now(), 1)
            };
            return (self.period.1 > limit).then_some("450 4.7.1 Error: too much mail\r\n");
        }
        let author = command.lines().find(|line| line.starts_with("From:")).unwrap_or_default();
        if self.limited.is_some_and(|domain| author.contains(&format!("@{domain}"))) {
            return Some("451 4.7.1 Ratelimit exceeded\r\n");
        }
        (command.starts_with("RCPT TO") && self.greylisted.contains(to))
            .then_some("450 4.2.0 Recipient address rejected: Greylisted\r\n")
    }

    /// Records a queued mail. Returns the delay of its confirmation, or `None` if it is never confirmed.
    fn record_mail(&mut self, to: &str, mail: &str) -> Option<Duration> {
        let text = mail.replace("=\r\n", "").split_whitespace().collect::<Vec<_>>().join(" ");
        self.queued.push(QueuedMail { at: fairpost::now().plus(self.clock_offset), to: to.to_owned(), text });
        self.unconfirmed.take_if(|address| address == to).is_none().then_some(self.delay)
    }
}

async fn smtp_exchange(postfix: &mut BufReader<TcpStream>, request: &[u8]) -> io::Result<String> {
    postfix.write_all(request).await?;
    let mut reply = String::new();
    loop {
        let line = read_until(postfix, b"\r\n").await?;
        reply += &String::from_utf8_lossy(&line);
        if line.get(3) != Some(&b'-') {
            return Ok(reply);
        }
    }
}

async fn read_until(stream: &mut BufReader<TcpStream>, end: &[u8]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while !bytes.ends_with(end) {
        if stream.read_until(b'\n', &mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(bytes)
}
