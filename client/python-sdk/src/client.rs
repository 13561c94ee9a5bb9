//! The operations on one cluster, each as a job.

use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fairpost::client::{self, ContentDisclosure, Event, OpenOutcome, Options};
use fairpost::{SealedMail, Trust, trust};
use pyo3::prelude::*;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::error::{Error, Result, saved_text};
use crate::evidence::{self, Pdf};
use crate::fork_safe_runtime::{self, ProcessLocal, inline, lock};
use crate::identity::Identity;
use crate::job::Job;
use crate::mail::{Mail, SealArguments};
use crate::membership::Membership;
use crate::stream::{InputSource, Spool};

/// Keeps a watch from spinning on an error that comes at once.
const WATCH_PAUSE: Duration = Duration::from_secs(1);

#[pyclass(module = "fairpost._native", frozen)]
pub(crate) struct Client {
    options: Options,
    is_offline: bool,
    /// See [`Membership::asked`].
    asked: Arc<AtomicU64>,
    /// Locked only under the GIL.
    state: Mutex<State>,
}

struct State {
    trust: Arc<Trust>,
    connection: ProcessLocal<fairpost::Client>,
}

impl Client {
    /// The newest trust known, without asking the cluster.
    fn trust(&self) -> Arc<Trust> {
        let mut state = lock(&self.state);
        if let Some(known) = state.connection.get().map(fairpost::Client::known_trust) {
            state.trust = known;
        }
        Arc::clone(&state.trust)
    }

    fn connect(&self, py: Python<'_>) -> Result<fairpost::Client> {
        let mut state = lock(&self.state);
        if let Some(client) = state.connection.get() {
            return Ok(client.clone());
        }
        let runtime = fork_safe_runtime::runtime(py)?;
        let _entered = runtime.enter();
        let client = fairpost::Client::new(state.trust.as_ref().clone(), self.options)?;
        state.connection = ProcessLocal::new(Some(client.clone()));
        Ok(client)
    }

    fn membership(&self, py: Python<'_>) -> Membership {
        let client = if self.is_offline { None } else { self.connect(py).ok() };
        Membership {
            known: self.trust(),
            client,
            deadline: self.options.deadline,
            asked: Arc::clone(&self.asked),
        }
    }

    /// A job that asks the cluster about the mail with this header.
    fn ask<T, F>(
        &self,
        py: Python<'_>,
        identity: &Identity,
        header: Vec<u8>,
        call: impl FnOnce(fairpost::Client, Arc<fairpost::Identity>, SealedMail) -> F + Send + 'static,
    ) -> Result<Job>
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
        F: Future<Output = Result<T>> + Send,
    {
        let (client, identity) = (self.connect(py)?, Arc::clone(&identity.0));
        Ok(Job::waiting(async move {
            let mail = SealedMail::read_header(header.as_slice())?;
            Box::pin(call(client, identity, mail)).await
        }))
    }
}

fn seconds(timeout: f64) -> Result<Duration> {
    if timeout.is_nan() || timeout <= 0.0 {
        return Err(Error::Value(format!("timeout must be positive, not {timeout}")));
    }
    Ok(Duration::try_from_secs_f64(timeout).unwrap_or(Duration::MAX))
}

#[pymethods]
impl Client {
    #[new]
    fn new(py: Python<'_>, trust: InputSource, timeout: f64, is_offline: bool) -> Result<Self> {
        let (usual, deadline) = (Options::default(), seconds(timeout)?);
        // As with the command's --timeout, more time in all is more time for each server.
        let attempt = (deadline / 6).clamp(usual.attempt, usual.deadline);
        let trust = inline(py, || Ok(trust::parse(&saved_text(trust.open()?, "TRUST")?)?))?;
        let state = State { trust: Arc::new(trust), connection: ProcessLocal::new(None) };
        let options = Options { attempt, deadline, ..usual };
        Ok(Self { options, is_offline, asked: Arc::default(), state: Mutex::new(state) })
    }

    fn cluster(&self) -> String {
        lock(&self.state).trust.cluster().to_string()
    }

    fn close(&self) {
        let trust = self.trust();
        *lock(&self.state) = State { trust, connection: ProcessLocal::new(None) };
    }

    fn refresh(&self, py: Python<'_>) -> Result<Job> {
        let client = self.connect(py)?;
        Ok(Job::waiting(async move { Ok(trust::to_text(&client.latest_trust().await).into_bytes()) }))
    }

    fn seal(&self, py: Python<'_>, sender: &Identity, sealing: SealArguments) -> Job {
        let (sender, membership) = (Arc::clone(&sender.0), self.membership(py));
        Job::blocking(move |cancel| sealing.run(&sender, &membership, cancel))
    }

    /// `check`: whether the sender must be certified now. The cluster's calls check that themselves.
    fn read_header(&self, py: Python<'_>, mail: InputSource, check: bool) -> Job {
        let membership = check.then(|| self.membership(py));
        Job::blocking(move |cancel| {
            let mail = SealedMail::read_header(mail.open_until(cancel)?)?;
            if let Some(membership) = membership {
                membership.with_trust(cancel, |trust| {
                    Ok(mail.check(trust, fairpost::now()).map_err(client::Error::from)?)
                })?;
            }
            Ok(Mail::of(&mail, &[]))
        })
    }

    fn open(&self, py: Python<'_>, recipient: &Identity, mail: InputSource) -> Result<Job> {
        let (client, recipient) = (self.connect(py)?, Arc::clone(&recipient.0));
        // The SDK decrypts on the calling thread, which must not be one that other calls depend on.
        Ok(Job::blocking(move |cancel| {
            let mut mail = SealedMail::read(mail.open_until(cancel)?)?;
            let opening = Box::pin(async { Ok(Box::pin(client.open(&recipient, &mut mail)).await?) });
            match Handle::current().block_on(cancel.clone().during(opening))? {
                OpenOutcome::Opened { mail, .. } => Ok(Spool::of(mail)),
                OpenOutcome::Shut(outcome) => Err(Error::not_released(outcome.verdict)),
            }
        }))
    }

    fn refuse(&self, py: Python<'_>, identity: &Identity, header: Vec<u8>) -> Result<Job> {
        self.ask(py, identity, header, |client, identity, mail| async move {
            Ok(client.refuse(&identity, &mail).await?.verdict.to_string())
        })
    }

    fn withdraw(&self, py: Python<'_>, identity: &Identity, header: Vec<u8>) -> Result<Job> {
        self.ask(py, identity, header, |client, identity, mail| async move {
            Ok(client.withdraw(&identity, &mail).await?.verdict.to_string())
        })
    }

    fn status(&self, py: Python<'_>, identity: &Identity, header: Vec<u8>) -> Result<Job> {
        self.ask(py, identity, header, |client, identity, mail| async move {
            Ok(client.status(&identity, &mail).await?.map(|outcome| outcome.verdict.to_string()))
        })
    }

    fn post(&self, py: Python<'_>, identity: &Identity, header: Vec<u8>) -> Result<Job> {
        self.ask(py, identity, header, |client, identity, mail| async move {
            Ok(client.post(&identity, &mail).await?.to_bytes())
        })
    }

    fn proof(&self, py: Python<'_>, identity: &Identity, header: Vec<u8>, disclose: bool) -> Result<Job> {
        let disclosure = if disclose { ContentDisclosure::Content } else { ContentDisclosure::Acceptance };
        self.ask(py, identity, header, move |client, identity, mail| async move {
            Ok(client.proof(&identity, &mail, disclosure).await?.0.to_bytes())
        })
    }

    fn watch(&self, py: Python<'_>, identity: &Identity, header: Vec<u8>, limit: f64) -> Result<Job> {
        let duration = seconds(limit)?;
        self.ask(py, identity, header, move |client, identity, mail| async move {
            let (mut watch, mut problem) = (client.watch(&identity, &mail)?, String::new());
            let verdict = Box::pin(async {
                loop {
                    match watch.next().await {
                        Ok(Some(Event::Decided(outcome))) => return Ok(outcome.verdict.to_string()),
                        Ok(Some(Event::Undecided)) => problem.clear(),
                        Ok(None) => return Err(client::Error::Undecided.into()),
                        Err(error) if error.is_retryable() => {
                            problem = format!(": {error}");
                            sleep(WATCH_PAUSE).await;
                        }
                        Err(error) => return Err(error.into()),
                    }
                }
            });
            let verdict = timeout(duration, verdict).await;
            verdict.map_err(|_| Error::Timeout(format!("no verdict within {limit} s{problem}")))?
        })
    }

    fn certificate(&self, pdf: Pdf) -> Job {
        let trust = self.trust();
        Job::blocking(move |cancel| pdf.write(&trust, cancel))
    }

    fn verify(
        &self,
        proof: InputSource,
        mail: Option<InputSource>,
        opening: Option<InputSource>,
        output: Option<PathBuf>,
        wants_content: bool,
    ) -> Job {
        let trust = self.trust();
        Job::blocking(move |cancel| {
            evidence::verify(&trust, proof, mail, opening, output, wants_content, cancel)
        })
    }
}
