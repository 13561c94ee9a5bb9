//! Files without a row. A submission that was interrupted leaves them, and so does a restore, for a mail that has no
//! record. Nothing tells the two apart, so they are kept like a mail's (`queue::tests::orphans`).

use std::collections::{BTreeMap, HashSet};
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom};

use digest_io::IoWrapper;
use fairpost::{Address, Proof, SealedMail, Timestamp, content_proof, delivery_certificate};
use fairpost_mime::mime::Entity;
use fairpost_proto::cose::unverified_payload;
use fairpost_proto::evidence::Nro;
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use sqlx::{AssertSqlSafe, Row as _};
use tokio::task::spawn_blocking;

use super::Store;
use super::mail_files::MailFiles;
use super::purge::Occasion;
use super::records::identify_by_record;
use crate::common::concurrently;
use crate::model::custody::{Custody, MailFile, Reader, Term};
use crate::model::{AddressOrDomain, Exchange, Mail};
use crate::storage::files::SpooledBuffer;

/// The files that can have a letter. Unlike the evidence, these don't pile up for years.
const CONTENT_FILES: [MailFile; 5] =
    [MailFile::Record, MailFile::Opening, MailFile::Certificate, MailFile::Header, MailFile::Sealed];
pub(crate) const NOTIFIED_DIRECTORY: &str = "notified";
/// No letter's header is longer.
const MAX_HEADER_BYTES: u64 = 1 << 20;

/// The files of an exchange that the database does not know.
#[derive(Clone, Debug, Serialize)]
pub struct Orphan {
    pub exchange: Exchange,
    /// `None` if no file tells.
    pub from: Option<String>,
    pub to: Option<String>,
    pub files: Vec<String>,
    #[serde(skip)]
    pub(crate) created: Option<Timestamp>,
    #[serde(skip)]
    pub(crate) expires: Option<Timestamp>,
}

impl Orphan {
    /// The file that records that the sender has been told of the loss. It outlives an erasure, so it names no mail.
    pub(crate) fn notified_marker(&self) -> String {
        format!("{NOTIFIED_DIRECTORY}/{}", hex::encode(Sha256::digest(self.exchange.as_str())))
    }
}

impl std::fmt::Display for Orphan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [from, to] = [&self.from, &self.to].map(|party| party.as_deref().unwrap_or("unknown"));
        f.write_str(&format!("{from} -> {to}").replace(char::is_control, " "))
    }
}

impl Store {
    /// The files without a row.
    ///
    /// # Errors
    ///
    /// When the database can't be read, or the files can't be listed.
    pub async fn orphans(&self) -> anyhow::Result<Vec<Orphan>> {
        self.orphans_among(MailFile::ALL).await
    }

    /// Like `orphans`, without the files that have only evidence.
    pub(crate) async fn orphaned_content(&self) -> anyhow::Result<Vec<Orphan>> {
        self.orphans_among(&CONTENT_FILES).await
    }

    async fn orphans_among(&self, kinds: &[MailFile]) -> anyhow::Result<Vec<Orphan>> {
        let mut files_by_exchange = BTreeMap::<Exchange, Vec<MailFile>>::new();
        for kind in kinds.iter().rev() {
            let listing =
                self.files.list_where(kind.directory(), |page| self.exchanges_without_row(*kind, page));
            for exchange in Box::pin(listing).await? {
                files_by_exchange.entry(exchange).or_default().push(*kind);
            }
        }
        let candidates = Vec::from_iter(files_by_exchange);
        let orphans =
            concurrently::try_map(&candidates, |(exchange, files)| self.read_orphan(exchange, files)).await?;
        Ok(orphans.into_iter().flatten().collect())
    }

    async fn read_orphan(&self, exchange: &Exchange, files: &[MailFile]) -> anyhow::Result<Option<Orphan>> {
        let mut orphan = Orphan {
            exchange: exchange.to_owned(),
            from: None,
            to: None,
            files: files.iter().map(|file| file.name(exchange)).collect(),
            created: None,
            expires: None,
        };
        for kind in files.iter().copied() {
            if orphan.from.is_none()
                && let Some(file) = self.files.read_usable(&kind.name(exchange)).await?
            {
                let unidentified = orphan.clone();
                orphan = spawn_blocking(move || identify(unidentified, kind, file)).await?.unwrap_or(orphan);
            }
        }
        // Check again, since a concurrent submission stores its files before its row.
        Ok(self.known_exchanges(std::slice::from_ref(exchange)).await?.is_empty().then_some(orphan))
    }

    /// The orphans that removing these users deletes. Another customer's mail to them is that customer's.
    ///
    /// # Errors
    ///
    /// Those of [`Store::orphans`].
    pub async fn orphans_of(
        &self,
        users: &AddressOrDomain,
        is_customer: impl Fn(&Address) -> bool,
    ) -> anyhow::Result<Vec<Orphan>> {
        let users = users.to_string();
        let matches_users = |party: &Option<String>| {
            let mut names =
                party.iter().flat_map(|party| [party, party.rsplit('@').next().unwrap_or_default()]);
            names.any(|name| name.eq_ignore_ascii_case(&users))
        };
        let belongs_to_users = |orphan: &Orphan| {
            let sender = orphan.from.as_deref().and_then(|from| Address::parse(from).ok());
            matches_users(&orphan.from)
                || matches_users(&orphan.to) && !sender.is_some_and(|sender| is_customer(&sender))
        };
        Ok(self.orphans().await?.into_iter().filter(belongs_to_users).collect())
    }

    /// The orphans that have this mail's letter, from the same sender to the same recipient. A program that repeats a
    /// submission may write another date, Message-ID or MIME boundary, so those don't count while the mail has its
    /// opening.
    pub(crate) async fn orphaned_copies_of(&self, mail: &Mail) -> anyhow::Result<Vec<Orphan>> {
        let may_be = |party: &Option<String>, address: &Address| {
            party.as_ref().is_none_or(|party| party.eq_ignore_ascii_case(address.as_str()))
        };
        let digests = async |exchange: &Exchange| {
            let opening = self.files.read_intact(&MailFile::Opening.name(exchange)).await?;
            anyhow::Ok(spawn_blocking(|| opening.map(LetterDigests::of).transpose()).await??)
        };
        let mut orphans = self.orphaned_content().await?;
        orphans.retain(|orphan| may_be(&orphan.from, &mail.sender) && may_be(&orphan.to, &mail.recipient));
        let parts_digest = digests(&mail.exchange).await?.map(|digests| digests.parts);
        let mut copies = Vec::new();
        for orphan in orphans {
            if digests(&orphan.exchange).await?.is_some_and(|LetterDigests { bytes, parts }| {
                Some(bytes) == mail.options.letter_sha256 || Some(parts) == parts_digest
            }) {
                copies.push(orphan);
            }
        }
        Ok(copies)
    }

    /// A domain's own period at a past time, as its last mails before that time record it.
    pub(crate) async fn keep_days_at(&self, domain: &str, time: Timestamp) -> sqlx::Result<Option<u32>> {
        let mut longest = None;
        for table in ["mails", "received_mails"] {
            let query = sqlx::query(AssertSqlSafe(format!(
                "SELECT (kept_until - expires) / 86400000 AS days FROM {table} \
                 WHERE domain = $1 AND created <= $2 ORDER BY created DESC LIMIT 1"
            )));
            if let Some(row) =
                self.database.fetch_optional(query.bind(domain).bind(super::millis(time))).await?
            {
                longest = longest.max(u32::try_from(row.try_get::<i64, _>("days")?).ok());
            }
        }
        Ok(longest)
    }

    /// When the newest of an orphan's files was written.
    pub(crate) async fn orphan_written_at(&self, orphan: &Orphan) -> anyhow::Result<Timestamp> {
        let times = concurrently::try_map(&orphan.files, |name| self.files.written_at(name)).await?;
        Ok(times.into_iter().max().unwrap_or(Timestamp::MAX))
    }

    pub(crate) fn orphan_files(&self, orphan: &Orphan, reader: Reader) -> MailFiles {
        let term = Term::new(orphan.expires.unwrap_or(Timestamp::MAX), None);
        MailFiles::new(self, &orphan.exchange, Custody { orphan: Some(term), ..Custody::default() }, reader)
    }

    /// Deletes an orphan's files that the occasion does not spare. Without a term, nobody keeps any.
    pub(crate) async fn purge_orphan(
        &self,
        orphan: &Orphan,
        term: Option<Term>,
        occasion: Occasion,
    ) -> anyhow::Result<()> {
        let custody = self.database.custody(&orphan.exchange).await?;
        // The exchange may have become a mail since it was listed.
        if custody.sent.is_none() && custody.page.is_none() && custody.received.is_none() {
            self.purge_files(&orphan.exchange, &Custody { orphan: term, ..custody }, occasion).await?;
        }
        Ok(())
    }

    /// Deletes all files of these orphans, whose party is being removed.
    ///
    /// # Errors
    ///
    /// When a file can't be removed.
    pub async fn remove_orphans(&self, orphans: &[Orphan]) -> anyhow::Result<()> {
        concurrently::try_map(orphans, |orphan| self.purge_orphan(orphan, None, Occasion::SenderRemoved))
            .await?;
        Ok(())
    }

    pub(crate) async fn is_loss_reported(&self, orphan: &Orphan) -> anyhow::Result<bool> {
        self.files.exists(&orphan.notified_marker()).await
    }

    pub(crate) async fn mark_loss_reported(&self, orphan: &Orphan) -> anyhow::Result<()> {
        self.files.put(&orphan.notified_marker(), Vec::new()).await
    }

    async fn exchanges_without_row(
        &self,
        kind: MailFile,
        names: Vec<String>,
    ) -> anyhow::Result<Vec<Exchange>> {
        let exchanges: Vec<_> = names.iter().filter_map(|name| kind.exchange_of(name)).collect();
        let known_exchanges = self.known_exchanges(&exchanges).await?;
        Ok(exchanges.into_iter().filter(|exchange| !known_exchanges.contains(exchange)).collect())
    }

    pub(super) async fn known_exchanges(&self, exchanges: &[Exchange]) -> sqlx::Result<HashSet<Exchange>> {
        if exchanges.is_empty() {
            return Ok(HashSet::new());
        }
        let placeholders = super::placeholders(exchanges.len());
        let select = |table| format!("SELECT exchange FROM {table} WHERE exchange IN ({placeholders})");
        let query = sqlx::query(AssertSqlSafe(super::custody::TABLES_OF_MAILS.map(select).join(" UNION ")));
        let query = exchanges.iter().fold(query, |query, exchange| query.bind(exchange));
        self.database.fetch_all(query).await?.iter().map(|row| row.try_get("exchange")).collect()
    }
}

/// Adds what a file says about its mail. An opening tells only the sender, by the letter's own header.
fn identify(orphan: Orphan, kind: MailFile, mut file: SpooledBuffer) -> Option<Orphan> {
    let terms_of_proof =
        |bytes: &[u8]| Some(unverified_payload::<Nro>(&Proof::parse(bytes).ok()?.nro).ok()?.terms);
    let mut bytes = Vec::new();
    let terms = match kind {
        MailFile::Sealed | MailFile::Header => SealedMail::read_header(file).ok()?.terms().clone(),
        MailFile::Proof => file.read_to_end(&mut bytes).ok().and_then(|_| terms_of_proof(&bytes))?,
        MailFile::Certificate | MailFile::Evidence => {
            terms_of_proof(&delivery_certificate::read(file).ok()??.proof)?
        }
        MailFile::Record => {
            return file.read_to_end(&mut bytes).ok().and_then(|_| identify_by_record(orphan, &bytes));
        }
        MailFile::Opening => {
            file.take(MAX_HEADER_BYTES).read_to_end(&mut bytes).ok()?;
            let letter =
                mail_parser::MessageParser::new().parse_headers(bytes.get(content_proof::HEADER_BYTES..)?)?;
            return Some(Orphan { from: Some(letter.from()?.first()?.address()?.to_owned()), ..orphan });
        }
    };
    let [from, to] = [&terms.sender.address, &terms.recipient.address].map(|party| Some(party.to_string()));
    Some(Orphan { from, to, created: Some(terms.created), expires: Some(terms.expires), ..orphan })
}

struct LetterDigests {
    /// Of the whole letter.
    bytes: [u8; 32],
    /// Of its subject, and the bodies of its parts.
    parts: [u8; 32],
}

impl LetterDigests {
    fn of(mut opening: SpooledBuffer) -> io::Result<Self> {
        let start = content_proof::HEADER_BYTES as u64;
        let (mut bytes_hash, mut parts_hash) = (IoWrapper(Sha256::new()), IoWrapper(Sha256::new()));
        opening.seek(SeekFrom::Start(start))?;
        io::copy(&mut opening, &mut bytes_hash)?;
        opening.seek(SeekFrom::Start(start))?;
        let mut header = Vec::new();
        (&mut opening).take(MAX_HEADER_BYTES).read_to_end(&mut header)?;
        parts_hash.0.update(fairpost_mime::mime::subject(&header));
        opening.seek(SeekFrom::Start(start))?;
        let root = Entity::read(BufReader::new(&mut opening))?;
        let bytes: [u8; 32] = bytes_hash.0.finalize().into();
        let Some(root) = root else { return Ok(Self { bytes, parts: bytes }) };
        let mut pending = vec![root];
        while let Some(Entity { body, parts, .. }) = pending.pop() {
            if parts.is_empty() {
                opening.seek(SeekFrom::Start(start + body.start))?;
                io::copy(&mut (&mut opening).take(body.end - body.start), &mut parts_hash)?;
            }
            pending.extend(parts);
        }
        Ok(Self { bytes, parts: parts_hash.0.finalize().into() })
    }
}
