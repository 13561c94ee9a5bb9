//! Loads the keys, mails and clients that arguments name, and writes results to files.

use std::fs::{self, File};
use std::io::{self, BufRead as _, IsTerminal, Read, Seek, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use fairpost::client::{Client, Options};
use fairpost::identity::Identity;
use fairpost::internal::file_import::{self, FileType};
pub(crate) use fairpost::internal::path_args::named;
use fairpost::internal::secret_file::OutputPath;
use fairpost::seal::email::Warning;
use fairpost::trust::{self, Trust};
use fairpost::{Card, SealedMail, Spool, output_guard};
use fairpost_proto::ids::{ExchangeId, Span};

use crate::duration::span;
use crate::exit::UsageError;
use crate::trust_cache::{self, CachingClient};

/// The caller's identity.
#[derive(Debug, Args)]
pub(crate) struct IdentityArgs {
    /// Your identity file.
    #[arg(long, value_name = "FILE", env = "FAIRPOST_IDENTITY", value_parser = named())]
    pub(crate) identity: PathBuf,
}

impl IdentityArgs {
    pub(crate) fn load(&self) -> anyhow::Result<Identity> {
        load_identity(&self.identity)
    }
}

/// Which cluster.
#[derive(Debug, Args)]
pub(crate) struct TrustFileArgs {
    /// The cluster's trust file, from a source that you trust.
    #[arg(long, value_name = "FILE", env = "FAIRPOST_CLUSTER", value_parser = named())]
    pub(crate) cluster: PathBuf,
}

impl TrustFileArgs {
    pub(crate) fn load(&self) -> anyhow::Result<Trust> {
        load_trust(&self.cluster)
    }
}

pub(crate) fn load_trust(path: &Path) -> anyhow::Result<Trust> {
    explain_wrong_file_type(trust::load(path), path, FileType::Trust)
}

pub(crate) fn load_card(path: &Path) -> anyhow::Result<Card> {
    explain_wrong_file_type(Card::parse(&read_pem_text(path)?), path, FileType::Card)
}

pub(crate) fn load_identity(path: &Path) -> anyhow::Result<Identity> {
    explain_wrong_file_type(Identity::load(path), path, FileType::Identity)
}

/// A sealed mail, the cluster to ask about it, and the caller's identity.
#[derive(Debug, Args)]
pub(crate) struct SealedMailArgs {
    #[command(flatten)]
    who: IdentityArgs,
    #[command(flatten)]
    cluster: TrustFileArgs,
    /// The total timeout, across all servers: 30s, 2m. More than 30s also gives each server more time, for slow
    /// networks.
    #[arg(long, value_name = "TIME", default_value = "30s", env = "FAIRPOST_TIMEOUT", value_parser = span)]
    timeout: Span,
    /// The sealed mail, or the sealed attachment alone; - or nothing for standard input. Its sender may give the
    /// exchange ID instead, if `fairpost seal` stored the mail in the state directory.
    #[arg(value_name = "SEALED", default_value = "-")]
    pub(crate) mail: PathBuf,
}

/// The loaded identity, client and mail that [`SealedMailArgs`] names.
pub(crate) struct LoadedCommandInputs {
    pub(crate) identity: Identity,
    pub(crate) client: CachingClient,
    pub(crate) mail: SealedMail,
}

impl SealedMailArgs {
    /// Loads the caller's identity and creates the client, without reading the mail. Call this within a Tokio runtime.
    pub(crate) fn load_identity_and_client(&self) -> anyhow::Result<(Identity, CachingClient)> {
        let identity = self.who.load()?;
        let trust = trust_cache::or_cached(self.cluster.load()?);
        Ok((identity, CachingClient(Client::new(trust, client_options(self.timeout))?)))
    }

    /// Loads the identity, the client and the whole mail. Call this within a Tokio runtime.
    pub(crate) fn load(&self) -> anyhow::Result<LoadedCommandInputs> {
        let (identity, client) = self.load_identity_and_client()?;
        Ok(LoadedCommandInputs { identity, client, mail: read_sealed_mail(&self.mail)? })
    }

    /// The paths of the identity, the trust file and the mail.
    pub(crate) fn files(&self) -> [&Path; 3] {
        [&self.who.identity, &self.cluster.cluster, &self.mail]
    }
}

/// The client options for `--timeout`: each attempt gets a sixth of it, but at least the default, and not so long that
/// a watch would stay with a silent server.
fn client_options(timeout: Span) -> Options {
    const MAX_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
    let defaults = Options::default();
    let deadline = Duration::from_millis(timeout.millis());
    Options { attempt: (deadline / 6).clamp(defaults.attempt, MAX_ATTEMPT_TIMEOUT), deadline, ..defaults }
}

/// Reads a sealed mail from a file or standard input.
pub(crate) fn read_sealed_mail(path: &Path) -> anyhow::Result<SealedMail> {
    SealedMail::read(open_sealed(path)?).with_context(|| display_name(path))
}

/// The exchange ID that was given in place of a file's name.
pub(crate) fn exchange_id(path: &Path) -> Option<ExchangeId> {
    let bytes = hex::decode(path.as_os_str().as_encoded_bytes()).ok()?.try_into().ok()?;
    (!path.exists()).then(|| ExchangeId::new(bytes))
}

/// Like `open`, and explains that an exchange ID can't stand in for this sealed mail.
pub(crate) fn open_sealed(path: &Path) -> anyhow::Result<Box<dyn Read>> {
    if exchange_id(path).is_some() {
        bail!(
            "{}: no such file. An exchange ID is not enough to read a mail, or to ask about one that is not in your \
             state directory: give the sender's or the recipient's copy of the sealed mail",
            path.display()
        );
    }
    open(path)
}

/// A file, or standard input for `-`.
pub(crate) fn open(path: &Path) -> anyhow::Result<Box<dyn Read>> {
    if is_dash(path) {
        if io::stdin().is_terminal() {
            say!("fairpost: reading from standard input; end with Ctrl-D");
        }
        return Ok(Box::new(io::stdin().lock()));
    }
    Ok(Box::new(File::open(path).with_context(|| display_name(path))?))
}

/// Checks that at most one of the two paths is standard input, which can be read only once.
pub(crate) fn check_not_both_stdin(first: &Path, second: &Path) -> Result<(), UsageError> {
    if is_dash(first) && is_dash(second) {
        let message = "only one input can come from standard input: give a file name for the other";
        return Err(UsageError(message.to_owned()));
    }
    Ok(())
}

/// Checks that the output would not overwrite one of its inputs, under any name: there may be no other copy.
pub(crate) fn check_no_input_overwritten(output: &Path, inputs: &[&Path]) -> Result<(), UsageError> {
    let Some(output_id) = regular_file_id(output, io::stdout()) else { return Ok(()) };
    match inputs.iter().find(|input| regular_file_id(input, io::stdin()) == Some(output_id)) {
        Some(input) => Err(UsageError(format!(
            "the output would overwrite its input, {}: write it to another file",
            display_name(input)
        ))),
        None => Ok(()),
    }
}

/// Checks that no output would overwrite another; - is standard output.
pub(crate) fn check_distinct_outputs(outputs: &[&Path]) -> Result<(), UsageError> {
    let resolved = |path: &Path| if is_dash(path) { PathBuf::from("/dev/stdout") } else { path.to_owned() };
    for (index, output) in outputs.iter().enumerate() {
        if outputs
            .iter()
            .take(index)
            .any(|other| output_guard::is_same_file(&resolved(output), &resolved(other)))
        {
            let name = resolved(output);
            return Err(UsageError(format!(
                "two outputs name the same file, {}: give each its own",
                name.display()
            )));
        }
    }
    Ok(())
}

/// Prints each warning, with the flag that avoids an omitted header field (`LeftOut`) or an oversized mail (`Long`).
pub(crate) fn warn(warnings: impl IntoIterator<Item = Warning>) {
    for warning in warnings {
        let advice = match warning {
            Warning::LeftOut { .. } => " (--as-is keeps it)",
            Warning::Long { .. } => " (--bare writes only the encrypted attachment, without the cover mail)",
            _ => "",
        };
        say!("Warning: {warning}{advice}");
    }
}

/// Warns if a raw CBOR proof is written to a file whose name ends in `.pdf`.
pub(crate) fn warn_of_pdf_name(path: &Path, advice: &str) {
    if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("pdf")) {
        say!("Warning: {} gets a proof in CBOR, which no PDF viewer opens: {advice}", path.display());
    }
}

/// The device and inode of a regular file. The path `-` stands for `standard_stream`.
fn regular_file_id(path: &Path, standard_stream: impl AsFd) -> Option<(u64, u64)> {
    let metadata = if is_dash(path) {
        File::from(standard_stream.as_fd().try_clone_to_owned().ok()?).metadata()
    } else {
        fs::metadata(path)
    };
    metadata.ok().filter(fs::Metadata::is_file).map(|file| (file.dev(), file.ino()))
}

/// Extracts the PEM blocks from a file or standard input: a card, certificates, or a saved mail that contains them.
fn read_pem_text(path: &Path) -> anyhow::Result<String> {
    file_import::text(open(path)?).with_context(|| display_name(path))
}

/// If reading failed and the file at `path` has another type than `expected`, reports that type, which is more helpful
/// than the parse error.
fn explain_wrong_file_type<T, E: std::error::Error + Send + Sync + 'static>(
    result: Result<T, E>,
    path: &Path,
    expected: FileType,
) -> anyhow::Result<T> {
    let detect_type = || {
        // A pipe's data has been consumed, and opening a named pipe again would block for ever.
        fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
        let mut head = Vec::new();
        File::open(path).ok()?.take(1024).read_to_end(&mut head).ok()?;
        FileType::of(&head)
    };
    if result.is_err()
        && let Some(found) = detect_type().filter(|found| *found != expected)
    {
        bail!("cannot use {}: expected {expected}, but this is {found}", path.display());
    }
    result.with_context(|| path.display().to_string())
}

/// Like `open`, but seekable, so that the input can be read repeatedly.
pub(crate) fn open_seekable(path: &Path) -> anyhow::Result<Box<dyn ReadSeek>> {
    if !is_dash(path) {
        let file = File::open(path).with_context(|| display_name(path))?;
        if file.metadata().with_context(|| display_name(path))?.is_file() {
            return Ok(Box::new(io::BufReader::new(file)));
        }
    }
    Ok(Box::new(Spool::of(open(path)?).with_context(|| display_name(path))?))
}

/// [`Read`] and [`Seek`].
pub(crate) trait ReadSeek: Read + Seek {}
impl<T: Read + Seek> ReadSeek for T {}

/// Whether this stands for standard input or output.
fn is_dash(path: &Path) -> bool {
    path == Path::new("-")
}

/// A path as it is shown in messages.
pub(crate) fn display_name(path: &Path) -> String {
    if is_dash(path) { "standard input".to_owned() } else { path.display().to_string() }
}

/// Where a result goes.
#[derive(Debug, Args)]
pub(crate) struct OutputFileArgs {
    /// Write to this file instead of standard output, atomically. It replaces no key, opening, sealed mail or proof of
    /// posting, and no certificate that embeds an opening or a proof of posting.
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl OutputFileArgs {
    pub(crate) fn file(&self) -> Option<&Path> {
        self.output.as_deref().filter(|path| !is_dash(path))
    }

    /// Resolves the output path; `None` is standard output. Fails before any work is done if the path is not writable,
    /// or is one of `inputs`.
    pub(crate) fn resolve(&self, inputs: &[&Path]) -> anyhow::Result<Option<OutputPath>> {
        check_no_input_overwritten(self.file().unwrap_or(Path::new("-")), inputs)?;
        self.file().map(resolve_output).transpose()
    }

    /// Like `resolve`, for a proof or a certificate. Also fails if the file can't be made again.
    pub(crate) fn resolve_for_proof(
        &self,
        inputs: &[&Path],
        is_pdf: bool,
    ) -> anyhow::Result<Option<OutputPath>> {
        check_no_input_overwritten(self.file().unwrap_or(Path::new("-")), inputs)?;
        let Some(path) = self.file() else { return Ok(None) };
        let output = resolve_evidence_output(path)?;
        if !is_pdf {
            warn_of_pdf_name(path, "add --pdf for a certificate");
        }
        Ok(Some(output))
    }

    /// For binary output: fails before any work is done if it would go to a terminal.
    pub(crate) fn check_not_terminal(&self) -> anyhow::Result<()> {
        if self.file().is_none() && io::stdout().is_terminal() {
            let message =
                "refusing to write this to a terminal: give --output FILE, or redirect standard output";
            return Err(UsageError(message.to_owned()).into());
        }
        Ok(())
    }
}

/// Like [`OutputPath::find`], and explains why a file is refused although its directory would allow replacing it.
pub(crate) fn resolve_output(path: &Path) -> anyhow::Result<OutputPath> {
    OutputPath::find(path).map_err(|error| match fs::OpenOptions::new().write(true).open(path) {
        Err(denied) if denied.kind() == io::ErrorKind::PermissionDenied && path.is_file() => anyhow::anyhow!(
            "{}: {denied}: you need the right to write this file, which is also read before it is overwritten, in \
             case it has a key or an opening. Choose another file name, or remove the file",
            path.display()
        ),
        _ => error.into(),
    })
}

/// Like [`resolve_output`], and fails if the file can't be made again. A new file must still be new when it is written,
/// since a concurrent command may store its own evidence there.
pub(crate) fn resolve_evidence_output(path: &Path) -> anyhow::Result<OutputPath> {
    if !path.exists() {
        return Ok(OutputPath::find_new(path)?);
    }
    let output = resolve_output(path)?;
    output_guard::check(path)?;
    Ok(output)
}

/// Writes all of `result` to `destination`, or to standard output.
pub(crate) fn write(destination: Option<OutputPath>, result: &mut impl Read) -> anyhow::Result<()> {
    if let Some(destination) = destination {
        return Ok(destination.write(|file| copy(result, file))?);
    }
    let mut out = io::stdout().lock();
    copy(result, &mut out).and_then(|()| out.flush()).context("standard output")
}

/// Writes `result` to a file, unless that can't be made again.
pub(crate) fn write_guarded(path: &Path, result: &mut Spool) -> anyhow::Result<()> {
    output_guard::check_for(path, result)?;
    write(Some(resolve_output(path)?), result)
}

/// Copies byte for byte, except to a terminal, where a mail could inject escape sequences.
fn copy(result: &mut impl Read, out: &mut (impl Write + IsTerminal)) -> io::Result<()> {
    if out.is_terminal() {
        display(result, out)
    } else {
        fairpost::internal::spool::copy(result, out).map(drop)
    }
}

/// The maximum number of bytes of a line that are displayed at once.
const MAX_DISPLAY_CHUNK_BYTES: u64 = 64 * 1024;

/// Writes text to a terminal, replacing all control characters except line endings and tabs.
fn display(text: &mut impl Read, out: &mut impl Write) -> io::Result<()> {
    let sanitize = |char: char| match char {
        '\n' | '\t' => char,
        _ if char.is_control() => '\u{FFFD}',
        _ => char,
    };
    let (mut lines, mut line) = (io::BufReader::new(text), Vec::new());
    while lines.by_ref().take(MAX_DISPLAY_CHUNK_BYTES).read_until(b'\n', &mut line)? > 0 {
        // CRLF is a mail's line ending. A lone CR is replaced, since it could overwrite the line.
        let plain = String::from_utf8_lossy(&line).replace("\r\n", "\n");
        out.write_all(plain.chars().map(sanitize).collect::<String>().as_bytes())?;
        line.clear();
    }
    Ok(())
}

/// Runs a future on a new runtime. A DNS lookup may still be running at the end: it can't be canceled, and is not
/// waited for.
pub(crate) fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(work);
    runtime.shutdown_background();
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_timeout_gives_each_attempt_more_time() {
        for (timeout, attempt) in [(2, 5), (30, 5), (60, 10), (120, 20), (86_400, 30)] {
            let options = client_options(Span::from_seconds(timeout));
            let expected = (Duration::from_secs(timeout), Duration::from_secs(attempt));
            assert_eq!((options.deadline, options.attempt), expected);
        }
    }

    #[test]
    fn control_characters_are_replaced_on_a_terminal() {
        let displayed = |mail: &[u8]| {
            let (mut mail, mut out) = (mail, Vec::new());
            display(&mut mail, &mut out).unwrap();
            String::from_utf8(out).unwrap()
        };
        assert_eq!(displayed("Subject: x\r\n\r\n\tGrüße\n".as_bytes()), "Subject: x\n\n\tGrüße\n");
        assert_eq!(displayed(b"\x1b[2J\x07\x7fforged"), "\u{FFFD}[2J\u{FFFD}\u{FFFD}forged");
        assert_eq!(displayed(b"true\rforged\r\r\n"), "true\u{FFFD}forged\u{FFFD}\n");
        // The same as ESC [, in UTF-8 and as one byte.
        assert_eq!(displayed(b"\xc2\x9b2J\x9b2J"), "\u{FFFD}2J\u{FFFD}2J");
        // The character's two bytes straddle two chunks.
        let long = "x".repeat(MAX_DISPLAY_CHUNK_BYTES as usize - 1);
        assert_eq!(displayed(format!("{long}\u{9b}2J").as_bytes()), format!("{long}\u{FFFD}\u{FFFD}2J"));
    }
}
