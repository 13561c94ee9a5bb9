//! Takes a copy of a sealed mail's header while the mail is being written.

use std::io::{self, Write};

use fairpost::SealedMail;
use fairpost_proto::mail_sealing::{MAX_AGE_HEADER, MAX_HEADER};

const MAX_BYTES: usize =
    fairpost::internal::mail::MAGIC.len() + 4 + MAX_HEADER as usize + MAX_AGE_HEADER as usize;

pub(super) struct HeaderTap<W> {
    out: W,
    first_bytes: Vec<u8>,
}

impl<W> HeaderTap<W> {
    pub(super) const fn new(out: W) -> Self {
        Self { out, first_bytes: Vec::new() }
    }

    /// Returns the writer and the header.
    pub(super) fn finish(self) -> anyhow::Result<(W, Vec<u8>)> {
        Ok((self.out, SealedMail::read_header(self.first_bytes.as_slice())?.header()))
    }
}

impl<W: Write> Write for HeaderTap<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.first_bytes.extend_from_slice(
            bytes.get(..written.min(MAX_BYTES - self.first_bytes.len())).unwrap_or_default(),
        );
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
