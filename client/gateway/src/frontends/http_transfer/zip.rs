//! Streams a ZIP file (PKWARE's APPNOTE 6.3) of uncompressed files, with ZIP64 where it is needed.
//!
//! The libraries keep each entry's record in memory until the end. Here the central directory goes to a temporary
//! file, so that memory does not grow with the number of files.

use std::io::{self, Read as _, Seek as _, Write as _};

use axum::body::Body;
use futures::stream;
use jiff::civil::DateTime;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::storage::files::SpooledBuffer;

const PIECE: u64 = 256 << 10;
/// A field with this value is in a ZIP64 record.
const IN_ZIP64: u64 = u32::MAX as u64;
const VERSION: u64 = 20;
const VERSION_ZIP64: u64 = 45;
/// Info-ZIP reads the names from MS-DOS in that system's code page, whatever the flags say.
const MADE_ON_UNIX: u64 = (3 << 8) | VERSION_ZIP64;
const REGULAR_FILE: u64 = 0o100_644 << 16;
const UTF8_NAME: u64 = 1 << 11;

/// If it is dropped before `finish`, the download breaks off, so that no part passes for the whole.
pub(crate) struct ZipStream {
    /// `None` marks the end.
    pieces: mpsc::Sender<Option<Vec<u8>>>,
    directory: SpooledBuffer,
    offset: u64,
    count: u64,
}

/// A file that has been read to its end once.
pub(crate) struct ZipEntry {
    content: SpooledBuffer,
    checksum: u32,
}

impl ZipEntry {
    pub(crate) async fn read(mut content: SpooledBuffer) -> anyhow::Result<Self> {
        anyhow::ensure!(content.size()? < IN_ZIP64, "a file of 4 GiB can't be put into the ZIP file");
        let read = move || {
            let (mut hash, mut piece) = (crc32fast::Hasher::new(), Vec::new());
            content.rewind()?;
            while (&mut content).take(PIECE).read_to_end(&mut piece)? > 0 {
                hash.update(&piece);
                piece.clear();
            }
            Ok(Self { content, checksum: hash.finalize() })
        };
        spawn_blocking(read).await?
    }
}

impl ZipStream {
    pub(crate) fn new() -> (Self, Body) {
        let (pieces, receiver) = mpsc::channel::<Option<Vec<u8>>>(2);
        let body = stream::try_unfold(receiver, |mut receiver| async move {
            let piece = receiver.recv().await.ok_or(io::ErrorKind::UnexpectedEof)?;
            io::Result::Ok(piece.map(|piece| (piece, receiver)))
        });
        (Self { pieces, directory: SpooledBuffer::new(), offset: 0, count: 0 }, Body::from_stream(body))
    }

    pub(crate) async fn add(&mut self, name: &str, time: DateTime, entry: ZipEntry) -> anyhow::Result<()> {
        let (size, is_far) = (entry.content.size()?, self.offset >= IN_ZIP64);
        let shared = fields(&[
            (2, if is_far { VERSION_ZIP64 } else { VERSION }),
            (2, UTF8_NAME),
            (2, 0), // no compression
            (4, dos_time(time)),
            (4, entry.checksum.into()),
            (4, size),
            (4, size),
            (2, u16::try_from(name.len())?.into()),
        ]);
        let extra = if is_far { fields(&[(2, 1), (2, 8), (8, self.offset)]) } else { Vec::new() };
        let start = fields(&[(4, 0x0201_4b50), (2, MADE_ON_UNIX)]);
        let rest =
            fields(&[(2, extra.len() as u64), (6, 0), (4, REGULAR_FILE), (4, self.offset.min(IN_ZIP64))]);
        self.directory.write_all(&[start, shared.clone(), rest, name.into(), extra].concat())?;
        self.count += 1;
        self.send([fields(&[(4, 0x0403_4b50)]), shared, fields(&[(2, 0)]), name.into()].concat()).await?;
        self.copy(entry.content).await
    }

    pub(crate) async fn finish(mut self) -> anyhow::Result<()> {
        let (directory, start, count) = (std::mem::take(&mut self.directory), self.offset, self.count);
        self.copy(directory).await?;
        let (size, short_count, mut end) = (self.offset - start, count.min(0xffff), Vec::new());
        if short_count == 0xffff || self.offset >= IN_ZIP64 {
            end.extend(fields(&[(4, 0x0606_4b50), (8, 44), (2, MADE_ON_UNIX), (2, VERSION_ZIP64), (8, 0)]));
            end.extend(fields(&[(8, count), (8, count), (8, size), (8, start)]));
            end.extend(fields(&[(4, 0x0706_4b50), (4, 0), (8, self.offset), (4, 1)]));
        }
        end.extend(fields(&[(4, 0x0605_4b50), (4, 0), (2, short_count), (2, short_count)]));
        end.extend(fields(&[(4, size.min(IN_ZIP64)), (4, start.min(IN_ZIP64)), (2, 0)]));
        self.send(end).await?;
        Ok(self.pieces.send(None).await?)
    }

    async fn copy(&mut self, mut content: SpooledBuffer) -> anyhow::Result<()> {
        for number in 0..content.size()?.div_ceil(PIECE) {
            let read = move || {
                let mut piece = Vec::new();
                if number == 0 {
                    content.rewind()?;
                }
                (&mut content).take(PIECE).read_to_end(&mut piece)?;
                io::Result::Ok((piece, content))
            };
            let (piece, rest) = spawn_blocking(read).await??;
            content = rest;
            self.send(piece).await?;
        }
        Ok(())
    }

    async fn send(&mut self, piece: Vec<u8>) -> anyhow::Result<()> {
        self.offset += piece.len() as u64;
        self.pieces
            .send(Some(piece))
            .await
            .map_err(|_| anyhow::anyhow!("the client has stopped the download"))
    }
}

/// Little-endian numbers, each given after its width in bytes.
fn fields(numbers: &[(usize, u64)]) -> Vec<u8> {
    numbers.iter().flat_map(|(width, number)| number.to_le_bytes().into_iter().take(*width)).collect()
}

fn dos_time(at: DateTime) -> u64 {
    let year = u64::from((at.year() - 1980).clamp(0, 127).unsigned_abs());
    let rest = [(4, at.month()), (5, at.day()), (5, at.hour()), (6, at.minute()), (5, at.second() / 2)];
    rest.into_iter().fold(year, |time, (bits, value)| (time << bits) | u64::from(value.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use axum::body::to_bytes;

    use super::*;
    use crate::testing::unpack;

    #[tokio::test]
    async fn archives_open_below_and_beyond_four_gibibytes() {
        let long: Vec<u8> = (0..100_000_u32).flat_map(u32::to_le_bytes).collect();
        let files =
            BTreeMap::from([("Grüße.pdf".to_owned(), long), ("index.csv".to_owned(), b"a,b".to_vec())]);
        for offset in [0, IN_ZIP64 - 1000] {
            let (mut zip, body) = ZipStream::new();
            let bytes = tokio::spawn(to_bytes(body, usize::MAX));
            zip.offset = offset;
            for (name, content) in &files {
                let entry = ZipEntry::read(content.clone().into()).await.unwrap();
                zip.add(name, "2027-01-03T12:30".parse().unwrap(), entry).await.unwrap();
            }
            zip.finish().await.unwrap();
            assert!(unpack(&bytes.await.unwrap().unwrap(), offset) == files);
        }
    }

    #[tokio::test]
    async fn an_unfinished_archive_breaks_the_download() {
        let (zip, body) = ZipStream::new();
        drop(zip);
        assert!(to_bytes(body, usize::MAX).await.is_err());
    }
}
