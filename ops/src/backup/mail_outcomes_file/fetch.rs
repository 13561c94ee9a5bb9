//! Downloading a member's verdict records to a file.

use std::fs::OpenOptions;
use std::io::BufWriter;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use fairpost_api::v1::ListVerdictRecordsRequest;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::evidence_log::VerdictRecord;
use tokio::time::timeout;

use super::{FileHeader, Writer};
use crate::cluster::Cluster;
use crate::evidence::Error;
use crate::status::explain;

/// Writes all of `member`'s records for the header's epoch to `path`. Fails if they exceed `room` bytes.
pub(crate) async fn fetch(
    cluster: &Cluster,
    member: &Member,
    header: FileHeader,
    path: &Path,
    room: Option<u64>,
) -> Result<(), Error> {
    let node = || member.name.clone();
    let failed =
        |source| Error::File { path: path.to_owned(), source, advice: "run the command again".into() };
    let unreached = |reason| Error::Unreached { node: node(), reason };
    let wrong = |reason| Error::Log { node: node(), reason };
    let mut client = cluster.history(member).map_err(unreached)?;
    let file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path).map_err(failed)?;
    let mut writer = Writer::new(BufWriter::new(&file), header).map_err(failed)?;
    let (mut cursor, mut bytes) = (Vec::new(), 0);
    loop {
        let asked = client.list_verdict_records(ListVerdictRecordsRequest { epoch: header.epoch, cursor });
        let answer = timeout(cluster.silence(), asked).await;
        let answer = answer.map_err(|_| unreached(format!("no answer within {:?}", cluster.silence())))?;
        let page = answer.map_err(|status| unreached(explain(&status)))?.into_inner();
        for record in &page.records {
            bytes += record.len() as u64;
            if let Some(room) = room.filter(|room| bytes > *room) {
                return Err(Error::Room { node: node(), bytes: room });
            }
            let record = VerdictRecord::parse(record).map_err(|problem| wrong(problem.to_string()))?;
            writer.put(&record).map_err(failed)?;
        }
        if page.cursor.is_empty() {
            writer.finish().map_err(failed)?;
            return file.sync_all().map_err(failed);
        }
        if page.records.is_empty() {
            return Err(wrong(
                "the server returned an empty page of results before the end of the listing".into(),
            ));
        }
        cursor = page.cursor;
    }
}
