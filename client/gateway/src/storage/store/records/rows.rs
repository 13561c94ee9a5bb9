//! Rows as the records have them: each column by its name, with encrypted columns as they are.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, AssertSqlSafe, Row as _};

use crate::model::TimelineEventKind;
use crate::storage::store::{Database, Result, decode_error, placeholders, schema};

// Stored records outlive a migration. One that renames or reinterprets a recorded column must convert them too.
const _: () = assert!(schema::CURRENT == 23, "check that the records of schema 23 still load");

/// The columns of a table that a record has. The others get their defaults.
pub(super) struct Table {
    pub(super) name: &'static str,
    /// Separated by spaces. The first is never NULL.
    pub(super) columns: &'static str,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Value {
    Number(i64),
    Text(String),
    Bytes { base64: String },
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Number(number)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

/// A column that is NULL is left out.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct RecordedRow(BTreeMap<String, Value>);

impl RecordedRow {
    pub(super) fn has(&self, column: &str) -> bool {
        self.0.contains_key(column)
    }

    pub(super) fn number(&self, column: &str) -> Option<i64> {
        if let Some(Value::Number(number)) = self.0.get(column) { Some(*number) } else { None }
    }

    pub(super) fn text(&self, column: &'static str) -> Result<&str> {
        if let Some(Value::Text(text)) = self.0.get(column) { Ok(text) } else { Err(decode_error(column)) }
    }

    pub(super) fn bytes(&self, column: &str) -> Option<Vec<u8>> {
        let Some(Value::Bytes { base64 }) = self.0.get(column) else { return None };
        BASE64_STANDARD.decode(base64).ok()
    }

    /// Whether it is a timeline entry of this kind.
    pub(super) fn is_step(&self, kind: TimelineEventKind) -> bool {
        self.text("step").is_ok_and(|step| step == kind.name())
    }

    pub(super) fn with(mut self, column: &str, value: impl Into<Value>) -> Self {
        self.0.insert(column.to_owned(), value.into());
        self
    }

    pub(super) fn without(mut self, column: &str) -> Self {
        self.0.remove(column);
        self
    }
}

impl Table {
    /// Its columns for a `SELECT`, in the order in which [`Self::read`] expects them.
    pub(super) fn columns_sql(&self) -> String {
        self.columns.split(' ').map(|column| format!("{}.{column}", self.name)).collect::<Vec<_>>().join(", ")
    }

    /// Reads its columns from the position `next`, which it advances. `None` if an outer join has found no row.
    pub(super) fn read(&self, row: &AnyRow, next: &mut usize) -> Result<Option<RecordedRow>> {
        let mut values = BTreeMap::new();
        for column in self.columns.split(' ') {
            let index = std::mem::replace(next, *next + 1);
            let value = match row.try_get::<Option<i64>, _>(index) {
                Ok(number) => number.map(Value::Number),
                Err(_) => Some(row.try_get(index).map(Value::Text).or_else(|_| {
                    let bytes: Vec<u8> = row.try_get(index)?;
                    Ok::<_, sqlx::Error>(Value::Bytes { base64: BASE64_STANDARD.encode(bytes) })
                })?),
            };
            values.extend(value.map(|value| (column.to_owned(), value)));
        }
        Ok((!values.is_empty()).then_some(RecordedRow(values)))
    }

    /// The rows that meet a condition, whose `$1` is `key`.
    pub(super) async fn select(
        &self,
        database: &Database,
        condition: &str,
        key: &str,
    ) -> Result<Vec<RecordedRow>> {
        let query = format!("SELECT {} FROM {} WHERE {condition}", self.columns_sql(), self.name);
        let rows = database.fetch_all(sqlx::query(AssertSqlSafe(query)).bind(key)).await?;
        rows.iter().filter_map(|row| self.read(row, &mut 0).transpose()).collect()
    }

    /// Adds the row, unless it is there. Returns whether it was added.
    pub(super) async fn insert(&self, connection: &mut AnyConnection, row: &RecordedRow) -> Result<bool> {
        self.upsert(connection, row, "DO NOTHING").await
    }

    /// Like `insert`, with this continuation of `ON CONFLICT`.
    pub(super) async fn upsert(
        &self,
        connection: &mut AnyConnection,
        row: &RecordedRow,
        on_conflict: &str,
    ) -> Result<bool> {
        // The names come from the table, and never from the file.
        let columns: Vec<_> = self.columns.split(' ').filter(|column| row.has(column)).collect();
        let statement = format!(
            "INSERT INTO {} ({}) VALUES ({}) ON CONFLICT {on_conflict}",
            self.name,
            columns.join(", "),
            placeholders(columns.len())
        );
        let mut insert = sqlx::query(AssertSqlSafe(statement));
        for column in columns {
            insert = match row.0.get(column) {
                Some(Value::Number(number)) => insert.bind(*number),
                Some(Value::Text(text)) => insert.bind(text.clone()),
                _ => insert.bind(row.bytes(column)),
            };
        }
        Ok(insert.execute(connection).await?.rows_affected() > 0)
    }
}
