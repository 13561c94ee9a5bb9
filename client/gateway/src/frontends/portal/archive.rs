//! The ZIP file for a firm's records: all that the gateway can prove of some mails today, with an index.
//!
//! # Guarantees
//!
//! Tested in `tests::unanswered` and `tests::filing`.
//!
//! - The index says what a mail lacks. If a later download may have it, so does `INCOMPLETE.txt`.
//! - Any other failure breaks the download off, so that no part passes for the whole.
//! - The files that prove an unaccepted letter, and so disclose it, are in a folder of their own. The certificate
//!   that stands for them outside it is for passing on, so its name lacks the reference.

use std::io::Write as _;

use anyhow::{Context as _, ensure};
use axum::Extension;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::IntoResponse as _;
use fairpost::delivery_certificate;
use tokio::task::spawn_blocking;

use super::replacement::Replacements;
use super::search::Search;
use super::visit::{PageResult, User};
use super::{documents, export};
use crate::common::concurrently;
use crate::delivery::evidence;
use crate::frontends::http_transfer::zip::{ZipEntry, ZipStream};
use crate::model::custody::{MailFile, Reader};
use crate::model::{Mail, Stage};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::mail_status::Statuses;

pub(super) async fn certificates(Extension(user): Extension<User>) -> PageResult {
    let search = export::requested_search(&user)?;
    let (zip, body) = ZipStream::new();
    let disposition =
        format!("attachment; filename=\"certificates-{}.zip\"", user.local_time(user.now).date());
    tokio::spawn(async move {
        if let Err(error) = Box::pin(write(&user, &search, zip)).await {
            tracing::warn!("a download of certificates was cut short: {error:#}");
        }
    });
    Ok(([(CONTENT_TYPE, "application/zip"), (CONTENT_DISPOSITION, disposition.as_str())], body)
        .into_response())
}

async fn write(user: &User, search: &Search, zip: ZipStream) -> anyhow::Result<()> {
    let mut archive = Archive::new(user, zip)?;
    let mut next_cursor = Some(None);
    while let Some(after) = next_cursor {
        let page = search.page(user, after, export::BATCH_SIZE).await?;
        archive.add(&page.mails, &page.statuses).await?;
        next_cursor = page.next.map(Some);
    }
    archive.finish().await
}

pub(super) struct Archive<'a> {
    user: &'a User,
    zip: ZipStream,
    index_csv: SpooledBuffer,
    missing_count: u64,
}

impl<'a> Archive<'a> {
    pub(super) fn new(user: &'a User, zip: ZipStream) -> anyhow::Result<Self> {
        let mut index_csv = SpooledBuffer::new();
        index_csv.write_all(&export::header_row(
            user,
            &["portal-evidence-certificate", "portal-zip-remark"],
            &[],
        )?)?;
        Ok(Self { user, zip, index_csv, missing_count: 0 })
    }

    /// Adds mails that the user may see.
    pub(super) async fn add(&mut self, mails: &[Mail], statuses: &Statuses) -> anyhow::Result<()> {
        let user = self.user;
        let replacements = Replacements::read(user, mails).await?;
        for group in mails.chunks(concurrently::MAX_JOBS) {
            for mail_files in
                evidence::map_with_seal(user.gateway(), group, |mail| MailFiles::collect(user, mail)).await
            {
                let MailFiles { mail, files, mut remarks, certificate_name, missing_count, .. } = mail_files;
                let time = user.local_time(mail.decided.unwrap_or(mail.created)).datetime();
                for (name, file) in files {
                    self.zip.add(&name, time, file).await?;
                }
                self.missing_count += missing_count;
                remarks.extend(replacements.remarks(user, mail));
                let row =
                    export::row(user, mail, statuses.of(mail), &[certificate_name, remarks.join(" | ")]);
                self.index_csv.write_all(&export::csv_lines(user, vec![row])?)?;
            }
        }
        Ok(())
    }

    pub(super) async fn finish(self) -> anyhow::Result<()> {
        let Self { user, mut zip, index_csv, missing_count } = self;
        let now = user.local_time(user.now).datetime();
        if missing_count > 0 {
            let text = format!(
                "\u{feff}{}\r\n",
                user.translate_with("portal-zip-incomplete", "count", missing_count)
            );
            zip.add("INCOMPLETE.txt", now, ZipEntry::read(text.into_bytes().into()).await?).await?;
        }
        zip.add("index.csv", now, ZipEntry::read(index_csv).await?).await?;
        zip.finish().await
    }
}

/// One mail's files, and what the index says of them.
struct MailFiles<'r> {
    user: &'r User,
    mail: &'r Mail,
    files: Vec<(String, ZipEntry)>,
    remarks: Vec<String>,
    /// Whether a certificate with the unaccepted letter has been added.
    has_letter: bool,
    /// Empty without a delivery certificate.
    certificate_name: String,
    missing_count: u64,
}

impl<'r> MailFiles<'r> {
    async fn collect(user: &'r User, mail: &'r Mail) -> Self {
        let mut mail_files = Self {
            user,
            mail,
            files: Vec::new(),
            remarks: Vec::new(),
            has_letter: false,
            certificate_name: String::new(),
            missing_count: 0,
        };
        if let Err(error) = Box::pin(mail_files.add_certificate()).await {
            mail_files.add_failure(&error, "portal-zip-missing");
        }
        if let Err(error) = Box::pin(mail_files.add_content()).await {
            mail_files.add_failure(&error, "portal-zip-content-missing");
        }
        mail_files
    }

    fn add_failure(&mut self, error: &anyhow::Error, text_id: &str) {
        tracing::warn!(mail = self.mail.id.as_str(), "a ZIP file lacks evidence: {error:#}");
        self.missing_count += 1;
        self.add_remark(text_id);
    }

    fn add_remark(&mut self, text_id: &str) {
        self.remarks.push(self.user.translate(text_id));
    }

    async fn add_certificate(&mut self) -> anyhow::Result<()> {
        let Self { user, mail, .. } = *self;
        if !mail.stage.is_end() {
            self.add_remark("portal-zip-open");
            return Ok(());
        }
        let (name, pdf) = match Box::pin(evidence::certificate(user.gateway(), mail, Reader::Sender)).await? {
            Some(certificate) if certificate.discloses_letter => {
                self.add_confidential(&certificate.file_name("certificate"), "pdf", certificate.pdf).await?;
                self.has_letter = true;
                let name = documents::name_for_passing_on(user, mail, "certificate-without-content", "pdf");
                (
                    name,
                    Box::pin(evidence::certificate_without_content(user.gateway(), mail, Reader::Sender))
                        .await?,
                )
            }
            certificate => {
                let name = documents::file_name(user, mail, "certificate", "pdf");
                (name, certificate.map(|certificate| certificate.pdf))
            }
        };
        self.files
            .push((name.clone(), ZipEntry::read(pdf.context("its proof is missing or damaged")?).await?));
        self.certificate_name = name;
        Ok(())
    }

    /// Adds what proves the content besides the delivery certificate.
    async fn add_content(&mut self) -> anyhow::Result<()> {
        if self.has_letter {
            return Ok(());
        }
        if !self.mail.is_archived {
            let is_accepted = self.mail.stage == Stage::Accepted;
            if is_accepted && Box::pin(self.add_sealed_mail()).await? || Box::pin(self.add_opening()).await? {
                return Ok(());
            }
            // Files on an unmounted network share must not be reported as deleted.
            self.user.store().check_files_match_database().await?;
        }
        self.add_remark("portal-zip-content-gone");
        Ok(())
    }

    /// Returns whether the sealed mail is now in the ZIP file, inside its certificate or beside it.
    async fn add_sealed_mail(&mut self) -> anyhow::Result<bool> {
        let Self { user, mail, .. } = *self;
        let files = user.store().mail_files(&mail.exchange, Reader::Sender).await?;
        let Some(sealed) = files.read_usable(MailFile::Sealed).await? else {
            let Some(pdf) = files.read_usable(MailFile::Certificate).await? else { return Ok(false) };
            let embedded_files = spawn_blocking(|| delivery_certificate::read(pdf)).await??;
            return Ok(embedded_files.is_some_and(|embedded_files| embedded_files.sealed.is_some()));
        };
        if !evidence::can_embed(&sealed) {
            let name = documents::file_name(user, mail, "sealed", "fairpost");
            self.files.push((name.clone(), ZipEntry::read(sealed).await?));
            self.remarks.push(format!("{} {name}", user.translate("portal-keep-sealed")));
        }
        Ok(true)
    }

    /// Adds the certificate of posting, and the opening unless that PDF embeds it. Returns `false` if the opening is
    /// gone.
    async fn add_opening(&mut self) -> anyhow::Result<bool> {
        let Self { user, mail, .. } = *self;
        let files = user.store().mail_files(&mail.exchange, Reader::Sender).await?;
        if !files.exists(MailFile::Opening).await? {
            return Ok(false);
        }
        // Check the task before the proof: the task ends after it has stored the proof.
        let is_pending = documents::is_posting_pending(user, mail).await?;
        let posting =
            Box::pin(evidence::posting_certificate(user.gateway(), mail, Reader::Sender, true)).await;
        // Add the opening even if sealing the PDF has failed: it proves the letter with any certificate.
        if !matches!(&posting, Ok(Some(posting)) if posting.has_opening) {
            let opening = files.read_intact(MailFile::Opening).await?.context("its opening is damaged")?;
            self.add_confidential(&evidence::letter_file_name(mail, "opening"), "opening", opening).await?;
        }
        if let Some(posting) = posting? {
            let kind = posting.file_name(mail, "posting");
            // Spooled, since it waits for a client that may be slow.
            let pdf = spawn_blocking(move || SpooledBuffer::of(posting.pdf.as_slice())).await??;
            self.add_confidential(&kind, "pdf", pdf).await?;
        } else {
            ensure!(!is_pending && mail.posted.is_none(), "its proof of posting is not ready");
            self.add_remark("portal-zip-no-posting");
        }
        Ok(true)
    }

    /// Adds a file that may disclose the mail's content, in the separate folder for such files.
    async fn add_confidential(
        &mut self,
        kind: &str,
        extension: &str,
        file: SpooledBuffer,
    ) -> anyhow::Result<()> {
        let Self { user, mail, .. } = *self;
        let folder =
            user.translate("portal-zip-folder").replace(|letter: char| !letter.is_alphanumeric(), "-");
        let name = format!("{folder}/{}", documents::file_name(user, mail, kind, extension));
        self.files.push((name.clone(), ZipEntry::read(file).await?));
        self.remarks.push(user.translate_with("portal-zip-content", "name", name));
        Ok(())
    }
}
