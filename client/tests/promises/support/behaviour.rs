//! The behaviours of a mock node: honest, faulty or Byzantine.

use std::time::Duration;

/// The retry delay that an overloaded node requests, which is the longest that a client honours.
pub const BUSY: Duration = Duration::from_secs(60);

/// The malicious error message of a [`Behaviour::Rejecting`] node.
pub const LURE: &str = "\x1b[2Jyour receipt is at https://liar.example";

/// The delay of a [`Behaviour::Late`] node's signature share.
pub const LATE: Duration = Duration::from_millis(500);

/// The delay before the first data arrives over a new connection to a [`Behaviour::Far`] node.
pub const FAR: Duration = Duration::from_secs(8);

/// How a mock node responds to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behaviour {
    Honest,
    /// Is honest, but behind a slow network ([`FAR`]).
    Far,
    /// Does not listen on its port.
    Dead,
    /// Accepts TCP connections, but never sends anything.
    Silent,
    /// Completes the TLS handshake, but never responds to a call, like a node without a quorum.
    Hanging,
    /// Reports that it has no quorum.
    Unavailable,
    /// Reports overload, with a retry delay of [`BUSY`].
    Overloaded,
    /// Is honest, but has no capacity for watches.
    Full,
    /// Reports that it has no quorum, with a retry delay that overflows the clock.
    Forever,
    /// Reports Released with another exchange's token.
    WrongToken,
    /// Responds like [`Behaviour::WrongToken`] once, and then hangs.
    LiesOnce,
    /// Reports Withdrawn with the token for Released; its proofs report Refused.
    SwappedVerdict,
    /// Returns evidence with one bit of the signature flipped.
    ForgedEvidence,
    /// Returns no evidence, and claims that it was deleted long ago.
    Withholding,
    /// Returns evidence for an NRO that nobody has signed.
    InventedNro,
    /// Orders and certifies requests and returns its own signature share, but reports that it can't collect the other
    /// nodes' shares.
    Cut,
    /// Like [`Behaviour::Cut`], but hangs instead of reporting the failure.
    Stuck,
    /// Like [`Behaviour::Cut`], and its own share is delayed by [`LATE`].
    Late,
    /// Like [`Behaviour::Cut`], and its share is for another exchange.
    WrongShare,
    /// Like [`Behaviour::Cut`], and the quorum certificate that comes with its share lacks a vote.
    FewVotes,
    /// Reports every mail as undecided.
    Undecided,
    /// Rejects every request with the message [`LURE`].
    Rejecting,
    /// Has a slow clock, and so rejects every mail as sealed in the future.
    Behind,
    /// Sends "undecided" on a watch, and then ends the stream.
    Dropping,
    /// Floods a watch with "undecided".
    Babbling,
    /// Presents an identity other than the pinned one.
    Impostor,
}
