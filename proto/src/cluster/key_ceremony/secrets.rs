//! The secrets that a member stores on disk while a ceremony runs, and what is derived from them.

use std::collections::BTreeMap;

use hmac::{Hmac, Mac as _};
use rand::{CryptoRng, RngCore};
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
const RESHARING: &str = "fairpost/resharing-kept/v1";
/// What is kept of what was sent, in this order.
const SENT: [Kind; 5] = [Kind::Join, Kind::Dealing, Kind::Report, Kind::Qualified, Kind::Proof];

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
    /// Whether the share is a new one of an old key.
    resharing: bool,
    pub(super) attempt: u32,
    pub(super) begin: Digest,
    pub(super) seed: Zeroizing<[u8; 32]>,
    pub(super) sent: BTreeMap<Kind, Vec<u8>>,
    pub(super) share: Option<Zeroizing<[u8; 32]>>,
}

impl MemberSecrets {
    pub(super) fn new<R: RngCore + CryptoRng>(
        resharing: bool,
        context: &AttemptContext,
        rng: &mut R,
    ) -> Self {
        let mut seed = Zeroizing::new([0; 32]);
        rng.fill_bytes(&mut *seed);
        let (attempt, begin, sent) = (context.attempt, context.begin, BTreeMap::new());
        Self { resharing, attempt, begin, seed, sent, share: None }
    }

    /// The attempt that it is for.
    pub const fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Whether these secrets are for this proposal or change, according to the stored join message.
    pub fn is_about(&self, proposal: Digest) -> bool {
        self.join().is_some_and(|join| join.payload().context.proposal == proposal)
    }

    fn join(&self) -> Option<Signed<JoinAttempt>> {
        self.sent.get(&Kind::Join).and_then(|join| Signed::parse(join).ok())
    }

    /// This member's share of the key, once it has all of its rows. It must not be used until
    /// [`Ceremony::outcome`](super::Ceremony::outcome) has the token, and then only if it matches the genesis. In a
    /// resharing this returns `None`: use [`MemberSecrets::new_share`].
    pub fn share(&self) -> Option<KeyShare> {
        self.made().filter(|_| !self.resharing)
    }

    /// This member's share from a resharing, if the newest view of `trust` is the one that it was made for. Until that
    /// view has its token, the share signs only what the resharing itself requires.
    pub fn new_share(&self, trust: &Trust) -> Option<KeyShare> {
        let (author, share) = (*self.join()?.signer(), self.made().filter(|_| self.resharing)?);
        let (index, _) = trust.view().member_by_key(author)?;
        let key = trust.view().share_keys().get(usize::from(index))?;
        (share.public_share() == *key).then_some(share)
    }

    /// After a loss, this member's share of the token over the view that results from the change and these new shares.
    /// Only the new members can create that token, and there is only one such view.
    pub fn sign_after_loss(
        &self,
        change: &Change,
        trust: &Trust,
        shares: &NewShares,
    ) -> Option<SignatureShare> {
        change.loss().filter(|_| self.is_about(change.digest()))?;
        shares.check(change, trust).ok()?;
        let author = *self.join()?.signer();
        let member = (0..).zip(change.next().members()).find(|(_, member)| member.key_id() == author)?;
        let share = self.made().filter(|_| self.resharing)?;
        let view = change.view_after_loss(trust, shares.commitment().clone()).ok()?;
        (share.public_share() == shares.commitment().share_key(member.0)).then(|| share.sign(&view.message()))
    }

    /// The share, whether from a key generation or a resharing.
    pub(super) fn made(&self) -> Option<KeyShare> {
        self.share.as_ref().and_then(|share| KeyShare::from_bytes(share).ok())
    }

    /// What was kept when the attempt came to this step.
    #[cfg(test)]
    pub(super) fn back_at(mut self, step: super::Step) -> Self {
        use super::Step;
        let until = match step {
            Step::NotBegun | Step::Joining => 0,
            Step::Dealing => 1,
            Step::Reporting => 2,
            Step::Signing => 3,
            Step::Proving => 4,
            Step::Done => 5,
        };
        self.sent.retain(|kind, _| SENT.iter().take(until).any(|sent| sent == kind));
        self.share = self.share.filter(|_| until > 2);
        self
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let mut writer = Writer::new();
        let tag = if self.resharing { RESHARING } else { TAG };
        writer.map(6).uint(0).text(tag).uint(1).uint(u64::from(self.attempt));
        writer.uint(2).bytes(self.begin.as_bytes()).uint(3).bytes(&*self.seed).uint(4).array(SENT.len());
        for kind in SENT {
            writer.bytes_or_null(self.sent.get(&kind).map(Vec::as_slice));
        }
        writer.uint(5).bytes_or_null(self.share.as_ref().map(|share| &share[..]));
        Zeroizing::new(writer.finish())
    }

    /// Parses the canonical encoding.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let resharing = Self::tagged(bytes, RESHARING).is_ok();
        let (mut map, mut reader) = Self::tagged(bytes, if resharing { RESHARING } else { TAG })?;
        map.key(&mut reader, 1)?;
        let attempt = read_attempt(&mut reader)?;
        map.key(&mut reader, 2)?;
        let begin = Digest::new(reader.bytes32("the digest of the begin")?);
        map.key(&mut reader, 3)?;
        let seed = Zeroizing::new(reader.bytes32("the seed")?);
        map.key(&mut reader, 4)?;
        reader.array_of("the messages sent", SENT.len() as u64, "5")?;
        let mut sent = BTreeMap::new();
        for kind in SENT {
            if let Some(message) = reader.bytes_or_null()? {
                sent.insert(kind, message.to_vec());
            }
        }
        map.key(&mut reader, 5)?;
        let share = if reader.null() { None } else { Some(Zeroizing::new(reader.bytes32("the share")?)) };
        map.finish(&reader)?;
        reader.finish()?;
        if let Some(share) = &share {
            KeyShare::from_bytes(share)?;
        }
        Ok(Self { resharing, attempt, begin, seed, sent, share })
    }

    fn tagged<'b>(bytes: &'b [u8], tag: &'static str) -> Result<(Map, Reader<'b>), cbor::Error> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, tag)?;
        Ok((map, reader))
    }

    pub(super) fn one_time(&self) -> SealingKey {
        SealingKey::generate(&mut SeededRng::new(&self.seed, &[b"one-time key"]))
    }

    /// The polynomial that this member deals: with this constant, or with a fresh one.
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
    used: usize,
}

impl SeededRng {
    pub(super) fn new(seed: &[u8; 32], label: &[&[u8]]) -> Self {
        let key = Zeroizing::new(mac(seed, label));
        Self { key, counter: 0, block: Zeroizing::new([0; 32]), used: 32 }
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

impl RngCore for SeededRng {
    fn next_u32(&mut self) -> u32 {
        let mut bytes = [0; 4];
        self.fill_bytes(&mut bytes);
        u32::from_be_bytes(bytes)
    }

    fn next_u64(&mut self) -> u64 {
        let mut bytes = [0; 8];
        self.fill_bytes(&mut bytes);
        u64::from_be_bytes(bytes)
    }

    fn fill_bytes(&mut self, dest: &mut [u8]) {
        for byte in dest {
            if self.used == self.block.len() {
                self.block = Zeroizing::new(mac(&self.key, &[&self.counter.to_be_bytes()]));
                (self.counter, self.used) = (self.counter + 1, 0);
            }
            *byte = self.block.get(self.used).copied().unwrap_or_default();
            self.used += 1;
        }
    }

    fn try_fill_bytes(&mut self, dest: &mut [u8]) -> Result<(), rand::Error> {
        self.fill_bytes(dest);
        Ok(())
    }
}

impl CryptoRng for SeededRng {}
