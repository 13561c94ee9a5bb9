//! Decides which of a connection's frames go to the HTTP/2 library. It does no I/O.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use prost::bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::ReadBuf;

use super::LoadShedder;
use super::http2_frames::{
    ACK, DATA, END_HEADERS, END_STREAM, EncodedGrpcError, Frame, FrameHeader, HEADERS, RST_STREAM,
    ReceivedFrames, SETTINGS, SentFrames, WINDOW_UPDATE, put_frame,
};
use crate::tls::ConnectInfo;

/// How far the filter reads ahead to find a call's message: a client may send the headers of many calls first.
const LOOKAHEAD_BYTES: usize = 48 * 1024;
const LOOKAHEAD_FRAMES: usize = 512;
/// Once this many bytes of responses are unsent, calls go to the library, which has limits for clients that don't read.
pub(super) const MAX_UNSENT: usize = 32 * 1024;
/// The same limit for the number of rejected calls that the client has not ended.
const MAX_UNENDED: usize = 512;
/// `SETTINGS_HEADER_TABLE_SIZE` = 0.
const NO_HEADER_TABLE: [u8; 6] = [0, 1, 0, 0, 0, 0];

pub(super) enum FilterAction {
    Continue,
    /// The shedder has let a call through.
    Pause,
    NeedsInput,
}

/// The state of the filter's own `SETTINGS` frame.
#[derive(PartialEq, Eq)]
enum OwnSettings {
    Unsent,
    Sent,
    Acknowledged,
}

pub(super) struct Http2FrameFilter {
    shedder: Arc<dyn LoadShedder>,
    client: ConnectInfo,
    pub(super) received: ReceivedFrames,
    pub(super) sent: SentFrames,
    /// For the library to read.
    passed: VecDeque<Bytes>,
    /// For the client.
    unsent: BytesMut,
    /// Dropped bytes that count against the connection's flow-control window.
    dropped_data: u32,
    own_settings: OwnSettings,
    /// Whether the client has announced that its header blocks use no dynamic table.
    is_table_disabled: bool,
    last_passed_stream: u32,
    last_rejected_stream: u32,
    /// Rejected calls that the client has not ended.
    unended: HashSet<u32>,
}

impl Http2FrameFilter {
    pub(super) fn new(shedder: Arc<dyn LoadShedder>, client: ConnectInfo) -> Self {
        Self {
            shedder,
            client,
            received: ReceivedFrames::new(),
            sent: SentFrames::default(),
            passed: VecDeque::new(),
            unsent: BytesMut::new(),
            dropped_data: 0,
            own_settings: OwnSettings::Unsent,
            is_table_disabled: false,
            last_passed_stream: 0,
            last_rejected_stream: 0,
            unended: HashSet::new(),
        }
    }

    /// Copies bytes that are meant for the library. Returns whether there were any.
    pub(super) fn read_passed(&mut self, buffer: &mut ReadBuf<'_>) -> bool {
        let had_any = !self.passed.is_empty();
        while let Some(mut bytes) = self.passed.pop_front() {
            buffer.put_slice(bytes.split_to(bytes.len().min(buffer.remaining())).chunk());
            if !bytes.is_empty() {
                self.passed.push_front(bytes);
                break;
            }
        }
        had_any
    }

    /// The filter's own frames, if they may be written now.
    pub(super) fn insertable(&mut self) -> Option<&mut BytesMut> {
        if self.dropped_data > 0 && self.unsent.len() < 2 * MAX_UNSENT {
            let increment = std::mem::take(&mut self.dropped_data);
            put_frame(&mut self.unsent, WINDOW_UPDATE, 0, 0, &increment.to_be_bytes());
        }
        (self.sent.is_between_frames() && !self.unsent.is_empty()).then_some(&mut self.unsent)
    }

    /// Handles the next frame. `may_read` says whether more bytes may have arrived.
    pub(super) fn step(&mut self, may_read: bool) -> FilterAction {
        let Some(frame) = self.received.frames.pop_front() else { return FilterAction::NeedsInput };
        let head = frame.head;
        if head.kind == HEADERS && head.stream > self.last_passed_stream.max(self.last_rejected_stream) {
            return self.begin_call(frame, may_read);
        }
        if !self.absorb(head) {
            self.passed.push_back(frame.bytes);
        }
        FilterAction::Continue
    }

    /// Returns whether this frame is the filter's business, and has to be hidden from the library.
    fn absorb(&mut self, head: FrameHeader) -> bool {
        if head.kind == SETTINGS && head.has(ACK) && self.own_settings == OwnSettings::Sent {
            self.own_settings = OwnSettings::Acknowledged;
            return true;
        }
        if self.unended.contains(&head.stream) {
            if head.kind == DATA {
                self.dropped_data = self.dropped_data.saturating_add(head.length as u32);
            }
            if head.kind == RST_STREAM || matches!(head.kind, DATA | HEADERS) && head.has(END_STREAM) {
                self.unended.remove(&head.stream);
            }
            return true;
        }
        // These may cross the response. The library would take them for frames on an idle stream, a protocol error.
        matches!(head.kind, RST_STREAM | WINDOW_UPDATE)
            && (self.last_passed_stream + 1..=self.last_rejected_stream).contains(&head.stream)
    }

    fn begin_call(&mut self, headers: Frame, may_read: bool) -> FilterAction {
        let stream = headers.head.stream;
        // A dynamic table size update (RFC 7541, section 6.3), which the library has to see.
        let is_size_update = |byte: &u8| byte >> 5 == 1;
        let block = headers.header_block();
        if block.first().is_some_and(is_size_update) {
            self.is_table_disabled =
                block.iter().take_while(|byte| is_size_update(byte)).all(|&byte| byte == 0x20);
        } else if self.may_reject(headers.head) {
            match self
                .received
                .frames
                .iter()
                .find(|frame| frame.head.stream == stream && frame.head.kind == DATA)
            {
                Some(data) => {
                    let status =
                        data.grpc_message().and_then(|message| self.shedder.reject(&self.client, message));
                    if let Some(status) = status {
                        self.reject(stream, &status);
                        return FilterAction::Continue;
                    }
                    self.pass_call(headers);
                    return FilterAction::Pause;
                }
                None if may_read && self.may_read_ahead() => {
                    self.received.frames.push_front(headers);
                    return FilterAction::NeedsInput;
                }
                None => {}
            }
        }
        if self.own_settings == OwnSettings::Unsent
            && self.sent.has_sent_headers()
            && self.shedder.is_overloaded()
        {
            put_frame(&mut self.unsent, SETTINGS, 0, 0, &NO_HEADER_TABLE);
            self.own_settings = OwnSettings::Sent;
        }
        self.last_passed_stream = stream;
        self.passed.push_back(headers.bytes);
        FilterAction::Continue
    }

    fn may_reject(&self, headers: FrameHeader) -> bool {
        self.is_table_disabled
            && headers.has(END_HEADERS)
            && !headers.has(END_STREAM)
            && self.sent.has_sent_headers()
            && self.unsent.len() < MAX_UNSENT
            && self.unended.len() < MAX_UNENDED
    }

    fn may_read_ahead(&self) -> bool {
        let frames = &self.received.frames;
        frames.len() < LOOKAHEAD_FRAMES
            && frames.iter().map(|frame| frame.bytes.len()).sum::<usize>() < LOOKAHEAD_BYTES
    }

    fn reject(&mut self, stream: u32, status: &EncodedGrpcError) {
        // The connection is not idle.
        drop(self.client.connection.begin());
        put_frame(&mut self.unsent, HEADERS, END_HEADERS | END_STREAM, stream, &status.0);
        self.last_rejected_stream = stream;
        self.unended.insert(stream);
        // Removed at once, so that the lookahead has room for the next call's message.
        for data in self.take_data(stream) {
            self.absorb(data.head);
        }
    }

    /// Passes the call on with all of its body that has arrived, so that it is queued before the next one is judged.
    fn pass_call(&mut self, headers: Frame) {
        self.last_passed_stream = headers.head.stream;
        let data = self.take_data(headers.head.stream);
        self.passed.extend([headers].into_iter().chain(data).map(|frame| frame.bytes));
    }

    /// Removes the stream's next frames from the lookahead, as long as they are `DATA` frames.
    fn take_data(&mut self, stream: u32) -> Vec<Frame> {
        let (frames, mut taken) = (&mut self.received.frames, Vec::new());
        let mut index = 0;
        while let Some(head) = frames.get(index).map(|frame| frame.head) {
            if head.stream != stream {
                index += 1;
                continue;
            }
            if head.kind == DATA {
                taken.extend(frames.remove(index));
            }
            if head.kind != DATA || head.has(END_STREAM) {
                break;
            }
        }
        taken
    }
}
