//! Reads a large object in ranges, so that it needs no temporary file and a download can start anywhere.

use std::io::{self, Read, Seek, SeekFrom};

use anyhow::ensure;
use bytes::Bytes;
use reqwest::{Response, StatusCode};
use rusty_s3::S3Action as _;
use rusty_s3::actions::GetObject;
use tokio::runtime::Handle;

use super::{Bucket, SIGNATURE_VALIDITY, check_status};

/// How much of the object's start is kept. It holds every header, which can thus be read without blocking.
const HEAD_BYTES: usize = 512 << 10;
const BLOCK_BYTES: u64 = 4 << 20;

/// Reading past the start waits for the network, and must be done on a thread that may block.
pub(super) struct LargeObject {
    bucket: Bucket,
    key: String,
    runtime: Handle,
    size: u64,
    position: u64,
    head: Vec<u8>,
    block: Bytes,
    block_start: u64,
}

impl LargeObject {
    /// Reads the start of a response with the whole object, and abandons the rest.
    pub(super) async fn open(
        bucket: Bucket,
        key: String,
        size: u64,
        mut response: Response,
    ) -> anyhow::Result<Self> {
        let mut head = Vec::new();
        while head.len() < HEAD_BYTES
            && let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url)?
        {
            head.extend_from_slice(&chunk);
        }
        Ok(Self {
            bucket,
            key,
            runtime: Handle::current(),
            size,
            position: 0,
            head,
            block: Bytes::new(),
            block_start: 0,
        })
    }

    async fn fetch_block(&self) -> anyhow::Result<Bytes> {
        let (bucket, length) = (&self.bucket, BLOCK_BYTES.min(self.size - self.position));
        let response = bucket.send(|credentials| {
            let url = GetObject::new(&bucket.bucket, Some(credentials), &self.key).sign(SIGNATURE_VALIDITY);
            bucket
                .client
                .get(url)
                .header("range", format!("bytes={}-{}", self.position, self.position + length - 1))
        });
        let response = check_status(response.await?).await?;
        let is_range =
            response.status() == StatusCode::PARTIAL_CONTENT && response.content_length() == Some(length);
        ensure!(is_range, "the S3 server did not return the requested range of {}", self.key);
        Ok(response.bytes().await.map_err(reqwest::Error::without_url)?)
    }
}

impl Read for LargeObject {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let available = if self.position >= self.size {
            None
        } else if self.position < self.head.len() as u64 {
            self.head.get(self.position as usize..)
        } else {
            if !(self.block_start..self.block_start + self.block.len() as u64).contains(&self.position) {
                self.block = self.runtime.block_on(self.fetch_block()).map_err(io::Error::other)?;
                self.block_start = self.position;
            }
            self.block.get((self.position - self.block_start) as usize..)
        };
        let bytes_read = available.unwrap_or_default().read(buffer)?;
        self.position += bytes_read as u64;
        // A ZIP download keeps several objects that it has read to the end.
        if self.position >= self.size {
            self.block = Bytes::new();
        }
        Ok(bytes_read)
    }
}

impl Seek for LargeObject {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
            SeekFrom::End(offset) => self.size.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
