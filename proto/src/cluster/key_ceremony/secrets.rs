//! The secrets that a member stores on disk while a ceremony runs, and what is derived from them.

use std::convert::Infallible;

use std::collections::BTreeMap;

use hmac::{Hmac, Mac as _};
use rand::{CryptoRng, TryCryptoRng, TryRng};
use sha2::Sha256;
use zeroize::Zeroizing;

use super::message::{AttemptContext, read_attempt};
use super::{JoinAttempt, Kind, NewShares};
use crate::cluster::config_change::Change;
use crate::cluster::trust::Trust;
use crate::crypto::cose::Signed;
use crate::crypto::mail_sealing::SealingKey;
use crate::crypto::threshold_signing::{self, KeyShare, Polynomial, SignatureShare};
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::ids::Digest;

const TAG: &str = "fairpost/ceremony-kept/v1";
const RESHARING_TAG: &str = "fairpost/resharing-kept/v1";
/// The kinds of sent message that are stored, in the order of the encoding.
const STORED_KINDS: [Kind; 5] = [Kind::Join, Kind::Dealing, Kind::Report, Kind::Qualified, Kind::Proof];

/// Why stored ceremony secrets cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not the canonical CBOR that the format requires.
    #[error("the key generation state saved on disk is invalid: {0}")]
    Cbor(#[from] cbor::Error),
    /// Its share is malformed.
    #[error("the key generation state saved on disk is invalid: {0}")]
    Share(#[from] threshold_signing::Error),
}

/// What a member stores on disk during an attempt: a seed, from which its one-time key and its polynomial are derived;
/// the messages that it has sent; and at the end its share.
///
/// It is secret: wiped from memory when dropped, without `Debug`. Destroy it once the token exists and the share is
/// saved: anybody who finds it in a backup, and has the log, can compute the share.
#[derive(Clone)]
pub struct MemberSecrets {
    is_resharing: bool,
    pub(super) attempt: u32,
    pub(super) begin_message_digest: Digest,
    pub(super) seed: Zeroizing<[u8; 32]>,
    pub(super) sent_messages: BTreeMap<Kind, Vec<u8>>,
    pub(super) share: Option<Zeroizing<[u8; 32]>>,
}

impl MemberSecrets {
    pub(super) fn new<R: CryptoRng>(is_resharing: bool, context: &AttemptContext, rng: &mut R) -> Self {
        let mut seed = Zeroizing::new([0; 32]);
        rng.fill_bytes(&mut *seed);
        let (attempt, begin_message_digest, sent_messages) =
            (context.attempt, context.begin, BTreeMap::new());
        Self { is_resharing, attempt, begin_message_digest, seed, sent_messages, share: None }
    }

    /// Whether these secrets are for this proposal or change, according to the stored join message.
    pub fn is_about(&self, proposal: Digest) -> bool {
        self.sent_join_message().is_some_and(|join| join.payload().context.proposal == proposal)
    }

    fn sent_join_message(&self) -> Option<Signed<JoinAttempt>> {
        self.sent_messages.get(&Kind::Join).and_then(|join| Signed::parse(join).ok())
    }

    /// This member's share of the key, once it has all of its rows. It must not be used until
    /// [`Ceremony::outcome`](super::Ceremony::outcome) has the token, and then only if it matches the genesis. In a
    /// resharing this returns `None`: use [`MemberSecrets::new_share`].
    pub fn share(&self) -> Option<KeyShare> {
        self.computed_share().filter(|_| !self.is_resharing)
    }

    /// This member's share from a resharing, if the newest view of `trust` is the one that it was made for. Until that
    /// view has its token, the share signs only what the resharing itself requires.
    pub fn new_share(&self, trust: &Trust) -> Option<KeyShare> {
        let (author, share) =
            (*self.sent_join_message()?.signer(), self.computed_share().filter(|_| self.is_resharing)?);
        let (index, _) = trust.view().member_by_key(author)?;
        let key = trust.view().share_keys().get(usize::from(index))?;
        (share.public_share() == *key).then_some(share)
    }

    /// In a disaster recovery, this member's share of the token over the view that results from the change and these
    /// new shares. Only the new members can create that token, and there is only one such view.
    pub fn sign_after_loss(
        &self,
        change: &Change,
        trust: &Trust,
        shares: &NewShares,
    ) -> Option<SignatureShare> {
        change.loss().filter(|_| self.is_about(change.digest()))?;
        shares.check(change, trust).ok()?;
        let author = *self.sent_join_message()?.signer();
        let member = (0..).zip(change.next().members()).find(|(_, member)| member.key_id() == author)?;
        let share = self.computed_share().filter(|_| self.is_resharing)?;
        let view = change.view_after_loss(trust, shares.commitment().clone()).ok()?;
        (share.public_share() == shares.commitment().share_key(member.0)).then(|| share.sign(&view.message()))
    }

    /// The share, whether from a key generation or a resharing.
    pub(super) fn computed_share(&self) -> Option<KeyShare> {
        self.share.as_ref().and_then(|share| KeyShare::from_bytes(share).ok())
    }

    /// The secrets as they were when the attempt reached `step`.
    #[cfg(test)]
    pub(super) fn rolled_back_to(mut self, step: super::Step) -> Self {
        use super::Step;
        let sent_count = match step {
            Step::NotBegun | Step::Joining => 0,
            Step::Dealing => 1,
            Step::Reporting => 2,
            Step::Signing => 3,
            Step::Proving => 4,
            Step::Done => 5,
        };
        self.sent_messages
            .retain(|kind, _| STORED_KINDS.iter().take(sent_count).any(|stored| stored == kind));
        self.share = self.share.filter(|_| sent_count > 2);
        self
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let mut writer = Writer::new();
        let tag = if self.is_resharing { RESHARING_TAG } else { TAG };
        writer.map(6).uint(0).text(tag).uint(1).uint(u64::from(self.attempt));
        writer
            .uint(2)
            .bytes(self.begin_message_digest.as_bytes())
            .uint(3)
            .bytes(&*self.seed)
            .uint(4)
            .array(STORED_KINDS.len());
        for kind in STORED_KINDS {
            writer.bytes_or_null(self.sent_messages.get(&kind).map(Vec::as_slice));
        }
        writer.uint(5).bytes_or_null(self.share.as_ref().map(|share| &share[..]));
        Zeroizing::new(writer.finish())
    }

    /// Parses the canonical encoding.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let is_resharing = Self::read_tag(bytes, RESHARING_TAG).is_ok();
        let (mut map, mut reader) = Self::read_tag(bytes, if is_resharing { RESHARING_TAG } else { TAG })?;
        map.key(&mut reader, 1)?;
        let attempt = read_attempt(&mut reader)?;
        map.key(&mut reader, 2)?;
        let begin_message_digest = Digest::new(reader.bytes32("the digest of the begin")?);
        map.key(&mut reader, 3)?;
        let seed = Zeroizing::new(reader.bytes32("the seed")?);
        map.key(&mut reader, 4)?;
        reader.array_of("the messages sent", STORED_KINDS.len() as u64, "5")?;
        let mut sent_messages = BTreeMap::new();
        for kind in STORED_KINDS {
            if let Some(message) = reader.bytes_or_null()? {
                sent_messages.insert(kind, message.to_vec());
            }
        }
        map.key(&mut reader, 5)?;
        let share = if reader.null() { None } else { Some(Zeroizing::new(reader.bytes32("the share")?)) };
        map.finish(&reader)?;
        reader.finish()?;
        if let Some(share) = &share {
            KeyShare::from_bytes(share)?;
        }
        Ok(Self { is_resharing, attempt, begin_message_digest, seed, sent_messages, share })
    }

    fn read_tag<'b>(bytes: &'b [u8], tag: &'static str) -> Result<(Map, Reader<'b>), cbor::Error> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, tag)?;
        Ok((map, reader))
    }

    pub(super) fn one_time_key(&self) -> SealingKey {
        SealingKey::generate(&mut SeededRng::new(&self.seed, &[b"one-time key"]))
    }

    /// The polynomial that the member deals. Its constant term is `secret`, or else a fresh one.
    pub(super) fn polynomial(
        &self,
        q: usize,
        secret: Option<&KeyShare>,
    ) -> Result<Polynomial, threshold_signing::Error> {
        let mut rng = SeededRng::new(&self.seed, &[b"polynomial"]);
        match secret {
            None => Polynomial::random(q, &mut rng),
            Some(secret) => Polynomial::of_share(secret, q, &mut rng),
        }
    }
}

/// Randomness from a seed: HMAC-SHA256 over a label and a counter (NIST SP 800-108, counter mode).
pub(super) struct SeededRng {
    key: Zeroizing<[u8; 32]>,
    counter: u64,
    block: Zeroizing<[u8; 32]>,
    used_bytes: usize,
}

impl SeededRng {
    pub(super) fn new(seed: &[u8; 32], label: &[&[u8]]) -> Self {
        let key = Zeroizing::new(mac(seed, label));
        Self { key, counter: 0, block: Zeroizing::new([0; 32]), used_bytes: 32 }
    }
}

fn mac(key: &[u8; 32], parts: &[&[u8]]) -> [u8; 32] {
    // A key shorter than a block of SHA-256 is filled up with zeros (RFC 2104).
    let mut block = Zeroizing::new([0; 64]);
    block.iter_mut().zip(key).for_each(|(to, from)| *to = *from);
    let mut mac = <Hmac<Sha256> as hmac::digest::KeyInit>::new((&*block).into());
    parts.iter().for_each(|part| mac.update(part));
    mac.finalize().into_bytes().into()
}

impl TryRng for SeededRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let mut bytes = [0; 4];
        self.try_fill_bytes(&mut bytes)?;
        Ok(u32::from_be_bytes(bytes))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let mut bytes = [0; 8];
        self.try_fill_bytes(&mut bytes)?;
        Ok(u64::from_be_bytes(bytes))
    }

    fn try_fill_bytes(&mut self, dest: &mut [u8]) -> Result<(), Infallible> {
        for byte in dest {
            if self.used_bytes == self.block.len() {
                self.block = Zeroizing::new(mac(&self.key, &[&self.counter.to_be_bytes()]));
                (self.counter, self.used_bytes) = (self.counter + 1, 0);
            }
            *byte = self.block.get(self.used_bytes).copied().unwrap_or_default();
            self.used_bytes += 1;
        }
        Ok(())
    }
}

impl TryCryptoRng for SeededRng {}

#[cfg(test)]
mod tests {
    use rand::Rng as _;

    use super::*;

    #[test]
    fn every_method_of_a_seeded_rng_draws_from_one_stream() {
        let new_rng = || SeededRng::new(&[7; 32], &[b"label".as_slice()]);
        let mut expected = [0_u8; 40];
        new_rng().fill_bytes(&mut expected);

        let (mut rng, mut rest) = (new_rng(), [0_u8; 28]);
        assert_eq!(rng.next_u32().to_be_bytes(), expected[..4]);
        assert_eq!(rng.next_u64().to_be_bytes(), expected[4..12]);
        rng.try_fill_bytes(&mut rest).unwrap();
        assert_eq!(rest, expected[12..]);
    }
}
