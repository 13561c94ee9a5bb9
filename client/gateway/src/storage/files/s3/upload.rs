//! Streams a file to a bucket, with backpressure.

use std::io::{self, Read as _, Seek as _};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use fairpost::spool::Spool;
use http_body::{Body, Frame, SizeHint};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::spawn_blocking;

/// How much is read at once; a few such pieces are in memory.
const PIECE: usize = 64 * 1024;

pub(super) struct Upload {
    pieces: Receiver<io::Result<Bytes>>,
    left: u64,
}

impl Upload {
    /// Streams all of `content` from its start. An earlier upload of it is abandoned.
    pub(super) fn body(content: &Arc<Mutex<Spool>>, length: u64) -> reqwest::Body {
        let (sender, pieces) = channel(2);
        let content = Arc::clone(content);
        spawn_blocking(move || {
            let mut content = content.lock().unwrap_or_else(PoisonError::into_inner);
            if let Err(error) = read(&mut content, &sender) {
                // Nobody may be there any more.
                let _ = sender.blocking_send(Err(error));
            }
        });
        reqwest::Body::wrap(Self { pieces, left: length })
    }
}

fn read(content: &mut Spool, pieces: &Sender<io::Result<Bytes>>) -> io::Result<()> {
    content.rewind()?;
    loop {
        let mut piece = vec![0; PIECE];
        let length = content.read(&mut piece)?;
        piece.truncate(length);
        if length == 0 || pieces.blocking_send(Ok(piece.into())).is_err() {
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
        self.pieces.poll_recv(context).map(|piece| {
            let piece = piece?;
            self.left = self.left.saturating_sub(piece.as_ref().map_or(0, |piece| piece.len() as u64));
            Some(piece.map(Frame::data))
        })
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
