//! Reports about mails, kept until their mails are removed.

use sqlx::Row as _;
use sqlx::any::AnyRow;

use super::{Error, Result, Store, tasks};
use crate::model::{DeliveryReport, Task};

/// The limit on reports of one kind per mail, so that someone who knows its bounce address can't flood its sender.
const MAX_PER_KIND: i64 = 20;

impl Store {
    /// Stores a report, with the mail that carried it if the sender is to get that, and queues a notification. Returns
    /// `false`, and changes nothing, for a duplicate or a report over the limit.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn add_report(
        &self,
        mail: &str,
        report: &DeliveryReport,
        original: Option<&[u8]>,
    ) -> Result<bool> {
        let id = report.id(original);
        let content = serde_json::to_vec(report).map_err(|error| Error::Encode(error.into()))?;
        let insert = "INSERT INTO reports (mail, id, kind, content, original) SELECT $1, $2, $3, $4, $5 \
                      WHERE (SELECT COUNT(*) FROM reports WHERE mail = $1 AND kind = $3) < $6 ON CONFLICT DO NOTHING";
        let insert = sqlx::query(insert).bind(mail.to_owned()).bind(id.clone()).bind(report.kind());
        let original = original.map(|original| self.encrypt(original)).transpose()?;
        let insert = insert.bind(self.encrypt(&content)?).bind(original).bind(MAX_PER_KIND);
        let flag = "UPDATE mails SET attention = 1 WHERE id = $1 AND stage NOT IN ('accepted', 'withdrawn')";
        let flag = sqlx::query(flag).bind(mail.to_owned());
        let tell = [Task::Report { mail: mail.to_owned(), report: id }];
        let change = self.database.change(|connection| {
            Box::pin(async move {
                let is_new = insert.execute(&mut *connection).await?.rows_affected() > 0;
                if is_new {
                    flag.execute(&mut *connection).await?;
                    tasks::insert(connection, &tell, fairpost::now()).await?;
                }
                Ok(is_new)
            })
        });
        let is_new = change.await?;
        self.announce_task();
        Ok(is_new)
    }

    /// A report, and the mail that carried it if that was kept.
    pub(crate) async fn report(
        &self,
        mail: &str,
        id: &str,
    ) -> Result<Option<(DeliveryReport, Option<Vec<u8>>)>> {
        let query = sqlx::query("SELECT content, original FROM reports WHERE mail = $1 AND id = $2");
        let Some(row) = self.database.fetch_optional(query.bind(mail).bind(id)).await? else {
            return Ok(None);
        };
        let original: Option<Vec<u8>> = row.try_get("original")?;
        Ok(Some((self.read_report(&row)?, original.map(|original| self.decrypt(&original)).transpose()?)))
    }

    /// All reports about a mail.
    pub(crate) async fn reports(&self, mail: &str) -> Result<Vec<DeliveryReport>> {
        let query = sqlx::query("SELECT content FROM reports WHERE mail = $1 ORDER BY kind, id").bind(mail);
        self.database.fetch_all(query).await?.iter().map(|row| self.read_report(row)).collect()
    }

    fn read_report(&self, row: &AnyRow) -> Result<DeliveryReport> {
        let content = self.decrypt(&row.try_get::<Vec<u8>, _>("content")?)?;
        serde_json::from_slice(&content).map_err(|error| Error::Decode(error.into()))
    }
}
