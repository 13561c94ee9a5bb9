//! Streams a file to a bucket, with backpressure.

use std::io::{self, Read as _, Seek as _};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use fairpost::Spool;
use http_body::{Body, Frame, SizeHint};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::spawn_blocking;

/// A few chunks of this size are in memory at a time.
const CHUNK_BYTES: usize = 64 * 1024;

pub(super) struct Upload {
    chunks: Receiver<io::Result<Bytes>>,
    remaining_bytes: u64,
}

impl Upload {
    /// Streams all of `content` from its start. An earlier upload of it is abandoned.
    pub(super) fn body(content: &Arc<Mutex<Spool>>, length: u64) -> reqwest::Body {
        let (sender, chunks) = channel(2);
        let content = Arc::clone(content);
        spawn_blocking(move || {
            let mut content = content.lock().unwrap_or_else(PoisonError::into_inner);
            if let Err(error) = send_chunks(&mut content, &sender) {
                // The receiver is gone if the upload was abandoned.
                let _ = sender.blocking_send(Err(error));
            }
        });
        reqwest::Body::wrap(Self { chunks, remaining_bytes: length })
    }
}

fn send_chunks(content: &mut Spool, chunks: &Sender<io::Result<Bytes>>) -> io::Result<()> {
    content.rewind()?;
    loop {
        let mut chunk = vec![0; CHUNK_BYTES];
        let length = content.read(&mut chunk)?;
        chunk.truncate(length);
        if length == 0 || chunks.blocking_send(Ok(chunk.into())).is_err() {
            return Ok(());
        }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.chunks.poll_recv(context).map(|chunk| {
            let chunk = chunk?;
            self.remaining_bytes =
                self.remaining_bytes.saturating_sub(chunk.as_ref().map_or(0, |chunk| chunk.len() as u64));
            Some(chunk.map(Frame::data))
        })
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining_bytes)
    }
}
