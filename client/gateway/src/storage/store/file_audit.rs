//! Which files the database refers to, and whether they can be read. It changes nothing (`queue::tests::lost_files`).

use sqlx::{AssertSqlSafe, Row as _};

use super::custody::TABLES_OF_MAILS;
use super::{Database, Result, Store};
use crate::common::concurrently;
use crate::model::Exchange;
use crate::model::custody::{Backup, Custody, MailFile};

/// How many mails' files are listed per page.
const PAGE_SIZE: i64 = 512;

/// A file that a backup has, if it exists.
pub(crate) struct FileReference {
    pub(crate) kind: MailFile,
    pub(crate) exchange: Exchange,
    /// Whether the mail is damaged without it.
    pub(crate) is_required: bool,
    /// Whether it has been erased, and is listed only because of a later hold.
    pub(crate) is_erased: bool,
}

impl FileReference {
    pub(crate) fn name(&self) -> String {
        self.kind.name(&self.exchange)
    }
}

impl Database {
    /// The files of the next page of exchanges after `cursor`, which it advances. `None` at the end.
    pub(crate) async fn next_files(&self, cursor: &mut String) -> Result<Option<Vec<FileReference>>> {
        let pages = TABLES_OF_MAILS.map(|table| {
            format!(
                "SELECT exchange FROM (SELECT exchange FROM {table} WHERE exchange > $1 ORDER BY exchange LIMIT $2) \
                 AS page"
            )
        });
        let query =
            sqlx::query(AssertSqlSafe(format!("{} ORDER BY exchange LIMIT $2", pages.join(" UNION "))));
        let rows = self.fetch_all(query.bind(&*cursor).bind(PAGE_SIZE)).await?;
        let exchanges = rows.iter().map(|row| row.try_get("exchange")).collect::<Result<Vec<Exchange>>>()?;
        let Some(last) = exchanges.last() else { return Ok(None) };
        *cursor = last.to_string();
        let mut files = Vec::new();
        for (exchange, custody) in self.custodies(&exchanges).await? {
            for kind in MailFile::ALL.iter().copied().rev() {
                let is_required = match custody.backup(kind) {
                    Backup::Skip => continue,
                    Backup::IfPresent => false,
                    Backup::Required => true,
                };
                let is_erased = custody.is_erased && !custody.is_stored(kind);
                files.push(FileReference { kind, exchange: exchange.clone(), is_required, is_erased });
            }
        }
        Ok(Some(files))
    }

    /// Of these entries in a directory, the files that are worth keeping although no backup has them.
    pub(crate) async fn files_beyond_backup(
        &self,
        kind: MailFile,
        entries: Vec<String>,
    ) -> anyhow::Result<Vec<String>> {
        let exchanges: Vec<_> = entries.iter().filter_map(|entry| kind.exchange_of(entry)).collect();
        let mut custodies = self.custodies(&exchanges).await?;
        custodies.retain(|(_, custody)| match custody {
            Custody { sent: None, page: None, received: None, .. } => true,
            _ => custody.backup(kind) == Backup::Skip && custody.is_stored(kind),
        });
        Ok(custodies.iter().map(|(exchange, _)| kind.name(exchange)).collect())
    }

    /// Whether a file that was required still is: its mail may have been archived or removed since.
    pub(crate) async fn still_needs(&self, file: &FileReference) -> Result<bool> {
        Ok(self.custody(&file.exchange).await?.backup(file.kind) == Backup::Required)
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
        while let Some(files) = self.database.next_files(&mut cursor).await? {
            for group in files.chunks(concurrently::MAX_JOBS) {
                let names = concurrently::try_map(group, |file| async move {
                    let name = file.name();
                    let is_unreadable = self.files.read_intact(&name).await?.is_none()
                        && (self.files.exists(&name).await?
                            || file.is_required && self.database.still_needs(file).await?);
                    anyhow::Ok(is_unreadable.then_some(name))
                })
                .await?;
                unreadable.extend(names.into_iter().flatten());
            }
        }
        Ok(())
    }
}
