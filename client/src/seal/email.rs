//! Turns a letter into an e-mail that is ready to send. The command and the Python package seal with this too.
//!
//! The [crate's front page](crate) has an example.

use std::io::{self, BufReader, BufWriter, Read, Seek};
use std::path::{Path, PathBuf};

use fairpost_proto::ids::{Protocol, Span, Timestamp};
use fairpost_proto::trust::Trust;

use super::cover_text::CoverText;
use super::{Addressee, Sealed};
use crate::files::secret_file::{self, OutputPath};
use crate::files::spool::{self, Spool};
use crate::messages::draft::Draft;
use crate::messages::file_import::secret::Secret;
use crate::messages::mail::mime_walk::{self, MimeLeafPart, PartVisitResult, Visitor};
use crate::messages::mail::{self, CoverMail};
use crate::messages::sealed_mail::{self, SealedMail};
use crate::pki::identity::Identity;

pub use crate::messages::draft::{Error as DraftError, FileKind, Warning};

/// How many attachments are remembered for a warning.
const MAX_ATTACHMENT_NAMES: usize = 100;

/// Why a letter was not sealed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The letter is an identity file, and [`Options::as_is`] is not set.
    #[error("this is an identity file, not a mail: the recipient would get its private keys")]
    IdentityAsContent,
    /// The letter is empty, or can't be read.
    #[error(transparent)]
    Draft(#[from] DraftError),
    /// Signing or encrypting failed.
    #[error(transparent)]
    Seal(#[from] super::Error),
    /// The sealed part can't be read back.
    #[error(transparent)]
    Header(#[from] sealed_mail::Error),
    /// The e-mail around the sealed part can't be written.
    #[error(transparent)]
    Cover(#[from] mail::Error),
    /// Reading or spooling failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// How to seal. Start from the default, and set fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The protocol variant: by default CMP2 for a recipient with a card, and else CMP1.
    pub protocol: Option<Protocol>,
    /// How long the recipient has to accept. The default is three days.
    pub lifetime: Span,
    /// The time of sealing; by default the system's.
    pub now: Option<Timestamp>,
    /// Replaces the English text of the e-mail around the sealed part.
    pub cover: Option<CoverText>,
    /// Writes only the sealed part (the encrypted attachment), without a cover mail around it.
    pub bare: bool,
    /// Seals the letter byte for byte, even private header fields such as Bcc, or an identity file.
    pub as_is: bool,
    /// Whether to make [`Email::opening`], as by default.
    pub opening: bool,
}

impl Default for Options {
    fn default() -> Self {
        let lifetime = super::Options::default().lifetime;
        Self { protocol: None, lifetime, now: None, cover: None, bare: false, as_is: false, opening: true }
    }
}

/// A sealed letter, in temporary files that are positioned at their start and vanish with it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Email {
    /// The e-mail (RFC 5322) to send, and to keep.
    pub message: Spool,
    /// The [opening](crate::content_proof), which can't be made later. Keep this plaintext from the recipient.
    pub opening: Option<Spool>,
    /// The terms and the exchange. It is enough for the sender's calls of [`Client`](crate::Client).
    pub header: SealedMail,
    /// What to show the sender before the e-mail is sent.
    pub warnings: Vec<Warning>,
}

/// Where [`Email::save_in`] has put an e-mail.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Files {
    /// `EXCHANGE.eml`.
    pub message: PathBuf,
    /// `EXCHANGE.opening`, which exists unless [`Options::opening`] was turned off.
    pub opening: PathBuf,
}

impl Email {
    /// Writes the opening and then the e-mail into new files of mode 0600, which are named after the exchange.
    ///
    /// # Errors
    ///
    /// If a file exists, or can't be written.
    pub fn save_in(&mut self, directory: &Path) -> Result<Files, secret_file::Error> {
        let path = |extension| directory.join(format!("{}.{extension}", self.header.exchange()));
        let files = Files { message: path("eml"), opening: path("opening") };
        let opening = self.opening.as_mut().map(|opening| (opening, &files.opening));
        for (content, path) in opening.into_iter().chain([(&mut self.message, &files.message)]) {
            OutputPath::find_new(path)?.write(|file| {
                content.rewind()?;
                spool::copy(&mut *content, file)?;
                content.rewind()
            })?;
        }
        Ok(files)
    }
}

/// Removes the private header fields of `letter`, seals it, and attaches it to an ordinary e-mail. Works offline, and
/// in constant memory.
///
/// # Errors
///
/// Any [`Error`]. The sender is then not bound by anything.
pub fn seal(
    sender: &Identity,
    to: Addressee<'_>,
    trust: &Trust,
    options: &Options,
    letter: impl Read + Seek,
) -> Result<Email, Error> {
    let draft = Draft::read(letter)?;
    let mut draft = if options.as_is { draft.as_is()? } else { draft };
    let content_warnings = check_content(&mut draft, options.as_is)?;

    let default_protocol = if matches!(to, Addressee::Card(_)) { Protocol::Cmp2 } else { Protocol::Cmp1 };
    let protocol = options.protocol.unwrap_or(default_protocol);
    let seal_options = super::Options { protocol, lifetime: options.lifetime, now: options.now };
    let mut message = Spool::new()?;
    let mut opening = options.opening.then(Spool::new).transpose()?;
    let out = BufWriter::new(&mut message);
    let sealed = match &mut opening {
        Some(opening) => super::seal_with_opening(sender, to, trust, seal_options, &mut draft, out, opening)?,
        None => super::seal_for(sender, to, trust, seal_options, &mut draft, out)?.0,
    };
    opening.iter_mut().try_for_each(Seek::rewind)?;
    message.rewind()?;
    let header = SealedMail::read_header(&mut message)?;
    message.rewind()?;

    let mut warnings = draft.warnings(&sealed.terms.recipient.address);
    warnings.extend(content_warnings);
    // With `bare`, the sealed part gets no cover mail.
    if !options.bare {
        message = wrap_in_cover_mail(&sealed, message, options.cover.as_ref())?;
        warnings.extend(Warning::of_length(message.size()?));
    }
    Ok(Email { message, opening, header, warnings })
}

fn wrap_in_cover_mail(
    sealed: &Sealed,
    sealed_part: Spool,
    text: Option<&CoverText>,
) -> Result<Spool, mail::Error> {
    let terms = &sealed.terms;
    let domain = terms.sender.address.as_str().rsplit_once('@').map(|(_, domain)| domain);
    // A Message-ID has at most 250 characters.
    let domain = domain.filter(|domain| domain.len() <= 250 - 33).unwrap_or("invalid");
    let cover = CoverMail {
        from: &terms.sender.address,
        to: &terms.recipient.address,
        expires: terms.expires,
        exchange: sealed.exchange,
        protocol: terms.protocol,
        message_id: &format!("{:.32}@{domain}", sealed.exchange.to_string()),
        date: terms.created,
    };
    let mut packed = Spool::new()?;
    let out = BufWriter::new(&mut packed);
    match text {
        Some(text) => text.pack(&cover, BufReader::new(sealed_part), out),
        None => mail::pack(&cover, BufReader::new(sealed_part), out),
    }?;
    packed.rewind()?;
    Ok(packed)
}

/// Looks for content that was probably given by mistake. Leaves the draft at its start.
fn check_content(draft: &mut (impl Read + Seek), as_is: bool) -> Result<Vec<Warning>, Error> {
    let secret = Secret::of(&mut *draft)?;
    if secret == Some(Secret::Identity) && !as_is {
        return Err(Error::IdentityAsContent);
    }
    let mut start = Vec::new();
    draft.rewind()?;
    draft.by_ref().take(mail::MAGIC.len() as u64).read_to_end(&mut start)?;
    draft.rewind()?;
    let mut findings = Findings {
        is_already_sealed: start == mail::MAGIC,
        has_secret: secret.is_some(),
        ..Findings::default()
    };
    // A letter that the parser refuses can still be sealed, and sealing reports one that can't be read.
    let _ = mime_walk::walk(&mut *draft, &mut findings);
    draft.rewind()?;
    let warnings = [
        findings.is_already_sealed.then_some(Warning::AlreadySealed),
        findings.has_secret.then_some(Warning::HasSecret),
        (!findings.empty_attachments.is_empty())
            .then_some(Warning::EmptyAttachments { names: findings.empty_attachments }),
        (!findings.invalid_pdfs.is_empty()).then_some(Warning::InvalidPdfs { names: findings.invalid_pdfs }),
    ];
    Ok(warnings.into_iter().flatten().collect())
}

#[derive(Default)]
struct Findings {
    is_already_sealed: bool,
    has_secret: bool,
    empty_attachments: Vec<String>,
    invalid_pdfs: Vec<String>,
}

impl Visitor for Findings {
    fn visit(&mut self, leaf: &MimeLeafPart, _: &mut dyn Read) -> Result<PartVisitResult, mail::Error> {
        self.is_already_sealed |= leaf.head.starts_with(mail::MAGIC);
        if let Some(name) = &leaf.name {
            self.has_secret |= Secret::of_head(&leaf.head).is_some();
            if leaf.head.is_empty() && self.empty_attachments.len() < MAX_ATTACHMENT_NAMES {
                self.empty_attachments.push(name.clone());
            }
            // The traversal does not decode uuencode.
            if FileKind::lacks_pdf_header(name, leaf.media_type.as_deref().unwrap_or_default(), &leaf.head)
                && !leaf.head.trim_ascii_start().starts_with(b"begin ")
                && self.invalid_pdfs.len() < MAX_ATTACHMENT_NAMES
            {
                self.invalid_pdfs.push(name.clone());
            }
        }
        Ok(PartVisitResult::Consumed)
    }
}
