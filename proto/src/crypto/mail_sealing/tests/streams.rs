//! Tests sealing and opening with streams that fail, and with long streams in constant memory.

use std::cell::Cell;
use std::io::{self, Read, Write};

use super::*;

/// A reader and writer that fails after this many bytes.
struct FailAfter(usize);

impl Read for FailAfter {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.write(buffer)?;
        buffer[..length].fill(7);
        Ok(length)
    }
}

impl Write for FailAfter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(self.0);
        self.0 -= length;
        if length == 0 { Err(io::Error::other("the disk is on fire")) } else { Ok(length) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_failing_stream_accuses_nobody() {
    let (body, content) = seal_body(Protocol::Cmp1, &[5; 200_000]);
    let lock = inspect(&body[..], Protocol::Cmp1, EXCHANGE).unwrap().lock_in_the_open().unwrap();
    for length in [0, 10, 300, 1000, 100_000, body.len()] {
        let input = body[..length].chain(FailAfter(0));
        let error = open(input, &lock, &token(), content, io::sink()).unwrap_err();
        assert!(
            matches!(&error, Error::Read(error) if error.to_string().contains("fire")),
            "{length}: {error}"
        );
    }
    let error = open(&body[..], &lock, &token(), content, FailAfter(100_000)).unwrap_err();
    assert!(matches!(&error, Error::Write(error) if error.to_string().contains("fire")), "{error}");

    let parameters = parameters(Protocol::Cmp1, EXCHANGE);
    assert!(matches!(seal(&parameters, &salt(), FailAfter(100_000), io::sink()), Err(Error::Read(_))));
    for capacity in [0, 10, 300, 100_000] {
        let sealed = seal(&parameters, &salt(), &[5; 200_000][..], FailAfter(capacity));
        assert!(matches!(sealed, Err(Error::Write(_))), "{capacity}");
    }
    assert!(matches!(content_commitment(&salt(), FailAfter(9)), Err(Error::Read(_))));
    assert!(matches!(body_digest(FailAfter(9)), Err(Error::Read(_))));
    assert!(matches!(inspect(FailAfter(0), Protocol::Cmp1, EXCHANGE), Err(Error::Read(_))));
}

/// Counts the bytes that were read but not yet written, and fails the test if they are too many.
struct Metered<'c, S> {
    stream: S,
    buffered: &'c Cell<i64>,
}

impl<S: Read> Read for Metered<'_, S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.stream.read(buffer)?;
        self.buffered.set(self.buffered.get() + length as i64);
        assert!(self.buffered.get() < 300_000, "{} bytes are buffered", self.buffered.get());
        Ok(length)
    }
}

impl<S: Write> Write for Metered<'_, S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffered.set(self.buffered.get() - bytes.len() as i64);
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

#[test]
fn any_size_goes_through_in_constant_memory() {
    let (buffered, length) = (Cell::new(0), 20_000_000);
    let mut body = Vec::new();
    let mail = Metered { stream: io::repeat(7).take(length), buffered: &buffered };
    let out = Metered { stream: &mut body, buffered: &buffered };
    let sealed = seal(&parameters(Protocol::Cmp1, EXCHANGE), &salt(), mail, out).unwrap();

    let lock = inspect(&body[..], Protocol::Cmp1, EXCHANGE).unwrap().lock_in_the_open().unwrap();
    buffered.set(0);
    let input = Metered { stream: &body[..], buffered: &buffered };
    let out = Metered { stream: io::sink(), buffered: &buffered };
    assert_eq!(open(input, &lock, &token(), sealed.content, out).unwrap().bytes, length);
}

#[test]
fn a_container_holds_any_header_up_to_its_limit() {
    for length in [0, 1, MAX_HEADER as usize] {
        let header = vec![b'h'; length];
        let mut container = Vec::new();
        write_header(&header, &mut container).unwrap();
        container.extend_from_slice(b"body");
        let mut reader = &container[..];
        assert_eq!(read_header(&mut reader).unwrap(), header);
        assert_eq!(reader, b"body");
    }
    let (limit, found) = (MAX_HEADER, u64::from(MAX_HEADER) + 1);
    assert!(matches!(
        write_header(&vec![0; 65_537], io::sink()),
        Err(Error::ContainerHeader { limit: l, found: f }) if (l, f) == (limit, found)
    ));
    assert!(matches!(read_header(FailAfter(9)), Err(Error::Magic { .. })));
    assert!(matches!(read_header((&MAGIC[..]).chain(FailAfter(3))), Err(Error::Read(_))));
}
