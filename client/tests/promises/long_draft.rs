//! Tests that private headers are stripped from a draft of 300 MiB in bounded memory.

use std::io::{self, Read, Seek, SeekFrom};

use fairpost::internal::draft::Draft;
use fairpost::seal::email::Warning;

use crate::own_process::{in_own_process, peak_memory};

const MAX_MEMORY_GROWTH: u64 = 8 << 20;

/// Lines of an attachment, 78 bytes each.
const LINES: u64 = (300 << 20) / 78;

const LINE: &[u8; 78] = b"TG9yZW0gaXBzdW0gZG9sb3Igc2l0IGFtZXQsIGNvbnNlY3RldHVyIGFkaXBpc2NpbmcgZWxpdCwg\r\n";

/// A mail with a long attachment and then a forwarded mail, generated as it is read.
struct GeneratedMail {
    position: u64,
    head: String,
    tail: String,
}

impl GeneratedMail {
    fn new(private: &str) -> Self {
        let head = format!(
            "From: anna@example.org\r\n{private}To: ben@example.net\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\
             Content-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n"
        );
        let tail = format!(
            "--b\r\nContent-Type: message/rfc822\r\n\r\n{private}Subject: before\r\n\r\nHello\r\n--b--\r\n"
        );
        Self { position: 0, head, tail }
    }

    fn length(&self) -> u64 {
        (self.head.len() + self.tail.len()) as u64 + LINES * LINE.len() as u64
    }
}

impl Read for GeneratedMail {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (head, lines) = (self.head.len() as u64, LINES * LINE.len() as u64);
        let rest = if self.position < head {
            &self.head.as_bytes()[self.position as usize..]
        } else if self.position < head + lines {
            &LINE[((self.position - head) % LINE.len() as u64) as usize..]
        } else {
            &self.tail.as_bytes()[(self.position - head - lines) as usize..]
        };
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for GeneratedMail {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.position = match to {
            SeekFrom::Start(offset) => offset,
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset).unwrap(),
            SeekFrom::End(offset) => self.length().checked_add_signed(offset).unwrap(),
        };
        Ok(self.position)
    }
}

#[test]
fn a_long_mail_loses_its_private_lines() {
    in_own_process(|| {
        let (mut found, mut expected) = (vec![0; 1 << 20], vec![0; 1 << 20]);
        let before = peak_memory();
        let mut draft = Draft::read(GeneratedMail::new("Bcc: lawyer@example.com\r\n")).unwrap();
        let ben = fairpost::Address::parse("ben@example.net").unwrap();
        assert_eq!(draft.warnings(&ben), [Warning::LeftOut { fields: vec!["Bcc".to_owned()] }]);
        let mut clean = GeneratedMail::new("");
        loop {
            let count = (&mut draft).take(1 << 20).read(&mut found).unwrap();
            if count == 0 {
                break;
            }
            clean.read_exact(&mut expected[..count]).unwrap();
            assert!(found[..count] == expected[..count], "the bytes differ before offset {}", clean.position);
        }
        assert_eq!(clean.position, clean.length());
        let growth = peak_memory().saturating_sub(before);
        assert!(growth < MAX_MEMORY_GROWTH, "the peak memory grew by {growth} bytes");
    });
}
