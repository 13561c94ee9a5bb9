//! Writes one party's evidence into a directory: one directory for each mail, the trust files, and `index.csv`.
//!
//! Received mails have a directory and an index of their own (`received`).
//!
//! # Guarantees
//!
//! - An export has a mail's sender's side only if its sender is named (`api::tests::sides`).
//! - The index is renamed into place last, so an export that was interrupted has none.

mod received;

use std::collections::HashSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use fairpost::{Address, Timestamp, trust};
use fairpost_proto::ids::ClusterId;
use serde::Serialize;

use crate::common::concurrently;
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::model::custody::{MailFile, Reader};
use crate::model::{AddressOrDomain, Exchange, Mail, MailObject, Stage, reference, spreadsheet_cell};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::closed_accounts::Tenure;
use crate::storage::store::millis;
use crate::storage::store::paginated_queries::MailFilter;

const PAGE_SIZE: u32 = 100;
const CERTIFICATE_FILE: &str = "certificate.pdf";
const PARTIAL_INDEX: &str = "index.csv.partial";
const POSTING_CERTIFICATE_FILE: &str = "posting.pdf";
const POSTING_FILE: &str = "posting.cbor";
const PROOF_FILE: &str = "proof.cbor";
const COLUMNS: [&str; 13] = [
    "id",
    "from",
    "to",
    "subject",
    "reference",
    "stage",
    "submitted",
    "posted",
    "deadline",
    "decided",
    "exchange",
    "directory",
    "files",
];

#[derive(Debug, Default, Serialize)]
pub struct ExportSummary {
    pub mails: u64,
    pub received_mails: u64,
    /// Their certificates, proofs, openings and letters.
    pub files: u64,
    /// Files that a mail should have, and that could not be read or written, each with the reason.
    pub missing_files: Vec<String>,
}

/// Exports the mails that `owner` has sent or received, and that pass `filter`, into `directory`, which must be empty
/// or missing. Without content, neither index nor files reveal a mail's subject or text.
///
/// # Errors
///
/// When `owner` has no mail at all and is no customer's domain, the database can't be read, or the directory can't be
/// written.
pub async fn export(
    gateway: &Arc<Gateway>,
    owner: &AddressOrDomain,
    filter: &MailFilter,
    includes_content: bool,
    directory: &Path,
) -> anyhow::Result<ExportSummary> {
    let (store, all) = (&gateway.store, MailFilter { tenure: filter.tenure, ..MailFilter::default() });
    crate::delivery::received::enter_unchecked(gateway).await?;
    // A script that exports each customer's domain must not fail on an idle one.
    ensure!(
        matches!(owner, AddressOrDomain::Domain(name) if gateway.config.customers.has(name))
            || !store.mails_of(owner, &all, None, 1).await?.is_empty()
            || !store.received_by(owner, &all, None).await?.is_empty(),
        "{owner} has sent or received no mail as a customer. For a closed account, add --former. For anybody else, \
         `fairpost-gateway mail find --all ADDRESS` lists the mails from and to him, and `export --to ADDRESS` has \
         those that he has received"
    );
    let mut export = Export::begin(gateway, includes_content, directory)?;
    let mut cursor = None;
    loop {
        let mails = store.mails_of(owner, filter, cursor, PAGE_SIZE).await?;
        let Some(last) = mails.last() else { break };
        cursor = Some((millis(last.created), last.id.to_string()));
        Box::pin(export.add_sent(&mails)).await?;
    }
    let mut cursor = None;
    loop {
        let mails = store.received_by(owner, filter, cursor).await?;
        let Some(last) = mails.last() else { break };
        cursor = Some((millis(last.created), last.exchange.to_string()));
        Box::pin(export.add_received(&mails)).await?;
    }
    export.finish()
}

/// Like [`export`], for the recipient's side of the mails to anybody, customer or not. Of `filter`, the times and the
/// tenure apply.
///
/// # Errors
///
/// When the gateway has no mail for `recipient`, the database can't be read, or the directory can't be written.
pub async fn export_to(
    gateway: &Arc<Gateway>,
    recipient: &Address,
    filter: &MailFilter,
    includes_content: bool,
    directory: &Path,
) -> anyhow::Result<ExportSummary> {
    let mut mails = Vec::new();
    for exchange in gateway.store.exchanges_to(recipient, u32::MAX).await?.iter().rev() {
        mails.extend(Box::pin(received::recipient_side(gateway, exchange)).await?);
    }
    mails.retain(|mail| filter.tenure.is_none_or(|tenure| is_within(tenure, mail.created)));
    ensure!(
        !mails.is_empty(),
        "the gateway keeps nothing for {recipient} as a recipient. `fairpost-gateway mail find {recipient}` lists the \
         mails from and to that address; for a closed account, add --former"
    );
    mails.retain(|mail| {
        filter.created_from.is_none_or(|from| from <= mail.created)
            && filter.created_before.is_none_or(|before| mail.created < before)
    });
    let mut export = Export::begin(gateway, includes_content, directory)?;
    Box::pin(export.add_received(&mails)).await?;
    export.finish()
}

/// Like [`export`], for one mail: the side of `party`, which is an owner with its period. A domain that is both the
/// sender's and the recipient's gets both sides. Only another provider's mail needs no `party`, since it has one side.
///
/// # Errors
///
/// When `party` is missing or has no side of the mail, the database can't be read, or the directory can't be written.
pub async fn export_mail(
    gateway: &Arc<Gateway>,
    party: Option<(&AddressOrDomain, Tenure)>,
    exchange: &Exchange,
    includes_content: bool,
    directory: &Path,
) -> anyhow::Result<ExportSummary> {
    let mut sent = gateway.store.mail_by_exchange(exchange).await?;
    let mut received = Box::pin(received::recipient_side(gateway, exchange)).await?;
    let number = reference::mail_number(exchange);
    if let Some((owner, tenure)) = party {
        sent = sent.filter(|mail| owner.owns(&mail.sender) && is_within(tenure, mail.created));
        received = received.filter(|mail| owner.owns(&mail.recipient) && is_within(tenure, mail.created));
    } else if let Some(Mail { sender, recipient, .. }) = &sent {
        bail!(
            "say whom the export is for: `{sender} {number}` gives the sender's side, and `{recipient} {number}` the \
             recipient's"
        );
    }
    ensure!(
        sent.is_some() || received.is_some(),
        "the gateway keeps nothing of this mail for that party. `fairpost-gateway mail show {number}` names its sender \
         and its recipient; for a closed account, add --former"
    );
    let mut export = Export::begin(gateway, includes_content, directory)?;
    Box::pin(export.add_sent(sent.as_slice())).await?;
    Box::pin(export.add_received(received.as_slice())).await?;
    export.finish()
}

fn is_within(tenure: Tenure, time: Timestamp) -> bool {
    tenure.from <= time && tenure.closed.is_none_or(|closed| time <= closed)
}

type Index = csv::Writer<BufWriter<File>>;
/// The names of a mail's files, each with its content, or the reason why it is missing.
type Files = Vec<(String, anyhow::Result<Option<SpooledBuffer>>)>;

/// An export that is being written.
struct Export<'e> {
    gateway: &'e Arc<Gateway>,
    includes_content: bool,
    directory: &'e Path,
    exported_clusters: HashSet<ClusterId>,
    index: Index,
    /// Created with the first received mail.
    received_index: Option<Index>,
    summary: ExportSummary,
}

impl<'e> Export<'e> {
    fn begin(gateway: &'e Arc<Gateway>, includes_content: bool, directory: &'e Path) -> anyhow::Result<Self> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .with_context(|| directory.display().to_string())?;
        let is_empty = fairpost_common::container_environment::first_entry(directory)?.is_none();
        ensure!(is_empty, "{} is not empty: each export needs a new directory", directory.display());
        let mut exported_clusters = HashSet::new();
        for cluster in gateway.clusters.iter() {
            exported_clusters.insert(cluster.trust().cluster());
            trust::keep(directory, &cluster.trust())?;
        }
        let (index, summary) = (create_index(directory, &COLUMNS)?, ExportSummary::default());
        Ok(Self {
            gateway,
            includes_content,
            directory,
            exported_clusters,
            index,
            received_index: None,
            summary,
        })
    }

    async fn add_sent(&mut self, mails: &[Mail]) -> anyhow::Result<()> {
        let (gateway, includes_content) = (self.gateway, self.includes_content);
        for group in mails.chunks(concurrently::MAX_JOBS) {
            let files = evidence::map_with_seal(gateway, group, |mail| {
                evidence_files(gateway, mail, includes_content)
            })
            .await;
            for (mail, files) in group.iter().zip(files) {
                let name = directory_name(mail.created, &mail.id);
                let written_files = self.write_files(&name, &mail.exchange, files).await?;
                let row = index_row(mail, includes_content, name, &written_files);
                self.summary.mails += 1;
                self.index.write_record(row.iter().map(|cell| spreadsheet_cell(cell)))?;
            }
        }
        Ok(())
    }

    /// Writes a mail's files into the subdirectory `name`, and the trust file of its proof. Returns those that exist.
    async fn write_files(
        &mut self,
        name: &str,
        exchange: &Exchange,
        files: Files,
    ) -> anyhow::Result<Vec<String>> {
        let (mail_directory, mut written_files) = (self.directory.join(name), Vec::new());
        fs::create_dir_all(&mail_directory)?;
        for (file, content) in files {
            match content {
                Ok(Some(mut content)) => {
                    let mut copy = File::create(mail_directory.join(&file))?;
                    tokio::task::spawn_blocking(move || io::copy(&mut content, &mut copy)).await??;
                    written_files.push(file);
                }
                Ok(None) => {}
                Err(error) => self.summary.missing_files.push(format!("{name}/{file}: {error:#}")),
            }
        }
        if let Some(file) =
            written_files.iter().rfind(|file| [POSTING_FILE, PROOF_FILE].contains(&file.as_str()))
        {
            let proof = fs::read(mail_directory.join(file))?;
            if let Err(error) =
                add_trust_file(self.gateway, exchange, &proof, &mut self.exported_clusters, self.directory)
            {
                self.summary.missing_files.push(format!("the trust file for {name}/{file}: {error:#}"));
            }
        }
        self.summary.files += written_files.len() as u64;
        Ok(written_files)
    }

    fn finish(self) -> anyhow::Result<ExportSummary> {
        let received = self.received_index.map(|index| (index, self.directory.join(received::DIRECTORY)));
        for (mut index, directory) in received.into_iter().chain([(self.index, self.directory.to_owned())]) {
            index.flush()?;
            fs::rename(directory.join(PARTIAL_INDEX), directory.join("index.csv"))?;
        }
        Ok(self.summary)
    }
}

fn create_index(directory: &Path, columns: &[&str]) -> anyhow::Result<Index> {
    let mut file = BufWriter::new(File::create(directory.join(PARTIAL_INDEX))?);
    // Without a byte order mark, Excel reads UTF-8 as the system's code page.
    file.write_all("\u{feff}".as_bytes())?;
    let mut index = csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(file);
    index.write_record(columns)?;
    Ok(index)
}

fn directory_name(created: Timestamp, id: impl std::fmt::Display) -> String {
    format!("{}-{id}", created.to_string().get(..10).unwrap_or_default())
}

/// Writes the trust file of a proof's cluster, unless that cluster is in `exported_clusters`.
fn add_trust_file(
    gateway: &Gateway,
    exchange: &Exchange,
    proof: &[u8],
    exported_clusters: &mut HashSet<ClusterId>,
    directory: &Path,
) -> anyhow::Result<()> {
    let proof_origin = evidence::ProofOrigin::of(proof, exchange)?;
    if !exported_clusters.contains(&proof_origin.cluster) {
        trust::keep(directory, &*proof_origin.trust(&gateway.clusters)?)?;
        exported_clusters.insert(proof_origin.cluster);
    }
    Ok(())
}

async fn evidence_files(gateway: &Gateway, mail: &Mail, includes_content: bool) -> Files {
    let store = &gateway.store;
    let require_file = |file: anyhow::Result<Option<SpooledBuffer>>| {
        file?.context("a file of the mail is missing from the gateway's storage").map(Some)
    };
    let mut files = vec![(
        POSTING_FILE.into(),
        store
            .posting_proof(&mail.exchange)
            .await
            .map(|proof| proof.map(SpooledBuffer::from))
            .map_err(Into::into),
    )];
    files.push(("mail.json".into(), mail_json(gateway, mail, includes_content).await.map(Some)));
    if mail.stage.is_end() {
        // `certificate.pdf` has nothing of an unaccepted letter, not even its subject. The fuller one stands beside it.
        let full = if includes_content {
            evidence::certificate(gateway, mail, Reader::SenderExport).await
        } else {
            Ok(None)
        };
        let certificate = match full {
            Ok(Some(full)) if mail.stage != Stage::Accepted => {
                files.push((evidence::letter_file_name(mail, CERTIFICATE_FILE), Ok(Some(full.pdf))));
                evidence::certificate_without_content(gateway, mail, Reader::SenderExport).await
            }
            Ok(None) => evidence::certificate_without_content(gateway, mail, Reader::SenderExport).await,
            full => full.map(|full| Some(full?.pdf)),
        };
        files.push((CERTIFICATE_FILE.into(), require_file(certificate)));
        let proof = match includes_content {
            true => evidence::proof(gateway, mail, Reader::SenderExport).await,
            false => evidence::proof_without_key(gateway, mail, Reader::SenderExport).await,
        };
        files.push((PROOF_FILE.into(), require_file(proof)));
    } else {
        // The same holds for `posting.pdf`.
        let full = if includes_content {
            evidence::posting_certificate(gateway, mail, Reader::SenderExport, true).await
        } else {
            Ok(None)
        };
        let certificate = match full {
            Ok(full) => {
                if let Some(full) = full.filter(|full| full.has_opening) {
                    files.push((full.file_name(mail, POSTING_CERTIFICATE_FILE), Ok(Some(full.pdf.into()))));
                }
                evidence::posting_certificate(gateway, mail, Reader::SenderExport, false).await
            }
            error => error,
        };
        files.push((
            POSTING_CERTIFICATE_FILE.into(),
            certificate.map(|certificate| Some(certificate?.pdf.into())),
        ));
    }
    if includes_content {
        let read =
            async |file| store.mail_files(&mail.exchange, Reader::SenderExport).await?.read(file).await;
        let sealed_mail = read(MailFile::Sealed).await;
        // An undecidable mail may never get the delivery certificate that would embed its sealed mail.
        let needs_separate_file =
            |file: &SpooledBuffer| mail.undecidable_since().is_some() || !evidence::can_embed(file);
        files.push(("message.fairpost".into(), sealed_mail.map(|file| file.filter(needs_separate_file))));
        let name = evidence::letter_file_name(mail, fairpost::content_proof::FILE_NAME);
        files.push((name, read(MailFile::Opening).await));
    }
    files
}

/// The mail as `GET /v1/mails/{id}` has it, for programs: `index.csv` changes values that look like formulas.
async fn mail_json(gateway: &Gateway, mail: &Mail, includes_content: bool) -> anyhow::Result<SpooledBuffer> {
    let status = gateway.store.mail_status(mail).await?;
    let object = MailObject::detailed(mail, status, &gateway.store.timeline(&mail.exchange).await?);
    let object = if includes_content { object } else { object.without_content() };
    Ok(serde_json::to_vec(&object)?.into())
}

fn index_row(
    mail: &Mail,
    includes_content: bool,
    directory: String,
    files: &[String],
) -> [String; COLUMNS.len()] {
    let time = |time: Option<Timestamp>| time.map(|time| time.to_string()).unwrap_or_default();
    [
        mail.id.to_string(),
        mail.sender.to_string(),
        mail.recipient.to_string(),
        if includes_content { mail.subject.clone() } else { String::new() },
        mail.options.reference.clone().unwrap_or_default(),
        mail.stage.name().to_owned(),
        mail.created.to_string(),
        time(mail.posted),
        mail.expires.to_string(),
        time(mail.decided),
        mail.exchange.to_string(),
        directory,
        files.join(" "),
    ]
}
