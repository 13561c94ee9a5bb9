//! Sealing a mail, and what Python is told about a sealed one.

use std::io::{self, Seek as _};
use std::path::{Path, PathBuf};

use fairpost::internal::address;
use fairpost::internal::secret_file::OutputPath;
use fairpost::internal::state_directory::SentMail;
use fairpost::seal::cover_text::CoverText;
use fairpost::seal::email::Warning;
use fairpost::seal::{Addressee, email};
use fairpost::{Card, Identity, SealedMail, Span, Spool, output_guard};
use pyo3::prelude::*;

use crate::error::{Error, Result};
use crate::job::{CancellationSignal, Job};
use crate::membership::Membership;
use crate::stream::{self, CancellableReader, InputSource};

/// Times are milliseconds since the epoch.
#[derive(IntoPyObject)]
pub(crate) struct MailMetadata {
    exchange: String,
    sender: String,
    recipient: String,
    protocol: String,
    created: u64,
    expires: u64,
}

impl MailMetadata {
    pub(crate) fn of(terms: &fairpost_proto::delivery_terms::DeliveryTerms) -> Self {
        Self {
            exchange: terms.exchange().to_string(),
            sender: terms.sender.address.to_string(),
            recipient: terms.recipient.address.to_string(),
            protocol: terms.protocol.to_string(),
            created: terms.created.millis(),
            expires: terms.expires.millis(),
        }
    }
}

#[derive(IntoPyObject)]
pub(crate) struct Mail {
    terms: MailMetadata,
    header: Vec<u8>,
    warnings: Vec<String>,
    /// The file to which `seal` wrote the opening.
    opening: Option<PathBuf>,
}

impl Mail {
    pub(crate) fn of(mail: &SealedMail, warnings: &[Warning]) -> Self {
        let warnings = warnings.iter().map(ToString::to_string).collect();
        Self { terms: MailMetadata::of(mail.terms()), header: mail.header(), warnings, opening: None }
    }
}

#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct SealArguments {
    content: InputSource,
    /// None: seal to `address`.
    card: Option<String>,
    address: String,
    output: Option<PathBuf>,
    opening: Option<PathBuf>,
    wants_opening: bool,
    /// Whether the opening goes into the state directory.
    stores_opening: bool,
    lifetime: u64,
    cover: Option<(String, String)>,
    bare: bool,
    as_is: bool,
}

impl SealArguments {
    /// Also returns the opening if it is for a file object, and the job that writes the e-mail once that is stored.
    pub(crate) fn run(
        self,
        sender: &Identity,
        membership: &Membership,
        cancel: &CancellationSignal,
    ) -> Result<(Mail, Option<stream::Spool>, Job)> {
        let recipient = address::read(&self.address)?;
        if let (Some(output), Some(opening)) = (&self.output, &self.opening)
            && output_guard::is_same_file(output, opening)
        {
            return Err(Error::Value("output and opening name the same file".into()));
        }
        let opening_file = self.opening.as_deref().map(OutputPath::find_new).transpose()?;
        let file = self.output.as_deref().map(resolve_output).transpose()?;
        let mut content = self.content.open_until(cancel)?;
        if content.stream_position().is_err() {
            // A pipe can't be read twice.
            content = InputSource::Spool(Spool::of(content)?).open_until(cancel)?;
        }
        let card = self.card.as_deref().map(Card::parse).transpose()?;
        let to = card.as_ref().map_or(Addressee::Address(&recipient), Addressee::Card);
        let mut options = email::Options::default();
        options.lifetime = Span::from_seconds(self.lifetime);
        options.cover = self.cover.map(|(subject, text)| CoverText::new(subject, text));
        options.bare = self.bare;
        options.as_is = self.as_is;
        options.opening = self.wants_opening;
        let email::Email { message, opening, header, warnings, .. } =
            membership.with_trust(cancel, |trust| {
                content.rewind()?;
                match email::seal(sender, to, trust, &options, &mut content) {
                    // A newer trust file can cure only this kind.
                    Err(email::Error::Seal(error)) => Err(error.into()),
                    other => Ok(other),
                }
            })??;
        let (opening_path, opening_spool) = match opening {
            Some(opening) if self.stores_opening => {
                let opening = CancellableReader(opening, cancel);
                let stored = SentMail::store(header.exchange(), opening, &header.header());
                (Some(stored.map_err(explain_store_error)?.opening), None)
            }
            Some(opening) => (self.opening, stream::deliver(opening, opening_file, cancel)?),
            None => (None, None),
        };
        let write = Job::blocking(move |cancel| stream::deliver(message, file, cancel));
        Ok((Mail { opening: opening_path, ..Mail::of(&header, &warnings) }, opening_spool, write))
    }
}

fn explain_store_error(error: fairpost::FileError) -> Error {
    let fairpost::FileError::Io { path, source } = error else { return error.into() };
    let message = format!(
        "{source}. The mail's opening can't be stored: pass a path as `opening`, or set XDG_STATE_HOME to a writable \
         directory that you keep"
    );
    Error::Os(io::Error::new(source.kind(), message), Some(path))
}

/// A new file must still be new when it is written, since a concurrent call may put its own mail there.
fn resolve_output(path: &Path) -> Result<OutputPath> {
    if !path.exists() {
        return Ok(OutputPath::find_new(path)?);
    }
    output_guard::check(path)?;
    Ok(OutputPath::find(path)?)
}
