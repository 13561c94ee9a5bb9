//! What servers sign to open a later round for an exchange whose votes were split, and to end it.
//!
//! # Specification
//!
//! - **Statement**: what a member knows about the exchange, and its promise not to vote or acknowledge in any lower
//!   round, and not to release a signature share on a quorum certificate of round 1 alone. It carries the complete
//!   quorum certificate of the highest round that its author has for the exchange. Statements from a quorum open the
//!   round: from them everybody computes the only leaf that may be voted for in it.
//! - **Acknowledgement**: its author has the quorum certificate of this leaf on disk, and has promised no higher round.
//!   In later rounds a member releases its signature share only after a quorum has acknowledged.
//!
//! A member signs at most one statement for each exchange and round, and always sends the same bytes.
//!
//! # Guarantees
//!
//! A parsed [`RoundChangeStatement`] is for round 2 or later. Its quorum certificate, if it has one, is for the same
//! exchange, and from a lower round or an earlier epoch. [`QuorumCertificate::check`] verifies that certificate's votes
//! (vectors `statement.json`, `acknowledgement.json`).

use crate::consensus::evidence_log_leaf::{self, VotingRound};
use crate::consensus::vote::{self, QuorumCertificate};
use crate::crypto::cose::{self, Payload};
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::{ClusterId, Digest, ExchangeId, KeyId, Timestamp};
use crate::encoding::quorum::Quorum;

/// The size limit of a statement: a quorum certificate has at most one vote and proof for each member.
const MAX_STATEMENT_BYTES: usize = (Quorum::MAX_SERVERS + 1) * 3 * 1024;

/// A member's report of its state for an exchange, and its promise to take no part in lower rounds, as in Paxos.
#[derive(Clone, Debug)]
pub struct RoundChangeStatement {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// The exchange.
    pub exchange: ExchangeId,
    /// The round that it may open: 2 or later.
    pub round: VotingRound,
    /// The quorum certificate of the highest round that the author has for the exchange, or else one that it has
    /// inherited from an earlier epoch.
    pub certificate: Option<QuorumCertificate>,
    /// When the author first saw a receipt for the exchange.
    pub receipt: Option<Timestamp>,
    /// The author's clock.
    pub clock: Timestamp,
    /// Counts what this member signs in this epoch; votes, statements and acknowledgements share one counter.
    pub number: u64,
}

impl Payload for RoundChangeStatement {
    const TYP: &'static str = "application/vnd.fairpost.statement+cose";
    const TAG: &'static str = "fairpost/statement/v1";
    const KEYS: usize = 9;
    const MAX_BYTES: usize = MAX_STATEMENT_BYTES;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let (cluster, epoch, exchange, round) = read_round_context(map, reader)?;
        map.key(reader, 5)?;
        let certificate = reader.bytes_or_null()?.map(QuorumCertificate::parse).transpose().map_err(
            |error| match error {
                vote::Error::Cbor(error) => error.into(),
                other => cose::Error::Payload(other.to_string()),
            },
        )?;
        if let Some(certificate) = &certificate {
            let leaf = certificate.leaf();
            if leaf.exchange != exchange {
                return Err(cose::Error::Payload(format!(
                    "the request for a new voting round contains a quorum certificate for mail {}, but is itself \
                     about mail {exchange}",
                    leaf.exchange
                )));
            }
            if leaf.round >= round && certificate.epoch() >= Some(epoch) {
                return Err(cose::Error::Payload(format!(
                    "the quorum certificate in a request for voting round {round} must be from an earlier round, but \
                     is from round {}",
                    leaf.round
                )));
            }
        }
        map.key(reader, 6)?;
        let receipt_seen_at = if reader.null() {
            None
        } else {
            Some(cbor_fields::read_millis(reader, "the time of the first receipt")?)
        };
        map.key(reader, 7)?;
        let clock = cbor_fields::read_millis(reader, "the time of the statement")?;
        map.key(reader, 8)?;
        let signature_counter = reader.uint()?;
        Ok(Self {
            cluster,
            epoch,
            exchange,
            round,
            certificate,
            receipt: receipt_seen_at,
            clock,
            number: signature_counter,
        })
    }

    /// `number` counts the member's signatures in this epoch.
    fn write(&self, writer: &mut Writer) {
        write_round_context(writer, self.cluster, self.epoch, self.exchange, self.round);
        let certificate = self.certificate.as_ref().map(QuorumCertificate::to_bytes);
        writer.uint(5).bytes_or_null(certificate.as_deref()).uint(6);
        match self.receipt {
            None => writer.null(),
            Some(receipt_seen_at) => writer.uint(receipt_seen_at.millis()),
        };
        writer.uint(7).uint(self.clock.millis()).uint(8).uint(self.number);
    }
}

/// A member's acknowledgement that it has a quorum certificate of a later round on disk, and has promised no higher
/// round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumCertificateAck {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// The exchange.
    pub exchange: ExchangeId,
    /// The quorum certificate's round: 2 or later.
    pub round: VotingRound,
    /// The hash of the quorum certificate's leaf: [`crate::evidence_log_leaf::Leaf::hash`].
    pub leaf: Digest,
    /// Counts what this member signs in this epoch.
    pub number: u64,
}

impl Payload for QuorumCertificateAck {
    const TYP: &'static str = "application/vnd.fairpost.acknowledgement+cose";
    const TAG: &'static str = "fairpost/acknowledgement/v1";
    const KEYS: usize = 7;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let (cluster, epoch, exchange, round) = read_round_context(map, reader)?;
        map.key(reader, 5)?;
        let leaf = Digest::new(reader.bytes32("the leaf's digest")?);
        map.key(reader, 6)?;
        let signature_counter = reader.uint()?;
        Ok(Self { cluster, epoch, exchange, round, leaf, number: signature_counter })
    }

    /// `number` counts the member's signatures in this epoch.
    fn write(&self, writer: &mut Writer) {
        write_round_context(writer, self.cluster, self.epoch, self.exchange, self.round);
        writer.uint(5).bytes(self.leaf.as_bytes()).uint(6).uint(self.number);
    }
}

/// Reads keys 1 to 4, which statements and acknowledgements have in common.
fn read_round_context(
    map: &mut Map,
    reader: &mut Reader<'_>,
) -> Result<(ClusterId, u32, ExchangeId, VotingRound), cbor::Error> {
    map.key(reader, 1)?;
    let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
    map.key(reader, 2)?;
    let epoch = cbor_fields::read_epoch(reader)?;
    map.key(reader, 3)?;
    let exchange = ExchangeId::new(reader.bytes32("the exchange id")?);
    map.key(reader, 4)?;
    let round = evidence_log_leaf::read_round(reader)?;
    if round == VotingRound::FIRST {
        let (what, expected) = ("the round", "2 to 4294967295");
        return Err(cbor::Error::Value { what, expected, found: round.to_string() });
    }
    Ok((cluster, epoch, exchange, round))
}

fn write_round_context(
    writer: &mut Writer,
    cluster: ClusterId,
    epoch: u32,
    exchange: ExchangeId,
    round: VotingRound,
) {
    writer.uint(1).bytes(cluster.as_bytes()).uint(2).uint(u64::from(epoch));
    writer.uint(3).bytes(exchange.as_bytes()).uint(4).uint(u64::from(round.get()));
}
