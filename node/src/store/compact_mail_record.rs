//! The compact on-disk format of an exchange, which omits whatever can be derived.
//!
//! # Specification
//!
//! A record is CBOR: round, verdict, time, sequence number and position; then either the NRO and evidence, in parts,
//! or, after their deletion, their digests and the time of deletion. It omits
//!
//! - the exchange's ID, which is the key;
//! - the leaf's digests, while the data that they cover is present;
//! - X.509 certificates, which recur in each of a person's messages. Each is stored once in a separate column under its
//!   SHA-256, and replaced by that digest.
//!
//! Any CBOR byte string of at least 256 bytes that is exactly one DER sequence is treated as a certificate. This needs
//! no trust in the signer, because whatever is extracted is restored byte for byte.
//!
//! # Guarantees
//!
//! An exchange reads back exactly as it was written ([`unpack`]; test `any_messages_survive_packing_and_unpacking`).

use fairpost_proto::cbor::{self, Reader, Writer};
use fairpost_proto::cose;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Verdict};
use fairpost_witness::ledger::{
    DecidedMailRecord, Error, RecordedMailOutcome, read_field_count, read_leaf_index, read_time,
};

/// No message has more parts than bytes. Older records may have a part for every few bytes; current ones have far
/// fewer, because of [`MIN_CERTIFICATE_BYTES`].
const MAX_PARTS: u64 = cose::MAX_BYTES as u64;
/// Shorter strings are not treated as certificates, because a message can be full of lookalikes.
const MIN_CERTIFICATE_BYTES: usize = 256;
/// `59`: a CBOR byte string with a 16-bit length.
const CBOR_BYTES_PREFIX: u8 = 0x59;
/// `30 82`: a DER sequence with a 16-bit length.
const DER_SEQUENCE_PREFIX: [u8; 2] = [0x30, 0x82];
const DER_HEADER_BYTES: usize = 4;

/// An exchange's record, and the certificates that were taken out of it.
pub(crate) struct CompactMailRecord<'e> {
    pub(crate) record: Vec<u8>,
    pub(crate) certificates: Vec<(Digest, &'e [u8])>,
}

/// Encodes an exchange, and extracts its certificates.
pub(crate) fn pack(exchange: &DecidedMailRecord) -> CompactMailRecord<'_> {
    let (leaf, mut certificates) = (&exchange.leaf, Vec::new());
    let mut writer = Writer::new();
    writer.array(if exchange.dropped.is_some() { 8 } else { 7 });
    writer.uint(u64::from(leaf.round.get())).uint(u64::from(leaf.verdict.code())).uint(leaf.time.millis());
    writer.uint(exchange.sequence).uint(u64::from(exchange.leaf_index));
    match exchange.dropped {
        None => {
            put_parts(&mut writer, &exchange.nro, &mut certificates);
            match &exchange.evidence {
                None => _ = writer.null(),
                Some(evidence) => put_parts(&mut writer, evidence, &mut certificates),
            }
        }
        Some(time) => {
            writer.bytes(leaf.nro.as_bytes());
            writer.bytes_or_null(leaf.evidence.as_ref().map(|digest| digest.as_bytes().as_slice()));
            writer.uint(time.millis());
        }
    }
    CompactMailRecord { record: writer.finish(), certificates }
}

/// Writes the message as alternating parts: literal bytes and certificate digests.
fn put_parts<'e>(writer: &mut Writer, mut message: &'e [u8], certificates: &mut Vec<(Digest, &'e [u8])>) {
    let mut parts: Vec<(&[u8], Digest)> = Vec::new();
    while let Some((before, certificate, after)) = split_at_certificate(message) {
        let digest = Digest::of(certificate);
        parts.push((before, digest));
        certificates.push((digest, certificate));
        message = after;
    }
    writer.array(parts.len() * 2 + 1);
    for (before, digest) in parts {
        writer.bytes(before).bytes(digest.as_bytes());
    }
    writer.bytes(message);
}

/// Splits the message into the bytes before its first certificate, the certificate, and the rest.
fn split_at_certificate(message: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let mut from = 0;
    while let Some(offset) = message.get(from..)?.iter().position(|byte| *byte == CBOR_BYTES_PREFIX) {
        let start = from + offset + 3;
        if let Some((before, rest)) = message.split_at_checked(start)
            && let [.., high, low] = before
            && let [tag, form, der_high, der_low, ..] = rest
            && [*tag, *form] == DER_SEQUENCE_PREFIX
            && let length = usize::from(u16::from_be_bytes([*high, *low]))
            && length >= MIN_CERTIFICATE_BYTES
            && length == usize::from(u16::from_be_bytes([*der_high, *der_low])) + DER_HEADER_BYTES
            && let Some((certificate, after)) = rest.split_at_checked(length)
        {
            return Some((before, certificate, after));
        }
        from += offset + 1;
    }
    None
}

/// Reads a record's length, which tells whether its messages were dropped.
fn read_is_dropped(reader: &mut Reader<'_>) -> Result<bool, Error> {
    Ok(read_field_count(reader, "a mail's record", 7..=8)? == 8)
}

/// Decodes only the outcome from an exchange's record, without its evidence.
pub(super) fn unpack_outcome(exchange: ExchangeId, record: &[u8]) -> Result<RecordedMailOutcome, Error> {
    let mut reader = Reader::new(record);
    read_is_dropped(&mut reader)?;
    let (round, verdict, _time, sequence, leaf_index) = read_head(&mut reader)?;
    Ok(RecordedMailOutcome { exchange, verdict, sequence, leaf_index, round })
}

/// Decodes an exchange's record. `load_certificate` looks up the extracted certificates by digest.
pub(super) fn unpack<E: From<Error>>(
    id: ExchangeId,
    record: &[u8],
    load_certificate: &mut dyn FnMut(&Digest) -> Result<Vec<u8>, E>,
) -> Result<DecidedMailRecord, E> {
    let mut reader = Reader::new(record);
    let is_dropped = read_is_dropped(&mut reader)?;
    let head = read_head(&mut reader).map_err(Error::from)?;
    let (round, verdict, time, sequence, leaf_index) = head;
    let exchange = if is_dropped {
        let (nro, evidence, dropped) = read_dropped(&mut reader).map_err(Error::from)?;
        let leaf = Leaf { exchange: id, round, verdict, time, nro, evidence };
        DecidedMailRecord {
            leaf,
            sequence,
            leaf_index,
            nro: Vec::new(),
            evidence: None,
            dropped: Some(dropped),
        }
    } else {
        let nro = read_parts(&mut reader, load_certificate)?;
        let evidence = if reader.null() { None } else { Some(read_parts(&mut reader, load_certificate)?) };
        let (nro_digest, evidence_digest) = (Digest::of(&nro), evidence.as_deref().map(Digest::of));
        let leaf = Leaf { exchange: id, round, verdict, time, nro: nro_digest, evidence: evidence_digest };
        DecidedMailRecord { leaf, sequence, leaf_index, nro, evidence, dropped: None }
    };
    reader.finish().map_err(Error::from)?;
    Ok(exchange)
}

/// Calls `visit` with the digest of each certificate that was taken out of a record.
pub(super) fn for_each_certificate(record: &[u8], visit: &mut dyn FnMut(&Digest)) -> Result<(), Error> {
    let mut reader = Reader::new(record);
    if read_is_dropped(&mut reader)? {
        return Ok(());
    }
    read_head(&mut reader)?;
    let mut visit_only = |digest: &Digest| {
        visit(digest);
        Ok::<_, Error>(Vec::new())
    };
    read_parts(&mut reader, &mut visit_only)?;
    if !reader.null() {
        read_parts(&mut reader, &mut visit_only)?;
    }
    Ok(())
}

type Head = (VotingRound, Verdict, fairpost_proto::ids::Timestamp, u64, u32);

fn read_head(reader: &mut Reader<'_>) -> Result<Head, cbor::Error> {
    let number = reader.uint()?;
    let round = u32::try_from(number).ok().and_then(VotingRound::new).ok_or(cbor::Error::Value {
        what: "the round",
        expected: "1 to 4294967295",
        found: number.to_string(),
    })?;
    Ok((round, read_verdict(reader)?, read_time(reader)?, reader.uint()?, read_leaf_index(reader)?))
}

type Dropped = (Digest, Option<Digest>, fairpost_proto::ids::Timestamp);

fn read_dropped(reader: &mut Reader<'_>) -> Result<Dropped, cbor::Error> {
    let nro = Digest::new(reader.bytes32("the digest of the sender's signed statement")?);
    let evidence =
        if reader.null() { None } else { Some(Digest::new(reader.bytes32("the evidence's digest")?)) };
    Ok((nro, evidence, read_time(reader)?))
}

fn read_verdict(reader: &mut Reader<'_>) -> Result<Verdict, cbor::Error> {
    let code = reader.uint()?;
    u8::try_from(code).ok().and_then(Verdict::from_code).ok_or(cbor::Error::Value {
        what: "the verdict",
        expected: "1 to 4",
        found: code.to_string(),
    })
}

fn read_parts<E: From<Error>>(
    reader: &mut Reader<'_>,
    load_certificate: &mut dyn FnMut(&Digest) -> Result<Vec<u8>, E>,
) -> Result<Vec<u8>, E> {
    let count = reader.array("a message's parts", MAX_PARTS).map_err(Error::from)?;
    let mut message = Vec::new();
    for part in 0..count {
        if part % 2 == 0 {
            message.extend_from_slice(reader.bytes().map_err(Error::from)?);
        } else {
            let digest = Digest::new(reader.bytes32("a certificate's digest").map_err(Error::from)?);
            message.extend_from_slice(&load_certificate(&digest)?);
        }
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use fairpost_proto::ids::Timestamp;
    use proptest::prelude::*;

    use super::*;
    use crate::testing::{TestSigners, after};

    fn round_trip(exchange: &DecidedMailRecord) -> DecidedMailRecord {
        let packed = pack(exchange);
        let certificates: HashMap<Digest, Vec<u8>> =
            packed.certificates.iter().map(|(digest, der)| (*digest, der.to_vec())).collect();
        let id = exchange.leaf.exchange;
        assert_eq!(unpack_outcome(id, &packed.record).unwrap(), RecordedMailOutcome::from(exchange));
        let mut find = |digest: &Digest| Ok::<_, Error>(certificates[digest].clone());
        unpack(id, &packed.record, &mut find).unwrap()
    }

    fn exchange(nro: Vec<u8>, evidence: Option<Vec<u8>>) -> DecidedMailRecord {
        let verdict = if evidence.is_some() { Verdict::Refused } else { Verdict::Expired };
        let leaf = Leaf {
            exchange: ExchangeId::new([7; 32]),
            round: VotingRound::FIRST,
            verdict,
            time: Timestamp::from_millis(1234).unwrap(),
            nro: Digest::of(&nro),
            evidence: evidence.as_deref().map(Digest::of),
        };
        DecidedMailRecord { leaf, sequence: 9, leaf_index: 3, nro, evidence, dropped: None }
    }

    #[test]
    fn packing_extracts_certificates_from_messages() {
        let world = TestSigners::new();
        let command = world.command(1, Verdict::Released);
        let exchange = exchange(command.nro.clone(), command.evidence.clone());
        let packed = pack(&exchange);
        let ders: Vec<&[u8]> = packed.certificates.iter().map(|(_, der)| *der).collect();
        let chains = [&world.sender.chain, &world.recipient.chain].map(|chain| chain.certificates().concat());
        assert_eq!(ders, chains);
        let (full_size, chain_size) = (exchange.to_bytes().len(), chains.concat().len());
        assert!(packed.record.len() < full_size - chain_size, "{} of {full_size}", packed.record.len());
        assert_eq!(round_trip(&exchange), exchange);
        let dropped = exchange.without_evidence(after(9));
        assert_eq!(round_trip(&dropped), dropped);
        assert!(pack(&dropped).certificates.is_empty());
    }

    #[test]
    fn short_sequences_stay_inline_and_old_split_records_unpack() {
        const START: [u8; 3] = [0x59, 0, 4];
        const EMPTY: [u8; 4] = [0x30, 0x82, 0, 0];
        let exchange = exchange([&START[..], &EMPTY].concat().repeat(600), None);
        assert!(pack(&exchange).certificates.is_empty());
        assert_eq!(round_trip(&exchange), exchange);

        // Older versions extracted even these short sequences.
        let mut writer = Writer::new();
        writer.array(7).uint(1).uint(u64::from(exchange.leaf.verdict.code())).uint(1234).uint(9).uint(3);
        writer.array(1201);
        for _ in 0..600 {
            writer.bytes(&START).bytes(Digest::of(&EMPTY).as_bytes());
        }
        let record = writer.bytes(&[]).null().finish();
        let mut find = |_: &Digest| Ok::<_, Error>(EMPTY.to_vec());
        assert_eq!(unpack(exchange.leaf.exchange, &record, &mut find).unwrap(), exchange);
    }

    #[test]
    fn a_record_with_too_few_fields_is_damaged() {
        let exchange = exchange(b"nro".to_vec(), None);
        let (id, mut record) = (exchange.leaf.exchange, pack(&exchange).record);
        record[0] -= 1;
        assert!(unpack_outcome(id, &record).is_err());
        assert!(unpack(id, &record, &mut |_| Ok::<_, Error>(Vec::new())).is_err());
        assert!(for_each_certificate(&record, &mut |_| {}).is_err());
    }

    fn message() -> impl Strategy<Value = Vec<u8>> {
        let noise = prop::collection::vec(any::<u8>(), 0..40);
        let heads =
            prop::sample::select(vec![vec![0x59], vec![0x59, 1, 4, 0x30, 0x82, 1, 0], vec![0x30, 0x82]]);
        let certificate = (256_u16..600).prop_map(|length| {
            let der = [&[0x59][..], &(length + 4).to_be_bytes(), &DER_SEQUENCE_PREFIX, &length.to_be_bytes()]
                .concat();
            [der, vec![0x59; length.into()]].concat()
        });
        prop::collection::vec(prop_oneof![noise, heads, certificate], 0..8).prop_map(|parts| parts.concat())
    }

    proptest! {
        #[test]
        fn any_messages_survive_packing_and_unpacking(nro in message(), evidence in prop::option::of(message())) {
            let exchange = exchange(nro, evidence);
            prop_assert_eq!(round_trip(&exchange), exchange);
        }

        #[test]
        fn damaged_records_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = unpack_outcome(ExchangeId::new([7; 32]), &bytes);
            let mut none = |_: &Digest| Ok::<_, Error>(Vec::new());
            let _ = unpack(ExchangeId::new([7; 32]), &bytes, &mut none);
        }
    }
}
