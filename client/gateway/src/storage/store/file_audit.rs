//! Compares the files with the database, since either can be lost or go back in time. It changes nothing, and works
//! with every schema version (`queue::tests::lost_files`).

use std::collections::{BTreeMap, HashSet};
use std::io::Read as _;

use fairpost::{Address, Proof, SealedMail, Timestamp, content_proof, delivery_certificate};
use fairpost_proto::cose::unverified_payload;
use fairpost_proto::evidence::Nro;
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::Store;
use crate::common::concurrently;
use crate::model::AddressOrDomain;
use crate::storage::files::SpooledBuffer;

/// The directories of mails' files. Those whose files best identify their mail come first.
const DIRECTORIES: [&str; 6] = ["sealed", "headers", "proofs", "evidence", "certificates", "openings"];

/// The files of an exchange that the database does not know.
#[derive(Clone, Debug, Serialize)]
pub struct Orphan {
    pub exchange: String,
    /// `None` if no file tells.
    pub from: Option<String>,
    pub to: Option<String>,
    pub files: Vec<String>,
    #[serde(skip)]
    pub(crate) created: Option<Timestamp>,
}

impl Orphan {
    /// The file that records that the sender has been told of the loss. It outlives an erasure, so it names no mail.
    pub(crate) fn notified_marker(&self) -> String {
        format!("notified/{}", hex::encode(Sha256::digest(&self.exchange)))
    }

    /// Where its certificates would be, with and without the content.
    pub(crate) fn certificate_files(&self) -> [String; 2] {
        ["certificates", "evidence"].map(|directory| format!("{directory}/{}.pdf", self.exchange))
    }
}

impl std::fmt::Display for Orphan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [from, to] = [&self.from, &self.to].map(|party| party.as_deref().unwrap_or("unknown"));
        f.write_str(&format!("{from} -> {to}").replace(char::is_control, " "))
    }
}

impl Store {
    /// Adds the names of missing and damaged files to `unreadable`, which keeps them if the search is cancelled.
    ///
    /// # Errors
    ///
    /// When the database or the bucket can't be read.
    pub async fn find_unreadable_files(&self, unreadable: &mut Vec<String>) -> anyhow::Result<()> {
        self.find_unreadable_mailing_files(unreadable).await?;
        let mut cursor = String::new();
        loop {
            let files = self.database.files_after(&cursor).await?;
            let Some(last) = files.last() else { return Ok(()) };
            cursor = last.exchange.clone();
            for group in files.chunks(concurrently::MAX_JOBS) {
                let names = concurrently::try_map(group, |file| async move {
                    let is_unreadable = self.files.read_intact(&file.name).await?.is_none()
                        && (self.files.exists(&file.name).await?
                            || file.is_required && self.database.still_needs(file).await?);
                    anyhow::Ok(is_unreadable.then(|| file.name.clone()))
                })
                .await?;
                unreadable.extend(names.into_iter().flatten());
            }
        }
    }

    /// The files without a row.
    ///
    /// # Errors
    ///
    /// When the database can't be read, or the files can't be listed.
    pub async fn orphans(&self) -> anyhow::Result<Vec<Orphan>> {
        let mut files_by_exchange = BTreeMap::<String, Vec<String>>::new();
        for directory in DIRECTORIES {
            for name in
                Box::pin(self.files.list_where(directory, |page| self.names_without_row(page))).await?
            {
                files_by_exchange
                    .entry(exchange_of(&name).to_owned())
                    .or_default()
                    .push(format!("{directory}/{name}"));
            }
        }
        let candidates = Vec::from_iter(files_by_exchange);
        let orphans =
            concurrently::try_map(&candidates, |(exchange, files)| self.read_orphan(exchange, files)).await?;
        Ok(orphans.into_iter().flatten().collect())
    }

    async fn read_orphan(&self, exchange: &str, files: &[String]) -> anyhow::Result<Option<Orphan>> {
        let mut parties = None;
        for name in files {
            if parties.is_none()
                && let Some(file) = self.files.read_usable(name).await?
            {
                let name = name.clone();
                parties = tokio::task::spawn_blocking(move || read_parties(&name, file)).await?;
            }
        }
        let (exchange, (from, details)) = (exchange.to_owned(), parties.unzip());
        let (to, created) = details.flatten().unzip();
        // Check again, since a concurrent submission stores its files before its row.
        let has_no_row = self.known_exchanges(std::slice::from_ref(&exchange)).await?.is_empty();
        Ok(has_no_row.then(|| Orphan { exchange, from, to, files: files.to_vec(), created }))
    }

    #[cfg(test)]
    pub(crate) async fn orphaned_files_of(
        &self,
        address: &Address,
        is_customer: impl Fn(&Address) -> bool,
    ) -> anyhow::Result<Vec<String>> {
        self.orphaned_files_in(&AddressOrDomain::Address(address.clone()), is_customer).await
    }

    /// The files without a row that erasing these users removes. Another customer's mail to them is that customer's.
    ///
    /// # Errors
    ///
    /// Those of [`Store::orphans`].
    pub async fn orphaned_files_in(
        &self,
        users: &AddressOrDomain,
        is_customer: impl Fn(&Address) -> bool,
    ) -> anyhow::Result<Vec<String>> {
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
        // The file that names the parties goes last, so that an interrupted erasure can be repeated.
        Ok(self
            .orphans()
            .await?
            .into_iter()
            .filter(belongs_to_users)
            .flat_map(|orphan| orphan.files.into_iter().rev())
            .collect())
    }

    async fn names_without_row(&self, mut names: Vec<String>) -> anyhow::Result<Vec<String>> {
        let known_exchanges = self.known_exchanges(&names).await?;
        names.retain(|name| {
            let exchange = exchange_of(name);
            exchange.len() == 64
                && exchange.bytes().all(|byte| byte.is_ascii_hexdigit())
                && !known_exchanges.contains(exchange)
        });
        Ok(names)
    }

    async fn known_exchanges(&self, names: &[String]) -> sqlx::Result<HashSet<String>> {
        let placeholders = super::placeholders(names.len());
        let select = |table| format!("SELECT exchange FROM {table} WHERE exchange IN ({placeholders})");
        let query =
            self.database.tables_of_mails().await?.iter().map(select).collect::<Vec<_>>().join(" UNION ");
        let query = names
            .iter()
            .fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, name| query.bind(exchange_of(name)));
        self.database.fetch_all(query).await?.iter().map(|row| row.try_get("exchange")).collect()
    }
}

fn exchange_of(name: &str) -> &str {
    name.strip_suffix(".pdf").unwrap_or(name)
}

/// The sender, and the recipient with the time of sealing. An opening tells only the sender, by the mail's own header.
fn read_parties(name: &str, mut file: SpooledBuffer) -> Option<(String, Option<(String, Timestamp)>)> {
    let terms_of_proof =
        |bytes: &[u8]| Some(unverified_payload::<Nro>(&Proof::parse(bytes).ok()?.nro).ok()?.terms);
    let mut bytes = Vec::new();
    let terms = match name.split_once('/')?.0 {
        "sealed" | "headers" => SealedMail::read_header(file).ok()?.terms().clone(),
        "proofs" => file.read_to_end(&mut bytes).ok().and_then(|_| terms_of_proof(&bytes))?,
        "openings" => {
            file.take(1 << 20).read_to_end(&mut bytes).ok()?;
            let mail =
                mail_parser::MessageParser::new().parse_headers(bytes.get(content_proof::HEADER_BYTES..)?)?;
            return Some((mail.from()?.first()?.address()?.to_owned(), None));
        }
        _ => terms_of_proof(&delivery_certificate::read(file).ok()??.proof)?,
    };
    Some((terms.sender.address.to_string(), Some((terms.recipient.address.to_string(), terms.created))))
}
