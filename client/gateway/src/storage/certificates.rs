//! Looks into stored certificates, within a memory budget that also covers those which are being generated.

use std::io::Seek as _;

use fairpost::delivery_certificate;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::spawn_blocking;

use crate::storage::files::SpooledBuffer;

/// The budget in MiB, since many large mails can be accepted at once.
const MAX_MIB: u32 = 256;
static MEMORY_BUDGET: Semaphore = Semaphore::const_new(MAX_MIB as usize);

/// Waits until this many bytes of the budget are free. A request larger than the budget gets all of it.
pub(crate) async fn reserve_memory(bytes: u64) -> anyhow::Result<SemaphorePermit<'static>> {
    let mebibytes = u32::try_from(bytes >> 20).unwrap_or(MAX_MIB).saturating_add(1).min(MAX_MIB);
    Ok(MEMORY_BUDGET.acquire_many(mebibytes).await?)
}

/// Returns the certificate, and whether it embeds an opening.
pub(crate) async fn embeds_opening(mut pdf: SpooledBuffer) -> anyhow::Result<(SpooledBuffer, bool)> {
    let memory_permit = reserve_memory(3 * pdf.size()?).await?;
    let read = move || {
        let _memory_permit = memory_permit;
        let has_opening =
            matches!(delivery_certificate::read(&mut pdf), Ok(Some(files)) if files.opening.is_some());
        pdf.rewind()?;
        Ok((pdf, has_opening))
    };
    spawn_blocking(read).await?
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn large_certificates_wait_for_memory() {
        let all = reserve_memory(u64::MAX).await.unwrap();
        assert!(reserve_memory(0).now_or_never().is_none());
        drop(all);
        drop(reserve_memory(0).await.unwrap());
    }
}
