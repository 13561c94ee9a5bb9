//! Downloading a member's verdict records.

use std::fs::OpenOptions;
use std::io::BufWriter;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use fairpost::internal::interrupt;
use fairpost_api::v1::ListVerdictRecordsRequest;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::evidence_log::VerdictRecord;
use tokio::time::timeout;

use super::{FileHeader, Writer};
use crate::cluster::Cluster;
use crate::evidence::Error;
use crate::member::find;
use crate::status::explain;

/// Counting stops after this many bytes of records, because a Byzantine server could list them endlessly.
const MAX_COUNTED_BYTES: u64 = 1 << 30;

/// Writes all of `member`'s records for the header's epoch to `path`, and returns their number. Fails as
/// [`for_each_record`] does.
pub(crate) async fn fetch(
    cluster: &Cluster,
    member: &Member,
    header: FileHeader,
    path: &Path,
    max_bytes: Option<u64>,
) -> Result<u64, Error> {
    let file_error =
        |source| Error::File { path: path.to_owned(), source, advice: "run the command again".into() };
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .map_err(file_error)?;
    let mut writer = Writer::new(BufWriter::new(&file), header).map_err(file_error)?;
    let write = |record| writer.write_record(&record).map_err(file_error);
    let count = for_each_record(cluster, member, header.epoch, max_bytes, write).await?;
    writer.finish().map_err(file_error)?;
    file.sync_all().map_err(file_error)?;
    Ok(count)
}

/// How many verdicts of the epoch the server `node` has outside its log, so that an export lacks them.
///
/// # Errors
///
/// If the server does not list them, or the command is interrupted.
pub async fn count_unlogged_verdicts(cluster: &Cluster, node: &str, epoch: u32) -> Result<u64, Error> {
    let former_member = cluster.trust.view_of(epoch).and_then(|view| Some(view.member_by_name(node)?.1));
    let member = find(cluster.view(), node).or_else(|error| former_member.ok_or(error))?;
    tokio::select! {
        count = for_each_record(cluster, member, epoch, Some(MAX_COUNTED_BYTES), |_| Ok(())) => match count {
            Err(Error::Lacks { .. }) => Ok(0),
            count => count,
        },
        Ok(()) = interrupt::wait() => Err(Error::Interrupted { advice: "the export is complete".into() }),
    }
}

/// Passes `member`'s records for the epoch to `visit`, and returns their number. Fails with `Room` if they exceed
/// `max_bytes`, and with `Lacks` if the member runs a version without such records.
async fn for_each_record(
    cluster: &Cluster,
    member: &Member,
    epoch: u32,
    max_bytes: Option<u64>,
    mut visit: impl FnMut(VerdictRecord) -> Result<(), Error>,
) -> Result<u64, Error> {
    let node = || member.name.clone();
    let unreachable_error = |reason| Error::Unreached { node: node(), reason };
    let invalid_log = |reason| Error::Log { node: node(), reason };
    let mut client = cluster.history_client(member).map_err(unreachable_error)?;
    let mut cursor = Vec::new();
    let (mut count, mut bytes) = (0, 0);
    loop {
        let call = client.list_verdict_records(ListVerdictRecordsRequest { epoch, cursor });
        let response = timeout(cluster.stream_idle_timeout(), call).await;
        let response = response.map_err(|_| {
            unreachable_error(format!("no answer within {:?}", cluster.stream_idle_timeout()))
        })?;
        let page = response.map_err(|status| unreachable_error(explain(&status)))?.into_inner();
        for record in &page.records {
            bytes += record.len() as u64;
            if let Some(max_bytes) = max_bytes.filter(|max_bytes| bytes > *max_bytes) {
                return Err(Error::Room { node: node(), bytes: max_bytes });
            }
            visit(VerdictRecord::parse(record).map_err(|problem| invalid_log(problem.to_string()))?)?;
            count += 1;
        }
        if page.cursor.is_empty() {
            return Ok(count);
        }
        if page.records.is_empty() {
            return Err(invalid_log(
                "the server returned an empty page of results before the end of the listing".into(),
            ));
        }
        cursor = page.cursor;
    }
}
