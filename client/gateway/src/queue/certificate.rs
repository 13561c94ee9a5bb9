//! Writes delivery certificates, within a memory budget.

use std::io::Read as _;

use fairpost::Proof;
use fairpost::certificate::{self, Certificate};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::Gateway;
use crate::files::Content;
use crate::model::{Mail, Stage};

/// Writes a certificate, with the mail inside if it is there and not too long. That takes a while for a long one.
pub(super) async fn write(
    gateway: &Gateway,
    mail: &Mail,
    proof: Proof,
    sealed: Option<Content>,
) -> anyhow::Result<Result<Vec<u8>, certificate::Error>> {
    // The mail, its encoding, and the file with it.
    let _room = room(3 * sealed.as_ref().map_or(Ok(0), Content::size)?).await?;
    let trust = gateway.clusters.get(&mail.cluster)?.trust();
    let (language, stage) = (gateway.config.language_or_default(&mail.language), mail.stage);
    let work = move || {
        let certificate = Certificate::new(&proof, &trust).language(language.into());
        let certificate =
            if stage == Stage::Undeliverable { certificate.undeliverable() } else { certificate };
        match sealed.map(|sealed| certificate.write_with_mail(sealed)) {
            None | Some(Err(certificate::Error::TooLong)) => certificate.write(),
            Some(written) => written,
        }
    };
    Ok(tokio::task::spawn_blocking(work).await?)
}

/// The mail's certificate, if a receipt with it has at most `most` bytes; else one without the mail inside. None if the mail is undecided.
pub(super) async fn for_notification(
    gateway: &Gateway,
    mail: &Mail,
    most: usize,
) -> anyhow::Result<Option<Attached>> {
    let files = gateway.store.files();
    if let Some(mut file) = files.read(&mail.certificate_file()).await? {
        // Base64 makes four bytes of three, and its lines end with two more.
        let encoded = file.size()? / 57 * 78 + ROOM_FOR_TEXT;
        if encoded <= most as u64 {
            let room = room(3 * encoded).await?;
            let mut pdf = Vec::new();
            file.read_to_end(&mut pdf)?;
            return Ok(Some(Attached { pdf, is_whole: true, room }));
        }
    }
    let Some(mut file) = files.read(&mail.proof_file()).await? else { return Ok(None) };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let pdf = write(gateway, mail, Proof::parse(&bytes)?, None).await??;
    Ok(Some(Attached { pdf, is_whole: false, room: room(0).await? }))
}

/// How many MiB all certificates that are being made or sent may take together: many large mails can be accepted at once.
const MOST_MIB: u32 = 256;

static ROOM: Semaphore = Semaphore::const_new(MOST_MIB as usize);

/// Waits until there is room for so many bytes. What is larger than all room gets all of it.
async fn room(bytes: u64) -> anyhow::Result<SemaphorePermit<'static>> {
    let wanted = u32::try_from(bytes >> 20).unwrap_or(MOST_MIB).saturating_add(1).min(MOST_MIB);
    Ok(ROOM.acquire_many(wanted).await?)
}

/// What a receipt has beside its certificate, at most.
const ROOM_FOR_TEXT: u64 = 16_384;

/// A certificate for a receipt.
pub(super) struct Attached {
    pub(super) pdf: Vec<u8>,
    /// Whether it is the one that is stored, with the mail inside.
    pub(super) is_whole: bool,
    /// To be kept as long as it is in memory.
    pub(super) room: SemaphorePermit<'static>,
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn large_certificates_wait_for_room() {
        let all = room(u64::MAX).await.unwrap();
        assert!(room(0).now_or_never().is_none());
        drop(all);
        drop(room(0).await.unwrap());
    }
}
