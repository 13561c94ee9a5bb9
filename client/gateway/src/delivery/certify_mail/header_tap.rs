//! Takes a copy of a sealed mail's header while the mail is being written.

use std::io::{self, Write};

use fairpost::SealedMail;
use fairpost_proto::mail_sealing::{MAX_AGE_HEADER, MAX_HEADER};

const MAX_BYTES: usize = fairpost::mail::MAGIC.len() + 4 + MAX_HEADER as usize + MAX_AGE_HEADER as usize;

pub(super) struct HeaderTap<W> {
    out: W,
    start: Vec<u8>,
}

impl<W> HeaderTap<W> {
    pub(super) const fn new(out: W) -> Self {
        Self { out, start: Vec::new() }
    }

    /// Returns the writer and the header.
    pub(super) fn finish(self) -> anyhow::Result<(W, Vec<u8>)> {
        Ok((self.out, SealedMail::read_header(self.start.as_slice())?.header()))
    }
}

impl<W: Write> Write for HeaderTap<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.start
            .extend_from_slice(bytes.get(..written.min(MAX_BYTES - self.start.len())).unwrap_or_default());
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
