//! Transcripts: what a finished ceremony leaves behind, for members that missed its end and for auditors.
//!
//! # Specification
//!
//! The approved proposal, and the messages of the member's log that count: all begins, and what was said in the last
//! attempt. So all begins come first. Whoever applies them gets the genesis and its token, and sees for itself that
//! `q + f` members signed the set of dealings and that their shares work.
//!
//! # Guarantees
//!
//! A [`Transcript`] that [`Transcript::check`] accepts made a genesis with its token in the attempt that it ends with
//! (vectors `transcript.json`; tests in `tests/transcript.rs`). It holds no secret: rows are sealed to keys that were
//! destroyed.

use super::{Ceremony, Message, MessageRejection};
use crate::cbor::{self, Reader, Writer};
use crate::proposal_approval::{self, ApprovedProposal};
use crate::trust::{self, Trust};
use crate::{config_change, cose};

const TAG: &str = "fairpost/ceremony-transcript/v1";
/// More than an attempt of 64 members has, with begins to spare.
const MOST: u64 = 1 << 16;

const fn is_begin(message: &Message) -> bool {
    matches!(message, Message::Begin(_))
}

/// Adds a message that counts. A begin makes void what was said in the attempt before.
pub(super) fn push(messages: &mut Vec<Message>, message: Message) {
    if is_begin(&message) {
        messages.retain(is_begin);
    }
    messages.push(message);
}

/// Writes the file with this tag: what was agreed on, and the messages.
pub(super) fn write(tag: &str, agreed: &[u8], messages: &[Message]) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.map(3).uint(0).text(tag).uint(1).bytes(agreed).uint(2).array(messages.len());
    for message in messages {
        writer.bytes(message.bytes());
    }
    writer.finish()
}

/// Reads such a file; `agreed` reads what was agreed on.
pub(super) fn read<A>(
    bytes: &[u8],
    tag: &'static str,
    agreed: impl FnOnce(&[u8]) -> Result<A, Error>,
) -> Result<(A, Vec<Message>), Error> {
    if bytes.len() > Transcript::MAX_BYTES {
        return Err(Error::TooLarge { found: bytes.len() });
    }
    let mut reader = Reader::new(bytes);
    let mut map = reader.map()?;
    map.tagged(&mut reader, tag)?;
    map.key(&mut reader, 1)?;
    let agreed = agreed(reader.bytes()?)?;
    map.key(&mut reader, 2)?;
    let messages = read_messages(&mut reader)?;
    map.finish(&reader)?;
    reader.finish()?;
    Ok((agreed, messages))
}

fn read_messages(reader: &mut Reader<'_>) -> Result<Vec<Message>, Error> {
    let mut messages: Vec<Message> = Vec::new();
    for place in 0..reader.array("the messages", MOST)? as usize {
        let message = Message::parse(reader.bytes()?).map_err(|source| Error::Message { place, source })?;
        let said = messages.last().is_some_and(|last| !is_begin(last));
        if said && is_begin(&message) {
            return Err(Error::Void { place });
        }
        messages.push(message);
    }
    Ok(messages)
}

/// The ceremony after these messages, of which it has `applied` so many already.
pub(super) fn replay(
    mut ceremony: Ceremony,
    messages: &[Message],
    applied: usize,
) -> Result<Ceremony, Error> {
    for (place, message) in messages.iter().enumerate().skip(applied) {
        ceremony.apply(message).map_err(|source| Error::Refused { place, source })?;
    }
    Ok(ceremony)
}

/// Why a transcript shows nothing.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not the canonical CBOR that the format requires.
    #[error("invalid DKG transcript: {0}")]
    Cbor(#[from] cbor::Error),
    /// It is larger than any that is read.
    #[error("the DKG transcript has {found} bytes, the limit is {expected}", expected = Transcript::MAX_BYTES)]
    TooLarge {
        /// Its size.
        found: usize,
    },
    /// The proposal is invalid, or not approved.
    #[error("invalid DKG transcript: {0}")]
    Approval(#[from] proposal_approval::Error),
    /// The change is invalid, or not approved.
    #[error("invalid DKG transcript: {0}")]
    Change(#[from] config_change::Error),
    /// A message is not well-formed.
    #[error("message {place} of the DKG transcript is invalid: {source}")]
    Message {
        /// Its place, from 0.
        place: usize,
        /// What is wrong with it.
        source: cose::Error,
    },
    /// A begin message follows the messages of an attempt, and so voids them.
    #[error("the DKG transcript must contain only one attempt, but message {place} starts another")]
    Void {
        /// Its place, from 0.
        place: usize,
    },
    /// A message is not acceptable at its position.
    #[error("message {place} of the DKG transcript is invalid: {source}")]
    Refused {
        /// Its place, from 0.
        place: usize,
        /// Why not.
        source: MessageRejection,
    },
    /// It ends before the ceremony did.
    #[error(
        "the DKG transcript ends before the threshold signature on the first cluster configuration is complete"
    )]
    Unfinished,
    /// It ends before the resharing did.
    #[error("the key resharing transcript ends before enough members have shown that their new shares work")]
    Unshared,
    /// What it made is no trust file.
    #[error(transparent)]
    Trust(#[from] trust::Error),
}

/// A ceremony's messages, well-formed; [`Transcript::check`] says whether they made a key.
#[derive(Clone, Debug)]
pub struct Transcript {
    proposal: ApprovedProposal,
    pub(super) messages: Vec<Message>,
}

impl Transcript {
    /// The largest that is read at all: 64 dealings, 64 × 64 openings, and begins.
    pub const MAX_BYTES: usize = 32 * 1024 * 1024;

    /// Before the first message.
    pub const fn new(proposal: ApprovedProposal) -> Self {
        Self { proposal, messages: Vec::new() }
    }

    /// Adds a message that [`Ceremony::apply`] took. A begin makes void what was said in the attempt before.
    pub fn push(&mut self, message: Message) {
        push(&mut self.messages, message);
    }

    /// The proposal and its approvals.
    pub const fn proposal(&self) -> &ApprovedProposal {
        &self.proposal
    }

    /// The messages, in the log's order.
    pub fn messages(&self) -> &[Message] {
        &self.messages
    }

    /// Its one encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        write(TAG, &self.proposal.to_bytes(), &self.messages)
    }

    /// Parses it.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let (proposal, messages) = read(bytes, TAG, |bytes| Ok(ApprovedProposal::parse(bytes)?))?;
        Ok(Self { proposal, messages })
    }

    /// The ceremony that these messages are, as far as they go.
    pub fn replay(&self) -> Result<Ceremony, Error> {
        replay(Ceremony::new(self.proposal.agreed()?.clone()), &self.messages, 0)
    }

    /// The finished ceremony, and the trust file that it made.
    pub fn check(&self) -> Result<(Ceremony, Trust), Error> {
        let ceremony = self.replay()?;
        let outcome = ceremony.outcome().and_then(|outcome| Some((outcome.genesis, outcome.token?)));
        let (genesis, token) = outcome.ok_or(Error::Unfinished)?;
        let trust = Trust::new(genesis.clone(), *token)?;
        Ok((ceremony, trust))
    }
}
