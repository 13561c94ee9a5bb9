//! Decided exchanges of earlier epochs, from a backup: so that the servers that decided them need not run for ever.
//!
//! # Specification
//!
//! The database `archive` in the data folder has each exchange as its last round with a token has it, with the certificate and the token, and of each
//! epoch how many leaves of its log were taken over. It is written by `fairpostctl backup restore` and `node retire` while the server is off, and is not there before. What is
//! in it was verified then, and whoever is given it verifies it anew.

use std::path::{Path, PathBuf};

use fairpost_proto::cbor::{Reader, Writer};
use fairpost_proto::ids::{ExchangeId, Span, Timestamp};
use fairpost_proto::threshold::Token;

use super::ledger::{CERTIFICATES, EXCHANGES, VerifiedToken, exchange, put_record};
use super::{Column, Database, Durability, Error, Memory, Ops, Order, Sink as _};
use crate::ledger::Exchange;

/// By exchange: its epoch, its certificate and its token.
const PROOFS: Column = Column::new("proofs");
/// By epoch: how many leaves.
const EPOCHS: Column = Column::unfiltered("epochs");
/// How many exchanges are written at once.
const STEP: usize = 256;

/// An exchange with all that proves its verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archived {
    pub epoch: u32,
    pub exchange: Exchange,
    /// The certificate of a quorum of that epoch.
    pub certificate: Vec<u8>,
    pub token: VerifiedToken,
}

/// The database. Clones are the same.
#[derive(Clone)]
pub struct Archive(Database);

impl Archive {
    const COLUMNS: &[Column] = &[EXCHANGES, CERTIFICATES, PROOFS, EPOCHS];

    fn path(data: &Path) -> PathBuf {
        data.join("archive")
    }

    /// The archive in this data folder, if there is one.
    ///
    /// # Errors
    ///
    /// As [`Database::open`].
    pub fn open(data: &Path, memory: &Memory) -> Result<Option<Self>, Error> {
        if Self::path(data).exists() { Self::create(data, memory).map(Some) } else { Ok(None) }
    }

    /// The same; makes it where there is none.
    ///
    /// # Errors
    ///
    /// As [`Database::open`].
    pub fn create(data: &Path, memory: &Memory) -> Result<Self, Error> {
        Database::open(&Self::path(data), Self::COLUMNS, memory).map(Self)
    }

    /// The exchange, if it is there.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn get(&self, id: &ExchangeId) -> Result<Option<Archived>, Error> {
        let Some(proof) = self.0.get(PROOFS, id.as_bytes())? else { return Ok(None) };
        let corrupt = |reason: String| Error::Corrupt { path: self.0.path().to_owned(), reason };
        let exchange = exchange(&self.0, id)?.ok_or_else(|| corrupt(format!("exchange {id} is missing")))?;
        let read = || {
            let mut reader = Reader::new(&proof);
            reader.array_of("a proof", 3, "3")?;
            let epoch = reader.uint()?;
            let certificate = reader.bytes()?.to_vec();
            let token = reader.fixed::<{ Token::SIZE }>("the token", "96 bytes")?;
            reader.finish().map(|()| (epoch, certificate, token))
        };
        let (epoch, certificate, token) = read().map_err(|error| corrupt(error.to_string()))?;
        let epoch = u32::try_from(epoch).map_err(|_| corrupt(format!("epoch {epoch}")))?;
        Ok(Some(Archived { epoch, exchange, certificate, token: VerifiedToken::stored(token) }))
    }

    /// Takes exchanges in; later ones take the place of earlier ones. Synced by [`Self::cover`].
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn put(&self, archived: &[Archived]) -> Result<(), Error> {
        let mut ops = Ops::new();
        for Archived { epoch, exchange, certificate, token } in archived {
            put_record(&mut ops, &self.0, EXCHANGES, exchange)?;
            let mut writer = Writer::new();
            writer.array(3).uint(u64::from(*epoch)).bytes(certificate).bytes(&token.to_bytes());
            ops.put(PROOFS, exchange.leaf.exchange.as_bytes(), writer.finish());
        }
        self.write(&ops, Durability::Buffered)
    }

    /// Takes in all that another archive has, synced.
    ///
    /// # Errors
    ///
    /// If a disk fails.
    pub fn take_over(&self, other: &Self) -> Result<(), Error> {
        other.each(|archived| self.put(&archived))?;
        let mut ops = Ops::new();
        for covered in other.0.range(EPOCHS, &[], None, Order::Ascending)? {
            let (epoch, size) = covered?;
            ops.put(EPOCHS, epoch.into_vec(), size.into_vec());
        }
        self.write(&ops, Durability::Synced)
    }

    /// All that this epoch's log has up to this size is there.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn cover(&self, epoch: u32, size: u64) -> Result<(), Error> {
        let mut ops = Ops::new();
        ops.put(EPOCHS, epoch.to_be_bytes(), size.to_be_bytes().to_vec());
        self.write(&ops, Durability::Synced)
    }

    /// How much of this epoch's log is there; none if nothing was taken over.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn covered(&self, epoch: u32) -> Result<Option<u64>, Error> {
        let size = self.0.get(EPOCHS, epoch.to_be_bytes())?;
        Ok(size.and_then(|size| size.try_into().ok()).map(u64::from_be_bytes))
    }

    /// Drops what persons signed where it was kept for as long as its epoch's rules say. Gives of how many exchanges.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn drop_due(&self, now: Timestamp, retention: impl Fn(u32) -> Option<Span>) -> Result<usize, Error> {
        let mut dropped = 0;
        self.each(|archived| {
            let mut ops = Ops::new();
            for Archived { epoch, exchange, .. } in archived {
                let is_due = retention(epoch).is_some_and(|kept| exchange.leaf.time.plus(kept) <= now);
                if is_due && exchange.dropped.is_none() {
                    put_record(&mut ops, &self.0, EXCHANGES, &exchange.drop_bytes(now))?;
                    dropped += 1;
                }
            }
            if ops.is_empty() { Ok(()) } else { self.write(&ops, Durability::Buffered) }
        })?;
        Ok(dropped)
    }

    /// Gives all exchanges to `take`, some at a time.
    fn each(&self, mut take: impl FnMut(Vec<Archived>) -> Result<(), Error>) -> Result<(), Error> {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let (mut archived, mut proofs) =
                (Vec::new(), self.0.range(PROOFS, &from, None, Order::Ascending)?);
            for proof in proofs.by_ref().take(STEP) {
                let id = ExchangeId::from_slice(&proof?.0);
                archived.extend(id.map(|id| self.get(&id)).transpose()?.flatten());
            }
            next = proofs.next().transpose()?.map(|(key, _)| key.into_vec());
            take(archived)?;
        }
        Ok(())
    }

    fn write(&self, ops: &Ops, durability: Durability) -> Result<(), Error> {
        self.0.clone().write(&mut std::iter::once(ops), durability)
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::{Digest, Verdict};
    use fairpost_proto::leaf::{Leaf, Round};

    use super::*;
    use crate::testing::{World, after};

    #[test]
    fn an_archive_gives_back_what_it_took() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let memory = Memory::new(8 << 20);
        assert!(Archive::open(folder.path(), &memory).unwrap().is_none());
        let archive = Archive::create(folder.path(), &memory).unwrap();
        let archived = |number: u8| {
            let command = world.command(number, Verdict::Released);
            let leaf = Leaf {
                exchange: world.exchange(number),
                round: Round::FIRST,
                verdict: Verdict::Released,
                time: after(1),
                nro: Digest::of(&command.nro),
                evidence: command.evidence.as_deref().map(Digest::of),
            };
            let (nro, evidence) = (command.nro, command.evidence);
            let exchange = Exchange { leaf, sequence: 1, place: 0, nro, evidence, dropped: None };
            let token = VerifiedToken::stored([number; Token::SIZE]);
            Archived { epoch: 0, exchange, certificate: vec![number], token }
        };
        let (one, two) = (archived(1), archived(2));
        archive.put(&[one.clone(), two.clone()]).unwrap();
        assert_eq!((archive.covered(0).unwrap(), archive.covered(1).unwrap()), (None, None));
        archive.cover(0, 2).unwrap();
        drop(archive);
        let archive = Archive::open(folder.path(), &memory).unwrap().unwrap();
        assert_eq!((archive.covered(0).unwrap(), archive.covered(1).unwrap()), (Some(2), None));
        let get = |archived: &Archived| archive.get(&archived.exchange.leaf.exchange).unwrap();
        assert_eq!((get(&one), get(&two), get(&archived(3))), (Some(one.clone()), Some(two), None));

        // What was signed goes when its time is over. Verdict and token stay.
        let kept = Span::from_seconds(60);
        assert_eq!(archive.drop_due(after(60), |_| Some(kept)).unwrap(), 0);
        assert_eq!(archive.drop_due(after(61), |epoch| (epoch == 0).then_some(kept)).unwrap(), 2);
        let dropped = get(&one).unwrap();
        assert_eq!((dropped.exchange.dropped, dropped.exchange.nro.len()), (Some(after(61)), 0));
        assert_eq!((dropped.exchange.leaf, dropped.token), (one.exchange.leaf, one.token));
        assert_eq!(archive.drop_due(after(99), |_| Some(kept)).unwrap(), 0);
    }
}
