//! The subset of HTTP/2 framing (RFC 9113) and HPACK (RFC 7541) that is needed to drop and insert frames.

use std::collections::VecDeque;

use prost::bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tonic::Status;

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;

pub(super) const END_STREAM: u8 = 0x1;
pub(super) const ACK: u8 = 0x1;
pub(super) const END_HEADERS: u8 = 0x4;
pub(super) const PADDED: u8 = 0x8;
pub(super) const PRIORITY: u8 = 0x20;

const PREFACE_LENGTH: usize = 24;
const HEAD_LENGTH: usize = 9;
/// The default of `SETTINGS_MAX_FRAME_SIZE`.
const MAX_PAYLOAD: usize = 16 * 1024;

/// A frame's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    pub(super) length: usize,
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: u32,
}

impl FrameHeader {
    /// Marks bytes that are no frame. This frame type is unassigned, so the filter passes it on.
    const UNPARSED: Self = Self { length: 0, kind: u8::MAX, flags: 0, stream: 0 };

    fn parse(bytes: &[u8]) -> Option<Self> {
        let [high, middle, low, kind, flags, stream @ ..] = *bytes.first_chunk::<HEAD_LENGTH>()?;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        Some(Self { length, kind, flags, stream: u32::from_be_bytes(stream) & (u32::MAX >> 1) })
    }

    pub(super) const fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

pub(super) fn put_frame(output: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    output.put_uint(payload.len() as u64, 3);
    output.put_slice(&[kind, flags]);
    output.put_u32(stream);
    output.put_slice(payload);
}

pub(super) struct Frame {
    pub(super) head: FrameHeader,
    /// Including the header.
    pub(super) bytes: Bytes,
}

impl Frame {
    /// The header block of a `HEADERS` frame, followed by its padding.
    pub(super) fn header_block(&self) -> &[u8] {
        let skipped = usize::from(self.head.has(PADDED)) + 5 * usize::from(self.head.has(PRIORITY));
        self.bytes.get(HEAD_LENGTH + skipped..).unwrap_or_default()
    }

    /// The payload of a `DATA` frame that consists of exactly one uncompressed gRPC message.
    pub(super) fn grpc_message(&self) -> Option<&[u8]> {
        let ([0, length @ ..], message) = self.bytes.get(HEAD_LENGTH..)?.split_first_chunk::<5>()? else {
            return None;
        };
        let is_whole = u32::from_be_bytes(*length) as usize == message.len();
        (self.head.kind == DATA && !self.head.has(PADDED) && is_whole).then_some(message)
    }
}

/// Splits what the client sends into frames.
pub(super) struct ReceivedFrames {
    pub(super) frames: VecDeque<Frame>,
    buffer: BytesMut,
    /// How many bytes are still to be passed on without parsing.
    unparsed: usize,
}

impl ReceivedFrames {
    pub(super) fn new() -> Self {
        Self { frames: VecDeque::new(), buffer: BytesMut::new(), unparsed: PREFACE_LENGTH }
    }

    /// Reserves room for `bytes` more bytes, and returns the buffer to append to before calling [`Self::parse`].
    pub(super) fn space(&mut self, bytes: usize) -> &mut BytesMut {
        self.buffer.reserve(bytes);
        &mut self.buffer
    }

    pub(super) fn parse(&mut self) {
        while !self.buffer.is_empty() {
            let (head, length) = match FrameHeader::parse(&self.buffer) {
                _ if self.unparsed > 0 => (FrameHeader::UNPARSED, self.unparsed.min(self.buffer.len())),
                // The library closes the connection when it reads this header.
                Some(head) if head.length > MAX_PAYLOAD => {
                    self.unparsed = usize::MAX;
                    continue;
                }
                Some(head) if self.buffer.len() >= HEAD_LENGTH + head.length => {
                    (head, HEAD_LENGTH + head.length)
                }
                _ => return,
            };
            self.unparsed = self.unparsed.saturating_sub(length);
            self.frames.push_back(Frame { head, bytes: self.buffer.split_to(length).freeze() });
        }
        // An idle connection holds no buffer.
        self.buffer = BytesMut::new();
    }
}

/// Follows the frames that the library writes.
#[derive(Default)]
pub(super) struct SentFrames {
    partial_head: Vec<u8>,
    payload_left: usize,
    is_in_header_block: bool,
    has_sent_headers: bool,
}

impl SentFrames {
    pub(super) fn advance(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.payload_left.min(bytes.len());
            self.payload_left -= skipped;
            bytes.advance(skipped);
            let missing = (HEAD_LENGTH - self.partial_head.len()).min(bytes.len());
            self.partial_head.put((&mut bytes).take(missing));
            let Some(head) = FrameHeader::parse(&self.partial_head) else { return };
            self.partial_head.clear();
            self.payload_left = head.length;
            if matches!(head.kind, HEADERS | CONTINUATION) {
                (self.is_in_header_block, self.has_sent_headers) = (!head.has(END_HEADERS), true);
            } else if head.kind == SETTINGS {
                self.has_sent_headers = false;
            }
        }
    }

    pub(super) const fn is_between_frames(&self) -> bool {
        self.partial_head.is_empty() && self.payload_left == 0 && !self.is_in_header_block
    }

    /// Whether the library has sent a header block since it last acknowledged settings. The first such block may have
    /// to announce a new table size, which only the library can do.
    pub(super) const fn has_sent_headers(&self) -> bool {
        self.has_sent_headers
    }
}

/// A gRPC error as a trailers-only response, encoded without HPACK's dynamic table. Cloning is cheap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedGrpcError(pub(super) Bytes);

impl EncodedGrpcError {
    /// Encodes a status whose message and details are much shorter than a frame, which has 16 KiB.
    pub fn new(status: Status) -> Self {
        // `:status: 200` from the static table.
        let mut block = vec![0x88];
        for (name, value) in status.into_http::<()>().headers() {
            // A literal field that is not indexed.
            block.push(0);
            put_string(&mut block, name.as_str().as_bytes());
            put_string(&mut block, value.as_bytes());
        }
        Self(block.into())
    }
}

/// RFC 7541, sections 5.1 and 5.2, without Huffman coding.
fn put_string(block: &mut Vec<u8>, string: &[u8]) {
    block.push(string.len().min(0x7f) as u8);
    if let Some(rest) = string.len().checked_sub(0x7f) {
        prost::encoding::encode_varint(rest as u64, block);
    }
    block.extend_from_slice(string);
}
