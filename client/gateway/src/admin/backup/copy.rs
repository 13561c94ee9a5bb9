//! Copies the files of a backup or a restore, and checks that each can be read.

use futures::future::ok;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::task::spawn_blocking;

use super::BackupSummary;
use crate::config::Config;
use crate::model::custody::MailFile;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::files::{BulkWriter, Files, Integrity, SpooledBuffer};
use crate::storage::store::orphans::NOTIFIED_DIRECTORY;
use crate::storage::store::{Database, records};

const MAX_CONCURRENT_COPIES: usize = 16;

/// Where the files come from.
pub(super) enum Source<'s> {
    /// A gateway's own files. `database` is its database, if that has today's schema.
    Gateway {
        files: &'s Files,
        database: Option<&'s Database>,
    },
    Backup {
        files: &'s Files,
        survivors: Option<&'s SurvivingFiles>,
    },
}

/// The files that a gateway had when it failed. They are newer than the backup's, and so come first.
pub(super) struct SurvivingFiles {
    pub(super) files: Files,
    /// Whether they are in the restored gateway's own file store already.
    pub(super) are_in_place: bool,
}

struct Copier<'c> {
    source: Source<'c>,
    writer: BulkWriter,
    cipher: Option<StorageCipher>,
}

/// Copies and syncs the files that `snapshot` names.
pub(super) async fn copy_files(
    config: &Config,
    snapshot: &Database,
    source: Source<'_>,
    to: &Files,
) -> anyhow::Result<BackupSummary> {
    let mails = snapshot.stages().await?.iter().map(|(_, count)| count).sum();
    let mut summary = BackupSummary {
        mails,
        unencrypted_mails: snapshot.unencrypted_mails().await?,
        ..BackupSummary::default()
    };
    // Without the keys, the files are still copied, and reported as unchecked.
    let cipher = StorageCipher::open(&config.keys, &config.recovery).ok();
    let copier = Copier { source, writer: BulkWriter::new(to), cipher };
    // A draft may have been sent or discarded since the snapshot, so none of its files is required.
    let drafts: Vec<_> = snapshot.draft_file_names().await?.into_iter().map(|name| (name, false)).collect();
    for ((name, _), integrity) in drafts.iter().zip(copier.copy_all(&drafts).await?) {
        if let Some(integrity) = integrity {
            summary.count(name, integrity);
        }
    }
    let mut cursor = String::new();
    while let Some(files) = snapshot.next_files(&mut cursor).await? {
        let names: Vec<_> = files.iter().map(|file| (file.name(), file.is_erased)).collect();
        for (file, integrity) in files.iter().zip(copier.copy_all(&names).await?) {
            match (integrity, &copier.source) {
                (Some(integrity), _) => summary.count(&file.name(), integrity),
                _ if !file.is_required => {}
                (_, Source::Gateway { database: Some(database), .. })
                    if !database.still_needs(file).await? => {}
                _ => summary.missing_files.push(file.name()),
            }
        }
    }
    if let Source::Backup { survivors: Some(SurvivingFiles { files, are_in_place: false }), .. } =
        copier.source
    {
        Box::pin(copy_other_survivors(snapshot, files, &copier.writer)).await?;
    }
    copier.writer.sync().await?;
    Ok(summary)
}

impl BackupSummary {
    fn count(&mut self, name: &str, integrity: Integrity) {
        if integrity == Integrity::Damaged {
            self.missing_files.push(name.to_owned());
            self.damaged_files.push(name.to_owned());
        } else {
            self.files += 1;
            self.unchecked_files += u64::from(integrity == Integrity::Unknown);
        }
    }
}

impl Copier<'_> {
    /// Each file is its name, and whether it has been erased.
    async fn copy_all(&self, files: &[(String, bool)]) -> anyhow::Result<Vec<Option<Integrity>>> {
        let copies: Vec<_> =
            files.iter().map(|(name, is_erased)| Box::pin(self.copy(name, *is_erased))).collect();
        stream::iter(copies).buffered(MAX_CONCURRENT_COPIES).try_collect().await
    }

    /// Copies the best version of a file, and returns its state; `None` if there is none.
    async fn copy(&self, name: &str, is_erased: bool) -> anyhow::Result<Option<Integrity>> {
        let (backup, survivors) = match self.source {
            Source::Gateway { files, .. } => {
                // A damaged file is saved too: it may be the last copy of what can still be read of it.
                let Some((integrity, content)) = self.read(files, name).await? else { return Ok(None) };
                return self.writer.put(name, content).await.map(|()| Some(integrity));
            }
            Source::Backup { files, survivors } => (files, survivors),
        };
        let mut best = None;
        let mut is_in_place = false;
        if let Some(survivors) = survivors {
            (best, is_in_place) = (self.read(&survivors.files, name).await?, survivors.are_in_place);
        }
        let best_integrity = best.as_ref().map(|(integrity, _)| *integrity);
        if best_integrity != Some(Integrity::Intact)
            && !is_erased
            && let Some(saved) =
                self.read(backup, name).await?.filter(|(other, _)| Some(*other) > best_integrity)
        {
            (best, is_in_place) = (Some(saved), false);
        }
        let Some((integrity, content)) = best else { return Ok(None) };
        // A damaged file is left out, so that a good copy can take its place.
        if integrity != Integrity::Damaged && !is_in_place {
            self.writer.put(name, content).await?;
        }
        Ok(Some(integrity))
    }

    async fn read(&self, files: &Files, name: &str) -> anyhow::Result<Option<(Integrity, SpooledBuffer)>> {
        let Some(mut content) = files.read(name).await? else { return Ok(None) };
        let cipher = self.cipher.clone();
        let inspect =
            move || Integrity::of(&mut content, cipher.as_ref()).map(|integrity| (integrity, content));
        let inspected = spawn_blocking(inspect).await?;
        Ok(Some(
            inspected.map_err(|error| {
                anyhow::Error::new(error).context(format!("the file {name} can't be read"))
            })?,
        ))
    }
}

/// Copies the surviving files that no backup has: records, acts, and the files of mails that stay lost.
async fn copy_other_survivors(snapshot: &Database, from: &Files, writer: &BulkWriter) -> anyhow::Result<()> {
    let copy = async |name: String| match from.read(&name).await? {
        Some(content) => writer.put(&name, content).await,
        None => Ok(()),
    };
    let copy_all = async |names: Vec<String>| {
        stream::iter(names).map(&copy).buffer_unordered(MAX_CONCURRENT_COPIES).try_collect::<()>().await
    };
    for kind in MailFile::ALL.iter().copied() {
        copy_all(
            Box::pin(from.list_where(kind.directory(), |page| snapshot.files_beyond_backup(kind, page)))
                .await?,
        )
        .await?;
    }
    for directory in records::DIRECTORIES.into_iter().chain([NOTIFIED_DIRECTORY]) {
        // A name with a leading dot is a write that was interrupted.
        let names =
            Box::pin(from.list_where(directory, ok)).await?.into_iter().filter(|name| !name.starts_with('.'));
        copy_all(names.map(|name| format!("{directory}/{name}")).collect()).await?;
    }
    Ok(())
}
