//! Where sealed mails go: to standard output, to a file, or each to a file of its own in a directory.

use std::fs;
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use fairpost::Address;
use fairpost::internal::secret_file::OutputPath;

use crate::exit::UsageError;
use crate::files::{check_no_input_overwritten, resolve_evidence_output, write};

/// The longest file name that file systems accept, in bytes.
const MAX_FILE_NAME_BYTES: usize = 255;

/// Where the sealed mails of one command go.
pub(crate) enum OutputDestination {
    /// A single mail: to this file, or to standard output.
    Single(Option<OutputPath>),
    /// Each to a file that is named after its recipient.
    Directory {
        directory: PathBuf,
        extension: &'static str,
        /// The files written so far, to be removed if a later one fails.
        written_files: Vec<PathBuf>,
    },
}

impl OutputDestination {
    /// Resolves the destination of `count` sealed mails, without changing anything. None of `inputs` may be
    /// overwritten.
    pub(crate) fn resolve(
        output: Option<&Path>,
        count: usize,
        omits_cover_mail: bool,
        inputs: &[&Path],
    ) -> anyhow::Result<Self> {
        let file = output.filter(|path| *path != Path::new("-"));
        if let Some(directory) = file.filter(|path| path.is_dir()) {
            let extension = if omits_cover_mail { "fairpost" } else { "eml" };
            return Ok(Self::Directory {
                directory: directory.to_owned(),
                extension,
                written_files: Vec::new(),
            });
        }
        if count > 1 {
            let message = "each recipient gets a separate sealed mail: give --output an existing directory";
            return Err(UsageError(message.to_owned()).into());
        }
        if omits_cover_mail && file.is_none() && io::stdout().is_terminal() {
            let message =
                "refusing to write this to a terminal: give --output FILE, or redirect standard output";
            return Err(UsageError(message.to_owned()).into());
        }
        check_no_input_overwritten(file.unwrap_or(Path::new("-")), inputs)?;
        Ok(Self::Single(file.map(resolve_evidence_output).transpose()?))
    }

    /// Like `resolve`, for the openings of those mails. `outputs` are the command's other output paths.
    pub(crate) fn for_openings<'p>(
        path: &Path,
        count: usize,
        inputs: &[&Path],
        mut outputs: impl Iterator<Item = &'p Path>,
    ) -> anyhow::Result<Self> {
        if path.is_dir() {
            return Ok(Self::Directory {
                directory: path.to_owned(),
                extension: "opening",
                written_files: Vec::new(),
            });
        }
        if count > 1 {
            return Err(UsageError(
                "each recipient gets a separate opening (the file that proves a mail's content): give --opening an \
                 existing directory".to_owned(),
            )
            .into());
        }
        if outputs.any(|output| std::path::absolute(output).ok() == std::path::absolute(path).ok()) {
            return Err(UsageError(
                "--opening must name a different file than the one that the sealed mail is written to"
                    .to_owned(),
            )
            .into());
        }
        check_no_input_overwritten(path, inputs)?;
        Ok(Self::Single(Some(OutputPath::find_new(path).context("--opening")?)))
    }

    /// Fails before anything is written if two mails would go to one file, or one would replace another.
    pub(crate) fn check(&self, recipients: &[&Address]) -> anyhow::Result<()> {
        for (index, recipient) in recipients.iter().enumerate() {
            if recipients.iter().take(index).any(|other| other == recipient) {
                return Err(UsageError(format!(
                    "{recipient} is given twice as a recipient, by address or by card (public key file): give only \
                     the one that you mean"
                ))
                .into());
            }
            if let Some(path) = self.path(recipient)
                && fs::symlink_metadata(&path).is_ok()
            {
                bail!(
                    "{} already exists, and is needed to prove the outcome of an earlier mail: choose \
                     another directory",
                    path.display()
                );
            }
        }
        Ok(())
    }

    /// Writes one recipient's mail; a file is written atomically. Returns its path if the destination is a directory.
    pub(crate) fn write(
        &mut self,
        recipient: &Address,
        mail: &mut impl Read,
    ) -> anyhow::Result<Option<PathBuf>> {
        let path = self.path(recipient);
        match self {
            Self::Single(output) => write(output.take(), mail)?,
            Self::Directory { written_files, .. } => {
                let path = path
                    .clone()
                    .context("internal error: there is no output path for this recipient's sealed mail")?;
                write(Some(OutputPath::find_new(&path)?), mail)?;
                written_files.push(path);
            }
        }
        Ok(path)
    }

    /// Removes the files written into the directory, so that the same command can be run again.
    pub(crate) fn remove_written_files(self) {
        if let Self::Directory { written_files, .. } = self {
            remove_files(written_files);
        }
    }

    /// The file for this recipient, if the destination is a directory.
    pub(crate) fn path(&self, recipient: &Address) -> Option<PathBuf> {
        let Self::Directory { directory, extension, .. } = self else { return None };
        // An address may have slashes.
        let name: String = recipient.as_str().replace('/', "_");
        let name = name.get(..MAX_FILE_NAME_BYTES - extension.len() - 1).unwrap_or(&name);
        Some(directory.join(format!("{name}.{extension}")))
    }
}

pub(crate) fn remove_files(paths: Vec<PathBuf>) {
    for path in paths {
        if let Err(error) = fs::remove_file(&path) {
            say!("fairpost: cannot remove {}: {error}", path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_failure_leaves_no_sealed_mail() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("other.eml"), b"other").unwrap();
        let domain = [63, 63, 63, 50].map(|length| "x".repeat(length)).join(".");
        let addresses = ["ben@example.net", "a/b@example.net", &format!("long@{domain}")];
        let recipients = addresses.map(|address| Address::parse(address).unwrap());
        let mut files = OutputDestination::resolve(Some(folder.path()), 3, false, &[]).unwrap();
        files.check(&recipients.each_ref()).unwrap();
        for recipient in &recipients {
            let path = files.write(recipient, &mut &b"sealed"[..]).unwrap().unwrap();
            assert_eq!(fs::read(path).unwrap(), b"sealed");
        }
        files.remove_written_files();
        let remaining: Vec<_> =
            fs::read_dir(folder.path()).unwrap().map(|file| file.unwrap().file_name()).collect();
        assert_eq!(remaining, ["other.eml"]);
    }
}
