//! Files that repeat what only the database knows, so that a restore loses nothing whose files survive.
//!
//! | file | has | is written |
//! |---|---|---|
//! | `records/EXCHANGE` | a mail's rows | before its invitation, and after each change of stage, report or deletion |
//! | `identities/HASH-TIME-ID` | a customer's keys | before their row |
//! | `drafts/MAILING` | a mailing's rows, while some are unsent | when it starts |
//! | `acts/TIME-ID` | an [`Act`], such as an erasure or a revocation | after the act, and before it is confirmed |
//!
//! Only a restore reads them, and no backup needs them. `replay` has the order in which they are applied.
//!
//! # Guarantees
//!
//! Tested in `queue::tests::rebuilt` and `queue::tests::replayed`.
//!
//! - A mail's record is made from its committed rows, so a failed submission has none.
//! - An erasure, a removal and the end of retention rewrite or delete a mail's record.
//! - Applying them can be repeated, and sends no first invitation.

mod acts;
mod identities;
mod mailings;
mod mails;
mod rebuild;
mod replay;
mod resumption;
mod rows;

use std::io::Read as _;

use anyhow::Context as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Store;
pub use acts::Act;
pub(super) use acts::MailingRowId;
pub(super) use mails::identify_by_record;
pub use replay::{Recovery, StaleCredential};

/// The directories that only these files are in, besides that of [`MailFile::Record`](crate::model::custody::MailFile).
pub(crate) const DIRECTORIES: [&str; 2] = [acts::DIRECTORY, identities::DIRECTORY];

impl Store {
    async fn put_json(&self, name: &str, value: &impl Serialize) -> anyhow::Result<()> {
        self.files.put(name, serde_json::to_vec(value)?).await
    }

    /// `None` if the file is missing or damaged.
    async fn read_json<T: DeserializeOwned>(&self, name: &str) -> anyhow::Result<Option<T>> {
        let Some(mut file) = self.files.read_intact(name).await? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        serde_json::from_slice(&bytes).with_context(|| format!("the file {name} is of a newer version"))
    }
}
